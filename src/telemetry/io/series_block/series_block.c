/* Seals a segment into a block, reads a block's summary and sources, and verifies a block. */
#include "series_block/series_block.h"

#include "series_block/series_block_priv.h"

enum err series_block_seal(struct disk_file *segment, const struct series_block_target *to,
                           struct series_block_summary *ret_summary, struct err_note *note)
{
    const struct series_file file = {segment, SERIES_FILE_SEGMENT, to->segment_bytes};
    struct segment_position position = {0};
    struct series_table *table = series_table_new();
    enum err err = segment_collect_samples(&file, &position, table, SIZE_MAX, to->progress, note);
    if (err == ERR_OK) {
        struct series_block_target target = *to;
        target.damaged_bytes += position.damaged_bytes;
        err = series_block_write(series_table_sort(table), &target, ret_summary, note);
    }
    series_table_free(table);
    return err;
}

enum err series_block_read_summary(struct disk_file *block,
                                   struct series_block_summary *ret_summary, struct err_note *note)
{
    struct block_input input = {.file = block, .note = note};
    TRY(block_input_read_header(&input));
    *ret_summary = input.header.summary;
    return ERR_OK;
}

enum err series_block_read_sources(struct disk_file *block, struct buf *to, struct err_note *note)
{
    struct block_scratch scratch;
    struct block_input input = {.file = block, .scratch = &scratch, .note = note};
    TRY(block_input_read_header(&input));
    block_scratch_init(&scratch, NULL);
    const enum err err = block_input_read_page(&input, input.header.sources, to);
    block_scratch_done(&scratch);
    return err;
}

static enum err count_series_and_samples(struct series_cursor *cursor,
                                         struct series_block_summary *counts)
{
    for (;; counts->series++) {
        struct bytes labels = {0};
        TRY(cursor->next_series(cursor, &labels));
        if (labels.len == 0) {
            return ERR_OK;
        }
        struct sample_run run = {0};
        do {
            TRY(cursor->next_samples(cursor, &run));
            counts->samples += run.count;
        } while (run.count > 0);
    }
}

static enum err verify_samples(struct block_set *set, struct disk_file *block,
                               struct err_note *note)
{
    struct series_block_summary summary;
    struct series_block_summary counts = {0};
    TRY(block_set_add_file(set, block, &summary, note));
    struct series_cursor *cursor = block_set_merge(set);
    const enum err err = count_series_and_samples(cursor, &counts);
    if (err != ERR_OK) {
        return err_note_set(note, err, "%s", cursor->note.text);
    }
    if (counts.series != summary.series || counts.samples != summary.samples) {
        return err_note_set(note, ERR_CORRUPT, "%s: the header is corrupt", block->name);
    }
    return ERR_OK;
}

static enum err ignore_label(void *context, struct bytes text)
{
    (void)context;
    (void)text;
    return ERR_OK;
}

static enum err verify_index(struct block_set *set, struct disk_file *block, struct err_note *note)
{
    struct series_block_summary summary;
    TRY(block_set_add_file(set, block, &summary, note));
    return block_set_list_labels(set, &(struct label_listing){.each = ignore_label}, note);
}

enum err series_block_verify(struct disk_file *block, struct progress *progress,
                             struct err_note *note)
{
    struct buf sources = {.max = SERIES_BLOCK_SOURCES_BYTES_MAX};
    enum err err = series_block_read_sources(block, &sources, note);
    buf_done(&sources);
    const struct series_selection everything = {.to = INT64_MAX, .progress = progress};
    for (int pass = 0; pass < 2 && err == ERR_OK; pass++) {
        struct block_set set;
        CHECK_OK(block_set_init(&set, &everything, note));
        err = (pass == 0 ? verify_index : verify_samples)(&set, block, note);
        block_set_done(&set);
    }
    return err;
}
