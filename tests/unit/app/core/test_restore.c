/* Tests of core/restore: a state becomes another one's, and what clients can notice of it. */
#include "app_machine/app_machine.h"
#include "mem/mem.h"
#include "restore/restore.h"

#include "access/access_table.h"
#include "admit/admit.h"
#include "external_node/external_node.h"
#include "fleet/fleet.h"
#include "gc/gc.h"
#include "group/group.h"
#include "kv/kv.h"
#include "level/level.h"
#include "lock/lock.h"
#include "member/member.h"
#include "registry/registry.h"
#include "restore/restore_rows.h"
#include "restore/restore_run.h"
#include "restore_merge/restore_merge.h"
#include "rnd/rnd.h"
#include "setting/setting.h"
#include "shared_config/shared_config.h"
#include "text/text.h"
#include "traffic/traffic_table.h"
#include "traffic_rows.h"
#include "tree_test.h"
#include "world.h"

#include <stdio.h>

static struct bytes str(const char *text)
{
    return bytes_of_str(text);
}

/* ---- what states are made of ----------------------------------------------------------------- */

static uint64_t put(struct world *w, const char *key, const char *value)
{
    struct kv_put put = {.key = str(key), .value = str(value), .flags = 7};
    assert_int_equal(kv_put_encode(&put, &w->body), ERR_OK);
    assert_int_equal(world_run(w, KV_CMD_PUT), ERR_OK);
    return w->index;
}

static void delete (struct world *w, const char *key)
{
    struct kv_delete del = {.key = str(key)};
    assert_int_equal(kv_delete_encode(&del, &w->body), ERR_OK);
    assert_int_equal(world_run(w, KV_CMD_DELETE), ERR_OK);
}

/* Its modify index; 0: it is not there. */
static uint64_t look(struct world *w, const char *key, const char *value)
{
    struct kv_record record;
    enum err err = kv_get(&w->txn, str(key), &record);
    if (value == NULL) {
        assert_int_equal(err, ERR_NOT_FOUND);
        return 0;
    }
    assert_int_equal(err, ERR_OK);
    assert_true(bytes_eq_str(record.value, value));
    return record.modify_index;
}

static void add_service(struct world *w, const char *name, const char *id, uint32_t node)
{
    struct registry_instance instance = {.service = str(name),
                                         .id = str(id),
                                         .node = node,
                                         .address = BYTES_LITERAL("127.0.0.1"),
                                         .port = 80,
                                         .tags = {BYTES_LITERAL("\4blue"), 1},
                                         .origin = REGISTRY_ORIGIN_CONSUL,
                                         .document = BYTES_LITERAL("{}")};
    struct registry_check check = {
        .type = REGISTRY_CHECK_TTL, .status = REGISTRY_PASSING, .def = {.ttl_ms = 10000}};
    struct registry_register reg = {.instance = &instance, .checks = &check, .check_count = 1};
    assert_int_equal(registry_register_encode(&reg, &w->body), ERR_OK);
    assert_int_equal(world_run(w, REGISTRY_CMD_SERVICE_REGISTER), ERR_OK);
}

static void add_route(struct world *w, const char *id, const char *service)
{
    assert_int_equal(route_put(&w->body, id, "/*", service), ERR_OK);
    assert_int_equal(world_run(w, TRAFFIC_CMD_CHANGE), ERR_OK);
}

static void add_member(struct world *w, uint32_t node, const char *name)
{
    struct member member = {.node = node,
                            .storage_id = 100 + node,
                            .boot_count = 1,
                            .state = MEMBER_ALIVE,
                            .name = str(name),
                            .peer_address = BYTES_LITERAL("127.0.0.1:1"),
                            .version = BYTES_LITERAL("1")};
    assert_int_equal(member_put_encode(&member, &w->body), ERR_OK);
    assert_int_equal(world_run(w, MEMBER_CMD_PUT), ERR_OK);
    struct member_observed observed = {.node = node, .role = RAFT_VOTER, .lag = 5};
    assert_int_equal(member_observed_encode(&observed, 1, &w->body), ERR_OK);
    assert_int_equal(world_run(w, MEMBER_CMD_OBSERVED), ERR_OK);
}

static void want_groups(struct world *w, uint32_t more)
{
    assert_int_equal(group_add_encode(more, &w->body), ERR_OK);
    assert_int_equal(world_run(w, GROUP_CMD_ADD), ERR_OK);
}

static void create_group(struct world *w, uint32_t node)
{
    assert_int_equal(group_create_encode(100 + node, &node, 1, &w->body), ERR_OK);
    assert_int_equal(world_run(w, GROUP_CMD_CREATE), ERR_OK);
}

/* ---- restoring ------------------------------------------------------------------------------- */

/* Says the run's command until it has been taken; what comes next. */
static enum restore_next say(struct world *w, struct restore_run *run, struct restore_rows *rows)
{
    uint16_t kind = 0;
    assert_int_equal(restore_run_encode(run, buf_bytes(&rows->commands), &w->body, &kind), ERR_OK);
    assert_int_equal(world_apply(w, kind), ERR_OK);
    return restore_run_told(run, ERR_OK, &w->result.result);
}

static void send_rows(struct world *w, struct restore_run *run, struct restore_rows *rows)
{
    if (rows->count > 0) {
        restore_run_rows(run, true);
        assert_int_equal(say(w, run, rows), RESTORE_READ);
        restore_rows_clear(rows);
    }
}

/* Everything but the commit: the rows of `from`, some at a time. */
static void stage(struct world *w, struct world *from, struct restore_run *run)
{
    const struct table_backend *backend = table_mem_backend();
    struct restore_rows rows;
    struct bytes key;
    struct bytes value;
    restore_rows_init(&rows, &APP_MACHINE);
    rows.cluster_level = run->commit == RESTORE_CMD_COMMIT_FOURTH ? LEVEL_FOURTH : LEVEL_THIRD;
    assert_int_equal(table_txn_finish(&from->txn), ERR_OK);
    assert_int_equal(say(w, run, &rows), RESTORE_READ);
    enum err err = backend->seek(from->mem, 0, (struct bytes){NULL, 0}, &key, &value);
    for (size_t count = 1; err == ERR_OK; count++) {
        enum table_id number;
        assert_int_equal(table_split_stored(key, value, &number, &key, &value), ERR_OK);
        assert_int_equal(restore_rows_add(&rows, number, key, value), ERR_OK);
        if (count % 3 == 0) {
            send_rows(w, run, &rows);
        }
        err = backend->next(from->mem, 0, &key, &value);
    }
    send_rows(w, run, &rows);
    restore_run_rows(run, false);
    restore_rows_done(&rows);
}

