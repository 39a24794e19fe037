/* Implements streams, the state machine of the message queue. A stream is an ordered sequence of
 * messages, each with a subject, that are kept according to a retention policy.
 *
 * This module builds on the subject module, and the consumer module builds on it (ADR 0044). Its
 * state has two parts:
 *
 *   the directory  in Raft group 1: each stream's name, configuration and data group
 *   the streams    in data groups: changed by batches of independently validated operations
 *
 * This header has what frontends need: configuration, the directory, batches and reads.
 * stream_apply.h has what consumer operations need while a Raft entry is applied. stream_priv.h
 * describes the table rows.
 *
 * Rules:
 *   1. No row holds a payload, and this module never reads a stored payload. It passes each stored
 *      message to apply_sink.message. The rows alone determine which messages are live (not
 *      removed).
 *   2. Stream IDs are never reused, and neither are the sequence numbers within a stream.
 *   3. The work per Raft entry is bounded. Remaining work is done by periodic tick operations
 *      (stream_next_tick_time), or by proposing the operation again (stream_op_result.again).
 *   4. A message's timestamp is that of its Raft entry, increased by a microsecond where needed to
 *      keep timestamps rising.
 *
 * A list of subjects or filters is a single space-separated slice. */
#ifndef STREAM_STREAM_H
#define STREAM_STREAM_H

#include "apply/apply.h"

/* Kinds of Raft commands. Read each command's reply with stream_result_next. Every command except a
 * batch has one result. The command as a whole is rejected only if it is malformed. */
enum {
    STREAM_CMD_CREATE = 0x1801, /* CREATE, UPDATE, DELETE and FORGET go to Raft group 1 */
    STREAM_CMD_UPDATE = 0x1802,
    STREAM_CMD_DELETE = 0x1803,
    STREAM_CMD_FORGET = 0x1804,
    STREAM_CMD_BATCH = 0x1805, /* goes to a data group */
    /* this and the next command are used in restores and have no reply */
    STREAM_CMD_AGAIN = 0x1806,
    STREAM_CMD_RESTORE_MESSAGE = 0x1807,
    STREAM_CMD_IF_NEW = 0x1808 /* goes to Raft group 1; needs feature level 4 */
};

enum {
    /* Limit (count): The streams of a cluster. */
    STREAM_COUNT_MAX = 50000,
    /* Limit (bytes): The name of a stream. */
    STREAM_NAME_MAX = 255,
    /* Limit (bytes): One subject of a stream. */
    STREAM_SUBJECT_MAX = 4096,
    /* Limit (count): The subjects in a stream's configuration. A subject with a wildcard counts
     * once. */
    STREAM_SUBJECTS_MAX = 1024,
    /* Limit (bytes): All subjects in a stream's configuration, with one byte between them. */
    STREAM_SUBJECTS_BYTES = 64 * 1024,
    STREAM_EXTRA_MAX = 256 * 1024,
    STREAM_ORIGINS_BYTES = 64 * 1024,
    STREAM_REPLICAS_MAX = 5,
    /* Limit (bytes): The headers of a message in a stream, as in nats-server. */
    STREAM_HEADERS_MAX = UINT16_MAX,
    /* Limit (bytes): The headers and data of a message in a stream. */
    STREAM_MESSAGE_MAX = 7 * 1024 * 1024,
    /* Limit (bytes): The header `Nats-Msg-Id` of a message in a stream. */
    STREAM_MSG_ID_MAX = 4096,
    /* Limit (count): The message IDs that a stream is certain to remember within its
     * `duplicate_window`. Beyond that, its info has a `warning` and the leader logs it. */
    STREAM_MSG_IDS = 1000 * 1000,
    /* Maximum number of other streams' subjects, or other consumers' filters, that one
     * configuration change is checked against for overlap. */
    STREAM_COMPARED_MAX = 250 * 1000,
    /* Limit on the total weight (estimated bytes of memory) of all streams, and separately on that
     * of all consumers in a data group. */
    STREAM_WEIGHT_MAX = 128 * 1024 * 1024,
    STREAM_BATCH_OPS = 4096,
    STREAM_BATCH_BYTES = 8 * 1024 * 1024 - 1024
};

