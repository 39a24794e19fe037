/* The main loop of the router process, and its connection to the server. See router.h. */
#include "network/router.h"

#include "bytes/buf_local.h"
#include "loop/loop.h"
#include "mem/mem.h"
#include "netplan/netplan_guard.h"
#include "network/network_priv.h"
#include "process/owner.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <limits.h>
#include <linux/capability.h>
#include <signal.h>
#include <stdio.h>
#include <sys/epoll.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define WARNING_TIME CLK_S(60)

enum {
    TICK_MS = 250,
    FILTER_SILENT_TICKS = 10,
    FILTER_LIFELINE_FD = STDERR_FILENO + 2,
    RESTORE_LIMIT_S = 5 /* wg waits forever for a wireguard-go that hangs */
};

bool router_watch_start(struct router *router, struct router_fd_watch *watch, uint32_t events)
{
    struct epoll_event event = {.events = events, .data.ptr = watch};
    return epoll_ctl(router->epoll, EPOLL_CTL_ADD, watch->fd, &event) == 0;
}

void router_watch_close(struct router *router, struct router_fd_watch *watch)
{
    if (watch->fd >= 0) {
        /* Closing is not enough, because a child may still have a copy of the descriptor. */
        (void)epoll_ctl(router->epoll, EPOLL_CTL_DEL, watch->fd, NULL);
        (void)close(watch->fd);
        watch->fd = -1;
    }
}

/* ---- the server ------------------------------------------------------------------------------ */

static void apply_network_plan(struct router *router, struct bytes plan)
{
    router->failure.text[0] = '\0';
    router->is_rejected = !netplan_is_valid(plan);
    if (!router->is_rejected) {
        router_tunnel_apply_plan(router, plan);
        router_calls_apply_plan(router, plan);
        router_ports_apply_plan(router, plan);
        router_processes_apply_plan(router);
        router_relay_resume(router);
        router_reset_apply_plan(router, plan);
        router->firewall.is_due = router->filter.is_guard_due = true;
    }
}

static void receive_plan_from_server(struct router *router, struct router_fd_watch *watch)
{
    struct handover_sockets sockets;
    const ssize_t got =
        handover_receive_with_fds(watch->fd, router->buffer, sizeof(router->buffer), &sockets);
    if (got < 0 && errno == EAGAIN) {
        return;
    }
    if (sockets.count > 0) {
        router->takes_reports = true;
        router->tunnel.is_report_due = true;
        router_calls_set_sockets(router, &sockets);
        router_relay_resume(router);
        return;
    }
    if (got <= 0 ||
        buf_append(&router->arriving, bytes_of(router->buffer + 1, (size_t)got - 1)) != ERR_OK) {
        router_watch_close(router, watch);
    } else if (router->buffer[0] != 0) {
        apply_network_plan(router, buf_bytes(&router->arriving));
        buf_done(&router->arriving);
        router->owes_reply = true;
    }
}

/* Only the server's user can reach the socket, which is in the shims' directory. */
static void on_server_connects(struct router *router, struct router_fd_watch *watch)
{
    const int fd = accept4(watch->fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd < 0) {
        return;
    }
    router_watch_close(router, &router->server);
    router->server = (struct router_fd_watch){fd, receive_plan_from_server};
    router->owes_reply = false;
    router->takes_reports = false;
    buf_done(&router->arriving);
    if (!router_watch_start(router, &router->server, EPOLLIN)) {
        router_watch_close(router, &router->server);
    }
}

void router_announce_change(struct router *router)
{
    if (router->server.fd >= 0) {
        (void)send(router->server.fd, &(char){ROUTER_PORT_FAILED}, 1, MSG_DONTWAIT | MSG_NOSIGNAL);
    }
}

bool router_send_report(struct router *router, struct bytes message)
{
    return router->server.fd >= 0 && router->takes_reports &&
           send(router->server.fd, message.data, message.len, MSG_DONTWAIT | MSG_NOSIGNAL) > 0;
}

void router_warn(struct router *router, const char *text)
{
    if (router->now < router->warning_until) {
        return;
    }
    router->warning_until = router->now + WARNING_TIME;
    (void)err_note_set(&router->warning, ERR_FULL, "%s", text);
    router_announce_change(router);
}

