/* Gives mounted files the owners and modes of container.permissions, and creates the mount points
 * that a read-only mount lacks.
 *
 * All instances of a release share its files, so a mount that needs a change gets a copy for each
 * run. The server's user controls the originals: no link is followed, and only that user's files
 * are copied. */
#include "container/container_priv.h"

#include "artifact/artifact.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#define DIRECTORY_FLAGS (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)

enum {
    SEND_BYTES = 1 << 30
};

struct mount_copier {
    const struct container_oci_bundle *bundle;
    struct manifest_permissions *entries;
    size_t count;
    char path[2 * PATH_MAX]; /* of the current file, as the container sees it */
};

static void close_fd(int fd)
{
    const int cause = errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    errno = cause;
}

/* Overrides `result` with the entries for the current file. A later entry wins. */
static void apply_entries(const struct mount_copier *c, struct manifest_permissions *result)
{
    const struct bytes path = bytes_of_str(c->path);
    for (const struct manifest_permissions *e = c->entries; e < c->entries + c->count; e++) {
        if (e->path.len >= path.len && manifest_is_path_within(path, e->path)) {
            result->uid = e->uid != MANIFEST_NOT_SET ? e->uid : result->uid;
            result->gid = e->gid != MANIFEST_NOT_SET ? e->gid : result->gid;
            result->mode = e->mode != MANIFEST_NOT_SET ? e->mode : result->mode;
        }
    }
}

/* The file is a new one in a directory that only root can reach. */
static bool set_permissions(int dir, const char *name, const struct manifest_permissions *wanted)
{
    return fchownat(dir, name, MANIFEST_CONTAINER_ID_BASE + wanted->uid,
                    MANIFEST_CONTAINER_ID_BASE + wanted->gid, 0) == 0 &&
           fchmodat(dir, name, wanted->mode, 0) == 0;
}

/* ---- mount points ---------------------------------------------------------------------------- */

/* Returns the path of `inner` relative to `outer`, which the caller frees, or NULL if the mount is
 * not inside. */
static char *path_inside(const struct container_mount *inner, struct bytes outer)
{
    return inner->target.len > outer.len && manifest_is_path_within(inner->target, outer)
               ? mem_dup_bytes(bytes_from(inner->target, outer.len))
               : NULL;
}

static bool lacks_mount_point(const struct container_oci_bundle *bundle,
                              const struct container_mount *outer)
{
    bool is_missing = false;
    for (size_t i = 0; i < bundle->mount_count && !is_missing; i++) {
        char *path = path_inside(&bundle->mounts[i], outer->target);
        const int fd = path != NULL ? container_open_in_root(outer->tree, path, O_PATH) : -1;
        is_missing = path != NULL && fd < 0 && errno == ENOENT;
        close_fd(fd);
        mem_free(path);
    }
    return is_missing;
}

/* If a link or a file is in the way, the runtime resolves the path or reports the error. */
static void create_mount_point(const char *top, char *path, bool is_directory)
{
    static const struct manifest_permissions OPEN = {.mode = 0755};
    int dir = open(top, DIRECTORY_FLAGS);
    for (const char *name = NULL; dir >= 0 && (name = strsep(&path, "/")) != NULL;) {
        if (name[0] == '\0') {
            continue;
        }
        if ((path != NULL || is_directory ? mkdirat(dir, name, 0700)
                                          : mknodat(dir, name, S_IFREG | 0600, 0)) == 0) {
            (void)set_permissions(dir, name, &OPEN);
        }
        const int below = openat(dir, name, DIRECTORY_FLAGS);
        close_fd(dir);
        dir = below;
    }
    close_fd(dir);
}

/* `top` is the directory that is mounted at `target`. */
static void create_mount_points(const struct container_oci_bundle *bundle, const char *top,
                                struct bytes target)
{
    for (size_t i = 0; i < bundle->mount_count; i++) {
        struct stat status;
        char *path = path_inside(&bundle->mounts[i], target);
        if (path != NULL) {
            create_mount_point(
                top, path, fstat(bundle->mounts[i].tree, &status) != 0 || S_ISDIR(status.st_mode));
        }
        mem_free(path);
    }
}

/* ---- copies ---------------------------------------------------------------------------------- */

static bool copy_entry(struct mount_copier *c, int source, int to, const char *name,
                       struct manifest_permissions inherited, unsigned depth);

