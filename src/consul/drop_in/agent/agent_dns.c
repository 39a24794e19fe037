/* Serves the client agent's DNS port. Each query is forwarded to a server, which passes it to its
 * own DNS frontend over the same transport, UDP or TCP (see dns_relay.h). An agent with DNS
 * settings of its own adds them to the query, and resolves outside names through its own recursors.
 *
 * The source address of a datagram can be forged. Other machines are therefore served only if they
 * are in a private network or are listed in -dns-clients. */
#include "agent/agent_priv.h"

#include "agent_sync/dns_relay.h"
#include "dns/dns_agent_override.h"
#include "dns/dns_forwarder.h"
#include "dnsmsg/dnsmsg.h"
#include "log/log.h"
#include "net/net_set.h"
#include "resolver/reach.h"

#include <unistd.h>

#define LOOKUP_TIMEOUT CLK_S(5) /* slightly longer than the timeout for a recursor */
#define CONN_IDLE      CLK_S(10)

enum {
    LOOKUPS_MAX = 1024,
    DNS_CONNS_MAX = 128,
    CONN_AHEAD_MAX = 64 * 1024
};

/* A DNS client's TCP connection. Its queries are handled one at a time. */
struct dns_tcp_client {
    struct conn net;
    struct list link;
    struct agent *agent;
    struct net_addr peer;
    struct agent_dns_query *lookup; /* the query in progress, or NULL */
    struct buf in;
    struct buf out; /* non-empty while a response is being sent */
    struct iovec iov;
    struct tcp_send_req send;
    struct loop_timer idle;
    bool ended; /* true once the client has finished sending */
};

/* A DNS query in progress. It is freed when it has a response, even if its client is gone. */
struct agent_dns_query {
    struct agent_rpc rpc;
    struct agent *agent;
    bool by_tcp;
    /* the TCP connection; NULL if it has closed or the query came over UDP */
    struct dns_tcp_client *client;
    struct udp_peer_and_local_address path;
    size_t max; /* maximum size of the response, in bytes */
    struct dnsmsg_query query;
    struct dns_forward_request forward;
    bool is_admitted; /* true if the client may use the port without a server's approval */
    struct http_field fields[2];
    uint8_t message[];
};

static void tcp_client_send_response(struct dns_tcp_client *client, struct bytes answer);

/* ---- queries --------------------------------------------------------------------------------- */

static void respond_to_dns_query(struct agent_dns_query *lookup, struct bytes answer)
{
    struct udp_socket *udp = &lookup->agent->dns.udp;
    if (lookup->client != NULL) {
        tcp_client_send_response(lookup->client, answer);
    } else if (!lookup->by_tcp && lookup->agent->dns.is_open) {
        memcpy(udp_reserve_send(udp, answer.len), answer.data, answer.len);
        udp_send(udp, &lookup->path, answer.len);
    }
    lookup->agent->dns.lookup_count--;
    mem_free(lookup);
}

static void respond_to_dns_query_with_rcode(struct agent_dns_query *lookup, enum dnsmsg_rcode code,
                                            uint16_t flags)
{
    uint8_t message[DNSMSG_PLAIN_MAX];
    respond_to_dns_query(lookup, dns_relay_empty_response(&lookup->query, code, flags, message));
}

static void on_recursor_response(struct dns_forward_request *forward, struct bytes response)
{
    respond_to_dns_query(CONTAINER_OF(forward, struct agent_dns_query, forward), response);
}

static void on_server_dns_response(struct agent_rpc *rpc, enum err err)
{
    struct agent_dns_query *lookup = CONTAINER_OF(rpc, struct agent_dns_query, rpc);
    struct dns_forwarder *forwarder = lookup->agent->dns.forwarder;
    bool has_answer =
        err == ERR_OK && rpc->fetch.status == 200 && rpc->fetch.answer.len >= DNSMSG_HEADER;
    struct bytes answer = has_answer ? rpc->fetch.answer : BYTES_LITERAL("");
    if (forwarder != NULL && (has_answer || lookup->is_admitted) &&
        dns_forwarder_follow_cname(forwarder, &lookup->forward, answer)) {
        return;
    }
    if (!has_answer) {
        respond_to_dns_query_with_rcode(
            lookup, err == ERR_OK && rpc->fetch.status == 403 ? DNSMSG_REFUSED : DNSMSG_SERVFAIL,
            0);
    } else if (answer.len > lookup->max) {
        respond_to_dns_query_with_rcode(lookup, DNSMSG_NOERROR, DNSMSG_TC);
    } else {
        respond_to_dns_query(lookup, answer);
    }
}