static void reply_to_server(struct router *router)
{
    _Static_assert(1 + ERR_NOTE_MAX + UINT8_MAX <= ROUTER_REPLY_MAX, "all node IDs fit");
    char reply[ROUTER_REPLY_MAX];
    const char *fatal = router->is_rejected ? ROUTER_IS_OLDER : router->firewall.failure.text;
    /* A missing guard may last, and must not hide the other warnings. */
    const char *filter = router->filter.problem.text;
    const bool is_blocked = filter[0] != '\0' && strcmp(filter, RELOAD_GUARD_FAILED) != 0;
    const char *lasting = is_blocked ? filter : router->failure.text;
    const char *minor = router->now < router->warning_until ? router->warning.text : filter;
    const char *partial = lasting[0] != '\0' ? lasting : minor;
    const enum router_plan_result result = fatal[0] != '\0'     ? ROUTER_FAILED
                                           : partial[0] != '\0' ? ROUTER_PORT_FAILED
                                                                : ROUTER_DONE;
    reply[0] = (char)result;
    const size_t len = 1 + (size_t)snprintf(reply + 1, ERR_NOTE_MAX, "%s",
                                            result == ROUTER_FAILED ? fatal : partial);
    const size_t lost = router_reset_list_lost_nodes(router, (uint8_t *)reply + len + 1);
    (void)send(router->server.fd, reply, lost > 0 ? len + 1 + lost : len,
               MSG_DONTWAIT | MSG_NOSIGNAL);
    router->owes_reply = false;
}

/* ---- the machine's other firewalls ----------------------------------------------------------- */

static void on_filter_message(struct router *router, struct router_fd_watch *watch)
{
    char message[1 + ERR_NOTE_MAX] = "";
    if (recv(watch->fd, message, sizeof(message) - 1, 0) <= 0) {
        router_watch_close(router, watch);
    }
    router->filter.is_pending = router->filter.is_pending && watch->fd >= 0 && message[0] == 0;
    router->filter.silent_ticks = 0;
    if (message[1] != '\0' && strcmp(router->filter.problem.text, message + 1) != 0 &&
        !router->owes_reply) {
        router_announce_change(router);
    }
    (void)err_note_set(&router->filter.problem, ERR_DENIED, "%s", message + 1);
}

/* Makes the server repeat its plan, whose reply then waits for the silent filter process. The
 * server replaces a router whose reply stays late, and the filter process with it. */
static void check_filter_progress(struct router *router)
{
    struct router_filter *filter = &router->filter;
    if (filter->watch.fd >= 0 && filter->is_needed &&
        ++filter->silent_ticks == FILTER_SILENT_TICKS) {
        router_announce_change(router);
    }
}

/* Makes the kernel kill this process and its programs when the pipe's writer exits. That also ends
 * a filter process that hangs, which a router without root could not signal. */
static bool die_with_writer_of(int lifeline)
{
    return dup2(lifeline, FILTER_LIFELINE_FD) >= 0 && setpgid(0, 0) == 0 &&
           fcntl(FILTER_LIFELINE_FD, F_SETFD, FD_CLOEXEC) == 0 &&
           fcntl(lifeline, F_SETOWN, -getpid()) == 0 && fcntl(lifeline, F_SETSIG, SIGKILL) == 0 &&
           fcntl(lifeline, F_SETFL, O_ASYNC) == 0;
}

/* Call this before the router gives up root. */
static bool start_filter_process(struct router *router)
{
    int ends[2];
    int lifeline[2]; /* the router keeps the writing end until it exits */
    router->filter.watch = (struct router_fd_watch){-1, on_filter_message};
    if (geteuid() != 0) {
        return true;
    }
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0 ||
        pipe2(lifeline, O_CLOEXEC) != 0) {
        return false;
    }
    const pid_t child = fork();
    if (child == 0) {
        const int fd = STDERR_FILENO + 1;
        if (dup2(ends[1], fd) < 0 || fcntl(fd, F_SETFD, FD_CLOEXEC) != 0 || chdir("/") != 0 ||
            !die_with_writer_of(lifeline[0])) {
            _exit(1);
        }
        closefrom(FILTER_LIFELINE_FD + 1);
        host_filter_main(fd, router->node.tag);
    }
    (void)close(ends[1]);
    (void)close(lifeline[0]);
    router->filter.watch.fd = ends[0];
    return child > 0 && router_watch_start(router, &router->filter.watch, EPOLLIN);
}

