/* The disk budget: shares one disk among everything that a node stores, and decides which use must
 * free space first when the disk fills.
 *
 * The code is pure. The node reports the free space (node_room.c), and each module that stores data
 * checks how many bytes it must free.
 *
 * The Raft log and the state have a reserve. Every other use must leave more space free than the
 * use after it. So the first use shrinks while the later uses still grow, and a use is limited only
 * when the uses before it have nothing left to free:
 *
 *   free   2 reserves   1 1/2        1 1/4        1            0
 *          |  logs shrink |  releases go |  no publishes |  no data  |  the node stops
 *
 * A release that is needed now is the exception, because it may be the fix that drains a full
 * queue: see budget_min_free_for_new_release. */
#ifndef DISK_BUDGET_DISK_BUDGET_H
#define DISK_BUDGET_DISK_BUDGET_H

#include <stdint.h>

/* The uses of the disk, in the order in which they must free space. */
enum disk_budget_category {
    BUDGET_LOGS,     /* log entries of services */
    BUDGET_RELEASES, /* service releases that no instance runs */
    BUDGET_STREAMS,  /* stream messages */
    BUDGET_STATE,    /* the tables and the Raft log */
    BUDGET_USES
};

/* How much space each use of the disk must free. Initialize with zeroes. */
struct disk_budget_bytes_to_free {
    /* Bytes that each use must free; 0 if the use may grow. Once a use must free space, it
     * continues until slightly more than the required minimum is free. */
    uint64_t owes[BUDGET_USES];
};

/* Updates the budget from the disk's current free space and reserve. */
void budget_see(struct disk_budget_bytes_to_free *budget, uint64_t free_bytes,
                uint64_t reserve_bytes);
/* Returns how many bytes must be free before a use that had to free space may grow again. */
uint64_t budget_free_bytes_to_resume_writes(enum disk_budget_category use, uint64_t reserve_bytes);
/* Returns how many bytes must stay free when a needed release is written. The release may use the
 * largest of:
 *   - all the space that the streams do not need in order to accept publishes;
 *   - a quarter of the reserve's size, as long as the reserve stays free;
 *   - a sixteenth of the reserve (at least 8 MiB), as long as a quarter of the reserve stays
 *     free. */
uint64_t budget_min_free_for_new_release(uint64_t free_bytes, uint64_t reserve_bytes);
/* Returns the free space below which the operator is warned: the smaller of 2 GiB and 5% of the
 * file system, but at least two reserves. */
uint64_t budget_warning_bytes(uint64_t total_bytes, uint64_t reserve_bytes);
/* Returns how many bytes must stay free when the node stores backups. That is a tenth of the file
 * system, up to 16 GiB, so that the node's own volumes can grow, and always more than the amount at
 * which the operator is warned. */
uint64_t budget_min_free_for_backups(uint64_t total_bytes, uint64_t reserve_bytes);

#endif
