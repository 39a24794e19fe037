/* Implements JetStream consumers: tracks which messages of a stream each consumer has been sent,
 * and which of those are not yet acknowledged.
 *
 * This module builds on the stream module: stream batches carry the consumer operations, and stream
 * rows determine which messages exist. ADR 0045 explains the design. consumer_priv.h describes the
 * encoding of rows and operations.
 *
 * Invariants:
 *   1. Publishing or removing a message writes no consumer row. The effect on a consumer is
 *      computed when the consumer is next read or changed: a message that was removed from the
 *      stream no longer counts as pending.
 *   2. Every matching message up to delivered.seq was delivered, is held back behind another
 *      message with the same key, or had been removed.
 *   3. A consumer never redelivers a message that was acknowledged.
 *   4. A key-shared consumer has at most one message per key in flight, and it is the oldest of
 *      that key.
 *
 * States of a message ("out" means in flight, "due" means awaiting redelivery, "failed" means
 * waiting to be dead-lettered, and "dead" is the operation DEAD_LETTER):
 *
 *   new --deliver--> out --ack, term--> done <--dead-- failed
 *    |              ^ | ^                                ^
 *    +--> held -----+ v |                                | with dead letters: term, or due
 *                     due (ack_wait, nak) ---------------+ after the last delivery */
#ifndef CONSUMER_CONSUMER_H
#define CONSUMER_CONSUMER_H

#include "stream/stream.h"

enum {
    /* Limit (bytes): The name of a consumer. */
    CONSUMER_NAME_MAX = 255,
    /* Limit (count): The filter subjects of a consumer. */
    CONSUMER_FILTERS_MAX = 1024,
    /* Limit (count): The `backoff` values of a consumer. */
    CONSUMER_BACKOFF_MAX = 256,
    CONSUMER_FILTERS_LEVEL_3 = 256, /* the two limits above, below feature level 4 */
    CONSUMER_BACKOFF_LEVEL_3 = 64,
    CONSUMER_CONFIG_MAX = 256 * 1024, /* maximum size of an encoded configuration */
    /* Limit (count): The consumers of a stream. */
    CONSUMER_PER_STREAM_MAX = 100000,
    /* Limit (count): The unacknowledged messages of a consumer, even if `max_ack_pending` is higher
     * or unlimited. With `key_shared`, the limit is 65,536. Further deliveries wait, and the
     * consumer then reports the limit as its `max_ack_pending`. */
    CONSUMER_PENDING_MAX = 1024 * 1024,
    /* that limit below feature level 4; see consumer_pending_cap */
    CONSUMER_PENDING_LEVEL_3 = 65536,
    /* Limit (count): The messages of a consumer that wait for an earlier message with the same key.
     * Further deliveries wait, and the leader logs `queue_limit_reached`. */
    CONSUMER_HELD_MAX = 4096,
    CONSUMER_BATCH_MAX = 1024 /* maximum deliveries per operation */
};

/* ---- configuration --------------------------------------------------------------------------- */

enum consumer_deliver_policy {
    CONSUMER_START_ALL,
    CONSUMER_START_LAST,
    CONSUMER_START_NEW,
    CONSUMER_START_SEQUENCE,
    CONSUMER_START_TIME,
    CONSUMER_START_LAST_PER_SUBJECT
};

enum consumer_ack_policy {
    CONSUMER_ACKS_NONE,
    CONSUMER_ACKS_ALL,
    CONSUMER_ACKS_EXPLICIT
};

enum consumer_dead_letter_mode {
    CONSUMER_DEAD_NONE, /* undeliverable messages are abandoned, and an advisory is sent */
    /* move dead letters to the stream NAME-dead (metadata "dead_letter": "true") */
    CONSUMER_DEAD_STREAM,
    CONSUMER_DEAD_SUBJECT /* copy dead letters to dead_subject (metadata "dead_letter_subject") */
};

/* Decides which pull requests get messages (NATS ADR-42). */
enum consumer_priority_policy {
    CONSUMER_PRIORITY_NONE,
    CONSUMER_PRIORITY_OVERFLOW,
    CONSUMER_PRIORITY_PINNED
};

/* A consumer's configuration, with defaults filled in. Slices point into the buffer it was decoded
 * from. Unless stated otherwise, 0 means "none" or "unlimited". */
