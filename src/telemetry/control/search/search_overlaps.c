/* Finds the time ranges in which a metric query may have counted an entry twice (ADR 0082). See
 * search_results.h.
 *
 * Equal entries have the same stream and timestamp, so they can only lie where the extents of two
 * batches of one stream overlap. The extents are sorted and compared whenever their number has
 * doubled. As in search_dedup.c, those that no later file can overlap are then dropped. */
#include "search/search_results.h"

#include <stdlib.h>

enum {
    EXTENTS_FIRST = 256,
    EXTENTS_MAX = 512 * 1024,
    OVERLAPS_MAX = 128 * 1024
};

uint64_t entry_fingerprint(struct hash_seed seed, struct bytes labels, const struct log_entry *line)
{
    seed.k0 ^= (uint64_t)line->time;
    seed.k1 ^= hash_bytes(seed, labels);
    seed.k1 ^= line->metadata.len > 0 ? hash_bytes(seed, line->metadata) : 0;
    return hash_bytes(seed, line->text);
}

/* ---- lists of ranges ------------------------------------------------------------------------- */

static struct search_time_range range_at(struct bytes ranges, size_t index)
{
    struct search_time_range range;
    memcpy(&range, ranges.data + index * sizeof(range), sizeof(range));
    return range;
}

/* Returns the index of the first range that ends at or after `time`. */
static size_t ranges_lower_bound(struct bytes ranges, int64_t time)
{
    size_t low = 0;
    size_t high = ranges.len / sizeof(struct search_time_range);
    while (low < high) {
        const size_t middle = low + (high - low) / 2;
        if (range_at(ranges, middle).to < time) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct bytes overlaps_in_time_range(struct bytes ranges, struct search_time_range times)
{
    const size_t first = ranges_lower_bound(ranges, times.from);
    size_t end = first;
    while (end < ranges.len / sizeof(times) && range_at(ranges, end).from <= times.to) {
        end++;
    }
    return bytes_of(bytes_from(ranges, first * sizeof(times)).data, (end - first) * sizeof(times));
}

static int ranges_compare(const void *left, const void *right)
{
    const struct search_time_range *a = left;
    const struct search_time_range *b = right;
    return (a->from > b->from) - (a->from < b->from);
}

static void coalesce_ranges(struct time_overlap_finder *self)
{
    qsort(self->ranges, self->range_count, sizeof(*self->ranges), ranges_compare);
    size_t kept = 0;
    for (size_t i = 0; i < self->range_count; i++) {
        const struct search_time_range next = self->ranges[i];
        if (kept == 0 || next.from > self->ranges[kept - 1].to) {
            self->ranges[kept++] = next;
        } else if (next.to > self->ranges[kept - 1].to) {
            self->ranges[kept - 1].to = next.to;
        }
    }
    self->range_count = kept;
    self->ranges = mem_resize(self->ranges, (kept + 1) * sizeof(*self->ranges));
}

/* ---- comparing extents ----------------------------------------------------------------------- */

static int compare_batch_time_ranges(const void *left, const void *right)
{
    const struct batch_time_range *a = left;
    const struct batch_time_range *b = right;
    return a->stream != b->stream ? (a->stream > b->stream) - (a->stream < b->stream)
                                  : ranges_compare(&a->times, &b->times);
}

/* Records the overlaps among the extents, and keeps the extents that start by `horizon`. */
static void record_batch_time_overlaps(struct time_overlap_finder *self, int64_t horizon)
{
    if (self->extent_count == 0) {
        return;
    }
    qsort(self->extents, self->extent_count, sizeof(*self->extents), compare_batch_time_ranges);
    self->ranges =
        mem_resize(self->ranges, (self->range_count + self->extent_count) * sizeof(*self->ranges));
    struct batch_time_range longest = {0}; /* the extent of the current stream that ends last */
    size_t kept = 0;
    for (size_t i = 0; i < self->extent_count; i++) {
        const struct batch_time_range next = self->extents[i];
        const bool continues = i > 0 && next.stream == longest.stream;
        if (continues && next.times.from <= longest.times.to) {
            self->ranges[self->range_count++] = time_range_intersect(next.times, longest.times);
        }
        longest = continues && next.times.to <= longest.times.to ? longest : next;
        if (next.times.from <= horizon) {
            self->extents[kept++] = next;
        }
    }
    self->extent_count = kept;
    coalesce_ranges(self);
    self->is_full |= kept > (size_t)EXTENTS_MAX / 4 * 3 || self->range_count > OVERLAPS_MAX;
}

void overlaps_add_batch_time_range(struct time_overlap_finder *self, struct batch_time_range extent,
                                   int64_t horizon)
{
    if (!self->is_full && self->extent_count == self->extent_cap) {
        record_batch_time_overlaps(self, horizon);
        self->extent_cap =
            min_u64(2 * self->extent_count + self->range_count + EXTENTS_FIRST, EXTENTS_MAX);
        self->extents = mem_resize(self->extents, self->extent_cap * sizeof(*self->extents));
    }
    if (!self->is_full) {
        self->extents[self->extent_count++] = extent;
    }
}

void overlaps_finish(struct time_overlap_finder *self)
{
    record_batch_time_overlaps(self, INT64_MIN);
    mem_free(self->extents);
    self->extents = NULL;
    self->extent_cap = 0;
}

size_t overlaps_memory(const struct time_overlap_finder *self)
{
    return self->extent_cap * sizeof(*self->extents) + self->range_count * sizeof(*self->ranges);
}

void overlaps_done(struct time_overlap_finder *self)
{
    mem_free(self->extents);
    mem_free(self->ranges);
}
