/* Engine: its groups, from the recovered WAL or new ones, and their end.
 *
 * A replica that is opened empty counts as one that has lost acknowledged entries (raft_repair.c):
 * it neither stands nor votes until the group's leader has made it a member and given it the log.
 * It may have been here before, and closed, or its disk may have lost it or be an old copy: then it
 * meets, while it gets the log from the beginning, old configurations in which it had a vote, and a
 * candidate that still believes in one of them must not get that vote from a log that ends there.
 *
 * The founder alone begins a log by itself, once: it must have no trace of the group, and know that
 * the group is younger than this start of the node, because the disk may have lost that trace.
 *
 * Closing takes a while. What was handed to the state machine is still being applied from this
 * group's memory, a snapshot may be being written or installed, and the WAL must have dropped the
 * log durably, or a start would open the replica again, without a state.
 *
 * The WAL has places for so many groups, and a vote that is kept has one too. A write without a
 * place would wait for ever, and with it all that comes after: so a replica gets its place before
 * it is opened, or is not opened. */
#include "check/check.h"
#include "engine/engine_priv.h"
#include "mem/mem.h"

static bool has_id(const struct map_node *node, const void *key)
{
    const struct engine_group *group = CONTAINER_OF_CONST(node, struct engine_group, by_id);
    return group->id == *(const raft_group_id *)key;
}

struct engine_group *engine_group_of(const struct engine *engine, raft_group_id id)
{
    struct map_node *node = map_find(&engine->groups, hash_u64(id), has_id, &id);
    return node == NULL ? NULL : CONTAINER_OF(node, struct engine_group, by_id);
}

struct engine_group *engine_group_next(const struct engine *engine,
                                       const struct engine_group *after)
{
    struct map_node *node = map_next(&engine->groups, after == NULL ? NULL : &after->by_id);
    return node == NULL ? NULL : CONTAINER_OF(node, struct engine_group, by_id);
}

/* One that is being closed, too. */
static struct engine_group *closing_of(const struct engine *engine, raft_group_id id)
{
    struct map_node *node = map_find(&engine->closing, hash_u64(id), has_id, &id);
    return node == NULL ? NULL : CONTAINER_OF(node, struct engine_group, by_id);
}

static struct engine_group *add(struct engine *engine, raft_group_id id)
{
    struct engine_group *group = mem_alloc(sizeof(*group));
    group->id = id;
    list_init(&group->busy);
    list_init(&group->proposing);
    list_init(&group->reads);
    engine_stream_init(engine, &group->stream);
    map_insert(&engine->groups, &group->by_id, hash_u64(id));
    engine_group_touch(engine, group);
    return group;
}

static void drop(struct engine *engine, struct map *from, struct engine_group *group)
{
    map_remove(from, &group->by_id);
    list_remove(&group->busy);
    list_remove(&group->proposing);
    heap_remove(&engine->timers, &group->timer);
    engine_reads_done(engine, group);
    engine_cache_empty(&group->cache);
    engine_stream_forget(group);
    engine_digest_forget(group);
    engine_arrival_forget(group);
    mem_free(group->written);
    mem_free(group);
}

void engine_groups_done(struct engine *engine)
{
    struct map *const maps[] = {&engine->groups, &engine->closing};
    for (size_t i = 0; i < 2; i++) {
        struct map_node *node = NULL;
        while ((node = map_next(maps[i], NULL)) != NULL) {
            drop(engine, maps[i], CONTAINER_OF(node, struct engine_group, by_id));
        }
        map_done(maps[i]);
    }
    heap_done(&engine->timers);
}

void engine_each_group(const struct engine *engine,
                       void (*each)(void *context, raft_group_id group), void *context)
{
    GROUPS_FOREACH (group, engine) {
        each(context, group->id);
    }
}

struct visit {
    const struct engine *engine;
    void (*each)(void *context, raft_group_id group);
    void *context;
};

static void visit_dropped(void *context, raft_group_id id)
{
    const struct visit *visit = context;
    if (engine_group_of(visit->engine, id) == NULL && closing_of(visit->engine, id) == NULL) {
        visit->each(visit->context, id);
    }
}

void engine_each_closed(const struct engine *engine,
                        void (*each)(void *context, raft_group_id group), void *context)
{
    struct visit visit = {engine, each, context};
    wal_each_dropped(engine->wal, visit_dropped, &visit);
}

/* ---- from the WAL ---------------------------------------------------------------------------- */

struct loading {
    struct engine *engine;
    struct engine_group *group;
};

static enum err load_entry(void *context, const struct wal_entry *entry)
{
    const struct loading *loading = context;
    struct engine_group *group = loading->group;
    struct cached_entry cached = {.term = entry->term,
                                  .time_ms = entry->time_ms,
                                  .payload = entry->payload.data,
                                  .size = (uint32_t)entry->payload.len,
                                  .kind = entry->kind};
    CHECK(entry->index == group->cache.last + 1);
    engine_level_note(loading->engine, &cached);
    engine_cache_append(&group->cache, &cached);
    if (entry->time_ms > group->last_time_ms) {
        group->last_time_ms = entry->time_ms;
    }
    return ERR_OK;
}