/* ---- results --------------------------------------------------------------------------------- */

/* Error codes, with the values of JetStream's err_code. */
enum {
    STREAM_E_BAD_REQUEST = 10003,
    STREAM_E_RESOURCES = 10023,
    STREAM_E_STREAMS_LIMIT = 10027,
    STREAM_E_MEMORY = 10028,
    STREAM_E_SEQUENCE_NOT_FOUND = 10043,
    STREAM_E_GENERAL = 10051,
    STREAM_E_CONFIG = 10052,
    STREAM_E_MESSAGE_SIZE = 10054,
    STREAM_E_DELETE_FAILED = 10057,
    STREAM_E_NAME_IN_USE = 10058,
    STREAM_E_NOT_FOUND = 10059,
    STREAM_E_WRONG_STREAM = 10060,
    STREAM_E_OVERLAP = 10065,
    STREAM_E_WRONG_MSG_ID = 10070,
    STREAM_E_WRONG_SEQUENCE = 10071,
    STREAM_E_STORE_FAILED = 10077,
    STREAM_E_SEALED = 10109,
    STREAM_E_PURGE_FAILED = 10110,
    STREAM_E_ROLLUP_FAILED = 10111,
    STREAM_E_TTL_DISABLED = 10166,
    STREAM_E_UNAVAILABLE = 10008
};

/* The result of one stream operation. */
struct stream_op_result {
    uint16_t error;  /* 0 on success; otherwise a JetStream err_code, and nothing was changed */
    uint16_t status; /* on error, JetStream's matching `code` (400, 404, 500, 503) */
    bool flag;       /* meaning depends on the operation */
    /* the Raft entry's work budget ran out; continue with stream_batch_add_continuation */
    bool again;
    uint64_t value; /* meaning depends on the operation */
    /* On error, the description; otherwise data specific to the operation. Points into the
     * reply. */
    struct bytes more;
};

/* Reads the next result from a command's reply (create the reader with reader_of). Results are in
 * the order of the operations. Returns false at the end. */
bool stream_result_next(struct reader *reply, struct stream_op_result *ret_result);

/* ---- configuration --------------------------------------------------------------------------- */

enum stream_retention {
    STREAM_LIMITS,
    STREAM_INTEREST,
    STREAM_WORK_QUEUE
};

/* A stream's configuration. A limit of 0 means unlimited (-1 in the client API). Slices are
 * borrowed. */
struct stream_config {
    struct bytes name;
    /* Space-separated. If empty, the stream's name is the subject, unless it has origins. */
    struct bytes subjects;
    struct bytes origins; /* the mirror or the sources (stream_origin.h); needs feature level 3 */
    bool is_mirror;
    bool mirror_direct; /* only stored and reported */
    /* Settings that only the frontend reads (description, metadata). Compared byte by byte. */
    struct bytes extra;
    enum stream_retention retention;
    uint64_t max_consumers;
    uint64_t max_messages;
    uint64_t max_bytes;
    uint64_t max_age_ns;
    uint64_t max_per_subject;
    uint64_t max_message_size;
    uint64_t duplicate_window_ns; /* 0 means two minutes, or max_age_ns if that is less */
    uint64_t first_sequence;      /* 0 means 1 */
    /* Lifetime of the marker that replaces a subject's last message when max_age_ns removes it. 0
     * means no markers. Other values need feature level 3. */
    uint64_t marker_ttl_ns;
    uint32_t replicas; /* as requested by the client; 0 means 1 */
    bool in_memory;    /* memory storage was requested; this only changes how bytes are counted */
    bool discard_new;
    bool discard_new_per_subject;
    bool no_ack;
    bool sealed;
    bool deny_delete;
    bool deny_purge;
    bool allow_rollup;
    bool allow_direct;
    bool allow_msg_ttl; /* needs feature level 4; see stream_allows_msg_ttl */
    /* Not stored. Gives a create or update command the version of feature level 4, which accepts
     * origins of any retention. */
    bool is_level_4;
};

