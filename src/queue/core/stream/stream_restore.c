/* Rebuilds the state of streams from the rows of a backup.
 *
 * Only data that cannot be derived is taken from the backup: directory entries, sequence numbers,
 * ranges, subject names and message IDs. The messages of each range are appended again, so counts,
 * subjects and indexes are built by the usual code. Rows arrive in key order, which is also the
 * order in which they are needed:
 *
 *   stream row       saved in a temporary row ('p' id 't' 0)
 *   directory entry  creates the stream, without messages, using the saved row
 *   subject names    saved in temporary rows ('p' id 't' number)
 *   ranges           append the messages, using the saved names
 *
 * The temporary rows are marked as garbage. Rows of row generations, ID generations and streams
 * that were garbage in the backup are skipped. Consumer rows are passed to the `restore_row` hook.
 *
 * Command bodies, after version u8 = 1:
 *   again:    table u8 | key blob | value
 *   message:  stream u64 | sequence u64 | the stored form
 *
 * `again` has version 3 or 4 instead if its row needs that feature level. */
#include "stream/stream_priv.h"
#include "subject/subject.h"

enum {
    ID_BYTES = sizeof(uint64_t),
    STAGING_KEY_BYTES = STREAM_OWN_BYTES + sizeof(uint32_t),
    RANGE_WEIGHT = 32 /* cost of restoring one range row, in ordinary rows */
};

/* ---- encoding commands ----------------------------------------------------------------------- */

enum err stream_restore_row_encode(enum table_id table, struct bytes key, struct bytes value,
                                   struct buf *to, uint32_t *ret_rows)
{
    bool is_part = table == TABLE_STREAM_PARTS;
    if (key.len == 0) {
        return ERR_CORRUPT;
    }
    if (is_part && key.data[0] != STREAM_PART_OWN && key.data[0] != STREAM_PART_HIGHEST) {
        *ret_rows = 0;
        return ERR_OK;
    }
    struct writer w = apply_body_begin(to);
    write_u8(&w, (uint8_t)table);
    write_blob(&w, key);
    write_raw(&w, value);
    bool is_range = is_part && key.len == STREAM_GEN_BYTES + ID_BYTES &&
                    key.data[STREAM_GEN_BYTES - 1] == STREAM_GEN_RANGE;
    *ret_rows = is_range ? RANGE_WEIGHT : 1;
    return w.err;
}

bool stream_row_needs_level_3(enum table_id table, struct bytes key, struct bytes value)
{
    const bool is_own = table == TABLE_STREAM_PARTS && key.len >= STREAM_OWN_BYTES &&
                        key.data[0] == STREAM_PART_OWN;
    const uint8_t what = is_own ? key.data[STREAM_OWN_BYTES - 1] : 0;
    if (table == TABLE_STREAM_NAMES || what == STREAM_OWN_ENTRY) {
        struct stream_dir_entry entry;
        return stream_dir_entry_decode(value, &entry) &&
               (entry.config.origins.len > 0 || entry.config.marker_ttl_ns > 0);
    }
    if (what == STREAM_OWN_GENERATION && key.len > STREAM_GEN_BYTES &&
        key.data[STREAM_GEN_BYTES - 1] == STREAM_GEN_SUBJECT) {
        struct stream_subject_state state;
        return stream_subject_state_decode(value, &state) &&
               (state.marker > 0 || state.tombstone > 0);
    }
    return what == STREAM_OWN_HISTORY || what == STREAM_OWN_POSITION;
}

bool stream_row_needs_level_4(enum table_id table, struct bytes key, struct bytes value)
{
    const bool is_own = table == TABLE_STREAM_PARTS && key.len >= STREAM_OWN_BYTES &&
                        key.data[0] == STREAM_PART_OWN;
    const uint8_t what = is_own ? key.data[STREAM_OWN_BYTES - 1] : 0;
    if (table == TABLE_STREAM_NAMES || what == STREAM_OWN_ENTRY) {
        struct stream_dir_entry entry;
        return stream_dir_entry_decode(value, &entry) && entry.config.allow_msg_ttl;
    }
    if (table == TABLE_STREAMS) {
        struct stream_row row;
        return stream_row_decode(key, value, &row) && stream_row_has_level_4_fields(&row);
    }
    if (what == STREAM_OWN_GENERATION && key.len > STREAM_GEN_BYTES) {
        const uint8_t kind = key.data[STREAM_GEN_BYTES - 1];
        return kind == STREAM_GEN_TTL || kind == STREAM_GEN_EXPIRY || kind == STREAM_GEN_ACKED;
    }
    return what == STREAM_OWN_HOLD;
}

