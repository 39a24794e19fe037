/* Runs the queries of a trace lookup one after the other, and sends its response.
 *
 *   search --> a worker passes the result to the lookup --> the next search, or the response
 *
 * Between searches, the lookup's memory counts toward the budget for responses. */
#include "jobs/jobs.h"
#include "node/node_ext.h"
#include "telemetry_http/response.h"
#include "telemetry_http/scope.h"
#include "traces_api/traces_api_priv.h"

/* State of one request. Allocated by web_op_new. */
struct trace_lookup_op {
    struct web_op op; /* must be the first member */
    struct telemetry_frontend *frontend;
    struct telemetry_scope scope;
    struct search search;
    clk_ns deadline;
    size_t held; /* bytes taken from the budget */

    /* The worker thread owns the following fields while `result` is set. */
    const struct search_result *result;
    struct job job;
    struct trace_lookup *lookup;
    struct trace_log_store_query query;
    bool has_query;
    bool is_partial;
    struct buf text;
    enum err err;
    struct err_note note;
};

static void add_search_result_rows(struct trace_lookup *lookup, const struct search_result *result)
{
    for (size_t i = 0; i < result->line_count; i++) {
        const struct search_line *line = &result->lines[i];
        trace_lookup_add_query_result(lookup,
                                      &(struct trace_result_row){.labels = line->stream,
                                                                 .time = line->time,
                                                                 .text = line->text,
                                                                 .metadata = line->metadata});
    }
    for (size_t i = 0; i < result->tally_count; i++) {
        trace_lookup_add_query_result(lookup,
                                      &(struct trace_result_row){.labels = result->tallies[i].key});
    }
    for (size_t i = 0; result->has_series && i < result->series.count; i++) {
        const struct metric_eval_series *series = &result->series.series[i];
        trace_lookup_add_query_result(
            lookup,
            &(struct trace_result_row){.labels = series->labels, .value = series->points[0].value});
    }
    for (size_t i = 0; i < result->warning_count; i++) {
        trace_lookup_warn(lookup, result->warnings[i]);
    }
}

static void build_next_query_or_response(struct trace_lookup_op *lookup_op)
{
    lookup_op->has_query = trace_lookup_next_query(lookup_op->lookup, &lookup_op->query);
    if (!lookup_op->has_query) {
        lookup_op->err = trace_lookup_write_json(lookup_op->lookup, lookup_op->is_partial,
                                                 &lookup_op->text, &lookup_op->note);
    }
}

static void process_search_result_job(struct job *job)
{
    struct trace_lookup_op *lookup_op = CONTAINER_OF(job, struct trace_lookup_op, job);
    add_search_result_rows(lookup_op->lookup, lookup_op->result);
    lookup_op->is_partial |= lookup_op->result->is_partial;
    build_next_query_or_response(lookup_op);
}

static void free_trace_lookup(struct trace_lookup_op *lookup_op)
{
    search_cancel(&lookup_op->search);
    trace_lookup_free(lookup_op->lookup);
    telemetry_scope_done(&lookup_op->scope);
    telemetry_budget_release(lookup_op->frontend->responses, lookup_op->held);
}

static void fail_trace_lookup(struct trace_lookup_op *lookup_op, enum err err, const char *why)
{
    struct err_note note; /* `why` may belong to the search */
    (void)err_note_set(&note, err, "%s", why);
    web_op_end(&lookup_op->op);
    free_trace_lookup(lookup_op);
    buf_done(&lookup_op->text);
    telemetry_reject_query(lookup_op->op.frontend, lookup_op->op.request, err, note.text);
}

