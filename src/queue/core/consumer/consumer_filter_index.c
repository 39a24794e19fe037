/* Indexes consumer filters, to find the consumers that can receive a subject. The index exists only
 * for streams whose retention depends on consumers.
 *
 * Each filter is stored under its tokens before the first wildcard. Finding the candidates for a
 * subject therefore takes one lookup per token, regardless of how many other filters exist. */
#include "consumer/consumer_priv.h"

#include "subject/subject.h"

enum {
    FILTER_PREFIX_MAX = 200,
    FILTER_SUFFIX = 1 + 8 + 2,
    COST_OF_FILTER = 2, /* this and the next two are costs passed to stream_spend_work_budget */
    COST_OF_STATE = 12,
    COST_OF_PAGE = 20
};

/* The leading tokens of a filter or subject, each followed by a dot. */
struct filter_prefix {
    size_t len;
    uint8_t data[FILTER_PREFIX_MAX + FILTER_SUFFIX];
};

static bool prefix_append_token(struct filter_prefix *prefix, struct bytes *rest)
{
    struct bytes token;
    if (!subject_next_token(rest, &token) || bytes_eq_str(token, "*") || bytes_eq_str(token, ">") ||
        token.len == 0 || prefix->len + token.len >= FILTER_PREFIX_MAX) {
        return false;
    }
    memcpy(prefix->data + prefix->len, token.data, token.len);
    prefix->len += token.len;
    prefix->data[prefix->len++] = '.';
    return true;
}

static struct bytes filter_row_key(struct consumer_row_key *key, const struct consumer *consumer,
                                   struct bytes filter, uint16_t place)
{
    struct filter_prefix prefix = {0};
    while (prefix_append_token(&prefix, &filter)) {
    }
    put_u64_be(prefix.data + prefix.len + 1, consumer->id);
    put_u16(prefix.data + prefix.len + 9, __builtin_bswap16(place));
    return consumer_make_key(key, consumer->stream, CONSUMER_ROW_FILTER,
                             bytes_of(prefix.data, prefix.len + FILTER_SUFFIX));
}

static struct bytes filters_or_all(const struct consumer_config *config)
{
    return config->filters.len > 0 ? config->filters : BYTES_LITERAL(">");
}

enum err consumer_filter_index_add(struct consumer_apply_ctx *ctx, const struct consumer *consumer)
{
    struct apply *a = ctx->a;
    struct bytes rest = filters_or_all(&consumer->config);
    struct bytes filter;
    for (uint16_t place = 0; stream_filters_next(&rest, &filter); place++) {
        ctx->admin_rows += CONSUMER_WRITE_ROWS;
        struct writer w = writer_of_cleared_buf(a->record);
        write_u8(&w, CONSUMER_ROW_VERSION);
        write_blob(&w, filter);
        write_raw(&w, consumer->config.name);
        struct consumer_row_key key_buffer;
        struct bytes key = filter_row_key(&key_buffer, consumer, filter, place);
        TRY(w.err);
        TRY(table_put(a->txn, TABLE_CONSUMERS, key, buf_bytes(a->record)));
    }
    return ERR_OK;
}

