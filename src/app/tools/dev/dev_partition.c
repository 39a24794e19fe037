/* Simulates network partitions ("cuts") in a dev cluster.
 *
 * DIR/cuts has one byte per node, which says on which side of the partition the node is. The nodes
 * map this file into memory (--dev-cuts), so a change takes effect as soon as it is written, and
 * also applies to nodes that start later. Write access to the file is all that is needed to create
 * a partition. A running `flotilla dev` reports its directory on an abstract Unix socket whose name
 * contains the port base. That socket disappears with the process and is visible in the same
 * network namespace as the ports. */
#include "dev/dev_priv.h"
#include "peers/peers.h"
#include "text/text.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/un.h>
#include <unistd.h>

static_assert((int)DEV_NODES_MAX < (int)PEERS_SIDES, "each node has a side");

enum {
    LISTEN_BACKLOG = 8,
    ANSWER_S = 5
};

/* The message that a running `flotilla dev` sends to each client of its Unix socket. */
struct dev_cluster_info {
    uint32_t node_count;
    char dir[DEV_PATH_MAX];
};

static enum err note_errno(struct err_note *note, const char *what)
{
    int cause = errno;
    return err_note_set(note, err_from_errno(cause), "%s: %s", what, strerrordesc_np(cause));
}

static struct sockaddr_un info_socket_address(uint64_t port_base)
{
    struct sockaddr_un addr = {.sun_family = AF_UNIX};
    (void)snprintf(addr.sun_path + 1, sizeof(addr.sun_path) - 1, "flotilla-dev-%llu",
                   (unsigned long long)port_base);
    return addr;
}

static bool peer_is_same_user(int fd)
{
    struct ucred who;
    socklen_t len = sizeof(who);
    return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &who, &len) == 0 && who.uid == geteuid();
}

/* ---- the file -------------------------------------------------------------------------------- */

enum err dev_write_network_partition(const char *dir, uint32_t nodes,
                                     uint8_t ret_sides[PEERS_SIDES], struct err_note *note)
{
    char path[DEV_PATH_MAX + sizeof("/" DEV_CUTS)];
    uint8_t before[PEERS_SIDES] = {0};
    uint8_t sides[PEERS_SIDES] = {0};
    (void)snprintf(path, sizeof(path), "%s/" DEV_CUTS, dir);
    int fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    bool is_ok = fd >= 0 && pread(fd, before, sizeof(before), 0) >= 0;
    /* Each side of the partition is numbered by its lowest node ID minus 1. */
    for (uint8_t id = 1; id <= DEV_NODES_MAX && nodes != 0; id++) {
        uint8_t first = 1;
        while (before[first] != before[id] || (nodes >> first & 1) != (nodes >> id & 1)) {
            first++;
        }
        sides[id] = (uint8_t)(first - 1);
    }
    is_ok = is_ok && pwrite(fd, sides, sizeof(sides), 0) == (ssize_t)sizeof(sides);
    enum err err = is_ok ? ERR_OK : note_errno(note, path);
    if (fd >= 0) {
        (void)close(fd);
    }
    memcpy(ret_sides, sides, sizeof(sides));
    return err;
}

/* ---- the socket of a running dev cluster ----------------------------------------------------- */

static void on_info_connection(struct loop_watch *watch, enum err err)
{
    struct dev *dev = CONTAINER_OF(watch, struct dev, info_watch);
    struct dev_cluster_info info = {.node_count = dev->node_count};
    memcpy(info.dir, dev->dir, sizeof(info.dir));
    if (err != ERR_OK) {
        (void)close(dev->info_fd);
        dev->has_info_socket = false;
        return;
    }
    int fd;
    while ((fd = accept4(dev->info_fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK)) >= 0) {
        if (peer_is_same_user(fd)) {
            (void)send(fd, &info, sizeof(info), MSG_NOSIGNAL);
        }
        (void)close(fd);
    }
}

