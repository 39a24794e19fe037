/* Writes the response to GET /v1/acl/token/ID?expanded, which has the token's policies and roles in
 * full.
 *
 * Source: Consul's HTTP API, "Read a Token". */
#include "access/access_read_only.h"
#include "access/access_table.h"
#include "consul_acl/consul_acl.h"

/* Takes grants from the list until one links to an existing policy or role of this kind. */
static bool next_linked_object(struct table_txn *txn, struct bytes *grants,
                               enum access_object_kind kind, struct access_object *ret_linked)
{
    struct access_grant grant;
    struct access_id id;
    while (access_grant_next(grants, &grant)) {
        if (grant.kind == (kind == ACCESS_POLICY ? ACCESS_GRANT_POLICY : ACCESS_GRANT_ROLE)) {
            memcpy(id.bytes, grant.text.data, sizeof(id.bytes));
            if (access_get_or_builtin(txn, kind, &id, ret_linked) == ERR_OK) {
                return true;
            }
        }
    }
    return false;
}

/* Writes the linked objects of this kind whose names are not yet keys of `written`. */
static void write_linked_objects(struct consul_view *view, struct bytes grants,
                                 enum access_object_kind kind, json_t *written)
{
    struct access_object linked;
    while (view->out->err == ERR_OK && next_linked_object(view->txn, &grants, kind, &linked)) {
        const size_t before = json_object_size(written);
        (void)json_object_setn_new(written, (const char *)linked.name.data, linked.name.len,
                                   json_true());
        if (json_object_size(written) > before) {
            consul_acl_write_json(view->out, view->txn, &linked, BYTES_LITERAL(""),
                                  CONSUL_ACL_WHOLE);
        }
    }
}

void consul_acl_write_expanded_token(const struct consul_read *read, struct consul_view *view,
                                     const struct access_object *token)
{
    struct json_out *out = view->out;
    const struct access_holder *caller = web_caller(read->ask.http);
    struct access_object role;
    json_t *written = json_object();
    json_out_object(out);
    consul_acl_write_fields(out, view->txn, token, read->secret, CONSUL_ACL_WHOLE);
    consul_acl_write_last_use(&read->ask, out, token);
    json_out_field_array(out, "ExpandedPolicies");
    write_linked_objects(view, token->grants, ACCESS_POLICY, written);
    for (struct bytes left = token->grants;
         next_linked_object(view->txn, &left, ACCESS_ROLE, &role);) {
        write_linked_objects(view, role.grants, ACCESS_POLICY, written);
    }
    json_out_array_end(out);
    (void)json_object_clear(written);
    json_out_field_array(out, "ExpandedRoles");
    write_linked_objects(view, token->grants, ACCESS_ROLE, written);
    json_out_array_end(out);
    json_out_field_str(out, "AgentACLDefaultPolicy",
                       caller != NULL && access_allows_rest(caller) ? "allow" : "deny");
    json_out_field_str(out, "AgentACLDownPolicy", "extend-cache");
    json_out_field_str(out, "ResolvedByAgent", view->cfg->name);
    json_out_object_end(out);
    json_decref(written);
}
