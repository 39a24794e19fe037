/* Defines the schema of an authentication policy, and validates a policy as a whole. */
#include "auth_policy/auth_policy.h"

#include "route/route.h"
#include "route/route_network.h"
#include "text/text.h"
#include "text/url.h"

enum {
    SHA256_DIGITS = 64
};

/* True if `text` is not empty and consists of letters, digits and the characters in `more`. */
static bool has_only_alnum_or(struct bytes text, const char *more)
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

static const char *validate_printable(struct bytes text)
{
    bool ok = text.len > 0;
    for (size_t i = 0; i < text.len && ok; i++) {
        ok = text.data[i] > ' ' && text.data[i] < 0x7f;
    }
    return ok ? NULL : "expected printable ASCII characters without spaces";
}

static const char *validate_url(struct bytes text)
{
    struct text_url url;
    bool ok = validate_printable(text) == NULL && text_url_split(text, &url) &&
              url.authority.len > 0 && url.userinfo.len == 0;
    return ok ? NULL : "expected an http or https URL without a user name or password";
}

static const char *validate_path(struct bytes text)
{
    return validate_printable(text) == NULL && text.data[0] == '/'
               ? NULL
               : "expected a path such as /auth";
}

static const char *validate_ca_pem(struct bytes text)
{
    /* CA bundles often begin with comments. */
    while (text.len > 0 && !bytes_has_prefix(text, BYTES_LITERAL("-----BEGIN CERTIFICATE-----"))) {
        text = bytes_from(text, 1);
    }
    return text.len > 0 ? NULL : "\"ca_pem\" must contain PEM certificates, not a file name";
}

/* Also rejects certificates that are truncated, or that YAML has folded into one line. */
static const char *validate_pem_blocks(struct bytes text)
{
    const struct bytes begin = BYTES_LITERAL("-----BEGIN CERTIFICATE-----");
    const char *fault = validate_ca_pem(text);
    bool is_open = false;
    for (; text.len > 0 && fault == NULL; text = bytes_from(text, 1)) {
        if (text.data[0] == '-' && bytes_has_prefix(text, begin)) {
            const struct bytes rest = bytes_from(text, begin.len);
            if (is_open) {
                break;
            }
            if (text_trim(bytes_of(rest.data, bytes_find(rest, '\n'))).len > 0) {
                fault = "the certificate has lost its line breaks: write it below \"ca_pem: |\"";
            }
            is_open = true;
        } else if (text.data[0] == '-' &&
                   bytes_has_prefix(text, BYTES_LITERAL("-----END CERTIFICATE-----"))) {
            is_open = false;
        }
    }
    return fault == NULL && is_open ? "a certificate lacks its line -----END CERTIFICATE-----"
                                    : fault;
}

static const char *validate_header_name(struct bytes name)
{
    return has_only_alnum_or(name, "-") && name.len <= AUTH_NAME_MAX
               ? NULL
               : "a header name must be 1 to 128 letters, digits and hyphens";
}

bool auth_header_is_gateway_managed(struct bytes name)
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
            return true;
        }
    }
    return false;
}

static const char *validate_settable_header(struct bytes name)
{
    return auth_header_is_gateway_managed(name)
               ? "the gateway manages this header: choose another name"
               : validate_header_name(name);
}

/* RFC 6265 section 4.1.1. */
static const char *validate_cookie_name(struct bytes name)
{
    return has_only_alnum_or(name, "!#$%&'*+-.^_`|~") && name.len <= AUTH_NAME_MAX
               ? NULL
               : "a cookie name must be 1 to 128 characters, without spaces or separators";
}

static const char *validate_issuer_name(struct bytes name)
{
    return name.len <= AUTH_TEXT_MAX ? validate_printable(name)
                                     : "an issuer must be at most 1024 bytes long";
}

static const char *validate_subject_name(struct bytes name)
{
    return has_only_alnum_or(name, "-_.@+") && name.len <= AUTH_NAME_MAX
               ? NULL
               : "a name must be 1 to 128 letters, digits and characters from - _ . @ +";
}

static const char *validate_secret_reference(struct bytes text)
{
    bool ok = bytes_has_prefix(text, AUTH_SECRET) &&
              has_only_alnum_or(bytes_from(text, AUTH_SECRET.len), "-_./#");
    return ok ? NULL : "store the value with \"flotilla secret set PATH\", and write secret:PATH";
}

static const char *validate_api_key(struct bytes text)
{
    bool ok = bytes_has_prefix(text, AUTH_SHA256) && text.len == AUTH_SHA256.len + SHA256_DIGITS;
    for (size_t i = AUTH_SHA256.len; i < text.len && ok; i++) {
        ok = text_hex_digit(text.data[i]) >= 0;
    }
    return ok || validate_secret_reference(text) == NULL
               ? NULL
               : "write an API key as secret:PATH, or as sha256: and 64 hexadecimal digits";
}

