/* Traffic tables: finding the rule of a request.
 *
 * Place: core; see traffic_table.h.
 *
 * Hosts are tried from the most to the least specific. At each, the exact path is looked up, then
 * its prefixes, the longest first; only depths at which the host has prefixes cost anything. The
 * hash of every prefix falls off while the path is hashed once. With many routes most of the time
 * is waiting for memory: so all that a look-up touches lies close together, texts included.
 *
 * Source of the hash: FNV-1a, 64 bits (draft-eastlake-fnv). */
#include "traffic/traffic_match.h"

#include "check/check.h"

enum {
    DEPTHS = 64, /* that a host tells apart; deeper ones count as the last */
    PREFIXES_MAX = ROUTE_PATH_MAX / 2 + 2,
    CHUNK_BYTES = 256 * 1024,
    ARENA_MAX = 1024 * 1024 * 1024
};

#define HASH_BEGIN UINT64_C(0xcbf29ce484222325)
#define HASH_PRIME UINT64_C(0x100000001b3)

static inline uint64_t hash_byte(uint64_t hash, uint8_t byte)
{
    return (hash ^ byte) * HASH_PRIME;
}

uint64_t traffic_hash(struct bytes text)
{
    uint64_t hash = HASH_BEGIN;
    for (size_t i = 0; i < text.len; i++) {
        hash = hash_byte(hash, text.data[i]);
    }
    return hash;
}

/* ---- the index ------------------------------------------------------------------------------- */

struct host {
    struct map_node by_name;
    uint64_t depths; /* bit per number of slashes that its prefixes have */
    bool exact;      /* it has exact paths */
    uint8_t len;
    uint8_t name[];
};

struct candidate {
    struct traffic_match match;
    struct candidate *after;
    bool plain; /* without conditions or a pattern */
};

struct spot {
    struct map_node by_place;
    const struct host *host;
    struct candidate first;
    struct candidate *last;
    bool exact;
    uint16_t len;
    uint8_t path[];
};

/* What a spot is looked for by. */
struct place {
    const struct host *host;
    struct bytes path;
    bool exact;
};

static uint64_t spot_hash(const struct host *host, uint64_t path_hash, bool exact)
{
    return hash_u64(host->by_name.hash ^ (path_hash + (exact ? 1 : 0)));
}

static uint32_t depth_of(struct bytes path)
{
    uint32_t depth = 0;
    for (size_t i = 0; i < path.len; i++) {
        depth += path.data[i] == '/' ? 1 : 0;
    }
    return depth;
}

static uint64_t depth_bit(uint32_t depth)
{
    return UINT64_C(1) << (depth < DEPTHS ? depth : DEPTHS - 1);
}

static bool host_eq(const struct map_node *node, const void *key)
{
    const struct host *host = CONTAINER_OF_CONST(node, struct host, by_name);
    const struct bytes *name = key;
    return bytes_eq(bytes_of(host->name, host->len), *name);
}

static bool spot_eq(const struct map_node *node, const void *key)
{
    const struct spot *spot = CONTAINER_OF_CONST(node, struct spot, by_place);
    const struct place *wanted = key;
    return spot->host == wanted->host && spot->exact == wanted->exact &&
           bytes_eq(bytes_of(spot->path, spot->len), wanted->path);
}

void traffic_index_init(struct traffic_index *index, size_t expected)
{
    *index = (struct traffic_index){.depth = 0};
    map_init(&index->hosts, expected);
    map_init(&index->spots, expected);
    arena_init(&index->arena, CHUNK_BYTES, ARENA_MAX);
}

void traffic_index_done(struct traffic_index *index)
{
    map_done(&index->hosts);
    map_done(&index->spots);
    arena_done(&index->arena);
}

static void *make(struct traffic_index *index, size_t size)
{
    void *object = arena_alloc(&index->arena, size);
    CHECK(object != NULL); /* there is room for all that may be configured */
    memset(object, 0, size);
    return object;
}