/* The other firewalls stay open for as long as the node has its table. */
static void update_filter(struct router *router)
{
    struct router_filter *filter = &router->filter;
    const bool is_needed = router->firewall.may_have_table && router->firewall.may_have_links;
    if (filter->watch.fd >= 0 && !filter->is_pending && filter->is_needed != is_needed) {
        filter->is_needed = is_needed;
        const uint8_t request = is_needed ? HOST_FILTER_OPEN : HOST_FILTER_CLOSE;
        filter->is_pending = send(filter->watch.fd, &request, 1, MSG_NOSIGNAL) == 1;
    }
}

/* The guard drops the packets that the table has not marked, so it waits for the plan's table. */
static void update_reload_guard(struct router *router)
{
    struct router_filter *filter = &router->filter;
    if (!filter->is_guard_due || filter->watch.fd < 0 || filter->is_pending ||
        router->firewall.child != 0 || router->firewall.failure.text[0] != '\0') {
        return;
    }
    BUF_LOCAL(request, ROUTER_BUFFER_BYTES);
    filter->is_guard_due = false;
    CHECK_OK(buf_append(&request, bytes_of(&(uint8_t){HOST_FILTER_GUARD}, 1)));
    if (netplan_copy_guard_entries(buf_bytes(&router->plan), &request) == ERR_OK &&
        !bytes_eq(buf_bytes(&request), buf_bytes(&filter->guard_request)) &&
        send(filter->watch.fd, request.data, request.len, MSG_NOSIGNAL) > 0) {
        filter->is_pending = true;
        buf_clear(&filter->guard_request);
        CHECK_OK(buf_append(&filter->guard_request, buf_bytes(&request)));
    }
}

/* ---- starting and ending --------------------------------------------------------------------- */

/* Takes an fcntl lock, because a flock on this directory would make flotilla-monitor conclude that
 * it has been replaced. The descriptor stays open until the shim exits. */
void router_hold_keepalive_lock(void)
{
    const int fd = open(".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    (void)fcntl(fd, F_OFD_SETLK, &(struct flock){.l_type = F_RDLCK});
}

static bool has_shims(void)
{
    const int fd = open(".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) {
        return errno != ENOENT;
    }
    struct flock lock = {.l_type = F_WRLCK};
    const bool is_held = fcntl(fd, F_OFD_GETLK, &lock) != 0 || lock.l_type != F_UNLCK;
    (void)close(fd);
    return is_held;
}

/* During an upgrade no server is connected, but the old gateway still needs the tunnel. */
static bool is_router_needed(const struct router *router)
{
    return router->server.fd >= 0 || router_firewall_has_unneeded_rules(router) ||
           (router->tunnel.plan.len > 0 && router_calls_has_proxy(router)) ||
           (router->plan.len > 0 && (router->connection_count > 0 || has_shims()));
}

/* Switches from root to the server's user, and keeps the two network capabilities if the process
 * has them. CAP_NET_ADMIN is also passed on to nft. */
static bool drop_root_privileges(uid_t owner, gid_t group)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct had[_LINUX_CAPABILITY_U32S_3] = {{0}};
    if (geteuid() == owner) {
        return true;
    }
    if (syscall(SYS_capget, &header, had) != 0 || prctl(PR_SET_KEEPCAPS, 1, 0, 0, 0) != 0 ||
        setgroups(0, NULL) != 0 || setresgid(group, group, group) != 0 ||
        setresuid(owner, owner, owner) != 0) {
        return false;
    }
    const uint32_t bits = had[0].permitted & (1u << CAP_NET_ADMIN | 1u << CAP_NET_BIND_SERVICE);
    struct __user_cap_data_struct kept[_LINUX_CAPABILITY_U32S_3] = {{bits, bits, bits}};
    if (syscall(SYS_capset, &header, kept) != 0) {
        return false;
    }
    (void)prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, CAP_NET_ADMIN, 0, 0);
    return prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 && prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) == 0;
}

