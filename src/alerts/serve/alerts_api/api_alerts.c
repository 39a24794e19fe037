/* Implements the API endpoints for alerts, receivers and silences.
 *
 *   GET         alerts                 all rules with their alerts, the receivers and the silences
 *   PUT, DELETE alerts/receivers/NAME  {"url", "format", "secret"}
 *   PUT, DELETE alerts/silences/ID     {"matchers", "duration", "comment"}
 *   POST        alerts/test            {"receiver"} or {"rule"} */
#include "alert_rules/alert_rules.h"
#include "alert_rules/builtin_rules.h"
#include "alert_rules/notification.h"
#include "alert_rules/silence.h"
#include "alerts_api/alerts_api.h"
#include "clk/clk_now.h"
#include "text/text.h"
#include "web/web_url_cache.h"

struct receiver_json_context {
    struct alert_rules_controller *rules;
    struct json_out *out;
};

static enum err write_receiver(void *context, const char *name, struct bytes value)
{
    const struct receiver_json_context *listing = context;
    struct json_out *out = listing->out;
    struct receiver receiver;
    if (receiver_decode(bytes_of_str(name), value, &receiver)) {
        const char *problem = alert_rules_receiver_key_error(listing->rules, &receiver);
        json_out_object(out);
        json_out_field_str(out, "name", name);
        json_out_field_str(out, "format", RECEIVER_FORMATS[receiver.format]);
        json_out_field_bytes(out, "host", receiver.host);
        json_out_field_bool(out, "signed", receiver.is_signed);
        json_out_field_bool(out, "encrypted", receiver.is_encrypted);
        json_out_field_str(out, "problem", problem != NULL ? problem : "");
        json_out_object_end(out);
    }
    return out->err;
}

static enum err write_silence(void *context, const char *id, struct bytes value)
{
    struct json_out *out = context;
    struct silence silence;
    if (silence_decode(value, clk_cluster_ms(), &silence)) {
        json_out_object(out);
        json_out_field_str(out, "id", id);
        json_out_field_bytes(out, "matchers", silence.matchers);
        alerts_write_time(out, "starts_at", silence.start_ms);
        alerts_write_time(out, "ends_at", silence.end_ms);
        json_out_field_bytes(out, "comment", silence.comment);
        json_out_field_bytes(out, "created_by", silence.author);
        json_out_object_end(out);
    }
    return out->err;
}

static enum err render_alerts(struct api_read *read, struct json_out *out,
                              const struct node_snapshot *snapshot, uint64_t index)
{
    (void)index;
    json_out_object(out);
    json_out_field_u64(out, "sender", alert_rules_sender_node(api_context(&read->ask)));
    enum err err = alerts_api_write_rules(&read->ask, snapshot->txn, true, out);
    json_out_field_array(out, "receivers");
    if (err == ERR_OK) {
        struct receiver_json_context listing = {api_context(&read->ask), out};
        err = alert_store_for_each(snapshot->txn, ALERT_ITEM_RECEIVER, write_receiver, &listing);
    }
    json_out_array_end(out);
    json_out_field_array(out, "silences");
    if (err == ERR_OK) {
        err = alert_store_for_each(snapshot->txn, ALERT_ITEM_SILENCE, write_silence, out);
    }
    json_out_array_end(out);
    json_out_object_end(out);
    return err;
}

void alerts_api_list_alerts(const struct web_ask *request)
{
    api_read_render(request, render_alerts);
}

static enum err encode_put_receiver_command(void *context, struct table_txn *txn)
{
    const struct alert_put_request *put = context;
    struct receiver receiver = {.name = put->request->rest};
    struct bytes format = {NULL, 0};
    const struct web_field fields[] = {{"url", WEB_STRING, &receiver.url},
                                       {"format", WEB_STRING, &format},
                                       {"secret", WEB_STRING, &receiver.secret}};
    TRY(web_json_fields_only(put->body, fields, COUNT_OF(fields), put->note));
    TRY(receiver_validate(&receiver, format, put->note));
    TRY(alert_rules_encode_receiver(api_context(put->request), &receiver, put->command, put->note));
    return alerts_api_check_item_limit(put, txn, ALERT_ITEM_RECEIVER, RECEIVERS_MAX);
}

void alerts_api_change_receiver(const struct web_ask *request)
{
    alerts_api_put_or_delete_item(request, ALERT_ITEM_RECEIVER, encode_put_receiver_command);
}

static enum err encode_put_silence_command(void *context, struct table_txn *txn)
{
    const struct alert_put_request *put = context;
    struct silence silence = {.start_ms = clk_cluster_ms(),
                              .author = web_call(put->request->http).principal};
    uint64_t duration_ms = 0;
    const struct web_field fields[] = {{"matchers", WEB_STRING, &silence.matchers},
                                       {"duration", WEB_DURATION, &duration_ms},
                                       {"comment", WEB_STRING, &silence.comment}};
    TRY(web_json_fields_only(put->body, fields, COUNT_OF(fields), put->note));
    silence.end_ms = silence.start_ms + duration_ms;
    TRY(silence_put_encode(put->request->rest, &silence, put->command, put->note));
    return alerts_api_check_item_limit(put, txn, ALERT_ITEM_SILENCE, SILENCES_MAX);
}

