/* Runs the queries of a trace lookup one after the other, and sends its response.
 *
 *   search --> a worker passes the result to the lookup --> the next search, or the response
 *
 * Between searches, the lookup's memory counts toward the budget for responses. */
#include "jobs/jobs.h"
#include "node/node_ext.h"
#include "telemetry_http/response.h"
#include "traces_api/traces_api_priv.h"

/* State of one request. Allocated by web_op_new. */
struct trace_run {
    struct web_op op; /* must be the first member */
    struct telemetry_frontend *frontend;
    struct search search;
    clk_ns deadline;
    size_t held; /* bytes taken from the budget */

    /* The worker thread owns the following fields while `result` is set. */
    const struct search_result *result;
    struct job job;
    struct trace_lookup *reading;
    struct trace_query query;
    bool has_query;
    bool is_partial;
    struct buf text;
    enum err err;
    struct err_note note;
};

static void take_trace_rows(struct trace_lookup *reading, const struct search_result *result)
{
    for (size_t i = 0; i < result->line_count; i++) {
        const struct search_line *line = &result->lines[i];
        trace_lookup_add_row(reading, &(struct trace_result_row){.labels = line->stream,
                                                                 .time = line->time,
                                                                 .text = line->text,
                                                                 .metadata = line->metadata});
    }
    for (size_t i = 0; i < result->tally_count; i++) {
        trace_lookup_add_row(reading, &(struct trace_result_row){.labels = result->tallies[i].key});
    }
    for (size_t i = 0; result->has_series && i < result->series.count; i++) {
        const struct metric_eval_series *series = &result->series.series[i];
        trace_lookup_add_row(reading, &(struct trace_result_row){.labels = series->labels,
                                                                 .value = series->points[0].value});
    }
    for (size_t i = 0; i < result->warning_count; i++) {
        trace_lookup_warn(reading, result->warnings[i]);
    }
}

static void advance_reading(struct trace_run *run)
{
    run->has_query = trace_lookup_next_query(run->reading, &run->query);
    if (!run->has_query) {
        run->err = trace_lookup_write_json(run->reading, run->is_partial, &run->text, &run->note);
    }
}

static void take_trace_result(struct job *job)
{
    struct trace_run *run = CONTAINER_OF(job, struct trace_run, job);
    take_trace_rows(run->reading, run->result);
    run->is_partial |= run->result->is_partial;
    advance_reading(run);
}

static void release_reading(struct trace_run *run)
{
    search_cancel(&run->search);
    trace_lookup_free(run->reading);
    telemetry_budget_release(run->frontend->responses, run->held);
}

static void refuse_trace_run(struct trace_run *run, enum err err, const char *why)
{
    struct err_note note; /* `why` may belong to the search */
    (void)err_note_set(&note, err, "%s", why);
    web_op_end(&run->op);
    release_reading(run);
    buf_done(&run->text);
    telemetry_reject_query(run->op.frontend, run->op.request, err, note.text);
}

static void search_for_reading(struct trace_run *run)
{
    const struct trace_query *query = &run->query;
    const bool of_samples = query->kind == TRACE_QUERY_SAMPLES;
    const size_t memory = trace_lookup_memory_used(run->reading);
    const size_t more = memory > run->held ? memory - run->held : 0;
    if (!telemetry_budget_reserve(run->frontend->responses, run->held, more)) {
        refuse_trace_run(run, ERR_FULL, "too many traces are being read: try again");
        return;
    }
    run->held += more;
    struct search *search = &run->search;
    search->kind = query->kind == TRACE_QUERY_STREAMS ? SEARCH_STREAMS : SEARCH_QUERY;
    search->dialect = of_samples ? QL_DIALECT_PROMQL : QL_DIALECT_LOGQL;
    search->grid = of_samples ? (struct metric_eval_grid){query->end, query->end, TELEMETRY_SECOND}
                              : (struct metric_eval_grid){query->start, query->end, 0};
    search->limit = query->limit;
    search->backward = query->backward;
    /* Each query gets a second at least, so that a slow one does not empty the later ones. */
    const clk_ns now = loop_clock();
    search->time = max_u64(run->deadline, now + CLK_S(1)) - now;
    if (search_start(run->frontend->cfg->searches, run->op.frontend->web->edge, search) != ERR_OK) {
        refuse_trace_run(run, ERR_FULL, "too many queries are in progress: try again");
    }
}

static void continue_trace_run(struct trace_run *run)
{
    if (run->has_query) {
        search_for_reading(run);
    } else if (run->err != ERR_OK) {
        refuse_trace_run(run, run->err, run->note.text);
    } else {
        web_op_end(&run->op);
        release_reading(run);
        telemetry_respond_json(run->frontend, run->op.request, &run->text, run->is_partial);
    }
}

static void on_trace_result_taken(struct job *job)
{
    struct trace_run *run = CONTAINER_OF(job, struct trace_run, job);
    search_cancel(&run->search);
    run->result = NULL;
    run->op.for_client_only = true;
    continue_trace_run(run);
}

static void on_trace_rows_found(struct search *search, enum err err,
                                const struct search_result *result, const char *why)
{
    struct trace_run *run = CONTAINER_OF(search, struct trace_run, search);
    if (err != ERR_OK) {
        refuse_trace_run(run, err, why);
        return;
    }
    run->result = result;
    /* A cancellation would make the edge thread wait for the worker. */
    run->op.for_client_only = false;
    run->job =
        (struct job){.work = take_trace_result, .done = on_trace_result_taken, .rank = JOB_WEB};
    if (jobs_run(node_jobs(run->op.frontend->web->edge), &run->job) != ERR_OK) {
        refuse_trace_run(run, ERR_FULL, "too many responses are being written: try again");
    }
}

static void cancel_trace_run(struct web_op *op)
{
    struct trace_run *run = CONTAINER_OF(op, struct trace_run, op);
    if (run->result != NULL) {
        jobs_stop(&run->job);
    }
    release_reading(run);
    buf_done(&run->text);
}

void loki_read_traces(const struct web_ask *ask, struct telemetry_params *params,
                      const struct trace_request *request)
{
    const clk_ns timeout =
        (clk_ns)telemetry_param_duration(params, "timeout", 20 * TELEMETRY_SECOND);
    if (params->err != ERR_OK) {
        telemetry_reject_query(ask->frontend, ask->http, params->err, params->note.text);
        return;
    }
    struct trace_run *run = web_op_new(ask->frontend, ask->http, sizeof(*run));
    if (run == NULL) {
        return;
    }
    run->frontend = telemetry_frontend_of(ask);
    run->deadline = loop_clock() + timeout;
    run->search = (struct search){.texts = &run->query.text,
                                  .text_count = 1,
                                  .keeps_result = true,
                                  .done = on_trace_rows_found};
    run->reading = trace_lookup_new(request);
    run->op.cancel = cancel_trace_run;
    run->op.for_client_only = true;
    buf_init(&run->text, TELEMETRY_RESPONSE_MAX);
    web_op_begin(&run->op);
    advance_reading(run);
    continue_trace_run(run);
}
