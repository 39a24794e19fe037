/* Tells an instance who the client is, in headers that the client cannot forge.
 *
 * A reserved header is removed on every route, because an open route may lead to the same service
 * as a guarded one. The gateway's own lines are written after the headers named in Connection have
 * been removed.
 *
 * Source: RFC 9440 (Client-Cert). */
#include "proxy_headers/identity.h"

#include "mem/mem.h"
#include "proxy_io/downstream.h"
#include "proxy_io/pen.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "text/text.h"
#include "tls/tls_peer.h"

struct gw_identity *gw_identity_new(uint64_t policy, struct bytes subject, struct bytes lines)
{
    struct gw_identity *identity = mem_alloc(sizeof(*identity) + subject.len + lines.len);
    struct pen pen = {identity->text, identity->text + subject.len + lines.len};
    identity->refs = 1;
    identity->policy = policy;
    identity->subject = pen_keep(&pen, subject);
    identity->lines = pen_keep(&pen, lines);
    return identity;
}

void gw_identity_unref(struct gw_identity *identity)
{
    if (identity != NULL && --identity->refs == 0) {
        mem_free(identity);
    }
}

/* The RFC 2253 form escapes control characters, so the subject is a valid header value. */
static void write_subject_name(void *self, enum tls_name kind, struct bytes name)
{
    if (kind == TLS_NAME_SUBJECT) {
        write_raw(self, name);
    }
}

struct gw_identity *gw_identity_from_client_cert(const struct tls *tls)
{
    struct buf lines;
    buf_init(&lines, GW_IDENTITY_MAX);
    struct writer w = writer_of(&lines);
    write_raw(&w, BYTES_LITERAL(AUTH_CERTIFICATE_SUBJECT_HEADER ": "));
    const size_t begin = lines.len;
    tls_names(tls, write_subject_name, &w);
    const size_t len = lines.len - begin;
    write_raw(&w, BYTES_LITERAL("\r\n" AUTH_CERTIFICATE_HEADER ": :"));
    if (w.err == ERR_OK) {
        w.err = tls_peer_certificate_base64(tls, &lines);
    }
    write_raw(&w, BYTES_LITERAL(":\r\n"));
    struct gw_identity *identity =
        w.err == ERR_OK ? gw_identity_new(0, bytes_of(lines.data + begin, len), buf_bytes(&lines))
                        : NULL;
    buf_done(&lines);
    return identity;
}

struct bytes gw_identity_subject(const struct gw_exchange *ex)
{
    const struct gw_identity *identity = ex->identity != NULL && ex->identity->subject.len > 0
                                             ? ex->identity
                                             : ex->downstream->peer->certificate;
    return identity != NULL ? identity->subject : (struct bytes){NULL, 0};
}

/* Returns the value of the first header called `name`, or an empty slice. Accepts NULL. */
static struct bytes find_identity_header(const struct gw_identity *identity, struct bytes name)
{
    for (struct bytes rest = identity != NULL ? identity->lines : BYTES_LITERAL("");
         rest.len > 0;) {
        const struct bytes line = bytes_of(rest.data, bytes_find(rest, '\n') + 1);
        const size_t colon = bytes_find(line, ':');
        if (auth_names_match(bytes_of(line.data, colon), name)) {
            return text_trim(bytes_from(line, colon + 1));
        }
        rest = bytes_from(rest, line.len);
    }
    return (struct bytes){NULL, 0};
}

bool gw_identity_header(const struct gw_exchange *ex, struct bytes name, struct bytes *ret_value)
{
    if (!auth_set_has_identity(ex->edge->auth_set, name)) {
        return false;
    }
    struct bytes value = find_identity_header(ex->identity, name);
    value = value.len > 0 ? value : find_identity_header(ex->downstream->peer->certificate, name);
    *ret_value = value.len > 0 ? value : ex->ip;
    return true;
}

/* Drops the credential, unless it is a verified token that the service may want to pass on, and the
 * headers that the policy sets on its own routes only. */
static void drop_credential_headers(const struct gw_exchange *ex, const struct http1_head *head,
                                    const uint8_t *data, struct http1_field_set *drop)
{
    const struct auth_policy *policy = ex->guard->auth;
    const struct gw_identity *identity = ex->identity;
    const struct shape_list *headers = auth_policy_identity_headers(policy);
    for (size_t i = 0; i < head->field_count && policy->kind == AUTH_KEY; i++) {
        if (auth_names_match(http1_span_bytes(head->fields[i].name, data), policy->key.header)) {
            http1_field_set_add(drop, i);
        }
    }
    if (policy->kind == AUTH_BASIC || identity->drops_authorization ||
        (policy->kind == AUTH_JWT && identity->is_anonymous)) {
        http1_field_set_add_name(drop, head, HTTP1_HEADER_AUTHORIZATION);
    }
    if (identity->replaces_cookies) {
        http1_field_set_add_name(drop, head, HTTP1_HEADER_COOKIE);
    }
    for (uint32_t i = 0; i < headers->count; i++) {
        http1_field_set_add_token(drop, head, data, headers->at[i].name);
    }
}

void gw_identity_drop(const struct gw_exchange *ex, const struct http1_head *head,
                      const uint8_t *data, struct http1_field_set *drop)
{
    const struct auth_set *set = ex->edge->auth_set;
    for (size_t i = 0; i < head->field_count; i++) {
        if (auth_set_reserves(set, http1_span_bytes(head->fields[i].name, data))) {
            http1_field_set_add(drop, i);
        }
    }
    if (ex->identity != NULL) {
        drop_credential_headers(ex, head, data, drop);
    }
}

size_t gw_identity_max(const struct gw_exchange *ex)
{
    const struct gw_identity *certificate = ex->downstream->peer->certificate;
    return (ex->identity != NULL ? ex->identity->lines.len : 0) +
           (certificate != NULL ? certificate->lines.len : 0);
}

static void write_identity_lines(struct pen *pen, struct bytes lines,
                                 const struct route_fields *changes)
{
    while (lines.len > 0) {
        size_t len = changes != NULL ? bytes_find(lines, '\n') + 1 : lines.len;
        if (changes == NULL ||
            !pen_changes_name(changes, bytes_of(lines.data, bytes_find(lines, ':')))) {
            pen_put(pen, bytes_of(lines.data, len));
        }
        lines = bytes_from(lines, len);
    }
}

void gw_identity_put(const struct gw_exchange *ex, struct pen *pen,
                     const struct route_fields *changes)
{
    if (ex->identity != NULL) {
        write_identity_lines(pen, ex->identity->lines, changes);
    }
    if (ex->downstream->peer->certificate != NULL) {
        write_identity_lines(pen, ex->downstream->peer->certificate->lines, changes);
    }
}
