/* Removes directory trees. Each step is relative to an open directory, so a process that changes
 * the tree meanwhile cannot redirect the removal.
 *
 * A tree may be deeper than any limit on descriptors or paths. So a directory at OPEN_LEVELS_MAX is
 * moved to the top of the tree, where another pass removes it. */
#include "file_tree/file_tree.h"

#include "mem/mem.h"
#include "process/descriptors.h"
#include "process/process.h"
#include "process/program.h"

#include <errno.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

enum {
    OPEN_LEVELS_MAX = 64
};

struct tree_removal {
    struct file_tree_walk walk;
    struct file_tree_entry entered[OPEN_LEVELS_MAX]; /* the directories that `walk` has open */
    bool needs_another_pass;
    int cause; /* the errno value of the first failure */
    char failed_name[NAME_MAX + 1];
};

static void record_failure(struct tree_removal *removal, const char *name, int cause)
{
    if (removal->cause == 0 && cause != ENOENT) {
        removal->cause = cause;
        (void)snprintf(removal->failed_name, sizeof(removal->failed_name), "%s", name);
    }
}

/* The device number cannot reveal a bind mount. It serves where a sandbox forbids statx. */
static bool is_mount_point(const struct tree_removal *removal, int fd, dev_t device)
{
    struct statx status;
    if (statx(fd, "", AT_EMPTY_PATH, 0, &status) == 0 &&
        (status.stx_attributes_mask & STATX_ATTR_MOUNT_ROOT) != 0) {
        return (status.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0;
    }
    return device != removal->entered[0].status.st_dev;
}

static bool move_to_top(struct tree_removal *removal, const struct file_tree_entry *entry)
{
    char name[32];
    uint64_t random = 0;
    process_random(&random, sizeof(random));
    (void)snprintf(name, sizeof(name), "deep-%016" PRIx64, random);
    if (renameat(entry->parent, entry->name, dirfd(removal->walk.open[0]), name) != 0) {
        return false;
    }
    removal->needs_another_pass = true;
    return true;
}

/* `fd` is the directory, opened with O_PATH. Returns false and sets errno on failure. */
static bool enter_directory(struct tree_removal *removal, const struct file_tree_entry *entry,
                            int fd)
{
    if (removal->walk.depth < OPEN_LEVELS_MAX) {
        removal->entered[removal->walk.depth] = *entry;
    }
    if (is_mount_point(removal, fd, entry->status.st_dev)) {
        errno = EBUSY;
        return false;
    }
    /* Some tools, such as Go, leave read-only directories behind. */
    if ((entry->status.st_mode & S_IRWXU) != S_IRWXU) {
        (void)!fchmodat(entry->parent, entry->name, S_IRWXU, AT_SYMLINK_NOFOLLOW);
    }
    return removal->walk.depth < OPEN_LEVELS_MAX ? file_tree_enter(&removal->walk, fd, ".")
                                                 : move_to_top(removal, entry);
}

static void unlink_or_enter(struct tree_removal *removal, const struct file_tree_entry *entry)
{
    const bool is_directory = S_ISDIR(entry->status.st_mode);
    if (unlinkat(entry->parent, entry->name, is_directory ? AT_REMOVEDIR : 0) == 0) {
        return;
    }
    const int fd =
        is_directory ? openat(entry->parent, entry->name, O_PATH | FILE_TREE_DIR_FLAGS) : -1;
    if (fd < 0 || !enter_directory(removal, entry, fd)) {
        record_failure(removal, entry->name, errno);
    }
    if (fd >= 0) {
        (void)close(fd);
    }
}

static void run_pass(struct tree_removal *removal, const char *path)
{
    struct file_tree_entry entry = {.parent = AT_FDCWD, .name = path};
    if (lstat(path, &entry.status) != 0) {
        record_failure(removal, path, errno);
        return;
    }
    unlink_or_enter(removal, &entry);
    while (removal->walk.depth > 0) {
        if (file_tree_next_sibling(&removal->walk, &entry)) {
            unlink_or_enter(removal, &entry);
            continue;
        }
        const struct file_tree_entry *left = &removal->entered[removal->walk.depth];
        if (unlinkat(left->parent, left->name, AT_REMOVEDIR) != 0) {
            record_failure(removal, left->name,
                           removal->walk.error != 0 ? removal->walk.error : errno);
        }
    }
}

enum err file_tree_remove(const char *path, struct err_note *note)
{
    struct tree_removal *removal = mem_alloc(sizeof(*removal));
    do {
        /* The last pass meets every lasting failure again. */
        memset(removal, 0, sizeof(*removal));
        run_pass(removal, path);
    } while (removal->needs_another_pass);
    enum err err = ERR_OK;
    if (removal->cause != 0) {
        const bool is_top = strcmp(removal->failed_name, path) == 0;
        err = err_note_set(note, err_from_errno(removal->cause), "cannot delete %.60s%s%.130s: %s",
                           is_top ? "" : removal->failed_name, is_top ? "" : " in ", path,
                           removal->cause == EBUSY ? "it is a mount point"
                                                   : strerrordesc_np(removal->cause));
    }
    mem_free(removal);
    return err;
}

/* ---- the cleaner ----------------------------------------------------------------------------- */

/* Waits until the parent closes the pipe. Signals for the parent's group or name have no effect. */
static _Noreturn void run_cleaner(const char *path, int pipe_end)
{
    struct err_note note = {{0}};
    sigset_t all;
    uint8_t byte = 0;
    (void)sigfillset(&all);
    (void)sigprocmask(SIG_SETMASK, &all, NULL);
    (void)prctl(PR_SET_NAME, "temp-cleaner");
    (void)dup2(pipe_end, STDIN_FILENO);
    (void)descriptors_close_from(STDERR_FILENO + 1);
    (void)!read(STDIN_FILENO, &byte, sizeof(byte));
    if (file_tree_remove(path, &note) != ERR_OK) {
        (void)dprintf(STDERR_FILENO, "flotilla: %s\n", note.text);
    }
    _exit(0);
}

bool file_tree_cleaner_start(struct file_tree_cleaner *cleaner, const char *path)
{
    int ends[2] = {-1, -1};
    const pid_t pid = pipe2(ends, O_CLOEXEC) == 0 ? fork() : -1;
    const int cause = errno;
    if (pid == 0) {
        (void)close(ends[1]);
        run_cleaner(path, ends[0]);
    }
    (void)close(ends[0]);
    if (pid < 0) {
        (void)close(ends[1]);
        (void)file_tree_remove(path, NULL);
        errno = cause;
        return false;
    }
    /* The child may not run before this process's group is killed, so the parent moves it. */
    (void)setpgid(pid, pid);
    *cleaner = (struct file_tree_cleaner){pid, ends[1]};
    return true;
}

void file_tree_cleaner_finish(struct file_tree_cleaner *cleaner)
{
    if (cleaner->pid > 0) {
        (void)close(cleaner->fd);
        (void)program_wait(cleaner->pid);
        cleaner->pid = 0;
    }
}
