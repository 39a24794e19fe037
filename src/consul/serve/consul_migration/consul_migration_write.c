/* Writes a migration to this cluster. New and changed objects are written first, in the order of
 * their kinds. Objects deleted at the source are then removed, in reverse order. */
#include "consul_migration/consul_migration_priv.h"
#include "json_in/json_member.h"
#include "restore_merge/restore_merge.h"

#include <stdio.h>
#include <stdlib.h>

static const char *const ACCESS_PATHS[MIGRATION_KINDS] = {
    [MIGRATION_POLICY] = "/v1/acl/policy",
    [MIGRATION_ROLE] = "/v1/acl/role",
    [MIGRATION_METHOD] = "/v1/acl/auth-method",
    [MIGRATION_BINDING] = "/v1/acl/binding-rule",
    [MIGRATION_TOKEN] = "/v1/acl/token"};

/* The state of importing one area. `kind` and `removes` describe the current pass. */
struct category_import_state {
    struct migration_http_batch batch;
    const struct migration_import_params *move;
    enum migration_object_kind kind;
    bool removes;
    json_t *members; /* catalog area: the names of this cluster's members */
    /* ACL and query areas: maps each object's name to its ID in this cluster */
    json_t *ids[MIGRATION_KINDS];
    json_t *self;   /* ACL area: the response of /v1/agent/self */
    json_t *caller; /* ACL area: the caller's token */
};

static void remove_object_from_set(const struct category_import_state *self,
                                   struct migration_object_set *from, struct bytes name)
{
    (void)json_object_deln(from->of[self->kind], (const char *)name.data, name.len);
}

/* Copies the wanted object `name` into `to`. Returns whether `to` already had an identical
 * object. */
static bool copy_source_object_to_set(const struct category_import_state *self,
                                      struct migration_object_set *to, struct bytes name)
{
    const char *key = (const char *)name.data;
    json_t *body = json_object_getn(self->move->wanted->of[self->kind], key, name.len);
    bool had = json_equal(body, json_object_getn(to->of[self->kind], key, name.len));
    (void)json_object_setn_nocheck(to->of[self->kind], key, name.len, body);
    return had;
}

static void report_skipped_object(struct category_import_state *self, struct bytes name,
                                  struct bytes why)
{
    if (self->removes || !copy_source_object_to_set(self, self->move->reported, name)) {
        self->move->report->left_out(self->move->report, migration_kind_name(self->kind), name,
                                     why);
    }
}

/* Marks the copied objects of kind `of` that link to the newly copied policy or role `name` as
 * changed. They were written without that link and must be written again. */
static void mark_dependents_stale(const struct category_import_state *self, struct bytes name,
                                  enum migration_object_kind of)
{
    const char *key = (const char *)name.data;
    const char *id =
        json_member_str(json_object_getn(self->move->wanted->of[self->kind], key, name.len), "ID");
    json_t *objects = self->move->copied->of[of];
    if (json_object_getn(self->move->copied->of[self->kind], key, name.len) != NULL) {
        return;
    }
    for (void *at = json_object_iter(objects); at != NULL;
         at = json_object_iter_next(objects, at)) {
        json_t *object = json_object_iter_value(at);
        const json_t *links =
            json_object_get(object, self->kind == MIGRATION_POLICY ? "Policies" : "Roles");
        bool is_missing = false;
        for (size_t i = 0; i < json_array_size(links); i++) {
            is_missing =
                is_missing || strcmp(json_member_str(json_array_get(links, i), "ID"), id) == 0;
        }
        if (is_missing) {
            json_t *stale = json_copy(object);
            (void)json_object_set_new(stale, "LacksLink", json_true());
            (void)json_object_iter_set_new(objects, at, stale);
        }
    }
}

