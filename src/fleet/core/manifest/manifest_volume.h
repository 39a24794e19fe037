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

/* One entry of `volumes`: "NAME[/SUBPATH][:PATH[:ro][:nocopy]]". */
struct manifest_volume {
    struct bytes name;
    /* absolute path in a container, or a directory below `dir` for a process; may be empty */
    struct bytes path;
    struct bytes subpath; /* the directory or file in the volume to mount; empty for all of it */
    bool is_read_only;
    bool skips_copy; /* an empty volume does not get the image's files */
};

struct manifest_volume manifest_parse_volume(struct bytes text);
/* `index` must be below manifest->volumes.count. */
struct manifest_volume manifest_volume_at(const struct manifest *manifest, uint32_t index);

/* True if an entry before `index` has the same volume. */
bool manifest_is_volume_repeated(const struct manifest *manifest, uint32_t index);

/* Returns the reason for which nodes below feature level 4 reject the `volumes` of an encoded
 * manifest, or NULL if they accept the entries. */
const char *manifest_released_volume_fault(struct bytes fields);

/* True if `backup.staged` lists the volume. */
bool manifest_is_volume_staged(const struct manifest *manifest, struct bytes name);

/* True if an instance stops before its successor starts. */
bool manifest_stops_first(const struct manifest *manifest);
/* True if only one instance of the service may use its volumes at a time. */
bool manifest_is_sole_writer(const struct manifest *manifest);
/* True if the service writes to the live data of the entry `index` of `volumes`, and allows no
 * second instance there. */
bool manifest_keeps_volume_to_itself(const struct manifest *manifest, uint32_t index);

/* True if the service has one instance at most, which stops before its successor starts. */
static inline bool manifest_is_single_instance(const struct manifest *manifest)
{
    return manifest->exclusive || manifest_is_sole_writer(manifest);
}

/* True if the entry of `disposable` is `path` or one of its directories, or if the entry ends with
 * "*" and `path` begins with the rest. */
bool manifest_disposable_covers(struct bytes entry, struct bytes path);

/* Return a message that says why one entry, or the list as a whole, is invalid; otherwise NULL. */
shape_fault_fn manifest_validate_volume;
shape_fault_fn manifest_validate_writable;
shape_fault_fn manifest_validate_covered_path;
shape_fault_fn manifest_validate_disposable;
const char *manifest_validate_volumes(const struct manifest *manifest);

#endif
