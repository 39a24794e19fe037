/* Evaluates PromQL subqueries, such as max_over_time(rate(x[5m])[1h:1m]).
 *
 * The steps of a subquery are multiples of its interval since 1970, so all windows of the range
 * function around it share them, and each step is computed once.
 *
 * Source: the Prometheus manual, "Querying basics", and its test scripts. */
#include "logql_promql_eval/metric_eval_priv.h"

enum err metric_eval_subquery_step_times(const struct metric_eval_range_selector *leaf,
                                         int64_t interval, struct metric_eval_step_times *ret_grid,
                                         struct err_note *note)
{
    const int64_t rest = leaf->from % interval;
    const int64_t wait = rest <= 0 ? -rest : interval - rest;
    /* If no step is in range, one step is computed anyway, and its result is dropped. */
    if (wait > leaf->to - leaf->from) {
        *ret_grid = (struct metric_eval_step_times){leaf->to, leaf->to, interval};
        return ERR_OK;
    }
    *ret_grid = (struct metric_eval_step_times){leaf->from + wait, leaf->to, interval};
    if ((ret_grid->end - ret_grid->start) / interval >= METRIC_EVAL_SUBQUERY_STEPS_MAX) {
        return err_note_set(note, ERR_TOO_LARGE,
                            "a subquery can have at most %d steps: use a longer step after the "
                            "colon, or a shorter time range",
                            METRIC_EVAL_SUBQUERY_STEPS_MAX);
    }
    return ERR_OK;
}

static void store_subquery_step(struct metric_evaluation *evaluation, struct series_table *table,
                                struct instant_vector vector)
{
    const int64_t now = metric_eval_step_time(evaluation);
    const int64_t slice =
        now % table->expr->interval == 0 ? metric_eval_slice_for_aggregate(&table->leaf, now) : -1;
    for (size_t i = 0; slice != -1 && i < vector.count && evaluation->err == ERR_OK; i++) {
        struct time_slice_aggregate cell = {0};
        slice_aggregate_add_value(&cell, now,
                                  metric_eval_keep_value(evaluation, vector.at[i].value));
        const enum err err = metric_eval_add_slice_to_table(evaluation, table,
                                                            vector.at[i].set->labels, slice, &cell);
        CHECK(err == evaluation->err);
    }
}

void metric_eval_run_subquery(struct metric_evaluation *evaluation, struct series_table *table)
{
    if (metric_eval_has_histograms(&evaluation->histograms)) {
        table->leaf.needs = METRIC_EVAL_POINTS; /* a cell can aggregate only floats */
    }
    metric_eval_set_step_times(evaluation, table->subquery_grid);
    /* Any subquery must have space for one row, which bounds the work for a small memory limit. */
    (void)metric_eval_check_memory(evaluation, (size_t)evaluation->steps * sizeof(double));
    for (; evaluation->step < evaluation->steps && evaluation->err == ERR_OK; evaluation->step++) {
        store_subquery_step(evaluation, table,
                            metric_eval_evaluate_step(evaluation, table->expr->input));
    }
}
