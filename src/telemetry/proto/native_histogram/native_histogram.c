/* Validates, encodes and decodes native histograms. */
#include "native_histogram/native_histogram.h"

#include "lines/sample.h"

#include <math.h>

#define WHOLE_NUMBER_LIMIT 9007199254740992.0 /* 2^53 */

static bool is_zero(double value)
{
    return value >= 0 && value <= 0;
}

/* ---- validation ------------------------------------------------------------------------------ */

static bool are_bounds_ascending(const double *bounds, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (!(bounds[i] < HUGE_VAL) || (i > 0 && bounds[i] <= bounds[i - 1])) {
            return false;
        }
    }
    return true;
}

static bool are_indexes_ascending(struct native_buckets buckets)
{
    for (size_t i = 1; i < buckets.count; i++) {
        if (buckets.list[i].index <= buckets.list[i - 1].index) {
            return false;
        }
    }
    return true;
}

/* Returns what is wrong with the schema, bounds or indexes, or NULL. */
static const char *layout_error(const struct native_histogram *histogram)
{
    const struct native_buckets positive = histogram->positive;
    if (!are_indexes_ascending(positive) || !are_indexes_ascending(histogram->negative)) {
        return "buckets that are not in ascending order";
    }
    if (histogram->schema != NATIVE_HISTOGRAM_SCHEMA_CUSTOM) {
        if (histogram->schema < NATIVE_HISTOGRAM_SCHEMA_MIN ||
            histogram->schema > NATIVE_HISTOGRAM_INPUT_SCHEMA_MAX) {
            return "a schema or scale that is not between -4 and 52";
        }
        if (!(histogram->zero_threshold >= 0)) {
            return "a zero threshold that is negative or NaN";
        }
        return histogram->bound_count > 0 ? "both an exponential schema and custom bounds" : NULL;
    }
    if (histogram->negative.count > 0 || !is_zero(histogram->zero_count) ||
        !is_zero(histogram->zero_threshold)) {
        return "both custom bounds and a zero bucket or negative buckets";
    }
    if (!are_bounds_ascending(histogram->bounds, histogram->bound_count)) {
        return "custom bounds that are not finite and ascending";
    }
    if (positive.count > 0 &&
        (positive.list[0].index < 0 ||
         (size_t)positive.list[positive.count - 1].index > histogram->bound_count)) {
        return "a bucket beyond its custom bounds";
    }
    return NULL;
}

static bool are_counts_valid(struct native_buckets buckets)
{
    for (size_t i = 0; i < buckets.count; i++) {
        if (!(buckets.list[i].count >= 0)) {
            return false;
        }
    }
    return true;
}

enum err native_histogram_validate(const struct native_histogram *histogram, struct err_note *note)
{
    const size_t size = (size_t)max_u64(histogram->positive.count + histogram->negative.count,
                                        histogram->bound_count);
    if (size > NATIVE_HISTOGRAM_BUCKETS_MAX) {
        return err_note_set(note, ERR_TOO_LARGE,
                            "a native histogram has %zu buckets, but the limit is %d: lower its "
                            "resolution",
                            size, NATIVE_HISTOGRAM_BUCKETS_MAX);
    }
    const char *fault = layout_error(histogram);
    if (fault == NULL &&
        !(histogram->count >= 0 && histogram->zero_count >= 0 &&
          are_counts_valid(histogram->positive) && are_counts_valid(histogram->negative))) {
        fault = "a count that is negative or NaN";
    }
    if (fault == NULL && (unsigned)histogram->reset_hint > (unsigned)NATIVE_HISTOGRAM_GAUGE) {
        fault = "an unknown reset hint";
    }
    return fault == NULL ? ERR_OK
                         : err_note_set(note, ERR_BAD_INPUT, "a native histogram has %s", fault);
}

/* ---- encoding -------------------------------------------------------------------------------- */

static void write_number(struct writer *to, double value)
{
    if (value >= 0 && value < WHOLE_NUMBER_LIMIT && (double)(uint64_t)value >= value) {
        write_varint(to, (uint64_t)value * 2);
    } else {
        write_varint(to, 1);
        write_u64(to, sample_to_bits(value));
    }
}

/* Removes the next bucket that is not empty from the front of `*rest`, in a schema that is lower by
 * `steps`. Returns false if there is none. */
static bool take_merged_bucket(struct native_buckets *rest, int32_t steps,
                               struct native_bucket *ret_bucket)
{
    while (rest->count > 0) {
        struct native_bucket merged = {native_bucket_index_reduce(rest->list->index, steps), 0};
        for (; rest->count > 0 &&
               native_bucket_index_reduce(rest->list->index, steps) == merged.index;
             rest->list++, rest->count--) {
            merged.count += rest->list->count;
        }
        if (!is_zero(merged.count)) {
            *ret_bucket = merged;
            return true;
        }
    }
    return false;
}

static void write_buckets(struct writer *to, struct native_buckets buckets, int32_t steps)
{
    struct native_bucket bucket;
    size_t count = 0;
    for (struct native_buckets rest = buckets; take_merged_bucket(&rest, steps, &bucket);) {
        count++;
    }
    write_varint(to, count);
    int64_t previous = 0;
    for (bool is_first = true; take_merged_bucket(&buckets, steps, &bucket); is_first = false) {
        const int64_t index = bucket.index;
        const int64_t zigzag = index < 0 ? -2 * index - 1 : 2 * index;
        write_varint(to, (uint64_t)(is_first ? zigzag : index - previous - 1));
        write_number(to, bucket.count);
        previous = index;
    }
}

