/* Builds Consul lists that have one row per service, aggregated over the service's instances.
 *
 * A single scan visits the instances of all services, so one part of a response may end in the
 * middle of a service (consul_read_scans with TABLE_INSTANCES).
 *
 *   add() for each instance of a service visible to the caller --> write() --> next service */
#ifndef CONSUL_CATALOG_CONSUL_AGGREGATE_H
#define CONSUL_CATALOG_CONSUL_AGGREGATE_H

#include "consul_common/consul_common.h"

enum {
    CONSUL_SUM_TEXTS_MAX = 65536 /* distinct strings per service */
};

/* A string collected for a service. `data` is borrowed from the snapshot. */
struct consul_service_string_set_entry {
    const uint8_t *data;
    uint32_t len;
    uint32_t list; /* caller-defined number of the list that has the string */
};

/* The aggregation state. It must be the first member of the object that `read->progress` points to,
 * and starts zeroed. */
struct consul_sums {
    enum err (*add)(struct consul_sums *sums, const struct registry_instance *instance);
    /* Called after the last instance of a service. Finishes the service's row, if there is any, and
     * resets what add() has counted. */
    void (*write)(struct consul_sums *sums);
    struct consul_read *read;
    struct consul_view *view;
    struct bytes name; /* name of the current service */
    /* distinct strings in insertion order; write() may reorder them */
    struct consul_service_string_set_entry *texts;
    uint32_t count;

    /* The remaining fields are private. */
    bool is_shown;
    uint32_t capacity; /* capacity of `texts` */
    uint32_t *slots;   /* hash table of 1-based indexes into `texts` */
    uint32_t in_use;   /* current size of the hash table; 0 if it must be cleared before use */
};

/* Returns the aggregation state, allocating it on the first call. Call this in every call of
 * render(). `size` is the size of the caller's enclosing object. Returns NULL if out of memory. */
struct consul_sums *consul_sums_of(struct consul_read *read, struct consul_view *view, size_t size);
/* Adds `text` to the current service's strings unless it is already in that list. Call it from
 * add(). Returns ERR_TOO_LARGE if there are too many strings. */
ERR_CHECKED enum err consul_sums_keep(struct consul_sums *sums, uint32_t list, struct bytes text);
/* Discards the strings collected for the current service. Call it from add(). */
void consul_sums_forget(struct consul_sums *sums);
/* Aggregates the cluster's members as the service "consul", unless a service with that name is
 * registered. */
ERR_CHECKED enum err consul_sum_members(struct consul_sums *sums);
/* Aggregates the registered services. Returns ERR_INCOMPLETE if it must be called again to
 * continue. */
ERR_CHECKED enum err consul_sum_services(struct consul_sums *sums);

#endif
