/* Runs the steps that translate a Compose project, and provides their access to the JSON trees. */
#include "compose/compose.h"

#include "compose/compose_priv.h"

#include "service_file/doc_services.h"
#include "text/text.h"

#include <stdarg.h>
#include <stdlib.h>

enum {
    DEPTH_MAX = 32,
    CHECK_TREE_MAX = 256 * 1024 * 1024,
    LABEL_MAX = MANIFEST_NAME_MAX - 4 /* leaves space for a suffix such as "-12" */
};

json_t *compose_retain(struct compose_project *project, json_t *value)
{
    (void)json_array_append_new(project->kept, value);
    return value;
}

const char *compose_sprintf(struct compose_project *project, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    const json_t *text = compose_retain(project, json_vsprintf(format, args));
    va_end(args);
    return text != NULL ? json_string_value(text) : "?"; /* NULL: a path that is not UTF-8 */
}

const char *compose_to_dns_label(struct compose_project *project, const char *text)
{
    char label[LABEL_MAX + 1];
    size_t len = 0;
    if (manifest_validate_name(bytes_of_str(text)) == NULL) {
        return text;
    }
    for (const char *at = text; *at != '\0' && len < LABEL_MAX; at++) {
        const char lower = (char)(*at >= 'A' && *at <= 'Z' ? *at - 'A' + 'a' : *at);
        if ((lower >= 'a' && lower <= 'z') || text_is_digit((uint8_t)lower)) {
            label[len++] = lower;
        } else if (len > 0 && label[len - 1] != '-') {
            label[len++] = '-';
        }
    }
    len -= len > 0 && label[len - 1] == '-';
    return len > 0 ? compose_sprintf(project, "%.*s", (int)len, label) : "unnamed";
}

struct compose_service *compose_find_service(struct compose_project *project, const char *original)
{
    for (size_t i = 0; i < project->count; i++) {
        if (strcmp(project->services[i].original, original) == 0) {
            return &project->services[i];
        }
    }
    return NULL;
}

json_t *compose_definition(const struct compose_service *service)
{
    return json_object_get(json_object_get(service->project->whole, "services"), service->original);
}

json_t *compose_get_key(const json_t *object, const char *path)
{
    const size_t len = strcspn(path, ".");
    json_t *value = json_object_getn(object, path, len);
    return path[len] == '\0' ? value : compose_get_key(value, path + len + 1);
}

json_t *compose_take_key(struct compose_project *project, json_t *object, const char *path,
                         json_type type)
{
    const size_t len = strcspn(path, ".");
    json_t *value = json_object_getn(object, path, len);
    if (path[len] != '\0') {
        return compose_take_key(project, value, path + len + 1, type);
    }
    if (value == NULL || json_typeof(value) != type) {
        return NULL;
    }
    compose_retain(project, json_incref(value));
    (void)json_object_del(object, path);
    return value;
}

const char *compose_take_text(struct compose_project *project, json_t *object, const char *path)
{
    const json_t *value = compose_take_key(project, object, path, JSON_INTEGER);
    if (value != NULL) {
        return compose_sprintf(project, "%lld", json_integer_value(value));
    }
    value = compose_take_key(project, object, path, JSON_REAL);
    if (value != NULL) {
        return compose_sprintf(project, "%g", json_real_value(value));
    }
    return compose_take_key(project, object, path, JSON_TRUE) != NULL
               ? "true"
               : json_string_value(compose_take_key(project, object, path, JSON_STRING));
}

json_t *compose_get_or_create_output_key(struct compose_service *service, const char *path,
                                         json_type type)
{
    json_t *parent = service->out;
    for (const char *at = path;; at++) {
        const size_t len = strcspn(at, ".");
        const bool is_last = at[len] == '\0';
        if (json_object_getn(parent, at, len) == NULL) {
            (void)json_object_setn_new(
                parent, at, len, is_last && type == JSON_ARRAY ? json_array() : json_object());
        }
        parent = json_object_getn(parent, at, len);
        if (is_last) {
            return parent;
        }
        at += len;
    }
}

void compose_set_output(struct compose_service *service, const char *path, const char *text)
{
    const char *dot = strrchr(path, '.');
    if (text == NULL) {
        return;
    }
    json_t *parent = service->out;
    if (dot != NULL) {
        const char *above = compose_sprintf(service->project, "%.*s", (int)(dot - path), path);
        parent = compose_get_or_create_output_key(service, above, JSON_OBJECT);
    }
    (void)json_object_set_new(parent, dot != NULL ? dot + 1 : path, json_string(text));
}

