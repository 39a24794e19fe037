/* Implements `flotilla add`. A file of the second edition gets the key `database`, and an older
 * file gets the keys of a template. The file is replaced only if the new text is valid. */
#include "project_init/project_init.h"
#include "project_init/project_init_priv.h"
#include "project_template/project_template.h"
#include "service_file/doc_services.h"
#include "text/text.h"

#include <limits.h>
#include <stdio.h>

#define DJANGO_SETTINGS ".flotilla/flotilla_settings.py"
#define DJANGO_DATABASE "\n\n# \"flotilla add\" provides DATABASE_URL"
#define DJANGO_PACKAGES "--with django gunicorn whitenoise"

struct addition {
    const struct cli_call *call;
    struct project_add_options options;
    const struct database_kind *kind;
    struct detected_project project; /* its `name` is the database's */
    char dir[PATH_MAX];
    struct edited_file file;
    bool is_user[DOC_SERVICES_MAX]; /* by index in `before`: the service will need the database */
    struct buf entries;
};

static size_t find_service_index(const struct doc_services *file, struct bytes name)
{
    size_t i = 0;
    while (i < file->count && !bytes_eq(file->at[i].manifest.name, name)) {
        i++;
    }
    return i;
}

static struct bytes find_variable(const struct manifest *m, const char *name)
{
    for (uint32_t i = 0; i < m->env.count; i++) {
        if (bytes_eq_str(m->env.at[i].name, name)) {
            return m->env.at[i].text;
        }
    }
    return BYTES_LITERAL("");
}

static int choose_users(struct addition *a)
{
    struct bytes rest = bytes_of_str(a->options.services != NULL ? a->options.services : "");
    size_t applications = 0;
    for (struct bytes name; rest.len > 0 && text_next_item(&rest, &name);) {
        const size_t i = find_service_index(&a->file.before, name);
        if (i == a->file.before.count) {
            return cli_usage(a->call, "--for: %s has no service \"%.*s\"", a->options.file,
                             BYTES_PRINT(name));
        }
        a->is_user[i] = true;
    }
    for (size_t i = 0; i < a->file.before.count; i++) {
        applications += a->file.before.at[i].provides == NULL;
    }
    for (size_t i = 0; i < a->file.before.count && a->options.services == NULL; i++) {
        const struct manifest *m = &a->file.before.at[i].manifest;
        const bool has_code = manifest_is_container(m) ? m->build.given : m->run.len > 0;
        a->is_user[i] = a->file.before.at[i].provides == NULL && (applications == 1 || has_code);
    }
    return CLIENT_OK;
}

/* Without a project, the names of the service, its volume and its secret are cluster-wide. */
static int choose_name(struct addition *a, const char *given)
{
    const struct manifest *first = &a->file.before.at->manifest;
    const int prefix_len = first->project.len == 0 ? (int)first->name.len : 0;
    char *name = a->project.name;
    const char *fault = given != NULL ? manifest_validate_name(bytes_of_str(given)) : NULL;
    if (fault != NULL) {
        return cli_usage(a->call, "the name is not valid: %s", fault);
    }
    const int len = given != NULL ? snprintf(name, sizeof(a->project.name), "%s", given)
                                  : snprintf(name, sizeof(a->project.name), "%.*s%s%s", prefix_len,
                                             (const char *)first->name.data,
                                             prefix_len > 0 ? "-" : "", a->kind->name);
    const size_t volume_len = first->project.len + (first->project.len > 0) + (size_t)len +
                              strlen(a->options.is_replicated ? "-b-data" : "-data");
    if (volume_len > MANIFEST_NAME_MAX) {
        return cli_usage(a->call,
                         "the name of the database's volume would have %zu characters, which "
                         "exceeds the limit of %d: choose a shorter name with flotilla add %s NAME",
                         volume_len, MANIFEST_NAME_MAX, a->kind->program);
    }
    if (find_service_index(&a->file.before, bytes_of_str(name)) < a->file.before.count) {
        (void)client_fail(a->project.client, CLIENT_FAILED, "%s already has a service named %s",
                          a->options.file, name);
        return client_next(CLIENT_FAILED, "choose another name: flotilla add %s NAME",
                           a->kind->program);
    }
    return CLIENT_OK;
}

