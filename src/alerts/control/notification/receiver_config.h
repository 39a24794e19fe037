/* Validates and encodes receivers, the destinations of notifications. May be called on any thread.
 *
 *   value = 3 | format u8 | host blob | signed u8 | encrypted u8 | credentials blob
 *         | 4 | the same | matchers blob | repeat varint | from blob | to blob
 *         | 5 | secrets blob (receiver_secrets.h) | the same as after 4
 *   credentials = URL blob | secret blob [| user name blob], in boxes (secret_box.h) if encrypted
 *
 * Version 3 is used whenever it can hold the receiver, so that such receivers work during an
 * upgrade. The URL, the secret and the user name are credentials. Only the URL's host may be
 * shown. In version 5, the credentials have references to secrets (secret_text.h). */
#ifndef NOTIFICATION_RECEIVER_CONFIG_H
#define NOTIFICATION_RECEIVER_CONFIG_H

#include "notify_schedule/notify_pace.h"
#include "secret_box/secret_box.h"
#include "secret_text/secret_text.h"

#define RECEIVER_PAGERDUTY_URL "https://events.pagerduty.com/v2/enqueue"

enum {
    RECEIVER_SECRET_MAX = 256, /* of a signing secret or a routing key */
    /* Limit (bytes): The user name of an email receiver, and its password. */
    RECEIVER_PASSWORD_MAX = 1000,
    /* Limit (count): The recipients of an email receiver. */
    RECEIVER_RECIPIENTS_MAX = 100,
    /* Limit (bytes): The matchers of a receiver. */
    RECEIVER_MATCHERS_MAX = 16 * 1024,
    RECEIVER_CREDENTIALS_MAX = 4096, /* maximum size before encryption */
    RECEIVER_REPEAT_DEFAULT_MS = 4 * 3600000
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
    RECEIVER_EMAIL,
    RECEIVER_PAGERDUTY,
    RECEIVER_FORMAT_COUNT
};

/* What a format's service allows. */
struct receiver_service {
    const char *name;
    struct notify_rate rate;
    uint32_t requests_max; /* in progress at a time */
    uint32_t alerts_max;   /* of one rule in one request */
    /* People read the messages. One message covers several rules, and only counts the alerts that
     * do not fit. Other services get every alert, in as many requests as that takes. */
    bool is_for_people;
};

extern const struct receiver_service RECEIVER_SERVICES[RECEIVER_FORMAT_COUNT];

/* All slices are borrowed. */
struct receiver {
    struct bytes name; /* "webhook" for the webhook of a rule */
    enum receiver_format format;
    struct bytes matchers; /* a selector (receiver_matcher.h); may be empty */
    uint64_t repeat_ms;    /* the interval at which firing alerts are sent again; 0 for never */
    struct bytes from;     /* of an email */
    struct bytes to;       /* of an email, as a comma-separated list */
    /* Of a stored receiver, these three are empty before receiver_decrypt. */
    struct bytes url;
    struct bytes secret; /* a signing secret, a routing key or a password; may be empty */
    struct bytes username;
    bool has_references; /* in these three, until receiver_expand_secrets */
    /* The remaining fields are set only for a stored receiver. */
    struct bytes host;
    bool is_signed;
    bool is_encrypted;
    struct bytes credentials;
};

/* Recognizes a service that needs only a URL. Returns RECEIVER_WEBHOOK for other URLs. */
enum receiver_format receiver_format_of_url(struct bytes url);

/* The fields of a request from which receiver_set_destination chooses. Each may be empty. */
struct receiver_destination {
    struct bytes url;
    struct bytes format; /* the name of a service; by default it is detected */
    struct bytes signing_secret;
    struct bytes routing_key;
    struct bytes username;
    struct bytes password;
};

/* Sets the format and the credentials. These two functions return ERR_BAD_INPUT with the reason in
 * `note`. */
ERR_CHECKED enum err receiver_set_destination(struct receiver *receiver,
                                              const struct receiver_destination *given,
                                              struct err_note *note);
/* Like receiver_set_destination, for credentials that may have references. Validates them with the
 * values of their secrets, and keeps the references. Also returns the errors of `open`. */
ERR_CHECKED enum err receiver_set_destination_with_secrets(struct receiver *receiver,
                                                           const struct receiver_destination *given,
                                                           secret_text_open_fn *open, void *context,
                                                           struct err_note *note);
bool receiver_destination_has_references(const struct receiver_destination *given);
/* Replaces the references in the credentials of a decrypted receiver, and validates the result.
 * The credentials then borrow from `ret_values`, on which the caller calls
 * secret_box_wipe_plaintext in any case. Sets `note` on failure. */
ERR_CHECKED enum err receiver_expand_secrets(struct receiver *receiver, secret_text_open_fn *open,
                                             void *context, struct buf *ret_values,
                                             struct err_note *note);
/* Validates the matchers, the repeat interval and the addresses. */
ERR_CHECKED enum err receiver_check_options(const struct receiver *receiver, struct err_note *note);
/* True if only binaries of LEVEL_FOURTH can read the receiver's value. */
bool receiver_needs_fourth_level(const struct receiver *receiver);
/* Initializes `ret_value` with the value that stores a valid or opened receiver. The credentials
 * are encrypted unless `keys` is empty. The caller calls secret_box_wipe_plaintext. */
void receiver_encode(const struct receiver *receiver, const struct secret_box_keys *keys,
                     struct buf *ret_value);
/* Sets the credentials of a stored receiver, which may borrow from `plain`. `plain` has a limit of
 * RECEIVER_CREDENTIALS_MAX, and the caller calls secret_box_wipe_plaintext. Errors: ERR_DENIED if
 * no key fits, ERR_CORRUPT. */
ERR_CHECKED enum err receiver_decrypt(struct receiver *receiver, const struct secret_box_keys *keys,
                                      struct buf *plain);
/* Decodes a stored value, from which the receiver borrows. Returns false if this version cannot. */
bool receiver_decode(struct bytes name, struct bytes value, struct receiver *ret_receiver);

#endif
