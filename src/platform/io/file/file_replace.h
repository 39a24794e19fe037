/* Creates or replaces a small file as a whole. The functions block. */
#ifndef FILE_FILE_REPLACE_H
#define FILE_FILE_REPLACE_H

#include "bytes/bytes.h"
#include "err/err.h"

#include <sys/stat.h>

enum file_durability {
    /* The file and its directory are synced, so the contents survive a crash of the machine. */
    FILE_SYNCED,
    /* After a crash of the machine, the file may be old, empty or missing. */
    FILE_NOT_SYNCED
};

struct file_options {
    enum file_durability durability;
    mode_t mode; /* reduced by the umask */
    /* If not NULL, the file gets exactly these permissions instead of `mode`. If this process is
     * root, the file also gets this owner and group. */
    const struct stat *like;
};

/* The options of a synced file that only its owner can read. */
#define FILE_PRIVATE_SYNCED ((struct file_options){.durability = FILE_SYNCED, .mode = 0600})

/* Writes a temporary file beside `path` and renames it, so that a reader sees either the old or the
 * new contents. A symbolic link at `path` is replaced, not followed. A failure leaves no temporary
 * file. It sets errno, and returns the matching error with the note "cannot write PATH: CAUSE". The
 * temporary file of a killed process is removed by the next call for the same path. */
ERR_CHECKED enum err file_replace(const char *path, struct bytes contents,
                                  struct file_options options, struct err_note *note);
/* Like file_replace, but returns ERR_EXISTS if `path` exists. */
ERR_CHECKED enum err file_create(const char *path, struct bytes contents,
                                 struct file_options options, struct err_note *note);

#endif
