/* Internal declarations of the discovery module, shared only by the files in this directory.
 *
 *   discovery.c               start and stop; callbacks of the AP store
 *   discovery_plan.c          on any edge thread: decides where a command goes
 *   discovery_write.c         on any edge thread: sends the command there
 *   discovery_ap_store.c      applies a command to the AP store; system checks
 *   discovery_lease.c         leases of Eureka and Nacos; self-preservation
 *   discovery_health.c        results of checks
 *   discovery_heartbeat_note_limit.c    rate-limits heartbeat notes that change constantly
 *   discovery_reconcile.c     on the leader: migrates instances, deletes orphaned records
 *   discovery_flap_monitor.c  system checks on flapping and ejected instances
 *   discovery_ejected.c       determines which instances the gateways have ejected
 *   discovery_list_reads.c    when clients last listed each service
 *   discovery_znodes.c        deletes the znodes of a process
 *   discovery_consistency.c   the X-Flotilla-Consistency header */
#ifndef DISCOVERY_DISCOVERY_PRIV_H
#define DISCOVERY_DISCOVERY_PRIV_H

#include "catalog/catalog_record.h"
#include "discovery/discovery.h"
#include "gossip/gossip.h"
#include "lanes/lanes.h"
#include "node/node_ext.h"

/* The state of the discovery module. The controller thread owns it; edge threads pass their
 * commands and heartbeats to that thread. */
struct discovery {
    struct node *node;
    struct node_edge *edge; /* the controller thread's edge */
    struct loop *loop;
    struct gossip *gossip;
    struct gossip_keeper keeper;
    struct list_reads *list_reads;
    struct lanes_handler renewals;
    struct loop_timer second;
    struct hash_seed seed;
    clk_ns cut_off_at;     /* when this node was last seen cut off from the quorum; 0 if never */
    uint64_t last_index;   /* the last index assigned to a write of an AP instance */
    struct list proposals; /* list of struct discovery_proposal */
    uint32_t proposal_count;

    struct map lease_counts; /* lease counts per service: struct flock in discovery_lease.c */
    clk_ns log_hold_at;      /* when the extension of a lease may be logged again */
    /* keys (as blobs) of expired leases whose instances are to be removed */
    struct buf expired_keys;
    struct loop_call remove_expired;
    /* rate limits for heartbeat notes: see discovery_heartbeat_note_limit.c */
    struct map calm;

    struct discovery_flap_monitor *flap_monitor;

    struct node_watch modes;
    struct node_watch members;
    struct node_listener listener;
    struct loop_timer reconcile_timer;
    struct node_reading catching_up;
    /* From this time on, a record without its instance may be deleted as an orphan. */
    clk_ns settled_at;
    /* position of the current reconciliation round in the scan of instances */
    struct table_mark mark;
    /* Position of the current round in the AP store. Nonzero once the scan of instances is
     * complete. */
    uint64_t cursor;
    uint64_t aged;        /* AP store cursor: the records up to here are past their grace period */
    uint64_t ageing;      /* the next value of `aged` */
    clk_ns ageing_at;     /* when `ageing` becomes `aged` */
    uint64_t modes_index; /* log index of the last mode change; 0 if unknown */
    /* armed while instances wait for all members to acknowledge a mode change */
    struct loop_timer mode_wait_timer;
    bool has_logged_wait;
    bool is_reconciling;
    bool needs_another_round; /* another reconciliation round is needed soon */

    void (*on_stopped)(void *self);
    void *on_stopped_self;
};

/* Proposes an internal command without reporting its result. A caller that needs the command to
 * take effect must check again later. */
void discovery_propose(struct discovery *d, struct bytes principal, uint16_t kind,
                       struct bytes body);

/* Defined in discovery_ap_store.c. */
/* A client's command for an instance that is not stored in the replicated state. */
struct discovery_command {
    uint16_t kind;
    struct bytes body;
    struct bytes who;
    uint32_t node; /* the instance's node */
    struct bytes id;
    struct bytes service; /* empty if the instance is unknown */
    /* If the instance has no AP record, load it from the replicated state. */
    bool loads_from_cp;
};

/* Applies a command to the AP store. Stores the outcome in `*ret_result`, in the same form as for a
 * command from the Raft log. */
ERR_CHECKED enum err discovery_apply_to_ap_store(struct discovery *d,
                                                 const struct discovery_command *command,
                                                 struct node_result *ret_result);

/* Defined in discovery_plan.c. */
/* Where a catalog instance is stored now (`storage`), and where it belongs (`mode`). */
struct discovery_instance_storage {
    struct catalog_where storage;
    enum registry_mode mode;
    bool is_migrating; /* true unless the instance is stored only where its mode requires */
};

ERR_CHECKED enum err
discovery_locate_instance_store(struct table_txn *txn, const struct registry_instance *instance,
                                struct discovery_instance_storage *ret_placement);

