/* Tests of core/shared_config: keys and znodes under a shared prefix are one, whoever writes. */
#include "gc/gc.h"
#include "level/level.h"
#include "rnd/rnd.h"
#include "shared_config/shared_config.h"
#include "tree_test.h"

#include <stdio.h>

#define OK(call) assert_int_equal((call), ERR_OK)

static struct bytes str(const char *text)
{
    return bytes_of_str(text);
}

/* ---- doing ----------------------------------------------------------------------------------- */

static enum err share_prefix(struct world *w, const char *prefix,
                             enum shared_config_conflict_rule keep)
{
    OK(shared_config_begin_encode(str(prefix), keep, &w->body));
    return world_run(w, SHARED_CONFIG_CMD_BEGIN);
}

static enum err run_prefix_command(struct world *w, uint16_t kind, const char *prefix)
{
    OK(shared_config_prefix_encode(str(prefix), &w->body));
    return world_run(w, kind);
}

static struct world *shared_world(void **state)
{
    OK(share_prefix(*state, "c/", SHARED_CONFIG_KEEP_NEWER));
    return *state;
}

static enum err put_key(struct world *w, const char *key, const char *value)
{
    OK(kv_put_encode(&(struct kv_put){.key = str(key), .value = str(value)}, &w->body));
    return world_run(w, KV_CMD_PUT);
}

static enum err delete_key(struct world *w, const char *key)
{
    OK(kv_delete_encode(&(struct kv_delete){.key = str(key)}, &w->body));
    return world_run(w, KV_CMD_DELETE);
}

static enum err remove_tree(struct world *w, const char *prefix)
{
    OK(kv_remove_tree_encode(str(prefix), KV_AT_ONCE, &w->body));
    return world_run(w, KV_CMD_REMOVE_TREE);
}

static bool run_gc_step(struct world *w)
{
    OK(gc_step_encode(GC_ROWS, &w->body));
    OK(world_run(w, GC_CMD_STEP));
    return w->result.result.value != 0;
}

static enum tree_refusal set_acl(struct world *w, const char *path, uint32_t perms)
{
    struct buf acl;
    buf_init(&acl, 100);
    OK(tree_acl_add(&acl, perms | TREE_ADMIN, &(struct tree_id){str("world"), str("anyone")}));
    enum tree_refusal refusal = do_op(
        w, (struct tree_op){
               .kind = TREE_OP_SET_ACL, .path = str(path), .acl = buf_bytes(&acl), .version = -1});
    buf_done(&acl);
    return refusal;
}

/* pairs: key, value, ..., NULL; a value NULL deletes. label NULL: a change, else a release. */
static enum err write_all(struct world *w, const char *prefix, const char *label,
                          const char *const *pairs)
{
    struct buf items;
    buf_init(&items, SHARED_CONFIG_STEP_BYTES);
    for (; pairs[0] != NULL; pairs += 2) {
        struct shared_config_value value = {pairs[1] != NULL, 0,
                                            str(pairs[1] != NULL ? pairs[1] : "")};
        OK(shared_config_key_write_append(
            &(struct shared_config_key_write){.key = str(pairs[0]), .value = value}, &items));
    }
    struct shared_config_canary_release release = {.prefix = str(prefix),
                                                   .items = buf_bytes(&items)};
    release.label = str(label != NULL ? label : "");
    OK(label != NULL
           ? shared_config_release_encode(&release, &w->body)
           : shared_config_key_writes_encode(SHARED_CONFIG_BY_SET, release.items, &w->body));
    buf_done(&items);
    return world_run(w, label != NULL ? SHARED_CONFIG_CMD_RELEASE : SHARED_CONFIG_CMD_CHANGE);
}

#define CHANGE(w, ...) write_all(w, "", NULL, (const char *const[]){__VA_ARGS__, NULL})
#define RELEASE(w, prefix, label, ...)                                                             \
    write_all(w, prefix, label, (const char *const[]){__VA_ARGS__, NULL})

/* addresses: a list of blobs. */
static enum err set_readers(struct world *w, const char *prefix, uint32_t revision,
                            const char *addresses)
{
    OK(shared_config_readers_encode(str(prefix), revision, str(addresses), &w->body));
    return world_run(w, SHARED_CONFIG_CMD_READERS);
}

/* ---- seeing ---------------------------------------------------------------------------------- */

static void assert_key(struct world *w, const char *key, const char *value)
{
    struct kv_record record;
    assert_int_equal(kv_get(&w->txn, str(key), &record), value != NULL ? ERR_OK : ERR_NOT_FOUND);
    assert_true(value == NULL || bytes_eq_str(record.value, value));
}

