/* Tests of core/txn and core/external_node: all or nothing, over keys, nodes, services and
 * checks. */
#include "level/level.h"
#include "txn/txn.h"

#include "external_node/external_node_departed.h"
#include "lock/lock.h"
#include "registry/registry_node_command.h"
#include "rnd/rnd.h"
#include "shared_config/shared_config.h"
#include "tree_test.h"
#include "world.h"

#include <stdio.h>

#define OK(call) assert_int_equal((call), ERR_OK)

static struct bytes str(const char *text)
{
    return bytes_of_str(text);
}

static void add_op(struct world *w, struct txn_op op)
{
    if (w->body.len == 0) {
        OK(txn_encode_header(&w->body));
    }
    OK(txn_op_add(&op, &w->body));
}

static void add_key(struct world *w, enum txn_verb verb, const char *key, uint64_t index)
{
    add_op(w, (struct txn_op){TXN_KEY, verb, .key = str(key), .index = index, .value = str("v")});
}

/* Takes the value. */
static void add_set(struct world *w, enum txn_object_kind what, const char *node, const char *id,
                    struct buf *value)
{
    add_op(w, (struct txn_op){what, TXN_SET, str(node), str(id), .value = buf_bytes(value)});
    buf_done(value);
}

static void add_node(struct world *w, const char *name, const char *id)
{
    struct buf row;
    buf_init(&row, EXTERNAL_NODE_ROW_MAX);
    OK(external_node_encode(&(struct external_node_node){.name = str(name), .id = str(id)}, &row));
    add_set(w, TXN_NODE, name, id, &row);
}

static void add_service(struct world *w, const char *node, const char *id)
{
    const struct registry_instance instance = {.service = str("db"),
                                               .id = str(id),
                                               .node = 1,
                                               .address = str("10.0.0.1"),
                                               .port = 5432,
                                               .origin = REGISTRY_ORIGIN_CONSUL};
    struct buf body;
    buf_init(&body, 1024);
    OK(registry_register_encode(&(struct registry_register){2, .instance = &instance}, &body));
    add_set(w, TXN_SERVICE, node, id, &body);
}

static void add_this_check(struct world *w, const char *node, const char *id,
                           const struct registry_check *check)
{
    struct buf plain;
    struct buf body;
    buf_init(&plain, 1024);
    buf_init(&body, 1024);
    OK(registry_check_register_encode(check, &plain));
    OK(registry_aim_encode(REGISTRY_CMD_CHECK_REGISTER, buf_bytes(&plain), 1, &body));
    buf_done(&plain);
    add_set(w, TXN_CHECK, node, id, &body);
}

static void add_check(struct world *w, const char *node, const char *id,
                      enum registry_status status)
{
    const struct registry_check check = {
        .node = 1, .id = str(id), .type = REGISTRY_CHECK_NONE, .status = status};
    add_this_check(w, node, id, &check);
}

static uint64_t run_txn(struct world *w)
{
    OK(world_run(w, TXN_CMD_RUN));
    return w->result.result.value;
}

/* "0:key 2:" of the reply: the operation and the text of each item. */
static void assert_reply(const struct world *w, const char *expected)
{
    struct reader reply = reader_of(w->result.reply);
    struct txn_item item;
    struct buf text;
    buf_init(&text, 4096);
    while (txn_item_next(&reply, &item)) {
        OK(buf_printf(&text, "%s%u:%.*s", text.len > 0 ? " " : "", item.op,
                      BYTES_PRINT(item.text)));
    }
    OK(buf_append(&text, bytes_of("", 1)));
    assert_string_equal((const char *)text.data, expected);
    buf_done(&text);
}

static bool has_key(struct world *w, const char *key)
{
    struct kv_record record;
    return kv_get(&w->txn, str(key), &record) == ERR_OK;
}

static uint32_t node_number_of(struct world *w, const char *name)
{
    struct member member = {.node = 0};
    return external_node_any_find(&w->txn, str(name), &member) == ERR_OK ? member.node : 0;
}

