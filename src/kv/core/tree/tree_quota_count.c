/* Counts all znodes in a subtree incrementally, to initialize the stats of a new quota.
 *
 * A subtree may have a million znodes, which is too many for one command. The command that creates
 * the stats counts the first COUNT_AT_ONCE, and tree_gc_step counts as many again in each step.
 * Meanwhile the stats show the partial count. The final result is the same as if everything had
 * been counted at once. To achieve that, a concurrent change of a znode is handled according to the
 * znode's position and to the quota it belongs to, which is the innermost one:
 *
 *                     | belongs to this quota | belongs to a nested quota
 *   already counted   | add the change        | -
 *   not yet counted   | -                     | subtract the change; the count will include it
 *
 * While a count is in progress, it has this row in TABLE_INDEXES:
 *   'u' path -> nodes i64 | bytes i64 | the last key counted
 * Rows left behind by ended sessions count until they are deleted, here as everywhere else. */
#include "tree/tree_priv.h"

enum {
    COUNT_AT_ONCE = 4000, /* znodes per step; about half a millisecond */
    NODES_PER_ROW = 16 /* znodes counted per row of a step's allowance, since they are only read */
};

struct quota_count_progress {
    struct bytes path;
    struct quota_sum sum;
    struct bytes last; /* the last TABLE_ZNODES key counted; empty at the start */
};

/* ---- the row that stores a count's progress -------------------------------------------------- */

static enum err load_count_progress(struct tree_work *w, struct bytes path,
                                    struct quota_count_progress *ret_progress)
{
    TREE_TEXT(key);
    struct bytes value;
    key_of_count(path, &key);
    TRY(table_get(w->a->txn, TABLE_INDEXES, tree_text_bytes(&key), &value));
    struct reader r = reader_of(value);
    *ret_progress = (struct quota_count_progress){.path = path, .sum.nodes = (int64_t)read_u64(&r)};
    ret_progress->sum.bytes = (int64_t)read_u64(&r);
    ret_progress->last = read_raw(&r, reader_left(&r));
    return reader_ok(&r) ? ERR_OK : ERR_CORRUPT;
}

static enum err store_count_progress(struct tree_work *w,
                                     const struct quota_count_progress *progress)
{
    TREE_TEXT(key);
    key_of_count(progress->path, &key);
    struct writer value = writer_of_cleared_buf(w->a->record);
    write_u64(&value, (uint64_t)progress->sum.nodes);
    write_u64(&value, (uint64_t)progress->sum.bytes);
    write_raw(&value, progress->last);
    TRY(value.err);
    return table_put(w->a->txn, TABLE_INDEXES, tree_text_bytes(&key), buf_bytes(w->a->record));
}

enum err count_drop(struct tree_work *w, struct bytes path)
{
    TREE_TEXT(key);
    if (w->totals.counts == 0) {
        return ERR_OK;
    }
    key_of_count(path, &key);
    enum err err = table_delete(w->a->txn, TABLE_INDEXES, tree_text_bytes(&key));
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    w->totals.counts--;
    w->totals_changed = true;
    return ERR_OK;
}

/* ---- counting -------------------------------------------------------------------------------- */

/* True if `key` belongs to a descendant of `path` that is not a direct child. The keys below a path
 * form two ranges: first the children, then all deeper descendants. */
static bool is_indirect_descendant(struct bytes path, struct bytes key)
{
    CHECK(key.data != NULL);
    return key.data[path.len] != 0;
}

/* Continues counting one key range, the children or (if `deep`) the deeper descendants, for up to
 * `*budget` znodes. Returns ERR_NOT_FOUND at the end of the range. Otherwise `last` is the last key
 * counted. */
static enum err count_key_range(struct tree_work *w, struct quota_count_progress *progress,
                                bool deep, uint32_t *budget, struct tree_text *last)
{
    TREE_TEXT(prefix);
    struct table_scan scan;
    struct node_row row;
    key_below(progress->path, deep ? '/' : 0, &prefix);
    bool begun =
        progress->last.len > 0 && is_indirect_descendant(progress->path, progress->last) == deep;
    struct bytes from = begun ? progress->last : tree_text_bytes(&prefix);
    enum err err = table_scan_from(&scan, w->a->txn, TABLE_ZNODES, tree_text_bytes(&prefix), from);
    if (err == ERR_OK && begun && bytes_eq(scan.key, progress->last)) {
        err = table_scan_next(&scan);
    }
    while (err == ERR_OK && *budget > 0) {
        err = node_row_decode(scan.value, &row);
        progress->sum.nodes++;
        progress->sum.bytes += (int64_t)row.data.len;
        *budget -= 1;
        if (*budget == 0) {
            memcpy(tree_text_room(last, scan.key.len), scan.key.data, scan.key.len);
        }
        if (err == ERR_OK) {
            err = table_scan_next(&scan);
        }
    }
    table_scan_end(&scan);
    return err;
}

/* Counts up to `*budget` more znodes, and updates the quota's stats and the row that stores the
 * count's progress. */
