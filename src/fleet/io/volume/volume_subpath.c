/* Opens a part of a volume, which a container mounts instead of the whole volume. See volume.h.
 *
 * Other containers can replace any component with a symbolic link at any time. The kernel therefore
 * resolves each path below the contents, and the caller mounts the descriptor, never the path.
 * Source: openat2(2). */
#include "volume/volume_priv.h"

#include "mem/mem.h"

#include <errno.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <unistd.h>

enum {
    /* The kernel refuses to resolve ".." in a link while any file is being renamed. */
    RESOLVE_ATTEMPTS = 100
};

static int open_beneath(int contents, const char *path)
{
    const struct open_how how = {.flags = O_PATH | O_CLOEXEC,
                                 .resolve = RESOLVE_BENEATH | RESOLVE_NO_XDEV};
    int fd = -1;
    errno = EAGAIN;
    for (int i = 0; i < RESOLVE_ATTEMPTS && fd < 0 && errno == EAGAIN; i++) {
        fd = (int)syscall(SYS_openat2, contents, path, &how, sizeof(how));
    }
    return fd;
}

/* Creates a directory with the owner of `above`, unless the name exists. */
static bool make_directory_like(int above, const char *name)
{
    struct stat status;
    if (fstat(above, &status) != 0 || mkdirat(above, name, 0755) != 0) {
        return errno == EEXIST;
    }
    const int dir = openat(above, name, VOLUME_DIR_FLAGS);
    const bool ok =
        dir >= 0 && fchown(dir, status.st_uid, status.st_gid) == 0 && fchmod(dir, 0755) == 0;
    volume_close_fd(dir);
    return ok;
}

/* Opens `path`, and creates its missing directories. Returns -1 and sets errno on failure. */
static int open_or_create(int contents, char *path)
{
    int fd = open_beneath(contents, ".");
    for (char *name = path; fd >= 0 && *name != '\0';) {
        char *end = strchrnul(name, '/');
        const char separator = *end;
        *end = '\0';
        int next = open_beneath(contents, path);
        if (next < 0 && errno == ENOENT && make_directory_like(fd, name)) {
            next = open_beneath(contents, path);
        }
        volume_close_fd(fd);
        fd = next;
        *end = separator;
        name = end + (separator != '\0');
    }
    return fd;
}

static enum err seed_if_directory(int contents, int fd, int image_dir, struct err_note *note)
{
    char mark[32];
    struct stat status;
    if (fstat(fd, &status) != 0 || !S_ISDIR(status.st_mode)) {
        return ERR_OK;
    }
    (void)snprintf(mark, sizeof(mark), "seeding-%jx", (uintmax_t)status.st_ino);
    const int parent = openat(contents, "..", VOLUME_DIR_FLAGS);
    const int dir = openat(fd, ".", VOLUME_DIR_FLAGS);
    const enum err err = volume_seed_directory(parent, mark, dir, image_dir, note);
    volume_close_fd(dir);
    volume_close_fd(parent);
    return err;
}

static enum err explain_failure(const char *path, struct err_note *note)
{
    if (errno == EXDEV) {
        return err_note_set(note, ERR_DENIED,
                            "the subpath %s leads out of its volume: remove the symbolic link, or "
                            "change \"volumes\"",
                            path);
    }
    return volume_errno_error(note, "open the subpath", path);
}

enum err volume_open_subpath(const char *contents, struct bytes subpath, int image_dir, int *ret_fd,
                             struct err_note *note)
{
    const int top = open(contents, VOLUME_DIR_FLAGS);
    char *path = mem_dup_bytes(subpath);
    int fd = -1;
    /* Without an image, this only gives a new volume to the container's root. */
    enum err err = seed_if_directory(top, top, -1, note);
    if (err == ERR_OK) {
        fd = open_or_create(top, path);
        err = fd >= 0 ? seed_if_directory(top, fd, image_dir, note) : explain_failure(path, note);
    }
    mem_free(path);
    volume_close_fd(top);
    if (err != ERR_OK) {
        volume_close_fd(fd);
        return err;
    }
    *ret_fd = fd;
    return ERR_OK;
}
