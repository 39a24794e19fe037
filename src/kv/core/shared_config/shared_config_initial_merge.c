/* Finds the differences between the key view and the znode view of a prefix, and merges the two in
 * steps (a "join") when sharing begins.
 *
 * A join iterates over the rows of TABLE_KV and then over those of TABLE_ZNODES. Concurrent writes
 * go to both views, whether or not the join has passed their position. */
#include "shared_config/shared_config_priv.h"

/* ---- differences ----------------------------------------------------------------------------- */

static enum shared_config_diff_kind classify_difference(const struct shared_config_value *key,
                                                        const struct tree_node *node)
{
    if (node == NULL) {
        return key->exists ? SHARED_CONFIG_ONLY_KEY : SHARED_CONFIG_SAME;
    }
    if (!shared_config_znode_is_shareable(node)) {
        return key->exists ? SHARED_CONFIG_CONFLICT : SHARED_CONFIG_SAME;
    }
    if (node->data.len > KV_VALUE_MAX) {
        return SHARED_CONFIG_CONFLICT;
    }
    if (bytes_eq(key->data, node->data)) {
        return SHARED_CONFIG_SAME;
    }
    return key->exists ? SHARED_CONFIG_OTHER_VALUES : SHARED_CONFIG_ONLY_ZNODE;
}

static enum err compare_key_and_znode(struct table_txn *txn,
                                      const struct shared_config_key_and_znode_path *name,
                                      struct shared_config_key_znode_diff *ret_difference)
{
    struct shared_config_key_znode_diff difference = {.key = shared_config_key(name)};
    struct tree_node node;
    uint64_t index = 0;
    uint64_t zxid = 0;
    enum err err = shared_config_value_get(txn, difference.key, &difference.of_key, &index);
    if (err == ERR_OK) {
        err = tree_zxid(txn, index, &zxid);
    }
    if (err == ERR_OK) {
        err = tree_get(txn, shared_config_path(name), &node);
    }
    TRY(err_ignore(err, ERR_NOT_FOUND));
    difference.kind = classify_difference(&difference.of_key, err == ERR_OK ? &node : NULL);
    if (difference.kind == SHARED_CONFIG_ONLY_ZNODE ||
        difference.kind == SHARED_CONFIG_OTHER_VALUES) {
        difference.of_znode = (struct shared_config_value){.exists = true, .data = node.data};
        difference.znode_is_newer = !difference.of_key.exists || node.stat.mzxid > zxid;
    }
    *ret_difference = difference;
    return ERR_OK;
}

/* An iteration over the rows of one table that may be under a prefix. */
struct prefix_scan {
    enum table_id table;
    struct shared_config_key_and_znode_path root; /* the prefix, including its trailing slash */
};

static struct prefix_scan make_prefix_scan(enum table_id table, struct bytes prefix)
{
    struct prefix_scan walk = {.table = table};
    CHECK(prefix.len <= SHARED_CONFIG_PREFIX_MAX);
    /* returns false, since the trailing slash makes the path invalid */
    (void)shared_config_name_from_key(prefix, &walk.root);
    return walk;
}

/* Returns the prefix of the table keys to scan. For znodes it omits the trailing slash, because the
 * keys of direct children and of deeper descendants differ in that byte. */
static struct bytes table_key_prefix_of_scan(const struct prefix_scan *walk)
{
    return walk->table == TABLE_KV ? shared_config_key(&walk->root)
                                   : bytes_of(walk->root.path, walk->root.len);
}

/* Converts a table key to a shared name. Returns false if the row is not under the prefix, or if
 * its name is valid in only one of the two views. */
static bool name_from_row_key(const struct prefix_scan *walk, struct bytes row_key,
                              struct shared_config_key_and_znode_path *ret_name)
{
    TREE_TEXT(text);
    struct bytes key =
        walk->table == TABLE_KV ? row_key : bytes_from(tree_path_of_key(row_key, &text), 1);
    return bytes_has_prefix(key, shared_config_key(&walk->root)) &&
           shared_config_name_from_key(key, ret_name);
}

struct difference_visitor {
    struct table_txn *txn;
    struct prefix_scan walk;
    shared_config_difference_fn *visit;
    void *context;
};

