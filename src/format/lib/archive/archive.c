/* Implements the streaming reader and writer for Consul snapshot archives (gzip-compressed tar
 * files). */
#include "archive/archive.h"

#include "archive/tar.h"
#include "mem/mem.h"

#include <limits.h>
#include <openssl/evp.h>
#include <stdio.h>

#define ZLIB_CONST
#include <zlib.h>

enum {
    GZIP_WINDOW = 15 + 16,
    SUM_BYTES = 32,
    SUM_LINE_MAX = 2 * SUM_BYTES + 16,
    STEP_BYTES = 64 * 1024,
    /* maximum uncompressed size of everything in an archive except state.bin */
    NON_STATE_BYTES_MAX = 1024 * 1024
};

enum archive_member {
    MEMBER_META,
    MEMBER_STATE,
    MEMBER_SUMS,
    MEMBER_NONE /* a pax extended header, which only describes other members */
};

static const char *const MEMBER_NAMES[] = {"meta.json", "state.bin", "SHA256SUMS"};

struct archive_checksums {
    EVP_MD_CTX *of[MEMBER_SUMS];
};

static void checksums_init(struct archive_checksums *sums)
{
    for (size_t i = 0; i < MEMBER_SUMS; i++) {
        sums->of[i] = EVP_MD_CTX_new();
        check_allocated(sums->of[i] != NULL &&
                        EVP_DigestInit_ex(sums->of[i], EVP_sha256(), NULL) == 1);
    }
}

static void checksums_update(struct archive_checksums *sums, enum archive_member member,
                             struct bytes piece)
{
    int rc = EVP_DigestUpdate(sums->of[member], piece.data, piece.len);
    CHECK(rc == 1);
}

/* Finalizes the member's SHA-256 and formats its line for SHA256SUMS. Call it only once per
 * member. */
static struct bytes format_checksum_line(struct archive_checksums *sums, enum archive_member member,
                                         char dest[SUM_LINE_MAX])
{
    uint8_t sum[SUM_BYTES];
    int rc = EVP_DigestFinal_ex(sums->of[member], sum, NULL);
    CHECK(rc == 1);
    for (size_t i = 0; i < SUM_BYTES; i++) {
        (void)snprintf(dest + 2 * i, 3, "%02x", sum[i]);
    }
    (void)snprintf(dest + 2 * sizeof(sum), SUM_LINE_MAX - 2 * sizeof(sum), "  %s\n",
                   MEMBER_NAMES[member]);
    return bytes_of_str(dest);
}

static void checksums_free(struct archive_checksums *sums)
{
    for (size_t i = 0; i < MEMBER_SUMS; i++) {
        EVP_MD_CTX_free(sums->of[i]);
    }
}

/* ---- writing --------------------------------------------------------------------------------- */

struct archive_writer {
    z_stream zip;
    struct archive_checksums sums;
    struct buf plain; /* uncompressed tar data to write before the next piece of state.bin */
    uint64_t size;
    uint64_t written;
};

static void write_member_header(struct writer *w, enum archive_member member, uint64_t size)
{
    uint8_t head[TAR_BLOCK];
    const struct bytes name = bytes_of_str(MEMBER_NAMES[member]);
    tar_header_encode(
        &(struct tar_header){.type = TAR_FILE, .mode = 0600, .size = size, .name = name}, head);
    write_raw(w, bytes_of(head, sizeof(head)));
}

static void tar_write_zeros(struct writer *w, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        write_u8(w, 0);
    }
}

struct archive_writer *archive_writer_new(struct bytes meta, uint64_t state_bytes)
{
    CHECK(meta.len <= ARCHIVE_META_MAX);
    struct archive_writer *writer = mem_alloc(sizeof(*writer));
    int rc =
        deflateInit2(&writer->zip, Z_BEST_SPEED, Z_DEFLATED, GZIP_WINDOW, 8, Z_DEFAULT_STRATEGY);
    check_allocated(rc == Z_OK);
    writer->size = state_bytes;
    checksums_init(&writer->sums);
    checksums_update(&writer->sums, MEMBER_META, meta);
    buf_init(&writer->plain, ARCHIVE_META_MAX + 8 * TAR_BLOCK);
    struct writer w = writer_of(&writer->plain);
    write_member_header(&w, MEMBER_META, meta.len);
    write_raw(&w, meta);
    tar_write_zeros(&w, tar_padding(meta.len));
    write_member_header(&w, MEMBER_STATE, state_bytes);
    CHECK(w.err == ERR_OK);
    return writer;
}

