/* Iterates over the lines of a segment. Sealing and scanning both use this code, so they see the
 * same lines.
 *
 * A record with a corrupt batch is skipped. After a corrupt header, the walk searches for the next
 * valid header. A last record that extends beyond `size` is not corrupt; it is treated as not yet
 * written. A batch that does not fit in the read window is read twice, the first time to verify its
 * checksum. */
#include "crc/crc32c.h"
#include "lines/batch_id.h"
#include "part/part_priv.h"

enum {
    LINE_BYTES_MAX = BATCH_TEXT_MAX + BATCH_METADATA_BYTES_MAX + 32,
    STREAM_HEAD_BYTES_MAX = BATCH_LABELS_BYTES_MAX + 16,
    RANGE_BYTES = 256 * 1024
};

/* The file range and time range of the records that start within one RANGE_BYTES interval of the
 * segment. */
struct segment_offset_and_time_range {
    uint32_t start;
    uint32_t end;
    int64_t oldest;
    int64_t newest;
};

/* Appends the next `size` bytes of the file to the window. */
static enum err extend_read_window(struct part_segment_walk *walk, size_t size)
{
    struct buf *window = walk->window;
    size_t got = 0;
    CHECK(buf_reserve(window, size) == ERR_OK);
    TRY(disk_read(walk->file, walk->window_at + window->len, window->data + window->len, size, &got,
                  walk->note));
    window->len += got;
    if (got < size) {
        (void)err_note_set(walk->note, ERR_IO, "%s was truncated while being read",
                           walk->file->name);
        return ERR_IO;
    }
    return ERR_OK;
}

/* Returns a view of the file that starts at `at` and does not extend past `end`, reading from disk
 * if needed. The view has at least `least` bytes if the range is that long, and more if they are
 * already buffered. */
static enum err view_file_range(struct part_segment_walk *walk, uint64_t at, uint64_t end,
                                uint64_t least, struct bytes *ret_view)
{
    struct buf *window = walk->window;
    least = least < end - at ? least : end - at;
    if (walk->keeps_all && at + least > window->len) {
        const uint64_t until = min_u64(at + least + walk->ahead_bytes, walk->size);
        TRY(extend_read_window(walk, until - window->len));
    } else if (at < walk->window_at || at + least > walk->window_at + window->len) {
        uint64_t size = end - at > walk->ahead_bytes ? end - at : walk->ahead_bytes;
        size = size < walk->size - at ? size : walk->size - at;
        size = size < window->max ? size : window->max;
        buf_clear(window);
        walk->window_at = at;
        TRY(extend_read_window(walk, size));
    }
    *ret_view = bytes_from(buf_bytes(window), at - walk->window_at);
    ret_view->len = ret_view->len < end - at ? ret_view->len : end - at;
    return ERR_OK;
}

/* Passes the lines in the file range [at, end) to the `run` callback, in runs. Malformed bytes are
 * added to `damaged_bytes`. */
static enum err walk_lines(struct part_segment_walk *walk, struct part_consecutive_lines *run,
                           uint64_t at, uint64_t end)
{
    const bool is_packed = labels_have_access_log_pack_mark(run->stream.labels);
    while (at < end) {
        struct bytes rest;
        TRY(view_file_range(walk, at, end, LINE_BYTES_MAX, &rest));
        run->stream = part_empty_stream_stats(run->stream.labels);
        run->lines = bytes_of(rest.data, 0);
        struct log_entry line;
        while (batch_next_line(&rest, &line) && line.text.len <= BATCH_TEXT_MAX &&
               line.metadata.len <= BATCH_METADATA_BYTES_MAX) {
            if (!is_packed) {
                part_stream_count_line(&run->stream, &line);
            } else if (!part_stream_count_packed_lines(&run->stream, &line)) {
                break;
            }
            run->lines.len = (size_t)(rest.data - run->lines.data);
        }
        if (run->lines.len == 0) {
            walk->damaged_bytes += end - at;
            break;
        }
        at += run->lines.len;
        TRY(walk->run(walk, run));
    }
    return ERR_OK;
}

static enum err walk_batch(struct part_segment_walk *walk, struct part_consecutive_lines run,
                           uint64_t at, uint64_t end)
{
    uint8_t labels[BATCH_LABELS_BYTES_MAX]; /* a copy, because the read window may be refilled */
    while (at < end) {
        struct bytes view;
        TRY(view_file_range(walk, at, end, STREAM_HEAD_BYTES_MAX, &view));
        struct reader from = reader_of(view);
        const struct bytes found = read_blob(&from, sizeof(labels));
        const uint32_t size = read_u32(&from);
        const uint64_t start = at + view.len - reader_left(&from);
        if (!reader_ok(&from) || size > end - start) {
            walk->damaged_bytes += end - at;
            break;
        }
        run.stream.labels = bytes_of(memcpy(labels, found.data, found.len), found.len);
        at = start + size;
        TRY(walk_lines(walk, &run, start, at));
    }
    return ERR_OK;
}

