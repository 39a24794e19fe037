/* Restores volumes from an off-site backup, and implements `flotilla offsite restore-volume`.
 *
 * A restore fills a new directory for each volume (fleet_volume.h), and switches to those only when
 * all are complete. After an earlier failure or kill, the volumes therefore have their old
 * contents. The volumes are switched one by one, so the services stay stopped if that step fails.
 *
 * A dump is loaded by a temporary copy of its service, the *loader*, which runs on the new
 * directories. The loader has another name and no routes, so no client ever reaches a database that
 * is empty or half loaded. */
#include "offsite/offsite.h"

#include "cluster_cli/cluster_cli.h"
#include "fleet_cli/cli_volume.h"
#include "json_in/json_in.h"
#include "loop/loop.h"
#include "manifest/manifest.h"
#include "process/process.h"
#include "tunnel_client/tunnel_client.h"
#include "volume/volume.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#define WAIT_REPORT_EVERY CLK_S(15)

enum {
    EMPTY_ARCHIVE_BYTES = 3 * 512 /* the header of the top directory, and the two final blocks */
};

static const char *service_api_path(struct offsite_command_context *o, const char *service)
{
    return offsite_sprintf(o, CLI_FLEET_SERVICES "/%s", service);
}

int offsite_current_release(struct offsite_command_context *o, const char *service,
                            json_t **ret_release)
{
    json_t *state = NULL;
    CLIENT_TRY(cli_fleet_get(o->client, service_api_path(o, service), &state));
    const json_t *newest = json_object_get(offsite_keep_json_until_exit(o, state), "release");
    const bool has_failed = cli_fleet_field_is(newest, "phase", "failed") ||
                            cli_fleet_field_is(newest, "phase", "rolled_back");
    const unsigned stable = cli_fleet_uint_field(state, "stable");
    const unsigned number =
        has_failed && stable > 0 ? stable : cli_fleet_uint_field(newest, "number");
    return offsite_api_get_json(
        o, offsite_sprintf(o, "%s/releases/%u", service_api_path(o, service), number), ret_release);
}

bool offsite_is_first_volume_of_service(const json_t *file, const char *volume)
{
    const char *first = json_string_value(json_array_get(json_object_get(file, "volumes"), 0));
    return first != NULL && bytes_eq_str(bytes_of(first, strcspn(first, ":/")), volume);
}

bool offsite_is_empty_archive(const json_t *part)
{
    return part != NULL && client_number(part, "bytes") <= EMPTY_ARCHIVE_BYTES;
}

const char *offsite_restored_name(struct offsite_command_context *o, const char *name,
                                  const json_t *part)
{
    return json_object_get(part, "owner") == NULL
               ? name
               : offsite_sprintf(o, "%.*s-%.*s", MANIFEST_NAME_MAX - 1 - OFFSITE_ID_LEN,
                                 client_text(part, "owner"), OFFSITE_ID_LEN,
                                 client_text(part, "snapshot"));
}

void offsite_explain_anonymous_restore(struct offsite_command_context *o, const json_t *part)
{
    const char *owner = client_text(part, "owner");
    offsite_print(
        "To give %s its data, add \"%s:%s\" to \"volumes\" in its service file, and deploy "
        "it. Its default host name was %s-%u; \"container.hostname\" sets that again.",
        owner, offsite_restored_name(o, "", part), client_text(part, "path"), owner,
        cli_fleet_uint_field(part, "host_number"));
}

int offsite_post_action_to_services(struct offsite_command_context *o, json_t *names,
                                    const char *action)
{
    for (void *at = json_object_iter(names); at != NULL; at = json_object_iter_next(names, at)) {
        const char *target =
            offsite_sprintf(o, "%s/%s", service_api_path(o, json_object_iter_key(at)), action);
        CLIENT_TRY(
            client_do(o->client, HTTP1_METHOD_POST, bytes_of_str(target), bytes_of(NULL, 0)));
    }
    return CLIENT_OK;
}

