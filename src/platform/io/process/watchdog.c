/* Runs the watchdog thread. See watchdog.h. If that thread blocks too, as on a lock of the thread
 * that hangs, systemd misses its messages and ends the server. */
#include "process/watchdog.h"

#include "log/log.h"
#include "log/log_queue.h"
#include "loop/loop_progress.h"
#include "mutex/mutex.h"
#include "process/stall.h"

#include <dirent.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define THREAD_LIMIT CLK_S(20)
/* The server must be back before the leader reschedules its instances, which it does after 15 s. */
#define URGENT_LIMIT CLK_S(7)
#define LISTED_TIME  CLK_S(60)
#define SYSTEMD_USEC "20000000"
#define DROP_IN      "/lib/systemd/system/flotilla.service.d/watchdog.conf"

enum {
    CHECK_EVERY_S = 1,
    SUCCESSOR_CHECKS = 3,
    DOUBLINGS_MAX = 10,
    CHECKS_TO_FORGET = 3600
};

static const char *const DETAILS[WATCHDOG_OUTCOMES] = {
    [WATCHDOG_HANGS] = "makes no progress",
    [WATCHDOG_RESUMED] = "was stopped by a signal, and was resumed",
    [WATCHDOG_REPLACED] = "made no progress, and was replaced",
    [WATCHDOG_EXITED] = "exited, and was replaced",
    [WATCHDOG_RESTARTED] = "made no progress, so the server was restarted"};

static struct {
    pthread_t thread;
    sem_t stop;
    char record[PATH_MAX];
    struct sockaddr_un systemd;
    socklen_t systemd_len; /* 0 if the server is not supervised */
    int socket;
    char keep_alive[64];
    _Atomic pid_t successor;
    atomic_uint doublings;
    pthread_mutex_t lock; /* guards the fields below */
    bool is_armed;
    char last_repair[WATCHDOG_PART_BYTES]; /* the text of the record for a reload */
    struct watchdog_incident incidents[WATCHDOG_INCIDENTS];
} watchdog = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* ---- incidents ------------------------------------------------------------------------------- */

static void list_incident(const char *part, enum watchdog_outcome outcome, clk_ns until,
                          bool *ret_is_repeated)
{
    const clk_ns now = loop_clock();
    mutex_lock(&watchdog.lock);
    struct watchdog_incident *slot = watchdog.incidents; /* the part's own, or else the oldest */
    for (size_t i = 1; i < WATCHDOG_INCIDENTS && strcmp(slot->part, part) != 0; i++) {
        struct watchdog_incident *other = &watchdog.incidents[i];
        if (strcmp(other->part, part) == 0 || other->listed_until < slot->listed_until) {
            slot = other;
        }
    }
    *ret_is_repeated = strcmp(slot->part, part) == 0 && slot->detail == DETAILS[outcome] &&
                       now < slot->listed_until;
    (void)snprintf(slot->part, sizeof(slot->part), "%s", part);
    slot->detail = DETAILS[outcome];
    slot->listed_until = until;
    if (outcome != WATCHDOG_HANGS) {
        (void)snprintf(watchdog.last_repair, sizeof(watchdog.last_repair), "0 =%u %llu %.90s",
                       (unsigned)outcome, (unsigned long long)until, part);
    }
    mutex_unlock(&watchdog.lock);
}

void watchdog_report(const char *part, enum watchdog_outcome outcome)
{
    bool is_repeated = false;
    list_incident(part, outcome, loop_clock() + LISTED_TIME, &is_repeated);
    if (outcome != WATCHDOG_HANGS || !is_repeated) {
        log_event(LOG_PROCESS_UNRESPONSIVE, "part=%s detail=%s", part, DETAILS[outcome]);
    }
}

size_t watchdog_list_incidents(struct watchdog_incident dest[WATCHDOG_INCIDENTS])
{
    const clk_ns now = loop_clock();
    size_t count = 0;
    mutex_lock(&watchdog.lock);
    for (size_t i = 0; i < WATCHDOG_INCIDENTS; i++) {
        if (now < watchdog.incidents[i].listed_until) {
            dest[count++] = watchdog.incidents[i];
        }
    }
    mutex_unlock(&watchdog.lock);
    return count;
}

