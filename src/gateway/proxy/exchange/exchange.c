/* One request: routing, refusing it, its end.
 *
 * Place: proxy/exchange. attempt.c has the attempts, body.c the way of the request's body, answer.c
 * the way back. */
#include "proxy_state/exchange.h"

#include "access_log/log.h"
#include "auth/auth.h"
#include "check/check.h"
#include "exchange/attempt.h"
#include "exchange/body.h"
#include "exchange/body_buffer.h"
#include "exchange/fallback.h"
#include "exchange/grpc.h"
#include "exchange/keep.h"
#include "exchange/tcp.h"
#include "exchange/tunnel.h"
#include "mem/mem.h"
#include "proxy_headers/error_page.h"
#include "proxy_headers/forwarded.h"
#include "proxy_headers/ids.h"
#include "proxy_headers/max_forwards.h"
#include "proxy_headers/refuse.h"
#include "proxy_headers/request.h"
#include "proxy_io/downstream.h"
#include "proxy_io/gzip.h"
#include "proxy_io/head.h"
#include "proxy_io/out.h"
#include "proxy_metrics/metrics.h"
#include "proxy_state/events.h"
#include "proxy_state/reason.h"
#include "proxy_state/state.h"
#include "routing/mirror.h"
#include "routing/rate.h"
#include "routing/route.h"
#include "routing/stick.h"
#include "upstream/policy.h"
#include "upstream/service.h"
#include "upstream/upstream.h"

/* --- life --- */

static struct gw_exchange *exchange_new(struct gw_downstream *downstream)
{
    struct gateway_edge *edge = downstream->edge;
    struct gw_exchange *ex = pool_get(&edge->exchange_pool);
    CHECK(ex != NULL && downstream->exchange == NULL);
    *ex = (struct gw_exchange){.edge = edge,
                               .downstream = downstream,
                               .since = downstream->since,
                               .grpc = downstream->grpc,
                               .ip = bytes_of_str(downstream->peer->ip),
                               .inside = downstream->peer->inside,
                               .is_direct = gw_peer_calls_directly(downstream->peer)};
    ex->progress = loop_now(edge->loop);
    downstream->exchange = ex;
    return ex;
}

void gw_exchange_free(struct gw_exchange *ex)
{
    struct gateway_edge *edge = ex->edge;
    CHECK(ex->upstream == NULL && ex->downstream->exchange == ex);
    gw_mirror_send(ex);
    gw_metrics_count(ex);
    gw_log_exchange(ex);
    if (ex->identity != NULL || ex->awaited != NULL || ex->auth_wait != NULL) {
        gw_auth_leave(ex);
    }
    ex->downstream->exchange = NULL;
    ex->downstream->keepalive_timeout =
        ex->traffic != NULL ? gw_keepalive_of(edge, &ex->traffic->policy) : edge->keepalive_timeout;
    gw_keep_done(ex);
    if (ex->tcp) {
        gw_tcp_end(ex);
    }
    gw_endpoint_leave(ex);
    if (ex->service != NULL) {
        gw_service_leave(ex);
    }
    gw_table_unref(ex->table);
    if (ex->request != NULL) {
        ex->request->held = false;
        if (!ex->request->sending) {
            gw_out_free(ex->request);
        }
    }
    gw_partial_free(ex->edge, ex->partial);
    gw_gzip_free(ex);
    pool_put(&edge->exchange_pool, ex);
}

void gw_exchange_drop_upstream(struct gw_exchange *ex)
{
    if (ex->upstream != NULL) {
        struct gw_upstream *upstream = ex->upstream;
        ex->upstream = NULL;
        gw_upstream_release(upstream, false);
    }
}

void gw_exchange_abort(struct gw_exchange *ex, enum gateway_reason reason)
{
    gw_exchange_drop_upstream(ex);
    metric_add(&ex->edge->metrics.reasons[reason], 1);
    ex->reason = gateway_reason_name(reason);
    gw_exchange_free(ex);
}

void gw_on_gone(struct gw_exchange *ex, enum gateway_reason why)
{
    if (ex->grpc && why == GATEWAY_REASON_CLIENT_CLOSED) {
        why = gw_grpc_note_cancel(ex);
    }
    gw_exchange_abort(ex, why);
}

