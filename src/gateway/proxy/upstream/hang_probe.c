/* Probes the instances that are in doubt; see hang_probe.h.
 *
 * Sources: RFC 9110 sections 9.3.7 (OPTIONS has no effect) and 10.1.1 (an unknown expectation), and
 * RFC 9113 section 3.4 (the preface). */
#include "upstream/hang_probe.h"

#include "mem/mem.h"
#include "net/fd_share.h"
#include "proxy_io/downstream.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "upstream/endpoint.h"
#include "upstream/service.h"
#include "upstream/upstream.h"

#include <stdio.h>

#define TICK CLK_MS(250)
/* For a client that may lose its session elsewhere, and if all other instances are silent too. */
#define LONG_WAIT        CLK_S(3)
#define CONNECT_TIMEOUT  CLK_S(2)
#define RESPONSE_TIMEOUT CLK_S(60)
/* Includes an empty SETTINGS frame. */
#define HTTP2_PREFACE "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0"

enum {
    /* A new connection notices a repaired network sooner than TCP's retransmissions do. */
    KEEPALIVE_S = 1,
    HOST_BYTES = 255
};

/* Counts as one of the edge thread's upstream connections, so that a shutdown waits for it. */
struct gw_hang_probe {
    struct gw_endpoint *endpoint; /* holds a reference */
    struct gw_service *service;   /* holds a reference */
    struct conn net;
    struct loop_timer tick;
    struct tcp_send_req send;
    struct iovec iov[2];
    clk_ns closes_at; /* 0 if there is no connection */
    bool is_http2;
    bool skips_handlers;
    size_t len;
    char request[HOST_BYTES + 128]; /* with HTTP/1.1, without the end of the head */
};

clk_ns gw_probe_wait_of(const struct gw_exchange *ex)
{
    const bool is_sticky = ex->stuck_to != 0 || gw_exchange_balance(ex)->kind == BALANCE_HASH;
    return is_sticky ? LONG_WAIT : GW_PROBE_WAIT;
}

bool gw_endpoint_is_silent(const struct gw_endpoint *endpoint, clk_ns time)
{
    return endpoint->doubted_since != 0 &&
           (endpoint->is_unreachable ||
            loop_now(endpoint->edge->loop) - endpoint->doubted_since >= time);
}

static void resume_requests(struct gw_endpoint *endpoint)
{
    for (struct list *link; (link = list_pop_front(&endpoint->awaiting_probe)) != NULL;) {
        struct gw_exchange *ex = CONTAINER_OF(link, struct gw_exchange, probe_link);
        ex->go_on_at = loop_now(ex->edge->loop);
        gw_downstream_wake(ex->downstream);
    }
}

static void end_doubt(struct gw_endpoint *endpoint)
{
    endpoint->doubted_since = 0;
    endpoint->is_unreachable = false;
    resume_requests(endpoint);
}

void gw_probe_note_response(struct gw_endpoint *endpoint)
{
    const struct breaker *breaker = &endpoint->breaker.own;
    endpoint->responded_at = loop_now(endpoint->edge->loop);
    if (!endpoint->gone && gw_endpoint_is_silent(endpoint, GW_PROBE_WAIT) &&
        breaker->cause != BREAKER_BY_ANSWERS &&
        endpoint->service->traffic->policy.breaker.is_adaptive) {
        gw_breaker_recover(endpoint->service, endpoint);
    }
    end_doubt(endpoint);
}

/* ---- the connection -------------------------------------------------------------------------- */

static void on_closed(struct conn *net)
{
    CONTAINER_OF(net, struct gw_hang_probe, net)->closes_at = 0;
}

static void disconnect(struct gw_hang_probe *probe)
{
    if (!conn_is_closing(&probe->net)) {
        conn_close(&probe->net, on_closed);
    }
}

