/* Validates and searches network plans. See netplan.h. */
#include "netplan/netplan.h"

#include "map/map.h"
#include "netplan/netplan_priv.h"
#include "text/text.h"

#include <arpa/inet.h>
#include <stdio.h>

static bool is_overlay_range(uint32_t address)
{
    return address == netplan_overlay_range((uint8_t)(address >> 16));
}

static bool are_containers(struct bytes targets)
{
    for (size_t i = 0; i < netplan_target_count(targets); i++) {
        const uint32_t address = netplan_target_at(targets, i).address;
        if (!netplan_is_container(address) && !is_overlay_range(address >> 16 << 16)) {
            return false;
        }
    }
    return true;
}

/* Returns the number of bits of the IP address `text`, or 0 if it is not an address. */
static unsigned parse_address(struct bytes text, struct in6_addr *ret_address)
{
    char copy[NETPLAN_ADDRESS_TEXT_MAX];
    *ret_address = (struct in6_addr){0};
    if (bytes_find(text, 0) < text.len || bytes_to_cstr(text, copy, sizeof(copy)) != ERR_OK) {
        return 0;
    }
    return inet_pton(AF_INET, copy, ret_address) == 1    ? 32
           : inet_pton(AF_INET6, copy, ret_address) == 1 ? 128
                                                         : 0;
}

bool netplan_is_network_text(struct bytes text)
{
    const size_t end = min_u64(bytes_find(text, '/'), bytes_find(text, '-'));
    struct in6_addr first;
    struct in6_addr last;
    const unsigned bits = parse_address(bytes_of(text.data, end), &first);
    uint64_t prefix = 0;
    if (bits == 0 || end == text.len) {
        return bits != 0;
    }
    const struct bytes rest = bytes_from(text, end + 1);
    return text.data[end] == '-'
               ? parse_address(rest, &last) == bits && memcmp(&first, &last, sizeof(first)) < 0
               : text_parse_u64(rest, &prefix) == ERR_OK && prefix <= bits;
}

static bool is_valid_host_port(const struct netplan_host_port *port)
{
    return port->slot >= NETPLAN_SLOT_MIN && port->at.port >= NETPLAN_SLOT_MIN &&
           (port->target.port == 0 || port->target.address == (NETPLAN_CONTAINERS | port->slot));
}

/* A valid entry affects only the traffic of the node's own instances, a port that the router has
 * bound, or the firewall and the tunnel. So a plan cannot divert other programs' traffic to an
 * address of its choice. */
