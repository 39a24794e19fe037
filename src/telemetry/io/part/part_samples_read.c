/* Scans the sample sections of a part, and delivers each sample as a line; part_priv.h has the
 * layout.
 *
 * A section is skipped by its time range or by its filter of label values. Batch numbers and values
 * are read only if a series of the section is wanted. A corrupt section loses only its own
 * samples. */
#include "lines/sample.h"
#include "mem/mem.h"
#include "part/part_priv.h"

#include "bytes/word.h"

struct sample_read_state {
    struct part_reader *reader;
    struct part_scan *scan;
    bool with_filters;
    bool has_ids;
    uint32_t streams_wanted;
    uint32_t delivered;
    /* The fields below describe the current section. */
    uint32_t first_chunk;
    struct part_block_header block;
    bool has_values;
    int64_t times[PART_BLOCK_LINES_MAX];
    uint32_t batches[PART_BLOCK_LINES_MAX];
    double values[PART_BLOCK_LINES_MAX];
    uint8_t labels[BATCH_LABELS_BYTES_MAX];
};

/* A row of a section's table of series. */
struct series_row {
    size_t shared; /* bytes of labels that are the same as in the previous row */
    struct bytes rest;
    uint32_t first; /* the number of its first sample within the section */
    uint32_t count;
    uint8_t digits;
};

_Static_assert((int)PART_SAMPLE_CHUNKS <= (int)PART_COLUMNS, "each chunk has a buffer");

static enum err corrupt_samples_error(const struct sample_read_state *self)
{
    (void)part_input_corrupt_error(&self->reader->input, "a section of samples");
    return ERR_CORRUPT;
}

static enum err read_sample_section_chunk(struct sample_read_state *self,
                                          enum part_sample_chunk_kind kind,
                                          struct reader *ret_chunk)
{
    struct buf *chunk = &self->reader->columns[kind];
    TRY(part_input_read_chunk(&self->reader->input, self->first_chunk + kind, chunk));
    *ret_chunk = reader_of(buf_bytes(chunk));
    return ERR_OK;
}

/* Replaces `row`, which is zeroed at first, with the next row. Returns false at the end of the
 * table, and puts the reader into its error state if the row is malformed. */
static bool next_series_row(const struct sample_read_state *self, struct reader *from,
                            struct series_row *row)
{
    if (reader_left(from) == 0) {
        return false;
    }
    const uint64_t shared = read_varint(from);
    const struct bytes rest = read_blob(from, BATCH_LABELS_BYTES_MAX);
    const uint64_t count = read_varint(from);
    const uint8_t digits = read_u8(from);
    const uint32_t first = row->first + row->count;
    if (shared > row->shared + row->rest.len || shared + rest.len > BATCH_LABELS_BYTES_MAX ||
        count == 0 || count > self->block.lines - first || digits > PART_DIGITS_RAW) {
        (void)reader_take(from, SIZE_MAX);
    }
    if (reader_ok(from)) {
        *row = (struct series_row){shared, rest, first, (uint32_t)count, digits};
    }
    return reader_ok(from);
}

static enum err read_sample_times(struct sample_read_state *self)
{
    const struct part_block_header *block = &self->block;
    struct reader from;
    TRY(read_sample_section_chunk(self, PART_SAMPLE_TIMES, &from));
    uint64_t time = 0;
    for (uint32_t i = 0; i < block->lines; i++) {
        time += zigzag_decode(read_varint(&from)) * block->unit_ns;
        if (time > (uint64_t)(block->newest - block->oldest)) {
            return corrupt_samples_error(self);
        }
        self->times[i] = block->oldest + (int64_t)time;
    }
    return reader_ok(&from) ? ERR_OK : corrupt_samples_error(self);
}

static enum err read_sample_batch_indexes(struct sample_read_state *self)
{
    struct part_reader *reader = self->reader;
    if (!self->has_ids) {
        TRY(part_input_read_chunk(&reader->input, reader->input.chunk_count - 1, &reader->ids));
        self->has_ids = true;
    }
    struct reader from;
    TRY(read_sample_section_chunk(self, PART_SAMPLE_BATCHES, &from));
    uint64_t batch = 0;
    for (uint32_t i = 0; i < self->block.lines; i++) {
        batch += zigzag_decode(read_varint(&from));
        if (batch >= reader->ids.len / BATCH_ID_BYTES) {
            return corrupt_samples_error(self);
        }
        self->batches[i] = (uint32_t)batch;
    }
    return reader_ok(&from) ? ERR_OK : corrupt_samples_error(self);
}

static enum err read_sample_values(struct sample_read_state *self)
{
    struct reader from;
    TRY(read_sample_section_chunk(self, PART_SAMPLE_VALUES, &from));
    struct reader rows = reader_of(buf_bytes(&self->reader->columns[PART_SAMPLE_SERIES]));
    for (struct series_row row = {0}; next_series_row(self, &rows, &row);) {
        uint64_t last = 0;
        for (uint32_t i = row.first; i < row.first + row.count; i++) {
            if (row.digits == PART_DIGITS_RAW) {
                last ^= read_u64(&from);
                self->values[i] = sample_from_bits(last);
            } else {
                last += zigzag_decode(read_varint(&from));
                self->values[i] = part_decimal_to_double((int64_t)last, row.digits);
            }
        }
    }
    return reader_ok(&from) ? ERR_OK : corrupt_samples_error(self);
}

