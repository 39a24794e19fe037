/* Fuzz target of the decoders of pushed metrics; the first byte selects the decoder and the form of
 * the samples. An accepted request is a batch of valid series whose values can all be read. */
#include "logql_promql_parser/ql_parser.h"
#include "native_histogram/native_histogram.h"
#include "otlp/otlp.h"
#include "remote_write/remote_write.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define NOW_NS INT64_C(1798761600000000000)

enum {
    BYTES_MAX = 1 << 20
};

static bool is_readable_sample(struct bytes text)
{
    double value = 0;
    struct native_histogram histogram;
    struct buf storage;
    buf_init(&storage, NATIVE_HISTOGRAM_STORAGE_MAX);
    const bool is_readable = sample_is_native_histogram(text)
                                 ? native_histogram_decode(text, &storage, &histogram) == ERR_OK
                                 : ql_read_sample_value(text, &value);
    buf_done(&storage);
    return is_readable;
}

static void check_samples(const struct batch_writer *writer)
{
    struct bytes batch = buf_bytes(writer->to);
    uint32_t count = 0;
    for (struct bytes labels, lines; batch_next_stream(&batch, &labels, &lines);) {
        CHECK(labels_get(labels, LABEL_METRIC).len > 0);
        size_t label_count = 0;
        for (struct label label; labels_next(&labels, &label); label_count++) {
            CHECK(label_name_is_valid(label.name));
        }
        CHECK(label_count <=
              (writer->has_large_series ? BATCH_SERIES_LABELS_MAX : BATCH_LABELS_MAX) + 1);
        for (struct log_entry line; batch_next_line(&lines, &line); count++) {
            CHECK(is_readable_sample(line.text) && line.metadata.len == 0);
        }
        CHECK(lines.len == 0);
    }
    CHECK(batch.len == 0 && count == writer->lines);
    CHECK(writer->refused == 0 || writer->why.text[0] != '\0');
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    struct buf batch;
    struct batch_writer writer;
    struct err_note note = {""};
    buf_init(&batch, BYTES_MAX);
    batch_writer_init(&writer, &batch);
    writer.has_large_series = writer.has_binary_samples = data[0] % 2 == 0;
    const struct bytes body = bytes_of(data + 1, size - 1);
    const unsigned decoder = data[0] / 2 % 3;
    const struct otlp_format format = {OTLP_METRICS, decoder == 1 ? OTLP_PROTOBUF : OTLP_JSON};
    const enum err err = decoder == 0 ? remote_write_decode(body, &writer, &note)
                                      : otlp_read(format, body, NOW_NS, &writer, &note);
    if (err == ERR_OK) {
        check_samples(&writer);
    } else {
        CHECK((err == ERR_BAD_INPUT || err == ERR_TOO_LARGE) && note.text[0] != '\0');
    }
    buf_done(&batch);
    return 0;
}
