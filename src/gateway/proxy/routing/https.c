/* Chooses certificates by host name, responds to HTTP-01 challenges (RFC 8555 section 8.3), and
 * redirects HTTP to HTTPS. */
#include "routing/https.h"

#include "clk/clk_now.h"
#include "mem/mem.h"
#include "net/net.h"
#include "proxy_headers/reply.h"
#include "proxy_io/downstream.h"
#include "proxy_state/exchange.h"
#include "proxy_state/reason.h"
#include "proxy_state/state.h"
#include "routing/redirect.h"
#include "routing/route.h"
#include "traffic/traffic_guard.h"

#define CHALLENGE_PATH BYTES_LITERAL("/.well-known/acme-challenge/")

enum {
    CHALLENGE_TOKEN_MAX = 256,
    HTTPS_PORT = 443
};

/* ---- hosts ----------------------------------------------------------------------------------- */

/* Only operators add names, so the seed need not be secret. */
static uint64_t host_hash(struct bytes name)
{
    return hash_bytes((struct hash_seed){0}, name);
}

static bool is_host_named(const struct map_node *node, const void *name)
{
    return bytes_eq_str(*(const struct bytes *)name,
                        CONTAINER_OF_CONST(node, struct gateway_tls_host, by_name)->name);
}

struct gateway_tls_host *gateway_hosts_find(const struct gateway_tls_hosts *hosts,
                                            struct bytes name)
{
    struct map_node *node =
        hosts != NULL ? map_find(&hosts->map, host_hash(name), is_host_named, &name) : NULL;
    return node != NULL ? CONTAINER_OF(node, struct gateway_tls_host, by_name) : NULL;
}

struct gateway_tls_host *gateway_hosts_find_or_add(struct gateway_tls_hosts *hosts,
                                                   struct bytes name)
{
    struct gateway_tls_host *host = gateway_hosts_find(hosts, name);
    if (host == NULL) {
        host = mem_alloc(sizeof(*host) + name.len + 1);
        bytes_copy(host->name, name);
        map_insert(&hosts->map, &host->by_name, host_hash(name));
    }
    return host;
}

void gateway_hosts_free(struct gateway_tls_hosts *hosts)
{
    if (hosts == NULL) {
        return;
    }
    for (struct map_node *node = map_next(&hosts->map, NULL); node != NULL;) {
        struct gateway_tls_host *host = CONTAINER_OF(node, struct gateway_tls_host, by_name);
        node = map_next(&hosts->map, node);
        tls_identity_unref(host->identity);
        mem_free(host);
    }
    map_done(&hosts->map);
    mem_free(hosts);
}

/* Converts a client's host name to lower case and drops a final dot. Returns an empty slice if the
 * name is too long. */
static struct bytes normalize_host(struct bytes name, uint8_t dest[CERTIFICATE_NAME_MAX])
{
    name.len -= name.len > 0 && name.data[name.len - 1] == '.' ? 1 : 0;
    name.len = name.len <= CERTIFICATE_NAME_MAX ? name.len : 0;
    for (size_t i = 0; i < name.len; i++) {
        const uint8_t c = name.data[i];
        dest[i] = c >= 'A' && c <= 'Z' ? (uint8_t)(c | 0x20) : c;
    }
    return bytes_of(dest, name.len);
}

/* An unexpired certificate is better than an expired one, and then a manual one is better, because
 * ACME does not renew the certificate of a host that a valid manual one covers. */
static int certificate_rank(const struct gateway_tls_host *host, clk_ms now_ms)
{
    if (host == NULL || host->identity == NULL) {
        return 0;
    }
    return 1 + (host->not_after_ms > now_ms ? 2 : 0) + (host->is_manual ? 1 : 0);
}

const struct tls_identity *gateway_hosts_select_certificate(const struct gateway_tls_hosts *hosts,
                                                            struct bytes name)
{
    uint8_t scratch[CERTIFICATE_NAME_MAX];
    const clk_ms now_ms = clk_wall_ms();
    const struct gateway_tls_host *exact = gateway_hosts_find(hosts, name);
    const struct gateway_tls_host *wide =
        gateway_hosts_find(hosts, certificate_wildcard_of(name, scratch));
    const struct gateway_tls_host *best =
        certificate_rank(wide, now_ms) > certificate_rank(exact, now_ms) ? wide : exact;
    return best != NULL ? best->identity : NULL;
}

/* Without a configured default, a client that requests an unknown host gets no certificate. RFC
 * 6066 forbids an address in SNI, but some clients send the address to which they connect. */
const struct tls_identity *gateway_edge_identity(void *edge, struct bytes name,
                                                 enum tls_identity_need need)
{
    uint8_t scratch[CERTIFICATE_NAME_MAX];
    struct net_addr addr;
    const struct gateway_tls_hosts *hosts = ((struct gateway_edge *)edge)->table->hosts;
    if (hosts == NULL || need == TLS_IDENTITY_FOR_NAME) {
        return gateway_hosts_select_certificate(hosts, normalize_host(name, scratch));
    }
    if (hosts->configured_default != NULL || need != TLS_IDENTITY_LAST_RESORT) {
        return hosts->configured_default;
    }
    const bool names_no_host = name.len == 0 || net_addr_make(name, 0, &addr) == ERR_OK;
    return names_no_host && hosts->first != NULL ? hosts->first->identity : NULL;
}