static enum err count_difference(void *context,
                                 const struct shared_config_key_znode_diff *difference)
{
    size_t *counts = context;
    counts[0]++;
    counts[difference->kind]++;
    return ERR_OK;
}

static size_t count_differences(struct world *w, enum shared_config_diff_kind gap)
{
    size_t counts[SHARED_CONFIG_CONFLICT + 1] = {0};
    OK(shared_config_each_difference(&w->txn, str("c/"), count_difference, counts));
    return counts[gap];
}

static uint64_t latest_version(struct world *w)
{
    struct shared_config_history history;
    OK(shared_config_history_get(&w->txn, &history));
    return history.last;
}

static size_t count_reported_changes(const struct world *w)
{
    return world_changes(w, TABLE_KV) + world_changes(w, TABLE_ZNODES);
}

static enum err print_event(void *context, const struct shared_config_history_entry *event)
{
    struct bytes none = BYTES_LITERAL("-");
    return buf_printf(context, "%llu/%d %.*s %.*s>%.*s; ", (unsigned long long)event->version,
                      (int)event->origin, BYTES_PRINT(event->key),
                      BYTES_PRINT(event->before.exists ? event->before.data : none),
                      BYTES_PRINT(event->after.exists ? event->after.data : none));
}

static void assert_history(struct world *w, const char *expected)
{
    char text[512];
    struct buf seen;
    buf_init(&seen, sizeof(text) - 1);
    OK(shared_config_each_event(&w->txn, str(""), print_event, &seen));
    OK(bytes_to_cstr(buf_bytes(&seen), text, sizeof(text)));
    buf_done(&seen);
    assert_string_equal(text, expected);
}

static struct bytes fixed_reader_address(void *context)
{
    return *(const struct bytes *)context;
}

struct observed_view {
    uint64_t index; /* as a blocking query compares it */
    struct tree_stat stat;
};

/* Both views show this value to that reader. */
static struct observed_view assert_sees(struct world *w, const char *reader, const char *path,
                                        const char *value)
{
    struct bytes address = str(reader);
    struct shared_config_ask query = {
        .name = str(path + 1), .address = fixed_reader_address, .context = &address};
    struct shared_config_view view;
    struct kv_record record;
    struct tree_node node;
    OK(kv_get(&w->txn, query.name, &record));
    OK(shared_config_view_get(&w->txn, &query, &view));
    uint64_t index = record.modify_index > view.index ? record.modify_index : view.index;
    shared_config_view_key(&view, query.name, &record);
    assert_true(bytes_eq_str(record.value, value));
    query.name = str(path);
    OK(tree_get(&w->txn, query.name, &node));
    OK(shared_config_overlay_znode(&w->txn, &query, &node));
    assert_true(bytes_eq_str(node.data, value));
    assert_int_equal(node.stat.data_length, strlen(value));
    return (struct observed_view){index, node.stat};
}

/* ---- both views ------------------------------------------------------------------------------ */

static void only_keys_under_a_shared_prefix_are_shared(void **state)
{
    struct world *w = *state;
    OK(put_key(w, "c/before", "1"));
    assert_false(exists(w, "/c"));
    OK(delete_key(w, "c/before"));
    OK(share_prefix(w, "c/", SHARED_CONFIG_KEEP_NEWER));
    OK(put_key(w, "c2/a", "1"));
    OK(put_key(w, "c", "1"));
    OK(put_key(w, "c/folder/", "1"));
    OK(put_key(w, "c/a//b", "1"));
    assert_children(w, "/", "zookeeper");
    make(w, "/c", "root");
    assert_key(w, "c", "1");
    OK(put_key(w, "c/a", "1"));
    OK(run_prefix_command(w, SHARED_CONFIG_CMD_END, "c/"));
    OK(put_key(w, "c/a", "2"));
    assert_data(w, "/c/a", "1");
    assert_int_equal(run_prefix_command(w, SHARED_CONFIG_CMD_END, "c/"), ERR_NOT_FOUND);
}

static void prefixes_are_folders_that_do_not_overlap(void **state)
{
    struct world *w = shared_world(state);
    const char *const bad[] = {"", "/", "d", "/d/", "d//", "d/../", "zookeeper/", "zookeeper/q/"};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_int_equal(share_prefix(w, bad[i], SHARED_CONFIG_KEEP_KEYS), ERR_BAD_INPUT);
    }
    assert_int_equal(share_prefix(w, "c/d/", SHARED_CONFIG_KEEP_KEYS), ERR_CONFLICT);
    OK(share_prefix(w, "c/", SHARED_CONFIG_KEEP_KEYS));
    for (int i = 1; i <= SHARED_CONFIG_PREFIXES_MAX; i++) {
        char prefix[16];
        (void)snprintf(prefix, sizeof(prefix), "p%d/", i);
        assert_int_equal(share_prefix(w, prefix, SHARED_CONFIG_KEEP_KEYS),
                         i < SHARED_CONFIG_PREFIXES_MAX ? ERR_OK : ERR_TOO_LARGE);
    }
}

