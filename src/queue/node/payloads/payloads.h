/* Stores the payloads of stream messages on one node, and lets edge threads read them.
 *
 * The stream's table rows determine which messages exist. A payload is the bytes that the state
 * machine passed to apply_sink.message, and a read returns them unchanged.
 *
 *   apply --> the tail, in memory --> blocks, on the disk <-- other replicas
 *                  \--> read at once       \--> read later         \--> read later, repaired here
 *
 * Guarantees:
 *   1. Once a message appears in an edge thread's snapshot or in a result, that thread can read it
 *      until it is removed.
 *   2. No call blocks on the disk.
 *   3. A payload that is missing or corrupt on this node is requested from the other replicas. No
 *      message is silently skipped: each has either its payload or an error. */
#ifndef PAYLOADS_PAYLOADS_H
#define PAYLOADS_PAYLOADS_H

#include "bytes/bytes.h"
#include "err/err.h"
#include "raft/raft.h"

struct node;
struct node_edge;
struct payloads_read_state;

enum {
    PAYLOADS_READ_MAX = 1024, /* maximum messages per read */
    /* a read adds no more messages once it has reached this size */
    PAYLOADS_READ_BYTES = 1024 * 1024,
};

struct payloads_read_item {
    uint64_t seq; /* input: sequence number of the message to read */
    /* The result for this message. ERR_OK: `message` is set. ERR_NOT_FOUND: the message or its
     * stream was removed after the caller saw it; continue without it. ERR_CORRUPT: the message is
     * not known to be removed, but neither this node nor any responding replica has its payload.
     * This module logs and counts that case; the caller must not skip the message and should retry
     * later. */
    enum err err;
    struct bytes message; /* set if `err` is ERR_OK; valid until payloads_read_end */
};

/* A read request, owned by the caller and initially zeroed. The request and its items must stay at
 * the same address until payloads_read_end. */
struct payloads_read {
    raft_group_id group; /* this node must have a replica of the group */
    uint64_t stream;     /* `stream` and `born` are the `id` and `born` of the stream's row */
    uint64_t born;
    struct payloads_read_item *items; /* in any order; ascending sequence numbers are fastest */
    uint32_t count;                   /* 1..PAYLOADS_READ_MAX */
    /* Completion callback. It runs on the edge thread within a few seconds, and never from inside
     * payloads_read. It may end this read and start another. */
    void (*done)(struct payloads_read *read);
    /* Output: the number of leading items that have a result, at least 1. Start another read for
     * the rest. */
    uint32_t got;
    /* Private to the payloads module. */
    struct payloads_read_state *run;
};

/* Starts a read. Returns true if the read completed immediately, in which case done() is not
 * called. Otherwise done() is called later; reads are queued, so starting a read cannot fail. Call
 * payloads_read_end in both cases. A caller with many readers must limit their concurrency, because
 * each read holds up to PAYLOADS_READ_BYTES plus one message. */
bool payloads_read(struct node_edge *edge, struct payloads_read *read);
/* Frees the payloads of a finished read, or cancels an unfinished read so that done() is not
 * called. Never waits, and does nothing if no read was started. Must be called before the edge
 * thread is suspended (node_edge_rest) or stops. */
void payloads_read_end(struct payloads_read *read);

/* Returns how many replicas on node `of` (which may be this node) lack messages or have not been
 * checked yet, as that node reported on the current connection. Callable from any thread. */
uint32_t payloads_incomplete(const struct node *node, raft_node_id of);

#endif
