/* Which rule and which service a request belongs to.
 *
 * Place: proxy/choose. The edge holds the newest traffic table; every exchange that was matched
 * holds the one that it was matched in, so that a change of the configuration touches no request
 * that is under way. References are counted per edge: no atomic operation per request.
 *
 * In this order: X-Service or the naming path names a service; a route for exactly this host; a
 * host without a dot is the name of a service; the other routes. Names count for programs of our
 * own only: whoever comes from outside reaches what routes lead to, and nothing else. */
#include "routing/route.h"

#include "auth/auth.h"
#include "mem/mem.h"
#include "proxy_headers/cors.h"
#include "proxy_io/downstream.h"
#include "proxy_io/gzip.h"
#include "proxy_series/series.h"
#include "proxy_state/edge.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"
#include "routing/guard.h"
#include "routing/https.h"
#include "routing/mirror.h"
#include "routing/rate.h"
#include "routing/ready.h"
#include "routing/redirect.h"
#include "routing/respond.h"
#include "upstream/service.h"

#include <stdatomic.h>

/* ---- tables ---------------------------------------------------------------------------------- */

void gateway_table_unref(struct gateway_table *table)
{
    if (table != NULL && atomic_fetch_sub_explicit(&table->refs, 1, memory_order_acq_rel) == 1) {
        traffic_table_free(table->traffic);
        gateway_hosts_free(table->hosts);
        mem_free(table);
    }
}

struct gateway_table *gateway_table_new(struct traffic_table *traffic, uint32_t refs)
{
    struct gateway_table *table = mem_alloc(sizeof(*table));
    table->traffic = traffic;
    atomic_init(&table->refs, refs);
    return table;
}

void gw_table_unref(struct gw_table *table)
{
    if (table != NULL && --table->refs == 0) {
        for (uint32_t i = 0; i < traffic_table_rules(table->traffic); i++) {
            gw_tally_drop(table->routes[i]);
        }
        mem_free(table->routes);
        gateway_table_unref(table->shared);
        mem_free(table);
    }
}

clk_ns gw_keepalive_of(const struct gateway_edge *edge, const struct policy *policy)
{
    return policy->keepalive_timeout != 0 ? policy->keepalive_timeout
                                          : edge->limits.keep_alive_timeout;
}

void gateway_edge_set_table(struct gateway_edge *edge, struct gateway_table *shared)
{
    size_t services = traffic_table_services(shared->traffic);
    struct gw_table *table = mem_alloc(sizeof(*table) + services * sizeof(struct gw_service *));
    table->shared = shared;
    table->traffic = shared->traffic;
    table->hosts = shared->hosts;
    table->routes =
        mem_alloc_array(traffic_table_rules(shared->traffic), sizeof(struct gw_tally *));
    table->has_error_pages = traffic_table_has_error_pages(shared->traffic);
    table->guards = traffic_table_guards(shared->traffic);
    table->refs = 1;
    gw_table_unref(edge->table);
    edge->table = table;
    edge->has_guards = table->guards != NULL;
    edge->auth_set = traffic_table_auth(table->traffic);
    const struct policy *all = &traffic_table_others(table->traffic)->policy;
    edge->keepalive_timeout = gw_keepalive_of(edge, all);
    edge->hsts_s = (uint32_t)(all->certificates.hsts / CLK_S(1));
    edge->header_timeout =
        all->header_timeout != 0 ? all->header_timeout : edge->limits.header_timeout;
    MAP_FOREACH (node, &edge->services) {
        gw_service_link(CONTAINER_OF(node, struct gw_service, by_name));
    }
    gw_auth_follow(edge);
}

const struct traffic_table *gateway_edge_traffic(const struct gateway_edge *edge)
{
    return edge->table->traffic;
}

/* ---- services -------------------------------------------------------------------------------- */

void gw_service_link(struct gw_service *service)
{
    struct gw_table *table = service->edge->table;
    service->traffic = traffic_table_find(table->traffic, service->name);
    if (service->traffic->name.len > 0) {
        table->services[service->traffic->number] = service;
    }
    const struct limit_cfg *limit = &service->traffic->policy.limit;
    service->limits = limit_part(limit, service->edge->edges);
    service->has_default_limits = limit_is_default(limit);
    if (service->has_default_limits) {
        service->limits.queue = LIMIT_BURST_QUEUE;
    }
    gw_service_obey(service);
}