static enum err on_write_response(struct migration_http_batch *batch, struct bytes about,
                                  const struct http_reply *reply)
{
    struct category_import_state *self = CONTAINER_OF(batch, struct category_import_state, batch);
    struct migration_report *report = self->move->report;
    if (reply->status == 403) {
        return migration_error_from_reply(reply, batch->note);
    }
    if (reply->status == 200) {
        *(self->removes ? &report->removed : &report->copied) += 1;
    } else if (!self->removes || reply->status != 404) {
        report_skipped_object(self, about, buf_bytes(&reply->body));
    }
    if (self->removes) {
        remove_object_from_set(self, self->move->copied, about);
    } else if (reply->status == 200) {
        if (self->kind == MIGRATION_POLICY || self->kind == MIGRATION_ROLE) {
            mark_dependents_stale(self, about, MIGRATION_ROLE);
            mark_dependents_stale(self, about, MIGRATION_TOKEN);
        }
        (void)copy_source_object_to_set(self, self->move->copied, about);
        remove_object_from_set(self, self->move->reported, about);
    }
    return ERR_OK;
}

/* ---- keys and the catalog -------------------------------------------------------------------- */

static void put_or_delete_key(struct category_import_state *self, struct bytes name,
                              const json_t *body)
{
    char query[48];
    (void)snprintf(query, sizeof(query), "?flags=%llu",
                   strtoull(json_member_str(body, "Flags"), NULL, 10));
    const struct migration_http_request request = {
        .method = self->removes ? HTTP1_METHOD_DELETE : HTTP1_METHOD_PUT,
        .path = "/v1/kv/",
        .rest = name,
        .query = self->removes ? NULL : query,
        .base64 = self->removes ? BYTES_LITERAL("") : json_member_text(body, "Value"),
        .about = name};
    migration_batch_add(&self->batch, &request);
}

/* Registers or deregisters a node, service or check. Entries on this cluster's members are skipped
 * and no longer tracked: a member publishes its own address and health, and owns anything copied
 * for it earlier. */
static void put_or_delete_catalog_entry(struct category_import_state *self, struct bytes name,
                                        const json_t *body)
{
    const char *node = json_member_str(body, "Node");
    const char *check = json_member_str(json_object_get(body, "Check"), "CheckID");
    if (json_object_get(self->members, node) != NULL) {
        if (self->kind == MIGRATION_SERVICE && !self->removes) {
            report_skipped_object(
                self, name,
                BYTES_LITERAL("its node is a member of this cluster: the node's applications "
                              "must register with Flotilla"));
        }
        remove_object_from_set(self, self->move->copied, name);
        return;
    }
    json_t *gone =
        json_pack("{ssssss}", "Node", node, "ServiceID",
                  json_member_str(json_object_get(body, "Service"), "ID"), "CheckID", check);
    const struct migration_http_request request = {.method = HTTP1_METHOD_PUT,
                                                   .path = self->removes ? "/v1/catalog/deregister"
                                                                         : "/v1/catalog/register",
                                                   .json = self->removes ? gone : body,
                                                   .about = name};
    migration_batch_add(&self->batch, &request);
    json_decref(gone);
}

/* ---- policies, roles and tokens -------------------------------------------------------------- */

static const char *target_datacenter(const struct category_import_state *self)
{
    return json_member_str(json_object_get(self->self, "Config"), "Datacenter");
}

/* Converts links by ID into links by name, because objects get new IDs in this cluster. Drops links
 * to objects that were not copied, so that they cannot match an unrelated local object with the
 * same name. */
static json_t *convert_links_to_names(const struct category_import_state *self, const json_t *links,
                                      enum migration_object_kind kind)
{
    json_t *objects = self->move->wanted->of[kind];
    json_t *named = json_array();
    for (size_t i = 0; i < json_array_size(links); i++) {
        const char *id = json_member_str(json_array_get(links, i), "ID");
        if (strcmp(id, MIGRATION_READ_ONLY_ID) == 0) {
            (void)json_array_append_new(named, json_pack("{ss}", "ID", id));
            continue;
        }
        const char *name = strcmp(id, MIGRATION_MANAGEMENT_ID) == 0 ? "global-management" : NULL;
        for (void *at = json_object_iter(objects); at != NULL && name == NULL;
             at = json_object_iter_next(objects, at)) {
            const json_t *object = json_object_iter_value(at);
            bool is_it = strcmp(json_member_str(object, "ID"), id) == 0 &&
                         json_object_get(self->move->copied->of[kind], json_object_iter_key(at));
            name = is_it ? json_object_iter_key(at) : NULL;
        }
        (void)(name == NULL
                   ? 0
                   : json_array_append_new(
                         named, json_pack("{so}", "Name", migration_convert_acl_name(name))));
    }
    return named;
}

