/* Merges the overrides of an environment into the parsed services of a file. See
 * doc_environment.h. */
#include "service_file/doc_environment.h"

#include "access/access_project.h"
#include "gateway_file/doc_edit.h"
#include "gateway_file/doc_shorthand.h"
#include "manifest/manifest_project.h"
#include "service_file/doc_manifest_priv.h"
#include "text/text.h"

#include <stdio.h>

struct merge {
    struct doc_editor editor;
    struct bytes environment;
    struct bytes project;
    struct bytes label; /* of the project */
    bool is_of_block;   /* the overrides are those of an environment */
};

static bool is_one_of(struct bytes key, const char *list)
{
    struct bytes rest = bytes_of_str(list);
    for (struct bytes name; text_next_item(&rest, &name);) {
        if (text_same_name(key, name)) {
            return true;
        }
    }
    return false;
}

/* Like doc_find, for the names that users choose. `map` may be NULL. */
static struct doc *find_entry(const struct doc *map, struct bytes name)
{
    struct doc *at = map != NULL && map->kind == DOC_MAP ? map->first : NULL;
    while (at != NULL && !bytes_eq(at->name->text, name)) {
        at = at->next;
    }
    return at;
}

/* `value` may be NULL. */
static void unlink_entry(struct doc *map, struct doc *value)
{
    for (struct doc **at = &map->first; value != NULL && *at != NULL; at = &(*at)->next) {
        if (*at == value) {
            *at = value->next;
            value->next = NULL;
            map->count--;
            return;
        }
    }
}

static void append_entry(struct doc *map, struct doc *value)
{
    struct doc **end = &map->first;
    while (*end != NULL) {
        end = &(*end)->next;
    }
    *end = value;
    map->count += value != NULL;
}

/* Accepts a mapping without a repeated key, and an empty value. */
static enum err check_mapping(const struct doc *value, struct err_note *note)
{
    const struct doc *repeated = doc_find_repeated(value, false);
    if (repeated != NULL) {
        return doc_reject_key(repeated->name, note, "the key is set twice");
    }
    return value->kind == DOC_LIST || doc_edit_is_nonempty_text(value)
               ? doc_reject_key(value->name, note, "expected keys, indented below this one")
               : ERR_OK;
}

/* ---- blocks ---------------------------------------------------------------------------------- */

enum err doc_environment_check_blocks(const struct doc *environments, struct err_note *note)
{
    TRY(check_mapping(environments, note));
    if (environments->count > DOC_ENVIRONMENTS_MAX) {
        (void)err_note_set(note, ERR_BAD_INPUT,
                           "environments has more than the limit of %d blocks: use a pattern such "
                           "as \"pr-*\"",
                           DOC_ENVIRONMENTS_MAX);
        return doc_refuse(environments, note);
    }
    for (const struct doc *at = environments->first; at != NULL; at = at->next) {
        if (bytes_eq_str(at->name->text, "production")) {
            return doc_reject_key(at->name, note,
                                  "production is what the file describes without overrides: move "
                                  "these settings into the services");
        }
        TRY(check_mapping(at, note));
    }
    return ERR_OK;
}

struct doc *doc_environment_find_block(const struct doc *environments, struct bytes name)
{
    struct doc *best = NULL;
    for (struct doc *at = environments != NULL ? environments->first : NULL; at != NULL;
         at = at->next) {
        if (bytes_eq(at->name->text, name)) {
            return at;
        }
        if (access_project_matches(at->name->text, name) &&
            (best == NULL || at->name->text.len > best->name->text.len)) {
            best = at;
        }
    }
    return best;
}

static const struct doc *find_key(const struct doc *map, const char *key)
{
    return map != NULL ? doc_find(map, key) : NULL;
}

const struct doc *doc_environment_find_override(const struct doc *block, struct bytes service,
                                                const char *key)
{
    const struct doc *own = find_key(find_entry(find_key(block, "services"), service), key);
    return own != NULL ? own : find_key(block, key);
}

