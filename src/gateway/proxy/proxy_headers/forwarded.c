/* Identifies the client of a request, and writes the forwarding headers that describe it to the
 * instance.
 *
 * The client is the peer of the connection, unless the peer is a trusted proxy
 * (gateway_trusted_peers.trusted). In that case X-Forwarded-For is read from the right: it lists
 * trusted proxies, and then the client. Entries further left are only the client's own claim. If
 * the header is missing, Forwarded or X-Real-IP is used instead. Limits, the access log and hashing
 * use the resulting address.
 *
 * Forwarding headers from other peers are replaced, so that the instance receives no unverified
 * claims. Proxies that are trusted only for TLS termination (`tls_proxies`) may add to
 * X-Forwarded-For and report HTTPS.
 *
 * The client's address is unknown if a listed proxy reports none or that of a proxy, or if an
 * unlisted sender claims to have terminated TLS. A false claim can only cost the sender its access.
 * A trusted network may also contain clients, so the first reported hop may be in one (ADR 0107).
 *
 * Sources: RFC 7239 sections 4 to 6. The other headers have no specification, so they follow nginx
 * (real_ip_recursive), HAProxy and Traefik. */
#include "proxy_headers/forwarded.h"

#include "net/net_set.h"
#include "proxy_io/downstream.h"
#include "proxy_io/pen.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "text/text.h"
#include "traffic/traffic_table.h"

/* --- reading --- */

static struct bytes trim_char(struct bytes text, uint8_t c)
{
    while (text.len > 0 && text.data[0] == c) {
        text = bytes_from(text, 1);
    }
    while (text.len > 0 && text.data[text.len - 1] == c) {
        text.len--;
    }
    return text;
}

/* Removes the last element from a comma-separated list and returns it. */
static struct bytes pop_last_list_item(struct bytes *list)
{
    size_t at = list->len;
    while (at > 0 && list->data[at - 1] != ',') {
        at--;
    }
    struct bytes element = bytes_from(*list, at);
    list->len = at > 0 ? at - 1 : 0;
    return text_trim(element);
}

/* Returns the parameter `name` from an element of Forwarded, such as `for=192.0.2.1;proto=https`.
 * The result is empty if the parameter is absent. */
static struct bytes find_forwarded_parameter(struct bytes element, struct bytes name)
{
    while (element.len > 0) {
        size_t end = bytes_find(element, ';');
        struct bytes pair = text_trim(bytes_of(element.data, end));
        size_t equals = bytes_find(pair, '=');
        if (bytes_eq_nocase(bytes_of(pair.data, equals), name) && equals < pair.len) {
            return trim_char(bytes_from(pair, equals + 1), '"');
        }
        element = bytes_from(element, end < element.len ? end + 1 : end);
    }
    return element;
}

/* Parses an IP address and ignores an optional port: 192.0.2.1:4711, [2001:db8::1]:4711 or
 * 2001:db8::1. */
static bool parse_hop_address(struct bytes text, struct net_addr *ret_addr)
{
    size_t colon = bytes_find(text, ':');
    size_t bracket = bytes_find(text, ']');
    if (bracket < text.len) {
        text.len = bracket + 1;
    } else if (bytes_find(text, '.') < colon) {
        text.len = colon;
    }
    if (net_addr_make(text, 0, ret_addr) != ERR_OK) {
        return false;
    }
    net_addr_unmap(ret_addr);
    return true;
}

bool gw_forwarded_is_trusted_proxy(const struct gateway_edge *edge, const struct net_addr *addr)
{
    return net_set_has(&edge->trusted_addresses, addr) || net_set_has(&edge->tls_proxies, addr);
}

/* Takes `node`, the next hop toward the client, as the client address. Returns false if `node` is
 * invalid or not a trusted proxy, so that earlier hops cannot be trusted. */
static bool set_client_ip_from_hop(struct gw_exchange *ex, struct bytes node)
{
    struct net_addr addr;
    if (!parse_hop_address(node, &addr)) {
        ex->ip_unknown = true;
        return false;
    }
    ex->ip = bytes_of_str(net_ip_format(&addr, ex->forwarded_ip));
    ex->inside = net_set_has(&ex->edge->callers, &addr);
    const bool is_trusted = net_set_has(&ex->edge->trusted, &addr);
    ex->ip_unknown = gw_forwarded_is_trusted_proxy(ex->edge, &addr) ||
                     (is_trusted && bytes_eq_str(ex->ip, ex->downstream->peer->ip));
    return is_trusted;
}