bool netplan_is_valid_entry(const struct netplan_entry *entry)
{
    switch (entry->kind) {
    case NETPLAN_NAME:
    case NETPLAN_ALIAS:
    case NETPLAN_PROJECT_MEMBER:
    case NETPLAN_PROJECT_NAME:
    case NETPLAN_CALLER:
    case NETPLAN_HOSTS_FILE:
    case NETPLAN_REPLACED:
    case NETPLAN_FIREWALL:
    case NETPLAN_OPEN_PORT:
    case NETPLAN_CLOSED_PORT:
    case NETPLAN_CALLEE_GROUP:
    case NETPLAN_CALLEE:
        return true;
    case NETPLAN_FILTERED_CALLER:
        return entry->filtered_caller.slot == 0
                   ? netplan_is_service_user(entry->filtered_caller.user)
                   : entry->filtered_caller.slot >= NETPLAN_SLOT_MIN;
    case NETPLAN_INTERNAL:
        return entry->internal.slot >= NETPLAN_SLOT_MIN;
    case NETPLAN_PORT_RANGE:
        return entry->port_range.first >= NETPLAN_SLOT_MIN &&
               entry->port_range.first <= entry->port_range.last;
    case NETPLAN_PROCESS_PORT:
        return netplan_is_virtual(entry->process_port.at.address);
    case NETPLAN_CONTAINER:
        return entry->container.slot >= NETPLAN_SLOT_MIN &&
               (entry->container.overlay_range == 0 ||
                is_overlay_range(entry->container.overlay_range));
    case NETPLAN_ALLOWED:
        return netplan_is_network_text(entry->allowed);
    case NETPLAN_TUNNEL:
    case NETPLAN_TUNNEL_PEER:
        return parse_address(bytes_of_str(entry->tunnel.address), &(struct in6_addr){0}) > 0;
    case NETPLAN_FORMER_PEER:
        return parse_address(entry->former_peer.address, &(struct in6_addr){0}) > 0;
    case NETPLAN_SERVICE:
        return entry->forward.at.address == NETPLAN_GATEWAY ||
               netplan_is_virtual(entry->forward.at.address);
    case NETPLAN_HOST_PORT:
        return is_valid_host_port(&entry->host_port);
    case NETPLAN_FRONTEND:
        return entry->frontend.slot >= NETPLAN_SLOT_MIN &&
               entry->frontend.at.address == NETPLAN_GATEWAY;
    case NETPLAN_RELAY:
        return entry->forward.at.port > 0;
    case NETPLAN_NODE:
        return entry->node.probe.port > 0;
    case NETPLAN_PROXY_RELAY:
        return entry->forward.at.port > 0 && !entry->forward.is_udp &&
               (entry->forward.proxy_version == 1 || entry->forward.proxy_version == 2);
    case NETPLAN_ALL_PORTS:
        return netplan_is_virtual(entry->all_ports.address) &&
               are_containers(entry->all_ports.targets);
    case NETPLAN_OVERLAY_LINK:
        return is_overlay_range(entry->overlay.range) && entry->overlay.at.port >= NETPLAN_SLOT_MIN;
    case NETPLAN_OVERLAY_PEER:
        return is_overlay_range(entry->overlay.range) && entry->overlay.at.port > 0;
    default:
        return false;
    }
}

bool netplan_is_valid(struct bytes plan)
{
    struct reader r = reader_of(plan);
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
    }
    return reader_ok(&r);
}

bool netplan_find_entry(struct bytes plan, enum netplan_entry_kind kind,
                        struct netplan_entry *ret_entry)
{
    struct reader r = reader_of(plan);
    return netplan_next_entry(&r, kind, ret_entry);
}

bool netplan_find_port_range(struct bytes plan, struct netplan_port_range *ret_range)
{
    struct netplan_entry entry;
    if (!netplan_find_entry(plan, NETPLAN_PORT_RANGE, &entry)) {
        return false;
    }
    *ret_range = entry.port_range;
    return true;
}

struct bytes netplan_peer_address(const struct netplan_entry *entry)
{
    return entry->kind == NETPLAN_TUNNEL_PEER   ? bytes_of_str(entry->tunnel.address)
           : entry->kind == NETPLAN_FORMER_PEER ? entry->former_peer.address
                                                : BYTES_LITERAL("");
}

bool netplan_has_kind(struct bytes plan, enum netplan_entry_kind kind)
{
    struct netplan_entry entry;
    return netplan_find_entry(plan, kind, &entry);
}

bool netplan_has_containers(struct bytes plan)
{
    return netplan_has_kind(plan, NETPLAN_HOST_PORT);
}

bool netplan_is_internal(struct bytes plan, uint32_t address)
{
    struct reader r = reader_of(plan);
    for (struct netplan_entry entry; netplan_next_entry(&r, NETPLAN_INTERNAL, &entry);) {
        if (address == (NETPLAN_CONTAINERS | entry.internal.slot)) {
            return true;
        }
    }
    return false;
}

bool netplan_has_links(struct bytes plan)
{
    return netplan_has_containers(plan) || netplan_has_kind(plan, NETPLAN_OVERLAY_LINK) ||
           netplan_has_kind(plan, NETPLAN_TUNNEL);
}

