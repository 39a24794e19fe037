/* Implements `flotilla offsite restore`, which makes this machine the first node of a new cluster.
 *
 *   restore the state offline --> start the server --> stop the services --> remove the old members
 *   --> wait for new machines --> restore the volumes --> start the services
 *
 * A journal beside the node's settings records the progress, so that the same command resumes after
 * a failure, and never restores a volume twice. */
#include "cluster_restore/cluster_restore.h"

#include "file/file.h"
#include "file/file_replace.h"
#include "fleet_cli/cli_volume.h"
#include "json_in/json_member.h"
#include "secret_store/secret_store.h"
#include "state_backup/cli_backup.h"
#include "token_cache/token_cache_offsite.h"
#include "volume_restore/volume_restore.h"
#include "wal_archive/wal_archive.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

struct cluster_restore {
    struct offsite_command_context *o;
    const struct restore_machine *machine;
    json_t *index;
    const char *journal_path;
    /* {"backup", "node", "done": {STEP: true}, "stopped": {SERVICE: true}, "schedule",
     * "placement": {OLD NODE: NEW NODE}}, and for `cluster up` the index's "members", "nodes" and
     * "gateways" */
    json_t *journal;
};

static int save_journal(const struct cluster_restore *r)
{
    struct err_note note = {{0}};
    const struct bytes text = offsite_json_text(r->o, r->journal);
    return file_replace(r->journal_path, text, FILE_PRIVATE_SYNCED, &note) == ERR_OK
               ? CLIENT_OK
               : client_fail(r->o->client, CLIENT_FAILED, "%s", note.text);
}

static bool is_step_done(const struct cluster_restore *r, const char *step)
{
    return json_object_get(json_object_get(r->journal, "done"), step) != NULL;
}

static int mark_step_done_in_journal(const struct cluster_restore *r, const char *step)
{
    (void)json_object_set(json_object_get(r->journal, "done"), step, json_true());
    return save_journal(r);
}

/* ---- offline --------------------------------------------------------------------------------- */

/* Runs in a child process, which holds the installation's lock, and becomes the data's owner. */
static int replace_local_node(const struct cluster_restore *r, const char *state)
{
    CLIENT_TRY(r->machine->clear(r->machine, r->o));
    const struct cli_recover_options options = {.data = r->machine->data_dir,
                                                .id = client_number(r->journal, "node")};
    (void)offsite_mute_output(); /* the advice is for a node that is started by hand */
    return cli_snapshot_restore_offline(r->o->work->call, &options, state);
}

static int restore_state(const struct cluster_restore *r)
{
    const char *state = NULL;
    CLIENT_TRY(offsite_download_cluster_state(r->o, r->index, &state));
    CLIENT_TRY(save_journal(r));
    (void)fflush(NULL);
    const pid_t pid = fork();
    if (pid == 0) {
        client_begin_child();
        client_exit_child(replace_local_node(r, state));
    }
    CLIENT_TRY(offsite_wait_for_child(pid));
    return mark_step_done_in_journal(r, "state");
}

/* If `name` ends with "~", it is a copy that tar has set aside. The longer copy gets the name. */
static bool keep_longer_copy(int directory, const char *name)
{
    char original[NAME_MAX + 1];
    struct stat earlier;
    struct stat later;
    const size_t len = strlen(name);
    if (name[len - 1] != '~') {
        return true;
    }
    (void)snprintf(original, sizeof(original), "%.*s", (int)len - 1, name);
    if (fstatat(directory, name, &earlier, AT_SYMLINK_NOFOLLOW) != 0) {
        return false;
    }
    return fstatat(directory, original, &later, AT_SYMLINK_NOFOLLOW) == 0 &&
                   later.st_size >= earlier.st_size
               ? unlinkat(directory, name, 0) == 0
               : renameat(directory, name, directory, original) == 0;
}

