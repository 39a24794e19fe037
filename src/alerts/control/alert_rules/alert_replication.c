/* Has the sender replicate the rules' alerts (alert_journal.h), and remove the stored items
 * that are no longer needed. Notifications do not wait for these writes, which need a quorum.
 * Also has the leader re-encrypt the receivers, one per command. */
#include "alert_rules/alert_rules_priv.h"
#include "alert_rules/silence.h"
#include "clk/clk_now.h"
#include "level/level.h"

#include <stdio.h>
#include <stdlib.h>

#define REKEY_RETRY_DELAY CLK_MS(500)

enum {
    RULES_PER_DELAY_MS = 256 /* the search for unsaved alerts visits every rule, so it is paced */
};

/* ---- reading --------------------------------------------------------------------------------- */

static enum err read_journal_row(void *context, const char *name, struct bytes value)
{
    struct alert_journal *journal = context;
    if (strcmp(name, journal->last_row) != 0) {
        alert_journal_read_row(journal, name, value);
    }
    return ERR_OK;
}

static enum err read_journal_or_record(struct rule_runtime *runtime, struct table_txn *txn)
{
    struct alert_journal *journal = &runtime->journal;
    char prefix[ALERT_JOURNAL_PREFIX_LEN + 1];
    struct bytes value = {NULL, 0};
    if (journal->last_row[0] != '\0') {
        const enum err err =
            alert_store_get(txn, ALERT_ITEM_JOURNAL, bytes_of_str(journal->last_row), &value);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        if (err == ERR_NOT_FOUND) {
            alert_journal_restart(journal);
        }
    }
    alert_journal_prefix(runtime->rule.name, prefix);
    TRY(alert_store_for_range(txn, ALERT_ITEM_JOURNAL, prefix, journal->last_row, read_journal_row,
                              journal));
    if (journal->last_row[0] == '\0') {
        value = bytes_of(NULL, 0);
        TRY(err_ignore(
            alert_store_get(txn, ALERT_ITEM_RECORD, bytes_of_str(runtime->rule.name), &value),
            ERR_NOT_FOUND));
        alert_journal_read_record(journal, value);
    }
    return ERR_OK;
}

enum err rule_runtime_read_saved(struct rule_runtime *runtime, struct table_txn *txn)
{
    const enum err err = read_journal_or_record(runtime, txn);
    mutex_lock(&runtime->rules->lock);
    alert_journal_end_read(&runtime->journal, &runtime->alerts, &runtime->rule,
                           runtime->rules->self);
    mutex_unlock(&runtime->rules->lock);
    return err;
}

static enum err read_saved_alerts(void *context, struct table_txn *txn)
{
    return rule_runtime_read_saved(context, txn);
}

void rule_runtime_load_saved_alerts(struct rule_runtime *runtime)
{
    /* After a failure, the next evaluation reads again. */
    (void)err_ignore(node_peek(runtime->rules->controller.edge, 0, read_saved_alerts, runtime),
                     ERR_OK);
}

/* ---- writing --------------------------------------------------------------------------------- */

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

static enum err copy_first_name(void *context, const char *name, struct bytes value)
{
    (void)value;
    (void)snprintf(context, ALERT_NAME_MAX + 1, "%s", name);
    return ERR_INCOMPLETE;
}

/* The record is removed first, because it counts again once the journal has no rows. */
static enum err plan_obsolete_state_removal(struct next_alert_store_proposal *command,
                                            struct table_txn *txn,
                                            const struct rule_runtime *runtime)
{
    char prefix[ALERT_JOURNAL_PREFIX_LEN + 1];
    char oldest[ALERT_NAME_MAX + 1] = "";
    struct bytes record = {NULL, 0};
    TRY(err_ignore(
        alert_store_get(txn, ALERT_ITEM_RECORD, bytes_of_str(runtime->rule.name), &record),
        ERR_NOT_FOUND));
    if (record.len > 0) {
        return plan_stored_item_removal(command, ALERT_ITEM_RECORD, runtime->rule.name);
    }
    alert_journal_prefix(runtime->rule.name, prefix);
    TRY(err_ignore(
        alert_store_for_range(txn, ALERT_ITEM_JOURNAL, prefix, "", copy_first_name, oldest),
        ERR_INCOMPLETE));
    return oldest[0] != '\0' && alert_journal_is_obsolete(&runtime->journal, oldest)
               ? plan_stored_item_removal(command, ALERT_ITEM_JOURNAL, oldest)
               : ERR_OK;
}

