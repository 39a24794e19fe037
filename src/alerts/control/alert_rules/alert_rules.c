/* Watches the stored alerting rules and evaluates them. See alert_rules.h. */
#include "alert_rules/alert_rules.h"

#include "alert_rules/alert_rules_priv.h"
#include "alert_rules/builtin_rules.h"
#include "broadcast/news.h"
#include "clk/clk_now.h"
#include "log/log.h"

#define READ_AGAIN CLK_MS(20)
/* time limit for evaluating one rule; the other rules wait meanwhile */
#define LOOK_TIMEOUT CLK_S(10)
/* Delay before the first evaluation. A node that has just started cannot reach its peers yet, so it
 * would send the notifications itself, based only on its own log lines. */
#define FIRST_LOOK CLK_S(5)

static void remove_guard(struct guard *guard)
{
    struct alert_rules *rules = guard->rules;
    if (rules->looked_at == guard) {
        search_cancel(&rules->search);
        rules->looked_at = NULL;
    }
    guard_notify_cancel(guard);
    news_drop(rules->controller.edge, NEWS_ALERTS, bytes_of_str(guard->rule.name));
    mutex_lock(&rules->lock);
    list_remove(&guard->link);
    alert_rules_unlock_and_tell(rules);
    rules->count--;
    rules->must_sweep = true;
    alerts_done(&guard->alerts);
    buf_done(&guard->stored);
    mem_free(guard);
}

/* ---- evaluating rules ------------------------------------------------------------------------ */

static void look_at_next_rule(struct loop_timer *timer);

/* Returns the rule that is due for evaluation first, or NULL if there are no rules. */
static struct guard *guard_due_first(struct alert_rules *rules)
{
    struct guard *first = NULL;
    LIST_FOREACH_ENTRY (struct guard, guard, &rules->guards, link) {
        first = first == NULL || guard->due < first->due ? guard : first;
    }
    return first;
}

static void plan_next_look(struct alert_rules *rules)
{
    const struct guard *first = guard_due_first(rules);
    loop_timer_cancel(rules->controller.loop, &rules->look_timer);
    if (first != NULL && rules->looked_at == NULL) {
        loop_timer_set(rules->controller.loop, &rules->look_timer,
                       first->due > rules->first_look ? first->due : rules->first_look,
                       look_at_next_rule);
    }
}

/* Announces whether the rule is firing: to the change history of every node, and as an event. */
static void announce_rule(const struct guard *guard, bool has_changed)
{
    struct node_edge *edge = guard->rules->controller.edge;
    const struct bytes name = bytes_of_str(guard->rule.name);
    const size_t firing = alerts_firing(&guard->alerts);
    if (firing > 0) {
        /* Without capacity for the announcement, only the change history misses the alert. */
        (void)err_ignore(news_put(edge, NEWS_ALERTS, name, bytes_of(NULL, 0)), ERR_FULL);
    } else {
        news_drop(edge, NEWS_ALERTS, name);
    }
    if (has_changed && alert_rules_is_sender(guard->rules)) {
        log_event(firing > 0 ? LOG_RULE_FIRING : LOG_RULE_RESOLVED, "rule=%s series=%zu",
                  guard->rule.name, firing);
    }
}

/* Applies the outcome of an evaluation. `found` is NULL if the evaluation failed. */
static void apply_evaluation(struct guard *guard, const struct metric_eval_result *found,
                             const char *problem)
{
    guard_read_record(guard);
    mutex_lock(&guard->rules->lock);
    guard->has_looked = true;
    guard->has_failed = found == NULL;
    const bool has_changed =
        found != NULL && alerts_see(&guard->alerts, found, &guard->rule, clk_cluster_ms());
    (void)err_note_set(&guard->of_look, ERR_OK, "%s", problem);
    alert_rules_unlock_and_tell(guard->rules);
    announce_rule(guard, has_changed);
    guard_notify(guard);
}

static void on_rule_looked(struct search *search, enum err err, const struct search_result *result,
                           const char *why)
{
    struct alert_rules *rules = CONTAINER_OF(search, struct alert_rules, search);
    struct guard *guard = rules->looked_at;
    rules->looked_at = NULL;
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
    apply_evaluation(guard, err == ERR_OK ? &result->series : NULL, why);
    plan_next_look(rules);
}

/* Updates `rules->sender`. Returns whether this node is one of those that evaluate the rules. */
static bool elect_sender(struct alert_rules *rules)
{
    struct controller_heard heard;
    controller_heard_get(&rules->controller, &heard);
    rules->self = heard.self;
    mutex_lock(&rules->lock);
    rules->sender = heard.ids[0];
    mutex_unlock(&rules->lock);
    return heard.count <= ALERT_RULES_LOOKERS || heard.self < heard.ids[ALERT_RULES_LOOKERS];
}

