/* Expands the key `database` into the services of a recipe. See doc_database.h. */
#include "service_file/doc_database.h"

#include "bytes/buf_local.h"
#include "gateway_file/doc_edit.h"
#include "recipe/recipe.h"
#include "service_file/doc_environment.h"
#include "service_file/doc_manifest_priv.h"
#include "text/text.h"

#include <stdio.h>

#define VERSION_CHARACTERS "0123456789abcdefghijklmnopqrstuvwxyz._-"
#define INIT_SCRIPTS       ":/docker-entrypoint-initdb.d"

enum {
    VERSION_MAX = 40,
    HA_POSTGRES_NEWEST = 17
};

/* PostgreSQL 13 can limit the log of a replication slot. MariaDB 10.4 and Redis 6 accept two
 * passwords at once. */
static const struct database_program {
    const char *name;
    const char *recipe;
    uint64_t oldest_major;
    uint64_t oldest_minor;
    const char *too_old;
} PROGRAMS[] = {{"postgres", "postgres-1", 13, 0, "the oldest supported version is 13"},
                {"mysql", "mysql-1", 5, 7, "the oldest supported version is 5.7"},
                {"mariadb", "mysql-1", 10, 4, "the oldest supported version is 10.4"},
                {"redis", "redis-1", 6, 0, "the oldest supported version is 6"}};

/* With `ha`, these keys describe the address of the database, and therefore belong to its proxy. */
static const char *const PROXY_KEYS[] = {"publish", "aliases", "offer", "provides"};
/* All services of a file have the same values for these keys. */
static const char *const FILE_KEYS[] = {"edition",     "project", "isolated",
                                        "environment", "preview", "expires"};

/* The scripts of the recipes rely on these. */
static const char *const FIXED_KEYS[] = {"after", "needs", "generate_secrets"};
static const char *const FIXED_VARIABLES[] = {"PGDATA",          "POSTGRES_USER",  "POSTGRES_DB",
                                              "MYSQL_USER",      "MYSQL_DATABASE", "MARIADB_USER",
                                              "MARIADB_DATABASE"};

struct database_entry {
    struct doc *keys; /* the entry of `services`, without the keys that the fields below have */
    const struct doc *database;
    struct doc *proxy; /* may be NULL */
    const struct database_program *program;
    char version[VERSION_MAX + 1];
    struct bytes data_name; /* the beginning of the names of the volume and the secrets */
    bool is_replicated;
};

static bool is_postgres(const struct database_entry *entry)
{
    return entry->program == &PROGRAMS[0];
}

static size_t count_leading(const char *text, const char *characters)
{
    size_t len = 0;
    while (text[len] != '\0' && strchr(characters, text[len]) != NULL) {
        len++;
    }
    return len;
}

static enum err read_program_and_version(struct database_entry *entry, struct err_note *note)
{
    const struct bytes text = entry->database->text;
    const size_t colon = bytes_find(text, ':');
    const struct bytes name = bytes_of(text.data, colon);
    for (size_t i = 0; i < COUNT_OF(PROGRAMS); i++) {
        entry->program = bytes_eq_str(name, PROGRAMS[i].name) ? &PROGRAMS[i] : entry->program;
    }
    entry->program = bytes_eq_str(name, "postgresql") ? &PROGRAMS[0] : entry->program;
    if (entry->program == NULL || colon == text.len ||
        bytes_to_cstr(bytes_from(text, colon + 1), entry->version, VERSION_MAX + 1) != ERR_OK ||
        !text_is_digit((uint8_t)entry->version[0]) ||
        count_leading(entry->version, VERSION_CHARACTERS) != text.len - colon - 1) {
        return doc_reject_key(entry->database->name, note,
                              "expected postgres, mysql, mariadb or redis with a version, as in "
                              "\"postgres:17\"");
    }
    return ERR_OK;
}