const struct doc *doc_environment_find_variable(const struct doc *block, struct bytes service,
                                                struct bytes name)
{
    const struct doc *own = find_entry(doc_environment_find_override(block, service, "env"), name);
    return own != NULL ? own : find_entry(find_key(block, "env"), name);
}

/* ---- merging --------------------------------------------------------------------------------- */

static void replace_placeholders(struct merge *m, struct doc *value)
{
    const struct bytes pairs[][2] = {{BYTES_LITERAL("${environment}"), m->environment},
                                     {BYTES_LITERAL("${project}"), m->label}};
    struct buf text;
    buf_init(&text, SIZE_MAX);
    struct writer w = writer_of(&text);
    for (struct bytes rest = value->text; rest.len > 0;) {
        const struct bytes *pair = pairs[bytes_has_prefix(rest, pairs[0][0]) ? 0 : 1];
        const bool is_placeholder = bytes_has_prefix(rest, pair[0]);
        write_raw(&w, is_placeholder ? pair[1] : bytes_of(rest.data, 1));
        rest = bytes_from(rest, is_placeholder ? pair[0].len : 1);
    }
    check_allocated(w.err == ERR_OK);
    doc_edit_set_text(&m->editor, value, buf_bytes(&text));
    buf_done(&text);
}

/* Returns NULL if the arena is full. */
static struct doc *copy_value(struct merge *m, const struct doc *value)
{
    struct doc *copy = doc_edit_new_text(&m->editor, value, BYTES_LITERAL(""));
    if (copy == NULL) {
        return NULL;
    }
    *copy = *value;
    copy->next = copy->first = NULL;
    if (doc_edit_is_nonempty_text(copy)) {
        replace_placeholders(m, copy);
    }
    struct doc **end = &copy->first;
    for (const struct doc *at = value->first; at != NULL && !m->editor.full; at = at->next) {
        *end = copy_value(m, at);
        end = *end != NULL ? &(*end)->next : end;
    }
    return copy;
}

/* Gives a key of a service its long form, such as {min: 3} for "scale: 3". */
static enum err expand_shorthand(struct merge *m, struct doc *service, struct doc *value)
{
    unlink_entry(service, value);
    struct doc alone = {.kind = DOC_MAP, .first = value, .count = value != NULL};
    const enum err err = doc_normalize_service_file(&alone, m->editor.tree, m->editor.note);
    append_entry(service, alone.first);
    return err;
}

/* Sets the key of `value` in the mapping `to`. */
static enum err merge_value(struct merge *m, struct doc *to, const struct doc *value)
{
    const bool has_own_names =
        to->name != NULL && is_one_of(to->name->text, "env, files, meta, seed, args, ulimits");
    struct doc *old = to->first;
    while (old != NULL && !(has_own_names ? bytes_eq(old->name->text, value->name->text)
                                          : text_same_name(old->name->text, value->name->text))) {
        old = old->next;
    }
    const bool was_map = old != NULL && old->kind == DOC_MAP;
    const bool is_null = value->kind == DOC_TEXT && value->text.len == 0 && value->null.len > 0;
    if (was_map && value->kind == DOC_TEXT && value->text.len == 0 && !is_null) {
        return ERR_OK; /* a mapping whose entries are commented out */
    }
    if (!was_map || value->kind != DOC_MAP) {
        unlink_entry(to, old);
        old = is_null ? NULL : copy_value(m, value);
        append_entry(to, old);
    }
    if (old == NULL || value->kind != DOC_MAP) {
        return ERR_OK;
    }
    TRY(check_mapping(value, m->editor.note));
    if (!was_map) {
        doc_edit_make_empty(old, DOC_MAP);
    }
    for (const struct doc *at = value->first; at != NULL; at = at->next) {
        TRY(merge_value(m, old, at));
    }
    return ERR_OK;
}