static bool copy_contents(int from, int to, const char *name)
{
    const int fd = openat(to, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    ssize_t sent = -1;
    while (fd >= 0 && (sent = sendfile(fd, from, NULL, SEND_BYTES)) > 0) {
    }
    close_fd(fd);
    return sent == 0;
}

/* Not inlined, so that the buffer is not part of each level of the recursion. */
static __attribute__((noinline)) bool copy_link(int source, int to, const char *name)
{
    char target[PATH_MAX] = "";
    return readlinkat(source, "", target, sizeof(target) - 1) > 0 &&
           symlinkat(target, to, name) == 0;
}

static bool copy_children(struct mount_copier *c, DIR *from, int to,
                          const struct manifest_permissions *inherited, unsigned depth)
{
    const size_t len = strlen(c->path);
    for (;;) {
        errno = 0;
        const struct dirent *entry = readdir(from);
        if (entry == NULL) {
            c->path[len] = '\0';
            return errno == 0;
        }
        if (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0) {
            continue;
        }
        (void)snprintf(c->path + len, sizeof(c->path) - len, "/%s", entry->d_name);
        const int source = openat(dirfd(from), entry->d_name, O_PATH | O_NOFOLLOW | O_CLOEXEC);
        const bool ok =
            source >= 0 && copy_entry(c, source, to, entry->d_name, *inherited, depth + 1);
        close_fd(source);
        if (!ok) {
            return false;
        }
    }
}

static bool copy_directory(struct mount_copier *c, int source, int to, const char *name,
                           const struct manifest_permissions *own, unsigned depth)
{
    const int copy = mkdirat(to, name, 0700) == 0 ? openat(to, name, DIRECTORY_FLAGS) : -1;
    const int fd = copy >= 0 ? openat(source, ".", DIRECTORY_FLAGS) : -1;
    DIR *from = fd >= 0 ? fdopendir(fd) : NULL;
    const bool ok = from != NULL && copy_children(c, from, copy, own, depth);
    if (from != NULL) {
        (void)closedir(from);
    }
    close_fd(copy);
    return ok;
}

/* Copies the file that the O_PATH descriptor `source` refers to. Sets errno on failure. */
static bool copy_entry(struct mount_copier *c, int source, int to, const char *name,
                       struct manifest_permissions inherited, unsigned depth)
{
    struct stat status;
    errno = EPERM;
    if (depth > ARTIFACT_DEPTH_MAX || fstat(source, &status) != 0 ||
        status.st_uid != c->bundle->container->owner) {
        return false;
    }
    if (S_ISLNK(status.st_mode)) {
        return copy_link(source, to, name);
    }
    struct manifest_permissions own = inherited;
    own.mode = manifest_inherited_mode(inherited.mode, (status.st_mode & S_IXUSR) != 0);
    apply_entries(c, &own);
    if (S_ISDIR(status.st_mode)) {
        return copy_directory(c, source, to, name, &own, depth) && set_permissions(to, name, &own);
    }
    char path[32];
    (void)snprintf(path, sizeof(path), "/proc/self/fd/%d", source);
    const int from = S_ISREG(status.st_mode) ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    const bool ok = from >= 0 && copy_contents(from, to, name) && set_permissions(to, name, &own);
    close_fd(from);
    return ok;
}

static bool has_entries_within(const struct mount_copier *c, struct bytes target)
{
    bool found = false;
    for (size_t i = 0; i < c->count && !found; i++) {
        found = manifest_is_path_within(c->entries[i].path, target);
    }
    return found;
}

static enum err replace_with_copy(struct mount_copier *c, struct container_mount *mount,
                                  struct err_note *note)
{
    char copy[PATH_MAX];
    struct bytes target = mount->target;
    while (target.data[target.len - 1] == '/') {
        target.len--;
    }
    (void)snprintf(c->path, sizeof(c->path), "%.*s", BYTES_PRINT(target));
    (void)snprintf(copy, sizeof(copy), CONTAINER_FILES "/%s/run/mount-%d",
                   c->bundle->container->tag, mount->tree);
    if (!copy_entry(c, mount->tree, AT_FDCWD, copy, (struct manifest_permissions){.mode = 0755},
                    0)) {
        return err_note_set(note, err_from_errno(errno),
                            "cannot copy %.120s to " CONTAINER_FILES ": %s", c->path,
                            strerrordesc_np(errno));
    }
    create_mount_points(c->bundle, copy, target);
    const int tree = container_clone_tree(AT_FDCWD, copy, false);
    const bool ok = tree >= 0 && dup3(tree, mount->tree, O_CLOEXEC) >= 0;
    close_fd(tree);
    return ok ? ERR_OK : container_errno_error(note, "mount a copy of the release's files");
}

static enum err prepare_secrets(struct mount_copier *c, struct err_note *note)
{
    const struct container *container = c->bundle->container;
    for (size_t i = 0; i < container->secret_count; i++) {
        struct manifest_permissions wanted = {.mode = 0444};
        (void)snprintf(c->path, sizeof(c->path), CONTAINER_SECRETS "/%s",
                       container->secrets[i].name);
        apply_entries(c, &wanted);
        if (!set_permissions(AT_FDCWD, c->path + strlen("/run/"), &wanted)) {
            return container_errno_error(note, "set the owner and mode of a secret file");
        }
    }
    create_mount_points(c->bundle, "secrets", BYTES_LITERAL(CONTAINER_SECRETS));
    return ERR_OK;
}

enum err container_prepare_mounted_files(struct container_oci_bundle *bundle, struct err_note *note)
{
    struct mount_copier *c = mem_alloc(sizeof(*c));
    c->bundle = bundle;
    for (struct bytes list = bundle->container->spec->permissions, word;
         container_next_list_item(&list, &word);) {
        c->entries = mem_resize(c->entries, (c->count + 1) * sizeof(*c->entries));
        c->count += manifest_parse_permissions(word, &c->entries[c->count]) ? 1 : 0;
    }
    enum err err = prepare_secrets(c, note);
    for (size_t i = 0; i < bundle->mount_count && err == ERR_OK; i++) {
        struct container_mount *mount = &bundle->mounts[i];
        if (mount->is_from_release &&
            (has_entries_within(c, mount->target) || lacks_mount_point(bundle, mount))) {
            err = replace_with_copy(c, mount, note);
        }
    }
    mem_free(c->entries);
    mem_free(c);
    return err;
}
