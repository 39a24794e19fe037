/* Converts Zipkin spans to lines in a batch, in the form that span.h defines.
 *
 * A span's members may come in any order. The nested members are therefore skipped at first, and
 * scanned again when the span's text is written. */
#include "zipkin/zipkin.h"

#include "span/span.h"
#include "text/real.h"
#include "text/text.h"
#include "json/json_out.h"
#include "json/json_scan.h"

static const struct err_note ZIPKIN_MALFORMED = {
    "a span is not in Zipkin's JSON format, version 2, where IDs are hexadecimal and times are "
    "microseconds"};
static const struct err_note ZIPKIN_OVERSIZED = {"a span's tags and annotations exceed 256 KiB"};

struct parsed_zipkin_span {
    struct span span;
    uint8_t ids[3][SPAN_TRACE_ID_BYTES];
    struct bytes service;
    struct bytes error; /* the value of the tag "error" */
    /* The JSON text of nested members; empty if absent. */
    struct bytes tags;
    struct bytes remote;
    struct bytes annotations;
};

/* ---- values ---------------------------------------------------------------------------------- */

/* Reads a hexadecimal ID into `size` bytes at `dest`. A short ID is padded with leading zeros. */
static struct bytes read_hex_id(struct json_scan *scan, uint8_t *dest, size_t size)
{
    const struct bytes hex = json_scan_string(scan);
    memset(dest, 0, size);
    for (size_t i = 0; i < hex.len; i++) {
        const int digit = text_hex_digit(hex.data[hex.len - 1 - i]);
        if (digit < 0 || i == 2 * size) {
            json_scan_fail(scan);
            break;
        }
        dest[size - 1 - i / 2] |= (uint8_t)(digit << i % 2 * 4);
    }
    return bytes_of(dest, size);
}

/* Reads a number of microseconds. JavaScript senders may add a fraction, which is dropped. */
static uint64_t read_microseconds(struct json_scan *scan)
{
    const struct bytes text = json_scan_text(scan);
    uint64_t whole = 0;
    double real = 0;
    if (text_parse_u64(text, &whole) == ERR_OK && whole <= INT64_MAX) {
        return whole;
    }
    if (real_parse_double(text, &real) == ERR_OK && real >= 0 && real < 0x1p63) {
        return (uint64_t)real;
    }
    json_scan_fail(scan);
    return 0;
}

static enum span_kind read_span_kind(struct json_scan *scan)
{
    static const char *const NAMES[SPAN_KINDS] = {"",       "INTERNAL", "SERVER",
                                                  "CLIENT", "PRODUCER", "CONSUMER"};
    const struct bytes name = json_scan_string(scan);
    for (enum span_kind kind = SPAN_INTERNAL; kind < SPAN_KINDS; kind++) {
        if (bytes_eq_str(name, NAMES[kind])) {
            return kind;
        }
    }
    return SPAN_UNSPECIFIED;
}

static struct bytes read_service_name(struct json_scan *scan)
{
    struct bytes service = {NULL, 0};
    json_scan_object(scan);
    for (struct bytes key; json_scan_key(scan, &key);) {
        const struct bytes value = json_scan_text(scan);
        service = bytes_eq_str(key, "serviceName") ? value : service;
    }
    return service;
}

