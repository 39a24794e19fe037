/* Fuzz target: blocks and segments (io/series_block) that are changed but have correct checksums,
 * as another node may send them. The linker replaces the checksum with a constant and turns off
 * compression, so that each edit reaches a decoder.
 *
 * Input: flags u8 | from u8 | to u8 | { offset u16 | value u8 }. Whatever the file is:
 *   - a cursor returns series and samples in order, and only samples in the time range;
 *   - a block that passes verification is read without an error;
 *   - a segment is sealed into a block that passes verification. */
#include "lines/sample.h"
#include "mem_disk.h"
#include "segment/segment.h"
#include "series_block/series_block.h"
#include "series_block/series_reader.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
/* NOLINTBEGIN(bugprone-reserved-identifier): the linker prescribes these names */
uint32_t __wrap_crc32c(uint32_t crc, const void *data, size_t len);
size_t __wrap_ZSTD_compressCCtx(void *context, void *to, size_t capacity);

uint32_t __wrap_crc32c(uint32_t crc, const void *data, size_t len)
{
    (void)data;
    (void)len;
    return crc;
}

size_t __wrap_ZSTD_compressCCtx(void *context, void *to, size_t capacity)
{
    (void)context;
    (void)to;
    return capacity;
}

/* NOLINTEND(bugprone-reserved-identifier) */

enum {
    EDITS_SEGMENT = 1,
    HAS_MATCHERS = 2,
    IS_LABELS_ONLY = 4,
    LISTS_LABELS = 8,
    NS_PER_MS = 1000000
};

static void write_segment(struct buf *to)
{
    struct writer head = writer_of(to);
    CHECK(writer_take(&head, SEGMENT_HEAD_BYTES) != NULL);
    struct batch_writer writer;
    batch_writer_init(&writer, to);
    for (int series = 0; series < 6; series++) {
        struct label labels[] = {{LABEL_METRIC, bytes_of_str(series < 4 ? "up" : "load")},
                                 {BYTES_LITERAL("id"), bytes_of("abcde", (size_t)series)}};
        batch_begin_series(&writer, labels, COUNT_OF(labels));
        for (int i = 0; i < 5; i++) {
            const double values[] = {1, i, -i / 4.0, i / 3.0, sample_from_bits(SAMPLE_STALE_BITS),
                                     2};
            const int64_t jitter = series % 3 == 0 ? 0 : series % 3 == 1 ? 1 : NS_PER_MS;
            uint8_t text[SAMPLE_BYTES];
            batch_add_line(&writer, INT64_C(40) * NS_PER_MS * i + jitter * i * i,
                           series == 5 && i % 2 == 1 ? BYTES_LITERAL("\1histogram")
                                                     : sample_encode(values[series], text),
                           NULL, 0);
        }
    }
    segment_record_finish(to->data, to->len, (struct bytes){0});
}

static struct disk_file *create_file(struct mem_disk *disk, const char *name, struct bytes content)
{
    struct disk_file *file = NULL;
    mem_disk_put(disk, name, content);
    CHECK(disk_open(mem_disk_base(disk), name, &file, NULL) == ERR_OK);
    return file;
}

static void apply_edits(struct reader edits, struct mem_disk *disk, const char *name)
{
    while (reader_left(&edits) >= 3) {
        const size_t at = read_u16(&edits) % mem_disk_content(disk, name).len;
        CHECK(mem_disk_overwrite(disk, name, at, read_raw(&edits, 1)));
    }
}

static enum err read_samples(struct series_cursor *cursor, const struct series_selection *selection)
{
    int64_t previous = selection->from - 1;
    struct sample_run run = {0};
    do {
        TRY(cursor->next_samples(cursor, &run));
        for (size_t i = 0; i < run.count; i++) {
            CHECK(run.times[i] > previous && run.times[i] <= selection->to);
            CHECK(run.histograms == NULL || run.histograms[i].len <= BATCH_TEXT_MAX);
            previous = run.times[i];
        }
    } while (run.count > 0);
    return ERR_OK;
}

static enum err read_series(struct series_reader *reader, const struct series_selection *selection,
                            struct buf *previous)
{
    struct series_cursor *cursor = NULL;
    TRY(series_reader_start(reader, &cursor, NULL));
    for (;;) {
        struct bytes labels = {0};
        TRY(cursor->next_series(cursor, &labels));
        if (labels.len == 0) {
            return ERR_OK;
        }
        CHECK(bytes_cmp(labels, buf_bytes(previous)) > 0);
        buf_clear(previous);
        CHECK_OK(buf_append(previous, labels));
        TRY(read_samples(cursor, selection));
    }
}

static enum err copy_text(void *to, struct bytes text)
{
    buf_clear(to);
    return buf_append(to, text);
}

/* Reads the block twice in one reader, so that the merge sees overlapping inputs. */
static enum err read_block(struct disk_file *block, struct series_selection selection,
                           unsigned flags)
{
    const struct ql_matcher id = {BYTES_LITERAL("id"), QL_NE, BYTES_LITERAL("ab"), false, NULL};
    const struct ql_matcher name = {LABEL_METRIC, QL_NE, BYTES_LITERAL(""), false, &id};
    const struct series_file file = {block, SERIES_FILE_BLOCK, 0};
    selection.matchers = (flags & HAS_MATCHERS) != 0 ? &name : NULL;
    selection.is_labels_only = (flags & IS_LABELS_ONLY) != 0;
    struct series_reader *reader = NULL;
    CHECK_OK(series_reader_new(&selection, &reader, NULL));
    for (int i = 0; i < 2; i++) {
        const enum err err = series_reader_add(reader, &file, NULL);
        CHECK(err == ERR_OK || err == ERR_CORRUPT || err == ERR_MISMATCH);
    }
    struct buf text = {.max = BATCH_SERIES_LABELS_BYTES_MAX};
    const enum err err = (flags & LISTS_LABELS) != 0
                             ? series_reader_list_labels(reader, id.name, copy_text, &text, NULL)
                             : read_series(reader, &selection, &text);
    buf_done(&text);
    series_reader_free(reader);
    return err;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader input = reader_of(bytes_of(data, size));
    const unsigned flags = read_u8(&input);
    struct series_selection selection = {.from = (int64_t)read_u8(&input) * NS_PER_MS};
    selection.to = (int64_t)read_u8(&input) * NS_PER_MS;
    struct mem_disk *disk = mem_disk_new(1);
    struct buf content = {.max = 1 << 16};
    write_segment(&content);
    struct disk_file *segment = create_file(disk, "segment", buf_bytes(&content));
    const struct series_block_target to = {.file = create_file(disk, "block", BYTES_LITERAL("")),
                                           .segment_bytes = content.len};
    if ((flags & EDITS_SEGMENT) != 0) {
        apply_edits(input, disk, "segment");
    }
    struct series_block_summary summary;
    CHECK_OK(series_block_seal(segment, &to, &summary, NULL));
    if ((flags & EDITS_SEGMENT) == 0) {
        apply_edits(input, disk, "block");
    }
    const bool is_valid = series_block_verify(to.file, NULL, NULL) == ERR_OK;
    const enum err err = read_block(to.file, selection, flags);
    CHECK(is_valid || (flags & EDITS_SEGMENT) == 0);
    CHECK(err == ERR_OK || (err == ERR_CORRUPT && !is_valid));
    disk_close(segment);
    disk_close(to.file);
    buf_done(&content);
    mem_disk_free(disk);
    return 0;
}
