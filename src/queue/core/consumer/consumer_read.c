/* Reads and writes consumer rows, finds a consumer's next messages, and counts its remaining
 * messages. consumer_priv.h describes the layouts. */
#include "consumer/consumer_priv.h"

enum {
    STATE_IS_CURSOR = 1,
    STATE_SENDER_ACKS = 2,
    STATE_HAS_PAUSE = 4 /* since feature level 3 */
};

struct bytes consumer_make_key(struct consumer_row_key *key, uint64_t stream, uint8_t row,
                               struct bytes rest)
{
    CHECK(rest.len <= CONSUMER_NAME_MAX);
    put_u64_be(key->data, stream);
    key->data[CONSUMER_KEY_HEAD - 1] = row;
    bytes_copy(key->data + CONSUMER_KEY_HEAD, rest);
    key->len = CONSUMER_KEY_HEAD + rest.len;
    return bytes_of(key->data, key->len);
}

bool consumer_parse_change_key(struct bytes key, uint64_t *ret_stream, struct bytes *ret_name)
{
    if (key.len <= CONSUMER_KEY_HEAD || key.data[CONSUMER_KEY_HEAD - 1] != CONSUMER_ROW_STATE) {
        return false;
    }
    *ret_stream = get_u64_be(key.data);
    *ret_name = bytes_from(key, CONSUMER_KEY_HEAD);
    return true;
}

static enum err get_named_row(struct table_txn *txn, uint64_t stream, uint8_t row,
                              struct bytes name, struct bytes *ret_value)
{
    struct consumer_row_key key;
    if (name.len > CONSUMER_NAME_MAX) {
        return ERR_NOT_FOUND;
    }
    return table_get(txn, TABLE_CONSUMERS, consumer_make_key(&key, stream, row, name), ret_value);
}

static void read_consumer_position(struct reader *r, struct consumer_position *position)
{
    position->consumer_seq = read_varint(r);
    position->seq = read_varint(r);
    position->time_ms = read_varint(r);
}

static void write_consumer_position(struct writer *w, const struct consumer_position *position)
{
    write_varint(w, position->consumer_seq);
    write_varint(w, position->seq);
    write_varint(w, position->time_ms);
}

enum err consumer_state_get(struct table_txn *txn, uint64_t stream, struct bytes name,
                            struct consumer *consumer)
{
    struct bytes row;
    TRY(get_named_row(txn, stream, CONSUMER_ROW_STATE, name, &row));
    struct reader r = reader_of(row);
    uint8_t version = read_u8(&r);
    uint8_t flags = read_u8(&r);
    consumer->stream = stream;
    consumer->none_after = 0;
    consumer->is_below_level_4 = false;
    consumer->is_cursor = (flags & STATE_IS_CURSOR) != 0;
    consumer->sender_acks = (flags & STATE_SENDER_ACKS) != 0;
    consumer->id = read_varint(&r);
    consumer->version = read_varint(&r);
    consumer->created_ms = read_varint(&r);
    read_consumer_position(&r, &consumer->delivered);
    read_consumer_position(&r, &consumer->floor);
    consumer->lasts_upto = read_varint(&r);
    consumer->taken = read_varint(&r);
    consumer->interior_removals = read_varint(&r);
    consumer->pages_from = read_varint(&r);
    consumer->pause_until_ns = (flags & STATE_HAS_PAUSE) != 0 ? read_varint(&r) : 0;
    return version == CONSUMER_ROW_VERSION && apply_body_whole(&r) ? ERR_OK : ERR_CORRUPT;
}

enum err consumer_state_put(struct apply *a, const struct consumer *consumer)
{
    struct writer w = writer_of_cleared_buf(a->record);
    write_u8(&w, CONSUMER_ROW_VERSION);
    write_u8(&w, (uint8_t)((consumer->is_cursor ? STATE_IS_CURSOR : 0) |
                           (consumer->sender_acks ? STATE_SENDER_ACKS : 0) |
                           (consumer->pause_until_ns != 0 ? STATE_HAS_PAUSE : 0)));
    write_varint(&w, consumer->id);
    write_varint(&w, consumer->version);
    write_varint(&w, consumer->created_ms);
    write_consumer_position(&w, &consumer->delivered);
    write_consumer_position(&w, &consumer->floor);
    write_varint(&w, consumer->lasts_upto);
    write_varint(&w, consumer->taken);
    write_varint(&w, consumer->interior_removals);
    write_varint(&w, consumer->pages_from);
    if (consumer->pause_until_ns != 0) {
        write_varint(&w, consumer->pause_until_ns);
    }
    struct consumer_row_key key_buffer;
    struct bytes key =
        consumer_make_key(&key_buffer, consumer->stream, CONSUMER_ROW_STATE, consumer->config.name);
    TRY(w.err);
    return apply_put(a, TABLE_CONSUMERS, key, buf_bytes(a->record));
}

