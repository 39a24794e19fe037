/* Converts the names in a project's service file to cluster-wide names, before the file is stored
 * as a release. Converting the result again changes nothing. See docs/adr/0129-projects.md.
 *
 *   the service         keeps its name if that is free, and otherwise becomes PROJECT-NAME
 *   volumes             NAME becomes PROJECT-NAME, unless it is external or begins so already
 *   secrets             NAME without a slash becomes PROJECT/NAME, unless only NAME exists
 *   needs, sidecar_of   the name of a service of the project becomes its cluster-wide name */
#ifndef PROJECT_SCOPE_PROJECT_SCOPE_H
#define PROJECT_SCOPE_PROJECT_SCOPE_H

#include "fleet/fleet_project.h"

/* Replaces `*row`, a valid row of MANIFEST_SHAPE, and `*manifest`, which was loaded from it, with
 * converted copies in `arena`. Without a project, they stay unchanged. With `adopts`, the service
 * takes the place of a service that has its name and no project.
 *
 * Returns ERR_CONFLICT or ERR_BAD_INPUT with a note if the service would take something from
 * another project, or would lose a volume by the conversion. Other errors: ERR_FULL, ERR_CORRUPT,
 * ERR_IO. */
ERR_CHECKED enum err project_scope_apply(struct table_txn *txn, bool adopts, struct arena *arena,
                                         struct bytes *row, struct manifest *manifest,
                                         struct err_note *note);

#endif
