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
    EFFORT_OF_FILTER = 2, /* this and the next two are costs passed to stream_spend */
    EFFORT_OF_STATE = 12,
    EFFORT_OF_PAGE = 20
};

/* The leading tokens of a filter or subject, each followed by a dot. */
struct filter_prefix {
    size_t len;
    uint8_t data[FILTER_PREFIX_MAX + FILTER_SUFFIX];
};

static bool prefix_take_token(struct filter_prefix *prefix, struct bytes *rest)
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

static struct bytes filter_row_key(struct consumer_key *key, const struct consumer *consumer,
                                   struct bytes filter, uint16_t place)
{
    struct filter_prefix prefix = {0};
    while (prefix_take_token(&prefix, &filter)) {
    }
    put_u64_be(prefix.data + prefix.len + 1, consumer->id);
    put_u16(prefix.data + prefix.len + 9, __builtin_bswap16(place));
    return consumer_key_of(key, consumer->stream, CONSUMER_ROW_FILTER,
                           bytes_of(prefix.data, prefix.len + FILTER_SUFFIX));
}

static struct bytes filters_or_all(const struct consumer_config *config)
{
    return config->filters.len > 0 ? config->filters : BYTES_LITERAL(">");
}

enum err consumer_index_add(struct consumer_work *work, const struct consumer *consumer)
{
    struct apply *a = work->a;
    struct bytes rest = filters_or_all(&consumer->config);
    struct bytes filter;
    for (uint16_t place = 0; stream_list_next(&rest, &filter); place++) {
        work->arranged += CONSUMER_WRITE_ROWS;
        struct writer w = writer_from_start(a->record);
        write_u8(&w, CONSUMER_ROW_VERSION);
        write_blob(&w, filter);
        write_raw(&w, consumer->config.name);
        struct consumer_key room;
        struct bytes key = filter_row_key(&room, consumer, filter, place);
        TRY(w.err);
        TRY(table_put(a->txn, TABLE_CONSUMERS, key, buf_bytes(a->record)));
    }
    return ERR_OK;
}

