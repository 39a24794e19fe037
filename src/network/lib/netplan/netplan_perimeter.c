/* Writes the rules of a node's firewall, and the configuration of its tunnel (ADR 0175).
 *
 * Routing rules send a packet for another member into the tunnel if it belongs to a service: by its
 * port, its sender or its connection. Two further measures keep it from leaving in clear text: an
 * "unreachable" route that outlasts the link, and a filter that outlasts the routing rules.
 *
 * Sources: nft(8), ip-rule(8), wg(8). */
#include "netplan/netplan_priv.h"
#include "text/text.h"

#define LINK "\"" NETPLAN_TUNNEL_LINK_NAME "\""
/* The bit of the connection's and the packet's mark that leads replies back into the tunnel. */
#define REPLY_MARK "0x40"

/* systemd-networkd deletes the rules and routes that it does not know, except those of the
 * kernel. */
#define EXEMPT_RULE "rule add pref 2130 protocol kernel goto 2132 "
#define TUNNEL_RULE "rule add pref 2131 protocol kernel lookup " NETPLAN_TUNNEL_TABLE " "
/* ip(8) looks up the names of protocols in /etc/protocols, which a minimal system lacks. */
#define TCP           "ipproto 6"
#define UDP           "ipproto 17"
#define ROUTE_OPTIONS " table " NETPLAN_TUNNEL_TABLE " proto kernel"

/* Returns nft's name for the protocol of an address. */
static const char *family_of(struct bytes address)
{
    return bytes_find(address, ':') < address.len ? "ip6" : "ip";
}

/* ---- the firewall ---------------------------------------------------------------------------- */

static enum err write_firewall_entry(const struct netplan_entry *entry, struct buf *to)
{
    const char *protocol = entry->is_udp ? "udp" : "tcp";
    if (entry->kind == NETPLAN_ALLOWED) {
        return buf_printf(to,
                          "chain allowed_clients {\n%s saddr %.*s accept\n}\n"
                          "chain allowed_replies {\n%s daddr %.*s accept\n}\n",
                          family_of(entry->name), BYTES_PRINT(entry->name), family_of(entry->name),
                          BYTES_PRINT(entry->name));
    }
    if (entry->kind == NETPLAN_OPEN_PORT) {
        return buf_printf(to, "chain allowed_clients {\n%s dport %u accept\n}\n", protocol,
                          entry->port);
    }
    if (entry->kind == NETPLAN_CLOSED_PORT) {
        return buf_printf(
            to, "chain closed_ports {\n%s dport %u fib daddr type local jump service_ports\n}\n",
            protocol, entry->port);
    }
    return ERR_OK;
}

/* The first chain runs after connection tracking, and before the translation that leads to
 * containers. A listener has no owner there, so the second chain drops its SYN-ACK instead. That
 * closes an undeclared port before the server has found it. */
static enum err write_firewall(struct bytes plan, const struct netplan_entry *firewall,
                               const struct netplan_entry *range, struct buf *to)
{
    struct reader r = reader_of(plan);
    TRY(buf_printf(to,
                   "chain allowed_clients {\niifname \"lo\" accept\niifname \"flv*\" accept\n"
                   "ct direction reply accept\n}\n"
                   "chain allowed_replies {\noifname \"lo\" accept\noifname \"flv*\" accept\n}\n"
                   "chain service_ports {\njump allowed_clients\ndrop\n}\n"
                   "chain closed_ports {\nmeta l4proto { tcp, udp } th dport %u-%u "
                   "fib daddr type local jump service_ports\n}\n"
                   "chain firewall { type filter hook prerouting priority -150;\n"
                   "jump closed_ports\n}\n",
                   range->port, range->slot));
    if (firewall->slot == 1) {
        TRY(buf_printf(to,
                       "chain undeclared_ports {\njump allowed_replies\ndrop\n}\n"
                       "chain firewall_output { type filter hook output priority 0;\n"
                       "tcp flags & (syn | ack) == syn | ack meta skuid %u-%u "
                       "jump undeclared_ports\n}\n",
                       NETPLAN_USERS_FIRST, NETPLAN_USERS_FIRST + NETPLAN_USERS_COUNT - 1));
    }
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        TRY(write_firewall_entry(&entry, to));
    }
    return ERR_OK;
}

/* ---- the tunnel ------------------------------------------------------------------------------ */

struct tunnel {
    struct netplan_tunnel_end own;
    struct netplan_entry range;
    const char *family;
};

static bool find_tunnel(struct bytes plan, struct tunnel *ret_tunnel)
{
    struct netplan_entry own;
    if (!netplan_find_entry(plan, NETPLAN_TUNNEL, &own) ||
        !netplan_find_entry(plan, NETPLAN_PORT_RANGE, &ret_tunnel->range)) {
        return false;
    }
    ret_tunnel->own = netplan_tunnel_end_of(&own);
    ret_tunnel->family = family_of(own.name);
    return true;
}

