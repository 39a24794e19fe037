/* Keeps the actual CPU, memory and disk use of all nodes and instances, for the API and the
 * metrics.
 *
 * While any service is deployed, each node measures itself and its instances every
 * LOAD_REPORT_USAGE_ROUNDS seconds, and sends the result to all reachable nodes. A result that is
 * not renewed expires, so the usage of an unreachable node is unknown rather than old. Below
 * feature level 3 a node knows only its own usage. */
#ifndef LOAD_REPORT_LOAD_REPORT_USAGE_H
#define LOAD_REPORT_LOAD_REPORT_USAGE_H

#include "fleet/fleet.h"
#include "load_report/load_report.h"
#include "metrics/metrics.h"

enum {
    LOAD_REPORT_USAGE_ROUNDS = 5
};

struct instance_usage {
    char service[MANIFEST_NAME_MAX + 1];
    uint32_t number;
    uint32_t release;
    uint32_t restarts;
    uint64_t cpu_ms; /* total CPU time */
    uint64_t cpu;    /* current use, in thousandths of a core */
    uint64_t memory; /* in bytes, like `disk` */
    uint64_t disk;
};

struct machine_usage {
    uint64_t cpu; /* current use, in thousandths of a core */
    uint64_t cores;
    uint64_t memory; /* in bytes, like `memory_total` */
    uint64_t memory_total;
};

/* Measures this machine, and publishes the result together with the usage of this node's instances.
 * Call it on the controller thread. `instances` is borrowed. */
void load_report_usage_publish(struct load_report *reporter, const struct instance_usage *instances,
                               size_t count);

/* These two return false if the usage is unknown, or if `reporter` is NULL. Any thread may call
 * them. */
bool load_report_usage_of_node(struct load_report *reporter, raft_node_id node,
                               struct machine_usage *ret_usage);
bool load_report_usage_of_instance(struct load_report *reporter, raft_node_id node,
                                   struct bytes service, uint32_t number,
                                   struct instance_usage *ret_usage);

/* Adds the usage of this node's instances to `set`. */
void load_report_register_usage_metrics(struct load_report *reporter, struct metrics_set *set);

#endif
