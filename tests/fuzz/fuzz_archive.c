/* Fuzz target of io/archive: whatever the bytes are, and wherever they are cut, the reader says the
 * same; and what the writer has made it takes.
 *
 * Input: the size of the pieces u8, then an archive. One that does not begin as gzip does is a tar:
 * its headers get their sums and it is compressed, or no change would pass these checks. */
#include "archive/archive.h"
#include "check/check.h"

#include <stdio.h>
#include <zlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    BLOCK = 512,
    SUM_AT = 148,
    MAGIC_AT = 257,
    BUFFER_BYTES = 128 * 1024 * 1024
};

static enum err read_archive(struct bytes packed, size_t step, struct buf *state)
{
    struct archive_reader *reader = archive_reader_new();
    struct err_note note = {{0}};
    enum err err = ERR_INCOMPLETE;
    while (err == ERR_INCOMPLETE && packed.len > 0) {
        struct bytes piece = bytes_of(packed.data, step < packed.len ? step : packed.len);
        packed = bytes_from(packed, piece.len);
        archive_feed(reader, piece);
        while ((err = archive_read(reader, &piece, &note)) == ERR_OK) {
            CHECK(buf_append(state, piece) == ERR_OK);
        }
    }
    err = err == ERR_INCOMPLETE ? archive_end(reader, &note) : err;
    CHECK(err == ERR_OK || (err == ERR_CORRUPT && note.text[0] != '\0'));
    archive_reader_free(reader);
    return err;
}

static void pack_tar(struct bytes given, struct buf *packed)
{
    struct buf tar;
    z_stream zip = {.total_in = 0};
    buf_init(&tar, BUFFER_BYTES);
    CHECK(buf_append(&tar, given) == ERR_OK && buf_reserve(packed, given.len + BLOCK) == ERR_OK);
    for (size_t at = 0; at + BLOCK <= tar.len; at += BLOCK) {
        uint8_t *head = tar.data + at;
        unsigned sum = 0;
        if (memcmp(head + MAGIC_AT, "ustar", 5) == 0) {
            memset(head + SUM_AT, ' ', 8);
            for (size_t i = 0; i < BLOCK; i++) {
                sum += head[i];
            }
            (void)snprintf((char *)head + SUM_AT, 8, "%06o", sum & 0777777U);
        }
    }
    CHECK(deflateInit2(&zip, Z_NO_COMPRESSION, Z_DEFLATED, 15 + 16, 8, Z_DEFAULT_STRATEGY) == Z_OK);
    zip.next_in = tar.data;
    zip.avail_in = (uInt)tar.len;
    zip.next_out = packed->data;
    zip.avail_out = (uInt)packed->cap;
    CHECK(deflate(&zip, Z_FINISH) == Z_STREAM_END);
    packed->len = zip.total_out;
    (void)deflateEnd(&zip);
    buf_done(&tar);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2) {
        return 0;
    }
    struct bytes given = bytes_of(data + 1, size - 1);
    struct buf packed;
    struct buf whole;
    struct buf cut;
    buf_init(&packed, BUFFER_BYTES);
    buf_init(&whole, BUFFER_BYTES);
    buf_init(&cut, BUFFER_BYTES);
    if (!archive_begins(given)) {
        pack_tar(given, &packed);
    }
    struct bytes archive = archive_begins(given) ? given : buf_bytes(&packed);
    enum err err = read_archive(archive, SIZE_MAX, &whole);
    CHECK(read_archive(archive, 1 + (size_t)data[0], &cut) == err);
    CHECK(err != ERR_OK || bytes_eq(buf_bytes(&whole), buf_bytes(&cut)));

    struct archive_writer *writer = archive_writer_new(BYTES_LITERAL("{}"), given.len);
    buf_clear(&packed);
    buf_clear(&cut);
    CHECK(archive_write(writer, given, &packed) == ERR_OK);
    CHECK(archive_write(writer, bytes_of(NULL, 0), &packed) == ERR_OK);
    CHECK(read_archive(buf_bytes(&packed), 1 + (size_t)data[0], &cut) == ERR_OK);
    CHECK(bytes_eq(given, buf_bytes(&cut)));
    archive_writer_free(writer);
    buf_done(&packed);
    buf_done(&whole);
    buf_done(&cut);
    return 0;
}
