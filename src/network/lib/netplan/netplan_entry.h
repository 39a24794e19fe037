/* The entries of a network plan. Numeric addresses are IPv4, in host byte order. A `slot`
 * identifies a container, and `targets` is a list for netplan_target_at. */
#ifndef NETPLAN_NETPLAN_ENTRY_H
#define NETPLAN_NETPLAN_ENTRY_H

#include "bytes/bytes.h"

enum {
    NETPLAN_BYTES_MAX = 8 * 1024 * 1024,
    NETPLAN_SLOT_MIN = 1024,
    /* The kernel chooses ports from here up, as net.ipv4.ip_local_port_range has it. */
    NETPLAN_EPHEMERAL_PORT_MIN = 32768,
    NETPLAN_NAME_MAX = 253,
    NETPLAN_TARGET_BYTES = 6,
    NETPLAN_PROXY_HEADER_MAX = 64,
    NETPLAN_KEY_BYTES = 32,
    NETPLAN_ADDRESS_TEXT_MAX = 46 /* with the terminating zero */
};

/* A router may be older than its server, so the number of an encoded kind never changes. */
enum netplan_entry_kind {
    NETPLAN_NAME,
    NETPLAN_ALIAS,
    NETPLAN_SERVICE, /* the table translates a service's address */
    NETPLAN_HOST_PORT,
    NETPLAN_FRONTEND,
    NETPLAN_RELAY, /* the router listens */
    /* The router of feature level 3 rejects a plan with any of the following kinds. */
    NETPLAN_PROJECT_MEMBER,
    NETPLAN_PROJECT_NAME,
    NETPLAN_PROXY_RELAY, /* a relay that sends a header of the PROXY protocol */
    NETPLAN_ALL_PORTS,
    NETPLAN_OVERLAY_LINK,
    NETPLAN_OVERLAY_PEER,
    NETPLAN_NODE,
    /* The router of feature level 4 rejects a plan with any of the following kinds. */
    NETPLAN_PORT_RANGE,
    NETPLAN_CALLER,
    NETPLAN_HOSTS_FILE,
    NETPLAN_PROCESS_PORT,
    NETPLAN_CONTAINER,
    NETPLAN_REPLACED,
    NETPLAN_FIREWALL,
    NETPLAN_ALLOWED,
    NETPLAN_OPEN_PORT,   /* the firewall leaves another program's port open */
    NETPLAN_CLOSED_PORT, /* the firewall closes a port outside the range */
    NETPLAN_TUNNEL,      /* this node's end, with its private key */
    NETPLAN_TUNNEL_PEER,
    NETPLAN_FILTERED_CALLER,
    NETPLAN_CALLEE_GROUP,
    NETPLAN_CALLEE,
    /* The router of feature level 5 rejects a plan with the following kind. */
    NETPLAN_INTERNAL,
    /* Stays last. It is encoded as NETPLAN_REPLACED without targets, which older routers ignore. */
    NETPLAN_FORMER_PEER
};

/* How the router treats the TCP connections to a port. Older routers ignore these flags. */
enum netplan_call_flags {
    NETPLAN_HTTP = 1,  /* the proxy gets a connection that begins like an HTTP request */
    NETPLAN_URL = 2,   /* the proxy gets every connection, as one to $NAME_URL */
    NETPLAN_WAKES = 4, /* the server learns of the connections, which wait for an instance */
    /* The bits from this one up are the seconds for which a connection may wait. */
    NETPLAN_HOLD_SHIFT = 4,
    NETPLAN_HOLD_S_MAX = UINT16_MAX >> NETPLAN_HOLD_SHIFT
};

/* Of a project's entries for one name, the first with the lowest rank counts. */
enum netplan_rank {
    NETPLAN_RANK_NAME,
    NETPLAN_RANK_ALIAS,
    NETPLAN_RANK_DECLARED, /* in the project's file, but perhaps not deployed */
    NETPLAN_RANK_DERIVED   /* added to the rank of "db" for a name such as "shop-db-1" */
};

