/* Checks whether the token that reads Consul for a migration can see all data.
 *
 * Before 1.11, and for the anonymous token, Consul does not report that it has filtered a list. So
 * the token's own policies are read. They hide nothing of a resource if no rule denies access, and
 * either a rule for the empty prefix or the default policy allows the remaining names. */
#include "access/access_rules.h"
#include "consul_migration/consul_migration_priv.h"
#include "json_in/json_member.h"

#include <stdio.h>

enum {
    RULES_ARENA_CHUNK = 4096,
    RULES_ARENA_MAX = 4 * 1024 * 1024,
    RULE_TEXT_MAX = 96
};

struct token_permissions {
    struct {
        bool has_rule;
        bool reads_all;
        char denied[RULE_TEXT_MAX]; /* text of one deny rule; "" if there is no deny rule */
    } of[ACCESS_RESOURCES];

    bool writes_acl;
    struct err_note unreadable; /* why some rules are unknown */
};

static enum err permissions_add_rule(void *context, const struct access_rule *rule)
{
    struct token_permissions *self = context;
    self->of[rule->resource].has_rule = true;
    if (rule->level == ACCESS_DENY) {
        (void)snprintf(self->of[rule->resource].denied, RULE_TEXT_MAX, "%s%s \"%.*s\"",
                       access_resource_name(rule->resource), rule->is_prefix ? "_prefix" : "",
                       BYTES_PRINT(rule->name));
    } else if (rule->is_prefix && rule->name.len == 0) {
        self->of[rule->resource].reads_all = true;
    } else if (rule->resource == ACCESS_ACL && rule->level == ACCESS_WRITE) {
        self->writes_acl = true;
    }
    return ERR_OK;
}

/* Adds the rules of `holder`, which is a policy or a legacy token. */
static void permissions_add_policy_rules(struct token_permissions *self, const json_t *holder)
{
    struct arena arena;
    struct err_note why = {{0}};
    if (json_member_is_true(holder, "Idle")) {
        return;
    }
    if (migration_is_builtin(MIGRATION_POLICY, holder)) {
        self->writes_acl = true;
        for (size_t i = 0; i < ACCESS_RESOURCES; i++) {
            self->of[i].has_rule = self->of[i].reads_all = true;
        }
        return;
    }
    arena_init(&arena, RULES_ARENA_CHUNK, RULES_ARENA_MAX);
    enum err err = access_rules_parse(json_member_text(holder, "Rules"), &arena,
                                      permissions_add_rule, self, &why);
    arena_done(&arena);
    if (err != ERR_OK && err != ERR_UNSUPPORTED) {
        migration_set_incomplete_reason(&self->unreadable, "%.40s: %.80s",
                                        json_member_str(holder, "Name"), why.text);
    }
}

/* Fetches the policies or roles that `links` refers to, and appends them to `objects`. */
static enum err fetch_linked_objects(const struct http_call *api, const char *path,
                                     const json_t *links, json_t *objects, struct err_note *note)
{
    struct migration_get_batch *batch = migration_get_batch_new(api, note);
    json_t *answers = NULL;
    for (size_t i = 0; i < json_array_size(links); i++) {
        json_t *link = json_array_get(links, i);
        if (migration_is_builtin(MIGRATION_POLICY, link)) {
            (void)json_array_append(objects, link);
        } else {
            migration_get_batch_add(batch, path, json_member_text(link, "ID"), NULL);
        }
    }
    enum err err = migration_get_batch_send_and_free(batch, &answers);
    (void)json_array_extend(objects, answers);
    json_decref(answers);
    return err;
}

static enum err token_read_permissions(const struct http_call *api, const json_t *token,
                                       struct token_permissions *permissions, struct err_note *note)
{
    json_t *roles = json_array();
    json_t *policies = json_array();
    enum err err = fetch_linked_objects(api, "/v1/acl/policy/", json_object_get(token, "Policies"),
                                        policies, note);
    if (err == ERR_OK) {
        err = fetch_linked_objects(api, "/v1/acl/role/", json_object_get(token, "Roles"), roles,
                                   note);
    }
    for (size_t i = 0; i < json_array_size(roles) && err == ERR_OK; i++) {
        err = fetch_linked_objects(api, "/v1/acl/policy/",
                                   json_object_get(json_array_get(roles, i), "Policies"), policies,
                                   note);
    }
    if (err == ERR_OK) {
        err = migration_mark_other_dc_policies(api, policies, note);
    }
    permissions_add_policy_rules(permissions, token);
    for (size_t i = 0; i < json_array_size(policies); i++) {
        permissions_add_policy_rules(permissions, json_array_get(policies, i));
    }
    json_decref(policies);
    json_decref(roles);
    return err;
}

