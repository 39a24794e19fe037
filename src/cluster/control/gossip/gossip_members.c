/* Tracks which nodes are members of the AP store, and reports their reachability to the
 * rest of this node.
 *
 * The members are the nodes in the member table that have not left, plus the nodes in the Raft
 * configuration. A node that rebuilds its state without a quorum has only the Raft
 * configuration. */
#include "gossip/gossip_priv.h"
#include "level/level.h"
#include "log/log.h"
#include "member/member.h"

#include <assert.h>

/* polling interval; Raft configuration changes send no notification */
#define MEMBERS_PAUSE CLK_S(1)

static const char *const REACHABILITY_NAMES[] = {"unknown", "heard", "silent", "dead"};

static_assert(RAFT_PEERS_MAX <= 64, "node_soft_member.hears has a bit for each");

struct member_table_read {
    struct node_reading reading;
    bool belongs[NODE_ID_MAX + 1];
    bool is_whole;
};

static enum err mark_node_as_member(void *context, const struct member *member)
{
    struct member_table_read *call = context;
    if (member->node <= NODE_ID_MAX) {
        call->belongs[member->node] = true;
    }
    return ERR_OK;
}

static void on_member_table_read(struct node_reading *reading, enum err err,
                                 const struct node_snapshot *snapshot)
{
    struct member_table_read *call = CONTAINER_OF(reading, struct member_table_read, reading);
    call->is_whole =
        err == ERR_OK && member_each(snapshot->txn, mark_node_as_member, call) == ERR_OK;
}

static void refresh_member_list(struct gossip *gossip)
{
    struct member_table_read call = {.reading = {.done = on_member_table_read}};
    const struct node_call who = {.principal = BYTES_LITERAL("system:gossip")};
    if (node_read(gossip->controller.edge, &who, NODE_STALE, &call.reading) != ERR_OK ||
        !call.is_whole) {
        return;
    }
    struct node_status status;
    node_status_get(gossip->controller.edge, &status);
    gossip->members_at = loop_now(gossip->controller.loop) + MEMBERS_PAUSE;
    gossip->member_count = 0;
    for (uint32_t node = 1; node <= NODE_ID_MAX; node++) {
        if (call.belongs[node] || node == status.self ||
            raft_config_find(&status.meta.config, node) != NULL) {
            gossip->members[gossip->member_count++] = node;
        }
    }
    ap_store_set_members(gossip->store, gossip_read_clocks(gossip), gossip->members,
                         gossip->member_count);
}

static void on_member_changed(struct controller *controller, const struct apply_change *change)
{
    (void)change;
    CONTAINER_OF(controller, struct gossip, controller)->members_at = 0;
}

void gossip_watch_member_table(struct gossip *gossip)
{
    controller_watch(&gossip->controller, 0, TABLE_MEMBERS, bytes_of(NULL, 0), on_member_changed);
}

/* Returns a node's reachability at feature level 1, where nodes of the released version send
 * nothing over the lanes. While there can be a leader, returns AP_UNKNOWN so that the leader's
 * verdict applies. Otherwise goes by the Raft peer connections. */
static enum ap_reachability legacy_node_reachability(const struct gossip *gossip, uint32_t node)
{
    if (!node_is_cut_off(gossip->controller.node)) {
        return AP_UNKNOWN;
    }
    return node == node_config(gossip->controller.node)->id ||
                   node_peer_silence_ms(gossip->controller.node, node) < NODE_SILENT_MS
               ? AP_REACHABLE
               : AP_DEAD;
}

static enum ap_reachability reported_reachability(const struct gossip *gossip, uint32_t node)
{
    if (node_level(gossip->controller.node) == LEVEL_FIRST) {
        return legacy_node_reachability(gossip, node);
    }
    enum ap_reachability reachability = ap_store_reachability(gossip->store, node);
    /* Just after feature level 1, a missing member is not yet reported as unreachable: the last
     * member may have been upgraded a moment ago and not have connected its lanes. */
    return reachability != AP_REACHABLE && loop_now(gossip->controller.loop) < gossip->level_1_until
               ? AP_UNKNOWN
               : reachability;
}

