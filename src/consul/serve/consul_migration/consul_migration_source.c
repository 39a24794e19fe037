/* Reads a running Consul for a migration, and decides whether the data that was read is complete.
 *
 * If a token may see only part of a list, Consul omits entries instead of rejecting the request. A
 * read is complete when no header reports filtering or staleness, the token's rules hide nothing,
 * and a second endpoint counts no more entries. Rationale:
 * docs/adr/0064-imports-check-their-source.md. */
#include "consul_migration/consul_migration_priv.h"
#include "json_in/json_member.h"
#include "text/text.h"

#include <stdio.h>

enum {
    READ_ATTEMPTS = 3 /* a count may differ because of concurrent writes */
};

void migration_source_init(struct migration_source *source, const struct http_call *api)
{
    *source = (struct migration_source){
        .api = *api, .indexes = json_object(), .servers = json_object(), .raw_keys = json_object()};
}

void migration_source_done(struct migration_source *source)
{
    json_decref(source->indexes);
    json_decref(source->servers);
    json_decref(source->raw_keys);
}

/* ---- lists ----------------------------------------------------------------------------------- */

static struct migration_get_batch *new_source_batch(struct migration_source *source, bool of_lists,
                                                    struct err_note *note)
{
    struct migration_get_batch *batch = migration_get_batch_new(&source->api, note);
    batch->source = source;
    batch->of_lists = of_lists;
    return batch;
}

/* Fetches a list endpoint of the source. The caller owns `*ret_list`, even after an error. */
static enum err fetch_source_list(struct migration_source *source, const char *target,
                                  json_t **ret_list, struct err_note *note)
{
    struct migration_get_batch *batch = new_source_batch(source, true, note);
    json_t *answers = NULL;
    migration_get_batch_add(batch, target, BYTES_LITERAL(""), NULL);
    enum err err = migration_get_batch_send_and_free(batch, &answers);
    *ret_list = json_incref(json_array_get(answers, 0));
    json_decref(answers);
    if (err == ERR_OK && !json_is_array(*ret_list) && !json_is_null(*ret_list)) {
        err = err_note_set(
            note, ERR_BAD_INPUT,
            "the response is not a list, although a Consul server returns one for %s", target);
    }
    if (err != ERR_OK) {
        return err_note_wrap(note, err, "%s", target);
    }
    return ERR_OK;
}

enum err migration_fingerprint_category(struct migration_source *source,
                                        enum migration_data_category area,
                                        char dest[MIGRATION_FINGERPRINT_MAX], struct err_note *note)
{
    static const char *const LISTS[MIGRATION_AREAS] = {
        "/v1/kv/?keys&separator=/", "/v1/catalog/nodes,/v1/catalog/services,/v1/health/state/any",
        "/v1/acl/policies,/v1/acl/roles,/v1/acl/auth-methods,/v1/acl/binding-rules,/v1/acl/tokens",
        "/v1/query"};
    struct migration_get_batch *batch = new_source_batch(source, true, note);
    struct bytes rest = bytes_of_str(LISTS[area]);
    json_t *answers = NULL;
    dest[0] = '\0';
    batch->fingerprint = dest;
    for (struct bytes one; text_next_item(&rest, &one);) {
        char target[MIGRATION_FINGERPRINT_MAX];
        (void)snprintf(target, sizeof(target), "%.*s", BYTES_PRINT(one));
        const struct migration_http_request request = {
            .method = HTTP1_METHOD_GET, .path = target, .about = one};
        migration_batch_add(&batch->batch, &request);
    }
    enum err err = migration_get_batch_send_and_free(batch, &answers);
    json_decref(answers);
    return err;
}

/* Detects that the source was replaced by another cluster, whose indexes may already be higher than
 * the old indexes. Servers are replaced one at a time, so it is another cluster if none of the
 * previously seen servers is left. */
