/* Decodes a Loki push request in protobuf into a batch.
 *
 * Labels arrive as text with Go-style quoting. Some clients (winston-loki) put values in quotes
 * without escaping them, and retry a rejected push forever. The parser is therefore lenient: a
 * backslash that starts no valid escape is taken literally, and so is a quote that is not followed
 * by the expected delimiter. */
#include "lokimsg/lokimsg_priv.h"

#include "protobuf/protobuf.h"
#include "text/quote.h"
#include "text/text.h"

enum {
    PUSH_NS_PER_S = 1000000000
};

struct protobuf_push_decoder {
    struct batch_writer *to;
    struct lokimsg_label_list pairs;
    struct buf unquoted;
    bool has_malformed; /* a line or stream was malformed */
};

static const struct err_note BAD_LABELS_TEXT = {
    "the labels of a stream are not of the form {name=\"value\", name=\"value\"}"};
static const struct err_note BAD_PROTOBUF_ITEM = {
    "an entry or a stream is not valid protobuf: check the sender's encoder"};
static const struct err_note BAD_PROTOBUF_TIME = {
    "an entry's timestamp is not between 1970 and 2262"};

/* ---- parsing the label string ---------------------------------------------------------------- */

static void skip_whitespace(struct bytes *text)
{
    while (text->len > 0 && text->data[0] <= ' ') {
        *text = bytes_from(*text, 1);
    }
}

static bool consume_delimiter(struct bytes *text, uint8_t delimiter)
{
    skip_whitespace(text);
    bool is_present = text->len > 0 && text->data[0] == delimiter;
    *text = bytes_from(*text, is_present);
    return is_present;
}

/* Decodes a quoted string whose opening quote was already consumed. The closing quote must be
 * followed by the byte `delimiter`, which is consumed too, or by the end of the text. `to` must be
 * large enough for all of `*text`. An invalid escape stays as it is, so that its lines are not
 * lost. */
static bool unquote_label(struct bytes *text, uint8_t delimiter, struct buf *to,
                          struct bytes *ret_plain)
{
    struct writer out = writer_of(to);
    const size_t start = to->len;
    while (text->len > 0) {
        const uint8_t byte = text->data[0];
        *text = bytes_from(*text, 1);
        const size_t escape_len = byte == '\\' ? text_decode_go_escape(*text, to) : 0;
        if (escape_len > 0) {
            *text = bytes_from(*text, escape_len);
            continue;
        }
        struct bytes rest = *text;
        if (byte == '"' && (consume_delimiter(&rest, delimiter) || rest.len == 0)) {
            *text = rest;
            *ret_plain = bytes_from(buf_bytes(to), start);
            return true;
        }
        write_u8(&out, byte);
    }
    return false;
}

static bool parse_label_name(struct bytes *text, struct buf *unquoted, struct bytes *ret_name)
{
    if (consume_delimiter(text, '"')) {
        return unquote_label(text, '=', unquoted, ret_name);
    }
    const size_t len = bytes_find(*text, '=');
    *ret_name = text_trim(bytes_of(text->data, len));
    *text = bytes_from(*text, len);
    return consume_delimiter(text, '=');
}

static bool parse_label_set(struct protobuf_push_decoder *push, struct bytes text)
{
    text = text_trim(text);
    buf_clear(&push->unquoted);
    push->pairs.count = 0;
    if (!consume_delimiter(&text, '{') || text.len == 0 || text.data[--text.len] != '}' ||
        buf_reserve(&push->unquoted, text.len) != ERR_OK) {
        return false;
    }
    for (text = text_trim(text); text.len > 0;) {
        struct label label;
        if (!parse_label_name(&text, &push->unquoted, &label.name) ||
            !consume_delimiter(&text, '"') ||
            !unquote_label(&text, ',', &push->unquoted, &label.value)) {
            return false;
        }
        lokimsg_add_label(&push->pairs, label.name, label.value);
    }
    return true;
}

/* ---- messages (each reader returns false if its message is malformed) ------------------------ */

