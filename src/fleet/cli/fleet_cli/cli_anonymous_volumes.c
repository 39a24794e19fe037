/* Protects the data in anonymous volumes (ADR 0130): chooses the rollout order for `flotilla
 * deploy`, and warns before a command makes instances leave such data, or lose data outside
 * volumes (ADR 0220). */
#include "fleet/fleet_anonymous.h"
#include "fleet_cli/cli_deploy.h"
#include "fleet_cli/cli_volume.h"
#include "image_config/image_database.h"
#include "image_config/image_volumes.h"
#include "json_in/json_in.h"
#include "json_in/json_member.h"
#include "level/level.h"
#include "rollout/rollout_stray.h"

#include <stdio.h>

#define RESTART_DISCARDS "a restart discards"

#define KEPT_AND_LISTED "is deleted after 7 days; see flotilla volume ls"

_Static_assert(FLEET_DETACHED_KEPT_MS == 7 * 24 * 3600 * 1000, "messages name the time");

static bool has_current_data(const json_t *volume)
{
    return json_member_is_true(volume, "has_data") && !json_member_is_true(volume, "detached");
}

/* What the cluster has for a service. Members may be NULL. */
struct deployed_state {
    json_t *service;
    json_t *release; /* the newest one */
    json_t *volumes;
};

static void fetch_deployed_state(const struct client *client, const char *name,
                                 struct deployed_state *ret_state)
{
    char path[2 * CLI_FLEET_PATH_MAX];
    (void)snprintf(path, sizeof(path), CLI_FLEET_SERVICES "/%s", name);
    ret_state->service = cli_fleet_try_get(client, path);
    (void)snprintf(path, sizeof(path), CLI_FLEET_SERVICES "/%s/releases/%u", name,
                   cli_fleet_uint_field(json_object_get(ret_state->service, "release"), "number"));
    ret_state->release = ret_state->service != NULL ? cli_fleet_try_get(client, path) : NULL;
    ret_state->volumes = cli_fleet_try_get(client, CLI_VOLUMES);
}

static void deployed_state_done(struct deployed_state *state)
{
    json_decref(state->service);
    json_decref(state->release);
    json_decref(state->volumes);
}

static const json_t *deployed_key(const struct deployed_state *state, const char *key)
{
    return json_object_get(json_object_get(state->release, "file"), key);
}

/* ---- host names ------------------------------------------------------------------------------ */

/* `service` has data that may be stored under the host name `before`. */
static void warn_of_host_name(const struct client *client, const char *service, const char *before,
                              const char *change)
{
    (void)client_fail(client, CLIENT_OK,
                      "warning: %s the host name of %s. A program that stores its data under that "
                      "name, such as RabbitMQ, then starts empty. To keep the name, set "
                      "\"container.hostname: %s\"",
                      change, service, before);
}

/* A service that is deployed again gets the number 1 in its default host name. */
static void warn_of_host_name_after_removal(const struct client *client, const char *service,
                                            const struct deployed_state *state)
{
    const char *name = client_text(state->service, "default_hostname");
    const char *number = strrchr(name, '-');
    if (number != NULL && strcmp(number, "-1") != 0 &&
        json_array_size(deployed_key(state, "volumes")) > 0 &&
        client_text(deployed_key(state, "container"), "hostname")[0] == '\0') {
        warn_of_host_name(client, service, name, "a later deployment changes");
    }
}

static void warn_of_new_host_name(const struct deploy_service_definition *s,
                                  const struct deployed_state *state)
{
    const char *usual = client_text(state->service, "default_hostname");
    const char *given = client_text(deployed_key(state, "container"), "hostname");
    const char *before = given[0] != '\0' ? given : usual;
    const struct bytes wanted = s->manifest.container.hostname;
    if (usual[0] != '\0' && !bytes_eq_str(wanted.len > 0 ? wanted : bytes_of_str(usual), before)) {
        warn_of_host_name(&s->work.client, s->name, before, "this release changes");
    }
}

/* ---- commands that stop instances ------------------------------------------------------------ */

