/* Stores the payloads of stream messages in append-only block files
 * (docs/internals/disk-format.md).
 *
 * All I/O goes through the disk module, so that the simulator can run this code. Any call may
 * block, and any thread may make it. Calls for the same stream are serialized, but no call waits
 * for another call's sync. Only the stream's table rows determine which messages should exist; this
 * module reports which messages it has.
 *
 * Invariants:
 *   1. A record's checksum covers its group, stream, `born` and sequence number, so a read returns
 *      what was appended under that identity. Repeated appends under one identity must have the
 *      same bytes. The checksum also covers the file number, which publishers do not know, so a
 *      message body cannot contain a forged record.
 *   2. Data appended before blocks_sync began survives a crash once that call has succeeded. Any
 *      part of later data may survive. Files from an earlier process start are never appended to.
 *   3. Startup reads only file names. A stream's files are examined when the stream is first read.
 *   4. A call has at most two files open, and leaves none open. The indexes of unsealed files are
 *      kept in memory, at 24 bytes per 64 messages.
 *   5. A file is deleted only when every message in it that the rows still need is synced in
 *      another file. */
#ifndef BLOCKS_BLOCKS_H
#define BLOCKS_BLOCKS_H

#include "disk/disk.h"

struct block_store;

enum {
    BLOCKS_MESSAGE_MAX = 8 * 1024 * 1024,
    BLOCKS_FILE_BYTES = 16 * 1024 * 1024, /* size at which a file is full */
    BLOCKS_SPAN = 64
};

struct blocks_stream_key {
    uint32_t group;
    uint64_t stream;
    uint64_t born; /* distinguishes the stream from its earlier incarnation before a restore */
};

static inline bool blocks_key_eq(const struct blocks_stream_key *a,
                                 const struct blocks_stream_key *b)
{
    return a->group == b->group && a->stream == b->stream && a->born == b->born;
}

uint64_t blocks_key_hash(const struct blocks_stream_key *key);

struct blocks_message {
    uint64_t seq; /* sequence number, greater than 0 */
    struct bytes bytes;
};

/* A set of sequence numbers within a window of BLOCKS_SPAN: bit i of `mask` represents first +
 * i. */
struct blocks_seq_mask {
    uint64_t first;
    uint64_t mask;
};

/* Returns the span's mask shifted to the window that starts at `first`. Sequence numbers outside
 * that window are dropped. */
uint64_t blocks_seq_mask_rebase(struct blocks_seq_mask span, uint64_t first);

/* Opens the block store in `disk`, which must be a dedicated directory and is borrowed.
 * `file_bytes` is the size of a full file, at most BLOCKS_FILE_BYTES. `skip_count` is a random
 * count of file numbers to skip. May return ERR_IO. */
ERR_CHECKED enum err blocks_open(struct disk *disk, uint32_t file_bytes, uint32_t skip_count,
                                 struct block_store **ret_blocks, struct err_note *note);
/* Frees the block store without writing anything. No other call may be in progress. Accepts
 * NULL. */
void blocks_close(struct block_store *blocks);

/* ---- writing --------------------------------------------------------------------------------- */

/* Each age class is written to separate files, so that a file's messages have a similar age and are
 * removed together. */
enum blocks_age_class {
    BLOCKS_NEW, /* newly published messages */
    BLOCKS_OLD, /* messages that were fetched from a replica, repaired or compacted */
    BLOCKS_AGES
};

/* Appends messages to a stream's files, preferably in ascending sequence order. After ERR_NO_SPACE,
 * ERR_FULL (out of file descriptors) or ERR_IO, some messages may have been written; it is safe to
 * append all of them again. */
ERR_CHECKED enum err blocks_append(struct block_store *blocks, const struct blocks_stream_key *key,
                                   enum blocks_age_class age, const struct blocks_message *messages,
                                   size_t count, struct err_note *note);
/* Syncs the files of `group` to disk, or all files if `group` is 0. ERR_FULL (out of file
 * descriptors) means: retry later. ERR_POISONED means that this or an earlier sync failed, and the
 * contents of the disk are unknown. */
ERR_CHECKED enum err blocks_sync(struct block_store *blocks, uint32_t group, struct err_note *note);

/* ---- reading --------------------------------------------------------------------------------- */

struct blocks_read_request {
    const uint64_t *seqs; /* sequence numbers to read; ascending order is fastest */
    size_t count;
    /* Called for each requested message in order. `message` is NULL if the message is missing or
     * corrupt, and is valid only during the call. The callback must not call into this module. It
     * returns false to stop reading. */
    bool (*on_message)(struct blocks_read_request *reader, size_t at, const struct bytes *message);
};

/* Reads the requested messages and passes them to reader->on_message. The errors, ERR_FULL (out of
 * file descriptors) and ERR_DENIED, do not mean that a message is missing. */
