/* Splits a service file into its services, and checks the order that their `after` keys give. */
#include "service_file/doc_services.h"

#include "gateway_file/doc_edit.h"
#include "gateway_file/doc_shorthand.h"
#include "manifest/manifest_project.h"
#include "secret_store/secret_store.h"
#include "service_file/doc_database.h"
#include "service_file/doc_edition.h"
#include "service_file/doc_manifest_priv.h"
#include "text/text.h"

#include <stdio.h>

enum {
    SHOWN_MAX = 70, /* bytes of a user's text in an error message */
    CYCLE_TEXT_MAX = 160
};

struct service_list {
    struct doc *services;
    const struct doc *excluded;     /* the first service that the environment leaves out, or NULL */
    const struct doc_service *read; /* by index in `services` */
};

enum err doc_reject_key(const struct doc *at, struct err_note *note, const char *why)
{
    (void)err_note_set(note, ERR_BAD_INPUT, "\"%.*s\": %s",
                       BYTES_PRINT(text_truncate(at->text, SHOWN_MAX)), why);
    return doc_refuse(at, note);
}

struct doc *doc_remove_key(struct doc *map, const char *key)
{
    for (struct doc **at = &map->first; map->kind == DOC_MAP && *at != NULL; at = &(*at)->next) {
        struct doc *value = *at;
        if (text_same_name(value->name->text, bytes_of_str(key))) {
            *at = value->next;
            value->next = NULL;
            map->count--;
            return value;
        }
    }
    return NULL;
}

/* Removes `key`, whose value is a string or a list of strings, from the mapping. Sets `*ret_first`
 * to the first string, or to NULL if there is none. */
static enum err extract_string_list(struct doc *map, const char *key, const struct doc **ret_first,
                                    struct err_note *note)
{
    const struct doc *value = doc_remove_key(map, key);
    const struct doc *again = doc_find(map, key);
    if (again != NULL) {
        return doc_reject_key(again->name, note, "the key is set twice");
    }
    const struct doc *first = value != NULL && value->kind == DOC_LIST ? value->first : value;
    if (value != NULL && value->kind == DOC_TEXT && value->text.len == 0) {
        first = NULL;
    }
    for (const struct doc *at = first; at != NULL; at = at->next) {
        if (at->kind != DOC_TEXT || at->text.len == 0 || bytes_find(at->text, 0) < at->text.len) {
            (void)err_note_set(note, ERR_BAD_INPUT, "%s must be a string or a list of strings",
                               key);
            return doc_refuse(at, note);
        }
    }
    *ret_first = first;
    return ERR_OK;
}

/* Sets `key` of a service to `value`. If the service has another value, fails with `conflict`. */
static enum err set_service_key(struct doc *service, const char *key, const struct doc *value,
                                const char *conflict, struct arena *arena, struct err_note *note)
{
    const struct doc *given = doc_find(service, key);
    if (given != NULL) {
        return bytes_eq(given->text, value->text) ? ERR_OK : doc_reject_key(given, note, conflict);
    }
    struct doc *pair = arena_alloc(arena, 2 * sizeof(*pair));
    if (pair == NULL) {
        return err_note_set(note, ERR_TOO_LARGE, "the file is too large");
    }
    pair[0] = pair[1] = *value;
    pair[0].text = bytes_of_str(key);
    pair[1].name = &pair[0];
    pair[1].next = service->first;
    service->first = &pair[1];
    service->count++;
    return ERR_OK;
}

/* Marks the service `name` of the list in `after`. `item` locates an error. */
static enum err mark_dependency(const struct service_list *list, const struct doc *item,
                                struct bytes name, bool *after, struct err_note *note)
{
    struct bytes similar = BYTES_LITERAL("");
    size_t index = 0;
    for (const struct doc *at = list->excluded; at != NULL; at = at->next) {
        if (bytes_eq(at->name->text, name)) {
            return ERR_OK;
        }
    }
    for (const struct doc *at = list->services->first; at != NULL; at = at->next, index++) {
        if (bytes_eq(at->name->text, name)) {
            after[index] = true;
            return ERR_OK;
        }
        similar = text_resembles(name, at->name->text) ? at->name->text : similar;
    }
    (void)err_note_set(note, ERR_BAD_INPUT, "after: this file has no service \"%.*s\"%s%.*s%s",
                       BYTES_PRINT(text_truncate(name, SHOWN_MAX)),
                       similar.len > 0 ? ": did you mean \"" : "", BYTES_PRINT(similar),
                       similar.len > 0 ? "\"?" : "");
    return doc_refuse(item, note);
}

