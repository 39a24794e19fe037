/* Reads the series of a remote write request in place. See remote_write.h. */
#include "remote_write/remote_write.h"

#include "lines/sample.h"
#include "protobuf/protobuf.h"
#include "remote_write/remote_write_priv.h"

enum remote_write_protobuf_tag {
    REQUEST_SERIES = PROTOBUF_BYTES(1),
    SERIES_LABELS = PROTOBUF_BYTES(1),
    SERIES_SAMPLES = PROTOBUF_BYTES(2),
    SERIES_HISTOGRAMS = PROTOBUF_BYTES(4),
    LABEL_NAME = PROTOBUF_BYTES(1),
    LABEL_VALUE = PROTOBUF_BYTES(2),
    SAMPLE_VALUE = PROTOBUF_FIXED64(1),
    SAMPLE_TIME_MS = PROTOBUF_VARINT(2),
    /* Version 2 has a table of texts, and a series names its labels by their indexes. */
    V2_REQUEST_SYMBOLS = PROTOBUF_BYTES(4),
    V2_REQUEST_SERIES = PROTOBUF_BYTES(5),
    V2_SERIES_LABEL_INDEXES = PROTOBUF_VARINT(1),
    V2_SERIES_HISTOGRAMS = PROTOBUF_BYTES(3)
};

struct symbol_table {
    struct buf list;   /* struct bytes */
    size_t used_bytes; /* of the labels of all series so far */
};

static const struct err_note MALFORMED = {"a series is not a valid protobuf TimeSeries message"};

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

/* Like begin_series_stream, for version 2. The labels count against the batch size limit whether or
 * not they are written, so a small request cannot cause much work. */
static bool begin_indexed_series_stream(struct bytes series, struct symbol_table *symbols,
                                        struct batch_writer *to)
{
    const struct bytes *texts = (const struct bytes *)(void *)symbols->list.data;
    struct label labels[BATCH_SERIES_LABELS_MAX + 2]; /* one too many, which the writer rejects */
    size_t count = 0;
    struct protobuf_numbers indexes = protobuf_numbers_of(series, V2_SERIES_LABEL_INDEXES);
    for (uint64_t name, value; count < COUNT_OF(labels) && protobuf_next_number(&indexes, &name);) {
        if (!protobuf_next_number(&indexes, &value) ||
            max_u64(name, value) >= symbols->list.len / sizeof(*texts)) {
            return false;
        }
        labels[count++] = (struct label){texts[name], texts[value]};
        symbols->used_bytes += texts[name].len + texts[value].len;
    }
    if (symbols->used_bytes > BATCH_BYTES_MAX) {
        to->err = ERR_TOO_LARGE;
        return true;
    }
    batch_begin_series(to, labels, count);
    return protobuf_numbers_ok(&indexes);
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

/* `symbols` is NULL for version 1. */
static void read_series(struct bytes series, struct symbol_table *symbols, struct batch_writer *to)
{
    if (symbols != NULL ? !begin_indexed_series_stream(series, symbols, to)
                        : !begin_series_stream(series, to)) {
        batch_reject_lines(to, 1, &MALFORMED);
        return;
    }
    struct reader from = reader_of(series);
    for (struct protobuf_field field; protobuf_next_field(&from, &field);) {
        if (field.tag == SERIES_SAMPLES) {
            read_sample(field.bytes, to);
        } else if (field.tag == (symbols != NULL ? V2_SERIES_HISTOGRAMS : SERIES_HISTOGRAMS)) {
            remote_write_read_histogram(field.bytes, to);
        }
    }
}

enum err remote_write_decode(struct bytes body, struct batch_writer *to, struct err_note *note)
{
    struct symbol_table symbols = {0};
    buf_init(&symbols.list, BATCH_BYTES_MAX);
    struct reader from = reader_of(body);
    for (struct protobuf_field field; to->err == ERR_OK && protobuf_next_field(&from, &field);) {
        if (field.tag == V2_REQUEST_SYMBOLS &&
            buf_append(&symbols.list, bytes_of(&field.bytes, sizeof(field.bytes))) != ERR_OK) {
            to->err = ERR_TOO_LARGE;
        }
    }
    from = reader_of(body);
    for (struct protobuf_field field; to->err == ERR_OK && protobuf_next_field(&from, &field);) {
        if (field.tag == REQUEST_SERIES || field.tag == V2_REQUEST_SERIES) {
            read_series(field.bytes, field.tag == V2_REQUEST_SERIES ? &symbols : NULL, to);
        }
    }
    buf_done(&symbols.list);
    if (!reader_ok(&from)) {
        return err_note_set(note, ERR_BAD_INPUT, "the body is not a protobuf WriteRequest");
    }
    return batch_writer_error(to, note);
}
