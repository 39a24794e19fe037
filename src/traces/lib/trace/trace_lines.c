/* Converts stored lines to the spans and log lines of a lookup. A line of the gateway's access log
 * becomes a server span with OpenTelemetry's attribute names. */
#include "text/text.h"
#include "trace/trace_priv.h"

#include <stdio.h>

#define DURATION_MAX_US (UINT64_C(1) << 53)

enum {
    LOG_TEXT_MAX = 8 * 1024
};

/* The access log's fields that a span is made of. */
enum request_field {
    REQUEST_TRACE_ID,
    REQUEST_SPAN_ID,
    REQUEST_PARENT_ID,
    REQUEST_DURATION,
    REQUEST_METHOD,
    REQUEST_PATH,
    REQUEST_STATUS,
    REQUEST_GRPC_STATUS,
    REQUEST_SERVICE,
    REQUEST_REASON
};

static const struct {
    const char *field;
    const char *attribute; /* NULL if the field is no attribute */
} REQUEST_FIELDS[] = {
    [REQUEST_TRACE_ID] = {"trace_id", NULL},
    [REQUEST_SPAN_ID] = {"span_id", NULL},
    [REQUEST_PARENT_ID] = {"parent_id", NULL},
    [REQUEST_DURATION] = {"duration_us", NULL},
    [REQUEST_METHOD] = {"method", "http.request.method"},
    [REQUEST_PATH] = {"path", "url.path"},
    [REQUEST_STATUS] = {"status", "http.response.status_code"},
    [REQUEST_GRPC_STATUS] = {"grpc_status", "rpc.grpc.status_code"},
    [REQUEST_SERVICE] = {"service", "peer.service"},
    [REQUEST_REASON] = {"reason", "flotilla.reason"},
    {"host", "server.address"},
    {"client", "client.address"},
    {"endpoint", "network.peer.address"},
    {"route", "flotilla.route"},
    {"attempts", "flotilla.attempts"},
    {"request_id", "flotilla.request_id"},
    {"sampled", "flotilla.sampled"},
};

const char *trace_request_field(struct bytes attribute)
{
    for (size_t i = 0; i < COUNT_OF(REQUEST_FIELDS); i++) {
        const char *name = REQUEST_FIELDS[i].attribute;
        if (name != NULL && bytes_eq_str(attribute, name)) {
            return REQUEST_FIELDS[i].field;
        }
    }
    return NULL;
}

struct bytes trace_member(const struct trace_reading *reading, struct bytes object, const char *key)
{
    struct json_scan scan = json_scan_of(object, reading->room);
    struct bytes name;
    json_scan_object(&scan);
    while (json_scan_key(&scan, &name)) {
        const bool is_wanted = bytes_eq_str(name, key);
        const struct bytes value = json_scan_skip(&scan);
        if (is_wanted) {
            return value;
        }
    }
    return BYTES_LITERAL("");
}

struct bytes trace_member_text(const struct trace_reading *reading, struct bytes object,
                               const char *key)
{
    struct json_scan scan = json_scan_of(trace_member(reading, object, key), reading->room);
    return json_scan_text(&scan);
}

static uint64_t number_of(struct bytes text)
{
    uint64_t number = 0;
    return text_parse_u64(text, &number) == ERR_OK ? min_u64(number, DURATION_MAX_US) : 0;
}

/* OpenTelemetry's HTTP instrumentations set no message if the status code explains the failure. */
static struct bytes http_failure(const struct trace_reading *reading, const struct trace_span *span)
{
    static const char *const KEYS[] = {"http.response.status_code", "http.status_code"};
    const struct bytes attributes = trace_member(reading, span->text, "attributes");
    for (size_t i = 0; i < COUNT_OF(KEYS); i++) {
        const uint64_t code = number_of(trace_member_text(reading, attributes, KEYS[i]));
        if (code >= 400 && code < 600) {
            char *text = (char *)reading->room;
            (void)snprintf(text, BATCH_TEXT_MAX, "HTTP %u", (unsigned)code);
            return bytes_of_str(text);
        }
    }
    return BYTES_LITERAL("");
}

