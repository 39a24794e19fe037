/* Asks the kernel who holds the other end of a connection.
 *
 * Sources: sock_diag(7) and proc(5). */
#include "conn/conn_origin.h"

#include "file/file.h"
#include "mem/mem.h"
#include "text/text.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <linux/inet_diag.h>
#include <linux/netlink.h>
#include <linux/rtnetlink.h>
#include <linux/sock_diag.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <unistd.h>

enum {
    PROC_PATH_MAX = 64 + NAME_MAX,
    LOOPBACK_INTERFACE = 1,
    RESPONSE_BYTES = 1024
};

uint64_t conn_cookie(const struct conn *conn)
{
    uint64_t cookie = 0;
    socklen_t len = sizeof(cookie);
    return getsockopt(conn->tcp.fd, SOL_SOCKET, SO_COOKIE, &cookie, &len) == 0 ? cookie : 0;
}

/* ---- the peer's socket ----------------------------------------------------------------------- */

static void copy_ip(const struct net_addr *addr, uint32_t dest[4])
{
    if (addr->sa.any.sa_family == AF_INET) {
        dest[0] = addr->sa.v4.sin_addr.s_addr;
    } else {
        memcpy(dest, &addr->sa.v6.sin6_addr, sizeof(addr->sa.v6.sin6_addr));
    }
}

static enum err decode_response(const uint8_t *data, size_t len, struct conn_origin *ret_origin)
{
    struct nlmsghdr head;
    struct inet_diag_msg found;
    memcpy(&head, data, sizeof(head));
    if (head.nlmsg_type == NLMSG_ERROR) {
        int error = 0;
        memcpy(&error, data + sizeof(head), sizeof(error));
        return error == -ENOENT ? ERR_NOT_FOUND : ERR_IO;
    }
    memcpy(&found, data + sizeof(head), sizeof(found));
    /* Without an exact match, the kernel returns a listener on the peer's port. */
    if (found.idiag_state == TCP_LISTEN) {
        return ERR_NOT_FOUND;
    }
    *ret_origin = (struct conn_origin){.uid = found.idiag_uid, .inode = found.idiag_inode};
    struct rtattr attribute;
    for (size_t at = sizeof(head) + sizeof(found); at + sizeof(attribute) + sizeof(uint64_t) <= len;
         at += max_u64((attribute.rta_len + 3u) & ~3u, sizeof(attribute))) {
        memcpy(&attribute, data + at, sizeof(attribute));
        if (attribute.rta_type == INET_DIAG_CGROUP_ID) {
            memcpy(&ret_origin->cgroup, data + at + sizeof(attribute), sizeof(uint64_t));
        }
    }
    return ERR_OK;
}

enum err conn_origin_of_socket(const struct net_addr *from, const struct net_addr *to, bool is_udp,
                               struct conn_origin *ret_origin)
{
    /* For UDP, the kernel finds the socket that would receive a datagram from the source. */
    const struct net_addr *source = is_udp ? to : from;
    const struct net_addr *destination = is_udp ? from : to;

    struct {
        struct nlmsghdr head;
        struct inet_diag_req_v2 body;
    } request = {.head = {.nlmsg_len = sizeof(request),
                          .nlmsg_type = SOCK_DIAG_BY_FAMILY,
                          .nlmsg_flags = NLM_F_REQUEST},
                 .body = {.sdiag_family = (uint8_t)from->sa.any.sa_family,
                          .sdiag_protocol = is_udp ? IPPROTO_UDP : IPPROTO_TCP,
                          .idiag_states = UINT32_MAX,
                          .id = {.idiag_sport = htons(net_addr_port(source)),
                                 .idiag_dport = htons(net_addr_port(destination)),
                                 /* also finds a socket that is bound to that interface */
                                 .idiag_if = LOOPBACK_INTERFACE,
                                 .idiag_cookie = {INET_DIAG_NOCOOKIE, INET_DIAG_NOCOOKIE}}}};

    uint8_t response[RESPONSE_BYTES] = {0};
    copy_ip(source, request.body.id.idiag_src);
    copy_ip(destination, request.body.id.idiag_dst);
    const int fd = socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, NETLINK_SOCK_DIAG);
    if (fd < 0) {
        return ERR_IO;
    }
    const ssize_t len =
        send(fd, &request, sizeof(request), 0) > 0 ? recv(fd, response, sizeof(response), 0) : -1;
    (void)close(fd);
    return len > 0 ? decode_response(response, (size_t)len, ret_origin) : ERR_IO;
}

