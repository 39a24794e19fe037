/* Declares the internal state of one edge thread's lanes. lanes.c has the rings between the edge
 * threads of a node, and lanes_conn.c has the connections to other nodes. */
#ifndef LANES_LANES_PRIV_H
#define LANES_LANES_PRIV_H

#include "lanes/lanes.h"

#include "list/list.h"
#include "loop/loop.h"
#include "ring/ring.h"

struct lanes_conn;

enum {
    LANES_RING_BYTES = 256 * 1024,
    LANES_INLINE_MAX = 16 * 1024, /* longer messages are allocated outside the ring */
    /* bytes allocated outside one ring above which a sender gets ERR_FULL */
    LANES_HEAP_BYTES_MAX = 16 * 1024 * 1024,
    LANES_READ_MAX = 4096 /* maximum messages read from one ring per loop turn */
};

/* The ring from one edge thread to another, allocated when the first message is sent. */
struct lanes_inter_thread_ring {
    struct spsc_byte_ring ring;
    _Atomic size_t heap_bytes;
};

/* The header of each record in a ring. */
struct lanes_record_header {
    uint32_t node; /* the sending node */
    uint8_t from;  /* the sending edge thread */
    uint8_t kind;
    /* the body is outside the ring, and a struct lanes_large_message_pointer follows */
    bool is_on_heap;
    uint8_t unused;
};

struct lanes_large_message_pointer {
    uint8_t *data; /* owned by the reader, which frees it */
    size_t len;
};

/* The body of a LANES_INTERNAL record in a ring: a function call from lanes_call. */
struct lanes_cross_thread_call {
    void (*fn)(void *self);
    void *self;
};

/* A message from another node that is queued because the ring to its destination edge thread is
 * full. */
struct lanes_ring_overflow_message {
    struct list link;
    struct lanes_record_header head;
    size_t len;
    uint8_t data[];
};

/* The lanes of one edge thread: its incoming rings, its connections and its handlers. */
struct lanes {
    struct lanes_cfg cfg;
    struct loop_hook hook;
    struct loop_call again; /* forces another turn of the event loop */
    struct loop_timer tick;
    uint32_t edge_count;
    struct lanes *all[LANES_EDGES_MAX]; /* the edge threads of this node, by number */
    /* the rings to this edge thread, by sender */
    struct lanes_inter_thread_ring *_Atomic in[LANES_EDGES_MAX];
    uint32_t written; /* one bit per edge thread whose ring has unpublished records */
    /* per destination, one bit per kind that found the ring full */
    uint32_t refused[LANES_EDGES_MAX];
    /* per destination, a list of struct lanes_ring_overflow_message */
    struct list queued[LANES_EDGES_MAX];
    uint32_t queued_count;
    struct lanes_handler *handlers[LANES_KINDS];
    struct list conns;
    struct list busy; /* the connections that may have something to send */
    /* by node id, the connection on which this edge thread sends */
    struct lanes_conn *to[RAFT_NODE_ID_MAX + 1];
    bool closing;
    void (*on_closed)(void *self);
    void *on_closed_self;
};

/* lanes.c */
/* Schedules another turn of the event loop, so that the lanes are processed again. */
void lanes_schedule_turn(struct lanes *lanes);
/* Delivers a message from another node to this edge thread, or forwards it to its destination edge
 * thread. */
void lanes_route_received(struct lanes *lanes, uint32_t edge,
                          const struct lanes_record_header *head, struct bytes body);
/* True if any message from another node is waiting for space in a ring. */
bool lanes_have_queued_messages(const struct lanes *lanes);
/* Calls the `writable` callback for `node` on the handler of each kind in the bit mask `kinds`. */
void lanes_notify_writable(struct lanes *lanes, raft_node_id node, uint32_t kinds);
void lanes_notify_lost(struct lanes *lanes, raft_node_id node);
void lanes_notify_connected(struct lanes *lanes, raft_node_id node);
/* Calls on_closed if lanes_close was called and no connection is left. Call it after a connection
 * was freed. */
void lanes_finish_close_if_idle(struct lanes *lanes);

/* lanes_conn.c */
ERR_CHECKED enum err lanes_conn_send(struct lanes_conn *conn, uint32_t to,
                                     enum lanes_message_kind kind, struct bytes body);
/* Sends the queued data of every connection that has no write in progress. */
void lanes_conns_flush(struct lanes *lanes);
/* Runs the connections' keepalives and timeouts. Call it every second. */
void lanes_conns_tick(struct lanes *lanes);
void lanes_conns_close(struct lanes *lanes);

#endif
