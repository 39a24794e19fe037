/* Implements `flotilla rules`, which manages alerting rules. A rule is a log or metric query that
 * fires when it returns a result. */
#include "alert_rules/rule.h"
#include "alerts_cli/alerts_cli.h"
#include "text/text.h"
#include "json/json_out.h"

#include <stdio.h>

enum {
    ALERTS_SHOWN = 20,          /* of each rule, below the table of rules */
    RULE_BODY_MAX = 1024 * 1024 /* generous, because the server enforces the real limits */
};

static enum err append_alert_details(const char *name, const json_t *alert, struct buf *to)
{
    const char *key = NULL;
    const json_t *value = NULL;
    TRY(buf_printf(to, "%s is %s since %s with the value %s%s", name, client_text(alert, "state"),
                   client_text(alert, "since"), client_text(alert, "value"),
                   json_object_size(json_object_get(alert, "labels")) > 0 ? ":" : ""));
    json_object_foreach(json_object_get(alert, "labels"), key, value)
    {
        TRY(buf_printf(to, " %s=%s", key, json_string_value(value)));
    }
    return ERR_OK;
}

static enum err append_rule_problem(const char *name, const json_t *rule, struct buf *to)
{
    const json_t *delivery = json_object_get(rule, "delivery");
    TRY(buf_printf(to, "%s: %s", name, client_text(rule, "problem")));
    if (client_number(delivery, "failures") == 0) {
        return ERR_OK;
    }
    return buf_printf(to, " (attempt %llu; next attempt at %s)",
                      (unsigned long long)client_number(delivery, "failures"),
                      client_text(delivery, "next_attempt"));
}

/* Hides the control characters from offset `at` on, also if writing the line failed with `err`. */
static enum err sanitize_and_end_line(struct buf *to, size_t at, enum err err)
{
    text_hide_controls(to->data + at, to->len - at);
    TRY(err);
    return buf_printf(to, "\n");
}

/* Appends the rule's firing and pending alerts and its error, if any. They are printed below the
 * table. */
static enum err append_rule_details(const json_t *rule, struct buf *to)
{
    const char *name = client_text(rule, "name");
    const json_t *alerts = json_object_get(rule, "alerts");
    const size_t shown = min_u64(json_array_size(alerts), ALERTS_SHOWN);
    for (size_t i = 0; i < shown; i++) {
        const size_t at = to->len;
        TRY(sanitize_and_end_line(to, at,
                                  append_alert_details(name, json_array_get(alerts, i), to)));
    }
    const unsigned long long count =
        max_u64(client_number(rule, "alert_count"), json_array_size(alerts));
    if (count > shown) {
        TRY(buf_printf(to, "%s has %llu more alerts: see flotilla alerts ls\n", name,
                       count - shown));
    }
    if (json_is_true(json_object_get(rule, "late"))) {
        TRY(buf_printf(to, "%s is evaluated late\n", name));
    }
    if (client_text(rule, "problem")[0] == '\0') {
        return ERR_OK;
    }
    const size_t at = to->len;
    return sanitize_and_end_line(to, at, append_rule_problem(name, rule, to));
}

static int print_rules(const struct cli_work *work, const json_t *rules)
{
    static const struct cli_column COLUMNS[] = {
        {"RULE", "name", cli_text_cell},          {"STATE", "state", cli_text_cell},
        {"HEALTH", "health", cli_field_cell},     {"FOR", "for", cli_text_cell},
        {"RECEIVER", "receiver", cli_text_cell},  {"WEBHOOK", "webhook_host", cli_text_cell},
        {"LANGUAGE", "language", cli_field_cell}, {"QUERY", "query", cli_text_cell}};
    struct buf details;
    enum err err = ERR_OK;
    buf_init(&details, 64 * RULE_BODY_MAX);
    for (size_t i = 0; i < json_array_size(rules) && err == ERR_OK; i++) {
        err = append_rule_details(json_array_get(rules, i), &details);
    }
    int code = cli_print_columns(work, COLUMNS, COUNT_OF(COLUMNS), rules);
    if (code == CLIENT_OK) {
        code = client_print(&work->client, buf_bytes(&details));
    }
    buf_done(&details);
    return code;
}

int cli_rules_ls(const struct cli_work *work)
{
    char target[64];
    json_t *all = NULL;
    const int len = snprintf(target, sizeof(target), "/v1/flotilla/%s?stale",
                             alerts_cli_options_of(work)->all ? "alerts" : "rules");
    if (!work->options.json) {
        (void)snprintf(target + len, sizeof(target) - (size_t)len, "&limit_alerts=%d",
                       ALERTS_SHOWN);
    }
    CLIENT_TRY(cli_alerts_read_pages(work, target, false, &all));
    const json_t *rules = json_object_get(all, "rules");
    const int code =
        work->options.json ? client_print_json(&work->client, rules) : print_rules(work, rules);
    json_decref(all);
    return code;
}

