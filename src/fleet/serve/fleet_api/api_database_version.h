/* Keeps a release from changing the major version of a database. */
#ifndef FLEET_API_API_DATABASE_VERSION_H
#define FLEET_API_API_DATABASE_VERSION_H

#include "artifact/artifact.h"
#include "fleet_api/api_fleet.h"

struct api_database_change {
    bool has_new_image; /* if false, there is nothing to check, and the other fields are unset */
    bool is_converted_by_recipe;     /* see database_upgrade.h */
    struct artifact_hash configs[2]; /* of the running image, and of the wanted one */
    char service[MANIFEST_NAME_MAX + 1];
    char volume[MANIFEST_NAME_MAX + 1];
};

/* Compares the manifest `wanted_row` with the running release. `*change` begins zeroed. */
ERR_CHECKED enum err api_database_find_change(struct table_txn *txn, struct bytes wanted_row,
                                              struct api_database_change *change);
/* Rejects the request, or else calls `proceed`, now or later. ?upgrade-database skips the check. */
void api_database_check_version(const struct web_ask *request,
                                const struct api_database_change *change,
                                void (*proceed)(void *context), void *context);

/* Returns ERR_CONFLICT with a note if a rival (manifest_database.h) of the release `row` is meant
 * to run. A dry run lacks `volume_group`, so it gets the benefit of the doubt. */
ERR_CHECKED enum err api_database_check_rivals(struct table_txn *txn, struct bytes row,
                                               bool is_dry_run, struct err_note *note);

#endif
