/* Watches the stored alerting rules and evaluates them. See alert_rules.h. */
#include "alert_rules/alert_rules.h"

#include "alert_rules/alert_rules_priv.h"
#include "alert_rules/builtin_rules.h"
#include "broadcast/news.h"
#include "clk/clk_now.h"
#include "level/level.h"
#include "log/log.h"

#define RELOAD_DELAY CLK_MS(20)
/* time limit for evaluating one rule; the other rules wait meanwhile */
#define EVALUATION_TIMEOUT CLK_S(10)
/* Delay before the first evaluation. A node that has just started cannot reach its peers yet, so it
 * would send the notifications itself, based only on its own log lines. */
#define FIRST_EVALUATION_DELAY CLK_S(5)

static void remove_rule_runtime(struct rule_runtime *runtime)
{
    struct alert_rules_controller *rules = runtime->rules;
    if (rules->evaluating == runtime) {
        search_cancel(&rules->search);
        rules->evaluating = NULL;
    }
    rule_runtime_cancel_notify(runtime);
    news_drop(rules->controller.edge, NEWS_ALERTS, bytes_of_str(runtime->rule.name));
    mutex_lock(&rules->lock);
    list_remove(&runtime->link);
    alert_rules_unlock_and_publish(rules);
    rules->count--;
    rules->must_clean_up = true;
    alert_set_free(&runtime->alerts);
    problem_inhibitions_free(&runtime->problem_alerts);
    buf_done(&runtime->stored);
    mem_free(runtime);
}

/* ---- evaluating rules ------------------------------------------------------------------------ */

static void evaluate_next_rule(struct loop_timer *timer);

/* Returns the rule that is due for evaluation first, or NULL. While a query is running, only rules
 * without a query can be evaluated, so a slow log store does not delay them. */
static struct rule_runtime *earliest_due_rule(struct alert_rules_controller *rules)
{
    struct rule_runtime *first = NULL;
    LIST_FOREACH_ENTRY (struct rule_runtime, runtime, &rules->runtimes, link) {
        if (rules->evaluating == NULL || runtime->rule.source != RULE_SOURCE_QUERY) {
            first = first == NULL || runtime->due < first->due ? runtime : first;
        }
    }
    return first;
}

static void schedule_next_evaluation(struct alert_rules_controller *rules)
{
    const struct rule_runtime *first = earliest_due_rule(rules);
    loop_timer_cancel(rules->controller.loop, &rules->eval_timer);
    if (first != NULL) {
        loop_timer_set(rules->controller.loop, &rules->eval_timer,
                       first->due > rules->first_eval_at ? first->due : rules->first_eval_at,
                       evaluate_next_rule);
    }
}

/* Announces whether the rule is firing: to the change history of every node, and as an event. */
static void announce_rule_state(const struct rule_runtime *runtime, bool has_changed)
{
    struct node_edge *edge = runtime->rules->controller.edge;
    const struct bytes name = bytes_of_str(runtime->rule.name);
    const size_t firing = alerts_count_firing(&runtime->alerts);
    if (firing > 0) {
        /* Without capacity for the announcement, only the change history misses the alert. */
        (void)err_ignore(news_put(edge, NEWS_ALERTS, name, bytes_of(NULL, 0)), ERR_FULL);
    } else {
        news_drop(edge, NEWS_ALERTS, name);
    }
    if (has_changed && rule_runtime_is_sender(runtime)) {
        log_event(firing > 0 ? LOG_RULE_FIRING : LOG_RULE_RESOLVED, "rule=%s series=%zu",
                  runtime->rule.name, firing);
    }
}

static void load_saved_alerts_and_lock(struct rule_runtime *runtime)
{
    rule_runtime_load_saved_alerts(runtime);
    mutex_lock(&runtime->rules->lock);
}

/* `error` is "", or describes what went wrong. Releases the lock that load_saved_alerts_and_lock
 * took. */
