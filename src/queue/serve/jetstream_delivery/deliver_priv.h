/* Internal declarations of JetStream message delivery.
 *
 *   the client's edge             the group's home
 *   client pull <-----lane------> waiting pull ---+
 *   subscriber <------broker----- push consumer --+-- dispatcher
 *   ack --------------TERM------> dead letter         | round
 *    \--------------------------> the log <-----------+
 *
 * Terms:
 *   home          the edge thread, on the group's leader, that serves its streams (js_home.h)
 *   dispatcher    the in-memory state of a consumer on its home edge (deliver_dispatcher.c)
 *   watcher       the in-memory state of a stream, which wakes its dispatchers (deliver_home.c)
 *   round         one batch of deliveries by a dispatcher (deliver_round.c)
 *   client pull   a pull request as the client's edge tracks it (deliver_client_pull.c)
 *   waiting pull  the same request on the home edge (deliver_pull.c)
 *   barrier       a client's wait for the deliveries that a push consumer can make now
 *   cursor        a consumer whose position is kept in memory; its deliveries are not logged
 *
 * Invariants:
 *   1. Nothing polls. A dispatcher runs only when woken by an event that it waits for: a pull, a
 *      subscriber, a change of its row, a message that its filters match, free capacity, a timer.
 *   2. Callbacks only record an event and wake the dispatcher, because any read can trigger them. A
 *      dispatcher is freed in its own step or with its home. Operations refer to a dispatcher by
 *      stream, name and round number, never by pointer.
 *   3. A dispatcher has one round at a time, so its messages are sent in sequence order.
 *   4. A logged delivery that cannot be sent is returned, and is due for redelivery at once. */
#ifndef JETSTREAM_DELIVERY_DELIVER_PRIV_H
#define JETSTREAM_DELIVERY_DELIVER_PRIV_H

#include "broker/broker.h"
#include "jetstream_delivery/deliver.h"
#include "jetstream_runtime/js_batch.h"
#include "jetstream_runtime/js_edge.h"
#include "jetstream_runtime/js_home.h"
#include "payloads/payloads.h"
#include "request_table/request_table.h"
#include "text/text.h"

/* retry delay after a failure for which no event signals recovery */
#define DELIVER_RETRY CLK_MS(250)

enum {
    ACK_NUMBERS = 5, /* numeric tokens in an ack subject */
    ACK_SUBJECT_MAX = 16 + 2 * STREAM_NAME_MAX + ACK_NUMBERS * (TEXT_U64_MAX + 1),
    DELIVER_SCRATCH_MAX = 9 * 1024 * 1024,
    DELIVER_SCRATCH_KEEP = 64 * 1024
};

/* Why a pull request ends. The values are sent between nodes: never change their meaning. */
enum pull_end {
    PULL_AWAY, /* this edge is not the consumer's home; resend the pull */
    PULL_NO_CONSUMER,
    PULL_DELETED,
    PULL_IS_PUSH,
    PULL_NO_MESSAGES,
    PULL_TIMEOUT,
    PULL_OTHERS_FIRST,
    PULL_TOO_LARGE,
    PULL_MAX_WAITING,
    PULL_MAX_BATCH,
    PULL_MAX_EXPIRES,
    PULL_MAX_BYTES,
    PULL_COMPLETED,
    PULL_END_COUNT
};

/* The delivery state of one edge thread. */
struct deliver {
    struct js_edge *edge;
    struct lanes *lanes;
    struct lanes_handler handler;
    struct buf frame;   /* scratch buffer for a frame to send on a lane */
    struct buf headers; /* scratch buffer for building or rewriting message headers */

    /* State for the pull requests of this edge's own clients. */
    struct request_table sent; /* client pulls that were sent to a home edge */
    struct list unsent;        /* client pulls that wait for a home edge */
    /* client pulls that wait for their client to reconnect, oldest first */
    struct list parked;
    size_t ticket_bytes;
    struct loop_timer resend;

    /* State for the acknowledgements of this edge's own clients. */
    struct request_table forwarded; /* TERMs that wait for their home edge */
    struct map orders;       /* a struct ack_order per message with acknowledgements in flight */
    uint32_t naks_in_flight; /* NAKs without a delay that are proposed but not yet applied */
    size_t kept_bytes;       /* memory of the waiting and the forwarded acknowledgements */
    struct broker_pause_gate kept_gate;