/* Converts NAME=VALUE arguments to a JSON object in `scratch`. `*ret_json` is borrowed from
 * `scratch`, and stays unchanged if there are no arguments. */
static int name_value_args_to_json(const struct cli_work *work, const struct flag_texts *pairs,
                                   struct buf *scratch, const char **ret_json)
{
    struct json_out out;
    json_out_init(&out, scratch, false);
    json_out_object(&out);
    for (size_t i = 0; i < pairs->count; i++) {
        const char *value = strchr(pairs->at[i], '=');
        if (value == NULL) {
            return cli_usage(work->call, "--label and --annotation must have the form NAME=VALUE");
        }
        json_out_key_bytes(&out, bytes_of(pairs->at[i], (size_t)(value - pairs->at[i])));
        json_out_str(&out, value + 1);
    }
    json_out_object_end(&out);
    if (out.err != ERR_OK || buf_append(scratch, bytes_of("", 1)) != ERR_OK) {
        return cli_usage(work->call, "the labels or annotations are too long");
    }
    *ret_json = pairs->count > 0 ? (const char *)scratch->data : *ret_json;
    return CLIENT_OK;
}

static bool is_valid_in_both_languages(const char *query)
{
    const struct bytes text = text_trim(bytes_of_str(query));
    return rule_choose_language(text, NULL) !=
               rule_choose_language(text, &(struct rule){.language = RULE_LANGUAGE_PROMQL}) &&
           rule_choose_language(text, NULL) == RULE_LANGUAGE_LOGQL;
}

int cli_rules_set(const struct cli_work *work)
{
    const struct alerts_cli_options *options = alerts_cli_options_of(work);
    struct cli_alerts_json_body_field fields[] = {
        {"labels", NULL, CLI_ALERT_JSON},
        {"annotations", NULL, CLI_ALERT_JSON},
        {"query", work->words.at[1], CLI_ALERT_TEXT},
        {"webhook", options->webhook, CLI_ALERT_TEXT},
        {"receiver", options->receiver, CLI_ALERT_TEXT},
        {"alertname", options->alertname, CLI_ALERT_TEXT},
        {"language", options->language, CLI_ALERT_TEXT},
        {"record", options->record, CLI_ALERT_TEXT},
        {"group", options->group, CLI_ALERT_TEXT},
        {"keep_firing_for", options->keep_firing_for, CLI_ALERT_DURATION},
        {"for", options->since, CLI_ALERT_DURATION},
        {"every", options->every, CLI_ALERT_DURATION},
        {0}};
    struct buf labels;
    struct buf annotations;
    buf_init(&labels, RULE_BODY_MAX / 4);
    buf_init(&annotations, RULE_BODY_MAX / 4);
    int code = name_value_args_to_json(work, &options->labels, &labels, &fields[0].value);
    if (code == CLIENT_OK) {
        code = name_value_args_to_json(work, &options->annotations, &annotations, &fields[1].value);
    }
    if (code == CLIENT_OK) {
        code = cli_alerts_send_json(work, HTTP1_METHOD_PUT, CLI_RULE_TARGET, work->words.at[0],
                                    fields);
    }
    if (code == CLIENT_OK && options->language == NULL &&
        is_valid_in_both_languages(work->words.at[1])) {
        (void)client_fail(&work->client, CLIENT_OK,
                          "the query is valid in both languages, and a new rule is read as LogQL: "
                          "for metrics, add --language promql");
    }
    buf_done(&labels);
    buf_done(&annotations);
    return code;
}

int cli_rules_rm(const struct cli_work *work)
{
    return cli_alerts_confirm_and_remove(work, CLI_RULE_TARGET, "alerting rule");
}

int cli_rules_test(const struct cli_work *work)
{
    return cli_alerts_send_test(work, "rule");
}

static int set_builtin_rule_enabled(const struct cli_work *work, const char *enabled)
{
    const struct alerts_cli_options *options = alerts_cli_options_of(work);
    const struct cli_alerts_json_body_field fields[] = {
        {"enabled", enabled, CLI_ALERT_JSON},
        {"receiver", options->receiver, CLI_ALERT_TEXT},
        {"for", options->since, CLI_ALERT_DURATION},
        {"every", options->every, CLI_ALERT_DURATION},
        {0}};
    return cli_alerts_send_json(work, HTTP1_METHOD_PUT, "/v1/flotilla/alerts/builtin/",
                                work->words.at[0], fields);
}

int cli_rules_enable(const struct cli_work *work)
{
    return set_builtin_rule_enabled(work, "true");
}

int cli_rules_disable(const struct cli_work *work)
{
    return set_builtin_rule_enabled(work, "false");
}
