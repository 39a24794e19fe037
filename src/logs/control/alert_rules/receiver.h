/* Defines receivers, the destinations of notifications. May be called on any thread.
 *
 *   value = 3 | format u8 | URL blob | signing secret blob
 *
 * A receiver's URL and signing secret are credentials. Only the URL's host may be shown. */
#ifndef ALERT_RULES_RECEIVER_H
#define ALERT_RULES_RECEIVER_H

#include "alert_rules/rule.h"

/* the receiver of the rules that name no receiver and have no webhook */
#define RECEIVER_DEFAULT "default"

enum {
    RECEIVERS_MAX = 64,
    RECEIVER_SECRET_MAX = 256
};

/* These numbers are stored. */
enum receiver_format {
    RECEIVER_WEBHOOK,      /* what Alertmanager sends to a webhook */
    RECEIVER_ALERTMANAGER, /* what Prometheus sends to Alertmanager */
    RECEIVER_SLACK,
    RECEIVER_DISCORD,
    RECEIVER_DINGTALK,
    RECEIVER_FEISHU,
    RECEIVER_WECOM,
    RECEIVER_FORMAT_COUNT
};

extern const char *const RECEIVER_FORMATS[RECEIVER_FORMAT_COUNT];

/* All slices are borrowed. */
struct receiver {
    struct bytes name; /* "webhook" for the webhook of a rule */
    enum receiver_format format;
    struct bytes url;
    struct bytes secret; /* signs requests to DingTalk and Feishu; may be empty */
};

/* Recognizes a service by its URL. Returns RECEIVER_WEBHOOK for other URLs. */
enum receiver_format receiver_format_of_url(struct bytes url);
/* Validates a receiver and writes the body of the SETTING_CMD_PUT that stores it. `format` is a
 * name from RECEIVER_FORMATS, or empty to use receiver_format_of_url; `receiver->format` is
 * ignored. Returns ERR_BAD_INPUT with the reason in `note`. */
ERR_CHECKED enum err receiver_put_encode(const struct receiver *receiver, struct bytes format,
                                         struct buf *to, struct err_note *note);
/* Decodes a stored value, from which the receiver borrows. Returns false if this version cannot. */
bool receiver_decode(struct bytes name, struct bytes value, struct receiver *ret_receiver);
/* These two return ERR_NOT_FOUND if there is no such receiver. */
ERR_CHECKED enum err receiver_get(struct table_txn *txn, struct bytes name,
                                  struct receiver *ret_receiver);
ERR_CHECKED enum err receiver_of_rule(struct table_txn *txn, const struct rule *rule,
                                      struct receiver *ret_receiver);

#endif
