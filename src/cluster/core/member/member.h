/* The member table: the replicated list of the cluster's nodes, readable on every node.
 *
 * Raft's configuration decides which nodes vote. This table says which nodes should be in that
 * configuration, and describes each node for operators and frontends. Its commands:
 *
 *   put       a starting node publishes its addresses, version and boot count
 *   join      a new node (or a node at a new address) requests membership and gets its id
 *   wish      sets a member's desired role: voter or worker (non-voter)
 *   leave     requests the removal of a member
 *   state     the leader reports that a member is unreachable, or reachable again
 *   observed  the leader reports each member's role in Raft's configuration, and its lag
 *   alone     offline recovery (recover.h): the cluster restarts from one disk, and the disks
 *             of the other members are gone; their rows remain, for new disks
 *
 * The leader changes the configuration step by step until it matches the table (member_plan.h), so
 * a new leader continues the changes that were requested from its predecessor. A row remains after
 * its member has left, so that the member's disk is recognised. The id goes to another node only if
 * that node requests it, or if no unused ids are left.
 *
 * Row: TABLE_MEMBERS node u32 be -> version u8 = 2 | storage_id u64 | boot_count u64 | state u8 |
 * since_ms u64 | create u64 | modify u64 | wish u8 | name, peer, http, gateway, version blobs |
 * zookeeper, advertised, meta and nats blobs, each only if it or a later blob is not empty.
 * Version 1 has no `wish` field; the member is then a voter.
 *
 * Observed role and lag are stored separately, so updating them does not notify watchers of the
 * member table: TABLE_INDEXES 'm' node u32 be -> version u8 = 1 | role u8 | lag u64. */
#ifndef MEMBER_MEMBER_H
#define MEMBER_MEMBER_H

#include "apply/apply.h"
#include "raft/raft.h"

enum {
    MEMBER_COUNT_MAX = 255,
    /* in bytes; allowed: A-Z a-z 0-9 - _ . (the name appears in Consul's API and in DNS) */
    /* Limit (bytes): The name of a node. */
    MEMBER_NAME_MAX = 63,
    MEMBER_ADDRESS_MAX = 255, /* "host:port" */
    MEMBER_VERSION_MAX = 32,
    /* Limit (bytes): The `node_meta` of a server that runs as `consul agent`, with 1 or 2 bytes for
     * the length of each key and value. Pairs that do not fit are ignored with a warning. */
    MEMBER_META_MAX = 4096,
    /* A disk may replace a node's previous disk only while its boot count is at most this value. */
    MEMBER_NEW_BOOTS = 3
};

/* Command kinds. */
enum {
    MEMBER_CMD_PUT = 0x0301,
    MEMBER_CMD_STATE = 0x0302,
    MEMBER_CMD_LEAVE = 0x0303,
    MEMBER_CMD_JOIN = 0x0304,
    MEMBER_CMD_WISH = 0x0305,
    MEMBER_CMD_OBSERVED = 0x0306,
    MEMBER_CMD_ALONE = 0x0307
};

enum member_state {
    MEMBER_ALIVE = 1,
    MEMBER_UNSEEN = 2,
    MEMBER_LEFT = 3 /* removal was requested; `role` shows whether it has completed */
};

enum member_wish {
    MEMBER_VOTER = 1, /* becomes a voter once it has the log and the number of voters stays odd */
    MEMBER_WORKER = 2 /* replicates all data but never votes */
};

/* Returns "alive", "unseen" or "left", as a static string. */
const char *member_state_name(enum member_state state);
/* Returns "voter" or "worker", as a static string. */
const char *member_wish_name(enum member_wish wish);
/* Returns "voter", "learner", "promotable" or "none", as a static string. */
const char *member_role_name(enum raft_member_role role);

/* One row of the member table. Slices are borrowed; after a read they point into the
 * transaction. */
struct member {
    uint32_t node; /* node id, > 0 */
    /* 0 if the member's disk was lost with the old cluster and the member has not rejoined yet */
    uint64_t storage_id;
    uint64_t boot_count; /* 0 if the member has joined but has never sent MEMBER_CMD_PUT */
    enum member_state state;
    struct bytes name; /* unique in the cluster */
    struct bytes peer_address;
    struct bytes http_address;    /* address of the HTTP API; empty if there is none */
    struct bytes gateway_address; /* empty if the member has no gateway */
    /* The "host:port" at which all ZooKeeper clients can reach the member; empty if not
     * configured. */
    struct bytes zookeeper_address;
    /* Name or address at which other machines reach the member's machine, if the operator
     * configured one. Requires feature level 2. See member_host. */
    struct bytes advertised;
    /* Metadata pairs set by the operator, each as key blob | value blob. Requires feature level
     * 2. */
    struct bytes meta;
    /* Like `zookeeper_address`, but for NATS clients. Requires feature level 2. */
    struct bytes nats_address;
    /* empty, except for an external catalog node that is not a member (external_node.h) */
    struct bytes outside;
    struct bytes version; /* version of the Flotilla binary */
    /* Desired role. Set by apply; in a join command it is the requested role. */
    enum member_wish wish;
    enum raft_member_role role; /* Raft role as last observed by the leader */
    uint64_t lag;               /* log entries behind the leader, rounded, as last observed */
    clk_ms since_ms;            /* time of the log entry that last changed `state`; set by apply */
    uint64_t create_index;      /* set by apply */
    uint64_t modify_index;      /* set by apply */
};

