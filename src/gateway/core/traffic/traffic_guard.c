/* Decides which guards a request inherits, and which open routes deserve a warning; see
 * traffic_guard.h. */
#include "traffic/traffic_guard.h"

#include "traffic/traffic_guard_priv.h"
#include "traffic/traffic_match.h"

enum {
    /* Each combination of changes is tried, so a path with more of them is ambiguous. */
    CHANGES_MAX = 6,
    SHORT_PATH_BYTES = 512,
    /* The changes that split a path into other segments than the client wrote. */
    SPLITTING_CHANGES = ROUTE_READ_MERGED | ROUTE_READ_AUTHORITY | ROUTE_READ_SLASH |
                        ROUTE_READ_BACKSLASH | ROUTE_READ_PARAMETERS
};

/* The search for the guards of one request. The last three members describe its current step. */
struct search {
    const struct traffic_guard_index *index;
    const struct traffic_guard_request *request;
    const struct traffic_match *winner;
    struct traffic_guards *found;
    bool is_inner;
    unsigned reading;
    struct route_area path;
};

/* ---- routes ---------------------------------------------------------------------------------- */

static bool has_verifier(const struct traffic_rule *rule)
{
    return rule->route.auth.len > 0 && (rule->auth == NULL || rule->auth->kind != AUTH_NONE);
}

/* True if the route has an allow list or needs credentials. A deny list still admits strangers, so
 * it never replaces another route's guard. */
static bool excludes_strangers(const struct traffic_rule *rule)
{
    return rule->route.allow.count > 0 || has_verifier(rule) ||
           (rule->auth != NULL && rule->auth->allow.count > 0);
}

/* Returns service number `i` among all that get the route's requests, or NULL after the last. */
static const struct traffic_service *destination(const struct traffic_rule *rule, uint32_t i)
{
    const uint32_t targets = rule->route.to.count;
    if (i < targets) {
        return rule->to[i].service;
    }
    if (i - targets < rule->route.mirror.count) {
        return rule->mirror[i - targets].service;
    }
    return i - targets == rule->route.mirror.count ? rule->fallback : NULL;
}

static bool shares_backend(const struct traffic_guard_index *index, const struct traffic_rule *rule,
                           const struct traffic_rule *guard)
{
    for (uint32_t i = 0; destination(rule, i) != NULL; i++) {
        for (uint32_t k = 0; k < guard->route.to.count; k++) {
            if (index->backends[destination(rule, i)->number] ==
                index->backends[guard->to[k].service->number]) {
                return true;
            }
        }
    }
    return false;
}

/* True if the host pattern `outer` matches every host that `inner` matches. */
static bool host_covers(struct bytes outer, struct bytes inner)
{
    return bytes_eq(outer, inner) || traffic_host_fits(outer, inner);
}

/* ---- methods --------------------------------------------------------------------------------- */

static bool are_reads(uint32_t methods)
{
    return methods != 0 && (methods & ~(uint32_t)ROUTE_READING_METHODS) == 0;
}

static bool guards_only_writes(const struct traffic_rule *guard)
{
    return guard->route.methods != 0 && (guard->route.methods & ROUTE_READING_METHODS) == 0;
}

/* Returns the methods that a service could take the request to have. Frameworks run the handler of
 * GET for HEAD, and some let a header or a parameter replace the method. */
static uint32_t possible_methods(const struct traffic_guard_request *request)
{
    static const char *const overrides[] = {"X-HTTP-Method-Override", "X-HTTP-Method",
                                            "X-Method-Override"};
    const struct shape_item parameter = {BYTES_LITERAL("_method"), BYTES_LITERAL("*"), 0};
    bool is_any = request->method == 0 || traffic_query_may_have(request->ask.query, &parameter);
    for (size_t i = 0; i < COUNT_OF(overrides) && !is_any; i++) {
        is_any =
            request->has_header(request->ask.context, bytes_of_str(overrides[i]), parameter.text);
    }
    if (is_any) {
        return UINT32_MAX;
    }
    return request->method == ROUTE_METHOD_HEAD ? ROUTE_METHOD_GET | ROUTE_METHOD_HEAD
                                                : request->method;
}

