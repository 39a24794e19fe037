/* Runs jobs, which block or take a long time, on a small pool of worker threads.
 *
 * Each thread with an event loop submits jobs to its own `struct jobs`, and gets their completion
 * callbacks on that loop. All threads of a node share one `struct workers`.
 *
 *   core and edge threads --jobs_run--> rank's queue --> worker --> done(), on the submitter
 *
 * Each job has a class, called its rank. Every rank has its own workers (`ranks` in jobs.c), so
 * that jobs of different ranks do not wait for each other. Within a rank, the oldest job runs
 * first. A worker thread is started when it is first needed, and then keeps running.
 *
 * Invariants:
 *   1. A job is embedded in its owner's memory, and belongs to this module from jobs_run until
 *      done().
 *   2. A struct jobs has at most JOBS_MAX jobs in progress; beyond that, jobs_run returns ERR_FULL.
 *      No more jobs run at once than there are workers, and each job limits its own memory use. */
#ifndef JOBS_JOBS_H
#define JOBS_JOBS_H

#include "clk/clk.h"
#include "err/err.h"
#include "list/list.h"
#include "progress/progress.h"

#include <stdbool.h>
#include <stddef.h>

struct loop;
struct jobs;
struct workers;

enum {
    JOBS_MAX = 256
};

enum job_priority {
    /* short work that a caller waits for, such as I/O on part of a file or on a few file names */
    JOB_SHORT,
    JOB_SNAPSHOT, /* writes the state to a snapshot file; the Raft log grows until this is done */
    JOB_COPY,     /* reads whole files, for other nodes and for operators */
    /* restores the state from an operator's file; of concurrent restores, only one can succeed */
    JOB_RESTORE,
    JOB_LOOK, /* long scans of the state and of old files; lower priority than client requests */
    JOB_MESSAGES, /* reads and writes stream messages in block files */
    JOB_BLOCKS,   /* checks block files against the table rows, compacts them, or rereads them */
    JOB_SEAL, /* converts log segments into compressed files (parts); verifies and removes parts */
    JOB_SEARCH, /* searches logs; lower priority than client requests */
    JOB_WEB, /* processes a long request body or builds a long response, while the client waits */
    JOB_GATHER,  /* merges search results; a separate rank, so that slow searches do not delay it */
    JOB_TAIL,    /* filters newly ingested log entries for live tails */
    JOB_RELEASE, /* writes, verifies, unpacks and removes the files of releases */
    JOB_COMPACT, /* merges the blocks of the metric store; lower priority than client requests */
    JOB_QUERY,   /* coordinates a PromQL query, and waits for other nodes meanwhile */
    JOB_SERIES,  /* reads metric series for a query that another node coordinates */
    JOB_SERIES_LONG, /* does the same for a query over a long time range */
    JOB_RANKS
};

enum job_state {
    JOB_IS_NONE, /* not submitted, or already completed */
    JOB_WAITS,
    JOB_RUNS,
    JOB_ENDED
};

struct job {
    /* runs on a worker thread; may block; must not touch shared state */
    void (*work)(struct job *job);
    void (*done)(struct job *job); /* runs afterwards, on the thread that submitted the job */
    enum job_priority rank;
    const char *name; /* static name shown to operators, such as "snapshot"; NULL to hide the job */
    struct progress progress;
    /* private: */
    struct jobs *jobs;
    struct list link;
    struct list shown;
    clk_ns since;
    enum job_state state;
};

/* Creates a worker pool without starting any thread yet. The caller owns it. */
struct workers *workers_new(void);
/* Frees the worker pool. Every struct jobs that uses it must have been freed first. Accepts
 * NULL. */
void workers_free(struct workers *workers);

/* The status of a job, as shown to operators. */
struct job_view {
    const char *name;
    bool waits; /* the job is queued and not running yet */
    uint64_t ms;
    uint64_t bytes; /* bytes processed so far; 0 if the job does not count them */
};

/* Fills `views` with up to `max` queued or running jobs that have a name, oldest first. Returns
 * their number. Any thread may call this. */
size_t workers_look(struct workers *workers, struct job_view *views, size_t max);

/* Creates a handle for submitting jobs. Their done() callbacks run on the loop `owner`. Call this
 * before that loop's first iteration, or on its thread. */
struct jobs *jobs_new(struct workers *workers, struct loop *owner);
/* Cancels all jobs in progress, waits for them, calls their done() callbacks, and frees `jobs`.
 * Call this on the owning loop's thread, or after that thread has ended. Accepts NULL. */
void jobs_free(struct jobs *jobs);
/* Submits a job. Returns ERR_FULL if JOBS_MAX jobs are already in progress, or ERR_IO if no worker
 * thread could be started. */
ERR_CHECKED enum err jobs_run(struct jobs *jobs, struct job *job);
/* Cancels the job and waits until it is no longer running. done() is not called. The job may have
 * finished already, or never have been started. */
void jobs_stop(struct job *job);

#endif