void compose_append_output_if_new(struct compose_service *service, const char *path,
                                  const char *text)
{
    /* x-flotilla may have a single string in place of the list. */
    json_t *single = compose_take_key(service->project, service->out, path, JSON_STRING);
    json_t *list = compose_get_or_create_output_key(service, path, JSON_ARRAY);
    (void)json_array_append(list, single);
    JSON_IN_FOREACH (item, list) {
        if (bytes_eq_str(json_in_text(item), text)) {
            return;
        }
    }
    (void)json_array_append_new(list, json_string(text));
}

/* ---- the project ----------------------------------------------------------------------------- */

/* Names the services. Valid names are reserved first, so that a converted name never takes one. */
static void name_services(struct compose_project *project, json_t *services)
{
    const char *original;
    json_t *in;
    json_object_foreach(services, original, in)
    {
        project->services[project->count++] = (struct compose_service){
            project, original, original, in, .out = compose_retain(project, json_object())};
        (void)json_object_set_new(project->hosts, original, json_string(original));
    }
    for (size_t i = 0; i < project->count; i++) {
        struct compose_service *service = &project->services[i];
        const char *label = compose_to_dns_label(project, service->original);
        if (label == service->original) {
            continue;
        }
        service->name = label;
        for (unsigned n = 2; json_object_get(project->hosts, service->name) != NULL; n++) {
            service->name = compose_sprintf(project, "%.*s-%u", LABEL_MAX, label, n);
        }
        (void)json_object_set_new(project->hosts, service->name, json_string(service->original));
        compose_add_report_message(service, COMPOSE_NOTE,
                                   "renamed to %s, because a service name is a DNS label",
                                   service->name);
    }
}

/* A service becomes a job if another service waits for its successful completion. */
static void mark_services_that_are_jobs(struct compose_project *project)
{
    for (size_t i = 0; i < project->count; i++) {
        const char *name;
        json_t *dependency;
        json_object_foreach(json_object_get(project->services[i].in, "depends_on"), name,
                            dependency)
        {
            struct compose_service *other = compose_find_service(project, name);
            const struct bytes condition = json_in_text(json_object_get(dependency, "condition"));
            if (other != NULL && bytes_eq_str(condition, "service_completed_successfully")) {
                other->is_job = true;
            }
        }
    }
}

/* Returns the key or list item on the line that an error such as "line 3, column 5: ..." names. */
static struct bytes find_key_at_error_line(struct bytes text, const char *error)
{
    for (unsigned long line = strtoul(error + strlen("line "), NULL, 10); line > 1; line--) {
        text = bytes_from(text, min_u64(bytes_find(text, '\n') + 1, text.len));
    }
    text = text_trim(bytes_of(text.data, bytes_find(text, '\n')));
    const uint8_t *end = memmem(text.data, text.len, ": ", 2); /* the value may be a password */
    text.len = end != NULL ? (size_t)(end - text.data) : text.len;
    text.len -= text.len > 0 && text.data[text.len - 1] == ':';
    return bytes_from(text, bytes_has_prefix(text, BYTES_LITERAL("- ")) ? 2 : 0);
}

/* Parses the service as `flotilla deploy` will, and rejects it if that fails. */
static void validate_translated_service(struct compose_service *service)
{
    struct err_note note = {{0}};
    struct manifest manifest;
    struct bytes fields;
    struct arena arena;
    struct buf text;
    json_t *named = compose_retain(service->project, json_copy(service->out));
    (void)json_object_set_new(named, "name", json_string(service->name));
    (void)json_object_set_new(named, "project", json_string(compose_project_key(service->project)));
    buf_init(&text, COMPOSE_BYTES_MAX);
    arena_init(&arena, MANIFEST_CHUNK_BYTES, CHECK_TREE_MAX);
    struct writer w = writer_of(&text);
    compose_write_yaml(service->project, &w, "", named);
    if (doc_manifest(buf_bytes(&text), &arena, &fields, &manifest, &note) != ERR_OK) {
        /* The position refers to a text that the user never sees. */
        const char *colon = strncmp(note.text, "line ", 5) == 0 ? strstr(note.text, ": ") : NULL;
        const struct bytes key =
            colon != NULL ? find_key_at_error_line(buf_bytes(&text), note.text) : BYTES_LITERAL("");
        text_hide_controls((uint8_t *)note.text, strlen(note.text));
        compose_add_report_message(service, COMPOSE_REJECTED,
                                   "the translated service is invalid: %.*s%s", BYTES_PRINT(key),
                                   colon != NULL ? colon : note.text);
    }
    arena_done(&arena);
    buf_done(&text);
}

