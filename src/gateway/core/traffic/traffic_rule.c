/* Traffic tables: one rule and one request: does it fit, which of two goes first, who gets it.
 *
 * Place: core; see traffic_table.h. The matcher finds by an index what these functions say rule by
 * rule; a test compares the two. */
#include "traffic/traffic_match.h"

#include "check/check.h"
#include "text/text.h"

/* ---- conditions ------------------------------------------------------------------------------ */

/* Whether the text of a query, decoded, is `plain`. */
static bool decodes_to(struct bytes text, struct bytes plain, bool ignores_case)
{
    size_t at = 0;
    for (size_t i = 0; i < text.len; i++, at++) {
        uint8_t c = text.data[i] == '+' ? ' ' : text.data[i];
        int escape = c == '%' ? text_escape_at(text, i) : -1;
        if (escape >= 0) {
            c = (uint8_t)escape;
            i += 2;
        }
        if (at >= plain.len ||
            (plain.data[at] != c &&
             !(ignores_case && bytes_eq_nocase(bytes_of(plain.data + at, 1), bytes_of(&c, 1))))) {
            return false;
        }
    }
    return at == plain.len;
}

/* "*": any value will do. */
static bool has_parameter(struct bytes query, const struct shape_item *wanted)
{
    while (query.len > 0) {
        size_t end = bytes_find(query, '&');
        struct bytes pair = bytes_of(query.data, end);
        size_t equals = bytes_find(pair, '=');
        if (decodes_to(bytes_of(pair.data, equals), wanted->name, false)) {
            struct bytes value = bytes_from(pair, equals < pair.len ? equals + 1 : equals);
            return bytes_eq_str(wanted->text, "*") || decodes_to(value, wanted->text, false);
        }
        query = bytes_from(query, end < query.len ? end + 1 : end);
    }
    return false;
}

size_t traffic_query_count(struct bytes query, struct bytes name, struct bytes wanted)
{
    size_t count = 0;
    while (query.len > 0) {
        size_t end = 0;
        while (end < query.len && query.data[end] != '&' && query.data[end] != ';') {
            end++;
        }
        const struct bytes pair = bytes_of(query.data, end);
        const size_t equals = bytes_find(pair, '=');
        const struct bytes value = bytes_from(pair, equals < end ? equals + 1 : end);
        if (decodes_to(bytes_of(pair.data, equals), name, true) &&
            (bytes_eq_str(wanted, "*") || decodes_to(value, wanted, true))) {
            count++;
        }
        query = bytes_from(query, end < query.len ? end + 1 : end);
    }
    return count;
}

static bool has_header(const struct traffic_ask *ask, const struct shape_item *wanted)
{
    struct bytes value;
    return ask->header != NULL && ask->header(ask->context, wanted->name, &value) &&
           (bytes_eq_str(wanted->text, "*") || value.data == NULL || bytes_eq(value, wanted->text));
}

enum traffic_misfit traffic_conditions(const struct traffic_rule *rule,
                                       const struct traffic_ask *ask, struct bytes *ret_what)
{
    const struct route *route = &rule->route;
    if (route->scheme == (ask->by_tls ? ROUTE_SCHEME_HTTP : ROUTE_SCHEME_HTTPS)) {
        return TRAFFIC_OTHER_SCHEME;
    }
    if (route->methods != 0 && (route->methods & ask->method) == 0) {
        return TRAFFIC_OTHER_METHOD;
    }
    for (uint32_t i = 0; i < route->headers.count; i++) {
        if (!has_header(ask, &route->headers.at[i])) {
            *ret_what = route->headers.at[i].name;
            return TRAFFIC_OTHER_HEADER;
        }
    }
    for (uint32_t i = 0; i < route->query.count; i++) {
        if (!has_parameter(ask->query, &route->query.at[i])) {
            *ret_what = route->query.at[i].name;
            return TRAFFIC_OTHER_QUERY;
        }
    }
    return TRAFFIC_FITS;
}

