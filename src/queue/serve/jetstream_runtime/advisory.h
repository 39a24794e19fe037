/* Publishes JetStream advisories: events that notify subscribers of changes to streams and
 * consumers.
 *
 * Callable on any edge thread. An advisory is published at most once, after the change is
 * committed. A stream whose subjects match stores advisories like other messages. Source: the
 * responses of nats-server 2.9.10. */
#ifndef JETSTREAM_RUNTIME_ADVISORY_H
#define JETSTREAM_RUNTIME_ADVISORY_H

#include "bytes/bytes.h"

struct js_thread_state;

enum advisory_action {
    ADVISORY_CREATED,
    ADVISORY_UPDATED,
    ADVISORY_DELETED
};

/* Publishes that a stream or consumer was created, updated or deleted. `consumer` is empty if the
 * event concerns the stream. */
void advisory_publish_lifecycle_event(struct js_thread_state *edge, enum advisory_action action,
                                      struct bytes stream, struct bytes consumer);

/* Publishes that a consumer was paused or resumed. `until_ns` is the deadline as a date, or 0. */
void advisory_publish_pause(struct js_thread_state *edge, struct bytes stream,
                            struct bytes consumer, bool is_paused, uint64_t until_ns);

/* Publishes that the client with `pin_id` was pinned or, if `reason` is not NULL, released. */
void advisory_publish_pin(struct js_thread_state *edge, struct bytes stream, struct bytes consumer,
                          const char *group, const char *pin_id, const char *reason);

enum advisory_delivery_kind {
    ADVISORY_NAKED,
    ADVISORY_TERMINATED,
    ADVISORY_MAX_DELIVERIES,
    ADVISORY_ACKED /* an acknowledgement that was selected for sampling */
};

struct advisory_delivered_msg_info {
    struct bytes stream;
    struct bytes consumer;
    uint64_t seq;
    uint64_t consumer_seq;
    uint64_t deliveries;
    struct bytes reason; /* the reason that the client sent with +TERM */
    uint64_t ack_time_ns;
};

void advisory_publish_delivery(struct js_thread_state *edge, enum advisory_delivery_kind kind,
                               const struct advisory_delivered_msg_info *delivery);

#endif