static void commit(struct world *w, struct restore_run *run)
{
    struct restore_rows none;
    restore_rows_init(&none, &APP_MACHINE);
    assert_int_equal(say(w, run, &none), RESTORE_END);
    restore_rows_done(&none);
}

static enum err clear_some(struct world *w)
{
    assert_int_equal(restore_clear_encode(&w->body), ERR_OK);
    return world_run(w, RESTORE_CMD_CLEAR);
}

static void clear_all(struct world *w)
{
    do {
        assert_int_equal(clear_some(w), ERR_OK);
    } while (w->result.result.value == 1);
}

static uint64_t restore(struct world *w, struct world *from, uint64_t id)
{
    struct restore_run run = {.id = id};
    stage(w, from, &run);
    commit(w, &run);
    assert_true(w->replaced);
    return run.index;
}

/* The digest that is kept is that of the rows. */
static void check_digest(struct world *w)
{
    struct table_check check = {.begun = false};
    uint64_t bytes = 0;
    bool done = false;
    assert_int_equal(table_txn_finish(&w->txn), ERR_OK);
    assert_int_equal(table_check_some(&w->txn, &check, UINT64_MAX, &bytes, &done), ERR_OK);
    assert_true(done);
}

/* ---- cases ----------------------------------------------------------------------------------- */

static void state_becomes_that_of_the_backup(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    put(from, "kept", "1");
    put(from, "changed", "new");
    put(from, "gone", "x");
    delete (from, "gone");
    add_service(from, "Web", "web-1", 1);
    add_service(from, "Web", "web-2", 9);
    assert_int_equal(setting_put_encode(str("tombstones.max"), str("100"), &from->body), ERR_OK);
    assert_int_equal(world_run(from, SETTING_CMD_PUT), ERR_OK);
    put(w, "changed", "old");
    put(w, "later", "x");
    add_service(w, "db", "db-1", 1);
    add_member(w, 1, "n1");
    uint64_t index = restore(w, from, 5);
    assert_int_equal(index, w->index);
    assert_int_equal(look(w, "kept", "1"), index);
    assert_int_equal(look(w, "changed", "new"), index);
    look(w, "later", NULL);
    look(w, "gone", NULL);
    struct registry_check check;
    assert_int_equal(registry_check_get(&w->txn, 9, str("service:web-2"), &check), ERR_OK);
    assert_int_equal(check.status, REGISTRY_PASSING);
    assert_int_equal(check.owner, 9);
    uint32_t owner = 0;
    assert_int_equal(registry_owner_after(&w->txn, 0, &owner), ERR_OK);
    assert_int_equal(owner, 1);
    assert_int_equal(registry_owner_after(&w->txn, 1, &owner), ERR_OK);
    assert_int_equal(owner, 9);
    assert_int_equal(registry_owner_after(&w->txn, 9, &owner), ERR_NOT_FOUND);
    struct registry_service service;
    assert_int_equal(registry_service_get(&w->txn, str("web"), &service), ERR_OK);
    assert_true(bytes_eq_str(service.name, "Web"));
    assert_int_equal(registry_service_get(&w->txn, str("db"), &service), ERR_NOT_FOUND);
    uint64_t max = 0;
    assert_int_equal(setting_u64(&w->txn, SETTING_TOMBSTONES_MAX, &max), ERR_OK);
    assert_int_equal(max, 100);
    check_digest(w);
    world_free(from);
}

static void what_belongs_to_the_cluster_stays(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    add_member(from, 2, "stranger");
    add_member(w, 1, "n1");
    struct member before;
    assert_int_equal(member_get(&w->txn, 1, &before), ERR_OK);
    restore(w, from, 5);
    struct member member;
    assert_int_equal(member_get(&w->txn, 1, &member), ERR_OK);
    assert_int_equal(member.role, RAFT_VOTER);
    assert_int_equal(member.lag, 5);
    assert_int_equal(member.modify_index, before.modify_index);
    assert_int_equal(member_get(&w->txn, 2, &member), ERR_NOT_FOUND);
    struct machine_proposer last;
    assert_int_equal(machine_last_of(&w->txn, 1, &last), ERR_OK);
    assert_int_equal(last.sequence, w->sequence);
    world_free(from);
}

static void ask_who_calls(struct world *w, uint8_t n)
{
    const struct access_object token = {.kind = ACCESS_TOKEN, .id = {{n}}, .secret = {n}};
    const struct access_object policy = {
        .kind = ACCESS_POLICY, .id = {{n}}, .name = str("p"), .rules = str("operator=\"read\"")};
    assert_int_equal(access_begin_encode(&token, false, 0, &w->body), ERR_OK);
    assert_int_equal(world_run(w, ACCESS_CMD_BEGIN), ERR_OK);
    assert_int_equal(access_put_encode(ACCESS_CREATE, &policy, &w->body), ERR_OK);
    assert_int_equal(world_run(w, ACCESS_CMD_PUT), ERR_OK);
}

/* Whether the token may do everything now. */
static bool rules(struct world *w, uint8_t n)
{
    const uint8_t secret[ACCESS_HASH_BYTES] = {n};
    struct access_table *table = NULL;
    assert_int_equal(access_table_build(&w->txn, "dc1", &table), ERR_OK);
    assert_true(access_is_on(table));
    const struct access_holder *who = access_by_secret(table, secret, 1);
    bool may = who != NULL && access_may(who, ACCESS_ACL, ACCESS_WRITE, (struct bytes){NULL, 0});
    access_table_free(table);
    return may;
}

