/* Implements exponential backoff with jitter, and a restart budget, for process restarts. */
#include "backoff/backoff.h"

#define DELAY_FIRST CLK_MS(250)
#define DELAY_LAST  CLK_S(60)

clk_ns backoff_next_restart(struct backoff *backoff, struct backoff_restart_budget budget,
                            clk_ns started, clk_ns now, struct rnd *rnd)
{
    if (backoff->restarts == 0 || now - backoff->since >= budget.within) {
        backoff->since = now;
        backoff->restarts = 0;
    }
    if (budget.within > 0 && backoff->restarts >= budget.restarts) {
        return CLK_NEVER;
    }
    backoff->restarts++;
    clk_ns ran = now - started;
    bool was_stable = ran >= 10 * backoff->delay || ran >= DELAY_LAST;
    clk_ns delay = was_stable ? DELAY_FIRST : 2 * backoff->delay;
    delay = delay < DELAY_LAST ? delay : DELAY_LAST;
    backoff->delay = delay;
    return now + rnd_range(rnd, delay - delay / 4, delay + delay / 4);
}
