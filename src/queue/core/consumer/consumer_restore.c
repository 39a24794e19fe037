/* Rebuilds the state of consumers from the rows of a backup. This is the `restore_row` hook of the
 * stream module.
 *
 * Rows arrive in key order. A consumer's state is saved in a temporary row until its configuration
 * arrives. The consumer count and the filter index are recomputed, and pending messages are
 * appended again, so no backup can produce inconsistent rows. The temporary rows are:
 *
 *   'a' name    the state
 *   'b' id be   the highest pending sequence u64 | name */
#include "consumer/consumer_priv.h"

enum {
    ASIDE_STATE = 'a',
    ASIDE_NAME = 'b',
    ID_BYTES = sizeof(uint64_t)
};

#define POSITION_MAX (UINT64_C(1) << 63)

static struct bytes key_by_id(struct consumer_key *key, const struct consumer *consumer)
{
    uint8_t id[ID_BYTES];
    put_u64_be(id, consumer->id);
    return consumer_key_of(key, consumer->stream, ASIDE_NAME, bytes_of(id, sizeof(id)));
}

static enum err note_highest(struct apply *a, const struct consumer *consumer, struct bytes name,
                             uint64_t highest)
{
    struct consumer_key key;
    struct writer w = writer_from_start(a->record);
    write_u64(&w, highest);
    write_raw(&w, name);
    TRY(w.err);
    return table_put(a->txn, TABLE_CONSUMERS, key_by_id(&key, consumer), buf_bytes(a->record));
}

static enum err raise_totals(struct apply *a, uint64_t stream, uint64_t more, uint64_t id)
{
    struct consumer_totals totals = {0};
    if (id >= POSITION_MAX) {
        return ERR_CORRUPT;
    }
    TRY(consumer_totals_get(a->txn, stream, &totals));
    totals.count += more;
    totals.last_id = id > totals.last_id ? id : totals.last_id;
    return consumer_totals_put(a, stream, &totals);
}

/* Checks that no row has this key. Returns ERR_EXISTS if such a row exists. */
static enum err be_new(struct table_txn *txn, struct bytes key)
{
    struct bytes row;
    enum err err = table_get(txn, TABLE_CONSUMERS, key, &row);
    return err == ERR_OK ? ERR_EXISTS : (err == ERR_NOT_FOUND ? ERR_OK : err);
}

static enum err take_state_back(struct apply *a, struct bytes name, struct consumer *consumer)
{
    struct consumer_key key;
    struct bytes row = {0};
    uint64_t stream = consumer->stream;
    TRY(table_get(a->txn, TABLE_CONSUMERS, consumer_key_of(&key, stream, ASIDE_STATE, name), &row));
    buf_clear(a->record);
    TRY(buf_append(a->record, row));
    struct bytes place = consumer_key_of(&key, stream, CONSUMER_ROW_STATE, name);
    TRY(be_new(a->txn, place));
    TRY(table_put(a->txn, TABLE_CONSUMERS, place, buf_bytes(a->record)));
    TRY(consumer_state_get(a->txn, stream, name, consumer));
    return be_new(a->txn, key_by_id(&key, consumer));
}

static enum err consumer_made_again(struct consumer_work *work, struct stream_open *open,
                                    struct bytes key, struct bytes config_row)
{
    struct apply *a = work->a;
    struct consumer consumer = {.stream = stream_state(open)->id};
    struct bytes name = bytes_from(key, CONSUMER_KEY_HEAD);
    TRY(take_state_back(a, name, &consumer));
    if (config_row.len > CONSUMER_CONFIG_MAX ||
        !consumer_config_read(config_row, &consumer.config) ||
        !consumer_config_is_valid(&consumer.config) || !bytes_eq(consumer.config.name, name) ||
        consumer.delivered.seq >= POSITION_MAX || consumer.pages_from > consumer.delivered.seq) {
        return ERR_CORRUPT;
    }
    TRY(table_put(a->txn, TABLE_CONSUMERS, key, config_row));
    TRY(stream_weigh_consumer(open, 0, consumer_weight(&consumer.config)));
    if (stream_rules(open)->retention != STREAM_LIMITS) {
        TRY(consumer_index_add(work, &consumer));
    }
    TRY(raise_totals(a, consumer.stream, 1, consumer.id));
    return note_highest(a, &consumer, name, 0);
}