/* The rest of a response is read until the next tick, because servers log a reset as an error. */
static void on_received(struct conn *net, enum err err, struct bytes data)
{
    struct gw_hang_probe *probe = CONTAINER_OF(net, struct gw_hang_probe, net);
    /* A server may reject the probe by closing the connection, without ending a TLS session. */
    if (err == ERR_OK || (err == ERR_CLOSED && conn_tls(net) != NULL)) {
        probe->closes_at = loop_now(probe->endpoint->edge->loop);
        gw_probe_note_response(probe->endpoint);
    }
    if (err != ERR_OK || data.len == 0) {
        disconnect(probe);
    }
}

static void on_sent(struct tcp_send_req *send, enum err err)
{
    if (err != ERR_OK) {
        disconnect(CONTAINER_OF(send, struct gw_hang_probe, send));
    }
}

static void on_connected(struct conn *net, enum err err)
{
    struct gw_hang_probe *probe = CONTAINER_OF(net, struct gw_hang_probe, net);
    if (conn_is_closing(net)) {
        return;
    }
    if (err != ERR_OK) {
        /* ERR_FULL is this node's own lack of descriptors. */
        if (err != ERR_FULL && probe->endpoint->doubted_since != 0) {
            probe->endpoint->is_unreachable = true;
            resume_requests(probe->endpoint);
        }
        disconnect(probe);
        return;
    }
    net_set_keepalive(net->tcp.fd, KEEPALIVE_S);
    const char *end = probe->skips_handlers ? "Expect: flotilla-probe\r\n\r\n" : "\r\n";
    probe->iov[0] = (struct iovec){probe->request, probe->len};
    probe->iov[1] = (struct iovec){(void *)(uintptr_t)end, strlen(end)};
    conn_recv_start(net, on_received);
    conn_send(net, &probe->send, probe->iov, probe->is_http2 ? 1 : 2, on_sent);
}

static void connect_probe(struct gw_hang_probe *probe)
{
    const struct gw_endpoint *endpoint = probe->endpoint;
    const struct policy *policy = &probe->service->traffic->policy;
    struct loop *loop = endpoint->edge->loop;
    struct tls *tls = NULL;
    if (gw_upstream_tls_digest(endpoint, policy) != 0) {
        tls = gw_upstream_session(endpoint, &policy->tls,
                                  bytes_of_str(probe->is_http2 ? "\x02h2" : "\x08http/1.1"));
    }
    probe->closes_at = loop_now(loop) + RESPONSE_TIMEOUT;
    tcp_charge_next_connect(loop, fd_share_upstream());
    conn_connect(&probe->net, loop, &endpoint->addr, tls, CONNECT_TIMEOUT, on_connected);
}

/* ---- starting and ending --------------------------------------------------------------------- */

static void free_probe(struct gw_hang_probe *probe)
{
    struct gateway_edge *edge = probe->endpoint->edge;
    probe->endpoint->probe = NULL;
    probe->service->probes--;
    gw_endpoint_unref(probe->endpoint);
    gw_service_unref(probe->service);
    mem_free(probe);
    edge->upstream_count--;
    gw_upstream_count(edge);
    gw_edge_check_end(edge);
}

static void on_tick(struct loop_timer *timer)
{
    struct gw_hang_probe *probe = CONTAINER_OF(timer, struct gw_hang_probe, tick);
    struct gw_endpoint *endpoint = probe->endpoint;
    struct loop *loop = endpoint->edge->loop;
    if (endpoint->gone || endpoint->down || endpoint->edge->stopping) {
        end_doubt(endpoint);
    }
    if (endpoint->doubted_since == 0 && probe->closes_at == 0) {
        free_probe(probe);
        return;
    }
    loop_timer_after(loop, timer, TICK, on_tick);
    if (probe->closes_at == 0) {
        connect_probe(probe);
    } else if (endpoint->doubted_since == 0 || loop_now(loop) >= probe->closes_at) {
        disconnect(probe);
    } else {
        gw_upstream_close_idle(endpoint); /* an idle connection blocks a server with one thread */
    }
}

