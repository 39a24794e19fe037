/* Evaluates binary operators, including the matching of series between the two operands. The result
 * replaces both operands on the stack. */
#include "logql_promql_eval/metric_eval_priv.h"

double metric_eval_apply_operator(const struct ql_expr *expr, double left, double right)
{
    bool divides = expr->dialect == QL_DIALECT_PROMQL || !metric_eval_doubles_equal(right, 0);
    switch (expr->binary) {
    case QL_BINARY_EQ:
        return metric_eval_doubles_equal(left, right);
    case QL_BINARY_NE:
        return !metric_eval_doubles_equal(left, right);
    case QL_BINARY_GT:
        return left > right;
    case QL_BINARY_GE:
        return left >= right;
    case QL_BINARY_LT:
        return left < right;
    case QL_BINARY_LE:
        return left <= right;
    case QL_BINARY_ADD:
        return left + right;
    case QL_BINARY_SUBTRACT:
        return left - right;
    case QL_BINARY_MULTIPLY:
        return left * right;
    case QL_BINARY_DIVIDE:
        return divides ? left / right : (double)NAN;
    case QL_BINARY_MODULO:
        return fmod(left, right);
    case QL_BINARY_ATAN2:
        return atan2(left, right);
    case QL_BINARY_POWER:
    case QL_BINARY_TRIM_UPPER:
    case QL_BINARY_TRIM_LOWER:
    case QL_BINARY_OR:
    case QL_BINARY_AND:
    case QL_BINARY_UNLESS:
        break;
    }
    CHECK(expr->binary == QL_BINARY_POWER);
    return pow(left, right);
}

/* Applies a binary operator to floats or histograms. Returns false if it does not support them. */
static bool apply_to_values(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                            double left, double right, double *ret_value)
{
    if (metric_eval_is_histogram(left) || metric_eval_is_histogram(right) ||
        ql_is_trim_operator(expr->binary)) {
        return metric_eval_histogram_operator(evaluation, expr->binary, left, right, ret_value);
    }
    *ret_value = metric_eval_apply_operator(expr, left, right);
    return true;
}

static void apply_operator_with_scalar(struct metric_evaluation *evaluation,
                                       const struct ql_expr *expr)
{
    size_t base = evaluation->top;
    bool is_right = expr->right->is_scalar;
    double scalar = metric_eval_evaluate_scalar(evaluation, is_right ? expr->right : expr->input);
    metric_eval_evaluate_to_stack(evaluation, is_right ? expr->input : expr->right);
    struct instant_vector vector = metric_eval_vector_on_stack(evaluation, base);
    evaluation->top = base;
    for (size_t i = 0; i < vector.count; i++) {
        struct vector_item item = vector.at[i];
        double value = 0;
        if (!apply_to_values(evaluation, expr, is_right ? item.value : scalar,
                             is_right ? scalar : item.value, &value)) {
            continue;
        }
        item.value = is_filtering_comparison(expr) ? item.value : value;
        if (!is_filtering_comparison(expr) || value > 0) {
            evaluation->stack[evaluation->top++] = item;
        }
    }
    if (binary_drops_name(expr)) {
        metric_eval_drop_metric_names(evaluation, expr,
                                      metric_eval_vector_on_stack(evaluation, base));
    }
}

void metric_eval_apply_operator_to_row(struct metric_evaluation *evaluation,
                                       const struct series_stage *stage, struct series_row *row)
{
    const struct ql_expr *expr = stage->expr;
    const bool is_filter = is_filtering_comparison(expr);
    const bool is_right = expr->right->is_scalar;
    const double *scalars = stage->parameters[0] + row->first;
    for (uint32_t i = 0; i < row->count; i++) {
        double value = 0;
        if (!row_has_value(row, i) ||
            !apply_to_values(evaluation, expr, is_right ? row->values[i] : scalars[i],
                             is_right ? scalars[i] : row->values[i], &value)) {
            row->values[i] = row_no_value();
        } else {
            row->values[i] = !is_filter ? value : value > 0 ? row->values[i] : row_no_value();
        }
    }
}

static void apply_set_operator(struct metric_evaluation *evaluation, enum ql_binary_op binary,
                               struct instant_vector left, struct instant_vector right)
{
    bool is_or = binary == QL_BINARY_OR;
    struct instant_vector known = is_or ? left : right;
    struct instant_vector probed = is_or ? right : left;
    uint64_t stamp = ++evaluation->stamp;
    for (size_t i = 0; i < known.count; i++) {
        known.at[i].group->stamp = stamp;
    }
    evaluation->top += is_or ? left.count : 0;
    for (size_t i = 0; i < probed.count; i++) {
        if ((probed.at[i].group->stamp == stamp) == (binary == QL_BINARY_AND)) {
            evaluation->stack[evaluation->top++] = probed.at[i];
        }
    }
}

