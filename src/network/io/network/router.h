/* The router is the process that carries out a node's network plan (netplan/netplan.h): it keeps
 * the nftables table and the tunnel in place, resolves the names of services, and relays
 * connections or hands them to the server's proxy.
 *
 * The spawner starts the router when the first plan is not empty. The router runs as the server's
 * user with CAP_NET_ADMIN and CAP_NET_BIND_SERVICE, and outlives the server like a shim (ADR 0070).
 * Without a server, it exits when its plan is empty, or when no shim and no relayed connection is
 * left. It then deletes its table and links.
 *
 *   server -> router   is_last u8 | part of a plan; an empty part may carry handover.h's sockets
 *   router -> server   when the plan is in effect: enum router_plan_result u8 | text of a failure
 *                      and, if machines are lost: 0 u8 | node ID u8 ...
 *   router -> server   at any time: ROUTER_PORT_FAILED without a text
 *
 * The last message says that the warning or the lost machines have changed. The server then repeats
 * its plan, and the reply has the details. The message has no result of its own, because older
 * servers take every further value for ROUTER_FAILED.
 *
 * A server that has sent sockets also gets these messages at any time:
 *
 *   ROUTER_ACTIVITY u8 | {is_waiting u8 | service blob} ...   for ports with NETPLAN_WAKES
 *   ROUTER_TUNNEL_STATE u8 | failure blob | {node ID u8 | enum router_path_state u8} ... */
#ifndef NETWORK_ROUTER_H
#define NETWORK_ROUTER_H

#include "bytes/bytes.h"

#include <sys/types.h>

#define ROUTER_NAME "flotilla-router"
/* Begins the text with which a router of any version rejects a plan that it cannot read. */
#define ROUTER_IS_OLDER "the router is from an older version"
/* Begins the text of a router that has no link for the ports of projects. */
#define ROUTER_NO_OVERLAY "cannot set up the VXLAN link"

/* Parts of a node's warning that `flotilla deploy` looks for. The first precedes a command. The
 * second is a printf format for a port that cannot be opened, and the name of its service. */
#define ROUTER_FIREWALL_DROPS "a firewall drops the containers' packets. Run: "
#define ROUTER_PORT_FORMAT    ":%d for %.*s:"

/* The node label that lists the published ports whose result is in the node's warning, as in
 * "80/tcp+53/udp". */
#define ROUTER_PORTS_LABEL "flotilla.published="

/* Files in the shims' directory. ROUTER_TABLE_FILE exists while the node may have a table.
 * ROUTER_LOCK_FILE names the router and its binary, except under versions before 0.5.0.
 * ROUTER_TUNNEL_FILE has the plan's entries for the tunnel, until a server plans no tunnel. */
#define ROUTER_SOCKET_FILE "router.socket"
#define ROUTER_LOCK_FILE   "router.lock"
#define ROUTER_TABLE_FILE  "router.table"
#define ROUTER_TUNNEL_FILE "router.tunnel"

enum {
    ROUTER_PART_MAX = 32 * 1024,
    ROUTER_REPLY_MAX = 1024
};

enum router_plan_result {
    ROUTER_DONE,
    ROUTER_PORT_FAILED, /* the rest of the plan is in effect */
    ROUTER_FAILED,
    ROUTER_ACTIVITY,
    ROUTER_TUNNEL_STATE
};

/* What the probes through the tunnel to one peer have shown. */
enum router_path_state {
    ROUTER_PATH_SILENT,
    ROUTER_PATH_DROPS_LARGE, /* only small packets pass */
    ROUTER_PATH_WORKS
};

/* Runs the router in a child of the spawner. `listener` is a listening SOCK_SEQPACKET socket, and
 * `home` is the shims' directory. */
_Noreturn void router_main(int listener, int home, uid_t owner, gid_t group);
/* Sets up the tunnel of the node's last plan, unless a router is running, and waits for that. After
 * a boot, the gateway would otherwise connect to other machines in clear text until the first plan.
 * Call this while the server is root and has one thread. The first plan reports any failure. */
void router_restore_tunnel(const char *data_dir);
/* Keeps the router running for as long as the calling shim lives. The working directory must be the
 * shims' directory. */
void router_hold_keepalive_lock(void);

/* True if the machine has nft(8). */
bool router_has_nft(void);

/* Records in the open ROUTER_LOCK_FILE that this process is the router. */
void router_record_binary(int lock);
/* True if the router `pid` of the shims' directory `home` runs the same binary as this process. */
bool router_runs_own_binary(int home, pid_t pid);
/* True if that router has the protections of ADR 0194, whichever binary it runs. */
bool router_supports_backstop(int home, pid_t pid);
/* False if no TCP connection is established at any port that the router of `plan` has. */
bool router_may_have_connections(struct bytes plan);

#endif
