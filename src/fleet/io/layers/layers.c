/* Opens unpacked layers and mounts them with overlayfs. See layers.h. */
#include "layers/layers.h"

#include "file/file.h"
#include "layers/layers_priv.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

enum {
    OPTIONS_MAX = 4096 /* mount(2) reads one page of options */
};

enum err layers_errno_error(const char *what, struct err_note *note)
{
    const int cause = errno;
    return err_note_set(note, err_from_errno(cause), "%s: %s", what, strerrordesc_np(cause));
}

void layers_close_fd(int fd)
{
    const int cause = errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    errno = cause;
}

enum err layers_open_store(int home, int *ret_store, struct err_note *note)
{
    struct stat status;
    const int store = openat(home, LAYERS_DIR, LAYERS_DIR_FLAGS);
    if (store < 0) {
        return layers_errno_error("cannot open shims/" LAYERS_DIR " in the data directory", note);
    }
    if (fstat(store, &status) != 0 || status.st_uid != 0 ||
        (status.st_mode & (S_IWGRP | S_IWOTH)) != 0) {
        layers_close_fd(store);
        return err_note_set(note, ERR_DENIED,
                            "shims/" LAYERS_DIR " in the data directory must be writable by root "
                            "only. Stop the server, delete that directory, and start the server");
    }
    *ret_store = store;
    return ERR_OK;
}

static enum err open_layer(int store, struct bytes digest, struct image_layer_fds *layers,
                           struct err_note *note)
{
    struct artifact_hash hash;
    char name[ARTIFACT_NAME_MAX];
    if (!artifact_name_parse(digest, &hash)) {
        return err_note_set(note, ERR_BAD_INPUT, "a layer's digest is not a SHA-256");
    }
    const int fd = openat(store, artifact_format_name(&hash, name), LAYERS_DIR_FLAGS);
    /* The layer may have been removed between openat and flock. */
    if (fd < 0 || flock(fd, LOCK_SH) != 0 || faccessat(fd, LAYERS_FILES, F_OK, 0) != 0) {
        layers_close_fd(fd);
        return err_note_wrap(note, layers_errno_error(name, note),
                             "cannot open a layer of the image");
    }
    layers->fds[layers->count++] = fd;
    layers->has_file_capabilities |= faccessat(fd, LAYERS_CAPABILITIES, F_OK, 0) == 0;
    return ERR_OK;
}

/* True if the lowest open layer hides all that is below it. overlayfs ignores the mark on a layer's
 * top directory. */
static bool is_lowest_layer_opaque(const struct image_layer_fds *layers)
{
    const int fd = layers->count > 0
                       ? openat(layers->fds[layers->count - 1], LAYERS_FILES, LAYERS_DIR_FLAGS)
                       : -1;
    const bool is_opaque = fd >= 0 && fgetxattr(fd, LAYERS_OPAQUE_MARK, NULL, 0) > 0;
    layers_close_fd(fd);
    return is_opaque;
}

enum err layers_open(int home, const struct bytes *digests, size_t count,
                     struct image_layer_fds *ret_layers, struct err_note *note)
{
    struct image_layer_fds layers = {.count = 0};
    int store = -1;
    if (count == 0 || count > LAYERS_MAX) {
        return err_note_set(note, ERR_BAD_INPUT, "an image must have 1 to %d layers", LAYERS_MAX);
    }
    enum err err = layers_open_store(home, &store, note);
    for (size_t i = count; i-- > 0 && err == ERR_OK && !is_lowest_layer_opaque(&layers);) {
        /* overlayfs rejects duplicates. The upper copy of a layer hides all of the lower copy. */
        size_t above = i + 1;
        while (above < count && !bytes_eq(digests[above], digests[i])) {
            above++;
        }
        err = above == count ? open_layer(store, digests[i], &layers, note) : ERR_OK;
    }
    layers_close_fd(store);
    if (err != ERR_OK) {
        layers_close(&layers);
        return err;
    }
    *ret_layers = layers;
    return ERR_OK;
}

void layers_close(struct image_layer_fds *layers)
{
    while (layers->count > 0) {
        layers_close_fd(layers->fds[--layers->count]);
    }
}

/* Opens the directory `path` below `top` without following any symbolic link. Returns -1 if there
 * is no such directory. `path` was built from directory listings, so it has no "..". */
static int open_directory_below(int top, const char *first, struct bytes path)
{
    int fd = openat(top, first, LAYERS_DIR_FLAGS);
    while (fd >= 0 && path.len > 0) {
        char name[NAME_MAX + 1];
        const size_t len = bytes_find(path, '/');
        const int parent = fd;
        fd = bytes_to_cstr(bytes_of(path.data, len), name, sizeof(name)) == ERR_OK
                 ? openat(parent, name, LAYERS_DIR_FLAGS)
                 : -1;
        layers_close_fd(parent);
        path = bytes_from(path, len < path.len ? len + 1 : len);
    }
    return fd;
}