struct bytes trace_span_message(const struct trace_reading *reading, const struct trace_span *span)
{
    struct json_scan events =
        json_scan_of(trace_member(reading, span->text, "events"), reading->room);
    struct bytes message = trace_member_text(reading, span->text, "message");
    json_scan_array(&events);
    while (message.len == 0 && json_scan_item(&events)) {
        const struct bytes attributes =
            trace_member(reading, json_scan_skip(&events), "attributes");
        message = trace_member_text(reading, attributes, "exception.message");
    }
    return message.len == 0 && span->is_error ? http_failure(reading, span) : message;
}

static bool is_id(struct bytes text, size_t digits)
{
    size_t at = 0;
    while (at < text.len && text_hex_digit(text.data[at]) >= 0) {
        at++;
    }
    return at == digits && text.len == digits;
}

static void add_span(struct trace_reading *reading, struct trace_span *span)
{
    if (is_id(span->trace_id, TRACE_ID_DIGITS) && is_id(span->id, TRACE_SPAN_ID_DIGITS)) {
        span->service = labels_get(span->process, LABEL_SERVICE);
        (void)trace_append(reading, &reading->spans, span, sizeof(*span));
    }
}

void trace_take_span(struct trace_reading *reading, const struct trace_row *row)
{
    const struct trace_request *request = &reading->request;
    /* The first step of a search and a list of operations need no attributes. */
    const bool needs_text =
        request->goal == TRACE_BY_ID || request->goal == TRACE_MAP || reading->chosen.len > 0;
    struct bytes metadata = row->metadata;
    struct trace_span span = {.process = row->labels,
                              .text = needs_text ? row->text : BYTES_LITERAL(""),
                              .start_us = (uint64_t)row->time / 1000};
    if (!trace_keep(reading, &metadata) || !trace_keep(reading, &span.process) ||
        !trace_keep(reading, &span.text)) {
        return;
    }
    span.trace_id = labels_get(metadata, SPAN_TRACE_ID);
    span.id = labels_get(metadata, SPAN_ID);
    span.parent_id = labels_get(metadata, SPAN_PARENT_ID);
    span.name = labels_get(metadata, SPAN_NAME);
    span.kind = labels_get(metadata, SPAN_KIND);
    span.duration_us = number_of(labels_get(metadata, SPAN_DURATION));
    span.is_error = bytes_eq_str(labels_get(metadata, SPAN_STATUS), "error");
    add_span(reading, &span);
}

void trace_take_log(struct trace_reading *reading, const struct trace_row *row)
{
    struct trace_log log = {.time_us = (uint64_t)row->time / 1000,
                            .labels = row->labels,
                            .metadata = row->metadata,
                            .text = text_truncate(row->text, LOG_TEXT_MAX),
                            .arrival = reading->logs.len};
    (void)(trace_keep(reading, &log.labels) && trace_keep(reading, &log.metadata) &&
           trace_keep(reading, &log.text) &&
           trace_append(reading, &reading->logs, &log, sizeof(log)));
}

/* ---- the access log -------------------------------------------------------------------------- */

struct request_line {
    struct bytes values[COUNT_OF(REQUEST_FIELDS)];
    enum json_scan_kind kinds[COUNT_OF(REQUEST_FIELDS)];
};

static bool read_request_line(const struct trace_reading *reading, struct bytes text,
                              struct request_line *line)
{
    struct json_scan scan = json_scan_of(text, reading->room);
    struct bytes key;
    json_scan_object(&scan);
    while (json_scan_key(&scan, &key)) {
        const enum json_scan_kind kind = json_scan_peek(&scan);
        const struct bytes value = json_scan_text(&scan);
        for (size_t i = 0; i < COUNT_OF(REQUEST_FIELDS); i++) {
            if (bytes_eq_str(key, REQUEST_FIELDS[i].field)) {
                line->values[i] = value;
                line->kinds[i] = kind;
            }
        }
    }
    return json_scan_end(&scan);
}

