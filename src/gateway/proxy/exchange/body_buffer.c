/* Buffers a request body of unknown length, so that the instance receives a Content-Length.
 *
 * WSGI applications such as Django read only as many bytes as Content-Length declares, and see a
 * chunked body as empty. The head of a request does not tell such a body from a streaming upload or
 * a full-duplex exchange. `buffer: auto` therefore waits for a limited time and size, and then
 * streams the body. `buffer: always` waits for the whole body, or rejects the request.
 *
 * The bytes are stored with their framing in keep.c, which sends them to the instance. A request
 * takes no slot of its service while it is buffered.
 *
 * Source: RFC 9112 section 6.3 (a server may require a length); PEP 3333 (CONTENT_LENGTH). */
#include "exchange/body_buffer.h"

#include "check/check.h"
#include "exchange/attempt.h"
#include "exchange/body.h"
#include "exchange/interim.h"
#include "exchange/keep.h"
#include "proxy_io/downstream.h"
#include "proxy_io/hold.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "upstream/endpoint.h"
#include "upstream/service.h"

#include <stdio.h>

enum {
    SMALL_MAX = 8 * 1024, /* buffered even if memory is scarce */
    AUTO_MAX = 1024 * 1024,
    ALWAYS_MAX = 16 * 1024 * 1024
};

#define AUTO_WAIT CLK_S(1)

static size_t max_buffered_content(const struct gw_exchange *ex)
{
    return ex->buffering == POLICY_BUFFER_ALWAYS ? ALWAYS_MAX : AUTO_MAX;
}

uint64_t gw_body_limit(const struct gw_exchange *ex)
{
    const uint64_t of_route = ex->match.rule != NULL ? ex->match.rule->route.body_max : 0;
    const bool is_buffered = ex->buffering == POLICY_BUFFER_ALWAYS;
    return is_buffered && (of_route == 0 || of_route > ALWAYS_MAX) ? ALWAYS_MAX : of_route;
}

/* The limit of the content together with its chunk framing. */
static size_t max_buffered_with_framing(const struct gw_exchange *ex)
{
    return max_buffered_content(ex) + max_buffered_content(ex) / 4;
}

/* The instances of a deployed service name their own protocol, and differ only during a rollout. */
static bool service_speaks_http2(const struct gw_exchange *ex)
{
    const struct gw_service *service = ex->service;
    bool all = service->count > 0;
    for (size_t i = 0; all && i < service->count; i++) {
        all = CONTAINER_OF_CONST(service->endpoints[i], struct gw_endpoint, load)->speaks_h2;
    }
    return all || ex->traffic->policy.protocol == POLICY_H2;
}

void gw_buffer_decide(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data)
{
    const struct traffic_rule *rule = ex->match.rule;
    uint8_t mode = rule != NULL && rule->route.buffer != ROUTE_BUFFER_OF_SERVICE
                       ? rule->route.buffer
                       : ex->traffic->policy.buffer;
    struct bytes type = http1_head_value(head, data, HTTP1_HEADER_CONTENT_TYPE);
    bool has_trailers = head->first[HTTP1_HEADER_TRAILER] != HTTP1_NO_FIELD;
    bool streams = service_speaks_http2(ex) ||
                   bytes_has_prefix(type, BYTES_LITERAL("application/grpc")) ||
                   (has_trailers && mode == POLICY_BUFFER_AUTO);
    ex->buffering = streams ? POLICY_BUFFER_NEVER : mode;
    ex->buffer_due = ex->buffering != POLICY_BUFFER_NEVER;
}

/* Replaces a line that gw_request_build wrote with text that is not longer. `line` includes the
 * line break before it, so it cannot match inside a header value. */
static void replace_header_line(struct gw_out *head, struct bytes line, struct bytes with)
{
    uint8_t *at = memmem(head->data, head->len, line.data, line.len);
    CHECK(at != NULL && with.len <= line.len);
    memmove(at + with.len, at + line.len, head->len - (size_t)(at - head->data) - line.len);
    memcpy(at, with.data, with.len);
    head->len -= line.len - with.len;
}

