/* Writes the responses of Jaeger's HTTP query API, as Jaeger 1.31 does.
 *
 * Source for the mapping of spans: OpenTelemetry's "Transformation to Jaeger". */
#include "text/text.h"
#include "trace/trace_priv.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

enum {
    PROCESS_ID_BYTES = 2 + TEXT_U64_MAX
};

/* Jaeger omits the upper half of a trace ID if it is zero. */
static struct bytes jaeger_trace_id(struct bytes id)
{
    const struct bytes zeros = BYTES_LITERAL("0000000000000000");
    return bytes_has_prefix(id, zeros) ? bytes_from(id, zeros.len) : id;
}

static void write_tag(struct json_out *out, struct bytes key, const char *type, struct bytes value)
{
    json_out_object(out);
    json_out_field_bytes(out, "key", key);
    json_out_field_str(out, "type", type);
    json_out_key(out, "value");
    (strcmp(type, "string") == 0 ? json_out_bytes : json_out_raw)(out, value);
    json_out_object_end(out);
}

static void write_text_tag(struct json_out *out, const char *key, struct bytes value)
{
    if (value.len > 0) {
        write_tag(out, bytes_of_str(key), "string", value);
    }
}

/* Arrays and objects become strings that hold their JSON. */
static const char *tag_type(enum json_scan_kind kind, struct bytes value)
{
    uint64_t whole = 0;
    if (kind != JSON_SCAN_NUMBER || value.len == 0) {
        return kind == JSON_SCAN_BOOL ? "bool" : "string";
    }
    return text_parse_u64(bytes_from(value, value.data[0] == '-'), &whole) == ERR_OK ? "int64"
                                                                                     : "float64";
}

/* Writes the members of a JSON object as tags. `omitted` is a key to leave out, or NULL. */
static void write_attribute_tags(const struct trace_lookup *lookup, struct bytes object,
                                 const char *omitted, struct json_out *out)
{
    struct json_scan scan = json_scan_of(object, lookup->scan_buffer);
    struct bytes key;
    json_scan_object(&scan);
    while (json_scan_key(&scan, &key)) {
        const enum json_scan_kind kind = json_scan_peek(&scan);
        const struct bytes value = json_scan_text(&scan);
        if (!scan.failed && (omitted == NULL || !bytes_eq_str(key, omitted))) {
            write_tag(out, key, tag_type(kind, value), value);
        }
    }
}

static void write_span_tags(const struct trace_lookup *lookup, const struct trace_span *span,
                            struct json_out *out)
{
    json_out_field_array(out, "tags");
    write_attribute_tags(lookup, trace_json_member(lookup, span->text, "attributes"),
                         span->is_error ? "error" : NULL, out);
    write_text_tag(out, "span.kind", span->kind);
    write_text_tag(out, "otel.scope.name", trace_json_string(lookup, span->text, "scope"));
    if (span->is_error) {
        write_tag(out, BYTES_LITERAL("error"), "bool", BYTES_LITERAL("true"));
        write_text_tag(out, "error.message", trace_json_string(lookup, span->text, "message"));
    }
    json_out_array_end(out);
}

static void write_span_logs(const struct trace_lookup *lookup, const struct trace_span *span,
                            struct json_out *out)
{
    struct json_scan scan =
        json_scan_of(trace_json_member(lookup, span->text, "events"), lookup->scan_buffer);
    json_out_field_array(out, "logs");
    json_scan_array(&scan);
    while (json_scan_item(&scan)) {
        const struct bytes event = json_scan_skip(&scan);
        uint64_t time_us = 0;
        const enum err err = text_parse_u64(trace_json_member(lookup, event, "time_us"), &time_us);
        json_out_object(out);
        json_out_field_u64(out, "timestamp", err == ERR_OK ? time_us : span->start_us);
        json_out_field_array(out, "fields");
        write_text_tag(out, "event", trace_json_string(lookup, event, "name"));
        write_attribute_tags(lookup, trace_json_member(lookup, event, "attributes"), NULL, out);
        json_out_array_end(out);
        json_out_object_end(out);
    }
    json_out_array_end(out);
}