/* --- refusing --- */

/* What Retry-After says; 0: nothing. */
static uint32_t pause_after(struct gw_exchange *ex, enum gateway_reason reason)
{
    clk_ns now = loop_now(ex->edge->loop);
    clk_ns left = 0;
    if (reason == GATEWAY_REASON_BREAKER_OPEN) {
        left = breaker_left(&ex->judge->breaker.own, now);
    } else if (reason == GATEWAY_REASON_RATE_LIMITED) {
        left = ex->go_on_at - now;
    } else if (gateway_reason_status(reason) != 503) {
        return 0;
    }
    return left > 0 ? (uint32_t)((left + CLK_S(1) - 1) / CLK_S(1)) : 1;
}

enum gateway_reason gw_reason_as_known(const struct gateway_edge *edge, enum gateway_reason reason)
{
    bool unknown = reason == GATEWAY_REASON_NO_ROUTE || reason == GATEWAY_REASON_NO_SERVICE ||
                   reason == GATEWAY_REASON_NO_ENDPOINT;
    return edge->learning && unknown ? GATEWAY_REASON_STARTING : reason;
}

void gw_exchange_refuse(struct gw_exchange *ex, enum gateway_reason reason, const char *detail)
{
    gw_exchange_drop_upstream(ex);
    enum gateway_reason known = gw_reason_as_known(ex->edge, reason);
    detail = known == reason ? detail : NULL;
    reason = known;
    if (reason == GATEWAY_REASON_BREAKER_OPEN) {
        detail = gw_breaker_text(ex->service, ex->judge);
        gw_service_note_shut(ex);
    } else if (reason == GATEWAY_REASON_NO_ENDPOINT && detail == NULL) {
        detail = gw_endpoint_text(ex->service);
    }
    if (gw_reason_is_upstreams(reason)) {
        gw_service_result(ex, BREAKER_UNREACHED, 0);
    }
    if (ex->tcp) {
        gw_tcp_refuse(ex, reason);
        return;
    }
    if (gw_fall_to_service(ex, reason)) {
        return;
    }
    metric_add(&ex->edge->metrics.reasons[reason], 1);
    struct gw_refusal refusal = {.status = gateway_reason_status(reason),
                                 .code = gateway_reason_name(reason),
                                 .detail = detail != NULL ? detail : gateway_reason_text(reason)};
    refusal.breaker = reason == GATEWAY_REASON_BREAKER_OPEN;
    refusal.retry_after_s = pause_after(ex, reason);
    if (!gw_fall_to_answer(ex, &refusal, reason)) {
        gw_refuse(ex, &refusal);
    }
}

void gw_exchange_refuse_malformed(struct gw_exchange *ex, enum http1_reason reason)
{
    gw_exchange_drop_upstream(ex);
    metric_add(&ex->edge->metrics.reasons[GATEWAY_REASON_MALFORMED], 1);
    metric_add(&ex->edge->metrics.malformed[reason], 1);
    ex->keep_alive = false;
    struct gw_refusal refusal = {.status = http1_reason_status(reason),
                                 .code = http1_reason_name(reason),
                                 .detail = http1_reason_text(reason)};
    struct err_note note;
    if (reason == HTTP1_REASON_BODY_TOO_LARGE && gw_body_limit(ex) > 0) {
        (void)err_note_set(&note, ERR_TOO_LARGE, "%s: the limit is %llu bytes", refusal.detail,
                           (unsigned long long)gw_body_limit(ex));
        refusal.detail = note.text;
    }
    gw_refuse(ex, &refusal);
}

void gw_on_bad_request(struct gw_downstream *downstream, enum gateway_reason reason,
                       enum http1_reason http1_reason)
{
    struct gw_exchange *ex = exchange_new(downstream);
    if (reason == GATEWAY_REASON_MALFORMED) {
        gw_exchange_refuse_malformed(ex, http1_reason);
    } else {
        gw_exchange_refuse(ex, reason, NULL);
    }
}

/* --- the beginning --- */

