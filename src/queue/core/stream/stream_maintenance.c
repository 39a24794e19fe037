/* Implements the tick, the periodic maintenance of streams. A tick expires old messages and message
 * IDs, continues deferred work, and deletes garbage rows.
 *
 * A stream with more work than one tick allows is rescheduled for that tick's time, behind the
 * other streams that are due. Streams are therefore served round-robin. */
#include "stream/stream_priv.h"

enum {
    AGE_STEP_MS = 50, /* messages that expire within this interval are removed together */
    GARBAGE_ROW_BYTES = 1024,
    GARBAGE_PREFIX_MAX = STREAM_SHELF_BYTES
};

/* ---- garbage --------------------------------------------------------------------------------- */

static enum err note_garbage(struct table_txn *txn, enum table_id table, struct bytes prefix,
                             struct bytes below)
{
    struct stream_key key;
    uint8_t number = (uint8_t)table;
    stream_key_part(&key, STREAM_PART_GARBAGE);
    stream_key_text(&key, bytes_of(&number, 1));
    return table_put(txn, TABLE_STREAM_PARTS, stream_key_text(&key, prefix), below);
}

enum err stream_garbage_add(struct table_txn *txn, enum table_id table, struct bytes prefix)
{
    return note_garbage(txn, table, prefix, bytes_of(NULL, 0));
}

enum err stream_consumer_garbage_below(struct stream_open *open, struct bytes prefix,
                                       uint64_t below)
{
    uint8_t raw[sizeof(below)];
    CHECK(prefix.len <= GARBAGE_PREFIX_MAX);
    put_u64_be(raw, below);
    return note_garbage(open->work->a->txn, TABLE_CONSUMERS, prefix, bytes_of(raw, sizeof(raw)));
}

/* Deletes garbage rows under `prefix` while ctx->garbage_rows allows. Returns ERR_NOT_FOUND once
 * all of them are deleted. */
static enum err delete_garbage(struct stream_work *work, enum table_id table, struct bytes prefix,
                               struct bytes below)
{
    struct table_scan scan;
    enum err err = table_scan(&scan, work->a->txn, table, prefix);
    while (err == ERR_OK && work->garbage_rows > 0) {
        if (below.len > 0 && bytes_cmp(bytes_from(scan.key, prefix.len), below) >= 0) {
            err = ERR_NOT_FOUND;
            break;
        }
        uint64_t weight = 1 + (scan.key.len + scan.value.len) / GARBAGE_ROW_BYTES;
        work->garbage_rows -= (uint32_t)min_u64(weight, work->garbage_rows);
        buf_clear(&work->row);
        err = buf_append(&work->row, scan.key);
        if (err == ERR_OK) {
            err = table_delete(work->a->txn, table, buf_bytes(&work->row));
        }
        if (err == ERR_OK) {
            err = table_scan_next(&scan);
        }
    }
    table_scan_end(&scan);
    return err;
}

enum err stream_garbage_collect(struct stream_work *work)
{
    enum err err = ERR_OK;
    while (err == ERR_OK && work->garbage_rows > 0) {
        struct stream_key key;
        struct bytes rest;
        struct bytes value;
        err =
            stream_seek(work->a->txn, stream_key_part(&key, STREAM_PART_GARBAGE), 1, &rest, &value);
        if (err != ERR_OK) {
            return err == ERR_NOT_FOUND ? ERR_OK : err;
        }
        if (rest.len < 2 || rest.len > 1 + GARBAGE_PREFIX_MAX || value.len > sizeof(uint64_t)) {
            return ERR_CORRUPT;
        }
        struct bytes note = stream_key_text(&key, rest);
        struct bytes below = bytes_from(stream_key_text(&key, value), note.len);
        err = delete_garbage(work, (enum table_id)note.data[1], bytes_from(note, 2), below);
        if (err == ERR_NOT_FOUND) {
            work->garbage_rows -= work->garbage_rows > 0 ? 1 : 0;
            err = table_delete(work->a->txn, TABLE_STREAM_PARTS, note);
        }
    }
    return err;
}

/* ---- scheduling ticks ------------------------------------------------------------------------ */

static struct bytes due_key(struct stream_key *key, clk_ms due_ms, uint64_t id)
{
    stream_key_part(key, STREAM_PART_DUE);
    stream_key_u64(key, due_ms);
    return stream_key_u64(key, id);
}