static inline bool member_is_gone(const struct member *member)
{
    return member->state == MEMBER_LEFT && member->role == RAFT_NOT_A_MEMBER;
}

/* Returns the host (without a port) at which other machines reach services on the member's machine.
 * This is the advertised address if one is configured, else the host of the peer listener. If the
 * peer listener is on loopback and the HTTP API is not, the host of the API is used. The result is
 * borrowed from `member`. */
struct bytes member_host(const struct member *member);

/* The leader's report on one member. */
struct member_observed {
    uint32_t node;
    enum raft_member_role role;
    uint64_t lag;
};

/* Encodes a command that inserts or replaces the node's record. The stored `wish`, `role` and `lag`
 * are kept. The command changes nothing if the content is unchanged. */
ERR_CHECKED enum err member_put_encode(const struct member *member, struct buf *to);
/* Encodes a command that sets the member's state (not to MEMBER_LEFT). The command takes effect
 * only if the member still has this boot count, because an observation made before the node
 * restarted is obsolete. */
ERR_CHECKED enum err member_state_encode(uint32_t node, uint64_t boot_count,
                                         enum member_state state, struct buf *to);
/* Encodes a join request. If `member->node` is 0, the node gets an id above `floor` and above all
 * ids assigned so far. An empty name becomes "n<id>". A disk that is already known gets its old id,
 * whatever id was requested. The result's value is the assigned id. */
ERR_CHECKED enum err member_join_encode(const struct member *member, uint32_t floor,
                                        struct buf *to);
/* Encodes a request to remove a member. The command is rejected unless a majority of the remaining
 * voters is alive. */
ERR_CHECKED enum err member_leave_encode(uint32_t node, struct buf *to);
/* Encodes a command that sets a member's desired role. If `back` is true, the command also applies
 * to a member that is leaving or has left, and readmits that member with its previous disk. */
ERR_CHECKED enum err member_wish_encode(uint32_t node, enum member_wish wish, bool back,
                                        struct buf *to);
/* Encodes the leader's report on `count` members, at most MEMBER_COUNT_MAX. Nodes that are not in
 * the table are ignored. */
ERR_CHECKED enum err member_observed_encode(const struct member_observed *observed, size_t count,
                                            struct buf *to);
/* Encodes the offline recovery command, which keeps only this node and its disk. Every other row
 * loses its disk, and then looks like a member that joined but never started. */
ERR_CHECKED enum err member_alone_encode(uint32_t node, uint64_t storage_id, struct buf *to);

/* Applies a member command. Changes are reported for TABLE_MEMBERS, with the key node u32 be. A
 * command can be rejected with:
 *   - ERR_BAD_INPUT, ERR_TOO_LARGE or ERR_NOT_FOUND;
 *   - ERR_EXISTS: another node has this name or id;
 *   - ERR_CONFLICT: the boot count is older than the stored count (put) or differs from it
 *     (state); too few voters would remain; or, for a join, a node of this name has joined
 *     but not started yet, so retry later;
 *   - ERR_DENIED: a put from a member that has left, or from a disk that has been replaced;
 *   - ERR_FULL: there are too many members. */
ERR_CHECKED enum err member_apply(struct apply *a, uint16_t kind, struct bytes body);

/* Writes the row, with a new modify index, if the member's node, disk, name, addresses or state
 * differ from the stored row. For modules that keep a copy of the table. */
ERR_CHECKED enum err member_set(struct apply *a, struct member *member);

/* Reads the member with id `node`. Errors: ERR_NOT_FOUND, ERR_CORRUPT, ERR_IO. */
ERR_CHECKED enum err member_get(struct table_txn *txn, uint32_t node, struct member *ret_member);
/* Finds a member by name, ignoring case. */
ERR_CHECKED enum err member_find(struct table_txn *txn, struct bytes name,
                                 struct member *ret_member);

/* Callback for iterating over members. Any result other than ERR_OK stops the iteration, which
 * returns that result. */
typedef enum err member_visit_fn(void *context, const struct member *member);
/* Calls `visit` for each member in order of node id. member_each skips members that are gone (they
 * have left and are no longer in Raft's configuration); member_each_row includes them. */
ERR_CHECKED enum err member_each(struct table_txn *txn, member_visit_fn *visit, void *context);
ERR_CHECKED enum err member_each_row(struct table_txn *txn, member_visit_fn *visit, void *context);
/* Returns the log index of the last change to any member, at least 1. */
ERR_CHECKED enum err member_index(struct table_txn *txn, uint64_t *ret_index);

#endif
