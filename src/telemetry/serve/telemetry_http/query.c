/* Handles the requests that run a search: builds the search for each route, and sends the response.
 *
 *   parameters --> search --> a worker writes JSON --> the HTTP server borrows the response
 *
 * The search result is released before the client reads the first byte of the response. */
#include "jobs/jobs.h"
#include "node/node_ext.h"
#include "telemetry_http/response.h"
#include "telemetry_http/summary.h"
#include "text/text.h"

#define HOUR (3600 * LOKI_SECOND)
#define INTERVAL_SHORT                                                                             \
    "with interval, only the first 50000 entries are examined: use a shorter time range"
#define SUMMARY_SHORT                                                                              \
    "there are too many distinct labels or fields to examine them all: use a narrower selector "   \
    "or a lower line_limit"

enum {
    LIMIT_USUAL = 100
};

/* State of one query request. Allocated by web_op_new. */
struct query {
    struct web_op op; /* must be the first member */
    struct loki_frontend *frontend;
    struct search search;
    struct bytes texts[SEARCH_SELECTORS_MAX];
    clk_ns since;

    /* The worker thread owns the following fields while it writes the response. */
    /* writes the JSON members of the response */
    void (*write)(struct query *query, struct json_out *out);
    bool instant;
    bool categories;
    uint32_t limit;
    int64_t interval;  /* minimum ns between returned log lines; 0 returns all lines */
    struct bytes name; /* label whose values are requested; empty if label names are requested */
    const struct search_result *result;
    struct loki_summary summary; /* zeroed unless a summary is requested */
    /* true if `interval` left too few lines, because the search reached its line limit, or if the
     * summary is incomplete */
    bool is_short;
    struct job job;
    struct buf text;
    enum err err;
};

/* A response body, kept until it has been sent to the client. */
struct query_answer {
    struct http_loan loan;
    struct iovec piece;
    struct buf text;
    struct loki_room *room;
};

/* ---- writing the response, on a worker thread ------------------------------------------------ */

static size_t write_spaced_lines(struct query *query, struct json_out *out)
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