static void follow_proxy_chain(struct gw_exchange *ex, const struct http1_head *head,
                               const uint8_t *data, enum http1_header id)
{
    for (size_t i = head->field_count; i > 0; i--) {
        const struct http1_field *field = &head->fields[i - 1];
        struct bytes list = http1_span_bytes(field->value, data);
        while (field->id == id && list.len > 0) {
            struct bytes node = pop_last_list_item(&list);
            if (node.len == 0) {
                continue;
            }
            if (id == HTTP1_HEADER_FORWARDED) {
                struct bytes host = find_forwarded_parameter(node, BYTES_LITERAL("host"));
                ex->named_host = host.len > 0 ? host : ex->named_host;
                ex->by_tls = bytes_eq_nocase(find_forwarded_parameter(node, BYTES_LITERAL("proto")),
                                             BYTES_LITERAL("https"));
                node = find_forwarded_parameter(node, BYTES_LITERAL("for"));
            }
            if (!set_client_ip_from_hop(ex, node)) {
                return;
            }
        }
    }
}

/* True if the sender says that it has terminated the TLS connection of another client. */
static bool claims_https(const struct http1_head *head, const uint8_t *data)
{
    const struct bytes https = BYTES_LITERAL("https");
    struct bytes list = http1_head_value(head, data, HTTP1_HEADER_X_FORWARDED_PROTO);
    while (list.len > 0) {
        if (bytes_eq_nocase(pop_last_list_item(&list), https)) {
            return true;
        }
    }
    list = http1_head_value(head, data, HTTP1_HEADER_FORWARDED);
    while (list.len > 0) {
        if (bytes_eq_nocase(
                find_forwarded_parameter(pop_last_list_item(&list), BYTES_LITERAL("proto")),
                https)) {
            return true;
        }
    }
    return false;
}

void gw_forwarded_note(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data)
{
    const struct gw_peer *peer = ex->downstream->peer;
    ex->named_host = ex->host;
    ex->by_tls = peer->by_tls;
    ex->ip_unknown = peer->hides_client;
    if (peer->trusted) {
        static const enum http1_header by_rank[] = {HTTP1_HEADER_X_FORWARDED_FOR,
                                                    HTTP1_HEADER_FORWARDED, HTTP1_HEADER_X_REAL_IP};

        size_t i = 0;
        while (i < 2 && !http1_head_has(head, by_rank[i])) {
            i++;
        }
        /* Only a proxy sends these headers, even if the PROXY protocol has announced the peer. */
        ex->ip_unknown = ex->ip_unknown || http1_head_has(head, by_rank[i]) ||
                         http1_head_has(head, HTTP1_HEADER_X_FORWARDED_PROTO);
        follow_proxy_chain(ex, head, data, by_rank[i]);
    } else if (!peer->from_proxy_protocol &&
               (http1_head_has(head, HTTP1_HEADER_X_FORWARDED_PROTO) ||
                http1_head_has(head, HTTP1_HEADER_FORWARDED))) {
        ex->ip_unknown = ex->ip_unknown || claims_https(head, data);
    }
    const struct http1_field *proto = http1_head_field(head, HTTP1_HEADER_X_FORWARDED_PROTO);
    if (proto != NULL && (peer->trusted || peer->ends_tls)) {
        ex->by_tls = proto->next == HTTP1_NO_FIELD &&
                     bytes_eq_nocase(http1_span_bytes(proto->value, data), BYTES_LITERAL("https"));
    }
    struct bytes host = http1_head_value(head, data, HTTP1_HEADER_X_FORWARDED_HOST);
    if (peer->trusted && host.len > 0) {
        ex->named_host = host;
    }
}

/* --- writing --- */

void gw_forwarded_drop(const struct gw_exchange *ex, const struct http1_head *head,
                       struct http1_field_set *drop)
{
    static const enum http1_header replaced[] = {
        HTTP1_HEADER_X_FORWARDED_FOR,    HTTP1_HEADER_X_FORWARDED_PROTO,
        HTTP1_HEADER_X_FORWARDED_HOST,   HTTP1_HEADER_X_REAL_IP,
        HTTP1_HEADER_X_FORWARDED_PREFIX, HTTP1_HEADER_X_FORWARDED_PORT,
        HTTP1_HEADER_FORWARDED,
    };

    size_t count = COUNT_OF(replaced) - (ex->downstream->peer->trusted ? 2 : 0);
    for (size_t i = 0; i < count; i++) {
        http1_field_set_add_name(drop, head, replaced[i]);
    }
}

/* Writes X-Forwarded-For: the earlier hops if the peer is trusted to report them, followed by the
 * peer's address. */
