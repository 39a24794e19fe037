/* Handles the requests that run a search: builds the search for each route, and sends the response.
 *
 *   parameters --> search --> a worker writes JSON --> the HTTP server borrows the response
 *
 * The search result is released before the client reads the first byte of the response. */
#include "jobs/jobs.h"
#include "node/node_ext.h"
#include "telemetry_http/response.h"
#include "telemetry_http/scope.h"
#include "telemetry_http/summary.h"
#include "text/text.h"

#define HOUR (3600 * TELEMETRY_SECOND)
#define INTERVAL_SHORT                                                                             \
    "with interval, only the first 50000 entries are examined: use a shorter time range"
#define SUMMARY_SHORT                                                                              \
    "there are too many distinct labels or fields to examine them all: use a narrower selector "   \
    "or a lower line_limit"

enum {
    DEFAULT_LIMIT = 100,
    QUERY_RESPONSE_MAX = 1024 * 1024 * 1024,
    /* A larger response counts as this much against the budget, which admits three of them. */
    RESPONSE_CHARGE_MAX = 128 * 1024 * 1024
};

/* State of one query request. Allocated by web_op_new. */
struct query_request {
    struct web_op op; /* must be the first member */
    struct telemetry_frontend *frontend;
    struct search search;
    struct bytes texts[SEARCH_SELECTORS_MAX];
    clk_ns since;

    /* The worker thread owns the following fields while it writes the response. */
    /* writes the JSON members of the response */
    void (*write)(struct query_request *query, struct json_out *out);
    bool instant;
    bool categories;
    uint32_t limit;
    int64_t interval;  /* minimum ns between returned log lines; 0 returns all lines */
    struct bytes name; /* label whose values are requested; empty if label names are requested */
    const struct search_result *result;
    struct telemetry_summary_request summary; /* zeroed unless a summary is requested */
    /* true if `interval` left too few lines, because the search reached its line limit, or if the
     * summary is incomplete */
    bool is_short;
    bool is_over_limit; /* `limit` has cut a list of labels or series */
    struct job job;
    struct buf text;
    enum err err;
};

/* A response body, kept until it has been sent to the client. */
struct response_body_being_sent {
    struct http_loan loan;
    struct iovec piece;
    struct buf text;
    struct telemetry_memory_budget *budget;
};

/* ---- writing the response, on a worker thread ------------------------------------------------ */

static size_t write_lines_sampled_by_interval(struct query_request *query, struct json_out *out)
{
    const struct search_result *result = query->result;
    struct search_line *kept = mem_alloc_array(query->limit, sizeof(*kept));
    size_t count = 0;
    for (size_t i = 0; i < result->line_count && count < query->limit; i++) {
        int64_t gap = count == 0 ? query->interval : result->lines[i].time - kept[count - 1].time;
        if (gap >= query->interval || -gap >= query->interval) {
            kept[count++] = result->lines[i];
        }
    }
    query->is_short = count < query->limit && result->line_count == query->search.limit;
    loki_write_lines(out, kept, count, query->categories);
    mem_free(kept);
    return count;
}

static void write_query_stats(const struct query_request *query, size_t lines, struct json_out *out)
{
    double seconds = (double)(loop_clock() - query->since + 1) / (double)TELEMETRY_SECOND;
    double bytes_per_s = (double)query->result->bytes_read / seconds;
    json_out_field_object(out, "stats");
    json_out_field_object(out, "summary");
    json_out_field_u64(out, "bytesProcessedPerSecond", (uint64_t)bytes_per_s);
    json_out_field_u64(out, "totalBytesProcessed", query->result->bytes_read);
    json_out_field_u64(out, "totalEntriesReturned", lines);
    json_out_field_double(out, "execTime", seconds);
    json_out_object_end(out);
    json_out_object_end(out);
}

static void write_success_and_data_key(struct json_out *out)
{
    json_out_field_str(out, "status", "success");
    json_out_key(out, "data");
}

