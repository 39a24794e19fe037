/* Assigns pseudo node numbers to Eureka instances in the catalog.
 *
 * The registry identifies an instance by node and id, but a Eureka id is scoped to its service. So
 * each service gets a node number, the hash of its name. If another service already uses an
 * instance's id under that number, the instance takes another number from the same block. Cluster
 * nodes that cannot reach each other may choose the same number. The keys of their records still
 * differ by service, and every catalog resolves the conflict in the same way, using only its
 * sources:
 *
 *   1. Instances in the replicated state keep their numbers. An AP record of the same service
 *      shares that number.
 *   2. Other AP records keep the numbers that they were registered with; the lowest key wins.
 *   3. The remaining records take the lowest free numbers. */
#include "catalog/catalog_priv.h"

uint32_t catalog_eureka_pseudo_node(struct bytes service)
{
    uint8_t buffer[REGISTRY_NAME_MAX];
    struct buf key = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&key);
    catalog_write_lowercase(&w, service);
    /* The number is stored in commands and records, so the seed must never change. */
    return CATALOG_EUREKA_NODES | (uint32_t)hash_bytes((struct hash_seed){0, 0}, buf_bytes(&key));
}

/* Advances `*node` to the next number in the block that has an instance with this id. Start with
 * `*node` set to 0. Returns ERR_NOT_FOUND at the end of the block. */
static enum err next_used_node_in_block(struct table_txn *txn, uint32_t block, struct bytes id,
                                        uint32_t *node)
{
    enum err err = registry_id_node_after(txn, id, *node != 0 ? *node : block - 1, node);
    return err == ERR_OK && catalog_eureka_node_range_start(*node) != block ? ERR_NOT_FOUND : err;
}

enum err catalog_eureka_find_instance(struct table_txn *txn, struct bytes service, struct bytes id,
                                      struct registry_instance *ret_instance)
{
    const uint32_t own = catalog_eureka_pseudo_node(service);
    uint32_t node = 0;
    enum err err = registry_instance_get(txn, service, own, id, ret_instance);
    while (err == ERR_NOT_FOUND &&
           (err = next_used_node_in_block(txn, catalog_eureka_node_range_start(own), id, &node)) ==
               ERR_OK) {
        err = registry_instance_get(txn, service, node, id, ret_instance);
    }
    return err;
}

enum err catalog_eureka_find_unused_node(struct table_txn *txn, struct bytes service,
                                         struct bytes id, uint32_t *ret_node)
{
    const uint32_t own = catalog_eureka_pseudo_node(service);
    for (uint32_t step = 0; step < CATALOG_EUREKA_BLOCK; step++) {
        struct registry_instance other;
        const uint32_t node =
            catalog_eureka_node_range_start(own) + (own + step) % CATALOG_EUREKA_BLOCK;
        enum err err = registry_instance_on(txn, node, id, &other);
        if (err != ERR_OK) {
            *ret_node = node;
            return err == ERR_NOT_FOUND ? ERR_OK : err;
        }
    }
    return ERR_FULL;
}

/* ---- assigning numbers ----------------------------------------------------------------------- */

struct pseudo_node_assignment {
    struct catalog_eureka_pseudo_node_range *block;
    bool takes_any; /* true in step 3, where a record takes any free number */
    bool has_rest;  /* some records found their number taken, so step 3 is needed */
};

/* Returns the slot of the block that is assigned to `service`, or NULL if there is none. */
static struct catalog_eureka_node_slot *
find_service_slot(struct catalog_eureka_pseudo_node_range *block, struct bytes service)
{
    for (uint32_t i = block->low; i < block->high; i++) {
        if (bytes_eq_nocase(block->at[i].service, service)) {
            return &block->at[i];
        }
    }
    return NULL;
}

static void assign_node_slot(struct catalog_eureka_pseudo_node_range *block, uint32_t at,
                             struct catalog_eureka_node_slot to)
{
    block->at[at] = to;
    block->low = at < block->low ? at : block->low;
    block->high = at >= block->high ? at + 1 : block->high;
}

/* Assigns a number in the block to one AP record. Records come from other nodes, so a malformed or
 * inconsistent record is ignored. */