static bool has_variable(const struct doc *map, struct bytes name)
{
    const struct doc *at = map != NULL ? map->first : NULL;
    while (at != NULL && (at->name == NULL || !bytes_eq(at->name->text, name))) {
        at = at->next;
    }
    return at != NULL;
}

bool doc_service_needs(const struct doc *service, struct bytes name)
{
    const struct doc *needs = doc_find(service, "needs");
    const struct doc *at = needs != NULL && needs->kind == DOC_LIST ? needs->first : needs;
    for (; at != NULL; at = at != needs ? at->next : NULL) {
        struct bytes rest = at->text;
        for (struct bytes item; text_next_item(&rest, &item);) {
            if (bytes_eq(item, name)) {
                return true;
            }
        }
    }
    return false;
}

/* Gives the value of `provided` to each variable whose whole value is ${NAME} with its name. */
static void resolve_references(struct doc *env, const struct doc *provided)
{
    const struct bytes name = provided->name->text;
    for (struct doc *at = env->first; at != NULL && provided->kind == DOC_TEXT; at = at->next) {
        if (at->kind == DOC_TEXT && at->text.len == name.len + strlen("${}") &&
            bytes_has_prefix(at->text, BYTES_LITERAL("${")) &&
            bytes_has_prefix(bytes_from(at->text, 2), name) &&
            at->text.data[at->text.len - 1] == '}') {
            at->text = provided->text;
        }
    }
}

/* Adds the variables that the service does not set itself to its `env`. */
static enum err add_provided_variables(struct doc *service, const struct doc *provides,
                                       struct arena *arena, struct err_note *note)
{
    if (doc_find(service, "env") == NULL) {
        TRY(set_service_key(service, "env", &(struct doc){.line = service->line}, "", arena, note));
    }
    struct doc *env = doc_edit_find(service, "env");
    env->kind = env->kind == DOC_TEXT && env->text.len == 0 ? DOC_MAP : env->kind;
    for (const struct doc *at = provides->first; at != NULL && env->kind == DOC_MAP;
         at = at->next) {
        if (has_variable(env, at->name->text) ||
            has_variable(doc_find(service, "files"), at->name->text)) {
            continue;
        }
        struct doc *copy = arena_alloc(arena, sizeof(*copy));
        if (copy == NULL) {
            return err_note_set(note, ERR_TOO_LARGE, "the file is too large");
        }
        resolve_references(env, at);
        *copy = *at;
        copy->next = env->first;
        env->first = copy;
        env->count++;
    }
    return ERR_OK;
}

/* Applies the `provides` of the services that `map` needs. The first service in the file wins. */
static enum err apply_provides(const struct service_list *list, struct doc *map, bool *after,
                               struct arena *arena, struct err_note *note)
{
    size_t index = 0;
    for (const struct doc *at = list->services->first; at != NULL; at = at->next, index++) {
        if (list->read[index].provides != NULL && at != map &&
            doc_service_needs(map, at->name->text)) {
            after[index] = true;
            TRY(add_provided_variables(map, list->read[index].provides, arena, note));
        }
    }
    return ERR_OK;
}

static enum err extract_provides(struct doc *map, struct doc_service *service,
                                 struct err_note *note)
{
    const struct doc *value = doc_remove_key(map, "provides");
    const struct doc *database = doc_remove_key(map, "database");
    *service = (struct doc_service){
        .provides = value, .database = database != NULL ? database->text : BYTES_LITERAL("")};
    return value == NULL || value->kind == DOC_MAP
               ? ERR_OK
               : doc_reject_key(value->name, note, "expected variables, as in {NAME: value}");
}