static void operations_see_each_other_and_are_one_change(void **state)
{
    struct world *w = *state;
    add_key(w, TXN_CAS, "k", 0);
    add_key(w, TXN_CHECK_INDEX, "k", w->index + 1);
    add_node(w, "Far", "");
    add_service(w, "far", "db");
    add_check(w, "FAR", "c", REGISTRY_PASSING);
    add_key(w, TXN_DELETE, "none", 0);
    assert_int_equal(run_txn(w), TXN_DONE);
    assert_reply(w, "0:k 1:k 2: 3: 4:Far");
    assert_int_equal(world_changes(w, TABLE_KV), 1);
    assert_int_equal(world_changes(w, TABLE_NODES), 1);
    assert_int_equal(world_changes(w, TABLE_INSTANCES), 1);
}

static void all_failed_ops_are_reported_and_nothing_is_written(void **state)
{
    struct world *w = *state;
    OK(shared_config_begin_encode(str("c/"), SHARED_CONFIG_KEEP_NEWER, &w->body));
    OK(world_run(w, SHARED_CONFIG_CMD_BEGIN));
    add_key(w, TXN_SET, "c/k", 0);
    add_key(w, TXN_CAS, "c/k", 1);
    add_node(w, "far", "");
    add_service(w, "elsewhere", "db");
    assert_int_equal(run_txn(w), TXN_FAILED);
    assert_reply(w, "1:failed to set key \"c/k\", index is stale 3:Missing node registration");
    assert_int_equal(w->change_count, 0);
    assert_false(has_key(w, "c/k") || exists(w, "/c/k") || node_number_of(w, "far") != 0);
    add_key(w, TXN_SET, "c/k", 0);
    assert_int_equal(run_txn(w), TXN_DONE);
    assert_data(w, "/c/k", "v");
}

static void large_tree_delete_removes_only_earlier_writes(void **state)
{
    struct world *w = *state;
    char key[16];
    for (int i = 0; i <= KV_AT_ONCE; i++) {
        (void)snprintf(key, sizeof(key), "t/%d", i);
        add_key(w, TXN_SET, key, 0);
        assert_int_equal(run_txn(w), TXN_DONE);
    }
    add_key(w, TXN_SET, "t/before", 0);
    add_key(w, TXN_DELETE_TREE, "t/", 0);
    add_key(w, TXN_SET, "t/after", 0);
    add_key(w, TXN_GET_TREE, "t/", 0);
    assert_int_equal(run_txn(w), TXN_DONE);
    assert_reply(w, "0:t/before 2:t/after 3:t/after");
}

/* Keys "<prefix><group>/<number>". */
static void fill_groups(struct world *w, const char *prefix, int groups, int each)
{
    char key[32];
    for (int i = 0; i < groups * each; i++) {
        (void)snprintf(key, sizeof(key), "%s%d/%d", prefix, i / each, i % each);
        add_key(w, TXN_SET, key, 0);
        assert_int_equal(run_txn(w), TXN_DONE);
    }
}

static void get_tree_scans_are_bounded(void **state)
{
    struct world *w = *state;
    fill_groups(w, "t/", 1, TXN_SCAN_PARTS_MAX);
    add_key(w, TXN_DELETE_TREE, "t/", 0);
    add_key(w, TXN_SET, "t/new", 0);
    add_key(w, TXN_GET_TREE, "t/", 0);
    assert_int_equal(run_txn(w), TXN_DONE);
    assert_reply(w, "1:t/new 2:t/new");
    add_key(w, TXN_SET, "k", 0);
    for (int i = 1; i < TXN_OPS_MAX; i++) {
        add_key(w, TXN_GET_TREE, "t/", 0);
    }
    assert_int_equal(world_run(w, TXN_CMD_RUN), ERR_TOO_LARGE);
    assert_false(has_key(w, "k"));
}

