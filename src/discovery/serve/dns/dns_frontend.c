/* Receives DNS queries over UDP, and rate-limits the responses by source.
 *
 * The source address of a datagram can be spoofed. An untrusted source (neither this machine nor
 * listed in --dns-clients) therefore gets only small responses, at a limited rate. Above that rate
 * it gets a truncated response that makes it retry over TCP and is no larger than its query. Above
 * a second limit its queries are dropped. */
#include "dns/dns_priv.h"

/* Per-second limits, for the whole node, on responses to untrusted sources. A "hint" is a truncated
 * response that makes the client retry over TCP. */
enum {
    NETWORK_ANSWERS = 500, /* per IPv4 /24 or IPv6 /56 network */
    ALL_ANSWERS = 5000,
    NETWORK_HINTS = 2000,
    ALL_HINTS = 20000
};

enum {
    /* Invalid queries from lower source ports get no response: these ports belong to servers that
     * reply to anything, such as echo and DNS. */
    FIRST_PORT = 1024
};

/* True for private, shared and link-local addresses (RFC 1918, 6598, 3927, 4193, 4291). */
static bool is_private_address(const struct net_addr *addr)
{
    if (addr->sa.any.sa_family == AF_INET6) {
        const uint8_t *ip = addr->sa.v6.sin6_addr.s6_addr;
        return (ip[0] & 0xfe) == 0xfc || (ip[0] == 0xfe && (ip[1] & 0xc0) == 0x80);
    }
    uint32_t ip = ntohl(addr->sa.v4.sin_addr.s_addr);
    return ip >> 24 == 10 || ip >> 20 == 0xac1 || ip >> 16 == 0xc0a8 || ip >> 22 == 0x191 ||
           ip >> 16 == 0xa9fe;
}

bool dns_ask_weigh(struct dns_ask *ask)
{
    const struct dns_cfg *cfg = ask->edge->cfg;
    struct net_addr peer = ask->path.peer;
    net_addr_unmap(&peer);
    ask->is_stranger = false;
    if (!net_addr_is_loopback(&peer)) {
        struct net_addr here = ask->path.local.len > 0 ? ask->path.local : cfg->addr;
        net_addr_unmap(&here);
        here = net_addr_with_port(&here, net_addr_port(&peer));
        ask->is_stranger = !net_addr_eq(&here, &peer);
    }
    bool is_known = !ask->is_stranger || net_set_has(ask->edge->clients, &peer);
    ask->may_recurse = is_known || is_private_address(&peer);
    return is_known;
}

uint8_t *dns_ask_room(struct dns_ask *ask)
{
    if (ask->forward != NULL) {
        return ask->edge->message;
    }
    return ask->conn != NULL ? dns_conn_room(ask->conn) : udp_room(&ask->edge->udp, ask->max);
}

void dns_ask_send(struct dns_ask *ask, size_t len)
{
    if (ask->forward != NULL) {
        ask->forward->on_response(ask->forward, bytes_of(ask->edge->message, len));
    } else if (ask->conn != NULL) {
        dns_conn_send(ask->conn, len);
    } else {
        udp_send(&ask->edge->udp, &ask->path, len);
    }
}

static bool take_of_rate(struct dns_edge *edge, struct limit_table *table, uint64_t key,
                         uint32_t per_s)
{
    const struct limit_rate rate = {.limit = per_s / node_edge_count(node_edge_node(edge->node)),
                                    .per = CLK_S(1)};
    clk_ns wait = 0;
    return limit_take(table, &rate, key, loop_now(edge->loop), &wait);
}

static enum dns_outcome ration_of(struct dns_edge *edge, struct net_addr peer)
{
    net_addr_unmap(&peer);
    struct bytes network = peer.sa.any.sa_family == AF_INET ? bytes_of(&peer.sa.v4.sin_addr, 3)
                                                            : bytes_of(&peer.sa.v6.sin6_addr, 7);
    uint64_t key = hash_bytes(edge->cache.seed, network);
    if (take_of_rate(edge, &edge->networks, key, NETWORK_ANSWERS) &&
        take_of_rate(edge, &edge->totals, 2, ALL_ANSWERS)) {
        return DNS_ANSWERED;
    }
    bool is_told = take_of_rate(edge, &edge->networks, ~key, NETWORK_HINTS) &&
                   take_of_rate(edge, &edge->totals, 4, ALL_HINTS);
    return is_told ? DNS_SENT_TO_TCP : DNS_DROPPED;
}

static void answer_datagram(struct dns_edge *edge, const struct udp_datagram *datagram)
{
    struct dns_ask ask;
    enum dnsmsg_code code = DNSMSG_NOERROR;
    enum dns_outcome ration = DNS_DROPPED;
    ask.edge = edge;
    ask.conn = NULL;
    ask.forward = NULL;
    ask.agent_recurses = false;
    ask.path = datagram->path;
    ask.max = DNSMSG_PLAIN_MAX;
    if (dnsmsg_read_query(datagram->data, &ask.query, &code) &&
        (code == DNSMSG_NOERROR || net_addr_port(&ask.path.peer) >= FIRST_PORT)) {
        bool is_known = dns_ask_weigh(&ask);
        ration = is_known ? DNS_ANSWERED : ration_of(edge, ask.path.peer);
        if (is_known) {
            ask.max = ask.query.size < UDP_SEND_MAX ? ask.query.size : UDP_SEND_MAX;
        }
    }
    if (ration == DNS_ANSWERED) {
        dns_answer(&ask, datagram->data, code);
    } else if (ration == DNS_SENT_TO_TCP) {
        dns_answer_bare(&ask, ration);
    } else {
        metric_add(&edge->stats.outcomes[DNS_DROPPED], 1);
    }
}

struct datagram_batch {
    struct dns_edge *edge;
    const struct udp_datagram *datagrams;
    size_t count;
};

static void answer_datagrams(void *self)
{
    const struct datagram_batch *batch = self;
    for (size_t i = 0; i < batch->count; i++) {
        answer_datagram(batch->edge, &batch->datagrams[i]);
    }
}

void dns_on_datagrams(struct udp_socket *socket, enum err err, const struct udp_datagram *datagrams,
                      size_t count)
{
    struct datagram_batch batch = {CONTAINER_OF(socket, struct dns_edge, udp), datagrams, count};
    if (err == ERR_OK) {
        dns_zone_look(&batch.edge->zone, answer_datagrams, &batch);
    }
}
