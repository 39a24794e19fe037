/* Distributed log search: runs one query over the log lines of all nodes, and counts each batch
 * once (ADR 0047).
 *
 * There is one instance per node. Worker threads read the lines and compute the results.
 *
 *   coordinating node                            each member, including the coordinator
 *   search_coordinator_state: search_plan -- list files -->  search_incoming_calls:
 *   logstore_controller_list_files
 *     search_outgoing_calls            -- read file --->    a job: search_unit
 *     jobs: search_merge      <-- response ----
 *
 * From feature version 4, searches for metric samples take the path in search_series.h instead.
 *
 * Guarantees:
 *   1. Time series and lists of streams are complete, or the search fails. They are partial only
 *      if a node does not respond and the others may lack some of its data (ADR 0167). Log lines
 *      and templates are also partial at a limit or after corruption. The warnings name each cause.
 *   2. The time and memory of a search, and the number of concurrent searches, are bounded.
 *   3. A search needs no leader and no quorum. */
#ifndef SEARCH_SEARCH_H
#define SEARCH_SEARCH_H

#include "logql_promql_eval/metric_eval.h"
#include "logstore_controller/logstore_controller.h"

/* The beginning of the message for ERR_TIMEOUT, as in Prometheus. */
#define SEARCH_TIMED_OUT "query timed out"

struct search_service;
struct search_coordinator_state;

enum {
    SEARCH_LIMIT_MAX = 50000, /* maximum number of log lines that a search may request */
    SEARCH_SELECTORS_MAX = 32,
    SEARCH_WARNINGS_MAX = 40
};

enum search_kind {
    SEARCH_QUERY, /* returns log lines or time series, depending on the query text */
    /* returns the streams that match any of the selectors, or all streams if there is no
     * selector */
    SEARCH_STREAMS,
    SEARCH_TEMPLATES /* returns the templates (patterns) of the lines in the matching streams */
};

/* What the caller of SEARCH_STREAMS needs. A search for metric samples may leave out the rest. */
enum search_listing {
    /* The streams and their totals. Of metric series, only `newest` is set, and series that have
     * only samples after the time range may be included. */
    SEARCH_LIST_TOTALS,
    SEARCH_LIST_SERIES, /* only the labels of the streams */
    SEARCH_LIST_LABELS  /* the values of the label `label`, or the label names if it is empty */
};

struct search_line {
    int64_t time;
    struct bytes text;
    /* `stream`, `metadata` and `parsed` are label sets, as in struct logql_pipeline_result */
    struct bytes stream;
    struct bytes metadata;
    struct bytes parsed;
    struct batch_id batch;
};

/* Totals for one log stream or one line template. The counts cover whole files that overlap the
 * requested time range. */
struct search_stream_totals {
    struct bytes key; /* the stream's labels, or the template's text */
    int64_t newest;
    uint64_t files;
    uint64_t lines;
    uint64_t text_bytes;
};

struct search_result {
    /* for SEARCH_QUERY: true if the result is in `series`, false if it is in `lines` */
    bool has_series;
    struct metric_eval_result series;
    const struct search_line *lines; /* in the requested order */
    size_t line_count;
    const struct search_stream_totals *tallies; /* sorted by key */
    size_t tally_count;
    bool has_labels; /* the keys are the texts for SEARCH_LIST_LABELS, instead of streams */
    /* true if the time or memory limit ended the search; implies `is_partial` */
    bool is_truncated;
    bool is_partial; /* true if lines may be missing; a complete result can still have warnings */
    const char *warnings[SEARCH_WARNINGS_MAX]; /* human-readable sentences */
    size_t warning_count;
    uint64_t bytes_read;
    uint64_t blocks_read;
    uint64_t blocks_skipped;
};

struct search {
    enum search_kind kind;
    enum ql_dialect dialect;
    const struct bytes *texts; /* the query text, or the selectors; copied by search_start */
    size_t text_count;
    /* The time range. For lines, streams and templates it is start <= time < end. For time series,
     * see struct metric_eval_step_times. */
    struct metric_eval_step_times grid;
    /* Maximum number of log lines to return. If it is not 0, a list of metric series or of their
     * labels may end after `limit` + 1 entries. */
    uint32_t limit;
    enum search_listing listing;
    struct bytes label; /* copied by search_start */
    bool backward;
    clk_ns time; /* time limit for reading; 0 selects the default, which is also the maximum */
    /* true to bypass the queue of searches; for callers that run only one search at a time */
    bool is_urgent;
    /* If true, the result stays valid after done() returns, and any thread may read it until
     * search_cancel is called. Call search_cancel soon, because until then the search counts as
     * running. */
    bool keeps_result;
    /* Completion callback. Runs on the edge thread that started the search, never inside
     * search_start. All arguments are borrowed for the duration of the call. With ERR_OK, `result`
     * is set. Otherwise `why` is a human-readable message and `err` is ERR_BAD_INPUT (invalid
     * query), ERR_TOO_LARGE, ERR_TIMEOUT, ERR_CORRUPT (a file has no readable copy), ERR_MISMATCH
     * (an invalid response), ERR_FULL (too many concurrent searches) or ERR_STOPPING. */
    void (*done)(struct search *search, enum err err, const struct search_result *result,
                 const char *why);
    /* The remaining field is private to this module. */
    struct search_coordinator_state *run;
};

ERR_CHECKED enum err searches_start(struct node *node, struct logstore_controller *logs,
                                    struct search_service **ret_searches);
/* Stops the search service and then calls `on_stopped`. May be called on any thread, once no search
 * started on this node is in progress. */
void searches_stop(struct search_service *searches, void (*on_stopped)(void *self), void *self);

/* Starts a search. May be called on any edge thread or on the controller thread. Returns ERR_FULL
 * if there are too many searches; nothing is started then. */
ERR_CHECKED enum err search_start(struct search_service *searches, struct node_edge *edge,
                                  struct search *search);
/* Cancels a search: done() will not be called, and the work stops on all nodes. Call on the thread
 * that started the search. Does nothing if the search has finished or was never started. */
void search_cancel(struct search *search);

#endif
