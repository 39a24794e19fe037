/* Relays requests that other nodes send over the peer connections (node_ask in node.h) to this
 * node's HTTP API, and returns the responses. Runs on the controller thread.
 *
 * Nodes on separate machines can reach only each other's peer ports. So a client that needs data
 * from all nodes queries one node, which queries the others. A relayed request consists of the
 * target of a GET, and is sent to this node's own HTTP port.
 *
 * Invariant: at most API_RELAY_MAX ordinary requests are in progress, plus at most
 * API_RELAY_WAITING_MAX blocking requests (those with a timeout above NODE_ASK_TIME). Further
 * requests are rejected immediately. */
#ifndef API_RELAY_API_RELAY_H
#define API_RELAY_API_RELAY_H

#include "err/err.h"
#include "net/net.h"

struct api_relay;
struct node;

enum {
    /* Limit (count): The concurrent API reads that a node serves for other nodes. */
    API_RELAY_MAX = 64,
    /* Limit (count): The concurrent blocking reads that a node serves for other nodes. */
    API_RELAY_WAITING_MAX = 900
};

/* Starts the relay on the controller thread. `http` is the address of this node's HTTP API. */
ERR_CHECKED enum err api_relay_start(struct node *node, const struct net_addr *http,
                                     struct api_relay **ret_relay);
/* Stops and frees the relay, then calls `on_stopped` on the controller thread. */
void api_relay_stop(struct api_relay *relay, void (*on_stopped)(void *self), void *self);

#endif