/* Writes the result of a query as JSON. Clients depend on this order of the members. */
static void write_query_result(struct query_request *query, struct json_out *out)
{
    const struct search_result *result = query->result;
    size_t lines = result->line_count;
    write_success_and_data_key(out);
    json_out_object(out);
    if (result->has_series) {
        telemetry_write_series(out, &result->series, query->instant && !result->series.is_matrix);
    } else {
        json_out_field_str(out, "resultType", "streams");
        if (query->categories) {
            json_out_field_raw(out, "encodingFlags", BYTES_LITERAL("[\"categorize-labels\"]"));
        }
        json_out_key(out, "result");
        if (query->interval > 0) {
            lines = write_lines_sampled_by_interval(query, out);
        } else {
            loki_write_lines(out, result->lines, lines, query->categories);
        }
    }
    if (query->frontend->api == TELEMETRY_API_LOKI) {
        write_query_stats(query, lines, out);
    }
    json_out_object_end(out);
}

static void write_query_labels(struct query_request *query, struct json_out *out)
{
    write_success_and_data_key(out);
    query->is_over_limit =
        telemetry_list_label_names_or_values(out, query->result, query->name, query->limit);
}

static void write_query_stream_label_sets(struct query_request *query, struct json_out *out)
{
    write_success_and_data_key(out);
    query->is_over_limit = telemetry_write_stream_label_sets(out, query->result, query->limit);
}

static void write_query_index_stats(struct query_request *query, struct json_out *out)
{
    loki_write_index_stats(out, query->result);
}

static void write_query_patterns(struct query_request *query, struct json_out *out)
{
    write_success_and_data_key(out);
    loki_write_patterns(out, query->result);
}

static void write_query_summary(struct query_request *query, struct json_out *out)
{
    query->is_short = !query->summary.write(&query->summary, query->result, out);
}

static void write_query_response(struct job *job)
{
    struct query_request *query = CONTAINER_OF(job, struct query_request, job);
    struct json_out out;
    json_out_init(&out, &query->text, false);
    json_out_object(&out);
    query->write(query, &out);
    const unsigned annotations = query->result->series.annotations;
    if (query->result->warning_count > 0 || query->is_short || query->is_over_limit ||
        (annotations & METRIC_EVAL_WARNINGS) != 0) {
        json_out_field_array(&out, "warnings");
        for (size_t i = 0; i < query->result->warning_count; i++) {
            json_out_str(&out, query->result->warnings[i]);
        }
        if (query->is_short) {
            json_out_str(&out, query->summary.write != NULL ? SUMMARY_SHORT : INTERVAL_SHORT);
        }
        if (query->is_over_limit) {
            json_out_str(&out, "results truncated due to limit"); /* Prometheus's text */
        }
        telemetry_write_annotations(&out, annotations & METRIC_EVAL_WARNINGS);
        json_out_array_end(&out);
    }
    if ((annotations & ~METRIC_EVAL_WARNINGS) != 0) {
        json_out_field_array(&out, "infos");
        telemetry_write_annotations(&out, annotations & ~METRIC_EVAL_WARNINGS);
        json_out_array_end(&out);
    }
    json_out_object_end(&out);
    query->err = out.err;
}

/* ---- request lifecycle ----------------------------------------------------------------------- */

/* ERR_TOO_LARGE maps to 400, because the query is too expensive. Status 413 would suggest that the
 * request body is too large. */
void telemetry_reject_query(struct web_frontend *frontend, struct http_request *request,
                            enum err err, const char *why)
{
    if (err == ERR_TOO_LARGE) {
        web_refuse_status(frontend, request, 400, err_name(err), "%s", why);
    } else {
        web_refuse(frontend, request, err, "%s", why);
    }
}

static void reject_query(struct query_request *query, enum err err, const char *why)
{
    buf_done(&query->text);
    telemetry_reject_query(query->op.frontend, query->op.request, err, why);
}

/* Rejects a valid request whose query could not be completed. Prometheus has its own statuses for
 * that, but counts too many steps as a mistake in the request. */
