/* Stores prepared queries: service lookups saved under a name, for use over HTTP and DNS.
 *
 * A query may be bound to a session (lock.h), and is deleted when that session ends. A *template*
 * is a query that matches all names that begin with its own name, and may contain variables.
 * query_controller.h executes the queries. Source: Consul's HTTP API, "Prepared Query".
 *
 * No secret is stored here: a query's token is identified by its hash, as in the access module.
 *
 * Rows of TABLE_QUERIES:
 *   'q' | id                  -> create u64 | modify u64 | body of the storing command
 *   (prepared_query.c)
 *   'n' | name, lower case    -> id; a template has this row even if its name is empty
 *   's' | session id | id     -> empty
 *   'c'                       -> u32: number of queries */
#ifndef PREPARED_QUERY_PREPARED_QUERY_H
#define PREPARED_QUERY_PREPARED_QUERY_H

#include "access/access_table.h"
#include "registry/registry.h"

/* Command kinds. All require feature level 2. */
enum {
    PREPARED_QUERY_CMD_CREATE = 0x1601,
    PREPARED_QUERY_CMD_UPDATE = 0x1602,
    PREPARED_QUERY_CMD_REMOVE = 0x1603 /* body: version u8 | id */
};

enum {
    /* key prefix of query rows, the only rows whose changes are reported */
    PREPARED_QUERY_ROW_QUERY = 'q'
};

enum {
    /* Limit (count): The prepared queries of a cluster. */
    PREPARED_QUERY_COUNT_MAX = 65536,
    /* Limit (count): The prepared queries of one session. One command deletes them with the
     * session. */
    PREPARED_QUERY_OF_SESSION_MAX = 256,
    /* Limit (bytes): The name of a prepared query. */
    PREPARED_QUERY_NAME_MAX = 255,
    /* Limit (bytes): A prepared query, encoded. */
    PREPARED_QUERY_BODY_MAX = 16 * 1024,
    /* capture groups of a template's regular expression, including the whole match */
    PREPARED_QUERY_GROUPS_MAX = 16
};

enum prepared_query_list_field {
    /* tags that an instance must have, or must not have if prefixed with '!' */
    PREPARED_QUERY_TAGS,
    PREPARED_QUERY_IGNORED,     /* ids of checks to ignore */
    PREPARED_QUERY_DATACENTERS, /* datacenters to fail over to */
    PREPARED_QUERY_NODE_META,   /* key-value pairs, like PREPARED_QUERY_SERVICE_META */
    PREPARED_QUERY_SERVICE_META,
    PREPARED_QUERY_LISTS
};

/* A prepared query. Slices are borrowed; after a read they point into the transaction. */
struct prepared_query {
    struct access_id id;
    struct access_id session;
    /* hash of the token whose permissions apply instead of the caller's */
    uint8_t token[ACCESS_HASH_BYTES];
    bool has_session;
    bool has_token;
    bool is_template;
    bool removes_empty_tags;
    bool only_passing;
    bool connect; /* select only service mesh instances */
    uint32_t nearest_datacenters;
    struct bytes name;
    /* a template's regular expression; its capture groups become variables */
    struct bytes expression;
    struct bytes service;
    /* sort by distance from this node name, "_agent" or "_ip"; empty for any order */
    struct bytes near;
    struct bytes ttl; /* DNS TTL as the client wrote it; empty to use the service's TTL */
    struct registry_list lists[PREPARED_QUERY_LISTS];
    uint64_t create_index; /* set by apply, like modify_index */
    uint64_t modify_index;
};

/* True if the query has a name or is a template, so that ACL rules apply to it. Any other query can
 * be used by every client that knows its id. */
static inline bool prepared_query_is_named(const struct prepared_query *query)
{
    return query->name.len > 0 || query->is_template;
}

/* ---- commands -------------------------------------------------------------------------------- */

/* Encodes the body of PREPARED_QUERY_CMD_CREATE and PREPARED_QUERY_CMD_UPDATE. Returns
 * ERR_TOO_LARGE, or ERR_FULL if the buffer is full. Apply can reject the command with
 * ERR_BAD_INPUT, ERR_FULL (too many queries) or ERR_REFUSED (unacceptable id, name or session; the
 * message is Consul's). */
ERR_CHECKED enum err prepared_query_put_encode(const struct prepared_query *query, struct buf *to);
/* Encodes a command that removes a query. Apply rejects it with ERR_REFUSED if the query does not
 * exist. */
ERR_CHECKED enum err prepared_query_remove_encode(const struct access_id *id, struct buf *to);
/* Encodes the PREPARED_QUERY_CMD_CREATE body that recreates a row during a restore. Writes nothing
 * for a row that is derived from other rows. Returns ERR_CORRUPT, or ERR_FULL if the buffer is
 * full. */
ERR_CHECKED enum err prepared_query_restore_encode(struct bytes key, struct bytes row,
                                                   struct buf *to);
/* Returns ERR_OK if the session exists and has not ended, and ERR_NOT_FOUND otherwise. */
typedef enum err prepared_query_session_fn(struct table_txn *txn, const struct access_id *session);
/* Applies a prepared query command, and reports changes of the 'q' rows of TABLE_QUERIES. The state
 * machine calls it through lock_apply_prepared_query, because the lock module owns the sessions. */
ERR_CHECKED enum err prepared_query_apply(struct apply *a, uint16_t kind, struct bytes body,
                                          prepared_query_session_fn *find_session);
/* Removes the queries that are bound to a session. The lock module calls this when the session
 * ends. */
ERR_CHECKED enum err prepared_query_remove_by_session(struct apply *a,
                                                      const struct access_id *session);

/* ---- reads: can return ERR_NOT_FOUND, ERR_CORRUPT or ERR_IO ---------------------------------- */

ERR_CHECKED enum err prepared_query_get(struct table_txn *txn, const struct access_id *id,
                                        struct prepared_query *ret_query);
/* Finds the query whose id or name is `requested_name`, or else the template whose name is the
 * longest prefix of `requested_name`. Returns ERR_BAD_INPUT if `requested_name` is the id of a
 * template. */
ERR_CHECKED enum err prepared_query_find(struct table_txn *txn, struct bytes requested_name,
                                         struct prepared_query *ret_query);
typedef enum err prepared_query_fn(void *context, const struct prepared_query *query);
/* Visits all queries in id order. The scan runs in resumable batches if the transaction has a
 * table_mark for TABLE_QUERIES. */
ERR_CHECKED enum err prepared_query_each(struct table_txn *txn, prepared_query_fn *visit,
                                         void *context);
/* Reads the index of the last change to any query. It is never 0. */
ERR_CHECKED enum err prepared_query_modify_index(struct table_txn *txn, uint64_t *ret_index);

/* ---- templates ------------------------------------------------------------------------------- */

/* The values for a template's variables: ${name.full}, ${name.prefix}, ${name.suffix}, ${match(N)}
 * and ${agent.segment}. In a template, "$${" is a literal "${". */
struct prepared_query_template_values {
    struct bytes requested_name; /* the requested name, which begins with the template's name */
    struct bytes groups[PREPARED_QUERY_GROUPS_MAX];
};

/* Substitutes the variables in the query's `service`, `near` and `lists`, which afterwards point
 * into the arena. Returns ERR_BAD_INPUT with a message in `note`, or ERR_FULL if the arena is full
 * or a text exceeds PREPARED_QUERY_BODY_MAX. */
ERR_CHECKED enum err
prepared_query_expand_template(struct prepared_query *query,
                               const struct prepared_query_template_values *variables,
                               struct arena *arena, struct err_note *note);

#endif
