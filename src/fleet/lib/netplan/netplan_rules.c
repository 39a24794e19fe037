/* Turns a network plan into an nftables table. Only numbers from the plan enter the text.
 *
 * Source: nft(8) of nftables 1.0.6. */
#include "netplan/netplan.h"

/* The part of the table that is the same for all plans. $links matches the node's own links.
 *
 * The links have route_localnet set, so that 127.0.0.1:PORT can lead to a container. The chain
 * `guard` keeps containers from using that setting to reach loopback ports, and from forging their
 * source address. The chain `entering` makes a container a local client of the listeners in its
 * `needs`, as a process is: the gateway lets only local clients call services by name. DNS queries
 * keep their source, which selects the project. */
/* clang-format off */
static const char FIXED_RULES[] =
    "chain guard { type filter hook prerouting priority -300;\n"
    "  iifname != $links accept\n"
    "  meta nfproto != ipv4 drop\n"
    "  ip saddr != 10.213.0.0/16 drop\n"
    "  fib saddr . iif oif missing drop\n"
    "  ip daddr 127.0.0.11 meta l4proto { tcp, udp } th dport 53 accept\n"
    "  ip daddr 127.0.0.0/8 drop\n"
    "}\n"
    "chain arriving { type nat hook prerouting priority -101;\n"
    "  iifname $links jump services\n"
    "  ip daddr != 127.0.0.0/8 fib daddr type local jump host_ports\n"
    "}\n"
    "chain local { type nat hook output priority -101;\n"
    "  fib daddr type local jump host_ports\n"
    "}\n"
    "chain unserved { type filter hook prerouting priority -90;\n"
    "  iifname $links ip daddr 240.0.0.0/5 meta l4proto tcp reject with tcp reset\n"
    "  iifname $links ip daddr 240.0.0.0/5 reject\n"
    "}\n"
    "chain passing { type filter hook forward priority 0;\n"
    "  iifname $links tcp flags syn tcp option maxseg size set rt mtu\n"
    "  oifname $links iifname != \"flv*\" ct state != { established, related }"
    " ct status & dnat == 0 drop\n"
    "}\n"
    "chain entering { type nat hook input priority 99;\n"
    "  iifname $links tcp dport != $dns_tcp ip daddr 127.0.0.0/8 snat ip to 127.0.0.1\n"
    "}\n"
    "chain leaving { type nat hook postrouting priority 99;\n"
    "  iifname $links masquerade\n"
    "  oifname $links ip saddr 127.0.0.0/8 masquerade\n"
    "}\n";

/* clang-format on */

static enum err write_dnat_rule(const struct netplan_entry *entry, struct buf *to)
{
    const size_t count = netplan_target_count(entry->targets);
    if (entry->kind == NETPLAN_FRONTEND) {
        TRY(buf_printf(to, "ip saddr " NETPLAN_IP " ",
                       NETPLAN_IP_PRINT(NETPLAN_CONTAINERS | entry->slot)));
    }
    if (entry->address != 0) {
        TRY(buf_printf(to, "ip daddr " NETPLAN_IP, NETPLAN_IP_PRINT(entry->address)));
    } else {
        TRY(buf_printf(to, "meta nfproto ipv4"));
    }
    TRY(buf_printf(to, " %s dport %u dnat ip ", entry->is_udp ? "udp" : "tcp", entry->port));
    if (count == 1) {
        const struct netplan_endpoint only = netplan_target_at(entry->targets, 0);
        return buf_printf(to, "to " NETPLAN_IP ":%u\n", NETPLAN_IP_PRINT(only.address), only.port);
    }
    TRY(buf_printf(to, "addr . port to numgen inc mod %zu map {", count));
    for (size_t i = 0; i < count; i++) {
        const struct netplan_endpoint target = netplan_target_at(entry->targets, i);
        TRY(buf_printf(to, "%s %zu : " NETPLAN_IP " . %u", i > 0 ? "," : "", i,
                       NETPLAN_IP_PRINT(target.address), target.port));
    }
    return buf_printf(to, " }\n");
}

static enum err write_dnat_rules(struct bytes plan, enum netplan_entry_kind kind, struct buf *to)
{
    struct reader r = reader_of(plan);
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        if (entry.kind == kind && entry.targets.len > 0) {
            TRY(write_dnat_rule(&entry, to));
        }
    }
    return ERR_OK;
}

bool netplan_has_host_ports(struct bytes plan)
{
    struct reader r = reader_of(plan);
    for (struct netplan_entry entry; netplan_read_entry(&r, &entry);) {
        if (entry.kind == NETPLAN_HOST_PORT && entry.targets.len > 0) {
            return true;
        }
    }
    return false;
}

enum err netplan_write_nft_rules(struct bytes plan, const struct netplan_node_params *node,
                                 struct buf *to)
{
    /* Adding the table first lets the deletion succeed if there is no table yet. */
    TRY(buf_printf(to, "add table inet " NETPLAN_TABLE_FORMAT "\n", node->tag));
    TRY(buf_printf(to, "delete table inet " NETPLAN_TABLE_FORMAT "\n", node->tag));
    if (!netplan_has_containers(plan)) {
        return ERR_OK;
    }
    TRY(buf_printf(to, "define links = \"" NETPLAN_LINK_FORMAT "*\"\n", node->tag));
    TRY(buf_printf(to, "define dns_tcp = %u\n", node->dns_tcp));
    TRY(buf_printf(to, "table inet " NETPLAN_TABLE_FORMAT " {\nchain services {\n", node->tag));
    for (int is_udp = 0; is_udp <= 1; is_udp++) {
        TRY(buf_printf(
            to, "ip daddr { " NETPLAN_IP ", 127.0.0.11 } %s dport 53 dnat ip to 127.0.0.1:%u\n",
            NETPLAN_IP_PRINT(NETPLAN_GATEWAY), is_udp ? "udp" : "tcp",
            (unsigned)(is_udp ? node->dns_udp : node->dns_tcp)));
    }
    TRY(write_dnat_rules(plan, NETPLAN_FRONTEND, to));
    TRY(write_dnat_rules(plan, NETPLAN_SERVICE, to));
    TRY(buf_printf(to, "}\nchain host_ports {\n"));
    TRY(write_dnat_rules(plan, NETPLAN_HOST_PORT, to));
    return buf_printf(to, "}\n%s}\n", FIXED_RULES);
}
