/* Gateway routes: which requests a route matches, and what the gateway does with them.
 *
 * This module builds on the shape and limit modules. A route is plain data: the traffic module
 * stores and changes it, and docs/guides/gateway.md shows its file format. The traffic tables hold
 * routes for the proxy's data path, which reads the struct directly.
 *
 * `match` has one or more patterns of the form HOST/PATH. HOST is a name, a wildcard such as
 * "*.example.com" (one or more labels before the suffix, but not the suffix alone), or empty for
 * every host. PATH is exact, or is a prefix if it ends in a slash and a star. The prefix "/api"
 * matches "/api" itself and everything below it, such as "/api/x", but never "/apix". From feature
 * level 3, a star in place of an earlier segment matches one segment, and the final star may be
 * followed by a suffix such as ".js", which matches at any depth.
 *
 * If several routes match a request, precedence follows Kubernetes Gateway API v1
 * (HTTPRouteSpec.hostnames and HTTPRouteRule.matches):
 *   1. an exact host, then the longest wildcard, then a route for every host;
 *   2. the more specific path: at the first segment that differs, literal text, then a star for
 *      one segment, then the longest suffix, then a final star;
 *   3. a route that restricts the scheme, then a route that restricts methods;
 *   4. the most header conditions, then the most query parameter conditions;
 *   5. the oldest route, then the smallest ID.
 * The order of routes in a file never matters. */
#ifndef ROUTE_ROUTE_H
#define ROUTE_ROUTE_H

#include "limit/limit.h"
#include "map/ip_set.h"
#include "shape/shape.h"

enum {
    /* Limit (bytes): The ID of a route, and the name of a header in a route. */
    ROUTE_ID_MAX = 128, /* characters of an ID: A-Z a-z 0-9 - _ . */
    /* Limit (count): Hosts and paths in the `match` of a route, or in the `route` of a service. */
    ROUTE_MATCH_MAX = 1024,
    /* Limit (count): The `private_paths` of a service. A route can have twice as many. */
    ROUTE_PRIVATE_PATHS_MAX = 256,
    ROUTE_HOST_MAX = 253,
    /* Limit (bytes): A path in a route. */
    ROUTE_PATH_MAX = 1024,
    /* Limit (bytes): The name of a service in the gateway file. */
    ROUTE_SERVICE_MAX = 1024,
    ROUTE_WAS_SERVICE_MAX = 128, /* the same below SHAPE_LARGE_LEVEL */
    /* Limit (count): Items in each list of headers, query parameters or services of a route. */
    ROUTE_ITEMS_MAX = 256,
    /* Limit (count): CORS origins of a route. */
    ROUTE_ORIGINS_MAX = 1024,
    /* Limit (count): Mirrors of a route. */
    ROUTE_MIRRORS_MAX = 32,
    /* Limit (bytes): The value of a header or query parameter in a route. */
    ROUTE_VALUE_MAX = 32 * 1024,
    /* Limit (bytes): The body of a route's fixed or fallback response. */
    ROUTE_BODY_MAX = 512 * 1024,
    /* Below feature level 4: */
    ROUTE_WAS_ITEMS_MAX = 16, /* also of `match` and of the origins */
    ROUTE_WAS_VALUE_MAX = 2048
};

#define ROUTE_RETRIES_OF_SERVICE UINT32_MAX
#define ROUTE_BUFFER_OF_SERVICE  UINT8_MAX

/* NULL-terminated list of method names ("GET", "HEAD", ...): the methods of RFC 9110 section 9.3,
 * and PATCH. */
extern const char *const ROUTE_METHOD_NAMES[];

/* Bits of some methods, by their position in ROUTE_METHOD_NAMES. */
enum {
    ROUTE_METHOD_GET = 1 << 0,
    ROUTE_METHOD_HEAD = 1 << 1,
    ROUTE_METHOD_OPTIONS = 1 << 6,
    ROUTE_READING_METHODS = ROUTE_METHOD_GET | ROUTE_METHOD_HEAD | ROUTE_METHOD_OPTIONS
};

/* NULL-terminated list of the names of enum policy_body_buffering, which routes and policies
 * share. */
extern const char *const ROUTE_BUFFER_NAMES[];

/* The kinds of guard that `skip_guards` can name, by their position in ROUTE_GUARD_NAMES. */
enum {
    ROUTE_GUARD_ALLOW = 1 << 0,
    ROUTE_GUARD_DENY = 1 << 1,
    ROUTE_GUARD_AUTH = 1 << 2,
    ROUTE_GUARD_HTTPS = 1 << 3
};

/* NULL-terminated. */
extern const char *const ROUTE_GUARD_NAMES[];

/* How to change a request's path. At most one field is set. */
struct route_path {
    struct bytes full;   /* replaces the whole path */
    struct bytes prefix; /* replaces the prefix that the route matched */
    struct bytes strip;  /* prefix to remove from the path */
};

