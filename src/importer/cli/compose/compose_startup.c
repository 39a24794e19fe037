/* Gives the container of a Compose service the process 1 and the variables that it has under
 * Docker, and lets it become ready if it turns out to be a worker (ADR 0135). */
#include "compose/compose_priv.h"

#include <fnmatch.h>

/* How the other services of the project relate to one service. */
struct service_relations {
    bool shares_image;
    bool is_called;  /* a service with another image depends on it, or a variable names it */
    bool is_awaited; /* a service waits for its health check */
};

static bool have_same_image(const json_t *one, const json_t *other)
{
    return json_equal(json_object_get(one, "image"), json_object_get(other, "image")) ||
           json_equal(compose_get_key(one, "build.context"),
                      compose_get_key(other, "build.context"));
}

static bool has_variable_with(const json_t *service, const char *part)
{
    const char *name;
    json_t *value;
    json_object_foreach(json_object_get(service, "environment"), name, value)
    {
        if (json_is_string(value) && strstr(json_string_value(value), part) != NULL) {
            return true;
        }
    }
    return false;
}

static struct service_relations find_relations(json_t *all, const char *original)
{
    struct service_relations found = {0};
    const json_t *own = json_object_get(all, original);
    const char *name;
    json_t *other;
    json_object_foreach(all, name, other)
    {
        if (other == own) {
            continue;
        }
        const json_t *dependency = json_object_get(json_object_get(other, "depends_on"), original);
        const bool is_alike = have_same_image(own, other);
        found.shares_image |= is_alike;
        found.is_called |= (dependency != NULL && !is_alike) || has_variable_with(other, original);
        found.is_awaited |=
            bytes_eq_str(json_in_text(json_object_get(dependency, "condition")), "service_healthy");
    }
    return found;
}

bool compose_shares_image(const struct compose_service *service)
{
    return find_relations(json_object_get(service->project->whole, "services"), service->original)
        .shares_image;
}

bool compose_is_needed_by_dependency(const struct compose_service *service, const char *dependency)
{
    /* A host name as in "http://web/", "http://web:80", "web:80" or "nc -z web 80". */
    static const char *const PATTERNS[][2] = {{"*://", "[/:\"' ]*"}, {"*[ =@]", "[: ][0-9][0-9]*"}};
    struct compose_project *project = service->project;
    const json_t *all = json_object_get(project->whole, "services");
    const json_t *entry = json_object_get(
        json_object_get(json_object_get(all, service->original), "depends_on"), dependency);
    const char *check = " ";
    bool found = false;
    JSON_IN_FOREACH (word, compose_get_key(json_object_get(all, dependency), "healthcheck.test")) {
        check = compose_sprintf(project, "%s%.*s ", check, BYTES_PRINT(json_in_text(word)));
    }
    for (size_t i = 0; i < COUNT_OF(PATTERNS); i++) {
        found |= fnmatch(compose_sprintf(project, "%s%s%s", PATTERNS[i][0], service->original,
                                         PATTERNS[i][1]),
                         check, 0) == 0;
    }
    return found &&
           bytes_eq_str(json_in_text(json_object_get(entry, "condition")), "service_started");
}

/* Returns the value of health.worker_after, or NULL if the service must pass its probe. A port or a
 * HEALTHCHECK of the image may be meant for another command than that of this service. */
static const char *choose_worker_delay(const struct compose_service *service)
{
    json_t *all = json_object_get(service->project->whole, "services");
    const json_t *own = json_object_get(all, service->original);
    const struct service_relations relations = find_relations(all, service->original);
    const bool has_ports = json_array_size(json_object_get(own, "ports")) > 0 ||
                           json_array_size(json_object_get(own, "expose")) > 0;
    if (service->has_debugger && json_object_get(service->out, "port") == NULL &&
        compose_get_key(service->out, "health.ready") == NULL) {
        return "30s";
    }
    if (service->is_job || relations.is_awaited ||
        compose_get_key(service->out, "health.ready") != NULL ||
        json_object_get(service->out, "publish") != NULL ||
        compose_get_key(own, "x-flotilla.route") != NULL) {
        return NULL;
    }
    if (relations.shares_image) {
        return has_ports || relations.is_called ? "30s" : "5s";
    }
    const bool is_changed = json_array_size(json_object_get(own, "command")) > 0 ||
                            json_array_size(json_object_get(own, "entrypoint")) > 0 ||
                            compose_get_key(own, "environment.PORT") != NULL;
    return is_changed && !has_ports ? "30s" : NULL;
}

static void translate_no_new_privileges(struct compose_service *service)
{
    const char *value = "false";
    JSON_IN_FOREACH (option, json_object_get(service->in, "security_opt")) {
        if (bytes_has_prefix(json_in_text(option), BYTES_LITERAL("no-new-privileges")) &&
            fnmatch("*false", json_string_value(option), 0) != 0) {
            value = "true";
        }
    }
    compose_set_output(service, "container.no_new_privileges", value);
}

void compose_translate_startup(struct compose_service *service)
{
    struct compose_project *project = service->project;
    if (compose_take_key(project, service->in, "init", JSON_TRUE) == NULL) {
        const bool is_off = compose_take_key(project, service->in, "init", JSON_FALSE) != NULL;
        compose_set_output(service, "container.init", is_off ? "false" : "auto");
    }
    compose_set_output(service, "container.port_variables", "false");
    /* A shell that reads from a terminal does not exit either. */
    if (compose_take_key(project, service->in, "stdin_open", JSON_TRUE) != NULL ||
        json_is_true(json_object_get(service->in, "tty"))) {
        compose_set_output(service, "container.stdin_open", "true");
    }
    translate_no_new_privileges(service);
    compose_set_output(service, "health.worker_after", choose_worker_delay(service));
}