static enum err compress_into(struct archive_writer *writer, struct bytes plain, int flush,
                              struct buf *to)
{
    uint8_t step[4096];
    enum err err = ERR_OK;
    CHECK(plain.len <= UINT_MAX);
    writer->zip.next_in = plain.data;
    writer->zip.avail_in = (uInt)plain.len;
    do {
        writer->zip.next_out = step;
        writer->zip.avail_out = sizeof(step);
        int rc = deflate(&writer->zip, flush);
        CHECK(rc != Z_STREAM_ERROR);
        err = buf_append(to, bytes_of(step, sizeof(step) - writer->zip.avail_out));
    } while (err == ERR_OK && writer->zip.avail_out == 0);
    return err;
}

enum err archive_write(struct archive_writer *writer, struct bytes piece, struct buf *to)
{
    writer->written += piece.len;
    if (piece.len > 0 ? writer->written > writer->size : writer->written != writer->size) {
        return ERR_CORRUPT;
    }
    if (piece.len == 0) {
        char lines[MEMBER_SUMS][SUM_LINE_MAX];
        struct bytes meta = format_checksum_line(&writer->sums, MEMBER_META, lines[MEMBER_META]);
        struct bytes state = format_checksum_line(&writer->sums, MEMBER_STATE, lines[MEMBER_STATE]);
        struct writer w = writer_of(&writer->plain);
        tar_write_zeros(&w, tar_padding(writer->size));
        write_member_header(&w, MEMBER_SUMS, meta.len + state.len);
        write_raw(&w, meta);
        write_raw(&w, state);
        tar_write_zeros(&w, tar_padding(meta.len + state.len) + (size_t)2 * TAR_BLOCK);
        CHECK(w.err == ERR_OK);
        return compress_into(writer, buf_bytes(&writer->plain), Z_FINISH, to);
    }
    enum err err = compress_into(writer, buf_bytes(&writer->plain), Z_NO_FLUSH, to);
    buf_clear(&writer->plain);
    checksums_update(&writer->sums, MEMBER_STATE, piece);
    TRY(err);
    /* Flush after each piece, so that zlib buffers nothing and one call never outputs much more
     * than its input. */
    return compress_into(writer, piece, Z_SYNC_FLUSH, to);
}

void archive_writer_free(struct archive_writer *writer)
{
    if (writer != NULL) {
        (void)deflateEnd(&writer->zip);
        checksums_free(&writer->sums);
        buf_done(&writer->plain);
        mem_free(writer);
    }
}

/* ---- reading --------------------------------------------------------------------------------- */

struct archive_reader {
    z_stream zip;
    bool unpacked;       /* the end of the gzip stream was read, and its checksum matched */
    struct bytes packed; /* input from archive_feed that zlib has not consumed yet */
    struct archive_checksums sums;
    struct buf sums_file; /* content of the SHA256SUMS file */
    bool seen[MEMBER_NONE + 1];
    uint64_t non_state_bytes; /* number of uncompressed bytes read outside state.bin */

    enum archive_member member; /* the member being read, while `left` > 0 */
    uint64_t left;
    size_t padding; /* zero bytes between the member's content and the next header */
    size_t head_len;
    uint8_t head[TAR_BLOCK];
    uint8_t step[STEP_BYTES];
};

struct archive_reader *archive_reader_new(void)
{
    struct archive_reader *reader = mem_alloc(sizeof(*reader));
    int rc = inflateInit2(&reader->zip, GZIP_WINDOW);
    check_allocated(rc == Z_OK);
    checksums_init(&reader->sums);
    buf_init(&reader->sums_file, NON_STATE_BYTES_MAX);
    return reader;
}

void archive_feed(struct archive_reader *reader, struct bytes packed)
{
    CHECK(reader->packed.len == 0);
    reader->packed = packed;
}

static enum err parse_member_header(struct archive_reader *reader, struct err_note *note)
{
    struct tar_header head;
    enum err err = tar_header_decode(reader->head, &head);
    reader->head_len = 0;
    if (err == ERR_NOT_FOUND) {
        return ERR_OK;
    }
    if (err != ERR_OK) {
        return err_note_set(note, ERR_CORRUPT, "the compressed data is not a tar archive");
    }
    reader->member = MEMBER_META;
    while (reader->member < MEMBER_NONE && !bytes_eq_str(head.name, MEMBER_NAMES[reader->member])) {
        reader->member++;
    }
    if (head.type == 'x' || head.type == 'g') {
        reader->member = MEMBER_NONE;
    } else if (reader->member == MEMBER_NONE || reader->seen[reader->member]) {
        return err_note_set(note, ERR_CORRUPT,
                            "the archive must contain exactly meta.json, state.bin and SHA256SUMS");
    }
    reader->seen[reader->member] = true;
    reader->left = head.size;
    reader->padding = tar_padding(reader->left);
    return ERR_OK;
}

