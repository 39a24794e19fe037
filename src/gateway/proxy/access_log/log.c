/* The access log: one JSON object per request.
 *
 * Place: proxy/report. Lines gather in a page, which goes to the file's thread when it is full, or
 * a tenth of a second after its first line. */
#include "access_log/log.h"

#include "access_log/log_file.h"
#include "check/check.h"
#include "mem/mem.h"
#include "proxy_headers/identity.h"
#include "proxy_headers/ids.h"
#include "proxy_io/pen.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "text/text.h"
#include "upstream/endpoint.h"
#include "upstream/service.h"
#include "json/json_out.h"

#define PAGE_TIME CLK_MS(100)

enum {
    METHOD_MAX = 32,
    HOST_MAX = 255,
    LOGGED_PATH_MAX = 256,
    LINE_MAX_BYTES = 10240
};

/* All texts, six times escaped ("\\u0001"), and the rest of a line. */
_Static_assert(6 * (GW_REQUEST_ID_MAX + METHOD_MAX + HOST_MAX + LOGGED_PATH_MAX + ROUTE_ID_MAX +
                    GW_SERVICE_NAME_MAX + AUTH_SUBJECT_MAX) +
                       1024 <=
                   LINE_MAX_BYTES,
               "a line always fits");

static void give_page(struct gateway_edge *edge)
{
    struct gw_log *log = &edge->log;
    loop_timer_cancel(edge->loop, &log->timer);
    if (log->page != NULL) {
        gw_page_give(log->to, log->page);
        log->page = NULL;
    }
}

static void on_timer(struct loop_timer *timer)
{
    give_page(CONTAINER_OF(timer, struct gateway_edge, log.timer));
}

void gw_log_init(struct gateway_edge *edge, struct gateway_log *to)
{
    edge->log.to = to;
    buf_init(&edge->log.quoted, LINE_MAX_BYTES);
}

void gw_log_done(struct gateway_edge *edge)
{
    give_page(edge);
    buf_done(&edge->log.quoted);
}

static struct bytes log_stamp(struct gateway_edge *edge)
{
    struct gw_log *log = &edge->log;
    clk_ms now = loop_wall_ms(edge->loop);
    if (log->stamp_ms != now) {
        log->stamp_ms = now;
        text_utc(now, log->stamp);
    }
    return bytes_of(log->stamp, sizeof(log->stamp) - 1);
}

/* The highest bit of a byte is set where it, or one before it, is no plain one: a control, a quote,
 * a backslash, or not ASCII. */
static uint64_t not_plain(uint64_t eight)
{
    const uint64_t ones = UINT64_C(0x0101010101010101);
    uint64_t quote = eight ^ ones * '"';
    uint64_t backslash = eight ^ ones * '\\';
    return (eight | (eight - ones * ' ') | (quote - ones) | (backslash - ones)) & ones << 7;
}

/* Whether JSON takes the text as it is, eight bytes at a time; nearly always. */
static bool is_plain(struct bytes text)
{
    uint64_t eight = UINT64_C(0x6161616161616161);
    uint64_t found = 0;
    if (text.len < sizeof(eight)) {
        memcpy(&eight, text.len > 0 ? text.data : (const void *)"", text.len);
        return not_plain(eight) == 0;
    }
    for (size_t i = 0; i + sizeof(eight) < text.len; i += sizeof(eight)) {
        memcpy(&eight, text.data + i, sizeof(eight));
        found |= not_plain(eight);
    }
    memcpy(&eight, text.data + text.len - sizeof(eight), sizeof(eight));
    return (found | not_plain(eight)) == 0;
}

/* Between quotes. Long ones are cut: a line always fits. */
static void put_text(struct gateway_edge *edge, struct pen *pen, struct bytes text, size_t max)
{
    text.len = text.len < max ? text.len : max;
    if (is_plain(text)) {
        pen_put(pen, text);
        return;
    }
    struct buf *quoted = &edge->log.quoted;
    struct json_out out;
    buf_clear(quoted);
    json_out_init(&out, quoted, false);
    json_out_bytes(&out, text);
    CHECK(out.err == ERR_OK);
    pen_put(pen, bytes_of(quoted->data + 1, quoted->len - 2));
}

static void put_number(struct pen *pen, uint64_t value)
{
    char digits[TEXT_U64_MAX];
    pen_put(pen, text_u64(value, digits));
}

/* Writes the fields that make the line a span of its trace. */
static void put_span(struct pen *pen, const struct gw_exchange *ex)
{
    PEN_PUT(pen, "\",\"trace_id\":\"");
    pen_put(pen, ex->trace_id);
    PEN_PUT(pen, "\",\"span_id\":\"");
    pen_put(pen, bytes_of(ex->span_id, ex->trace_id.len > 0 ? sizeof(ex->span_id) : 0));
    if (ex->trace_id.len > 0 && !ex->trace_is_ours) {
        PEN_PUT(pen, "\",\"parent_id\":\"");
        pen_put(pen, bytes_of(ex->parent_id, sizeof(ex->parent_id)));
    }
    pen_put(pen, ex->sampled ? BYTES_LITERAL("\",\"sampled\":true")
                             : BYTES_LITERAL("\",\"sampled\":false"));
}