/* Waits until a previous router has exited, since that router may still be deleting the table. */
static bool enter_and_lock_shims_dir(int home, uid_t owner)
{
    struct stat status;
    if (fstat(home, &status) != 0 || status.st_uid != owner || fchdir(home) != 0) {
        return false;
    }
    const int lock = open(ROUTER_LOCK_FILE, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (lock < 0 || flock(lock, LOCK_EX) != 0) {
        return false;
    }
    router_record_binary(lock);
    return true;
}

/* A child does the work with the router's privileges, because the server's user wrote the file. */
void router_restore_tunnel(const char *data_dir)
{
    char path[PATH_MAX];
    struct stat data;
    (void)snprintf(path, sizeof(path), "%.4000s/shims/" ROUTER_TUNNEL_FILE, data_dir);
    if (geteuid() != 0 || stat(data_dir, &data) != 0 || access(path, F_OK) != 0) {
        return;
    }
    const pid_t child = fork();
    if (child > 0) {
        (void)waitpid(child, NULL, 0);
    } else if (child == 0) {
        (void)alarm(RESTORE_LIMIT_S);
        if (drop_root_privileges(data.st_uid, process_owner_group(&data)) && chdir(data_dir) == 0 &&
            chdir("shims") == 0 &&
            flock(open(ROUTER_LOCK_FILE, O_RDONLY | O_CLOEXEC), LOCK_EX | LOCK_NB) == 0) {
            struct router *router = mem_alloc(sizeof(*router));
            router->epoll = epoll_create1(EPOLL_CLOEXEC);
            router->node.owner = data.st_uid;
            router_tunnel_init(router);
            router_tunnel_apply_saved_plan(router);
        }
        _exit(0);
    }
}

/* Handles at most one event, so that a handler may free any watch. */
static void handle_next_event(struct router *router)
{
    struct epoll_event event;
    const int count = epoll_wait(router->epoll, &event, 1, TICK_MS);
    router->now = loop_clock();
    if (count == 1) {
        struct router_fd_watch *watch = event.data.ptr;
        watch->on_ready(router, watch);
    }
    router_firewall_update(router);
    update_reload_guard(router);
    update_filter(router);
    if (router->owes_reply && router->firewall.child == 0 && !router->filter.is_pending &&
        router->filter.silent_ticks < FILTER_SILENT_TICKS) {
        reply_to_server(router);
    }
}

void router_main(int listener, int home, uid_t owner, gid_t group)
{
    struct router *router = mem_alloc(sizeof(*router));
    router->epoll = epoll_create1(EPOLL_CLOEXEC);
    router->node.tag = veth_hash_of_node_directory(home);
    router->node.owner = owner;
    router->listener = (struct router_fd_watch){listener, on_server_connects};
    router->server.fd = -1;
    buf_init(&router->arriving, NETPLAN_BYTES_MAX);
    buf_init(&router->plan, NETPLAN_BYTES_MAX);
    buf_init(&router->filter.guard_request, ROUTER_BUFFER_BYTES);
    buf_init(&router->calls.callers, NETPLAN_BYTES_MAX);
    router_tunnel_init(router);
    list_init(&router->replaced_instances);
    list_init(&router->ports);
    list_init(&router->connections);
    list_init(&router->flows);
    list_init(&router->silent_machines);
    list_init(&router->dns_connections);
    if (setsid() < 0 || !start_filter_process(router) || !drop_root_privileges(owner, group) ||
        !enter_and_lock_shims_dir(home, owner) || fcntl(listener, F_SETFL, O_NONBLOCK) != 0 ||
        !router_watch_start(router, &router->listener, EPOLLIN)) {
        _exit(1);
    }
    router_firewall_init(router);
    const bool has_filter = router->filter.watch.fd >= 0;
    for (clk_ns tick_at = loop_clock() + CLK_MS(TICK_MS);;) {
        const bool had_server = router->server.fd >= 0;
        handle_next_event(router);
        if (router->now < tick_at && (!had_server || router->server.fd >= 0)) {
            continue;
        }
        if (!is_router_needed(router)) {
            break;
        }
        /* Only a new router has the privileges to start the filter process again. */
        if (has_filter && router->filter.watch.fd < 0 && router->server.fd >= 0) {
            _exit(1);
        }
        check_filter_progress(router);
        router_relay_tick(router);
        router_calls_report_activity(router);
        router_processes_tick(router);
        router_tunnel_tick(router);
        router_dns_tick(router);
        router_reset_tick(router);
        router_firewall_reload_if_missing(router);
        tick_at = router->now + CLK_MS(TICK_MS);
    }
    router_watch_close(router, &router->listener);
    /* A router that never got a plan leaves the table of its predecessor to running containers. */
    if (!has_shims()) {
        router->firewall.may_linger = false;
        router_tunnel_discard_unsent_data(router);
        apply_network_plan(router, bytes_of(NULL, 0));
        router_processes_remove_hosts_files();
    }
    while (router->firewall.is_due || router->firewall.child != 0 || router->filter.is_pending) {
        handle_next_event(router);
    }
    _exit(0);
}
