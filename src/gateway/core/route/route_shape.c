/* Routes: the table of all that a route can say.
 *
 * Place: core; see route.h. The names are those of files and answers, the numbers those of rows:
 * they never change their meaning. */
#include "route/route_error_page.h"
#include "route/route_network.h"
#include "route/route_priv.h"

const char *const ROUTE_METHOD_NAMES[] = {"GET",     "HEAD",    "POST",  "PUT",   "DELETE",
                                          "CONNECT", "OPTIONS", "TRACE", "PATCH", NULL};

const char *const ROUTE_BUFFER_NAMES[] = {"auto", "always", "never", NULL};

const char *const ROUTE_GUARD_NAMES[] = {"allow", "deny", "auth", "https", NULL};

static const char *const SCHEME_NAMES[] = {"same", "http", "https", NULL};
static const char *const MATCHED_SCHEME_NAMES[] = {"any", "http", "https", NULL};

/* ---- texts ----------------------------------------------------------------------------------- */

static bool is_letter_or_digit(uint8_t c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
}

const char *route_id_fault(struct bytes id)
{
    for (size_t i = 0; i < id.len; i++) {
        uint8_t c = id.data[i];
        if (!is_letter_or_digit(c) && c != '-' && c != '_' && c != '.') {
            return "an ID must contain only letters, digits, \"-\", \"_\" and \".\"";
        }
    }
    return id.len == 0 || id.len > ROUTE_ID_MAX ? "an ID must be 1 to 128 characters long" : NULL;
}

struct bytes route_id_made(struct bytes match, uint8_t id[ROUTE_ID_MAX])
{
    size_t len = 0;
    for (size_t i = 0; i < match.len && len < ROUTE_ID_MAX; i++) {
        uint8_t c = match.data[i];
        if (is_letter_or_digit(c) || c == '_' || c == '.') {
            id[len++] = c;
        } else if (len > 0 && id[len - 1] != '-') {
            id[len++] = '-';
        }
    }
    len -= len > 0 && id[len - 1] == '-' ? 1 : 0;
    return len > 0 ? bytes_of(id, len) : BYTES_LITERAL("all");
}

const char *route_service_fault(struct bytes service)
{
    for (size_t i = 0; i < service.len; i++) {
        uint8_t c = service.data[i];
        if (c <= ' ' || c == 0x7f || (c >= 'A' && c <= 'Z')) {
            return "a service name must not contain uppercase letters, spaces or control "
                   "characters";
        }
    }
    return service.len == 0 || service.len > ROUTE_SERVICE_MAX
               ? "a service name must be 1 to 1024 bytes long"
               : NULL;
}

/* A token of RFC 9110, section 5.6.2. */
static const char *token_fault(struct bytes name)
{
    static const char more[] = "!#$%&'*+-.^_`|~";
    for (size_t i = 0; i < name.len; i++) {
        uint8_t c = name.data[i];
        if (!is_letter_or_digit(c) && memchr(more, c, sizeof(more) - 1) == NULL) {
            return "invalid header name";
        }
    }
    return name.len == 0 || name.len > ROUTE_ID_MAX
               ? "a header name must be 1 to 128 characters long"
               : NULL;
}

/* Fields that say how a message is framed, or concern one connection only, are the gateway's. */
static const char *field_fault(struct bytes name)
{
    static const char *const ours[] = {"host",       "content-length", "transfer-encoding",
                                       "connection", "keep-alive",     "proxy-connection",
                                       "te",         "trailer",        "upgrade",
                                       "expect"};
    for (size_t i = 0; i < sizeof(ours) / sizeof(ours[0]); i++) {
        if (bytes_eq_nocase(name, bytes_of_str(ours[i]))) {
            return "the gateway manages this header, so a route cannot change it";
        }
    }
    return token_fault(name);
}

/* RFC 9110, section 5.5: a value with a line end would begin another field. */
static const char *value_fault(struct bytes value)
{
    for (size_t i = 0; i < value.len; i++) {
        if ((value.data[i] < ' ' && value.data[i] != '\t') || value.data[i] == 0x7f) {
            return "the value must not contain control characters";
        }
    }
    return NULL;
}