void gw_service_unlink(struct gw_service *service)
{
    const struct traffic_service *traffic = service->traffic;
    if (traffic->name.len > 0) {
        service->edge->table->services[traffic->number] = NULL;
    }
    service->traffic = NULL;
}

static struct gw_service *find_service(struct gateway_edge *edge, struct bytes name)
{
    uint8_t lower[GW_SERVICE_NAME_MAX];
    if (name.len > sizeof(lower)) {
        return NULL;
    }
    for (size_t i = 0; i < name.len; i++) {
        uint8_t c = name.data[i];
        lower[i] = c >= 'A' && c <= 'Z' ? (uint8_t)(c + ('a' - 'A')) : c;
    }
    return gw_service_find(edge, bytes_of(lower, name.len));
}

/* For the log; a long one is cut. */
static void note_name(struct gw_exchange *ex, struct bytes name)
{
    ex->service_name =
        bytes_of(name.data, name.len < GW_SERVICE_NAME_MAX ? name.len : GW_SERVICE_NAME_MAX);
}

/* ---- routes ---------------------------------------------------------------------------------- */

static bool find_header(const void *context, struct bytes name, struct bytes *ret_value)
{
    const struct gw_asked *of = context;
    const bool is_forwarding = auth_header_is_forwarding(name);
    if (is_forwarding
            ? !of->sees_forwarding &&
                  !(of->sees_proto && http1_header_of(name) == HTTP1_HEADER_X_FORWARDED_PROTO)
            : auth_set_has_identity(of->auth_set, name)) {
        return false;
    }
    if (!is_forwarding && gw_cors_announces(of, name)) {
        *ret_value = (struct bytes){NULL, 0};
        return true;
    }
    bool found = false;
    /* A proxy may add its own line after the client's, so the last forwarding header counts. */
    for (uint32_t i = 0; i < of->head->field_count && (!found || is_forwarding); i++) {
        const struct http1_field *field = &of->head->fields[i];
        if (bytes_eq_nocase(http1_span_bytes(field->name, of->data), name)) {
            *ret_value = http1_span_bytes(field->value, of->data);
            found = true;
        }
    }
    return found;
}

struct traffic_ask gw_traffic_ask(const struct gw_asked *asked)
{
    const struct http1_head *head = asked->head;
    const uint8_t *data = asked->data;
    /* A preflight goes where the request will go that it asks about. */
    struct bytes method = gw_cors_asked_method(head, data);
    bool rooted = asked->path.len > 0 && asked->path.data[0] == '/';
    return (struct traffic_ask){
        .host = http1_span_bytes(head->host_name, data),
        .path = rooted ? asked->path : BYTES_LITERAL("/"),
        .query = head->has_query ? http1_span_bytes(head->query, data) : (struct bytes){NULL, 0},
        .method = route_method(method.len > 0 ? method : http1_span_bytes(head->method_name, data)),
        .by_tls = asked->by_tls,
        .header = find_header,
        .context = asked,
    };
}

/* A CORS preflight goes to the route that the announced request will take. If that route has no
 * `cors`, a route with `cors` that could match is preferred, and then a route for only OPTIONS. */
static bool find_route(const struct gateway_edge *edge, const struct gw_asked *asked,
                       struct traffic_match *match)
{
    const struct traffic_table *table = edge->table->traffic;
    struct traffic_ask ask = gw_traffic_ask(asked);
    bool fits = traffic_table_match(table, &ask, match);
    if ((fits && match->rule->route.cors.given) ||
        gw_cors_asked_method(asked->head, asked->data).len == 0) {
        return fits;
    }
    struct gw_asked guess = *asked;
    struct traffic_match other;
    guess.guess = true;
    ask.context = &guess;
    if (traffic_table_match(table, &ask, &other) && other.rule->route.cors.given) {
        *match = other;
        return true;
    }
    ask.context = asked;
    ask.method = ROUTE_METHOD_OPTIONS;
    if (traffic_table_match(table, &ask, &other) && other.rule->route.methods == ask.method) {
        *match = other;
        return true;
    }
    return fits;
}

