/* A network plan describes which addresses, ports and names lead to which instances on one node.
 *
 * The supervisor writes the plan, and the router (network/router.h) carries it out. The router may
 * change the firewall, so a plan contains numbers and DNS names but no rule text (ADR 0070).
 * netplan_entry.h has the entries of a plan. */
#ifndef NETPLAN_NETPLAN_H
#define NETPLAN_NETPLAN_H

#include "netplan/netplan_entry.h"

#define NETPLAN_LOOPBACK   UINT32_C(0x7f000001)
#define NETPLAN_DOCKER_DNS UINT32_C(0x7f00000b) /* 127.0.0.11, the resolver in Docker containers */
/* 10.213.0.0/16. The low 16 bits of a container's address are its slot, which is the number of a
 * host port that the container holds. Slots are therefore unique on a machine. */
#define NETPLAN_CONTAINERS UINT32_C(0x0ad50000)
#define NETPLAN_GATEWAY    (NETPLAN_CONTAINERS | 1) /* the node, as its containers see it */
/* 127.214.0.0/16. With its slot, a container's source address at the listeners that identify it. */
#define NETPLAN_IDENTIFIED UINT32_C(0x7fd60000)
/* 127.215.0.1, where the router listens for the connections to virtual addresses that it takes. */
#define NETPLAN_RELAYS UINT32_C(0x7fd70001)
/* 240.0.0.0/5, for the virtual addresses of services. No real network uses this range. */
#define NETPLAN_SERVICES      UINT32_C(0xf0000000)
#define NETPLAN_SERVICES_MASK UINT32_C(0xf8000000)
/* 248.0.0.0/8, for containers on other machines (ADR 0133). Each node has the range 248.ID.0.0/16,
 * in which the low 16 bits are a slot, or NETPLAN_OVERLAY_NODE for the node itself. */
#define NETPLAN_OVERLAY      UINT32_C(0xf8000000)
#define NETPLAN_OVERLAY_NODE UINT32_C(1)

/* The users of isolated services have these IDs. */
#define NETPLAN_USERS_FIRST UINT32_C(0x70000000)
#define NETPLAN_USERS_COUNT UINT32_C(0x1000000)

#define NETPLAN_TUNNEL_LINK_NAME "flotilla-wg"
/* A printf format for the name of a hosts file in the shims' directory. Its argument is the ID. */
#define NETPLAN_HOSTS_FORMAT "hosts-%08x"

/* printf formats for the names of a node's table and links. Their argument is the node's tag. */
#define NETPLAN_TABLE_FORMAT "flotilla-%08x"
#define NETPLAN_LINK_FORMAT  "flv%08x"

/* The bit of a packet's mark with which the node's table asks other firewalls to accept it.
 * Podman and Kubernetes masquerade the packets with bit 0x2000 or 0x4000. */
#define NETPLAN_MARK "0x1000"
/* The bit with which the table lets a packet pass the backstop (ADR 0194) or enter the overlay. */
#define NETPLAN_CHECKED_MARK UINT32_C(0x20)
/* The mark of the sockets of a process that has no dedicated user (ADR 0194). It includes the bit
 * 0x40, which leads into the tunnel. */
#define NETPLAN_SOCKET_MARK 0x48

/* printf helper: printf(NETPLAN_IP, NETPLAN_IP_PRINT(address)). */
#define NETPLAN_IP           "%u.%u.%u.%u"
#define NETPLAN_IP_PRINT(ip) (ip) >> 24, (ip) >> 16 & 255, (ip) >> 8 & 255, (ip) % 256

static inline bool netplan_is_virtual(uint32_t address)
{
    return (address & NETPLAN_SERVICES_MASK) == NETPLAN_SERVICES;
}

/* Returns the address at which the processes of the node `tag` reach a virtual address. It differs
 * between the nodes of a machine, because all their processes share one network. */
static inline uint32_t netplan_address_for_processes(uint32_t address, uint32_t tag)
{
    return netplan_is_virtual(address) ? address ^ (tag & ~NETPLAN_SERVICES_MASK) : address;
}

static inline bool netplan_is_service_user(uint32_t uid)
{
    return uid - NETPLAN_USERS_FIRST < NETPLAN_USERS_COUNT;
}

static inline bool netplan_is_loopback(uint32_t address)
{
    return address >> 24 == 127;
}

static inline bool netplan_is_container(uint32_t address)
{
    return address >> 16 == NETPLAN_CONTAINERS >> 16 && (uint16_t)address >= NETPLAN_SLOT_MIN;
}

static inline uint32_t netplan_overlay_range(uint8_t node)
{
    return NETPLAN_OVERLAY | (uint32_t)node << 16;
}

static inline size_t netplan_target_count(struct bytes targets)
{
    return targets.len / NETPLAN_TARGET_BYTES;
}

static inline bool netplan_range_has_port(const struct netplan_port_range *range, uint16_t port)
{
    return port >= range->first && port <= range->last;
}

/* Returns the target at `index`, which must be below netplan_target_count. */
struct netplan_endpoint netplan_target_at(struct bytes targets, size_t index);
void netplan_write_target(struct writer *w, struct netplan_endpoint target);
void netplan_write_entry(struct writer *w, const struct netplan_entry *entry);
/* Reads the next entry. Returns false at the end of the plan. An invalid entry also ends the plan,
 * and marks the reader as failed. */
