/* Writes a migration to this cluster. New and changed objects are written first, in the order of
 * their kinds. Objects deleted at the source are then removed, in reverse order. */
#include "consul_migration/consul_migration_priv.h"
#include "json_in/json_in.h"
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
struct bringing {
    struct migration_batch batch;
    const struct migration_move *move;
    enum migration_kind kind;
    bool removes;
    json_t *members; /* catalog area: the names of this cluster's members */
    /* ACL and query areas: maps each object's name to its ID in this cluster */
    json_t *ids[MIGRATION_KINDS];
    json_t *self;   /* ACL area: the response of /v1/agent/self */
    json_t *caller; /* ACL area: the caller's token */
};

static void bring_forget(const struct bringing *self, struct migration *from, struct bytes name)
{
    (void)json_object_deln(from->of[self->kind], (const char *)name.data, name.len);
}

/* Copies the wanted object `name` into `to`. Returns whether `to` already had an identical
 * object. */
static bool bring_note(const struct bringing *self, struct migration *to, struct bytes name)
{
    const char *key = (const char *)name.data;
    json_t *body = json_object_getn(self->move->wanted->of[self->kind], key, name.len);
    bool had = json_equal(body, json_object_getn(to->of[self->kind], key, name.len));
    (void)json_object_setn_nocheck(to->of[self->kind], key, name.len, body);
    return had;
}

static void bring_not(struct bringing *self, struct bytes name, struct bytes why)
{
    if (self->removes || !bring_note(self, self->move->told, name)) {
        self->move->report->left_out(self->move->report, migration_kind_name(self->kind), name,
                                     why);
    }
}

/* Marks the copied objects of kind `of` that link to the newly copied policy or role `name` as
 * changed. They were written without that link and must be written again. */
static void bring_links_again(const struct bringing *self, struct bytes name,
                              enum migration_kind of)
{
    const char *key = (const char *)name.data;
    const char *id =
        migration_text(json_object_getn(self->move->wanted->of[self->kind], key, name.len), "ID");
    json_t *things = self->move->copied->of[of];
    if (json_object_getn(self->move->copied->of[self->kind], key, name.len) != NULL) {
        return;
    }
    for (void *at = json_object_iter(things); at != NULL; at = json_object_iter_next(things, at)) {
        json_t *thing = json_object_iter_value(at);
        const json_t *links =
            json_object_get(thing, self->kind == MIGRATION_POLICY ? "Policies" : "Roles");
        bool lacks = false;
        for (size_t i = 0; i < json_array_size(links); i++) {
            lacks = lacks || strcmp(migration_text(json_array_get(links, i), "ID"), id) == 0;
        }
        if (lacks) {
            json_t *stale = json_copy(thing);
            (void)json_object_set_new(stale, "LacksLink", json_true());
            (void)json_object_iter_set_new(things, at, stale);
        }
    }
}

static enum err bring_on_answer(struct migration_batch *batch, struct bytes about,
                                const struct http_reply *reply)
{
    struct bringing *self = CONTAINER_OF(batch, struct bringing, batch);
    struct migration_report *report = self->move->report;
    if (reply->status == 403) {
        return migration_refused(reply, batch->note);
    }
    if (reply->status == 200) {
        *(self->removes ? &report->removed : &report->copied) += 1;
    } else if (!self->removes || reply->status != 404) {
        bring_not(self, about, buf_bytes(&reply->body));
    }
    if (self->removes) {
        bring_forget(self, self->move->copied, about);
    } else if (reply->status == 200) {
        if (self->kind == MIGRATION_POLICY || self->kind == MIGRATION_ROLE) {
            bring_links_again(self, about, MIGRATION_ROLE);
            bring_links_again(self, about, MIGRATION_TOKEN);
        }
        (void)bring_note(self, self->move->copied, about);
        bring_forget(self, self->move->told, about);
    }
    return ERR_OK;
}

/* ---- keys and the catalog -------------------------------------------------------------------- */

static void bring_key(struct bringing *self, struct bytes name, const json_t *body)
{
    char query[48];
    (void)snprintf(query, sizeof(query), "?flags=%llu",
                   strtoull(migration_text(body, "Flags"), NULL, 10));
    const struct migration_ask ask = {
        .method = self->removes ? HTTP1_METHOD_DELETE : HTTP1_METHOD_PUT,
        .path = "/v1/kv/",
        .rest = name,
        .query = self->removes ? NULL : query,
        .base64 = self->removes ? BYTES_LITERAL("") : json_in_text(json_object_get(body, "Value")),
        .about = name};
    migration_batch_add(&self->batch, &ask);
}

