/* Stores incoming cells as the elements of a series.
 *
 * Elements are appended as they arrive. A full array is sorted and merged, and grows only if that
 * frees too little space. Memory use therefore depends on the number of slices, not of cells.
 * Points cannot be merged, so they are compressed as they arrive. */
#include "logql_promql_eval/metric_eval_priv.h"

#include <stdlib.h>

enum {
    /* extra bytes for a new label set and series: allocation rounding and hash maps */
    TRACK_OVERHEAD = 128
};

/* Merges the count, mean and sum of squared deviations of `other` into `to`. Source: Chan, Golub
 * and LeVeque, "Updating formulae and a pairwise algorithm", 1979. */
static void merge_spreads(struct track_piece *to, const struct track_piece *other)
{
    double count = to->count + other->count;
    double distance = other->mean - to->mean;
    to->squares += other->squares + distance * distance * to->count * other->count / count;
    to->mean += distance * other->count / count;
    to->count = count;
}

void logql_eval_merge(enum logql_eval_needs needs, struct track_piece *to,
                      const struct track_piece *other)
{
    switch (needs) {
    case LOGQL_EVAL_COUNT:
    case LOGQL_EVAL_SUM:
    case LOGQL_EVAL_POINTS:
        if (needs != LOGQL_EVAL_POINTS) {
            to->count += other->count;
        }
        exact_add(&to->total, other->total.sum);
        to->total.rest += other->total.rest;
        break;
    case LOGQL_EVAL_SPREAD:
        merge_spreads(to, other);
        break;
    case LOGQL_EVAL_MIN:
        to->value = logql_eval_min(to->value, other->value);
        break;
    case LOGQL_EVAL_MAX:
        to->value = logql_eval_max(to->value, other->value);
        break;
    case LOGQL_EVAL_FIRST:
    case LOGQL_EVAL_LAST:
        if ((logql_eval_order_points(other->time, other->value, to->time, to->value) < 0) ==
            (needs == LOGQL_EVAL_FIRST)) {
            to->time = other->time;
            to->value = other->value;
        }
        break;
    case LOGQL_EVAL_VALUES:
        to->weight += other->weight;
        break;
    }
}

static int by_key_of_piece(const void *a, const void *b)
{
    const struct track_piece *one = a;
    const struct track_piece *other = b;
    return logql_eval_order_points(one->key, one->value, other->key, other->value);
}

/* Merges `other` into `to` and returns true, or returns false if the elements must stay separate.
 * Only elements with the same key are merged. Points with the same timestamp are merged for a
 * metric, which has one sample per timestamp, but not for log lines. */
static bool absorb_piece(const struct leaf_tracks *leaf, struct track_piece *to,
                         const struct track_piece *other)
{
    enum logql_eval_needs needs = leaf->leaf.needs;
    if (to->key != other->key ||
        (needs == LOGQL_EVAL_VALUES && logql_eval_order(to->value, other->value) != 0) ||
        (needs == LOGQL_EVAL_POINTS && leaf->expr->dialect == LOGQL_OF_LINES)) {
        return false;
    }
    if (needs == LOGQL_EVAL_POINTS) {
        to->value = logql_eval_max(to->value, other->value);
    } else {
        logql_eval_merge(needs, to, other);
    }
    return true;
}

void logql_eval_tidy(const struct leaf_tracks *leaf, struct track *track)
{
    struct track_piece *pieces = track->pieces;
    uint32_t sorted = 1;
    while (sorted < track->count && by_key_of_piece(&pieces[sorted - 1], &pieces[sorted]) <= 0) {
        sorted++;
    }
    if (sorted < track->count) {
        qsort(pieces, track->count, sizeof(*pieces), by_key_of_piece);
    }
    uint32_t kept = 0;
    for (uint32_t i = 0; i < track->count; i++) {
        if (kept == 0 || !absorb_piece(leaf, &pieces[kept - 1], &pieces[i])) {
            pieces[kept++] = pieces[i];
        }
    }
    track->count = kept;
}

/* Converts a cell to an element. Returns false if the slice or the cell is not valid for this
 * leaf. */
static bool piece_of_cell(const struct logql_eval_leaf *leaf, int64_t slice,
                          const struct cell *cell, struct track_piece *ret_piece)
{
    struct track_piece piece = {.key = slice, .count = (double)cell->count};
    switch ((enum logql_eval_needs)leaf->needs) {
    case LOGQL_EVAL_COUNT:
        piece.total.sum = piece.count;
        break;
    case LOGQL_EVAL_SUM:
        piece.total = (struct exact_sum){cell->sum, cell->rest};
        break;
    case LOGQL_EVAL_SPREAD:
        piece.mean = logql_eval_cell_mean(cell);
        piece.squares = cell->squares;
        break;
    case LOGQL_EVAL_MIN:
        piece.value = cell->min;
        break;
    case LOGQL_EVAL_MAX:
        piece.value = cell->max;
        break;
    case LOGQL_EVAL_FIRST:
        piece.value = cell->first;
        piece.time = cell->first_time;
        break;
    case LOGQL_EVAL_LAST:
        piece.value = cell->last;
        piece.time = cell->last_time;
        break;
    case LOGQL_EVAL_VALUES:
        piece.key = logql_eval_slice_of(leaf, cell->last_time);
        piece.value = cell->last;
        piece.weight = 1;
        break;
    case LOGQL_EVAL_POINTS:
        piece.key = cell->last_time;
        piece.value = cell->last;
        break;
    }
    *ret_piece = piece;
    if (leaf->needs >= LOGQL_EVAL_VALUES) {
        return slice == LOGQL_EVAL_ALONE && cell->count == 1 &&
               logql_eval_slice_of(leaf, cell->last_time) >= 0;
    }
    return slice > 0 && slice < 2 * leaf->steps && cell->count > 0;
}

