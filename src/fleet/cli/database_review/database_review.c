/* Rejects edits of a service file that would hide a database's data. See database_review.h. */
#include "database_review/database_review.h"

#include "client/client_origin.h"
#include "json_in/json_member.h"
#include "level/level.h"
#include "manifest/manifest_project.h"
#include "manifest/manifest_volume.h"

#include <stdio.h>

#define DATA_SUFFIX "-data"

/* Returns the name that the project's file has for a row of the list of volumes. */
static struct bytes written_name(const struct manifest *database, const json_t *volume)
{
    return manifest_strip_project(database->project, json_member_text(volume, "name"));
}

static bool lists_volume(const struct manifest *service, const json_t *volume)
{
    const bool is_own = bytes_eq(json_member_text(volume, "project"), service->project);
    for (uint32_t i = 0; i < service->volumes.count; i++) {
        const struct bytes name = manifest_volume_at(service, i).name;
        if (bytes_eq(name, json_member_text(volume, "name")) ||
            (is_own && bytes_eq(name, written_name(service, volume)))) {
            return true;
        }
    }
    return false;
}

/* What the running services of a volume have in common with a database of the file. */
struct volume_users {
    uint64_t dumped_port; /* of a service with backup.dump; 0 if there is none */
    bool has_name;
    bool has_port_or_image;
};

/* Returns the name of an image without its registry and tag. */
static struct bytes program_of(struct bytes image)
{
    while (bytes_find(image, '/') < image.len) {
        image = bytes_from(image, bytes_find(image, '/') + 1);
    }
    return bytes_of(image.data, bytes_find(image, ':'));
}

static int inspect_users(const struct client *client, const struct manifest *database,
                         const json_t *volume, struct volume_users *found)
{
    JSON_IN_FOREACH (user, json_object_get(volume, "services")) {
        char target[CLIENT_TARGET_MAX];
        json_t *service = NULL;
        json_t *release = NULL;
        const char *name = client_text(user, "name");
        (void)snprintf(target, sizeof(target), "/v1/fleet/services/%s", name);
        CLIENT_TRY(client_json(client, bytes_of_str(target), &service));
        const uint64_t stable = client_number(service, "stable");
        json_decref(service);
        (void)snprintf(target, sizeof(target), "/v1/fleet/services/%s/releases/%u", name,
                       (unsigned)stable);
        CLIENT_TRY(stable > 0 ? client_json(client, bytes_of_str(target), &release) : CLIENT_OK);
        const json_t *file = json_object_get(release, "file");
        if (client_text(json_object_get(file, "backup"), "dump")[0] != '\0') {
            found->dumped_port = client_number(file, "port");
        }
        found->has_name |= bytes_eq_str(database->name, name) ||
                           bytes_eq(database->name, json_member_text(file, "short_name"));
        found->has_port_or_image |=
            client_number(file, "port") == database->port ||
            bytes_eq(program_of(json_member_text(file, "image")), program_of(database->image));
        json_decref(release);
    }
    return CLIENT_OK;
}

static int check_kind_of_data(const struct client *client, const struct manifest *database,
                              const json_t *volume)
{
    const bool was_replicated = json_member_text(volume, "replica_group").len > 0;
    struct volume_users users = {0};
    CLIENT_TRY(inspect_users(client, database, volume, &users));
    const uint64_t port = users.dumped_port;
    if (port == 0 ||
        (port == database->port && was_replicated == (database->place.replica_group.len > 0))) {
        return CLIENT_OK;
    }
    (void)client_fail(client, CLIENT_FAILED,
                      "nothing was changed, because the volume %s has the data of %s",
                      client_text(volume, "name"),
                      port != database->port ? "another kind of database"
                      : was_replicated       ? "a database with \"ha\""
                                             : "a database without \"ha\"");
    return client_next(CLIENT_FAILED,
                       "add the new database under another name, and copy the data with flotilla "
                       "backups now and flotilla backups restore OLD --to NEW");
}

static int check_dropped_volume(const struct client *client, const struct manifest *database,
                                const json_t *volume)
{
    const struct bytes name = written_name(database, volume);
    const char *server =
        client_text(json_array_get(json_object_get(volume, "services"), 0), "name");
    const size_t stem = name.len - min_u64(name.len, strlen(DATA_SUFFIX));
    struct volume_users users = {0};
    CLIENT_TRY(inspect_users(client, database, volume, &users));
    /* Without a project, only its name says that a service has come from this file. */
    if (!users.has_name && (!users.has_port_or_image || database->project.len == 0)) {
        return CLIENT_OK;
    }
    (void)client_fail(client, CLIENT_FAILED,
                      "nothing was changed, because this database would start empty, and the file "
                      "no longer has the volume %s with the data of %s",
                      client_text(volume, "name"), server);
    if (bytes_eq_str(bytes_from(name, stem), DATA_SUFFIX) && users.dumped_port == database->port &&
        database->place.replica_group.len == 0 &&
        json_member_text(volume, "replica_group").len == 0) {
        return client_next(CLIENT_FAILED,
                           "to keep the data, add \"renamed_from: %.*s\" and pass "
                           "--remove-orphans; to start empty, first run flotilla remove /%s",
                           (int)stem, (const char *)name.data, server);
    }
    return client_next(CLIENT_FAILED,
                       "give the new database another name, and copy a dump into it with flotilla "
                       "backups load; to start empty, first run flotilla remove /%s",
                       server);
}

static int review_volumes(const struct client *client, const json_t *volumes,
                          const struct manifest *database, const struct manifest *const *all,
                          size_t count)
{
    JSON_IN_FOREACH (volume, volumes) {
        if (lists_volume(database, volume)) {
            return check_kind_of_data(client, database, volume);
        }
    }
    JSON_IN_FOREACH (volume, volumes) {
        bool is_dropped = bytes_eq(json_member_text(volume, "project"), database->project);
        for (size_t i = 0; i < count && is_dropped; i++) {
            is_dropped = !lists_volume(all[i], volume);
        }
        CLIENT_TRY(is_dropped ? check_dropped_volume(client, database, volume) : CLIENT_OK);
    }
    return CLIENT_OK;
}

int database_review(const struct client *client, const struct manifest *database,
                    const struct manifest *const *all, size_t count)
{
    json_t *response = NULL;
    CLIENT_TRY(client_started_status(client, &response));
    const uint64_t level = client_number(json_object_get(response, "level"), "level");
    json_decref(response);
    if (level < LEVEL_SIXTH) {
        return client_next(
            client_fail(client, CLIENT_FAILED, "the key \"database\" requires feature version 6"),
            "upgrade the nodes, and see flotilla members level");
    }
    if (database->volumes.count == 0) {
        return CLIENT_OK;
    }
    CLIENT_TRY(client_json(client, BYTES_LITERAL("/v1/fleet/volumes"), &response));
    const int code =
        review_volumes(client, json_object_get(response, "volumes"), database, all, count);
    json_decref(response);
    return code;
}
