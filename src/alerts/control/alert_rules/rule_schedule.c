/* Decides when each rule is evaluated.
 *
 * A rule is evaluated for *slots*: wall times that are one interval apart, and that are the same on
 * every node. A hash spreads the slots of different rules over the interval. A rule that follows a
 * recording rule in its group has the same slots, and waits until that rule has stored its result.
 * A new definition is evaluated at once.
 *
 *   timer --> followers of the predecessor --> ready --> queries --> storing --> timer
 *
 * A node that becomes the sender repeats the recent slots of the recording rules, because it cannot
 * know which of them the previous sender has stored. Queries count a timestamp once. */
#include "alert_rules/alert_rules_priv.h"
#include "clk/clk_now.h"

#include <stdlib.h>

enum {
    QUERIES_MAX = 4,     /* rules whose queries run at the same time */
    CATCH_UP_MS = 30000, /* longer than the time to notice a failed or restarted sender */
    CATCH_UP_SLOTS_MAX = 100,
    REMOVED_EVERY_MS = 5000, /* until the resolutions of a removed rule are delivered */
    LATE_MIN_MS = 1000
};

static bool is_recording_rule(const struct rule_runtime *runtime)
{
    return runtime->rule.record.len > 0;
}

/* ---- order ----------------------------------------------------------------------------------- */

static int compare_groups(const struct rule *one, const struct rule *other)
{
    int order = bytes_cmp(one->file, other->file);
    order = order != 0 ? order : bytes_cmp(one->group, other->group);
    return order != 0 ? order : (int)one->is_builtin - (int)other->is_builtin;
}

static int compare_rules(const void *first, const void *second)
{
    const struct rule *one = &(*(struct rule_runtime *const *)first)->rule;
    const struct rule *other = &(*(struct rule_runtime *const *)second)->rule;
    int order = compare_groups(one, other);
    order =
        order != 0 ? order : (one->position > other->position) - (one->position < other->position);
    return order != 0 ? order : strcmp(one->name, other->name);
}

void alert_rules_order(struct alert_rules_controller *rules)
{
    struct rule_runtime **order = mem_alloc_array(rules->count + 1, sizeof(struct rule_runtime *));
    size_t count = 0;
    LIST_FOREACH_ENTRY (struct rule_runtime, runtime, &rules->runtimes, link) {
        order[count++] = runtime;
    }
    qsort(order, count, sizeof(struct rule_runtime *), compare_rules);
    struct rule_runtime *recording = NULL;
    mutex_lock(&rules->lock);
    for (size_t i = 0; i < count; i++) {
        const struct rule *rule = &order[i]->rule;
        const bool follows = recording != NULL && rule->group.len > 0 &&
                             compare_groups(&recording->rule, rule) == 0 &&
                             recording->rule.every_ms == rule->every_ms;
        order[i]->rank = i;
        order[i]->run.predecessor = follows ? recording : NULL;
        recording = is_recording_rule(order[i]) && !order[i]->is_removed ? order[i] : recording;
    }
    mem_free(rules->order);
    rules->order = order;
    rules->order_count = count;
    mutex_unlock(&rules->lock);
    rules->is_unordered = false;
}

/* ---- slots ----------------------------------------------------------------------------------- */

/* Returns the latest slot that is not after `time_ms`. */
static clk_ms slot_at(const struct rule_runtime *runtime, clk_ms time_ms)
{
    const struct rule *rule = &runtime->rule;
    const bool has_group_slots =
        rule->group.len > 0 && (is_recording_rule(runtime) || runtime->run.predecessor != NULL);
    const uint64_t hash =
        has_group_slots ? hash_bytes((struct hash_seed){alert_id_of(rule->file), 0}, rule->group)
                        : runtime->by_name.hash;
    return time_ms - (time_ms + hash % rule->every_ms) % rule->every_ms;
}

static uint64_t catch_up_span_ms(const struct rule *rule)
{
    return min_u64(CATCH_UP_MS, CATCH_UP_SLOTS_MAX * rule->every_ms) + rule->every_ms;
}

static bool is_overdue(const struct rule_runtime *runtime, clk_ms now_ms)
{
    const struct rule_run *run = &runtime->run;
    return runtime->rule.source == RULE_SOURCE_QUERY && run->slot_ms > run->catch_up_ms &&
           now_ms > run->slot_ms + max_u64(runtime->rule.every_ms, LATE_MIN_MS);
}

bool rule_runtime_is_late(const struct rule_runtime *runtime, clk_ms now_ms)
{
    return runtime->is_late || (list_linked(&runtime->run.queued) && is_overdue(runtime, now_ms));
}

/* Chooses the slot of an evaluation that begins now, and notes whether it is late. */
static void choose_slot(struct rule_runtime *runtime, clk_ms now_ms)
{
    struct rule_run *run = &runtime->run;
    const struct rule *rule = &runtime->rule;
    const uint64_t delay_ms = now_ms - min_u64(now_ms, run->slot_ms);
    const bool is_late = !runtime->is_removed && is_overdue(runtime, now_ms);
    /* Only a recording rule makes up for missed slots. */
    if (!is_recording_rule(runtime) && (run->is_first || rule->source != RULE_SOURCE_QUERY)) {
        run->slot_ms = now_ms;
    } else if (delay_ms >=
               (is_recording_rule(runtime) ? 4 * catch_up_span_ms(rule) : rule->every_ms)) {
        run->slot_ms = slot_at(runtime, now_ms);
    }
    mutex_lock(&runtime->rules->lock);
    runtime->is_late = is_late;
    mutex_unlock(&runtime->rules->lock);
    run->is_first = false;
}

