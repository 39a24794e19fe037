/* Implements file descriptor shares, the connection quotas of listeners. Taking and returning a
 * descriptor uses only atomic counters; the lock guards the creation of shares. */
#include "net/fd_share.h"

#include "mutex/mutex.h"

#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>

enum {
    RESERVE_MIN = 256,
    RESERVE_MAX = 4096,
    RESERVE_DIVISOR = 8,
    MINIMUM_MIN = 4,
    MINIMUM_MAX = 64,
    MINIMUM_DIVISOR = 48,
    POOL_FACTOR = 8
};

struct fd_share {
    char name[NET_ADDR_TEXT_MAX];
    /* guaranteed descriptors; never changes, so that fd_share_give exactly undoes fd_share_take */
    int64_t minimum;
    _Atomic int64_t open;
    _Atomic uint64_t rejected;
};

static struct {
    pthread_mutex_t lock;
    struct fd_share shares[FD_SHARES_MAX];
    _Atomic size_t count;
    struct fd_share *_Atomic upstream;
    _Atomic int64_t capacity; /* connection limit of all shares together; 0 means unlimited */
    _Atomic int64_t fd_end;   /* the first descriptor number that no share may hold */
    _Atomic int64_t minimums; /* sum of the minimums of all shares */
    _Atomic int64_t pooled;   /* connections beyond the minimum of their share */
} all = {.lock = PTHREAD_MUTEX_INITIALIZER};

static int64_t clamp_to_range(int64_t value, int64_t least, int64_t most)
{
    if (value < least) {
        return least;
    }
    return value > most ? most : value;
}

uint64_t fd_shares_set_limits(uint32_t per_connection)
{
    struct rlimit files = {.rlim_cur = INT32_MAX};
    (void)getrlimit(RLIMIT_NOFILE, &files);
    int64_t limit = files.rlim_cur < INT32_MAX ? (int64_t)files.rlim_cur : INT32_MAX;
    int64_t reserve = clamp_to_range(limit / RESERVE_DIVISOR, RESERVE_MIN, RESERVE_MAX);
    reserve = clamp_to_range(reserve, 0, limit / 2);
    all.fd_end = limit - reserve / 2;
    all.capacity = clamp_to_range((limit - reserve) / per_connection, 1, limit);
    return (uint64_t)limit;
}

static struct fd_share *find_or_create_fd_quota(const char *name)
{
    mutex_lock(&all.lock);
    size_t at = 0;
    while (at < all.count && at < FD_SHARES_MAX - 1 && strcmp(all.shares[at].name, name) != 0) {
        at++;
    }
    struct fd_share *share = &all.shares[at];
    if (at == all.count) {
        (void)snprintf(share->name, sizeof(share->name), "%s", name);
        share->minimum = clamp_to_range(all.capacity / MINIMUM_DIVISOR, MINIMUM_MIN, MINIMUM_MAX);
        all.minimums += share->minimum;
        all.count++;
    }
    mutex_unlock(&all.lock);
    return share;
}

struct fd_share *fd_share_of(const struct net_addr *addr)
{
    char name[NET_ADDR_TEXT_MAX];
    return find_or_create_fd_quota(net_addr_format(addr, name));
}

struct fd_share *fd_share_upstream(void)
{
    if (all.upstream == NULL) {
        all.upstream = find_or_create_fd_quota("upstream");
    }
    return all.upstream;
}

bool fd_share_take(struct fd_share *share, int fd)
{
    int64_t beyond = ++share->open - share->minimum;
    bool fits = fd < all.fd_end;
    if (beyond > 0) {
        int64_t pool_free = all.capacity - all.minimums - ++all.pooled;
        fits = beyond <= POOL_FACTOR * pool_free && fd < all.fd_end - all.minimums;
    }
    if (fits || all.capacity == 0) {
        return true;
    }
    fd_share_give(share);
    fd_share_count_rejection(share);
    return false;
}

void fd_share_give(struct fd_share *share)
{
    if (share->open-- > share->minimum) {
        all.pooled--;
    }
}

void fd_share_count_rejection(struct fd_share *share)
{
    share->rejected++;
}

bool fd_shares_are_scarce(void)
{
    return all.capacity > 0 && all.pooled > all.capacity / 4;
}

size_t fd_shares_stats(struct fd_share_connection_stats ret_stats[FD_SHARES_MAX])
{
    size_t count = all.count;
    for (size_t i = 0; i < count; i++) {
        const struct fd_share *share = &all.shares[i];
        ret_stats[i] = (struct fd_share_connection_stats){
            .name = share->name, .open = (uint64_t)share->open, .rejected = share->rejected};
    }
    return count;
}
