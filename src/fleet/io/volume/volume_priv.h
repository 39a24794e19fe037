/* Declares the internals of the volume module: walking, packing and unpacking directory trees. */
#ifndef VOLUME_VOLUME_PRIV_H
#define VOLUME_VOLUME_PRIV_H

#include "list/list.h"
#include "manifest/manifest.h"
#include "volume/volume.h"

#include <fcntl.h>
#include <sys/stat.h>

#define VOLUME_CONTENTS   "data"
#define VOLUME_COMPLETE   "complete"
#define VOLUME_DIR_FLAGS  (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
#define VOLUME_FILE_FLAGS (O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC)

enum {
    VOLUME_CONTAINER_IDS = 65536,
    VOLUME_SQLITE_JOURNAL_COUNT = 3,
    VOLUME_CHUNK_BYTES = 256 * 1024
};

static inline bool volume_is_container_uid_or_gid(uint32_t id)
{
    return id - (uint32_t)MANIFEST_CONTAINER_ID_BASE < VOLUME_CONTAINER_IDS;
}

static inline int volume_compare_times(struct timespec a, struct timespec b)
{
    return a.tv_sec != b.tv_sec ? (a.tv_sec > b.tv_sec) - (a.tv_sec < b.tv_sec)
                                : (a.tv_nsec > b.tv_nsec) - (a.tv_nsec < b.tv_nsec);
}

/* Waits for the flock(2) `lock` on a complete volume, and opens its directory and its contents. */
ERR_CHECKED enum err volume_open_locked(const char *path, int lock, int *ret_dir, int *ret_contents,
                                        struct err_note *note);
/* Sets `note` to "cannot ACTION SUBJECT: " and the text of errno. Returns the matching error. */
enum err volume_errno_error(struct err_note *note, const char *action, const char *subject);
/* Closes `fd` unless it is negative. Preserves errno. */
void volume_close_fd(int fd);

struct volume_tree_entry {
    int parent;
    const char *name;
    const char *path; /* relative to the top of the walk, starting with "./" */
    struct stat status;
};

struct volume_tree_visitor {
    /* A directory is visited before its contents. */
    enum err (*visit)(struct volume_tree_visitor *visitor, const struct volume_tree_entry *entry);
    struct err_note *note;
};

/* Visits everything below `dir`. Skips entries that disappear meanwhile. */
ERR_CHECKED enum err volume_walk_tree(int dir, struct volume_tree_visitor *visitor);
/* Changes the owner of everything below `dir`, and then of `dir` itself. */
ERR_CHECKED enum err volume_chown(int dir, uid_t uid, gid_t gid, struct err_note *note);

/* Fills `dir` as volume_seed_from_image does. It is, or is below, the contents in `parent`. The
 * file `mark` exists in `parent` while the copy is incomplete. */
ERR_CHECKED enum err volume_seed_directory(int parent, const char *mark, int dir, int image_dir,
                                           struct err_note *note);

/* ---- volume_pack.c --------------------------------------------------------------------------- */

struct volume_packer *volume_packer_new(int to, struct err_note *note);
void volume_packer_free(struct volume_packer *p);
/* Makes the packer write the length of each piece of the archive, as a u32, before that piece. */
void volume_packer_write_pieces(struct volume_packer *p);
/* Writes the whole archive of `dir`. */
ERR_CHECKED enum err volume_packer_add_tree(struct volume_packer *p, int dir);
/* Sends the member for the top directory at once. */
ERR_CHECKED enum err volume_packer_begin(struct volume_packer *p, int dir);
ERR_CHECKED enum err volume_packer_add(struct volume_packer *p,
                                       const struct volume_tree_entry *entry);
/* Adds the file `entry` with the contents of the file `copy`. */
ERR_CHECKED enum err volume_packer_add_copy(struct volume_packer *p, struct volume_tree_entry entry,
                                            int copy);
ERR_CHECKED enum err volume_packer_add_header(struct volume_packer *p,
                                              const struct volume_tree_entry *entry, uint8_t type,
                                              const char *target);
ERR_CHECKED enum err volume_packer_finish(struct volume_packer *p);

/* ---- volume_database.c and volume_sqlite.c --------------------------------------------------- */

/* The suffixes of the files that SQLite keeps beside a database. */
extern const char *const VOLUME_SQLITE_JOURNALS[VOLUME_SQLITE_JOURNAL_COUNT];

struct volume_database {
    const struct volume_database_system *system;
    const char *name; /* of the system */
    char *path;       /* the file of an SQLite database, or the directory of another one */
    bool is_sqlite;
    bool has_proof;
};

/* Initialize with zeros. */
struct volume_databases {
    struct volume_database *at;
    size_t count;
};

/* Notes the database that `entry` identifies, if any. Returns true for an SQLite database. */
bool volume_databases_add(struct volume_databases *found, const struct volume_tree_entry *entry);
void volume_databases_done(struct volume_databases *found);
bool volume_database_has_path(const struct volume_database *database, const char *path);
bool volume_databases_have_path(const struct volume_databases *found, const char *path);
/* Returns the database that the dump evidently replaces, or NULL if that is uncertain. */
const struct volume_database *volume_database_replaced_by(const struct volume_databases *found,
                                                          const char *dump_command);
bool volume_is_sqlite(int parent, const char *name);
/* Returns 0 unless `name` ends with one of VOLUME_SQLITE_JOURNALS. */
size_t volume_sqlite_journal_suffix_len(const char *name);
/* Returns a temporary file in the volume's directory with a consistent copy of the database.
 * Returns -1 if the database is corrupt or stays locked, or if the disk lacks space. */
int volume_copy_sqlite(const char *volume_path, const struct volume_tree_entry *entry);

#endif