static void warn_of_volume(const struct cli_work *work, const json_t *volume, const char *effect)
{
    (void)client_fail(&work->client, CLIENT_OK,
                      "warning: %s the data in %s of %s. That data stays on %s as the volume %s, "
                      "and " KEPT_AND_LISTED,
                      effect, client_text(volume, "path"), client_text(volume, "instance"),
                      client_text(volume, "node"), client_text(volume, "name"));
}

/* True if `flotilla app scale` may stop the volume's instance. */
static bool exceeds_count(const json_t *volumes, const json_t *volume, uint64_t count)
{
    size_t all = 0;
    size_t older = 0;
    JSON_IN_FOREACH (other, volumes) {
        if (has_current_data(other) &&
            cli_fleet_field_is(other, "service", client_text(volume, "service")) &&
            cli_fleet_field_is(other, "path", client_text(volume, "path"))) {
            all++;
            older += client_number(other, "host_number") < client_number(volume, "host_number");
        }
    }
    return count > 0 &&
           (json_member_is_true(volume, "keeps_oldest") ? older >= count : all > count);
}

/* `node` is 0 for all nodes. A script in a terminal must not meet a new question, so only the
 * second edition asks for confirmation. */
static bool warn_of_stray_data(const struct cli_work *work, const json_t *service, uint64_t node,
                               const char *effect)
{
    bool has_warned = false;
    JSON_IN_FOREACH (one, json_object_get(service, "instances")) {
        const json_t *database = json_array_get(json_object_get(one, CLI_STRAY_DATABASES), 0);
        const json_t *file = json_array_get(json_object_get(one, CLI_STRAY_FILES), 0);
        if ((database != NULL || file != NULL) && cli_fleet_field_is(one, "wish", "serving") &&
            !cli_fleet_field_is_truthy(one, "captured_volume") &&
            (node == 0 || client_number(one, "node_id") == node)) {
            has_warned = true;
            (void)client_fail(&work->client, CLIENT_OK,
                              "warning: %s %s %s, which %s keeps outside every volume; flotilla "
                              "volume capture saves such data",
                              effect, database != NULL ? "the database" : "files such as",
                              json_string_value(database != NULL ? database : file),
                              client_text(one, "id"));
        }
    }
    return has_warned && client_number(service, "edition") >= 2;
}

/* True if the cluster rejects a restart of the service, and says why. */
static bool has_protected_data(const json_t *service)
{
    bool found = false;
    JSON_IN_FOREACH (one, json_object_get(service, "instances")) {
        if (!cli_fleet_field_is(one, "wish", "serving")) {
            continue; /* the cluster protects only the instances that serve */
        }
        found |= json_array_size(json_object_get(one, CLI_STRAY_DATABASES)) > 0;
        JSON_IN_FOREACH (path, json_object_get(one, CLI_STRAY_FILES)) {
            found |= rollout_stray_is_user_content(json_in_text(path));
        }
    }
    return found && client_number(service, "edition") >= 2;
}

void cli_anonymous_warn_of_new_values(const struct cli_work *work, const json_t *service)
{
    if (!has_protected_data(service)) {
        (void)warn_of_stray_data(work, service, 0, RESTART_DISCARDS);
    }
}

static bool warn_of_discarded_instances(const struct cli_work *work, const char *name,
                                        enum cli_anonymous_action action, uint64_t count)
{
    char path[2 * CLI_FLEET_PATH_MAX];
    (void)snprintf(path, sizeof(path), CLI_FLEET_SERVICES "/%s", name);
    json_t *service = cli_fleet_try_get(&work->client, path);
    const char *effect = "this discards";
    if (action == CLI_ANONYMOUS_SCALE) {
        effect = count < client_number(service, "count") ? "scaling down can discard" : NULL;
    } else if (action == CLI_ANONYMOUS_RESTART) {
        effect = has_protected_data(service) ? NULL : RESTART_DISCARDS;
    } else if (action == CLI_ANONYMOUS_ROLLBACK) {
        effect = NULL; /* the command prints the warning of the response */
    }
    const bool needs_confirmation = effect != NULL && warn_of_stray_data(work, service, 0, effect);
    json_decref(service);
    return needs_confirmation;
}