/* Takes over the record's doublings, and returns its part. Returns NULL if there is no record. */
static const char *read_record(char text[WATCHDOG_PART_BYTES])
{
    char *part = NULL;
    const ssize_t len = readlink(watchdog.record, text, WATCHDOG_PART_BYTES - 1);
    if (len <= 0) {
        return NULL;
    }
    text[len] = '\0';
    const unsigned long doublings = strtoul(text, &part, 10);
    part += strspn(part, " ");
    if (part[0] != '=') { /* after a failed reload, a server reads its own record of a repair */
        watchdog.doublings = (unsigned)min_u64(doublings, DOUBLINGS_MAX);
    }
    return part;
}

/* A reload must not hide a repair that is still listed. Its record is "0 =OUTCOME UNTIL PART", and
 * `text` starts after the "=". All processes share the clock, until the machine restarts. */
static void list_inherited_repair(const char *text)
{
    char *rest = NULL;
    bool is_repeated = false;
    const unsigned long outcome = strtoul(text, &rest, 10);
    const clk_ns until = strtoull(rest, &rest, 10);
    const clk_ns now = loop_clock();
    if (outcome < WATCHDOG_OUTCOMES && until > now && until <= now + LISTED_TIME) {
        list_incident(rest + strspn(rest, " "), (enum watchdog_outcome)outcome, until,
                      &is_repeated);
    }
}

void watchdog_report_record(void)
{
    char text[WATCHDOG_PART_BYTES];
    const char *part = read_record(text);
    if (part == NULL || unlink(watchdog.record) != 0) {
        return;
    }
    if (part[0] == '=') {
        list_inherited_repair(part + 1);
    } else {
        watchdog_report(part, WATCHDOG_RESTARTED);
    }
}

void watchdog_restart_if_due(const char *part, clk_ns stalled, clk_ns limit)
{
    char text[WATCHDOG_PART_BYTES];
    if (!watchdog_is_supervised() || stalled < limit << watchdog.doublings) {
        return;
    }
    (void)snprintf(text, sizeof(text), "%u %s", watchdog.doublings + 1, part);
    (void)unlink(watchdog.record);
    if (symlink(text, watchdog.record) != 0) {
        watchdog_report(part, WATCHDOG_RESTARTED);
    }
    (void)kill(getpid(), SIGKILL);
}

/* ---- systemd --------------------------------------------------------------------------------- */

/* A server inherits its environment at a reload, and an older unit has not set the variable. */
static const char *find_notify_socket(void)
{
    char groups[4096];
    const char *path = getenv("NOTIFY_SOCKET");
    if (path != NULL) {
        return path;
    }
    (void)stall_read_task_file(getpid(), "cgroup", groups, sizeof(groups));
    return getenv("INVOCATION_ID") != NULL && access(DROP_IN, F_OK) == 0 &&
                   strstr(groups, ":/system.slice/flotilla.service") != NULL
               ? "/run/systemd/notify"
               : "";
}

static void open_notify_socket(void)
{
    const char *path = find_notify_socket();
    const char *timeout = getenv("WATCHDOG_USEC");
    const size_t len = strlen(path);
    if ((path[0] != '/' && path[0] != '@') || len >= sizeof(watchdog.systemd.sun_path)) {
        return;
    }
    watchdog.socket = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    check_resource(watchdog.socket < 0 ? errno : 0, "create a socket");
    watchdog.systemd.sun_family = AF_UNIX;
    memcpy(watchdog.systemd.sun_path, path, len);
    watchdog.systemd.sun_path[0] = path[0] == '@' ? '\0' : '/';
    watchdog.systemd_len = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + len);
    /* Each message has the timeout, because systemd ignores all until this is its main process. */
    (void)snprintf(watchdog.keep_alive, sizeof(watchdog.keep_alive), "WATCHDOG=1\nWATCHDOG_USEC=%s",
                   timeout != NULL ? timeout : SYSTEMD_USEC);
}

static void notify_systemd(const char *text, int flags)
{
    if (watchdog_is_supervised()) {
        (void)sendto(watchdog.socket, text, strlen(text), flags | MSG_NOSIGNAL,
                     (const struct sockaddr *)&watchdog.systemd, watchdog.systemd_len);
    }
}

static void set_armed(bool is_armed)
{
    mutex_lock(&watchdog.lock);
    watchdog.is_armed = is_armed;
    mutex_unlock(&watchdog.lock);
}

