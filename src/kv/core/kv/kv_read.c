/* Key-values: the reads.
 *
 * Place: core; see kv.h. */
#include "check/check.h"
#include "kv/kv_priv.h"
#include "tombstone/tomb.h"

/* What a row of the table says, to clients and to commands. */
static enum err read_row(const struct table_txn *txn, struct bytes row,
                         struct kv_record *ret_record)
{
    enum err err = kv_record_decode(row, ret_record);
    if (err == ERR_OK) {
        ret_record->modify_index = table_index_told(txn, ret_record->modify_index);
    }
    return err;
}

enum err kv_of_row(struct table_txn *txn, struct bytes key, struct bytes row,
                   struct kv_record *ret_record)
{
    struct kv_removed removed;
    bool is_gone = false;
    enum err err = kv_removed_get(txn, &removed);
    if (err == ERR_OK) {
        err = kv_row_is_gone(&removed, key, row, &is_gone);
    }
    if (err == ERR_OK && is_gone) {
        return ERR_NOT_FOUND;
    }
    return err == ERR_OK ? read_row(txn, row, ret_record) : err;
}

enum err kv_get(struct table_txn *txn, struct bytes key, struct kv_record *ret_record)
{
    struct bytes row;
    enum err err = table_get(txn, TABLE_KV, key, &row);
    return err == ERR_OK ? kv_of_row(txn, key, row, ret_record) : err;
}

/* Offset behind the first separator at or after `from`; 0: there is none. */
static size_t group_end(struct bytes key, size_t from, struct bytes separator)
{
    if (separator.len == 0 || key.len - from < separator.len) {
        return 0;
    }
    for (size_t at = from; at + separator.len <= key.len; at++) {
        if (bytes_eq(bytes_of(key.data + at, separator.len), separator)) {
            return at + separator.len;
        }
    }
    return 0;
}

/* Makes the bytes the smallest that sort after everything that begins with them; false: nothing
 * does. */
static bool successor(uint8_t *data, size_t *len)
{
    while (*len > 0 && data[*len - 1] == 0xff) {
        (*len)--;
    }
    if (*len == 0) {
        return false;
    }
    data[*len - 1]++;
    return true;
}

/* One run of a scan: the keys from the mark on, until one makes it jump. */
struct run {
    struct table_txn *txn;
    struct kv_removed removed;
    struct bytes prefix;
    kv_visit_fn *visit_row; /* or, of kv_keys: */
    kv_key_fn *visit_key;
    struct bytes separator;
    void *context;
    struct table_mark *mark; /* the transaction's, or one that is never due */
    bool in_parts;
    bool jump; /* go on from the mark */
    bool last; /* nothing can come after */
};

