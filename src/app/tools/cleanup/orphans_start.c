/* Finds and stops the shims that earlier incarnations of a starting node left running.
 *
 * A shim's working directory is DATA/shims, which identifies its node even after DATA was moved or
 * deleted. This works for shims of every version. Directories that a running server has locked, and
 * directories of other users, are never touched. */
#include "cleanup/orphans.h"

#include "disk/disk.h"
#include "disk/identity.h"
#include "file/file.h"
#include "log/log.h"
#include "mem/mem.h"
#include "node/node_ext.h"
#include "recover/recover.h"
#include "shim/shim.h"
#include "text/text.h"

#include <dirent.h>
#include <errno.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/pidfd.h>
#include <sys/stat.h>
#include <unistd.h>

/* file with the former storage ID (u64); removed at the first start */
#define SHIM_NAME "flotilla-shim"
#define DELETED   " (deleted)"

enum {
    ORPHANS_MAX = 64 * 1024,
    /* how long the server waits for orphans; slightly more than the default stop.grace */
    GRACE_MS = 12000,
    PROC_PATH_MAX = 64 + SHIM_NAME_MAX
};

struct data_dir_info {
    bool is_held;
    struct identity identity; /* zeroed if the directory has no identity */
    struct node_peers peers;
    uint64_t predecessor; /* storage ID from RECOVER_PREDECESSOR_FILE; 0 if there is none */
};

struct orphaned_shim_search {
    const struct node_cfg *cfg; /* if NULL, all shims in the directory `shims` are orphans */
    uid_t owner;
    char shims[PATH_MAX + 8]; /* DATA/shims without symbolic links */
    struct data_dir_info own;
    struct data_dir_info other;
    struct buf found; /* a pidfd for each orphan that was signaled */
};

/* Reads a data directory's identity, peers and predecessor into `ret_dir`. Fields that cannot be
 * read stay zero. */
static void read_data_dir_identity_and_peers(const char *path, struct data_dir_info *ret_dir)
{
    struct disk_loop *opened = NULL;
    long holder = 0;
    memset(ret_dir, 0, sizeof(*ret_dir));
    if (disk_look_open(path, &opened, &holder, NULL) != ERR_OK) {
        return;
    }
    struct disk *disk = disk_loop_base(opened);
    struct buf content;
    buf_init(&content, sizeof(uint64_t));
    ret_dir->is_held = holder != 0;
    if (identity_read(disk, &ret_dir->identity, NULL) != ERR_OK) {
        ret_dir->identity = (struct identity){0};
    }
    if (node_peer_file_read(disk, &ret_dir->peers, NULL) != ERR_OK) {
        ret_dir->peers.count = 0;
    }
    if (disk_read_all(disk, RECOVER_PREDECESSOR_FILE, &content, NULL) == ERR_OK &&
        content.len == sizeof(uint64_t)) {
        ret_dir->predecessor = get_u64(content.data);
    }
    buf_done(&content);
    disk_loop_close(opened);
}

static bool is_same_file(const char *a, const char *b)
{
    struct stat first;
    struct stat second;
    return stat(a, &first) == 0 && stat(b, &second) == 0 && first.st_dev == second.st_dev &&
           first.st_ino == second.st_ino;
}

/* Returns whether `cfg` lists some other node at the same address as the list `peers` does. */
static bool shares_a_peer(const struct node_cfg *cfg, const struct node_peers *peers)
{
    bool shares = false;
    for (const struct node_peer_cfg *peer = peers->list; peer < peers->list + peers->count;
         peer++) {
        for (uint32_t i = 0; peer->id != cfg->id && i < cfg->peer_count; i++) {
            shares = shares || (cfg->peers[i].id == peer->id &&
                                strcmp(cfg->peers[i].peer_addr, peer->peer_addr) == 0);
        }
        struct bytes joins = bytes_of_str(cfg->joins);
        for (struct bytes one; peer->id != cfg->id && text_next_item(&joins, &one);) {
            shares = shares || bytes_eq_str(one, peer->peer_addr);
        }
    }
    return shares;
}

/* Returns whether the directory belonged to a node with this node's address and was renamed after
 * its last use. Since LEVEL_THIRD, shims notice that themselves. Earlier versions have not recorded
 * the path, so the only evidence is that a rename changes the ctime but not the mtime. */
