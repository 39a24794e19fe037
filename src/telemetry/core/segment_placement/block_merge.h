/* Chooses the blocks of the metric store to merge next (ADR 0137). This module is pure.
 *
 * Time is divided into windows, and a block belongs to the window of its newest sample. Blocks that
 * are neighbours in time within one window are merged if together they are several times as large
 * as the largest of them. A sample is therefore rewritten only a logarithmic number of times. A
 * window that has ended and receives no more data is merged further, into a few blocks. */
#ifndef SEGMENT_PLACEMENT_BLOCK_MERGE_H
#define SEGMENT_PLACEMENT_BLOCK_MERGE_H

#include "segment_placement/segment_placement.h"

enum {
    BLOCK_MERGE_SOURCES_MAX = 32
};

struct merge_candidate {
    struct log_file_id key;
    int64_t newest; /* timestamp of the newest sample, in ns; not negative */
    uint64_t bytes;
    bool is_recent; /* the block has just been added, so more may follow */
};

struct merge_policy {
    int64_t now; /* in ns, like `window` */
    int64_t window;
    uint64_t bytes_max; /* for all sources of one merge together */
};

/* Consecutive elements of an array of candidates. */
struct merge_run {
    size_t first;
    size_t count; /* 0 if nothing should be merged */
    uint64_t bytes;
};

/* Sorts `candidates` by time, and returns the merge that writes the fewest bytes for each file that
 * it saves. */
struct merge_run block_merge_choose(struct merge_candidate *candidates, size_t count,
                                    const struct merge_policy *policy);

#endif
