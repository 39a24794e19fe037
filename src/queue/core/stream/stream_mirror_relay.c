/* Applies relay operations, and keeps a stream's positions in its origins (see stream_origin.h). */
#include "stream/stream_origin.h"
#include "stream/stream_priv.h"

enum {
    /* Positions outlive their source, so that a source that is added again continues. Beyond this
     * number of positions, those of removed sources are deleted. */
    POSITIONS_MAX = 4 * STREAM_ORIGINS_MAX
};

/* ---- positions ------------------------------------------------------------------------------- */

static struct bytes source_position_key(struct stream_row_key *key, uint64_t id,
                                        const struct stream_mirror_or_source *origin)
{
    stream_key_begin_with_id(key, id, STREAM_OWN_POSITION);
    stream_key_add_bytes(key, origin->name);
    stream_key_add_bytes(key, BYTES_LITERAL(" "));
    stream_key_add_bytes(key, origin->filter);
    stream_key_add_bytes(key, BYTES_LITERAL("\n"));
    return stream_key_add_bytes(key, origin->destinations);
}

/* Removes the bytes up to the first `separator` from *rest, and returns them without it. */
static struct bytes split_at_separator(struct bytes *rest, uint8_t separator)
{
    struct bytes part = bytes_of(rest->data, bytes_find(*rest, separator));
    *rest = bytes_from(*rest, min_u64(part.len + 1, rest->len));
    return part;
}

bool stream_source_position_decode(struct bytes value,
                                   struct stream_source_copy_position *ret_position)
{
    struct reader r = reader_of(value);
    ret_position->origin = read_varint(&r);
    ret_position->sequence = read_varint(&r);
    ret_position->lag = read_varint(&r);
    ret_position->is_blocked = read_u8(&r) != 0;
    ret_position->is_rewound = read_u8(&r) != 0;
    stream_history_read(&r, &ret_position->history);
    return apply_body_whole(&r);
}

enum err stream_source_position_get(struct table_txn *txn, uint64_t id,
                                    const struct stream_mirror_or_source *origin,
                                    struct stream_source_copy_position *ret_position)
{
    struct stream_row_key key;
    struct bytes row = {NULL, 0};
    enum err err = table_get(txn, TABLE_STREAM_PARTS, source_position_key(&key, id, origin), &row);
    *ret_position = (struct stream_source_copy_position){.origin = 0};
    if (err != ERR_OK) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    return stream_source_position_decode(row, ret_position) ? ERR_OK : ERR_CORRUPT;
}

static enum err source_position_put(struct stream_apply_ctx *ctx, struct bytes key,
                                    const struct stream_source_copy_position *position)
{
    struct writer w = writer_of_cleared_buf(&ctx->row);
    write_varint(&w, position->origin);
    write_varint(&w, position->sequence);
    write_varint(&w, position->lag);
    write_u8(&w, position->is_blocked ? 1 : 0);
    write_u8(&w, position->is_rewound ? 1 : 0);
    stream_history_write(&w, &position->history);
    TRY(w.err);
    return table_put(ctx->a->txn, TABLE_STREAM_PARTS, key, buf_bytes(&ctx->row));
}

struct removed_source_position_search {
    struct bytes origins;
    uint32_t count;
    /* the first position of a removed source; empty if there is none */
    struct stream_row_key unused;
};

static enum err find_unused_source_position(void *context, struct bytes key, struct bytes value)
{
    struct removed_source_position_search *search = context;
    struct bytes rest = bytes_from(key, STREAM_OWN_BYTES);
    struct stream_mirror_or_source origin = {.name = split_at_separator(&rest, ' ')};
    origin.filter = split_at_separator(&rest, '\n');
    origin.destinations = rest;
    (void)value;
    search->count++;
    if (search->unused.len == 0 && !stream_origins_contain(search->origins, &origin)) {
        stream_key_add_bytes(&search->unused, key);
    }
    return ERR_OK;
}

/* Makes room for one more position. */
static enum err evict_unused_source_position(struct table_txn *txn,
                                             const struct stream_dir_entry *entry)
{
    struct stream_row_key prefix;
    struct removed_source_position_search search = {.origins = entry->config.origins};
    TRY(table_each(txn, TABLE_STREAM_PARTS,
                   stream_key_begin_with_id(&prefix, entry->id, STREAM_OWN_POSITION),
                   find_unused_source_position, &search));
    return search.count >= POSITIONS_MAX && search.unused.len > 0
               ? table_delete(txn, TABLE_STREAM_PARTS,
                              bytes_of(search.unused.data, search.unused.len))
               : ERR_OK;
}

/* ---- the relay operation --------------------------------------------------------------------- */

static bool next_relayed_message(struct reader *messages, struct stream_publish *ret_publish)
{
    struct bytes stored;
    struct bytes body = read_raw(messages, read_u32(messages));
    return reader_ok(messages) && stream_publish_decode(body, ret_publish, &stored);
}

