/* Loads the node's nftables table with nft(8), in a child so that relaying continues meanwhile. A
 * node that has never needed the table does not run nft. */
#include "file/file.h"
#include "map/map.h"
#include "network/network_priv.h"
#include "network/router.h"
#include "text/text.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/netfilter.h>
#include <linux/netfilter/nf_tables.h>
#include <linux/netfilter/nfnetlink.h>
#include <linux/netlink.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

#define CHECK_EVERY    CLK_S(2)
#define CHECKSUM_CHAIN "plan_checksum"

enum {
    SCRIPT_BYTES_MAX = 8 * NETPLAN_BYTES_MAX,
    ERROR_BYTES_MAX = 120
};

void router_firewall_init(struct router *router)
{
    struct router_firewall *firewall = &router->firewall;
    buf_init(&firewall->loaded, SCRIPT_BYTES_MAX);
    buf_init(&firewall->errors, ERROR_BYTES_MAX);
    firewall->may_have_table = access(ROUTER_TABLE_FILE, F_OK) == 0;
    firewall->may_have_links = firewall->may_have_table;
    firewall->may_have_backstop = firewall->may_have_table;
}

/* Writes the plan's table, with an unused chain whose only rule has a checksum of the rest. */
static enum err write_script(struct router *router, struct buf *script)
{
    struct router_firewall *firewall = &router->firewall;
    TRY(netplan_write_nft_rules(buf_bytes(&router->plan), &router->node, script));
    (void)snprintf(firewall->checksum, sizeof(firewall->checksum), "plan %016" PRIx64,
                   hash_bytes((struct hash_seed){0}, buf_bytes(script)));
    return netplan_needs_table(buf_bytes(&router->plan))
               ? buf_printf(script,
                            "table inet " NETPLAN_TABLE_FORMAT " {\nchain " CHECKSUM_CHAIN
                            " {\nreturn comment \"%s\"\n}\n}\n",
                            router->node.tag, firewall->checksum)
               : ERR_OK;
}

struct checksum_search {
    const char *checksum;
    uint32_t rules;
    bool is_found;
};

static void note_checksum_rule(void *context, struct bytes rule)
{
    struct checksum_search *search = context;
    search->rules++;
    search->is_found =
        memmem(rule.data, rule.len, search->checksum, strlen(search->checksum)) != NULL;
}

/* A saved ruleset that is loaded without a flush adds a second rule to the chain. */
static bool is_table_as_loaded(struct router *router)
{
    const struct nfgenmsg head = {.nfgen_family = NFPROTO_INET};
    struct checksum_search search = {.checksum = router->firewall.checksum};
    struct netlink_request request;
    char table[sizeof(NETPLAN_TABLE_FORMAT) + 8];
    (void)snprintf(table, sizeof(table), NETPLAN_TABLE_FORMAT, router->node.tag);
    netlink_begin(&request, NFNL_SUBSYS_NFTABLES << 8 | NFT_MSG_GETRULE, NLM_F_DUMP,
                  bytes_of(&head, sizeof(head)));
    (void)netlink_put_attribute(&request, NFTA_RULE_TABLE, bytes_of(table, strlen(table) + 1));
    (void)netlink_put_attribute(&request, NFTA_RULE_CHAIN,
                                bytes_of(CHECKSUM_CHAIN, sizeof(CHECKSUM_CHAIN)));
    netlink_dump(NETLINK_NETFILTER, &request, router->buffer, sizeof(router->buffer),
                 note_checksum_rule, &search);
    return search.rules == 1 && search.is_found;
}

/* Runs in the child. Links go first, because a link must not exist without the table. */
static _Noreturn void exec_nft_script(const struct router *router, struct bytes script, int errors)
{
    static const char *const programs[] = {"/usr/sbin/nft", "/sbin/nft", "/usr/bin/nft"};
    char *const no_variables[] = {NULL};
    veth_delete_stale_links(router->node.tag, buf_bytes(&router->plan));
    if (script.len == 0) {
        _exit(0);
    }
    const int input = memfd_create("flotilla-rules", MFD_CLOEXEC);
    if (input >= 0 && file_write_fd(input, script) == ERR_OK && lseek(input, 0, SEEK_SET) == 0 &&
        dup2(input, STDIN_FILENO) >= 0 && dup2(errors, STDERR_FILENO) >= 0) {
        for (size_t i = 0; i < COUNT_OF(programs); i++) {
            (void)execle(programs[i], "nft", "-f", "-", (char *)NULL, no_variables);
        }
    }
    (void)dprintf(errors, "cannot run nft: %s", strerrordesc_np(errno));
    _exit(1);
}

static void record_load_failure(struct router_firewall *firewall, struct bytes cause)
{
    buf_done(&firewall->loaded);
    (void)err_note_set(&firewall->failure, ERR_IO,
                       "cannot load the firewall rules for services (%.*s): install nftables, "
                       "and start the server as root",
                       BYTES_PRINT(bytes_of(cause.data, bytes_find(cause, '\n'))));
}

