/* The supervisor's part in volumes (fleet_volume.h): it creates and deletes this node's directories
 * as the rows require, serves backups and restores, and gives instances their volumes. */
#ifndef SUPERVISOR_SUPERVISOR_VOLUME_H
#define SUPERVISOR_SUPERVISOR_VOLUME_H

#include "manifest/manifest_volume.h"
#include "supervisor/supervisor_priv.h"
#include "volume/volume.h"

void supervisor_volumes_open(struct supervisor *s);
/* Counts the jobs that still have to end in s->closing. */
void supervisor_volumes_close(struct supervisor *s);
/* Schedules a new read of the rows of volumes. */
void supervisor_reread_volumes(struct supervisor *s);

/* Decides whether this node keeps volumes in its data directory. Error: ERR_DENIED. */
ERR_CHECKED enum err supervisor_choose_volume_location(const struct supervisor *s,
                                                       bool *ret_in_data, struct err_note *note);

/* Memory for the volumes that supervised_volumes_fill_spec puts into a spec. */
struct volume_spec_buffers {
    struct shim_volume volumes[MANIFEST_VOLUMES_MAX];
    char directories[MANIFEST_VOLUMES_MAX][VOLUME_DIRECTORY_MAX];
    char variables[MANIFEST_VOLUMES_MAX][MANIFEST_NAME_MAX + 8];
    char account[MANIFEST_NAME_MAX + 8];
};

/* Adds the instance's volumes to `spec`. Returns ERR_INCOMPLETE, and says in `note` what the
 * instance is waiting for, unless the directories of all volumes are on this node. */
ERR_CHECKED enum err supervised_volumes_fill_spec(const struct supervised_instance *it,
                                                  struct volume_spec_buffers *texts,
                                                  struct shim_spec *spec, struct err_note *note);
/* Returns whether the instance's volumes are ready. If not, schedules another attempt. */
bool supervised_volumes_prepare(struct supervised_instance *it);
/* True if the instance is a server whose shim has found stray data (rollout_stray.h). */
bool supervised_has_stray_data(const struct supervised_instance *it);

#endif
