/* Implements `flotilla offsite backup`.
 *
 * Invariants:
 *   1. The index names a part only if the command that produced it has succeeded.
 *   2. A volume that fails costs only that volume: the backup is stored with the volume's previous
 *      part, and the command fails.
 *   3. An incomplete backup displaces no complete one (retention.h). */
#include "offsite/offsite.h"

#include "archive_backup/archive_backup.h"
#include "file/file.h"
#include "fleet_cli/cli_volume.h"
#include "json_in/json_member.h"
#include "loop/loop.h"
#include "manifest/manifest.h"
#include "secret/secret.h"
#include "shutdown_evidence/shutdown_evidence.h"
#include "state_backup/cli_backup.h"
#include "token_cache/token_cache.h"
#include "tunnel_client/tunnel_client.h"
#include "volume/volume_live.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#define DEFAULT_SECRET "/etc/flotilla/secret"
/* Queries from 1970 to 2200 that select nothing. The log store also has the traces. */
#define NO_SERIES         "?match[]=%7Bflotilla_backup%3D%22none%22%7D&start=1&end=7258118400"
#define ALL_LOGS_QUERY    "/loki/api/v1/series" NO_SERIES
#define ALL_METRICS_QUERY "/prometheus/api/v1/series" NO_SERIES

enum {
    STATE_TIMEOUT_S = 24 * 3600
};

struct backup_run {
    struct offsite_command_context *o;
    const char *stage;       /* the directory that becomes the main snapshot */
    const char *secret_file; /* in `stage`; NULL if the cluster has no secret */
    json_t *index;
    json_t *previous; /* the index of the previous backup; NULL until it is needed */
    struct secret_ring ring;
    const char *failed; /* the names of the parts that have failed, each after ", " */
    const char *holds;  /* tags for the main snapshot, each after a comma */
};

/* ---- the cluster secret ---------------------------------------------------------------------- */

/* Copies the secret into the backup, because the state's secrets are encrypted with it. */
static int add_cluster_secret(struct backup_run *run)
{
    struct offsite_command_context *o = run->o;
    const char *given = o->options->cluster_secret;
    const char *path = given != NULL ? given : DEFAULT_SECRET;
    struct err_note note = {{0}};
    json_t *status = NULL;
    struct buf text;
    CLIENT_TRY(offsite_api_get_json(o, OFFSITE_STATUS, &status));
    o->cluster_id = client_text(status, "cluster_id");
    if (!json_member_is_true(status, "has_secret")) {
        return CLIENT_OK;
    }
    run->secret_file = offsite_sprintf(o, "%s/secret", run->stage);
    buf_init(&text, SECRET_FILE_BYTES_MAX);
    const bool is_read = file_read(path, &text, &note) == ERR_OK &&
                         secret_ring_parse(buf_bytes(&text), &run->ring, &note) == ERR_OK;
    const int code =
        is_read ? offsite_create_private_file(o, run->secret_file, buf_bytes(&text)) : CLIENT_OK;
    buf_done(&text);
    CLIENT_TRY(code);
    if (is_read) {
        CLIENT_TRY(client_secret_file(o->client, run->secret_file));
        CLIENT_TRY(offsite_api_get_json(o, OFFSITE_STATUS, &status));
    }
    if (!json_member_is_true(status, "secret_matches")) {
        (void)client_fail(o->client, CLIENT_FAILED, "%s: %s", path,
                          is_read ? "this is not the secret of the cluster" : note.text);
        return client_next(
            CLIENT_FAILED,
            "a complete backup includes the cluster secret: specify "
            "its file with --secret-file, run this on a node, or use flotilla backups schedule");
    }
    return CLIENT_OK;
}

/* ---- volumes --------------------------------------------------------------------------------- */

