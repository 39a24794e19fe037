/* Adds, scales and compares native histograms, and converts them to a common layout. */
#include "histogram_math/histogram_math.h"

#include "lines/sample.h"

#include <float.h>
#include <math.h>

#define STORAGE_BYTES_MAX (SIZE_MAX / 4)

static bool is_same(double a, double b)
{
    return sample_to_bits(a) == sample_to_bits(b) || (a <= b && a >= b);
}

static bool has_custom_bounds(const struct native_histogram *histogram)
{
    return histogram->schema == NATIVE_HISTOGRAM_SCHEMA_CUSTOM;
}

double histogram_exponential_bound(int32_t schema, int64_t index)
{
    const double exponent = (double)index * exp2(-schema);
    const double whole = floor(exponent);
    /* The last bucket of finite values ends at the largest double, and the next holds +Inf. */
    return is_same(exponent, DBL_MAX_EXP) ? DBL_MAX : exp2(exponent - whole) * exp2(whole);
}

/* ---- storage --------------------------------------------------------------------------------- */

void histogram_done(struct owned_histogram *histogram)
{
    buf_done(&histogram->storage);
    *histogram = (struct owned_histogram){0};
}

enum err histogram_load(struct owned_histogram *histogram, struct bytes text)
{
    histogram->data = (struct native_histogram){0};
    histogram->sum_error = 0;
    histogram->storage.max = STORAGE_BYTES_MAX;
    return native_histogram_decode(text, &histogram->storage, &histogram->data);
}

/* Replaces `to` with a copy of `from` that has no buckets, but space for the given numbers. */
static void copy_without_buckets(struct owned_histogram *to, const struct native_histogram *from,
                                 size_t positive, size_t negative)
{
    const size_t bounds_bytes = from->bound_count * sizeof(double);
    buf_clear(&to->storage);
    to->storage.max = STORAGE_BYTES_MAX;
    CHECK_OK(buf_reserve(&to->storage,
                         bounds_bytes + (positive + negative + 1) * sizeof(struct native_bucket)));
    CHECK(to->storage.data != NULL);
    bytes_copy(to->storage.data, bytes_of(from->bounds, bounds_bytes));
    to->data = *from;
    to->sum_error = 0;
    to->data.bounds = (const void *)to->storage.data;
    to->data.positive = (struct native_buckets){(void *)(to->storage.data + bounds_bytes), 0};
    to->data.negative = (struct native_buckets){to->data.positive.list + positive, 0};
}

/* Adds to the last bucket if it has this index, and appends a bucket otherwise. */
static void append_bucket(struct native_buckets *to, int32_t index, double count)
{
    if (to->count > 0 && to->list[to->count - 1].index == index) {
        to->list[to->count - 1].count += count;
    } else {
        to->list[to->count++] = (struct native_bucket){index, count};
    }
}

/* Appends the buckets of `a` plus `factor` times those of `b`. */
static void merge_buckets(struct native_buckets *to, struct native_buckets a,
                          struct native_buckets b, double factor)
{
    for (size_t i = 0, k = 0; i < a.count || k < b.count;) {
        if (k == b.count || (i < a.count && a.list[i].index <= b.list[k].index)) {
            append_bucket(to, a.list[i].index, a.list[i].count);
            i++;
        } else {
            append_bucket(to, b.list[k].index, b.list[k].count * factor);
            k++;
        }
    }
}

void histogram_copy(struct owned_histogram *to, const struct native_histogram *from)
{
    copy_without_buckets(to, from, from->positive.count, from->negative.count);
    merge_buckets(&to->data.positive, from->positive, (struct native_buckets){0}, 1);
    merge_buckets(&to->data.negative, from->negative, (struct native_buckets){0}, 1);
}

/* ---- layouts --------------------------------------------------------------------------------- */

static bool have_same_layout(const struct native_histogram *a, const struct native_histogram *b)
{
    bool is_equal = a->schema == b->schema && is_same(a->zero_threshold, b->zero_threshold) &&
                    a->bound_count == b->bound_count;
    for (size_t i = 0; is_equal && i < a->bound_count; i++) {
        is_equal = is_same(a->bounds[i], b->bounds[i]);
    }
    return is_equal;
}

static void reduce_schema(struct native_histogram *histogram, int32_t schema)
{
    struct native_buckets *sides[] = {&histogram->positive, &histogram->negative};
    for (size_t side = 0; side < COUNT_OF(sides); side++) {
        const struct native_buckets from = *sides[side];
        sides[side]->count = 0;
        for (size_t i = 0; i < from.count; i++) {
            const struct native_bucket bucket = from.list[i];
            append_bucket(sides[side],
                          native_bucket_index_reduce(bucket.index, histogram->schema - schema),
                          bucket.count);
        }
    }
    histogram->schema = schema;
}

