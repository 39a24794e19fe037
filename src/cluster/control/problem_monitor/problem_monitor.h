/* Keeps the cluster's one list of problems on every node (ADR 0114).
 *
 * Every PROBLEM_ROUND, the monitor calls the sources that the subsystems have added, lists the
 * problems that have lasted for their code's delay, adds those that the other nodes have reported,
 * and groups consequences under their causes. It writes nothing to disk and proposes nothing, so it
 * needs no leader, no quorum and no disk space. */
#ifndef PROBLEM_MONITOR_PROBLEM_MONITOR_H
#define PROBLEM_MONITOR_PROBLEM_MONITOR_H

#include "node/node.h"
#include "problem/problem_list.h"

#define PROBLEM_ROUND CLK_S(2)

struct problem_monitor;

/* Start the monitor before every component that adds a source, and stop it after them. */
ERR_CHECKED enum err problem_monitor_start(struct node *node, struct problem_monitor **ret_monitor);
void problem_monitor_stop(struct problem_monitor *monitor, void (*on_stopped)(void *self),
                          void *self);

/* ---- on the controller thread ---------------------------------------------------------------- */

struct problem_source {
    const char *name; /* what the source checks, such as "backups"; shown while `collect` fails */
    /* Calls problem_add for each problem that exists now. It must not block, and reads only memory
     * and node_peek. After an error, the source's earlier problems stay listed. */
    enum err (*collect)(struct problem_source *source, struct problem_list *found);
    clk_ns every; /* least time between two calls of `collect`; 0 for every round */
    /* The remaining fields are private. */
    struct list link;
    struct problem_list found;
    clk_ns due;
    enum err err;
};

/* Adds a source, which must stay valid until it is removed. Both functions do nothing on a node
 * without a monitor, as in unit tests. */
void problem_source_register(struct node *node, struct problem_source *source);
void problem_source_remove(struct node *node, struct problem_source *source);

/* Has the source called in the next round, whatever its `every` is. */
static inline void problem_source_poll_next_round(struct problem_source *source)
{
    source->due = 0;
}

/* Returns the list of the last round, which is valid until the caller returns to the event loop. It
 * has the consequences too: a problem whose `root` is NULL is a cause. The list is empty on a node
 * without a monitor. */
const struct problem_list *problems_current(const struct node *node);
/* Returns the owners, which one source keeps up to date, or NULL on a node without a monitor. */
struct problem_owners *problem_monitor_owners(const struct node *node);
/* Returns the known dependencies between services, or NULL on a node without a monitor. */
struct problem_graph *problem_monitor_graph(const struct node *node);

/* ---- on any thread --------------------------------------------------------------------------- */

/* Adds the problems of the last round to `to`, ungrouped. Appends the name of each source that has
 * failed to `failed`, followed by a newline. */
void problems_copy(const struct node *node, struct problem_list *to, struct buf *failed);

#endif