    /* State for the barriers of this edge's own clients. */
    struct broker_barrier_source source;
    struct request_table barriers;

    /* State for the consumers whose home is this edge. */
    struct map pulls;   /* keyed by the client's edge and pull ID */
    struct list ended;  /* ended pulls whose client's edge has not been notified yet */
    struct list ready;  /* dispatchers that were woken and wait to run */
    struct list choked; /* dispatchers that wait because a lane is full */
    struct list unread; /* dispatchers that wait for a slot to read payloads */
    struct loop_call run;
    struct loop_timer run_on;
    uint64_t next_round;
    uint32_t parcels; /* total message capacity of all rounds in progress */
    uint32_t readers; /* number of payload reads in progress */
    uint32_t awaited; /* number of barriers in the lists of all push consumers */
};

/* ---- deliver_home.c -------------------------------------------------------------------------- */

/* A series of numbered linearizable reads. Each read serves all dispatchers that requested one
 * before it began. */
struct fence {
    struct deliver *deliver;
    raft_group_id group;
    struct node_reading reading;
    struct list waiting; /* dispatchers that wait for a read */
    uint64_t begun;      /* number of the last read that was started */
    uint64_t passed;     /* number of the last read that succeeded */
    bool is_reading;
};

/* The delivery state of one data group on its home edge. It owns the watchers and dispatchers. */
struct deliver_home {
    struct deliver *deliver;
    struct js_home *home;
    struct map feeds;   /* keyed by stream ID */
    struct map outlets; /* keyed by stream ID and consumer name */
    struct node_watch streams;
    struct node_watch consumers;
    struct node_listener listener;
    struct list moved; /* stream watchers whose streams have changed */
    struct loop_call look;
    struct loop_timer look_again;
    bool must_load;     /* some consumers may have no dispatcher yet */
    struct fence fresh; /* reads of the data group, which make all acknowledged writes visible */
    struct fence here;  /* reads of Raft group 1, which confirm that this edge is still the home */
};

/* Wakes the dispatchers of one stream when it changes. It is freed with its last dispatcher. */
struct feed {
    struct map_node by_id;
    struct deliver_home *home;
    uint64_t id;
    struct list outlets;
    struct list moved;
    /* Dispatchers that wait for a new message: `unfiltered` holds those without filters, and
     * `filters` indexes the filters of the others. */
    struct list hungry;
    struct subject_tree *filters;
    size_t filter_count;
    uint64_t seen; /* messages up to this sequence have been matched against `filters` */
    /* Dispatchers that wait for unacknowledged messages to complete, keyed by the lowest such
     * sequence. They are woken if that message is removed from the stream. */
    struct heap blocked;
    uint64_t erased;
    uint8_t name_len;
    uint8_t name[STREAM_NAME_MAX];
};

struct outlet;
struct round;
struct sight;
struct burial;

/* The interest, flow control and heartbeat state of a push consumer. Its dispatcher owns it. */
struct push {
    struct outlet *outlet;
    char *subject;
    char *group;
    struct broker_client client;
    struct broker_interest_watch watch;
    bool is_bound;
    struct loop_timer beat;
    clk_ns sent_at;   /* when the last message or heartbeat was sent */
    clk_ns rate_at;   /* when the rate limit allows the next message */
    uint64_t window;  /* most bytes that may be unconfirmed; 0 if flow control is off */
    uint64_t flowing; /* bytes sent but not yet confirmed */
    /* bytes that the outstanding flow control request would confirm; 0 if there is none */
    uint64_t asked;
    char token[17];       /* last subject token of the outstanding flow control request */
    struct list barriers; /* barriers that wait for this consumer, oldest first */
};

/* The in-memory state of one consumer on its home edge. It decides when to deliver, and to whom. */
struct outlet {
    struct map_node by_name;
    struct feed *feed;
    struct list of_feed;
    struct list ready;
    struct list waits; /* link in a wait list of the edge or of a fence */
    const struct list *waits_in;
    struct loop_timer timer;

