/* Fuzz target of all that brings lines; the first byte tells which. What is taken is a batch that
 * can be read to its end, with as many lines as were counted. The scan reads all JSON that jansson
 * does, and a string alike. Syslog's lines do not depend on the pieces, and none is refused. */
#include "decompress/decompress.h"
#include "lokimsg/lokimsg.h"
#include "mem/mem.h"
#include "otlp/otlp.h"
#include "promtext/promtext.h"
#include "syslogmsg/syslogmsg.h"
#include "json/json_scan.h"

#include <jansson.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define NOW_NS INT64_C(1798761600000000000)

enum {
    BYTES_MAX = 1 << 20,
    SAMPLES = 7 /* the kind of input that is Prometheus' text */
};

static void check_batch(const struct batch_writer *writer, struct bytes label_of_all)
{
    struct bytes batch = buf_bytes(writer->to);
    uint32_t count = 0;
    for (struct bytes labels, lines; batch_next_stream(&batch, &labels, &lines);) {
        CHECK(labels_get(labels, label_of_all).len > 0);
        for (struct log_entry line; batch_next_line(&lines, &line); count++) {
            for (struct label label; labels_next(&line.metadata, &label);) {
                CHECK(label_name_is_valid(label.name));
            }
            CHECK(line.metadata.len == 0);
        }
        CHECK(lines.len == 0);
    }
    CHECK(batch.len == 0 && count == writer->lines);
}

static enum err read_json(struct bytes text)
{
    uint8_t *scratch = mem_alloc_array(text.len, 1);
    json_t *tree =
        json_loadb((const char *)text.data, text.len, JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL);
    struct json_scan scan = json_scan_of(text, scratch);
    const struct bytes read = json_scan_text(&scan);
    const bool may_differ = bytes_find(text, 0) < text.len; /* jansson ends some values at a zero */
    CHECK(json_scan_end(&scan) || tree == NULL || scan.depth == JSON_SCAN_DEPTH_MAX || may_differ);
    CHECK(!json_is_string(tree) ||
          bytes_eq(read, bytes_of(json_string_value(tree), json_string_length(tree))));
    json_decref(tree);
    mem_free(scratch);
    return ERR_OK;
}

static enum err read_snappy_protobuf(struct bytes body, struct batch_writer *to,
                                     struct err_note *note)
{
    struct buf plain;
    buf_init(&plain, BYTES_MAX);
    enum err err = decompress(COMPRESSION_SNAPPY, body, BYTES_MAX, &plain);
    if (err == ERR_OK) {
        err = lokimsg_read_protobuf(buf_bytes(&plain), to, note);
    } else {
        err = err_note_set(note, err, "snappy");
    }
    buf_done(&plain);
    return err;
}

static int64_t seasonal_utc_offset(struct bytes zone, int64_t time_s)
{
    (void)zone;
    return time_s / 1000000 % 2 == 0 ? 3600 : 7200;
}

static void write_stream(struct bytes stream, size_t piece, struct batch_writer *to)
{
    const struct syslogmsg_default_time_and_host arrival = {
        .time = NOW_NS,
        .host = BYTES_LITERAL("::1"),
        .offset_s = stream.len % 2 == 0 ? seasonal_utc_offset : NULL};
    struct syslogmsg_framer frames = {0};
    struct bytes rest = bytes_of(stream.data, 0);
    for (size_t left = stream.len; left > 0;) {
        const size_t more = left < piece ? left : piece;
        left -= more;
        rest.len += more;
        for (struct bytes message; syslogmsg_next_frame(&frames, &rest, left == 0, &message);) {
            syslogmsg_parse_into_batch(message, &arrival, to);
        }
    }
    CHECK(rest.len == 0 && to->refused == 0);
}

static enum err read_syslog(struct bytes stream, struct batch_writer *to, struct err_note *note)
{
    struct buf other;
    struct batch_writer again;
    buf_init(&other, BYTES_MAX);
    batch_writer_init(&again, &other);
    write_stream(stream, SIZE_MAX, to);
    write_stream(stream, 1, &again);
    CHECK(bytes_eq(buf_bytes(to->to), buf_bytes(&other)));
    buf_done(&other);
    return batch_writer_error(to, note);
}

static enum err read_samples(struct bytes text, struct batch_writer *to, struct err_note *note)
{
    const struct label job = {BYTES_LITERAL("job"), BYTES_LITERAL("shop")};
    const struct promtext_target target = {.labels = BYTES_LITERAL("\3job\4shop"), .time = NOW_NS};
    struct promtext_page page = promtext_page_of(text);
    enum err err = promtext_read(&page, &target, BATCH_BYTES_MAX, to, note);
    struct bytes batch = buf_bytes(to->to);
    for (struct bytes labels, lines; batch_next_stream(&batch, &labels, &lines);) {
        CHECK(bytes_eq(labels_get(labels, job.name), job.value));
    }
    return err;
}

static enum err read_input(uint8_t kind, struct bytes body, struct batch_writer *to,
                           struct err_note *note)
{
    switch (kind % 8) {
    case 0:
        return read_json(body);
    case 1:
        return lokimsg_read_json(body, to, note);
    case 2:
        return lokimsg_read_protobuf(body, to, note);
    case 3:
        return read_snappy_protobuf(body, to, note);
    case 4:
        return otlp_read((struct otlp_format){OTLP_LOGS, OTLP_JSON}, body, NOW_NS, to, note);
    case 5:
        return otlp_read((struct otlp_format){OTLP_LOGS, OTLP_PROTOBUF}, body, NOW_NS, to, note);
    case SAMPLES:
        return read_samples(body, to, note);
    default:
        return read_syslog(body, to, note);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    struct buf batch;
    struct batch_writer writer;
    struct err_note note = {""};
    buf_init(&batch, BYTES_MAX);
    batch_writer_init(&writer, &batch);
    const enum err err = read_input(data[0], bytes_of(data + 1, size - 1), &writer, &note);
    if (err == ERR_OK) {
        check_batch(&writer, data[0] % 8 == SAMPLES ? LABEL_METRIC : LABEL_SERVICE);
    } else {
        CHECK((err == ERR_BAD_INPUT || err == ERR_TOO_LARGE) && note.text[0] != '\0');
    }
    buf_done(&batch);
    return 0;
}