/* Several nodes have a copy of a file, and the copy of a segment may lack that segment's end. */
static int keep_longer_copies(const struct cluster_restore *r, const char *folder)
{
    const char *path = offsite_sprintf(r->o, "%s/%s", r->machine->data_dir, folder);
    DIR *directory = opendir(path);
    int error = directory == NULL && errno != ENOENT ? errno : 0;
    while (directory != NULL) {
        errno = 0;
        const struct dirent *entry = readdir(directory);
        if (entry == NULL || !keep_longer_copy(dirfd(directory), entry->d_name)) {
            error = errno;
            break;
        }
    }
    if (directory != NULL) {
        (void)closedir(directory);
    }
    return error == 0
               ? CLIENT_OK
               : client_fail(r->o->client, CLIENT_FAILED, "%s: %s", path, strerrordesc_np(error));
}

/* All logs go to this node, which passes second copies to the nodes that join. */
static int restore_logs(const struct cluster_restore *r)
{
    json_t *parts = json_object_get(r->index, "logs");
    const struct offsite_child_process_spec tar = {
        .argv = OFFSITE_ARGS("tar", "--extract", "--ignore-zeros", "--no-same-owner", "--file=-",
                             "--one-top-level=logs", "--backup=simple", "--suffix=~"),
        .cwd = r->machine->data_dir,
        .owner_of = r->machine->data_dir};
    for (void *at = json_object_iter(parts); at != NULL; at = json_object_iter_next(parts, at)) {
        const char *label = offsite_sprintf(r->o, "logs of %s", json_object_iter_key(at));
        offsite_print("Restoring the %s", label);
        CLIENT_TRY(offsite_pipe_part_to_command(r->o, label, json_object_iter_value(at), tar));
        CLIENT_TRY(keep_longer_copies(r, "logs"));
        CLIENT_TRY(keep_longer_copies(r, "logs/metrics"));
    }
    return mark_step_done_in_journal(r, "logs");
}

/* ---- starting the node ----------------------------------------------------------------------- */

static bool has_leader(const json_t *status, const void *unused)
{
    (void)unused;
    return json_member_is_true(status, "known_leader");
}

/* Uses the node's own token, because the restored cluster may have ACLs. */
static int authenticate_as_node(const struct cluster_restore *r)
{
    struct err_note note = {{0}};
    char text[SECRET_TEXT_MAX];
    r->machine->act_as_data_owner(r->machine, true);
    const enum err err = token_cache_offsite_token(r->machine->data_dir, text, &note);
    r->machine->act_as_data_owner(r->machine, false);
    if (err != ERR_OK) {
        return client_fail(r->o->client, CLIENT_FAILED, "%s", note.text);
    }
    check_allocated(setenv("FLOTILLA_TOKEN", text, 1) == 0);
    return CLIENT_OK;
}

static int start_node_and_authenticate(const struct cluster_restore *r)
{
    struct offsite_command_context *o = r->o;
    const int output = o->options->nodes > 1 ? -1 : offsite_mute_output();
    const int code = r->machine->start(r->machine, o->options->peer_listen);
    if (output >= 0) {
        offsite_unmute_output(output);
    }
    if (code != CLIENT_OK) {
        return client_next(CLIENT_FAILED,
                           "flotilla backups restore-cluster also accepts --peer-listen");
    }
    CLIENT_TRY(
        offsite_poll_api_until(o, "the server to start", "/v1/flotilla/status", has_leader, NULL));
    return authenticate_as_node(r);
}

/* ---- online ---------------------------------------------------------------------------------- */

/* Stops the services and jobs until their data is back, and the backups until there is any. */
static int stop_services_and_backups(const struct cluster_restore *r)
{
    struct offsite_command_context *o = r->o;
    json_t *stopped = json_object_get(r->journal, "stopped");
    json_t *list = NULL;
    json_t *status = NULL;
    CLIENT_TRY(offsite_api_get_json(o, CLI_FLEET_SERVICES, &list));
    CLIENT_TRY(offsite_api_get_json(o, OFFSITE_STATUS, &status));
    const json_t *services = json_object_get(list, "services");
    JSON_IN_FOREACH (service, services) {
        if (json_is_false(json_object_get(json_object_get(service, "release"), "ended"))) {
            offsite_print("The rollout of %s had not finished, and is canceled: deploy it again.",
                          client_text(service, "name"));
        }
        if (!cli_fleet_field_is(service, "state", "stopped") &&
            !cli_fleet_field_is(service, "state", "removing")) {
            (void)json_object_set(stopped, client_text(service, "name"), json_true());
        }
    }
    const bool is_scheduled = json_member_is_true(status, "scheduled");
    if (is_scheduled) {
        (void)json_object_set(r->journal, "schedule", status);
    }
    CLIENT_TRY(save_journal(r));
    CLIENT_TRY(offsite_post_action_to_services(o, stopped, "stop"));
    if (is_scheduled) {
        CLIENT_TRY(client_do(o->client, HTTP1_METHOD_DELETE,
                             BYTES_LITERAL("/v1/fleet/secrets/" SECRET_STORE_BACKUP_PATH),
                             bytes_of(NULL, 0)));
    }
    return mark_step_done_in_journal(r, "paused");
}

