/* Logs when the process rejects connections or evicts requests to protect itself.
 *
 * The io layer counts these cases but does not log them. This timer compares the counters once per
 * second and logs each kind at most once per minute. It also adjusts the listeners' file descriptor
 * shares when the limit is changed with prlimit(1). */
#ifndef WIRING_PRESSURE_H
#define WIRING_PRESSURE_H

#include "loop/loop.h"
#include "net/fd_share.h"

/* Private state for rate-limiting one kind of log event. */
struct pressure_log_rate_limit {
    uint64_t count; /* the counter's value at the last log event */
    clk_ns quiet_until;
};

/* State of the pressure timer. Must be zero-initialized. All members are private. */
struct pressure {
    struct loop *loop;
    struct loop_timer timer;
    uint32_t per_connection;
    struct pressure_log_rate_limit rejected[FD_SHARES_MAX];
    struct pressure_log_rate_limit evicted;
    struct pressure_log_rate_limit exhausted;
};

/* Starts the timer. `per_connection` is the number of file descriptors that one connection needs
 * (see fd_shares_set_limits). */
void pressure_start(struct pressure *pressure, struct loop *loop, uint32_t per_connection);
/* Stops the timer. Does nothing if the timer was not started. */
void pressure_stop(struct pressure *pressure);

#endif
