/* Ids: which request this is, and which trace it belongs to.
 *
 * Place: proxy/heads. X-Request-Id and traceparent are the client's when they are sound. Of what
 * did not come a random one is made; when neither came, the request and its trace have the same.
 *
 * Source: W3C Trace Context, level 1. The gateway takes part in a trace: whoever gets the request
 * from it has the gateway's parent id, the same trace, and the client's tracestate; when what came
 * is not valid, a new trace begins and tracestate goes. */
#include "proxy_headers/ids.h"

#include "http1/http1_trace.h"
#include "proxy_io/pen.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "upstream/service.h"

enum {
    SAMPLED_PER_SECOND = 100 /* new traces of one service on one node, by default */
};

static bool is_request_id(struct bytes text)
{
    if (text.len == 0 || text.len > GW_REQUEST_ID_MAX) {
        return false;
    }
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        bool alnum = (c >= '0' && c <= '9') || (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z');
        if (!alnum && c != '-' && c != '_' && c != '.' && c != ':' && c != '=') {
            return false;
        }
    }
    return true;
}

/* Eight hexadecimal digits of a random number, all at once: a byte for each. */
static uint64_t random_digits(uint64_t random)
{
    const uint64_t ones = UINT64_C(0x0101010101010101);
    uint64_t digits = random & (ones * 0x0f);
    uint64_t letters = (digits + ones * 6) >> 4 & ones; /* 1 where it is 10 or more */
    return digits + ones * '0' + letters * ('a' - '0' - 10);
}

/* 16 digits. That all are zero is not to be expected before the sun is cold. */
static void make_digits(struct gateway_edge *edge, void *dest)
{
    uint64_t random = rnd_u64(loop_rnd(edge->loop));
    const uint64_t text[2] = {random_digits(random), random_digits(random >> 4)};
    memcpy(dest, text, sizeof(text));
}

static void start_span(struct gw_exchange *ex)
{
    make_digits(ex->edge, ex->span_id);
    bytes_copy(ex->span_id, BYTES_LITERAL(HTTP1_GATEWAY_SPAN_PREFIX));
    ex->lot = (uint16_t)rnd_below(loop_rnd(ex->edge->loop), 1000);
}

void gw_ids_make(struct gw_exchange *ex)
{
    start_span(ex);
    make_digits(ex->edge, ex->id_text);
    make_digits(ex->edge, ex->id_text + 16);
    ex->request_id = bytes_of(ex->id_text, HTTP1_TRACE_ID_LEN);
    ex->trace_id = ex->request_id;
    ex->trace_is_ours = true;
}

void gw_ids_read(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data)
{
    const struct http1_field *field = http1_head_field(head, HTTP1_HEADER_X_REQUEST_ID);
    struct bytes id = {NULL, 0};
    struct http1_trace trace;
    bool traced = http1_trace_of(head, data, &trace);
    /* Several are none. */
    if (field != NULL && field->next == HTTP1_NO_FIELD) {
        id = http1_span_bytes(field->value, data);
    }
    bool named = is_request_id(id);
    if (!named || !traced) {
        gw_ids_make(ex);
    } else {
        start_span(ex);
    }
    if (named) {
        ex->request_id = id;
    }
    if (traced) {
        ex->trace_id = trace.id;
        ex->trace_is_ours = false;
        ex->sampled = trace.sampled;
        memcpy(ex->parent_id, trace.parent.data, sizeof(ex->parent_id));
    }
}

/* Counts a new trace against this edge thread's part of the service's rate. Returns false if that
 * part is used up for the current second. */
static bool sampling_rate_allows(struct gw_service *service)
{
    const clk_ns now = loop_now(service->edge->loop);
    if (now >= service->sampled_until) {
        service->sampled_until = now + CLK_S(1);
        service->sampled = 0;
    }
    if (service->sampled * service->edge->edges >= SAMPLED_PER_SECOND) {
        return false;
    }
    service->sampled++;
    return true;
}

/* A sampled request is always logged. The default therefore samples only requests that are logged
 * anyway, so that it never adds to the share that `log` sets. */
static bool samples_new_trace(const struct gw_exchange *ex)
{
    const struct policy *policy = &ex->traffic->policy;
    if (policy->traced != POLICY_TRACED_BY_RATE) {
        return ex->lot < policy->traced;
    }
    return ex->lot < policy->logged && ex->service != NULL && sampling_rate_allows(ex->service);
}

void gw_ids_put_trace(struct gw_exchange *ex, struct pen *pen)
{
    if (ex->trace_is_ours) {
        ex->sampled = samples_new_trace(ex);
    }
    PEN_PUT(pen, "traceparent: 00-");
    pen_put(pen, ex->trace_id);
    PEN_PUT(pen, "-");
    pen_put(pen, bytes_of(ex->span_id, sizeof(ex->span_id)));
    /* Section 3.2.2.5: flags that we do not know are not passed on. */
    pen_put(pen, ex->sampled ? BYTES_LITERAL("-01\r\n") : BYTES_LITERAL("-00\r\n"));
}
