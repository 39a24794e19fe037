/* The interface through which metric series are read, one series at a time. Files, merges of other
 * cursors and responses of other nodes implement it.
 *
 * Invariants:
 *   1. Series come in ascending order of their encoded labels (bytes_cmp), each at most once.
 *   2. The samples of a series come in strictly ascending order of time.
 *   3. A cursor returns an error if it cannot deliver everything that was selected. */
#ifndef LINES_SERIES_CURSOR_H
#define LINES_SERIES_CURSOR_H

#include "bytes/bytes.h"
#include "err/err.h"

/* Consecutive samples of one series. The arrays are valid until the next call of the cursor. */
struct sample_run {
    const int64_t *times; /* Unix time in ns */
    const double *values; /* may be staleness markers (sample.h) */
    /* NULL if the run has no native histogram. Otherwise the text of each sample that is one
     * (sample.h), and an empty string for the others. */
    const struct bytes *histograms;
    size_t count;
};

struct series_cursor {
    /* Moves to the next series and skips the unread samples of the current one. `*ret_labels` is a
     * stored label set (labels.h), valid until the next call of this function. It is empty after
     * the last series. A series may turn out to have no samples in the selected time range. */
    enum err (*next_series)(struct series_cursor *cursor, struct bytes *ret_labels);
    /* Returns the next samples of the current series, or an empty run if there are no more. */
    enum err (*next_samples)(struct series_cursor *cursor, struct sample_run *ret_run);
    struct err_note note; /* describes the error that a function has returned */
};

#endif
