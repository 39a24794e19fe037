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

static void render_time_if_set(struct json_out *out, const char *key, clk_ms time_ms)
{
    char time[25];
    if (time_ms > 0) {
        text_utc(time_ms, time);
        json_out_field_str(out, key, time);
    }
}

/* An error may name the off-site repository, which a project's token does not see. */
static void render_archive(const struct api_fleet_render_params *page,
                           const struct fleet_backup_result *archived)
{
    struct json_out *out = page->out;
    json_out_field_object(out, "archive");
    render_time_and_id(out, archived);
    render_time_if_set(out, "first", archived->first_ms);
    render_time_if_set(out, "last", archived->last_ms);
    render_time_if_set(out, "gap_start", archived->gap_start_ms);
    render_time_if_set(out, "gap_end", archived->gap_end_ms);
    json_out_field_u64(out, "position", archived->position);
    json_out_field_u64(out, "node_id", archived->node);
    json_out_field_bytes(out, "detail",
                         archived->detail.len > 0 && page->is_confined
                             ? BYTES_LITERAL("The archive is not current.")
                             : archived->detail);
    json_out_object_end(out);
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
    struct fleet_backup_result archived;
    enum fleet_backup_state state = FLEET_BACKUP_NONE;
    TRY(fleet_backup_result_get(page->txn, FLEET_BACKUP_TAKEN, volume, made_ms, &taken));
    TRY(fleet_backup_result_get(page->txn, FLEET_BACKUP_VERIFIED, volume, made_ms, &verified));
    TRY(fleet_backup_result_get(page->txn, FLEET_BACKUP_ARCHIVED, volume, made_ms, &archived));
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
        /* The cause of a failure may name the off-site repository too. */
        json_out_field_bytes(out, "detail",
                             page->is_confined && !bytes_eq_str(verified.result, "passed")
                                 ? BYTES_LITERAL("flotilla backups verify shows the cause.")
                                 : verified.detail);
        json_out_object_end(out);
    }
    if (archived.time_ms > 0) {
        render_archive(page, &archived);
    }
    json_out_object_end(out);
    return ERR_OK;
}