static const char *parameter_fault(struct bytes name)
{
    return name.len == 0 || name.len > ROUTE_ID_MAX
               ? "a parameter name must be 1 to 128 characters long"
               : NULL;
}

static const char *host_fault(struct bytes host)
{
    size_t colon = bytes_find(host, ':');
    for (size_t i = 0; i < host.len; i++) {
        uint8_t c = host.data[i];
        if (!is_letter_or_digit(c) && c != '-' && c != '_' && c != '.' && i != colon) {
            return "expected HOST or HOST:PORT";
        }
    }
    return host.len == 0 ? "expected HOST or HOST:PORT" : NULL;
}

/* https://fetch.spec.whatwg.org, "Origin header": scheme, host and port, no path. */
static const char *origin_fault(struct bytes origin)
{
    static const char sentence[] = "expected an origin such as https://shop.example, or \"*\"";
    size_t colon = bytes_find(origin, ':');
    if (bytes_eq_str(origin, "*")) {
        return NULL;
    }
    if (!bytes_has_prefix(bytes_from(origin, colon), BYTES_LITERAL("://"))) {
        return sentence;
    }
    return host_fault(bytes_from(origin, colon + 3)) != NULL ? sentence : NULL;
}

/* ---- tables ---------------------------------------------------------------------------------- */

/* clang-format off */
#define PATH_FIELDS(type)                                                                          \
    {.name = "path", .number = 1, .kind = SHAPE_TEXT, .at = offsetof(type, path.full),             \
     .fault = route_path_fault},                                                                   \
    {.name = "prefix", .number = 2, .kind = SHAPE_TEXT, .at = offsetof(type, path.prefix),         \
     .fault = route_path_fault},                                                                   \
    {.name = "strip", .number = 3, .kind = SHAPE_TEXT, .at = offsetof(type, path.strip),           \
     .fault = route_path_fault},                                                                   \
    {.name = "host", .number = 4, .kind = SHAPE_TEXT, .at = offsetof(type, host),                  \
     .most = ROUTE_HOST_MAX, .fault = host_fault}

static const struct shape_field REWRITE_FIELDS[] = {
    PATH_FIELDS(struct route_rewrite),
    {.name = "one_way", .number = 5, .level = 2, .kind = SHAPE_FLAG,
     .at = offsetof(struct route_rewrite, one_way)},
    {.name = "own_cookies", .number = 6, .level = 2, .kind = SHAPE_FLAG,
     .at = offsetof(struct route_rewrite, own_cookies)},
};
static const struct shape REWRITE = SHAPE_OF(REWRITE_FIELDS);

static const struct shape_field REDIRECT_FIELDS[] = {
    PATH_FIELDS(struct route_redirect),
    {.name = "scheme", .number = 5, .kind = SHAPE_CHOICE, .names = SCHEME_NAMES,
     .at = offsetof(struct route_redirect, scheme)},
    {.name = "port", .number = 6, .kind = SHAPE_COUNT, .least = 1, .most = 65535,
     .at = offsetof(struct route_redirect, port)},
    {.name = "code", .number = 7, .kind = SHAPE_COUNT, .least = 301, .most = 308,
     .at = offsetof(struct route_redirect, code)},
};
static const struct shape REDIRECT = SHAPE_OF(REDIRECT_FIELDS);

static const struct shape_field CHANGE_FIELDS[] = {
    {.name = "set", .number = 1, .kind = SHAPE_MAP, .of = SHAPE_TEXT, .items = ROUTE_ITEMS_MAX,
     .was_items = ROUTE_WAS_ITEMS_MAX, .was_most = ROUTE_WAS_VALUE_MAX,
     .most = ROUTE_VALUE_MAX, .fault = field_fault, .text_fault = value_fault,
     .privacy = SHAPE_PRIVATE, .at = offsetof(struct route_fields, set)},
    {.name = "add", .number = 2, .kind = SHAPE_MAP, .of = SHAPE_TEXT, .items = ROUTE_ITEMS_MAX,
     .was_items = ROUTE_WAS_ITEMS_MAX, .was_most = ROUTE_WAS_VALUE_MAX,
     .most = ROUTE_VALUE_MAX, .fault = field_fault, .text_fault = value_fault,
     .privacy = SHAPE_PRIVATE, .at = offsetof(struct route_fields, add)},
    {.name = "remove", .number = 3, .kind = SHAPE_TEXTS, .items = ROUTE_ITEMS_MAX,
     .was_items = ROUTE_WAS_ITEMS_MAX,
     .fault = field_fault, .at = offsetof(struct route_fields, remove)},
};
static const struct shape CHANGE = SHAPE_OF(CHANGE_FIELDS);

