/* Computes when to restart a process that has ended, and when to give up.
 *
 * The delay starts at 0.25 s and doubles up to 60 s, with random jitter of up to 25% either way.
 * The delay is reset when the process has run for ten times the last delay, or for 60 s. The
 * restart budget's time window starts at the first restart; the budget is reset when the window has
 * passed. */
#ifndef BACKOFF_BACKOFF_H
#define BACKOFF_BACKOFF_H

#include "clk/clk.h"
#include "rnd/rnd.h"

struct backoff_restart_budget {
    uint32_t restarts;
    clk_ns within; /* time window for `restarts`; 0 allows unlimited restarts */
};

/* The restart backoff state of one process. Initialize it to zero. */
struct backoff {
    clk_ns delay; /* the last delay, without jitter */
    clk_ns since; /* start of the time window in which `restarts` is counted */
    uint32_t restarts;
};

/* Returns when to restart a process that started at `started` and ended at `now`, or CLK_NEVER if
 * the restart budget is used up. */
clk_ns backoff_next_restart(struct backoff *backoff, struct backoff_restart_budget budget,
                            clk_ns started, clk_ns now, struct rnd *rnd);

#endif