enum err stream_due_move(struct table_txn *txn, uint64_t id, clk_ms from_ms, clk_ms to_ms)
{
    struct stream_key key;
    enum err err = ERR_OK;
    if (from_ms != UINT64_MAX) {
        err = table_delete(txn, TABLE_STREAM_PARTS, due_key(&key, from_ms, id));
    }
    if (err == ERR_OK && to_ms != UINT64_MAX) {
        err = table_put(txn, TABLE_STREAM_PARTS, due_key(&key, to_ms, id), bytes_of(NULL, 0));
    }
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

static clk_ms due_of(const struct stream_open *open)
{
    const struct stream_row *row = &open->row;
    clk_ms due_ms = stream_ids_due(open);
    if (row->sweep > 0 || row->review_to > 0 || stream_is_over_limits(open)) {
        return open->work->a->time_ms;
    }
    clk_ms old_ms = 0;
    if (open->config.marker_ttl_ns > 0) {
        uint64_t due_ns = stream_marker_due_ns(open);
        old_ms = due_ns != UINT64_MAX ? due_ns / STREAM_NS_PER_MS + 1 : 0;
    } else if (row->stream.messages > 0 && open->config.max_age_ns > 0) {
        old_ms = row->stream.first_ns / STREAM_NS_PER_MS +
                 open->config.max_age_ns / STREAM_NS_PER_MS + 2;
    }
    return old_ms > 0 ? min_u64(due_ms, (old_ms + AGE_STEP_MS - 1) / AGE_STEP_MS * AGE_STEP_MS)
                      : due_ms;
}

enum err stream_schedule(struct stream_open *open, bool exactly)
{
    clk_ms was_ms = open->row.due_ms;
    clk_ms due_ms = due_of(open);
    if (due_ms == was_ms || (due_ms > was_ms && !exactly)) {
        return ERR_OK;
    }
    open->row.due_ms = due_ms;
    stream_note(open, 0);
    return stream_due_move(open->work->a->txn, open->row.stream.id, was_ms, due_ms);
}

/* Finds the stream with the earliest scheduled tick. Sets *ret_due_ms to UINT64_MAX if no tick is
 * scheduled. */
static enum err first_due(struct table_txn *txn, clk_ms *ret_due_ms, uint64_t *ret_id)
{
    struct stream_key key;
    struct bytes rest;
    struct bytes value;
    enum err err = stream_seek(txn, stream_key_part(&key, STREAM_PART_DUE), 1, &rest, &value);
    if (err == ERR_OK && rest.len != 2 * sizeof(uint64_t)) {
        return ERR_CORRUPT;
    }
    *ret_due_ms = err == ERR_OK ? get_u64_be(rest.data) : UINT64_MAX;
    *ret_id = err == ERR_OK ? get_u64_be(rest.data + sizeof(uint64_t)) : 0;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

enum err stream_due(struct table_txn *txn, clk_ms *ret_due_ms)
{
    struct stream_key key;
    struct bytes rest;
    struct bytes value;
    uint64_t id = 0;
    enum err err = stream_seek(txn, stream_key_part(&key, STREAM_PART_GARBAGE), 1, &rest, &value);
    if (err == ERR_OK) {
        *ret_due_ms = 0;
    }
    return err == ERR_NOT_FOUND ? first_due(txn, ret_due_ms, &id) : err;
}

/* ---- the tick -------------------------------------------------------------------------------- */

static enum err tick_stream(struct stream_work *work, uint64_t id, clk_ms due_ms)
{
    struct stream_open *open = NULL;
    enum err err = stream_open_get(work, id, &open);
    if (err == ERR_NOT_FOUND) {
        struct stream_key key;
        stream_key_part(&key, STREAM_PART_DROPPED);
        TRY(table_delete(work->a->txn, TABLE_STREAM_PARTS, stream_key_u64(&key, id)));
        return stream_due_move(work->a->txn, id, due_ms, UINT64_MAX);
    }
    TRY(err);
    TRY(stream_ids_age(open));
    TRY(stream_catch_up(open));
    return stream_schedule(open, true);
}

enum err stream_tick_apply(struct stream_work *work, struct stream_result *result)
{
    struct table_txn *txn = work->a->txn;
    clk_ms due_ms = 0;
    uint64_t id = 0;
    if (!work->ticked) {
        /* The tick gets its own work budget. Otherwise maintenance would starve in a group whose
         * Raft entries are full of publishes. */
        work->effort = STREAM_EFFORT;
        work->garbage_rows += STREAM_GARBAGE_ROWS;
        work->ticked = true;
    }
    TRY(first_due(txn, &due_ms, &id));
    while (id != 0 && due_ms <= work->a->time_ms && work->effort > 0) {
        TRY(tick_stream(work, id, due_ms));
        work->effort -= (int64_t)3 * STREAM_EFFORT_ROW;
        TRY(first_due(txn, &due_ms, &id));
    }
    TRY(stream_garbage_collect(work));
    TRY(stream_due(txn, &due_ms));
    result->flag = due_ms <= work->a->time_ms;
    return ERR_OK;
}