static void a_write_is_in_both_views_at_its_entry(void **state)
{
    struct world *w = shared_world(state);
    OK(put_key(w, "c/app/db/url", "one"));
    assert_data(w, "/c/app/db/url", "one");
    assert_int_equal(stat_at(w, "/c/app/db/url").mzxid, w->index);
    assert_key(w, "c/app/db", NULL);
    assert_int_equal(do_op(w, op_set("/c/app/db/url", "two", 0)), TREE_OK);
    assert_key(w, "c/app/db/url", "two");
    assert_int_equal(world_changes(w, TABLE_KV), 1);
    assert_int_equal(do_op(w, op_delete("/c/app/db/url", 1)), TREE_OK);
    assert_key(w, "c/app/db/url", NULL);
    assert_history(w, "1/1 c/app/db/url ->one; 2/2 c/app/db/url one>two; 3/2 c/app/db/url two>-; ");
}

static void an_unchanged_value_triggers_no_watch(void **state)
{
    struct world *w = shared_world(state);
    OK(put_key(w, "c/a", "1"));
    OK(put_key(w, "c/a", "1"));
    assert_int_equal(count_reported_changes(w), 0);
    assert_int_equal(do_op(w, op_set("/c/a", "1", 0)), TREE_OK);
    assert_int_equal(answers.done[0].stat.version, 0);
    assert_int_equal(count_reported_changes(w), 0);
    OK(CHANGE(w, "c/a", "1"));
    assert_int_equal(count_reported_changes(w), 0);
    assert_int_equal(latest_version(w), 1);
    assert_int_equal(do_op(w, op_set("/c/a", "1", 7)), TREE_BAD_VERSION);
    make(w, "/other", "1");
    assert_int_equal(do_op(w, op_set("/other", "1", 0)), TREE_OK);
    assert_int_equal(count_reported_changes(w), 1);
}

static void flags_and_cas_apply_only_to_keys(void **state)
{
    struct world *w = shared_world(state);
    struct kv_record record;
    struct kv_put flagged = {.key = str("c/a"), .value = str("1"), .flags = 9, .has_cas = true};
    OK(kv_put_encode(&flagged, &w->body));
    OK(world_run(w, KV_CMD_PUT));
    flagged.cas = w->index;
    assert_int_equal(do_op(w, op_set("/c/a", "2", -1)), TREE_OK);
    OK(kv_put_encode(&flagged, &w->body));
    OK(world_run(w, KV_CMD_PUT));
    assert_int_equal(w->result.result.value, 0);
    assert_data(w, "/c/a", "2");
    OK(kv_get(&w->txn, str("c/a"), &record));
    assert_int_equal(record.flags, 9);
}

static void empty_nodes_are_folders_until_they_are_set(void **state)
{
    struct world *w = shared_world(state);
    make(w, "/c", "");
    make(w, "/c/a", "");
    assert_key(w, "c/a", NULL);
    assert_int_equal(do_op(w, op_set("/c/a", "", -1)), TREE_OK);
    assert_key(w, "c/a", "");
    OK(put_key(w, "c/a/b", "parent"));
    OK(put_key(w, "c/a/b/c/d", "leaf"));
    OK(delete_key(w, "c/a/b"));
    assert_data(w, "/c/a/b", "");
    OK(delete_key(w, "c/a/b/c/d"));
    assert_children(w, "/c/a", "");
    OK(delete_key(w, "c/a"));
    assert_children(w, "/c", "");
    assert_counts(w);
}

static void a_multi_is_one_version_or_none(void **state)
{
    struct world *w = shared_world(state);
    const struct tree_client anybody = {0};
    OK(put_key(w, "c/a", "1"));
    struct tree_op ops[] = {op_set("/c/a", "2", -1), op_create("/c/b", "3"),
                            op_set("/c/a", "4", -1), op_check("/c/none", -1)};
    assert_int_equal(do_ops(w, &anybody, ops, 4), TREE_NO_NODE);
    assert_key(w, "c/a", "1");
    assert_key(w, "c/b", NULL);
    assert_int_equal(do_ops(w, &anybody, ops, 3), TREE_OK);
    assert_history(w, "1/1 c/a ->1; 2/2 c/a 1>4; 2/2 c/b ->3; ");
}

