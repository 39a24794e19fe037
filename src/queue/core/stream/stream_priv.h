/* Describes the table rows of streams, and declares what the files of the stream module share.
 *
 * Numbers in keys are big-endian, and IDs and sequence numbers are u64. Numbers in values are
 * varints.
 *
 *   TABLE_STREAM_NAMES   name                       -> directory entry
 *   TABLE_STREAMS        id                         -> struct stream_row
 *   TABLE_STREAM_PARTS, in group 1:
 *     'o' subject                                   -> name of the stream that owns the subject
 *     'k' group u32                                 -> number of its streams; group 0: the total
 *     'i'                                           -> highest stream ID assigned
 *     'w'                                           -> total weight of all directory entries
 *   in a data group:
 *     'w'                                           -> total weight of all consumers
 *     'd' time in ms, id                            -> empty: the stream needs a tick then
 *     'g' table u8, prefix                          -> rows with this prefix are garbage: all, or
 *                                                      those whose next u64 is below this value
 *     'x' id                                        -> empty: the stream was dropped recently
 *     'p' id 'c'                                    -> copy of the directory entry
 *     'p' id 'f' origin's name, ' ', filter, LF,
 *                destinations                       -> struct stream_source_copy_position
 *     'p' id 'h'                                    -> the epochs of an origin (stream_history.c)
 *     'p' id 'k' target, filter, LF, destinations   -> struct stream_hold
 *     'p' id 'l'                                    -> Nats-Msg-Id of the last message
 *     'p' id 'm' generation, Nats-Msg-Id            -> sequence, time in ms
 *     'p' id 's' gen   'r' number                   -> range row
 *     'p' id 's' gen   's' subject                  -> struct stream_subject_state
 *     'p' id 's' gen   'n' number u32               -> subject
 *     'p' id 's' gen   't' sequence                 -> deadline u64, in ms, of the message's TTL
 *     'p' id 's' gen   'e' deadline, sequence       -> empty
 *     'p' id 's' gen   'w' sequence                 -> empty; acknowledged, but waits for a copy
 *
 * `gen` is the generation of a stream's range and subject rows. A full purge starts a new
 * generation, and the old one becomes garbage. Message IDs are looked up in the two newest ID
 * generations, each as long as the duplicate window. Older ID generations are garbage.
 *
 * A range row holds the metadata of STREAM_RANGE sequence numbers and has at least one live
 * message. It starts with the live bitmap (2 x u64), followed by one column each for subjects,
 * sizes and times:
 *   lowest value | width u8: 0, 1, 2, 4 or 8 | per live message: value - lowest, in `width`
 *   bytes */
#ifndef STREAM_STREAM_PRIV_H
#define STREAM_STREAM_PRIV_H

#include "list/list.h"
#include "map/map.h"
#include "stream/stream_apply.h"
#include "stream/stream_origin.h"

/* highest sequence number that a client may request */
#define STREAM_SEQUENCE_MAX (UINT64_C(1) << 62)
#define STREAM_NS_PER_MS    UINT64_C(1000000)

enum {
    STREAM_ROW_VERSION = 1,
    /* Maximum number of oldest messages listed per subject: the longest history of a key-value
     * bucket, plus the message that exceeds it. */
    STREAM_HEADS = 65,
    STREAM_SLOTS = 3, /* cached range rows: enough for the first, the last and one in between */
    STREAM_TEXT_MAX = 256
};

/* Budgets and costs of the work that one Raft entry may do beyond storing its messages. One unit is
 * about 0.1 microseconds. */
enum {
    STREAM_BUDGET = 40000,
    /* extra budget for removing messages that a publish displaces */
    STREAM_EVICTION_BUDGET = 200000,
    /* Budget for checking consumer interest, and for the resulting removals, during publishes and
     * releases. It equals the cost of a full batch of ordinary operations, so those operations
     * determine the throughput. Ticks check the remaining messages later. */
    STREAM_INTEREST_BUDGET = 250000,
    /* Budget for finding a subject's oldest or second-to-last message. */
    STREAM_SEARCH_BUDGET = 100000,
    STREAM_COST_READ = 12,
    STREAM_COST_ROW = 40, /* cost of reading and writing one row */
    STREAM_GARBAGE_ROWS = 2000
};