static void write_query_stats(const struct query *query, size_t lines, struct json_out *out)
{
    double seconds = (double)(loop_clock() - query->since + 1) / (double)LOKI_SECOND;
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

static void begin_query_data(struct json_out *out)
{
    json_out_field_str(out, "status", "success");
    json_out_key(out, "data");
}

/* Writes the result of a query as JSON. Clients depend on this order of the members. */
static void write_query_result(struct query *query, struct json_out *out)
{
    const struct search_result *result = query->result;
    size_t lines = result->line_count;
    begin_query_data(out);
    json_out_object(out);
    if (result->has_series) {
        loki_write_series(out, &result->series, query->instant && !result->series.is_matrix);
    } else {
        json_out_field_str(out, "resultType", "streams");
        if (query->categories) {
            json_out_field_raw(out, "encodingFlags", BYTES_LITERAL("[\"categorize-labels\"]"));
        }
        json_out_key(out, "result");
        if (query->interval > 0) {
            lines = write_spaced_lines(query, out);
        } else {
            loki_write_lines(out, result->lines, lines, query->categories);
        }
    }
    if (query->frontend->api == LOKI_API_LOKI) {
        write_query_stats(query, lines, out);
    }
    json_out_object_end(out);
}

static void write_query_labels(struct query *query, struct json_out *out)
{
    begin_query_data(out);
    loki_write_labels(out, query->result, query->name);
}

static void write_query_streams(struct query *query, struct json_out *out)
{
    begin_query_data(out);
    loki_write_streams(out, query->result);
}

static void write_query_sums(struct query *query, struct json_out *out)
{
    loki_write_sums(out, query->result);
}

static void write_query_patterns(struct query *query, struct json_out *out)
{
    begin_query_data(out);
    loki_write_patterns(out, query->result);
}

static void write_query_summary(struct query *query, struct json_out *out)
{
    query->is_short = !query->summary.write(&query->summary, query->result, out);
}

static void write_query_answer(struct job *job)
{
    struct query *query = CONTAINER_OF(job, struct query, job);
    struct json_out out;
    json_out_init(&out, &query->text, false);
    json_out_object(&out);
    query->write(query, &out);
    if (query->result->warning_count > 0 || query->is_short) {
        json_out_field_array(&out, "warnings");
        for (size_t i = 0; i < query->result->warning_count; i++) {
            json_out_str(&out, query->result->warnings[i]);
        }
        if (query->is_short) {
            json_out_str(&out, query->summary.write != NULL ? SUMMARY_SHORT : INTERVAL_SHORT);
        }
        json_out_array_end(&out);
    }
    json_out_object_end(&out);
    query->err = out.err;
}

/* ---- request lifecycle ----------------------------------------------------------------------- */

/* ERR_TOO_LARGE maps to 400, because the query is too expensive. Status 413 would suggest that the
 * request body is too large. */
void loki_refuse(struct web_frontend *frontend, struct http_request *request, enum err err,
                 const char *why)
{
    if (err == ERR_TOO_LARGE) {
        web_refuse_status(frontend, request, 400, err_name(err), "%s", why);
    } else {
        web_refuse(frontend, request, err, "%s", why);
    }
}

static void refuse_query(struct query *query, enum err err, const char *why)
{
    buf_done(&query->text);
    loki_refuse(query->op.frontend, query->op.request, err, why);
}

static void on_query_answer_returned(struct http_loan *loan)
{
    struct query_answer *answer = CONTAINER_OF(loan, struct query_answer, loan);
    loki_room_give(answer->room, answer->text.len);
    buf_done(&answer->text);
    mem_free(answer);
}

void loki_answer(struct loki_frontend *frontend, struct http_request *request, struct buf *text,
                 bool is_partial)
{
    const struct http_field partial = {BYTES_LITERAL("X-Flotilla-Partial"), BYTES_LITERAL("true")};
    const struct http_answer head = {.status = 200,
                                     .content_type = BYTES_LITERAL("application/json"),
                                     .fields = &partial,
                                     .field_count = is_partial};
    if (!loki_room_take(frontend->answers, 0, text->len)) {
        buf_done(text);
        loki_refuse(&frontend->frontend, request, ERR_FULL,
                    "too many responses are waiting for slow clients: try again");
        return;
    }
    struct query_answer *answer = mem_alloc(sizeof(*answer));
    answer->text = *text;
    answer->room = frontend->answers;
    answer->piece = (struct iovec){answer->text.data, answer->text.len};
    answer->loan = (struct http_loan){
        .pieces = &answer->piece, .count = 1, .returned = on_query_answer_returned};
    http_respond_lent(request, &head, &answer->loan);
}

static void on_query_written(struct job *job)
{
    struct query *query = CONTAINER_OF(job, struct query, job);
    const bool is_partial = query->result->is_partial || query->is_short;
    search_cancel(&query->search);
    web_op_end(&query->op);
    if (query->err != ERR_OK) {
        refuse_query(query, ERR_TOO_LARGE,
                     "the response would exceed 64 MiB: request fewer entries, series or steps");
        return;
    }
    loki_answer(query->frontend, query->op.request, &query->text, is_partial);
}

static void on_query_found(struct search *search, enum err err, const struct search_result *result,
                           const char *why)
{
    struct query *query = CONTAINER_OF(search, struct query, search);
    if (err != ERR_OK) {
        web_op_end(&query->op);
        refuse_query(query, err, why);
        return;
    }
    query->result = result;
    /* Do not cancel on disconnect from here on: the whole edge thread would have to wait for the
     * worker. */
    query->op.for_client_only = false;
    query->job =
        (struct job){.work = write_query_answer, .done = on_query_written, .rank = JOB_WEB};
    if (jobs_run(node_jobs(query->op.frontend->web->edge), &query->job) != ERR_OK) {
        search_cancel(search);
        web_op_end(&query->op);
        refuse_query(query, ERR_FULL, "too many responses are being written: try again");
    }
}

static void cancel_query(struct web_op *op)
{
    struct query *query = CONTAINER_OF(op, struct query, op);
    if (query->result != NULL) {
        jobs_stop(&query->job);
    }
    search_cancel(&query->search);
    buf_done(&query->text);
}

/* Allocates the state of a query request. Returns NULL if the request has been rejected. */
static struct query *query_new(const struct web_ask *ask, enum search_kind kind,
                               void (*write)(struct query *query, struct json_out *out))
{
    struct query *query = web_op_new(ask->frontend, ask->http, sizeof(*query));
    if (query == NULL) {
        return NULL;
    }
    query->frontend = loki_frontend_of(ask);
    query->write = write;
    query->since = loop_clock();
    query->search = (struct search){
        .kind = kind,
        .dialect = query->frontend->api == LOKI_API_LOKI ? QL_DIALECT_LOGQL : QL_DIALECT_PROMQL,
        .texts = query->texts,
        .keeps_result = true,
        .done = on_query_found};
    query->op.cancel = cancel_query;
    query->op.for_client_only = true;
    buf_init(&query->text, LOKI_ANSWER_BYTES_MAX);
    return query;
}

static void query_start(struct query *query, struct loki_params *params)
{
    query->search.time = (clk_ns)loki_param_span(params, "timeout", 0);
    if (params->err != ERR_OK) {
        refuse_query(query, params->err, params->note.text);
    } else if (search_start(query->frontend->cfg->searches, query->op.frontend->web->edge,
                            &query->search) != ERR_OK) {
        refuse_query(query, ERR_FULL, "too many queries are in progress: try again");
    } else {
        web_op_begin(&query->op);
    }
}

/* ---- queries --------------------------------------------------------------------------------- */

/* Reads and parses the "query" parameter. Returns true if it is a valid query for log lines, as
 * opposed to a metric query. */
static bool read_query_text(struct query *query, struct loki_params *params)
{
    struct ql_query parsed = {NULL, NULL};
    query->texts[0] = loki_param(params, "query");
    query->search.text_count = 1;
    if (query->texts[0].len == 0) {
        loki_params_fail(params, "the parameter \"query\" is missing");
    }
    if (params->err == ERR_OK) {
        params->err = ql_parse(query->texts[0], query->search.dialect, query->op.request->arena,
                               &parsed, &params->note);
    }
    return params->err == ERR_OK && parsed.log != NULL;
}

void loki_query(const struct web_ask *ask)
{
    struct query *query = query_new(ask, SEARCH_QUERY, write_query_result);
    if (query == NULL) {
        return;
    }
    struct loki_params params = loki_params_of(ask);
    int64_t time = loki_param_time(&params, "time", params.now);
    if (read_query_text(query, &params)) {
        loki_params_fail(&params,
                         "log queries are not supported as instant queries: use query_range");
    }
    query->instant = true;
    query->search.grid = (struct metric_eval_grid){time, time, LOKI_SECOND};
    query_start(query, &params);
}

static void read_query_lines(struct query *query, struct loki_params *params)
{
    struct bytes direction = loki_param(params, "direction");
    query->search.backward = !bytes_eq_nocase(direction, BYTES_LITERAL("forward"));
    if (query->search.backward && direction.len > 0 &&
        !bytes_eq_nocase(direction, BYTES_LITERAL("backward"))) {
        loki_params_fail(params, "direction must be forward or backward");
    }
    query->limit = loki_param_count(params, "limit", LIMIT_USUAL, SEARCH_LIMIT_MAX);
    query->interval = loki_param_span(params, "interval", 0);
    query->search.limit = query->interval > 0 ? SEARCH_LIMIT_MAX : query->limit;
    query->categories = loki_wants_categories(params->request);
}

/* Reads the "step" parameter. For Loki, the range is widened so that it starts and ends at
 * multiples of the step. For Prometheus, the steps begin at "start". */
static void read_query_steps(struct query *query, struct loki_params *params)
{
    struct metric_eval_grid *grid = &query->search.grid;
    grid->step = loki_param_step(params, *grid);
    if (grid->step > 0 && query->frontend->api == LOKI_API_LOKI &&
        !text_is_off(loki_param(params, "align"))) {
        grid->start -= grid->start % grid->step;
        grid->end += (grid->step - grid->end % grid->step) % grid->step;
        if ((grid->end - grid->start) / grid->step == METRIC_EVAL_STEPS_MAX + 1) {
            /* Grafana requests the maximum number of steps that Loki allows, so drop the step added
             * by alignment. */
            grid->start += grid->step;
        }
    }
}

void loki_query_range(const struct web_ask *ask)
{
    struct query *query = query_new(ask, SEARCH_QUERY, write_query_result);
    if (query == NULL) {
        return;
    }
    struct loki_params params = loki_params_of(ask);
    query->search.grid = loki_param_range(&params, HOUR);
    if (read_query_text(query, &params)) {
        read_query_lines(query, &params);
    } else {
        read_query_steps(query, &params);
    }
    query_start(query, &params);
}

/* ---- streams --------------------------------------------------------------------------------- */

/* Starts a search for the streams or templates that match the request's selectors. The selector
 * parameter has three possible names, depending on the route and the client. */
static void survey_streams(const struct web_ask *ask, enum search_kind kind, struct bytes name,
                           void (*write)(struct query *query, struct json_out *out))
{
    static const char *const NAMES[] = {"query", "match[]", "match"};
    struct query *query = query_new(ask, kind, write);
    if (query == NULL) {
        return;
    }
    struct loki_params params = loki_params_of(ask);
    struct search *search = &query->search;
    bool of_samples = search->dialect == QL_DIALECT_PROMQL;
    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        search->text_count = loki_param_all(&params, NAMES[i], query->texts, search->text_count,
                                            SEARCH_SELECTORS_MAX);
    }
    search->grid = loki_param_range(&params, of_samples ? params.now : 6 * HOUR);
    search->grid.end += of_samples ? 1 : 0; /* Prometheus time ranges include their end. */
    query->name = name;
    query_start(query, &params);
}