static void tokens_are_those_of_the_backup(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    struct access_state there;
    ask_who_calls(from, 1);
    ask_who_calls(w, 2);
    restore(w, from, 5);
    assert_true(rules(w, 1));
    assert_false(rules(w, 2));
    assert_int_equal(access_state_get(&w->txn, &there), ERR_OK);
    assert_int_equal(there.tokens, 2);
    assert_int_equal(there.policies, 2);
    check_digest(w);
    world_free(from);
}

static void a_backup_from_before_tokens_does_not_open_the_cluster(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    put(from, "a", "1");
    ask_who_calls(w, 2);
    restore(w, from, 5);
    look(w, "a", "1");
    assert_true(rules(w, 2));
    check_digest(w);
    world_free(from);
}

static enum err first_token_as(struct world *w, enum admit_who who)
{
    const struct access_object token = {.kind = ACCESS_TOKEN, .id = {{1}}, .secret = {1}};
    assert_int_equal(admit_encode(who, &w->body), ERR_OK);
    assert_int_equal(access_begin_encode(&token, false, 0, &w->body), ERR_OK);
    return world_run(w, ACCESS_CMD_BEGIN);
}

static enum err deploy_by(struct world *w, enum admit_who who)
{
    const uint8_t hash[FLEET_HASH_BYTES] = {1};
    const struct fleet_release release = {.hash = {hash, sizeof(hash)},
                                          .manifest = BYTES_LITERAL("\1\4\0shop\2\1\0x")};
    assert_int_equal(admit_encode(who, &w->body), ERR_OK);
    assert_int_equal(fleet_deploy_encode(&release, false, &w->body), ERR_OK);
    return world_run(w, FLEET_CMD_DEPLOY);
}

static enum err commit_as(struct world *w, const struct restore_run *run, enum admit_who who)
{
    assert_int_equal(admit_encode(who, &w->body), ERR_OK);
    assert_int_equal(restore_commit_encode(run->id, run->number, &w->body), ERR_OK);
    return world_run(w, RESTORE_CMD_COMMIT);
}

static void the_first_service_overtakes_a_strangers_token_and_restore(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    struct restore_run run = {.id = 5};
    stage(w, from, &run);
    assert_int_equal(deploy_by(w, ADMIT_OWNER), ERR_OK);
    assert_int_equal(first_token_as(w, ADMIT_STRANGER), ERR_DENIED);
    assert_int_equal(commit_as(w, &run, ADMIT_STRANGER), ERR_DENIED);
    assert_int_equal(first_token_as(w, ADMIT_OWNER), ERR_OK);
    assert_int_equal(commit_as(w, &run, ADMIT_OWNER), ERR_OK);
    world_free(from);
}

static void the_first_token_overtakes_who_was_let_in_without_one(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    struct restore_run run = {.id = 5};
    stage(w, from, &run);
    assert_int_equal(first_token_as(w, ADMIT_STRANGER), ERR_OK);
    assert_int_equal(deploy_by(w, ADMIT_OWNER), ERR_DENIED);
    assert_int_equal(commit_as(w, &run, ADMIT_OWNER), ERR_DENIED);
    assert_int_equal(commit_as(w, &run, ADMIT_STRANGER), ERR_DENIED);
    assert_int_equal(deploy_by(w, ADMIT_TOKEN), ERR_OK);
    world_free(from);
}

static void a_commit_is_not_refused_for_the_tokens_that_it_has_brought(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    struct restore_run run = {.id = 5};
    ask_who_calls(from, 1);
    stage(w, from, &run);
    assert_int_equal(commit_as(w, &run, ADMIT_STRANGER), ERR_OK);
    assert_int_equal(commit_as(w, &run, ADMIT_STRANGER), ERR_OK);
    world_free(from);
}

static void add_fleet_row(struct world *w, struct fleet_row row)
{
    (void)apply_body_begin(&w->body);
    assert_int_equal(fleet_append_row(&row, &w->body), ERR_OK);
    assert_int_equal(world_run(w, FLEET_CMD_AGAIN_FOURTH), ERR_OK);
}

static void a_backups_volume_deletions_are_kept_unless_the_directory_is_in_use(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    struct restore_run run = {.id = 1, .commit = RESTORE_CMD_COMMIT_FOURTH};
    struct fleet_row row;
    add_fleet_row(from, (struct fleet_row){FLEET_DISCARD, str("data"), 11, .discard = {1, 11}});
    add_fleet_row(from, (struct fleet_row){FLEET_DISCARD, str("data"), 21, .discard = {2, 21}});
    add_fleet_row(w, (struct fleet_row){FLEET_VOLUME, str("data"), .volume.home = {2, 21}});
    stage(w, from, &run);
    commit(w, &run);
    assert_int_equal(fleet_get_row(&w->txn, FLEET_DISCARD, str("data"), 11, &row), ERR_OK);
    assert_int_equal(fleet_get_row(&w->txn, FLEET_DISCARD, str("data"), 21, &row), ERR_NOT_FOUND);
    check_digest(w);
    world_free(from);
}

static void anonymous_volumes_stay_and_return_to_the_backups_instances(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    struct restore_run run = {.id = 1, .commit = RESTORE_CMD_COMMIT_FOURTH};
    struct fleet_row row = {FLEET_ANONYMOUS, str("db"), 11,
                            .anonymous = {1, 11, 3, 1, .paths = BYTES_LITERAL("/a\0")}};
    add_fleet_row(from, row);
    row.anonymous = (struct fleet_anonymous_set){1, 11, 5, 1, 99, false, BYTES_LITERAL("/a\0/b\0")};
    add_fleet_row(w, row);
    row.anonymous.id = row.number = 21;
    add_fleet_row(w, row);
    stage(w, from, &run);
    commit(w, &run);
    assert_int_equal(fleet_get_row(&w->txn, FLEET_ANONYMOUS, str("db"), 11, &row), ERR_OK);
    assert_true(row.anonymous.holder == 3 && row.anonymous.detached_ms == 0);
    assert_int_equal(row.anonymous.paths.len, 6);
    assert_int_equal(fleet_get_row(&w->txn, FLEET_ANONYMOUS, str("db"), 21, &row), ERR_OK);
    check_digest(w);
    world_free(from);
}

