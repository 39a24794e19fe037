/* A series cursor over arrays in memory, and the transfer of a partial result between two
 * evaluations. */
#ifndef ARRAY_CURSOR_H
#define ARRAY_CURSOR_H

#include "list/list.h"
#include "logql_promql_eval/metric_eval.h"

struct array_series {
    struct bytes labels;
    struct sample_run samples;
};

struct array_cursor {
    struct series_cursor cursor;
    const struct array_series *next;
    size_t left;
    size_t run_max;
    struct sample_run unread;
};

static inline enum err array_cursor_next_series(struct series_cursor *cursor,
                                                struct bytes *ret_labels)
{
    struct array_cursor *self = CONTAINER_OF(cursor, struct array_cursor, cursor);
    *ret_labels = (struct bytes){0};
    if (self->left > 0) {
        *ret_labels = self->next->labels;
        self->unread = self->next->samples;
        self->next++;
        self->left--;
    }
    return ERR_OK;
}

static inline enum err array_cursor_next_samples(struct series_cursor *cursor,
                                                 struct sample_run *ret_run)
{
    struct array_cursor *self = CONTAINER_OF(cursor, struct array_cursor, cursor);
    *ret_run = self->unread;
    ret_run->count = min_u64(ret_run->count, self->run_max);
    if (ret_run->count > 0) {
        self->unread.times += ret_run->count;
        self->unread.values += ret_run->count;
        self->unread.histograms =
            ret_run->histograms != NULL ? ret_run->histograms + ret_run->count : NULL;
        self->unread.count -= ret_run->count;
    }
    return ERR_OK;
}

/* Returns a cursor over `count` series that delivers at most `run_max` samples at a time. */
static inline struct array_cursor array_cursor_of(const struct array_series *series, size_t count,
                                                  size_t run_max)
{
    return (struct array_cursor){.cursor = {.next_series = array_cursor_next_series,
                                            .next_samples = array_cursor_next_samples},
                                 .next = series,
                                 .left = count,
                                 .run_max = run_max};
}

/* Encodes the partial result of `from` in pieces, and merges them into `to`. */
static inline enum err transfer_partial_result(struct metric_evaluation *from,
                                               struct metric_evaluation *to, size_t piece_bytes,
                                               struct err_note *note)
{
    struct buf piece;
    buf_init(&piece, piece_bytes + 2 * (size_t)METRIC_EVAL_RECORD_BYTES_MAX);
    enum err err = ERR_OK;
    for (bool is_last = false; !is_last && err == ERR_OK;) {
        buf_clear(&piece);
        err = metric_eval_encode_partial(from, piece_bytes, &piece, &is_last, note);
        err = err == ERR_OK ? metric_eval_merge_partial(to, buf_bytes(&piece), note) : err;
    }
    buf_done(&piece);
    return err;
}

#endif
