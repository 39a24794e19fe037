/* Chooses the node on which to start an instance, and the node from which to remove an instance.
 * The rollout module calls it.
 *
 * Peers are the instances that are being spread (same release and role). Among the nodes that fit,
 * placement prefers, in this order:
 *   1. a node where the service has not failed recently;
 *   2. the zone (the value of the label place.spread) with the fewest peers;
 *   3. the node with the fewest peers;
 *   4. if the service has a memory limit, the fullest node, so that large instances fit later;
 *   5. the node with the fewest instances in total. */
#ifndef PLACE_PLACE_H
#define PLACE_PLACE_H

#include "fleet/fleet.h"

/* Selects which of a node's instances count toward its resource usage. */
enum place_counted_instances {
    PLACE_NOW,              /* all instances */
    PLACE_SOON,             /* all instances except those that are stopping */
    PLACE_WITHOUT_STANDBYS, /* all instances except those that are stopping or are warm standbys */
    PLACE_SCOPES
};

/* Whether a node can run containers, or the first thing that it lacks for them. */
enum place_container_support {
    PLACE_CONTAINERS_READY,
    PLACE_CONTAINERS_NO_ROOT,
    PLACE_CONTAINERS_OLD_SPAWNER,
    PLACE_CONTAINERS_NO_RUNTIME,
    PLACE_CONTAINERS_NO_INIT,
    PLACE_CONTAINERS_NO_BSDTAR,
    PLACE_CONTAINERS_NO_NFT,
    PLACE_CONTAINERS_STATES
};

#define PLACE_CONTAINERS_LABEL "flotilla.containers"

struct place_container_support_info {
    const char *label;  /* the label of a node in this state */
    const char *advice; /* what the node lacks, and the fix; "" if it is ready */
};

extern const struct place_container_support_info PLACE_CONTAINERS[PLACE_CONTAINERS_STATES];

struct place_resource_usage {
    uint64_t memory;
    uint64_t cpu;
    uint64_t instances;
    uint64_t same; /* number of instances that count against place.per_node */
};

struct place_node {
    struct bytes name;
    /* the node's capacity and labels; may be NULL if `closed` is set */
    const struct fleet_node_capacity *offer;
    /* human-readable reason why the node accepts no instances; empty if it accepts them */
    struct bytes closed;
    struct place_resource_usage used[PLACE_SCOPES];
    uint32_t peers;  /* number of instances on this node from the group that is being spread */
    bool is_avoided; /* the node is chosen only if no other node fits */
    /* The following fields are set by place_compute_zones_and_labels: */
    struct bytes missing_label; /* a required label that the node lacks; empty if it has all */
    size_t zone;                /* index of the first node in the same zone */
    uint32_t zone_peers;
};

/* Returns the resources that one instance of the manifest uses. `same` is 0 in the result. */
struct place_resource_usage place_resources_per_instance(const struct manifest *manifest);
void place_add_usage(struct place_resource_usage *to, struct place_resource_usage use);
/* Subtracts `use` from `*from`. No field goes below 0. */
void place_subtract_usage(struct place_resource_usage *from, struct place_resource_usage use);

/* Evaluates the nodes' labels for the manifest. Call this before any function below, and pass those
 * functions the same nodes and manifest. */
void place_compute_zones_and_labels(struct place_node *nodes, size_t count,
                                    const struct manifest *manifest);
bool place_fits_on_node(const struct place_node *node, const struct manifest *manifest,
                        enum place_counted_instances scope);
/* Returns the best node for one more instance, or NULL if the instance fits on no node. */
struct place_node *place_choose_node(struct place_node *nodes, size_t count,
                                     const struct manifest *manifest,
                                     enum place_counted_instances scope);
/* Returns the node from which to remove an instance to keep the spread even, or NULL if `peers` is
 * 0 on every node. */
struct place_node *place_most_crowded_node(struct place_node *nodes, size_t count);

struct place_move {
    struct place_node *from;
    struct place_node *to;
};

/* Finds a move of one instance to a node where it fits now. The move must spread the instances more
 * evenly over the zones, or more evenly over the nodes without making the zones less even. Returns
 * false if there is no such move. */
bool place_choose_move(struct place_node *nodes, size_t count, const struct manifest *manifest,
                       struct place_move *ret_move);
/* Appends the reason why an instance does not fit on the node now, e.g. "n2: needs 512MiB, has
 * 300MiB". Returns ERR_FULL if the buffer is full. */
ERR_CHECKED enum err place_explain_rejection(const struct place_node *node,
                                             const struct manifest *manifest, struct buf *to);

#endif