void loki_labels(const struct web_ask *ask)
{
    survey_streams(ask, SEARCH_STREAMS, BYTES_LITERAL(""), write_query_labels);
}

void loki_label_values(const struct web_ask *ask)
{
    const struct bytes name = loki_name_of_values(ask);
    if (name.len > 0) {
        survey_streams(ask, SEARCH_STREAMS, name, write_query_labels);
    }
}

void loki_series(const struct web_ask *ask)
{
    survey_streams(ask, SEARCH_STREAMS, BYTES_LITERAL(""), write_query_streams);
}

void loki_index_stats(const struct web_ask *ask)
{
    survey_streams(ask, SEARCH_STREAMS, BYTES_LITERAL(""), write_query_sums);
}

void loki_patterns(const struct web_ask *ask)
{
    survey_streams(ask, SEARCH_TEMPLATES, BYTES_LITERAL(""), write_query_patterns);
}

void loki_summarize(const struct web_ask *ask, struct loki_params *params,
                    const struct loki_summary *summary)
{
    struct query *query = query_new(ask, summary->kind, write_query_summary);
    if (query == NULL) {
        return;
    }
    query->summary = *summary;
    query->texts[0] = summary->text;
    query->search.text_count = summary->text.len > 0;
    query->search.grid = summary->grid;
    query->search.limit = summary->line_limit;
    query->search.backward = true;
    query_start(query, params);
}