    /* Values cached from the consumer's row. `id` is 0 until the row has been read. */
    uint64_t id;
    uint64_t version;
    uint64_t born; /* copy of stream.born, which changes when the stream is restored */
    uint64_t weight;

    struct outlet_rules {
        uint64_t max_waiting, max_batch, max_bytes, max_expires_ns;
        uint64_t heartbeat_ns, inactive_ns, rate_limit_bps;
        bool headers_only, is_cursor, sender_acks;
    } rules;

    uint64_t paused_until_ns; /* deadline of the client's pause; 0 if the consumer is not paused */

    /* last delivered position, from the row or from the in-memory cursor */
    struct consumer_position position;
    /* like `position`, but without the messages that the current round has yet to send */
    struct consumer_position told;
    clk_ns note_at; /* when to save the in-memory cursor to the row; 0 if it is saved */
    struct consumer_count_cache *tally;

    struct list hungry;

    struct hunger {
        struct subject_entry entry; /* entry in watcher->filters */
        struct outlet *outlet;
    } * filters;

    uint32_t filter_count;
    /* range of sequences known not to match the consumer's filters */
    struct consumer_filter_gap gap;
    uint64_t last_match; /* newest matching sequence after `gap`; 0 if none */
    bool is_awaiting;
    bool has_warned; /* a fixed limit has been logged for this consumer */
    struct heap_node blocked;

    struct list arrived; /* new pull requests, not yet checked against the consumer's limits */
    struct list pulls;   /* waiting pull requests, in the order in which they are served */
    uint32_t pull_count;
    uint32_t refusals; /* NAKs that are proposed but not yet applied */
    struct push *push;
    struct round *round;
    uint64_t rounds_ended;
    struct burial *burial;

    /* size of the last message, used to detect messages larger than the window or rate allows */
    uint64_t last_size;
    /* messages up to this sequence are replayed at their original intervals */
    uint64_t replay_upto;
    uint64_t replayed_ns; /* stored timestamp of the last message sent */
    clk_ns replayed_at;   /* when the last message was sent */
    clk_ns not_before;    /* backoff after a failure: start nothing before this time */
    clk_ns active_at;     /* time of the last activity, compared with settings.inactive_ns */
    /* number of the home->meta_fence read that must succeed before deletion; 0 if not idle */
    uint64_t idle_fence;
    clk_ns delete_at; /* when to delete the idle consumer after that read; 0 if not scheduled */
    uint8_t name_len;
    uint8_t name[];
};

static inline struct deliver *outlet_deliver(const struct outlet *outlet)
{
    return outlet->feed->home->deliver;
}

static inline struct js_edge *outlet_edge(const struct outlet *outlet)
{
    return outlet_deliver(outlet)->edge;
}

static inline struct bytes outlet_name(const struct outlet *outlet)
{
    return bytes_of(outlet->name, outlet->name_len);
}

static inline struct bytes feed_name(const struct feed *feed)
{
    return bytes_of(feed->name, feed->name_len);
}

/* Identifies a consumer by value, so that operations and their callback data need no pointers. */
struct address {
    uint64_t stream;
    uint64_t id; /* consumer ID; 0 matches any consumer with this name */
    raft_group_id group;
    uint8_t name_len;
    uint8_t name[STREAM_NAME_MAX];
};

/* Builds a reference from a consumer name. An overlong name is truncated; such a name was either
 * rejected earlier or matches no dispatcher. */
struct address address_named(raft_group_id group, uint64_t stream, struct bytes name);
struct address address_of(const struct outlet *outlet);
/* Starts an operation on the consumer, filling in op.name and op.id from `ref`. The caller must
 * call js_op_end next. */
ERR_CHECKED enum err address_write(struct js_edge *edge, const struct address *address,
                                   struct consumer_op op);
/* Proposes an operation on the consumer by calling address_write and js_op_end. Returns the errors
 * of js_op_end. */
ERR_CHECKED enum err address_propose(struct js_edge *edge, const struct address *address,
                                     struct consumer_op op, js_done_fn *done, struct bytes note);
/* Proposes an operation and ignores the outcome. Use it only if ack_wait or the next attempt makes
 * up for a lost operation. */
