/* Reads the Histogram message, which is the same in both versions of remote write. */
#include "lines/sample.h"
#include "native_histogram/native_histogram.h"
#include "protobuf/protobuf.h"
#include "remote_write/remote_write_priv.h"

enum remote_histogram_protobuf_tag {
    HISTOGRAM_COUNT_INT = PROTOBUF_VARINT(1),
    HISTOGRAM_COUNT_FLOAT = PROTOBUF_FIXED64(2),
    HISTOGRAM_SUM = PROTOBUF_FIXED64(3),
    HISTOGRAM_SCHEMA = PROTOBUF_VARINT(4),
    HISTOGRAM_ZERO_THRESHOLD = PROTOBUF_FIXED64(5),
    HISTOGRAM_ZERO_COUNT_INT = PROTOBUF_VARINT(6),
    HISTOGRAM_ZERO_COUNT_FLOAT = PROTOBUF_FIXED64(7),
    HISTOGRAM_RESET_HINT = PROTOBUF_VARINT(14),
    HISTOGRAM_TIME_MS = PROTOBUF_VARINT(15),
    HISTOGRAM_CUSTOM_BOUNDS = PROTOBUF_FIXED64(16),
    BUCKET_SPAN_OFFSET = PROTOBUF_VARINT(1),
    BUCKET_SPAN_LENGTH = PROTOBUF_VARINT(2)
};

/* The field numbers of the spans. The integer deltas and the float counts have the next two. */
enum {
    NEGATIVE_SPANS = 8,
    POSITIVE_SPANS = 11
};

/* Reads the counts of one side's buckets, which are either differences of integers or floats. */
struct bucket_count_reader {
    struct protobuf_numbers deltas;
    struct protobuf_numbers floats;
    uint64_t total;
};

static bool next_bucket_count(struct bucket_count_reader *counts, double *ret_count)
{
    uint64_t number = 0;
    if (protobuf_next_number(&counts->deltas, &number)) {
        counts->total += (uint64_t)protobuf_unzigzag(number);
        *ret_count = (double)(int64_t)counts->total;
        return true;
    }
    const bool has_one = protobuf_next_number(&counts->floats, &number);
    *ret_count = sample_from_bits(number);
    return has_one;
}

/* Reads one side's buckets into `list`. Returns false if the spans do not match the counts, or if
 * `list` is full. */
static bool read_bucket_spans(struct bytes message, uint32_t spans_field, struct buf *list,
                              struct native_buckets *ret_buckets)
{
    struct bucket_count_reader counts = {
        protobuf_numbers_of(message, PROTOBUF_VARINT(spans_field + 1)),
        protobuf_numbers_of(message, PROTOBUF_FIXED64(spans_field + 2)), 0};
    struct native_bucket bucket = {0};
    int64_t index = 0;
    struct reader from = reader_of(message);
    for (struct protobuf_field span, offset, length; protobuf_next_field(&from, &span);) {
        if (span.tag != PROTOBUF_BYTES(spans_field)) {
            continue;
        }
        if (!protobuf_find_field(span.bytes, BUCKET_SPAN_OFFSET, &offset) ||
            !protobuf_find_field(span.bytes, BUCKET_SPAN_LENGTH, &length)) {
            return false;
        }
        index += (int32_t)protobuf_unzigzag(offset.number);
        for (uint64_t i = 0; i < length.number; i++, index++) {
            bucket.index = (int32_t)index;
            if (bucket.index != index || !next_bucket_count(&counts, &bucket.count) ||
                buf_append(list, bytes_of(&bucket, sizeof(bucket))) != ERR_OK) {
                return false;
            }
        }
    }
    *ret_buckets = (struct native_buckets){(struct native_bucket *)(void *)list->data,
                                           list->len / sizeof(bucket)};
    return !next_bucket_count(&counts, &bucket.count) && protobuf_numbers_ok(&counts.deltas) &&
           protobuf_numbers_ok(&counts.floats);
}

