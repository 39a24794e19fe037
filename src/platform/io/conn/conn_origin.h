/* Finds the socket at the other end of a TCP connection within this network namespace, and the
 * process that holds it. The calls block, but only on the kernel's memory. */
#ifndef CONN_CONN_ORIGIN_H
#define CONN_CONN_ORIGIN_H

#include "conn/conn.h"

enum {
    /* Limit (count): The threads and open files of an instance among which a node without
     * isolation and cgroups v2 looks for a connection. A larger instance must send its token. */
    CONN_ORIGIN_SEARCH_MAX = 8192
};

struct conn_origin {
    uint32_t uid;    /* the user that created the socket */
    uint32_t inode;  /* 0 if no process has the socket open any more */
    uint64_t cgroup; /* ID of its creator's cgroup in version 2; 0 before Linux 5.8 */
};

/* Returns a number that no other socket has had since the machine started, or 0 on failure. */
uint64_t conn_cookie(const struct conn *conn);
/* True if a sender with these addresses is probably on this machine, perhaps in a container. */
bool conn_origin_may_be_local(const struct net_addr *from, const struct net_addr *to);
/* Describes the peer's socket. Returns ERR_NOT_FOUND if the connection is open and its peer
 * is in another network namespace or on another machine. Other errors: ERR_CLOSED, ERR_IO. */
ERR_CHECKED enum err conn_find_origin(const struct conn *conn, struct conn_origin *ret_origin);
/* True if the peer may be local and has closed the connection. ERR_NOT_FOUND then proves nothing,
 * because the kernel forgets a closed socket at once while its table of them is full. */
bool conn_origin_may_be_forgotten(const struct conn *conn);
/* Describes the TCP socket that has connected from `from` to `to`, or the UDP socket that has sent
 * a datagram that way. Errors: ERR_NOT_FOUND, ERR_IO. */
ERR_CHECKED enum err conn_origin_of_socket(const struct net_addr *from, const struct net_addr *to,
                                           bool is_udp, struct conn_origin *ret_origin);
/* True if the process `pid` or one of its descendants has the socket open. Sees only the processes
 * that this process may trace. Adds the number of threads and files that it has examined, at most
 * CONN_ORIGIN_SEARCH_MAX, to `steps`. */
bool conn_origin_is_below(const struct conn_origin *origin, uint32_t pid, uint64_t *steps);

#endif
