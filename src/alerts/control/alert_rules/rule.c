/* Validates alerting rules, and encodes and decodes them as settings. See rule.h. */
#include "alert_rules/rule.h"

#include "alert_template/alert_template.h"
#include "lines/labels.h"
#include "url_fetch/url_fetch.h"

#include <stdio.h>

#define RULE_TIME_MAX_MS UINT64_C(86400000)

enum {
    RULE_FIRST_VERSION = 1,
    RULE_FIRST_TEXTS_MAX = 1000, /* maximum bytes of query and webhook URL in version 1 */
    RULE_EVERY_MIN_MS = 100,
    RULE_TREE_MAX = 1024 * 1024 /* maximum bytes for the syntax tree of a parsed query */
};

_Static_assert(RULE_FIRST_TEXTS_MAX + 16 <= SETTING_VALUE_MAX, "version 1 fits a small setting");

static enum err check_rule_query(struct bytes text, enum ql_dialect dialect, struct err_note *note)
{
    struct arena arena;
    struct ql_query query;
    arena_init(&arena, 4096, RULE_TREE_MAX);
    enum err err = ql_parse(text, dialect, &arena, &query, note);
    if (err == ERR_OK && query.expr == NULL) {
        err = err_note_set(note, ERR_BAD_INPUT,
                           "the query returns log entries, but a rule needs a metric query such as "
                           "sum(count_over_time(QUERY [5m])) > 10");
    }
    arena_done(&arena);
    return err;
}

enum err rule_detect_dialect(struct bytes query, enum ql_dialect *ret_dialect,
                             struct err_note *note)
{
    struct err_note logql_error = {""};
    struct err_note promql_error = {""};
    if (check_rule_query(query, QL_DIALECT_LOGQL, &logql_error) == ERR_OK) {
        *ret_dialect = QL_DIALECT_LOGQL;
        return ERR_OK;
    }
    /* Do not try a bare selector as PromQL: a log selector would parse as a metric selector and
     * never match anything. */
    const bool is_selector = bytes_has_prefix(query, BYTES_LITERAL("{"));
    if (!is_selector && check_rule_query(query, QL_DIALECT_PROMQL, &promql_error) == ERR_OK) {
        *ret_dialect = QL_DIALECT_PROMQL;
        return ERR_OK;
    }
    return is_selector ? err_note_set(note, ERR_BAD_INPUT, "%s", logql_error.text)
                       : err_note_set(note, ERR_BAD_INPUT, "as LogQL: %.120s; as PromQL: %.110s",
                                      logql_error.text, promql_error.text);
}

enum err rule_check_durations(uint64_t for_ms, uint64_t every_ms, struct err_note *note)
{
    if (for_ms > RULE_TIME_MAX_MS || every_ms < RULE_EVERY_MIN_MS || every_ms > RULE_TIME_MAX_MS) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "\"for\" must be at most 24h, and \"every\" must be from 100ms to 24h");
    }
    return ERR_OK;
}

static enum err check_rule_templates(struct bytes pairs, const char *noun, struct err_note *note)
{
    struct label pair;
    while (labels_next(&pairs, &pair)) {
        const enum err err =
            label_name_is_valid(pair.name)
                ? alert_template_check(pair.value, note)
                : err_note_set(note, ERR_BAD_INPUT, "the name must match [A-Za-z_][A-Za-z0-9_]*");
        if (err != ERR_OK) {
            return err_note_wrap(note, err, "%s %.*s", noun, BYTES_PRINT(pair.name));
        }
    }
    return ERR_OK;
}

