/* Plans a metric query: finds its leaves, and the operations around each leaf that can be applied
 * to one series at a time.
 *
 * Nodes exchange cells and partial results by leaf number, so the plan must depend only on the
 * query and its grid. Leaves are numbered in the order in which released versions number them. */
#include "logql_promql_eval/metric_eval_priv.h"

enum {
    /* If k times the number of steps is larger, topk and bottomk keep whole rows instead. A partial
     * result repeats the labels for each of the best values. */
    BEST_VALUES_MAX = 128 * 1024
};

/* An expression on the path from the root to the expression that is being planned. */
struct plan_node {
    struct plan_node *parent;
    struct series_stage stage;
    bool is_stage; /* the expression has become a stage of a table below it */
};

/* ---- windows --------------------------------------------------------------------------------- */

static enum metric_eval_statistic statistic_for_range_function(const struct ql_expr *expr)
{
    static const uint8_t needs[] = {
        [QL_RANGE_COUNT] = METRIC_EVAL_COUNT,     [QL_RANGE_BYTES] = METRIC_EVAL_SUM,
        [QL_RANGE_BYTES_RATE] = METRIC_EVAL_SUM,  [QL_RANGE_SUM] = METRIC_EVAL_SUM,
        [QL_RANGE_SUM_RATE] = METRIC_EVAL_SUM,    [QL_RANGE_AVG] = METRIC_EVAL_SUM,
        [QL_RANGE_MIN] = METRIC_EVAL_MIN,         [QL_RANGE_MAX] = METRIC_EVAL_MAX,
        [QL_RANGE_STDDEV] = METRIC_EVAL_VARIANCE, [QL_RANGE_STDVAR] = METRIC_EVAL_VARIANCE,
        [QL_RANGE_FIRST] = METRIC_EVAL_FIRST,     [QL_RANGE_LAST] = METRIC_EVAL_LAST,
        [QL_RANGE_LAST_TIME] = METRIC_EVAL_LAST,  [QL_RANGE_PRESENT] = METRIC_EVAL_COUNT,
        [QL_RANGE_ABSENT] = METRIC_EVAL_COUNT,    [QL_RANGE_QUANTILE] = METRIC_EVAL_VALUES};
    if (expr->window == QL_RANGE_SUM_RATE && !expr->is_unwrapped) {
        return METRIC_EVAL_COUNT;
    }
    return expr->window < sizeof(needs) ? (enum metric_eval_statistic)needs[expr->window]
                                        : METRIC_EVAL_POINTS;
}

static enum logql_pipeline_output_kind
pipeline_output_for_range_function(const struct ql_expr *expr)
{
    if (expr->is_selector || expr->window == QL_RANGE_LAST_TIME) {
        return LOGQL_PIPELINE_LATEST;
    }
    if (expr->is_unwrapped || expr->dialect == QL_DIALECT_PROMQL) {
        return LOGQL_PIPELINE_VALUE;
    }
    bool is_bytes = expr->window == QL_RANGE_BYTES || expr->window == QL_RANGE_BYTES_RATE;
    return is_bytes ? LOGQL_PIPELINE_BYTES : LOGQL_PIPELINE_COUNT;
}

/* True if `grouping` names the label that `log` unwraps. A series does not have that label unless
 * the leaf's own grouping names it. */
static bool groups_by_unwrapped_label(const struct ql_grouping *grouping,
                                      const struct ql_log_query *log)
{
    const struct logql_stage *stage = log->stages;
    while (stage != NULL && stage->kind != LOGQL_UNWRAP) {
        stage = stage->next;
    }
    return stage != NULL && metric_eval_names_include(grouping->names, stage->text);
}

/* Returns the grouping to apply at a leaf, or NULL to keep all labels. The grouping of an enclosing
 * sum, min or max can be pushed down to the leaf, because a sum of sums is the total sum, and
 * likewise for min and max. */
