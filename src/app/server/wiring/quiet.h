/* Returns free heap memory to the operating system once the process is idle again after a busy
 * period, and again if the idle process touches more pages.
 *
 * Runs on the main thread's loop. Under load the heap keeps the memory that the largest batches
 * needed, so that later batches cause no page faults. */
#ifndef WIRING_QUIET_H
#define WIRING_QUIET_H

#include "loop/loop.h"

/* State of the idle detector, allocated by the caller. All members are private. */
struct quiet {
    struct loop *loop;
    struct loop_timer timer;
    clk_ns cpu;           /* CPU time of the process at the last check */
    long faults;          /* page faults of the process at the last trim */
    clk_ns trim_again_at; /* earliest time of a trim that page faults cause */
    uint32_t calm_for;    /* consecutive checks that found the process idle */
};

void quiet_start(struct quiet *quiet, struct loop *loop);
/* Stops the idle detector. Safe to call if it was not started. */
void quiet_stop(struct quiet *quiet);

#endif
