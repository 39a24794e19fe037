/* Decompresses untrusted data up to a size limit, using zlib, zstd or snappy.
 *
 * Time and memory are bounded by the size of the input and by `max`, however large the decompressed
 * data would be.
 *
 * Source: RFC 1950, 1951, 1952, 8878; snappy's format_description.txt. */
#ifndef DECOMPRESS_DECOMPRESS_H
#define DECOMPRESS_DECOMPRESS_H

#include "bytes/bytes.h"

enum compression_format {
    COMPRESSION_GZIP,    /* one or more concatenated gzip members */
    COMPRESSION_DEFLATE, /* zlib-wrapped or raw; clients call both formats "deflate" */
    COMPRESSION_ZSTD,    /* one or more zstd frames */
    COMPRESSION_SNAPPY   /* a single snappy block */
};

/* Decompresses `compressed` (less than 4 GiB) and appends at most `max` bytes to `to`, whose limit
 * must allow that many. Returns ERR_TOO_LARGE if the output would exceed `max`, or ERR_BAD_INPUT if
 * the input is malformed. On failure, partial output may have been appended. */
ERR_CHECKED enum err decompress(enum compression_format format, struct bytes compressed, size_t max,
                                struct buf *to);

#endif
