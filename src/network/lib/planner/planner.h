/* Computes a node's network plan from descriptions of instances and services (ADR 0206). Call the
 * functions in the order of this header, because the first entry for a destination counts. */
#ifndef PLANNER_PLANNER_H
#define PLANNER_PLANNER_H

#include "access/access_project.h"
#include "netplan/netplan.h"
#include "shape/shape.h"

enum {
    PLANNER_NAME_MAX = 63 /* of a service or a project */
};

struct planner_port {
    uint16_t number;    /* the service's port */
    uint16_t node_port; /* that leads to it; 0 if a process has opened `number` itself */
    bool is_udp;
};

struct planner_ports {
    const struct planner_port *at;
    size_t count;
};

/* The keys of a service file that decide about names and callers. */
struct planner_release {
    struct bytes name;
    struct bytes short_name; /* empty if it is `name` */
    struct bytes project;
    bool is_isolated;
    struct shape_list aliases;
    struct shape_list project_names; /* "SERVICE" or "ALIAS:SERVICE" */
    struct shape_list needs;
    bool is_private;  /* see struct netplan_container */
    bool is_internal; /* see struct netplan_internal */
};

struct planner_instance {
    uint8_t node;
    struct netplan_endpoint at; /* its node's address and its first port there; 0 if unknown */
    uint16_t slot;              /* 0 for a process */
    struct planner_ports ports;
    bool is_private; /* see struct netplan_container */
};

struct planner_published_port {
    uint32_t release;
    uint32_t address;
    struct planner_port port;
    bool is_loopback; /* on all nodes */
    uint8_t proxy_version;
};

struct planner {
    /* Inputs: */
    struct writer plan;
    uint8_t node;
    uint32_t listen_address; /* 0 for all addresses */
    uint32_t own_address;
    struct netplan_port_range range;
    bool is_fifth_level; /* true if the cluster and the router have feature level 5 */
    bool omits_internal; /* true if the router rejects NETPLAN_INTERNAL */
    struct access_members members;
    struct netplan_endpoint overlay_links[UINT8_MAX + 1]; /* by node ID; 0 if unknown */

    /* Results so far: */
    bool has_containers;
    bool has_callers_by_name; /* containers, or processes with a hosts file */
    bool has_remote_containers;
    bool has_sleeping_service;
    bool has_separated_members;
    bool is_filtered; /* true if the plan has rules for connections */
    uint8_t own_slots[(UINT16_MAX + 1) / 8];
    uint8_t foreign_slots[(UINT16_MAX + 1) / 8];

    struct buf projects;       /* array of struct project_member */
    uint16_t process_projects; /* the number of projects that have only processes here */
    struct buf callers;        /* array of struct caller */
    uint32_t *groups; /* for each member, and last for none; 0 until the plan has its group */
    struct buf taken; /* array of uint32_t: see planner_take_number */
    struct buf node_addresses; /* {node u8 | address u32} ... */
    struct buf targets;

    /* The selected service: */
    struct bytes service;
    const struct access_member *member; /* NULL if it is not deployed */
    uint16_t call_flags;                /* an input: enum netplan_call_flags, for its main port */
    uint32_t address;
    uint32_t project_address;
    struct buf published;               /* array of struct planner_published_port */
    struct buf backends;                /* array of struct backend */
    struct buf ports;                   /* array of struct planner_port */
    bool is_planned[2][UINT16_MAX + 1]; /* for TCP and UDP; all false between calls */
};

static inline bool planner_has_slot(const uint8_t *slots, uint16_t slot)
{
    return (slots[slot / 8] >> slot % 8 & 1) != 0;
}

static inline bool planner_is_this_machine(const struct planner *p, uint32_t address)
{
    return address == p->own_address || netplan_is_loopback(address);
}

bool planner_has_separated_members(struct access_members members);
/* `p` must be zeroed, apart from its inputs. planner_done also accepts it in that state. */
void planner_init(struct planner *p);
void planner_done(struct planner *p);

/* This node's instances. The texts of their releases must stay valid until the planner is done. */

/* The first node port is the container's slot. */
void planner_add_container(struct planner *p, const struct planner_release *release,
                           struct bytes instance, struct planner_ports ports);
/* Lets the container `slot`, unless that is 0, reach a listener on a loopback address. */
void planner_add_frontend(struct planner *p, uint16_t slot, struct netplan_endpoint listener,
                          bool is_identified);
/* Lets the internal container `slot` reach a listener of the node, at any address. */
void planner_add_internal_listener(struct planner *p, uint16_t slot,
                                   struct netplan_endpoint listener);
/* Filters the calls from the container `slot`, or else of `user`, unless both are 0. */
void planner_add_caller(struct planner *p, const struct planner_release *release, uint32_t user,
                        uint16_t slot);
/* Call this after all containers and callers. `user` is 0 unless it identifies the service. */
void planner_add_process(struct planner *p, const struct planner_release *release, uint32_t user,
                         uint32_t hosts_file);
/* Notes an address of another node's machine. */
void planner_add_node_address(struct planner *p, uint8_t node, uint32_t address);

/* Selects the service to which the following functions apply. */
void planner_select_service(struct planner *p, struct bytes name);
/* Says that `at` leads to the service. See struct netplan_callee. */
void planner_add_callee(struct planner *p, struct netplan_endpoint at, uint8_t protocol);
void planner_clear_backends(struct planner *p);
/* Adds an instance that gets the service's connections. Its main port comes first. */
void planner_add_backend(struct planner *p, const struct planner_instance *instance);
/* Returns false if another release of the service has published that port. */
bool planner_publish_port(struct planner *p, const struct planner_published_port *published);
/* Adds the names of a release. Without backends, `main_port` may wake the service, and so may all
 * ports of a container. */
void planner_add_names(struct planner *p, const struct planner_release *release, uint16_t main_port,
                       bool is_container);
/* Returns false if the address of a reported container does not lead to that container. */
bool planner_add_container_address(struct planner *p, const struct planner_instance *instance);
void planner_add_host_name(struct planner *p, const struct planner_instance *instance,
                           struct bytes project, struct bytes host_name, bool has_siblings);
void planner_add_remote_instance(struct planner *p, const struct planner_instance *instance);
void planner_add_replaced_instance(struct planner *p, const struct planner_instance *instance,
                                   uint16_t drain_s);
/* Adds a loopback port of `needs`. `name` is "SERVICE", or "SERVICE CALLER". */
void planner_add_stable_port(struct planner *p, struct bytes name, uint16_t port, bool is_url);

/* Opens the ports at which programs that are not deployed listen on another node. */
void planner_add_other_programs(struct planner *p, uint8_t node, struct planner_ports ports);
void planner_add_node(struct planner *p, struct netplan_node node);
bool planner_needs_overlay_link(const struct planner *p, bool has_remote_nodes);
/* `port` is that of the node's own link, or 0 if it has none. */
void planner_add_overlay(struct planner *p, uint16_t port);

#endif
