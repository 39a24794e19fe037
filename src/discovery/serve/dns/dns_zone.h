/* The zone: each edge thread's cache of DNS data rendered from the catalog, so that responding to a
 * query needs no table reads.
 *
 * A set holds the targets of one service, one node or one prepared query, or all addresses (for
 * reverse lookups). A set is built when it is first queried. The change feed reports when a set is
 * out of date.
 *
 * Invariants:
 *   1. A set is current if the snapshot that it was built from includes the last change reported
 *      for the set. (The feed reports a change shortly before a snapshot shows it.)
 *   2. An out-of-date set is rebuilt before it is used. A large set, however, stays in use for a
 *      cooldown of ten times its build time, so a constantly changing service with
 *      thousands of instances uses a tenth of an edge thread. Prepared queries of such services
 *      have two shared budgets of that size: one for all names that already have a set ("known"),
 *      oldest set first, and one for all new names. The reason is that a query template matches any
 *      number of names, and neither these names nor one frequently queried name may keep another
 *      set out of date.
 *   3. Sets are not filtered by ACLs. The token's permissions are checked for each response. */
#ifndef DNS_DNS_ZONE_H
#define DNS_DNS_ZONE_H

#include "access/access.h"
#include "dns/dns_lru.h"
#include "dns/dns_name_parser.h"
#include "mem/mem.h"
#include "node/node.h"

/* A range of bytes in a set's `texts`. */
struct dns_text_span {
    uint32_t at;
    uint32_t len;
};

/* The criteria by which two targets count as duplicates in a response. */
enum dns_duplicate_criterion {
    DNS_SAME_ADDRESS,
    DNS_SAME_HOST,      /* same address and name */
    DNS_SAME_HOST_PORT, /* same address, name and port */
    DNS_SAMES
};

/* A service instance or a node that a DNS response can point to. */
struct dns_target {
    struct dns_ip ip; /* if there is no IP address, `name` is a fully qualified host name */
    /* True if this is the instance's additional address in the other IP family, which gets no SRV
     * record. */
    bool is_second;
    /* In the set of all addresses: true if `owner` is a service rather than a node. */
    bool is_service;
    uint16_t port;
    uint16_t weight;
    uint32_t node;
    /* Metadata of the node that `name` refers to: one blob with the data of each TXT record. */
    struct dns_text_span metas;
    struct dns_text_span name;  /* in DNS wire format, without the domain */
    struct dns_text_span owner; /* the node's name as used in ACL rules */
    struct dns_text_span tags;  /* the dns_zone_hash_tag hash of each tag */
    /* For each enum dns_duplicate_criterion, the index of the first target in the set that equals
     * this target. */
    uint32_t first[DNS_SAMES];
    uint64_t mark; /* for duplicate detection; see dns_mark_target_if_new */
    uint64_t rank; /* sort key for the response being built */
};

/* The kinds of targets that a response can be built from. */
enum dns_target_address_kind {
    DNS_NAMED, /* targets with a host name and no IP address */
    DNS_V4,
    DNS_V6,
    DNS_SRV_TARGETS,
    DNS_CHOICES
};

/* A list of target indexes without duplicate targets. The caller may reorder the list. */
struct dns_target_index_list {
    uint32_t *at;
    uint32_t count;
};

struct dns_target_set {
    struct dns_lru_item item;
    uint64_t built_from_index; /* catalog index that the set was built from */
    uint64_t changed_index;
    clk_ns built_at;
    clk_ns cooldown_until;
    clk_ns record_due; /* when a query for this set is next recorded as a list read */
    uint64_t marks;
    /* True for the built-in service "consul". The feed does not report changes in the health checks
     * of its nodes. */
    bool is_of_members;
    uint32_t ttl_s;
    uint32_t count;
    struct dns_target *targets; /* sorted by address */
    struct dns_target_index_list lists[DNS_CHOICES];
    const uint8_t *texts;

    /* Data that is set only if the set belongs to a prepared query. */
    struct dns_prepared_query_info {
        uint64_t index; /* last-change index of all prepared queries when the set was built */
        struct dns_text_span service;
        struct dns_text_span near;
        bool has_ttl; /* true if the query defines its own TTL */
        bool has_token;
        uint8_t token[ACCESS_HASH_BYTES];
    } query;
};

struct dns_zone_cache {
    struct node_edge *edge;
    const struct dns_cfg *cfg;
    /* Catalog snapshot, available only during dns_zone_with_snapshot; otherwise NULL. */
    const struct node_snapshot *snapshot;
    struct dns_lru sets;
    struct node_watch services;
    struct node_watch members;
    struct node_listener listener;
    uint64_t changed_index;
    uint64_t nodes_changed_index;
    /* End of the rebuild cooldown for new names of large prepared queries; see invariant 2
     * above. */
    clk_ns new_cooldown_until;
    clk_ns known_cooldown_until;
    /* True if change notifications were lost; all sets are dropped before the next response. */
    bool missed_changes;
    struct arena arena;  /* memory for the prepared query whose set is being built */
    uint64_t sets_built; /* number of sets built so far */
};

/* Initializes the zone and starts watching the catalog. Call this and all functions below on the
 * edge thread. Returns ERR_FULL if that thread has too many watches. */
ERR_CHECKED enum err dns_zone_open(struct dns_zone_cache *zone, struct node_edge *edge,
                                   const struct dns_cfg *cfg);
void dns_zone_close(struct dns_zone_cache *zone);
/* Calls `fn` once the zone has been notified of all changes in the newest catalog snapshot. `fn`
 * may respond to any number of queries. */
void dns_zone_with_snapshot(struct dns_zone_cache *zone, void (*fn)(void *self), void *self);
/* Finds or builds the set for a service, a node, a prepared query, or (with DNS_REVERSE) all
 * addresses. The set is valid until dns_lru_trim. Returns ERR_NOT_FOUND if the name does not
 * exist, and ERR_TIMEOUT if prepared queries have used up their time budget (invariant 2 above).
 * Other errors mean that the state cannot be read now and no older set exists. */
ERR_CHECKED enum err dns_zone_get_target_set(struct dns_zone_cache *zone, enum dns_name_kind kind,
                                             struct bytes name, struct dns_target_set **ret_set);
/* Returns the case-insensitive hash that represents a service tag in a set. */
uint64_t dns_zone_hash_tag(const struct dns_zone_cache *zone, struct bytes tag);

static inline struct bytes dns_target_set_text_at(const struct dns_target_set *set,
                                                  struct dns_text_span span)
{
    return bytes_of(set->texts + span.at, span.len);
}

/* Marks the target as seen. Returns false if an equal target (by the criterion `same`) was already
 * marked since `set->marks` was last incremented. */
static inline bool dns_mark_target_if_new(struct dns_target_set *set, uint32_t target,
                                          enum dns_duplicate_criterion same)
{
    struct dns_target *first = &set->targets[set->targets[target].first[same]];
    bool is_new = first->mark != set->marks;
    first->mark = set->marks;
    return is_new;
}

typedef bool dns_target_filter_fn(void *context, const struct dns_target_set *set,
                                  const struct dns_target *target);
/* Fills `list` with the set's targets of kind `choice` that `fits` accepts; a NULL `fits` accepts
 * every target. The list must have capacity for all targets of the set. */
void dns_set_filter_targets(struct dns_target_set *set, enum dns_target_address_kind choice,
                            dns_target_filter_fn *fits, void *context,
                            struct dns_target_index_list *list);

#endif
