/* Declares the check that follows the conversion of a service file's names. */
#ifndef PROJECT_SCOPE_PROJECT_SCOPE_PRIV_H
#define PROJECT_SCOPE_PROJECT_SCOPE_PRIV_H

#include "project_scope/project_scope.h"

/* Compares a converted manifest with the deployed services. `written` is the manifest before the
 * conversion. Returns ERR_CONFLICT with a note. */
ERR_CHECKED enum err project_scope_check_conflicts(struct table_txn *txn,
                                                   const struct manifest *written,
                                                   const struct manifest *converted,
                                                   struct err_note *note);

#endif
