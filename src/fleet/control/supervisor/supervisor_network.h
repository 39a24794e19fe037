/* The supervisor's part in networking (ADR 0070): ports, the network plan and the router. */
#ifndef SUPERVISOR_SUPERVISOR_NETWORK_H
#define SUPERVISOR_SUPERVISOR_NETWORK_H

#include "backends/backends.h"
#include "netplan/netplan.h"
#include "resolver/resolver.h"
#include "supervisor/supervisor_priv.h"

/* The node label with the HOST:PORT of the node's overlay link (ADR 0133). It is also the name of
 * that port among the stable ports, and is not a valid name for a service. */
#define NETWORK_OVERLAY_LABEL "flotilla.overlay"

enum {
    NETWORK_PORTS_TEXT_MAX = FLEET_PORTS_TEXT_MAX,
    NETWORK_HOSTS_MAX = 64
};

_Static_assert((int)NETWORK_PORTS_TEXT_MAX <= (int)REGISTRY_META_VALUE_MAX,
               "the registry holds all ports of a container");

/* A port of this node that leads to the service `name`, for the instances that need it. */
struct service_relay_port {
    char name[MANIFEST_NAME_MAX + 1];
    struct allocated_port port;
    bool is_used;
};

/* The address of a node that is registered under a host name. */
struct resolved_host {
    struct supervisor *supervisor;
    char name[RESOLVER_HOST_MAX + 1];
    uint32_t address; /* 0 if unknown */
    struct resolver_lookup lookup;
    clk_ns lookup_at; /* CLK_NEVER during a lookup */
};

/* A node's stable ports, its network plan, and its connection to the router. */
struct supervisor_network {
    struct supervisor *supervisor;
    struct buf stable_ports; /* array of struct service_relay_port */
    struct resolver *resolver;
    struct resolved_host *hosts; /* NETWORK_HOSTS_MAX of them; allocated with `resolver` */
    bool has_unknown_address; /* true if the last plan omits an instance whose address is unknown */

    /* The nodes on other machines, by ID, as of the last plan; see supervisor_is_node_silent. */
    bool is_remote[NODE_ID_MAX + 1];
    bool is_silent[NODE_ID_MAX + 1];
    uint64_t lost_ms; /* the cluster setting */
    /* by node ID, as of the router's last reply: true if the machine does not respond either */
    bool is_lost[NODE_ID_MAX + 1];

    struct loop_timer timer;
    bool is_stale;    /* true if the plan must be computed again */
    uint64_t index;   /* Raft index of the last change, which the tables must include */
    clk_ns plan_at;   /* earliest time for computing the next plan */
    struct buf plan;  /* the last plan that was computed */
    uint64_t planned; /* number of plans computed */
    uint64_t settled; /* value of `planned` for the last plan that is in effect or has failed */
    struct buf planned_ports; /* the value of ROUTER_PORTS_LABEL for `plan` */
    struct buf settled_ports; /* the same for the plan that `settled` counts */

    int router;       /* connection to the router; -1 if none */
    bool is_sending;  /* true until the router has replied to `plan` */
    size_t sent;      /* bytes of `plan` sent; SIZE_MAX after the last part */
    clk_ns sent_at;   /* when sending began */
    uint32_t losses;  /* consecutive connections that ended without a reply */
    bool must_repeat; /* true if the router has a warning for its next reply */
    bool has_failed;  /* true if containers cannot be connected */
    struct err_note warning;
    bool is_reduced; /* true if the newer entries of `plan` have been removed */
    /* why the router rejected the complete plan; empty once it has accepted a complete plan */
    struct err_note rejection;
    pid_t router_pid;        /* of the connected router; 0 until it has sent a message */
    bool is_router_outdated; /* true if that router is to be replaced */
    bool has_replaced_router;
    clk_ns replace_at; /* earliest time for checking whether an outdated router is idle */
};

/* supervisor_network.c */
/* Takes the ports that the instance needs, and returns whether the router has opened them. If not,
 * the instance is evaluated again later, or is given up. `listed` is the number of ports for
 * it->ports, which this function fills for a container. */
bool supervised_network_prepare(struct supervised_instance *it, size_t listed);
void supervised_network_release(struct supervised_instance *it);
/* True if the instance is a container that names no port and has run for a while, so that it counts
 * as a worker and needs no open port in order to be ready. */
bool supervised_is_portless_worker(const struct supervised_instance *it);
/* Formats the value for DEPLOYMENT_META_PORTS. */
struct bytes supervised_ports_text(const struct supervised_instance *it,
                                   char dest[NETWORK_PORTS_TEXT_MAX]);
/* Returns the address at which the instance reaches a listener of this node. */
struct net_addr supervised_reachable_listener_addr(const struct supervised_instance *it,
                                                   const struct net_addr *listener);
/* Returns the address at which the instance reaches the instance with the HOST:PORT `address`. */
struct bytes supervised_container_peer_address(struct supervised_instance *it, struct bytes address,
                                               char dest[NET_ADDR_TEXT_MAX]);
/* Returns the node's stable port for the service `name`, or NULL if it has none. */
struct service_relay_port *supervisor_stable_port_find(const struct supervisor *s,
                                                       struct bytes name);
void supervisor_stable_ports_load(struct supervisor *s);
/* Gives back the stable ports whose `is_used` is false. */
void supervisor_stable_ports_prune(struct supervisor *s);

/* supervisor_network_plan.c */
/* Appends the node's plan to `to`, and the value of ROUTER_PORTS_LABEL to `published`. Errors:
 * ERR_TOO_LARGE; any other error means that the tables are not ready yet. */
ERR_CHECKED enum err supervisor_build_network_plan(struct supervisor *s, struct buf *to,
                                                   struct buf *published);
/* True if the node has been silent for so long that the router should probe its machine. The probes
 * then end about when the node's instances are rescheduled. */
bool supervisor_is_node_silent(const struct supervisor *s, raft_node_id node);
/* Returns the IPv4 address of `addr`, or 0 if it has none. */
uint32_t supervisor_ipv4_of(const struct net_addr *addr);

/* supervisor_router.c */
/* Call after the shims have been opened. */
void supervisor_network_open(struct supervisor *s);
/* Counts what still has to close in s->closing. */
void supervisor_network_close(struct supervisor *s);
/* Schedules computing the plan again. */
void supervisor_schedule_network_plan(struct supervisor *s);

/* supervisor_launch.c */
/* Returns the listener of this node that serves an entry of `needs`. */
const struct net_addr *supervisor_dependency_listener(const struct supervisor *s,
                                                      struct bytes need);

#endif
