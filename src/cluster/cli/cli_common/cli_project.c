/* Resolves the names of services and projects against the cluster's list of deployed services. See
 * cli_project.h. */
#include "cli_common/cli_project.h"

#include "doc/doc.h"
#include "file/file.h"
#include "json_in/json_in.h"
#include "mem/mem.h"
#include "text/text.h"

#include <stdio.h>

enum {
    CHOICES_BYTES_MAX = 1024,
    LABEL_MAX = 63,
    FILE_BYTES_MAX = 16 * 1024 * 1024, /* as for flotilla deploy */
    TREE_CHUNK_BYTES = 4096
};

#define PROJECT_CHARACTERS "abcdefghijklmnopqrstuvwxyz0123456789-_"

/* The result of cli_select_environment, if no flag has selected it. */
static const char *implied_project;

const char *cli_keep_text(const struct cli_work *work, struct bytes text)
{
    char *copy = arena_alloc(work->call->arena, text.len + 1);
    check_allocated(copy != NULL);
    CHECK_OK(bytes_to_cstr(text, copy, text.len + 1));
    return copy;
}

static void keep_visible_services(const struct cli_view *view, json_t *services)
{
    const json_t *visible = view != NULL ? view->visible_projects : NULL;
    for (size_t i = json_array_size(services); visible != NULL && i > 0; i--) {
        const char *project = client_text(json_array_get(services, i - 1), "project");
        if (json_object_get(visible, project) == NULL) {
            (void)json_array_remove(services, i - 1);
        }
    }
}

int cli_fetch_services(const struct cli_work *work, bool stale, bool is_optional,
                       json_t **ret_answer)
{
    struct http_reply reply = {.status = 0};
    int code = client_ask(&work->client, HTTP1_METHOD_GET,
                          bytes_of_str(stale ? "/v1/fleet/services?stale" : "/v1/fleet/services"),
                          bytes_of(NULL, 0), &reply);
    if (code == CLIENT_OK && reply.status == 200) {
        /* The reason of a release may quote output with NUL bytes. */
        *ret_answer =
            json_loadb((const char *)reply.body.data, reply.body.len, JSON_ALLOW_NUL, NULL);
        keep_visible_services(work->call->view, json_object_get(*ret_answer, "services"));
    } else if (code == CLIENT_OK && !(is_optional && (stale || reply.status < 500))) {
        code = client_refused(&work->client, &reply);
    }
    http_reply_done(&reply);
    return code;
}

static bool has_text(const json_t *service, const char *key, const char *text)
{
    return text[0] != '\0' && strcmp(client_text(service, key), text) == 0;
}

/* Returns the services whose field `key` is `text`, in a new array. */
static json_t *filter_services(const json_t *services, const char *key, const char *text)
{
    json_t *found = json_array();
    for (size_t i = 0; i < json_array_size(services); i++) {
        if (has_text(json_array_get(services, i), key, text)) {
            check_allocated(json_array_append(found, json_array_get(services, i)) == 0);
        }
    }
    return found;
}

static const json_t *find_service(const json_t *services, const char *key, const char *text)
{
    JSON_IN_FOREACH (service, services) {
        if (has_text(service, key, text)) {
            return service;
        }
    }
    return NULL;
}

static const char *keep_name(const struct cli_work *work, const json_t *service)
{
    return cli_keep_text(work, bytes_of_str(client_text(service, "name")));
}