/* Stores the producer's output as the dump `part`, or prints that output if `part` is NULL. */
static int run_and_store_or_print_output(struct offsite_command_context *o, const char *label,
                                         struct offsite_child_process_spec producer, json_t *part)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return client_fail(o->client, CLIENT_FAILED, "%s: %s", label, strerrordesc_np(errno));
    }
    producer.output = ends[1];
    const pid_t pid = offsite_spawn_child(o, &producer);
    (void)close(ends[1]);
    uint64_t bytes = 0;
    const bool is_copied =
        part != NULL ? offsite_store_dump(o, label, ends[0], part) == CLIENT_OK
                     : offsite_copy_fd_with_progress(o, label, ends[0], STDOUT_FILENO, &bytes);
    if (!is_copied && pid > 0) {
        (void)kill(pid, SIGKILL); /* it may hang */
    }
    (void)close(ends[0]);
    return offsite_wait_for_child(pid) == CLIENT_OK && is_copied ? CLIENT_OK : CLIENT_FAILED;
}

/* Runs the `backup.prepare` command of a running service, and notes its `backup.dump` command in
 * `part`. Clears `*is_consistent` if the service has neither for this volume. */
static int run_service_backup_prepare_hook(struct offsite_command_context *o, const char *volume,
                                           const char *service, json_t *part, bool *is_consistent)
{
    json_t *release = NULL;
    CLIENT_TRY(offsite_current_release(o, service, &release));
    const json_t *file = json_object_get(release, "file");
    json_t *commands = json_object_get(file, "backup");
    const char *prepare = client_text(commands, "prepare");
    const bool has_dump = client_text(commands, "dump")[0] != '\0' &&
                          offsite_is_first_volume_of_service(file, volume);
    if ((has_dump || prepare[0] != '\0') && o->partial != NULL &&
        json_object_get(o->partial->services, service) == NULL) {
        return client_fail(o->client, CLIENT_FAILED,
                           "Permission denied: a backup of volume %s runs a command in the service "
                           "%s, which the token does not control",
                           volume, service);
    }
    if (has_dump) {
        (void)json_object_update(part, commands);
        (void)json_object_set_new(part, "service", json_string(service));
    }
    *is_consistent = *is_consistent && prepare[0] != '\0';
    if (prepare[0] == '\0') {
        return CLIENT_OK;
    }
    const char *label = offsite_sprintf(o, "backup.prepare of %s", service);
    return run_and_store_or_print_output(
               o, label, offsite_service_command_spec(o, service, prepare, OFFSITE_NO_STAGES),
               NULL) == CLIENT_OK
               ? CLIENT_OK
               : client_fail(o->client, CLIENT_FAILED, "%s has failed", label);
}

static int store_dump(struct offsite_command_context *o, const char *label, json_t *part)
{
    const char *service = client_text(part, "service");
    const int code = run_and_store_or_print_output(
        o, label,
        offsite_service_command_spec(o, service, client_text(part, "dump"), OFFSITE_ALL_STAGES),
        part);
    return code == CLIENT_OK
               ? CLIENT_OK
               : client_fail(o->client, CLIENT_FAILED,
                             "backup.dump of %s has failed, or its output was empty or not stored",
                             service);
}

/* Returns the request for the files beside the dump `part`, or NULL if the dump covers them all. */
static const char *request_for_other_files(struct offsite_command_context *o, const json_t *part)
{
    const json_t *covers = json_object_get(part, "covers");
    const char *request = offsite_sprintf(o, "%c", VOLUME_LIVE_COVERS);
    JSON_IN_FOREACH (path, covers) {
        if (strcmp(json_string_value(path), ".") == 0) {
            return NULL;
        }
        request = offsite_sprintf(o, "%s%s\n", request, json_string_value(path));
    }
    return json_array_size(covers) > 0
               ? request
               : offsite_sprintf(o, "%c%s", VOLUME_LIVE_DUMP, client_text(part, "dump"));
}

