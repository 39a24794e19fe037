/* Evaluates range functions, such as rate and sum_over_time, by sliding a window over the elements
 * of each series.
 *
 * The cost of a step is proportional to the elements that enter and leave the window. Only linear
 * regression reads the whole window.
 *
 * Sources: the manuals of Loki and Prometheus, and their test scripts for the extrapolation. */
#include "lines/sample.h"
#include "logql_promql_eval/metric_eval_priv.h"

#include <stdlib.h>

/* The window of one leaf (a selector with a range) at one evaluation step. */
struct window_step {
    const struct logql_expr *expr;
    enum logql_eval_needs needs;
    int64_t end;       /* last timestamp in the window */
    double lead;       /* seconds from `end` to the time of the step */
    int64_t first_key; /* `first_key` and `last_key` bound the keys of the elements in the window */
    int64_t last_key;
    int64_t next_start; /* first timestamp in the next step's window */
    double parameter;
};

/* ---- before the first step ------------------------------------------------------------------- */

static int by_labels_of_track(const void *a, const void *b)
{
    return logql_eval_compare_labels(((const struct listed_track *)a)->track->set->labels,
                                     ((const struct listed_track *)b)->track->set->labels);
}

static int by_value_of_piece(const void *a, const void *b, void *context)
{
    const struct track_piece *pieces = context;
    return logql_eval_order(pieces[*(const uint32_t *)a].value, pieces[*(const uint32_t *)b].value);
}

static void rank_pieces(struct track *track)
{
    uint32_t *order = mem_alloc_array(track->count, sizeof(*order));
    for (uint32_t i = 0; i < track->count; i++) {
        order[i] = i;
    }
    qsort_r(order, track->count, sizeof(*order), by_value_of_piece, track->pieces);
    for (uint32_t rank = 0; rank < track->count; rank++) {
        track->pieces[order[rank]].rank = rank;
        track->pieces[rank].ranked = order[rank];
    }
    mem_free(order);
}

/* Sorts a series' points by unpacking, sorting and repacking them, so that only one series at a
 * time is uncompressed. */
static void sort_points(struct evaluation *evaluation, const struct leaf_tracks *leaf,
                        struct track *track)
{
    struct point_pack *pack = track->pack;
    if (pack->count == 0 ||
        !logql_eval_has_room(evaluation, pack->count * sizeof(*track->pieces))) {
        return;
    }
    logql_eval_set_room(evaluation, track, pack->count);
    logql_eval_pack_rewind(pack);
    while (pack->count > 0) {
        struct logql_eval_point point = logql_eval_unpack(pack);
        track->pieces[track->count++] =
            (struct track_piece){.key = point.time, .value = point.value};
    }
    logql_eval_tidy(leaf, track);
    for (uint32_t i = 0;
         i < track->count && logql_eval_has_room(evaluation, logql_eval_pack_growth(pack)); i++) {
        const struct track_piece *piece = &track->pieces[i];
        logql_eval_pack(evaluation, pack, (struct logql_eval_point){piece->key, piece->value});
    }
    logql_eval_pack_rewind(pack);
    track->count = 0;
    logql_eval_set_room(evaluation, track, 1);
}

void logql_eval_prepare(struct evaluation *evaluation, struct leaf_tracks *leaf)
{
    leaf->tracks = logql_eval_alloc(evaluation, (leaf->by_set.count + 1) * sizeof(*leaf->tracks));
    size_t count = 0;
    MAP_FOREACH (node, &leaf->by_set) {
        if (!logql_eval_goes_on(evaluation)) {
            return;
        }
        struct track *track = CONTAINER_OF(node, struct track, node);
        leaf->tracks[count++] = (struct listed_track){track, INT64_MIN};
        logql_eval_tidy(leaf, track);
        if (leaf->leaf.needs == LOGQL_EVAL_VALUES) {
            rank_pieces(track);
        } else if (leaf->leaf.needs == LOGQL_EVAL_POINTS) {
            sort_points(evaluation, leaf, track);
        }
    }
    if (count > 1) {
        qsort(leaf->tracks, count, sizeof(*leaf->tracks), by_labels_of_track);
    }
}

/* ---- sliding the window ---------------------------------------------------------------------- */

/* Adds `weight` at `rank` in the series' Fenwick tree. The addition is modulo 2^32, so a negated
 * weight subtracts. */