static bool is_set_of_labels(struct bytes labels)
{
    struct label label;
    struct bytes before = {NULL, 0};
    while (labels_next(&labels, &label)) {
        if (label.value.len == 0 || (before.data != NULL && bytes_cmp(before, label.name) >= 0)) {
            return false;
        }
        before = label.name;
    }
    return labels.len == 0;
}

/* The leaves may use half of the memory. The results of subqueries, which are added once the stack
 * exists, may use another quarter. */
static bool may_put_bytes(const struct evaluation *evaluation, size_t bytes)
{
    const size_t quarters = evaluation->stack == NULL ? 2 : 3;
    return logql_eval_memory(evaluation) + bytes <= evaluation->memory_max / 4 * quarters;
}

static bool is_track_of(const struct map_node *node, const void *set)
{
    return CONTAINER_OF_CONST(node, struct track, node)->set == set;
}

void logql_eval_set_room(struct evaluation *evaluation, struct track *track, size_t room)
{
    const size_t size = sizeof(*track->pieces);
    track->pieces = logql_eval_resize(evaluation, track->pieces, track->room * size, room * size);
    track->room = (uint32_t)room;
}

/* Finds or creates the leaf's data for the series `labels`. A new series has capacity for one
 * element. */
static enum err find_track(struct evaluation *evaluation, struct leaf_tracks *leaf,
                           struct bytes labels, struct track **ret_track)
{
    struct label_set *set = logql_eval_find_set(evaluation, labels);
    struct map_node *node =
        set != NULL ? map_find(&leaf->by_set, set->node.hash, is_track_of, set) : NULL;
    if (node != NULL) {
        *ret_track = CONTAINER_OF(node, struct track, node);
        return ERR_OK;
    }
    if (!is_set_of_labels(labels)) {
        return ERR_BAD_INPUT;
    }
    size_t pack_bytes = leaf->leaf.needs == LOGQL_EVAL_POINTS ? sizeof(struct point_pack) : 0;
    if (!may_put_bytes(evaluation, sizeof(*set) + labels.len + sizeof(struct track) + pack_bytes +
                                       TRACK_OVERHEAD)) {
        return ERR_FULL;
    }
    struct track *track = logql_eval_alloc(evaluation, sizeof(*track));
    CHECK(track != NULL);
    track->set = set != NULL ? set : logql_eval_add_set(evaluation, labels);
    track->pack = pack_bytes > 0 ? logql_eval_alloc(evaluation, pack_bytes) : NULL;
    logql_eval_set_room(evaluation, track, 1);
    map_insert(&leaf->by_set, &track->node, track->set->node.hash);
    *ret_track = track;
    return ERR_OK;
}

/* Makes space for another element by merging elements or growing the array. Returns false if the
 * memory limit does not allow it. */
static bool make_room_for_piece(struct evaluation *evaluation, const struct leaf_tracks *leaf,
                                struct track *track)
{
    const size_t size = sizeof(*track->pieces);
    logql_eval_tidy(leaf, track);
    size_t room = (size_t)track->count + track->count / 2 + 1;
    if (track->count < track->room - track->room / 4) {
        return true;
    }
    if (room > INT32_MAX || !may_put_bytes(evaluation, (room - track->room) * size)) {
        return false;
    }
    logql_eval_set_room(evaluation, track, room);
    return true;
}

/* Appends a point to the pack. Also checks that the whole series would fit in memory uncompressed,
 * because it must be unpacked for sorting. */
static enum err put_point(struct evaluation *evaluation, struct point_pack *pack,
                          const struct track_piece *piece)
{
    if (!may_put_bytes(evaluation, logql_eval_pack_growth(pack) + pack->count * sizeof(*piece))) {
        return ERR_FULL;
    }
    logql_eval_pack(evaluation, pack, (struct logql_eval_point){piece->key, piece->value});
    return ERR_OK;
}

enum err logql_eval_put(struct evaluation *evaluation, size_t leaf, struct bytes series,
                        int64_t slice, const struct cell *cell)
{
    CHECK(evaluation->stack == NULL);
    return leaf < evaluation->leaf_count
               ? logql_eval_put_into(evaluation, &evaluation->leaves[leaf], series, slice, cell)
               : ERR_BAD_INPUT;
}

enum err logql_eval_put_into(struct evaluation *evaluation, struct leaf_tracks *tracks,
                             struct bytes series, int64_t slice, const struct cell *cell)
{
    struct track_piece piece;
    if (!piece_of_cell(&tracks->leaf, slice, cell, &piece)) {
        return ERR_BAD_INPUT;
    }
    if (evaluation->is_full) {
        return ERR_FULL;
    }
    if (tracks->last_put == NULL || !bytes_eq(tracks->last_put->set->labels, series)) {
        TRY(find_track(evaluation, tracks, series, &tracks->last_put));
    }
    struct track *track = tracks->last_put;
    if (track->pack != NULL) {
        return put_point(evaluation, track->pack, &piece);
    }
    if (track->count > 0 && absorb_piece(tracks, &track->pieces[track->count - 1], &piece)) {
        return ERR_OK;
    }
    if (track->count == track->room && !make_room_for_piece(evaluation, tracks, track)) {
        evaluation->is_full = true;
        return ERR_FULL;
    }
    track->pieces[track->count++] = piece;
    return ERR_OK;
}
