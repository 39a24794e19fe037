/* Converts an extracted layer into the form that overlayfs expects. The walk follows no link, and
 * no other process can reach the tree meanwhile. */
#include "file/file.h"
#include "layers/layers_priv.h"

#include <errno.h>
#include <fts.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#define WHITEOUT        ".wh."
#define WHITEOUT_OPAQUE ".wh..wh..opq"

static bool mark_directory_opaque(const char *dir)
{
    return lsetxattr(dir, LAYERS_OPAQUE_MARK, "y", 1, 0) == 0;
}

/* Replaces the whiteout file `name` in the working directory. A whiteout hides only what the lower
 * layers have, so an entry of this layer with the same name stays. */
static bool convert_whiteout(const char *name)
{
    const char *hidden = name + strlen(WHITEOUT);
    struct stat status;
    if (hidden[0] == '\0' || strcmp(hidden, ".") == 0 || strcmp(hidden, "..") == 0) {
        errno = EINVAL;
        return false;
    }
    if (unlink(name) != 0) {
        return false;
    }
    if (strcmp(name, WHITEOUT_OPAQUE) == 0) {
        return mark_directory_opaque(".");
    }
    if (lstat(hidden, &status) == 0) {
        return !S_ISDIR(status.st_mode) || mark_directory_opaque(hidden);
    }
    return mknod(hidden, S_IFCHR, 0) == 0;
}

/* Converts one entry, whose parent is the working directory. Returns false and sets errno on
 * failure. */
static bool convert_entry(int dir, const FTSENT *entry, struct writer *implied)
{
    const struct stat *status = entry->fts_statp;
    const char *name = entry->fts_accpath;
    if (entry->fts_info == FTS_DNR || entry->fts_info == FTS_ERR || entry->fts_info == FTS_NS) {
        errno = entry->fts_errno;
        return false;
    }
    if (entry->fts_info == FTS_DP || entry->fts_level == FTS_ROOTLEVEL) {
        return true;
    }
    if (!S_ISDIR(status->st_mode) && strncmp(name, WHITEOUT, strlen(WHITEOUT)) == 0) {
        return convert_whiteout(name);
    }
    if (S_ISREG(status->st_mode) && (status->st_mode & (S_IXUSR | S_IXGRP | S_IXOTH)) != 0 &&
        lgetxattr(name, LAYERS_CAPABILITY_ATTRIBUTE, NULL, 0) > 0) {
        return mknodat(dir, LAYERS_CAPABILITIES, S_IFREG | 0600, 0) == 0 || errno == EEXIST;
    }
    if (status->st_gid != LAYERS_IMPLIED_GROUP) {
        return true;
    }
    if (lchown(name, (uid_t)-1, MANIFEST_CONTAINER_ID_BASE) != 0) {
        return false;
    }
    if (!S_ISDIR(status->st_mode)) {
        return true;
    }
    write_raw(implied, bytes_of_str(entry->fts_path + sizeof(LAYERS_FILES)));
    write_u8(implied, 0);
    return lsetxattr(name, LAYERS_IMPLIED_MARK, "y", 1, 0) == 0;
}

static enum err convert_tree(int dir, struct writer *implied, struct err_note *note)
{
    char top[] = LAYERS_FILES;
    FTS *walk = fts_open((char *[]){top, NULL}, FTS_PHYSICAL, NULL);
    const FTSENT *entry = NULL;
    if (walk == NULL) {
        return layers_errno_error("cannot read the layer", note);
    }
    while ((entry = fts_read(walk)) != NULL && convert_entry(dir, entry, implied)) {
    }
    /* fts_read sets errno to 0 at the end of the walk */
    const enum err err = entry == NULL && errno == 0
                             ? ERR_OK
                             : layers_errno_error(entry != NULL ? entry->fts_name : "a path", note);
    (void)fts_close(walk);
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "cannot prepare the layer for overlayfs");
    }
    return ERR_OK;
}

enum err layers_convert_for_overlayfs(int dir, struct err_note *note)
{
    struct buf implied;
    buf_init(&implied, LAYERS_IMPLIED_BYTES_MAX);
    struct writer w = writer_of(&implied);
    enum err err =
        fchdir(dir) == 0 ? convert_tree(dir, &w, note) : layers_errno_error(LAYERS_DIR, note);
    if (err == ERR_OK && w.err != ERR_OK) {
        err =
            err_note_set(note, ERR_BAD_INPUT,
                         "the layer omits the entries of too many directories. Rebuild the image");
    }
    const int fd = openat(dir, LAYERS_IMPLIED, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (err == ERR_OK && (fd < 0 || file_write_fd(fd, buf_bytes(&implied)) != ERR_OK)) {
        err = layers_errno_error(LAYERS_IMPLIED, note);
    }
    layers_close_fd(fd);
    buf_done(&implied);
    return err;
}
