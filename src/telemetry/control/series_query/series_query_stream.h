/* Sends the series of a cursor to another node in pieces, and reads them there as a cursor.
 *
 *   piece  = { 0 | labels blob | 1 | count u16 | { sample } }
 *   sample = change of the time step, zigzag varint | form u8 | value
 *
 * A value is the XOR with the previous value's bits. `form` has the number of its trailing zero
 * bytes in the high half, and the number of bytes that follow in the low half. With the form 0xff,
 * the value is 8 bytes and the blob of a native histogram. Each run starts from time, step and
 * value 0. */
#ifndef SERIES_QUERY_SERIES_QUERY_STREAM_H
#define SERIES_QUERY_SERIES_QUERY_STREAM_H

#include "logql_promql_eval/metric_eval.h"

enum {
    SERIES_STREAM_RUN_MAX = 512
};

/* Set the first two fields and zero the rest. */
struct series_stream_writer {
    struct series_cursor *from;
    /* If not NULL, only the samples that this leaf needs are sent. */
    const struct metric_eval_range_selector *leaf;
    bool is_in_series;
    struct sample_run run;
    size_t sent; /* samples of `run` */
};

/* Appends the next piece, which ends once `to` has `piece_bytes`. Returns the cursor's error, or
 * ERR_FULL if `to` is full. */
ERR_CHECKED enum err series_stream_write(struct series_stream_writer *stream, size_t piece_bytes,
                                         struct buf *to, bool *ret_is_last);

/* Returns the next piece, which is valid until the next call. */
typedef enum err series_stream_fetch_fn(void *context, struct bytes *ret_piece, bool *ret_is_last,
                                        struct err_note *note);

/* Returns a cursor over the pieces. It returns the errors of `fetch`, and ERR_MISMATCH if the
 * pieces are malformed or break the order that a cursor guarantees. */
struct series_cursor *series_stream_reader_new(series_stream_fetch_fn *fetch, void *context);
/* Frees a cursor that series_stream_reader_new has returned. */
void series_stream_reader_free(struct series_cursor *cursor);

#endif
