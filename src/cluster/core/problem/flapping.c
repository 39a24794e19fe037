/* Counts a node's brief outages. See flapping.h. */
#include "problem/flapping.h"

#include "problem/problem.h"

#define STABLE_AFTER CLK_S(60)

enum {
    FLAPPING_OUTAGES = 4 /* more than an upgrade and its rollback cause */
};

bool flapping_update_and_detect(struct flapping_history *history, bool is_reachable, clk_ns now)
{
    if (is_reachable != history->was_reachable) {
        history->outages += history->is_in_outage ? 1 : 0;
        history->is_in_outage = !is_reachable;
        history->was_reachable = is_reachable;
        history->changed_at = now;
    }
    const clk_ns longest_outage = CLK_S(PROBLEM_KINDS[PROBLEM_NODE_UNREACHABLE].delay_s);
    if (now - history->changed_at >= (is_reachable ? STABLE_AFTER : longest_outage)) {
        history->outages = 0;
        history->is_in_outage = false;
    }
    return history->outages >= FLAPPING_OUTAGES;
}