/* ---- stream_rows.c --------------------------------------------------------------------------- */

enum stream_row_kind {
    STREAM_PART_SUBJECT_OWNER = 'o',
    STREAM_PART_COUNT = 'k',
    STREAM_PART_HIGHEST = 'i',
    STREAM_PART_WEIGHT = 'w',
    STREAM_PART_DUE = 'd',
    STREAM_PART_GARBAGE = 'g',
    STREAM_PART_DROPPED = 'x',
    STREAM_PART_OWN = 'p'
};

enum {
    STREAM_OWN_ENTRY = 'c',
    STREAM_OWN_HISTORY = 'h',
    STREAM_OWN_HOLD = 'k',
    STREAM_OWN_LAST_ID = 'l',
    STREAM_OWN_IDS = 'm',
    STREAM_OWN_POSITION = 'f',
    STREAM_OWN_GENERATION = 's',
    STREAM_OWN_STAGING = 't', /* temporary rows of a restore; see stream_restore.c */
    STREAM_GEN_RANGE = 'r',
    STREAM_GEN_SUBJECT = 's',
    STREAM_GEN_NAME = 'n',
    STREAM_GEN_TTL = 't',
    STREAM_GEN_EXPIRY = 'e',
    STREAM_GEN_ACKED = 'w',
    STREAM_OWN_BYTES = 1 + 8 + 1,
    STREAM_GEN_BYTES = STREAM_OWN_BYTES + 8 + 1
};

struct stream_row_key {
    size_t len;
    uint8_t data[STREAM_GEN_BYTES + STREAM_SUBJECT_MAX];
};

/* Key builders. The first three start a key and the others append to it. All return the key built
 * so far. */
struct bytes stream_key_begin(struct stream_row_key *key, enum stream_row_kind part);
struct bytes stream_key_begin_with_id(struct stream_row_key *key, uint64_t id, uint8_t what);
struct bytes stream_key_begin_with_generation(struct stream_row_key *key,
                                              const struct stream *stream, uint8_t what);
struct bytes stream_key_add_u32(struct stream_row_key *key, uint32_t number);
struct bytes stream_key_add_u64(struct stream_row_key *key, uint64_t number);
struct bytes stream_key_add_bytes(struct stream_row_key *key, struct bytes text);

/* Finds the first row of TABLE_STREAM_PARTS at or after `key` whose key has the same first `fixed`
 * bytes. *ret_rest is the row's key without those bytes. Returns ERR_NOT_FOUND if there is no such
 * row. */
ERR_CHECKED enum err stream_seek_row(struct table_txn *txn, struct bytes key, size_t fixed,
                                     struct bytes *ret_rest, struct bytes *ret_value);

/* A stream's row in TABLE_STREAMS: its public state and the progress of its maintenance. */
struct stream_row {
    struct stream stream;
    uint64_t last_subject_number; /* the subject number assigned most recently */
    /* Time of the stream's next tick, as in its 'd' row; may be too early. UINT64_MAX if no tick is
     * scheduled. */
    clk_ms due_ms;
    /* subjects from this number on may exceed their message limit; 0 if none do */
    uint64_t sweep_subject;
    uint64_t recheck_from;
    uint64_t recheck_to; /* end of the range to recheck for consumer interest; 0 if there is none */
    uint64_t generation;
    clk_ms generation_ms; /* when the current generation of message IDs began */
    uint64_t ids;         /* number of message IDs in the current generation */
    uint64_t ids_before;  /* number of message IDs in the previous generation */
    /* 1 once the stream has accepted a message not copied from another server */
    uint64_t has_own_messages;
    uint64_t weight;      /* total weight (estimated memory) of the stream's consumers */
    uint64_t last_id_len; /* length of the last message's Nats-Msg-Id; 0 if it had none */
    /* The cursor of stream_delete_marker.c: the last sequence number visited, and a lower bound of
     * the next message's time. Both are encoded last, and only if either is not 0. */
    uint64_t aged;
    uint64_t aged_ns;
    /* The remaining fields are encoded after those, and only if one of the first three is not 0.
     * They need feature level 4. */
    uint64_t acked;    /* number of live messages with a row of STREAM_GEN_ACKED */
    uint64_t holds;    /* number of holds on the stream */
    uint64_t own_ttls; /* number of live messages with their own TTL */
    clk_ms ttl_due_ms; /* lower bound of their deadlines */
    /* Like `aged`, for the longer lifetime. Only used while own_ttls is not 0. */
    uint64_t outlived;
    uint64_t outlived_ns;
};