/* True if a publish may have its own TTL, provided that the cluster is at feature level 4. */
static inline bool stream_allows_msg_ttl(const struct stream_config *config)
{
    return config->allow_msg_ttl || config->marker_ttl_ns > 0;
}

/* True if `name` is a valid stream name: not empty, not too long, and without white space, control
 * characters, '.', '*', '>', slashes or backslashes. */
bool stream_name_is_valid(struct bytes name);
/* Removes the first subject from a space-separated list. Returns false if the list is empty. */
bool stream_filters_next(struct bytes *list, struct bytes *ret_subject);
/* True if any filter in the space-separated list matches the subject, or if the list is empty. */
bool stream_filters_match(struct bytes filters, struct bytes subject);
/* True if one of the stream's subjects matches `subject`. */
bool stream_captures_subject(const struct stream_config *config, struct bytes subject);

/* These two functions return the weight of a subject list or a configuration: roughly the bytes of
 * memory that a frontend needs for it on each of its threads. */
uint64_t stream_filters_memory_cost(struct bytes list);
uint64_t stream_config_memory_cost(const struct stream_config *config);

/* ---- the stream directory (Raft group 1) ----------------------------------------------------- */

/* A stream's entry in the directory. Changes are reported for TABLE_STREAM_NAMES, with the stream's
 * name as the key. */
struct stream_dir_entry {
    uint64_t id;
    uint32_t group;
    uint64_t version; /* increases with each configuration change */
    clk_ms created_ms;
    /* Deletion is in progress: clients no longer see the stream and its subjects are free, but its
     * name is still reserved. */
    bool deleting;
    struct stream_config config; /* with its defaults filled in */
};

/* The following functions encode directory commands. They return ERR_FULL if the buffer is full, or
 * ERR_TOO_LARGE. The configuration is validated when the command is applied. The `more` field of
 * the result holds the directory entry (see stream_dir_entry_decode). The caller performs these
 * steps:
 *
 *   create, update -> stream_batch_add_configure to the stream's group -> respond to the client
 *   delete -> stream_batch_add_drop to the stream's group -> forget -> respond to the client */

/* Encodes a create command. The result's `flag` is true if the stream is new, and false if it
 * already existed with this configuration (possibly in another group). The result is
 * STREAM_E_UNAVAILABLE if a stream of this name is being deleted or the group is not serving. */
ERR_CHECKED enum err stream_create_encode(const struct stream_config *config, uint32_t group,
                                          struct buf *to);
ERR_CHECKED enum err stream_update_encode(const struct stream_config *config, struct buf *to);
/* Encodes a command that marks a stream as being deleted. The result's `flag` is true unless the
 * stream was already marked. */
ERR_CHECKED enum err stream_delete_encode(struct bytes name, struct buf *to);
/* Encodes a command that removes a deleted stream's directory entry. The command also succeeds if
 * the entry does not exist. Its result has no `more`. */
ERR_CHECKED enum err stream_remove_entry_encode(struct bytes name, uint64_t id, struct buf *to);
/* Begins a STREAM_CMD_IF_NEW. The caller appends a command of `kind`, an update or a deletion. That
 * command is applied only if the stream has this ID and was never updated. Otherwise the result is
 * STREAM_E_NOT_FOUND. */
ERR_CHECKED enum err stream_condition_encode(uint64_t id, uint16_t kind, struct buf *to);

/* Decodes a directory entry from a result's `more` or a row of TABLE_STREAM_NAMES. The entry's
 * slices point into `from`. Returns false if the bytes are malformed. */
bool stream_dir_entry_decode(struct bytes from, struct stream_dir_entry *ret_entry);

/* Looks up a stream's directory entry by name.
 *
 * All read functions in this header may return ERR_NOT_FOUND, ERR_CORRUPT or ERR_IO. Returned
 * slices are borrowed from the transaction. If a visitor callback returns anything but ERR_OK, the
 * iteration stops and returns that error. */
ERR_CHECKED enum err stream_directory_get(struct table_txn *txn, struct bytes name,
                                          struct stream_dir_entry *ret_entry);
/* stream_directory_each calls this visitor for every directory entry in name order, including
 * streams that are being deleted. */
