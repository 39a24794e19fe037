/* Has the sender replicate the records of the rules' alerts (alerts.h), and remove the stored items
 * that are no longer needed. Notifications do not wait for these writes, which need a quorum.
 * Also has the leader re-encrypt the receivers, one per command. */
#include "alert_rules/alert_rules_priv.h"
#include "alert_rules/silence.h"
#include "clk/clk_now.h"
#include "level/level.h"

#define REKEY_RETRY_DELAY CLK_MS(500)

/* The next command to propose. `kind` is 0 if there is none. */
struct next_alert_store_proposal {
    struct alert_rules_controller *rules;
    uint16_t kind;
    struct buf body;
};

static enum err plan_stored_item_removal(struct next_alert_store_proposal *command,
                                         enum alert_store_item_kind item, const char *name)
{
    if (command->kind != 0) {
        return ERR_OK;
    }
    command->kind = SETTING_CMD_REMOVE;
    return alert_store_remove_encode(item, bytes_of_str(name), &command->body, NULL);
}

static enum err plan_saved_alerts_update(struct next_alert_store_proposal *command,
                                         struct table_txn *txn, const struct rule_runtime *runtime)
{
    const struct bytes name = bytes_of_str(runtime->rule.name);
    struct bytes stored = {NULL, 0};
    TRY(err_ignore(alert_store_get(txn, ALERT_ITEM_RECORD, name, &stored), ERR_NOT_FOUND));
    enum err err = ERR_OK;
    struct buf record;
    buf_init(&record, SETTING_LARGE_MAX);
    alerts_encode_saved_state(&runtime->alerts, command->rules->self, &record);
    if (record.len == ALERTS_RECORD_HEAD || !runtime->delivery.has_receiver) {
        if (stored.len > 0) {
            err = plan_stored_item_removal(command, ALERT_ITEM_RECORD, runtime->rule.name);
        }
    } else if (alerts_saved_states_differ(buf_bytes(&record), stored)) {
        command->kind = SETTING_CMD_PUT;
        err = alert_store_put_encode(ALERT_ITEM_RECORD, name, buf_bytes(&record), &command->body,
                                     NULL);
    }
    buf_done(&record);
    return err;
}

static enum err plan_orphaned_alerts_removal(void *context, const char *name, struct bytes value)
{
    (void)value;
    struct next_alert_store_proposal *command = context;
    return rule_runtime_find(command->rules, name) == NULL
               ? plan_stored_item_removal(command, ALERT_ITEM_RECORD, name)
               : ERR_OK;
}

static enum err plan_expired_silence_removal(void *context, const char *id, struct bytes value)
{
    struct silence silence;
    return silence_decode(value, 0, &silence) && silence.end_ms <= clk_cluster_ms()
               ? plan_stored_item_removal(context, ALERT_ITEM_SILENCE, id)
               : ERR_OK;
}

static enum err plan_alert_command(void *context, struct table_txn *txn)
{
    struct next_alert_store_proposal *command = context;
    struct alert_rules_controller *rules = command->rules;
    LIST_FOREACH_ENTRY (struct rule_runtime, runtime, &rules->runtimes, link) {
        if (runtime->must_save && command->kind == 0 && rule_runtime_is_sender(runtime)) {
            runtime->must_save = false;
            TRY(plan_saved_alerts_update(command, txn, runtime));
        }
    }
    /* While a change of the rules is unread, a record may belong to a rule that is not loaded. */
    if (command->kind == 0 && rules->must_clean_up && alert_rules_is_sender(rules) &&
        !loop_timer_is_set(&rules->read_timer)) {
        TRY(alert_store_for_each(txn, ALERT_ITEM_RECORD, plan_orphaned_alerts_removal, command));
        TRY(alert_store_for_each(txn, ALERT_ITEM_SILENCE, plan_expired_silence_removal, command));
        rules->must_clean_up = command->kind != 0;
    }
    return ERR_OK;
}

static enum err plan_rekey_of_one_receiver(void *context, const char *name, struct bytes value)
{
    struct next_alert_store_proposal *command = context;
    if (command->kind == 0) {
        TRY(alert_rules_encode_rekey(command->rules, bytes_of_str(name), value, &command->body));
        command->kind = command->body.len > 0 ? SETTING_CMD_PUT : 0;
    }
    return ERR_OK;
}

/* A stale read is safe, because the command is rejected if the receiver has changed. */
static enum err plan_receiver_reencryption(void *context, struct table_txn *txn)
{
    struct next_alert_store_proposal *command = context;
    struct node_status *status = mem_alloc(sizeof(*status));
    node_status_get(command->rules->controller.edge, status);
    const bool is_leader = status->meta.leader == status->self;
    mem_free(status);
    if (is_leader) {
        TRY(alert_store_for_each(txn, ALERT_ITEM_RECEIVER, plan_rekey_of_one_receiver, command));
    }
    command->rules->must_rekey = command->kind != 0;
    return ERR_OK;
}

static void propose_alert_command(struct loop_timer *timer);

static void schedule_rekey_retry(struct alert_rules_controller *rules)
{
    if (rules->must_rekey) {
        loop_timer_after_if_unset(rules->controller.loop, &rules->save_timer, REKEY_RETRY_DELAY,
                                  propose_alert_command);
    }
}

static void on_alert_command_done(struct controller *controller, enum err err,
                                  const struct node_result *result)
{
    struct alert_rules_controller *rules =
        CONTAINER_OF(controller, struct alert_rules_controller, controller);
    (void)result;
    /* If saving a rule's open alerts failed, the rule's next evaluation requests another save. */
    if (err == ERR_OK) {
        alert_rules_save_soon(rules);
    } else {
        schedule_rekey_retry(rules);
    }
}

static void propose_alert_command(struct loop_timer *timer)
{
    struct alert_rules_controller *rules =
        CONTAINER_OF(timer, struct alert_rules_controller, save_timer);
    const struct node_call call = {.principal = BYTES_LITERAL("system:rules")};
    if (rules->controller.is_proposing || node_level(rules->controller.node) < LEVEL_THIRD) {
        return;
    }
    struct next_alert_store_proposal command = {.rules = rules};
    buf_init(&command.body, ALERT_COMMAND_MAX);
    struct node_edge *edge = rules->controller.edge;
    enum err err =
        rules->must_rekey ? node_peek(edge, 0, plan_receiver_reencryption, &command) : ERR_OK;
    if (err == ERR_OK && command.kind == 0) {
        err = node_peek(edge, 0, plan_alert_command, &command);
    }
    if (err == ERR_OK && command.kind != 0) {
        (void)err_ignore(controller_propose(&rules->controller, &call, command.kind,
                                            buf_bytes(&command.body), on_alert_command_done),
                         ERR_OK);
    }
    buf_done(&command.body);
    if (!rules->controller.is_proposing) {
        schedule_rekey_retry(rules);
    }
}

void alert_rules_rekey_soon(struct alert_rules_controller *rules)
{
    rules->must_rekey = true;
    alert_rules_save_soon(rules);
}

void alert_rules_save_soon(struct alert_rules_controller *rules)
{
    loop_timer_after_if_unset(rules->controller.loop, &rules->save_timer, 0, propose_alert_command);
}
