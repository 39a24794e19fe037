/* Writes the rules that keep a node's instances from connecting to separated services (ADR 0177).
 *
 * The rules run after connection tracking and before address translation, so they see the address
 * that the caller has used. They check each packet of the caller, so an open connection is reset
 * once it is no longer allowed.
 *
 * Source: nft(8) of nftables 1.0.6. */
#include "bytes/buf_local.h"
#include "netplan/netplan_priv.h"

#include <netinet/in.h>
#include <stdlib.h>

/* An instance that has just started on another machine is not in the plan yet. A caller may
 * therefore use only the known ports of that machine's range. At an address whose listeners no node
 * reports, as with --fleet off or behind a NAT, that rule applies only to isolated callers.
 *
 * Nor is a port that a process has just opened by itself. Until it is, the chain `listening` drops
 * an isolated process's SYN-ACK, so the caller's next SYN is checked against the new plan.
 *
 * A destination that is no service is open, except to internal containers. Their invalid packets
 * are dropped, because a reset would end the connection to which a late segment belongs. */
/* clang-format off */
static const char FIXED_RULES[] =
    "chain separation {\n"
    "  ct direction reply accept\n"
    "  ct state related accept\n"
    "  ct state invalid ip saddr @internal_containers drop\n"
    "  ip daddr 127.215.0.1 goto separated\n"
    "  ip daddr vmap @callee_addresses\n"
    "  ip daddr 248.0.0.0/8 goto separated\n"
    "  meta l4proto != { tcp, udp } goto callees_0\n"
    "  ip daddr . meta l4proto . th dport vmap @callee_endpoints\n"
    "  fib daddr type local meta l4proto . th dport vmap @callee_ports\n"
    "  ip saddr . ip daddr . tcp dport @internal_listeners accept\n"
    "  ip saddr @internal_containers goto separated\n"
    "  ct state new ip daddr @other_machines goto unknown_ports\n"
    "}\n"
    "chain separation_forward { type filter hook forward priority -130;\n"
    "  ct state new ip daddr @internal_containers iifname != \"flv*\""
    " ip saddr != @other_machines goto separated\n"
    "}\n"
    "chain listening {\n"
    "  ip saddr . meta l4proto . th sport vmap @callee_endpoints\n"
    "  meta l4proto . th sport vmap @callee_ports\n"
    "  drop\n"
    "}\n"
    "chain separation_output { type filter hook output priority -130;\n"
    "  tcp flags & (syn | ack) == syn | ack tcp sport < 32768 meta skuid @isolated_users"
    " goto listening\n"
    "  meta skuid @filtered_users goto separation\n"
    "}\n"
    "chain separation_prerouting { type filter hook prerouting priority -130;\n"
    "  ip daddr { 10.213.0.1, 127.0.0.11 } meta l4proto { tcp, udp } th dport 53 accept\n"
    "  iifname $links ip saddr @filtered_containers goto separation\n"
    "}\n";

static const char DECLARATIONS[] =
    "set filtered_users { type uid; }\n"
    "set isolated_users { type uid; }\n"
    "set filtered_containers { type ipv4_addr; }\n"
    "set isolated_containers { type ipv4_addr; }\n"
    "set internal_containers { type ipv4_addr; }\n"
    "set internal_listeners { type ipv4_addr . ipv4_addr . inet_service; }\n"
    "set other_machines { type ipv4_addr; }\n"
    "set scanned_machines { type ipv4_addr; }\n"
    "chain callees_0 {\n"
    "  ip saddr @internal_containers goto separated\n"
    "  accept\n"
    "}\n"
    "chain separated {\n"
    "  meta l4proto tcp reject with tcp reset\n"
    "  reject\n"
    "}\n"
    "chain unless_isolated {\n"
    "  meta skuid @isolated_users goto separated\n"
    "  ip saddr @isolated_containers goto separated\n"
    "}\n";

/* clang-format on */

/* ---- callers --------------------------------------------------------------------------------- */