bool netplan_has_backstop(struct bytes plan)
{
    struct netplan_entry e;
    return (netplan_find_entry(plan, NETPLAN_FIREWALL, &e) && e.firewall.has_backstop) ||
           (netplan_find_entry(plan, NETPLAN_TUNNEL, &e) && e.tunnel.has_backstop) ||
           (netplan_find_entry(plan, NETPLAN_FORMER_PEER, &e) && e.former_peer.has_backstop);
}

bool netplan_needs_table(struct bytes plan)
{
    return netplan_has_links(plan) || netplan_has_kind(plan, NETPLAN_HOSTS_FILE) ||
           netplan_has_kind(plan, NETPLAN_FIREWALL) ||
           netplan_has_kind(plan, NETPLAN_FILTERED_CALLER) ||
           netplan_has_kind(plan, NETPLAN_FORMER_PEER);
}

static bool leads_to_target(const struct netplan_entry *entry, struct netplan_endpoint service,
                            struct netplan_endpoint target)
{
    const bool is_declared = entry->kind == NETPLAN_SERVICE && entry->forward.is_udp &&
                             entry->forward.at.address == service.address &&
                             entry->forward.at.port == service.port;
    if (!is_declared &&
        (entry->kind != NETPLAN_ALL_PORTS || entry->all_ports.address != service.address)) {
        return false;
    }
    const struct bytes targets = is_declared ? entry->forward.targets : entry->all_ports.targets;
    for (size_t i = 0; i < netplan_target_count(targets); i++) {
        const struct netplan_endpoint listed = netplan_target_at(targets, i);
        if (listed.address == target.address && (!is_declared || listed.port == target.port)) {
            return true;
        }
    }
    return false;
}

bool netplan_is_stale_udp_flow(struct bytes plan, uint32_t source, struct netplan_endpoint service,
                               struct netplan_endpoint target)
{
    struct reader r = reader_of(plan);
    bool is_own = false;
    if (!netplan_is_virtual(service.address)) {
        return false;
    }
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        if (leads_to_target(&entry, service, target)) {
            return false;
        }
        is_own |= entry.kind == NETPLAN_HOST_PORT &&
                  source == (NETPLAN_CONTAINERS | entry.host_port.slot);
    }
    return is_own;
}

bool netplan_remove_newer_entries(struct buf *plan)
{
    struct reader r = reader_of(buf_bytes(plan));
    const size_t before = plan->len;
    size_t start = 0;
    plan->len = 0;
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        const size_t end = before - reader_left(&r);
        if (entry.kind <= NETPLAN_RELAY) {
            memmove(plan->data + plan->len, plan->data + start, end - start);
            plan->len += end - start;
        }
        start = end;
    }
    return plan->len < before;
}

uint32_t netplan_service_virtual_ip(struct bytes name, uint32_t attempt)
{
    const uint64_t hash = hash_bytes((struct hash_seed){attempt, 0}, name);
    return NETPLAN_SERVICES | ((uint32_t)hash & ~NETPLAN_SERVICES_MASK);
}

/* Source: HAProxy's "The PROXY protocol", sections 2.1 and 2.2. */
size_t netplan_write_proxy_header(uint8_t version, struct netplan_endpoint client,
                                  struct netplan_endpoint server,
                                  uint8_t dest[NETPLAN_PROXY_HEADER_MAX])
{
    if (version == 1) {
        return (size_t)snprintf((char *)dest, NETPLAN_PROXY_HEADER_MAX,
                                "PROXY TCP4 " NETPLAN_IP " " NETPLAN_IP " %u %u\r\n",
                                NETPLAN_IP_PRINT(client.address), NETPLAN_IP_PRINT(server.address),
                                client.port, server.port);
    }
    /* the signature, the command PROXY, TCP over IPv4, and the length of the addresses */
    const struct bytes start = BYTES_LITERAL("\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c");
    bytes_copy(dest, start);
    put_u32_be(dest + start.len, client.address);
    put_u32_be(dest + start.len + 4, server.address);
    put_u32_be(dest + start.len + 8, (uint32_t)client.port << 16 | server.port);
    return start.len + 12;
}
