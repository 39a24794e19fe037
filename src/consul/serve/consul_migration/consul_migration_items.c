/* Converts the records of a Consul snapshot into the items of a merging restore. */
#include "consul_migration/consul_migration_items.h"
#include "consul_acl/consul_acl.h"
#include "consul_kv/consul_session.h"
#include "consul_query/consul_query.h"

#include "access/access_table.h"
#include "consul_common/consul_ops.h"
#include "consul_migration/consul_migration_priv.h"
#include "json_in/json_member.h"
#include "level/level.h"
#include "restore_merge/restore_merge.h"

enum {
    ITEMS_ARENA_CHUNK = 4096,
    ITEMS_NODE_BUCKETS = 16384,
    ITEMS_CATALOG_WEIGHT = 10 /* restoring a registration takes as long as this many keys */
};

struct migration_items {
    struct migration_record_sink sink;
    struct migration_snapshot_parser *reader;
    struct migration_report *report;
    uint32_t level; /* the cluster's feature level */
    char *datacenter;
    struct access_id caller;
    bool caller_pending; /* the item with the caller's token ID has not been written yet */
    struct arena arena;
    struct buf body;
    struct buf *list;
    uint64_t weight; /* estimated cost of restoring the list, in units of one key */
    uint32_t services_on[ITEMS_NODE_BUCKETS]; /* number of services per hash bucket of node names */
    uint64_t bytes;
};

/* Converts a node, service or check record. Like the next two functions, it sets the item's kind
 * and names and writes the command body to `self->body`. */

static enum err encode_catalog_item(struct migration_items *self,
                                    const struct migration_snapshot_record *record,
                                    struct restore_item *item, struct err_note *why)
{
    const struct txn_op op = {.verb = TXN_SET, .node = json_member_text(record->node, "Node")};
    json_t *body = migration_copy_migrated_fields(record->kind, record->object);
    struct consul_ops ops;
    struct external_node_node node;
    struct consul_registration registration;
    struct registry_check check;
    struct bytes unused = {NULL, 0};
    enum err err = ERR_OK;
    consul_ops_init_standalone(&ops, &self->arena, LEVEL_SECOND);
    *item = (struct restore_item){.thing = RESTORE_NODE, .name = op.node, .node = op.node};
    if (record->kind == MIGRATION_NODE) {
        err = consul_ops_decode_node(&ops, body, "nodemeta", &node);
        if (err == ERR_OK) {
            err = consul_ops_set_node(&ops, op, &node);
        }
    } else if (record->kind == MIGRATION_SERVICE) {
        item->thing = RESTORE_SERVICE;
        item->name = json_member_text(record->object, "ID");
        err = consul_ops_decode_service(&ops, body, &registration);
        if (err == ERR_OK) {
            err = consul_ops_set_service(&ops, op, &registration);
        }
    } else {
        item->thing = RESTORE_CHECK;
        item->name = json_member_text(record->object, "CheckID");
        err = consul_ops_decode_check(&ops, body, &check, &unused);
        if (err == ERR_OK) {
            err = consul_ops_set_check(&ops, op, &check);
        }
    }
    if (err == ERR_OK && op.node.len > EXTERNAL_NODE_NAME_MAX) {
        err = ERR_TOO_LARGE;
    }
    if (err == ERR_OK) {
        err = buf_append(&self->body, buf_bytes(&ops.body));
    }
    *why = ops.note;
    consul_ops_done(&ops);
    json_decref(body);
    return err;
}