typedef enum err stream_entry_fn(void *context, const struct stream_dir_entry *entry);
ERR_CHECKED enum err stream_directory_each(struct table_txn *txn, stream_entry_fn *visit,
                                           void *context);
/* stream_dead_letter_group finds the data group of a stream's partner. The streams NAME and
 * NAME-dead are partners: whichever is created first, they share a group, so that one Raft entry
 * can move a message between them. Returns ERR_NOT_FOUND if the partner or its group does not
 * exist. */
struct group;
ERR_CHECKED enum err stream_dead_letter_group(struct table_txn *txn, struct bytes name,
                                              struct group *ret_group);
/* Reads the highest stream ID that the directory has assigned, or 0. */
ERR_CHECKED enum err stream_directory_highest_id(struct table_txn *txn, uint64_t *ret_id);
/* Counts the streams that the directory assigns to `group`, or all streams if `group` is 0. */
ERR_CHECKED enum err stream_directory_count(struct table_txn *txn, uint32_t group,
                                            uint32_t *ret_count);

/* ---- messages -------------------------------------------------------------------------------- */

/* A message in a stream. Its stored form, which is passed to apply_sink.message, is:
 *   length of subject u16 | length of headers u16 | subject | headers | data (the rest) */
struct stream_message {
    struct bytes subject;
    /* the whole header block, from "NATS/1.0" to the blank line; may be empty */
    struct bytes headers;
    struct bytes data;
};

enum {
    STREAM_STORED_HEAD = 4,
    STREAM_STORED_MAX = STREAM_STORED_HEAD + STREAM_SUBJECT_MAX + STREAM_MESSAGE_MAX
};

/* Decodes the stored form of a message. The resulting slices point into `stored`. Returns false if
 * the bytes are malformed. */
bool stream_message_decode(struct bytes stored, struct stream_message *ret_message);

enum stream_rollup {
    STREAM_ROLLUP_NONE,
    STREAM_ROLLUP_SUBJECT,
    STREAM_ROLLUP_ALL,
    STREAM_ROLLUP_INVALID
};

#define STREAM_TTL_NEVER UINT64_MAX /* not even max_age removes the message */

/* A publish operation. Zero the struct, set `message`, then call stream_publish_parse_header for
 * each of the message's headers. */
struct stream_publish {
    struct stream_message message;
    struct bytes msg_id;
    struct bytes expected_stream;
    struct bytes expected_msg_id;
    bool expects_last;
    bool expects_subject_last;
    uint64_t expected_last;
    uint64_t expected_subject_last;
    enum stream_rollup rollup;
    /* If not empty, expected_subject_last refers to this filter instead of the message's subject.
     * Needs feature level 4. */
    struct bytes expected_filter;
    /* The message's own TTL, STREAM_TTL_NEVER, or 0 for none. Other values than 0 need feature
     * level 4. */
    uint64_t ttl_s;
    bool has_invalid_ttl; /* not encoded; the frontend rejects such a publish */
    /* Requests the subject's previous last sequence number, as a u64 in the result's `more`. */
    bool wants_previous;
    bool is_marker; /* private to the stream module, and not encoded */
    /* If copy_sequence is not 0, the message is a copy from another server and keeps this sequence
     * number and time. Unused lower sequence numbers are skipped. A copy is a duplicate exactly if
     * the stream has already reached its sequence number. A copy is stored whether or not a
     * consumer is interested, and of the expectations only expected_last is checked. Once a stream
     * has accepted a message that was not a copy, it rejects copies with
     * STREAM_E_WRONG_SEQUENCE. */
    uint64_t copy_sequence;
    uint64_t copy_time_ns;
    /* If move_from_stream is not 0, the publish moves message move_from_seq from that stream, which
     * must be in the same group. The original is deleted if and only if the message is stored here.
     * The publish is rejected whenever stream_batch_add_delete_msg of the original would be. */
    uint64_t move_from_stream;
    uint64_t move_from_seq;
};

/* True if the parts of the publish are within the limits of a stream. */
bool stream_publish_fits(const struct stream_publish *publish);
/* Records the option that a message header requests, if any, in `publish`. `value` is borrowed. */
void stream_publish_parse_header(struct stream_publish *publish, struct bytes name,
                                 struct bytes value);

