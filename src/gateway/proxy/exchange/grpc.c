/* Implements deadlines and statuses of gRPC calls; see grpc.h.
 *
 * Source: "gRPC over HTTP2" of the gRPC project. */
#include "exchange/grpc.h"

#include "grpc/grpc_call.h"
#include "proxy_headers/grpc_refusal.h"
#include "proxy_io/downstream.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "upstream/endpoint.h"
#include "upstream/release_meter.h"
#include "upstream/service.h"

/* Servers round deadlines to milliseconds, and their timers may fire before ours. */
#define DEADLINE_SLACK CLK_MS(5)
/* A call that expires sooner than this after its request says nothing about the release. */
#define SILENCE_BLAMED CLK_MS(900)
/* A longer timeout is passed on, but not enforced. */
#define TIMEOUT_MAX_US (UINT64_C(365) * 24 * 3600 * 1000000)

void gw_grpc_note(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data)
{
    uint64_t us = 0;
    if (grpc_timeout_read(http1_head_find(head, data, BYTES_LITERAL("grpc-timeout")), &us) &&
        us <= TIMEOUT_MAX_US) {
        ex->deadline = ex->since + CLK_US(us);
    }
}

bool gw_grpc_is_expired(const struct gw_exchange *ex)
{
    return ex->deadline != 0 && loop_now(ex->edge->loop) + DEADLINE_SLACK >= ex->deadline;
}

clk_ns gw_grpc_due(const struct gw_exchange *ex)
{
    const clk_ns deadline = ex->deadline != 0 ? ex->deadline : CLK_NEVER;
    const bool holds_slot =
        ex->phase == GW_WAITING && !ex->long_lived && ex->service->has_default_limits;
    return holds_slot ? min_u64(deadline, ex->go_on_at) : deadline;
}

void gw_grpc_note_expiry(struct gw_exchange *ex)
{
    if (ex->meter != NULL && ex->phase == GW_WAITING && ex->downstream->body.done &&
        loop_now(ex->edge->loop) - ex->progress >= SILENCE_BLAMED) {
        gw_meter_blame(ex->service, ex->endpoint->release);
    }
}

enum gateway_reason gw_grpc_note_cancel(struct gw_exchange *ex)
{
    /* Clients round grpc-timeout up, so their timers fire a little before the deadline. */
    const clk_ns slack = DEADLINE_SLACK + (ex->deadline - ex->since) / 16;
    if (ex->deadline == 0 || loop_now(ex->edge->loop) + slack < ex->deadline) {
        return GATEWAY_REASON_CLIENT_CLOSED;
    }
    gw_grpc_note_expiry(ex);
    ex->has_grpc_status = true;
    ex->grpc_status = GRPC_DEADLINE_EXCEEDED;
    return GATEWAY_REASON_DEADLINE_EXCEEDED;
}

/* UNAVAILABLE does not promise that the call had no effect: a method may pass on that status from a
 * call of its own. As in gRFC A6, a retry needs a setting for the methods in question. */
bool gw_grpc_may_retry(const struct gw_exchange *ex, const struct http1_head *head,
                       const uint8_t *data)
{
    const struct traffic_rule *rule = ex->match.rule;
    return ex->has_grpc_status && ex->grpc_status == GRPC_UNAVAILABLE && rule != NULL &&
           rule->route.retries != ROUTE_RETRIES_OF_SERVICE &&
           head->framing == HTTP1_FRAMING_LENGTH && head->content_length == 0 &&
           http1_head_find(head, data, BYTES_LITERAL("grpc-retry-pushback-ms")).data == NULL;
}

uint16_t gw_grpc_verdict(const struct gw_exchange *ex, uint16_t status)
{
    if (ex->has_grpc_status) {
        /* Otherwise any client could open the breakers by setting short deadlines. */
        const bool is_clients = ex->grpc_status == GRPC_DEADLINE_EXCEEDED && gw_grpc_is_expired(ex);
        return is_clients ? 0 : gw_exchange_outcome(ex);
    }
    /* A stream may last for hours, and a breaker cannot wait that long for its probe. */
    const bool is_probe = ex->service_pass.probe || ex->endpoint_pass.probe;
    return status != 200 || is_probe ? status : 0;
}

bool gw_grpc_put_failure(struct gw_exchange *ex, enum gateway_reason reason)
{
    const struct gw_refusal refusal = {.status = gateway_reason_status(reason),
                                       .code = gateway_reason_name(reason),
                                       .detail = gateway_reason_text(reason)};
    struct buf fields;
    buf_init(&fields, GW_GRPC_FIELDS_MAX);
    gw_grpc_refusal_fields(ex, &refusal, &fields);
    struct gw_flow flow = gw_downstream_flow(ex->downstream);
    gw_flow_put(&flow, BYTES_LITERAL("0\r\n"));
    gw_flow_put(&flow, buf_bytes(&fields));
    gw_flow_put(&flow, HTTP1_CRLF);
    gw_flow_end(&flow);
    buf_done(&fields);
    return !flow.failed;
}
