/* Defines the protobuf field tags of OTLP's metrics.proto, and the translation of metric names. */
#ifndef OTLP_OTLP_METRICS_PRIV_H
#define OTLP_OTLP_METRICS_PRIV_H

#include "otlp/otlp_priv.h"

enum otlp_metric_protobuf_tag {
    OTLP_METRIC_NAME = PROTOBUF_BYTES(1),
    OTLP_METRIC_UNIT = PROTOBUF_BYTES(3),
    OTLP_METRIC_GAUGE = PROTOBUF_BYTES(5),
    OTLP_METRIC_SUM = PROTOBUF_BYTES(7),
    OTLP_METRIC_HISTOGRAM = PROTOBUF_BYTES(9),
    OTLP_METRIC_EXPONENTIAL = PROTOBUF_BYTES(10),
    OTLP_METRIC_SUMMARY = PROTOBUF_BYTES(11),
    /* The messages of those five types number their common fields alike. */
    OTLP_DATA_POINTS = PROTOBUF_BYTES(1),
    OTLP_DATA_TEMPORALITY = PROTOBUF_VARINT(2),
    OTLP_DATA_IS_MONOTONIC = PROTOBUF_VARINT(3),
    OTLP_POINT_START = PROTOBUF_FIXED64(2),
    OTLP_POINT_TIME = PROTOBUF_FIXED64(3),
    OTLP_POINT_ATTRIBUTES = PROTOBUF_BYTES(7), /* this and the flags: not in a histogram */
    OTLP_POINT_FLAGS = PROTOBUF_VARINT(8),
    OTLP_NUMBER_DOUBLE = PROTOBUF_FIXED64(4),
    OTLP_NUMBER_INT = PROTOBUF_FIXED64(6),
    OTLP_POINT_COUNT = PROTOBUF_FIXED64(4), /* this and the sum: in a histogram or a summary */
    OTLP_POINT_SUM = PROTOBUF_FIXED64(5),
    OTLP_HISTOGRAM_COUNTS = PROTOBUF_FIXED64(6), /* this and the bounds: usually packed */
    OTLP_HISTOGRAM_BOUNDS = PROTOBUF_FIXED64(7),
    OTLP_HISTOGRAM_ATTRIBUTES = PROTOBUF_BYTES(9),
    OTLP_HISTOGRAM_FLAGS = PROTOBUF_VARINT(10),
    OTLP_EXPONENTIAL_ATTRIBUTES = PROTOBUF_BYTES(1), /* its flags are those of a histogram */
    OTLP_EXPONENTIAL_SCALE = PROTOBUF_VARINT(6),
    OTLP_EXPONENTIAL_ZERO_COUNT = PROTOBUF_FIXED64(7),
    OTLP_EXPONENTIAL_POSITIVE = PROTOBUF_BYTES(8),
    OTLP_EXPONENTIAL_NEGATIVE = PROTOBUF_BYTES(9),
    OTLP_EXPONENTIAL_ZERO_THRESHOLD = PROTOBUF_FIXED64(14),
    OTLP_BUCKETS_OFFSET = PROTOBUF_VARINT(1),
    OTLP_BUCKETS_COUNTS = PROTOBUF_VARINT(2),
    OTLP_SUMMARY_QUANTILES = PROTOBUF_BYTES(6),
    OTLP_QUANTILE_RANK = PROTOBUF_FIXED64(1),
    OTLP_QUANTILE_VALUE = PROTOBUF_FIXED64(2)
};

/* The properties of a metric that affect its name. */
enum otlp_metric_kind {
    OTLP_GAUGE,
    OTLP_COUNTER, /* a monotonic sum */
    OTLP_OTHER_KIND
};

/* Writes the Prometheus name of a metric to `to`, which must be empty. Returns false if `name` has
 * no letters or digits, or if the result does not fit. */
bool otlp_translate_metric_name(struct bytes name, struct bytes unit, enum otlp_metric_kind kind,
                                struct buf *to);
/* Appends the text of the native histogram that an ExponentialHistogramDataPoint describes. `to`
 * must have space for NATIVE_HISTOGRAM_BYTES_MAX bytes. Returns ERR_BAD_INPUT or ERR_TOO_LARGE, and
 * sets `note`, if the point is no valid histogram. */
ERR_CHECKED enum err otlp_encode_exponential_histogram(struct otlp_decode_state *state,
                                                       struct bytes point, struct buf *to,
                                                       struct err_note *note);

#endif
