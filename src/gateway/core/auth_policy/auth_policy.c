/* Defines the schema of an authentication policy, and validates a policy as a whole. */
#include "auth_policy/auth_policy.h"

#include "route/route.h"
#include "route/route_network.h"
#include "text/text.h"
#include "text/url.h"

enum {
    NAME_MAX = 128,
    URL_MAX = 1024,
    AUTHORITIES_MAX = 16 * 1024,
    SHA256_DIGITS = 64
};

/* True if `text` is not empty and consists of letters, digits and the characters in `more`. */
static bool is_made_of(struct bytes text, const char *more)
{
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        bool is_letter = (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
        if (!is_letter && !text_is_digit(c) && memchr(more, c, strlen(more)) == NULL) {
            return false;
        }
    }
    return text.len > 0;
}

static const char *word_fault(struct bytes text)
{
    bool ok = text.len > 0;
    for (size_t i = 0; i < text.len && ok; i++) {
        ok = text.data[i] > ' ' && text.data[i] < 0x7f;
    }
    return ok ? NULL : "expected printable ASCII characters without spaces";
}

static const char *url_fault(struct bytes text)
{
    struct text_url url;
    bool ok = word_fault(text) == NULL && text_url_split(text, &url) && url.authority.len > 0 &&
              url.login.len == 0;
    return ok ? NULL : "expected an http or https URL without a user name or password";
}

static const char *path_fault(struct bytes text)
{
    return word_fault(text) == NULL && text.data[0] == '/' ? NULL : "expected a path such as /auth";
}

static const char *authorities_fault(struct bytes text)
{
    /* CA bundles often begin with comments. */
    while (text.len > 0 && !bytes_has_prefix(text, BYTES_LITERAL("-----BEGIN CERTIFICATE-----"))) {
        text = bytes_from(text, 1);
    }
    return text.len > 0 ? NULL : "\"ca_pem\" must contain PEM certificates, not a file name";
}

static const char *header_name_fault(struct bytes name)
{
    return is_made_of(name, "-") && name.len <= NAME_MAX
               ? NULL
               : "a header name must be 1 to 128 letters, digits and hyphens";
}

static const char *header_fault(struct bytes name)
{
    /* clang-format off */
    static const char *const managed[] = {
        "host", "content-length", "transfer-encoding", "connection", "keep-alive", "te", "trailer",
        "proxy-connection", "upgrade", "expect", "x-forwarded-for", "x-forwarded-host",
        "x-forwarded-proto", "x-real-ip", "x-request-id", AUTH_SUBJECT_HEADER,
        AUTH_CERTIFICATE_HEADER, AUTH_CERTIFICATE_SUBJECT_HEADER};
    /* clang-format on */
    for (size_t i = 0; i < COUNT_OF(managed); i++) {
        if (bytes_eq_nocase(name, bytes_of_str(managed[i]))) {
            return "the gateway manages this header: choose another name";
        }
    }
    return header_name_fault(name);
}

static const char *subject_fault(struct bytes name)
{
    return is_made_of(name, "-_.@+") && name.len <= NAME_MAX
               ? NULL
               : "a name must be 1 to 128 letters, digits and characters from - _ . @ +";
}

static const char *secret_fault(struct bytes text)
{
    bool ok = bytes_has_prefix(text, AUTH_SECRET) &&
              is_made_of(bytes_from(text, AUTH_SECRET.len), "-_./#");
    return ok ? NULL : "store the value with \"flotilla secret set PATH\", and write secret:PATH";
}

static const char *key_fault(struct bytes text)
{
    bool ok = bytes_has_prefix(text, AUTH_SHA256) && text.len == AUTH_SHA256.len + SHA256_DIGITS;
    for (size_t i = AUTH_SHA256.len; i < text.len && ok; i++) {
        ok = text_hex_digit(text.data[i]) >= 0;
    }
    return ok || secret_fault(text) == NULL
               ? NULL
               : "write an API key as secret:PATH, or as sha256: and 64 hexadecimal digits";
}