static enum err detect_replaced_cluster(struct migration_source *source, struct err_note *note)
{
    json_t *list = NULL;
    json_t *servers = json_object();
    bool is_same = json_object_size(source->servers) == 0;
    enum err err = migration_http_get_json(&source->api, "/v1/catalog/service/consul", &list, note);
    for (size_t i = 0; i < json_array_size(list); i++) {
        const char *id = json_member_str(json_array_get(list, i), "ID");
        is_same = is_same || json_object_get(source->servers, id) != NULL;
        (void)json_object_set_new(servers, id, json_true());
    }
    if (json_object_size(servers) > 0) {
        source->was_rolled_back = source->was_rolled_back || !is_same;
        json_decref(source->servers);
        source->servers = json_incref(servers);
    }
    json_decref(servers);
    json_decref(list);
    return err;
}

/* ---- reading --------------------------------------------------------------------------------- */

/* How each object kind is read: a list endpoint and, optionally, an endpoint that returns each full
 * item, identified by `field`. */
static const struct list_endpoints {
    const char *list;
    const char *item;
    const char *field;
} LIST_ENDPOINTS[MIGRATION_KINDS] = {
    [MIGRATION_KEY] = {"/v1/kv/?recurse", NULL, NULL},
    [MIGRATION_NODE] = {"/v1/catalog/nodes", NULL, NULL},
    [MIGRATION_SERVICE] = {"/v1/catalog/nodes", "/v1/catalog/node/", "Node"},
    [MIGRATION_CHECK] = {"/v1/health/state/any", NULL, NULL},
    [MIGRATION_POLICY] = {"/v1/acl/policies", "/v1/acl/policy/", "ID"},
    [MIGRATION_ROLE] = {"/v1/acl/roles", NULL, NULL},
    [MIGRATION_METHOD] = {"/v1/acl/auth-methods", "/v1/acl/auth-method/", "Name"},
    [MIGRATION_BINDING] = {"/v1/acl/binding-rules", NULL, NULL},
    [MIGRATION_TOKEN] = {"/v1/acl/tokens", "/v1/acl/token/", "AccessorID"},
    [MIGRATION_QUERY] = {"/v1/query", NULL, NULL},
};

/* Checks that the items that could not be fetched have also disappeared from the list, and sets
 * `source->gap` otherwise. `lost` has their names as keys. */
static enum err confirm_unfetched_were_deleted(struct migration_source *source,
                                               const struct list_endpoints *reading,
                                               const json_t *lost, struct err_note *note)
{
    json_t *list = NULL;
    enum err err = fetch_source_list(source, reading->list, &list, note);
    for (size_t i = 0; i < json_array_size(list); i++) {
        const char *name = json_member_str(json_array_get(list, i), reading->field);
        if (json_object_get(lost, name) != NULL) {
            migration_set_incomplete_reason(&source->gap,
                                            "%s lists %.80s, but %s does not return it",
                                            reading->list, name, reading->item);
        }
    }
    json_decref(list);
    return err;
}

/* Replaces the list entries in `*objects` with the full items, fetched individually. */
static enum err fetch_full_items_of_list(struct migration_source *source,
                                         const struct list_endpoints *reading, json_t **objects,
                                         struct err_note *note)
{
    struct migration_get_batch *batch = new_source_batch(source, false, note);
    json_t *list = *objects;
    json_t *lost = json_object();
    for (size_t i = 0; i < json_array_size(list); i++) {
        migration_get_batch_add(batch, reading->item,
                                json_member_text(json_array_get(list, i), reading->field), NULL);
    }
    enum err err = migration_get_batch_send_and_free(batch, objects);
    for (size_t i = 0; i < json_array_size(*objects); i++) {
        if (!json_is_object(json_array_get(*objects, i))) {
            (void)json_object_set_new(
                lost, json_member_str(json_array_get(list, i), reading->field), json_true());
        }
    }
    if (err == ERR_OK && json_object_size(lost) > 0) {
        err = confirm_unfetched_were_deleted(source, reading, lost, note);
    }
    json_decref(lost);
    json_decref(list);
    return err;
}

