/* The "home" of a Raft group: the one edge thread that does all JetStream work that needs a replica
 * or has to wait.
 *
 * A group that holds streams has its home on one edge thread of the node that the group table lists
 * as its leader. Two nodes may briefly both believe that they are the home, so a home makes
 * decisions only through logged operations or after a linearizable read. A home opens once its
 * replica has applied everything that was committed before. */
#ifndef JETSTREAM_RUNTIME_JS_HOME_H
#define JETSTREAM_RUNTIME_JS_HOME_H

#include "jetstream_runtime/js_maintenance.h"
#include "jetstream_runtime/js_mirror_relay.h"
#include "jetstream_runtime/js_request.h"
#include "node/node.h"

struct raft_group_delivery_state;
struct js_raft_group_state;

/* A group's state on its home edge. It handles requests only while `is_open` is set. */
struct js_group_owner_state {
    struct js_thread_state *edge;
    raft_group_id group;
    /* State of the delivery module. deliver_group_state_open creates it when the home opens, before
     * any request is handled. deliver_group_state_close frees it before the home is freed. */
    struct raft_group_delivery_state *deliver;
    /* The remaining fields are private. */
    struct js_raft_group_state *group_state;
    bool is_open;
    bool is_reading;
    struct node_reading reading;
    struct loop_timer retry_timer;
    struct js_maintenance maintenance;
    struct js_mirror_relay_table relays;
};

/* Returns the group's home, or NULL if this edge thread is not currently its home. */
struct js_group_owner_state *js_local_group_owner(struct js_thread_state *edge,
                                                  raft_group_id group);

/* Finds the edge thread that is, or is about to be, the group's home, according to this edge's
 * view. Returns false if the group has no home. */
bool js_locate_group_owner(struct js_thread_state *edge, raft_group_id group,
                           struct lanes_node_thread_address *ret_at);

/* Calls `fn` with the local replica's current snapshot of the group's tables, like node_peek. */
ERR_CHECKED enum err js_read_owned_group_tables(struct js_group_owner_state *home, node_peek_fn *fn,
                                                void *context);

/* Forwards a request received on this edge to its stream's home edge, where route->handle is
 * called; this may happen here and immediately. If there is no home, the request waits a few
 * seconds and is then rejected. Meant for routes without JS_AT_HOME whose handler decides whether
 * to forward (acks): the handler runs a second time on the home edge, with request->home set. */
void js_forward_to_group_owner(const struct js_request *request,
                               const struct js_cached_stream *stream);

/* Returns the timestamp that a log entry of the home's group would get now. */
clk_ms js_group_cluster_time_ms(const struct js_group_owner_state *home);
/* Converts a time that is stored in the home's group to the date that clients see. 0 stays 0. */
/* `home` is NULL for the state in a backup, whose times stay as they are. */
uint64_t js_group_time_to_wall_ns(const struct js_group_owner_state *home, uint64_t time_ns);
/* Converts a client's date to the time of the group. 0 stays 0. */
uint64_t js_wall_to_group_time_ns(const struct js_thread_state *edge, raft_group_id group,
                                  uint64_t date_ns);

/* ---- internal to the JetStream frontend ------------------------------------------------------ */

/* Opens or closes the group's home on this edge, according to the group's row and its streams. Must
 * not be called inside a read of the tables. */
void js_group_owner_open_or_close(struct js_raft_group_state *group);
void js_group_owner_close(struct js_raft_group_state *group);

/* Defined in js_forward.c: */
void js_forward_open(struct js_thread_state *edge);
void js_forward_close(struct js_thread_state *edge);
/* Forwards the request to the home edge of the stream that it names. If this edge does not know the
 * stream, it first refreshes its directory. */
void js_forward_by_stream_name(const struct js_request *request);
/* Sends the request to edge `to`. A request that names no stream is handled there. Returns false if
 * the request was not sent. */
bool js_forward_to_edge(const struct js_request *request, struct lanes_node_thread_address to);
/* Retries the requests that wait for the group's home. Call it when the group may have a home
 * again. */
void js_forward_retry_waiting(struct js_raft_group_state *group);
/* Looks up request->stream and request->home again. Returns false if the stream is gone or this
 * edge is no longer its home. */
bool js_request_resolve_group_owner(struct js_request *request);

#endif