/* The files are stored after the dump, so that they include every upload that the dump names. */
static int store_dump_and_files(struct offsite_command_context *o, const char *label,
                                const json_t *volume, json_t *part, bool is_prepared)
{
    const char *request = request_for_other_files(o, part);
    json_t *files = offsite_keep_json_until_exit(o, json_object());
    CLIENT_TRY(store_dump(o, label, part));
    if (request != NULL) {
        CLIENT_TRY(offsite_store_files(o, label, volume, request, files));
        (void)json_object_set(part, "files", files);
    }
    const json_t *unsafe = json_object_get(files, "unsafe");
    const bool is_exact = request != NULL && request[0] == VOLUME_LIVE_COVERS && unsafe != NULL;
    (void)json_object_set_new(files, "before_load", json_boolean(is_exact));
    /* Without backup.covers, the dump presumably is of one of the databases. */
    (void)json_object_set_new(
        part, "consistent",
        json_boolean(is_prepared || json_array_size(unsafe) <= (is_exact ? 0 : 1)));
    return CLIENT_OK;
}

/* True if a service of the volume should run. Jobs, and services that have scaled to zero, end
 * without a fault. */
static bool is_any_service_wanted(struct offsite_command_context *o, const json_t *services)
{
    JSON_IN_FOREACH (user, services) {
        const char *target =
            offsite_sprintf(o, CLI_FLEET_SERVICES "/%s", client_text(user, "name"));
        json_t *service = NULL;
        if (json_member_is_true(user, "enabled") &&
            (offsite_api_get_json(o, target, &service) != CLIENT_OK ||
             (!cli_fleet_field_is(service, "kind", "job") &&
              client_number(service, "count") > 0))) {
            return true;
        }
    }
    return false;
}

/* Judges the files `part` of a volume on which no service runs. */
static bool has_database_crashed(struct offsite_command_context *o, const json_t *services,
                                 const json_t *part)
{
    const json_t *databases = json_object_get(part, "unsafe");
    bool lacks_evidence = false;
    JSON_IN_FOREACH (database, databases) {
        lacks_evidence |= !shutdown_evidence_exists(bytes_of_str(client_text(database, "system")));
    }
    return (json_array_size(databases) > 0 && json_member_is_true(part, "open")) ||
           (lacks_evidence && is_any_service_wanted(o, services));
}

static int store_volume(struct offsite_command_context *o, const json_t *volume, json_t *part)
{
    const char *name = client_text(volume, "name");
    const char *label = offsite_sprintf(o, "volume %s", name);
    const json_t *services = json_object_get(volume, "services");
    bool is_consistent = true;
    bool is_idle = true;
    /* The volume's contents are about to be replaced, so they must not displace older backups. */
    if (cli_fleet_field_is(volume, "state", "copying")) {
        return client_fail(
            o->client, CLIENT_FAILED,
            "%s: its restore or move has not finished; repeat that, or start its service", label);
    }
    if (!cli_fleet_field_is(volume, "state", "ready")) {
        return client_fail(o->client, CLIENT_FAILED,
                           "%s: its node %s is unreachable or was removed", label,
                           client_text(volume, "node"));
    }
    JSON_IN_FOREACH (service, services) {
        const char *user = client_text(service, "name");
        if (json_member_is_true(service, "running")) {
            is_idle = false;
            CLIENT_TRY(run_service_backup_prepare_hook(o, name, user, part, &is_consistent));
        }
    }
    if (cli_fleet_field_is_truthy(part, "service")) {
        return store_dump_and_files(o, label, volume, part, is_consistent);
    }
    CLIENT_TRY(
        offsite_store_files(o, label, volume, offsite_sprintf(o, "%c", VOLUME_LIVE_ALL), part));
    if (is_idle && has_database_crashed(o, services, part)) {
        is_consistent = false;
        (void)json_object_set(part, "crashed", json_true());
    }
    /* A node of an older version does not look for databases. */
    const json_t *unsafe = json_object_get(part, "unsafe");
    is_consistent = is_consistent || (unsafe != NULL && json_array_size(unsafe) == 0);
    (void)json_object_set_new(part, "consistent", json_boolean(is_consistent));
    return CLIENT_OK;
}

