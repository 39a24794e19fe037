/* The message broker: subject-based publish/subscribe between all edge threads of all nodes, with
 * at-most-once delivery.
 *
 * Each edge thread that serves clients has one broker, which the NATS and JetStream frontends
 * share. Each edge announces its subject filters and queue groups to all other edges, so a message
 * is sent directly to the edges that subscribe to it (ADR 0043).
 *
 * Guarantees:
 *   1. Messages published on one edge reach a subscription in order, at most once. A message is
 *      lost only if a lane or a node fails, or if publishers ignore a request to wait.
 *   2. One member of a queue group in the cluster receives the message. A group is identified by
 *      its name, regardless of filters. If the chosen member has left or declines, another member
 *      receives the message, possibly out of order. The message is not lost as long as one member
 *      that would accept it stays subscribed.
 *   3. Once a client no longer has to wait, all responsive edges know its subscriptions and have
 *      delivered everything that it published before its last broker_request_forward_acks.
 *
 * Call all functions on the edge's thread. The caller owns the structs and zeroes all fields that
 * it does not fill in. A callback may call any function except broker_close. */
#ifndef BROKER_BROKER_H
#define BROKER_BROKER_H

#include "bytes/bytes.h"
#include "clk/clk.h"
#include "err/err.h"
#include "list/list.h"
#include "subject/subject.h"

struct node_edge;
struct broker;
struct broker_interest;
struct broker_peer_thread;

enum {
    BROKER_SUBJECT_MAX = 4096, /* also limits reply subjects and queue group names */
    BROKER_PAYLOAD_MAX = 64 * 1024 * 1024 + 64 * 1024 /* headers and data together */
};

/* Creates the broker of `edge`. Call it for one edge at a time, before the frontends start (see
 * queue_server.c). */
void broker_open(struct node_edge *edge);
/* Frees the edge's broker, which must have no clients left. Does nothing if the edge has no
 * broker. */
void broker_close(struct node_edge *edge);
struct broker *broker_of_edge(struct node_edge *edge);

/* A published message. All fields are borrowed for the duration of the call that receives it. */
struct broker_msg {
    struct bytes subject; /* used to find the matching subscriptions */
    struct bytes shown;   /* subject that subscribers see; if empty, they see `subject` */
    struct bytes reply;
    /* the whole header block, from "NATS/1.0" to the blank line; may be empty */
    struct bytes headers;
    struct bytes data;
    bool is_pulled; /* a response to a JetStream pull request; not passed to other edges */
};

/* ---- clients --------------------------------------------------------------------------------- */

/* A party that subscribes and publishes: a client connection or a frontend. */
struct broker_client {
    /* Called after broker_client_must_pause returned true, when the client should call it again.
     * Never called from inside a broker function. */
    void (*resume)(struct broker_client *client);
    /* Permission check used by broker_publisher_may_publish. NULL allows publishing to any
     * subject. */
    bool (*may_publish)(struct broker_client *client, struct bytes subject);
    /* Permission check used by broker_publisher_may_claim. NULL allows every filter. */
    bool (*may_claim)(struct broker_client *client, struct bytes filter);
    /* Used by broker_publisher_is_isolated. NULL stands for a client that is not isolated. */
    bool (*is_isolated)(struct broker_client *client, struct bytes *ret_needs);
    /* Called by broker_report_stream_use. May be NULL. */
    void (*on_stream_use)(struct broker_client *client, uint64_t id, struct bytes stream,
                          bool is_consumer);
    bool no_echo;      /* the client's subscriptions do not receive its own messages */
    bool is_answering; /* its messages count as replies, which local subscriptions do not receive */
    /* The remaining fields are private to the broker. */
    bool may_wait;
    bool is_held;
    bool has_forwarded;
    uint64_t change;
    /* identifies the client as publisher if a message returns to this edge; 0 until first needed */
    uint64_t tag;
    const struct broker_peer_thread *full;
    uint64_t cause;     /* from the latest broker_arm_publisher_barrier */
    clk_ns cause_until; /* when `cause` expires */
    struct list link;
};