/* What cannot be proxied at all. */
static bool is_refused(struct gw_exchange *ex, const struct http1_head *head)
{
    enum gateway_reason reason = GATEWAY_REASON_NONE;
    if (ex->downstream->peer->busy) {
        reason = GATEWAY_REASON_OVERLOAD;
        ex->keep_alive = false;
    } else if (head->method == HTTP1_METHOD_CONNECT) {
        reason = GATEWAY_REASON_CONNECT_UNSUPPORTED;
        ex->keep_alive = false; /* what follows is for the tunnel, not for us */
    }
    if (reason != GATEWAY_REASON_NONE) {
        gw_exchange_refuse(ex, reason, NULL);
    }
    return reason != GATEWAY_REASON_NONE;
}

static void note_head(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data)
{
    enum http1_method method = (enum http1_method)head->method;
    ex->bytes_in = head->head_len;
    ex->http10 = head->minor_version == 0;
    ex->proxied = head->authority.len > 0;
    ex->keep_alive = head->keep_alive;
    ex->head_only = method == HTTP1_METHOD_HEAD;
    ex->idempotent = http1_method_is_idempotent(method);
    ex->expect_continue = head->expect_continue;
    ex->upgrade = gw_tunnel_is_asked_for(head);
    ex->te_trailers = head->te_trailers && !ex->http10;
    ex->takes_html = ex->edge->table->has_error_pages && gw_error_page_is_wanted(head, data);
    ex->method = http1_span_bytes(head->method_name, data);
    ex->host = http1_span_bytes(head->host, data);
    ex->path = http1_span_bytes(head->target, data);
    if (ex->grpc) {
        gw_grpc_note(ex, head, data);
    }
}

void gw_on_tcp(struct gw_downstream *downstream, uint16_t number)
{
    gw_tcp_begin(exchange_new(downstream), number);
}

void gw_on_tcp_call(struct gw_downstream *downstream)
{
    gw_tcp_begin_call(exchange_new(downstream));
}

static void route_and_enter(struct gw_exchange *ex, const struct http1_head *head,
                            const uint8_t *data)
{
    if (!gw_route(ex, head, data) || !gw_rate_allows(ex, head, data)) {
        return;
    }
    if (!gw_body_fits(ex, head)) {
        gw_exchange_refuse_malformed(ex, HTTP1_REASON_BODY_TOO_LARGE);
    } else if (gw_service_is_shut(ex)) {
        gw_exchange_refuse(ex, GATEWAY_REASON_BREAKER_OPEN, NULL);
    } else if (gw_request_build(ex, head, data) != ERR_OK) {
        gw_exchange_refuse(ex, GATEWAY_REASON_OVERLOAD, NULL);
    } else {
        gw_stick_note(ex, head, data);
        if (ex->chunked_request && !ex->is_direct) {
            gw_buffer_decide(ex, head, data);
        }
        gw_exchange_enter(ex);
    }
}

void gw_exchange_route_again(struct gw_exchange *ex, const struct http1_head *head,
                             const uint8_t *data)
{
    gw_table_unref(ex->table);
    ex->table = NULL;
    ex->match = (struct traffic_match){NULL, NULL};
    ex->guard = NULL;
    ex->origin = (struct bytes){NULL, 0};
    route_and_enter(ex, head, data);
}

void gw_on_request(struct gw_downstream *downstream, const struct http1_head *head,
                   const uint8_t *data)
{
    struct gw_exchange *ex = exchange_new(downstream);
    http1_body_init(&downstream->body, head,
                    ex->grpc || ex->is_direct ? &ex->edge->grpc_limits : &ex->edge->limits.http1);
    if (head->framing == HTTP1_FRAMING_CHUNKED) {
        http1_body_keep_trailers(&downstream->body);
    }
    note_head(ex, head, data);
    gw_forwarded_note(ex, head, data);
    gw_ids_read(ex, head, data);
    if (is_refused(ex, head)) {
        return;
    }
    enum http1_reason reason = gw_request_path(ex, head, data);
    if (reason != HTTP1_REASON_NONE) {
        gw_exchange_refuse_malformed(ex, reason);
    } else if (gw_hops_end(ex, head, data)) {
        return;
    } else {
        route_and_enter(ex, head, data);
    }
}
