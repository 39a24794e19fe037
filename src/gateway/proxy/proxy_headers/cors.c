/* Which scripts of other origins may ask, and read the answers.
 *
 * Place: proxy/heads. A route with `cors` answers preflights by itself and marks every answer,
 * its refusals too: a script should see why. What instances say about it is replaced.
 *
 * Source: https://fetch.spec.whatwg.org, "CORS protocol". */
#include "proxy_headers/cors.h"

#include "http1/http1_write.h"
#include "mem/mem.h"
#include "proxy_headers/reply.h"
#include "proxy_io/pen.h"
#include "proxy_state/exchange.h"
#include "text/text.h"
#include "traffic/traffic_table.h"

#define ALLOW_ORIGIN      BYTES_LITERAL("Access-Control-Allow-Origin")
#define ALLOW_CREDENTIALS BYTES_LITERAL("Access-Control-Allow-Credentials")
#define EXPOSE_HEADERS    BYTES_LITERAL("Access-Control-Expose-Headers")
#define REQUEST_METHOD    BYTES_LITERAL("Access-Control-Request-Method")
#define REQUEST_HEADERS   BYTES_LITERAL("Access-Control-Request-Headers")
#define REQUEST_NETWORK   BYTES_LITERAL("Access-Control-Request-Private-Network")

enum {
    FIXED_MAX = 512 /* names, methods, a number */
};

static const struct route_cors *cors_of(const struct gw_exchange *ex)
{
    const struct traffic_rule *rule = ex->match.rule;
    return rule != NULL && rule->route.cors.given ? &rule->route.cors : NULL;
}

void gw_cors_note(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data)
{
    const struct route_cors *cors = cors_of(ex);
    struct bytes origin = http1_head_value(head, data, HTTP1_HEADER_ORIGIN);
    for (uint32_t i = 0; cors != NULL && origin.len > 0 && i < cors->origins.count; i++) {
        struct bytes allowed = cors->origins.at[i].name;
        if (bytes_eq_str(allowed, "*") || bytes_eq_nocase(allowed, origin)) {
            ex->origin = allowed;
        }
    }
}

static size_t names_max(const struct shape_list *names)
{
    size_t sum = 0;
    for (uint32_t i = 0; i < names->count; i++) {
        sum += names->at[i].name.len + 2;
    }
    return sum;
}

size_t gw_cors_max(const struct gw_exchange *ex)
{
    const struct route_cors *cors = cors_of(ex);
    return cors == NULL ? 0 : FIXED_MAX + ex->origin.len + names_max(&cors->expose);
}

void gw_cors_drop(const struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data,
                  struct http1_field_set *drop)
{
    if (cors_of(ex) != NULL) {
        http1_field_set_add_token(drop, head, data, ALLOW_ORIGIN);
        http1_field_set_add_token(drop, head, data, ALLOW_CREDENTIALS);
        http1_field_set_add_token(drop, head, data, EXPOSE_HEADERS);
    }
}

static void put_names(struct pen *pen, const struct shape_list *names)
{
    for (uint32_t i = 0; i < names->count; i++) {
        pen_put(pen, i > 0 ? BYTES_LITERAL(", ") : (struct bytes){NULL, 0});
        pen_put(pen, names->at[i].name);
    }
    pen_put(pen, HTTP1_CRLF);
}

void gw_cors_put(const struct gw_exchange *ex, struct pen *pen)
{
    const struct route_cors *cors = cors_of(ex);
    if (cors == NULL) {
        return;
    }
    if (!bytes_eq_str(cors->origins.at[0].name, "*")) {
        PEN_PUT(pen, "Vary: Origin\r\n");
    }
    if (ex->origin.len == 0) {
        return;
    }
    pen_put(pen, ALLOW_ORIGIN);
    pen_line(pen, BYTES_LITERAL(": "), ex->origin);
    if (cors->credentials) {
        pen_put(pen, ALLOW_CREDENTIALS);
        PEN_PUT(pen, ": true\r\n");
    }
    if (cors->expose.count > 0) {
        pen_put(pen, EXPOSE_HEADERS);
        PEN_PUT(pen, ": ");
        put_names(pen, &cors->expose);
    }
}

/* --- preflights --- */

