/* Writes the rules of a node's firewall, and the configuration of its tunnel (ADR 0175).
 *
 * Routing rules send a packet for another member into the tunnel if it belongs to a service: by its
 * port, its sender or its connection. Two further measures keep it from leaving in clear text: an
 * "unreachable" route that outlasts the link, and a filter that outlasts the routing rules.
 *
 * An ICMP error quotes a packet, so the routing rules send all errors into the tunnel, and the
 * table exempts those about the machine's other traffic (ADR 0194).
 *
 * Sources: nft(8), ip-rule(8), wg(8). */
#include "netplan/netplan_guard.h"
#include "netplan/netplan_priv.h"
#include "netplan/netplan_probe.h"
#include "text/text.h"

#include <stdio.h>

#define LINK "\"" NETPLAN_TUNNEL_LINK_NAME "\""
/* The bit of the connection's and the packet's mark that leads replies back into the tunnel. */
#define REPLY_MARK "0x40"
/* The bit of a packet's mark that keeps an ICMP error out of the tunnel. */
#define OUTSIDE_MARK "0x10"
#define IS_TUNNELED  "ct mark & " REPLY_MARK " != 0 "
#define INTO_TUNNEL  "meta mark set meta mark | " REPLY_MARK "\n"
/* Matches NETPLAN_SOCKET_MARK. The mask ignores only NETPLAN_CHECKED_MARK, so that a mark of
 * another program, such as 0xff, does not close that program's ports. */
#define SOCKET_MARK     "0x48"
#define SOCKET_MASK     "0xffffffdf"
#define HAS_SOCKET_MARK "meta mark & " SOCKET_MASK " == " SOCKET_MARK " "
#define IS_SYN_ACK      "tcp flags & (syn | ack) == syn | ack "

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

static enum err write_firewall_entry(const struct netplan_entry *entry,
                                     const struct netplan_port_range *range, struct buf *to)
{
    const struct netplan_firewall_port *port = &entry->firewall_port;
    if (entry->kind == NETPLAN_ALLOWED) {
        return buf_printf(to,
                          "chain allowed_clients {\n%s saddr %.*s accept\n}\n"
                          "chain allowed_replies {\n%s daddr %.*s accept\n}\n",
                          family_of(entry->allowed), BYTES_PRINT(entry->allowed),
                          family_of(entry->allowed), BYTES_PRINT(entry->allowed));
    }
    if (entry->kind == NETPLAN_OPEN_PORT && !netplan_range_has_port(range, port->number)) {
        return buf_printf(to, "chain allowed_replies {\n%s sport %u accept\n}\n",
                          port->is_udp ? "udp" : "tcp", port->number);
    }
    if (entry->kind == NETPLAN_OPEN_PORT) {
        return buf_printf(to, "chain allowed_clients {\n%s dport %u accept\n}\n",
                          port->is_udp ? "udp" : "tcp", port->number);
    }
    if (entry->kind == NETPLAN_CLOSED_PORT) {
        return buf_printf(
            to, "chain closed_ports {\n%s dport %u fib daddr type local jump service_ports\n}\n",
            port->is_udp ? "udp" : "tcp", port->number);
    }
    return ERR_OK;
}

/* The first chain runs after connection tracking, and before the translation that leads to
 * containers. A listener has no owner there, so the second chain drops its SYN-ACK or its UDP
 * response instead. That closes an undeclared port before the server has found it. */