static const struct ql_grouping *grouping_pushed_down_to_leaf(const struct ql_expr *expr,
                                                              const struct ql_expr *parent)
{
    static const struct ql_grouping one_series = {.is_without = false};
    if (expr->window == QL_RANGE_ABSENT) {
        return &one_series;
    }
    if (expr->grouping != NULL || expr->dialect != QL_DIALECT_LOGQL || parent == NULL ||
        parent->kind != QL_AGGREGATE) {
        return expr->grouping;
    }
    if (parent->aggregation == QL_AGGREGATE_SUM) {
        return expr->window <= QL_RANGE_SUM_RATE ? parent->grouping : NULL;
    }
    bool is_alike = (parent->aggregation == QL_AGGREGATE_MIN && expr->window == QL_RANGE_MIN) ||
                    (parent->aggregation == QL_AGGREGATE_MAX && expr->window == QL_RANGE_MAX);
    return is_alike && !groups_by_unwrapped_label(parent->grouping, &expr->log) ? parent->grouping
                                                                                : NULL;
}

/* Returns the times at which a range function's windows end, before its offset is applied. */
static struct metric_eval_step_times window_end_times(const struct metric_evaluation *evaluation,
                                                      const struct ql_expr *expr)
{
    const int64_t time = expr->at_modifier == QL_AT_START ? evaluation->whole_grid.start
                         : expr->at_modifier == QL_AT_END ? evaluation->whole_grid.end
                                                          : expr->at_time;
    return expr->at_modifier == QL_AT_NONE ? evaluation->grid
                                           : (struct metric_eval_step_times){time, time, 1};
}

static enum err plan_windows(const struct metric_evaluation *evaluation, const struct ql_expr *expr,
                             const struct ql_expr *parent,
                             struct metric_eval_range_selector *ret_windows, struct err_note *note)
{
    if (expr->window == QL_RANGE_RAW && evaluation->grid.start != evaluation->grid.end) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "a range needs a function like rate() around it, or an instant query");
    }
    const struct metric_eval_step_times grid = window_end_times(evaluation, expr);
    struct metric_eval_range_selector leaf = {
        .log = &expr->log,
        .goal = pipeline_output_for_range_function(expr),
        .grouping = grouping_pushed_down_to_leaf(expr, parent),
        .range = expr->range,
        .step = grid.step,
        .steps = (grid.end - grid.start) / grid.step + 1,
        .needs = statistic_for_range_function(expr),
        .scale = expr->window == QL_RANGE_AVG ? METRIC_EVAL_MEAN_SCALE : 1};
    int64_t last = grid.start + (leaf.steps - 1) * grid.step;
    int64_t span = 0;
    if (__builtin_sub_overflow(last, expr->offset, &leaf.to) ||
        __builtin_add_overflow(last - grid.start, expr->range, &span) ||
        __builtin_sub_overflow(leaf.to, span - 1, &leaf.from)) {
        return err_note_set(
            note, ERR_BAD_INPUT,
            "a range or an offset is too large: use a shorter duration in [...] or after offset");
    }
    *ret_windows = leaf;
    return ERR_OK;
}

/* ---- stages ---------------------------------------------------------------------------------- */

static bool depends_on_series(const struct ql_expr *expr)
{
    return expr != NULL &&
           (expr->kind == QL_RANGE || depends_on_series(expr->input) ||
            depends_on_series(expr->right) || depends_on_series(expr->parameters[0]) ||
            depends_on_series(expr->parameters[1]));
}

static bool drops_metric_name(const struct ql_expr *expr)
{
    if (expr->dialect != QL_DIALECT_PROMQL) {
        return false;
    }
    if (expr->kind == QL_RANGE) {
        return expr->window != QL_RANGE_FIRST && expr->window != QL_RANGE_LAST &&
               expr->window != QL_RANGE_SMOOTHED;
    }
    return expr->kind != QL_BINARY || binary_drops_name(expr);
}

/* True if two series of the range function may differ only in their metric names. */
static bool may_have_several_names(const struct ql_expr *expr)
{
    for (const struct ql_matcher *matcher = expr->input == NULL ? expr->log.matchers : NULL;
         matcher != NULL; matcher = matcher->next) {
        if (matcher->op == QL_EQ && bytes_eq(matcher->name, LABEL_METRIC)) {
            return false;
        }
    }
    return true;
}

/* True if `expr` can be applied to each series of its operand `child` on its own. */
static bool can_be_stage(const struct ql_expr *expr, const struct ql_expr *child)
{
    if (expr->kind == QL_BINARY) {
        const struct ql_expr *other = child == expr->input ? expr->right : expr->input;
        return other->is_scalar && !depends_on_series(other);
    }
    if (depends_on_series(expr->parameters[0]) || depends_on_series(expr->parameters[1])) {
        return false;
    }
    if (expr->kind == QL_RANGE) {
        return expr->window != QL_RANGE_RAW && expr->window != QL_RANGE_ABSENT;
    }
    return expr->kind == QL_CALL && metric_eval_is_pointwise_function(expr);
}

