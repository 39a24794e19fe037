/* The group table: the replicated list of data groups (Raft groups that hold shards), with the
 * desired replicas and desired leader of each.
 *
 * The table is stored in the meta group, like all other cluster-wide decisions. Its commands:
 *
 *   add       raises the desired number of groups (the setting SETTING_GROUPS)
 *   create    the meta leader creates a group, founded by one node on one disk
 *   wish      requests that a replica move to another node, or that another replica lead
 *   size      sets the group's own replica count, overriding the cluster's setting
 *   remove    deletes the group and all its data
 *   observed  the group's own leader reports its members, and that it is the leader
 *
 *   create -> FORMING -- every desired replica is seen to vote --> SERVING -> remove: no row
 *
 * Rules:
 *   1. Ids increase and are never reused. So an id below the next id (group_numbers) with no
 *      row belongs to a group that is permanently gone.
 *   2. A FORMING group accepts no client commands. No acknowledged write therefore depends on
 *      the founder's disk alone, and the group may be discarded and founded again.
 *   3. Observations only move forward: they are ordered by term and configuration index.
 *
 * Row: TABLE_GROUPS id u32 be -> version u8 | state u8 | founder's storage id u64 | create u64 |
 * wish u64 | leader u32 | count u8, count x node u32 | observed: config index u64 | term u64 |
 * leader u32 | count u8, count x (node u32, storage id u64, role u8) | version 2: size u8.
 * Version 2 is written if the group has its own size, which requires feature level 2.
 * Counters: TABLE_GROUPS 0 u32 -> version u8 = 1 | next id u32 | number of groups u32. */
#ifndef GROUP_GROUP_H
#define GROUP_GROUP_H

#include "apply/apply.h"
#include "raft/raft.h"

enum {
    GROUP_FIRST_ID = 2, /* group 1 is the meta group */
    /* a node has 4096 replica slots, some of which hold groups that are moving away */
    /* Limit (count): The data groups of a cluster. */
    GROUP_COUNT_MAX = 4000,
    GROUP_REPLICAS_MAX = 5, /* the maximum number of voters that member_plan allows */
    /* Maximum number of members in a report: the desired replicas, plus as many old replicas that
     * stay until the desired replicas vote. */
    GROUP_MEMBERS_MAX = 2 * GROUP_REPLICAS_MAX,
    GROUP_REPORTS_MAX = 64 /* reports per command */
};

/* Command kinds. */
enum {
    GROUP_CMD_ADD = 0x0601,
    GROUP_CMD_CREATE = 0x0602,
    GROUP_CMD_WISH = 0x0603,
    GROUP_CMD_REMOVE = 0x0604,
    GROUP_CMD_OBSERVED = 0x0605,
    GROUP_CMD_SIZE = 0x0606
};

enum group_state {
    GROUP_FORMING = 1,
    GROUP_SERVING = 2
};

/* Returns "forming" or "serving", as a static string. */
const char *group_state_name(enum group_state state);

struct group_member {
    raft_node_id node;
    enum raft_member_role role;
    uint64_t storage_id; /* id of the disk that holds the replica */
};

/* The latest report from a group's leader. `config_index` is 0 if there has been no report yet. */
struct group_observed {
    raft_group_id group;
    raft_index config_index; /* index of a committed configuration that is not joint */
    raft_term term;
    raft_node_id leader;
    uint32_t member_count;
    struct group_member members[GROUP_MEMBERS_MAX];
};

struct group {
    raft_group_id id;
    enum group_state state;
    uint64_t founder_storage; /* storage id of the disk on which the first replica is founded */
    uint64_t create_index;
    uint64_t wish_index; /* log index of the last change to the desired replicas or leader */
    uint32_t size;       /* desired number of replicas; 0 to use SETTING_GROUP_REPLICAS */
    raft_node_id leader; /* desired leader; one of `replicas` */
    uint32_t replica_count;
    /* desired replicas; while FORMING, the first is the founder */
    raft_node_id replicas[GROUP_REPLICAS_MAX];
    struct group_observed seen;
};

bool group_wants(const struct group *group, raft_node_id node);
/* Returns the node's role in the group as last reported, or RAFT_NOT_A_MEMBER if the report does
 * not list the node. */
enum raft_member_role group_role_seen(const struct group *group, raft_node_id node);
/* True if all desired replicas have been reported as voters. */
bool group_is_whole(const struct group *group);
/* True if all desired replicas have been reported as voters and the group has no other members. */
bool group_is_settled(const struct group *group);
/* True if `node` is a voter of a FORMING group and has lost log entries. The other replicas may be
 * too few to repair it (with two voters, neither can help the other). Since the group holds no data
 * yet, it should be replaced by a new group. `config` and `repairing` describe the node's
 * replica. */