static enum err write_firewall(struct bytes plan, const struct netplan_firewall *firewall,
                               const struct netplan_port_range *range, struct buf *to)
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
                   range->first, range->last));
    if (firewall->closes_all_ports) {
        TRY(buf_printf(to,
                       "chain undeclared_ports {\njump allowed_replies\ndrop\n}\n"
                       "chain responses {\nmeta skuid %u-%u goto undeclared_ports\n" HAS_SOCKET_MARK
                       "goto undeclared_ports\n}\n"
                       "chain firewall_output { type filter hook output priority 0;\n" IS_SYN_ACK
                       "jump responses\n"
                       "udp sport < %d ct direction reply jump responses\n}\n",
                       NETPLAN_USERS_FIRST, NETPLAN_USERS_FIRST + NETPLAN_USERS_COUNT - 1,
                       NETPLAN_EPHEMERAL_PORT_MIN));
    }
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        TRY(write_firewall_entry(&entry, range, to));
    }
    return ERR_OK;
}

/* Marks at least the packets that the policies of network/backstop.c select. A policy sees the port
 * that a packet had before its translation. The chains run last, because other firewalls may
 * overwrite a mark. */
static enum err write_backstop_marks(struct bytes plan, const struct netplan_port_range *range,
                                     struct buf *to)
{
    struct reader r = reader_of(plan);
    TRY(buf_printf(to,
                   "chain checked {\nmeta mark set meta mark | %u\n}\n"
                   "chain backstop_prerouting { type filter hook prerouting priority 1000000;\n"
                   "ip saddr 10.213.0.0/16 goto checked\nip daddr 10.213.0.0/16 goto checked\n}\n"
                   "chain backstop_input { type filter hook input priority 1000000;\n"
                   "meta l4proto { tcp, udp } th dport %u-%u goto checked\n"
                   "ip saddr 10.213.0.0/16 goto checked\nct status snat,dnat goto checked\n",
                   NETPLAN_CHECKED_MARK, range->first, range->last));
    for (struct netplan_entry entry; netplan_next_entry(&r, NETPLAN_CLOSED_PORT, &entry);) {
        TRY(buf_printf(to, "%s dport %u goto checked\n", entry.firewall_port.is_udp ? "udp" : "tcp",
                       entry.firewall_port.number));
    }
    return buf_printf(to, "}\n");
}

/* ---- the tunnel ------------------------------------------------------------------------------ */

struct tunnel {
    struct netplan_tunnel_end own;
    struct netplan_port_range range;
    const char *family;
};

static bool find_tunnel(struct bytes plan, struct tunnel *ret_tunnel)
{
    struct netplan_entry own;
    if (!netplan_find_entry(plan, NETPLAN_TUNNEL, &own) ||
        !netplan_find_port_range(plan, &ret_tunnel->range)) {
        return false;
    }
    ret_tunnel->own = own.tunnel;
    ret_tunnel->family = family_of(bytes_of_str(own.tunnel.address));
    return true;
}

/* True for a user that service files may name. Root's traffic, such as ssh, must not depend on the
 * tunnel. */
static bool is_run_as_user(const struct netplan_entry *entry)
{
    return entry->kind == NETPLAN_CALLER && entry->caller.service.len == 0 &&
           entry->caller.user != 0;
}

/* Whatever responds to a packet from the tunnel goes back into the tunnel: a reply, a reset or an
 * ICMP error, from this machine or forwarded by it. `tunnel_sockets` notes the connections of
 * marked sockets before another firewall can overwrite the mark.
 *
 * A connection outlives the route to its container, and its packets would then take the default
 * route. `tunnel_forward` ends such a connection. */
