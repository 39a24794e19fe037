/* Ends the kept directories of volumes (fleet_volume.h): those of this node when they expire or
 * when its disk runs low, the oldest first, and those of nodes that were removed.
 *
 * The disk counts as low before logs shrink and before instances are evicted (disk_budget.h,
 * eviction.h). All calls belong to the controller thread. */
#ifndef KEPT_VOLUMES_KEPT_VOLUMES_H
#define KEPT_VOLUMES_KEPT_VOLUMES_H

#include "controller/controller.h"

struct kept_volumes_disk {
    const char *data_dir; /* NULL if the volumes are outside the data directory */
    bool is_filling;      /* a restore may be writing to the disk */
    bool deletions_fail;  /* the pending deletions may never free their space */
};

/* The owner sets the first three fields, and zeroes the rest. */
struct kept_volumes {
    struct controller *controller;
    struct bytes principal;
    void (*describe_disk)(struct kept_volumes *kept, struct kept_volumes_disk *ret_disk);
    struct loop_timer timer;
    struct node_proposal proposal;
    bool is_proposing;
    uint64_t index; /* Raft index of the last command, which the rows must include */
};

/* Schedules a check. Checks then repeat for as long as the cluster has a kept directory. */
void kept_volumes_check(struct kept_volumes *kept);
void kept_volumes_close(struct kept_volumes *kept);

#endif
