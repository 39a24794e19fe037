/* Writes the LogQL and PromQL queries of a lookup. Every text from a request is quoted. */
#include "trace/trace_priv.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#define SPANS      "{" SPAN_MATCHER "}"
#define REQUESTS   "{service_name=\"" TRACE_GATEWAY "\"}"
#define OTHER_LOGS "{service_name=~\".+\",service_name!=\"" TRACE_GATEWAY "\"}"
#define CALLS      "traces_service_graph_request"
/* The gRPC codes are those of is_failed_request in trace_lines.c. */
#define FAILED_REQUESTS " |~ `\"status\":5|\"grpc_status\":(2|4|12|13|14|15),`"

#define MICROSECOND INT64_C(1000)
#define MILLISECOND (1000 * MICROSECOND)
/* A search reads the spans that start this long before or after the spans that matched. */
#define SEARCH_MARGIN (60000 * MILLISECOND)

enum {
    MATCHES_PER_TRACE = 50, /* matching spans that a search reads for each requested trace */
    MATCHES_MIN = 1000,
    PIECE_BYTES_MAX = 512,
    SHORT_ID_DIGITS = 16
};

static void add_bytes(struct trace_reading *reading, struct bytes text)
{
    reading->is_too_long |= buf_append(&reading->query_text, text) != ERR_OK;
}

__attribute__((format(printf, 2, 3))) static void add_text(struct trace_reading *reading,
                                                           const char *format, ...)
{
    char piece[PIECE_BYTES_MAX];
    va_list arguments;
    va_start(arguments, format);
    const int len = vsnprintf(piece, sizeof(piece), format, arguments);
    va_end(arguments);
    CHECK(len >= 0 && (size_t)len < sizeof(piece));
    add_bytes(reading, bytes_of(piece, (size_t)len));
}

/* Appends a JSON string, which is also a valid LogQL string. */
static void quote_to(struct trace_reading *reading, struct buf *to, struct bytes text)
{
    struct json_out out;
    json_out_init(&out, to, false);
    json_out_bytes(&out, text);
    reading->is_too_long |= out.err != ERR_OK;
}

static void add_quoted(struct trace_reading *reading, const char *before, struct bytes text)
{
    add_bytes(reading, bytes_of_str(before));
    quote_to(reading, &reading->query_text, text);
}

/* Adds a line filter for a member of a JSON object, whose value is a string or any other scalar. */
static void add_member_filter(struct trace_reading *reading, struct bytes key, struct bytes value,
                              bool is_string)
{
    static const char *const ENDS[] = {NULL, ",", "}"};
    struct buf *needle = &reading->scratch;
    for (size_t i = 0; i < (is_string ? 1 : COUNT_OF(ENDS)); i++) {
        struct writer to = writer_from_start(needle);
        quote_to(reading, needle, key);
        write_u8(&to, ':');
        if (ENDS[i] == NULL) {
            quote_to(reading, needle, value);
        } else {
            write_raw(&to, value);
            write_raw(&to, bytes_of_str(ENDS[i]));
        }
        reading->is_too_long |= to.err != ERR_OK;
        add_quoted(reading, i == 0 ? " |= " : " or ", buf_bytes(needle));
    }
}

/* ---- one trace ------------------------------------------------------------------------------- */

bool trace_query_spans_by_id(struct trace_reading *reading)
{
    add_text(reading, SPANS " | trace_id=\"%.32s\"", reading->request.id);
    reading->query.limit = TRACE_SPANS_MAX;
    return true;
}

bool trace_query_requests_by_id(struct trace_reading *reading)
{
    add_text(reading, REQUESTS " |= `\"trace_id\":\"%.32s\"`", reading->request.id);
    reading->query.limit = TRACE_SPANS_MAX;
    return true;
}

/* Returns the ID as programs log it: Zipkin's 64-bit IDs have no padding there. */
static struct bytes logged_id(const struct trace_request *request)
{
    const struct bytes id = bytes_of(request->id, TRACE_ID_DIGITS);
    return bytes_has_prefix(id, BYTES_LITERAL("0000000000000000")) ? bytes_from(id, SHORT_ID_DIGITS)
                                                                   : id;
}

