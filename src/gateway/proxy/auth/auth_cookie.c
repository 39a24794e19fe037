/* Reads a token from a cookie, and keeps unverified tokens from the service.
 *
 * A request may have a token in Authorization and in several cookies. Only one is verified, and the
 * service might read any of them, so the others are removed.
 *
 * Source: RFC 6265 section 4.2. */
#include "auth/auth_priv.h"
#include "text/text.h"

struct cookie_iterator {
    const struct gw_auth_request *request;
    uint8_t field; /* the next Cookie header, or HTTP1_NO_FIELD */
    struct bytes rest;
};

struct cookie {
    struct bytes pair;
    struct bytes name;
    struct bytes value; /* without quotes */
};

static struct cookie_iterator iterate_cookies(const struct gw_auth_request *request)
{
    return (struct cookie_iterator){request, request->head->first[HTTP1_HEADER_COOKIE], {NULL, 0}};
}

static bool next_cookie(struct cookie_iterator *all, struct cookie *ret_cookie)
{
    while (all->rest.len == 0) {
        if (all->field == HTTP1_NO_FIELD) {
            return false;
        }
        const struct http1_field *field = &all->request->head->fields[all->field];
        all->rest = http1_span_bytes(field->value, all->request->data);
        all->field = field->next;
    }
    const size_t end = bytes_find(all->rest, ';');
    const struct bytes pair = text_trim(bytes_of(all->rest.data, end));
    const size_t equals = bytes_find(pair, '=');
    struct bytes value = text_trim(bytes_from(pair, min_u64(equals + 1, pair.len)));
    if (value.len >= 2 && value.data[0] == '"' && value.data[value.len - 1] == '"') {
        value = bytes_of(value.data + 1, value.len - 2);
    }
    all->rest = bytes_from(all->rest, min_u64(end + 1, all->rest.len));
    *ret_cookie = (struct cookie){pair, text_trim(bytes_of(pair.data, equals)), value};
    return true;
}

struct bytes gw_cookie_token(const struct gw_auth_request *request)
{
    struct cookie_iterator all = iterate_cookies(request);
    for (struct cookie cookie; next_cookie(&all, &cookie);) {
        if (cookie.value.len > 0 && bytes_eq(cookie.name, request->policy->jwt.cookie)) {
            return cookie.value;
        }
    }
    return (struct bytes){NULL, 0};
}

/* Some parsers also begin a cookie after a comma or a space, so the name counts there too. */
static bool is_unverified_token(const struct cookie *cookie, struct bytes name,
                                struct bytes verified)
{
    const struct bytes pair = cookie->pair;
    if (auth_names_match(cookie->name, name)) {
        return verified.len == 0 || !bytes_eq(cookie->value, verified);
    }
    for (size_t i = 1; i + name.len < pair.len; i++) {
        const uint8_t before = pair.data[i - 1];
        if ((before == ',' || before <= ' ') && pair.data[i + name.len] == '=' &&
            auth_names_match(bytes_of(pair.data + i, name.len), name)) {
            return true;
        }
    }
    return false;
}

/* Writes the Cookie header without the unverified tokens, if any other cookie remains. */
static void write_remaining_cookies(struct writer *w, const struct gw_auth_request *request,
                                    struct bytes verified)
{
    const size_t begin = w->to->len;
    struct cookie_iterator all = iterate_cookies(request);
    for (struct cookie cookie; next_cookie(&all, &cookie);) {
        if (cookie.pair.len > 0 &&
            !is_unverified_token(&cookie, request->policy->jwt.cookie, verified)) {
            write_raw(w, w->to->len == begin ? BYTES_LITERAL("Cookie: ") : BYTES_LITERAL("; "));
            write_raw(w, cookie.pair);
        }
    }
    if (w->to->len > begin) {
        write_raw(w, HTTP1_CRLF);
    }
}

struct gw_identity *gw_cookie_remove_unverified(const struct gw_auth_request *request,
                                                struct gw_identity *identity, bool has_bearer)
{
    const struct bytes verified = identity->is_anonymous ? BYTES_LITERAL("") : request->credential;
    const bool drops_authorization =
        identity->is_anonymous ||
        (!has_bearer && http1_head_has(request->head, HTTP1_HEADER_AUTHORIZATION));
    bool replaces_cookies = false;
    struct cookie_iterator all = iterate_cookies(request);
    for (struct cookie cookie; !replaces_cookies && next_cookie(&all, &cookie);) {
        replaces_cookies = is_unverified_token(&cookie, request->policy->jwt.cookie, verified);
    }
    if (!drops_authorization && !replaces_cookies) {
        return identity;
    }
    struct buf lines;
    buf_init(&lines, identity->lines.len + 2 * (size_t)request->head->head_len);
    struct writer w = writer_of(&lines);
    write_raw(&w, identity->lines);
    if (replaces_cookies) {
        write_remaining_cookies(&w, request, verified);
    }
    CHECK_OK(w.err); /* a cookie grows by at most a space */
    struct gw_identity *own =
        gw_identity_new(identity->policy, identity->subject, buf_bytes(&lines));
    own->drops_authorization = drops_authorization;
    own->replaces_cookies = replaces_cookies;
    buf_done(&lines);
    gw_identity_unref(identity);
    return own;
}