static void znode_acls_apply_to_keys(void **state)
{
    struct world *w = shared_world(state);
    OK(CHANGE(w, "c/a", "1", "c/b", "2"));
    assert_int_equal(set_acl(w, "/c/b", TREE_READ), TREE_OK);
    assert_int_equal(put_key(w, "c/b", "3"), ERR_DENIED);
    assert_int_equal(CHANGE(w, "c/a", "3", "c/b", "3"), ERR_DENIED);
    assert_int_equal(w->change_count, 0);
    assert_key(w, "c/a", "1");
    assert_key(w, "c/b", "2");
    assert_int_equal(set_acl(w, "/c", TREE_READ), TREE_OK);
    assert_int_equal(put_key(w, "c/new/key", "3"), ERR_DENIED);
    assert_int_equal(remove_tree(w, ""), ERR_DENIED);
    assert_int_equal(set_acl(w, "/c/b", TREE_WRITE), TREE_OK);
    assert_int_equal(do_op(w, op_set("/c/b", "secret", -1)), TREE_OK);
    assert_key(w, "c/b", NULL);
    assert_int_equal(put_key(w, "c/b", "3"), ERR_DENIED);
    assert_history(w, "1/3 c/a ->1; 1/3 c/b ->2; 2/2 c/b 2>-; ");
}

static void ephemeral_and_ttl_znodes_are_not_keys(void **state)
{
    struct world *w = shared_world(state);
    struct tree_client client = open_session(w);
    struct tree_op op = op_create("/c/lock", "mine");
    make(w, "/c", "");
    op.node_kind = TREE_EPHEMERAL;
    assert_int_equal(do_op_as(w, &client, op), TREE_OK);
    assert_key(w, "c/lock", NULL);
    assert_int_equal(put_key(w, "c/lock", "1"), ERR_CONFLICT);
    assert_int_equal(put_key(w, "c/lock/below", "1"), ERR_CONFLICT);
    assert_int_equal(close_session(w, &client, TREE_AT_ONCE), TREE_OK);
    OK(put_key(w, "c/lock", "1"));
    op = op_create("/c/box", "full");
    op.node_kind = TREE_CONTAINER;
    assert_int_equal(do_op(w, op), TREE_OK);
    OK(put_key(w, "c/box/thing", "1"));
    OK(delete_key(w, "c/box/thing"));
    assert_key(w, "c/box", "full");
    OK(tree_reap_encode(str("/c/box"), &w->body));
    OK(world_run(w, TREE_CMD_REAP));
    assert_key(w, "c/box", NULL);
}

static void nodes_have_the_limits_of_keys(void **state)
{
    static uint8_t much[KV_VALUE_MAX + 1];
    struct world *w = shared_world(state);
    struct tree_op op = op_create("/c/a", "");
    make(w, "/c", "");
    op.data = bytes_of(much, sizeof(much));
    assert_int_equal(do_op(w, op), TREE_TOO_LARGE);
    op.data.len--;
    assert_int_equal(do_op(w, op), TREE_OK);
    op.kind = TREE_OP_SET;
    op.data.len++;
    assert_int_equal(do_op(w, op), TREE_TOO_LARGE);
    memset(much, 'x', sizeof(much));
    memcpy(much, "/c/", 3);
    op = op_create("", "1");
    op.path = bytes_of(much, 2 + KV_KEY_MAX);
    assert_int_equal(do_op(w, op), TREE_TOO_LARGE);
    op.path.len--;
    assert_int_equal(do_op(w, op), TREE_OK);
    assert_int_equal(count_differences(w, SHARED_CONFIG_SAME), 0);
}

/* ---- many keys ------------------------------------------------------------------------------- */

static void put_many(struct world *w, int count)
{
    for (int i = 0; i < count; i++) {
        char key[32];
        (void)snprintf(key, sizeof(key), "c/app%d/k%d", i % 7, i);
        OK(put_key(w, key, "key"));
    }
}

static void a_large_subtree_is_deleted_in_steps_from_both_views(void **state)
{
    struct world *w = shared_world(state);
    put_many(w, SHARED_CONFIG_STEP_KEYS + 100);
    OK(put_key(w, "c/app0/", ""));
    OK(put_key(w, "elsewhere", "1"));
    OK(remove_tree(w, ""));
    assert_int_equal(w->result.result.value, SHARED_CONFIG_UNFINISHED);
    assert_int_equal(count_differences(w, SHARED_CONFIG_SAME), 0);
    assert_key(w, "elsewhere", "1");
    OK(remove_tree(w, ""));
    assert_int_not_equal(w->result.result.value, SHARED_CONFIG_UNFINISHED);
    assert_key(w, "elsewhere", NULL);
    assert_key(w, "c/app0/", NULL);
    assert_children(w, "/c", "");
    assert_counts(w);
}