struct consumer_config {
    struct bytes name;
    struct bytes description;
    struct bytes filters;         /* space-separated filter subjects; empty means all */
    struct bytes deliver_subject; /* empty for a pull consumer */
    struct bytes deliver_group;
    struct bytes dead_subject;
    struct bytes sample;   /* sample_percent as the client wrote it */
    struct bytes metadata; /* a JSON object, stored for the client; empty if there is none */
    bool is_durable;
    bool is_named;        /* the client's request had a `name` field */
    bool has_filter_list; /* the client's request had a `filter_subjects` field */
    bool flow_control;
    bool headers_only;
    bool mem_storage;
    bool replay_original;
    enum consumer_deliver_policy start;
    enum consumer_ack_policy acks;
    enum consumer_dead_letter_mode dead;
    uint64_t start_seq;
    uint64_t start_time_ns;
    uint64_t ack_wait_ns;
    uint64_t max_deliver;
    uint64_t max_ack_pending;
    uint64_t max_waiting;
    uint64_t max_batch;
    uint64_t max_expires_ns;
    uint64_t max_bytes;
    uint64_t heartbeat_ns;
    uint64_t inactive_ns;
    uint64_t rate_limit_bps;
    uint64_t sample_percent;
    uint64_t replicas;
    /* Ordering key of a key-shared consumer: bit i is set if token i of the subject is part of the
     * key, and all bits are set for the whole subject. It comes from the metadata "key_shared",
     * which is "subject" or a list of 1-based token numbers such as "2,3". */
    uint64_t key_tokens;
    /* Only the frontend uses these three fields. They are stored only if there is a policy, which
     * needs feature level 4. */
    enum consumer_priority_policy priority;
    struct bytes priority_groups; /* space-separated */
    uint64_t priority_timeout_ns;
    uint32_t backoff_count;
    uint64_t backoff_ns[CONSUMER_BACKOFF_MAX];
};

/* True if the configuration has a priority policy, or more filters or backoff values than feature
 * level 3 can store. */
bool consumer_config_needs_level_4(const struct consumer_config *config);

/* Returns the consumer's weight: roughly the bytes of memory that it needs on the edge thread that
 * delivers its group's messages. Compare stream_config_memory_cost. */
uint64_t consumer_memory_cost(const struct consumer_config *config);

/* ---- operations ------------------------------------------------------------------------------ */

enum consumer_op_kind {
    CONSUMER_OP_PUT = 1, /* creates or updates a consumer; uses `config` and `put` */
    CONSUMER_OP_DELETE,  /* deletes a consumer; has no arguments */
    /* Chooses the messages to send. Uses `count`, `bytes`, `overhead` and `seq` (the highest new
     * message to deliver). A count of 0 only abandons messages that have used up their
     * deliveries. */
    CONSUMER_OP_DELIVER,
    CONSUMER_OP_ACK,      /* acknowledges message `seq` */
    CONSUMER_OP_NAK,      /* requests redelivery; uses `seq`, `consumer_seq` and `delay_ms` */
    CONSUMER_OP_PROGRESS, /* extends the ack deadline of message `seq` */
    /* Stops redelivery of message `seq`. With dead letters enabled, the message then waits for a
     * DEAD_LETTER, so prefer proposing DEAD_LETTER directly. */
    CONSUMER_OP_TERM,
    /* Undoes a delivery (`seq`, `consumer_seq`) that was never sent. The message is due again, and
     * the attempt is not counted. */
    CONSUMER_OP_RETURN,
    /* finishes pending message `seq` and appends its dead letter, `letter` */
    CONSUMER_OP_DEAD_LETTER,
    /* Sets the consumer's position to `seq` (the next message) and `consumer_seq`. For a consumer
     * with is_cursor set, this saves its progress for a failover. For any other consumer it sets
     * the start position, and fails with CONSUMER_EXISTS once anything has been delivered. */
    CONSUMER_OP_MOVE,
    /* Stops deliveries until `pause_until_ns`; 0 resumes them. Needs feature level 3. */
    CONSUMER_OP_PAUSE,
    /* Like CONSUMER_OP_ACK, but has no effect on a terminated message that waits for its dead
     * letter. Needs feature level 4. */
    CONSUMER_OP_ACK_LIVE,
    /* Like CONSUMER_OP_MOVE, but also sets `pause_until_ns` and makes the `saved` messages pending.
     * Needs feature level 4. */
    CONSUMER_OP_IMPORT
};