enum err dev_cuts_open(struct dev *dev, struct err_note *note)
{
    const struct sockaddr_un addr = info_socket_address(dev->options.port_base);
    uint8_t sides[PEERS_SIDES];
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    enum err err =
        fd >= 0 && bind(fd, (const struct sockaddr *)&addr, sizeof(addr)) == 0 &&
                listen(fd, LISTEN_BACKLOG) == 0
            ? dev_write_network_partition(dev->dir, 0, sides, note)
            : note_errno(
                  note,
                  "cannot open the socket for flotilla dev cut, which is named after --port-base");
    if (err != ERR_OK) {
        (void)close(fd);
        return err;
    }
    dev->info_fd = fd;
    dev->has_info_socket = true;
    loop_watch_start(dev->loop, &dev->info_watch, fd, on_info_connection);
    return ERR_OK;
}

void dev_cuts_close(struct dev *dev)
{
    if (dev->has_info_socket) {
        loop_watch_stop(&dev->info_watch);
    }
    while (dev->has_info_socket) {
        loop_turn(dev->loop, CLK_NEVER);
    }
}

/* ---- the command ----------------------------------------------------------------------------- */

static enum err query_running_dev_cluster(uint64_t port_base, struct dev_cluster_info *info,
                                          struct err_note *note)
{
    const struct sockaddr_un addr = info_socket_address(port_base);
    const struct timeval limit = {.tv_sec = ANSWER_S};
    int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    bool is_there =
        fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit)) == 0 &&
        setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof(limit)) == 0 &&
        connect(fd, (const struct sockaddr *)&addr, sizeof(addr)) == 0 && peer_is_same_user(fd) &&
        recv(fd, info, sizeof(*info), 0) == (ssize_t)sizeof(*info) &&
        info->node_count <= DEV_NODES_MAX;
    (void)close(fd);
    info->dir[sizeof(info->dir) - 1] = '\0';
    return is_there ? ERR_OK
                    : err_note_set(note, ERR_NOT_FOUND,
                                   "this user has no flotilla dev running with --port-base %llu",
                                   (unsigned long long)port_base);
}

static enum err parse_node_names(const struct flag_words *names, uint32_t node_count,
                                 uint32_t *ret_nodes, struct err_note *note)
{
    uint32_t nodes = 0;
    for (size_t i = 0; i < names->count; i++) {
        const char *name = names->at[i];
        uint64_t id = 0;
        if (text_parse_u64(bytes_of_str(name + (name[0] == 'n')), &id) != ERR_OK || id == 0 ||
            id > node_count) {
            return err_note_set(note, ERR_BAD_INPUT, "unknown node \"%s\": the nodes are n1 to n%u",
                                name, node_count);
        }
        nodes |= 1u << id;
    }
    if (nodes == (2u << node_count) - 2) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "cannot partition all nodes: list only the nodes on one side");
    }
    *ret_nodes = nodes;
    return ERR_OK;
}

static void print_partition_sides(const uint8_t sides[PEERS_SIDES], uint32_t node_count)
{
    for (uint32_t side = 0; side < node_count; side++) {
        uint32_t count = 0;
        for (uint32_t id = 1; id <= node_count; id++) {
            if (sides[id] == side) {
                (void)printf("%sn%u", count++ > 0 ? " " : "", id);
            }
        }
        if (count > 0) {
            (void)printf(": %s\n", count == node_count      ? "all nodes are connected"
                                   : count > node_count / 2 ? "has quorum"
                                                            : "has no quorum");
        }
    }
}

enum err dev_cut(uint64_t port_base, const struct flag_words *names, struct err_note *note)
{
    struct dev_cluster_info info = {0};
    uint8_t sides[PEERS_SIDES];
    uint32_t nodes = 0;
    TRY(query_running_dev_cluster(port_base, &info, note));
    TRY(parse_node_names(names, info.node_count, &nodes, note));
    TRY(dev_write_network_partition(info.dir, nodes, sides, note));
    print_partition_sides(sides, info.node_count);
    return ERR_OK;
}
