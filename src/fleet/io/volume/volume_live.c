/* Implements volume_live.h.
 *
 * A backup tool stores only the pieces of the archive that differ from the previous one, and a
 * piece has many small files. The order of the members therefore keeps what is new in one place:
 *
 *   1. small files, by the time of their last change, so that new ones are at the end
 *   2. large files, each between two boundaries, so that its pieces do not depend on its neighbors
 *   3. directories and small SQLite databases, which change often */
#include "volume/volume_live.h"

#include "archive/tar_reader.h"
#include "crc/crc32c.h"
#include "file/file.h"
#include "mem/mem.h"
#include "volume/volume_priv.h"
#include "volume/volume_unpack.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/file.h>
#include <unistd.h>

enum {
    REQUEST_BYTES_MAX = 64 * 1024,
    LARGE_FILE_BYTES = 4 * 1024 * 1024,
    LARGE_SQLITE_BYTES = 256 * 1024,
    /* The mean distance of boundaries between small files, which bounds the cost of a deletion. */
    GROUP_BYTES = 2 * 1024 * 1024
};

enum section {
    SECTION_SMALL,
    SECTION_LARGE,
    SECTION_LAST
};

struct listed_entry {
    char *path;
    struct timespec changed;
    uint64_t bytes;
    mode_t type;
    enum section section;
    bool is_sqlite;
};

struct live_copy {
    struct volume_tree_visitor walk;
    const char *path;
    int contents;
    struct buf request;
    struct buf entries; /* of struct listed_entry */
    uint64_t bytes;
    struct volume_databases databases;
    struct volume_packer *packer;
};

/* ---- listing --------------------------------------------------------------------------------- */

static bool is_covered(const struct live_copy *c, const char *path)
{
    const struct bytes relative = bytes_of_str(path + strlen("./"));
    struct bytes rest = bytes_from(buf_bytes(&c->request), 1);
    while (c->request.data[0] == VOLUME_LIVE_COVERS && bytes_find(rest, '\n') < rest.len) {
        const struct bytes covered = bytes_of(rest.data, bytes_find(rest, '\n'));
        const size_t extra = relative.len - covered.len;
        if (bytes_has_prefix(relative, covered) &&
            (extra == 0 || relative.data[covered.len] == '/' ||
             extra == volume_sqlite_journal_suffix_len(path))) {
            return true;
        }
        rest = bytes_from(rest, covered.len + 1);
    }
    return false;
}

static bool is_sqlite_journal(const struct volume_tree_entry *entry)
{
    char database[NAME_MAX + 1];
    const size_t suffix_len = volume_sqlite_journal_suffix_len(entry->name);
    (void)snprintf(database, sizeof(database), "%.*s", (int)(strlen(entry->name) - suffix_len),
                   entry->name);
    return suffix_len > 0 && S_ISREG(entry->status.st_mode) &&
           volume_is_sqlite(entry->parent, database);
}

static enum err list_entry(struct volume_tree_visitor *walk, const struct volume_tree_entry *entry)
{
    struct live_copy *c = CONTAINER_OF(walk, struct live_copy, walk);
    if (is_covered(c, entry->path) || is_sqlite_journal(entry)) {
        return ERR_OK;
    }
    struct listed_entry listed = {.path = mem_strdup(entry->path),
                                  .changed = entry->status.st_ctim,
                                  .type = entry->status.st_mode & S_IFMT,
                                  .is_sqlite = volume_databases_add(&c->databases, entry)};
    listed.bytes = S_ISREG(listed.type) ? (uint64_t)entry->status.st_size : 0;
    if (listed.bytes >= (listed.is_sqlite ? LARGE_SQLITE_BYTES : LARGE_FILE_BYTES)) {
        listed.section = SECTION_LARGE;
    } else if (listed.is_sqlite || S_ISDIR(listed.type)) {
        listed.section = SECTION_LAST;
    }
    c->bytes += listed.bytes + TAR_BLOCK;
    CHECK_OK(buf_append(&c->entries, bytes_of(&listed, sizeof(listed))));
    return ERR_OK;
}

