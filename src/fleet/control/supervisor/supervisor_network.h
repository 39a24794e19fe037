/* The supervisor's part in networking (ADR 0175): ports, the network plan and the router. */
#ifndef SUPERVISOR_SUPERVISOR_NETWORK_H
#define SUPERVISOR_SUPERVISOR_NETWORK_H

#include "backends/backends.h"
#include "netplan/netplan.h"
#include "planner/planner.h"
#include "resolver/resolver.h"
#include "supervisor/supervisor_priv.h"

/* The node label with the HOST:PORT of the node's overlay link (ADR 0133). It is also the name of
 * that port among the stable ports, and is not a valid name for a service. */
#define NETWORK_OVERLAY_LABEL PERIMETER_OWN_PREFIX "overlay"
#define NETWORK_URL_SUFFIX    " url"

enum {
    NETWORK_PORTS_TEXT_MAX = FLEET_PORTS_TEXT_MAX,
    NETWORK_HOSTS_MAX = 64,
    NETWORK_PORT_NAME_MAX = 2 * MANIFEST_NAME_MAX + sizeof(NETWORK_URL_SUFFIX),
    NETWORK_STABLE_PORTS_MAX = 4 * FLEET_SERVICES_MAX
};

_Static_assert((int)PLANNER_NAME_MAX == (int)MANIFEST_NAME_MAX, "the planner takes all names");
_Static_assert((int)NETWORK_PORTS_TEXT_MAX <= (int)REGISTRY_META_VALUE_MAX,
               "the registry holds all ports of a container");

/* A port that this node keeps. Its name is one of these:
 *
 *   SERVICE CALLER       $SERVICE_PORT for the instances of CALLER
 *   SERVICE CALLER url   the port of their $SERVICE_URL
 *   SERVICE              $SERVICE_PORT for all instances without `has_own_call_ports`
 *   flotilla.NAME        a port of the node itself */
struct service_relay_port {
    char name[NETWORK_PORT_NAME_MAX + 1];
    struct allocated_port port;
    bool is_used;
};

/* A port that a process has opened, although the node has not assigned it. */
struct fixed_port {
    char service[MANIFEST_NAME_MAX + 1];
    struct netplan_endpoint at; /* the address is 0 unless the socket has one IPv4 address */
    bool is_udp;
    bool is_loopback;
};

/* The address of a node that is registered under a host name. */
struct resolved_host {
    struct supervisor *supervisor;
    char name[RESOLVER_HOST_MAX + 1];
    struct net_addr address; /* empty if unknown */
    struct resolver_lookup lookup;
    clk_ns lookup_at; /* CLK_NEVER during a lookup */
};

/* A node's stable ports, its network plan, and its connection to the router. */
struct supervisor_network {
    struct supervisor *supervisor;
    struct buf stable_ports; /* array of struct service_relay_port */
    struct perimeter *perimeter;
    struct resolver *resolver;
    struct resolved_host *hosts; /* NETWORK_HOSTS_MAX of them; allocated with `resolver` */
    bool has_unknown_address; /* true if the last plan omits an instance whose address is unknown */

    bool has_perimeter;          /* true if the node has a firewall or a tunnel */
    bool has_nft;                /* as of the last start of an instance */
    bool has_separated_services; /* in the cluster, as of the last plan */
    bool has_sleeping_service;   /* true if the last plan has a port that would wake its service */
    /* as of the last plan, one bit for each slot of another node's container */
    uint8_t foreign_slots[(UINT16_MAX + 1) / 8];
    struct problem_source problem_source;

    /* The results of the last scan of listeners; both are empty without separated services. */
    struct buf fixed_ports; /* array of struct fixed_port */
    struct buf listeners;   /* the value of NETWORK_LISTENERS_LABEL */
    clk_ns scan_at;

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

    int router;            /* connection to the router; -1 if none */
    bool is_sending;       /* true until the router has replied to `plan` */
    size_t sent;           /* bytes of `plan` sent; SIZE_MAX after the last part */
    clk_ns sent_at;        /* when sending began */
    uint32_t losses;       /* consecutive connections that ended without a reply */
    bool must_repeat;      /* true if the router has a warning for its next reply */
    bool has_failed;       /* true if containers cannot be connected */
    bool filters_internal; /* true if the settled plan has the entries of internal containers */
    struct err_note warning;
    bool rejects_internal; /* true if the router has rejected the entries of internal containers */
    bool has_older_router; /* true if the router has rejected the entries of feature level 5 */
    bool is_reduced;       /* true if those of feature level 4 have been removed from `plan` too */
    /* why the router rejected the complete plan; empty once it has accepted a complete plan */
    struct err_note rejection;
    pid_t router_pid;        /* of the connected router; 0 until it has sent a message */
    bool is_router_outdated; /* true if that router is to be replaced */
    bool has_replaced_router;
    clk_ns replace_at; /* earliest time for checking whether an outdated router is idle */
};

