/* Stores incoming cells as the elements of a series.
 *
 * Elements are appended as they arrive. A full array is sorted and merged, and grows only if that
 * frees too little space. Memory use therefore depends on the number of slices, not of cells.
 * Points cannot be merged, so they are compressed as they arrive. */
#include "logql_promql_eval/metric_eval_priv.h"

#include <stdlib.h>

/* Merges the count, mean and sum of squared deviations of `other` into `to`. Source: Chan, Golub
 * and LeVeque, "Updating formulae and a pairwise algorithm", 1979. */
static void merge_variances(struct series_point_or_aggregate *to,
                            const struct series_point_or_aggregate *other)
{
    double count = to->count + other->count;
    double distance = other->mean - to->mean;
    to->squares += other->squares + distance * distance * to->count * other->count / count;
    to->mean += distance * other->count / count;
    to->count = count;
}

void metric_eval_merge_elements(enum metric_eval_statistic needs,
                                struct series_point_or_aggregate *to,
                                const struct series_point_or_aggregate *other)
{
    switch (needs) {
    case METRIC_EVAL_COUNT:
    case METRIC_EVAL_SUM:
        to->count += other->count;
        compensated_add(&to->total, other->total.sum);
        to->total.rest += other->total.rest;
        break;
    case METRIC_EVAL_VARIANCE:
        merge_variances(to, other);
        break;
    case METRIC_EVAL_MIN:
        to->value = metric_eval_min(to->value, other->value);
        break;
    case METRIC_EVAL_MAX:
        to->value = metric_eval_max(to->value, other->value);
        break;
    case METRIC_EVAL_FIRST:
    case METRIC_EVAL_LAST:
        if ((metric_eval_compare_points(other->time, other->value, to->time, to->value) < 0) ==
            (needs == METRIC_EVAL_FIRST)) {
            to->time = other->time;
            to->value = other->value;
        }
        break;
    case METRIC_EVAL_VALUES:
        to->weight += other->weight;
        break;
    case METRIC_EVAL_POINTS:
        to->value = metric_eval_max(to->value, other->value);
        break;
    }
}

static int compare_elements_by_key(const void *a, const void *b)
{
    const struct series_point_or_aggregate *one = a;
    const struct series_point_or_aggregate *other = b;
    return metric_eval_compare_points(one->key, one->value, other->key, other->value);
}

/* Merges `other` into `to` and returns true, or returns false if the elements must stay separate.
 * Only elements with the same key are merged. Points with the same timestamp are merged for a
 * metric, which has one sample per timestamp, but not for log lines. */
static bool try_merge_element(const struct series_table *leaf, struct series_point_or_aggregate *to,
                              const struct series_point_or_aggregate *other)
{
    enum metric_eval_statistic needs = leaf->leaf.needs;
    if (to->key != other->key ||
        (needs == METRIC_EVAL_VALUES &&
         metric_eval_compare_doubles(to->value, other->value) != 0) ||
        (needs == METRIC_EVAL_POINTS && leaf->expr->dialect == QL_DIALECT_LOGQL)) {
        return false;
    }
    metric_eval_merge_elements(needs, to, other);
    return true;
}

void metric_eval_compact_series(const struct series_table *leaf,
                                struct selector_series_data *series)
{
    struct series_point_or_aggregate *elements = series->elements;
    uint32_t sorted = 1;
    while (sorted < series->count &&
           compare_elements_by_key(&elements[sorted - 1], &elements[sorted]) <= 0) {
        sorted++;
    }
    if (sorted < series->count) {
        qsort(elements, series->count, sizeof(*elements), compare_elements_by_key);
    }
    uint32_t kept = 0;
    for (uint32_t i = 0; i < series->count; i++) {
        if (kept == 0 || !try_merge_element(leaf, &elements[kept - 1], &elements[i])) {
            elements[kept++] = elements[i];
        }
    }
    series->count = kept;
}

/* Converts a cell to an element. Returns false if the slice or the cell is not valid for this
 * leaf. */
static bool element_from_slice_aggregate(const struct metric_eval_range_selector *leaf,
                                         int64_t slice, const struct time_slice_aggregate *cell,
                                         struct series_point_or_aggregate *ret_element)
{
    struct series_point_or_aggregate element = {.key = slice, .count = (double)cell->count};
    switch ((enum metric_eval_statistic)leaf->needs) {
    case METRIC_EVAL_COUNT:
        element.total.sum = element.count;
        break;
    case METRIC_EVAL_SUM:
        element.total = (struct compensated_sum){cell->sum * leaf->scale, cell->rest * leaf->scale};
        break;
    case METRIC_EVAL_VARIANCE:
        element.mean = slice_aggregate_mean(cell);
        element.squares = cell->squares;
        break;
    case METRIC_EVAL_MIN:
        element.value = cell->min;
        break;
    case METRIC_EVAL_MAX:
        element.value = cell->max;
        break;
    case METRIC_EVAL_FIRST:
        element.value = cell->first;
        element.time = cell->first_time;
        break;
    case METRIC_EVAL_LAST:
        element.value = cell->last;
        element.time = cell->last_time;
        break;
    case METRIC_EVAL_VALUES:
        element.key = metric_eval_time_slice(leaf, cell->last_time);
        element.value = cell->last;
        element.weight = 1;
        break;
    case METRIC_EVAL_POINTS:
        element.key = cell->last_time;
        element.value = cell->last;
        break;
    }
    *ret_element = element;
    if (leaf->needs >= METRIC_EVAL_VALUES) {
        return slice == METRIC_EVAL_OWN_CELL && cell->count == 1 &&
               metric_eval_time_slice(leaf, cell->last_time) >= 0;
    }
    return slice > 0 && slice < 2 * leaf->steps && cell->count > 0;
}

