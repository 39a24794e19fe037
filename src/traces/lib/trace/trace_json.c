/* Writes a trace and the result of a search in the format of Flotilla's own API
 * (docs/reference/traces-api.md). */
#include "text/text.h"
#include "trace/trace_priv.h"

enum {
    SUMMARY_MESSAGE_MAX = 256
};

void trace_write_warnings(const struct trace_lookup *lookup, struct json_out *out)
{
    json_out_field_array(out, "warnings");
    for (size_t i = 0; i < lookup->warning_count; i++) {
        json_out_str(out, lookup->warnings[i]);
    }
    json_out_array_end(out);
}

static int compare_names(const void *left, const void *right)
{
    return bytes_cmp(*(const struct bytes *)left, *(const struct bytes *)right);
}

size_t trace_write_unique_names(struct trace_lookup *lookup, struct json_out *out)
{
    size_t written = 0;
    trace_array_sort(&lookup->names, sizeof(struct bytes), compare_names);
    const struct bytes *names = TRACE_ITEMS(lookup->names, struct bytes);
    json_out_array(out);
    for (size_t i = 0; i < TRACE_COUNT(lookup->names, struct bytes); i++) {
        if (names[i].len > 0 && (i == 0 || !bytes_eq(names[i], names[i - 1]))) {
            json_out_bytes(out, names[i]);
            written++;
        }
    }
    json_out_array_end(out);
    return written;
}

static void write_nonempty_field(struct json_out *out, const char *key, struct bytes text)
{
    if (text.len > 0) {
        json_out_field_bytes(out, key, text);
    }
}

static void copy_span_json_member(const struct trace_lookup *lookup, const struct trace_span *span,
                                  const char *key, const char *absent, struct json_out *out)
{
    const struct bytes json = trace_json_member(lookup, span->text, key);
    json_out_field_raw(out, key, json.len > 0 ? json : bytes_of_str(absent));
}

/* Writes the labels of the span's stream, and the attributes of its resource that have other
 * names. */
static void write_span_process(const struct trace_lookup *lookup, const struct trace_span *span,
                               struct json_out *out)
{
    json_out_field_object(out, "process");
    struct bytes labels = span->process;
    for (struct label label; labels_next(&labels, &label);) {
        if (trace_is_process_tag(label.name)) {
            json_out_key_bytes(out, label.name);
            json_out_bytes(out, label.value);
        }
    }
    struct json_scan scan =
        json_scan_of(labels_get(span->process, BYTES_LITERAL(SPAN_RESOURCE)), lookup->scan_buffer);
    json_scan_object(&scan);
    for (struct bytes key; json_scan_key(&scan, &key);) {
        const struct bytes value = json_scan_text(&scan);
        if (labels_get(span->process, key).len == 0) {
            json_out_key_bytes(out, key);
            json_out_bytes(out, value);
        }
    }
    json_out_object_end(out);
}

static void write_waterfall_span(const struct trace_lookup *lookup, const struct trace_span *span,
                                 struct json_out *out)
{
    json_out_object(out);
    json_out_field_bytes(out, "span_id", span->id);
    write_nonempty_field(out, "parent_id", span->parent_id);
    json_out_field_bool(out, "parent_missing", span->parent == NULL && span->parent_id.len > 0);
    json_out_field_u64(out, "depth", span->depth);
    json_out_field_bytes(out, "service", span->service);
    write_nonempty_field(out, "callee", span->callee);
    json_out_field_bytes(out, "name", span->name);
    write_nonempty_field(out, "kind", span->kind);
    json_out_field_u64(out, "start_us", span->start_us);
    json_out_field_u64(out, "duration_us", span->duration_us);
    json_out_field_bool(out, "error", span->is_error);
    write_nonempty_field(out, "message", trace_span_error_message(lookup, span));
    copy_span_json_member(lookup, span, "attributes", "{}", out);
    copy_span_json_member(lookup, span, "events", "[]", out);
    copy_span_json_member(lookup, span, "links", "[]", out);
    write_span_process(lookup, span, out);
    json_out_object_end(out);
}