static struct host *host_at(struct traffic_index *index, struct bytes name)
{
    uint64_t hash = traffic_hash(name);
    struct map_node *node = map_find(&index->hosts, hash, host_eq, &name);
    if (node != NULL) {
        return CONTAINER_OF(node, struct host, by_name);
    }
    struct host *host = make(index, sizeof(*host) + name.len);
    CHECK(name.len <= UINT8_MAX);
    host->len = (uint8_t)name.len;
    memcpy(host->name, name.data, name.len);
    map_insert(&index->hosts, &host->by_name, hash);
    index->named = index->named || name.len > 0;
    index->wildcards = index->wildcards || (name.len > 0 && name.data[0] == '*');
    return host;
}

/* Into its place in the order; routes mostly come in their order. */
static void add_after(struct spot *spot, struct candidate *candidate)
{
    struct candidate *before = &spot->first;
    if (traffic_match_before(&candidate->match, &before->match)) {
        struct candidate first = *before;
        *before = *candidate;
        *candidate = first;
        before->after = first.after;
    } else if (!traffic_match_before(&candidate->match, &spot->last->match)) {
        before = spot->last;
    }
    while (before->after != NULL &&
           !traffic_match_before(&candidate->match, &before->after->match)) {
        before = before->after;
    }
    candidate->after = before->after;
    before->after = candidate;
    spot->last = candidate->after == NULL ? candidate : spot->last;
}

static void add_candidate(struct traffic_index *index, const struct place *place,
                          const struct candidate *candidate)
{
    uint64_t hash = spot_hash(place->host, traffic_hash(place->path), place->exact);
    struct map_node *node = map_find(&index->spots, hash, spot_eq, place);
    if (node != NULL) {
        struct candidate *copy = make(index, sizeof(*copy));
        *copy = *candidate;
        add_after(CONTAINER_OF(node, struct spot, by_place), copy);
        return;
    }
    struct spot *spot = make(index, sizeof(*spot) + place->path.len);
    spot->host = place->host;
    spot->exact = place->exact;
    spot->first = *candidate;
    spot->last = &spot->first;
    spot->len = (uint16_t)place->path.len;
    if (place->path.len > 0) {
        memcpy(spot->path, place->path.data, place->path.len);
    }
    map_insert(&index->spots, &spot->by_place, hash);
}

void traffic_index_add(struct traffic_index *index, const struct traffic_rule *rule, uint32_t place)
{
    const struct route *route = &rule->route;
    const struct route_place *at = &rule->places[place];
    struct host *host = host_at(index, at->host);
    if (at->exact) {
        host->exact = true;
    } else {
        uint32_t depth = depth_of(at->path);
        host->depths |= depth_bit(depth);
        index->depth = depth > index->depth ? depth : index->depth;
    }
    const struct place wanted = {.host = host, .path = at->path, .exact = at->exact};
    const struct candidate candidate = {
        .match = {rule, at},
        .plain = route->methods == 0 && route->headers.count == 0 && route->query.count == 0 &&
                 route->scheme == ROUTE_SCHEME_SAME && !route_place_has_pattern(at),
    };
    add_candidate(index, &wanted, &candidate);
}

/* ---- matching -------------------------------------------------------------------------------- */

/* The request's path and the hashes of its prefixes: number d is before slash number d + 1. */
struct prefixes {
    uint32_t deepest;
    uint64_t whole; /* hash of all of it */

    struct {
        uint64_t hash;
        size_t len;
    } at[PREFIXES_MAX];
};

static void hash_path(struct bytes path, uint32_t depth_max, struct prefixes *ret)
{
    uint64_t hash = HASH_BEGIN;
    uint32_t depth = 0;
    size_t most = path.len < ROUTE_PATH_MAX ? path.len : ROUTE_PATH_MAX;
    for (size_t i = 0; i < most; i++) {
        if (path.data[i] == '/' && depth <= depth_max && depth < PREFIXES_MAX) {
            ret->at[depth].hash = hash;
            ret->at[depth].len = i;
            depth++;
        }
        hash = hash_byte(hash, path.data[i]);
    }
    ret->whole = hash;
    if (depth <= depth_max && depth < PREFIXES_MAX && path.len == most) {
        ret->at[depth].hash = hash;
        ret->at[depth].len = path.len;
        depth++;
    }
    CHECK(depth > 0); /* a path begins with a slash, or is empty */
    ret->deepest = depth - 1;
}

