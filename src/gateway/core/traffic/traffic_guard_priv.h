/* The index of guards: one tree of path segments for each host and for each back end. */
#ifndef TRAFFIC_TRAFFIC_GUARD_PRIV_H
#define TRAFFIC_TRAFFIC_GUARD_PRIV_H

#include "map/map.h"
#include "route/route_spelling.h"
#include "traffic/traffic_guard.h"

/* One pattern of a guard. */
struct guard_pattern {
    struct traffic_match match;
    const struct guard_pattern *next;
};

/* An area, and the patterns that protect it. */
struct guard_area {
    struct route_area area;
    const struct guard_pattern *patterns;
    struct guard_area *next;
};

/* A node has the areas whose segments before the first star lead to it. */
struct guard_node {
    struct map_node by_name;
    const struct guard_node *parent; /* NULL for the root of a host */
    struct bytes name;               /* a segment, or the host pattern of a root */
    struct guard_area *areas;
};

/* The paths of one pattern of any route. */
struct pattern_areas {
    struct route_area outer;
    struct route_area inner;
};

struct traffic_guard_index {
    struct arena arena;
    struct map nodes;
    const struct guard_node *any_host; /* NULL if every guard names a host */
    bool has_hosts;
    bool has_wildcards;
    /* By service number: the root of the service's back end. Services that share a fixed upstream
     * address are one back end. The root's name is empty until a guard leads to it. */
    struct guard_node **backends;
    const struct pattern_areas **areas; /* by rule number, and then by pattern */
};

/* Returns the child of `parent` with this name, or NULL. */
const struct guard_node *guard_node_find(const struct traffic_guard_index *index,
                                         const struct guard_node *parent, struct bytes name);

/* True if the route refuses its requests, so that it has no policy that others could inherit. */
static inline bool guard_is_blocker(const struct traffic_rule *rule)
{
    const uint32_t status = rule->route.respond.status;
    return rule->fault != NULL || (status >= 400 && status < 500);
}

static inline const struct pattern_areas *guard_areas_of(const struct traffic_guard_index *index,
                                                         const struct traffic_match *match)
{
    return &index->areas[match->rule->number][match->place - match->rule->places];
}

#endif