enum discovery_step_store_role {
    DISCOVERY_ONLY_STORE, /* sent only to the store that has the instance or is to have it */
    /* sent to the store that the instance is leaving, if that store still has it */
    DISCOVERY_OLD_STORE,
    /* sent next to the store that the instance is moving to, if that store has it */
    DISCOVERY_NEW_STORE,
    /* registers the instance again if neither store had it, because it was just removed */
    DISCOVERY_REREGISTER
};

struct discovery_write_step {
    struct discovery_write_step *next;
    enum discovery_step_store_role role;
    enum registry_mode store;
    bool is_client_command; /* true if this is the client's own command, whose result is returned */
    struct discovery_command command; /* slices point into `bytes` */
    uint8_t bytes[];
};

struct discovery_write_plan {
    struct discovery_write_step *steps;
    /* The mode on which the plan is based, and the origin and service that determined that mode.
     * `service_len` is 0 if the instance is unknown, or if its mode cannot change. */
    enum registry_mode mode;
    enum registry_origin origin;
    size_t service_len;
    uint8_t service[REGISTRY_NAME_MAX];
};

/* Splits a client's command into the steps to execute. Uses only the `kind`, `body` and `who`
 * fields of `command`. The caller zeroes `plan` beforehand, and calls discovery_plan_free_steps
 * even after a failure. Returns ERR_NO_LEADER if a step needs the Raft log and this node is cut off
 * from the quorum. */
ERR_CHECKED enum err discovery_plan_write(struct node_edge *edge,
                                          const struct discovery_command *command,
                                          const struct discovery_pending_write *write,
                                          struct discovery_write_plan *plan);
void discovery_plan_free_steps(struct discovery_write_plan *plan);
/* Allocates a plan step with a copy of the command. The plan to which the step is added owns it. */
struct discovery_write_step *discovery_step_new(const struct discovery_command *command,
                                                enum discovery_step_store_role role,
                                                enum registry_mode map);

/* Writes a record to the AP store, or only renews it if the stored record is the same. Defined in
 * discovery_health.c. */
ERR_CHECKED enum err discovery_put_or_renew_record(struct discovery *d,
                                                   const struct ap_write_request *write);

/* Defined in discovery_lease.c. */
void discovery_leases_open(struct discovery *d);
void discovery_leases_close(struct discovery *d);
void discovery_leases_tick(struct discovery *d);
void discovery_lease_changed(struct discovery *d, const struct catalog_about *record_key,
                             const struct soft_record *is, const struct soft_record *was);
uint64_t discovery_lease_due(struct discovery *d, const struct catalog_about *record_key,
                             const struct soft_record *record);
/* Returns whether the expired lease of a Eureka instance keeps running for `reason`. */
bool discovery_should_hold_lease(struct discovery *d, const struct catalog_about *record_key,
                                 const struct ap_postponement *reason);

/* Defined in discovery_heartbeat_note_limit.c. */
/* True if this change to a check's health record should be passed to the catalog now, and false if
 * it is delayed. */
bool discovery_calm_passes(struct discovery *d, const struct soft_record *is,
                           const struct soft_record *was);
/* Passes delayed health changes to the catalog once they are due. If `now` is CLK_NEVER, discards
 * all rate-limiting state. */
void discovery_calm_tick(struct discovery *d, clk_ns now);

/* Defined in discovery_flap_monitor.c. */
void discovery_watch_open(struct discovery *d);
void discovery_watch_tick(struct discovery *d);
void discovery_watch_close(struct discovery *d);

/* The instances that the gateways have ejected. Implemented in discovery_ejected.c. */
struct discovery_ejections {
    struct map by_address;
    struct hash_seed seed;
    uint32_t gateways; /* number of live nodes that run a gateway */
    void (*found)(struct discovery_ejections *ejections, struct bytes service_key);
};

enum discovery_ejection_reason {
    DISCOVERY_NOT_EJECTED,
    DISCOVERY_EJECTED_FOR_FAILING,
    DISCOVERY_EJECTED_BY_OPERATOR
};

/* Collects the ejections from the breaker states that the gateways currently broadcast, and calls
 * `found` for each. Call discovery_ejections_clear first to discard the previous result. */
void discovery_ejections_collect(struct discovery_ejections *all, struct node_edge *edge);
void discovery_ejections_clear(struct discovery_ejections *all);
enum discovery_ejection_reason discovery_ejection_lookup(const struct discovery_ejections *all,
                                                         struct bytes service_key,
                                                         struct bytes host, uint16_t port);

/* Defined in discovery_reconcile.c. */
void discovery_tend_open(struct discovery *d);
void discovery_tend_tick(struct discovery *d);
void discovery_tend_close(struct discovery *d);
/* Reads the instance that an instance, lease or system check record refers to. Must not be used for
 * health records. Returns ERR_NOT_FOUND if the instance does not exist. */
ERR_CHECKED enum err discovery_get_record_instance(struct table_txn *txn,
                                                   const struct catalog_about *record_key,
                                                   struct registry_instance *ret_instance);
/* Returns ERR_OK if the catalog has the instance or check that a record refers to, and
 * ERR_NOT_FOUND if not. `context` is the record's struct catalog_about. */
ERR_CHECKED enum err discovery_check_record_has_owner(void *context, struct table_txn *txn);

#endif