/* ---- batches of operations (data groups) ----------------------------------------------------- */

enum stream_op_kind {
    STREAM_OP_PUBLISH = 1,
    STREAM_OP_CONFIGURE = 2,
    STREAM_OP_DROP = 3,
    STREAM_OP_PURGE = 4,
    STREAM_OP_DELETE_MSG = 5,
    STREAM_OP_SKIP = 6,
    STREAM_OP_TICK = 7,
    STREAM_OP_RELAY = 8,
    STREAM_OP_EPOCH = 9,
    STREAM_OP_HOLD = 10,
    STREAM_OP_CONSUMER = 32 /* numbers from here to 255 belong to the consumer module */
};

/* The body of a STREAM_CMD_BATCH command under construction:
 *   version u8 = 1 | {op u8 | stream id varint | length u32 | body} ... */
struct stream_op_batch {
    struct buf body;
    uint32_t count; /* operations so far, and thus the index of the next operation's result */
};

void stream_batch_init(struct stream_op_batch *batch);
void stream_batch_done(struct stream_op_batch *batch);
/* Empties the batch so that it can be reused for the next Raft entry. */
void stream_batch_clear(struct stream_op_batch *batch);

/* Each stream_batch_add_op function appends one operation to the batch, or nothing on error.
 * ERR_FULL means: propose this batch and start another. ERR_TOO_LARGE means that the operation fits
 * in no batch. When applied, any operation except configure, drop and tick may be rejected with
 * STREAM_E_NOT_FOUND if the group does not have the stream, or not yet. */

/* Appends an operation of any kind whose body is already encoded. */
ERR_CHECKED enum err stream_batch_add_op(struct stream_op_batch *batch, uint8_t op, uint64_t stream,
                                         struct bytes body);

struct stream_operation {
    uint8_t op;
    uint64_t stream;
    struct bytes body;
};

/* Returns a reader positioned at the batch's first operation. The reader borrows the batch. */
struct reader stream_batch_reader(const struct stream_op_batch *batch);
struct stream_operation stream_operation_read(struct reader *r);
/* Appends the continuation of an operation whose result has `again` set. Only purges, message
 * deletions, message moves and consumer operations need continuations. */
ERR_CHECKED enum err stream_batch_add_continuation(struct stream_op_batch *batch,
                                                   const struct stream_operation *operation,
                                                   const struct stream_op_result *result);

/* Appends a publish. The result's `value` is the message's sequence number. If `flag` is set, the
 * message is a duplicate and `value` is the original's sequence number. */
ERR_CHECKED enum err stream_batch_add_publish(struct stream_op_batch *batch, uint64_t stream,
                                              const struct stream_publish *publish);
/* Appends an operation that creates the stream in its data group, or updates its configuration
 * unless the stream already has this version or a later one. The result's `flag` is true if
 * anything changed. The result is STREAM_E_NOT_FOUND if the stream was dropped. */
ERR_CHECKED enum err stream_batch_add_configure(struct stream_op_batch *batch,
                                                const struct stream_dir_entry *entry);
/* Appends an operation that drops a stream and its consumers. The result's `flag` is true if the
 * stream existed. */
ERR_CHECKED enum err stream_batch_add_drop(struct stream_op_batch *batch, uint64_t stream);

struct stream_purge_options {
    struct bytes filter; /* empty means all subjects */
    uint64_t below;      /* purge only lower sequence numbers; 0 means no limit */
    uint64_t keep;       /* number of newest messages to keep; cannot be combined with `below` */
};

/* Appends a purge. The result's `value` is the number of messages removed by all steps of the purge
 * so far. */
ERR_CHECKED enum err stream_batch_add_purge(struct stream_op_batch *batch, uint64_t stream,
                                            const struct stream_purge_options *purge);
/* Appends an operation that deletes one message. */
ERR_CHECKED enum err stream_batch_add_delete_msg(struct stream_op_batch *batch, uint64_t stream,
                                                 uint64_t sequence);
/* Appends an operation that raises the stream's last sequence number to at least `last`. It is used
 * when copying a stream from another server, and is rejected in the same cases as a copied message.
 * The result's `value` is the new last sequence number. */
