/* Lists the threads that are inside loop_run, so that a watchdog can see whether their loops turn.
 * A turn costs one store, and a loop needs no timer for this. */
#ifndef LOOP_LOOP_PROGRESS_H
#define LOOP_LOOP_PROGRESS_H

#include "loop/loop.h"

#include <stdatomic.h>
#include <sys/types.h>

/* One call of loop_run. */
struct loop_progress {
    struct list link;
    struct loop *loop;
    pid_t thread;
    const char *name;
    bool is_urgent;
    atomic_bool has_turned; /* set by the loop, and cleared by the watchdog */
    /* The remaining fields belong to the watchdog. */
    bool is_woken;
    clk_ns stalled;
    clk_ns cpu;
};

/* Gives the calling thread a constant name, such as "core thread". `is_urgent` says that the
 * cluster soon gives up the node's instances while this thread hangs. Call it before loop_run. */
void loop_progress_name_thread(const char *name, bool is_urgent);
/* Calls `visit` for each running loop. No loop_run begins or returns meanwhile. */
void loop_progress_each(void (*visit)(struct loop_progress *progress));

/* For loop_run only. */
void loop_progress_add(struct loop_progress *progress, struct loop *loop);
void loop_progress_remove(struct loop_progress *progress);

#endif