/* Sends a valid query to the agent's recursors or to a server. */
static void forward_dns_query(struct agent_dns_query *lookup, struct bytes message)
{
    struct agent *agent = lookup->agent;
    lookup->forward = (struct dns_forward_request){
        .query = &lookup->query, .max = lookup->max, .on_response = on_recursor_response};
    if (agent->dns.forwarder != NULL && lookup->is_admitted &&
        dns_forwarder_try_forward_query(agent->dns.forwarder, &lookup->forward)) {
        return;
    }
    if (agent->conf->has_dns_settings) {
        message = dns_encode_query_with_settings(&agent->settings->discovery.dns, &lookup->query,
                                                 lookup->message);
    } else {
        message.data = memcpy(lookup->message, message.data, message.len);
    }
    lookup->fields[0] = agent->own_fields[0];
    lookup->fields[1] = (struct http_field){BYTES_LITERAL(WEB_REMOTE_CALLER), BYTES_LITERAL("1")};
    lookup->rpc = (struct agent_rpc){
        .fetch = {.method = HTTP1_METHOD_GET,
                  .target = bytes_of_str(lookup->by_tcp ? DNS_RELAY_PATH "?tcp" : DNS_RELAY_PATH),
                  .fields = lookup->fields,
                  .field_count = lookup->is_admitted ? 1 : 2,
                  .body = message,
                  .timeout = LOOKUP_TIMEOUT,
                  .body_max = DNSMSG_MESSAGE_MAX},
        .idempotent = true,
        .retry_timeout = CLK_S(2),
        .on_done = on_server_dns_response};
    agent_rpc_start(agent, &lookup->rpc);
}

/* Parses a DNS query and forwards or rejects it. Returns false, without responding, if `message` is
 * not a query. */
static bool handle_dns_query(struct agent *agent, struct bytes message,
                             struct dns_tcp_client *client,
                             const struct udp_peer_and_local_address *path)
{
    size_t capacity = agent->conf->has_dns_settings ? DNS_OVERRIDE_QUERY_MAX : message.len;
    struct agent_dns_query *lookup = mem_alloc(sizeof(*lookup) + capacity);
    struct net_addr peer = path->peer;
    enum dnsmsg_rcode code = DNSMSG_NOERROR;
    net_addr_unmap(&peer);
    if (!dnsmsg_read_query(message, &lookup->query, &code)) {
        mem_free(lookup);
        return false;
    }
    bool is_near = net_addr_is_loopback(&peer);
    bool is_known = is_near || net_set_has(&agent->dns.clients, &peer);
    lookup->agent = agent;
    lookup->by_tcp = client != NULL;
    lookup->client = client;
    lookup->path = *path;
    lookup->max = client != NULL ? DNSMSG_MESSAGE_MAX : min_u64(lookup->query.size, UDP_SEND_MAX);
    if (client != NULL) {
        client->lookup = lookup;
    }
    bool is_full = ++agent->dns.lookup_count > LOOKUPS_MAX;
    if (code != DNSMSG_NOERROR || is_full ||
        (!is_known && !net_set_has(&agent->dns.private_networks, &peer))) {
        respond_to_dns_query_with_rcode(lookup,
                                        code != DNSMSG_NOERROR ? code
                                        : is_full              ? DNSMSG_SERVFAIL
                                                               : DNSMSG_REFUSED,
                                        0);
        return true;
    }
    lookup->is_admitted = is_near || agent->conf->config.cluster.insecure_clients;
    forward_dns_query(lookup, message);
    return true;
}

static void agent_on_datagrams(struct udp_socket *socket, enum err err,
                               const struct udp_datagram *datagrams, size_t count)
{
    struct agent *agent = CONTAINER_OF(socket, struct agent, dns.udp);
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        (void)handle_dns_query(agent, datagrams[i].data, NULL, &datagrams[i].path);
    }
}

/* ---- connections ----------------------------------------------------------------------------- */

static void tcp_client_on_closed(struct conn *net)
{
    struct dns_tcp_client *client = CONTAINER_OF(net, struct dns_tcp_client, net);
    client->agent->open--;
    client->agent->dns.conn_count--;
    buf_done(&client->in);
    buf_done(&client->out);
    mem_free(client);
}

static void tcp_client_close(struct dns_tcp_client *client)
{
    if (conn_is_closing(&client->net)) {
        return;
    }
    if (client->lookup != NULL) {
        client->lookup->client = NULL;
    }
    list_remove(&client->link);
    loop_timer_cancel(client->agent->loop, &client->idle);
    conn_close(&client->net, tcp_client_on_closed);
}

static void tcp_client_on_idle(struct loop_timer *timer)
{
    tcp_client_close(CONTAINER_OF(timer, struct dns_tcp_client, idle));
}

/* Starts the connection's next buffered query unless a query or response is in progress. Each
 * message is preceded by its length (RFC 1035 section 4.2.2). */
static void tcp_client_next_query(struct dns_tcp_client *client)
{
    const struct udp_peer_and_local_address path = {.peer = client->peer};
    size_t len = client->in.len >= 2 ? dnsmsg_get_u16(client->in.data) : 0;
    if (client->lookup != NULL || client->out.len > 0) {
        return;
    }
    bool is_whole = client->in.len >= 2 + len;
    if (is_whole && len <= UDP_RECV_MAX &&
        handle_dns_query(client->agent, bytes_of(client->in.data + 2, len), client, &path)) {
        buf_consume(&client->in, 2 + len);
    } else if (is_whole || client->ended) {
        tcp_client_close(client);
    }
}