/* Sets the values of add_postgres_ha.yaml, whose image has several major versions. */
static int prepare_replication(struct addition *a, const char *version)
{
    const char *name = a->project.name;
    char member[MANIFEST_NAME_MAX + sizeof("-a")];
    if (strcmp(a->kind->program, "postgres") != 0) {
        return cli_usage(a->call, "--ha is available only for postgres");
    }
    if (strlen(version) != 2 || strcmp(version, "13") < 0 || strcmp(version, "17") > 0) {
        return cli_usage(a->call, "with --ha, --version takes a major version from 13 to 17");
    }
    for (const char *letter = "abc"; *letter != '\0'; letter++) {
        (void)snprintf(member, sizeof(member), "%s-%c", name, *letter);
        if (find_service_index(&a->file.before, bytes_of_str(member)) < a->file.before.count) {
            (void)client_fail(a->project.client, CLIENT_FAILED, "%s already has a service named %s",
                              a->options.file, member);
            return client_next(CLIENT_FAILED,
                               "choose another name: flotilla add postgres NAME --ha");
        }
    }
    project_set(&a->project, "keys", "%s%s",
                a->file.before.at->manifest.project.len > 0 ? "${project}/" : "", name);
    return CLIENT_OK;
}

static int expand_entries(struct addition *a)
{
    struct detected_project *p = &a->project;
    const char *version = a->options.version != NULL ? a->options.version : a->kind->version;
    if (!text_is_digit((uint8_t)version[0]) || !project_is_safe_word(bytes_of_str(version)) ||
        strchr(version, '/') != NULL) {
        return cli_usage(a->call, "--version takes a version of the image, such as %s",
                         a->kind->version);
    }
    project_database_set_values(p, a->kind, version);
    const bool is_replicated = a->options.is_replicated;
    CLIENT_TRY(is_replicated ? prepare_replication(a, version) : CLIENT_OK);
    if (manifest_is_second_edition(&a->file.before.at->manifest)) {
        CHECK_OK(buf_printf(&a->entries, "%s:\n  database: %s:%s\n%s", p->name, a->kind->program,
                            version, is_replicated ? "  ha: true\n" : ""));
    } else {
        CHECK_OK(project_template_expand(is_replicated ? "add_postgres_ha.yaml" : a->kind->template,
                                         p->values, &a->entries));
    }
    return CLIENT_OK;
}

/* Adds the driver to the packages in the `prepare` that `flotilla init` writes for Django. */
static enum err add_python_driver(struct addition *a)
{
    const char *driver = a->kind->python_driver;
    struct buf *old = &a->project.scratch;
    if (driver == NULL || project_text_has(buf_bytes(&a->file.text), driver)) {
        return ERR_OK;
    }
    buf_clear(old);
    TRY(buf_append(old, buf_bytes(&a->file.text)));
    buf_clear(&a->file.text);
    struct bytes rest = buf_bytes(old);
    const size_t len = strlen(DJANGO_PACKAGES);
    for (const uint8_t *at; (at = memmem(rest.data, rest.len, DJANGO_PACKAGES, len)) != NULL;) {
        const size_t end = (size_t)(at - rest.data) + len;
        TRY(buf_printf(&a->file.text, "%.*s %s", (int)end, (const char *)rest.data, driver));
        rest = bytes_from(rest, end);
    }
    return buf_append(&a->file.text, rest);
}

/* Enables the key that `flotilla init` writes as a comment while Django has a SQLite database. With
 * several services, the comment may belong to one that keeps that database. */
static void share_uploads_volume(struct addition *a)
{
    static const char COMMENT[] = "# shareable_volumes: [";
    uint8_t *at = memmem(a->file.text.data, a->file.text.len, COMMENT, strlen(COMMENT));
    bool is_replaced = a->kind->python_driver != NULL;
    for (size_t i = 0; i < a->file.before.count; i++) {
        const struct manifest *m = &a->file.before.at[i].manifest;
        is_replaced = is_replaced && (find_variable(m, "PROJECT_SETTINGS_MODULE").len == 0 ||
                                      (a->is_user[i] && find_variable(m, "DATABASE_URL").len == 0));
    }
    for (; at != NULL && is_replaced;
         at = memmem(a->file.text.data, a->file.text.len, COMMENT, strlen(COMMENT))) {
        a->file.text.len -= strlen("# ");
        memmove(at, at + strlen("# "), a->file.text.len - (size_t)(at - a->file.text.data));
    }
}