static enum err check_rule(const struct rule *rule, struct err_note *note)
{
    enum ql_dialect dialect = QL_DIALECT_LOGQL;
    if (rule->query.len > RULE_QUERY_MAX || rule->alertname.len > RULE_ALERTNAME_MAX) {
        return err_note_set(note, ERR_TOO_LARGE,
                            "the query must not exceed %d bytes, and the alert name %d bytes",
                            RULE_QUERY_MAX, RULE_ALERTNAME_MAX);
    }
    TRY(rule_check_durations(rule->for_ms, rule->every_ms, note));
    if (rule->webhook.len > 0 && !url_fetch_is_valid_url(rule->webhook)) {
        return err_note_set(
            note, ERR_BAD_INPUT,
            "the webhook must be an http or https URL without credentials, of at most "
            "%d bytes",
            URL_FETCH_URL_MAX);
    }
    if (rule->webhook.len > 0 && rule->receiver.len > 0) {
        return err_note_set(note, ERR_BAD_INPUT, "a rule has a webhook or a receiver, not both");
    }
    if (rule->receiver.len > 0) {
        TRY(alert_store_check_name(ALERT_ITEM_RECEIVER, rule->receiver, note));
    }
    TRY(check_rule_templates(rule->labels, "label", note));
    TRY(check_rule_templates(rule->annotations, "annotation", note));
    enum err err = rule_detect_dialect(rule->query, &dialect, note);
    return err == ERR_OK ? ERR_OK : err_note_wrap(note, err, "query");
}

enum err rule_encode(const struct rule *rule, struct buf *to)
{
    const bool is_first =
        rule->query.len + rule->webhook.len <= RULE_FIRST_TEXTS_MAX &&
        rule->receiver.len + rule->alertname.len + rule->labels.len + rule->annotations.len == 0;
    struct writer writer = writer_of(to);
    write_u8(&writer, is_first ? RULE_FIRST_VERSION : ALERT_STORE_VERSION);
    write_varint(&writer, rule->for_ms);
    write_varint(&writer, rule->every_ms);
    write_blob(&writer, rule->query);
    write_blob(&writer, rule->webhook);
    if (!is_first) {
        write_blob(&writer, rule->receiver);
        write_blob(&writer, rule->alertname);
        write_blob(&writer, rule->labels);
        write_blob(&writer, rule->annotations);
    }
    return writer.err;
}

enum err rule_put_encode(struct bytes name, const struct rule *rule, struct buf *to,
                         struct err_note *note)
{
    TRY(alert_store_check_name(ALERT_ITEM_RULE, name, note));
    TRY(check_rule(rule, note));
    struct buf value;
    buf_init(&value, SETTING_LARGE_MAX);
    enum err err = rule_encode(rule, &value);
    if (err == ERR_OK) {
        err = alert_store_put_encode(ALERT_ITEM_RULE, name, buf_bytes(&value), to, note);
    }
    buf_done(&value);
    return err;
}

bool rule_decode(const char *name, struct bytes value, struct rule *ret_rule)
{
    struct rule rule = {0};
    struct reader from = reader_of(value);
    const uint8_t version = read_u8(&from);
    (void)snprintf(rule.name, sizeof(rule.name), "%s", name);
    rule.for_ms = read_varint(&from);
    rule.every_ms = read_varint(&from);
    rule.query = read_blob(&from, RULE_QUERY_MAX);
    rule.webhook = read_blob(&from, URL_FETCH_URL_MAX);
    if (version == ALERT_STORE_VERSION) {
        rule.receiver = read_blob(&from, ALERT_NAME_MAX);
        rule.alertname = read_blob(&from, RULE_ALERTNAME_MAX);
        rule.labels = read_blob(&from, RULE_PAIRS_BYTES_MAX);
        rule.annotations = read_blob(&from, RULE_PAIRS_BYTES_MAX);
    }
    *ret_rule = rule;
    return (version == RULE_FIRST_VERSION || version == ALERT_STORE_VERSION) && reader_ok(&from) &&
           rule_check_durations(rule.for_ms, rule.every_ms, NULL) == ERR_OK;
}

struct rule_visitor {
    rule_visit_fn *visit;
    void *context;
};

static enum err visit_rule_row(void *context, const char *name, struct bytes value)
{
    const struct rule_visitor *visitor = context;
    struct rule rule;
    return rule_decode(name, value, &rule) ? visitor->visit(visitor->context, &rule) : ERR_OK;
}

enum err rule_for_each(struct table_txn *txn, rule_visit_fn *visit, void *context)
{
    struct rule_visitor visitor = {visit, context};
    return alert_store_for_each(txn, ALERT_ITEM_RULE, visit_rule_row, &visitor);
}
