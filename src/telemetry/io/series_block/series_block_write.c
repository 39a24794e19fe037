/* Writes the series of a cursor as a block, to a file or to memory.
 *
 *   series page = labels blob | chunks blob | sizes blob | { reference to a data page }
 *   labels      = { sorted key }
 *   chunks      = for each series { chunk } 0
 *   chunk       = samples varint | encoding u8 | oldest time | newest time
 *   sizes       = { bytes of the chunk varint }
 *
 * The columns are separate because the first two repeat and compress well. Chunks follow each other
 * in the data pages of their series page. */
#include "series_block/series_block_priv.h"

#include "bytes/word.h"

enum {
    SERIES_PAGE_FULL_BYTES = 12 * 1024,
    DATA_PAGE_FULL_BYTES = 16 * 1024,
    SECTION_PAGES_MAX = 1024
};

enum series_column {
    COLUMN_LABELS,
    COLUMN_CHUNKS,
    COLUMN_SIZES,
    COLUMN_DATA_PAGES,
    COLUMN_COUNT
};

struct block_writer {
    struct block_output output;
    struct progress *progress;
    struct series_block_summary summary;
    struct buf sections;
    /* The current section. */
    struct index_builder index;
    struct buf series_list;
    uint32_t section_series;
    uint32_t section_pages;
    /* The current series page. */
    struct buf columns[COLUMN_COUNT];
    struct buf last_labels;
    struct buf data;
    uint32_t page_series;
    int64_t series_oldest; /* of the last series that has a chunk */
    /* The current series. */
    bool has_chunk;
    int64_t newest;
    struct chunk_builder chunk;
};

static struct block_writer *block_writer_new(struct disk_file *file, struct progress *progress,
                                             struct err_note *note)
{
    struct block_writer *self = mem_alloc(sizeof(*self));
    block_output_init(&self->output, file, note);
    self->progress = progress;
    index_builder_init(&self->index);
    buf_init(&self->sections, PAGE_BYTES_MAX);
    buf_init(&self->series_list, PAGE_BYTES_MAX);
    for (size_t i = 0; i < COLUMN_COUNT; i++) {
        buf_init(&self->columns[i], PAGE_BYTES_MAX);
    }
    buf_init(&self->last_labels, BATCH_SERIES_LABELS_BYTES_MAX);
    buf_init(&self->data, PAGE_BYTES_MAX);
    buf_init(&self->chunk.exceptions, PAGE_BYTES_MAX);
    return self;
}

static void block_writer_free(struct block_writer *self)
{
    block_output_done(&self->output);
    index_builder_done(&self->index);
    buf_done(&self->sections);
    buf_done(&self->series_list);
    for (size_t i = 0; i < COLUMN_COUNT; i++) {
        buf_done(&self->columns[i]);
    }
    buf_done(&self->last_labels);
    buf_done(&self->data);
    buf_done(&self->chunk.exceptions);
    mem_free(self);
}

static size_t series_page_bytes(const struct block_writer *self)
{
    size_t bytes = 0;
    for (size_t i = 0; i < COLUMN_COUNT; i++) {
        bytes += self->columns[i].len;
    }
    return bytes;
}

static enum err flush_data_page(struct block_writer *self)
{
    const size_t bytes = self->data.len;
    if (bytes > 0) {
        struct writer to = writer_of(&self->columns[COLUMN_DATA_PAGES]);
        page_ref_write(&to, block_output_page(&self->output, buf_bytes(&self->data)));
        CHECK_OK(to.err);
        buf_clear(&self->data);
    }
    TRY(self->output.err);
    return block_report_progress(self->progress, bytes);
}

static enum err flush_series_page(struct block_writer *self)
{
    if (self->page_series == 0) {
        return ERR_OK;
    }
    TRY(flush_data_page(self));
    struct writer page = writer_of(&self->data);
    for (size_t i = 0; i < COLUMN_COUNT; i++) {
        (i == COLUMN_DATA_PAGES ? write_raw : write_blob)(&page, buf_bytes(&self->columns[i]));
        buf_clear(&self->columns[i]);
    }
    struct writer list = writer_of(&self->series_list);
    write_u32(&list, self->page_series);
    page_ref_write(&list, block_output_page(&self->output, buf_bytes(&self->data)));
    CHECK(page.err == ERR_OK && list.err == ERR_OK);
    self->data.len = self->last_labels.len = 0;
    self->page_series = 0;
    self->series_oldest = 0;
    self->section_pages++;
    return ERR_OK;
}

static enum err flush_section(struct block_writer *self)
{
    if (self->section_series == 0) {
        return ERR_OK;
    }
    TRY(flush_series_page(self));
    struct writer to = writer_of(&self->sections);
    write_u32(&to, self->section_series);
    page_ref_write(&to, block_output_page(&self->output, buf_bytes(&self->series_list)));
    page_ref_write(&to, index_builder_finish(&self->index, &self->output));
    buf_clear(&self->series_list);
    self->section_series = self->section_pages = 0;
    return to.err;
}

/* Writes twice the zigzag code of the milliseconds, or else 1 and the code of the nanoseconds. */
static void write_time_difference(struct writer *to, int64_t ns)
{
    if (ns % NS_PER_MS == 0) {
        write_varint(to, 2 * zigzag_encode((uint64_t)(ns / NS_PER_MS)));
    } else {
        write_u8(to, 1);
        write_varint(to, zigzag_encode((uint64_t)ns));
    }
}

