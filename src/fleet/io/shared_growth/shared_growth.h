/* Lets the shims of one service on a node see how much each other's instances have grown.
 *
 * A shim publishes its growth as the length of a read lock on the data directory, which is the
 * parent of its working directory. Unlike a file, a lock needs no disk space and ends with its
 * process. */
#ifndef SHARED_GROWTH_SHARED_GROWTH_H
#define SHARED_GROWTH_SHARED_GROWTH_H

#include "eviction/eviction.h"

enum disk_usage_unit {
    GUARD_BYTES,
    GUARD_INODES,
    GUARD_UNITS
};

/* Initialize with zeros. */
struct shared_growth {
    bool is_open;
    int fd;
};

/* Publishes the growth of the instance with the tag `tag`, and returns the growth of the service's
 * other instances. Returns zeros if `growth` is 0, or if locks do not work. */
struct eviction_siblings shared_growth_exchange(struct shared_growth *shared, const char *tag,
                                                enum disk_usage_unit unit, uint64_t growth);
/* Withdraws all published growth. */
void shared_growth_close(struct shared_growth *shared);

#endif