/* Decompresses the next bytes of the tar stream, but never beyond the end of the current header,
 * content or padding. */
static enum err decompress_next(struct archive_reader *reader, struct bytes *ret_plain,
                                struct err_note *note)
{
    uint64_t wanted = reader->left > 0      ? reader->left
                      : reader->padding > 0 ? reader->padding
                                            : TAR_BLOCK - reader->head_len;
    uInt capacity = wanted < STEP_BYTES ? (uInt)wanted : STEP_BYTES;
    uInt given = reader->packed.len < STEP_BYTES ? (uInt)reader->packed.len : STEP_BYTES;
    if (reader->unpacked) {
        return given == 0 ? ERR_INCOMPLETE
                          : err_note_set(note, ERR_CORRUPT,
                                         "unexpected data after the end of the archive");
    }
    reader->zip.next_in = reader->packed.data;
    reader->zip.avail_in = given;
    reader->zip.next_out = reader->step;
    reader->zip.avail_out = capacity;
    int rc = inflate(&reader->zip, Z_NO_FLUSH);
    reader->packed = bytes_from(reader->packed, given - reader->zip.avail_in);
    reader->unpacked = rc == Z_STREAM_END;
    *ret_plain = bytes_of(reader->step, capacity - reader->zip.avail_out);
    return rc == Z_OK || rc == Z_STREAM_END ? ERR_OK
           : rc == Z_BUF_ERROR && given == 0
               ? ERR_INCOMPLETE
               : err_note_set(note, ERR_CORRUPT, "the archive is corrupt: %s",
                              reader->zip.msg != NULL ? reader->zip.msg : "not in gzip format");
}

enum err archive_read(struct archive_reader *reader, struct bytes *ret_state, struct err_note *note)
{
    struct bytes plain = {NULL, 0};
    TRY(decompress_next(reader, &plain, note));
    bool is_state = reader->left > 0 && reader->member == MEMBER_STATE;
    reader->non_state_bytes += is_state ? 0 : plain.len;
    if (reader->non_state_bytes > NON_STATE_BYTES_MAX) {
        return err_note_set(note, ERR_CORRUPT, "the archive has too much data besides its state");
    }
    *ret_state = is_state ? plain : bytes_of(NULL, 0);
    if (reader->left > 0) {
        reader->left -= plain.len;
        if (reader->member < MEMBER_SUMS) {
            checksums_update(&reader->sums, reader->member, plain);
        }
        return reader->member == MEMBER_SUMS ? buf_append(&reader->sums_file, plain) : ERR_OK;
    }
    if (reader->padding > 0) {
        reader->padding -= plain.len;
        return ERR_OK;
    }
    memcpy(reader->head + reader->head_len, reader->step, plain.len);
    reader->head_len += plain.len;
    return reader->head_len == TAR_BLOCK ? parse_member_header(reader, note) : ERR_OK;
}

enum err archive_end(struct archive_reader *reader, struct err_note *note)
{
    if (!reader->unpacked || reader->left > 0) {
        return err_note_set(note, ERR_CORRUPT, "the archive is truncated");
    }
    for (enum archive_member member = MEMBER_META; member < MEMBER_SUMS; member++) {
        char text[SUM_LINE_MAX];
        struct bytes line = format_checksum_line(&reader->sums, member, text);
        if (!reader->seen[member] || reader->sums_file.len == 0 ||
            memmem(reader->sums_file.data, reader->sums_file.len, line.data, line.len) == NULL) {
            return err_note_set(note, ERR_CORRUPT,
                                "%s is missing from the archive or does not match SHA256SUMS",
                                MEMBER_NAMES[member]);
        }
    }
    return ERR_OK;
}

void archive_reader_free(struct archive_reader *reader)
{
    if (reader != NULL) {
        (void)inflateEnd(&reader->zip);
        checksums_free(&reader->sums);
        buf_done(&reader->sums_file);
        mem_free(reader);
    }
}
