/* Walks a directory tree in steps, removes a tree, and records, verifies and repairs its contents.
 *
 * All calls block. No call follows a symbolic link, so a tree may be untrusted and may change. */
#ifndef FILE_TREE_FILE_TREE_H
#define FILE_TREE_FILE_TREE_H

#include "err/err.h"
#include "progress/progress.h"

#include <dirent.h>
#include <fcntl.h>
#include <stddef.h>
#include <sys/stat.h>

#define FILE_TREE_DIR_FLAGS (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)

enum {
    FILE_TREE_DEPTH_MAX = 512 /* deeper directories are not entered */
};

/* Initialize with zeros. */
struct file_tree_walk {
    DIR *open[FILE_TREE_DEPTH_MAX];
    size_t depth;
    /* The errno value of the first entry or listing that could not be read, or 0. The walk skips
     * it, so a caller that needs the whole tree must check this. A deleted entry is no error. */
    int error;
};

/* Valid until the walk reads the next entry of the same directory, or leaves that directory. */
struct file_tree_entry {
    int parent; /* descriptor of the directory that contains the entry */
    const char *name;
    size_t depth; /* 0 for an entry of the first directory */
    struct stat status;
};

/* Makes the entries of the directory `path` in `parent` the next entries of the walk. Returns false
 * and sets errno if the directory cannot be opened, or is too deep (ENAMETOOLONG). */
bool file_tree_enter(struct file_tree_walk *walk, int parent, const char *path);
/* Returns false at the end of the walk, which then holds no descriptors. */
bool file_tree_next(struct file_tree_walk *walk, struct file_tree_entry *ret_entry);
/* Like file_tree_next, but also returns false after leaving the innermost directory at its end. */
bool file_tree_next_sibling(struct file_tree_walk *walk, struct file_tree_entry *ret_entry);
void file_tree_close(struct file_tree_walk *walk);

/* Removes a file, or a directory of any depth with its contents, even if they are read-only. A
 * missing `path` is no error. A mount point stays with its contents, also if it is `path` itself or
 * a bind mount. After a failure the function removes the rest, and returns the first error. */
enum err file_tree_remove(const char *path, struct err_note *note);

/* A process that removes a temporary directory, even if this process is killed. */
struct file_tree_cleaner {
    pid_t pid; /* 0 if it does not run */
    int fd;
};

/* Returns false and sets errno on failure, after removing the directory. */
bool file_tree_cleaner_start(struct file_tree_cleaner *cleaner, const char *path);
/* Waits until the directory has been removed. Does nothing if the cleaner does not run. */
void file_tree_cleaner_finish(struct file_tree_cleaner *cleaner);

/* A directory, and the file with the type, permissions and checksum of everything in it. Entries
 * that were added to the directory later are ignored: a service may write caches there. */
struct file_tree_with_checksums {
    int parent; /* the descriptor to which both paths are relative; may be AT_FDCWD */
    const char *directory;
    const char *checksums;
};

struct file_tree_scan_options {
    uint64_t bytes_per_s; /* 0 for no limit */
    /* counts the bytes read; if it is cancelled, the call returns ERR_CANCELED */
    struct progress *progress;
    /* The call is also cancelled when this descriptor becomes readable; -1 for none. */
    int cancel_fd;
    struct err_note *note;
};

/* Writes the tree's checksums, and does not sync them. Errors: ERR_CANCELED, system errors. */
ERR_CHECKED enum err file_tree_write_checksums(const struct file_tree_with_checksums *tree,
                                               const struct file_tree_scan_options *scan);
/* Returns ERR_CORRUPT if an entry differs from its checksum, or if the checksums are missing or
 * corrupt. Other errors: ERR_CANCELED, ERR_FULL. */
ERR_CHECKED enum err file_tree_verify(const struct file_tree_with_checksums *tree,
                                      const struct file_tree_scan_options *scan);
/* Moves each entry of `fresh` that differs in `tree` to its place there, and then the checksums.
 * The directories of `tree` stay, because instances have them open or mounted. Both trees must be
 * on one file system, and `fresh` must be synced. Returns ERR_OK if nothing differed, and
 * ERR_MISMATCH after a repair, with the name of the first entry in the note. Other errors:
 * ERR_CANCELED, ERR_CORRUPT, system errors. */
ERR_CHECKED enum err file_tree_repair(const struct file_tree_with_checksums *tree,
                                      const struct file_tree_with_checksums *fresh,
                                      const struct file_tree_scan_options *scan);

#endif
