/* Removes large KV subtrees in one step, and deletes their rows incrementally afterwards.
 *
 * Removing many keys writes a single removal marker {index, prefix}.
 * From then on, commands and readers treat every row under the prefix that was last changed before
 * that index as gone. Keys written there later are newer and remain. kv_tidy deletes the dead rows,
 * starting with the oldest marker. When none is left, it drops the marker and raises the tombstone
 * floor to the marker's index.
 *
 * The state is in two rows of TABLE_META. That table precedes all keys in a snapshot file, so a
 * sequential reader knows for each key whether it is gone.
 *   "kv_removed": version u8 = 1 | {index u64 | written since u8 | prefix blob} ..., oldest first
 *   "kv_tidied":  the key up to which the rows of the first marker have been processed */
#include "check/check.h"
#include "kv/kv_priv.h"
#include "tombstone/tomb.h"

enum {
    LINES_VERSION = 1
};

#define META_REMOVED BYTES_LITERAL("kv_removed")
#define META_TIDIED  BYTES_LITERAL("kv_tidied")

/* ---- removal markers ------------------------------------------------------------------------- */

struct line {
    uint64_t index;
    /* a key under the prefix was written since; if not, readers skip the whole prefix */
    bool written;
    struct bytes prefix;
};

static bool next_line(struct reader *r, struct line *ret_line)
{
    if (reader_left(r) == 0) {
        return false;
    }
    ret_line->index = read_u64(r);
    ret_line->written = read_u8(r) != 0;
    ret_line->prefix = read_blob(r, KV_KEY_MAX);
    return reader_ok(r);
}

static void write_line(struct writer *w, const struct line *line)
{
    write_u64(w, line->index);
    write_u8(w, line->written ? 1 : 0);
    write_blob(w, line->prefix);
}

/* Decodes the row of removal markers. Returns ERR_CORRUPT unless every marker in it can be
 * parsed. */