enum err stream_restore_message_encode(uint64_t stream, uint64_t sequence, struct bytes stored,
                                       struct buf *to)
{
    struct writer w = apply_body_begin(to);
    write_u64(&w, stream);
    write_u64(&w, sequence);
    write_raw(&w, stored);
    return w.err;
}

/* ---- restoring rows (ERR_BAD_INPUT means an invalid row) ------------------------------------- */

static struct bytes staging_row_key(uint8_t key[STAGING_KEY_BYTES], uint64_t id, uint32_t number)
{
    key[0] = STREAM_PART_OWN;
    put_u64_be(key + 1, id);
    key[STREAM_OWN_BYTES - 1] = STREAM_OWN_STAGING;
    put_u32_be(key + STREAM_OWN_BYTES, number);
    return bytes_of(key, STAGING_KEY_BYTES);
}

static enum err restore_stream(struct stream_apply_ctx *ctx, uint64_t id, struct bytes value)
{
    struct table_txn *txn = ctx->a->txn;
    uint8_t raw[STAGING_KEY_BYTES];
    struct stream_row_key key;
    struct stream_dir_entry entry;
    struct stream_row row;
    struct bytes staged;
    struct bytes staging = staging_row_key(raw, id, 0);
    enum err err = stream_row_get(txn, id, &row);
    if (err != ERR_NOT_FOUND) {
        return err == ERR_OK ? ERR_BAD_INPUT : err;
    }
    err = table_get(txn, TABLE_STREAM_PARTS, staging, &staged);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_BAD_INPUT : err;
    }
    if (!stream_row_decode(bytes_of(staging.data + 1, ID_BYTES), staged, &row) ||
        row.stream.last > 2 * STREAM_SEQUENCE_MAX || !stream_dir_entry_decode(value, &entry) ||
        entry.id != id) {
        return ERR_BAD_INPUT;
    }
    row.stream.born = ctx->a->index;
    row.stream.messages = row.stream.bytes = row.stream.subjects = row.stream.first_ns = 0;
    row.stream.first = row.stream.last > 0 ? row.stream.last + 1 : 0;
    row.last_subject_number = row.weight = row.holds = row.own_ttls = row.acked = 0;
    row.sweep_subject = row.sweep_subject > 0 ? 1 : 0;
    row.due_ms = UINT64_MAX;
    struct stream_opened_for_apply *handle = stream_handle_new(ctx, &row);
    stream_handle_configure(handle, &entry);
    stream_mark_dirty(handle, 0);
    TRY(stream_garbage_add(txn, TABLE_STREAM_PARTS, bytes_of(raw, STREAM_OWN_BYTES)));
    return table_put(txn, TABLE_STREAM_PARTS, stream_key_begin_with_id(&key, id, STREAM_OWN_ENTRY),
                     value);
}

static enum err restore_message_meta(struct stream_opened_for_apply *handle,
                                     const struct stream_meta_page *range, uint64_t at)
{
    struct stream_msg_meta item = stream_meta_page_get_msg(range, at);
    struct stream_cached_subject *cached = NULL;
    uint8_t key[STAGING_KEY_BYTES];
    struct bytes name = {NULL, 0};
    enum err err = stream_evict_subjects_if_cache_full(handle->ctx);
    if (err == ERR_OK) {
        err = table_get(handle->ctx->a->txn, TABLE_STREAM_PARTS,
                        staging_row_key(key, handle->row.stream.id, item.subject), &name);
    }
    if (err != ERR_OK || item.sequence == 0 || item.subject == 0 ||
        item.sequence > handle->row.stream.last || item.size < STREAM_STORED_HEAD + name.len ||
        item.size > STREAM_STORED_MAX) {
        return err == ERR_OK || err == ERR_NOT_FOUND ? ERR_BAD_INPUT : err;
    }
    TRY(stream_load_subject(handle, name, &cached));
    return stream_append_msg_meta(handle, cached, item.sequence, range->sizes[at], item.time_ns);
}

static enum err restore_meta_page_row(struct stream_opened_for_apply *handle, uint64_t number,
                                      struct bytes value)
{
    struct stream_meta_page range;
    struct stream_cached_meta_page *later = NULL;
    enum err err = stream_load_meta_page_at_or_after(handle, number, &later);
    if (err != ERR_NOT_FOUND || number > handle->row.stream.last / STREAM_RANGE ||
        !stream_meta_page_decode(number, value, &range)) {
        return err == ERR_OK || err == ERR_NOT_FOUND ? ERR_BAD_INPUT : err;
    }
    err = ERR_OK;
    for (uint64_t at = stream_meta_page_next_live(&range, 0); at < STREAM_RANGE && err == ERR_OK;
         at = stream_meta_page_next_live(&range, at + 1)) {
        err = restore_message_meta(handle, &range, at);
    }
    return err;
}

