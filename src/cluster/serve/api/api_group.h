/* Finds the node that serves a data group, and forwards API requests to that node. */
#ifndef API_API_GROUP_H
#define API_API_GROUP_H

#include "api/api_read.h"

/* The node to which requests for a data group are sent. */
struct api_group_place {
    raft_group_id group;
    raft_node_id via; /* the node to forward to; 0 for this node */
    /* `via` has changed, so the first read must be consistent; see node_group_forward_target */
    bool other;
};

/* Finds a node that can serve the data group. Returns false after sending an error response. */
bool api_group_find(const struct web_ask *request, raft_group_id group,
                    struct api_group_place *ret_place);
/* If the node in `place` has no disk space for messages, and so lacks some, replaces it by a voter
 * that has them all. */
void api_group_pick_replica_with_space(const struct web_ask *request,
                                       struct api_group_place *place);
/* Forwards a read to the node in `place`. `read` holds the parsed read options. If it is NULL, the
 * request is forwarded unchanged and may take minutes. */
void api_group_read_far(const struct web_read *read, const struct web_ask *request,
                        const struct api_group_place *place);
/* Appends the caller's token ID to the target of a request that is relayed to another node, so that
 * the other node knows on whose behalf it runs. Appends nothing if the request has no caller
 * identity. */
ERR_CHECKED enum err api_append_caller_identity(const struct http_request *request,
                                                struct buf *target);

#endif