bool cli_anonymous_warn_of_action(const struct cli_work *work, const char *service,
                                  enum cli_anonymous_action action, uint64_t count)
{
    struct deployed_state state = {0};
    if (action == CLI_ANONYMOUS_REMOVE) {
        fetch_deployed_state(&work->client, service, &state);
        warn_of_host_name_after_removal(&work->client, service, &state);
    } else {
        state.volumes = cli_fleet_try_get(&work->client, CLI_VOLUMES);
    }
    const json_t *volumes = json_object_get(state.volumes, CLI_ANONYMOUS_VOLUMES);
    bool has_warned = warn_of_discarded_instances(work, service, action, count);
    JSON_IN_FOREACH (volume, volumes) {
        const char *effect = NULL;
        if (!has_current_data(volume) || !cli_fleet_field_is(volume, "service", service)) {
            continue;
        }
        if (action == CLI_ANONYMOUS_REMOVE) {
            effect = "a later deployment will not get";
        } else if (action == CLI_ANONYMOUS_SCALE && exceeds_count(volumes, volume, count)) {
            effect = "scaling down can leave behind";
        } else if ((action == CLI_ANONYMOUS_ROLLBACK || action == CLI_ANONYMOUS_RESTART) &&
                   json_member_is_true(volume, "overlaps")) {
            effect = "without \"rollout.order: stop-first\", the new instance starts without";
        }
        if (effect != NULL) {
            warn_of_volume(work, volume, effect);
            has_warned = true;
        }
    }
    deployed_state_done(&state);
    return has_warned;
}

bool cli_anonymous_warn_of_drain(const struct cli_work *work, uint64_t node, json_t *tied)
{
    json_t *answer = cli_fleet_try_get(&work->client, CLI_VOLUMES);
    const json_t *volumes = json_object_get(answer, CLI_ANONYMOUS_VOLUMES);
    bool is_left = false;
    JSON_IN_FOREACH (volume, volumes) {
        const char *service = client_text(volume, "service");
        if (!has_current_data(volume) || client_number(volume, "node_id") != node) {
            continue;
        }
        if (json_member_is_true(volume, "pins") || json_object_get(tied, service) != NULL) {
            (void)client_fail(&work->client, CLIENT_OK,
                              "warning: %s stays on %s with the data in %s, which is in the "
                              "anonymous volume %s. To move it, back it up, restore it into a "
                              "named volume on another node, and deploy the service with that one",
                              service, client_text(volume, "node"), client_text(volume, "path"),
                              client_text(volume, "name"));
            (void)json_object_set(tied, service, json_true());
        } else {
            warn_of_volume(work, volume, "an instance on another node starts without");
            is_left = true;
        }
    }
    json_decref(answer);
    answer = cli_fleet_try_get(&work->client, CLI_FLEET_SERVICES "?instances");
    JSON_IN_FOREACH (service, json_object_get(answer, "services")) {
        if (json_object_get(tied, client_text(service, "name")) == NULL) {
            is_left |= warn_of_stray_data(work, service, node, "the drain discards");
        }
    }
    json_decref(answer);
    return is_left;
}

/* ---- deploy ---------------------------------------------------------------------------------- */

/* Before feature version 4, the import made an anonymous volume a named one. Keeps such a volume of
 * the deployed release, and returns true, if the imported file now has `path` in its place. */
static bool adopt_named_volume(struct deploy_service_definition *s,
                               const struct deployed_state *state, struct bytes path)
{
    const json_t *entries = deployed_key(state, "volumes");
    const struct shape_list listed = s->manifest.container.volumes;
    bool is_listed = false;
    for (uint32_t i = 0; i < listed.count; i++) {
        is_listed = is_listed || bytes_eq(listed.at[i].name, path);
    }
    JSON_IN_FOREACH (entry, entries) {
        const struct bytes text = json_in_text(entry);
        const size_t colon = bytes_find(text, ':');
        if (is_listed && s->manifest.project.len > 0 && s->manifest.scale.max <= 1 &&
            colon < text.len && bytes_eq(bytes_from(text, colon + 1), path)) {
            (void)json_array_append_new(json_member_get_or_add(s->json, "volumes", json_array),
                                        json_deep_copy(entry));
            cli_fleet_print(&s->work, "%.*s stays in the volume %.*s", BYTES_PRINT(path),
                            (int)colon, (const char *)text.data);
            return true;
        }
    }
    return false;
}