/* Reads fields 1 and 2 of a message into `two`. Used for timestamps (seconds, nanoseconds) and for
 * metadata pairs (name, value). Returns false if the message is malformed. */
static bool read_first_two_fields(struct bytes message, uint64_t first_tag,
                                  struct protobuf_field two[2])
{
    struct reader from = reader_of(message);
    two[0] = two[1] = (struct protobuf_field){0};
    for (struct protobuf_field field; protobuf_next_field(&from, &field);) {
        if (field.tag == first_tag || field.tag == first_tag + PROTOBUF_VARINT(1)) {
            two[field.tag != first_tag] = field;
        }
    }
    return reader_ok(&from);
}

static bool read_protobuf_log_entry(struct protobuf_push_decoder *push, struct bytes message)
{
    struct reader from = reader_of(message);
    struct protobuf_field stamp[2] = {0};
    struct bytes text = {0};
    bool is_valid = true;
    push->pairs.count = 0;
    for (struct protobuf_field field; is_valid && protobuf_next_field(&from, &field);) {
        if (field.tag == PROTOBUF_BYTES(1)) {
            is_valid = read_first_two_fields(field.bytes, PROTOBUF_VARINT(1), stamp);
        } else if (field.tag == PROTOBUF_BYTES(2)) {
            text = field.bytes;
        } else if (field.tag == PROTOBUF_BYTES(3)) {
            struct protobuf_field pair[2];
            is_valid = read_first_two_fields(field.bytes, PROTOBUF_BYTES(1), pair);
            lokimsg_add_label(&push->pairs, pair[0].bytes, pair[1].bytes);
        }
    }
    if (!is_valid || !reader_ok(&from)) {
        return false;
    }
    int64_t time = 0;
    if (__builtin_mul_overflow(stamp[0].number, PUSH_NS_PER_S, &time) ||
        __builtin_add_overflow(time, (int32_t)stamp[1].number, &time)) {
        batch_reject_lines(push->to, 1, &BAD_PROTOBUF_TIME);
    } else {
        batch_add_line_or_truncate(push->to, time, text, push->pairs.list, push->pairs.count);
    }
    return true;
}

static void reject_protobuf_item(struct protobuf_push_decoder *push)
{
    push->has_malformed = true;
    batch_reject_lines(push->to, 1, &BAD_PROTOBUF_ITEM);
}

static bool read_protobuf_stream(struct protobuf_push_decoder *push, struct bytes message)
{
    struct protobuf_field field;
    const bool is_valid = protobuf_find_field(message, PROTOBUF_BYTES(1), &field);
    const bool has_labels = parse_label_set(push, field.bytes);
    if (has_labels) {
        batch_begin_stream(push->to, push->pairs.list, push->pairs.count);
    }
    for (struct reader from = reader_of(message); protobuf_next_field(&from, &field);) {
        if (field.tag == PROTOBUF_BYTES(2) && !has_labels) {
            batch_reject_lines(push->to, 1, &BAD_LABELS_TEXT);
        } else if (field.tag == PROTOBUF_BYTES(2) && !read_protobuf_log_entry(push, field.bytes)) {
            reject_protobuf_item(push);
        }
    }
    return is_valid;
}

enum err lokimsg_read_protobuf(struct bytes body, struct batch_writer *to, struct err_note *note)
{
    struct protobuf_push_decoder push = {.to = to};
    buf_init(&push.unquoted, body.len + 1);
    struct reader from = reader_of(body);
    for (struct protobuf_field field; protobuf_next_field(&from, &field);) {
        if (field.tag == PROTOBUF_BYTES(1) && !read_protobuf_stream(&push, field.bytes)) {
            reject_protobuf_item(&push);
        }
    }
    buf_done(&push.unquoted);
    if (!reader_ok(&from) || (push.has_malformed && to->lines == 0)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "the body is not a protobuf PushRequest; JSON needs the header "
                            "Content-Type: application/json");
    }
    return batch_writer_error(to, note);
}
