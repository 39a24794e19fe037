/* Makes a consistent copy of an SQLite database that a service may be writing.
 *
 * The database is untrusted, so only a child process without privileges parses it. The child is
 * confined to the database's directory, and creates journals as the database's owner.
 * Sources: sqlite.org/backup.html and sqlite.org/howtocorrupt.html. */
#include "volume/volume_priv.h"

#include "process/descriptors.h"
#include "process/program.h"

#include <grp.h>
#include <linux/capability.h>
#include <linux/securebits.h>
#include <poll.h>
#include <signal.h>
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/fsuid.h>
#include <sys/prctl.h>
#include <sys/sendfile.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

enum {
    LOCK_WAIT_MS = 10 * 1000,
    COPY_TIMEOUT_S = 1800,
    NOBODY = 65534
};

/* Returns the total size of the database's rollback journal and write-ahead log. */
static uint64_t journal_bytes(int parent, const char *name)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < VOLUME_SQLITE_JOURNAL_COUNT; i++) {
        char journal[PATH_MAX];
        struct stat status;
        (void)snprintf(journal, sizeof(journal), "%s%s", name, VOLUME_SQLITE_JOURNALS[i]);
        if (strcmp(VOLUME_SQLITE_JOURNALS[i], "-shm") != 0 &&
            fstatat(parent, journal, &status, AT_SYMLINK_NOFOLLOW) == 0) {
            bytes += (uint64_t)status.st_size;
        }
    }
    return bytes;
}

/* Copies the file without a lock, and returns true if the database was at rest meanwhile. Such a
 * copy keeps every byte, which matters for an uploaded file. Otherwise the attempt has filled the
 * page cache, which shortens the time for which SQLite then holds its lock. */
static bool copy_if_idle(const struct volume_tree_entry *entry, const char *target, int to)
{
    const int from =
        unlink(target) == 0 ? openat(entry->parent, entry->name, VOLUME_FILE_FLAGS) : -1;
    struct stat before;
    struct stat after;
    struct stat copy;
    /* The new file's time comes from the same clock, with the same resolution. */
    const bool was_idle = fstat(from, &before) == 0 && fstat(to, &copy) == 0 &&
                          volume_compare_times(before.st_ctim, copy.st_ctim) < 0 &&
                          journal_bytes(entry->parent, entry->name) == 0;
    off_t at = 0;
    while (at < entry->status.st_size && sendfile(to, from, &at, VOLUME_CHUNK_BYTES) > 0) {
    }
    const bool is_copied =
        was_idle && at == before.st_size && journal_bytes(entry->parent, entry->name) == 0 &&
        fstat(from, &after) == 0 && volume_compare_times(before.st_ctim, after.st_ctim) == 0;
    volume_close_fd(from);
    return is_copied;
}

/* For a file of root, the process has root's ID only in the file system, and no capabilities. */
static bool confine_as_owner(const struct stat *file)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct none[_LINUX_CAPABILITY_U32S_3] = {{0}};
    const uid_t uid = file->st_uid != 0 ? file->st_uid : NOBODY;
    if (geteuid() != 0) {
        return true;
    }
    if (chroot(".") != 0 || setgroups(0, NULL) != 0 || setgid(file->st_gid) != 0 ||
        prctl(PR_SET_SECUREBITS, SECBIT_NO_SETUID_FIXUP) != 0 || setuid(uid) != 0) {
        return false;
    }
    (void)setfsuid(file->st_uid);
    return syscall(SYS_capset, &header, none) == 0 && prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0;
}

/* SQLite's own handler waits up to 100 ms at a time, and so misses the pauses of a busy writer. */
static int wait_for_lock(void *unused, int attempts)
{
    (void)unused;
    (void)poll(NULL, 0, 1);
    return attempts < LOCK_WAIT_MS;
}

/* Runs in the child. The pages are copied in one step, because each write restarts a copy in
 * several steps. That step blocks writers only if the database has no write-ahead log. */
static bool copy_with_sqlite(const struct volume_tree_entry *entry, const char *target)
{
    char name[PATH_MAX];
    sqlite3 *from = NULL;
    sqlite3 *to = NULL;
    (void)signal(SIGALRM, SIG_DFL);
    (void)alarm(COPY_TIMEOUT_S);
    (void)snprintf(name, sizeof(name), "./%s", entry->name);
    if (fchdir(entry->parent) != 0 || !descriptors_close_from(STDERR_FILENO + 1) ||
        sqlite3_open_v2(target, &to, SQLITE_OPEN_READWRITE, NULL) != SQLITE_OK ||
        sqlite3_exec(to,
                     "PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = OFF; "
                     "PRAGMA synchronous = OFF",
                     NULL, NULL, NULL) != SQLITE_OK ||
        unlink(target) != 0 || !confine_as_owner(&entry->status)) {
        return false;
    }
    /* A read-only connection can neither roll back a crashed writer nor remove its own log. */
    if (sqlite3_open_v2(name, &from, SQLITE_OPEN_READWRITE, NULL) != SQLITE_OK ||
        sqlite3_busy_handler(from, wait_for_lock, NULL) != SQLITE_OK) {
        return false;
    }
    sqlite3_backup *backup = sqlite3_backup_init(to, "main", from, "main");
    const bool is_copied = backup != NULL && sqlite3_backup_step(backup, -1) == SQLITE_DONE;
    const bool is_finished = sqlite3_backup_finish(backup) == SQLITE_OK;
    (void)sqlite3_close(from);
    return is_copied && is_finished;
}

static bool copy_in_child(const struct volume_tree_entry *entry, const char *target, int to)
{
    (void)to; /* SQLite opens the file by its name */
    (void)signal(SIGCHLD, SIG_DFL);
    const pid_t pid = fork();
    if (pid == 0) {
        _exit(copy_with_sqlite(entry, target) ? 0 : 1);
    }
    return program_wait(pid) == 0;
}

static bool has_space_for_copy(const struct volume_tree_entry *entry)
{
    struct statvfs disk;
    return fstatvfs(entry->parent, &disk) == 0 &&
           disk.f_bavail * disk.f_frsize >= (uint64_t)entry->status.st_size + VOLUME_SPARED_BYTES +
                                                journal_bytes(entry->parent, entry->name);
}

/* Returns a new file with the result of `copy`, or -1. `copy` first removes the file's name, so
 * that a killed process leaves nothing behind. */
static int copy_to_temporary_file(const char *volume_path, const struct volume_tree_entry *entry,
                                  bool (*copy)(const struct volume_tree_entry *entry,
                                               const char *target, int to))
{
    char target[PATH_MAX];
    (void)snprintf(target, sizeof(target), "%s/sqlite-XXXXXX", volume_path);
    const int to = mkostemp(target, O_CLOEXEC);
    if (to < 0 || (copy(entry, target, to) && lseek(to, 0, SEEK_SET) == 0)) {
        return to;
    }
    (void)unlink(target);
    volume_close_fd(to);
    return -1;
}

int volume_copy_sqlite(const char *volume_path, const struct volume_tree_entry *entry)
{
    if (!has_space_for_copy(entry)) {
        return -1;
    }
    const int copy = copy_to_temporary_file(volume_path, entry, copy_if_idle);
    return copy >= 0 ? copy : copy_to_temporary_file(volume_path, entry, copy_in_child);
}