ERR_CHECKED enum err stream_batch_add_skip_to_seq(struct stream_op_batch *batch, uint64_t stream,
                                                  uint64_t last);
/* Appends a tick, which performs part of the group's due maintenance (expiry, deferred work,
 * garbage collection). The result's `flag` is true if more work is already due. */
ERR_CHECKED enum err stream_batch_add_maintenance(struct stream_op_batch *batch);

/* Computes when the group needs its next maintenance tick, on the clock of the Raft entries: 0
 * means now and UINT64_MAX never. Costs one or two lookups. The group's home (its delivering edge
 * thread on the leader) calls this after each change of TABLE_STREAMS and after each tick. */
ERR_CHECKED enum err stream_next_tick_time(struct table_txn *txn, clk_ms *ret_due_ms);

/* ---- decoding rows of snapshot files, for backups -------------------------------------------- */

struct stream;

/* Bitmap of the live messages among the STREAM_RANGE sequence numbers from `first`. It is valid
 * only if `row_generation` is still the stream's current one. */
struct stream_live_bitmap {
    uint64_t id;
    uint64_t row_generation;
    uint64_t first;
    uint64_t live[2];
};

/* These two functions decode a row of TABLE_STREAMS and a range row of TABLE_STREAM_PARTS,
 * respectively. They return false for any other row. */
bool stream_decode_from_row(struct bytes key, struct bytes value, struct stream *ret_stream);
bool stream_live_bitmap_decode(struct bytes key, struct bytes value,
                               struct stream_live_bitmap *ret_row);

/* ---- reading a stream (data groups) ---------------------------------------------------------- */

/* Bits of the `what` field in change notifications for TABLE_STREAMS. A change is reported once per
 * stream and Raft entry, with the stream ID (big-endian u64) as the key. `deleted` means that the
 * stream was dropped. No bit is set if only the stream's due time changed. */
enum {
    STREAM_CHANGE_STORED = 1,
    STREAM_CHANGE_REMOVED = 2,
    STREAM_CHANGE_CONFIGURED = 4
};

enum {
    STREAM_COMMON_MAX = 64
};

/* The state of a stream. It contains no pointers and can be copied freely. */
struct stream {
    uint64_t id;
    /* Index of the Raft entry that created the stream in this group. A restore changes it. */
    uint64_t born;
    uint64_t messages;
    uint64_t bytes; /* total message size, counted as JetStream does */
    /* First live sequence number. If the stream is empty it is last + 1, or 0 if there never was a
     * message. */
    uint64_t first;
    uint64_t last;     /* last sequence number assigned, whether or not still live */
    uint64_t first_ns; /* Unix time of the first message; 0 if the stream is empty */
    uint64_t last_ns;
    uint64_t subjects; /* number of subjects that have messages */
    /* Incremented when a message other than the first is removed, unless it is removed because
     * consumers are done with it (stream_remove_acked_if_unneeded, stream_recheck_interest). */
    uint64_t interior_removals;
    uint64_t front_removals; /* like the previous field, but for removals of the first message */
    /* More than STREAM_MSG_IDS message IDs have recently arrived within one duplicate window.
     * Derived from the row, and not stored. */
    bool has_excess_ids;
    /* The remaining fields are private to the stream module. */
    uint64_t row_generation;
    uint8_t common_len;
    uint8_t common[STREAM_COMMON_MAX]; /* a prefix shared by all subjects in the stream */
};

ERR_CHECKED enum err stream_get(struct table_txn *txn, uint64_t id, struct stream *ret_stream);
/* Reads the data group's copy of the stream's directory entry. */
ERR_CHECKED enum err stream_get_dir_entry(struct table_txn *txn, uint64_t id,
                                          struct stream_dir_entry *ret_entry);
/* Reads the stream with the lowest ID greater than `id`. */
ERR_CHECKED enum err stream_get_next_by_id(struct table_txn *txn, uint64_t id,
                                           struct stream *ret_stream);