static void many_shared_subtrees_exceed_the_change_limit(void **state)
{
    struct world *w = *state;
    /* a key and a znode each */
    const int groups = 2 + TXN_CHANGES_MAX / SHARED_CONFIG_STEP_KEYS / 2;
    char prefix[16];
    OK(shared_config_begin_encode(str("c/"), SHARED_CONFIG_KEEP_NEWER, &w->body));
    OK(world_run(w, SHARED_CONFIG_CMD_BEGIN));
    fill_groups(w, "c/", groups, SHARED_CONFIG_STEP_KEYS);
    for (int i = 0; i < groups; i++) {
        (void)snprintf(prefix, sizeof(prefix), "c/%d/", i);
        add_key(w, TXN_DELETE_TREE, prefix, 0);
    }
    assert_int_equal(world_run(w, TXN_CMD_RUN), ERR_TOO_LARGE);
    assert_true(has_key(w, "c/0/0") && exists(w, "/c/0/0"));
    add_key(w, TXN_DELETE_TREE, "c/0/", 0);
    add_key(w, TXN_SET, "c/0/new", 0);
    assert_int_equal(run_txn(w), TXN_DONE);
}

static void too_many_operations_and_writes_on_a_snapshot_are_refused(void **state)
{
    struct world *w = *state;
    struct apply_result verdict;
    add_key(w, TXN_SET, "k", 0);
    OK(txn_run_read_only(&w->txn, buf_bytes(&w->body), &w->command, &verdict));
    assert_int_equal(verdict.err, ERR_BAD_INPUT);
    for (int i = 0; i < TXN_OPS_MAX; i++) {
        add_key(w, TXN_SET, "k", 0);
    }
    assert_int_equal(world_run(w, TXN_CMD_RUN), ERR_BAD_INPUT);
    assert_false(has_key(w, "k"));
}

/* ---- outside nodes --------------------------------------------------------------------------- */

static void a_node_is_renamed_by_its_id_and_shares_no_instance(void **state)
{
    struct world *w = *state;
    struct registry_instance instance;
    add_node(w, "a", "id-a");
    add_node(w, "b", "");
    add_service(w, "a", "db");
    add_service(w, "b", "db"); /* at the same place: between members it would move */
    assert_int_equal(run_txn(w), TXN_DONE);
    uint32_t first = node_number_of(w, "a");
    add_node(w, "b", "id-a");
    assert_int_equal(run_txn(w), TXN_FAILED);
    add_node(w, "c", "ID-A");
    assert_int_equal(run_txn(w), TXN_DONE);
    assert_int_equal(node_number_of(w, "a"), 0);
    assert_int_equal(node_number_of(w, "c"), first);
    OK(registry_instance_on(&w->txn, first, str("db"), &instance));
    OK(registry_instance_on(&w->txn, node_number_of(w, "b"), str("db"), &instance));
}

/* A backup with two nodes of one id could not be restored. */
static void a_node_that_is_ensured_takes_no_id_of_another(void **state)
{
    struct world *w = *state;
    struct buf row;
    add_node(w, "a", "id");
    assert_int_equal(run_txn(w), TXN_DONE);
    uint32_t first = node_number_of(w, "a");
    buf_init(&row, EXTERNAL_NODE_ROW_MAX);
    OK(external_node_encode(&(struct external_node_node){.name = str("b"), .id = str("id")}, &row));
    add_op(w, (struct txn_op){TXN_NODE, TXN_ENSURE, str("b"), str("id"), .value = buf_bytes(&row)});
    buf_done(&row);
    assert_int_equal(run_txn(w), TXN_DONE);
    assert_int_equal(node_number_of(w, "a"), 0);
    assert_int_equal(node_number_of(w, "b"), first);
}