static void make_differences(struct world *w)
{
    OK(put_key(w, "c/both", "key"));
    make(w, "/c", "");
    make(w, "/c2", "beside");
    make(w, "/c/both", "znode");
    make(w, "/c/z", "parent");
    make(w, "/c/z/only", "znode");
    put_many(w, SHARED_CONFIG_STEP_KEYS + 300);
    assert_int_equal(count_differences(w, SHARED_CONFIG_ONLY_KEY), SHARED_CONFIG_STEP_KEYS + 300);
    assert_int_equal(count_differences(w, SHARED_CONFIG_ONLY_ZNODE), 2);
    assert_int_equal(count_differences(w, SHARED_CONFIG_OTHER_VALUES), 1);
}

static void run_join(struct world *w, enum shared_config_conflict_rule keep)
{
    make_differences(w);
    OK(share_prefix(w, "c/", keep));
    assert_int_equal(w->result.result.value, 1);
    assert_int_equal(share_prefix(w, "d/", keep), ERR_FULL);
    OK(put_key(w, "c/app6/k6", "meanwhile"));
    make(w, "/c/new", "meanwhile");
    while (run_gc_step(w)) {
    }
    assert_int_equal(count_differences(w, SHARED_CONFIG_SAME), 0);
    assert_data(w, "/c/app6/k6", "meanwhile");
    assert_key(w, "c/new", "meanwhile");
    assert_data(w, "/c2", "beside");
    assert_counts(w);
}

static void a_join_keeps_the_keys(void **state)
{
    run_join(*state, SHARED_CONFIG_KEEP_KEYS);
    assert_data(*state, "/c/both", "key");
    assert_false(exists(*state, "/c/z"));
}

static void a_join_keeps_the_znodes(void **state)
{
    run_join(*state, SHARED_CONFIG_KEEP_ZNODES);
    assert_key(*state, "c/both", "znode");
    assert_key(*state, "c/app0/k0", NULL);
}

static void a_join_without_a_side_loses_nothing_newer(void **state)
{
    run_join(*state, SHARED_CONFIG_KEEP_NEWER);
    assert_key(*state, "c/both", "znode");
    assert_key(*state, "c/z/only", "znode");
    assert_data(*state, "/c/app0/k0", "key");
}

static enum err add_event_bytes(void *context, const struct shared_config_history_entry *event)
{
    size_t *bytes = context;
    *bytes += event->before.data.len + event->after.data.len;
    return ERR_OK;
}

static void the_history_drops_its_oldest_changes(void **state)
{
    static char value[KV_VALUE_MAX];
    struct world *w = shared_world(state);
    struct shared_config_history history;
    size_t bytes = 0;
    memset(value, 'x', sizeof(value) - 1);
    for (int i = 0; i < 40; i++) {
        value[0] = (char)('A' + i);
        OK(put_key(w, "c/large", value));
    }
    OK(shared_config_each_event(&w->txn, str(""), add_event_bytes, &bytes));
    OK(shared_config_history_get(&w->txn, &history));
    assert_in_range(bytes, SHARED_CONFIG_HISTORY_BYTES - 3 * KV_VALUE_MAX,
                    SHARED_CONFIG_HISTORY_BYTES);
    assert_int_equal(history.last, 40);
    assert_int_equal(history.floor, 40 - bytes / (2 * (KV_VALUE_MAX - 1)));
}

/* ---- releases -------------------------------------------------------------------------------- */

static struct world *released_world(void **state)
{
    struct world *w = shared_world(state);
    OK(CHANGE(w, "c/app/a", "old", "c/app/b", "old"));
    OK(RELEASE(w, "c/app/", "canary", "c/app/a", "newer"));
    OK(set_readers(w, "c/app/", 1, "\4grey"));
    return w;
}

static void a_release_is_seen_by_its_readers_alone(void **state)
{
    struct world *w = released_world(state);
    struct observed_view grey = assert_sees(w, "grey", "/c/app/a", "newer");
    struct observed_view other = assert_sees(w, "other", "/c/app/a", "old");
    assert_sees(w, "grey", "/c/app/b", "old");
    assert_int_equal(grey.index, w->index);
    assert_true(other.index < grey.index && other.stat.mzxid < grey.stat.mzxid);
    assert_int_equal(do_op(w, op_set("/c/app/a", "blind", grey.stat.version)), TREE_BAD_VERSION);
    OK(RELEASE(w, "c/app/", "canary", "c/app/a", "newer"));
    OK(set_readers(w, "c/app/", 1, "\4more\4grey"));
    assert_int_equal(assert_sees(w, "grey", "/c/app/a", "newer").index, grey.index);
    OK(RELEASE(w, "c/app/", "canary", "c/app/b", "newest"));
    assert_int_equal(assert_sees(w, "grey", "/c/app/a", "old").index, w->index);
    assert_sees(w, "more", "/c/app/b", "newest");
    assert_int_equal(set_readers(w, "c/app/", 1, ""), ERR_NOT_FOUND);
    assert_int_equal(assert_sees(w, "other", "/c/app/a", "old").index, other.index);
}