/* Resolves the alerts of a removed rule, and discards the rule once nothing is left to deliver. */
static void wind_down_guard(struct guard *guard)
{
    if (guard->alerts.count > 0) {
        apply_evaluation(guard, &(struct metric_eval_result){0}, "");
    }
    if (!guard->delivery.is_calling &&
        (guard->alerts.count == 0 || !alert_rules_is_sender(guard->rules))) {
        alert_rules_save_soon(guard->rules);
        remove_guard(guard);
    }
}

static void look_at_next_rule(struct loop_timer *timer)
{
    struct alert_rules *rules = CONTAINER_OF(timer, struct alert_rules, look_timer);
    struct guard *guard = guard_due_first(rules);
    CHECK(guard != NULL);
    guard->due = loop_now(rules->controller.loop) + CLK_MS(guard->rule.every_ms);
    /* A node that still has alerts for the rule keeps evaluating it, so that it can report their
     * resolution. */
    const bool evaluates = elect_sender(rules) || guard->alerts.count > 0;
    if (guard->is_removed) {
        wind_down_guard(guard);
        plan_next_look(rules);
        return;
    }
    if (!evaluates) {
        mutex_lock(&rules->lock);
        guard->has_looked = guard->has_failed = false;
        guard->of_look.text[0] = '\0';
        alert_rules_unlock_and_tell(rules);
        plan_next_look(rules);
        return;
    }
    const int64_t now = (int64_t)CLK_MS(loop_wall_ms(rules->controller.loop));
    rules->looked_at = guard;
    rules->search = (struct search){.kind = SEARCH_QUERY,
                                    .dialect = guard->dialect,
                                    .texts = &guard->rule.query,
                                    .text_count = 1,
                                    .grid = {now, now, 0},
                                    .limit = 1,
                                    .time = LOOK_TIMEOUT,
                                    .is_urgent = true,
                                    .done = on_rule_looked};
    enum err err = search_start(rules->searches, rules->controller.edge, &rules->search);
    if (err != ERR_OK) {
        on_rule_looked(&rules->search, err, NULL, err_text(err));
    }
}

/* ---- loading rules from the table ------------------------------------------------------------ */

/* Gives the rule a new definition and schedules its evaluation. The rule keeps its alerts, so
 * that those which the new query does not return are resolved. Takes ownership of `stored`. */
static void define_guard(struct guard *guard, const struct rule *rule, const struct buf *stored)
{
    struct alert_rules *rules = guard->rules;
    if (rules->looked_at == guard) {
        search_cancel(&rules->search);
        rules->looked_at = NULL;
    }
    mutex_lock(&rules->lock);
    buf_done(&guard->stored);
    guard->stored = *stored;
    CHECK(rule_decode(rule->name, buf_bytes(stored), &guard->rule));
    guard->rule.is_builtin = rule->is_builtin;
    guard->is_removed = false;
    guard->due = loop_now(rules->controller.loop);
    guard->has_failed = rule_dialect(rule->query, &guard->dialect, &guard->of_look) != ERR_OK;
    alert_rules_unlock_and_tell(rules);
}

/* Adds a rule to the active rules, or marks it as still present. */
static enum err note_rule(void *context, const struct rule *rule)
{
    struct alert_rules *rules = context;
    struct guard *guard = guard_named(rules, rule->name);
    /* The limit has slack: the API admits ALERT_RULES_MAX rules, or a few more if they are created
     * concurrently, and deleted rules are still counted at this point. */
    if (rule->is_inactive || (guard == NULL && rules->count == (size_t)3 * ALERT_RULES_MAX)) {
        return ERR_OK;
    }
    if (guard == NULL) {
        guard = mem_alloc(sizeof(*guard));
        guard->rules = rules;
        rules->count++;
        mutex_lock(&rules->lock);
        list_push_back(&rules->guards, &guard->link);
        mutex_unlock(&rules->lock);
    }
    struct buf stored;
    buf_init(&stored, SETTING_LARGE_MAX);
    CHECK_OK(rule_encode(rule, &stored));
    guard->is_there = true;
    if (guard->is_removed || !bytes_eq(buf_bytes(&stored), buf_bytes(&guard->stored))) {
        define_guard(guard, rule, &stored);
    } else {
        buf_done(&stored);
        guard_notify_soon(guard); /* a silence or a receiver may have changed */
    }
    return ERR_OK;
}

static void note_rule_removed(struct guard *guard)
{
    struct alert_rules *rules = guard->rules;
    if (guard->alerts.count == 0) {
        remove_guard(guard);
    } else if (!guard->is_removed) {
        mutex_lock(&rules->lock);
        guard->is_removed = true;
        mutex_unlock(&rules->lock);
        guard->due = loop_now(rules->controller.loop);
    }
}