ERR_CHECKED enum err blocks_read(struct block_store *blocks, const struct blocks_stream_key *key,
                                 struct blocks_read_request *reader);
/* Clears the bits of all messages that are stored here according to the indexes, so that only the
 * missing messages remain in `spans`. The spans must be in ascending order. Returns the same errors
 * as blocks_read. */
ERR_CHECKED enum err blocks_find_missing_seqs(struct block_store *blocks,
                                              const struct blocks_stream_key *key,
                                              struct blocks_seq_mask *spans, size_t count);

/* The scrubber's position in one stream's files. Zero it to start from the beginning. */
struct blocks_scrub_cursor {
    uint64_t file;
    uint32_t run;
    bool is_finished;
    uint64_t bytes; /* total bytes read so far */
};

/* Verifies about `bytes` more bytes of a stream's files. Corrupt messages are treated as missing
 * from then on. Returns the same errors as blocks_read. */
ERR_CHECKED enum err blocks_scrub(struct block_store *blocks, const struct blocks_stream_key *key,
                                  struct blocks_scrub_cursor *scrub, size_t bytes);

/* ---- reclaiming space (one thread at a time) ------------------------------------------------- */

struct blocks_needed_seq_iterator {
    /* Returns a span that starts at the first sequence number at or after `from` that is, or may
     * be, still needed. Returns false if there is none. A message once reported as not needed must
     * never be needed again. */
    bool (*next)(struct blocks_needed_seq_iterator *liveness, uint64_t from,
                 struct blocks_seq_mask *ret_span);
    /* Input: the replica lacks no message, so corrupt files need not be kept for manual
     * recovery. */
    bool is_complete;
    bool busy;  /* output: a file was deleted and nothing else was done; call again */
    bool again; /* output: another call may reclaim more space even if nothing changes */
};

/* Reclaims space in a stream's files. Deletes one file that holds no needed message. If there is no
 * such file, examines the next few files in rotation. A file is compacted (its needed messages are
 * moved) if it is sparse and no longer changing, or corrupt, or one of many small files. Returns
 * the errors of blocks_append, blocks_read and blocks_sync; an error loses no data. */
ERR_CHECKED enum err blocks_compact(struct block_store *blocks, const struct blocks_stream_key *key,
                                    struct blocks_needed_seq_iterator *liveness,
                                    struct err_note *note);
/* Removes all of a stream's messages above sequence number `last`. The removal is durable after the
 * next blocks_sync. Used when the Raft log has lost its last entries. Returns the same errors as
 * blocks_compact. */
ERR_CHECKED enum err blocks_truncate(struct block_store *blocks,
                                     const struct blocks_stream_key *key, uint64_t last,
                                     struct err_note *note);
/* These two functions discard all messages of a stream, or of a group (0 means every group).
 * blocks_delete_discarded deletes the files later. They never block, and any thread may call
 * them. */
void blocks_discard_stream(struct block_store *blocks, const struct blocks_stream_key *key);
void blocks_discard_group(struct block_store *blocks, uint32_t group);
/* Deletes one file discarded by blocks_discard_stream or blocks_discard_group. Returns false if no
 * such file can be deleted at the moment. */
bool blocks_delete_discarded(struct block_store *blocks);
/* True if discarded files remain, also while a reader still uses them. Never blocks. */
bool blocks_has_discarded(struct block_store *blocks);

/* ---- standalone records, for backups --------------------------------------------------------- */

enum {
    BLOCKS_RECORD_HEAD = 16
};

/* Appends a message to `to` as a checksummed record. Returns ERR_FULL if the buffer is full. */
ERR_CHECKED enum err blocks_record_encode(const struct blocks_stream_key *key,
                                          const struct blocks_message *message, struct buf *to);
/* Returns the total size, including the header, of the record that starts with `head`. Does not
 * validate the header. */
uint64_t blocks_record_bytes(const uint8_t head[BLOCKS_RECORD_HEAD]);
/* Decodes a record. Returns false unless `record` is exactly one valid record. The message points
 * into `record`. */
bool blocks_record_decode(const struct blocks_stream_key *key, struct bytes record,
                          struct blocks_message *ret_message);

/* ---- inspection (never blocks) --------------------------------------------------------------- */

/* Returns the keys of all streams in the block store, in no particular order. The caller frees the
 * array with mem_free. */
struct blocks_stream_key *blocks_list_streams(struct block_store *blocks, size_t *ret_count);

struct blocks_stats {
    uint64_t files;
    uint64_t bytes;   /* total size of the files examined so far */
    uint64_t written; /* bytes written; this and the next two fields count since blocks_open */
    uint64_t syncs;
    uint64_t damages; /* number of places where previously valid records were found corrupt */
    /* increases with `damages`, and when a file is found torn or missing */
    uint64_t suspicions;
    uint64_t damaged_files; /* current number of corrupt or torn files */
};

struct blocks_stats blocks_stats(struct block_store *blocks);

#endif
