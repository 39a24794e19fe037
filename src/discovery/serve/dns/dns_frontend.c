/* Receives DNS queries over UDP, and rate-limits the responses by source.
 *
 * The source address of a datagram can be spoofed. An untrusted source (neither this machine nor
 * listed in --dns-clients) therefore gets responses at a limited rate, and only small ones unless
 * it is in a private network. Above that rate it gets a truncated response that makes it retry over
 * TCP and is no larger than its query. Above a second limit its queries are dropped. */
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

bool dns_request_classify_source(struct dns_request *request)
{
    const struct dns_cfg *cfg = request->edge->cfg;
    struct net_addr peer = request->path.peer;
    net_addr_unmap(&peer);
    request->is_remote = false;
    if (!net_addr_is_loopback(&peer)) {
        struct net_addr here = request->path.local.len > 0 ? request->path.local : cfg->addr;
        net_addr_unmap(&here);
        here = net_addr_with_port(&here, net_addr_port(&peer));
        request->is_remote = !net_addr_eq(&here, &peer);
    }
    bool is_known = !request->is_remote || net_set_has(request->edge->clients, &peer);
    request->may_recurse = is_known || is_private_address(&peer);
    return is_known;
}

uint8_t *dns_response_buffer(struct dns_request *request)
{
    if (request->forward != NULL) {
        return request->edge->message;
    }
    return request->conn != NULL ? dns_conn_response_buffer(request->conn)
                                 : udp_reserve_send(&request->edge->udp, request->max);
}

void dns_send_response(struct dns_request *request, size_t len)
{
    if (request->forward != NULL) {
        request->forward->on_response(request->forward, bytes_of(request->edge->message, len));
    } else if (request->conn != NULL) {
        dns_conn_send(request->conn, len);
    } else {
        udp_send(&request->edge->udp, &request->path, len);
    }
}

static bool take_rate_limit_token(struct dns_thread_state *edge, struct limit_table *table,
                                  uint64_t key, uint32_t per_s)
{
    const struct limit_rate rate = {.limit = per_s / node_edge_count(node_edge_node(edge->node)),
                                    .per = CLK_S(1)};
    clk_ns wait = 0;
    return limit_take(table, &rate, key, loop_now(edge->loop), &wait);
}

static enum dns_outcome rate_limit_source(struct dns_thread_state *edge, struct net_addr peer)
{
    net_addr_unmap(&peer);
    struct bytes network = peer.sa.any.sa_family == AF_INET ? bytes_of(&peer.sa.v4.sin_addr, 3)
                                                            : bytes_of(&peer.sa.v6.sin6_addr, 7);
    uint64_t key = hash_bytes(edge->cache.seed, network);
    if (take_rate_limit_token(edge, &edge->networks, key, NETWORK_ANSWERS) &&
        take_rate_limit_token(edge, &edge->totals, 2, ALL_ANSWERS)) {
        return DNS_ANSWERED;
    }
    bool may_send_hint = take_rate_limit_token(edge, &edge->networks, ~key, NETWORK_HINTS) &&
                         take_rate_limit_token(edge, &edge->totals, 4, ALL_HINTS);
    return may_send_hint ? DNS_SENT_TO_TCP : DNS_DROPPED;
}

static void answer_datagram(struct dns_thread_state *edge, const struct udp_datagram *datagram)
{
    struct dns_request request;
    enum dnsmsg_rcode code = DNSMSG_NOERROR;
    enum dns_outcome ration = DNS_DROPPED;
    request.edge = edge;
    request.conn = NULL;
    request.forward = NULL;
    request.agent_recurses = false;
    request.has_awaited_directory = false;
    request.path = datagram->path;
    request.max = DNSMSG_PLAIN_MAX;
    if (dnsmsg_read_query(datagram->data, &request.query, &code) &&
        (code == DNSMSG_NOERROR || net_addr_port(&request.path.peer) >= FIRST_PORT)) {
        bool is_known = dns_request_classify_source(&request);
        ration = is_known ? DNS_ANSWERED : rate_limit_source(edge, request.path.peer);
        if (request.may_recurse) { /* a trusted or private source */
            request.max = request.query.size < UDP_SEND_MAX ? request.query.size : UDP_SEND_MAX;
        }
    }
    if (ration == DNS_ANSWERED) {
        dns_respond(&request, datagram->data, code);
    } else if (ration == DNS_SENT_TO_TCP) {
        dns_respond_with_status_only(&request, ration);
    } else {
        metric_add(&edge->stats.outcomes[DNS_DROPPED], 1);
    }
}

struct datagram_batch {
    struct dns_thread_state *edge;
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
    struct datagram_batch batch = {CONTAINER_OF(socket, struct dns_thread_state, udp), datagrams,
                                   count};
    if (err == ERR_OK) {
        dns_zone_with_snapshot(&batch.edge->zone, answer_datagrams, &batch);
    }
}
