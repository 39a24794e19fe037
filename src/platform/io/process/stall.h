/* Tells a thread or process that hangs from one that is only slow (ADR 0191).
 *
 * An observer counts its own checks and never compares clocks, so a pause of the whole machine
 * counts as one check. No function here allocates memory or takes a lock. Source: proc(5). */
#ifndef PROCESS_STALL_H
#define PROCESS_STALL_H

#include "clk/clk.h"

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/* A thread, or the main thread of a process. */
struct stall_task {
    char state; /* 'R' runnable, 'D' waiting for a device, 'T' stopped by a signal; 0 if unknown */
    pid_t parent;
    bool has_low_priority;
    clk_ns cpu;
};

/* Takes ownership of `fd`, the root of a proc file system, and uses it instead of /proc from now
 * on. Only the first call has an effect. */
void stall_adopt_procfs(int fd);
/* Opens the task's file `name` in /proc for reading. Returns -1 on failure. */
int stall_open_task_file(pid_t task, const char *name);
/* Reads the start of the task's file `name` in /proc. Returns `dest`, which is "" on failure. */
const char *stall_read_task_file(pid_t task, const char *name, char *dest, size_t size);
struct stall_task stall_read_task(pid_t task);
/* Returns how much of the last `period` counts against a task that has shown no progress. Waiting
 * for a disk or for a CPU does not count. `*cpu` keeps the task's CPU time between calls. */
clk_ns stall_measure(pid_t task, clk_ns period, clk_ns *cpu);

/* The progress of another process. Start with zeros. */
struct stall_counter {
    uint32_t failed; /* consecutive checks without progress */
    uint32_t passed;
    uint32_t doublings;
    int unread_bytes;
};

/* Sends a zero byte over the Unix socket `fd`, which the peer must ignore. Returns whether the peer
 * has read anything since the last call, or has nothing to read. Returns true if `fd` is -1. */
bool stall_ping(struct stall_counter *counter, int fd);
/* Records a check, and returns true if the last `limit` checks have failed. Each such hang doubles
 * the limit for a while, so that work which only takes long completes in the end. */
bool stall_count(struct stall_counter *counter, bool has_progress, uint32_t limit);

#endif