static bool is_old_member(const struct cluster_restore *r, const json_t *member)
{
    const json_t *old =
        cli_row(json_object_get(r->index, "members"), "id", client_number(member, "id"));
    return old != NULL && client_number(member, "id") != client_number(r->journal, "node");
}

static int remove_old_members(const struct cluster_restore *r)
{
    json_t *table = NULL;
    CLIENT_TRY(offsite_api_get_json(r->o, OFFSITE_MEMBERS, &table));
    const json_t *members = json_object_get(table, "members");
    JSON_IN_FOREACH (member, members) {
        if (is_old_member(r, member)) {
            CLIENT_TRY(offsite_remove_member(r->o, client_number(member, "id")));
        }
    }
    return mark_step_done_in_journal(r, "members");
}

static bool are_volumes_unused(const json_t *answer, const void *list)
{
    JSON_IN_FOREACH (volume, json_object_get(answer, list)) {
        JSON_IN_FOREACH (service, json_object_get(volume, "services")) {
            if (json_member_is_true(service, "running")) {
                return false;
            }
        }
    }
    return true;
}

/* A service with backup.skip gets new, empty volumes when it starts. */
static int delete_skipped_volumes(const struct cluster_restore *r)
{
    struct offsite_command_context *o = r->o;
    const json_t *skipped = json_object_get(r->index, "skipped");
    json_t *answer = NULL;
    if (json_object_size(skipped) == 0) {
        return CLIENT_OK;
    }
    CLIENT_TRY(offsite_poll_api_until(o, "the services with volumes to stop", CLI_VOLUMES,
                                      are_volumes_unused, "volumes"));
    CLIENT_TRY(offsite_api_get_json(o, CLI_VOLUMES, &answer));
    JSON_IN_FOREACH (volume, json_object_get(answer, "volumes")) {
        const char *name = client_text(volume, "name");
        if (json_object_get(skipped, name) != NULL &&
            !cli_fleet_field_is(volume, "directory", "")) {
            const char *target = offsite_sprintf(o, CLI_VOLUMES "/%s?purge", name);
            offsite_print("volume %s: starts empty, because its service has backup.skip or preview",
                          name);
            CLIENT_TRY(
                client_do(o->client, HTTP1_METHOD_DELETE, bytes_of_str(target), bytes_of(NULL, 0)));
        }
    }
    return mark_step_done_in_journal(r, "skipped");
}

/* The state lists the anonymous volumes of the lost machines. This node has the ID of one of those
 * machines, so its instances would wait for their directories. */
static int delete_saved_anonymous_volumes(const struct cluster_restore *r)
{
    struct offsite_command_context *o = r->o;
    json_t *answer = NULL;
    CLIENT_TRY(offsite_poll_api_until(o, "the services with anonymous volumes to stop", CLI_VOLUMES,
                                      are_volumes_unused, CLI_ANONYMOUS_VOLUMES));
    CLIENT_TRY(offsite_api_get_json(o, CLI_VOLUMES, &answer));
    const json_t *volumes = json_object_get(answer, CLI_ANONYMOUS_VOLUMES);
    JSON_IN_FOREACH (volume, volumes) {
        const char *name = client_text(volume, "name");
        if (json_object_get(json_object_get(r->index, "volumes"), name) != NULL) {
            const char *target =
                offsite_sprintf(o, CLI_VOLUMES "/%s/%s", client_text(volume, "service"), name);
            CLIENT_TRY(
                client_do(o->client, HTTP1_METHOD_DELETE, bytes_of_str(target), bytes_of(NULL, 0)));
        }
    }
    return mark_step_done_in_journal(r, "anonymous");
}

