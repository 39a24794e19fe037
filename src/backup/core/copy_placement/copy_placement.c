/* Ranks the hosts of a volume's backups. See copy_placement.h. */
#include "copy_placement/copy_placement.h"

/* Each merit outweighs all those that follow it. */
enum host_merit {
    IS_OTHER_NODE = 16,
    HAS_SPACE = 8,
    HAS_LAST_BACKUP = 4, /* counts only among full hosts, since it needs the least new space */
    IS_IN_OTHER_ZONE = 2,
    FOLLOWS_NODE =
        1 /* the next ID wins, so the choice is stable and the copies are spread evenly */
};

static int rank_host(const struct copy_host *host, const struct copied_volume *volume)
{
    return (host->node != volume->node ? IS_OTHER_NODE : 0) + (!host->is_full ? HAS_SPACE : 0) +
           (host->is_full && host->node == volume->last_host ? HAS_LAST_BACKUP : 0) +
           (!bytes_eq(host->zone, volume->zone) ? IS_IN_OTHER_ZONE : 0) +
           (host->node > volume->node ? FOLLOWS_NODE : 0);
}

/* Unless `first` is 0, chooses a host besides that one and the volume's node, or returns 0. */
static uint32_t choose_host(const struct copy_host *hosts, size_t count,
                            const struct copied_volume *volume, uint32_t first)
{
    uint32_t best = 0;
    int best_rank = -1;
    for (size_t i = 0; i < count; i++) {
        const uint32_t node = hosts[i].node;
        if (first == 0 && !volume->is_readable && node == volume->last_host) {
            return node;
        }
        const int rank = rank_host(&hosts[i], volume);
        if (rank > best_rank && (first == 0 || (node != first && node != volume->node))) {
            best = node;
            best_rank = rank;
        }
    }
    return best;
}

struct copy_placement copy_placement_choose(const struct copy_host *hosts, size_t count,
                                            const struct copied_volume *volume)
{
    const uint32_t first = choose_host(hosts, count, volume, 0);
    const uint32_t other = choose_host(hosts, count, volume, first);
    bool has_space = false;
    for (size_t i = 0; i < count; i++) {
        has_space |= hosts[i].node == other && !hosts[i].is_full;
    }
    /* A replica group survives the loss of any node, so its backup must too. */
    const bool has_second = volume->is_replica || (volume->wants_two_hosts && has_space);
    return (struct copy_placement){first, has_second ? other : 0, has_space ? other : first};
}
