/* A table of pending requests to other nodes or threads, which numbers each request and finds it
 * again when a response arrives (ADR 0108).
 *
 * Invariants:
 *   1. A response matches a request only if it has the request's ID and comes from the node to
 *      which the request was sent.
 *   2. IDs count up from a random start. They therefore almost certainly differ from the IDs of
 *      an earlier process, whatever has happened to the data directory or the clock.
 *   3. An ID is never 0.
 *
 * Adding, finding and removing a request take constant time. The caller owns the requests, their
 * deadlines and the limit on their number. */
#ifndef REQUEST_TABLE_REQUEST_TABLE_H
#define REQUEST_TABLE_REQUEST_TABLE_H

#include "list/list.h"
#include "map/map.h"

#include <stdbool.h>
#include <stdint.h>

struct rnd;

enum {
    /* position of the prefix in an ID; see request_table_init_prefixed */
    REQUEST_PREFIX_SHIFT = 48,
    REQUEST_PEER_LOCAL = 0 /* as a peer: another thread of this process */
};

/* As a peer: the request goes to several nodes, and each of them may respond. */
#define REQUEST_PEER_ANY UINT32_MAX

/* One pending request, embedded in its owner. Only the table writes the fields. `id` and `peer`
 * keep their values after the request is removed. */
struct pending_request {
    struct map_node by_id;
    struct list link; /* in request_table.entries */
    uint64_t id;
    uint32_t peer;
};

struct request_table {
    struct list entries; /* oldest first; the owner of the table may iterate over this list */
    /* private: */
    struct map by_id;
    uint64_t prefix;
    uint64_t mask;
    uint64_t counter;
};

/* Initializes an empty table. `rnd` must have a seed that differs for every process. */
void request_table_init(struct request_table *table, struct rnd *rnd);
/* Like request_table_init, but the highest 16 bits of every ID are `prefix`, which must not be 0.
 * Responses can be routed by the prefix. */
void request_table_init_prefixed(struct request_table *table, struct rnd *rnd, uint16_t prefix);
/* Frees the table's memory and forgets its requests, which are not accessed. The table may be used
 * again, and continues its numbering. */
void request_table_clear(struct request_table *table);

static inline size_t request_table_count(const struct request_table *table)
{
    return table->by_id.count;
}

/* Adds a request that is sent to the node `peer`, and returns its new ID. `entry` must not be in a
 * table. */
uint64_t request_table_add(struct request_table *table, struct pending_request *entry,
                           uint32_t peer);
/* Returns the request to which a response with this ID from the node `from` belongs, or NULL. */
struct pending_request *request_table_find(const struct request_table *table, uint32_t from,
                                           uint64_t id);
/* Like request_table_find, but also removes the request. */
struct pending_request *request_table_take(struct request_table *table, uint32_t from, uint64_t id);
/* Removes the request. Does nothing if `entry` is not in the table. */
void request_table_remove(struct request_table *table, struct pending_request *entry);
/* Removes each request that was sent to `peer`, oldest first, and then calls `failed` for it. The
 * callback may remove any request, and may add requests, which then stay in the table. */
void request_table_fail_peer(struct request_table *table, uint32_t peer,
                             void (*failed)(struct pending_request *entry));

#endif