static enum err add_caller_to_set(const char *set, const struct netplan_filtered_caller *caller,
                                  struct buf *to)
{
    return caller->slot == 0
               ? buf_printf(to, "set %s_users { type uid; elements = { %u }; }\n", set,
                            caller->user)
               : buf_printf(
                     to, "set %s_containers { type ipv4_addr; elements = { " NETPLAN_IP " }; }\n",
                     set, NETPLAN_IP_PRINT(NETPLAN_CONTAINERS | caller->slot));
}

static enum err write_internal(const struct netplan_internal *internal, struct buf *to)
{
    const uint32_t address = NETPLAN_CONTAINERS | internal->slot;
    const struct netplan_endpoint at = internal->listener;
    if (at.port == 0) {
        return buf_printf(
            to, "set internal_containers { type ipv4_addr; elements = { " NETPLAN_IP " }; }\n",
            NETPLAN_IP_PRINT(address));
    }
    return buf_printf(to,
                      "set internal_listeners { type ipv4_addr . ipv4_addr . inet_service; "
                      "elements = { " NETPLAN_IP " . " NETPLAN_IP " . %u }; }\n",
                      NETPLAN_IP_PRINT(address), NETPLAN_IP_PRINT(at.address), at.port);
}

static enum err write_group(const struct netplan_callee_group *group, struct buf *to)
{
    TRY(buf_printf(to, "chain callees_%u {\n", group->number));
    for (size_t i = 0; i < netplan_target_count(group->callers); i++) {
        const struct netplan_endpoint caller = netplan_target_at(group->callers, i);
        TRY(caller.port == 0 ? buf_printf(to, "meta skuid %u accept\n", caller.address)
                             : buf_printf(to, "ip saddr " NETPLAN_IP " accept\n",
                                          NETPLAN_IP_PRINT(NETPLAN_CONTAINERS | caller.port)));
    }
    return buf_printf(to, "goto %s\n}\n", group->is_isolated ? "separated" : "unless_isolated");
}

static enum err write_rules_of_entry(const struct netplan_entry *entry, struct buf *to)
{
    if (entry->kind == NETPLAN_FILTERED_CALLER) {
        const struct netplan_filtered_caller *caller = &entry->filtered_caller;
        TRY(add_caller_to_set("filtered", caller, to));
        return caller->is_isolated ? add_caller_to_set("isolated", caller, to) : ERR_OK;
    }
    if (entry->kind == NETPLAN_INTERNAL) {
        return write_internal(&entry->internal, to);
    }
    if (entry->kind == NETPLAN_NODE) {
        return buf_printf(to,
                          "set other_machines { type ipv4_addr; elements = { " NETPLAN_IP
                          ", " NETPLAN_IP " }; }\n",
                          NETPLAN_IP_PRINT(entry->node.address),
                          NETPLAN_IP_PRINT(entry->node.probe.address));
    }
    if (entry->kind == NETPLAN_PORT_RANGE && entry->port_range.scanned_address != 0) {
        return buf_printf(
            to, "set scanned_machines { type ipv4_addr; elements = { " NETPLAN_IP " }; }\n",
            NETPLAN_IP_PRINT(entry->port_range.scanned_address));
    }
    /* The kernel's datagrams of the overlay and the tunnel keep the user of the inner packet. */
    if (entry->kind == NETPLAN_OVERLAY_PEER) {
        const struct netplan_endpoint at = entry->overlay.at;
        return buf_printf(to,
                          "chain unknown_ports {\nip daddr " NETPLAN_IP " udp dport %u accept\n}\n",
                          NETPLAN_IP_PRINT(at.address), at.port);
    }
    if (entry->kind == NETPLAN_TUNNEL_PEER) {
        return buf_printf(to, "chain unknown_ports {\nudp dport %u accept\n}\n",
                          entry->tunnel.port);
    }
    return entry->kind == NETPLAN_CALLEE_GROUP ? write_group(&entry->callee_group, to) : ERR_OK;
}

/* ---- callees --------------------------------------------------------------------------------- */

struct callee {
    struct netplan_endpoint at;
    bool is_udp;
    uint32_t group;
    size_t order;
};

static uint64_t key_of_callee(const struct callee *callee)
{
    return (uint64_t)callee->at.address << 17 | (uint64_t)callee->at.port << 1 | callee->is_udp;
}

