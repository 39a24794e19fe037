/* Keeps the output of a table: stores rows, or adds them to the groups of an aggregation, and later
 * pushes their values on the stack step by step.
 *
 * Rows and groups cover only the steps at which they have values, so series that exist for a short
 * time take little memory in a long graph. A value that is repeated for many steps is stored once:
 * this is typical of info metrics, and of rare log lines within a long range. */
#include "logql_promql_eval/metric_eval_priv.h"

#include <stdlib.h>

enum {
    REPEATED_STEPS_MIN = 12 /* a row is divided around so many equal values, or steps without one */
};

/* ---- rows ------------------------------------------------------------------------------------ */

static struct series_row part_of_row(struct series_row row, uint32_t from, uint32_t to)
{
    return (struct series_row){row.set, row.first + from, to - from, row.values + from};
}

/* Returns the index of the first value after `from` that differs from the value at `from`. */
static uint32_t end_of_repetition(const struct series_row *row, uint32_t from)
{
    uint32_t to = from + 1;
    while (to < row->count &&
           sample_to_bits(row->values[to]) == sample_to_bits(row->values[from])) {
        to++;
    }
    return to;
}

static struct series_row without_empty_ends(struct series_row row)
{
    while (row.count > 0 && !row_has_value(&row, row.count - 1)) {
        row.count--;
    }
    return row.count > 0 && !row_has_value(&row, 0)
               ? part_of_row(row, end_of_repetition(&row, 0), row.count)
               : row;
}

static void append_row(struct metric_evaluation *evaluation, struct series_table *table,
                       struct series_row row)
{
    row = without_empty_ends(row);
    if (row.count == 0) {
        return;
    }
    struct stored_row stored = {row.set, row.first, row.count, NULL, row.values[0]};
    if (table->row_count == table->row_capacity) {
        const size_t capacity = table->row_count + table->row_count / 2 + 4;
        struct stored_row *rows =
            metric_eval_grow_array(evaluation, table->rows, table->row_capacity * sizeof(stored),
                                   capacity * sizeof(stored));
        if (rows == NULL) {
            return;
        }
        table->rows = rows;
        table->row_capacity = capacity;
    }
    if (end_of_repetition(&row, 0) < row.count) {
        stored.values = metric_eval_grow_array(evaluation, NULL, 0, row.count * sizeof(double));
        if (stored.values == NULL) {
            return;
        }
        memcpy(stored.values, row.values, row.count * sizeof(double));
    }
    table->rows[table->row_count++] = stored;
}

void metric_eval_store_row(struct metric_evaluation *evaluation, struct series_table *table,
                           struct series_row row)
{
    uint32_t stored = 0;
    for (uint32_t from = 0, to = 0; from < row.count; from = to) {
        to = end_of_repetition(&row, from);
        if (to - from >= REPEATED_STEPS_MIN) {
            append_row(evaluation, table, part_of_row(row, stored, from));
            append_row(evaluation, table, part_of_row(row, from, to));
            stored = to;
        }
    }
    append_row(evaluation, table, part_of_row(row, stored, row.count));
}

void metric_eval_free_row(struct metric_evaluation *evaluation, struct stored_row *row)
{
    metric_eval_free_array(evaluation, row->values, row->count * sizeof(double));
    row->values = NULL;
}

/* ---- groups ---------------------------------------------------------------------------------- */

static bool group_has_set(const struct map_node *node, const void *set)
{
    return CONTAINER_OF_CONST(node, struct row_group, node)->set == set;
}

/* Returns NULL if the evaluation has failed. */
static struct row_group *find_or_add_group(struct metric_evaluation *evaluation,
                                           struct series_table *table, struct interned_labels *set)
{
    struct map_node *node = map_find(&table->groups, set->node.hash, group_has_set, set);
    if (node != NULL) {
        return CONTAINER_OF(node, struct row_group, node);
    }
    struct row_group *group = metric_eval_alloc(evaluation, sizeof(*group));
    if (group != NULL) {
        group->set = set;
        *(table->last_group != NULL ? &table->last_group->next : &table->first_group) = group;
        table->last_group = group;
        map_insert(&table->groups, &group->node, set->node.hash);
    }
    return group;
}

