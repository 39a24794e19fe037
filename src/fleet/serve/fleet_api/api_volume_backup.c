/* Renders the last backup of a volume, as part of GET /v1/fleet/volumes. */
#include "fleet/fleet_volume_backup.h"
#include "fleet_api/api_fleet.h"
#include "text/text.h"

static void render_time_and_id(struct json_out *out, const struct fleet_backup_result *result)
{
    char time[25];
    text_utc(result->time_ms, time);
    json_out_field_str(out, "time", time);
    json_out_field_bytes(out, "id", result->backup);
}

enum err api_fleet_render_volume_backup(const struct api_fleet_render_params *page,
                                        struct bytes volume, uint32_t home, clk_ms made_ms,
                                        bool is_skipped)
{
    static const char *const STATES[] = {[FLEET_BACKUP_NONE] = "none",
                                         [FLEET_BACKUP_NODE_REMOVED] = "node_removed",
                                         [FLEET_BACKUP_SAME_NODE] = "same_node",
                                         [FLEET_BACKUP_SEPARATE] = "separate"};
    struct json_out *out = page->out;
    struct fleet_backup_result taken;
    struct fleet_backup_result verified;
    enum fleet_backup_state state = FLEET_BACKUP_NONE;
    TRY(fleet_backup_result_get(page->txn, FLEET_BACKUP_TAKEN, volume, made_ms, &taken));
    TRY(fleet_backup_result_get(page->txn, FLEET_BACKUP_VERIFIED, volume, made_ms, &verified));
    TRY(fleet_backup_state_get(page->txn, &taken, home, &state));
    json_out_field_object(out, "backup");
    json_out_field_str(out, "state", is_skipped ? "skipped" : STATES[state]);
    if (taken.time_ms > 0) {
        render_time_and_id(out, &taken);
        json_out_field_bytes(out, "where",
                             taken.node == 0 && page->is_confined
                                 ? BYTES_LITERAL("off-site storage")
                                 : taken.detail);
        json_out_field_u64(out, "node_id", taken.node);
        json_out_field_bool(out, "consistent", taken.is_consistent);
    }
    if (verified.time_ms > 0) {
        json_out_field_object(out, "verification");
        render_time_and_id(out, &verified);
        json_out_field_bytes(out, "result", verified.result);
        json_out_field_bytes(out, "detail", verified.detail);
        json_out_object_end(out);
    }
    json_out_object_end(out);
    return ERR_OK;
}
