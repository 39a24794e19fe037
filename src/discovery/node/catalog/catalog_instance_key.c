/* Reports to the feed which instances a catalog change affects, and reads instances by instance
 * key.
 *
 *   key of such a change: service key | 0 | apart u32 be | id */
#include "catalog/catalog_instance_key.h"

#include "catalog/catalog_priv.h"
#include "text/text.h"

enum {
    INSTANCE_KEY_KEY_MAX = REGISTRY_NAME_MAX + 1 + 4 + REGISTRY_ID_MAX
};

struct catalog_instance_key catalog_instance_key_parse(struct bytes key)
{
    size_t zero = bytes_find(key, 0);
    CHECK(key.len > zero + 1 + sizeof(uint32_t));
    return (struct catalog_instance_key){.service = bytes_of(key.data, zero),
                                         .id = bytes_from(key, zero + 1 + sizeof(uint32_t)),
                                         .apart = get_u32_be(key.data + zero + 1)};
}

enum err catalog_visit_instance_by_key(struct table_txn *txn,
                                       const struct catalog_instance_key *instance_key,
                                       registry_instance_fn *visit, void *context)
{
    struct registry_instance instance;
    enum registry_status status = REGISTRY_CRITICAL;
    enum err err =
        instance_key->apart != 0
            ? registry_instance_get(txn, instance_key->service, instance_key->apart,
                                    instance_key->id, &instance)
            : registry_instance_first(txn, instance_key->service, instance_key->id, &instance);
    TRY(err);
    if (catalog_apart(&instance) != instance_key->apart) {
        return ERR_NOT_FOUND;
    }
    TRY(registry_instance_status(txn, &instance, &status));
    return visit(context, &instance, status);
}

/* ---- reporting changes ----------------------------------------------------------------------- */

static void emit_instance_change(const struct catalog *c,
                                 const struct catalog_instance_key *instance_key)
{
    uint8_t buffer[INSTANCE_KEY_KEY_MAX];
    struct buf key = CATALOG_FIXED_BUF(buffer);
    struct writer w = writer_of(&key);
    catalog_write_lowercase(&w, instance_key->service);
    write_u8(&w, 0);
    write_u32(&w, __builtin_bswap32(instance_key->apart));
    write_raw(&w, instance_key->id);
    CHECK(w.err == ERR_OK);
    const struct apply_change change = {
        .table = TABLE_PLACES, .index = c->a.index, .key = buf_bytes(&key)};
    if (c->changes != NULL) {
        c->changes->change(c->changes, &change);
    }
}

/* The row's key is service key | 0 | id. For an instance with the `apart` flag, the byte 1 and the
 * node number in decimal follow. */
void catalog_notify_instance_removed(const struct catalog *c, struct bytes key)
{
    struct catalog_instance_key instance_key = {.service = bytes_of(key.data, bytes_find(key, 0)),
                                                .id = registry_instance_key_id(key)};
    size_t end = instance_key.service.len + 1 + instance_key.id.len;
    uint64_t node = 0;
    CHECK_OK(end < key.len ? text_parse_u64(bytes_from(key, end + 1), &node) : ERR_OK);
    instance_key.apart = (uint32_t)node;
    emit_instance_change(c, &instance_key);
}

static enum err notify_instance_changed(void *context, const struct registry_instance *instance,
                                        enum registry_status status)
{
    (void)status;
    emit_instance_change(context, &(struct catalog_instance_key){instance->service, instance->id,
                                                                 catalog_apart(instance)});
    return ERR_OK;
}

enum err catalog_notify_instance_changed(struct catalog *c, uint32_t node, struct bytes id)
{
    struct registry_instance instance;
    if (c->changes == NULL || id.len == 0) {
        return c->changes == NULL
                   ? ERR_OK
                   : registry_node_instances(c->a.txn, node, notify_instance_changed, c);
    }
    enum err err = registry_instance_on(c->a.txn, node, id, &instance);
    if (err == ERR_OK) {
        err = notify_instance_changed(c, &instance, REGISTRY_PASSING);
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}