static void a_reader_that_leaves_a_release_sees_a_change(void **state)
{
    struct world *w = released_world(state);
    OK(set_readers(w, "c/app/", 1, "\4next"));
    uint64_t left = w->index;
    assert_int_equal(assert_sees(w, "grey", "/c/app/a", "old").stat.mzxid, left);
    assert_int_equal(run_prefix_command(w, SHARED_CONFIG_CMD_END, "c/"), ERR_CONFLICT);
    OK(run_prefix_command(w, SHARED_CONFIG_CMD_WITHDRAW, "c/app/"));
    assert_int_equal(count_reported_changes(w), 0);
    assert_int_equal(assert_sees(w, "next", "/c/app/a", "old").index, w->index);
    OK(RELEASE(w, "c/app/", "another", "c/app/a", "newest"));
    assert_int_equal(assert_sees(w, "grey", "/c/app/a", "old").index, left);
    assert_sees(w, "next", "/c/app/a", "old");
}

/* A client that comes back compares them, and refreshes for each one that has moved. */
static void keys_outside_a_release_keep_their_indexes(void **state)
{
    struct world *w = released_world(state);
    const struct observed_view plain = assert_sees(w, "other", "/c/app/b", "old");
    const struct observed_view unreleased = assert_sees(w, "grey", "/c/app/b", "old");
    const struct observed_view before = assert_sees(w, "grey", "/c/app/a", "newer");
    assert_int_equal(unreleased.index, plain.index);
    assert_int_equal(unreleased.stat.mzxid, plain.stat.mzxid);
    OK(RELEASE(w, "c/app/", "canary", "c/app/a", "newer", "c/app/b", "newer"));
    const struct observed_view after = assert_sees(w, "grey", "/c/app/a", "newer");
    assert_int_equal(after.index, before.index);
    assert_int_equal(after.stat.mzxid, before.stat.mzxid);
    assert_int_equal(after.stat.version, before.stat.version);
    assert_int_equal(assert_sees(w, "grey", "/c/app/b", "newer").stat.mzxid, w->index);
}

static void a_key_that_was_released_long_ago_keeps_its_number(void **state)
{
    struct world *w = released_world(state);
    uint64_t left = 0;
    for (int i = 0; i < 2 * SHARED_CONFIG_RELEASE_KEYS; i++) {
        char key[32];
        (void)snprintf(key, sizeof(key), "c/app/k%d", i);
        OK(put_key(w, key, "1"));
        OK(RELEASE(w, "c/app/", "canary", key, "2"));
        left = left != 0 ? left : w->index;
    }
    assert_true(assert_sees(w, "grey", "/c/app/a", "old").index >= left);
}

static void a_promotion_is_one_change_for_all(void **state)
{
    struct world *w = released_world(state);
    OK(RELEASE(w, "c/app/", "canary", "c/app/a", "new", "c/app/b", "new"));
    OK(run_prefix_command(w, SHARED_CONFIG_CMD_PROMOTE, "c/app/"));
    assert_int_equal(w->result.result.value, 2);
    assert_int_equal(assert_sees(w, "other", "/c/app/a", "new").index, w->index);
    assert_int_equal(assert_sees(w, "grey", "/c/app/b", "new").stat.version, 1);
    assert_int_equal(run_prefix_command(w, SHARED_CONFIG_CMD_PROMOTE, "c/app/"), ERR_NOT_FOUND);
}

static void releases_are_validated_and_limited(void **state)
{
    struct world *w = released_world(state);
    assert_int_equal(RELEASE(w, "c/app/", "other", "c/app/a", "1"), ERR_CONFLICT);
    assert_int_equal(RELEASE(w, "c/", "canary", "c/app/b", "1"), ERR_CONFLICT);
    assert_int_equal(RELEASE(w, "c/app/", "canary", "c/app/none", "1"), ERR_NOT_FOUND);
    assert_int_equal(RELEASE(w, "d/", "canary", "d/a", "1"), ERR_NOT_FOUND);
    assert_int_equal(RELEASE(w, "c/x/", "canary", "c/app/b", "1"), ERR_BAD_INPUT);
    assert_int_equal(RELEASE(w, "c/app/", "canary", "c/app/a", NULL), ERR_BAD_INPUT);
    assert_int_equal(RELEASE(w, "c/app/", "canary", "c/app/a", "1", "c/app/a", "2"), ERR_BAD_INPUT);
    char key[16];
    for (int i = 1; i <= SHARED_CONFIG_RELEASES_MAX; i++) {
        (void)snprintf(key, sizeof(key), "c/k%02d", i);
        OK(put_key(w, key, "1"));
        assert_int_equal(RELEASE(w, key, "canary", key, "2"),
                         i < SHARED_CONFIG_RELEASES_MAX ? ERR_OK : ERR_TOO_LARGE);
    }
    OK(run_prefix_command(w, SHARED_CONFIG_CMD_WITHDRAW, "c/k01"));
    OK(RELEASE(w, key, "canary", key, "2"));
}

