/* Relays connections to TCP ports. A connection passes the same circuit breakers, load balancer and
 * retries as a request. The gateway connects at once, because the server may speak first, and the
 * exchange becomes a tunnel (tunnel.c) when an instance has accepted the connection.
 *
 * No byte of the client is consumed before then, so another instance can always be tried. */
#include "exchange/tcp.h"

#include "exchange/attempt.h"
#include "exchange/tunnel.h"
#include "proxy_headers/ids.h"
#include "proxy_io/downstream.h"
#include "proxy_metrics/metrics.h"
#include "proxy_state/exchange.h"
#include "proxy_state/ports.h"
#include "proxy_state/state.h"
#include "route/route_network.h"
#include "routing/route.h"
#include "upstream/endpoint.h"
#include "upstream/policy.h"

enum {
    STATUS_CONNECTED = 200 /* for the access log and the metrics, as in nginx's stream module */
};

struct gw_tcp_port *gw_port_find(struct gateway_edge *edge, uint16_t number)
{
    LIST_FOREACH_ENTRY (struct gw_tcp_port, port, &edge->ports, link) {
        if (port->number == number) {
            return port;
        }
    }
    return NULL;
}

static void adjust_connection_count(struct gw_tcp_port *port, int64_t change)
{
    metric_gauge_set(&port->connections, metric_gauge_get(&port->connections) + change);
}

/* Returns the reason why the port rejects the client, or GATEWAY_REASON_NONE. */
static enum gateway_reason tcp_client_rejection_reason(const struct gw_exchange *ex,
                                                       const struct gw_tcp_port *port,
                                                       const struct tcp_cfg *cfg)
{
    if (cfg->allow.count > 0 && ex->downstream->peer->hides_client) {
        return GATEWAY_REASON_ADDRESS_UNKNOWN;
    }
    if (cfg->allow.count > 0 && !route_networks_contain(&cfg->allowed, ex->ip)) {
        return GATEWAY_REASON_ADDRESS_DENIED;
    }
    if (ex->downstream->peer->busy) {
        return GATEWAY_REASON_OVERLOAD;
    }
    return metric_gauge_get(&port->connections) >= cfg->max_connections ? GATEWAY_REASON_OVERFLOW
                                                                        : GATEWAY_REASON_NONE;
}

static void mark_as_tcp(struct gw_exchange *ex)
{
    ex->tcp = true;
    ex->upgrade = true;    /* balanced like a WebSocket, which stays with its instance */
    ex->idempotent = true; /* connecting has no effect, so it may probe a breaker */
    ex->method = BYTES_LITERAL("TCP");
    ex->downstream->body.done = true; /* the client's bytes wait until the tunnel opens */
    gw_ids_make(ex);
}

/* Some clients ask for h2c or for TLS in every first request, and continue without. */
static bool requests_other_protocol(const struct http1_head *head, const uint8_t *data)
{
    if (head->upgrade != HTTP1_UPGRADE_OTHER) {
        return false;
    }
    const struct bytes value =
        http1_span_bytes(http1_head_field(head, HTTP1_HEADER_UPGRADE)->value, data);
    return !bytes_eq_nocase(value, BYTES_LITERAL("h2c")) &&
           !bytes_has_prefix(value, BYTES_LITERAL("TLS/"));
}

bool gw_tcp_is_needed_for(const struct http1_head *head, const uint8_t *data)
{
    return head->target_form == HTTP1_TARGET_ABSOLUTE ||
           head->target_form == HTTP1_TARGET_AUTHORITY || requests_other_protocol(head, data);
}

void gw_tcp_begin_call(struct gw_exchange *ex)
{
    mark_as_tcp(ex);
    if (gw_route_call(ex)) {
        gw_exchange_enter(ex);
    }
}

void gw_tcp_begin(struct gw_exchange *ex, uint16_t number)
{
    struct gateway_edge *edge = ex->edge;
    struct gw_tcp_port *port = gw_port_find(edge, number);
    mark_as_tcp(ex);
    if (port == NULL || !port->wanted) {
        gw_exchange_refuse(ex, GATEWAY_REASON_NO_ROUTE, NULL);
        return;
    }
    ex->table = edge->table;
    ex->table->refs++;
    const struct traffic_service *traffic =
        traffic_table_find(ex->table->traffic, bytes_of_str(port->service));
    const struct tcp_cfg *cfg = &traffic->policy.tcp;
    struct gw_service *service = ex->table->services[traffic->number];
    ex->host = bytes_of_str(port->addr_text);
    ex->service_name = traffic->name;
    if (service != NULL) {
        gw_route_to(ex, service, traffic);
    }
    enum gateway_reason reason = tcp_client_rejection_reason(ex, port, cfg);
    if (reason != GATEWAY_REASON_NONE || service == NULL) {
        gw_exchange_refuse(ex, reason != GATEWAY_REASON_NONE ? reason : GATEWAY_REASON_NO_ENDPOINT,
                           NULL);
        return;
    }
    ex->port = port;
    adjust_connection_count(port, 1);
    ex->balance_key = hash_bytes((struct hash_seed){0, 0}, ex->ip);
    ex->tunnel_timeout = cfg->idle_timeout != 0 ? cfg->idle_timeout : ex->tunnel_timeout;
    /* A half-closed connection and a slow reader are normal in other protocols than HTTP. */
    ex->body_timeout = ex->tunnel_timeout;
    gw_exchange_enter(ex);
}

void gw_tcp_connected(struct gw_exchange *ex)
{
    struct gw_endpoint *endpoint = ex->endpoint;
    clk_ns now = loop_now(ex->edge->loop);
    gw_metrics_attempt(ex, BREAKER_OK);
    gw_endpoint_result(ex, BREAKER_OK, 0);
    gw_service_result(ex, BREAKER_OK, 0);
    balance_note(&endpoint->load, now - ex->progress, now);
    ex->status = STATUS_CONNECTED;
    ex->answered = ex->progress = now;
    ex->answer_begun = true;
    ex->phase = GW_ANSWERING;
    gw_tunnel_open(ex);
    /* Unlike a WebSocket, the connection is the instance's load, which the balancer must see. */
    endpoint->load.in_flight++;
    endpoint->streams++;
    gw_downstream_wake(ex->downstream);
}

void gw_tcp_refuse(struct gw_exchange *ex, enum gateway_reason reason)
{
    struct gw_downstream *client = ex->downstream;
    ex->status = gateway_reason_status(reason);
    gw_exchange_abort(ex, reason);
    gw_downstream_abort(client);
}

void gw_tcp_end(struct gw_exchange *ex)
{
    if (ex->tunnel) {
        ex->endpoint->load.in_flight--;
        ex->endpoint->streams--;
    }
    if (ex->port != NULL) {
        adjust_connection_count(ex->port, -1);
    }
}