static int compare_entries(const void *left, const void *right)
{
    const struct listed_entry *a = left;
    const struct listed_entry *b = right;
    if (a->section != b->section) {
        return a->section < b->section ? -1 : 1;
    }
    const int order =
        a->section == SECTION_SMALL ? volume_compare_times(a->changed, b->changed) : 0;
    return order != 0 ? order : strcmp(a->path, b->path);
}

/* ---- packing --------------------------------------------------------------------------------- */

static enum err remark(struct live_copy *c, enum volume_live_remark type, const char *path,
                       const char *system)
{
    return volume_packer_add_header(c->packer, &(struct volume_tree_entry){.path = path},
                                    (uint8_t)type, system);
}

/* Opens the directory that contains `path`, without following a symbolic link. */
static int open_parent(int contents, const char *path)
{
    char name[NAME_MAX + 1];
    int at = openat(contents, ".", VOLUME_DIR_FLAGS);
    path += strlen("./");
    for (size_t len = 0; at >= 0 && path[len = strcspn(path, "/")] != '\0'; path += len + 1) {
        (void)snprintf(name, sizeof(name), "%.*s", (int)len, path);
        const int below = openat(at, name, VOLUME_DIR_FLAGS);
        volume_close_fd(at);
        at = below;
    }
    return at;
}

/* If SQLite cannot copy the database, its files are still better than nothing. */
static enum err pack_sqlite(struct live_copy *c, const struct volume_tree_entry *entry)
{
    const int copy = volume_copy_sqlite(c->path, entry);
    if (copy >= 0) {
        const enum err err = volume_packer_add_copy(c->packer, *entry, copy);
        volume_close_fd(copy);
        return err != ERR_OK ? err : remark(c, VOLUME_REMARK_SQLITE, entry->path, "SQLite");
    }
    TRY(volume_packer_add(c->packer, entry));
    for (size_t i = 0; i < VOLUME_SQLITE_JOURNAL_COUNT; i++) {
        char path[PATH_MAX + NAME_MAX];
        (void)snprintf(path, sizeof(path), "%s%s", entry->path, VOLUME_SQLITE_JOURNALS[i]);
        struct volume_tree_entry journal = {entry->parent, strrchr(path, '/') + 1, path, {0}};
        if (fstatat(journal.parent, journal.name, &journal.status, AT_SYMLINK_NOFOLLOW) == 0) {
            TRY(volume_packer_add(c->packer, &journal));
        }
    }
    return remark(c, VOLUME_REMARK_UNSAFE, entry->path, "SQLite");
}

/* Skips an entry that is gone, or that has been replaced by one of another type. */
static enum err pack_listed(struct live_copy *c, const struct listed_entry *listed)
{
    struct volume_tree_entry entry = {
        open_parent(c->contents, listed->path), strrchr(listed->path, '/') + 1, listed->path, {0}};
    enum err err = ERR_OK;
    if (entry.parent < 0 ||
        fstatat(entry.parent, entry.name, &entry.status, AT_SYMLINK_NOFOLLOW) != 0) {
        if (errno != ENOENT && errno != ENOTDIR && errno != ELOOP) {
            err = volume_errno_error(c->walk.note, "read", listed->path);
        }
    } else if ((entry.status.st_mode & S_IFMT) == listed->type) {
        err = listed->is_sqlite ? pack_sqlite(c, &entry) : volume_packer_add(c->packer, &entry);
    }
    volume_close_fd(entry.parent);
    return err;
}

static bool begins_group(const struct listed_entry *listed, const struct listed_entry *previous)
{
    return previous == NULL || previous->section != listed->section ||
           listed->section == SECTION_LARGE ||
           crc32c(0, listed->path, strlen(listed->path)) % GROUP_BYTES < listed->bytes + TAR_BLOCK;
}