static void unlock_and_report_evaluation(struct rule_runtime *runtime, bool has_changed,
                                         const char *error)
{
    runtime->is_evaluated = true;
    (void)err_note_set(&runtime->eval_problem, ERR_OK, "%s", error);
    alert_rules_unlock_and_publish(runtime->rules);
    announce_rule_state(runtime, has_changed);
    rule_runtime_notify(runtime);
}

/* Applies the outcome of a query. `found` is NULL if the query failed. */
static void apply_evaluation(struct rule_runtime *runtime, const struct metric_eval_result *found,
                             const char *problem)
{
    load_saved_alerts_and_lock(runtime);
    runtime->has_failed = found == NULL;
    const bool has_changed =
        found != NULL &&
        alerts_apply_evaluation(&runtime->alerts, found, &runtime->rule, clk_cluster_ms());
    unlock_and_report_evaluation(runtime, has_changed, problem);
}

/* True if the active built-in rule of `cause` has the same receiver as the rule `context`. */
static bool cause_rule_has_same_receiver(void *context, const struct problem *cause)
{
    const struct rule_runtime *runtime = context;
    char name[ALERT_NAME_MAX + 1];
    builtin_rule_name(cause->code, name);
    const struct rule_runtime *other = rule_runtime_find(runtime->rules, name);
    return other != NULL && other->rule.is_builtin && !other->is_removed &&
           !other->delivery.has_unrouted &&
           bytes_eq(receiver_name_of_rule(&other->rule), receiver_name_of_rule(&runtime->rule));
}

static void evaluate_problem_based_rule(struct rule_runtime *runtime)
{
    const struct alert_rules_controller *rules = runtime->rules;
    const struct problem_rule_inputs evaluation = {
        .problems = problems_current(rules->controller.node),
        .rule = &runtime->rule,
        .is_notified_of = cause_rule_has_same_receiver,
        .context = runtime,
        .now_ms = clk_cluster_ms(),
        .running_ms = (loop_now(rules->controller.loop) - rules->first_eval_at) / CLK_MS(1)};
    load_saved_alerts_and_lock(runtime);
    const bool has_changed =
        problem_alerts_apply(&runtime->problem_alerts, &evaluation, &runtime->alerts);
    unlock_and_report_evaluation(runtime, has_changed, "");
}

static void on_rule_evaluated(struct search *search, enum err err,
                              const struct search_result *result, const char *why)
{
    struct alert_rules_controller *rules =
        CONTAINER_OF(search, struct alert_rules_controller, search);
    struct rule_runtime *runtime = rules->evaluating;
    rules->evaluating = NULL;
    if (err == ERR_OK && result->series.is_scalar) {
        err = ERR_BAD_INPUT;
        why = "the query returns a scalar, but a rule needs a query that returns series only when "
              "it should fire";
    }
    if (err == ERR_OK && result->is_truncated) {
        err = ERR_TOO_LARGE;
        why = "the query reached its time or memory limit: use a shorter range";
    }
    if (err == ERR_OK) {
        why = result->is_partial && result->warning_count > 0 ? result->warnings[0] : "";
    }
    apply_evaluation(runtime, err == ERR_OK ? &result->series : NULL, why);
    schedule_next_evaluation(rules);
}

static bool is_evaluator(const struct controller_live_nodes *nodes)
{
    return nodes->count <= ALERT_RULES_EVALUATORS ||
           nodes->self < nodes->ids[ALERT_RULES_EVALUATORS];
}

/* Updates both senders. Returns whether this node is one of those that evaluate the rules with this
 * value of `needs_fourth_level`. */
