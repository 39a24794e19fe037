/* Lanes carry typed messages from any edge thread to any edge thread of any node, with bounded
 * memory and without passing through the core thread.
 *
 * Within a node there is one ring buffer (ring.h) per pair of edge threads. Between two nodes, each
 * edge thread has its own connection, so that sending needs no other thread. A message for a
 * different edge thread than the owner of the receiving connection is forwarded over the ring
 * between those two threads.
 *
 *   node 1: edge 0 ===ring=== edge 1        node 2: edge 0 ===ring=== edge 1
 *              |                 |                     |                 |
 *              +------- lane 0 --|---------------------+                 |
 *                                +--------------- lane 1 ----------------+
 *
 * Everything sent to one destination during a turn of the event loop goes out in one write, with
 * one wake-up.
 *
 * Guarantees:
 *   1. Messages of one kind from one edge thread to another arrive in order, without duplicates.
 *   2. An accepted message is lost only when a node or a connection fails. lost() is then called
 *      on all handlers of this edge thread.
 *   3. Memory is bounded: for each kind, at most its window is in flight from an edge thread to
 *      another node, wherever the data is queued. Beyond that, sending returns ERR_FULL, and
 *      writable() is called when a retry may succeed. Kinds do not block each other.
 *   4. A message over 16 KiB is sent in slices of that size, interleaved with the other kinds.
 *
 * Call all functions on the edge's own thread, unless documented otherwise. */
#ifndef LANES_LANES_H
#define LANES_LANES_H

#include "bytes/bytes.h"
#include "err/err.h"
#include "peers/peers.h"

struct loop;
struct lanes;

enum {
    LANES_EDGES_MAX = 17, /* 16 edge threads for clients, plus the controller thread */
    /* As a destination edge, LANES_SPREAD + n (with n < 64) selects the client edge thread with
     * number n modulo the number of client edge threads on the destination node. */
    LANES_SPREAD = 128,
    /* as a destination edge, selects the node's controller thread */
    LANES_CONTROLLER_THREAD = 255
};

/* The kinds of messages. These numbers are sent on the wire, so never change their meaning. */
enum lanes_message_kind {
    LANES_INTERNAL, /* consumed by this module */
    LANES_BROADCAST,
    LANES_LEASE,
    LANES_REQUEST,
    LANES_RESPONSE,
    LANES_PROPOSE,
    LANES_AP,
    LANES_AP_WAIT,
    LANES_RENEW, /* only sent within a node */
    LANES_LOCK_RENEW,
    LANES_LOCK_RENEWED,
    LANES_PING,
    LANES_BROKER,
    LANES_STREAM,
    LANES_PAYLOAD,
    LANES_PULL,
    LANES_LOGS,
    LANES_SEARCH,
    LANES_TAIL,
    LANES_GAUGES,
    LANES_ARTIFACT,
    LANES_BACKLOG,
    LANES_TUNNEL,
    LANES_MISSED_LOOKUP, /* only sent within a node */
    LANES_METRICS,
    LANES_SPAN_SUMMARIES,
    LANES_KINDS
};

struct lanes_message_kind_limits {
    const char *name;
    uint32_t level;  /* the feature level that introduced this kind */
    uint32_t max;    /* maximum size of a message, in bytes */
    uint32_t window; /* maximum bytes in flight to one peer; each message counts 8 extra bytes */
};

/* Returns the static description of a message kind: its name, feature level and limits. */
const struct lanes_message_kind_limits *lanes_limits_of_message_kind(enum lanes_message_kind kind);

struct lanes_node_thread_address {
    raft_node_id node;
    uint32_t edge;
};

struct lanes_handler {
    /* Called for each received message. `body` is borrowed during the call and may be unaligned. */
    void (*message)(struct lanes_handler *handler, struct lanes_node_thread_address from,
                    struct bytes body);
    /* Called after ERR_FULL, when messages of this kind can be sent to `node` again. May be NULL if
     * the sender retries on its own. */
    void (*writable)(struct lanes_handler *handler, raft_node_id node);
    /* Called when the connection to `node` has ended. Messages sent to it may or may not have
     * arrived. May be NULL. */
    void (*lost)(struct lanes_handler *handler, raft_node_id node);
    /* Called when a connection to `node` has been established. May be NULL. */
    void (*connected)(struct lanes_handler *handler, raft_node_id node);
};

struct lanes_cfg {
    struct loop *loop;
    raft_node_id node;
    uint32_t edge;
    uint32_t controller_thread;    /* the edge number of this node's controller thread */
    const volatile uint8_t *sides; /* simulated network partitions; see peers_are_cut */
    void *self;
    /* Called when a lane that this node had dialled has ended, to be passed on to peers_lane_lost.
     * If it returns false, it is called again a second later. May be NULL if this edge thread never
     * gets connections. */
    bool (*lost)(void *self, raft_node_id node, uint64_t ticket);
};

/* Creates the lanes of one edge thread. Call it before the loop's first turn, or on the loop's
 * thread. */
struct lanes *lanes_new(const struct lanes_cfg *cfg);
/* Connects all edge threads of the node to each other, before any of them sends. `all` is indexed
 * by edge number, and is copied. */
void lanes_meet(struct lanes *const *all, uint32_t count);
/* Closes all current and future connections. on_closed may be called before this returns. Call this
 * only once. */
void lanes_close(struct lanes *lanes, void (*on_closed)(void *self), void *self);
/* Frees the lanes of one edge thread. Call it only after all edge threads have ended, and free the
 * lanes of all of them before any edge is used again. Accepts NULL. */
void lanes_free(struct lanes *lanes);

/* Takes ownership of a connection to another node. */
void lanes_take(struct lanes *lanes, const struct peers_lane *lane);
/* Closes this edge thread's connections to a node that has gone down. */
void lanes_drop(struct lanes *lanes, raft_node_id node);

/* Sets the handler for messages of `kind` that arrive at this edge thread. With NULL, such messages
 * are dropped. */
void lanes_set_handler(struct lanes *lanes, enum lanes_message_kind kind,
                       struct lanes_handler *handler);

/* Delivers the messages from other edge threads of this node now, instead of at the end of the loop
 * turn. */
void lanes_read(struct lanes *lanes);

/* Sends a message, which is copied. Errors: ERR_FULL (the window or ring is full; retry after the
 * handler's `writable` callback), ERR_CLOSED (there is currently no connection to that node, or its
 * version has no lanes), ERR_UNSUPPORTED (its version does not know this kind), ERR_TOO_LARGE. */
ERR_CHECKED enum err lanes_send(struct lanes *lanes, struct lanes_node_thread_address to,
                                enum lanes_message_kind kind, struct bytes body);
/* Runs `fn` on another edge thread of this node, or later on this thread. Returns ERR_FULL if the
 * ring to that thread is full. */
ERR_CHECKED enum err lanes_call(struct lanes *lanes, uint32_t edge, void (*fn)(void *self),
                                void *self);

#endif
