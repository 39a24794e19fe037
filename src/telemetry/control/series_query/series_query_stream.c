/* Encodes and decodes the samples of shared series. See series_query_stream.h. */
#include "series_query/series_query_stream.h"

#include "bytes/word.h"
#include "lines/labels.h"
#include "lines/sample.h"
#include "lines/sample_source.h"
#include "list/list.h"
#include "mem/mem.h"

enum stream_record {
    RECORD_SERIES,
    RECORD_RUN,
    RECORD_END /* not sent */
};

enum {
    FORM_HISTOGRAM = 0xff,
    LABELS_BYTES_MAX = 1024 * 1024
};

/* The previous sample of a run. The arithmetic is unsigned, so that any input is safe. */
struct run_state {
    uint64_t time;
    uint64_t step;
    uint64_t bits;
};

/* ---- writing --------------------------------------------------------------------------------- */

static void write_sample(struct writer *to, struct run_state *last, const struct sample_run *run,
                         size_t index)
{
    const uint64_t time = (uint64_t)run->times[index];
    const uint64_t bits = sample_to_bits(run->values[index]);
    const uint64_t change = bits ^ last->bits;
    write_varint(to, zigzag_encode(time - last->time - last->step));
    *last = (struct run_state){time, last->time == 0 ? 0 : time - last->time, bits};
    if (run->histograms != NULL && run->histograms[index].len > 0) {
        write_u8(to, FORM_HISTOGRAM);
        write_u64(to, bits);
        write_blob(to, run->histograms[index]);
        return;
    }
    const unsigned zeros = change == 0 ? 0 : (unsigned)__builtin_ctzll(change) / 8;
    const unsigned len = change == 0 ? 0 : 8 - zeros - (unsigned)__builtin_clzll(change) / 8;
    uint8_t *at = writer_take(to, 1 + len);
    for (unsigned i = 0; at != NULL && i <= len; i++) {
        at[i] = (uint8_t)(i == 0 ? zeros << 4 | len : change >> 8 * (zeros + i - 1));
    }
}

/* Skips the samples that fall between the ranges of two steps. Returns whether any are left. */
static bool has_sample(struct series_stream_writer *stream)
{
    for (; stream->sent < stream->run.count; stream->sent++) {
        const int64_t time = stream->run.times[stream->sent];
        /* A sample with a source can affect later windows too. */
        if (stream->leaf == NULL || sample_source_of_time(time) != 0 ||
            metric_eval_leaf_needs_times(stream->leaf, time, time)) {
            return true;
        }
    }
    return false;
}

static void write_run(struct series_stream_writer *stream, size_t piece_bytes, struct writer *to)
{
    struct run_state last = {0};
    uint16_t count = 0;
    write_u8(to, RECORD_RUN);
    write_u16(to, 0);
    const size_t start = to->to->len;
    do {
        write_sample(to, &last, &stream->run, stream->sent++);
    } while (++count < SERIES_STREAM_RUN_MAX && has_sample(stream) && to->to->len < piece_bytes);
    if (to->err == ERR_OK) {
        put_u16(to->to->data + start - sizeof(count), count);
    }
}

enum err series_stream_write(struct series_stream_writer *stream, size_t piece_bytes,
                             struct buf *to, bool *ret_is_last)
{
    struct writer out = writer_of(to);
    bool is_last = false;
    while (!is_last && out.err == ERR_OK && to->len < piece_bytes) {
        if (has_sample(stream)) {
            write_run(stream, piece_bytes, &out);
        } else if (stream->is_in_series) {
            TRY(stream->from->next_samples(stream->from, &stream->run));
            stream->sent = 0;
            stream->is_in_series = stream->run.count > 0;
        } else {
            struct bytes labels;
            TRY(stream->from->next_series(stream->from, &labels));
            is_last = labels.len == 0;
            stream->is_in_series = !is_last;
            if (!is_last) {
                write_u8(&out, RECORD_SERIES);
                write_blob(&out, labels);
            }
        }
    }
    *ret_is_last = is_last;
    return out.err;
}

/* ---- reading --------------------------------------------------------------------------------- */

struct stream_reader {
    struct series_cursor cursor;
    series_stream_fetch_fn *fetch;
    void *context;
    struct reader from;
    bool is_last_piece;
    struct buf labels;
    int64_t newest; /* of the current series; -1 before its first sample */
    int64_t times[SERIES_STREAM_RUN_MAX];
    double values[SERIES_STREAM_RUN_MAX];
    struct bytes histograms[SERIES_STREAM_RUN_MAX];
};

