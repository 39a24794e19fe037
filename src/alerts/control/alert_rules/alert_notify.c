/* Delivers the notifications of one rule, and retries them with exponential backoff.
 *
 * A rule has at most one request in progress. There is no queue: each attempt describes the alerts
 * as they are at that time. */
#include "alert_rules/alert_rules_priv.h"
#include "alert_rules/notification.h"
#include "alert_rules/silence.h"
#include "clk/clk_now.h"
#include "log/log.h"

#define NOTIFY_TIMEOUT CLK_S(10)

enum {
    NOTIFY_RESPONSE_MAX = 64 * 1024,
    RETRY_FIRST_MS = 1000,
    RETRY_MAX_MS = 60000,
    /* the destination of a receiver that this node could never decrypt; no
     * hash_for_change_detection is even */
    DESTINATION_UNKNOWN = 2
};

/* Returns an odd hash. It only detects changes, so the seed is no secret. */
static uint64_t hash_for_change_detection(struct bytes text, uint64_t seed)
{
    return hash_bytes((struct hash_seed){seed, 0}, text) | 1;
}

static enum err load_replicated_alert_state(void *context, struct table_txn *txn)
{
    struct rule_runtime *runtime = context;
    struct bytes record = {NULL, 0};
    TRY(err_ignore(
        alert_store_get(txn, ALERT_ITEM_RECORD, bytes_of_str(runtime->rule.name), &record),
        ERR_NOT_FOUND));
    const uint64_t hash = hash_for_change_detection(record, 0);
    if (hash != runtime->record_hash && !runtime->is_removed) {
        mutex_lock(&runtime->rules->lock);
        alerts_merge_saved_state(&runtime->alerts, record, &runtime->rule,
                                 runtime->has_read_record ? runtime->rules->self : 0);
        mutex_unlock(&runtime->rules->lock);
    }
    runtime->record_hash = hash;
    runtime->has_read_record = true;
    return ERR_OK;
}

void rule_runtime_load_saved_alerts(struct rule_runtime *runtime)
{
    /* After a failure, the next evaluation reads the record. */
    (void)err_ignore(
        node_peek(runtime->rules->controller.edge, 0, load_replicated_alert_state, runtime),
        ERR_OK);
}

static void on_notify_timer(struct loop_timer *timer)
{
    rule_runtime_notify(CONTAINER_OF(timer, struct rule_runtime, delivery.timer));
}

void rule_runtime_notify_soon(struct rule_runtime *runtime)
{
    loop_timer_after(runtime->rules->controller.loop, &runtime->delivery.timer, 0, on_notify_timer);
}

void rule_runtime_cancel_notify(struct rule_runtime *runtime)
{
    loop_timer_cancel(runtime->rules->controller.loop, &runtime->delivery.timer);
    if (runtime->delivery.is_sending) {
        url_fetch_cancel(&runtime->delivery.fetch);
    }
}

static void clear_delivery_failure(struct rule_notification_state *delivery)
{
    delivery->failures = 0;
    delivery->is_unreachable = false;
    delivery->retry_ms = 0;
    delivery->problem.text[0] = '\0';
}

static void record_delivery_failure(struct rule_runtime *runtime, const char *why)
{
    struct rule_notification_state *delivery = &runtime->delivery;
    const uint64_t delay_ms =
        min_u64((uint64_t)RETRY_FIRST_MS << min_u64(delivery->failures, 16), RETRY_MAX_MS);
    if (delivery->failures == 0) {
        log_event(LOG_RULE_WEBHOOK_FAILED, "rule=%s reason=%s", runtime->rule.name, why);
        alert_history_add(runtime, "undelivered", NULL, why);
    }
    mutex_lock(&runtime->rules->lock);
    delivery->failures++;
    delivery->retry_ms = clk_cluster_ms() + delay_ms;
    (void)err_note_set(&delivery->problem, ERR_OK, "webhook failed: %s", why);
    alert_rules_unlock_and_publish(runtime->rules);
    delivery->retry_at = loop_now(runtime->rules->controller.loop) + CLK_MS(delay_ms);
    loop_timer_set(runtime->rules->controller.loop, &delivery->timer, delivery->retry_at,
                   on_notify_timer);
}

