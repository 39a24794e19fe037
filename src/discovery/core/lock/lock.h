/* Implements Consul sessions and the locks that they hold on keys.
 *
 * Keys are written through the shared_config module, so that the corresponding znodes are updated
 * too. The semantics follow Consul's HTTP API, "Session" and "KV Store". ADR 0032 explains the
 * design.
 *
 *   create --> alive --end--> ending --last key is released--> no row
 *
 * Invariants:
 *   1. A key has at most one holder, and only a live session can acquire it.
 *   2. Readers and commands treat an ending session as nonexistent. Its keys are released
 *      LOCK_RELEASE_BATCH at a time: by the command that ends it, by a repetition of that command,
 *      or by garbage collection (gc.h).
 *   3. A key that was released by the end of a session cannot be acquired until the session's lock
 *      delay has passed since that end. The delay is measured by the times of log entries, so it is
 *      the same on all replicas.
 *   4. Renewals never reach this module. One node, the *lease holder* (lock_expiry.h), holds the
 *      leases of all sessions in memory and ends sessions under its epoch. Proposals from a former
 *      lease holder are rejected.
 *
 * Rows of TABLE_LOCKS; a session's number is the first half of its id:
 *   's' | number u64 be                        -> the session (lock.c)
 *   'b' | node u32 be | check id | 0 | number  -> empty: bound to the check (no id: to the node)
 *   'x' | number                               -> empty: the session is ending
 *   'd' | key                                  -> u64: cannot be acquired before this time
 *   'e' | that time u64 be | key               -> empty
 *   'k'                                        -> node u32 | epoch u64: the lease holder
 *   'n'                                        -> u64: number of sessions
 *
 * The change record of a session carries the session's node in `more`, as a u32. */
#ifndef LOCK_LOCK_H
#define LOCK_LOCK_H

#include "access/access_table.h"
#include "registry/registry.h"

/* Command kinds. All require feature level 2. */
enum {
    LOCK_CMD_CREATE = 0x0d01,
    LOCK_CMD_END = 0x0d02,
    LOCK_CMD_KEEP = 0x0d03,
    LOCK_CMD_ACQUIRE = 0x0d04,
    LOCK_CMD_RELEASE = 0x0d05,
    LOCK_CMD_AGAIN = 0x0d06
};

enum {
    /* Limit (count): The Consul sessions of a cluster. */
    LOCK_SESSIONS_MAX = 100000,
    /* Limit (bytes): The name of a Consul session. */
    LOCK_NAME_MAX = 1024,
    /* Limit (count): The health checks in each list of a Consul session. */
    LOCK_CHECKS_MAX = 64,
    LOCK_TTL_TEXT_MAX = 64,
    /* Limit (ms): The TTL of a Consul session, as in Consul. */
    LOCK_TTL_MAX_MS = 86400000,
    /* A longer lock delay is accepted, but capped at this value, as in Consul. */
    LOCK_DELAY_MAX_MS = 60000,
    LOCK_RELEASE_BATCH = 250,
    LOCK_RELEASE_BATCH_BYTES = 1024 * 1024,
    LOCK_KEY_MAX = 1 + 4 + REGISTRY_CHECK_ID_MAX + 1 + 8 /* size of the longest 's' or 'b' key */
};

/* The result value of LOCK_CMD_END when the session still has keys to release. */
#define LOCK_UNFINISHED UINT64_MAX

/* The id of the implicit check that every member has without a stored row. It passes while the
 * member is reachable. */
#define LOCK_NODE_CHECK REGISTRY_NODE_CHECK

/* The key prefixes of the reported changes of TABLE_LOCKS. Changes to other rows are not
 * reported. */
#define LOCK_OF_SESSIONS     BYTES_LITERAL("s")
#define LOCK_OF_LEASE_HOLDER BYTES_LITERAL("k")

/* The lists of checks that a session is bound to. All lists have the same effect; they are kept
 * separate because Consul returns each check in the list in which it was given. */
enum lock_session_check_list_kind {
    LOCK_CHECKS,
    LOCK_NODE_CHECKS,
    LOCK_SERVICE_CHECKS,
    LOCK_LISTS
};

