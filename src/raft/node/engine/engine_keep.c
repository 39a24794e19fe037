/* Engine: when a snapshot is due, and what of the log stays behind it.
 *
 * Who is brought up by a snapshot file needs the entries after it. If they went with each newer
 * snapshot, it would need the next file as soon as it had the first, and while writes went on it
 * would never catch up. So as long as a member lacks something of what the newest snapshot covers,
 * the log goes back to the snapshot before. With a snapshot for as much log as the state is large,
 * it has at least the time in which that much is written; and the log has no more than two such
 * parts. Who was not heard of for a minute is not waited for.
 *
 * A follower does not know who lags, and may lead next: it keeps as much, for a minute after each
 * snapshot. */
#include "check/check.h"
#include "engine/engine_priv.h"

#define GONE_AFTER CLK_S(60)
#define LOOK_EVERY CLK_S(1)

enum {
    /* of snapshot_log_bytes: the growth that makes a snapshot due on a full disk */
    LOW_DISK_PART = 16
};

void engine_snapshot_size(struct engine *engine, raft_group_id group, uint64_t bytes)
{
    struct engine_group *g = engine_group_of(engine, group);
    if (g != NULL) {
        g->state_bytes = bytes;
    }
}

void engine_set_disk_low(struct engine *engine, bool is_low)
{
    engine->is_disk_low = is_low;
}

/* What is not applied yet no snapshot can take out of the log: a long tail of that alone would ask
 * for a new one with each entry. */
bool engine_keep_is_long(const struct engine *engine, const struct engine_group *group)
{
    uint64_t least = engine->cfg.snapshot_log_bytes / (engine->is_disk_low ? LOW_DISK_PART : 1);
    uint64_t due = group->state_bytes > least ? group->state_bytes : least;
    return group->log_bytes > due + engine_cache_bytes_after(&group->cache, group->applied);
}

static struct raft_view view_of(const struct engine *engine, const struct engine_group *group)
{
    struct raft_view view;
    enum err err = raft_view(engine->raft, group->id, &view);
    CHECK(err == ERR_OK);
    return view;
}

static bool somebody_may_lag(const struct engine *engine, const struct engine_group *group)
{
    struct raft_view view = view_of(engine, group);
    if (view.role != RAFT_LEADER) {
        return !engine->is_disk_low && engine->now < group->snapshot_at + GONE_AFTER;
    }
    for (uint32_t i = 0; i < view.peer_count; i++) {
        const struct raft_peer_view *peer = &view.peers[i];
        if (peer->match < group->snapshot_index && engine->now < peer->last_heard + GONE_AFTER) {
            return true;
        }
    }
    return false;
}

static void release(struct engine *engine, struct engine_group *group, raft_index index,
                    const struct raft_snapshot_meta *meta)
{
    wal_release(engine->wal, group->id, index);
    engine_feed(engine, &(struct raft_input){.kind = RAFT_IN_COMPACTED,
                                             .group = group->id,
                                             .index = index,
                                             .snapshot = meta});
}

void engine_keep_after(struct engine *engine, struct engine_group *group,
                       const struct raft_snapshot_meta *meta)
{
    raft_index before = group->snapshot_index;
    group->log_bytes = engine_cache_bytes_after(&group->cache, meta->index);
    group->snapshot_index = meta->index;
    group->snapshot_at = engine->now;
    group->kept_damaged = before < group->damaged;
    group->keeps = !group->kept_damaged && somebody_may_lag(engine, group);
    release(engine, group, group->keeps ? before : meta->index, meta);
}

clk_ns engine_keep_deadline(const struct engine *engine, const struct engine_group *group)
{
    return group->keeps ? engine->now + LOOK_EVERY : CLK_NEVER;
}

static void let_go(struct engine *engine, struct engine_group *group)
{
    struct raft_snapshot_meta meta;
    group->keeps = false;
    if (raft_meta_at(engine->raft, group->id, group->snapshot_index, &meta) == ERR_OK) {
        release(engine, group, meta.index, &meta);
    }
}

void engine_keep_turn(struct engine *engine, struct engine_group *group)
{
    /* Entries that cannot be read back are of use to nobody. */
    if (group->keeps && (group->kept_damaged || !somebody_may_lag(engine, group))) {
        let_go(engine, group);
    }
}

bool engine_keep_less(struct engine *engine, struct engine_group *group)
{
    bool on_suspicion = group->keeps && view_of(engine, group).role != RAFT_LEADER;
    if (on_suspicion) {
        let_go(engine, group);
    }
    return on_suspicion;
}
