/* Looks up job.timezone in this machine's time zone database when a service file is deployed.
 *
 * The zone's rules become part of the release, so every leader computes the same schedule without
 * reading a file (ADR 0072). */
#ifndef ZONEINFO_ZONEINFO_H
#define ZONEINFO_ZONEINFO_H

#include "err/err.h"
#include "manifest/manifest.h"

/* Sets `timezone_rules` in a loaded manifest and in its encoded `fields`, replacing any rules that
 * they have. The results are allocated in `arena`. Blocks while it reads one small file. Returns
 * ERR_BAD_INPUT with a note if the zone is unknown, or ERR_FULL. */
ERR_CHECKED enum err zoneinfo_add_rules_to_manifest(struct manifest *manifest, struct bytes *fields,
                                                    struct arena *arena, struct err_note *note);

#endif