static const struct shape_field CORS_FIELDS[] = {
    {.name = "origins", .number = 1, .kind = SHAPE_TEXTS, .items = ROUTE_ORIGINS_MAX,
     .was_items = ROUTE_WAS_ITEMS_MAX,
     .form = SHAPE_LOWER, .fault = origin_fault, .at = offsetof(struct route_cors, origins)},
    {.name = "methods", .number = 2, .kind = SHAPE_SET, .names = ROUTE_METHOD_NAMES,
     .at = offsetof(struct route_cors, methods)},
    {.name = "headers", .number = 3, .kind = SHAPE_TEXTS, .items = ROUTE_ITEMS_MAX,
     .was_items = ROUTE_WAS_ITEMS_MAX,
     .fault = token_fault, .at = offsetof(struct route_cors, headers)},
    {.name = "expose", .number = 4, .kind = SHAPE_TEXTS, .items = ROUTE_ITEMS_MAX,
     .was_items = ROUTE_WAS_ITEMS_MAX,
     .fault = token_fault, .at = offsetof(struct route_cors, expose)},
    {.name = "credentials", .number = 5, .kind = SHAPE_FLAG,
     .at = offsetof(struct route_cors, credentials)},
    {.name = "max_age", .number = 6, .kind = SHAPE_TIME, .least = 1000, .most = 86400000,
     .at = offsetof(struct route_cors, max_age)},
};
static const struct shape CORS = SHAPE_OF(CORS_FIELDS);

static const struct shape_field RATE_FIELDS[] = {
    {.name = "limit", .number = 1, .kind = SHAPE_COUNT, .least = 1,
     .at = offsetof(struct limit_rate, limit)},
    {.name = "per", .number = 2, .kind = SHAPE_TIME, .least = 1, .most = 86400000,
     .at = offsetof(struct limit_rate, per)},
    {.name = "burst", .number = 3, .kind = SHAPE_COUNT, .least = 1,
     .at = offsetof(struct limit_rate, burst)},
    {.name = "by", .number = 4, .kind = SHAPE_CHOICE, .names = LIMIT_BY_NAMES,
     .at = offsetof(struct limit_rate, by)},
    {.name = "header", .number = 5, .kind = SHAPE_TEXT, .form = SHAPE_LOWER, .fault = token_fault,
     .at = offsetof(struct limit_rate, header)},
};
static const struct shape RATE = SHAPE_OF(RATE_FIELDS);

static const struct shape_field FALLBACK_FIELDS[] = {
    {.name = "service", .number = 1, .kind = SHAPE_TEXT, .form = SHAPE_LOWER,
     .fault = route_service_fault, .was_most = ROUTE_WAS_SERVICE_MAX,
     .at = offsetof(struct route_fallback, service)},
    {.name = "status", .number = 2, .kind = SHAPE_COUNT, .least = 200, .most = 599,
     .at = offsetof(struct route_fallback, status)},
    {.name = "type", .number = 3, .kind = SHAPE_TEXT, .most = ROUTE_VALUE_MAX,
     .was_most = ROUTE_WAS_VALUE_MAX,
     .fault = value_fault, .at = offsetof(struct route_fallback, type)},
    {.name = "body", .number = 4, .kind = SHAPE_TEXT, .most = ROUTE_BODY_MAX,
     .was_most = 8192,
     .at = offsetof(struct route_fallback, body)},
};
static const struct shape FALLBACK = SHAPE_OF(FALLBACK_FIELDS);

static const struct shape_field RESPOND_FIELDS[] = {
    {.name = "status", .number = 1, .kind = SHAPE_COUNT, .least = 200, .most = 599,
     .at = offsetof(struct route_response, status)},
    {.name = "type", .number = 2, .kind = SHAPE_TEXT, .most = ROUTE_VALUE_MAX,
     .fault = value_fault, .at = offsetof(struct route_response, type)},
    {.name = "body", .number = 3, .kind = SHAPE_TEXT, .most = ROUTE_BODY_MAX,
     .privacy = SHAPE_PRIVATE, .at = offsetof(struct route_response, body)},
};
static const struct shape RESPOND = SHAPE_OF(RESPOND_FIELDS);