static void data_groups_stay(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    add_member(from, 1, "stranger");
    want_groups(from, 5);
    create_group(from, 1);
    create_group(from, 1);
    add_member(w, 1, "n1");
    want_groups(w, 2);
    uint64_t wanted = w->result.result.value;
    create_group(w, 1);
    restore(w, from, 5);
    raft_group_id next;
    uint32_t count;
    assert_int_equal(group_numbers(&w->txn, &next, &count), ERR_OK);
    assert_int_equal(next, GROUP_FIRST_ID + 1);
    assert_int_equal(count, 1);
    struct group group;
    assert_int_equal(group_get(&w->txn, GROUP_FIRST_ID, &group), ERR_OK);
    assert_int_equal(group_get(&w->txn, GROUP_FIRST_ID + 1, &group), ERR_NOT_FOUND);
    uint64_t still;
    assert_int_equal(setting_u64(&w->txn, SETTING_GROUPS, &still), ERR_OK);
    assert_int_equal(still, wanted);
    check_digest(w);
    world_free(from);
}

/* A tree with one of each kind; its session and the ephemeral node do not travel. */
static void grow_tree(struct world *w)
{
    struct tree_client client = open_session(w);
    struct tree_op ops[] = {op_create("/a", "data"), op_create("/a/n-", ""), op_create("/a/e", ""),
                            op_create("/a/c", ""), op_create("/a/t", "")};
    ops[1].sequential = true;
    ops[2].node_kind = TREE_EPHEMERAL;
    ops[3].node_kind = TREE_CONTAINER;
    ops[4].node_kind = TREE_TTL;
    ops[4].ttl_ms = 5;
    assert_int_equal(do_ops(w, &client, ops, 5), TREE_OK);
    assert_int_equal(do_op(w, op_set("/a", "more", -1)), TREE_OK);
    assert_int_equal(do_op(w, op_set("/zookeeper", "x", -1)), TREE_OK);
}

static void a_tree_comes_with_its_stats_and_without_sessions(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    from->index = 1000000;
    grow_tree(from);
    struct tree_client client = open_session(w);
    make(w, "/old", "");
    restore(w, from, 5);
    assert_children(w, "/", "a zookeeper");
    assert_children(w, "/a", "c n-0000000000 t");
    assert_counts(w);
    struct tree_stat before = stat_at(from, "/a");
    struct tree_stat after = stat_at(w, "/a");
    assert_int_equal(after.children, before.children - 1);
    assert_int_equal(after.cversion, before.cversion + 1); /* as if it had been deleted */
    after.children = before.children;
    after.cversion = before.cversion;
    assert_memory_equal(&after, &before, sizeof(after));
    assert_int_equal(do_op_as(w, &client, op_create("/x", "")), TREE_SESSION_EXPIRED);
    struct tree_op next = op_create("/a/n-", "");
    next.sequential = true;
    assert_int_equal(do_op(w, next), TREE_OK);
    assert_true(bytes_eq_str(answers.done[0].path, "/a/n-0000000004"));
    check_digest(w);
    world_free(from);
}

static uint64_t zxid_now(struct world *w)
{
    uint64_t zxid = 0;
    assert_int_equal(tree_zxid(&w->txn, w->index, &zxid), ERR_OK);
    return zxid;
}

/* The backup's last entry has the number that the first one after the restore gets. */
static void a_join_and_the_history_go_on(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    struct shared_config_history history;
    char key[16];
    for (int i = 0; i < SHARED_CONFIG_STEP_KEYS + 10; i++) {
        (void)snprintf(key, sizeof(key), "c/%04d", i);
        put(from, key, "1");
    }
    assert_int_equal(shared_config_begin_encode(str("c/"), SHARED_CONFIG_KEEP_KEYS, &from->body),
                     ERR_OK);
    assert_int_equal(world_run(from, SHARED_CONFIG_CMD_BEGIN), ERR_OK);
    from->index = 5000;
    uint64_t last = put(from, "c/0000", "2");
    restore(w, from, 1);
    assert_false(exists(w, "/c/1009"));
    w->index = last - 1;
    put(w, "c/0000", "3");
    assert_int_equal(shared_config_history_get(&w->txn, &history), ERR_OK);
    assert_int_equal(history.last, 2);
    do {
        assert_int_equal(gc_step_encode(GC_ROWS, &w->body), ERR_OK);
        assert_int_equal(world_run(w, GC_CMD_STEP), ERR_OK);
    } while (w->result.result.value != 0);
    assert_data(w, "/c/0000", "3");
    assert_data(w, "/c/1009", "1");
    check_digest(w);
    world_free(from);
}

static void no_zxid_goes_back(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    put(from, "no", "tree");
    put(w, "a", "b");
    assert_int_equal(tree_seen_encode(5000, &w->body), ERR_OK);
    assert_int_equal(world_run(w, TREE_CMD_SEEN), ERR_OK);
    assert_int_equal(zxid_now(w), 5000);
    restore(w, from, 5);
    assert_int_equal(zxid_now(w), 5000 + w->index - 2);
    clear_all(w);
    /* And what clients saw of the other cluster counts, even if it has no tree. */
    from->index = 70000;
    put(from, "no", "tree");
    restore(w, from, 6);
    assert_true(zxid_now(w) > 70000);
    world_free(from);
}

static void nothing_is_seen_before_the_commit(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    put(from, "a", "backup");
    add_service(from, "web", "web-1", 1);
    uint64_t index = put(w, "a", "live");
    struct restore_run run = {.id = 5};
    stage(w, from, &run);
    assert_int_equal(look(w, "a", "live"), index);
    assert_int_equal(world_changes(w, TABLE_KV), 0);
    struct registry_service service;
    assert_int_equal(registry_service_get(&w->txn, str("web"), &service), ERR_NOT_FOUND);
    index = put(w, "a", "later"); /* and writes go on */
    assert_int_equal(look(w, "a", "later"), index);
    check_digest(w);
    commit(w, &run);
    look(w, "a", "backup");
    world_free(from);
}