enum consumer_put_mode {
    CONSUMER_PUT_ANY,
    CONSUMER_PUT_CREATE, /* if the consumer exists, its configuration must be the same */
    CONSUMER_PUT_UPDATE
};

/* The message that CONSUMER_OP_DEAD_LETTER stores. */
struct consumer_dead_letter {
    /* ID of the target stream in this group; 0 if the dead letter is already stored elsewhere */
    uint64_t stream;
    struct bytes subject;
    struct bytes headers;
    struct bytes data;
};

/* An interval of sequence numbers in which no message matches a consumer's filters. The caller
 * finds such gaps by examining each message once for all consumers, so that each consumer need not
 * scan the message again. */
struct consumer_unmatched_seq_range {
    uint64_t version; /* consumer version that the gap applies to; 0 if no gap is known */
    uint64_t after;
    uint64_t upto;
};

/* Returns the sequence number after which a search can start: the end of the gap if `seq` lies in
 * the gap and `version` matches, otherwise `seq`. */
static inline uint64_t consumer_skip_unmatched_range(const struct consumer_unmatched_seq_range *gap,
                                                     uint64_t version, uint64_t seq)
{
    return gap->version == version && seq >= gap->after && seq < gap->upto ? gap->upto : seq;
}

/* An operation on a consumer. enum consumer_op_kind says which fields each kind uses. */
struct consumer_op {
    enum consumer_op_kind kind;
    struct bytes name;
    uint64_t id; /* consumer ID; 0 matches any consumer with this name */
    uint64_t seq;
    uint64_t consumer_seq; /* identifies the delivery; 0 means the latest */
    uint64_t delay_ms;
    uint32_t count;    /* maximum number of deliveries, at most CONSUMER_BATCH_MAX */
    uint32_t overhead; /* bytes added to each message's size when applying the `bytes` limit */
    uint64_t bytes;    /* limit on the total size of the delivered messages; 0 means unlimited */
    struct consumer_unmatched_seq_range gap; /* used by CONSUMER_OP_DELIVER */
    /* Used by CONSUMER_OP_DELIVER: CONSUMER_PENDING_MAX applies, not CONSUMER_PENDING_LEVEL_3.
     * Needs feature level 4. */
    bool is_level_4;
    /* Used by CONSUMER_OP_PAUSE, and by a CONSUMER_OP_PUT that creates the consumer. A value other
     * than 0 needs feature level 3. */
    uint64_t pause_until_ns;
    enum consumer_put_mode put;
    const struct consumer_config *config;
    /* Private to this module: for CONSUMER_OP_PUT, the progress of the search for the consumer's
     * start position. */
    struct bytes search;
    struct consumer_dead_letter letter;
    struct bytes saved; /* used by CONSUMER_OP_IMPORT; see consumer_transfer.h */
};

/* Appends a consumer operation to the batch, like stream_batch_add_op. Also returns ERR_TOO_LARGE
 * if the name, count or configuration exceeds its limit. */
ERR_CHECKED enum err consumer_write_batch_op(struct stream_op_batch *batch, uint64_t stream,
                                             const struct consumer_op *op);

enum consumer_result_code {
    CONSUMER_DONE,
    CONSUMER_CREATED,
    CONSUMER_NOT_PENDING, /* the message was already acknowledged or removed; a harmless no-op */
    CONSUMER_MALFORMED,
    CONSUMER_NOT_FOUND,
    CONSUMER_EXISTS,
    CONSUMER_TOO_MANY,
    /* the total weight of the group's consumers would exceed STREAM_WEIGHT_MAX */
    CONSUMER_TOO_HEAVY,
    /* the update changes an immutable setting; `value` is an enum consumer_immutable_field */
    CONSUMER_FIXED,
    /* this and the next three verdicts: a rule for work queues is violated */
    CONSUMER_QUEUE_NEEDS_ACKS,
    CONSUMER_QUEUE_NEEDS_ALL,
    CONSUMER_QUEUE_UNFILTERED,
    CONSUMER_QUEUE_OVERLAP,
    /* the overlap check would compare more than STREAM_COMPARED_MAX filters */
    CONSUMER_QUEUE_CROWDED,
    /* The dead-letter stream is full or does not exist. The message stays pending, and
     * dead-lettering is retried later. */
    CONSUMER_DEAD_LETTER_REJECTED
};

