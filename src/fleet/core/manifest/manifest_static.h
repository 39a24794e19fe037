/* Validates the key `static` of a service file. */
#ifndef MANIFEST_MANIFEST_STATIC_H
#define MANIFEST_MANIFEST_STATIC_H

#include "manifest/manifest.h"

enum {
    /* Limit (count): The directories in `static.immutable`. */
    MANIFEST_IMMUTABLE_MAX = 128,
    MANIFEST_STATIC_PATH_MAX = 255
};

/* Return a message that says why one path, or the combination of keys, is invalid; otherwise NULL.
 * A valid path needs no quotes in a shell command. */
shape_fault_fn manifest_validate_static_path;
const char *manifest_validate_static(const struct manifest *manifest);

#endif
