/* Implements size-limited decompression of gzip, deflate, zstd and snappy data. */
#include "decompress/decompress.h"

#include <snappy-c.h>
#define ZLIB_CONST
#include <zlib.h>
#include <zstd.h>
#include <zstd_errors.h>

enum {
    DECOMPRESS_STEP = 64 * 1024,
    WINDOW_BITS = 15,
    WINDOW_IS_GZIP = 16
};

/* Reserves `len` bytes at the end of the buffer and returns a pointer to them. */
static uint8_t *reserve_output(struct buf *to, size_t len)
{
    CHECK_OK(buf_reserve(to, len));
    return to->data + to->len;
}

/* True if the data starts with a zlib header (RFC 1950 section 2.2): the compression method is 8,
 * and the first two bytes form a multiple of 31. */
static bool has_zlib_header(struct bytes compressed)
{
    return compressed.len >= 2 && (compressed.data[0] & 0x8f) == 8 &&
           (compressed.data[0] * 256 + compressed.data[1]) % 31 == 0;
}

static enum err decompress_zlib(int window, struct bytes compressed, size_t max, struct buf *to)
{
    z_stream stream = {.next_in = compressed.data, .avail_in = (uInt)compressed.len};
    size_t left = max;
    /* spare output byte: zlib may detect the end of the stream only after `max` bytes are
     * written */
    uint8_t beyond = 0;
    int rc = inflateInit2(&stream, window);
    check_allocated(rc == Z_OK);
    while (rc == Z_OK) {
        size_t step = left < DECOMPRESS_STEP ? left : DECOMPRESS_STEP;
        stream.next_out = step > 0 ? reserve_output(to, step) : &beyond;
        stream.avail_out = step > 0 ? (uInt)step : 1;
        rc = inflate(&stream, Z_NO_FLUSH);
        if (step == 0 && stream.avail_out == 0) {
            (void)inflateEnd(&stream);
            return ERR_TOO_LARGE;
        }
        size_t made = step > 0 ? step - stream.avail_out : 0;
        to->len += made;
        left -= made;
        if (rc == Z_STREAM_END && stream.avail_in > 0 && window > WINDOW_BITS) {
            rc = inflateReset(&stream);
        }
    }
    (void)inflateEnd(&stream);
    return rc == Z_STREAM_END && stream.avail_in == 0 ? ERR_OK : ERR_BAD_INPUT;
}

/* Decompresses in a single call, which needs no window buffer besides the output. Reserving `max`
 * bytes is cheap, because unwritten pages use no memory. */
static enum err decompress_zstd(struct bytes compressed, size_t max, struct buf *to)
{
    size_t made = ZSTD_decompress(reserve_output(to, max), max, compressed.data, compressed.len);
    if (ZSTD_isError(made)) {
        return ZSTD_getErrorCode(made) == ZSTD_error_dstSize_tooSmall ? ERR_TOO_LARGE
                                                                      : ERR_BAD_INPUT;
    }
    to->len += made;
    return ERR_OK;
}

static enum err decompress_snappy(struct bytes compressed, size_t max, struct buf *to)
{
    const char *from = (const char *)compressed.data;
    size_t made = 0;
    if (snappy_uncompressed_length(from, compressed.len, &made) != SNAPPY_OK) {
        return ERR_BAD_INPUT;
    }
    if (made > max) {
        return snappy_validate_compressed_buffer(from, compressed.len) == SNAPPY_OK ? ERR_TOO_LARGE
                                                                                    : ERR_BAD_INPUT;
    }
    char *output = (char *)reserve_output(to, made > 0 ? made : 1);
    if (snappy_uncompress(from, compressed.len, output, &made) != SNAPPY_OK) {
        return ERR_BAD_INPUT;
    }
    to->len += made;
    return ERR_OK;
}

enum err decompress(enum compression_format format, struct bytes compressed, size_t max,
                    struct buf *to)
{
    CHECK(max > 0 && max <= to->max - to->len);
    CHECK(compressed.len <= UINT32_MAX);
    if (compressed.len == 0) {
        return ERR_BAD_INPUT;
    }
    if (format == COMPRESSION_ZSTD) {
        return decompress_zstd(compressed, max, to);
    }
    if (format == COMPRESSION_SNAPPY) {
        return decompress_snappy(compressed, max, to);
    }
    int deflate_window = has_zlib_header(compressed) ? WINDOW_BITS : -WINDOW_BITS;
    return decompress_zlib(format == COMPRESSION_GZIP ? WINDOW_BITS + WINDOW_IS_GZIP
                                                      : deflate_window,
                           compressed, max, to);
}