bool auth_is_bcrypt(struct bytes text)
{
    uint64_t cost = 0;
    return text.len == AUTH_BCRYPT_LEN && bytes_has_prefix(text, BYTES_LITERAL("$2")) &&
           memchr("aby", text.data[2], 3) != NULL && text.data[3] == '$' && text.data[6] == '$' &&
           text_parse_u64(bytes_of(text.data + 4, 2), &cost) == ERR_OK && cost >= 4 && cost <= 14 &&
           is_made_of(bytes_from(text, 7), "./");
}

static const char *password_fault(struct bytes text)
{
    return auth_is_bcrypt(text) || secret_fault(text) == NULL
               ? NULL
               : "write a password as secret:PATH, or as a bcrypt hash with a cost of at most 14 "
                 "(htpasswd -nB USER)";
}

/* clang-format off */
#define FIELD(type, member, key, field_number, field_kind)                                         \
    .name = (key), .number = (field_number), .kind = SHAPE_##field_kind,                           \
    .at = offsetof(struct auth_##type, member)

static const struct shape_field JWT_FIELDS[] = {
    {FIELD(jwt, issuer, "issuer", 1, TEXT), .most = URL_MAX, .fault = word_fault},
    {FIELD(jwt, jwks, "jwks", 2, TEXT), .most = URL_MAX, .fault = url_fault},
    {FIELD(jwt, secret, "secret", 3, TEXT), .most = URL_MAX, .fault = secret_fault},
    {FIELD(jwt, audience, "audience", 4, TEXTS), .items = ROUTE_ITEMS_MAX, .fault = word_fault},
    {FIELD(jwt, scopes, "scopes", 5, TEXTS), .items = ROUTE_ITEMS_MAX, .fault = word_fault},
    {FIELD(jwt, headers, "headers", 6, MAP), .of = SHAPE_TEXT, .items = AUTH_HEADERS_MAX,
     .most = URL_MAX, .fault = header_fault, .text_fault = word_fault},
    {FIELD(jwt, subject, "subject", 7, TEXT), .most = URL_MAX, .fault = word_fault},
    {FIELD(jwt, leeway, "leeway", 8, TIME), .most = 600000},
    {FIELD(jwt, authorities, "ca_pem", 9, TEXT), .most = AUTHORITIES_MAX,
     .fault = authorities_fault},
};
static const struct shape JWT = SHAPE_OF(JWT_FIELDS);

static const struct shape_field KEY_FIELDS[] = {
    {FIELD(credentials, header, "header", 1, TEXT), .fault = header_fault},
    {FIELD(credentials, list, "keys", 2, MAP), .of = SHAPE_TEXT, .items = AUTH_CREDENTIALS_MAX,
     .most = URL_MAX, .fault = subject_fault, .text_fault = key_fault},
};
static const struct shape KEY = SHAPE_OF(KEY_FIELDS);

static const struct shape_field BASIC_FIELDS[] = {
    {FIELD(credentials, list, "users", 1, MAP), .of = SHAPE_TEXT, .items = AUTH_CREDENTIALS_MAX,
     .most = URL_MAX, .fault = subject_fault, .text_fault = password_fault},
};
static const struct shape BASIC = SHAPE_OF(BASIC_FIELDS);

static const struct shape_field FORWARD_FIELDS[] = {
    {FIELD(forward, service, "service", 1, TEXT), .form = SHAPE_LOWER,
     .fault = route_service_fault},
    {FIELD(forward, path, "path", 2, TEXT), .most = URL_MAX, .fault = path_fault},
    {FIELD(forward, headers, "headers", 3, TEXTS), .items = AUTH_HEADERS_MAX,
     .fault = header_fault},
    {FIELD(forward, subject, "subject", 4, TEXT), .fault = header_name_fault},
    {FIELD(forward, timeout, "timeout", 5, TIME), .least = 1, .most = 60000},
};
static const struct shape FORWARD = SHAPE_OF(FORWARD_FIELDS);

static const struct shape_field FIELDS[] = {
    {FIELD(policy, jwt, "jwt", 1, PART), .part = &JWT,
     .given = offsetof(struct auth_policy, jwt.given)},
    {FIELD(policy, key, "key", 2, PART), .part = &KEY,
     .given = offsetof(struct auth_policy, key.given)},
    {FIELD(policy, basic, "basic", 3, PART), .part = &BASIC,
     .given = offsetof(struct auth_policy, basic.given)},
    {FIELD(policy, forward, "forward", 4, PART), .part = &FORWARD,
     .given = offsetof(struct auth_policy, forward.given)},
    {FIELD(policy, allow, "allow", 5, TEXTS), .items = ROUTE_NETWORKS_MAX, .least = 1,
     .fault = route_network_fault},
};
/* clang-format on */

const struct shape AUTH_POLICY_SHAPE = SHAPE_OF(FIELDS);

const char *auth_kind_name(enum auth_kind kind)
{
    static const char *const names[] = {"allow", "jwt", "key", "basic", "forward"};
    return names[kind];
}

const struct shape_list *auth_policy_headers(const struct auth_policy *policy)
{
    return policy->kind == AUTH_JWT ? &policy->jwt.headers : &policy->forward.headers;
}

bool auth_policy_lacks_secret(const struct auth_policy *policy)
{
    return policy->jwt.secret.len > 0 && policy->hmac_key.len < AUTH_HMAC_KEY_MIN;
}

static const char *jwt_fault(const struct auth_jwt *jwt)
{
    if (jwt->secret.len > 0) {
        /* RFC 8725 section 2.1: a public key must never serve as an HMAC key. */
        return jwt->jwks.len > 0 || jwt->authorities.len > 0
                   ? "\"jwt\" with \"secret\" cannot have \"jwks\" or \"ca_pem\""
                   : NULL;
    }
    if (jwt->issuer.len == 0 || jwt->audience.count == 0) {
        return "\"jwt\" requires \"issuer\" and \"audience\", or \"secret\"";
    }
    return jwt->jwks.len == 0 && url_fault(jwt->issuer) != NULL
               ? "OIDC discovery requires a URL as \"issuer\": correct it, or set \"jwks\""
               : NULL;
}

static const char *fault_of(const struct auth_policy *policy)
{
    if (policy->jwt.given + policy->key.given + policy->basic.given + policy->forward.given > 1) {
        return "a policy can have only one of \"jwt\", \"key\", \"basic\" and \"forward\"";
    }
    switch (policy->kind) {
    case AUTH_JWT:
        return jwt_fault(&policy->jwt);
    case AUTH_KEY:
        return policy->key.list.count == 0 ? "\"key\" requires \"keys\"" : NULL;
    case AUTH_BASIC:
        return policy->basic.list.count == 0 ? "\"basic\" requires \"users\"" : NULL;
    case AUTH_FORWARD:
        return policy->forward.service.len == 0 ? "\"forward\" requires \"service\"" : NULL;
    case AUTH_NONE:
        break;
    }
    return policy->allow.count == 0
               ? "a policy requires \"jwt\", \"key\", \"basic\", \"forward\" or \"allow\""
               : NULL;
}

enum err auth_policy_load(struct bytes fields, struct arena *arena, struct auth_policy *ret_policy,
                          const char **ret_reason)
{
    struct auth_policy policy = {
        .jwt = {.subject = BYTES_LITERAL("sub"), .leeway = CLK_S(30)},
        .key = {.header = BYTES_LITERAL("X-API-Key")},
        .forward = {.path = BYTES_LITERAL("/"), .timeout = CLK_S(5)},
    };
    enum err err = shape_load(&AUTH_POLICY_SHAPE, fields, arena, &policy);
    policy.kind = policy.jwt.given       ? AUTH_JWT
                  : policy.key.given     ? AUTH_KEY
                  : policy.basic.given   ? AUTH_BASIC
                  : policy.forward.given ? AUTH_FORWARD
                                         : AUTH_NONE;
    const char *fault =
        err == ERR_OK ? fault_of(&policy) : "the authentication policy is malformed";
    if (fault != NULL) {
        *ret_reason = fault;
        return err == ERR_FULL ? ERR_FULL : ERR_BAD_INPUT;
    }
    *ret_policy = policy;
    return ERR_OK;
}