/* Extends the group to the steps [first, end). A group that grows gets half of its size in
 * addition, so that growing step by step takes linear time. */
static bool extend_group(struct metric_evaluation *evaluation, struct row_group *group,
                         uint32_t first, uint32_t end, uint32_t steps)
{
    const size_t size = sizeof(*group->states);
    const uint32_t spare = group->count / 2;
    group->first = group->count == 0 ? first : group->first;
    const uint32_t old_end = group->first + group->count;
    first = first >= group->first ? group->first : first > spare ? first - spare : 0;
    end = end <= old_end ? old_end : (uint32_t)min_u64(end + spare, steps);
    struct accumulator *states = metric_eval_grow_array(evaluation, group->states,
                                                        group->count * size, (end - first) * size);
    if (states == NULL) {
        return false;
    }
    memmove(states + (group->first - first), states, group->count * size);
    memset(states, 0, (group->first - first) * size);
    memset(states + (old_end - first), 0, (end - old_end) * size);
    group->states = states;
    group->first = first;
    group->count = end - first;
    return true;
}

struct accumulator *metric_eval_group_states(struct metric_evaluation *evaluation,
                                             struct series_table *table,
                                             struct interned_labels *set, uint32_t first,
                                             uint32_t count)
{
    struct row_group *group = find_or_add_group(evaluation, table, set);
    if (group == NULL ||
        ((first < group->first || first + count > group->first + group->count) &&
         !extend_group(evaluation, group, first, first + count, table->last_stage->steps))) {
        return NULL;
    }
    return group->states + (first - group->first);
}

static void accumulate_row(struct metric_evaluation *evaluation, struct series_table *table,
                           struct interned_labels *group, struct series_row row)
{
    struct accumulator *states =
        metric_eval_group_states(evaluation, table, group, row.first, row.count);
    if (states != NULL) {
        metric_eval_accumulate(table->aggregate->aggregation, states, &row);
    }
}

/* Implements count_values: adds each run of equal values to the group for that value. */
static void count_values_of_row(struct metric_evaluation *evaluation, struct series_table *table,
                                struct interned_labels *group, struct series_row row)
{
    for (uint32_t from = 0, to = 0; from < row.count && evaluation->err == ERR_OK; from = to) {
        const double value = row.values[from];
        to = end_of_repetition(&row, from);
        if (row_has_value(&row, from)) {
            accumulate_row(
                evaluation, table,
                metric_eval_count_values_group(evaluation, table->aggregate, group, value),
                part_of_row(row, from, to));
        }
    }
}

/* ---- topk and bottomk ------------------------------------------------------------------------ */

/* Adds an item to a heap that has fewer than `k` items. */
static void grow_heap(struct metric_evaluation *evaluation, struct accumulator *best, size_t k,
                      struct vector_item item, bool is_descending)
{
    if (best->count == best->heap_capacity) {
        const size_t capacity = min_u64(2 * best->count + 1, k);
        struct vector_item *heap = metric_eval_grow_array(
            evaluation, best->heap, best->heap_capacity * sizeof(item), capacity * sizeof(item));
        if (heap == NULL) {
            return;
        }
        best->heap = heap;
        best->heap_capacity = capacity;
    }
    size_t at = best->count++;
    for (; at > 0 && metric_eval_compare_items(&best->heap[(at - 1) / 2], &item, is_descending) < 0;
         at = (at - 1) / 2) {
        best->heap[at] = best->heap[(at - 1) / 2];
    }
    best->heap[at] = item;
}

