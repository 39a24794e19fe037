/* Implements the lifecycle, clocks and local writes of the AP store (ap_store.h). */
#include "ap_store/ap_store.h"

#include "ap_store/ap_store_priv.h"
#include "mem/mem.h"

/* a gap this long between two calls means that the process was paused */
#define PAUSE_FROM CLK_S(1)
#define WALL_MAX   (UINT64_C(1) << 42) /* in milliseconds since 1970: the year 2109 */
#define LEASE_MAX  (UINT64_C(1) << 40) /* milliseconds: 35 years */
#define NUMBER_MAX (AP_NUMBER_LIMIT - 1)

enum {
    /* Number of random bits below the timestamp in an incarnation number. They make two starts
     * differ even with the same clock and the same file. */
    RANDOM_BITS = 20
};

/* ---- time ------------------------------------------------------------------------------------ */

clk_ms ap_current_write_timestamp(const struct ap_store *store)
{
    return min_u64(store->clock + (store->real - store->clock_real) / CLK_MS(1), NUMBER_MAX);
}

void ap_advance_write_timestamp(struct ap_store *store, clk_ms clock)
{
    if (clock > ap_current_write_timestamp(store)) {
        store->clock = min_u64(clock, NUMBER_MAX);
        store->clock_real = store->real;
    }
}

/* The lease clock never steps back. If the suspicion clock does, the lease clock waits for it. */
static void advance_lease_clock(struct ap_store *store, clk_ns passed, clk_ns lag)
{
    const clk_ns lost = min_u64(lag > store->lag ? lag - store->lag : 0, passed);
    store->lag += lost;
    if (lost > 0) {
        store->slow_until = store->now + AP_SILENCE;
    }
    store->lease_now += passed < PAUSE_FROM ? passed - lost : min_u64(passed - lost, AP_ROUND);
}

void ap_advance_clocks(struct ap_store *store, struct ap_clock_readings now)
{
    if (now.ns + AP_EPOCH <= store->real) {
        return;
    }
    clk_ns passed = now.ns + AP_EPOCH - store->real;
    store->real += passed;
    store->now += passed < PAUSE_FROM ? passed : AP_ROUND;
    advance_lease_clock(store, passed, now.lag);
    if (passed >= PAUSE_FROM) {
        store->counts.pauses++;
        store->maintenance.leases_held_until = store->now + AP_SILENCE;
    }
    ap_advance_write_timestamp(store, min_u64(now.wall, WALL_MAX));
}

bool ap_was_recently_slow(const struct ap_store *store)
{
    return store->now < store->slow_until;
}

bool ap_try_start_repair(const struct ap_store *store, clk_ns *after)
{
    if (ap_was_recently_slow(store) && store->lease_now < *after) {
        return false;
    }
    *after = store->lease_now + AP_SILENCE;
    return true;
}

clk_ns ap_lease_ms_to_ns(uint64_t ms)
{
    return CLK_MS(min_u64(ms, LEASE_MAX));
}

clk_ns ap_lease_expiry_time(const struct ap_store *store, const struct ap_stored_record *old,
                            uint64_t lease_ms)
{
    clk_ns end = old->renewed + ap_lease_ms_to_ns(lease_ms);
    return lease_ms != 0 && end > store->real ? store->lease_now + (end - store->real) : 0;
}

/* ---- writing --------------------------------------------------------------------------------- */

static bool is_of_incarnation(struct ap_write_id dot, struct ap_write_id of)
{
    return dot.owner == of.owner && dot.incarnation == of.incarnation;
}

bool ap_owns_record(const struct ap_store *store, const struct soft_record *record)
{
    return is_of_incarnation(record->dot, store->last);
}

static void write_with_next_id(struct ap_store *store, struct ap_stored_record *old,
                               struct soft_record record, clk_ns until)
{
    store->last.counter++;
    store->counts.writes++;
    record.dot = store->last;
    record.origin = record.origin.counter != 0 ? record.origin : record.dot;
    if (ap_vector_add_write(&store->vector, record.dot)) {
        ap_restart_takeover_scans(store);
    }
    ap_queue_record_for_peers(store, &record);
    ap_index_insert_or_replace(store, old, &record, record.lease_ms != 0 ? until : CLK_NEVER);
}

static uint64_t next_stamp(const struct ap_store *store, const struct soft_record *record)
{
    uint64_t had = record != NULL ? max_u64(record->stamp, record->seen) : 0;
    return min_u64(max_u64(ap_current_write_timestamp(store), had + 1), NUMBER_MAX);
}

void ap_rewrite_record_with_next_term(struct ap_store *store, struct ap_stored_record *old,
                                      struct soft_record record, clk_ns until)
{
    if (record.term == UINT32_MAX) {
        record.seen = min_u64(record.seen + 1, NUMBER_MAX);
        record.term = 0;
    }
    record.term++;
    write_with_next_id(store, old, record, until);
}

