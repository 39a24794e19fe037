/* Protects the data in anonymous volumes (ADR 0130): chooses the rollout order for `flotilla
 * deploy`, and warns before a command makes instances leave such data. */
#include "fleet/fleet_anonymous.h"
#include "fleet_cli/cli_deploy.h"
#include "fleet_cli/cli_volume.h"
#include "image_config/image_volumes.h"
#include "json_in/json_in.h"
#include "level/level.h"

#include <stdio.h>

#define KEPT_AND_LISTED "is deleted after 7 days; see flotilla volume ls"

_Static_assert(FLEET_DETACHED_KEPT_MS == 7 * 24 * 3600 * 1000, "messages name the time");

static bool is_set(const json_t *object, const char *key)
{
    return json_is_true(json_object_get(object, key));
}

static bool has_current_data(const json_t *volume)
{
    return is_set(volume, "has_data") && !is_set(volume, "detached");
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

/* True if `flotilla scale` may stop the volume's instance. */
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
    return count > 0 && (is_set(volume, "keeps_oldest") ? older >= count : all > count);
}

bool cli_anonymous_warn_of_action(const struct cli_work *work, const char *service,
                                  enum cli_anonymous_action action, uint64_t count)
{
    json_t *answer = cli_fleet_try_get(&work->client, CLI_VOLUMES);
    const json_t *volumes = json_object_get(answer, CLI_ANONYMOUS_VOLUMES);
    bool has_warned = false;
    JSON_IN_FOREACH (volume, volumes) {
        const char *effect = NULL;
        if (!has_current_data(volume) || !cli_fleet_field_is(volume, "service", service)) {
            continue;
        }
        if (action == CLI_ANONYMOUS_REMOVE) {
            effect = "a later deployment will not get";
        } else if (action == CLI_ANONYMOUS_SCALE && exceeds_count(volumes, volume, count)) {
            effect = "scaling down can leave behind";
        } else if (action == CLI_ANONYMOUS_REPLACE && is_set(volume, "overlaps")) {
            effect = "without \"rollout.order: stop-first\", the new instance starts without";
        }
        if (effect != NULL) {
            warn_of_volume(work, volume, effect);
            has_warned = true;
        }
    }
    json_decref(answer);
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
        if (is_set(volume, "pins") || json_object_get(tied, service) != NULL) {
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
    return is_left;
}

/* ---- deploy ---------------------------------------------------------------------------------- */

/* What the cluster has for the service that is being deployed. Members may be NULL. */
struct deployed_state {
    json_t *service;
    json_t *release; /* the newest one */
    json_t *volumes;
};

static void fetch_deployed_state(const struct deploy_service_definition *s,
                                 struct deployed_state *ret_state)
{
    char path[2 * CLI_FLEET_PATH_MAX];
    const struct client *client = &s->work.client;
    (void)snprintf(path, sizeof(path), CLI_FLEET_SERVICES "/%s", s->name);
    ret_state->service = cli_fleet_try_get(client, path);
    (void)snprintf(path, sizeof(path), CLI_FLEET_SERVICES "/%s/releases/%u", s->name,
                   cli_fleet_uint_field(json_object_get(ret_state->service, "release"), "number"));
    ret_state->release = ret_state->service != NULL ? cli_fleet_try_get(client, path) : NULL;
    ret_state->volumes = cli_fleet_try_get(client, CLI_VOLUMES);
}

static json_t *get_or_add(json_t *object, const char *key, json_t *(*make)(void))
{
    if (json_object_get(object, key) == NULL) {
        check_allocated(json_object_set_new(object, key, make()) == 0);
    }
    return json_object_get(object, key);
}

/* Before feature version 4, the import made an anonymous volume a named one. Keeps such a volume of
 * the deployed release, and returns true, if the imported file now has `path` in its place. */
static bool adopt_named_volume(struct deploy_service_definition *s,
                               const struct deployed_state *state, struct bytes path)
{
    const json_t *entries = json_object_get(json_object_get(state->release, "file"), "volumes");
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
            (void)json_array_append_new(get_or_add(s->json, "volumes", json_array),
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
    const json_t *rollout = json_object_get(json_object_get(state->release, "file"), "rollout");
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
    if (!is_chosen && !manifest_stops_first(m)) {
        (void)client_fail(
            &s->work.client, CLIENT_OK,
            "warning: each instance has its own data in %.*s, and its replacement "
            "starts without that data after a release, flotilla restart, a drain or "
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

static bool has_anonymous_volumes_feature(const struct client *client)
{
    json_t *status = cli_fleet_try_get(client, "/v1/flotilla/status");
    const bool has = client_number(json_object_get(status, "level"), "level") >= LEVEL_FOURTH;
    json_decref(status);
    return has;
}

static void review_paths(struct deploy_service_definition *s, struct bytes paths)
{
    struct deployed_state state;
    const bool has_feature = paths.len == 0 || has_anonymous_volumes_feature(&s->work.client);
    fetch_deployed_state(s, &state);
    const bool is_chosen = should_choose_stop_first(&s->manifest, &state);
    warn_of_unmounted_data(s, &state, paths);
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
        if (is_chosen) {
            (void)json_object_set_new(get_or_add(s->json, "rollout", json_object), "order",
                                      json_string("stop-first"));
        }
    }
    json_decref(state.service);
    json_decref(state.release);
    json_decref(state.volumes);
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
        review_paths(s, buf_bytes(&paths));
    }
    buf_done(&paths);
    return code;
}
