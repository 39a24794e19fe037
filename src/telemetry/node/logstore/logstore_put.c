/* Appends puts (requests to store a record of log lines) to this node's open segment, and completes
 * them once they are replicated.
 *
 * One write is in progress at a time, and the next write includes the puts that arrived meanwhile.
 * A segment is closed only when all its puts have completed.
 *
 *   queued --> written --> synced --> synced on the follower, or no follower exists --> done() */
#include "log/log.h"
#include "logstore/logstore_priv.h"
#include "segment/segment.h"

/* how long a put waits for a follower before another follower is tried */
#define FOLLOWER_PATIENCE CLK_S(1)
#define PUT_PATIENCE      CLK_S(2) /* how long a put waits in total for any follower */

enum {
    UNSEALED_MAX = 4,
    /* at least this many segments must fit in the disk limit, since retention deletes whole
     * files */
    SEGMENTS_IN_LIMIT = 16
};

/* ---- appending to local segments and to copies ----------------------------------------------- */

static void on_append_done(struct disk_op *op, enum err err, size_t bytes)
{
    struct append *append = CONTAINER_OF(op, struct append, op);
    (void)bytes;
    if (err == ERR_OK && append->is_first && op->kind != DISK_SYNC_DIR) {
        op->kind = DISK_SYNC_DIR;
        disk_start(append->store->disk, op);
        return;
    }
    append->err = err;
    append->has_ended = true;
    logstore_wake(append->store);
}

void append_init(struct append *append, struct logstore *store)
{
    *append = (struct append){.store = store, .oldest = INT64_MAX};
}

void append_add(struct append *append, size_t bytes, int64_t oldest, int64_t newest)
{
    append->bytes += bytes;
    append->oldest = oldest < append->oldest ? oldest : append->oldest;
    append->newest = newest > append->newest ? newest : append->newest;
}

void append_start(struct append *append, struct unit *unit, struct iovec *iov, int count)
{
    struct logstore *store = append->store;
    struct unit_facts facts = unit_facts(unit);
    const uint64_t offset = unit->has_draft ? unit->draft_bytes : facts.copy.covers;
    append->op = (struct disk_op){.kind = unit->has_draft ? DISK_WRITE : DISK_WRITE_DURABLE,
                                  .file = unit->file,
                                  .offset = offset,
                                  .iov = iov,
                                  .iov_count = count,
                                  .on_done = on_append_done};
    append->is_first = !unit->has_draft && offset == 0;
    append->is_under_way = true;
    if (unit->has_draft) {
        unit_set_draft(store, unit, offset + append->bytes);
    } else if (offset + append->bytes > facts.bytes) {
        facts.bytes = offset + append->bytes;
        unit_set(store, unit, facts);
    }
    disk_start(store->disk, &append->op);
}

enum err append_finish(struct append *append, struct unit *unit)
{
    struct logstore *store = append->store;
    struct unit_facts facts = unit_facts(unit);
    struct err_note note;
    enum err err = append->err;
    if (err != ERR_OK) {
        (void)err_note_set(&note, err, "write %s: %s", unit->file->name, err_text(err));
        logstore_fail(store, err, &note);
        err = store->refuses;
    } else if (!unit->has_draft) {
        append_add(append, 0, facts.copy.is_there ? facts.oldest : INT64_MAX, facts.copy.newest);
        facts.oldest = append->oldest;
        facts.copy.newest = append->newest;
        facts.copy.covers += (uint32_t)append->bytes;
        facts.copy.is_there = true;
        facts.copy.is_open = unit == store->open.unit;
        unit_set(store, unit, facts);
    }
    append_init(append, store);
    return err;
}

/* ---- writing --------------------------------------------------------------------------------- */

void puts_init(struct logstore *store)
{
    list_init(&store->open.queued);
    list_init(&store->open.written);
    list_init(&store->open.synced);
    append_init(&store->open.append, store);
    store->open.salt = rnd_u64(&store->rnd);
}

void logstore_put(struct logstore *store, struct logs_put *put)
{
    list_push_back(&store->open.queued, &put->link);
    logstore_wake(store);
}

static struct logs_put *first_put(const struct list *puts)
{
    return list_empty(puts) ? NULL : CONTAINER_OF(puts->next, struct logs_put, link);
}

/* Completes the puts in the list with `err`. Puts that a done() callback adds meanwhile stay in the
 * list. */
