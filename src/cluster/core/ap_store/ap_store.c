/* Implements the lifecycle, clocks and local writes of the AP store (ap_store.h). */
#include "ap_store/ap_store.h"

#include "ap_store/ap_store_priv.h"
#include "mem/mem.h"

/* a gap this long between two calls means that the process was paused */
#define PAUSE_FROM CLK_S(1)
#define WALL_MAX   (UINT64_C(1) << 42) /* in milliseconds since 1970: the year 2109 */
#define LEASE_MAX  (UINT64_C(1) << 40) /* milliseconds: 35 years */
#define NUMBER_MAX (SOFT_NUMBER_LIMIT - 1)

enum {
    /* Number of random bits below the timestamp in an incarnation number. They make two starts
     * differ even with the same clock and the same file. */
    RANDOM_BITS = 20
};

/* ---- time ------------------------------------------------------------------------------------ */

clk_ms soft_clock(const struct soft *soft)
{
    return min_u64(soft->clock + (soft->real - soft->clock_real) / CLK_MS(1), NUMBER_MAX);
}

void soft_clock_meet(struct soft *soft, clk_ms clock)
{
    if (clock > soft_clock(soft)) {
        soft->clock = min_u64(clock, NUMBER_MAX);
        soft->clock_real = soft->real;
    }
}

void soft_tick(struct soft *soft, struct soft_now now)
{
    if (now.ns + SOFT_EPOCH <= soft->real) {
        return;
    }
    clk_ns passed = now.ns + SOFT_EPOCH - soft->real;
    soft->real += passed;
    soft->now += passed < PAUSE_FROM ? passed : SOFT_ROUND;
    if (passed >= PAUSE_FROM) {
        soft->counts.pauses++;
        soft->keeping.leases_held_until = soft->now + SOFT_SILENCE;
    }
    soft_clock_meet(soft, min_u64(now.wall, WALL_MAX));
}

clk_ns soft_lease_ns(uint64_t ms)
{
    return CLK_MS(min_u64(ms, LEASE_MAX));
}

clk_ns soft_alive_until(const struct soft *soft, const struct soft_entry *old, uint64_t lease_ms)
{
    clk_ns end = old->renewed + soft_lease_ns(lease_ms);
    return lease_ms != 0 && end > soft->real ? soft->now + (end - soft->real) : 0;
}

/* ---- writing --------------------------------------------------------------------------------- */

static bool is_of_incarnation(struct soft_dot dot, struct soft_dot of)
{
    return dot.owner == of.owner && dot.incarnation == of.incarnation;
}

bool soft_owns(const struct soft *soft, const struct soft_record *record)
{
    return is_of_incarnation(record->dot, soft->last);
}

static void write_with_next_dot(struct soft *soft, struct soft_entry *old,
                                struct soft_record record, clk_ns until)
{
    soft->last.counter++;
    soft->counts.writes++;
    record.dot = soft->last;
    record.origin = record.origin.counter != 0 ? record.origin : record.dot;
    if (soft_vector_raise(&soft->vector, record.dot)) {
        soft_keep_look_again(soft);
    }
    soft_push(soft, &record);
    soft_install(soft, old, &record, record.lease_ms != 0 ? until : CLK_NEVER);
}

static uint64_t clock_above(const struct soft *soft, const struct soft_record *record)
{
    uint64_t had = record != NULL ? max_u64(record->stamp, record->seen) : 0;
    return min_u64(max_u64(soft_clock(soft), had + 1), NUMBER_MAX);
}

void soft_write_kept(struct soft *soft, struct soft_entry *old, struct soft_record record,
                     clk_ns until)
{
    if (record.term == UINT32_MAX) {
        record.seen = min_u64(record.seen + 1, NUMBER_MAX);
        record.term = 0;
    }
    record.term++;
    write_with_next_dot(soft, old, record, until);
}

void soft_write_confirmed(struct soft *soft, struct soft_entry *old, struct soft_record record,
                          clk_ns until)
{
    record.seen = clock_above(soft, &record);
    record.term = 0;
    record.lapsed = false;
    record.gone = false;
    write_with_next_dot(soft, old, record, until);
}

