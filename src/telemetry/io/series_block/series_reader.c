/* Reads series from blocks, segments and parts by treating all of them as blocks.
 *
 * The series in a part are not in one order, so its selected samples are collected in a table. The
 * table takes the samples of many parts, and becomes a block in memory whenever it is full. */
#include "series_block/series_reader.h"

#include "lines/sample.h"
#include "part/part.h"
#include "series_block/series_block_priv.h"

enum {
    CURSOR_BYTES = 100 * 1024, /* the typical buffers of one block's cursor */
    TABLE_FULL_BYTES = 24 * 1024 * 1024,
    /* Limit (bytes): The compressed samples that one selector reads on one node from files that
     * were written before feature version 4, until these samples have moved to the metric store. */
    SERIES_PART_SAMPLES_BYTES_MAX = 256 * 1024 * 1024
};

struct series_reader {
    struct block_set blocks;
    size_t block_files;
    /* The fields below serve parts. The first two are created when they are needed. */
    struct part_reader *part_reader;
    struct series_table *table;
    size_t part_sample_bytes;
};

enum err series_reader_new(const struct series_selection *selection,
                           struct series_reader **ret_reader, struct err_note *note)
{
    struct series_reader *reader = mem_alloc(sizeof(*reader));
    const enum err err = block_set_init(&reader->blocks, selection, note);
    if (err != ERR_OK) {
        series_reader_free(reader);
        return err;
    }
    *ret_reader = reader;
    return ERR_OK;
}

void series_reader_free(struct series_reader *reader)
{
    if (reader == NULL) {
        return;
    }
    block_set_done(&reader->blocks);
    part_reader_free(reader->part_reader);
    series_table_free(reader->table);
    mem_free(reader);
}

static enum err report_lost_samples(const struct disk_file *file, uint64_t damaged_bytes,
                                    struct err_note *note)
{
    return damaged_bytes == 0
               ? ERR_OK
               : err_note_set(note, ERR_CORRUPT, "%s was made from a corrupt segment", file->name);
}

/* ---- parts ----------------------------------------------------------------------------------- */

struct part_sample_scan {
    struct part_scan scan; /* must be first */
    struct series_reader *reader;
    struct err_note note;
    enum err err;    /* an error that is not the part's fault */
    uint64_t stream; /* 1 + the stream number of the table's current series; 0 if it has none */
};

static enum err flush_table(struct series_reader *reader, struct err_note *note)
{
    if (reader->table == NULL) {
        return ERR_OK;
    }
    struct memory_block *block = NULL;
    const enum err err = memory_block_new(series_table_sort(reader->table),
                                          reader->blocks.selection.progress, &block, note);
    series_table_free(reader->table);
    reader->table = NULL;
    TRY(err);
    reader->part_sample_bytes += block->size;
    block_set_add_memory(&reader->blocks, block);
    memory_block_unref(block);
    if (reader->part_sample_bytes > SERIES_PART_SAMPLES_BYTES_MAX) {
        return err_note_set(
            note, ERR_TOO_LARGE,
            "the query reads more than %d MiB of samples that have not moved to the "
            "metric store yet: try again later, or select fewer series or a "
            "shorter time range",
            SERIES_PART_SAMPLES_BYTES_MAX / 1024 / 1024);
    }
    return ERR_OK;
}

/* `stream` is as in struct part_sample_scan, where 0 stands for a stream without a number. */
static void collect_sample(struct part_sample_scan *self, uint64_t stream, struct bytes labels,
                           const struct log_entry *sample)
{
    struct series_reader *reader = self->reader;
    if (reader->table == NULL) {
        reader->table = series_table_new();
        self->stream = 0;
    }
    if (stream == 0 || stream != self->stream) {
        series_table_begin_series(reader->table, labels);
        self->stream = stream;
    }
    series_table_add(reader->table, sample->time, sample->text);
    if (series_table_bytes(reader->table) >= TABLE_FULL_BYTES && self->err == ERR_OK) {
        self->err = flush_table(reader, &self->note);
    }
}

