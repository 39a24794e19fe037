/* Counts the calls between services as their spans arrive (ADR 0086).
 *
 * The node that stores a span makes a summary of it. All summaries of one trace go to one node,
 * whose call table pairs each span with its parent. A span may arrive before or after its parent,
 * and more than once. If a later span changes the meaning of a counted call, the table takes that
 * call back, so a count can be negative.
 *
 *   summary = key u64 | parent's key u64 | start i64 | bucket u8 | flags u8 | service blob |
 *             uninstrumented server blob */
#ifndef TRACE_TRACE_CALLS_H
#define TRACE_TRACE_CALLS_H

#include "clk/clk.h"
#include "lines/batch.h"
#include "map/map.h"
#include "problem/problem_graph.h"

/* A sample is the number of calls that began shortly before it. Its labels are `client`, `server`,
 * `node`, `bucket`, and the flags `failed` and `inferred`. The series without a client counts the
 * spans that could not be paired for lack of capacity. */
#define TRACE_CALLS_METRIC "flotilla_traced_calls"

enum {
    /* The bucket of a call is this many times the binary logarithm of its microseconds. */
    TRACE_CALLS_BUCKETS_PER_DOUBLING = 3,
    TRACE_CALLS_PERIOD_MS = 10000,  /* the calls of one period become one sample */
    TRACE_CALLS_SPANS_MAX = 250000, /* remembered spans; the oldest are forgotten first */
    TRACE_CALLS_COUNTS_MAX = 200000 /* unwritten counts; further calls count as lost */
};

#define TRACE_CALLS_PAIRING_TIME CLK_S(300) /* how long a span is remembered */

/* Returns a hash of a stored span's trace ID, which is the same on all nodes. */
uint64_t trace_calls_hash_of_trace(const struct log_entry *span);

struct trace_call_table;

/* The caller owns the result. */
struct trace_call_table *trace_call_table_new(struct hash_seed seed);
void trace_call_table_free(struct trace_call_table *table);

/* Writes the summary of a stored span. The table serves only as scratch memory. */
void trace_calls_summarize(struct trace_call_table *table, struct bytes service,
                           const struct log_entry *span, struct writer *to);
/* Adds a sequence of summaries at the monotonic time `now`. Stops at malformed input. */
void trace_call_table_add(struct trace_call_table *table, struct bytes summaries, clk_ns now);
/* Counts spans whose summaries have not reached their table. */
void trace_call_table_add_lost(struct trace_call_table *table, uint64_t spans, int64_t time);
/* Forgets old spans. Returns false if the table has neither spans nor unwritten counts. */
bool trace_call_table_expire(struct trace_call_table *table, clk_ns now);
/* Adds the calls of the unwritten counts to the graph. */
void trace_call_table_add_to_graph(const struct trace_call_table *table,
                                   struct problem_graph *graph);
/* Writes the counts since the previous call as samples, as far as they fit. */
void trace_call_table_write(struct trace_call_table *table, struct bytes node_name,
                            struct batch_writer *to);

#endif
