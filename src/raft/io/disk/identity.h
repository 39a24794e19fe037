/* Keeps the identity of a data directory: which node of which cluster this disk belongs to.
 *
 * A directory gets a random storage id when it is first used. Peers record that id in the Raft
 * configuration, so that the same node with an empty disk does not count as that member. Each start
 * increments the boot count before any peer is contacted, which lets peers detect an outdated copy
 * of the directory (engine_trust.c).
 *
 * The file `identity` is replaced atomically and synced (disk_replace); its byte layout is in
 * docs/internals/disk-format.md. The caller holds the directory's lock (disk_loop_open). */
#ifndef DISK_IDENTITY_H
#define DISK_IDENTITY_H

#include "disk/disk.h"
#include "level/level.h"

enum {
    IDENTITY_BYTES = 64,
    /* The newest data directory format that this binary can read. */
    IDENTITY_FORMAT = LEVEL_NEWEST
};

#define IDENTITY_NAME  "identity"
#define IDENTITY_MAGIC "FLTLIDNT" /* the first bytes of the file in every format */

struct identity {
    uint64_t storage_id; /* random, never 0 */
    uint64_t cluster_id; /* 0 before the bootstrap, while the directory belongs to no cluster */
    uint32_t node_id;    /* never 0 */
    /* The feature level that the directory has reached. Binaries of a lower level may not start on
     * it. */
    uint32_t format;
    uint64_t boot_count; /* number of starts so far; 0 while the directory is being created */
    /* The boot count since which every start has maintained the claims file (claims.h). 0 if the
     * last start was by a version that does not maintain it. */
    uint64_t claims_since;
    /* The lowest feature level of all binaries that have started on this directory. */
    uint32_t lowest_level;
};

struct identity_want {
    uint64_t cluster_id; /* the expected cluster; 0 accepts any */
    /* The expected node id. 0 accepts any, but gives ERR_NOT_FOUND if the directory is empty. */
    uint32_t node_id;
    /* The storage id to use if the directory is empty; must not be 0. It comes from process_random,
     * or from the simulator's seed. */
    uint64_t new_storage_id;
};

/* Reads the identity, or creates it with boot count 0 in an empty directory. `wal_present` is the
 * result of wal_present(). Afterwards, call wal_create if the boot count is 0 and there is no WAL,
 * and then identity_start. The next start recovers from a crash between these steps. Errors:
 *   - ERR_MISMATCH: the directory belongs to another cluster or node, or has a newer format. The
 *     note names both values, and nothing was changed.
 *   - ERR_CORRUPT: the file is corrupt, or the directory is incomplete (it was started before but
 *     has no WAL, or has a WAL but no identity). An incomplete directory must be wiped entirely,
 *     so that the node joins as a new disk.
 *   - ERR_NOT_FOUND: the directory is empty and no node id was given.
 *   - ERR_DENIED, ERR_NO_SPACE, ERR_IO. */
ERR_CHECKED enum err identity_open(struct disk *disk, const struct identity_want *want,
                                   bool wal_present, struct identity *ret_identity,
                                   struct err_note *note);

/* Durably increments the boot count. Nothing may be sent to a peer before this call. Errors are as
 * for disk_replace. */
ERR_CHECKED enum err identity_start(struct disk *disk, struct identity *identity,
                                    struct err_note *note);

/* Raises the directory's format, so that binaries below this feature level can no longer start on
 * it. Errors are as for disk_replace. */
ERR_CHECKED enum err identity_rise(struct disk *disk, struct identity *identity, uint32_t level,
                                   struct err_note *note);

/* Durably assigns the directory to a cluster. It must not belong to a cluster yet. Errors are as
 * for disk_replace. */
ERR_CHECKED enum err identity_adopt(struct disk *disk, struct identity *identity,
                                    uint64_t cluster_id, struct err_note *note);

/* Durably moves the directory from its cluster to another. Only the recover module may call this,
 * to recover from a permanent loss of quorum. Errors are as for disk_replace. */
ERR_CHECKED enum err identity_refound(struct disk *disk, struct identity *identity,
                                      uint64_t cluster_id, struct err_note *note);

/* Reads the identity without changing anything, for tools. Errors: ERR_NOT_FOUND, ERR_MISMATCH
 * (newer format), ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err identity_read(struct disk *disk, struct identity *ret_identity,
                                   struct err_note *note);

#endif
