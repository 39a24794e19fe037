/* Reads the series of a remote write request in place. See remote_write.h. */
#include "remote_write/remote_write.h"

#include "lines/sample.h"
#include "protobuf/protobuf.h"

enum remote_write_protobuf_tag {
    REQUEST_SERIES = PROTOBUF_BYTES(1),
    /* Only version 2 has this field. Such a request would otherwise read as an empty version 1. */
    REQUEST_SERIES_V2 = PROTOBUF_BYTES(5),
    SERIES_LABELS = PROTOBUF_BYTES(1),
    SERIES_SAMPLES = PROTOBUF_BYTES(2),
    SERIES_HISTOGRAMS = PROTOBUF_BYTES(4),
    LABEL_NAME = PROTOBUF_BYTES(1),
    LABEL_VALUE = PROTOBUF_BYTES(2),
    SAMPLE_VALUE = PROTOBUF_FIXED64(1),
    SAMPLE_TIME_MS = PROTOBUF_VARINT(2)
};

static const struct err_note MALFORMED = {"a series is not a valid protobuf TimeSeries message"};
static const struct err_note NATIVE_HISTOGRAM = {
    "native histograms are not supported: send classic histograms"};

static bool read_label(struct bytes message, struct label *ret_label)
{
    struct reader from = reader_of(message);
    *ret_label = (struct label){BYTES_LITERAL(""), BYTES_LITERAL("")};
    for (struct protobuf_field field; protobuf_next_field(&from, &field);) {
        if (field.tag == LABEL_NAME) {
            ret_label->name = field.bytes;
        } else if (field.tag == LABEL_VALUE) {
            ret_label->value = field.bytes;
        }
    }
    return reader_ok(&from);
}

/* Starts the stream of a series. Returns false if the message is malformed. */
static bool begin_series_stream(struct bytes series, struct batch_writer *to)
{
    struct label labels[BATCH_SERIES_LABELS_MAX + 2]; /* one too many, which the writer rejects */
    size_t count = 0;
    struct reader from = reader_of(series);
    for (struct protobuf_field field; protobuf_next_field(&from, &field);) {
        if (field.tag == SERIES_LABELS && count < COUNT_OF(labels) &&
            !read_label(field.bytes, &labels[count++])) {
            return false;
        }
    }
    batch_begin_series(to, labels, count);
    return reader_ok(&from);
}

static void read_sample(struct bytes message, struct batch_writer *to)
{
    uint64_t bits = 0;
    int64_t time_ms = 0;
    struct reader from = reader_of(message);
    for (struct protobuf_field field; protobuf_next_field(&from, &field);) {
        if (field.tag == SAMPLE_VALUE) {
            bits = field.number;
        } else if (field.tag == SAMPLE_TIME_MS) {
            time_ms = (int64_t)field.number;
        }
    }
    if (reader_ok(&from)) {
        batch_add_sample(to, sample_time_from_ms(time_ms), sample_from_bits(bits));
    } else {
        batch_reject_lines(to, 1, &MALFORMED);
    }
}

static void read_series(struct bytes series, struct batch_writer *to)
{
    if (!begin_series_stream(series, to)) {
        batch_reject_lines(to, 1, &MALFORMED);
        return;
    }
    struct reader from = reader_of(series);
    for (struct protobuf_field field; protobuf_next_field(&from, &field);) {
        if (field.tag == SERIES_SAMPLES) {
            read_sample(field.bytes, to);
        } else if (field.tag == SERIES_HISTOGRAMS) {
            batch_reject_lines(to, 1, &NATIVE_HISTOGRAM);
        }
    }
}

enum err remote_write_decode(struct bytes body, struct batch_writer *to, struct err_note *note)
{
    struct reader from = reader_of(body);
    for (struct protobuf_field field; to->err == ERR_OK && protobuf_next_field(&from, &field);) {
        if (field.tag == REQUEST_SERIES) {
            read_series(field.bytes, to);
        } else if (field.tag == REQUEST_SERIES_V2) {
            return err_note_set(note, ERR_BAD_INPUT, REMOTE_WRITE_ONLY_VERSION_1);
        }
    }
    if (!reader_ok(&from)) {
        return err_note_set(note, ERR_BAD_INPUT, "the body is not a protobuf WriteRequest");
    }
    return batch_writer_error(to, note);
}
