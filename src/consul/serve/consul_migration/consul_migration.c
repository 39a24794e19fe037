/* Holds the objects of a Consul migration, and adapts ACL objects for Flotilla. */
#include "consul_migration/consul_migration.h"

#include "access/access_rules.h"
#include "consul_migration/consul_migration_priv.h"
#include "json_in/json_member.h"
#include "text/text.h"

#include <stdarg.h>
#include <stdio.h>

enum {
    RULES_ARENA_CHUNK = 4096,
    RULES_ARENA_MAX = 4 * 1024 * 1024
};

/* The JSON fields that are migrated, for each object kind. */
/* clang-format off */
static const char *const MIGRATION_FIELDS[MIGRATION_KINDS] = {
    [MIGRATION_KEY]     = "Flags,Value",
    [MIGRATION_NODE]    = "ID,Node,Address,TaggedAddresses,NodeMeta",
    [MIGRATION_SERVICE] = "ID,Service,Kind,Tags,Address,Port,Meta,TaggedAddresses,Weights,"
                          "EnableTagOverride,Ports",
    [MIGRATION_CHECK]   = "CheckID,Name,Status,Notes,Output,ServiceID,Definition",
    [MIGRATION_POLICY]  = "ID,Name,Description,Rules,Datacenters,Idle",
    [MIGRATION_ROLE]    = "ID,Name,Description,Policies,ServiceIdentities,NodeIdentities,"
                          "TemplatedPolicies",
    [MIGRATION_METHOD]  = "Name,Type,DisplayName,Description,MaxTokenTTL,TokenLocality,Config,"
                          "NamespaceRules",
    [MIGRATION_BINDING] = "ID,Description,AuthMethod,Selector,BindType,BindName,BindVars",
    [MIGRATION_TOKEN]   = "AccessorID,SecretID,Description,Policies,Roles,ServiceIdentities,"
                          "NodeIdentities,TemplatedPolicies,Local,ExpirationTime,Rules,AuthMethod",
    [MIGRATION_QUERY]   = "Name,Session,Token,Template,Service,DNS",
};

/* clang-format on */

void migration_init(struct migration_object_set *migration)
{
    for (size_t i = 0; i < MIGRATION_KINDS; i++) {
        migration->of[i] = json_object();
        migration->merged[i] = 0;
    }
}

void migration_done(struct migration_object_set *migration)
{
    for (size_t i = 0; i < MIGRATION_KINDS; i++) {
        json_decref(migration->of[i]);
    }
}

size_t migration_count_objects(const struct migration_object_set *migration,
                               enum migration_data_category area)
{
    size_t count = 0;
    for (size_t i = MIGRATION_FIRST[area]; i < MIGRATION_FIRST[area + 1]; i++) {
        count += json_object_size(migration->of[i]);
    }
    return count;
}

const char *migration_kind_name(enum migration_object_kind kind)
{
    static const char *const KIND_NAMES[MIGRATION_KINDS] = {
        "key",  "node",        "service",      "check", "policy",
        "role", "auth method", "binding rule", "token", "query"};
    return KIND_NAMES[kind];
}

void migration_set_incomplete_reason(struct err_note *gap, const char *format, ...)
{
    if (gap->text[0] == '\0') {
        va_list values;
        va_start(values, format);
        (void)vsnprintf(gap->text, sizeof(gap->text), format, values);
        va_end(values);
    }
}

void migration_flag_duplicate_names(const struct migration_object_set *migration,
                                    enum migration_data_category area, struct err_note *gap)
{
    for (size_t kind = MIGRATION_FIRST[area]; kind < MIGRATION_FIRST[area + 1]; kind++) {
        size_t distinct = json_object_size(migration->of[kind]);
        if (migration->merged[kind] > 0) {
            migration_set_incomplete_reason(
                gap,
                "the source has %zu %s entries under only %zu different names; "
                "rename the duplicates there",
                distinct + migration->merged[kind],
                migration_kind_name((enum migration_object_kind)kind), distinct);
        }
    }
}

void migration_report_skipped_count(struct migration_report *report, const char *what, size_t count,
                                    const char *why)
{
    char number[TEXT_U64_MAX + 16];
    (void)snprintf(number, sizeof(number), "(%zu of them)", count);
    if (count > 0) {
        report->left_out(report, what, bytes_of_str(number), bytes_of_str(why));
    }
}

json_t *migration_copy_migrated_fields(enum migration_object_kind kind, const json_t *object)
{
    json_t *picked = json_object();
    struct bytes rest = bytes_of_str(MIGRATION_FIELDS[kind]);
    for (struct bytes name; text_next_item(&rest, &name);) {
        json_t *value = json_object_getn(object, (const char *)name.data, name.len);
        if (json_is_true(value) || json_integer_value(value) != 0 ||
            json_string_length(value) > 0 || json_array_size(value) > 0 ||
            json_object_size(value) > 0) {
            (void)json_object_setn(picked, (const char *)name.data, name.len, value);
        }
    }
    return picked;
}

bool migration_is_builtin(enum migration_object_kind kind, const json_t *object)
{
    return (kind == MIGRATION_SERVICE &&
            strcmp(json_member_str(object, "Service"), "consul") == 0) ||
           (kind == MIGRATION_POLICY &&
            strcmp(json_member_str(object, "ID"), MIGRATION_MANAGEMENT_ID) == 0);
}

