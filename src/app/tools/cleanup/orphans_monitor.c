/* Implements the monitor process, which detects that its node was removed from the cluster (see the
 * supervisor's monitor.h). It runs as the server's user, without privileges.
 *
 * While the server runs, the monitor only responds to the server's requests. After the server has
 * exited, the monitor queries the cluster every few seconds, and stops the node's services once the
 * node is no longer a member. It exits when no shim is left, or when the next server has started
 * its own monitor. */
#include "cleanup/orphans.h"

#include "cleanup/cleanup.h"
#include "disk/disk.h"
#include "disk/identity.h"
#include "mem/mem.h"
#include "node/node_ext.h"
#include "peers/peers_join.h"
#include "secret/secret.h"
#include "supervisor/monitor.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum {
    STEP_MS = 500,
    STEPS_PER_QUESTION = 6,
    CONFIRM_AFTER_MS = 300
};

struct node_removal_monitor {
    const char *data;
    const char *secret_file; /* "" if there is no cluster secret */
    struct identity identity;
    struct node_peers peers;
    struct secret_ring ring;
    struct peers_look cluster_info;
};

static enum membership_check_result evaluate_membership(const struct identity *own,
                                                        const struct peers_look *cluster)
{
    const struct peers_seen *row = NULL;
    for (uint32_t i = 0; i < cluster->count; i++) {
        row = cluster->members[i].id == own->node_id ? &cluster->members[i] : row;
    }
    if (cluster->leader == 0) {
        return MONITOR_UNKNOWN;
    }
    /* Recovery and offline restore create a cluster with a new ID, whose members have no storage
     * ID. If such a cluster lists this node's ID, this node was replaced. */
    if (cluster->cluster_id != own->cluster_id) {
        return row != NULL && row->storage_id == 0 ? MONITOR_REMOVED : MONITOR_UNKNOWN;
    }
    if (row != NULL) {
        return row->storage_id == own->storage_id ? MONITOR_MEMBER : MONITOR_REMOVED;
    }
    return cluster->removed != 0 ? MONITOR_REMOVED : MONITOR_UNKNOWN;
}

/* Reads the node's identity, peers and cluster secret. Called before each query, because addresses
 * and secrets can change. */
static bool read_identity_peers_and_secret(struct node_removal_monitor *m)
{
    struct disk_loop *disk = NULL;
    long holder = 0;
    m->peers.count = 0;
    const bool is_read =
        disk_look_open(m->data, &disk, &holder, NULL) == ERR_OK &&
        identity_read(disk_loop_base(disk), &m->identity, NULL) == ERR_OK &&
        node_peer_file_read(disk_loop_base(disk), &m->peers, NULL) == ERR_OK &&
        (m->secret_file[0] == '\0' || secret_file_read(m->secret_file, &m->ring, NULL) == ERR_OK);
    disk_loop_close(disk);
    return is_read;
}

/* Asks the peers whether this node is still a member. A lagging node may have an outdated member
 * table, so a single MONITOR_MEMBER overrides all other responses. */
static enum membership_check_result query_peers_for_membership(struct node_removal_monitor *m)
{
    enum membership_check_result verdict = MONITOR_UNKNOWN;
    const uint32_t count = read_identity_peers_and_secret(m) ? m->peers.count : 0;
    for (uint32_t i = 0; i < count && verdict != MONITOR_MEMBER; i++) {
        const struct node_peer_cfg *peer = &m->peers.list[i];
        struct err_note note = {{0}};
        struct net_addr addr;
        while (recv(MONITOR_FD, &(char){0}, 1, MSG_DONTWAIT) == 1) {
            /* reading the server's pings shows progress */
        }
        if (peer->id != m->identity.node_id &&
            net_addr_parse(bytes_of_str(peer->peer_addr), &addr) == ERR_OK &&
            peers_look(m->secret_file[0] != '\0' ? &m->ring : NULL, &addr, m->identity.storage_id,
                       &m->cluster_info, &note) == ERR_OK) {
            const enum membership_check_result own =
                evaluate_membership(&m->identity, &m->cluster_info);
            verdict = own != MONITOR_UNKNOWN ? own : verdict;
        }
    }
    secret_forget(&m->ring);
    return verdict;
}

/* Returns the cluster's verdict on this node's membership. A removal is confirmed by a second
 * query, because nodes that replay their logs briefly show old member tables. */
static enum membership_check_result confirm_membership(struct node_removal_monitor *m)
{
    const enum membership_check_result verdict = query_peers_for_membership(m);
    if (verdict != MONITOR_REMOVED) {
        return verdict;
    }
    (void)poll(NULL, 0, CONFIRM_AFTER_MS);
    return query_peers_for_membership(m);
}