static const struct spot *find_spot(const struct traffic_index *index, const struct place *wanted,
                                    uint64_t path_hash)
{
    uint64_t hash = spot_hash(wanted->host, path_hash, wanted->exact);
    struct map_node *node = map_find(&index->spots, hash, spot_eq, wanted);
    return node != NULL ? CONTAINER_OF(node, struct spot, by_place) : NULL;
}

static bool match_spot(const struct spot *spot, const struct traffic_ask *ask,
                       struct traffic_match *ret_match)
{
    struct bytes what;
    for (const struct candidate *at = spot != NULL ? &spot->first : NULL; at != NULL;
         at = at->after) {
        if (at->plain || (traffic_path_fits(at->match.place, ask->path) &&
                          traffic_conditions(at->match.rule, ask, &what) == TRAFFIC_FITS)) {
            *ret_match = at->match;
            return true;
        }
    }
    return false;
}

static bool match_host(const struct traffic_index *index, struct bytes name, uint64_t hash,
                       const struct traffic_ask *ask, const struct prefixes *prefixes,
                       struct traffic_match *ret_match)
{
    struct map_node *node = map_find(&index->hosts, hash, host_eq, &name);
    if (node == NULL) {
        return false;
    }
    const struct host *host = CONTAINER_OF(node, struct host, by_name);
    struct place wanted = {.host = host, .path = ask->path, .exact = true};
    if (host->exact && match_spot(find_spot(index, &wanted, prefixes->whole), ask, ret_match)) {
        return true;
    }
    wanted.exact = false;
    for (uint32_t depth = prefixes->deepest + 1; depth-- > 0;) {
        wanted.path.len = prefixes->at[depth].len;
        if ((host->depths & depth_bit(depth)) != 0 &&
            match_spot(find_spot(index, &wanted, prefixes->at[depth].hash), ask, ret_match)) {
            return true;
        }
    }
    return false;
}

/* Small letters, without a dot at the end; a longer one than there can be is none. */
struct bytes traffic_lower_host(struct bytes host, uint8_t to[ROUTE_HOST_MAX])
{
    host.len -= host.len > 0 && host.data[host.len - 1] == '.' ? 1 : 0;
    host.len = host.len <= ROUTE_HOST_MAX ? host.len : 0;
    for (size_t i = 0; i < host.len; i++) {
        uint8_t c = host.data[i];
        to[i] = c >= 'A' && c <= 'Z' ? (uint8_t)(c | 0x20) : c;
    }
    return bytes_of(to, host.len);
}

bool traffic_index_match(const struct traffic_index *index, const struct traffic_ask *ask,
                         struct traffic_match *ret_match)
{
    uint8_t lower[ROUTE_HOST_MAX];
    struct bytes host =
        index->named ? traffic_lower_host(ask->host, lower) : (struct bytes){NULL, 0};
    struct prefixes prefixes;
    hash_path(ask->path, index->depth, &prefixes);
    if (host.len > 0 && match_host(index, host, traffic_hash(host), ask, &prefixes, ret_match)) {
        return true;
    }
    /* "*.suffix" for ever shorter suffixes: the byte before the dot becomes the star. */
    for (size_t dot = 1; index->wildcards && dot + 1 < host.len; dot++) {
        if (lower[dot] != '.') {
            continue;
        }
        lower[dot - 1] = '*';
        struct bytes pattern = bytes_from(host, dot - 1);
        if (match_host(index, pattern, traffic_hash(pattern), ask, &prefixes, ret_match)) {
            return true;
        }
    }
    return match_host(index, (struct bytes){NULL, 0}, HASH_BEGIN, ask, &prefixes, ret_match);
}
