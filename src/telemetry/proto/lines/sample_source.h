/* Marks a sample with its source: the process that has counted it (ADR 0141).
 *
 * Several processes may write one series, and a sample may be an increment instead of a total.
 * Metric timestamps are whole milliseconds, so the remaining digits of a sample's time are free to
 * say this:
 *
 *   stored time = time - source      0 <= source < 1,000,000 ns; 0 for an ordinary sample
 *
 * The source is a hash within the range of its kind. Samples of different sources therefore never
 * replace each other, a resent sample still counts once, and a sample stays in every time range
 * whose bounds are whole milliseconds. The module source_merge turns such samples back into one
 * ordinary series. */
#ifndef LINES_SAMPLE_SOURCE_H
#define LINES_SAMPLE_SOURCE_H

#include "bytes/bytes.h"

/* A sample with this NaN says that its source starts to count from 0 in the next millisecond. */
#define SAMPLE_START_BITS UINT64_C(0x7ff0000000000004)

enum {
    SAMPLE_SOURCES = 1000000
};

/* Each value is the first source of its kind. The values are part of the stored format. */
enum sample_source_kind {
    SOURCE_NONE = 0,
    SOURCE_COUNTER = 1,            /* a total that only grows */
    SOURCE_LEVEL = 550000,         /* a total that may fall */
    SOURCE_COUNTER_DELTA = 850000, /* an increment of a counter */
    SOURCE_LEVEL_DELTA = 950000
};

static inline uint32_t sample_source_from_hash(enum sample_source_kind kind, uint32_t hash)
{
    const uint32_t end = kind == SOURCE_NONE            ? (uint32_t)SOURCE_COUNTER
                         : kind == SOURCE_COUNTER       ? (uint32_t)SOURCE_LEVEL
                         : kind == SOURCE_LEVEL         ? (uint32_t)SOURCE_COUNTER_DELTA
                         : kind == SOURCE_COUNTER_DELTA ? (uint32_t)SOURCE_LEVEL_DELTA
                                                        : (uint32_t)SAMPLE_SOURCES;
    return (uint32_t)kind + hash % (end - (uint32_t)kind);
}

/* `stored_time` is not negative. */
static inline uint32_t sample_source_of_time(int64_t stored_time)
{
    const uint32_t rest = (uint32_t)((uint64_t)stored_time % SAMPLE_SOURCES);
    return rest == 0 ? 0 : SAMPLE_SOURCES - rest;
}

static inline bool sample_source_is_delta(uint32_t source)
{
    return source >= (uint32_t)SOURCE_COUNTER_DELTA;
}

/* True if the source's values may fall without a reset. */
static inline bool sample_source_is_level(uint32_t source)
{
    return source >= (uint32_t)(sample_source_is_delta(source) ? SOURCE_LEVEL_DELTA : SOURCE_LEVEL);
}

#endif
