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
    /* the destination of a receiver that this node could never decrypt; no change_hash is even */
    DESTINATION_UNKNOWN = 2
};

/* Returns an odd hash. It only detects changes, so the seed is no secret. */
static uint64_t change_hash(struct bytes text, uint64_t seed)
{
    return hash_bytes((struct hash_seed){seed, 0}, text) | 1;
}

static enum err read_guard_record(void *context, struct table_txn *txn)
{
    struct guard *guard = context;
    struct bytes record = {NULL, 0};
    TRY(err_ignore(alert_store_get(txn, ALERT_ITEM_RECORD, bytes_of_str(guard->rule.name), &record),
                   ERR_NOT_FOUND));
    const uint64_t hash = change_hash(record, 0);
    if (hash != guard->record_hash && !guard->is_removed) {
        mutex_lock(&guard->rules->lock);
        alerts_read_record(&guard->alerts, record, &guard->rule,
                           guard->has_read_record ? guard->rules->self : 0);
        mutex_unlock(&guard->rules->lock);
    }
    guard->record_hash = hash;
    guard->has_read_record = true;
    return ERR_OK;
}

void guard_read_record(struct guard *guard)
{
    /* After a failure, the next evaluation reads the record. */
    (void)err_ignore(node_peek(guard->rules->controller.edge, 0, read_guard_record, guard), ERR_OK);
}

static void on_notify_timer(struct loop_timer *timer)
{
    guard_notify(CONTAINER_OF(timer, struct guard, delivery.timer));
}

void guard_notify_soon(struct guard *guard)
{
    loop_timer_after(guard->rules->controller.loop, &guard->delivery.timer, 0, on_notify_timer);
}

void guard_notify_cancel(struct guard *guard)
{
    loop_timer_cancel(guard->rules->controller.loop, &guard->delivery.timer);
    if (guard->delivery.is_calling) {
        url_fetch_cancel(&guard->delivery.call);
    }
}

static void clear_delivery_failure(struct alert_delivery *delivery)
{
    delivery->failures = 0;
    delivery->retry_ms = 0;
    delivery->problem.text[0] = '\0';
}

static void note_delivery_failure(struct guard *guard, const char *why)
{
    struct alert_delivery *delivery = &guard->delivery;
    const uint64_t delay_ms =
        min_u64((uint64_t)RETRY_FIRST_MS << min_u64(delivery->failures, 16), RETRY_MAX_MS);
    if (delivery->failures == 0) {
        log_event(LOG_RULE_WEBHOOK_FAILED, "rule=%s reason=%s", guard->rule.name, why);
        alert_history_add(guard, "undelivered", NULL, why);
    }
    mutex_lock(&guard->rules->lock);
    delivery->failures++;
    delivery->retry_ms = clk_cluster_ms() + delay_ms;
    (void)err_note_set(&delivery->problem, ERR_OK, "webhook failed: %s", why);
    alert_rules_unlock_and_tell(guard->rules);
    delivery->retry_at = loop_now(guard->rules->controller.loop) + CLK_MS(delay_ms);
    loop_timer_set(guard->rules->controller.loop, &delivery->timer, delivery->retry_at,
                   on_notify_timer);
}

static bool changes_what_was_told(const struct alerts *alerts)
{
    for (size_t i = 0; i < alerts->count; i++) {
        if (alerts->at[i].sent != alerts->at[i].told) {
            return true;
        }
    }
    return false;
}

static void on_notified(struct url_fetch *call, enum err err, struct bytes answer,
                        struct err_note *note)
{
    struct guard *guard = CONTAINER_OF(call, struct guard, delivery.call);
    guard->delivery.is_calling = false;
    if (err == ERR_OK) {
        err = notification_check_response(guard->delivery.format, answer, note);
    }
    if (err != ERR_OK) {
        note_delivery_failure(guard, note->text[0] != '\0' ? note->text : err_text(err));
        return;
    }
    if (changes_what_was_told(&guard->alerts)) {
        alert_history_add(guard, "delivered", NULL, "");
    }
    mutex_lock(&guard->rules->lock);
    clear_delivery_failure(&guard->delivery);
    guard->delivery.accepted_ms = clk_cluster_ms();
    alerts_told(&guard->alerts);
    alert_rules_unlock_and_tell(guard->rules);
    guard_notify_soon(guard);
}

/* `problem` is NULL, or the reason why the receiver could not be decrypted. */
static void send_notification(struct guard *guard, const struct receiver *receiver,
                              const char *fault, clk_ms now_ms)
{
    struct alert_rules *rules = guard->rules;
    struct alert_delivery *delivery = &guard->delivery;
    const struct notification notification = {receiver, &guard->rule, &guard->alerts,
                                              node_config(rules->controller.node)->http_addr,
                                              now_ms};
    struct notification_request request;
    struct err_note note = {""};
    CHECK_OK(bytes_to_cstr(receiver->name, delivery->receiver, sizeof(delivery->receiver)));
    if (fault != NULL) {
        note_delivery_failure(guard, fault);
        return;
    }
    if (notification_write(&notification, &request, &note) != ERR_OK) {
        note_delivery_failure(guard, note.text);
    } else {
        rules->visitor =
            rules->visitor != NULL ? rules->visitor : url_fetcher_new(rules->controller.loop);
        alerts_sending(&guard->alerts);
        delivery->is_calling = true;
        delivery->format = receiver->format;
        delivery->call.done = on_notified;
        url_fetch_start(rules->visitor, &delivery->call,
                        &(struct url_fetch_request){.url = buf_bytes(&request.url),
                                                    .accept = BYTES_LITERAL("*/*"),
                                                    .body = buf_bytes(&request.body),
                                                    .answer_max = NOTIFY_RESPONSE_MAX,
                                                    .timeout = NOTIFY_TIMEOUT});
    }
    notification_request_done(&request);
}

