/* Defines the layout of a batch ID (ADR 0082).
 *
 *   id = hash 9 | mark 3 | arrival stamp u32
 *
 * Two batches are copies of each other if their hashes are equal. A batch without a mark has more
 * bytes of the hash instead; such batches were stored below feature level 3, or by a sender for
 * which neither the order nor equal entries matter. */
#ifndef LINES_BATCH_ID_H
#define LINES_BATCH_ID_H

#include "lines/batch.h"

enum {
    BATCH_HASH_BYTES = 9,
    BATCH_STAMP_AT = 12,
    BATCH_STAMP_SHIFT = 16, /* a stamp counts units of 2^16 ns, and wraps after 78 hours */
    BATCH_MARK_STAMPED = 0x5ac3f0,
    BATCH_MARK_DEDUP = 0x5ac3f1 /* stamped, and equal entries count once */
};

static inline uint32_t batch_id_dedup_marker(const struct batch_id *id)
{
    return get_u32(id->bytes + BATCH_HASH_BYTES - 1) >> 8;
}

static inline void batch_id_set_dedup_and_stamp(struct batch_id *id, bool merges, uint32_t stamp)
{
    const uint32_t mark = merges ? BATCH_MARK_DEDUP : BATCH_MARK_STAMPED;
    put_u32(id->bytes + BATCH_HASH_BYTES - 1, mark << 8 | id->bytes[BATCH_HASH_BYTES - 1]);
    put_u32(id->bytes + BATCH_STAMP_AT, stamp);
}

/* True if an entry of this batch counts once together with the equal entries of other such
 * batches. */
static inline bool batch_id_dedups_entries(const struct batch_id *id)
{
    return batch_id_dedup_marker(id) == BATCH_MARK_DEDUP;
}

/* Returns a key that sorts the batches that have a line at `time` by their arrival. The key is
 * relative to `time`, so it wraps only for lines that arrive 39 hours late. */
static inline int32_t batch_id_arrival_order(const struct batch_id *id, int64_t time)
{
    if (batch_id_dedup_marker(id) != BATCH_MARK_STAMPED && !batch_id_dedups_entries(id)) {
        return INT32_MIN;
    }
    return (int32_t)(get_u32(id->bytes + BATCH_STAMP_AT) -
                     (uint32_t)((uint64_t)time >> BATCH_STAMP_SHIFT));
}

#endif