static bool has_enough_members(const json_t *table, const void *wanted)
{
    const json_t *members = json_object_get(table, "members");
    uint64_t count = 0;
    JSON_IN_FOREACH (member, members) {
        count += cli_fleet_field_is(member, "state", "alive") &&
                 !cli_fleet_field_is(member, "role", "none") && client_text(member, "name")[0] != 0;
    }
    return count >= *(const uint64_t *)wanted;
}

/* Returns the new node for the volumes of the node `old`: its namesake, or else the node that has
 * taken over the fewest nodes. */
static const char *choose_new_node_for_volumes(const struct cluster_restore *r, const json_t *nodes,
                                               const char *old)
{
    json_t *placement = json_object_get(r->journal, "placement");
    const char *best = "";
    size_t least = SIZE_MAX;
    if (cli_fleet_field_is_truthy(placement, old)) {
        return client_text(placement, old);
    }
    JSON_IN_FOREACH (node, nodes) {
        const char *name = client_text(node, "name");
        size_t load = strcmp(name, old) != 0;
        for (void *at = json_object_iter(placement); at != NULL && load > 0;
             at = json_object_iter_next(placement, at)) {
            load += cli_fleet_field_is(placement, json_object_iter_key(at), name);
        }
        if (cli_fleet_field_is(node, "state", "alive") && client_text(node, "refusal")[0] == '\0' &&
            load < least) {
            best = name;
            least = load;
        }
    }
    (void)json_object_set_new(placement, old, json_string(best));
    return best;
}

static bool have_live_nodes_reported_labels(const json_t *list, const void *unused)
{
    const json_t *nodes = json_object_get(list, "nodes");
    (void)unused;
    JSON_IN_FOREACH (node, nodes) {
        if (cli_fleet_field_is(node, "state", "alive") && client_text(node, "labels")[0] == '\0') {
            return false;
        }
    }
    return true;
}

/* False for an anonymous volume that is empty, or that its service can do without. */
static bool is_part_needed(const struct cluster_restore *r, const json_t *part)
{
    const char *owner = client_text(part, "owner");
    return owner[0] == '\0' ||
           (json_object_get(json_object_get(r->index, "need_data"), owner) != NULL &&
            !offsite_is_empty_archive(part));
}

/* The dump may be from before its service was renamed. */
static int replace_volume(struct offsite_command_context *o, const char *name, json_t *part,
                          const json_t *volume, const char *node)
{
    json_t *targets = offsite_keep_json_until_exit(
        o, json_pack("{s:{s:O,s:s,s:s*}}", name, "part", part, "node", node, "service",
                     volume_restore_service_of_dump(o, volume, part)));
    bool may_be_mixed = false;
    return offsite_switch_volumes(o, targets, offsite_stage_with_saved_keys(o, targets),
                                  &may_be_mixed);
}

/* Without --backup, a database gets its last archived commits. A broken archive must not prevent
 * the restore of the cluster. */
static int restore_newest_data(const struct cluster_restore *r, const char *name, json_t *part,
                               const json_t *volume, const char *node)
{
    json_t *newer = wal_archive_service_of(volume) != NULL &&
                            json_is_true(json_object_get(r->journal, "avoids_failed"))
                        ? wal_archive_find_newer_part(r->o, volume, part)
                        : NULL;
    if (newer != NULL && replace_volume(r->o, name, newer, volume, node) == CLIENT_OK) {
        return CLIENT_OK;
    }
    if (newer != NULL) {
        (void)client_fail(r->o->client, CLIENT_OK,
                          "warning: volume %s gets only its last backup; for later commits, use "
                          "%s with --at",
                          name, offsite_format_verb(r->o, "restore"));
    }
    return replace_volume(r->o, name, part, volume, node);
}