static void publish_reachable_count(struct gossip *gossip)
{
    const clk_ns now = loop_now(gossip->controller.loop);
    uint32_t reachable = 0;
    clk_ns whole_until = CLK_NEVER;
    for (uint32_t i = 0; i < gossip->member_count; i++) {
        uint32_t node = gossip->members[i];
        clk_ns at = ap_store_last_contact(gossip->store, node);
        bool is_reachable = ap_store_reachability(gossip->store, node) == AP_REACHABLE;
        if (!is_reachable && gossip->reachability[node] != AP_SILENT &&
            now < gossip->level_1_until) {
            uint64_t silence_ms = node_peer_silence_ms(gossip->controller.node, node);
            is_reachable = silence_ms < NODE_SILENT_MS;
            at = silence_ms < now / CLK_MS(1) ? now - CLK_MS(silence_ms) : at;
        }
        reachable += is_reachable;
        whole_until = !is_reachable && at < whole_until ? at : whole_until;
    }
    node_note_side(gossip->controller.node, reachable, gossip->member_count,
                   whole_until != CLK_NEVER ? whole_until : 0);
}

static void publish_reachability(struct gossip *gossip)
{
    uint8_t reachability[NODE_ID_MAX + 1] = {0};
    for (uint32_t i = 0; i < gossip->member_count; i++) {
        uint32_t node = gossip->members[i];
        uint8_t was = gossip->reachability[node];
        uint8_t is = reachability[node] = (uint8_t)reported_reachability(gossip, node);
        if (is != was && is != AP_UNKNOWN && (is != AP_REACHABLE || was != AP_UNKNOWN)) {
            log_event(LOG_SOFT_SIGHT, "peer=%u is=%s was=%s", node, REACHABILITY_NAMES[is],
                      REACHABILITY_NAMES[was]);
        }
    }
    if (memcmp(reachability, gossip->reachability, sizeof(reachability)) != 0) {
        memcpy(gossip->reachability, reachability, sizeof(reachability));
        ap_queue_add_reachability(gossip->queue, reachability);
    }
    publish_reachable_count(gossip);
}

static void publish_ap_status(struct gossip *gossip, const struct ap_store_stats *counts)
{
    struct node_soft_status status = {.records = counts->records,
                                      .bytes = counts->bytes,
                                      .removals = counts->removals,
                                      .leases = counts->leases,
                                      .digest = counts->digest,
                                      .member_count = gossip->member_count <= RAFT_PEERS_MAX
                                                          ? gossip->member_count
                                                          : RAFT_PEERS_MAX};
    for (uint32_t i = 0; i < status.member_count; i++) {
        struct node_soft_member *member = &status.members[i];
        member->id = gossip->members[i];
        member->sight = REACHABILITY_NAMES[gossip->reachability[member->id]];
        member->is_equal = ap_store_reachability(gossip->store, member->id) == AP_REACHABLE &&
                           ap_store_member_digest(gossip->store, member->id) == counts->digest;
        for (uint32_t j = 0; j < status.member_count; j++) {
            member->hears |=
                (uint64_t)ap_store_member_reaches(gossip->store, member->id, gossip->members[j])
                << j;
        }
    }
    node_note_soft(gossip->controller.edge, &status);
}

void gossip_publish_member_status(struct gossip *gossip, const struct ap_store_stats *counts)
{
    if (node_level(gossip->controller.node) == LEVEL_FIRST) {
        gossip->level_1_until = loop_now(gossip->controller.loop) + AP_SILENCE + AP_ROUND;
    }
    if (node_level(gossip->controller.node) >= LEVEL_THIRD) {
        ap_store_allow_short_heartbeats(gossip->store);
    }
    if (loop_now(gossip->controller.loop) >= gossip->members_at) {
        refresh_member_list(gossip);
    }
    publish_reachability(gossip);
    publish_ap_status(gossip, counts);
}

void gossip_members_refresh(struct gossip *gossip)
{
    if (gossip->members_at == 0) {
        gossip->members_at = 1; /* if the read fails, the next round retries */
        refresh_member_list(gossip);
    }
    for (uint32_t i = 0; i < gossip->member_count; i++) {
        if (reported_reachability(gossip, gossip->members[i]) !=
            gossip->reachability[gossip->members[i]]) {
            publish_reachability(gossip);
            return;
        }
    }
}