/* A service that is deployed already keeps its order, unless it comes from a Compose project. */
static bool should_choose_stop_first(const struct manifest *m, const struct deployed_state *state)
{
    const json_t *rollout = deployed_key(state, "rollout");
    if (m->rollout.order != MANIFEST_ORDER_UNSET || manifest_stops_first(m)) {
        return false;
    }
    if (cli_fleet_field_is(rollout, "order", "stop-first")) {
        return true;
    }
    return m->route.count == 0 &&
           (m->project.len > 0 ? m->scale.min == m->scale.max
                               : m->scale.max == 1 && state->service == NULL);
}

static bool has_volume_at(const struct deploy_service_definition *s,
                          const struct deployed_state *state, struct bytes path)
{
    const json_t *volumes = json_object_get(state->volumes, CLI_ANONYMOUS_VOLUMES);
    JSON_IN_FOREACH (volume, volumes) {
        if (has_current_data(volume) && cli_fleet_field_is(volume, "service", s->name) &&
            bytes_eq_str(path, client_text(volume, "path"))) {
            return true;
        }
    }
    return false;
}

static void describe_path(const struct deploy_service_definition *s,
                          const struct deployed_state *state, struct bytes path, bool is_chosen)
{
    const struct manifest *m = &s->manifest;
    if (m->sidecar_of.len > 0) {
        (void)client_fail(&s->work.client, CLIENT_OK,
                          "warning: a sidecar can leave its data in %.*s behind whenever an "
                          "instance of %.*s is replaced. To keep the data, mount a named volume",
                          BYTES_PRINT(path), BYTES_PRINT(m->sidecar_of));
        return;
    }
    if (!is_chosen && !manifest_stops_first(m)) {
        (void)client_fail(
            &s->work.client, CLIENT_OK,
            "warning: each instance has its own data in %.*s, and its replacement "
            "starts without that data after a release, flotilla app restart, a drain or "
            "the loss of a node. To keep the data, set \"rollout.order: stop-first\". "
            "Data that is left behind " KEPT_AND_LISTED,
            BYTES_PRINT(path));
        return;
    }
    cli_fleet_print(&s->work, "%.*s is kept in an anonymous volume%s", BYTES_PRINT(path),
                    is_chosen ? ", so an instance stops before its replacement starts; "
                                "\"rollout.order: start-first\" overlaps them instead"
                              : "");
    if (m->volumes.count == 0 && (m->exclusive || m->scale.max > 1)) {
        (void)client_fail(&s->work.client, CLIENT_OK,
                          "warning: an instance leaves its data in %.*s behind after a drain, the "
                          "loss of its node or scaling down. That data " KEPT_AND_LISTED,
                          BYTES_PRINT(path));
    }
    if (cli_fleet_uint_field(state->service, "ready") > 0 && !has_volume_at(s, state, path)) {
        (void)client_fail(&s->work.client, CLIENT_OK,
                          "warning: the running instances have no anonymous volume at %.*s, so "
                          "their replacements start without the files that are there now",
                          BYTES_PRINT(path));
    }
}

/* Warns of data that the release hides, typically under a new named volume. */
static void warn_of_unmounted_data(const struct deploy_service_definition *s,
                                   const struct deployed_state *state, struct bytes paths)
{
    const json_t *volumes = json_object_get(state->volumes, CLI_ANONYMOUS_VOLUMES);
    JSON_IN_FOREACH (volume, volumes) {
        bool is_used = !has_current_data(volume) || !cli_fleet_field_is(volume, "service", s->name);
        for (struct bytes list = paths, path; image_next_volume_path(&list, &path);) {
            is_used = is_used || bytes_eq_str(path, client_text(volume, "path"));
        }
        if (!is_used) {
            (void)client_fail(&s->work.client, CLIENT_OK,
                              "warning: this release does not mount the anonymous volume %s, which "
                              "has the earlier data of %s; save it with flotilla volume backup, or "
                              "delete it with flotilla volume rm",
                              client_text(volume, "name"), client_text(volume, "path"));
        }
    }
}