enum {
    NETPLAN_RANK_LAST = 2 * NETPLAN_RANK_DERIVED,
    /* The ranks of cluster-wide names follow those within a project. */
    NETPLAN_RANK_SERVICE,
    NETPLAN_RANK_FOREIGN_ALIAS,
    NETPLAN_RANK_UNIQUE_ALIAS, /* from here on, a name that has several addresses has none */
    NETPLAN_RANK_HOST_NAME,
    NETPLAN_FOREIGN = UINT16_MAX /* the number of a project that has no container on this node */
};

struct netplan_endpoint {
    uint32_t address;
    uint16_t port;
};

/* Selects the names that an instance resolves. */
struct netplan_name_scope {
    uint16_t project; /* its number */
    bool is_isolated; /* only the entries of the kind NETPLAN_PROJECT_NAME count */
};

/* A cluster-wide name of a service. */
struct netplan_name {
    struct bytes text;
    uint32_t address;
};

struct netplan_alias {
    struct bytes text;
    uint32_t address;
    bool must_be_unique; /* it must also have no dot, so that no project takes a public name */
};

struct netplan_project_name {
    struct bytes text;
    uint32_t address;
    uint16_t project; /* that resolves the name; 0 for the instances without a project */
    uint16_t rank;    /* enum netplan_rank */
};

/* A port that leads to the instances of a service. */
struct netplan_forward {
    struct netplan_endpoint at; /* the port 0 stands for all TCP ports */
    bool is_udp;
    struct bytes name; /* "SERVICE" or "SERVICE CALLER" */
    uint16_t flags;    /* enum netplan_call_flags */
    uint8_t proxy_version;
    struct bytes targets;
};

/* A port of the node that a container holds. */
struct netplan_host_port {
    struct netplan_endpoint at; /* the address 0 stands for all addresses */
    bool is_udp;
    uint16_t slot;
    struct bytes instance;
    struct netplan_endpoint target; /* in the container; zeros if the port leads nowhere */
};

/* Lets one container reach a loopback listener of the node. */
struct netplan_frontend {
    struct netplan_endpoint at;
    uint16_t slot;
    bool is_identified; /* the source address is in NETPLAN_IDENTIFIED instead of 127.0.0.1 */
    struct netplan_endpoint target;
};

struct netplan_project_member {
    uint16_t slot;
    struct netplan_name_scope scope;
    bool is_private; /* see struct netplan_container */
};

/* The containers of `project` reach all ports of the targets at a virtual address. */
struct netplan_all_ports {
    uint32_t address;
    uint16_t project;
    struct bytes targets;
};

/* The VXLAN link of a node. */
struct netplan_overlay {
    uint32_t range;
    struct netplan_endpoint at; /* this node's address is 0 for all addresses */
};

/* A node on another machine. */
struct netplan_node {
    uint16_t id;
    uint32_t address;
    bool is_silent; /* the router then connects to `probe` */
    struct netplan_endpoint probe;
};

/* The ports of instances. The plan repeats the range for each address of another machine whose
 * other listeners it knows. */
struct netplan_port_range {
    uint16_t first;
    uint16_t last;
    uint32_t scanned_address;
};

/* A service that runs here in the container `slot`, or else as `user`. */
struct netplan_caller {
    uint32_t user;
    uint16_t slot;
    struct bytes service; /* empty for a user of --run-as */
};

struct netplan_hosts_file {
    uint32_t id;
    struct netplan_name_scope scope;
};

/* Leads processes from a virtual address to the router, which adds these entries itself. */
struct netplan_process_port {
    struct netplan_endpoint at;
    bool is_udp;
    uint16_t router_port;
};

