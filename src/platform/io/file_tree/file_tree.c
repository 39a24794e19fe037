/* Walks a directory tree, one entry at a time. See file_tree.h. */
#include "file_tree/file_tree.h"

#include <errno.h>
#include <string.h>
#include <unistd.h>

bool file_tree_enter(struct file_tree_walk *walk, int parent, const char *path)
{
    if (walk->depth == FILE_TREE_DEPTH_MAX) {
        errno = ENAMETOOLONG;
        return false;
    }
    const int fd = openat(parent, path, FILE_TREE_DIR_FLAGS);
    DIR *listing = fd >= 0 ? fdopendir(fd) : NULL;
    if (listing != NULL) {
        walk->open[walk->depth++] = listing;
    } else if (fd >= 0) {
        (void)close(fd);
    }
    return listing != NULL;
}

static void record_error(struct file_tree_walk *walk)
{
    if (walk->error == 0 && errno != ENOENT) {
        walk->error = errno;
    }
}

bool file_tree_next_sibling(struct file_tree_walk *walk, struct file_tree_entry *ret_entry)
{
    DIR *listing = walk->open[walk->depth - 1];
    for (;;) {
        errno = 0;
        const struct dirent *found = readdir(listing);
        if (found == NULL) {
            record_error(walk);
            (void)closedir(listing);
            walk->depth--;
            return false;
        }
        if (strcmp(found->d_name, ".") == 0 || strcmp(found->d_name, "..") == 0) {
            continue;
        }
        if (fstatat(dirfd(listing), found->d_name, &ret_entry->status, AT_SYMLINK_NOFOLLOW) == 0) {
            ret_entry->parent = dirfd(listing);
            ret_entry->name = found->d_name;
            ret_entry->depth = walk->depth - 1;
            return true;
        }
        record_error(walk);
    }
}

bool file_tree_next(struct file_tree_walk *walk, struct file_tree_entry *ret_entry)
{
    while (walk->depth > 0) {
        if (file_tree_next_sibling(walk, ret_entry)) {
            return true;
        }
    }
    return false;
}

void file_tree_close(struct file_tree_walk *walk)
{
    while (walk->depth > 0) {
        (void)closedir(walk->open[--walk->depth]);
    }
}