static void weigh_rank(struct track *track, uint32_t rank, uint32_t weight)
{
    for (; rank < track->count; rank |= rank + 1) {
        track->pieces[rank].tree += weight;
    }
}

static void slide_window(struct track *track, const struct window_step *step)
{
    struct track_piece *pieces = track->pieces;
    for (; track->high < track->count && pieces[track->high].key <= step->last_key; track->high++) {
        const struct track_piece *piece = &pieces[track->high];
        if (step->needs == LOGQL_EVAL_VALUES) {
            weigh_rank(track, piece->rank, piece->weight);
        }
        if (track->high == track->middle) {
            track->back = *piece;
        } else {
            logql_eval_merge(step->needs, &track->back, piece);
        }
    }
    for (; track->low < track->high && pieces[track->low].key < step->first_key; track->low++) {
        if (step->needs == LOGQL_EVAL_VALUES) {
            weigh_rank(track, pieces[track->low].rank, -pieces[track->low].weight);
            track->back.weight -= pieces[track->low].weight;
        }
    }
}

/* Returns the merge of the window's elements from index `from` on. `from` must never decrease
 * between calls. */
static struct track_piece merge_window(struct track *track, enum logql_eval_needs needs,
                                       uint32_t from)
{
    if (from > track->middle) {
        for (uint32_t i = track->high - 1; i > from; i--) {
            logql_eval_merge(needs, &track->pieces[i - 1], &track->pieces[i]);
        }
        track->middle = track->high;
    }
    if (from == track->middle) {
        return track->back;
    }
    struct track_piece all = track->pieces[from];
    if (track->middle < track->high) {
        logql_eval_merge(needs, &all, &track->back);
    }
    return all;
}

/* ---- quantiles ------------------------------------------------------------------------------- */

/* Returns the value at the 0-based position `before` among the window's values in ascending
 * order. */
static double value_at_place(const struct track *track, size_t before)
{
    uint32_t rank = 0;
    for (uint32_t bit = 1U << (31 - __builtin_clz(track->count)); bit > 0; bit /= 2) {
        if (rank + bit < track->count && track->pieces[rank + bit - 1].tree <= before) {
            rank += bit;
            before -= track->pieces[rank - 1].tree;
        }
    }
    return track->pieces[track->pieces[rank].ranked].value;
}

static double quantile_of_window(const struct track *track, double q)
{
    size_t index = 0;
    double share = 0;
    if (!logql_eval_place_quantile(q, track->back.weight, &index, &share)) {
        return share;
    }
    double below = value_at_place(track, index);
    return share > 0 ? below * (1 - share) + value_at_place(track, index + 1) * share : below;
}

/* ---- points ---------------------------------------------------------------------------------- */

/* Returns what a point with `value` contributes when the previous point, `before`, is in the same
 * window: 1 for a change or a reset that is counted, or the amount lost in a counter reset. */
static double measure_neighbours(enum logql_window window, double before, double value)
{
    if (window == LOGQL_WINDOW_CHANGES) {
        return !logql_eval_equal(before, value) && !(isnan(before) && isnan(value));
    }
    if (window == LOGQL_WINDOW_DELTA || !(value < before)) {
        return 0;
    }
    return window == LOGQL_WINDOW_RESETS ? 1 : before;
}

/* Discards the elements before index `from`, and resizes the array so that a few more fit. Returns
 * false if the evaluation has failed. */
static bool keep_points_from(struct evaluation *evaluation, struct track *track, uint32_t from)
{
    const size_t size = sizeof(*track->pieces);
    track->count -= from;
    track->low = 0;
    track->middle = track->middle > from ? track->middle - from : 0;
    track->high -= from;
    memmove(track->pieces, track->pieces + from, track->count * size);
    size_t more = track->count / 4 + 2;
    size_t room = track->count + (more < track->pack->count ? more : track->pack->count + 1);
    if (room > track->room && !logql_eval_has_room(evaluation, (room - track->room) * size)) {
        return false;
    }
    logql_eval_set_room(evaluation, track, room);
    return true;
}

/* Unpacks the points up to the end of this step's window, plus one more, which shows when the
 * series has data again. */