static void one_that_is_given_up_leaves_nothing(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    put(from, "a", "backup");
    put(w, "a", "live");
    size_t rows = table_mem_count(w->mem);
    struct restore_run run = {.id = 5};
    stage(w, from, &run);
    assert_int_equal(clear_some(w), ERR_CONFLICT);
    assert_int_equal(restore_give_up_encode(5, 0, &w->body), ERR_OK);
    assert_int_equal(world_run(w, RESTORE_CMD_GIVE_UP), ERR_CONFLICT); /* it has gone on */
    assert_int_equal(restore_give_up_encode(5, run.number, &w->body), ERR_OK);
    assert_int_equal(world_run(w, RESTORE_CMD_GIVE_UP), ERR_OK);
    assert_int_equal(restore_commit_encode(5, run.number, &w->body), ERR_OK);
    assert_int_equal(world_run(w, RESTORE_CMD_COMMIT), ERR_CONFLICT);
    assert_string_equal(w->result.result.reason, "the restore was aborted");
    clear_all(w);
    look(w, "a", "live");
    assert_int_equal(table_mem_count(w->mem), rows + 1); /* its own */
    world_free(from);
}

static void two_at_once_are_refused_until_all_is_clear(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    put(from, "a", "1");
    put(w, "b", "2");
    struct restore_run run = {.id = 5};
    stage(w, from, &run);
    assert_int_equal(restore_begin_encode(6, &w->body), ERR_OK);
    assert_int_equal(world_run(w, RESTORE_CMD_BEGIN), ERR_EXISTS);
    commit(w, &run);
    struct restore_run other = {.id = 6};
    struct restore_rows none;
    restore_rows_init(&none, &APP_MACHINE);
    assert_int_equal(say(w, &other, &none), RESTORE_PAUSE);
    clear_all(w);
    assert_int_equal(say(w, &other, &none), RESTORE_READ);
    assert_int_equal(restore_commit_encode(5, 1, &w->body), ERR_OK);
    assert_int_equal(world_run(w, RESTORE_CMD_COMMIT), ERR_EXISTS);
    restore_rows_done(&none);
    world_free(from);
}

static void what_is_said_twice_happens_once(void **state)
{
    struct world *w = *state;
    struct kv_put kv = {.key = str("a"), .value = str("1")};
    struct restore_rows rows;
    restore_rows_init(&rows, &APP_MACHINE);
    assert_int_equal(kv_put_encode(&kv, &rows.body), ERR_OK);
    struct writer writer = writer_of(&rows.commands);
    write_u16(&writer, KV_CMD_PUT);
    write_blob(&writer, buf_bytes(&rows.body));
    struct restore_run run = {.id = 5};
    assert_int_equal(restore_run_told(&run, ERR_UNKNOWN, NULL), RESTORE_PAUSE);
    assert_int_equal(say(w, &run, &rows), RESTORE_READ);
    struct restore_run again = {.id = 5};
    assert_int_equal(say(w, &again, &rows), RESTORE_READ);
    restore_run_rows(&run, true);
    again = run;
    assert_int_equal(say(w, &run, &rows), RESTORE_READ);
    struct table_digest before = world_digest(w);
    assert_int_equal(say(w, &again, &rows), RESTORE_READ);
    assert_int_equal(again.number, run.number);
    restore_run_rows(&run, false);
    again = run;
    assert_int_equal(say(w, &run, &rows), RESTORE_END);
    uint64_t index = w->index;
    put(w, "a", "later");
    assert_int_equal(say(w, &again, &rows), RESTORE_END);
    assert_int_equal(again.index, index);
    assert_false(w->replaced);
    look(w, "a", "later");
    assert_true(before.low != world_digest(w).low);
    restore_rows_done(&rows);
}

static void a_commit_that_nobody_remembers_is_in_doubt(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    struct restore_rows rows;
    restore_rows_init(&rows, &APP_MACHINE);
    struct restore_run unheard = {.id = 5};
    stage(w, from, &unheard);
    struct restore_run heard = unheard;
    struct restore_run late = unheard;
    assert_int_equal(restore_run_told(&unheard, ERR_UNKNOWN, NULL), RESTORE_PAUSE);
    assert_int_equal(say(w, &heard, &rows), RESTORE_END);
    assert_false(heard.doubt);
    /* No leader is heard of afterwards: that takes nothing back. */
    assert_int_equal(restore_run_told(&unheard, ERR_NO_LEADER, NULL), RESTORE_PAUSE);
    assert_true(unheard.doubt);
    clear_all(w);
    restore(w, from, 6);
    assert_int_equal(say(w, &unheard, &rows), RESTORE_FAIL);
    assert_true(unheard.doubt);
    assert_int_equal(say(w, &late, &rows), RESTORE_FAIL);
    assert_false(late.doubt); /* this was its first commit */
    restore_rows_done(&rows);
    world_free(from);
}

static void a_row_that_is_refused_ends_it_with_the_reason(void **state)
{
    struct world *w = *state;
    struct registry_check check = {.node = 1,
                                   .id = str("c"),
                                   .instance_id = str("nobody"),
                                   .type = REGISTRY_CHECK_NONE,
                                   .status = REGISTRY_PASSING};
    struct restore_rows rows;
    restore_rows_init(&rows, &APP_MACHINE);
    assert_int_equal(registry_check_register_encode(&check, &rows.body), ERR_OK);
    struct writer writer = writer_of(&rows.commands);
    write_u16(&writer, REGISTRY_CMD_CHECK_REGISTER);
    write_blob(&writer, buf_bytes(&rows.body));
    struct restore_run run = {.id = 5};
    assert_int_equal(say(w, &run, &rows), RESTORE_READ);
    restore_run_rows(&run, true);
    assert_int_equal(say(w, &run, &rows), RESTORE_SAY);
    assert_int_equal(say(w, &run, &rows), RESTORE_FAIL);
    assert_string_equal(w->result.result.reason, "no service has this id: \"nobody\"");
    clear_all(w);
    restore_rows_done(&rows);
}

static void only_rows_are_made(void **state)
{
    struct world *w = *state;
    struct kv_delete del = {.key = str("a")};
    struct restore_rows rows;
    restore_rows_init(&rows, &APP_MACHINE);
    assert_int_equal(kv_delete_encode(&del, &rows.body), ERR_OK);
    struct writer writer = writer_of(&rows.commands);
    write_u16(&writer, KV_CMD_DELETE);
    write_blob(&writer, buf_bytes(&rows.body));
    struct restore_run run = {.id = 5};
    assert_int_equal(say(w, &run, &rows), RESTORE_READ);
    restore_run_rows(&run, true);
    assert_int_equal(say(w, &run, &rows), RESTORE_SAY);
    assert_int_equal(say(w, &run, &rows), RESTORE_FAIL);
    restore_rows_done(&rows);
}