bool consumer_row_needs_level_3(enum table_id table, struct bytes key, struct bytes value)
{
    return table == TABLE_CONSUMERS && key.len > CONSUMER_KEY_HEAD &&
           key.data[CONSUMER_KEY_HEAD - 1] == CONSUMER_ROW_STATE && value.len > 1 &&
           (value.data[1] & STATE_HAS_PAUSE) != 0;
}

bool consumer_row_needs_level_4(enum table_id table, struct bytes key, struct bytes value)
{
    struct consumer_config config;
    return table == TABLE_CONSUMERS && key.len > CONSUMER_KEY_HEAD &&
           key.data[CONSUMER_KEY_HEAD - 1] == CONSUMER_ROW_CONFIG &&
           consumer_config_read(value, &config) && consumer_config_needs_level_4(&config);
}

enum err consumer_get_config_row(struct table_txn *txn, uint64_t stream, struct bytes name,
                                 struct bytes *ret_row)
{
    enum err err = get_named_row(txn, stream, CONSUMER_ROW_CONFIG, name, ret_row);
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

enum err consumer_get(struct table_txn *view, uint64_t stream, struct bytes name,
                      struct consumer *ret_consumer)
{
    struct stream state;
    struct consumer consumer;
    struct bytes row = {0};
    /* Check that the stream exists, because the consumer rows of a dropped stream remain until they
     * are garbage-collected. */
    TRY(stream_get(view, stream, &state));
    TRY(consumer_state_get(view, stream, name, &consumer));
    TRY(consumer_get_config_row(view, stream, name, &row));
    if (!consumer_config_read(row, &consumer.config)) {
        return ERR_CORRUPT;
    }
    *ret_consumer = consumer;
    return ERR_OK;
}

struct name_visitor {
    consumer_name_fn *visit;
    void *context;
};

static enum err visit_consumer_name(void *context, struct bytes key, struct bytes value)
{
    (void)value;
    const struct name_visitor *names = context;
    return names->visit(names->context, bytes_from(key, CONSUMER_KEY_HEAD));
}

enum err consumer_each(struct table_txn *view, uint64_t stream, consumer_name_fn *visit,
                       void *context)
{
    struct stream state;
    struct consumer_row_key key;
    struct bytes prefix = consumer_make_key(&key, stream, CONSUMER_ROW_STATE, (struct bytes){0});
    struct name_visitor names = {visit, context};
    TRY(stream_get(view, stream, &state));
    return table_each(view, TABLE_CONSUMERS, prefix, visit_consumer_name, &names);
}

bool consumer_totals_read(struct bytes row, struct consumer_count_and_last_id *totals)
{
    struct reader r = reader_of(row);
    uint8_t version = read_u8(&r);
    totals->count = read_varint(&r);
    totals->last_id = read_varint(&r);
    return version == CONSUMER_ROW_VERSION && apply_body_whole(&r);
}

enum err consumer_totals_get(struct table_txn *txn, uint64_t stream,
                             struct consumer_count_and_last_id *ret_totals)
{
    struct bytes row;
    struct consumer_count_and_last_id totals = {0};
    enum err err = get_named_row(txn, stream, CONSUMER_ROW_TOTALS, (struct bytes){0}, &row);
    err = err == ERR_OK && !consumer_totals_read(row, &totals) ? ERR_CORRUPT : err;
    TRY(err_ignore(err, ERR_NOT_FOUND));
    *ret_totals = totals;
    return ERR_OK;
}

enum err consumer_totals_put(struct apply *a, uint64_t stream,
                             const struct consumer_count_and_last_id *totals)
{
    struct writer w = writer_of_cleared_buf(a->record);
    write_u8(&w, CONSUMER_ROW_VERSION);
    write_varint(&w, totals->count);
    write_varint(&w, totals->last_id);
    struct consumer_row_key key_buffer;
    struct bytes key =
        consumer_make_key(&key_buffer, stream, CONSUMER_ROW_TOTALS, (struct bytes){0});
    TRY(w.err);
    return table_put(a->txn, TABLE_CONSUMERS, key, buf_bytes(a->record));
}

enum err consumer_count_in_stream(struct table_txn *view, uint64_t stream, uint64_t *ret_total)
{
    struct consumer_count_and_last_id totals;
    TRY(consumer_totals_get(view, stream, &totals));
    *ret_total = totals.count;
    return ERR_OK;
}

static struct stream_message_filter consumer_msg_filter_after_seq(const struct consumer *consumer,
                                                                  uint64_t after, uint64_t to)
{
    return (struct stream_message_filter){
        .filters = consumer->config.filters,
        .from = after + 1,
        .to = to != 0 ? to : consumer->none_after,
        .lasts_to = after < consumer->lasts_upto ? consumer->lasts_upto : 0};
}

void consumer_init_stream_cursor(struct stream_cursor *cursor, struct table_txn *txn,
                                 const struct stream *stream, const struct consumer *consumer,
                                 uint64_t after, uint64_t to)
{
    struct stream_message_filter selection = consumer_msg_filter_after_seq(consumer, after, to);
    stream_cursor_init(cursor, txn, stream, &selection);
    cursor->budget = CONSUMER_SEARCH_ROWS;
}

enum err consumer_advance_to_cursor_stop(const struct stream_cursor *cursor, enum err err,
                                         struct consumer_position *position,
                                         enum consumer_delivery_stop_reason *ret_stop)
{
    if (err != ERR_NOT_FOUND && err != ERR_INCOMPLETE) {
        return err;
    }
    if (cursor->next > position->seq + 1) {
        position->seq = cursor->next - 1;
    }
    *ret_stop = err == ERR_NOT_FOUND ? CONSUMER_STOP_END : CONSUMER_STOP_SCAN;
    return ERR_OK;
}

bool consumer_deduct_byte_budget(const struct stream_msg_meta *item, uint32_t overhead,
                                 uint64_t *bytes_left)
{
    uint64_t size = (uint64_t)item->size - STREAM_STORED_HEAD + overhead;
    if (size > *bytes_left) {
        return false;
    }
    *bytes_left -= size;
    return true;
}

enum err consumer_fetch_without_raft(struct table_txn *view, const struct consumer *consumer,
                                     struct consumer_position *cursor,
                                     struct consumer_unreplicated_fetch *fetch)
{
    struct stream stream;
    TRY(stream_get(view, consumer->stream, &stream));
    struct stream_cursor search;
    consumer_init_stream_cursor(&search, view, &stream, consumer, cursor->seq, fetch->seq_max);
    uint64_t bytes_left = fetch->bytes == 0 ? UINT64_MAX : fetch->bytes;
    fetch->stop = CONSUMER_STOP_COUNT;
    enum err err = ERR_OK;
    for (fetch->taken = 0; fetch->taken < fetch->count; fetch->taken++) {
        struct stream_msg_meta item;
        err = stream_cursor_next(&search, &item);
        if (err != ERR_OK) {
            return consumer_advance_to_cursor_stop(&search, err, cursor, &fetch->stop);
        }
        if (!consumer_deduct_byte_budget(&item, fetch->overhead, &bytes_left)) {
            fetch->stop = CONSUMER_STOP_BYTES;
            break;
        }
        cursor->seq = item.sequence;
        cursor->consumer_seq++;
        fetch->deliveries[fetch->taken] =
            (struct consumer_delivery){item.sequence, cursor->consumer_seq, 1};
    }
    return ERR_OK;
}

/* Counts the consumer's matching messages after `after` and up to `to`, one by one. Intended for
 * short intervals. */
static enum err count_matching_between(struct table_txn *view, const struct stream *stream,
                                       const struct consumer *consumer, uint64_t after, uint64_t to,
                                       uint64_t *ret_count)
{
    uint64_t count = 0;
    enum err err = ERR_NOT_FOUND;
    if (after < to) {
        struct stream_cursor search;
        struct stream_msg_meta item;
        consumer_init_stream_cursor(&search, view, stream, consumer, after, to);
        search.budget = UINT32_MAX;
        while ((err = stream_cursor_next(&search, &item)) == ERR_OK) {
            count++;
        }
    }
    *ret_count = count;
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static bool pending_cache_is_for_consumer(const struct consumer_num_pending_cache *cache,
                                          const struct stream *stream,
                                          const struct consumer *consumer)
{
    return cache->born == stream->born && cache->id == consumer->id &&
           cache->version == consumer->version;
}

/* True if a counted message may no longer be pending. Removals caused by acknowledgements are
 * irrelevant: they never affect a message that a consumer has yet to receive, and the stream does
 * not count them in `front_removals` or `interior_removals`. */
static bool pending_cache_is_stale(const struct consumer_num_pending_cache *cache,
                                   const struct stream *stream, const struct consumer *consumer)
{
    bool front_came =
        cache->front_removals != stream->front_removals && stream->first > cache->after + 1;
    bool hole_came = cache->interior_removals != stream->interior_removals;
    /* A new message replaces the previous last message of its subject, which changes the count for
     * a last-per-subject consumer. */
    bool lasts_changed = cache->after < consumer->lasts_upto && cache->last != stream->last;
    return cache->is_stale || front_came || hole_came || lasts_changed;
}

/* Moves the start of the cached count to `after`, or empties the cached count if it cannot be
 * updated. A count in progress continues despite removals; in a busy stream it would otherwise
 * never finish. */
static enum err pending_cache_advance_start(struct table_txn *view, const struct stream *stream,
                                            const struct consumer *consumer, uint64_t after,
                                            struct consumer_num_pending_cache *cache)
{
    const bool is_same = pending_cache_is_for_consumer(cache, stream, consumer);
    const bool is_stale = pending_cache_is_stale(cache, stream, consumer);
    const bool holds = is_same && after >= cache->after && after < cache->upto &&
                       cache->upto <= stream->last &&
                       (!is_stale || (cache->is_partial && stream->first <= cache->upto));
    uint64_t passed = consumer->taken - cache->taken;
    if (holds && consumer->is_cursor) {
        TRY(count_matching_between(view, stream, consumer, cache->after, after, &passed));
    }
    *cache = (struct consumer_num_pending_cache){
        .born = stream->born,
        .id = consumer->id,
        .version = consumer->version,
        .after = after,
        .upto = holds ? cache->upto : after,
        .wanted = holds ? cache->wanted - min_u64(passed, cache->wanted) : 0,
        .taken = consumer->taken,
        .last = stream->last,
        .front_removals = stream->front_removals,
        .interior_removals = stream->interior_removals,
        .counted = cache->counted,
        .has_counted = is_same && cache->has_counted,
        .is_partial = holds && cache->is_partial,
        .is_stale = holds && is_stale};
    return ERR_OK;
}

/* Adds the messages after cache->upto. The subjects' counters usually give their number at once. If
 * that is too much work for one step, the messages are counted in sequence order, and
 * ERR_INCOMPLETE is returned until the end of the stream is reached. */
static enum err pending_cache_count_new_msgs(struct table_txn *view, const struct stream *stream,
                                             const struct consumer *consumer,
                                             struct consumer_num_pending_cache *cache)
{
    struct stream_message_filter selection =
        consumer_msg_filter_after_seq(consumer, cache->upto, 0);
    uint64_t count = 0;
    enum err err = ERR_OK;
    selection.max_rows = STREAM_STEP_ROWS;
    if (selection.from <= stream->last) {
        err = cache->is_partial ? ERR_INCOMPLETE
                                : stream_count_messages(view, stream, &selection, &count);
    }
    uint64_t upto = stream->last;
    if (err == ERR_INCOMPLETE) {
        struct stream_cursor search;
        struct stream_msg_meta item;
        consumer_init_stream_cursor(&search, view, stream, consumer, cache->upto, 0);
        while ((err = stream_cursor_next(&search, &item)) == ERR_OK) {
            count++;
        }
        upto = err == ERR_INCOMPLETE ? search.next - 1 : upto;
        err = err_ignore(err, ERR_NOT_FOUND);
    }
    TRY(err_ignore(err, ERR_INCOMPLETE));
    cache->wanted += count;
    cache->upto = upto;
    cache->is_partial = err == ERR_INCOMPLETE;
    return err;
}

enum err consumer_count_pending(struct table_txn *view, const struct consumer *consumer,
                                uint64_t after, struct consumer_num_pending_cache *cache,
                                uint64_t *ret_count)
{
    struct stream stream;
    /* The consumer's `taken` counter refers to delivered.seq, so the cached count is anchored at
     * that position. */
    uint64_t base = consumer->is_cursor ? after : consumer->delivered.seq;
    uint64_t before = 0;
    uint64_t beyond = 0;
    TRY(stream_get(view, consumer->stream, &stream));
    TRY(pending_cache_advance_start(view, &stream, consumer, base, cache));
    const enum err err = pending_cache_count_new_msgs(view, &stream, consumer, cache);
    if (err == ERR_INCOMPLETE) {
        *ret_count = cache->has_counted
                         ? max_u64(cache->counted, cache->wanted)
                         : cache->wanted + min_u64(stream.messages, stream.last - cache->upto);
    }
    TRY(err);
    cache->counted = cache->wanted;
    cache->has_counted = true;
    TRY(count_matching_between(view, &stream, consumer, after, base, &before));
    TRY(count_matching_between(view, &stream, consumer, base, after, &beyond));
    *ret_count = cache->wanted + before - beyond;
    return ERR_OK;
}

enum err consumer_estimate_pending(struct table_txn *view, const struct consumer *consumer,
                                   struct consumer_num_pending_cache *cache, uint32_t *extra_steps,
                                   uint64_t *ret_count)
{
    enum {
        EXTRA_STEPS_MAX = 8
    };
    enum err err = ERR_OK;
    do {
        err = consumer_count_pending(view, consumer, consumer->delivered.seq, cache, ret_count);
    } while (err == ERR_INCOMPLETE && (*extra_steps)++ < EXTRA_STEPS_MAX);
    if (err == ERR_INCOMPLETE && !cache->has_counted) {
        *ret_count = cache->wanted;
    }
    return err_ignore(err, ERR_INCOMPLETE);
}