/* The probe has the request's host, because frameworks report unknown hosts as errors. The target
 * is not "*", which crashes applications that build a URL from it. */
static void write_request(struct gw_hang_probe *probe, const struct gw_exchange *ex)
{
    probe->is_http2 = ex->multiplexed;
    if (probe->is_http2) {
        probe->len = sizeof(HTTP2_PREFACE) - 1;
        memcpy(probe->request, HTTP2_PREFACE, probe->len);
        return;
    }
    struct bytes host = bytes_of(ex->host.data, bytes_find(ex->host, ':'));
    if (host.len == 0 || host.len > HOST_BYTES || host.data[0] == '[') {
        host = BYTES_LITERAL("localhost");
    }
    probe->len = (size_t)snprintf(probe->request, sizeof(probe->request),
                                  "OPTIONS /.well-known/flotilla-probe HTTP/1.1\r\nHost: %.*s\r\n"
                                  "User-Agent: flotilla-probe\r\nConnection: close\r\n",
                                  BYTES_PRINT(host));
}

/* A Node.js server for WebSockets or Socket.IO may have no handler for other requests, and then
 * never responds to them. Node.js itself responds to an unknown expectation, with a 417. */
static void skip_handlers(struct gw_hang_probe *probe)
{
    if (!probe->skips_handlers && probe->closes_at != 0) {
        disconnect(probe); /* the next tick sends the probe again */
    }
    probe->skips_handlers = true;
}

/* Returns false if the request's endpoint gets no probes. */
static bool begin_doubt(struct gw_exchange *ex)
{
    struct gw_endpoint *endpoint = ex->endpoint;
    const struct policy *policy = &ex->traffic->policy;
    if (!ex->service->deployed.says.is_second_edition || ex->service->up < 2 || ex->tcp ||
        !endpoint->counts_up || endpoint->other.len > 0 || ex->edge->stopping ||
        policy->breaker.off || endpoint->breaker.own.order != BREAKER_AUTO) {
        return false;
    }
    if (endpoint->doubted_since == 0) {
        endpoint->doubted_since = loop_now(ex->edge->loop);
    }
    const bool is_socket = ex->upgrade || ex->is_socket_io;
    if (endpoint->probe == NULL) {
        endpoint->probe = mem_alloc(sizeof(*endpoint->probe));
        endpoint->probe->skips_handlers = is_socket;
        endpoint->probe->endpoint = endpoint;
        endpoint->probe->service = ex->service;
        endpoint->refs++;
        ex->service->refs++;
        ex->service->probes++;
        ex->edge->upstream_count++;
        write_request(endpoint->probe, ex);
        on_tick(&endpoint->probe->tick);
    } else if (is_socket) {
        skip_handlers(endpoint->probe);
    }
    return true;
}

bool gw_probe_before_sending(struct gw_exchange *ex, clk_ns deadline)
{
    struct gw_endpoint *endpoint = ex->endpoint;
    const clk_ns wait = gw_probe_wait_of(ex);
    if (!begin_doubt(ex) || gw_endpoint_is_silent(endpoint, LONG_WAIT)) {
        return false;
    }
    const clk_ns until = gw_endpoint_is_silent(endpoint, wait) ? loop_now(ex->edge->loop) + TICK
                                                               : endpoint->doubted_since + wait;
    if (until >= deadline) {
        return false;
    }
    ex->phase = GW_PAUSING;
    ex->go_on_at = until;
    ex->awaits_probe = true;
    list_init(&ex->probe_link);
    list_push_back(&endpoint->awaiting_probe, &ex->probe_link);
    gw_downstream_wake(ex->downstream);
    return true;
}

void gw_probe_note_unreachable(struct gw_exchange *ex)
{
    if (begin_doubt(ex)) {
        ex->endpoint->is_unreachable = true;
    }
}
