/* Writes and reads a part file as a header plus numbered chunks, each compressed and checksummed.
 *
 * The header's checksum covers the directory's checksum, which in turn covers the checksums of the
 * chunks. A chunk from another part, or at the wrong position, is therefore detected as
 * corruption. */
#include "crc/crc32c.h"
#include "part/part_priv.h"

#define PART_MAGIC BYTES_LITERAL("FLOTPART")

enum {
    FORMAT_LINES = 1,
    FORMAT_SAMPLES = 2, /* the same, with sample sections */
    LEVEL = 1,
    ENTRY_BYTES = 12,
    AT_SUMMARY = 20,
    AT_HEAD_CRC = PART_HEAD_BYTES - 4,
    WRITE_BYTES = 256 * 1024
};

/* ---- writing --------------------------------------------------------------------------------- */

void part_output_init(struct part_file_output *output, struct disk_file *file,
                      struct err_note *note)
{
    *output = (struct part_file_output){
        .file = file, .note = note, .offset = PART_HEAD_BYTES, .zstd = ZSTD_createCCtx()};
    check_allocated(output->zstd != NULL);
    buf_init(&output->pending, WRITE_BYTES + ZSTD_compressBound(PART_CHUNK_BYTES_MAX));
    buf_init(&output->directory, PART_CHUNKS_MAX * ENTRY_BYTES);
}

void part_output_done(struct part_file_output *output)
{
    (void)ZSTD_freeCCtx(output->zstd);
    buf_done(&output->pending);
    buf_done(&output->directory);
}

static void output_write(struct part_file_output *output, struct bytes bytes)
{
    if (output->err == ERR_OK && bytes.len > 0) {
        output->err = disk_write(output->file, output->offset, bytes, output->note);
    }
    output->offset += bytes.len;
}

static void output_flush(struct part_file_output *output)
{
    output_write(output, buf_bytes(&output->pending));
    buf_clear(&output->pending);
}

/* Adds the directory entry for the chunk `stored`, which will be written right after the pending
 * bytes. */
static void add_directory_entry(struct part_file_output *output, struct bytes stored,
                                size_t raw_bytes)
{
    struct writer to = writer_of(&output->directory);
    write_u32(&to, (uint32_t)(output->offset + output->pending.len + stored.len));
    write_u32(&to, (uint32_t)raw_bytes);
    write_u32(&to, crc32c(0, stored.data, stored.len));
    CHECK(to.err == ERR_OK);
}

void part_output_uncompressed(struct part_file_output *output, struct bytes chunk)
{
    add_directory_entry(output, chunk, chunk.len);
    if (output->pending.len + chunk.len > WRITE_BYTES) {
        output_flush(output);
        output_write(output, chunk);
    } else {
        CHECK(buf_append(&output->pending, chunk) == ERR_OK);
    }
}

void part_output_compressed(struct part_file_output *output, struct bytes chunk)
{
    const size_t capacity = ZSTD_compressBound(chunk.len);
    CHECK(buf_reserve(&output->pending, capacity) == ERR_OK);
    uint8_t *to = output->pending.data + output->pending.len;
    const size_t size = ZSTD_compressCCtx(output->zstd, to, capacity, chunk.data, chunk.len, LEVEL);
    CHECK(!ZSTD_isError(size));
    if (size >= chunk.len) {
        part_output_uncompressed(output, chunk);
        return;
    }
    add_directory_entry(output, bytes_of(to, size), chunk.len);
    output->pending.len += size;
    if (output->pending.len > WRITE_BYTES) {
        output_flush(output);
    }
}

/* Appends the summary and the checksum to the first AT_SUMMARY bytes of a header. */
static void finish_part_header(struct writer *to, const struct part_summary *summary)
{
    write_u64(to, summary->segment_bytes);
    write_u64(to, (uint64_t)summary->oldest);
    write_u64(to, (uint64_t)summary->newest);
    write_u64(to, summary->lines);
    write_u64(to, summary->text_bytes);
    write_u64(to, summary->damaged_bytes);
    write_u32(to, crc32c(0, to->to->data, AT_HEAD_CRC));
    CHECK(to->err == ERR_OK && to->to->len == PART_HEAD_BYTES);
}

enum err part_summary_replace(struct disk_file *part, const struct part_summary *summary,
                              struct err_note *note)
{
    uint8_t scratch[PART_HEAD_BYTES];
    struct buf head = {scratch, 0, sizeof(scratch), sizeof(scratch)};
    TRY(disk_read(part, 0, scratch, AT_SUMMARY, &head.len, note));
    if (head.len < AT_SUMMARY) {
        return err_note_set(note, ERR_IO, "%s was truncated while being written", part->name);
    }
    struct writer to = writer_of(&head);
    finish_part_header(&to, summary);
    return disk_write(part, 0, buf_bytes(&head), note);
}

enum err part_output_finish(struct part_file_output *output, const struct part_summary *summary)
{
    const struct bytes directory = buf_bytes(&output->directory);
    output_flush(output);
    const uint64_t directory_at = output->offset;
    output_write(output, directory);

    struct writer to = writer_of(&output->pending);
    write_raw(&to, PART_MAGIC);
    write_u16(&to, output->has_samples ? FORMAT_SAMPLES : FORMAT_LINES);
    write_u16(&to, (uint16_t)(directory.len / ENTRY_BYTES));
    write_u32(&to, (uint32_t)directory_at);
    write_u32(&to, crc32c(0, directory.data, directory.len));
    finish_part_header(&to, summary);
    output->offset = 0;
    output_flush(output);
    return output->err;
}

/* ---- reading --------------------------------------------------------------------------------- */