/* Decodes the operation and counts its messages. Returns false if the operation is malformed. */
static bool relay_decode(struct bytes body, struct stream_copy_from_source_op *relay,
                         uint64_t *ret_count)
{
    struct reader r = reader_of(body);
    relay->version = read_varint(&r);
    relay->index = read_varint(&r);
    relay->origin = read_varint(&r);
    relay->after = read_varint(&r);
    relay->upto = read_varint(&r);
    relay->lag = read_varint(&r);
    stream_history_read(&r, &relay->history);
    relay->messages = bytes_from(body, body.len - reader_left(&r));
    uint64_t last = relay->after;
    for (*ret_count = 0; reader_left(&r) > 0; ++*ret_count) {
        struct stream_publish publish;
        if (!next_relayed_message(&r, &publish) || publish.copy_sequence <= last ||
            publish.move_from_stream != 0) {
            return false;
        }
        last = publish.copy_sequence;
    }
    return reader_ok(&r) && relay->origin > 0 && stream_current_epoch(&relay->history) != 0 &&
           last <= relay->upto && *ret_count <= STREAM_RELAY_MESSAGES;
}

/* True if the stream would reject the message even when empty. */
static bool exceeds_size_limits(const struct stream_opened_for_apply *handle,
                                const struct stream_message *message)
{
    const struct stream_config *config = &handle->config;
    size_t size = message->headers.len + message->data.len;
    uint32_t stored = (uint32_t)(STREAM_STORED_HEAD + message->subject.len + size);
    return (config->max_message_size > 0 && size > config->max_message_size) ||
           (config->max_bytes > 0 &&
            stream_msg_accounted_bytes(handle, 2 * stored + (message->headers.len > 0)) >
                config->max_bytes);
}

/* Adopts the origin's history, and moves the position back to the last sequence number that has the
 * same message in both histories. */
static void adopt_origin_history(struct stream_source_copy_position *position,
                                 const struct stream_restore_epoch_list *history,
                                 const struct stream *target)
{
    uint64_t shared = stream_history_last_common_seq(&position->history, history);
    position->is_rewound |= shared < min_u64(position->sequence, target->last);
    position->sequence = min_u64(position->sequence, shared);
    position->history = *history;
}

/* Stores the messages until the stream rejects one, and advances the position over them. */
static enum err store_relayed_messages(struct stream_opened_for_apply *handle,
                                       const struct stream_copy_from_source_op *relay,
                                       struct stream_source_copy_position *position,
                                       uint64_t *ret_skipped)
{
    struct reader r = reader_of(relay->messages);
    for (struct stream_publish publish;
         !position->is_blocked && next_relayed_message(&r, &publish);) {
        struct stream_op_result result = {.error = 0};
        uint64_t sequence = publish.copy_sequence;
        /* A mirror cannot use a sequence number twice, so it takes the next free one. */
        uint64_t lowest = position->is_rewound ? handle->row.stream.last + 1 : 0;
        publish.copy_sequence = handle->config.is_mirror ? max_u64(sequence, lowest) : 0;
        if (exceeds_size_limits(handle, &publish.message)) {
            ++*ret_skipped;
        } else {
            TRY(stream_store_message(handle, &publish, &result));
        }
        position->is_blocked = result.error != 0;
        if (!position->is_blocked) {
            position->sequence = sequence;
            position->lag--;
        }
    }
    if (!position->is_blocked) {
        position->sequence = relay->upto;
    }
    return ERR_OK;
}

static enum err set_relay_result_position(struct stream_apply_ctx *ctx,
                                          const struct stream_source_copy_position *position,
                                          uint64_t skipped, struct stream_op_result *result)
{
    struct writer w = writer_of_cleared_buf(&ctx->text);
    write_varint(&w, skipped);
    result->value = position->sequence;
    result->more = buf_bytes(&ctx->text);
    return w.err;
}

enum err stream_relay_apply(struct stream_opened_for_apply *handle, struct bytes body,
                            struct stream_op_result *result)
{
    struct stream_apply_ctx *ctx = handle->ctx;
    struct stream_copy_from_source_op relay;
    struct stream_dir_entry entry;
    struct stream_mirror_or_source origin;
    struct stream_source_copy_position position;
    struct stream_row_key key;
    uint64_t count = 0;
    uint64_t skipped = 0;
    if (!relay_decode(body, &relay, &count)) {
        return stream_reject_malformed(result);
    }
    TRY(stream_get_dir_entry(ctx->a->txn, handle->row.stream.id, &entry));
    if (relay.version != entry.version ||
        !stream_origin_at_index(entry.config.origins, relay.index, &origin)) {
        return stream_reject_busy(result);
    }
    TRY(stream_source_position_get(ctx->a->txn, entry.id, &origin, &position));
    if (relay.origin < position.origin) {
        return stream_reject_busy(result); /* the origin was deleted and created again */
    }
    bool is_first = position.origin == 0;
    if (relay.origin > position.origin) {
        const uint64_t restored = position.origin == STREAM_ORIGIN_UNKNOWN ? position.sequence : 0;
        position = (struct stream_source_copy_position){
            .origin = relay.origin,
            .sequence = entry.config.is_mirror ? handle->row.stream.last : restored,
            .history = relay.history};
    }
    adopt_origin_history(&position, &relay.history, &handle->row.stream);
    if (relay.after != position.sequence) {
        return set_relay_result_position(ctx, &position, 0, result);
    }
    /* The key is built before the first write, which invalidates `origin`. */
    struct bytes where = source_position_key(&key, entry.id, &origin);
    if (is_first) {
        TRY(evict_unused_source_position(ctx->a->txn, &entry));
    }
    position.lag = relay.lag + count;
    position.is_blocked = false;
    TRY(store_relayed_messages(handle, &relay, &position, &skipped));
    result->flag = !position.is_blocked;
    TRY(set_relay_result_position(ctx, &position, skipped, result));
    return source_position_put(ctx, where, &position);
}
