/* Stores the history of shared configuration, with one row for each key that a log entry
 * changed. */
#include "shared_config/shared_config_priv.h"

enum {
    EVENT_PREFIX = 'h',
    EVENT_HEAD = 1 + sizeof(uint64_t),
    HEAD_BYTES = 1 + 5 * sizeof(uint64_t),
    FORGET_AT_ONCE = 256 /* maximum number of old rows deleted for each new row */
};

#define HEAD_KEY BYTES_LITERAL("n")
#define EVENTS   bytes_of(&(uint8_t){EVENT_PREFIX}, 1)

struct history_totals_row {
    struct shared_config_history history;
    uint64_t entry; /* log index of the entry that created the last version */
    uint64_t rows;
    uint64_t bytes;
};

static bool history_header_decode(struct bytes row, struct history_totals_row *ret_head)
{
    struct reader r = shared_config_row_reader(row);
    ret_head->history.last = read_u64(&r);
    ret_head->entry = read_u64(&r);
    ret_head->history.floor = read_u64(&r);
    ret_head->rows = read_u64(&r);
    ret_head->bytes = read_u64(&r);
    return apply_body_whole(&r);
}

static enum err history_header_get(struct table_txn *txn, struct history_totals_row *ret_head)
{
    struct bytes row;
    enum err err = table_get(txn, TABLE_SHARED, HEAD_KEY, &row);
    *ret_head = (struct history_totals_row){.entry = 0};
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    return history_header_decode(row, ret_head) ? ERR_OK : ERR_CORRUPT;
}

static enum err history_header_put(struct table_txn *txn, const struct history_totals_row *head)
{
    uint8_t row[HEAD_BYTES] = {SHARED_CONFIG_ROW_VERSION};
    put_u64(row + 1, head->history.last);
    put_u64(row + 9, head->entry);
    put_u64(row + 17, head->history.floor);
    put_u64(row + 25, head->rows);
    put_u64(row + 33, head->bytes);
    return table_put(txn, TABLE_SHARED, HEAD_KEY, bytes_of(row, sizeof(row)));
}

enum err shared_config_history_get(struct table_txn *txn, struct shared_config_history *ret_history)
{
    struct history_totals_row head;
    enum err err = history_header_get(txn, &head);
    *ret_history = head.history;
    return err;
}

static bool event_decode(struct bytes key, struct bytes row,
                         struct shared_config_history_entry *ret_event)
{
    if (key.len <= EVENT_HEAD || key.len > EVENT_HEAD + KV_KEY_MAX || key.data[0] != EVENT_PREFIX) {
        return false;
    }
    struct reader r = shared_config_row_reader(row);
    ret_event->version = get_u64_be(key.data + 1);
    ret_event->key = bytes_from(key, EVENT_HEAD);
    ret_event->time_ms = read_u64(&r);
    uint8_t origin = read_u8(&r);
    ret_event->origin = (enum shared_config_change_source)origin;
    ret_event->who = read_blob(&r, SHARED_CONFIG_WHO_MAX);
    ret_event->before = shared_config_value_read(&r);
    ret_event->after = shared_config_value_read(&r);
    return apply_body_whole(&r) && origin >= SHARED_CONFIG_BY_CONSUL &&
           origin <= SHARED_CONFIG_BY_NACOS;
}

bool shared_config_row_needs_fifth(struct bytes key, struct bytes row)
{
    struct shared_config_history_entry event;
    return shared_config_is_root_row(key, row) ||
           (event_decode(key, row, &event) && event.origin == SHARED_CONFIG_BY_NACOS);
}

/* ---- writing --------------------------------------------------------------------------------- */

static bool history_exceeds_limits(const struct history_totals_row *head)
{
    return head->rows > SHARED_CONFIG_HISTORY_ROWS || head->bytes > SHARED_CONFIG_HISTORY_BYTES;
}