static inline bool stream_row_has_level_4_fields(const struct stream_row *row)
{
    return row->acked > 0 || row->holds > 0 || row->own_ttls > 0;
}

void stream_row_encode(const struct stream_row *row, struct writer *w);
bool stream_row_decode(struct bytes key, struct bytes value, struct stream_row *ret_row);
ERR_CHECKED enum err stream_row_get(struct table_txn *txn, uint64_t id, struct stream_row *ret_row);

static inline bool stream_meta_page_msg_is_live(const struct stream_meta_page *range, uint64_t at)
{
    return (range->live[at / 64] >> (at % 64) & 1) != 0;
}

/* Returns the index of the range's first live message at or after `at`, or STREAM_RANGE if there is
 * none. */
static inline uint64_t stream_meta_page_next_live(const struct stream_meta_page *range, uint64_t at)
{
    for (; at < STREAM_RANGE; at = (at / 64 + 1) * 64) {
        uint64_t bits = range->live[at / 64] >> (at % 64);
        if (bits != 0) {
            return at + (uint64_t)__builtin_ctzll(bits);
        }
    }
    return STREAM_RANGE;
}

static inline struct stream_msg_meta stream_meta_page_get_msg(const struct stream_meta_page *range,
                                                              uint64_t at)
{
    return (struct stream_msg_meta){.sequence = range->number * STREAM_RANGE + at,
                                    .time_ns = range->times_ns[at],
                                    .size = range->sizes[at] / 2,
                                    .subject = range->subjects[at]};
}

void stream_meta_page_encode(const struct stream_meta_page *range, struct writer *w);
bool stream_meta_page_decode(uint64_t number, struct bytes value, struct stream_meta_page *range);

/* A partly decoded range row, used for counting: the index and subject number of each live message,
 * in order. */
struct stream_meta_page_subject_ids {
    size_t count;
    uint8_t places[STREAM_RANGE];
    uint64_t subjects[STREAM_RANGE];
};

bool stream_meta_page_decode_subjects(struct bytes value,
                                      struct stream_meta_page_subject_ids *range);
/* Finds the stream's first range row whose number is at least `from`. Returns ERR_NOT_FOUND if
 * there is none. */
ERR_CHECKED enum err stream_meta_page_seek(struct table_txn *txn, const struct stream *stream,
                                           uint64_t from, uint64_t *ret_number,
                                           struct bytes *ret_value);

/* A stream's state for one subject. `heads` lists the subject's oldest messages, as many as the
 * per-subject limit requires, so that the next message to evict is found without a search. */
struct stream_subject_state {
    uint32_t number;
    uint32_t head_count;
    uint64_t messages;
    uint64_t last;
    uint64_t rest;  /* lower bound of the sequence numbers not listed in `heads` */
    uint64_t floor; /* messages below this were rolled up and await removal; 0 if none */
    /* An earlier search found no message of this subject between gap_from and gap_to, so later
     * searches skip that interval. */
    uint64_t gap_from;
    uint64_t gap_to;
    /* In a stream with delete markers: the sequence numbers of the subject's newest marker, and of
     * its newest published message that gets no marker (stream_is_tombstone). Either message may
     * have been removed. Both are encoded last, and only if either is not 0. */
    uint64_t marker;
    uint64_t tombstone;
    uint64_t heads[STREAM_HEADS];
};

void stream_subject_state_encode(const struct stream_subject_state *state, struct writer *w);
bool stream_subject_state_decode(struct bytes value, struct stream_subject_state *state);
/* Decodes the start of a subject's row, which fills every field of `subject` except the name. */
bool stream_subject_decode(struct bytes value, struct stream_subject_info *subject);

/* ---- stream_config.c ------------------------------------------------------------------------- */

void stream_config_write(struct writer *w, const struct stream_config *config);
/* Decodes a configuration. Marks the reader as failed if a field is too long. */
struct stream_config stream_config_read(struct reader *r);
void stream_dir_entry_write(struct writer *w, const struct stream_dir_entry *entry);
/* Fills in the defaults and validates the configuration. If it is invalid, returns false and writes
 * the error message to `why`. */