static struct bytes upper_case_id(struct bytes id, uint8_t dest[TRACE_ID_DIGITS])
{
    for (size_t i = 0; i < id.len; i++) {
        dest[i] = id.data[i] >= 'a' ? (uint8_t)(id.data[i] - 'a' + 'A') : id.data[i];
    }
    return bytes_of(dest, id.len);
}

/* Each spelling in the text has its own query, as has the metadata, so that each query can use the
 * Bloom filters. */
bool trace_query_logs_by_text(struct trace_reading *reading)
{
    add_quoted(reading, OTHER_LOGS " |= ", logged_id(&reading->request));
    reading->query.limit = TRACE_LOGS_MAX;
    return !reading->request.as_jaeger;
}

bool trace_query_logs_by_upper_text(struct trace_reading *reading)
{
    uint8_t digits[TRACE_ID_DIGITS];
    const struct bytes logged = logged_id(&reading->request);
    const struct bytes upper = upper_case_id(logged, digits);
    add_quoted(reading, OTHER_LOGS " |= ", upper);
    add_quoted(reading, " != ", logged);
    reading->query.limit = TRACE_LOGS_MAX - (uint32_t)TRACE_COUNT(reading->logs, struct trace_log);
    return !reading->request.as_jaeger && !bytes_eq(upper, logged);
}

bool trace_query_logs_by_metadata(struct trace_reading *reading)
{
    uint8_t digits[TRACE_ID_DIGITS];
    const struct bytes logged = logged_id(&reading->request);
    add_text(reading, OTHER_LOGS " | trace_id=\"%.32s\"", reading->request.id);
    if (logged.len < TRACE_ID_DIGITS) {
        add_quoted(reading, " or trace_id=", logged);
    }
    add_quoted(reading, " != ", logged);
    add_quoted(reading, " != ", upper_case_id(logged, digits));
    reading->query.limit = TRACE_LOGS_MAX - (uint32_t)TRACE_COUNT(reading->logs, struct trace_log);
    return !reading->request.as_jaeger;
}

/* ---- searches -------------------------------------------------------------------------------- */

static void add_duration_filters(struct trace_reading *reading)
{
    const struct trace_request *request = &reading->request;
    if (request->min_duration_us > 0) {
        add_text(reading, " | duration_us >= %" PRIu64, request->min_duration_us);
    }
    if (request->max_duration_us > 0) {
        add_text(reading, " | duration_us <= %" PRIu64, request->max_duration_us);
    }
}

static void ask_for_newest_matches(struct trace_reading *reading)
{
    const uint64_t wanted = (uint64_t)reading->request.limit * MATCHES_PER_TRACE;
    reading->query.backward = true;
    reading->query.limit = reading->request.goal == TRACE_SEARCH
                               ? (uint32_t)min_u64(max_u64(wanted, MATCHES_MIN), TRACE_SPANS_MAX)
                               : TRACE_SPANS_MAX;
}

/* Returns true for the labels that OTLP resources become; see otlp_traces.c. */
static bool is_process_label(struct bytes name)
{
    static const char *const NAMES[] = {"instance",
                                        "release",
                                        "service_namespace",
                                        "host_name",
                                        "deployment_environment",
                                        "deployment_environment_name",
                                        "k8s_namespace_name"};
    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        if (bytes_eq_str(name, NAMES[i])) {
            return true;
        }
    }
    return false;
}

static void add_span_tag_filter(struct trace_reading *reading, struct label tag)
{
    if (bytes_eq_str(tag.name, "span.kind")) {
        add_quoted(reading, " | kind=", tag.value);
    } else if (is_process_label(tag.name)) {
        add_text(reading, " | %.*s", BYTES_PRINT(tag.name));
        add_quoted(reading, "=", tag.value);
    } else {
        add_member_filter(reading, tag.name, tag.value, false);
    }
}

bool trace_query_matching_spans(struct trace_reading *reading)
{
    const struct trace_request *request = &reading->request;
    add_text(reading, "{" SPAN_MATCHER);
    if (request->service.len > 0) {
        add_quoted(reading, ",service_name=", request->service);
    }
    add_text(reading, "}%s", request->only_errors ? " | status=\"error\"" : "");
    if (request->operation.len > 0) {
        add_quoted(reading, " | name=", request->operation);
    }
    add_duration_filters(reading);
    for (size_t i = 0; i < request->tag_count; i++) {
        add_span_tag_filter(reading, request->tags[i]);
    }
    ask_for_newest_matches(reading);
    return true;
}

