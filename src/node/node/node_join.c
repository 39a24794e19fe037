/* Joining a running cluster at the start of a node on an empty directory; and telling the cluster
 * that a member is at another address now.
 *
 * Place: node. Before anything of the node runs: the cluster gives it its id, and says where the
 * other members are. What was agreed is durable (identity, file `peers`) before the node goes on,
 * so a start that is cut short is repeated or continued, and never founds a cluster of its own.
 *
 * Of two nodes the one with the lower id dials. So a member that has moved, or that joined with an
 * address at which nobody reaches it, could wait for ever. It asks to join once more: its disk is
 * known, so it stays what it is, and the table gets its address. */
#include "check/check.h"
#include "log/log.h"
#include "member/member.h"
#include "node/node_priv.h"
#include "peers/peers_join.h"

#include <assert.h>
#include <string.h>

#define PATIENCE CLK_S(20)
/* A cluster of which nobody answers starts, perhaps, at this moment. */
#define MOVED_PATIENCE CLK_S(2)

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
                        "joining the cluster: the other nodes do not reach this one at %s: give "
                        "--peer-listen %s",
                        cfg->peer_addr, text);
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
    struct net_addr addrs[NODE_JOINS_MAX];
    for (uint32_t i = 0; i < cfg->join_count; i++) {
        enum err err = net_addr_parse(bytes_of_str(cfg->joins[i]), &addrs[i]);
        CHECK(err == ERR_OK); /* checked with the configuration */
        err = check_own(cfg, &addrs[i], note);
        if (err != ERR_OK) {
            return err;
        }
    }
    struct peers_join_cfg join = {.secret = cfg->secret,
                                  .addrs = addrs,
                                  .addr_count = cfg->join_count,
                                  .patience = PATIENCE,
                                  .ask = ask_of(node, want)};
    struct peers_join_answer answer;
    enum err err = peers_join(&join, &answer, note);
    if (err == ERR_OK) {
        err = remember(node, &answer, note);
    }
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "joining the cluster");
    }
    if (known == ERR_OK && answer.node != found.node_id) {
        return err_note_set(
            note, ERR_MISMATCH,
            "joining the cluster: it gives the id %u, the directory has %u: take an "
            "empty one",
            answer.node, found.node_id);
    }
    log_event(LOG_JOINED, "id=%u name=%s members=%u", answer.node, answer.name, answer.count);
    want->node_id = answer.node;
    memcpy(cfg->name, answer.name, sizeof(cfg->name));
    *ret_cluster = answer.cluster_id;
    return ERR_OK;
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
    const struct identity_want same = {.new_storage_id = node->identity.storage_id};
    struct peers_join_cfg join = {.secret = cfg->secret,
                                  .addrs = addrs,
                                  .addr_count = count,
                                  .patience = MOVED_PATIENCE,
                                  .ask = ask_of(node, &same)};
    struct peers_join_answer answer;
    struct err_note note = {{0}};
    enum err err = peers_join(&join, &answer, &note);
    log_event(LOG_ADDRESS_TOLD, "addr=%s error=%s detail=%s", cfg->peer_addr, err_name(err),
              note.text);
}