static bool notification_has_changes(const struct alert_set *alerts)
{
    for (size_t i = 0; i < alerts->count; i++) {
        if (alerts->at[i].sent != alerts->at[i].notified) {
            return true;
        }
    }
    return false;
}

static void on_notification_response(struct url_fetch *call, enum err err, struct bytes response,
                                     struct err_note *note)
{
    struct rule_runtime *runtime = CONTAINER_OF(call, struct rule_runtime, delivery.fetch);
    runtime->delivery.is_sending = false;
    runtime->delivery.is_unreachable = call->response == NULL;
    if (err == ERR_OK) {
        err = notification_check_response(runtime->delivery.format, response, note);
    }
    if (err != ERR_OK) {
        record_delivery_failure(runtime, note->text[0] != '\0' ? note->text : err_text(err));
        return;
    }
    if (notification_has_changes(&runtime->alerts)) {
        alert_history_add(runtime, "delivered", NULL, "");
    }
    mutex_lock(&runtime->rules->lock);
    clear_delivery_failure(&runtime->delivery);
    runtime->delivery.is_heartbeat_due = false;
    runtime->delivery.accepted_ms = clk_cluster_ms();
    alerts_mark_notified(&runtime->alerts);
    alert_rules_unlock_and_publish(runtime->rules);
    rule_runtime_notify_soon(runtime);
}

/* `problem` is NULL, or the reason why the receiver could not be decrypted. */
static void send_notification(struct rule_runtime *runtime, const struct receiver *receiver,
                              const char *problem, clk_ms now_ms)
{
    struct alert_rules_controller *rules = runtime->rules;
    struct rule_notification_state *delivery = &runtime->delivery;
    const struct notification notification = {receiver, &runtime->rule, &runtime->alerts,
                                              node_config(rules->controller.node)->http_addr,
                                              now_ms};
    struct notification_request request;
    struct err_note note = {""};
    CHECK_OK(bytes_to_cstr(receiver->name, delivery->receiver, sizeof(delivery->receiver)));
    if (problem != NULL) {
        record_delivery_failure(runtime, problem);
        return;
    }
    const enum err err = delivery->is_heartbeat_due
                             ? notification_build_always_firing(&notification, &request, &note)
                             : notification_build_request(&notification, &request, &note);
    if (err != ERR_OK) {
        record_delivery_failure(runtime, note.text);
    } else {
        rules->fetcher =
            rules->fetcher != NULL ? rules->fetcher : url_fetcher_new(rules->controller.loop);
        alerts_mark_sent(&runtime->alerts);
        delivery->is_sending = true;
        delivery->format = receiver->format;
        delivery->fetch.done = on_notification_response;
        url_fetch_start(rules->fetcher, &delivery->fetch,
                        &(struct url_fetch_request){.url = buf_bytes(&request.url),
                                                    .accept = BYTES_LITERAL("*/*"),
                                                    .body = buf_bytes(&request.body),
                                                    .answer_max = NOTIFY_RESPONSE_MAX,
                                                    .timeout = NOTIFY_TIMEOUT});
    }
    notification_request_free(&request);
}

/* Has the sender add the alerts' changes to the history. Another node leaves the resolution of a
 * recorded alert unreported, in case it becomes the sender. */
static void add_changes_to_history(struct rule_runtime *runtime)
{
    const bool is_sender = rule_runtime_is_sender(runtime);
    for (size_t i = 0; i < runtime->alerts.count; i++) {
        struct alert *alert = &runtime->alerts.at[i];
        if (is_sender && alert->state != alert->reported) {
            alert_history_add(runtime, ALERT_STATES[alert->state], alert, NULL);
        }
        if (is_sender || alert->state != ALERT_RESOLVED) {
            alert->reported = alert->state;
        }
    }
}

static bool needs_resending(const struct rule_runtime *runtime, const struct receiver *receiver,
                            clk_ms now_ms)
{
    bool has_listed = false;
    for (size_t i = 0; i < runtime->alerts.count; i++) {
        has_listed = has_listed || alert_is_in_notification(&runtime->alerts.at[i]);
    }
    return has_listed && receiver->format == RECEIVER_ALERTMANAGER &&
           now_ms >= runtime->delivery.accepted_ms + NOTIFICATION_RESEND_MS;
}

