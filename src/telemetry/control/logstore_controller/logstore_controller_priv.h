/* Declarations shared by the files of the log store controller. */
#ifndef LOGSTORE_CONTROLLER_LOGSTORE_CONTROLLER_PRIV_H
#define LOGSTORE_CONTROLLER_LOGSTORE_CONTROLLER_PRIV_H

#include "controller/controller.h"
#include "lanes/lanes.h"
#include "logstore_controller/metric_files.h"
#include "metrics/metrics.h"
#include "problem_monitor/problem_monitor.h"

#include <pthread.h>

enum {
    LOGSTORE_CONTROLLER_METRICS = 20
};

/* The log store or the metric store, with its event sources. */
struct hosted_store {
    struct logstore_controller *owner;
    enum lanes_message_kind lane;
    char path[sizeof(((struct node_cfg *)NULL)->data_dir) + 16];
    struct disk_loop *disk; /* NULL until the directory exists */
    struct logstore *store;
    struct lanes_handler handler;
    struct loop_call call;
    struct loop_timer timer;
    struct logs_status published; /* guarded by the controller's lock */
    uint64_t published_alone_puts;
};

/* The node's two stores. They belong to the controller thread. */
struct logstore_controller {
    struct controller controller;
    struct logstore_controller_cfg cfg;
    uint64_t storage_id;
    struct hosted_store log_store;
    struct hosted_store metric_store;
    bool had_metric_store; /* the metric store's directory existed at startup */
    struct segment_cache *segment_cache;
    clk_ns cache_expires_at;
    uint64_t metric_limit; /* the metric store's disk limit, in bytes */
    struct buf deletions;
    struct logstore_evictions evictions; /* of the log store, as last broadcast */
    uint64_t broadcast_eviction_count;
    struct problem_source problems;
    struct loop_timer round;
    struct node_watch watch;        /* watches the member table */
    struct node_status node_status; /* kept here because it is too large for the stack */
    pthread_mutex_t lock;
    struct metric_entry entries[LOGSTORE_CONTROLLER_METRICS];

    union {
        struct metric_counter counter;
        struct metric_gauge gauge;
    } values[LOGSTORE_CONTROLLER_METRICS];
};

/* Adds the problem that this node is evicting metrics, if it is. */
void metric_store_add_problems(const struct logstore_controller *logs, struct problem_list *found);

#endif
