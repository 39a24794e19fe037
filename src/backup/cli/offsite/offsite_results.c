/* Records the results of backups and verifications in the cluster, and on the twins of a part. */
#include "offsite/offsite.h"

#include "fleet_cli/fleet_cli.h"
#include "json_in/json_member.h"

/* A cluster below feature level 5 has no records, which is no error. */
void offsite_put_record(struct offsite_command_context *o, const char *kind, const char *volume,
                        json_t *result)
{
    struct http_reply reply = {.status = 0};
    struct err_note note = {{0}};
    const char *target = offsite_sprintf(o, OFFSITE_STATUS "/%s/%s", kind, volume);
    const struct bytes body = offsite_json_text(o, offsite_keep_json_until_exit(o, result));
    const enum err err =
        client_try(o->client, HTTP1_METHOD_PUT, bytes_of_str(target), body, &reply, &note);
    if (reply.status != 200 && reply.status != 404 && reply.status != 501) {
        (void)client_fail(o->client, CLIENT_OK,
                          "warning: the cluster has not recorded the %s of volume %s", kind,
                          volume);
    }
    if (err == ERR_OK) {
        http_reply_done(&reply);
    }
}

void offsite_record_backup(struct offsite_command_context *o, const json_t *index, const char *id)
{
    json_t *parts = json_object_get(index, "volumes");
    for (void *at = json_object_iter(parts); at != NULL; at = json_object_iter_next(parts, at)) {
        const json_t *part = json_object_iter_value(at);
        if (cli_fleet_time_field(part, "time") < cli_fleet_time_field(index, "time")) {
            continue; /* the part is that of an earlier backup */
        }
        offsite_put_record(
            o, "backup", json_object_iter_key(at),
            json_pack("{s:s,s:s,s:s,s:I,s:b,s:b}", "time", client_text(part, "time"), "id", id,
                      "where", offsite_recorded_place(o), "node_id",
                      (json_int_t)client_number(o->repository, "node_id"), "consistent",
                      !json_is_false(json_object_get(part, "consistent")), "short_of_space",
                      json_member_is_true(o->repository, "is_short_of_space")));
    }
}

void offsite_record_verification(struct offsite_command_context *o, const char *volume,
                                 const char *time, const char *id, const char *result,
                                 const char *detail)
{
    offsite_put_record(o, "verification", volume,
                       json_pack("{s:s,s:s,s:s,s:o*}", "time", time, "id", id, "result", result,
                                 "detail", json_string(detail)));
}

struct failed_part {
    const char *volume;
    const char *run;
};

static int mark_twin_as_failed(struct offsite_command_context *o, void *context)
{
    const struct failed_part *failed = context;
    json_t *backups = NULL;
    json_t *index = NULL;
    CLIENT_TRY(offsite_is_cluster_location(o)
                   ? offsite_list_snapshots_by_tag(o, OFFSITE_TAG, &backups)
                   : CLIENT_OK);
    JSON_IN_FOREACH (backup, backups) {
        const char *id = client_text(backup, "short_id");
        if (strcmp(offsite_tag_value(backup, OFFSITE_RUN_TAG), failed->run) != 0 ||
            offsite_mark_of(backup, failed->volume) != NULL) {
            continue;
        }
        CLIENT_TRY(offsite_read_backup_index(o, id, &index));
        if (cli_fleet_field_is(json_object_get(json_object_get(index, "volumes"), failed->volume),
                               "run", failed->run)) {
            CLIENT_TRY(offsite_mark_verified(o, id, index, failed->volume, false));
        }
    }
    return CLIENT_OK;
}

void offsite_mark_twins_as_failed(struct offsite_command_context *o, const json_t *index,
                                  const char *volume)
{
    struct failed_part failed = {
        volume, client_text(json_object_get(json_object_get(index, "volumes"), volume), "run")};
    if (failed.run[0] != '\0') {
        (void)offsite_for_each_repository(o, mark_twin_as_failed, &failed);
    }
}
