/* Lists the replicated commands (machine_table.h) and the hooks (machine_hooks.h) of the discovery
 * subsystem. */
#include "discovery_machine/discovery_machine.h"

#include "coordinate/coordinate.h"
#include "external_node/external_node.h"
#include "level/level.h"
#include "lock/lock.h"
#include "machine_hooks/machine_hooks.h"
#include "prepared_query/prepared_query.h"
#include "registry/registry.h"
#include "registry/registry_bridge.h"
#include "restore/restore_rows.h"

static const struct machine_kind REGISTRY[] = {
    {REGISTRY_CMD_SERVICE_REGISTER, 1, "service_register", external_node_apply_registry_cmd,
     registry_apply},
    {REGISTRY_CMD_SERVICE_DEREGISTER, 1, "service_deregister", external_node_apply_registry_cmd,
     NULL},
    {REGISTRY_CMD_CHECK_REGISTER, 1, "check_register", external_node_apply_registry_cmd,
     registry_apply},
    {REGISTRY_CMD_CHECK_DEREGISTER, 1, "check_deregister", external_node_apply_registry_cmd, NULL},
    {REGISTRY_CMD_CHECK_UPDATE, 1, "check_update", external_node_apply_registry_cmd, NULL},
    {REGISTRY_CMD_MAINTENANCE, 1, "maintenance", external_node_apply_registry_cmd, NULL},
    {REGISTRY_CMD_CHECKS_REASSIGN, 1, "checks_reassign", external_node_apply_registry_cmd, NULL},
    {REGISTRY_CMD_REAP, 1, "service_reap", external_node_apply_registry_cmd, NULL},
    {REGISTRY_CMD_MODE, 2, "service_mode", external_node_apply_registry_cmd, registry_apply},
};

static const struct machine_kind LOCKS[] = {
    {LOCK_CMD_CREATE, 2, "lock_create", lock_apply, NULL},
    {LOCK_CMD_END, 2, "lock_end", lock_apply, NULL},
    {LOCK_CMD_KEEP, 2, "lock_keep", lock_apply, NULL},
    {LOCK_CMD_ACQUIRE, 2, "lock_acquire", lock_apply, NULL},
    {LOCK_CMD_RELEASE, 2, "lock_release", lock_apply, NULL},
    {LOCK_CMD_AGAIN, 2, "lock_again", lock_apply, lock_apply},
};

static const struct machine_kind NODES[] = {
    {EXTERNAL_NODE_CMD_AGAIN, 2, "outside_again", external_node_apply_restore,
     external_node_apply_restore},
};

static const struct machine_kind QUERIES[] = {
    {PREPARED_QUERY_CMD_CREATE, 2, "query_create", lock_apply_prepared_query,
     lock_apply_prepared_query},
    {PREPARED_QUERY_CMD_UPDATE, 2, "query_update", lock_apply_prepared_query, NULL},
    {PREPARED_QUERY_CMD_REMOVE, 2, "query_remove", lock_apply_prepared_query, NULL},
};

static const struct machine_kind COORDINATES[] = {
    {COORDINATE_CMD_PUT, 2, "coordinate_put", coordinate_apply, coordinate_apply},
};

static enum err encode_row_for_restore(struct restore_rows *rows, enum table_id table,
                                       struct bytes key, struct bytes value, uint16_t *ret_kind)
{
    switch ((int)table) {
    case TABLE_INSTANCES:
        *ret_kind = REGISTRY_CMD_SERVICE_REGISTER;
        TRY(registry_instance_again_encode(value, &rows->body));
        if (rows->cluster_level >= LEVEL_FOURTH) {
            registry_bridge_keep_apart(value, rows->body.data);
        }
        return ERR_OK;
    case TABLE_CHECKS:
        *ret_kind = REGISTRY_CMD_CHECK_REGISTER;
        return registry_check_again_encode(key, value, &rows->body);
    case TABLE_MODES:
        *ret_kind = REGISTRY_CMD_MODE;
        return registry_mode_restore_encode(key, value, &rows->body);
    case TABLE_NODES:
        *ret_kind = external_node_number_of_key(key) != 0 ? EXTERNAL_NODE_CMD_AGAIN : 0;
        return buf_append(&rows->body, value);
    case TABLE_LOCKS:
        TRY(lock_restore_encode(key, value, &rows->body));
        *ret_kind = rows->body.len > 0 ? LOCK_CMD_AGAIN : 0;
        return ERR_OK;
    case TABLE_QUERIES:
        TRY(prepared_query_restore_encode(key, value, &rows->body));
        *ret_kind = rows->body.len > 0 ? PREPARED_QUERY_CMD_CREATE : 0;
        return ERR_OK;
    case TABLE_COORDINATES:
        TRY(coordinate_restore_encode(key, value, &rows->body));
        *ret_kind = rows->body.len > 0 ? COORDINATE_CMD_PUT : 0;
        return ERR_OK;
    default:
        return ERR_OK;
    }
}

static enum err stop_at_first_check(void *context, const struct registry_check *check)
{
    (void)check;
    *(bool *)context = true;
    return ERR_FULL; /* stops the iteration: one check is enough */
}

static bool node_owns_checks(struct table_txn *txn, uint32_t node)
{
    bool any = false;
    enum err err = registry_owner_checks(txn, node, stop_at_first_check, &any);
    return any || (err != ERR_OK && err != ERR_FULL);
}

static enum err encode_check_reassignment(uint32_t from, uint32_t to, struct buf *body,
                                          uint16_t *ret_kind)
{
    *ret_kind = REGISTRY_CMD_CHECKS_REASSIGN;
    return registry_reassign_encode(&(struct registry_reassign){.from = from, .to = to}, body);
}

static const struct machine_hooks HOOKS = {
    .gc[1] = {lock_has_pending_cleanup, lock_collect_garbage},
    .encode_row = encode_row_for_restore,
    .check_owner_after = registry_owner_after,
    .owns_checks = node_owns_checks,
    .encode_reassign = encode_check_reassignment,
};

const struct machine_subsystem_commands DISCOVERY_MACHINE = {
    .families[REGISTRY_CMD_SERVICE_REGISTER >> 8] = {REGISTRY, COUNT_OF(REGISTRY)},
    .families[LOCK_CMD_CREATE >> 8] = {LOCKS, COUNT_OF(LOCKS)},
    .families[EXTERNAL_NODE_CMD_AGAIN >> 8] = {NODES, COUNT_OF(NODES)},
    .families[PREPARED_QUERY_CMD_CREATE >> 8] = {QUERIES, COUNT_OF(QUERIES)},
    .families[COORDINATE_CMD_PUT >> 8] = {COORDINATES, COUNT_OF(COORDINATES)},
    .hooks = &HOOKS,
};