static void fail_puts(struct list *puts, enum err err)
{
    const struct list *last = puts->prev;
    for (bool is_last = list_empty(puts); !is_last;) {
        struct logs_put *put = first_put(puts);
        is_last = &put->link == last;
        list_remove(&put->link);
        put->done(put, err);
    }
}

static uint64_t full_segment_bytes(const struct logstore *store)
{
    uint64_t share = store->limit / SEGMENTS_IN_LIMIT + 1;
    return share < store->cfg.segment_bytes ? share : store->cfg.segment_bytes;
}

/* Returns the number for a new segment, made of the time and random bits. A counter would be
 * unsafe: after the directory is wiped or restored from an old backup, it would reuse a number for
 * different data. */
static uint64_t next_unit_number(struct logstore *store)
{
    uint64_t last = store->open.last_number;
    last = (store->view.self.floor > last ? store->view.self.floor : last) >> LOGSTORE_TIME_SHIFT;
    clk_ms now_ms = store->env.cluster_ms(store->env.self);
    return (now_ms > last ? now_ms : last + 1) << LOGSTORE_TIME_SHIFT |
           rnd_below(&store->rnd, UINT64_C(1) << LOGSTORE_TIME_SHIFT);
}

static void begin_own_segment(struct logstore *store)
{
    struct open_segment *open = &store->open;
    const struct segment_placement_key key = {next_unit_number(store), store->cfg.storage_id};
    struct disk_file *file = NULL;
    struct err_note note;
    enum err err = files_create(store->disk, key, FILE_OF_SEGMENT, &file, &note);
    if (err != ERR_OK) {
        logstore_fail(store, err, &note);
        logstore_wake(store);
        return;
    }
    open->unit = units_get(store, key);
    open->unit->file = file;
    open->unit->is_streamed = true;
    open->unit->purged = store->purging.generation;
    open->last_number = key.number;
    open->since = store->now;
    open->done = 0;
    open->is_ending = false;
}

static void write_queued_puts(struct logstore *store)
{
    struct open_segment *open = &store->open;
    struct append *append = &open->append;
    const uint64_t offset = open->unit->is.mine.covers;
    int count = 0;
    do {
        struct logs_put *put = first_put(&open->queued);
        struct segment_record record;
        enum err err = segment_head_read(put->record, &record);
        CHECK(err == ERR_OK && record.size == put->record.len);
        append_add(append, record.size, record.oldest, record.newest);
        put->end = offset + append->bytes;
        open->iov[count++] = (struct iovec){(void *)(uintptr_t)put->record.data, record.size};
        list_move_back(&open->written, &put->link);
    } while (!list_empty(&open->queued) && count < LOGSTORE_WRITE_PUTS &&
             append->bytes < LOGSTORE_WRITE_BYTES &&
             offset + append->bytes < full_segment_bytes(store));
    store->counts.syncs++;
    append_start(append, open->unit, open->iov, count);
}

static void take_queued_puts(struct logstore *store)
{
    struct open_segment *open = &store->open;
    enum err room = units_room(store);
    if (room != ERR_OK) {
        if (room != ERR_FULL) {
            fail_puts(&open->queued, room);
        }
        return;
    }
    store->wants_disk = store->disk == NULL;
    if (open->unit == NULL && store->disk != NULL && store->unsealed < UNSEALED_MAX) {
        begin_own_segment(store);
    }
    if (open->unit != NULL && !open->is_ending && !open->append.is_under_way) {
        write_queued_puts(store);
    }
}

static void after_own_write(struct logstore *store)
{
    struct open_segment *open = &store->open;
    enum err err = append_finish(&open->append, open->unit);
    if (err != ERR_OK) {
        open->is_ending = true;
        fail_puts(&open->written, err);
    }
    for (struct logs_put *put; (put = first_put(&open->written)) != NULL;) {
        put->synced_at = store->now;
        list_move_back(&open->synced, &put->link);
    }
}

/* ---- the follower ---------------------------------------------------------------------------- */

raft_node_id puts_follower(const struct logstore *store)
{
    const struct open_segment *open = &store->open;
    const struct segment_placement_unit next = {.key = {.number = UINT64_MAX},
                                                .mine = {.is_open = true}};
    if (store->outlets[0].to != 0) {
        return store->outlets[0].to;
    }
    bool has_begun = open->unit != NULL && open->unit->is.mine.is_there;
    return segment_placement_follower(&store->view, has_begun ? &open->unit->is : &next,
                                      open->salt);
}