bool stream_config_normalize_and_validate(struct stream_config *config, struct buf *why);
/* Returns the reason why `old` cannot be updated to `config`, or NULL if the update is allowed. */
const char *stream_config_update_error(const struct stream_config *old,
                                       const struct stream_config *config);
/* Returns the filter's stem: its tokens before the first wildcard, including the trailing dot, or
 * the whole filter if it has no wildcard. */
struct bytes stream_filter_literal_prefix(struct bytes filter);
/* True if the filter is known to match every message in the stream. */
bool stream_filter_matches_all(const struct stream *stream, struct bytes filter);

/* ---- stream_batch.c, stream_directory.c, stream_restore.c ------------------------------------ */

void stream_result_write(struct writer *w, const struct stream_op_result *result);
bool stream_publish_decode(struct bytes body, struct stream_publish *ret_publish,
                           struct bytes *ret_stored);
void stream_message_write(struct writer *w, const struct stream_message *message);

/* The progress of a purge that takes several steps. The purge first lowers `purge.below` until
 * `purge.keep` messages are excluded, and then advances `from` as it removes messages. */
struct stream_purge_progress {
    struct stream_purge_options purge;
    uint64_t from; /* next sequence number to examine; 0 if the purge has not started */
    uint64_t purged;
};

void stream_purge_progress_write(struct writer *w, const struct stream_purge_progress *progress);
bool stream_purge_progress_decode(struct bytes body, struct stream_purge_progress *ret_progress);

ERR_CHECKED enum err stream_directory_apply(struct apply *a, uint16_t kind, uint8_t version,
                                            struct reader *r);
/* Updates the group's total weight (estimated memory) when the weight of one stream or consumer
 * changes from `before` to `after`. Returns ERR_FULL, and changes nothing, if the total would
 * exceed STREAM_WEIGHT_MAX. The limit does not apply during a restore. */
ERR_CHECKED enum err stream_update_group_memory(struct table_txn *txn, uint64_t before,
                                                uint64_t after);
/* These two functions restore a directory entry and the highest stream ID from backup rows. They
 * return ERR_BAD_INPUT if the row is not valid for the directory. */
ERR_CHECKED enum err stream_restore_dir_entry(struct apply *a, struct bytes value);
ERR_CHECKED enum err stream_restore_highest_id(struct table_txn *txn, struct bytes value);

ERR_CHECKED enum err stream_restore_apply(struct apply *a, uint16_t kind, struct reader *r,
                                          const struct stream_consumer_hooks *hooks, void *self);

/* ---- stream_cache.c: rows cached while a Raft entry is applied ------------------------------- */

/* The state of applying one Raft entry. It lives on the stack of the thread that applies the entry,
 * and owns the handles of the streams that the entry touches. */
struct stream_apply_ctx {
    struct apply *a;
    const struct stream_consumer_hooks *hooks;
    void *self;
    uint64_t now_ns;
    int64_t budget;            /* remaining work budget */
    int64_t interest_cost;     /* budget spent on consumer interest; see STREAM_INTEREST_BUDGET */
    int64_t search_cost;       /* budget spent on searches; see STREAM_SEARCH_BUDGET */
    uint32_t purge_overrun;    /* messages that purges examined after the work budget ran out */
    uint32_t expectation_rows; /* subjects examined for stream_publish.expected_filter */
    uint32_t garbage_rows;     /* number of garbage rows that may still be deleted */
    uint32_t ops;              /* number of operations completed */
    uint32_t cached_subjects;  /* number of subjects cached, across all streams */
    /* the `needs` hook is running and has borrowed a cached subject */
    bool in_needs_hook;
    bool ticked;
    struct map by_id;
    struct list opened;
    struct stream_opened_for_apply *recent;
    struct buf row;             /* scratch buffer, used within a single call */
    struct buf text;            /* holds `more` for the current operation's result */
    struct buf encoded_message; /* the encoded message that stream_store_message is storing */
};

/* A cached range row. */
struct stream_cached_meta_page {
    uint64_t used; /* LRU stamp; 0 if the slot is free */
    bool dirty;
    bool stored; /* the range has a row in the table; only the last range may lack one */
    struct stream_meta_page range;
};

/* A cached subject row. It is in the handle's `changed` list if it is dirty, otherwise in
 * `clean`. */
