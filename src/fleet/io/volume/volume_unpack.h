/* Unpacks an untrusted tar archive into a volume. */
#ifndef VOLUME_VOLUME_UNPACK_H
#define VOLUME_VOLUME_UNPACK_H

#include "archive/tar.h"
#include "err/err.h"

/* Unpacks into `dir`, replacing files of the same names, and reads `from` to its end. */
ERR_CHECKED enum err volume_unpack(int dir, int from, struct err_note *note);

struct volume_unpack_filter {
    bool (*skips)(struct volume_unpack_filter *filter, const struct tar_header *member);
};

/* Like volume_unpack. `filter` may be NULL. */
ERR_CHECKED enum err volume_unpack_filtered(int dir, int from, struct volume_unpack_filter *filter,
                                            struct err_note *note);

#endif
