/* Limits how many connections each listener of this process may hold. Each listener has a "share":
 * a quota of file descriptors.
 *
 * Descriptors belong to the process, so this state is global; every function may be called from any
 * thread. Nothing is limited before fd_shares_set_limits(). ADR 0061 has the reasons.
 *
 *   RLIMIT_NOFILE = reserve (storage, peers, checks) + a minimum for each share + a common pool
 *
 * Invariants:
 *   1. A share can always take its minimum, whatever the other shares hold.
 *   2. No share empties the pool: a share may hold at most eight times what is still free there.
 *   3. A share never holds one of the highest descriptor numbers. The kernel assigns the lowest
 *      free number, so half of the reserve stays free even when storage has outgrown the rest. */
#ifndef NET_FD_SHARE_H
#define NET_FD_SHARE_H

#include "net/net.h"

enum {
    FD_SHARES_MAX = 32
};

struct fd_share;

struct fd_share_connection_stats {
    const char *name; /* the listener's address, or "upstream"; never freed */
    uint64_t open;
    uint64_t rejected;
};

/* Reads RLIMIT_NOFILE and derives the limits of all shares from it. Call this again after the limit
 * has changed. `per_connection` is the number of descriptors that one connection needs: 2 in a
 * process that forwards each request over a connection that has no share. Returns the RLIMIT_NOFILE
 * value. */
uint64_t fd_shares_set_limits(uint32_t per_connection);

/* Returns the share (descriptor quota) of all sockets that listen on `addr`, and creates it on the
 * first call. The share lives as long as the process. Once FD_SHARES_MAX shares exist, further
 * addresses use the last share. */
struct fd_share *fd_share_of(const struct net_addr *addr);
/* Returns the share (descriptor quota) for the gateway's connections to service instances. */
struct fd_share *fd_share_upstream(void);

/* Charges an open descriptor to the share. If the share is used up, counts a rejection and returns
 * false; the caller must then close `fd`. */
bool fd_share_take(struct fd_share *share, int fd);
/* Returns one descriptor to the share. Call this once for each successful fd_share_take. */
void fd_share_give(struct fd_share *share);
/* Counts a connection that a listener has dropped by a limit of its own. */
void fd_share_count_rejection(struct fd_share *share);

/* Returns whether a quarter of the descriptors for connections are in use. Connections that are
 * kept only to save time should then be closed. */
bool fd_shares_are_scarce(void);

/* Fills ret_stats and returns the number of shares. A share keeps its position. */
size_t fd_shares_stats(struct fd_share_connection_stats ret_stats[FD_SHARES_MAX]);

#endif