static void a_large_node_is_drained_in_steps(void **state)
{
    struct world *w = *state;
    struct registry_service service;
    char id[16];
    int steps = 0;
    add_node(w, "far", "");
    for (int i = 0; i <= TXN_ROWS_MAX; i++) {
        (void)snprintf(id, sizeof(id), "db-%d", i);
        add_service(w, "far", id);
        assert_int_equal(run_txn(w), TXN_DONE);
    }
    add_op(w, (struct txn_op){TXN_NODE, TXN_DELETE, .node = str("far")});
    assert_int_equal(run_txn(w), TXN_FAILED);
    do {
        add_op(w, (struct txn_op){TXN_NODE, TXN_DRAIN, .node = str("far")});
        steps++;
    } while (run_txn(w) == TXN_UNFINISHED);
    assert_int_equal(steps, TXN_ROWS_MAX / KV_AT_ONCE);
    assert_int_equal(node_number_of(w, "far"), 0);
    assert_int_equal(registry_service_get(&w->txn, str("db"), &service), ERR_NOT_FOUND);
}

static void let_agent_leave(struct world *w, const char *name)
{
    const struct registry_check beat = {.node = 1,
                                        .id = LOCK_NODE_CHECK,
                                        .type = REGISTRY_CHECK_TTL,
                                        .def = {.ttl_ms = 8000},
                                        .status = REGISTRY_PASSING};
    add_node(w, name, "");
    add_this_check(w, name, "serfHealth", &beat);
    assert_int_equal(run_txn(w), TXN_DONE);
    add_op(w, (struct txn_op){TXN_NODE, TXN_DRAIN, .node = str(name)});
    assert_int_equal(run_txn(w), TXN_DONE);
}

static bool has_left(struct world *w, const char *name, clk_ms later_ms)
{
    struct member member;
    return external_node_find_departed(&w->txn, str(name), w->time_ms + later_ms, &member) ==
           ERR_OK;
}

static void the_last_agents_that_have_left_are_remembered_for_a_day(void **state)
{
    struct world *w = *state;
    char name[16];
    add_node(w, "far", "");
    add_op(w, (struct txn_op){TXN_NODE, TXN_DRAIN, .node = str("far")});
    assert_int_equal(run_txn(w), TXN_DONE);
    assert_false(has_left(w, "far", 0));
    let_agent_leave(w, "oldest");
    for (int i = 0; i < EXTERNAL_NODE_LEFT_MAX; i++) {
        assert_true(has_left(w, "OLDEST", 0));
        (void)snprintf(name, sizeof(name), "a%d", i);
        let_agent_leave(w, name);
    }
    assert_false(has_left(w, "oldest", 0));
    assert_true(has_left(w, "a0", 0));
    assert_false(has_left(w, "a0", EXTERNAL_NODE_LEFT_MS));
    add_op(w, (struct txn_op){TXN_NODE, TXN_DELETE, .node = str("a1")});
    add_op(w, (struct txn_op){TXN_KEY, TXN_GET, .key = str("missing")});
    assert_int_equal(run_txn(w), TXN_FAILED);
    assert_true(has_left(w, "a1", 0));
    add_op(w, (struct txn_op){TXN_NODE, TXN_DELETE, .node = str("a1")});
    add_node(w, "a2", "");
    assert_int_equal(run_txn(w), TXN_DONE);
    assert_false(has_left(w, "a1", 0) || has_left(w, "a2", 0));
}

static void a_session_ends_with_the_transaction_that_fails_its_check(void **state)
{
    struct world *w = *state;
    add_node(w, "far", "");
    add_check(w, "far", "c", REGISTRY_PASSING);
    assert_int_equal(run_txn(w), TXN_DONE);
    struct lock_session session = {
        .id = {{1}}, .node = node_number_of(w, "far"), .checks = {{str("\1c"), 1}}};
    const struct access_id id = session.id;
    OK(lock_create_encode(&session, &w->body));
    OK(world_run(w, LOCK_CMD_CREATE));
    add_check(w, "far", "c", REGISTRY_WARNING);
    assert_int_equal(run_txn(w), TXN_DONE);
    add_check(w, "far", "c", REGISTRY_CRITICAL);
    add_key(w, TXN_GET, "none", 0);
    assert_int_equal(run_txn(w), TXN_FAILED);
    OK(lock_session_get(&w->txn, &id, &session));
    add_check(w, "far", "c", REGISTRY_CRITICAL);
    assert_int_equal(run_txn(w), TXN_DONE);
    assert_int_equal(lock_session_get(&w->txn, &id, &session), ERR_NOT_FOUND);
}