static bool next_peer(struct reader *r, struct netplan_tunnel_end *ret_peer)
{
    for (struct netplan_entry entry; netplan_read_entry(r, &entry);) {
        if (entry.kind == NETPLAN_TUNNEL_PEER) {
            *ret_peer = netplan_tunnel_end_of(&entry);
            return true;
        }
    }
    return false;
}

/* `from_peer` and `to_peer` get the packets of members that are outside the tunnel. */
static enum err write_active_tunnel_chains(const struct tunnel *t, struct buf *to)
{
    const struct netplan_entry *range = &t->range;
    TRY(buf_printf(to,
                   "chain from_peer {\nct direction reply accept\nudp dport %u accept\n"
                   "tcp dport %u accept\nmeta l4proto { tcp, udp } th dport %u-%u drop\n}\n",
                   t->own.port, t->own.peer_port, range->port, range->slot));
    TRY(buf_printf(to,
                   "chain to_peer {\ntcp sport %u accept\nudp sport %u accept\n"
                   "meta l4proto { tcp, udp } th dport %u-%u drop\n"
                   "meta l4proto { tcp, udp } th sport %u-%u drop\n"
                   "ip saddr 10.213.0.0/16 drop\nmeta skuid %u-%u drop\n}\n",
                   t->own.peer_port, t->own.port, range->port, range->slot, range->port,
                   range->slot, NETPLAN_USERS_FIRST,
                   NETPLAN_USERS_FIRST + NETPLAN_USERS_COUNT - 1));
    /* Another firewall may allow these packets only on the machine's real interface. */
    TRY(buf_printf(to,
                   "chain tunnel_marks {\niifname " LINK " ct state established,related " SET_MARK
                   "iifname " LINK " meta l4proto { tcp, udp } th dport %u-%u " SET_MARK "}\n",
                   range->port, range->slot));
    return buf_printf(to,
                      "chain tunnel_input {\niifname " LINK " meta l4proto { tcp, udp } "
                      "th dport != %u-%u ct mark set ct mark | " REPLY_MARK "\n}\n"
                      "chain tunnel_replies { type route hook output priority -150;\n"
                      "ct mark & " REPLY_MARK " != 0 meta mark set meta mark | " REPLY_MARK "\n}\n",
                      range->port, range->slot);
}

static enum err write_tunnel_chains(struct bytes plan, const struct tunnel *t, struct buf *to)
{
    struct reader r = reader_of(plan);
    TRY(buf_printf(
        to,
        "chain from_peer {\nudp dport %u drop\n}\nchain to_peer {\nudp sport %u drop\n}\n"
        "chain tunnel_input { type filter hook prerouting priority -160;\n}\n"
        "chain tunnel_output { type filter hook postrouting priority 0;\n}\n"
        "chain tunnel_marks { type filter hook input priority -140;\n}\n"
        "chain tunnel_source { type nat hook postrouting priority 98;\n"
        "oifname " LINK " %s saddr != %s snat %s to %s\n}\n",
        t->own.probe_port, t->own.probe_port, t->family, t->own.address, t->family,
        t->own.address));
    for (struct netplan_tunnel_end peer; next_peer(&r, &peer);) {
        const char *family = family_of(bytes_of_str(peer.address));
        TRY(buf_printf(to,
                       "chain tunnel_input {\n%s saddr %s iifname != " LINK " jump from_peer\n}\n"
                       "chain tunnel_output {\n%s daddr %s oifname != " LINK
                       " tcp dport %u accept\n%s daddr %s oifname != " LINK " jump to_peer\n}\n",
                       family, peer.address, family, peer.address, peer.peer_port, family,
                       peer.address));
        TRY(buf_printf(to, "chain tunnel_marks {\n%s saddr %s udp dport { %u, %u } " SET_MARK "}\n",
                       family, peer.address, t->own.port, t->own.probe_port));
    }
    return t->own.is_active ? write_active_tunnel_chains(t, to) : ERR_OK;
}

enum err netplan_write_perimeter_chains(struct bytes plan, struct buf *to)
{
    struct netplan_entry firewall;
    struct netplan_entry range;
    struct tunnel tunnel;
    if (netplan_find_entry(plan, NETPLAN_FIREWALL, &firewall) &&
        netplan_find_entry(plan, NETPLAN_PORT_RANGE, &range)) {
        TRY(write_firewall(plan, &firewall, &range, to));
    }
    return find_tunnel(plan, &tunnel) ? write_tunnel_chains(plan, &tunnel, to) : ERR_OK;
}