static enum err removed_decode(struct bytes row, struct kv_removed *ret_removed)
{
    struct reader r = reader_of(row);
    uint8_t version = read_u8(&r);
    struct kv_removed removed = {.lines = bytes_from(row, row.len > 0 ? 1 : 0)};
    struct line line;
    while (next_line(&r, &line)) {
    }
    if (!reader_ok(&r) || version != LINES_VERSION) {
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
    return removed_decode(row, ret_removed);
}

bool kv_removed_row(struct bytes key, struct bytes value, struct kv_removed *ret_removed)
{
    return bytes_eq(key, META_REMOVED) && removed_decode(value, ret_removed) == ERR_OK;
}

uint64_t kv_removed_at(const struct kv_removed *removed, struct bytes key)
{
    uint64_t index = 0;
    struct line line;
    struct reader r = reader_of(removed->lines);
    while (next_line(&r, &line)) { /* later markers have higher indexes, so the last match wins */
        index = bytes_has_prefix(key, line.prefix) ? line.index : index;
    }
    return index;
}

uint64_t kv_removed_under(const struct kv_removed *removed, struct bytes prefix)
{
    uint64_t index = 0;
    struct line line;
    struct reader r = reader_of(removed->lines);
    while (next_line(&r, &line)) {
        bool touches =
            bytes_has_prefix(prefix, line.prefix) || bytes_has_prefix(line.prefix, prefix);
        index = touches ? line.index : index;
    }
    return index;
}

enum err kv_row_is_gone(const struct kv_removed *removed, struct bytes key, struct bytes row,
                        bool *ret_gone)
{
    struct kv_record record;
    uint64_t index = removed->lines.len > 0 ? kv_removed_at(removed, key) : 0;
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
    struct line line;
    struct reader r = reader_of(removed->lines);
    while (next_line(&r, &line)) {
        if (!line.written && line.prefix.len <= TABLE_KEY_ORDERED &&
            bytes_has_prefix(key, line.prefix)) {
            *ret_prefix = line.prefix;
            return true;
        }
    }
    return false;
}

enum err kv_note_written(struct apply *a, struct bytes key)
{
    struct kv_removed removed;
    struct line line;
    bool news = false;
    TRY(kv_removed_get(a->txn, &removed));
    if (removed.lines.len == 0) {
        return ERR_OK;
    }
    buf_clear(a->record);
    struct reader r = reader_of(removed.lines);
    struct writer w = writer_of(a->record);
    write_u8(&w, LINES_VERSION);
    while (next_line(&r, &line)) {
        bool below = bytes_has_prefix(key, line.prefix);
        news = news || (below && !line.written);
        line.written = line.written || below;
        write_line(&w, &line);
    }
    TRY(w.err);
    return news ? table_put(a->txn, TABLE_META, META_REMOVED, buf_bytes(a->record)) : ERR_OK;
}

/* ---- removing a subtree ---------------------------------------------------------------------- */

/* Sets `*ret_more` if there are more than `than` rows under `prefix`, counting rows of removed
 * subtrees too. */
static enum err has_more_rows(struct apply *a, struct bytes prefix, uint32_t than, bool *ret_more)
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
static enum err add_line(struct apply *a, const struct line *added, uint32_t *ret_count,
                         bool *ret_first)
{
    struct kv_removed removed;
    struct line line;
    TRY(kv_removed_get(a->txn, &removed));
    buf_clear(a->record);
    struct reader r = reader_of(removed.lines);
    struct writer w = writer_of(a->record);
    write_u8(&w, LINES_VERSION);
    *ret_count = 1;
    *ret_first = true;
    for (bool first = true; next_line(&r, &line); first = false) {
        if (!bytes_has_prefix(line.prefix, added->prefix)) {
            write_line(&w, &line);
            ++*ret_count;
        } else if (first) {
            *ret_first = false;
        }
    }
    write_line(&w, added);
    return w.err;
}

static enum err forget_place(struct apply *a)
{
    enum err err = table_delete(a->txn, TABLE_META, META_TIDIED);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

enum err kv_apply_remove_tree(struct apply *a, struct bytes prefix, uint32_t at_once)
{
    bool many = false;
    TRY(has_more_rows(a, prefix, at_once, &many));
    if (!many) {
        return kv_delete_rows(a, prefix);
    }
    uint32_t count = 0;
    bool first_stays = true;
    TRY(add_line(a, &(struct line){.index = a->index, .prefix = prefix}, &count, &first_stays));
    if (count > KV_REMOVED_MAX) {
        return apply_refuse(
            a, ERR_FULL, "too many large subtrees are still being deleted: try again in a moment");
    }
    TRY(table_put(a->txn, TABLE_META, META_REMOVED, buf_bytes(a->record)));
    if (!first_stays) {
        TRY(forget_place(a));
    }
    a->result->value = KV_UNCOUNTED;
    apply_report(a, &(struct apply_change){
                        .table = TABLE_KV, .deleted = true, .below = true, .key = prefix});
    return ERR_OK;
}

/* ---- deleting the rows of removed subtrees --------------------------------------------------- */

/* The progress of deleting the rows of one removal marker. It holds copies, so it stays valid
 * across writes. */
struct place {
    uint64_t index;
    size_t prefix_len;
    size_t key_len;
    uint8_t prefix[KV_KEY_MAX];
    uint8_t key[KV_KEY_MAX]; /* the last key that was processed */
};

static enum err place_read(struct apply *a, const struct line *line, struct place *ret_place)
{
    struct bytes key;
    ret_place->index = line->index;
    ret_place->prefix_len = line->prefix.len;
    ret_place->key_len = 0;
    bytes_copy(ret_place->prefix, line->prefix);
    enum err err = table_get(a->txn, TABLE_META, META_TIDIED, &key);
    if (err == ERR_OK && (key.len == 0 || key.len > sizeof(ret_place->key))) {
        return ERR_CORRUPT;
    }
    if (err == ERR_OK) {
        memcpy(ret_place->key, key.data, key.len);
        ret_place->key_len = key.len;
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Deletes the scan's current row if the row is older than the removal marker. */
static enum err tidy_row(struct apply *a, struct place *place, const struct table_scan *scan)
{
    struct kv_record record;
    enum err err = kv_record_decode(scan->value, &record);
    if (err != ERR_OK || scan->key.len == 0 || scan->key.len > sizeof(place->key)) {
        return ERR_CORRUPT;
    }
    bool is_gone = record.modify_index < place->index;
    memcpy(place->key, scan->key.data, scan->key.len);
    place->key_len = scan->key.len;
    if (!is_gone) {
        return ERR_OK;
    }
    struct kv_held held;
    kv_held_of(record.session, scan->key, &held);
    TRY(table_delete(a->txn, TABLE_KV, bytes_of(place->key, place->key_len)));
    return kv_held_remove(a, &held);
}

/* Deletes dead rows of a removed subtree until the allowance `left` is spent. Returns ERR_NOT_FOUND
 * when no rows are left. */
static enum err tidy_rows(struct apply *a, struct place *place, struct table_allowance *left)
{
    uint8_t from[KV_KEY_MAX];
    size_t from_len = place->key_len;
    struct table_scan scan;
    memcpy(from, place->key, from_len);
    enum err err =
        table_scan_from(&scan, a->txn, TABLE_KV, bytes_of(place->prefix, place->prefix_len),
                        bytes_of(from, from_len));
    while (err == ERR_OK && !table_is_spent(left)) {
        table_spend(left, 1, scan.key.len + scan.value.len);
        err = tidy_row(a, place, &scan);
        if (err == ERR_OK) {
            err = table_scan_next(&scan);
        }
    }
    table_scan_end(&scan);
    return err;
}

static enum err drop_first_line(struct apply *a)
{
    struct kv_removed removed;
    struct line first;
    TRY(kv_removed_get(a->txn, &removed));
    struct reader r = reader_of(removed.lines);
    CHECK(next_line(&r, &first));
    bool last = reader_left(&r) == 0;
    struct writer w = writer_from_start(a->record);
    write_u8(&w, LINES_VERSION);
    write_raw(&w, read_raw(&r, reader_left(&r)));
    TRY(w.err);
    TRY(forget_place(a));
    TRY(tomb_raise_floor(a, first.index));
    return last ? table_delete(a->txn, TABLE_META, META_REMOVED)
                : table_put(a->txn, TABLE_META, META_REMOVED, buf_bytes(a->record));
}

enum err kv_is_untidy(struct table_txn *txn, bool *ret_untidy)
{
    struct kv_removed removed;
    enum err err = kv_removed_get(txn, &removed);
    *ret_untidy = err == ERR_OK && removed.lines.len > 0;
    return err;
}

enum err kv_tidy(struct apply *a, struct table_allowance *left)
{
    struct kv_removed removed;
    struct line first;
    struct place place;
    TRY(kv_removed_get(a->txn, &removed));
    while (removed.lines.len > 0 && !table_is_spent(left)) {
        struct reader r = reader_of(removed.lines);
        CHECK(next_line(&r, &first));
        enum err err = place_read(a, &first, &place);
        if (err == ERR_OK) {
            err = tidy_rows(a, &place, left);
        }
        if (err == ERR_OK) {
            return table_put(a->txn, TABLE_META, META_TIDIED, bytes_of(place.key, place.key_len));
        }
        if (err != ERR_NOT_FOUND) {
            return err;
        }
        TRY(drop_first_line(a));
        TRY(kv_removed_get(a->txn, &removed));
    }
    return ERR_OK;
}