bool conn_origin_may_be_local(const struct net_addr *from, const struct net_addr *to)
{
    const struct net_addr here = net_addr_with_port(to, net_addr_port(from));
    return net_addr_is_loopback(from) || net_addr_is_loopback(to) || net_addr_eq(from, &here);
}

static uint8_t tcp_state(int fd)
{
    struct tcp_info info = {0};
    socklen_t len = sizeof(info);
    return getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &len) == 0 ? info.tcpi_state : TCP_CLOSE;
}

enum err conn_find_origin(const struct conn *conn, struct conn_origin *ret_origin)
{
    struct net_addr peer;
    struct net_addr here;
    if (conn_peer_addr(conn, &peer) != ERR_OK || conn_local_addr(conn, &here) != ERR_OK) {
        return ERR_CLOSED;
    }
    const enum err err = conn_origin_of_socket(&peer, &here, false, ret_origin);
    const uint8_t state = tcp_state(conn->tcp.fd);
    /* After a reset, the peer's socket is gone, and another one may have taken its port. */
    return state == TCP_ESTABLISHED || state == TCP_CLOSE_WAIT ? err : ERR_CLOSED;
}

bool conn_origin_may_be_forgotten(const struct conn *conn)
{
    struct net_addr peer;
    struct net_addr here;
    return tcp_state(conn->tcp.fd) != TCP_ESTABLISHED &&
           (conn_peer_addr(conn, &peer) != ERR_OK || conn_local_addr(conn, &here) != ERR_OK ||
            conn_origin_may_be_local(&peer, &here));
}

/* ---- processes ------------------------------------------------------------------------------- */

static DIR *open_process_directory(uint32_t pid, const char *name)
{
    char path[PROC_PATH_MAX];
    (void)snprintf(path, sizeof(path), "/proc/%u/%s", pid, name);
    return opendir(path);
}

static bool has_socket_open(uint32_t pid, uint32_t inode, uint32_t *steps_left)
{
    char wanted[32];
    char target[sizeof(wanted)];
    const int len = snprintf(wanted, sizeof(wanted), "socket:[%u]", inode);
    DIR *fds = open_process_directory(pid, "fd");
    if (fds == NULL) {
        return false;
    }
    bool found = false;
    for (const struct dirent *entry; !found && *steps_left > 0 && (entry = readdir(fds)) != NULL;) {
        *steps_left -= entry->d_name[0] != '.';
        found = readlinkat(dirfd(fds), entry->d_name, target, sizeof(target)) == len &&
                memcmp(target, wanted, (size_t)len) == 0;
    }
    (void)closedir(fds);
    return found;
}

/* Appends the PIDs of the children of all the process's threads, each followed by a space. */
static void append_children(uint32_t pid, struct buf *pids, uint32_t *steps_left)
{
    char path[PROC_PATH_MAX];
    DIR *threads = open_process_directory(pid, "task");
    if (threads == NULL) {
        return;
    }
    for (const struct dirent *entry; *steps_left > 0 && (entry = readdir(threads)) != NULL;) {
        *steps_left -= entry->d_name[0] != '.';
        (void)snprintf(path, sizeof(path), "/proc/%u/task/%s/children", pid, entry->d_name);
        if (entry->d_name[0] != '.' && file_read(path, pids, NULL) == ERR_FULL) {
            break;
        }
    }
    (void)closedir(threads);
}

bool conn_origin_is_below(const struct conn_origin *origin, uint32_t pid, uint64_t *steps)
{
    uint32_t steps_left = CONN_ORIGIN_SEARCH_MAX;
    struct buf pids;
    buf_init(&pids, CONN_ORIGIN_SEARCH_MAX * sizeof("4194304"));
    CHECK_OK(buf_printf(&pids, "%u ", pid));
    bool found = false;
    for (size_t at = 0; at < pids.len && !found && steps_left > 0;) {
        const struct bytes rest = bytes_from(buf_bytes(&pids), at);
        const struct bytes digits = bytes_of(rest.data, bytes_find(rest, ' '));
        uint64_t next = 0;
        at += digits.len + 1;
        if (digits.len < rest.len && text_parse_u64(digits, &next) == ERR_OK) {
            found = has_socket_open((uint32_t)next, origin->inode, &steps_left);
            if (!found) {
                append_children((uint32_t)next, &pids, &steps_left);
            }
        }
    }
    buf_done(&pids);
    *steps += CONN_ORIGIN_SEARCH_MAX - steps_left;
    return found;
}
