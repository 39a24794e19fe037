/* Writes and reads the header of a block and its compressed, checksummed pages. */
#include "crc/crc32c.h"
#include "series_block/series_block_priv.h"

#define BLOCK_MAGIC BYTES_LITERAL("FLOTBLCK")

enum {
    FORMAT = 1,
    ZSTD_LEVEL = 1,
    AT_HEAD_CRC = BLOCK_HEAD_BYTES - 4,
    WRITE_BYTES = 256 * 1024
};

void page_ref_write(struct writer *to, struct page_ref ref)
{
    write_u64(to, ref.offset);
    write_u32(to, ref.stored_bytes);
    write_u32(to, ref.bytes);
    write_u32(to, ref.crc);
}

struct page_ref page_ref_read(struct reader *from)
{
    struct page_ref ref = {.offset = read_u64(from)};
    ref.stored_bytes = read_u32(from);
    ref.bytes = read_u32(from);
    ref.crc = read_u32(from);
    return ref;
}

void sorted_key_write(struct writer *to, struct bytes key, struct buf *last)
{
    const size_t limit = min_u64(key.len, last->len);
    size_t shared = 0;
    while (shared + 8 <= limit && get_u64(key.data + shared) == get_u64(last->data + shared)) {
        shared += 8;
    }
    while (shared < limit && key.data[shared] == last->data[shared]) {
        shared++;
    }
    write_varint(to, shared);
    write_blob(to, bytes_from(key, shared));
    last->len = shared;
    CHECK_OK(buf_append(last, bytes_from(key, shared)));
}

bool sorted_key_read(struct reader *from, struct buf *key)
{
    const uint64_t shared = read_short_varint(from);
    const uint64_t len = read_short_varint(from);
    const struct bytes rest = bytes_of(reader_take(from, len), len);
    if (!reader_ok(from) || shared > key->len || len == 0) {
        return false;
    }
    if (shared < key->len && rest.data[0] <= key->data[shared] &&
        bytes_cmp(rest, bytes_from(buf_bytes(key), shared)) <= 0) {
        return false;
    }
    key->len = shared;
    return buf_append(key, rest) == ERR_OK;
}

enum err block_report_progress(struct progress *progress, uint64_t bytes)
{
    if (progress == NULL) {
        return ERR_OK;
    }
    progress_add(progress, bytes);
    return progress_is_canceled(progress) ? ERR_CANCELED : ERR_OK;
}

/* ---- writing --------------------------------------------------------------------------------- */

void block_output_init(struct block_output *output, struct disk_file *file, struct err_note *note)
{
    static const uint8_t blank_header[BLOCK_HEAD_BYTES];
    *output = (struct block_output){.file = file, .note = note, .zstd = ZSTD_createCCtx()};
    check_allocated(output->zstd != NULL);
    buf_init(&output->pending, SIZE_MAX / 4);
    CHECK_OK(buf_append(&output->pending, bytes_of(blank_header, sizeof(blank_header))));
}

void block_output_done(struct block_output *output)
{
    (void)ZSTD_freeCCtx(output->zstd);
    buf_done(&output->pending);
}

static void flush_output(struct block_output *output)
{
    if (output->err == ERR_OK && output->pending.len > 0) {
        output->err =
            disk_write(output->file, output->offset, buf_bytes(&output->pending), output->note);
    }
    output->offset += output->pending.len;
    buf_clear(&output->pending);
}

struct page_ref block_output_page(struct block_output *output, struct bytes page)
{
    CHECK(page.len <= PAGE_BYTES_MAX);
    struct buf *pending = &output->pending;
    const size_t capacity = ZSTD_compressBound(page.len);
    CHECK_OK(buf_reserve(pending, capacity));
    uint8_t *to = pending->data + pending->len;
    size_t size = ZSTD_compressCCtx(output->zstd, to, capacity, page.data, page.len, ZSTD_LEVEL);
    CHECK(!ZSTD_isError(size));
    if (size >= page.len) {
        bytes_copy(to, page);
        size = page.len;
    }
    const struct page_ref ref = {output->offset + pending->len, (uint32_t)size, (uint32_t)page.len,
                                 crc32c(0, to, size)};
    pending->len += size;
    if (output->file != NULL && pending->len >= WRITE_BYTES) {
        flush_output(output);
    }
    return ref;
}

enum err block_output_finish(struct block_output *output, const struct block_header *header)
{
    const struct series_block_summary *summary = &header->summary;
    uint8_t scratch[BLOCK_HEAD_BYTES];
    struct buf head = {scratch, 0, sizeof(scratch), sizeof(scratch)};
    struct writer to = writer_of(&head);
    write_raw(&to, BLOCK_MAGIC);
    write_u16(&to, FORMAT);
    write_u64(&to, output->offset + output->pending.len);
    write_u64(&to, summary->segment_bytes);
    write_u64(&to, (uint64_t)summary->oldest);
    write_u64(&to, (uint64_t)summary->newest);
    write_u64(&to, summary->samples);
    write_u64(&to, summary->series);
    write_u64(&to, summary->damaged_bytes);
    page_ref_write(&to, header->sources);
    page_ref_write(&to, header->sections);
    write_u32(&to, crc32c(0, scratch, AT_HEAD_CRC));
    CHECK(to.err == ERR_OK && head.len == BLOCK_HEAD_BYTES);
    if (output->file == NULL) {
        bytes_copy(output->pending.data, buf_bytes(&head));
        return output->err;
    }
    flush_output(output);
    TRY(output->err);
    return disk_write(output->file, 0, buf_bytes(&head), output->note);
}