static int compare_callees(const void *a, const void *b)
{
    const struct callee *x = a;
    const struct callee *y = b;
    if (key_of_callee(x) != key_of_callee(y)) {
        return key_of_callee(x) < key_of_callee(y) ? -1 : 1;
    }
    return (x->order > y->order) - (x->order < y->order);
}

/* A callee without a port is listed once, for all protocols. */
static void add_callee(struct buf *callees, const struct netplan_callee *entry,
                       struct netplan_endpoint at)
{
    for (int is_udp = 0; is_udp <= (at.port != 0); is_udp++) {
        const struct callee callee = {at, is_udp, entry->group, callees->len};
        if (entry->protocol != (is_udp ? IPPROTO_TCP : IPPROTO_UDP)) {
            CHECK_OK(buf_append(callees, bytes_of(&callee, sizeof(callee))));
        }
    }
}

/* Fills `callees` with a sorted array of struct callee. */
static void list_callees(struct bytes plan, uint32_t tag, struct buf *callees)
{
    struct reader r = reader_of(plan);
    for (struct netplan_entry entry; netplan_next_entry(&r, NETPLAN_CALLEE, &entry);) {
        struct netplan_endpoint at = entry.callee.at;
        add_callee(callees, &entry.callee, at);
        if (netplan_is_virtual(at.address)) {
            at.address = netplan_address_for_processes(at.address, tag);
            add_callee(callees, &entry.callee, at);
        }
    }
    if (callees->len > 0) {
        qsort(callees->data, callees->len / sizeof(struct callee), sizeof(struct callee),
              compare_callees);
    }
}

static enum err write_callee(const struct callee *callee, struct buf *to)
{
    const struct netplan_endpoint at = callee->at;
    TRY(at.address == 0 ? ERR_OK : buf_printf(to, NETPLAN_IP, NETPLAN_IP_PRINT(at.address)));
    TRY(at.port == 0 ? ERR_OK
                     : buf_printf(to, "%s%s . %u", at.address != 0 ? " . " : "",
                                  callee->is_udp ? "udp" : "tcp", at.port));
    return buf_printf(to, " : goto callees_%u,\n", callee->group);
}

/* Writes the map of the callees that have only an address, only a port, or both. */
static enum err write_callee_map(const struct buf *callees, const char *head, bool has_address,
                                 bool has_port, struct buf *to)
{
    const struct callee *all = (const void *)callees->data;
    bool is_empty = true;
    TRY(buf_printf(to, "map %s : verdict;\n", head));
    for (size_t i = 0; i < callees->len / sizeof(*all); i++) {
        if ((all[i].at.address != 0) == has_address && (all[i].at.port != 0) == has_port &&
            (i == 0 || key_of_callee(&all[i]) != key_of_callee(&all[i - 1]))) {
            TRY(is_empty ? buf_printf(to, "elements = {\n") : ERR_OK);
            TRY(write_callee(&all[i], to));
            is_empty = false;
        }
    }
    return buf_printf(to, "%s}\n", is_empty ? "" : "}\n");
}

enum err netplan_write_separation_chains(struct bytes plan, uint32_t tag, struct buf *to)
{
    struct reader r = reader_of(plan);
    struct netplan_port_range range;
    if (!netplan_has_kind(plan, NETPLAN_FILTERED_CALLER) ||
        !netplan_find_port_range(plan, &range)) {
        return ERR_OK;
    }
    TRY(buf_printf(to, "%s", DECLARATIONS));
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        TRY(write_rules_of_entry(&entry, to));
    }
    TRY(buf_printf(to,
                   "chain unknown_ports {\nth dport != %u-%u accept\n"
                   "ip daddr @scanned_machines goto separated\ngoto unless_isolated\n}\n",
                   range.first, range.last));
    BUF_LOCAL(callees, SIZE_MAX);
    list_callees(plan, tag, &callees);
    TRY(write_callee_map(&callees, "callee_addresses { type ipv4_addr", true, false, to));
    TRY(write_callee_map(&callees, "callee_ports { type inet_proto . inet_service", false, true,
                         to));
    TRY(write_callee_map(&callees, "callee_endpoints { type ipv4_addr . inet_proto . inet_service",
                         true, true, to));
    return buf_printf(to, "%s", FIXED_RULES);
}
