/* Evaluates PromQL subqueries, such as max_over_time(rate(x[5m])[1h:1m]).
 *
 * The steps of a subquery are multiples of its interval since 1970, so all windows of the range
 * function around it share them, and each step is computed once.
 *
 * Source: the Prometheus manual, "Querying basics", and its test scripts. */
#include "logql_promql_eval/metric_eval_priv.h"

/* The limit on steps times selected series, summed over all subqueries of a query. */
#define SUBQUERY_WORK_MAX UINT64_C(50000000)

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
        slice_aggregate_add_value(&cell, now, vector.at[i].value);
        if (metric_eval_add_slice_to_table(evaluation, table, vector.at[i].set->labels, slice,
                                           &cell) != ERR_OK) {
            evaluation->err = err_note_set(&evaluation->note, ERR_FULL,
                                           "a subquery produces too many values: aggregate inside "
                                           "it, or use a longer step after the colon");
        }
    }
}

static uint64_t estimate_subquery_series_count(const struct metric_evaluation *evaluation,
                                               const struct subquery *subquery)
{
    uint64_t count = 1;
    for (size_t i = subquery->first_leaf; i < subquery->end_leaf; i++) {
        count += evaluation->leaves[i].by_set.count;
    }
    return count;
}

void metric_eval_run_subqueries(struct metric_evaluation *evaluation)
{
    uint64_t work = 0;
    for (size_t i = 0; i < evaluation->subquery_count; i++) {
        metric_eval_set_step_times(evaluation, evaluation->subqueries[i].grid);
        work += (uint64_t)evaluation->steps *
                estimate_subquery_series_count(evaluation, &evaluation->subqueries[i]);
    }
    if (work > SUBQUERY_WORK_MAX && evaluation->err == ERR_OK) {
        evaluation->err = err_note_set(&evaluation->note, ERR_FULL,
                                       "the subqueries have too many steps for so many series: "
                                       "select fewer series, or use a longer step after the colon");
    }
    for (size_t i = 0; i < evaluation->subquery_count; i++) {
        struct series_table *table = &evaluation->subqueries[i].table;
        metric_eval_set_step_times(evaluation, evaluation->subqueries[i].grid);
        for (; evaluation->step < evaluation->steps && evaluation->err == ERR_OK;
             evaluation->step++) {
            store_subquery_step(evaluation, table,
                                metric_eval_evaluate_step(evaluation, table->expr->input));
        }
        metric_eval_prepare_leaf(evaluation, table);
    }
    metric_eval_set_step_times(evaluation, evaluation->whole_grid);
}