/* clang-format off */
static const char REPLY_RULES[] =
    "chain tunnel_input {\n"
    "  iifname " LINK " ct state != related ct mark set ct mark | " REPLY_MARK "\n"
    "  iifname != " LINK " ct direction reply " IS_TUNNELED INTO_TUNNEL
    "}\n"
    "chain tunnel_sockets { type filter hook output priority -199;\n"
    "  oifname " LINK " " HAS_SOCKET_MARK "ct mark set ct mark | " REPLY_MARK "\n"
    "}\n"
    "chain tunnel_replies { type route hook output priority -150;\n"
    "  oifname != " LINK " " IS_TUNNELED INTO_TUNNEL
    "  ct state != related accept\n"
    "  " IS_TUNNELED INTO_TUNNEL
    "  oifname " LINK " ct mark & " REPLY_MARK " == 0 meta mark set meta mark | " OUTSIDE_MARK "\n"
    "}\n"
    "chain to_peer {\n"
    "  " IS_TUNNELED "drop\n"
    "  ct state related accept\n"
    "  icmp type { 3, 4, 5, 11, 12 } drop\n"
    "  icmpv6 type { 1, 2, 3, 4 } drop\n"
    "}\n"
    "chain tunnel_forward { type filter hook forward priority -1;\n"
    "  meta nfproto != ipv4 accept\n"
    "  oifname \"flv*\" accept\n"
    "  ip daddr != { 10.213.0.0/16, 240.0.0.0/5, 248.0.0.0/8 } accept\n"
    "  meta l4proto tcp reject with tcp reset\n"
    "  reject\n"
    "}\n";

/* clang-format on */

/* `from_peer` and `to_peer` get the packets of members that are outside the tunnel. */
static enum err write_active_tunnel_chains(struct bytes plan, const struct tunnel *t,
                                           struct buf *to)
{
    struct reader r = reader_of(plan);
    const struct netplan_port_range *range = &t->range;
    TRY(buf_printf(to,
                   "chain from_peer {\nct direction reply accept\nudp dport %u accept\n"
                   "tcp dport %u accept\nmeta l4proto { tcp, udp } th dport %u-%u drop\n}\n",
                   t->own.port, t->own.peer_port, range->first, range->last));
    TRY(buf_printf(
        to,
        "chain to_peer {\ntcp sport %u accept\nudp sport %u accept\n"
        "meta l4proto { tcp, udp } th dport %u-%u drop\n"
        "meta l4proto { tcp, udp } th sport %u-%u drop\n"
        "ip saddr 10.213.0.0/16 drop\nmeta skuid %u-%u drop\n" HAS_SOCKET_MARK "drop\n}\n",
        t->own.peer_port, t->own.port, range->first, range->last, range->first, range->last,
        NETPLAN_USERS_FIRST, NETPLAN_USERS_FIRST + NETPLAN_USERS_COUNT - 1));
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        if (is_run_as_user(&entry)) {
            TRY(buf_printf(to, "chain to_peer {\nct direction original meta skuid %u drop\n}\n",
                           entry.caller.user));
        }
    }
    /* Another firewall may allow these packets only on the machine's real interface. */
    TRY(buf_printf(to,
                   "chain tunnel_marks {\niifname " LINK " ct state established,related " SET_MARK
                   "iifname " LINK " meta l4proto { tcp, udp } th dport %u-%u " SET_MARK "}\n",
                   range->first, range->last));
    return buf_printf(to, "%s", REPLY_RULES);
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
    for (struct netplan_entry peer; netplan_next_entry(&r, NETPLAN_TUNNEL_PEER, &peer);) {
        const char *family = family_of(bytes_of_str(peer.tunnel.address));
        TRY(buf_printf(to,
                       "chain tunnel_input {\n%s saddr %s iifname != " LINK " jump from_peer\n}\n"
                       "chain tunnel_output {\n%s daddr %s oifname != " LINK
                       " tcp dport %u accept\n%s daddr %s oifname != " LINK " jump to_peer\n}\n",
                       family, peer.tunnel.address, family, peer.tunnel.address,
                       peer.tunnel.peer_port, family, peer.tunnel.address));
        TRY(buf_printf(to, "chain tunnel_marks {\n%s saddr %s udp dport { %u, %u } " SET_MARK "}\n",
                       family, peer.tunnel.address, t->own.port, t->own.probe_port));
    }
    return t->own.is_active ? write_active_tunnel_chains(plan, t, to) : ERR_OK;
}

/* Ends the connections that have lost their tunnel, and refuses new ones to instances there. Root
 * may connect, because `cluster up` tests the port range before it adds the machine again. */