static enum err encode_acl_item(struct migration_items *self,
                                const struct migration_snapshot_record *record,
                                struct restore_item *item, struct err_note *why)
{
    bool is_token = record->kind == MIGRATION_TOKEN;
    enum access_object_kind kind = is_token                           ? ACCESS_TOKEN
                                   : record->kind == MIGRATION_POLICY ? ACCESS_POLICY
                                                                      : ACCESS_ROLE;
    const char *obstacle = NULL;
    json_t *picked = migration_copy_migrated_fields(record->kind, record->object);
    json_t *body = migration_convert_acl_object(record->kind, picked, self->datacenter, &obstacle);
    (void)json_object_set(body, "CreateTime", json_object_get(record->object, "CreateTime"));
    item->thing = RESTORE_ACCESS;
    item->name = json_member_text(record->object, is_token ? "AccessorID" : "Name");
    enum err err = obstacle != NULL
                       ? err_note_set(why, ERR_BAD_INPUT, "%s", obstacle)
                       : consul_acl_encode_restore(body, kind, &self->arena, &self->body, why);
    json_decref(picked);
    json_decref(body);
    return err;
}

static enum err encode_item(struct migration_items *self,
                            const struct migration_snapshot_record *record,
                            struct restore_item *item, struct err_note *why)
{
    *item = (struct restore_item){.name = json_member_text(record->object, "ID")};
    switch ((int)record->kind) {
    case MIGRATION_KEY:
        *item = (struct restore_item){.thing = RESTORE_KEY, .name = record->key};
        return record->key.len > KV_KEY_MAX || record->of_key.value.len > KV_VALUE_MAX ||
                       record->of_key.session.len > KV_SESSION_MAX
                   ? err_note_set(why, ERR_TOO_LARGE,
                                  "the key exceeds %d bytes or the value exceeds %d bytes",
                                  KV_KEY_MAX, KV_VALUE_MAX)
                   : kv_record_encode(&record->of_key, &self->body);
    case MIGRATION_SESSION:
        item->thing = RESTORE_SESSION;
        item->node = json_member_text(record->object, "Node");
        return consul_session_encode_restore(record->object, &self->body, why);
    case MIGRATION_QUERY:
        item->thing = RESTORE_QUERY;
        return consul_query_encode_restore(record->object, &self->body, why);
    case MIGRATION_METHOD:
        item->thing = RESTORE_ACCESS;
        item->name = json_member_text(record->object, "Name");
        return consul_method_encode_restore(record->object, &self->body, why);
    case MIGRATION_BINDING:
        item->thing = RESTORE_ACCESS;
        return consul_binding_encode_restore(record->object, &self->body, why);
    default:
        return record->kind < MIGRATION_POLICY ? encode_catalog_item(self, record, item, why)
                                               : encode_acl_item(self, record, item, why);
    }
}

/* Estimates the cost of restoring a record, in units of one key. A node or a node check costs more,
 * because it updates every service already on that node. */
static uint64_t estimate_restore_cost(struct migration_items *self,
                                      const struct migration_snapshot_record *record,
                                      struct bytes node)
{
    uint32_t hash = 0;
    if (record->kind < MIGRATION_NODE || record->kind > MIGRATION_CHECK) {
        return 1;
    }
    for (size_t i = 0; i < node.len; i++) {
        hash = (hash * 31 + (node.data[i] | 0x20U)) % ITEMS_NODE_BUCKETS; /* case-insensitive */
    }
    self->services_on[hash] += record->kind == MIGRATION_SERVICE ? 1 : 0;
    bool touches_all =
        record->kind == MIGRATION_NODE || (record->kind == MIGRATION_CHECK &&
                                           json_member_str(record->object, "ServiceID")[0] == '\0');
    return ITEMS_CATALOG_WEIGHT + (touches_all ? self->services_on[hash] : 0);
}

/* Adds a RESTORE_NEEDED item for a role or a restricting policy, so that the restore can drop
 * linked tokens if that object is not restored. Only the state machine knows whether it is
 * restored, and tokens precede it in a snapshot. */