enum consumer_immutable_field {
    CONSUMER_FIXED_NOTHING,
    CONSUMER_FIXED_DURABLE,
    CONSUMER_FIXED_START,
    CONSUMER_FIXED_START_SEQ,
    CONSUMER_FIXED_START_TIME,
    CONSUMER_FIXED_ACKS,
    CONSUMER_FIXED_REPLAY,
    CONSUMER_FIXED_HEARTBEAT,
    CONSUMER_FIXED_FLOW_CONTROL,
    CONSUMER_FIXED_MAX_WAITING, /* also reported for a change between pull and push */
    CONSUMER_FIXED_KEYS
};

/* The reason why a DELIVER operation stopped choosing messages. */
enum consumer_delivery_stop_reason {
    CONSUMER_STOP_COUNT,
    CONSUMER_STOP_BYTES,   /* the next message exceeds the remaining byte limit */
    CONSUMER_STOP_END,     /* no more messages are available */
    CONSUMER_STOP_PENDING, /* max_ack_pending is reached */
    CONSUMER_STOP_SCAN     /* the work budget of the search or Raft entry ran out; try again */
};

struct consumer_delivery {
    uint64_t seq;
    /* 0 if this is not a delivery: the message was abandoned after `deliveries` attempts, and an
     * advisory should be sent. */
    uint64_t consumer_seq;
    uint64_t deliveries; /* delivery count, including this delivery */
};

struct consumer_op_result {
    enum consumer_result_code verdict;
    /* For PUT, the consumer ID. For DELIVER, an enum consumer_delivery_stop_reason. For ACK, NAK,
     * TERM and DEAD_LETTER, the message's delivery count. */
    uint64_t value;
    /* For an ACK selected by sample_percent: 1 + the milliseconds since the message was sent or
     * last reported as in progress. Otherwise 0. */
    uint64_t sampled_ms;
    struct reader deliveries; /* read with consumer_result_next_delivery */
};

/* Decodes the `more` field of a successful stream_op_result. The decoded result borrows `bytes`.
 * Returns ERR_BAD_INPUT if the bytes are malformed. */
ERR_CHECKED enum err consumer_result_decode(struct bytes bytes,
                                            struct consumer_op_result *ret_result);
/* Reads the next delivery, in the order in which to send them. Returns false at the end. */
bool consumer_result_next_delivery(struct consumer_op_result *result,
                                   struct consumer_delivery *ret_delivery);

/* ---- reads (ERR_CORRUPT, ERR_IO, or ERR_NOT_FOUND if the stream is gone) --------------------- */

struct consumer_position {
    uint64_t consumer_seq;
    uint64_t seq;
    clk_ms time_ms; /* when the position last advanced; 0 if never */
};

/* A consumer as read from a transaction (`view`). Its slices are borrowed from that transaction. */
struct consumer {
    uint64_t stream;
    uint64_t id;      /* never reused within a stream */
    uint64_t version; /* increases with each update */
    clk_ms created_ms;
    struct consumer_config config;
    struct consumer_position delivered; /* new messages start at delivered.seq + 1 */
    struct consumer_position floor;     /* ack floor: all messages up to here are finished */
    /* For CONSUMER_START_LAST_PER_SUBJECT: up to this sequence number, only each subject's last
     * message is delivered. */
    uint64_t lasts_upto;
    uint64_t taken; /* number of distinct messages delivered or held back */
    /* the stream's counter of this name when the pending messages were last checked */
    uint64_t interior_removals;
    uint64_t pages_from;     /* private to the consumer module */
    uint64_t pause_until_ns; /* no deliveries before this time of the group; 0 if not set */
    /* True if deliveries bypass the Raft log (see consumer_fetch_without_raft). This applies to an
     * ephemeral consumer without acks on a stream with limits retention. */
    bool is_cursor;
    /* True for a consumer without acks on a stream with interest retention. The sending node then
     * proposes a cumulative ACK for the last message that it has read and sent. */
    bool sender_acks;
    /* Optional hint from the caller: this view has no message for the consumer after this sequence
     * number. 0 if unknown. */
    uint64_t none_after;
    /* Not stored. Reads clear it, and the caller sets it below feature level 4. */
    bool is_below_level_4;
};

