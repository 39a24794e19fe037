/* Copies a volume for a backup while its services run, and adds such a copy to a volume into which
 * a dump has been loaded. All calls block, and need a process with one thread. */
#ifndef VOLUME_VOLUME_LIVE_H
#define VOLUME_VOLUME_LIVE_H

#include "err/err.h"

/* The first byte of a request to volume_copy_live. It says what the rest of the request is. */
enum volume_live_request {
    VOLUME_LIVE_ALL = 'a',    /* nothing: the volume has no dump */
    VOLUME_LIVE_COVERS = 'c', /* the paths to leave out, each followed by a newline */
    VOLUME_LIVE_DUMP = 'd'    /* the dump's command; the database that it replaces is left out */
};

/* The types of the archive's members that are not files. They have no content. Their name is a path
 * in the volume, and their link target is the name of a database system. */
enum volume_live_remark {
    VOLUME_REMARK_SQLITE = 'Q',   /* the file is a consistent copy of an SQLite database */
    VOLUME_REMARK_UNSAFE = 'U',   /* the archive has database files that may have been changing */
    VOLUME_REMARK_LEFT_OUT = 'O', /* the dump replaces this database */
    VOLUME_REMARK_BOUNDARY = 'B'  /* the members before and after it change independently */
};

/* Reads a request from `socket` to its end, and responds with a tar archive with remarks. */
ERR_CHECKED enum err volume_copy_live(const char *path, int socket, struct err_note *note);
/* Unpacks an untrusted archive into an existing volume, after waiting until nothing uses that. The
 * volume's databases stay as they are, and so do its other files unless `replaces` is set. */
ERR_CHECKED enum err volume_merge(const char *path, int from, bool replaces, struct err_note *note);

#endif