/* ---- requests -------------------------------------------------------------------------------- */

/* The response repeats the token, so only base64url is accepted. */
static bool is_challenge_token(struct bytes token)
{
    bool valid = token.len > 0 && token.len <= CHALLENGE_TOKEN_MAX;
    for (size_t i = 0; valid && i < token.len; i++) {
        const uint8_t c = token.data[i];
        valid = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
                c == '-' || c == '_';
    }
    return valid;
}

static bool is_own_acme_challenge(const struct gateway_tls_hosts *hosts,
                                  const struct gw_asked *request)
{
    uint8_t scratch[CERTIFICATE_NAME_MAX];
    if (request->head->method != HTTP1_METHOD_GET ||
        !bytes_has_prefix(request->path, CHALLENGE_PATH)) {
        return false;
    }
    const struct gateway_tls_host *host = gateway_hosts_find(
        hosts, normalize_host(http1_span_bytes(request->head->host_name, request->data), scratch));
    return host != NULL && host->is_ordered &&
           is_challenge_token(bytes_from(request->path, CHALLENGE_PATH.len));
}

static void respond_to_challenge(struct gw_exchange *ex)
{
    const struct gateway_tls_hosts *hosts = ex->table->hosts;
    const struct bytes token = bytes_from(ex->path, CHALLENGE_PATH.len);
    uint8_t body[CHALLENGE_TOKEN_MAX + 1 + sizeof(hosts->thumbprint)];
    bytes_copy(body, token);
    body[token.len] = '.';
    memcpy(body + token.len + 1, hosts->thumbprint, sizeof(hosts->thumbprint));
    gw_reply(ex,
             &(struct gw_reply){.status = 200,
                                .type = BYTES_LITERAL("text/plain"),
                                .body = bytes_of(body, token.len + 1 + sizeof(hosts->thumbprint))});
}

/* True if a proxy in front may have received the request over HTTPS, so that a redirect could
 * loop. */
static bool may_be_behind_tls_proxy(const struct gw_asked *request, bool from_tls_proxy)
{
    const struct bytes proto =
        http1_head_value(request->head, request->data, HTTP1_HEADER_X_FORWARDED_PROTO);
    const struct bytes forwarded =
        http1_head_value(request->head, request->data, HTTP1_HEADER_FORWARDED);
    if (proto.len > 0) {
        return !bytes_eq_nocase(proto, BYTES_LITERAL("http"));
    }
    return from_tls_proxy ||
           (forwarded.len > 0 && memmem(forwarded.data, forwarded.len, "proto=https", 11) != NULL);
}

/* A false claim of HTTPS only spares the client a redirect, so any client may make it for an open
 * route. On a protected route, it would let credentials and private content travel in the clear. */
static bool route_has_guards(const struct traffic_guards *guards)
{
    return guards != NULL && guards->count > 0;
}

static bool should_redirect_to_https(const struct gateway_tls_hosts *hosts,
                                     const struct traffic_rule *rule,
                                     const struct traffic_guards *guards,
                                     const struct gw_asked *request)
{
    uint8_t scratch[CERTIFICATE_NAME_MAX];
    const struct bytes name = http1_span_bytes(request->head->host_name, request->data);
    return !request->by_tls && hosts->https_port != 0 &&
           (rule == NULL || rule->route.scheme != ROUTE_SCHEME_HTTP ||
            (guards != NULL && guards->needs_https)) &&
           gateway_hosts_select_certificate(hosts, normalize_host(name, scratch)) != NULL;
}

bool gw_https_would_redirect(const struct gateway_tls_hosts *hosts, const struct traffic_rule *rule,
                             const struct traffic_guards *guards, const struct gw_asked *request)
{
    return hosts != NULL && !is_own_acme_challenge(hosts, request) &&
           should_redirect_to_https(hosts, rule, guards, request) &&
           (route_has_guards(guards) || !may_be_behind_tls_proxy(request, false));
}

bool gw_https_answers(struct gw_exchange *ex, const struct traffic_rule *rule,
                      const struct traffic_guards *guards, const struct gw_asked *request)
{
    const struct gateway_tls_hosts *hosts = ex->table->hosts;
    const struct gw_peer *peer = ex->downstream->peer;
    const struct http1_head *head = request->head;
    const uint8_t *data = request->data;
    if (is_own_acme_challenge(hosts, request)) {
        respond_to_challenge(ex);
        return true;
    }
    if (ex->inside || !should_redirect_to_https(hosts, rule, guards, request)) {
        return false;
    }
    if (may_be_behind_tls_proxy(request, peer->ends_tls)) {
        if (peer->trusted || peer->ends_tls || !route_has_guards(guards)) {
            return false;
        }
        /* The access log then explains the redirect loop behind an unlisted proxy. */
        ex->reason = gateway_reason_name(GATEWAY_REASON_HTTPS_REQUIRED);
    }
    /* A client that used port 80 may have come through address translation, and expects port
     * 443. */
    const bool has_port = ex->host.len > http1_span_bytes(head->host_name, data).len &&
                          hosts->https_port != HTTPS_PORT;
    const struct route_redirect to_https = {
        .scheme = ROUTE_SCHEME_HTTPS, .port = has_port ? hosts->https_port : 0, .code = 308};
    gw_redirect(ex, &to_https, head, data);
    return true;
}
