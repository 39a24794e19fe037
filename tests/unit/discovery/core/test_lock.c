/* Tests of core/lock: sessions, who holds a key, delays, and what an end leaves behind. */
#include "lock/lock.h"

#include "app_machine/app_machine.h"
#include "gc/gc.h"
#include "kv/kv.h"
#include "rnd/rnd.h"
#include "shared_config/shared_config.h"
#include "tree_test.h"
#include "world.h"

#include <stdio.h>

#define OK(call) assert_int_equal((call), ERR_OK)

static struct access_id session_id_for(uint8_t number)
{
    return (struct access_id){{[7] = number, [15] = 0xab}};
}

static enum err create_session(struct world *w, uint8_t number, bool deletes, uint64_t delay_ms)
{
    const struct lock_session session = {
        .id = session_id_for(number),
        .node = 1,
        .deletes = deletes,
        .delay_ns = CLK_MS(delay_ms),
        .checks = {{BYTES_LITERAL("\1c"), 1}, {BYTES_LITERAL("\1c\1d"), 2}}};
    OK(lock_create_encode(&session, &w->body));
    return world_run(w, LOCK_CMD_CREATE);
}

static enum err end_lock_session(struct world *w, uint8_t number, uint64_t epoch)
{
    OK(lock_end_encode(number, epoch, &w->body));
    return world_run(w, LOCK_CMD_END);
}

static uint64_t apply_lock_command(struct world *w, uint16_t kind, uint8_t number, const char *key)
{
    const struct lock_claim claim = {
        .session = session_id_for(number), .key = bytes_of_str(key), .value = BYTES_LITERAL("v")};
    OK(lock_claim_encode(&claim, &w->body));
    OK(world_run(w, kind));
    return w->result.result.value;
}

static uint64_t acquire(struct world *w, uint8_t number, const char *key)
{
    return apply_lock_command(w, LOCK_CMD_ACQUIRE, number, key);
}

static void remove_tree(struct world *w, const char *prefix, uint32_t at_once)
{
    OK(kv_remove_tree_encode(bytes_of_str(prefix), at_once, &w->body));
    OK(world_run(w, KV_CMD_REMOVE_TREE));
}

static void collect_garbage_once(struct world *w, uint32_t rows)
{
    OK(gc_step_encode(rows, &w->body));
    OK(world_run(w, GC_CMD_STEP));
}

static void collect_all_garbage(struct world *w)
{
    bool wanted = true;
    while (wanted) {
        collect_garbage_once(w, GC_ROWS);
        OK(gc_is_wanted(&APP_MACHINE, &w->txn, &wanted));
    }
}

/* The number of who holds it; 0: nobody; -1: there is no such key. */
static int lock_holder(struct world *w, const char *key)
{
    struct kv_record record;
    struct access_id id;
    if (kv_get(&w->txn, bytes_of_str(key), &record) != ERR_OK) {
        return -1;
    }
    return access_id_parse(record.session, &id) ? (int)lock_session_number(&id) : 0;
}

static enum err count_row(void *context, struct bytes key, struct bytes value)
{
    (void)key;
    (void)value;
    ++*(size_t *)context;
    return ERR_OK;
}

static size_t count_rows(struct world *w, enum table_id table, const char *prefix)
{
    size_t count = 0;
    OK(table_each(&w->txn, table, bytes_of_str(prefix), count_row, &count));
    return count;
}

static void a_key_has_one_holder_and_counts_acquisitions(void **state)
{
    struct world *w = *state;
    struct kv_record record;
    OK(create_session(w, 1, false, 15000));
    OK(create_session(w, 2, false, 15000));
    assert_int_equal(create_session(w, 2, false, 0), ERR_EXISTS);
    assert_int_equal(acquire(w, 3, "k"), LOCK_NO_SESSION);
    assert_int_equal(acquire(w, 1, "k"), LOCK_DONE);
    assert_int_equal(acquire(w, 1, "k"), LOCK_DONE);
    assert_int_equal(world_changes(w, TABLE_KV), 0);
    assert_int_equal(acquire(w, 2, "k"), LOCK_NOT_YOURS);
    assert_int_equal(apply_lock_command(w, LOCK_CMD_RELEASE, 2, "k"), LOCK_NOT_YOURS);
    OK(kv_put_encode(&(struct kv_put){.key = BYTES_LITERAL("k")}, &w->body));
    OK(world_run(w, KV_CMD_PUT));
    assert_int_equal(lock_holder(w, "k"), 1);
    assert_int_equal(apply_lock_command(w, LOCK_CMD_RELEASE, 1, "k"), LOCK_DONE);
    assert_int_equal(apply_lock_command(w, LOCK_CMD_RELEASE, 1, "k"), LOCK_NOT_YOURS);
    assert_int_equal(acquire(w, 2, "k"), LOCK_DONE); /* a release has no delay */
    OK(kv_get(&w->txn, BYTES_LITERAL("k"), &record));
    assert_int_equal(record.lock_index, 2);
}

