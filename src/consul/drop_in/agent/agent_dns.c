/* Serves the client agent's DNS port. Each query is forwarded to a server, which passes it to its
 * own DNS frontend over the same transport, UDP or TCP (see dns_relay.h). An agent with DNS
 * settings of its own adds them to the query, and resolves outside names through its own recursors.
 *
 * The source address of a datagram can be forged. Other machines are therefore served only if they
 * are in a private network, with at most 512 bytes per datagram, or are listed in -dns-clients, in
 * which case that limit does not apply. */
#include "agent/agent_priv.h"

#include "agent_sync/dns_relay.h"
#include "dns/dns_agent_override.h"
#include "dns/dns_forwarder.h"
#include "dnsmsg/dnsmsg.h"
#include "log/log.h"
#include "net/net_set.h"
#include "resolver/reach.h"

#include <unistd.h>

#define QUESTION_TIMEOUT CLK_S(5) /* slightly longer than the timeout for a recursor */
#define CONN_IDLE        CLK_S(10)

enum {
    QUESTIONS_MAX = 1024,
    DNS_CONNS_MAX = 128,
    CONN_AHEAD_MAX = 64 * 1024
};

/* A DNS client's TCP connection. Its queries are handled one at a time. */
struct asker {
    struct conn net;
    struct list link;
    struct agent *agent;
    struct net_addr peer;
    struct question *question; /* the query in progress, or NULL */
    struct buf in;
    struct buf out; /* non-empty while a response is being sent */
    struct iovec iov;
    struct tcp_send_req send;
    struct loop_timer idle;
    bool ended; /* true once the client has finished sending */
};

/* A DNS query in progress. It is freed when it has a response, even if its client is gone. */
struct question {
    struct agent_ask ask;
    struct agent *agent;
    bool by_tcp;
    struct asker *asker; /* the TCP connection; NULL if it has closed or the query came over UDP */
    struct udp_path path;
    size_t max; /* maximum size of the response, in bytes */
    struct dnsmsg_query query;
    struct dns_forward forward;
    bool is_admitted; /* true if the client may use the port without a server's approval */
    struct http_field fields[2];
    uint8_t message[];
};

static void asker_answer(struct asker *asker, struct bytes answer);

/* ---- queries --------------------------------------------------------------------------------- */

static void question_answer(struct question *question, struct bytes answer)
{
    struct udp_socket *udp = &question->agent->dns.udp;
    if (question->asker != NULL) {
        asker_answer(question->asker, answer);
    } else if (!question->by_tcp && question->agent->dns.is_open) {
        memcpy(udp_room(udp, answer.len), answer.data, answer.len);
        udp_send(udp, &question->path, answer.len);
    }
    question->agent->dns.question_count--;
    mem_free(question);
}

static void question_refuse(struct question *question, enum dnsmsg_code code, uint16_t flags)
{
    uint8_t message[DNSMSG_PLAIN_MAX];
    question_answer(question, relay_bare_answer(&question->query, code, flags, message));
}

static void question_on_forwarded(struct dns_forward *forward, struct bytes response)
{
    question_answer(CONTAINER_OF(forward, struct question, forward), response);
}

static void question_on_done(struct agent_ask *ask, enum err err)
{
    struct question *question = CONTAINER_OF(ask, struct question, ask);
    struct dns_forwarder *forwarder = question->agent->dns.forwarder;
    bool has_answer =
        err == ERR_OK && ask->fetch.status == 200 && ask->fetch.answer.len >= DNSMSG_HEADER;
    struct bytes answer = has_answer ? ask->fetch.answer : BYTES_LITERAL("");
    if (forwarder != NULL && (has_answer || question->is_admitted) &&
        dns_forwarder_continue(forwarder, &question->forward, answer)) {
        return;
    }
    if (!has_answer) {
        question_refuse(
            question, err == ERR_OK && ask->fetch.status == 403 ? DNSMSG_REFUSED : DNSMSG_SERVFAIL,
            0);
    } else if (answer.len > question->max) {
        question_refuse(question, DNSMSG_NOERROR, DNSMSG_TC);
    } else {
        question_answer(question, answer);
    }
}

