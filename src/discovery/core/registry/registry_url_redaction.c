/* Finds the host that a check probes, and hides the secrets in its URL when checks are listed.
 *
 * A check definition contains whatever the health endpoint requires: passwords, tokens, keys. A
 * client that may list checks should not get these. Secrets are recognized by the name of the
 * header or parameter; when in doubt, the value is hidden. */
#include "registry/registry_priv.h"
#include "text/text.h"
#include "text/url.h"

struct bytes registry_probed_host(const struct registry_check *check)
{
    struct text_url url = {.authority = check->def.tcp};
    if (check->type > REGISTRY_CHECK_TCP) {
        url.authority = bytes_of(check->def.target.data, bytes_find(check->def.target, '/'));
    }
    if (check->type == REGISTRY_CHECK_HTTP && !text_url_split(check->def.http, &url)) {
        return (struct bytes){NULL, 0};
    }
    return text_host_of(url.authority);
}

/* ---- secrets --------------------------------------------------------------------------------- */

#define HIDDEN BYTES_LITERAL("hidden")

static bool contains_ignoring_case(struct bytes name, struct bytes word)
{
    for (size_t i = 0; i + word.len <= name.len; i++) {
        if (bytes_eq_nocase(bytes_of(name.data + i, word.len), word)) {
            return true;
        }
    }
    return false;
}

bool registry_name_is_secret(struct bytes name)
{
    static const char *const secret_markers[] = {"auth", "cookie", "cred", "jwt", "key",   "pass",
                                                 "pwd",  "secret", "sess", "sig", "token", "%"};
    for (size_t i = 0; i < COUNT_OF(secret_markers); i++) {
        if (contains_ignoring_case(name, bytes_of_str(secret_markers[i]))) {
            return true;
        }
    }
    return false;
}

/* Appends one "name=value" query parameter to `to`, hiding the value if it is a secret. */
static enum err append_redacted_parameter(struct bytes parameter, struct buf *to)
{
    size_t name_len = bytes_find(parameter, '=');
    struct bytes name = bytes_of(parameter.data, name_len);
    if (name_len == parameter.len || !registry_name_is_secret(name)) {
        return buf_append(to, parameter);
    }
    TRY(buf_append(to, bytes_of(parameter.data, name_len + 1)));
    return buf_append(to, HIDDEN);
}

static enum err append_redacted_query(struct bytes query, struct buf *to)
{
    enum err err = ERR_OK;
    while (err == ERR_OK && query.len > 0) {
        size_t end = bytes_find(query, '&');
        err = append_redacted_parameter(bytes_of(query.data, end), to);
        query = bytes_from(query, end);
        if (err == ERR_OK && query.len > 0) {
            err = buf_append(to, bytes_of(query.data, 1));
            query = bytes_from(query, 1);
        }
    }
    return err;
}

struct bytes registry_url_shown(struct bytes text, struct buf *to)
{
    struct text_url url;
    if (!text_url_split(text, &url)) {
        return text;
    }
    size_t query_at = bytes_find(url.path, '?');
    if (url.userinfo.len == 0 && query_at == url.path.len) {
        return text;
    }
    size_t query_begins = query_at < url.path.len ? query_at + 1 : query_at;
    buf_clear(to);
    enum err err = buf_append(to, url.tls ? BYTES_LITERAL("https://") : BYTES_LITERAL("http://"));
    if (err == ERR_OK) {
        err = buf_append(to, url.authority);
    }
    if (err == ERR_OK) {
        err = buf_append(to, bytes_of(url.path.data, query_begins));
    }
    if (err == ERR_OK) {
        err = append_redacted_query(bytes_from(url.path, query_begins), to);
    }
    return err == ERR_OK ? buf_bytes(to) : HIDDEN;
}