static void reject_failed_query(struct query_request *query, enum err err, const char *why)
{
    const struct metric_eval_step_times *grid = &query->search.grid;
    const bool has_too_many_steps =
        grid->step > 0 && (grid->end - grid->start) / grid->step > METRIC_EVAL_STEPS_MAX;
    if (query->frontend->api == TELEMETRY_API_PROMETHEUS &&
        (err == ERR_TIMEOUT || (err == ERR_TOO_LARGE && !has_too_many_steps))) {
        buf_done(&query->text);
        web_refuse_status(query->op.frontend, query->op.request, err == ERR_TIMEOUT ? 503 : 422,
                          err_name(err), "%s", why);
    } else {
        reject_query(query, err, why);
    }
}

static void on_response_sent(struct http_loan *loan)
{
    struct response_body_being_sent *answer =
        CONTAINER_OF(loan, struct response_body_being_sent, loan);
    telemetry_budget_release(answer->budget, min_u64(answer->text.len, RESPONSE_CHARGE_MAX));
    buf_done(&answer->text);
    mem_free(answer);
}

void telemetry_respond_json(struct telemetry_frontend *frontend, struct http_request *request,
                            struct buf *text, bool is_partial)
{
    const struct http_field partial = {BYTES_LITERAL("X-Flotilla-Partial"), BYTES_LITERAL("true")};
    const struct http_answer head = {.status = 200,
                                     .content_type = BYTES_LITERAL("application/json"),
                                     .fields = &partial,
                                     .field_count = is_partial};
    if (!telemetry_budget_reserve(frontend->responses, 0,
                                  min_u64(text->len, RESPONSE_CHARGE_MAX))) {
        buf_done(text);
        telemetry_reject_query(&frontend->frontend, request, ERR_FULL,
                               "too many responses are waiting for slow clients: try again");
        return;
    }
    struct response_body_being_sent *answer = mem_alloc(sizeof(*answer));
    answer->text = *text;
    answer->budget = frontend->responses;
    answer->piece = (struct iovec){answer->text.data, answer->text.len};
    answer->loan =
        (struct http_loan){.pieces = &answer->piece, .count = 1, .returned = on_response_sent};
    http_respond_lent(request, &head, &answer->loan);
}

static void on_response_json_built(struct job *job)
{
    struct query_request *query = CONTAINER_OF(job, struct query_request, job);
    const bool is_partial = query->result->is_partial || query->is_short;
    search_cancel(&query->search);
    web_op_end(&query->op);
    if (query->err != ERR_OK) {
        reject_failed_query(
            query, ERR_TOO_LARGE,
            "the response would exceed 1 GiB: request fewer entries, series or steps");
        return;
    }
    telemetry_respond_json(query->frontend, query->op.request, &query->text, is_partial);
}

static void on_search_done(struct search *search, enum err err, const struct search_result *result,
                           const char *why)
{
    struct query_request *query = CONTAINER_OF(search, struct query_request, search);
    if (err != ERR_OK) {
        web_op_end(&query->op);
        reject_failed_query(query, err, why);
        return;
    }
    query->result = result;
    /* Do not cancel on disconnect from here on: the whole edge thread would have to wait for the
     * worker. */
    query->op.for_client_only = false;
    query->job =
        (struct job){.work = write_query_response, .done = on_response_json_built, .rank = JOB_WEB};
    if (jobs_run(node_jobs(query->op.frontend->web->edge), &query->job) != ERR_OK) {
        search_cancel(search);
        web_op_end(&query->op);
        reject_query(query, ERR_FULL, "too many responses are being written: try again");
    }
}

static void cancel_query(struct web_op *op)
{
    struct query_request *query = CONTAINER_OF(op, struct query_request, op);
    if (query->result != NULL) {
        jobs_stop(&query->job);
    }
    search_cancel(&query->search);
    buf_done(&query->text);
}

/* Allocates the state of a query request. Returns NULL if the request has been rejected. */
static struct query_request *query_request_new(const struct web_ask *request, enum search_kind kind,
                                               void (*write)(struct query_request *query,
                                                             struct json_out *out))
{
    struct query_request *query = web_op_new(request->frontend, request->http, sizeof(*query));
    if (query == NULL) {
        return NULL;
    }
    query->frontend = telemetry_frontend_of(request);
    query->write = write;
    query->since = loop_clock();
    query->search =
        (struct search){.kind = kind,
                        .dialect = query->frontend->api == TELEMETRY_API_LOKI ? QL_DIALECT_LOGQL
                                                                              : QL_DIALECT_PROMQL,
                        .texts = query->texts,
                        .keeps_result = true,
                        .done = on_search_done};
    query->op.cancel = cancel_query;
    query->op.for_client_only = true;
    buf_init(&query->text, QUERY_RESPONSE_MAX);
    return query;
}

