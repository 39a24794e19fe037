/* The protocol by which a node with an empty data directory joins a running cluster.
 *
 * The node sends its request to any member, before it has an id and before any of its components
 * run. It uses the peer protocol, and therefore the cluster secret if there is one:
 *
 *   JOIN    version u8 = 1 | desired role u8 | node u32, 0: any | storage id u64 |
 *           name, peer, http, gateway, level blobs; the feature level is a decimal number, and is
 *           empty for binaries of the first level
 *   JOINED  version u8 = 1 | status u8 |
 *           welcome: cluster id u64 | node u32 | name blob | count u16 |
 *                    count x (node u32, address blob)
 *           else:    the reason as text
 *
 * Repeating the request gives the same response, because the member table identifies the directory
 * by its storage id.
 *
 * A "look" is a read-only query for information about the cluster, and needs no leader. Older
 * versions reject it as malformed.
 *
 *   JOIN    version u8 = 2 | storage id u64, 0: none
 *   JOINED  version u8 = 1 | status u8 = 0 | cluster id u64 | wall clock, ms u64 | level u32 |
 *           leader u32 | removed u32 | version blob | count u16 |
 *           count x (node u32, storage id u64, boot count u64, name blob, address blob) |
 *           later versions may append */
#ifndef PEERS_PEERS_JOIN_H
#define PEERS_PEERS_JOIN_H

#include "peers/peers.h"

enum {
    PEERS_NAME_MAX = 64,
    PEERS_ADDR_TEXT_MAX = 64
};

/* A request to join the cluster. The slices are borrowed. */
struct peers_join_ask {
    uint8_t wish;      /* the desired role, an enum member_wish */
    raft_node_id node; /* the requested node id; 0 accepts any */
    uint64_t storage_id;
    struct bytes name; /* if empty, the name is derived from the node id */
    struct bytes peer_address;
    struct bytes http_address;
    struct bytes gateway_address;
    uint32_t level; /* feature level of the joining node's binary */
};

enum peers_join_status {
    PEERS_JOIN_WELCOME = 0,
    PEERS_JOIN_REFUSED = 1,
    PEERS_JOIN_LATER = 2, /* there is currently no leader; retry later */
};

struct peers_join_answer {
    uint64_t cluster_id;
    raft_node_id node;
    char name[PEERS_NAME_MAX];
    uint32_t count;

    struct peers_known {
        raft_node_id id;
        char addr[PEERS_ADDR_TEXT_MAX];
    } known[RAFT_PEERS_MAX]; /* the other members */
};

/* Decodes the body of a JOIN frame. Returns ERR_BAD_INPUT if it is malformed or has another
 * version. */
ERR_CHECKED enum err peers_join_ask_decode(struct bytes body, struct peers_join_ask *ret_ask);
/* Append the body of a JOINED frame to `to`. The buffer's limit must be PEERS_JOINED_BYTES_MAX,
 * which fits any response. */
void peers_join_welcome_encode(const struct peers_join_answer *answer, struct buf *to);
void peers_join_refusal_encode(enum peers_join_status status, const char *reason, struct buf *to);

struct peers_join_cfg {
    const struct secret_ring *secret; /* the cluster secret, as in peers_cfg */
    const struct net_addr *addrs;     /* addresses of members, which are tried in turn */
    uint32_t addr_count;              /* > 0 */
    clk_ns patience; /* how long to keep trying; each address is tried at least once */
    struct peers_join_ask ask;
};

/* Sends the join request, and retries until there is a response. Blocks. Errors: ERR_DENIED (the
 * request was rejected, or the secrets do not match; the note says why), ERR_TIMEOUT (no member
 * responded in time; the note has the last failure and its address). */
ERR_CHECKED enum err peers_join(const struct peers_join_cfg *cfg,
                                struct peers_join_answer *ret_answer, struct err_note *note);

/* Sends a new join request from this running member to a connected peer, so that the member table
 * gets this node's address. Does not block, and reports no result. Does nothing while the last
 * request is pending, or if no peer is connected. */
void peers_tell_address(struct peers *peers, const struct peers_join_ask *ask);
/* Like peers_tell_address, but for an initial member whose peers may have bootstrapped without it.
 * Such peers may reject its connections, so the request goes to any peer. */
void peers_ask_admission(struct peers *peers, const struct peers_join_ask *ask);

/* What a member knows of its cluster. */
struct peers_look {
    uint64_t cluster_id; /* 0 if the cluster has not been bootstrapped yet */
    clk_ms wall_ms;      /* the member's wall clock when it responded */
    uint32_t level;      /* the cluster's active feature level */
    raft_node_id leader; /* 0 if the member knows of no leader */
    /* The id of the removed member that had the queried storage id, or 0 if there is none. */
    raft_node_id removed;
    char version[PEERS_NAME_MAX]; /* version of the responding member's binary */
    uint32_t count;

    struct peers_seen {
        raft_node_id id;
        uint64_t storage_id;
        uint64_t boot_count; /* 0 if the node requested to join but has never connected */
        char name[PEERS_NAME_MAX];
        char addr[PEERS_ADDR_TEXT_MAX];
    } members[RAFT_MEMBERS_MAX]; /* all members except those whose removal was requested */
};

/* Returns true, and sets *ret_storage_id, if the body of a JOIN frame is a read-only query (a
 * "look") rather than a join request. */
bool peers_look_ask_decode(struct bytes body, uint64_t *ret_storage_id);
/* Appends the response to a read-only cluster query. The buffer's limit is as for
 * peers_join_welcome_encode. */
void peers_look_encode(const struct peers_look *look, struct buf *to);
/* Queries the member at `addr` once for information about its cluster. Blocks. Returns
 * ERR_UNSUPPORTED if the node has the same secret but its version lacks this query. Other errors
 * are as for peers_join; ERR_DENIED means that the secrets do not match. */
ERR_CHECKED enum err peers_look(const struct secret_ring *secret, const struct net_addr *addr,
                                uint64_t storage_id, struct peers_look *ret_look,
                                struct err_note *note);

#endif
