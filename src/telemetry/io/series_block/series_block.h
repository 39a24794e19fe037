/* Writes and verifies blocks. A block is a file of metric series, sorted by their labels, with an
 * index from labels to series. series_reader.h reads the series.
 *
 * All calls block, so they belong on worker threads. docs/internals/disk-format.md describes the
 * file format.
 *
 * Invariants:
 *   1. Every sample keeps its bits. A series has each timestamp once (series_merge.h has the rule).
 *   2. Every byte is verified before it is used.
 *   3. Memory use does not grow with the number of series or samples in a block. */
#ifndef SERIES_BLOCK_SERIES_BLOCK_H
#define SERIES_BLOCK_SERIES_BLOCK_H

#include "disk/disk.h"
#include "lines/series_cursor.h"
#include "progress/progress.h"

enum {
    SERIES_BLOCK_SOURCES_BYTES_MAX = 4 * 1024 * 1024
};

/* Statistics about a block, stored in its header. */
struct series_block_summary {
    uint64_t segment_bytes; /* size of the segment that the block was built from */
    int64_t oldest;         /* earliest timestamp; 0 if there are no samples */
    int64_t newest;
    uint64_t samples;
    uint64_t series;
    uint64_t damaged_bytes; /* corrupt bytes of the segment that were skipped */
};

/* Describes a block to be written. */
struct series_block_target {
    struct disk_file *file; /* an empty file; the caller syncs it */
    /* Says what the block was made from, in an encoding of the caller's choice. May be empty. */
    struct bytes sources;
    uint64_t segment_bytes;    /* copied to the summary */
    uint64_t damaged_bytes;    /* copied to the summary */
    struct progress *progress; /* may be NULL, here and in the functions below */
};

/* Writes all series of `from` that have samples. To merge files, pass the cursor of a series_reader
 * without matchers. Returns the cursor's error, ERR_CANCELED, ERR_NO_SPACE or ERR_IO on failure. */
ERR_CHECKED enum err series_block_write(struct series_cursor *from,
                                        const struct series_block_target *to,
                                        struct series_block_summary *ret_summary,
                                        struct err_note *note);
/* Writes the samples in the first `to->segment_bytes` bytes of `segment` (segment.h) as a block.
 * Corrupt data is skipped and added to the summary's `damaged_bytes`. A last record that extends
 * beyond that size does not count as corrupt. Returns the same errors as series_block_write. */
ERR_CHECKED enum err series_block_seal(struct disk_file *segment,
                                       const struct series_block_target *to,
                                       struct series_block_summary *ret_summary,
                                       struct err_note *note);
/* Reads a block's summary with one small read. Returns ERR_CORRUPT, ERR_MISMATCH (a newer format
 * version) or ERR_IO on failure. */
ERR_CHECKED enum err series_block_read_summary(struct disk_file *block,
                                               struct series_block_summary *ret_summary,
                                               struct err_note *note);
/* Replaces the contents of `to` with the block's `sources`. Returns the same errors as
 * series_block_read_summary; sources that exceed the buffer's limit count as corrupt. */
ERR_CHECKED enum err series_block_read_sources(struct disk_file *block, struct buf *to,
                                               struct err_note *note);
/* Reads and verifies the whole block. Returns the same errors as series_block_read_summary, or
 * ERR_CANCELED. */
ERR_CHECKED enum err series_block_verify(struct disk_file *block, struct progress *progress,
                                         struct err_note *note);

#endif
