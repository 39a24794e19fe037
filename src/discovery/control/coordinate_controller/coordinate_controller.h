/* Measures round-trip times to the other nodes to maintain network coordinates, and ranks nodes by
 * distance.
 *
 * The controller thread pings the other nodes in turn over the lanes, one node per second. Both
 * ping and reply carry the sender's coordinate, so every node knows all coordinates, with or
 * without a leader.
 *
 * Message: u8 (0 for a ping, 1 for a reply) | clock of the pinging node u64 | the coordinate */
#ifndef COORDINATE_CONTROLLER_COORDINATE_CONTROLLER_H
#define COORDINATE_CONTROLLER_COORDINATE_CONTROLLER_H

#include "coordinate/coordinate.h"
#include "node/node.h"

struct coordinate_controller;

ERR_CHECKED enum err coordinate_controller_start(struct node *node,
                                                 struct coordinate_controller **ret_coordinates);
/* Stops and frees the controller. `on_stopped` is called on the controller thread. */
void coordinate_controller_stop(struct coordinate_controller *coordinates,
                                void (*on_stopped)(void *self), void *self);

/* Gets a node's coordinate, and returns false if the node has none. A member has its measured
 * coordinate, except for 30 s after a client has written one. An external node has only what a
 * client wrote. This function and those below may be called on any edge thread. */
bool coordinate_controller_get(struct node_edge *edge, uint32_t node,
                               struct coordinate *ret_coordinate);

/* The node from which distances are measured. */
struct rtt_sort_reference_node {
    struct node_edge *edge;
    uint32_t node; /* 0 if there is no origin */
    bool has_coordinate;
    struct coordinate at;
};

/* Returns the origin for the node called `name`. "_agent" means this node, and "_ip" means the
 * member whose address is `ip`. */
struct rtt_sort_reference_node coordinate_controller_find_origin(struct node_edge *edge,
                                                                 struct table_txn *catalog,
                                                                 struct bytes name,
                                                                 struct bytes ip);
/* Returns a sort key for ordering nodes by distance: 0 for the origin itself, otherwise the
 * estimated round-trip time in microseconds, or UINT32_MAX if it is unknown. */
uint32_t coordinate_controller_rtt_rank(const struct rtt_sort_reference_node *origin,
                                        uint32_t node);

#endif