static enum err pack_entries(struct live_copy *c, struct listed_entry *entries, size_t count)
{
    const char *request = (const char *)c->request.data;
    const struct volume_database *replaced =
        request[0] == VOLUME_LIVE_DUMP ? volume_database_replaced_by(&c->databases, request + 1)
                                       : NULL;
    const struct listed_entry *previous = NULL;
    for (size_t i = 0; i < c->databases.count; i++) {
        const struct volume_database *database = &c->databases.at[i];
        if (replaced != NULL || !database->is_sqlite) {
            TRY(remark(c, replaced != NULL ? VOLUME_REMARK_LEFT_OUT : VOLUME_REMARK_UNSAFE,
                       database->path, database->name));
        }
    }
    if (count > 0) {
        qsort(entries, count, sizeof(*entries), compare_entries);
    }
    for (size_t i = 0; i < count; i++) {
        if (replaced != NULL && volume_database_has_path(replaced, entries[i].path)) {
            continue;
        }
        if (c->bytes >= GROUP_BYTES && begins_group(&entries[i], previous)) {
            TRY(remark(c, VOLUME_REMARK_BOUNDARY, ".", ""));
        }
        TRY(pack_listed(c, &entries[i]));
        previous = &entries[i];
    }
    return volume_packer_finish(c->packer);
}

static enum err list_and_pack(struct live_copy *c, int socket)
{
    TRY(file_read_fd(socket, &c->request, c->walk.note));
    TRY(buf_append(&c->request, bytes_of("\0", 2)));
    TRY(volume_packer_begin(c->packer, c->contents));
    TRY(volume_walk_tree(c->contents, &c->walk));
    return pack_entries(c, (void *)c->entries.data, c->entries.len / sizeof(struct listed_entry));
}

enum err volume_copy_live(const char *path, int socket, struct err_note *note)
{
    struct live_copy c = {.walk = {list_entry, note}, .path = path};
    int dir = -1;
    TRY(volume_open_locked(path, LOCK_SH, &dir, &c.contents, note));
    c.packer = volume_packer_new(socket, note);
    buf_init(&c.request, REQUEST_BYTES_MAX);
    buf_init(&c.entries, SIZE_MAX);
    const enum err err = list_and_pack(&c, socket);
    const struct listed_entry *entries = (void *)c.entries.data;
    for (size_t i = 0; i < c.entries.len / sizeof(*entries); i++) {
        mem_free(entries[i].path);
    }
    buf_done(&c.entries);
    buf_done(&c.request);
    volume_databases_done(&c.databases);
    volume_packer_free(c.packer);
    volume_close_fd(c.contents);
    volume_close_fd(dir);
    return err;
}

/* ---- merging --------------------------------------------------------------------------------- */

struct merge {
    struct volume_tree_visitor walk;
    struct volume_unpack_filter filter;
    struct volume_databases databases;
    int contents;
    bool replaces;
};

static enum err find_databases(struct volume_tree_visitor *walk,
                               const struct volume_tree_entry *entry)
{
    (void)volume_databases_add(&CONTAINER_OF(walk, struct merge, walk)->databases, entry);
    return ERR_OK;
}

static bool is_kept(struct volume_unpack_filter *filter, const struct tar_header *member)
{
    const struct merge *m = CONTAINER_OF(filter, struct merge, filter);
    char path[PATH_MAX + 2] = "./";
    struct stat status;
    (void)snprintf(path + 2, sizeof(path) - 2, "%.*s", BYTES_PRINT(member->name));
    if (!tar_confine_path(path + 2, SIZE_MAX)) {
        return false; /* the unpacker rejects the member */
    }
    if (volume_databases_have_path(&m->databases, path)) {
        return true;
    }
    const int parent = open_parent(m->contents, path);
    const bool exists =
        parent >= 0 && fstatat(parent, strrchr(path, '/') + 1, &status, AT_SYMLINK_NOFOLLOW) == 0;
    volume_close_fd(parent);
    return exists && (S_ISDIR(status.st_mode) != (member->type == TAR_DIRECTORY) ||
                      (!S_ISDIR(status.st_mode) && !m->replaces));
}

enum err volume_merge(const char *path, int from, bool replaces, struct err_note *note)
{
    struct merge m = {.walk = {find_databases, note}, .filter = {is_kept}, .replaces = replaces};
    int dir = -1;
    TRY(volume_open_locked(path, LOCK_EX, &dir, &m.contents, note));
    enum err err = volume_walk_tree(m.contents, &m.walk);
    if (err == ERR_OK) {
        err = volume_unpack_filtered(m.contents, from, &m.filter, note);
    }
    if (err == ERR_OK && syncfs(dir) != 0) {
        err = volume_errno_error(note, "sync", path);
    }
    volume_databases_done(&m.databases);
    volume_close_fd(m.contents);
    volume_close_fd(dir);
    return err;
}
