/* Reports the state of the alerting rules to the API. See alert_rules.h. */
#include "alert_rules/alert_rules_priv.h"
#include "change_notify/change_notify.h"

struct guard *guard_named(struct alert_rules *rules, const char *name)
{
    LIST_FOREACH_ENTRY (struct guard, guard, &rules->guards, link) {
        if (strcmp(guard->rule.name, name) == 0) {
            return guard;
        }
    }
    return NULL;
}

void alert_rules_unlock_and_tell(struct alert_rules *rules)
{
    mutex_unlock(&rules->lock);
    change_notify_tell(rules->controller.node, TOPIC_RULES);
}

static const char *guard_state(const struct guard *guard, const struct rule *rule)
{
    bool is_pending = false;
    for (size_t i = 0; i < guard->alerts.count; i++) {
        is_pending = is_pending || guard->alerts.at[i].found_ms != 0;
    }
    if (rule->is_inactive) {
        return rule->is_disabled ? "disabled" : "inactive";
    }
    return alerts_firing(&guard->alerts) > 0 ? "firing"
           : guard->has_failed               ? "failing"
           : is_pending                      ? "pending"
           : guard->has_looked               ? "ok"
                                             : "unknown";
}

static void write_guard_delivery(const struct alert_delivery *delivery, struct json_out *out)
{
    json_out_field_object(out, "delivery");
    json_out_field_u64(out, "failures", delivery->failures);
    if (delivery->retry_ms != 0) {
        alerts_write_time(out, "next_attempt", delivery->retry_ms);
    }
    if (delivery->accepted_ms != 0) {
        alerts_write_time(out, "last_success", delivery->accepted_ms);
    }
    json_out_object_end(out);
}

void alert_rules_write_state(struct alert_rules *rules, const struct rule *rule,
                             struct json_out *out)
{
    static const struct guard unknown;
    mutex_lock(&rules->lock);
    const struct guard *guard = guard_named(rules, rule->name);
    guard = guard != NULL ? guard : &unknown;
    json_out_field_str(out, "state", guard_state(guard, rule));
    json_out_key(out, "alerts");
    alerts_write(&guard->alerts, out);
    write_guard_delivery(&guard->delivery, out);
    json_out_field_str(out, "problem",
                       guard->delivery.problem.text[0] != '\0' ? guard->delivery.problem.text
                                                               : guard->of_look.text);
    mutex_unlock(&rules->lock);
}

void alert_rules_write_unwell(struct alert_rules *rules, struct json_out *out)
{
    json_out_array(out);
    mutex_lock(&rules->lock);
    LIST_FOREACH_ENTRY (const struct guard, guard, &rules->guards, link) {
        const size_t firing = alerts_firing(&guard->alerts);
        const bool is_failing = guard->has_failed || guard->delivery.problem.text[0] != '\0';
        if ((firing > 0 || (is_failing && !guard->rule.is_builtin)) && !guard->is_removed) {
            json_out_object(out);
            json_out_field_str(out, "name", guard->rule.name);
            json_out_field_u64(out, "firing", firing + (firing > 0 ? guard->alerts.more : 0));
            json_out_field_bool(out, "failing", is_failing);
            json_out_field_bool(out, "builtin", guard->rule.is_builtin);
            json_out_object_end(out);
        }
    }
    mutex_unlock(&rules->lock);
    json_out_array_end(out);
}

raft_node_id alert_rules_sender(struct alert_rules *rules)
{
    mutex_lock(&rules->lock);
    const raft_node_id sender = rules->sender;
    mutex_unlock(&rules->lock);
    return sender;
}