/* ---- places ---------------------------------------------------------------------------------- */

bool traffic_host_fits(struct bytes pattern, struct bytes host)
{
    host.len -= host.len > 0 && host.data[host.len - 1] == '.' ? 1 : 0;
    host.len = host.len <= ROUTE_HOST_MAX ? host.len : 0;
    if (pattern.len == 0) {
        return true;
    }
    if (pattern.data[0] != '*') {
        return bytes_eq_nocase(pattern, host);
    }
    size_t suffix = pattern.len - 1; /* with its dot */
    return host.len > suffix &&
           bytes_eq_nocase(bytes_from(pattern, 1), bytes_from(host, host.len - suffix));
}

bool traffic_path_fits(const struct route_place *place, struct bytes path)
{
    bool below = bytes_has_prefix(path, place->path) &&
                 (path.len == place->path.len || path.data[place->path.len] == '/');
    return place->exact
               ? bytes_eq(place->path, path)
               : below && route_pattern_fits(place->pattern, bytes_from(path, place->path.len));
}

/* Exact hosts before wildcards before every host, and of wildcards the longest. */
static size_t host_rank(const struct route_place *place)
{
    bool exact = place->host.len > 0 && place->host.data[0] != '*';
    return exact ? SIZE_MAX : place->host.len;
}

static size_t path_rank(const struct route_place *place)
{
    return place->exact ? SIZE_MAX : place->path.len;
}

bool traffic_match_before(const struct traffic_match *a, const struct traffic_match *b)
{
    const struct route *x = &a->rule->route;
    const struct route *y = &b->rule->route;
    const int pattern = route_pattern_cmp(a->place->pattern, b->place->pattern);
    const uint64_t more[][2] = {
        {host_rank(a->place), host_rank(b->place)},
        {path_rank(a->place), path_rank(b->place)},
        {(pattern > 0), (pattern < 0)},
        {x->scheme != ROUTE_SCHEME_SAME, y->scheme != ROUTE_SCHEME_SAME},
        {x->methods != 0, y->methods != 0},
        {x->headers.count, y->headers.count},
        {x->query.count, y->query.count},
        {y->created, x->created}, /* the older one */
    };
    for (size_t i = 0; i < sizeof(more) / sizeof(more[0]); i++) {
        if (more[i][0] != more[i][1]) {
            return more[i][0] > more[i][1];
        }
    }
    return bytes_cmp(x->id, y->id) < 0;
}

enum traffic_misfit traffic_rule_look(const struct traffic_rule *rule,
                                      const struct traffic_ask *ask,
                                      struct traffic_match *ret_match, struct bytes *ret_what)
{
    struct traffic_match best = {.rule = rule};
    enum traffic_misfit misfit = TRAFFIC_OTHER_HOST;
    for (uint32_t i = 0; i < rule->route.match.count; i++) {
        struct traffic_match match = {rule, &rule->places[i]};
        if (!traffic_host_fits(match.place->host, ask->host)) {
            continue;
        }
        misfit = TRAFFIC_OTHER_PATH;
        if (traffic_path_fits(match.place, ask->path) &&
            (best.place == NULL || traffic_match_before(&match, &best))) {
            best = match;
        }
    }
    if (best.place == NULL) {
        return misfit;
    }
    misfit = traffic_conditions(rule, ask, ret_what);
    if (misfit == TRAFFIC_FITS) {
        *ret_match = best;
    }
    return misfit;
}

/* ---- who gets it ----------------------------------------------------------------------------- */

const struct traffic_service *traffic_rule_pick(const struct traffic_rule *rule, uint64_t draw)
{
    uint32_t count = rule->route.to.count;
    CHECK(count > 0 && rule->to[count - 1].upto > 0);
    uint32_t at = 0;
    uint64_t point = count == 1 ? 0 : draw % rule->to[count - 1].upto;
    while (point >= rule->to[at].upto) {
        at++;
    }
    return rule->to[at].service;
}