/* ---- whatever is done ------------------------------------------------------------------------ */

static void run_random_command(struct world *w, struct rnd *rnd, const struct tree_client *client)
{
    static const char *const PATHS[] = {"/c",     "/c/a",     "/c/a/b", "/c/a/b/c", "/c/a-b",
                                        "/c/a/d", "/c/a/d/e", "/c/f",   "/c2",      "/c/a/"};
    static const char *const VALUES[] = {"", "1", "2"};
    static const uint32_t PERMS[] = {TREE_ALL, TREE_ALL, TREE_ALL, TREE_READ, TREE_WRITE};
    const char *path = PATHS[rnd_below(rnd, 10)];
    const char *other = PATHS[rnd_below(rnd, 10)];
    const char *value = VALUES[rnd_below(rnd, 3)];
    struct tree_op ops[] = {op_create(path, value), op_set(other, value, -1), op_delete(path, -1)};
    uint64_t what = rnd_below(rnd, 16);
    ops[0].node_kind = (enum tree_node_kind)(what == 0 ? rnd_below(rnd, 3) : 0);
    if (what < 6) {
        (void)do_op_as(w, client, ops[what / 2]);
    } else if (what < 8) {
        (void)do_ops(w, client, ops + what - 6, 2);
    } else if (what < 11) {
        (void)put_key(w, path + 1, value);
    } else if (what < 13) {
        (void)(what == 11 ? delete_key(w, path + 1) : remove_tree(w, path + 1));
    } else if (what == 13) {
        (void)CHANGE(w, path + 1, value, other + 1, NULL);
    } else if (what == 14) {
        (void)set_acl(w, path, PERMS[rnd_below(rnd, 5)]);
    } else {
        OK(tree_reap_encode(str(path), &w->body));
        OK(world_run(w, TREE_CMD_REAP));
    }
}

/* The newest event of each key says what it has now. */
static enum err check_event(void *context, const struct shared_config_history_entry *event)
{
    struct world *w = context;
    struct shared_config_value now;
    uint64_t index = 0;
    OK(shared_config_value_get(&w->txn, event->key, &now, &index));
    assert_true(event->version < latest_version(w) || shared_config_value_eq(&now, &event->after));
    return ERR_OK;
}

static enum err check_key_has_node(void *context, struct bytes key, const struct kv_record *record)
{
    char path[32] = "/";
    (void)record;
    OK(bytes_to_cstr(key, path + 1, sizeof(path) - 1));
    assert_true(key.data[key.len - 1] == '/' || exists(context, path));
    return ERR_OK;
}

static void the_views_never_differ(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 40; seed++) {
        struct world *w = world_new();
        struct rnd rnd;
        rnd_init(&rnd, seed);
        OK(share_prefix(w, "c/", SHARED_CONFIG_KEEP_NEWER));
        struct tree_client client = open_session(w);
        for (int i = 0; i < 200; i++) {
            uint64_t before = latest_version(w);
            run_random_command(w, &rnd, &client);
            assert_true(w->result.result.err == ERR_OK || w->change_count == 0);
            assert_true(latest_version(w) <= before + (world_changes(w, TABLE_KV) > 0 ? 1 : 0));
            assert_int_equal(count_differences(w, SHARED_CONFIG_SAME), 0);
            OK(kv_scan(&w->txn, str("c/"), check_key_has_node, w));
            OK(latest_version(w) > before
                   ? shared_config_each_event(&w->txn, str(""), check_event, w)
                   : ERR_OK);
        }
        assert_counts(w);
        world_free(w);
    }
}

/* ---- documents ------------------------------------------------------------------------------- */

static struct world *world_with_documents(void **state)
{
    struct world *w = *state;
    OK(level_raise_encode(LEVEL_FIFTH, &w->body));
    OK(world_run(w, SETTING_CMD_PUT));
    return w;
}

static void documents_have_no_history_before_level_5(void **state)
{
    struct world *w = *state;
    OK(put_key(w, "nacos/n/g/a", "1"));
    assert_int_equal(CHANGE(w, "nacos/n/g/a", "2"), ERR_NOT_FOUND);
    assert_int_equal(RELEASE(w, "nacos/n/", "canary", "nacos/n/g/a", "2"), ERR_NOT_FOUND);
    assert_false(table_may_have_rows(&w->txn, TABLE_SHARED));
}

