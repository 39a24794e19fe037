/* Implements the table of service and check IDs that were registered on this node until
 * recently. */
#include "consul_common/consul_former_ids.h"

#include "check/check.h"
#include "registry/registry_entry.h"

/* How long a removed ID is remembered: long enough for stop scripts and slow shutdowns. The time
 * must be limited, because a client behind a load balancer may register the ID again at another
 * address. */
#define REMEMBER_FOR CLK_S(900)

static uint64_t hash_id(const struct consul_former_ids *ids, struct bytes id, bool of_check)
{
    return hash_bytes(ids->seed, id) + (of_check ? 1 : 0);
}

static void remember_removed_id(struct consul_former_ids *ids, uint64_t id_hash,
                                uint64_t address_hash)
{
    struct consul_former_id *set = ids->sets[id_hash % CONSUL_FORMER_SETS];
    struct consul_former_id *slot = set;
    for (size_t i = 1; i < CONSUL_FORMER_WAYS && slot->id_hash != id_hash; i++) {
        if (set[i].id_hash == id_hash || set[i].until < slot->until) {
            slot = &set[i];
        }
    }
    *slot = (struct consul_former_id){.id_hash = id_hash,
                                      .address_hash = address_hash,
                                      .until = loop_now(node_edge_loop(ids->edge)) + REMEMBER_FOR};
}

static uint32_t local_node_id(const struct consul_former_ids *ids)
{
    return node_config(node_edge_node(ids->edge))->id;
}

static void remember_departed_instance_id(struct node_watch *watch,
                                          const struct apply_change *change)
{
    struct consul_former_ids *ids = CONTAINER_OF(watch, struct consul_former_ids, of_instances);
    uint32_t was = 0;
    uint32_t is = 0;
    if (change->below) {
        return;
    }
    registry_change_nodes(change, &was, &is);
    if (was == local_node_id(ids) && is != was) {
        remember_removed_id(ids, hash_id(ids, registry_instance_key_id(change->key), false),
                            registry_change_address_hash(change));
    }
}

static void remember_removed_check_id(struct node_watch *watch, const struct apply_change *change)
{
    struct consul_former_ids *ids = CONTAINER_OF(watch, struct consul_former_ids, of_checks);
    uint32_t node = 0;
    struct bytes id;
    if (change->deleted && registry_check_key_parse(change->key, &node, &id) &&
        node == local_node_id(ids)) {
        remember_removed_id(ids, hash_id(ids, id, true), 0);
    }
}

void consul_former_ids_open(struct consul_former_ids *ids, struct node_edge *edge)
{
    struct rnd *rnd = loop_rnd(node_edge_loop(edge));
    const struct bytes all = {NULL, 0};
    ids->edge = edge;
    ids->seed = (struct hash_seed){rnd_u64(rnd), rnd_u64(rnd)};
    ids->of_instances =
        (struct node_watch){.changed = remember_departed_instance_id, .group = CATALOG_GROUP};
    ids->of_checks =
        (struct node_watch){.changed = remember_removed_check_id, .group = CATALOG_GROUP};
    enum err err = node_watch_add(edge, &ids->of_instances, TABLE_INSTANCES, all, true);
    if (err == ERR_OK) {
        err = node_watch_add(edge, &ids->of_checks, TABLE_CHECKS, all, true);
    }
    CHECK(err == ERR_OK);
}

void consul_former_ids_close(struct consul_former_ids *ids)
{
    node_watch_remove(ids->edge, &ids->of_instances);
    node_watch_remove(ids->edge, &ids->of_checks);
}

const struct consul_former_id *consul_former_id_find(const struct consul_former_ids *ids,
                                                     struct bytes id, bool of_check)
{
    uint64_t id_hash = hash_id(ids, id, of_check);
    const struct consul_former_id *set = ids->sets[id_hash % CONSUL_FORMER_SETS];
    for (size_t i = 0; i < CONSUL_FORMER_WAYS && ids->edge != NULL; i++) {
        if (set[i].id_hash == id_hash && loop_now(node_edge_loop(ids->edge)) < set[i].until) {
            return &set[i];
        }
    }
    return NULL;
}