static enum err verify_and_walk_record(struct part_segment_walk *walk,
                                       const struct segment_record *record, uint64_t start)
{
    const uint64_t end = start + record->size;
    uint32_t crc = 0;
    struct bytes view;
    for (uint64_t at = start + SEGMENT_HEAD_BYTES; at < end; at += view.len) {
        TRY(view_file_range(walk, at, end, walk->window->max, &view));
        crc = crc32c(crc, view.data, view.len);
    }
    if (crc != record->batch_crc) {
        walk->damaged_bytes += record->size;
        return ERR_OK;
    }
    const uint32_t known = walk->ids->count;
    struct part_consecutive_lines run = {.id = &record->id};
    CHECK(
        part_string_set_intern(walk->ids, bytes_of(record->id.bytes, BATCH_ID_BYTES), &run.batch));
    return run.batch < known ? ERR_OK : walk_batch(walk, run, start + SEGMENT_HEAD_BYTES, end);
}

/* Advances `*at` to the next valid record header before `end`, counting the skipped bytes as
 * corrupt. Sets `ret_record->size` to 0 if there is no complete record. */
static enum err seek_next_record_header(struct part_segment_walk *walk, uint64_t *at, uint64_t end,
                                        struct segment_record *ret_record)
{
    for (; *at < end && walk->size - *at >= SEGMENT_HEAD_BYTES; ++*at, walk->damaged_bytes++) {
        struct bytes head;
        TRY(view_file_range(walk, *at, *at + SEGMENT_HEAD_BYTES, SEGMENT_HEAD_BYTES, &head));
        if (segment_head_read(head, ret_record) == ERR_OK) {
            ret_record->size = ret_record->size <= walk->size - *at ? ret_record->size : 0;
            return ERR_OK;
        }
    }
    ret_record->size = 0;
    return ERR_OK;
}

static enum err walk_forward(struct part_segment_walk *walk, uint64_t at, uint64_t end)
{
    struct segment_record record;
    enum err err;
    while ((err = seek_next_record_header(walk, &at, end, &record)) == ERR_OK && record.size > 0) {
        if (walk->times == NULL ||
            part_scan_overlaps_time_range(walk->times, record.oldest, record.newest)) {
            err = verify_and_walk_record(walk, &record, at);
        }
        if (err != ERR_OK) {
            break;
        }
        at += record.size;
    }
    return err;
}

/* Divides the segment into ranges using the record headers, and walks the ranges from last to
 * first. A caller that wants only the newest lines can then narrow the time range, so that the
 * earlier ranges are not read. */
static enum err walk_backward(struct part_segment_walk *walk)
{
    struct segment_offset_and_time_range ranges[SEGMENT_BYTES_MAX / RANGE_BYTES + 1] = {0};
    struct segment_record record;
    enum err err;
    for (uint64_t at = 0;
         (err = seek_next_record_header(walk, &at, walk->size, &record)) == ERR_OK &&
         record.size > 0;
         at += record.size) {
        struct segment_offset_and_time_range *range = &ranges[at / RANGE_BYTES];
        if (range->end == 0) {
            range->start = (uint32_t)at;
            range->oldest = INT64_MAX;
        }
        range->end = (uint32_t)(at + record.size);
        range->oldest = record.oldest < range->oldest ? record.oldest : range->oldest;
        range->newest = record.newest > range->newest ? record.newest : range->newest;
    }
    for (size_t i = COUNT_OF(ranges); i-- > 0 && err == ERR_OK;) {
        if (part_scan_overlaps_time_range(walk->times, ranges[i].oldest, ranges[i].newest)) {
            err = walk_forward(walk, ranges[i].start, ranges[i].end);
        }
    }
    return err;
}

enum err part_walk_segment(struct part_segment_walk *walk)
{
    CHECK(walk->window->max >= PART_WINDOW_BYTES && walk->ids->count == 0);
    walk->ids->ignored_bytes = BATCH_ID_BYTES - BATCH_HASH_BYTES;
    buf_clear(walk->window);
    uint64_t there = 0;
    TRY(disk_size(walk->file, &there, walk->note));
    there = there < SEGMENT_BYTES_MAX ? there : SEGMENT_BYTES_MAX;
    if (walk->size > there) {
        walk->damaged_bytes += walk->size - there;
        walk->size = there;
    }
    CHECK(!walk->keeps_all || buf_reserve(walk->window, walk->size) == ERR_OK);
    return walk->times != NULL && walk->times->backward ? walk_backward(walk)
                                                        : walk_forward(walk, 0, walk->size);
}

enum err part_rewalk_segment(struct part_segment_walk *walk)
{
    CHECK(walk->keeps_all && walk->ids->count == 0);
    return walk_forward(walk, 0, walk->size);
}