/* Skips a volume that fails. */
static int restore_volumes(const struct cluster_restore *r, bool dumps)
{
    struct offsite_command_context *o = r->o;
    json_t *parts = json_object_get(r->index, "volumes");
    json_t *list = NULL;
    json_t *volumes = NULL;
    CLIENT_TRY(offsite_api_get_json(o, CLI_VOLUMES, &volumes));
    for (void *at = json_object_iter(parts); at != NULL; at = json_object_iter_next(parts, at)) {
        json_t *part = json_object_iter_value(at);
        const char *name = offsite_restored_name(o, json_object_iter_key(at), part);
        const char *step = offsite_sprintf(o, "volume %s", name);
        const json_t *volume = cli_volume_find(volumes, name);
        const bool needs_loader = offsite_is_dump(part) || wal_archive_service_of(volume) != NULL;
        if (needs_loader != dumps || is_step_done(r, step) || !is_part_needed(r, part)) {
            continue;
        }
        CLIENT_TRY(offsite_poll_api_until(o, "the nodes to accept services", CLI_FLEET_NODES,
                                          have_live_nodes_reported_labels, NULL));
        CLIENT_TRY(offsite_api_get_json(o, CLI_FLEET_NODES, &list));
        const char *node = choose_new_node_for_volumes(r, json_object_get(list, "nodes"),
                                                       client_text(part, "node"));
        if (restore_newest_data(r, name, part, volume, node) == CLIENT_OK) {
            CLIENT_TRY(mark_step_done_in_journal(r, step));
        }
    }
    return CLIENT_OK;
}

/* Reports each volume whose data is not back, and deletes its services from `services`. */
static int skip_services_missing_volumes(const struct cluster_restore *r, const json_t *volumes,
                                         json_t *services)
{
    int code = CLIENT_OK;
    JSON_IN_FOREACH (volume, volumes) {
        const char *name = client_text(volume, "name");
        const json_t *users = json_object_get(volume, "services");
        if (client_text(volume, "directory")[0] == '\0' ||
            is_step_done(r, offsite_sprintf(r->o, "volume %s", name))) {
            continue;
        }
        const bool is_saved = json_object_get(json_object_get(r->index, "volumes"), name) != NULL;
        code =
            client_fail(r->o->client, CLIENT_FAILED, "volume %s %s, so its services stay stopped",
                        name, is_saved ? "was not restored" : "is not in the backup");
        JSON_IN_FOREACH (user, users) {
            (void)json_object_del(services, client_text(user, "name"));
        }
    }
    return code;
}

/* Says where the data of anonymous volumes is, and deletes the services that need such data from
 * `services`. */
static int skip_services_missing_anonymous_data(const struct cluster_restore *r, json_t *services)
{
    struct offsite_command_context *o = r->o;
    json_t *owners = json_object_get(r->index, "need_data");
    json_t *parts = json_object_get(r->index, "volumes");
    int code = CLIENT_OK;
    for (void *at = json_object_iter(owners); at != NULL; at = json_object_iter_next(owners, at)) {
        (void)json_object_del(services, json_object_iter_key(at));
        (void)client_fail(o->client, CLIENT_OK,
                          "warning: %s stays stopped, because it would start without the data of "
                          "its anonymous volumes",
                          json_object_iter_key(at));
    }
    for (void *at = json_object_iter(parts); at != NULL; at = json_object_iter_next(parts, at)) {
        const char *name = json_object_iter_key(at);
        const json_t *part = json_object_iter_value(at);
        if (json_object_get(part, "owner") == NULL || offsite_is_empty_archive(part)) {
            continue;
        }
        if (!is_part_needed(r, part)) {
            (void)client_fail(o->client, CLIENT_OK,
                              "warning: %s starts without the data in %s; %s "
                              "can restore that data from the volume %s",
                              client_text(part, "owner"), client_text(part, "path"),
                              offsite_format_verb(o, "restore"), name);
        } else if (is_step_done(
                       r, offsite_sprintf(o, "volume %s", offsite_restored_name(o, name, part)))) {
            offsite_explain_anonymous_restore(o, part);
        } else {
            code = client_fail(o->client, CLIENT_FAILED, "volume %s was not restored", name);
        }
    }
    return code;
}