enum engine_state_verdict engine_judge_state(const struct raft_boot *boot, raft_index applied)
{
    if (applied <= boot->last_index) {
        return ENGINE_STATE_FITS;
    }
    bool lacks = boot->verdict == RAFT_BOOT_DAMAGED || boot->hard_state.repairing;
    return lacks ? ENGINE_STATE_AHEAD : ENGINE_STATE_FOREIGN;
}

enum err engine_check_state(const struct raft_boot *boot, raft_index applied, struct err_note *note)
{
    if (engine_judge_state(boot, applied) == ENGINE_STATE_FITS) {
        return ERR_OK;
    }
    return err_note_set(note, ERR_CORRUPT,
                        "group %u: the state has applied entry %llu, the log ends at %llu: the "
                        "WAL was rolled back or belongs to another directory",
                        boot->group, (unsigned long long)applied,
                        (unsigned long long)boot->last_index);
}

static enum err boot_group(struct engine *engine, struct engine_group *group,
                           struct raft_boot *boot, struct err_note *note)
{
    raft_index applied = boot->applied;
    enum err err = engine_check_state(boot, applied, note);
    if (err != ERR_OK) {
        return err;
    }
    raft_index after = applied > boot->snapshot.index ? applied : boot->snapshot.index;
    group->applied = applied;
    group->handed = after;
    group->snapshot_index = boot->snapshot.index;
    engine_cache_init(&group->cache, after);
    err = raft_group_open(engine->raft, engine->now, boot);
    if (err != ERR_OK) {
        return err_note_set(note, err, "group %u: the log is inconsistent", group->id);
    }
    struct loading loading = {engine, group};
    if (boot->last_index > after) {
        struct wal_replay replay = {.group = group->id,
                                    .first = after + 1,
                                    .last = boot->last_index,
                                    .each = load_entry,
                                    .context = &loading};
        err = wal_replay(engine->wal, &replay, note);
    }
    group->log_bytes = group->cache.bytes;
    group->damaged = wal_last_in_damaged(engine->wal, group->id);
    return err;
}

/* Group 1 is never closed: when the WAL has a vote of it and no replica, a start that gave its log
 * up was cut short. */
static bool was_given_up(const struct engine *engine, const struct raft_boot *boot)
{
    bool listed = wal_group_count(engine->wal) > 0 && wal_group_at(engine->wal, 0) == 1;
    return boot->group == 1 && !listed && boot->hard_state.term > 0;
}

/* A log without a state goes, but for the vote. */
static enum err open_known(struct engine *engine, const struct engine_start *start,
                           raft_group_id id, struct err_note *note)
{
    struct raft_boot boot;
    wal_boot(engine->wal, id, &boot);
    boot.applied = start->applied(start->context, id);
    if (id == 1) {
        boot.committed = start->committed;
    }
    bool lost = was_given_up(engine, &boot);
    if (boot.applied == ENGINE_NO_STATE) {
        enum err err = wal_drop(engine->wal, start->now, id, false);
        if (err != ERR_OK) {
            return err_note_set(note, err,
                                "Raft group %u has no state on this node, and its log cannot be "
                                "removed from the WAL: %s",
                                id, err_text(err));
        }
        lost = true;
    }
    if (lost) {
        boot = (struct raft_boot){
            .group = id, .verdict = RAFT_BOOT_DAMAGED, .hard_state = boot.hard_state};
        boot.hard_state.repairing = true;
    }
    return boot_group(engine, add(engine, id), &boot, note);
}

enum err engine_groups_start(struct engine *engine, const struct engine_start *start,
                             struct err_note *note)
{
    enum err err = open_known(engine, start, 1, note);
    size_t count = wal_group_count(engine->wal);
    for (size_t i = 0; err == ERR_OK && i < count;) {
        raft_group_id id = wal_group_at(engine->wal, i);
        err = id == 1 ? ERR_OK : open_known(engine, start, id, note);
        size_t left = wal_group_count(engine->wal);
        i += left == count ? 1 : 0; /* else it was given up, and another one is in its place */
        count = left;
    }
    wal_boot_done(engine->wal);
    return err;
}

/* ---- new ones -------------------------------------------------------------------------------- */

/* Whether the disk has any record of the group. */
static bool has_trace(const struct engine *engine, raft_group_id id)
{
    raft_index first = 0;
    raft_index last = 0;
    return wal_log_range(engine->wal, id, &first, &last) == ERR_OK;
}

/* founds: it has no past for certain. */
static enum err open_empty(struct engine *engine, raft_group_id id, bool founds)
{
    if (engine_group_of(engine, id) != NULL) {
        return ERR_EXISTS;
    }
    if (closing_of(engine, id) != NULL) {
        return ERR_FULL;
    }
    if (engine->groups.count >= ENGINE_GROUPS_MAX || wal_take_group(engine->wal, id) != ERR_OK) {
        return ERR_TOO_LARGE;
    }
    struct raft_boot boot;
    wal_boot(engine->wal, id, &boot);
    CHECK(boot.last_index == 0); /* else the start has opened it */
    boot.verdict = founds ? RAFT_BOOT_CLEAN : RAFT_BOOT_DAMAGED;
    boot.hard_state.repairing = !founds;
    return boot_group(engine, add(engine, id), &boot, NULL);
}

