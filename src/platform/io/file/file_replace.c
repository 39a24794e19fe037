/* Creates and replaces small files. Each writer has a temporary file with a random name, so
 * concurrent writers never mix their contents. */
#include "file/file_replace.h"

#include "file/file.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <sys/random.h>
#include <unistd.h>

static bool copy_owner_and_mode(int fd, const struct stat *like)
{
    return (geteuid() != 0 || fchown(fd, like->st_uid, like->st_gid) == 0) &&
           fchmod(fd, like->st_mode & ACCESSPERMS) == 0;
}

/* Returns 0, or an errno value after removing the incomplete file. */
static int write_new_file(const char *path, struct bytes contents, struct file_options options)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                        options.like != NULL ? 0600 : options.mode);
    if (fd < 0) {
        return errno;
    }
    const bool is_written = (options.like == NULL || copy_owner_and_mode(fd, options.like)) &&
                            file_write_fd(fd, contents) == ERR_OK &&
                            (options.durability == FILE_NOT_SYNCED || fsync(fd) == 0);
    int cause = is_written ? 0 : errno;
    if (close(fd) != 0 && cause == 0) {
        cause = errno;
    }
    if (cause != 0) {
        (void)unlink(path);
    }
    return cause;
}

/* Returns 0 or an errno value. EINVAL means that the file system cannot sync directories. */
static int sync_parent_directory(const char *path)
{
    char copy[PATH_MAX];
    (void)snprintf(copy, sizeof(copy), "%s", path);
    const int fd = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        return errno;
    }
    const int cause = fsync(fd) == 0 || errno == EINVAL ? 0 : errno;
    (void)close(fd);
    return cause;
}

static enum err finish(const char *path, int cause, struct file_options options,
                       struct err_note *note)
{
    if (cause == 0 && options.durability == FILE_SYNCED) {
        cause = sync_parent_directory(path);
    }
    if (cause != 0) {
        (void)err_note_set(note, ERR_IO, "cannot write %.180s: %s", path, strerrordesc_np(cause));
        errno = cause;
        return err_from_errno(cause);
    }
    return ERR_OK;
}

enum err file_create(const char *path, struct bytes contents, struct file_options options,
                     struct err_note *note)
{
    return finish(path, write_new_file(path, contents, options), options, note);
}

enum err file_replace(const char *path, struct bytes contents, struct file_options options,
                      struct err_note *note)
{
    char temporary[PATH_MAX];
    uint32_t random = (uint32_t)gettid(); /* used if the kernel has no random bytes yet */
    (void)!getrandom(&random, sizeof(random), GRND_NONBLOCK);
    const int len = snprintf(temporary, sizeof(temporary), "%s.%08" PRIx32 ".tmp", path, random);
    int cause = len < PATH_MAX ? write_new_file(temporary, contents, options) : ENAMETOOLONG;
    if (cause == 0 && rename(temporary, path) != 0) {
        cause = errno;
        (void)unlink(temporary);
    }
    return finish(path, cause, options, note);
}