/* Returns whether a shim listens on the socket `name`. Deliberately connects with the wrong socket
 * type: the kernel then fails with EPROTOTYPE if there is a listener, and the shim does not mistake
 * the monitor for a server (unix(7)). */
static bool shim_is_listening(int dir, const char *name)
{
    struct sockaddr_un addr = {.sun_family = AF_UNIX};
    const int len =
        snprintf(addr.sun_path, sizeof(addr.sun_path), "/proc/self/fd/%d/%s", dir, name);
    const int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    const bool listens = len < (int)sizeof(addr.sun_path) &&
                         connect(fd, (const struct sockaddr *)&addr, sizeof(addr)) != 0 &&
                         errno == EPROTOTYPE;
    (void)close(fd);
    return listens;
}

/* Returns whether the open directory `shims` is no longer at `path` because it was deleted, moved
 * or replaced. Other stat errors may be temporary and give false. */
static bool shims_dir_was_moved(DIR *shims, const char *path)
{
    struct stat opened;
    struct stat named;
    if (stat(path, &named) != 0) {
        return errno == ENOENT || errno == ENOTDIR;
    }
    return fstat(dirfd(shims), &opened) == 0 &&
           (opened.st_dev != named.st_dev || opened.st_ino != named.st_ino);
}

static bool server_is_running(DIR *shims)
{
    return process_lock_holder(dirfd(shims), "../flotilla.pid") != 0;
}

static bool has_shims(DIR *shims)
{
    rewinddir(shims);
    const struct dirent *entry = readdir(shims);
    while (entry != NULL && !shim_is_listening(dirfd(shims), entry->d_name)) {
        entry = readdir(shims);
    }
    return entry != NULL;
}

/* Returns whether a newer monitor exists, which holds a shared lock while its server runs. The
 * newer monitor takes over because it has the current binary and secret file. If two monitors try
 * the lock at the same time, one of them keeps running. */
static bool has_newer_monitor(DIR *shims)
{
    const bool is_locked = flock(dirfd(shims), LOCK_EX | LOCK_NB) != 0;
    (void)flock(dirfd(shims), LOCK_UN);
    return is_locked;
}

static void stop_services_if_node_is_removed(struct node_removal_monitor *m, DIR *shims,
                                             const char *path)
{
    (void)flock(dirfd(shims), LOCK_UN);
    for (uint32_t step = 1;
         !has_newer_monitor(shims) && !shims_dir_was_moved(shims, path) && has_shims(shims);
         step++) {
        if (step % STEPS_PER_QUESTION == 0 && !server_is_running(shims) &&
            confirm_membership(m) == MONITOR_REMOVED) {
            cleanup_stop_services(MONITOR_NAME, &m->data, 1);
        }
        (void)poll(NULL, 0, STEP_MS);
    }
    /* A recursive deletion removes the shims' sockets a moment before their directory. */
    if (!has_shims(shims) && !shims_dir_was_moved(shims, path)) {
        (void)poll(NULL, 0, STEP_MS);
    }
    /* Shims of version 8efb36d0 do not notice that their directory is gone, so stop them here. */
    if (shims_dir_was_moved(shims, path) && !server_is_running(shims)) {
        orphans_stop_in_dir(dirfd(shims));
    }
}

void orphans_monitor_main(int argc, char **argv)
{
    if (argc != 3 || strcmp(argv[0], MONITOR_NAME) != 0) {
        return;
    }
    (void)prctl(PR_SET_NAME, MONITOR_NAME);
    /* prevent core dumps and tracing, since this process reads the cluster secret */
    (void)prctl(PR_SET_DUMPABLE, 0);
    struct node_removal_monitor *m = mem_alloc(sizeof(*m));
    m->data = argv[1];
    m->secret_file = argv[2];
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/shims", m->data);
    DIR *shims = fdopendir(MONITOR_SHIMS_FD);
    if (shims != NULL) {
        (void)flock(dirfd(shims), LOCK_SH);
    }
    for (uint8_t byte = 0; read(MONITOR_FD, &byte, 1) == 1;) {
        if (byte != 0) {
            byte = (uint8_t)confirm_membership(m);
            (void)send(MONITOR_FD, &byte, 1, MSG_NOSIGNAL);
        }
    }
    if (shims != NULL) {
        stop_services_if_node_is_removed(m, shims, path);
        (void)closedir(shims);
    }
    _exit(0);
}