/* A request through the gateway also counts as a span of the service that it was for. */
bool trace_query_matching_requests(struct trace_reading *reading)
{
    const struct trace_request *request = &reading->request;
    add_text(reading, REQUESTS);
    if (request->service.len > 0 && !bytes_eq_str(request->service, TRACE_GATEWAY)) {
        if (request->goal == TRACE_OPERATIONS) {
            return false;
        }
        add_member_filter(reading, BYTES_LITERAL("service"), request->service, true);
    }
    if (request->operation.len > 0) {
        const size_t space = bytes_find(request->operation, ' ');
        if (space == request->operation.len) {
            return false;
        }
        add_member_filter(reading, BYTES_LITERAL("path"), bytes_from(request->operation, space + 1),
                          true);
        add_member_filter(reading, BYTES_LITERAL("method"),
                          bytes_of(request->operation.data, space), true);
    }
    for (size_t i = 0; i < request->tag_count; i++) {
        const struct label tag = request->tags[i];
        const char *field = trace_request_field(tag.name);
        if (field != NULL) {
            add_member_filter(reading, bytes_of_str(field), tag.value, false);
        } else if (!bytes_eq_str(tag.name, "span.kind") || !bytes_eq_str(tag.value, "server")) {
            return false;
        }
    }
    /* A request that was not sampled has no other spans. It is of interest only if the search
     * singles it out. */
    if (request->only_errors) {
        add_text(reading, "%s", FAILED_REQUESTS);
    } else if (request->min_duration_us == 0 && request->tag_count == 0) {
        add_text(reading, " |= `\"sampled\":true`");
    }
    if (request->min_duration_us > 0 || request->max_duration_us > 0) {
        add_text(reading, " | json duration_us=\"duration_us\"");
        add_duration_filters(reading);
    }
    ask_for_newest_matches(reading);
    return true;
}

static int compare_newest_first(const void *left, const void *right)
{
    const struct trace_span *a = left;
    const struct trace_span *b = right;
    return (a->start_us < b->start_us) - (a->start_us > b->start_us);
}

/* Returns the index of the span's trace among the first `count` spans, or `count`. */
static size_t find_trace(const struct trace_span *spans, size_t count, struct bytes id)
{
    size_t at = 0;
    while (at < count && !bytes_eq(spans[at].trace_id, id)) {
        at++;
    }
    return at;
}

/* Keeps only the first `count` spans, and frees the memory of the others. */
static void keep_first_spans(struct trace_reading *reading, size_t count)
{
    struct trace_span *spans = TRACE_ITEMS(reading->spans, struct trace_span);
    struct arena old = reading->arena;
    arena_init(&reading->arena, old.chunk_size, old.max);
    for (size_t i = 0; i < count; i++) {
        struct trace_span *span = &spans[i];
        struct bytes *const fields[] = {&span->trace_id, &span->id,      &span->parent_id,
                                        &span->process,  &span->service, &span->callee,
                                        &span->name,     &span->kind,    &span->text};
        for (size_t k = 0; k < COUNT_OF(fields); k++) {
            if (!trace_keep(reading, fields[k])) {
                count = i;
            }
        }
    }
    reading->spans.len = count * sizeof(*spans);
    arena_done(&old);
}

/* Chooses the traces of the newest matching spans. The earliest match of each trace is kept, so
 * that the trace is listed even if larger traces exhaust the limits of the following queries. */
