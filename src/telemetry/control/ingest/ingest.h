/* Log ingestion: the single entry point for log lines. It applies backpressure to senders, rejects
 * invalid lines, and hands batches over from an edge thread to the log store
 * (logstore_controller.h). From feature version 4, metric samples go to the metric store.
 *
 * There is one instance per node, used by all edge threads.
 *
 * Guarantees:
 *   1. The amount of data in flight is bounded, and under contention a sender gets only its share.
 *      A sender that floods the node has to wait, while the other senders continue. Logs and
 *      metrics have separate bounds.
 *   2. A label has a bounded number of values at a time; further values become metadata. The
 *      labels of a metric are never changed: series beyond a limit are rejected (ingest_series.h).
 *   3. An invalid line is rejected without affecting the other lines.
 *   4. The hash in the id of a push does not depend on the node or the time, so a resent push
 *      counts once. */
#ifndef INGEST_INGEST_H
#define INGEST_INGEST_H

#include "dropped_data/dropped_data.h"
#include "logstore_controller/logstore_controller.h"

struct ingest;
struct ingest_conflicts;
struct inflight_push;

enum {
    /* limit on bytes in flight, for logs and again for metrics; each edge thread may exceed it by
     * one batch */
    INGEST_BYTES_MAX = 32 * 1024 * 1024
};

/* A batch of log lines that is being ingested. The caller embeds this struct in the object that
 * waits for the result. */
struct ingest_push {
    /* the protocol decoder writes lines here; also counts rejected lines and holds the reason */
    struct batch_writer writer;
    /* Completion callback. Runs on the edge thread, never inside ingest_commit. ERR_OK means that
     * all lines that were not rejected are durably stored. Other errors are those of
     * logstore_controller_put, and the sender should retry. */
    void (*done)(struct ingest_push *push, enum err err);
    /* The remaining field is private to this module. */
    struct inflight_push *run;
};

/* Describes the sender of a batch of log lines. */
struct ingest_sender {
    /* the sender's token, or else its address; senders with the same name share one in-flight
     * quota */
    struct bytes name;
    /* true if the sender may resend a batch; batches with identical bytes then count as one */
    bool may_resend;
    /* true if entries with equal stream, timestamp, text and metadata count once, even in different
     * batches; requires `may_resend` */
    bool dedups_entries;
    bool sends_metrics; /* the batch counts against the in-flight limit of metrics */
    bool is_own; /* true if the sender is this node itself, whose lines are accepted unchecked */
};

ERR_CHECKED enum err ingest_start(struct node *node, struct logstore_controller *logs,
                                  struct ingest **ret_ingest);
/* Stops ingestion and then calls `on_stopped`. May be called on any thread, once all pushes on all
 * edge threads have completed or been cancelled. */
void ingest_stop(struct ingest *ingest, void (*on_stopped)(void *self), void *self);

/* Starts a push and initializes `push->writer`. Returns ERR_FULL, without starting anything, if
 * this sender has to wait. */
ERR_CHECKED enum err ingest_begin(struct ingest *ingest, struct node_edge *edge,
                                  const struct ingest_sender *sender, struct ingest_push *push);
/* Validates the batch. Rejects lines that are older than the retention period or more than a day in
 * the future, and labels that have too many values; `push->writer` reports the rejections. Call
 * after the protocol decoder has finished without a writer error, and on the decoder's thread,
 * because this function reads the whole batch. */
void ingest_finish_and_apply_limits(struct ingest_push *push);
/* Finds the counters that several processes overwrite (ingest_conflicts.h). Call after the function
 * above, on the same thread. */
void ingest_find_conflicts(const struct ingest_push *push, struct ingest_conflicts *ret_found);
/* Submits the batch for storage, after validating it if ingest_finish_and_apply_limits has not been
 * called. Call on the edge thread. `push->done` is called later. */
void ingest_commit(struct ingest_push *push);
/* Ensures that `push->done` is not called. Call after ingest_begin, either instead of ingest_commit
 * or after it. */
void ingest_cancel(struct ingest_push *push);

/* Lists data that is lost for good as a problem. May be called on any thread. */
void ingest_report_dropped(struct ingest *ingest, const struct dropped_data_report *report);

enum ingest_observer {
    INGEST_FOR_TAILS,
    INGEST_FOR_CALL_COUNTER,
    INGEST_OBSERVERS
};

/* Sets a callback that is called on the controller thread for each batch that this node has
 * ingested and durably stored. NULL removes the callback. `record` has the format of segment.h and
 * is borrowed. */
void ingest_set_observer(struct ingest *ingest, enum ingest_observer which,
                         void (*taken)(void *self, struct bytes record), void *self);

#endif
