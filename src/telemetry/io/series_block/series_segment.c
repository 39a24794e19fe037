/* Collects the metric samples in the records of a segment.
 *
 * A record with a corrupt batch is skipped. After a corrupt header, the search for the next record
 * advances byte by byte. A last record that extends beyond the given size is not written yet. */
#include "segment/segment.h"
#include "series_block/series_block_priv.h"

enum {
    READ_AHEAD_BYTES = 256 * 1024
};

/* A buffered range of a segment. */
struct segment_window {
    struct disk_file *file;
    uint64_t file_bytes;
    uint64_t offset;
    struct buf content;
    struct err_note *note;
};

/* Returns `size` bytes that lie within the file. Offsets must not decrease between calls. */
static enum err view_segment(struct segment_window *window, uint64_t offset, size_t size,
                             struct bytes *ret_view)
{
    struct buf *content = &window->content;
    if (offset + size > window->offset + content->len) {
        buf_consume(content, min_u64(offset - window->offset, content->len));
        window->offset = offset;
        const size_t missing =
            min_u64(size + READ_AHEAD_BYTES, window->file_bytes - offset) - content->len;
        size_t got = 0;
        CHECK_OK(buf_reserve(content, missing));
        TRY(disk_read(window->file, offset + content->len, content->data + content->len, missing,
                      &got, window->note));
        content->len += got;
        if (got < missing) {
            (void)err_note_set(window->note, ERR_IO, "%s was truncated while being read",
                               window->file->name);
            return ERR_IO;
        }
    }
    *ret_view = bytes_of(content->data + (offset - window->offset), size);
    return ERR_OK;
}

/* Returns the number of malformed bytes. */
static size_t collect_batch(struct bytes batch, struct series_table *table)
{
    size_t malformed = 0;
    struct bytes labels;
    struct bytes lines;
    while (batch_next_stream(&batch, &labels, &lines)) {
        if (labels_get(labels, LABEL_METRIC).len == 0) {
            continue;
        }
        if (labels.len > BATCH_SERIES_LABELS_BYTES_MAX) {
            malformed += labels.len + lines.len;
            continue;
        }
        series_table_begin_series(table, labels);
        for (struct log_entry line; batch_next_line(&lines, &line);) {
            if (line.text.len <= BATCH_TEXT_MAX) {
                series_table_add(table, line.time, line.text);
            } else {
                malformed += line.text.len;
            }
        }
        malformed += lines.len;
    }
    return malformed + batch.len;
}

static enum err collect_records(struct segment_window *window, struct segment_position *position,
                                struct series_table *table, size_t full_bytes,
                                struct progress *progress)
{
    while (position->offset + SEGMENT_HEAD_BYTES <= window->file_bytes &&
           series_table_sample_bytes(table) < full_bytes) {
        struct bytes view = {0};
        struct segment_record record;
        TRY(view_segment(window, position->offset, SEGMENT_HEAD_BYTES, &view));
        if (segment_head_read(view, &record) != ERR_OK) {
            position->offset++;
            position->damaged_bytes++;
            continue;
        }
        const size_t size = record.size;
        if (size > window->file_bytes - position->offset) {
            break;
        }
        TRY(block_report_progress(progress, size));
        TRY(view_segment(window, position->offset, size, &view));
        position->damaged_bytes += segment_record_read(view, &record) == ERR_OK
                                       ? collect_batch(record.batch, table)
                                       : size;
        position->offset += size;
    }
    return ERR_OK;
}

enum err segment_collect_samples(const struct series_file *segment,
                                 struct segment_position *position, struct series_table *table,
                                 size_t full_bytes, struct progress *progress,
                                 struct err_note *note)
{
    struct segment_window window = {.file = segment->file, .note = note};
    TRY(disk_size(segment->file, &window.file_bytes, note));
    window.file_bytes = min_u64(min_u64(window.file_bytes, SEGMENT_BYTES_MAX), segment->size);
    position->damaged_bytes += segment->size - window.file_bytes;
    buf_init(&window.content, SEGMENT_RECORD_MAX + READ_AHEAD_BYTES);
    const enum err err = collect_records(&window, position, table, full_bytes, progress);
    buf_done(&window.content);
    return err;
}
