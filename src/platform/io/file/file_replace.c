/* Creates and replaces small files. Each writer has a temporary file with a random name, so
 * concurrent writers never mix their contents. A writer locks its temporary file, so a file without
 * a lock was left by a killed writer. */
#include "file/file_replace.h"

#include "file/file.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/random.h>
#include <unistd.h>

#define TEMPORARY_SUFFIX ".tmp"

enum {
    RANDOM_DIGITS = 8
};

static bool copy_owner_and_mode(int fd, const struct stat *like)
{
    return (geteuid() != 0 || fchown(fd, like->st_uid, like->st_gid) == 0) &&
           fchmod(fd, like->st_mode & ACCESSPERMS) == 0;
}

static int open_new_file(const char *path, struct file_options options)
{
    return open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                options.like != NULL ? 0600 : options.mode);
}

/* Closes `fd`. Returns 0, or an errno value after removing the incomplete file. */
static int write_new_file(int fd, const char *path, struct bytes contents,
                          struct file_options options)
{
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

static bool is_temporary_name(const char *name, const char *of)
{
    const size_t len = strlen(of);
    return strncmp(name, of, len) == 0 && name[len] == '.' &&
           strspn(name + len + 1, "0123456789abcdef") == RANDOM_DIGITS &&
           strcmp(name + len + 1 + RANDOM_DIGITS, TEMPORARY_SUFFIX) == 0;
}

/* The files of killed writers may hold a secret, and would accumulate. */
static void remove_abandoned_files(const char *path)
{
    char copy[PATH_MAX];
    const char *slash = strrchr(path, '/');
    (void)snprintf(copy, sizeof(copy), "%s", path);
    DIR *directory = opendir(dirname(copy));
    if (directory == NULL) {
        return;
    }
    for (const struct dirent *entry = NULL; (entry = readdir(directory)) != NULL;) {
        if (!is_temporary_name(entry->d_name, slash != NULL ? slash + 1 : path)) {
            continue;
        }
        const int fd =
            openat(dirfd(directory), entry->d_name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
        if (fd >= 0) {
            if (flock(fd, LOCK_SH | LOCK_NB) == 0) {
                (void)unlinkat(dirfd(directory), entry->d_name, 0);
            }
            (void)close(fd);
        }
    }
    (void)closedir(directory);
}

/* Returns the descriptor of a new, locked file beside `path`, or -1 with errno set. */
static int open_temporary_file(const char *path, struct file_options options,
                               char ret_path[PATH_MAX])
{
    /* The thread ID is used if the kernel has no random bytes yet. */
    for (uint32_t random = (uint32_t)gettid();; random++) {
        struct stat status;
        (void)!getrandom(&random, sizeof(random), GRND_NONBLOCK);
        if (snprintf(ret_path, PATH_MAX, "%s.%0*" PRIx32 TEMPORARY_SUFFIX, path, RANDOM_DIGITS,
                     random) >= PATH_MAX) {
            errno = ENAMETOOLONG;
            return -1;
        }
        const int fd = open_new_file(ret_path, options);
        if (fd < 0) {
            return -1;
        }
        /* Another writer may have taken the file for an abandoned one before it was locked. */
        const bool is_contended = flock(fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK;
        if (!is_contended && (fstat(fd, &status) != 0 || status.st_nlink > 0)) {
            return fd;
        }
        (void)unlink(ret_path);
        (void)close(fd);
    }
}

/* Like rename, but fails with EEXIST if `to` exists. On a file system without hard links, a file
 * that has appeared since file_create looked for it is replaced. */
static int rename_unless_taken(const char *from, const char *to)
{
    if (link(from, to) != 0) {
        return errno == EPERM || errno == EOPNOTSUPP || errno == ENOSYS ? rename(from, to) : -1;
    }
    (void)unlink(from);
    return 0;
}

static enum err write_and_publish(const char *path, struct bytes contents,
                                  struct file_options options,
                                  int (*publish)(const char *from, const char *to),
                                  struct err_note *note)
{
    char temporary[PATH_MAX];
    const int lock = open_temporary_file(path, options, temporary);
    if (lock < 0) {
        return finish(path, errno, options, note);
    }
    const int fd = fcntl(lock, F_DUPFD_CLOEXEC, 0);
    int cause = fd < 0 ? errno : write_new_file(fd, temporary, contents, options);
    if (cause == 0 && publish(temporary, path) != 0) {
        cause = errno;
    }
    if (cause != 0) {
        (void)unlink(temporary);
    }
    (void)close(lock);
    return finish(path, cause, options, note);
}

enum err file_replace(const char *path, struct bytes contents, struct file_options options,
                      struct err_note *note)
{
    remove_abandoned_files(path);
    return write_and_publish(path, contents, options, rename, note);
}

enum err file_create(const char *path, struct bytes contents, struct file_options options,
                     struct err_note *note)
{
    struct stat status;
    remove_abandoned_files(path);
    return lstat(path, &status) == 0
               ? finish(path, EEXIST, options, note)
               : write_and_publish(path, contents, options, rename_unless_taken, note);
}
