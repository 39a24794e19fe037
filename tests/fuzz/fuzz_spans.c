/* Fuzz target of the decoders of spans. The first byte selects OTLP's protobuf, OTLP's JSON or
 * Zipkin's JSON. Every accepted span has the form that span.h defines. */
#include "otlp/otlp.h"
#include "span/span.h"
#include "zipkin/zipkin.h"

#include <jansson.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define NOW_NS INT64_C(1798761600000000000)

static void check_span(const struct log_entry *line)
{
    const size_t parent = labels_get(line->metadata, SPAN_PARENT_ID).len;
    CHECK(labels_get(line->metadata, SPAN_TRACE_ID).len == 2 * SPAN_TRACE_ID_BYTES);
    CHECK(labels_get(line->metadata, SPAN_ID).len == 2 * SPAN_ID_BYTES);
    CHECK(parent == 0 || parent == 2 * SPAN_ID_BYTES);
    CHECK(labels_get(line->metadata, SPAN_DURATION).len > 0 && line->time % 1000 == 0);

    json_error_t error;
    json_t *text =
        json_loadb((const char *)line->text.data, line->text.len, JSON_ALLOW_NUL, &error);
    /* jansson rejects two things that JSON allows. */
    CHECK(json_is_object(text) || json_error_code(&error) == json_error_null_byte_in_key ||
          json_error_code(&error) == json_error_numeric_overflow);
    json_decref(text);
}

static void check_batch(const struct batch_writer *writer)
{
    struct bytes batch = buf_bytes(writer->to);
    uint32_t count = 0;
    for (struct bytes labels, lines; batch_next_stream(&batch, &labels, &lines);) {
        CHECK(labels_get(labels, LABEL_SPAN).len > 0 && labels_get(labels, LABEL_SERVICE).len > 0);
        for (struct log_entry line; batch_next_line(&lines, &line); count++) {
            check_span(&line);
        }
    }
    CHECK(batch.len == 0 && count == writer->lines);
    CHECK(writer->refused == 0 || writer->why.text[0] != '\0');
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    const struct bytes body = bytes_of(data + 1, size - 1);
    const struct otlp_format format = {OTLP_TRACES, data[0] % 3 == 0 ? OTLP_PROTOBUF : OTLP_JSON};
    struct buf batch;
    struct batch_writer writer;
    struct err_note note = {""};
    buf_init(&batch, 1 << 20);
    batch_writer_init(&writer, &batch);
    writer.has_span_resources = true;
    const enum err err = data[0] % 3 == 2 ? zipkin_read(body, NOW_NS, &writer, &note)
                                          : otlp_read(format, body, NOW_NS, &writer, &note);
    if (err == ERR_OK) {
        check_batch(&writer);
    } else {
        CHECK((err == ERR_BAD_INPUT || err == ERR_TOO_LARGE) && note.text[0] != '\0');
    }
    buf_done(&batch);
    return 0;
}
