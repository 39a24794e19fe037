/* Merges cursors (series_cursor.h) into one. The inputs may have the same series, with time ranges
 * that overlap or come in any order.
 *
 * A series has each timestamp once. If inputs disagree, the result does not depend on their order:
 * a native histogram beats a number, a number beats a staleness marker, and otherwise the larger
 * sample wins. */
#ifndef LINES_SERIES_MERGE_H
#define LINES_SERIES_MERGE_H

#include "lines/series_cursor.h"

/* Returns a cursor that merges `count` (may be 0) inputs, none of which has been read. The array is
 * copied, and the inputs are borrowed. An input's error and note become those of the result. */
struct series_cursor *series_merge_new(struct series_cursor *const *inputs, size_t count);
/* Frees a cursor that series_merge_new has returned. Accepts NULL. */
void series_merge_free(struct series_cursor *merged);

/* Returns whether a sample replaces another with the same timestamp. The histogram of a sample that
 * is a number is empty. */
bool sample_replaces(double value, struct bytes histogram, double old_value,
                     struct bytes old_histogram);

#endif
