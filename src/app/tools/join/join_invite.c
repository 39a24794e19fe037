/* Implements `flotilla invite`, which gives a node a cluster secret and an address that other
 * machines can reach. A running server is replaced as in an upgrade, so its gateway stays
 * available. */
#include "join/join_priv.h"

#include "wiring/upgrade.h"

#include <ifaddrs.h>
#include <net/if.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* Collects the interface addresses of `family` that other machines may be able to reach, and
 * returns their count. `ret_addrs` has space for every entry of `all`. */
static size_t list_addresses(const struct ifaddrs *all, int family, struct net_addr *ret_addrs)
{
    size_t count = 0;
    for (const struct ifaddrs *at = all; at != NULL; at = at->ifa_next) {
        if (at->ifa_addr == NULL || at->ifa_addr->sa_family != family ||
            (at->ifa_flags & (IFF_RUNNING | IFF_LOOPBACK)) != IFF_RUNNING) {
            continue;
        }
        struct net_addr addr = {.len = family == AF_INET ? sizeof(addr.sa.v4) : sizeof(addr.sa.v6)};
        memcpy(&addr.sa, at->ifa_addr, addr.len);
        if (family == AF_INET || !IN6_IS_ADDR_LINKLOCAL(&addr.sa.v6.sin6_addr)) {
            ret_addrs[count++] = addr;
        }
    }
    return count;
}

/* Finds the machine's only non-loopback address. If there are several, fails and lets the user
 * choose, since one of the addresses may be public. */
static int find_only_address(const struct join_work *work, struct net_addr *ret_addr)
{
    struct net_addr *addrs = NULL;
    struct ifaddrs *all = NULL;
    size_t count = 0;
    if (getifaddrs(&all) == 0) {
        for (const struct ifaddrs *at = all; at != NULL; at = at->ifa_next) {
            count++;
        }
        addrs = mem_alloc_array(count, sizeof(*addrs));
        count = list_addresses(all, AF_INET, addrs);
        count = count > 0 ? count : list_addresses(all, AF_INET6, addrs);
        freeifaddrs(all);
    }
    if (count == 1) {
        *ret_addr = addrs[0];
        mem_free(addrs);
        return CLIENT_OK;
    }
    int code =
        join_fail(work, CLIENT_USAGE,
                  "this machine has %s: specify the address at which other nodes can reach it",
                  count == 0 ? "only a loopback address" : "several addresses");
    for (size_t i = 0; i < count || i == 0; i++) {
        char ip[NET_IP_TEXT_MAX];
        (void)fprintf(stderr, "  flotilla invite --peer-listen %s\n",
                      count > 0 ? net_ip_format(&addrs[i], ip) : "ADDRESS");
    }
    mem_free(addrs);
    return code;
}

/* Fails if the node already has other members. Changing its secret or address would cut it off:
 * nodes with and without a secret reject each other, and nodes on loopback would be unreachable. */
static int check_alone(const struct join_work *work)
{
    struct node_peers *book = mem_alloc(sizeof(*book));
    struct identity identity;
    struct err_note note = {{0}};
    enum err err = local_node_identity(work->site, &identity, book, &note);
    bool has_others = book->count > 1 || work->site->plan.cluster.node.peer_count > 1 ||
                      (err == ERR_NOT_FOUND && work->site->config.cluster.join != NULL);
    mem_free(book);
    if (err != ERR_OK && err != ERR_NOT_FOUND) {
        return join_fail(work, CLIENT_FAILED, "%s", note.text);
    }
    return has_others ? join_fail(work, CLIENT_FAILED,
                                  "other members already know this node at %s: to change its "
                                  "address, see \"Moving a node\" in docs/guides/members.md",
                                  work->site->plan.cluster.node.peer_addr)
                      : CLIENT_OK;
}

static int find_secret(struct join_work *work)
{
    struct err_note note = {{0}};
    enum err err = local_node_secret_read(work->site, &work->ring, &note);
    /* Do not replace a missing configured secret. With a new secret the node could neither reach
     * the other nodes nor decrypt its services' secrets. */
    if (err == ERR_NOT_FOUND && work->site->config.cluster.secret_file != NULL) {
        return join_fail(
            work, CLIENT_FAILED,
            "%s: restore the file, or remove \"secret-file\" from %s to generate a new secret",
            note.text, work->site->path);
    }
    if (err == ERR_NOT_FOUND) {
        work->ring.count = 1;
        secret_make(&work->ring.at[0]);
        return CLIENT_OK;
    }
    if (err != ERR_OK) {
        return join_fail(work, CLIENT_FAILED, "%s", note.text);
    }
    return CLIENT_OK;
}

