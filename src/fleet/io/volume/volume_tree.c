/* Walks, deletes and changes the owner of directory trees without following symbolic links. A
 * running service may change the tree meanwhile, so each step is relative to an open directory. */
#include "volume/volume_priv.h"

#include "mem/mem.h"

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <unistd.h>

enum {
    DEPTH_MAX = 512,
    WALK_PATH_MAX = DEPTH_MAX * (NAME_MAX + 1) + 2
};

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

struct walk_level {
    DIR *list;
    size_t path_len;
    struct volume_tree_entry entry; /* the entry of `list` that is being visited */
};

struct walk_stack {
    struct walk_level levels[DEPTH_MAX];
    size_t depth;
    char path[WALK_PATH_MAX];
};

static enum err push_directory(struct walk_stack *stack, int parent, const char *name,
                               struct err_note *note)
{
    if (stack->depth == DEPTH_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "directories are nested more than %d levels deep",
                            DEPTH_MAX);
    }
    int fd = openat(parent, name, VOLUME_DIR_FLAGS);
    DIR *list = fd >= 0 ? fdopendir(fd) : NULL;
    if (list == NULL) {
        volume_close_fd(fd);
        return errno == ENOENT ? ERR_OK : volume_errno_error(note, "open", stack->path);
    }
    stack->levels[stack->depth++] = (struct walk_level){list, strlen(stack->path), {0}};
    return ERR_OK;
}

static enum err call_leave_callback(struct walk_stack *stack, struct volume_tree_visitor *walk)
{
    return walk->leave != NULL && stack->depth > 0
               ? walk->leave(walk, &stack->levels[stack->depth - 1].entry)
               : ERR_OK;
}

static enum err walk_step(struct walk_stack *stack, struct volume_tree_visitor *walk)
{
    struct walk_level *level = &stack->levels[stack->depth - 1];
    struct volume_tree_entry *entry = &level->entry;
    char *end = stack->path + level->path_len;
    errno = 0;
    const struct dirent *found = readdir(level->list);
    if (found == NULL) {
        *end = '\0';
        if (errno != 0) {
            return volume_errno_error(walk->note, "list", stack->path);
        }
        (void)closedir(stack->levels[--stack->depth].list);
        return call_leave_callback(stack, walk);
    }
    if (strcmp(found->d_name, ".") == 0 || strcmp(found->d_name, "..") == 0) {
        return ERR_OK;
    }
    (void)snprintf(end, NAME_MAX + 2, "/%s", found->d_name);
    *entry = (struct volume_tree_entry){dirfd(level->list), end + 1, stack->path, {0}};
    if (fstatat(entry->parent, entry->name, &entry->status, AT_SYMLINK_NOFOLLOW) != 0) {
        return errno == ENOENT ? ERR_OK : volume_errno_error(walk->note, "read", entry->path);
    }
    if (walk->enter != NULL) {
        TRY(walk->enter(walk, entry));
    }
    return S_ISDIR(entry->status.st_mode)
               ? push_directory(stack, entry->parent, entry->name, walk->note)
               : call_leave_callback(stack, walk);
}

enum err volume_walk_tree(int dir, struct volume_tree_visitor *walk)
{
    struct walk_stack *stack = mem_alloc(sizeof(*stack));
    stack->path[0] = '.';
    enum err err = push_directory(stack, dir, ".", walk->note);
    while (err == ERR_OK && stack->depth > 0) {
        err = walk_step(stack, walk);
    }
    while (stack->depth > 0) {
        (void)closedir(stack->levels[--stack->depth].list);
    }
    mem_free(stack);
    return err;
}

/* Without root, a read-only directory cannot be emptied. */
static enum err make_directory_writable(struct volume_tree_visitor *walk,
                                        const struct volume_tree_entry *entry)
{
    return !S_ISDIR(entry->status.st_mode) || geteuid() == 0 ||
                   fchmodat(entry->parent, entry->name, S_IRWXU, 0) == 0
               ? ERR_OK
               : volume_errno_error(walk->note, "delete", entry->path);
}

static enum err unlink_entry(struct volume_tree_visitor *walk,
                             const struct volume_tree_entry *entry)
{
    const int flags = S_ISDIR(entry->status.st_mode) ? AT_REMOVEDIR : 0;
    return unlinkat(entry->parent, entry->name, flags) == 0
               ? ERR_OK
               : volume_errno_error(walk->note, "delete", entry->path);
}

enum err volume_delete_contents(int dir, struct err_note *note)
{
    return volume_walk_tree(
        dir, &(struct volume_tree_visitor){make_directory_writable, unlink_entry, note});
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
    struct chown_visitor self = {{chown_entry, NULL, note}, uid, gid};
    TRY(volume_walk_tree(dir, &self.walk));
    return fchown(dir, uid, gid) == 0
               ? ERR_OK
               : volume_errno_error(note, "change the owner of", "the volume");
}
