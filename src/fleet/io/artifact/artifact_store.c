/* Implements the on-disk store of artifacts. Files and directories get their final names
 * only when they are complete and synced. */
#include "artifact/artifact_store.h"

#include "artifact/artifact_priv.h"
#include "file/file.h"
#include "mem/mem.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#define SHELF_NAP CLK_MS(100)

enum {
    SHELF_WALK_FDS = 16,
    /* Up to this many unpacked entries are synced individually. Above that the whole file system is
     * synced, including everything that other processes have written to it. */
    SHELF_SYNCS_MAX = 64,
    SHELF_MIB = 1024 * 1024
};

/* ---- names ----------------------------------------------------------------------------------- */

static const char *shelf_home(const struct shelf *shelf, enum shelf_form form,
                              char dest[SHELF_PATH_MAX])
{
    (void)snprintf(dest, SHELF_PATH_MAX, "%s/%s", shelf->root,
                   form == SHELF_LAYER      ? "shims/layers"
                   : form == SHELF_UNPACKED ? "releases"
                                            : "artifacts");
    return dest;
}

const char *shelf_path(const struct shelf_task *task, enum shelf_form form,
                       char dest[SHELF_PATH_MAX])
{
    char name[ARTIFACT_NAME_MAX];
    const size_t len = strlen(shelf_home(task->shelf, form, dest));
    (void)snprintf(dest + len, SHELF_PATH_MAX - len, "/%s", artifact_name(&task->hash, name));
    if (form == SHELF_PART) {
        (void)snprintf(dest + len + sizeof(name), SHELF_PATH_MAX - len - sizeof(name), ".%llu.part",
                       (unsigned long long)task->part);
    }
    return dest;
}

static const char *shelf_scratch(const struct shelf_task *task, char dest[SHELF_PATH_MAX])
{
    const size_t len = strlen(shelf_path(task, SHELF_UNPACKED, dest));
    (void)snprintf(dest + len, SHELF_PATH_MAX - len, ".tmp");
    return dest;
}

/* ---- disk operations ------------------------------------------------------------------------- */

/* Syncs `path` with `how`, which is fsync or syncfs. Returns false and sets errno on failure. */
static bool shelf_sync(const char *path, int (*how)(int fd))
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    const bool synced = fd >= 0 && how(fd) == 0;
    if (fd >= 0) {
        (void)close(fd);
    }
    return synced;
}

static int shelf_sync_walked(const char *path, const struct stat *seen, int kind, struct FTW *at)
{
    (void)seen;
    (void)at;
    return kind == FTW_SL || shelf_sync(path, fsync) ? 0 : -1;
}

static int shelf_remove_walked(const char *path, const struct stat *seen, int kind, struct FTW *at)
{
    (void)seen;
    (void)kind;
    (void)at;
    (void)remove(path);
    return 0;
}

static void shelf_remove_tree(const char *path)
{
    (void)nftw(path, shelf_remove_walked, SHELF_WALK_FDS, FTW_DEPTH | FTW_PHYS | FTW_MOUNT);
}

static enum err shelf_make_home(struct shelf_task *task, enum shelf_form form)
{
    char home[SHELF_PATH_MAX];
    if (mkdir(shelf_home(task->shelf, form, home), 0700) != 0 && errno != EEXIST) {
        return artifact_fail(home, &task->note);
    }
    return form == SHELF_UNPACKED && chmod(home, 0711) != 0 ? artifact_fail(home, &task->note)
                                                            : ERR_OK;
}

/* Durably renames `from` to the artifact's final path. Also syncs the data directory, because the
 * task that created the parent directory may not have synced its entry yet. */
static enum err shelf_rename(struct shelf_task *task, const char *from, enum shelf_form form)
{
    char to[SHELF_PATH_MAX];
    if (rename(from, shelf_path(task, form, to)) != 0 ||
        !shelf_sync(shelf_home(task->shelf, form, to), fsync) ||
        !shelf_sync(task->shelf->root, fsync)) {
        return artifact_fail(to, &task->note);
    }
    return ERR_OK;
}

enum err shelf_may_write(void *self, uint64_t bytes, struct err_note *note)
{
    const struct shelf_task *task = self;
    struct statvfs fs;
    for (clk_ns waited = 0; !progress_is_canceled(task->progress); waited += SHELF_NAP) {
        if (statvfs(task->shelf->root, &fs) != 0) {
            return artifact_fail(task->shelf->root, note);
        }
        const uint64_t free_bytes = (uint64_t)fs.f_bavail * fs.f_frsize;
        if (free_bytes >= bytes && free_bytes - bytes >= task->floor_bytes) {
            progress_add(task->progress, bytes);
            return ERR_OK;
        }
        if (waited >= task->patience) {
            return err_note_set(
                note, ERR_NO_SPACE,
                "not enough disk space: %llu MiB are free, and %llu MiB must stay free",
                (unsigned long long)(free_bytes / SHELF_MIB),
                (unsigned long long)(task->floor_bytes / SHELF_MIB));
        }
        (void)usleep(SHELF_NAP / 1000);
    }
    return ERR_CANCELED;
}

