/* Implements `flotilla offsite backup`.
 *
 * Invariants:
 *   1. The index names a part only if the command that produced it has succeeded.
 *   2. A volume that fails costs only that volume: the backup is stored with the volume's previous
 *      part, and the command fails.
 *   3. Old backups are deleted only after a complete one, and only those of the same cluster. */
#include "offsite/offsite.h"

#include "archive_backup/archive_backup.h"
#include "file/file.h"
#include "fleet_cli/cli_volume.h"
#include "json_in/json_in.h"
#include "loop/loop.h"
#include "manifest/manifest.h"
#include "mem/mem.h"
#include "secret/secret.h"
#include "token_cache/token_cache.h"
#include "tunnel_client/tunnel_client.h"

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
    /* A part that no backup names may belong to a backup in progress until it is this old. */
    ORPHAN_AGE_MS = 7 * 24 * 3600 * 1000
};

struct backup_run {
    struct offsite_command_context *o;
    const char *stage; /* the directory that becomes the main snapshot */
    json_t *index;
    json_t *previous; /* the index of the previous backup; NULL until it is needed */
    struct secret_ring ring;
    const char *failed; /* the names of the parts that have failed, each after ", " */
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
    if (!json_is_true(json_object_get(status, "has_secret"))) {
        return CLIENT_OK;
    }
    o->secret_file = offsite_sprintf(o, "%s/secret", run->stage);
    buf_init(&text, SECRET_FILE_BYTES_MAX);
    const bool is_read = file_read(path, &text, &note) == ERR_OK &&
                         secret_ring_parse(buf_bytes(&text), &run->ring, &note) == ERR_OK;
    const int code =
        is_read ? offsite_create_private_file(o, o->secret_file, buf_bytes(&text)) : CLIENT_OK;
    buf_done(&text);
    CLIENT_TRY(code);
    if (is_read) {
        CLIENT_TRY(client_secret_file(o->client, o->secret_file));
        CLIENT_TRY(offsite_api_get_json(o, OFFSITE_STATUS, &status));
    }
    if (!json_is_true(json_object_get(status, "secret_matches"))) {
        (void)client_fail(o->client, CLIENT_FAILED, "%s: %s", path,
                          is_read ? "this is not the secret of the cluster" : note.text);
        return client_next(
            CLIENT_FAILED,
            "a complete backup includes the cluster secret: specify "
            "its file with --secret-file, run this on a node, or use flotilla offsite schedule");
    }
    return CLIENT_OK;
}

/* ---- volumes --------------------------------------------------------------------------------- */

/* Stores the producer's output as `part`, or prints that output if `part` is NULL. */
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
        part != NULL ? offsite_store_part_from_fd(o, label, ends[0], part) == CLIENT_OK
                     : offsite_copy_fd_with_progress(o, label, ends[0], STDOUT_FILENO, &bytes);
    if (!is_copied && pid > 0) {
        (void)kill(pid, SIGKILL); /* it may hang */
    }
    (void)close(ends[0]);
    return offsite_wait_for_child(pid) == CLIENT_OK && is_copied ? CLIENT_OK : CLIENT_FAILED;
}

static struct offsite_child_process_spec
service_exec_child_spec(struct offsite_command_context *o, const char *service, const char *command)
{
    /* Without the slash, the name is ambiguous if several projects have it. */
    const char *exact = offsite_sprintf(o, "/%s", service);
    return offsite_flotilla_child_spec(
        o, OFFSITE_ARGS("exec", exact, "--", "/bin/sh", "-c", command), true);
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
    if (client_text(commands, "dump")[0] != '\0' &&
        offsite_is_first_volume_of_service(file, volume)) {
        (void)json_object_update(part, commands);
        (void)json_object_set_new(part, "service", json_string(service));
    }
    *is_consistent = *is_consistent && prepare[0] != '\0';
    if (prepare[0] == '\0') {
        return CLIENT_OK;
    }
    const char *label = offsite_sprintf(o, "backup.prepare of %s", service);
    return run_and_store_or_print_output(o, label, service_exec_child_spec(o, service, prepare),
                                         NULL) == CLIENT_OK
               ? CLIENT_OK
               : client_fail(o->client, CLIENT_FAILED, "%s has failed", label);
}