static void read_rules(struct loop_timer *timer);

static void read_rules_soon(struct alert_rules *rules)
{
    loop_timer_ensure(rules->controller.loop, &rules->read_timer, READ_AGAIN, read_rules);
}

static void on_rule_rows(struct node_reading *reading, enum err err,
                         const struct node_snapshot *snapshot)
{
    struct alert_rules *rules = CONTAINER_OF(reading, struct alert_rules, reading);
    LIST_FOREACH (link, &rules->guards) {
        CONTAINER_OF(link, struct guard, link)->is_there = false;
    }
    /* A change notification can arrive just before a snapshot shows the change; retry in that
     * case. */
    if (err != ERR_OK || snapshot->index < rules->told ||
        rule_each(snapshot->txn, note_rule, rules) != ERR_OK ||
        builtin_rules_each(snapshot->txn, note_rule, rules) != ERR_OK) {
        read_rules_soon(rules);
    } else {
        LIST_FOREACH_ENTRY_SAFE (struct guard, guard, &rules->guards, link) {
            if (!guard->is_there) {
                note_rule_removed(guard);
            }
        }
        rules->must_sweep = true;
        alert_rules_rekey_soon(rules);
        if (loop_now(rules->controller.loop) >= rules->first_look) {
            (void)elect_sender(rules);
        }
    }
    plan_next_look(rules);
}

static void read_rules(struct loop_timer *timer)
{
    struct alert_rules *rules = CONTAINER_OF(timer, struct alert_rules, read_timer);
    const struct node_call call = {.principal = BYTES_LITERAL("system:rules")};
    rules->reading.done = on_rule_rows;
    if (node_read(rules->controller.edge, &call, NODE_STALE, &rules->reading) != ERR_OK) {
        read_rules_soon(rules);
    }
}

static void on_rule_change(struct controller *controller, const struct apply_change *change)
{
    struct alert_rules *rules = CONTAINER_OF(controller, struct alert_rules, controller);
    if (!alert_store_is(ALERT_ITEM_RECORD, change->key)) {
        rules->told = change->index;
        read_rules_soon(rules);
    }
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

static void on_rules_upset(struct controller *controller, enum node_event event)
{
    struct alert_rules *rules = CONTAINER_OF(controller, struct alert_rules, controller);
    if (event == NODE_EVENT_LAGGED) {
        read_rules_soon(rules);
    } else {
        alert_rules_rekey_soon(rules);
    }
}

static void open_rules(struct controller *controller)
{
    struct alert_rules *rules = CONTAINER_OF(controller, struct alert_rules, controller);
    rules->first_look = loop_now(controller->loop) + FIRST_LOOK;
    controller_watch(controller, 0, TABLE_SETTINGS, BYTES_LITERAL(ALERT_STORE_PREFIX),
                     on_rule_change);
    read_rules_soon(rules);
}

static void close_rules(struct controller *controller)
{
    struct alert_rules *rules = CONTAINER_OF(controller, struct alert_rules, controller);
    loop_timer_cancel(controller->loop, &rules->read_timer);
    loop_timer_cancel(controller->loop, &rules->look_timer);
    loop_timer_cancel(controller->loop, &rules->save_timer);
    LIST_FOREACH_SAFE (link, after, &rules->guards) {
        remove_guard(CONTAINER_OF(link, struct guard, link));
    }
    explicit_bzero(&rules->keys, sizeof(rules->keys));
    (void)pthread_mutex_destroy(&rules->lock);
    if (rules->visitor != NULL) {
        url_fetcher_close(rules->visitor, controller_end, controller);
    } else {
        controller_end(controller);
    }
}

enum err alert_rules_start(struct node *node, const struct secret_ring *ring,
                           struct search_service *searches, struct ingest *ingest,
                           struct alert_rules **ret_rules)
{
    static const struct controller_kind kind = {open_rules, on_rules_upset, close_rules};
    struct alert_rules *rules = mem_alloc(sizeof(*rules));
    rules->searches = searches;
    rules->ingest = ingest;
    secret_box_keys_take(&rules->keys, ring);
    list_init(&rules->guards);
    CHECK(pthread_mutex_init(&rules->lock, NULL) == 0);
    enum err err = controller_start(&rules->controller, node, &kind);
    *ret_rules = err == ERR_OK ? rules : NULL;
    return err;
}

void alert_rules_stop(struct alert_rules *rules, void (*on_stopped)(void *self), void *self)
{
    controller_stop(&rules->controller, on_stopped, self);
}
