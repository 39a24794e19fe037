/* The catalog: the merged service registry that all readers see, regardless of the protocol through
 * which an instance was registered.
 *
 * The catalog is a registry (registry.h) in the tables of CATALOG_GROUP, a group without a Raft
 * log. Each node builds its own catalog at startup, and updates it in the same transaction that
 * changes its sources:
 *
 *   replicated state: CP instances, node checks, members, modes -----+
 *   replicated state: znodes in Curator's and Dubbo's layouts -------+--> instances, checks,
 *   AP store: instances, health, leases, system checks, liveness ----+    members
 *
 * To read the catalog, pass that group to node_read or node_watch_add, and use the reads of
 * registry.h, member.h and this file. Writes go through discovery.h.
 *
 * Rules:
 *   1. The indices of services and areas are local to this node. From feature level 2 on, an index
 *      is the time of the change in milliseconds, and is greater than the previous index. At level
 *      1 it is the log index. Instances keep the indices of their sources.
 *   2. A check's owner is the node that runs it, based on this node's view of the cluster: the
 *      check's own node or, while that node is dead, the next live node. The check has no owner if
 *      only the dead node's machine could run it.
 *   3. A Eureka instance has the check "eureka:<id>", whose output begins with the state that the
 *      instance reported. In every protocol, a status override is represented by the maintenance
 *      check. A Nacos instance has such a check too, "nacos:<id>".
 *   4. A znode that cannot be parsed is not an instance, and is counted in a metric. Znodes that
 *      are not world-readable (unless ACLs are enabled), or that the curator_mirror module created
 *      from an instance, are not instances either.
 *   5. External nodes keep their indices. A change to an external node is reported as a change of
 *      TABLE_MEMBERS, and of the services on that node.
 *   6. The registrations of one process are one instance (catalog_merge.c). The reads of registry.h
 *      return every registration with its own data. The lists of this file return the merged
 *      instance. */
#ifndef CATALOG_CATALOG_H
#define CATALOG_CATALOG_H

#include "external_node/external_node.h"
#include "node/node.h"

enum {
    /* The pseudo node number of instances stored in znodes, which belong to no cluster node. */
    CATALOG_ZOOKEEPER_NODE = MEMBER_COUNT_MAX + 1,
    /* The pseudo node number of Nacos instances. Their ids include the service name. */
    CATALOG_NACOS_NODE = MEMBER_COUNT_MAX + 2,
    CATALOG_EUREKA_BLOCK = 256
};

/* This node number and all higher numbers are pseudo nodes of Eureka instances. */
#define CATALOG_EUREKA_NODES UINT32_C(0x80000000)

/* Rounds `node` down to a multiple of CATALOG_EUREKA_BLOCK. All Eureka instances of a service have
 * pseudo node numbers in one range of that size. */
static inline uint32_t catalog_eureka_node_range_start(uint32_t node)
{
    return node - node % CATALOG_EUREKA_BLOCK;
}

/* Returns the pseudo node number for the Eureka instances of a service. Eureka ids are scoped to
 * their service, so the number is a hash of the service name. An instance gets a different number
 * if another service already uses its id under this number (catalog_eureka.c). */
uint32_t catalog_eureka_pseudo_node(struct bytes service);
/* Reads the instance that a Eureka client registered with this service and id. Returns
 * ERR_NOT_FOUND if there is none. */
ERR_CHECKED enum err catalog_eureka_find_instance(struct table_txn *txn, struct bytes service,
                                                  struct bytes id,
                                                  struct registry_instance *ret_instance);
/* Chooses the pseudo node number for a new Eureka instance. Returns ERR_FULL if the id is in use
 * under every number of the service's block. */
ERR_CHECKED enum err catalog_eureka_find_unused_node(struct table_txn *txn, struct bytes service,
                                                     struct bytes id, uint32_t *ret_node);

/* Like external_node_or_member_get, but also handles pseudo nodes. They appear as the members
 * "zookeeper", "nacos" and "eureka", which are always alive. */
ERR_CHECKED enum err catalog_member(struct table_txn *txn, uint32_t node,
                                    struct member *ret_member);
/* Returns the address at which the instance is reached: its own address if it has one, otherwise
 * its node's (member_host). The address is empty if the node is unknown. */
ERR_CHECKED enum err catalog_address(struct table_txn *txn,
                                     const struct registry_instance *instance,
                                     struct bytes *ret_address);

/* Whom a list of instances is for. Only CATALOG_FOR_CLIENTS omits a process that is visible to the
 * gateway alone, and only CATALOG_FOR_OPERATORS includes one that is visible to nobody. */
enum catalog_audience {
    CATALOG_FOR_CLIENTS, /* the clients of a discovery protocol */
    CATALOG_FOR_GATEWAY,
    CATALOG_FOR_MONITORING,
    CATALOG_FOR_OPERATORS
};

/* A request for the instances of a service. If a process is registered more than once, the clients
 * of a protocol (`by`) see the registrations made through that protocol. If there are none, they
 * see a single registration: the deployed one, or else the first healthy one of Consul's, Eureka's,
 * ZooKeeper's and Nacos's. Other audiences see that single registration and, unless it is the
 * deployed one, all of Consul's. Nacos clients never see the deployed registration of a process
 * with CATALOG_PROCESS_NACOS. */