static enum err flush_chunk(struct block_writer *self)
{
    if (series_page_bytes(self) > PAGE_BYTES_MAX / 2) {
        return err_note_set(self->output.note, ERR_TOO_LARGE,
                            "a series has too many samples for one file");
    }
    const size_t start = self->data.len;
    const struct chunk_info info = chunk_builder_finish(&self->chunk, &self->data);
    struct writer chunks = writer_of(&self->columns[COLUMN_CHUNKS]);
    struct writer sizes = writer_of(&self->columns[COLUMN_SIZES]);
    CHECK(info.oldest >= 0);
    write_varint(&chunks, info.count);
    write_u8(&chunks, info.encoding);
    write_time_difference(&chunks,
                          info.oldest - (self->has_chunk ? self->newest : self->series_oldest));
    write_time_difference(&chunks, info.newest - info.oldest);
    write_varint(&sizes, self->data.len - start);
    CHECK(chunks.err == ERR_OK && sizes.err == ERR_OK);
    self->series_oldest = self->has_chunk ? self->series_oldest : info.oldest;
    self->newest = info.newest;
    self->has_chunk = true;

    struct series_block_summary *summary = &self->summary;
    if (summary->samples == 0 || info.oldest < summary->oldest) {
        summary->oldest = info.oldest;
    }
    summary->newest = info.newest > summary->newest ? info.newest : summary->newest;
    summary->samples += info.count;
    return self->data.len >= DATA_PAGE_FULL_BYTES ? flush_data_page(self) : ERR_OK;
}

static enum err finish_series(struct block_writer *self, struct bytes labels)
{
    if (labels.len > BATCH_SERIES_LABELS_BYTES_MAX) {
        return err_note_set(self->output.note, ERR_TOO_LARGE,
                            "the labels of a series exceed %d bytes",
                            BATCH_SERIES_LABELS_BYTES_MAX);
    }
    struct writer keys = writer_of(&self->columns[COLUMN_LABELS]);
    struct writer chunks = writer_of(&self->columns[COLUMN_CHUNKS]);
    sorted_key_write(&keys, labels, &self->last_labels);
    write_u8(&chunks, 0);
    CHECK(keys.err == ERR_OK && chunks.err == ERR_OK);
    self->has_chunk = false;
    self->page_series++;
    self->summary.series++;
    const bool is_index_full = index_builder_add(&self->index, labels, self->section_series++);
    if (series_page_bytes(self) >= SERIES_PAGE_FULL_BYTES) {
        TRY(flush_series_page(self));
    }
    return is_index_full || self->section_pages == SECTION_PAGES_MAX ? flush_section(self) : ERR_OK;
}

static enum err take_cursor_error(struct block_writer *self, const struct series_cursor *from,
                                  enum err err)
{
    return err == ERR_OK ? ERR_OK : err_note_set(self->output.note, err, "%s", from->note.text);
}

static enum err write_series(struct block_writer *self, struct series_cursor *from,
                             struct bytes labels)
{
    struct sample_run run = {0};
    do {
        TRY(take_cursor_error(self, from, from->next_samples(from, &run)));
        for (size_t at = 0; at < run.count;) {
            if (chunk_builder_add(&self->chunk, &run, &at)) {
                TRY(flush_chunk(self));
            }
        }
    } while (run.count > 0);
    if (self->chunk.count > 0) {
        TRY(flush_chunk(self));
    }
    return self->has_chunk ? finish_series(self, labels) : ERR_OK;
}

static enum err write_block(struct block_writer *self, struct series_cursor *from,
                            struct bytes sources)
{
    for (;;) {
        struct bytes labels = {0};
        TRY(take_cursor_error(self, from, from->next_series(from, &labels)));
        if (labels.len == 0) {
            break;
        }
        TRY(write_series(self, from, labels));
    }
    TRY(flush_section(self));
    struct block_header header = {.summary = self->summary};
    header.sections = block_output_page(&self->output, buf_bytes(&self->sections));
    header.sources = block_output_page(&self->output, sources);
    return block_output_finish(&self->output, &header);
}

enum err series_block_write(struct series_cursor *from, const struct series_block_target *to,
                            struct series_block_summary *ret_summary, struct err_note *note)
{
    CHECK(to->file != NULL && to->sources.len <= SERIES_BLOCK_SOURCES_BYTES_MAX);
    struct block_writer *self = block_writer_new(to->file, to->progress, note);
    self->summary.segment_bytes = to->segment_bytes;
    self->summary.damaged_bytes = to->damaged_bytes;
    const enum err err = write_block(self, from, to->sources);
    if (err == ERR_OK) {
        *ret_summary = self->summary;
    }
    block_writer_free(self);
    return err;
}

enum err memory_block_new(struct series_cursor *from, struct progress *progress,
                          struct memory_block **ret_block, struct err_note *note)
{
    struct block_writer *self = block_writer_new(NULL, progress, note);
    const enum err err = write_block(self, from, (struct bytes){0});
    if (err == ERR_OK) {
        const struct bytes content = buf_bytes(&self->output.pending);
        struct memory_block *block = mem_alloc(sizeof(*block) + content.len);
        atomic_init(&block->references, 1);
        block->samples = self->summary.samples;
        block->size = content.len;
        bytes_copy(block->content, content);
        *ret_block = block;
    }
    block_writer_free(self);
    return err;
}

struct memory_block *memory_block_ref(struct memory_block *block)
{
    (void)atomic_fetch_add(&block->references, 1);
    return block;
}

void memory_block_unref(struct memory_block *block)
{
    if (block != NULL && atomic_fetch_sub(&block->references, 1) == 1) {
        mem_free(block);
    }
}