/* Sends a valid query to the agent's recursors or to a server. */
static void question_send(struct question *question, struct bytes message)
{
    struct agent *agent = question->agent;
    question->forward = (struct dns_forward){
        .query = &question->query, .max = question->max, .on_response = question_on_forwarded};
    if (agent->dns.forwarder != NULL && question->is_admitted &&
        dns_forwarder_start(agent->dns.forwarder, &question->forward)) {
        return;
    }
    if (agent->conf->has_dns_settings) {
        message = dns_override_write(&agent->settings->discovery.dns, &question->query,
                                     question->message);
    } else {
        message.data = memcpy(question->message, message.data, message.len);
    }
    question->fields[0] = agent->own_fields[0];
    question->fields[1] = (struct http_field){BYTES_LITERAL(WEB_REMOTE_CALLER), BYTES_LITERAL("1")};
    question->ask = (struct agent_ask){
        .fetch = {.method = HTTP1_METHOD_GET,
                  .target = bytes_of_str(question->by_tcp ? RELAY_PATH "?tcp" : RELAY_PATH),
                  .fields = question->fields,
                  .field_count = question->is_admitted ? 1 : 2,
                  .body = message,
                  .timeout = QUESTION_TIMEOUT,
                  .body_max = DNSMSG_MESSAGE_MAX},
        .repeatable = true,
        .patience = CLK_S(2),
        .on_done = question_on_done};
    agent_ask_start(agent, &question->ask);
}

/* Parses a DNS query and forwards or rejects it. Returns false, without responding, if `message` is
 * not a query. */
static bool question_take(struct agent *agent, struct bytes message, struct asker *asker,
                          const struct udp_path *path)
{
    size_t room = agent->conf->has_dns_settings ? DNS_OVERRIDE_QUERY_MAX : message.len;
    struct question *question = mem_alloc(sizeof(*question) + room);
    struct net_addr peer = path->peer;
    enum dnsmsg_code code = DNSMSG_NOERROR;
    net_addr_unmap(&peer);
    if (!dnsmsg_read_query(message, &question->query, &code)) {
        mem_free(question);
        return false;
    }
    bool is_near = net_addr_is_loopback(&peer);
    bool is_known = is_near || net_set_has(&agent->dns.clients, &peer);
    question->agent = agent;
    question->by_tcp = asker != NULL;
    question->asker = asker;
    question->path = *path;
    question->max = asker != NULL ? DNSMSG_MESSAGE_MAX
                    : is_known    ? question->query.size
                                  : DNSMSG_PLAIN_MAX;
    question->max = asker == NULL && question->max > UDP_RECV_MAX ? UDP_RECV_MAX : question->max;
    if (asker != NULL) {
        asker->question = question;
    }
    bool is_full = ++agent->dns.question_count > QUESTIONS_MAX;
    if (code != DNSMSG_NOERROR || is_full ||
        (!is_known && !net_set_has(&agent->dns.private_networks, &peer))) {
        question_refuse(question,
                        code != DNSMSG_NOERROR ? code
                        : is_full              ? DNSMSG_SERVFAIL
                                               : DNSMSG_REFUSED,
                        0);
        return true;
    }
    question->is_admitted = is_near || agent->conf->config.cluster.insecure_clients;
    question_send(question, message);
    return true;
}

static void agent_on_datagrams(struct udp_socket *socket, enum err err,
                               const struct udp_datagram *datagrams, size_t count)
{
    struct agent *agent = CONTAINER_OF(socket, struct agent, dns.udp);
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        (void)question_take(agent, datagrams[i].data, NULL, &datagrams[i].path);
    }
}

/* ---- connections ----------------------------------------------------------------------------- */

static void asker_on_closed(struct conn *net)
{
    struct asker *asker = CONTAINER_OF(net, struct asker, net);
    asker->agent->open--;
    asker->agent->dns.asker_count--;
    buf_done(&asker->in);
    buf_done(&asker->out);
    mem_free(asker);
}