static void add_listed_objects(const json_t *objects, enum migration_object_kind kind,
                               struct migration_object_set *migration)
{
    JSON_IN_FOREACH (object, objects) {
        json_t *services = json_object_get(object, "Services");
        for (void *at = json_object_iter(services); at != NULL;
             at = json_object_iter_next(services, at)) {
            migration_add(migration, MIGRATION_SERVICE, json_object_iter_value(at),
                          json_object_get(object, "Node"));
        }
        if (kind != MIGRATION_SERVICE) {
            migration_add(migration, kind, object, object);
        }
    }
}

static enum err source_read_kind(struct migration_source *source, enum migration_object_kind kind,
                                 struct migration_object_set *migration, struct err_note *note)
{
    const struct list_endpoints *reading = &LIST_ENDPOINTS[kind];
    json_t *objects = NULL;
    enum err err = fetch_source_list(source, reading->list, &objects, note);
    if (err == ERR_OK && reading->item != NULL) {
        err = fetch_full_items_of_list(source, reading, &objects, note);
    }
    if (err == ERR_OK && kind == MIGRATION_POLICY) {
        err = migration_mark_other_dc_policies(&source->api, objects, note);
    }
    if (err == ERR_OK && kind == MIGRATION_KEY) {
        err = migration_add_keys(source, objects, migration, note);
    } else if (err == ERR_OK) {
        add_listed_objects(objects, kind, migration);
    }
    json_decref(objects);
    return err;
}

static enum err source_read_category(struct migration_source *source,
                                     enum migration_data_category area,
                                     struct migration_object_set *migration, struct err_note *note)
{
    for (size_t kind = MIGRATION_FIRST[area]; kind < MIGRATION_FIRST[area + 1]; kind++) {
        TRY(source_read_kind(source, (enum migration_object_kind)kind, migration, note));
    }
    return ERR_OK;
}

enum err migration_count_sessions(const struct http_call *api, size_t *ret_count,
                                  struct err_note *note)
{
    json_t *sessions = NULL;
    enum err err = migration_http_get_json(api, "/v1/session/list", &sessions, note);
    *ret_count = json_array_size(sessions);
    json_decref(sessions);
    return err;
}

enum err migration_report_namespaces(const struct http_call *api, struct migration_report *report,
                                     struct err_note *note)
{
    static const struct {
        const char *list;
        const char *field; /* the token field that names the token's own scope */
        const char *what;
    } SCOPES[] = {{"/v1/namespaces", "Namespace", "namespace"},
                  {"/v1/partitions", "Partition", "partition"}};

    const size_t count = COUNT_OF(SCOPES);
    struct migration_get_batch *batch = migration_get_batch_new(api, note);
    json_t *answers = NULL;
    batch->is_optional = true;
    for (size_t i = 0; i < count; i++) {
        migration_get_batch_add(batch, SCOPES[i].list, BYTES_LITERAL(""), NULL);
    }
    migration_get_batch_add(batch, "/v1/acl/token/self", BYTES_LITERAL(""), NULL);
    enum err err = migration_get_batch_send_and_free(batch, &answers);
    for (size_t i = 0; i < count && err == ERR_OK; i++) {
        const json_t *list = json_array_get(answers, i);
        const char *own = json_member_str(json_array_get(answers, count), SCOPES[i].field);
        for (size_t k = 0; k < json_array_size(list); k++) {
            const char *name = json_member_str(json_array_get(list, k), "Name");
            if (strcmp(name, own[0] != '\0' ? own : "default") != 0) {
                report->left_out(report, SCOPES[i].what, bytes_of_str(name),
                                 BYTES_LITERAL("an import reads only the namespace and partition "
                                               "of CONSUL_HTTP_TOKEN; import the others separately "
                                               "with their own tokens"));
            }
        }
    }
    json_decref(answers);
    return err;
}

/* ---- counting -------------------------------------------------------------------------------- */

/* The endpoints that count an area independently of its lists. Consul has no such endpoint for the
 * other areas. */
static const struct {
    const char *target;
    const char *what;
} COUNTS[MIGRATION_AREAS] = {[MIGRATION_KEYS] = {"/v1/kv/?keys", "keys"},
                             [MIGRATION_CATALOG] = {"/v1/catalog/services", "services"}};

