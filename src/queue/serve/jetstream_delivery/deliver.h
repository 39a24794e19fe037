/* Delivers stream messages to the clients of JetStream consumers and processes their
 * acknowledgements.
 *
 * The consumer state machine decides which messages are delivered. This module proposes the
 * deliveries, sends the chosen messages, and keeps the state that is not replicated: waiting pull
 * requests, flow control windows, timers and cursors. */
#ifndef JETSTREAM_DELIVERY_DELIVER_H
#define JETSTREAM_DELIVERY_DELIVER_H

#include "consumer/consumer.h"
#include "jetstream_runtime/advisory.h"
#include "jetstream_runtime/js_request.h"

/* Create and free an edge thread's delivery state, together with the JetStream frontend. Close it
 * after the batches and the homes. */
void deliver_open(struct js_thread_state *edge);
void deliver_close(struct js_thread_state *edge);

/* Starts deliveries for the group that this edge thread has become the home of. Returns ERR_FULL if
 * the edge cannot add more table watches. */
ERR_CHECKED enum err deliver_group_state_open(struct js_group_owner_state *home);
/* Stops deliveries for the home's group. Must not be called inside a read of the tables. */
void deliver_group_state_close(struct js_group_owner_state *home);
/* Call when the result of js_locate_group_owner may have changed for some group, so that pull
 * requests follow the move. */
void deliver_on_group_owners_changed(struct js_thread_state *edge);

/* Request handlers. CONSUMER.MSG.NEXT and $JS.ACK run on the client's edge thread; $JS.FC (flow
 * control) runs on the stream's home edge. */
void deliver_on_pull(const struct js_request *request);
void deliver_on_ack(const struct js_request *request);
void deliver_on_flow_control(const struct js_request *request);
/* Handles a home edge's response to an acknowledgement that this edge has forwarded. Returns false
 * if `to` is not the reply subject of such an acknowledgement. */
bool deliver_on_ack_response(struct js_thread_state *edge, struct bytes to,
                             const struct js_msg *msg);

struct dead_letter_stream_names {
    char name[STREAM_NAME_MAX + sizeof("-dead")];
    char subjects[STREAM_NAME_MAX + sizeof("$DEAD..>")];
};

/* Returns the configuration of the dead-letter stream for `stream`. The result borrows from
 * `names`. */
struct stream_config deliver_dead_letter_stream_config(const struct js_cached_stream *stream,
                                                       struct dead_letter_stream_names *names);

enum {
    /* Limit (bytes): The name of a priority group, as in nats-server. */
    PRIORITY_GROUP_MAX = 16,
    PIN_ID_MAX = 22
};

/* The pinned client of a consumer with the priority policy pinned_client. */
struct consumer_pin {
    char id[PIN_ID_MAX + 1]; /* empty if no client is pinned */
    char group[PRIORITY_GROUP_MAX + 1];
    uint64_t since_ns; /* a date */
    clk_ns pulled_at;  /* when the pinned client last sent a pull request */
};

bool deliver_has_priority_group(const struct consumer_config *config, struct bytes group);
/* Releases the consumer's pinned client, so that the next delivery pins a client again. */
void deliver_unpin(struct js_group_owner_state *home, const struct consumer *consumer);

/* The state of a consumer that its home edge keeps in memory, in addition to the replicated row. */
struct consumer_in_memory_state {
    uint32_t waiting; /* number of waiting pull requests */
    bool is_bound;    /* a push consumer's delivery subject has a subscriber */
    /* from the in-memory cursor if there is one, else from the row */
    struct consumer_position position;
    /* cache for consumer_count_pending; valid until control returns to the loop */
    struct consumer_num_pending_cache *tally;
    struct consumer_pin pin;
};

struct consumer_in_memory_state deliver_get_consumer_memory_state(struct js_group_owner_state *home,
                                                                  const struct consumer *consumer);

/* ---- parsing client messages (pure functions) ------------------------------------------------ */

enum pull_flag {
    PULL_NO_WAIT = 1,
    PULL_HAS_BYTES = 2,
    PULL_SERVED = 4, /* at least one message was delivered for this pull */
    PULL_RESENT = 8  /* resent: a previous home edge may have received this pull */
};

/* The fields of a pull request for a consumer with a priority policy. */
struct pull_priority {
    /* These texts are zero-terminated, and empty if they are not set. */
    char group[PRIORITY_GROUP_MAX + 1];
    char pin_id[PIN_ID_MAX + 1];
    uint64_t min_pending;
    uint64_t min_ack_pending;
};

/* The unfulfilled remainder of a pull request. The client's edge and the home edge both count it
 * down by the same messages. */
struct pull_remaining_limits {
    uint64_t count;
    uint64_t bytes;
    uint64_t expires_ns; /* time left until expiry; 0 for never */
    uint64_t heartbeat_ns;
    uint8_t flags;
    struct pull_priority priority;
};

/* Parses the body of a pull request. Returns NULL on success, or an error text that may point into
 * `note`. */
const char *pull_request_parse(struct bytes text, struct pull_remaining_limits *ret_remaining,
                               struct err_note *note);

/* A parsed acknowledgement. The names and the reason are borrowed from the message. */
struct parsed_ack {
    struct advisory_delivered_msg_info delivery;
    enum consumer_op_kind kind; /* 0 if the body is not recognized */
    uint64_t delay_ms;
    bool wants_next; /* the body is +NXT, and `next` holds a pull request */
    struct bytes next;
};

/* Parses a message sent to $JS.ACK. Returns false if it is not a valid acknowledgement. */
bool ack_parse(const struct js_msg *msg, struct parsed_ack *ret_ack);

#endif
