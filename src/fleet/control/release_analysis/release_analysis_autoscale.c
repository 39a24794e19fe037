/* Collects a service's load metrics into one sample per second, and passes the sample to the
 * autoscaler (scale.h) to get an instance count. */
#include "log/log.h"
#include "release_analysis/release_analysis_priv.h"

#define BACKLOG_HOLDS CLK_S(3)
/* how long a query result stays valid; covers a slow query and the pause after it */
#define VALUE_HOLDS CLK_S(60)

static void on_scaling_value(struct advised *advised, const struct search_result *result)
{
    struct release_analysis_count *count = advised->count;
    double sum = 0;
    for (size_t i = 0; result != NULL && i < result->series.count; i++) {
        const struct metric_eval_series *series = &result->series.series[i];
        sum += series->points[series->count - 1].value;
    }
    /* An empty result means zero: for example, no log line contained "order". A NaN result means
     * that the value is unknown. */
    bool is_known = result != NULL && !result->is_partial && !__builtin_isnan(sum);
    count->sample.values[SCALE_QUERY] = sum > 0 ? (sum < 1e15 ? sum : 1e15) : 0;
    count->value_until = is_known ? loop_now(advised_loop(advised)) + VALUE_HOLDS : 0;
}

static void begin_count(struct advised *advised, const struct manifest *manifest,
                        const struct scale_cfg *cfg)
{
    struct release_analysis_count *count = mem_alloc(sizeof(*count));
    count->scaler = scaler_new(cfg);
    buf_init(&count->queue, MANIFEST_QUERY_MAX);
    buf_init(&count->reason, RELEASE_ANALYSIS_REASON_MAX);
    release_analysis_query_init(&count->query, advised, on_scaling_value);
    CHECK_OK(buf_append(&count->queue, manifest->scale.on.queue));
    CHECK_OK(buf_append(&count->query.text, manifest->scale.on.query));
    advised->count = count;
}

void release_analysis_count_end(struct advised *advised)
{
    struct release_analysis_count *count = advised->count;
    if (count != NULL) {
        scaler_free(count->scaler);
        release_analysis_query_end(&count->query);
        buf_done(&count->queue);
        buf_done(&count->reason);
        mem_free(count->loads);
        mem_free(count);
        advised->count = NULL;
    }
}

void release_analysis_count_give(struct advised *advised, const struct rollout_subject *subject,
                                 struct rollout_advice *ret_advice)
{
    const struct manifest *manifest = subject->leading;
    if (manifest->scale.min == manifest->scale.max || subject->service->pinned) {
        release_analysis_count_end(advised);
        return;
    }
    const struct scale_cfg cfg = scale_cfg_of(manifest);
    struct release_analysis_count *count = advised->count;
    if (count == NULL || !bytes_eq(buf_bytes(&count->queue), manifest->scale.on.queue) ||
        !bytes_eq(buf_bytes(&count->query.text), manifest->scale.on.query) ||
        !scaler_adjust(count->scaler, &cfg)) {
        release_analysis_count_end(advised);
        begin_count(advised, manifest, &cfg);
        count = advised->count;
    }
    if (count->sample.count != subject->deployment->count) {
        /* the recommendation was applied, or refers to an outdated count */
        buf_clear(&count->reason);
    }
    count->sample.count = subject->deployment->count;
    count->sample.ready = subject->ready;
    count->sample.failing = subject->failing;
    ret_advice->has_count = count->reason.len > 0;
    ret_advice->count = count->wants;
    ret_advice->count_reason = buf_bytes(&count->reason);
}

/* ---- signals --------------------------------------------------------------------------------- */

void release_analysis_count_add(struct advised *advised, raft_node_id node,
                                const struct counts_load *load)
{
    struct release_analysis_count *count = advised->count;
    if (count == NULL) {
        return;
    }
    uint32_t at = 0;
    while (at < count->load_count && count->loads[at].node != node) {
        at++;
    }
    if (at == count->load_count) {
        count->loads = mem_resize(count->loads, ++count->load_count * sizeof(*count->loads));
        count->loads[at] = (struct release_analysis_load){.node = node};
    }
    counts_add_load(&count->loads[at].sum, load);
    count->sample.has_work |= load->requests > 0 || load->in_flight > 0 || load->busy_us > 0;
}

void release_analysis_count_wake(struct advised *advised)
{
    struct release_analysis_count *count = advised->count;
    if (count != NULL && count->sample.count == 0 && count->reason.len == 0) {
        CHECK_OK(
            buf_append(&count->reason, BYTES_LITERAL("scaled up 0 -> 1 (a request is waiting)")));
        count->wants = 1;
        advised_has_changed(advised);
    }
}

