/* Plans a metric query, tracks its memory use, runs its steps and collects the result. */
#include "logql_promql_eval/metric_eval.h"

#include "logql_promql_eval/metric_eval_priv.h"
#include "regex/regex_go.h"
#include "text/text.h"

#include <stdlib.h>

enum {
    CHUNK_BYTES = 16 * 1024,
    BUCKET_BYTES = 2 * sizeof(void *), /* maximum hash map overhead per entry */
    SHOWN_LABELS_MAX = 100
};

/* ---- the plan -------------------------------------------------------------------------------- */

static enum logql_eval_needs needs_of_window(const struct logql_expr *expr)
{
    static const uint8_t needs[] = {
        [LOGQL_WINDOW_COUNT] = LOGQL_EVAL_COUNT,    [LOGQL_WINDOW_BYTES] = LOGQL_EVAL_SUM,
        [LOGQL_WINDOW_BYTES_RATE] = LOGQL_EVAL_SUM, [LOGQL_WINDOW_SUM] = LOGQL_EVAL_SUM,
        [LOGQL_WINDOW_SUM_RATE] = LOGQL_EVAL_SUM,   [LOGQL_WINDOW_AVG] = LOGQL_EVAL_SUM,
        [LOGQL_WINDOW_MIN] = LOGQL_EVAL_MIN,        [LOGQL_WINDOW_MAX] = LOGQL_EVAL_MAX,
        [LOGQL_WINDOW_STDDEV] = LOGQL_EVAL_SPREAD,  [LOGQL_WINDOW_STDVAR] = LOGQL_EVAL_SPREAD,
        [LOGQL_WINDOW_FIRST] = LOGQL_EVAL_FIRST,    [LOGQL_WINDOW_LAST] = LOGQL_EVAL_LAST,
        [LOGQL_WINDOW_LAST_TIME] = LOGQL_EVAL_LAST, [LOGQL_WINDOW_PRESENT] = LOGQL_EVAL_COUNT,
        [LOGQL_WINDOW_ABSENT] = LOGQL_EVAL_COUNT,   [LOGQL_WINDOW_QUANTILE] = LOGQL_EVAL_VALUES};
    if (expr->window == LOGQL_WINDOW_SUM_RATE && !expr->is_unwrapped) {
        return LOGQL_EVAL_COUNT;
    }
    return expr->window < sizeof(needs) ? (enum logql_eval_needs)needs[expr->window]
                                        : LOGQL_EVAL_POINTS;
}

static enum logql_pipeline_output_kind goal_of_window(const struct logql_expr *expr)
{
    if (expr->is_selector || expr->window == LOGQL_WINDOW_LAST_TIME) {
        return LOGQL_PIPELINE_LATEST;
    }
    if (expr->is_unwrapped || expr->dialect == LOGQL_OF_SAMPLES) {
        return LOGQL_PIPELINE_VALUE;
    }
    bool is_bytes = expr->window == LOGQL_WINDOW_BYTES || expr->window == LOGQL_WINDOW_BYTES_RATE;
    return is_bytes ? LOGQL_PIPELINE_BYTES : LOGQL_PIPELINE_COUNT;
}

/* True if `grouping` names the label that `log` unwraps. A series does not have that label unless
 * the leaf's own grouping names it. */
static bool names_the_unwrapped(const struct logql_grouping *grouping, const struct logql_log *log)
{
    const struct logql_stage *stage = log->stages;
    while (stage != NULL && stage->kind != LOGQL_UNWRAP) {
        stage = stage->next;
    }
    return stage != NULL && logql_eval_is_named(grouping->names, stage->text);
}

/* Returns the grouping to apply at a leaf, or NULL to keep all labels. The grouping of an enclosing
 * sum, min or max can be pushed down to the leaf, because a sum of sums is the total sum, and
 * likewise for min and max. */