static void commit_wants_all_rows(void **state)
{
    struct world *w = *state;
    assert_int_equal(restore_begin_encode(5, &w->body), ERR_OK);
    assert_int_equal(world_run(w, RESTORE_CMD_BEGIN), ERR_OK);
    assert_int_equal(restore_commit_encode(5, 1, &w->body), ERR_OK);
    assert_int_equal(world_run(w, RESTORE_CMD_COMMIT), ERR_INCOMPLETE);
    assert_int_equal(restore_rows_encode(5, 1, (struct bytes){NULL, 0}, &w->body), ERR_OK);
    assert_int_equal(world_run(w, RESTORE_CMD_ROWS), ERR_OK);
    assert_int_equal(w->result.result.value, 0); /* 0 is wanted */
}

/* Two routes that match alike: the older one counts, also when its id is the later one. */
static void routes_keep_their_order(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    add_route(from, "z", "old");
    add_route(from, "a", "new");
    restore(w, from, 5);
    add_route(w, "0", "newest");
    struct traffic_table *table = NULL;
    struct traffic_match match;
    assert_int_equal(traffic_table_build(&w->txn, &table), ERR_OK);
    assert_true(traffic_table_match(table, &(struct traffic_ask){.path = str("/")}, &match));
    assert_true(bytes_eq_str(match.rule->to[0].service->name, "old"));
    traffic_table_free(table);
    world_free(from);
}

/* The backup of a state that was restored lies on the other side. */
static void a_restored_state_is_backed_up_and_restored_again(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    struct world *third = world_new();
    put(from, "a", "1");
    put(w, "b", "old");
    restore(w, from, 5); /* what was the state is not cleared yet: it must not travel */
    restore(third, w, 6);
    look(third, "a", "1");
    look(third, "b", NULL);
    clear_all(w);
    put(w, "b", "new");
    restore(from, w, 7);
    clear_all(from);
    restore(from, w, 8);
    look(from, "b", "new");
    look(from, "a", "1");
    check_digest(from);
    world_free(third);
    world_free(from);
}

/* Registering again what is there already is no change, also right after a restore. */
static void what_changes_nothing_bumps_no_index(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    add_service(from, "web", "web-1", 1);
    add_route(from, "r", "web");
    uint64_t index = restore(w, from, 5);
    add_service(w, "web", "web-1", 1);
    assert_int_equal(w->change_count, 0);
    add_route(w, "r", "web");
    assert_int_equal(w->change_count, 0);
    uint64_t now = 0;
    assert_int_equal(registry_index_of_service(&w->txn, str("web"), &now), ERR_OK);
    assert_int_equal(now, index);
    world_free(from);
}

static void compare_and_set_uses_the_index_that_was_told(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    put(from, "a", "1");
    put(w, "a", "0");
    uint64_t index = restore(w, from, 5);
    struct kv_put cas = {.key = str("a"), .value = str("2"), .has_cas = true, .cas = index};
    assert_int_equal(kv_put_encode(&cas, &w->body), ERR_OK);
    assert_int_equal(world_run(w, KV_CMD_PUT), ERR_OK);
    assert_int_equal(w->result.result.value, 1);
    world_free(from);
}

/* ---- indices --------------------------------------------------------------------------------- */

enum {
    KEYS = 6,
    THINGS = KEYS + 4
};

/* What blocking queries would compare: of each key, a prefix, two services, and all of them. */
static void indices(struct world *w, uint64_t ret_index[THINGS])
{
    char key[16];
    for (int i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof(key), "k/%d", i);
        assert_int_equal(kv_index_of_key(&w->txn, str(key), &ret_index[i]), ERR_OK);
    }
    struct kv_highest *run = mem_alloc(sizeof(*run)); /* too large for the stack */
    assert_int_equal(kv_index_of_prefix(&w->txn, str("k/"), run), ERR_OK);
    ret_index[KEYS] = run->highest;
    mem_free(run);
    assert_int_equal(registry_index_of_service(&w->txn, str("s0"), &ret_index[KEYS + 1]), ERR_OK);
    assert_int_equal(registry_index_of_service(&w->txn, str("s1"), &ret_index[KEYS + 2]), ERR_OK);
    assert_int_equal(registry_index_of_all_services(&w->txn, &ret_index[KEYS + 3]), ERR_OK);
}

static void change_something(struct world *w, struct rnd *rnd)
{
    char name[16];
    (void)snprintf(name, sizeof(name), "k/%d", (int)rnd_below(rnd, KEYS));
    switch (rnd_below(rnd, 4)) {
    case 0:
        delete (w, name);
        break;
    case 1:
        add_service(w, rnd_below(rnd, 2) == 0 ? "s0" : "s1", "i", 1);
        break;
    case 2:
        assert_int_equal(registry_deregister_encode(1, str("i"), &w->body), ERR_OK);
        (void)world_run(w, REGISTRY_CMD_SERVICE_DEREGISTER);
        break;
    default:
        put(w, name, rnd_below(rnd, 2) == 0 ? "x" : "y");
    }
}

static void check_forward(struct world *w, uint64_t seen[THINGS])
{
    uint64_t now[THINGS];
    indices(w, now);
    for (int i = 0; i < THINGS; i++) {
        assert_true(now[i] >= seen[i]);
        assert_true(now[i] <= w->index);
    }
    memcpy(seen, now, sizeof(now));
}

static void indices_never_go_back_and_a_restore_wakes_everybody(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    struct rnd rnd;
    uint64_t seen[THINGS] = {0};
    rnd_init(&rnd, 11);
    for (uint64_t round = 1; round <= 60; round++) {
        for (size_t i = rnd_below(&rnd, 30); i > 0; i--) {
            change_something(from, &rnd);
        }
        struct restore_run run = {.id = round};
        stage(w, from, &run);
        for (size_t i = rnd_below(&rnd, 10); i > 0; i--) {
            change_something(w, &rnd);
            check_forward(w, seen);
        }
        commit(w, &run);
        check_forward(w, seen);
        for (int i = 0; i < THINGS; i++) {
            assert_int_equal(seen[i], w->index);
        }
        clear_all(w);
        check_forward(w, seen);
        check_digest(w);
    }
    world_free(from);
}

