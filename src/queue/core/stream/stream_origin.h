/* Implements the replicated part of mirrors and sources (ADR 0094). An origin is a stream whose
 * messages another stream copies.
 *
 * For each of its origins, a stream stores a position: the origin's sequence number up to which
 * everything is copied. A relay operation stores messages and advances the position in one Raft
 * entry, and only if the position is the one that the proposer expected. Repeated, late and
 * competing operations therefore copy nothing twice.
 *
 * A restored origin can assign sequence numbers up to the position again. The position therefore
 * includes the origin's history (stream_history.h), and moves back to where that history and the
 * one in a relay operation diverge.
 *
 *   stream_config.origins:  {name blob | filter blob | destinations blob | start sequence |
 *                            start time} ...
 *   position row:           origin ID | sequence | lag | the two flags, u8 each | history */
#ifndef STREAM_STREAM_ORIGIN_H
#define STREAM_STREAM_ORIGIN_H

#include "stream/stream_history.h"

enum {
    /* Limit (count): The sources of a stream. */
    STREAM_ORIGINS_MAX = 256,
    /* Limit (bytes): The filter of a mirror or source, or the `src` of all its transforms. */
    STREAM_ORIGIN_FILTER_MAX = 1024,
    /* Limit (count): The origins in a chain of mirrors and sources. */
    STREAM_CHAIN_MAX = 31,
    STREAM_ORIGIN_DESTINATIONS_MAX = 2048,
    /* No stream has this ID. A position in it, which comes from the backup of one stream, is taken
     * over by the next origin. Needs feature level 4. */
    STREAM_ORIGIN_UNKNOWN = 1,
    STREAM_RELAY_MESSAGES = 256 /* most messages in one relay operation */
};

/* The error below feature level 4, which has no holds (struct stream_hold). */
#define STREAM_ORIGIN_NEEDS_LIMITS "the origin of a mirror or source must have limits retention"

/* One origin in a stream's configuration. */
struct stream_mirror_or_source {
    struct bytes name;
    struct bytes filter; /* space-separated; empty means all subjects */
    /* With subject transforms: one blob for each filter, which only the frontend interprets. */
    struct bytes destinations;
    uint64_t start_sequence; /* 0 if not set */
    uint64_t start_time_ns;  /* a date; 0 if not set; ignored if start_sequence is set */
};

void stream_origin_write(struct writer *w, const struct stream_mirror_or_source *origin);
/* Removes the first origin from an encoded list. Returns false if the list is empty or
 * malformed. */
bool stream_origin_next(struct bytes *list, struct stream_mirror_or_source *ret_origin);
/* Finds the origin with this index in the list. Returns false if there is none. */
bool stream_origin_at_index(struct bytes list, uint64_t index,
                            struct stream_mirror_or_source *ret_origin);
/* True if the encoded list has an origin with the same name, filter and destinations. */
bool stream_origins_contain(struct bytes list, const struct stream_mirror_or_source *wanted);

/* How far a stream has copied one origin. */
struct stream_source_copy_position {
    uint64_t origin; /* ID of the origin stream; 0 if nothing was relayed yet */
    uint64_t sequence;
    uint64_t lag;    /* messages left in the origin when the last operation was proposed */
    bool is_blocked; /* the stream rejected the next message, for example because it is full */
    bool is_rewound; /* the origin has assigned sequence numbers again that this stream has used */
    struct stream_restore_epoch_list history;
};

/* Reads the position of stream `id` in an origin. A missing row reads as all zeros. */
ERR_CHECKED enum err stream_source_position_get(struct table_txn *txn, uint64_t id,
                                                const struct stream_mirror_or_source *origin,
                                                struct stream_source_copy_position *ret_position);

/* A relay operation, which holds all selected messages of the origin in (after, upto]. */
struct stream_copy_from_source_op {
    uint64_t version; /* version of the receiving stream's configuration */
    uint64_t index;   /* index of the origin in that configuration */
    uint64_t origin;  /* ID of the origin stream */
    uint64_t after;   /* the expected position; UINT64_MAX only asks for the position */
    uint64_t upto;
    uint64_t lag;                             /* messages in the origin after `upto` */
    struct stream_restore_epoch_list history; /* of the origin, when the messages were selected */
    struct bytes messages;                    /* written by stream_relay_append_message */
};

/* Appends a message to a relay operation's `messages`. The message's copy_sequence and copy_time_ns
 * are its sequence number and time in the origin. The message must pass stream_publish_fits. */
void stream_relay_append_message(struct writer *w, const struct stream_publish *publish);
/* Appends a relay operation, which needs feature level 3. The result's `value` is the position
 * afterwards, and `flag` is true if the position has reached `upto`. `more` is a varint: the
 * number of messages that were skipped because they can never fit.
 * The result is STREAM_E_UNAVAILABLE if the version or the origin's ID is not current. */
ERR_CHECKED enum err stream_batch_add_relay(struct stream_op_batch *batch, uint64_t stream,
                                            const struct stream_copy_from_source_op *relay);

/* A hold makes a work queue or interest stream keep its messages until one mirror or source, the
 * target, has copied them (ADR 0126). The origin stores the hold, which is identified by the target
 * and by the filter and destinations of `settings`. A work queue also removes a copied message that
 * none of its consumers needs. Holds need feature level 4. */
struct stream_hold {
    uint64_t target;
    uint64_t version;  /* of the target's configuration; an older operation has no effect */
    uint64_t position; /* the target has copied the messages up to here; never decreases */
    /* The start time is on the clock of the origin's group. Once the position is above 0, only a
     * newer version changes the start sequence. */
    struct stream_mirror_or_source settings;
    /* The last two fields are only used in operations. */
    uint64_t epoch; /* the origin's epoch that a position above 0 refers to */
    bool is_removed;
};

/* Appends an operation that adds, advances or removes a hold on the stream `origin`. The result is
 * STREAM_E_UNAVAILABLE if the epoch is not current. */
ERR_CHECKED enum err stream_batch_add_hold(struct stream_op_batch *batch, uint64_t origin,
                                           const struct stream_hold *hold);
/* stream_hold_each calls this visitor for every hold on the stream `id`. */
typedef enum err stream_hold_fn(void *context, const struct stream_hold *hold);
ERR_CHECKED enum err stream_hold_each(struct table_txn *txn, uint64_t id, stream_hold_fn *visit,
                                      void *context);

#endif
