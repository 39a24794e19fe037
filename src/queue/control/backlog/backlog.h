/* Queries how far the consumers of a stream are behind, from a node that replicates the stream.
 *
 * Runs on the controller thread of every node and feeds autoscaling. A request or its response may
 * be lost, so the caller must repeat the request. */
#ifndef BACKLOG_BACKLOG_H
#define BACKLOG_BACKLOG_H

#include "node/node.h"

struct backlog_service;

struct backlog_counts {
    uint64_t waiting;   /* messages not currently delivered to a worker */
    uint64_t in_flight; /* messages delivered to a worker but not acknowledged */
    /* total messages ever delivered; decreases only if a consumer is deleted */
    uint64_t delivered;
};

/* Callback for a response. `service` is the value passed to backlog_send_request, and is borrowed.
 * `backlog` is NULL if the queried node has no such stream or consumer. */
typedef void backlog_response_fn(void *self, struct bytes service,
                                 const struct backlog_counts *backlog);

/* Starts serving backlog requests from other nodes. The caller owns the result. */
struct backlog_service *backlog_service_open(struct node_edge *edge,
                                             backlog_response_fn *on_response, void *self);
void backlog_service_close(struct backlog_service *backlogs);

/* Requests the backlog of `queue`, which is "STREAM/CONSUMER" or "STREAM". The second form sums all
 * consumers of the stream, or counts its messages if it has no consumer. Returns ERR_NOT_FOUND if
 * the stream does not exist. Other errors mean that no node can be queried now. */
ERR_CHECKED enum err backlog_send_request(struct backlog_service *backlogs, struct bytes service,
                                          struct bytes queue);

#endif