/* ---- packed artifacts ------------------------------------------------------------------------ */

enum err shelf_write(struct shelf_task *task, uint64_t offset, struct bytes piece)
{
    char path[SHELF_PATH_MAX];
    if (offset == 0) {
        TRY(shelf_make_home(task, SHELF_PART));
    }
    TRY(shelf_may_write(task, piece.len, &task->note));
    int fd =
        open(shelf_path(task, SHELF_PART, path), O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (fd < 0) {
        return artifact_fail(path, &task->note);
    }
    enum err err = ERR_OK;
    if (ftruncate(fd, (off_t)offset) != 0 || file_write_fd(fd, piece) != ERR_OK) {
        err = artifact_fail(path, &task->note);
    }
    /* Start writeback now, because gigabytes of dirty pages would delay the next sync of the
     * write-ahead log. */
    (void)sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE);
    (void)close(fd);
    return err;
}

enum err shelf_check_hash(struct shelf_task *task, int fd)
{
    uint8_t *step = mem_alloc(ARTIFACT_STEP);
    EVP_MD_CTX *sum = artifact_sum_new();
    ssize_t got = 0;
    task->bytes = 0;
    while ((got = read(fd, step, ARTIFACT_STEP)) > 0 && !progress_is_canceled(task->progress)) {
        artifact_sum_add(sum, bytes_of(step, (size_t)got));
        progress_add(task->progress, (uint64_t)got);
        task->bytes += (uint64_t)got;
    }
    const struct artifact_hash hash = artifact_sum_end(sum);
    mem_free(step);
    if (got < 0 || (got == 0 && memcmp(&hash, &task->hash, sizeof(hash)) != 0)) {
        return err_note_set(&task->note, ERR_CORRUPT, "%s",
                            got < 0 ? "the artifact cannot be read"
                                    : "the artifact's SHA-256 does not match its name");
    }
    return got > 0 ? ERR_CANCELED : ERR_OK;
}

/* Checks the file's SHA-256 against the task's hash, and removes the file if it is corrupt. A valid
 * file is also synced, because a process that died may not have done that. */
static enum err shelf_check(struct shelf_task *task, const char *path)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return artifact_fail(path, &task->note);
    }
    enum err err = shelf_check_hash(task, fd);
    if (err == ERR_CORRUPT) {
        (void)unlink(path);
    }
    if (err == ERR_OK && fsync(fd) != 0) {
        err = artifact_fail(path, &task->note);
        /* after a failed fsync, a successful retry would not prove that the data is on disk */
        (void)unlink(path);
    }
    (void)close(fd);
    return err;
}

enum err shelf_commit(struct shelf_task *task)
{
    char path[SHELF_PATH_MAX];
    TRY(shelf_check(task, shelf_path(task, SHELF_PART, path)));
    return shelf_rename(task, path, SHELF_PACKED);
}

enum err shelf_verify(struct shelf_task *task, uint64_t *ret_part_bytes)
{
    char path[SHELF_PATH_MAX];
    struct stat part;
    *ret_part_bytes =
        stat(shelf_path(task, SHELF_PART, path), &part) == 0 ? (uint64_t)part.st_size : 0;
    TRY(shelf_check(task, shelf_path(task, SHELF_PACKED, path)));
    return shelf_rename(task, path, SHELF_PACKED);
}

enum err shelf_read(struct shelf_task *task, uint64_t offset, size_t most, struct buf *to)
{
    char path[SHELF_PATH_MAX];
    struct stat seen;
    if (buf_reserve(to, most) != ERR_OK) {
        return ERR_FULL;
    }
    int fd = open(shelf_path(task, SHELF_PACKED, path), O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return artifact_fail(path, &task->note);
    }
    const ssize_t got =
        fstat(fd, &seen) == 0 ? pread(fd, to->data + to->len, most, (off_t)offset) : -1;
    const enum err err = got < 0 ? artifact_fail(path, &task->note) : ERR_OK;
    if (got >= 0) {
        to->len += (size_t)got;
        task->bytes = (uint64_t)seen.st_size;
    }
    (void)close(fd);
    return err;
}