/* Registers or deregisters a node, service or check. Entries on this cluster's members are skipped
 * and no longer tracked: a member publishes its own address and health, and owns anything copied
 * for it earlier. */
static void bring_registered(struct bringing *self, struct bytes name, const json_t *body)
{
    const char *node = migration_text(body, "Node");
    const char *check = migration_text(json_object_get(body, "Check"), "CheckID");
    if (json_object_get(self->members, node) != NULL) {
        if (self->kind == MIGRATION_SERVICE && !self->removes) {
            bring_not(self, name,
                      BYTES_LITERAL("its node is a member of this cluster: the node's applications "
                                    "must register with Flotilla"));
        }
        bring_forget(self, self->move->copied, name);
        return;
    }
    json_t *gone =
        json_pack("{ssssss}", "Node", node, "ServiceID",
                  migration_text(json_object_get(body, "Service"), "ID"), "CheckID", check);
    const struct migration_ask ask = {.method = HTTP1_METHOD_PUT,
                                      .path = self->removes ? "/v1/catalog/deregister"
                                                            : "/v1/catalog/register",
                                      .json = self->removes ? gone : body,
                                      .about = name};
    migration_batch_add(&self->batch, &ask);
    json_decref(gone);
}

/* ---- policies, roles and tokens -------------------------------------------------------------- */

static const char *bring_datacenter(const struct bringing *self)
{
    return migration_text(json_object_get(self->self, "Config"), "Datacenter");
}

/* Converts links by ID into links by name, because objects get new IDs in this cluster. Drops links
 * to objects that were not copied, so that they cannot match an unrelated local object with the
 * same name. */
static json_t *bring_links(const struct bringing *self, const json_t *links,
                           enum migration_kind kind)
{
    json_t *things = self->move->wanted->of[kind];
    json_t *named = json_array();
    for (size_t i = 0; i < json_array_size(links); i++) {
        const char *id = migration_text(json_array_get(links, i), "ID");
        const char *name = strcmp(id, MIGRATION_MANAGEMENT_ID) == 0 ? "global-management" : NULL;
        for (void *at = json_object_iter(things); at != NULL && name == NULL;
             at = json_object_iter_next(things, at)) {
            const json_t *thing = json_object_iter_value(at);
            bool is_it = strcmp(migration_text(thing, "ID"), id) == 0 &&
                         json_object_get(self->move->copied->of[kind], json_object_iter_key(at));
            name = is_it ? json_object_iter_key(at) : NULL;
        }
        (void)(name == NULL ? 0
                            : json_array_append_new(
                                  named, json_pack("{so}", "Name", migration_access_name(name))));
    }
    return named;
}

/* True if a linked policy or role was not copied in its current form, and the object with these
 * links might have more permissions without it. */
static bool bring_lacks(const struct bringing *self, const json_t *links, enum migration_kind kind)
{
    json_t *things = self->move->wanted->of[kind];
    bool lacks = false;
    for (size_t i = 0; i < json_array_size(links); i++) {
        const char *id = migration_text(json_array_get(links, i), "ID");
        void *at = json_object_iter(things);
        if (strcmp(id, MIGRATION_MANAGEMENT_ID) == 0) {
            continue;
        }
        while (at != NULL && strcmp(migration_text(json_object_iter_value(at), "ID"), id) != 0) {
            at = json_object_iter_next(things, at);
        }
        if (at == NULL) {
            lacks = lacks || !self->move->is_of_one_moment;
        } else if (!json_equal(
                       json_object_iter_value(at),
                       json_object_get(self->move->copied->of[kind], json_object_iter_key(at)))) {
            lacks =
                lacks || kind == MIGRATION_ROLE || migration_restricts(json_object_iter_value(at));
        }
    }
    return lacks;
}

