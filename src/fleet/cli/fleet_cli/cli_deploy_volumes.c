/* Finds the services of a file that must run on one node, because volumes connect them. The cluster
 * gets one service at a time, so each service carries the needs of its group in `volume_group`.
 * Also decides whether instances may overlap, where the file leaves that to the image. */
#include "fleet/fleet_anonymous.h"
#include "fleet_cli/cli_deploy.h"
#include "fleet_cli/cli_volume.h"
#include "image_config/image_volumes.h"
#include "json_in/json_in.h"
#include "level/level.h"
#include "manifest/manifest_project.h"
#include "manifest/manifest_volume.h"
#include "place/place.h"

#include <stdio.h>

struct volume_group {
    json_t *members; /* set of the names of services */
    json_t *volumes; /* set of cluster-wide names */
    json_t *labels;  /* set */
    uint64_t memory;
    uint64_t cpu;
};

/* Writes the cluster-wide name of the manifest's volume at `index` to `dest`, and returns it. */
static const char *volume_name_at(const struct manifest *m, uint32_t index,
                                  char dest[2 * MANIFEST_NAME_MAX + 2])
{
    char label[MANIFEST_NAME_MAX];
    const struct bytes name = manifest_volume_at(m, index).name;
    const bool is_complete = m->project.len == 0 || manifest_is_volume_external(m, name) ||
                             manifest_strip_project(m->project, name).len < name.len;
    const struct bytes prefix =
        is_complete ? BYTES_LITERAL("") : manifest_project_label(m->project, label);
    (void)snprintf(dest, 2 * MANIFEST_NAME_MAX + 2, "%.*s%s%.*s", BYTES_PRINT(prefix),
                   is_complete ? "" : "-", BYTES_PRINT(name));
    return dest;
}

static void add_member(struct volume_group *group, const struct deploy_service_definition *s)
{
    const struct manifest *m = &s->manifest;
    char name[2 * MANIFEST_NAME_MAX + 2];
    (void)json_object_set_new(group->members, s->name, json_true());
    for (uint32_t i = 0; i < m->volumes.count; i++) {
        (void)json_object_set_new(group->volumes, volume_name_at(m, i, name), json_true());
    }
    JSON_IN_FOREACH (label, json_object_get(json_object_get(s->json, "place"), "require")) {
        (void)json_object_set_new(group->labels, json_string_value(label), json_true());
    }
    if (manifest_is_container(m)) {
        (void)json_object_set_new(group->labels, PLACE_CONTAINERS_LABEL "=ready", json_true());
    }
    group->memory += m->limit.memory * max_u64(m->scale.min, 1);
    group->cpu += m->limit.cpu * max_u64(m->scale.min, 1);
}

static bool uses_volume_of(const struct volume_group *group, const struct manifest *m)
{
    char name[2 * MANIFEST_NAME_MAX + 2];
    for (uint32_t i = 0; i < m->volumes.count; i++) {
        if (json_object_get(group->volumes, volume_name_at(m, i, name)) != NULL) {
            return true;
        }
    }
    return false;
}

/* Adds the service at `first` and all services that are connected to it, and marks them in
 * `is_grouped`. */
static void collect_group(const struct deploy_command *d, size_t first, bool *is_grouped,
                          struct volume_group *group)
{
    for (bool has_grown = true; has_grown;) {
        has_grown = false;
        for (size_t i = first; i < d->count; i++) {
            if (!is_grouped[i] && (i == first || uses_volume_of(group, &d->services[i].manifest))) {
                add_member(group, &d->services[i]);
                is_grouped[i] = has_grown = true;
            }
        }
    }
}

/* Fails if the cluster has volumes of the group on different nodes. */
static int check_one_node(const struct deploy_command *d, const struct volume_group *group,
                          const json_t *existing)
{
    const json_t *first = NULL;
    JSON_IN_FOREACH (volume, json_object_get(existing, "volumes")) {
        if (json_object_get(group->volumes, client_text(volume, "name")) == NULL) {
            continue;
        }
        first = first != NULL ? first : volume;
        if (client_number(volume, "node_id") != client_number(first, "node_id")) {
            (void)client_fail(&d->work->client, CLIENT_FAILED,
                              "volumes %s and %s are on different nodes, but the services that "
                              "share them need one node",
                              client_text(first, "name"), client_text(volume, "name"));
            return client_next(CLIENT_FAILED, "flotilla volume move %s %s",
                               client_text(volume, "name"), client_text(first, "node"));
        }
    }
    return CLIENT_OK;
}