/* Returns the most messages in flight, whatever the configuration allows. A consumer with ordering
 * keys has the lower limit, because each of its deliveries decodes all pending messages. */
static inline uint32_t consumer_pending_cap(const struct consumer *consumer)
{
    return consumer->is_below_level_4 || consumer->config.key_tokens != 0 ? CONSUMER_PENDING_LEVEL_3
                                                                          : CONSUMER_PENDING_MAX;
}

/* Returns how long the consumer stays paused, or 0 if it is not paused. */
static inline uint64_t consumer_pause_left_ns(const struct consumer *consumer, clk_ms now_ms)
{
    return consumer->pause_until_ns - min_u64(consumer->pause_until_ns, CLK_MS(now_ms));
}

/* Reads a consumer by name, or returns ERR_NOT_FOUND. Changes to a consumer's configuration or
 * state are reported as changes of TABLE_CONSUMERS, once per Raft entry. */
ERR_CHECKED enum err consumer_get(struct table_txn *view, uint64_t stream, struct bytes name,
                                  struct consumer *ret_consumer);
/* Extracts the stream ID and consumer name from the key of a TABLE_CONSUMERS change. Returns false
 * if the key does not identify a consumer. */
bool consumer_parse_change_key(struct bytes key, uint64_t *ret_stream, struct bytes *ret_name);
/* consumer_each calls this visitor for every consumer name of a stream, in sorted order. Any result
 * but ERR_OK stops the iteration and is returned. */
typedef enum err consumer_name_fn(void *context, struct bytes name);
ERR_CHECKED enum err consumer_each(struct table_txn *view, uint64_t stream, consumer_name_fn *visit,
                                   void *context);
ERR_CHECKED enum err consumer_count_in_stream(struct table_txn *view, uint64_t stream,
                                              uint64_t *ret_total);

/* A summary of a consumer's pending messages and of the work that is possible at a given time.
 * Computing it reads the header of each page of pending messages. */
struct consumer_ack_pending_status {
    uint64_t ack_pending;
    uint64_t redelivered; /* how many of the ack_pending messages were redelivered */
    uint64_t held;        /* messages held back for key ordering; add these to num_pending */
    uint64_t first;       /* lowest unacknowledged or held sequence number; 0 if there is none */
    bool can_deliver;     /* DELIVER would return a message or advance its search */
    bool is_full;         /* max_ack_pending blocks the delivery of new messages */
    bool can_give_up;     /* DELIVER would abandon a message, even with a count of 0 */
    bool has_dead_letter; /* consumer_next_dead_letter would find a message to dead-letter */
    clk_ms due_ms; /* next future time at which a pending message becomes due, or CLK_NEVER */
    struct consumer_position floor; /* the ack floor, ignoring messages removed from the stream */
};

ERR_CHECKED enum err consumer_get_status(struct table_txn *view, const struct consumer *consumer,
                                         clk_ms now_ms,
                                         struct consumer_ack_pending_status *ret_status);

enum consumer_dead_letter_reason {
    CONSUMER_CAUSE_MAX_DELIVER,
    CONSUMER_CAUSE_TERMINATED
};

struct consumer_pending_msg {
    uint64_t seq;
    uint64_t consumer_seq; /* consumer sequence number of the message's latest delivery */
    uint64_t deliveries;
    clk_ms due_ms;
    /* No redelivery follows a NAK. With dead letters enabled, propose DEAD_LETTER instead. */
    bool is_last;
    enum consumer_dead_letter_reason cause;
};

/* Reads the delivery state of a message. Returns ERR_NOT_FOUND if the message is not in flight. */
ERR_CHECKED enum err consumer_pending_get(struct table_txn *view, const struct consumer *consumer,
                                          uint64_t seq, struct consumer_pending_msg *ret_pending);
/* Finds the first message after sequence number `after` that is waiting to be dead-lettered with
 * CONSUMER_OP_DEAD_LETTER. Returns ERR_NOT_FOUND if there is none. */