enum err engine_group_open(struct engine *engine, clk_ns now, raft_group_id id)
{
    CHECK(id > 0);
    engine->now = now;
    return open_empty(engine, id, false);
}

void engine_group_begin(struct engine *engine, struct engine_group *group, struct bytes config)
{
    struct raft_entry_info info = {.term = 1,
                                   .size = (uint32_t)config.len,
                                   .kind = RAFT_ENTRY_CONFIG,
                                   .config_bytes = config.data};
    struct cached_entry cached = {
        .term = 1, .payload = config.data, .size = info.size, .kind = RAFT_ENTRY_CONFIG};
    struct raft_input input = {
        .kind = RAFT_IN_BOOTSTRAP, .group = group->id, .entries = &info, .entry_count = 1};
    struct raft_fed fed = {0};
    if (raft_feed(engine->raft, engine->now, &input, &fed) == ERR_OK) {
        engine_log_changed(engine, group, &fed, &cached);
    }
}

enum err engine_group_found(struct engine *engine, clk_ns now, raft_group_id id)
{
    CHECK(id > 1);
    engine->now = now;
    if (engine_group_of(engine, id) != NULL) {
        return ERR_EXISTS;
    }
    if (has_trace(engine, id) || closing_of(engine, id) != NULL) {
        return ERR_CONFLICT;
    }
    enum err err = open_empty(engine, id, true);
    if (err != ERR_OK) {
        return err;
    }
    struct raft_config alone = {
        .count = 1,
        .members = {
            {.node = engine->cfg.self, .role = RAFT_VOTER, .storage_id = engine->cfg.storage_id}}};
    buf_clear(&engine->message);
    err = raft_config_encode(&alone, &engine->message);
    CHECK(err == ERR_OK);
    engine_group_begin(engine, engine_group_of(engine, id), buf_bytes(&engine->message));
    return ERR_OK;
}

/* ---- the end --------------------------------------------------------------------------------- */

enum err engine_group_close(struct engine *engine, clk_ns now, raft_group_id id, bool forget)
{
    CHECK(id != 1 && !engine->in_turn);
    engine->now = now;
    struct engine_group *group = engine_group_of(engine, id);
    if (group == NULL) {
        bool closed = forget && closing_of(engine, id) == NULL && has_trace(engine, id);
        return closed ? wal_drop(engine->wal, now, id, true) : ERR_NOT_FOUND;
    }
    if (engine->has_held && engine->held.group == id) {
        return ERR_FULL; /* a write of it waits for room */
    }
    enum err err = wal_drop(engine->wal, now, id, forget);
    if (err != ERR_OK) {
        return err;
    }
    err = raft_group_close(engine->raft, id);
    CHECK(err == ERR_OK);
    engine_send_forget(engine, id);
    list_remove(&group->busy);
    heap_remove(&engine->timers, &group->timer);
    map_remove(&engine->groups, &group->by_id);
    map_insert(&engine->closing, &group->by_id, hash_u64(id));
    engine->closing_news = true;
    return ERR_OK;
}

void engine_wal_dropped(struct engine *engine, raft_group_id id)
{
    struct engine_group *group = closing_of(engine, id);
    if (group != NULL) { /* else the start has given its log up */
        group->dropped = true;
        engine->closing_news = true;
    }
}

bool engine_closing_applied(struct engine *engine, raft_group_id id, raft_index index)
{
    struct engine_group *group = closing_of(engine, id);
    if (group == NULL) {
        return false;
    }
    group->applied = index > group->applied ? index : group->applied;
    group->installing = index >= group->installing ? 0 : group->installing;
    engine->closing_news = true;
    return true;
}

bool engine_closing_written(struct engine *engine, raft_group_id id)
{
    struct engine_group *group = closing_of(engine, id);
    if (group == NULL) {
        return false;
    }
    group->snapshot_running = false;
    engine->closing_news = true;
    return true;
}

static struct engine_group *next_closed(const struct engine *engine)
{
    MAP_FOREACH (node, &engine->closing) {
        struct engine_group *group = CONTAINER_OF(node, struct engine_group, by_id);
        if (group->dropped && group->applied >= group->handed && group->installing == 0 &&
            !group->snapshot_running) {
            return group;
        }
    }
    return NULL;
}

void engine_closing_turn(struct engine *engine)
{
    if (!engine->closing_news) {
        return;
    }
    engine->closing_news = false;
    MAP_FOREACH (node, &engine->closing) {
        struct engine_group *group = CONTAINER_OF(node, struct engine_group, by_id);
        engine_stream_end(engine, group);
        engine_reads_fail(engine, group, 0);
    }
    struct engine_group *group = NULL;
    while ((group = next_closed(engine)) != NULL) {
        raft_group_id id = group->id;
        drop(engine, &engine->closing, group);
        engine->env.group_closed(engine->env.self, id);
    }
}