/* True if the volume belongs to a running member of a replica group, which has a dump for it. */
static bool can_member_dump(struct offsite_command_context *o, const json_t *volume)
{
    const char *member = client_text(volume, "replica_member");
    json_t *release = NULL;
    JSON_IN_FOREACH (service, json_object_get(volume, "services")) {
        if (cli_fleet_field_is(service, "name", member) &&
            json_member_is_true(service, "running") &&
            cli_fleet_field_is(volume, "state", "ready") &&
            offsite_current_release(o, member, &release) == CLIENT_OK) {
            const json_t *file = json_object_get(release, "file");
            return cli_fleet_field_is_truthy(json_object_get(file, "backup"), "dump") &&
                   offsite_is_first_volume_of_service(file, client_text(volume, "name"));
        }
    }
    return false;
}

/* If a member of a replica group cannot take its dump, another member takes it. */
static int store_volume_or_replica(struct offsite_command_context *o, const json_t *listing,
                                   const json_t *volume, json_t *part)
{
    bool has_tried = can_member_dump(o, volume);
    if (has_tried && store_volume(o, volume, part) == CLIENT_OK) {
        return CLIENT_OK;
    }
    JSON_IN_FOREACH (replica, json_object_get(listing, "volumes")) {
        if (!cli_volume_are_replicas(volume, replica) || !can_member_dump(o, replica)) {
            continue;
        }
        has_tried = true;
        offsite_print("volume %s: %s takes the dump in place of %s", client_text(volume, "name"),
                      client_text(replica, "replica_member"),
                      client_text(volume, "replica_member"));
        if (store_volume(o, replica, part) == CLIENT_OK) {
            (void)json_object_set(part, "service", json_object_get(volume, "replica_member"));
            return CLIENT_OK;
        }
    }
    return has_tried ? CLIENT_FAILED : store_volume(o, volume, part);
}

/* Reads the index of this cluster's newest backup, which is empty if there is none. */
static int read_previous_index(struct backup_run *run)
{
    struct offsite_command_context *o = run->o;
    json_t *backups = NULL;
    run->previous = offsite_keep_json_until_exit(o, json_object());
    CLIENT_TRY(offsite_list_snapshots_by_tag(o, OFFSITE_TAG, &backups));
    const json_t *newest = offsite_newest_of_cluster(backups, o->cluster_id);
    return newest != NULL
               ? offsite_read_backup_index(o, client_text(newest, "short_id"), &run->previous)
               : CLIENT_OK;
}

/* Returns the part that the previous backup has of this volume, or NULL. */
static json_t *volume_part_in_previous_backup(struct backup_run *run, const json_t *volume)
{
    if (run->previous == NULL) {
        (void)read_previous_index(run);
    }
    json_t *part =
        json_object_get(json_object_get(run->previous, "volumes"), client_text(volume, "name"));
    return cli_fleet_field_is(part, "made", client_text(volume, "made")) ? part : NULL;
}

static void print_stored_part_size(struct offsite_command_context *o, const char *label,
                                   const json_t *part)
{
    const json_t *files = json_object_get(part, "files");
    offsite_print(
        "%s: stored %s, of which %s is new%s", label,
        offsite_format_size(o, client_number(part, "bytes") + client_number(files, "bytes")),
        offsite_format_size(o, client_number(part, "added") + client_number(files, "added")),
        offsite_consistency_warning(part));
}

