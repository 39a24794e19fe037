/* Declarations shared by the files of the live tail module. All state belongs to the controller
 * thread, unless a comment says otherwise.
 *
 * A node's subscription is the list of its tails' selectors. It is resent until it is
 * acknowledged, and expires unless it is renewed. Messages between nodes (LANES_TAIL):
 *
 *   subscription = 1 | version u64 | [ count u32 | { selector blob } ]   list only until acked
 *   ack          = 2 | version u64 | lines were dropped since the last ack u8
 *   batch        = 3 | batch id 16 | serial u64 | batch                  some of its streams
 *
 *   selector = { name blob | op u8 | value blob } */
#ifndef TAILS_TAILS_PRIV_H
#define TAILS_TAILS_PRIV_H

#include "controller/controller.h"
#include "jobs/jobs.h"
#include "lanes/lanes.h"
#include "logql_pipeline/logql_pipeline.h"
#include "metrics/metrics.h"
#include "tails/tails.h"

#include <pthread.h>

enum tails_message_kind {
    TAILS_SUBSCRIPTION = 1,
    TAILS_ACK,
    TAILS_BATCH
};

enum {
    TAILS_BATCH_HEAD = 1 + BATCH_ID_BYTES + 8,
    /* bytes per selector, so that all selectors fit in one message; further matchers are omitted */
    TAILS_SELECTOR_MAX = 1000,
    TAILS_WIRE_MAX = 1024 * 1024,
    /* Limits on queued bytes: for the worker thread, for other nodes, and for readers,
     * respectively. */
    TAILS_WAITING_BYTES = 16 * 1024 * 1024,
    TAILS_OUTGOING_BYTES = 24 * 1024 * 1024,
    TAILS_UNREAD_BYTES = 32 * 1024 * 1024,
    TAILS_ITEM_COST = 64 /* fixed overhead charged for each queued item, in addition to its bytes */
};

/* A TAILS_BATCH message: either some streams of a batch as sent between nodes, or a whole local
 * batch in the same format. */
struct tails_unfiltered_log_batch {
    struct list link;
    raft_node_id from; /* source node; 0 for this node */
    size_t size;
    uint8_t bytes[];
};

/* State shared by all tails that have the same query. */
struct tail_shared_query {
    struct list link;
    struct buf text;
    tail_write_fn *write;
    struct arena arena;
    struct logql_pipeline *pipeline; /* used only by the worker thread */
    clk_ns spent; /* CPU time used in the current job; used only by the worker thread */
    struct buf selector;
    uint64_t version;    /* first version of this node's subscription that included this query */
    uint32_t users;      /* number of readers that have not been released */
    struct list readers; /* guarded by `tails.lock` */
};

/* A reference-counted message of encoded log lines, shared by all readers of a query. */
struct tail_encoded_lines {
    atomic_uint references;
    uint64_t batch; /* first 8 bytes of the batch id; 0 for history lines */
    uint32_t line_count;
    /* time and labels of the first line, encoded as in live_tail_item.dropped; like `text`, stored
     * after this struct */
    struct bytes first;
    struct bytes text;
};

/* Collects log lines and encodes them into messages for tail readers. Used on a worker thread. */
struct tail_encoder {
    struct live_tail_service *tails;
    struct tail_shared_query *query;
    /* the only reader that receives the messages; NULL for all readers of the query */
    struct tail_reader *only;
    uint64_t batch;
    struct arena copies;
    struct buf lines; /* array of struct search_line */
    struct buf text;
};

/* Live tail state for one other node. */
struct tails_peer {
    raft_node_id node;
    /* State of this node's subscription to the peer's log lines. */
    bool is_member;
    /* true if readers have been warned that the peer's lines are not arriving */
    bool is_unresponsive;
    bool awaits_ack; /* true if the subscription was sent and the peer has not responded yet */
    uint64_t acked_version; /* subscription version that the peer has acknowledged */
    uint32_t silent_ticks;  /* ticks since the peer's last message */
    /* State of the peer's subscription to this node's log lines. */
    uint64_t version;
    uint32_t unrenewed_ticks; /* ticks since the peer last renewed its subscription */
    struct buf subscription;  /* the peer's subscription: an encoded count, then the selectors */
    bool has_new_subscription;
    bool has_lost;
    struct list outgoing; /* list of struct tails_unfiltered_log_batch waiting to be sent */
    atomic_size_t outgoing_bytes;

    /* The worker thread's state for selecting the lines to forward to this peer. */
    struct tails_forwarder {
        struct buf subscription;
        struct arena arena;
        /* compiled on first use; a NULL entry matches every stream */
        struct logql_pipeline **selectors;
        size_t count;
        struct list selected;
        bool has_lost;
    } forwarder;
};

/* State of the job that filters new log lines for the tails. The worker thread owns it while the
 * job is running. */