ERR_CHECKED enum err consumer_next_dead_letter(struct table_txn *view,
                                               const struct consumer *consumer, clk_ms now_ms,
                                               uint64_t after,
                                               struct consumer_pending_msg *ret_pending);

/* Arguments and results of consumer_fetch_without_raft, which chooses deliveries without using the
 * Raft log. The caller keeps the cursor position, and initializes it from consumer->delivered. */
struct consumer_unreplicated_fetch {
    uint32_t count; /* capacity of `deliveries` */
    uint32_t overhead;
    uint64_t bytes;   /* limit on the total size of the messages; 0 means unlimited */
    uint64_t seq_max; /* highest sequence number to deliver; 0 means unlimited */
    struct consumer_delivery *deliveries;
    uint32_t taken;                          /* output: number of deliveries stored */
    enum consumer_delivery_stop_reason stop; /* output: why no more messages were chosen */
};

ERR_CHECKED enum err consumer_fetch_without_raft(struct table_txn *view,
                                                 const struct consumer *consumer,
                                                 struct consumer_position *cursor,
                                                 struct consumer_unreplicated_fetch *fetch);

/* A cached count from which num_pending is computed, since num_pending is not part of the
 * replicated state. The caller keeps the cache and zeroes it initially. New messages are counted
 * incrementally; a full recount happens only if a counted message may have been removed. */
struct consumer_num_pending_cache {
    uint64_t born; /* the stream's `born` index */
    uint64_t id;
    uint64_t version;
    uint64_t after;
    uint64_t upto;
    uint64_t wanted; /* number of matching messages between `after` and `upto` */
    uint64_t taken;
    uint64_t last; /* this field and the next two are the stream's, as of the previous call */
    uint64_t front_removals;
    uint64_t interior_removals;
    uint64_t counted; /* result of the last finished count, if has_counted is set */
    bool has_counted;
    bool is_partial; /* a count is in progress, and has reached `upto` */
    bool is_stale;   /* `wanted` may include messages that were removed during the count */
};

/* Finds the timestamp of the consumer's first matching message after sequence number `after`.
 * Returns ERR_NOT_FOUND if there is none, or ERR_INCOMPLETE if a bounded search found none. */
ERR_CHECKED enum err consumer_next_msg_time(struct table_txn *view, const struct consumer *consumer,
                                            uint64_t after, uint64_t *ret_time_ns);

/* Counts exactly how many messages after `after` (delivered.seq, or the cursor's position) the
 * consumer will receive. In a batch, the last first-time delivery reports this number as its
 * pending count, the delivery before it one more, and so on.
 *
 * Each call does a few milliseconds of work at most. If it returns ERR_INCOMPLETE, call again with
 * the same cache, in this or a later transaction. *ret_count is then an estimate: the previous
 * count (or more, if more messages have been found), or an upper bound if there is none. A count
 * that took several calls may include messages that were removed between the calls. */
ERR_CHECKED enum err consumer_count_pending(struct table_txn *view, const struct consumer *consumer,
                                            uint64_t after,
                                            struct consumer_num_pending_cache *cache,
                                            uint64_t *ret_count);

/* Counts like consumer_count_pending from delivered.seq, for a caller that samples many consumers
 * at intervals and cannot wait. All counts of one sample share `*extra_steps`, which starts at 0
 * and limits the steps beyond each count's first. If a count is unfinished, cache->is_partial is
 * set, and *ret_count is the previous count or the messages found so far, whichever is higher. */
ERR_CHECKED enum err consumer_estimate_pending(struct table_txn *view,
                                               const struct consumer *consumer,
                                               struct consumer_num_pending_cache *cache,
                                               uint32_t *extra_steps, uint64_t *ret_count);

/* ---- entry points for the machine module ----------------------------------------------------- */

/* Applies a stream command, including the consumer operations that it contains. */
ERR_CHECKED enum err consumer_apply(struct apply *a, uint16_t kind, struct bytes body);
/* Like stream_row_needs_level_3, for the rows of consumers. */
bool consumer_row_needs_level_3(enum table_id table, struct bytes key, struct bytes value);
bool consumer_row_needs_level_4(enum table_id table, struct bytes key, struct bytes value);

#endif