/* ---- at random ------------------------------------------------------------------------------- */

static void add_random(struct world *w, struct rnd *rnd)
{
    const char name[] = {(char)('a' + rnd_below(rnd, 3)), '\0'};
    const char node[] = {(char)('x' + rnd_below(rnd, 2)), '\0'};
    switch (rnd_below(rnd, 6)) {
    case 0:
        add_node(w, node, "");
        break;
    case 1:
        add_service(w, node, name);
        break;
    case 2:
        add_check(w, node, name, REGISTRY_PASSING);
        break;
    case 3:
        add_op(w, (struct txn_op){(enum txn_object_kind)(TXN_NODE + rnd_below(rnd, 3)), TXN_DELETE,
                                  str(node), .key = str(name)});
        break;
    default:
        add_key(w, (enum txn_verb)(1 + rnd_below(rnd, TXN_DELETE_TREE)), name, 0);
    }
}

/* Beside a state that is spared those that fail. */
static void failed_transactions_change_nothing(void **state)
{
    struct world *w = *state;
    struct world *spared = world_new();
    struct rnd rnd;
    int failed = 0;
    rnd_init(&rnd, 1);
    for (int round = 0; round < 600; round++) {
        for (uint64_t count = 1 + rnd_below(&rnd, 4); count > 0; count--) {
            add_random(w, &rnd);
        }
        OK(buf_append(&spared->body, buf_bytes(&w->body)));
        if (run_txn(w) == TXN_FAILED) {
            spared->body.len = 1;
            failed++;
        }
        assert_int_equal(run_txn(spared), TXN_DONE);
        assert_true(world_same(w, spared));
    }
    assert_in_range(failed, 100, 500);
    world_free(spared);
}

static void nothing_is_registered_on_a_node_that_is_gone(void **state)
{
    struct world *w = *state;
    const struct registry_instance instance = {.service = BYTES_LITERAL("web"),
                                               .id = BYTES_LITERAL("web"),
                                               .origin = REGISTRY_ORIGIN_CONSUL,
                                               .weight_passing = 1,
                                               .weight_warning = 1,
                                               .node = REGISTRY_OUTSIDE_FIRST};
    const struct registry_register reg = {.level = LEVEL_NEWEST, .instance = &instance};
    assert_int_equal(registry_register_encode(&reg, &w->body), ERR_OK);
    assert_int_equal(world_run(w, REGISTRY_CMD_SERVICE_REGISTER), ERR_NOT_FOUND);
    const struct registry_maintenance of_node = {.node = REGISTRY_OUTSIDE_FIRST, .enable = true};
    assert_int_equal(registry_maintenance_encode(&of_node, &w->body), ERR_OK);
    assert_int_equal(world_run(w, REGISTRY_CMD_MAINTENANCE), ERR_NOT_FOUND);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WORLD_TEST(operations_see_each_other_and_are_one_change),
        WORLD_TEST(all_failed_ops_are_reported_and_nothing_is_written),
        WORLD_TEST(large_tree_delete_removes_only_earlier_writes),
        WORLD_TEST(get_tree_scans_are_bounded),
        WORLD_TEST(many_shared_subtrees_exceed_the_change_limit),
        WORLD_TEST(too_many_operations_and_writes_on_a_snapshot_are_refused),
        WORLD_TEST(a_node_is_renamed_by_its_id_and_shares_no_instance),
        WORLD_TEST(a_node_that_is_ensured_takes_no_id_of_another),
        WORLD_TEST(a_large_node_is_drained_in_steps),
        WORLD_TEST(the_last_agents_that_have_left_are_remembered_for_a_day),
        WORLD_TEST(a_session_ends_with_the_transaction_that_fails_its_check),
        WORLD_TEST(failed_transactions_change_nothing),
        WORLD_TEST(nothing_is_registered_on_a_node_that_is_gone),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