/* True if a linked policy or role was not copied in its current form, and the object with these
 * links might have more permissions without it. */
static bool lacks_restricting_policy_or_role(const struct category_import_state *self,
                                             const json_t *links, enum migration_object_kind kind)
{
    json_t *objects = self->move->wanted->of[kind];
    bool is_missing = false;
    for (size_t i = 0; i < json_array_size(links); i++) {
        const char *id = json_member_str(json_array_get(links, i), "ID");
        void *at = json_object_iter(objects);
        if (strcmp(id, MIGRATION_MANAGEMENT_ID) == 0 || strcmp(id, MIGRATION_READ_ONLY_ID) == 0) {
            continue;
        }
        while (at != NULL && strcmp(json_member_str(json_object_iter_value(at), "ID"), id) != 0) {
            at = json_object_iter_next(objects, at);
        }
        if (at == NULL) {
            is_missing = is_missing || !self->move->is_point_in_time;
        } else if (!json_equal(
                       json_object_iter_value(at),
                       json_object_get(self->move->copied->of[kind], json_object_iter_key(at)))) {
            is_missing = is_missing || kind == MIGRATION_ROLE ||
                         migration_policy_has_nonwrite_rule(json_object_iter_value(at));
        }
    }
    return is_missing;
}

static void put_or_delete_acl_object(struct category_import_state *self, struct bytes name,
                                     const json_t *body)
{
    char path[32];
    const char *why = NULL;
    const char *secret = json_member_str(body, "SecretID");
    json_t *made = migration_convert_acl_object(self->kind, body, target_datacenter(self), &why);
    const char *called = json_member_str(made, self->kind == MIGRATION_TOKEN     ? "AccessorID"
                                               : self->kind == MIGRATION_BINDING ? "ID"
                                                                                 : "Name");
    struct bytes id = json_member_text(self->ids[self->kind], called);
    bool stays = id.len == 0 || bytes_eq_str(id, json_member_str(self->caller, "AccessorID")) ||
                 (self->kind == MIGRATION_TOKEN && bytes_eq_str(id, MIGRATION_ANONYMOUS_ID)) ||
                 (self->kind == MIGRATION_METHOD &&
                  bytes_eq_str(id, json_member_str(self->caller, "AuthMethod")));
    if (self->kind == MIGRATION_TOKEN && id.len == 0 && (secret[0] == '\0' || secret[0] == '<')) {
        why = "its secret is hidden: use a token that has acl = \"write\"";
    }
    if (why == NULL && !self->removes &&
        (lacks_restricting_policy_or_role(self, json_object_get(body, "Policies"),
                                          MIGRATION_POLICY) ||
         lacks_restricting_policy_or_role(self, json_object_get(body, "Roles"), MIGRATION_ROLE))) {
        why = RESTORE_MISSING_POLICY;
    }
    /* The auth method must have been copied. A local method with the same name is no substitute,
     * because it trusts other issuers. */
    const char *method = json_member_str(body, "AuthMethod");
    if (method[0] != '\0' &&
        json_object_get(self->move->copied->of[MIGRATION_METHOD], method) == NULL) {
        why = "its auth method was not imported";
    }
    (void)(self->kind == MIGRATION_BINDING ? 0 : json_object_del(made, "ID"));
    (void)json_object_set_new(
        made, "Policies",
        convert_links_to_names(self, json_object_get(body, "Policies"), MIGRATION_POLICY));
    (void)json_object_set_new(
        made, "Roles",
        convert_links_to_names(self, json_object_get(body, "Roles"), MIGRATION_ROLE));
    (void)snprintf(path, sizeof(path), "%s%s", ACCESS_PATHS[self->kind], id.len > 0 ? "/" : "");
    const struct migration_http_request request = {.method = self->removes ? HTTP1_METHOD_DELETE
                                                                           : HTTP1_METHOD_PUT,
                                                   .path = path,
                                                   .rest = id,
                                                   .query = "?imported",
                                                   .json = self->removes ? NULL : made,
                                                   .about = name};
    if (self->removes && stays) {
        remove_object_from_set(self, self->move->copied, name);
    } else if (!self->removes && why != NULL) {
        report_skipped_object(self, name, bytes_of_str(why));
    } else {
        migration_batch_add(&self->batch, &request);
    }
    json_decref(made);
}