static void query_start(const struct web_ask *request, struct query_request *query,
                        struct telemetry_param_parser *params)
{
    struct search *search = &query->search;
    struct telemetry_scope scope;
    telemetry_scope_init(&scope, request);
    search->time = (clk_ns)telemetry_param_duration(params, "timeout", 0);
    if (scope.is_confined && search->text_count == 0) {
        query->texts[search->text_count++] = BYTES_LITERAL("{}");
    }
    for (size_t i = 0; params->err == ERR_OK && i < search->text_count; i++) {
        params->err = telemetry_scope_confine(&scope, search->kind, search->dialect,
                                              &query->texts[i], &params->note);
    }
    if (params->err != ERR_OK) {
        reject_query(query, params->err, params->note.text);
    } else if (search_start(query->frontend->cfg->searches, query->op.frontend->web->edge,
                            search) != ERR_OK) {
        reject_query(query, ERR_FULL, "too many queries are in progress: try again");
    } else {
        web_op_begin(&query->op);
    }
    telemetry_scope_done(&scope);
}

/* ---- queries --------------------------------------------------------------------------------- */

/* Reads and parses the "query" parameter. Returns true if it is a valid query for log lines, as
 * opposed to a metric query. */
static bool validate_query_and_detect_log_query(struct query_request *query,
                                                struct telemetry_param_parser *params)
{
    struct ql_query parsed = {0};
    query->texts[0] = telemetry_param(params, "query");
    query->search.text_count = 1;
    if (query->texts[0].len == 0) {
        telemetry_params_fail(params, "the parameter \"query\" is missing");
    }
    if (params->err == ERR_OK) {
        params->err = ql_parse(query->texts[0], query->search.dialect, query->op.request->arena,
                               &parsed, &params->note);
    }
    return params->err == ERR_OK && parsed.log != NULL;
}

void telemetry_handle_query(const struct web_ask *request)
{
    struct query_request *query = query_request_new(request, SEARCH_QUERY, write_query_result);
    if (query == NULL) {
        return;
    }
    struct telemetry_param_parser params = telemetry_params_of(request);
    int64_t time = telemetry_param_time(&params, "time", params.now);
    if (validate_query_and_detect_log_query(query, &params)) {
        telemetry_params_fail(&params,
                              "log queries are not supported as instant queries: use query_range");
    }
    query->instant = true;
    query->search.grid = (struct metric_eval_step_times){time, time, TELEMETRY_SECOND};
    query_start(request, query, &params);
}

static void read_log_query_params(struct query_request *query,
                                  struct telemetry_param_parser *params)
{
    struct bytes direction = telemetry_param(params, "direction");
    query->search.backward = !bytes_eq_nocase(direction, BYTES_LITERAL("forward"));
    if (query->search.backward && direction.len > 0 &&
        !bytes_eq_nocase(direction, BYTES_LITERAL("backward"))) {
        telemetry_params_fail(params, "direction must be forward or backward");
    }
    query->limit = telemetry_param_bounded_uint(params, "limit", DEFAULT_LIMIT, SEARCH_LIMIT_MAX);
    query->interval = telemetry_param_duration(params, "interval", 0);
    query->search.limit = query->interval > 0 ? SEARCH_LIMIT_MAX : query->limit;
    query->categories = loki_wants_categorized_labels(params->request);
}

/* Reads the "step" parameter. For Loki, the range is widened so that it starts and ends at
 * multiples of the step. For Prometheus, the steps begin at "start". */