enum err native_histogram_encode(const struct native_histogram *histogram, struct buf *to)
{
    const int32_t steps = histogram->schema > NATIVE_HISTOGRAM_SCHEMA_MAX
                              ? histogram->schema - NATIVE_HISTOGRAM_SCHEMA_MAX
                              : 0;
    struct writer writer = writer_of(to);
    write_u8(&writer, 1);
    write_u8(&writer, (uint8_t)(histogram->schema - steps));
    write_u8(&writer, (uint8_t)histogram->reset_hint);
    write_u64(&writer, sample_to_bits(histogram->sum));
    write_number(&writer, histogram->count);
    if (histogram->schema == NATIVE_HISTOGRAM_SCHEMA_CUSTOM) {
        write_varint(&writer, histogram->bound_count);
        for (size_t i = 0; i < histogram->bound_count; i++) {
            write_u64(&writer, sample_to_bits(histogram->bounds[i]));
        }
        write_buckets(&writer, histogram->positive, 0);
    } else {
        write_u64(&writer, sample_to_bits(histogram->zero_threshold));
        write_number(&writer, histogram->zero_count);
        write_buckets(&writer, histogram->positive, steps);
        write_buckets(&writer, histogram->negative, steps);
    }
    return writer.err;
}

/* ---- decoding -------------------------------------------------------------------------------- */

static double read_number(struct reader *from)
{
    const uint64_t code = read_varint(from);
    return code == 1 ? sample_from_bits(read_u64(from)) : (double)(code >> 1);
}

/* Appends at most `max` buckets to `storage`. */
static enum err read_buckets(struct reader *from, size_t max, struct buf *storage,
                             size_t *ret_count)
{
    const uint64_t count = read_varint(from);
    if (count > max || count > reader_left(from)) {
        return ERR_BAD_INPUT;
    }
    TRY(buf_reserve(storage, count * sizeof(struct native_bucket)));
    int64_t index = 0;
    for (size_t i = 0; i < count; i++) {
        const uint64_t gap = read_varint(from);
        if (gap > UINT32_MAX) {
            return ERR_BAD_INPUT;
        }
        const int64_t half = (int64_t)(gap >> 1);
        index = i > 0 ? index + 1 + (int64_t)gap : gap % 2 == 1 ? -half - 1 : half;
        if (index > INT32_MAX) {
            return ERR_BAD_INPUT;
        }
        const struct native_bucket bucket = {(int32_t)index, read_number(from)};
        memcpy(storage->data + storage->len, &bucket, sizeof(bucket));
        storage->len += sizeof(bucket);
    }
    *ret_count = count;
    return ERR_OK;
}

/* Reads what follows the count. `storage` receives the bounds, then the positive buckets, then the
 * negative buckets. */
static enum err read_layout(struct reader *from, struct buf *storage,
                            struct native_histogram *histogram)
{
    const size_t max = NATIVE_HISTOGRAM_BUCKETS_MAX;
    if (histogram->schema == NATIVE_HISTOGRAM_SCHEMA_CUSTOM) {
        histogram->bound_count = read_varint(from);
        if (histogram->bound_count > max) {
            return ERR_BAD_INPUT;
        }
        TRY(buf_append(storage, read_raw(from, histogram->bound_count * sizeof(double))));
        return read_buckets(from, max, storage, &histogram->positive.count);
    }
    histogram->zero_threshold = sample_from_bits(read_u64(from));
    histogram->zero_count = read_number(from);
    TRY(read_buckets(from, max, storage, &histogram->positive.count));
    return read_buckets(from, max - histogram->positive.count, storage, &histogram->negative.count);
}

enum err native_histogram_decode(struct bytes text, struct buf *storage,
                                 struct native_histogram *ret_histogram)
{
    struct reader from = reader_of(text);
    const uint8_t form = read_u8(&from);
    const int32_t schema = read_u8(&from);
    const uint8_t hint = read_u8(&from);
    struct native_histogram histogram = {.schema = schema > INT8_MAX ? schema - 256 : schema};
    if (form != 1 || histogram.schema > NATIVE_HISTOGRAM_SCHEMA_MAX ||
        hint > (uint8_t)NATIVE_HISTOGRAM_GAUGE) {
        return ERR_BAD_INPUT;
    }
    histogram.reset_hint = (enum native_histogram_reset_hint)hint;
    histogram.sum = sample_from_bits(read_u64(&from));
    histogram.count = read_number(&from);
    buf_clear(storage);
    TRY(read_layout(&from, storage, &histogram));
    if (!reader_ok(&from) || reader_left(&from) > 0) {
        return ERR_BAD_INPUT;
    }
    if (storage->len > 0) {
        histogram.bounds = (const void *)storage->data;
        histogram.positive.list = (void *)(storage->data + histogram.bound_count * sizeof(double));
        histogram.negative.list = histogram.positive.list + histogram.positive.count;
    }
    if (layout_error(&histogram) != NULL) {
        return ERR_BAD_INPUT;
    }
    *ret_histogram = histogram;
    return ERR_OK;
}
