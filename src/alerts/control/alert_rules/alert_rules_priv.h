/* Declares the state and functions that the files of the alerting controller share. Unless stated
 * otherwise, the functions run on the controller thread. */
#ifndef ALERT_RULES_ALERT_RULES_PRIV_H
#define ALERT_RULES_ALERT_RULES_PRIV_H

#include "alert_rules/alert_rules.h"
#include "alert_rules/alerts.h"
#include "alert_rules/problem_alerts.h"
#include "alert_rules/receiver.h"
#include "controller/controller.h"
#include "mutex/mutex.h"
#include "problem_monitor/problem_monitor.h"
#include "url_fetch/url_fetch.h"

#include <pthread.h>

/* The state of a rule's notifications on this node. */
struct rule_notification_state {
    struct alert_route *routes; /* one for each receiver of the rule's alerts (alert_send_priv.h) */
    bool is_sending;
    bool is_heartbeat_due; /* until the receiver accepts the heartbeat */
    bool has_receiver;     /* some alert goes to a receiver */
    bool has_unrouted;     /* some firing alert goes to none */
    bool has_too_many_routes;
    bool has_routing_problem; /* `problem` is not that of a request */
    const char *receiver;     /* for the history entry that is being written */
    struct buf receivers;     /* the names of the routes' receivers, each followed by a comma */
    clk_ms accepted_ms;       /* when a receiver last accepted a request; 0 if never */
    /* These three describe the route with the most failures. */
    uint32_t failures;       /* consecutive failed requests */
    struct err_note problem; /* why the last request failed; "" if it did not */
    clk_ms retry_ms;         /* when the next attempt is due; 0 without failures */
    struct loop_timer timer; /* calls rule_runtime_notify */
};

/* An alerting rule together with this node's runtime state for it. */
struct rule_runtime {
    struct list link;
    struct alert_rules_controller *rules;
    struct rule rule; /* borrows from `stored` */
    struct buf stored;
    enum ql_dialect dialect;
    bool is_stored;  /* true if the current scan of the rules table has found this rule */
    bool is_removed; /* the rule is gone, but the resolutions of its alerts are not delivered yet */
    bool needs_fourth_level; /* a built-in rule that binaries below LEVEL_FOURTH do not have */
    bool is_evaluated;
    bool has_failed; /* true if the last evaluation failed */
    clk_ns due;
    struct alert_set alerts;
    struct problem_alert_inhibitions problem_alerts; /* only for RULE_SOURCE_PROBLEMS */
    struct err_note eval_problem; /* problem of the last evaluation; "" if there is none */
    struct rule_notification_state delivery;
    bool has_read_record;
    uint64_t record_hash; /* of the record that was read last */
    bool must_save;       /* the replicated record may differ from `alerts` */
};

/* The alerting controller of one node. It runs one query at a time, and has at most one
 * proposal in progress. */
struct alert_rules_controller {
    struct controller controller;
    struct search_service *searches;
    struct ingest *ingest;
    struct url_fetcher *fetcher; /* HTTP client; NULL until the first notification */
    struct tls_context *trust;
    struct alert_channel *channels; /* see alert_send_priv.h */
    struct node_reading reading;
    uint64_t changed_index; /* Raft index of the last change notification */
    struct loop_timer read_timer;
    struct loop_timer eval_timer;
    struct loop_timer save_timer;
    clk_ns first_eval_at;
    struct problem_source problem_source;
    struct search search;
    /* rule whose search is in progress; NULL if no search is running */
    struct rule_runtime *evaluating;
    raft_node_id self;
    raft_node_id fourth_level_sender; /* the sender of the rules with `needs_fourth_level` */
    bool must_clean_up;               /* ended silences or records of removed rules may be stored */
    bool must_rekey; /* a receiver may not be encrypted with the current cluster secrets */
    size_t count;

    /* The controller thread holds this lock to modify `sender` and `runtimes`; other threads hold
     * it to read them. All threads hold it to use `keys`. */
    pthread_mutex_t lock;
    raft_node_id sender;
    struct list runtimes;
    struct secret_box_keys keys;
};

static inline bool alert_rules_is_sender(const struct alert_rules_controller *rules)
{
    return rules->sender != 0 && rules->sender == rules->self;
}

/* True if this node sends the rule's notifications and stores its record. */
static inline bool rule_runtime_is_sender(const struct rule_runtime *runtime)
{
    const struct alert_rules_controller *rules = runtime->rules;
    const raft_node_id sender =
        runtime->needs_fourth_level ? rules->fourth_level_sender : rules->sender;
    return sender != 0 && sender == rules->self;
}

/* ---- alert_status.c -------------------------------------------------------------------------- */

/* Returns a rule's runtime state, or NULL. Threads other than the controller's must hold the
 * lock. */
struct rule_runtime *rule_runtime_find(struct alert_rules_controller *rules, const char *name);
/* Releases the lock and notifies the subscribers of TOPIC_RULES. Call after changing state that the
 * API shows. */
void alert_rules_unlock_and_publish(struct alert_rules_controller *rules);
/* Lists the stored rules that fire or fail, and the notifications that are not delivered. */
ERR_CHECKED enum err alert_rules_collect_problems(struct problem_source *source,
                                                  struct problem_list *found);

/* ---- alert_notify.c -------------------------------------------------------------------------- */

/* Continues from the rule's replicated record, if that has changed. */
void rule_runtime_load_saved_alerts(struct rule_runtime *runtime);
/* Applies the silences, writes the history, and notifies the receivers if that is due. */
void rule_runtime_notify(struct rule_runtime *runtime);
/* Calls rule_runtime_notify from the event loop. */
void rule_runtime_notify_soon(struct rule_runtime *runtime);
void rule_runtime_cancel_notify(struct rule_runtime *runtime);
/* Lists the receivers that do not get the rule's notifications. */
void rule_runtime_add_delivery_problems(const struct rule_runtime *runtime,
                                        struct problem_list *found);

/* ---- alert_send.c ---------------------------------------------------------------------------- */

/* Cancels all requests. Call this after rule_runtime_cancel_notify for every rule. */
void alert_rules_close_channels(struct alert_rules_controller *rules);

/* ---- alert_replication.c --------------------------------------------------------------------- */

/* Has the sender store the records that `must_save` marks, and act on `must_clean_up`. */
void alert_rules_save_soon(struct alert_rules_controller *rules);
/* Has the leader re-encrypt the receivers that need it. */
void alert_rules_rekey_soon(struct alert_rules_controller *rules);

/* ---- receiver_encryption.c ------------------------------------------------------------------- */

/* Writes the body of the SETTING_CMD_PUT that re-encrypts a receiver with the value `stored`.
 * Writes nothing if that is unnecessary or impossible. */
ERR_CHECKED enum err alert_rules_encode_rekey(struct alert_rules_controller *rules,
                                              struct bytes name, struct bytes stored,
                                              struct buf *to);

/* ---- alert_history.c ------------------------------------------------------------------------- */

/* Adds an entry to the alert history. Either `alert` or `detail` is NULL. */
void alert_history_add(const struct rule_runtime *runtime, const char *event,
                       const struct alert *alert, const char *detail);

#endif