bool auth_is_bcrypt(struct bytes text)
{
    uint64_t cost = 0;
    return text.len == AUTH_BCRYPT_LEN && bytes_has_prefix(text, BYTES_LITERAL("$2")) &&
           memchr("aby", text.data[2], 3) != NULL && text.data[3] == '$' && text.data[6] == '$' &&
           text_parse_u64(bytes_of(text.data + 4, 2), &cost) == ERR_OK && cost >= 4 && cost <= 14 &&
           has_only_alnum_or(bytes_from(text, 7), "./");
}

static const char *validate_password(struct bytes text)
{
    return auth_is_bcrypt(text) || validate_secret_reference(text) == NULL
               ? NULL
               : "write a password as secret:PATH, or as a bcrypt hash with a cost of at most 14 "
                 "(htpasswd -nB USER)";
}

/* clang-format off */
#define FIELD(type, member, key, field_number, field_kind)                                         \
    .name = (key), .number = (field_number), .kind = SHAPE_##field_kind,                           \
    .at = offsetof(struct auth_##type, member)

static const char *const SATISFY_NAMES[] = {"all", "any", NULL};

static const struct shape_field ISSUER_FIELDS[] = {
    {FIELD(issuer, jwks, "jwks", 1, TEXT), .most = AUTH_TEXT_MAX, .fault = validate_url,
     .privacy = SHAPE_PRIVATE_QUERY},
    {FIELD(issuer, audience, "audience", 2, TEXTS), .items = AUTH_VALUES_MAX, .fault = validate_printable},
    {FIELD(issuer, authorities, "ca_pem", 3, TEXT), .most = AUTH_AUTHORITIES_MAX,
     .fault = validate_ca_pem},
};
static const struct shape ISSUER = SHAPE_OF(ISSUER_FIELDS);

static const struct shape_field JWT_FIELDS[] = {
    {FIELD(jwt, issuer, "issuer", 1, TEXT), .most = AUTH_TEXT_MAX, .fault = validate_printable},
    {FIELD(jwt, jwks, "jwks", 2, TEXT), .most = AUTH_TEXT_MAX, .fault = validate_url,
     .privacy = SHAPE_PRIVATE_QUERY},
    {FIELD(jwt, secret, "secret", 3, TEXT), .most = AUTH_TEXT_MAX, .fault = validate_secret_reference},
    {FIELD(jwt, audience, "audience", 4, TEXTS), .items = AUTH_VALUES_MAX, .was_items = 16,
     .fault = validate_printable},
    {FIELD(jwt, scopes, "scopes", 5, TEXTS), .items = AUTH_VALUES_MAX, .was_items = 16,
     .fault = validate_printable},
    {FIELD(jwt, headers, "headers", 6, MAP), .of = SHAPE_TEXT, .items = AUTH_HEADERS_MAX,
     .was_items = 16, .most = AUTH_TEXT_MAX, .fault = validate_settable_header, .text_fault = validate_printable},
    {FIELD(jwt, subject, "subject", 7, TEXT), .most = AUTH_TEXT_MAX, .fault = validate_printable},
    {FIELD(jwt, leeway, "leeway", 8, TIME), .most = 600000},
    {FIELD(jwt, authorities, "ca_pem", 9, TEXT), .most = AUTH_AUTHORITIES_MAX, .was_most = 16384,
     .fault = validate_ca_pem},
    {FIELD(jwt, issuers, "issuers", 10, MAP), .level = 4, .of = SHAPE_PART, .part = &ISSUER,
     .items = AUTH_ISSUERS_MAX, .alone = 1, .form = SHAPE_CASED, .fault = validate_issuer_name},
    {FIELD(jwt, cookie, "cookie", 11, TEXT), .level = 4, .fault = validate_cookie_name},
};
static const struct shape JWT = SHAPE_OF(JWT_FIELDS);

static const struct shape_field KEY_FIELDS[] = {
    {FIELD(credentials, header, "header", 1, TEXT), .fault = validate_settable_header},
    {FIELD(credentials, list, "keys", 2, MAP), .of = SHAPE_TEXT, .items = AUTH_CREDENTIALS_MAX,
     .was_items = 256, .most = AUTH_TEXT_MAX, .fault = validate_subject_name, .text_fault = validate_api_key,
     .privacy = SHAPE_PRIVATE},
};
static const struct shape KEY = SHAPE_OF(KEY_FIELDS);

static const struct shape_field BASIC_FIELDS[] = {
    {FIELD(credentials, list, "users", 1, MAP), .of = SHAPE_TEXT, .items = AUTH_CREDENTIALS_MAX,
     .was_items = 256, .most = AUTH_TEXT_MAX, .fault = validate_subject_name, .text_fault = validate_password,
     .privacy = SHAPE_PRIVATE},
};
static const struct shape BASIC = SHAPE_OF(BASIC_FIELDS);

static const struct shape_field FORWARD_FIELDS[] = {
    {FIELD(forward, service, "service", 1, TEXT), .form = SHAPE_LOWER,
     .fault = route_service_fault, .was_most = ROUTE_WAS_SERVICE_MAX},
    {FIELD(forward, path, "path", 2, TEXT), .most = AUTH_TEXT_MAX, .fault = validate_path,
     .privacy = SHAPE_PRIVATE_QUERY},
    {FIELD(forward, headers, "headers", 3, TEXTS), .items = AUTH_HEADERS_MAX, .was_items = 16,
     .fault = validate_settable_header},
    {FIELD(forward, subject, "subject", 4, TEXT), .fault = validate_header_name},
    {FIELD(forward, timeout, "timeout", 5, TIME), .least = 1, .most = 60000},
};
static const struct shape FORWARD = SHAPE_OF(FORWARD_FIELDS);

static const struct shape_field CERTIFICATE_FIELDS[] = {
    {FIELD(certificate, authorities, "ca_pem", 1, TEXT), .most = AUTH_AUTHORITIES_MAX,
     .fault = validate_pem_blocks},
};
static const struct shape CERTIFICATE = SHAPE_OF(CERTIFICATE_FIELDS);

static const struct shape_field FIELDS[] = {
    {FIELD(policy, jwt, "jwt", 1, PART), .part = &JWT,
     .given = offsetof(struct auth_policy, jwt.given)},
    {FIELD(policy, key, "key", 2, PART), .part = &KEY,
     .given = offsetof(struct auth_policy, key.given)},
    {FIELD(policy, basic, "basic", 3, PART), .part = &BASIC,
     .given = offsetof(struct auth_policy, basic.given)},
    {FIELD(policy, forward, "forward", 4, PART), .part = &FORWARD,
     .given = offsetof(struct auth_policy, forward.given)},
    {FIELD(policy, allow, "allow", 5, TEXTS), .items = ROUTE_NETWORKS_MAX,
     .was_items = ROUTE_NETWORKS_WAS_MAX, .least = 1, .fault = route_network_fault},
    {FIELD(policy, certificate, "client_certificate", 6, PART), .level = 4, .part = &CERTIFICATE,
     .given = offsetof(struct auth_policy, certificate.given)},
    {FIELD(policy, deny, "deny", 7, TEXTS), .level = 4, .items = ROUTE_NETWORKS_MAX,
     .fault = route_network_fault},
    {FIELD(policy, satisfy, "satisfy", 8, CHOICE), .level = 4, .names = SATISFY_NAMES},
};
/* clang-format on */

const struct shape AUTH_POLICY_SHAPE = SHAPE_OF(FIELDS);

const char *auth_kind_name(enum auth_kind kind)
{
    static const char *const names[] = {"allow", "jwt",     "key",
                                        "basic", "forward", "client_certificate"};
    return names[kind];
}

const struct shape_list *auth_policy_identity_headers(const struct auth_policy *policy)
{
    return policy->kind == AUTH_JWT ? &policy->jwt.headers : &policy->forward.headers;
}

bool auth_policy_secret_missing(const struct auth_policy *policy)
{
    return policy->jwt.secret.len > 0 && policy->hmac_key.len < AUTH_HMAC_KEY_MIN;
}

/* Sets the accepted issuers. */
static enum err load_issuers(struct auth_jwt *jwt, struct arena *arena)
{
    const uint32_t count = jwt->issuers.count > 0 ? jwt->issuers.count : 1;
    struct auth_issuer *accepted = arena_alloc(arena, count * sizeof(*accepted));
    if (accepted == NULL) {
        return ERR_FULL;
    }
    for (uint32_t i = 0; i < count; i++) {
        accepted[i] = (struct auth_issuer){jwt->issuer, jwt->jwks, jwt->authorities, jwt->audience};
        if (jwt->issuers.count > 0) {
            accepted[i].name = jwt->issuers.at[i].name;
            TRY(shape_load(&ISSUER, jwt->issuers.at[i].text, arena, &accepted[i]));
        }
    }
    jwt->accepted = accepted;
    jwt->accepted_count = count;
    return ERR_OK;
}

static const char *validate_issuer_settings(const struct auth_jwt *jwt,
                                            const struct auth_issuer *issuer)
{
    if (jwt->secret.len > 0) {
        /* RFC 8725 section 2.1: a public key must never serve as an HMAC key. */
        return issuer->jwks.len > 0 || issuer->authorities.len > 0
                   ? "\"jwt\" with \"secret\" cannot have \"jwks\" or \"ca_pem\""
                   : NULL;
    }
    if (issuer->name.len == 0 || issuer->audience.count == 0) {
        return "\"jwt\" requires \"issuer\" and \"audience\", or \"secret\". For tokens without "
               "\"aud\", the audience is their \"client_id\"";
    }
    return issuer->jwks.len == 0 && validate_url(issuer->name) != NULL
               ? "OIDC discovery requires a URL as \"issuer\": correct it, or set \"jwks\""
               : NULL;
}

static const char *validate_jwt_settings(const struct auth_jwt *jwt)
{
    const char *fault = jwt->issuer.len > 0 && jwt->issuers.count > 0
                            ? "\"jwt\" has both \"issuer\" and \"issuers\": list all in \"issuers\""
                            : NULL;
    for (uint32_t i = 0; i < jwt->accepted_count && fault == NULL; i++) {
        fault = validate_issuer_settings(jwt, &jwt->accepted[i]);
    }
    for (uint32_t i = 0; i < jwt->headers.count && jwt->cookie.len > 0; i++) {
        if (bytes_eq_nocase(jwt->headers.at[i].name, BYTES_LITERAL("Cookie"))) {
            return "\"jwt\" with \"cookie\" cannot set the header Cookie";
        }
    }
    return fault;
}

static const char *validate_policy(const struct auth_policy *policy)
{
    const int methods = policy->jwt.given + policy->key.given + policy->basic.given +
                        policy->forward.given + policy->certificate.given;
    if (methods > 1) {
        return "a policy can have only one of \"jwt\", \"key\", \"basic\", \"forward\" and "
               "\"client_certificate\"";
    }
    if (policy->satisfy == AUTH_SATISFY_ANY && (methods == 0 || policy->allow.count == 0)) {
        return "\"satisfy: any\" requires both \"allow\" and a method such as \"basic\" in the "
               "policy";
    }
    switch (policy->kind) {
    case AUTH_JWT:
        return validate_jwt_settings(&policy->jwt);
    case AUTH_KEY:
        return policy->key.list.count == 0 ? "\"key\" requires \"keys\"" : NULL;
    case AUTH_BASIC:
        return policy->basic.list.count == 0 ? "\"basic\" requires \"users\"" : NULL;
    case AUTH_FORWARD:
        return policy->forward.service.len == 0 ? "\"forward\" requires \"service\"" : NULL;
    case AUTH_CERTIFICATE:
        return policy->certificate.authorities.len == 0
                   ? "\"client_certificate\" requires \"ca_pem\""
                   : NULL;
    case AUTH_NONE:
        break;
    }
    return policy->allow.count + policy->deny.count == 0
               ? "a policy requires \"jwt\", \"key\", \"basic\", \"forward\", "
                 "\"client_certificate\", \"allow\" or \"deny\""
               : NULL;
}

static enum err decode_policy(struct bytes fields, struct arena *arena, struct auth_policy *policy)
{
    TRY(shape_load(&AUTH_POLICY_SHAPE, fields, arena, policy));
    TRY(route_networks_compile(&policy->allow, arena, &policy->allowed));
    TRY(route_networks_compile(&policy->deny, arena, &policy->denied));
    policy->kind = policy->jwt.given           ? AUTH_JWT
                   : policy->key.given         ? AUTH_KEY
                   : policy->basic.given       ? AUTH_BASIC
                   : policy->forward.given     ? AUTH_FORWARD
                   : policy->certificate.given ? AUTH_CERTIFICATE
                                               : AUTH_NONE;
    return policy->jwt.given ? load_issuers(&policy->jwt, arena) : ERR_OK;
}

enum err auth_policy_load(struct bytes fields, struct arena *arena, struct auth_policy *ret_policy,
                          const char **ret_reason)
{
    struct auth_policy policy = {
        .jwt = {.subject = BYTES_LITERAL("sub"), .leeway = CLK_S(30)},
        .key = {.header = BYTES_LITERAL("X-API-Key")},
        .forward = {.path = BYTES_LITERAL("/"), .timeout = CLK_S(5)},
    };
    const enum err err = decode_policy(fields, arena, &policy);
    const char *fault = err == ERR_OK     ? validate_policy(&policy)
                        : err == ERR_FULL ? "the authentication policies are too large"
                                          : "the authentication policy is malformed";
    if (fault != NULL) {
        *ret_reason = fault;
        return err == ERR_FULL ? ERR_FULL : ERR_BAD_INPUT;
    }
    *ret_policy = policy;
    return ERR_OK;
}