/* Restores a subject's row. Only an unfinished rollup and the positions of markers are taken from
 * the row; everything else is rebuilt from the range rows. */
static enum err restore_subject_row(struct stream_opened_for_apply *handle, struct bytes name,
                                    struct bytes value)
{
    struct stream_subject_state state;
    struct stream_cached_subject *cached = NULL;
    if (name.len == 0 || name.len > STREAM_SUBJECT_MAX ||
        !stream_subject_state_decode(value, &state)) {
        return ERR_BAD_INPUT;
    }
    bool is_needed = state.floor > 0 || state.marker > 0 || state.tombstone > 0;
    enum err err = is_needed ? stream_load_subject(handle, name, &cached) : ERR_OK;
    if (err != ERR_OK || cached == NULL) {
        return err;
    }
    if (state.floor > cached->state.last || cached->state.messages == 0) {
        return ERR_BAD_INPUT;
    }
    cached->state.floor = state.floor;
    cached->state.marker = state.marker;
    cached->state.tombstone = state.tombstone;
    handle->row.sweep_subject = state.floor > 0 ? 1 : handle->row.sweep_subject;
    stream_mark_dirty(handle, 0);
    return stream_mark_subject_dirty(handle, cached);
}

static enum err restore_subject_or_meta_page_row(struct stream_opened_for_apply *handle,
                                                 struct bytes rest, struct bytes value)
{
    uint8_t key[STAGING_KEY_BYTES];
    uint8_t what = rest.len > 0 ? rest.data[0] : 0;
    if (what == STREAM_GEN_NAME && rest.len == 1 + sizeof(uint32_t) &&
        get_u32_be(rest.data + 1) > 0 && value.len <= STREAM_SUBJECT_MAX &&
        subject_is_filter(value)) {
        return table_put(handle->ctx->a->txn, TABLE_STREAM_PARTS,
                         staging_row_key(key, handle->row.stream.id, get_u32_be(rest.data + 1)),
                         value);
    }
    if (what == STREAM_GEN_RANGE && rest.len == 1 + ID_BYTES) {
        return restore_meta_page_row(handle, get_u64_be(rest.data + 1), value);
    }
    if (what == STREAM_GEN_TTL && rest.len == 1 + ID_BYTES) {
        return stream_ttl_restore(handle, get_u64_be(rest.data + 1), value);
    }
    if (what == STREAM_GEN_ACKED && rest.len == 1 + ID_BYTES) {
        struct stream_msg_meta item;
        enum err err = stream_peek_message_meta(handle, get_u64_be(rest.data + 1), &item, NULL);
        TRY(err == ERR_NOT_FOUND ? ERR_BAD_INPUT : err);
        return stream_acked_add(handle, item.sequence);
    }
    if (what == STREAM_GEN_EXPIRY) {
        return ERR_OK; /* derived from the rows of STREAM_GEN_TTL */
    }
    return what == STREAM_GEN_SUBJECT ? restore_subject_row(handle, bytes_from(rest, 1), value)
                                      : ERR_BAD_INPUT;
}

static enum err restore_per_stream_row(struct stream_opened_for_apply *handle, struct bytes key,
                                       struct bytes value)
{
    struct stream_row *row = &handle->row;
    uint8_t what = key.data[STREAM_OWN_BYTES - 1];
    struct bytes rest = bytes_from(key, STREAM_OWN_BYTES);
    if (what == STREAM_OWN_STAGING) {
        return ERR_OK;
    }
    if (what == STREAM_OWN_LAST_ID && rest.len == 0 && value.len <= STREAM_MSG_ID_MAX) {
        return table_put(handle->ctx->a->txn, TABLE_STREAM_PARTS, key, value);
    }
    if (what == STREAM_OWN_HISTORY && rest.len == 0) {
        return stream_history_restore(handle, value);
    }
    if (what == STREAM_OWN_HOLD) {
        return stream_hold_restore(handle, value);
    }
    if (what == STREAM_OWN_POSITION) {
        struct stream_source_copy_position position;
        return rest.len <= STREAM_SUBJECT_MAX && stream_source_position_decode(value, &position)
                   ? table_put(handle->ctx->a->txn, TABLE_STREAM_PARTS, key, value)
                   : ERR_BAD_INPUT;
    }
    if (rest.len <= ID_BYTES || (what != STREAM_OWN_IDS && what != STREAM_OWN_GENERATION)) {
        return ERR_BAD_INPUT;
    }
    uint64_t number = get_u64_be(rest.data);
    if (what == STREAM_OWN_GENERATION) {
        return number == row->stream.row_generation
                   ? restore_subject_or_meta_page_row(handle, bytes_from(rest, ID_BYTES), value)
                   : ERR_OK;
    }
    struct reader r = reader_of(value);
    (void)read_varint(&r);
    (void)read_varint(&r);
    if (!apply_body_whole(&r)) {
        return ERR_BAD_INPUT;
    }
    return row->generation - number < 2
               ? table_put(handle->ctx->a->txn, TABLE_STREAM_PARTS, key, value)
               : ERR_OK;
}