static void asker_close(struct asker *asker)
{
    if (conn_is_closing(&asker->net)) {
        return;
    }
    if (asker->question != NULL) {
        asker->question->asker = NULL;
    }
    list_remove(&asker->link);
    loop_timer_cancel(asker->agent->loop, &asker->idle);
    conn_close(&asker->net, asker_on_closed);
}

static void asker_on_idle(struct loop_timer *timer)
{
    asker_close(CONTAINER_OF(timer, struct asker, idle));
}

/* Starts the connection's next buffered query unless a query or response is in progress. Each
 * message is preceded by its length (RFC 1035 section 4.2.2). */
static void asker_go_on(struct asker *asker)
{
    const struct udp_path path = {.peer = asker->peer};
    size_t len = asker->in.len >= 2 ? dnsmsg_get_u16(asker->in.data) : 0;
    if (asker->question != NULL || asker->out.len > 0) {
        return;
    }
    bool is_whole = asker->in.len >= 2 + len;
    if (is_whole && len <= UDP_RECV_MAX &&
        question_take(asker->agent, bytes_of(asker->in.data + 2, len), asker, &path)) {
        buf_consume(&asker->in, 2 + len);
    } else if (is_whole || asker->ended) {
        asker_close(asker);
    }
}

static void asker_on_sent(struct tcp_send_req *req, enum err err)
{
    struct asker *asker = CONTAINER_OF(req, struct asker, send);
    struct loop *loop = asker->agent->loop;
    buf_clear(&asker->out);
    if (err != ERR_OK || conn_is_closing(&asker->net)) {
        asker_close(asker);
        return;
    }
    loop_timer_after(loop, &asker->idle, CONN_IDLE, asker_on_idle);
    asker_go_on(asker);
}

static void asker_answer(struct asker *asker, struct bytes answer)
{
    asker->question = NULL;
    relay_frame(answer, &asker->out);
    asker->iov = (struct iovec){asker->out.data, asker->out.len};
    conn_send(&asker->net, &asker->send, &asker->iov, 1, asker_on_sent);
}

static void asker_on_recv(struct conn *net, enum err err, struct bytes data)
{
    struct asker *asker = CONTAINER_OF(net, struct asker, net);
    asker->ended = data.len == 0;
    if (err != ERR_OK || buf_append(&asker->in, data) != ERR_OK) {
        asker_close(asker);
    } else {
        asker_go_on(asker);
    }
}

static void agent_on_asker(struct tcp_listener *listener, int fd)
{
    struct agent *agent = CONTAINER_OF(listener, struct agent, dns.tcp);
    struct net_addr peer;
    if (agent->dns.asker_count == DNS_CONNS_MAX || !agent->dns.is_open ||
        net_peer_addr(fd, &peer) != ERR_OK) {
        (void)close(fd);
        return;
    }
    struct asker *asker = mem_alloc(sizeof(*asker));
    asker->agent = agent;
    asker->peer = peer;
    agent->open++;
    agent->dns.asker_count++;
    list_push_back(&agent->dns.askers, &asker->link);
    buf_init(&asker->in, CONN_AHEAD_MAX);
    buf_init(&asker->out, 2 + DNSMSG_MESSAGE_MAX);
    loop_timer_after(agent->loop, &asker->idle, CONN_IDLE, asker_on_idle);
    conn_open(&asker->net, agent->loop, fd, NULL);
    conn_recv_start(&asker->net, asker_on_recv);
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
    list_init(&agent->dns.askers);
    if (addr->len == 0) {
        return ERR_OK;
    }
    TRY(tcp_listen(&agent->dns.tcp, agent->loop, addr, false, agent_on_asker, note));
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
    while (!list_empty(&agent->dns.askers)) {
        asker_close(CONTAINER_OF(agent->dns.askers.next, struct asker, link));
    }
    struct dns_forwarder *forwarder = agent->dns.forwarder;
    agent->dns.forwarder = NULL;
    dns_forwarder_free(forwarder);
}