struct stream_cached_subject {
    struct map_node by_name;
    struct map_node by_number;
    struct list link;
    bool dirty;
    bool stored;
    struct stream_subject_state state; /* the subject's state; its message count may be 0 */
    size_t name_len;
    uint8_t name[];
};

/* A stream that the current Raft entry has opened, with its cached rows. Changes are written when
 * the entry ends, at the latest. stream_cache.c lists the invariants. */
struct stream_opened_for_apply {
    struct map_node by_id;
    struct list link;
    struct stream_apply_ctx *ctx;
    struct stream_row row;
    struct stream_config config;
    uint64_t version;
    uint8_t name[STREAM_NAME_MAX];
    bool is_dropped;
    bool dirty;      /* `row` has changed and must be written */
    uint8_t changes; /* STREAM_CHANGE_* bits to report */
    bool has_new_id; /* `last_id` has changed and must be written */
    bool is_history_checked;
    struct buf last_id;
    uint64_t uses;
    struct stream_cached_meta_page *slots[STREAM_SLOTS];
    struct map by_name;
    struct map by_number;
    struct list clean;
    struct list changed;
    struct stream_cached_subject *recent;
};

static inline struct bytes stream_cached_subject_name(const struct stream_cached_subject *cached)
{
    return bytes_of(cached->name, cached->name_len);
}

static inline void stream_mark_dirty(struct stream_opened_for_apply *handle, uint8_t change)
{
    handle->dirty = true;
    handle->changes |= change;
}

/* These two functions start and finish applying one Raft entry, and are defined in stream_apply.c.
 * stream_apply_end writes all changes if `err` is ERR_OK. */
void stream_apply_begin(struct stream_apply_ctx *ctx, struct apply *a,
                        const struct stream_consumer_hooks *hooks, void *self);
ERR_CHECKED enum err stream_apply_end(struct stream_apply_ctx *ctx, enum err err);

/* Opens a stream for the current Raft entry, loading it if necessary. Returns ERR_NOT_FOUND if the
 * stream does not exist. */
ERR_CHECKED enum err stream_handle_get(struct stream_apply_ctx *ctx, uint64_t id,
                                       struct stream_opened_for_apply **ret_handle);
struct stream_opened_for_apply *stream_handle_new(struct stream_apply_ctx *ctx,
                                                  const struct stream_row *row);
void stream_handle_configure(struct stream_opened_for_apply *handle,
                             const struct stream_dir_entry *entry);
/* Discards the stream's cached ranges and subjects, including unwritten changes. */
void stream_handle_clear_cache(struct stream_opened_for_apply *handle);
void stream_handle_free(struct stream_opened_for_apply *handle);
/* Flushes and evicts all cached subjects if there are too many. Call it only where no cached
 * subject is in use. */
ERR_CHECKED enum err stream_evict_subjects_if_cache_full(struct stream_apply_ctx *ctx);

/* These two functions load the first range at or after `number`, and the last range at or before
 * `number`. The returned slot is valid until the next stream_slot_* call. They return ERR_NOT_FOUND
 * if there is no such range. */
ERR_CHECKED enum err stream_load_meta_page_at_or_after(struct stream_opened_for_apply *handle,
                                                       uint64_t number,
                                                       struct stream_cached_meta_page **ret_slot);
ERR_CHECKED enum err stream_load_meta_page_at_or_before(struct stream_opened_for_apply *handle,
                                                        uint64_t number,
                                                        struct stream_cached_meta_page **ret_slot);
/* Returns the slot of range `number` for appending a message, and creates an empty range if
 * necessary. */
ERR_CHECKED enum err stream_load_meta_page_to_append(struct stream_opened_for_apply *handle,
                                                     uint64_t number,
                                                     struct stream_cached_meta_page **ret_slot);
/* Finds the first live message at or after sequence number `from`. Returns ERR_NOT_FOUND if there
 * is none. */
ERR_CHECKED enum err stream_next_live_msg(struct stream_opened_for_apply *handle, uint64_t from,
                                          struct stream_msg_meta *ret_item);
/* Marks a live message as removed in its range row. *ret_size is the message's size, encoded as in
 * stream_meta_page.sizes. */
