/* Preloaded into a node under callgrind, this library lets lockstep.py decide when each event loop
 * runs and what time it is. The node's work then does not depend on the load of the machine.
 *
 * Each wait of an event loop sends a `struct pause` over the thread's own connection to the socket
 * LOCKSTEP_SOCKET, and blocks until a `struct grant` arrives. Clocks follow the grants, and
 * getrandom(2) returns a sequence that depends only on LOCKSTEP_SEED. */
#include <semaphore.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>
#include <valgrind/callgrind.h>

#define SECOND_NS   INT64_C(1000000000)
#define BOOT_DATE_S INT64_C(1800000000)
#define READING_NS  100 /* each reading advances the clock, so that a wait for the clock ends */

enum command {
    COMMAND_RUN,
    COMMAND_START_COUNTING,
    COMMAND_DUMP_COUNTS
};

struct pause {
    int64_t epoll_fd;
    int64_t now_ns;
    int64_t timeout_ns; /* negative: none */
};

struct turn_grant {
    int64_t command;
    int64_t now_ns;
};

static _Atomic int64_t now_ns = 1000 * SECOND_NS;
static _Atomic uint64_t random_count;
static _Thread_local int scheduler_fd = -1;

static void require(int condition, const char *what)
{
    if (!condition) {
        perror(what);
        _exit(1);
    }
}

static const char *read_setting(const char *name)
{
    const char *value = getenv(name);
    require(value != NULL, name);
    return value;
}

/* Connects this thread, and passes `epoll_fd` so that the scheduler can see when it has events. */
static void connect_to_scheduler(int epoll_fd)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    /* The leading zero byte makes the address abstract. */
    (void)snprintf(address.sun_path + 1, sizeof(address.sun_path) - 1, "%s",
                   read_setting("LOCKSTEP_SOCKET"));
    const size_t size = sizeof(address.sun_family) + 1 + strlen(address.sun_path + 1);
    scheduler_fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
    require(scheduler_fd >= 0 &&
                connect(scheduler_fd, (struct sockaddr *)&address, (socklen_t)size) == 0,
            "lockstep: connect");

    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))] = {0};
    char byte = 0;
    struct iovec data = {.iov_base = &byte, .iov_len = 1};
    const struct msghdr message = {.msg_iov = &data,
                                   .msg_iovlen = 1,
                                   .msg_control = control,
                                   .msg_controllen = sizeof(control)};
    const struct cmsghdr head = {
        .cmsg_len = CMSG_LEN(sizeof(int)), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
    memcpy(control, &head, sizeof(head));
    memcpy(control + CMSG_LEN(0), &epoll_fd, sizeof(epoll_fd));
    require(sendmsg(scheduler_fd, &message, 0) == 1, "lockstep: sendmsg");
}

static struct turn_grant wait_for_grant(int epoll_fd, int64_t timeout_ns)
{
    const struct pause pause = {.epoll_fd = epoll_fd, .now_ns = now_ns, .timeout_ns = timeout_ns};
    struct turn_grant grant = {0};
    require(write(scheduler_fd, &pause, sizeof(pause)) == (ssize_t)sizeof(pause) &&
                read(scheduler_fd, &grant, sizeof(grant)) == (ssize_t)sizeof(grant),
            "lockstep: wait for a grant");
    return grant;
}

static int take_turn(int epoll_fd, struct epoll_event *events, int capacity, int64_t timeout_ns)
{
    if (scheduler_fd < 0) {
        connect_to_scheduler(epoll_fd);
    }
    const struct turn_grant grant = wait_for_grant(epoll_fd, timeout_ns);
    if (grant.now_ns > now_ns) {
        now_ns = grant.now_ns;
    }
    if (grant.command == COMMAND_START_COUNTING) {
        CALLGRIND_START_INSTRUMENTATION;
    } else if (grant.command == COMMAND_DUMP_COUNTS) {
        CALLGRIND_DUMP_STATS;
    }
    return epoll_pwait(epoll_fd, events, capacity, 0, NULL);
}

int epoll_wait(int epfd, struct epoll_event *events, int maxevents, int timeout)
{
    return take_turn(epfd, events, maxevents, timeout * (SECOND_NS / 1000));
}

int epoll_pwait2(int epfd, struct epoll_event *events, int maxevents,
                 const struct timespec *timeout, const sigset_t *ss)
{
    (void)ss;
    return take_turn(epfd, events, maxevents,
                     timeout != NULL ? timeout->tv_sec * SECOND_NS + timeout->tv_nsec : -1);
}

int clock_gettime(clockid_t clock_id, struct timespec *tp)
{
    const int64_t now = atomic_fetch_add(&now_ns, READING_NS);
    const int is_date = clock_id == CLOCK_REALTIME || clock_id == CLOCK_REALTIME_COARSE;
    tp->tv_sec = now / SECOND_NS + (is_date ? BOOT_DATE_S : 0);
    tp->tv_nsec = now % SECOND_NS;
    return 0;
}

/* Keeps the watchdog thread asleep. The kernel would compare its deadline with the real clock. */
int sem_clockwait(sem_t *sem, clockid_t clock, const struct timespec *abstime)
{
    (void)clock;
    (void)abstime;
    return sem_wait(sem);
}

/* Each byte comes from one step of SplitMix64. */
ssize_t getrandom(void *buffer, size_t length, unsigned int flags)
{
    (void)flags;
    const uint64_t seed = strtoull(read_setting("LOCKSTEP_SEED"), NULL, 10) << 32;
    for (size_t i = 0; i < length; i++) {
        uint64_t bits = (seed + atomic_fetch_add(&random_count, 1)) * UINT64_C(0x9e3779b97f4a7c15);
        bits = (bits ^ bits >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
        bits = (bits ^ bits >> 27) * UINT64_C(0x94d049bb133111eb);
        ((uint8_t *)buffer)[i] = (uint8_t)(bits >> 56);
    }
    return (ssize_t)length;
}