static const struct logql_grouping *grouping_of_window(const struct logql_expr *expr,
                                                       const struct logql_expr *parent)
{
    static const struct logql_grouping one_series = {.is_without = false};
    if (expr->window == LOGQL_WINDOW_ABSENT) {
        return &one_series;
    }
    if (expr->grouping != NULL || expr->dialect != LOGQL_OF_LINES || parent == NULL ||
        parent->kind != LOGQL_FOLD) {
        return expr->grouping;
    }
    if (parent->fold == LOGQL_FOLD_SUM) {
        return expr->window <= LOGQL_WINDOW_SUM_RATE ? parent->grouping : NULL;
    }
    bool is_alike = (parent->fold == LOGQL_FOLD_MIN && expr->window == LOGQL_WINDOW_MIN) ||
                    (parent->fold == LOGQL_FOLD_MAX && expr->window == LOGQL_WINDOW_MAX);
    return is_alike && !names_the_unwrapped(parent->grouping, &expr->log) ? parent->grouping : NULL;
}

/* Returns the times at which a range function's windows end, before its offset is applied. */
static struct logql_eval_grid grid_of_window(const struct evaluation *evaluation,
                                             const struct logql_expr *expr)
{
    const int64_t time = expr->pin == LOGQL_PIN_START ? evaluation->whole_grid.start
                         : expr->pin == LOGQL_PIN_END ? evaluation->whole_grid.end
                                                      : expr->pin_time;
    return expr->pin == LOGQL_PIN_NONE ? evaluation->grid : (struct logql_eval_grid){time, time, 1};
}

static enum err plan_window(const struct evaluation *evaluation, const struct logql_expr *expr,
                            const struct logql_expr *parent, struct leaf_tracks *ret_tracks,
                            struct err_note *note)
{
    if (expr->window == LOGQL_WINDOW_RAW && evaluation->grid.start != evaluation->grid.end) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "a range needs a function like rate() around it, or an instant query");
    }
    const struct logql_eval_grid grid = grid_of_window(evaluation, expr);
    struct logql_eval_leaf leaf = {.log = &expr->log,
                                   .goal = goal_of_window(expr),
                                   .grouping = grouping_of_window(expr, parent),
                                   .range = expr->range,
                                   .step = grid.step,
                                   .steps = (grid.end - grid.start) / grid.step + 1,
                                   .needs = needs_of_window(expr)};
    int64_t last = grid.start + (leaf.steps - 1) * grid.step;
    int64_t span = 0;
    if (__builtin_sub_overflow(last, expr->offset, &leaf.to) ||
        __builtin_add_overflow(last - grid.start, expr->range, &span) ||
        __builtin_sub_overflow(leaf.to, span - 1, &leaf.from)) {
        return err_note_set(
            note, ERR_BAD_INPUT,
            "a range or an offset is too large: use a shorter duration in [...] or after offset");
    }
    *ret_tracks = (struct leaf_tracks){.leaf = leaf, .expr = expr};
    return ERR_OK;
}

static enum err plan_leaf(struct evaluation *evaluation, const struct logql_expr *expr,
                          const struct logql_expr *parent, struct err_note *note)
{
    if (evaluation->leaf_count == LOGQL_EVAL_LEAVES_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "a query can have at most %d selectors: split it",
                            LOGQL_EVAL_LEAVES_MAX);
    }
    TRY(plan_window(evaluation, expr, parent, &evaluation->leaves[evaluation->leaf_count], note));
    evaluation->leaf_count++;
    return ERR_OK;
}

static enum err plan_expr(struct evaluation *evaluation, const struct logql_expr *expr,
                          const struct logql_expr *parent, struct err_note *note);

static enum err plan_subquery(struct evaluation *evaluation, const struct logql_expr *expr,
                              struct err_note *note)
{
    const struct logql_eval_grid outer = evaluation->grid;
    struct subquery subquery = {.grid = outer, .first_leaf = evaluation->leaf_count};
    TRY(plan_window(evaluation, expr, NULL, &subquery.tracks, note));
    TRY(logql_eval_subquery_grid(&subquery.tracks.leaf, expr->interval, &subquery.grid, note));
    logql_eval_use_grid(evaluation, subquery.grid);
    TRY(plan_expr(evaluation, expr->input, expr, note));
    logql_eval_use_grid(evaluation, outer);
    if (evaluation->subquery_count == LOGQL_EVAL_SUBQUERIES_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "a query can have at most %d subqueries: split it",
                            LOGQL_EVAL_SUBQUERIES_MAX);
    }
    subquery.end_leaf = evaluation->leaf_count;
    evaluation->subqueries[evaluation->subquery_count++] = subquery;
    return ERR_OK;
}