static bool is_renamed_former_data_dir(const struct node_cfg *cfg, const struct data_dir_info *dir,
                                       const char *path)
{
    struct stat status;
    bool had_address = false;
    for (uint32_t i = 0; i < dir->peers.count; i++) {
        had_address = had_address || (dir->peers.list[i].id == dir->identity.node_id &&
                                      strcmp(dir->peers.list[i].peer_addr, cfg->peer_addr) == 0);
    }
    return dir->identity.format < LEVEL_THIRD && had_address && stat(path, &status) == 0 &&
           (status.st_ctim.tv_sec != status.st_mtim.tv_sec ||
            status.st_ctim.tv_nsec != status.st_mtim.tv_nsec);
}

/* Returns whether the shim `pid` runs in a former data directory of the node that is starting. */
static bool is_shim_in_former_data_dir(struct orphaned_shim_search *search, pid_t pid)
{
    const struct identity *own = &search->own.identity;
    const struct identity *other = &search->other.identity;
    char path[PROC_PATH_MAX];
    (void)snprintf(path, sizeof(path), "/proc/%d/cwd/..", (int)pid);
    read_data_dir_identity_and_peers(path, &search->other);
    if (search->other.is_held || other->node_id == 0) {
        return false;
    }
    if (own->cluster_id != 0) {
        return other->node_id == own->node_id &&
               (other->cluster_id == own->cluster_id || other->storage_id == own->storage_id ||
                other->storage_id == search->own.predecessor);
    }
    /* An empty directory has no cluster ID yet, so addresses identify the node. */
    const bool is_this_node =
        is_renamed_former_data_dir(search->cfg, &search->other, path) ||
        (other->node_id == search->cfg->id && shares_a_peer(search->cfg, &search->other.peers));
    (void)snprintf(path, sizeof(path), "/proc/%d/ns/net", (int)pid);
    return is_this_node && is_same_file(path, "/proc/self/ns/net");
}

static bool is_orphan(struct orphaned_shim_search *search, pid_t pid, const char *name,
                      const char *dir)
{
    char path[PROC_PATH_MAX];
    struct stat status;
    (void)snprintf(path, sizeof(path), "/proc/%d/cwd", (int)pid);
    if (search->cfg == NULL) {
        return is_same_file(path, search->shims);
    }
    if (stat(path, &status) != 0 || status.st_uid != search->owner) {
        return false;
    }
    if (is_same_file(path, search->shims)) {
        (void)snprintf(path, sizeof(path), "/proc/%d/cwd/%s.sock", (int)pid, name);
        return lstat(path, &status) != 0 && errno == ENOENT;
    }
    /* The shim's data directory was deleted. The prefix comparison also matches if it was first
     * renamed to DATA.old or similar. */
    if (strncmp(dir, search->shims, strlen(search->shims) - strlen("/shims")) == 0 &&
        strstr(dir, "/shims" DELETED) != NULL) {
        return true;
    }
    return is_shim_in_former_data_dir(search, pid);
}

/* Returns whether the process name of `pid` is that of a shim. Reads comm because, unlike cmdline,
 * that does not block if the process hangs in the kernel. */
static bool has_shim_process_name(pid_t pid)
{
    char path[PROC_PATH_MAX];
    struct buf name;
    (void)snprintf(path, sizeof(path), "/proc/%d/comm", (int)pid);
    buf_init(&name, PATH_MAX);
    const bool is_named =
        file_read(path, &name, NULL) == ERR_OK && bytes_eq_str(buf_bytes(&name), SHIM_NAME "\n");
    buf_done(&name);
    return is_named;
}

bool orphans_identify_shim(pid_t pid, char ret_name[SHIM_NAME_MAX + 1], char ret_dir[PATH_MAX])
{
    char path[PROC_PATH_MAX];
    (void)snprintf(path, sizeof(path), "/proc/%d/cmdline", (int)pid);
    FILE *title = has_shim_process_name(pid) ? fopen(path, "re") : NULL;
    if (title == NULL) {
        return false;
    }
    _Static_assert(SHIM_NAME_MAX == 80, "the width in the format");
    const bool is_shim = fscanf(title, SHIM_NAME " %80[a-z0-9.-]", ret_name) == 1;
    (void)fclose(title);
    (void)snprintf(path, sizeof(path), "/proc/%d/cwd", (int)pid);
    const ssize_t len = is_shim ? readlink(path, ret_dir, PATH_MAX - 1) : -1;
    ret_dir[len > 0 ? len : 0] = '\0';
    return len > 0;
}

