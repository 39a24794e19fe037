/* Records the anonymous volumes of containers, and the host names that go with them (ADR 0130).
 *
 * A FLEET_ANONYMOUS row is the set of directories of one instance, its holder.
 *   1. Before an instance starts, its node claims a vacant set for it, or creates a new set. A set
 *      is vacant once its holder is to be stopped.
 *   2. The leader detaches a vacant set when the service has enough instances without it.
 *   3. A detached set is never used again, and is deleted after FLEET_DETACHED_KEPT_MS. A
 *      stranded set is kept, because no command has warned of it, and its node may be away.
 *
 * Invariants:
 *   1. A set gets a new holder only after the previous holder has ended.
 *   2. A set with data is deleted only by a user, with its node, or after that time. */
#ifndef FLEET_FLEET_ANONYMOUS_H
#define FLEET_FLEET_ANONYMOUS_H

#include "fleet/fleet.h"
#include "manifest/manifest_volume.h"

enum {
    /* Limit (ms): The time for which an anonymous volume is kept after its instance has left it. */
    FLEET_DETACHED_KEPT_MS = 7 * 24 * 3600 * 1000,
    FLEET_ANONYMOUS_COMMAND_MAX = FLEET_ANONYMOUS_PATHS_MAX + 256
};

/* One volume of a set. */
struct fleet_anonymous_volume {
    struct bytes path; /* where the container sees the volume */
    uint64_t id;       /* with the service's name, it names the directory */
    size_t index;      /* position in the set's paths, counted from 1 */
    size_t end;        /* offset after the path's zero byte */
};

/* Advances `*volume`, which begins zeroed, to the set's next volume. Returns false at the end. */
bool fleet_anonymous_next(const struct fleet_anonymous_set *set,
                          struct fleet_anonymous_volume *volume);

/* True if `path` is `directory` or is below it. */
bool fleet_path_is_within(struct bytes path, struct bytes directory);
/* False for a directory such as /tmp, whose files a service can do without. */
bool fleet_path_has_data(struct bytes path);
/* True if fleet_path_has_data is true for any volume of the set. */
bool fleet_anonymous_has_data(const struct fleet_anonymous_set *set);

/* True if an instance stays with the data in its anonymous volumes, whatever happens to its node.
 * `count` is the service's desired number of instances. Exclusive and replicated services must fail
 * over instead, and a sidecar follows its service. */
static inline bool fleet_anonymous_pins_instance(const struct manifest *manifest, uint32_t count)
{
    return manifest->rollout.order == MANIFEST_STOP_FIRST && !manifest->exclusive &&
           manifest->sidecar_of.len == 0 && manifest->scale.max <= 1 && count <= 1;
}

/* True if an instance's successors find its data in named volumes, perhaps under its host name. */
static inline bool fleet_needs_lasting_host_name(const struct manifest *manifest)
{
    return manifest_is_container(manifest) && manifest->volumes.count > 0 &&
           manifest_stops_first(manifest);
}

static inline uint32_t fleet_anonymous_row_number(uint64_t id)
{
    return (uint32_t)id | 1;
}

/* Encodes a command that stores `row`, a new or changed set. The command is rejected with
 * ERR_CONFLICT unless the set's holder is still `previous`, which is 0 for a new set. */
ERR_CHECKED enum err fleet_anonymous_claim_encode(const struct fleet_row *row, uint32_t previous,
                                                  struct buf *to);
/* Encodes a command that deletes the volume `id` of a service. The command may be rejected with
 * ERR_NOT_FOUND or ERR_IN_USE. */
ERR_CHECKED enum err fleet_anonymous_remove_encode(struct bytes service, uint64_t id,
                                                   struct buf *to);

/* A part of the `keep` hook (machine_hooks.h): keeps the sets that the cluster has now, because a
 * snapshot does not contain their data. */
ERR_CHECKED enum err fleet_keep_anonymous_on_restore(struct apply *a);

#endif
