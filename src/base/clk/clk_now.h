/* The current time, as this process's cluster has agreed on it (ADR 0058).
 *
 * Place: base, because the log needs it; core and proto may not call it. A node publishes what
 * core/clocks has decided. A process without a node sees the machine's wall clock everywhere.
 * All functions may be called from any thread.
 *
 * Which time to use:
 *   clk_wall_ms     dates: log lines, cron schedules, JWTs, certificates
 *   clk_cluster_ms  lifetimes that other nodes or a later start must see: tokens, retention
 *   clk_meta_ms     comparisons with times stored in group 1; node_clock.h has the other groups
 *   loop_now        every other deadline */
#ifndef CLK_CLK_NOW_H
#define CLK_CLK_NOW_H

#include "clk/clk.h"

/* Each base is the clock's value minus the machine's uptime, in microseconds. */
struct clk_agreed {
    int64_t wall_base;
    int64_t cluster_base;
    int64_t offset_ms;   /* wall time minus cluster time, in whole seconds */
    clk_ms meta_lead_ms; /* the time of group 1 minus cluster time */
};

void clk_publish(const struct clk_agreed *agreed);

/* Since the machine started, including suspension. */
int64_t clk_uptime_us(void);
/* This machine's own wall clock, which may be wrong. */
int64_t clk_machine_us(void);

clk_ms clk_wall_ms(void);
clk_ms clk_cluster_ms(void);
clk_ms clk_meta_ms(void);

/* What to add to a cluster time, or to a time of group 1, to get its date. Both are 0 unless a
 * clock has been wrong. */
int64_t clk_cluster_offset_ms(void);
int64_t clk_meta_offset_ms(void);

/* time + by, in any unit. 0 means "none" and stays 0; any other time stays above 0. */
uint64_t clk_shift(uint64_t time, int64_t by);
/* The date of a time that is stored in group 1. */
clk_ms clk_meta_date(clk_ms time_ms);

#endif
