/* Caches the ACL tokens on each edge thread, so that frontends can authorize requests without
 * reading the store.
 *
 * There is one cache per edge, used only on that edge's thread. Its table is compiled from the ACL
 * rows (access.h) whenever they change, in the same event loop iteration in which the edge is
 * notified. So a token created through this node is known before its creator receives the response.
 *
 *   rows --feed--> compile on the edge --> access_may (access_table.h)
 *
 * After startup the local state may date from before ACLs were enabled. So a node that finds no
 * tokens does not trust that result until a linearizable read has confirmed it, or until no leader
 * is possible. Requests must wait until then; see token_cache_catch_up_with_leader. */
#ifndef TOKEN_CACHE_TOKEN_CACHE_H
#define TOKEN_CACHE_TOKEN_CACHE_H

#include "access/access_table.h"
#include "list/list.h"
#include "node/node.h"

enum {
    /* Limit (bytes): The file of `--token-file` or `--dns-token-file`. */
    TOKEN_FILE_MAX = 4096
};

struct token_cache;

/* Creates the token cache of an edge. Call on the edge's thread, before its frontends start
 * listening. */
void token_cache_open(struct node_edge *edge);
/* Frees the token cache of an edge. Call after its frontends are closed. Does nothing if the cache
 * was not opened. */
void token_cache_close(struct node_edge *edge);
/* Keeps the last directory of instances beyond token_cache_close, so that a frontend which outlives
 * the node can still call token_cache_denies_call. Returns NULL if the edge has no cache.
 * Call both functions on the edge's thread. token_cache_unref accepts NULL. */
struct token_cache *token_cache_ref(struct node_edge *edge);
void token_cache_unref(struct token_cache *c);

/* Returns the current ACL table, valid until the end of this event loop iteration. Returns NULL if
 * the table is not known yet; call token_cache_catch_up_with_leader then. On an edge without a
 * token cache, returns a table with ACLs disabled. */
const struct access_table *token_cache_acl_table(struct node_edge *edge);
/* Like token_cache_acl_table, for code that cannot wait to catch up, such as an already admitted
 * request or a DNS query. A node that started without a quorum uses its local state. When it
 * reconnects, token_cache_acl_table returns NULL again until the leader responds, whereas this
 * function keeps returning the local table. */
const struct access_table *token_cache_table_nowait(struct node_edge *edge);

/* Returns the ACL table of this node's local state, even if the leader has not confirmed it. For a
 * frontend that has already waited for a log entry of its own client. Never returns NULL. */
const struct access_table *token_cache_table_unconfirmed(struct node_edge *edge);

/* The ACL requirements of this node's own configuration. They are enforced locally until the
 * replicated state matches them, so no frontend serves requests as if ACLs were disabled before the
 * first token is created. If the replicated default policy is allow and the configuration says
 * deny, the policy is changed to deny, once after each start. */
struct token_cache_demand {
    bool denies; /* the default policy is deny */
    bool allows; /* the default policy is allow; if neither is set, ACLs are not required */
    /* the table stays unknown until the token with the secret hash `first` is created */
    bool has_first;
    uint8_t first[ACCESS_HASH_BYTES];
};

/* Sets the ACL requirements of this node's configuration; `demand` is copied. Call after
 * token_cache_open, before the frontends start listening. */
void token_cache_set_requirements(struct node_edge *edge, const struct token_cache_demand *demand);
/* Returns the configured ACL requirements while the replicated state has no tokens yet, and
 * otherwise NULL. */
const struct token_cache_demand *token_cache_unmet(struct node_edge *edge);

/* Returns a number that changes whenever the ACL table changes. */
uint64_t token_cache_generation(struct node_edge *edge);

struct token_cache_catch_up_wait {
    /* Called on the edge thread. ERR_OK means that the ACL table includes every change made before
     * the wait began, as far as this node can know. Otherwise `err` is ERR_NO_LEADER or a similar
     * error. */
    void (*done)(struct token_cache_catch_up_wait *wait, enum err err);
    /* The remaining field is private. */
    struct list link;
};

/* Calls `wait->done` once the ACL table has caught up with the leader. Use it for an unknown token,
 * which may have been created on another node a moment ago. */
void token_cache_catch_up_with_leader(struct node_edge *edge,
                                      struct token_cache_catch_up_wait *wait);
/* Cancels a wait; its done() callback will not be called. */
void token_cache_cancel_wait(struct token_cache_catch_up_wait *wait);

/* Computes the hash by which a token's secret is looked up. */
void token_cache_hash_secret(struct bytes secret, uint8_t ret_hash[ACCESS_HASH_BYTES]);
/* Computes the lookup hash of a token whose clients present a certificate with this name instead of
 * a secret. */
void token_cache_hash_certificate_name(struct bytes name, uint8_t ret_hash[ACCESS_HASH_BYTES]);

/* ---- callers authenticated by another node --------------------------------------------------- */

#define TOKEN_CACHE_VOUCHED "X-Flotilla-Vouched"

enum {
    TOKEN_CACHE_VOUCHED_MAX = 2 * 32 + 1 + ACCESS_ID_TEXT
};

/* Writes the value of the TOKEN_CACHE_VOUCHED header. This process uses the header to call its own
 * API on behalf of token `id`, which another node has already authenticated. */
void token_cache_make_node_token(const struct node *node, struct bytes id,
                                 char dest[TOKEN_CACHE_VOUCHED_MAX]);
/* Verifies a TOKEN_CACHE_VOUCHED header value and extracts the token ID. Returns false if this
 * process did not create the value. */
bool token_cache_vouched(const struct node *node, struct bytes field, struct access_id *ret_id);

/* ---- proving possession of the cluster secret ------------------------------------------------ */

#define TOKEN_CACHE_PROOF "X-Flotilla-Proof"

enum {
    TOKEN_CACHE_PROOF_MAX = 96
};

struct secret;
/* Writes the value of the TOKEN_CACHE_PROOF header: the time and an HMAC of the time. A proof is
 * valid for a few minutes. ACL bootstrap accepts each proof only once. */
void token_cache_prove(const struct secret *secret, clk_ms now_ms,
                       char dest[TOKEN_CACHE_PROOF_MAX]);
/* Verifies a TOKEN_CACHE_PROOF header value. Returns the proof's time in ms, or 0 if the proof is
 * not valid for this node. Reads the cluster secret's file. */
uint64_t token_cache_verify_secret_proof(const struct node *node, struct bytes field,
                                         clk_ms now_ms);

/* ---- proving read access to this node's files ------------------------------------------------ */

/* The TOKEN_CACHE_KEY header carries the line stored in TOKEN_CACHE_KEY_FILE in the data directory.
 * Checking the user of the caller's socket would prove less, because health checks, the gateway and
 * browsers connect as that user on behalf of others. */
#define TOKEN_CACHE_KEY      "X-Flotilla-Key"
#define TOKEN_CACHE_KEY_FILE "fleet.key"

/* Creates TOKEN_CACHE_KEY_FILE if it does not exist. Returns the same errors as secret_file_new. */
ERR_CHECKED enum err token_cache_ensure_node_key_file(const struct node *node,
                                                      struct err_note *note);
/* True if the header value `field` matches the key in TOKEN_CACHE_KEY_FILE. Reads the file on each
 * call. */
bool token_cache_matches_node_key(const struct node *node, struct bytes field);

#endif
