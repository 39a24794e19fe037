/* Tracks the alerts of one rule: which series its query has returned, since when, and what its
 * receiver has been notified of.
 *
 * This code only makes decisions; the current time is a parameter.
 *
 *   found --> PENDING --(for `for_ms`)--> FIRING --(not found)--> RESOLVED --(notified)--> removed
 *                +--(not found)--> removed   ^--(found for `for_ms` again)--+
 *
 * The *sender* is the node that is responsible for notifications. It replicates a *record* of the
 * alerts whose resolution the receiver has not accepted yet, from which the next sender continues.
 *
 *   record = 3 | sender u32 | { series blob | since varint | value u64 | is notified u8 } */
#ifndef ALERT_RULES_ALERTS_H
#define ALERT_RULES_ALERTS_H

#include "alert_rules/rule.h"
#include "clk/clk.h"
#include "logql_promql_eval/metric_eval.h"
#include "notify_schedule/notify_receipts.h"
#include "json/json_out.h"

#define ALERT_NAME_LABEL BYTES_LITERAL("alertname")

enum {
    ALERTS_MAX = 64,            /* alerts per rule; further series are only counted */
    ALERTS_RECORD_HEAD = 1 + 4, /* bytes of a record before its first alert */
};

enum alert_state {
    ALERT_PENDING,
    ALERT_FIRING,
    ALERT_RESOLVED
};

extern const char *const ALERT_STATES[];

/* What the receivers know about an alert. Only delivery uses these fields, and they are not
 * replicated. Initialize by zeroing. */
struct alert_delivery {
    struct notify_receipts receipts;
    uint64_t routing_hash;     /* of the configuration that `receipts.routed` is from */
    enum alert_state notified; /* the alert's `notified`, as delivery has last set it */
};

struct alert {
    struct buf series; /* the series' labels, which identify the alert; truncated if very large */
    /* The series' and the rule's labels, with "alertname". They do not change while the alert
     * fires, because receivers identify the alert by them. */
    struct buf labels;
    /* a label set, expanded with the most recent value or made from the alert's problem */
    struct buf annotations;
    enum alert_state state;
    /* last state that all receivers have accepted; ALERT_PENDING if none */
    enum alert_state notified;
    struct alert_delivery delivery;
    enum alert_state reported; /* last state that the alert history has */
    bool is_silenced;
    bool is_recorded; /* the replicated record has this alert */
    double value;     /* most recent value of the series */
    /* since when every evaluation has returned the series; 0 if the last evaluation did not */
    clk_ms found_ms;
    clk_ms since_ms; /* value of `found_ms` when the alert started to fire */
    clk_ms until_ms; /* when the alert was resolved; valid in ALERT_RESOLVED */
};

/* The alerts of one rule. Initialize by zeroing. */
struct alert_set {
    struct alert *at;
    size_t count;
    size_t overflow; /* number of series in the last evaluation that exceeded ALERTS_MAX */
};

void alert_set_free(struct alert_set *alerts);
/* Updates the alerts with the series that an evaluation of the rule has returned. Returns whether
 * any alert started or stopped firing. */
bool alerts_apply_evaluation(struct alert_set *alerts, const struct metric_eval_result *found,
                             const struct rule *rule, clk_ms now_ms);
/* Returns the alert of a series, or NULL. */
struct alert *alerts_find(struct alert_set *alerts, struct bytes series);
size_t alerts_count_firing(const struct alert_set *alerts);

/* Removes the alerts for which `is_removed` returns true, in one pass. The callback may change its
 * alert. */
void alerts_remove_if(struct alert_set *alerts, bool (*is_removed)(void *context, struct alert *),
                      void *context);

/* Appends the record of the alerts, as far as they fit. */
void alerts_encode_saved_state(const struct alert_set *alerts, uint32_t sender, struct buf *to);
/* True if two records differ in more than their senders and values. */
bool alerts_saved_states_differ(struct bytes one, struct bytes other);
/* Takes note of the replicated record, which is empty if there is none. Also adopts its alerts,
 * unless the node `self` wrote it. Pass 0 as `self` for the first record after a start. */
void alerts_merge_saved_state(struct alert_set *alerts, struct bytes record,
                              const struct rule *rule, uint32_t self);

/* Writes a cluster time as a JSON field. */
void alerts_write_time(struct json_out *out, const char *key, clk_ms time_ms);
/* Writes a label set, except the label `except`, into an open JSON object. */
void alerts_write_label_set(struct json_out *out, struct bytes pairs, struct bytes except);

/* Decides whether a caller may read the annotation "description" of the alert with these labels. */
struct alert_description_filter {
    bool (*may_read)(const void *context, struct bytes labels);
    const void *context;
};

/* Writes the pending and firing alerts as a JSON array, for the API. `filter` may be NULL. */
void alerts_write_json(const struct alert_set *alerts,
                       const struct alert_description_filter *filter, struct json_out *out);

#endif
