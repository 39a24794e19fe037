/* Checks that the node's helper processes make progress, and lists the hangs as problems (ADR
 * 0191). A helper of any version shows progress by reading from its socket. The spawner resumes or
 * kills a helper, and the code that handles the helper's exit then replaces it.
 *
 * Also observes the progress of the instances, which lifecycle_hang.h judges (ADR 0202). */
#include "bytes/buf_local.h"
#include "level/level.h"
#include "manifest/manifest_database.h"
#include "network/router.h"
#include "problem/problem_outage.h"
#include "process/stall.h"
#include "process/watchdog.h"
#include "service_health/service_health.h"
#include "shim/spawner.h"
#include "supervisor/monitor.h"
#include "supervisor/supervisor_network.h"

#include <errno.h>
#include <stdio.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define CHECK_EVERY CLK_S(HANG_CHECK_S)

/* Numbers of checks. The router may wait for wireguard-go, and the monitor for a silent peer. */
enum {
    INSPECT_EVERY = 3,
    DIRECT_PROBE_EVERY = 5,
    TCP_SERVER_LIMIT = 3,
    WIREGUARD_LIMIT = 6,
    SHIM_LIMIT = 10,
    ROUTER_LIMIT = 10,
    MONITOR_LIMIT = 12,
    SPAWNER_LIMIT = 11,
    LOST_ROOT_LIMIT = 2
};

struct hang_check {
    bool is_overloaded;
    bool has_stall;
    char hung[WATCHDOG_PART_BYTES]; /* a helper to kill, or "" */
};

static bool is_hung(struct hang_check *check, struct stall_counter *counter, bool has_progress,
                    uint32_t limit)
{
    check->has_stall = check->has_stall || !has_progress;
    return (has_progress || !check->is_overloaded) && stall_count(counter, has_progress, limit);
}

static void kill_helper(struct hang_check *check, const char *part)
{
    (void)snprintf(check->hung, sizeof(check->hung), "%s", part);
}

/* An instance ends with its shim, so a shim that cannot restart itself stays until the instance
 * has to end anyway. A shim in any other state than SHIM_RUNNING may be busy with the instance's
 * files for minutes. */
static void check_shim(struct hang_check *check, struct shim *shim)
{
    char part[WATCHDOG_PART_BYTES];
    struct stall_counter *counter = shim_stall_counter(shim);
    const bool has_read = shim_ping(shim);
    if (is_hung(check, counter, has_read || shim_status(shim)->state != SHIM_RUNNING, SHIM_LIMIT)) {
        (void)snprintf(part, sizeof(part), "%s%.*s", SPAWNER_SHIM_TITLE,
                       BYTES_PRINT(shim_name(shim)));
        watchdog_report(part, WATCHDOG_HANGS);
        if (shim_is_run_to_end(shim)) {
            kill_helper(check, part);
        }
    }
}

/* A router that reads but never completes a plan waits for a child that hangs. */
static bool has_router_progress(struct supervisor *s)
{
    const struct supervisor_network *network = s->network;
    const bool is_plan_late = network->router >= 0 && network->is_sending &&
                              loop_now(s->controller.loop) > network->sent_at + CHECK_EVERY;
    return stall_ping(&s->hangs.router, network->router) && !is_plan_late;
}

static void close_wireguard_query(struct supervisor_hang_watch *hangs)
{
    if (hangs->wireguard_socket >= 0) {
        (void)close(hangs->wireguard_socket);
        hangs->wireguard_socket = -1;
    }
}

/* Queries the configuration socket of wireguard-go, which does not exist if the kernel provides the
 * link. Returns false while the previous query has no response. */