static enum err assign_node_to_ap_record(void *context, struct bytes key, struct bytes row)
{
    struct pseudo_node_assignment *n = context;
    struct catalog_eureka_pseudo_node_range *block = n->block;
    struct catalog_about record_id;
    struct registry_instance_with_checks entry;
    if (row.len == 0 || !catalog_key_parse(key, &record_id) ||
        registry_entry_decode(catalog_instance_record_parse(bytes_from(row, 1)).entry, &entry) !=
            ERR_OK ||
        !bytes_eq(entry.instance.id, record_id.id) ||
        !bytes_eq_nocase(entry.instance.service, record_id.service)) {
        return ERR_OK;
    }
    struct catalog_eureka_node_slot *has = find_service_slot(block, record_id.service);
    if (has != NULL) {
        has->row = row;
        return ERR_OK;
    }
    uint32_t at = n->takes_any ? 0 : entry.instance.node % CATALOG_EUREKA_BLOCK;
    while (n->takes_any && at + 1 < CATALOG_EUREKA_BLOCK && block->at[at].service.len > 0) {
        at++;
    }
    if (block->at[at].service.len == 0) {
        assign_node_slot(block, at, (struct catalog_eureka_node_slot){entry.instance.service, row});
    } else {
        n->has_rest = true;
    }
    return ERR_OK;
}

enum err catalog_assign_eureka_nodes(struct catalog *c, uint32_t first, struct bytes id,
                                     struct catalog_eureka_pseudo_node_range *block)
{
    uint8_t buffer[CATALOG_KEY_MAX];
    const struct catalog_about all = {.kind = CATALOG_RECORD_INSTANCE, .node = first, .id = id};
    const struct bytes prefix = catalog_record_key(&all, buffer);
    struct pseudo_node_assignment n = {.block = block};
    struct registry_instance replicated;
    uint32_t node = 0;
    enum err err;
    *block = (struct catalog_eureka_pseudo_node_range){.low = CATALOG_EUREKA_BLOCK};
    while ((err = next_used_node_in_block(c->replicated, first, id, &node)) == ERR_OK &&
           (err = registry_instance_on(c->replicated, node, id, &replicated)) == ERR_OK) {
        assign_node_slot(block, node - first,
                         (struct catalog_eureka_node_slot){.service = replicated.service});
    }
    if (err != ERR_NOT_FOUND) {
        return err;
    }
    err = table_each(c->a.txn, TABLE_SOURCES, prefix, assign_node_to_ap_record, &n);
    n.takes_any = true;
    TRY(err);
    if (n.has_rest) {
        return table_each(c->a.txn, TABLE_SOURCES, prefix, assign_node_to_ap_record, &n);
    }
    return ERR_OK;
}

enum err catalog_find_renumbered_node(struct catalog *c, uint32_t first, struct bytes id,
                                      const struct catalog_eureka_pseudo_node_range *block,
                                      uint32_t *ret_node)
{
    struct registry_instance shown;
    uint32_t node = 0;
    enum err err;
    while ((err = next_used_node_in_block(c->a.txn, first, id, &node)) == ERR_OK &&
           (err = registry_instance_on(c->a.txn, node, id, &shown)) == ERR_OK) {
        if (!bytes_eq_nocase(shown.service, block->at[node - first].service)) {
            *ret_node = node;
            break;
        }
    }
    return err;
}

/* ---- documents ------------------------------------------------------------------------------- */

/* The document's layout is that of eureka_document_encode, and is part of the stored data. */
struct catalog_host_names catalog_eureka_host_names(struct bytes document)
{
    enum {
        FIXED_BYTES = 7,
        NUMBERS = 5,
        HOST_NAME_TEXT = 1,
        IP_ADDRESS_TEXT = 3
    };

    struct bytes texts[IP_ADDRESS_TEXT + 1] = {{NULL, 0}};
    struct reader r = reader_of(document);
    (void)read_raw(&r, FIXED_BYTES);
    for (size_t i = 0; i < NUMBERS; i++) {
        (void)read_varint(&r);
    }
    const uint64_t present = read_varint(&r);
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        const struct bytes text = (present >> i & 1) != 0 ? read_blob(&r, document.len) : texts[i];
        texts[i] = registry_id_ok(text, REGISTRY_ADDRESS_MAX) ? text : texts[i];
    }
    return (struct catalog_host_names){texts[IP_ADDRESS_TEXT], texts[HOST_NAME_TEXT]};
}
