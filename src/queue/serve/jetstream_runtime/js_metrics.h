/* Exports JetStream's metrics in /metrics.
 *
 * Each edge thread has its own counters. A stream's gauges are copies that its home edge refreshes,
 * kept only for each edge's streams with the most messages. Consumers get gauges in the order in
 * which they are found, up to a limit. The thread that prints them takes the edge's lock. */
#ifndef JETSTREAM_RUNTIME_JS_METRICS_H
#define JETSTREAM_RUNTIME_JS_METRICS_H

#include "jetstream_runtime/js_edge.h"

struct js_dead_letter_watch;
struct js_metrics;
struct problem_list;

/* Registers the metrics and sets the `gauges` field of each edge. Call it before the edges open. */
struct js_metrics *js_metrics_new(struct js_thread_state *edges, uint32_t count,
                                  struct metrics_set *set);
void js_metrics_free(struct js_metrics *metrics);

/* Refreshes the gauges of the home's streams from `txn`. Pass NULL when the home closes, to remove
 * them. */
void js_stream_gauges_refresh(struct js_group_owner_state *home, struct table_txn *txn);
/* Likewise for the durable consumers of these streams. */
void js_consumer_gauges_refresh(struct js_group_owner_state *home, struct table_txn *txn);

/* Adds the lagging consumers and the dead letters. Callable from any thread. */
void js_metrics_find_problems(struct js_metrics *metrics, struct problem_list *found);

/* ---- js_dead_letter_watch.c ------------------------------------------------------------------ */

struct js_dead_letter_watch *js_dead_letter_watch_new(void);
/* All homes of the edge must be closed. */
void js_dead_letter_watch_free(struct js_dead_letter_watch *watch);
/* Updates the home's streams from `txn`. Pass NULL when the home closes, to remove them. Returns
 * false if another refresh is needed. */
bool js_dead_letter_watch_refresh(struct js_dead_letter_watch *watch,
                                  struct js_group_owner_state *home, struct table_txn *txn);
/* Adds a problem for each stream. Callable from any thread. */
void js_dead_letter_watch_find_problems(struct js_dead_letter_watch *watch,
                                        struct problem_list *found);

#endif