static enum err append_again(struct apply *a, const struct consumer *consumer,
                             const struct consumer_page *old, uint64_t *highest)
{
    struct consumer_page page = {.top = 0};
    for (uint32_t i = 0; i < old->count; i++) {
        const struct consumer_entry *entry = &old->entries[i];
        bool fits = entry->seq > *highest && entry->seq >= consumer->pages_from &&
                    entry->seq <= consumer->delivered.seq && entry->state != CONSUMER_ENDED;
        *highest = entry->seq;
        if (!fits) {
            return ERR_CORRUPT;
        }
        TRY(consumer_page_append(a, consumer, &page, entry));
    }
    return consumer_page_store(a, consumer, &page);
}

static enum err page_again(struct apply *a, uint64_t stream, struct bytes key, struct bytes value)
{
    struct consumer consumer = {.stream = stream};
    struct consumer_head head;
    struct consumer_page old;
    struct consumer_key room;
    struct bytes noted = {0};
    TRY(consumer_head_read(key, value, &head));
    TRY(consumer_page_read(&head, &old));
    consumer.id = get_u64_be(key.data + CONSUMER_KEY_HEAD);
    TRY(table_get(a->txn, TABLE_CONSUMERS, key_by_id(&room, &consumer), &noted));
    uint64_t highest = get_u64(noted.data);
    struct bytes name =
        bytes_from(consumer_key_of(&room, stream, ASIDE_STATE, bytes_from(noted, ID_BYTES)),
                   CONSUMER_KEY_HEAD);
    TRY(consumer_state_get(a->txn, stream, name, &consumer));
    if (head.top >= consumer.pages_from) {
        TRY(append_again(a, &consumer, &old, &highest));
    }
    return note_highest(a, &consumer, name, highest);
}

static enum err put_state_aside(struct apply *a, struct stream_open *open, struct bytes name,
                                struct bytes value)
{
    struct consumer_key key;
    uint64_t stream = stream_state(open)->id;
    TRY(stream_consumer_garbage(open, ASIDE_STATE));
    TRY(stream_consumer_garbage(open, ASIDE_NAME));
    return table_put(a->txn, TABLE_CONSUMERS, consumer_key_of(&key, stream, ASIDE_STATE, name),
                     value);
}

static enum err totals_again(struct apply *a, uint64_t stream, struct bytes value)
{
    struct consumer_totals totals;
    return consumer_totals_read(value, &totals) ? raise_totals(a, stream, 0, totals.last_id)
                                                : ERR_CORRUPT;
}

static enum err consumer_row_again(struct consumer_work *work, struct stream_open *open,
                                   struct bytes key, struct bytes value)
{
    struct apply *a = work->a;
    switch (key.data[CONSUMER_KEY_HEAD - 1]) {
    case CONSUMER_ROW_STATE:
        return put_state_aside(a, open, bytes_from(key, CONSUMER_KEY_HEAD), value);
    case CONSUMER_ROW_CONFIG:
        return consumer_made_again(work, open, key, value);
    case CONSUMER_ROW_TOTALS:
        return totals_again(a, stream_state(open)->id, value);
    case CONSUMER_ROW_PAGE:
        return page_again(a, stream_state(open)->id, key, value);
    case CONSUMER_ROW_FILTER:
    case ASIDE_STATE:
    case ASIDE_NAME:
        return ERR_OK;
    default:
        return ERR_CORRUPT;
    }
}

enum err consumer_again(void *self, struct stream_open *open, struct bytes key, struct bytes value)
{
    enum err err = key.len <= CONSUMER_KEY_HEAD + CONSUMER_NAME_MAX
                       ? consumer_row_again(self, open, key, value)
                       : ERR_CORRUPT;
    /* Everything read here came from the backup, so these errors mean that the backup is
     * invalid. */
    return err == ERR_CORRUPT || err == ERR_NOT_FOUND || err == ERR_EXISTS ? ERR_BAD_INPUT : err;
}