static enum err judge_write(const struct soft *soft, const struct soft_write *write,
                            struct soft_entry **ret_old, struct soft_record *ret_record)
{
    if (write->key.len > SOFT_KEY_MAX || write->value.len > SOFT_VALUE_MAX) {
        return ERR_TOO_LARGE;
    }
    *ret_old = soft_find(soft, write->key);
    *ret_record =
        (struct soft_record){.key = write->key, .value = write->value, .lease_ms = write->lease_ms};
    return soft_has_room(soft, *ret_old, ret_record, 1) ? ERR_OK : ERR_FULL;
}

enum err soft_put(struct soft *soft, struct soft_now now, const struct soft_write *write)
{
    struct soft_entry *old;
    struct soft_record record;
    soft_tick(soft, now);
    TRY(judge_write(soft, write, &old, &record));
    record.stamp = clock_above(soft, old != NULL ? &old->record : NULL);
    write_with_next_dot(soft, old, record, soft->now + soft_lease_ns(record.lease_ms));
    soft->store.slots[soft->store.slot_count - 1].entry->renewed = soft->real;
    return ERR_OK;
}

enum err soft_remove(struct soft *soft, struct soft_now now, struct bytes key)
{
    if (key.len > SOFT_KEY_MAX) {
        return ERR_TOO_LARGE;
    }
    soft_tick(soft, now);
    struct soft_entry *old = soft_find(soft, key);
    const struct soft_record record = {
        .key = key, .stamp = clock_above(soft, old != NULL ? &old->record : NULL), .gone = true};
    write_with_next_dot(soft, old, record, CLK_NEVER);
    return ERR_OK;
}

enum err soft_amend(struct soft *soft, struct soft_now now, const struct soft_write *write)
{
    struct soft_entry *old;
    struct soft_record record;
    soft_tick(soft, now);
    TRY(judge_write(soft, write, &old, &record));
    if (old != NULL) {
        record.stamp = old->record.stamp;
        record.seen = old->record.seen;
        record.term = old->record.term;
    }
    soft_write_kept(soft, old, record, soft->now + soft_lease_ns(record.lease_ms));
    return ERR_OK;
}

void soft_retire(struct soft *soft, struct soft_now now, struct bytes key)
{
    soft_tick(soft, now);
    struct soft_entry *old = soft_find(soft, key);
    if (old == NULL || old->record.gone) {
        return;
    }
    struct soft_record record = old->record;
    /* without a lease, no renewal can undo the removal */
    record.lease_ms = record.lapsed ? record.lease_ms : 0;
    record.lapsed = true;
    record.gone = true;
    soft_write_kept(soft, old, record, CLK_NEVER);
}

static bool is_confirmed(const struct soft_record *record)
{
    return record->term == 0 && !record->lapsed;
}

void soft_renew_here(struct soft *soft, struct soft_entry *entry)
{
    const struct soft_record *record = &entry->record;
    clk_ns until = soft->now + soft_lease_ns(record->lease_ms);
    entry->renewed = soft->real;
    if (is_confirmed(record) && soft_owns(soft, record)) {
        entry->until = until;
    } else {
        soft_write_confirmed(soft, entry, *record, until);
    }
}

enum err soft_renew(struct soft *soft, struct soft_now now, struct bytes key)
{
    soft_tick(soft, now);
    struct soft_entry *entry = soft_find(soft, key);
    if (entry == NULL || entry->record.gone) {
        return ERR_NOT_FOUND;
    }
    const struct soft_record *record = &entry->record;
    soft->counts.renewals++;
    if (!is_confirmed(record) || !soft_can_reach(soft, record->dot)) {
        soft_renew_here(soft, entry);
    } else if (record->lease_ms != 0) {
        entry->renewed = soft->real;
        soft_touch(soft, soft->peers[record->dot.owner], key, UINT64_MAX);
    }
    return ERR_OK;
}

/* ---- incarnations ---------------------------------------------------------------------------- */

static uint64_t incarnation_above(struct soft *soft, uint64_t known)
{
    uint64_t random = rnd_below(&soft->rnd, UINT64_C(1) << RANDOM_BITS);
    return min_u64(known + 1 + random, NUMBER_MAX);
}

/* Starts a new incarnation above `known`. This is needed if the node has lost its file and its
 * clock is behind that of an earlier start. Other nodes may treat its writes since then as already
 * seen, so it writes those records again. */
