/* Redirects: a route that answers by naming another place.
 *
 * Place: proxy/choose, under route.c. Only what the route names is said: a Location
 * without a scheme, or without a host, keeps the client's own, also behind whoever ends its TLS
 * (RFC 3986 section 4.2, relative references). */
#include "routing/redirect.h"

#include "check/check.h"
#include "http1/http1_write.h"
#include "proxy_headers/reply.h"
#include "proxy_state/exchange.h"
#include "text/text.h"
#include "traffic/traffic_table.h"

enum {
    LOCATION_MAX = HTTP1_START_LINE_MAX + ROUTE_PATH_MAX + 2 * ROUTE_HOST_MAX
};

/* path: begins with it; "//" alone would name a host (RFC 3986 sections 4.2 and 5.3). */
static void write_place(struct writer *w, const struct route_redirect *redirect,
                        struct bytes request_host, struct bytes path)
{
    static const char *const schemes[] = {
        [ROUTE_SCHEME_SAME] = "", [ROUTE_SCHEME_HTTP] = "http:", [ROUTE_SCHEME_HTTPS] = "https:"};
    struct bytes host = redirect->host.len > 0 ? redirect->host : request_host;
    bool same =
        redirect->scheme == ROUTE_SCHEME_SAME && redirect->port == 0 && redirect->host.len == 0;
    if (same || host.len == 0) {
        if (bytes_has_prefix(path, BYTES_LITERAL("//"))) {
            write_raw(w, BYTES_LITERAL("/."));
        }
        return;
    }
    write_raw(w, bytes_of_str(schemes[redirect->scheme]));
    write_raw(w, BYTES_LITERAL("//"));
    write_raw(w, host);
    if (redirect->port != 0) {
        char port[TEXT_U64_MAX];
        write_raw(w, BYTES_LITERAL(":"));
        write_raw(w, text_u64(redirect->port, port));
    }
}

void gw_redirect(struct gw_exchange *ex, const struct route_redirect *redirect,
                 const struct http1_head *head, const uint8_t *data)
{
    struct bytes path = head->target_form == HTTP1_TARGET_ASTERISK ? BYTES_LITERAL("/") : ex->path;
    struct route_target target = route_new_path(&redirect->path, ex->match.place, path);
    struct buf fields;
    buf_init(&fields, LOCATION_MAX);
    struct writer w = writer_of(&fields);
    write_raw(&w, BYTES_LITERAL("Location: "));
    write_place(&w, redirect, http1_span_bytes(head->host_name, data),
                target.head.len > 0 ? target.head : target.rest);
    write_raw(&w, target.head);
    write_raw(&w, target.rest);
    if (head->has_query) {
        write_raw(&w, BYTES_LITERAL("?"));
        write_raw(&w, http1_span_bytes(head->query, data));
    }
    write_raw(&w, HTTP1_CRLF);
    CHECK(w.err == ERR_OK); /* its parts are bounded */
    gw_reply(ex,
             &(struct gw_reply){.status = (uint16_t)redirect->code, .fields = buf_bytes(&fields)});
    buf_done(&fields);
}