struct gw_decision gw_decide(struct gateway_edge *edge, const struct gw_asked *asked, bool inside)
{
    struct gw_decision decision = {
        .name = http1_head_value(asked->head, asked->data, HTTP1_HEADER_X_SERVICE)};
    if (decision.name.data != NULL && inside) {
        decision.by = GW_BY_X_SERVICE;
        decision.service = find_service(edge, decision.name);
        return decision;
    }
    if (inside && edge->naming_path.len > 0 && bytes_has_prefix(asked->path, edge->naming_path)) {
        struct bytes rest = bytes_from(asked->path, edge->naming_path.len);
        const size_t slash = bytes_find(rest, '/');
        if (slash < rest.len && rest.data[0] == '~') { /* "/.KEY/~CALLER/SERVICE" */
            decision.caller = bytes_of(rest.data + 1, slash - 1);
            rest = bytes_from(rest, slash + 1);
        }
        decision.by = GW_BY_PATH;
        decision.name = bytes_of(rest.data, bytes_find(rest, '/'));
        decision.service = find_service(edge, decision.name);
        return decision;
    }
    bool fits = find_route(edge, asked, &decision.match);
    bool named = inside && !(fits && decision.match.place->host.len > 0);
    decision.name = http1_span_bytes(asked->head->host_name, asked->data);
    if (named && decision.name.len > 0 && bytes_find(decision.name, '.') == decision.name.len) {
        decision.service = find_service(edge, decision.name);
    }
    decision.by = decision.service != NULL ? GW_BY_HOST : fits ? GW_BY_ROUTE : GW_BY_NOTHING;
    return decision;
}

struct gw_service *gw_judge_of(const struct gateway_edge *edge, const struct traffic_rule *rule,
                               struct gw_service *service)
{
    bool named = rule != NULL && rule->breaker != NULL;
    struct gw_service *judge = named ? edge->table->services[rule->breaker->number] : NULL;
    return judge != NULL ? judge : service;
}

void gw_route_to(struct gw_exchange *ex, struct gw_service *service,
                 const struct traffic_service *traffic)
{
    const struct policy *policy = &traffic->policy;
    service->refs++;
    ex->service = service;
    ex->judge = gw_judge_of(ex->edge, ex->fallen ? NULL : ex->match.rule, service);
    ex->judge->refs++;
    ex->service_name = service->name;
    ex->traffic = traffic;
    ex->timeout = policy->timeout;
    ex->try_timeout = policy->try_timeout;
    ex->idle_timeout = policy->idle_timeout;
    ex->tunnel_timeout =
        policy->tunnel_timeout != 0 ? policy->tunnel_timeout : ex->edge->limits.tunnel_timeout;
    ex->body_timeout =
        policy->body_timeout != 0 ? policy->body_timeout : ex->edge->limits.body_timeout;
    ex->retries_max = policy->retry.max;
    if (ex->grpc) {
        /* Any call may be a stream, which is silent for as long as it has nothing to say. */
        ex->try_timeout = policy->has_try_timeout ? ex->try_timeout : ex->tunnel_timeout;
        ex->idle_timeout = policy->idle_timeout != 0 ? ex->idle_timeout : ex->tunnel_timeout;
        ex->body_timeout = policy->body_timeout != 0 ? ex->body_timeout : ex->tunnel_timeout;
    }
    ex->retries_timeouts = policy->retries_timeouts;
    if (service->deployed.says.has_timeouts) {
        gw_deployed_set_timeouts(ex);
    }
    if (ex->match.rule != NULL) {
        const struct route *route = &ex->match.rule->route;
        ex->timeout = route->timeout != 0 ? route->timeout : ex->timeout;
        ex->try_timeout = route->try_timeout != 0 ? route->try_timeout : ex->try_timeout;
        ex->idle_timeout = route->idle_timeout != 0 ? route->idle_timeout : ex->idle_timeout;
        ex->tunnel_timeout =
            route->tunnel_timeout != 0 ? route->tunnel_timeout : ex->tunnel_timeout;
        ex->retries_max =
            route->retries != ROUTE_RETRIES_OF_SERVICE ? route->retries : ex->retries_max;
        ex->retries_timeouts |=
            route->try_timeout != 0 || route->retries != ROUTE_RETRIES_OF_SERVICE;
    }
}

