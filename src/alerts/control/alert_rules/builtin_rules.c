/* Lists the built-in alerting rules and applies the stored options to them. See builtin_rules.h. */
#include "alert_rules/builtin_rules.h"

#include "alert_rules/receiver.h"
#include "lines/labels.h"

#include <stdio.h>

#define MINUTES(count) ((count)*UINT64_C(60000))
#define REQUESTS       "flotilla_gateway_service_requests_total"
#define ERRORS         "sum by (service) (rate(" REQUESTS "{class=\"5xx\"}[2m]))"
#define RESTARTS       "flotilla_instance_restarts_total"
/* A new instance can restart several times before its first sample, and increase() misses those
 * restarts. So a series that began within the range, and has grown since, counts from zero. */
#define RECENT_RESTARTS                                                                            \
    "(" RESTARTS " and increase(" RESTARTS "[10m]) > 0 unless " RESTARTS                           \
    " offset 10m) or increase(" RESTARTS "[10m])"

enum {
    BUILTIN_EVERY_MS = 30000,
    HEARTBEAT_EVERY_MS = 60000
};

static const struct builtin_rule {
    const char *name;
    const char *query;
    uint64_t for_ms;
    const char *severity;
    const char *summary;
    enum rule_source source;
} BUILTIN_RULES[] = {
    {"flotilla-certificate-expiry",
     "max by (name) (flotilla_gateway_certificate_expiry_seconds) - time() < 7 * 86400",
     MINUTES(10), "warning",
     "The certificate for {{ $labels.name }} expires in {{ $value | humanizeDuration }}",
     RULE_SOURCE_QUERY},
    {"flotilla-clock-skew", "max by (instance) (abs(flotilla_clock_skew_milliseconds)) / 1000 > 2",
     MINUTES(2), "warning",
     "The clock of node {{ $labels.instance }} is off by {{ $value | humanizeDuration }}",
     RULE_SOURCE_QUERY},
    {"flotilla-consumer-lag",
     "max by (stream, consumer) (flotilla_queue_consumer_lag_seconds) > 300", MINUTES(5), "warning",
     "Consumer {{ $labels.consumer }} of stream {{ $labels.stream }} is "
     "{{ $value | humanizeDuration }} behind",
     RULE_SOURCE_QUERY},
    {"flotilla-crash-loop", "sum by (service) (" RECENT_RESTARTS ") >= 3", 0, "critical",
     "Instances of {{ $labels.service }} restarted {{ $value | printf \"%.0f\" }} times in 10 "
     "minutes",
     RULE_SOURCE_QUERY},
    {"flotilla-disk-space",
     "min by (instance) (flotilla_disk_free_bytes) < 2 * max by (instance) "
     "(flotilla_disk_reserve_bytes)",
     MINUTES(2), "critical",
     "Node {{ $labels.instance }} has only {{ $value | humanize1024 }}B of free disk space",
     RULE_SOURCE_QUERY},
    {"flotilla-error-rate",
     ERRORS " / sum by (service) (rate(" REQUESTS "[2m])) > 0.05 and " ERRORS " > 0.05", MINUTES(1),
     "critical", "{{ $value | humanizePercentage }} of the requests to {{ $labels.service }} fail",
     RULE_SOURCE_QUERY},
    {"flotilla-heartbeat", "vector(1)", 0, "none",
     "The cluster is running and can send notifications", RULE_SOURCE_HEARTBEAT},
};

static enum err read_builtin_options(struct table_txn *txn, const struct builtin_rule *builtin,
                                     struct builtin_options *ret_options)
{
    struct bytes value = {NULL, 0};
    TRY(err_ignore(alert_store_get(txn, ALERT_ITEM_BUILTIN, bytes_of_str(builtin->name), &value),
                   ERR_NOT_FOUND));
    struct builtin_options stored;
    struct reader from = reader_of(value);
    const uint8_t version = read_u8(&from);
    stored.mode = (enum builtin_mode)read_u8(&from);
    stored.for_ms = read_varint(&from);
    stored.every_ms = read_varint(&from);
    stored.receiver = read_blob(&from, ALERT_NAME_MAX);
    const bool is_stored = version == ALERT_STORE_VERSION && reader_ok(&from) &&
                           rule_check_durations(stored.for_ms, stored.every_ms, NULL) == ERR_OK;
    const bool is_heartbeat = builtin->source == RULE_SOURCE_HEARTBEAT;
    const struct builtin_options defaults = {.for_ms = builtin->for_ms,
                                             .every_ms = is_heartbeat ? HEARTBEAT_EVERY_MS
                                                                      : BUILTIN_EVERY_MS};
    *ret_options = is_stored ? stored : defaults;
    if (is_heartbeat && ret_options->receiver.len == 0) {
        ret_options->receiver = BYTES_LITERAL(RECEIVER_HEARTBEAT);
    }
    return ERR_OK;
}