static bool has_wireguard_progress(struct supervisor *s)
{
    static const struct sockaddr_un ADDRESS = {AF_UNIX,
                                               "/run/wireguard/" NETPLAN_TUNNEL_LINK_NAME ".sock"};
    static const char QUERY[] = "get=1\n\n";
    int *fd = &s->hangs.wireguard_socket;
    if (*fd >= 0 && recv(*fd, &(char){0}, 1, 0) < 0 && errno == EAGAIN) {
        return false;
    }
    close_wireguard_query(&s->hangs);
    if (netplan_has_kind(buf_bytes(&s->network->plan), NETPLAN_TUNNEL)) {
        *fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    }
    if (*fd >= 0 && (connect(*fd, (const struct sockaddr *)&ADDRESS, sizeof(ADDRESS)) != 0 ||
                     send(*fd, QUERY, strlen(QUERY), MSG_NOSIGNAL) < 0)) {
        close_wireguard_query(&s->hangs);
    }
    return true;
}

/* If a root spawner's spare has failed too, only a restart of the server brings root back. */
static void check_spawner(struct supervisor *s, struct hang_check *check)
{
    struct supervisor_hang_watch *hangs = &s->hangs;
    struct spawner *spawner = s->deps.spawner;
    if (is_hung(check, &hangs->spawner, stall_ping(&hangs->spawner, spawner->fd), SPAWNER_LIMIT)) {
        if (spawner_kill(spawner)) {
            watchdog_report(SPAWNER_NAME, WATCHDOG_REPLACED);
        } else {
            watchdog_report(SPAWNER_NAME, WATCHDOG_HANGS);
            watchdog_restart_if_due(SPAWNER_NAME, hangs->spawner.failed * CHECK_EVERY,
                                    SPAWNER_LIMIT * CHECK_EVERY);
        }
    }
    if (spawner_needs_restart(spawner)) {
        hangs->without_root += CHECK_EVERY;
        watchdog_restart_if_due(SPAWNER_NAME, hangs->without_root, LOST_ROOT_LIMIT * CHECK_EVERY);
    }
}

/* ---- instances ------------------------------------------------------------------------------- */

static bool accepts_progress_probe(const struct supervised_instance *it)
{
    const struct manifest *m = &it->manifest;
    const bool speaks_http = manifest_declares_http(m) || m->health.ready.get.len > 0 ||
                             m->health.ready.grpc ||
                             (m->route.count > 0 && m->protocol != MANIFEST_TCP);
    return manifest_is_second_edition(m) && speaks_http && it->lifecycle.was_ready &&
           (it->lifecycle.has_served || m->health.ready.notify) && it->ports[0].number != 0;
}

static bool is_request_overdue(const struct supervised_instance *it)
{
    return load_report_has_activity(it->supervisor->deps.reporter, it->id, false);
}

/* No gateway sees the calls of discovery clients or those to a published port, and none calls an
 * instance that is not ready. */
static bool is_response_awaited(const struct supervised_instance *it)
{
    return is_request_overdue(it) ||
           (it->supervisor->hangs.checks % DIRECT_PROBE_EVERY == 0 &&
            (it->lifecycle.ready_fails > 0 ||
             (it->manifest.publish.count > 0 && it->manifest.proxy_protocol.count == 0) ||
             direct_callers_exist(&it->callers, supervised_loop_time(it))));
}

static uint16_t listening_port(const struct supervised_instance *it)
{
    return it->memo.mapped_count > 0 ? it->memo.mapped[0].number : it->ports[0].number;
}

/* A spawner of an older version does not let the server see past ProtectProc=. Overload would then
 * look like a hang. */
static bool is_hidden(const struct supervised_instance *it)
{
    char text[2];
    const pid_t pid = (pid_t)shim_status(it->shim)->pid;
    return stall_read_task_file(pid, "stat", text, sizeof(text))[0] == '\0';
}

/* True if connections have waited since the last check, and the server has not worked on them. */
static bool is_backlog_stuck(struct supervised_instance *it, pid_t program)
{
    struct process_backlog *backlog = &it->progress.backlog;
    const uint64_t unaccepted = backlog->unaccepted;
    const uint64_t first_unread = backlog->first_unread;
    const bool has_worked = process_update_backlog(program, listening_port(it), backlog);
    return (unaccepted > 0 && !has_worked) ||
           (first_unread != 0 && first_unread == backlog->first_unread);
}

