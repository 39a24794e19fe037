/* Expires the messages of a stream with delete markers or per-message TTLs (NATS ADR-43).
 *
 * When max_age removes a subject's last message, a marker is stored in its place so that watchers
 * learn of the removal. Messages live for max_age and markers for marker_ttl_ns. Two passes, both
 * in sequence order, find what has expired:
 *
 *   1. A cursor (stream_row.aged) visits each message once it is older than the shorter lifetime.
 *   2. The stream's first message is removed once it is older than the longer lifetime. While a
 *      message has its own TTL, which may be "never", a second cursor does this instead.
 *
 * A subject has at most one marker, which is its oldest message. */
#include "stream/stream_priv.h"
#include "text/text.h"

enum {
    MARKER_HEADERS_MAX = 128
};

static uint64_t max_age_or_unlimited_ns(const struct stream_config *config)
{
    return config->max_age_ns > 0 ? config->max_age_ns : UINT64_MAX;
}

static uint64_t min_of_max_age_and_marker_ttl(const struct stream_config *config)
{
    return min_u64(max_age_or_unlimited_ns(config),
                   config->marker_ttl_ns > 0 ? config->marker_ttl_ns : UINT64_MAX);
}

static uint64_t max_of_max_age_and_marker_ttl(const struct stream_config *config)
{
    return max_u64(max_age_or_unlimited_ns(config), config->marker_ttl_ns);
}

static bool is_expired(const struct stream_opened_for_apply *handle, uint64_t time_ns,
                       uint64_t lifetime_ns)
{
    return handle->ctx->now_ns >= clk_add_saturating(time_ns, lifetime_ns);
}

uint64_t stream_next_expiry_ns(const struct stream_opened_for_apply *handle)
{
    const struct stream_row *row = &handle->row;
    if (row->stream.messages == 0) {
        return UINT64_MAX;
    }
    const uint64_t oldest_ns = row->own_ttls == 0                 ? row->stream.first_ns
                               : row->outlived < row->stream.last ? row->outlived_ns
                                                                  : UINT64_MAX;
    uint64_t due_ns = clk_add_saturating(oldest_ns, max_of_max_age_and_marker_ttl(&handle->config));
    return row->aged < row->stream.last
               ? min_u64(due_ns, clk_add_saturating(row->aged_ns,
                                                    min_of_max_age_and_marker_ttl(&handle->config)))
               : due_ns;
}

bool stream_is_tombstone(struct bytes headers)
{
    while (headers.len > 0) {
        size_t end = bytes_find(headers, '\n');
        if (bytes_has_prefix(headers, BYTES_LITERAL("KV-Operation: PURGE\r")) ||
            bytes_has_prefix(headers, BYTES_LITERAL("Nats-Marker-Reason:"))) {
            return true;
        }
        headers = bytes_from(headers, min_u64(end + 1, headers.len));
    }
    return false;
}

/* Writes whole seconds as Go prints a duration: "5s", "1m0s" or "2h0m0s". */
static void write_go_duration(struct writer *w, uint64_t seconds)
{
    char digits[TEXT_U64_MAX];
    if (seconds >= 3600) {
        write_raw(w, text_u64(seconds / 3600, digits));
        write_u8(w, 'h');
    }
    if (seconds >= 60) {
        write_raw(w, text_u64(seconds / 60 % 60, digits));
        write_u8(w, 'm');
    }
    write_raw(w, text_u64(seconds % 60, digits));
    write_u8(w, 's');
}

/* Stores a marker for a subject that has no messages. The stream's limits apply as they do to a
 * publish, so the stream may reject the marker. */
static enum err store_marker(struct stream_opened_for_apply *handle, struct bytes subject)
{
    uint8_t scratch[MARKER_HEADERS_MAX];
    struct buf headers = {.data = scratch, .cap = sizeof(scratch), .max = sizeof(scratch)};
    struct writer w = writer_of(&headers);
    write_raw(&w, BYTES_LITERAL("NATS/1.0\r\nNats-Marker-Reason: MaxAge\r\nNats-TTL: "));
    write_go_duration(&w, handle->config.marker_ttl_ns / CLK_S(1));
    write_raw(&w, BYTES_LITERAL("\r\nNats-Rollup: sub\r\n\r\n"));
    CHECK_OK(w.err);
    const struct stream_publish publish = {
        .message = {.subject = subject, .headers = buf_bytes(&headers)}, .is_marker = true};
    struct stream_op_result result;
    handle->ctx->budget -= STREAM_COST_ROW;
    return stream_store_message(handle, &publish, &result);
}

