/* Removes large KV subtrees in one step, and deletes their rows incrementally afterwards.
 *
 * Removing many keys writes a single removal marker {index, prefix}.
 * From then on, commands and readers treat every row under the prefix that was last changed before
 * that index as gone. Keys written there later are newer and remain. kv_gc_step deletes the dead
 * rows, starting with the oldest marker. When none is left, it drops the marker and raises the
 * tombstone floor to the marker's index.
 *
 * The state is in two rows of TABLE_META. That table precedes all keys in a snapshot file, so a
 * sequential reader knows for each key whether it is gone.
 *   "kv_removed": version u8 = 1 | {index u64 | written since u8 | prefix blob} ..., oldest first
 *   "kv_tidied":  the key up to which the rows of the first marker have been processed */
#include "check/check.h"
#include "kv/kv_priv.h"
#include "tombstone/tomb.h"

enum {
    MARKERS_VERSION = 1
};

#define META_REMOVED   BYTES_LITERAL("kv_removed")
#define META_GC_CURSOR BYTES_LITERAL("kv_tidied")

/* ---- removal markers ------------------------------------------------------------------------- */

struct subtree_tombstone {
    uint64_t index;
    /* a key under the prefix was written since; if not, readers skip the whole prefix */
    bool written;
    struct bytes prefix;
};

static bool read_next_tombstone(struct reader *r, struct subtree_tombstone *ret_marker)
{
    if (reader_left(r) == 0) {
        return false;
    }
    ret_marker->index = read_u64(r);
    ret_marker->written = read_u8(r) != 0;
    ret_marker->prefix = read_blob(r, KV_KEY_MAX);
    return reader_ok(r);
}

static void write_tombstone(struct writer *w, const struct subtree_tombstone *marker)
{
    write_u64(w, marker->index);
    write_u8(w, marker->written ? 1 : 0);
    write_blob(w, marker->prefix);
}

/* Decodes the row of removal markers. Returns ERR_CORRUPT unless every marker in it can be
 * parsed. */
static enum err decode_tombstones(struct bytes row, struct kv_removed *ret_removed)
{
    struct reader r = reader_of(row);
    uint8_t version = read_u8(&r);
    struct kv_removed removed = {.markers = bytes_from(row, row.len > 0 ? 1 : 0)};
    struct subtree_tombstone marker;
    while (read_next_tombstone(&r, &marker)) {
    }
    if (!reader_ok(&r) || version != MARKERS_VERSION) {
        return ERR_CORRUPT;
    }
    *ret_removed = removed;
    return ERR_OK;
}

enum err kv_removed_get(struct table_txn *txn, struct kv_removed *ret_removed)
{
    struct bytes row;
    enum err err = table_get_rare(txn, META_REMOVED, &row);
    if (err == ERR_NOT_FOUND) {
        *ret_removed = (struct kv_removed){{NULL, 0}};
        return ERR_OK;
    }
    TRY(err);
    return decode_tombstones(row, ret_removed);
}

bool kv_decode_tombstones_row(struct bytes key, struct bytes value, struct kv_removed *ret_removed)
{
    return bytes_eq(key, META_REMOVED) && decode_tombstones(value, ret_removed) == ERR_OK;
}

uint64_t kv_removed_at(const struct kv_removed *removed, struct bytes key)
{
    uint64_t index = 0;
    struct subtree_tombstone marker;
    struct reader r = reader_of(removed->markers);
    /* later markers have higher indexes, so the last match wins */
    while (read_next_tombstone(&r, &marker)) {
        index = bytes_has_prefix(key, marker.prefix) ? marker.index : index;
    }
    return index;
}

uint64_t kv_removed_under(const struct kv_removed *removed, struct bytes prefix)
{
    uint64_t index = 0;
    struct subtree_tombstone marker;
    struct reader r = reader_of(removed->markers);
    while (read_next_tombstone(&r, &marker)) {
        bool touches =
            bytes_has_prefix(prefix, marker.prefix) || bytes_has_prefix(marker.prefix, prefix);
        index = touches ? marker.index : index;
    }
    return index;
}

enum err kv_row_is_gone(const struct kv_removed *removed, struct bytes key, struct bytes row,
                        bool *ret_gone)
{
    struct kv_record record;
    uint64_t index = removed->markers.len > 0 ? kv_removed_at(removed, key) : 0;
    *ret_gone = false;
    if (index == 0) {
        return ERR_OK;
    }
    enum err err = kv_record_decode(row, &record);
    *ret_gone = err == ERR_OK && record.modify_index < index;
    return err;
}

