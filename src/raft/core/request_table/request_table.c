/* Implements the table of pending requests. An ID is its own hash: consecutive IDs fill the buckets
 * evenly, and no sender can choose the IDs that are stored. */
#include "request_table/request_table.h"

#include "check/check.h"
#include "map/map_hashed.h"
#include "rnd/rnd.h"

void request_table_init(struct request_table *table, struct rnd *rnd)
{
    *table = (struct request_table){.mask = UINT64_MAX, .counter = rnd_u64(rnd)};
    list_init(&table->entries);
}

void request_table_init_prefixed(struct request_table *table, struct rnd *rnd, uint16_t prefix)
{
    CHECK(prefix != 0);
    request_table_init(table, rnd);
    table->prefix = (uint64_t)prefix << REQUEST_PREFIX_SHIFT;
    table->mask = (UINT64_C(1) << REQUEST_PREFIX_SHIFT) - 1;
}

void request_table_clear(struct request_table *table)
{
    map_done(&table->by_id);
    list_init(&table->entries);
}

uint64_t request_table_add(struct request_table *table, struct pending_request *entry,
                           uint32_t peer)
{
    do {
        entry->id = table->prefix | (++table->counter & table->mask);
    } while (entry->id == 0);
    entry->peer = peer;
    map_insert(&table->by_id, &entry->by_id, entry->id);
    list_push_back(&table->entries, &entry->link);
    return entry->id;
}

struct pending_request *request_table_find(const struct request_table *table, uint32_t from,
                                           uint64_t id)
{
    struct map_node *node = map_find_by_hash_only(&table->by_id, id);
    if (node == NULL) {
        return NULL;
    }
    struct pending_request *entry = CONTAINER_OF(node, struct pending_request, by_id);
    return entry->peer == from || entry->peer == REQUEST_PEER_ANY ? entry : NULL;
}

static void unlink_request(struct request_table *table, struct pending_request *entry)
{
    map_remove(&table->by_id, &entry->by_id);
    list_remove(&entry->link);
}

struct pending_request *request_table_take(struct request_table *table, uint32_t from, uint64_t id)
{
    struct pending_request *entry = request_table_find(table, from, id);
    if (entry != NULL) {
        unlink_request(table, entry);
    }
    return entry;
}

void request_table_remove(struct request_table *table, struct pending_request *entry)
{
    if (map_find_by_hash_only(&table->by_id, entry->id) == &entry->by_id) {
        unlink_request(table, entry);
    }
}

void request_table_fail_peer(struct request_table *table, uint32_t peer,
                             void (*failed)(struct pending_request *entry))
{
    struct list lost; /* a separate list, because a callback may add or remove any request */
    list_init(&lost);
    LIST_FOREACH_ENTRY_SAFE (struct pending_request, entry, &table->entries, link) {
        if (entry->peer == peer) {
            list_move_to_tail(&lost, &entry->link);
        }
    }
    LIST_DRAIN (struct pending_request, entry, &lost, link) {
        unlink_request(table, entry);
        failed(entry);
    }
}
