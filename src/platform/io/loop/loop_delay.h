/* Measures how late an event loop runs, and provides the suspicion clock (suspicion.h) on which
 * failure detectors measure silence.
 *
 * A loop is late when a turn starts after a timer's deadline, or when the previous turn took long.
 * The measurement needs no timer of its own. Loops that handle the same heartbeats share one
 * monitor, so that a delay of one thread extends the timeouts of all. */
#ifndef LOOP_LOOP_DELAY_H
#define LOOP_LOOP_DELAY_H

#include "loop/loop.h"
#include "suspicion/suspicion.h"

/* Makes `loop` share the monitor of `other`. Call it before the first turn of `loop`. */
void loop_share_delays(struct loop *loop, struct loop *other);
/* Returns the delays that were known when this turn started. Borrowed until the next turn. */
const struct suspicion_local_stall_clock *loop_local_stall_clock(const struct loop *loop);

/* Returns how far the suspicion clock is behind loop_now(). */
static inline clk_ns loop_suspicion_lag(const struct loop *loop)
{
    return suspicion_clock_lag(loop_local_stall_clock(loop), loop_now(loop));
}

/* Returns the time on the suspicion clock. It steps back when another thread reports a delay. */
static inline clk_ns loop_suspicion_now(const struct loop *loop)
{
    return loop_now(loop) - loop_suspicion_lag(loop);
}

#endif