static void read_span_member(struct json_scan *scan, struct bytes key,
                             struct parsed_zipkin_span *parsed)
{
    struct span *span = &parsed->span;
    if (bytes_eq_str(key, "traceId")) {
        span->trace_id = read_hex_id(scan, parsed->ids[0], SPAN_TRACE_ID_BYTES);
    } else if (bytes_eq_str(key, "id")) {
        span->id = read_hex_id(scan, parsed->ids[1], SPAN_ID_BYTES);
    } else if (bytes_eq_str(key, "parentId")) {
        span->parent_id = read_hex_id(scan, parsed->ids[2], SPAN_ID_BYTES);
    } else if (bytes_eq_str(key, "name")) {
        span->name = json_scan_string(scan);
    } else if (bytes_eq_str(key, "kind")) {
        span->kind = read_span_kind(scan);
    } else if (bytes_eq_str(key, "timestamp")) {
        span->start_us = read_microseconds(scan);
    } else if (bytes_eq_str(key, "duration")) {
        span->duration_us = read_microseconds(scan);
    } else if (bytes_eq_str(key, "localEndpoint")) {
        parsed->service = read_service_name(scan);
    } else if (bytes_eq_str(key, "tags")) {
        parsed->tags = json_scan_skip(scan);
    } else if (bytes_eq_str(key, "remoteEndpoint")) {
        parsed->remote = json_scan_skip(scan);
    } else if (bytes_eq_str(key, "annotations")) {
        parsed->annotations = json_scan_skip(scan);
    } else {
        (void)json_scan_skip(scan);
    }
}

/* ---- the text of a span ---------------------------------------------------------------------- */

/* Begins an attribute, and before the first attribute the object that holds them. */
static void begin_attribute(struct json_out *out, struct bytes key)
{
    if (out->depth == 1) {
        json_out_field_object(out, "attributes");
    }
    json_out_key_bytes(out, span_truncate_key_at_nul(key));
}

/* The tag "error" marks a failure, whatever its value. OpenTelemetry's exporters add their status
 * as the tag "otel.status_code". PHP and Lua encode an empty map of tags as []. */
static void write_tags(struct json_scan *scan, struct json_out *out,
                       struct parsed_zipkin_span *parsed)
{
    if (json_scan_peek(scan) == JSON_SCAN_ARRAY) {
        json_scan_array(scan);
        if (json_scan_item(scan)) {
            json_scan_fail(scan);
        }
        return;
    }
    json_scan_object(scan);
    for (struct bytes key; json_scan_key(scan, &key);) {
        const struct bytes value = json_scan_text(scan);
        if (bytes_eq_str(key, "error")) {
            parsed->span.status = SPAN_ERROR;
            parsed->error = value;
            continue;
        }
        if (bytes_eq_str(key, "otel.status_code") && bytes_eq_str(value, "ERROR")) {
            parsed->span.status = SPAN_ERROR;
        }
        begin_attribute(out, key);
        json_out_bytes(out, value);
    }
}

static void write_remote_endpoint(struct json_scan *scan, struct json_out *out,
                                  struct parsed_zipkin_span *parsed)
{
    static const char *const NAMES[][2] = {{"serviceName", "peer.service"},
                                           {"ipv4", "peer.ipv4"},
                                           {"ipv6", "peer.ipv6"},
                                           {"port", "peer.port"}};
    (void)parsed;
    json_scan_object(scan);
    for (struct bytes key; json_scan_key(scan, &key);) {
        const struct bytes value = json_scan_text(scan);
        for (size_t i = 0; i < COUNT_OF(NAMES) && value.len > 0; i++) {
            if (bytes_eq_str(key, NAMES[i][0])) {
                begin_attribute(out, bytes_of_str(NAMES[i][1]));
                json_out_bytes(out, value);
            }
        }
    }
}

static void write_annotation(struct json_scan *scan, struct json_out *out)
{
    uint64_t time_us = 0;
    struct bytes name = {NULL, 0};
    json_scan_object(scan);
    for (struct bytes key; json_scan_key(scan, &key);) {
        if (bytes_eq_str(key, "timestamp")) {
            time_us = read_microseconds(scan);
        } else {
            const struct bytes value = json_scan_text(scan);
            name = bytes_eq_str(key, "value") ? value : name;
        }
    }
    json_out_object(out);
    json_out_field_u64(out, "time_us", time_us);
    json_out_field_bytes(out, "name", name);
    json_out_object_end(out);
}

static void write_annotations(struct json_scan *scan, struct json_out *out,
                              struct parsed_zipkin_span *parsed)
{
    (void)parsed;
    json_scan_array(scan);
    if (json_scan_item(scan)) {
        json_out_field_array(out, "events");
        do {
            write_annotation(scan, out);
        } while (json_scan_item(scan));
        json_out_array_end(out);
    }
}