static int start_services(const struct cluster_restore *r)
{
    struct offsite_command_context *o = r->o;
    json_t *services =
        offsite_keep_json_until_exit(o, json_copy(json_object_get(r->journal, "stopped")));
    json_t *response = NULL;
    CLIENT_TRY(offsite_api_get_json(o, CLI_VOLUMES, &response));
    const int code =
        skip_services_missing_volumes(r, json_object_get(response, "volumes"), services);
    const int anonymous = skip_services_missing_anonymous_data(r, services);
    CLIENT_TRY(offsite_post_action_to_services(o, services, "start"));
    offsite_print("Services and jobs started: %zu", json_object_size(services));
    return code != CLIENT_OK ? code : anonymous;
}

static bool is_service_pending(const json_t *service)
{
    return cli_fleet_field_is(service, "state", "down") ||
           (cli_fleet_field_is(service, "state", "deploying") &&
            cli_fleet_field_is(service, "kind", "service") && client_number(service, "ready") == 0);
}

static bool are_services_up(const json_t *list, const void *unused)
{
    const json_t *services = json_object_get(list, "services");
    (void)unused;
    JSON_IN_FOREACH (service, services) {
        if (is_service_pending(service)) {
            return false;
        }
    }
    return true;
}

static int resume_schedule(const struct cluster_restore *r)
{
    json_t *schedule = json_object_get(r->journal, "schedule");
    char shown[BACKUP_LOCATION_MAX];
    backup_location_redact(bytes_of_str(client_text(r->o->repository, "repository")), shown);
    if (schedule != NULL && cli_fleet_field_is(schedule, "repository", shown)) {
        return offsite_put_schedule(r->o, schedule);
    }
    if (cli_fleet_field_is(schedule, "repository", BACKUP_CLUSTER_LOCATION)) {
        r->o->repository = offsite_keep_json_until_exit(
            r->o, json_pack("{s:s}", "repository", BACKUP_CLUSTER_LOCATION));
        return offsite_put_schedule(r->o, schedule);
    }
    offsite_print("No backups are scheduled: run %s.", offsite_format_verb(r->o, "schedule"));
    return CLIENT_OK;
}

/* Without the record, the earlier backups only require --cluster and never expire. */
static int take_over_backups(const struct cluster_restore *r)
{
    json_t *status = NULL;
    CLIENT_TRY(offsite_api_get_json(r->o, OFFSITE_STATUS, &status));
    if (offsite_record_succession(r->o, client_text(r->index, "id"),
                                  client_text(status, "cluster_id")) != CLIENT_OK) {
        return client_fail(r->o->client, CLIENT_OK,
                           "warning: the restored cluster will not delete the earlier backups, and "
                           "needs --cluster to restore from them");
    }
    return mark_step_done_in_journal(r, "succession");
}

static int run_restore(const struct cluster_restore *r)
{
    struct offsite_command_context *o = r->o;
    CLIENT_TRY(is_step_done(r, "state") ? CLIENT_OK : restore_state(r));
    CLIENT_TRY(is_step_done(r, "logs") ? CLIENT_OK : restore_logs(r));
    CLIENT_TRY(start_node_and_authenticate(r));
    CLIENT_TRY(is_step_done(r, "paused") ? CLIENT_OK : stop_services_and_backups(r));
    CLIENT_TRY(is_step_done(r, "members") ? CLIENT_OK : remove_old_members(r));
    CLIENT_TRY(is_step_done(r, "anonymous") ? CLIENT_OK : delete_saved_anonymous_volumes(r));
    CLIENT_TRY(is_step_done(r, "skipped") ? CLIENT_OK : delete_skipped_volumes(r));
    CLIENT_TRY(is_step_done(r, "succession") ? CLIENT_OK : take_over_backups(r));
    if (o->options->state_only) {
        return CLIENT_OK;
    }
    if (o->options->nodes > 1) {
        offsite_print("Join the other machines now. The restore continues with %u members. Add "
                      "--move-aside on a machine that flotilla cluster up has set up.",
                      (unsigned)o->options->nodes);
    }
    CLIENT_TRY(offsite_poll_api_until(o, "the other machines to join", OFFSITE_MEMBERS,
                                      has_enough_members, &o->options->nodes));
    CLIENT_TRY(restore_volumes(r, false));
    CLIENT_TRY(restore_volumes(r, true));
    const int code = start_services(r);
    CLIENT_TRY(resume_schedule(r));
    return code;
}