/* The slow path of broker_client_must_pause. */
bool broker_pause_client_if_needed(struct broker *broker, struct broker_client *client);

/* True if the caller must stop reading from the client until resume() is called. Call it before
 * each publish and before replying to a PING. A client must wait while other edges have not
 * confirmed its latest subscriptions (one round trip, at most a second), while a lane that it
 * published to is full, or while a slow subscriber holds it back. */
static inline bool broker_client_must_pause(struct broker *broker, struct broker_client *client)
{
    return client->may_wait && broker_pause_client_if_needed(broker, client);
}

/* Makes the client also wait until everything it has published has arrived. Call it on a PING,
 * before broker_client_must_pause. */
void broker_request_forward_acks(struct broker *broker, struct broker_client *client);
/* Detaches the client, so that resume() is no longer called. Call it after the client's
 * subscriptions have ended and before the client is freed. */
void broker_remove_from_wait_list(struct broker_client *client);

/* True if the publisher of the current message is also allowed to publish to `subject`. Call it
 * only inside deliver() of a local subscription. */
bool broker_publisher_may_publish(struct broker *broker, struct bytes subject);
/* True if that publisher may make the server store or send the subjects of `filter`. */
bool broker_publisher_may_claim(struct broker *broker, struct bytes filter);
/* True if that publisher is an isolated service. Its needs are valid until deliver() returns. */
bool broker_publisher_is_isolated(struct broker *broker, struct bytes *ret_needs);

/* Reports to the publisher of the current message, if there is one, that the message writes to or
 * pulls from the stream with this ID and name. */
void broker_report_stream_use(struct broker *broker, uint64_t id, struct bytes stream,
                              bool is_consumer);

/* The set of publishers that a slow subscriber has paused (backpressure). */
struct broker_paused_publishers {
    struct list held; /* private to the broker */
};

/* Pauses the publisher of the current message until `gate` is released. If the publisher is on
 * another edge, all clients there that publish to the matching filter are paused. Call it only
 * inside deliver(). */
void broker_pause_publisher_or_peer(struct broker *broker, struct broker_paused_publishers *gate);
/* Resumes the publishers that wait at `gate`. Must also be called before the gate is freed. */
void broker_resume_publishers(struct broker *broker, struct broker_paused_publishers *gate);

/* ---- barriers (ADR 0043) --------------------------------------------------------------------- */

/* A frontend that responds to a request before it publishes the messages that the request
 * causes. */
struct broker_delivery_barrier_hook {
    /* Returns a gate that the source releases when the messages for `subject` that follow from
     * `cause` have arrived, and at `until` at the latest. Returns NULL if there is no wait. */
    struct broker_paused_publishers *(*begin_barrier)(struct broker_delivery_barrier_hook *source,
                                                      uint64_t cause, struct bytes subject,
                                                      clk_ns until);
};

/* Sets the edge's only source, or removes it if `source` is NULL. */
void broker_set_barrier_hook(struct broker *broker, struct broker_delivery_barrier_hook *source);
/* Notes that the current message may make the source publish messages later. `cause` has a meaning
 * only for the source, and replaces the publisher's earlier cause. Call it only inside deliver() of
 * a local subscription. */
void broker_arm_publisher_barrier(struct broker *broker, uint64_t cause);
/* True if the client has a cause that has not expired. */
bool broker_client_barrier_is_armed(const struct broker *broker,
                                    const struct broker_client *client);
/* Makes the client wait for the messages to `subject` that follow from its cause. Call it only if
 * broker_client_barrier_is_armed is true and broker_client_must_pause is false. Returns false if
 * there is no wait. */
bool broker_wait_at_barrier(struct broker *broker, struct broker_client *client,
                            struct bytes subject);

/* ---- the subjects of streams ----------------------------------------------------------------- */

typedef struct bytes broker_stream_subjects_fn(void *self, struct bytes stream);

/* Sets the function behind broker_stream_subjects. NULL removes it. */
void broker_set_stream_lookup(struct broker *broker, broker_stream_subjects_fn *lookup, void *self);
/* Returns the space-separated subjects of a stream, or an empty slice if this edge knows no such
 * stream. The result is valid until the caller returns to the event loop. */
