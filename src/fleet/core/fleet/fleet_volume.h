/* Records on which node, and in which directory, each volume is (ADR 0069).
 *
 *   1. A plan that starts an instance pins its new volumes to the instance's node.
 *   2. That node creates the directory and records its ID (CREATED). Only then the instance starts.
 *   3. A restore or a move fills a second directory (BEGIN) and switches to it (COMMIT). A
 *      service that lists the volume in `backup.staged` runs on that second directory.
 *   4. A directory that is no longer needed gets a FLEET_DISCARD row, until its node has deleted it
 *      (DELETED).
 *   5. From feature level 5, a restore switches all its volumes with one command (SWITCH). That
 *      command and RETIRE give each replaced directory a FLEET_KEPT row, and a later SWITCH can go
 *      back to such a directory. Its node ends the row after some days or on a full disk (EXPIRE).
 *
 * Invariants:
 *   1. A volume loses its directory only while no instance can use it.
 *   2. COMMIT and SWITCH fail if an instance has been given the volume's own directory since BEGIN.
 *   3. A name keeps its owner while it has a volume or a kept directory. */
#ifndef FLEET_FLEET_VOLUME_H
#define FLEET_FLEET_VOLUME_H

#include "fleet/fleet.h"
#include "manifest/manifest_volume.h"

enum {
    FLEET_VOLUME_COMMAND_MAX = 2 * MANIFEST_NAME_MAX + 32,
    /* Limit (count): The volumes that one restore switches. */
    FLEET_SWITCHED_VOLUMES_MAX = 1024,
    FLEET_KEPT_MS = 7 * 24 * 3600 * 1000
};

enum fleet_volume_operation {
    FLEET_VOLUME_CREATED,
    FLEET_VOLUME_BEGIN, /* creates the volume if it does not exist; cancels an earlier BEGIN */
    FLEET_VOLUME_COMMIT,
    FLEET_VOLUME_ABORT,
    FLEET_VOLUME_REMOVE, /* ignores `directory` */
    FLEET_VOLUME_DELETED
};

/* The operations of a VOLUMES command. All but SWITCH have exactly one entry. */
enum fleet_volumes_operation {
    FLEET_VOLUMES_SWITCH, /* to directories of BEGIN or to kept ones; changes all volumes or none */
    FLEET_VOLUMES_RETIRE, /* removes the volume, and keeps its directory; ignores `directory` */
    FLEET_VOLUMES_PURGE,  /* removes the volume and its kept directories; ignores `directory` */
    FLEET_VOLUMES_EXPIRE  /* discards a kept directory, and those that were kept together with it */
};

/* True if an instance with this role and `task` gets the real volumes of its manifest. Tests
 * and scratch copies do not. The release command does, which is a FLEET_GATE whose `task` is not
 * 0. */
static inline bool fleet_role_uses_real_volumes(const struct manifest *manifest, uint32_t role,
                                                uint32_t task)
{
    return manifest->volumes.count > 0 && !manifest->backup.scratch &&
           (role != FLEET_GATE || task != 0) && role != FLEET_SMOKE;
}

/* Returns the directory that an instance gets for the volume `name`. Its node is 0 if there is
 * none. */
static inline struct fleet_volume_directory
fleet_volume_directory_for(const struct manifest *manifest, struct bytes name,
                           const struct fleet_volume *volume)
{
    return manifest_is_volume_staged(manifest, name) ? volume->next : volume->home;
}

/* Encodes a VOLUME command. The command may be rejected with ERR_BAD_INPUT, ERR_NOT_FOUND,
 * ERR_IN_USE or ERR_CONFLICT. Append a blob with the project for VOLUME_OF_PROJECT. */
ERR_CHECKED enum err fleet_volume_encode(enum fleet_volume_operation operation, struct bytes name,
                                         struct fleet_volume_directory directory, struct buf *to);
/* Adds an entry to a VOLUMES command, and starts that command if `to` is empty. The command may be
 * rejected like a VOLUME command. */
ERR_CHECKED enum err fleet_volumes_encode(enum fleet_volumes_operation operation, struct bytes name,
                                          struct fleet_volume_directory directory, struct buf *to);
/* Appends to a section of a plan that an instance on `node` is given the volume `name`. */
ERR_CHECKED enum err fleet_plan_add_volume_assignment(struct bytes name, uint32_t node,
                                                      struct buf *to);

/* The `keep` hook (machine_hooks.h). A snapshot does not contain the data of volumes, so restoring
 * it must not undo their creation or their moves. */
ERR_CHECKED enum err fleet_keep_volumes_on_restore(struct apply *a, bool spares_members);
/* The `keep_pending` hook. Keeps the pending deletions of the cluster and of the snapshot, except
 * those of directories that a volume has in either of them. */
ERR_CHECKED enum err fleet_keep_deletions_on_restore(struct apply *a);

/* Returns ERR_NOT_FOUND unless a volume or a kept directory has the name. */
ERR_CHECKED enum err fleet_find_volume_name(struct table_txn *txn, struct bytes name);
/* Reads the project to which a volume belongs, or an empty slice. A name does not tell, because
 * "shop-" also begins the volumes of shop-staging. A volume without a FLEET_OWNER row belongs to
 * the project of `user`, a service that uses it, if it is named after that project. `user` may be
 * empty. Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err fleet_get_volume_owner(struct table_txn *txn, struct bytes name,
                                            struct bytes user, struct bytes *ret_project);

/* A service's claim on a volume, through one release. */
struct fleet_service_volume_claim {
    struct bytes volume;
    struct bytes service;
    bool is_wanted;  /* the service is not stopped, and the release is stable or being rolled out */
    bool is_running; /* an instance of the release has been placed and has not ended */
    bool is_paused;  /* a restore has stopped the service, and no command has changed it since */
    bool skips_backup; /* the release has backup.skip */
    bool is_read_only;
    bool archives_wal; /* see manifest_archives_wal */
    struct bytes project;
    struct bytes replica_group;
    const struct manifest *manifest; /* of the release; valid only during the visit */
};

typedef enum err fleet_volume_user_fn(void *context, const struct fleet_service_volume_claim *user);
/* Calls `visit` for each volume of each release that is current or still runs, ordered by service.
 * Any result other than ERR_OK stops the iteration and is returned. */
ERR_CHECKED enum err fleet_each_volume_user(struct table_txn *txn, fleet_volume_user_fn *visit,
                                            void *context);

/* Finds the claim of a rival (manifest_database.h) of `manifest`: of one that may still run if
 * `must_run`, and otherwise of one that is meant to run. Returns ERR_IN_USE if there is one. */
ERR_CHECKED enum err fleet_find_rival(struct table_txn *txn, const struct manifest *manifest,
                                      bool must_run, struct fleet_service_volume_claim *ret_rival);

#endif