static void translate_service(struct compose_service *service)
{
    json_t *overrides = compose_take_key(service->project, service->in, "x-flotilla", JSON_OBJECT);
    compose_reject_unsupported_keys(service);
    compose_translate_image(service);
    if (!compose_translate_sidecar(service)) {
        compose_translate_ports(service);
        compose_translate_aliases(service);
    }
    compose_translate_environment(service);
    compose_translate_secrets(service);
    compose_translate_storage(service);
    compose_translate_volume_options(service);
    compose_translate_process(service);
    compose_translate_lifecycle(service);
    compose_translate_startup(service);
    if (!service->is_job && !service->is_routed && json_object_get(overrides, "route") == NULL &&
        json_object_get(overrides, "rollout") == NULL) {
        /* A canary is judged by requests through the gateway, and would wait for them in vain. */
        compose_set_output(service, "rollout.steps", "none");
        compose_set_output(service, "rollout.watch", "off");
    }
    (void)json_object_update_recursive(service->out, overrides);
    compose_choose_protocol(service);
    compose_choose_rollout_order(service);
    compose_add_database_backup(service);
    compose_mark_external_volumes(service);
}

static void translate_dependencies(struct compose_service *service)
{
    const char *name;
    json_t *dependency;
    json_t *all = compose_take_key(service->project, service->in, "depends_on", JSON_OBJECT);
    json_object_foreach(all, name, dependency)
    {
        const struct compose_service *other = compose_find_service(service->project, name);
        if (other != NULL && other->is_replaced) {
            continue;
        }
        if (other == NULL || other->is_rejected || other->is_disabled) {
            compose_add_report_message(service, COMPOSE_WARNING, "depends_on: %s is not imported",
                                       name);
        } else if (compose_is_needed_by_dependency(service, name)) {
            compose_add_report_message(service, COMPOSE_NOTE,
                                       "depends_on: starts together with %s, whose health check "
                                       "connects to this service",
                                       name);
        } else {
            compose_append_output_if_new(service, "after", other->name);
        }
        (void)json_object_del(dependency, "condition");
        (void)json_object_del(dependency, "required");
        compose_report_untranslated(service, "depends_on", dependency);
    }
}

/* Reports the keys of the project that no service has translated. */
static void report_untranslated_project_keys(struct compose_project *project)
{
    static const char *const DEFINITIONS[] = {"volumes", "secrets", "configs"};
    struct compose_service top = {project, .original = "project"};
    json_t *rest = compose_retain(project, json_copy(project->in));
    for (size_t i = 0; i < COUNT_OF(DEFINITIONS); i++) {
        const char *name;
        json_t *definition;
        json_t *all = compose_take_key(project, rest, DEFINITIONS[i], JSON_OBJECT);
        json_object_foreach(all, name, definition)
        {
            (void)json_object_del(definition, "name");
            compose_report_untranslated(
                &top, compose_sprintf(project, "%s.%s", DEFINITIONS[i], name), definition);
        }
    }
    if (json_object_size(json_object_get(rest, "networks")) == 1) {
        compose_take_key(project, rest, "networks.default.name", JSON_STRING);
    }
    (void)json_object_del(rest, "services");
    (void)json_object_del(rest, "name");
    compose_report_untranslated(&top, "", rest);
    compose_warn_of_common_name(&top);
}

static enum err write_service_file_and_report(struct compose_project *project)
{
    struct compose_result *result = project->result;
    struct writer w = writer_of(&result->file);
    write_raw(&w, BYTES_LITERAL("# Created by flotilla import compose. For all keys, run: "
                                "flotilla help service-file\nedition: 2\n"));
    compose_write_yaml(
        project, &w, "",
        compose_retain(project, json_pack("{ss}", "project", compose_project_key(project))));
    write_raw(&w, BYTES_LITERAL("services:"));
    for (size_t i = 0; i < project->count; i++) {
        const struct compose_service *service = &project->services[i];
        const bool is_left_out = service->is_rejected || service->is_disabled;
        if (service->is_replaced) {
            continue;
        }
        write_u8(&w, '\n');
        if (service->is_rejected) {
            write_raw(&w, BYTES_LITERAL("  # Rejected: see the report at the end of this file.\n"));
        }
        compose_write_yaml(project, &w, is_left_out ? "  # " : "  ",
                           compose_retain(project, json_pack("{sO}", service->name, service->out)));
        result->rejected += service->is_rejected;
        result->imported += !is_left_out;
        if (!is_left_out) {
            (void)json_object_set(result->services, service->name, service->out);
        }
    }
    struct writer report = writer_of(&result->report);
    compose_write_report(project, &report);
    for (struct bytes rest = buf_bytes(&result->report); rest.len > 0;) {
        const size_t len = min_u64(bytes_find(rest, '\n') + 1, rest.len);
        write_raw(&w, bytes_of("# ", len > 1 ? 2 : 0));
        write_raw(&w, bytes_of(rest.data, len));
        rest = bytes_from(rest, len);
    }
    TRY(w.err);
    return report.err;
}

