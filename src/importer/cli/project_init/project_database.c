/* Lists the kinds of databases, and recognizes the services that their templates have produced. */
#include "bytes/buf_local.h"
#include "cli_common/cli_common.h"
#include "project_init/project_init_priv.h"
#include "project_template/project_template.h"

#include <stdio.h>

/* clang-format off */
static const struct database_kind KINDS[] = {
    {"postgres", "add_postgres.yaml", "db", "17", "DATABASE_URL", "psycopg2-binary", "org.postgresql:postgresql"},
    {"mysql", "add_mysql.yaml", "db", "8.4", "DATABASE_URL", "pymysql cryptography", "com.mysql:mysql-connector-j"},
    {"mariadb", "add_mysql.yaml", "db", "11.4", "DATABASE_URL", "pymysql", "org.mariadb.jdbc:mariadb-java-client"},
    {"redis", "add_redis.yaml", "redis", "7.4", "REDIS_URL", NULL, "spring-boot-starter-data-redis"}};
/* clang-format on */

const struct database_kind *project_database_find_kind(struct bytes program)
{
    for (size_t i = 0; i < COUNT_OF(KINDS); i++) {
        if (bytes_eq_str(program, KINDS[i].program)) {
            return &KINDS[i];
        }
    }
    return NULL;
}

void project_database_set_values(struct detected_project *p, const struct database_kind *kind,
                                 const char *version)
{
    char upper[MANIFEST_NAME_MAX + sizeof("_URL")] = "";
    for (size_t i = 0; p->name[i] != '\0'; i++) {
        upper[i] = (char)(p->name[i] >= 'a' ? p->name[i] - 'a' + 'A'
                                            : (p->name[i] == '-' ? '_' : p->name[i]));
    }
    project_set(p, "name", "%s", p->name);
    project_set(p, "program", "%s", kind->program);
    project_set(p, "version", "%s", version);
    project_set(p, "address", "${%s_HOST}:${%s_PORT}", upper, upper);
    project_set(p, "added", "%s", "");
    project_set(p, "options", "%s", "");
    memcpy(upper + strlen(upper), "_URL", sizeof("_URL"));
    if (strcmp(upper, kind->variable) != 0) {
        project_set(p, "own_url", "%s", upper);
    }
}

/* ---- replacing templates --------------------------------------------------------------------- */

static bool is_same_value(const struct doc *a, const struct doc *b)
{
    if (b == NULL || a->kind != b->kind || a->count != b->count || !bytes_eq(a->text, b->text) ||
        (a->name != NULL && !bytes_eq(a->name->text, b->name->text))) {
        return false;
    }
    for (a = a->first, b = b->first; a != NULL && is_same_value(a, b); a = a->next) {
        b = b->next;
    }
    return a == NULL;
}

/* Returns the keys of the template that `service` has unchanged, or NULL if it has changed any. The
 * image may come from another registry, and older templates have no `pull`. */
static const struct doc *match_template(const struct doc *service, const struct database_kind *kind,
                                        const char *version, struct arena *arena)
{
    struct detected_project p = {.values = json_object()};
    struct doc *keys = arena_alloc(arena, sizeof(*keys));
    const struct doc *root = NULL;
    BUF_LOCAL(text, SIZE_MAX);
    CHECK_OK(bytes_to_cstr(service->name->text, p.name, sizeof(p.name)));
    project_database_set_values(&p, kind, version);
    CHECK_OK(project_template_expand(kind->template, p.values, &text));
    json_decref(p.values);
    if (keys == NULL ||
        doc_parse(buf_bytes(&text), arena, &root, &(struct err_note){{0}}) != ERR_OK) {
        return NULL;
    }
    *keys = (struct doc){.kind = DOC_MAP};
    for (struct doc *at = root->first->first, *next = NULL; at != NULL; at = next) {
        char key[MANIFEST_NAME_MAX];
        CHECK_OK(bytes_to_cstr(at->name->text, key, sizeof(key)));
        next = at->next;
        if (is_same_value(at, doc_find(service, key))) {
            at->next = keys->first;
            keys->first = at;
        } else if (strcmp(key, "image") != 0 && strcmp(key, "pull") != 0) {
            return NULL;
        }
    }
    return keys;
}

/* Changes nothing unless the result is a valid file. */
static void replace_template(struct buf *text, const struct doc *service, struct arena *arena,
                             struct writer *report)
{
    const struct doc *image = doc_find(service, "image");
    struct bytes name = image != NULL ? image->text : BYTES_LITERAL("");
    char version[PROJECT_WORD_MAX];
    char line[2 * PROJECT_WORD_MAX];
    struct doc_services unused;
    BUF_LOCAL(changed, ADD_FILE_MAX);
    while (bytes_find(name, '/') < name.len) {
        name = bytes_from(name, bytes_find(name, '/') + 1);
    }
    const size_t colon = bytes_find(name, ':');
    const struct database_kind *kind =
        colon < name.len ? project_database_find_kind(bytes_of(name.data, colon)) : NULL;
    if (kind == NULL || !project_is_safe_word(bytes_from(name, colon + 1)) ||
        bytes_to_cstr(bytes_from(name, colon + 1), version, sizeof(version)) != ERR_OK) {
        return;
    }
    const struct doc *keys = match_template(service, kind, version, arena);
    (void)snprintf(line, sizeof(line), "database: %s:%s\n", kind->program, version);
    if (keys != NULL && buf_append(&changed, buf_bytes(text)) == ERR_OK &&
        project_edit_replace_keys(&changed, service->name->text, keys, bytes_of_str(line)) ==
            ERR_OK &&
        doc_services(buf_bytes(&changed), arena, &unused, &(struct err_note){{0}}) == ERR_OK) {
        buf_clear(text);
        CHECK_OK(buf_append(text, buf_bytes(&changed)));
        CLI_WRITE(report, "  %.*s: \"%.*s\" replaces the keys that flotilla add had written\n",
                  BYTES_PRINT(service->name->text), (int)strlen(line) - 1, line);
    }
}

