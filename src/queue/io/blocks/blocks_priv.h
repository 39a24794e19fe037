/* Declares the internals shared by the files of the blocks module.
 *
 *   blocks.c         the file set of each stream, and file names
 *   blocks_format.c  encoding of records, file headers and indexes
 *   blocks_write.c   appending, syncing and sealing
 *   blocks_read.c    loading indexes, reading and scrubbing
 *   blocks_compact.c reclaiming space
 *
 * States of a file:
 *   OPEN --full, or corrupt--> CLOSED --synced, index written--> SEALED
 *   UNEXAMINED (from an earlier start) --valid header--> SEALED, or --full scan--> CLOSED
 *
 * Lock order: a thread that holds the lock of a stream's files may take the lock of `struct
 * block_store`, never the reverse. */
#ifndef BLOCKS_BLOCKS_PRIV_H
#define BLOCKS_BLOCKS_PRIV_H

#include "blocks/blocks.h"
#include "list/list.h"
#include "map/map.h"

#include <pthread.h>
#include <stdatomic.h>

enum {
    BLOCK_HEAD_BYTES = 40,
    BLOCK_RUN_BYTES = 64 * 1024,
    BLOCK_BYTES_MAX = 64 * 1024 * 1024 /* maximum file size, including the index */
};

/* An index entry: a run of adjacent records with ascending sequence numbers. The struct has the
 * same layout on disk. */
struct block_index_entry {
    struct blocks_seq_mask span;
    uint32_t offset;
    uint32_t bytes;
};

_Static_assert(sizeof(struct block_index_entry) == 24, "its size on the disk");

/* A file's index: its runs of records, sorted by span.first. */
struct block_index {
    struct block_index_entry *at;
    uint32_t count;
    uint32_t size;
    uint32_t newest; /* position in `at` of the run that was extended most recently */
};

struct block_header {
    uint64_t first;
    uint64_t last; /* highest sequence number; 0 if the file has no messages */
    uint32_t index_at;
    uint32_t run_count;
    uint32_t index_crc;
};

enum block_state {
    BLOCK_UNEXAMINED,
    BLOCK_OPEN,
    BLOCK_CLOSED,
    BLOCK_SEALED
};

/* One block file. The lock of its stream's file set guards it. */
struct block {
    struct list link; /* in owner->files, which is sorted by ascending file number */
    uint64_t number;
    uint32_t seed; /* initial value of all checksums in the file */
    enum block_state state;
    bool damaged; /* a corrupt file is never sealed, and its index stays in memory */
    struct block_header head;
    struct block_index index; /* for a sealed file, loaded only while in use */
    uint32_t bytes;
    uint32_t synced;
    /* 1 + the bytes still needed at the last compaction check; 0 if never checked */
    uint32_t last_live_bytes;
};

/* The block files of one stream. */
struct stream_files {
    struct map_node by_key;
    struct list trashed;
    struct block_store *blocks;
    struct blocks_stream_key key;
    uint32_t users;       /* reference count, guarded by blocks->lock */
    pthread_mutex_t lock; /* guards all fields below */
    struct list files;
    struct block *open[BLOCKS_AGES];
    uint64_t last_checked;  /* number of the file last checked for compaction */
    bool saw_changing_file; /* this compaction pass saw a sparse file that was still changing */
    /* Held while a file is no longer in `files` but may still be on disk. Taken after `lock`. */
    pthread_mutex_t removal_lock;
};

/* The block store of one node. Any thread may use it. */
struct block_store {
    struct disk *disk;
    uint32_t file_bytes;
    pthread_mutex_t lock; /* guards `streams` and `trash` */
    struct map streams;
    struct list trash;
    _Atomic uint64_t numbers;       /* highest file number assigned */
    _Atomic uint64_t created_files; /* incremented when a file is created */
    _Atomic uint64_t synced_files;  /* value of `created_files` before the last directory sync */
    atomic_bool poisoned;
    _Atomic uint64_t files;
    _Atomic uint64_t bytes;
    _Atomic uint64_t written;
    _Atomic uint64_t syncs;
    _Atomic uint64_t damages;
    _Atomic uint64_t suspicions;
    _Atomic uint64_t damaged_files;
};