/* ---- the queue ------------------------------------------------------------------------------- */

static void dispatch_ready_rules(struct loop_timer *timer)
{
    struct alert_rules_controller *rules =
        CONTAINER_OF(timer, struct alert_rules_controller, dispatch_timer);
    for (size_t i = rules->querying; i < QUERIES_MAX && !list_empty(&rules->ready); i++) {
        struct rule_runtime *runtime =
            CONTAINER_OF(list_pop_front(&rules->ready), struct rule_runtime, run.queued);
        choose_slot(runtime, clk_wall_ms());
        runtime->run.is_querying = true;
        rules->querying++;
        rule_runtime_start_queries(runtime);
    }
}

static void dispatch_soon(struct alert_rules_controller *rules)
{
    loop_timer_after_if_unset(rules->controller.loop, &rules->dispatch_timer, 0,
                              dispatch_ready_rules);
}

static void enqueue_rule(struct rule_runtime *runtime)
{
    struct rule_run *run = &runtime->run;
    if (run->predecessor != NULL && run->predecessor->run.slot_ms <= run->slot_ms) {
        list_push_back(&run->predecessor->run.followers, &run->queued);
    } else {
        list_push_back(&runtime->rules->ready, &run->queued);
        dispatch_soon(runtime->rules);
    }
}

static void on_rule_due(struct loop_timer *timer);

static void wake_followers(struct rule_runtime *runtime)
{
    LIST_FOREACH_ENTRY_SAFE (struct rule_runtime, follower, &runtime->run.followers, run.queued) {
        list_remove(&follower->run.queued);
        loop_timer_after(runtime->rules->controller.loop, &follower->run.timer, 0, on_rule_due);
    }
}

static void follow_sender(struct rule_runtime *runtime, clk_ms now_ms)
{
    struct rule_run *run = &runtime->run;
    /* The predecessor must repeat its slots first. */
    const bool is_sender =
        rule_runtime_is_sender(runtime) &&
        (run->is_recording || run->predecessor == NULL || run->predecessor->run.is_recording);
    if (is_sender && !run->is_recording && is_recording_rule(runtime)) {
        run->catch_up_ms = now_ms;
        run->slot_ms = slot_at(runtime, now_ms - catch_up_span_ms(&runtime->rule));
    }
    run->is_recording = is_sender;
}

static void on_rule_due(struct loop_timer *timer)
{
    struct rule_runtime *runtime = CONTAINER_OF(timer, struct rule_runtime, run.timer);
    struct rule_run *run = &runtime->run;
    const clk_ms now_ms = clk_wall_ms();
    if (run->slot_ms == 0 || run->slot_ms > now_ms + LATE_MIN_MS) { /* The clock was set back. */
        run->slot_ms = is_recording_rule(runtime) ? slot_at(runtime, now_ms) : now_ms;
    }
    /* A node that still has alerts for the rule keeps evaluating it, so that it can report their
     * resolution. */
    const bool evaluates = alert_rules_elect_senders(runtime->rules, runtime->needs_fourth_level) ||
                           runtime->alerts.count > 0;
    follow_sender(runtime, now_ms);
    if (!runtime->is_removed && !evaluates) {
        run->slot_ms = now_ms;
        rule_runtime_forget_evaluation(runtime);
        rule_runtime_schedule_next(runtime);
    } else if (!runtime->is_removed && runtime->rule.source == RULE_SOURCE_QUERY) {
        enqueue_rule(runtime);
    } else {
        choose_slot(runtime, now_ms);
        if (rule_runtime_evaluate_locally(runtime)) {
            rule_runtime_schedule_next(runtime);
        }
    }
}

void rule_runtime_end_queries(struct rule_runtime *runtime)
{
    runtime->run.is_querying = false;
    runtime->rules->querying--;
    dispatch_soon(runtime->rules);
}

void rule_runtime_schedule_next(struct rule_runtime *runtime)
{
    struct rule_run *run = &runtime->run;
    const uint64_t every_ms =
        min_u64(runtime->rule.every_ms, runtime->is_removed ? REMOVED_EVERY_MS : UINT64_MAX);
    const clk_ms now_ms = clk_wall_ms();
    const bool has_slots = runtime->rule.source == RULE_SOURCE_QUERY && !runtime->is_removed;
    run->slot_ms = (has_slots ? slot_at(runtime, run->slot_ms) : now_ms) + every_ms;
    loop_timer_after(runtime->rules->controller.loop, &run->timer,
                     CLK_MS(min_u64(run->slot_ms - min_u64(run->slot_ms, now_ms), every_ms)),
                     on_rule_due);
    wake_followers(runtime);
}

void rule_runtime_unschedule(struct rule_runtime *runtime)
{
    struct rule_run *run = &runtime->run;
    if (run->is_querying) {
        search_cancel(&run->search);
        rule_runtime_end_queries(runtime);
    }
    loop_timer_cancel(runtime->rules->controller.loop, &run->timer);
    list_remove(&run->queued);
    wake_followers(runtime);
}

void rule_runtime_restart(struct rule_runtime *runtime)
{
    struct alert_rules_controller *rules = runtime->rules;
    struct rule_run *run = &runtime->run;
    rule_runtime_unschedule(runtime);
    run->is_first = run->recorder.has_new_rule = true;
    run->is_awaiting_store = false;
    run->slot_ms = 0;
    loop_timer_set(rules->controller.loop, &run->timer,
                   max_u64(loop_now(rules->controller.loop), rules->first_eval_at), on_rule_due);
}