static void choose_follower(struct logstore *store)
{
    struct open_segment *open = &store->open;
    struct outlet *outlet = &store->outlets[0];
    const struct logs_put *put = first_put(&open->synced);
    if (outlet->to != 0 && put != NULL && put->end > outlet->kept &&
        store->now >= put->synced_at + FOLLOWER_PATIENCE &&
        store->now >= open->follower_since + FOLLOWER_PATIENCE) {
        logstore_shun(store, outlet->to);
        outlet_end(outlet);
    }
    if (outlet->to != 0 && store->leaves[outlet->to]) {
        outlet_end(outlet);
    }
    raft_node_id to = outlet_is_free(outlet) && !store->is_stopping ? puts_follower(store) : 0;
    if (to != 0 && open->unit->is.mine.is_there && !open->unit->is.mine.is_damaged) {
        open->follower_since = store->now;
        outlet_begin(outlet, open->unit, to);
    }
}

/* Returns whether a follower may become available soon: true if a peer has not finished sending its
 * inventory since this node or that peer started. */
static bool follower_is_coming(const struct logstore *store)
{
    for (uint32_t i = 0; i < store->view.peer_count; i++) {
        const struct logstore_peer *peer = logstore_peer(store, store->view.peers[i]->id);
        if (!peer->is.is_listed &&
            (peer->is_heard || store->now < store->started_at + PUT_PATIENCE)) {
            return true;
        }
    }
    return false;
}

static void note_company(struct logstore *store, bool is_alone)
{
    store->counts.alone_puts += is_alone;
    if (is_alone != store->open.is_alone && store->view.peer_count > 0) {
        store->open.is_alone = is_alone;
        log_event_bare(is_alone ? LOG_LOGS_ALONE : LOG_LOGS_FOLLOWED);
    }
}

static void end_synced_puts(struct logstore *store)
{
    struct open_segment *open = &store->open;
    const struct outlet *outlet = &store->outlets[0];
    if (store->is_stopping || open->unit->is.mine.is_damaged) {
        fail_puts(&open->synced, store->is_stopping ? ERR_STOPPING : ERR_IO);
    }
    for (struct logs_put *put; (put = first_put(&open->synced)) != NULL;) {
        bool is_alone = outlet->to == 0 || put->end > outlet->kept;
        if (is_alone && store->now < put->synced_at + PUT_PATIENCE &&
            (puts_follower(store) != 0 || follower_is_coming(store))) {
            return;
        }
        list_remove(&put->link);
        if (is_alone && store->view.leaves) {
            put->done(put, ERR_STOPPING);
            continue;
        }
        note_company(store, is_alone);
        open->done = put->end;
        put->done(put, ERR_OK);
    }
}

/* ---- advancing the open segment -------------------------------------------------------------- */

static bool own_segment_is_over(const struct logstore *store)
{
    const struct segment_placement_unit *is = &store->open.unit->is;
    for (uint32_t i = 0; i < is->holder_count; i++) {
        if (is->holders[i].copy.is_sealed || is->holders[i].copy.is_damaged) {
            /* That node's copy cannot be appended to, so it can only replicate a new segment. */
            return true;
        }
    }
    for (uint32_t i = 0; i < store->view.peer_count; i++) {
        if (store->view.peers[i]->floor >= is->key.number && store->outlets[0].to == 0 &&
            store->now >= store->open.since + LOGSTORE_TIMEOUT) {
            /* That node has no disk space for segments this old, so it can only replicate a new
             * segment. */
            return true;
        }
    }
    return store->is_stopping || is->mine.is_damaged ||
           unit_awaits_purge(store, store->open.unit) ||
           is->mine.covers >= full_segment_bytes(store) ||
           store->now >= store->open.since + store->cfg.segment_age;
}

void puts_turn(struct logstore *store)
{
    struct open_segment *open = &store->open;
    if (open->append.has_ended) {
        after_own_write(store);
    }
    if (open->unit != NULL) {
        choose_follower(store);
        end_synced_puts(store);
        open->is_ending = open->is_ending || own_segment_is_over(store);
        if (open->is_ending && !open->append.is_under_way && list_empty(&open->synced)) {
            outlet_end(&store->outlets[0]);
            unit_release(store, open->unit);
            open->unit = NULL;
            open->salt = rnd_u64(&store->rnd);
        }
    }
    if (!list_empty(&open->queued)) {
        take_queued_puts(store);
    }
}