/* Lets the table apply `aggregate`, the aggregation around its last stage, as far as possible. */
static void plan_output(struct series_table *table, const struct ql_expr *aggregate)
{
    const struct ql_expr *k = aggregate->parameters[0];
    if (aggregate->aggregation == QL_AGGREGATE_QUANTILE) {
        table->output = TABLE_GROUP_ROWS;
    } else if (aggregate->aggregation < QL_AGGREGATE_QUANTILE) {
        table->output = TABLE_GROUPS;
        table->top = aggregate;
    } else if (aggregate->aggregation <= QL_AGGREGATE_BOTTOMK && k->kind == QL_LITERAL &&
               k->number >= 1 && k->number * table->last_stage->steps <= BEST_VALUES_MAX) {
        table->output = TABLE_BEST_ROWS;
    } else {
        return;
    }
    table->aggregate = aggregate;
}

/* Lets the table keep only the steps at which any series has a value. */
static void plan_presence(struct series_table *table)
{
    static const struct ql_grouping one_group = {0};
    static const struct ql_expr any_series = {
        .kind = QL_AGGREGATE, .aggregation = QL_AGGREGATE_GROUP, .grouping = &one_group};
    table->output = TABLE_GROUPS;
    table->aggregate = &any_series;
}

/* Makes stages of the expressions from `node` towards the root, as long as that is possible. */
static void plan_stages(struct metric_evaluation *evaluation, struct series_table *table,
                        struct plan_node *node)
{
    const bool may_collide = may_have_several_names(table->expr);
    if (table->expr->window == QL_RANGE_ABSENT) {
        plan_presence(table);
        return;
    }
    if (may_collide && drops_metric_name(table->expr)) {
        table->drops_name_on_stack = true;
        return;
    }
    table->drops_name = drops_metric_name(table->expr);
    for (; node != NULL && can_be_stage(node->stage.expr, table->top); node = node->parent) {
        const bool drops_name = drops_metric_name(node->stage.expr);
        struct series_stage *stage =
            may_collide && drops_name ? NULL : metric_eval_alloc(evaluation, sizeof(*stage));
        if (stage == NULL) {
            return;
        }
        *stage = node->stage;
        node->is_stage = true;
        table->last_stage->next = stage;
        table->last_stage = stage;
        table->top = stage->expr;
        table->drops_name |= drops_name;
    }
    /* If the leaf has a grouping, each group is usually one series already. */
    if (node == NULL || table->leaf.grouping != NULL) {
        return;
    }
    if (node->stage.expr->kind == QL_AGGREGATE) {
        plan_output(table, node->stage.expr);
    } else if (node->stage.expr->kind == QL_CALL && node->stage.expr->call == QL_CALL_ABSENT) {
        plan_presence(table);
    }
}

/* ---- tables ---------------------------------------------------------------------------------- */

static uint64_t hash_of_expr(const struct ql_expr *expr)
{
    return hash_u64((uintptr_t)expr);
}

static bool table_has_top(const struct map_node *node, const void *expr)
{
    return CONTAINER_OF_CONST(node, struct series_table, node)->top == expr;
}

struct series_table *metric_eval_find_table(const struct metric_evaluation *evaluation,
                                            const struct ql_expr *expr)
{
    struct map_node *node = map_find(&evaluation->tables, hash_of_expr(expr), table_has_top, expr);
    return node != NULL ? CONTAINER_OF(node, struct series_table, node) : NULL;
}

/* Creates the table of a range function. Returns NULL if the evaluation has failed. */
static struct series_table *add_table(struct metric_evaluation *evaluation, struct plan_node *node)
{
    const struct ql_expr *expr = node->stage.expr;
    struct series_table *table = metric_eval_alloc(evaluation, sizeof(*table));
    if (table == NULL) {
        return NULL;
    }
    table->expr = expr;
    table->top = expr;
    table->leaf = node->stage.windows;
    table->stages = node->stage;
    table->last_stage = &table->stages;
    table->keeps_samples = expr->window == QL_RANGE_RAW || depends_on_series(expr->parameters[0]) ||
                           depends_on_series(expr->parameters[1]);
    if (table->keeps_samples) {
        /* Only functions that get each value in its own cell have parameters. */
        table->leaf.needs = METRIC_EVAL_POINTS;
    }
    plan_stages(evaluation, table, node->parent);
    map_insert(&evaluation->tables, &table->node, hash_of_expr(table->top));
    *(evaluation->last_table != NULL ? &evaluation->last_table->next : &evaluation->first_table) =
        table;
    evaluation->last_table = table;
    return table;
}