static void the_lock_delay_uses_log_time_and_is_capped(void **state)
{
    struct world *w = *state;
    OK(create_session(w, 1, true, 3600000));
    OK(create_session(w, 2, false, 0));
    assert_int_equal(acquire(w, 1, "k"), LOCK_DONE);
    clk_ms ended = w->time_ms;
    OK(end_lock_session(w, 1, 0));
    assert_int_equal(lock_holder(w, "k"), -1);
    w->time_ms = ended + LOCK_DELAY_MAX_MS - 1;
    assert_int_equal(acquire(w, 2, "k"), LOCK_DELAYED);
    w->time_ms = ended + LOCK_DELAY_MAX_MS;
    assert_int_equal(acquire(w, 2, "k"), LOCK_DONE);
}

/* Tests the limit LOCK_SESSIONS_MAX. */
static void the_number_of_sessions_is_limited(void **state)
{
    struct world *w = *state;
    uint8_t count[sizeof(uint64_t)];
    put_u64(count, LOCK_SESSIONS_MAX - 1);
    OK(table_put(&w->txn, TABLE_LOCKS, BYTES_LITERAL("n"), bytes_of(count, sizeof(count))));
    OK(create_session(w, 1, false, 0));
    assert_int_equal(create_session(w, 2, false, 0), ERR_FULL);
    assert_non_null(strstr(w->result.result.reason, "limit of 100000 sessions"));
}

static void a_former_lease_holder_cannot_end_sessions(void **state)
{
    struct world *w = *state;
    struct lock_session session;
    const struct access_id id = session_id_for(1);
    OK(create_session(w, 1, false, 0));
    OK(lock_set_expiry_node_encode(1, &w->body));
    OK(world_run(w, LOCK_CMD_KEEP));
    uint64_t former = w->result.result.value;
    OK(lock_set_expiry_node_encode(2, &w->body));
    OK(world_run(w, LOCK_CMD_KEEP));
    uint64_t epoch = w->result.result.value;
    assert_int_equal(end_lock_session(w, 1, former), ERR_CONFLICT);
    OK(lock_session_get(&w->txn, &id, &session));
    OK(end_lock_session(w, 1, epoch));
    assert_int_equal(lock_session_get(&w->txn, &id, &session), ERR_NOT_FOUND);
}

static void an_ended_session_releases_its_keys_in_batches(void **state)
{
    struct world *w = *state;
    char key[16];
    OK(create_session(w, 1, false, 0));
    for (int i = 0; i < 3 * LOCK_RELEASE_BATCH; i++) {
        (void)snprintf(key, sizeof(key), "k%03d", i);
        assert_int_equal(acquire(w, 1, key), LOCK_DONE);
    }
    OK(end_lock_session(w, 1, 0));
    assert_true(w->result.result.value == LOCK_UNFINISHED);
    assert_int_equal(world_changes(w, TABLE_KV), LOCK_RELEASE_BATCH);
    assert_int_equal(lock_holder(w, key), 1);
    assert_int_equal(acquire(w, 1, key), LOCK_NO_SESSION);
    OK(end_lock_session(w, 1, 0));
    assert_int_equal(world_changes(w, TABLE_KV), LOCK_RELEASE_BATCH);
    collect_all_garbage(w);
    assert_int_equal(lock_holder(w, key), 0);
    assert_int_equal(count_rows(w, TABLE_LOCKS, "s"), 0);
}

static void znodes_follow_keys_and_their_acls_cannot_keep_a_lock(void **state)
{
    struct world *w = *state;
    struct buf acl;
    OK(shared_config_begin_encode(BYTES_LITERAL("c/"), SHARED_CONFIG_KEEP_NEWER, &w->body));
    OK(world_run(w, SHARED_CONFIG_CMD_BEGIN));
    OK(create_session(w, 1, true, 0));
    assert_int_equal(acquire(w, 1, "c/a/k"), LOCK_DONE);
    assert_int_equal(acquire(w, 1, "c/b/k"), LOCK_DONE);
    assert_data(w, "/c/a/k", "v");
    assert_int_equal(do_op(w, op_set("/c/a/k", "other", -1)), TREE_OK);
    assert_int_equal(lock_holder(w, "c/a/k"), 1);
    buf_init(&acl, 100);
    OK(tree_acl_add(&acl, TREE_READ,
                    &(struct tree_id){BYTES_LITERAL("world"), BYTES_LITERAL("anyone")}));
    assert_int_equal(do_op(w, (struct tree_op){.kind = TREE_OP_SET_ACL,
                                               .path = BYTES_LITERAL("/c/b"),
                                               .acl = buf_bytes(&acl),
                                               .version = -1}),
                     TREE_OK);
    buf_done(&acl);
    OK(end_lock_session(w, 1, 0));
    assert_false(exists(w, "/c/a/k"));
    assert_int_equal(lock_holder(w, "c/a/k"), -1);
    assert_data(w, "/c/b/k", "v");
    assert_int_equal(lock_holder(w, "c/b/k"), 0);
}