/* Finds out whether the default ACL policy is "allow", by sending the servers a request that only
 * the default policy can permit. The agent's own setting is not used, because it may differ from
 * that of the servers, which filter the lists. */
static enum err token_default_allows(const struct http_call *api,
                                     const struct token_permissions *permissions, bool *ret_allows,
                                     struct err_note *note)
{
    json_t *raft = NULL;
    enum err err =
        permissions->of[ACCESS_OPERATOR].has_rule
            ? ERR_DENIED
            : migration_http_get_json(api, "/v1/operator/raft/configuration", &raft, note);
    *ret_allows = json_object_get(raft, "Servers") != NULL;
    json_decref(raft);
    return err == ERR_DENIED ? ERR_OK : err;
}

static enum err token_check_can_read_all(struct migration_source *source,
                                         const struct token_permissions *permissions,
                                         enum access_resource resource, struct err_note *note)
{
    bool allows = permissions->of[resource].reads_all;
    enum err err = allows ? ERR_OK : token_default_allows(&source->api, permissions, &allows, note);
    if (permissions->unreadable.text[0] != '\0') {
        migration_set_incomplete_reason(
            &source->gap,
            "cannot tell what CONSUL_HTTP_TOKEN may read (policy %s); use a token "
            "with the policy global-management",
            permissions->unreadable.text);
    } else if (permissions->of[resource].denied[0] != '\0') {
        migration_set_incomplete_reason(
            &source->gap,
            "a policy of CONSUL_HTTP_TOKEN denies %s; use a token that can read "
            "everything",
            permissions->of[resource].denied);
    } else if (!allows) {
        migration_set_incomplete_reason(
            &source->gap,
            "CONSUL_HTTP_TOKEN lacks the rule %s_prefix \"\" { policy = \"read\" }; "
            "add it, or use a token that can read everything",
            access_resource_name(resource));
    }
    return err;
}

/* Fetches the token that the import uses. Sets `*ret_token` to NULL if ACLs are disabled. */
static enum err token_read_self(const struct http_call *api, json_t **ret_token,
                                struct err_note *note)
{
    enum err err = migration_http_get_json(api, "/v1/acl/token/self", ret_token, note);
    return err == ERR_DENIED && api->field_count == 0
               ? migration_http_get_json(api, "/v1/acl/token/" MIGRATION_ANONYMOUS_ID, ret_token,
                                         note)
               : err;
}

enum err migration_check_token(struct migration_source *source, enum migration_data_category area,
                               struct err_note *note)
{
    struct token_permissions permissions = {.writes_acl = false};
    json_t *token = NULL;
    /* The ACL area needs no check, because Consul either returns ACL lists in full or rejects the
     * request. */
    enum err err = area == MIGRATION_ACCESS ? ERR_OK : token_read_self(&source->api, &token, note);
    if (err != ERR_OK || json_object_size(token) == 0) {
        json_decref(token);
        return err;
    }
    err = token_read_permissions(&source->api, token, &permissions, note);
    json_decref(token);
    TRY(err);
    if (area == MIGRATION_KEYS) {
        return token_check_can_read_all(source, &permissions, ACCESS_KEY, note);
    }
    if (area == MIGRATION_CATALOG) {
        TRY(token_check_can_read_all(source, &permissions, ACCESS_NODE, note));
        return token_check_can_read_all(source, &permissions, ACCESS_SERVICE, note);
    }
    /* A token with acl = "write" sees all prepared queries. */
    return permissions.writes_acl
               ? ERR_OK
               : token_check_can_read_all(source, &permissions, ACCESS_QUERY, note);
}