/* ---- the tree -------------------------------------------------------------------------------- */

static enum err plan_expr(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                          struct plan_node *parent, struct err_note *note);

static enum err plan_parameters(struct metric_evaluation *evaluation, struct plan_node *node,
                                struct err_note *note)
{
    TRY(plan_expr(evaluation, node->stage.expr->parameters[0], node, note));
    return plan_expr(evaluation, node->stage.expr->parameters[1], node, note);
}

static enum err plan_leaf(struct metric_evaluation *evaluation, struct plan_node *node,
                          struct err_note *note)
{
    if (evaluation->leaf_count == METRIC_EVAL_LEAVES_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "a query can have at most %d selectors: split it",
                            METRIC_EVAL_LEAVES_MAX);
    }
    const size_t number = evaluation->leaf_count++;
    TRY(plan_windows(evaluation, node->stage.expr,
                     node->parent != NULL ? node->parent->stage.expr : NULL, &node->stage.windows,
                     note));
    TRY(plan_parameters(evaluation, node, note));
    evaluation->leaves[number] = add_table(evaluation, node);
    return ERR_OK;
}

static enum err plan_subquery(struct metric_evaluation *evaluation, struct plan_node *node,
                              struct err_note *note)
{
    const struct ql_expr *expr = node->stage.expr;
    struct metric_eval_step_times grid = {0};
    TRY(plan_windows(evaluation, expr, NULL, &node->stage.windows, note));
    TRY(metric_eval_subquery_step_times(&node->stage.windows, expr->interval, &grid, note));
    metric_eval_set_step_times(evaluation, grid);
    TRY(plan_expr(evaluation, expr->input, node, note));
    metric_eval_set_step_times(evaluation, node->stage.grid);
    TRY(plan_parameters(evaluation, node, note));
    struct series_table *table = node->is_stage ? NULL : add_table(evaluation, node);
    if (table != NULL) {
        table->subquery_grid = grid;
    }
    return ERR_OK;
}

/* Plans `expr`, which may be NULL. */
static enum err plan_expr(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                          struct plan_node *parent, struct err_note *note)
{
    struct plan_node node = {
        .parent = parent,
        .stage = {.expr = expr, .grid = evaluation->grid, .steps = (uint32_t)evaluation->steps}};
    if (expr == NULL) {
        return ERR_OK;
    }
    if (expr->kind == QL_RANGE) {
        return (expr->input != NULL ? plan_subquery : plan_leaf)(evaluation, &node, note);
    }
    if (expr->texts != NULL) {
        TRY(metric_eval_plan_relabel(evaluation, expr, note));
    } else if (expr->kind == QL_CALL) {
        evaluation->is_sorted |= expr->call == QL_CALL_SORT || expr->call == QL_CALL_SORT_DESC;
    } else if (expr->kind == QL_AGGREGATE && expr->dialect == QL_DIALECT_PROMQL && parent == NULL) {
        evaluation->is_sorted =
            expr->aggregation == QL_AGGREGATE_TOPK || expr->aggregation == QL_AGGREGATE_BOTTOMK;
    }
    TRY(plan_expr(evaluation, expr->input, &node, note));
    TRY(plan_expr(evaluation, expr->right, &node, note));
    return plan_parameters(evaluation, &node, note);
}

enum err metric_eval_plan(struct metric_evaluation *evaluation, struct err_note *note)
{
    if (evaluation->root->is_string && evaluation->steps > 1) {
        return err_note_set(note, ERR_BAD_INPUT, "a string needs an instant query");
    }
    TRY(metric_eval_resolve_durations(&evaluation->arena, evaluation->grid, &evaluation->root,
                                      note));
    TRY(plan_expr(evaluation, evaluation->root, NULL, note));
    return metric_eval_get_error(evaluation, note) == ERR_OK ? ERR_OK : ERR_TOO_LARGE;
}