enum err netplan_write_wireguard_conf(struct bytes plan, struct buf *to)
{
    struct reader r = reader_of(plan);
    struct tunnel t;
    if (!find_tunnel(plan, &t)) {
        return ERR_OK;
    }
    TRY(buf_printf(to, "[Interface]\nListenPort = %u\nPrivateKey = ", t.own.port));
    TRY(text_base64_encode(bytes_of(t.own.key, NETPLAN_KEY_BYTES), to));
    for (struct netplan_tunnel_end peer; next_peer(&r, &peer);) {
        const bool is_v6 = strchr(peer.address, ':') != NULL;
        if (peer.port != 0) {
            TRY(buf_printf(
                to, "\n[Peer]\nAllowedIPs = %s\nEndpoint = %s%s%s:%u\nPublicKey = ", peer.address,
                is_v6 ? "[" : "", peer.address, is_v6 ? "]" : "", peer.port));
            TRY(text_base64_encode(bytes_of(peer.key, NETPLAN_KEY_BYTES), to));
        }
    }
    return buf_printf(to, "\n");
}

/* The server's own rule names a protocol. A reverse path check looks like a packet of root without
 * one, and must find the machine's real interface, or else ARP would fail. */
static enum err write_service_rules(const struct tunnel *t, uint32_t owner, struct buf *to)
{
    static const char *const SELECTORS[] = {TCP " dport", TCP " sport", UDP " dport", UDP " sport"};
    for (size_t i = 0; i < COUNT_OF(SELECTORS); i++) {
        TRY(buf_printf(to, TUNNEL_RULE "%s %u-%u\n", SELECTORS[i], t->range.port,
                       (unsigned)min_u64(t->range.slot, UINT16_MAX - 1)));
    }
    TRY(strcmp(t->family, "ip") == 0 ? buf_printf(to, TUNNEL_RULE "from 10.213.0.0/16\n") : ERR_OK);
    return buf_printf(to,
                      TUNNEL_RULE "uidrange %u-%u\n" TUNNEL_RULE TCP " uidrange %u-%u\n" TUNNEL_RULE
                                  "fwmark " REPLY_MARK "/" REPLY_MARK "\n",
                      NETPLAN_USERS_FIRST, NETPLAN_USERS_FIRST + NETPLAN_USERS_COUNT - 1, owner,
                      owner);
}

enum err netplan_write_routing_rules(struct bytes plan, uint32_t owner, struct buf *to)
{
    struct reader r = reader_of(plan);
    struct tunnel t;
    if (!find_tunnel(plan, &t)) {
        return ERR_OK;
    }
    TRY(buf_printf(to,
                   "rule add pref 2132 protocol kernel nop\n" EXEMPT_RULE "iif lo " UDP
                   " sport %u\n" EXEMPT_RULE "iif lo " TCP " sport %u\n" EXEMPT_RULE "iif lo " TCP
                   " dport %u\n",
                   t.own.port, t.own.peer_port, t.own.peer_port));
    for (struct netplan_tunnel_end peer; next_peer(&r, &peer);) {
        if (peer.peer_port != t.own.peer_port) {
            TRY(buf_printf(to, EXEMPT_RULE "iif lo " TCP " dport %u\n", peer.peer_port));
        }
    }
    TRY(buf_printf(to, TUNNEL_RULE UDP " sport %u\n", t.own.probe_port));
    return t.own.is_active ? write_service_rules(&t, owner, to) : ERR_OK;
}

static bool has_peer_at(struct bytes plan, const char *address)
{
    struct reader r = reader_of(plan);
    for (struct netplan_tunnel_end peer; next_peer(&r, &peer);) {
        if (strcmp(peer.address, address) == 0) {
            return true;
        }
    }
    return false;
}

enum err netplan_write_tunnel_routes(struct bytes plan, struct bytes previous, struct buf *to)
{
    struct reader current = reader_of(plan);
    struct reader earlier = reader_of(previous);
    struct tunnel t;
    const bool has_tunnel = find_tunnel(plan, &t);
    for (struct netplan_tunnel_end peer; has_tunnel && next_peer(&current, &peer);) {
        TRY(buf_printf(to,
                       "route replace unreachable %s metric 2" ROUTE_OPTIONS "\n"
                       "route replace %s dev " NETPLAN_TUNNEL_LINK_NAME
                       " src %s metric 1" ROUTE_OPTIONS "\n",
                       peer.address, peer.address, t.own.address));
    }
    for (struct netplan_tunnel_end peer; next_peer(&earlier, &peer);) {
        if (!has_peer_at(plan, peer.address)) {
            TRY(buf_printf(to, "route flush exact %s table " NETPLAN_TUNNEL_TABLE "\n",
                           peer.address));
        }
    }
    return ERR_OK;
}
