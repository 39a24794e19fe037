/* Translates how Compose services share volumes: `volumes_from`, and the options of a mount. */
#include "compose/compose_priv.h"

#include <fnmatch.h>

static json_t *find_mount(const json_t *service, struct bytes target)
{
    for (size_t i = 0; i < json_array_size(json_object_get(service, "volumes")); i++) {
        json_t *entry = json_array_get(json_object_get(service, "volumes"), i);
        if (bytes_eq(json_in_text(json_object_get(entry, "target")), target)) {
            return entry;
        }
    }
    return NULL;
}

/* ---- volumes_from ---------------------------------------------------------------------------- */

/* Returns the service that "SERVICE" or "container:NAME" refers to, or NULL. */
static struct compose_service *find_owner(struct compose_project *project, const char *reference)
{
    static const char CONTAINER[] = "container:";
    if (strncmp(reference, CONTAINER, strlen(CONTAINER)) != 0) {
        return compose_find_service(project, reference);
    }
    for (size_t i = 0; i < project->count; i++) {
        if (bytes_eq_str(json_in_text(json_object_get(project->services[i].in, "container_name")),
                         reference + strlen(CONTAINER))) {
            return &project->services[i];
        }
    }
    return NULL;
}

/* Gives `service` the mounts of `owner` whose paths it does not use yet. Returns how many mounts
 * the owner has to share. */
static size_t copy_mounts(struct compose_service *service, struct compose_service *owner,
                          bool is_read_only)
{
    struct compose_project *project = service->project;
    size_t count = 0;
    for (size_t i = 0; i < json_array_size(json_object_get(owner->in, "volumes")); i++) {
        json_t *entry = json_array_get(json_object_get(owner->in, "volumes"), i);
        const struct bytes type = json_in_text(json_object_get(entry, "type"));
        const char *target = json_string_value(json_object_get(entry, "target"));
        if (target == NULL || bytes_eq_str(type, "tmpfs")) {
            continue;
        }
        count++;
        /* Only a volume with a name can be shared. */
        if (json_object_get(entry, "source") == NULL && fnmatch("*/node_modules", target, 0) != 0) {
            (void)json_object_set_new(entry, "source",
                                      json_sprintf("%s/%s%s", project->name, owner->name, target));
        }
        if (find_mount(service->in, bytes_of_str(target)) != NULL) {
            continue;
        }
        json_t *copy = json_deep_copy(entry);
        if (is_read_only) {
            (void)json_object_set_new(copy, "read_only", json_true());
        }
        if (json_object_get(service->in, "volumes") == NULL) {
            (void)json_object_set_new(service->in, "volumes", json_array());
        }
        (void)json_array_append_new(json_object_get(service->in, "volumes"), copy);
    }
    return count;
}

/* NOLINTNEXTLINE(misc-no-recursion): each service's key is taken once */
static void expand_volumes_from(struct compose_service *service)
{
    struct compose_project *project = service->project;
    const json_t *list = compose_take_key(project, service->in, "volumes_from", JSON_ARRAY);
    /* A later entry wins a path. */
    for (size_t i = json_array_size(list); i-- > 0;) {
        const char *text =
            compose_sprintf(project, "%.*s", BYTES_PRINT(json_in_text(json_array_get(list, i))));
        const size_t mode_len = fnmatch("*:r[ow]", text, 0) == 0 ? strlen(":ro") : 0;
        const char *name = compose_sprintf(project, "%.*s", (int)(strlen(text) - mode_len), text);
        struct compose_service *owner = find_owner(project, name);
        if (owner == NULL) {
            compose_add_report_message(service, COMPOSE_REJECTED,
                                       "volumes_from: %s is not a service of this project; list "
                                       "its volumes under \"volumes\"",
                                       name);
            continue;
        }
        expand_volumes_from(owner);
        if (copy_mounts(service, owner, fnmatch("*:ro", text, 0) == 0) == 0) {
            compose_add_report_message(service, COMPOSE_REJECTED,
                                       "volumes_from: %s has no \"volumes\"; list the paths of its "
                                       "image's VOLUME there, so that they can be shared",
                                       name);
        } else {
            compose_add_report_message(service, COMPOSE_WARNING,
                                       "volumes_from: only the \"volumes\" of %s are shared; if "
                                       "its image has a further VOLUME, list that path there",
                                       name);
        }
    }
}

void compose_expand_volumes_from(struct compose_project *project)
{
    for (size_t i = 0; i < project->count; i++) {
        expand_volumes_from(&project->services[i]);
    }
}

/* ---- options --------------------------------------------------------------------------------- */

/* Returns "/" and `path` without empty and "." components, or "" if none is left. */
static const char *normalize_subpath(struct compose_project *project, struct bytes path)
{
    const char *result = "";
    while (path.len > 0) {
        const struct bytes part = bytes_of(path.data, bytes_find(path, '/'));
        if (part.len > 0 && !bytes_eq_str(part, ".")) {
            result = compose_sprintf(project, "%s/%.*s", result, BYTES_PRINT(part));
        }
        path = bytes_from(path, min_u64(part.len + 1, path.len));
    }
    return result;
}

void compose_translate_volume_options(struct compose_service *service)
{
    struct compose_project *project = service->project;
    const json_t *own =
        json_object_get(json_object_get(project->whole, "services"), service->original);
    json_t *volumes = json_object_get(service->out, "volumes");
    for (size_t i = 0; i < json_array_size(volumes); i++) {
        const char *text = json_string_value(json_array_get(volumes, i));
        const char *target = strchr(text, ':') + 1;
        const json_t *mount = find_mount(own, bytes_of(target, strcspn(target, ":")));
        if (mount == NULL) {
            continue;
        }
        const char *subpath =
            normalize_subpath(project, json_in_text(compose_get_key(mount, "volume.subpath")));
        (void)json_array_set_new(
            volumes, i,
            json_sprintf("%.*s%s:%.*s%s%s", (int)(target - 1 - text), text, subpath,
                         (int)strcspn(target, ":"), target,
                         json_is_true(json_object_get(mount, "read_only")) ? ":ro" : "",
                         json_is_true(compose_get_key(mount, "volume.nocopy")) ? ":nocopy" : ""));
        /* The type and the target are gone from the input, so its entries are found by position. */
        for (size_t k = 0; k < json_array_size(json_object_get(own, "volumes")); k++) {
            json_t *rest = json_array_get(json_object_get(service->in, "volumes"), k);
            if (json_array_get(json_object_get(own, "volumes"), k) == mount) {
                (void)json_object_del(rest, "read_only");
                (void)json_object_del(json_object_get(rest, "volume"), "subpath");
                (void)json_object_del(json_object_get(rest, "volume"), "nocopy");
            }
        }
    }
}