static int store_service_dump_output(struct offsite_command_context *o, const char *label,
                                     json_t *part)
{
    const char *service = client_text(part, "service");
    const int code = run_and_store_or_print_output(
        o, label, service_exec_child_spec(o, service, client_text(part, "dump")), part);
    (void)json_object_set_new(part, "consistent", json_true());
    if (code != CLIENT_OK || client_number(part, "bytes") == 0) {
        return client_fail(o->client, CLIENT_FAILED,
                           "backup.dump of %s has failed, or its output was empty or not stored",
                           service);
    }
    return CLIENT_OK;
}

static int store_volume(struct offsite_command_context *o, const json_t *volume, json_t *part)
{
    const char *name = client_text(volume, "name");
    const char *label = offsite_sprintf(o, "volume %s", name);
    const json_t *services = json_object_get(volume, "services");
    bool is_consistent = true;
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
        if (json_is_true(json_object_get(service, "running"))) {
            CLIENT_TRY(run_service_backup_prepare_hook(o, name, user, part, &is_consistent));
        }
    }
    if (cli_fleet_field_is_truthy(part, "service")) {
        return store_service_dump_output(o, label, part);
    }
    (void)json_object_set_new(part, "consistent", json_boolean(is_consistent));
    return run_and_store_or_print_output(
        o, label,
        offsite_flotilla_child_spec(o, OFFSITE_ARGS("volume", "backup", name, "-", "--force"),
                                    true),
        part);
}

/* Returns the index of this cluster's newest backup, or an empty object. */
static json_t *read_previous_index(struct offsite_command_context *o)
{
    json_t *backups = NULL;
    json_t *index = offsite_keep_json_until_exit(o, json_object());
    (void)offsite_list_snapshots_by_tag(o, OFFSITE_TAG, &backups);
    const json_t *newest = offsite_newest_of_cluster(backups, o->cluster_id);
    if (newest != NULL) {
        (void)offsite_read_backup_index(o, client_text(newest, "short_id"), &index);
    }
    return index;
}

/* Returns the part that the previous backup has of this volume, or NULL. */
static json_t *volume_part_in_previous_backup(struct backup_run *run, const json_t *volume)
{
    if (run->previous == NULL) {
        run->previous = read_previous_index(run->o);
    }
    json_t *part =
        json_object_get(json_object_get(run->previous, "volumes"), client_text(volume, "name"));
    return cli_fleet_field_is(part, "made", client_text(volume, "made")) ? part : NULL;
}

static void print_stored_part_size(struct offsite_command_context *o, const char *label,
                                   const json_t *part)
{
    offsite_print("%s: stored %s, of which %s is new%s", label,
                  offsite_format_size(o, client_number(part, "bytes")),
                  offsite_format_size(o, client_number(part, "added")),
                  offsite_consistency_warning(part));
}

static void note_anonymous_volume(struct backup_run *run, const json_t *volume, json_t *part)
{
    const char *owner = client_text(volume, "service");
    (void)json_object_set_new(part, "owner", json_string(owner));
    (void)json_object_set(part, "path", json_object_get(volume, "path"));
    (void)json_object_set(part, "host_number", json_object_get(volume, "host_number"));
    /* A service whose instances overlap is used to starting without its data. */
    if (!json_is_true(json_object_get(volume, "overlaps")) && !offsite_is_empty_archive(part)) {
        (void)json_object_set(json_object_get(run->index, "need_data"), owner, json_true());
    }
}

