/* Declares the commands for alerting: rules, alerts, receivers and silences. */
#ifndef ALERTS_CLI_ALERTS_CLI_H
#define ALERTS_CLI_ALERTS_CLI_H

#include "telemetry_cli/telemetry_cli.h"
#include "json/json_out.h"

#define CLI_RULE_TARGET "/v1/flotilla/rules/"

extern const struct cli_table ALERTS_CLI;

/* The flag values of this subsystem's commands. */
struct alerts_cli_options {
    struct cli_options common;
    const char *since; /* --since, or --for of a rule or a silence */
    uint64_t limit;    /* CLI_NOT_GIVEN without --limit */
    const char *every;
    const char *webhook;
    const char *receiver;
    const char *alertname;
    const char *language;
    const char *keep_firing_for;
    const char *record;
    const char *group;
    const char *format;
    const char *signing_secret;
    const char *routing_key;
    const char *username;
    const char *password;
    const char *from;
    const char *repeat;
    struct flag_texts to;
    struct flag_texts matchers;
    const char *comment;
    struct flag_texts labels;
    struct flag_texts annotations;
    bool all;
    bool prune;
};

static inline struct alerts_cli_options *alerts_cli_options_of(const struct cli_work *work)
{
    return work->own;
}

int cli_rules_ls(const struct cli_work *work);
int cli_rules_set(const struct cli_work *work);
int cli_rules_rm(const struct cli_work *work);
int cli_rules_import(const struct cli_work *work);
int cli_rules_test(const struct cli_work *work);
int cli_rules_enable(const struct cli_work *work);
int cli_rules_disable(const struct cli_work *work);
int cli_alerts_ls(const struct cli_work *work);
int cli_alerts_history(const struct cli_work *work);
int cli_receivers_ls(const struct cli_work *work);
int cli_receivers_set(const struct cli_work *work);
int cli_receivers_rm(const struct cli_work *work);
int cli_receivers_test(const struct cli_work *work);
int cli_silences_ls(const struct cli_work *work);
int cli_silences_add(const struct cli_work *work);
int cli_silences_rm(const struct cli_work *work);

/* Reads all pages of the rules at `target`, which ends with a query. The caller owns `*ret_json`.
 * With `is_quiet`, a failure is not printed. */
int cli_alerts_read_pages(const struct cli_work *work, const char *target, bool is_quiet,
                          json_t **ret_json);

/* Returns the rule or receiver with this name in the array `rows`, or NULL. */
const json_t *cli_alerts_find_named(const json_t *rows, const char *name);
/* Warns if --receiver or --webhook replaces the destination of the rule `stored`, which may be
 * NULL. If the rule `is_replaced` as a whole, the absence of both flags does that too. */
void cli_warn_of_dropped_receiver(const struct cli_work *work, const json_t *stored,
                                  bool is_replaced);

/* Chooses the names of imported rules, so that a rule replaces its earlier version and no other. */
struct cli_rule_names {
    json_t *by_title;    /* arrays of the stored rules that no imported rule has replaced yet */
    json_t *taken;       /* an object with a key for each name in use */
    const json_t *files; /* an object with a key for each file of this import */
};

void cli_rule_names_init(struct cli_rule_names *names, const json_t *stored, const json_t *files);
void cli_rule_names_free(struct cli_rule_names *names);
/* Writes the name for the rule with this request body. `base` is the name that its file
 * suggests. */
void cli_rule_names_choose(struct cli_rule_names *names, const char *base, const json_t *rule,
                           char *dest, size_t size);

/* A field of a request's JSON body. */
struct cli_alerts_json_body_field {
    const char *key;   /* NULL ends a list of fields */
    const char *value; /* NULL omits the field */

    enum {
        CLI_ALERT_TEXT,
        CLI_ALERT_DURATION,
        CLI_ALERT_JSON
    } kind;
};

/* Sends a JSON object with `fields` to the path `prefix` followed by `name`. */
int cli_alerts_send_json(const struct cli_work *work, enum http1_method method, const char *prefix,
                         const char *name, const struct cli_alerts_json_body_field *fields);
/* Asks for confirmation, and deletes the path `prefix` followed by the command's argument. */
int cli_alerts_confirm_and_remove(const struct cli_work *work, const char *prefix,
                                  const char *noun);
/* Sends a test notification. `key` says what the argument names: "receiver" or "rule". */
int cli_alerts_send_test(const struct cli_work *work, const char *key);

#endif