/* The state while a plan is computed. */
struct network_plan_builder {
    struct supervisor *supervisor;
    struct table_txn *txn; /* for the fleet table */
    struct table_txn *catalog;
    struct planner planner;
    struct buf *published;
    struct arena members;                    /* memory for the planner's members */
    struct bytes listeners[NODE_ID_MAX + 1]; /* by node ID: the value of NETWORK_LISTENERS_LABEL */
    struct buf ports;                        /* memory for network_plan_parse_ports */
    struct arena arena;
    struct manifest manifest; /* of the service that is being planned */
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
/* Returns the ID of the hosts file that the instance would get; 0 if it would get none. */
uint32_t supervised_hosts_file_id(const struct supervised_instance *it);
/* Returns the instance's stable port for `service`, or that of its URL. NULL if it has none. */
struct service_relay_port *supervised_call_port(const struct supervised_instance *it,
                                                struct bytes service, bool is_url);
/* Returns NULL if the node has no such port. */
struct service_relay_port *supervisor_stable_port_find(const struct supervisor *s,
                                                       struct bytes name);
/* Returns the node's own port `name`, which is allocated once. Returns 0 if none is free. */
uint16_t supervisor_keep_port(struct supervisor *s, const char *name, struct err_note *note);
/* Like manifest_non_http_scheme, for the newest release of a service. */
const char *supervisor_non_http_scheme(struct table_txn *txn, struct bytes service);
void supervisor_stable_ports_load(struct supervisor *s);
/* Gives back the stable ports whose `is_used` is false. */
void supervisor_stable_ports_prune(struct supervisor *s);

/* supervisor_network_plan.c */
/* Appends the node's plan to `to`, and the value of ROUTER_PORTS_LABEL to `published`. Errors:
 * ERR_TOO_LARGE; ERR_DENIED as for perimeter_write_plan; any other error means that the tables are
 * not ready yet. */
ERR_CHECKED enum err supervisor_build_network_plan(struct supervisor *s, struct buf *to,
                                                   struct buf *published);
/* True if the node has been silent for so long that the router should probe its machine. The probes
 * then end about when the node's instances are rescheduled. */
bool supervisor_is_node_silent(const struct supervisor *s, raft_node_id node);
/* Returns the IPv4 address of `addr`, or 0 if it has none. */
uint32_t supervisor_ipv4_of(const struct net_addr *addr);

/* Loads a release into p->manifest. Returns false if there is none. */
bool network_plan_load_release(struct network_plan_builder *p, struct bytes name, uint32_t number);
struct planner_release network_plan_release_of(const struct manifest *m);
/* Skips the items that are not ports. The result is valid until the next call. */
struct planner_ports network_plan_parse_ports(struct network_plan_builder *p, struct bytes text,
                                              uint8_t separator);

/* supervisor_network_instances.c */
/* Writes the ports, projects and hosts files of this node's instances. */
void network_plan_own_instances(struct network_plan_builder *p);
/* Writes the host names and addresses of a service's instances on all nodes, and its replaced
 * instances. */
ERR_CHECKED enum err network_plan_instances_of(struct network_plan_builder *p,
                                               const struct fleet_row *deployment);
/* Gives the planner the addresses in p->listeners[node]. */
void network_plan_node_addresses(struct network_plan_builder *p, uint8_t node);
/* Writes the fixed ports of this node, and opens the ports of other programs on other nodes. */
void network_plan_listeners(struct network_plan_builder *p);
/* Formats the `ports` of a process's report. */
struct bytes supervised_process_ports_text(const struct supervised_instance *it,
                                           char dest[NETWORK_PORTS_TEXT_MAX]);
enum err supervisor_list_network_problems(struct problem_source *source,
                                          struct problem_list *found);

/* supervisor_router.c */
/* Returns the address of a node's IP address or host name. It is empty while it is unknown. */
struct net_addr supervisor_resolve_host(struct supervisor *s, struct bytes name);
/* Likewise; returns 0 unless the address is known and is an IPv4 address. */
uint32_t supervisor_resolve_ipv4(struct supervisor *s, struct bytes name);
/* Returns why the router has not carried out the whole plan's table, or "". */
const char *supervisor_plan_failure(const struct supervisor *s);
/* Until the first plan, finds the listeners, so that a new server withdraws none that its
 * predecessor has reported. Errors: those of the tables. */
ERR_CHECKED enum err supervisor_scan_listeners_at_start(struct supervisor *s,
                                                        struct table_txn *txn);
/* Call after the shims have been opened. */
void supervisor_network_open(struct supervisor *s);
/* Counts what still has to close in s->closing. */
void supervisor_network_close(struct supervisor *s);
/* Schedules computing the plan again. */
void supervisor_schedule_network_plan(struct supervisor *s);

/* supervisor_network_instances.c */
struct dependency_listener {
    const char *flag;
    const struct net_addr *addr; /* a field of `deps` */
};

/* Returns the listener of this node that serves an entry of `needs`. */
struct dependency_listener supervisor_dependency_listener(const struct supervisor_deps *deps,
                                                          struct bytes need);
/* True if `listener`, a field of the supervisor's `deps`, serves an entry of the instance's
 * `needs`. */
bool supervised_needs_listener(const struct supervised_instance *it,
                               const struct net_addr *listener);

/* Returns $PORT for a scratch container, which has all ports to itself. */
uint16_t supervised_usual_port(struct supervised_instance *it);

#endif