static enum err report_malformed(struct stream_reader *self)
{
    return err_note_set(&self->cursor.note, ERR_MISMATCH, "a node sent malformed samples");
}

/* Returns the kind of the next record without consuming it. */
static enum err peek_record(struct stream_reader *self, uint8_t *ret_record)
{
    while (reader_left(&self->from) == 0 && !self->is_last_piece) {
        struct bytes piece;
        TRY(self->fetch(self->context, &piece, &self->is_last_piece, &self->cursor.note));
        self->from = reader_of(piece);
    }
    struct reader ahead = self->from;
    const uint8_t record = read_u8(&ahead);
    if (record >= RECORD_END) {
        return report_malformed(self);
    }
    *ret_record = reader_ok(&ahead) ? record : RECORD_END;
    return ERR_OK;
}

static bool read_sample(struct stream_reader *self, struct run_state *last, size_t index)
{
    struct reader *from = &self->from;
    const uint64_t time = last->time + last->step + zigzag_decode(read_varint(from));
    const unsigned form = read_u8(from);
    uint64_t bits = last->bits;
    self->histograms[index] = bytes_of(NULL, 0);
    if (form == FORM_HISTOGRAM) {
        bits = read_u64(from);
        self->histograms[index] = read_blob(from, reader_left(from));
    } else if (form / 16 + form % 16 > 8) {
        return false;
    }
    for (unsigned i = 0; form != FORM_HISTOGRAM && i < form % 16; i++) {
        bits ^= (uint64_t)read_u8(from) << 8 * (form / 16 + i);
    }
    *last = (struct run_state){time, last->time == 0 ? 0 : time - last->time, bits};
    const bool ascends = (int64_t)time > self->newest;
    self->newest = self->times[index] = (int64_t)time;
    self->values[index] = sample_from_bits(bits);
    return ascends && reader_ok(from);
}

static enum err stream_next_samples(struct series_cursor *cursor, struct sample_run *ret_run)
{
    struct stream_reader *self = CONTAINER_OF(cursor, struct stream_reader, cursor);
    struct sample_run run = {.times = self->times, .values = self->values};
    uint8_t record = RECORD_END;
    TRY(peek_record(self, &record));
    if (record == RECORD_RUN) {
        (void)read_u8(&self->from);
        run.count = read_u16(&self->from);
        if (run.count == 0 || run.count > SERIES_STREAM_RUN_MAX || self->labels.len == 0) {
            return report_malformed(self);
        }
    }
    struct run_state last = {0};
    for (size_t i = 0; i < run.count; i++) {
        if (!read_sample(self, &last, i)) {
            return report_malformed(self);
        }
        run.histograms = self->histograms[i].len > 0 ? self->histograms : run.histograms;
    }
    *ret_run = run;
    return ERR_OK;
}

static enum err stream_next_series(struct series_cursor *cursor, struct bytes *ret_labels)
{
    struct stream_reader *self = CONTAINER_OF(cursor, struct stream_reader, cursor);
    struct sample_run unread = {0};
    do {
        TRY(stream_next_samples(cursor, &unread));
    } while (unread.count > 0);
    if (reader_left(&self->from) == 0) {
        *ret_labels = bytes_of(NULL, 0);
        return ERR_OK;
    }
    (void)read_u8(&self->from);
    const struct bytes labels = read_blob(&self->from, LABELS_BYTES_MAX);
    struct bytes rest = labels;
    for (struct label label; labels_next(&rest, &label);) {
    }
    if (!reader_ok(&self->from) || rest.len > 0 ||
        bytes_cmp(labels, buf_bytes(&self->labels)) <= 0) {
        return report_malformed(self);
    }
    buf_clear(&self->labels);
    CHECK_OK(buf_append(&self->labels, labels));
    self->newest = -1;
    *ret_labels = buf_bytes(&self->labels);
    return ERR_OK;
}

struct series_cursor *series_stream_reader_new(series_stream_fetch_fn *fetch, void *context)
{
    struct stream_reader *self = mem_alloc(sizeof(*self));
    self->cursor.next_series = stream_next_series;
    self->cursor.next_samples = stream_next_samples;
    self->fetch = fetch;
    self->context = context;
    self->from = reader_of(BYTES_LITERAL(""));
    buf_init(&self->labels, LABELS_BYTES_MAX);
    return &self->cursor;
}

void series_stream_reader_free(struct series_cursor *cursor)
{
    struct stream_reader *self = CONTAINER_OF(cursor, struct stream_reader, cursor);
    buf_done(&self->labels);
    mem_free(self);
}
