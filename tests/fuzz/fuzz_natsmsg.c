/* Fuzz target of NATS's text protocol. The input is read as operations: a part of one is never
 * judged otherwise than the whole, and what is written of one reads the same again. Then it is a
 * header block, whose copy has the same fields. */
#include "mem/mem.h"
#include "natsmsg/natsmsg.h"
#include "natsmsg/natsmsg_header.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const struct natsmsg_limits LIMITS = {.line_max = 64, .payload_max = 200};
static const struct natsmsg_limits WIDER = {.line_max = 128, .payload_max = 200};

/* Each part ends where its memory ends. */
static void check_parts(struct bytes input, enum natsmsg_parse_result whole, size_t size)
{
    for (size_t len = 1; len < size; len += 1 + len / 16) {
        struct natsmsg_op op;
        size_t need = 0;
        uint8_t *part = mem_alloc(len);
        memcpy(part, input.data, len);
        enum natsmsg_parse_result result = natsmsg_parse(bytes_of(part, len), &LIMITS, &op, &need);
        CHECK(result == NATSMSG_MORE || (result == whole && whole != NATSMSG_WHOLE));
        CHECK(whole != NATSMSG_WHOLE || need == 0 || need == size);
        mem_free(part);
    }
}

static void check_written(const struct natsmsg_op *op, struct buf *out)
{
    struct natsmsg_op again;
    size_t size = 0;
    buf_clear(out);
    struct writer w = writer_of(out);
    natsmsg_write(&w, op);
    CHECK(w.err == ERR_OK);
    CHECK(natsmsg_parse(buf_bytes(out), &WIDER, &again, &size) == NATSMSG_WHOLE);
    CHECK(size == out->len && again.verb == op->verb && again.max == op->max);
    CHECK(bytes_eq(again.subject, op->subject) && bytes_eq(again.reply, op->reply));
    CHECK(bytes_eq(again.headers, op->headers) && bytes_eq(again.data, op->data));
    CHECK(bytes_eq(again.queue, op->queue) && bytes_eq(again.sid, op->sid));
}

static size_t count_fields(struct bytes block)
{
    struct natsmsg_header_pair field;
    size_t count = 0;
    for (size_t at = 0; natsmsg_header_next_field(block, &at, &field);) {
        count++;
    }
    return count;
}

static void check_block(struct bytes block, struct buf *out)
{
    unsigned code = natsmsg_header_status(block, NULL);
    buf_clear(out);
    struct writer w = writer_of(out);
    natsmsg_header_begin(&w, code, "");
    natsmsg_header_copy(&w, block, BYTES_LITERAL(""));
    natsmsg_header_end(&w);
    CHECK(w.err == ERR_OK && natsmsg_header_status(buf_bytes(out), NULL) == code);
    CHECK(count_fields(buf_bytes(out)) == count_fields(block));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes input = bytes_of(data, size);
    struct buf out;
    buf_init(&out, 2 * size + 1000);
    check_block(input, &out);
    for (;;) {
        struct natsmsg_op op;
        size_t used = 0;
        enum natsmsg_parse_result result = natsmsg_parse(input, &LIMITS, &op, &used);
        check_parts(input, result, result == NATSMSG_WHOLE ? used : input.len);
        if (result != NATSMSG_WHOLE) {
            break;
        }
        check_written(&op, &out);
        input = bytes_from(input, used);
    }
    buf_done(&out);
    return 0;
}
