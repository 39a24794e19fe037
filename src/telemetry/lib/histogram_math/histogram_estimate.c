/* Lists the buckets of a native histogram with their bounds, and estimates quantiles, fractions and
 * the variance from them. */
#include "histogram_math/histogram_math.h"

#include <math.h>

static bool is_exponential(const struct native_histogram *histogram)
{
    return histogram->schema != NATIVE_HISTOGRAM_SCHEMA_CUSTOM;
}

static bool is_zero(double value)
{
    return value >= 0 && value <= 0;
}

size_t histogram_interval_count(const struct native_histogram *histogram)
{
    return histogram->negative.count + (is_exponential(histogram) ? 1 : 0) +
           histogram->positive.count;
}

struct histogram_interval histogram_interval_at(const struct native_histogram *histogram,
                                                size_t position)
{
    if (!is_exponential(histogram)) {
        const struct native_bucket bucket = histogram->positive.list[position];
        const size_t index = (size_t)bucket.index;
        return (struct histogram_interval){
            index == 0 ? HISTOGRAM_CLOSED : HISTOGRAM_OPEN_LEFT,
            index == 0 ? -HUGE_VAL : histogram->bounds[index - 1],
            index == histogram->bound_count ? HUGE_VAL : histogram->bounds[index], bucket.count};
    }
    const size_t zero_at = histogram->negative.count;
    const double threshold = histogram->zero_threshold;
    if (position == zero_at) {
        return (struct histogram_interval){HISTOGRAM_CLOSED, -threshold, threshold,
                                           histogram->zero_count};
    }
    const struct native_bucket bucket = position < zero_at
                                            ? histogram->negative.list[zero_at - 1 - position]
                                            : histogram->positive.list[position - zero_at - 1];
    const double outer = histogram_exponential_bound(histogram->schema, bucket.index);
    double inner = histogram_exponential_bound(histogram->schema, (int64_t)bucket.index - 1);
    inner = inner < threshold && threshold < outer ? threshold : inner;
    return position < zero_at
               ? (struct histogram_interval){HISTOGRAM_OPEN_RIGHT, -outer, -inner, bucket.count}
               : (struct histogram_interval){HISTOGRAM_OPEN_LEFT, inner, outer, bucket.count};
}

static double count_in_buckets(const struct native_histogram *histogram)
{
    double count = 0;
    for (size_t i = 0; i < histogram_interval_count(histogram); i++) {
        count += histogram_interval_at(histogram, i).count;
    }
    return count;
}

bool histogram_has_nan_observations(const struct native_histogram *histogram)
{
    return isnan(histogram->sum) && count_in_buckets(histogram) < histogram->count;
}

/* Returns the part of an interval in which observations are assumed to lie. The zero bucket and the
 * first custom bucket end at 0 if nothing suggests values on the other side. */
static struct histogram_interval occupied_interval(const struct native_histogram *histogram,
                                                   size_t position)
{
    struct histogram_interval interval = histogram_interval_at(histogram, position);
    const bool has_positive = histogram->positive.count > 0;
    const bool has_negative = histogram->negative.count > 0;
    if (interval.boundaries == HISTOGRAM_CLOSED) {
        interval.lower = has_positive && !has_negative && interval.upper > 0 ? 0 : interval.lower;
        interval.upper = has_negative && !has_positive ? 0 : interval.upper;
    }
    return interval;
}

static bool is_linear(const struct native_histogram *histogram, struct histogram_interval interval)
{
    return !is_exponential(histogram) || (interval.lower <= 0 && interval.upper >= 0);
}

/* Returns the value below which the fraction `share` of an interval's observations lies. */
static double value_at_share(const struct native_histogram *histogram,
                             struct histogram_interval interval, double share)
{
    if (is_linear(histogram, interval)) {
        return interval.lower + (interval.upper - interval.lower) * share;
    }
    const double from = log2(fabs(interval.lower));
    return copysign(exp2(from + (log2(fabs(interval.upper)) - from) * share), interval.lower);
}

/* Returns the fraction of an interval's observations that lies below `value`. */
static double share_below(const struct native_histogram *histogram,
                          struct histogram_interval interval, double value)
{
    if (value <= interval.lower) {
        return 0;
    }
    if (value >= interval.upper || isinf(interval.lower)) {
        return 1;
    }
    if (is_linear(histogram, interval)) {
        return (value - interval.lower) / (interval.upper - interval.lower);
    }
    const double from = log2(fabs(interval.lower));
    return (log2(fabs(value)) - from) / (log2(fabs(interval.upper)) - from);
}

