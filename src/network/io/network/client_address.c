/* Makes a relayed connection arrive at a container with the client's address (ADR 0133).
 *
 * The relay's socket gets a loopback address, and the kernel's connection tracking gets an entry
 * that translates this address to the client's. All packets of a container pass its node, where the
 * responses are translated back. Without the entry, the node's table masquerades the connection.
 *
 * Source: linux/netfilter/nfnetlink_conntrack.h. */
#include "network/network_priv.h"

#include <linux/netfilter/nfnetlink.h>
#include <linux/netfilter/nfnetlink_conntrack.h>
#include <linux/netlink.h>

/* 127.213.0.0/16. With many addresses, closed connections do not use up the local ports. */
#define RELAY_SOURCES UINT32_C(0x7fd50000)

enum {
    FIRST_PACKET_TIME_S = 30
};

static size_t begin_nested(struct netlink_request *request, uint16_t type)
{
    return netlink_put_attribute(request, NLA_F_NESTED | type, bytes_of(NULL, 0));
}

static void put_tuple(struct netlink_request *request, uint16_t type, uint8_t protocol,
                      const struct sockaddr_in *from, const struct sockaddr_in *to)
{
    const size_t tuple = begin_nested(request, type);
    const size_t ip = begin_nested(request, CTA_TUPLE_IP);
    netlink_put_u32(request, CTA_IP_V4_SRC, from->sin_addr.s_addr);
    netlink_put_u32(request, CTA_IP_V4_DST, to->sin_addr.s_addr);
    netlink_end_nested(request, ip);
    const size_t ports = begin_nested(request, CTA_TUPLE_PROTO);
    (void)netlink_put_attribute(request, CTA_PROTO_NUM, bytes_of(&protocol, sizeof(protocol)));
    (void)netlink_put_attribute(request, CTA_PROTO_SRC_PORT,
                                bytes_of(&from->sin_port, sizeof(from->sin_port)));
    (void)netlink_put_attribute(request, CTA_PROTO_DST_PORT,
                                bytes_of(&to->sin_port, sizeof(to->sin_port)));
    netlink_end_nested(request, ports);
    netlink_end_nested(request, tuple);
}

bool client_address_can_be_shown(const struct net_addr *client, const struct net_addr *target)
{
    const uint32_t address = ntohl(client->sa.v4.sin_addr.s_addr);
    return !netplan_is_loopback(address) && address >> 16 != NETPLAN_CONTAINERS >> 16 &&
           netplan_is_container(ntohl(target->sa.v4.sin_addr.s_addr));
}

bool client_address_bind(struct router *router, int fd)
{
    const struct net_addr source = {
        .sa.v4 = {.sin_family = AF_INET,
                  .sin_addr.s_addr = htonl(RELAY_SOURCES | router->next_relay_source++)},
        .len = sizeof(struct sockaddr_in)};
    return bind(fd, &source.sa.any, source.len) == 0;
}

void client_address_translate(int fd, bool is_udp, const struct net_addr *client,
                              const struct net_addr *target)
{
    const struct nfgenmsg head = {.nfgen_family = AF_INET};
    const uint8_t protocol = is_udp ? IPPROTO_UDP : IPPROTO_TCP;
    struct net_addr source = {.len = sizeof(source.sa)};
    struct netlink_request request;
    if (getsockname(fd, &source.sa.any, &source.len) != 0) {
        return;
    }
    netlink_begin(&request, NFNL_SUBSYS_CTNETLINK << 8 | IPCTNL_MSG_CT_NEW,
                  NLM_F_CREATE | NLM_F_EXCL, bytes_of(&head, sizeof(head)));
    put_tuple(&request, CTA_TUPLE_ORIG, protocol, &source.sa.v4, &target->sa.v4);
    put_tuple(&request, CTA_TUPLE_REPLY, protocol, &target->sa.v4, &source.sa.v4);
    netlink_put_u32(&request, CTA_TIMEOUT, htonl(FIRST_PACKET_TIME_S));
    const size_t translation = begin_nested(&request, CTA_NAT_SRC);
    netlink_put_u32(&request, CTA_NAT_V4_MINIP, client->sa.v4.sin_addr.s_addr);
    netlink_end_nested(&request, translation);
    (void)netlink_call(NETLINK_NETFILTER, &request);
}
