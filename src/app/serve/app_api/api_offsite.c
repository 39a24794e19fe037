/* Implements GET /v1/flotilla/offsite: the schedule of off-site backups and its last result. */
#include "api/api_describe.h"
#include "app_api/app_api.h"
#include "backup_scheduler/backup_scheduler.h"
#include "mem/mem.h"
#include "text/text.h"
#include "web/web_owner.h"

static void write_backup_time(struct json_out *out, const char *key, clk_ms time_ms)
{
    char text[25] = "";
    if (time_ms > 0) {
        text_utc(time_ms, text);
    }
    json_out_field_str(out, key, text);
}

static void write_schedule(struct json_out *out, const json_t *schedule)
{
    char location[BACKUP_LOCATION_MAX];
    backup_location_redact(backup_schedule_string_field(schedule, "repository"), location);
    json_out_field_str(out, "repository", location);
    json_out_field_bytes(out, "schedule", backup_schedule_string_field(schedule, "schedule"));
    json_out_field_u64(out, "keep",
                       (uint64_t)json_integer_value(json_object_get(schedule, "keep")));
    json_out_field_bool(out, "logs", json_is_true(json_object_get(schedule, "logs")));
}

static enum err render_offsite_backup_status(struct api_read *read, struct json_out *out,
                                             const struct node_snapshot *snapshot, uint64_t index)
{
    const struct web *web = read->ask.frontend->web;
    const struct app_api *app = api_context(&read->ask);
    struct node_status *status = arena_alloc(read->ask.http->arena, sizeof(*status));
    struct scheduled_backup_status record;
    struct bytes stored;
    struct err_note note = {{0}};
    json_t *schedule = NULL;
    (void)index;
    if (status == NULL) {
        return ERR_FULL;
    }
    TRY(backup_record_get(snapshot->txn, &record, &stored));
    node_status_get(web->edge, status);
    const enum err err = backup_schedule_get(app->secrets, snapshot->txn, &schedule, &note);
    json_out_object(out);
    api_write_hex(out, "cluster_id", status->cluster_id);
    json_out_field_bool(out, "has_secret", node_config(web->node)->secret_file != NULL);
    json_out_field_bool(out, "secret_matches", web_has_cluster_secret(&read->ask));
    json_out_field_bool(out, "scheduled", err != ERR_NOT_FOUND);
    write_schedule(out, schedule);
    json_decref(schedule);
    json_out_field_u64(out, "node_id", record.node);
    write_backup_time(out, "started", record.started_ms);
    write_backup_time(out, "succeeded", record.succeeded_ms);
    write_backup_time(out, "next", record.next_ms);
    json_out_field_bytes(out, "progress", record.progress);
    json_out_field_bytes(out, "error", record.error);
    json_out_object_end(out);
    return ERR_OK;
}

void api_get_offsite_backup_status(const struct web_ask *request)
{
    api_read_render(request, render_offsite_backup_status);
}