static enum err fetch_count_for_cross_check(struct migration_source *source,
                                            enum migration_data_category area, size_t *ret_count,
                                            struct err_note *note)
{
    json_t *names = NULL;
    enum err err = COUNTS[area].target != NULL
                       ? migration_http_get_json(&source->api, COUNTS[area].target, &names, note)
                       : ERR_OK;
    (void)json_object_del(names, "consul"); /* see migration_is_builtin */
    *ret_count = json_array_size(names) + json_object_size(names);
    json_decref(names);
    return err;
}

/* Returns a JSON object whose keys are the migration's service names. The caller owns it. */
static json_t *service_names(const struct migration_object_set *migration)
{
    json_t *instances = migration->of[MIGRATION_SERVICE];
    json_t *names = json_object();
    for (void *at = json_object_iter(instances); at != NULL;
         at = json_object_iter_next(instances, at)) {
        const json_t *service = json_object_get(json_object_iter_value(at), "Service");
        (void)json_object_set_new(names, json_member_str(service, "Service"), json_true());
    }
    return names;
}

/* Counts the keys or service names that were read, for comparison with
 * fetch_count_for_cross_check. */
static size_t count_keys_or_services_read(const struct migration_object_set *migration,
                                          enum migration_data_category area)
{
    json_t *names = service_names(migration);
    size_t count = area == MIGRATION_CATALOG ? json_object_size(names)
                                             : migration_count_objects(migration, area);
    json_decref(names);
    return count;
}

/* Reads an area and compares the result with an independent count. The count is taken before and
 * after the lists, because entries may be added or deleted concurrently. */
static enum err read_and_verify_count(struct migration_source *source,
                                      enum migration_data_category area,
                                      struct migration_object_set *migration, struct err_note *note)
{
    size_t count = 0;
    size_t found = 0;
    enum err err = fetch_count_for_cross_check(source, area, &count, note);
    for (int attempt = 0; attempt < READ_ATTEMPTS && err == ERR_OK; attempt++) {
        migration_done(migration);
        migration_init(migration);
        err = source_read_category(source, area, migration, note);
        migration_flag_duplicate_names(migration, area, &source->gap);
        found = count_keys_or_services_read(migration, area);
        if (err == ERR_OK && found < count) {
            err = fetch_count_for_cross_check(source, area, &count, note);
        }
        if (found >= count || source->gap.text[0] != '\0') {
            return err;
        }
    }
    if (err == ERR_OK) {
        migration_set_incomplete_reason(
            &source->gap,
            "%s counts %zu %s, but only %zu were returned; check for a proxy that "
            "truncates responses, and import again",
            COUNTS[area].target, count, COUNTS[area].what, found);
    }
    return err;
}

/* Queries each service of `listed` individually, and adds the returned instances and checks to
 * `shown`. */
static enum err source_read_by_service(struct migration_source *source,
                                       const struct migration_object_set *listed,
                                       struct migration_object_set *shown, struct err_note *note)
{
    struct migration_get_batch *batch = migration_get_batch_new(&source->api, note);
    json_t *names = service_names(listed);
    json_t *answers = NULL;
    batch->is_optional = true;
    for (void *at = json_object_iter(names); at != NULL; at = json_object_iter_next(names, at)) {
        migration_get_batch_add(batch, "/v1/health/service/",
                                bytes_of_str(json_object_iter_key(at)), NULL);
    }
    enum err err = migration_get_batch_send_and_free(batch, &answers);
    JSON_IN_FOREACH (instances, answers) {
        JSON_IN_FOREACH (instance, instances) {
            const json_t *service = json_object_get(instance, "Service");
            if (json_is_object(service)) {
                migration_add(shown, MIGRATION_SERVICE, service, json_object_get(instance, "Node"));
                add_listed_objects(json_object_get(instance, "Checks"), MIGRATION_CHECK, shown);
            }
        }
    }
    json_decref(answers);
    json_decref(names);
    return err;
}

/* Removes from `shown` every object that is in `listed`. Sets `source->gap` if a remaining object
 * is also in `before`. */
