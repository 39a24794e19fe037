/* Tunnels: what follows a 101 (Switching Protocols), bytes both ways until both sides have ended.
 *
 * Place: proxy/exchange. Only WebSocket gets one, and only when the instance says so: until then
 * the client's connection stays HTTP, and what it sends ahead waits (RFC 9110 section 7.8). Both
 * directions are then bodies that end with their connection, so back-pressure and limits of
 * buffers are those of any body.
 *
 *   both open --one side ends--> half open (its FIN is passed on) --the other ends--> over
 *
 * Source: RFC 6455 sections 1.7, 4.1 and 7.1.1. */
#include "exchange/tunnel.h"

#include "conn/conn_shutdown.h"
#include "exchange/answer.h"
#include "exchange/long_lived.h"
#include "proxy_io/downstream.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "upstream/upstream.h"

bool gw_tunnel_is_asked_for(const struct http1_head *head)
{
    /* A request with a body would have to be read to its end first: its Upgrade is ignored, as any
     * server may do. */
    return head->upgrade == HTTP1_UPGRADE_WEBSOCKET && head->method == HTTP1_METHOD_GET &&
           (head->framing == HTTP1_FRAMING_NONE || head->content_length == 0) &&
           head->framing != HTTP1_FRAMING_CHUNKED;
}

void gw_tunnel_open(struct gw_exchange *ex)
{
    struct gw_downstream *client = ex->downstream;
    ex->tunnel = true;
    gw_long_lived_begin(ex);
    ex->keep_alive = false;
    ex->answer_keep_alive = false;
    http1_body_init_framing(&ex->answer, HTTP1_FRAMING_CLOSE, 0, &HTTP1_LIMITS_DEFAULT);
    http1_body_init_framing(&client->body, HTTP1_FRAMING_CLOSE, 0, &HTTP1_LIMITS_DEFAULT);
    if (client->ended) {
        gw_tunnel_client_end(ex); /* not the end of all: the instance is still to be heard */
    }
}

/* What is still to leave keeps the connection to the instance open, as long as that takes it. */
static bool is_over(const struct gw_exchange *ex)
{
    bool all_sent = ex->downstream->body.done && conn_unsent(&ex->upstream->net) == 0;
    return ex->answer.done && (all_sent || ex->send_failed);
}

static void on_end_relayed(struct conn *net)
{
    struct gw_exchange *ex = CONTAINER_OF(net, struct gw_upstream, net)->exchange;
    if (ex != NULL) {
        gw_tunnel_check_end(ex);
    }
}

void gw_tunnel_client_end(struct gw_exchange *ex)
{
    ex->downstream->body.done = true;
    ex->progress = loop_now(ex->edge->loop);
    conn_shutdown_then(&ex->upstream->net, on_end_relayed);
    gw_tunnel_check_end(ex);
}

void gw_tunnel_upstream_end(struct gw_exchange *ex)
{
    ex->answer.done = true;
    ex->progress = loop_now(ex->edge->loop);
    gw_downstream_finish(ex->downstream);
    gw_downstream_wake(ex->downstream); /* another deadline holds from now on */
    gw_tunnel_check_end(ex);
}

void gw_tunnel_check_end(struct gw_exchange *ex)
{
    if (is_over(ex)) {
        gw_exchange_answered(ex, false);
    }
}

void gw_tunnel_timed_out(struct gw_exchange *ex)
{
    struct gw_downstream *client = ex->downstream;
    gw_exchange_abort(ex, gw_downstream_unsent(client) > 0      ? GATEWAY_REASON_CLIENT_STALLED
                          : conn_unsent(&ex->upstream->net) > 0 ? GATEWAY_REASON_UPSTREAM_STALLED
                                                                : GATEWAY_REASON_TUNNEL_IDLE);
    gw_downstream_abort(client);
}

clk_ns gw_tunnel_deadline(const struct gw_exchange *ex)
{
    bool waited_for = ex->answer.done || ex->downstream->body.done ||
                      gw_downstream_unsent(ex->downstream) > 0 ||
                      conn_unsent(&ex->upstream->net) > 0;
    clk_ns time = waited_for ? ex->body_timeout : ex->tunnel_timeout;
    return time == CLK_NEVER ? CLK_NEVER : ex->progress + time;
}
