/* Implements the API of backups.
 *
 *   GET /v1/flotilla/offsite                       the schedule and its last result
 *   PUT /v1/flotilla/offsite/backup/VOLUME         records a volume's backup
 *   PUT /v1/flotilla/offsite/verification/VOLUME   records the verification of one
 *   PUT /v1/flotilla/offsite/archive/VOLUME        records the state of a volume's WAL archive */
#include "api/api_describe.h"
#include "app_api/app_api.h"
#include "backup_scheduler/backup_scheduler.h"
#include "fleet/fleet_volume_backup.h"
#include "json_in/json_member.h"
#include "level/level.h"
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
    backup_location_redact(json_member_text(schedule, "repository"), location);
    json_out_field_str(out, "repository", location);
    json_out_field_bytes(out, "schedule", json_member_text(schedule, "schedule"));
    json_out_field_u64(out, "keep",
                       (uint64_t)json_integer_value(json_object_get(schedule, "keep")));
    json_out_field_bool(out, "logs", json_member_is_true(schedule, "logs"));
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
    json_out_field_bool(out, "was_scheduled", record.configured_ms != 0);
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

static void propose_result(const struct web_ask *request, enum fleet_backup_result_kind kind,
                           struct bytes volume, const json_t *body)
{
    struct fleet_backup_result result = {
        .node = (uint32_t)json_integer_value(json_object_get(body, "node_id")),
        .is_consistent = json_member_is_true(body, "consistent"),
        .is_short_of_space = json_member_is_true(body, "short_of_space"),
        .backup = json_member_text(body, "id"),
        .result = json_member_text(body, "result"),
        .detail = json_member_text(body, kind == FLEET_BACKUP_TAKEN ? "where" : "detail")};
    struct buf command;
    result.first_ms = (clk_ms)json_integer_value(json_object_get(body, "first_ms"));
    result.last_ms = (clk_ms)json_integer_value(json_object_get(body, "last_ms"));
    result.position = (uint64_t)json_integer_value(json_object_get(body, "position"));
    result.gap_start_ms = (clk_ms)json_integer_value(json_object_get(body, "gap_start_ms"));
    result.gap_end_ms = (clk_ms)json_integer_value(json_object_get(body, "gap_end_ms"));
    if (text_parse_utc(json_member_text(body, "time"), &result.time_ms) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "expected a JSON object with the field \"time\" in RFC 3339 format");
        return;
    }
    buf_init(&command, FLEET_BACKUP_COMMAND_MAX);
    const enum err err = fleet_backup_result_encode(kind, volume, &result, &command);
    web_propose(request, SETTING_CMD_PUT, err, &command);
    buf_done(&command);
}

void api_put_volume_backup_result(const struct web_ask *request)
{
    const size_t slash = bytes_find(request->rest, '/');
    const struct bytes kind = bytes_of(request->rest.data, slash);
    const enum fleet_backup_result_kind result = bytes_eq_str(kind, "backup") ? FLEET_BACKUP_TAKEN
                                                 : bytes_eq_str(kind, "archive")
                                                     ? FLEET_BACKUP_ARCHIVED
                                                     : FLEET_BACKUP_VERIFIED;
    struct err_note note = {{0}};
    json_t *body = NULL;
    if (slash + 1 >= request->rest.len ||
        (result == FLEET_BACKUP_VERIFIED && !bytes_eq_str(kind, "verification"))) {
        web_refuse_path(request->frontend, request->http);
    } else if (node_level(request->frontend->web->node) < LEVEL_FIFTH) {
        web_refuse(request->frontend, request->http, ERR_UNSUPPORTED, WEB_NOT_YET);
    } else if (json_in_parse(request->http->body, 2, &body, &note) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "%s", note.text);
    } else {
        propose_result(request, result, bytes_from(request->rest, slash + 1), body);
    }
    json_decref(body);
}