struct netplan_container {
    uint16_t slot;
    uint32_t overlay_range; /* of its node; 0 on this machine */
    uint16_t project;       /* may be NETPLAN_FOREIGN or 0 */
    struct bytes host_name;
    /* The machine's ordinary users cannot connect to its address. Older routers ignore this. */
    bool is_private;
};

/* Connections to a replaced instance are reset `drain_s` after this entry has appeared. */
struct netplan_replaced {
    uint16_t drain_s;
    struct bytes targets; /* the port 0 stands for all ports */
};

struct netplan_firewall {
    bool closes_all_ports; /* of services, and not only the port range */
    bool has_backstop;
};

struct netplan_firewall_port {
    uint16_t number;
    bool is_udp;
};

/* One end of the WireGuard tunnel between the machines (ADR 0175). */
struct netplan_tunnel_end {
    uint8_t node;
    bool is_active;                         /* false while only the probes use the tunnel */
    bool has_backstop;                      /* only if the tunnel is active */
    char address[NETPLAN_ADDRESS_TEXT_MAX]; /* IPv4 or IPv6 */
    uint8_t key[NETPLAN_KEY_BYTES];         /* all zeros if the peer has not announced one */
    uint16_t port;                          /* of WireGuard */
    uint16_t probe_port;
    uint16_t peer_port; /* of Raft, which stays outside the tunnel */
};

/* A machine that has left the tunnel with a removed node. */
struct netplan_former_peer {
    struct bytes address;
    uint16_t peer_port;
    bool has_backstop;
};

/* The connections of the container `slot`, or else of `user`, are checked against the callees. */
struct netplan_filtered_caller {
    uint32_t user;
    uint16_t slot;
    bool is_isolated;
};

/* Services that admit the same callers. */
struct netplan_callee_group {
    uint32_t number;
    bool is_isolated; /* if false, the group also admits all callers that are not isolated */
    struct bytes
        callers; /* encoded like targets, with a user as the address or a slot as the port */
};

/* A destination of a group. Of several entries for one destination, the first counts. */
struct netplan_callee {
    struct netplan_endpoint at; /* the address 0 is this machine, and the port 0 is all ports */
    uint8_t protocol;           /* IPPROTO_TCP, IPPROTO_UDP, or 0 for both */
    uint32_t group;             /* 0 admits all callers but internal containers */
};

/* The container `slot`, which is a filtered caller, connects only to the callees that admit it, and
 * to the listeners of its entries of this kind. Only nodes and containers connect to it. */
struct netplan_internal {
    uint16_t slot;
    struct netplan_endpoint listener; /* as the container sees it; zeros for none */
};

/* Only the member that is named after `kind` is valid, unless a comment lists the kinds. */
struct netplan_entry {
    enum netplan_entry_kind kind;

    union {
        struct netplan_name name;
        struct netplan_alias alias;
        struct netplan_project_name project_name;
        struct netplan_host_port host_port;
        struct netplan_frontend frontend;
        struct netplan_project_member project_member;
        struct netplan_all_ports all_ports;
        struct netplan_node node;
        struct netplan_port_range port_range;
        struct netplan_caller caller;
        struct netplan_hosts_file hosts_file;
        struct netplan_process_port process_port;
        struct netplan_container container;
        struct netplan_replaced replaced;
        struct netplan_firewall firewall;
        struct netplan_former_peer former_peer;
        struct netplan_filtered_caller filtered_caller;
        struct netplan_callee_group callee_group;
        struct netplan_callee callee;
        struct netplan_internal internal;
        struct bytes allowed;                       /* see netplan_is_network_text */
        struct netplan_forward forward;             /* SERVICE, RELAY, PROXY_RELAY */
        struct netplan_overlay overlay;             /* OVERLAY_LINK, OVERLAY_PEER */
        struct netplan_firewall_port firewall_port; /* OPEN_PORT, CLOSED_PORT */
        struct netplan_tunnel_end tunnel;           /* TUNNEL, TUNNEL_PEER */
    };
};

#endif