static enum err plan_expr(struct evaluation *evaluation, const struct logql_expr *expr,
                          const struct logql_expr *parent, struct err_note *note)
{
    const bool is_subquery = expr->kind == LOGQL_WINDOW && expr->input != NULL;
    if (is_subquery) {
        TRY(plan_subquery(evaluation, expr, note));
    } else if (expr->kind == LOGQL_WINDOW) {
        TRY(plan_leaf(evaluation, expr, parent, note));
    } else if (expr->texts != NULL) {
        TRY(logql_eval_plan_relabel(evaluation, expr, note));
    } else if (expr->kind == LOGQL_CALL) {
        evaluation->is_sorted |=
            expr->call == LOGQL_CALL_SORT || expr->call == LOGQL_CALL_SORT_DESC;
    } else if (expr->kind == LOGQL_FOLD && expr->dialect == LOGQL_OF_SAMPLES && parent == NULL) {
        evaluation->is_sorted = expr->fold == LOGQL_FOLD_TOPK || expr->fold == LOGQL_FOLD_BOTTOMK;
    }
    const struct logql_expr *children[] = {is_subquery ? NULL : expr->input, expr->right,
                                           expr->parameters[0], expr->parameters[1]};
    for (size_t i = 0; i < 4; i++) {
        if (children[i] != NULL) {
            TRY(plan_expr(evaluation, children[i], expr, note));
        }
    }
    return ERR_OK;
}

enum err logql_eval_new(const struct logql_expr *expr, struct logql_eval_grid grid,
                        size_t memory_max, struct hash_seed seed,
                        struct evaluation **ret_evaluation, struct err_note *note)
{
    int64_t span = 0;
    if (__builtin_sub_overflow(grid.end, grid.start, &span) || span < 0) {
        return err_note_set(note, ERR_BAD_INPUT, "the end must not be before the start");
    }
    grid.step = span == 0 ? 1 : grid.step;
    if (grid.step <= 0) {
        return err_note_set(note, ERR_BAD_INPUT, "the step must be longer than 0");
    }
    if (span / grid.step > LOGQL_EVAL_STEPS_MAX) {
        return err_note_set(note, ERR_TOO_LARGE,
                            "a query can have at most %d steps: use a longer step",
                            LOGQL_EVAL_STEPS_MAX);
    }
    struct evaluation *evaluation = mem_alloc(sizeof(*evaluation));
    evaluation->root = expr;
    evaluation->whole_grid = grid;
    logql_eval_use_grid(evaluation, grid);
    evaluation->memory_max = memory_max;
    evaluation->seed = seed;
    arena_init(&evaluation->arena, CHUNK_BYTES, memory_max);
    buf_init(&evaluation->list, LOGQL_EVAL_LABELS_MAX);
    buf_init(&evaluation->value, LOGQL_EVAL_LABELS_MAX);
    buf_init(&evaluation->encoded, LOGQL_EVAL_LABELS_MAX);
    enum err err = plan_expr(evaluation, expr, NULL, note);
    if (err != ERR_OK) {
        logql_eval_free(evaluation);
        return err;
    }
    *ret_evaluation = evaluation;
    return ERR_OK;
}

static void free_tracks(struct leaf_tracks *tracks)
{
    MAP_FOREACH (node, &tracks->by_set) {
        struct track *track = CONTAINER_OF(node, struct track, node);
        mem_free(track->pieces);
        buf_done(track->pack != NULL ? &track->pack->bytes : NULL);
    }
    map_done(&tracks->by_set);
}

