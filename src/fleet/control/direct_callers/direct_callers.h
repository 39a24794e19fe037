/* Protects the callers that take a deployed instance from a discovery list and call it without the
 * gateway (ADR 0123). Such callers cache their lists and ignore weights.
 *
 * The supervisor keeps one `struct direct_callers` for each instance, on the controller thread. The
 * struct says how long a stop must wait for cached lists. */
#ifndef DIRECT_CALLERS_DIRECT_CALLERS_H
#define DIRECT_CALLERS_DIRECT_CALLERS_H

#include "discovery/discovery_list_reads.h"
#include "lifecycle/lifecycle.h"

enum {
    DIRECT_CALLERS_TEXT_MAX = 192
};

struct direct_callers {
    /* The fields are private. */
    struct node_edge *edge;
    struct bytes service;
    struct bytes id;
    /* true if the service needs an instance, and none can start before this instance has ended */
    bool blocks_successor;
    bool is_listed;
    clk_ns listed_at;     /* when the instance was last in a list; 0 if it never was */
    clk_ns resumed_until; /* the end of a wait that an earlier server process began */
    struct list_cache_expiry expiry;
};

/* `service` and `id` must stay valid as long as `callers`. */
void direct_callers_init(struct direct_callers *callers, struct node_edge *edge,
                         struct bytes service, struct bytes id);

/* Reads what the fleet table says about the instance's service. Call it when the instance's rows or
 * the deployment row have changed. `report` may be NULL. */
void direct_callers_read_rows(struct direct_callers *callers, struct table_txn *txn,
                              const struct fleet_instance *instance,
                              const struct fleet_instance_report *report);

/* Sets `lifecycle->called_until`. Call it before each step of the lifecycle. `is_listed` is true if
 * discovery clients can currently see the instance. */
void direct_callers_update(struct direct_callers *callers, struct instance_lifecycle *lifecycle,
                           bool is_listed);

/* Returns the report text of an instance whose step has `awaits_callers`. */
struct bytes direct_callers_describe_wait(const struct direct_callers *callers,
                                          const struct instance_lifecycle *lifecycle,
                                          char dest[DIRECT_CALLERS_TEXT_MAX]);

#endif