/* A tag without a minor version stands for the newest one. */
static enum err check_version(const struct database_entry *entry, struct err_note *note)
{
    const struct database_program *program = entry->program;
    const size_t digits = count_leading(entry->version, "0123456789");
    uint64_t major = 0;
    uint64_t minor = 0;
    const char *rest = entry->version + digits + (entry->version[digits] == '.');
    const bool has_minor =
        text_parse_u64(bytes_of(rest, count_leading(rest, "0123456789")), &minor) == ERR_OK;
    if (text_parse_u64(bytes_of(entry->version, digits), &major) != ERR_OK ||
        major < program->oldest_major ||
        (major == program->oldest_major && has_minor && minor < program->oldest_minor)) {
        return doc_reject_key(entry->database, note, program->too_old);
    }
    if (entry->is_replicated && (major > HA_POSTGRES_NEWEST || entry->version[digits] != '\0')) {
        return doc_reject_key(entry->database, note,
                              "\"ha\" requires a major version from 13 to 17");
    }
    return ERR_OK;
}

/* The recipes of PostgreSQL initialize a volume without the image's entry point. */
static enum err reject_init_scripts(const struct doc *value, struct err_note *note)
{
    for (const struct doc *at = value->first; at != NULL; at = at->next) {
        TRY(reject_init_scripts(at, note));
    }
    return value->text.len > 0 &&
                   memmem(value->text.data, value->text.len, INIT_SCRIPTS, strlen(INIT_SCRIPTS))
               ? doc_reject_key(value, note,
                                "the database does not run these scripts: use a migration, or "
                                "flotilla backups load")
               : ERR_OK;
}

static enum err read_entry(struct doc *keys, struct database_entry *ret_entry,
                           struct err_note *note)
{
    struct database_entry entry = {.keys = keys,
                                   .database = doc_remove_key(keys, "database"),
                                   .proxy = doc_remove_key(keys, "proxy"),
                                   .data_name = keys->name->text};
    const struct doc *ha = doc_remove_key(keys, "ha");
    const struct doc *former = doc_remove_key(keys, "renamed_from");
    const struct doc *again = doc_find(keys, "database");
    if (again != NULL) {
        return doc_reject_key(again->name, note, "the key is set twice");
    }
    TRY(read_program_and_version(&entry, note));
    entry.is_replicated = ha != NULL && bytes_eq_nocase(ha->text, BYTES_LITERAL("true"));
    if (ha != NULL && !entry.is_replicated && !bytes_eq_nocase(ha->text, BYTES_LITERAL("false"))) {
        return doc_reject_key(ha->name, note, "expected true or false");
    }
    if (ha != NULL && entry.is_replicated && (!is_postgres(&entry) || former != NULL)) {
        return doc_reject_key(ha->name, note,
                              "this key is available only for postgres, without \"renamed_from\"");
    }
    if (entry.proxy != NULL && ha == NULL) {
        return doc_reject_key(entry.proxy->name, note, "only a database with \"ha\" has a proxy");
    }
    if (former != NULL && manifest_validate_name(former->text) != NULL) {
        return doc_reject_key(former->name, note, "expected the first name of the database");
    }
    if (doc_find(keys, "run") != NULL) {
        return doc_reject_key(doc_find(keys, "run")->name, note,
                              "the recipe starts the server: put its options into container.args");
    }
    entry.data_name = former != NULL ? former->text : entry.data_name;
    TRY(check_version(&entry, note));
    TRY(is_postgres(&entry) ? reject_init_scripts(keys, note) : ERR_OK);
    *ret_entry = entry;
    return ERR_OK;
}

/* ---- the recipe ------------------------------------------------------------------------------ */