/* Reads one service. `services` is NULL if the service is the whole file. */
static enum err read_one_service(const struct service_list *services, struct doc *map,
                                 struct arena *arena, struct doc_service *service,
                                 struct err_note *note)
{
    const struct doc *after = NULL;
    const struct doc *presets = NULL;
    const uint32_t keys = map->count;
    TRY(services != NULL ? apply_provides(services, map, service->after, arena, note)
                         : extract_provides(map, service, note));
    TRY(extract_string_list(map, "preset", &presets, note));
    TRY(preset_apply(map, presets, arena, &service->presets, note));
    service->drops_scheme = doc_written_drops_scheme(map, "route");
    TRY(extract_string_list(map, "env_file", &service->env_files, note));
    TRY(extract_string_list(map, "generate_secrets", &service->generated_secrets, note));
    for (const struct doc *at = service->generated_secrets; at != NULL; at = at->next) {
        if (!secret_reference_path_is_valid(at->text)) {
            return doc_reject_key(at, note, SECRET_STORE_PATH_RULE);
        }
    }
    TRY(extract_string_list(map, "migrations", &service->migrations, note));
    TRY(extract_string_list(map, "after", &after, note));
    service->is_plain = services == NULL && presets == NULL && map->count == keys &&
                        !map->is_expanded && !doc_edition_is_second(map);
    if (after != NULL && services == NULL) {
        return doc_reject_key(after, note,
                              "\"after\" orders the services of one file: list them all under "
                              "\"services\"");
    }
    for (; after != NULL; after = after->next) {
        struct bytes rest = after->text;
        for (struct bytes name; text_next_item(&rest, &name);) {
            TRY(mark_dependency(services, after, name, service->after, note));
        }
    }
    if (services != NULL) {
        TRY(set_service_key(map, "name", map->name,
                            "the key under \"services\" is the name: remove \"name\"", arena,
                            note));
    }
    return doc_manifest_from_tree(map, arena, &service->fields, &service->manifest, note);
}

static enum err check_service_list(const struct doc *services, struct err_note *note)
{
    if (services->kind != DOC_MAP || services->count == 0 || services->count > DOC_SERVICES_MAX) {
        (void)err_note_set(note, ERR_BAD_INPUT,
                           "services must map 1 to %d names to services, as in "
                           "services: {web: {run: ./server}}",
                           DOC_SERVICES_MAX);
        return doc_refuse(services, note);
    }
    for (const struct doc *at = services->first; at != NULL; at = at->next) {
        const char *fault = manifest_validate_name(at->name->text);
        if (fault == NULL && at->kind != DOC_MAP) {
            fault = "expected the keys of a service, indented below its name";
        }
        for (const struct doc *other = services->first; other != at; other = other->next) {
            if (bytes_eq(other->name->text, at->name->text)) {
                fault = "the service is listed twice";
            }
        }
        if (fault != NULL) {
            return doc_reject_key(at->name, note, fault);
        }
    }
    return ERR_OK;
}

/* Returns the first service from index `from` on that `service` waits for and that is not in
 * `is_ordered`, or the count. */
static size_t first_unordered_dependency(const struct doc_services *file, size_t service,
                                         size_t from, const bool *is_ordered)
{
    size_t i = from;
    while (i < file->count && (!file->at[service].after[i] || is_ordered[i])) {
        i++;
    }
    return i;
}

/* Orders every service whose predecessors are ordered. Each remaining service waits for another
 * remaining service, so following those edges `count` times ends inside a cycle. */
static enum err check_no_cycle(const struct doc_services *file, const struct doc *services,
                               struct err_note *note)
{
    bool is_ordered[DOC_SERVICES_MAX] = {false};
    char cycle[CYCLE_TEXT_MAX] = "";
    /* the last result of first_unordered_dependency for each service */
    size_t awaited[DOC_SERVICES_MAX] = {0};
    size_t left = file->count;
    for (size_t round = 0; round < file->count && (round == 0 || left < file->count); round++) {
        left = file->count;
        for (size_t i = 0; i < file->count; i++) {
            awaited[i] = first_unordered_dependency(file, i, awaited[i], is_ordered);
            is_ordered[i] = awaited[i] == file->count;
            left = is_ordered[i] ? left : i;
        }
    }
    if (left == file->count) {
        return ERR_OK;
    }
    for (size_t i = 0; i < file->count; i++) {
        left = awaited[left];
    }
    size_t at = left;
    do {
        const size_t len = strlen(cycle);
        at = awaited[at];
        const struct bytes name = file->at[at].manifest.name;
        if (len + name.len + sizeof(" ->  -> ...") > sizeof(cycle)) {
            (void)snprintf(cycle + len, sizeof(cycle) - len, " -> ...");
            break;
        }
        (void)snprintf(cycle + len, sizeof(cycle) - len, " -> %.*s", BYTES_PRINT(name));
    } while (at != left);
    const struct doc *index = services->first;
    for (size_t i = 0; i < left && index != NULL; i++) {
        index = index->next;
    }
    CHECK(index != NULL); /* `file` has one entry for each of the services */
    (void)err_note_set(note, ERR_BAD_INPUT, "\"after\" has a cycle; remove one step of %.*s%s",
                       BYTES_PRINT(index->name->text), cycle);
    return doc_refuse(index->name, note);
}

