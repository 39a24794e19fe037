/* Writes ACL objects as Consul's JSON, and has the helpers that all /v1/acl handlers share.
 *
 * Source: Consul's HTTP API, "ACLs". A token's secret can be returned only to the caller that
 * creates the token or presents the secret. */
#include "consul_acl/consul_acl.h"

#include "access/access_read_only.h"
#include "access/access_template.h"
#include "access/access_token_info.h"
#include "clk/clk_now.h"
#include "map/map.h"
#include "text/text.h"
#include "token_use/token_use.h"

const char *consul_acl_kind_name(enum access_object_kind kind)
{
    return kind == ACCESS_TOKEN    ? "token"
           : kind == ACCESS_POLICY ? "policy"
           : kind == ACCESS_ROLE   ? "role"
           : kind == ACCESS_METHOD ? "auth_method"
                                   : "binding_rule";
}

bool consul_acl_is_off(const struct web_ask *request)
{
    if (web_asks(request)) {
        return false;
    }
    web_refuse_status(request->frontend, request->http, 401, "acl_disabled",
                      "ACL support disabled");
    return true;
}

/* ---- writing objects as JSON ----------------------------------------------------------------- */

static void write_id(struct json_out *out, const char *key, const struct access_id *id)
{
    char text[ACCESS_ID_TEXT];
    access_id_text(id, text);
    json_out_field_str(out, key, text);
}

/* Writes an array of {ID, Name} for the linked policies or roles that still exist. */
static void write_policy_or_role_links(struct json_out *out, struct table_txn *txn,
                                       struct bytes grants, enum access_object_kind kind)
{
    struct access_grant grant;
    struct access_object linked;
    struct access_id id;
    enum access_grant_kind wanted = kind == ACCESS_POLICY ? ACCESS_GRANT_POLICY : ACCESS_GRANT_ROLE;
    json_out_array(out);
    while (access_grant_next(&grants, &grant)) {
        if (grant.kind != wanted) {
            continue;
        }
        memcpy(id.bytes, grant.text.data, sizeof(id.bytes));
        if (access_get_or_builtin(txn, kind, &id, &linked) == ERR_OK) {
            json_out_object(out);
            write_id(out, "ID", &id);
            json_out_field_bytes(out, "Name", linked.name);
            json_out_object_end(out);
        }
    }
    json_out_array_end(out);
}

/* Writes the data center restrictions at the start of `grants`. Omits the field if there are
 * none. */
static void write_datacenters(struct json_out *out, struct bytes grants, bool is_one)
{
    struct bytes place;
    if (!access_next_datacenter_restriction(&grants, &place)) {
        return;
    }
    if (is_one) {
        json_out_field_bytes(out, "Datacenter", place);
        return;
    }
    json_out_field_array(out, "Datacenters");
    do {
        json_out_bytes(out, place);
    } while (access_next_datacenter_restriction(&grants, &place));
    json_out_array_end(out);
}

static void write_service_or_node_identities(struct json_out *out, struct bytes grants,
                                             enum access_grant_kind kind)
{
    struct access_grant grant;
    json_out_array(out);
    while (access_grant_next(&grants, &grant)) {
        if (grant.kind == kind) {
            json_out_object(out);
            json_out_field_bytes(out, kind == ACCESS_GRANT_SERVICE ? "ServiceName" : "NodeName",
                                 grant.text);
            write_datacenters(out, grants, kind == ACCESS_GRANT_NODE);
            json_out_object_end(out);
        }
    }
    json_out_array_end(out);
}

/* Writes "TemplatedPolicies". Omits the field if there are none, because older clients do not know
 * it. */
static void write_templated_policies(struct json_out *out, struct bytes grants)
{
    struct access_grant grant;
    struct bytes name;
    bool any = false;
    while (access_grant_next(&grants, &grant)) {
        enum access_template template = access_template_from_grant(&grant, &name);
        if (grant.kind != ACCESS_GRANT_TEMPLATE || template == ACCESS_TEMPLATE_NONE) {
            continue;
        }
        if (!any) {
            json_out_field_array(out, "TemplatedPolicies");
        }
        any = true;
        json_out_object(out);
        json_out_field_str(out, "TemplateName", access_template_info(template)->name);
        write_datacenters(out, grants, false);
        if (name.len > 0) {
            json_out_field_object(out, "TemplateVariables");
            json_out_field_bytes(out, "name", name);
            json_out_object_end(out);
        }
        json_out_object_end(out);
    }
    if (any) {
        json_out_array_end(out);
    }
}