/* `name` is NULL for the whole project. */
static int select_in_project(const struct cli_work *work, const json_t *all, const char *project,
                             const char *name, struct cli_selection *selection)
{
    json_t *members = filter_services(all, "project", project);
    if (json_array_size(members) == 0) {
        json_decref(members);
        (void)client_fail(&work->client, CLIENT_FAILED, "no such project: \"%s\"", project);
        return client_next(CLIENT_FAILED,
                           cli_is_implied_project(project)
                               ? "deploy ./flotilla.yaml, or ignore that file with --project '*'"
                               : "flotilla ps lists the services and their projects");
    }
    if (name == NULL) {
        selection->project = project;
        selection->services = members;
        return CLIENT_OK;
    }
    const json_t *service = find_service(members, "short_name", name);
    service = service != NULL ? service : find_service(members, "name", name);
    selection->service = service != NULL ? keep_name(work, service) : NULL;
    json_decref(members);
    if (selection->service == NULL) {
        (void)client_fail(&work->client, CLIENT_FAILED, "no such service or job: \"%s/%s\"",
                          project, name);
        return client_next(CLIENT_FAILED, "flotilla ps --project %s%s", project,
                           cli_is_implied_project(project)
                               ? "; or ignore ./flotilla.yaml with --project '*'"
                               : "");
    }
    return CLIENT_OK;
}

static bool is_named(const json_t *service, const char *name)
{
    return has_text(service, "name", name) || (has_text(service, "short_name", name) &&
                                               client_text(service, "environment")[0] == '\0');
}

static int reject_ambiguous_name(const struct cli_work *work, const json_t *all, const char *name)
{
    struct buf choices;
    buf_init(&choices, CHOICES_BYTES_MAX);
    struct writer w = writer_of(&choices);
    JSON_IN_FOREACH (service, all) {
        if (is_named(service, name)) {
            CLI_WRITE(&w, "%s%s/%s", choices.len > 0 ? " or " : "", client_text(service, "project"),
                      client_text(service, "short_name"));
        }
    }
    const json_t *owner = find_service(all, "name", name);
    if (owner != NULL) {
        CLI_WRITE(&w, "; in Flotilla's messages, \"%s\" means %s/%s", name,
                  client_text(owner, "project"), client_text(owner, "short_name"));
    }
    (void)client_fail(&work->client, CLIENT_FAILED, "several projects have a service \"%s\"", name);
    const int code = client_next(CLIENT_FAILED, "specify %.*s%s", BYTES_PRINT(buf_bytes(&choices)),
                                 w.err != ERR_OK ? " or another" : "");
    buf_done(&choices);
    return code;
}

static int select_by_bare_name(const struct cli_work *work, const json_t *all, const char *name,
                               struct cli_selection *selection)
{
    const bool is_project = find_service(all, "project", name) != NULL;
    const json_t *found = find_service(all, "name", name);
    /* A service without a project has no other name. */
    const bool is_decided = found != NULL && json_object_get(found, "project") == NULL;
    JSON_IN_FOREACH (service, all) {
        if (!is_decided && service != found && is_named(service, name)) {
            if (found != NULL) {
                return reject_ambiguous_name(work, all, name);
            }
            found = service;
        }
    }
    if (found == NULL && is_project) {
        return select_in_project(work, all, name, NULL, selection);
    }
    selection->service = found != NULL ? keep_name(work, found) : name;
    JSON_IN_FOREACH (service, all) {
        selection->is_also_project |= service != found && has_text(service, "project", name);
    }
    return CLIENT_OK;
}

/* True unless the argument is a short name, which could select another project's service by
 * mistake. The names of projects, of instances and of services that are not deployed are not. */
static bool is_cluster_wide_name(const json_t *all, const char *argument)
{
    const json_t *named = find_service(all, "name", argument);
    return find_service(all, "short_name", argument) == NULL &&
           (named == NULL || client_text(named, "project")[0] != '\0');
}