/* `overrides` may be NULL. Its keys in the list `ignored` are not those of a service. */
static enum err merge_service(struct merge *m, struct doc *service, struct doc *overrides,
                              const char *ignored)
{
    if (overrides == NULL) {
        return ERR_OK;
    }
    TRY(check_mapping(overrides, m->editor.note));
    TRY(expand_shorthand(m, overrides, doc_edit_find(overrides, "env")));
    for (const struct doc *at = overrides->first; at != NULL; at = at->next) {
        if (m->is_of_block &&
            is_one_of(at->name->text, "name, short_name, project, isolated, edition")) {
            return doc_reject_key(at->name, m->editor.note,
                                  "an environment cannot change this key");
        }
        if (is_one_of(at->name->text, ignored)) {
            continue;
        }
        for (struct doc *old = service->first; old != NULL && at->kind == DOC_MAP;
             old = old->next) {
            if (text_same_name(old->name->text, at->name->text)) {
                TRY(expand_shorthand(m, service, old));
                break;
            }
        }
        TRY(merge_value(m, service, at));
    }
    return ERR_OK;
}

enum err doc_environment_override(struct doc *service, struct doc *overrides, struct arena *arena,
                                  struct err_note *note)
{
    struct merge m = {.editor = {.tree = arena, .note = note},
                      .environment = BYTES_LITERAL("${environment}"),
                      .label = BYTES_LITERAL("${project}")};
    const struct doc *name = service->name;
    service->name = NULL; /* for merge_value, a service may be named "files" */
    TRY(merge_service(&m, service, overrides, ""));
    service->name = name;
    return m.editor.full ? err_note_set(note, ERR_TOO_LARGE, "the file is too large") : ERR_OK;
}

/* ---- the services ---------------------------------------------------------------------------- */

static enum err exclude_services(struct doc_environment *environment, struct doc *services,
                                 struct err_note *note)
{
    const struct doc *list = find_key(environment->block, "exclude");
    for (const struct doc *at = list != NULL && list->kind == DOC_LIST ? list->first : list;
         at != NULL; at = at != list ? at->next : NULL) {
        struct bytes rest = at->text;
        if (at->kind != DOC_TEXT) {
            return doc_reject_key(list->name, note, "expected a list of services");
        }
        for (struct bytes name; text_next_item(&rest, &name);) {
            struct doc *service = find_entry(services, name);
            if (service == NULL && find_entry(&environment->excluded, name) == NULL) {
                return doc_reject_key(at, note, "the file has no such service");
            }
            unlink_entry(services, service);
            append_entry(&environment->excluded, service);
        }
    }
    return services->count == 0 ? doc_reject_key(list->name, note, "no service is left") : ERR_OK;
}

static enum err name_project(struct merge *m, const struct doc *services,
                             char dest[MANIFEST_NAME_MAX + 1])
{
    const struct doc *base = doc_find(services->first, "project");
    base = base == NULL && services->count == 1 ? services->first->name : base;
    if (base == NULL) {
        return err_note_set(m->editor.note, ERR_BAD_INPUT,
                            "an environment is named after the file's project: add \"project: "
                            "NAME\" at the top level");
    }
    if (snprintf(dest, MANIFEST_NAME_MAX + 1, "%.*s-%.*s", BYTES_PRINT(base->text),
                 BYTES_PRINT(m->environment)) > MANIFEST_NAME_MAX) {
        return err_note_set(m->editor.note, ERR_BAD_INPUT,
                            "the name of the project and the environment together exceeds the "
                            "limit of %d characters: shorten one of them",
                            MANIFEST_NAME_MAX);
    }
    m->project = bytes_of_str(dest);
    return ERR_OK;
}

/* A process would otherwise find production's files in /tmp. */
static void add_private_tmp(struct merge *m, struct doc *service)
{
    for (const struct doc *at = service->first; at != NULL; at = at->next) {
        if (is_one_of(at->name->text, "private_tmp, image, build, static, database")) {
            return;
        }
    }
    m->editor.last = NULL;
    doc_edit_add_field(&m->editor, service, "private_tmp", BYTES_LITERAL("true"));
}

/* These keys describe the whole environment, so a database gets them too. */
static enum err add_preview_keys(struct merge *m, const struct doc *block, struct doc *service,
                                 struct bytes name)
{
    static const char *const KEYS[] = {"preview", "expires"};
    for (size_t i = 0; i < COUNT_OF(KEYS); i++) {
        const struct doc *value = doc_environment_find_override(block, name, KEYS[i]);
        if (value != find_key(block, KEYS[i])) {
            return doc_reject_key(value->name, m->editor.note,
                                  "this key applies to all services: move it out of \"services\"");
        }
        TRY(value != NULL ? merge_value(m, service, value) : ERR_OK);
    }
    return ERR_OK;
}