static bool elect_senders(struct alert_rules_controller *rules, bool needs_fourth_level)
{
    struct controller_live_nodes reachable;
    struct controller_live_nodes upgraded;
    controller_live_nodes_get(&rules->controller, &reachable);
    controller_live_nodes_of_level(&rules->controller, LEVEL_FOURTH, &upgraded);
    rules->fourth_level_sender = upgraded.ids[0];
    rules->self = reachable.self;
    mutex_lock(&rules->lock);
    rules->sender = reachable.ids[0];
    mutex_unlock(&rules->lock);
    return is_evaluator(needs_fourth_level ? &upgraded : &reachable);
}

/* Resolves the alerts of a removed rule, and discards the rule once nothing is left to deliver. */
static void resolve_alerts_of_removed_rule(struct rule_runtime *runtime)
{
    if (runtime->alerts.count > 0) {
        apply_evaluation(runtime, &(struct metric_eval_result){0}, "");
    }
    if (!runtime->delivery.is_sending &&
        (runtime->alerts.count == 0 || !rule_runtime_is_sender(runtime))) {
        alert_rules_save_soon(runtime->rules);
        remove_rule_runtime(runtime);
    }
}

static void start_rule_query(struct rule_runtime *runtime)
{
    struct alert_rules_controller *rules = runtime->rules;
    const int64_t now = (int64_t)CLK_MS(loop_wall_ms(rules->controller.loop));
    rules->evaluating = runtime;
    rules->search = (struct search){.kind = SEARCH_QUERY,
                                    .dialect = runtime->dialect,
                                    .texts = &runtime->rule.query,
                                    .text_count = 1,
                                    .grid = {now, now, 0},
                                    .limit = 1,
                                    .time = EVALUATION_TIMEOUT,
                                    .is_urgent = true,
                                    .done = on_rule_evaluated};
    enum err err = search_start(rules->searches, rules->controller.edge, &rules->search);
    if (err != ERR_OK) {
        on_rule_evaluated(&rules->search, err, NULL, err_text(err));
    }
}

static void evaluate_next_rule(struct loop_timer *timer)
{
    struct alert_rules_controller *rules =
        CONTAINER_OF(timer, struct alert_rules_controller, eval_timer);
    struct rule_runtime *runtime = earliest_due_rule(rules);
    CHECK(runtime != NULL);
    runtime->due = loop_now(rules->controller.loop) + CLK_MS(runtime->rule.every_ms);
    /* A node that still has alerts for the rule keeps evaluating it, so that it can report their
     * resolution. */
    const bool evaluates =
        elect_senders(rules, runtime->needs_fourth_level) || runtime->alerts.count > 0;
    if (runtime->is_removed) {
        resolve_alerts_of_removed_rule(runtime);
    } else if (!evaluates) {
        mutex_lock(&rules->lock);
        runtime->is_evaluated = runtime->has_failed = false;
        runtime->eval_problem.text[0] = '\0';
        alert_rules_unlock_and_publish(rules);
    } else if (runtime->rule.source == RULE_SOURCE_HEARTBEAT) {
        runtime->delivery.is_heartbeat_due = true;
        apply_evaluation(runtime, &(struct metric_eval_result){0}, "");
    } else if (runtime->rule.source == RULE_SOURCE_PROBLEMS) {
        evaluate_problem_based_rule(runtime);
    } else {
        start_rule_query(runtime);
    }
    schedule_next_evaluation(rules);
}

/* ---- loading rules from the table ------------------------------------------------------------ */

/* Gives the rule a new definition and schedules its evaluation. The rule keeps its alerts, so
 * that those which the new query does not return are resolved. Takes ownership of `stored`. */
