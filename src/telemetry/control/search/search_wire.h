/* Declares both ends of the LANES_SEARCH protocol, which run on the controller thread. A "call" is
 * a request of the node that coordinates a search; a "reply" is a member's work on that request. A
 * reply knows only its own unit (log file), not the search.
 *
 *   message = kind u8 | tag u64 | LIST    from i64 | to i64
 *                               | READ    unit (search_plan.h) | request (search_query.h)
 *                               | PIECE   size of the whole response u32 | its next bytes
 *                               | MORE    the caller has memory for everything after piece one
 *                               | BEAT    heartbeat at each tick: the reply is still in progress
 *                               | CANCEL  also sent in response to an unexpected heartbeat
 *
 * Invariants:
 *   1. A large response waits on the node that made it until the caller has memory for it. While
 *      many responses wait there, that node reads no more units. Both waits depend only on a
 *      worker thread, so there is no deadlock.
 *   2. Timeouts are counted in ticks, so a pause of this node does not make others time out. */
#ifndef SEARCH_SEARCH_WIRE_H
#define SEARCH_SEARCH_WIRE_H

#include "lanes/lanes.h"
#include "metrics/metrics.h"
#include "request_table/request_table.h"
#include "search/search_plan.h"

#define WIRE_TICK CLK_MS(400)

enum {
    WIRE_HEAD_BYTES = 9,
    WIRE_FIRST_PIECE_BYTES = 64 * 1024,
    WIRE_SILENT_TICKS_MAX = 5,
    WIRE_LONG_MESSAGE_BYTES = 16 * 1024,
    REPLIES_AT_ONCE = 2 /* equals the number of worker threads for JOB_SEARCH */
};

enum search_message_kind {
    WIRE_LIST = 1,
    WIRE_READ,
    WIRE_PIECE,
    WIRE_MORE,
    WIRE_HEARTBEAT,
    WIRE_CANCEL,
    /* From feature version 4; see search_series.h. */
    WIRE_SESSION_OPEN,
    WIRE_SESSION_REQUEST,
    WIRE_SESSION_LONG_REQUEST,
    WIRE_SESSION_RESPONSE,
    WIRE_SESSION_HEARTBEAT,
    WIRE_SESSION_CLOSE
};

struct search_peer_message {
    raft_node_id from;
    uint8_t kind;
    uint64_t tag;
    struct bytes rest;
};

static inline enum err search_send_message(struct lanes *lanes, raft_node_id to,
                                           struct bytes message)
{
    return lanes_send(lanes, (struct lanes_node_thread_address){to, LANES_CONTROLLER_THREAD},
                      LANES_SEARCH, message);
}

/* Sends a message that consists only of the header: kind and tag. */
static inline enum err search_send_bodyless_message(struct lanes *lanes, raft_node_id to,
                                                    enum search_message_kind kind, uint64_t tag)
{
    uint8_t head[WIRE_HEAD_BYTES] = {(uint8_t)kind};
    put_u64(head + 1, tag);
    return search_send_message(lanes, to, bytes_of(head, sizeof(head)));
}

/* Sends a message that consists of the header and a copy of `body`. */
ERR_CHECKED enum err search_send_with_body(struct lanes *lanes, raft_node_id to,
                                           enum search_message_kind kind, uint64_t tag,
                                           struct bytes body);

/* ---- calls ----------------------------------------------------------------------------------- */

enum search_call_state {
    CALL_UNSENT,
    CALL_WAITS,
    CALL_NEEDS_MEMORY,
    CALL_RECEIVES,
    CALL_OVER
};

struct search_outgoing_call {
    /* Completion callback; never called from inside another function of the call API. With ERR_OK,
     * `response` holds the complete response until remote_call_release. The errors are ERR_CLOSED,
     * ERR_TIMEOUT (the node stopped responding) and ERR_MISMATCH (malformed response). The callback
     * may end any call. */
    void (*done)(struct search_outgoing_call *call, enum err err);
    raft_node_id to;
    struct buf response;
    /* The remaining fields are private to search_calls.c. */
    struct pending_request entry;
    enum search_call_state state;
    struct buf request;
    size_t size;    /* total size of the response in bytes */
    size_t granted; /* bytes reserved for this call from the memory budget for responses */
    uint32_t silent_ticks;
};

struct search_outgoing_calls {
    struct lanes *lanes;
    raft_node_id self;
    struct request_table all;
    size_t granted;
};

/* call_request_log_file_list and call_request_log_file_search start a request, and return whether
 * the destination node is connected. If it is not, the call waits for the connection with the same
 * timeout as for a response. */
bool call_request_log_file_list(struct search_outgoing_calls *calls,
                                struct search_outgoing_call *call, struct search_time_range times);
bool call_request_log_file_search(struct search_outgoing_calls *calls,
                                  struct search_outgoing_call *call,
                                  const struct logstore_file_info *unit,
                                  const struct search_request *request);
/* Releases a call, cancelling it if it has not completed. Must be called exactly once for each
 * call. */
void remote_call_release(struct search_outgoing_calls *calls, struct search_outgoing_call *call);
/* Handles an incoming WIRE_PIECE or WIRE_HEARTBEAT. Messages of other kinds serve only as a sign
 * that the sender is alive. */
void calls_on_message(struct search_outgoing_calls *calls,
                      const struct search_peer_message *message);
/* Sends the pending requests and WIRE_MORE messages that can be sent now. */
void calls_send_pending(struct search_outgoing_calls *calls);
void calls_on_peer_lost(struct search_outgoing_calls *calls, raft_node_id node);
void remote_calls_tick(struct search_outgoing_calls *calls);

/* ---- replies --------------------------------------------------------------------------------- */

struct search_incoming_calls {
    struct node_edge *edge;
    struct logstore_controller *logs;
    /* called as the last step after a job, so the callback may free `replies` */
    void (*on_job_done)(struct search_incoming_calls *replies);
    struct metric_counter bytes_read;
    /* The remaining fields are private to search_replies.c, but the owner must initialize `all`. */
    struct list all;
    size_t count;
    size_t request_bytes;
    size_t ready_bytes; /* total size of the responses that are ready but not fully sent */
    size_t running;
    /* readers left by finished jobs, kept for reuse */
    struct part_reader *readers[REPLIES_AT_ONCE];
    size_t reader_count;
};

/* Handles an incoming WIRE_LIST, WIRE_READ, WIRE_MORE or WIRE_CANCEL. */
void replies_on_message(struct search_incoming_calls *replies,
                        const struct search_peer_message *message);
/* Sends the responses that are ready, and starts waiting requests as far as the limits allow. */
void replies_send_ready_and_start_queued(struct search_incoming_calls *replies);
/* Drops the replies to `node`, or to all nodes if `node` is 0. A reply whose job is running stays
 * in `all` until the job has ended. */
void replies_drop_for_node(struct search_incoming_calls *replies, raft_node_id node);
/* Sends a heartbeat for each reply in progress. If there are no replies, frees the cached
 * readers. */
void replies_send_heartbeats_and_retry(struct search_incoming_calls *replies);

#endif