static enum err write_former_peers(struct bytes plan, const struct netplan_port_range *range,
                                   struct buf *to)
{
    struct reader r = reader_of(plan);
    const size_t before = to->len;
    for (struct netplan_entry entry; netplan_next_entry(&r, NETPLAN_FORMER_PEER, &entry);) {
        TRY(buf_printf(
            to, "chain former_peers {\ntcp dport %u accept\n%s daddr %.*s goto to_former_peer\n}\n",
            entry.former_peer.peer_port, family_of(entry.former_peer.address),
            BYTES_PRINT(entry.former_peer.address)));
    }
    if (to->len == before) {
        return ERR_OK;
    }
    return buf_printf(
        to,
        "chain ended {\nmeta l4proto tcp reject with tcp reset\nreject\n}\n"
        "chain to_former_peer {\n" IS_TUNNELED "goto ended\nmeta skuid 0 accept\n"
        "ct direction original meta l4proto { tcp, udp } th dport %u-%u goto ended\n}\n"
        "chain former_output { type filter hook output priority 0;\ngoto former_peers\n}\n"
        "chain former_forward { type filter hook forward priority 0;\ngoto former_peers\n}\n",
        range->first, range->last);
}

/* ---- the reload guard ------------------------------------------------------------------------ */

/* Marks at least the packets that the guard selects, just before its table at priority 50. */
static enum err write_guard_marks(struct bytes plan, const struct netplan_port_range *range,
                                  struct buf *to)
{
    struct reader r = reader_of(plan);
    TRY(buf_printf(to,
                   "chain guard_input { type filter hook input priority 49;\n"
                   "ip saddr 10.213.0.0/16 goto checked\n}\n"
                   "chain guard_forward { type filter hook forward priority 49;\n" IS_TUNNELED
                   "goto checked\n}\n"
                   "chain guard_output { type filter hook output priority 49;\n" IS_TUNNELED
                   "goto checked\n" IS_SYN_ACK HAS_SOCKET_MARK "goto checked\n" IS_SYN_ACK
                   "meta skuid %u-%u goto checked\n",
                   NETPLAN_USERS_FIRST, NETPLAN_USERS_FIRST + NETPLAN_USERS_COUNT - 1));
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        const struct bytes peer = netplan_peer_address(&entry);
        if (peer.len > 0) {
            TRY(buf_printf(to,
                           "%s daddr %.*s meta l4proto { tcp, udp } th dport %u-%u goto checked\n",
                           family_of(peer), BYTES_PRINT(peer), range->first, range->last));
        }
    }
    return buf_printf(to, "}\n");
}

enum err netplan_copy_guard_entries(struct bytes plan, struct buf *to)
{
    struct tunnel tunnel;
    const bool has_backstop = netplan_has_backstop(plan);
    const bool is_encrypted = find_tunnel(plan, &tunnel) && tunnel.own.is_active;
    struct reader r = reader_of(plan);
    struct writer w = writer_of(to);
    for (struct netplan_entry entry; has_backstop && netplan_read_entry(&r, &entry);) {
        if ((entry.kind == NETPLAN_PORT_RANGE && entry.port_range.scanned_address == 0) ||
            (entry.kind == NETPLAN_FIREWALL && entry.firewall.closes_all_ports) ||
            (entry.kind == NETPLAN_TUNNEL_PEER && is_encrypted) ||
            entry.kind == NETPLAN_FORMER_PEER) {
            netplan_write_entry(&w, &entry);
        }
    }
    return w.err;
}

#define NOT_TO_TUNNEL "! -o " NETPLAN_TUNNEL_LINK_NAME " "
#define SYN_ACK_RULE  "-I OUTPUT ! -o lo -p tcp --tcp-flags SYN,ACK SYN,ACK "
#define WAS_TUNNELED  "-m connmark --mark " REPLY_MARK "/" REPLY_MARK " "

