/* Traffic tables: the gateway configuration, compiled for the proxy's data path.
 *
 * A table is built from a read transaction whenever the configuration changes. It is then
 * immutable, so any number of threads may use it concurrently. Everything that a request needs is
 * reachable from its rule through pointers; nothing is looked up by name.
 *
 * A stored object that this Flotilla version rejects does not prevent the rest from being built. A
 * rejected route still matches its requests, and the gateway rejects them; otherwise a broader
 * route could send them where they must never go. A service whose policy is rejected gets the
 * policy for all services, because a policy affects the quality of service and not access control.
 *
 * A match costs one hash lookup per host label if there are wildcard hosts, and one per path depth
 * that the host's routes use. Routes with the same host and the same path before the first star
 * are tried in turn; apart from that, the cost does not depend on the number of routes. */
#ifndef TRAFFIC_TRAFFIC_TABLE_H
#define TRAFFIC_TRAFFIC_TABLE_H

#include "auth_policy/auth_set.h"
#include "policy/policy.h"
#include "route/route.h"
#include "secret_text/secret_text.h"
#include "traffic/traffic.h"

struct traffic_guard_index;
struct traffic_plan;
struct traffic_table;

/* A list item that holds an operator's override for the circuit breaker of a service or of one of
 * its instances. */
struct traffic_ordered {
    struct traffic_order order;
    const struct traffic_ordered *next;
};

/* A service that is named by a route, a policy or a circuit breaker override. */
struct traffic_service {
    struct bytes name; /* in lower case; empty for the entry that stands for all unnamed services */
    /* Index below traffic_table_services(); edge threads use it to find their own state for the
     * service. */
    uint32_t number;
    struct policy policy;
    const struct traffic_ordered *orders; /* circuit breaker overrides; NULL if there are none */
    bool judges;                          /* true if a route names this service as its `breaker` */
};

struct traffic_share {
    const struct traffic_service *service;
    /* In `to`: the cumulative weight including this service. In `mirror`: the share in
     * thousandths. */
    uint32_t upto;
};

struct traffic_rule {
    struct route route;
    uint32_t number;                        /* index for traffic_table_rule() */
    const struct traffic_share *to;         /* array of route.to.count items */
    const struct traffic_share *mirror;     /* array of route.mirror.count items */
    const struct traffic_service *fallback; /* NULL if there is no fallback service */
    /* service whose breaker applies; NULL for the destination service */
    const struct traffic_service *breaker;
    const struct route_place *places; /* array of route.match.count items */
    /* A rule that matches `route.private_paths` and responds with 404, or NULL. It has this rule's
     * ID and number, and only the index of guards refers to it. */
    const struct traffic_rule *private_rule;
    /* The policy that `route.auth` names. If that is not defined, this is NULL and the gateway
     * rejects the route's requests. */
    const struct auth_policy *auth;
    /* The reason why this Flotilla version rejects the route, or NULL if the route is valid. For a
     * rejected route only the ID and the match conditions are set. */
    const char *fault;
    /* The reason why a secret of the route cannot be used, or NULL. The gateway then rejects the
     * route's requests. */
    const char *secret_fault;
};

/* A stored route or policy that this Flotilla version rejects. */
struct traffic_refused {
    enum table_id table; /* ROUTES or POLICIES */
    struct bytes key;
    const char *reason; /* human-readable error message */
    /* True for a route whose match patterns cannot be read either, so that other routes may get its
     * requests. */
    bool lost;
    const struct traffic_refused *next;
};

/* Allocates a table with no routes and the default policy for all services. The caller owns it. */
struct traffic_table *traffic_table_new(void);
/* Builds a table from the stored configuration. The caller frees it with traffic_table_free. Can
 * return ERR_CORRUPT or ERR_IO. */
ERR_CHECKED enum err traffic_table_build(struct table_txn *txn, struct traffic_table **ret_table);
/* Builds the table that a plan would give together with the stored routes of deployed services. Its
 * rules are not sorted, and it borrows nothing. Returns the errors of traffic_table_build. */
ERR_CHECKED enum err traffic_table_of_plan(const struct traffic_plan *plan, struct table_txn *txn,
                                           struct traffic_table **ret_table);
/* Reads the secrets of the table's authentication policies. Call it before the table is shared. */
void traffic_table_open_secrets(struct traffic_table *table, auth_open_fn *open, void *context);
/* Replaces the references in routes with the values of their secrets, or sets `secret_fault`. Call
 * it before the table is shared. */