struct tails_filter_job {
    struct job job;
    struct live_tail_service *tails;
    bool is_running;
    struct list messages;
    struct tail_shared_query *queries[TAILS_MAX];
    size_t query_count;
    struct tails_peer *peers[NODE_ID_MAX]; /* the peers that subscribe to this node's lines */
    size_t peer_count;
    clk_ns share;     /* CPU time that each query may use in this job */
    clk_ns charged;   /* the thread's CPU time when usage was last charged to a query */
    clk_ns charge_at; /* when CPU time is next charged, by loop_clock */
    /* ring buffer of recent batches, for detecting duplicates */
    struct tails_batch_dedup_entry *recent;
    size_t recent_count; /* total number of batches ever added to `recent` */
    struct map recent_by_batch;
};

/* One node's live tail service. At most one filter job runs at a time, and queries are freed only
 * between jobs. */
struct live_tail_service {
    struct controller controller; /* must be the first member */
    struct ingest *ingest;
    struct search_service *searches;
    struct lanes *lanes;
    struct lanes_handler handler;
    struct loop_timer tick;
    struct loop_call update;
    bool is_closing;
    struct list queries;
    /* true if the other members have, or are being sent, the selectors of `queries` */
    bool is_subscribed;
    uint64_t version;     /* version of this node's subscription */
    struct list openings; /* readers that are waiting to start */
    uint32_t search_count;
    struct tails_peer *peers[NODE_ID_MAX + 1]; /* indexed by node id; allocated on demand */
    uint32_t subscriber_count; /* number of peers that subscribe to this node's lines */
    /* list of struct tails_unfiltered_log_batch waiting for the worker thread */
    struct list waiting;
    size_t waiting_bytes;
    bool has_lost; /* true if lines were dropped since the last tick */
    uint64_t serial;
    struct tails_filter_job *filter; /* allocated on demand */
    atomic_size_t outgoing_bytes;
    atomic_size_t unread_bytes;

    /* guards the fields below, and the fields of other structs that name this lock */
    pthread_mutex_t lock;
    uint32_t reader_count;
    size_t text_bytes;
    struct metric_gauge open;
    struct metric_counter dropped;
    struct metric_entry entries[2];
};

/* ---- tails.c --------------------------------------------------------------------------------- */

/* Schedules the work that follows from a state change, to run at the end of the event loop
 * iteration. */
void tails_schedule_update(struct live_tail_service *tails);
/* Allocates a batch message that holds a copy of `head` followed by `rest`. */
struct tails_unfiltered_log_batch *tails_batch_message_new(raft_node_id from, struct bytes head,
                                                           struct bytes rest);
void tails_batch_messages_free(struct list *messages);
/* Queues a copy of `head` and `rest` as a message for the worker thread. If the queue is full,
 * drops the lines and records the loss. */
void tails_enqueue_batch(struct live_tail_service *tails, raft_node_id from, struct bytes head,
                         struct bytes rest);

/* ---- tails_readers.c ------------------------------------------------------------------------- */

void tail_query_free(struct tail_shared_query *query);
/* Starts the history search of each waiting reader whose selector the other nodes have
 * acknowledged. */
void tail_start_history_searches(struct live_tail_service *tails);
/* Sends a warning to the readers of `query`; may be called on any thread. If `query` is NULL, warns
 * the readers of all queries, which is allowed only on the controller thread. */
void tail_query_warn(struct live_tail_service *tails, struct tail_shared_query *query,
                     const char *warning);
void tail_encoder_init(struct tail_encoder *encoder, struct live_tail_service *tails);
void tail_encoder_add(struct tail_encoder *encoder, const struct search_line *line);
/* Encodes the collected lines as a message and queues it for the readers. Call before changing
 * `encoder->query` or `encoder->batch`, and before tail_encoder_done. */
void tail_encoder_flush(struct tail_encoder *encoder);
void tail_encoder_done(struct tail_encoder *encoder);

/* ---- tails_peers.c --------------------------------------------------------------------------- */

void tails_peers_open(struct live_tail_service *tails);
/* Sends this node's subscription (its tails' selectors) to the members that do not have the current
 * version. */
void tails_peers_subscribe(struct live_tail_service *tails);
void tails_peers_tick(struct live_tail_service *tails);
/* Returns whether all members, except the unresponsive members, have acknowledged this subscription
 * version or a later version. */
bool tails_peers_have_acked(const struct live_tail_service *tails, uint64_t version);
/* Writes the warning that informs a reader that `node` is not responding. */
void tails_format_unresponsive_warning(struct live_tail_service *tails, raft_node_id node,
                                       struct err_note *ret_warning);
void tails_peer_flush_outgoing(struct live_tail_service *tails, struct tails_peer *peer);
void tails_peers_close(struct live_tail_service *tails);
void tails_peers_free(struct live_tail_service *tails);

/* ---- tails_filter.c -------------------------------------------------------------------------- */

void tails_selector_write(const struct ql_matcher *matchers, struct buf *to);
/* Filters the job's batches of new log lines for subscribed peers and for local queries.
 * Runs on the worker thread. */
void tails_filter_batches(struct live_tail_service *tails);
/* Frees the worker thread's copy of a peer's subscription, and the selectors compiled from it. */
void tails_forwarder_done(struct tails_forwarder *forwarder);

#endif
