/* Lists all problem codes as X(id, name, subject, severity, delay, traits, summary, cause, next).
 *
 * `name` is public and never changes. `subject` is an enum problem_subject and `severity` an enum
 * problem_severity, without their prefixes. `delay` is the number of seconds for which the state
 * must last before it is listed. `traits` is a set of enum problem_trait. The three texts are
 * templates for problem_text.
 *
 * A problem is grouped only under a problem of an earlier row, so causes come first. */
#ifndef PROBLEM_CODES_H
#define PROBLEM_CODES_H

/* clang-format off */
#define PROBLEM_CODES(X)                                                                           \
    /* the cluster and its nodes */                                                                \
    X(PROBLEM_NO_QUORUM, "no_quorum", CLUSTER, CRITICAL, 4, IS_QUORUM,                             \
      "The cluster has no leader",                                                                 \
      "Reachable voters: {reachable} of {voters}. Writes fail until a quorum elects a leader.",    \
      "Start the unreachable nodes or repair the network. If they are lost for good, see "         \
      "docs/guides/recovery.md.")                                                                  \
    X(PROBLEM_NODE_UNREACHABLE, "node_unreachable", NODE, CRITICAL, 20, IS_NODE | AFTER_QUORUM,    \
      "{subject} is unreachable",                                                                  \
      "{detail}",                                                                                  \
      "Run \"flotilla doctor\" on that machine. If it is lost for good, run \"flotilla members "   \
      "remove {subject}\".")                                                                       \
    X(PROBLEM_NODE_OVERLOADED, "node_overloaded", NODE, WARNING, 0, IS_LOCAL,                      \
      "{subject} is overloaded",                                                                   \
      "The server runs late most of the time. It has extended its timeouts, so it detects "        \
      "failures more slowly.",                                                                     \
      "Give the server more CPU time, or set CPU limits on the services of that machine.")         \
    X(PROBLEM_CLOCK_SKEW, "clock_skew", NODE, WARNING, 0, 0,                                       \
      "The clock of {subject} is {skew_ms} {direction}",                                           \
      "The cluster ignores this clock, but applications on that machine see the wrong time.",      \
      "Check the time synchronization on that machine.")                                           \
    /* disks */                                                                                    \
    X(PROBLEM_DISK_LOW, "disk_low", NODE, CRITICAL, 0, IS_LOCAL | IS_DISK,                         \
      "{subject} is low on disk space",                                                            \
      "{free_bytes} are free, and the reserve is {reserve_bytes}.",                                \
      "Free disk space on that machine, or lower \"logs-retention\".")                             \
    /* data groups and queues */                                                                   \
    X(PROBLEM_CONSUMER_LAG, "consumer_lag", STREAM, WARNING, 0, IS_LOCAL,                          \
      "Consumer {part} of stream {subject} is {lag_ms} behind",                                    \
      "Pending messages: {pending}.",                                                              \
      "Check that the consumer is running, or add instances.")                                     \
    /* services */                                                                                 \
    X(PROBLEM_CRASH_LOOP, "crash_loop", SERVICE, CRITICAL, 0, IS_SERVICE | AFTER_SERVICE,          \
      "Instances of {subject} keep restarting",                                                    \
      "Recent restarts: {restarts}. Last exit: {detail}.",                                         \
      "Run \"flotilla logs {subject}\".")                                                          \
    X(PROBLEM_ERROR_RATE, "error_rate", SERVICE, CRITICAL, 0, IS_SERVICE | AFTER_SERVICE,          \
      "{subject} is failing {percent}% of its requests",                                           \
      "{failed} of the last {requests} requests got a 5xx response.",                              \
      "Run \"flotilla changes\" and \"flotilla logs {subject}\".")                                 \
    /* certificates */                                                                             \
    X(PROBLEM_CERTIFICATE_EXPIRING, "certificate_expiring", CERTIFICATE, WARNING, 0, 0,            \
      "The certificate for {subject} expires in {left_ms}",                                        \
      "{detail}",                                                                                  \
      "Run \"flotilla certificate ls\", and renew or replace the certificate.")                    \
    /* backups */                                                                                  \
    /* alerting */                                                                                 \
    X(PROBLEM_NOTIFICATION_UNDELIVERED, "notification_undelivered", ALERTING, CRITICAL, 15,        \
      IS_LOCAL,                                                                                    \
      "Notifications of the {part} {subject} are not delivered",                                   \
      "{detail}",                                                                                  \
      "Run \"flotilla {part}s test {subject}\", and correct the URL or repair the network.")       \
    X(PROBLEM_RULE_FAILING, "rule_failing", ALERTING, WARNING, 10, IS_LOCAL,                       \
      "Alerting rule {subject} cannot be evaluated",                                               \
      "{detail}",                                                                                  \
      "Run \"flotilla rules ls\", and correct the rule's query.")                                  \
    X(PROBLEM_ALERT_FIRING, "alert_firing", ALERTING, WARNING, 0, IS_LOCAL,                        \
      "Alerting rule {subject} is firing",                                                         \
      "Firing alerts that are not silenced: {alerts}.",                                            \
      "Run \"flotilla alerts ls\".")                                                               \
    /* the end of the table */
/* clang-format on */

#endif