/* The kernel completes the TCP probes of a hung database, and no other probe suits every protocol.
 * Such a server may still serve some clients, so it is only listed, and stays ready. */
static void check_tcp_server(struct supervised_instance *it)
{
    const struct node *node = it->supervisor->controller.node;
    struct supervised_progress *progress = &it->progress;
    if (accepts_progress_probe(it) || !it->lifecycle.was_ready ||
        (it->manifest.protocol != MANIFEST_TCP && !manifest_may_be_database(&it->manifest))) {
        progress->stalled_checks = 0;
        return;
    }
    const bool is_suspect =
        progress->stalled_checks > 0 ||
        problem_list_has_failing_caller(problems_current(node), problem_monitor_graph(node),
                                        it->manifest.name);
    pid_t program = 0;
    if ((!is_suspect && it->supervisor->hangs.checks % INSPECT_EVERY != 0) ||
        process_is_stopped((pid_t)shim_status(it->shim)->pid, &program)) {
        return;
    }
    progress->stall = NULL;
    if (process_has_stopped_child(program)) {
        progress->stall = "one of its processes was stopped by a signal";
    } else if (is_suspect && is_backlog_stuck(it, program)) {
        progress->stall = "the port is open, but the process does not read what clients send";
    }
    progress->stalled_checks = progress->stall != NULL ? progress->stalled_checks + 1 : 0;
}

/* A stalled TCP server is ready by its report, so only the list of problems has it. */
static void find_stalled_dependency(const struct problem_list *problems,
                                    struct service_health *health)
{
    for (struct reader r = reader_of(buf_bytes(health->dependencies));
         reader_left(&r) > 0 && health->down_dependency[0] == '\0';) {
        const struct bytes name = read_blob(&r, MANIFEST_NAME_MAX);
        if (problem_list_has(problems, PROBLEM_INSTANCE_UNRESPONSIVE, name)) {
            CHECK_OK(bytes_to_cstr(name, health->down_dependency, sizeof(health->down_dependency)));
        }
    }
}

static struct hang_observation observe_instance(struct supervised_instance *it)
{
    const struct supervisor *s = it->supervisor;
    const struct hang_state *hang = &it->lifecycle.hang;
    const struct manifest_gateway *gateway = &it->manifest.gateway;
    const bool is_inspection_due = s->hangs.checks % INSPECT_EVERY == 0;
    struct hang_observation seen = {
        .request_timeout_s =
            (uint32_t)(max_u64(gateway->timeout, gateway->try_timeout) / CLK_S(1))};
    pid_t program = 0;
    seen.is_stopped = (hang->is_suspect || is_inspection_due) &&
                      process_is_stopped((pid_t)shim_status(it->shim)->pid, &program);
    if (!accepts_progress_probe(it)) {
        seen.has_responded = !seen.is_stopped;
        return seen;
    }
    seen.has_responded =
        it->progress.has_responded || load_report_has_activity(s->deps.reporter, it->id, true);
    seen.is_awaited = is_response_awaited(it);
    it->progress.has_responded = false;
    supervised_adapt_progress_probe(it, seen.has_responded);
    if (!hang->is_suspect || seen.has_responded) {
        buf_done(&it->progress.backlog.abandoned);
        it->progress.backlog.unaccepted = 0;
    } else if (is_inspection_due && hang->verdict != HANG_AWAITS_DEPENDENCY) {
        seen.has_worked = is_hidden(it) || process_update_backlog(program, listening_port(it),
                                                                  &it->progress.backlog);
    }
    return seen;
}