bool netplan_read_entry(struct reader *r, struct netplan_entry *ret_entry);
/* Like netplan_read_entry, but skips the entries of other kinds without validating them. */
bool netplan_next_entry(struct reader *r, enum netplan_entry_kind kind,
                        struct netplan_entry *ret_entry);
bool netplan_is_valid(struct bytes plan);
/* Finds the first entry of a kind. Returns false if there is none. */
bool netplan_find_entry(struct bytes plan, enum netplan_entry_kind kind,
                        struct netplan_entry *ret_entry);
bool netplan_find_port_range(struct bytes plan, struct netplan_port_range *ret_range);
/* Returns the address of a tunnel peer or a former peer, and an empty slice for other entries. */
struct bytes netplan_peer_address(const struct netplan_entry *entry);
/* Returns whether the UDP datagrams of one of the node's containers to a service's address are
 * translated to a `target` that the plan no longer has for it. */
bool netplan_is_stale_udp_flow(struct bytes plan, uint32_t source, struct netplan_endpoint service,
                               struct netplan_endpoint target);
/* Removes the entries that the router of feature level 3 rejects. Returns false if there are
 * none. */
bool netplan_remove_newer_entries(struct buf *plan);

/* True for an IP address, a network such as 192.0.2.0/28, or a range such as
 * 192.0.2.1-192.0.2.9. */
bool netplan_is_network_text(struct bytes text);

/* Returns the virtual address of the service `name`. It depends only on the name and on `attempt`,
 * which is 0 unless earlier attempts gave the address of another service. */
uint32_t netplan_service_virtual_ip(struct bytes name, uint32_t attempt);
/* Writes the response to a DNS query from the address `source` into `dest`, which has 512 bytes,
 * and returns its length. Returns 0 if the query is not for a name in the plan, unless
 * `must_respond` asks for a SERVFAIL response then. */
size_t netplan_build_dns_response(struct bytes plan, uint32_t source, struct bytes query,
                                  bool must_respond, uint8_t *dest);

/* Returns the ID of the hosts file for the processes of `project`, which may be empty. */
uint32_t netplan_hosts_file_id(struct bytes project, bool is_isolated);
/* Makes `file`, which has the present contents of a hosts file, list the lines of the machine's own
 * /etc/hosts and then the names of `scope`. The lines that stay keep
 * their positions, so that a program can read the file while it is overwritten. Errors:
 * ERR_FULL. */
ERR_CHECKED enum err netplan_update_hosts_file(struct bytes plan, struct netplan_name_scope scope,
                                               uint32_t tag, struct bytes machine_hosts,
                                               struct buf *file);

/* Writes a header of the PROXY protocol, version 1 or 2, for a TCP connection of `client` to
 * `server`, and returns its length. */
size_t netplan_write_proxy_header(uint8_t version, struct netplan_endpoint client,
                                  struct netplan_endpoint server,
                                  uint8_t dest[NETPLAN_PROXY_HEADER_MAX]);

struct netplan_node_params {
    uint32_t tag;     /* distinguishes the nodes of one machine */
    uint16_t dns_udp; /* the router's DNS ports on 127.0.0.1 */
    uint16_t dns_tcp;
    uint32_t owner; /* the server's user ID */
};

/* Appends an nft(8) script that replaces the node's table in one transaction. If the plan
 * needs no table, the script only deletes the table. Errors: ERR_FULL. */
ERR_CHECKED enum err
netplan_write_nft_rules(struct bytes plan, const struct netplan_node_params *node, struct buf *to);
bool netplan_has_kind(struct bytes plan, enum netplan_entry_kind kind);
bool netplan_has_containers(struct bytes plan);
/* True if `address` belongs to an internal container, whose DNS queries must not be forwarded. */
bool netplan_is_internal(struct bytes plan, uint32_t address);
/* True if the plan has containers, the overlay or the tunnel, whose packets must pass the machine's
 * other firewalls. */
bool netplan_has_links(struct bytes plan);
/* True if private ports must stay closed without the table. Older routers ignore this request. */
bool netplan_has_backstop(struct bytes plan);
bool netplan_needs_table(struct bytes plan);
/* Returns whether the plan's table translates a port of the node. */
bool netplan_has_host_ports(struct bytes plan);

/* The following functions append the configuration of the plan's tunnel. Errors: ERR_FULL. */

/* Copies the entries on which the tunnel depends; none if the plan has no tunnel. */
ERR_CHECKED enum err netplan_copy_tunnel_entries(struct bytes plan, struct buf *to);
/* Writes the input of `wg syncconf`, which contains the private key. */
ERR_CHECKED enum err netplan_write_wireguard_conf(struct bytes plan, struct buf *to);
/* Writes the commands for `ip -batch` that add the routing rules, which choose the traffic. */
ERR_CHECKED enum err netplan_write_routing_rules(struct bytes plan, uint32_t owner, struct buf *to);
/* Writes the commands for `ip -batch` that route to the peers of `plan`, and no longer to those of
 * `previous`. */
ERR_CHECKED enum err netplan_write_tunnel_routes(struct bytes plan, struct bytes previous,
                                                 struct buf *to);

#define NETPLAN_TUNNEL_TABLE "2130"
#define NETPLAN_FLUSH_ROUTING_RULES                                                                \
    "rule flush pref 2131 protocol kernel\nrule flush pref 2130 protocol kernel\n"                 \
    "rule flush pref 2132 protocol kernel\n"

#endif
