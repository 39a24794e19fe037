/* Live tailing of logs: delivers the most recent lines that match a query, and then each new
 * matching line as any node ingests it.
 *
 * There is one instance per node. Each node sends the selectors of its tails to the other nodes,
 * which forward the streams that match. A worker thread runs the pipelines, once for all identical
 * queries, and encodes the messages for the readers.
 *
 *   tail_open --> all nodes have the selector --> search for history --> begun() --> tail_next ...
 *
 * Guarantees:
 *   1. Each line ingested after begun() is delivered, or its loss is reported. The last `limit`
 *      earlier lines (the history) are delivered first.
 *   2. A batch is delivered only once. This holds where history and live lines overlap, and when a
 *      batch is resent to any node within the next TAILS_RECENT_MAX batches that match some tail.
 *   3. Nothing waits for a reader. Memory is bounded, and the reader that lags the most loses
 *      lines first.
 *   4. A query delays the other queries by at most its share of CPU time; then it loses lines. */
#ifndef TAILS_TAILS_H
#define TAILS_TAILS_H

#include "ingest/ingest.h"
#include "search/search.h"

struct live_tail_service;
struct tail_reader;

enum {
    TAILS_MAX = 1024, /* maximum number of open tails per node */
    /* maximum total size of the query texts of a node's tails */
    TAILS_TEXT_BYTES_MAX = 2 * 1024 * 1024,
    TAILS_RECENT_MAX = 32768
};

/* Encodes `lines`, in order, as one message and appends it to `to`. Runs on a worker thread.
 * Returns ERR_FULL if the message does not fit. */
typedef enum err tail_write_fn(const struct search_line *lines, size_t count, struct buf *to);

/* A live tail of a log query. The caller embeds this struct in its own object. The callbacks run on
 * the edge thread that opened the tail, never inside a call into this module. */
struct live_tail {
    struct bytes query; /* copied by tail_open */
    int64_t start;      /* earliest timestamp of the history lines to deliver, in ns since 1970 */
    uint32_t limit;
    tail_write_fn *write;
    /* Called once, when the tail has started or has failed to start. The errors are those of a
     * search, with a message in `why`. The tail must be closed even after an error. */
    void (*begun)(struct live_tail *tail, enum err err, const char *why);
    /* Called when more data is available after tail_next has returned false. */
    void (*more)(struct live_tail *tail);
    /* The remaining field is private to this module. */
    struct tail_reader *reader;
};

/* One item returned by tail_next: either a message, or warnings, or a report of dropped lines. The
 * bytes are borrowed until the next call for the same tail. */
struct live_tail_item {
    struct bytes message;  /* log lines, as encoded by the tail's write() callback */
    struct bytes warnings; /* warning texts, encoded as { text blob } */
    /* Number of lines dropped for this reader. `dropped` lists some of these lines, encoded as {
     * time i64 | stream's labels blob }. */
    uint64_t dropped_count;
    struct bytes dropped;
};

ERR_CHECKED enum err tails_start(struct node *node, struct ingest *ingest,
                                 struct search_service *searches,
                                 struct live_tail_service **ret_tails);
/* Stops the tail service and then calls `on_stopped`. May be called on any thread, after all tails
 * have been closed. */
void tails_stop(struct live_tail_service *tails, void (*on_stopped)(void *self), void *self);

/* Opens a tail; may be called on any edge thread. Returns ERR_BAD_INPUT or ERR_TOO_LARGE for a bad
 * query, and ERR_FULL if the node has too many tails, with the reason in `note`. */
ERR_CHECKED enum err tail_open(struct live_tail_service *tails, struct node_edge *edge,
                               struct live_tail *tail, struct err_note *note);
/* Gets the tail's next item. Call only after begun() has reported ERR_OK. Returns false if no item
 * is available now; more() is then called when there is a new item. */
bool tail_next(struct live_tail *tail, struct live_tail_item *ret_item);
/* Closes the tail. No callback is called afterwards. */
void tail_close(struct live_tail *tail);

#endif
