/* Publishes and sums the growth of a service's instances. See shared_growth.h. */
#include "shared_growth/shared_growth.h"

#include "file_tree/file_tree.h"

#include <string.h>
#include <unistd.h>

/* From its highest bits, a lock's offset has a hash of the service, the unit and the shim's PID. */
enum {
    SERVICE_BITS = 19,
    PID_BITS = 22,
    LENGTH_BITS = 20
};

/* The growth for which a lock is one byte long. */
static const uint64_t STEPS[GUARD_UNITS] = {UINT64_C(64) * 1024, 1};

/* A tag begins with flotilla-SERVICE-SUFFIX. and has no later dot. */
static off_t first_offset_of_service(const char *tag, enum disk_usage_unit unit)
{
    const char *dot = strrchr(tag, '.');
    const char *end = dot != NULL ? memrchr(tag, '-', (size_t)(dot - tag)) : NULL;
    uint32_t hash = 0;
    for (const char *at = tag; *at != '\0' && at != end; at++) {
        hash = (hash ^ (uint8_t)*at) * UINT32_C(2654435761);
    }
    return (((off_t)(hash >> (32 - SERVICE_BITS)) * GUARD_UNITS) + unit)
           << (PID_BITS + LENGTH_BITS);
}

static void set_lock(int fd, short type, off_t start, off_t len)
{
    (void)fcntl(fd, F_OFD_SETLK, &(struct flock){.l_type = type, .l_start = start, .l_len = len});
}

/* Returns the first lock of another shim that begins in the range. Its length is 0 if there is
 * none. The kernel reports any lock of a range, not the first one. */
static struct flock find_first_lock(int fd, off_t from, off_t to)
{
    struct flock first = {0};
    while (from < to) {
        struct flock found = {.l_type = F_WRLCK, .l_start = from, .l_len = to - from};
        if (fcntl(fd, F_OFD_GETLK, &found) != 0 || found.l_type == F_UNLCK ||
            found.l_start < from) {
            break;
        }
        first = found;
        to = found.l_start;
    }
    return first;
}

struct eviction_siblings shared_growth_exchange(struct shared_growth *shared, const char *tag,
                                                enum disk_usage_unit unit, uint64_t growth)
{
    struct eviction_siblings siblings = {0};
    if (!shared->is_open && growth > 0) {
        /* The shims' own directory already has locks that cover every offset. */
        shared->fd = open("..", FILE_TREE_DIR_FLAGS);
        shared->is_open = shared->fd >= 0;
    }
    if (!shared->is_open) {
        return siblings;
    }
    const off_t slot = (off_t)1 << LENGTH_BITS;
    const off_t from = first_offset_of_service(tag, unit);
    const off_t to = from + (slot << PID_BITS);
    const off_t own = from + (slot * getpid());
    const uint64_t steps = (growth + STEPS[unit] - 1) / STEPS[unit];
    const off_t len = steps < (uint64_t)slot ? (off_t)steps : slot - 1;
    set_lock(shared->fd, F_UNLCK, own + len, slot - len);
    if (len == 0) {
        return siblings;
    }
    set_lock(shared->fd, F_RDLCK, own, len);
    for (struct flock lock = find_first_lock(shared->fd, from, to); lock.l_len > 0;
         lock = find_first_lock(shared->fd, lock.l_start + lock.l_len, to)) {
        siblings.count++;
        siblings.growth += ((uint64_t)lock.l_len - 1) * STEPS[unit];
    }
    return siblings;
}

void shared_growth_close(struct shared_growth *shared)
{
    if (shared->is_open) {
        set_lock(shared->fd, F_UNLCK, 0, 0); /* a forked child may have the descriptor too */
        (void)close(shared->fd);
    }
    shared->is_open = false;
}