static enum err read_service_list(const struct service_list *list, struct arena *arena,
                                  struct doc_services *file, struct err_note *note)
{
    size_t index = 0;
    for (struct doc *at = list->services->first; at != NULL; at = at->next) {
        TRY(extract_provides(at, &file->at[index++], note));
    }
    index = 0;
    for (struct doc *at = list->services->first; at != NULL; at = at->next) {
        const enum err err = read_one_service(list, at, arena, &file->at[index++], note);
        if (err != ERR_OK && !bytes_has_prefix(bytes_of_str(note->text), BYTES_LITERAL("line "))) {
            (void)doc_refuse(at->name, note);
        }
        if (err != ERR_OK) {
            return err_note_wrap(note, err, "service %.*s", BYTES_PRINT(at->name->text));
        }
    }
    return check_no_cycle(file, list->services, note);
}

/* Gives the service the top-level `value` of a key that is the same in a whole file. */
static enum err share_key(struct doc *service, const char *key, const struct doc *value,
                          struct arena *arena, struct err_note *note)
{
    const struct doc *own = doc_find(service, key);
    char why[CYCLE_TEXT_MAX];
    if (value != NULL) {
        (void)snprintf(why, sizeof(why), "the file has another %s: remove the service's \"%s\"",
                       key, key);
        return set_service_key(service, key, value, why, arena, note);
    }
    (void)snprintf(why, sizeof(why), "a file has one %s: move the key to the top level", key);
    return own != NULL ? doc_reject_key(own->name, note, why) : ERR_OK;
}

/* Gives every service the file's top-level `edition`, `project` and `isolated`. */
static enum err share_top_level_keys(struct doc *root, struct doc *services, struct arena *arena,
                                     struct err_note *note)
{
    const bool needs_project = doc_edition_is_second(root);
    const struct doc *edition = doc_remove_key(root, "edition");
    const struct doc *project = doc_remove_key(root, "project");
    const struct doc *isolated = doc_remove_key(root, "isolated");
    const char *fault = project != NULL ? manifest_validate_project_name(project->text) : NULL;
    if (root->first != NULL) {
        return doc_reject_key(
            root->first->name, note,
            "\"edition\", \"services\", \"project\", \"isolated\" and \"environments\" must be "
            "the only top-level keys; to convert a Compose file, run flotilla "
            "import compose");
    }
    TRY(check_service_list(services, note));
    if (fault != NULL) {
        return doc_reject_key(project, note, fault);
    }
    if (needs_project && project == NULL && services->count > 1) {
        return doc_reject_key(services->name, note,
                              "several services need a project: add \"project: NAME\" at the top "
                              "level");
    }
    project = needs_project && project == NULL ? services->first->name : project;
    for (struct doc *at = services->first; at != NULL; at = at->next) {
        TRY(share_key(at, "edition", edition, arena, note));
        TRY(share_key(at, "project", project, arena, note));
        if (isolated != NULL) {
            TRY(set_service_key(
                at, "isolated", isolated,
                "the top level has another value: remove the service's \"isolated\"", arena, note));
        }
    }
    return ERR_OK;
}

/* `services` is NULL if `root` is the file's only service. */
static enum err apply_environment(struct doc_environment *environment, struct doc *root,
                                  struct doc *services, struct arena *arena, struct err_note *note)
{
    struct doc alone = {.kind = DOC_MAP, .first = root, .count = 1};
    root->name = doc_find(root, "name");
    return doc_environment_apply(environment, services != NULL ? services : &alone, arena, note);
}

