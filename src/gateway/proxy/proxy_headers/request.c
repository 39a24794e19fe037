/* Requests as the upstream gets them.
 *
 * Place: proxy/heads. The head is rebuilt from its parsed parts, after the route is known. The
 * gateway's own fields come after the hop-by-hop removal, so that nobody can nominate them away;
 * what the route changes comes last, and may take the place of any of them.
 *
 * Sources: RFC 9110 sections 7.2 (Host) and 7.6 (forwarding); RFC 9112 sections 3 and 6. */
#include "proxy_headers/request.h"

#include "http1/http1_path.h"
#include "http1/http1_write.h"
#include "proxy_headers/forwarded.h"
#include "proxy_headers/identity.h"
#include "proxy_headers/ids.h"
#include "proxy_headers/max_forwards.h"
#include "proxy_io/out.h"
#include "proxy_io/pen.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "text/text.h"
#include "traffic/traffic_table.h"

enum {
    /* More than all that the gateway adds to a head beside what it copies from it. */
    REQUEST_EXTRA = 544 + 3 * NET_IP_TEXT_MAX + GW_REQUEST_ID_MAX
};

static const struct route NO_ROUTE;

static const struct route *route_of(const struct gw_exchange *ex)
{
    return ex->match.rule != NULL ? &ex->match.rule->route : &NO_ROUTE;
}

/* --- what is known before the route is --- */

/* Some frameworks route by these headers instead of the path, which the guards checked. */
static void drop_path_overrides(const struct http1_head *head, const uint8_t *data,
                                struct http1_field_set *drop)
{
    for (size_t i = 0; i < head->field_count; i++) {
        const struct bytes name = http1_span_bytes(head->fields[i].name, data);
        if ((name.data[0] | 0x20) == 'x' &&
            (text_same_name(name, BYTES_LITERAL("X-Original-URL")) ||
             text_same_name(name, BYTES_LITERAL("X-Rewrite-URL")))) {
            http1_field_set_add(drop, i);
        }
    }
}

static void request_drops(const struct gw_exchange *ex, const struct http1_head *head,
                          const uint8_t *data, struct http1_field_set *drop)
{
    static const enum http1_header replaced[] = {
        HTTP1_HEADER_HOST,
        HTTP1_HEADER_X_REQUEST_ID,
        HTTP1_HEADER_TRACEPARENT,
        HTTP1_HEADER_X_SERVICE,
    };

    http1_hop_fields(head, data, drop);
    if (ex->is_direct) {
        http1_field_set_add_name(drop, head, HTTP1_HEADER_HOST);
        return;
    }
    gw_forwarded_drop(ex, head, drop);
    gw_identity_drop(ex, head, data, drop);
    if (ex->match.rule != NULL && ex->edge->has_guards) {
        drop_path_overrides(head, data, drop);
    }
    for (size_t i = 0; i < sizeof(replaced) / sizeof(replaced[0]); i++) {
        http1_field_set_add_name(drop, head, replaced[i]);
    }
}

/* gRPC metadata keeps its underscores, and a WSGI application behind an HTTP/2 server reads
 * x_tenant as X-Tenant. Drops such spellings of the headers in `names`. */
static void drop_lookalikes(const struct shape_list *names, const struct http1_head *head,
                            const uint8_t *data, struct http1_field_set *drop)
{
    for (uint32_t k = 0; k < names->count; k++) {
        for (size_t i = 0; i < head->field_count; i++) {
            if (text_same_name(http1_span_bytes(head->fields[i].name, data), names->at[k].name)) {
                http1_field_set_add(drop, i);
            }
        }
    }
}

enum http1_reason gw_request_path(struct gw_exchange *ex, const struct http1_head *head,
                                  const uint8_t *data)
{
    if (head->target_form == HTTP1_TARGET_ASTERISK) {
        ex->path = BYTES_LITERAL("*");
        return HTTP1_REASON_NONE;
    }
    struct bytes path = http1_span_bytes(head->path, data);
    enum http1_reason reason = HTTP1_REASON_NONE;
    if ((!ex->is_direct || path.len == 0) && !http1_path_is_normal(path)) {
        struct gateway_edge *edge = ex->edge;
        size_t len = 0;
        /* What is escaped becomes longer: the first line stays within its limit. */
        size_t room = sizeof(edge->path) - head->query.len;
        if (http1_path_normalise(path, 0, edge->path, room, &len, &reason) != ERR_OK) {
            return reason;
        }
        path = bytes_of(edge->path, len);
    }
    ex->path = path;
    return reason;
}

/* --- the head --- */

/* Bytes beyond ASCII are escaped, as browsers do it: not every server takes them. */
static void put_query(struct pen *pen, struct bytes query)
{
    static const char digits[] = "0123456789ABCDEF";
    uint8_t all = 0;
    for (size_t i = 0; i < query.len; i++) {
        all |= query.data[i];
    }
    if (all < 0x80) {
        pen_put(pen, query);
        return;
    }
    for (size_t i = 0; i < query.len; i++) {
        uint8_t byte = query.data[i];
        const char escape[3] = {'%', digits[byte >> 4], digits[byte & 15]};
        pen_put(pen, byte < 0x80 ? bytes_of(&byte, 1) : bytes_of(escape, 3));
    }
}