/* Scans a nested member that was skipped, unless `member` is empty. Fails `scan` if the member has
 * the wrong structure. */
static void rescan_nested_member(struct json_scan *scan, struct bytes member, struct json_out *out,
                                 struct parsed_zipkin_span *parsed,
                                 void (*write)(struct json_scan *, struct json_out *,
                                               struct parsed_zipkin_span *))
{
    if (member.len > 0) {
        struct json_scan inner = json_scan_of(member, scan->scratch);
        write(&inner, out, parsed);
        scan->scratch = inner.scratch;
        if (inner.failed) {
            json_scan_fail(scan);
        }
    }
}

/* Replaces the contents of `text` with the span's text. Returns ERR_FULL if it is too long. */
static enum err build_stored_span_json(struct json_scan *scan, struct parsed_zipkin_span *parsed,
                                       struct buf *text)
{
    struct json_out out;
    buf_clear(text);
    json_out_init(&out, text, false);
    json_out_object(&out);
    rescan_nested_member(scan, parsed->tags, &out, parsed, write_tags);
    rescan_nested_member(scan, parsed->remote, &out, parsed, write_remote_endpoint);
    if (out.depth > 1) {
        json_out_object_end(&out);
    }
    rescan_nested_member(scan, parsed->annotations, &out, parsed, write_annotations);
    if (parsed->error.len > 0 && !bytes_eq_str(parsed->error, "true")) {
        json_out_field_bytes(&out, "message", parsed->error);
    }
    json_out_object_end(&out);
    return out.err;
}

/* ---- spans ----------------------------------------------------------------------------------- */

/* Reads the next span. `scan` fails only if the span is not even valid JSON. */
static void read_zipkin_span(struct json_scan *scan, int64_t now_ns, struct buf *text,
                             struct batch_writer *to)
{
    const struct json_scan before = *scan;
    struct parsed_zipkin_span parsed = {0};
    json_scan_object(scan);
    for (struct bytes key; json_scan_key(scan, &key);) {
        read_span_member(scan, json_scan_peek(scan) == JSON_SCAN_NULL ? BYTES_LITERAL("") : key,
                         &parsed);
    }
    const enum err err = build_stored_span_json(scan, &parsed, text);
    if (scan->failed) {
        batch_reject_lines(to, 1, &ZIPKIN_MALFORMED);
        *scan = before;
        (void)json_scan_skip(scan);
    } else if (err != ERR_OK) {
        batch_reject_lines(to, 1, &ZIPKIN_OVERSIZED);
    } else {
        parsed.span.start_us =
            parsed.span.start_us > 0 ? parsed.span.start_us : (uint64_t)now_ns / 1000;
        parsed.span.text = buf_bytes(text);
        span_begin_stream(to, parsed.service, NULL, 0);
        span_write(to, &parsed.span);
    }
    scan->scratch = before.scratch;
}

enum err zipkin_read(struct bytes body, int64_t now_ns, struct batch_writer *to,
                     struct err_note *note)
{
    struct buf scratch;
    struct buf text;
    buf_init(&scratch, body.len + 1);
    CHECK_OK(buf_reserve(&scratch, body.len + 1));
    buf_init(&text, BATCH_TEXT_MAX);
    struct json_scan scan = json_scan_of(body, scratch.data);
    for (json_scan_array(&scan); to->err == ERR_OK && json_scan_item(&scan);) {
        read_zipkin_span(&scan, now_ns, &text, to);
    }
    buf_done(&text);
    buf_done(&scratch);
    if (to->err == ERR_OK && !json_scan_end(&scan)) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "at byte %zu, the body is not a JSON array of Zipkin spans; Zipkin's "
                            "protobuf and Thrift formats are not supported",
                            scan.at);
    }
    return batch_writer_error(to, note);
}