static void put_what(struct gateway_edge *edge, struct pen *pen, const struct gw_exchange *ex)
{
    PEN_PUT(pen, "{\"time\":\"");
    pen_put(pen, log_stamp(edge));
    PEN_PUT(pen, "\",\"request_id\":\"");
    put_text(edge, pen, ex->request_id, GW_REQUEST_ID_MAX);
    put_span(pen, ex);
    PEN_PUT(pen, ",\"client\":\"");
    pen_put(pen, ex->ip);
    PEN_PUT(pen, "\",\"method\":\"");
    put_text(edge, pen, ex->method, METHOD_MAX);
    PEN_PUT(pen, "\",\"host\":\"");
    put_text(edge, pen, ex->host, HOST_MAX);
    PEN_PUT(pen, "\",\"path\":\"");
    put_text(edge, pen, ex->path, LOGGED_PATH_MAX);
    PEN_PUT(pen, "\",\"status\":");
    put_number(pen, ex->status);
    if (ex->has_grpc_status) {
        PEN_PUT(pen, ",\"grpc_status\":");
        put_number(pen, ex->grpc_status);
    }
    PEN_PUT(pen, ",\"reason\":\"");
    pen_put(pen, bytes_of_str(ex->reason != NULL ? ex->reason : ""));
}

static void put_who(struct gateway_edge *edge, struct pen *pen, const struct gw_exchange *ex)
{
    const struct bytes subject = gw_identity_subject(ex);
    if (subject.len > 0) {
        PEN_PUT(pen, "\",\"subject\":\"");
        put_text(edge, pen, subject, AUTH_SUBJECT_MAX);
    }
    PEN_PUT(pen, "\",\"route\":\"");
    if (ex->match.rule != NULL) {
        put_text(edge, pen, ex->match.rule->route.id, ROUTE_ID_MAX);
    }
    PEN_PUT(pen, "\",\"service\":\"");
    put_text(edge, pen, ex->service_name, GW_SERVICE_NAME_MAX);
    PEN_PUT(pen, "\",\"endpoint\":\"");
    pen_put(pen, bytes_of_str(ex->endpoint != NULL ? ex->endpoint->addr_text : ""));
    PEN_PUT(pen, "\",\"attempts\":");
    put_number(pen, ex->attempts);
    if (ex->reason != NULL && ex->service != NULL) {
        PEN_PUT(pen, ",\"breaker\":\"");
        pen_put(pen, bytes_of_str(breaker_state_name(ex->judge->breaker.own.state)));
        PEN_PUT(pen, "\"");
    }
}

static void put_measures(struct pen *pen, const struct gw_exchange *ex)
{
    clk_ns now = loop_now(ex->edge->loop);
    PEN_PUT(pen, ",\"duration_us\":");
    put_number(pen, (now - ex->since) / 1000);
    PEN_PUT(pen, ",\"first_byte_us\":");
    put_number(pen, ((ex->answered > 0 ? ex->answered : now) - ex->since) / 1000);
    PEN_PUT(pen, ",\"upstream_us\":");
    put_number(pen, ex->upstream_time / 1000);
    PEN_PUT(pen, ",\"bytes_in\":");
    put_number(pen, ex->bytes_in);
    PEN_PUT(pen, ",\"bytes_out\":");
    put_number(pen, ex->bytes_out);
    PEN_PUT(pen, "}\n");
}

/* The one that has room for a line. */
static struct gw_page *page_of(struct gateway_edge *edge)
{
    struct gw_log *log = &edge->log;
    if (log->page != NULL && GW_PAGE_BYTES - log->page->len < LINE_MAX_BYTES) {
        give_page(edge);
    }
    if (log->page == NULL) {
        log->page = mem_alloc(sizeof(*log->page));
        loop_timer_set(edge->loop, &log->timer, loop_now(edge->loop) + PAGE_TIME, on_timer);
    }
    return log->page;
}

/* Failures and sampled requests are always logged. Of the other requests, the service's policy
 * sets the share. */
static bool is_logged(const struct gw_exchange *ex)
{
    bool failed = ex->reason != NULL || gw_exchange_outcome(ex) >= 500;
    uint32_t share = ex->traffic != NULL ? ex->traffic->policy.logged : 1000;
    return failed || ex->sampled || ex->lot < share;
}

void gw_log_exchange(const struct gw_exchange *ex)
{
    struct gateway_edge *edge = ex->edge;
    if (edge->log.to == NULL || !is_logged(ex)) {
        return;
    }
    struct gw_page *page = page_of(edge);
    struct pen pen = {page->bytes + page->len, page->bytes + GW_PAGE_BYTES};
    put_what(edge, &pen, ex);
    put_who(edge, &pen, ex);
    put_measures(&pen, ex);
    page->len = (size_t)(pen.at - page->bytes);
    page->lines++;
}
