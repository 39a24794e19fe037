/* Runs the steps of a lookup, and holds its memory and its warnings. See trace.h. */
#include "text/text.h"
#include "trace/trace_priv.h"

#include <stdlib.h>

enum {
    ARENA_CHUNK_BYTES = 64 * 1024,
    ARENA_BYTES_MAX = 16 * 1024 * 1024,
    ARRAY_BYTES_MAX = 8 * 1024 * 1024,
    QUERY_BYTES_MAX = 32 * 1024,
    STEPS_MAX = 5
};

#define TRUNCATED_SPANS "the result is truncated: only the first 10000 spans or 16 MiB are shown"
#define TRUNCATED_LOGS  "the result is truncated: only the first 1000 log entries are shown"
#define TRUNCATED_FOUND                                                                            \
    "some traces are incomplete, because a search reads only the newest 10000 spans or 16 MiB: "   \
    "request fewer traces, or read a trace by its ID"

/* What it means if a query returns as many rows as its limit allows. */
enum at_limit {
    LIMIT_UNREACHABLE,
    LIMIT_SAMPLES,
    LIMIT_CUTS_SPANS,
    LIMIT_CUTS_LOGS
};

struct reading_step {
    bool (*prepare)(struct trace_reading *reading);
    void (*take)(struct trace_reading *reading, const struct trace_row *row);
    enum at_limit at_limit;
};

static void take_service(struct trace_reading *reading, const struct trace_row *row)
{
    struct bytes name = labels_get(row->labels, LABEL_SERVICE);
    (void)(trace_keep(reading, &name) &&
           trace_append(reading, &reading->names, &name, sizeof(name)));
}

/* clang-format off */
static const struct reading_step STEPS[TRACE_GOALS][STEPS_MAX] = {
    [TRACE_BY_ID] = {
        {trace_query_requests_by_id, trace_take_request, LIMIT_CUTS_SPANS},
        {trace_query_spans_by_id, trace_take_span, LIMIT_CUTS_SPANS},
        {trace_query_logs_by_text, trace_take_log, LIMIT_CUTS_LOGS},
        {trace_query_logs_by_upper_text, trace_take_log, LIMIT_CUTS_LOGS},
        {trace_query_logs_by_metadata, trace_take_log, LIMIT_CUTS_LOGS}},
    [TRACE_SEARCH] = {
        {trace_query_matching_spans, trace_take_span, LIMIT_SAMPLES},
        {trace_query_matching_requests, trace_take_request, LIMIT_SAMPLES},
        {trace_query_chosen_requests, trace_take_request, LIMIT_CUTS_SPANS},
        {trace_query_chosen_spans, trace_take_span, LIMIT_CUTS_SPANS}},
    [TRACE_MAP] = {
        {trace_query_calls, trace_take_calls, LIMIT_UNREACHABLE},
        {trace_query_failed_calls, trace_take_failed_calls, LIMIT_UNREACHABLE},
        {trace_query_p50, trace_take_p50, LIMIT_UNREACHABLE},
        {trace_query_p95, trace_take_p95, LIMIT_UNREACHABLE},
        {trace_query_recent_spans, trace_take_span, LIMIT_SAMPLES}},
    [TRACE_SERVICES] = {
        {trace_query_span_streams, take_service, LIMIT_UNREACHABLE},
        {trace_query_request_streams, take_service, LIMIT_UNREACHABLE}},
    [TRACE_OPERATIONS] = {
        {trace_query_matching_spans, trace_take_span, LIMIT_SAMPLES},
        {trace_query_matching_requests, trace_take_request, LIMIT_SAMPLES}},
};

/* clang-format on */

bool trace_id_parse(struct bytes text, char ret_id[TRACE_ID_DIGITS])
{
    char id[TRACE_ID_DIGITS];
    if (text.len == 0 || text.len > sizeof(id)) {
        return false;
    }
    memset(id, '0', sizeof(id));
    for (size_t i = 0; i < text.len; i++) {
        const int digit = text_hex_digit(text.data[i]);
        if (digit < 0) {
            return false;
        }
        id[sizeof(id) - text.len + i] = "0123456789abcdef"[digit];
    }
    memcpy(ret_id, id, sizeof(id));
    return true;
}

struct trace_reading *trace_reading_new(const struct trace_request *request)
{
    struct trace_reading *reading = mem_alloc(sizeof(*reading));
    reading->request = *request;
    reading->room = mem_resize(NULL, BATCH_TEXT_MAX);
    arena_init(&reading->arena, ARENA_CHUNK_BYTES, ARENA_BYTES_MAX);
    buf_init(&reading->query_text, QUERY_BYTES_MAX);
    buf_init(&reading->chosen, QUERY_BYTES_MAX);
    buf_init(&reading->scratch, BATCH_TEXT_MAX);
    buf_init(&reading->spans, ARRAY_BYTES_MAX);
    buf_init(&reading->logs, ARRAY_BYTES_MAX);
    buf_init(&reading->names, ARRAY_BYTES_MAX);
    buf_init(&reading->edges, ARRAY_BYTES_MAX);
    buf_init(&reading->traces, ARRAY_BYTES_MAX);
    return reading;
}