static enum err count_next_batch(struct tree_work *w, struct quota_count_progress *progress,
                                 uint32_t *budget, bool has_row)
{
    TREE_TEXT(last);
    enum err err = ERR_NOT_FOUND;
    if (progress->last.len == 0 || !is_indirect_descendant(progress->path, progress->last)) {
        err = count_key_range(w, progress, false, budget, &last);
    }
    if (err == ERR_NOT_FOUND) {
        err = count_key_range(w, progress, true, budget, &last);
    }
    if (err == ERR_OK) {
        progress->last = tree_text_bytes(&last);
        w->totals.counts += has_row ? 0 : 1;
        w->totals_changed = true;
        err = store_count_progress(w, progress);
    } else if (err == ERR_NOT_FOUND) {
        err = count_drop(w, progress->path);
    }
    TRY(err);
    return quota_store(w, progress->path, &progress->sum);
}

enum err count_begin(struct tree_work *w, struct bytes path)
{
    struct node_row row;
    struct quota_count_progress progress = {.path = path};
    bool is_left = false;
    uint32_t budget = w->counts_later ? COUNT_AT_ONCE : UINT32_MAX;
    enum err err = node_row_find(w->a->txn, path, &row, &is_left);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? quota_store(w, path, &progress.sum) : err;
    }
    progress.sum = (struct quota_sum){1, (int64_t)row.data.len};
    return count_next_batch(w, &progress, &budget, false);
}

/* Gets the path of the first count in progress. Returns ERR_NOT_FOUND if there is none. */
static enum err find_first_pending_count(struct tree_work *w, struct tree_text *ret_path)
{
    static const uint8_t prefix = APPLY_INDEX_COUNT;
    struct table_scan scan;
    enum err err = table_scan(&scan, w->a->txn, TABLE_INDEXES, bytes_of(&prefix, 1));
    if (err == ERR_OK) {
        struct bytes path = bytes_from(scan.key, 1);
        memcpy(tree_text_room(ret_path, path.len), path.data, path.len);
    }
    table_scan_end(&scan);
    return err;
}

enum err continue_quota_counts(struct tree_work *w, struct table_allowance *left)
{
    enum err err = ERR_OK;
    while (err == ERR_OK && w->totals.counts > 0 && !table_is_spent(left)) {
        TREE_TEXT(path);
        TREE_TEXT(last);
        struct quota_count_progress progress;
        uint32_t all = left->rows * NODES_PER_ROW;
        uint32_t budget = all;
        err = find_first_pending_count(w, &path);
        if (err == ERR_OK) {
            err = load_count_progress(w, tree_text_bytes(&path), &progress);
        }
        if (err != ERR_OK) {
            return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
        }
        if (progress.last.len > 0) {
            memcpy(tree_text_room(&last, progress.last.len), progress.last.data, progress.last.len);
        }
        progress.last = tree_text_bytes(&last);
        err = count_next_batch(w, &progress, &budget, true);
        table_spend(left, (all - budget) / NODES_PER_ROW + 1, 0);
    }
    return err;
}

/* ---- changes during a count ------------------------------------------------------------------ */

/* Compares two keys in the table's storage order, which differs from byte order for long keys. */
static int compare_in_storage_order(struct bytes a, struct bytes b)
{
    uint8_t stored[2][TABLE_STORED_KEY_MAX];
    size_t len[2];
    bool is_long = false;
    CHECK_OK(table_key_encode(0, TABLE_ZNODES, a, stored[0], &len[0], &is_long));
    CHECK_OK(table_key_encode(0, TABLE_ZNODES, b, stored[1], &len[1], &is_long));
    return bytes_cmp(bytes_of(stored[0], len[0]), bytes_of(stored[1], len[1]));
}

static bool is_already_counted(const struct quota_count_progress *progress, struct bytes path)
{
    TREE_TEXT(key);
    if (path.len == progress->path.len) {
        return true;
    }
    key_of_node(path, &key);
    bool deep = is_indirect_descendant(progress->path, tree_text_bytes(&key));
    bool last_deep = is_indirect_descendant(progress->path, progress->last);
    return deep == last_deep ? compare_in_storage_order(tree_text_bytes(&key), progress->last) <= 0
                             : last_deep;
}

enum err count_change(struct tree_work *w, struct bytes path, struct bytes quota,
                      const struct quota_sum *change, bool *ret_taken)
{
    *ret_taken = false;
    for (struct bytes at = quota_parts(path); w->totals.counts > 0 && at.len > 1;
         at = tree_parent(at)) {
        struct quota_count_progress progress;
        enum err err = load_count_progress(w, at, &progress);
        if (err == ERR_NOT_FOUND) {
            continue;
        }
        TRY(err);
        bool own = bytes_eq(at, quota);
        if (is_already_counted(&progress, path) == own) {
            progress.sum.nodes += own ? change->nodes : -change->nodes;
            progress.sum.bytes += own ? change->bytes : -change->bytes;
            TRY(store_count_progress(w, &progress));
        }
        *ret_taken = *ret_taken || own;
    }
    return ERR_OK;
}
