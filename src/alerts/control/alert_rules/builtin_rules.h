/* Defines the built-in alerting rules, and stores an operator's options for them. May be called on
 * any thread.
 *
 * There is one rule for each problem code, and the heartbeat (ADR 0114). A built-in rule is
 * evaluated only if it has a receiver or was enabled explicitly. A stored rule of the same name
 * replaces it.
 *
 *   value = 3 | mode u8 | for varint | every varint | receiver blob */
#ifndef ALERT_RULES_BUILTIN_RULES_H
#define ALERT_RULES_BUILTIN_RULES_H

#include "alert_rules/rule.h"
#include "problem/problem.h"

/* These numbers are stored. */
enum builtin_rule_enablement {
    BUILTIN_AUTO, /* evaluated if it has a receiver */
    BUILTIN_ENABLED,
    BUILTIN_DISABLED
};

struct builtin_rule_options {
    enum builtin_rule_enablement mode;
    uint64_t for_ms;
    uint64_t every_ms;
    struct bytes receiver; /* borrowed; empty for the default receiver */
};

/* What a rule that is older than the list of problems keeps as it was released. */
struct builtin_rule_compat_override {
    enum problem_code code;
    const char *name;
    uint64_t for_ms;
    const char *severity;
    const char *value_param; /* an alert's value is this parameter divided by `value_divisor` */
    double value_divisor;
    const char *query; /* PromQL that clients can run; it only approximates the problem */
};

/* True if the built-in rule `name` raises alerts for the problems with this code. In that case,
 * `ret_override` is the rule's override, or NULL. */
bool builtin_rule_covers_problem_code(const char *name, enum problem_code code,
                                      const struct builtin_rule_compat_override **ret_override);
/* True if the built-in rule `name` is one of those that binaries of LEVEL_THIRD have. */
bool builtin_rule_is_legacy(const char *name);
/* Writes the name of the rule that notifies of the problems with this code. */
void builtin_rule_name(enum problem_code code, char ret_name[ALERT_NAME_MAX + 1]);

/* Returns the options in effect. Returns ERR_NOT_FOUND if no built-in rule has this name. */
ERR_CHECKED enum err builtin_options_get(struct table_txn *txn, struct bytes name,
                                         struct builtin_rule_options *ret_options);
/* Validates the options and writes the body of the SETTING_CMD_PUT that stores them. Returns
 * ERR_BAD_INPUT with the reason in `note`. */
ERR_CHECKED enum err builtin_options_encode(struct bytes name,
                                            const struct builtin_rule_options *options,
                                            struct buf *to, struct err_note *note);
/* Calls `visit` for each built-in rule that no stored rule replaces, active or not. */
ERR_CHECKED enum err builtin_rules_for_each(struct table_txn *txn, rule_visit_fn *visit,
                                            void *context);

#endif