void part_input_init(struct part_file_input *input)
{
    *input = (struct part_file_input){0};
    buf_init(&input->directory, PART_CHUNKS_MAX * ENTRY_BYTES);
    buf_init(&input->stored, PART_CHUNK_BYTES_MAX);
}

void part_input_done(struct part_file_input *input)
{
    (void)ZSTD_freeDCtx(input->zstd);
    buf_done(&input->directory);
    buf_done(&input->stored);
}

enum err part_input_corrupt_error(const struct part_file_input *input, const char *what)
{
    return err_note_set(input->note, ERR_CORRUPT, "%s: %s is corrupt", input->file->name, what);
}

static enum err input_read_head(struct part_file_input *input, const uint8_t *head,
                                uint64_t file_bytes)
{
    struct reader from = reader_of(bytes_of(head, AT_HEAD_CRC));
    if (!bytes_eq(read_raw(&from, PART_MAGIC.len), PART_MAGIC) ||
        get_u32(head + AT_HEAD_CRC) != crc32c(0, head, AT_HEAD_CRC)) {
        return part_input_corrupt_error(input, "the header");
    }
    const unsigned format = read_u16(&from);
    if (format != FORMAT_LINES && format != FORMAT_SAMPLES) {
        return err_note_set(
            input->note, ERR_MISMATCH,
            "%s has format %u, but this binary reads formats up to %d: upgrade Flotilla",
            input->file->name, format, FORMAT_SAMPLES);
    }
    struct part_summary *summary = &input->summary;
    input->has_samples = format == FORMAT_SAMPLES;
    input->chunk_count = read_u16(&from);
    input->directory_at = read_u32(&from);
    input->directory_crc = read_u32(&from);
    summary->segment_bytes = read_u64(&from);
    summary->oldest = (int64_t)read_u64(&from);
    summary->newest = (int64_t)read_u64(&from);
    summary->lines = read_u64(&from);
    summary->text_bytes = read_u64(&from);
    summary->damaged_bytes = read_u64(&from);
    if (input->chunk_count == 0 || summary->oldest < 0 || summary->oldest > summary->newest) {
        return part_input_corrupt_error(input, "the header");
    }
    if (file_bytes != input->directory_at + (uint64_t)input->chunk_count * ENTRY_BYTES) {
        return part_input_corrupt_error(input, "the footer");
    }
    return ERR_OK;
}

enum err part_input_open(struct part_file_input *input, struct disk_file *file,
                         struct err_note *note)
{
    input->file = file;
    input->note = note;
    uint8_t head[PART_HEAD_BYTES] = {0};
    uint64_t file_bytes = 0;
    size_t got = 0;
    TRY(disk_size(file, &file_bytes, note));
    TRY(disk_read(file, 0, head, sizeof(head), &got, note));
    return input_read_head(input, head, file_bytes);
}

/* Reads the file range [from, to) into `into`, and verifies it against the checksum `crc`. */
static enum err read_verified_range(struct part_file_input *input, uint64_t from, uint64_t to,
                                    uint32_t crc, struct buf *into)
{
    buf_clear(into);
    if (from > to || buf_reserve(into, to - from) != ERR_OK) {
        return part_input_corrupt_error(input, "the directory");
    }
    size_t got = 0;
    if (from < to) {
        TRY(disk_read(input->file, from, into->data, to - from, &got, input->note));
    }
    if (got != to - from || crc32c(0, into->data, got) != crc) {
        return err_note_set(input->note, ERR_CORRUPT, "%s: bytes %zu to %zu are corrupt",
                            input->file->name, (size_t)from, (size_t)to);
    }
    into->len = got;
    return ERR_OK;
}

enum err part_input_read_directory(struct part_file_input *input)
{
    const uint64_t end = input->directory_at + (uint64_t)input->chunk_count * ENTRY_BYTES;
    return read_verified_range(input, input->directory_at, end, input->directory_crc,
                               &input->directory);
}

enum err part_input_read_chunk(struct part_file_input *input, uint32_t number, struct buf *to)
{
    CHECK(number < input->directory.len / ENTRY_BYTES);
    const uint8_t *entry = input->directory.data + (size_t)number * ENTRY_BYTES;
    const uint32_t start = number == 0 ? PART_HEAD_BYTES : get_u32(entry - ENTRY_BYTES);
    const uint32_t end = get_u32(entry);
    const uint32_t raw_bytes = get_u32(entry + 4);
    const bool is_packed = end - start != raw_bytes;
    buf_clear(to);
    TRY(read_verified_range(input, start, end, get_u32(entry + 8),
                            is_packed ? &input->stored : to));
    if (!is_packed) {
        return ERR_OK;
    }
    if (input->zstd == NULL) {
        input->zstd = ZSTD_createDCtx();
        check_allocated(input->zstd != NULL);
    }
    /* Accept only a single frame in the current format. The zstd library can also decode legacy
     * formats, but that code is rarely exercised. */
    if (input->stored.len < 4 || get_u32(input->stored.data) != ZSTD_MAGICNUMBER ||
        ZSTD_findFrameCompressedSize(input->stored.data, input->stored.len) != input->stored.len ||
        buf_reserve(to, raw_bytes) != ERR_OK ||
        ZSTD_decompressDCtx(input->zstd, to->data, raw_bytes, input->stored.data,
                            input->stored.len) != raw_bytes) {
        return part_input_corrupt_error(input, "a compressed chunk");
    }
    to->len = raw_bytes;
    return ERR_OK;
}

enum err part_summary_read(struct disk_file *part, struct part_summary *ret_summary,
                           struct err_note *note)
{
    struct part_file_input input = {0};
    TRY(part_input_open(&input, part, note));
    *ret_summary = input.summary;
    return ERR_OK;
}
