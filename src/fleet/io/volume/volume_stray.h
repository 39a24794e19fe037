/* Finds the stray databases (rollout_stray.h) among an instance's files, and packs them for a
 * volume.
 *
 * A file counts if its header or its name identifies a database, and if it has been written since
 * it was unpacked or copied. All calls block. Names and contents are untrusted. */
#ifndef VOLUME_VOLUME_STRAY_H
#define VOLUME_VOLUME_STRAY_H

#include "file_tree/file_tree.h"
#include "rollout/rollout_stray.h"

#include <limits.h>

enum {
    /* Limit (bytes): The paths of an instance's databases outside volumes. Further ones are listed
     * as one path that ends with `*`. */
    VOLUME_STRAY_PATHS_MAX = 2048
};

/* Initialize with zeros, and set the first two members. */
struct volume_stray_scan {
    struct bytes disposable; /* the entries of that key, one per line */
    struct timespec started; /* on the wall clock, before the instance could write */
    struct file_tree_walk walk;
    dev_t device;
    uint16_t directory_len[FILE_TREE_DEPTH_MAX]; /* of the path of each open directory */
    char path[PATH_MAX];
    char found[VOLUME_STRAY_PATHS_MAX];
    size_t found_len;
    char rest[NAME_MAX]; /* the common beginning of the paths that `found` has no space for */
    bool has_rest;
};

/* Starts walking the directory `name` in `parent`. The paths in it begin with `prefix`. */
void volume_stray_enter(struct volume_stray_scan *scan, int parent, const char *name,
                        struct bytes prefix);
/* Examines an entry of `scan->walk`, and enters it if it is a directory of the same file system. */
void volume_stray_visit(struct volume_stray_scan *scan, const struct file_tree_entry *entry);
/* Examines one file by its absolute path. */
void volume_stray_visit_path(struct volume_stray_scan *scan, struct bytes path);
/* Replaces the contents of `to` by the list of what was found, and prepares the next scan. */
void volume_stray_finish(struct volume_stray_scan *scan, struct buf *to);

struct volume_stray_source {
    struct bytes databases; /* the list */
    struct bytes directory; /* if not empty, this whole directory is packed instead */
    /* Opens a directory by a path as in the list. Returns -1 and sets errno on failure. */
    int (*open_directory)(const void *context, struct bytes path);
    const void *context;
};

/* Writes an archive for volume_restore that has each database and its journals at the top. The
 * archive is written in pieces, each of which follows its length as a u32. */
ERR_CHECKED enum err volume_stray_pack(const struct volume_stray_source *source, int to,
                                       struct err_note *note);

#endif