/* Moves the buckets that start below `threshold` into the zero bucket. If one of them ends above
 * the threshold, the zero bucket becomes that much wider. */
static void widen_zero_bucket(struct native_histogram *histogram, double threshold)
{
    struct native_buckets *sides[] = {&histogram->positive, &histogram->negative};
    histogram->zero_threshold = threshold;
    for (size_t side = 0; side < COUNT_OF(sides); side++) {
        for (struct native_buckets *rest = sides[side]; rest->count > 0;
             rest->list++, rest->count--) {
            const struct native_bucket bucket = *rest->list;
            if (histogram_exponential_bound(histogram->schema, (int64_t)bucket.index - 1) >=
                threshold) {
                break;
            }
            histogram->zero_count += bucket.count;
            if (!is_same(bucket.count, 0)) {
                histogram->zero_threshold =
                    fmax(histogram->zero_threshold,
                         histogram_exponential_bound(histogram->schema, bucket.index));
            }
        }
    }
}

/* Removes the custom bounds that `other` does not have, and merges the buckets around them. */
static void intersect_bounds(struct owned_histogram *histogram,
                             const struct native_histogram *other)
{
    struct native_histogram *data = &histogram->data;
    double *bounds = (void *)histogram->storage.data;
    const struct native_buckets from = data->positive;
    size_t kept = 0;
    data->positive.count = 0;
    for (size_t i = 0, next = 0, k = 0; i <= data->bound_count; i++) {
        if (next < from.count && (size_t)from.list[next].index == i) {
            append_bucket(&data->positive, (int32_t)kept, from.list[next++].count);
        }
        while (i < data->bound_count && k < other->bound_count && other->bounds[k] < bounds[i]) {
            k++;
        }
        if (i < data->bound_count && k < other->bound_count &&
            is_same(other->bounds[k], bounds[i])) {
            bounds[kept++] = bounds[i];
        }
    }
    data->bound_count = kept;
}

static void convert_to_common_layout(struct owned_histogram *a, struct owned_histogram *b)
{
    if (has_custom_bounds(&a->data)) {
        intersect_bounds(a, &b->data);
        intersect_bounds(b, &a->data);
        return;
    }
    while (!is_same(a->data.zero_threshold, b->data.zero_threshold)) {
        const bool is_a_wider = a->data.zero_threshold > b->data.zero_threshold;
        widen_zero_bucket(is_a_wider ? &b->data : &a->data,
                          fmax(a->data.zero_threshold, b->data.zero_threshold));
    }
    const int32_t schema = a->data.schema < b->data.schema ? a->data.schema : b->data.schema;
    reduce_schema(&a->data, schema);
    reduce_schema(&b->data, schema);
}

/* ---- arithmetic ------------------------------------------------------------------------------ */

static unsigned combine_reset_hints(struct native_histogram *to,
                                    enum native_histogram_reset_hint other)
{
    const enum native_histogram_reset_hint hint = to->reset_hint;
    if (hint == other) {
        return 0;
    }
    if (hint == NATIVE_HISTOGRAM_GAUGE || other == NATIVE_HISTOGRAM_GAUGE) {
        to->reset_hint = NATIVE_HISTOGRAM_GAUGE;
        return 0;
    }
    to->reset_hint = NATIVE_HISTOGRAM_RESET_UNKNOWN;
    return hint != NATIVE_HISTOGRAM_RESET_UNKNOWN && other != NATIVE_HISTOGRAM_RESET_UNKNOWN
               ? HISTOGRAM_HINTS_CONFLICT
               : 0;
}

static size_t count_of_union(struct native_buckets a, struct native_buckets b)
{
    size_t count = a.count + b.count;
    for (size_t i = 0, k = 0; i < a.count && k < b.count;) {
        const int32_t left = a.list[i].index;
        const int32_t right = b.list[k].index;
        count -= left == right ? 1 : 0;
        i += left <= right ? 1 : 0;
        k += right <= left ? 1 : 0;
    }
    return count;
}

static void add_to_existing_buckets(struct native_buckets to, struct native_buckets other,
                                    double factor)
{
    for (size_t i = 0, k = 0; i < to.count && k < other.count; i++) {
        if (to.list[i].index == other.list[k].index) {
            to.list[i].count += other.list[k++].count * factor;
        }
    }
}

/* Returns the rounding error of a + b (Knuth's TwoSum), or 0 if the sum is not finite. */
static double error_of_sum(double a, double b)
{
    const double sum = a + b;
    const double part = sum - a;
    return isfinite(sum) ? a - (sum - part) + (b - part) : 0;
}

/* Observations can be negative, so large terms of the sum may cancel each other. */
static void add_to_sum(struct owned_histogram *to, double term)
{
    const double sum = to->data.sum + term;
    const double error = to->sum_error + error_of_sum(to->data.sum, term);
    to->data.sum = sum + error;
    to->sum_error = error_of_sum(sum, error);
}