/* Reports the difference for one row, if there is any. A name that exists as a key is reported only
 * during the scan of TABLE_KV, so that it is not reported twice. */
static enum err visit_difference(void *context, struct bytes key, struct bytes value)
{
    const struct difference_visitor *all = context;
    struct shared_config_key_znode_diff difference;
    struct shared_config_key_and_znode_path name;
    (void)value;
    if (!name_from_row_key(&all->walk, key, &name)) {
        return ERR_OK;
    }
    enum err err = compare_key_and_znode(all->txn, &name, &difference);
    bool is_reported = err == ERR_OK && difference.kind != SHARED_CONFIG_SAME &&
                       difference.of_key.exists == (all->walk.table == TABLE_KV);
    return is_reported ? all->visit(all->context, &difference) : err;
}

enum err shared_config_each_difference(struct table_txn *txn, struct bytes prefix,
                                       shared_config_difference_fn *visit, void *context)
{
    struct difference_visitor all = {txn, make_prefix_scan(TABLE_KV, prefix), visit, context};
    TRY(table_each(txn, TABLE_KV, table_key_prefix_of_scan(&all.walk), visit_difference, &all));
    all.walk.table = TABLE_ZNODES;
    return table_each(txn, TABLE_ZNODES, table_key_prefix_of_scan(&all.walk), visit_difference,
                      &all);
}

/* ---- the row that stores a join's progress --------------------------------------------------- */

struct initial_merge_progress {
    enum shared_config_conflict_rule keep;
    enum table_id table;
    struct bytes prefix; /* empty if no join is in progress */
    struct bytes next;   /* table key at which the join resumes */
};

static bool merge_progress_decode(struct bytes row, struct initial_merge_progress *ret_join)
{
    struct reader r = shared_config_row_reader(row);
    uint8_t keep = read_u8(&r);
    uint8_t table = read_u8(&r);
    *ret_join = (struct initial_merge_progress){.keep = (enum shared_config_conflict_rule)keep,
                                                .table = (enum table_id)table};
    ret_join->prefix = read_blob(&r, SHARED_CONFIG_PREFIX_MAX);
    ret_join->next = read_blob(&r, TABLE_KEY_MAX);
    return apply_body_whole(&r) && keep <= SHARED_CONFIG_KEEP_ZNODES &&
           (table == TABLE_KV || table == TABLE_ZNODES) &&
           shared_config_prefix_is_valid(ret_join->prefix);
}

static enum err merge_progress_get(struct table_txn *txn, struct initial_merge_progress *ret_join)
{
    struct bytes row;
    enum err err = table_get(txn, TABLE_SHARED, SHARED_CONFIG_JOIN_KEY, &row);
    *ret_join = (struct initial_merge_progress){.table = TABLE_KV};
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    return merge_progress_decode(row, ret_join) ? ERR_OK : ERR_CORRUPT;
}

static enum err merge_progress_put(struct apply *a, const struct initial_merge_progress *join)
{
    struct writer w = writer_of_cleared_buf(a->record);
    write_u8(&w, SHARED_CONFIG_ROW_VERSION);
    write_u8(&w, (uint8_t)join->keep);
    write_u8(&w, (uint8_t)join->table);
    write_blob(&w, join->prefix);
    write_blob(&w, join->next);
    TRY(w.err);
    return table_put(a->txn, TABLE_SHARED, SHARED_CONFIG_JOIN_KEY, buf_bytes(a->record));
}

enum err shared_config_merge_clear(struct apply *a)
{
    return table_delete(a->txn, TABLE_SHARED, SHARED_CONFIG_JOIN_KEY);
}

enum err shared_config_merge_restore_progress(struct apply *a, struct bytes row)
{
    struct initial_merge_progress join;
    return merge_progress_decode(row, &join) ? merge_progress_put(a, &join)
                                             : shared_config_reject_malformed(a);
}

enum err shared_config_get_merging_prefix(struct table_txn *txn, struct bytes *ret_prefix)
{
    struct initial_merge_progress join;
    enum err err = merge_progress_get(txn, &join);
    *ret_prefix = join.prefix;
    return err;
}