static void stop_if_orphan(struct orphaned_shim_search *search, pid_t pid)
{
    char name[SHIM_NAME_MAX + 1];
    char dir[PATH_MAX];
    if (!orphans_identify_shim(pid, name, dir)) {
        return;
    }
    /* Open the pidfd before the checks, so that no signal is delivered if the pid is reused in the
     * meantime. */
    const int handle = pidfd_open(pid, 0);
    if (handle < 0) {
        return;
    }
    if (is_orphan(search, pid, name, dir) && pidfd_send_signal(handle, SIGTERM, NULL, 0) == 0) {
        log_event(LOG_ORPHAN_STOPPED, "instance=%.*s pid=%d directory=%s", (int)strcspn(name, "."),
                  name, (int)pid, dir);
        if (buf_append(&search->found, bytes_of(&handle, sizeof(handle))) == ERR_OK) {
            return;
        }
    }
    (void)close(handle);
}

static bool exits_before_deadline(int handle, clk_ns until)
{
    const clk_ns now = loop_clock();
    const int wait_ms = until > now ? (int)((until - now) / CLK_MS(1)) : 0;
    return poll(&(struct pollfd){handle, POLLIN, 0}, 1, wait_ms) == 1;
}

/* Waits up to GRACE_MS for the orphaned shims to exit, and then kills the remaining shims. The
 * kernel also kills the processes of a killed shim (ADR 0051). */
static void await_or_kill_orphans(const struct buf *found)
{
    const clk_ns until = loop_clock() + CLK_MS(GRACE_MS);
    for (size_t at = 0; at < found->len; at += sizeof(int)) {
        int handle = -1;
        memcpy(&handle, found->data + at, sizeof(handle));
        if (!exits_before_deadline(handle, until)) {
            (void)pidfd_send_signal(handle, SIGKILL, NULL, 0);
        }
        (void)close(handle);
    }
}

/* Writes the canonical path of `data`/shims to `dest`, even if the data directory does not exist
 * yet. Returns false on failure. */
static bool resolve_shims_path(const char *data, char *dest, size_t size)
{
    char real[PATH_MAX];
    char parent[PATH_MAX];
    if (realpath(data, real) != NULL) {
        return snprintf(dest, size, "%s/shims", real) < (int)size;
    }
    size_t len = strlen(data);
    while (len > 1 && data[len - 1] == '/') {
        len--;
    }
    const char *slash = memrchr(data, '/', len);
    const int name = slash == NULL ? 0 : (int)(slash - data) + 1;
    (void)snprintf(parent, sizeof(parent), "%.*s.", name, data);
    return realpath(parent, real) != NULL &&
           snprintf(dest, size, "%s/%.*s/shims", strcmp(real, "/") == 0 ? "" : real,
                    (int)len - name, data + name) < (int)size;
}

static void find_and_stop_orphans(struct orphaned_shim_search *search)
{
    DIR *proc = opendir("/proc");
    if (proc == NULL) {
        return;
    }
    for (const struct dirent *entry; (entry = readdir(proc)) != NULL;) {
        uint64_t pid = 0;
        if (text_parse_u64(bytes_of_str(entry->d_name), &pid) == ERR_OK) {
            stop_if_orphan(search, (pid_t)pid);
        }
    }
    (void)closedir(proc);
}

void orphans_stop_in_dir(int shims_dir)
{
    struct orphaned_shim_search *search = mem_alloc(sizeof(*search));
    (void)snprintf(search->shims, sizeof(search->shims), "/proc/self/fd/%d", shims_dir);
    buf_init(&search->found, ORPHANS_MAX * sizeof(int));
    find_and_stop_orphans(search);
    for (size_t at = 0; at < search->found.len; at += sizeof(int)) {
        (void)close((int)get_u32(search->found.data + at));
    }
    buf_done(&search->found);
    mem_free(search);
}

void orphans_stop(const struct node_cfg *cfg)
{
    struct orphaned_shim_search *search = mem_alloc(sizeof(*search));
    struct stat data;
    search->cfg = cfg;
    search->owner = stat(cfg->data_dir, &data) == 0 ? data.st_uid : geteuid();
    buf_init(&search->found, ORPHANS_MAX * sizeof(int));
    read_data_dir_identity_and_peers(cfg->data_dir, &search->own);
    if (!search->own.is_held &&
        resolve_shims_path(cfg->data_dir, search->shims, sizeof(search->shims))) {
        find_and_stop_orphans(search);
        await_or_kill_orphans(&search->found);
    }
    if (search->own.predecessor != 0) {
        char path[PATH_MAX];
        (void)snprintf(path, sizeof(path), "%s/" RECOVER_PREDECESSOR_FILE, cfg->data_dir);
        (void)unlink(path);
    }
    buf_done(&search->found);
    mem_free(search);
}