void alerts_api_change_silence(const struct web_ask *request)
{
    alerts_api_put_or_delete_item(request, ALERT_ITEM_SILENCE, encode_put_silence_command);
}

/* ---- test notifications ---------------------------------------------------------------------- */

struct test_notification {
    struct web_fetch visit; /* must be the first member, because it begins with struct web_op */
    struct web_ask request;
    enum receiver_format format;
};

/* The destination of a test notification, and the request for it. */
struct test_notification_target {
    struct alert_rules_controller *rules;
    struct bytes receiver;
    struct bytes rule;
    const char *console;
    enum receiver_format format;
    struct notification_request request;
    struct err_note note;
};

static enum err build_test_notification_request(void *context, struct table_txn *txn)
{
    struct test_notification_target *target = context;
    struct rule rule = {.receiver = target->receiver};
    struct receiver receiver;
    if (target->rule.len > 0) {
        struct bytes value = {NULL, 0};
        TRY(err_ignore(alert_store_get(txn, ALERT_ITEM_RULE, target->rule, &value), ERR_NOT_FOUND));
        struct builtin_rule_options builtin;
        if (value.len == 0 && builtin_options_get(txn, target->rule, &builtin) == ERR_OK) {
            rule.receiver = builtin.receiver;
        } else if (!rule_decode("", value, &rule)) {
            return err_note_set(&target->note, ERR_NOT_FOUND, "the rule does not exist");
        }
    }
    enum err err = receiver_of_rule(txn, &rule, &receiver);
    if (err == ERR_NOT_FOUND) {
        const struct bytes name = receiver_name_of_rule(&rule);
        return err_note_set(&target->note, err, "receiver \"%.*s\" does not exist",
                            BYTES_PRINT(text_truncate(name, ALERT_NAME_MAX)));
    }
    TRY(err);
    target->format = receiver.format;
    struct buf plain;
    const char *problem = alert_rules_decrypt_receiver(target->rules, &receiver, &plain);
    err = problem != NULL
              ? err_note_set(&target->note, ERR_CONFLICT, "%s", problem)
              : notification_build_test_request(&receiver, target->console, clk_cluster_ms(),
                                                &target->request, &target->note);
    secret_box_wipe_plaintext(&plain);
    return err;
}

static void on_test_notification_done(struct web_fetch *visit, enum err err, struct bytes response,
                                      struct err_note *note)
{
    const struct test_notification *test = CONTAINER_OF(visit, struct test_notification, visit);
    struct json_out out;
    if (err == ERR_OK) {
        err = notification_check_response(test->format, response, note);
    }
    if (err != ERR_OK) {
        web_refuse_status(test->request.frontend, test->request.http, 502, "notification_failed",
                          "the test notification was not delivered: %s",
                          note->text[0] != '\0' ? note->text : err_text(err));
        return;
    }
    web_json_object_begin(&test->request, &out);
    json_out_field_str(&out, "format", RECEIVER_FORMATS[test->format]);
    web_send_json_object(&test->request, &out);
}

void alerts_api_test_notification(const struct web_ask *request)
{
    struct test_notification *test = web_op_new(request->frontend, request->http, sizeof(*test));
    if (test == NULL) {
        return;
    }
    json_t *body = NULL;
    struct test_notification_target target = {
        .rules = api_context(request),
        .console = node_config(request->frontend->web->node)->http_addr};
    const struct web_field fields[] = {{"receiver", WEB_STRING, &target.receiver},
                                       {"rule", WEB_STRING, &target.rule}};
    enum err err = web_json_parse(request->http->body, &body, &target.note);
    if (err == ERR_OK) {
        err = web_json_fields_only(body, fields, COUNT_OF(fields), &target.note);
    }
    if (err == ERR_OK && target.receiver.len > 0 && target.rule.len > 0) {
        err = err_note_set(&target.note, ERR_BAD_INPUT, "name a receiver or a rule, not both");
    }
    if (err == ERR_OK) {
        err = node_peek(request->frontend->web->edge, 0, build_test_notification_request, &target);
    }
    if (err != ERR_OK) {
        web_refuse(request->frontend, request->http, err, "%s",
                   target.note.text[0] != '\0' ? target.note.text : err_text(err));
    } else {
        test->request = *request;
        test->format = target.format;
        test->visit.done = on_test_notification_done;
        web_fetch_start(&test->visit,
                        &(struct web_fetch_request){.url = buf_bytes(&target.request.url),
                                                    .body = buf_bytes(&target.request.body)});
    }
    notification_request_free(&target.request);
    json_decref(body);
}
