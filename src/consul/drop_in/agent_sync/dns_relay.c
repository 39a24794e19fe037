/* Relays DNS queries from client agents to this node's DNS port. Each query has its own socket,
 * which outlives the HTTP request. */
#include "agent_sync/dns_relay.h"

#include "loop/udp.h"

#define RELAY_TIMEOUT CLK_MS(4500)

struct dns_relay_http_request {
    struct web_op op; /* must be the first member */
    struct dns_relayed_query *relay;
};

/* One relayed query, owned by the loop of its request. `op` is NULL once the request has ended;
 * the struct is freed when its socket has closed. */
struct dns_relayed_query {
    struct dns_relay_http_request *op;
    struct loop *loop;
    struct dnsmsg_query query;
    bool by_tcp;
    struct udp_socket udp;
    struct conn tcp;
    struct tcp_send_req send;
    struct iovec iov;
    struct buf out;
    struct buf in;
    struct loop_timer timer;
};

struct bytes dns_relay_empty_response(const struct dnsmsg_query *query, enum dnsmsg_rcode code,
                                      uint16_t flags, uint8_t dest[DNSMSG_PLAIN_MAX])
{
    struct dnsmsg_writer w;
    const struct dnsmsg_response_rcode_and_flags end = {.code = code, .flags = flags};
    dnsmsg_write_begin(&w, dest, DNSMSG_PLAIN_MAX, query);
    return bytes_of(dest, dnsmsg_write_end(&w, &end));
}

void dns_relay_frame_for_tcp(struct bytes message, struct buf *to)
{
    struct writer w = writer_of(to);
    write_u8(&w, (uint8_t)(message.len >> 8));
    write_u8(&w, (uint8_t)message.len);
    write_raw(&w, message);
    CHECK(w.err == ERR_OK);
}

static void relay_on_udp_closed(struct udp_socket *socket)
{
    mem_free(CONTAINER_OF(socket, struct dns_relayed_query, udp));
}

static void relay_on_tcp_closed(struct conn *conn)
{
    struct dns_relayed_query *relay = CONTAINER_OF(conn, struct dns_relayed_query, tcp);
    buf_done(&relay->out);
    buf_done(&relay->in);
    mem_free(relay);
}

static void relay_cancel(struct web_op *op)
{
    struct dns_relayed_query *relay = CONTAINER_OF(op, struct dns_relay_http_request, op)->relay;
    relay->op = NULL;
    loop_timer_cancel(relay->loop, &relay->timer);
    if (relay->by_tcp) {
        conn_abort(&relay->tcp, relay_on_tcp_closed);
    } else {
        udp_close(&relay->udp, relay_on_udp_closed);
    }
}

static void relay_end(struct dns_relayed_query *relay, enum err err, struct bytes answer)
{
    if (relay->op == NULL) {
        return;
    }
    struct web_op *op = &relay->op->op;
    relay_cancel(op);
    web_op_end(op);
    if (err != ERR_OK) {
        web_refuse(op->frontend, op->request, err, NULL);
        return;
    }
    http_respond(op->request,
                 &(struct http_answer){.status = 200,
                                       .content_type = BYTES_LITERAL("application/dns-message"),
                                       .body = answer});
}

static void relay_on_timeout(struct loop_timer *timer)
{
    relay_end(CONTAINER_OF(timer, struct dns_relayed_query, timer), ERR_TIMEOUT, BYTES_LITERAL(""));
}

static void relay_on_datagram(struct udp_socket *socket, enum err err,
                              const struct udp_datagram *datagrams, size_t count)
{
    relay_end(CONTAINER_OF(socket, struct dns_relayed_query, udp), err,
              count > 0 ? datagrams[0].data : BYTES_LITERAL(""));
}

static void relay_on_recv(struct conn *conn, enum err err, struct bytes data)
{
    struct dns_relayed_query *relay = CONTAINER_OF(conn, struct dns_relayed_query, tcp);
    if (err == ERR_OK) {
        err = data.len == 0 ? ERR_CLOSED : buf_append(&relay->in, data);
    }
    if (err != ERR_OK) {
        relay_end(relay, err, BYTES_LITERAL(""));
    } else if (relay->in.len >= 2 && relay->in.len - 2 >= dnsmsg_get_u16(relay->in.data)) {
        relay_end(relay, err, bytes_from(buf_bytes(&relay->in), 2));
    }
}

static void relay_on_sent(struct tcp_send_req *req, enum err err)
{
    if (err != ERR_OK) {
        relay_end(CONTAINER_OF(req, struct dns_relayed_query, send), err, BYTES_LITERAL(""));
    }
}

static void relay_on_connect(struct conn *conn, enum err err)
{
    struct dns_relayed_query *relay = CONTAINER_OF(conn, struct dns_relayed_query, tcp);
    if (err != ERR_OK || relay->op == NULL) {
        relay_end(relay, err, BYTES_LITERAL(""));
        return;
    }
    relay->iov = (struct iovec){relay->out.data, relay->out.len};
    conn_recv_start(conn, relay_on_recv);
    conn_send(conn, &relay->send, &relay->iov, 1, relay_on_sent);
}

static enum err relay_send(struct dns_relayed_query *relay, struct net_addr frontend,
                           struct bytes question)
{
    enum dnsmsg_rcode code = DNSMSG_NOERROR;
    if (question.len > UDP_RECV_MAX || !dnsmsg_read_query(question, &relay->query, &code)) {
        return ERR_BAD_INPUT;
    }
    enum err err = frontend.len == 0            ? ERR_UNSUPPORTED
                   : net_addr_is_any(&frontend) ? net_addr_make(BYTES_LITERAL("127.0.0.1"),
                                                                net_addr_port(&frontend), &frontend)
                                                : ERR_OK;
    TRY(err);
    if (relay->by_tcp) {
        buf_init(&relay->out, 2 + DNSMSG_MESSAGE_MAX);
        buf_init(&relay->in, 2 + DNSMSG_MESSAGE_MAX);
        dns_relay_frame_for_tcp(question, &relay->out);
        conn_connect(&relay->tcp, relay->loop, &frontend, NULL, RELAY_TIMEOUT, relay_on_connect);
        return ERR_OK;
    }
    TRY(udp_connect(&relay->udp, relay->loop, &frontend));
    /* The response is at most as large as the query allows. */
    udp_set_recv_sizes(&relay->udp, relay->query.size, 2 * UDP_SEND_MAX);
    memcpy(udp_reserve_send(&relay->udp, question.len), question.data, question.len);
    udp_send(&relay->udp, NULL, question.len);
    udp_recv_start(&relay->udp, relay_on_datagram);
    return ERR_OK;
}

void dns_relay_start(const struct web_ask *request, const struct net_addr *frontend)
{
    struct dns_relay_http_request *op = web_op_new(request->frontend, request->http, sizeof(*op));
    if (op == NULL) {
        return;
    }
    struct dns_relayed_query *relay = mem_alloc(sizeof(*relay));
    relay->op = op;
    relay->loop = request->frontend->web->loop;
    relay->by_tcp = web_flag(request, "tcp");
    enum err err = relay_send(relay, *frontend, request->http->body);
    if (err != ERR_OK) {
        mem_free(relay);
        web_refuse(request->frontend, request->http, err,
                   err == ERR_UNSUPPORTED ? "this server's ports.dns is off" : NULL);
        return;
    }
    op->relay = relay;
    op->op.cancel = relay_cancel;
    op->op.for_client_only = true;
    web_op_begin(&op->op);
    loop_timer_after(relay->loop, &relay->timer, RELAY_TIMEOUT, relay_on_timeout);
}
