/* Walks a whole volume, and changes the owner of its files, without following symbolic links. A
 * running service may change the tree meanwhile, so each step is relative to an open directory. */
#include "volume/volume_priv.h"

#include "file_tree/file_tree.h"
#include "mem/mem.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>

enum err volume_errno_error(struct err_note *note, const char *action, const char *subject)
{
    return err_note_set(note, err_from_errno(errno), "cannot %s %.150s: %s", action, subject,
                        strerrordesc_np(errno));
}

void volume_close_fd(int fd)
{
    const int saved = errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    errno = saved;
}

struct volume_walk {
    struct file_tree_walk tree;
    size_t directory_len[FILE_TREE_DEPTH_MAX]; /* of the path of each open directory */
    char path[FILE_TREE_DEPTH_MAX * (NAME_MAX + 1) + 2];
};

static enum err enter_directory(struct volume_walk *walk, int parent, const char *name,
                                struct err_note *note)
{
    if (walk->tree.depth == FILE_TREE_DEPTH_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "directories are nested more than %d levels deep",
                            FILE_TREE_DEPTH_MAX);
    }
    walk->directory_len[walk->tree.depth] = strlen(walk->path);
    return file_tree_enter(&walk->tree, parent, name) || errno == ENOENT
               ? ERR_OK
               : volume_errno_error(note, "open", walk->path);
}

static enum err visit_all(struct volume_walk *walk, int dir, struct volume_tree_visitor *visitor)
{
    struct file_tree_entry found;
    walk->path[0] = '.';
    TRY(enter_directory(walk, dir, ".", visitor->note));
    while (file_tree_next(&walk->tree, &found) && walk->tree.error == 0) {
        (void)snprintf(walk->path + walk->directory_len[found.depth], NAME_MAX + 2, "/%s",
                       found.name);
        TRY(visitor->visit(visitor, &(struct volume_tree_entry){found.parent, found.name,
                                                                walk->path, found.status}));
        if (S_ISDIR(found.status.st_mode)) {
            TRY(enter_directory(walk, found.parent, found.name, visitor->note));
        }
    }
    errno = walk->tree.error;
    return errno == 0 ? ERR_OK
                      : volume_errno_error(visitor->note, "read the entry after", walk->path);
}

enum err volume_walk_tree(int dir, struct volume_tree_visitor *visitor)
{
    struct volume_walk *walk = mem_alloc(sizeof(*walk));
    const enum err err = visit_all(walk, dir, visitor);
    file_tree_close(&walk->tree);
    mem_free(walk);
    return err;
}

struct chown_visitor {
    struct volume_tree_visitor walk;
    uid_t uid;
    gid_t gid;
};

static enum err chown_entry(struct volume_tree_visitor *walk, const struct volume_tree_entry *entry)
{
    const struct chown_visitor *self = CONTAINER_OF(walk, struct chown_visitor, walk);
    struct stat status;
    int fd = openat(entry->parent, entry->name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    bool ok = fd >= 0 && fstat(fd, &status) == 0;
    /* Without fs.protected_hardlinks, a service can link to one of root's files. */
    if (ok && (S_ISDIR(status.st_mode) || status.st_nlink == 1 || status.st_uid != 0)) {
        ok = fchownat(fd, "", self->uid, self->gid, AT_EMPTY_PATH) == 0;
    }
    volume_close_fd(fd);
    return ok ? ERR_OK : volume_errno_error(walk->note, "change the owner of", entry->path);
}

enum err volume_chown(int dir, uid_t uid, gid_t gid, struct err_note *note)
{
    struct chown_visitor self = {{chown_entry, note}, uid, gid};
    TRY(volume_walk_tree(dir, &self.walk));
    return fchown(dir, uid, gid) == 0
               ? ERR_OK
               : volume_errno_error(note, "change the owner of", "the volume");
}