void logql_eval_free(struct evaluation *evaluation)
{
    if (evaluation == NULL) {
        return;
    }
    for (size_t i = 0; i < evaluation->leaf_count; i++) {
        free_tracks(&evaluation->leaves[i]);
    }
    for (size_t i = 0; i < evaluation->subquery_count; i++) {
        free_tracks(&evaluation->subqueries[i].tracks);
    }
    for (size_t i = 0; i < evaluation->series_count; i++) {
        mem_free(evaluation->points[i]);
    }
    for (size_t i = 0; i < evaluation->replace_count; i++) {
        regex_go_free(evaluation->replaces[i].regex);
    }
    mem_free(evaluation->points);
    mem_free(evaluation->series);
    mem_free(evaluation->stack);
    map_done(&evaluation->sets);
    map_done(&evaluation->derived);
    buf_done(&evaluation->list);
    buf_done(&evaluation->value);
    buf_done(&evaluation->encoded);
    arena_done(&evaluation->arena);
    mem_free(evaluation);
}

const struct logql_eval_leaf *logql_eval_leaf(const struct evaluation *evaluation, size_t number)
{
    return number < evaluation->leaf_count ? &evaluation->leaves[number].leaf : NULL;
}

const struct leaf_tracks *logql_eval_tracks_of(const struct evaluation *evaluation,
                                               const struct logql_expr *expr)
{
    for (size_t i = 0;; i++) {
        const struct leaf_tracks *tracks =
            expr->input != NULL ? &evaluation->subqueries[i].tracks : &evaluation->leaves[i];
        if (tracks->expr == expr) {
            return tracks;
        }
    }
}

/* ---- memory and failure ---------------------------------------------------------------------- */

size_t logql_eval_memory(const struct evaluation *evaluation)
{
    return sizeof(*evaluation) + evaluation->arena.used + evaluation->arrays_bytes +
           evaluation->list.cap + evaluation->value.cap + evaluation->encoded.cap;
}

bool logql_eval_goes_on(struct evaluation *evaluation)
{
    if (evaluation->err == ERR_OK && evaluation->progress != NULL &&
        progress_is_canceled(evaluation->progress)) {
        evaluation->err = ERR_CANCELED;
    }
    return evaluation->err == ERR_OK;
}

bool logql_eval_has_room(struct evaluation *evaluation, size_t bytes)
{
    if (evaluation->err == ERR_OK &&
        logql_eval_memory(evaluation) + bytes > evaluation->memory_max) {
        evaluation->err = err_note_set(&evaluation->note, ERR_FULL,
                                       "the query produces too many series or points: wrap it in "
                                       "sum by (...) or topk, or use a longer step");
    }
    return evaluation->err == ERR_OK;
}

void *logql_eval_resize(struct evaluation *evaluation, void *array, size_t old_bytes, size_t bytes)
{
    evaluation->arrays_bytes += bytes - old_bytes;
    return mem_resize(array, bytes);
}

void *logql_eval_alloc(struct evaluation *evaluation, size_t bytes)
{
    if (!logql_eval_has_room(evaluation, bytes + BUCKET_BYTES)) {
        return NULL;
    }
    void *memory = arena_alloc(&evaluation->arena, bytes);
    CHECK(memory != NULL);
    evaluation->arrays_bytes += BUCKET_BYTES;
    return memset(memory, 0, bytes);
}

void logql_eval_refuse(struct evaluation *evaluation, const char *sentence,
                       const struct label_set *set)
{
    if (evaluation->err != ERR_OK) {
        return;
    }
    buf_clear(&evaluation->encoded);
    enum err err = labels_print(set->labels, &evaluation->encoded);
    struct bytes text = err == ERR_OK ? buf_bytes(&evaluation->encoded) : BYTES_LITERAL("");
    size_t len = 0;
    for (size_t letter = 1; letter > 0 && len < text.len && len < SHOWN_LABELS_MAX; len += letter) {
        letter = text_shown_len(bytes_from(text, len));
    }
    evaluation->err = err_note_set(&evaluation->note, ERR_BAD_INPUT, "%s: %.*s", sentence,
                                   BYTES_PRINT(bytes_of(text.data, len)));
}

