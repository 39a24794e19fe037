/* The common lifecycle of controllers: components that run on the controller thread and watch
 * tables.
 *
 *   controller_start --> open(): controller_watch ... --> controller_stop --> close() -->
 *   controller_end --> on_stopped
 *
 * controller_start and controller_stop may be called from any thread. Everything else runs on the
 * controller thread. */
#ifndef CONTROLLER_CONTROLLER_H
#define CONTROLLER_CONTROLLER_H

#include "node/node.h"

enum {
    CONTROLLER_WATCHES_MAX = 8
};

struct controller;

typedef void controller_changed_fn(struct controller *controller,
                                   const struct apply_change *change);
/* Receives the outcome of a proposal, as described at struct node_proposal. */
typedef void controller_proposed_fn(struct controller *controller, enum err err,
                                    const struct node_result *result);

struct controller_kind {
    void (*open)(struct controller *controller);
    /* Called when change notifications were lost or the leader has changed, so that the controller
     * must rescan everything. NULL if the controller watches no table or rescans periodically. */
    void (*resync)(struct controller *controller, enum node_event event);
    /* Shuts the controller down; it gets no further notifications. Must call controller_end,
     * immediately or later. */
    void (*close)(struct controller *controller);
};

/* The common part of a controller. It must be the first member of the controller's struct, which
 * must be allocated with mem_alloc. */
struct controller {
    struct node *node;
    struct node_edge *edge;
    struct loop *loop;
    bool is_proposing; /* a controller_propose is pending; read-only */
    /* The remaining fields are private. */
    struct node_proposal proposal;
    controller_proposed_fn *proposed;
    const struct controller_kind *kind;
    struct node_listener listener;
    size_t watch_count;

    struct controller_watch {
        struct node_watch watch;
        struct controller *controller;
        controller_changed_fn *changed;
    } watches[CONTROLLER_WATCHES_MAX];

    void (*on_stopped)(void *self);
    void *on_stopped_self;
};

/* Starts a controller. If the controller thread's queue is full, frees the controller and returns
 * ERR_FULL. */
ERR_CHECKED enum err controller_start(struct controller *controller, struct node *node,
                                      const struct controller_kind *kind);
/* Calls `changed` for changes to the rows of `table` whose keys begin with `prefix`. Group 0 is the
 * main replicated state. */
void controller_watch(struct controller *controller, raft_group_id group, enum table_id table,
                      struct bytes prefix, controller_changed_fn *changed);
/* Proposes a command like node_propose, and calls `done` later unless this call fails. Only one
 * such proposal may be pending. It is cancelled before the controller's `close` is called. */
ERR_CHECKED enum err controller_propose(struct controller *controller, const struct node_call *call,
                                        uint16_t kind, struct bytes body,
                                        controller_proposed_fn *done);
/* Cancels the callback of the pending proposal, if any. The command may still be applied. */
void controller_propose_cancel(struct controller *controller);
void controller_stop(struct controller *controller, void (*on_stopped)(void *self), void *self);

/* True if the peer's binary supports lanes and log storage, as every binary above the first feature
 * level does. Also true if the peer has not reported its level or `peer` is NULL. */
bool controller_peer_has_logs(const struct node_peer_status *peer);

/* The reachable nodes that support lanes and log storage, including this node, in ascending order
 * of ID. Work that needs no leader is divided among these nodes. */
struct controller_live_nodes {
    raft_node_id self;
    size_t count;
    raft_node_id ids[RAFT_PEERS_MAX + 1];
};

void controller_live_nodes_get(const struct controller *controller,
                               struct controller_live_nodes *ret_nodes);
/* Likewise, but omits the peers whose binaries do not support this feature level. */
void controller_live_nodes_of_level(const struct controller *controller, uint32_t level,
                                    struct controller_live_nodes *ret_nodes);
/* Frees the controller and calls the `on_stopped` callback given to controller_stop. `controller`
 * points to a `struct controller`. */
void controller_end(void *controller);

#endif