void ap_rewrite_record_as_alive(struct ap_store *store, struct ap_stored_record *old,
                                struct soft_record record, clk_ns until)
{
    record.seen = next_stamp(store, &record);
    record.term = 0;
    record.lapsed = false;
    record.gone = false;
    write_with_next_id(store, old, record, until);
}

static enum err validate_write_and_build_record(const struct ap_store *store,
                                                const struct ap_write_request *write,
                                                struct ap_stored_record **ret_old,
                                                struct soft_record *ret_record)
{
    if (write->key.len > AP_KEY_MAX || write->value.len > AP_VALUE_MAX) {
        return ERR_TOO_LARGE;
    }
    *ret_old = ap_index_find(store, write->key);
    *ret_record =
        (struct soft_record){.key = write->key, .value = write->value, .lease_ms = write->lease_ms};
    return ap_index_has_capacity(store, *ret_old, ret_record, 1) ? ERR_OK : ERR_FULL;
}

enum err ap_store_put(struct ap_store *store, struct ap_clock_readings now,
                      const struct ap_write_request *write)
{
    struct ap_stored_record *old;
    struct soft_record record;
    ap_advance_clocks(store, now);
    TRY(validate_write_and_build_record(store, write, &old, &record));
    record.stamp = next_stamp(store, old != NULL ? &old->record : NULL);
    write_with_next_id(store, old, record, store->lease_now + ap_lease_ms_to_ns(record.lease_ms));
    store->index.slots[store->index.slot_count - 1].entry->renewed = store->real;
    return ERR_OK;
}

enum err ap_store_remove(struct ap_store *store, struct ap_clock_readings now, struct bytes key)
{
    if (key.len > AP_KEY_MAX) {
        return ERR_TOO_LARGE;
    }
    ap_advance_clocks(store, now);
    struct ap_stored_record *old = ap_index_find(store, key);
    const struct soft_record record = {
        .key = key, .stamp = next_stamp(store, old != NULL ? &old->record : NULL), .gone = true};
    write_with_next_id(store, old, record, CLK_NEVER);
    return ERR_OK;
}

enum err ap_store_put_keeping_stamp(struct ap_store *store, struct ap_clock_readings now,
                                    const struct ap_write_request *write)
{
    struct ap_stored_record *old;
    struct soft_record record;
    ap_advance_clocks(store, now);
    TRY(validate_write_and_build_record(store, write, &old, &record));
    if (old != NULL) {
        record.stamp = old->record.stamp;
        record.seen = old->record.seen;
        record.term = old->record.term;
    }
    ap_rewrite_record_with_next_term(store, old, record,
                                     store->lease_now + ap_lease_ms_to_ns(record.lease_ms));
    return ERR_OK;
}

void ap_store_remove_keeping_stamp(struct ap_store *store, struct ap_clock_readings now,
                                   struct bytes key)
{
    ap_advance_clocks(store, now);
    struct ap_stored_record *old = ap_index_find(store, key);
    if (old == NULL || old->record.gone) {
        return;
    }
    struct soft_record record = old->record;
    /* without a lease, no renewal can undo the removal */
    record.lease_ms = record.lapsed ? record.lease_ms : 0;
    record.lapsed = true;
    record.gone = true;
    ap_rewrite_record_with_next_term(store, old, record, CLK_NEVER);
}

static bool is_confirmed(const struct soft_record *record)
{
    return record->term == 0 && !record->lapsed;
}

void ap_renew_locally(struct ap_store *store, struct ap_stored_record *entry, uint32_t through)
{
    const struct soft_record *record = &entry->record;
    clk_ns until = store->lease_now + ap_lease_ms_to_ns(record->lease_ms);
    entry->renewed = store->real;
    if (is_confirmed(record) && ap_owns_record(store, record)) {
        entry->until = until;
    } else {
        ap_rewrite_record_as_alive(store, entry, *record, until);
        entry = store->index.slots[store->index.slot_count - 1].entry;
    }
    entry->renewed_through = through;
}

enum err ap_store_renew_lease(struct ap_store *store, struct ap_clock_readings now,
                              struct bytes key)
{
    ap_advance_clocks(store, now);
    struct ap_stored_record *entry = ap_index_find(store, key);
    if (entry == NULL || entry->record.gone) {
        return ERR_NOT_FOUND;
    }
    const struct soft_record *record = &entry->record;
    store->counts.renewals++;
    if (!is_confirmed(record) || !ap_can_reach_owner(store, record->dot)) {
        ap_renew_locally(store, entry, store->cfg.node);
    } else if (record->lease_ms != 0) {
        entry->renewed = store->real;
        ap_buffer_lease_renewal(store, store->peers[record->dot.owner], key, UINT64_MAX);
    }
    return ERR_OK;
}

/* ---- incarnations ---------------------------------------------------------------------------- */

static uint64_t random_incarnation_above(struct ap_store *store, uint64_t known)
{
    uint64_t random = rnd_below(&store->rnd, UINT64_C(1) << RANDOM_BITS);
    return min_u64(known + 1 + random, NUMBER_MAX);
}

/* Starts a new incarnation above `known`. This is needed if the node has lost its file and its
 * clock is behind that of an earlier start. Other nodes may treat its writes since then as already
 * seen, so it writes those records again. */
