/* The index that the route matcher uses: hosts, and the path patterns of each host.
 *
 * Private to the traffic module. If several routes have the same host and the same path before the
 * first star, they share one index entry ("spot"), which lists their rules in order of
 * precedence. */
#ifndef TRAFFIC_TRAFFIC_MATCH_H
#define TRAFFIC_TRAFFIC_MATCH_H

#include "map/map.h"
#include "traffic/traffic_table.h"

struct traffic_index {
    struct arena arena;
    struct map hosts;
    struct map spots;
    uint32_t depth; /* largest number of slashes in any path prefix */
    bool named;     /* true if any route names a host */
    bool wildcards; /* true if any route has a wildcard host */
};

void traffic_index_init(struct traffic_index *index, size_t expected);
void traffic_index_done(struct traffic_index *index);
/* Adds the pattern `rule->places[place]` to the index. */
void traffic_index_add(struct traffic_index *index, const struct traffic_rule *rule,
                       uint32_t place);
bool traffic_index_match(const struct traffic_index *index, const struct traffic_ask *ask,
                         struct traffic_match *ret_match);

/* Writes `host` to `to` in lower case and without a final dot. A name that is too long becomes
 * empty. */
struct bytes traffic_lower_host(struct bytes host, uint8_t to[ROUTE_HOST_MAX]);
/* True if a route's host pattern matches `host`. */
bool traffic_host_fits(struct bytes pattern, struct bytes host);
/* Counts the query's parameters that have this name and value, ignoring case. "*" is any value. */
size_t traffic_query_count(struct bytes query, struct bytes name, struct bytes wanted);
/* True if the path of `place` matches a request's path. */
bool traffic_path_fits(const struct route_place *place, struct bytes path);
/* Checks the rule's scheme, method, header and query conditions against the request. Returns
 * TRAFFIC_FITS or the kind of mismatch; `*ret_what` names a header or parameter that does not
 * match. */
enum traffic_misfit traffic_conditions(const struct traffic_rule *rule,
                                       const struct traffic_ask *ask, struct bytes *ret_what);

/* Hashes a string for the traffic table's maps. The hash needs no secret seed, because clients
 * cannot insert keys. */
uint64_t traffic_hash(struct bytes text);

#endif