int offsite_poll_api_until(struct offsite_command_context *o, const char *what, const char *target,
                           bool (*is_done)(const json_t *response, const void *context),
                           const void *context)
{
    const clk_ns deadline = loop_clock() + CLK_S(min_u64(o->options->wait_s, UINT32_MAX));
    clk_ns report_at = loop_clock() + WAIT_REPORT_EVERY;
    for (;;) {
        json_t *response = cli_fleet_try_get(o->client, target);
        const bool done = response != NULL && is_done(response, context);
        json_decref(response);
        if (done) {
            return CLIENT_OK;
        }
        if (loop_clock() >= deadline) {
            return client_fail(o->client, CLIENT_FAILED, "--wait has passed while waiting for %s",
                               what);
        }
        if (loop_clock() >= report_at) {
            report_at += WAIT_REPORT_EVERY;
            offsite_print("Waiting for %s", what);
        }
        cli_pause_ms(OFFSITE_POLL_MS);
    }
}

/* A node that holds streams stays listed, as "left", until other nodes have its messages. */
static bool has_member_left(const json_t *table, const void *id)
{
    const json_t *row = cli_row(json_object_get(table, "members"), "id", *(const uint64_t *)id);
    return row == NULL || cli_fleet_field_is(row, "role", "none");
}

int offsite_remove_member(struct offsite_command_context *o, uint64_t id)
{
    const char *target = offsite_sprintf(o, OFFSITE_MEMBERS "/%u", (unsigned)id);
    CLIENT_TRY(client_do(o->client, HTTP1_METHOD_DELETE, bytes_of_str(target), bytes_of(NULL, 0)));
    return offsite_poll_api_until(o, offsite_sprintf(o, "the removal of node %u", (unsigned)id),
                                  OFFSITE_MEMBERS, has_member_left, &id);
}

/* ---- loading a dump -------------------------------------------------------------------------- */

static bool is_service_absent(const json_t *list, const void *name)
{
    const json_t *services = json_object_get(list, "services");
    JSON_IN_FOREACH (service, services) {
        if (cli_fleet_field_is(service, "name", name)) {
            return false;
        }
    }
    return true;
}

static const char *loader_name(struct offsite_command_context *o, const char *service)
{
    size_t len = strnlen(service, MANIFEST_NAME_MAX - strlen(OFFSITE_LOADER));
    while (len > 0 && service[len - 1] == '-') { /* a name must not end with a hyphen */
        len--;
    }
    return offsite_sprintf(o, OFFSITE_LOADER "%.*s", (int)len, service);
}

static int remove_dump_loader_service(struct offsite_command_context *o, const char *loader)
{
    json_t *list = NULL;
    CLIENT_TRY(offsite_api_get_json(o, CLI_FLEET_SERVICES, &list));
    if (is_service_absent(list, loader)) {
        return CLIENT_OK;
    }
    CLIENT_TRY(client_do(o->client, HTTP1_METHOD_DELETE, bytes_of_str(service_api_path(o, loader)),
                         bytes_of(NULL, 0)));
    return offsite_poll_api_until(o, offsite_sprintf(o, "%s to stop", loader), CLI_FLEET_SERVICES,
                                  is_service_absent, loader);
}

static bool is_ready_or_failed(const json_t *service, const void *unused)
{
    (void)unused;
    return client_number(service, "ready") > 0 || cli_fleet_field_is(service, "state", "failed");
}