static void explain_pending_services(struct offsite_command_context *o)
{
    json_t *list = client_try_get_json(o->client, CLI_FLEET_SERVICES);
    JSON_IN_FOREACH (service, json_object_get(list, "services")) {
        if (is_service_pending(service)) {
            offsite_explain_service(o, client_text(service, "name"));
        }
    }
    json_decref(list);
}

static int finish_restore(const struct cluster_restore *r)
{
    (void)unlink(r->journal_path);
    if (offsite_poll_api_until(r->o, "the services to become ready", CLI_FLEET_SERVICES,
                               are_services_up, NULL) != CLIENT_OK) {
        explain_pending_services(r->o);
        return client_next(CLIENT_FAILED, "all data was restored; fix what the services are "
                                          "waiting for, and check them with flotilla ps");
    }
    offsite_print("Restored the cluster as of %s.",
                  offsite_format_age(r->o, client_text(r->index, "time")));
    return CLIENT_OK;
}

/* Finds the newest readable partial backup since the chosen one. `*ret_id` is NULL if there is
 * none. */
static int read_newer_partial_backup(const struct cluster_restore *r, const char **ret_id,
                                     json_t **ret_index)
{
    struct offsite_command_context *o = r->o;
    json_t *backups = NULL;
    const char *cluster = "";
    CLIENT_TRY(offsite_list_snapshots_by_tag(o, OFFSITE_TAG, &backups));
    JSON_IN_FOREACH (backup, backups) {
        if (cli_fleet_field_is(backup, "short_id", client_text(r->index, "id"))) {
            cluster = offsite_cluster_of(backup);
        }
    }
    *ret_id = NULL;
    JSON_IN_FOREACH (backup, backups) { /* the newest comes first */
        const char *id = client_text(backup, "short_id");
        if (!offsite_belongs_to(backup, cluster)) {
            continue;
        }
        if (!offsite_is_partial(backup)) {
            break;
        }
        if (offsite_read_backup_index(o, id, ret_index) == CLIENT_OK &&
            offsite_annotate_parts(o, *ret_index) == CLIENT_OK) {
            *ret_id = id;
            break;
        }
        (void)client_fail(o->client, CLIENT_OK,
                          "warning: backup %s is unreadable, so its newer data is not restored",
                          id);
    }
    return CLIENT_OK;
}

/* The partial backups since the chosen one have newer data. The last of them has all of it. */
static int use_newer_partial_backup(const struct cluster_restore *r)
{
    struct offsite_command_context *o = r->o;
    json_t *parts = json_object_get(r->index, "volumes");
    json_t *index = NULL;
    const char *id = NULL;
    CLIENT_TRY(read_newer_partial_backup(r, &id, &index));
    if (id == NULL) {
        return CLIENT_OK;
    }
    json_t *newer = json_object_get(index, "volumes");
    OFFSITE_FOREACH_KEY (at, newer) {
        const char *name = json_object_iter_key(at);
        json_t *part = json_object_iter_value(at);
        const json_t *saved = json_object_get(parts, name);
        if (!cli_fleet_field_is(saved, "made", client_text(part, "made"))) {
            (void)client_fail(o->client, CLIENT_OK,
                              "warning: backup %s has a volume %s that is newer than the cluster's "
                              "state. Deploy its service afterwards, and restore that backup",
                              id, name);
        } else if (!cli_fleet_field_is(saved, "snapshot", client_text(part, "snapshot"))) {
            offsite_print("Volume %s gets the newer data of backup %s.", name, id);
            (void)json_object_set(parts, name, part);
        }
    }
    return CLIENT_OK;
}

/* One bad volume must neither take the whole cluster back in time, nor prevent its restore. */
static int read_index(struct cluster_restore *r, const char *id, bool avoids_failed)
{
    CLIENT_TRY(offsite_read_backup_index(r->o, id, &r->index));
    CLIENT_TRY(offsite_require_state(r->o, r->index));
    if (!avoids_failed) {
        return CLIENT_OK;
    }
    json_t *parts = json_object_get(r->index, "volumes");
    CLIENT_TRY(offsite_annotate_parts(r->o, r->index));
    CLIENT_TRY(r->o->options->backup == NULL ? use_newer_partial_backup(r) : CLIENT_OK);
    OFFSITE_FOREACH_KEY (at, parts) {
        const char *name = json_object_iter_key(at);
        if (offsite_avoid_failed_part(r->o, parts, &name, 1) != CLIENT_OK) {
            offsite_print("Volume %s gets the data that has failed verification.", name);
        }
    }
    return CLIENT_OK;
}