/* ---- reading --------------------------------------------------------------------------------- */

void block_scratch_init(struct block_scratch *scratch, struct progress *progress)
{
    *scratch = (struct block_scratch){.progress = progress};
    buf_init(&scratch->stored, PAGE_BYTES_MAX);
    buf_init(&scratch->index_list, PAGE_BYTES_MAX);
    buf_init(&scratch->index_page, PAGE_BYTES_MAX);
    buf_init(&scratch->index_key, BATCH_SERIES_LABELS_BYTES_MAX);
}

void block_scratch_done(struct block_scratch *scratch)
{
    (void)ZSTD_freeDCtx(scratch->zstd);
    buf_done(&scratch->stored);
    buf_done(&scratch->index_list);
    buf_done(&scratch->index_page);
    buf_done(&scratch->index_key);
}

enum err block_input_corrupt_error(const struct block_input *input, const char *what)
{
    (void)err_note_set(input->note, ERR_CORRUPT, "%s: %s is corrupt",
                       input->file != NULL ? input->file->name : "a block in memory", what);
    return ERR_CORRUPT;
}

/* Returns `size` bytes that lie within the block. They are in `to` unless the block is in
 * memory. */
static enum err read_block_bytes(const struct block_input *input, uint64_t offset, size_t size,
                                 struct buf *to, struct bytes *ret_bytes)
{
    if (input->file == NULL) {
        *ret_bytes = bytes_of(input->memory.data + offset, size);
        return ERR_OK;
    }
    buf_clear(to);
    CHECK_OK(buf_reserve(to, size));
    TRY(disk_read(input->file, offset, to->data, size, &to->len, input->note));
    *ret_bytes = buf_bytes(to);
    return to->len == size ? ERR_OK : block_input_corrupt_error(input, "the end of the file");
}

static enum err parse_block_header(struct block_input *input, struct bytes head)
{
    struct reader from = reader_of(head);
    if (!bytes_eq(read_raw(&from, BLOCK_MAGIC.len), BLOCK_MAGIC) ||
        get_u32(head.data + AT_HEAD_CRC) != crc32c(0, head.data, AT_HEAD_CRC)) {
        return block_input_corrupt_error(input, "the header");
    }
    const unsigned format = read_u16(&from);
    if (format != FORMAT) {
        return err_note_set(input->note, ERR_MISMATCH,
                            "%s has format %u, but this binary reads format %d: upgrade Flotilla",
                            input->file->name, format, FORMAT);
    }
    if (read_u64(&from) != input->size) {
        return block_input_corrupt_error(input, "the end of the file");
    }
    struct series_block_summary *summary = &input->header.summary;
    summary->segment_bytes = read_u64(&from);
    summary->oldest = (int64_t)read_u64(&from);
    summary->newest = (int64_t)read_u64(&from);
    summary->samples = read_u64(&from);
    summary->series = read_u64(&from);
    summary->damaged_bytes = read_u64(&from);
    input->header.sources = page_ref_read(&from);
    input->header.sections = page_ref_read(&from);
    return summary->oldest >= 0 && summary->oldest <= summary->newest
               ? ERR_OK
               : block_input_corrupt_error(input, "the header");
}

enum err block_input_read_header(struct block_input *input)
{
    input->size = input->memory.len;
    if (input->file != NULL) {
        TRY(disk_size(input->file, &input->size, input->note));
    }
    if (input->size < BLOCK_HEAD_BYTES) {
        return block_input_corrupt_error(input, "the header");
    }
    uint8_t scratch[BLOCK_HEAD_BYTES];
    struct buf buffer = {scratch, 0, sizeof(scratch), sizeof(scratch)};
    struct bytes head;
    TRY(read_block_bytes(input, 0, BLOCK_HEAD_BYTES, &buffer, &head));
    return parse_block_header(input, head);
}

enum err block_input_read_page(struct block_input *input, struct page_ref ref, struct buf *to)
{
    struct block_scratch *scratch = input->scratch;
    buf_clear(to);
    if (ref.offset > input->size || ref.stored_bytes > input->size - ref.offset ||
        ref.stored_bytes > ref.bytes || ref.bytes > min_u64(to->max, PAGE_BYTES_MAX)) {
        return block_input_corrupt_error(input, "a reference to a page");
    }
    if (ref.bytes == 0) {
        return ERR_OK;
    }
    TRY(block_report_progress(scratch->progress, ref.bytes));
    struct bytes stored;
    TRY(read_block_bytes(input, ref.offset, ref.stored_bytes, &scratch->stored, &stored));
    if (crc32c(0, stored.data, stored.len) != ref.crc) {
        return block_input_corrupt_error(input, "a page");
    }
    if (to->cap < ref.bytes) {
        /* Doubling would waste memory in each of a query's many cursors. */
        to->data = mem_resize(to->data, ref.bytes);
        to->cap = ref.bytes;
    }
    if (stored.len == ref.bytes) {
        return buf_append(to, stored);
    }
    if (scratch->zstd == NULL) {
        scratch->zstd = ZSTD_createDCtx();
        check_allocated(scratch->zstd != NULL);
    }
    if (ZSTD_decompressDCtx(scratch->zstd, to->data, ref.bytes, stored.data, stored.len) !=
        ref.bytes) {
        return block_input_corrupt_error(input, "a page");
    }
    to->len = ref.bytes;
    return ERR_OK;
}