static bool enter_rule(struct gw_exchange *ex)
{
    const struct traffic_rule *rule = ex->match.rule;
    uint64_t draw = rule->route.to.count > 1 ? rnd_u64(loop_rnd(ex->edge->loop)) : 0;
    const struct traffic_service *wanted = traffic_rule_pick(rule, draw);
    const struct traffic_service *traffic = wanted;
    struct gw_service *service = ex->table->services[traffic->number];
    if (service == NULL && rule->fallback != NULL) {
        traffic = rule->fallback;
        service = ex->table->services[traffic->number];
        ex->fallen = true;
    }
    if (service == NULL) {
        note_name(ex, wanted->name);
        gw_exchange_refuse(ex, GATEWAY_REASON_NO_ENDPOINT, "the route's service is not registered");
        return false;
    }
    gw_route_to(ex, service, traffic);
    return true;
}

/* Handles a request that a route has won. Returns true if it goes on to a service. */
static bool follow_route(struct gw_exchange *ex, const struct gw_asked *asked,
                         const struct traffic_match *match)
{
    const struct http1_head *head = asked->head;
    const uint8_t *data = asked->data;
    struct traffic_guards found;
    const struct traffic_guards *guards = NULL;
    if (ex->table->guards != NULL) {
        gw_guards_find(ex->table, asked, match, &found);
        guards = &found;
    }
    if (ex->table->hosts != NULL && gw_https_answers(ex, match->rule, guards, asked)) {
        return false;
    }
    ex->match = *match;
    if (guards != NULL && guards->blocker != NULL) {
        ex->match = (struct traffic_match){guards->blocker, guards->blocker->places};
    }
    const struct route *route = &ex->match.rule->route;
    if (ex->match.rule->fault != NULL) {
        gw_exchange_refuse(ex, GATEWAY_REASON_ROUTE_REFUSED, NULL);
        return false;
    }
    if (ex->match.rule->secret_fault != NULL) {
        gw_exchange_refuse(ex, GATEWAY_REASON_SECRET_UNAVAILABLE, NULL);
        return false;
    }
    /* A redirect reaches no service, unless a policy calls one. */
    if (ex->edge->needs_certificates && (!route->redirect.given || route->auth.len > 0) &&
        !gw_auth_admits_connection(ex)) {
        return false;
    }
    if (guards != NULL && !gw_guards_admit(ex, guards)) {
        return false;
    }
    gw_cors_note(ex, head, data);
    gw_gzip_note(ex, head, data);
    if (gw_cors_preflight(ex, head, data) ||
        (guards != NULL && ex->guard != NULL && !gw_guard_verifies(ex, guards, asked))) {
        return false;
    }
    if (route->to.count > 0) {
        gw_mirror_note(ex);
        return enter_rule(ex);
    }
    if (route->redirect.given) {
        gw_redirect(ex, &route->redirect, head, data);
    } else if (gw_rate_allows(ex, head, data)) {
        gw_respond(ex);
    }
    return false;
}

static bool is_protected(const struct gw_table *table, const struct gw_asked *asked,
                         const struct gw_decision *decision)
{
    if (table->guards == NULL || decision->by != GW_BY_ROUTE) {
        return false;
    }
    struct traffic_guards guards;
    gw_guards_find(table, asked, &decision->match, &guards);
    const struct route *route = &decision->match.rule->route;
    return guards.count > 0 || guards.blocker != NULL || guards.is_ambiguous ||
           (route->respond.given && route->respond.status / 100 == 4);
}

/* X-Forwarded-Proto from an unlisted sender may choose between open routes, so that a redirect to
 * HTTPS does not loop behind such a proxy. It never leads to a guard or around one. */
