/* Reports the risks of a gateway configuration: open routes into the protected paths of a service,
 * and routes whose authentication policy is not defined. */
#include "gateway_api/gateway_api.h"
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

static void write_warning(const struct traffic_table *table, const struct traffic_rule *rule,
                          struct json_out *out)
{
    struct traffic_exposure exposure;
    if (rule->route.auth.len > 0 && rule->auth == NULL) {
        json_out_object(out);
        json_out_field_bytes(out, "route", rule->route.id);
        json_out_field_bytes(out, "undefined_policy", rule->route.auth);
        json_out_object_end(out);
    } else if (traffic_guards_find_exposure(traffic_table_guards(table), rule, &exposure) &&
               !is_replaced_by_public_route(table, rule)) {
        json_out_object(out);
        json_out_field_bytes(out, "route", rule->route.id);
        json_out_field_bytes(out, "service", exposure.service->name);
        json_out_field_bytes(out, "guarded_by", exposure.guard->route.id);
        json_out_object_end(out);
    }
}

enum err api_gateway_guards(const struct traffic_plan *plan, struct table_txn *txn,
                            struct json_out *out)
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
        write_warning(table, traffic_table_rule(table, i), out);
    }
    json_out_array_end(out);
    traffic_table_free(table);
    return ERR_OK;
}