static void begin_incarnation(struct ap_store *store, uint64_t known)
{
    const struct ap_write_id was = store->last;
    const uint64_t end = was.counter > 0 ? store->index.arrival : 0;
    ap_flush_messages(store);
    store->last = (struct ap_write_id){was.owner, random_incarnation_above(store, known), 0};
    store->beat_at = 0;
    uint64_t cursor = 0;
    struct ap_stored_record *entry;
    while ((entry = ap_index_next(store, &cursor)) != NULL && cursor <= end) {
        struct soft_record record = entry->record;
        if (is_of_incarnation(record.origin, was)) {
            record.origin.counter = 0;
        }
        if (is_of_incarnation(record.dot, was)) {
            write_with_next_id(store, entry, record, entry->until);
        }
    }
}

void ap_new_incarnation_if_write_ahead(struct ap_store *store, struct ap_write_id dot)
{
    const struct ap_write_id *last = &store->last;
    if (dot.owner == last->owner && last->incarnation < NUMBER_MAX &&
        (dot.incarnation > last->incarnation ||
         (dot.incarnation == last->incarnation && dot.counter > last->counter))) {
        begin_incarnation(store, dot.incarnation);
    }
}

void ap_new_incarnation_if_vector_ahead(struct ap_store *store,
                                        const struct ap_version_vector *vector)
{
    ap_new_incarnation_if_write_ahead(
        store, ap_owner_newest_write(ap_vector_entry_of_owner(vector, store->cfg.node)));
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

struct ap_store *ap_store_new(const struct ap_cfg *cfg, const struct ap_host_callbacks *env,
                              struct ap_clock_readings now)
{
    CHECK(cfg->node >= 1 && cfg->node <= AP_NODE_MAX);
    struct ap_store *store = mem_alloc(sizeof(*store));
    store->cfg = *cfg;
    store->cfg.records_max = cfg->records_max != 0 ? cfg->records_max : AP_RECORDS_MAX;
    store->cfg.bytes_max = cfg->bytes_max != 0 ? cfg->bytes_max : AP_BYTES_MAX;
    store->env = *env;
    rnd_init(&store->rnd, hash_bytes(cfg->seed, BYTES_LITERAL("incarnation")));
    store->real = store->now = store->started = store->clock_real = now.ns + AP_EPOCH;
    store->lease_now = store->now;
    store->lag = now.lag;
    store->clock = min_u64(now.wall, WALL_MAX);
    store->last.owner = cfg->node;
    store->last.incarnation = random_incarnation_above(store, store->clock << RANDOM_BITS);
    store->reachability[cfg->node] = AP_REACHABLE;
    list_init(&store->index.removals);
    heap_init(&store->index.timers);
    buf_init(&store->outbox, AP_MESSAGE_MAX);
    buf_init(&store->message, AP_MESSAGE_MAX);
    return store;
}

void ap_store_free(struct ap_store *store)
{
    if (store == NULL) {
        return;
    }
    for (uint32_t i = 0; i < store->member_count; i++) {
        ap_peer_free(store->peers[store->members[i]]);
    }
    ap_index_free(&store->index);
    ap_vector_clear(&store->vector);
    ap_vector_clear(&store->received_vector);
    ap_vector_clear(&store->maintenance.forget_vector);
    buf_done(&store->outbox);
    buf_done(&store->message);
    mem_free(store);
}

clk_ns ap_store_run_due_work(struct ap_store *store, struct ap_clock_readings now)
{
    ap_advance_clocks(store, now);
    ap_run_failure_detector(store);
    clk_ns next = ap_run_maintenance(store);
    ap_flush_messages(store);
    next = min_u64(next, min_u64(store->detect_at, store->beat_at));
    return now.ns + (next > store->now ? next - store->now : 0);
}

/* ---- inspection ------------------------------------------------------------------------------ */

const struct soft_record *ap_store_get(const struct ap_store *store, struct bytes key)
{
    const struct ap_stored_record *entry = ap_index_find(store, key);
    return entry != NULL && !entry->record.gone ? &entry->record : NULL;
}

const struct soft_record *ap_store_next_record(struct ap_store *store, uint64_t *cursor)
{
    const struct ap_stored_record *entry;
    do {
        entry = ap_index_next(store, cursor);
    } while (entry != NULL && entry->record.gone);
    return entry != NULL ? &entry->record : NULL;
}

uint64_t ap_store_end_cursor(const struct ap_store *store)
{
    return store->index.arrival;
}

struct ap_write_id ap_store_last_local_write_id(const struct ap_store *store)
{
    return store->last;
}

bool ap_store_has_write(const struct ap_store *store, struct ap_write_id dot)
{
    return dot.owner <= AP_NODE_MAX && ap_vector_has_write(&store->vector, dot);
}

void ap_store_get_counts(const struct ap_store *store, struct ap_store_stats *ret_counts)
{
    *ret_counts = store->counts;
    ret_counts->leases = store->index.timers.count;
}
