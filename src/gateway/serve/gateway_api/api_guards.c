/* Reports the risks of a gateway file: open routes into the protected paths of a service, and
 * routes whose authentication policy is not defined. */
#include "gateway_api/gateway_api.h"
#include "traffic/traffic_guard.h"
#include "json/json_out.h"

static void write_warning(const struct traffic_guard_index *guards, const struct traffic_rule *rule,
                          struct json_out *out)
{
    struct traffic_exposure exposure;
    if (rule->route.auth.len > 0 && rule->auth == NULL) {
        json_out_object(out);
        json_out_field_bytes(out, "route", rule->route.id);
        json_out_field_bytes(out, "undefined_policy", rule->route.auth);
        json_out_object_end(out);
    } else if (traffic_guards_find_exposure(guards, rule, &exposure)) {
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
    TRY(traffic_table_of_plan(plan, txn, &table));
    const struct traffic_guard_index *guards = traffic_table_guards(table);
    json_out_key(out, "auth_warnings");
    json_out_array(out);
    for (uint32_t i = 0; guards != NULL && i < traffic_table_rules(table); i++) {
        write_warning(guards, traffic_table_rule(table, i), out);
    }
    json_out_array_end(out);
    traffic_table_free(table);
    return ERR_OK;
}
