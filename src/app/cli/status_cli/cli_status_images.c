/* Finds the databases for whose tag the cluster already runs a newer image, as after a pull in
 * staging. No registry is contacted.
 *
 * Images are compared by the time of their build. The time of a release would mislead, because a
 * rollback or a new secret makes a new release of an old image. */
#include "cli_common/cli_project.h"
#include "fleet_cli/fleet_cli.h"
#include "image_config/image_source.h"
#include "json_in/json_in.h"
#include "status_cli/status_cli_priv.h"

#include <stdio.h>

enum {
    REQUEST_TIMEOUT_S = 3
};

struct image_search {
    struct client client;
    json_t *services;
    json_t *configs; /* by image ID; null for one that could not be read */
};

/* Gives a database's "release" the value of its stable release, which a failed one may hide. */
static void select_stable_release(const struct image_search *search, json_t *service)
{
    const unsigned stable = cli_fleet_uint_field(service, "stable");
    char target[CLI_FLEET_PATH_MAX];
    if (cli_fleet_uint_field(json_object_get(service, "release"), "number") == stable) {
        return;
    }
    (void)json_object_del(service, "release");
    if (stable > 0 && cli_fleet_field_is_truthy(service, "database")) {
        (void)snprintf(target, sizeof(target), CLI_FLEET_SERVICES "/%s/releases/%u?stale",
                       client_text(service, "name"), stable);
        (void)json_object_set_new(service, "release", cli_fleet_try_get(&search->client, target));
    }
}

/* False unless the release's image has come from a registry, and the caller may see its ID. */
static bool parse_pulled_image(const json_t *release, struct image_name *ret_name)
{
    return cli_fleet_field_is_truthy(release, "image_digest") &&
           cli_fleet_field_is_truthy(release, "image_id") &&
           image_name_parse(bytes_of_str(client_text(release, "image")), ret_name);
}

static bool has_tag(const json_t *release, const struct image_name *wanted)
{
    struct image_name name;
    return parse_pulled_image(release, &name) && strcmp(name.registry, wanted->registry) == 0 &&
           strcmp(name.repository, wanted->repository) == 0 &&
           strcmp(name.reference, wanted->reference) == 0;
}

static const json_t *get_image_config(const struct image_search *search, const json_t *release)
{
    const char *id = client_text(release, "image_id");
    char target[CLI_FLEET_PATH_MAX];
    if (json_object_size(search->configs) == 0) {
        client_find_key(&search->client); /* the request needs the permission to deploy */
    }
    if (json_object_get(search->configs, id) == NULL) {
        (void)snprintf(target, sizeof(target), "/v1/fleet/images/%s", id);
        json_t *config = cli_fleet_try_get(&search->client, target);
        (void)json_object_set_new(search->configs, id, config != NULL ? config : json_null());
    }
    return json_object_get(search->configs, id);
}

static bool has_newer_image(const struct image_search *search, const json_t *release,
                            const json_t *than)
{
    if (cli_fleet_field_is(release, "image_id", client_text(than, "image_id"))) {
        return false;
    }
    const json_t *earlier = get_image_config(search, than);
    const json_t *later = get_image_config(search, release);
    return cli_fleet_field_is(later, "architecture", client_text(earlier, "architecture")) &&
           cli_fleet_time_field(earlier, "created") > 0 &&
           cli_fleet_time_field(later, "created") > cli_fleet_time_field(earlier, "created");
}

/* Returns a service that runs a newer image of the database's tag, or NULL. */
static const json_t *find_newer_service(const struct image_search *search, const json_t *database)
{
    const json_t *own = json_object_get(database, "release");
    struct image_name name;
    if (!parse_pulled_image(own, &name)) {
        return NULL;
    }
    JSON_IN_FOREACH (service, search->services) {
        const json_t *release = json_object_get(service, "release");
        if (has_tag(release, &name) && has_newer_image(search, release, own)) {
            return service;
        }
    }
    return NULL;
}

/* The members of a database with `ha` share one entry. */
static void add_entry(const json_t *database, const json_t *newer, json_t *entries)
{
    const char *project = client_text(database, "project");
    const char *name = client_text(database, "database");
    const char *environment = client_text(database, "environment");
    JSON_IN_FOREACH (entry, entries) {
        if (cli_fleet_field_is(entry, "project", project) &&
            cli_fleet_field_is(entry, "database", name)) {
            return;
        }
    }
    json_t *command = json_sprintf("flotilla deploy%s%s --only %s --pull always",
                                   environment[0] != '\0' ? " --env " : "", environment, name);
    (void)json_array_append_new(
        entries, json_pack("{ss ss ss ss so}", "project", project, "database", name, "image",
                           client_text(json_object_get(database, "release"), "image"), "used_by",
                           client_text(newer, "name"), "command", command));
}

json_t *cli_find_newer_images(const struct cli_work *work)
{
    struct image_search search = {.client = work->client, .configs = json_object()};
    json_t *entries = json_array();
    search.client.timeout_s = min_u64(search.client.timeout_s, REQUEST_TIMEOUT_S);
    json_t *list = cli_fleet_try_get(&search.client, CLI_FLEET_SERVICES "?stale");
    search.services = json_object_get(list, "services");
    for (size_t i = 0; i < json_array_size(search.services); i++) {
        select_stable_release(&search, json_array_get(search.services, i));
    }
    JSON_IN_FOREACH (service, search.services) {
        if (cli_fleet_field_is_truthy(service, "database") &&
            cli_is_in_view(work, CLI_ABOUT_SERVICE, client_text(service, "name"))) {
            const json_t *newer = find_newer_service(&search, service);
            if (newer != NULL) {
                add_entry(service, newer, entries);
            }
        }
    }
    json_decref(list);
    json_decref(search.configs);
    return entries;
}

enum err cli_add_newer_images(const json_t *entries, struct buf *to)
{
    JSON_IN_FOREACH (entry, entries) {
        const char *project = client_text(entry, "project");
        TRY(buf_printf(to, "note on %s%s%s: %s runs a newer image of %s. To update, run %s\n",
                       project, project[0] != '\0' ? "/" : "", client_text(entry, "database"),
                       client_text(entry, "used_by"), client_text(entry, "image"),
                       client_text(entry, "command")));
    }
    return ERR_OK;
}
