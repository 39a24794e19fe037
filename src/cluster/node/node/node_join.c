/* Joining a running cluster at the start of a node on an empty directory; and telling the cluster
 * that a member is at another address now.
 *
 * Place: node. Before anything of the node runs: the cluster gives it its id, and says where the
 * other members are. What was agreed is durable (identity, file `peers`) before the node goes on,
 * so a start that is cut short is repeated or continued, and never founds a cluster of its own.
 *
 * A member that has moved dials its peers itself. Versions before level 3 reject a dial from a
 * higher id, so while the cluster may have such nodes, the member also asks to join once more: its
 * disk is known, so it keeps its identity, and the member table gets its address. */
#include "check/check.h"
#include "log/log.h"
#include "member/member.h"
#include "node/node_priv.h"
#include "peers/peers_join.h"
#include "process/process.h"
#include "resolver/resolver.h"
#include "text/text.h"

#include <assert.h>
#include <poll.h>
#include <string.h>

#define PATIENCE CLK_S(20)
/* A cluster of which nobody answers starts, perhaps, at this moment. */
#define MOVED_PATIENCE CLK_S(2)
#define JOIN_PAUSE_MS  250

static struct peers_join_ask ask_of(const struct node *node, const struct identity_want *want)
{
    const struct node_cfg *cfg = &node->cfg;
    return (struct peers_join_ask){
        .wish = cfg->worker ? MEMBER_WORKER : MEMBER_VOTER,
        .node = cfg->id,
        .storage_id = want->new_storage_id,
        .name = bytes_of_str(cfg->name),
        .peer_address = bytes_of_str(cfg->peer_addr),
        .http_address = bytes_of_str(cfg->http_addr),
        .gateway_address = bytes_of_str(cfg->gateway_addr),
        .level = LEVEL_NEWEST,
    };
}

static enum err remember(struct node *node, const struct peers_join_answer *answer,
                         struct err_note *note)
{
    struct node_peer_cfg list[RAFT_PEERS_MAX + 1];
    uint32_t count = 0;
    for (uint32_t i = 0; i < answer->count; i++) {
        struct node_peer_cfg *peer = &list[count++];
        peer->id = answer->known[i].id;
        memcpy(peer->peer_addr, answer->known[i].addr, sizeof(answer->known[i].addr));
    }
    return node_peers_write(node, list, count, note);
}

/* Others would dial themselves. */
static enum err check_own(const struct node_cfg *cfg, const struct net_addr *other,
                          struct err_note *note)
{
    struct net_addr own;
    struct net_addr way;
    char text[NET_ADDR_TEXT_MAX] = "HOST:PORT";
    enum err err = net_addr_parse(bytes_of_str(cfg->peer_addr), &own);
    CHECK(err == ERR_OK);
    if (!net_addr_is_loopback(&own) || net_addr_is_loopback(other)) {
        return ERR_OK;
    }
    if (net_addr_toward(other, &way) == ERR_OK) {
        way = net_addr_with_port(&way, net_addr_port(&own));
        (void)net_addr_format(&way, text);
    }
    return err_note_set(note, ERR_BAD_INPUT,
                        "other nodes cannot reach this node at %s: set --peer-listen %s",
                        cfg->peer_addr, text);
}

/* One round over the addresses of HOST:PORT. ERR_TIMEOUT: it is worth another try. */
static enum err join_at(const struct node *node, const struct identity_want *want, const char *text,
                        struct peers_join_answer *ret_answer, struct err_note *note)
{
    struct net_addr addrs[RESOLVER_TRIED_MAX];
    char host[NODE_HOST_PORT_MAX];
    uint16_t port = 0;
    size_t count = 0;
    enum err err = text_parse_host_port(bytes_of_str(text), host, sizeof(host), &port);
    CHECK(err == ERR_OK); /* checked with the configuration */
    if (resolver_resolve(host, port, addrs, &count, note) != ERR_OK) {
        return ERR_TIMEOUT;
    }
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        err = node->cfg.secret != NULL || net_addr_is_loopback(&addrs[i])
                  ? check_own(&node->cfg, &addrs[i], note)
                  : err_note_set(note, ERR_BAD_INPUT,
                                 "%s is a non-loopback address, which requires a cluster secret: "
                                 "set --secret-file FILE",
                                 text);
    }
    const struct peers_join_cfg join = {.secret = node->cfg.secret,
                                        .addrs = addrs,
                                        .addr_count = (uint32_t)count,
                                        .ask = ask_of(node, want)};
    return err == ERR_OK ? peers_join(&join, ret_answer, note) : err;
}

/* Names are looked up in every round: the members may still be starting. */
static enum err join_any(const struct node *node, const struct identity_want *want,
                         struct peers_join_answer *ret_answer, struct err_note *note)
{
    clk_ns until = loop_clock() + PATIENCE;
    struct bytes rest = {NULL, 0};
    for (uint32_t i = 0;; i = (i + 1) % node->cfg.join_count) {
        struct bytes address = {NULL, 0};
        char text[NODE_HOST_PORT_MAX];
        rest = i == 0 ? bytes_of_str(node->cfg.joins) : rest;
        (void)text_next_item(&rest, &address);
        CHECK_OK(bytes_to_cstr(address, text, sizeof(text))); /* checked with the configuration */
        enum err err = join_at(node, want, text, ret_answer, note);
        bool ends_round = i + 1 == node->cfg.join_count;
        if (err != ERR_TIMEOUT || process_is_told_to_stop() ||
            (ends_round && loop_clock() >= until)) {
            return err;
        }
        (void)poll(NULL, 0, ends_round ? JOIN_PAUSE_MS : 0);
    }
}