static void set_rule_definition(struct rule_runtime *runtime, const struct rule *rule,
                                const struct buf *stored)
{
    struct alert_rules_controller *rules = runtime->rules;
    if (rules->evaluating == runtime) {
        search_cancel(&rules->search);
        rules->evaluating = NULL;
    }
    mutex_lock(&rules->lock);
    buf_done(&runtime->stored);
    runtime->stored = *stored;
    CHECK(rule_decode(rule->name, buf_bytes(stored), &runtime->rule));
    runtime->rule.is_builtin = rule->is_builtin;
    runtime->rule.source = rule->source;
    runtime->needs_fourth_level = rule->is_builtin && !builtin_rule_is_legacy(rule->name);
    runtime->is_removed = runtime->delivery.is_heartbeat_due = false;
    runtime->due = loop_now(rules->controller.loop);
    runtime->eval_problem.text[0] = '\0';
    runtime->has_failed =
        rule->source == RULE_SOURCE_QUERY &&
        rule_detect_dialect(rule->query, &runtime->dialect, &runtime->eval_problem) != ERR_OK;
    alert_rules_unlock_and_publish(rules);
}

/* Adds a rule to the active rules, or marks it as still present. */
static enum err load_stored_rule(void *context, const struct rule *rule)
{
    struct alert_rules_controller *rules = context;
    struct rule_runtime *runtime = rule_runtime_find(rules, rule->name);
    /* The limit has slack: the API admits ALERT_RULES_MAX rules, or a few more if they are created
     * concurrently, and deleted rules are still counted at this point. */
    if (rule->is_inactive || (runtime == NULL && rules->count == (size_t)3 * ALERT_RULES_MAX)) {
        return ERR_OK;
    }
    if (runtime == NULL) {
        runtime = mem_alloc(sizeof(*runtime));
        runtime->rules = rules;
        rules->count++;
        mutex_lock(&rules->lock);
        list_push_back(&rules->runtimes, &runtime->link);
        mutex_unlock(&rules->lock);
    }
    struct buf stored;
    buf_init(&stored, SETTING_LARGE_MAX);
    CHECK_OK(rule_encode(rule, &stored));
    runtime->is_stored = true;
    if (runtime->is_removed || runtime->rule.is_builtin != rule->is_builtin ||
        !bytes_eq(buf_bytes(&stored), buf_bytes(&runtime->stored))) {
        set_rule_definition(runtime, rule, &stored);
    } else {
        buf_done(&stored);
        rule_runtime_notify_soon(runtime); /* a silence or a receiver may have changed */
    }
    return ERR_OK;
}

static void mark_rule_removed(struct rule_runtime *runtime)
{
    struct alert_rules_controller *rules = runtime->rules;
    if (runtime->alerts.count == 0) {
        remove_rule_runtime(runtime);
    } else if (!runtime->is_removed) {
        mutex_lock(&rules->lock);
        runtime->is_removed = true;
        mutex_unlock(&rules->lock);
        runtime->due = loop_now(rules->controller.loop);
    }
}

static void reload_rules(struct loop_timer *timer);

static void schedule_rules_reload(struct alert_rules_controller *rules)
{
    loop_timer_after_if_unset(rules->controller.loop, &rules->read_timer, RELOAD_DELAY,
                              reload_rules);
}

static void on_rules_snapshot(struct node_reading *reading, enum err err,
                              const struct node_snapshot *snapshot)
{
    struct alert_rules_controller *rules =
        CONTAINER_OF(reading, struct alert_rules_controller, reading);
    LIST_FOREACH (link, &rules->runtimes) {
        CONTAINER_OF(link, struct rule_runtime, link)->is_stored = false;
    }
    /* A change notification can arrive just before a snapshot shows the change; retry in that
     * case. */
    if (err != ERR_OK || snapshot->index < rules->changed_index ||
        rule_for_each(snapshot->txn, load_stored_rule, rules) != ERR_OK ||
        builtin_rules_for_each(snapshot->txn, load_stored_rule, rules) != ERR_OK) {
        schedule_rules_reload(rules);
    } else {
        LIST_FOREACH_ENTRY_SAFE (struct rule_runtime, runtime, &rules->runtimes, link) {
            if (!runtime->is_stored) {
                mark_rule_removed(runtime);
            }
        }
        rules->must_clean_up = true;
        alert_rules_rekey_soon(rules);
        if (loop_now(rules->controller.loop) >= rules->first_eval_at) {
            (void)elect_senders(rules, false);
        }
    }
    schedule_next_evaluation(rules);
}