static enum err convert_service(struct merge *m, const struct doc_environment *environment,
                                struct doc *service)
{
    const struct bytes keys[][2] = {{BYTES_LITERAL("project"), m->project},
                                    {BYTES_LITERAL("isolated"), BYTES_LITERAL("true")},
                                    {BYTES_LITERAL("environment"), m->environment}};
    const struct doc *name = service->name;
    for (size_t i = 0; i < COUNT_OF(keys); i++) {
        unlink_entry(service, doc_edit_find(service, (const char *)keys[i][0].data));
        m->editor.last = NULL;
        doc_edit_add_text(&m->editor, service, &keys[i][0], keys[i][1]);
    }
    unlink_entry(service, doc_edit_find(service, "offer"));
    service->name = NULL; /* for merge_value, a service may be named "files" */
    /* A route or a scale for all services is not meant for a database. */
    if (doc_find(service, "provides") == NULL && doc_find(service, "database") == NULL) {
        TRY(merge_service(m, service, environment->block, "services, exclude"));
    }
    TRY(merge_service(m, service, find_entry(find_key(environment->block, "services"), name->text),
                      ""));
    TRY(add_preview_keys(m, environment->block, service, name->text));
    service->name = name;
    add_private_tmp(m, service);
    const struct doc *primary = doc_find(service, "sidecar_of");
    if (primary != NULL && find_entry(&environment->excluded, primary->text) != NULL) {
        return doc_reject_key(name, m->editor.note,
                              "this is the sidecar of an excluded service: exclude it too");
    }
    return m->editor.full ? err_note_set(m->editor.note, ERR_TOO_LARGE, "the file is too large")
                          : ERR_OK;
}

enum err doc_environment_apply(struct doc_environment *environment, struct doc *services,
                               struct arena *arena, struct err_note *note)
{
    char project[MANIFEST_NAME_MAX + 1];
    char label[MANIFEST_NAME_MAX];
    struct merge m = {.editor = {.tree = arena, .note = note},
                      .environment = environment->name,
                      .is_of_block = true};
    const struct doc *overrides = find_key(environment->block, "services");
    environment->excluded = (struct doc){.kind = DOC_MAP};
    TRY(name_project(&m, services, project));
    m.label = manifest_project_label(m.project, label);
    TRY(overrides != NULL ? check_mapping(overrides, note) : ERR_OK);
    for (const struct doc *at = overrides != NULL ? overrides->first : NULL; at != NULL;
         at = at->next) {
        if (find_entry(services, at->name->text) == NULL) {
            return doc_reject_key(at->name, note, "the file has no such service");
        }
    }
    TRY(exclude_services(environment, services, note));
    for (struct doc *at = services->first; at != NULL; at = at->next) {
        TRY(convert_service(&m, environment, at));
    }
    return ERR_OK;
}

enum err doc_environment_expand_project(struct doc *services, struct arena *arena,
                                        struct err_note *note)
{
    static const char *const KEYS[] = {"needs", "env"};
    char label[MANIFEST_NAME_MAX];
    struct merge m = {.editor = {.tree = arena, .note = note},
                      .environment = BYTES_LITERAL("${environment}")};
    for (struct doc *at = services->first; at != NULL; at = at->next) {
        const struct doc *project = doc_find(at, "project");
        if (project == NULL || doc_find(at, "provides") == NULL) {
            continue;
        }
        m.label = manifest_project_label(project->text, label);
        for (size_t i = 0; i < COUNT_OF(KEYS); i++) {
            struct doc *value = doc_edit_find(at, KEYS[i]);
            unlink_entry(at, value);
            append_entry(at, value != NULL ? copy_value(&m, value) : NULL);
        }
    }
    return m.editor.full ? err_note_set(note, ERR_TOO_LARGE, "the file is too large") : ERR_OK;
}