static void start_next_search(struct trace_lookup_op *lookup_op)
{
    const struct trace_log_store_query *query = &lookup_op->query;
    const bool of_samples = query->kind == TRACE_QUERY_SAMPLES;
    const size_t memory = trace_lookup_memory_used(lookup_op->lookup);
    const size_t more = memory > lookup_op->held ? memory - lookup_op->held : 0;
    if (!telemetry_budget_reserve(lookup_op->frontend->responses, lookup_op->held, more)) {
        fail_trace_lookup(lookup_op, ERR_FULL, "too many traces are being read: try again");
        return;
    }
    lookup_op->held += more;
    struct search *search = &lookup_op->search;
    search->kind = query->kind == TRACE_QUERY_STREAMS ? SEARCH_STREAMS : SEARCH_QUERY;
    search->dialect = of_samples ? QL_DIALECT_PROMQL : QL_DIALECT_LOGQL;
    search->grid = of_samples
                       ? (struct metric_eval_step_times){query->end, query->end, TELEMETRY_SECOND}
                       : (struct metric_eval_step_times){query->start, query->end, 0};
    search->limit = query->limit;
    search->backward = query->backward;
    /* Each query gets a second at least, so that a slow one does not empty the later ones. */
    const clk_ns now = loop_clock();
    search->time = max_u64(lookup_op->deadline, now + CLK_S(1)) - now;
    const enum err err = telemetry_scope_confine(&lookup_op->scope, search->kind, search->dialect,
                                                 &lookup_op->query.text, &lookup_op->note);
    if (err != ERR_OK) {
        fail_trace_lookup(lookup_op, err, lookup_op->note.text);
    } else if (search_start(lookup_op->frontend->cfg->searches, lookup_op->op.frontend->web->edge,
                            search) != ERR_OK) {
        fail_trace_lookup(lookup_op, ERR_FULL, "too many queries are in progress: try again");
    }
}

static void continue_trace_lookup(struct trace_lookup_op *lookup_op)
{
    if (lookup_op->has_query) {
        start_next_search(lookup_op);
    } else if (lookup_op->err != ERR_OK) {
        fail_trace_lookup(lookup_op, lookup_op->err, lookup_op->note.text);
    } else {
        web_op_end(&lookup_op->op);
        free_trace_lookup(lookup_op);
        telemetry_respond_json(lookup_op->frontend, lookup_op->op.request, &lookup_op->text,
                               lookup_op->is_partial);
    }
}

static void on_search_result_processed(struct job *job)
{
    struct trace_lookup_op *lookup_op = CONTAINER_OF(job, struct trace_lookup_op, job);
    search_cancel(&lookup_op->search);
    lookup_op->result = NULL;
    lookup_op->op.for_client_only = true;
    continue_trace_lookup(lookup_op);
}

static void on_trace_search_done(struct search *search, enum err err,
                                 const struct search_result *result, const char *why)
{
    struct trace_lookup_op *lookup_op = CONTAINER_OF(search, struct trace_lookup_op, search);
    if (err != ERR_OK) {
        fail_trace_lookup(lookup_op, err, why);
        return;
    }
    lookup_op->result = result;
    /* A cancellation would make the edge thread wait for the worker. */
    lookup_op->op.for_client_only = false;
    lookup_op->job = (struct job){
        .work = process_search_result_job, .done = on_search_result_processed, .rank = JOB_WEB};
    if (jobs_run(node_jobs(lookup_op->op.frontend->web->edge), &lookup_op->job) != ERR_OK) {
        fail_trace_lookup(lookup_op, ERR_FULL, "too many responses are being written: try again");
    }
}

static void cancel_trace_lookup(struct web_op *op)
{
    struct trace_lookup_op *lookup_op = CONTAINER_OF(op, struct trace_lookup_op, op);
    if (lookup_op->result != NULL) {
        jobs_stop(&lookup_op->job);
    }
    free_trace_lookup(lookup_op);
    buf_done(&lookup_op->text);
}

void traces_api_start_lookup(const struct web_ask *web_request,
                             struct telemetry_param_parser *params,
                             const struct trace_request *request)
{
    const clk_ns timeout =
        (clk_ns)telemetry_param_duration(params, "timeout", 20 * TELEMETRY_SECOND);
    if (params->err != ERR_OK) {
        telemetry_reject_query(web_request->frontend, web_request->http, params->err,
                               params->note.text);
        return;
    }
    struct trace_lookup_op *lookup_op =
        web_op_new(web_request->frontend, web_request->http, sizeof(*lookup_op));
    if (lookup_op == NULL) {
        return;
    }
    lookup_op->frontend = telemetry_frontend_of(web_request);
    telemetry_scope_init(&lookup_op->scope, web_request);
    lookup_op->deadline = loop_clock() + timeout;
    lookup_op->search = (struct search){.texts = &lookup_op->query.text,
                                        .text_count = 1,
                                        .keeps_result = true,
                                        .done = on_trace_search_done};
    lookup_op->lookup = trace_lookup_new(request);
    lookup_op->op.cancel = cancel_trace_lookup;
    lookup_op->op.for_client_only = true;
    buf_init(&lookup_op->text, TELEMETRY_RESPONSE_MAX);
    web_op_begin(&lookup_op->op);
    build_next_query_or_response(lookup_op);
    continue_trace_lookup(lookup_op);
}
