/* Compares an instance's growth with the free space of its node's disk. See eviction.h. */
#include "eviction/eviction.h"

enum {
    /* thresholds of free space, in eighths of the reserve */
    COUNTED_EIGHTHS = 14,
    STOPPED_EIGHTHS = 12,
    LAST_EIGHTHS = 9,
    HARMLESS_PART = 32 /* growth up to this fraction of the reserve is always allowed */
};

static uint64_t free_above(struct eviction_space space, uint64_t eighths)
{
    const uint64_t threshold = space.reserve / 8 * eighths;
    return space.free > threshold ? space.free - threshold : 0;
}

uint64_t eviction_headroom(struct eviction_space space)
{
    return free_above(space, COUNTED_EIGHTHS);
}

bool eviction_is_due(struct eviction_history *history, struct eviction_space space,
                     struct eviction_usage usage)
{
    const uint64_t total = usage.temporary + usage.volumes;
    const uint64_t harmless = space.reserve / HARMLESS_PART;
    const uint64_t left = free_above(space, LAST_EIGHTHS);
    const bool is_first = !history->is_measured;
    history->is_measured = true;
    if (is_first) {
        history->baseline = usage.volumes;
    }
    if (eviction_headroom(space) > 0 || total < history->baseline) {
        history->baseline = total;
    }
    if (space.reserve == 0 || free_above(space, STOPPED_EIGHTHS) > 0) {
        return false;
    }
    const uint64_t growth = total - history->baseline;
    return (growth > harmless && growth > left / 2) ||
           (is_first && left == 0 && usage.volumes > harmless);
}