static void write_forwarded_for(const struct gw_exchange *ex, struct pen *pen,
                                const struct http1_head *head, const uint8_t *data)
{
    const struct gw_peer *peer = ex->downstream->peer;
    bool believed = peer->trusted || peer->ends_tls;
    uint8_t i = believed ? head->first[HTTP1_HEADER_X_FORWARDED_FOR] : HTTP1_NO_FIELD;
    PEN_PUT(pen, "X-Forwarded-For: ");
    if (i == HTTP1_NO_FIELD && ex->ip.data != (const uint8_t *)peer->ip) {
        pen_put(pen, ex->ip);
        PEN_PUT(pen, ", ");
    }
    for (; i != HTTP1_NO_FIELD; i = head->fields[i].next) {
        if (head->fields[i].value.len > 0) {
            pen_put(pen, http1_span_bytes(head->fields[i].value, data));
            PEN_PUT(pen, ", ");
        }
    }
    pen_line(pen, bytes_of_str(peer->ip), (struct bytes){NULL, 0});
}

/* Writes X-Forwarded-Prefix: the prefix that was removed from the client's path before the instance
 * sees the path. */
static void write_forwarded_prefix(const struct gw_exchange *ex, struct pen *pen,
                                   const struct http1_head *head, const uint8_t *data)
{
    const struct traffic_rule *rule = ex->match.rule;
    struct bytes before = ex->downstream->peer->trusted
                              ? http1_head_value(head, data, HTTP1_HEADER_X_FORWARDED_PREFIX)
                              : (struct bytes){NULL, 0};
    struct bytes taken = rule != NULL
                             ? route_taken_prefix(&rule->route.rewrite.path, ex->match.place)
                             : (struct bytes){NULL, 0};
    before.len -= before.len > 0 && before.data[before.len - 1] == '/' ? 1 : 0;
    if (before.len + taken.len > 0) {
        PEN_PUT(pen, "X-Forwarded-Prefix: ");
        pen_put(pen, before);
        pen_line(pen, taken, (struct bytes){NULL, 0});
    }
}

/* Returns the port of the first host in `hosts`, or an empty text if it names no valid port. */
static struct bytes port_of_host(struct bytes hosts)
{
    struct bytes host = text_trim(bytes_of(hosts.data, bytes_find(hosts, ',')));
    size_t at = host.len;
    while (at > 0 && text_is_digit(host.data[at - 1])) {
        at--;
    }
    const bool has_port = at > 0 && host.data[at - 1] == ':' && host.len - at < sizeof("65535");
    return bytes_from(host, has_port ? at : host.len);
}

/* Writes X-Forwarded-Port: the port in the client's URL, which differs from the listener's behind
 * NAT. The header is omitted if the route replaces the part of the URL that determines the port. */
static void write_forwarded_port(const struct gw_exchange *ex, struct pen *pen,
                                 const struct route_fields *changes)
{
    struct bytes port = port_of_host(ex->named_host);
    if (port.len == 0 && !pen_is_changed(changes, BYTES_LITERAL("X-Forwarded-Proto"))) {
        port = ex->by_tls ? BYTES_LITERAL("443") : BYTES_LITERAL("80");
    }
    if (port.len > 0 && !pen_is_changed(changes, BYTES_LITERAL("X-Forwarded-Port"))) {
        pen_line(pen, BYTES_LITERAL("X-Forwarded-Port: "), port);
    }
}

void gw_forwarded_put(const struct gw_exchange *ex, struct pen *pen, const struct http1_head *head,
                      const uint8_t *data, const struct route_fields *changes)
{
    if (!pen_is_changed(changes, BYTES_LITERAL("X-Forwarded-For"))) {
        write_forwarded_for(ex, pen, head, data);
    }
    if (!pen_is_changed(changes, BYTES_LITERAL("X-Forwarded-Proto"))) {
        pen_line(pen, BYTES_LITERAL("X-Forwarded-Proto: "),
                 ex->by_tls ? BYTES_LITERAL("https") : BYTES_LITERAL("http"));
    }
    if (ex->named_host.len > 0 && !pen_is_changed(changes, BYTES_LITERAL("X-Forwarded-Host"))) {
        pen_line(pen, BYTES_LITERAL("X-Forwarded-Host: "), ex->named_host);
        /* gw_forwarded_drop has kept the header of a trusted proxy. */
        if (!ex->downstream->peer->trusted ||
            !http1_head_has(head, HTTP1_HEADER_X_FORWARDED_PORT)) {
            write_forwarded_port(ex, pen, changes);
        }
    }
    if (!pen_is_changed(changes, BYTES_LITERAL("X-Forwarded-Prefix"))) {
        write_forwarded_prefix(ex, pen, head, data);
    }
    if (!pen_is_changed(changes, BYTES_LITERAL("X-Real-IP"))) {
        pen_line(pen, BYTES_LITERAL("X-Real-IP: "), ex->ip);
    }
}