static void tcp_client_on_sent(struct tcp_send_req *req, enum err err)
{
    struct dns_tcp_client *client = CONTAINER_OF(req, struct dns_tcp_client, send);
    struct loop *loop = client->agent->loop;
    buf_clear(&client->out);
    if (err != ERR_OK || conn_is_closing(&client->net)) {
        tcp_client_close(client);
        return;
    }
    loop_timer_after(loop, &client->idle, CONN_IDLE, tcp_client_on_idle);
    tcp_client_next_query(client);
}

static void tcp_client_send_response(struct dns_tcp_client *client, struct bytes answer)
{
    client->lookup = NULL;
    dns_relay_frame_for_tcp(answer, &client->out);
    client->iov = (struct iovec){client->out.data, client->out.len};
    conn_send(&client->net, &client->send, &client->iov, 1, tcp_client_on_sent);
}

static void tcp_client_on_recv(struct conn *net, enum err err, struct bytes data)
{
    struct dns_tcp_client *client = CONTAINER_OF(net, struct dns_tcp_client, net);
    client->ended = data.len == 0;
    if (err != ERR_OK || buf_append(&client->in, data) != ERR_OK) {
        tcp_client_close(client);
    } else {
        tcp_client_next_query(client);
    }
}

static void on_tcp_accept(struct tcp_listener *listener, int fd)
{
    struct agent *agent = CONTAINER_OF(listener, struct agent, dns.tcp);
    struct net_addr peer;
    if (agent->dns.conn_count == DNS_CONNS_MAX || !agent->dns.is_open ||
        net_peer_addr(fd, &peer) != ERR_OK) {
        (void)close(fd);
        return;
    }
    struct dns_tcp_client *client = mem_alloc(sizeof(*client));
    client->agent = agent;
    client->peer = peer;
    agent->open++;
    agent->dns.conn_count++;
    list_push_back(&agent->dns.conns, &client->link);
    buf_init(&client->in, CONN_AHEAD_MAX);
    buf_init(&client->out, 2 + DNSMSG_MESSAGE_MAX);
    loop_timer_after(agent->loop, &client->idle, CONN_IDLE, tcp_client_on_idle);
    conn_open(&client->net, agent->loop, fd, NULL);
    conn_recv_start(&client->net, tcp_client_on_recv);
}

/* ---- the port -------------------------------------------------------------------------------- */

static void agent_on_udp_closed(struct udp_socket *socket)
{
    CONTAINER_OF(socket, struct agent, dns.udp)->open--;
}

static void agent_on_tcp_closed(struct tcp_listener *listener)
{
    CONTAINER_OF(listener, struct agent, dns.tcp)->open--;
}

enum err agent_dns_open(struct agent *agent, struct err_note *note)
{
    const struct net_addr *addr = &agent->settings->discovery.dns.addr;
    char text[NET_ADDR_TEXT_MAX];
    list_init(&agent->dns.conns);
    if (addr->len == 0) {
        return ERR_OK;
    }
    TRY(tcp_listen(&agent->dns.tcp, agent->loop, addr, false, on_tcp_accept, note));
    agent->open++;
    const enum err err = udp_listen(&agent->dns.udp, agent->loop, addr, note);
    if (err != ERR_OK) {
        tcp_listener_close(&agent->dns.tcp, agent_on_tcp_closed);
        return err;
    }
    agent->open++;
    agent->dns.is_open = true;
    CHECK_OK(net_set_parse(REACH_PRIVATE_NETWORKS, &agent->dns.private_networks, note));
    CHECK_OK(net_set_parse(agent->settings->discovery.dns.clients, &agent->dns.clients, note));
    if (agent->settings->discovery.dns.recursor_count > 0) {
        agent->dns.forwarder = dns_forwarder_new(agent->loop, &agent->settings->discovery.dns);
    }
    udp_recv_start(&agent->dns.udp, agent_on_datagrams);
    log_event(LOG_DOOR_LISTENING, "door=dns addr=%s", net_addr_format(addr, text));
    return ERR_OK;
}

void agent_dns_close(struct agent *agent)
{
    if (!agent->dns.is_open) {
        return;
    }
    agent->dns.is_open = false;
    net_set_done(&agent->dns.private_networks);
    net_set_done(&agent->dns.clients);
    udp_close(&agent->dns.udp, agent_on_udp_closed);
    tcp_listener_close(&agent->dns.tcp, agent_on_tcp_closed);
    while (!list_empty(&agent->dns.conns)) {
        tcp_client_close(CONTAINER_OF(agent->dns.conns.next, struct dns_tcp_client, link));
    }
    struct dns_forwarder *forwarder = agent->dns.forwarder;
    agent->dns.forwarder = NULL;
    dns_forwarder_free(forwarder);
}