struct route_rewrite {
    struct bytes host; /* Host header to send upstream; empty to keep the client's */
    struct route_path path;
    bool one_way; /* if true, URLs and cookie paths in response headers are not rewritten back */
    bool own_cookies; /* if true, cookies for "/" are restricted to the service's own paths */
};

enum route_scheme {
    ROUTE_SCHEME_SAME,
    ROUTE_SCHEME_HTTP,
    ROUTE_SCHEME_HTTPS
};

struct route_redirect {
    bool given;
    uint8_t scheme;    /* enum route_scheme */
    uint32_t port;     /* 0 if no port is specified */
    uint32_t code;     /* HTTP status: 301, 302, 303, 307 or 308 */
    struct bytes host; /* empty to keep the request's host */
    struct route_path path;
};

/* Header modifications, applied in this order: `remove`, `set` (replaces all headers of that name),
 * `add`. Hop-by-hop headers, framing headers and Host cannot be modified. */
struct route_fields {
    struct shape_list set;    /* header names with values */
    struct shape_list add;    /* header names with values */
    struct shape_list remove; /* header names */
};

/* Settings for cross-origin requests (https://fetch.spec.whatwg.org, "CORS protocol"). */
struct route_cors {
    bool given;
    bool credentials;
    /* Allowed methods, as a bit mask like `methods` in struct route. 0 means the route's methods,
     * or GET, HEAD and POST if the route lists none. */
    uint32_t methods;
    clk_ns max_age;            /* 0 if not set */
    struct shape_list origins; /* origins such as "https://shop.example", or a single "*" */
    struct shape_list headers; /* allowed request headers; "*" allows all */
    struct shape_list expose;  /* response headers that a script may read */
};

/* What to do when no instance can serve a request: use another service, or send a fixed
 * response. */
struct route_fallback {
    bool given;
    struct bytes service;
    uint32_t status;
    struct bytes type; /* Content-Type */
    struct bytes body;
};

/* A fixed response, which the gateway sends instead of calling a service. */
struct route_response {
    bool given;
    uint32_t status;
    struct bytes type; /* Content-Type; empty for plain text */
    struct bytes body;
};

/* All settings of a route. Slices and lists are borrowed, either from the row and arena passed to
 * route_load or from the traffic table that contains the route. */
struct route {
    struct bytes id;
    uint64_t created; /* configuration version that created the route */
    uint64_t changed; /* configuration version that last changed the route */

    /* Conditions that a request must meet. */
    struct shape_list match;
    uint8_t scheme;            /* enum route_scheme; ROUTE_SCHEME_SAME matches both schemes */
    uint32_t methods;          /* bit i stands for ROUTE_METHOD_NAMES[i]; 0 matches all methods */
    struct shape_list headers; /* required headers with their values; "*" matches any value */
    /* required query parameters with their values; "*" matches any value */
    struct shape_list query;

    /* Destination services with weights; each gets the share `number` / sum of all weights. The
     * list may be empty. */
    struct shape_list to;
    /* Service whose circuit breaker applies; empty to use the breaker of the destination
     * service. */
    struct bytes breaker;
    struct route_redirect redirect;
    struct route_response respond;

    /* Access control. */
    bool is_public;       /* the route inherits no guard that covers all of its paths */
    uint32_t skip_guards; /* the kinds of guard (ROUTE_GUARD_*) that the route does not inherit */
    struct bytes auth;    /* name of the authentication policy; empty for none */
    struct shape_list allow; /* networks that clients must be in; empty allows every address */
    struct shape_list deny;  /* networks that clients must not be in */
    /* paths of the services in `to` that broader routes, including this one, do not reach */
    struct shape_list private_paths;
    struct ip_set allowed; /* `allow`, compiled */
    struct ip_set denied;  /* `deny`, compiled */

    /* Modification and mirroring of requests and responses. */
    struct route_rewrite rewrite;
    struct route_fields request;
    struct route_fields response;
    /* Services that get copies of requests, each with its share in thousandths. */
    struct shape_list mirror;
    struct route_cors cors;
    bool gzip;
    /* If false, "secret:PATH" in a header or a parameter is literal text (route_secret.h). */
    bool expand_secrets;

    /* Limits. The service's limits apply unless they are set here. */
    struct limit_rate rate; /* no rate limit if `limit` is 0 */
    uint64_t body_max;      /* maximum request body in bytes; 0 for the gateway's limit */
    /* Timeout of the whole request; 0 for the service's setting, CLK_NEVER for no timeout. */
    clk_ns timeout;
    clk_ns try_timeout; /* Timeout of one attempt; 0 and CLK_NEVER as for `timeout`. */
    /* Idle timeout of a response that has begun; 0 and CLK_NEVER as for `timeout`. */
    clk_ns idle_timeout;
    clk_ns tunnel_timeout; /* Idle timeout of a WebSocket; 0 and CLK_NEVER as for `timeout`. */
    uint32_t retries;      /* ROUTE_RETRIES_OF_SERVICE to use the service's setting */
    struct route_fallback fallback;
    struct shape_list error_pages; /* see route_error_page.h */
    uint8_t buffer;                /* enum policy_body_buffering, or ROUTE_BUFFER_OF_SERVICE */
};

