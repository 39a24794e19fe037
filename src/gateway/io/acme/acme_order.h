/* One ACME order for one host, validated by HTTP-01 or DNS-01 (RFC 8555). This state machine writes
 * requests and reads responses; its caller sends the requests and keeps the time.
 *
 *   directory -> account -> new order -> authorization -> challenge -> authorization (polled) ->
 *   order (polled) -> finalize -> order (polled) -> certificate
 *
 * Invariants:
 *   1. Responses are untrusted. Any sequence of them ends the order within ACME_REQUESTS_MAX
 *      requests and ACME_WAITING_MAX_MS of delays.
 *   2. If the directory's URL is https, so is every other URL.
 *   3. An order succeeds only with a currently valid certificate for its own key and host.
 *   4. Once the CA may have issued the certificate, a failed request is repeated a few times. After
 *      that, a temporary failure leaves the order resumable. */
#ifndef ACME_ACME_ORDER_H
#define ACME_ACME_ORDER_H

#include "acme/acme_key.h"

enum {
    ACME_URL_MAX = 1024,
    ACME_NONCE_MAX = 256,
    ACME_RESPONSE_MAX = 64 * 1024,
    ACME_REQUESTS_MAX = 128,
    ACME_WAITING_MAX_MS = 5 * 60 * 1000
};

/* The URLs that all orders of one account at one CA share. Initially all are empty. */
struct acme_account_urls {
    char new_nonce[ACME_URL_MAX];
    char new_order[ACME_URL_MAX];
    char account[ACME_URL_MAX];
};

enum acme_step {
    ACME_DIRECTORY,
    ACME_ACCOUNT,
    ACME_NEW_ORDER,
    ACME_AUTHORIZATION,
    ACME_CHALLENGE,
    ACME_ORDER,
    ACME_FINALIZE,
    ACME_CERTIFICATE,
    ACME_ISSUED,
    ACME_FAILED
};

/* What to order. The order borrows everything. */
struct acme_order_cfg {
    const char *directory;
    const char *email; /* may be empty */
    const char *host;
    const struct acme_key *account_key;
    const struct acme_key *key; /* the key to certify */
    size_t chain_max;           /* in bytes */
    bool by_dns;
    struct acme_external_account_binding binding;
    const char *resume_url; /* NULL, or the `order_url` of a resumable order for the same key */
};

/* An order in progress. `step` names the request that is sent next. */
struct acme_order {
    enum acme_step step;
    struct acme_account_urls session; /* complete once `account` is set */
    /* The time to wait before the next request. After ACME_FAILED, the CA's Retry-After or 0. */
    clk_ms delay_ms;
    /* With `by_dns`, the TXT record that the caller must publish before ACME_CHALLENGE is sent. */
    char dns_value[ACME_THUMBPRINT_LEN + 1];
    /* The results of ACME_ISSUED. */
    struct buf chain;
    struct acme_validity validity;
    /* The results of ACME_FAILED: a static reason code, and a message without control bytes. */
    const char *reason;
    struct buf error;
    bool is_resumable;
    char order_url[ACME_URL_MAX];
    /* The remaining fields are private. */
    struct acme_order_cfg cfg;
    char url[ACME_URL_MAX]; /* of the current step */
    char authorization_url[ACME_URL_MAX];
    char nonce[ACME_NONCE_MAX]; /* empty if a new nonce must be fetched first */
    bool challenged;
    bool finalized;
    bool may_be_issued;
    uint32_t retries;
    uint32_t requests;
    uint32_t polls;
    uint32_t bad_nonces;
    clk_ms waited_ms;
};

struct acme_response {
    uint16_t status;
    struct bytes nonce; /* `nonce`, `location` and `retry_after` are header values, or empty */
    struct bytes location;
    struct bytes retry_after;
    struct bytes body;
    clk_ms wall_ms; /* the time of arrival */
};

/* Begins an order. With a complete `session` from an earlier order, it skips the first two
 * steps. */
void acme_order_init(struct acme_order *order, const struct acme_order_cfg *cfg,
                     const struct acme_account_urls *session);
void acme_order_done(struct acme_order *order);
/* Returns the URL of the next request, and appends its body. A request with a body is a POST of
 * application/jose+json, and any other is a GET. Returns NULL if the order has ended. */
const char *acme_order_next_request(struct acme_order *order, struct buf *body);
/* Advances the order by the response to its last request. */
void acme_order_on_response(struct acme_order *order, const struct acme_response *response);
/* Reports that the last request got no usable response, for the given cause. */
void acme_order_on_fetch_error(struct acme_order *order, enum err err, const char *cause);
/* Ends the order for a cause outside the protocol. `reason` must be static. */
void acme_order_fail(struct acme_order *order, const char *reason, struct bytes error);

#endif