void release_analysis_count_backlog(struct advised *advised, const struct backlog_counts *backlog)
{
    struct release_analysis_count *count = advised->count;
    if (count == NULL || backlog == NULL) {
        return;
    }
    const struct backlog_counts *old = &count->backlog;
    const clk_ns now = loop_now(advised_loop(advised));
    const uint64_t came = backlog->delivered + backlog->waiting;
    const uint64_t went = backlog->delivered - backlog->in_flight;
    count->sample.waits = false;
    if (count->backlog_at > 0 && now - count->backlog_at < BACKLOG_HOLDS) {
        const uint64_t had_come = old->delivered + old->waiting;
        const uint64_t had_gone = old->delivered - old->in_flight;
        count->sample.arrived += came > had_come ? came - had_come : 0;
        count->sample.done += went > had_gone ? went - had_gone : 0;
        /* Count only messages that were already there at the last poll: a new message waits briefly
         * even if the consumers are idle. */
        count->sample.waits = backlog->waiting > 0 && backlog->delivered < had_come;
    }
    count->sample.values[SCALE_QUEUE] = (double)(backlog->waiting + backlog->in_flight);
    count->backlog = *backlog;
    count->backlog_at = now;
}

static void ask_for_backlog(struct advised *advised)
{
    struct release_analysis_count *count = advised->count;
    const struct bytes queue = buf_bytes(&count->queue);
    bool lacks =
        backlog_request(advised->advice->cfg.backlogs, advised->name, queue) == ERR_NOT_FOUND;
    if (lacks && !count->lacks_queue) {
        log_event(LOG_SIGNAL_UNREADABLE, "service=%.*s queue=%.*s reason=%s",
                  BYTES_PRINT(advised->name), BYTES_PRINT(queue), "the stream does not exist");
    }
    count->lacks_queue = lacks;
}

static void rate_load(struct release_analysis_load *load, clk_ns span)
{
    const double span_us = (double)span / 1e3;
    *load = (struct release_analysis_load){.node = load->node,
                                           .in_flight = (double)load->sum.busy_us / span_us,
                                           .rps = (double)load->sum.requests * 1e6 / span_us,
                                           .cores = (double)load->sum.cpu_us / span_us,
                                           .measured = (double)load->sum.measured_us / span_us};
}

/* Sums the load of all nodes into the next sample. Reports are not synchronized with the ticks, so
 * each node's last rates are used until it has reported enough new data. */
static void sum_loads(struct advised *advised)
{
    const struct release_analysis *advice = advised->advice;
    struct release_analysis_count *count = advised->count;
    struct scale_sample *sample = &count->sample;
    double measured = 0.5;
    sample->values[SCALE_IN_FLIGHT] = sample->values[SCALE_RPS] = sample->values[SCALE_CPU] = 0;
    for (uint32_t i = 0; i < count->load_count; i++) {
        struct release_analysis_load *of = &count->loads[i];
        if (release_analysis_span_tells(advice->spans[of->node])) {
            rate_load(of, advice->spans[of->node]);
        }
        if (load_report_is_current(advice->cfg.gauges, of->node)) {
            sample->values[SCALE_IN_FLIGHT] += of->in_flight;
            sample->values[SCALE_RPS] += of->rps;
            sample->values[SCALE_CPU] += of->cores;
            measured += of->measured;
        }
    }
    sample->measured = measured < MANIFEST_COUNT_MAX ? (uint32_t)measured : MANIFEST_COUNT_MAX;
    sample->has_work |= sample->values[SCALE_IN_FLIGHT] > 0;
}

void release_analysis_count_tick(struct advised *advised)
{
    struct release_analysis_count *count = advised->count;
    if (count == NULL) {
        return;
    }
    struct scale_sample *sample = &count->sample;
    const clk_ns now = loop_now(advised_loop(advised));
    sum_loads(advised);
    sample->missing[SCALE_IN_FLIGHT] = sample->missing[SCALE_RPS] = !advised->advice->is_whole;
    sample->missing[SCALE_QUEUE] =
        count->backlog_at == 0 || now - count->backlog_at > BACKLOG_HOLDS;
    sample->missing[SCALE_QUERY] = now >= count->value_until;
    if (sample->missing[SCALE_QUEUE]) {
        sample->values[SCALE_QUEUE] = 0;
        sample->waits = false;
    }
    buf_clear(&count->reason);
    count->wants = scaler_step(count->scaler, sample, &count->reason);
    sample->has_work = false;
    sample->arrived = sample->done = 0;
    if (count->reason.len > 0) {
        advised_has_changed(advised);
    }
    if (count->queue.len > 0) {
        ask_for_backlog(advised);
    }
    release_analysis_query_numbers(&count->query);
}