static bool has_data_to_back_up(const json_t *volume)
{
    if (json_object_get(volume, "path") != NULL) {
        return json_is_true(json_object_get(volume, "has_data")) &&
               !json_is_true(json_object_get(volume, "detached"));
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
        json_t *current = NULL;
        CLIENT_TRY(offsite_api_get_json(o, CLI_VOLUMES, &current));
        const json_t *volume = cli_volume_find(current, name);
        if (!has_data_to_back_up(volume)) {
            continue; /* it was deleted, or has never had any data */
        }
        json_t *part = offsite_keep_json_until_exit(
            o, json_pack("{s:s,s:s}", "node", client_text(volume, "node"), "made",
                         client_text(volume, "made")));
        if (store_volume(o, volume, part) == CLIENT_OK) {
            print_stored_part_size(o, offsite_sprintf(o, "volume %s", name), part);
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
    const int code = offsite_store_part_from_fd(run->o, label, tunnel_client_fd(tunnel), part);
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
        tags = offsite_sprintf(o, "%s,part:%s", tags,
                               client_text(json_object_iter_value(at), "snapshot"));
    }
    return tags;
}

static int store_main_snapshot(struct backup_run *run, const char **ret_id)
{
    struct offsite_command_context *o = run->o;
    const char *tags = offsite_sprintf(o, OFFSITE_TAG ",cluster:%s%s", o->cluster_id,
                                       run->failed[0] != '\0' ? ",incomplete" : "");
    tags = add_part_tags(o, tags, json_object_get(run->index, "volumes"));
    tags = add_part_tags(o, tags, json_object_get(run->index, "logs"));
    json_t *backups = NULL;
    CLIENT_TRY(offsite_list_snapshots_by_tag(o, OFFSITE_TAG, &backups));
    tags = offsite_sprintf(o, "%s," OFFSITE_SEQUENCE_TAG "%llu", tags,
                           (unsigned long long)offsite_sequence_of(json_array_get(backups, 0)) + 1);
    if (run->failed[0] != '\0') {
        (void)json_object_set_new(run->index, "failed", json_string(run->failed + 2));
    }
    if (json_dump_file(run->index, offsite_sprintf(o, "%s/index.json", run->stage), 0) != 0) {
        return cli_backup_unwritten(o->client, run->stage, strerrordesc_np(errno));
    }
    offsite_print("Uploading the state, streams, release archives and images");
    return offsite_run_restic_backup(
        o, OFFSITE_ARGS("backup", "--json", "--quiet", "--tag", tags, "."), run->stage, ret_id);
}

static bool is_snapshot_of_this_cluster(const struct offsite_command_context *o,
                                        const json_t *snapshot)
{
    return strcmp(offsite_cluster_of(snapshot), o->cluster_id) == 0;
}

/* Returns the backups of this cluster beyond the newest `keep` complete ones. Moves the others to
 * `kept`. */
static json_t *select_expired(struct backup_run *run, json_t *backups, const char *new_id,
                              uint64_t keep, json_t *kept)
{
    json_t *expired = offsite_keep_json_until_exit(run->o, json_array());
    uint64_t count = 1;
    for (size_t i = 0; i < json_array_size(backups); i++) {
        json_t *backup = json_array_get(backups, i);
        const bool may_expire = is_snapshot_of_this_cluster(run->o, backup) &&
                                !cli_fleet_field_is(backup, "short_id", new_id);
        (void)json_array_append(may_expire && count >= keep ? expired : kept, backup);
        count += may_expire && !offsite_has_tag(backup, "incomplete");
    }
    return expired;
}

static bool is_part_referenced_by_backups(struct offsite_command_context *o, const json_t *part,
                                          const json_t *backups)
{
    const char *tag = offsite_sprintf(o, "part:%.*s", OFFSITE_ID_LEN, client_text(part, "id"));
    JSON_IN_FOREACH (backup, backups) {
        if (offsite_has_tag(backup, tag)) {
            return true;
        }
    }
    return false;
}

static bool is_older_than_orphan_age(const json_t *part)
{
    const uint64_t time_ms = cli_fleet_time_field(part, "time");
    return time_ms > 0 && time_ms + ORPHAN_AGE_MS < loop_wall_clock();
}

static int delete_old_backups(struct backup_run *run, const char *new_id, uint64_t keep)
{
    struct offsite_command_context *o = run->o;
    json_t *backups = NULL;
    json_t *parts = NULL;
    json_t *kept = offsite_keep_json_until_exit(o, json_array());
    CLIENT_TRY(offsite_list_snapshots_by_tag(o, OFFSITE_TAG, &backups));
    const json_t *expired = select_expired(run, backups, new_id, keep, kept);
    if (json_array_size(expired) == 0) {
        return CLIENT_OK;
    }
    CLIENT_TRY(offsite_list_snapshots_by_tag(o, OFFSITE_PART_TAG, &parts));
    const char **args =
        mem_alloc_array(json_array_size(expired) + json_array_size(parts) + 4, sizeof(*args));
    size_t count = 0;
    args[count++] = "forget";
    args[count++] = "--quiet";
    args[count++] = "--prune";
    JSON_IN_FOREACH (backup, expired) {
        args[count++] = client_text(backup, "id");
    }
    JSON_IN_FOREACH (part, parts) {
        if (is_snapshot_of_this_cluster(o, part) && !is_part_referenced_by_backups(o, part, kept) &&
            (is_part_referenced_by_backups(o, part, expired) || is_older_than_orphan_age(part))) {
            args[count++] = client_text(part, "id");
        }
    }
    const struct offsite_child_process_spec restic = offsite_restic_child_spec(o, args);
    mem_free(args);
    offsite_print("Deleting old backups: %zu", json_array_size(expired));
    return offsite_run_child(o, &restic) == CLIENT_OK
               ? CLIENT_OK
               : client_fail(o->client, CLIENT_FAILED,
                             "backup %s is complete, but restic could not delete the old backups",
                             new_id);
}

static int stage_cluster_state_snapshot(struct backup_run *run)
{
    struct offsite_command_context *o = run->o;
    const struct offsite_child_process_spec child = offsite_flotilla_child_spec(
        o, OFFSITE_ARGS("backup", offsite_sprintf(o, "%s/state", run->stage), "--timeout", "24h"),
        true);
    offsite_print("Saving the state, streams, release archives and images");
    const int code = offsite_run_child(o, &child);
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

static int take_backup(struct backup_run *run)
{
    struct offsite_command_context *o = run->o;
    json_t *table = NULL;
    json_t *known = NULL;
    const char *id = NULL;
    CLIENT_TRY(add_cluster_secret(run));
    CLIENT_TRY(offsite_api_get_json(o, OFFSITE_MEMBERS, &table));
    json_t *members = json_object_get(table, "members");
    /* Removes only the locks of restic processes that have died. */
    const struct offsite_child_process_spec unlock =
        offsite_restic_child_spec(o, OFFSITE_ARGS("unlock", "--quiet"));
    if (offsite_run_child(o, &unlock) != CLIENT_OK) {
        return client_fail(o->client, CLIENT_FAILED, "restic cannot open the repository");
    }
    run->index =
        offsite_keep_json_until_exit(o, json_pack("{s:i,s:s,s:O,s:{},s:{},s:{}}", "version", 1,
                                                  "time", offsite_format_current_time(o), "members",
                                                  members, "volumes", "logs", "need_data"));
    /* The state is saved first. A message that is acknowledged meanwhile is then delivered again
     * after a restore, instead of missing from both the stream and the database. */
    CLIENT_TRY(offsite_api_get_json(o, CLI_VOLUMES, &known));
    CLIENT_TRY(stage_cluster_state_snapshot(run));
    CLIENT_TRY(back_up_volumes(run, json_object_get(known, "volumes")));
    CLIENT_TRY(back_up_volumes(run, json_object_get(known, CLI_ANONYMOUS_VOLUMES)));
    if (o->options->logs || json_is_true(json_object_get(o->repository, "logs"))) {
        back_up_logs_of_all_nodes(run, members);
    }
    CLIENT_TRY(store_main_snapshot(run, &id));
    if (run->failed[0] != '\0') {
        return client_fail(o->client, CLIENT_FAILED,
                           "backup %s is incomplete: it has no new copy of %s", id,
                           run->failed + 2);
    }
    offsite_print("Backup %s is complete.", id);
    const uint64_t keep =
        o->options->keep > 0 ? o->options->keep : client_number(o->repository, "keep");
    return keep > 0 ? delete_old_backups(run, id, keep) : CLIENT_OK;
}

int offsite_backup(struct offsite_command_context *o)
{
    struct backup_run run = {.o = o, .stage = offsite_sprintf(o, "%s/main", o->dir), .failed = ""};
    if (mkdir(run.stage, 0700) != 0) {
        return cli_backup_unwritten(o->client, run.stage, strerrordesc_np(errno));
    }
    const int code = take_backup(&run);
    secret_forget(&run.ring);
    return code;
}