static bool select_part_stream(struct part_scan *scan, const struct part_stream_stats *stream)
{
    struct part_sample_scan *self = (void *)scan;
    const struct block_set *blocks = &self->reader->blocks;
    bool matches = false;
    if (self->err == ERR_OK && labels_get(stream->labels, LABEL_METRIC).len > 0) {
        self->err = series_selector_test(&blocks->selector, stream->labels, &matches, &self->note);
    }
    if (!matches || !blocks->selection.is_labels_only ||
        (stream->oldest < scan->from && stream->newest > scan->to)) {
        return matches;
    }
    /* One end of the stream is in the time range, and its value does not matter. */
    uint8_t text[SAMPLE_BYTES];
    const struct log_entry sample = {.time = stream->oldest >= scan->from ? stream->oldest
                                                                          : stream->newest,
                                     .text = sample_encode(0, text)};
    collect_sample(self, 0, stream->labels, &sample);
    return false;
}

static enum err collect_part_line(struct part_scan *scan, const struct part_line *line)
{
    struct part_sample_scan *self = (void *)scan;
    collect_sample(self, (uint64_t)line->stream + 1, line->labels, &line->line);
    return self->err;
}

static enum err add_part(struct series_reader *reader, struct disk_file *file,
                         struct err_note *note)
{
    const struct series_selection *selection = &reader->blocks.selection;
    const struct series_selector *selector = &reader->blocks.selector;
    struct part_summary summary;
    TRY(part_summary_read(file, &summary, note));
    struct bytes *values = mem_alloc_array(selector->count, sizeof(*values));
    struct part_sample_scan self = {
        .scan = {.from = selection->from,
                 .to = selection->to,
                 .hints = {.no_metadata = true, .stream_values = values},
                 .progress = selection->progress,
                 .stream = select_part_stream,
                 .line = collect_part_line},
        .reader = reader};
    for (size_t i = 0; i < selector->count; i++) {
        const struct label_matcher *matcher = &selector->matchers[i];
        if (matcher->regex == NULL && !matcher->is_negated && !matcher->accepts_empty) {
            values[self.scan.hints.stream_value_count++] = matcher->value;
        }
    }
    if (reader->part_reader == NULL) {
        reader->part_reader = part_reader_new();
    }
    const struct part_or_segment_file part = {.file = file, .is_sealed = true};
    const enum err err = part_scan(reader->part_reader, &part, &self.scan, note);
    mem_free(values);
    if (self.err != ERR_OK) {
        return err_note_set(note, self.err, "%s", self.note.text);
    }
    TRY(err);
    return report_lost_samples(file, summary.damaged_bytes, note);
}

/* ---- all files ------------------------------------------------------------------------------- */

enum err series_reader_add(struct series_reader *reader, const struct series_file *file,
                           struct err_note *note)
{
    if (file->kind == SERIES_FILE_PART) {
        return add_part(reader, file->file, note);
    }
    if (file->kind == SERIES_FILE_SEGMENT) {
        return block_set_add_segment(&reader->blocks, file, note);
    }
    struct series_block_summary summary;
    TRY(block_set_add_file(&reader->blocks, file->file, &summary, note));
    reader->block_files++;
    return report_lost_samples(file->file, summary.damaged_bytes, note);
}

static enum err finish_adding(struct series_reader *reader, struct err_note *note)
{
    part_reader_free(reader->part_reader);
    reader->part_reader = NULL;
    return flush_table(reader, note);
}

enum err series_reader_start(struct series_reader *reader, struct series_cursor **ret_cursor,
                             struct err_note *note)
{
    TRY(finish_adding(reader, note));
    *ret_cursor = block_set_merge(&reader->blocks);
    return ERR_OK;
}

size_t series_reader_memory(const struct series_reader *reader)
{
    return reader->block_files * CURSOR_BYTES + reader->part_sample_bytes;
}

struct disk_file *series_reader_failed_file(const struct series_reader *reader)
{
    return reader->blocks.failed_file;
}

enum err series_reader_list_labels(struct series_reader *reader, struct bytes name,
                                   series_label_fn *each, void *context, struct err_note *note)
{
    TRY(finish_adding(reader, note));
    return block_set_list_labels(&reader->blocks, &(struct label_listing){name, each, context},
                                 note);
}