/* A member has these rules too, because it may be removed while the table is missing. WireGuard's
 * own datagrams pass, since they then carry the ICMP errors about other programs' packets. */
static enum err write_guard_of_peer(const struct netplan_entry *peer,
                                    const struct netplan_port_range *range, const char *drop,
                                    struct buf *to)
{
    const struct bytes address = netplan_peer_address(peer);
    TRY(buf_printf(to, "-I OUTPUT " NOT_TO_TUNNEL "-d %.*s " WAS_TUNNELED "%s",
                   BYTES_PRINT(address), drop));
    TRY(buf_printf(to, "-I FORWARD " NOT_TO_TUNNEL "-d %.*s " WAS_TUNNELED "%s",
                   BYTES_PRINT(address), drop));
    TRY(buf_printf(to, "-I OUTPUT " NOT_TO_TUNNEL "-d %.*s -p tcp --dport %u:%u %s",
                   BYTES_PRINT(address), range->first, range->last, drop));
    return buf_printf(
        to, "-I OUTPUT " NOT_TO_TUNNEL "-d %.*s -p udp -m udp --dport %u:%u -m udp ! --dport %u %s",
        BYTES_PRINT(address), range->first, range->last,
        peer->kind == NETPLAN_TUNNEL_PEER ? peer->tunnel.port : 0U, drop);
}

/* The guard keeps connection tracking active without the table. The rule for INPUT prevents that a
 * container's new connection is tracked without its translation, which could not be added later. */
enum err netplan_write_guard_rules(struct bytes entries, bool is_v6, const char *comment,
                                   struct buf *to)
{
    struct reader r = reader_of(entries);
    struct netplan_port_range range;
    bool has_peers = false;
    char drop[128];
    if (!netplan_find_port_range(entries, &range)) {
        return ERR_OK;
    }
    (void)snprintf(drop, sizeof(drop), "-m mark --mark 0/%u -m comment --comment %s -j DROP\n",
                   NETPLAN_CHECKED_MARK, comment);
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        const struct bytes peer = netplan_peer_address(&entry);
        if (peer.len > 0 && (strcmp(family_of(peer), "ip6") == 0) == is_v6) {
            has_peers = true;
            TRY(write_guard_of_peer(&entry, &range, drop, to));
        }
    }
    if (has_peers && !is_v6) {
        TRY(buf_printf(to, "-I INPUT -s 10.213.0.0/16 %s", drop));
    }
    if (!netplan_has_kind(entries, NETPLAN_FIREWALL)) {
        return ERR_OK;
    }
    TRY(buf_printf(to, SYN_ACK_RULE "-m mark --mark " SOCKET_MARK "/" SOCKET_MASK " %s", drop));
    return buf_printf(to, SYN_ACK_RULE "-m owner --uid-owner %u-%u %s", NETPLAN_USERS_FIRST,
                      NETPLAN_USERS_FIRST + NETPLAN_USERS_COUNT - 1, drop);
}

/* ---- the table, the link and the routes ------------------------------------------------------ */

enum err netplan_write_perimeter_chains(struct bytes plan, struct buf *to)
{
    struct netplan_entry firewall;
    struct netplan_port_range range;
    struct tunnel tunnel;
    if (!netplan_find_port_range(plan, &range)) {
        return ERR_OK;
    }
    if (netplan_find_entry(plan, NETPLAN_FIREWALL, &firewall)) {
        TRY(write_firewall(plan, &firewall.firewall, &range, to));
    }
    if (netplan_has_backstop(plan) || netplan_has_kind(plan, NETPLAN_INTERNAL)) {
        TRY(write_backstop_marks(plan, &range, to));
    }
    if (netplan_has_backstop(plan)) {
        TRY(write_guard_marks(plan, &range, to));
    }
    TRY(write_former_peers(plan, &range, to));
    return find_tunnel(plan, &tunnel) ? write_tunnel_chains(plan, &tunnel, to) : ERR_OK;
}