static bool read_custom_bounds(struct bytes message, struct buf *list,
                               struct native_histogram *histogram)
{
    struct protobuf_numbers bounds = protobuf_numbers_of(message, HISTOGRAM_CUSTOM_BOUNDS);
    for (uint64_t bits; protobuf_next_number(&bounds, &bits);) {
        const double bound = sample_from_bits(bits);
        if (buf_append(list, bytes_of(&bound, sizeof(bound))) != ERR_OK) {
            return false;
        }
    }
    histogram->bounds = (const double *)(void *)list->data;
    histogram->bound_count = list->len / sizeof(double);
    return protobuf_numbers_ok(&bounds);
}

/* Reads the fields that are not lists, and returns the time in ms. */
static int64_t read_histogram_scalars(struct bytes message, struct native_histogram *histogram)
{
    int64_t time_ms = 0;
    struct reader from = reader_of(message);
    for (struct protobuf_field field; protobuf_next_field(&from, &field);) {
        const double real = sample_from_bits(field.number);
        if (field.tag == HISTOGRAM_COUNT_INT || field.tag == HISTOGRAM_COUNT_FLOAT) {
            histogram->count = field.tag == HISTOGRAM_COUNT_INT ? (double)field.number : real;
        } else if (field.tag == HISTOGRAM_ZERO_COUNT_INT ||
                   field.tag == HISTOGRAM_ZERO_COUNT_FLOAT) {
            histogram->zero_count =
                field.tag == HISTOGRAM_ZERO_COUNT_INT ? (double)field.number : real;
        } else if (field.tag == HISTOGRAM_SUM) {
            histogram->sum = real;
        } else if (field.tag == HISTOGRAM_SCHEMA) {
            histogram->schema = (int32_t)protobuf_unzigzag(field.number);
        } else if (field.tag == HISTOGRAM_ZERO_THRESHOLD) {
            histogram->zero_threshold = real;
        } else if (field.tag == HISTOGRAM_RESET_HINT && field.number <= NATIVE_HISTOGRAM_GAUGE) {
            histogram->reset_hint = (enum native_histogram_reset_hint)field.number;
        } else if (field.tag == HISTOGRAM_TIME_MS) {
            time_ms = (int64_t)field.number;
        }
    }
    return time_ms;
}

void remote_write_read_histogram(struct bytes message, struct batch_writer *to)
{
    struct native_histogram histogram = {0};
    const int64_t time = sample_time_from_ms(read_histogram_scalars(message, &histogram));
    struct err_note why = {
        "native histograms need the cluster's feature version 4: upgrade all nodes"};
    struct buf lists[3];
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        buf_init(&lists[i], NATIVE_HISTOGRAM_BUCKETS_MAX * sizeof(struct native_bucket));
    }
    struct buf text;
    buf_init(&text, NATIVE_HISTOGRAM_BYTES_MAX);
    if (sample_is_staleness_marker(histogram.sum)) {
        batch_add_sample(to, time, histogram.sum);
    } else if (!read_bucket_spans(message, POSITIVE_SPANS, &lists[0], &histogram.positive) ||
               !read_bucket_spans(message, NEGATIVE_SPANS, &lists[1], &histogram.negative) ||
               !read_custom_bounds(message, &lists[2], &histogram)) {
        (void)err_note_set(&why, ERR_BAD_INPUT,
                           "a native histogram is malformed, or has more than %d buckets",
                           NATIVE_HISTOGRAM_BUCKETS_MAX);
        batch_reject_lines(to, 1, &why);
    } else if (!to->has_large_series || native_histogram_validate(&histogram, &why) != ERR_OK) {
        batch_reject_lines(to, 1, &why);
    } else {
        CHECK_OK(native_histogram_encode(&histogram, &text));
        const uint32_t lines = to->lines;
        batch_add_line(to, time, buf_bytes(&text), NULL, 0);
        to->histograms += to->lines - lines;
    }
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        buf_done(&lists[i]);
    }
    buf_done(&text);
}
