/* Reports the state of the alerting rules to the API and to the list of problems. See
 * alert_rules.h. */
#include "alert_rules/alert_rules_priv.h"
#include "change_notify/change_notify.h"
#include "clk/clk_now.h"

struct rule_runtime *rule_runtime_find(struct alert_rules_controller *rules, const char *name)
{
    LIST_FOREACH_ENTRY (struct rule_runtime, runtime, &rules->runtimes, link) {
        if (strcmp(runtime->rule.name, name) == 0) {
            return runtime;
        }
    }
    return NULL;
}

void alert_rules_unlock_and_publish(struct alert_rules_controller *rules)
{
    mutex_unlock(&rules->lock);
    change_notify_publish(rules->controller.node, TOPIC_RULES);
}

static const char *rule_state_name(const struct rule_runtime *runtime, const struct rule *rule)
{
    bool is_pending = false;
    for (size_t i = 0; i < runtime->alerts.count; i++) {
        is_pending = is_pending || runtime->alerts.at[i].found_ms != 0;
    }
    if (rule->is_inactive) {
        return rule->is_disabled ? "disabled" : "inactive";
    }
    return alerts_count_firing(&runtime->alerts) > 0 ? "firing"
           : runtime->has_failed                     ? "failing"
           : is_pending                              ? "pending"
           : runtime->is_evaluated                   ? "ok"
                                                     : "unknown";
}

static void write_delivery_status(const struct rule_notification_state *delivery,
                                  struct json_out *out)
{
    json_out_field_object(out, "delivery");
    json_out_field_array(out, "receivers");
    for (struct bytes rest = buf_bytes(&delivery->receivers); rest.len > 0;) {
        const size_t len = bytes_find(rest, ',');
        json_out_bytes(out, bytes_of(rest.data, len));
        rest = bytes_from(rest, len + 1);
    }
    json_out_array_end(out);
    json_out_field_u64(out, "failures", delivery->failures);
    if (delivery->retry_ms != 0) {
        alerts_write_time(out, "next_attempt", delivery->retry_ms);
    }
    if (delivery->accepted_ms != 0) {
        alerts_write_time(out, "last_success", delivery->accepted_ms);
    }
    json_out_object_end(out);
}

void alert_rules_write_rule_state(struct alert_rules_controller *rules, const struct rule *rule,
                                  const struct alert_description_filter *filter,
                                  struct json_out *out)
{
    static const struct rule_runtime unknown;
    mutex_lock(&rules->lock);
    const struct rule_runtime *runtime = rule_runtime_find(rules, rule->name);
    runtime = runtime != NULL ? runtime : &unknown;
    json_out_field_str(out, "state", rule_state_name(runtime, rule));
    json_out_key(out, "alerts");
    alerts_write_json(&runtime->alerts, filter, out);
    write_delivery_status(&runtime->delivery, out);
    json_out_field_str(out, "problem",
                       runtime->delivery.problem.text[0] != '\0' ? runtime->delivery.problem.text
                                                                 : runtime->eval_problem.text);
    mutex_unlock(&rules->lock);
}

void alert_rules_write_unwell(struct alert_rules_controller *rules, struct json_out *out)
{
    json_out_array(out);
    mutex_lock(&rules->lock);
    LIST_FOREACH_ENTRY (const struct rule_runtime, runtime, &rules->runtimes, link) {
        const size_t firing = alerts_count_firing(&runtime->alerts);
        const bool is_failing = runtime->has_failed || runtime->delivery.problem.text[0] != '\0';
        if ((firing > 0 || (is_failing && !runtime->rule.is_builtin)) && !runtime->is_removed) {
            json_out_object(out);
            json_out_field_str(out, "name", runtime->rule.name);
            json_out_field_u64(out, "firing", firing + (firing > 0 ? runtime->alerts.overflow : 0));
            json_out_field_bool(out, "failing", is_failing);
            json_out_field_bool(out, "builtin", runtime->rule.is_builtin);
            json_out_object_end(out);
        }
    }
    mutex_unlock(&rules->lock);
    json_out_array_end(out);
}

raft_node_id alert_rules_sender_node(struct alert_rules_controller *rules)
{
    mutex_lock(&rules->lock);
    const raft_node_id sender = rules->sender;
    mutex_unlock(&rules->lock);
    return sender;
}

/* ---- problems -------------------------------------------------------------------------------- */

static void add_firing_problem(const struct rule_runtime *runtime, struct problem_list *found)
{
    const struct alert *first = NULL;
    size_t count = 0;
    for (size_t i = 0; i < runtime->alerts.count; i++) {
        const struct alert *alert = &runtime->alerts.at[i];
        if (alert->state == ALERT_FIRING && !alert->is_silenced) {
            first = first == NULL || alert->since_ms < first->since_ms ? alert : first;
            count++;
        }
    }
    if (first != NULL) {
        problem_add(found,
                    &(struct problem){
                        .code = PROBLEM_ALERT_FIRING,
                        .subject = bytes_of_str(runtime->rule.name),
                        .since_ms = clk_shift(first->since_ms, clk_cluster_offset_ms()),
                        .params = {PROBLEM_NUMBER("alerts", count + runtime->alerts.overflow)}});
    }
}

enum err alert_rules_collect_problems(struct problem_source *source, struct problem_list *found)
{
    struct alert_rules_controller *rules =
        CONTAINER_OF(source, struct alert_rules_controller, problem_source);
    LIST_FOREACH_ENTRY (const struct rule_runtime, runtime, &rules->runtimes, link) {
        rule_runtime_add_delivery_problems(runtime, found);
        if (runtime->rule.is_builtin || runtime->is_removed) {
            continue;
        }
        add_firing_problem(runtime, found);
        if (runtime->has_failed) {
            problem_add(found, &(struct problem){.code = PROBLEM_RULE_FAILING,
                                                 .subject = bytes_of_str(runtime->rule.name),
                                                 .params = {PROBLEM_STRING(
                                                     "detail", runtime->eval_problem.text)}});
        }
    }
    return ERR_OK;
}