static void describe_hang(struct supervised_instance *it, const char *dependency)
{
    static const char *const ENDINGS[] = {
        [HANG_OBSERVED] = "",
        [HANG_NEEDS_OPERATOR] = "; only a liveness probe or an operator restarts this service",
        [HANG_AWAITS_DEPENDENCY] = "; not restarted, because a dependency is down: ",
        [HANG_BACKING_OFF] = "; backing off before the next restart",
        [HANG_DUE] = HANG_DUE_TEXT,
        [HANG_RESTART] = HANG_DUE_TEXT};
    const struct hang_state *hang = &it->lifecycle.hang;
    const char *symptom = hang->is_stopped ? HANG_STOPPED_TEXT : HANG_SILENT_TEXT;
    const char *ending = hang->verdict == HANG_OBSERVED && !hang->is_stopped
                             ? "; if requests may take this long, raise gateway.timeout"
                             : ENDINGS[hang->verdict];
    (void)err_note_set(&it->progress.text, ERR_OK, "%s%s%s", symptom, ending,
                       hang->verdict == HANG_AWAITS_DEPENDENCY ? dependency : "");
    if (hang->verdict == HANG_RESTART) {
        supervised_set_status_message(it, bytes_of_str(symptom));
    }
}

static void check_instance(struct supervised_instance *it, bool is_node_overloaded)
{
    const struct controller *controller = &it->supervisor->controller;
    struct hang_state *hang = &it->lifecycle.hang;
    const enum hang_verdict before = hang->verdict;
    struct hang_observation seen = observe_instance(it);
    BUF_LOCAL(dependencies, SIZE_MAX);
    struct service_health health = {.name = it->manifest.name,
                                    .graph = problem_monitor_graph(controller->node),
                                    .dependencies = &dependencies};
    if (is_node_overloaded && hang->is_suspect && !seen.has_responded && !seen.is_stopped) {
        seen.starvation = process_measure_starvation((pid_t)shim_status(it->shim)->pid, CHECK_EVERY,
                                                     &it->progress.cpu);
    } else {
        it->progress.cpu = 0;
    }
    if (hang->silence > 0) {
        seen.may_restart = hang_may_restart(&it->manifest);
        seen.is_turn_of_peer =
            node_peek(controller->edge, 0, service_health_read, &health) != ERR_OK ||
            health.is_restarting ||
            (health.next_restart != 0 && health.next_restart < it->key.number);
        find_stalled_dependency(problems_current(controller->node), &health);
        seen.is_dependency_down = health.down_dependency[0] != '\0';
    }
    hang_update(hang, &it->progress.backoff, &seen);
    if (hang->is_suspect && accepts_progress_probe(it)) {
        supervised_probe_progress(it, hang->silence == 0 && !is_request_overdue(it) &&
                                          it->lifecycle.ready_fails == 0);
    }
    if (hang->verdict != HANG_NONE) {
        describe_hang(it, health.down_dependency);
    }
    if (hang->verdict != HANG_NONE || before != HANG_NONE) {
        supervised_schedule_evaluation(it);
    }
}

/* An earlier version would never make an instance ready again after a report of a hang. */
static void check_instances(struct supervisor *s, bool is_node_overloaded)
{
    MAP_FOREACH (node, &s->instances) {
        struct supervised_instance *it = CONTAINER_OF(node, struct supervised_instance, by_key);
        const struct instance_lifecycle *lifecycle = &it->lifecycle;
        if (lifecycle->manifest != NULL && lifecycle->process == LIFECYCLE_RUNNING &&
            !lifecycle->runs_once && lifecycle->desired != FLEET_GONE &&
            !shim_status(it->shim)->is_frozen && node_level(s->controller.node) >= LEVEL_SIXTH) {
            check_instance(it, is_node_overloaded);
            check_tcp_server(it);
        } else {
            it->progress.stalled_checks = 0;
        }
    }
    load_report_clear_activity(s->deps.reporter);
}

/* ---- the timer and the problems -------------------------------------------------------------- */