/* `name` is empty for the file without overrides. `pattern` selects the block. */
static enum err read_services(struct bytes text, struct bytes name, struct bytes pattern,
                              struct arena *arena, struct doc_services *ret_services,
                              struct err_note *note)
{
    struct doc *root = NULL;
    TRY(doc_written_parse(text, arena, &root, note));
    const struct doc *environments = doc_remove_key(root, "environments");
    struct doc *services = doc_remove_key(root, "services");
    struct doc_environment environment = {.name = name};
    TRY(environments != NULL ? doc_environment_check_blocks(environments, note) : ERR_OK);
    TRY(services != NULL ? share_top_level_keys(root, services, arena, note) : ERR_OK);
    if (name.len > 0) {
        environment.block = doc_environment_find_block(environments, pattern);
        TRY(apply_environment(&environment, root, services, arena, note));
    }
    if (services == NULL && doc_find(root, "database") != NULL) {
        return doc_reject_key(doc_find(root, "database")->name, note,
                              "a database is an entry of \"services\", as in services: {db: "
                              "{database: \"postgres:17\"}}");
    }
    TRY(services != NULL ? doc_database_expand(services, arena, note) : ERR_OK);
    TRY(services != NULL ? check_service_list(services, note) : ERR_OK);
    struct doc_services file = {.count = services != NULL ? services->count : 1,
                                .is_several = services != NULL,
                                .environments = environments,
                                .block = environment.block};
    file.at = arena_alloc(arena, file.count * sizeof(*file.at));
    if (file.at == NULL) {
        return err_note_set(note, ERR_TOO_LARGE, "the file is too large");
    }
    if (services != NULL) {
        TRY(doc_environment_expand_project(services, arena, note));
        TRY(read_service_list(&(struct service_list){services, environment.excluded.first, file.at},
                              arena, &file, note));
    } else {
        TRY(read_one_service(NULL, root, arena, file.at, note));
        file.at->is_plain = file.at->is_plain && environments == NULL && name.len == 0;
    }
    *ret_services = file;
    return ERR_OK;
}

enum err doc_services_of_block(struct bytes text, const struct doc *key, struct arena *arena,
                               struct doc_services *ret_services, struct err_note *note)
{
    char name[MANIFEST_NAME_MAX + 1] = "";
    const struct bytes pattern = key->text;
    if (bytes_to_cstr(pattern, name, sizeof(name)) == ERR_OK && pattern.len > 0 &&
        name[pattern.len - 1] == '*') {
        name[pattern.len - 1] = '1';
    }
    if (manifest_validate_name(bytes_of_str(name)) != NULL) {
        return doc_reject_key(key, note,
                              "expected an environment's name of a-z, 0-9 and -, or a pattern such "
                              "as \"pr-*\"");
    }
    const enum err err =
        read_services(text, bytes_of_str(name), pattern, arena, ret_services, note);
    return err != ERR_OK ? err_note_wrap(note, err, "environment %.*s", BYTES_PRINT(pattern))
                         : ERR_OK;
}

enum err doc_services(struct bytes text, struct arena *arena, struct doc_services *ret_services,
                      struct err_note *note)
{
    struct doc_services file = {.count = 0};
    TRY(read_services(text, BYTES_LITERAL(""), BYTES_LITERAL(""), arena, &file, note));
    for (const struct doc *at = file.environments != NULL ? file.environments->first : NULL;
         at != NULL; at = at->next) {
        struct doc_services unused;
        struct arena scratch;
        arena_init(&scratch, MANIFEST_CHUNK_BYTES, DOC_SERVICES_TREE_MAX);
        const enum err err = doc_services_of_block(text, at->name, &scratch, &unused, note);
        arena_done(&scratch);
        TRY(err);
    }
    *ret_services = file;
    return ERR_OK;
}

enum err doc_services_of_environment(struct bytes text, struct bytes name, struct arena *arena,
                                     struct doc_services *ret_services, struct err_note *note)
{
    return read_services(text, name, name, arena, ret_services, note);
}