static void choose_traces(struct trace_reading *reading)
{
    uint64_t start_us = UINT64_MAX;
    uint64_t end_us = 0;
    size_t count = 0;
    trace_sort(&reading->spans, sizeof(struct trace_span), compare_newest_first);
    struct trace_span *spans = TRACE_ITEMS(reading->spans, struct trace_span);
    for (size_t i = 0; i < TRACE_COUNT(reading->spans, struct trace_span); i++) {
        const size_t at = find_trace(spans, count, spans[i].trace_id);
        if (at == reading->request.limit) {
            continue;
        }
        if (at == count) {
            CHECK_OK(buf_printf(&reading->chosen, "%s%.*s", count++ > 0 ? "|" : "",
                                BYTES_PRINT(spans[i].trace_id)));
        }
        start_us = min_u64(start_us, spans[i].start_us);
        end_us = max_u64(end_us, spans[i].start_us + spans[i].duration_us);
        spans[at] = spans[i];
    }
    if (count > 0) {
        const int64_t start = (int64_t)start_us * MICROSECOND;
        const uint64_t end_max_us = (INT64_MAX - SEARCH_MARGIN) / MICROSECOND;
        reading->chosen_start = start > SEARCH_MARGIN ? start - SEARCH_MARGIN : 0;
        reading->chosen_end = (int64_t)min_u64(end_us, end_max_us) * MICROSECOND + SEARCH_MARGIN;
    }
    if (reading->is_sample && count < reading->request.limit) {
        trace_reading_warn(reading, "only the newest matching spans were examined: to find older "
                                    "traces, set an earlier end time");
    }
    keep_first_spans(reading, count);
}

static bool ask_for_chosen(struct trace_reading *reading, const char *before, const char *after)
{
    add_bytes(reading, bytes_of_str(before));
    add_bytes(reading, buf_bytes(&reading->chosen));
    add_bytes(reading, bytes_of_str(after));
    reading->query.start = reading->chosen_start;
    reading->query.end = reading->chosen_end;
    reading->query.backward = true;
    reading->query.limit = TRACE_SPANS_MAX;
    return reading->chosen.len > 0;
}

bool trace_query_chosen_requests(struct trace_reading *reading)
{
    choose_traces(reading);
    return ask_for_chosen(reading, REQUESTS " |~ `\"trace_id\":\"(?:", ")`");
}

bool trace_query_chosen_spans(struct trace_reading *reading)
{
    return ask_for_chosen(reading, SPANS " | trace_id=~`", "`");
}

bool trace_query_span_streams(struct trace_reading *reading)
{
    add_text(reading, SPANS);
    reading->query.kind = TRACE_QUERY_STREAMS;
    return true;
}

bool trace_query_request_streams(struct trace_reading *reading)
{
    add_text(reading, REQUESTS);
    reading->query.kind = TRACE_QUERY_STREAMS;
    return true;
}

/* ---- the service map ------------------------------------------------------------------------- */

bool trace_query_recent_spans(struct trace_reading *reading)
{
    add_text(reading, SPANS);
    ask_for_newest_matches(reading);
    return true;
}

/* Adds the growth of the counter CALLS`suffix` in the time range. increase() cannot see the counts
 * before a series' first sample, so a series that began in the range counts with its value. */
static bool add_growth(struct trace_reading *reading, const char *grouping, const char *suffix)
{
    const int64_t ms = (reading->request.end - reading->request.start) / MILLISECOND;
    add_text(reading,
             "sum by (client, server%s) ((max_over_time(" CALLS "%s[%" PRId64 "ms]) unless " CALLS
             "%s offset %" PRId64 "ms) or increase(" CALLS "%s[%" PRId64 "ms]))",
             grouping, suffix, ms, suffix, ms, suffix, ms);
    reading->query.kind = TRACE_QUERY_SAMPLES;
    return ms > 0;
}

bool trace_query_calls(struct trace_reading *reading)
{
    return add_growth(reading, "", "_total");
}

static bool needs_edge_details(const struct trace_reading *reading)
{
    return reading->edges.len > 0 && !reading->request.as_jaeger;
}

bool trace_query_failed_calls(struct trace_reading *reading)
{
    return needs_edge_details(reading) && add_growth(reading, "", "_failed_total");
}

static bool ask_for_quantile(struct trace_reading *reading, const char *quantile)
{
    add_text(reading, "histogram_quantile(%s, ", quantile);
    (void)add_growth(reading, ", le", "_server_seconds_bucket");
    add_text(reading, ")");
    return needs_edge_details(reading);
}

bool trace_query_p50(struct trace_reading *reading)
{
    return ask_for_quantile(reading, "0.5");
}

bool trace_query_p95(struct trace_reading *reading)
{
    return ask_for_quantile(reading, "0.95");
}
