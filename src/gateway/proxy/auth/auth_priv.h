/* Declares the authentication state of one edge thread, and the parts of the auth module. */
#ifndef AUTH_AUTH_PRIV_H
#define AUTH_AUTH_PRIV_H

#include "auth/auth.h"
#include "jwt/jwt.h"
#include "proxy_headers/identity.h"
#include "proxy_state/exchange.h"
#include "proxy_state/state.h"

enum {
    GW_AUTH_WAITS_MAX = 4096, /* waiting requests per edge thread */
    GW_AUTH_HMACS = 3         /* HS256, HS384 and HS512 */
};

/* A bounded cache from credentials to the identities that they prove. */
struct gw_auth_cache {
    struct gw_auth_cache_entry **slots; /* allocated on first use */
    size_t bytes;
    size_t hand; /* the next slot to evict */
};

/* Exists once the configuration has had a policy. */
struct gw_auth_thread_state {
    struct gateway_edge *edge;
    struct gw_auth_cache cache;
    struct jwt_key_cache public_keys;
    struct evp_mac_ctx_st *hmacs[GW_AUTH_HMACS]; /* each is created on first use */
    struct list issuers;
    struct map issuers_by_source;
    size_t fetches; /* issuers whose keys are being fetched */
    /* The routes of the newest table whose policy needs a client certificate. */
    const struct traffic_rule **certificate_rules;
    size_t certificate_rule_count;
    /* The CAs of that table's policies, by the policies' positions. Each is parsed on first use. */
    struct tls_ca_list **authorities;
    size_t authority_count;
    struct url_fetcher *fetcher;       /* for the issuers */
    struct http_client client;         /* for forward auth */
    struct gw_bcrypt_queue *passwords; /* NULL until the first bcrypt check */
    size_t calls; /* forward auth requests in progress, including canceled ones */
    bool closing;
};

/* A request that is being authenticated. */
struct gw_auth_request {
    struct gw_exchange *ex;
    const struct auth_policy *policy;
    const struct http1_head *head;
    const uint8_t *data;
    struct bytes credential; /* without its scheme; empty for forward auth */
    bool is_optional; /* the client's address admits the request, even if the credential fails */
};

/* A waiting request, with a copy of its head. */
struct gw_auth_waiter {
    struct list link;               /* in the queue of an issuer, of bcrypt or of unknown callers */
    struct gw_auth_request request; /* points into this struct and into the exchange's table */
    struct http1_head head;
    struct buf bytes;
    struct gw_forward_auth_call *call; /* the forward auth request in progress, or NULL */
};

/* ---- auth.c ---------------------------------------------------------------------------------- */

/* Rejects the request, with a challenge if the status needs one. `detail` may be NULL. If the
 * credential is optional, the request continues without it instead. The exchange, and a wait that
 * contains `request`, may be gone afterwards. */
void gw_auth_reject_unless_optional(const struct gw_auth_request *request,
                                    enum gateway_reason reason, const char *detail);
/* Compares in a time that depends only on the lengths. */
bool gw_auth_constant_time_eq(struct bytes a, struct bytes b);
/* True if `text` can be a header value as it is. */
bool gw_auth_is_header_value(struct bytes text);
/* Continues gw_auth_close, if it has begun and no forward auth request is in progress. */
void gw_auth_continue_shutdown_if_idle(struct gw_auth_thread_state *auth);
/* Creates the identity of a verified client. `lines` has the policy's headers, and is extended by
 * the subject's. Returns NULL with the cause in `note` if a value cannot be a header, or is too
 * long. */
struct gw_identity *gw_auth_new_identity(const struct auth_policy *policy, struct bytes subject,
                                         struct writer *lines, struct err_note *note);

/* ---- auth_wait.c ----------------------------------------------------------------------------- */

/* Makes the request wait. Returns NULL if the request was rejected because too many are waiting. */
struct gw_auth_waiter *gw_auth_wait_begin(const struct gw_auth_request *request);
/* Ends the wait, and routes the request again. */
void gw_auth_wait_resume(struct gw_auth_waiter *wait);

/* ---- auth_cache.c ---------------------------------------------------------------------------- */

/* Returns a new reference to the identity that the request's credential proves, or NULL. */
struct gw_identity *gw_auth_cache_find(const struct gw_auth_request *request);
/* Remembers until the date `until_ms` that the credential proves `identity`. */
void gw_auth_cache_add(const struct gw_auth_request *request, struct gw_identity *identity,
                       clk_ms until_ms);
void gw_auth_cache_clear(struct gw_auth_cache *cache);

/* ---- the methods ----------------------------------------------------------------------------- */

/* Each of these returns the verified identity, or NULL if the request was rejected or waits. */
struct gw_identity *gw_token_verify(const struct gw_auth_request *request);
struct gw_identity *gw_api_key_verify(const struct gw_auth_request *request);
struct gw_identity *gw_password_verify(const struct gw_auth_request *request);
struct gw_identity *gw_client_certificate_verify(const struct gw_auth_request *request);
/* Asks the forward auth service. The request is rejected or waits. */
void gw_forward_auth_start(const struct gw_auth_request *request);

/* Frees what the thread keeps for verifying the signatures of tokens. */
void gw_token_verifiers_free(struct gw_auth_thread_state *auth);
void gw_forward_auth_cancel(struct gw_forward_auth_call *call);
/* Accepts NULL. */
void gw_bcrypt_queue_free(struct gw_bcrypt_queue *passwords);

/* Finds the routes of the newest table that need certificates, or none if `auth` is closing. */
void gw_client_cert_policies_reload(struct gw_auth_thread_state *auth);

/* ---- auth_cookie.c --------------------------------------------------------------------------- */

/* Returns the value of the first cookie that has the name in `jwt.cookie`, or an empty slice. */
struct bytes gw_cookie_token(const struct gw_auth_request *request);
/* Returns an identity that also removes every token other than `request->credential` from the
 * request. Takes over the reference to `identity`. */
struct gw_identity *gw_cookie_remove_unverified(const struct gw_auth_request *request,
                                                struct gw_identity *identity, bool has_bearer);

/* ---- auth_issuer.c --------------------------------------------------------------------------- */

/* Returns the keys of an issuer of the policy as a JSON array, or NULL if there are none yet. */
const struct json_t *gw_issuer_keys(const struct gw_auth_request *request,
                                    const struct auth_issuer *source);
/* Handles a token whose key is unknown: the request waits for fresh keys once, or is rejected. */
void gw_issuer_on_unknown_key(const struct gw_auth_request *request,
                              const struct auth_issuer *source);
/* Makes the issuers match the policies of the newest table, or removes all if `auth` is closing. */
void gw_issuers_reload(struct gw_auth_thread_state *auth);

#endif
