/* Detects a node that is unreachable repeatedly, but each time too briefly for the problem
 * node_unreachable. A server that crashes and is restarted behaves like that. */
#ifndef PROBLEM_FLAPPING_H
#define PROBLEM_FLAPPING_H

#include "clk/clk.h"

#include <stdbool.h>

/* The recent outages of one node. Initialize with zeros. */
struct flapping_history {
    clk_ns changed_at; /* when the node was last lost or regained */
    uint32_t outages;  /* brief outages in a row that have ended */
    bool was_reachable;
    bool is_in_outage;
};

/* Records whether the node is reachable now. Returns true if the node is flapping. */
bool flapping_update_and_detect(struct flapping_history *history, bool is_reachable, clk_ns now);

#endif
