/* Opens and copies the directories of a release without following links. See writable.h. */
#include "writable/writable.h"

#include "artifact/artifact.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#define DIR_FLAGS (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)

static void close_quietly(int fd)
{
    const int cause = errno;
    if (fd >= 0) {
        (void)close(fd);
    }
    errno = cause;
}

bool writable_next_path(struct bytes *list, struct bytes *ret_path)
{
    *ret_path = bytes_of(list->data, bytes_find(*list, '\n'));
    *list = bytes_from(*list, min_u64(ret_path->len + 1, list->len));
    return ret_path->len > 0;
}

int writable_open_directory(int dir, struct bytes path, bool creates)
{
    int at = openat(dir, ".", DIR_FLAGS);
    while (at >= 0 && path.len > 0) {
        const struct bytes part = {path.data, bytes_find(path, '/')};
        char name[NAME_MAX + 1];
        int below = -1;
        path = bytes_from(path, min_u64(part.len + 1, path.len));
        errno = EINVAL;
        if (bytes_to_cstr(part, name, sizeof(name)) == ERR_OK && strcmp(name, "..") != 0) {
            const bool is_new = creates && mkdirat(at, name, 0700) == 0;
            below = !creates || is_new || errno == EEXIST ? openat(at, name, DIR_FLAGS) : -1;
            if (is_new) {
                (void)fchmod(below, 0755); /* regardless of the umask */
            }
        }
        close_quietly(at);
        at = below;
    }
    return at;
}

static bool copy_file(int from, int to, const char *name, const struct stat *status, bool shares)
{
    if (shares && linkat(from, name, to, name, 0) == 0) {
        return true;
    }
    const int copy = openat(to, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                            (status->st_mode & ACCESSPERMS) | (shares ? 0 : S_IWUSR));
    if (copy < 0) {
        return errno == EEXIST;
    }
    const int source = openat(from, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    ssize_t sent = source < 0 ? -1 : 1;
    while (sent > 0) {
        sent = sendfile(copy, source, NULL, INT_MAX);
    }
    const bool ok =
        sent == 0 && futimens(copy, (struct timespec[]){status->st_atim, status->st_mtim}) == 0;
    close_quietly(source);
    close_quietly(copy);
    return ok;
}

static bool copy_link(int from, int to, const char *name)
{
    char target[PATH_MAX] = "";
    return readlinkat(from, name, target, sizeof(target) - 1) > 0 &&
           (symlinkat(target, to, name) == 0 || errno == EEXIST);
}

/* NOLINTNEXTLINE(misc-no-recursion): the depth is limited */
static bool copy_tree(int from, int to, bool shares, int depth)
{
    errno = depth > ARTIFACT_DEPTH_MAX ? ELOOP : errno;
    DIR *listing = from >= 0 && depth <= ARTIFACT_DEPTH_MAX ? fdopendir(from) : NULL;
    bool ok = listing != NULL;
    while (ok) {
        struct stat status;
        errno = 0;
        const struct dirent *entry = readdir(listing);
        if (entry == NULL) {
            ok = errno == 0;
            break;
        }
        const char *name = entry->d_name;
        ok = fstatat(from, name, &status, AT_SYMLINK_NOFOLLOW) == 0;
        if (ok && !S_ISDIR(status.st_mode)) {
            ok = S_ISLNK(status.st_mode) ? copy_link(from, to, name)
                                         : copy_file(from, to, name, &status, shares);
        } else if (ok && strcmp(name, ".") != 0 && strcmp(name, "..") != 0) {
            const int below = writable_open_directory(to, bytes_of_str(name), true);
            ok = below < 0 ? errno == ENOTDIR
                           : copy_tree(openat(from, name, DIR_FLAGS), below, shares, depth + 1);
            close_quietly(below);
        }
    }
    const int cause = errno;
    (void)(listing != NULL ? closedir(listing) : from >= 0 ? close(from) : 0);
    errno = cause;
    return ok;
}

bool writable_copy_tree(int from, int to, bool shares)
{
    return copy_tree(from, to, shares, 0);
}
