/* Reports the risks of a gateway configuration: open routes into the protected paths of a service,
 * guards that lift or contradict each other, routes whose policy is not defined, and conditions on
 * headers that clients cannot set. */
#include "gateway_api/gateway_api.h"
#include "tls/tls_peer.h"
#include "traffic/traffic_guard.h"
#include "json/json_out.h"

/* A service file has no key `public`. A public route in the gateway file that takes the service's
 * requests says the same. */
static bool is_replaced_by_public_route(const struct traffic_table *table,
                                        const struct traffic_rule *rule)
{
    bool is_replaced = traffic_is_fleets(TABLE_ROUTES, rule->route.id);
    for (uint32_t i = 0; is_replaced && i < rule->route.match.count; i++) {
        const struct route_place *place = &rule->places[i];
        const struct bytes pattern = rule->route.match.at[i].name;
        const struct traffic_ask request = {.host = place->host,
                                            .path = bytes_from(pattern, place->host.len)};
        struct traffic_match winner;
        is_replaced = traffic_table_match(table, &request, &winner) && winner.rule->route.is_public;
    }
    return is_replaced;
}

static void write_auth_warning(const struct traffic_table *table, const struct traffic_rule *rule,
                               struct json_out *out)
{
    struct traffic_open_route_under_guard exposure;
    if (rule->route.auth.len > 0 && rule->auth == NULL) {
        json_out_object(out);
        json_out_field_bytes(out, "route", rule->route.id);
        json_out_field_bytes(out, "undefined_policy", rule->route.auth);
        json_out_object_end(out);
    } else if (traffic_guards_find_exposed_by_route(traffic_table_guards(table), rule, &exposure) &&
               !is_replaced_by_public_route(table, rule)) {
        json_out_object(out);
        json_out_field_bytes(out, "route", rule->route.id);
        json_out_field_bytes(out, "service", exposure.service->name);
        json_out_field_bytes(out, "guarded_by", exposure.guard->route.id);
        json_out_object_end(out);
    }
}

static void write_header_warnings(const struct auth_set *set, const struct route *route,
                                  struct json_out *out)
{
    for (uint32_t i = 0; i < route->headers.count; i++) {
        const struct bytes name = route->headers.at[i].name;
        const bool is_identity = auth_set_has_identity(set, name);
        if (is_identity || (auth_header_is_forwarding(name) &&
                            !bytes_eq_nocase(name, BYTES_LITERAL("X-Forwarded-Proto")))) {
            json_out_object(out);
            json_out_field_bytes(out, "route", route->id);
            json_out_field_bytes(out, is_identity ? "identity_header" : "proxy_header", name);
            json_out_object_end(out);
        }
    }
}

static void write_guard_warnings(const struct traffic_table *table, struct json_out *out)
{
    json_out_key(out, "guard_warnings");
    json_out_array(out);
    for (uint32_t i = 0; i < traffic_table_rules(table); i++) {
        const struct traffic_rule *rule = traffic_table_rule(table, i);
        struct traffic_guard_mismatch mismatch;
        char kinds[TRAFFIC_GUARD_KINDS_TEXT_MAX];
        if (traffic_guards_find_mismatch(table, rule, &mismatch)) {
            json_out_object(out);
            json_out_field_bytes(out, "route", rule->route.id);
            json_out_field_bytes(out, "guarded_by", mismatch.guard->route.id);
            json_out_field_str(out, mismatch.is_conflict ? "conflicts" : "lifts",
                               traffic_guard_kinds_text(mismatch.kinds, kinds));
            json_out_object_end(out);
        }
    }
    json_out_array_end(out);
}

static bool is_malformed_ca_pem(struct bytes pem)
{
    struct tls_ca_list *authorities = pem.len > 0 ? tls_ca_list_parse(pem) : NULL;
    const bool has_failed = pem.len > 0 && authorities == NULL;
    tls_ca_list_free(authorities);
    return has_failed;
}

/* The schema checks only the PEM framing, because its layer cannot call OpenSSL. */
static enum err validate_auth_policy_ca_pems(const struct auth_set *set, struct err_note *note)
{
    for (uint32_t i = 0; i < set->count; i++) {
        const struct auth_policy *policy = &set->policies[i];
        const struct auth_jwt *jwt = &policy->jwt;
        bool has_fault = is_malformed_ca_pem(policy->certificate.authorities) ||
                         is_malformed_ca_pem(jwt->authorities);
        for (uint32_t k = 0; k < jwt->accepted_count && !has_fault; k++) {
            const struct bytes pem = jwt->accepted[k].authorities;
            has_fault = pem.data != jwt->authorities.data && is_malformed_ca_pem(pem);
        }
        if (has_fault) {
            return err_note_set(note, ERR_BAD_INPUT,
                                "authentication policy \"%.*s\": a certificate in \"ca_pem\" is "
                                "malformed or truncated; copy it again, below \"ca_pem: |\"",
                                BYTES_PRINT(policy->name));
        }
    }
    return ERR_OK;
}

enum err api_gateway_guards(const struct traffic_plan *plan, struct table_txn *txn,
                            struct json_out *out, struct err_note *note)
{
    struct traffic_table *table = NULL;
    const enum err err =
        plan != NULL ? traffic_table_of_plan(plan, txn, &table) : traffic_table_build(txn, &table);
    if (err != ERR_OK) {
        return err;
    }
    json_out_key(out, "auth_warnings");
    json_out_array(out);
    for (uint32_t i = 0; traffic_table_guards(table) != NULL && i < traffic_table_rules(table);
         i++) {
        write_auth_warning(table, traffic_table_rule(table, i), out);
    }
    const struct auth_set *set = traffic_table_auth(table);
    for (uint32_t i = 0; i < traffic_table_rules(table); i++) {
        write_header_warnings(set, &traffic_table_rule(table, i)->route, out);
    }
    json_out_array_end(out);
    write_guard_warnings(table, out);
    const enum err result = plan != NULL ? validate_auth_policy_ca_pems(set, note) : ERR_OK;
    traffic_table_free(table);
    return result;
}