static void unpack_points(struct evaluation *evaluation, struct track *track,
                          const struct window_step *step)
{
    while (track->pack->count > 0 &&
           (track->count == 0 || track->pieces[track->count - 1].key <= step->last_key)) {
        if (track->count == track->room && !keep_points_from(evaluation, track, track->low)) {
            return;
        }
        struct logql_eval_point point = logql_eval_unpack(track->pack);
        struct track_piece *piece = &track->pieces[track->count++];
        *piece = (struct track_piece){.key = point.time, .value = point.value};
        if (piece > track->pieces) {
            piece->total.sum = measure_neighbours(step->expr->window, piece[-1].value, point.value);
        }
    }
}

/* Computes rate, increase or delta: the rise from the first to the last point, extrapolated to the
 * edges of the window. Where the series appears to begin or end, extrapolates by only half the
 * average interval between points. A counter is never extrapolated below 0. */
static double extrapolate_rise(struct track *track, const struct window_step *step)
{
    const struct track_piece *first = &track->pieces[track->low];
    const struct track_piece *last = &track->pieces[track->high - 1];
    double covered = logql_seconds(last->key - first->key);
    double range = logql_seconds(step->expr->range);
    double rise = last->value - first->value +
                  exact_value(merge_window(track, LOGQL_EVAL_POINTS, track->low + 1).total);
    double distance = covered / (double)(last - first);
    double before = logql_seconds(step->expr->range - (step->end - first->key));
    double behind = logql_seconds(step->end - last->key);
    before = before < distance * 1.1 ? before : distance / 2;
    behind = behind < distance * 1.1 ? behind : distance / 2;
    if (step->expr->window != LOGQL_WINDOW_DELTA && rise > 0 && first->value >= 0) {
        before = fmin(before, covered * (first->value / rise));
    }
    double factor = (before + covered + behind) / covered;
    return rise * (step->expr->window == LOGQL_WINDOW_RATE ? factor / range : factor);
}

/* Computes deriv or predict_linear by least-squares linear regression over the window's points. */
static double regress_points(const struct track *track, const struct window_step *step)
{
    const struct track_piece *first = &track->pieces[track->low];
    double count = 0;
    double mean_time = 0;
    double mean_value = 0;
    double spread = 0;
    double together = 0;
    for (const struct track_piece *point = first; point < &track->pieces[track->high]; point++) {
        double time = logql_seconds(point->key - step->end);
        double distance = time - mean_time;
        count++;
        mean_time += distance / count;
        mean_value += (point->value - mean_value) / count;
        spread += distance * (time - mean_time);
        together += distance * (point->value - mean_value);
    }
    double slope = together / spread;
    double ahead = step->lead + step->parameter - mean_time;
    return step->expr->window == LOGQL_WINDOW_DERIV ? slope : mean_value + slope * ahead;
}

/* Computes a range function that needs individual points. Returns false if the window has too few
 * points for a result. */
static bool value_of_points(struct track *track, const struct window_step *step, double *ret_value)
{
    enum logql_window window = step->expr->window;
    const struct track_piece *last = &track->pieces[track->high - 1];
    bool counts = window == LOGQL_WINDOW_CHANGES || window == LOGQL_WINDOW_RESETS;
    if (last->key == track->pieces[track->low].key) {
        *ret_value = 0;
        return counts || step->expr->dialect == LOGQL_OF_LINES;
    }
    double rise = last->value - last[-1].value;
    if (counts) {
        *ret_value = merge_window(track, LOGQL_EVAL_POINTS, track->low + 1).total.sum;
    } else if (window == LOGQL_WINDOW_IDELTA) {
        *ret_value = rise;
    } else if (window == LOGQL_WINDOW_IRATE) {
        *ret_value = (rise < 0 ? last->value : rise) / logql_seconds(last->key - last[-1].key);
    } else if (window == LOGQL_WINDOW_DERIV || window == LOGQL_WINDOW_PREDICT) {
        *ret_value = regress_points(track, step);
    } else {
        *ret_value = extrapolate_rise(track, step);
    }
    return true;
}

/* Pushes the range function's value for one series. If the next window shares no points with this
 * window, frees the points at once, so an instant query has only one series unpacked at a time. */
static void push_points(struct evaluation *evaluation, struct track *track,
                        const struct window_step *step)
{
    double value = 0;
    if (value_of_points(track, step, &value)) {
        logql_eval_push(evaluation, track->set, value);
    }
    if (track->pieces[track->high - 1].key < step->next_start) {
        (void)keep_points_from(evaluation, track, track->high);
    }
}