static void reload_rules(struct loop_timer *timer)
{
    struct alert_rules_controller *rules =
        CONTAINER_OF(timer, struct alert_rules_controller, read_timer);
    const struct node_call call = {.principal = BYTES_LITERAL("system:rules")};
    rules->reading.done = on_rules_snapshot;
    if (node_read(rules->controller.edge, &call, NODE_STALE, &rules->reading) != ERR_OK) {
        schedule_rules_reload(rules);
    }
}

static void on_rule_change(struct controller *controller, const struct apply_change *change)
{
    struct alert_rules_controller *rules =
        CONTAINER_OF(controller, struct alert_rules_controller, controller);
    if (!alert_store_is_item_setting(ALERT_ITEM_RECORD, change->key)) {
        rules->changed_index = change->index;
        schedule_rules_reload(rules);
    }
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

static void on_rules_resync(struct controller *controller, enum node_event event)
{
    struct alert_rules_controller *rules =
        CONTAINER_OF(controller, struct alert_rules_controller, controller);
    if (event == NODE_EVENT_LAGGED) {
        schedule_rules_reload(rules);
    } else {
        alert_rules_rekey_soon(rules);
    }
}

static void open_rules_controller(struct controller *controller)
{
    struct alert_rules_controller *rules =
        CONTAINER_OF(controller, struct alert_rules_controller, controller);
    rules->first_eval_at = loop_now(controller->loop) + FIRST_EVALUATION_DELAY;
    controller_watch(controller, 0, TABLE_SETTINGS, BYTES_LITERAL(ALERT_STORE_PREFIX),
                     on_rule_change);
    rules->problem_source =
        (struct problem_source){.name = "alerting", .collect = alert_rules_collect_problems};
    problem_source_register(controller->node, &rules->problem_source);
    schedule_rules_reload(rules);
}

static void close_rules_controller(struct controller *controller)
{
    struct alert_rules_controller *rules =
        CONTAINER_OF(controller, struct alert_rules_controller, controller);
    problem_source_remove(controller->node, &rules->problem_source);
    loop_timer_cancel(controller->loop, &rules->read_timer);
    loop_timer_cancel(controller->loop, &rules->eval_timer);
    loop_timer_cancel(controller->loop, &rules->save_timer);
    LIST_FOREACH_SAFE (link, after, &rules->runtimes) {
        remove_rule_runtime(CONTAINER_OF(link, struct rule_runtime, link));
    }
    alert_rules_close_channels(rules);
    explicit_bzero(&rules->keys, sizeof(rules->keys));
    (void)pthread_mutex_destroy(&rules->lock);
    if (rules->fetcher != NULL) {
        url_fetcher_close(rules->fetcher, controller_end, controller);
    } else {
        controller_end(controller);
    }
}

enum err alert_rules_start(struct node *node, const struct secret_ring *ring,
                           struct search_service *searches, struct ingest *ingest,
                           struct tls_context *trust, struct alert_rules_controller **ret_rules)
{
    static const struct controller_kind kind = {open_rules_controller, on_rules_resync,
                                                close_rules_controller};
    struct alert_rules_controller *rules = mem_alloc(sizeof(*rules));
    rules->searches = searches;
    rules->ingest = ingest;
    rules->trust = trust;
    secret_box_derive_keys(&rules->keys, ring);
    list_init(&rules->runtimes);
    CHECK(pthread_mutex_init(&rules->lock, NULL) == 0);
    enum err err = controller_start(&rules->controller, node, &kind);
    *ret_rules = err == ERR_OK ? rules : NULL;
    return err;
}

void alert_rules_stop(struct alert_rules_controller *rules, void (*on_stopped)(void *self),
                      void *self)
{
    controller_stop(&rules->controller, on_stopped, self);
}
