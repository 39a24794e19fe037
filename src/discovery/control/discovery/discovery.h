/* The write path of service discovery: routes each registry command to the store that holds its
 * service.
 *
 * Frontends read from the catalog and write through this module, so they need not know whether a
 * service is CP or AP.
 *
 *   registry command --CP--> node_propose -------> replicated state ----+--> catalog
 *                    --AP--> controller thread --> AP store ------------+
 *
 * On the controller thread, this module also does the work that depends on time and on modes: it
 * expires leases, applies self-preservation, moves instances between the two stores, and deletes
 * obsolete records. */
#ifndef DISCOVERY_DISCOVERY_H
#define DISCOVERY_DISCOVERY_H

#include "catalog/catalog.h"
#include "catalog/catalog_process.h"
#include "node/node.h"

struct discovery;
struct discovery_write_state;
struct gossip;
struct gossip_wait;

/* Starts the discovery module. Call it before the frontends accept clients. The caller owns the
 * result. `gossip` must stay valid until the on_stopped callback of discovery_stop. */
ERR_CHECKED enum err discovery_start(struct node *node, struct gossip *gossip,
                                     struct discovery **ret_discovery);
/* Stops the discovery module and frees it. Call it after the frontends have closed. `on_stopped` is
 * called on the controller thread, and `discovery` is invalid from then on. */
void discovery_stop(struct discovery *discovery, void (*on_stopped)(void *self), void *self);

/* ---- functions for any edge thread ----------------------------------------------------------- */

/* A pending write, used like struct node_proposal. When `done` gets ERR_OK, the write is visible in
 * this node's catalog and, for an AP write, also in the catalogs of all reachable nodes. */
struct discovery_pending_write {
    void (*done)(struct discovery_pending_write *write, enum err err,
                 const struct node_result *result);
    /* Returns whether `caller` may change a service. Maintenance reaches a process's registrations
     * under other names only with that permission. May be NULL; used only during the submission. */
    bool (*may_write)(const void *caller, struct bytes service);
    const void *caller;
    /* the mode in which the write was stored; set before done() is called */
    enum registry_mode mode;
    /* private: */
    struct discovery_write_state *run;
};

/* Submits a client's registry command, like node_propose. The command registers or deregisters a
 * service or a check, or turns maintenance on or off. Maintenance also applies to the other
 * registrations of the instance's process. Returns ERR_NO_LEADER if the write is CP and
 * this node is cut off from the quorum. */
ERR_CHECKED enum err discovery_submit_write(struct node_edge *edge, const struct node_call *call,
                                            uint16_t kind, struct bytes body,
                                            struct discovery_pending_write *write);
/* Cancels the callback of a pending write. The write itself may still take effect. */
void discovery_write_cancel(struct discovery_pending_write *write);

/* Submits a heartbeat for an instance with a lease that was read from the catalog. It does not wait
 * for the result and allocates nothing. Returns ERR_FULL if the heartbeat cannot be queued. */
ERR_CHECKED enum err discovery_renew_lease(struct node_edge *edge,
                                           const struct registry_instance *instance);

/* Removes the Nacos instance with this id if it still has this `holder`. A registration that
 * another node accepts meanwhile takes precedence. Otherwise like discovery_renew_lease. */
ERR_CHECKED enum err discovery_release_lease(struct node_edge *edge, struct bytes id,
                                             uint64_t holder);

enum {
    DISCOVERY_CONSISTENCY_MAX = 96
};

#define DISCOVERY_CONSISTENCY_FIELD BYTES_LITERAL("X-Flotilla-Consistency")

/* Formats the X-Flotilla-Consistency header value into `dest`, for example "AP; side=minority;
 * nodes=1/3; age=4100". It describes a response built from this catalog snapshot, about one service
 * or, if `service` is empty, about all services. */
struct bytes discovery_consistency(struct node_edge *edge, const struct node_snapshot *snapshot,
                                   struct bytes service, char dest[DISCOVERY_CONSISTENCY_MAX]);
/* Like discovery_consistency, but for the response to a write that was stored in `mode`. */
struct bytes discovery_header_for_write(struct node_edge *edge, enum registry_mode mode,
                                        char dest[DISCOVERY_CONSISTENCY_MAX]);

/* ---- functions for the controller thread ----------------------------------------------------- */

/* Records the status and output in `check`, which come from a probe or a heartbeat, and restarts
 * the check's TTL. The other fields identify a check of the catalog: node, id, epoch, type, TTL,
 * instance id and service. Returns ERR_FULL or ERR_STOPPING on failure. */
ERR_CHECKED enum err discovery_judge(struct node *node, const struct registry_check *check);
/* True if discovery_judge would only restart the TTL, because the result is already recorded. */
bool discovery_is_renewal(struct node *node, const struct registry_check *check);
/* Withdraws the result that discovery_judge recorded, so that the check has its registered status
 * again. */
void discovery_remove_check_result(struct node *node, const struct registry_check *check);
/* Starts the check's TTL, unless the TTL is already running or has expired. Returns ERR_FULL or
 * ERR_STOPPING on failure. */
ERR_CHECKED enum err discovery_start_check_ttl(struct node *node,
                                               const struct registry_check *check);
/* Removes the AP instance of a check that has been critical for too long. Returns false if the
 * instance is CP, in which case the caller must propose the removal through the Raft log. */
bool discovery_reap_ap_instance(struct node *node, const struct registry_check *check);
/* Waits with gossip_wait until the writes so far have reached the catalogs. Call it after one of
 * the functions above has succeeded. */
void discovery_wait(struct node *node, struct gossip_wait *wait);

/* Returns the minimum interval between publishing changes that affect only a check's output. Many
 * health endpoints include the time or the free memory, so their output changes constantly. The
 * interval is shorter for a check that is not passing, because the reason for a failure matters
 * more. */
static inline clk_ns discovery_output_pause(enum registry_status status)
{
    return status == REGISTRY_PASSING ? CLK_S(60) : CLK_S(5);
}

/* Writes or renews the record of this node's deployed process whose instance has `port`. `value`
 * comes from catalog_process_encode. Returns ERR_FULL or ERR_STOPPING on failure. */
ERR_CHECKED enum err discovery_publish_process(struct node *node, uint16_t port,
                                               struct bytes value);

/* A system check: an extra check "<name>:<id>" that the cluster itself adds to an instance, in the
 * catalog of every node. */
struct discovery_system_check {
    uint32_t node; /* `node`, `id` and `service` identify the instance */
    struct bytes id;
    struct bytes service;
    struct bytes name; /* for example "gateway" */
    enum registry_status status;
    struct bytes output;
    uint64_t lease_ms; /* the system check expires unless it is repeated within this time */
};

/* Adds or renews a system check on an instance. Returns ERR_FULL or ERR_STOPPING on failure. */
ERR_CHECKED enum err discovery_add_system_check(struct node *node,
                                                const struct discovery_system_check *system_check);
/* Removes a system check immediately. Its status, output and lease_ms are ignored. */
void discovery_remove_system_check(struct node *node,
                                   const struct discovery_system_check *system_check);

#endif