/* ---- prepared queries ------------------------------------------------------------------------ */

static void put_or_delete_prepared_query(struct category_import_state *self, struct bytes name,
                                         const json_t *body)
{
    struct bytes id = json_member_text(self->ids[MIGRATION_QUERY], json_member_str(body, "Name"));
    const struct migration_http_request request = {.method = self->removes ? HTTP1_METHOD_DELETE
                                                             : id.len > 0  ? HTTP1_METHOD_PUT
                                                                           : HTTP1_METHOD_POST,
                                                   .path = id.len > 0 ? "/v1/query/" : "/v1/query",
                                                   .rest = id,
                                                   .json = self->removes ? NULL : body,
                                                   .about = name};
    if (self->removes && id.len == 0) {
        remove_object_from_set(self, self->move->copied, name);
    } else if (json_object_get(body, "Session") != NULL) {
        report_skipped_object(
            self, name, BYTES_LITERAL("it is bound to a session, and sessions are not imported"));
    } else if (json_member_str(body, "Token")[0] == '<') {
        report_skipped_object(self, name, BYTES_LITERAL("its token is hidden"));
    } else {
        migration_batch_add(&self->batch, &request);
    }
}

/* ---- importing an area ----------------------------------------------------------------------- */

/* Fetches `list` and sets `*ret_by` to a map from each item's field `by` to its field `field`.
 * `*ret_by` is NULL if ACLs are disabled. */
static enum err fetch_field_map(struct category_import_state *self, const char *list,
                                const char *by, const char *field, json_t **ret_by)
{
    json_t *items = NULL;
    enum err err = migration_http_get_json(self->batch.api, list, &items, self->batch.note);
    *ret_by = items != NULL ? json_object() : NULL;
    JSON_IN_FOREACH (item, items) {
        /* skip queries that belong to a session */
        if (json_member_str(item, "Session")[0] == '\0') {
            (void)json_object_set(*ret_by, json_member_str(item, by), json_object_get(item, field));
        }
    }
    json_decref(items);
    return err;
}

/* Reads this cluster's ACL objects, the node's configuration and the caller's token. Returns
 * ERR_NOT_FOUND if ACLs are disabled, so that no ACL object can be imported. */
static enum err fetch_target_acl_state(struct category_import_state *self)
{
    const struct migration_object_set *wanted = self->move->wanted;
    struct migration_report *report = self->move->report;
    TRY(fetch_field_map(self, "/v1/acl/tokens", "AccessorID", "AccessorID",
                        &self->ids[MIGRATION_TOKEN]));
    if (self->ids[MIGRATION_TOKEN] == NULL) {
        if (json_object_size(wanted->of[MIGRATION_TOKEN]) > 0) {
            report->left_out(
                report, "access", BYTES_LITERAL("(policies, roles, tokens)"),
                BYTES_LITERAL(
                    "ACLs are not enabled in this cluster: run \"flotilla access init\" first"));
        }
        return ERR_NOT_FOUND;
    }
    TRY(fetch_field_map(self, "/v1/acl/policies", "Name", "ID", &self->ids[MIGRATION_POLICY]));
    TRY(fetch_field_map(self, "/v1/acl/roles", "Name", "ID", &self->ids[MIGRATION_ROLE]));
    TRY(fetch_field_map(self, "/v1/acl/auth-methods", "Name", "Name",
                        &self->ids[MIGRATION_METHOD]));
    TRY(fetch_field_map(self, "/v1/acl/binding-rules", "ID", "ID", &self->ids[MIGRATION_BINDING]));
    TRY(migration_http_get_json(self->batch.api, "/v1/agent/self", &self->self, self->batch.note));
    return migration_http_get_json(self->batch.api, "/v1/acl/token/self", &self->caller,
                                   self->batch.note);
}

/* True if policies are being imported and a wanted policy gets this name in Flotilla. Roles keep
 * their names, because Consul allows no slash in a role's name. */