int cli_select_services(const struct cli_work *work, const char *project, const char *argument,
                        bool stale, struct cli_selection *ret_selection)
{
    const char *slash = argument != NULL ? strchr(argument, '/') : NULL;
    json_t *answer = NULL;
    *ret_selection = (struct cli_selection){.service = NULL};
    if (project == NULL && argument == NULL) {
        return CLIENT_OK;
    }
    if (argument != NULL && argument[0] == '\0') { /* an unset variable must not select a project */
        ret_selection->service = argument;
        return CLIENT_OK;
    }
    CLIENT_TRY(cli_fetch_services(work, stale, project == NULL, &answer));
    const json_t *all = json_object_get(answer, "services");
    const char *named =
        slash != NULL ? cli_keep_text(work, bytes_of(argument, (size_t)(slash - argument))) : NULL;
    int code = CLIENT_OK;
    const bool leaves =
        cli_is_implied_project(project) && argument != NULL && is_cluster_wide_name(all, argument);
    if (project != NULL && !leaves) {
        const bool repeats = named != NULL && strcmp(named, project) == 0;
        code = select_in_project(work, all, project, repeats ? slash + 1 : argument, ret_selection);
    } else if (slash == argument && find_service(all, "name", slash + 1) != NULL) {
        ret_selection->service = slash + 1;
    } else if (named != NULL && find_service(all, "project", named) != NULL) {
        code = select_in_project(work, all, named, slash + 1, ret_selection);
    } else {
        code = select_by_bare_name(work, all, argument, ret_selection);
    }
    const json_t *service =
        ret_selection->service != NULL ? find_service(all, "name", ret_selection->service) : NULL;
    const struct bytes owner = bytes_of_str(client_text(service, "project"));
    ret_selection->owner = owner.len > 0 ? cli_keep_text(work, owner) : ret_selection->project;
    json_decref(answer);
    return code;
}

bool cli_runs_edition(const struct cli_work *work, const char *project)
{
    json_t *answer = NULL;
    bool found = false;
    (void)cli_fetch_services(work, true, true, &answer);
    JSON_IN_FOREACH (service, json_object_get(answer, "services")) {
        found |= client_number(service, "edition") > 1 &&
                 (project == NULL || has_text(service, "project", project));
    }
    json_decref(answer);
    return found;
}

void cli_name_changed_project(const struct cli_work *work, const char *project,
                              const struct cli_selection *selection)
{
    if (selection->owner != NULL && !work->options.json &&
        (project == NULL || strcmp(project, selection->owner) != 0)) {
        (void)client_fail(&work->client, CLIENT_OK, "in the project %s", selection->owner);
    }
}

/* A cluster-wide name shows its project only if it differs from the short name. Without a selected
 * project, production's data may also go to the only service that has a name. */
int cli_select_destination(const struct cli_work *work, struct cli_scope scope, const char *source,
                           const char *argument, struct cli_selection *ret_selection)
{
    const char *home = scope.project != NULL ? scope.project : source;
    json_t *answer = NULL;
    CLIENT_TRY(cli_fetch_services(work, false, false, &answer));
    const json_t *all = json_object_get(answer, "services");
    json_t *members = filter_services(all, "project", home != NULL ? home : "");
    const json_t *named = find_service(all, "name", argument);
    const bool is_explicit = strchr(argument, '/') != NULL ||
                             (named != NULL && client_text(named, "project")[0] != '\0' &&
                              !has_text(named, "short_name", argument));
    const bool is_open = scope.project == NULL && json_array_size(members) > 0 &&
                         client_text(json_array_get(members, 0), "environment")[0] == '\0';
    const bool leaves =
        (is_explicit || is_open) && find_service(members, "short_name", argument) == NULL;
    json_decref(members);
    json_decref(answer);
    CLIENT_TRY(cli_select_services(work, leaves ? NULL : home, argument, false, ret_selection));
    return cli_check_owner(work, cli_is_derived_environment(scope.env) ? scope.project : NULL,
                           "service", argument,
                           ret_selection->owner != NULL ? ret_selection->owner : "");
}

int cli_check_owner(const struct cli_work *work, const char *project, const char *kind,
                    const char *name, const char *owner)
{
    if (project == NULL || owner == NULL || strcmp(project, owner) == 0) {
        return CLIENT_OK;
    }
    (void)client_fail(&work->client, CLIENT_FAILED, "the %s %s does not belong to the project %s",
                      kind, name, project);
    return client_next(CLIENT_FAILED, "if you mean that %s, name it %s", kind,
                       cli_directory_has_edition() ? "with --project '*'"
                                                   : "without --env and --project");
}

