/* Encodes, stores and iterates over Consul-compatible user events. */
#include "event/event.h"

#include "text/text.h"

enum {
    EVENT_BODY_VERSION = 2,
    EVENT_ROW_VERSION = 1,
    EVENT_KEY_BYTES = 1 + sizeof(uint64_t)
};

#define LAST_NUMBER BYTES_LITERAL("n")

bool event_targets_node(const struct user_event *event, uint32_t node)
{
    for (size_t at = 0; at < event->audience.len; at += sizeof(node)) {
        if (get_u32(event->audience.data + at) == node) {
            return true;
        }
    }
    return event_targets_all_nodes(event);
}

void event_id_text(const struct user_event *event, char dest[EVENT_ID_TEXT])
{
    char digits[2 * 16 + 1];
    text_hex64(event->nonce, digits);
    text_hex64(event->nonce ^ event->index, digits + 16);
    for (size_t from = 0, to = 0; from < sizeof(digits); from++) {
        if (from == 8 || from == 12 || from == 16 || from == 20) {
            dest[to++] = '-';
        }
        dest[to++] = digits[from];
    }
}

static enum err validate_event(const struct user_event *event)
{
    if (event->name.len > EVENT_NAME_MAX || event->payload.len > EVENT_PAYLOAD_MAX ||
        event->node_filter.len > EVENT_FILTER_MAX || event->service_filter.len > EVENT_FILTER_MAX ||
        event->tag_filter.len > EVENT_FILTER_MAX ||
        event->audience.len > EVENT_AUDIENCE_MAX * sizeof(uint32_t)) {
        return ERR_TOO_LARGE;
    }
    return event->name.len > 0 && event->audience.len % sizeof(uint32_t) == 0 ? ERR_OK
                                                                              : ERR_BAD_INPUT;
}

static void encode_event(struct writer *w, const struct user_event *event)
{
    write_u64(w, event->nonce);
    write_blob(w, event->name);
    write_blob(w, event->payload);
    write_blob(w, event->node_filter);
    write_blob(w, event->service_filter);
    write_blob(w, event->tag_filter);
    write_blob(w, event->audience);
}

/* Decodes an event, which must extend to the end of the reader. Returns false if the event is
 * invalid. */
static bool decode_event(struct reader *r, struct user_event *event)
{
    event->nonce = read_u64(r);
    event->name = read_blob(r, EVENT_COMMAND_MAX);
    event->payload = read_blob(r, EVENT_COMMAND_MAX);
    event->node_filter = read_blob(r, EVENT_COMMAND_MAX);
    event->service_filter = read_blob(r, EVENT_COMMAND_MAX);
    event->tag_filter = read_blob(r, EVENT_COMMAND_MAX);
    event->audience = read_blob(r, EVENT_COMMAND_MAX);
    return apply_body_whole(r) && validate_event(event) == ERR_OK;
}

enum err event_fire_encode(const struct user_event *event, struct buf *to)
{
    TRY(validate_event(event));
    struct writer w = writer_of(to);
    write_u8(&w, EVENT_BODY_VERSION);
    encode_event(&w, event);
    return w.err;
}

static struct bytes key_of_event(uint64_t number, uint8_t dest[EVENT_KEY_BYTES])
{
    dest[0] = 'e';
    put_u64_be(dest + 1, number);
    return bytes_of(dest, EVENT_KEY_BYTES);
}

static enum err allocate_event_number(struct table_txn *txn, uint64_t *ret_number)
{
    struct bytes row = {NULL, 0};
    uint8_t number[sizeof(uint64_t)];
    enum err err = table_get(txn, TABLE_EVENTS, LAST_NUMBER, &row);
    TRY(err_ignore(err, ERR_NOT_FOUND));
    struct reader r = reader_of(row);
    *ret_number = read_u64(&r) + 1;
    put_u64(number, *ret_number);
    return table_put(txn, TABLE_EVENTS, LAST_NUMBER, bytes_of(number, sizeof(number)));
}

enum err event_apply(struct apply *a, uint16_t kind, struct bytes body)
{
    struct reader r;
    struct user_event event;
    uint8_t version = 0;
    uint8_t key[EVENT_KEY_BYTES];
    enum err err = apply_body_open_up_to(EVENT_BODY_VERSION, body, &r, &version);
    if (err != ERR_OK || kind != EVENT_CMD_FIRE) {
        return ERR_UNSUPPORTED;
    }
    if (!decode_event(&r, &event)) {
        return apply_refuse(a, ERR_BAD_INPUT, "the event is malformed");
    }
    err = allocate_event_number(a->txn, &event.number);
    if (err == ERR_OK && event.number > EVENT_KEPT) {
        err = table_delete(a->txn, TABLE_EVENTS, key_of_event(event.number - EVENT_KEPT, key));
    }
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    struct writer w = writer_of_cleared_buf(a->record);
    write_u8(&w, EVENT_ROW_VERSION);
    write_u64(&w, a->index);
    encode_event(&w, &event);
    a->result->value = event.number;
    TRY(w.err);
    return apply_put(a, TABLE_EVENTS, key_of_event(event.number, key), buf_bytes(a->record));
}

struct event_visitor {
    event_visit_fn *visit;
    void *context;
};

static enum err visit_event_row(void *context, struct bytes key, struct bytes row)
{
    const struct event_visitor *walk = context;
    struct reader r = reader_of(row);
    uint8_t version = read_u8(&r);
    struct user_event event = {.index = read_u64(&r)};
    if (version != EVENT_ROW_VERSION || key.len != EVENT_KEY_BYTES || !decode_event(&r, &event)) {
        return ERR_CORRUPT;
    }
    event.number = get_u64_be(key.data + 1);
    return walk->visit(walk->context, &event);
}

enum err event_each(struct table_txn *txn, event_visit_fn *visit, void *context)
{
    struct event_visitor walk = {visit, context};
    return table_each(txn, TABLE_EVENTS, BYTES_LITERAL("e"), visit_event_row, &walk);
}
