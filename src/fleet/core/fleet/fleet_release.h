/* Compares the contents of releases. */
#ifndef FLEET_FLEET_RELEASE_H
#define FLEET_FLEET_RELEASE_H

#include "fleet/fleet.h"

/* True for a manifest field that Flotilla sets itself, and whose change alone is no new release. */
bool fleet_release_is_hint(const struct shape_field *field);
/* True if the releases differ at most in hints, and in the environment's secrets and variables. */
bool fleet_releases_have_same_content(const struct fleet_release *a, const struct fleet_release *b);
/* Likewise, but `scale`, `preview` and `expires` may differ too. */
bool fleet_releases_run_same_program(const struct fleet_release *a, const struct fleet_release *b);
/* True if an instance of one release can keep running as an instance of the other: the releases
 * differ at most in hints, `scale`, `preview`, `expires` and the version of the password
 * that the key `password` names. Their hashes may be empty. */
bool fleet_releases_share_instances(const struct fleet_release *a, const struct fleet_release *b);
/* Returns the version of that password, or 0 if the release has none. */
uint32_t fleet_release_password_version(const struct fleet_release *release,
                                        const struct manifest *manifest);

#endif