struct catalog_ask {
    struct bytes service;
    enum registry_origin by; /* the clients' protocol; 0 means Consul */
    registry_instance_fn *visit;
    void *context;
    enum catalog_audience audience;
};

/* Visits the instances that `query` selects. The scan runs in resumable batches if the transaction
 * has a table_mark for TABLE_INSTANCES. */
ERR_CHECKED enum err catalog_instances(struct table_txn *txn, const struct catalog_ask *query);
/* Like catalog_instances, but for all services in turn. query->service is ignored. */
ERR_CHECKED enum err catalog_each_visible_instance(struct table_txn *txn,
                                                   const struct catalog_ask *query);
/* Gives a registration the tags, metadata and address that lists show for it, and sets
 * `*ret_listed` if the list for `query` includes it. Uses only query->audience and query->by. */
ERR_CHECKED enum err catalog_apply_view(struct table_txn *txn, const struct catalog_ask *query,
                                        struct registry_instance *instance, bool *ret_listed);
/* Visits all registrations of the service that belong to the same process as `instance`, including
 * `instance` itself. They come by protocol, and the newest of a protocol comes first. */
ERR_CHECKED enum err catalog_doubles(struct table_txn *txn,
                                     const struct registry_instance *instance,
                                     registry_instance_fn *visit, void *context);

/* Finds a Eureka registration with the service, address and port of `instance`, which need not be
 * registered. Returns ERR_NOT_FOUND if there is none. */
ERR_CHECKED enum err catalog_find_eureka_peer(struct table_txn *txn,
                                              const struct registry_instance *instance,
                                              struct registry_instance *ret_eureka);

/* Where the registration of a catalog instance is stored: in the replicated state, the AP store, or
 * a znode. */
enum catalog_backing_store {
    CATALOG_STRONG = 1,
    CATALOG_SOFT,
    CATALOG_ZNODE
};

/* The state of the lease of a Eureka or Nacos instance. */
enum catalog_lease_state {
    CATALOG_LEASE_ACTIVE,
    /* expired, but the instance is kept: by Eureka's self-preservation, or for its `grace_ms` */
    CATALOG_LEASE_KEPT,
    CATALOG_LEASE_ENDED /* expired; the removal of this CP instance is waiting for a quorum */
};

struct catalog_where {
    enum catalog_backing_store source;
    /* The instance is in both the replicated state and the AP store, because its mode is
     * changing. */
    bool in_both;
    enum catalog_lease_state lease;
    bool is_deployed; /* the registration belongs to a deployed process (catalog_process.h) */
};

/* Reads where an instance is stored, and the state of its lease. Returns ERR_NOT_FOUND if the
 * instance does not exist. */
ERR_CHECKED enum err catalog_where_get(struct table_txn *txn, uint32_t node, struct bytes id,
                                       struct catalog_where *ret_where);
/* Returns the mode that currently applies to a registration through the protocol `origin`. This is
 * the mode set for the service, if any; otherwise AP for Eureka and CP for other protocols.
 * Instances deployed by the fleet are always AP. So are those of Nacos, except that callers must
 * store a persistent one as CP (registry_is_persistent). */
ERR_CHECKED enum err catalog_effective_mode(struct table_txn *txn, struct bytes service,
                                            enum registry_origin origin,
                                            enum registry_mode *ret_mode);

/* The number of instances in each mode. catalog_count_instances counts one service, or all services
 * if the name is empty. */
struct catalog_ap_cp_instance_counts {
    uint64_t available;  /* AP instances */
    uint64_t consistent; /* CP instances: those in the replicated state, including znodes */
};

ERR_CHECKED enum err catalog_count_instances(struct table_txn *txn, struct bytes service,
                                             struct catalog_ap_cp_instance_counts *ret_count);

/* Names of system checks. A system check is a check "<name>:<id>" that the cluster itself adds to
 * an instance. */
/* critical: flap damping holds the instance out of rotation (flap.h) */
#define CATALOG_FLAPPING BYTES_LITERAL("flapping")
/* warning: the gateways have ejected the instance */
#define CATALOG_EJECTED BYTES_LITERAL("gateway")
/* critical: the deployed process that made the registration must not receive requests */
#define CATALOG_DEPLOYMENT BYTES_LITERAL("deployment")

bool catalog_is_remark(const struct registry_check *check, struct bytes name);

/* Sets `*ret_watched` if other nodes cover for the instance's node while that node is down: they
 * run all of the instance's checks or, if it has no checks, one of them is on the same machine.
 * Otherwise the instance has a critical check that explains this, so a reader that considers only
 * checks reaches the same result. */
ERR_CHECKED enum err catalog_is_watched(struct table_txn *txn,
                                        const struct registry_instance *instance,
                                        bool *ret_watched);

/* An instance's state as one of the five values of enum registry_state, from which every protocol
 * derives its own status. */
struct catalog_state {
    enum registry_state state;    /* the effective state, on which clients should act */
    enum registry_state override; /* the state set by an operator; 0 if there is no override */
    bool kept;                    /* true if the lease state is CATALOG_LEASE_KEPT */
    bool fails; /* a check fails, other than maintenance and the self-reported state */
};

ERR_CHECKED enum err catalog_state_of(struct table_txn *txn,
                                      const struct registry_instance *instance,
                                      struct catalog_state *ret_state);

#endif