static void read_step_param(struct query_request *query, struct telemetry_param_parser *params)
{
    struct metric_eval_step_times *grid = &query->search.grid;
    grid->step = telemetry_param_step(params, *grid);
    if (grid->step > 0 && query->frontend->api == TELEMETRY_API_LOKI &&
        !text_is_off(telemetry_param(params, "align"))) {
        grid->start -= grid->start % grid->step;
        grid->end += (grid->step - grid->end % grid->step) % grid->step;
        if ((grid->end - grid->start) / grid->step == METRIC_EVAL_STEPS_MAX + 1) {
            /* Grafana requests the maximum number of steps that Loki allows, so drop the step added
             * by alignment. */
            grid->start += grid->step;
        }
    }
}

void telemetry_handle_query_range(const struct web_ask *request)
{
    struct query_request *query = query_request_new(request, SEARCH_QUERY, write_query_result);
    if (query == NULL) {
        return;
    }
    struct telemetry_param_parser params = telemetry_params_of(request);
    query->search.grid = telemetry_param_range(&params, HOUR);
    if (validate_query_and_detect_log_query(query, &params)) {
        read_log_query_params(query, &params);
    } else {
        read_step_param(query, &params);
    }
    query_start(request, query, &params);
}

/* ---- streams --------------------------------------------------------------------------------- */

/* Starts a search for the streams or templates that match the request's selectors. The selector
 * parameter has three possible names, depending on the route and the client. */
static void start_stream_search(const struct web_ask *request, enum search_kind kind,
                                struct bytes name,
                                void (*write)(struct query_request *query, struct json_out *out))
{
    static const char *const NAMES[] = {"query", "match[]", "match"};
    struct query_request *query = query_request_new(request, kind, write);
    if (query == NULL) {
        return;
    }
    struct telemetry_param_parser params = telemetry_params_of(request);
    struct search *search = &query->search;
    bool of_samples = search->dialect == QL_DIALECT_PROMQL;
    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        search->text_count = telemetry_param_all_values(&params, NAMES[i], query->texts,
                                                        search->text_count, SEARCH_SELECTORS_MAX);
    }
    search->grid = telemetry_param_range(&params, of_samples ? params.now : 6 * HOUR);
    search->grid.end += of_samples ? 1 : 0; /* Prometheus time ranges include their end. */
    query->name = name;
    /* Loki has no such parameter, and for Prometheus 0 means no limit. */
    query->limit = of_samples && !bytes_eq_str(telemetry_param(&params, "limit"), "0")
                       ? telemetry_param_bounded_uint(&params, "limit", UINT32_MAX, UINT32_MAX)
                       : UINT32_MAX;
    search->limit = query->limit < UINT32_MAX ? query->limit : 0;
    search->listing = write == write_query_labels ? SEARCH_LIST_LABELS : SEARCH_LIST_SERIES;
    search->label = name;
    query_start(request, query, &params);
}

void telemetry_handle_labels(const struct web_ask *request)
{
    start_stream_search(request, SEARCH_STREAMS, BYTES_LITERAL(""), write_query_labels);
}

void telemetry_handle_label_values(const struct web_ask *request)
{
    const struct bytes name = telemetry_label_name_in_path(request);
    if (name.len > 0) {
        start_stream_search(request, SEARCH_STREAMS, name, write_query_labels);
    }
}

void telemetry_handle_series(const struct web_ask *request)
{
    start_stream_search(request, SEARCH_STREAMS, BYTES_LITERAL(""), write_query_stream_label_sets);
}

void loki_handle_index_stats(const struct web_ask *request)
{
    start_stream_search(request, SEARCH_STREAMS, BYTES_LITERAL(""), write_query_index_stats);
}

void loki_handle_patterns(const struct web_ask *request)
{
    start_stream_search(request, SEARCH_TEMPLATES, BYTES_LITERAL(""), write_query_patterns);
}

void telemetry_start_summary_query(const struct web_ask *request,
                                   struct telemetry_param_parser *params,
                                   const struct telemetry_summary_request *summary)
{
    struct query_request *query = query_request_new(request, summary->kind, write_query_summary);
    if (query == NULL) {
        return;
    }
    query->summary = *summary;
    query->texts[0] = summary->text;
    query->search.text_count = summary->text.len > 0;
    query->search.grid = summary->grid;
    query->search.limit = summary->line_limit;
    query->search.backward = true;
    query_start(request, query, params);
}
