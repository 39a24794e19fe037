/* Records where an origin stream has assigned sequence numbers again (ADR 0094).
 *
 * A restore or a disaster recovery can take a stream back to an earlier state, after which its
 * sequence numbers name other messages. Each such event starts a new epoch. A mirror or source
 * stores the epochs that it has followed, and a comparison of the two lists tells which sequence
 * numbers still name the same messages. No timestamp is involved.
 *
 * The state machine ends an epoch before it stores the first message after the event. A relay then
 * gives the next epoch a random ID. A stream that was never an origin has no history.
 *
 *   history:  count | {ID | start} ..., oldest first */
#ifndef STREAM_STREAM_HISTORY_H
#define STREAM_STREAM_HISTORY_H

#include "stream/stream.h"

enum {
    STREAM_EPOCHS_MAX = 16 /* older epochs are forgotten */
};

struct stream_restore_epoch {
    uint64_t id;    /* 0 until a relay has set it */
    uint64_t start; /* the stream's last sequence number when the epoch began */
};

struct stream_restore_epoch_list {
    size_t count;
    struct stream_restore_epoch epochs[STREAM_EPOCHS_MAX];
};

/* Returns the ID of the newest epoch, or 0 if there is none. */
uint64_t stream_current_epoch(const struct stream_restore_epoch_list *history);
/* Reads the history of stream `id`. If its newest epoch is 0, propose stream_batch_add_set_epoch
 * before relaying messages. */
ERR_CHECKED enum err stream_history_get(struct table_txn *txn, uint64_t id,
                                        struct stream_restore_epoch_list *ret_history);
/* Appends an operation that sets the ID of the stream's current epoch, unless the epoch has one.
 * `epoch` is a random number other than 0. The operation needs feature level 3. */
ERR_CHECKED enum err stream_batch_add_set_epoch(struct stream_op_batch *batch, uint64_t stream,
                                                uint64_t epoch);

#endif
