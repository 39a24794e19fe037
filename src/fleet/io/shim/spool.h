/* The spool is a file that buffers an instance's output lines until the server has stored them
 * elsewhere.
 *
 *   at 0      size u64 | acknowledged u64 | end u64
 *   at 4096   a ring of `size` bytes; offsets never wrap, and map to position offset % size
 *   record    crc u32, seeded with the offset | text length u32 | time u64 | stream u8 | text
 *
 * Invariants:
 *   1. Unacknowledged lines are never overwritten: when the spool is full, new lines are dropped.
 *      The server can therefore read without a lock while the shim writes.
 *   2. Acknowledged data becomes a hole in the file. When all data is acknowledged, the file is
 *      empty.
 *
 * Nothing is synced, so a crash of the machine may lose the last lines. */
#ifndef SHIM_SPOOL_H
#define SHIM_SPOOL_H

#include "shim/shim.h"

/* A handle to a spool file, for the shim that writes it or the server that reads it. */
struct spool {
    int fd; /* the spool file; owned by the caller */
    uint64_t size;
    uint64_t acknowledged;
    uint64_t end;
    /* Fields that only the writer (the shim) uses: */
    uint64_t dropped;
    uint64_t unreported;  /* number of dropped lines that no notice in the spool has reported yet */
    uint64_t last_ns;     /* the latest result of spool_next_timestamp */
    uint64_t added_ns[2]; /* time of the last line of each stream */
    struct buf batch;
    uint64_t batch_lines;
    uint64_t batch_reported;
};

/* Initializes a spool for the empty file `fd`. `size` is the approximate capacity in bytes. */
void spool_init(struct spool *spool, int fd, uint64_t size);
/* Initializes a spool from the header of the file `fd`. While a shim is writing, only `size` is
 * reliable. Returns false if the file is empty. */
bool spool_load(struct spool *spool, int fd);
/* Returns the Unix time in ns for a line that arrives now. */
uint64_t spool_next_timestamp(struct spool *spool);
/* Appends a line to the spool, with a time from spool_next_timestamp. Lines are buffered in memory,
 * and written no later than the next spool_flush. */
void spool_add_line(struct spool *spool, enum shim_output_stream stream, struct bytes text,
                    uint64_t unix_ns);
void spool_flush(struct spool *spool);
void spool_acknowledge(struct spool *spool, uint64_t offset);
/* Calls `visit` for each line from offset `from` up to `spool->end`, like shim_read_output. A
 * corrupt record is skipped together with everything after it. */
uint64_t spool_read(const struct spool *spool, uint64_t from, shim_line_fn *visit, void *context);

#endif
