/* Private helper shared by the label and batch code of the lines module. */
#ifndef LINES_LINES_PRIV_H
#define LINES_LINES_PRIV_H

#include "bytes/bytes.h"

/* Reads a blob like read_blob, with an inline fast path for short blobs, because a search reads
 * several blobs per log line. Returns false at the end or on malformed input. */
static inline bool lines_read_blob(struct reader *from, struct bytes *ret_blob)
{
    const size_t left = reader_left(from);
    if (left > 0 && from->at[0] < 0x80 && from->at[0] < left) {
        *ret_blob = bytes_of(from->at + 1, from->at[0]);
        from->at += 1 + ret_blob->len;
        return true;
    }
    *ret_blob = left > 0 ? read_blob(from, left) : (struct bytes){NULL, 0};
    return left > 0 && reader_ok(from);
}

#endif