/* A Consul session. Slices are borrowed; after a read they point into the transaction. */
struct lock_session {
    struct access_id id; /* random; lock_session_number of the id is never 0 */
    uint32_t node;
    struct bytes name;
    struct bytes ttl_text; /* the TTL as the client wrote it */
    uint64_t ttl_ms;       /* 0 if the session needs no renewals */
    uint64_t delay_ns;
    bool deletes; /* delete the held keys when the session ends, instead of releasing them */
    /* ids of checks on the session's node, encoded like tags */
    struct registry_list checks[LOCK_LISTS];
    /* True if the session was created with ACLs enabled, at feature level 5 or later. `service` is
     * then the deployed service that created it, or empty for any other client. */
    bool has_creator;
    struct bytes service;
    uint64_t create_index; /* set by apply, like ended_ms */
    clk_ms ended_ms;       /* 0 while the session is alive */
};

static inline uint64_t lock_session_number(const struct access_id *id)
{
    return get_u64_be(id->bytes);
}

/* ---- commands -------------------------------------------------------------------------------- */

/* All encoders can return ERR_BAD_INPUT, ERR_TOO_LARGE or ERR_FULL (the buffer is full). */

/* Encodes a command that creates a session. The proposer must validate the session's node and
 * checks with lock_validate_session, because health is not in the Raft log. Apply can reject the
 * command with ERR_EXISTS (the session number is in use) or ERR_FULL (LOCK_SESSIONS_MAX). */
ERR_CHECKED enum err lock_create_encode(const struct lock_session *session, struct buf *to);
/* Encodes a command that ends a session. `epoch` is the epoch of the lease holder (the node that
 * tracks session leases), or 0 if a client ends the session. Ending a nonexistent session succeeds.
 * The result value is LOCK_UNFINISHED or 0. Apply rejects the command with ERR_CONFLICT if the
 * lease holder has changed. */
ERR_CHECKED enum err lock_end_encode(uint64_t number, uint64_t epoch, struct buf *to);
/* Encodes a command that makes `node` the lease holder, which tracks the leases of all sessions.
 * The result value is the new epoch: the index of the log entry. */
ERR_CHECKED enum err lock_set_expiry_node_encode(uint32_t node, struct buf *to);

/* A request to acquire or release the lock on a key. Both operations also write the key's value and
 * flags. */
struct lock_claim {
    struct access_id session;
    struct bytes key;
    struct bytes value;
    uint64_t flags;
};

/* Result values of LOCK_CMD_ACQUIRE and LOCK_CMD_RELEASE. */
enum lock_outcome {
    LOCK_NOT_YOURS, /* another session holds the key or, on release, no session holds it */
    LOCK_DONE,
    LOCK_DELAYED,
    LOCK_NO_SESSION
};

/* Encodes the body of LOCK_CMD_ACQUIRE and LOCK_CMD_RELEASE. Apply can reject these commands for
 * the same reasons as a key write in shared_config.h. */
ERR_CHECKED enum err lock_claim_encode(const struct lock_claim *claim, struct buf *to);

/* Encodes the command that recreates a row during a restore. Writes nothing for rows that are
 * derived from other rows, or for the lease holder's row. */
ERR_CHECKED enum err lock_restore_encode(struct bytes key, struct bytes row, struct buf *to);

/* Applies a session or lock command. Reports changes of TABLE_KV and TABLE_LOCKS; a session is
 * reported as deleted as soon as it begins to end. */
ERR_CHECKED enum err lock_apply(struct apply *a, uint16_t kind, struct bytes body);
/* Applies LOCK_CMD_ACQUIRE or LOCK_CMD_RELEASE as a step of another command. `claim` must not point
 * into the transaction. */
ERR_CHECKED enum err lock_acquire_or_release_key(struct apply *a, uint16_t kind,
                                                 const struct lock_claim *claim);

/* Ends the sessions on an external node whose node or checks have failed, until the work allowance
 * `left` is used up. Must not be called while an undo log is active (a->undo). */
