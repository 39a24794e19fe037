/* Evaluates binary operators, including the matching of series between the two operands. The result
 * replaces both operands on the stack. */
#include "logql_promql_eval/metric_eval_priv.h"

/* Applies a binary operator to two numbers. A comparison returns 1 or 0. In LogQL, division by 0
 * gives NaN. */
static double operate_on(const struct logql_expr *expr, double left, double right)
{
    bool divides = expr->dialect == LOGQL_OF_SAMPLES || !logql_eval_equal(right, 0);
    switch (expr->binary) {
    case LOGQL_BINARY_EQ:
        return logql_eval_equal(left, right);
    case LOGQL_BINARY_NE:
        return !logql_eval_equal(left, right);
    case LOGQL_BINARY_GT:
        return left > right;
    case LOGQL_BINARY_GE:
        return left >= right;
    case LOGQL_BINARY_LT:
        return left < right;
    case LOGQL_BINARY_LE:
        return left <= right;
    case LOGQL_BINARY_ADD:
        return left + right;
    case LOGQL_BINARY_SUBTRACT:
        return left - right;
    case LOGQL_BINARY_MULTIPLY:
        return left * right;
    case LOGQL_BINARY_DIVIDE:
        return divides ? left / right : (double)NAN;
    case LOGQL_BINARY_MODULO:
        return fmod(left, right);
    case LOGQL_BINARY_POWER:
    case LOGQL_BINARY_OR:
    case LOGQL_BINARY_AND:
    case LOGQL_BINARY_UNLESS:
        break;
    }
    CHECK(expr->binary == LOGQL_BINARY_POWER);
    return pow(left, right);
}

static bool only_filters(const struct logql_expr *expr)
{
    return logql_is_comparison(expr->binary) && !expr->is_bool;
}

static void operate_with_scalar(struct evaluation *evaluation, const struct logql_expr *expr)
{
    size_t base = evaluation->top;
    bool is_right = expr->right->is_scalar;
    double scalar = logql_eval_scalar(evaluation, is_right ? expr->right : expr->input);
    logql_eval_vector(evaluation, is_right ? expr->input : expr->right);
    struct vector vector = logql_eval_top(evaluation, base);
    evaluation->top = base;
    for (size_t i = 0; i < vector.count; i++) {
        struct vector_item item = vector.at[i];
        double value =
            is_right ? operate_on(expr, item.value, scalar) : operate_on(expr, scalar, item.value);
        item.value = only_filters(expr) ? item.value : value;
        if (!only_filters(expr) || value > 0) {
            evaluation->stack[evaluation->top++] = item;
        }
    }
    if (!only_filters(expr)) {
        logql_eval_drop_names(evaluation, expr, logql_eval_top(evaluation, base));
    }
}

static void operate_on_sets(struct evaluation *evaluation, enum logql_binary binary,
                            struct vector left, struct vector right)
{
    bool is_or = binary == LOGQL_BINARY_OR;
    struct vector known = is_or ? left : right;
    struct vector asked = is_or ? right : left;
    uint64_t stamp = ++evaluation->stamp;
    for (size_t i = 0; i < known.count; i++) {
        known.at[i].group->stamp = stamp;
    }
    evaluation->top += is_or ? left.count : 0;
    for (size_t i = 0; i < asked.count; i++) {
        if ((asked.at[i].group->stamp == stamp) == (binary == LOGQL_BINARY_AND)) {
            evaluation->stack[evaluation->top++] = asked.at[i];
        }
    }
}

static void labels_of_pair(struct evaluation *evaluation, const struct logql_expr *expr,
                           struct bytes labels, struct bytes other)
{
    const struct logql_grouping *grouping = expr->grouping;
    bool drops_name = expr->dialect == LOGQL_OF_SAMPLES && !only_filters(expr);
    for (const struct logql_matcher *name = expr->included; name != NULL; name = name->next) {
        logql_eval_add_label(evaluation, name->name, labels_get(other, name->name));
    }
    for (struct label label; labels_next(&labels, &label);) {
        bool stays = expr->many != LOGQL_MANY_NONE
                         ? !logql_eval_is_named(expr->included, label.name)
                         : logql_eval_is_named(grouping->names, label.name) != grouping->is_without;
        if (stays && !(drops_name && bytes_eq(label.name, LABEL_METRIC))) {
            logql_eval_add_label(evaluation, label.name, label.value);
        }
    }
}

/* Indexes the "one" side of a vector match: stores the position of each item in its group, and
 * fails if a group has two items. Returns the stamp that marks these groups. */
static uint64_t index_single_side(struct evaluation *evaluation, struct vector side, bool is_left)
{
    uint64_t stamp = ++evaluation->stamp;
    for (size_t i = 0; i < side.count; i++) {
        struct label_set *group = side.at[i].group;
        if (group->stamp == stamp) {
            logql_eval_refuse(evaluation,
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

static void operate_on_pairs(struct evaluation *evaluation, const struct logql_expr *expr,
                             struct vector left, struct vector right)
{
    bool is_turned = expr->many == LOGQL_MANY_RIGHT;
    struct vector many = is_turned ? right : left;
    struct vector single = is_turned ? left : right;
    uint64_t stamp = index_single_side(evaluation, single, is_turned);
    struct vector pairs = {many.at, 0};
    for (size_t i = 0; i < many.count; i++) {
        const struct vector_item item = many.at[i];
        if (item.group->stamp != stamp) {
            continue;
        }
        if (item.group->is_matched && expr->many == LOGQL_MANY_NONE) {
            logql_eval_refuse(evaluation,
                              "several series on the left side match one on the right; use "
                              "group_left, or match on more labels than",
                              item.group);
        }
        item.group->is_matched = true;
        const struct vector_item *other = &single.at[item.group->index];
        double first = is_turned ? other->value : item.value;
        double value = operate_on(expr, first, is_turned ? item.value : other->value);
        /* An item that the comparison filters out gets a NULL group. It is removed after the check
         * for duplicate labels. */
        pairs.at[pairs.count++] = (struct vector_item){
            .set = logql_eval_derive(evaluation, labels_of_pair, expr, item.set, other->set),
            .group = !only_filters(expr) || value > 0 ? item.group : NULL,
            .value = only_filters(expr) ? first : value};
    }
    logql_eval_check_unique(evaluation, pairs,
                            "two matches have the same labels; group_left or group_right must not "
                            "overwrite a label that distinguishes them");
    for (size_t i = 0; i < pairs.count; i++) {
        if (pairs.at[i].group != NULL) {
            evaluation->stack[evaluation->top++] = pairs.at[i];
        }
    }
}

void logql_eval_binary(struct evaluation *evaluation, const struct logql_expr *expr)
{
    if (expr->input->is_scalar || expr->right->is_scalar) {
        operate_with_scalar(evaluation, expr);
        return;
    }
    size_t base = evaluation->top;
    logql_eval_vector(evaluation, expr->input);
    size_t middle = evaluation->top;
    logql_eval_vector(evaluation, expr->right);
    struct vector both = logql_eval_top(evaluation, base);
    for (size_t i = 0; i < both.count; i++) {
        both.at[i].group = logql_eval_group_of(evaluation, expr, both.at[i].set);
    }
    struct vector left = {both.at, middle - base};
    struct vector right = logql_eval_top(evaluation, middle);
    evaluation->top = base;
    if (logql_is_of_sets(expr->binary)) {
        operate_on_sets(evaluation, expr->binary, left, right);
    } else if (left.count > 0 && right.count > 0) {
        operate_on_pairs(evaluation, expr, left, right);
    }
}