static void put_start_line(struct gw_exchange *ex, struct pen *pen, const struct http1_head *head,
                           const uint8_t *data)
{
    const struct route_rewrite *rewrite = &route_of(ex)->rewrite;
    struct route_target target = {.head = ex->path};
    if (ex->match.rule != NULL && head->target_form != HTTP1_TARGET_ASTERISK) {
        target = route_new_path(&rewrite->path, ex->match.place, ex->path);
    }
    pen_put(pen, ex->method);
    PEN_PUT(pen, " ");
    pen_put(pen, target.head);
    pen_put(pen, target.rest);
    if (head->has_query) {
        PEN_PUT(pen, "?");
        put_query(pen, http1_span_bytes(head->query, data));
    }
    /* RFC 9112 section 3.2: a request without a host (HTTP/1.0) goes on with an empty Host. */
    PEN_PUT(pen, " HTTP/1.1\r\nHost: ");
    pen_put(pen, rewrite->host.len > 0 ? rewrite->host : ex->host);
    pen_put(pen, HTTP1_CRLF);
}

/* Who has passed it on, and as which request. */
static void put_own(struct gw_exchange *ex, struct pen *pen, const struct http1_head *head,
                    const struct route_fields *changes)
{
    /* RFC 9110 section 7.6.3: after what others have said. */
    if (!pen_is_changed(changes, BYTES_LITERAL("Via"))) {
        pen_via(pen, head);
    }
    if (!pen_is_changed(changes, BYTES_LITERAL("X-Request-Id"))) {
        pen_line(pen, BYTES_LITERAL("X-Request-Id: "), ex->request_id);
    }
    if (!pen_is_changed(changes, BYTES_LITERAL("traceparent"))) {
        gw_ids_put_trace(ex, pen);
    }
}

static void put_framing(struct gw_exchange *ex, struct pen *pen, const struct http1_head *head,
                        const uint8_t *data)
{
    ex->chunked_request = head->framing == HTTP1_FRAMING_CHUNKED;
    if (ex->expect_continue) {
        PEN_PUT(pen, "Expect: 100-continue\r\n");
    }
    if (ex->chunked_request) {
        PEN_PUT(pen, "Transfer-Encoding: chunked\r\n");
        pen_trailer_names(pen, head, data);
    }
    if (ex->upgrade) {
        PEN_PUT(pen, "Connection: Upgrade\r\nUpgrade: websocket\r\n");
    } else if (ex->te_trailers) {
        PEN_PUT(pen, "TE: trailers\r\nConnection: TE\r\n"); /* RFC 9110 section 10.1.4 */
    }
}

/* What is needed of the request later stands behind its head, and is not sent. */
static void keep_texts(struct gw_exchange *ex, struct pen *pen)
{
    struct bytes *texts[] = {&ex->method,     &ex->host,     &ex->named_host, &ex->path,
                             &ex->request_id, &ex->trace_id, &ex->none_match};
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        *texts[i] = pen_keep(pen, *texts[i]);
    }
}

enum err gw_request_build(struct gw_exchange *ex, const struct http1_head *head,
                          const uint8_t *data)
{
    const struct route *route = route_of(ex);
    const struct route_fields *changes = pen_changes_of(&route->request);
    /* The path may stand there three times (sent, forwarded, kept), hosts twice; a query may grow
     * to three times its length. */
    size_t bound = head->head_len + REQUEST_EXTRA + ex->none_match.len + 3 * ex->path.len +
                   2 * ((size_t)head->host.len + ex->named_host.len + head->query.len) +
                   pen_changes_max(changes) + gw_identity_max(ex) + route->rewrite.path.full.len +
                   route->rewrite.path.prefix.len + route->rewrite.host.len;
    struct gw_out *out = gw_out_get(ex->edge, bound);
    if (out == NULL) {
        return ERR_FULL;
    }
    out->held = true;
    ex->request = out;

    struct pen pen = {out->data, out->data + out->cap};
    struct http1_field_set drop;
    put_start_line(ex, &pen, head, data);
    request_drops(ex, head, data, &drop);
    if (ex->trace_is_ours && !ex->is_direct) {
        http1_field_set_add_name(&drop, head, HTTP1_HEADER_TRACESTATE);
    }
    pen_drop_changed(changes, head, data, &drop);
    if (changes != NULL && ex->grpc) {
        drop_lookalikes(&changes->set, head, data, &drop);
        drop_lookalikes(&changes->remove, head, data, &drop);
    }
    if (gw_hops_put(&pen, head, data)) {
        http1_field_set_add_name(&drop, head, HTTP1_HEADER_MAX_FORWARDS);
    }
    pen_fields(&pen, head, data, &drop);
    if (!ex->is_direct) {
        gw_forwarded_put(ex, &pen, head, data, changes);
        put_own(ex, &pen, head, changes);
        gw_identity_put(ex, &pen, changes);
    }
    put_framing(ex, &pen, head, data);
    pen_changes(&pen, changes);
    pen_put(&pen, HTTP1_CRLF);
    out->len = (size_t)(pen.at - out->data);
    keep_texts(ex, &pen);
    return ERR_OK;
}