/* ---- the stack ------------------------------------------------------------------------------- */

bool logql_eval_reserve(struct evaluation *evaluation, size_t count)
{
    size_t needed = evaluation->top + count;
    if (needed > evaluation->stack_room) {
        size_t old_bytes = evaluation->stack_room * sizeof(struct vector_item);
        size_t room = needed + needed / 4 + 16;
        size_t bytes = room * sizeof(struct vector_item);
        if (logql_eval_has_room(evaluation, bytes - old_bytes)) {
            evaluation->stack = logql_eval_resize(evaluation, evaluation->stack, old_bytes, bytes);
            evaluation->stack_room = room;
        }
    }
    return evaluation->err == ERR_OK;
}

void logql_eval_push(struct evaluation *evaluation, struct label_set *set, double value)
{
    if (logql_eval_reserve(evaluation, 1)) {
        evaluation->stack[evaluation->top++] = (struct vector_item){.set = set, .value = value};
    }
}

struct vector logql_eval_top(const struct evaluation *evaluation, size_t base)
{
    return (struct vector){evaluation->stack + base, evaluation->top - base};
}

void logql_eval_vector(struct evaluation *evaluation, const struct logql_expr *expr)
{
    size_t base = evaluation->top;
    if (!logql_eval_goes_on(evaluation)) {
        return;
    }
    switch (expr->kind) {
    case LOGQL_LITERAL:
        logql_eval_push(evaluation, &evaluation->no_labels, expr->number);
        break;
    case LOGQL_WINDOW:
        logql_eval_window(evaluation, expr);
        break;
    case LOGQL_FOLD:
        logql_eval_fold(evaluation, expr);
        break;
    case LOGQL_BINARY:
        logql_eval_binary(evaluation, expr);
        break;
    case LOGQL_CALL:
        logql_eval_call(evaluation, expr);
        break;
    }
    evaluation->top = evaluation->err == ERR_OK ? evaluation->top : base;
}

double logql_eval_scalar(struct evaluation *evaluation, const struct logql_expr *expr)
{
    if (expr == NULL) {
        return 1;
    }
    logql_eval_vector(evaluation, expr);
    return evaluation->err == ERR_OK ? evaluation->stack[--evaluation->top].value : 0;
}

void logql_eval_check_unique(struct evaluation *evaluation, struct vector vector,
                             const char *sentence)
{
    uint64_t stamp = ++evaluation->stamp;
    for (size_t i = 0; i < vector.count; i++) {
        if (vector.at[i].set->stamp == stamp) {
            logql_eval_refuse(evaluation, sentence, vector.at[i].set);
        }
        vector.at[i].set->stamp = stamp;
    }
}

struct vector logql_eval_result_of(struct evaluation *evaluation, const struct logql_expr *expr)
{
    evaluation->top = 0;
    logql_eval_vector(evaluation, expr);
    struct vector vector = logql_eval_top(evaluation, 0);
    logql_eval_check_unique(evaluation, vector,
                            "two series in the result have the same labels; wrap them in sum "
                            "by (...), or keep a label that distinguishes them");
    return vector;
}

/* ---- the result ------------------------------------------------------------------------------ */

static bool add_result_series(struct evaluation *evaluation, struct label_set *set)
{
    size_t count = evaluation->series_count;
    if (count == evaluation->series_room) {
        const size_t size = sizeof(struct logql_eval_series);
        size_t room = count + count / 2 + 4;
        if (!logql_eval_has_room(evaluation, (room - count) * (size + sizeof(void *)))) {
            return false;
        }
        evaluation->series =
            logql_eval_resize(evaluation, evaluation->series, count * size, room * size);
        evaluation->points = logql_eval_resize(evaluation, evaluation->points,
                                               count * sizeof(void *), room * sizeof(void *));
        evaluation->series_room = room;
    }
    evaluation->series[count] = (struct logql_eval_series){.labels = set->labels};
    evaluation->points[count] = NULL;
    set->series = ++evaluation->series_count;
    return true;
}

