/* Polls the counters of rejected connections and evicted requests, and logs increases at a limited
 * rate. */
#include "wiring/pressure.h"

#include "log/log.h"
#include "loop/inflow.h"

#include <errno.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#define CHECK_EVERY CLK_S(1)
#define LOG_EVERY   CLK_S(60)

/* Returns how much the counter has grown since the last log event and records a new event, or
 * returns 0 if no event is due. */
static unsigned long long take_count_increase_if_log_due(struct pressure_log_rate_limit *report,
                                                         uint64_t count, clk_ns now)
{
    if (count == report->count || now < report->quiet_until) {
        return 0;
    }
    uint64_t grown = count - report->count;
    *report = (struct pressure_log_rate_limit){.count = count, .quiet_until = now + LOG_EVERY};
    return grown;
}

/* Logs an event if the process has run out of file descriptors. Listeners pause and storage retries
 * in that state, but neither logs it. */
static void log_if_out_of_descriptors(struct pressure *pressure, uint64_t limit)
{
    int fd = eventfd(0, EFD_CLOEXEC);
    int cause = errno;
    if (fd >= 0) {
        (void)close(fd);
    } else if (take_count_increase_if_log_due(&pressure->exhausted, pressure->exhausted.count + 1,
                                              loop_now(pressure->loop)) > 0) {
        log_event(LOG_DESCRIPTORS_EXHAUSTED, "limit=%llu detail=%s", (unsigned long long)limit,
                  strerrordesc_np(cause));
    }
}

static void log_overload_counters(struct loop_timer *timer)
{
    struct pressure *pressure = CONTAINER_OF(timer, struct pressure, timer);
    clk_ns now = loop_now(pressure->loop);
    uint64_t limit = fd_shares_set_limits(pressure->per_connection);
    struct fd_share_connection_stats shares[FD_SHARES_MAX];
    size_t count = fd_shares_stats(shares);
    for (size_t i = 0; i < count; i++) {
        unsigned long long rejected =
            take_count_increase_if_log_due(&pressure->rejected[i], shares[i].rejected, now);
        if (rejected > 0) {
            log_event(LOG_CONNECTIONS_REJECTED, "listener=%s count=%llu open=%llu limit=%llu",
                      shares[i].name, rejected, (unsigned long long)shares[i].open,
                      (unsigned long long)limit);
        }
    }
    unsigned long long evicted =
        take_count_increase_if_log_due(&pressure->evicted, inflow_stats().evicted, now);
    if (evicted > 0) {
        log_event(LOG_REQUESTS_EVICTED, "count=%llu", evicted);
    }
    log_if_out_of_descriptors(pressure, limit);
    loop_timer_set(pressure->loop, timer, now + CHECK_EVERY, log_overload_counters);
}

void pressure_start(struct pressure *pressure, struct loop *loop, uint32_t per_connection)
{
    *pressure = (struct pressure){.loop = loop, .per_connection = per_connection};
    (void)fd_shares_set_limits(per_connection);
    loop_timer_after(loop, &pressure->timer, CHECK_EVERY, log_overload_counters);
}

void pressure_stop(struct pressure *pressure)
{
    if (pressure->loop != NULL) {
        loop_timer_cancel(pressure->loop, &pressure->timer);
    }
}