static void report_stored_volume(struct backup_run *run, const json_t *volume, json_t *part)
{
    const char *label = offsite_sprintf(run->o, "volume %s", client_text(volume, "name"));
    const json_t *files = offsite_files_of(part);
    print_stored_part_size(run->o, label, part);
    JSON_IN_FOREACH (database, json_object_get(files, "left_out")) {
        offsite_print("%s: the dump replaces the %s database at %s", label,
                      client_text(database, "system"), client_text(database, "path"));
    }
    JSON_IN_FOREACH (database, json_object_get(files, "unsafe")) {
        if (json_is_false(json_object_get(part, "consistent"))) {
            offsite_print("%s: the %s database at %s was copied as it is; %s", label,
                          client_text(database, "system"), client_text(database, "path"),
                          json_member_is_true(part, "crashed")
                              ? "start its service, and take another backup"
                              : "add backup.dump");
        }
    }
    bool may_have_dumps =
        files != part || json_array_size(json_object_get(volume, "services")) == 0;
    JSON_IN_FOREACH (service, json_object_get(volume, "services")) {
        may_have_dumps = may_have_dumps || !json_member_is_true(service, "running");
    }
    if (may_have_dumps) {
        const json_t *previous = volume_part_in_previous_backup(run, volume);
        offsite_note_shrunk_dump(run->o, label, part, previous, client_text(run->previous, "id"),
                                 &run->holds);
    }
}

static void note_anonymous_volume(struct backup_run *run, const json_t *volume, json_t *part)
{
    const char *owner = client_text(volume, "service");
    (void)json_object_set_new(part, "owner", json_string(owner));
    (void)json_object_set(part, "path", json_object_get(volume, "path"));
    (void)json_object_set(part, "host_number", json_object_get(volume, "host_number"));
    /* A service whose instances overlap is used to starting without its data. */
    if (!json_member_is_true(volume, "overlaps") && !offsite_is_empty_archive(part)) {
        (void)json_object_set(json_object_get(run->index, "need_data"), owner, json_true());
    }
}

static bool has_data_to_back_up(const json_t *volume)
{
    if (json_object_get(volume, "path") != NULL) {
        return json_member_is_true(volume, "has_data") && !json_member_is_true(volume, "detached");
    }
    return client_text(volume, "directory")[0] != '\0' ||
           cli_fleet_field_is(volume, "state", "copying");
}

/* `volumes` lists the volumes from before the state was saved. The state may lack newer ones. */
static int back_up_volumes(struct backup_run *run, const json_t *volumes)
{
    struct offsite_command_context *o = run->o;
    JSON_IN_FOREACH (listed, volumes) {
        if (json_object_get(listed, "path") != NULL && !has_data_to_back_up(listed)) {
            continue;
        }
        const char *name = client_text(listed, "name");
        if (o->volume_names != NULL && json_object_get(o->volume_names, name) == NULL) {
            continue;
        }
        json_t *current = NULL;
        CLIENT_TRY(offsite_api_get_json(o, CLI_VOLUMES, &current));
        const json_t *volume = cli_volume_find(current, name);
        if (!has_data_to_back_up(volume)) {
            continue; /* it was deleted, or has never had any data */
        }
        if (cli_fleet_field_is(json_object_get(volume, "backup"), "state", "skipped")) {
            offsite_print("volume %s: left out because of backup.skip or preview", name);
            (void)json_object_set(json_object_get(run->index, "skipped"), name, json_true());
            continue;
        }
        json_t *part = offsite_keep_json_until_exit(
            o,
            json_pack("{s:s,s:s,s:O*}", "node", client_text(volume, "node"), "made",
                      client_text(volume, "made"), "project", json_object_get(volume, "project")));
        if (o->run_ms > 0) {
            (void)json_object_set_new(part, "run",
                                      json_sprintf("%llu", (unsigned long long)o->run_ms));
        }
        if (store_volume_or_replica(o, current, volume, part) == CLIENT_OK) {
            report_stored_volume(run, volume, part);
        } else {
            run->failed = offsite_sprintf(o, "%s, volume %s", run->failed, name);
            part = volume_part_in_previous_backup(run, volume);
        }
        if (json_object_get(volume, "path") != NULL) {
            note_anonymous_volume(run, volume, part);
        }
        (void)json_object_set(json_object_get(run->index, "volumes"), name, part);
    }
    return CLIENT_OK;
}

/* ---- logs, metrics and traces ---------------------------------------------------------------- */