/* Appends a point to the result series of `set`. `left` is the maximum number of points still to
 * come, including this point. */
static void add_result_point(struct evaluation *evaluation, struct label_set *set,
                             struct logql_eval_point point, size_t left)
{
    if (evaluation->err != ERR_OK || (set->series == 0 && !add_result_series(evaluation, set))) {
        return;
    }
    struct logql_eval_series *series = &evaluation->series[set->series - 1];
    struct logql_eval_point **points = &evaluation->points[set->series - 1];
    size_t count = series->count;
    if ((count & (count - 1)) == 0) {
        size_t more = count == 0 ? 1 : count < left ? count : left;
        if (!logql_eval_has_room(evaluation, more * sizeof(point))) {
            return;
        }
        *points = logql_eval_resize(evaluation, *points, count * sizeof(point),
                                    (count + more) * sizeof(point));
        series->points = *points;
    }
    (*points)[series->count++] = point;
}

static void collect_raw_samples(struct evaluation *evaluation)
{
    const struct leaf_tracks *leaf = logql_eval_tracks_of(evaluation, evaluation->root);
    for (size_t i = 0; i < leaf->by_set.count && logql_eval_goes_on(evaluation); i++) {
        const struct track *track = leaf->tracks[i].track;
        for (size_t left = track->pack->count; left > 0; left--) {
            add_result_point(evaluation, track->set, logql_eval_unpack(track->pack), left);
        }
    }
}

static void collect_steps(struct evaluation *evaluation)
{
    for (; evaluation->step < evaluation->steps && evaluation->err == ERR_OK; evaluation->step++) {
        struct vector vector = logql_eval_result_of(evaluation, evaluation->root);
        for (size_t i = 0; i < vector.count; i++) {
            struct logql_eval_point point = {logql_eval_now(evaluation), vector.at[i].value};
            add_result_point(evaluation, vector.at[i].set, point,
                             (size_t)(evaluation->steps - evaluation->step));
        }
    }
}

static int by_labels_of_series(const void *a, const void *b)
{
    return logql_eval_compare_labels(((const struct logql_eval_series *)a)->labels,
                                     ((const struct logql_eval_series *)b)->labels);
}

enum err logql_eval_finish(struct evaluation *evaluation, struct progress *progress,
                           struct logql_eval_result *ret_result, struct err_note *note)
{
    CHECK(evaluation->stack == NULL);
    const struct logql_expr *root = evaluation->root;
    bool is_raw = root->kind == LOGQL_WINDOW && root->window == LOGQL_WINDOW_RAW;
    evaluation->progress = progress;
    (void)logql_eval_reserve(evaluation, 1);
    for (size_t i = 0; i < evaluation->leaf_count; i++) {
        logql_eval_prepare(evaluation, &evaluation->leaves[i]);
    }
    evaluation->is_full = false;
    logql_eval_subqueries(evaluation);
    (is_raw ? collect_raw_samples : collect_steps)(evaluation);
    if (evaluation->err != ERR_OK) {
        return err_note_set(note, evaluation->err, "%s", evaluation->note.text);
    }
    if (evaluation->series_count > 1 && (!evaluation->is_sorted || evaluation->steps > 1)) {
        qsort(evaluation->series, evaluation->series_count, sizeof(*evaluation->series),
              by_labels_of_series);
    }
    *ret_result = (struct logql_eval_result){.is_scalar = root->is_scalar,
                                             .is_matrix = is_raw,
                                             .series = evaluation->series,
                                             .count = evaluation->series_count};
    return ERR_OK;
}

struct bytes logql_eval_number(double value, char dest[LOGQL_EVAL_NUMBER_MAX])
{
    bool is_count = !signbit(value) && value < 0x1p64 && logql_eval_equal(value, trunc(value));
    return is_count ? text_u64((uint64_t)value, dest) : real_text(value, dest);
}