static void begin_incarnation(struct soft *soft, uint64_t known)
{
    const struct soft_dot was = soft->last;
    const uint64_t end = was.counter > 0 ? soft->store.arrival : 0;
    soft_flush(soft);
    soft->last = (struct soft_dot){was.owner, incarnation_above(soft, known), 0};
    soft->beat_at = 0;
    uint64_t cursor = 0;
    struct soft_entry *entry;
    while ((entry = soft_after(soft, &cursor)) != NULL && cursor <= end) {
        struct soft_record record = entry->record;
        if (is_of_incarnation(record.origin, was)) {
            record.origin.counter = 0;
        }
        if (is_of_incarnation(record.dot, was)) {
            write_with_next_dot(soft, entry, record, entry->until);
        }
    }
}

void soft_outlive_dot(struct soft *soft, struct soft_dot dot)
{
    const struct soft_dot *last = &soft->last;
    if (dot.owner == last->owner && last->incarnation < NUMBER_MAX &&
        (dot.incarnation > last->incarnation ||
         (dot.incarnation == last->incarnation && dot.counter > last->counter))) {
        begin_incarnation(soft, dot.incarnation);
    }
}

void soft_outlive_vector(struct soft *soft, const struct soft_vector *vector)
{
    soft_outlive_dot(soft, soft_line_newest(soft_vector_line(vector, soft->cfg.node)));
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

struct soft *soft_new(const struct soft_cfg *cfg, const struct soft_env *env, struct soft_now now)
{
    CHECK(cfg->node >= 1 && cfg->node <= SOFT_NODE_MAX);
    struct soft *soft = mem_alloc(sizeof(*soft));
    soft->cfg = *cfg;
    soft->cfg.records_max = cfg->records_max != 0 ? cfg->records_max : SOFT_RECORDS_MAX;
    soft->cfg.bytes_max = cfg->bytes_max != 0 ? cfg->bytes_max : SOFT_BYTES_MAX;
    soft->env = *env;
    rnd_init(&soft->rnd, hash_bytes(cfg->seed, BYTES_LITERAL("incarnation")));
    soft->real = soft->now = soft->started = soft->clock_real = now.ns + SOFT_EPOCH;
    soft->clock = min_u64(now.wall, WALL_MAX);
    soft->last.owner = cfg->node;
    soft->last.incarnation = incarnation_above(soft, soft->clock << RANDOM_BITS);
    soft->sights[cfg->node] = SOFT_HEARD;
    list_init(&soft->store.removals);
    heap_init(&soft->store.timers);
    buf_init(&soft->outbox, SOFT_MESSAGE_MAX);
    buf_init(&soft->message, SOFT_MESSAGE_MAX);
    return soft;
}

void soft_free(struct soft *soft)
{
    if (soft == NULL) {
        return;
    }
    for (uint32_t i = 0; i < soft->member_count; i++) {
        soft_peer_free(soft->peers[soft->members[i]]);
    }
    soft_store_done(&soft->store);
    soft_vector_clear(&soft->vector);
    soft_vector_clear(&soft->said);
    soft_vector_clear(&soft->keeping.forget_vector);
    buf_done(&soft->outbox);
    buf_done(&soft->message);
    mem_free(soft);
}

clk_ns soft_turn(struct soft *soft, struct soft_now now)
{
    soft_tick(soft, now);
    soft_members_turn(soft);
    clk_ns next = soft_keep_turn(soft);
    soft_flush(soft);
    next = min_u64(next, min_u64(soft->look_at, soft->beat_at));
    return now.ns + (next > soft->now ? next - soft->now : 0);
}

/* ---- inspection ------------------------------------------------------------------------------ */

const struct soft_record *soft_get(const struct soft *soft, struct bytes key)
{
    const struct soft_entry *entry = soft_find(soft, key);
    return entry != NULL && !entry->record.gone ? &entry->record : NULL;
}

const struct soft_record *soft_next(struct soft *soft, uint64_t *cursor)
{
    const struct soft_entry *entry;
    do {
        entry = soft_after(soft, cursor);
    } while (entry != NULL && entry->record.gone);
    return entry != NULL ? &entry->record : NULL;
}

uint64_t soft_end(const struct soft *soft)
{
    return soft->store.arrival;
}

struct soft_dot soft_last(const struct soft *soft)
{
    return soft->last;
}

bool soft_covers(const struct soft *soft, struct soft_dot dot)
{
    return dot.owner <= SOFT_NODE_MAX && soft_vector_has(&soft->vector, dot);
}

void soft_count(const struct soft *soft, struct soft_counts *ret_counts)
{
    *ret_counts = soft->counts;
    ret_counts->leases = soft->store.timers.count;
}
