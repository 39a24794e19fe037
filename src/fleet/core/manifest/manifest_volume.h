/* Parses and validates the `volumes` and `writable` keys of a service file. */
#ifndef MANIFEST_MANIFEST_VOLUME_H
#define MANIFEST_MANIFEST_VOLUME_H

#include "manifest/manifest.h"

enum {
    /* Limit (count): The volumes of a service. */
    MANIFEST_VOLUMES_MAX = 128,
    /* Limit (count): The directories in `writable`. */
    MANIFEST_WRITABLE_MAX = 256
};

/* One entry of `volumes`: "NAME" or "NAME:PATH". */
struct manifest_volume {
    struct bytes name;
    /* absolute path in a container, or a directory below `dir` for a process; may be empty */
    struct bytes path;
};

/* `index` must be below manifest->volumes.count. */
struct manifest_volume manifest_volume_at(const struct manifest *manifest, uint32_t index);

/* True if `backup.staged` lists the volume. */
bool manifest_is_volume_staged(const struct manifest *manifest, struct bytes name);

/* True if an instance stops before its successor starts. */
bool manifest_stops_first(const struct manifest *manifest);
/* True if only one instance of the service may use its volumes at a time. */
bool manifest_is_sole_writer(const struct manifest *manifest);

/* True if the service has one instance at most, which stops before its successor starts. */
static inline bool manifest_is_single_instance(const struct manifest *manifest)
{
    return manifest->exclusive || manifest_is_sole_writer(manifest);
}

/* Return a message that says why one entry, or the list as a whole, is invalid; otherwise NULL. */
shape_fault_fn manifest_validate_volume;
shape_fault_fn manifest_validate_writable;
const char *manifest_validate_volumes(const struct manifest *manifest);

#endif