/* Gives a mounted directory the owner and mode of the highest layer that has an entry for it.
 * overlayfs shows those of the highest layer that contains it, also if that layer only implies it:
 * a layer with just tmp/file would take the mode 1777 from /tmp. */
static bool restore_directory_attributes(const struct image_layer_fds *layers, const char *target,
                                         struct bytes path)
{
    struct stat wanted;
    struct stat shown;
    bool is_found = false;
    for (size_t i = 0; i < layers->count && !is_found; i++) {
        const int fd = open_directory_below(layers->fds[i], LAYERS_FILES, path);
        is_found =
            fd >= 0 && fgetxattr(fd, LAYERS_IMPLIED_MARK, NULL, 0) < 0 && fstat(fd, &wanted) == 0;
        layers_close_fd(fd);
    }
    const int fd = is_found ? open_directory_below(AT_FDCWD, target, path) : -1;
    const bool is_right =
        fd < 0 || (fstat(fd, &shown) == 0 && shown.st_mode == wanted.st_mode &&
                   shown.st_uid == wanted.st_uid && shown.st_gid == wanted.st_gid);
    const bool ok = is_right || (fchown(fd, wanted.st_uid, wanted.st_gid) == 0 &&
                                 fchmod(fd, wanted.st_mode & ALLPERMS) == 0);
    layers_close_fd(fd);
    return ok;
}

static enum err restore_implied_directories(const struct image_layer_fds *layers, size_t index,
                                            const char *target, struct err_note *note)
{
    struct buf list;
    buf_init(&list, LAYERS_IMPLIED_BYTES_MAX + 1);
    const int fd = openat(layers->fds[index], LAYERS_IMPLIED, O_RDONLY | O_CLOEXEC);
    enum err err =
        fd < 0 ? layers_errno_error(LAYERS_IMPLIED, note) : file_read_fd(fd, &list, note);
    layers_close_fd(fd);
    struct bytes rest = buf_bytes(&list);
    for (size_t len = 0; err == ERR_OK && (len = bytes_find(rest, 0)) < rest.len;) {
        if (!restore_directory_attributes(layers, target, bytes_of(rest.data, len))) {
            err = layers_errno_error("cannot set a directory's permissions", note);
        }
        rest = bytes_from(rest, len + 1);
    }
    buf_done(&list);
    return err;
}

/* Names the directories by their descriptors, relative to /proc/self/fd, so that the options fit
 * into one page and need no escaping. Returns false and sets errno on failure. */
static bool mount_overlay(const struct image_layer_fds *layers, int upper, int work,
                          const char *target)
{
    static const char VOLATILE[] = "volatile,";
    const unsigned long flags = MS_NODEV | (layers->is_nosuid ? MS_NOSUID : 0);
    char options[OPTIONS_MAX];
    int len = snprintf(options, sizeof(options),
                       "%sindex=off,metacopy=off,upperdir=%d,workdir=%d,lowerdir=", VOLATILE, upper,
                       work);
    for (size_t i = 0; i < layers->count; i++) {
        len += snprintf(options + len, sizeof(options) - (size_t)len, "%s%d/" LAYERS_FILES,
                        i > 0 ? ":" : "", layers->fds[i]);
    }
    /* Without "volatile" (Linux 5.10), unmounting syncs the node's whole file system. */
    return chdir("/proc/self/fd") == 0 &&
           (mount("overlay", target, "overlay", flags, options) == 0 ||
            (errno == EINVAL &&
             mount("overlay", target, "overlay", flags, options + strlen(VOLATILE)) == 0));
}

enum err layers_mount(const struct image_layer_fds *layers, const char *upper, const char *work,
                      const char *target, struct err_note *note)
{
    const int before = open(".", O_PATH | O_CLOEXEC);
    const int upper_fd = before >= 0 ? open(upper, LAYERS_DIR_FLAGS) : -1;
    const int work_fd = upper_fd >= 0 ? open(work, LAYERS_DIR_FLAGS) : -1;
    /* The container's root directory has the owner and mode of the upper directory. */
    bool ok = work_fd >= 0 &&
              fchown(upper_fd, MANIFEST_CONTAINER_ID_BASE, MANIFEST_CONTAINER_ID_BASE) == 0 &&
              fchmod(upper_fd, 0755) == 0 && mount_overlay(layers, upper_fd, work_fd, target);
    ok = before >= 0 && fchdir(before) == 0 && ok;
    enum err err = ok ? ERR_OK : layers_errno_error("overlayfs", note);
    layers_close_fd(work_fd);
    layers_close_fd(upper_fd);
    layers_close_fd(before);
    /* The bottom layer hides no directory. */
    for (size_t i = 0; i + 1 < layers->count && err == ERR_OK; i++) {
        err = restore_implied_directories(layers, i, target, note);
    }
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "cannot mount the image");
    }
    return ERR_OK;
}