static void check_progress(struct loop_timer *timer)
{
    struct supervisor *s = CONTAINER_OF(timer, struct supervisor, hangs.timer);
    struct supervisor_hang_watch *hangs = &s->hangs;
    struct spawner *spawner = s->deps.spawner;
    struct loop *loop = s->controller.loop;
    struct hang_check check = {.is_overloaded = suspicion_self_is_overloaded(
                                   loop_local_stall_clock(loop), loop_now(loop))};
    const int monitor = s->removal.monitor != 0 ? s->removal.socket : -1;
    /* On a busy machine, a timer that follows the wall clock may fire twice for one period. */
    if (hangs->checks > 1 && loop_now(loop) - hangs->checked_at < CHECK_EVERY / 2) {
        loop_timer_round(loop, timer, CHECK_EVERY, check_progress);
        return;
    }
    hangs->checked_at = loop_now(loop);
    watchdog_report_record();
    for (struct shim *shim = NULL;
         s->shims != NULL && (shim = shims_next(s->shims, shim)) != NULL;) {
        check_shim(&check, shim);
    }
    if (is_hung(&check, &hangs->monitor, stall_ping(&hangs->monitor, monitor), MONITOR_LIMIT)) {
        kill_helper(&check, MONITOR_NAME);
    }
    if (is_hung(&check, &hangs->router, has_router_progress(s), ROUTER_LIMIT)) {
        kill_helper(&check, ROUTER_NAME);
    }
    if (is_hung(&check, &hangs->wireguard, has_wireguard_progress(s), WIREGUARD_LIMIT)) {
        kill_helper(&check, SPAWNER_WIREGUARD);
    }
    check_spawner(s, &check);
    check_instances(s, check.is_overloaded);
    const bool is_due =
        hangs->checks++ % INSPECT_EVERY == 0 && (spawner->fd >= 0 || s->instances.count > 0);
    if (spawner_finish_inspection(spawner) && (is_due || check.has_stall) && s->shims != NULL) {
        shims_start_inspection(s->shims, node_config(s->controller.node)->data_dir, check.hung);
    }
    loop_timer_round(loop, timer, CHECK_EVERY, check_progress);
}

static enum err list_hangs(struct problem_source *source, struct problem_list *found)
{
    struct watchdog_incident incidents[WATCHDOG_INCIDENTS];
    const size_t count = watchdog_list_incidents(incidents);
    const struct supervisor *s = CONTAINER_OF(source, struct supervisor, hangs.problem_source);
    MAP_FOREACH (node, &s->instances) {
        const struct supervised_instance *it =
            CONTAINER_OF(node, struct supervised_instance, by_key);
        const bool hangs = it->lifecycle.hang.verdict != HANG_NONE;
        if (hangs || it->progress.stalled_checks >= TCP_SERVER_LIMIT) {
            const char *detail = hangs ? it->progress.text.text : it->progress.stall;
            problem_add(found, &(struct problem){.code = PROBLEM_INSTANCE_UNRESPONSIVE,
                                                 .subject = bytes_of_str(it->key.name),
                                                 .part = it->id,
                                                 .params = {PROBLEM_STRING("detail", detail)}});
        }
    }
    for (size_t i = 0; i < count; i++) {
        problem_add(found,
                    &(struct problem){.code = PROBLEM_PROCESS_UNRESPONSIVE,
                                      .part = bytes_of_str(incidents[i].part),
                                      .params = {PROBLEM_STRING("detail", incidents[i].detail)}});
    }
    return ERR_OK;
}

void supervisor_hangs_open(struct supervisor *s)
{
    s->hangs.wireguard_socket = -1;
    s->hangs.problem_source = (struct problem_source){.name = "hangs", .collect = list_hangs};
    problem_source_register(s->controller.node, &s->hangs.problem_source);
    loop_timer_after(s->controller.loop, &s->hangs.timer, 0, check_progress);
}

void supervisor_hangs_close(struct supervisor *s)
{
    problem_source_remove(s->controller.node, &s->hangs.problem_source);
    loop_timer_cancel(s->controller.loop, &s->hangs.timer);
    spawner_await_inspection(s->deps.spawner);
    close_wireguard_query(&s->hangs);
}