/* ---- unpacked artifacts ---------------------------------------------------------------------- */

static enum err shelf_fill(struct shelf_task *task, int from_fd, const char *scratch)
{
    struct artifact_sink sink = {-1, shelf_may_write, task, task->modified_ms};
    uint32_t entries = 0;
    if (mkdir(scratch, 0700) != 0 || (sink.dir_fd = open(scratch, O_RDONLY | O_CLOEXEC)) < 0) {
        return artifact_fail(scratch, &task->note);
    }
    enum err err = artifact_unpack(from_fd, &sink, &entries, &task->note);
    (void)close(sink.dir_fd);
    TRY(err);
    const bool synced = chmod(scratch, 0755) == 0 &&
                        (entries > SHELF_SYNCS_MAX
                             ? shelf_sync(scratch, syncfs)
                             : nftw(scratch, shelf_sync_walked, SHELF_WALK_FDS, FTW_PHYS) == 0);
    return synced ? shelf_rename(task, scratch, SHELF_UNPACKED)
                  : artifact_fail(scratch, &task->note);
}

enum err shelf_unpack(struct shelf_task *task)
{
    char path[SHELF_PATH_MAX];
    TRY(shelf_make_home(task, SHELF_UNPACKED));
    int fd = open(shelf_path(task, SHELF_PACKED, path), O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return artifact_fail(path, &task->note);
    }
    shelf_remove_tree(shelf_scratch(task, path));
    enum err err = shelf_fill(task, fd, path);
    (void)close(fd);
    if (err != ERR_OK) {
        shelf_remove_tree(path);
    }
    return err;
}

void shelf_remove(const struct shelf_task *task, enum shelf_form form)
{
    char path[SHELF_PATH_MAX];
    char scratch[SHELF_PATH_MAX];
    shelf_path(task, form, path);
    if (form != SHELF_UNPACKED) {
        (void)unlink(path);
        return;
    }
    shelf_remove_tree(shelf_scratch(task, scratch));
    /* Rename the directory before deleting it, so that a half-deleted tree never appears under the
     * final name. */
    if (rename(path, scratch) == 0 && shelf_sync(shelf_home(task->shelf, form, path), fsync)) {
        shelf_remove_tree(scratch);
    }
}

/* ---- opening --------------------------------------------------------------------------------- */

static enum err shelf_list(const struct shelf *shelf, enum shelf_form form, shelf_found_fn *found,
                           void *self, struct err_note *note)
{
    char home[SHELF_PATH_MAX];
    char path[SHELF_PATH_MAX + NAME_MAX + 1];
    DIR *dir = opendir(shelf_home(shelf, form, home));
    if (dir == NULL) {
        return errno == ENOENT ? ERR_OK : artifact_fail(home, note);
    }
    for (const struct dirent *entry = readdir(dir); entry != NULL; entry = readdir(dir)) {
        struct artifact_hash hash;
        struct stat seen;
        const char *end = strchrnul(entry->d_name, '.');
        if (!artifact_name_parse(bytes_of(entry->d_name, (size_t)(end - entry->d_name)), &hash) ||
            fstatat(dirfd(dir), entry->d_name, &seen, AT_SYMLINK_NOFOLLOW) != 0) {
            continue;
        }
        if (form == SHELF_LAYER) {
            /* A leftover counts too, because only a request to the spawner can remove it. */
            found(self, &hash, form, 0);
        } else if (*end == '\0' || strcmp(end, ".0.part") == 0) {
            found(self, &hash, *end == '\0' ? form : SHELF_PART, (uint64_t)seen.st_size);
        } else {
            (void)snprintf(path, sizeof(path), "%s/%s", home, entry->d_name);
            shelf_remove_tree(path);
        }
    }
    (void)closedir(dir);
    return ERR_OK;
}

enum err shelf_open(struct shelf *shelf, const char *data_dir, shelf_found_fn *found, void *self,
                    struct err_note *note)
{
    char root[PATH_MAX];
    if (realpath(data_dir, root) == NULL) {
        return artifact_fail(data_dir, note);
    }
    if (bytes_to_cstr(bytes_of_str(root), shelf->root, sizeof(shelf->root)) != ERR_OK) {
        return err_note_set(
            note, ERR_TOO_LARGE,
            "the data directory's absolute path is too long: the limit is %zu bytes",
            sizeof(shelf->root) - 1);
    }
    TRY(shelf_list(shelf, SHELF_PACKED, found, self, note));
    TRY(shelf_list(shelf, SHELF_LAYER, found, self, note));
    return shelf_list(shelf, SHELF_UNPACKED, found, self, note);
}
