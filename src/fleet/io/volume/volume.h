/* Manages the directories of volumes on one machine (ADR 0069). All calls block.
 *
 *   /var/lib/flotilla-services/volumes/UID/   with root; UID is the server's user
 *   DATA/volumes/                             otherwise
 *     NAME-ID/                                locked shared by each user, exclusively for changes
 *       data/                                 the contents
 *       complete                              written last; locked while an instance is set up
 *       unused                                no client has connected to the volume's database
 *       writer.SERVICE                        locked by the service's instance
 *
 * Invariants:
 *   1. Only volume_create and volume_restore create a directory, and neither replaces one.
 *   2. No symbolic link below data/ is followed out of data/, since services and archives
 *      control those.
 *   3. Root uses DATA/volumes only if the server itself runs as root. */
#ifndef VOLUME_VOLUME_H
#define VOLUME_VOLUME_H

#include "bytes/bytes.h"

#include <limits.h>
#include <sys/types.h>

enum {
    VOLUME_SPARED_BYTES = 64 * 1024 * 1024, /* a restore leaves this much of the disk free */
    VOLUME_ID_SUFFIX_BYTES = 17,            /* the "-ID" at the end of a directory's name */
    VOLUME_DIRECTORY_MAX = 81               /* size of "NAME-ID", including the terminating zero */
};

/* Writes the name of a volume's directory to `dest`, and returns it. */
struct bytes volume_directory_name(struct bytes name, uint64_t id, char dest[VOLUME_DIRECTORY_MAX]);
/* Returns the ID in `directory`, or 0 if that is not a directory of the volume `name`. */
uint64_t volume_directory_id(struct bytes name, struct bytes directory);

/* Writes the absolute path of `directory` to `dest`. `owner` is the server's user. `data_dir` is
 * NULL if the volume is outside the data directory. Errors: ERR_BAD_INPUT, ERR_DENIED. */
ERR_CHECKED enum err volume_resolve_path(uid_t owner, const char *data_dir, struct bytes directory,
                                         char dest[PATH_MAX], struct err_note *note);

/* In the following calls, `path` is a result of volume_resolve_path, and `note` explains any
 * error. */

/* Returns ERR_NOT_FOUND unless the directory exists and is complete. */
ERR_CHECKED enum err volume_check_complete(const char *path, struct err_note *note);
ERR_CHECKED enum err volume_create(const char *path, struct err_note *note);
/* Succeeds if the directory does not exist. Returns ERR_IN_USE if a process still uses it. */
ERR_CHECKED enum err volume_remove(const char *path, struct err_note *note);
/* Writes the contents as a tar archive. Only a complete archive has the end marker. */
ERR_CHECKED enum err volume_backup(const char *path, int to, struct err_note *note);
/* Creates the directory from an untrusted tar archive, and syncs it. Leaves nothing on failure. */
ERR_CHECKED enum err volume_restore(const char *path, int from, struct err_note *note);

/* Writes any directory as an archive for volume_restore. The archive has the user and group IDs
 * that a container sees, so other tools can use it. */
ERR_CHECKED enum err volume_pack(int dir, int to, struct err_note *note);

struct volume_owner_options {
    uid_t uid;
    gid_t gid;
    bool is_container;   /* true to ignore `uid` and `gid` */
    struct bytes writer; /* a service that may use the volume only once at a time; may be empty */
};

/* An instance's use of a volume. The descriptors are close-on-exec. */
struct volume_attachment {
    char *path; /* path of the contents; NULL if nothing is held */
    int dir;    /* descriptor of the contents */
    int use_lock;
    int writer_lock;
};

/* Locks the volume for an instance, and gives the contents to a process's user if they belong to
 * another user. Errors: ERR_NOT_FOUND, ERR_IN_USE and system errors. */
ERR_CHECKED enum err volume_attach(const char *path, const struct volume_owner_options *user,
                                   struct volume_attachment *ret_attachment, struct err_note *note);
/* Makes a further attachment for the instance that has `first`, whose locks it relies on. */
ERR_CHECKED enum err volume_attach_again(const struct volume_attachment *first,
                                         struct volume_attachment *ret_attachment,
                                         struct err_note *note);
/* A volume is unused from when a database starts on it while it is empty, until the database's
 * first client. A restore or a move makes a new directory, which does not count as unused. */
void volume_mark_unused_if_empty(const struct volume_attachment *attachment);
void volume_mark_used(const struct volume_attachment *attachment);
bool volume_is_unused(const struct volume_attachment *attachment);
void volume_detach(struct volume_attachment *attachment);
/* Prepares the attached `contents` for a container. As in Docker, an empty volume gets the owner,
 * mode and files of `image_dir`, which is -1 if the image has no such directory. Needs root, and a
 * process with one thread. */
ERR_CHECKED enum err volume_seed_from_image(const char *contents, int image_dir,
                                            struct err_note *note);
/* True if the attached volume is empty and belongs to the root of containers. */
bool volume_is_unclaimed(const struct volume_attachment *attachment);
/* Gives all of the attached `contents` to this user, unless the user has the directory. Needs
 * root. */
ERR_CHECKED enum err volume_change_owner(const struct volume_attachment *attachment, uid_t uid,
                                         gid_t gid, struct err_note *note);
/* Opens a directory or file in the attached `contents` with O_PATH, for a container. A missing
 * directory is created, and an empty one is filled as by volume_seed_from_image. Returns ERR_DENIED
 * if a symbolic link leads out of the volume. */
ERR_CHECKED enum err volume_open_subpath(const char *contents, struct bytes subpath, int image_dir,
                                         int *ret_fd, struct err_note *note);

#endif