void address_tell(struct js_edge *edge, const struct address *address, struct consumer_op op);
/* Decodes the consumer's result from an operation's outcome. If the stream no longer exists,
 * returns ERR_OK with the verdict CONSUMER_NOT_FOUND. */
ERR_CHECKED enum err outcome_result(const struct js_outcome *outcome,
                                    struct consumer_result *ret_result);

/* Returns the dispatcher (in-memory state) of a consumer, or NULL if it has none or this edge is
 * not its home. */
struct outlet *outlet_at(struct js_edge *edge, const struct address *address);
/* Returns the consumer's dispatcher, creating and waking it if necessary. The dispatcher's next
 * step checks whether the consumer really exists. */
struct outlet *outlet_ensure(struct deliver_home *home, uint64_t stream, struct bytes name);
/* Returns the dispatcher of a push consumer of `stream` that delivers to `subject`, or NULL. */
struct outlet *outlet_pushing_to(const struct deliver_home *home, uint64_t stream,
                                 struct bytes subject);
void outlet_free(struct outlet *outlet);
void outlet_wake(struct outlet *outlet);
/* Makes sure that the dispatcher is woken no later than `at`. */
void outlet_wake_at(struct outlet *outlet, clk_ns at);
void outlet_wait_in(struct outlet *outlet, struct list *waiting);
void outlets_wake(struct list *waiting);

/* Makes the dispatcher wait for the next message that matches `filters`. The caller has found no
 * match between the dispatcher's position and sequence `last`. */
void feed_await(struct outlet *outlet, struct bytes filters, uint64_t last);
/* Also wakes the dispatcher when a message with sequence `first` or higher is removed from the
 * stream. */
void feed_await_removal(struct outlet *outlet, uint64_t first);
/* Cancels feed_await and feed_await_removal. New messages are still matched against the
 * dispatcher's filters, which saves a search after its round. */
void feed_stop_awaiting(struct outlet *outlet);
/* Stops matching new messages against the dispatcher's filters. */
void feed_forget(struct outlet *outlet);
/* Updates dispatcher->gap to `snapshot`. Returns the sequence of the consumer's
 * last matching message in that snapshot, or 0 if it is unknown. */
uint64_t feed_update_gap(struct outlet *outlet, const struct sight *sight);

/* Returns the number that the fence's next read will have. */
static inline uint64_t fence_next(const struct fence *fence)
{
    return fence->begun + 1;
}

/* True if read `number` of the fence, or a later read, has succeeded. Otherwise returns false, and
 * the dispatcher is woken when it should check again. */
bool fence_has_passed(struct fence *fence, uint64_t number, struct outlet *outlet);

/* ---- deliver_dispatcher.c -------------------------------------------------------------------- */

/* The snapshot of stream and consumer that a dispatcher works with during one step. */
struct sight {
    struct table_txn *txn;
    struct stream stream;
    struct consumer consumer;
    struct consumer_status outlook;
    uint64_t pending; /* messages not yet delivered to the consumer */
    clk_ns now;
    clk_ms now_ms;
};

/* Does the dispatcher's pending work, or a bounded part of it. May free the dispatcher. */
void outlet_step(struct outlet *outlet);
/* Ends the dispatcher's waiting pull requests with reason `why`, and cancels all its other work in
 * progress. */
void outlet_clear(struct outlet *outlet, enum pull_end why);
/* Backs off after a failure: the dispatcher starts nothing for DELIVER_RETRY. */
void outlet_pause(struct outlet *outlet);
/* Counts the messages that the consumer has yet to receive after its current position. Returns
 * ERR_INCOMPLETE if the count needs another step. */
ERR_CHECKED enum err outlet_count(struct outlet *outlet, const struct sight *sight,
                                  uint64_t *ret_count);

/* ---- deliver_round.c ------------------------------------------------------------------------- */

enum handed {
    HANDED_OVER,
    HANDED_LATER, /* cannot be sent now; the dispatcher is woken for a retry */
    HANDED_BACK   /* no recipient accepts this message or the messages after it */
};

/* Starts a delivery round for the dispatcher's pull requests or subscribers, if they can accept
 * messages now. */
ERR_CHECKED enum err round_begin(struct outlet *outlet, const struct sight *sight);
/* Starts a round that delivers nothing and only gives up on messages that have reached their
 * maximum number of deliveries. */
