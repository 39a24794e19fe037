/* Describes the table rows of consumers, and declares what the files of the consumer module share.
 *
 * Keys in TABLE_CONSUMERS start with the stream's ID (u64) and a letter; "be" below means
 * big-endian. Values start with a version (u8), and their numbers are varints.
 *
 *   'c' name                      the state: the numeric fields of struct consumer;
 *                                 pause_until_ns is last, and present only if it is not 0
 *   'd' name                      the configuration, encoded as in the PUT operation
 *   'f' prefix 0 id be | u16 be   filter blob | name. Only if retention depends on consumers.
 *                                 The prefix is the filter's tokens before its first wildcard.
 *   'n'                           number of consumers | last ID assigned
 *   'p' id be | top be            a page of pending messages up to sequence `top`, in order:
 *                                 struct consumer_pending_page_header, then each entry as a delta
 *                                 from the previous entry. New messages go to the page with the
 *                                 highest `top`. Pages below `pages_from` were acknowledged in bulk
 *                                 and are garbage.
 *
 * An operation has the number STREAM_OP_CONSUMER + kind.
 *   body:    name blob | id | the fields of its kind
 *   result:  verdict u8 | value | sampled_ms | {seq | consumer_seq | deliveries} ... */
#ifndef CONSUMER_CONSUMER_PRIV_H
#define CONSUMER_CONSUMER_PRIV_H

#include "consumer/consumer.h"
#include "stream/stream_apply.h"

enum {
    CONSUMER_ROW_VERSION = 1,
    CONSUMER_ROW_STATE = 'c',
    CONSUMER_ROW_CONFIG = 'd',
    CONSUMER_ROW_FILTER = 'f',
    CONSUMER_ROW_TOTALS = 'n',
    CONSUMER_ROW_PAGE = 'p',
    CONSUMER_KEY_HEAD = 9,
    CONSUMER_PAGE_ENTRIES = 128,
    CONSUMER_SLOTS = 8,          /* consumers cached at once while a Raft entry is applied */
    CONSUMER_SEARCH_ROWS = 2048, /* maximum rows read by one search for deliveries */
    CONSUMER_ROW_COST = 8,
    /* Row budget per Raft entry for creating, updating and deleting consumers. Once it is used up,
     * further such operations are deferred to the next entry. A written row counts as
     * CONSUMER_WRITE_ROWS rows read. */
    CONSUMER_ADMIN_ROWS = 4 * STREAM_STEP_ROWS,
    CONSUMER_WRITE_ROWS = 8,
    CONSUMER_DELIVERY_BYTES = 30 /* maximum encoded size of one delivery in a result */
};

/* ---- consumer_codec.c ---- */

struct consumer_op_result_builder {
    /* The operation is unfinished and the other fields are invalid. consumer_apply_ctx.result holds
     * the body of the continuation. */
    bool again;
    enum consumer_result_code verdict;
    uint64_t value;
    uint64_t sampled_ms;
    uint32_t count;
    /* space for a full batch of deliveries and as many abandoned messages */
    struct consumer_delivery deliveries[2 * CONSUMER_BATCH_MAX];
};

/* These two functions decode a configuration and an operation. Slices in the output point into the
 * input. They return false if the input is malformed, and the output is then undefined. */
bool consumer_config_read(struct bytes bytes, struct consumer_config *config);
bool consumer_op_read(uint8_t number, struct bytes body, struct consumer_op *op,
                      struct bytes *ret_config);
ERR_CHECKED enum err consumer_op_write(const struct consumer_op *op, struct buf *to);
/* Checks only the properties that the state machine relies on. The frontend validates the rest. */
bool consumer_config_is_valid(const struct consumer_config *config);
ERR_CHECKED enum err consumer_result_write(const struct consumer_op_result_builder *outcome,
                                           struct buf *to);

/* ---- consumer_read.c ---- */

