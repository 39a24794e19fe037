/* Makes the coordinator's decisions: which copies of the files to read, and which series are
 * shared. These functions only compute. */
#ifndef SERIES_QUERY_SERIES_QUERY_PLAN_H
#define SERIES_QUERY_SERIES_QUERY_PLAN_H

#include "series_query/series_query.h"

static inline size_t bitmap_bytes(size_t bits)
{
    return (bits + 7) / 8;
}

static inline bool bitmap_has(const uint8_t *bitmap, size_t bit)
{
    return (bitmap[bit / 8] >> bit % 8 & 1) != 0;
}

static inline void bitmap_set(uint8_t *bitmap, size_t bit)
{
    bitmap[bit / 8] |= (uint8_t)(1U << bit % 8);
}

/* What the coordinator knows about a member. It is zeroed for an unreachable member. */
struct series_member_plan {
    struct metric_files files;
    uint8_t *chosen; /* a bit for each file */
    size_t chosen_count;
    struct buf hashes; /* u64 each, ascending */
    uint8_t *shared;   /* a bit for each hash */
    size_t shared_count;
};

/* A copy of a file that a member has failed to read. */
struct series_failed_copy {
    size_t member;
    struct metric_file file;
};

/* Sets `chosen` and `chosen_count` of each member. A file is read where it originated, if that
 * member is whole and has not failed to read it. Otherwise every copy is read, because no copy is
 * known to be the longest. Returns a failed copy that no chosen copy replaces, or NULL. */
const struct series_failed_copy *series_plan_choose_files(struct series_member_plan *members,
                                                          size_t member_count,
                                                          const struct series_failed_copy *failed,
                                                          size_t failed_count);
/* Sets `shared` and `shared_count` of each member. */
void series_plan_find_shared(struct series_member_plan *members, size_t member_count);
/* Frees the member's memory and zeroes it. */
void series_member_plan_done(struct series_member_plan *member);

#endif