unsigned histogram_add(struct owned_histogram *to, const struct native_histogram *other,
                       double factor)
{
    if (has_custom_bounds(&to->data) != has_custom_bounds(other)) {
        return HISTOGRAM_INCOMPATIBLE;
    }
    unsigned flags = combine_reset_hints(&to->data, other->reset_hint);
    struct owned_histogram converted = {0};
    if (!have_same_layout(&to->data, other)) {
        flags |= has_custom_bounds(other) ? HISTOGRAM_BOUNDS_DIFFER : 0;
        histogram_copy(&converted, other);
        convert_to_common_layout(to, &converted);
        other = &converted.data;
    }
    const size_t positive = count_of_union(to->data.positive, other->positive);
    const size_t negative = count_of_union(to->data.negative, other->negative);
    if (positive == to->data.positive.count && negative == to->data.negative.count) {
        add_to_existing_buckets(to->data.positive, other->positive, factor);
        add_to_existing_buckets(to->data.negative, other->negative, factor);
    } else {
        struct owned_histogram sum = {0};
        copy_without_buckets(&sum, &to->data, positive, negative);
        merge_buckets(&sum.data.positive, to->data.positive, other->positive, factor);
        merge_buckets(&sum.data.negative, to->data.negative, other->negative, factor);
        sum.sum_error = to->sum_error;
        histogram_done(to);
        *to = sum;
    }
    to->data.count += other->count * factor;
    add_to_sum(to, other->sum * factor);
    to->data.zero_count += other->zero_count * factor;
    histogram_done(&converted);
    return flags;
}

void histogram_scale(struct native_histogram *histogram, double factor, double divisor)
{
    struct native_buckets *sides[] = {&histogram->positive, &histogram->negative};
    for (size_t side = 0; side < COUNT_OF(sides); side++) {
        sides[side]->count = is_same(divisor, 0) ? 0 : sides[side]->count;
        for (size_t i = 0; i < sides[side]->count; i++) {
            sides[side]->list[i].count = sides[side]->list[i].count * factor / divisor;
        }
    }
    histogram->count = histogram->count * factor / divisor;
    histogram->sum = histogram->sum * factor / divisor;
    if (!has_custom_bounds(histogram)) {
        histogram->zero_count = histogram->zero_count * factor / divisor;
    }
    if (factor < 0 || divisor < 0) {
        histogram->reset_hint = NATIVE_HISTOGRAM_GAUGE;
    }
}

/* ---- comparisons ----------------------------------------------------------------------------- */

static bool has_bucket_fallen(struct native_buckets previous, struct native_buckets current)
{
    for (size_t i = 0, k = 0; i < previous.count; i++) {
        const struct native_bucket before = previous.list[i];
        while (k < current.count && current.list[k].index < before.index) {
            k++;
        }
        const bool exists = k < current.count && current.list[k].index == before.index;
        if ((exists ? current.list[k].count : 0) < before.count) {
            return true;
        }
    }
    return false;
}

static bool has_count_fallen(const struct native_histogram *previous,
                             const struct native_histogram *current)
{
    return current->zero_count < previous->zero_count ||
           has_bucket_fallen(previous->positive, current->positive) ||
           has_bucket_fallen(previous->negative, current->negative);
}

bool histogram_is_reset(const struct native_histogram *previous,
                        const struct native_histogram *current)
{
    /* The hint that denies a reset is not trusted, because samples may be missing in between. */
    if (current->reset_hint == NATIVE_HISTOGRAM_RESET_YES || current->count < previous->count ||
        has_custom_bounds(previous) != has_custom_bounds(current) ||
        current->schema > previous->schema || current->zero_threshold < previous->zero_threshold) {
        return true;
    }
    if (have_same_layout(previous, current)) {
        return has_count_fallen(previous, current);
    }
    struct owned_histogram before = {0};
    struct owned_histogram after = {0};
    histogram_copy(&before, previous);
    histogram_copy(&after, current);
    convert_to_common_layout(&before, &after);
    const bool is_reset = after.data.zero_threshold > current->zero_threshold ||
                          has_count_fallen(&before.data, &after.data);
    histogram_done(&before);
    histogram_done(&after);
    return is_reset;
}

static bool are_buckets_equal(struct native_buckets a, struct native_buckets b)
{
    bool is_equal = a.count == b.count;
    for (size_t i = 0; is_equal && i < a.count; i++) {
        is_equal = a.list[i].index == b.list[i].index && is_same(a.list[i].count, b.list[i].count);
    }
    return is_equal;
}

bool histogram_equals(const struct native_histogram *a, const struct native_histogram *b)
{
    return have_same_layout(a, b) && is_same(a->count, b->count) && is_same(a->sum, b->sum) &&
           is_same(a->zero_count, b->zero_count) && are_buckets_equal(a->positive, b->positive) &&
           are_buckets_equal(a->negative, b->negative);
}
