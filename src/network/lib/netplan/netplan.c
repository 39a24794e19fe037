/* Encodes and validates network plans. See netplan.h. */
#include "netplan/netplan.h"

#include "map/map.h"
#include "netplan/netplan_priv.h"
#include "text/text.h"

#include <arpa/inet.h>
#include <stdio.h>

struct netplan_endpoint netplan_target_at(struct bytes targets, size_t index)
{
    CHECK(index < netplan_target_count(targets));
    const uint8_t *at = targets.data + index * NETPLAN_TARGET_BYTES;
    return (struct netplan_endpoint){get_u32(at), get_u16(at + sizeof(uint32_t))};
}

void netplan_write_target(struct writer *w, struct netplan_endpoint target)
{
    write_u32(w, target.address);
    write_u16(w, target.port);
}

void netplan_write_entry(struct writer *w, const struct netplan_entry *entry)
{
    write_u8(w, (uint8_t)entry->kind);
    write_u8(w, entry->is_udp);
    write_u32(w, entry->address);
    write_u16(w, entry->port);
    write_u16(w, entry->slot);
    write_blob(w, entry->name);
    write_blob(w, entry->targets);
}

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

/* A valid entry affects only the traffic of the node's own instances, a port that the router has
 * bound, or the firewall and the tunnel. So a plan cannot divert other programs' traffic to an
 * address of its choice. */
static bool affects_only_own_traffic(const struct netplan_entry *entry)
{
    const size_t count = netplan_target_count(entry->targets);
    const bool has_slot = entry->slot >= NETPLAN_SLOT_MIN;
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
        return has_slot || (entry->slot == 0 && netplan_is_service_user(entry->address));
    case NETPLAN_PORT_RANGE:
        return entry->port >= NETPLAN_SLOT_MIN && entry->port <= entry->slot;
    case NETPLAN_PROCESS_PORT:
        return netplan_is_virtual(entry->address);
    case NETPLAN_CONTAINER:
        return has_slot && (entry->address == 0 || is_overlay_range(entry->address));
    case NETPLAN_ALLOWED:
        return netplan_is_network_text(entry->name);
    case NETPLAN_TUNNEL:
    case NETPLAN_TUNNEL_PEER:
        return parse_address(entry->name, &(struct in6_addr){0}) > 0 &&
               entry->targets.len == NETPLAN_TUNNEL_END_BYTES;
    case NETPLAN_SERVICE:
        return entry->address == NETPLAN_GATEWAY || netplan_is_virtual(entry->address);
    case NETPLAN_HOST_PORT:
        return has_slot && entry->port >= NETPLAN_SLOT_MIN &&
               (count == 0 || (count == 1 && netplan_target_at(entry->targets, 0).address ==
                                                 (NETPLAN_CONTAINERS | entry->slot)));
    case NETPLAN_FRONTEND:
        return has_slot && entry->address == NETPLAN_GATEWAY;
    case NETPLAN_RELAY:
        return entry->port > 0;
    case NETPLAN_NODE:
        return count == 1;
    case NETPLAN_PROXY_RELAY:
        return entry->port > 0 && !entry->is_udp &&
               (entry->slot % NETPLAN_WAKES == 1 || entry->slot % NETPLAN_WAKES == 2);
    case NETPLAN_ALL_PORTS:
        return netplan_is_virtual(entry->address) && are_containers(entry->targets);
    case NETPLAN_OVERLAY_LINK:
        return has_slot && is_overlay_range(entry->address) && count == 1;
    case NETPLAN_OVERLAY_PEER:
        return is_overlay_range(entry->address) && count == 1;
    default:
        return false;
    }
}

bool netplan_read_entry(struct reader *r, struct netplan_entry *ret_entry)
{
    if (reader_left(r) == 0 || !reader_ok(r)) {
        return false;
    }
    ret_entry->kind = (enum netplan_entry_kind)read_u8(r);
    ret_entry->is_udp = read_u8(r) != 0;
    ret_entry->address = read_u32(r);
    ret_entry->port = read_u16(r);
    ret_entry->slot = read_u16(r);
    ret_entry->name = read_blob(r, NETPLAN_NAME_MAX);
    ret_entry->targets = read_blob(r, NETPLAN_BYTES_MAX);
    r->failed = r->failed || ret_entry->targets.len % NETPLAN_TARGET_BYTES != 0 ||
                !affects_only_own_traffic(ret_entry);
    return reader_ok(r);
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
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        if (entry.kind == kind) {
            *ret_entry = entry;
            return true;
        }
    }
    return false;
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

