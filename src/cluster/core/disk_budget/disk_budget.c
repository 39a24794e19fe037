/* Computes how much disk space each use must leave free (disk_budget.h). */
#include "disk_budget/disk_budget.h"

#include "disk_budget/inode_budget.h"
#include "disk_budget/log_budget.h"

enum {
    ENOUGH_PART = 32, /* A use that must free space frees an extra 1/ENOUGH_PART of the reserve. */
    INODES_RESERVED_MAX = 16384,
    INODES_RESERVED_PART = 32,
    AMPLE_RESERVES = 4, /* With this many free, no use is restricted. */
    SMALL_RELEASE_PART = 16,
    SMALL_RELEASE_MIN = 8 * 1024 * 1024
};

/* Space that each use must leave free in addition to the reserve, in quarters of the reserve. */
static const uint8_t MORE_QUARTERS[BUDGET_USES] = {
    [BUDGET_LOGS] = 4, [BUDGET_RELEASES] = 2, [BUDGET_STREAMS] = 1, [BUDGET_STATE] = 0};

static uint64_t min_free_bytes(enum disk_budget_category use, uint64_t reserve_bytes)
{
    return reserve_bytes + (reserve_bytes / 4 * MORE_QUARTERS[use]);
}

uint64_t budget_free_bytes_to_resume_writes(enum disk_budget_category use, uint64_t reserve_bytes)
{
    return min_free_bytes(use, reserve_bytes) + (reserve_bytes / ENOUGH_PART);
}

void budget_see(struct disk_budget_bytes_to_free *budget, uint64_t free_bytes,
                uint64_t reserve_bytes)
{
    for (enum disk_budget_category use = 0; use < BUDGET_USES; use++) {
        uint64_t floor = budget->owes[use] > 0
                             ? budget_free_bytes_to_resume_writes(use, reserve_bytes)
                             : min_free_bytes(use, reserve_bytes);
        budget->owes[use] = free_bytes < floor ? floor - free_bytes : 0;
    }
}

/* Returns the bytes that stay free after taking up to `allowance` without going below `least`. */
static uint64_t free_after_allowance(uint64_t free_bytes, uint64_t allowance, uint64_t least)
{
    return free_bytes > least + allowance ? free_bytes - allowance : least;
}

uint64_t budget_min_free_for_new_release(uint64_t free_bytes, uint64_t reserve_bytes)
{
    uint64_t small_bytes = reserve_bytes / SMALL_RELEASE_PART;
    small_bytes = small_bytes > SMALL_RELEASE_MIN ? small_bytes : SMALL_RELEASE_MIN;
    uint64_t large = budget_free_bytes_to_resume_writes(BUDGET_STREAMS, reserve_bytes);
    uint64_t medium = free_after_allowance(free_bytes, reserve_bytes / 4, reserve_bytes);
    uint64_t small = free_after_allowance(free_bytes, small_bytes, reserve_bytes / 4);
    uint64_t floor = medium < large ? medium : large;
    return small < floor ? small : floor;
}

uint64_t budget_warning_bytes(uint64_t total_bytes, uint64_t reserve_bytes)
{
    const uint64_t most = UINT64_C(2) << 30;
    const uint64_t early = total_bytes / 20 < most ? total_bytes / 20 : most;
    return early > 2 * reserve_bytes ? early : 2 * reserve_bytes;
}

uint64_t budget_min_free_for_backups(uint64_t total_bytes, uint64_t reserve_bytes)
{
    const uint64_t most = UINT64_C(16) << 30;
    const uint64_t share = total_bytes / 10 < most ? total_bytes / 10 : most;
    const uint64_t least = budget_warning_bytes(total_bytes, reserve_bytes) + reserve_bytes;
    return share > least ? share : least;
}

uint64_t budget_limit_for_logs(uint64_t unused_bytes, uint64_t total_bytes, uint64_t reserve_bytes)
{
    const uint64_t most =
        free_after_allowance(unused_bytes, min_free_bytes(BUDGET_LOGS, reserve_bytes), 0);
    const uint64_t least = most - (free_after_allowance(most, UINT64_C(1) << 30, 0) / 2);
    return free_after_allowance(most, budget_min_free_for_backups(total_bytes, reserve_bytes),
                                least);
}

uint64_t budget_kept_for_logs(uint64_t reserve_bytes)
{
    return min_free_bytes(BUDGET_LOGS, reserve_bytes) -
           min_free_bytes(BUDGET_RELEASES, reserve_bytes);
}

uint64_t budget_inode_reserve(uint64_t inodes)
{
    const uint64_t part = inodes / INODES_RESERVED_PART;
    return part < INODES_RESERVED_MAX ? part : INODES_RESERVED_MAX;
}

uint64_t budget_min_free_inodes(enum disk_budget_category use, uint64_t reserve)
{
    return min_free_bytes(use, reserve);
}

uint64_t budget_usable_bytes(uint64_t free_bytes, uint64_t reserve_bytes, uint64_t free_inodes,
                             uint64_t inodes)
{
    const uint64_t reserve = budget_inode_reserve(inodes);
    if (free_inodes >= AMPLE_RESERVES * reserve) {
        return free_bytes;
    }
    const uint64_t usable = reserve_bytes * free_inodes / reserve;
    return usable < free_bytes ? usable : free_bytes;
}