/* stream_each calls this visitor for every stream of the group, in ID order. */
typedef enum err stream_visit_fn(void *context, const struct stream *stream);
ERR_CHECKED enum err stream_each(struct table_txn *txn, stream_visit_fn *visit, void *context);

/* The metadata that the table rows hold for a live message. */
struct stream_msg_meta {
    uint64_t sequence;
    uint64_t time_ns;
    uint32_t size; /* bytes of the message's stored form */
    /* subject number; resolve it with stream_subject_name in the same transaction */
    uint32_t subject;
};

/* Reads a message's metadata. Returns ERR_NOT_FOUND if the message is not live. */
ERR_CHECKED enum err stream_msg_meta_get(struct table_txn *txn, const struct stream *stream,
                                         uint64_t sequence, struct stream_msg_meta *ret_item);
ERR_CHECKED enum err stream_subject_name(struct table_txn *txn, const struct stream *stream,
                                         uint32_t subject, struct bytes *ret_name);
/* Finds the first live sequence number at or after `from`. Bit i of *ret_mask is set if message
 * *ret_first + i is live. */
ERR_CHECKED enum err stream_next_live_mask(struct table_txn *txn, const struct stream *stream,
                                           uint64_t from, uint64_t *ret_first, uint64_t *ret_mask);
/* Finds the sequence number of the first live message stored at or after `time_ns`, or last + 1 if
 * there is none. */
ERR_CHECKED enum err stream_first_seq_at_time(struct table_txn *txn, const struct stream *stream,
                                              uint64_t time_ns, uint64_t *ret_sequence);

enum {
    STREAM_STEP_ROWS = 8192 /* rows per step of an incremental search, about 1 to 2 ms */
};

/* State of an incremental search for a filter's last message. Initialize it to zero and set `rows`.
 * The search may be continued in a later transaction. */
struct stream_last_message_search {
    uint64_t found; /* highest matching sequence number so far; 0 if none */
    uint32_t rows;  /* number of rows that the search may still read */
    uint32_t len;
    uint8_t subject[STREAM_SUBJECT_MAX]; /* the subject at which the search resumes */
};

/* Raises search->found to the last live message that matches `filter`, which may contain wildcards.
 * Returns ERR_INCOMPLETE if search->rows is used up. Otherwise `search` can be reused for another
 * filter. */
ERR_CHECKED enum err stream_search_last_seq(struct table_txn *txn, const struct stream *stream,
                                            struct bytes filter,
                                            struct stream_last_message_search *search);
/* Searches like stream_search_last_seq and reads the message found. That message was the filter's
 * last match at some time since the search began. Returns ERR_NOT_FOUND if nothing matches. After
 * ERR_INCOMPLETE, refill search->rows and call again. */
ERR_CHECKED enum err stream_get_last_msg(struct table_txn *txn, const struct stream *stream,
                                         struct bytes filter,
                                         struct stream_last_message_search *search,
                                         struct stream_msg_meta *ret_item);

struct stream_subject_info {
    struct bytes name;
    uint64_t messages;
    uint64_t first; /* lower bound of the subject's sequence numbers */
    uint64_t last;
    uint32_t number;
};

ERR_CHECKED enum err stream_subject_get(struct table_txn *txn, const struct stream *stream,
                                        struct bytes name, struct stream_subject_info *ret_subject);
/* stream_subject_each calls this visitor, in name order, for every subject that matches its filter.
 * An empty filter matches all subjects. */
typedef enum err stream_subject_fn(void *context, const struct stream_subject_info *subject);
ERR_CHECKED enum err stream_subject_each(struct table_txn *txn, const struct stream *stream,
                                         struct bytes filter, stream_subject_fn *visit,
                                         void *context);

/* Like stream_subject_each, but reads at most search->rows rows, and begins at search->subject.
 * Returns ERR_INCOMPLETE if subjects remain; refill search->rows and call again. */
ERR_CHECKED enum err stream_subject_scan_step(struct table_txn *txn, const struct stream *stream,
                                              struct bytes filter,
                                              struct stream_last_message_search *search,
                                              stream_subject_fn *visit, void *context);

