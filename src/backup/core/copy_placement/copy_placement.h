/* Chooses the nodes that host the backups of a volume, with the location "cluster:" (ADR 0178).
 *
 * Invariants:
 *   1. A volume's own node is its host only if no other node is reachable.
 *   2. The choice depends only on the volume's node while the hosts have space, so one backup has
 *      all volumes of a service.
 *   3. A volume that cannot be read stays with the host of its last backup, which keeps that data
 *      in each new backup.
 *   4. With `wants_two_hosts`, no single node has all backups of a volume while two other nodes
 *      have space. A full node gets no second copy. */
#ifndef COPY_PLACEMENT_COPY_PLACEMENT_H
#define COPY_PLACEMENT_COPY_PLACEMENT_H

#include "bytes/bytes.h"

/* A reachable node. */
struct copy_host {
    uint32_t node;
    struct bytes zone; /* empty if the node has none */
    bool is_full;
};

struct copied_volume {
    uint32_t node;
    struct bytes zone;  /* of that node */
    uint32_t last_host; /* 0 if the volume has no backup on a node */
    bool is_readable;
    bool is_replica; /* it belongs to a replica group */
    bool wants_two_hosts;
};

/* Node IDs, or 0 for none. */
struct copy_placement {
    uint32_t first;
    uint32_t second; /* gets the backups too, so that they survive the loss of `first` */
    /* for a write-ahead log; if possible not `first`, so that no lost node takes both histories */
    uint32_t archive;
};

/* `hosts` is ordered by node ID. */
struct copy_placement copy_placement_choose(const struct copy_host *hosts, size_t count,
                                            const struct copied_volume *volume);

#endif