static void write_span_references(const struct trace_lookup *lookup, const struct trace_span *span,
                                  struct json_out *out)
{
    struct json_scan scan =
        json_scan_of(trace_json_member(lookup, span->text, "links"), lookup->scan_buffer);
    json_out_field_array(out, "references");
    if (span->parent_id.len > 0) {
        json_out_object(out);
        json_out_field_str(out, "refType", "CHILD_OF");
        json_out_field_bytes(out, "traceID", jaeger_trace_id(span->trace_id));
        json_out_field_bytes(out, "spanID", span->parent_id);
        json_out_object_end(out);
    }
    json_scan_array(&scan);
    while (json_scan_item(&scan)) {
        const struct bytes link = json_scan_skip(&scan);
        json_out_object(out);
        json_out_field_str(out, "refType", "FOLLOWS_FROM");
        json_out_field_bytes(out, "traceID",
                             jaeger_trace_id(trace_json_string(lookup, link, "trace_id")));
        json_out_field_bytes(out, "spanID", trace_json_string(lookup, link, "span_id"));
        json_out_object_end(out);
    }
    json_out_array_end(out);
}

static const char *format_process_id(size_t number, char dest[PROCESS_ID_BYTES])
{
    (void)snprintf(dest, PROCESS_ID_BYTES, "p%zu", number);
    return dest;
}

static void write_jaeger_span(const struct trace_lookup *lookup, const struct trace_span *span,
                              size_t process, struct json_out *out)
{
    char text[128];
    json_out_object(out);
    json_out_field_bytes(out, "traceID", jaeger_trace_id(span->trace_id));
    json_out_field_bytes(out, "spanID", span->id);
    json_out_field_bytes(out, "operationName", span->name);
    write_span_references(lookup, span, out);
    json_out_field_u64(out, "startTime", span->start_us);
    json_out_field_u64(out, "duration", span->duration_us);
    write_span_tags(lookup, span, out);
    write_span_logs(lookup, span, out);
    json_out_field_str(out, "processID", format_process_id(process, text));
    if (span->parent == NULL && span->parent_id.len > 0) {
        (void)snprintf(text, sizeof(text), "the parent span %.*s is missing",
                       BYTES_PRINT(text_truncate(span->parent_id, TRACE_SPAN_ID_DIGITS)));
        json_out_field_array(out, "warnings");
        json_out_str(out, text);
        json_out_array_end(out);
    } else {
        json_out_field_raw(out, "warnings", BYTES_LITERAL("null"));
    }
    json_out_object_end(out);
}

static void write_process(const struct trace_lookup *lookup, const struct trace_span *span,
                          size_t number, struct json_out *out)
{
    char id[PROCESS_ID_BYTES];
    json_out_field_object(out, format_process_id(number, id));
    json_out_field_bytes(out, "serviceName", span->service);
    json_out_field_array(out, "tags");
    struct bytes labels = span->process;
    for (struct label label; labels_next(&labels, &label);) {
        if (trace_is_process_tag(label.name)) {
            write_tag(out, label.name, "string", label.value);
        }
    }
    write_attribute_tags(lookup, labels_get(span->process, BYTES_LITERAL(SPAN_RESOURCE)), NULL,
                         out);
    json_out_array_end(out);
    json_out_object_end(out);
}

static int compare_processes(const void *left, const void *right)
{
    const struct trace_span *a = *(struct trace_span *const *)left;
    const struct trace_span *b = *(struct trace_span *const *)right;
    const int order = bytes_cmp(a->process, b->process);
    return order != 0 ? order : (a > b) - (a < b);
}

static bool is_first_span_of_process(const struct trace *trace, size_t i)
{
    return i == 0 || !bytes_eq(trace->spans[i]->process, trace->spans[i - 1]->process);
}

/* Grafana names a trace after its first span, so the root comes first. The other spans are sorted
 * by process, which numbers the processes. */