void round_give_up(struct outlet *outlet);
/* True if the round's operations have been applied and round_see must now read the tables. */
bool round_wants_sight(const struct round *round);
ERR_CHECKED enum err round_see(struct outlet *outlet, const struct sight *sight);
/* Sends as many of the round's messages as possible, and ends the round after the last one. Must
 * not be called inside a read of the tables. */
void round_send(struct outlet *outlet);
/* Ends the dispatcher's round and returns its unsent messages for redelivery. Does nothing if there
 * is no round. */
void round_drop(struct outlet *outlet);

/* Acquires a slot for reading payloads; release it with reader_leave. Returns false if no slot is
 * free, and the dispatcher is woken later. */
bool reader_enter(struct outlet *outlet);
void reader_leave(struct deliver *deliver);

/* ---- pull requests (home edge: deliver_pull.c; client's edge: deliver_client_pull.c) --------- */

/* Kinds of LANES_PULL frames. A frame is: kind u8 | pull ID u64 | fields that depend on the kind.
 * Never change the meaning of a value. */
enum pull_frame {
    /* group varint | stream varint | consumer blob | remainder as varints and flags u8 */
    PULL_ASK = 1,
    PULL_CANCEL,
    PULL_MESSAGE, /* from the home edge: subject, reply and headers as blobs | data */
    PULL_IDLE,    /* heartbeat: consumer sequence varint | stream sequence varint */
    PULL_END,     /* enum pull_end u8 | the exceeded limit as a varint */
    /* group varint | stream varint | delivery subject blob; sent from feature level 3 on */
    PULL_BARRIER,
    PULL_BARRIER_PASSED /* from the home edge; no fields */
};

/* Returns the size of a message as clients count it against a pull's byte limit. */
static inline uint64_t wish_size(const struct js_msg *msg)
{
    return msg->subject.len + msg->reply.len + msg->headers.len + msg->data.len;
}

static inline bool wish_has_room(const struct wish *wish, const struct js_msg *msg)
{
    return (wish->flags & PULL_HAS_BYTES) == 0 || wish_size(msg) <= wish->bytes;
}

/* Subtracts `msg` from the pull's remaining count and bytes. Returns true if the pull is now
 * fulfilled. */
bool wish_take(struct wish *wish, const struct js_msg *msg);

/* A pull request on the consumer's home edge. See deliver_pull.c for its states. */
struct pull {
    struct map_node by_ticket;
    struct list link; /* in a list of its dispatcher, or in deliver->ended */
    struct deliver *deliver;
    struct outlet *outlet; /* NULL once the pull has ended */
    struct lanes_at from;
    uint64_t ticket;
    struct wish wish;
    clk_ns expires_at; /* CLK_NEVER if the pull does not expire */
    clk_ns beat_at;    /* when the next heartbeat is due; CLK_NEVER for none */
    struct loop_timer timer;
    /* number of the home->data_fence read that must succeed before replying "no messages" */
    uint64_t fence;
    bool is_waiting; /* was admitted, and is counted in dispatcher->pull_count */
    bool in_round;   /* takes part in a round, and cannot end until the round does */
    bool is_over;    /* the client's edge needs no further frames for this pull */
    enum pull_end end;
    uint64_t limit;
};

void pulls_open(struct deliver *deliver);
void pulls_close(struct deliver *deliver);
/* Starts a LANES_PULL frame in deliver->frame. */
struct writer pull_frame_begin(struct deliver *deliver, enum pull_frame kind, uint64_t ticket);
ERR_CHECKED enum err pull_frame_send(struct deliver *deliver, struct lanes_at to,
                                     const struct writer *frame);
/* Moves the dispatcher's newly arrived pull requests to its waiting list, or rejects them. */
void pulls_admit(struct outlet *outlet);
/* Ends the no_wait pull requests for which no message is available. */
void pulls_settle(struct outlet *outlet, const struct sight *sight);
void pulls_end_all(struct list *pulls, enum pull_end why);
enum handed pull_hand(struct pull *pull, const struct js_msg *msg);
/* Removes the pull from its finished round. `is_too_small` means that the next message exceeds the
 * pull's remaining bytes. */