enum err consumer_filter_index_remove(struct consumer_apply_ctx *ctx,
                                      const struct consumer *consumer)
{
    struct bytes rest = filters_or_all(&consumer->config);
    struct bytes filter;
    enum err err = ERR_OK;
    for (uint16_t place = 0; err == ERR_OK && stream_filters_next(&rest, &filter); place++) {
        struct consumer_row_key key;
        ctx->admin_rows += CONSUMER_WRITE_ROWS;
        err = table_delete(ctx->a->txn, TABLE_CONSUMERS,
                           filter_row_key(&key, consumer, filter, place));
    }
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

static enum err read_filter_row(struct bytes row, struct bytes *ret_filter, struct bytes *ret_name)
{
    struct reader r = reader_of(row);
    uint8_t version = read_u8(&r);
    *ret_filter = read_blob(&r, CONSUMER_CONFIG_MAX);
    *ret_name = read_raw(&r, reader_left(&r));
    bool is_row = version == CONSUMER_ROW_VERSION && ret_name->len <= CONSUMER_NAME_MAX;
    return is_row && reader_ok(&r) ? ERR_OK : ERR_CORRUPT;
}

/* Converts the result of an index search, where ERR_EXISTS means "found", into *ret_found. Passes
 * other errors through. */
static enum err search_result_to_bool(enum err err, bool *ret_found)
{
    if (err != ERR_OK && err != ERR_EXISTS) {
        return err;
    }
    *ret_found = err == ERR_EXISTS;
    return ERR_OK;
}

struct filter_overlap_search {
    struct bytes name;
    struct bytes filter;
    uint64_t rows; /* number of index rows compared so far */
};

static enum err check_filter_row_for_overlap(void *context, struct bytes key, struct bytes value)
{
    (void)key;
    struct filter_overlap_search *search = context;
    if (++search->rows > STREAM_COMPARED_MAX) {
        return ERR_INCOMPLETE;
    }
    struct bytes other;
    struct bytes name;
    TRY(read_filter_row(value, &other, &name));
    return !bytes_eq(name, search->name) && subject_overlaps(search->filter, other) ? ERR_EXISTS
                                                                                    : ERR_OK;
}

/* Searches the index for filters that overlap search->filter. Such a filter is stored either under
 * some leading tokens of this filter's prefix, or under a key that starts with the whole prefix. */
static enum err find_overlapping_filter(struct table_txn *txn, uint64_t stream,
                                        struct filter_overlap_search *search)
{
    struct filter_prefix prefix = {0};
    struct bytes rest = search->filter;
    for (bool is_whole = false; !is_whole;) {
        struct consumer_row_key key_buffer;
        struct bytes key = consumer_make_key(&key_buffer, stream, CONSUMER_ROW_FILTER,
                                             bytes_of(prefix.data, prefix.len + 1));
        is_whole = !prefix_append_token(&prefix, &rest);
        key.len -= is_whole ? 1 : 0;
        TRY(table_each(txn, TABLE_CONSUMERS, key, check_filter_row_for_overlap, search));
    }
    return ERR_OK;
}

enum err consumer_filters_overlap_others(struct consumer_apply_ctx *ctx, uint64_t stream,
                                         const struct consumer_config *config, bool *ret_overlaps)
{
    struct filter_overlap_search search = {.name = config->name};
    struct bytes rest = filters_or_all(config);
    enum err err = ERR_OK;
    while (err == ERR_OK && stream_filters_next(&rest, &search.filter)) {
        err = find_overlapping_filter(ctx->a->txn, stream, &search);
    }
    ctx->admin_rows += search.rows;
    return search_result_to_bool(err, ret_overlaps);
}

struct message_still_needed_query {
    struct consumer_apply_ctx *ctx;
    struct stream_opened_for_apply *handle;
    const struct stream *stream;
    uint64_t seq;
    struct bytes subject;
};

/* Returns ERR_OK if the named consumer still needs the message, or ERR_NOT_FOUND if the consumer is
 * done with it. */
static enum err check_consumer_needs_message(const struct message_still_needed_query *query,
                                             struct bytes name)
{
    struct apply *a = query->ctx->a;
    struct consumer_unacked_msg_entry *entry;
    struct consumer_cache_slot *slot = consumer_cache_find(query->ctx, query->stream->id, name);
    if (slot != NULL) {
        return query->seq > slot->consumer.delivered.seq
                   ? ERR_OK
                   : consumer_find_pending_entry(a->txn, a, &slot->consumer, &slot->page,
                                                 query->seq, &entry);
    }
    struct consumer consumer;
    struct consumer_pending_page page;
    page.count = 0;
    stream_spend_work_budget(query->handle, COST_OF_STATE);
    enum err err = consumer_state_get(a->txn, query->stream->id, name, &consumer);
    if (err != ERR_OK || query->seq > consumer.delivered.seq) {
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    stream_spend_work_budget(query->handle, query->seq > consumer.floor.seq ? COST_OF_PAGE : 0);
    return consumer_find_pending_entry(a->txn, NULL, &consumer, &page, query->seq, &entry);
}

static enum err check_filter_row_needs_message(const struct message_still_needed_query *query,
                                               struct bytes value)
{
    struct bytes filter;
    struct bytes name;
    stream_spend_work_budget(query->handle, COST_OF_FILTER);
    enum err err = read_filter_row(value, &filter, &name);
    if (err != ERR_OK || !subject_matches(filter, query->subject)) {
        return err;
    }
    err = query->seq > query->stream->last ? ERR_OK : check_consumer_needs_message(query, name);
    return err == ERR_OK ? ERR_EXISTS : err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Checks the filter rows under `prefix`, from key `from` up to but excluding `before` (empty means
 * no limit). Returns ERR_EXISTS if one of their consumers needs the message. */
static enum err check_filter_range_needs_msg(const struct message_still_needed_query *query,
                                             struct bytes prefix, struct bytes from,
                                             struct bytes before)
{
    struct table_scan scan;
    struct consumer_row_key current;
    uint32_t rows = 0;
    enum err err = table_scan_from(&scan, query->ctx->a->txn, TABLE_CONSUMERS, prefix, from);
    while (err == ERR_OK && (before.len == 0 || bytes_cmp(scan.key, before) < 0)) {
        current.len = scan.key.len < sizeof(current.data) ? scan.key.len : sizeof(current.data);
        memcpy(current.data, scan.key.data, current.len);
        err = check_filter_row_needs_message(query, scan.value);
        if (err == ERR_EXISTS && rows > 0) {
            query->ctx->last_interested = current;
        }
        rows++;
        if (err == ERR_OK) {
            err = table_scan_next(&scan);
        }
    }
    table_scan_end(&scan);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Checks all filter rows under `prefix`, starting at the consumer that last needed a message and
 * wrapping around. That start is the most likely hit: either that consumer is the slow one, or
 * thousands of consumers are acknowledging a message in order and the earlier consumers are
 * done. */
static enum err check_filter_prefix_needs_msg(const struct message_still_needed_query *query,
                                              struct bytes prefix)
{
    const struct bytes none = {0};
    const struct consumer_row_key last = query->ctx->last_interested;
    struct bytes middle = bytes_of(last.data, last.len);
    if (!bytes_has_prefix(middle, prefix)) {
        return check_filter_range_needs_msg(query, prefix, prefix, none);
    }
    TRY(check_filter_range_needs_msg(query, prefix, middle, none));
    return check_filter_range_needs_msg(query, prefix, prefix, middle);
}

enum err consumer_any_needs_message(void *self, struct stream_opened_for_apply *handle,
                                    uint64_t sequence, struct bytes subject, bool *ret_needed)
{
    struct message_still_needed_query query = {self, handle, stream_handle_state(handle), sequence,
                                               subject};
    struct filter_prefix prefix = {0};
    struct bytes rest = subject;
    enum err err;
    do {
        struct consumer_row_key key_buffer;
        struct bytes key = consumer_make_key(&key_buffer, query.stream->id, CONSUMER_ROW_FILTER,
                                             bytes_of(prefix.data, prefix.len + 1));
        err = check_filter_prefix_needs_msg(&query, key);
    } while (err == ERR_OK && prefix_append_token(&prefix, &rest));
    return search_result_to_bool(err, ret_needed);
}
