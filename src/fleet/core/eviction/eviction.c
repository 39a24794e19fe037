/* Compares an instance's growth with the free space of its node's disk. See eviction.h. */
#include "eviction/eviction.h"

enum {
    INODES_RESERVED_MAX = 16384,
    INODES_RESERVED_PART = 32,
    /* thresholds of free space, in eighths of the reserve */
    COUNTED_EIGHTHS = 14,
    STOPPED_EIGHTHS = 12,
    LAST_EIGHTHS = 9,
    CULPRIT_PART = 4 /* an instance that accounts for less of the shortage is never stopped */
};

static uint64_t free_space_above_threshold(struct eviction_free_disk_space space, uint64_t eighths)
{
    const uint64_t threshold = space.reserve / 8 * eighths;
    return space.free > threshold ? space.free - threshold : 0;
}

uint64_t eviction_inode_reserve(uint64_t inodes)
{
    const uint64_t part = inodes / INODES_RESERVED_PART;
    return part < INODES_RESERVED_MAX ? part : INODES_RESERVED_MAX;
}

uint64_t eviction_headroom(struct eviction_free_disk_space space)
{
    return free_space_above_threshold(space, COUNTED_EIGHTHS);
}

bool eviction_is_due(struct eviction_usage_baseline *history, struct eviction_free_disk_space space,
                     struct eviction_instance_disk_usage usage)
{
    const uint64_t total = usage.temporary + usage.volumes;
    const uint64_t left = free_space_above_threshold(space, LAST_EIGHTHS);
    const bool is_first = !history->is_measured;
    history->is_measured = true;
    if (is_first) {
        history->baseline = usage.volumes;
    }
    if (eviction_headroom(space) > 0 || total < history->baseline) {
        history->baseline = total;
    }
    if (space.reserve == 0 || free_space_above_threshold(space, STOPPED_EIGHTHS) > 0) {
        return false;
    }
    const uint64_t shortage = (space.reserve / 8 * COUNTED_EIGHTHS) - space.free;
    const uint64_t harmless = shortage / CULPRIT_PART;
    const uint64_t growth = total - history->baseline;
    return (growth > harmless && growth > left / 2) ||
           (is_first && left == 0 && usage.volumes > harmless);
}