static void follow_claimed_proto(const struct gw_exchange *ex, struct gw_asked *asked,
                                 struct gw_decision *decision)
{
    struct gw_asked claim = *asked;
    claim.sees_proto = true;
    const struct gw_decision other = gw_decide(ex->edge, &claim, ex->inside);
    if (other.match.rule != decision->match.rule &&
        !is_protected(ex->edge->table, asked, decision) &&
        !is_protected(ex->edge->table, &claim, &other)) {
        *asked = claim;
        *decision = other;
    }
}

/* A service that the client may not call is treated like one that does not exist. */
static void hide_forbidden_service(const struct gw_exchange *ex, const struct gw_asked *asked,
                                   struct gw_decision *decision)
{
    const struct gateway_call_check *check = &ex->edge->call_check;
    if (decision->service == NULL || check->allows == NULL ||
        check->allows(check->self, ex->downstream->peer->conn, decision->service->name)) {
        return;
    }
    decision->service = NULL;
    if (decision->by == GW_BY_HOST) {
        *decision = gw_decide(ex->edge, asked, false);
    }
}

bool gw_route_call(struct gw_exchange *ex)
{
    const struct gw_call *call = ex->downstream->peer->call;
    struct gw_service *service = find_service(ex->edge, call->service);
    ex->table = ex->edge->table;
    ex->table->refs++;
    if (service == NULL) {
        note_name(ex, call->service);
        gw_exchange_refuse(ex, GATEWAY_REASON_NO_SERVICE, NULL);
        return false;
    }
    ex->caller = gw_caller_number(service, call->caller);
    gw_route_to(ex, service, service->traffic);
    if (call->is_direct) {
        ex->timeout = ex->try_timeout = ex->idle_timeout = CLK_NEVER;
        ex->tunnel_timeout = ex->body_timeout = CLK_NEVER;
    }
    return true;
}

bool gw_route(struct gw_exchange *ex, const struct http1_head *head, const uint8_t *data)
{
    const struct gw_peer *peer = ex->downstream->peer;
    if (peer->call != NULL) {
        return gw_route_call(ex);
    }
    if (bytes_eq(ex->path, BYTES_LITERAL(GATEWAY_READY_PATH)) && ex->edge->readiness != NULL) {
        gw_ready_respond(ex);
        return false;
    }
    struct gw_asked asked = {.head = head,
                             .data = data,
                             .path = ex->path,
                             .by_tls = ex->by_tls,
                             .auth_set = ex->edge->auth_set,
                             .sees_forwarding = peer->trusted,
                             .sees_proto = peer->ends_tls};
    struct gw_decision decision = gw_decide(ex->edge, &asked, ex->inside);
    if (http1_head_has(head, HTTP1_HEADER_X_FORWARDED_PROTO) && !peer->trusted && !peer->ends_tls) {
        follow_claimed_proto(ex, &asked, &decision);
    }
    ex->table = ex->edge->table;
    ex->table->refs++;
    if (decision.service != NULL && gw_auth_awaits_caller(ex, head, data)) {
        return false;
    }
    hide_forbidden_service(ex, &asked, &decision);
    if (decision.by == GW_BY_ROUTE) {
        return follow_route(ex, &asked, &decision.match);
    }
    if (ex->table->hosts != NULL && gw_https_answers(ex, NULL, NULL, &asked)) {
        return false;
    }
    if (decision.by == GW_BY_NOTHING) {
        gw_exchange_refuse(ex, GATEWAY_REASON_NO_ROUTE, NULL);
        return false;
    }
    if (decision.by == GW_BY_PATH) {
        const size_t name_at = (size_t)(decision.name.data - ex->path.data);
        const struct bytes rest = bytes_from(ex->path, name_at + decision.name.len);
        ex->path = rest.len > 0 ? rest : BYTES_LITERAL("/");
    }
    if (decision.service == NULL) {
        note_name(ex, decision.name);
        gw_exchange_refuse(ex, GATEWAY_REASON_NO_SERVICE, NULL);
        return false;
    }
    ex->caller = gw_caller_number(decision.service, decision.caller);
    gw_route_to(ex, decision.service, decision.service->traffic);
    return true;
}
