/* The rules that keep failure detectors from blaming healthy peers and clients.
 *
 * Self-suspicion (Dadgar, Phillips, Currey: "Lifeguard: Local Health Awareness for More Accurate
 * Failure Detection", 2018). A process that runs late may have heartbeats in its queues, so its
 * detectors measure silence on the suspicion clock. That clock is the monotonic clock, but runs
 * SUSPICION_SLOWDOWN times slower during each delay and for a while after it.
 *
 * Mass failure (Eureka's self-preservation, and the eviction rates of Kubernetes). If many peers
 * or clients fall silent together, a common and temporary cause is likely. Their timeouts are then
 * extended once, by different amounts.
 *
 * Invariants:
 *   1. Both rules only postpone the verdict that another party has failed. A lease holder must
 *      measure its own right to act on the monotonic clock.
 *   2. Both extensions are bounded, so every real failure is detected. */
#ifndef SUSPICION_SUSPICION_H
#define SUSPICION_SUSPICION_H

#include "clk/clk.h"

#include <stdbool.h>
#include <stdint.h>

enum {
    SUSPICION_SLOWDOWN = 16
};

/* Shorter delays are normal scheduling noise. */
#define SUSPICION_DELAY_MIN CLK_MS(100)

/* The periods in which a process's suspicion clock ran slowly. Zeroed at the start. */
struct suspicion_local_stall_clock {
    clk_ns previous_until; /* the end of the period before the last */
    clk_ns slow_since;     /* the start of the last period */
    clk_ns slow_until;     /* the end of the last period, which may be in the future */
    clk_ns slow_total;     /* the length of all periods */
    /* An episode is a series of periods with short gaps. */
    clk_ns episode_at;
    clk_ns total_before_episode;
};

/* Records that a thread had work at `due`, but could not start it before `now`. Delays of several
 * threads may overlap, and may be recorded in any order. */
void suspicion_record_local_stall(struct suspicion_local_stall_clock *suspicion, clk_ns due,
                                  clk_ns now);
/* Returns how far the suspicion clock is behind the monotonic time `now`. A delay is recorded only
 * at its end, so the result can grow faster than `now`. */
clk_ns suspicion_clock_lag(const struct suspicion_local_stall_clock *suspicion, clk_ns now);
/* True if the suspicion clock has run slowly for most of a period of at least 15 s that lasts until
 * now. */
bool suspicion_self_is_overloaded(const struct suspicion_local_stall_clock *suspicion, clk_ns now);

/* The consecutive attempts of one probe. Zeroed at the start. */
struct suspicion_probe_attempts {
    clk_ns started_at;
    clk_ns lag_at_start;
    clk_ns waited; /* the duration of the excused attempts, on the suspicion clock */
};

void suspicion_start_attempt(struct suspicion_probe_attempts *attempts, clk_ns now, clk_ns lag);
/* Ends an attempt. Returns true if its failure must not count, because the attempt timed out and
 * the target has not had half of `timeout` on the suspicion clock yet. Fewer than
 * SUSPICION_SLOWDOWN / 2 attempts in a row are excused. */
bool suspicion_is_timeout_from_own_lag(struct suspicion_probe_attempts *attempts, bool has_failed,
                                       clk_ns timeout, clk_ns now, clk_ns lag);

/* True if `suspects` of `total` are at least `least`, and at least a quarter. */
bool suspicion_is_mass_failure(uint64_t suspects, uint64_t total, uint64_t least);

#endif
