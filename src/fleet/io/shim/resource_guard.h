/* Protects the node's disk and memory from the shim's own instance (ADR 0116). The guards run in
 * the shim, so they also work while the server is down.
 *
 * A guard checks more often as its resource runs low. The disk guard measures the instance's files
 * in short steps, between which the shim does its other work. */
#ifndef SHIM_RESOURCE_GUARD_H
#define SHIM_RESOURCE_GUARD_H

#include "clk/clk.h"
#include "err/err.h"
#include "eviction/eviction.h"
#include "file_tree/file_tree.h"
#include "shared_growth/shared_growth.h"

/* The file in the shims' directory that sets disk space aside for the server's next start. */
#define GUARD_SPARE_FILE "spare"

struct instance_context;

/* Initialize with zeros. */
struct instance_disk_usage_monitor {
    uint64_t bytes; /* the result of the last measurement, on all file systems */
    struct eviction_usage_baseline history[GUARD_UNITS];
    struct shared_growth shared;
    uint64_t measured_free[GUARD_UNITS]; /* the free space when the last measurement began */
    clk_ns check_at;
    clk_ns earliest_at; /* the bounds for the start of the next measurement */
    clk_ns latest_at;
    /* the change time that /tmp and /var/tmp had without a file of the instance, or zero */
    struct timespec without_own_files[2];
    /* The measurement in progress: */
    bool is_measuring;
    clk_ns began;
    dev_t device; /* of the data directory */
    size_t roots_entered;
    struct file_tree_walk walk;
    uint64_t counted_bytes;
    struct eviction_instance_disk_usage counted[GUARD_UNITS]; /* only what is on `device` */
};

/* Does the work that is due, and sets `check_at`. Returns ERR_NO_SPACE if the instance must be
 * evicted, with the reason in `note`. */
ERR_CHECKED enum err disk_guard_step(struct instance_disk_usage_monitor *guard,
                                     const struct instance_context *context, struct err_note *note);
/* Like disk_guard_step, before a run starts. Measures at once if the result may forbid the run. */
ERR_CHECKED enum err disk_guard_check_before_start(struct instance_disk_usage_monitor *guard,
                                                   const struct instance_context *context,
                                                   struct err_note *note);
/* Deletes the file GUARD_SPARE_FILE in the directory `shims` if the disk is nearly full. */
void disk_guard_free_spare_file_if_low(int shims);

/* Returns ERR_FULL, with the reason in `note`, if the instances of the node have nearly used up
 * their memory, and this instance is the largest that has no limit. Always sets `*check_at`. */
ERR_CHECKED enum err memory_guard_check(const struct instance_context *context, clk_ns *check_at,
                                        struct err_note *note);

/* Fails with ERR_NO_SPACE unless the instance can use its whole disk limit, without the node having
 * to delete or evict anything. */
ERR_CHECKED enum err disk_guard_check_limit_fits(const struct instance_context *context,
                                                 struct err_note *note);

#endif