bool group_is_spoilt(const struct group *group, raft_node_id node, const struct raft_config *config,
                     bool repairing);

/* A node and its disk, as recorded in the member table. */
struct group_disk {
    raft_node_id node;
    uint64_t storage_id; /* id of the node's current disk */
    bool alive;
};

enum group_fate {
    GROUP_LIVES,
    GROUP_WAITS, /* no majority of the reported voters is alive, but enough of them can come back */
    /* Most reported voters have left or have a different disk, so the group's contents cannot be
     * known. */
    GROUP_LOST
};

/* Returns whether a SERVING group has a quorum, is waiting for voters to return, or is lost. */
enum group_fate group_fate(const struct group *group, const struct group_disk *disks, size_t count);

struct group_wish {
    raft_group_id group;
    raft_node_id from; /* node that gives up its replica; 0 to add a replica */
    raft_node_id to;   /* node that receives the replica; 0 to only remove it */
    /* New desired leader. 0 keeps the current choice; if that replica is moved, its replacement
     * leads. */
    raft_node_id leader;
};

/* Encodes a command that raises the desired number of groups by `count` (> 0). The result's value
 * is the new desired number. */
ERR_CHECKED enum err group_add_encode(uint32_t count, struct buf *to);
/* Encodes a command that creates a group. nodes[0] founds the group on the disk `storage_id` and is
 * the desired leader. The result's value is the new group's id. */
ERR_CHECKED enum err group_create_encode(uint64_t storage_id, const raft_node_id *nodes,
                                         uint32_t count, struct buf *to);
ERR_CHECKED enum err group_wish_encode(const struct group_wish *wish, struct buf *to);
/* Encodes a command that sets a group's replica count to 1, 3 or 5. A `size` of 0 selects the
 * cluster's default. */
ERR_CHECKED enum err group_size_encode(raft_group_id group, uint32_t size, struct buf *to);
/* Encodes a command that removes a group. If `again` is true, a new group will replace it; this is
 * allowed only while the group is FORMING. */
ERR_CHECKED enum err group_remove_encode(raft_group_id group, bool again, struct buf *to);
/* Encodes 1..GROUP_REPORTS_MAX reports from group leaders. Reports on unknown groups, and reports
 * older than the stored report, are ignored. */
ERR_CHECKED enum err group_observed_encode(const struct group_observed *seen, size_t count,
                                           struct buf *to);

/* Applies a group command. Changes are reported for TABLE_GROUPS, with the key id u32 be. A command
 * can be rejected with:
 *   - ERR_BAD_INPUT or ERR_FULL;
 *   - ERR_NOT_FOUND: no such group, member or replica;
 *   - ERR_EXISTS: the desired number of groups exists, or the node already has a replica;
 *   - ERR_CONFLICT: the command is not allowed for the only replica, for the founder, or for a
 *     SERVING group. */
ERR_CHECKED enum err group_apply(struct apply *a, uint16_t kind, struct bytes body);

/* Lists the voters of the group's last reported configuration, and returns their number. */
uint32_t group_list_voters(const struct group *group, raft_node_id ret_voters[GROUP_MEMBERS_MAX]);
/* Reads the group `id`. Errors: ERR_NOT_FOUND, ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err group_get(struct table_txn *txn, raft_group_id id, struct group *ret_group);
/* Decodes a group from a raw row of TABLE_GROUPS, for code that reads whole snapshot files. Returns
 * false if the row is not a group. */
bool group_row(struct bytes key, struct bytes value, struct group *ret_group);
/* Callback for group_each, which visits groups in order of id. Any result other than ERR_OK stops
 * the iteration, which returns that result. */
typedef enum err group_visit_fn(void *context, const struct group *group);
ERR_CHECKED enum err group_each(struct table_txn *txn, group_visit_fn *visit, void *context);
/* Finds the first group that has a reported or desired replica on `node`; *ret_group is 0 if there
 * is none. Scans all rows. */
ERR_CHECKED enum err group_first_on(struct table_txn *txn, raft_node_id node,
                                    raft_group_id *ret_group);
/* Returns the next group id (all lower ids have been assigned) and the number of groups. */
ERR_CHECKED enum err group_numbers(struct table_txn *txn, raft_group_id *ret_next,
                                   uint32_t *ret_count);
/* Returns the log index of the last change to any group, at least 1. */
ERR_CHECKED enum err group_index(struct table_txn *txn, uint64_t *ret_index);

#endif