/* True if a service could see the guard's conditions as met, although the gateway reads only the
 * first of several headers or parameters, and compares case. */
static bool may_meet_conditions(const struct traffic_guard_request *request,
                                const struct route *guard)
{
    bool may = guard->scheme != (request->ask.by_tls ? ROUTE_SCHEME_HTTP : ROUTE_SCHEME_HTTPS) &&
               (guard->methods == 0 || (guard->methods & possible_methods(request)) != 0);
    for (uint32_t i = 0; may && i < guard->headers.count; i++) {
        const struct shape_item *header = &guard->headers.at[i];
        may = request->has_header(request->ask.context, header->name, header->text);
    }
    for (uint32_t i = 0; may && i < guard->query.count; i++) {
        may = traffic_query_may_have(request->ask.query, &guard->query.at[i]);
    }
    return may;
}

/* ---- inheriting ------------------------------------------------------------------------------ */

static void add_rule(struct traffic_guards *found, const struct traffic_rule *rule)
{
    for (uint32_t i = 0; i < found->count; i++) {
        if (found->rules[i] == rule) {
            return;
        }
    }
    if (found->count == TRAFFIC_GUARDS_MAX) {
        found->is_ambiguous = true;
    } else {
        found->rules[found->count++] = rule;
    }
}

static void inherit(const struct search *search, const struct traffic_rule *guard)
{
    struct traffic_guards *found = search->found;
    if (guard_is_blocker(guard)) {
        if (guard->fault != NULL || may_meet_conditions(search->request, &guard->route)) {
            found->blocker = guard;
        }
        return;
    }
    if (guards_only_writes(guard) && are_reads(possible_methods(search->request))) {
        return;
    }
    add_rule(found, guard);
    if (guard->route.scheme == ROUTE_SCHEME_HTTPS && !search->request->ask.by_tls) {
        found->needs_https = true;
    }
    if (has_verifier(guard) && found->verifier == NULL) {
        found->verifier = guard;
        found->is_ambiguous = found->is_ambiguous || (search->reading & SPLITTING_CHANGES) != 0;
    } else if (has_verifier(guard) && !bytes_eq(guard->route.auth, found->verifier->route.auth)) {
        found->is_ambiguous = true;
    }
}

/* Two guards with the same paths are alternatives that their conditions choose between. If the
 * request meets the conditions of both, the winner inherits only the kinds of key that it lacks. */
static void inherit_from_alternative(const struct search *search, const struct traffic_rule *guard)
{
    const struct traffic_rule *own = search->winner->rule;
    const struct traffic_guard_request *request = search->request;
    struct bytes unmet;
    if (!may_meet_conditions(request, &guard->route)) {
        return;
    }
    const bool has_own_policy =
        has_verifier(own) || (own->auth != NULL && own->auth->allow.count > 0);
    const bool is_outranked = traffic_conditions(guard, &request->ask, &unmet) == TRAFFIC_FITS &&
                              (guard->route.methods == 0 || own->route.methods == 0 ||
                               possible_methods(request) != UINT32_MAX);
    if (!is_outranked || (guard->route.auth.len > 0 && !has_own_policy)) {
        inherit(search, guard);
    } else if ((guard->route.allow.count > 0 && own->route.allow.count == 0) ||
               (guard->route.deny.count > 0 && own->route.deny.count == 0)) {
        add_rule(search->found, guard);
    }
}

static void inherit_for_same_paths(const struct search *search, const struct traffic_match *guard)
{
    const struct traffic_match *winner = search->winner;
    const bool is_other_site = !host_covers(winner->place->host, guard->place->host) &&
                               !shares_backend(search->index, winner->rule, guard->rule);
    if (is_other_site || guard->rule->route.respond.given) {
        return;
    }
    if (excludes_strangers(winner->rule) && guard->rule->fault == NULL) {
        inherit_from_alternative(search, guard->rule);
    } else {
        inherit(search, guard->rule);
    }
}

/* A host with a guard of its own, such as an internal name of the service, does not inherit the
 * guards of unrelated hosts. */
static bool is_separate_entrance(const struct traffic_match *winner,
                                 const struct traffic_match *guard)
{
    return excludes_strangers(winner->rule) &&
           !host_covers(winner->place->host, guard->place->host) &&
           !host_covers(guard->place->host, winner->place->host);
}