const char *cli_resolve_secret(const struct cli_work *work, struct cli_scope scope,
                               const char *path)
{
    if (scope.project == NULL) {
        return path;
    }
    const size_t len = strlen(scope.project);
    const size_t base_len =
        cli_is_derived_environment(scope.env) ? len - strlen(scope.env) - 1 : len;
    const size_t folder_len = strcspn(path, "/");
    char *text = mem_alloc(len + strlen(path) + 2);
    for (size_t i = 0; i < len; i++) {
        text[i] = (char)(scope.project[i] == '_' ? '-' : scope.project[i]);
    }
    if (path[folder_len] == '/' && (folder_len == len || folder_len == base_len) &&
        memcmp(path, text, folder_len) == 0) {
        path += folder_len + 1;
    }
    (void)snprintf(text + len, strlen(path) + 2, "/%s", path);
    const char *resolved = cli_keep_text(work, bytes_of_str(text));
    mem_free(text);
    return resolved;
}

/* ---- environments ---------------------------------------------------------------------------- */

bool cli_is_derived_environment(const char *env)
{
    return env != NULL && strcmp(env, CLI_PRODUCTION) != 0;
}

/* Branch names are not converted automatically, because two branches could get the same name. */
int cli_check_environment_name(const struct cli_work *work, const char *flag, const char *name)
{
    char label[LABEL_MAX + 1];
    size_t len = 0;
    for (const char *at = name; at != NULL && *at != '\0' && len < LABEL_MAX; at++) {
        const char c = (char)(*at >= 'A' && *at <= 'Z' ? *at - 'A' + 'a' : *at);
        label[len] = (char)((c >= 'a' && c <= 'z') || (c >= '0' && c <= '9') ? c : '-');
        len += len > 0 || label[0] != '-';
    }
    while (len > 0 && label[len - 1] == '-') {
        len--;
    }
    label[len] = '\0';
    if (name == NULL || (len > 0 && strcmp(name, label) == 0)) {
        return CLIENT_OK;
    }
    return cli_usage(work->call,
                     "%s: \"%.70s\" cannot name an environment: use a-z, 0-9 and -, as in %s %s",
                     flag, name, flag, len > 0 ? label : "staging");
}

/* Returns the file's `project`. An environment can also be derived from the name of the only
 * service, which has no project. */
static const struct doc *find_base_project(const struct doc *root, bool is_derived)
{
    const struct doc *services = doc_find(root, "services");
    const struct doc *project = doc_find(root, "project");
    if (project != NULL || !is_derived) {
        return project;
    }
    return services == NULL       ? doc_find(root, "name")
           : services->count == 1 ? services->first->name
                                  : NULL;
}

/* What ./flotilla.yaml says about its project. */
struct directory_file {
    bool has_edition;
    char project[LABEL_MAX + 1];
    struct err_note note; /* why `project` is empty */
};

static bool has_edition_line(struct bytes text)
{
    static const char LINE[] = "\nedition:";
    return bytes_has_prefix(text, bytes_of_str(&LINE[1])) ||
           (text.len > 0 && memmem(text.data, text.len, LINE, strlen(LINE)) != NULL);
}

/* A syntax error must not turn a command for the project into one for the cluster. */
static struct directory_file read_directory_file(bool is_derived)
{
    struct directory_file file = {.note = {"that file has no \"project\""}};
    const struct doc *root = NULL;
    struct arena tree;
    struct buf text;
    buf_init(&text, FILE_BYTES_MAX);
    arena_init(&tree, TREE_CHUNK_BYTES, SIZE_MAX);
    const bool is_read = file_read("flotilla.yaml", &text, &file.note) == ERR_OK &&
                         doc_parse(buf_bytes(&text), &tree, &root, &file.note) == ERR_OK &&
                         root != NULL;
    const struct doc *edition = is_read ? doc_find(root, "edition") : NULL;
    file.has_edition = is_read ? edition != NULL && !bytes_eq_str(edition->text, "1")
                               : has_edition_line(buf_bytes(&text));
    const struct doc *base =
        is_read ? find_base_project(root, is_derived || file.has_edition) : NULL;
    if (base != NULL && (bytes_to_cstr(base->text, file.project, sizeof(file.project)) != ERR_OK ||
                         strspn(file.project, PROJECT_CHARACTERS) < base->text.len)) {
        file.project[0] = '\0';
        (void)err_note_set(&file.note, ERR_BAD_INPUT, "the project's name is invalid");
    }
    arena_done(&tree);
    buf_done(&text);
    text_hide_controls((uint8_t *)file.note.text, strlen(file.note.text));
    return file;
}