static json_t *list_keys(json_t *set)
{
    json_t *list = json_array();
    for (void *at = json_object_iter(set); at != NULL; at = json_object_iter_next(set, at)) {
        (void)json_array_append_new(list, json_string(json_object_iter_key(at)));
    }
    return list;
}

static void describe_group_to_members(struct deploy_command *d, const struct volume_group *group)
{
    json_t *key = json_pack("{so}", "volumes", list_keys(group->volumes));
    if (json_object_size(group->labels) > 0) {
        (void)json_object_set_new(key, "require", list_keys(group->labels));
    }
    if (group->memory > 0) {
        (void)json_object_set_new(
            key, "memory", json_sprintf("%lluKiB", (unsigned long long)group->memory / 1024));
    }
    if (group->cpu > 0) {
        (void)json_object_set_new(key, "cpu",
                                  json_sprintf("%llum", (unsigned long long)group->cpu));
    }
    for (size_t i = 0; i < d->count; i++) {
        if (json_object_get(group->members, d->services[i].name) != NULL) {
            (void)json_object_set(d->services[i].json, "volume_group", key);
        }
    }
    json_decref(key);
}

static int announce_group(struct deploy_command *d, const struct volume_group *group)
{
    json_t *existing = fleet_options(d->work)->only == NULL
                           ? cli_fleet_try_get(&d->work->client, CLI_VOLUMES)
                           : NULL;
    const int code = check_one_node(d, group, existing);
    json_decref(existing);
    CLIENT_TRY(code);
    json_t *status = cli_fleet_try_get(&d->work->client, "/v1/flotilla/status");
    if (client_number(json_object_get(status, "level"), "level") >= LEVEL_FOURTH) {
        describe_group_to_members(d, group);
    }
    json_decref(status);
    return CLIENT_OK;
}

int cli_deploy_group_by_volumes(struct deploy_command *d)
{
    bool is_grouped[DOC_SERVICES_MAX] = {false};
    int code = CLIENT_OK;
    for (size_t i = 0; i < d->count && code == CLIENT_OK; i++) {
        if (is_grouped[i] || d->services[i].manifest.volumes.count == 0) {
            continue;
        }
        struct volume_group group = {json_object(), json_object(), .labels = json_object()};
        collect_group(d, i, is_grouped, &group);
        if (json_object_size(group.members) > 1) {
            code = announce_group(d, &group);
        }
        json_decref(group.members);
        json_decref(group.volumes);
        json_decref(group.labels);
    }
    return code;
}

static bool has_anonymous_data(const struct manifest *m, const struct image_config *image)
{
    struct buf paths;
    buf_init(&paths, FLEET_ANONYMOUS_PATHS_MAX);
    bool found = image_list_anonymous_volumes(image, m, &paths) != ERR_OK;
    for (struct bytes list = buf_bytes(&paths), path;
         !found && image_next_volume_path(&list, &path);) {
        found = fleet_path_has_data(path);
    }
    buf_done(&paths);
    return found;
}

void cli_deploy_resolve_order(struct deploy_service_definition *s, const struct image_config *image)
{
    struct manifest *m = &s->manifest;
    if (m->rollout.order != MANIFEST_ORDER_AUTO) {
        return;
    }
    const bool overlaps = !m->exclusive && m->listen != MANIFEST_LISTEN_NONE &&
                          (m->port > 0 || image->ports.count > 0) && !has_anonymous_data(m, image);
    m->rollout.order = overlaps ? MANIFEST_START_FIRST : MANIFEST_STOP_FIRST;
    (void)json_object_set_new(json_object_get(s->json, "rollout"), "order",
                              json_string(overlaps ? "start-first" : "stop-first"));
}