static int store_logs_of_node(struct backup_run *run, const char *label, uint32_t node,
                              json_t *part)
{
    struct tunnel_client *tunnel = NULL;
    char proof[TOKEN_CACHE_PROOF_MAX] = "";
    if (run->ring.count > 0) {
        token_cache_prove(&run->ring.at[0], loop_wall_clock(), proof);
    }
    CLIENT_TRY(
        tunnel_client_open(run->o->client, node, BACKUP_LOGS_TUNNEL, bytes_of_str(proof), &tunnel));
    const int code = offsite_store_stream(run->o, label, tunnel_client_fd(tunnel), NULL, part);
    if (code != CLIENT_OK) {
        tunnel_client_abort(tunnel);
        return code;
    }
    return tunnel_client_finish(tunnel);
}

static bool has_complete_result(const struct client *client, const char *query)
{
    struct http_reply reply;
    struct err_note note = {{0}};
    if (client_try(client, HTTP1_METHOD_GET, bytes_of_str(query), bytes_of(NULL, 0), &reply,
                   &note) != ERR_OK) {
        return false;
    }
    const bool is_complete =
        reply.status == 200 &&
        http_reply_header(&reply, BYTES_LITERAL("X-Flotilla-Partial")).len == 0;
    http_reply_done(&reply);
    return is_complete;
}

/* Returns whether the member is down, and other nodes have copies of all its files. A query over
 * all time is partial otherwise (ADR 0167), also if it selects nothing. The member's state is read
 * again afterwards, because the results prove nothing if the member has taken part in them. */
static bool is_covered_by_replicas(struct offsite_command_context *o, const json_t *member)
{
    json_t *table = NULL;
    return cli_fleet_field_is(member, "state", "unseen") &&
           has_complete_result(o->client, ALL_LOGS_QUERY) &&
           has_complete_result(o->client, ALL_METRICS_QUERY) &&
           offsite_api_get_json(o, OFFSITE_MEMBERS, &table) == CLIENT_OK &&
           cli_fleet_field_is(
               cli_row(json_object_get(table, "members"), "id", client_number(member, "id")),
               "state", "unseen");
}

static void back_up_logs_of_all_nodes(struct backup_run *run, const json_t *members)
{
    JSON_IN_FOREACH (member, members) {
        const char *label = offsite_sprintf(run->o, "logs of %s", client_text(member, "name"));
        if (is_covered_by_replicas(run->o, member)) {
            offsite_print("%s: the node is unreachable, so the copies on other nodes are stored",
                          label);
            continue;
        }
        json_t *part = offsite_keep_json_until_exit(run->o, json_object());
        if (store_logs_of_node(run, label, (uint32_t)client_number(member, "id"), part) ==
            CLIENT_OK) {
            print_stored_part_size(run->o, label, part);
            (void)json_object_set(json_object_get(run->index, "logs"), client_text(member, "name"),
                                  part);
        } else {
            run->failed = offsite_sprintf(run->o, "%s, %s", run->failed, label);
        }
    }
}

/* ---- the main snapshot ----------------------------------------------------------------------- */

static const char *add_part_tags(struct offsite_command_context *o, const char *tags, json_t *parts)
{
    for (void *at = json_object_iter(parts); at != NULL; at = json_object_iter_next(parts, at)) {
        for (const json_t *part = json_object_iter_value(at); part != NULL;
             part = json_object_get(part, "files")) {
            tags = offsite_sprintf(o, "%s,part:%s", tags, client_text(part, "snapshot"));
        }
    }
    return tags;
}