static enum err edit_text(struct addition *a, struct err_note *note)
{
    struct doc_services after;
    const struct manifest *first = &a->file.before.at->manifest;
    const struct doc *root = NULL;
    TRY(doc_parse(buf_bytes(&a->file.text), &a->file.arena, &root, note));
    if (first->project.len > 0 && doc_find(root, "project") == NULL) {
        /* Only a single service gives its name to the project. */
        char project[MANIFEST_NAME_MAX + 1];
        TRY(bytes_to_cstr(first->project, project, sizeof(project)));
        TRY(project_edit_set_key(&a->file.text, "project", project));
    }
    if (!a->file.before.is_several) {
        TRY(project_edit_nest_service(&a->file.text, a->file.before.at->manifest.name));
    }
    for (size_t i = 0; i < a->file.before.count; i++) {
        if (a->is_user[i]) {
            TRY(project_edit_add_need(&a->file.text, a->file.before.at[i].manifest.name,
                                      a->project.name));
        }
    }
    TRY(add_python_driver(a));
    share_uploads_volume(a);
    TRY(project_edit_append_services(&a->file.text, buf_bytes(&a->entries)));
    TRY(doc_services(buf_bytes(&a->file.text), &a->file.arena, &after, note));
    return find_service_index(&after, bytes_of_str(a->project.name)) >= a->file.before.count
               ? ERR_OK
               : ERR_BAD_INPUT;
}

/* Returns the end of the preset's settings, which connects Django to DATABASE_URL. */
static struct bytes database_settings(void)
{
    const struct bytes all = preset_find_file(BYTES_LITERAL("flotilla_settings"), ".py")->content;
    const uint8_t *start = memmem(all.data, all.len, DJANGO_DATABASE, strlen(DJANGO_DATABASE));
    CHECK(start != NULL);
    return bytes_from(all, (size_t)(start - all.data));
}

/* A repository without `preset` has its own copy of the settings. `dir` is the uploaded directory
 * of a service. */
static int extend_django_settings(struct addition *a, struct bytes dir)
{
    struct detected_project *p = &a->project;
    char path[PATH_MAX];
    const bool is_top = dir.len == 0 || bytes_eq_str(dir, ".");
    if (snprintf(path, sizeof(path), "%s/%.*s%s" DJANGO_SETTINGS, a->dir, is_top ? 0 : (int)dir.len,
                 is_top ? "" : (const char *)dir.data, is_top ? "" : "/") >= PATH_MAX) {
        return CLIENT_OK; /* no file has such a path */
    }
    char *name = path + strlen(a->dir) + 1;
    const struct bytes settings = project_read_file(p, name);
    if (settings.len > 0 && !project_text_has(settings, "DATABASE_URL") &&
        buf_append(&p->scratch, database_settings()) == ERR_OK) {
        CLIENT_TRY(project_edit_replace_file(p->client, path, buf_bytes(&p->scratch)));
        text_hide_controls((uint8_t *)name, strlen(name));
        (void)printf("Changed %s, so that Django uses DATABASE_URL. The data of its previous "
                     "database is not copied.\n",
                     name);
    }
    return CLIENT_OK;
}

static int write_files(struct addition *a)
{
    struct detected_project *p = &a->project;
    for (size_t i = 0; i < a->file.before.count && a->kind->python_driver != NULL; i++) {
        CLIENT_TRY(a->is_user[i] ? extend_django_settings(a, a->file.before.at[i].manifest.dir)
                                 : CLIENT_OK);
    }
    return project_edit_write(p->client, &a->file);
}

static void print_summary(const struct addition *a)
{
    const char *name = a->project.name;
    const char *variable = a->kind->variable;
    const char *own_url = json_string_value(json_object_get(a->project.values, "own_url"));
    bool has_users = false;
    (void)printf("Added the service \"%s\" to %s.\n", name, a->options.file);
    if (a->options.is_replicated) {
        (void)printf("It leads to the primary among %s-a, %s-b and %s-c, which need three nodes.\n"
                     "If any of the three is lost, writes pause for about half a minute.\n",
                     name, name, name);
    }
    for (size_t i = 0; i < a->file.before.count; i++) {
        const struct manifest *m = &a->file.before.at[i].manifest;
        has_users = has_users || a->is_user[i];
        if (a->is_user[i] && find_variable(m, variable).len > 0) {
            (void)printf("%.*s already has a %s, which stays as it is%s%s.\n", BYTES_PRINT(m->name),
                         variable, own_url != NULL ? "; the new database is in " : "",
                         own_url != NULL ? own_url : "");
        } else if (a->is_user[i]) {
            (void)printf("%.*s starts after %s, and gets %s.\n", BYTES_PRINT(m->name), name,
                         variable);
        }
        if (a->is_user[i] && a->file.before.at[i].presets != NULL &&
            a->kind->python_driver != NULL && find_variable(m, variable).len == 0 &&
            find_variable(m, "PROJECT_SETTINGS_MODULE").len > 0) {
            (void)printf("Django then uses %s. The data of its previous database is not copied.\n",
                         name);
        }
        if (a->is_user[i] && find_variable(m, "SERVER_FORWARDHEADERSSTRATEGY").len > 0 &&
            find_variable(m, "SPRING_DATASOURCE_URL").len == 0) {
            (void)printf(
                "%.*s also gets the variables of Spring Boot. Its build must include %s.\n",
                BYTES_PRINT(m->name), a->kind->java_driver);
        }
    }
    if (!has_users) {
        (void)printf("To give a service %s, add \"needs: [%s]\" to it.\n", variable, name);
    }
    (void)printf("\nNext step: flotilla deploy\n");
}