enum err netplan_copy_tunnel_entries(struct bytes plan, struct buf *to)
{
    const bool has_tunnel = netplan_has_kind(plan, NETPLAN_TUNNEL);
    struct reader r = reader_of(plan);
    struct writer w = writer_of(to);
    for (struct netplan_entry entry; has_tunnel && netplan_read_entry(&r, &entry);) {
        if ((entry.kind == NETPLAN_PORT_RANGE && entry.port_range.scanned_address == 0) ||
            entry.kind == NETPLAN_TUNNEL || entry.kind == NETPLAN_TUNNEL_PEER ||
            is_run_as_user(&entry)) {
            netplan_write_entry(&w, &entry);
        }
    }
    return w.err;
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
    for (struct netplan_entry peer; netplan_next_entry(&r, NETPLAN_TUNNEL_PEER, &peer);) {
        const bool is_v6 = strchr(peer.tunnel.address, ':') != NULL;
        if (peer.tunnel.port != 0) {
            TRY(buf_printf(to, "\n[Peer]\nAllowedIPs = %s\nEndpoint = %s%s%s:%u\nPublicKey = ",
                           peer.tunnel.address, is_v6 ? "[" : "", peer.tunnel.address,
                           is_v6 ? "]" : "", peer.tunnel.port));
            TRY(text_base64_encode(bytes_of(peer.tunnel.key, NETPLAN_KEY_BYTES), to));
        }
    }
    return buf_printf(to, "\n");
}

/* When the kernel routes its own ICMP message, the type and the code take the place of the
 * destination port (union flowi_uli). The ranges are the errors: types 3 to 5, 11 and 12, and in
 * IPv6 1 to 4. */
/* clang-format off */
#define NO_DEFAULT_ROUTE(range) \
    "rule add pref 2131 protocol kernel iif lo to " range " lookup main suppress_prefixlength 0\n" \
    "rule add pref 2131 protocol kernel iif lo to " range " unreachable\n"
static const char IPV4_RULES[] =
    EXEMPT_RULE "ipproto 1 fwmark " OUTSIDE_MARK "/" OUTSIDE_MARK "\n"
    TUNNEL_RULE "ipproto 1 dport 768-1535\n"
    TUNNEL_RULE "ipproto 1 dport 2816-3327\n"
    TUNNEL_RULE "from 10.213.0.0/16\n"
    NO_DEFAULT_ROUTE("10.213.0.0/16")
    NO_DEFAULT_ROUTE("240.0.0.0/5")
    NO_DEFAULT_ROUTE("248.0.0.0/8");
static const char IPV6_RULES[] =
    EXEMPT_RULE "ipproto 58 fwmark " OUTSIDE_MARK "/" OUTSIDE_MARK "\n"
    TUNNEL_RULE "ipproto 58 dport 256-1279\n";

/* clang-format on */

/* The server's own rule names a protocol. A reverse path check looks like a packet of root without
 * one, and must find the machine's real interface, or else ARP would fail. */
static enum err write_service_rules(const struct tunnel *t, uint32_t owner, struct buf *to)
{
    static const char *const SELECTORS[] = {TCP " dport", TCP " sport", UDP " dport", UDP " sport"};
    for (size_t i = 0; i < COUNT_OF(SELECTORS); i++) {
        TRY(buf_printf(to, TUNNEL_RULE "%s %u-%u\n", SELECTORS[i], t->range.first,
                       (unsigned)min_u64(t->range.last, UINT16_MAX - 1)));
    }
    TRY(buf_printf(to, "%s", strcmp(t->family, "ip") == 0 ? IPV4_RULES : IPV6_RULES));
    return buf_printf(to,
                      TUNNEL_RULE "uidrange %u-%u\n" TUNNEL_RULE TCP " uidrange %u-%u\n" TUNNEL_RULE
                                  "fwmark " REPLY_MARK "/" REPLY_MARK "\n",
                      NETPLAN_USERS_FIRST, NETPLAN_USERS_FIRST + NETPLAN_USERS_COUNT - 1, owner,
                      owner);
}

