/* Encodes and decodes native histograms, which are stored as the text of a sample (sample.h).
 *
 *   text    = 1 u8 | schema i8 | reset hint u8 | sum f64 | count number
 *             | ( zero threshold f64 | zero count number | buckets | buckets )   exponential
 *             | ( number of bounds varint | { bound f64 } | buckets )            custom bounds
 *   buckets = number of buckets varint | { index gap varint | count number }
 *   number  = varint(2 * value) for a whole number below 2^53 | varint(1) | f64
 *
 * Positive buckets come before negative ones. The first index gap is the index in zigzag form, and
 * each later gap is the number of skipped indexes. Empty buckets are not stored.
 *
 * The model is that of Prometheus (https://prometheus.io/docs/specs/native_histograms/). With
 * base = 2^(2^-schema), the positive bucket i covers (base^(i-1), base^i], and the negative bucket
 * i covers [-base^i, -base^(i-1)). OpenTelemetry's bucket i is bucket i + 1 here. With custom
 * bounds, bucket i covers (bounds[i-1], bounds[i]]; the first starts at -Inf, and the bucket with
 * the index `bound_count` ends at +Inf. */
#ifndef NATIVE_HISTOGRAM_NATIVE_HISTOGRAM_H
#define NATIVE_HISTOGRAM_NATIVE_HISTOGRAM_H

#include "bytes/bytes.h"

enum {
    NATIVE_HISTOGRAM_SCHEMA_MIN = -4,
    NATIVE_HISTOGRAM_SCHEMA_MAX = 8,
    /* the finest schema that native_histogram_encode accepts, and reduces to SCHEMA_MAX */
    NATIVE_HISTOGRAM_INPUT_SCHEMA_MAX = 52,
    NATIVE_HISTOGRAM_SCHEMA_CUSTOM = -53,
    /* Limit (count): Buckets of one native histogram, and also its custom bounds. */
    NATIVE_HISTOGRAM_BUCKETS_MAX = 8192,
    /* the size of the longest text */
    NATIVE_HISTOGRAM_BYTES_MAX = 64 + NATIVE_HISTOGRAM_BUCKETS_MAX * (5 + 9 + 8)
};

/* Says whether a counter reset precedes the sample. The values are those of remote write. */
enum native_histogram_reset_hint {
    NATIVE_HISTOGRAM_RESET_UNKNOWN = 0,
    NATIVE_HISTOGRAM_RESET_YES = 1,
    NATIVE_HISTOGRAM_RESET_NO = 2,
    NATIVE_HISTOGRAM_GAUGE = 3 /* the histogram is not a counter */
};

struct native_bucket {
    int32_t index;
    double count; /* of this bucket alone: neither cumulative nor a delta */
};

/* A list of buckets in strictly ascending order of their indexes. */
struct native_buckets {
    struct native_bucket *list;
    size_t count;
};

struct native_histogram {
    int32_t schema;
    enum native_histogram_reset_hint reset_hint;
    double count; /* of all observations */
    double sum;
    /* The zero bucket covers [-zero_threshold, zero_threshold]. With custom bounds, these two
     * fields are 0 and `negative` is empty. */
    double zero_threshold;
    double zero_count;
    struct native_buckets positive;
    struct native_buckets negative;
    const double *bounds; /* only with SCHEMA_CUSTOM: strictly ascending, and without +Inf */
    size_t bound_count;
};

/* True if the text of a sample has the form of a native histogram. */
static inline bool sample_is_native_histogram(struct bytes text)
{
    return text.len > 0 && text.data[0] == 1;
}

/* If `text` is a histogram with the hint RESET_YES, changes that hint to RESET_UNKNOWN. */
static inline void native_histogram_forget_reset(uint8_t *text, size_t size)
{
    if (size > 2 && sample_is_native_histogram(bytes_of(text, size)) &&
        text[2] == (uint8_t)NATIVE_HISTOGRAM_RESET_YES) {
        text[2] = (uint8_t)NATIVE_HISTOGRAM_RESET_UNKNOWN;
    }
}

/* Checks a histogram that a sender has supplied. Returns ERR_BAD_INPUT for an unknown schema,
 * unordered buckets or bounds, or a negative or NaN count, and ERR_TOO_LARGE for too many buckets.
 * `note` receives a message for the sender. */
ERR_CHECKED enum err native_histogram_validate(const struct native_histogram *histogram,
                                               struct err_note *note);
/* Appends the text of a histogram whose schema, bounds and bucket order are valid. Counts may be
 * negative, as in the result of a query. Buckets of a schema above SCHEMA_MAX are merged. Returns
 * ERR_FULL if `to` is full. */
ERR_CHECKED enum err native_histogram_encode(const struct native_histogram *histogram,
                                             struct buf *to);
/* Decodes the text of a sample. The result's arrays are in `storage`, whose earlier contents are
 * replaced; NATIVE_HISTOGRAM_STORAGE_MAX bytes are always enough. Returns ERR_BAD_INPUT for
 * malformed text, or ERR_FULL if `storage` is too small. */
ERR_CHECKED enum err native_histogram_decode(struct bytes text, struct buf *storage,
                                             struct native_histogram *ret_histogram);

#define NATIVE_HISTOGRAM_STORAGE_MAX                                                               \
    (NATIVE_HISTOGRAM_BUCKETS_MAX * (sizeof(struct native_bucket) + sizeof(double)))

/* Returns the index of the bucket that contains bucket `index` in a schema that is lower by
 * `steps`. */
static inline int32_t native_bucket_index_reduce(int32_t index, int32_t steps)
{
    return (int32_t)((((int64_t)index - 1) >> steps) + 1);
}

#endif
