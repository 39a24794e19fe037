/* Private declarations of the volume_seed module. */
#ifndef VOLUME_SEED_VOLUME_SEED_PRIV_H
#define VOLUME_SEED_VOLUME_SEED_PRIV_H

#include "volume_seed/volume_seed.h"

enum {
    VOLUME_SEED_NAME_MAX = 2 * MANIFEST_NAME_MAX + 2
};

/* Writes the cluster-wide name of a service's volume to `dest`, and returns `dest`. */
const char *volume_seed_cluster_name(const struct manifest *manifest, struct bytes name,
                                     char dest[VOLUME_SEED_NAME_MAX]);
/* Chooses the node for the new volume `name`. `volumes` is the cluster's list of volumes. */
int volume_seed_choose_node(const struct volume_seed_file *file, const json_t *volumes,
                            const char *name, uint32_t *ret_node);

#endif