static int store_main_snapshot(struct backup_run *run, const char **ret_id)
{
    struct offsite_command_context *o = run->o;
    const char *tags =
        offsite_sprintf(o, OFFSITE_TAG ",cluster:%s%s%s", o->cluster_id, run->holds,
                        run->failed[0] != '\0' || o->partial != NULL ? ",incomplete" : "");
    if (o->partial != NULL) {
        tags = offsite_sprintf(o, "%s," OFFSITE_PARTIAL_TAG "%s", tags, o->partial->owner);
    }
    tags = add_part_tags(o, tags, json_object_get(run->index, "volumes"));
    tags = add_part_tags(o, tags, json_object_get(run->index, "logs"));
    json_t *volumes = json_object_get(run->index, "volumes");
    for (void *at = json_object_iter(volumes); at != NULL;
         at = json_object_iter_next(volumes, at)) {
        tags = offsite_sprintf(o, "%s," OFFSITE_VOLUME_TAG "%s", tags, json_object_iter_key(at));
    }
    if (o->run_ms > 0) {
        tags =
            offsite_sprintf(o, "%s," OFFSITE_RUN_TAG "%llu", tags, (unsigned long long)o->run_ms);
    }
    json_t *backups = NULL;
    CLIENT_TRY(offsite_list_snapshots_by_tag(o, OFFSITE_TAG, &backups));
    tags = offsite_add_active_holds(o, tags, backups);
    tags = offsite_sprintf(o, "%s," OFFSITE_SEQUENCE_TAG "%llu", tags,
                           (unsigned long long)offsite_sequence_of(json_array_get(backups, 0)) + 1);
    if (run->failed[0] != '\0') {
        (void)json_object_set_new(run->index, "failed", json_string(run->failed + 2));
    }
    if (json_dump_file(run->index, offsite_sprintf(o, "%s/index.json", run->stage), 0) != 0) {
        return cli_backup_unwritten(o->client, run->stage, strerrordesc_np(errno));
    }
    if (o->partial == NULL) {
        offsite_print("Uploading the state, streams, release archives and images");
    }
    return offsite_run_restic_backup(
        o, OFFSITE_ARGS("backup", "--json", "--quiet", "--tag", tags, "."), run->stage,
        o->partial == NULL ? "uploading the state" : NULL, ret_id);
}

static int stage_cluster_state_snapshot(struct backup_run *run)
{
    struct offsite_command_context *o = run->o;
    const struct cli_backup_options options = {.secret_file = run->secret_file, .keep = 1};
    struct client client = *o->client;
    client.timeout_s = STATE_TIMEOUT_S;
    offsite_print("Saving the state, streams, release archives and images");
    const int output = offsite_mute_output();
    const int code =
        cli_backup_to_directory(&client, offsite_sprintf(o, "%s/state", run->stage), &options);
    offsite_unmute_output(output);
    const char *state = offsite_find_state_snapshot_file(o);
    if (state == NULL) {
        return client_fail(o->client, CLIENT_FAILED, "the cluster's state could not be saved");
    }
    /* The command also succeeds if the node denies the archives or cannot send them. */
    if (code != CLIENT_OK || archive_backup_count_missing(state) > 0) {
        run->failed = ", a data group or a release archive";
    }
    return CLIENT_OK;
}

/* The newest backup thus has the newest data of all volumes, also if it is partial. */
static int take_over_previous_parts(struct backup_run *run)
{
    CLIENT_TRY(read_previous_index(run));
    (void)json_object_set(run->index, "partial", json_true());
    (void)json_object_update(json_object_get(run->index, "volumes"),
                             json_object_get(run->previous, "volumes"));
    return CLIENT_OK;
}

/* Returns the address of each reachable member's gateway, by the member's name. */
static json_t *read_gateway_addresses(struct offsite_command_context *o, const json_t *members)
{
    json_t *addresses = offsite_keep_json_until_exit(o, json_object());
    JSON_IN_FOREACH (member, members) {
        const char *target = offsite_sprintf(o, "/v1/flotilla/nodes/%u/v1/flotilla/status",
                                             cli_fleet_uint_field(member, "id"));
        json_t *status = cli_fleet_field_is(member, "state", "alive")
                             ? client_try_get_json(o->client, target)
                             : NULL;
        (void)json_object_set(addresses, client_text(member, "name"),
                              json_object_get(json_object_get(status, "node"), "gateway"));
        json_decref(status);
    }
    return addresses;
}