static void keep_only_unlisted_objects(struct migration_source *source,
                                       struct migration_object_set *shown,
                                       const struct migration_object_set *listed,
                                       const struct migration_object_set *before)
{
    for (size_t kind = 0; kind < MIGRATION_KINDS; kind++) {
        json_t *objects = shown->of[kind];
        for (void *at = json_object_iter(objects), *next = NULL; at != NULL; at = next) {
            const char *name = json_object_iter_key(at);
            size_t len = json_object_iter_key_len(at);
            next = json_object_iter_next(objects, at);
            if (json_object_getn(listed->of[kind], name, len) != NULL) {
                (void)json_object_deln(objects, name, len);
            } else if (json_object_getn(before->of[kind], name, len) != NULL) {
                migration_set_incomplete_reason(
                    &source->gap,
                    "%s %.80s exists but is missing from %s; check for a proxy "
                    "that truncates responses, and import again",
                    migration_kind_name((enum migration_object_kind)kind), name,
                    LIST_ENDPOINTS[kind].list);
            }
        }
    }
}

/* Reads an area and cross-checks it with per-service queries, because the count of services cannot
 * reveal a missing instance or check. An unlisted entry may just be new, so it counts as missing
 * only if the source returns it both before and after a list. */
static enum err read_and_cross_check(struct migration_source *source,
                                     enum migration_data_category area,
                                     struct migration_object_set *migration, struct err_note *note)
{
    struct migration_object_set unlisted;
    enum err err = ERR_OK;
    migration_init(&unlisted);
    for (int attempt = 0; attempt < READ_ATTEMPTS; attempt++) {
        struct migration_object_set shown;
        migration_init(&shown);
        err = read_and_verify_count(source, area, migration, note);
        if (err == ERR_OK) {
            err = source_read_by_service(source, migration, &shown, note);
        }
        keep_only_unlisted_objects(source, &shown, migration, &unlisted);
        migration_done(&unlisted);
        unlisted = shown;
        if (err != ERR_OK || migration_count_objects(&unlisted, area) == 0 ||
            source->gap.text[0] != '\0') {
            break;
        }
    }
    migration_done(&unlisted);
    return err;
}

/* The token's rules may change while the lists are read, so they are checked both before and
 * after. */
enum err migration_read_category(struct migration_source *source, enum migration_data_category area,
                                 struct migration_object_set *migration, struct err_note *note)
{
    source->gap.text[0] = '\0';
    TRY(migration_check_token(source, area, note));
    TRY(read_and_cross_check(source, area, migration, note));
    TRY(migration_check_token(source, area, note));
    return detect_replaced_cluster(source, note);
}

/* ---- deletions ------------------------------------------------------------------------------- */

/* The endpoints that return a single object, for the kinds that have no independent count. */
static const struct {
    const char *path;
    const char *field;
} LOOKUPS[MIGRATION_KINDS] = {[MIGRATION_POLICY] = {"/v1/acl/policy/", "ID"},
                              [MIGRATION_ROLE] = {"/v1/acl/role/", "ID"},
                              [MIGRATION_METHOD] = {"/v1/acl/auth-method/", "Name"},
                              [MIGRATION_BINDING] = {"/v1/acl/binding-rule/", "ID"},
                              [MIGRATION_TOKEN] = {"/v1/acl/token/", "AccessorID"},
                              [MIGRATION_QUERY] = {"/v1/query/", "Name"}};

/* Looks up each object of `copies` at the source, and adds the objects that still exist to `shown`.
 * Consul responds with 403 for a deleted policy or token, and only "explain" finds a query by its
 * name. */