static enum err add_acl_dependency_item(struct migration_items *self,
                                        const struct migration_snapshot_record *record)
{
    struct access_id id;
    uint8_t body[1 + ACCESS_ID_BYTES] = {record->kind == MIGRATION_ROLE ? ACCESS_ROLE
                                                                        : ACCESS_POLICY};
    bool is_needed =
        record->kind == MIGRATION_ROLE ||
        (record->kind == MIGRATION_POLICY && migration_policy_has_nonwrite_rule(record->object));
    if (!is_needed || !access_id_parse(json_member_text(record->object, "ID"), &id)) {
        return ERR_OK;
    }
    memcpy(body + 1, id.bytes, sizeof(id.bytes));
    const struct restore_item item = {.thing = RESTORE_NEEDED,
                                      .body = bytes_of(body, sizeof(body))};
    return restore_item_add(&item, self->list);
}

static enum err convert_record_to_restore_item(struct migration_record_sink *sink,
                                               const struct migration_snapshot_record *record,
                                               struct err_note *note)
{
    struct migration_items *self = CONTAINER_OF(sink, struct migration_items, sink);
    struct restore_item item;
    struct err_note why = {{0}};
    size_t before = self->list->len;
    buf_clear(&self->body);
    arena_reset(&self->arena);
    enum err refusal = encode_item(self, record, &item, &why);
    if (refusal == ERR_OK && item.thing == RESTORE_ACCESS) {
        refusal = access_fit_command_to_feature_level(&self->body, self->level, &why);
    }
    item.body = buf_bytes(&self->body);
    enum err err = refusal == ERR_OK ? restore_item_add(&item, self->list) : ERR_OK;
    if (err == ERR_OK) {
        err = add_acl_dependency_item(self, record);
    }
    if (refusal != ERR_OK) {
        self->report->left_out(self->report, restore_thing_name(item.thing), item.name,
                               bytes_of_str(why.text[0] != '\0' ? why.text : err_text(refusal)));
    }
    self->bytes += self->list->len - before;
    self->weight += estimate_restore_cost(self, record, item.node);
    if (err != ERR_OK || self->weight > RESTORE_ITEMS_MAX ||
        self->bytes > RESTORE_ITEMS_BYTES_MAX) {
        return err_note_set(note, ERR_TOO_LARGE,
                            "the Consul state exceeds the restore limit of %d keys, or %d nodes, "
                            "services and checks",
                            RESTORE_ITEMS_MAX, RESTORE_ITEMS_MAX / ITEMS_CATALOG_WEIGHT);
    }
    return ERR_OK;
}

struct migration_items *migration_items_new(const char *datacenter, const struct access_id *caller,
                                            uint32_t level, struct migration_report *report)
{
    struct migration_items *self = mem_alloc(sizeof(*self));
    self->sink.take = convert_record_to_restore_item;
    self->report = report;
    self->level = level;
    self->datacenter = mem_strdup(datacenter);
    self->caller = caller != NULL ? *caller : ACCESS_ANONYMOUS;
    self->caller_pending = caller != NULL;
    self->reader = migration_reader_new(&self->sink);
    arena_init(&self->arena, ITEMS_ARENA_CHUNK, RESTORE_ITEM_MAX);
    buf_init(&self->body, RESTORE_ITEM_MAX / 2);
    return self;
}

enum err migration_items_feed(struct migration_items *items, struct bytes piece, struct buf *list,
                              struct err_note *note)
{
    const struct restore_item caller = {.thing = RESTORE_CALLER,
                                        .body = bytes_of(items->caller.bytes, ACCESS_ID_BYTES)};
    enum err err = items->caller_pending ? restore_item_add(&caller, list) : ERR_OK;
    items->caller_pending = false;
    items->list = list;
    TRY(err);
    return piece.len > 0 ? migration_reader_feed(items->reader, piece, note)
                         : migration_reader_end(items->reader, items->report, note);
}

void migration_items_free(struct migration_items *items)
{
    migration_reader_free(items->reader);
    arena_done(&items->arena);
    buf_done(&items->body);
    mem_free(items->datacenter);
    mem_free(items);
}
