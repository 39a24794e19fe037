/* Replaces database images with the key `database`, by the plans of compose_choices.
 *
 * Such a database starts empty, so only --replace with the name of its service selects it. A script
 * that imports a running project again, even with --replace all, keeps its servers. */
#include "compose/compose_priv.h"

/* The recipe decides everything else about the server. */
#define KEPT_INPUT                                                                                 \
    " image ports expose networks container_name hostname mem_limit cpus deploy x-flotilla "
/* The recipe has its own form of these, so the report does not name them. */
#define SUPERSEDED_INPUT " volumes healthcheck restart "

static void drop_server_keys(struct compose_service *server)
{
    struct compose_project *project = server->project;
    const char *dropped = NULL;
    const char *key;
    json_t *value;
    void *next;
    json_object_foreach_safe(server->in, next, key, value)
    {
        const char *word = compose_sprintf(project, " %s ", key);
        if (strstr(KEPT_INPUT, word) != NULL) {
            continue;
        }
        if (!json_is_null(value) && strstr(SUPERSEDED_INPUT, word) == NULL) {
            dropped = compose_sprintf(project, "%s%s%s", dropped != NULL ? dropped : "",
                                      dropped != NULL ? ", " : "", key);
        }
        (void)json_object_del(server->in, key);
    }
    if (dropped != NULL) {
        compose_add_report_message(server, COMPOSE_WARNING,
                                   "%s: not imported, because the database has its own settings",
                                   dropped);
    }
}

static void start_replacement(struct compose_service *server, json_t *plan)
{
    struct compose_project *project = server->project;
    const char *client;
    json_t *changes;
    server->recipe = plan;
    server->name = json_string_value(json_object_get(plan, "name"));
    (void)json_object_set_new(project->hosts, server->name, json_string(server->original));
    compose_add_report_message(
        server, COMPOSE_BUILT_IN,
        "becomes the database %s, with a generated password. It starts empty: to copy a dump into "
        "it, run flotilla backups load %s FILE",
        server->name, server->name);
    drop_server_keys(server);
    json_object_foreach(json_object_get(plan, "clients"), client, changes)
    {
        json_t *env = json_object_get(compose_find_service(project, client)->in, "environment");
        for (void *at = json_object_iter(changes); at != NULL;
             at = json_object_iter_next(changes, at)) {
            (void)json_object_del(env, json_object_iter_key(at));
        }
    }
}

enum err compose_choose_recipes(struct compose_project *project, struct err_note *note)
{
    if (project->choices.plan_databases == NULL) {
        return ERR_OK;
    }
    const json_t *plans = compose_retain(project, project->choices.plan_databases(project->in));
    for (size_t i = 0; i < project->count; i++) {
        struct compose_service *server = &project->services[i];
        json_t *plan = json_object_get(plans, server->original);
        const char *obstacle = json_string_value(json_object_get(plan, "obstacle"));
        if (!json_is_object(plan)) {
            continue;
        }
        if (compose_is_replacement_requested(project, server->original)) {
            if (obstacle != NULL) {
                return err_note_set(note, ERR_NOT_FOUND, "\"%s\" must keep its image, because %s",
                                    server->original, obstacle);
            }
            start_replacement(server, plan);
        } else if (obstacle == NULL) {
            compose_add_report_message(
                server, COMPOSE_BUILT_IN,
                "can become \"database: %s\", which starts empty (import with --replace %s)",
                json_string_value(json_object_get(plan, "database")),
                compose_shell_quote(project, server->original));
        }
    }
    return ERR_OK;
}

void compose_apply_recipe(struct compose_service *server)
{
    static const char *const KEPT_OUTPUT[] = {"aliases", "publish", "limit"};
    struct compose_project *project = server->project;
    const json_t *translated = server->out;
    const char *name;
    json_t *changes;
    if (server->recipe == NULL) {
        return;
    }
    server->out = compose_retain(
        project, json_pack("{sO}", "database", json_object_get(server->recipe, "database")));
    for (size_t i = 0; i < COUNT_OF(KEPT_OUTPUT); i++) {
        (void)json_object_set(server->out, KEPT_OUTPUT[i],
                              json_object_get(translated, KEPT_OUTPUT[i]));
    }
    compose_set_output(server, "container.internal",
                       json_string_value(compose_get_key(translated, "container.internal")));
    (void)json_object_update_recursive(server->out,
                                       json_object_get(compose_definition(server), "x-flotilla"));
    json_object_foreach(json_object_get(server->recipe, "clients"), name, changes)
    {
        struct compose_service *client = compose_find_service(project, name);
        (void)json_object_update_missing(
            compose_get_or_create_output_key(client, "env", JSON_OBJECT), changes);
        compose_append_output_if_new(client, "after", server->name);
    }
}
