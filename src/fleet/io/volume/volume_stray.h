/* Finds the stray databases and files (rollout_stray.h) of an instance, and packs them for a
 * volume.
 *
 * A file is a database if its header or its name says so, and if it has been written since it was
 * unpacked or copied. Another file counts if it has been written after the instance's start-up,
 * unless its path is typical of data that nobody keeps. All calls block. Names and contents are
 * untrusted. */
#ifndef VOLUME_VOLUME_STRAY_H
#define VOLUME_VOLUME_STRAY_H

#include "file_tree/file_tree.h"
#include "rollout/rollout_stray.h"

#include <limits.h>

enum {
    /* Limit (bytes): The paths of an instance's databases outside volumes, and those of its other
     * files there. A longer list is summarized by directories and by a common prefix. */
    VOLUME_STRAY_PATHS_MAX = 1024
};

struct volume_stray_list {
    char paths[VOLUME_STRAY_PATHS_MAX];
    size_t len;
    char rest[NAME_MAX]; /* the common beginning of the paths that `paths` has no space for */
    bool has_rest;
    bool rest_has_user_content;
};

/* Initialize with zeros. The caller sets the first three members. */
struct volume_stray_scan {
    struct bytes disposable;      /* the entries of that key, one per line */
    struct timespec started;      /* on the wall clock, before the instance could write */
    struct timespec started_up;   /* when the current run's start-up ends; zero if unknown */
    struct bytes known_databases; /* the last list; it has the directories of databases */
    struct bytes known_files;     /* the last list; a later start-up may rewrite these files */
    struct file_tree_walk walk;
    dev_t device;
    uint16_t directory_len[FILE_TREE_DEPTH_MAX]; /* of the path of each open directory */
    bool is_scratch[FILE_TREE_DEPTH_MAX];        /* only databases count in that directory */
    char path[PATH_MAX];
    struct volume_stray_list databases;
    struct volume_stray_list files;
};

/* Starts walking the directory `name` in `parent`. The paths in it begin with `prefix`. With
 * `is_scratch`, only databases count. */
void volume_stray_enter(struct volume_stray_scan *scan, int parent, const char *name,
                        struct bytes prefix, bool is_scratch);
/* Examines an entry of `scan->walk`, and enters it if it is a directory of the same file system. */
void volume_stray_visit(struct volume_stray_scan *scan, const struct file_tree_entry *entry);
/* Examines whether the file at an absolute path is a database. */
void volume_stray_visit_path(struct volume_stray_scan *scan, struct bytes path);
/* Replaces the contents of both buffers by the lists of what was found, and prepares the next
 * scan, which borrows those contents. */
void volume_stray_finish(struct volume_stray_scan *scan, struct buf *databases, struct buf *files);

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