ERR_CHECKED enum err stream_clear_live_bit(struct stream_opened_for_apply *handle,
                                           uint64_t sequence, uint32_t *ret_size);

/* Loads a subject's state into the cache. A subject that is not in the stream is cached with no
 * messages and with number 0. */
ERR_CHECKED enum err stream_load_subject(struct stream_opened_for_apply *handle, struct bytes name,
                                         struct stream_cached_subject **ret_cached);
ERR_CHECKED enum err stream_load_subject_by_number(struct stream_opened_for_apply *handle,
                                                   uint32_t number,
                                                   struct stream_cached_subject **ret_cached);
/* Marks a cached subject as dirty; call it before changing the subject. Assigns a subject number if
 * the subject has none. */
ERR_CHECKED enum err stream_mark_subject_dirty(struct stream_opened_for_apply *handle,
                                               struct stream_cached_subject *cached);

/* ---- stream_retention.c ---------------------------------------------------------------------- */

/* Returns the bytes that a message adds to the stream's byte count. `size` is encoded as in
 * stream_meta_page.sizes. */
uint64_t stream_msg_accounted_bytes(const struct stream_opened_for_apply *handle, uint32_t size);
/* Returns how many of a subject's oldest messages to list in stream_subject_state.heads. */
uint32_t stream_oldest_seq_list_capacity(const struct stream_opened_for_apply *handle);
/* Finds the oldest message of a subject, which must have messages. Returns ERR_INCOMPLETE if the
 * Raft entry's search budget runs out; the subject's state keeps the progress. */
ERR_CHECKED enum err stream_subject_oldest_seq(struct stream_opened_for_apply *handle,
                                               struct stream_cached_subject *cached,
                                               uint64_t *ret_sequence);
/* Call this before removing a message that may not be its subject's oldest. Returns ERR_INCOMPLETE
 * if the Raft entry's search budget runs out; the progress is kept for the next call. */
ERR_CHECKED enum err stream_search_ahead_for_removal(struct stream_opened_for_apply *handle,
                                                     const struct stream_msg_meta *item);
/* Removes a message, which must be live. Set `by_consumers` if the reason is that consumers are
 * done with it; the stream's two removal counters then do not change. */
ERR_CHECKED enum err stream_remove_message(struct stream_opened_for_apply *handle,
                                           const struct stream_msg_meta *item, bool by_consumers);
ERR_CHECKED enum err stream_remove_all(struct stream_opened_for_apply *handle);
/* Raises the stream's last sequence number to at least `last`. */
void stream_advance_last_seq(struct stream_opened_for_apply *handle, uint64_t last);
bool stream_is_over_limits(const struct stream_opened_for_apply *handle);
/* These two functions enforce the stream's limits and the per-subject limit. They remove one excess
 * message, then continue while the remaining work budget is above `least`. */
ERR_CHECKED enum err stream_enforce_limits(struct stream_opened_for_apply *handle, int64_t least);
ERR_CHECKED enum err stream_enforce_subject_limit(struct stream_opened_for_apply *handle,
                                                  struct stream_cached_subject *cached,
                                                  int64_t least);
/* Calls the `needs` hook to check whether any consumer is interested in the message being
 * published. If `may_guess` is set and the Raft entry's interest budget is used up, reports true
 * and schedules a later check. Without `may_guess`, returns ERR_INCOMPLETE once a much larger
 * budget is used up. */
ERR_CHECKED enum err stream_has_interest(struct stream_opened_for_apply *handle,
                                         struct bytes subject, bool may_guess, bool *ret_wanted);
/* Performs the stream's outstanding message removals, as far as the work budget allows. */
ERR_CHECKED enum err stream_run_pending_removals(struct stream_opened_for_apply *handle);

/* ---- stream_delete_marker.c ------------------------------------------------------------------ */

/* True if stream_expire_with_markers enforces max_age, because messages may not expire in sequence
 * order. */
static inline bool stream_has_mixed_lifetimes(const struct stream_opened_for_apply *handle)
{
    return handle->config.marker_ttl_ns > 0 || handle->row.own_ttls > 0;
}

/* Removes expired messages and markers, and stores new markers, as far as the work budget
 * allows. */