bool netplan_has_links(struct bytes plan)
{
    return netplan_has_containers(plan) || netplan_has_kind(plan, NETPLAN_OVERLAY_LINK) ||
           netplan_has_kind(plan, NETPLAN_TUNNEL);
}

bool netplan_has_backstop(struct bytes plan)
{
    struct reader r = reader_of(plan);
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        if (((entry.kind == NETPLAN_FIREWALL || netplan_is_former_peer(&entry)) &&
             entry.port == 1) ||
            (entry.kind == NETPLAN_TUNNEL && netplan_tunnel_end_of(&entry).has_backstop)) {
            return true;
        }
    }
    return false;
}

bool netplan_is_former_peer(const struct netplan_entry *entry)
{
    return entry->kind == NETPLAN_REPLACED && entry->targets.len == 0 &&
           parse_address(entry->name, &(struct in6_addr){0}) > 0;
}

static bool has_former_peer(struct bytes plan)
{
    struct reader r = reader_of(plan);
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        if (netplan_is_former_peer(&entry)) {
            return true;
        }
    }
    return false;
}

bool netplan_needs_table(struct bytes plan)
{
    return netplan_has_links(plan) || netplan_has_kind(plan, NETPLAN_HOSTS_FILE) ||
           netplan_has_kind(plan, NETPLAN_FIREWALL) ||
           netplan_has_kind(plan, NETPLAN_FILTERED_CALLER) || has_former_peer(plan);
}

void netplan_write_tunnel_end(struct writer *w, enum netplan_entry_kind kind,
                              const struct netplan_tunnel_end *end)
{
    uint8_t rest[NETPLAN_TUNNEL_END_BYTES];
    memcpy(rest, end->key, NETPLAN_KEY_BYTES);
    put_u16(rest + NETPLAN_KEY_BYTES, end->peer_port);
    put_u16(rest + NETPLAN_KEY_BYTES + sizeof(uint16_t),
            end->is_active ? 1 + end->has_backstop : 0);
    netplan_write_entry(w, &(struct netplan_entry){.kind = kind,
                                                   .address = end->node,
                                                   .port = end->port,
                                                   .slot = end->probe_port,
                                                   .name = bytes_of_str(end->address),
                                                   .targets = bytes_of(rest, sizeof(rest))});
}

struct netplan_tunnel_end netplan_tunnel_end_of(const struct netplan_entry *entry)
{
    const uint8_t *after_key = entry->targets.data + NETPLAN_KEY_BYTES;
    struct netplan_tunnel_end end = {.node = (uint8_t)entry->address,
                                     .is_active = get_u16(after_key + sizeof(uint16_t)) != 0,
                                     .has_backstop = get_u16(after_key + sizeof(uint16_t)) > 1,
                                     .port = entry->port,
                                     .probe_port = entry->slot,
                                     .peer_port = get_u16(after_key)};
    memcpy(end.key, entry->targets.data, NETPLAN_KEY_BYTES);
    CHECK_OK(bytes_to_cstr(entry->name, end.address, sizeof(end.address)));
    return end;
}

static bool leads_to_target(const struct netplan_entry *entry, struct netplan_endpoint service,
                            struct netplan_endpoint target)
{
    const bool is_declared =
        entry->kind == NETPLAN_SERVICE && entry->is_udp && entry->port == service.port;
    if (entry->address != service.address || !(is_declared || entry->kind == NETPLAN_ALL_PORTS)) {
        return false;
    }
    for (size_t i = 0; i < netplan_target_count(entry->targets); i++) {
        const struct netplan_endpoint listed = netplan_target_at(entry->targets, i);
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
        is_own |= entry.kind == NETPLAN_HOST_PORT && source == (NETPLAN_CONTAINERS | entry.slot);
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