#define AUTH_FIELD                                                                                 \
    {.name = "auth", .number = 28, .level = 3, .kind = SHAPE_TEXT, .form = SHAPE_LOWER,            \
     .fault = route_id_fault, .at = offsetof(struct route, auth)}

#define PRIVATE_PATHS_FIELD                                                                        \
    {.name = "private_paths", .number = 40, .level = 4, .kind = SHAPE_TEXTS,                       \
     .items = 2 * ROUTE_PRIVATE_PATHS_MAX, .fault = route_private_path_fault,                      \
     .at = offsetof(struct route, private_paths)}

static const struct shape_field FIELDS[] = {
    {.name = "match", .number = 1, .level = 3, .kind = SHAPE_TEXTS, .items = ROUTE_MATCH_MAX,
     .was_items = ROUTE_WAS_ITEMS_MAX,
     .form = SHAPE_LOWER_HOST, .fault = route_match_fault, .was_fault = route_match_was_fault,
     .at = offsetof(struct route, match)},
    {.name = "methods", .number = 2, .kind = SHAPE_SET, .names = ROUTE_METHOD_NAMES,
     .at = offsetof(struct route, methods)},
    {.name = "headers", .number = 3, .kind = SHAPE_MAP, .of = SHAPE_TEXT, .items = ROUTE_ITEMS_MAX,
     .was_items = ROUTE_WAS_ITEMS_MAX, .was_most = ROUTE_WAS_VALUE_MAX,
     .most = ROUTE_VALUE_MAX, .fault = token_fault, .text_fault = value_fault,
     .privacy = SHAPE_PRIVATE, .at = offsetof(struct route, headers)},
    {.name = "query", .number = 4, .kind = SHAPE_MAP, .of = SHAPE_TEXT, .items = ROUTE_ITEMS_MAX,
     .was_items = ROUTE_WAS_ITEMS_MAX, .was_most = ROUTE_WAS_VALUE_MAX,
     .most = ROUTE_VALUE_MAX, .fault = parameter_fault, .privacy = SHAPE_PRIVATE,
     .at = offsetof(struct route, query)},
    {.name = "to", .number = 5, .kind = SHAPE_MAP, .of = SHAPE_COUNT, .items = ROUTE_ITEMS_MAX,
     .was_items = ROUTE_WAS_ITEMS_MAX,
     .form = SHAPE_LOWER, .most = 1000000, .alone = 1, .fault = route_service_fault,
     .was_key_bytes = ROUTE_WAS_SERVICE_MAX, .at = offsetof(struct route, to)},
    {.name = "redirect", .number = 6, .kind = SHAPE_PART, .part = &REDIRECT,
     .given = offsetof(struct route, redirect.given), .at = offsetof(struct route, redirect)},
    {.name = "rewrite", .number = 7, .kind = SHAPE_PART, .part = &REWRITE,
     .at = offsetof(struct route, rewrite)},
    {.name = "request", .number = 8, .kind = SHAPE_PART, .part = &CHANGE,
     .at = offsetof(struct route, request)},
    {.name = "response", .number = 9, .kind = SHAPE_PART, .part = &CHANGE,
     .at = offsetof(struct route, response)},
    {.name = "mirror", .number = 10, .kind = SHAPE_MAP, .of = SHAPE_SHARE,
     .items = ROUTE_MIRRORS_MAX, .was_items = 4,
     .form = SHAPE_LOWER, .most = 1000, .alone = 1000, .fault = route_service_fault,
     .was_key_bytes = ROUTE_WAS_SERVICE_MAX, .at = offsetof(struct route, mirror)},
    {.name = "cors", .number = 11, .kind = SHAPE_PART, .part = &CORS,
     .given = offsetof(struct route, cors.given), .at = offsetof(struct route, cors)},
    {.name = "gzip", .number = 12, .kind = SHAPE_FLAG, .at = offsetof(struct route, gzip)},
    {.name = "rate", .number = 13, .kind = SHAPE_PART, .part = &RATE,
     .at = offsetof(struct route, rate)},
    {.name = "body_max", .number = 14, .kind = SHAPE_SIZE, .least = 1,
     .at = offsetof(struct route, body_max)},
    {.name = "timeout", .number = 15, .kind = SHAPE_TIME, .least = 1,
     .at = offsetof(struct route, timeout)},
    {.name = "try_timeout", .number = 16, .kind = SHAPE_TIME, .least = 1,
     .at = offsetof(struct route, try_timeout)},
    {.name = "retries", .number = 17, .kind = SHAPE_COUNT, .most = 4,
     .at = offsetof(struct route, retries)},
    {.name = "fallback", .number = 18, .kind = SHAPE_PART, .part = &FALLBACK,
     .given = offsetof(struct route, fallback.given), .at = offsetof(struct route, fallback)},
    {.name = "breaker", .number = 19, .kind = SHAPE_TEXT, .form = SHAPE_LOWER,
     .fault = route_service_fault, .was_most = ROUTE_WAS_SERVICE_MAX,
     .at = offsetof(struct route, breaker)},
    {.name = "idle_timeout", .number = 20, .kind = SHAPE_TIME, .least = 1,
     .at = offsetof(struct route, idle_timeout)},
    {.name = "tunnel_timeout", .number = 21, .level = 2, .kind = SHAPE_TIME, .least = 1,
     .at = offsetof(struct route, tunnel_timeout)},
    {.name = "scheme", .number = 22, .level = 3, .kind = SHAPE_CHOICE,
     .names = MATCHED_SCHEME_NAMES, .at = offsetof(struct route, scheme)},
    ROUTE_ERROR_PAGES_FIELD(struct route, 23),
    AUTH_FIELD,
    {.name = "allow", .number = 29, .level = 3, .kind = SHAPE_TEXTS, .items = ROUTE_NETWORKS_MAX,
     .was_items = ROUTE_NETWORKS_WAS_MAX, .fault = route_network_fault,
     .at = offsetof(struct route, allow)},
    {.name = "buffer", .number = 36, .level = 3, .kind = SHAPE_CHOICE,
     .names = ROUTE_BUFFER_NAMES, .at = offsetof(struct route, buffer)},
    {.name = "deny", .number = 37, .level = 4, .kind = SHAPE_TEXTS, .items = ROUTE_NETWORKS_MAX,
     .fault = route_network_fault, .at = offsetof(struct route, deny)},
    {.name = "public", .number = 38, .level = 4, .kind = SHAPE_FLAG,
     .at = offsetof(struct route, is_public)},
    {.name = "respond", .number = 39, .level = 4, .kind = SHAPE_PART, .part = &RESPOND,
     .given = offsetof(struct route, respond.given), .at = offsetof(struct route, respond)},
    PRIVATE_PATHS_FIELD,
    {.name = "skip_guards", .number = 41, .level = 5, .kind = SHAPE_SET,
     .names = ROUTE_GUARD_NAMES, .at = offsetof(struct route, skip_guards)},
    {.name = "expand_secrets", .number = 42, .level = 5, .kind = SHAPE_FLAG,
     .at = offsetof(struct route, expand_secrets)},
};

/* clang-format on */

const struct shape ROUTE_SHAPE = SHAPE_OF(FIELDS);

enum err route_plain(const struct shape_list *match, struct bytes service, struct bytes auth,
                     struct buf *to)
{
    const struct shape_field fields[] = {FIELDS[0], FIELDS[4], AUTH_FIELD}; /* match, to, auth */
    const struct shape_item only = {.name = service, .number = 1};
    const struct route route = {.match = *match, .to = {&only, 1}, .auth = auth};
    return shape_store(&(const struct shape)SHAPE_OF(fields), &route, to);
}

enum err route_append_private_paths(const struct shape_list *paths, struct buf *to)
{
    const struct shape_field fields[] = {PRIVATE_PATHS_FIELD};
    const struct route route = {.private_paths = *paths};
    /* An empty list would be stored too, and change the rows of released commands. */
    return paths->count > 0 ? shape_store(&(const struct shape)SHAPE_OF(fields), &route, to)
                            : ERR_OK;
}
