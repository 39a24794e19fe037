/* Provides the current time as agreed by this process's cluster (ADR 0058).
 *
 * This module is in base because logging needs it; the core and proto layers must not call it. A
 * node publishes the time that the clocks module has decided on. In a process without a node, all
 * functions use the machine's wall clock. All functions may be called from any thread.
 *
 * Which time to use:
 *   clk_wall_ms     dates: log lines, cron schedules, JWTs, certificates
 *   clk_cluster_ms  lifetimes that other nodes or a later start must see: tokens, retention
 *   clk_meta_ms     comparisons with times stored in Raft group 1 (other groups: cluster_clock.h)
 *   loop_now        every other deadline */
#ifndef CLK_CLK_NOW_H
#define CLK_CLK_NOW_H

#include "clk/clk.h"

/* The clocks that the cluster has agreed on. Each base is that clock's value minus the machine's
 * uptime, in microseconds. */
struct clk_cluster_clock_offsets {
    int64_t wall_base;
    int64_t cluster_base;
    int64_t offset_ms;   /* wall time minus cluster time; a multiple of 1000 ms */
    clk_ms meta_lead_ms; /* time of Raft group 1 minus cluster time */
};

void clk_publish_cluster_offsets(const struct clk_cluster_clock_offsets *agreed);

/* Returns the microseconds since the machine booted, including time spent suspended. */
int64_t clk_uptime_us(void);
/* Returns this machine's own wall clock in microseconds. That clock may be wrong. */
int64_t clk_machine_us(void);

clk_ms clk_wall_ms(void);
clk_ms clk_cluster_ms(void);
clk_ms clk_meta_ms(void);

/* Return the offset that converts a cluster time, or a time of Raft group 1, to wall-clock time
 * when added to it. Both offsets are 0 unless a clock has been wrong. */
int64_t clk_cluster_offset_ms(void);
int64_t clk_meta_offset_ms(void);

/* Returns `time` + `by`, in any unit. A `time` of 0 means "not set" and stays 0; any other time
 * stays above 0. */
uint64_t clk_shift(uint64_t time, int64_t by);
/* Converts a time stored in Raft group 1 to wall-clock time. */
clk_ms clk_meta_date(clk_ms time_ms);

#endif