/* `flotilla init` writes a database that the Compose file declares, and a script may add it
 * again. */
static bool has_same_database(const struct addition *a)
{
    const struct doc_services *file = &a->file.before;
    const size_t index = find_service_index(file, bytes_of_str(a->kind->name));
    const size_t len = strlen(a->kind->program);
    if (index == file->count || file->at[index].database.len == 0 || a->options.is_replicated ||
        a->options.version != NULL) {
        return false;
    }
    bool is_needed = true;
    for (size_t i = 0; i < file->count; i++) {
        is_needed = is_needed &&
                    (!a->is_user[i] || a->options.services == NULL || file->at[i].after[index]);
    }
    const struct bytes image = file->at[index].manifest.image;
    return is_needed && bytes_has_prefix(image, bytes_of_str(a->kind->program)) &&
           bytes_find(image, ':') == len;
}

static int add_database(struct addition *a, const char *name)
{
    struct err_note note = {{0}};
    CLIENT_TRY(project_edit_read(a->project.client, &a->file));
    CLIENT_TRY(choose_users(a));
    if (name == NULL && has_same_database(a)) {
        (void)printf("%s already has the database \"%s\", and was not changed.\n", a->options.file,
                     a->kind->name);
        return CLIENT_OK;
    }
    CLIENT_TRY(choose_name(a, name));
    CLIENT_TRY(expand_entries(a));
    const enum err err = edit_text(a, &note);
    if (err != ERR_OK) {
        (void)client_fail(a->project.client, CLIENT_FAILED, "%s was not changed: %s",
                          a->options.file,
                          project_edit_explain(err, &note, "its YAML style cannot be edited"));
        (void)printf("%.*s", BYTES_PRINT(buf_bytes(&a->entries)));
        return client_next(CLIENT_FAILED,
                           "add the printed lines under \"services\", and %s to the \"needs\" of "
                           "your application",
                           a->project.name);
    }
    CLIENT_TRY(write_files(a));
    print_summary(a);
    return CLIENT_OK;
}

int project_add_run(const struct cli_call *call)
{
    const struct client client = {.command = call->title};
    struct addition a = {.call = call, .options.file = "flotilla.yaml"};
    struct flag_words args;
    int code = CLIENT_OK;
    if (!cli_read(call, &a.options, 1, 2, &args, &code)) {
        return code;
    }
    const char *program = strcmp(args.at[0], "postgresql") == 0 ? "postgres" : args.at[0];
    a.kind = project_database_find_kind(bytes_of_str(program));
    if (a.kind == NULL) {
        return cli_usage(call, "unknown database \"%s\": use postgres, mysql, mariadb or redis",
                         program);
    }
    const char *slash = strrchr(a.options.file, '/');
    (void)snprintf(a.dir, sizeof(a.dir), "%.*s.",
                   slash != NULL ? (int)(slash + 1 - a.options.file) : 0, a.options.file);
    a.project = (struct detected_project){.client = &client, .dir = a.dir, .values = json_object()};
    buf_init(&a.project.scratch, 2 * (size_t)ADD_FILE_MAX);
    a.file.path = a.options.file;
    buf_init(&a.entries, ADD_FILE_MAX);
    code = add_database(&a, args.count > 1 ? args.at[1] : NULL);
    project_edit_done(&a.file);
    buf_done(&a.entries);
    buf_done(&a.project.scratch);
    json_decref(a.project.values);
    return code;
}