enum err consumer_index_remove(struct consumer_work *work, const struct consumer *consumer)
{
    struct bytes rest = filters_or_all(&consumer->config);
    struct bytes filter;
    enum err err = ERR_OK;
    for (uint16_t place = 0; err == ERR_OK && stream_list_next(&rest, &filter); place++) {
        struct consumer_key key;
        work->arranged += CONSUMER_WRITE_ROWS;
        err = table_delete(work->a->txn, TABLE_CONSUMERS,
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
static enum err found_or_not(enum err err, bool *ret_found)
{
    if (err != ERR_OK && err != ERR_EXISTS) {
        return err;
    }
    *ret_found = err == ERR_EXISTS;
    return ERR_OK;
}

struct claim {
    struct bytes name;
    struct bytes filter;
    uint64_t rows; /* number of index rows compared so far */
};

static enum err visit_for_overlap(void *context, struct bytes key, struct bytes value)
{
    (void)key;
    struct claim *claim = context;
    if (++claim->rows > STREAM_COMPARED_MAX) {
        return ERR_INCOMPLETE;
    }
    struct bytes other;
    struct bytes name;
    TRY(read_filter_row(value, &other, &name));
    return !bytes_eq(name, claim->name) && subject_overlaps(claim->filter, other) ? ERR_EXISTS
                                                                                  : ERR_OK;
}

/* Searches the index for filters that overlap search->filter. Such a filter is stored either under
 * some leading tokens of this filter's prefix, or under a key that starts with the whole prefix. */
static enum err search_claims(struct table_txn *txn, uint64_t stream, struct claim *claim)
{
    struct filter_prefix prefix = {0};
    struct bytes rest = claim->filter;
    for (bool is_whole = false; !is_whole;) {
        struct consumer_key room;
        struct bytes key = consumer_key_of(&room, stream, CONSUMER_ROW_FILTER,
                                           bytes_of(prefix.data, prefix.len + 1));
        is_whole = !prefix_take_token(&prefix, &rest);
        key.len -= is_whole ? 1 : 0;
        TRY(table_each(txn, TABLE_CONSUMERS, key, visit_for_overlap, claim));
    }
    return ERR_OK;
}

enum err consumer_index_overlaps(struct consumer_work *work, uint64_t stream,
                                 const struct consumer_config *config, bool *ret_overlaps)
{
    struct claim claim = {.name = config->name};
    struct bytes rest = filters_or_all(config);
    enum err err = ERR_OK;
    while (err == ERR_OK && stream_list_next(&rest, &claim.filter)) {
        err = search_claims(work->a->txn, stream, &claim);
    }
    work->arranged += claim.rows;
    return found_or_not(err, ret_overlaps);
}

struct need {
    struct consumer_work *work;
    struct stream_open *open;
    const struct stream *stream;
    uint64_t seq;
    struct bytes subject;
};

/* Returns ERR_OK if the named consumer still needs the message, or ERR_NOT_FOUND if the consumer is
 * done with it. */
static enum err still_wanted_by(const struct need *need, struct bytes name)
{
    struct apply *a = need->work->a;
    struct consumer_entry *entry;
    struct consumer_slot *slot = consumer_slot_of(need->work, need->stream->id, name);
    if (slot != NULL) {
        return need->seq > slot->consumer.delivered.seq
                   ? ERR_OK
                   : consumer_page_find(a->txn, a, &slot->consumer, &slot->page, need->seq, &entry);
    }
    struct consumer consumer;
    struct consumer_page page;
    page.count = 0;
    stream_spend(need->open, EFFORT_OF_STATE);
    enum err err = consumer_state_get(a->txn, need->stream->id, name, &consumer);
    if (err != ERR_OK || need->seq > consumer.delivered.seq) {
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    stream_spend(need->open, need->seq > consumer.floor.seq ? EFFORT_OF_PAGE : 0);
    return consumer_page_find(a->txn, NULL, &consumer, &page, need->seq, &entry);
}

static enum err ask_filter_row(const struct need *need, struct bytes value)
{
    struct bytes filter;
    struct bytes name;
    stream_spend(need->open, EFFORT_OF_FILTER);
    enum err err = read_filter_row(value, &filter, &name);
    if (err != ERR_OK || !subject_matches(filter, need->subject)) {
        return err;
    }
    err = need->seq > need->stream->last ? ERR_OK : still_wanted_by(need, name);
    return err == ERR_OK ? ERR_EXISTS : err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Checks the filter rows under `prefix`, from key `from` up to but excluding `before` (empty means
 * no limit). Returns ERR_EXISTS if one of their consumers needs the message. */
static enum err ask_filter_rows(const struct need *need, struct bytes prefix, struct bytes from,
                                struct bytes before)
{
    struct table_scan scan;
    struct consumer_key asked;
    uint32_t rows = 0;
    enum err err = table_scan_from(&scan, need->work->a->txn, TABLE_CONSUMERS, prefix, from);
    while (err == ERR_OK && (before.len == 0 || bytes_cmp(scan.key, before) < 0)) {
        asked.len = scan.key.len < sizeof(asked.data) ? scan.key.len : sizeof(asked.data);
        memcpy(asked.data, scan.key.data, asked.len);
        err = ask_filter_row(need, scan.value);
        if (err == ERR_EXISTS && rows > 0) {
            need->work->wanting = asked;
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
static enum err ask_prefix(const struct need *need, struct bytes prefix)
{
    const struct bytes none = {0};
    const struct consumer_key last = need->work->wanting;
    struct bytes middle = bytes_of(last.data, last.len);
    if (!bytes_has_prefix(middle, prefix)) {
        return ask_filter_rows(need, prefix, prefix, none);
    }
    TRY(ask_filter_rows(need, prefix, middle, none));
    return ask_filter_rows(need, prefix, prefix, middle);
}

enum err consumer_needs(void *self, struct stream_open *open, uint64_t sequence,
                        struct bytes subject, bool *ret_needed)
{
    struct need need = {self, open, stream_state(open), sequence, subject};
    struct filter_prefix prefix = {0};
    struct bytes rest = subject;
    enum err err;
    do {
        struct consumer_key room;
        struct bytes key = consumer_key_of(&room, need.stream->id, CONSUMER_ROW_FILTER,
                                           bytes_of(prefix.data, prefix.len + 1));
        err = ask_prefix(&need, key);
    } while (err == ERR_OK && prefix_take_token(&prefix, &rest));
    return found_or_not(err, ret_needed);
}
