/* A controller that periodically evaluates the alerting rules and notifies their receivers.
 *
 * Among the nodes that can reach each other, the ALERT_RULES_EVALUATORS nodes with the lowest ids
 * evaluate the rules, so that pending alerts survive the failure of a node. The first of these
 * nodes, the sender, notifies the receivers. No leader is needed: during a partition, each side
 * alerts on the log lines that it has. During an upgrade, the built-in rules that older binaries
 * lack have their own evaluators and sender, chosen in the same way among the upgraded nodes.
 *
 * Guarantees:
 *   1. A firing alert is reported, and the request is retried until the receiver accepts it. An
 *      alert that resolves before that is reported only as resolved.
 *   2. The resolution of a reported alert is reported too, even by another sender or after a
 *      restart, provided that a quorum has stored the alert's record (alerts.h).
 *   3. A failed evaluation changes no alert, and the rule's status shows the reason. */
#ifndef ALERT_RULES_ALERT_RULES_H
#define ALERT_RULES_ALERT_RULES_H

#include "alert_rules/alerts.h"
#include "alert_rules/receiver.h"
#include "ingest/ingest.h"
#include "search/search.h"
#include "json/json_out.h"

enum {
    ALERT_RULES_EVALUATORS = 3
};

struct alert_rules_controller;
struct tls_context;

/* Starts evaluating the alerting rules. `ring` holds the cluster secrets, if any, and is copied.
 * `trust` is the controller thread's TLS context, whose CAs are trusted beside the system's.
 * Returns ERR_FULL if the controller cannot be started. */
ERR_CHECKED enum err alert_rules_start(struct node *node, const struct secret_ring *ring,
                                       struct search_service *searches, struct ingest *ingest,
                                       struct tls_context *trust,
                                       struct alert_rules_controller **ret_rules);
void alert_rules_stop(struct alert_rules_controller *rules, void (*on_stopped)(void *self),
                      void *self);

/* The following functions may be called on any thread. */

/* Writes the status of a rule into an open JSON object: "state" (ok, pending, firing, failing,
 * disabled, inactive, or unknown if this node has not evaluated the rule), "alerts", "delivery",
 * and any error as "problem". `filter` may be NULL. */
void alert_rules_write_rule_state(struct alert_rules_controller *rules, const struct rule *rule,
                                  const struct alert_description_filter *filter,
                                  struct json_out *out);
/* Writes a JSON array of {"name", "firing", "failing", "builtin"} for the rules that are firing on
 * this node, and for the stored rules that are failing. The output contains no data from log
 * lines. */
void alert_rules_write_unwell(struct alert_rules_controller *rules, struct json_out *out);
/* Returns the node that was the sender at this node's last evaluation, or 0 before the first. */
raft_node_id alert_rules_sender_node(struct alert_rules_controller *rules);

/* Replaces the cluster secrets, as one step of a rotation. The leader then re-encrypts the
 * receivers. `ring` is copied. */
void alert_rules_set_key_ring(struct alert_rules_controller *rules, const struct secret_ring *ring);
/* Writes the body of the SETTING_CMD_PUT that stores a valid receiver.
 * Returns ERR_BAD_INPUT, with the reason in `note`, if the name is invalid. */
ERR_CHECKED enum err alert_rules_encode_receiver(struct alert_rules_controller *rules,
                                                 const struct receiver *receiver, struct buf *to,
                                                 struct err_note *note);
/* Calls receiver_decrypt. Returns NULL, or a static error message. In both cases, the caller calls
 * secret_box_wipe_plaintext on `ret_plain`. */
const char *alert_rules_decrypt_receiver(struct alert_rules_controller *rules,
                                         struct receiver *receiver, struct buf *ret_plain);
/* Returns a static message if this node cannot decrypt a stored receiver, or if the receiver is not
 * yet encrypted with exactly the node's cluster secrets. Otherwise returns NULL. */
const char *alert_rules_receiver_key_error(struct alert_rules_controller *rules,
                                           const struct receiver *receiver);

#endif