bool kv_removed_whole(const struct kv_removed *removed, struct bytes key, struct bytes *ret_prefix)
{
    struct subtree_tombstone marker;
    struct reader r = reader_of(removed->markers);
    while (read_next_tombstone(&r, &marker)) {
        if (!marker.written && marker.prefix.len <= TABLE_KEY_ORDERED &&
            bytes_has_prefix(key, marker.prefix)) {
            *ret_prefix = marker.prefix;
            return true;
        }
    }
    return false;
}

enum err kv_note_written(struct apply *a, struct bytes key)
{
    struct kv_removed removed;
    struct subtree_tombstone marker;
    bool changed = false;
    TRY(kv_removed_get(a->txn, &removed));
    if (removed.markers.len == 0) {
        return ERR_OK;
    }
    buf_clear(a->record);
    struct reader r = reader_of(removed.markers);
    struct writer w = writer_of(a->record);
    write_u8(&w, MARKERS_VERSION);
    while (read_next_tombstone(&r, &marker)) {
        bool below = bytes_has_prefix(key, marker.prefix);
        changed = changed || (below && !marker.written);
        marker.written = marker.written || below;
        write_tombstone(&w, &marker);
    }
    TRY(w.err);
    return changed ? table_put(a->txn, TABLE_META, META_REMOVED, buf_bytes(a->record)) : ERR_OK;
}

/* ---- removing a subtree ---------------------------------------------------------------------- */

/* Sets `*ret_more` if there are more than `than` rows under `prefix`, counting rows of removed
 * subtrees too. */
