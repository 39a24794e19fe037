/* Defines how a rule is stored. An alerting rule raises an alert for each series that its query
 * returns, and a recording rule stores the series. These functions may be called on any thread.
 *
 *   value = 1 | for varint | every varint | query blob | webhook blob
 *         | 3 | the same | receiver blob | alertname blob | labels blob | annotations blob
 *         | 4 | the same | language u8 | keep firing varint | offset varint | limit varint
 *             | position varint | record blob | group blob | file blob
 *
 * A rule has the newest version that the cluster's feature level allowed when it was stored, except
 * that version 1 is preferred to version 3. */
#ifndef ALERT_RULES_RULE_H
#define ALERT_RULES_RULE_H

#include "alert_rules/alert_store.h"
#include "logql_promql_parser/ql_parser.h"

enum {
    /* Limit (count): The alerting and recording rules of a cluster. */
    ALERT_RULES_MAX = 20000,
    /* Limit (bytes): The query of a rule. */
    RULE_QUERY_MAX = 16000,
    RULE_ALERTNAME_MAX = 200,
    RULE_GROUP_MAX = 4096, /* maximum bytes of the name of a group, a file or a recorded metric */
    RULE_PAIRS_MAX = 64,   /* maximum number of labels, and of annotations */
    RULE_PAIRS_BYTES_MAX = 16000, /* maximum size of the labels, and of the annotations */
    RULE_EVERY_DEFAULT_MS = 15000
};

/* What the evaluation of a rule does. */
enum rule_evaluation_kind {
    RULE_SOURCE_QUERY,    /* runs `query`, as every stored rule does */
    RULE_SOURCE_PROBLEMS, /* reads the list of problems (problem_alerts.h) */
    RULE_SOURCE_HEARTBEAT /* raises no alert, but makes a heartbeat notification due */
};

/* These numbers are stored. */
enum rule_language {
    RULE_LANGUAGE_DETECTED, /* by rule_detect_dialect; only in versions 1 and 3 */
    RULE_LANGUAGE_LOGQL,
    RULE_LANGUAGE_PROMQL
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
    /* These fields need version 4. */
    enum rule_language language;
    uint64_t keep_firing_ms; /* an alert resolves once its series has been missing for this long */
    uint64_t offset_ms;      /* the query reads the data as of this long before the evaluation */
    uint32_t limit;          /* an evaluation that returns more series fails; 0 for no limit */
    uint32_t position;       /* the rules of a group are evaluated in this order */
    struct bytes record;     /* the metric that a recording rule stores */
    struct bytes group;      /* with `file`, identifies the rule's group */
    struct bytes file;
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
/* Returns how many rules a cluster of this feature level can have. */
size_t rule_count_max(uint32_t level);
/* Returns the language in which a valid rule is evaluated. */
enum ql_dialect rule_dialect(const struct rule *rule);
/* Returns the language for a new rule that names none. `previous` is the rule that it replaces, or
 * NULL. A query that is valid in both languages keeps the previous language, and is otherwise
 * LogQL, unless it selects by metric name. Returns RULE_LANGUAGE_DETECTED for an invalid query. */
enum rule_language rule_choose_language(struct bytes query, const struct rule *previous);
/* Returns ERR_BAD_INPUT, with the reason in `note`, if `for_ms` or `every_ms` is out of the range
 * for built-in rules and for versions 1 and 3. */
ERR_CHECKED enum err rule_check_durations(uint64_t for_ms, uint64_t every_ms,
                                          struct err_note *note);
/* Validates a rule and writes the body of the SETTING_CMD_PUT that stores it as `name` in a cluster
 * of this feature level; `rule->name` is ignored. Returns ERR_BAD_INPUT or ERR_TOO_LARGE, or
 * ERR_UNSUPPORTED if an older node would misread the rule, with the reason in `note`. */
ERR_CHECKED enum err rule_put_encode(struct bytes name, const struct rule *rule, uint32_t level,
                                     struct buf *to, struct err_note *note);
/* Appends the rule's stored value. Returns ERR_FULL if it does not fit. */
ERR_CHECKED enum err rule_encode(const struct rule *rule, struct buf *to);
/* Decodes a stored value, from which the rule borrows. Returns false if this version cannot. */
bool rule_decode(const char *name, struct bytes value, struct rule *ret_rule);

typedef enum err rule_visit_fn(void *context, const struct rule *rule);
/* Calls `visit` for each rule from the name `from` on, which may be "". The rule is borrowed from
 * the transaction. Rows that this version cannot decode are skipped. */
ERR_CHECKED enum err rule_for_each(struct table_txn *txn, const char *from, rule_visit_fn *visit,
                                   void *context);

#endif
