/* Declares the interface through which the consumer module takes part in applying a batch of stream
 * operations.
 *
 * The machine module passes all stream commands to the consumer module, which calls stream_apply
 * with its hooks. The stream module therefore does not depend on the consumer module. While a Raft
 * entry is applied, the streams that it touches are "open": their rows are changed in memory and
 * written once, at the end of the entry.
 *
 * An error returned by these functions or by a hook stops the node (apply.h, rule 3). Any call may
 * write rows, which invalidates slices previously borrowed from the transaction.
 *
 * Keys in TABLE_CONSUMERS start with the stream's ID (big-endian u64). When a stream is dropped,
 * those rows are deleted incrementally along with the stream's own rows, without change
 * notifications. */
#ifndef STREAM_STREAM_APPLY_H
#define STREAM_STREAM_APPLY_H

#include "stream/stream.h"

struct stream_opened_for_apply; /* valid until the current Raft entry has been applied */

/* Callbacks that the consumer module provides. `self` is the pointer passed to stream_apply. */
struct stream_consumer_hooks {
    /* Applies a consumer operation (STREAM_OP_CONSUMER or higher) to an existing stream. *result
     * starts zeroed. Its `more` is copied immediately and must not exceed stream_result_bytes_left
     * bytes. */
    enum err (*operate)(void *self, struct stream_opened_for_apply *handle, uint8_t op,
                        struct bytes body, struct stream_op_result *result);
    /* Reports whether any consumer still needs this message. Under interest retention it is called
     * for every published message (whose sequence number is then above the stream's last) and every
     * released message. It is also called for every message checked by stream_recheck_interest. It
     * must not change any stream. `subject` is valid only during the call. */
    enum err (*needs)(void *self, struct stream_opened_for_apply *handle, uint64_t sequence,
                      struct bytes subject, bool *ret_needed);
    /* Writes the consumer rows that are cached in memory. Called before a stream is dropped, and at
     * the end of a batch that has not failed. */
    enum err (*finish)(void *self);
    /* Restores one row of TABLE_CONSUMERS from a backup, after all of its stream's own rows. The
     * key is longer than a stream ID. Returning ERR_BAD_INPUT rejects the backup. */
    enum err (*restore_row)(void *self, struct stream_opened_for_apply *handle, struct bytes key,
                            struct bytes value);
    /* Called when an existing stream's retention has changed from or to limits. */
    enum err (*retention_changed)(void *self, struct stream_opened_for_apply *handle);
};

/* Applies any STREAM_CMD_* command. */
ERR_CHECKED enum err stream_apply(struct apply *a, uint16_t kind, struct bytes body,
                                  const struct stream_consumer_hooks *hooks, void *self);

/* Stores a rejection in `result` and returns ERR_OK. `text` must stay valid until the operation
 * ends. */
enum err stream_reject(struct stream_op_result *result, uint16_t status, uint16_t error,
                       const char *text);
/* Returns the bytes available for `more` in the current operation's result: at least 256, and
 * megabytes unless other operations have used the space. */
size_t stream_result_bytes_left(const struct stream_opened_for_apply *handle);
/* Charges work done by the `needs` hook to the Raft entry's budget. One unit of cost is about 0.1
 * microseconds. */
void stream_spend_work_budget(struct stream_opened_for_apply *handle, uint32_t cost);

/* Records that the weight (estimated memory) of one of the stream's consumers changes from `before`
 * to `after`. Returns ERR_FULL, and changes nothing, if the group's total would exceed
 * STREAM_WEIGHT_MAX. */
ERR_CHECKED enum err stream_charge_consumer_memory(struct stream_opened_for_apply *handle,
                                                   uint64_t before, uint64_t after);

/* Opens another stream of the same group. Returns ERR_NOT_FOUND if that stream does not exist. */
ERR_CHECKED enum err stream_open_sibling_stream(struct stream_opened_for_apply *handle, uint64_t id,
                                                struct stream_opened_for_apply **ret_other);
/* These two functions return the open stream's current state and configuration. Of the
 * configuration's slices, only `name` is set. */
const struct stream *stream_handle_state(const struct stream_opened_for_apply *handle);
const struct stream_config *stream_handle_config(const struct stream_opened_for_apply *handle);
/* Writes the cached changes to the tables. Afterwards the read functions of stream.h, given the
 * Raft entry's transaction and stream_handle_state, are accurate until the stream changes again.
 * Costs nothing if nothing has changed. */
ERR_CHECKED enum err stream_flush_cache(struct stream_opened_for_apply *handle);

/* Reads one message's metadata without requiring a flush. ret_subject may be NULL; the subject is
 * valid until the next call. Returns ERR_NOT_FOUND if the message is not live. */
ERR_CHECKED enum err stream_peek_message_meta(struct stream_opened_for_apply *handle,
                                              uint64_t sequence, struct stream_msg_meta *ret_item,
                                              struct bytes *ret_subject);
/* Stores a message as a publish operation would; used for dead letters. The result's `more` is
 * valid until the next call. */
ERR_CHECKED enum err stream_store_message(struct stream_opened_for_apply *handle,
                                          const struct stream_publish *publish,
                                          struct stream_op_result *ret_result);
/* Must be called before stream_remove_acked_if_unneeded. Returns ERR_INCOMPLETE if the operation
 * has to be retried in a later Raft entry. */
ERR_CHECKED enum err stream_search_ahead_for_ack_removal(struct stream_opened_for_apply *handle,
                                                         uint64_t sequence);
/* Reports that a consumer is done with a message. The `needs` hook must already reflect this. A
 * work queue removes the message. Under interest retention the message is removed unless another
 * consumer needs it; that check is deferred to ticks once the Raft entry's interest budget is used
 * up. Under limits retention, or if the message is not live or waits to be copied (struct
 * stream_hold), nothing happens. */
ERR_CHECKED enum err stream_remove_acked_if_unneeded(struct stream_opened_for_apply *handle,
                                                     uint64_t sequence);
/* Checks every message in from..to with the `needs` hook and removes the messages that no consumer
 * and no hold needs. A work queue removes only messages that were copied. Ticks finish what does
 * not fit in this Raft entry's budget. Used when a consumer is deleted or its filters change. */
ERR_CHECKED enum err stream_recheck_interest(struct stream_opened_for_apply *handle, uint64_t from,
                                             uint64_t to);
/* Marks rows of TABLE_CONSUMERS for deletion by later ticks: those whose key is `prefix` followed
 * by a big-endian u64 less than `below`. */
ERR_CHECKED enum err stream_discard_consumer_rows_below(struct stream_opened_for_apply *handle,
                                                        struct bytes prefix, uint64_t below);
/* Marks the rows of TABLE_CONSUMERS whose key is the stream's ID followed by `letter` for deletion
 * by ticks after the restore. For use by the `restore_row` hook. */
ERR_CHECKED enum err stream_discard_consumer_rows(struct stream_opened_for_apply *handle,
                                                  uint8_t letter);

#endif