struct consumer_row_key {
    size_t len;
    uint8_t data[CONSUMER_KEY_HEAD + CONSUMER_NAME_MAX];
};

struct consumer_count_and_last_id {
    uint64_t count;
    uint64_t last_id;
};

/* Builds a TABLE_CONSUMERS key in `key` and returns a slice of it. `rest` has at most
 * CONSUMER_NAME_MAX bytes. */
struct bytes consumer_make_key(struct consumer_row_key *key, uint64_t stream, uint8_t row,
                               struct bytes rest);
/* Reads a consumer's state, without its configuration. Returns ERR_NOT_FOUND if the consumer does
 * not exist. */
ERR_CHECKED enum err consumer_state_get(struct table_txn *txn, uint64_t stream, struct bytes name,
                                        struct consumer *consumer);
ERR_CHECKED enum err consumer_state_put(struct apply *a, const struct consumer *consumer);
ERR_CHECKED enum err consumer_get_config_row(struct table_txn *txn, uint64_t stream,
                                             struct bytes name, struct bytes *ret_row);
bool consumer_totals_read(struct bytes row, struct consumer_count_and_last_id *totals);
ERR_CHECKED enum err consumer_totals_get(struct table_txn *txn, uint64_t stream,
                                         struct consumer_count_and_last_id *ret_totals);
ERR_CHECKED enum err consumer_totals_put(struct apply *a, uint64_t stream,
                                         const struct consumer_count_and_last_id *totals);
/* Initializes a cursor over the consumer's matching messages after sequence number `after` and up
 * to `to` (0 means the end of the stream). */
void consumer_init_stream_cursor(struct stream_cursor *cursor, struct table_txn *txn,
                                 const struct stream *stream, const struct consumer *consumer,
                                 uint64_t after, uint64_t to);
/* Finishes a search after stream_cursor_next returned `err`, which is not ERR_OK. For ERR_NOT_FOUND
 * and ERR_INCOMPLETE, advances `position` past the scanned messages and sets the stop reason.
 * Returns other errors unchanged. */
ERR_CHECKED enum err consumer_advance_to_cursor_stop(const struct stream_cursor *cursor,
                                                     enum err err,
                                                     struct consumer_position *position,
                                                     enum consumer_delivery_stop_reason *ret_stop);
/* Subtracts the message's size plus `overhead` from *bytes_left. Returns false if the message does
 * not fit. */
bool consumer_deduct_byte_budget(const struct stream_msg_meta *item, uint32_t overhead,
                                 uint64_t *bytes_left);

/* ---- consumer_page.c ---- */

enum consumer_msg_state {
    CONSUMER_IN_FLIGHT,
    CONSUMER_HELD,
    CONSUMER_TERMINATED,
    CONSUMER_ENDED /* the message is finished; this state is never written to a row */
};

struct consumer_unacked_msg_entry {
    uint64_t seq;
    uint64_t consumer_seq;
    /* lowest consumer sequence number used to deliver this or any later message */
    uint64_t first_consumer_seq;
    uint64_t deliveries;
    clk_ms due_ms;
    uint32_t key;
    enum consumer_msg_state state;
};

/* The header of a page of pending messages: a summary that is available without decoding the
 * entries. */
struct consumer_pending_page_header {
    uint64_t top;
    uint64_t count;
    uint64_t held;
    uint64_t redelivered;
    uint64_t first_seq;
    uint64_t first_consumer_seq;
    clk_ms due_ms;        /* earliest deadline among the entries that are not held back */
    struct bytes entries; /* the encoded entries, borrowed from the transaction */
};

struct consumer_pending_page {
    uint64_t top; /* highest sequence number that the page covers; 0 if no page is loaded */
    bool is_stored;
    bool is_dirty;
    uint32_t count;
    struct consumer_unacked_msg_entry entries[CONSUMER_PAGE_ENTRIES];
};