ERR_CHECKED enum err stream_expire_with_markers(struct stream_opened_for_apply *handle);
/* Returns when stream_expire_with_markers may next have work, or UINT64_MAX for never. */
uint64_t stream_next_expiry_ns(const struct stream_opened_for_apply *handle);
/* True if a message with these headers already announces that its subject was removed. */
bool stream_is_tombstone(struct bytes headers);
/* Removes an expired message, and stores a marker if the stream has markers and the message was the
 * last of its subject. */
ERR_CHECKED enum err stream_remove_expired_message(struct stream_opened_for_apply *handle,
                                                   const struct stream_msg_meta *item);

/* ---- stream_message_ttl.c -------------------------------------------------------------------- */

/* Gives the message that was just appended a TTL, as in stream_publish.ttl_s. */
ERR_CHECKED enum err stream_ttl_add(struct stream_opened_for_apply *handle, uint64_t ttl_s);
/* Deletes the TTL of a message that is being removed, if the message has a TTL. */
ERR_CHECKED enum err stream_ttl_remove(struct stream_opened_for_apply *handle, uint64_t sequence);
ERR_CHECKED enum err stream_ttl_is_never(struct stream_opened_for_apply *handle, uint64_t sequence,
                                         bool *ret_is_never);
/* Returns when stream_ttl_expire may next have work, or UINT64_MAX for never. */
clk_ms stream_ttl_next_deadline(const struct stream_opened_for_apply *handle);
/* Removes the messages whose TTL has passed, as far as the work budget allows. */
ERR_CHECKED enum err stream_ttl_expire(struct stream_opened_for_apply *handle);
/* Restores a message's deadline row. Returns ERR_BAD_INPUT if the row is not valid. */
ERR_CHECKED enum err stream_ttl_restore(struct stream_opened_for_apply *handle, uint64_t sequence,
                                        struct bytes value);

/* ---- stream_hold.c --------------------------------------------------------------------------- */

enum stream_copy_state {
    STREAM_COPY_UNWANTED, /* no hold selects the message */
    STREAM_COPY_AWAITED,
    STREAM_COPY_DONE /* the targets of all holds that select the message have copied it */
};

void stream_hold_write(struct writer *w, const struct stream_hold *hold);
/* Compares a message with the stream's holds. Uses the item's sequence number and time. */
ERR_CHECKED enum err stream_get_copy_state(struct stream_opened_for_apply *handle,
                                           const struct stream_msg_meta *item, struct bytes subject,
                                           enum stream_copy_state *ret_state);
ERR_CHECKED enum err stream_hold_apply(struct stream_opened_for_apply *handle, struct bytes body,
                                       struct stream_op_result *result);
/* Records that a work queue keeps an acknowledged message only because a hold awaits it. */
ERR_CHECKED enum err stream_acked_add(struct stream_opened_for_apply *handle, uint64_t sequence);
ERR_CHECKED enum err stream_acked_contains(struct stream_opened_for_apply *handle,
                                           uint64_t sequence, bool *ret_is_acked);
/* Deletes that record, if there is one, for a message that is being removed. */
ERR_CHECKED enum err stream_acked_remove(struct stream_opened_for_apply *handle, uint64_t sequence);
/* Restores a hold's row. Returns ERR_BAD_INPUT if the row is not valid. */
ERR_CHECKED enum err stream_hold_restore(struct stream_opened_for_apply *handle,
                                         struct bytes value);

/* ---- stream_history.c ------------------------------------------------------------------------ */

void stream_history_write(struct writer *w, const struct stream_restore_epoch_list *history);
/* Decodes a history. Marks the reader as failed if the history has too many epochs. */
void stream_history_read(struct reader *r, struct stream_restore_epoch_list *ret_history);
/* Returns the highest sequence number up to which both histories have the same messages. The result
 * is UINT64_MAX if their newest epoch is the same, and 0 if they have no epoch in common. */
uint64_t stream_history_last_common_seq(const struct stream_restore_epoch_list *a,
                                        const struct stream_restore_epoch_list *b);
/* Ends the stream's epoch if its group was restored or recovered offline. Call it before storing a
 * message. */
ERR_CHECKED enum err stream_end_epoch_if_restored(struct stream_opened_for_apply *handle);
/* Restores the history row and ends its epoch. Returns ERR_BAD_INPUT if the row is malformed. */
ERR_CHECKED enum err stream_history_restore(struct stream_opened_for_apply *handle,
                                            struct bytes value);
