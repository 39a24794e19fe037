/* Defines receivers, the destinations of notifications. May be called on any thread.
 *
 *   value = 3 | format u8 | host blob | signed u8 | encrypted u8 | credentials blob
 *   credentials = URL blob | signing secret blob, in boxes (secret_box.h) if `encrypted` is 1
 *
 * A receiver's URL and signing secret are credentials. Only the URL's host may be shown. */
#ifndef ALERT_RULES_RECEIVER_H
#define ALERT_RULES_RECEIVER_H

#include "alert_rules/rule.h"
#include "secret_box/secret_box.h"

/* the receiver of the rules that name no receiver and have no webhook */
#define RECEIVER_DEFAULT "default"
/* the receiver of the heartbeat, unless its options name another */
#define RECEIVER_HEARTBEAT "heartbeat"

enum {
    RECEIVERS_MAX = 64,
    RECEIVER_SECRET_MAX = 256,
    RECEIVER_CREDENTIALS_MAX = 4096 /* maximum size before encryption */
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
    /* of a stored receiver, `url` and `secret` are empty before receiver_decrypt */
    struct bytes url;
    struct bytes secret; /* signs requests to DingTalk and Feishu; may be empty */
    /* The remaining fields are set only for a stored receiver. */
    struct bytes host;
    bool is_signed;
    bool is_encrypted;
    struct bytes credentials;
};

/* Returns the name of the receiver of a rule that has no webhook. */
static inline struct bytes receiver_name_of_rule(const struct rule *rule)
{
    return rule->receiver.len > 0 ? rule->receiver : BYTES_LITERAL(RECEIVER_DEFAULT);
}

/* Recognizes a service by its URL. Returns RECEIVER_WEBHOOK for other URLs. */
enum receiver_format receiver_format_of_url(struct bytes url);
/* Validates a receiver that a user has entered, and sets its format. `format` is a name from
 * RECEIVER_FORMATS, or empty to use receiver_format_of_url. Returns ERR_BAD_INPUT with the reason
 * in `note`. */
ERR_CHECKED enum err receiver_validate(struct receiver *receiver, struct bytes format,
                                       struct err_note *note);
/* Initializes `ret_value` with the value that stores a valid or opened receiver. The credentials
 * are encrypted unless `keys` is empty. The caller calls secret_box_wipe_plaintext. */
void receiver_encode(const struct receiver *receiver, const struct secret_box_keys *keys,
                     struct buf *ret_value);
/* Sets the URL and the signing secret of a stored receiver, which may borrow from `plain`. `plain`
 * has a limit of RECEIVER_CREDENTIALS_MAX, and the caller calls secret_box_wipe_plaintext. Errors:
 * ERR_DENIED if no key fits, ERR_CORRUPT. */
ERR_CHECKED enum err receiver_decrypt(struct receiver *receiver, const struct secret_box_keys *keys,
                                      struct buf *plain);
/* Decodes a stored value, from which the receiver borrows. Returns false if this version cannot. */
bool receiver_decode(struct bytes name, struct bytes value, struct receiver *ret_receiver);
/* These two return ERR_NOT_FOUND if there is no such receiver. */
ERR_CHECKED enum err receiver_get(struct table_txn *txn, struct bytes name,
                                  struct receiver *ret_receiver);
ERR_CHECKED enum err receiver_of_rule(struct table_txn *txn, const struct rule *rule,
                                      struct receiver *ret_receiver);

#endif