void traffic_table_expand_secrets(struct traffic_table *table, secret_text_open_fn *open,
                                  void *context);
/* Frees the table. Accepts NULL. */
void traffic_table_free(struct traffic_table *table);

/* Returns the configuration version that the table was built from. */
uint64_t traffic_table_version(const struct traffic_table *table);
uint32_t traffic_table_services(const struct traffic_table *table);
/* Returns the service at index `number`, which must be less than traffic_table_services(). */
const struct traffic_service *traffic_table_service(const struct traffic_table *table,
                                                    uint32_t number);
/* Returns the entry that stands for every service that the configuration does not name. It has the
 * policy for all services. */
const struct traffic_service *traffic_table_others(const struct traffic_table *table);
/* Finds a service by its lower-case name. Never returns NULL: for a name that is not in the
 * configuration, returns traffic_table_others(). */
const struct traffic_service *traffic_table_find(const struct traffic_table *table,
                                                 struct bytes name);
/* True if any service exists without needing registration, because it has fixed addresses or a
 * route names its circuit breaker. Also true if a policy decides which port of an instance is
 * used, by its `tls` or `tcp` settings. */
bool traffic_table_has_given(const struct traffic_table *table);
const struct auth_set *traffic_table_auth(const struct traffic_table *table);
/* Returns the index of the table's guards (traffic_guard.h), or NULL if it has none. */
const struct traffic_guard_index *traffic_table_guards(const struct traffic_table *table);
/* True if guards of different kinds combine, by the setting `guards` or by the cluster's origin. */
bool traffic_table_combines_guards(const struct traffic_table *table);
/* True if any route or policy has custom error pages. */
bool traffic_table_has_error_pages(const struct traffic_table *table);
/* Returns the list of rejected routes and policies, or NULL if there are none. */
const struct traffic_refused *traffic_table_refused(const struct traffic_table *table);
uint32_t traffic_table_rules(const struct traffic_table *table);
/* Returns the rule at index `number`, which must be less than traffic_table_rules(). Rules are
 * sorted by route ID. */
const struct traffic_rule *traffic_table_rule(const struct traffic_table *table, uint32_t number);

/* ---- matching -------------------------------------------------------------------------------- */

struct traffic_ask {
    struct bytes host;  /* without the port; case and a trailing dot are ignored */
    struct bytes path;  /* absolute and normalized */
    struct bytes query; /* the query string as the client sent it */
    bool by_tls;        /* the scheme is https */
    uint32_t method;    /* the method's bit, from route_method() */
    /* Callback that gets a request header's value; called only when a route has a condition on that
     * header. Returns false if the header is absent. The value {NULL, 0} means that the header will
     * be present but the caller does not know its value. */
    bool (*header)(const void *context, struct bytes name, struct bytes *ret_value);
    const void *context;
};

struct traffic_match {
    const struct traffic_rule *rule;
    const struct route_place *place; /* the rule's pattern that matched */
};

/* Finds the route that best matches the request, without allocating memory. Returns false if no
 * route matches. */
bool traffic_table_match(const struct traffic_table *table, const struct traffic_ask *ask,
                         struct traffic_match *ret_match);

/* The reason why a rule does not match a request, used to explain routing decisions. */
enum traffic_misfit {
    TRAFFIC_FITS,
    TRAFFIC_OTHER_HOST,
    TRAFFIC_OTHER_PATH,
    TRAFFIC_OTHER_SCHEME,
    TRAFFIC_OTHER_METHOD,
    TRAFFIC_OTHER_HEADER,
    TRAFFIC_OTHER_QUERY
};

/* Checks one rule against a request. Sets `*ret_match` if the rule matches. If a header or query
 * parameter does not match, sets `*ret_what` to its name. */
enum traffic_misfit traffic_rule_look(const struct traffic_rule *rule,
                                      const struct traffic_ask *ask,
                                      struct traffic_match *ret_match, struct bytes *ret_what);
/* True if match `a` takes precedence over match `b` for a request that both match. */
bool traffic_match_before(const struct traffic_match *a, const struct traffic_match *b);

/* Chooses the request's destination among the rule's services, by weight. `draw` is any random
 * number. */
const struct traffic_service *traffic_rule_pick(const struct traffic_rule *rule, uint64_t draw);

#endif
