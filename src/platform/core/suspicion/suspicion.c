/* Implements the suspicion clock and the test for a mass failure; see suspicion.h. */
#include "suspicion/suspicion.h"

/* After a delay, the process needs time for its backlog, and its clients need time to retry. */
#define RECOVERY_MAX    CLK_S(2)
#define EPISODE_GAP_MAX CLK_S(5)
#define OVERLOAD_MIN    CLK_S(15)

enum {
    RECOVERY_PER_DELAY = 3
};

void suspicion_record_local_stall(struct suspicion_local_stall_clock *suspicion, clk_ns due,
                                  clk_ns now)
{
    if (now <= due || now - due < SUSPICION_DELAY_MIN) {
        return;
    }
    const clk_ns recovery = RECOVERY_PER_DELAY * (now - due);
    const clk_ns start = due > suspicion->slow_until ? due : suspicion->slow_until;
    const clk_ns end = now + (recovery < RECOVERY_MAX ? recovery : RECOVERY_MAX);
    if (suspicion->slow_total == 0 || start - suspicion->slow_until > EPISODE_GAP_MAX) {
        suspicion->episode_at = start;
        suspicion->total_before_episode = suspicion->slow_total;
    }
    if (due > suspicion->slow_until) {
        suspicion->previous_until = suspicion->slow_until;
        suspicion->slow_since = due;
    } else if (due < suspicion->slow_since) {
        /* A thread whose work was due later has recorded the same delay first. */
        const clk_ns since = due > suspicion->previous_until ? due : suspicion->previous_until;
        suspicion->slow_total += suspicion->slow_since - since;
        suspicion->slow_since = since;
    }
    if (end > start) {
        suspicion->slow_total += end - start;
        suspicion->slow_until = end;
    }
}

static clk_ns total_slow_time_until(const struct suspicion_local_stall_clock *suspicion, clk_ns now)
{
    const clk_ns ahead = suspicion->slow_until > now ? suspicion->slow_until - now : 0;
    return suspicion->slow_total > ahead ? suspicion->slow_total - ahead : 0;
}

clk_ns suspicion_clock_lag(const struct suspicion_local_stall_clock *suspicion, clk_ns now)
{
    const clk_ns slow = total_slow_time_until(suspicion, now);
    return slow - slow / SUSPICION_SLOWDOWN;
}

bool suspicion_self_is_overloaded(const struct suspicion_local_stall_clock *suspicion, clk_ns now)
{
    const clk_ns slow = total_slow_time_until(suspicion, now);
    if (now > suspicion->slow_until + EPISODE_GAP_MAX ||
        now < suspicion->episode_at + OVERLOAD_MIN || slow <= suspicion->total_before_episode) {
        return false;
    }
    return 2 * (slow - suspicion->total_before_episode) > now - suspicion->episode_at;
}

void suspicion_start_attempt(struct suspicion_probe_attempts *attempts, clk_ns now, clk_ns lag)
{
    attempts->started_at = now;
    attempts->lag_at_start = lag;
}

bool suspicion_is_timeout_from_own_lag(struct suspicion_probe_attempts *attempts, bool has_failed,
                                       clk_ns timeout, clk_ns now, clk_ns lag)
{
    const clk_ns took = now - attempts->started_at;
    const clk_ns lost = lag > attempts->lag_at_start ? lag - attempts->lag_at_start : 0;
    const clk_ns least = timeout / SUSPICION_SLOWDOWN + 1;
    attempts->waited += timeout > lost + least ? timeout - lost : least;
    if (has_failed && took >= timeout && attempts->waited < timeout / 2) {
        return true;
    }
    attempts->waited = 0;
    return false;
}

bool suspicion_is_mass_failure(uint64_t suspects, uint64_t total, uint64_t least)
{
    return suspects >= least && 4 * suspects >= total;
}