static int open_journal(struct cluster_restore *r)
{
    struct offsite_command_context *o = r->o;
    r->journal_path = offsite_sprintf(o, "%s.restore", r->machine->config_path);
    r->journal = offsite_keep_json_until_exit(o, json_load_file(r->journal_path, 0, NULL));
    if (r->journal != NULL) {
        const char *id = client_text(r->journal, "backup");
        if (o->options->backup != NULL && strcmp(o->options->backup, id) != 0) {
            return client_fail(
                o->client, CLIENT_FAILED,
                "the restore of backup %s is unfinished: omit --backup to resume it, "
                "or stop the server and delete %s and the contents of %s",
                id, r->journal_path, r->machine->data_dir);
        }
        CLIENT_TRY(cli_confirm(o->work, "Resume the unfinished restore of backup %s?", id));
        offsite_print("Resuming the restore of backup %s.", id);
        return read_index(r, id, json_is_true(json_object_get(r->journal, "avoids_failed")));
    }
    CLIENT_TRY(r->machine->check_is_empty(r->machine, o));
    const char *id = NULL;
    CLIENT_TRY(offsite_choose_backup(o, NULL, true, &id));
    CLIENT_TRY(read_index(r, id, true));
    offsite_print("Backup %s is from %s.\n"
                  "The restore starts its services and jobs, so the old cluster must be gone. To "
                  "test a backup, use flotilla backups check %s.",
                  client_text(r->index, "id"), offsite_format_age(o, client_text(r->index, "time")),
                  o->key_file);
    if (cli_fleet_field_is_truthy(r->index, "failed")) {
        offsite_print("The backup is incomplete: it has no new copy of %s.",
                      client_text(r->index, "failed"));
    }
    CLIENT_TRY(cli_confirm(o->work, "Restore the cluster on this machine?"));
    const uint64_t configured = r->machine->node_id;
    const json_t *first = json_array_get(json_object_get(r->index, "members"), 0);
    r->journal = offsite_keep_json_until_exit(
        o,
        json_pack("{s:s,s:I,s:{},s:{},s:{},s:O*,s:O*}", "backup", client_text(r->index, "id"),
                  "node", (json_int_t)(configured != 0 ? configured : client_number(first, "id")),
                  "done", "stopped", "placement", "members", json_object_get(r->index, "members"),
                  "nodes", json_object_get(r->index, "nodes")));
    (void)json_object_set(r->journal, "gateways", json_object_get(r->index, "gateways"));
    (void)json_object_set(r->journal, "avoids_failed", json_boolean(o->options->backup == NULL));
    return CLIENT_OK;
}

static int run_restore_via_local_api(struct cluster_restore *r, struct client *client)
{
    struct net_addr http = r->machine->http;
    char address[NET_ADDR_TEXT_MAX];
    if (net_addr_is_any(&http)) {
        CHECK_OK(net_addr_make(BYTES_LITERAL("127.0.0.1"), net_addr_port(&http), &http));
    }
    check_allocated(setenv("FLOTILLA_ADDR", net_addr_format(&http, address), 1) == 0 &&
                    unsetenv("FLOTILLA_TOKEN") == 0);
    CLIENT_TRY(cli_open(r->o->work->call, client, NULL, NULL, CLIENT_TIMEOUT_S));
    r->o->client = client;
    CLIENT_TRY(open_journal(r));
    if (run_restore(r) != CLIENT_OK) {
        return client_fail(client, CLIENT_FAILED,
                           "the restore is unfinished: fix the cause, then run the same command "
                           "again to resume it");
    }
    return r->o->options->state_only ? CLIENT_OK : finish_restore(r);
}

int cluster_restore_run(struct offsite_command_context *o, const struct restore_machine *machine)
{
    struct cluster_restore r = {.o = o, .machine = machine};
    struct client client;
    const int code = run_restore_via_local_api(&r, &client);
    o->client = &o->work->client;
    return code;
}