bool cli_directory_has_edition(void)
{
    return read_directory_file(false).has_edition;
}

bool cli_is_implied_project(const char *project)
{
    return project != NULL && project == implied_project;
}

static int read_base_project(const struct cli_work *work, const char *env, const char **ret_project)
{
    const struct directory_file file = read_directory_file(cli_is_derived_environment(env));
    if (env == NULL && !file.has_edition) {
        return CLIENT_OK;
    }
    if (file.project[0] == '\0') {
        return cli_usage(work->call, "%s needs --project, or the project of ./flotilla.yaml: %s",
                         env != NULL ? "--env" : "the command", file.note.text);
    }
    *ret_project = cli_keep_text(work, bytes_of_str(file.project));
    implied_project = env == NULL ? *ret_project : NULL;
    return CLIENT_OK;
}

/* "shop-api" may be an ordinary project, and "shop-pr-1" may be the environment 1 of shop-pr. */
static int check_is_environment(const struct cli_work *work, const char *project, const char *env)
{
    json_t *answer = NULL;
    CLIENT_TRY(cli_fetch_services(work, true, true, &answer));
    json_t *members = filter_services(json_object_get(answer, "services"), "project", project);
    const bool is_other =
        json_array_size(members) > 0 && find_service(members, "environment", env) == NULL;
    json_decref(members);
    json_decref(answer);
    if (!is_other) {
        return CLIENT_OK;
    }
    (void)client_fail(&work->client, CLIENT_FAILED, "the project %s was not deployed with --env %s",
                      project, env);
    return client_next(CLIENT_FAILED, "to select that project, use --project %s without --env",
                       project);
}

static int derive_project(const struct cli_work *work, const char *env, const char **project)
{
    char name[LABEL_MAX + 1];
    CLIENT_TRY(cli_check_environment_name(work, "--env", env));
    if (env == NULL && *project != NULL && strcmp(*project, "*") == 0) {
        *project = NULL;
        return CLIENT_OK;
    }
    CLIENT_TRY(*project == NULL ? read_base_project(work, env, project) : CLIENT_OK);
    if (!cli_is_derived_environment(env)) {
        return CLIENT_OK;
    }
    const size_t len = (size_t)snprintf(name, sizeof(name), "%s-%s", *project, env);
    if (len > LABEL_MAX || name[0] == '-' || strspn(name, PROJECT_CHARACTERS) < len) {
        return cli_usage(work->call,
                         "--env: the project's name is invalid, or exceeds the limit of %d "
                         "characters with the environment's",
                         LABEL_MAX);
    }
    *project = cli_keep_text(work, bytes_of_str(name));
    return check_is_environment(work, name, env);
}

int cli_select_environment(const struct cli_work *work, const char *env, const char **project)
{
    const bool is_from_file = *project == NULL;
    CLIENT_TRY(derive_project(work, env, project));
    if (!is_from_file || *project == NULL || work->call->command->only_reads ||
        !work->call->program->belongs_to_namesake(&work->client, *project)) {
        return CLIENT_OK;
    }
    const bool stops = cli_directory_has_edition();
    (void)client_fail(&work->client, stops ? CLIENT_FAILED : CLIENT_OK,
                      "%sthe project %s was deployed by another application, whose directory has "
                      "the same name",
                      stops ? "" : "warning: ", *project);
    return stops ? client_next(CLIENT_FAILED, "set another \"project\" in ./flotilla.yaml; or, if "
                                              "you mean that project, name it with --project")
                 : CLIENT_OK;
}
