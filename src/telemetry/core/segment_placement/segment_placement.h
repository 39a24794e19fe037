/* Decides whether a node keeps, seals, sends or drops its copy of a unit of log lines, based on
 * what it knows about the other nodes (ADR 0047).
 *
 * A unit is the data that one node, the origin, has ingested into one segment file. A copy of a
 * unit is either a segment or a part (a sealed, compressed segment). This module is pure; the
 * logstore module calls it and carries out the decisions.
 *
 * Every segment of a unit is a prefix of the same bytes, and every part is built from such a
 * prefix. The prefix length therefore shows which of two intact copies contains everything that the
 * other contains.
 *
 * Invariants:
 *   1. All nodes rank the holders of a unit in the same order. The first two holders and the origin
 *      keep the unit.
 *   2. A copy is replaced only by a copy that includes it.
 *   3. Nothing is sent to a node whose retention policy would delete it.
 *   4. A node makes other nodes drop a unit that it has merged only when the merged block has a
 *      copy, or when no other node would keep that block. */
#ifndef SEGMENT_PLACEMENT_SEGMENT_PLACEMENT_H
#define SEGMENT_PLACEMENT_SEGMENT_PLACEMENT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    SEGMENT_PLACEMENT_NODES = 256 /* every node ID is less than this */
};

struct log_file_id {
    uint64_t number; /* increases with the time at which the unit was started */
    uint64_t origin; /* storage ID of the node that ingested the unit's lines */
};

/* One node's copy of a unit of log lines. All zero if the node has no copy. */
struct log_file_replica {
    bool is_present;
    bool is_sealed;
    bool is_open; /* the origin node is still appending to this copy */
    bool is_damaged;
    /* only in the metric store: a replicated block has all samples of this copy */
    bool is_retired;
    uint32_t covers; /* length of the segment prefix in this copy, in bytes */
    int64_t newest;  /* timestamp of the newest line */
};

struct log_file_remote_replica {
    uint32_t node;
    struct log_file_replica copy;
};

struct log_file_replica_set {
    struct log_file_id key;
    struct log_file_replica local;
    /* sealed by this node since startup and not sent yet, so no other node has this part */
    bool is_fresh;
    uint32_t holder_count;
    struct log_file_remote_replica *holders; /* the copies on other nodes, as last reported */
};

/* The state of a node: what it last reported, and how the local node currently sees it. */
struct segment_placement_node {
    uint32_t id;
    uint64_t storage;
    uint64_t floor;  /* the node had no disk space for units up to this number */
    int64_t horizon; /* the node deletes units whose lines are all older than this time */
    /* the node deletes units below this number; known only for the local node */
    uint64_t first_kept;
    /* bitmap of the nodes that this node considers live */
    uint8_t live_peers[SEGMENT_PLACEMENT_NODES / 8];
    bool is_listed; /* the node has sent the complete list of its copies */
    bool is_live;   /* the node is reachable and `is_listed` is set */
    /* False if the node is leaving or has been unreachable for too long. Its copies are then
     * recreated on other nodes. */
    bool is_counted;
    /* send nothing to this node: it recently rejected data or was slow, or it is leaving */
    bool is_avoided;
};

struct segment_placement_cluster {
    struct segment_placement_node self;
    struct segment_placement_node **peers; /* the other cluster members */
    uint32_t peer_count;
    bool is_leaving; /* the local node is leaving the cluster */
};

/* Compares two keys by number, then by origin. Returns <0, 0 or >0. */
int segment_placement_key_cmp(struct log_file_id a, struct log_file_id b);
/* True if copy `a` is intact and contains every line of copy `b`. */
bool replica_covers_other_replica(struct log_file_replica a, struct log_file_replica b);
/* True if the sealed copy `part` should replace `old`: it includes `old`, and `old` is closed and
 * either unsealed, corrupt or shorter. */
bool replica_supersedes_old_replica(struct log_file_replica part, struct log_file_replica old);
/* Returns the copy of the unit that the peer `node` has, or all zeroes if it has none. */
struct log_file_replica segment_placement_replica_on_node(const struct log_file_replica_set *unit,
                                                          uint32_t node);
/* True if the node would keep this copy, given its retention period and disk space. */
bool segment_placement_node_would_keep(const struct segment_placement_node *node,
                                       struct log_file_id key, struct log_file_replica copy);
/* True if `node` has last reported that it considers `other` live. */
bool segment_placement_node_reaches(const struct segment_placement_node *node,
                                    const struct segment_placement_node *other);

enum segment_placement_action {
    SEGMENT_PLACEMENT_KEEP,
    SEGMENT_PLACEMENT_SEAL,
    SEGMENT_PLACEMENT_SEND,
    SEGMENT_PLACEMENT_DROP,
    SEGMENT_PLACEMENT_RETIRE /* set `is_retired`, so that the other holders drop their copies */
};

struct segment_placement_decision {
    enum segment_placement_action action;
    uint32_t to; /* destination node for SEGMENT_PLACEMENT_SEND */
};

struct segment_placement_decision
segment_placement_plan(const struct segment_placement_cluster *view,
                       const struct log_file_replica_set *unit);
/* Returns the action for a unit that this node has merged into the intact local unit `block`: keep,
 * retire or drop. `block` may be NULL if the unit is retired already. */
enum segment_placement_action
segment_placement_plan_merged(const struct segment_placement_cluster *view,
                              const struct log_file_replica_set *unit,
                              const struct log_file_replica_set *block);
/* True if this node may merge the unit. That is for its origin to do or, if the origin is no longer
 * a member, for its first holder. */
bool segment_placement_may_merge(const struct segment_placement_cluster *view,
                                 const struct log_file_replica_set *unit);
/* True if another node may have a copy that the local part would replace. */
bool segment_placement_may_replace_a_copy(const struct segment_placement_cluster *view,
                                          const struct log_file_replica_set *unit);
/* Chooses the node that should receive a replica of the unit's open segment. Returns 0 if no node
 * is suitable. `salt` spreads the choices across the nodes. */
uint32_t segment_placement_pick_replica_node(const struct segment_placement_cluster *view,
                                             const struct log_file_replica_set *unit,
                                             uint64_t salt);
/* Returns the longest prefix of the segment, in bytes, that is known to be intact on another node
 * with `is_counted` set. */
uint32_t segment_placement_replicated_bytes(const struct segment_placement_cluster *view,
                                            const struct log_file_replica_set *unit);
/* True if this node is the unit's origin and another node has lines of the unit that are missing
 * locally. */
bool segment_placement_lacks_own_lines(const struct segment_placement_cluster *view,
                                       const struct log_file_replica_set *unit);

#endif
