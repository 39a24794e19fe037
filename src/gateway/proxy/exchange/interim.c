/* Forwards interim (1xx) responses to the client, and sends 100 (Continue) on behalf of instances
 * that do not send it.
 *
 * A client that expects 100 before sending its body waits for the instance's decision. The instance
 * may reject the request, and then the body is never sent. Some instances never send 100, including
 * all HTTP/1.0 servers. The gateway therefore sends 100 itself after `limits.continue_timeout`, or
 * at once if the instance has previously responded without it.
 *
 * Sources: RFC 9110 sections 10.1.1 (what a proxy does with expectations) and 15.2 (1xx); RFC 8297
 * (103). */
#include "exchange/interim.h"

#include "proxy_headers/reply.h"
#include "proxy_io/downstream.h"
#include "proxy_io/out.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "upstream/endpoint.h"

static bool awaits_100_continue(const struct gw_exchange *ex)
{
    return ex->phase == GW_WAITING && ex->expect_continue && ex->continued == GW_CONTINUED_NOT &&
           !ex->body_taken && !gw_downstream_has_input(ex->downstream);
}

void gw_interim_send_continue(struct gw_exchange *ex)
{
    struct gw_flow flow = gw_downstream_flow(ex->downstream);
    ex->continued = GW_CONTINUED_BY_US;
    ex->progress = loop_now(ex->edge->loop);
    flow.out = gw_out_get(ex->edge, GW_OUT_SMALL);
    gw_flow_put(&flow, BYTES_LITERAL("HTTP/1.1 100 Continue\r\n\r\n"));
    gw_flow_end(&flow);
}

clk_ns gw_interim_deadline(const struct gw_exchange *ex)
{
    return awaits_100_continue(ex) ? ex->progress + ex->edge->limits.continue_timeout : CLK_NEVER;
}

void gw_interim_continue_if_due(struct gw_exchange *ex)
{
    if (awaits_100_continue(ex) &&
        (ex->endpoint->never_continues || loop_now(ex->edge->loop) >= gw_interim_deadline(ex))) {
        gw_interim_send_continue(ex);
    }
}

void gw_interim_learn(struct gw_exchange *ex)
{
    if (ex->expect_continue && ex->body_taken) {
        ex->endpoint->never_continues = ex->continued != GW_CONTINUED_BY_INSTANCE;
    }
}

void gw_interim_pass(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data)
{
    bool known = head->status == 100 && ex->continued != GW_CONTINUED_NOT;
    ex->progress = loop_now(ex->edge->loop);
    if (head->status == 100) {
        ex->continued = GW_CONTINUED_BY_INSTANCE;
    }
    if (!known && !ex->http10) { /* HTTP/1.0 has no 1xx responses */
        struct gw_flow flow = gw_downstream_flow(ex->downstream);
        gw_interim_build(ex, &flow, head, data);
        gw_flow_end(&flow);
    }
}