ERR_CHECKED enum err consumer_page_header_read(struct bytes key, struct bytes value,
                                               struct consumer_pending_page_header *ret_head);
/* Reads the header of the first page that covers `seq` or later sequence numbers. Returns
 * ERR_NOT_FOUND if there is none. */
ERR_CHECKED enum err consumer_page_header_seek(struct table_txn *txn,
                                               const struct consumer *consumer, uint64_t seq,
                                               struct consumer_pending_page_header *ret_head);
/* consumer_page_header_each calls this visitor for every page in order. The visitor must not write
 * rows. Any result but ERR_OK stops the iteration and is returned. */
typedef enum err consumer_page_header_fn(void *context,
                                         const struct consumer_pending_page_header *head);
ERR_CHECKED enum err consumer_page_header_each(struct table_txn *txn,
                                               const struct consumer *consumer,
                                               consumer_page_header_fn *visit, void *context);
/* Replaces *head with the header of the next page. Returns ERR_NOT_FOUND after the last page. */
ERR_CHECKED enum err consumer_page_header_next(struct table_txn *txn,
                                               const struct consumer *consumer,
                                               struct consumer_pending_page_header *head);
ERR_CHECKED enum err consumer_page_read(const struct consumer_pending_page_header *head,
                                        struct consumer_pending_page *page);
/* Writes the page if it is dirty, omitting finished entries. Deletes the page's row if no entries
 * remain. */
ERR_CHECKED enum err consumer_page_store_if_dirty(struct apply *a, const struct consumer *consumer,
                                                  struct consumer_pending_page *page);
/* Finds the entry of pending message `seq`, and loads the right page into `page` if necessary. `a`
 * is used to write the previous page; it may be NULL if that page cannot be dirty. Returns
 * ERR_NOT_FOUND if the message is not pending. */
ERR_CHECKED enum err consumer_find_pending_entry(struct table_txn *txn, struct apply *a,
                                                 const struct consumer *consumer,
                                                 struct consumer_pending_page *page, uint64_t seq,
                                                 struct consumer_unacked_msg_entry **ret_entry);
/* Appends a pending message, whose sequence number must be higher than that of every other pending
 * message. */
ERR_CHECKED enum err consumer_page_append(struct apply *a, const struct consumer *consumer,
                                          struct consumer_pending_page *page,
                                          const struct consumer_unacked_msg_entry *entry);
/* Marks the pages whose `top` is less than `below` as garbage. Lookups skip them from now on. */
ERR_CHECKED enum err consumer_pages_discard_below(struct stream_opened_for_apply *handle,
                                                  struct consumer *consumer, uint64_t below);
/* Deletes all of the consumer's pages, and adds the cost in rows to *rows. */
ERR_CHECKED enum err consumer_pages_delete(struct apply *a, const struct consumer *consumer,
                                           uint64_t *rows);

/* ---- consumer_pending.c ---- */

/* A hash set of ordering keys, each stored as a hash. Keys with the same hash are treated as one
 * key, which reduces parallelism but never breaks ordering. */
struct consumer_ordering_key_set {
    uint32_t *slots; /* 0 marks an empty slot */
    size_t capacity;
    size_t count;
};

/* State for iterating over a consumer's pending messages in order and deciding what happens to each
 * (enum consumer_pending_msg_action). */
struct consumer_pending_scan {
    struct table_txn *txn;
    const struct stream *stream;
    const struct consumer *consumer;
    clk_ms now_ms;
    struct consumer_ordering_key_set keys; /* ordering keys of the messages visited so far */
    uint64_t live_seq; /* sequence number at the cursor; 0 before the first lookup */
    uint64_t examined; /* number of messages visited so far */
    bool has_due;      /* one of them must be redelivered or abandoned */
    struct stream_cursor cursor;
};