#define BLOCK_OF(at) CONTAINER_OF(at, struct block, link)

/* blocks.c */
/* Returns the stream's set of files, locked until stream_files_release. If the set does not
 * exist, creates it if `make` is set, and otherwise returns NULL. */
struct stream_files *stream_files_acquire(struct block_store *blocks,
                                          const struct blocks_stream_key *key, bool make);
void stream_files_release(struct stream_files *owner);
void stream_files_lock(struct stream_files *owner);
void stream_files_unlock(struct stream_files *owner);
/* Returns the file with the lowest number greater than `number`, or NULL if there is none. */
struct block *stream_files_next_block(struct stream_files *owner, uint64_t number);
struct block *block_new(struct stream_files *owner, uint64_t number);
ERR_CHECKED enum err block_open_file(const struct stream_files *owner, const struct block *block,
                                     bool create, struct disk_file **ret_file,
                                     struct err_note *note);
void block_set_size(struct stream_files *owner, struct block *block, uint32_t bytes);
/* Closes the file for appending. */
void block_close_for_appends(struct stream_files *owner, struct block *block);
void block_mark_corrupt(struct stream_files *owner, struct block *block);
/* Deletes the file. If that fails, the file is found again at the next startup. */
void block_delete_file_and_free(struct stream_files *owner, struct block *block);
/* Does the same with disk_remove_gradually, and unlocks the file set meanwhile. */
void block_delete_file_gradually(struct stream_files *owner, struct block *block);

/* blocks_format.c */
uint32_t block_checksum_seed(const struct blocks_stream_key *key, uint64_t number);
void block_record_write(struct writer *w, uint32_t seed, const struct blocks_message *message);
/* Finds the next valid record at or after offset *at, and advances *at past it. Returns false if
 * there is none. */
bool block_find_next_valid_record(struct bytes from, uint32_t seed, size_t *at,
                                  struct blocks_message *ret);
void block_header_encode(uint8_t to[BLOCK_HEAD_BYTES], uint32_t seed,
                         const struct block_header *head);
bool block_header_decode(const uint8_t from[BLOCK_HEAD_BYTES], uint32_t seed,
                         struct block_header *ret);
/* Adds a message, whose record is at `offset`, to the file's index. */
void block_index_add(struct block *block, const struct blocks_message *message, uint32_t offset);
struct bytes block_index_as_bytes(const struct block_index *index);
/* Returns the mask of the indexed messages among the BLOCKS_SPAN sequence numbers starting at
 * `first`. */
uint64_t block_index_present_seq_mask(const struct block_index *index, uint64_t first);
/* Returns the run of records that contains message `seq`, or NULL if the index does not have it. */
struct block_index_entry *block_index_find(const struct block_index *index, uint64_t seq);
void block_index_done(struct block_index *index);

/* blocks_write.c */
/* Syncs one stream's files, with the same errors as blocks_sync. The caller holds the file set's
 * lock, which is released while waiting for the disk. */
ERR_CHECKED enum err stream_files_sync(struct stream_files *owner, struct err_note *note);
ERR_CHECKED enum err blocks_sync_directory(struct block_store *blocks, struct err_note *note);

/* blocks_read.c; these functions return the same errors as blocks_read */
/* Examines the stream's files from earlier starts, so that no file remains in state
 * BLOCK_UNEXAMINED. */
ERR_CHECKED enum err stream_files_load_headers(struct stream_files *owner);
/* Loads the file's index into memory, where it stays until block_unload_index. */
ERR_CHECKED enum err block_load_index(struct stream_files *owner, struct block *block);
void block_unload_index(struct block *block);
/* Works like blocks_find_missing_seqs, but considers only files with a number greater than
 * `above`. */
ERR_CHECKED enum err stream_files_find_missing_seqs(struct stream_files *owner, uint64_t above,
                                                    struct blocks_seq_mask *spans, size_t count);

#endif
