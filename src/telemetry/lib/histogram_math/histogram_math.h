/* Computes with native histograms (native_histogram.h): sums, differences, counter resets, and
 * estimates such as quantiles.
 *
 * Two histograms are combined in their common layout: the lower schema, the wider zero bucket, or
 * the custom bounds that both have.
 *
 * Source: https://prometheus.io/docs/specs/native_histograms/, section "PromQL". */
#ifndef HISTOGRAM_MATH_HISTOGRAM_MATH_H
#define HISTOGRAM_MATH_HISTOGRAM_MATH_H

#include "native_histogram/native_histogram.h"

/* A histogram that owns its arrays. A zeroed struct is an empty histogram with schema 0. */
struct owned_histogram {
    struct native_histogram data;
    struct buf storage;
    double sum_error; /* the rounding error that additions have left in `data.sum` */
};

/* The flags that histogram_add returns. */
enum {
    /* Only one of the histograms has custom bounds, so nothing was added. */
    HISTOGRAM_INCOMPATIBLE = 1,
    HISTOGRAM_BOUNDS_DIFFER = 2, /* custom buckets were merged */
    HISTOGRAM_HINTS_CONFLICT = 4 /* one hint says that there was a reset, and the other denies it */
};

/* ---- histogram_arithmetic.c ------------------------------------------------------------------ */

void histogram_done(struct owned_histogram *histogram);
/* Replaces the histogram with the text of a sample. If the text is malformed, returns ERR_BAD_INPUT
 * and leaves the histogram empty. */
ERR_CHECKED enum err histogram_load(struct owned_histogram *histogram, struct bytes text);
/* Replaces `to` with a copy of `from`, which must be another histogram. */
void histogram_copy(struct owned_histogram *to, const struct native_histogram *from);
/* Adds `factor` times `other` to `to`, and returns HISTOGRAM_ flags. The sum may have more than
 * NATIVE_HISTOGRAM_BUCKETS_MAX buckets. */
unsigned histogram_add(struct owned_histogram *to, const struct native_histogram *other,
                       double factor);
/* Multiplies all counts and the sum by `factor`, and divides them by `divisor`. A division by 0
 * removes the buckets. */
void histogram_scale(struct native_histogram *histogram, double factor, double divisor);
/* True if the counter was reset between the two histograms: a count has fallen, or the resolution
 * has risen. */
bool histogram_is_reset(const struct native_histogram *previous,
                        const struct native_histogram *current);
/* True if the histograms have the same layout, counts and sum. The reset hints are ignored. */
bool histogram_equals(const struct native_histogram *a, const struct native_histogram *b);
/* Returns the upper bound of the positive bucket `index` in an exponential schema. */
double histogram_exponential_bound(int32_t schema, int64_t index);

/* ---- histogram_estimate.c -------------------------------------------------------------------- */

/* Which bounds belong to a bucket. The values are those of Prometheus' HTTP API. */
enum histogram_boundaries {
    HISTOGRAM_OPEN_LEFT = 0,
    HISTOGRAM_OPEN_RIGHT = 1,
    HISTOGRAM_CLOSED = 3
};

struct histogram_interval {
    enum histogram_boundaries boundaries;
    double lower;
    double upper;
    double count; /* may be 0 */
};

/* The intervals of a histogram are its negative buckets, its zero bucket and its positive buckets,
 * in ascending order. */
size_t histogram_interval_count(const struct native_histogram *histogram);
struct histogram_interval histogram_interval_at(const struct native_histogram *histogram,
                                                size_t position);
/* True if the histogram counts observations of NaN, which are in no bucket. */
bool histogram_has_nan_observations(const struct native_histogram *histogram);

/* The estimates below assume that observations are spread evenly within a custom bucket and the
 * zero bucket, and evenly on a logarithmic scale within an exponential bucket. */

double histogram_quantile(const struct native_histogram *histogram, double q);
/* Returns the fraction of the observations that lie between `lower` and `upper`. */
double histogram_fraction(const struct native_histogram *histogram, double lower, double upper);
double histogram_variance(const struct native_histogram *histogram);
/* Removes the observations above `bound`, or those below it unless `keeps_lower`. If any are
 * removed, the count and the sum are estimated from the buckets. */
void histogram_trim(struct native_histogram *histogram, double bound, bool keeps_lower);

#endif