double histogram_quantile(const struct native_histogram *histogram, double q)
{
    if (!(q >= 0 && q <= 1)) {
        return q * HUGE_VAL;
    }
    /* The search starts at the nearer end. Observations of NaN count as the largest. */
    const bool is_forward = q < 0.5 || isnan(histogram->sum);
    const double rank = (is_forward ? q : 1 - q) * histogram->count;
    const size_t count = histogram_interval_count(histogram);
    struct histogram_interval found = {0};
    double seen = 0;
    for (size_t i = 0; i < count && (is_zero(found.count) || seen < rank); i++) {
        const struct histogram_interval next =
            occupied_interval(histogram, is_forward ? i : count - 1 - i);
        found = is_zero(next.count) ? found : next;
        seen += next.count;
    }
    if (is_zero(histogram->count) || (seen < rank && isnan(histogram->sum))) {
        return (double)NAN;
    }
    if (!is_exponential(histogram) && (isinf(found.lower) || isinf(found.upper))) {
        return isinf(found.lower)                     ? found.upper
               : found.boundaries == HISTOGRAM_CLOSED ? HUGE_VAL
                                                      : found.lower;
    }
    seen = fmin(seen, histogram->count);
    if (seen < rank) {
        return found.upper;
    }
    const double below = is_forward ? rank - (seen - found.count) : seen - rank;
    return value_at_share(histogram, found, below / found.count);
}

/* Returns the number of observations below `value`. */
static double rank_of_value(const struct native_histogram *histogram, double value)
{
    const double total = isnan(histogram->sum) ? count_in_buckets(histogram) : histogram->count;
    double rank = 0;
    for (size_t i = 0; i < histogram_interval_count(histogram); i++) {
        const struct histogram_interval interval = occupied_interval(histogram, i);
        if (!is_zero(interval.count) && (value < interval.upper || value <= interval.lower)) {
            return fmin(total, rank + interval.count * share_below(histogram, interval, value));
        }
        rank += interval.count;
    }
    return total;
}

double histogram_fraction(const struct native_histogram *histogram, double lower, double upper)
{
    if (is_zero(histogram->count) || isnan(lower) || isnan(upper)) {
        return (double)NAN;
    }
    return lower >= upper ? 0
                          : (rank_of_value(histogram, upper) - rank_of_value(histogram, lower)) /
                                histogram->count;
}

double histogram_variance(const struct native_histogram *histogram)
{
    const double mean = histogram->sum / histogram->count;
    double squares = 0;
    for (size_t i = 0; i < histogram_interval_count(histogram); i++) {
        const struct histogram_interval interval = histogram_interval_at(histogram, i);
        const double middle = is_linear(histogram, interval)
                                  ? (interval.lower + interval.upper) / 2
                                  : copysign(sqrt(interval.lower * interval.upper), interval.lower);
        squares += is_zero(interval.count) ? 0 : interval.count * (middle - mean) * (middle - mean);
    }
    return squares / histogram->count;
}

/* ---- trimming -------------------------------------------------------------------------------- */

/* Returns the part of an interval on one side of `bound`, with its share of the count. Observations
 * in an unbounded interval are assumed to lie at its infinite end. */
static struct histogram_interval trim_interval(const struct native_histogram *histogram,
                                               struct histogram_interval interval, double bound,
                                               bool keeps_lower)
{
    if (keeps_lower ? interval.upper <= bound : interval.lower >= bound) {
        return interval;
    }
    const double share = share_below(histogram, interval, bound);
    const bool is_unbounded = isinf(interval.upper) && isinf(bound) == 0;
    interval.count *= is_unbounded ? (keeps_lower ? 0 : 1) : keeps_lower ? share : 1 - share;
    interval.lower = keeps_lower ? interval.lower : bound;
    interval.upper = keeps_lower ? bound : interval.upper;
    return interval;
}

static double typical_value(const struct native_histogram *histogram,
                            struct histogram_interval interval, bool is_zero_bucket)
{
    if (isinf(interval.lower) || isinf(interval.upper)) {
        return !isinf(interval.lower) ? interval.lower : isinf(interval.upper) ? 0 : interval.upper;
    }
    return is_zero_bucket ? (interval.lower + interval.upper) / 2
                          : value_at_share(histogram, interval, 0.5);
}

void histogram_trim(struct native_histogram *histogram, double bound, bool keeps_lower)
{
    const size_t zero_at = is_exponential(histogram) ? histogram->negative.count : SIZE_MAX;
    double count = 0;
    double sum = 0;
    bool is_trimmed = false;
    for (size_t i = 0; i < histogram_interval_count(histogram); i++) {
        const struct histogram_interval whole = occupied_interval(histogram, i);
        struct histogram_interval kept = trim_interval(histogram, whole, bound, keeps_lower);
        /* The first custom bucket reaches -Inf, so it is above a finite bound only by estimate. */
        if (!is_exponential(histogram) && whole.boundaries == HISTOGRAM_CLOSED && !keeps_lower &&
            isfinite(bound) && (bound < 0 || isinf(whole.upper))) {
            kept.count = 0;
        }
        if (i == zero_at) {
            histogram->zero_count = kept.count;
        } else if (!is_exponential(histogram)) {
            histogram->positive.list[i].count = kept.count;
        } else if (i < zero_at) {
            histogram->negative.list[zero_at - 1 - i].count = kept.count;
        } else {
            histogram->positive.list[i - zero_at - 1].count = kept.count;
        }
        is_trimmed |= !is_zero(kept.count - whole.count);
        count += kept.count;
        sum += is_zero(kept.count) ? 0 : kept.count * typical_value(histogram, kept, i == zero_at);
    }
    histogram->count = is_trimmed ? count : histogram->count;
    histogram->sum = is_trimmed ? sum : histogram->sum;
}