/* ---- evaluating a step ----------------------------------------------------------------------- */

static double value_of_slices(struct track *track, const struct window_step *step)
{
    enum logql_window window = step->expr->window;
    struct track_piece all = merge_window(track, step->needs, track->low);
    if (step->needs == LOGQL_EVAL_SPREAD) {
        double variance = all.squares / all.count;
        return window == LOGQL_WINDOW_STDDEV ? sqrt(variance) : variance;
    }
    if (step->needs != LOGQL_EVAL_COUNT && step->needs != LOGQL_EVAL_SUM) {
        return window == LOGQL_WINDOW_LAST_TIME ? logql_seconds(all.time) : all.value;
    }
    double sum = exact_value(all.total);
    if (window == LOGQL_WINDOW_SUM_RATE || window == LOGQL_WINDOW_BYTES_RATE) {
        return sum / logql_seconds(step->expr->range);
    }
    return window == LOGQL_WINDOW_AVG ? sum / all.count : window == LOGQL_WINDOW_PRESENT ? 1 : sum;
}

/* True if the last value in the window is a staleness marker. Only selectors without a range get
 * markers. A marker is a NaN, so a number with the same timestamp counts as later. */
static bool has_series_ended(struct track *track, const struct window_step *step)
{
    return step->needs == LOGQL_EVAL_LAST &&
           sample_is_stale(merge_window(track, step->needs, track->low).value);
}

static struct window_step step_of_leaf(struct evaluation *evaluation,
                                       const struct leaf_tracks *tracks)
{
    const struct logql_eval_leaf *leaf = &tracks->leaf;
    /* With the @ modifier, every step has the same window, so its points are kept. */
    int64_t stride = tracks->expr->pin == LOGQL_PIN_NONE ? leaf->step : 0;
    int64_t start = leaf->from + evaluation->step * stride;
    int64_t end = start + (leaf->range - 1);
    double lead = stride > 0 ? logql_seconds(tracks->expr->offset)
                             : logql_seconds(logql_eval_now(evaluation)) - logql_seconds(end);
    bool is_by_time = leaf->needs == LOGQL_EVAL_POINTS;
    bool is_last = evaluation->step + 1 == evaluation->steps;
    return (struct window_step){.expr = tracks->expr,
                                .needs = leaf->needs,
                                .end = end,
                                .lead = lead,
                                .first_key = is_by_time ? start : logql_eval_slice_of(leaf, start),
                                .last_key = is_by_time ? end : logql_eval_slice_of(leaf, end),
                                .next_start = is_last ? INT64_MAX : start + stride,
                                .parameter =
                                    logql_eval_scalar(evaluation, tracks->expr->parameters[0])};
}

void logql_eval_window(struct evaluation *evaluation, const struct logql_expr *expr)
{
    const struct leaf_tracks *leaf = logql_eval_tracks_of(evaluation, expr);
    const struct window_step step = step_of_leaf(evaluation, leaf);
    size_t base = evaluation->top;
    for (size_t i = 0; i < leaf->by_set.count; i++) {
        struct listed_track *listed = &leaf->tracks[i];
        if (listed->next_key > step.last_key || !logql_eval_goes_on(evaluation)) {
            continue;
        }
        struct track *track = listed->track;
        if (step.needs == LOGQL_EVAL_POINTS) {
            unpack_points(evaluation, track, &step);
        }
        slide_window(track, &step);
        if (track->low == track->high) {
            listed->next_key =
                track->high < track->count ? track->pieces[track->high].key : INT64_MAX;
            continue;
        }
        if (step.needs == LOGQL_EVAL_VALUES) {
            logql_eval_push(evaluation, track->set, quantile_of_window(track, step.parameter));
        } else if (step.needs == LOGQL_EVAL_POINTS) {
            push_points(evaluation, track, &step);
        } else if (!has_series_ended(track, &step)) {
            logql_eval_push(evaluation, track->set, value_of_slices(track, &step));
        }
    }
    if (expr->window == LOGQL_WINDOW_ABSENT) {
        logql_eval_absent(evaluation, expr, base);
    } else if (expr->window != LOGQL_WINDOW_FIRST && expr->window != LOGQL_WINDOW_LAST) {
        logql_eval_drop_names(evaluation, expr, logql_eval_top(evaluation, base));
    }
}