static void write_roles_policies_identities(struct json_out *out, struct table_txn *txn,
                                            const struct access_object *object)
{
    json_out_key(out, "Policies");
    write_policy_or_role_links(out, txn, object->grants, ACCESS_POLICY);
    if (object->kind == ACCESS_TOKEN) {
        json_out_key(out, "Roles");
        write_policy_or_role_links(out, txn, object->grants, ACCESS_ROLE);
    }
    json_out_key(out, "ServiceIdentities");
    write_service_or_node_identities(out, object->grants, ACCESS_GRANT_SERVICE);
    json_out_key(out, "NodeIdentities");
    write_service_or_node_identities(out, object->grants, ACCESS_GRANT_NODE);
    write_templated_policies(out, object->grants);
}

static void write_time(struct json_out *out, const char *key, clk_ms time_ms)
{
    char text[25];
    text_utc(time_ms, text);
    json_out_field_str(out, key, text);
}

/* Writes "Hash", computed from the object's content but never from a secret. Clients compare this
 * field, and strictly typed clients require it. */
static void write_acl_hash(struct json_out *out, const struct access_object *object)
{
    const struct bytes parts[] = {object->name, object->description, object->rules, object->grants};
    uint64_t hash = 0;
    uint8_t raw[sizeof(hash)];
    for (size_t i = 0; i < COUNT_OF(parts); i++) {
        hash = hash_bytes((struct hash_seed){hash, i}, parts[i]);
    }
    put_u64_be(raw, hash);
    json_out_field_base64(out, "Hash", bytes_of(raw, sizeof(raw)));
}

void consul_acl_write_fields(struct json_out *out, struct table_txn *txn,
                             const struct access_object *object, struct bytes secret,
                             enum consul_acl_detail_level detail)
{
    bool is_token = object->kind == ACCESS_TOKEN;
    const struct access_token_info info =
        is_token ? access_token_info_of(object) : (struct access_token_info){.owner = {NULL, 0}};
    struct access_id spelled;
    if (object->kind == ACCESS_METHOD) {
        consul_method_write_json(out, object, detail);
    } else if (access_id_parse(info.spelled_id, &spelled) && access_id_eq(&spelled, &object->id)) {
        json_out_field_bytes(out, "AccessorID", info.spelled_id);
    } else {
        write_id(out, is_token ? "AccessorID" : "ID", &object->id);
    }
    if (is_token) {
        secret = access_id_eq(&object->id, &ACCESS_ANONYMOUS) ? BYTES_LITERAL("anonymous") : secret;
        json_out_field_bytes(out, "SecretID", secret.len > 0 ? secret : BYTES_LITERAL("<hidden>"));
    } else if (object->kind == ACCESS_BINDING) {
        consul_binding_rule_write_json(out, object);
    } else if (object->kind != ACCESS_METHOD) {
        json_out_field_bytes(out, "Name", object->name);
    }
    json_out_field_bytes(out, "Description", object->description);
    if (info.owner.len > 0) {
        json_out_field_bytes(out, "Owner", info.owner);
    }
    if (info.creator.len > 0) {
        json_out_field_bytes(out, "CreatedBy", info.creator);
    }
    if (is_token || object->kind == ACCESS_ROLE) {
        write_roles_policies_identities(out, txn, object);
    } else if (object->kind == ACCESS_POLICY && detail != CONSUL_ACL_BRIEF) {
        json_out_field_bytes(out, "Rules", object->rules);
    }
    if (object->kind == ACCESS_POLICY) {
        write_datacenters(out, object->grants, false);
    }
    if (is_token && object->name.len > 0) {
        json_out_field_bytes(out, "AuthMethod", object->name);
    }
    if (is_token) {
        json_out_field_bool(out, "Local", object->local);
        write_time(out, "CreateTime", clk_meta_date(object->created_ms));
        if (object->expires_ms > 0) {
            write_time(out, "ExpirationTime",
                       clk_shift(object->expires_ms, clk_cluster_offset_ms()));
        }
    }
    if (object->kind != ACCESS_METHOD && object->kind != ACCESS_BINDING) {
        write_acl_hash(out, object);
    }
    json_out_field_u64(out, "CreateIndex", object->create_index);
    json_out_field_u64(out, "ModifyIndex", object->modify_index);
}

void consul_acl_write_last_use(const struct web_ask *request, struct json_out *out,
                               const struct access_object *object)
{
    struct token_use use;
    if (object->kind == ACCESS_TOKEN && web_flag(request, "usage") &&
        token_use_get(&object->id, &use)) {
        write_time(out, "LastUsedTime", clk_shift(use.time_ms, clk_cluster_offset_ms()));
        json_out_field_str(out, "LastUsedFrom", use.address);
    }
}

void consul_acl_write_json(struct json_out *out, struct table_txn *txn,
                           const struct access_object *object, struct bytes secret,
                           enum consul_acl_detail_level detail)
{
    json_out_object(out);
    consul_acl_write_fields(out, txn, object, secret, detail);
    json_out_object_end(out);
}