/* ---- replacing the four services of --ha ----------------------------------------------------- */

static const struct doc *find_entry(const struct doc *map, struct bytes name)
{
    const struct doc *at = map != NULL && map->kind == DOC_MAP ? map->first : NULL;
    while (at != NULL && !bytes_eq(at->name->text, name)) {
        at = at->next;
    }
    return at;
}

/* An added key could not become an override, because an override applies to all members. */
static bool is_unchanged_service(const struct doc *original, const struct doc *root)
{
    const struct doc *service = find_entry(doc_find(root, "services"), original->name->text);
    const struct doc *environments = doc_find(root, "environments");
    size_t same = 0;
    for (const struct doc *at = original->first; at != NULL; at = at->next) {
        const struct doc *own = find_entry(service, at->name->text);
        if (!is_same_value(at, own) && !(own == NULL && bytes_eq_str(at->name->text, "pull"))) {
            return false;
        }
        same += own != NULL;
    }
    for (const struct doc *block = environments != NULL ? environments->first : NULL; block != NULL;
         block = block->next) {
        if (find_entry(find_entry(block, BYTES_LITERAL("services")), original->name->text)) {
            return false;
        }
    }
    return service != NULL && same == service->count;
}

/* Returns the template's services if the file has all of them unchanged, and otherwise NULL. The
 * members must keep their Consul keys, or old and new members would each elect a primary. */
static const struct doc *match_replicated_template(const struct doc *root, struct bytes name,
                                                   const char *version, struct arena *arena)
{
    struct detected_project p = {.values = json_object()};
    const struct doc *originals = NULL;
    BUF_LOCAL(text, SIZE_MAX);
    CHECK_OK(bytes_to_cstr(name, p.name, sizeof(p.name)));
    project_database_set_values(&p, project_database_find_kind(BYTES_LITERAL("postgres")), version);
    project_set(&p, "keys", "%s%s", doc_find(root, "project") != NULL ? "${project}/" : "", p.name);
    CHECK_OK(project_template_expand("add_postgres_ha.yaml", p.values, &text));
    json_decref(p.values);
    if (doc_parse(buf_bytes(&text), arena, &originals, &(struct err_note){{0}}) != ERR_OK) {
        return NULL;
    }
    for (const struct doc *at = originals->first; at != NULL; at = at->next) {
        if (!is_unchanged_service(at, root)) {
            return NULL;
        }
    }
    return originals;
}

/* Changes nothing unless `service` is the first member of a group, and the result is valid. */
static void replace_replicated_template(struct buf *text, const struct doc *root,
                                        const struct doc *service, struct arena *arena,
                                        struct writer *report)
{
    const struct bytes member = service->name->text;
    const struct bytes name = bytes_of(member.data, member.len - min_u64(member.len, 2));
    const struct doc *major =
        find_entry(find_entry(service, BYTES_LITERAL("env")), BYTES_LITERAL("PG_MAJOR"));
    char version[PROJECT_WORD_MAX];
    struct doc_services unused;
    BUF_LOCAL(changed, ADD_FILE_MAX);
    BUF_LOCAL(entry, SIZE_MAX);
    if (major == NULL || !bytes_eq_str(bytes_from(member, name.len), "-a") ||
        !project_is_safe_word(major->text) ||
        bytes_to_cstr(major->text, version, sizeof(version)) != ERR_OK) {
        return;
    }
    const struct doc *originals = match_replicated_template(root, name, version, arena);
    CHECK_OK(buf_printf(&entry, "%.*s:\n  database: postgres:%s\n  ha: true\n", BYTES_PRINT(name),
                        version));
    if (originals != NULL && buf_append(&changed, buf_bytes(text)) == ERR_OK &&
        project_edit_replace_services(&changed, originals, buf_bytes(&entry)) == ERR_OK &&
        doc_services(buf_bytes(&changed), arena, &unused, &(struct err_note){{0}}) == ERR_OK) {
        buf_clear(text);
        CHECK_OK(buf_append(text, buf_bytes(&changed)));
        CLI_WRITE(
            report,
            "  %.*s: \"database: postgres:%s\" and \"ha: true\" replace its four services\n"
            "    To let a running group accept writes while Flotilla has no quorum, run:\n"
            "    flotilla exec %.*s -- patronictl edit-config --force -s failsafe_mode=true\n",
            BYTES_PRINT(name), version, BYTES_PRINT(member));
    }
}

void project_database_replace_templates(struct buf *text, struct writer *report)
{
    const struct doc *root = NULL;
    struct arena arena;
    arena_init(&arena, MANIFEST_CHUNK_BYTES, DOC_SERVICES_TREE_MAX);
    const struct doc *services =
        doc_parse(buf_bytes(text), &arena, &root, &(struct err_note){{0}}) == ERR_OK
            ? doc_find(root, "services")
            : NULL;
    for (const struct doc *at = services != NULL ? services->first : NULL; at != NULL;
         at = at->next) {
        replace_template(text, at, &arena, report);
        replace_replicated_template(text, root, at, &arena, report);
    }
    arena_done(&arena);
}
