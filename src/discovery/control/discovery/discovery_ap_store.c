/* Applies registry commands to AP instances, and writes system checks.
 *
 * A command has the same meaning in both modes, because the same code applies it:
 *
 *   records --> a temporary registry of just these records --> registry_apply --> records */
#include "ap_store_queue/ap_store_queue.h"
#include "check/check.h"
#include "clk/clk_now.h"
#include "discovery/discovery_priv.h"

enum {
    SCRATCH_GROUP = 1
};

struct ap_command_scratch_registry {
    struct discovery *discovery;
    const struct discovery_command *command;
    struct table_txn txn;
    struct apply apply;
    struct buf record;
    struct buf entry;
    /* the nodes whose instance with the command's id may be affected */
    uint32_t nodes[NODE_ID_MAX + 1];
    size_t count;
};

static struct bytes instance_key(uint32_t node, const struct discovery_command *command,
                                 uint8_t dest[CATALOG_KEY_MAX])
{
    const struct catalog_about record_key = {.kind = CATALOG_RECORD_INSTANCE,
                                             .node = node,
                                             .id = command->id,
                                             .service = command->service};
    return catalog_record_key(&record_key, dest);
}

/* Stores an entry in the temporary registry with the current health of its checks. The entry holds
 * only their initial status. Later results are in separate records, which do not follow the
 * instance when it moves. */
static enum err load_entry_with_health(struct ap_command_scratch_registry *s,
                                       struct registry_instance_with_checks *entry)
{
    struct registry_check check;
    enum err err = registry_entry_encode_instance(&entry->instance, &s->entry);
    while (err == ERR_OK && registry_entry_next_check(entry, &check)) {
        uint8_t key[CATALOG_KEY_MAX];
        struct catalog_check_result verdict;
        const struct catalog_about record_key = catalog_health_record_id(&check);
        const struct soft_record *record = ap_store_get(gossip_ap_store(s->discovery->gossip),
                                                        catalog_record_key(&record_key, key));
        if (record != NULL && catalog_check_result_parse(record->value, &verdict)) {
            check.status = record->lapsed ? REGISTRY_CRITICAL : verdict.status;
            check.output = verdict.output;
        }
        err = registry_entry_append_check(&check, &s->entry);
    }
    TRY(err);
    return registry_entry_store(&s->apply, buf_bytes(&s->entry));
}

/* Loads the instance's AP record on `node` into the temporary registry. Loads nothing if the record
 * is missing or malformed. */
static enum err load_ap_instance(struct ap_command_scratch_registry *s, uint32_t node)
{
    uint8_t key[CATALOG_KEY_MAX];
    struct registry_instance_with_checks entry;
    const struct soft_record *record =
        ap_store_get(gossip_ap_store(s->discovery->gossip), instance_key(node, s->command, key));
    struct bytes held =
        record != NULL ? catalog_instance_record_parse(record->value).entry : bytes_of("", 0);
    bool is_there = registry_entry_decode(held, &entry) == ERR_OK;
    if (is_there || node == s->command->node) {
        s->nodes[s->count++] = node;
    }
    if (!is_there) {
        return ERR_OK;
    }
    if (node == s->command->node && node == entry.instance.node) {
        return registry_entry_store(&s->apply, held);
    }
    /* A Eureka instance may have been given another pseudo node number. */
    entry.instance.node = node;
    return load_entry_with_health(s, &entry);
}

