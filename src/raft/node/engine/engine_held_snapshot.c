/* Holds a snapshot received from a peer until it can be passed to the Raft core.
 *
 * A snapshot has rows but no stream messages, and it replaces a log that may hold one of only two
 * copies of a message (ADR 0046). So a snapshot with streams is held during these steps:
 *
 *   the Raft core learns how much of the log is committed -> that part is applied
 *     -> env->messages_sync -> RAFT_IN_SNAP_RECEIVED
 *
 * The log can grow meanwhile, and new entries go through the same steps. This ends at the
 * snapshot's index at the latest. No step waits for another node. */
#include "check/check.h"
#include "engine/engine_priv.h"
#include "mem/mem.h"
#include "terms/terms.h"

struct held_snapshot {
    struct raft_snapshot_meta meta;
    struct terms terms;
    raft_index synced; /* messages up to this index are synced, once `ticket` is 0 */
    uint64_t ticket;   /* identifies the sync in progress; 0 if there is none */
};

static void pass_snapshot_to_raft(struct engine *engine, struct engine_group *group,
                                  const struct raft_snapshot_meta *meta)
{
    struct raft_fed fed = {0};
    struct raft_input input = {
        .kind = RAFT_IN_SNAP_RECEIVED, .group = group->id, .snapshot = meta, .index = meta->index};
    if (raft_feed(engine->raft, engine->now, &input, &fed) != ERR_OK) {
        return; /* an earlier snapshot is being installed; the leader will retry */
    }
    if (fed.truncated_from > 0) {
        engine_forget_held(engine, group, fed.truncated_from);
        engine_cache_reset(&group->cache, meta->index);
        group->handed = meta->index;
        group->snapshot_index = meta->index;
        group->log_bytes = 0;
        group->keeps = false; /* the retained entries were removed with the log */
    }
    engine_digest_received(group, meta->index, fed.truncated_from > 0);
}

static void feed_committed_position_to_raft(struct engine *engine, raft_group_id group,
                                            struct raft_position entry)
{
    engine_feed(engine, &(struct raft_input){
                            .kind = RAFT_IN_COMMITTED, .group = group, .committed = entry});
}

/* Returns the index of the last entry that is both in the local log and covered by the snapshot. */
static raft_index last_log_index_in_snapshot(struct engine *engine,
                                             const struct engine_group *group)
{
    const struct held_snapshot *held = group->held_snapshot;
    const struct raft_snapshot_meta *meta = &held->meta;
    struct raft_view view;
    for (uint32_t i = 0; i < held->terms.count; i++) {
        feed_committed_position_to_raft(engine, group->id, held->terms.ends[i]);
    }
    feed_committed_position_to_raft(engine, group->id,
                                    (struct raft_position){meta->index, meta->term});
    CHECK_OK(raft_view(engine->raft, group->id, &view));
    return view.commit < meta->index ? view.commit : meta->index;
}

/* Returns true while the snapshot must wait for the log's messages to be saved, and starts the sync
 * when it is due. The messages of a diverged state are not worth saving. */
static bool must_wait_for_stream_payload_sync(struct engine *engine, struct engine_group *group)
{
    struct held_snapshot *held = group->held_snapshot;
    if (engine_digest_diverged(group)) {
        return false;
    }
    if (held->ticket != 0) {
        return true;
    }
    raft_index common = last_log_index_in_snapshot(engine, group);
    if (common <= held->synced) {
        return false;
    }
    if (group->applied < common) {
        return true;
    }
    held->synced = group->applied;
    held->ticket = ++engine->sync_tickets;
    return engine->env.messages_sync(engine->env.self, group->id, held->ticket);
}

void engine_arrival_forget(struct engine_group *group)
{
    mem_free(group->held_snapshot);
    group->held_snapshot = NULL;
}

void engine_arrival_turn(struct engine *engine, struct engine_group *group)
{
    if (group->held_snapshot != NULL && !must_wait_for_stream_payload_sync(engine, group)) {
        pass_snapshot_to_raft(engine, group, &group->held_snapshot->meta);
        engine_arrival_forget(group);
    }
}

void engine_snapshot_received(struct engine *engine, clk_ns now, raft_group_id group,
                              const struct raft_snapshot_meta *meta, const struct terms *terms)
{
    engine->now = now;
    struct engine_group *g = engine_group_of(engine, group);
    if (g == NULL) {
        return;
    }
    engine_group_touch(engine, g);
    if (!terms->has_streams) {
        engine_arrival_forget(g);
        pass_snapshot_to_raft(engine, g, meta);
        return;
    }
    if (g->held_snapshot == NULL) {
        g->held_snapshot = mem_alloc(sizeof(*g->held_snapshot));
    }
    g->held_snapshot->meta = *meta;
    g->held_snapshot->terms = *terms;
}

bool engine_snapshot_is_held(const struct engine *engine, raft_group_id group)
{
    const struct engine_group *g = engine_group_of(engine, group);
    return g != NULL && g->held_snapshot != NULL;
}

void engine_messages_synced(struct engine *engine, clk_ns now, raft_group_id group, uint64_t ticket)
{
    engine->now = now;
    struct engine_group *g = engine_group_of(engine, group);
    if (g != NULL && g->held_snapshot != NULL && g->held_snapshot->ticket == ticket) {
        g->held_snapshot->ticket = 0;
        engine_group_touch(engine, g);
    }
}