static int deploy_dump_loader_service(struct offsite_command_context *o, const char *loader,
                                      const json_t *release, json_t *parts)
{
    static const char *const OMITTED[] = {"route",   "auth",  "gateway",   "aliases",
                                          "publish", "tags",  "test",      "release",
                                          "scale",   "place", "short_name"};
    json_t *file =
        offsite_keep_json_until_exit(o, json_deep_copy(json_object_get(release, "file")));
    const char *artifact = client_text(release, "artifact");
    json_t *state = NULL;
    for (size_t i = 0; i < COUNT_OF(OMITTED); i++) {
        (void)json_object_del(file, OMITTED[i]);
    }
    (void)json_object_set_new(file, "name", json_string(loader));
    json_t *staged = json_array();
    for (void *at = json_object_iter(parts); at != NULL; at = json_object_iter_next(parts, at)) {
        (void)json_array_append_new(staged, json_string(json_object_iter_key(at)));
    }
    (void)json_object_set_new(file, "backup", json_pack("{s:o}", "staged", staged));
    const char *target = offsite_sprintf(o, "/v1/fleet/deploy?force%s%s",
                                         artifact[0] != '\0' ? "&artifact=" : "", artifact);
    CLIENT_TRY(
        client_do(o->client, HTTP1_METHOD_POST, bytes_of_str(target), offsite_json_text(o, file)));
    CLIENT_TRY(offsite_poll_api_until(o, offsite_sprintf(o, "%s to become ready", loader),
                                      service_api_path(o, loader), is_ready_or_failed, NULL));
    CLIENT_TRY(offsite_api_get_json(o, service_api_path(o, loader), &state));
    return client_number(state, "ready") > 0
               ? CLIENT_OK
               : client_fail(o->client, CLIENT_FAILED,
                             "the service does not start on an empty volume: see flotilla logs %s",
                             loader);
}

/* `fd` is an empty temporary file. */
static int run_dump_loader(struct offsite_command_context *o, const char *volume, json_t *parts,
                           int fd)
{
    const json_t *part = json_object_get(parts, volume);
    const char *service = client_text(part, "service");
    const char *loader = loader_name(o, service);
    const char *label = offsite_sprintf(o, "volume %s", volume);
    json_t *release = NULL;
    CLIENT_TRY(offsite_current_release(o, service, &release));
    const json_t *file = json_object_get(release, "file");
    /* Otherwise the dump would be loaded into a volume that is not being restored. */
    if (!offsite_is_first_volume_of_service(file, volume)) {
        return client_fail(o->client, CLIENT_FAILED,
                           "%s: %s must list it first in \"volumes\" to load its dump", label,
                           service);
    }
    const char *command = client_text(json_object_get(file, "backup"), "restore");
    command = command[0] != '\0' ? command : client_text(part, "restore");
    CLIENT_TRY(offsite_fetch_part(o, label, part, fd));
    offsite_print("%s: loading the dump in the temporary service %s", label, loader);
    CLIENT_TRY(deploy_dump_loader_service(o, loader, release, parts));
    struct offsite_child_process_spec child = offsite_service_command_spec(o, loader, command);
    child.input = fd;
    child.activity = offsite_sprintf(o, "loading the dump of %s", label);
    return lseek(fd, 0, SEEK_SET) == 0 && offsite_run_child(o, &child) == CLIENT_OK
               ? CLIENT_OK
               : client_fail(o->client, CLIENT_FAILED, "backup.restore of %s has failed", service);
}