/* The values need no quotes, because they are names of services and versions. */
static enum err fill_placeholders(const struct database_entry *entry, struct bytes text,
                                  struct buf *to)
{
    const struct bytes name = entry->keys->name->text;
    char upper[MANIFEST_NAME_MAX + 1] = "";
    char keys[sizeof("${project}/") + MANIFEST_NAME_MAX];
    for (size_t i = 0; i < name.len && i < MANIFEST_NAME_MAX; i++) {
        const uint8_t c = name.data[i];
        upper[i] = (char)(c >= 'a' ? c - 'a' + 'A' : (c == '-' ? '_' : c));
    }
    (void)snprintf(keys, sizeof(keys), "%s%.*s",
                   doc_find(entry->keys, "project") != NULL ? "${project}/" : "",
                   BYTES_PRINT(name));
    const struct bytes pairs[][2] = {
        {BYTES_LITERAL("{{name}}"), name},
        {BYTES_LITERAL("{{NAME}}"), bytes_of_str(upper)},
        {BYTES_LITERAL("{{data}}"), entry->data_name},
        {BYTES_LITERAL("{{keys}}"), bytes_of_str(keys)},
        {BYTES_LITERAL("{{program}}"), bytes_of_str(entry->program->name)},
        {BYTES_LITERAL("{{version}}"), bytes_of_str(entry->version)}};
    while (text.len > 0) {
        size_t i = 0;
        while (i < COUNT_OF(pairs) && !bytes_has_prefix(text, pairs[i][0])) {
            i++;
        }
        TRY(buf_append(to, i < COUNT_OF(pairs) ? pairs[i][1] : bytes_of(text.data, 1)));
        text = bytes_from(text, i < COUNT_OF(pairs) ? pairs[i][0].len : 1);
    }
    return ERR_OK;
}

/* Replaces each "@FILE" with that script. An error in any node then points to `origin`. */
static void complete_tree(const struct doc *node, const struct doc *origin)
{
    struct doc *own = (struct doc *)(uintptr_t)node; /* the tree was parsed for this purpose */
    const struct recipe_file *script = bytes_has_prefix(node->text, BYTES_LITERAL("@"))
                                           ? recipe_find_file(bytes_from(node->text, 1), "")
                                           : NULL;
    own->text = script != NULL ? script->content : own->text;
    own->line = origin->line;
    own->column = origin->column;
    if (node->name != NULL) {
        complete_tree(node->name, origin);
    }
    for (const struct doc *at = node->first; at != NULL; at = at->next) {
        complete_tree(at, origin);
    }
}

static enum err parse_recipe(const struct database_entry *entry, struct arena *arena,
                             struct doc **ret_first, struct err_note *note)
{
    CHECK(entry->program != NULL); /* read_entry has found it */
    const char *name = entry->is_replicated ? "postgres-ha-1" : entry->program->recipe;
    const struct recipe_file *file = recipe_find_file(bytes_of_str(name), ".yaml");
    const struct doc *root = NULL;
    BUF_LOCAL(text, SIZE_MAX);
    CHECK(file != NULL);
    TRY(fill_placeholders(entry, file->content, &text));
    TRY(doc_parse(buf_bytes(&text), arena, &root, note));
    complete_tree(root, entry->database);
    *ret_first = root->first;
    return ERR_OK;
}

/* ---- overrides ------------------------------------------------------------------------------- */

/* `value` may be NULL. */
static enum err override_key(struct doc *service, const struct doc *value, struct arena *arena,
                             struct err_note *note)
{
    struct doc copy = value != NULL ? *value : (struct doc){0};
    struct doc alone = {.kind = DOC_MAP, .first = &copy, .count = 1};
    copy.next = NULL;
    return value != NULL ? doc_environment_override(service, &alone, arena, note) : ERR_OK;
}

static enum err override_proxy(const struct database_entry *entry, struct doc *proxy,
                               struct arena *arena, struct err_note *note)
{
    const struct doc *volumes = doc_find(entry->keys, "volumes");
    if (volumes != NULL) {
        return doc_reject_key(volumes->name, note, "with \"ha\", each member has its own volume");
    }
    for (size_t i = 0; i < COUNT_OF(FILE_KEYS); i++) {
        TRY(override_key(proxy, doc_find(entry->keys, FILE_KEYS[i]), arena, note));
    }
    for (size_t i = 0; i < COUNT_OF(PROXY_KEYS); i++) {
        TRY(override_key(proxy, doc_remove_key(entry->keys, PROXY_KEYS[i]), arena, note));
    }
    return entry->proxy != NULL ? doc_environment_override(proxy, entry->proxy, arena, note)
                                : ERR_OK;
}

