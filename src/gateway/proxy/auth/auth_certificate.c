/* Verifies client certificates for the policies that need one (ADR 0107).
 *
 * The server name of a handshake decides only whether the client is asked for a certificate. Each
 * request is then verified with the certificate of its connection and the CAs of its own policy, so
 * no combination of server name and Host can bypass a policy.
 *
 * Source: RFC 9110 sections 7.4 and 15.5.20 (421). */
#include "auth/auth_priv.h"
#include "proxy_io/downstream.h"
#include "text/text.h"

/* ---- following the configuration ------------------------------------------------------------- */

void gw_client_cert_policies_reload(struct gw_auth_thread_state *auth)
{
    for (size_t i = 0; i < auth->authority_count; i++) {
        tls_ca_list_free(auth->authorities[i]);
    }
    mem_free(auth->authorities);
    mem_free(auth->certificate_rules);
    auth->authorities = NULL;
    auth->certificate_rules = NULL;
    auth->authority_count = auth->certificate_rule_count = 0;
    if (auth->closing) {
        return;
    }
    const struct traffic_table *table = gateway_edge_traffic(auth->edge);
    auth->authority_count = auth->edge->auth_set->count;
    auth->authorities = mem_alloc_array(auth->authority_count, sizeof(struct tls_ca_list *));
    auth->certificate_rules =
        mem_alloc_array(traffic_table_rules(table), sizeof(struct traffic_rule *));
    for (uint32_t i = 0; i < traffic_table_rules(table); i++) {
        const struct traffic_rule *rule = traffic_table_rule(table, i);
        if (rule->auth != NULL && rule->auth->kind == AUTH_CERTIFICATE) {
            auth->certificate_rules[auth->certificate_rule_count++] = rule;
        }
    }
}

/* `policy` is one of the newest table. Returns NULL if its CAs are malformed. */
static const struct tls_ca_list *get_policy_cas(struct gw_auth_thread_state *auth,
                                                const struct auth_policy *policy)
{
    const size_t index = (size_t)(policy - auth->edge->auth_set->policies);
    CHECK(index < auth->authority_count);
    if (auth->authorities[index] == NULL) {
        auth->authorities[index] = tls_ca_list_parse(policy->certificate.authorities);
    }
    return auth->authorities[index];
}

/* ---- handshakes ------------------------------------------------------------------------------ */

static struct bytes without_final_dot(struct bytes name)
{
    name.len -= name.len > 0 && name.data[name.len - 1] == '.' ? 1 : 0;
    return name;
}

/* True if a client of `host`, the host of a route, could send the server name `name`. */
static bool server_name_matches(struct bytes name, struct bytes host)
{
    if (host.len == 0) {
        return true;
    }
    if (name.len == 0) {
        /* RFC 6066 section 3: a client sends no name for an IP address. */
        struct net_addr unused;
        return net_addr_make(host, 0, &unused) == ERR_OK;
    }
    if (host.data[0] == '*' && name.len >= host.len) {
        host = bytes_from(host, 1);
        name = bytes_from(name, name.len - host.len);
    }
    return bytes_eq_nocase(name, host);
}

void gw_auth_on_hello(void *self, struct tls *tls, struct bytes name)
{
    struct gw_auth_thread_state *auth = ((struct gateway_edge *)self)->auth;
    uint64_t requested[AUTH_POLICIES_MAX / 64] = {0};
    name = without_final_dot(name);
    for (size_t i = 0; auth != NULL && i < auth->certificate_rule_count; i++) {
        const struct traffic_rule *rule = auth->certificate_rules[i];
        const size_t index = (size_t)(rule->auth - auth->edge->auth_set->policies);
        const uint64_t bit = UINT64_C(1) << (index % 64);
        for (uint32_t k = 0; k < rule->route.match.count && (requested[index / 64] & bit) == 0;
             k++) {
            const struct tls_ca_list *authorities = server_name_matches(name, rule->places[k].host)
                                                        ? get_policy_cas(auth, rule->auth)
                                                        : NULL;
            if (authorities != NULL) {
                requested[index / 64] |= bit;
                tls_peer_request_certificate(tls, authorities);
            }
        }
    }
}

/* ---- requests -------------------------------------------------------------------------------- */

/* True if a handshake with the server name `name` asks for a certificate. */
static bool needs_client_certificate(const struct gw_auth_thread_state *auth, struct bytes name)
{
    for (size_t i = 0; i < auth->certificate_rule_count; i++) {
        const struct traffic_rule *rule = auth->certificate_rules[i];
        for (uint32_t k = 0; k < rule->route.match.count; k++) {
            if (server_name_matches(name, rule->places[k].host)) {
                return true;
            }
        }
    }
    return false;
}