/* ---- damaged rows ---------------------------------------------------------------------------- */

static void rows_that_no_command_writes_are_refused(void **state)
{
    (void)state;

    static const enum table_id tables[] = {TABLE_KV, TABLE_SETTINGS, TABLE_INSTANCES, TABLE_CHECKS,
                                           TABLE_ROUTES};
    struct restore_rows rows;
    restore_rows_init(&rows, &APP_MACHINE);
    for (size_t i = 0; i < sizeof(tables) / sizeof(tables[0]); i++) {
        assert_int_equal(restore_rows_add(&rows, tables[i], str("key"), str("\001rubbish")),
                         ERR_CORRUPT);
        assert_int_equal(restore_rows_add(&rows, tables[i], str("key"), (struct bytes){NULL, 0}),
                         ERR_CORRUPT);
    }
    assert_int_equal(rows.commands.len, 0);
    restore_rows_done(&rows);
}

static uint64_t acquire(struct world *w, uint8_t session, const char *key)
{
    const struct lock_claim claim = {.session = {{[7] = session}}, .key = str(key)};
    assert_int_equal(lock_claim_encode(&claim, &w->body), ERR_OK);
    assert_int_equal(world_run(w, LOCK_CMD_ACQUIRE), ERR_OK);
    return w->result.result.value;
}

static void end_lock_session(struct world *w, uint8_t session)
{
    assert_int_equal(lock_end_encode(session, 0, &w->body), ERR_OK);
    assert_int_equal(world_run(w, LOCK_CMD_END), ERR_OK);
}

static void locks_come_with_their_sessions_and_delays(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    for (uint8_t i = 1; i <= 3; i++) {
        const struct lock_session session = {
            .id = {{[7] = i}}, .node = 1, .delay_ns = i == 2 ? CLK_S(60) : 0};
        assert_int_equal(lock_create_encode(&session, &from->body), ERR_OK);
        assert_int_equal(world_run(from, LOCK_CMD_CREATE), ERR_OK);
    }
    assert_int_equal(acquire(from, 1, "held"), LOCK_DONE);
    assert_int_equal(acquire(from, 2, "delayed"), LOCK_DONE);
    end_lock_session(from, 2);
    restore(w, from, 5);
    assert_int_equal(acquire(w, 3, "held"), LOCK_NOT_YOURS);
    assert_int_equal(acquire(w, 3, "delayed"), LOCK_DELAYED);
    end_lock_session(w, 1);
    assert_int_equal(acquire(w, 3, "held"), LOCK_DONE);
    world_free(from);
}

static void outside_nodes_keep_their_numbers(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    struct member member;
    uint32_t next = 0;
    const struct external_node_node node = {.node = REGISTRY_OUTSIDE_FIRST + 7, .name = str("far")};
    assert_int_equal(external_node_encode(&node, &from->body), ERR_OK);
    assert_int_equal(world_run(from, EXTERNAL_NODE_CMD_AGAIN), ERR_OK);
    restore(w, from, 5);
    assert_int_equal(external_node_any_find(&w->txn, str("FAR"), &member), ERR_OK);
    assert_int_equal(member.node, node.node);
    assert_int_equal(external_node_next_number(&w->txn, &next), ERR_OK);
    assert_int_equal(next, node.node + 1);
    world_free(from);
}

static void restore_sparing(struct world *w, struct world *from)
{
    struct restore_run run = {.id = 5, .commit = RESTORE_CMD_COMMIT_SPARING};
    stage(w, from, &run);
    commit(w, &run);
    check_digest(w);
    world_free(from);
}

static void add_check(struct world *w, uint32_t node, enum registry_status status)
{
    const struct registry_check check = {.node = node,
                                         .id = LOCK_NODE_CHECK,
                                         .name = str("beat"),
                                         .type = REGISTRY_CHECK_TTL,
                                         .status = status,
                                         .def = {.ttl_ms = 8000}};
    assert_int_equal(registry_check_register_encode(&check, &w->body), ERR_OK);
    assert_int_equal(world_run(w, REGISTRY_CMD_CHECK_REGISTER), ERR_OK);
}

static void a_check_that_stays_has_its_status_and_not_the_backups(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    struct world *both[] = {w, from};
    struct registry_check check;
    const struct external_node_node agent = {.node = REGISTRY_OUTSIDE_FIRST + 7,
                                             .name = str("agent")};
    for (size_t i = 0; i < 2; i++) {
        add_member(both[i], 1, "one");
        add_check(both[i], 1, i == 0 ? REGISTRY_PASSING : REGISTRY_CRITICAL);
        assert_int_equal(external_node_encode(&agent, &both[i]->body), ERR_OK);
        assert_int_equal(world_run(both[i], EXTERNAL_NODE_CMD_AGAIN), ERR_OK);
        add_check(both[i], agent.node, i == 0 ? REGISTRY_CRITICAL : REGISTRY_PASSING);
    }
    restore_sparing(w, from);
    assert_int_equal(registry_check_get(&w->txn, agent.node, LOCK_NODE_CHECK, &check), ERR_OK);
    assert_int_equal(check.status, REGISTRY_CRITICAL);
    assert_int_equal(registry_check_get(&w->txn, 1, LOCK_NODE_CHECK, &check), ERR_OK);
    assert_int_equal(check.status, REGISTRY_PASSING);
}

static void a_members_service_stays_though_the_backup_says_ap(void **state)
{
    struct world *w = *state;
    struct world *from = world_new();
    struct registry_instance instance;
    struct registry_check check;
    add_member(w, 1, "one");
    add_service(w, "web", "web-1", 1);
    assert_int_equal(registry_mode_encode(str("web"), REGISTRY_AP, &from->body), ERR_OK);
    assert_int_equal(world_run(from, REGISTRY_CMD_MODE), ERR_OK);
    restore_sparing(w, from);
    assert_int_equal(registry_instance_on(&w->txn, 1, str("web-1"), &instance), ERR_OK);
    assert_int_equal(registry_check_get(&w->txn, 1, str("service:web-1"), &check), ERR_OK);
}