/* Covers the processes with the key `user` whose sockets have no mark. The server's user keeps the
 * lowest UDP ports outside the tunnel, because the node needs them to resolve its peers and to
 * measure the MTU. */
static enum err write_named_user_rules(struct bytes plan, uint32_t owner, struct buf *to)
{
    struct reader r = reader_of(plan);
    if (owner != 0) {
        TRY(buf_printf(to, TUNNEL_RULE UDP " dport 54-65534 uidrange %u-%u\n", owner, owner));
    }
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        if (is_run_as_user(&entry)) {
            TRY(buf_printf(to, TUNNEL_RULE "uidrange %u-%u\n", entry.caller.user,
                           entry.caller.user));
        }
    }
    return ERR_OK;
}

/* A probe of a public port, and the gateway's response, take the path of a visitor. The response to
 * a connection from the tunnel gets REPLY_MARK, and is then routed again. Only the reload guard
 * stops that response while the table is missing, so these rules require the guard. */
static enum err write_public_probe_rules(uint32_t owner, struct buf *to)
{
    static const uint16_t PUBLIC_PORTS[] = {80, 443};
    for (size_t i = 0; i < COUNT_OF(PUBLIC_PORTS); i++) {
        TRY(buf_printf(
            to, EXEMPT_RULE "iif lo " TCP " sport %u uidrange %u-%u fwmark 0/" REPLY_MARK "\n",
            PUBLIC_PORTS[i], owner, owner));
    }
    return buf_printf(to,
                      EXEMPT_RULE "iif lo " TCP " tos %#x uidrange %u-%u fwmark 0/" REPLY_MARK "\n",
                      (unsigned)NETPLAN_PUBLIC_PROBE_TOS, owner, owner);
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
    for (struct netplan_entry peer; netplan_next_entry(&r, NETPLAN_TUNNEL_PEER, &peer);) {
        if (peer.tunnel.peer_port != t.own.peer_port) {
            TRY(buf_printf(to, EXEMPT_RULE "iif lo " TCP " dport %u\n", peer.tunnel.peer_port));
        }
    }
    TRY(buf_printf(to, TUNNEL_RULE UDP " sport %u\n", t.own.probe_port));
    if (!t.own.is_active) {
        return ERR_OK;
    }
    TRY(write_service_rules(&t, owner, to));
    TRY(t.own.has_backstop ? write_public_probe_rules(owner, to) : ERR_OK);
    return write_named_user_rules(plan, owner, to);
}

static bool has_peer_at(struct bytes plan, const char *address)
{
    struct reader r = reader_of(plan);
    for (struct netplan_entry peer; netplan_next_entry(&r, NETPLAN_TUNNEL_PEER, &peer);) {
        if (strcmp(peer.tunnel.address, address) == 0) {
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
    for (struct netplan_entry peer;
         has_tunnel && netplan_next_entry(&current, NETPLAN_TUNNEL_PEER, &peer);) {
        TRY(buf_printf(to,
                       "route replace unreachable %s metric 2" ROUTE_OPTIONS "\n"
                       "route replace %s dev " NETPLAN_TUNNEL_LINK_NAME
                       " src %s metric 1" ROUTE_OPTIONS "\n",
                       peer.tunnel.address, peer.tunnel.address, t.own.address));
    }
    for (struct netplan_entry peer; netplan_next_entry(&earlier, NETPLAN_TUNNEL_PEER, &peer);) {
        if (!has_peer_at(plan, peer.tunnel.address)) {
            TRY(buf_printf(to, "route flush exact %s table " NETPLAN_TUNNEL_TABLE "\n",
                           peer.tunnel.address));
        }
    }
    return ERR_OK;
}