static bool is_converted_policy_name(const struct category_import_state *self, const char *name)
{
    json_t *objects = self->move->wanted->of[self->kind];
    bool found = false;
    for (void *at = json_object_iter(objects);
         at != NULL && !found && self->kind == MIGRATION_POLICY;
         at = json_object_iter_next(objects, at)) {
        json_t *called = migration_convert_acl_name(json_object_iter_key(at));
        found = bytes_eq_str(json_in_text(called), name);
        json_decref(called);
    }
    return found;
}

static enum err put_or_delete_objects_of_kind(struct category_import_state *self,
                                              enum migration_object_kind kind, bool removes)
{
    /* Iterate over a copy when removing, because responses modify `copied` while the batch still
     * borrows its names. */
    json_t *these = removes ? json_copy(self->move->copied->of[kind])
                            : json_incref(self->move->wanted->of[kind]);
    const json_t *others = (removes ? self->move->wanted : self->move->copied)->of[kind];
    self->kind = kind;
    self->removes = removes;
    for (void *at = json_object_iter(these); at != NULL && self->batch.err == ERR_OK;
         at = json_object_iter_next(these, at)) {
        const char *key = json_object_iter_key(at);
        struct bytes name = bytes_of(key, json_object_iter_key_len(at));
        const json_t *body = json_object_iter_value(at);
        const json_t *other = json_object_getn(others, key, name.len);
        if (removes ? other != NULL || is_converted_policy_name(self, key)
                    : json_equal(body, other)) {
            continue;
        }
        (kind == MIGRATION_KEY     ? put_or_delete_key
         : kind < MIGRATION_POLICY ? put_or_delete_catalog_entry
         : kind < MIGRATION_QUERY  ? put_or_delete_acl_object
                                   : put_or_delete_prepared_query)(self, name, body);
    }
    enum err err = migration_batch_send_all(&self->batch);
    json_decref(these);
    return err;
}

/* Removes from `import->reported` the objects that no longer exist at the source. */
static void prune_reported_objects(const struct migration_import_params *import,
                                   enum migration_object_kind kind)
{
    json_t *reported = import->reported->of[kind];
    for (void *at = json_object_iter(reported), *next = NULL; at != NULL; at = next) {
        const char *key = json_object_iter_key(at);
        size_t len = json_object_iter_key_len(at);
        next = json_object_iter_next(reported, at);
        if (json_object_getn(import->wanted->of[kind], key, len) == NULL) {
            (void)json_object_deln(reported, key, len);
        }
    }
}

enum err migration_import_category(const struct http_call *api, enum migration_data_category area,
                                   const struct migration_import_params *import,
                                   struct err_note *note)
{
    struct category_import_state *self = mem_alloc(sizeof(*self));
    self->batch.api = api;
    self->batch.on_answer = on_write_response;
    self->batch.note = note;
    self->move = import;
    enum err err = area == MIGRATION_CATALOG
                       ? fetch_field_map(self, "/v1/agent/members", "Name", "Name", &self->members)
                   : area == MIGRATION_ACCESS  ? fetch_target_acl_state(self)
                   : area == MIGRATION_QUERIES ? fetch_field_map(self, "/v1/query", "Name", "ID",
                                                                 &self->ids[MIGRATION_QUERY])
                                               : ERR_OK;
    for (size_t kind = MIGRATION_FIRST[area]; kind < MIGRATION_FIRST[area + 1] && err == ERR_OK;
         kind++) {
        prune_reported_objects(import, (enum migration_object_kind)kind);
        err = put_or_delete_objects_of_kind(self, (enum migration_object_kind)kind, false);
    }
    for (size_t kind = MIGRATION_FIRST[area + 1];
         kind > MIGRATION_FIRST[area] && err == ERR_OK && !import->is_partial; kind--) {
        err = put_or_delete_objects_of_kind(self, (enum migration_object_kind)(kind - 1), true);
    }
    for (size_t i = 0; i < MIGRATION_KINDS; i++) {
        json_decref(self->ids[i]);
    }
    json_decref(self->members);
    json_decref(self->self);
    json_decref(self->caller);
    mem_free(self);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}