static void replace_worst(struct accumulator *best, struct vector_item item, bool is_descending)
{
    struct vector_item *heap = best->heap;
    size_t at = 0;
    for (size_t child = 1; child < best->count; at = child, child = 2 * at + 1) {
        child += child + 1 < best->count &&
                 metric_eval_compare_items(&heap[child], &heap[child + 1], is_descending) < 0;
        if (metric_eval_compare_items(&item, &heap[child], is_descending) >= 0) {
            break;
        }
        heap[at] = heap[child];
    }
    heap[at] = item;
}

/* Keeps the values of the row that are among the best k of their steps so far. The labels are
 * interned only if a value is kept. */
static void keep_best_values(struct metric_evaluation *evaluation, struct series_table *table,
                             struct accumulator *states, struct bytes labels, struct series_row row)
{
    const size_t k = (size_t)table->aggregate->parameters[0]->number;
    const bool is_descending = table->aggregate->aggregation == QL_AGGREGATE_TOPK;
    struct interned_labels candidate = {.labels = labels};
    struct vector_item item = {.set = &candidate};
    for (uint32_t i = 0; i < row.count; i++) {
        const bool is_full = states[i].count == k;
        item.value = row.values[i];
        if (!row_has_value(&row, i) ||
            (is_full && metric_eval_compare_items(&item, states[i].heap, is_descending) >= 0)) {
            continue;
        }
        if (item.set == &candidate) {
            item.set = metric_eval_find_or_intern_labels(evaluation, labels);
        }
        if (is_full) {
            replace_worst(&states[i], item, is_descending);
        } else {
            grow_heap(evaluation, &states[i], k, item, is_descending);
        }
    }
}

/* ---- the output of a table ------------------------------------------------------------------- */

void metric_eval_add_row(struct metric_evaluation *evaluation, struct series_table *table,
                         struct bytes labels, struct series_row row)
{
    row = without_empty_ends(row);
    if (row.count == 0) {
        return;
    }
    labels = table->drops_name ? metric_eval_labels_without_name(evaluation, labels) : labels;
    row.set = table->output == TABLE_ROWS
                  ? metric_eval_find_or_intern_labels(evaluation, labels)
                  : metric_eval_group_of_labels(evaluation, table->aggregate, labels);
    if (metric_eval_has_histograms(&evaluation->histograms)) {
        metric_eval_route_histograms(evaluation, table, &row);
    }
    if (table->output == TABLE_ROWS || table->output == TABLE_GROUP_ROWS) {
        metric_eval_store_row(evaluation, table, row);
    } else if (table->output == TABLE_BEST_ROWS) {
        struct accumulator *states =
            metric_eval_group_states(evaluation, table, row.set, row.first, row.count);
        if (states != NULL) {
            keep_best_values(evaluation, table, states, labels, row);
        }
    } else if (table->aggregate->aggregation == QL_AGGREGATE_COUNT_VALUES) {
        count_values_of_row(evaluation, table, row.set, row);
    } else {
        accumulate_row(evaluation, table, row.set, row);
    }
}

static void free_group(struct metric_evaluation *evaluation, const struct series_table *table,
                       struct row_group *group)
{
    for (uint32_t i = 0; table->output == TABLE_BEST_ROWS && i < group->count; i++) {
        metric_eval_free_array(evaluation, group->states[i].heap,
                               group->states[i].heap_capacity * sizeof(struct vector_item));
    }
    metric_eval_free_array(evaluation, group->states, group->count * sizeof(*group->states));
}

static void store_best_values(struct metric_evaluation *evaluation, struct series_table *table,
                              const struct row_group *group)
{
    for (uint32_t i = 0; i < group->count; i++) {
        for (size_t at = 0; at < group->states[i].count; at++) {
            struct vector_item *item = &group->states[i].heap[at];
            append_row(evaluation, table,
                       (struct series_row){item->set, group->first + i, 1, &item->value});
        }
    }
}

