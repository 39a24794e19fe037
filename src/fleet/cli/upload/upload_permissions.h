/* Implements container.keep_permissions. An artifact has no owners and modes, so they travel as
 * entries of container.permissions. */
#ifndef UPLOAD_UPLOAD_PERMISSIONS_H
#define UPLOAD_UPLOAD_PERMISSIONS_H

#include "json_in/json_in.h"
#include "manifest/manifest.h"

/* Returns a new array of entries that give the files of `mounts` their owners and modes in `dir`.
 * A file gets no entry if it inherits them from its directory. Unreadable files are skipped, since
 * packing reports them. */
json_t *upload_list_permissions(const char *dir, const struct shape_list *mounts);

#endif
