/* Applies the key `database` of a service file, which stands for the services of a recipe
 * (ADR 0208). See docs/guides/databases.md. */
#ifndef SERVICE_FILE_DOC_DATABASE_H
#define SERVICE_FILE_DOC_DATABASE_H

#include "doc/doc.h"

/* Replaces each entry of the mapping `services` that has the key `database` with the services of
 * its recipe, in which the entry's other keys are overrides. Each of those services has the entry's
 * name as its `database`. Returns ERR_BAD_INPUT or ERR_TOO_LARGE with a note. */
ERR_CHECKED enum err doc_database_expand(struct doc *services, struct arena *arena,
                                         struct err_note *note);

#endif