static enum err pass_series_samples_to_scan(struct sample_read_state *self,
                                            const struct series_row *row, struct bytes labels)
{
    if (!self->has_values) {
        TRY(read_sample_batch_indexes(self));
        TRY(read_sample_values(self));
        self->has_values = true;
    }
    struct part_line line = {.labels = labels, .stream = self->streams_wanted++};
    uint8_t text[SAMPLE_BYTES];
    for (uint32_t i = row->first; i < row->first + row->count; i++) {
        line.line = (struct log_entry){self->times[i], sample_encode(self->values[i], text), {0}};
        line.batch = self->batches[i];
        line.id = (const void *)(self->reader->ids.data + (size_t)line.batch * BATCH_ID_BYTES);
        line.order = self->delivered++;
        struct part_substring_matcher matcher;
        if (part_matcher_init(&matcher, self->scan, line.line.text) &&
            part_matcher_accepts(&matcher, &line)) {
            TRY(self->scan->line(self->scan, &line));
        }
    }
    return ERR_OK;
}

static enum err scan_series_of_section(struct sample_read_state *self)
{
    struct part_scan *scan = self->scan;
    struct reader rows;
    TRY(read_sample_times(self));
    TRY(read_sample_section_chunk(self, PART_SAMPLE_SERIES, &rows));
    struct series_row row = {0};
    uint64_t wanted_bytes = 0;
    while (next_series_row(self, &rows, &row)) {
        bytes_copy(self->labels + row.shared, row.rest);
        struct part_stream_stats stream =
            part_empty_stream_stats(bytes_of(self->labels, row.shared + row.rest.len));
        for (uint32_t i = row.first; i < row.first + row.count; i++) {
            part_stream_count_line(
                &stream, &(struct log_entry){.time = self->times[i], .text.len = SAMPLE_BYTES});
        }
        if (part_scan_overlaps_time_range(scan, stream.oldest, stream.newest) &&
            scan->stream(scan, &stream) && scan->line != NULL) {
            TRY(pass_series_samples_to_scan(self, &row, stream.labels));
            wanted_bytes += stream.text_bytes;
        }
    }
    TRY(part_report_progress(scan->progress, wanted_bytes));
    return reader_ok(&rows) && row.first + row.count == self->block.lines
               ? ERR_OK
               : corrupt_samples_error(self);
}

static enum err scan_sample_section_if_wanted(struct sample_read_state *self)
{
    struct part_scan *scan = self->scan;
    const struct part_search_hints *hints = &scan->hints;
    bool is_wanted = part_scan_overlaps_time_range(scan, self->block.oldest, self->block.newest);
    enum err of_filter = ERR_OK;
    if (is_wanted && (self->with_filters || hints->stream_value_count > 0)) {
        struct reader from = {0};
        of_filter = read_sample_section_chunk(self, PART_SAMPLE_FILTER, &from);
        const struct bytes filter = read_blob(&from, PART_FILTER_BYTES_MAX);
        if (of_filter == ERR_OK && !reader_ok(&from)) {
            of_filter = corrupt_samples_error(self);
        }
        for (size_t i = 0; of_filter == ERR_OK && is_wanted && i < hints->stream_value_count; i++) {
            is_wanted = part_bloom_may_have_value(filter, hints->stream_values[i]);
        }
    }
    *(is_wanted ? &scan->blocks_read : &scan->blocks_skipped) += 1;
    self->has_values = false;
    if (is_wanted) {
        TRY(scan_series_of_section(self));
    }
    return of_filter;
}

enum err part_samples_locate(struct part_reader *reader, uint32_t *ret_first_chunk)
{
    struct part_file_input *input = &reader->input;
    struct buf *table = &reader->sample_table;
    if (input->chunk_count < 2) {
        return part_input_corrupt_error(input, "the header");
    }
    TRY(part_input_read_chunk(input, input->chunk_count - 2, table));
    const size_t chunks = table->len / PART_BLOCK_ENTRY_BYTES * PART_SAMPLE_CHUNKS;
    if (chunks > input->chunk_count - 2) {
        return part_input_corrupt_error(input, "the table of sample sections");
    }
    *ret_first_chunk = input->chunk_count - 2 - (uint32_t)chunks;
    return ERR_OK;
}

enum err part_scan_samples(struct part_reader *reader, struct part_scan *scan, bool with_filters,
                           uint32_t first_chunk, uint32_t *ret_streams_wanted)
{
    struct sample_read_state *self = mem_resize(NULL, sizeof(*self));
    memset(self, 0, offsetof(struct sample_read_state, times));
    self->reader = reader;
    self->scan = scan;
    self->with_filters = with_filters;
    self->first_chunk = first_chunk;
    struct reader table = reader_of(buf_bytes(&reader->sample_table));
    enum err result = ERR_OK;
    while (reader_left(&table) > 0 && (result == ERR_OK || result == ERR_CORRUPT)) {
        const enum err err = part_read_block_header(&table, &self->block)
                                 ? scan_sample_section_if_wanted(self)
                                 : corrupt_samples_error(self);
        if (err != ERR_OK) {
            result = err;
        }
        self->first_chunk += PART_SAMPLE_CHUNKS;
    }
    *ret_streams_wanted = self->streams_wanted;
    mem_free(self);
    return result;
}