static enum err has_more_rows_than(struct apply *a, struct bytes prefix, uint32_t than,
                                   bool *ret_more)
{
    struct table_scan scan;
    uint32_t count = 0;
    enum err err = table_scan(&scan, a->txn, TABLE_KV, prefix);
    while (err == ERR_OK && count <= than) {
        count++;
        err = table_scan_next(&scan);
    }
    table_scan_end(&scan);
    *ret_more = count > than;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Encodes into `a->record` the removal markers that `added` does not cover, followed by `added`.
 * Sets `*ret_count` to the resulting number of markers, and `*ret_first` to whether the old first
 * marker was kept. */
static enum err encode_tombstones_adding(struct apply *a, const struct subtree_tombstone *added,
                                         uint32_t *ret_count, bool *ret_first)
{
    struct kv_removed removed;
    struct subtree_tombstone marker;
    TRY(kv_removed_get(a->txn, &removed));
    buf_clear(a->record);
    struct reader r = reader_of(removed.markers);
    struct writer w = writer_of(a->record);
    write_u8(&w, MARKERS_VERSION);
    *ret_count = 1;
    *ret_first = true;
    for (bool first = true; read_next_tombstone(&r, &marker); first = false) {
        if (!bytes_has_prefix(marker.prefix, added->prefix)) {
            write_tombstone(&w, &marker);
            ++*ret_count;
        } else if (first) {
            *ret_first = false;
        }
    }
    write_tombstone(&w, added);
    return w.err;
}

static enum err delete_gc_cursor(struct apply *a)
{
    enum err err = table_delete(a->txn, TABLE_META, META_GC_CURSOR);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

enum err kv_apply_remove_tree(struct apply *a, struct bytes prefix, uint32_t at_once)
{
    bool many = false;
    TRY(has_more_rows_than(a, prefix, at_once, &many));
    if (!many) {
        return kv_delete_rows(a, prefix);
    }
    uint32_t count = 0;
    bool first_stays = true;
    TRY(encode_tombstones_adding(
        a, &(struct subtree_tombstone){.index = a->index, .prefix = prefix}, &count, &first_stays));
    if (count > KV_REMOVED_MAX) {
        return apply_refuse(
            a, ERR_FULL, "too many large subtrees are still being deleted: try again in a moment");
    }
    TRY(table_put(a->txn, TABLE_META, META_REMOVED, buf_bytes(a->record)));
    if (!first_stays) {
        TRY(delete_gc_cursor(a));
    }
    a->result->value = KV_UNCOUNTED;
    apply_report(a, &(struct apply_change){
                        .table = TABLE_KV, .deleted = true, .below = true, .key = prefix});
    return ERR_OK;
}

/* ---- deleting the rows of removed subtrees --------------------------------------------------- */

/* The progress of deleting the rows of one removal marker. It holds copies, so it stays valid
 * across writes. */
struct gc_cursor {
    uint64_t index;
    size_t prefix_len;
    size_t key_len;
    uint8_t prefix[KV_KEY_MAX];
    uint8_t key[KV_KEY_MAX]; /* the last key that was processed */
};

static enum err read_gc_cursor(struct apply *a, const struct subtree_tombstone *marker,
                               struct gc_cursor *ret_cursor)
{
    struct bytes key;
    ret_cursor->index = marker->index;
    ret_cursor->prefix_len = marker->prefix.len;
    ret_cursor->key_len = 0;
    bytes_copy(ret_cursor->prefix, marker->prefix);
    enum err err = table_get(a->txn, TABLE_META, META_GC_CURSOR, &key);
    if (err == ERR_OK && (key.len == 0 || key.len > sizeof(ret_cursor->key))) {
        return ERR_CORRUPT;
    }
    if (err == ERR_OK) {
        memcpy(ret_cursor->key, key.data, key.len);
        ret_cursor->key_len = key.len;
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Deletes the scan's current row if the row is older than the removal marker. */
static enum err delete_row_if_removed(struct apply *a, struct gc_cursor *cursor,
                                      const struct table_scan *scan)
{
    struct kv_record record;
    enum err err = kv_record_decode(scan->value, &record);
    if (err != ERR_OK || scan->key.len == 0 || scan->key.len > sizeof(cursor->key)) {
        return ERR_CORRUPT;
    }
    bool is_gone = record.modify_index < cursor->index;
    memcpy(cursor->key, scan->key.data, scan->key.len);
    cursor->key_len = scan->key.len;
    if (!is_gone) {
        return ERR_OK;
    }
    struct kv_held held;
    kv_held_of(record.session, scan->key, &held);
    TRY(table_delete(a->txn, TABLE_KV, bytes_of(cursor->key, cursor->key_len)));
    return kv_held_remove(a, &held);
}

/* Deletes dead rows of a removed subtree until the allowance `left` is spent. Returns ERR_NOT_FOUND
 * when no rows are left. */
static enum err delete_removed_rows(struct apply *a, struct gc_cursor *cursor,
                                    struct table_allowance *left)
{
    uint8_t from[KV_KEY_MAX];
    size_t from_len = cursor->key_len;
    struct table_scan scan;
    memcpy(from, cursor->key, from_len);
    enum err err =
        table_scan_from(&scan, a->txn, TABLE_KV, bytes_of(cursor->prefix, cursor->prefix_len),
                        bytes_of(from, from_len));
    while (err == ERR_OK && !table_is_spent(left)) {
        table_spend(left, 1, scan.key.len + scan.value.len);
        err = delete_row_if_removed(a, cursor, &scan);
        if (err == ERR_OK) {
            err = table_scan_next(&scan);
        }
    }
    table_scan_end(&scan);
    return err;
}

static enum err drop_first_tombstone(struct apply *a)
{
    struct kv_removed removed;
    struct subtree_tombstone first;
    TRY(kv_removed_get(a->txn, &removed));
    struct reader r = reader_of(removed.markers);
    CHECK(read_next_tombstone(&r, &first));
    bool last = reader_left(&r) == 0;
    struct writer w = writer_of_cleared_buf(a->record);
    write_u8(&w, MARKERS_VERSION);
    write_raw(&w, read_raw(&r, reader_left(&r)));
    TRY(w.err);
    TRY(delete_gc_cursor(a));
    TRY(tomb_raise_floor(a, first.index));
    return last ? table_delete(a->txn, TABLE_META, META_REMOVED)
                : table_put(a->txn, TABLE_META, META_REMOVED, buf_bytes(a->record));
}

enum err kv_needs_gc(struct table_txn *txn, bool *ret_untidy)
{
    struct kv_removed removed;
    enum err err = kv_removed_get(txn, &removed);
    *ret_untidy = err == ERR_OK && removed.markers.len > 0;
    return err;
}

enum err kv_gc_step(struct apply *a, struct table_allowance *left)
{
    struct kv_removed removed;
    struct subtree_tombstone first;
    struct gc_cursor cursor;
    TRY(kv_removed_get(a->txn, &removed));
    while (removed.markers.len > 0 && !table_is_spent(left)) {
        struct reader r = reader_of(removed.markers);
        CHECK(read_next_tombstone(&r, &first));
        enum err err = read_gc_cursor(a, &first, &cursor);
        if (err == ERR_OK) {
            err = delete_removed_rows(a, &cursor, left);
        }
        if (err == ERR_OK) {
            return table_put(a->txn, TABLE_META, META_GC_CURSOR,
                             bytes_of(cursor.key, cursor.key_len));
        }
        if (err != ERR_NOT_FOUND) {
            return err;
        }
        TRY(drop_first_tombstone(a));
        TRY(kv_removed_get(a->txn, &removed));
    }
    return ERR_OK;
}