enum err stream_discard_consumer_rows(struct stream_opened_for_apply *handle, uint8_t letter)
{
    uint8_t prefix[ID_BYTES + 1];
    put_u64_be(prefix, handle->row.stream.id);
    prefix[ID_BYTES] = letter;
    return stream_garbage_add(handle->ctx->a->txn, TABLE_CONSUMERS,
                              bytes_of(prefix, sizeof(prefix)));
}

static enum err restore_data_group_row(struct stream_apply_ctx *ctx, unsigned table,
                                       struct bytes key, struct bytes value)
{
    uint8_t staging[STAGING_KEY_BYTES];
    struct stream_opened_for_apply *handle = NULL;
    bool is_own = table == TABLE_STREAM_PARTS && key.len >= STREAM_OWN_BYTES &&
                  key.data[0] == STREAM_PART_OWN;
    if (!is_own && !(table == TABLE_STREAMS && key.len == ID_BYTES) &&
        !(table == TABLE_CONSUMERS && key.len > ID_BYTES)) {
        return ERR_BAD_INPUT;
    }
    uint64_t id = get_u64_be(key.data + (is_own ? 1 : 0));
    if (table == TABLE_STREAMS) {
        return table_put(ctx->a->txn, TABLE_STREAM_PARTS, staging_row_key(staging, id, 0), value);
    }
    if (is_own && key.data[STREAM_OWN_BYTES - 1] == STREAM_OWN_ENTRY) {
        return restore_stream(ctx, id, value);
    }
    enum err err = stream_handle_get(ctx, id, &handle);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    return is_own ? restore_per_stream_row(handle, key, value)
                  : ctx->hooks->restore_row(ctx->self, handle, key, value);
}

static enum err restore_backup_row(struct apply *a, struct reader *r,
                                   const struct stream_consumer_hooks *hooks, void *self)
{
    unsigned table = read_u8(r);
    struct bytes key = read_blob(r, TABLE_KEY_MAX);
    struct bytes value = read_raw(r, reader_left(r));
    if (!reader_ok(r) || key.len == 0) {
        return ERR_BAD_INPUT;
    }
    if (table == TABLE_STREAM_NAMES) {
        return stream_restore_dir_entry(a, value);
    }
    if (table == TABLE_STREAM_PARTS && key.len == 1 && key.data[0] == STREAM_PART_HIGHEST) {
        return stream_restore_highest_id(a->txn, value);
    }
    struct stream_apply_ctx ctx;
    stream_apply_begin(&ctx, a, hooks, self);
    return stream_apply_end(&ctx, restore_data_group_row(&ctx, table, key, value));
}

static enum err restore_payload(struct apply *a, struct reader *r)
{
    struct apply_message message = {.stream = read_u64(r)};
    struct stream_message parts;
    struct stream stream;
    struct stream_msg_meta item = {.size = 0};
    message.seq = read_u64(r);
    message.bytes = read_raw(r, reader_left(r));
    enum err err = stream_get(a->txn, message.stream, &stream);
    if (err == ERR_OK) {
        err = stream_msg_meta_get(a->txn, &stream, message.seq, &item);
    }
    if (err != ERR_OK || !stream_message_decode(message.bytes, &parts) ||
        item.size != message.bytes.len) {
        return err == ERR_OK || err == ERR_NOT_FOUND ? ERR_BAD_INPUT : err;
    }
    message.born = stream.born;
    if (a->changes != NULL && a->changes->message != NULL) {
        a->changes->message(a->changes, &message);
    }
    return ERR_OK;
}

enum err stream_restore_apply(struct apply *a, uint16_t kind, struct reader *r,
                              const struct stream_consumer_hooks *hooks, void *self)
{
    if (!a->txn->other) {
        return apply_refuse(a, ERR_BAD_INPUT, "rows of streams are taken in a restore only");
    }
    bool is_row = kind == STREAM_CMD_AGAIN;
    enum err err = is_row ? restore_backup_row(a, r, hooks, self) : restore_payload(a, r);
    return err != ERR_BAD_INPUT ? err
                                : apply_refuse(a, err,
                                               is_row ? "a row of a stream does not fit the others"
                                                      : "no row of its stream speaks of a message");
}