/* Has the sender add the alerts' changes to the history. Another node leaves the resolution of a
 * recorded alert unreported, in case it becomes the sender. */
static void report_alert_changes(struct guard *guard)
{
    const bool is_sender = alert_rules_is_sender(guard->rules);
    for (size_t i = 0; i < guard->alerts.count; i++) {
        struct alert *alert = &guard->alerts.at[i];
        if (is_sender && alert->state != alert->reported) {
            alert_history_add(guard, ALERT_STATES[alert->state], alert, NULL);
        }
        if (is_sender || alert->state != ALERT_RESOLVED) {
            alert->reported = alert->state;
        }
    }
}

static bool needs_resending(const struct guard *guard, const struct receiver *receiver,
                            clk_ms now_ms)
{
    bool has_listed = false;
    for (size_t i = 0; i < guard->alerts.count; i++) {
        has_listed = has_listed || alert_is_listed(&guard->alerts.at[i]);
    }
    return has_listed && receiver->format == RECEIVER_ALERTMANAGER &&
           now_ms >= guard->delivery.accepted_ms + NOTIFICATION_RESEND_MS;
}

/* Returns whether a request is needed. `receiver` is NULL if the rule has none. The caller holds
 * the lock. */
static bool prepare_delivery(struct guard *guard, const struct receiver *receiver, clk_ms now_ms)
{
    struct alert_delivery *delivery = &guard->delivery;
    const bool sends = receiver != NULL && alert_rules_is_sender(guard->rules);
    const uint64_t previous =
        delivery->destination != 0 ? delivery->destination : DESTINATION_UNKNOWN;
    const uint64_t destination = receiver == NULL ? 0
                                 : receiver->url.len > 0
                                     ? change_hash(receiver->url, receiver->format)
                                     : previous;
    if (destination == 0 || (previous != DESTINATION_UNKNOWN && previous != destination)) {
        alerts_untell(&guard->alerts);
        clear_delivery_failure(delivery);
    }
    delivery->destination = destination;
    const bool is_needed = alerts_have_news(&guard->alerts, sends) ||
                           (sends && needs_resending(guard, receiver, now_ms));
    if (!is_needed) {
        clear_delivery_failure(delivery);
    }
    if (receiver == NULL && guard->rule.receiver.len > 0) {
        (void)err_note_set(&delivery->problem, ERR_OK, "receiver %.*s does not exist",
                           BYTES_PRINT(guard->rule.receiver));
    }
    return is_needed;
}

static enum err notify_with_tables(void *context, struct table_txn *txn)
{
    struct guard *guard = context;
    struct alert_delivery *delivery = &guard->delivery;
    const clk_ms now_ms = clk_cluster_ms();
    struct receiver receiver;
    TRY(read_guard_record(guard, txn));
    const enum err found = receiver_of_rule(txn, &guard->rule, &receiver);
    TRY(err_ignore(found, ERR_NOT_FOUND));
    mutex_lock(&guard->rules->lock);
    const enum err err = silences_apply(txn, &guard->alerts, now_ms);
    mutex_unlock(&guard->rules->lock);
    TRY(err);
    report_alert_changes(guard);
    guard->must_save = true;
    if (delivery->is_calling) {
        return ERR_OK;
    }
    if (delivery->failures > 0 && alerts_give_up(&guard->alerts, now_ms) > 0) {
        alert_history_add(guard, "abandoned", NULL, "a resolution was undelivered for one hour");
    }
    struct buf plain = {0};
    const char *fault =
        found == ERR_OK ? alert_rules_open_receiver(guard->rules, &receiver, &plain) : NULL;
    mutex_lock(&guard->rules->lock);
    const bool is_needed = prepare_delivery(guard, found == ERR_OK ? &receiver : NULL, now_ms);
    alert_rules_unlock_and_tell(guard->rules);
    struct loop *loop = guard->rules->controller.loop;
    if (delivery->failures > 0 && loop_now(loop) < delivery->retry_at) {
        loop_timer_set(loop, &delivery->timer, delivery->retry_at, on_notify_timer);
    } else if (is_needed && found == ERR_OK) {
        send_notification(guard, &receiver, fault, now_ms);
    }
    secret_box_wipe(&plain);
    return ERR_OK;
}

void guard_notify(struct guard *guard)
{
    struct controller *controller = &guard->rules->controller;
    if (!guard->has_looked) {
        return;
    }
    if (node_peek(controller->edge, 0, notify_with_tables, guard) != ERR_OK) {
        loop_timer_after(controller->loop, &guard->delivery.timer, CLK_MS(RETRY_FIRST_MS),
                         on_notify_timer);
    }
    alert_rules_save_soon(guard->rules);
}
