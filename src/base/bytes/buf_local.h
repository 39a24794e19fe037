/* Declares local buffers that free themselves, so that their functions can use TRY. */
#ifndef BYTES_BUF_LOCAL_H
#define BYTES_BUF_LOCAL_H

#include "bytes/bytes.h"

/* Declares `struct buf name`, with a limit of `max` bytes, and frees it at the end of the scope.
 * Slices of the buffer end there too. Do not copy the struct to another owner, and do not jump past
 * the declaration with `goto` or `case`. */
#define BUF_LOCAL(name, max)                                                                       \
    __attribute__((cleanup(buf_done))) struct buf name;                                            \
    buf_init(&(name), (max))

#endif