static int load_dump(struct offsite_command_context *o, const char *volume, json_t *parts)
{
    const int fd = open(o->dir, O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
    if (fd < 0) {
        return cli_backup_unwritten(o->client, o->dir, strerrordesc_np(errno));
    }
    const int code = run_dump_loader(o, volume, parts, fd);
    (void)close(fd);
    const int removed = remove_dump_loader_service(
        o, loader_name(o, client_text(json_object_get(parts, volume), "service")));
    return code != CLIENT_OK ? code : removed;
}

/* ---- replacing volumes ----------------------------------------------------------------------- */

static bool is_dump(const json_t *part)
{
    return cli_fleet_field_is_truthy(part, "service");
}

static bool have_services_stopped(const json_t *volumes, const void *name)
{
    const json_t *services = json_object_get(cli_volume_find(volumes, name), "services");
    JSON_IN_FOREACH (service, services) {
        /* If a service has been started again, the request to begin fails and names it. */
        if (json_is_true(json_object_get(service, "running")) &&
            !json_is_true(json_object_get(service, "enabled"))) {
            return false;
        }
    }
    return true;
}

/* `queries` has the parameters that identify each volume's new directory. */
static int post_volume_action(struct offsite_command_context *o, const json_t *queries,
                              const char *volume, const char *action)
{
    const char *target =
        offsite_sprintf(o, CLI_VOLUMES "/%s/%s?%s", volume, action, client_text(queries, volume));
    return client_do(o->client, HTTP1_METHOD_POST, bytes_of_str(target), bytes_of(NULL, 0));
}

/* Unpacks the files of `part` into a new directory, which may stay empty for a dump. */
static int unpack_part_into_volume_directory(struct offsite_command_context *o, const char *label,
                                             const json_t *part, uint32_t node,
                                             const char *directory)
{
    struct tunnel_client *tunnel = NULL;
    CLIENT_TRY(tunnel_client_open(o->client, node, "volume",
                                  bytes_of_str(offsite_sprintf(o, "restore %s", directory)),
                                  &tunnel));
    const struct offsite_child_process_spec empty = {
        .argv = OFFSITE_ARGS("tar", "--create", "--no-recursion", "--owner=0", "--group=0",
                             "--file=-", "."),
        .cwd = o->dir,
        .output = tunnel_client_fd(tunnel)};
    const json_t *files = offsite_files_before_load(part);
    const int code = files == NULL ? offsite_run_child(o, &empty)
                                   : offsite_fetch_part(o, label, files, empty.output);
    const int unpacked = tunnel_client_finish(tunnel);
    return code != CLIENT_OK ? code : unpacked;
}

static int stage_volume(struct offsite_command_context *o, const char *volume, const json_t *part,
                        const char *node, json_t *queries)
{
    const char *label = offsite_sprintf(o, "volume %s", volume);
    char directory[VOLUME_DIRECTORY_MAX];
    struct cli_work work = *o->work;
    uint64_t node_id = 0;
    uint64_t id = 0;
    work.client = *o->client;
    offsite_print("%s: restoring %s of %s on %s", label,
                  offsite_format_size(o, client_number(part, "bytes")),
                  offsite_format_age(o, client_text(part, "time")), node);
    CLIENT_TRY(cli_member_id(&work, node, &node_id));
    CLIENT_TRY(offsite_poll_api_until(o, offsite_sprintf(o, "the services of %s to stop", label),
                                      CLI_VOLUMES, have_services_stopped, volume));
    process_random(&id, sizeof(id));
    (void)volume_directory_name(bytes_of_str(volume), id | 1, directory);
    (void)json_object_set_new(
        queries, volume,
        json_string(offsite_sprintf(o, "node=%u&directory=%s", (unsigned)node_id, directory)));
    CLIENT_TRY(post_volume_action(o, queries, volume, "begin"));
    return unpack_part_into_volume_directory(o, label, part, (uint32_t)node_id, directory);
}

/* `query` is the volume's entry in `queries`. */
static int add_remaining_files(struct offsite_command_context *o, const char *volume,
                               const json_t *part, const char *query)
{
    const uint32_t node = (uint32_t)strtoul(strchr(query, '=') + 1, NULL, 10);
    return offsite_add_files_after_load(o, offsite_sprintf(o, "volume %s", volume), part, node,
                                        strrchr(query, '=') + 1);
}

/* Loads the dumps last, because a loader needs all volumes of its service. */
static int stage_volumes(struct offsite_command_context *o, json_t *parts, const json_t *nodes,
                         json_t *queries)
{
    const char *volume = NULL;
    const json_t *part = NULL;
    json_object_foreach(parts, volume, part)
    { /* an interrupted restore leaves its loader */
        CLIENT_TRY(is_dump(part)
                       ? remove_dump_loader_service(o, loader_name(o, client_text(part, "service")))
                       : CLIENT_OK);
    }
    json_object_foreach(parts, volume, part)
    {
        CLIENT_TRY(stage_volume(o, volume, part, client_text(nodes, volume), queries));
    }
    json_object_foreach(parts, volume, part)
    {
        CLIENT_TRY(is_dump(part) ? load_dump(o, volume, parts) : CLIENT_OK);
        CLIENT_TRY(add_remaining_files(o, volume, part, client_text(queries, volume)));
    }
    return CLIENT_OK;
}

/* Commits the volumes if `code`, the result of staging, is CLIENT_OK. After a failure, aborts the
 * remaining volumes. */
static int commit_or_abort_volumes(struct offsite_command_context *o, json_t *queries, int code)
{
    for (void *at = json_object_iter(queries); at != NULL;
         at = json_object_iter_next(queries, at)) {
        const char *volume = json_object_iter_key(at);
        code = code == CLIENT_OK ? post_volume_action(o, queries, volume, "commit") : code;
        if (code == CLIENT_OK) {
            offsite_print("volume %s: restored", volume);
        } else {
            (void)post_volume_action(o, queries, volume, "abort");
        }
    }
    return code;
}

int offsite_replace_volumes(struct offsite_command_context *o, json_t *parts, const json_t *nodes)
{
    json_t *queries = offsite_keep_json_until_exit(o, json_object());
    return commit_or_abort_volumes(o, queries, stage_volumes(o, parts, nodes, queries));
}

/* ---- flotilla offsite restore-volume --------------------------------------------------------- */

/* What the command is going to do. The objects are used as sets of their keys. */
struct volume_restore_plan {
    json_t *parts;    /* the part of each volume */
    json_t *nodes;    /* the name of each volume's target node */
    json_t *lost;     /* the ID of each unreachable node, by its name */
    json_t *services; /* the services to stop, and to start afterwards */
};

static void add_volume_services_to_plan(struct offsite_command_context *o,
                                        struct volume_restore_plan *plan, const json_t *volume)
{
    const json_t *services = json_object_get(volume, "services");
    JSON_IN_FOREACH (service, services) {
        const char *name = client_text(service, "name");
        /* If the service has a loader, an earlier attempt has stopped it. */
        const bool should_run = json_is_true(json_object_get(service, "enabled")) ||
                                !is_service_absent(volume, loader_name(o, name));
        if (should_run && !bytes_has_prefix(bytes_of_str(name), BYTES_LITERAL(OFFSITE_LOADER))) {
            (void)json_object_set(plan->services, name, json_true());
        }
    }
}

static int add_volume_to_restore_plan(struct offsite_command_context *o,
                                      struct volume_restore_plan *plan, const char *name,
                                      json_t *part, const json_t *volume)
{
    const bool is_unreachable = cli_fleet_field_is(volume, "state", "node_unreachable");
    const char *node = o->options->node != NULL ? o->options->node : client_text(volume, "node");
    if (part == NULL) {
        return client_next(
            client_fail(o->client, CLIENT_FAILED, "the backup has no volume %s", name),
            "flotilla offsite list FILE lists the backups, and --backup selects one");
    }
    if (o->options->node == NULL &&
        (volume == NULL || is_unreachable || cli_fleet_field_is(volume, "state", "node_removed"))) {
        return client_fail(o->client, CLIENT_FAILED,
                           "no reachable node has volume %s: choose one with --node", name);
    }
    offsite_print("The backup of volume %s is from %s. Later changes are lost.", name,
                  offsite_format_age(o, client_text(part, "time")));
    if (is_unreachable) {
        offsite_print("Its node %s is unreachable, and must be removed from the cluster.",
                      client_text(volume, "node"));
        (void)json_object_set(plan->lost, client_text(volume, "node"),
                              json_object_get(volume, "node_id"));
    }
    (void)json_object_set(plan->parts, name, part);
    (void)json_object_set_new(plan->nodes, name, json_string(node));
    add_volume_services_to_plan(o, plan, volume);
    return CLIENT_OK;
}

/* The service of an anonymous volume is left as it is, because the data goes to a named volume. */
static int add_argument_to_restore_plan(struct offsite_command_context *o,
                                        struct volume_restore_plan *plan, const char *name,
                                        const json_t *index, const json_t *volumes)
{
    json_t *part = json_object_get(json_object_get(index, "volumes"), name);
    const char *target = offsite_restored_name(o, name, part);
    if (target != name && o->options->node == NULL) {
        return client_fail(o->client, CLIENT_FAILED,
                           "the anonymous volume %s is restored into a new named volume: choose "
                           "its node with --node",
                           name);
    }
    return add_volume_to_restore_plan(o, plan, target, part, cli_volume_find(volumes, target));
}

static void warn_of_anonymous_data_on_lost_nodes(struct offsite_command_context *o,
                                                 const struct volume_restore_plan *plan,
                                                 const json_t *answer)
{
    const json_t *volumes = json_object_get(answer, CLI_ANONYMOUS_VOLUMES);
    JSON_IN_FOREACH (volume, volumes) {
        if (json_object_get(plan->lost, client_text(volume, "node")) != NULL &&
            json_is_true(json_object_get(volume, "has_data")) &&
            !json_is_true(json_object_get(volume, "detached"))) {
            (void)client_fail(o->client, CLIENT_OK,
                              "warning: after that removal, %s starts without the data in %s "
                              "unless you stop it first. Its anonymous volume is %s",
                              client_text(volume, "service"), client_text(volume, "path"),
                              client_text(volume, "name"));
        }
    }
}

static int confirm_plan(const struct offsite_command_context *o,
                        const struct volume_restore_plan *plan)
{
    if (json_object_size(plan->lost) > 0 && !o->work->options.yes &&
        !cli_needs_confirmation(o->work)) {
        return client_next(
            client_fail(o->client, CLIENT_FAILED,
                        "removing a node requires confirmation, so nothing was changed"),
            "run the command on a terminal, or add --yes");
    }
    return cli_confirm(o->work, "%s the services, and replace all data of the volumes?",
                       json_object_size(plan->lost) > 0 ? "Remove the unreachable node, stop"
                                                        : "Stop");
}

/* A removal cannot be undone, so it requires that the backup is readable, and that the nodes are
 * still unreachable after the prompt and the download. */
static int check_node_removal_is_safe(struct offsite_command_context *o,
                                      const struct volume_restore_plan *plan)
{
    json_t *table = NULL;
    if (json_object_size(plan->lost) == 0) {
        return CLIENT_OK;
    }
    if (offsite_verify_parts(o, "volume", plan->parts) > 0) {
        return client_fail(o->client, CLIENT_FAILED,
                           "the backup cannot be read, so nothing was changed: try again, or "
                           "select another backup with --backup");
    }
    CLIENT_TRY(offsite_api_get_json(o, OFFSITE_MEMBERS, &table));
    const json_t *members = json_object_get(table, "members");
    JSON_IN_FOREACH (member, members) {
        const char *name = client_text(member, "name");
        if (json_object_get(plan->lost, name) != NULL &&
            cli_fleet_field_is(member, "state", "alive")) {
            return client_fail(o->client, CLIENT_FAILED,
                               "%s is reachable again, so nothing was changed: check whether its "
                               "volumes still need a restore",
                               name);
        }
    }
    return CLIENT_OK;
}

static int require_live_node(struct offsite_command_context *o, const char *node)
{
    json_t *table = NULL;
    uint64_t id = 0;
    CLIENT_TRY(cli_member_id(o->work, node, &id));
    CLIENT_TRY(offsite_api_get_json(o, OFFSITE_MEMBERS, &table));
    return cli_fleet_field_is(cli_row(json_object_get(table, "members"), "id", id), "state",
                              "alive")
               ? CLIENT_OK
               : client_fail(o->client, CLIENT_FAILED, "--node: %s is not reachable", node);
}

static int replace_volumes_and_start_services(struct offsite_command_context *o,
                                              const struct volume_restore_plan *plan,
                                              const char *id)
{
    json_t *queries = offsite_keep_json_until_exit(o, json_object());
    const int staged = stage_volumes(o, plan->parts, plan->nodes, queries);
    const int code = commit_or_abort_volumes(o, queries, staged);
    /* This includes the first commit, which may have been applied although its request failed. */
    if (staged == CLIENT_OK && code != CLIENT_OK && json_object_size(queries) > 1) {
        const char *starts = "";
        for (void *at = json_object_iter(plan->services); at != NULL;
             at = json_object_iter_next(plan->services, at)) {
            starts = offsite_sprintf(o, "%s; then run flotilla start %s", starts,
                                     json_object_iter_key(at));
        }
        return client_next(client_fail(o->client, CLIENT_FAILED,
                                       "the restore has failed, and some volumes may be restored "
                                       "while others are not, so the services stay stopped"),
                           "fix the cause, and run this command again with --backup %s%s", id,
                           starts);
    }
    CLIENT_TRY(offsite_post_action_to_services(o, plan->services, "start"));
    if (code != CLIENT_OK) {
        return client_next(
            client_fail(
                o->client, CLIENT_FAILED,
                "the restore has failed; volumes that were not restored keep their contents"),
            "fix the cause, and run this command again with --backup %s", id);
    }
    offsite_print("The data was restored. Services started: %zu", json_object_size(plan->services));
    for (void *at = json_object_iter(plan->parts); at != NULL;
         at = json_object_iter_next(plan->parts, at)) {
        if (json_object_get(json_object_iter_value(at), "owner") != NULL) {
            offsite_explain_anonymous_restore(o, json_object_iter_value(at));
        }
    }
    return CLIENT_OK;
}

int offsite_restore_volumes(struct offsite_command_context *o)
{
    struct volume_restore_plan plan = {offsite_keep_json_until_exit(o, json_object()),
                                       offsite_keep_json_until_exit(o, json_object()),
                                       offsite_keep_json_until_exit(o, json_object()),
                                       offsite_keep_json_until_exit(o, json_object())};
    json_t *index = NULL;
    json_t *volumes = NULL;
    json_t *status = NULL;
    const char *id = NULL;
    if (o->options->node != NULL) {
        CLIENT_TRY(require_live_node(o, o->options->node));
    }
    CLIENT_TRY(offsite_api_get_json(o, OFFSITE_STATUS, &status));
    CLIENT_TRY(
        offsite_select_backup(o, client_text(status, "cluster_id"), o->args, o->arg_count, &id));
    CLIENT_TRY(offsite_read_backup_index(o, id, &index));
    CLIENT_TRY(offsite_api_get_json(o, CLI_VOLUMES, &volumes));
    for (size_t i = 0; i < o->arg_count; i++) {
        CLIENT_TRY(add_argument_to_restore_plan(o, &plan, o->args[i], index, volumes));
    }
    warn_of_anonymous_data_on_lost_nodes(o, &plan, volumes);
    CLIENT_TRY(confirm_plan(o, &plan));
    CLIENT_TRY(check_node_removal_is_safe(o, &plan));
    CLIENT_TRY(offsite_post_action_to_services(o, plan.services, "stop"));
    for (void *at = json_object_iter(plan.lost); at != NULL;
         at = json_object_iter_next(plan.lost, at)) {
        CLIENT_TRY(
            offsite_remove_member(o, (uint64_t)json_integer_value(json_object_iter_value(at))));
    }
    return replace_volumes_and_start_services(o, &plan, id);
}