/* ---- beside a model -------------------------------------------------------------------------- */

enum {
    SESSIONS = 4,
    KEYS = 6,
    STEPS = 4000,
    DELAY_MS = 50
};

struct model {
    bool alive[SESSIONS + 1];
    int holders[KEYS]; /* as holder() says */
    clk_ms delays[KEYS];
};

static void end_session_in_state_and_model(struct world *w, struct model *m, uint8_t number)
{
    for (int k = 0; k < KEYS; k++) {
        if (m->holders[k] == number) {
            m->holders[k] = number % 2 == 0 ? -1 : 0;
            m->delays[k] = w->time_ms + DELAY_MS;
        }
    }
    m->alive[number] = false;
    OK(end_lock_session(w, number, 0));
}

static void step_state_and_model(struct world *w, struct model *m, struct rnd *rnd)
{
    uint8_t number = (uint8_t)(1 + rnd_below(rnd, SESSIONS));
    int k = (int)rnd_below(rnd, KEYS);
    const char key[] = {(char)('a' + k), '\0'};
    uint64_t what = rnd_below(rnd, 10);
    if (what == 0) {
        end_session_in_state_and_model(w, m, number);
    } else if (what <= 2) {
        assert_int_equal(create_session(w, number, number % 2 == 0, DELAY_MS) == ERR_OK,
                         !m->alive[number]);
        m->alive[number] = true;
    } else if (what <= 6) {
        bool may = m->alive[number] && m->delays[k] <= w->time_ms &&
                   (m->holders[k] <= 0 || m->holders[k] == number);
        assert_int_equal(acquire(w, number, key) == LOCK_DONE, may);
        m->holders[k] = may ? number : m->holders[k];
    } else if (what == 7) {
        bool may = m->holders[k] == number;
        assert_int_equal(apply_lock_command(w, LOCK_CMD_RELEASE, number, key) == LOCK_DONE, may);
        m->holders[k] = may ? 0 : m->holders[k];
    } else if (what == 8) {
        remove_tree(w, key, (uint32_t)rnd_below(rnd, 2)); /* its row goes now, or later */
        m->holders[k] = -1;
    } else {
        collect_garbage_once(w, 1);
    }
}

static void random_claims_agree_with_a_model_and_leave_nothing(void **state)
{
    struct world *w = *state;
    struct model m = {.holders = {-1, -1, -1, -1, -1, -1}};
    struct rnd rnd;
    rnd_init(&rnd, 1);
    for (int i = 0; i < STEPS; i++) {
        w->time_ms += rnd_below(&rnd, 10);
        step_state_and_model(w, &m, &rnd);
        for (int k = 0; k < KEYS; k++) {
            assert_int_equal(lock_holder(w, (const char[]){(char)('a' + k), '\0'}), m.holders[k]);
        }
    }
    remove_tree(w, "", 0);
    collect_all_garbage(w);
    assert_int_equal(count_rows(w, TABLE_INDEXES, "h"), 0);
    for (int number = 1; number <= SESSIONS; number++) {
        OK(end_lock_session(w, (uint8_t)number, 0));
    }
    w->time_ms += DELAY_MS;
    collect_all_garbage(w);
    assert_int_equal(count_rows(w, TABLE_LOCKS, ""), 1); /* their count */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WORLD_TEST(a_key_has_one_holder_and_counts_acquisitions),
        WORLD_TEST(the_lock_delay_uses_log_time_and_is_capped),
        WORLD_TEST(the_number_of_sessions_is_limited),
        WORLD_TEST(a_former_lease_holder_cannot_end_sessions),
        WORLD_TEST(an_ended_session_releases_its_keys_in_batches),
        WORLD_TEST(znodes_follow_keys_and_their_acls_cannot_keep_a_lock),
        WORLD_TEST(random_claims_agree_with_a_model_and_leave_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
