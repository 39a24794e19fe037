/* Converts the data point of an OTLP exponential histogram to a native histogram. */
#include "lines/sample.h"
#include "native_histogram/native_histogram.h"
#include "otlp/otlp_metrics_priv.h"

/* Appends a bucket to `list`, an array of struct native_bucket, unless it is empty. */
static enum err append_exponential_bucket(struct buf *list, int64_t index, uint64_t count)
{
    if (count == 0) {
        return ERR_OK;
    }
    const struct native_bucket bucket = {(int32_t)index, (double)count};
    return index > INT32_MAX ? ERR_BAD_INPUT : buf_append(list, bytes_of(&bucket, sizeof(bucket)));
}

static enum err read_exponential_buckets(struct otlp_decode_state *state, struct bytes message,
                                         struct buf *list, struct native_buckets *ret_buckets)
{
    struct protobuf_field field;
    state->is_malformed |= !protobuf_find_field(message, OTLP_BUCKETS_OFFSET, &field);
    /* OTLP numbers a bucket by its lower bound, and Prometheus by its upper bound. */
    int64_t index = (int64_t)(int32_t)protobuf_unzigzag(field.number) + 1;
    struct protobuf_numbers counts = protobuf_numbers_of(message, OTLP_BUCKETS_COUNTS);
    for (uint64_t count; protobuf_next_number(&counts, &count); index++) {
        TRY(append_exponential_bucket(list, index, count));
    }
    state->is_malformed |= !protobuf_numbers_ok(&counts);
    *ret_buckets = (struct native_buckets){(struct native_bucket *)(void *)list->data,
                                           list->len / sizeof(struct native_bucket)};
    return ERR_OK;
}

enum err otlp_encode_exponential_histogram(struct otlp_decode_state *state, struct bytes point,
                                           struct buf *to, struct err_note *note)
{
    struct native_histogram histogram = {0};
    struct bytes sides[2] = {0};
    struct reader from = reader_of(point);
    for (struct protobuf_field field; otlp_next_field(state, &from, &field);) {
        if (field.tag == OTLP_POINT_COUNT) {
            histogram.count = (double)field.number;
        } else if (field.tag == OTLP_POINT_SUM) {
            histogram.sum = sample_from_bits(field.number);
        } else if (field.tag == OTLP_EXPONENTIAL_SCALE) {
            histogram.schema = (int32_t)protobuf_unzigzag(field.number);
        } else if (field.tag == OTLP_EXPONENTIAL_ZERO_COUNT) {
            histogram.zero_count = (double)field.number;
        } else if (field.tag == OTLP_EXPONENTIAL_ZERO_THRESHOLD) {
            histogram.zero_threshold = sample_from_bits(field.number);
        } else if (field.tag == OTLP_EXPONENTIAL_POSITIVE ||
                   field.tag == OTLP_EXPONENTIAL_NEGATIVE) {
            sides[field.tag == OTLP_EXPONENTIAL_NEGATIVE] = field.bytes;
        }
    }
    struct buf lists[2];
    buf_init(&lists[0], NATIVE_HISTOGRAM_BUCKETS_MAX * sizeof(struct native_bucket));
    buf_init(&lists[1], lists[0].max);
    enum err err = ERR_OK;
    if (histogram.schema < NATIVE_HISTOGRAM_SCHEMA_MIN ||
        read_exponential_buckets(state, sides[0], &lists[0], &histogram.positive) != ERR_OK ||
        read_exponential_buckets(state, sides[1], &lists[1], &histogram.negative) != ERR_OK) {
        err = err_note_set(note, ERR_BAD_INPUT,
                           "an exponential histogram needs a scale of at least %d, and at most %d "
                           "buckets with 32-bit indexes",
                           NATIVE_HISTOGRAM_SCHEMA_MIN, NATIVE_HISTOGRAM_BUCKETS_MAX);
    } else {
        err = native_histogram_validate(&histogram, note);
    }
    if (err == ERR_OK) {
        CHECK_OK(native_histogram_encode(&histogram, to));
    }
    buf_done(&lists[0]);
    buf_done(&lists[1]);
    return err;
}
