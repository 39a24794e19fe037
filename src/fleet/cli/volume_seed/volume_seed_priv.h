/* Private declarations of the volume_seed module. */
#ifndef VOLUME_SEED_VOLUME_SEED_PRIV_H
#define VOLUME_SEED_VOLUME_SEED_PRIV_H

#include "volume_seed/volume_seed.h"

/* Chooses the node for the new volume `name`. `volumes` is the cluster's list of volumes. */
int volume_seed_choose_node(const struct volume_seed_file *file, const json_t *volumes,
                            const char *name, uint32_t *ret_node);

/* Returns a process, such as one of a Docker container, that has a writable mount of the directory
 * `path` or of a part of it which the caller does not have. Returns 0 if there is none. */
uint64_t volume_seed_find_mounting_process(const char *path);
/* Returns a number that changes when anything in the directory `path` changes. */
uint64_t volume_seed_fingerprint(char *path);

#endif