/* The path has inherited its policy from another host, so no new connection would help. */
static void reject_host_without_client_certs(const struct gw_auth_request *request)
{
    struct err_note note;
    (void)err_note_set(&note, ERR_DENIED,
                       "this path requires a client certificate, but this host does not ask for "
                       "one; use a host of policy \"%.*s\", or add a route with that policy here",
                       BYTES_PRINT(request->policy->name));
    gw_auth_reject_unless_optional(request, GATEWAY_REASON_CERTIFICATE_REQUIRED, note.text);
}

/* Rejects the request with `reason`, or with 421 if a new connection could succeed. Browsers reuse
 * a connection for all hosts of a server certificate, and repeat the request after a 421. */
static void reject_with_reason_or_421(const struct gw_auth_request *request,
                                      enum gateway_reason reason, const char *detail)
{
    const struct tls *session = request->ex->downstream->peer->session;
    const struct bytes name = without_final_dot(tls_peer_server_name(session));
    const struct bytes host =
        without_final_dot(http1_span_bytes(request->head->host_name, request->data));
    const bool is_misdirected = !tls_peer_certificate_was_requested(session) ||
                                (name.len > 0 && !bytes_eq_nocase(name, host));
    if (is_misdirected && !needs_client_certificate(request->ex->edge->auth, host)) {
        reject_host_without_client_certs(request);
        return;
    }
    if (is_misdirected && !request->is_optional) {
        request->ex->keep_alive = false;
    }
    gw_auth_reject_unless_optional(request, is_misdirected ? GATEWAY_REASON_MISDIRECTED : reason,
                                   is_misdirected ? NULL : detail);
}

static struct gw_identity *identity_from_certificate(const struct gw_auth_request *request,
                                                     struct err_note *note)
{
    const struct gw_peer *peer = request->ex->downstream->peer;
    struct gw_identity *certificate = gw_identity_from_client_cert(peer->session);
    struct buf lines;
    buf_init(&lines, GW_IDENTITY_MAX);
    struct writer w = writer_of(&lines);
    if (certificate == NULL) {
        w.err = ERR_FULL;
    } else if (peer->certificate == NULL) { /* otherwise every request has these lines already */
        write_raw(&w, certificate->lines);
    }
    struct gw_identity *identity = gw_auth_new_identity(
        request->policy, certificate != NULL ? certificate->subject : BYTES_LITERAL(""), &w, note);
    buf_done(&lines);
    gw_identity_unref(certificate);
    return identity;
}

static struct gw_identity *verify_chain_and_cache_identity(const struct gw_auth_request *request,
                                                           const struct tls_ca_list *authorities)
{
    struct err_note note = {{0}};
    uint64_t valid_s = 0;
    const enum err err =
        tls_peer_verify(request->ex->downstream->peer->session, authorities, &valid_s, &note);
    struct gw_identity *identity = err == ERR_OK ? identity_from_certificate(request, &note) : NULL;
    if (identity != NULL) {
        gw_auth_cache_add(request, identity,
                          loop_wall_ms(request->ex->edge->loop) + valid_s * 1000);
    } else {
        (void)err_note_wrap(&note, ERR_DENIED,
                            "the client certificate is not valid for this route");
        reject_with_reason_or_421(request, GATEWAY_REASON_CERTIFICATE_INVALID, note.text);
    }
    return identity;
}

struct gw_identity *gw_client_certificate_verify(const struct gw_auth_request *request)
{
    const struct tls *session = request->ex->downstream->peer->session;
    const struct tls_ca_list *authorities =
        get_policy_cas(request->ex->edge->auth, request->policy);
    uint8_t digest[TLS_PEER_DIGEST_BYTES];
    if (authorities == NULL) {
        gw_auth_reject_unless_optional(
            request, GATEWAY_REASON_AUTH_MISCONFIGURED,
            "a certificate in the policy's \"ca_pem\" is malformed or truncated");
        return NULL;
    }
    if (session == NULL) {
        gw_auth_reject_unless_optional(request, GATEWAY_REASON_CERTIFICATE_REQUIRED, NULL);
        return NULL;
    }
    if (!tls_peer_chain_digest(session, digest)) {
        reject_with_reason_or_421(request, GATEWAY_REASON_CERTIFICATE_REQUIRED, NULL);
        return NULL;
    }
    struct gw_auth_request with_chain = *request;
    with_chain.credential = bytes_of(digest, sizeof(digest));
    struct gw_identity *known = gw_auth_cache_find(&with_chain);
    return known != NULL ? known : verify_chain_and_cache_identity(&with_chain, authorities);
}
