/* Computes the duration expressions of a PromQL query, such as [5m * 2] and offset step(), and
 * widens the ranges of anchored and smoothed selectors. */
#include "logql_promql_eval/metric_eval_priv.h"

#define DURATION_SECONDS_MAX 9e9 /* a little less than INT64_MAX in ns */

static double seconds_of(const struct ql_expr *expr, struct metric_eval_step_times grid)
{
    if (expr->kind == QL_LITERAL) {
        return expr->number;
    }
    if (expr->input == NULL) {
        const int64_t range = grid.end - grid.start;
        return ql_ns_to_seconds(expr->call == QL_CALL_STEP && range > 0 ? grid.step : range);
    }
    const double left = seconds_of(expr->input, grid);
    if (expr->right == NULL) {
        return -left;
    }
    const double right = seconds_of(expr->right, grid);
    return expr->kind == QL_BINARY        ? metric_eval_apply_operator(expr, left, right)
           : isnan(left) || isnan(right)  ? (double)NAN
           : expr->call == QL_CALL_MIN_OF ? fmin(left, right)
                                          : fmax(left, right);
}

/* Stores the duration `expr` in `*ns`, unless `expr` is NULL. Durations are whole milliseconds. */
static enum err compute_duration(const struct ql_expr *expr, struct metric_eval_step_times grid,
                                 bool is_length, int64_t *ns, struct err_note *note)
{
    if (expr == NULL) {
        return ERR_OK;
    }
    const double seconds = seconds_of(expr, grid);
    const int64_t ms = fabs(seconds) < DURATION_SECONDS_MAX
                           ? (int64_t)(seconds * 1e3 + copysign(1e-3, seconds))
                           : INT64_MIN;
    if (ms == INT64_MIN || (is_length && ms <= 0)) {
        char digits[REAL_TEXT_MAX];
        const struct bytes shown = real_format(seconds, digits);
        return err_note_set(note, ERR_BAD_INPUT,
                            "a duration expression gives %.*s seconds, but must be %s 285 years",
                            BYTES_PRINT(shown), is_length ? "between 1 ms and" : "shorter than");
    }
    *ns = ms * 1000000;
    return ERR_OK;
}

/* An anchored selector also reads samples before its range, and a smoothed selector after it
 * too. */
static enum err add_lookback(struct ql_expr *expr, struct err_note *note)
{
    const int64_t back = expr->extension != QL_EXTENSION_NONE ? QL_LOOKBACK_NS : 0;
    const int64_t ahead = expr->extension == QL_EXTENSION_SMOOTHED ? QL_LOOKBACK_NS : 0;
    if (__builtin_add_overflow(expr->range, back + ahead, &expr->range) ||
        __builtin_sub_overflow(expr->offset, ahead, &expr->offset)) {
        return err_note_set(note, ERR_BAD_INPUT, "a range or an offset is too large: shorten it");
    }
    return ERR_OK;
}

enum err metric_eval_resolve_durations(struct arena *arena, struct metric_eval_step_times grid,
                                       const struct ql_expr **expr, struct err_note *note)
{
    const struct ql_expr *original = *expr;
    if (original == NULL) {
        return ERR_OK;
    }
    const struct ql_expr *children[] = {original->input, original->right, original->parameters[0],
                                        original->parameters[1]};
    bool is_changed = original->range_expr != NULL || original->offset_expr != NULL ||
                      original->interval_expr != NULL || original->extension != QL_EXTENSION_NONE;
    for (size_t i = 0; i < COUNT_OF(children); i++) {
        const struct ql_expr *child = children[i];
        TRY(metric_eval_resolve_durations(arena, grid, &children[i], note));
        is_changed |= children[i] != child;
    }
    if (!is_changed) {
        return ERR_OK;
    }
    struct ql_expr *copy = arena_alloc(arena, sizeof(*copy));
    if (copy == NULL) {
        return err_note_set(note, ERR_TOO_LARGE, "the query is too complex: shorten it");
    }
    *copy = *original;
    copy->input = children[0];
    copy->right = children[1];
    copy->parameters[0] = children[2];
    copy->parameters[1] = children[3];
    TRY(compute_duration(copy->range_expr, grid, true, &copy->range, note));
    TRY(compute_duration(copy->offset_expr, grid, false, &copy->offset, note));
    TRY(compute_duration(copy->interval_expr, grid, true, &copy->interval, note));
    *expr = copy;
    return add_lookback(copy, note);
}