/* Returns whether a request is needed. `receiver` is NULL if the rule has none. The caller holds
 * the lock. */
static bool update_delivery_and_check_if_due(struct rule_runtime *runtime,
                                             const struct receiver *receiver, clk_ms now_ms)
{
    struct rule_notification_state *delivery = &runtime->delivery;
    const bool sends = receiver != NULL && (rule_runtime_is_sender(runtime) ||
                                            rule_runtime_is_fallback_sender(runtime));
    const uint64_t previous =
        delivery->destination != 0 ? delivery->destination : DESTINATION_UNKNOWN;
    const uint64_t destination = receiver == NULL ? 0
                                 : receiver->url.len > 0
                                     ? hash_for_change_detection(receiver->url, receiver->format)
                                     : previous;
    if (destination == 0 || (previous != DESTINATION_UNKNOWN && previous != destination)) {
        alerts_reset_notified(&runtime->alerts);
        clear_delivery_failure(delivery);
    }
    delivery->destination = destination;
    delivery->is_heartbeat_due = delivery->is_heartbeat_due && sends;
    const bool is_needed = alerts_prune_and_check_if_due(&runtime->alerts, sends) ||
                           delivery->is_heartbeat_due ||
                           (sends && needs_resending(runtime, receiver, now_ms));
    if (!is_needed) {
        clear_delivery_failure(delivery);
    }
    if (receiver == NULL && runtime->rule.receiver.len > 0) {
        (void)err_note_set(&delivery->problem, ERR_OK, "receiver %.*s does not exist",
                           BYTES_PRINT(runtime->rule.receiver));
    }
    return is_needed;
}

static enum err apply_silences_and_notify(void *context, struct table_txn *txn)
{
    struct rule_runtime *runtime = context;
    struct rule_notification_state *delivery = &runtime->delivery;
    const clk_ms now_ms = clk_cluster_ms();
    struct receiver receiver;
    TRY(load_replicated_alert_state(runtime, txn));
    const enum err found = receiver_of_rule(txn, &runtime->rule, &receiver);
    TRY(err_ignore(found, ERR_NOT_FOUND));
    mutex_lock(&runtime->rules->lock);
    const enum err err = silences_apply(txn, &runtime->alerts, now_ms);
    mutex_unlock(&runtime->rules->lock);
    TRY(err);
    add_changes_to_history(runtime);
    runtime->must_save = true;
    if (delivery->is_sending) {
        return ERR_OK;
    }
    if (delivery->failures > 0 && alerts_abandon_undelivered(&runtime->alerts, now_ms) > 0) {
        alert_history_add(runtime, "abandoned", NULL, "a resolution was undelivered for one hour");
    }
    struct buf plain = {0};
    const char *problem =
        found == ERR_OK ? alert_rules_decrypt_receiver(runtime->rules, &receiver, &plain) : NULL;
    mutex_lock(&runtime->rules->lock);
    const bool is_needed =
        update_delivery_and_check_if_due(runtime, found == ERR_OK ? &receiver : NULL, now_ms);
    alert_rules_unlock_and_publish(runtime->rules);
    struct loop *loop = runtime->rules->controller.loop;
    if (delivery->failures > 0 && loop_now(loop) < delivery->retry_at) {
        loop_timer_set(loop, &delivery->timer, delivery->retry_at, on_notify_timer);
    } else if (is_needed && found == ERR_OK) {
        send_notification(runtime, &receiver, problem, now_ms);
    }
    secret_box_wipe_plaintext(&plain);
    return ERR_OK;
}

void rule_runtime_notify(struct rule_runtime *runtime)
{
    struct controller *controller = &runtime->rules->controller;
    if (!runtime->is_evaluated) {
        return;
    }
    if (node_peek(controller->edge, 0, apply_silences_and_notify, runtime) != ERR_OK) {
        loop_timer_after(controller->loop, &runtime->delivery.timer, CLK_MS(RETRY_FIRST_MS),
                         on_notify_timer);
    }
    alert_rules_save_soon(runtime->rules);
}