ERR_CHECKED enum err lock_end_failed_sessions(struct apply *a, uint32_t node,
                                              struct table_allowance *left);

/* Garbage collection hooks for gc.h. They detect and clean up keys still held by ending sessions,
 * and expired lock delays. */
ERR_CHECKED enum err lock_has_pending_cleanup(struct table_txn *txn, bool *ret_untidy);
ERR_CHECKED enum err lock_collect_garbage(struct apply *a, struct table_allowance *left);

/* ---- reads ----------------------------------------------------------------------------------- */

/* Reads can return ERR_NOT_FOUND, ERR_CORRUPT or ERR_IO. They see only live sessions. */

ERR_CHECKED enum err lock_session_get(struct table_txn *txn, const struct access_id *id,
                                      struct lock_session *ret_session);

struct lock_row_key {
    uint8_t data[LOCK_KEY_MAX];
    size_t len;
};

static inline struct bytes lock_key_bytes(const struct lock_row_key *key)
{
    return bytes_of(key->data, key->len);
}

/* Builds the key that selects one session. Changes to the session are reported under this key. */
void lock_session_row_key(struct lock_row_key *key, uint64_t number);
/* Builds the key prefix that selects the sessions bound to this check of the node or, if `check_id`
 * is empty, all sessions on the node. */
void lock_check_binding_prefix(struct lock_row_key *key, uint32_t node, struct bytes check_id);
/* Returns the session number at the end of a key. */
uint64_t lock_session_number_from_row_key(struct bytes key);

/* Visitor for sessions. Returning anything but ERR_OK stops the iteration, which returns that
 * value. */
typedef enum err lock_session_fn(void *context, const struct lock_session *session);
/* Visits sessions in id order. `selection` is LOCK_OF_SESSIONS for all sessions, or a key from
 * lock_session_row_key or lock_check_binding_prefix. The scan runs in resumable batches if the
 * transaction has a table_mark for TABLE_LOCKS. */
ERR_CHECKED enum err lock_each_session(struct table_txn *txn, struct bytes selection,
                                       lock_session_fn *visit, void *context);
/* Reads the number of sessions, including sessions that are ending. */
ERR_CHECKED enum err lock_session_count(struct table_txn *txn, uint64_t *ret_count);
/* Reads the index that blocking queries compare: that of the last creation or end of any
 * session. */
ERR_CHECKED enum err lock_sessions_modify_index(struct table_txn *txn, uint64_t *ret_index);

struct lock_session_lease_manager {
    uint32_t node; /* 0 if there has been no lease holder yet */
    uint64_t epoch;
};

ERR_CHECKED enum err lock_session_expiry_node_get(struct table_txn *txn,
                                                  struct lock_session_lease_manager *ret_holder);

/* Reasons why a session is invalid, in order of increasing severity. */
enum lock_invalid_session_cause {
    LOCK_SESSION_VALID,
    /* The session is bound to LOCK_NODE_CHECK, and its node is unreachable. */
    LOCK_NODE_UNREACHABLE,
    LOCK_CRITICAL,
    LOCK_NO_CHECK,
    LOCK_NO_NODE
};

struct lock_session_validity {
    enum lock_invalid_session_cause fault;
    struct bytes check_id; /* the check that has the flaw; borrowed from the session */
};

/* Determines whether a session's node and checks allow the session to exist. `registry` is a
 * transaction on tables that hold nodes and checks, such as the catalog's. */
ERR_CHECKED enum err lock_validate_session(struct table_txn *registry,
                                           const struct lock_session *session,
                                           struct lock_session_validity *ret_verdict);

/* Re-encodes a LOCK_CMD_CREATE body with `node` as the session's node. Returns the same errors as
 * lock_create_encode. */
ERR_CHECKED enum err lock_reencode_create_for_node(uint32_t node, struct bytes body,
                                                   struct buf *to);

/* Applies a prepared query command (prepared_query.h). A query may be bound to a session. */
ERR_CHECKED enum err lock_apply_prepared_query(struct apply *a, uint16_t kind, struct bytes body);

#endif
