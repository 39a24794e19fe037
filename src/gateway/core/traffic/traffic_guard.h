/* Finds the guards that a request must pass, whichever route wins it (ADR 0111).
 *
 * A *guard* is a route with `auth`, `allow` or `deny`. It protects its paths twice: on its hosts,
 * as clients write them (*outer* paths), and at its services, as they are after `rewrite` (*inner*
 * paths). A request inherits a guard if any variant of its path (route_path_variants.h) is
 * protected, unless the operator has made the winning route an exception:
 *
 *   Paths of the winning route   The guard covers the host        The guard has the same service
 *   strictly narrower            exception                        exception
 *   the same                     inherited (but see below)        exception
 *   broader, or overlapping      inherited                        inherited
 *
 * A route with the same paths is an exception if it is `public`, if it has a guard of its own, or
 * if it sends a narrower host to other services. A guard's conditions do not limit what it
 * protects, except that a guard for writing methods leaves reads open. An open route is no
 * exception for a request in which a service could see its conditions as unmet.
 *
 * If guards combine (ADR 0166), a request that has any guard also inherits from the guards of its
 * host to which its route is an exception. It inherits each *kind* of guard that no nearer route
 * replaces or names in `skip_guards`. A `public` route inherits nothing in this way.
 * Guards with the same paths are *alternatives* (ADR 0166): a request needs the credentials of only
 * one of them, but still the address lists and client certificates of all.
 *
 * A route with a fixed 4xx response, and a route that this version rejects, also take the other
 * spellings of their paths. A route's `private_paths` are such a response for inner paths alone.
 *
 * A search costs one hash lookup per path segment that a guard has, for each variant. */
#ifndef TRAFFIC_TRAFFIC_GUARD_H
#define TRAFFIC_TRAFFIC_GUARD_H

#include "traffic/traffic_table.h"

enum {
    /* A request that could reach the resources of more routes is ambiguous. */
    TRAFFIC_GUARDS_MAX = 16
};

/* The kinds of guard are the bits ROUTE_GUARD_ALLOW, ROUTE_GUARD_DENY and ROUTE_GUARD_HTTPS, and
 * these. */
enum {
    TRAFFIC_GUARD_UNKNOWN = 1 << 4, /* of a route that this version rejects */
    /* Shifted left by an enum auth_kind, this is the bit of that kind of credentials. */
    TRAFFIC_GUARD_UNDEFINED_POLICY = 1 << 5,
    TRAFFIC_GUARD_CREDENTIALS =
        (TRAFFIC_GUARD_UNDEFINED_POLICY << (AUTH_CERTIFICATE + 1)) - TRAFFIC_GUARD_UNDEFINED_POLICY,
    TRAFFIC_GUARD_KINDS_TEXT_MAX = sizeof("allow, deny, auth, https")
};

/* Returns the kinds of guard that a route and its policy have. */
uint32_t traffic_guard_kinds(const struct traffic_rule *rule);
/* Writes the names of `kinds` as in `skip_guards`, such as "allow, auth". Returns `dest`. */
const char *traffic_guard_kinds_text(uint32_t kinds, char dest[TRAFFIC_GUARD_KINDS_TEXT_MAX]);

struct traffic_guard_index;

/* Indexes the guards of a table whose rules are complete. Returns NULL if it has none. */
struct traffic_guard_index *traffic_guard_index_new(const struct traffic_table *table);
/* Accepts NULL. */
void traffic_guard_index_free(struct traffic_guard_index *index);

/* A request, as guards see it. */
struct traffic_guard_request {
    struct traffic_ask match_request;
    /* the request's own method; in `match_request`, a CORS preflight has another */
    uint32_t method;
    /* True if any header with this name has this value, ignoring case. "*" is any value. It gets
     * `match_request.context`. */
    bool (*has_header)(const void *context, struct bytes name, struct bytes value);
};

struct traffic_guards {
    /* The routes whose guards the client must pass, and the kinds that apply of each. */
    const struct traffic_rule *rules[TRAFFIC_GUARDS_MAX];
    uint32_t kinds[TRAFFIC_GUARDS_MAX];
    uint32_t count;
    /* The route among `rules` whose policy verifies credentials, or NULL. */
    const struct traffic_rule *verifier;
    /* Another route among `rules`, whose policy verifies the client's certificate, or NULL. */
    const struct traffic_rule *certificate_verifier;
    /* A route whose credentials cannot be verified beside those of `verifier`, or NULL. The request
     * must then be refused. */
    const struct traffic_rule *conflict;
    /* The route that refuses the request in place of the winning route, or NULL. */
    const struct traffic_rule *blocker;
    bool needs_https; /* the request uses HTTP, but an inherited guard has `scheme: https` */
    /* The request must be refused: it would need the credentials of two policies, or its path is
     * protected only when it is split into other segments. */
    bool is_ambiguous;
};

/* Finds the guards of a request that `match` has won, including the route's own guard. */
void traffic_guards_find(const struct traffic_guard_index *index,
                         const struct traffic_guard_request *request,
                         const struct traffic_match *match, struct traffic_guards *ret_guards);

/* Gives the result of traffic_guards_find if the normalized path alone shows that the request
 * inherits nothing, as it does for most requests. Otherwise returns false. */
bool traffic_guards_try_fast_path(const struct traffic_guard_index *index,
                                  const struct traffic_match *match, struct bytes path,
                                  struct traffic_guards *ret_guards);

/* An open route that is an exception to a guard of the same service. */
struct traffic_open_route_under_guard {
    const struct traffic_rule *guard;
    const struct traffic_service *service;
};

/* True if `rule` lets requests without credentials reach paths that a guard protects at the same
 * service, and is not marked as `public`. */
bool traffic_guards_find_exposed_by_route(const struct traffic_guard_index *index,
                                          const struct traffic_rule *rule,
                                          struct traffic_open_route_under_guard *ret_exposure);

/* A guard of a broader route that does not work together with a route's own guard. */
struct traffic_guard_mismatch {
    const struct traffic_rule *guard;
    uint32_t kinds;
    /* If true, the route's requests are refused, because they would need two kinds of credentials.
     * Otherwise the route lifts `kinds`, because guards do not combine. */
    bool is_conflict;
};

/* True if `rule` has such a mismatch. Reports no lifted guard if `guards: replace` is set. */
bool traffic_guards_find_mismatch(const struct traffic_table *table,
                                  const struct traffic_rule *rule,
                                  struct traffic_guard_mismatch *ret_mismatch);

#endif