/* Returns how many of its items were left out. */
static uint64_t merge(struct world *w, struct bytes list)
{
    struct restore_run run = {.id = 5, .commit = RESTORE_CMD_MERGE};
    struct restore_rows rows;
    struct reader told;
    restore_rows_init(&rows, &APP_MACHINE);
    assert_int_equal(say(w, &run, &rows), RESTORE_READ);
    for (uint64_t number = 0; list.len > 0; number++) {
        size_t len = list.len < RESTORE_PIECE_MAX ? list.len : RESTORE_PIECE_MAX;
        assert_int_equal(restore_piece_encode(number, bytes_of(list.data, len), &rows.commands),
                         ERR_OK);
        rows.count = 1;
        send_rows(w, &run, &rows);
        list = bytes_from(list, len);
    }
    restore_run_rows(&run, false);
    restore_rows_done(&rows);
    commit(w, &run);
    return restore_reply_open(w->result.reply, &told);
}

static void the_callers_token_stays_among_more_than_there_is_room_for(void **state)
{
    struct world *w = *state;
    const struct access_id caller = {{1}};
    struct restore_item item = {RESTORE_CALLER, .body = bytes_of(caller.bytes, ACCESS_ID_BYTES)};
    struct buf list;
    struct buf body;
    buf_init(&list, RESTORE_ITEMS_BYTES_MAX);
    buf_init(&body, RESTORE_ITEM_MAX);
    ask_who_calls(w, 1);
    assert_int_equal(restore_item_add(&item, &list), ERR_OK);
    for (uint32_t i = 0; i < ACCESS_TOKENS_MAX; i++) {
        struct access_object token = {.kind = ACCESS_TOKEN, .id = {{2}}, .secret = {2}};
        char id[ACCESS_ID_TEXT];
        put_u32_be(token.id.bytes + 1, i);
        put_u32_be(token.secret + 1, i);
        access_id_text(&token.id, id);
        buf_clear(&body);
        assert_int_equal(access_put_encode(ACCESS_AGAIN, &token, &body), ERR_OK);
        item = (struct restore_item){RESTORE_ACCESS, str(id), .body = buf_bytes(&body)};
        assert_int_equal(restore_item_add(&item, &list), ERR_OK);
    }
    uint64_t left_out = merge(w, buf_bytes(&list));
    buf_done(&list);
    buf_done(&body);
    assert_true(rules(w, 1));
    assert_int_equal(left_out, 2); /* for it, and for the anonymous one */
}

static void a_merge_that_would_remove_too_much_is_refused(void **state)
{
    struct world *w = *state;
    struct restore_run run = {.id = 5, .commit = RESTORE_CMD_MERGE};
    struct restore_rows none;
    struct member member;
    for (uint32_t i = 0; i <= RESTORE_REPLACED_MAX; i++) {
        char name[TEXT_U64_MAX];
        const struct external_node_node node = {.node = REGISTRY_OUTSIDE_FIRST + i,
                                                .name = text_u64(i, name)};
        assert_int_equal(external_node_encode(&node, &w->body), ERR_OK);
        assert_int_equal(world_run(w, EXTERNAL_NODE_CMD_AGAIN), ERR_OK);
    }
    restore_rows_init(&none, &APP_MACHINE);
    assert_int_equal(say(w, &run, &none), RESTORE_READ);
    restore_run_rows(&run, false);
    assert_int_equal(say(w, &run, &none), RESTORE_FAIL);
    assert_int_equal(w->result.result.err, ERR_TOO_LARGE);
    assert_int_equal(external_node_any_find(&w->txn, str("0"), &member), ERR_OK);
    restore_rows_done(&none);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WORLD_TEST(state_becomes_that_of_the_backup),
        WORLD_TEST(what_belongs_to_the_cluster_stays),
        WORLD_TEST(tokens_are_those_of_the_backup),
        WORLD_TEST(a_backup_from_before_tokens_does_not_open_the_cluster),
        WORLD_TEST(the_first_service_overtakes_a_strangers_token_and_restore),
        WORLD_TEST(the_first_token_overtakes_who_was_let_in_without_one),
        WORLD_TEST(a_commit_is_not_refused_for_the_tokens_that_it_has_brought),
        WORLD_TEST(a_backups_volume_deletions_are_kept_unless_the_directory_is_in_use),
        WORLD_TEST(anonymous_volumes_stay_and_return_to_the_backups_instances),
        WORLD_TEST(data_groups_stay),
        WORLD_TEST(a_tree_comes_with_its_stats_and_without_sessions),
        WORLD_TEST(a_join_and_the_history_go_on),
        WORLD_TEST(locks_come_with_their_sessions_and_delays),
        WORLD_TEST(outside_nodes_keep_their_numbers),
        WORLD_TEST(a_check_that_stays_has_its_status_and_not_the_backups),
        WORLD_TEST(a_members_service_stays_though_the_backup_says_ap),
        WORLD_TEST(the_callers_token_stays_among_more_than_there_is_room_for),
        WORLD_TEST(a_merge_that_would_remove_too_much_is_refused),
        WORLD_TEST(no_zxid_goes_back),
        WORLD_TEST(nothing_is_seen_before_the_commit),
        WORLD_TEST(one_that_is_given_up_leaves_nothing),
        WORLD_TEST(two_at_once_are_refused_until_all_is_clear),
        WORLD_TEST(what_is_said_twice_happens_once),
        WORLD_TEST(a_commit_that_nobody_remembers_is_in_doubt),
        WORLD_TEST(a_row_that_is_refused_ends_it_with_the_reason),
        WORLD_TEST(only_rows_are_made),
        WORLD_TEST(commit_wants_all_rows),
        WORLD_TEST(routes_keep_their_order),
        WORLD_TEST(a_restored_state_is_backed_up_and_restored_again),
        WORLD_TEST(what_changes_nothing_bumps_no_index),
        WORLD_TEST(compare_and_set_uses_the_index_that_was_told),
        WORLD_TEST(indices_never_go_back_and_a_restore_wakes_everybody),
        cmocka_unit_test(rows_that_no_command_writes_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
