/* Encodes and validates network plans, and responds to DNS queries from them. See netplan.h. */
#include "netplan/netplan.h"

#include "dnsmsg/dnsmsg.h"
#include "map/map.h"

#include <stdio.h>

enum {
    NAME_TTL_S = 5 /* short, because an alias can move to another service */
};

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

/* A valid entry affects only the traffic of the node's own containers, or a port that the router
 * has bound. So a plan cannot divert the traffic of other programs. */
static bool affects_only_own_traffic(const struct netplan_entry *entry)
{
    const size_t count = netplan_target_count(entry->targets);
    const bool has_slot = entry->slot >= NETPLAN_SLOT_MIN;
    switch (entry->kind) {
    case NETPLAN_NAME:
    case NETPLAN_ALIAS:
    case NETPLAN_PROJECT_MEMBER:
    case NETPLAN_PROJECT_NAME:
        return true;
    case NETPLAN_SERVICE:
        return entry->address == NETPLAN_GATEWAY ||
               (entry->address & NETPLAN_SERVICES_MASK) == NETPLAN_SERVICES;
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
        return entry->port > 0 && !entry->is_udp && (entry->slot == 1 || entry->slot == 2);
    case NETPLAN_ALL_PORTS:
        return (entry->address & NETPLAN_SERVICES_MASK) == NETPLAN_SERVICES &&
               are_containers(entry->targets);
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

bool netplan_has_containers(struct bytes plan)
{
    struct netplan_entry entry;
    return netplan_find_entry(plan, NETPLAN_HOST_PORT, &entry);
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
    if ((service.address & NETPLAN_SERVICES_MASK) != NETPLAN_SERVICES) {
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

static bool has_dns_name(const struct netplan_entry *entry, const struct dnsmsg_name *wanted)
{
    struct dnsmsg_name name;
    return dnsmsg_name_from_text(entry->name, &name) &&
           bytes_eq_nocase(dnsmsg_name_bytes(&name), dnsmsg_name_bytes(wanted));
}

/* Returns the number of the project of the container at `source`, or 0 if it has none. */
static uint16_t find_project_of(struct bytes plan, uint32_t source)
{
    struct reader r = reader_of(plan);
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        if (entry.kind == NETPLAN_PROJECT_MEMBER && source == (NETPLAN_CONTAINERS | entry.slot)) {
            return entry.port;
        }
    }
    return 0;
}

static uint32_t resolve_name_in_project(struct bytes plan, uint16_t project,
                                        const struct dnsmsg_name *wanted)
{
    struct reader r = reader_of(plan);
    struct netplan_entry best = {.port = UINT16_MAX};
    for (struct netplan_entry entry; project != 0 && netplan_read_entry(&r, &entry);) {
        if (entry.kind == NETPLAN_PROJECT_NAME && entry.slot == project && entry.port < best.port &&
            has_dns_name(&entry, wanted)) {
            best = entry;
        }
    }
    return best.address;
}

static uint32_t resolve_name_in_cluster(struct bytes plan, const struct dnsmsg_name *wanted)
{
    struct reader r = reader_of(plan);
    uint32_t aliased = 0;
    uint32_t unique = 0;
    bool is_ambiguous = false;
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        if (entry.kind > NETPLAN_ALIAS || !has_dns_name(&entry, wanted)) {
            continue;
        }
        if (entry.kind == NETPLAN_NAME) {
            return entry.address;
        }
        if (entry.port != NETPLAN_IF_UNIQUE) {
            aliased = aliased != 0 ? aliased : entry.address;
        } else if (bytes_find(entry.name, '.') == entry.name.len) {
            is_ambiguous = is_ambiguous || (unique != 0 && unique != entry.address);
            unique = entry.address;
        }
    }
    return aliased != 0 || is_ambiguous ? aliased : unique;
}

/* Returns the address of the name, or 0 if the plan does not have the name. */
static uint32_t resolve_name_in_plan(struct bytes plan, uint32_t source,
                                     const struct dnsmsg_name *wanted)
{
    const uint32_t address = resolve_name_in_project(plan, find_project_of(plan, source), wanted);
    return address != 0 ? address : resolve_name_in_cluster(plan, wanted);
}

size_t netplan_build_dns_response(struct bytes plan, uint32_t source, struct bytes query,
                                  bool must_respond, uint8_t *dest)
{
    struct dnsmsg_query parsed_query;
    struct dnsmsg_writer w;
    enum dnsmsg_rcode code = DNSMSG_NOERROR;
    uint8_t data[sizeof(uint32_t)];
    if (!dnsmsg_read_query(query, &parsed_query, &code) || code != DNSMSG_NOERROR) {
        return 0;
    }
    const uint32_t address = resolve_name_in_plan(plan, source, &parsed_query.question.name);
    if (address == 0 && !must_respond) {
        return 0;
    }
    dnsmsg_write_begin(&w, dest, DNSMSG_PLAIN_MAX, &parsed_query);
    if (address != 0 &&
        (parsed_query.question.type == DNSMSG_A || parsed_query.question.type == DNSMSG_ANY)) {
        put_u32_be(data, address);
        (void)dnsmsg_write_record(&w, &(struct dnsmsg_record_to_write){
                                          .type = DNSMSG_A,
                                          .ttl_s = NAME_TTL_S,
                                          .owner_at = DNSMSG_HEADER,
                                          .owner = dnsmsg_name_bytes(&parsed_query.question.name),
                                          .before = bytes_of(data, sizeof(data))});
    }
    const struct dnsmsg_response_rcode_and_flags end = {
        .flags = DNSMSG_QR | DNSMSG_RA, .code = address != 0 ? DNSMSG_NOERROR : DNSMSG_SERVFAIL};
    return dnsmsg_write_end(&w, &end);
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
