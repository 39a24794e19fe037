/* Serializes NATS protocol operations. */
#include "natsmsg/natsmsg.h"

#include "text/text.h"

/* Copies `run` to `at` and returns the end of the copy. Short runs are copied inline: most fields
 * are a few bytes, for which calling memcpy costs more than the copy. */
static inline uint8_t *copy_bytes(uint8_t *at, struct bytes run)
{
    if (run.len > 16) {
        memcpy(at, run.data, run.len);
    } else if (run.len >= 8) {
        memcpy(at, run.data, 8);
        memcpy(at + run.len - 8, run.data + run.len - 8, 8);
    } else if (run.len >= 4) {
        memcpy(at, run.data, 4);
        memcpy(at + run.len - 4, run.data + run.len - 4, 4);
    } else if (run.len > 0) {
        at[0] = run.data[0];
        at[run.len / 2] = run.data[run.len / 2];
        at[run.len - 1] = run.data[run.len - 1];
    }
    return at + run.len;
}

static inline uint8_t *put_field_and_space(uint8_t *at, struct bytes word)
{
    at = copy_bytes(at, word);
    *at = ' ';
    return at + 1;
}

static inline uint8_t *put_decimal_size(uint8_t *at, size_t size)
{
    size_t digits = 1;
    CHECK(size < 1000000000);
    for (size_t above = 10; size >= above; above *= 10) {
        digits++;
    }
    for (size_t i = digits; i > 0; i--, size /= 10) {
        at[i - 1] = (uint8_t)('0' + size % 10);
    }
    return at + digits;
}

/* Writes the part of a message that follows the subject or sid: reply subject, sizes, headers and
 * data. */
static inline uint8_t *put_rest_of_message(uint8_t *at, const struct natsmsg_op *op)
{
    if (op->reply.len > 0) {
        at = put_field_and_space(at, op->reply);
    }
    if (op->headers.len > 0) {
        at = put_decimal_size(at, op->headers.len);
        *at++ = ' ';
    }
    at = put_decimal_size(at, op->headers.len + op->data.len);
    at = copy_bytes(at, BYTES_LITERAL("\r\n"));
    at = copy_bytes(at, op->headers);
    at = copy_bytes(at, op->data);
    return copy_bytes(at, BYTES_LITERAL("\r\n"));
}

uint8_t *natsmsg_put_msg(uint8_t *at, const struct natsmsg_op *op)
{
    if (op->headers.len > 0) {
        *at++ = 'H';
    }
    at = copy_bytes(at, BYTES_LITERAL("MSG "));
    at = put_field_and_space(at, op->subject);
    at = put_field_and_space(at, op->sid);
    return put_rest_of_message(at, op);
}

static void write_message(struct writer *w, const struct natsmsg_op *op)
{
    uint8_t *at = writer_take(w, natsmsg_msg_max_size(op));
    if (at == NULL) {
        return;
    }
    if (op->verb == NATSMSG_MSG) {
        at = natsmsg_put_msg(at, op);
    } else {
        at = put_field_and_space(at, op->headers.len > 0 ? BYTES_LITERAL("HPUB")
                                                         : BYTES_LITERAL("PUB"));
        at = put_rest_of_message(put_field_and_space(at, op->subject), op);
    }
    w->to->len = (size_t)(at - w->to->data);
}

/* Writes a control line with the verb and up to three arguments. Empty arguments are omitted. */
static void write_control_line(struct writer *w, const char *verb, struct bytes first,
                               struct bytes second, struct bytes third)
{
    const struct bytes args[] = {first, second, third};
    write_raw(w, bytes_of_str(verb));
    for (size_t i = 0; i < 3; i++) {
        if (args[i].len > 0) {
            write_u8(w, ' ');
            write_raw(w, args[i]);
        }
    }
    write_raw(w, BYTES_LITERAL("\r\n"));
}

void natsmsg_write(struct writer *w, const struct natsmsg_op *op)
{
    const struct bytes none = {0};
    char digits[TEXT_U64_MAX];
    switch (op->verb) {
    case NATSMSG_PUB:
    case NATSMSG_MSG:
        write_message(w, op);
        break;
    case NATSMSG_SUB:
        write_control_line(w, "SUB", op->subject, op->queue, op->sid);
        break;
    case NATSMSG_UNSUB:
        write_control_line(w, "UNSUB", op->sid, op->max > 0 ? text_u64(op->max, digits) : none,
                           none);
        break;
    case NATSMSG_CONNECT:
    case NATSMSG_INFO:
        write_control_line(w, op->verb == NATSMSG_INFO ? "INFO" : "CONNECT", op->data, none, none);
        break;
    case NATSMSG_PING:
    case NATSMSG_PONG:
        write_control_line(w, op->verb == NATSMSG_PING ? "PING" : "PONG", none, none, none);
        break;
    case NATSMSG_OK:
        write_control_line(w, "+OK", none, none, none);
        break;
    case NATSMSG_ERR:
        write_raw(w, BYTES_LITERAL("-ERR '"));
        write_raw(w, op->data);
        write_raw(w, BYTES_LITERAL("'\r\n"));
        break;
    }
}
