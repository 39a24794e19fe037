/* Adds the native histograms in rows to the output of a table. The sums of a group are kept beside
 * its accumulators of floats, and the two meet only in the group's result. */
#include "logql_promql_eval/metric_eval_priv.h"

static bool sum_has_key(const struct map_node *node, const void *context)
{
    const struct histogram_sum *sum = CONTAINER_OF_CONST(node, struct histogram_sum, node);
    const struct histogram_sum *key = context;
    return sum->set == key->set && sum->step == key->step;
}

static uint64_t hash_of_key(const struct histogram_sum *key)
{
    return hash_u64(key->set->node.hash + key->step);
}

static struct histogram_sum *find_sum(const struct series_table *table,
                                      const struct histogram_sum *key)
{
    struct map_node *node = map_find(&table->histogram_sums, hash_of_key(key), sum_has_key, key);
    return node != NULL ? CONTAINER_OF(node, struct histogram_sum, node) : NULL;
}

/* Adds `term`, the sum of `key->count` histograms. NULL stands for incompatible histograms. */
static void add_to_sum(struct metric_evaluation *evaluation, struct series_table *table,
                       const struct histogram_sum *key, const struct native_histogram *term)
{
    struct histogram_sum *sum = find_sum(table, key);
    if (sum == NULL) {
        sum = metric_eval_alloc(evaluation, sizeof(*sum));
        if (sum == NULL) {
            return;
        }
        *sum = (struct histogram_sum){.set = key->set, .step = key->step};
        map_insert(&table->histogram_sums, &sum->node, hash_of_key(key));
    }
    const size_t old_bytes = sum->total.storage.cap;
    if (term == NULL || sum->is_incompatible) {
        sum->is_incompatible = true;
    } else if (sum->count == 0) {
        histogram_copy(&sum->total, term);
    } else {
        sum->is_incompatible = !metric_eval_add_histogram(evaluation, &sum->total, term, 1);
    }
    sum->count += key->count;
    evaluation->arrays_bytes += sum->total.storage.cap - old_bytes;
    (void)metric_eval_check_memory(evaluation, 0);
}

void metric_eval_merge_histogram_sum(struct metric_evaluation *evaluation,
                                     struct series_table *table, const struct histogram_sum *key,
                                     struct bytes text)
{
    add_to_sum(evaluation, table, key,
               text.len > 0
                   ? metric_eval_load_histogram_text(evaluation, text, &evaluation->histograms.left)
                   : NULL);
}

static double scale_of_terms(const struct series_table *table)
{
    return table->aggregate->aggregation == QL_AGGREGATE_AVG ? METRIC_EVAL_MEAN_SCALE : 1;
}

/* Returns what remains in the row of the histogram `handle` at `key->step`. */
static double route_histogram(struct metric_evaluation *evaluation, struct series_table *table,
                              const struct histogram_sum *key, double handle)
{
    if (table->aggregate == NULL) {
        return metric_eval_keep_value(evaluation, handle);
    }
    const enum ql_aggregation aggregation = table->aggregate->aggregation;
    if (aggregation == QL_AGGREGATE_SUM || aggregation == QL_AGGREGATE_AVG) {
        struct native_histogram *term =
            metric_eval_load_histogram(evaluation, handle, &evaluation->histograms.left);
        histogram_scale(term, scale_of_terms(table), 1);
        add_to_sum(evaluation, table, key, term);
    } else if (metric_eval_only_counts(aggregation)) {
        return handle;
    } else {
        metric_eval_annotate(evaluation, METRIC_EVAL_INFO_HISTOGRAM_IGNORED);
    }
    return row_no_value();
}

void metric_eval_route_histograms(struct metric_evaluation *evaluation, struct series_table *table,
                                  struct series_row *row)
{
    for (uint32_t i = 0; i < row->count && evaluation->err == ERR_OK; i++) {
        if (metric_eval_is_histogram(row->values[i])) {
            const struct histogram_sum key = {.set = row->set, .step = row->first + i, .count = 1};
            row->values[i] = route_histogram(evaluation, table, &key, row->values[i]);
        }
    }
}

void metric_eval_finish_histogram_sums(struct metric_evaluation *evaluation,
                                       struct series_table *table, struct series_row row)
{
    for (uint32_t i = 0; table->histogram_sums.count > 0 && i < row.count; i++) {
        struct histogram_sum *sum =
            find_sum(table, &(struct histogram_sum){.set = row.set, .step = row.first + i});
        if (sum == NULL) {
            continue;
        }
        if (row_has_value(&row, i)) {
            metric_eval_annotate(evaluation, METRIC_EVAL_WARN_FLOATS_AND_HISTOGRAMS);
            row.values[i] = row_no_value();
        } else if (!sum->is_incompatible) {
            if (table->aggregate->aggregation == QL_AGGREGATE_AVG) {
                histogram_scale(&sum->total.data, 1, (double)sum->count * scale_of_terms(table));
            }
            metric_eval_release_histograms(evaluation);
            row.values[i] = metric_eval_keep_value(
                evaluation, metric_eval_new_histogram(evaluation, &sum->total.data));
        }
        evaluation->arrays_bytes -= sum->total.storage.cap;
        histogram_done(&sum->total);
    }
}

void metric_eval_free_histogram_sums(struct series_table *table)
{
    MAP_FOREACH (node, &table->histogram_sums) {
        histogram_done(&CONTAINER_OF(node, struct histogram_sum, node)->total);
    }
    map_done(&table->histogram_sums);
}
