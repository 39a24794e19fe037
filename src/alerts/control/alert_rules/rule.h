/* Defines how an alerting rule is stored. A rule is a query that raises an alert for each series
 * that it returns. These functions may be called on any thread.
 *
 *   value = 1 | for varint | every varint | query blob | webhook blob
 *         | 3 | the same | receiver blob | alertname blob | labels blob | annotations blob
 *
 * Version 1 is used whenever it can hold the rule, so that such rules work during an upgrade. */
#ifndef ALERT_RULES_RULE_H
#define ALERT_RULES_RULE_H

#include "alert_rules/alert_store.h"
#include "logql_promql_parser/ql_parser.h"

enum {
    ALERT_RULES_MAX = 200,
    RULE_QUERY_MAX = 4000,
    RULE_ALERTNAME_MAX = 200,
    RULE_PAIRS_MAX = 20,         /* maximum number of labels, and of annotations */
    RULE_PAIRS_BYTES_MAX = 4000, /* maximum size of the labels, and of the annotations */
    RULE_EVERY_DEFAULT_MS = 15000
};

/* What the evaluation of a rule does. */
enum rule_evaluation_kind {
    RULE_SOURCE_QUERY,    /* runs `query`, as every stored rule does */
    RULE_SOURCE_PROBLEMS, /* reads the list of problems (problem_alerts.h) */
    RULE_SOURCE_HEARTBEAT /* raises no alert, but makes a heartbeat notification due */
};

/* All slices are borrowed, and all except `query` may be empty. */
struct rule {
    char name[ALERT_NAME_MAX + 1];
    uint64_t for_ms;   /* an alert fires once the query has returned its series for this long */
    uint64_t every_ms; /* interval between evaluations */
    struct bytes query;
    struct bytes webhook;     /* URL to notify */
    struct bytes receiver;    /* name of the receiver to notify; excludes `webhook` */
    struct bytes alertname;   /* value of the label "alertname", if that is not `name` */
    struct bytes labels;      /* a label set (labels.h) of templates (alert_template.h) */
    struct bytes annotations; /* like `labels` */
    /* The remaining fields are set by builtin_rules.h. */
    enum rule_evaluation_kind source;
    bool is_builtin;
    bool is_disabled; /* switched off by an operator */
    bool is_inactive; /* not evaluated, because it is disabled or has no receiver */
};

static inline struct bytes rule_alertname(const struct rule *rule)
{
    return rule->alertname.len > 0 ? rule->alertname : bytes_of_str(rule->name);
}

/* Detects the language of a rule's query: LogQL, unless the query is valid only as PromQL. Returns
 * ERR_BAD_INPUT, with the reason in `note`, if the query is valid in neither language or returns
 * log lines instead of numbers. */
ERR_CHECKED enum err rule_detect_dialect(struct bytes query, enum ql_dialect *ret_dialect,
                                         struct err_note *note);
/* Returns ERR_BAD_INPUT, with the reason in `note`, if `for_ms` or `every_ms` is out of range. */
ERR_CHECKED enum err rule_check_durations(uint64_t for_ms, uint64_t every_ms,
                                          struct err_note *note);
/* Validates a rule and writes the body of the SETTING_CMD_PUT that stores it as `name`;
 * `rule->name` is ignored. Returns ERR_BAD_INPUT or ERR_TOO_LARGE, with the reason in `note`. */
ERR_CHECKED enum err rule_put_encode(struct bytes name, const struct rule *rule, struct buf *to,
                                     struct err_note *note);
/* Appends the rule's stored value. Returns ERR_FULL if it does not fit. */
ERR_CHECKED enum err rule_encode(const struct rule *rule, struct buf *to);
/* Decodes a stored value, from which the rule borrows. Returns false if this version cannot. */
bool rule_decode(const char *name, struct bytes value, struct rule *ret_rule);

typedef enum err rule_visit_fn(void *context, const struct rule *rule);
/* Calls `visit` for each rule, in order of name. The rule is borrowed from the transaction. Rows
 * that this version cannot decode are skipped. */
ERR_CHECKED enum err rule_for_each(struct table_txn *txn, rule_visit_fn *visit, void *context);

#endif