/* Warns that a service which was removed does not get its data back. */
static void warn_of_removed_data(const struct deploy_service_definition *s,
                                 const struct deployed_state *state)
{
    const json_t *volumes = json_object_get(state->volumes, CLI_ANONYMOUS_VOLUMES);
    JSON_IN_FOREACH (volume, volumes) {
        if (state->service == NULL && json_member_is_true(volume, "has_data") &&
            cli_fleet_field_is(volume, "service", s->name)) {
            (void)client_fail(&s->work.client, CLIENT_OK,
                              "warning: %s starts without the data that it had in %s before its "
                              "removal. To use that data, back up the volume %s before it expires, "
                              "and restore it into a named volume",
                              s->name, client_text(volume, "path"), client_text(volume, "name"));
        }
    }
}

static bool has_anonymous_volumes_feature(const struct client *client)
{
    json_t *status = cli_fleet_try_get(client, "/v1/flotilla/status");
    const bool has = client_number(json_object_get(status, "level"), "level") >= LEVEL_FOURTH;
    json_decref(status);
    return has;
}

/* With a named volume, the server's variables or arguments presumably put its data there. */
static void warn_of_database(const struct deploy_service_definition *s,
                             const struct image_config *image, struct bytes path)
{
    const char *database = image_identify_database(image).name;
    if (database != NULL && s->manifest.volumes.count == 0 && !s->manifest.backup.skip &&
        !s->manifest.preview) {
        (void)client_fail(&s->work.client, CLIENT_OK,
                          "warning: %s has its data in an anonymous volume, which gets no "
                          "consistent backup. Mount a named volume at %.*s and set backup.dump, or "
                          "set backup.skip if you do not need the data",
                          database, BYTES_PRINT(path));
    }
}

static void review_paths(struct deploy_service_definition *s, const struct image_config *image,
                         struct bytes paths)
{
    struct deployed_state state;
    const bool has_feature = paths.len == 0 || has_anonymous_volumes_feature(&s->work.client);
    fetch_deployed_state(&s->work.client, s->name, &state);
    const bool is_chosen = should_choose_stop_first(&s->manifest, &state);
    warn_of_unmounted_data(s, &state, paths);
    warn_of_removed_data(s, &state);
    warn_of_new_host_name(s, &state);
    for (struct bytes path; image_next_volume_path(&paths, &path);) {
        if (!fleet_path_has_data(path) || adopt_named_volume(s, &state, path)) {
            continue;
        }
        if (!has_feature) {
            (void)client_fail(&s->work.client, CLIENT_OK,
                              "warning: the data in %.*s is lost whenever an instance restarts. "
                              "Add a volume at that path, or upgrade to feature version 4",
                              BYTES_PRINT(path));
            continue;
        }
        describe_path(s, &state, path, is_chosen);
        warn_of_database(s, image, path);
        if (is_chosen) {
            (void)json_object_set_new(json_member_get_or_add(s->json, "rollout", json_object),
                                      "order", json_string("stop-first"));
        }
    }
    deployed_state_done(&state);
}

int cli_deploy_review_anonymous_volumes(struct deploy_service_definition *s,
                                        const struct image_config *image)
{
    struct buf paths;
    int code = CLIENT_OK;
    buf_init(&paths, FLEET_ANONYMOUS_PATHS_MAX);
    if (image_list_anonymous_volumes(image, &s->manifest, &paths) != ERR_OK) {
        code = client_fail(&s->work.client, CLIENT_FAILED,
                           "the paths in the image's VOLUME and in container.volumes exceed the "
                           "limit of %d bytes: mount a common parent directory",
                           FLEET_ANONYMOUS_PATHS_MAX);
    } else if (!s->manifest.job.given) {
        review_paths(s, image, buf_bytes(&paths));
    }
    buf_done(&paths);
    return code;
}