static enum err fetch_surviving_objects(struct migration_source *source,
                                        enum migration_object_kind kind, json_t *copies,
                                        struct migration_object_set *shown, struct err_note *note)
{
    struct migration_get_batch *batch = migration_get_batch_new(&source->api, note);
    json_t *answers = NULL;
    batch->is_optional = true;
    for (void *at = json_object_iter(copies); at != NULL; at = json_object_iter_next(copies, at)) {
        const char *id = json_member_str(json_object_iter_value(at), LOOKUPS[kind].field);
        if (id[0] != '\0') {
            migration_get_batch_add(batch, LOOKUPS[kind].path, bytes_of_str(id),
                                    kind == MIGRATION_QUERY ? "/explain" : NULL);
        }
    }
    enum err err = migration_get_batch_send_and_free(batch, &answers);
    JSON_IN_FOREACH (answer, answers) {
        const json_t *object = kind == MIGRATION_QUERY ? json_object_get(answer, "Query") : answer;
        if (json_is_object(object)) {
            migration_add(shown, kind, object, NULL);
        }
    }
    json_decref(answers);
    return err;
}

enum err migration_confirm_deletions(struct migration_source *source,
                                     enum migration_data_category area,
                                     const struct migration_object_set *listed,
                                     const struct migration_object_set *copied,
                                     struct err_note *note)
{
    if (area < MIGRATION_ACCESS) {
        return ERR_OK;
    }
    struct migration_object_set shown;
    enum err err = ERR_OK;
    migration_init(&shown);
    for (size_t kind = MIGRATION_FIRST[area];
         kind < MIGRATION_FIRST[area + 1] && err == ERR_OK && source->gap.text[0] == '\0'; kind++) {
        json_t *unlisted = json_copy(copied->of[kind]);
        for (void *at = json_object_iter(listed->of[kind]); at != NULL;
             at = json_object_iter_next(listed->of[kind], at)) {
            (void)json_object_del(unlisted, json_object_iter_key(at));
        }
        err = fetch_surviving_objects(source, (enum migration_object_kind)kind, unlisted, &shown,
                                      note);
        json_decref(unlisted);
    }
    keep_only_unlisted_objects(source, &shown, listed, copied);
    migration_done(&shown);
    return err;
}

/* ---- verifying the result -------------------------------------------------------------------- */

static void report_missing_copies_of_kind(const struct migration_object_set *copied,
                                          const struct migration_object_set *listed,
                                          enum migration_object_kind kind,
                                          struct migration_report *report)
{
    json_t *objects = copied->of[kind];
    for (void *at = json_object_iter(objects); at != NULL;
         at = json_object_iter_next(objects, at)) {
        const char *name = json_object_iter_key(at);
        size_t len = json_object_iter_key_len(at);
        /* NULL if the name is not UTF-8, so no JSON list can show it */
        json_t *text = json_stringn(name, len);
        if (text != NULL && json_object_getn(listed->of[kind], name, len) == NULL) {
            report->left_out(report, migration_kind_name(kind), bytes_of(name, len),
                             BYTES_LITERAL("it was written, but this cluster does not list it; "
                                           "check for names that differ only in case"));
        }
        json_decref(text);
    }
}

enum err migration_report_missing_copies(const struct http_call *api,
                                         enum migration_data_category area,
                                         const struct migration_object_set *copied,
                                         struct migration_report *report, struct err_note *note)
{
    if (area > MIGRATION_CATALOG || migration_count_objects(copied, area) == 0) {
        return ERR_OK;
    }
    struct migration_source here;
    struct migration_object_set listed;
    json_t *keys = NULL;
    migration_source_init(&here, api);
    migration_init(&listed);
    enum err err = area == MIGRATION_KEYS
                       ? fetch_source_list(&here, COUNTS[area].target, &keys, note)
                       : source_read_category(&here, area, &listed, note);
    for (size_t i = 0; i < json_array_size(keys); i++) {
        struct bytes key = json_in_text(json_array_get(keys, i));
        (void)json_object_setn_new(listed.of[MIGRATION_KEY], (const char *)key.data, key.len,
                                   json_true());
    }
    for (size_t kind = MIGRATION_FIRST[area]; kind < MIGRATION_FIRST[area + 1] && err == ERR_OK;
         kind++) {
        report_missing_copies_of_kind(copied, &listed, (enum migration_object_kind)kind, report);
    }
    json_decref(keys);
    migration_done(&listed);
    migration_source_done(&here);
    return err;
}
