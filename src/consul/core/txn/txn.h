/* Runs transactions: lists of operations on keys, nodes, services and checks that are applied
 * atomically.
 *
 * The commands of the kv, lock, registry and outside modules do the work, and the undo log of the
 * apply module rolls it back on failure. Source for the semantics and the error messages: Consul's
 * HTTP API, "Transactions".
 *
 * Invariants:
 *   1. Each operation sees the effects of the earlier operations. All operations are tried, so that
 *      every failure is reported. If any operation fails, nothing is written.
 *   2. A transaction takes only a few milliseconds. Beyond TXN_ROWS_MAX rows, a subtree is marked
 *      as deleted and its rows are removed later (ADR 0021), and deleting a node fails. A
 *      transaction that exceeds the total limits for changes or scans is rejected.
 *   3. Read-only operations give the same result on a snapshot (txn_run_read_only).
 *   4. If a transaction removes the node or check of a session on an external node, it also ends
 *      that session, as far as one step of the lock module can. The lease manager (lock_expiry.h)
 *      ends the remaining sessions.
 *
 * Command body (txn_reply.c describes the reply):
 *   version u8 = 1, or 4 if an operation needs the registry's limits of that level; then for each
 *   operation: what u8 | verb u8 | node blob | key blob | index u64 | flags u64 | session blob |
 *   value blob */
#ifndef TXN_TXN_H
#define TXN_TXN_H

#include "external_node/external_node.h"
#include "kv/kv.h"

/* Command kinds. */
enum {
    TXN_CMD_RUN = 0x0f01
};

enum {
    /* Limit (count): The operations in a transaction, as in Consul. */
    TXN_OPS_MAX = 128,
    TXN_ROWS_MAX = 1000,
    TXN_CHANGES_MAX = 8000, /* changed rows after which no further operation may start */
    /* Limit (count): The keys that all `get-tree` operations of a transaction return. */
    TXN_KEYS_MAX = 20000,
    /* scan steps (table_mark) of all get-tree operations; scans also pass over deleted keys */
    TXN_SCAN_PARTS_MAX = 2000
};

enum txn_object_kind {
    TXN_KEY = 1,
    TXN_NODE,
    TXN_SERVICE,
    TXN_CHECK
};

enum txn_verb {
    /* Verbs for keys, nodes, services and checks. */
    TXN_GET = 1,
    TXN_SET,
    TXN_CAS,
    TXN_DELETE,
    TXN_DELETE_CAS,
    /* Verbs for keys only. */
    TXN_GET_OR_EMPTY,
    TXN_GET_TREE,
    TXN_CHECK_INDEX,
    TXN_CHECK_SESSION,
    TXN_CHECK_NOT_EXISTS,
    TXN_LOCK,
    TXN_UNLOCK,
    TXN_DELETE_TREE,
    /* Verbs for nodes only. */
    TXN_ENSURE, /* sets the node unless a node with that name exists */
    /* deletes a node with any number of services and checks, in steps: see TXN_UNFINISHED */
    TXN_DRAIN
};

/* One operation of a transaction. The slices are borrowed. */
struct txn_op {
    enum txn_object_kind what;
    enum txn_verb verb;
    struct bytes node; /* the node's name */
    struct bytes key;  /* the KV key, or the ID of the service, check or node */
    uint64_t index;    /* the modify index that CAS expects; 0 if the target must not exist */
    uint64_t flags;
    struct bytes session;
    /* The data to set: a key's value, an external node's row, or the command body that registers a
     * service or check. The node number in such a body is ignored. */
    struct bytes value;
};

bool txn_op_is_read(const struct txn_op *op);

static inline bool txn_op_is_set_cas_or_ensure(const struct txn_op *op)
{
    return op->verb == TXN_SET || op->verb == TXN_CAS || op->verb == TXN_ENSURE;
}

/* Build a command body in an empty buffer: call txn_encode_header once, then txn_op_add for each
 * operation. Both return ERR_FULL if the buffer is full. */
ERR_CHECKED enum err txn_encode_header(struct buf *to);
ERR_CHECKED enum err txn_op_add(const struct txn_op *op, struct buf *to);
/* Starts reading the operations of a body. Returns ERR_UNSUPPORTED for an unknown version. */
ERR_CHECKED enum err txn_open(struct bytes body, struct reader *ret_reader);
/* Reads the next operation from a body that was opened with txn_open. Returns false at the
 * end of the body, or if the body is malformed. */
bool txn_op_next(struct reader *r, struct txn_op *ret_op);
/* Encodes the registry command that performs `op` on a service or check of `node`. `op` must not be
 * a get. Errors: ERR_BAD_INPUT, ERR_TOO_LARGE, ERR_FULL (buffer). */
ERR_CHECKED enum err txn_op_command(const struct txn_op *op, uint32_t node, struct buf *to,
                                    uint16_t *ret_kind);

/* The error message for an operation on an instance that is on a cluster member and belongs to a
 * service in AP mode. */
#define TXN_AP_FORMAT "service \"%.*s\" is in AP mode and cannot be part of a transaction"

/* The result values of a transaction command. */
enum txn_outcome {
    TXN_DONE,
    TXN_FAILED,    /* the reply contains only errors */
    TXN_UNFINISHED /* applied, but a drained node has rows left: propose the command again */
};

/* Applies a transaction command. Rejects the command with ERR_BAD_INPUT if it is malformed, and
 * with ERR_TOO_LARGE if it changes or returns too much. */
ERR_CHECKED enum err txn_apply(struct apply *a, uint16_t kind, struct bytes body);
/* Runs a read-only transaction and appends its reply to `reply`. Sets `*ret_verdict` to the result
 * that txn_apply would give. Errors: ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err txn_run_read_only(struct table_txn *txn, struct bytes body, struct buf *reply,
                                       struct apply_result *ret_verdict);

/* One item of a transaction's reply. The slices point into the reply. Only the fields for the
 * item's kind are set. */
struct txn_item {
    enum txn_object_kind what; /* 0 if the item is an error */
    uint32_t op;               /* zero-based index of the operation */
    struct bytes text;         /* the error message, the key, or the name of a check's node */
    struct kv_record record;
    struct external_node_node node;    /* for a cluster member, only the node number is set */
    struct registry_instance instance; /* for a check, only the tags are set */
    struct registry_check check;
};

/* Reads the next item of the reply. Returns false if no item is left. */
bool txn_item_next(struct reader *reply, struct txn_item *ret_item);
/* Appends an error for operation number `op` to a reply. This is for callers that detect errors
 * before the transaction runs. Returns ERR_FULL if the buffer is full. */
ERR_CHECKED enum err txn_error_add(uint32_t op, struct bytes text, struct buf *reply);

#endif