/* Removes a subject's last message, and the subject's earlier marker if there is one, and stores a
 * new marker. If TTLs have left the subject an older message, removes only `item`. */
static enum err replace_with_marker(struct stream_opened_for_apply *handle,
                                    const struct stream_msg_meta *item,
                                    const struct stream_cached_subject *cached)
{
    /* The removals may evict `cached` from the cache. */
    uint8_t name[STREAM_SUBJECT_MAX];
    memcpy(name, cached->name, cached->name_len);
    const struct bytes subject = bytes_of(name, cached->name_len);
    const bool is_tombstone = cached->state.tombstone == item->sequence;
    const uint64_t messages = cached->state.messages;
    struct stream_msg_meta earlier;
    enum err err = stream_peek_message_meta(handle, cached->state.marker, &earlier, NULL);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    if (handle->row.own_ttls > 0 && messages > (err == ERR_OK ? 2 : 1)) {
        return stream_remove_message(handle, item, false);
    }
    if (err == ERR_OK) {
        TRY(stream_remove_message(handle, &earlier, false));
    }
    TRY(stream_remove_message(handle, item, false));
    return is_tombstone ? ERR_OK : store_marker(handle, subject);
}

enum err stream_remove_expired_message(struct stream_opened_for_apply *handle,
                                       const struct stream_msg_meta *item)
{
    struct stream_cached_subject *cached = NULL;
    TRY(stream_load_subject_by_number(handle, item->subject, &cached));
    return handle->config.marker_ttl_ns == 0 || item->sequence == cached->state.marker ||
                   item->sequence != cached->state.last
               ? stream_remove_message(handle, item, false)
               : replace_with_marker(handle, item, cached);
}

static enum err expire_if_due(struct stream_opened_for_apply *handle,
                              const struct stream_msg_meta *item)
{
    struct stream_cached_subject *cached = NULL;
    handle->ctx->budget--;
    TRY(stream_evict_subjects_if_cache_full(handle->ctx));
    TRY(stream_load_subject_by_number(handle, item->subject, &cached));
    const bool is_marker =
        handle->config.marker_ttl_ns > 0 && cached->state.marker == item->sequence;
    if (!is_expired(handle, item->time_ns,
                    is_marker ? handle->config.marker_ttl_ns
                              : max_age_or_unlimited_ns(&handle->config))) {
        return ERR_OK;
    }
    bool is_never = false;
    TRY(stream_ttl_is_never(handle, item->sequence, &is_never));
    return is_never ? ERR_OK : stream_remove_expired_message(handle, item);
}

/* Visits the messages after *visited that are older than `lifetime_ns`. Sets *next_ns to a lower
 * bound of the next message's time. */
static enum err expire_from_age_cursor(struct stream_opened_for_apply *handle, uint64_t lifetime_ns,
                                       uint64_t *visited, uint64_t *next_ns)
{
    struct stream_row *row = &handle->row;
    while (handle->ctx->budget > 0) {
        struct stream_msg_meta item;
        enum err err =
            stream_next_live_msg(handle, max_u64(*visited + 1, row->stream.first), &item);
        if (err != ERR_OK) {
            *visited = row->stream.last;
            *next_ns = row->stream.last_ns;
            return err_ignore(err, ERR_NOT_FOUND);
        }
        *next_ns = item.time_ns;
        if (!is_expired(handle, item.time_ns, lifetime_ns)) {
            break;
        }
        *visited = item.sequence;
        TRY(expire_if_due(handle, &item));
    }
    return ERR_OK;
}

enum err stream_expire_with_markers(struct stream_opened_for_apply *handle)
{
    struct stream_row *row = &handle->row;
    const struct stream *stream = &row->stream;
    TRY(expire_from_age_cursor(handle, min_of_max_age_and_marker_ttl(&handle->config), &row->aged,
                               &row->aged_ns));
    if (row->own_ttls > 0) {
        return expire_from_age_cursor(handle, max_of_max_age_and_marker_ttl(&handle->config),
                                      &row->outlived, &row->outlived_ns);
    }
    while (handle->ctx->budget > 0 && stream->messages > 0 &&
           is_expired(handle, stream->first_ns, max_of_max_age_and_marker_ttl(&handle->config))) {
        struct stream_msg_meta item;
        enum err err = stream_next_live_msg(handle, stream->first, &item);
        if (err != ERR_OK) {
            return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
        }
        TRY(expire_if_due(handle, &item));
    }
    return ERR_OK;
}
