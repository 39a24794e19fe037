/* Fuzz target: whatever a file and members say, between writes and as time passes, the AP store
 * takes or refuses it; an honest member takes all that it says then, and its own file gives the
 * same map again.
 *
 * Input: steps, each a byte and a blob. */
#include "ap_store/ap_store.h"
#include "check/check.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum step {
    STEP_LOAD, /* before all others */
    STEP_RECEIVE,
    STEP_PUT,
    STEP_REMOVE,
    STEP_AMEND,
    STEP_RETIRE,
    STEP_RENEW,
    STEP_WAIT,
    STEPS
};

enum {
    ROUNDS_MAX = 600
};

struct member {
    uint32_t id;
    struct ap_store *store;
    struct buf sent; /* to the other one of 1 and 3; node 2 is the input */
    uint64_t shown;
};

static bool keep_message(void *self, uint32_t to, struct bytes message)
{
    struct member *member = self;
    struct writer w = writer_of(&member->sent);
    if (to != 2) {
        write_blob(&w, message);
    }
    CHECK(w.err == ERR_OK);
    return true;
}

static void count_visible_records(void *self, const struct soft_record *is,
                                  const struct soft_record *was)
{
    struct member *member = self;
    member->shown += (uint64_t)!is->gone - (was != NULL);
}

static uint64_t grace_period_by_key(void *self, const struct soft_record *record)
{
    (void)self;
    return record->key.len % 3 == 0 ? SOFT_FOR_EVER : record->lapsed ? 0 : record->key.len % 3 - 1;
}

static void open_member(struct member *member, uint32_t id, struct ap_clock_readings now)
{
    static const uint32_t all[] = {1, 2, 3};
    const struct ap_cfg cfg = {.node = id, .records_max = 6, .bytes_max = 400};
    const struct ap_host_callbacks env = {member, keep_message, count_visible_records,
                                          grace_period_by_key, NULL};
    *member = (struct member){.id = id, .store = ap_store_new(&cfg, &env, now)};
    buf_init(&member->sent, SIZE_MAX);
    ap_store_set_members(member->store, now, all, 3);
    ap_store_allow_short_heartbeats(member->store);
}

/* Returns its digest. */
static uint64_t close_member(struct member *member)
{
    struct ap_store_stats counts;
    ap_store_get_counts(member->store, &counts);
    CHECK(counts.records == member->shown && counts.records <= 12 && counts.removals <= 6);
    ap_store_free(member->store);
    buf_done(&member->sent);
    return counts.digest;
}

static void take_turn(struct member *from, struct member *to, struct ap_clock_readings now)
{
    CHECK(ap_store_run_due_work(from->store, now) <= now.ns + AP_ROUND);
    for (struct reader r = reader_of(buf_bytes(&from->sent)); reader_left(&r) > 0;) {
        enum err err = ap_store_receive(to->store, now, from->id, read_blob(&r, AP_MESSAGE_MAX));
        CHECK(err == ERR_OK);
    }
    buf_clear(&from->sent);
}

static enum err do_step(struct ap_store *store, struct ap_clock_readings now, uint8_t step,
                        struct bytes blob)
{
    const struct ap_write_request write = {bytes_of(blob.data, blob.len < 2 ? blob.len : 2), blob,
                                           step / STEPS == 31 ? UINT64_MAX : step / STEPS * 100u};
    switch (step % STEPS) {
    case STEP_RECEIVE:
        return ap_store_receive(store, now, 2, blob);
    case STEP_PUT:
        return ap_store_put(store, now, &write);
    case STEP_REMOVE:
        return ap_store_remove(store, now, write.key);
    case STEP_AMEND:
        return ap_store_put_keeping_stamp(store, now, &write);
    case STEP_RETIRE:
        ap_store_remove_keeping_stamp(store, now, write.key);
        return ERR_OK;
    case STEP_RENEW:
        return ap_store_renew_lease(store, now, write.key);
    default:
        return ERR_OK;
    }
}

static void load_own_file(struct member *member, struct ap_clock_readings now)
{
    struct member again;
    struct buf piece;
    open_member(&again, 1, now);
    buf_init(&piece, AP_MESSAGE_MAX);
    for (bool is_all = false; !is_all; buf_clear(&piece)) {
        is_all = ap_store_save_piece(member->store, &piece);
        enum err err = ap_store_load_piece(again.store, now, buf_bytes(&piece), false);
        CHECK(err == ERR_OK);
    }
    buf_done(&piece);
    uint64_t digest = close_member(&again);
    CHECK(close_member(member) == digest);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct ap_clock_readings now = {CLK_S(1), 1000, 0};
    struct reader r = reader_of(bytes_of(data, size));
    struct member fuzzed;
    struct member honest;
    uint32_t rounds = 0;
    open_member(&fuzzed, 1, now);
    open_member(&honest, 3, now);
    while (reader_left(&r) > 0 && *r.at == STEP_LOAD) {
        (void)read_u8(&r);
        enum err err = ap_store_load_piece(fuzzed.store, now, read_blob(&r, size), false);
        CHECK(err == ERR_OK || err == ERR_BAD_INPUT);
    }
    while (reader_left(&r) > 0) {
        uint8_t step = read_u8(&r);
        enum err err = do_step(fuzzed.store, now, step, read_blob(&r, size));
        CHECK(err == ERR_OK || err == ERR_BAD_INPUT || err == ERR_FULL || err == ERR_NOT_FOUND);
        uint32_t left = step % STEPS == STEP_WAIT ? 1u + step : 1;
        for (; left > 0 && rounds < ROUNDS_MAX; left--, rounds++) {
            now.ns += step % STEPS == STEP_WAIT ? AP_ROUND : 1;
            take_turn(&fuzzed, &honest, now);
            take_turn(&honest, &fuzzed, now);
        }
    }
    (void)close_member(&honest);
    load_own_file(&fuzzed, now);
    return 0;
}