void trace_reading_free(struct trace_reading *reading)
{
    struct buf *const buffers[] = {&reading->query_text, &reading->chosen, &reading->scratch,
                                   &reading->spans,      &reading->logs,   &reading->names,
                                   &reading->edges,      &reading->traces};
    for (size_t i = 0; i < COUNT_OF(buffers); i++) {
        buf_done(buffers[i]);
    }
    for (size_t i = 0; i < reading->warning_count; i++) {
        mem_free(reading->warnings[i]);
    }
    arena_done(&reading->arena);
    mem_free(reading->order);
    mem_free(reading->room);
    mem_free(reading);
}

size_t trace_reading_memory(const struct trace_reading *reading)
{
    return BATCH_TEXT_MAX + reading->arena.used + reading->spans.len + reading->logs.len;
}

void trace_reading_warn(struct trace_reading *reading, const char *text)
{
    for (size_t i = 0; i < reading->warning_count; i++) {
        if (strcmp(reading->warnings[i], text) == 0) {
            return;
        }
    }
    if (reading->warning_count < TRACE_WARNINGS_MAX) {
        reading->warnings[reading->warning_count++] = mem_strdup(text);
    }
}

static const struct reading_step *current_step(const struct trace_reading *reading)
{
    return &STEPS[reading->request.goal][reading->step - 1];
}

static void note_limit(struct trace_reading *reading)
{
    const enum at_limit meaning = current_step(reading)->at_limit;
    if (meaning == LIMIT_SAMPLES) {
        reading->is_sample = true;
    } else {
        reading->is_truncated = true;
        trace_reading_warn(reading, meaning == LIMIT_CUTS_LOGS              ? TRUNCATED_LOGS
                                    : reading->request.goal == TRACE_SEARCH ? TRUNCATED_FOUND
                                                                            : TRUNCATED_SPANS);
    }
}

bool trace_keep(struct trace_reading *reading, struct bytes *text)
{
    const uint8_t *copy = arena_dup(&reading->arena, *text);
    if (copy == NULL) {
        note_limit(reading);
        return false;
    }
    text->data = copy;
    return true;
}

bool trace_append(struct trace_reading *reading, struct buf *array, const void *item, size_t size)
{
    if (buf_append(array, bytes_of(item, size)) != ERR_OK) {
        note_limit(reading);
        return false;
    }
    return true;
}

void trace_sort(struct buf *array, size_t size, int (*compare)(const void *, const void *))
{
    if (array->len > 0) {
        qsort(array->data, array->len / size, size, compare);
    }
}

bool trace_reading_next(struct trace_reading *reading, struct trace_query *ret_query)
{
    const struct reading_step *steps = STEPS[reading->request.goal];
    while (reading->step < STEPS_MAX && steps[reading->step].prepare != NULL) {
        reading->step++;
        reading->rows = 0;
        reading->query =
            (struct trace_query){.start = reading->request.start, .end = reading->request.end};
        buf_clear(&reading->query_text);
        if (current_step(reading)->prepare(reading) && !reading->is_too_long) {
            *ret_query = reading->query;
            ret_query->text = buf_bytes(&reading->query_text);
            /* One more row shows whether the limit has cut the result. */
            ret_query->limit++;
            return true;
        }
    }
    return false;
}

void trace_reading_take(struct trace_reading *reading, const struct trace_row *row)
{
    if (reading->query.kind == TRACE_QUERY_LINES && reading->rows++ >= reading->query.limit) {
        note_limit(reading);
    } else if (row->text.len <= BATCH_TEXT_MAX) {
        current_step(reading)->take(reading, row);
    }
}

static enum err check_trace_exists(const struct trace_reading *reading, bool is_partial,
                                   struct err_note *note)
{
    if (reading->request.goal != TRACE_BY_ID || reading->spans.len + reading->logs.len > 0) {
        return ERR_OK;
    }
    if (is_partial && reading->warning_count > 0) {
        return err_note_set(note, ERR_NOT_FOUND, "trace not found, but the search is partial: %s",
                            reading->warnings[0]);
    }
    return err_note_set(note, ERR_NOT_FOUND, "trace not found");
}

enum err trace_reading_write(struct trace_reading *reading, bool is_partial, struct buf *to,
                             struct err_note *note)
{
    const struct trace_request *request = &reading->request;
    if (reading->is_too_long) {
        return err_note_set(note, ERR_TOO_LARGE, "the search conditions are too long");
    }
    TRY(check_trace_exists(reading, is_partial, note));
    trace_arrange(reading);
    if (request->goal == TRACE_MAP) {
        trace_complete_map(reading);
    }
    struct json_out out;
    json_out_init(&out, to, false);
    json_out_object(&out);
    if (request->as_jaeger) {
        trace_write_jaeger(reading, &out);
    } else {
        (request->goal == TRACE_BY_ID    ? trace_write_one
         : request->goal == TRACE_SEARCH ? trace_write_summaries
                                         : trace_write_map)(reading, &out);
        trace_write_warnings(reading, &out);
    }
    json_out_object_end(&out);
    return out.err == ERR_OK ? ERR_OK
                             : err_note_set(note, ERR_TOO_LARGE,
                                            "the response is too large: request fewer traces");
}
