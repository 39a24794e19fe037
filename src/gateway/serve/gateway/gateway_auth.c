/* Connects authentication policies to the node: opens their secrets and those of routes for a
 * new traffic table, and describes them for `route explain`. */
#include "gateway/gateway_mount.h"
#include "log/log.h"
#include "traffic/traffic_guard.h"
#include "json/json_out.h"

#include <openssl/crypto.h>

struct secret_reader {
    struct secret_source_read read;
    struct buf value;
};

static void wipe_secret_value(struct secret_reader *opener)
{
    if (opener->value.len > 0) {
        OPENSSL_cleanse(opener->value.data, opener->value.len);
    }
    buf_clear(&opener->value);
}

static struct bytes decrypt_policy_secret(void *context, const struct auth_policy *policy,
                                          struct bytes reference)
{
    struct secret_reader *opener = context;
    struct err_note note = {""};
    wipe_secret_value(opener);
    if (secret_source_open(&opener->read, reference, &opener->value, &note) != ERR_OK) {
        log_event(LOG_AUTH_UNAVAILABLE, "policy=%.*s error=%s", BYTES_PRINT(policy->name),
                  note.text);
        wipe_secret_value(opener);
    }
    return buf_bytes(&opener->value);
}

void gateway_auth_open(struct traffic_table *table, const struct secret_source *source,
                       struct table_txn *txn)
{
    struct secret_reader opener = {.read = {source, txn}};
    buf_init(&opener.value, SECRET_SOURCE_VALUE_MAX);
    traffic_table_open_secrets(table, decrypt_policy_secret, &opener);
    wipe_secret_value(&opener);
    buf_done(&opener.value);
    traffic_table_expand_secrets(table, secret_source_open, &opener.read);
    for (uint32_t i = 0; i < traffic_table_rules(table); i++) {
        const struct traffic_rule *rule = traffic_table_rule(table, i);
        if (rule->secret_fault != NULL) {
            log_event(LOG_AUTH_UNAVAILABLE, "route=%.*s error=%s", BYTES_PRINT(rule->route.id),
                      rule->secret_fault);
        }
    }
}

static void write_networks_json(struct json_out *out, const char *key,
                                const struct shape_list *networks)
{
    if (networks->count > 0) {
        json_out_key(out, key);
        json_out_array(out);
        for (uint32_t i = 0; i < networks->count; i++) {
            json_out_bytes(out, networks->at[i].name);
        }
        json_out_array_end(out);
    }
}

bool gateway_auth_explain(struct json_out *out, const struct traffic_rule *rule, uint32_t kinds)
{
    const struct auth_policy *policy = rule->auth;
    const struct shape_list none = {NULL, 0};
    const bool allows = (kinds & ROUTE_GUARD_ALLOW) != 0;
    const bool denies = (kinds & ROUTE_GUARD_DENY) != 0;
    write_networks_json(out, "allow", allows ? &rule->route.allow : &none);
    write_networks_json(out, "deny", denies ? &rule->route.deny : &none);
    if (rule->route.auth.len == 0) {
        return true;
    }
    if ((kinds & TRAFFIC_GUARD_CREDENTIALS) == 0) {
        if (policy != NULL) {
            json_out_field_object(out, "policy_lists");
            write_networks_json(out, "allow",
                                allows && policy->satisfy == AUTH_SATISFY_ALL ? &policy->allow
                                                                              : &none);
            write_networks_json(out, "deny", denies ? &policy->deny : &none);
            json_out_object_end(out);
        }
        return true;
    }
    json_out_key(out, "auth");
    json_out_object(out);
    json_out_field_bytes(out, "policy", rule->route.auth);
    json_out_field_str(out, "kind", policy != NULL ? auth_kind_name(policy->kind) : "undefined");
    if (policy != NULL) {
        write_networks_json(out, "allow",
                            allows || policy->satisfy == AUTH_SATISFY_ANY ? &policy->allow : &none);
        write_networks_json(out, "deny", denies ? &policy->deny : &none);
        if (policy->satisfy == AUTH_SATISFY_ANY) {
            json_out_field_str(out, "satisfy", "any");
        }
    }
    json_out_object_end(out);
    return policy != NULL && !auth_policy_secret_missing(policy);
}