static enum err load_from_cp_store(void *context, struct table_txn *replicated)
{
    struct ap_command_scratch_registry *s = context;
    struct registry_instance loaded;
    const struct discovery_command *command = s->command;
    if (registry_instance_on(&s->txn, command->node, command->id, &loaded) == ERR_OK) {
        return ERR_OK;
    }
    enum err err =
        registry_entry_encode_from_table(replicated, command->node, command->id, &s->entry);
    if (err == ERR_OK) {
        err = registry_entry_store(&s->apply, buf_bytes(&s->entry));
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* Loads the instances with the same id on other nodes, because a registration may move one of them
 * to the command's node. */
static enum err load_instances_with_same_id(void *context, struct table_txn *catalog)
{
    struct ap_command_scratch_registry *s = context;
    uint32_t node = 0;
    enum err err = registry_id_node_after(catalog, s->command->id, node, &node);
    while (err == ERR_OK && node <= NODE_ID_MAX) {
        err = node != s->command->node ? load_ap_instance(s, node) : ERR_OK;
        if (err == ERR_OK) {
            err = registry_id_node_after(catalog, s->command->id, node, &node);
        }
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

static enum err save_instance_to_ap_store(struct ap_command_scratch_registry *s, uint32_t node)
{
    uint8_t buffer[CATALOG_KEY_MAX];
    struct gossip *gossip = s->discovery->gossip;
    struct ap_write_request write = {.key = instance_key(node, s->command, buffer)};
    struct catalog_ap_instance_value held = {.who = s->command->who};
    struct registry_instance_with_checks entry;
    enum err err = registry_entry_encode_from_table(&s->txn, node, s->command->id, &s->entry);
    bool goes = err == ERR_NOT_FOUND;
    if (err == ERR_OK && node != s->command->node) {
        return ERR_OK; /* The instance on that node was not moved, so it is a different instance. */
    }
    if (err == ERR_OK) {
        held.entry = buf_bytes(&s->entry);
        err = registry_entry_decode(held.entry, &entry);
        write.lease_ms = err == ERR_OK ? entry.instance.lease_ms : 0;
    }
    if (err == ERR_OK || goes) {
        err = catalog_instance_record_encode(&held, &s->record);
    }
    if (err != ERR_OK) {
        return err == ERR_FULL ? ERR_TOO_LARGE : err;
    }
    write.value = buf_bytes(&s->record);
    err = ap_store_put(gossip_ap_store(gossip), gossip_read_clocks(gossip), &write);
    return goes ? ap_store_remove(gossip_ap_store(gossip), gossip_read_clocks(gossip), write.key)
                : err;
}

static enum err apply_in_temporary_registry(struct ap_command_scratch_registry *s)
{
    const struct discovery_command *command = s->command;
    enum err err = load_ap_instance(s, command->node);
    if (err == ERR_OK && command->loads_from_cp) {
        err = node_peek(s->discovery->edge, 0, load_from_cp_store, s);
    }
    if (err == ERR_OK && command->kind == REGISTRY_CMD_SERVICE_REGISTER &&
        command->node <= NODE_ID_MAX) {
        err = node_peek(s->discovery->edge, CATALOG_GROUP, load_instances_with_same_id, s);
    }
    s->apply.index++;
    *s->apply.result = (struct apply_result){.err = ERR_OK};
    if (err == ERR_OK) {
        err = registry_apply(&s->apply, command->kind, command->body);
    }
    /* Save a deregistration even if it was rejected: the instance's record may still be in transit
     * to this node. */
    bool is_saved =
        s->apply.result->err == ERR_OK || command->kind == REGISTRY_CMD_SERVICE_DEREGISTER;
    for (size_t i = 0; i < s->count && err == ERR_OK && is_saved; i++) {
        err = save_instance_to_ap_store(s, s->nodes[i]);
    }
    return err;
}

/* Sets or clears the status override of an instance stored in znodes. The znodes belong to their
 * client, so the override is stored separately, as a system check. */
static enum err set_znode_status_override(struct discovery *d,
                                          const struct discovery_command *command)
{
    struct registry_subject subject;
    TRY(registry_subject_of(command->kind, command->body, &subject));
    const struct discovery_system_check system_check = {.node = command->node,
                                                        .id = command->id,
                                                        .name = REGISTRY_SERVICE_MAINTENANCE,
                                                        .status = REGISTRY_CRITICAL,
                                                        .output = subject.maintenance.reason};
    if (!subject.maintenance.enable) {
        discovery_remove_system_check(d->node, &system_check);
        return ERR_OK;
    }
    return discovery_add_system_check(d->node, &system_check);
}

enum err discovery_apply_to_ap_store(struct discovery *d, const struct discovery_command *command,
                                     struct node_result *ret_result)
{
    clk_ms now_ms = clk_meta_ms();
    d->last_index = now_ms > d->last_index ? now_ms : d->last_index + 1;
    *ret_result = (struct node_result){.index = d->last_index};
    if (ap_queue_is_behind(node_ap_queue(d->node))) {
        return ERR_FULL;
    }
    if (command->node == CATALOG_ZOOKEEPER_NODE) {
        return set_znode_status_override(d, command);
    }
    struct table_mem *tables = table_mem_new();
    struct ap_command_scratch_registry s = {.discovery = d, .command = command};
    table_txn_init(&s.txn, table_mem_backend(), tables, SCRATCH_GROUP, false);
    buf_init(&s.record, CATALOG_ENTRY_MAX);
    buf_init(&s.entry, CATALOG_ENTRY_MAX);
    s.apply = (struct apply){.txn = &s.txn,
                             /* used for loading; incremented before the command is applied */
                             .index = d->last_index - 1,
                             .time_ms = now_ms,
                             .principal = command->who,
                             .record = &s.record,
                             .result = &ret_result->verdict};
    enum err err = apply_in_temporary_registry(&s);
    buf_done(&s.record);
    buf_done(&s.entry);
    table_mem_free(tables);
    return err;
}

/* ---- system checks --------------------------------------------------------------------------- */

static struct bytes system_check_key(const struct discovery_system_check *system_check,
                                     uint8_t dest[CATALOG_KEY_MAX])
{
    const struct catalog_about record_key = {.kind = CATALOG_RECORD_REMARK,
                                             .node = system_check->node,
                                             .id = system_check->id,
                                             .name = system_check->name,
                                             .service = system_check->service};
    CHECK(system_check->name.len > 0 && system_check->name.len <= CATALOG_SYSTEM_CHECK_NAME_MAX);
    return catalog_record_key(&record_key, dest);
}

enum err discovery_add_system_check(struct node *node,
                                    const struct discovery_system_check *system_check)
{
    uint8_t key[CATALOG_KEY_MAX];
    uint8_t value[CATALOG_CHECK_RESULT_MAX];
    struct discovery *d = node_discovery(node);
    if (d == NULL) {
        return ERR_STOPPING;
    }
    const struct catalog_check_result verdict = {system_check->status, system_check->output};
    const struct ap_write_request write = {system_check_key(system_check, key),
                                           catalog_check_result_encode(&verdict, value),
                                           system_check->lease_ms};
    return discovery_put_or_renew_record(d, &write);
}

void discovery_remove_system_check(struct node *node,
                                   const struct discovery_system_check *system_check)
{
    uint8_t key[CATALOG_KEY_MAX];
    struct discovery *d = node_discovery(node);
    if (d != NULL) {
        enum err err = ap_store_remove(gossip_ap_store(d->gossip), gossip_read_clocks(d->gossip),
                                       system_check_key(system_check, key));
        CHECK(err != ERR_TOO_LARGE);
    }
}

/* ---- deployed processes ---------------------------------------------------------------------- */

enum err discovery_publish_process(struct node *node, uint16_t port, struct bytes value)
{
    uint8_t key[CATALOG_KEY_MAX];
    struct discovery *d = node_discovery(node);
    const struct ap_write_request write = {catalog_process_key(node_config(node)->id, port, key),
                                           value, CATALOG_PROCESS_LEASE_MS};
    return d != NULL ? discovery_put_or_renew_record(d, &write) : ERR_STOPPING;
}