enum consumer_pending_msg_action {
    CONSUMER_ACTION_DROP,
    CONSUMER_ACTION_WAIT,
    CONSUMER_ACTION_STAY_HELD,
    CONSUMER_ACTION_RELEASE, /* the message was held back, and is now the oldest of its key */
    CONSUMER_ACTION_REDELIVER,
    CONSUMER_ACTION_GIVE_UP,
    CONSUMER_ACTION_DEAD_LETTER
};

struct consumer_pending_scan_result {
    /* considers only pending messages, not new messages */
    struct consumer_ack_pending_status status;
    uint64_t cost; /* work done: 1 per pending message read, plus CONSUMER_ROW_COST per page */
    bool has_removed;
    bool has_redelivery;
    bool has_release;
};

/* Adds `key`, which must not be 0, to the set. Returns false if the key was already present. */
bool consumer_ordering_keys_add(struct consumer_ordering_key_set *keys, uint32_t key);
void consumer_pending_scan_init(struct consumer_pending_scan *scan, struct table_txn *txn,
                                const struct stream *stream, const struct consumer *consumer,
                                clk_ms now_ms);
void consumer_pending_scan_done(struct consumer_pending_scan *scan);
/* True if the page's entries must be examined individually. False if all of them are simply waiting
 * for an ack, or if the scan has already found enough due messages. */
bool consumer_page_needs_scan(const struct consumer_pending_scan *scan,
                              const struct consumer_pending_page_header *head);
ERR_CHECKED enum err consumer_choose_pending_action(struct consumer_pending_scan *scan,
                                                    const struct consumer_unacked_msg_entry *entry,
                                                    enum consumer_pending_msg_action *ret_action);
/* Summarizes the consumer's pending messages at `now_ms`. Returns ERR_INCOMPLETE if that would cost
 * more than cost_max. */
ERR_CHECKED enum err consumer_summarize_pending(struct table_txn *txn, const struct stream *stream,
                                                const struct consumer *consumer, clk_ms now_ms,
                                                uint64_t cost_max,
                                                struct consumer_pending_scan_result *ret_summary);
bool consumer_retries_exhausted(const struct consumer *consumer,
                                const struct consumer_unacked_msg_entry *entry);
/* Returns the maximum number of messages that may be in flight (delivered but unacknowledged). */
uint64_t consumer_max_in_flight(const struct consumer *consumer);
/* Computes the consumer's ack floor. `first` holds the seq and first_consumer_seq of the oldest
 * pending message, or is NULL if nothing is pending. */
struct consumer_position consumer_ack_floor(const struct consumer *consumer,
                                            const struct consumer_position *first, clk_ms now_ms);

/* ---- consumer_apply.c ---- */

/* A consumer cached in memory while a Raft entry is applied. */
struct consumer_cache_slot {
    struct stream_opened_for_apply *handle; /* the consumer's stream; NULL if the slot is free */
    uint64_t used;
    bool is_dirty;
    struct buf config_row; /* the encoded configuration, which consumer.config points into */
    struct consumer consumer;
    struct consumer_pending_page page;
};

/* The consumer module's state while one Raft entry is applied. It owns the cached consumers, whose
 * changes are written when their slot is reused or the batch ends. */
struct consumer_apply_ctx {
    struct apply *a;
    uint64_t uses;
    struct consumer_cache_slot *slots[CONSUMER_SLOTS];
    struct consumer_op_result_builder *outcome; /* outcome of the current operation */
    struct buf result;
    uint64_t delivery_cost; /* so far, in the units of consumer_pending_scan_result.cost */
    uint64_t admin_rows;    /* rows charged against CONSUMER_ADMIN_ROWS */
    uint32_t pages_acked;   /* pages processed by cumulative acks in this Raft entry */
    /* Key of the filter row at which the `needs` hook last found an interested consumer after
     * skipping other rows. The next search starts there. */
    struct consumer_row_key last_interested;
};