/* Selects a subset of a stream's live messages. */
struct stream_message_filter {
    struct bytes filters; /* space-separated; empty means all subjects */
    uint64_t from;        /* lowest sequence number; 0 means the stream's first */
    uint64_t to;          /* highest sequence number; 0 means the stream's last */
    uint64_t lasts_to;    /* up to this sequence number, select only each subject's last message */
    /* for stream_count_messages: limit on the rows read for filters; 0 means none */
    uint32_t max_rows;
};

/* Counts the selected messages exactly.
 *
 * Without filters, this takes about 1 ms per million messages inside (or outside) the range
 * from..to, and no time if the stream has no gaps. With filters or `lasts_to`, it iterates over the
 * subjects (1 ms per 4,000). Where their counters are not enough, it also scans at most half of
 * their messages (1 ms per 80,000). Returns ERR_INCOMPLETE if that exceeds selection->max_rows. */
ERR_CHECKED enum err stream_count_messages(struct table_txn *txn, const struct stream *stream,
                                           const struct stream_message_filter *selection,
                                           uint64_t *ret_count);

enum {
    STREAM_RANGE = 128, /* sequence numbers covered by one range row */
    STREAM_MEMO = 256
};

/* A decoded range row: the metadata of STREAM_RANGE consecutive sequence numbers. Private to the
 * stream module. */
struct stream_meta_page {
    uint64_t number; /* the range's first sequence number / STREAM_RANGE */
    uint64_t live[STREAM_RANGE / 64];
    uint32_t subjects[STREAM_RANGE];
    uint32_t sizes[STREAM_RANGE]; /* 2 * stored size, plus 1 if the message has headers */
    uint64_t times_ns[STREAM_RANGE];
};

/* Iterates over selected messages in sequence order. A cursor needs no cleanup. It is valid until
 * the transaction ends or the stream's rows are written. */
struct stream_cursor {
    /* Sequence number at which to resume. No selected message is left between selection.from and
     * here. */
    uint64_t next;
    uint32_t budget; /* remaining lookups; starts at UINT32_MAX, and the caller may lower it */
    /* The remaining fields are private to the stream module. */
    struct table_txn *txn;
    const struct stream *stream;
    struct stream_message_filter selection;
    bool begun;
    bool loaded;
    uint32_t only; /* subject number if exactly one subject is selected, otherwise 0 */
    uint64_t end;  /* no message after this sequence number is selected */
    struct stream_meta_page range;
    uint32_t memo_subject[STREAM_MEMO];
    uint64_t memo_from[STREAM_MEMO]; /* per cached subject, the first selected sequence number */
};

/* Initializes a cursor. `stream` and the filters of `selection` must outlive the cursor. */
void stream_cursor_init(struct stream_cursor *cursor, struct table_txn *txn,
                        const struct stream *stream, const struct stream_message_filter *selection);
/* Reads the next selected message. Returns ERR_NOT_FOUND at the end, or ERR_INCOMPLETE if
 * cursor->budget is used up. */
ERR_CHECKED enum err stream_cursor_next(struct stream_cursor *cursor,
                                        struct stream_msg_meta *ret_item);

/* ---- commands for the restore module --------------------------------------------------------- */

/* Encodes a command that restores one row of the three stream tables or of TABLE_CONSUMERS.
 * *ret_rows is the cost of applying the command, in rows. It is 0, and nothing is encoded, if the
 * row is derived from other rows. Errors: ERR_CORRUPT, ERR_FULL. */
ERR_CHECKED enum err stream_restore_row_encode(enum table_id table, struct bytes key,
                                               struct bytes value, struct buf *to,
                                               uint32_t *ret_rows);
/* True if nodes below feature level 3 cannot read this row. The body of the command that restores
 * such a row must have version 3. */
bool stream_row_needs_level_3(enum table_id table, struct bytes key, struct bytes value);
bool stream_row_needs_level_4(enum table_id table, struct bytes key, struct bytes value);
/* Encodes a command that restores the payload of a live message, after all rows have been restored.
 * The command changes no row; it passes the message to apply_sink.message. */
ERR_CHECKED enum err stream_restore_message_encode(uint64_t stream, uint64_t sequence,
                                                   struct bytes stored, struct buf *to);

#endif