static void write_waterfall_log(const struct trace_log_entry *log, struct json_out *out)
{
    json_out_object(out);
    json_out_field_u64(out, "time_us", log->time_us);
    json_out_field_bytes(out, "service", labels_get(log->labels, LABEL_SERVICE));
    write_nonempty_field(out, "instance", labels_get(log->labels, BYTES_LITERAL("instance")));
    write_nonempty_field(out, "level", labels_get(log->metadata, BYTES_LITERAL("detected_level")));
    json_out_field_bytes(out, "text", log->text);
    if (log->span != NULL) {
        json_out_field_bytes(out, "span_id", log->span->id);
    }
    json_out_field_u64(out, "depth", log->span != NULL ? log->span->depth + 1 : 0);
    json_out_field_u64(out, "position", log->position);
    json_out_object_end(out);
}

void trace_write_waterfall(struct trace_lookup *lookup, struct json_out *out)
{
    const struct trace_log_entry *logs = TRACE_ITEMS(lookup->logs, struct trace_log_entry);
    const size_t log_count = TRACE_COUNT(lookup->logs, struct trace_log_entry);
    struct trace trace = {0};
    if (lookup->traces.len > 0) {
        trace = *TRACE_ITEMS(lookup->traces, struct trace);
    }
    trace_assign_logs_to_spans(lookup, &trace);
    if (trace.count == 0) {
        trace.start_us = logs[0].time_us;
        trace.end_us = logs[log_count - 1].time_us;
    }
    json_out_field_bytes(out, "trace_id", bytes_of(lookup->request.id, TRACE_ID_DIGITS));
    json_out_field_u64(out, "start_us", trace.start_us);
    json_out_field_u64(out, "duration_us", trace.end_us - trace.start_us);
    json_out_field_bool(out, "truncated", lookup->is_truncated);
    json_out_field_array(out, "spans");
    for (size_t i = 0; i < trace.count; i++) {
        write_waterfall_span(lookup, trace.spans[i], out);
    }
    json_out_array_end(out);
    json_out_field_array(out, "logs");
    for (size_t i = 0; i < log_count; i++) {
        write_waterfall_log(&logs[i], out);
    }
    json_out_array_end(out);
}

/* The gateway's span stands for the service that it called, which may have sent no span. */
static void write_span_service_and_name(const struct trace_span *span, struct json_out *out)
{
    json_out_field_bytes(out, "service", span->callee.len > 0 ? span->callee : span->service);
    json_out_field_bytes(out, "name", span->name);
}

static void write_trace_summary(struct trace_lookup *lookup, const struct trace *trace,
                                struct json_out *out)
{
    const struct trace_span *cause = NULL; /* the deepest failed span */
    size_t errors = 0;
    buf_clear(&lookup->names);
    for (size_t i = 0; i < trace->count; i++) {
        const struct trace_span *span = trace->spans[i];
        const struct bytes *service = span->callee.len > 0 ? &span->callee : &span->service;
        (void)trace_array_append(lookup, &lookup->names, service, sizeof(*service));
        errors += span->is_error;
        cause = span->is_error && (cause == NULL || span->depth > cause->depth) ? span : cause;
    }
    json_out_object(out);
    json_out_field_bytes(out, "trace_id", trace->spans[0]->trace_id);
    json_out_field_u64(out, "start_us", trace->start_us);
    json_out_field_u64(out, "duration_us", trace->end_us - trace->start_us);
    write_span_service_and_name(trace->spans[0], out);
    json_out_field_u64(out, "spans", trace->count);
    json_out_field_u64(out, "errors", errors);
    json_out_key(out, "services");
    (void)trace_write_unique_names(lookup, out);
    if (cause != NULL) {
        json_out_field_object(out, "cause");
        write_span_service_and_name(cause, out);
        json_out_field_bytes(
            out, "message",
            text_truncate(trace_span_error_message(lookup, cause), SUMMARY_MESSAGE_MAX));
        json_out_object_end(out);
    }
    json_out_object_end(out);
}

void trace_write_summaries(struct trace_lookup *lookup, struct json_out *out)
{
    json_out_field_bool(out, "truncated", lookup->is_truncated);
    json_out_field_array(out, "traces");
    for (size_t i = 0; i < TRACE_COUNT(lookup->traces, struct trace); i++) {
        write_trace_summary(lookup, &TRACE_ITEMS(lookup->traces, struct trace)[i], out);
    }
    json_out_array_end(out);
}