enum err node_join(struct node *node, struct identity_want *want, uint64_t *ret_cluster,
                   struct err_note *note)
{
    static_assert((int)NODE_ADDR_MAX == (int)PEERS_ADDR_TEXT_MAX &&
                      (int)NODE_NAME_MAX == (int)PEERS_NAME_MAX,
                  "both say the same");
    struct node_cfg *cfg = &node->cfg;
    struct identity found;
    struct err_note unused = {{0}};
    *ret_cluster = 0;
    if (cfg->join_count == 0) {
        return ERR_OK;
    }
    enum err known = identity_read(disk_loop_base(node->disk), &found, &unused);
    if ((known != ERR_NOT_FOUND && known != ERR_OK) || (known == ERR_OK && found.cluster_id != 0)) {
        return ERR_OK; /* a member already; or the next step says what is wrong */
    }
    if (known == ERR_OK) {
        /* A start that was cut short, most likely: the cluster knows the disk. */
        want->new_storage_id = found.storage_id;
        cfg->id = found.node_id;
    }
    struct peers_join_answer answer;
    enum err err = join_any(node, want, &answer, note);
    if (err == ERR_OK) {
        err = remember(node, &answer, note);
    }
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "joining the cluster failed");
    }
    if (known == ERR_OK && answer.node != found.node_id) {
        return err_note_set(
            note, ERR_MISMATCH,
            "joining the cluster failed: the cluster assigned ID %u, but the data directory has ID "
            "%u: use an empty directory",
            answer.node, found.node_id);
    }
    log_event(LOG_JOINED, "id=%u name=%s members=%u", answer.node, answer.name, answer.count);
    want->node_id = answer.node;
    memcpy(cfg->name, answer.name, sizeof(cfg->name));
    *ret_cluster = answer.cluster_id;
    return ERR_OK;
}

void node_tell_address_again(struct node *node)
{
    const struct identity_want same = {.new_storage_id = node->identity.storage_id};
    const struct peers_join_ask ask = ask_of(node, &same);
    peers_tell_address(node->peers, &ask);
}

void node_ask_admission(struct node *node)
{
    const struct identity_want same = {.new_storage_id = node->identity.storage_id};
    const struct peers_join_ask ask = ask_of(node, &same);
    peers_ask_admission(node->peers, &ask);
}

/* A JOIN names no cluster, and another cluster may have taken over the address: so look first. */
static enum err tell_member(const struct node *node, const struct net_addr *addr,
                            struct err_note *note)
{
    struct peers_look look;
    enum err err = peers_look(node->cfg.secret, addr, 0, &look, note);
    if (err == ERR_UNSUPPORTED && node->identity.format <= LEVEL_FIRST) {
        err = ERR_OK; /* that version cannot be asked */
    } else if (err == ERR_OK && look.cluster_id != node->identity.cluster_id) {
        err = err_note_set(note, ERR_MISMATCH, "another cluster responds at a member's address");
    } else if (err == ERR_OK && look.leader == 0) {
        err = err_note_set(note, ERR_NO_LEADER, "the cluster has no leader");
    }
    const struct identity_want same = {.new_storage_id = node->identity.storage_id};
    const struct peers_join_cfg join = {
        .secret = node->cfg.secret, .addrs = addr, .addr_count = 1, .ask = ask_of(node, &same)};
    struct peers_join_answer answer;
    return err == ERR_OK ? peers_join(&join, &answer, note) : err;
}

void node_tell_address(struct node *node, const struct node_peers *known)
{
    const struct node_cfg *cfg = &node->cfg;
    struct net_addr addrs[RAFT_PEERS_MAX];
    uint32_t count = 0;
    for (uint32_t i = 0; i < known->count; i++) {
        const struct node_peer_cfg *peer = &known->list[i];
        if (peer->id == cfg->id) {
            if (strcmp(peer->peer_addr, cfg->peer_addr) == 0) {
                return;
            }
        } else if (net_addr_parse(bytes_of_str(peer->peer_addr), &addrs[count]) == ERR_OK) {
            count++;
        }
    }
    if (count == 0 || node->identity.cluster_id == 0) {
        return;
    }
    struct err_note note = {{0}};
    clk_ns until = loop_clock() + MOVED_PATIENCE;
    enum err err = node->identity.format >= LEVEL_THIRD ? ERR_OK : ERR_TIMEOUT;
    for (uint32_t i = 0; err != ERR_OK && (i < count || loop_clock() < until); i++) {
        (void)poll(NULL, 0, i > 0 && i % count == 0 ? JOIN_PAUSE_MS : 0);
        err = tell_member(node, &addrs[i % count], &note);
    }
    log_event(LOG_ADDRESS_TOLD, "addr=%s error=%s detail=%s", cfg->peer_addr, err_name(err),
              err == ERR_OK ? "" : note.text);
}