/* The gRPC codes are those that OpenTelemetry counts as errors of a server. */
static bool is_failed_request(const struct request_line *line)
{
    const uint64_t code = number_of(line->values[REQUEST_GRPC_STATUS]);
    return number_of(line->values[REQUEST_STATUS]) / 100 == 5 || code == 2 || code == 4 ||
           (code >= 12 && code <= 15);
}

/* Keeps the non-empty parts, joined by spaces. */
static bool keep_words(struct trace_reading *reading, const struct bytes *words, size_t count,
                       struct bytes *ret_text)
{
    struct writer to = writer_from_start(&reading->scratch);
    for (size_t i = 0; i < count; i++) {
        if (words[i].len > 0 && reading->scratch.len > 0) {
            write_u8(&to, ' ');
        }
        write_raw(&to, words[i]);
    }
    *ret_text = buf_bytes(&reading->scratch);
    return trace_keep(reading, ret_text);
}

static bool keep_request_text(struct trace_reading *reading, const struct request_line *line,
                              struct trace_span *span)
{
    const bool is_grpc = line->values[REQUEST_GRPC_STATUS].len > 0;
    const struct bytes words[] = {is_grpc ? BYTES_LITERAL("gRPC status") : BYTES_LITERAL("HTTP"),
                                  line->values[is_grpc ? REQUEST_GRPC_STATUS : REQUEST_STATUS],
                                  line->values[REQUEST_REASON]};
    struct bytes message = {NULL, 0};
    if (span->is_error && !keep_words(reading, words, COUNT_OF(words), &message)) {
        return false;
    }
    struct json_out out;
    buf_clear(&reading->scratch);
    json_out_init(&out, &reading->scratch, false);
    json_out_object(&out);
    json_out_field_object(&out, "attributes");
    for (size_t i = 0; i < COUNT_OF(REQUEST_FIELDS); i++) {
        const char *attribute = REQUEST_FIELDS[i].attribute;
        if (attribute == NULL || line->values[i].len == 0) {
            continue;
        }
        if (line->kinds[i] == JSON_SCAN_NUMBER) {
            json_out_field_u64(&out, attribute, number_of(line->values[i]));
        } else if (line->kinds[i] == JSON_SCAN_BOOL) {
            json_out_field_bool(&out, attribute, bytes_eq_str(line->values[i], "true"));
        } else {
            json_out_field_bytes(&out, attribute, line->values[i]);
        }
    }
    json_out_object_end(&out);
    if (message.len > 0) {
        json_out_field_bytes(&out, "message", message);
    }
    json_out_object_end(&out);
    span->text = buf_bytes(&reading->scratch);
    return out.err == ERR_OK && trace_keep(reading, &span->text);
}

void trace_take_request(struct trace_reading *reading, const struct trace_row *row)
{
    struct request_line line = {0};
    if (!read_request_line(reading, row->text, &line)) {
        return;
    }
    /* The line's time is the end of the request, rounded down to a millisecond. */
    const uint64_t end_us = (uint64_t)row->time / 1000;
    struct trace_span span = {.trace_id = line.values[REQUEST_TRACE_ID],
                              .id = line.values[REQUEST_SPAN_ID],
                              .parent_id = line.values[REQUEST_PARENT_ID],
                              .process = row->labels,
                              .callee = line.values[REQUEST_SERVICE],
                              .kind = BYTES_LITERAL("server"),
                              .duration_us = number_of(line.values[REQUEST_DURATION]),
                              .is_error = is_failed_request(&line)};
    span.start_us = end_us - min_u64(span.duration_us, end_us);
    if (trace_keep(reading, &span.trace_id) && trace_keep(reading, &span.id) &&
        trace_keep(reading, &span.parent_id) && trace_keep(reading, &span.process) &&
        trace_keep(reading, &span.callee) &&
        keep_words(reading, &line.values[REQUEST_METHOD], 2, &span.name) &&
        keep_request_text(reading, &line, &span)) {
        add_span(reading, &span);
    }
}