static void write_jaeger_trace(const struct trace_lookup *lookup, const struct trace *trace,
                               struct json_out *out)
{
    const struct trace_span *root = trace->spans[0];
    qsort(trace->spans, trace->count, sizeof(struct trace_span *), compare_processes);
    json_out_object(out);
    json_out_field_bytes(out, "traceID", jaeger_trace_id(root->trace_id));
    json_out_field_array(out, "spans");
    for (int pass = 0; pass < 2; pass++) {
        for (size_t i = 0, process = 0; i < trace->count; i++) {
            process += is_first_span_of_process(trace, i);
            if ((trace->spans[i] == root) == (pass == 0)) {
                write_jaeger_span(lookup, trace->spans[i], process, out);
            }
        }
    }
    json_out_array_end(out);
    json_out_field_object(out, "processes");
    for (size_t i = 0, process = 0; i < trace->count; i++) {
        if (is_first_span_of_process(trace, i)) {
            write_process(lookup, trace->spans[i], ++process, out);
        }
    }
    json_out_object_end(out);
    if (lookup->warning_count > 0) {
        trace_write_warnings(lookup, out);
    } else {
        json_out_field_raw(out, "warnings", BYTES_LITERAL("null"));
    }
    json_out_object_end(out);
}

static void write_dependency(const struct service_map_edge *edge, struct json_out *out)
{
    json_out_object(out);
    json_out_field_bytes(out, "parent", edge->client);
    json_out_field_bytes(out, "child", edge->server);
    json_out_field_u64(out, "callCount", (uint64_t)fmax(floor(edge->requests + 0.5), 1));
    json_out_object_end(out);
}

static bool has_trace(const struct trace_lookup *lookup, struct bytes id)
{
    for (size_t i = 0; i < TRACE_COUNT(lookup->traces, struct trace); i++) {
        if (bytes_eq(TRACE_ITEMS(lookup->traces, struct trace)[i].spans[0]->trace_id, id)) {
            return true;
        }
    }
    return false;
}

/* Writes the member "errors", which lists the requested IDs that were not found. */
static void write_missing_traces(const struct trace_lookup *lookup, struct json_out *out)
{
    const struct bytes ids = lookup->request.ids;
    size_t missing = 0;
    for (size_t at = 0; at < ids.len; at += TRACE_ID_DIGITS) {
        const struct bytes id = bytes_of(ids.data + at, TRACE_ID_DIGITS);
        if (has_trace(lookup, id)) {
            continue;
        }
        if (missing++ == 0) {
            json_out_field_array(out, "errors");
        }
        json_out_object(out);
        json_out_field_str(out, "msg", "trace not found");
        json_out_field_bytes(out, "traceID", jaeger_trace_id(id));
        json_out_object_end(out);
    }
    if (missing > 0) {
        json_out_array_end(out);
    } else {
        json_out_field_raw(out, "errors", BYTES_LITERAL("null"));
    }
}

void trace_write_jaeger(struct trace_lookup *lookup, struct json_out *out)
{
    const enum trace_request_kind kind = lookup->request.kind;
    size_t total = 0;
    json_out_key(out, "data");
    if (kind == TRACE_SERVICES || kind == TRACE_OPERATIONS) {
        const struct trace_span *spans = TRACE_ITEMS(lookup->spans, struct trace_span);
        for (size_t i = 0; i < TRACE_COUNT(lookup->spans, struct trace_span); i++) {
            (void)trace_array_append(lookup, &lookup->names, &spans[i].name, sizeof(spans[i].name));
        }
        total = trace_write_unique_names(lookup, out);
    } else {
        json_out_array(out);
        for (size_t i = 0; i < TRACE_COUNT(lookup->edges, struct service_map_edge); i++) {
            write_dependency(&TRACE_ITEMS(lookup->edges, struct service_map_edge)[i], out);
        }
        for (size_t i = 0; kind != TRACE_MAP && i < TRACE_COUNT(lookup->traces, struct trace);
             i++) {
            write_jaeger_trace(lookup, &TRACE_ITEMS(lookup->traces, struct trace)[i], out);
        }
        json_out_array_end(out);
    }
    json_out_field_u64(out, "total", total);
    json_out_field_u64(out, "limit", 0);
    json_out_field_u64(out, "offset", 0);
    write_missing_traces(lookup, out);
}