/* Returns the slot that caches this consumer, or NULL if the consumer is not cached. */
struct consumer_cache_slot *consumer_cache_find(struct consumer_apply_ctx *ctx, uint64_t stream,
                                                struct bytes name);
/* Loads a consumer into a cache slot, which is valid until the next slot is opened. Returns
 * ERR_NOT_FOUND if the consumer does not exist. */
ERR_CHECKED enum err consumer_cache_load(struct consumer_apply_ctx *ctx,
                                         struct stream_opened_for_apply *handle, struct bytes name,
                                         struct consumer_cache_slot **ret_slot);
/* Writes the cached consumer's changes and makes the slot available for reuse. */
ERR_CHECKED enum err consumer_cache_flush_and_evict(struct consumer_apply_ctx *ctx,
                                                    struct consumer_cache_slot *slot);

/* ---- consumer_filter_index.c ---- */

ERR_CHECKED enum err consumer_filter_index_add(struct consumer_apply_ctx *ctx,
                                               const struct consumer *consumer);
ERR_CHECKED enum err consumer_filter_index_remove(struct consumer_apply_ctx *ctx,
                                                  const struct consumer *consumer);
/* Determines whether the filters of `config` overlap those of any consumer with a different name.
 * Returns ERR_INCOMPLETE if there are too many filters to compare. */
ERR_CHECKED enum err consumer_filters_overlap_others(struct consumer_apply_ctx *ctx,
                                                     uint64_t stream,
                                                     const struct consumer_config *config,
                                                     bool *ret_overlaps);
/* Implements stream_consumer_hooks.needs: determines whether any consumer still needs the message.
 * `self` is the struct consumer_apply_ctx. */
ERR_CHECKED enum err consumer_any_needs_message(void *self, struct stream_opened_for_apply *handle,
                                                uint64_t sequence, struct bytes subject,
                                                bool *ret_needed);

/* ---- consumer_lifecycle.c ---- */

/* Implements stream_consumer_hooks.retention_changed: builds or removes the filter index. */
ERR_CHECKED enum err consumer_adapt_to_retention(void *self,
                                                 struct stream_opened_for_apply *handle);

/* ---- consumer_restore.c ---- */

/* Implements stream_consumer_hooks.restore_row: restores one consumer row from a backup. */
ERR_CHECKED enum err consumer_restore_row(void *self, struct stream_opened_for_apply *handle,
                                          struct bytes key, struct bytes value);

/* ---- the operations: each fills in ctx->outcome ---- */

ERR_CHECKED enum err consumer_create_or_update(struct consumer_apply_ctx *ctx,
                                               struct stream_opened_for_apply *handle,
                                               const struct consumer_op *op,
                                               struct bytes config_row);
ERR_CHECKED enum err consumer_delete(struct consumer_apply_ctx *ctx,
                                     struct consumer_cache_slot *slot);
ERR_CHECKED enum err consumer_set_position(struct consumer_apply_ctx *ctx,
                                           struct consumer_cache_slot *slot,
                                           const struct consumer_op *op);
ERR_CHECKED enum err consumer_import(struct consumer_apply_ctx *ctx,
                                     struct consumer_cache_slot *slot,
                                     const struct consumer_op *op);
ERR_CHECKED enum err consumer_deliver(struct consumer_apply_ctx *ctx,
                                      struct consumer_cache_slot *slot,
                                      const struct consumer_op *op);
/* Applies an operation on one pending message: ACK, NAK, PROGRESS, TERM, RETURN or DEAD_LETTER. */
ERR_CHECKED enum err consumer_apply_ack(struct consumer_apply_ctx *ctx,
                                        struct consumer_cache_slot *slot,
                                        const struct consumer_op *op);
/* Returns the redelivery deadline of a message sent at `now_ms`. `deliveries` is the number of this
 * delivery attempt, starting at 1. */
clk_ms consumer_ack_deadline(const struct consumer_config *config, uint64_t deliveries,
                             clk_ms now_ms);

#endif