static struct bytes variable_of(const struct doc *service, const char *name)
{
    const struct doc *env = doc_find(service, "env");
    const struct doc *value = env != NULL && env->kind == DOC_MAP ? doc_find(env, name) : NULL;
    return value != NULL ? value->text : BYTES_LITERAL("");
}

/* Returns the path of the first volume, with the colon before it. */
static struct bytes data_path_of(const struct doc *service)
{
    const struct doc *first = doc_find(service, "volumes");
    first = first != NULL && first->kind == DOC_LIST ? first->first : first;
    const struct bytes text =
        first != NULL && first->text.len > 0 ? first->text : BYTES_LITERAL("");
    return bytes_from(text, bytes_find(text, ':'));
}

/* Rejects the overrides that would put the data outside the volume, or break the scripts. */
static enum err override_server(const struct database_entry *entry, struct doc *server,
                                struct arena *arena, struct err_note *note)
{
    const struct bytes path = data_path_of(server);
    struct bytes values[COUNT_OF(FIXED_VARIABLES)];
    for (size_t i = 0; i < COUNT_OF(FIXED_KEYS); i++) {
        const struct doc *given = doc_find(entry->keys, FIXED_KEYS[i]);
        if (given != NULL && doc_find(server, FIXED_KEYS[i]) != NULL) {
            return doc_reject_key(given->name, note, "the recipe needs this key for itself");
        }
    }
    for (size_t i = 0; i < COUNT_OF(FIXED_VARIABLES); i++) {
        values[i] = variable_of(server, FIXED_VARIABLES[i]);
    }
    TRY(doc_environment_override(server, entry->keys, arena, note));
    for (size_t i = 0; i < COUNT_OF(FIXED_VARIABLES); i++) {
        if (!bytes_eq(values[i], variable_of(server, FIXED_VARIABLES[i]))) {
            (void)err_note_set(note, ERR_BAD_INPUT, "a database's \"env\" cannot change %s",
                               FIXED_VARIABLES[i]);
            return doc_refuse(entry->database, note);
        }
    }
    if (!bytes_eq(path, data_path_of(server))) {
        (void)err_note_set(note, ERR_BAD_INPUT, "the database's first volume must be at %.*s",
                           BYTES_PRINT(bytes_from(path, 1)));
        return doc_refuse(entry->database, note);
    }
    return ERR_OK;
}

/* Replaces the entry at `*place` with its services, and returns the place after them. */
static enum err expand_entry(struct doc *services, struct doc ***place, struct arena *arena,
                             struct err_note *note)
{
    struct doc_editor editor = {.tree = arena, .note = note};
    struct database_entry entry = {0};
    struct doc *first = NULL;
    struct doc *rest = (**place)->next;
    TRY(read_entry(**place, &entry, note));
    TRY(parse_recipe(&entry, arena, &first, note));
    **place = first;
    services->count--;
    for (struct doc *at = first; at != NULL; at = at->next) {
        TRY(entry.is_replicated && at == first ? override_proxy(&entry, at, arena, note)
                                               : override_server(&entry, at, arena, note));
        editor.last = NULL;
        doc_edit_add_field(&editor, at, "database", entry.keys->name->text);
        *place = &at->next;
        services->count++;
    }
    **place = rest;
    return editor.full ? err_note_set(note, ERR_TOO_LARGE, "the file is too large") : ERR_OK;
}

enum err doc_database_expand(struct doc *services, struct arena *arena, struct err_note *note)
{
    for (struct doc **place = &services->first; *place != NULL;) {
        const struct bytes name = (*place)->name->text;
        if (doc_find(*place, "database") == NULL) {
            place = &(*place)->next;
            continue;
        }
        const enum err err = expand_entry(services, &place, arena, note);
        if (err != ERR_OK) {
            return err_note_wrap(note, err, "service %.*s", BYTES_PRINT(name));
        }
    }
    return ERR_OK;
}
