/* This node's view of what the whole cluster shares: feature level, time and the AP store. */
#include "log/log.h"
#include "node/node_priv.h"

/* ---- feature level --------------------------------------------------------------------------- */

uint32_t node_level(const struct node *node)
{
    return atomic_load_explicit(&node->level, memory_order_acquire);
}

uint16_t node_kind(const struct node *node, uint16_t newer, uint16_t older)
{
    return machine_kind_level(node->cfg.machine, newer) <= node_level(node) ? newer : older;
}

static enum err read_active_feature_level(void *context, struct table_txn *txn)
{
    return level_read_active(txn, context);
}

enum err node_level_look(struct node *node, struct err_note *note)
{
    uint32_t level = 0;
    enum err err = store_look(node->store, META_GROUP, read_active_feature_level, &level);
    if (err == ERR_OK && level > LEVEL_NEWEST) {
        return err_note_set(note, ERR_MISMATCH,
                            "the cluster is at feature version %u, but this binary supports only "
                            "up to %d: upgrade it",
                            level, LEVEL_NEWEST);
    }
    if (err == ERR_OK) {
        atomic_store_explicit(&node->level, level, memory_order_release);
    }
    if (level >= node->awaited_level) {
        node_end_startup_wait(node);
    }
    return err;
}

bool node_is_young(const struct node *node)
{
    /* A restarted node may belong to an old cluster, whose AP writes must work without a quorum. */
    return atomic_load_explicit(&node->young, memory_order_acquire) &&
           !(node->is_restarted && node_is_cut_off(node));
}

void node_end_startup_wait(struct node *node)
{
    atomic_store_explicit(&node->young, false, memory_order_release);
}

void node_level_rose(struct node *node, uint32_t level)
{
    struct err_note note = {{0}};
    raft_node_id ids[RAFT_PEERS_MAX];
    uint32_t count = peers_list(node->peers, ids);
    if (identity_rise(disk_loop_base(node->disk), &node->identity, level, &note) != ERR_OK) {
        /* Without the mark, an older binary still detects the level from the log. The next start
         * retries the write. */
        log_event(LOG_LEVEL_RAISED, "level=%u detail=not recorded on disk: %s", level, note.text);
    }
    for (uint32_t i = 0; i < count; i++) {
        struct peers_status peer;
        if (peers_status_get(node->peers, ids[i], &peer) == ERR_OK && peer.connected &&
            peer.level < level) {
            peers_reset(node->peers, ids[i]); /* the peer learns the reason when it reconnects */
        }
    }
}

/* ---- time ------------------------------------------------------------------------------------ */

/* Until the cluster has formed, the configured founders count as the voters. */
static void mark_clock_voters(void *self, bool votes[RAFT_NODE_ID_MAX + 1])
{
    const struct node *node = self;
    const struct raft_config *config = &node->core.status.meta.config;
    for (uint32_t i = 0; i < config->count; i++) {
        votes[config->members[i].node] = raft_member_votes(&config->members[i]);
    }
    for (uint32_t i = 0; config->count == 0 && i < node->cfg.peer_count; i++) {
        votes[node->cfg.peers[i].id] = true;
    }
}

/* Republishes the status now, since a leader starts its work only with a usable clock. */
static void on_clock_usable_changed(void *self)
{
    struct node *node = self;
    node->core.published_at = 0;
}

void node_clock_start(struct node *node)
{
    const struct cluster_clock_env env = {.engine = node->engine,
                                          .peers = node->peers,
                                          .jobs = node->jobs,
                                          .store = node->store,
                                          .stopping = &node->core.stopping,
                                          .mark_voters = mark_clock_voters,
                                          .applied_time = node_core_applied_time,
                                          .usable_changed = on_clock_usable_changed,
                                          .self = node};
    cluster_clock_start(node->clock, &env);
}

clk_ms node_clock_lead_ms(void *context, raft_group_id group, clk_ms last_ms)
{
    return cluster_clock_update_group_offset(node_clock(context), group, last_ms);
}

struct cluster_clock *node_clock(const struct node *node)
{
    return node->clock;
}

/* ---- AP store -------------------------------------------------------------------------------- */

struct soft_queue *node_ap_queue(struct node *node)
{
    return &node->soft;
}

void node_soft_turn(struct node *node)
{
    uint64_t shown = ap_queue_applied_count(&node->soft);
    if (shown != node->ap_notified_count) {
        node->ap_notified_count = shown;
        node_edge_event(node_duties(node), NODE_EVENT_SOFT);
    }
    ap_queue_flush_to_apply_thread(&node->soft);
}

void node_note_side(struct node *node, uint32_t reachable, uint32_t members, clk_ns whole_until)
{
    atomic_store_explicit(&node->side, (uint64_t)reachable << 32 | members, memory_order_relaxed);
    atomic_store_explicit(&node->whole_until, whole_until, memory_order_relaxed);
}

struct node_side node_side(const struct node *node)
{
    uint64_t side = atomic_load_explicit(&node->side, memory_order_relaxed);
    return (struct node_side){.heard = (uint32_t)(side >> 32),
                              .members = (uint32_t)side,
                              .whole_until =
                                  atomic_load_explicit(&node->whole_until, memory_order_relaxed)};
}