/* True if the winner's paths are within the protected area, and the current reading of the path is
 * one of them. A client can make /admin;.css match a star, but cannot change a literal prefix. */
static bool is_winner_within(const struct search *search, const struct route_area *own,
                             const struct route_area *protected_area)
{
    return route_area_covers(protected_area, own) &&
           (!route_place_has_pattern(search->winner->place) ||
            (search->reading & ROUTE_READ_FORMAT) != 0 || route_area_covers(own, &search->path));
}

static void search_area(const struct search *search, const struct guard_area *entry)
{
    const struct traffic_match *winner = search->winner;
    const struct pattern_areas *areas = guard_areas_of(search->index, winner);
    const struct route_area *own = search->is_inner ? &areas->inner : &areas->outer;
    const bool is_within = is_winner_within(search, own, &entry->area);
    if (is_within && (search->is_inner || winner->rule->route.is_public ||
                      !route_area_covers(own, &entry->area))) {
        return;
    }
    for (const struct guard_pattern *at = entry->patterns;
         at != NULL && !search->found->is_ambiguous; at = at->next) {
        if (at->match.rule == winner->rule) {
            continue;
        }
        if (is_within) {
            inherit_for_same_paths(search, &at->match);
        } else if (!search->is_inner || !is_separate_entrance(winner, &at->match)) {
            inherit(search, at->match.rule);
        }
    }
}

/* ---- searching ------------------------------------------------------------------------------- */

static const struct guard_node *next_node(const struct traffic_guard_index *index,
                                          const struct guard_node *node, struct bytes *segments)
{
    return segments->len > 0 ? guard_node_find(index, node, route_take_segment(segments)) : NULL;
}

static void search_reading(const struct search *search, const struct guard_node *node)
{
    for (struct bytes rest = search->path.segments; node != NULL;
         node = next_node(search->index, node, &rest)) {
        for (const struct guard_area *at = node->areas; at != NULL; at = at->next) {
            if (route_area_covers(&at->area, &search->path)) {
                search_area(search, at);
            }
        }
    }
}

/* Searches the tree below `root`, which may be NULL, for each reading of `path`. */
static void search_tree(struct search *search, const struct guard_node *root, struct bytes path)
{
    if (root == NULL) {
        return;
    }
    /* With an exact pattern, the operator has chosen the spelling. */
    const unsigned changes = search->winner->place->exact ? 0 : route_readings_of(path);
    if (changes != 0 && __builtin_popcount(changes) > CHANGES_MAX) {
        search->found->is_ambiguous = true;
        return;
    }
    uint8_t short_text[SHORT_PATH_BYTES];
    uint8_t *long_text = path.len > sizeof(short_text) ? mem_alloc(path.len) : NULL;
    /* This loop visits the subsets of `changes` in ascending order, so splitting comes last. */
    search->reading = 0;
    do {
        search->path.segments =
            route_path_read(path, search->reading, long_text != NULL ? long_text : short_text);
        search_reading(search, root);
        search->reading = (search->reading - changes) & changes;
    } while (search->reading != 0 && !search->found->is_ambiguous);
    search->path.segments = (struct bytes){NULL, 0};
    if (long_text != NULL) {
        mem_free(long_text);
    }
}

static void search_hosts(struct search *search)
{
    const struct traffic_guard_index *index = search->index;
    const struct traffic_ask *ask = &search->request->ask;
    uint8_t lower[ROUTE_HOST_MAX];
    search_tree(search, index->any_host, ask->path);
    if (!index->has_hosts) {
        return;
    }
    const struct bytes host = traffic_lower_host(ask->host, lower);
    if (host.len > 0) {
        search_tree(search, guard_node_find(index, NULL, host), ask->path);
    }
    /* The byte before each dot becomes the star of a wildcard. */
    for (size_t dot = 1; index->has_wildcards && dot + 1 < host.len; dot++) {
        if (lower[dot] == '.') {
            lower[dot - 1] = '*';
            search_tree(search, guard_node_find(index, NULL, bytes_from(host, dot - 1)), ask->path);
        }
    }
}

