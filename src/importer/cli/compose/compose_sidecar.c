/* Translates a service that shares the network of another service into a sidecar. */
#include "compose/compose_priv.h"

/* Returns the service that `network_mode` names, or NULL. */
static struct compose_service *find_network_owner(const struct compose_service *service)
{
    struct compose_project *project = service->project;
    const json_t *all = json_object_get(project->whole, "services");
    const struct bytes mode =
        json_in_text(json_object_get(json_object_get(all, service->original), "network_mode"));
    const bool is_service = bytes_has_prefix(mode, BYTES_LITERAL("service:"));
    if (!is_service && !bytes_has_prefix(mode, BYTES_LITERAL("container:"))) {
        return NULL;
    }
    const struct bytes name = bytes_from(mode, bytes_find(mode, ':') + 1);
    for (size_t i = 0; i < project->count; i++) {
        struct compose_service *other = &project->services[i];
        const json_t *container =
            json_object_get(json_object_get(all, other->original), "container_name");
        if (is_service ? bytes_eq_str(name, other->original)
                       : bytes_eq(name, json_in_text(container))) {
            return other;
        }
    }
    return NULL;
}

struct compose_service *compose_find_primary(const struct compose_service *service)
{
    struct compose_service *primary = find_network_owner(service);
    /* The limit ends a cycle, which the validation of the service then rejects. */
    for (size_t i = 0; primary != NULL && i < service->project->count; i++) {
        struct compose_service *next = find_network_owner(primary);
        primary = next != NULL ? next : primary;
    }
    return primary;
}

void compose_move_sidecar_ports(struct compose_project *project)
{
    static const char *const KEYS[] = {"ports", "expose"};
    for (size_t i = 0; i < project->count; i++) {
        const struct compose_service *primary = compose_find_primary(&project->services[i]);
        for (size_t k = 0; primary != NULL && k < COUNT_OF(KEYS); k++) {
            json_t *list = compose_take_key(project, project->services[i].in, KEYS[k], JSON_ARRAY);
            if (list != NULL &&
                json_array_extend(json_object_get(primary->in, KEYS[k]), list) != 0) {
                (void)json_object_set(primary->in, KEYS[k], list);
            }
        }
    }
}

bool compose_translate_sidecar(struct compose_service *service)
{
    struct compose_project *project = service->project;
    const struct compose_service *primary = compose_find_primary(service);
    const struct bytes mode = json_in_text(json_object_get(service->in, "network_mode"));
    if (primary == NULL) {
        if (bytes_find(mode, ':') < mode.len) {
            compose_add_report_message(service, COMPOSE_REJECTED,
                                       "network_mode: %s is not in this project; add that service",
                                       compose_take_text(project, service->in, "network_mode"));
        }
        return false;
    }
    (void)json_object_del(service->in, "network_mode");
    compose_set_output(service, "sidecar_of", primary->name);
    /* Compose adds this dependency, but the service may be ready only with its sidecar. */
    json_t *dependencies = json_object_get(service->in, "depends_on");
    const json_t *dependency = json_object_get(dependencies, primary->original);
    if (bytes_eq_str(json_in_text(json_object_get(dependency, "condition")), "service_healthy")) {
        compose_set_output(service, "sidecar_waits", "true");
    }
    (void)json_object_del(dependencies, primary->original);
    /* Under Docker, too, no name leads to such a container. */
    (void)json_object_del(service->in, "container_name");
    if (service->is_job || primary->is_job) {
        compose_add_report_message(
            service, COMPOSE_REJECTED,
            "network_mode: a job cannot share a network; replace the condition "
            "service_completed_successfully with service_started");
    }
    return true;
}

void compose_check_primary(struct compose_service *service)
{
    const struct compose_service *primary = compose_find_primary(service);
    if (primary != NULL && (primary->is_rejected || primary->is_disabled)) {
        compose_add_report_message(service, COMPOSE_REJECTED,
                                   "network_mode: %s is not imported, so its sidecar cannot run",
                                   primary->original);
    }
}
