/* Defines the commands of the logs subsystem, with their flags and help texts. */
#include "logs_cli/logs_cli.h"

#include "logs_cli/cli_alerts.h"

/* clang-format off */
#define AT(field) offsetof(struct logs_cli_options, field)
static const struct flag FLAGS_COMMON[] = {CLI_FLAGS_COMMON};
static const struct flag FLAGS_RULE_RM[] = {CLI_FLAG_YES, CLI_FLAGS_COMMON};
#define FLAG_RECEIVER                                                                              \
    {"receiver", FLAG_TEXT, "NAME", "Receiver to notify (default: the receiver named default)",    \
     AT(receiver)}
static const struct flag FLAGS_RULE[] = {
    {"for", FLAG_TEXT, "TIME", "How long a series must match before the alert fires (default 0)",
     AT(since)},
    {"every", FLAG_TEXT, "TIME", "Evaluation interval (default 15s)", AT(every)},
    FLAG_RECEIVER,
    {"webhook", FLAG_TEXT, "URL", "URL to notify instead of a receiver", AT(webhook)},
    {"label", FLAG_TEXTS, "NAME=VALUE", "Add a label to the alerts; repeatable", AT(labels)},
    {"annotation", FLAG_TEXTS, "NAME=TEMPLATE", "Add an annotation, such as summary; repeatable",
     AT(annotations)},
    {"alertname", FLAG_TEXT, "TEXT", "Value of the label alertname (default: the rule's name)",
     AT(alertname)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_RULES_LS[] = {
    {"all", FLAG_SWITCH, NULL, "Include the built-in rules", AT(all)}, CLI_FLAGS_COMMON};
static const struct flag FLAGS_RULES_IMPORT[] = {FLAG_RECEIVER, CLI_FLAGS_COMMON};
static const struct flag FLAGS_RULES_ENABLE[] = {
    {"for", FLAG_TEXT, "TIME", "How long a series must match before the alert fires", AT(since)},
    {"every", FLAG_TEXT, "TIME", "Evaluation interval", AT(every)},
    FLAG_RECEIVER, CLI_FLAGS_COMMON};
static const struct flag FLAGS_ALERTS_HISTORY[] = {
    {"since", FLAG_TEXT, "TIME", "Show entries up to this age (default 7d)", AT(since)},
    {"limit", FLAG_NUMBER, "N", "Show the newest N entries (default 100)", AT(limit)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_RECEIVER[] = {
    {"format", FLAG_TEXT, "FORMAT",
     "webhook, alertmanager, slack, discord, dingtalk, feishu or wecom (default: detected from the URL)",
     AT(format)},
    {"signing-secret", FLAG_TEXT, "SECRET", "Signing secret of a DingTalk or Feishu bot, or @FILE",
     AT(signing_secret)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_SILENCE[] = {
    {"for", FLAG_TEXT, "TIME", "Duration of the silence (default 2h)", AT(since)},
    {"comment", FLAG_TEXT, "TEXT", "Reason for the silence", AT(comment)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_DELETION[] = {
    {"since", FLAG_TEXT, "TIME", "Start of the range: an age such as 10m or 7d, or a timestamp (required)",
     AT(since)},
    {"until", FLAG_TEXT, "TIME", "End of the range: an age, or a timestamp (default: now)", AT(until)},
    CLI_FLAG_YES, CLI_FLAGS_COMMON};
static const struct flag FLAGS_DELETION_RM[] = {CLI_FLAG_YES, CLI_FLAGS_COMMON};
#define FLAGS_OF_LINES                                                                             \
    {"f", FLAG_SWITCH, NULL, "Follow new log entries until Ctrl-C",                       \
     offsetof(struct cli_options, follow)},                                                        \
    {"follow", FLAG_SWITCH, NULL, "Same as -f", offsetof(struct cli_options, follow)},               \
    {"since", FLAG_TEXT, "TIME",                                                                   \
     "Start of the range: an age such as 10m or 7d, or a timestamp (default: 1h before its end)",  \
     AT(since)},                                                                                   \
    {"until", FLAG_TEXT, "TIME",                                                                   \
     "End of the range: an age, or a timestamp such as 2026-01-31T12:00:00Z (default: now)",       \
     AT(until)},                                                                                   \
    {"tail", FLAG_NUMBER, "N", "Show the newest N entries of the range (short: -n; default 1000)", \
     AT(limit)},                                                                                   \
    FLAG_ALIAS("n", "tail"),                                                                       \
    {"limit", FLAG_NUMBER, "N", "Same as --tail", AT(limit)}
static const struct flag FLAGS_LOGS[] = {
    FLAGS_OF_LINES,
    {"grep", FLAG_TEXTS, "TEXT", "Show only entries that contain this text; repeatable",
     AT(greps)},
    {"level", FLAG_TEXT, "LEVEL", "Show only entries of this level or higher: trace, debug, info, warn, error, critical or fatal",
     AT(level)},
    {"trace", FLAG_TEXT, "ID", "Show only entries with this ID in their text or as their trace_id",
     AT(trace)},
    CLI_FLAGS_COMMON};
static const struct flag FLAGS_LOGS_QUERY[] = {
    FLAGS_OF_LINES,
    {"instant", FLAG_SWITCH, NULL, "Print a table of the current values instead of a plot", AT(once)},
    {"step", FLAG_TEXT, "TIME", "Interval between the points of a plot (default: one per column)",
     AT(step)},
    {"promql", FLAG_SWITCH, NULL, "Run a PromQL query on the stored metrics", AT(promql)},
    CLI_FLAGS_COMMON};

static const struct cli_command COMMANDS[] = {
    {"logs", "[SERVICE]", "Show the logs of one service or of all services",
     "Each entry shows its time, its source (the label node, host or instance) and its service.\n"
     "Exit code 4 means that the result may be incomplete; standard error gives the reason.\n",
     "  flotilla logs orders --since 10m --grep timeout\n"
     "  flotilla logs orders --level warn -n 50\n"
     "  flotilla logs --since 2h --until 90m\n"
     "  flotilla logs -f\n"
     "  flotilla logs --trace 4bf92f3577b34da6a3ce929d0e0e4736\n",
     FLAGS_OF(FLAGS_LOGS), .run = cli_logs_lines},
    {"logs query", "QUERY", "Run a LogQL or PromQL query and show logs, a plot or a table",
     "Exit code 4 means that the result may be incomplete; standard error gives the reason.\n",
     "  flotilla logs query '{service_name=\"orders\"} | json | total > 100'\n"
     "  flotilla logs query 'sum by (service_name) (rate({service_name=~\".+\"}[1m]))' --since 6h\n"
     "  flotilla logs query --promql --instant 'sum by (job) (up)'\n",
     FLAGS_OF(FLAGS_LOGS_QUERY), .run = cli_logs_query},
    {"log-deletions add", "QUERY", "Permanently delete the log entries that a query returns",
     "The entries are hidden at once, and each node then removes them from its disk. Run the query\n"
     "with flotilla logs query first to see what it matches. Asks for confirmation on a terminal.\n",
     "  flotilla log-deletions add '{service_name=\"login\"} |= \"password=\"' --since 2d\n",
     FLAGS_OF(FLAGS_DELETION), CLI_ACTION(cli_deletions_add, 1, 1)},
    {"log-deletions ls", "", "List log deletion requests",
     "A request is processed once every node has removed the entries from its disk.\n",
     "  flotilla log-deletions ls\n",
     FLAGS_OF(FLAGS_COMMON), CLI_ACTION(cli_deletions_ls, 0, 0)},
    {"log-deletions rm", "ID", "Remove a log deletion request",
     "Entries that a node has not yet removed from its disk reappear. Asks for confirmation on a\n"
     "terminal.\n",
     "  flotilla log-deletions rm 5f0c1d9e8a7b6c43\n",
     FLAGS_OF(FLAGS_DELETION_RM), CLI_ACTION(cli_deletions_rm, 1, 1)},
    {"rules ls", "", "List alerting rules and firing alerts",
     "Shows the contacted node's view. The three reachable nodes with the lowest IDs evaluate rules.\n",
     "  flotilla rules ls\n",
     FLAGS_OF(FLAGS_RULES_LS), CLI_ACTION(cli_rules_ls, 0, 0)},
    {"rules set", "NAME QUERY", "Create or update an alerting rule",
     "The rule fires when QUERY (LogQL or PromQL) returns a result. Alerts appear in flotilla status\n"
     "and are sent to the rule's receiver or webhook. See docs/guides/alerts.md.\n",
     "  flotilla rules set down 'up == 0' --for 1m --webhook https://chat.example/hooks/abc\n"
     "  flotilla rules set errors 'sum(rate({service_name=\"shop\"} |= \"error\" [5m])) > 1'\n",
     FLAGS_OF(FLAGS_RULE), CLI_ACTION(cli_rules_set, 2, 2)},
    {"rules rm", "NAME", "Remove an alerting rule", "Asks for confirmation on a terminal.\n",
     "  flotilla rules rm down\n",
     FLAGS_OF(FLAGS_RULE_RM), CLI_ACTION(cli_rules_rm, 1, 1)},
    {"rules import", "FILE...", "Import Prometheus or Loki rule files",
     "Creates or replaces one rule for each alerting rule, named after its group and its alert.\n"
     "Lists everything that was skipped or ignored. Exit code 1 means that something was skipped.\n",
     "  flotilla rules import alerts.yml --receiver team\n",
     FLAGS_OF(FLAGS_RULES_IMPORT), CLI_ACTION(cli_rules_import, 1, FLAGS_ANY_COUNT)},
    {"rules test", "NAME", "Send a test notification to a rule's receiver or webhook",
     "The contacted node sends one notification and reports whether it was accepted.\n",
     "  flotilla rules test down\n",
     FLAGS_OF(FLAGS_COMMON), CLI_ACTION(cli_rules_test, 1, 1)},
    {"rules enable", "BUILTIN", "Enable a built-in rule, or change its options",
     "Built-in rules are active by default once a receiver named default exists. Options that are\n"
     "not given keep their values. List the built-in rules with flotilla rules ls --all.\n",
     "  flotilla rules enable flotilla-error-rate --receiver team --for 5m\n",
     FLAGS_OF(FLAGS_RULES_ENABLE), CLI_ACTION(cli_rules_enable, 1, 1)},
    {"rules disable", "BUILTIN", "Disable a built-in rule", "The rule's alerts are resolved.\n",
     "  flotilla rules disable flotilla-consumer-lag\n",
     FLAGS_OF(FLAGS_COMMON), CLI_ACTION(cli_rules_disable, 1, 1)},
    {"alerts ls", "", "List firing and pending alerts",
     "Includes the alerts of built-in rules.\n",
     "  flotilla alerts ls\n",
     FLAGS_OF(FLAGS_COMMON), CLI_ACTION(cli_alerts_ls, 0, 0)},
    {"alerts history", "[RULE]", "Show past alerts and their notifications",
     "The history is stored with the logs, and has their retention period.\n",
     "  flotilla alerts history down --since 2h\n",
     FLAGS_OF(FLAGS_ALERTS_HISTORY), CLI_ACTION(cli_alerts_history, 0, 1)},
    {"receivers ls", "", "List the receivers of alerts",
     "Shows only the host of each URL, because the rest is a credential.\n",
     "  flotilla receivers ls\n",
     FLAGS_OF(FLAGS_COMMON), CLI_ACTION(cli_receivers_ls, 0, 0)},
    {"receivers set", "RECEIVER URL", "Create or update a receiver of alerts",
     "The receiver named default gets the alerts of all rules that name no other, including the\n"
     "built-in rules. URL can be @FILE, or - for standard input.\n",
     "  flotilla receivers set default http://127.0.0.1:9093/api/v2/alerts\n"
     "  flotilla receivers set team @slack-url.txt\n",
     FLAGS_OF(FLAGS_RECEIVER), CLI_ACTION(cli_receivers_set, 2, 2)},
    {"receivers test", "RECEIVER", "Send a test notification to a receiver",
     "The contacted node sends one notification and reports whether it was accepted.\n",
     "  flotilla receivers test default\n",
     FLAGS_OF(FLAGS_COMMON), CLI_ACTION(cli_receivers_test, 1, 1)},
    {"receivers rm", "RECEIVER", "Remove a receiver",
     "Rules that name the receiver report an error. Asks for confirmation on a terminal.\n",
     "  flotilla receivers rm team\n",
     FLAGS_OF(FLAGS_RULE_RM), CLI_ACTION(cli_receivers_rm, 1, 1)},
    {"silences ls", "", "List the active silences", "Silences that have ended are not shown.\n",
     "  flotilla silences ls\n",
     FLAGS_OF(FLAGS_COMMON), CLI_ACTION(cli_silences_ls, 0, 0)},
    {"silences add", "MATCHER...", "Suppress the notifications of matching alerts",
     "A matcher is an alert's name, or LABEL=VALUE with =, !=, =~ or !~. An alert must match all\n"
     "matchers. Prints the ID of the silence.\n",
     "  flotilla silences add down job=shop --for 30m --comment 'database upgrade'\n",
     FLAGS_OF(FLAGS_SILENCE), CLI_ACTION(cli_silences_add, 1, FLAGS_ANY_COUNT)},
    {"silences rm", "SILENCE", "End a silence", "Asks for confirmation on a terminal.\n",
     "  flotilla silences rm 3f9c01ab\n",
     FLAGS_OF(FLAGS_RULE_RM), CLI_ACTION(cli_silences_rm, 1, 1)},
};

static const struct cli_topic TOPIC_LOGS = {"logs", "Logs and alerts",
    "Any node can query the logs of the whole cluster, even without a leader. The logs include the\n"
    "output of deployed services, the gateway's access log, and entries sent with the Loki protocol,\n"
    "OTLP (both on port 3100) or syslog (5514). Query logs with LogQL and metrics with PromQL.\n"
    "An alerting rule is a query that fires when it returns a result.\n"
    "  flotilla logs flotilla-gateway --since 10m\n",
    CLI_ROWS(COMMANDS)};

static const struct cli_names NAMES[] = {
    {"NAME", "rules", "flotilla rules ls", "/v1/flotilla/rules", "rules", .field = "name"},
    {"BUILTIN", "rules", "flotilla rules ls --all", "/v1/flotilla/alerts", "rules", .field = "name"},
    {"RULE", "alerts", "flotilla rules ls --all", "/v1/flotilla/alerts", "rules", .field = "name"},
    {"RECEIVER", "receivers", "flotilla receivers ls", "/v1/flotilla/alerts", "receivers", .field = "name"},
    {"SILENCE", "silences", "flotilla silences ls", "/v1/flotilla/alerts", "silences", .field = "id"},
};

#define THE_LINES   "the response describes the invalid log entries: fix the sender"
static const struct error_help REASONS[] = {
    {ERROR_HELP_OF_FRONTEND, "label_refused", "the log entries were stored, but a label was rejected", THE_LINES},
    {ERROR_HELP_OF_FRONTEND, "lines_refused", "some log entries were rejected; the others were stored", THE_LINES},
    {ERROR_HELP_OF_FRONTEND, "notification_failed", "the receiver did not accept the test notification", "check the receiver's URL, format and signing secret"},
    {ERROR_HELP_OF_FRONTEND, "push_refused", "none of the log entries were stored", THE_LINES},
    {ERROR_HELP_OF_FRONTEND, "unknown_encoding", "the request body uses an unsupported compression", "send the body uncompressed, or with gzip, deflate or zstd"},
};

/* clang-format on */

const struct cli_table LOGS_CLI = {.topics = {&TOPIC_LOGS},
                                   CLI_OPTIONS(logs_cli_options, .limit = CLI_NOT_GIVEN),
                                   CLI_NAMES(NAMES),
                                   CLI_REASONS(REASONS)};
