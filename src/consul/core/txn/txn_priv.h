/* Declares the state of a running transaction and the functions that the files of this module
 * share. */
#ifndef TXN_TXN_PRIV_H
#define TXN_TXN_PRIV_H

#include "txn/txn.h"

/* The state of one transaction while it is applied or read. */
struct txn_execution {
    struct apply a; /* context for the sub-commands; its result points to `verdict` */
    struct apply_result verdict;
    struct reader ops; /* positioned before the first operation */
    uint32_t at;       /* index of the current operation */
    bool failed;
    bool unfinished;
    uint32_t rows_left;
    uint32_t keys_given;         /* keys returned by get-tree operations so far */
    uint32_t parts_scanned;      /* scan steps used by get-tree operations so far */
    struct buf scratch;          /* holds the body of a sub-command or of a reply item */
    uint32_t nodes[TXN_OPS_MAX]; /* per operation: the external node that it changed, or 0 */
};

/* The functions below return ERR_OK even if the operation failed. They return ERR_FULL if the undo
 * log or the reply is full. */

/* Defined in txn_reply.c. */
/* Marks the current operation as failed, with the error message in `run->scratch`. `err` is the
 * result of formatting that message. */
ERR_CHECKED enum err txn_fail(struct txn_execution *run, enum err err);
#define TXN_FAIL(run, ...)                                                                         \
    (buf_clear(&(run)->scratch), txn_fail((run), buf_printf(&(run)->scratch, __VA_ARGS__)))

ERR_CHECKED enum err txn_reply_add_key(struct txn_execution *run, struct bytes key,
                                       const struct kv_record *record);
ERR_CHECKED enum err txn_reply_add_node(struct txn_execution *run,
                                        const struct external_node_node *node);
ERR_CHECKED enum err txn_reply_add_service(struct txn_execution *run,
                                           const struct registry_instance *instance);
ERR_CHECKED enum err txn_reply_add_check(struct txn_execution *run,
                                         const struct registry_check *check, struct bytes node_name,
                                         struct registry_list tags);

/* Run one operation. Defined in txn_key.c and txn_registry.c. */
ERR_CHECKED enum err txn_run_key_op(struct txn_execution *run, const struct txn_op *op);
ERR_CHECKED enum err txn_run_node_op(struct txn_execution *run, const struct txn_op *op);
ERR_CHECKED enum err txn_run_service_or_check_op(struct txn_execution *run,
                                                 const struct txn_op *op);

#endif