static enum err translate_project(struct compose_project *project, struct err_note *note)
{
    json_t *services = json_object_get(project->in, "services");
    const char *name = json_string_value(json_object_get(project->in, "name"));
    if (name == NULL || json_object_size(services) == 0) {
        return err_note_set(note, ERR_BAD_INPUT, "the project has no %s",
                            name == NULL ? "\"name\"" : "services in its active profiles");
    }
    if (json_object_size(services) > DOC_SERVICES_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "the project has more than %d services",
                            DOC_SERVICES_MAX);
    }
    project->name = compose_to_dns_label(project, name);
    project->hosts = compose_retain(project, json_object());
    project->volumes = compose_retain(project, json_object());
    for (size_t i = 0; i < COMPOSE_LEVELS; i++) {
        project->report[i] = compose_retain(project, json_object());
    }
    project->services = mem_alloc_array(json_object_size(services), sizeof(*project->services));
    name_services(project, services);
    compose_expand_volumes_from(project);
    project->whole = compose_retain(project, json_deep_copy(project->in));
    mark_services_that_are_jobs(project);
    compose_move_sidecar_ports(project);
    TRY(compose_add_routes(project, note));
    TRY(compose_choose_recipes(project, note));
    for (size_t i = 0; i < project->count; i++) {
        translate_service(&project->services[i]);
    }
    TRY(compose_replace_services(project, note));
    for (size_t i = 0; i < project->count; i++) {
        if (!project->services[i].is_rejected && !project->services[i].is_replaced) {
            validate_translated_service(&project->services[i]);
        }
        compose_check_links(&project->services[i]);
    }
    for (size_t i = 0; i < project->count; i++) {
        compose_apply_recipe(&project->services[i]);
        compose_check_primary(&project->services[i]);
    }
    for (size_t i = 0; i < project->count; i++) {
        translate_dependencies(&project->services[i]);
        compose_report_untranslated(&project->services[i], "", project->services[i].in);
    }
    report_untranslated_project_keys(project);
    if (write_service_file_and_report(project) != ERR_OK) {
        return err_note_set(note, ERR_TOO_LARGE, "the service file would exceed 8 MiB");
    }
    return ERR_OK;
}

/* Parses the input. Compose doubles every $ in its output, so that it can read the output again. */
static enum err unescape_and_parse_config(struct bytes config, json_t **ret_root,
                                          struct err_note *note)
{
    struct buf scratch;
    struct buf plain;
    struct bytes text = {0};
    buf_init(&scratch, COMPOSE_BYTES_MAX);
    buf_init(&plain, COMPOSE_BYTES_MAX);
    struct writer w = writer_of(&plain);
    enum err err = doc_utf8(config, &scratch, &text, note);
    for (size_t i = 0; err == ERR_OK && i < text.len; i++) {
        write_u8(&w, text.data[i]);
        i += bytes_has_prefix(bytes_from(text, i), BYTES_LITERAL("$$"));
    }
    if (err == ERR_OK && w.err != ERR_OK) {
        err = err_note_set(note, ERR_TOO_LARGE, "the input exceeds 8 MiB");
    }
    if (err == ERR_OK) {
        err = json_in_parse(buf_bytes(&plain), DEPTH_MAX, ret_root, note);
    }
    buf_done(&plain);
    buf_done(&scratch);
    return err;
}

enum err compose_translate(struct bytes config, const char *dir, const char *home,
                           struct compose_choices choices, struct compose_result *result,
                           struct err_note *note)
{
    struct compose_project project = {
        .dir = dir, .home = home, .choices = choices, .result = result};
    *result = (struct compose_result){.files = json_object(), .services = json_object()};
    buf_init(&result->file, COMPOSE_BYTES_MAX);
    buf_init(&result->report, COMPOSE_BYTES_MAX);
    TRY(unescape_and_parse_config(config, &project.in, note));
    project.kept = json_array();
    const enum err err = translate_project(&project, note);
    mem_free(project.services);
    json_decref(project.kept);
    json_decref(project.in);
    return err;
}

void compose_result_done(struct compose_result *result)
{
    buf_done(&result->file);
    buf_done(&result->report);
    json_decref(result->files);
    json_decref(result->services);
}