static enum err plan_saved_alerts_update(struct next_alert_store_proposal *command,
                                         struct table_txn *txn, struct rule_runtime *runtime)
{
    TRY(rule_runtime_read_saved(runtime, txn));
    const bool has_journal = node_level(command->rules->controller.node) >= LEVEL_FOURTH;
    const struct alert_journal_writer writer = {.alerts = &runtime->alerts,
                                                .rule = runtime->rule.name,
                                                .self = command->rules->self,
                                                .saves_resolved = runtime->delivery.has_receiver,
                                                .now_ms = clk_cluster_ms()};
    char name[ALERT_NAME_MAX + 1];
    struct buf value;
    buf_init(&value, SETTING_LARGE_MAX);
    const bool has_changed = has_journal
                                 ? alert_journal_next_row(&runtime->journal, &writer, name, &value)
                                 : alert_journal_next_record(&runtime->journal, &writer, &value);
    enum err err = ERR_OK;
    if (has_changed && value.len > 0) {
        command->kind = SETTING_CMD_PUT;
        err = alert_store_put_encode(has_journal ? ALERT_ITEM_JOURNAL : ALERT_ITEM_RECORD,
                                     bytes_of_str(has_journal ? name : runtime->rule.name),
                                     buf_bytes(&value), &command->body, NULL);
    } else if (has_changed || has_journal) {
        err = plan_obsolete_state_removal(command, txn, runtime);
    }
    buf_done(&value);
    return err;
}

static enum err plan_orphaned_row_removal(void *context, const char *name, struct bytes value)
{
    (void)value;
    struct next_alert_store_proposal *command = context;
    if (rule_runtime_find_id(command->rules, strtoull(name, NULL, 16)) != NULL) {
        return ERR_OK;
    }
    TRY(plan_stored_item_removal(command, ALERT_ITEM_JOURNAL, name));
    return ERR_INCOMPLETE;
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
    for (size_t i = 0; i < rules->order_count && command->kind == 0; i++) {
        rules->next_saved = (rules->next_saved + 1) % rules->order_count;
        struct rule_runtime *runtime = rules->order[rules->next_saved];
        if (runtime != NULL && runtime->must_save && rule_runtime_is_sender(runtime)) {
            TRY(plan_saved_alerts_update(command, txn, runtime));
            runtime->must_save = command->kind != 0;
        }
    }
    /* While a change of the rules is unread, a record may belong to a rule that is not loaded. */
    if (command->kind == 0 && rules->must_clean_up && alert_rules_is_sender(rules) &&
        !loop_timer_is_set(&rules->read_timer)) {
        TRY(alert_store_for_each(txn, ALERT_ITEM_RECORD, plan_orphaned_alerts_removal, command));
        TRY(alert_store_for_each(txn, ALERT_ITEM_SILENCE, plan_expired_silence_removal, command));
        TRY(err_ignore(
            alert_store_for_each(txn, ALERT_ITEM_JOURNAL, plan_orphaned_row_removal, command),
            ERR_INCOMPLETE));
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
        loop_timer_after(controller->loop, &rules->save_timer, 0, propose_alert_command);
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
    loop_timer_after_if_unset(rules->controller.loop, &rules->save_timer,
                              CLK_MS(rules->count / RULES_PER_DELAY_MS), propose_alert_command);
}