static void on_nft_output(struct router *router, struct router_fd_watch *watch)
{
    struct router_firewall *firewall = &router->firewall;
    int status = -1;
    const ssize_t got = read(watch->fd, router->buffer, sizeof(router->buffer));
    if (got > 0) {
        struct writer w = writer_of(&firewall->errors);
        write_raw(&w, text_truncate(bytes_of(router->buffer, (size_t)got),
                                    ERROR_BYTES_MAX - firewall->errors.len));
        return;
    }
    router_watch_close(router, watch);
    (void)waitpid(firewall->child, &status, 0);
    firewall->child = 0;
    if (status != 0) {
        record_load_failure(firewall, firewall->errors.len > 0 ? buf_bytes(&firewall->errors)
                                                               : BYTES_LITERAL("nft failed"));
    } else if (!firewall->is_due) {
        backstop_update(router, true);
        overlay_apply_plan(router->node.tag, buf_bytes(&router->plan), &router->failure);
    }
    if (!firewall->is_due && !netplan_needs_table(buf_bytes(&router->plan)) &&
        !veth_has_nft_table(router->node.tag)) {
        firewall->may_have_table = firewall->may_have_links = false;
        firewall->failure.text[0] = '\0';
        (void)unlink(ROUTER_TABLE_FILE);
    }
}

static bool start_nft_child(struct router *router, struct bytes script)
{
    struct router_firewall *firewall = &router->firewall;
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return false;
    }
    firewall->output = (struct router_fd_watch){ends[0], on_nft_output};
    const pid_t child = router_watch_start(router, &firewall->output, EPOLLIN) ? fork() : -1;
    if (child == 0) {
        exec_nft_script(router, script, ends[1]);
    }
    (void)close(ends[1]);
    if (child < 0) {
        router_watch_close(router, &firewall->output);
        return false;
    }
    firewall->child = child;
    return true;
}

bool router_firewall_has_unneeded_rules(const struct router *router)
{
    const struct router_firewall *firewall = &router->firewall;
    return firewall->may_linger && firewall->may_have_table && firewall->loaded.len > 0 &&
           !netplan_needs_table(buf_bytes(&router->plan));
}

void router_firewall_update(struct router *router)
{
    struct router_firewall *firewall = &router->firewall;
    const struct bytes plan = buf_bytes(&router->plan);
    if (!firewall->is_due || firewall->child != 0) {
        return;
    }
    firewall->is_due = false;
    backstop_update(router, false);
    if (!firewall->may_have_table && !netplan_needs_table(plan)) {
        return;
    }
    if (!firewall->may_have_table) {
        firewall->may_have_table = true;
        (void)close(open(ROUTER_TABLE_FILE, O_RDONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600));
    }
    if (netplan_needs_table(plan)) {
        firewall->may_have_links = firewall->may_have_links || netplan_has_links(plan);
        firewall->may_linger = !netplan_has_host_ports(plan) &&
                               !netplan_has_kind(plan, NETPLAN_FIREWALL) &&
                               !netplan_has_kind(plan, NETPLAN_TUNNEL);
    } else if (router_firewall_has_unneeded_rules(router) &&
               start_nft_child(router, bytes_of(NULL, 0))) {
        return;
    }
    struct buf script;
    buf_init(&script, SCRIPT_BYTES_MAX);
    const enum err err = write_script(router, &script);
    const bool is_new = !bytes_eq(buf_bytes(&script), buf_bytes(&firewall->loaded));
    buf_done(&firewall->loaded);
    buf_clear(&firewall->errors);
    firewall->loaded = script;
    firewall->failure.text[0] = '\0';
    if (err != ERR_OK ||
        !start_nft_child(router, is_new ? buf_bytes(&script) : bytes_of(NULL, 0))) {
        record_load_failure(firewall, BYTES_LITERAL("out of memory, processes or descriptors"));
    }
}

/* The backstop drops service traffic until the table is back, so each tick checks the table. */
void router_firewall_reload_if_missing(struct router *router)
{
    struct router_firewall *firewall = &router->firewall;
    const bool is_check_due = router->now >= firewall->check_at;
    if (firewall->loaded.len == 0 || !firewall->may_have_table || firewall->child != 0 ||
        !(is_check_due || firewall->may_have_backstop)) {
        return;
    }
    firewall->check_at = is_check_due ? router->now + CHECK_EVERY : firewall->check_at;
    if (!is_table_as_loaded(router)) {
        buf_done(&firewall->loaded);
        firewall->is_due = true;
    } else if (router_firewall_has_unneeded_rules(router)) {
        firewall->may_linger = false;
        firewall->is_due = true;
    } else if (is_check_due) {
        backstop_update(router, !firewall->is_due); /* a VPN may have flushed all policies */
    }
    router_firewall_update(router);
}
