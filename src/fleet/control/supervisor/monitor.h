/* The protocol between the server and its monitor. The monitor is a helper process of a server that
 * runs services. It queries the other nodes to learn whether this node is still a cluster member,
 * and keeps doing so after the server has exited (ADR 0065).
 *
 * supervisor_removal.c starts the monitor; its code is in the cleanup module.
 *
 * Arguments: MONITOR_NAME, the data directory, and the secret file or "". MONITOR_FD is a socket to
 * the server. The server sends a zero byte as a ping and any other byte as a request, and receives
 * an enum membership_check_result as one byte. MONITOR_SHIMS_FD is the directory DATA/shims, and is
 * closed if that does not exist. */
#ifndef SUPERVISOR_MONITOR_H
#define SUPERVISOR_MONITOR_H

#define MONITOR_NAME     "flotilla-monitor"
#define MONITOR_FD       3
#define MONITOR_SHIMS_FD 4

enum membership_check_result {
    MONITOR_UNKNOWN, /* no node that has a leader responds */
    MONITOR_MEMBER,
    MONITOR_REMOVED
};

#endif