static void documents_have_a_history_and_no_znodes(void **state)
{
    struct world *w = world_with_documents(state);
    struct tree_node node;
    OK(put_key(w, "nacos/n/g/a", "1"));
    OK(CHANGE(w, "shop/nacos/n/g/a//b", "2"));
    OK(put_key(w, "a/b/nacos/n/g/a", "too deep"));
    OK(put_key(w, "nacos", "no folder"));
    OK(delete_key(w, "nacos/n/g/a"));
    assert_history(w, "1/1 nacos/n/g/a ->1; 2/3 shop/nacos/n/g/a//b ->2; 3/1 nacos/n/g/a 1>-; ");
    assert_int_equal(tree_get(&w->txn, str("/nacos"), &node), ERR_NOT_FOUND);
    assert_true(shared_config_names_one_document(str("shop/nacos/n/g/a")));
    assert_false(shared_config_names_one_document(str("shop/nacos/n/g/")));
    assert_false(shared_config_names_one_document(str("shop/nacos/n/g")));
}

static void a_recursive_delete_records_the_documents_that_it_covers(void **state)
{
    struct world *w = world_with_documents(state);
    struct bytes row;
    OK(CHANGE(w, "shop/nacos/n/g/a", "1", "shop/nacos/m/g/b", "2", "shed/nacos/n/g/c", "3"));
    OK(put_key(w, "shop/other", "4"));
    OK(remove_tree(w, "shop/nacos/m"));
    OK(remove_tree(w, "sho"));
    assert_key(w, "shop/other", NULL);
    assert_int_equal(table_get(&w->txn, TABLE_SHARED, str("dshop/nacos/"), &row), ERR_NOT_FOUND);
    OK(remove_tree(w, ""));
    assert_history(w, "1/3 shed/nacos/n/g/c ->3; 1/3 shop/nacos/m/g/b ->2; "
                      "1/3 shop/nacos/n/g/a ->1; 2/1 shop/nacos/m/g/b 2>-; "
                      "3/1 shop/nacos/n/g/a 1>-; 4/1 shed/nacos/n/g/c 3>-; ");
}

static void a_shared_document_is_recorded_once(void **state)
{
    struct world *w = world_with_documents(state);
    OK(share_prefix(w, "c/", SHARED_CONFIG_KEEP_NEWER));
    OK(put_key(w, "c/nacos/n/g/a", "1"));
    assert_children(w, "/c", "nacos");
    OK(remove_tree(w, "c/"));
    assert_children(w, "/c", "");
    assert_history(w, "1/1 c/nacos/n/g/a ->1; 2/1 c/nacos/n/g/a 1>-; ");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WORLD_TEST(only_keys_under_a_shared_prefix_are_shared),
        WORLD_TEST(prefixes_are_folders_that_do_not_overlap),
        WORLD_TEST(a_write_is_in_both_views_at_its_entry),
        WORLD_TEST(an_unchanged_value_triggers_no_watch),
        WORLD_TEST(flags_and_cas_apply_only_to_keys),
        WORLD_TEST(empty_nodes_are_folders_until_they_are_set),
        WORLD_TEST(a_multi_is_one_version_or_none),
        WORLD_TEST(znode_acls_apply_to_keys),
        WORLD_TEST(ephemeral_and_ttl_znodes_are_not_keys),
        WORLD_TEST(nodes_have_the_limits_of_keys),
        WORLD_TEST(a_large_subtree_is_deleted_in_steps_from_both_views),
        WORLD_TEST(a_join_keeps_the_keys),
        WORLD_TEST(a_join_keeps_the_znodes),
        WORLD_TEST(a_join_without_a_side_loses_nothing_newer),
        WORLD_TEST(the_history_drops_its_oldest_changes),
        WORLD_TEST(a_release_is_seen_by_its_readers_alone),
        WORLD_TEST(a_reader_that_leaves_a_release_sees_a_change),
        WORLD_TEST(keys_outside_a_release_keep_their_indexes),
        WORLD_TEST(a_key_that_was_released_long_ago_keeps_its_number),
        WORLD_TEST(a_promotion_is_one_change_for_all),
        WORLD_TEST(releases_are_validated_and_limited),
        WORLD_TEST(documents_have_no_history_before_level_5),
        WORLD_TEST(documents_have_a_history_and_no_znodes),
        WORLD_TEST(a_recursive_delete_records_the_documents_that_it_covers),
        WORLD_TEST(a_shared_document_is_recorded_once),
        cmocka_unit_test(the_views_never_differ),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