enum err shared_config_is_merging(struct table_txn *txn, bool *ret_joining)
{
    struct bytes prefix;
    enum err err = shared_config_get_merging_prefix(txn, &prefix);
    *ret_joining = prefix.len > 0;
    return err;
}

/* ---- steps of a join ------------------------------------------------------------------------- */

/* Makes the key and the znode of one name equal. If the znode cannot be shared or a quota would be
 * exceeded, both stay unchanged, and shared_config_each_difference reports them. */
static enum err merge_key_and_znode(struct shared_config_apply_ctx *w,
                                    enum shared_config_conflict_rule keep,
                                    const struct shared_config_key_and_znode_path *name,
                                    struct table_allowance *left)
{
    struct shared_config_key_znode_diff difference;
    TRY(compare_key_and_znode(w->a->txn, name, &difference));
    if (difference.kind == SHARED_CONFIG_SAME || difference.kind == SHARED_CONFIG_CONFLICT) {
        return ERR_OK;
    }
    table_spend(left, 0, difference.of_key.data.len + difference.of_znode.data.len);
    bool of_znode = keep == SHARED_CONFIG_KEEP_NEWER ? difference.znode_is_newer
                                                     : keep != SHARED_CONFIG_KEEP_KEYS;
    return of_znode ? shared_config_sync_to_key(w, name, false)
                    : shared_config_sync_to_znode(w, name);
}

/* Merges rows of one table until the allowance is spent, and stores where to resume. Returns
 * ERR_NOT_FOUND if the table has no more rows. */
static enum err merge_table_rows(struct shared_config_apply_ctx *w, const struct prefix_scan *walk,
                                 struct initial_merge_progress *join, struct table_allowance *left)
{
    struct table_scan scan;
    enum err err =
        table_scan_from(&scan, w->a->txn, walk->table, table_key_prefix_of_scan(walk), join->next);
    while (err == ERR_OK && !table_is_spent(left)) {
        struct shared_config_key_and_znode_path name;
        table_spend(left, 1, scan.key.len + scan.value.len);
        if (name_from_row_key(walk, scan.key, &name)) {
            err = merge_key_and_znode(w, join->keep, &name, left);
        }
        if (err == ERR_OK) {
            err = table_scan_next(&scan);
        }
    }
    if (err == ERR_OK) {
        join->next = scan.key;
        err = merge_progress_put(w->a, join);
    }
    table_scan_end(&scan);
    return err;
}

enum err shared_config_merge_step(struct apply *a, struct table_allowance *left)
{
    struct shared_config_apply_ctx w;
    struct initial_merge_progress join;
    enum err err = merge_progress_get(a->txn, &join);
    if (err != ERR_OK || join.prefix.len == 0) {
        return err;
    }
    struct prefix_scan walk = make_prefix_scan(join.table, join.prefix);
    join.prefix = shared_config_key(&walk.root);
    shared_config_update_begin(&w, a, SHARED_CONFIG_BY_JOIN);
    err = merge_table_rows(&w, &walk, &join, left);
    if (err == ERR_NOT_FOUND && join.table == TABLE_KV) {
        join.table = walk.table = TABLE_ZNODES;
        join.next = (struct bytes){NULL, 0};
        err = merge_table_rows(&w, &walk, &join, left);
    }
    return shared_config_update_end(&w, err == ERR_NOT_FOUND ? shared_config_merge_clear(a) : err);
}

enum err shared_config_merge_begin(struct apply *a, struct bytes prefix,
                                   enum shared_config_conflict_rule keep)
{
    struct table_allowance left = {SHARED_CONFIG_STEP_KEYS, SHARED_CONFIG_STEP_BYTES};
    bool is_joining = false;
    enum err err = merge_progress_put(
        a, &(struct initial_merge_progress){.keep = keep, .table = TABLE_KV, .prefix = prefix});
    if (err == ERR_OK) {
        err = shared_config_merge_step(a, &left);
    }
    if (err == ERR_OK) {
        err = shared_config_is_merging(a->txn, &is_joining);
    }
    a->result->value = is_joining ? 1 : 0;
    return err;
}