static void send_keep_alive(void)
{
    mutex_lock(&watchdog.lock);
    if (watchdog.is_armed) {
        notify_systemd(watchdog.keep_alive, MSG_DONTWAIT);
    }
    mutex_unlock(&watchdog.lock);
}

bool watchdog_is_supervised(void)
{
    return watchdog.systemd_len != 0;
}

void watchdog_arm(void)
{
    set_armed(true);
}

void watchdog_set_successor(pid_t pid)
{
    watchdog.successor = pid;
    mutex_lock(&watchdog.lock);
    if (pid != 0 && watchdog.last_repair[0] != '\0') {
        const int rc = symlink(watchdog.last_repair, watchdog.record);
        (void)rc; /* without the record, only the log shows the repair */
    }
    mutex_unlock(&watchdog.lock);
}

void watchdog_hand_over(pid_t heir)
{
    char text[32];
    (void)snprintf(text, sizeof(text), "MAINPID=%d", (int)heir);
    set_armed(false);
    notify_systemd(heir != 0 ? text : "WATCHDOG_USEC=0", 0);
}

/* ---- the thread ------------------------------------------------------------------------------ */

/* True if a thread waits for a disk, or has work at a low priority. A sleeping thread may be
 * waiting for that one. */
static bool has_slow_thread(void)
{
    bool is_found = false;
    DIR *threads = opendir("/proc/self/task");
    if (threads == NULL) {
        return false;
    }
    for (const struct dirent *entry; !is_found && (entry = readdir(threads)) != NULL;) {
        const pid_t id = (pid_t)strtol(entry->d_name, NULL, 10);
        const struct stall_task task = stall_read_task(id);
        is_found =
            task.state == 'D' || (task.state == 'R' && task.has_low_priority && id != gettid());
    }
    (void)closedir(threads);
    return is_found;
}

static void check_loop(struct loop_progress *progress)
{
    const clk_ns limit = progress->is_urgent ? URGENT_LIMIT : THREAD_LIMIT;
    if (atomic_exchange(&progress->has_turned, false)) {
        progress->is_woken = false;
        progress->stalled = 0;
    } else if (!progress->is_woken) {
        progress->is_woken = true;
        loop_wake(progress->loop);
    } else if (stall_read_task(progress->thread).state != 'S' || !has_slow_thread()) {
        progress->stalled += stall_measure(progress->thread, CLK_S(CHECK_EVERY_S), &progress->cpu);
    }
    if (progress->stalled >= limit) {
        watchdog_report(progress->name, WATCHDOG_HANGS);
        watchdog_restart_if_due(progress->name, progress->stalled, limit);
    }
}

/* This server has closed its data, and opens it again when the successor exits. */
static void check_successor(struct stall_counter *counter)
{
    const pid_t pid = watchdog.successor;
    if (stall_count(counter, pid == 0 || stall_read_task(pid).state != 'T', SUCCESSOR_CHECKS) &&
        kill(pid, SIGKILL) == 0) {
        watchdog_report("new server", WATCHDOG_REPLACED);
    }
}

static void *run_watchdog(void *unused)
{
    struct stall_counter successor = {0};
    struct timespec until;
    uint64_t checks = 0;
    log_queue_use();
    do {
        send_keep_alive();
        loop_progress_each(check_loop);
        check_successor(&successor);
        if (++checks == CHECKS_TO_FORGET) {
            watchdog.doublings = 0;
        }
        (void)clock_gettime(CLOCK_MONOTONIC, &until);
        until.tv_sec += CHECK_EVERY_S;
    } while (sem_clockwait(&watchdog.stop, CLOCK_MONOTONIC, &until) != 0);
    return unused;
}

void watchdog_start(const char *data_dir)
{
    char text[WATCHDOG_PART_BYTES];
    (void)snprintf(watchdog.record, sizeof(watchdog.record), "%s/" WATCHDOG_RECORD, data_dir);
    (void)read_record(text);
    open_notify_socket();
    (void)sem_init(&watchdog.stop, 0, 0);
    check_resource(pthread_create(&watchdog.thread, NULL, run_watchdog, NULL), "create a thread");
}

void watchdog_stop(void)
{
    (void)sem_post(&watchdog.stop);
    (void)pthread_join(watchdog.thread, NULL);
}