void migration_add(struct migration_object_set *migration, enum migration_object_kind kind,
                   const json_t *object, const json_t *node)
{
    static const char *const NAMED_BY[MIGRATION_KINDS] = {
        "Key", "Node", "ID", "CheckID", "Name", "Name", "Name", "ID", "AccessorID", "ID"};
    json_t *name = json_incref(json_object_get(object, NAMED_BY[kind]));
    json_t *body = migration_copy_migrated_fields(kind, object);
    if (kind == MIGRATION_QUERY && json_object_get(body, "Session") == NULL) {
        json_decref(name); /* quote the name: the catch-all template's name is empty */
        name = json_sprintf("\"%s\"", json_member_str(object, "Name"));
    }
    if (kind == MIGRATION_NODE && json_object_size(json_object_get(object, "Meta")) > 0) {
        (void)json_object_set(body, "NodeMeta", json_object_get(object, "Meta"));
    } else if (kind == MIGRATION_SERVICE || kind == MIGRATION_CHECK) {
        const char *on = json_member_str(node, "Node");
        json_decref(name);
        name = json_sprintf("%s/%s", on, json_member_str(object, NAMED_BY[kind]));
        body = json_pack("{sssbso}", "Node", on, "SkipNodeUpdate", true,
                         kind == MIGRATION_SERVICE ? "Service" : "Check", body);
    }
    bool is_read_only = kind == MIGRATION_POLICY &&
                        strcmp(json_member_str(object, "ID"), MIGRATION_READ_ONLY_ID) == 0;
    if (!migration_is_builtin(kind, object) && !is_read_only && json_string_length(name) > 0) {
        size_t before = json_object_size(migration->of[kind]);
        (void)json_object_setn_nocheck(migration->of[kind], json_string_value(name),
                                       json_string_length(name), body);
        migration->merged[kind] += json_object_size(migration->of[kind]) == before;
    }
    json_decref(body);
    json_decref(name);
}

void migration_add_record(struct migration_object_set *migration,
                          const struct migration_snapshot_record *record)
{
    struct buf value;
    if (record->kind != MIGRATION_KEY) {
        migration_add(migration, record->kind, record->object, record->node);
        return;
    }
    buf_init(&value, 2 * record->of_key.value.len + 4);
    CHECK_OK(text_base64_encode(record->of_key.value, &value));
    json_t *key =
        json_pack("{sososo}", "Key",
                  json_stringn_nocheck(record->key.len > 0 ? (const char *)record->key.data : "",
                                       record->key.len),
                  "Flags", json_sprintf("%llu", (unsigned long long)record->of_key.flags), "Value",
                  json_stringn_nocheck(value.len > 0 ? (const char *)value.data : "", value.len));
    migration_add(migration, MIGRATION_KEY, key, NULL);
    json_decref(key);
    buf_done(&value);
}

/* ---- policies, roles and tokens -------------------------------------------------------------- */

/* Replaces slashes with dashes. Flotilla's names cannot contain a slash, but Consul's built-in
 * names do. */
json_t *migration_convert_acl_name(const char *name)
{
    char *plain = mem_strdup(name);
    for (char *slash = strchr(plain, '/'); slash != NULL; slash = strchr(slash, '/')) {
        *slash = '-';
    }
    json_t *string = json_string(plain);
    mem_free(plain);
    return string;
}

/* This check prevents an object that was restricted to other data centers from applying
 * everywhere. */
bool migration_applies_in_dc(const json_t *object, const char *datacenter)
{
    const json_t *list = json_object_get(object, "Datacenters");
    const char *one = json_member_str(object, "Datacenter");
    bool holds = json_array_size(list) == 0;
    for (size_t i = 0; i < json_array_size(list); i++) {
        holds = holds || bytes_eq_str(json_in_text(json_array_get(list, i)), datacenter);
    }
    return holds && (one[0] == '\0' || strcmp(one, datacenter) == 0);
}

void migration_mark_if_for_other_dc(json_t *policy, const char *datacenter)
{
    bool idle = datacenter[0] != '\0' && !migration_applies_in_dc(policy, datacenter);
    (void)json_object_set_new(policy, "Idle", json_boolean(idle));
}

/* Returns ERR_DENIED for any rule that grants less than write. Even "read" restricts, because it
 * takes precedence over a "write" with a shorter prefix and over default_policy. */
static enum err fail_if_rule_is_below_write(void *context, const struct access_rule *rule)
{
    (void)context;
    return rule->level == ACCESS_WRITE ? ERR_OK : ERR_DENIED;
}

bool migration_policy_has_nonwrite_rule(const json_t *policy)
{
    struct arena arena;
    struct err_note note = {{0}};
    if (json_member_is_true(policy, "Idle")) {
        return false;
    }
    arena_init(&arena, RULES_ARENA_CHUNK, RULES_ARENA_MAX);
    enum err err = access_rules_parse(json_member_text(policy, "Rules"), &arena,
                                      fail_if_rule_is_below_write, NULL, &note);
    arena_done(&arena);
    return err != ERR_OK;
}

json_t *migration_convert_acl_object(enum migration_object_kind kind, const json_t *body,
                                     const char *datacenter, const char **ret_why)
{
    json_t *made = json_deep_copy(body);
    (void)json_object_del(made, "Idle");
    if (kind == MIGRATION_POLICY || kind == MIGRATION_ROLE) {
        (void)json_object_set_new(made, "Name",
                                  migration_convert_acl_name(json_member_str(body, "Name")));
    }
    /* Do not migrate a policy that applied in the source data center but would not apply here: it
     * would no longer restrict its tokens. */
    bool is_idle = json_member_is_true(body, "Idle");
    *ret_why = !is_idle && !migration_applies_in_dc(body, datacenter)
                   ? "it applies only to other datacenters"
               : kind == MIGRATION_TOKEN && json_object_get(body, "Rules") != NULL
                   ? "it is a legacy token with embedded rules: attach policies to it instead"
                   : NULL;
    return made;
}