extern const struct shape ROUTE_SHAPE;

static inline bool route_has_auth_or_ip_rules(const struct route *route)
{
    return route->auth.len + route->allow.count + route->deny.count > 0;
}

/* Decodes and fully validates a route from `fields`, a row in the ROUTE_SHAPE format. Returns
 * ERR_BAD_INPUT with a static message in `*ret_reason`, or ERR_FULL if the arena is full. The
 * caller must set `id`, `created` and `changed`. */
ERR_CHECKED enum err route_load(struct bytes fields, struct arena *arena, struct route *ret_route,
                                const char **ret_reason);
/* Appends the encoded fields of a simple route that sends requests matching `match` to `service`,
 * with the authentication policy `auth` unless that is empty. Returns ERR_FULL if the buffer is
 * full. */
ERR_CHECKED enum err route_plain(const struct shape_list *match, struct bytes service,
                                 struct bytes auth, struct buf *to);
/* Appends `private_paths` to the fields that route_plain wrote. Returns ERR_FULL likewise. */
ERR_CHECKED enum err route_append_private_paths(const struct shape_list *paths, struct buf *to);
/* Decodes only the match conditions of a row that route_load rejects, as far as this Flotilla
 * version can read them; no other field of the route is set. Returns ERR_BAD_INPUT if even the
 * conditions are invalid, or ERR_FULL if the arena is full. */
ERR_CHECKED enum err route_load_match(struct bytes fields, struct arena *arena,
                                      struct route *ret_route);
/* Validators for a route ID, a service name and a `match` pattern. Each returns an error message,
 * or NULL if the text is valid. */
shape_fault_fn route_id_fault;
shape_fault_fn route_service_fault;
shape_fault_fn route_match_fault;
/* The validator of an entry of `private_paths`. */
shape_fault_fn route_private_path_fault;
/* The validator of `match` below feature level 3, which allows only the final star of a prefix. */
shape_fault_fn route_match_was_fault;
/* Derives an ID for a route that has none from its first `match` pattern: "shop.example/api/..."
 * gives "shop.example-api". Returns "all" if the pattern yields no characters. The result points
 * into `id` or is a static string. */
struct bytes route_id_made(struct bytes match, uint8_t id[ROUTE_ID_MAX]);

/* One `match` pattern, split into host and path. */
struct route_place {
    struct bytes host; /* "shop.example" or "*.example"; empty matches every host */
    /* The exact path if `exact` is set; otherwise the segments before the first star, without a
     * trailing "/". */
    struct bytes path;
    struct bytes pattern; /* the rest, from the slash before the first star; empty if `exact` */
    bool exact;
};

/* Splits a `match` pattern into host and path. The pattern must be valid. */
struct route_place route_place_of(struct bytes match);

/* True if the place is more than an exact path or a prefix. */
static inline bool route_place_has_pattern(const struct route_place *place)
{
    return place->pattern.len > 2;
}

/* Removes the first segment from `path`, which must begin with a slash, and returns it without that
 * slash. */
struct bytes route_take_segment(struct bytes *path);
/* True if a place's `pattern` matches `path`, the part of a request's path after the place's own
 * `path`. That part must be empty or begin with a slash. */
bool route_pattern_fits(struct bytes pattern, struct bytes path);
/* Compares two patterns that follow the same `path`. The result is positive if `a` is more
 * specific, negative if `b` is, and 0 if neither is. */
int route_pattern_cmp(struct bytes a, struct bytes b);
/* Normalizes a path in the same way as request paths (RFC 3986, section 6.2.2): decodes the escapes
 * of unreserved characters, and writes other escapes in upper case. The result is stored in `dest`,
 * which must hold `path.len` bytes. */
struct bytes route_path_normal(struct bytes path, uint8_t *dest);

/* Returns the bit for an HTTP method, or 0 for an unknown method, which matches only routes that
 * accept all methods. */
uint32_t route_method(struct bytes name);

/* A rewritten path: `head` followed by `rest`. route_new_path computes it for a request `path` that
 * matched the pattern `place`. Both slices borrow from that function's arguments. */
struct route_target {
    struct bytes head;
    struct bytes rest;
};

struct route_target route_new_path(const struct route_path *change, const struct route_place *place,
                                   struct bytes path);
/* Reverses route_new_path: converts a path named by the upstream service to the path that clients
 * use. The path is unchanged if no client path maps to it, or if it is already a client path. */
struct route_target route_old_path(const struct route_path *change, const struct route_place *place,
                                   struct bytes path);
/* Returns the prefix that the rewrite strips, such as "/old" if /old/x becomes /x. Returns an empty
 * slice if the rewrite does not simply strip a prefix. The result borrows from the arguments. */
struct bytes route_taken_prefix(const struct route_path *change, const struct route_place *place);

#endif