ERR_CHECKED enum err stream_set_epoch_apply(struct stream_opened_for_apply *handle,
                                            struct bytes body, struct stream_op_result *result);

/* ---- stream_origin.c, stream_mirror_relay.c -------------------------------------------------- */

/* Validates the origins of a new or updated configuration against the directory. `old` is NULL for
 * a new stream. Leaves `result` unchanged if the origins are valid. */
ERR_CHECKED enum err stream_origins_validate(struct table_txn *txn, const struct stream_config *old,
                                             const struct stream_config *config,
                                             struct stream_op_result *result);
bool stream_source_position_decode(struct bytes value,
                                   struct stream_source_copy_position *ret_position);
ERR_CHECKED enum err stream_relay_apply(struct stream_opened_for_apply *handle, struct bytes body,
                                        struct stream_op_result *result);

/* ---- stream_publish.c, stream_purge.c, stream_maintenance.c ---------------------------------- */

/* Returns the timestamp of the next message, unless that message is a copy. */
uint64_t stream_next_message_time_ns(const struct stream_opened_for_apply *handle);
ERR_CHECKED enum err stream_publish_apply(struct stream_opened_for_apply *handle, struct bytes body,
                                          struct stream_op_result *result);
/* Adds a message's metadata to the stream. No live message may have a higher sequence number.
 * `size` is encoded as in stream_meta_page.sizes. */
ERR_CHECKED enum err stream_append_msg_meta(struct stream_opened_for_apply *handle,
                                            struct stream_cached_subject *cached, uint64_t sequence,
                                            uint32_t size, uint64_t time_ns);
/* Returns when the current generation of deduplication IDs ends, or UINT64_MAX if no IDs are
 * stored. */
clk_ms stream_msg_ids_expiry(const struct stream_opened_for_apply *handle);
/* Starts a new generation of deduplication IDs if the current generation has ended or is full. */
ERR_CHECKED enum err stream_rotate_msg_ids(struct stream_opened_for_apply *handle);

ERR_CHECKED enum err stream_purge_apply(struct stream_opened_for_apply *handle, struct bytes body,
                                        struct stream_op_result *result);
/* Checks whether a client may delete this message now. Leaves `result` unchanged if so. */
ERR_CHECKED enum err stream_check_delete_msg(struct stream_opened_for_apply *handle,
                                             uint64_t sequence, struct stream_msg_meta *ret_item,
                                             struct stream_op_result *result);
ERR_CHECKED enum err stream_delete_msg_apply(struct stream_opened_for_apply *handle,
                                             struct bytes body, struct stream_op_result *result);
ERR_CHECKED enum err stream_skip_to_seq_apply(struct stream_opened_for_apply *handle,
                                              struct bytes body, struct stream_op_result *result);

ERR_CHECKED enum err stream_tick_apply(struct stream_apply_ctx *ctx,
                                       struct stream_op_result *result);
/* Reschedules the stream's next tick (its 'd' row) if the tick is needed earlier than scheduled.
 * With `exactly`, also moves the tick to a later time. */
ERR_CHECKED enum err stream_schedule_tick(struct stream_opened_for_apply *handle, bool exactly);
ERR_CHECKED enum err stream_reschedule_tick(struct table_txn *txn, uint64_t id, clk_ms from_ms,
                                            clk_ms to_ms);
ERR_CHECKED enum err stream_garbage_add(struct table_txn *txn, enum table_id table,
                                        struct bytes prefix);
/* Deletes as many garbage rows as ctx->garbage_rows allows. */
ERR_CHECKED enum err stream_garbage_collect(struct stream_apply_ctx *ctx);

/* Each of these functions stores a common rejection in `result` and returns ERR_OK. */
enum err stream_reject_malformed(struct stream_op_result *result);
enum err stream_reject_sealed(struct stream_op_result *result);
enum err stream_reject_import_conflict(struct stream_op_result *result);
enum err stream_reject_not_found(struct stream_op_result *result);
enum err stream_reject_busy(struct stream_op_result *result);
/* Stores a rejection in `result`, with a description that buf_printf has just written to `text`.
 * `printed` is the return value of buf_printf. */
enum err stream_reject_formatted(struct stream_op_result *result, uint16_t status, uint16_t error,
                                 const struct buf *text, enum err printed);

#endif