void gw_buffer_begin(struct gw_exchange *ex)
{
    ex->buffer_due = false;
    ex->phase = GW_BUFFERING;
    ex->progress = loop_now(ex->edge->loop);
    ex->go_on_at = ex->progress + (ex->timeout / 2 < AUTO_WAIT ? ex->timeout / 2 : AUTO_WAIT);
    gw_keep_open(ex, max_buffered_with_framing(ex));
    ex->downstream->body.keep_trailers = false; /* gw_keep_replay reads them again */
    if (ex->expect_continue) {
        replace_header_line(ex->request, BYTES_LITERAL("\r\nExpect: 100-continue"),
                            BYTES_LITERAL(""));
        ex->expect_continue = false;
        gw_interim_send_continue(ex);
    }
    gw_downstream_wake(ex->downstream);
}

/* Sends the request with what was buffered; the rest of the body, if any, is streamed. */
static void send_buffered_request(struct gw_exchange *ex)
{
    if (!ex->body_taken) {
        ex->downstream->body.keep_trailers = true;
        gw_keep_done(ex);
    }
    ex->copy_cut = ex->body_taken; /* mirrors get the body only once an instance has */
    ex->phase = GW_ROUTING;
    gw_exchange_enter(ex);
}

static void send_with_content_length(struct gw_exchange *ex)
{
    char line[48];
    int len = snprintf(line, sizeof(line), "\r\nContent-Length: %llu",
                       (unsigned long long)ex->downstream->body.received);
    replace_header_line(ex->request, BYTES_LITERAL("\r\nTransfer-Encoding: chunked"),
                        bytes_of(line, (size_t)len));
    ex->chunked_request = false;
    send_buffered_request(ex);
}

/* Advances `body` over `data`, up to the end of the body. */
static enum err scan_body_framing(struct http1_body *body, struct bytes data, size_t *ret_used)
{
    size_t used = 0;
    while (used < data.len && !body->done) {
        size_t step = 0;
        struct bytes content;
        TRY(http1_body_feed(body, bytes_from(data, used), &step, &content));
        used += step;
    }
    *ret_used = used;
    return ERR_OK;
}

size_t gw_buffer_append_body(struct gw_exchange *ex, struct bytes data)
{
    bool always = ex->buffering == POLICY_BUFFER_ALWAYS;
    struct http1_body body = ex->downstream->body;
    size_t used = 0;
    if (scan_body_framing(&body, data, &used) != ERR_OK) {
        gw_exchange_refuse_malformed(ex, (enum http1_reason)body.reason);
        return data.len;
    }
    size_t framed = gw_keep_len(ex) + used;
    bool too_large =
        body.received > max_buffered_content(ex) || framed > max_buffered_with_framing(ex);
    if (too_large && always) {
        gw_exchange_refuse_malformed(ex, HTTP1_REASON_BODY_TOO_LARGE);
        return data.len;
    }
    if (too_large ||
        (!always && framed > SMALL_MAX && !gw_hold_fits(ex->edge, GW_HOLD_OPTIONAL, used))) {
        send_buffered_request(ex);
        return 0;
    }
    if (gw_keep_store(ex, bytes_of(data.data, used)) != ERR_OK) {
        gw_body_reject_out_of_memory(ex);
        return data.len;
    }
    ex->downstream->body = body;
    ex->body_taken = true;
    gw_body_record_progress(ex, used);
    if (body.done && (always || body.trailer_count == 0)) {
        send_with_content_length(ex);
    } else if (body.done) {
        send_buffered_request(ex); /* only a chunked body can carry its trailers */
    }
    return used;
}

void gw_buffer_timed_out(struct gw_exchange *ex)
{
    if (ex->buffering == POLICY_BUFFER_AUTO) {
        send_buffered_request(ex);
    } else {
        gw_exchange_refuse(ex, GATEWAY_REASON_BODY_TIMEOUT, NULL);
    }
}