struct bytes gw_cors_asked_method(const struct http1_head *head, const uint8_t *data)
{
    if (head->method != HTTP1_METHOD_OPTIONS || !http1_head_has(head, HTTP1_HEADER_ORIGIN)) {
        return (struct bytes){NULL, 0};
    }
    return http1_head_find(head, data, REQUEST_METHOD);
}

/* Those that scripts set are listed in small letters; what goes without saying, or is the browser's
 * own, is not ("CORS-safelisted request-header", "forbidden request-header"). */
bool gw_cors_announces(const struct gw_asked *asked, struct bytes name)
{
    static const char *const untold[] = {"accept",       "accept-language", "content-language",
                                         "content-type", "range",           "authorization",
                                         "cookie"};
    if (gw_cors_asked_method(asked->head, asked->data).len == 0) {
        return false;
    }
    for (size_t i = 0; i < sizeof(untold) / sizeof(untold[0]) && asked->guess; i++) {
        if (bytes_eq_nocase(name, bytes_of_str(untold[i]))) {
            return true;
        }
    }
    struct bytes list = http1_head_find(asked->head, asked->data, REQUEST_HEADERS);
    while (list.len > 0) {
        size_t end = bytes_find(list, ',');
        struct bytes listed = bytes_of(list.data, end);
        while (listed.len > 0 && listed.data[0] == ' ') {
            listed = bytes_from(listed, 1);
        }
        if (bytes_eq_nocase(listed, name)) {
            return true;
        }
        list = bytes_from(list, end < list.len ? end + 1 : end);
    }
    return false;
}

static void put_methods(struct pen *pen, const struct route *route)
{
    uint32_t plain = route_method(BYTES_LITERAL("GET")) | route_method(BYTES_LITERAL("HEAD")) |
                     route_method(BYTES_LITERAL("POST"));
    uint32_t methods = route->cors.methods != 0 ? route->cors.methods : route->methods;
    methods = methods != 0 ? methods : plain;
    bool first = true;
    PEN_PUT(pen, "Access-Control-Allow-Methods: ");
    for (size_t i = 0; ROUTE_METHOD_NAMES[i] != NULL; i++) {
        if ((methods >> i & 1) != 0) {
            pen_put(pen, first ? (struct bytes){NULL, 0} : BYTES_LITERAL(", "));
            pen_put(pen, bytes_of_str(ROUTE_METHOD_NAMES[i]));
            first = false;
        }
    }
    pen_put(pen, HTTP1_CRLF);
}

static void put_allowed(struct pen *pen, const struct route *route, struct bytes asked)
{
    const struct shape_list *headers = &route->cors.headers;
    put_methods(pen, route);
    /* Said back instead of "*", which does not mean all of them. */
    if (headers->count > 0 && bytes_eq_str(headers->at[0].name, "*")) {
        if (asked.len > 0) {
            pen_line(pen, BYTES_LITERAL("Access-Control-Allow-Headers: "), asked);
            PEN_PUT(pen, "Vary: Access-Control-Request-Headers\r\n");
        }
    } else if (headers->count > 0) {
        PEN_PUT(pen, "Access-Control-Allow-Headers: ");
        put_names(pen, headers);
    }
    if (route->cors.max_age > 0) {
        char seconds[TEXT_U64_MAX];
        pen_line(pen, BYTES_LITERAL("Access-Control-Max-Age: "),
                 text_u64(route->cors.max_age / CLK_S(1), seconds));
    }
}

bool gw_cors_preflight(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data)
{
    if (cors_of(ex) == NULL || gw_cors_asked_method(head, data).len == 0) {
        return false;
    }
    const size_t size = FIXED_MAX + head->head_len + names_max(&cors_of(ex)->headers);
    uint8_t *fields = mem_alloc(size);
    struct pen pen = {fields, fields + size};
    if (ex->origin.len > 0) {
        put_allowed(&pen, &ex->match.rule->route, http1_head_find(head, data, REQUEST_HEADERS));
    }
    /* https://wicg.github.io/private-network-access: for pages of the Internet, which ask for what
     * the user's own network has. "*" names none of them. */
    if (ex->origin.len > 1 && http1_head_find(head, data, REQUEST_NETWORK).len > 0) {
        PEN_PUT(&pen, "Access-Control-Allow-Private-Network: true\r\n");
    }
    gw_reply(ex, &(struct gw_reply){.status = 204,
                                    .fields = bytes_of(fields, (size_t)(pen.at - fields))});
    mem_free(fields);
    return true;
}
