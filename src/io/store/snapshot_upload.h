/* An upload (snapshot_file.h) that is no snapshot file.
 *
 * Place: io/store. */
#ifndef STORE_SNAPSHOT_UPLOAD_H
#define STORE_SNAPSHOT_UPLOAD_H

#include "store/snapshot_file.h"

/* Appends so many of the bytes that were written, fewer at their end. ERR_IO with a note; ERR_FULL
 * (buffer). */
ERR_CHECKED enum err snapshot_upload_read(struct snapshot_upload *upload, uint64_t offset,
                                          size_t len, struct buf *to, struct err_note *note);

#endif