void pull_leave_round(struct pull *pull, bool is_too_small);

void tickets_close(struct deliver *deliver);
void ticket_on_frame(struct deliver *deliver, struct lanes_at from, enum pull_frame kind,
                     uint64_t id, struct reader *r);
/* Resends the pull requests that were sent to `node`, after the lane to it was lost. */
void tickets_lost(struct deliver *deliver, raft_node_id node);
/* Writes the headers of an idle heartbeat into deliver->headers. The caller terminates the header
 * block. */
struct writer heartbeat_begin(struct deliver *deliver, struct consumer_position told);

/* ---- deliver_push.c -------------------------------------------------------------------------- */

/* Creates, replaces or frees dispatcher->push to match the consumer's configuration. */
void push_configure(struct outlet *outlet, const struct consumer_config *config);
void push_free(struct outlet *outlet);
/* Returns how many bytes the push consumer may send now, or UINT64_MAX for no limit. If the result
 * is 0, the dispatcher is woken when it may send again. */
uint64_t push_allowance(struct outlet *outlet);
enum handed push_hand(struct outlet *outlet, const struct js_msg *msg);

/* ---- deliver_barrier.c ----------------------------------------------------------------------- */

void barriers_open(struct deliver *deliver);
void barriers_close(struct deliver *deliver);
/* Handle the frames PULL_BARRIER and PULL_BARRIER_PASSED. */
void barrier_on_request(struct deliver *deliver, struct lanes_at from, uint64_t id,
                        struct reader *r);
void barrier_on_passed(struct deliver *deliver, raft_node_id from, uint64_t id);
/* Call at the start of a step, before the dispatcher reads the tables. */
void barriers_prepare(struct outlet *outlet);
/* Passes the barriers whose deliveries have arrived. Call it after the dispatcher has read the
 * tables and has had the chance to begin a round. */
void barriers_settle(struct outlet *outlet);
/* Passes all barriers of a push consumer that is about to be freed. */
void barriers_drop(struct push *push);

/* ---- deliver_ack_order.c --------------------------------------------------------------------- */

struct ack_order;

/* Accepts an acknowledgement from a client of this edge. Call it inside the broker's delivery
 * callback. */
void order_take(const struct js_request *request, const struct ack *ack,
                const struct address *address);
/* Call when an operation of ack_propose has completed. `order` may be NULL. */
void order_on_completed(struct ack_order *order);
/* True if `request` is a forwarded TERM that its edge repeats after an error. */
bool order_can_repeat(const struct js_request *request);
/* Responds that the consumer does not exist or expects no acks, which ends such repetitions. */
void order_reject(const struct js_request *request);
void orders_close(struct deliver *deliver);

/* ---- deliver_ack.c --------------------------------------------------------------------------- */

/* Builds a message's ack subject in `dest` and returns a view of it. `numbers` holds the delivery
 * count, stream sequence, consumer sequence, timestamp and pending count. */
struct bytes ack_subject(const struct outlet *outlet, const uint64_t numbers[ACK_NUMBERS],
                         uint8_t dest[ACK_SUBJECT_MAX]);
/* Proposes the acknowledgement. After the commit, replies to the request and calls
 * order_on_completed for `order`. Returns false if nothing was proposed. */
bool ack_propose(const struct js_request *request, const struct ack *ack,
                 const struct address *address, struct ack_order *order);

/* request->memo of an acknowledgement that has been applied or has no effect. It only needs its
 * reply from the home edge. */
#define ACK_NEEDS_REPLY 1

/* ---- deliver_dead_letter.c ------------------------------------------------------------------- */

/* Returns true if this NAK or TERM produces a dead letter, in which case this function takes over
 * the request. Call it on the stream's home edge. */
bool burial_take(const struct js_request *request, const struct ack *ack,
                 const struct address *address);
/* Queues the consumer's messages that still need a dead letter written. */
ERR_CHECKED enum err burial_see(struct outlet *outlet, const struct sight *sight);
/* Writes the dispatcher's queued dead letters. Must not be called inside a read of the tables. */
void burial_work(struct outlet *outlet);
void burial_drop(struct outlet *outlet);

#endif