static void add_result(struct backup_run *run, const char *id)
{
    struct offsite_command_context *o = run->o;
    const char *state = o->partial != NULL       ? "partial"
                        : run->failed[0] != '\0' ? "incomplete"
                                                 : "complete";
    const char *where = offsite_is_cluster_location(o) ? offsite_where(o) : "off-site";
    offsite_put_result(o, "where",
                       json_pack("{ss ss ss}", "id", id, "state", state, "where", where));
}

static int take_backup(struct backup_run *run)
{
    struct offsite_command_context *o = run->o;
    json_t *table = NULL;
    json_t *known = NULL;
    json_t *nodes = NULL;
    const char *id = NULL;
    CLIENT_TRY(add_cluster_secret(run));
    CLIENT_TRY(offsite_api_get_json(o, OFFSITE_MEMBERS, &table));
    CLIENT_TRY(offsite_api_get_json(o, CLI_FLEET_NODES, &nodes));
    json_t *members = json_object_get(table, "members");
    /* Removes only the locks of restic processes that have died. */
    const struct offsite_child_process_spec unlock =
        offsite_restic_child_spec(o, OFFSITE_ARGS("unlock", "--quiet"));
    if (offsite_run_child(o, &unlock) != CLIENT_OK) {
        return client_fail(o->client, CLIENT_FAILED, "restic cannot open the repository");
    }
    CLIENT_TRY(offsite_api_get_json(o, CLI_VOLUMES, &known));
    o->pads_archives = json_object_get(known, CLI_KEPT_VOLUMES) != NULL; /* feature level 5 */
    run->index = offsite_keep_json_until_exit(
        o, json_pack("{s:i,s:s,s:O,s:{},s:{},s:{},s:{},s:O*}", "version",
                     o->pads_archives ? OFFSITE_INDEX_VERSION : 1, "time",
                     offsite_format_current_time(o), "members", members, "volumes", "logs",
                     "need_data", "skipped", "nodes", json_object_get(nodes, "nodes")));
    (void)json_object_set(run->index, "gateways", read_gateway_addresses(o, members));
    /* The state is saved first. A message that is acknowledged meanwhile is then delivered again
     * after a restore, instead of missing from both the stream and the database. */
    CLIENT_TRY(o->partial == NULL ? stage_cluster_state_snapshot(run)
                                  : take_over_previous_parts(run));
    CLIENT_TRY(back_up_volumes(run, json_object_get(known, "volumes")));
    CLIENT_TRY(back_up_volumes(run, json_object_get(known, CLI_ANONYMOUS_VOLUMES)));
    if (o->partial == NULL && (o->options->logs || json_member_is_true(o->repository, "logs"))) {
        back_up_logs_of_all_nodes(run, members);
    }
    if (o->partial != NULL && run->failed[0] != '\0') { /* it would displace a good backup */
        return client_fail(o->client, CLIENT_FAILED,
                           "no backup was stored, because there is no new copy of %s",
                           run->failed + 2);
    }
    CLIENT_TRY(store_main_snapshot(run, &id));
    offsite_record_backup(o, run->index, id);
    add_result(run, id);
    if (run->failed[0] != '\0') {
        (void)offsite_delete_old_backups(o, run->index, id);
        return client_fail(o->client, CLIENT_FAILED,
                           "backup %s is incomplete: it has no new copy of %s", id,
                           run->failed + 2);
    }
    offsite_print("Backup %s is complete%s.", id, o->partial != NULL ? " for your volumes" : "");
    return offsite_delete_old_backups(o, run->index, id);
}

int offsite_backup(struct offsite_command_context *o)
{
    struct backup_run run = {
        .o = o, .stage = offsite_sprintf(o, "%s/main", o->dir), .failed = "", .holds = ""};
    if (mkdir(run.stage, 0700) != 0) {
        return cli_backup_unwritten(o->client, run.stage, strerrordesc_np(errno));
    }
    const int code = take_backup(&run);
    secret_forget(&run.ring);
    return code;
}
