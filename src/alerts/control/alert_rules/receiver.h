/* Looks up receivers in the replicated state. May be called on any thread. */
#ifndef ALERT_RULES_RECEIVER_H
#define ALERT_RULES_RECEIVER_H

#include "alert_rules/rule.h"
#include "notification/receiver_config.h"

/* the receiver of the alerts that have no other */
#define RECEIVER_DEFAULT "default"
/* the receiver of the heartbeat, unless its options name another */
#define RECEIVER_HEARTBEAT "heartbeat"

enum {
    RECEIVERS_MAX = 64
};

/* Returns the name of the receiver of a rule that has no webhook. */
static inline struct bytes receiver_name_of_rule(const struct rule *rule)
{
    return rule->receiver.len > 0 ? rule->receiver : BYTES_LITERAL(RECEIVER_DEFAULT);
}

/* These two return ERR_NOT_FOUND if there is no such receiver. */
ERR_CHECKED enum err receiver_get(struct table_txn *txn, struct bytes name,
                                  struct receiver *ret_receiver);
ERR_CHECKED enum err receiver_of_rule(struct table_txn *txn, const struct rule *rule,
                                      struct receiver *ret_receiver);

/* What decides where the alerts of a rule go. */
struct receiver_routing {
    uint64_t hash;     /* changes if an alert may go to other receivers; never 0 */
    bool has_matchers; /* some receiver selects alerts by label */
};

ERR_CHECKED enum err receiver_routing_get(struct table_txn *txn, const struct rule *rule,
                                          struct receiver_routing *ret_routing);

#endif