static void derive_binary_result_labels(struct metric_evaluation *evaluation,
                                        const struct ql_expr *expr, struct bytes labels,
                                        struct bytes other)
{
    const struct ql_grouping *grouping = expr->grouping;
    bool drops_name = binary_drops_name(expr);
    for (const struct ql_matcher *name = expr->included; name != NULL; name = name->next) {
        metric_eval_add_label(evaluation, name->name, labels_get(other, name->name));
    }
    for (struct label label; labels_next(&labels, &label);) {
        bool stays =
            expr->many != QL_MANY_NONE
                ? !metric_eval_names_include(expr->included, label.name)
                : metric_eval_names_include(grouping->names, label.name) != grouping->is_without;
        if (stays && !(drops_name && metric_eval_is_metadata_label(label.name))) {
            metric_eval_add_label(evaluation, label.name, label.value);
        }
    }
}

/* Indexes the "one" side of a vector match: stores the position of each item in its group, and
 * fails if a group has two items. Returns the stamp that marks these groups. */
static uint64_t index_match_one_side(struct metric_evaluation *evaluation,
                                     struct instant_vector side, bool is_left)
{
    uint64_t stamp = ++evaluation->stamp;
    for (size_t i = 0; i < side.count; i++) {
        struct interned_labels *group = side.at[i].group;
        if (group->stamp == stamp) {
            metric_eval_fail_with_labels(
                evaluation,
                is_left ? "several series on the left side are in the same match "
                          "group; sum them, or match on more labels than"
                        : "several series on the right side are in the same match "
                          "group; sum them, or match on more labels than",
                group);
        }
        group->stamp = stamp;
        group->index = i;
        group->is_matched = false;
    }
    return stamp;
}

static void apply_vector_matching(struct metric_evaluation *evaluation, const struct ql_expr *expr,
                                  struct instant_vector left, struct instant_vector right)
{
    bool is_turned = expr->many == QL_MANY_RIGHT;
    struct instant_vector many = is_turned ? right : left;
    struct instant_vector single = is_turned ? left : right;
    uint64_t stamp = index_match_one_side(evaluation, single, is_turned);
    struct instant_vector pairs = {many.at, 0};
    for (size_t i = 0; i < many.count; i++) {
        const struct vector_item item = many.at[i];
        if (item.group->stamp != stamp) {
            continue;
        }
        if (item.group->is_matched && expr->many == QL_MANY_NONE) {
            metric_eval_fail_with_labels(
                evaluation,
                "several series on the left side match one on the right; use "
                "group_left, or match on more labels than",
                item.group);
        }
        item.group->is_matched = true;
        const struct vector_item *other = &single.at[item.group->index];
        double first = is_turned ? other->value : item.value;
        double value = 0;
        if (!apply_to_values(evaluation, expr, first, is_turned ? item.value : other->value,
                             &value)) {
            continue;
        }
        /* An item that the comparison filters out gets a NULL group. It is removed after the check
         * for duplicate labels. */
        pairs.at[pairs.count++] = (struct vector_item){
            .set = metric_eval_derive_labels(evaluation, derive_binary_result_labels, expr,
                                             item.set, other->set),
            .group = !is_filtering_comparison(expr) || value > 0 ? item.group : NULL,
            .value = is_filtering_comparison(expr) ? first : value};
    }
    metric_eval_check_unique_labels(
        evaluation, pairs,
        "two matches have the same labels; group_left or group_right must not "
        "overwrite a label that distinguishes them");
    for (size_t i = 0; i < pairs.count; i++) {
        if (pairs.at[i].group != NULL) {
            evaluation->stack[evaluation->top++] = pairs.at[i];
        }
    }
}

void metric_eval_binary(struct metric_evaluation *evaluation, const struct ql_expr *expr)
{
    if (expr->input->is_scalar || expr->right->is_scalar) {
        apply_operator_with_scalar(evaluation, expr);
        return;
    }
    size_t base = evaluation->top;
    metric_eval_evaluate_to_stack(evaluation, expr->input);
    size_t middle = evaluation->top;
    metric_eval_evaluate_to_stack(evaluation, expr->right);
    struct instant_vector both = metric_eval_vector_on_stack(evaluation, base);
    for (size_t i = 0; i < both.count; i++) {
        both.at[i].group = metric_eval_grouping_labels(evaluation, expr, both.at[i].set);
    }
    struct instant_vector left = {both.at, middle - base};
    struct instant_vector right = metric_eval_vector_on_stack(evaluation, middle);
    evaluation->top = base;
    if (ql_is_set_operator(expr->binary)) {
        apply_set_operator(evaluation, expr->binary, left, right);
    } else if (left.count > 0 && right.count > 0) {
        apply_vector_matching(evaluation, expr, left, right);
    }
}
