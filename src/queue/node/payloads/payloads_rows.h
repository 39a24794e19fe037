/* Determines from the stream rows which payloads are still needed. When the rows cannot tell, a
 * payload counts as needed.
 *
 * This code reads only tables, so the simulator uses it too. */
#ifndef PAYLOADS_PAYLOADS_ROWS_H
#define PAYLOADS_PAYLOADS_ROWS_H

#include "blocks/blocks.h"
#include "stream/stream.h"

struct payloads;

enum payloads_stream_existence {
    PAYLOADS_UNKNOWN, /* the stream is not in the rows yet, or the rows cannot be read */
    PAYLOADS_PRESENT,
    PAYLOADS_GONE
};

struct payloads_needed_seq_iterator {
    struct blocks_needed_seq_iterator liveness;
    struct table_txn *txn;
    enum payloads_stream_existence status;
    struct stream stream;     /* valid only if `status` is PAYLOADS_PRESENT */
    struct payloads *backups; /* NULL if no running backup needs to be considered */
    struct blocks_stream_key key;
};

/* Returns ERR_OK if a restore is filling the group's inactive set of tables (see table_turn), and
 * ERR_NOT_FOUND if not. */
ERR_CHECKED enum err payloads_restore_is_running(struct table_txn *txn);
/* Returns ERR_OK if the group has a stream, either in its state or in a running restore, and
 * ERR_NOT_FOUND if not. */
ERR_CHECKED enum err payloads_rows_any(struct table_txn *txn);
/* Initializes `rows` for the stream `key`. `txn` must belong to the key's group, and is
 * borrowed. */
void payloads_needed_seqs_init(struct payloads_needed_seq_iterator *rows, struct table_txn *txn,
                               const struct blocks_stream_key *key);
/* Also counts the messages that running backups have yet to read as needed. Call it after the
 * snapshot of the transaction was taken. */
void payloads_retain_for_backups(struct payloads_needed_seq_iterator *rows,
                                 struct payloads *payloads);
/* True if message `seq` is still needed. *known is a cache: zero it at first and keep it between
 * calls, so that ascending sequence numbers share one lookup. */
bool payloads_seq_is_needed(struct payloads_needed_seq_iterator *rows,
                            struct blocks_seq_mask *known, uint64_t seq);

#endif