/* Whether the key is the first one in a scan of its group: long keys of a group may lie apart. */
static enum err first_of_group(const struct run *run, struct bytes key, struct bytes group,
                               bool *ret_first)
{
    struct table_scan scan;
    bool is_gone = true;
    enum err err = table_scan(&scan, run->txn, TABLE_KV, group);
    while (err == ERR_OK) {
        err = kv_row_is_gone(&run->removed, scan.key, scan.value, &is_gone);
        if (err != ERR_OK || !is_gone) {
            break;
        }
        err = table_scan_next(&scan);
    }
    if (err == ERR_OK) {
        *ret_first = bytes_eq(scan.key, key);
    }
    table_scan_end(&scan);
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

/* All keys of the group lie together: the next one of interest comes behind them. */
static void jump_behind(struct run *run, struct bytes group)
{
    struct table_mark *mark = run->mark;
    if (group.len > 0) {
        memcpy(mark->key, group.data, group.len);
    }
    mark->len = group.len;
    run->jump = successor(mark->key, &mark->len);
    run->last = !run->jump;
}

static enum err give_key(struct run *run, struct bytes key)
{
    size_t end = group_end(key, run->prefix.len, run->separator);
    if (end == 0) {
        return run->visit_key(run->context, key);
    }
    struct bytes group = bytes_of(key.data, end);
    bool together = end <= TABLE_KEY_ORDERED;
    bool first = true;
    enum err err = together ? ERR_OK : first_of_group(run, key, group, &first);
    if (err == ERR_OK && first) {
        err = run->visit_key(run->context, group);
    }
    if (err == ERR_OK && together) {
        jump_behind(run, group);
    }
    return err;
}

static enum err give(struct run *run, struct bytes key, struct bytes row)
{
    struct kv_record record;
    struct bytes removed;
    bool is_gone = false;
    enum err err = kv_row_is_gone(&run->removed, key, row, &is_gone);
    if (err == ERR_OK && is_gone && kv_removed_whole(&run->removed, key, &removed)) {
        jump_behind(run, removed);
    }
    if (err != ERR_OK || is_gone) {
        return err;
    }
    if (run->visit_key != NULL) {
        return give_key(run, key);
    }
    err = read_row(run->txn, row, &record);
    return err == ERR_OK ? run->visit_row(run->context, key, &record) : err;
}

/* Sets `last` when all keys were seen. */
static enum err run_on(struct run *run)
{
    struct table_scan scan;
    run->jump = false;
    enum err err = table_scan_from(&scan, run->txn, TABLE_KV, run->prefix,
                                   bytes_of(run->mark->key, run->mark->len));
    bool more = err == ERR_OK;
    while (more) {
        bool due = run->in_parts && table_mark_is_due(run->mark, scan.key);
        err = due ? ERR_INCOMPLETE : give(run, scan.key, scan.value);
        if (err != ERR_OK || run->jump || run->last) {
            break;
        }
        err = table_scan_next(&scan);
        more = err == ERR_OK;
    }
    if (err == ERR_INCOMPLETE) {
        table_mark_set(run->mark, scan.key);
    }
    table_scan_end(&scan);
    if (!more && err == ERR_NOT_FOUND) {
        run->last = true;
        return ERR_OK;
    }
    return err;
}

static enum err run_all(struct run *run)
{
    struct table_mark whole;
    table_mark_begin(&whole, TABLE_KV);
    run->mark = table_mark_of(run->txn, TABLE_KV);
    run->in_parts = run->mark != NULL;
    run->mark = run->in_parts ? run->mark : &whole;
    enum err err = kv_removed_get(run->txn, &run->removed);
    while (err == ERR_OK && !run->last) {
        err = run_on(run);
    }
    return err;
}

enum err kv_scan(struct table_txn *txn, struct bytes prefix, kv_visit_fn *visit_row, void *context)
{
    struct run run = {.txn = txn, .prefix = prefix, .visit_row = visit_row, .context = context};
    return run_all(&run);
}

enum err kv_keys(struct table_txn *txn, struct bytes prefix, struct bytes separator,
                 kv_key_fn *visit_key, void *context)
{
    struct run run = {.txn = txn,
                      .prefix = prefix,
                      .separator = separator,
                      .visit_key = visit_key,
                      .context = context};
    return prefix.len > KV_KEY_MAX ? ERR_OK : run_all(&run);
}

enum err kv_index_of_key(struct table_txn *txn, struct bytes key, uint64_t *ret_index)
{
    if (key.len > KV_KEY_MAX) {
        return ERR_TOO_LARGE;
    }
    struct kv_record record;
    struct kv_removed removed;
    enum err err = kv_get(txn, key, &record);
    if (err == ERR_OK) {
        *ret_index = record.modify_index;
    }
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    err = kv_removed_get(txn, &removed);
    if (err == ERR_OK) {
        err = tomb_index(txn, TABLE_KV, key, ret_index);
    }
    if (err == ERR_OK) {
        uint64_t index = table_index_told(txn, kv_removed_at(&removed, key));
        *ret_index = index > *ret_index ? index : *ret_index;
    }
    return err;
}

static enum err visit_highest(void *context, struct bytes key, const struct kv_record *record)
{
    (void)key;
    uint64_t *highest = context;
    *highest = record->modify_index > *highest ? record->modify_index : *highest;
    return ERR_OK;
}

static enum err see_removed(struct table_txn *txn, struct bytes prefix, uint64_t *highest)
{
    struct kv_removed removed;
    enum err err = kv_removed_get(txn, &removed);
    if (err == ERR_OK) {
        uint64_t index = table_index_told(txn, kv_removed_under(&removed, prefix));
        *highest = index > *highest ? index : *highest;
    }
    return err;
}

enum err kv_index_of_prefix(struct table_txn *txn, struct bytes prefix, struct kv_highest *run)
{
    if (prefix.len > KV_KEY_MAX) {
        return ERR_TOO_LARGE;
    }
    enum err err = ERR_OK;
    CHECK(txn->mark == NULL);
    txn->mark = &run->mark;
    if (run->mark.table != TABLE_KV) { /* the deleted ones first */
        run->mark.table = TABLE_TOMBSTONES;
        err = tomb_index_under(txn, TABLE_KV, prefix, &run->highest);
        if (err == ERR_OK) {
            table_mark_begin(&run->mark, TABLE_KV);
            err = see_removed(txn, prefix, &run->highest);
        }
    }
    err = err == ERR_OK ? kv_scan(txn, prefix, visit_highest, &run->highest) : err;
    txn->mark = NULL;
    return err;
}
