/* Decides which messages a replica on a nearly full disk may leave to the other voters (ADR 0115).
 *
 * The replica *offloads* during a period. In rounds, it requests confirmations of its applied index
 * from the other voters, and may skip the messages that a quorum has confirmed. The caller must
 * keep these rules:
 *   1. A replica confirms nothing during a period, or while it lacks a message.
 *   2. Calling offload_may_skip_disk_write, discarding the messages and marking the replica as
 *      incomplete are one atomic step.
 *
 * A quorum then always keeps each message. Of the periods in which a message was skipped, consider
 * the one that began last. Its confirmations carry its tag, so they were sent after it began, by
 * voters that had the message and were in no period. None of those voters skips the message. */
#ifndef OFFLOAD_OFFLOAD_H
#define OFFLOAD_OFFLOAD_H

#include "group/group.h"

/* The content of a request for a confirmation. The confirmation repeats it. */
struct offload_request {
    raft_index index; /* the voter must have all messages up to this index */
    uint64_t tag;     /* identifies the requester's period */
};

/* A replica's applied index, and a store transaction after which it had applied that index. */
struct offload_position {
    raft_index index;
    uint64_t transaction;
};

/* The voters that a replica relies on in one round. */
struct offload_voters {
    raft_node_id storing[GROUP_MEMBERS_MAX]; /* the other voters that store messages */
    uint32_t storing_count;
    uint32_t total; /* the number of all voters */
};

/* One period. Initialize with zeros and a tag that no earlier period of the node has used. */
struct offload_period {
    uint64_t tag;
    struct offload_position confirmed;
    struct offload_position requested; /* its index is 0 if no request is pending */
    struct offload_voters awaited;     /* an entry is 0 once that voter has confirmed */
    uint32_t confirmations;            /* in this round */
};

/* True if the voters that store messages are a quorum. */
bool offload_is_possible(const struct offload_voters *voters);
/* Starts a round. A pending request is repeated, so that slow voters can catch up with it. Returns
 * true if `ret_request` must be sent to each of `voters->storing`. */
bool offload_start_round(struct offload_period *period, const struct offload_voters *voters,
                         struct offload_position applied, struct offload_request *ret_request);
/* Records a voter's confirmation. Ignores a confirmation of any other than the pending request. */
void offload_record_confirmation(struct offload_period *period, raft_node_id from,
                                 struct offload_request request);
/* True if the messages of a store transaction need not be written. `period` is NULL outside a
 * period. */
bool offload_may_skip_disk_write(const struct offload_period *period, uint64_t transaction);

#endif