struct bytes broker_stream_subjects(const struct broker *broker, struct bytes stream);

/* ---- subscriptions --------------------------------------------------------------------------- */

struct broker_sub {
    /* Delivers a message. Returns false to decline it, because the subscriber is not permitted to
     * see it or is closing. In a queue group, another member is then tried. */
    bool (*deliver)(struct broker_sub *sub, const struct broker_msg *msg);
    struct broker_client *client;
    /* If true, the subscription receives only messages that clients publish on this edge. It is
     * invisible to other edges and to interest watches. */
    bool local;
    /* The remaining fields are private to the broker. */
    struct list link;
    struct broker_interest *interest; /* NULL while not subscribed */
};

/* Subscribes `sub` to `filter`, in queue group `queue` (empty for none). Both strings are copied.
 * Returns ERR_BAD_INPUT if the filter is invalid or a string is too long, and ERR_FULL if this edge
 * has reached its limit of distinct filters (about 250,000 of typical length). */
ERR_CHECKED enum err broker_subscribe(struct broker *broker, struct broker_sub *sub,
                                      struct bytes filter, struct bytes queue);
/* Ends the subscription. `sub` may be freed immediately, even inside its own deliver(). Does
 * nothing if `sub` is not subscribed. */
void broker_unsubscribe(struct broker *broker, struct broker_sub *sub);
/* Return the subscription's filter and queue group. The results are valid while it is
 * subscribed. */
struct bytes broker_sub_filter(const struct broker_sub *sub);
struct bytes broker_sub_queue_group(const struct broker_sub *sub);

/* Publishes a message. Subscriptions on this edge receive it during the call. `from` is NULL for
 * replies: their sender cannot be paused, and local subscriptions do not receive them. Returns
 * false if no subscription here accepted the message and no other edge subscribes to it ("no
 * responders"). */
bool broker_publish(struct broker *broker, struct broker_client *from,
                    const struct broker_msg *msg);
/* Delivers `msg` to just one of the client's own subscriptions. Used for the "no responders"
 * status. */
void broker_deliver_to_client(struct broker *broker, const struct broker_client *client,
                              const struct broker_msg *msg);

/* ---- interest -------------------------------------------------------------------------------- */

/* True if some non-local subscription in the cluster would receive a message sent to `subject`. If
 * `queue` is not empty, only members of that queue group count. */
bool broker_has_interest(struct broker *broker, struct bytes subject, struct bytes queue);
/* Like broker_has_interest, but subscriptions with wildcards do not count. */
bool broker_has_exact_interest(struct broker *broker, struct bytes subject);

struct broker_interest_watch {
    /* Called when the result of broker_has_interest for the watched subject may have changed, for
     * any queue group. Runs at the end of the event loop turn, never inside a broker function. */
    void (*changed)(struct broker_interest_watch *watch);
    /* The remaining fields are private to the broker. */
    struct subject_entry entry;
    struct list due;
};

/* Starts watching for changes of interest in `subject`, which must have no wildcards
 * (subject_is_literal). The subject is copied. */
void broker_watch_add(struct broker *broker, struct broker_interest_watch *watch,
                      struct bytes subject);
/* Stops the watch. Does nothing if the watch was not added. */
void broker_watch_remove(struct broker *broker, struct broker_interest_watch *watch);

/* ---- other nodes ----------------------------------------------------------------------------- */

enum broker_node_connection_state {
    BROKER_UNKNOWN, /* this edge has not been connected to the node yet */
    BROKER_CONNECTED,
    BROKER_LOST
};

/* Returns whether this edge exchanges messages with another node. This needs no quorum. */
enum broker_node_connection_state broker_node_link_state(struct broker *broker, uint32_t node);
/* Sets the one function that is called when a result of broker_node_link_state may have changed.
 * The function must not call the broker. NULL removes it. */
void broker_watch_node_links(struct broker *broker, void (*changed)(void *self), void *self);

#endif