/* Returns whether the server responds at its new address and lists that address in its member
 * table, from which joining nodes learn the members' addresses. */
static bool is_inviting(struct join_work *work)
{
    struct err_note note = {{0}};
    enum err err = peers_look(&work->ring, &work->own, 0, &work->look, &note);
    for (uint32_t i = 0; err == ERR_OK && i < work->look.count; i++) {
        if (strcmp(work->look.members[i].addr, work->own_text) == 0) {
            return true;
        }
    }
    return err == ERR_UNSUPPORTED;
}

static int renew_server(const struct join_work *work)
{
    struct err_note note = {{0}};
    enum err err = work->site->unit_pid != 0
                       ? systemd_unit_do("reload", &note)
                       : upgrade_to_self(work->site->config.cluster.data, &note);
    if (err != ERR_OK) {
        return join_fail(work, CLIENT_FAILED, "the server did not apply the new configuration: %s",
                         note.text);
    }
    return CLIENT_OK;
}

static int open_node(struct join_work *work)
{
    bool runs = true;
    int code = local_node_holder(work->site) != 0 ? renew_server(work) : join_start(work, &runs);
    while (code == CLIENT_OK && runs && !is_inviting(work)) {
        if (!join_pause(work)) {
            code = join_fail(work, CLIENT_FAILED,
                             "the server is not responding at %s: check its log, and that it was "
                             "started with the configuration in %s",
                             work->own_text, work->site->path);
        }
    }
    return code;
}

static void print_invitation(const struct join_work *work)
{
    char ip[NET_IP_TEXT_MAX];
    const char *path = work->site->secret_path;
    /* Omit the default port. This is shorter, and avoids the IPv6 brackets that a shell would treat
     * as a pattern. */
    const char *addr = net_addr_port(&work->own) == LOCAL_NODE_PEER_PORT
                           ? net_ip_format(&work->own, ip)
                           : work->own_text;
    (void)printf("Other machines can join this node at %s. All nodes must be able to reach each "
                 "other on that port.\n"
                 "Install Flotilla on each machine, then run:\n"
                 "  ssh root@MACHINE flotilla join %s --secret-file - < %s\n"
                 "Alternatively, copy that file to the machine and run there as root:\n"
                 "  flotilla join %s --secret-file COPY\n"
                 "Anyone who has the cluster secret has full control of the cluster.\n",
                 work->own_text, addr, path, addr);
}

static int invite_others(struct join_work *work, const char *word)
{
    const struct local_node *site = work->site;
    const struct net_addr present = join_present_address(work);
    struct net_addr found = present;
    (void)word;
    if (work->options->peer_listen == NULL && net_addr_is_loopback(&present)) {
        CLIENT_TRY(find_only_address(work, &found));
    }
    CLIENT_TRY(join_choose_own(work, &found));
    CLIENT_TRY(find_secret(work));
    bool changes = !net_addr_eq(&present, &work->own) || site->config.cluster.secret_file == NULL;
    const struct local_node_setting settings[] = {
        {"peers", NULL}, {"peer-listen", work->own_text}, {"secret-file", site->secret_path}};
    if (changes) {
        CLIENT_TRY(check_alone(work));
        CLIENT_TRY(join_prepare(work, settings, 3));
        CLIENT_TRY(join_write(work));
        if (!net_addr_eq(&present, &work->own)) {
            (void)printf(
                "Deployed services that listen on a port are restarted on the new address.\n"
                "Applications that registered without an address must now listen on this machine's "
                "address,\n"
                "not only on loopback.\n");
        }
    }
    if (!is_inviting(work)) {
        CLIENT_TRY(open_node(work));
    }
    print_invitation(work);
    return CLIENT_OK;
}

int join_invite(const struct join_options *options)
{
    return join_work_run("flotilla invite", options, invite_others, NULL);
}
