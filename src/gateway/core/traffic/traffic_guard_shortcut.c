/* Spares most requests the search for guards.
 *
 * If no guard at or above a route's prefix can be inherited, only the guards further down remain.
 * No variant changes a segment of letters and digits into another, so a request can reach such a
 * guard only if the segment after the prefix names a child of the prefix's node. Each node has a
 * Bloom filter of these names. */
#include "traffic/traffic_guard_priv.h"
#include "traffic/traffic_match.h"

static inline bool is_plain(uint8_t c)
{
    return (uint8_t)((c | 0x20) - 'a') < 26 || (uint8_t)(c - '0') < 10 || c == '-' || c == '_';
}

static inline uint32_t hash_step(uint32_t hash, uint8_t c)
{
    return hash * 31 + (c | 0x20U);
}

uint64_t guard_segment_bit(struct bytes segment)
{
    uint32_t hash = 0;
    for (size_t i = 0; i < segment.len; i++) {
        hash = hash_step(hash, segment.data[i]);
    }
    return UINT64_C(1) << hash % 64;
}

static bool is_plain_path(struct bytes path)
{
    size_t i = 0;
    while (i < path.len && (is_plain(path.data[i]) || path.data[i] == '/')) {
        i++;
    }
    return i == path.len;
}

struct survey {
    const struct traffic_guard_index *index;
    const struct traffic_rule *rule;
    const struct route_path_set *own;
    bool is_inner;
    struct guard_shortcut shortcut;
};

/* True if no request of the route inherits from `entry`, which is at or above the route's
 * prefix. */
static bool is_harmless(const struct survey *survey, const struct guard_area *entry)
{
    const struct route *route = &survey->rule->route;
    if (entry->patterns->match.rule == survey->rule && entry->patterns->next == NULL) {
        return true;
    }
    if (!route_path_set_covers(&entry->area, survey->own)) {
        return entry->area.tail == ROUTE_TAIL_NOTHING && is_plain_path(entry->area.segments) &&
               entry->area.segments.len < survey->own->segments.len;
    }
    return (survey->is_inner || route->is_public ||
            !route_path_set_covers(survey->own, &entry->area)) &&
           (guard_excludes_strangers(survey->rule) || route->methods + route->query.count == 0);
}

static void survey_tree(void *context, const struct guard_node *node)
{
    struct survey *survey = context;
    struct guard_shortcut *shortcut = &survey->shortcut;
    for (struct bytes rest = survey->own->segments; node != NULL && shortcut->is_usable;
         node = guard_node_find(survey->index, node, route_take_segment(&rest))) {
        shortcut->is_usable = node->page_directories == NULL;
        for (const struct guard_area *at = node->areas; at != NULL && shortcut->is_usable;
             at = at->next) {
            shortcut->is_usable = is_harmless(survey, at);
        }
        if (rest.len == 0) {
            shortcut->children |= node->children;
            return;
        }
    }
}

struct guard_shortcut guard_shortcut_of(const struct traffic_guard_index *index,
                                        const struct traffic_match *match)
{
    const struct pattern_areas *areas = guard_areas_of(index, match);
    const struct bytes host = match->place->host;
    struct survey survey = {.index = index, .rule = match->rule, .own = &areas->outer};
    survey.shortcut.is_usable =
        !route_place_has_pattern(match->place) && is_plain_path(match->place->path) &&
        is_plain_path(areas->inner.segments) && match->rule->route.rewrite.path.full.len == 0;
    guard_visit_hosts(index, host, survey_tree, &survey);
    if (host.len == 0 || host.data[0] == '*') {
        survey_tree(&survey, &index->named_hosts);
    }
    survey.is_inner = true;
    survey.own = &areas->inner;
    for (uint32_t i = 0; guard_destination(match->rule, i) != NULL; i++) {
        survey_tree(&survey, index->backends[guard_destination(match->rule, i)->number]);
    }
    return survey.shortcut;
}

/* `rest` is the part of a path after the prefix. */
static bool may_reach_child(struct bytes rest, uint64_t children)
{
    uint32_t hash = 0;
    size_t end = 1;
    if (rest.len <= 1) {
        return false;
    }
    for (; end < rest.len && is_plain(rest.data[end]); end++) {
        hash = hash_step(hash, rest.data[end]);
    }
    if (end == 1 || (end < rest.len && rest.data[end] != '/') || (children >> hash % 64 & 1) != 0) {
        return true;
    }
    return memchr(rest.data, '%', rest.len) != NULL; /* an escape can hide a ".." segment */
}

bool traffic_guards_find_quickly(const struct traffic_guard_index *index,
                                 const struct traffic_match *match, struct bytes path,
                                 struct traffic_guards *ret_guards)
{
    const struct guard_shortcut *shortcut = &guard_areas_of(index, match)->shortcut;
    if (!shortcut->is_usable ||
        may_reach_child(bytes_from(path, match->place->path.len), shortcut->children)) {
        return false;
    }
    guard_own_only(match->rule, ret_guards);
    return true;
}