static void bring_access(struct bringing *self, struct bytes name, const json_t *body)
{
    char path[32];
    const char *why = NULL;
    const char *secret = migration_text(body, "SecretID");
    json_t *made = migration_access_here(self->kind, body, bring_datacenter(self), &why);
    const char *called = migration_text(made, self->kind == MIGRATION_TOKEN     ? "AccessorID"
                                              : self->kind == MIGRATION_BINDING ? "ID"
                                                                                : "Name");
    struct bytes id = json_in_text(json_object_get(self->ids[self->kind], called));
    bool stays = id.len == 0 || bytes_eq_str(id, migration_text(self->caller, "AccessorID")) ||
                 (self->kind == MIGRATION_TOKEN && bytes_eq_str(id, MIGRATION_ANONYMOUS_ID)) ||
                 (self->kind == MIGRATION_METHOD &&
                  bytes_eq_str(id, migration_text(self->caller, "AuthMethod")));
    if (self->kind == MIGRATION_TOKEN && id.len == 0 && (secret[0] == '\0' || secret[0] == '<')) {
        why = "its secret is hidden: use a token that has acl = \"write\"";
    }
    if (why == NULL && !self->removes &&
        (bring_lacks(self, json_object_get(body, "Policies"), MIGRATION_POLICY) ||
         bring_lacks(self, json_object_get(body, "Roles"), MIGRATION_ROLE))) {
        why = RESTORE_LACKS;
    }
    /* The auth method must have been copied. A local method with the same name is no substitute,
     * because it trusts other issuers. */
    const char *method = migration_text(body, "AuthMethod");
    if (method[0] != '\0' &&
        json_object_get(self->move->copied->of[MIGRATION_METHOD], method) == NULL) {
        why = "its auth method was not imported";
    }
    (void)(self->kind == MIGRATION_BINDING ? 0 : json_object_del(made, "ID"));
    (void)json_object_set_new(
        made, "Policies", bring_links(self, json_object_get(body, "Policies"), MIGRATION_POLICY));
    (void)json_object_set_new(made, "Roles",
                              bring_links(self, json_object_get(body, "Roles"), MIGRATION_ROLE));
    (void)snprintf(path, sizeof(path), "%s%s", ACCESS_PATHS[self->kind], id.len > 0 ? "/" : "");
    const struct migration_ask ask = {.method =
                                          self->removes ? HTTP1_METHOD_DELETE : HTTP1_METHOD_PUT,
                                      .path = path,
                                      .rest = id,
                                      .query = "?imported",
                                      .json = self->removes ? NULL : made,
                                      .about = name};
    if (self->removes && stays) {
        bring_forget(self, self->move->copied, name);
    } else if (!self->removes && why != NULL) {
        bring_not(self, name, bytes_of_str(why));
    } else {
        migration_batch_add(&self->batch, &ask);
    }
    json_decref(made);
}

/* ---- prepared queries ------------------------------------------------------------------------ */

static void bring_query(struct bringing *self, struct bytes name, const json_t *body)
{
    struct bytes id =
        json_in_text(json_object_get(self->ids[MIGRATION_QUERY], migration_text(body, "Name")));
    const struct migration_ask ask = {.method = self->removes ? HTTP1_METHOD_DELETE
                                                : id.len > 0  ? HTTP1_METHOD_PUT
                                                              : HTTP1_METHOD_POST,
                                      .path = id.len > 0 ? "/v1/query/" : "/v1/query",
                                      .rest = id,
                                      .json = self->removes ? NULL : body,
                                      .about = name};
    if (self->removes && id.len == 0) {
        bring_forget(self, self->move->copied, name);
    } else if (json_object_get(body, "Session") != NULL) {
        bring_not(self, name,
                  BYTES_LITERAL("it is bound to a session, and sessions are not imported"));
    } else if (migration_text(body, "Token")[0] == '<') {
        bring_not(self, name, BYTES_LITERAL("its token is hidden"));
    } else {
        migration_batch_add(&self->batch, &ask);
    }
}

/* ---- importing an area ----------------------------------------------------------------------- */

/* Fetches `list` and sets `*ret_by` to a map from each item's field `by` to its field `field`.
 * `*ret_by` is NULL if ACLs are disabled. */
static enum err bring_look(struct bringing *self, const char *list, const char *by,
                           const char *field, json_t **ret_by)
{
    json_t *items = NULL;
    enum err err = migration_get(self->batch.side, list, &items, self->batch.note);
    *ret_by = items != NULL ? json_object() : NULL;
    JSON_IN_FOREACH (item, items) {
        /* skip queries that belong to a session */
        if (migration_text(item, "Session")[0] == '\0') {
            (void)json_object_set(*ret_by, migration_text(item, by), json_object_get(item, field));
        }
    }
    json_decref(items);
    return err;
}

