/* Private declarations of the volume_seed module. */
#ifndef VOLUME_SEED_VOLUME_SEED_PRIV_H
#define VOLUME_SEED_VOLUME_SEED_PRIV_H

#include "volume_seed/volume_seed.h"

/* Chooses the node for the new volume `name`. `volumes` is the cluster's list of volumes. */
int volume_seed_choose_node(const struct volume_seed_file *file, const json_t *volumes,
                            const char *name, uint32_t *ret_node);

#endif