static enum err delete_oldest_events(struct table_txn *txn, struct history_totals_row *head)
{
    uint8_t key[EVENT_HEAD + KV_KEY_MAX];
    struct table_scan scan;
    enum err err = table_scan(&scan, txn, TABLE_SHARED, EVENTS);
    for (uint32_t i = 0; err == ERR_OK && i < FORGET_AT_ONCE && history_exceeds_limits(head); i++) {
        size_t len = scan.key.len;
        if (len <= EVENT_HEAD || len > sizeof(key)) {
            err = ERR_CORRUPT;
            break;
        }
        memcpy(key, scan.key.data, len);
        head->history.floor = get_u64_be(key + 1);
        head->rows--;
        head->bytes -= len + scan.value.len;
        err = table_delete(txn, TABLE_SHARED, bytes_of(key, len));
        if (err == ERR_OK) {
            err = table_scan_next(&scan);
        }
    }
    table_scan_end(&scan);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Stores an event's row, updates the history's totals, and drops the oldest rows if a limit is
 * exceeded. */
static enum err put_event_and_trim_history(struct apply *a, struct history_totals_row *head,
                                           struct bytes key, struct bytes row)
{
    struct bytes old;
    enum err err = table_get(a->txn, TABLE_SHARED, key, &old);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    head->rows += err == ERR_OK ? 0 : 1;
    head->bytes += err == ERR_OK ? row.len - old.len : key.len + row.len;
    err = table_put_over(a->txn, TABLE_SHARED, key, row, err == ERR_OK ? &old : NULL);
    if (err == ERR_OK && history_exceeds_limits(head)) {
        err = delete_oldest_events(a->txn, head);
    }
    TRY(err);
    return history_header_put(a->txn, head);
}

enum err shared_config_history_add(struct apply *a, const struct shared_config_history_entry *event)
{
    uint8_t key_buffer[EVENT_HEAD + KV_KEY_MAX] = {EVENT_PREFIX};
    struct bytes key = bytes_of(key_buffer, EVENT_HEAD + event->key.len);
    struct shared_config_history_entry first = *event;
    struct bytes row;
    struct history_totals_row head;
    enum err err = history_header_get(a->txn, &head);
    bool goes_on = head.entry == a->index;
    head.history.last += goes_on ? 0 : 1;
    head.entry = a->index;
    put_u64_be(key_buffer + 1, head.history.last);
    memcpy(key_buffer + EVENT_HEAD, event->key.data, event->key.len);
    if (err == ERR_OK && goes_on) { /* the same log entry may already have changed this key */
        err = table_get(a->txn, TABLE_SHARED, key, &row);
        if (err == ERR_OK && !event_decode(key, row, &first)) {
            err = ERR_CORRUPT;
        }
    }
    TRY(err_ignore(err, ERR_NOT_FOUND));
    struct writer w = writer_of_cleared_buf(a->record);
    write_u8(&w, SHARED_CONFIG_ROW_VERSION);
    write_u64(&w, a->time_ms);
    write_u8(&w, (uint8_t)event->origin);
    write_blob(&w, a->principal);
    shared_config_value_write(&w, &first.before);
    shared_config_value_write(&w, &event->after);
    TRY(w.err);
    return put_event_and_trim_history(a, &head, key, buf_bytes(a->record));
}

/* Restores a history row from a backup. The row and byte counts are recomputed, and the stored log
 * index is dropped because it refers to another Raft log. */
enum err shared_config_history_restore_row(struct apply *a, struct bytes key, struct bytes row)
{
    struct shared_config_history_entry event;
    struct history_totals_row given;
    struct history_totals_row head;
    TRY(history_header_get(a->txn, &head));
    if (event_decode(key, row, &event)) {
        return put_event_and_trim_history(a, &head, key, row);
    }
    if (!bytes_eq(key, HEAD_KEY) || !history_header_decode(row, &given)) {
        return shared_config_reject_malformed(a);
    }
    head.history.last = given.history.last;
    if (given.history.floor > head.history.floor) {
        head.history.floor = given.history.floor;
    }
    return history_header_put(a->txn, &head);
}

/* ---- reading --------------------------------------------------------------------------------- */

struct event_visitor {
    struct bytes prefix;
    shared_config_event_fn *visit;
    void *context;
};

static enum err visit_event(void *context, struct bytes key, struct bytes row)
{
    const struct event_visitor *events = context;
    struct shared_config_history_entry event;
    if (!event_decode(key, row, &event)) {
        return ERR_CORRUPT;
    }
    return bytes_has_prefix(event.key, events->prefix) ? events->visit(events->context, &event)
                                                       : ERR_OK;
}

enum err shared_config_each_event(struct table_txn *txn, struct bytes prefix,
                                  shared_config_event_fn *visit, void *context)
{
    struct event_visitor events = {prefix, visit, context};
    return table_each(txn, TABLE_SHARED, EVENTS, visit_event, &events);
}

enum err shared_config_each_event_of(struct table_txn *txn, uint64_t version,
                                     shared_config_event_fn *visit, void *context)
{
    uint8_t head[EVENT_HEAD] = {EVENT_PREFIX};
    struct event_visitor events = {BYTES_LITERAL(""), visit, context};
    put_u64_be(head + 1, version);
    return table_each(txn, TABLE_SHARED, bytes_of(head, sizeof(head)), visit_event, &events);
}
