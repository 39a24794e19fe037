/* Declares the internals of the volume module: walking, packing and unpacking directory trees. */
#ifndef VOLUME_VOLUME_PRIV_H
#define VOLUME_VOLUME_PRIV_H

#include "list/list.h"
#include "manifest/manifest.h"
#include "volume/volume.h"

#include <fcntl.h>
#include <sys/stat.h>

#define VOLUME_CONTENTS  "data"
#define VOLUME_COMPLETE  "complete"
#define VOLUME_DIR_FLAGS (O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)

enum {
    VOLUME_CONTAINER_IDS = 65536,
    VOLUME_CHUNK_BYTES = 256 * 1024
};

static inline bool volume_is_container_uid_or_gid(uint32_t id)
{
    return id - (uint32_t)MANIFEST_CONTAINER_ID_BASE < VOLUME_CONTAINER_IDS;
}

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

#endif