static bool series_has_label_set(const struct map_node *node, const void *set)
{
    return CONTAINER_OF_CONST(node, struct selector_series_data, node)->set == set;
}

void metric_eval_resize_series(struct metric_evaluation *evaluation,
                               struct selector_series_data *series, size_t capacity)
{
    const size_t size = sizeof(*series->elements);
    series->elements = metric_eval_resize_array(evaluation, series->elements,
                                                series->capacity * size, capacity * size);
    series->capacity = (uint32_t)capacity;
}

/* Finds or creates the leaf's data for the series `labels`. A new series has capacity for one
 * element. */
static enum err find_or_add_series(struct metric_evaluation *evaluation, struct series_table *leaf,
                                   struct bytes labels, struct selector_series_data **ret_series)
{
    struct interned_labels *set = metric_eval_find_labels(evaluation, labels);
    struct map_node *node =
        set != NULL ? map_find(&leaf->by_set, set->node.hash, series_has_label_set, set) : NULL;
    if (node != NULL) {
        *ret_series = CONTAINER_OF(node, struct selector_series_data, node);
        return ERR_OK;
    }
    if (!metric_eval_is_label_set(labels)) {
        return ERR_BAD_INPUT;
    }
    const bool has_pack = leaf->leaf.needs == METRIC_EVAL_POINTS;
    set = set != NULL ? set : metric_eval_intern_labels(evaluation, labels);
    struct compressed_points *pack = has_pack ? metric_eval_alloc(evaluation, sizeof(*pack)) : NULL;
    struct selector_series_data *series = metric_eval_alloc(evaluation, sizeof(*series));
    if (series == NULL) {
        return evaluation->err;
    }
    series->set = set;
    series->pack = pack;
    metric_eval_resize_series(evaluation, series, 1);
    map_insert(&leaf->by_set, &series->node, series->set->node.hash);
    *ret_series = series;
    return ERR_OK;
}

/* Makes space for another element by merging elements or growing the array. Returns false if the
 * memory limit does not allow it. */
static bool reserve_element(struct metric_evaluation *evaluation, const struct series_table *leaf,
                            struct selector_series_data *series)
{
    const size_t size = sizeof(*series->elements);
    metric_eval_compact_series(leaf, series);
    size_t capacity = (size_t)series->count + series->count / 2 + 1;
    if (series->count < series->capacity - series->capacity / 4) {
        return true;
    }
    if (!metric_eval_check_memory(evaluation, (capacity - series->capacity) * size)) {
        return false;
    }
    metric_eval_resize_series(evaluation, series, capacity);
    return true;
}

enum err metric_eval_add_slice_to_leaf(struct metric_evaluation *evaluation, size_t leaf,
                                       struct bytes series, int64_t slice,
                                       const struct time_slice_aggregate *cell)
{
    CHECK(!evaluation->is_closed);
    return leaf < evaluation->leaf_count
               ? metric_eval_add_slice_to_table(evaluation, evaluation->leaves[leaf], series, slice,
                                                cell)
               : ERR_BAD_INPUT;
}

enum err metric_eval_add_slice_to_table(struct metric_evaluation *evaluation,
                                        struct series_table *table, struct bytes series,
                                        int64_t slice, const struct time_slice_aggregate *cell)
{
    struct series_point_or_aggregate element;
    if (!element_from_slice_aggregate(&table->leaf, slice, cell, &element)) {
        return ERR_BAD_INPUT;
    }
    TRY(evaluation->err);
    if (table->last_put == NULL || !bytes_eq(table->last_put->set->labels, series)) {
        TRY(find_or_add_series(evaluation, table, series, &table->last_put));
    }
    struct selector_series_data *data = table->last_put;
    if (data->pack != NULL) {
        if (metric_eval_check_memory(evaluation, metric_eval_pack_extra_bytes_needed(data->pack))) {
            metric_eval_pack_point(evaluation, data->pack,
                                   (struct metric_eval_point){element.key, element.value});
        }
        return evaluation->err;
    }
    if (data->count > 0 && try_merge_element(table, &data->elements[data->count - 1], &element)) {
        return ERR_OK;
    }
    if (data->count == data->capacity && !reserve_element(evaluation, table, data)) {
        return evaluation->err;
    }
    data->elements[data->count++] = element;
    return ERR_OK;
}
