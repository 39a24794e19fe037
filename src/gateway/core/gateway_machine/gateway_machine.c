/* Lists the replicated commands (machine_table.h) and the hooks (machine_hooks.h) of the gateway
 * subsystem. */
#include "gateway_machine/gateway_machine.h"

#include "certificate/certificate.h"
#include "machine_hooks/machine_hooks.h"
#include "restore/restore_rows.h"
#include "traffic/traffic.h"

static const struct machine_kind TRAFFIC[] = {
    {TRAFFIC_CMD_CHANGE, 1, "traffic_change", traffic_apply, NULL},
    {TRAFFIC_CMD_ROLLBACK, 1, "traffic_rollback", traffic_apply, NULL},
    {TRAFFIC_CMD_ORDER, 1, "traffic_order", traffic_apply, NULL},
    {TRAFFIC_CMD_AGAIN, 1, "traffic_again", traffic_apply, traffic_apply},
    {CERTIFICATE_CMD_PUT, 3, "certificate_put", certificate_apply, NULL},
    {CERTIFICATE_CMD_TRY, 3, "certificate_try", certificate_apply, NULL},
    {CERTIFICATE_CMD_REMOVE, 3, "certificate_remove", certificate_apply, NULL},
    {CERTIFICATE_CMD_REKEY, 3, "certificate_rekey", certificate_apply, NULL},
    {CERTIFICATE_CMD_AGAIN, 3, "certificate_again", certificate_apply, certificate_apply},
};

static enum err encode_gateway_row_for_restore(struct restore_rows *rows, enum table_id table,
                                               struct bytes key, struct bytes value,
                                               uint16_t *ret_kind)
{
    if (table == TABLE_CERTIFICATES) {
        *ret_kind = CERTIFICATE_CMD_AGAIN;
        return certificate_restore_encode(key, value, &rows->body);
    }
    if (table != TABLE_ROUTES && table != TABLE_POLICIES && table != TABLE_TRAFFIC &&
        table != TABLE_ORDERS) {
        return ERR_OK;
    }
    *ret_kind = TRAFFIC_CMD_AGAIN;
    return traffic_again_encode(table, key, value, &rows->body);
}

static const struct machine_hooks HOOKS = {
    .encode_row = encode_gateway_row_for_restore,
};

const struct machine_subsystem_commands GATEWAY_MACHINE = {
    .families[TRAFFIC_CMD_CHANGE >> 8] = {TRAFFIC, COUNT_OF(TRAFFIC)},
    .hooks = &HOOKS,
};