static void search_backend(struct search *search, const struct guard_node *root)
{
    const struct traffic_match *winner = search->winner;
    const struct route_target target =
        route_new_path(&winner->rule->route.rewrite.path, winner->place, search->request->ask.path);
    if (target.head.len == 0 || target.rest.len == 0) {
        search_tree(search, root, target.head.len > 0 ? target.head : target.rest);
        return;
    }
    uint8_t *text = mem_alloc(target.head.len + target.rest.len);
    bytes_copy(text, target.head);
    bytes_copy(text + target.head.len, target.rest);
    search_tree(search, root, bytes_of(text, target.head.len + target.rest.len));
    mem_free(text);
}

void traffic_guards_find(const struct traffic_guard_index *index,
                         const struct traffic_guard_request *request,
                         const struct traffic_match *match, struct traffic_guards *ret_guards)
{
    const struct traffic_rule *rule = match->rule;
    struct search search = {
        .index = index, .request = request, .winner = match, .found = ret_guards};
    ret_guards->rules[0] = rule;
    ret_guards->count = route_is_guarded(&rule->route) ? 1 : 0;
    ret_guards->verifier = has_verifier(rule) ? rule : NULL;
    ret_guards->blocker = NULL;
    ret_guards->needs_https = false;
    ret_guards->is_ambiguous = false;
    if (rule->route.to.count == 0) {
        return; /* the request reaches no service */
    }
    search_hosts(&search);
    search.is_inner = true;
    const struct traffic_service *service = NULL;
    for (uint32_t i = 0; (service = destination(rule, i)) != NULL; i++) {
        if (index->backends[service->number]->name.len > 0) {
            search_backend(&search, index->backends[service->number]);
        }
    }
}

/* ---- warnings -------------------------------------------------------------------------------- */

/* Sets `*ret_guard` to a guard of `entry` to which the open pattern `match` is an exception, if
 * there is one. Returns false if the pattern inherits a guard for all of its requests. */
static bool stays_open(const struct traffic_guard_index *index, const struct traffic_match *match,
                       const struct guard_area *entry, const struct traffic_rule **ret_guard)
{
    const struct route_area *own = &guard_areas_of(index, match)->outer;
    for (const struct guard_pattern *at = entry->patterns; at != NULL; at = at->next) {
        const struct traffic_rule *guard = at->match.rule;
        const struct route_area *protected_area = &guard_areas_of(index, &at->match)->outer;
        const bool inherits = host_covers(at->match.place->host, match->place->host) &&
                              route_area_covers(own, protected_area) &&
                              route_area_covers(protected_area, own);
        if (inherits && !guards_only_writes(guard)) {
            return false;
        }
        if (!inherits && !(guards_only_writes(guard) && are_reads(match->rule->route.methods))) {
            *ret_guard = guard;
        }
    }
    return true;
}

static const struct traffic_rule *find_exposed_guard(const struct traffic_guard_index *index,
                                                     const struct traffic_match *match,
                                                     const struct guard_node *node)
{
    const struct route_area *own = &guard_areas_of(index, match)->inner;
    const struct traffic_rule *guard = NULL;
    for (struct bytes rest = own->segments; node != NULL; node = next_node(index, node, &rest)) {
        for (const struct guard_area *at = node->areas; at != NULL; at = at->next) {
            if (route_area_covers(&at->area, own) && !stays_open(index, match, at, &guard)) {
                return NULL;
            }
        }
    }
    return guard;
}

bool traffic_guards_find_exposure(const struct traffic_guard_index *index,
                                  const struct traffic_rule *rule,
                                  struct traffic_exposure *ret_exposure)
{
    if (rule->route.to.count == 0 || rule->route.is_public || excludes_strangers(rule)) {
        return false;
    }
    const struct traffic_service *service = NULL;
    for (uint32_t i = 0; (service = destination(rule, i)) != NULL; i++) {
        for (uint32_t k = 0; k < rule->route.match.count; k++) {
            const struct traffic_match match = {rule, &rule->places[k]};
            const struct traffic_rule *guard =
                find_exposed_guard(index, &match, index->backends[service->number]);
            if (guard != NULL) {
                *ret_exposure = (struct traffic_exposure){guard, service};
                return true;
            }
        }
    }
    return false;
}
