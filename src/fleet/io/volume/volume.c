/* Locates, creates, removes, backs up and restores the directories of volumes. See volume.h. */
#include "volume/volume.h"

#include "file_tree/file_tree.h"
#include "volume/volume_priv.h"
#include "volume/volume_unpack.h"

#include <errno.h>
#include <inttypes.h>
#include <libgen.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

#define ROOT_VOLUMES_DIR "/var/lib/flotilla-services/volumes"

struct bytes volume_directory_name(struct bytes name, uint64_t id, char dest[VOLUME_DIRECTORY_MAX])
{
    (void)snprintf(dest, VOLUME_DIRECTORY_MAX, "%.*s-%016" PRIx64, BYTES_PRINT(name), id);
    return bytes_of_str(dest);
}

uint64_t volume_directory_id(struct bytes name, struct bytes directory)
{
    char text[VOLUME_DIRECTORY_MAX];
    if (directory.len <= name.len || bytes_to_cstr(directory, text, sizeof(text)) != ERR_OK) {
        return 0;
    }
    const uint64_t id = strtoull(text + name.len + 1, NULL, 16);
    return bytes_eq(directory, volume_directory_name(name, id, text)) ? id : 0;
}

enum err volume_resolve_path(uid_t owner, const char *data_dir, struct bytes directory,
                             char dest[PATH_MAX], struct err_note *note)
{
    char name[VOLUME_DIRECTORY_MAX];
    if (directory.len == 0 || bytes_to_cstr(directory, name, sizeof(name)) != ERR_OK ||
        strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-") != directory.len) {
        return err_note_set(note, ERR_BAD_INPUT, "invalid name of a volume's directory");
    }
    if (data_dir == NULL) {
        (void)snprintf(dest, PATH_MAX, ROOT_VOLUMES_DIR "/%u/%s", owner, name);
        return ERR_OK;
    }
    if (geteuid() != owner) {
        return err_note_set(note, ERR_DENIED, "root does not use volumes in the data directory");
    }
    if (realpath(data_dir, dest) == NULL) {
        return volume_errno_error(note, "find", data_dir);
    }
    const size_t len = strlen(dest);
    return (size_t)snprintf(dest + len, PATH_MAX - len, "/volumes/%s", name) < PATH_MAX - len
               ? ERR_OK
               : err_note_set(note, ERR_BAD_INPUT, "the data directory's path is too long");
}

enum err volume_check_complete(const char *path, struct err_note *note)
{
    int dir = open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
    /* The server's user can see the directory, but only root can look into it. */
    const bool ok = dir >= 0 && (faccessat(dir, VOLUME_COMPLETE, F_OK, 0) != 0
                                     ? errno == EACCES
                                     : faccessat(dir, VOLUME_CONTENTS, F_OK, 0) == 0);
    volume_close_fd(dir);
    return ok ? ERR_OK
              : err_note_set(note, ERR_NOT_FOUND,
                             "the directory %s is missing or incomplete: put it back, or use "
                             "`flotilla volume restore`",
                             path);
}

/* Creates the directory unless it exists. A new directory's name is synced. */
static bool create_parent_directory(const char *path)
{
    if (mkdir(path, 0711) != 0) {
        return errno == EEXIST;
    }
    int dir = open(path, VOLUME_DIR_FLAGS);
    int above = openat(dir, "..", VOLUME_DIR_FLAGS);
    const bool ok = above >= 0 && fsync(above) == 0;
    volume_close_fd(above);
    volume_close_fd(dir);
    return ok;
}

/* Creates the empty directory `path` and up to two of its parents. Returns it locked, or -1. */
static int create_locked_directory(const char *path)
{
    char parent[PATH_MAX];
    for (int up = 2; up > 0; up--) {
        (void)snprintf(parent, sizeof(parent), "%s", path);
        if (!create_parent_directory(up == 2 ? dirname(dirname(parent)) : dirname(parent))) {
            return -1;
        }
    }
    int dir = mkdir(path, 0700) == 0 ? open(path, VOLUME_DIR_FLAGS) : -1;
    (void)flock(dir, LOCK_EX);
    return dir;
}

static enum err mark_complete(int dir, const char *path, struct err_note *note)
{
    int mark = openat(dir, VOLUME_COMPLETE, O_RDONLY | O_CREAT | O_CLOEXEC, 0600);
    int parent = openat(dir, "..", VOLUME_DIR_FLAGS);
    const bool ok = mark >= 0 && fsync(mark) == 0 && fsync(dir) == 0 && fsync(parent) == 0;
    volume_close_fd(parent);
    volume_close_fd(mark);
    return ok ? ERR_OK : volume_errno_error(note, "sync", path);
}

static enum err remove_locked_volume(int dir, const char *path, struct err_note *note)
{
    (void)unlinkat(dir, VOLUME_COMPLETE, 0);
    return file_tree_remove(path, note);
}

/* Creates the directory, with the contents of the archive `from` unless that is -1. */
static enum err make_volume(const char *path, int from, struct err_note *note)
{
    int dir = create_locked_directory(path);
    if (dir < 0) {
        return volume_errno_error(note, "create", path);
    }
    int contents = mkdirat(dir, VOLUME_CONTENTS, 0700) == 0
                       ? openat(dir, VOLUME_CONTENTS, VOLUME_DIR_FLAGS)
                       : -1;
    enum err err = contents < 0 ? volume_errno_error(note, "create", path)
                   : from >= 0  ? volume_unpack(contents, from, note)
                                : ERR_OK;
    if (err == ERR_OK && (from >= 0 ? syncfs(dir) : fsync(contents)) != 0) {
        err = volume_errno_error(note, "sync", path);
    }
    if (err == ERR_OK) {
        err = mark_complete(dir, path, note);
    }
    if (err != ERR_OK) {
        (void)remove_locked_volume(dir, path, NULL);
    }
    volume_close_fd(contents);
    volume_close_fd(dir);
    return err;
}

enum err volume_create(const char *path, struct err_note *note)
{
    return make_volume(path, -1, note);
}

enum err volume_restore(const char *path, int from, struct err_note *note)
{
    return make_volume(path, from, note);
}

enum err volume_remove(const char *path, struct err_note *note)
{
    int dir = open(path, VOLUME_DIR_FLAGS);
    if (dir < 0) {
        return errno == ENOENT ? ERR_OK : volume_errno_error(note, "open", path);
    }
    enum err err = flock(dir, LOCK_EX | LOCK_NB) == 0
                       ? remove_locked_volume(dir, path, note)
                       : err_note_set(note, ERR_IN_USE, "%s is still in use", path);
    volume_close_fd(dir);
    return err;
}

enum err volume_open_locked(const char *path, int lock, int *ret_dir, int *ret_contents,
                            struct err_note *note)
{
    const int dir = open(path, VOLUME_DIR_FLAGS);
    (void)flock(dir, lock);
    enum err err = volume_check_complete(path, note);
    const int contents = err == ERR_OK ? openat(dir, VOLUME_CONTENTS, VOLUME_DIR_FLAGS) : -1;
    if (contents < 0) {
        volume_close_fd(dir);
        return err != ERR_OK ? err : volume_errno_error(note, "open", path);
    }
    *ret_dir = dir;
    *ret_contents = contents;
    return ERR_OK;
}

enum err volume_backup(const char *path, int to, struct err_note *note)
{
    int dir = -1;
    int contents = -1;
    TRY(volume_open_locked(path, LOCK_SH, &dir, &contents, note));
    const enum err err = volume_pack(contents, to, note);
    volume_close_fd(contents);
    volume_close_fd(dir);
    return err;
}