static void store_group_results(struct metric_evaluation *evaluation, struct series_table *table,
                                const struct row_group *group)
{
    const size_t bytes = group->count * sizeof(double);
    double *values = metric_eval_grow_array(evaluation, NULL, 0, bytes);
    if (values == NULL) {
        return;
    }
    for (uint32_t i = 0; i < group->count; i++) {
        const struct accumulator *state = &group->states[i];
        values[i] = state->count > 0
                        ? metric_eval_accumulator_result(table->aggregate->aggregation, state)
                        : row_no_value();
    }
    const struct series_row row = {group->set, group->first, group->count, values};
    metric_eval_finish_histogram_sums(evaluation, table, row);
    metric_eval_store_row(evaluation, table, row);
    metric_eval_free_array(evaluation, values, bytes);
}

void metric_eval_convert_groups(struct metric_evaluation *evaluation, struct series_table *table)
{
    for (; table->first_group != NULL && metric_eval_may_continue(evaluation);
         table->first_group = table->first_group->next) {
        if (table->output == TABLE_BEST_ROWS) {
            store_best_values(evaluation, table, table->first_group);
        } else {
            store_group_results(evaluation, table, table->first_group);
        }
        free_group(evaluation, table, table->first_group);
    }
}

void metric_eval_free_rows(struct metric_evaluation *evaluation, struct series_table *table)
{
    for (struct row_group *group = table->first_group; group != NULL; group = group->next) {
        free_group(evaluation, table, group);
    }
    for (size_t i = 0; i < table->row_count; i++) {
        metric_eval_free_row(evaluation, &table->rows[i]);
    }
    mem_free(table->rows);
    map_done(&table->groups);
    metric_eval_free_histogram_sums(table);
}

/* ---- from rows to the stack ------------------------------------------------------------------ */

/* Orders rows by their first step. If the query specifies the order of its result, labels decide
 * next, so that the result does not depend on the order in which series have arrived. */
static int compare_rows(const void *a, const void *b, void *uses_labels)
{
    const struct stored_row *one = a;
    const struct stored_row *other = b;
    if (one->first != other->first) {
        return one->first < other->first ? -1 : 1;
    }
    return *(const bool *)uses_labels && one->set != other->set
               ? metric_eval_compare_labels(one->set->labels, other->set->labels)
               : 0;
}

void metric_eval_sort_rows(const struct metric_evaluation *evaluation, struct series_table *table)
{
    bool uses_labels = evaluation->is_sorted;
    for (size_t i = 1; i < table->row_count; i++) {
        if (compare_rows(&table->rows[i - 1], &table->rows[i], &uses_labels) > 0) {
            qsort_r(table->rows, table->row_count, sizeof(*table->rows), compare_rows,
                    &uses_labels);
            return;
        }
    }
}

void metric_eval_push_rows(struct metric_evaluation *evaluation, struct series_table *table)
{
    const uint32_t step = (uint32_t)evaluation->step;
    const size_t base = evaluation->top;
    while (table->rows_begun < table->row_count && table->rows[table->rows_begun].first <= step) {
        table->rows_begun++;
    }
    if (!metric_eval_reserve_stack(evaluation, table->rows_begun - table->rows_ended)) {
        return;
    }
    for (size_t i = table->rows_ended; i < table->rows_begun; i++) {
        struct stored_row *row = &table->rows[i];
        if (step - row->first >= row->count) {
            metric_eval_free_row(evaluation, row);
            *row = table->rows[table->rows_ended];
            table->rows[table->rows_ended++].values = NULL;
            continue;
        }
        const double value = stored_row_value(row, step - row->first);
        if (!sample_is_staleness_marker(value)) {
            evaluation->stack[evaluation->top++] =
                (struct vector_item){.set = row->set, .value = value};
        }
    }
    if (table->expr->window == QL_RANGE_ABSENT) {
        metric_eval_absent(evaluation, table->expr, base);
    } else if (table->drops_name_on_stack) {
        metric_eval_drop_metric_names(evaluation, table->expr,
                                      metric_eval_vector_on_stack(evaluation, base));
    }
}