/* Reads this cluster's ACL objects, the node's configuration and the caller's token. Returns
 * ERR_NOT_FOUND if ACLs are disabled, so that no ACL object can be imported. */
static enum err bring_look_at_access(struct bringing *self)
{
    const struct migration *wanted = self->move->wanted;
    struct migration_report *report = self->move->report;
    TRY(bring_look(self, "/v1/acl/tokens", "AccessorID", "AccessorID",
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
    TRY(bring_look(self, "/v1/acl/policies", "Name", "ID", &self->ids[MIGRATION_POLICY]));
    TRY(bring_look(self, "/v1/acl/roles", "Name", "ID", &self->ids[MIGRATION_ROLE]));
    TRY(bring_look(self, "/v1/acl/auth-methods", "Name", "Name", &self->ids[MIGRATION_METHOD]));
    TRY(bring_look(self, "/v1/acl/binding-rules", "ID", "ID", &self->ids[MIGRATION_BINDING]));
    TRY(migration_get(self->batch.side, "/v1/agent/self", &self->self, self->batch.note));
    return migration_get(self->batch.side, "/v1/acl/token/self", &self->caller, self->batch.note);
}

/* True if policies are being imported and a wanted policy gets this name in Flotilla. Roles keep
 * their names, because Consul allows no slash in a role's name. */
static bool bring_is_renamed(const struct bringing *self, const char *name)
{
    json_t *things = self->move->wanted->of[self->kind];
    bool found = false;
    for (void *at = json_object_iter(things);
         at != NULL && !found && self->kind == MIGRATION_POLICY;
         at = json_object_iter_next(things, at)) {
        json_t *called = migration_access_name(json_object_iter_key(at));
        found = bytes_eq_str(json_in_text(called), name);
        json_decref(called);
    }
    return found;
}

static enum err bring_kind(struct bringing *self, enum migration_kind kind, bool removes)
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
        if (removes ? other != NULL || bring_is_renamed(self, key) : json_equal(body, other)) {
            continue;
        }
        (kind == MIGRATION_KEY     ? bring_key
         : kind < MIGRATION_POLICY ? bring_registered
         : kind < MIGRATION_QUERY  ? bring_access
                                   : bring_query)(self, name, body);
    }
    enum err err = migration_batch_end(&self->batch);
    json_decref(these);
    return err;
}

/* Removes from `import->reported` the objects that no longer exist at the source. */
static void bring_forget_told(const struct migration_move *move, enum migration_kind kind)
{
    json_t *told = move->told->of[kind];
    for (void *at = json_object_iter(told), *next = NULL; at != NULL; at = next) {
        const char *key = json_object_iter_key(at);
        size_t len = json_object_iter_key_len(at);
        next = json_object_iter_next(told, at);
        if (json_object_getn(move->wanted->of[kind], key, len) == NULL) {
            (void)json_object_deln(told, key, len);
        }
    }
}

enum err migration_bring(const struct http_call *side, enum migration_area area,
                         const struct migration_move *move, struct err_note *note)
{
    struct bringing *self = mem_alloc(sizeof(*self));
    self->batch.side = side;
    self->batch.on_answer = bring_on_answer;
    self->batch.note = note;
    self->move = move;
    enum err err = area == MIGRATION_CATALOG
                       ? bring_look(self, "/v1/agent/members", "Name", "Name", &self->members)
                   : area == MIGRATION_ACCESS ? bring_look_at_access(self)
                   : area == MIGRATION_QUERIES
                       ? bring_look(self, "/v1/query", "Name", "ID", &self->ids[MIGRATION_QUERY])
                       : ERR_OK;
    for (size_t kind = MIGRATION_FIRST[area]; kind < MIGRATION_FIRST[area + 1] && err == ERR_OK;
         kind++) {
        bring_forget_told(move, (enum migration_kind)kind);
        err = bring_kind(self, (enum migration_kind)kind, false);
    }
    for (size_t kind = MIGRATION_FIRST[area + 1];
         kind > MIGRATION_FIRST[area] && err == ERR_OK && !move->is_partial; kind--) {
        err = bring_kind(self, (enum migration_kind)(kind - 1), true);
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
