/* Names the project in the service file, and marks the volumes that do not belong to it. */
#include "compose/compose_priv.h"

#include "crc/crc32c.h"
#include "manifest/manifest_project.h"

enum {
    SUFFIX_LEN = 9 /* a hyphen and a checksum */
};

const char *compose_project_key(struct compose_project *project)
{
    const struct bytes name = json_in_text(json_object_get(project->whole, "name"));
    if (manifest_validate_project_name(name) == NULL) {
        return (const char *)name.data;
    }
    /* The checksum keeps projects apart whose names convert to the same label. */
    return compose_sprintf(project, "%.*s-%08x", MANIFEST_NAME_MAX - SUFFIX_LEN, project->name,
                           crc32c(0, name.data, name.len));
}

void compose_warn_of_common_name(struct compose_service *top)
{
    static const char COMMON[] = " app backend compose deploy deployment docker docker-compose "
                                 "infra prod production server src ";
    if (strstr(COMMON, compose_sprintf(top->project, " %s ", top->project->name)) != NULL) {
        compose_add_report_message(
            top, COMPOSE_WARNING,
            "the name \"%s\" is common, and another application with this name would replace these "
            "services; to choose a name, import with --project NAME",
            top->project->name);
    }
}

/* True if the compose file declares the Docker volume `origin` as external. */
static bool is_declared_external(const struct compose_project *project, struct bytes origin)
{
    const char *key;
    const json_t *definition;
    json_object_foreach(json_object_get(project->whole, "volumes"), key, definition)
    {
        const json_t *name = json_object_get(definition, "name");
        if (json_is_true(json_object_get(definition, "external")) &&
            bytes_eq(origin, name != NULL ? json_in_text(name) : bytes_of_str(key))) {
            return true;
        }
    }
    return false;
}

/* Keeps flotilla deploy from creating the volume, unless `x-flotilla` names a directory for it. */
static void require_existing_volume(struct compose_service *service, const char *name)
{
    json_t *seed = json_object_get(service->out, "seed");
    if (json_object_get(seed, name) == NULL) {
        compose_set_output(service, compose_sprintf(service->project, "seed.%s", name), "external");
        compose_add_report_message(
            service, COMPOSE_WARNING,
            "volumes: %s is external, so flotilla deploy stops until the "
            "cluster has it; create it with flotilla volume restore, or add offer: \"volume:%s to "
            "%s\" to the file of the project that has it",
            name, name, compose_project_key(service->project));
    }
}

void compose_mark_external_volumes(struct compose_service *service)
{
    struct compose_project *project = service->project;
    const struct bytes key = bytes_of_str(compose_project_key(project));
    JSON_IN_FOREACH (entry, json_object_get(service->out, "volumes")) {
        const char *text = json_is_string(entry) ? json_string_value(entry) : "";
        const struct bytes name = bytes_of(text, strcspn(text, ":/"));
        const json_t *origin = json_object_getn(project->volumes, text, name.len);
        const char *volume = compose_sprintf(project, "%.*s", BYTES_PRINT(name));
        const bool is_external =
            origin != NULL && is_declared_external(project, json_in_text(origin));
        if (is_external || manifest_strip_project(key, name).len == name.len) {
            compose_append_output_if_new(service, "external_volumes", volume);
        }
        if (is_external) {
            require_existing_volume(service, volume);
        }
    }
}