enum err builtin_options_get(struct table_txn *txn, struct bytes name,
                             struct builtin_options *ret_options)
{
    for (size_t i = 0; i < COUNT_OF(BUILTIN_RULES); i++) {
        if (bytes_eq_str(name, BUILTIN_RULES[i].name)) {
            return read_builtin_options(txn, &BUILTIN_RULES[i], ret_options);
        }
    }
    return ERR_NOT_FOUND;
}

enum err builtin_options_encode(struct bytes name, const struct builtin_options *options,
                                struct buf *to, struct err_note *note)
{
    TRY(rule_check_durations(options->for_ms, options->every_ms, note));
    if (options->receiver.len > 0) {
        TRY(alert_store_check_name(ALERT_ITEM_RECEIVER, options->receiver, note));
    }
    struct buf value;
    buf_init(&value, SETTING_VALUE_MAX);
    struct writer writer = writer_of(&value);
    write_u8(&writer, ALERT_STORE_VERSION);
    write_u8(&writer, (uint8_t)options->mode);
    write_varint(&writer, options->for_ms);
    write_varint(&writer, options->every_ms);
    write_blob(&writer, options->receiver);
    CHECK(writer.err == ERR_OK);
    const enum err err =
        alert_store_put_encode(ALERT_ITEM_BUILTIN, name, buf_bytes(&value), to, note);
    buf_done(&value);
    return err;
}

static enum err visit_builtin_rule(struct table_txn *txn, const struct builtin_rule *builtin,
                                   rule_visit_fn *visit, void *context)
{
    struct builtin_options options;
    struct receiver receiver;
    TRY(read_builtin_options(txn, builtin, &options));
    struct rule rule = {.for_ms = options.for_ms,
                        .every_ms = options.every_ms,
                        .query = bytes_of_str(builtin->query),
                        .receiver = options.receiver,
                        .source = builtin->source,
                        .is_builtin = true,
                        .is_disabled = options.mode == BUILTIN_DISABLED};
    (void)snprintf(rule.name, sizeof(rule.name), "%s", builtin->name);
    const enum err found = receiver_of_rule(txn, &rule, &receiver);
    TRY(err_ignore(found, ERR_NOT_FOUND));
    rule.is_inactive = rule.is_disabled || (options.mode == BUILTIN_AUTO && found != ERR_OK);

    struct label severity = {BYTES_LITERAL("severity"), bytes_of_str(builtin->severity)};
    struct label summary = {BYTES_LITERAL("summary"), bytes_of_str(builtin->summary)};
    struct buf pairs;
    buf_init(&pairs, RULE_PAIRS_BYTES_MAX);
    CHECK_OK(labels_encode(&severity, 1, &pairs));
    const size_t labels_len = pairs.len;
    CHECK_OK(labels_encode(&summary, 1, &pairs));
    rule.labels = bytes_of(pairs.data, labels_len);
    rule.annotations = bytes_from(buf_bytes(&pairs), labels_len);
    const enum err err = visit(context, &rule);
    buf_done(&pairs);
    return err;
}

enum err builtin_rules_for_each(struct table_txn *txn, rule_visit_fn *visit, void *context)
{
    for (size_t i = 0; i < COUNT_OF(BUILTIN_RULES); i++) {
        struct bytes value;
        const enum err err =
            alert_store_get(txn, ALERT_ITEM_RULE, bytes_of_str(BUILTIN_RULES[i].name), &value);
        if (err == ERR_NOT_FOUND) {
            TRY(visit_builtin_rule(txn, &BUILTIN_RULES[i], visit, context));
        } else {
            TRY(err);
        }
    }
    return ERR_OK;
}
