/* Extends node.h with functions for the node's own controllers, such as health and members.
 * Frontends include only node.h. */
#ifndef NODE_NODE_EXT_H
#define NODE_NODE_EXT_H

#include "node/node.h"

/* Sends a frame to the peer's handler for that kind, over a lane if one exists. `body` is copied.
 * Delivery is not guaranteed. Error: ERR_FULL. */
ERR_CHECKED enum err node_frame_send(struct node_edge *edge, raft_node_id to, uint8_t kind,
                                     struct bytes body);

/* Receives the frames of one kind (enum peers_frame_kind) on the controller thread. For
 * PEERS_FRAME_JOIN, `from` is 0 and the body starts with the u64 ticket to pass to
 * node_answer_join. */
struct node_frame_handler {
    void (*frame)(struct node_frame_handler *handler, raft_node_id from, struct bytes body);
};

/* Sets the handler for frames of this kind. With a NULL handler, such frames are dropped. */
void node_frame_handler_set(struct node *node, uint8_t kind, struct node_frame_handler *handler);

/* The other nodes and their addresses, according to the member table. */
struct node_peers {
    uint32_t count;
    struct node_peer_cfg list[RAFT_PEERS_MAX];
    /* one bit per node id, set if the node has left and is no longer a member */
    uint8_t gone[(NODE_ID_MAX + 1) / 8];
};

struct disk;
/* Reads the `peers` file of a data directory, for tools, and adds the nodes that it lists to
 * `peers`. Errors: ERR_NOT_FOUND, ERR_CORRUPT, ERR_FULL, ERR_DENIED, ERR_IO. */
ERR_CHECKED enum err node_peer_file_read(struct disk *disk, struct node_peers *peers,
                                         struct err_note *note);
/* Updates the peer connections to match `peers`, and saves the list for the next start. Nodes that
 * `peers` does not mention are unchanged, since the member table may be older than what other nodes
 * have reported. Retry on ERR_FULL. */
ERR_CHECKED enum err node_set_peers(struct node_edge *edge, const struct node_peers *peers);
/* Sends the response to a JOIN request (peers_join.h); `body` is copied. Error: ERR_FULL. */
ERR_CHECKED enum err node_answer_join(struct node_edge *edge, uint64_t ticket, struct bytes body);
/* Requests a change of a group's members (engine_change_members). The node's status or its list of
 * groups shows whether the change has started. Error: ERR_FULL. */
ERR_CHECKED enum err node_change_members(struct node_edge *edge, raft_group_id group,
                                         const struct raft_config *target, raft_index expected);

/* ---- this node's replicas of data groups ----------------------------------------------------- */

enum node_group_order {
    NODE_GROUP_OPEN,   /* create an empty replica, which the group's leader will add as a member */
    NODE_GROUP_FOUND,  /* found the group; see engine_group_found for when that is allowed */
    NODE_GROUP_CLOSE,  /* close the replica but remember its vote, since it may be opened again */
    NODE_GROUP_FORGET, /* close the replica of a deleted group, whose id is never reused */
};

/* Opens, founds, closes or forgets this node's replica of a group; node_groups_ask shows the
 * outcome. Does nothing if the replica is already in the requested state. For NODE_GROUP_CLOSE,
 * `config_index` is the replica's configuration on which the decision was based, and nothing
 * happens if that has changed since. Error: ERR_FULL. */
ERR_CHECKED enum err node_order_group(struct node_edge *edge, raft_group_id group,
                                      enum node_group_order order, raft_index config_index);

struct node_group_status {
    raft_group_id group;
    enum raft_role role;
    raft_term term;
    raft_node_id leader; /* 0 if no leader is known */
    /* on the leader, the target of a leadership transfer in progress; else 0 */
    raft_node_id transfer_to;
    bool leads_safely;
    bool repairing;
    bool closed; /* the replica is gone and only its vote is kept; the other fields are not set */
    raft_index first; /* first index in the log */
    raft_index commit;
    raft_index applied;
    raft_index config_index;
    struct raft_config config; /* the active configuration */
};

/* Returns a counter that increases when a replica is opened or closed, or when a replica's role,
 * leader, term or members change. Callable from any thread. */
uint64_t node_groups_version(const struct node *node);

/* A pending request for the list of groups for which this node has a replica or keeps a vote,
 * including group 1. */
struct node_groups_ask {
    /* Called with the list of groups, which is unordered and borrowed during the call. */
    void (*done)(struct node_groups_ask *request, const struct node_group_status *list,
                 uint32_t count);
    /* private: */
    struct pending_request request;
};

/* Requests the list of this node's groups. Returns ERR_FULL if the request was not queued. */
ERR_CHECKED enum err node_groups_ask(struct node_edge *edge, struct node_groups_ask *ask);
/* Cancels the request's callback. */
void node_groups_cancel(struct node_edge *edge, struct node_groups_ask *ask);

/* Sets node_status.members_wait, the message that says what a membership change is waiting for. An
 * empty text clears it. */
void node_note_members(struct node_edge *edge, const char *text);

/* Sets node_status.rise, which says what raising the feature level is waiting for. */
void node_note_rise(struct node_edge *edge, const struct node_rise *rise);
/* Sets the AP store status that node_soft_status_get returns. */
void node_note_soft(struct node_edge *edge, const struct node_soft_status *status);
/* Makes node_is_young return false. Call it when the feature level has been raised, or will not be
 * raised soon. */
void node_end_startup_wait(struct node *node);
/* Adds the work of a component's scrubber to the node's statistics: the bytes that it has read, the
 * corruptions that it has found, and those that it has repaired. Any thread may call this. */
void node_add_scrub_stats(struct node *node, uint64_t bytes, uint64_t found, uint64_t repaired);

/* Measures the free disk space and the state's size for node_status.room and the metrics. Returns
 * the resource that this node is short of, or NODE_LACKS_NOTHING. The controller thread calls it a
 * few times a second. */
enum node_lack node_room_look(struct node_edge *edge);

enum node_storage_space_status {
    NODE_ROOM_UNKNOWN, /* the node is unreachable */
    NODE_ROOM_SHORT,   /* the node reports NODE_LACKS_DISK */
    NODE_ROOM_ENOUGH,
    NODE_ROOM_FULL /* the node reports NODE_LACKS_STATE */
};

/* Sets the free-space status of all nodes for node_lacks_room: one enum node_storage_space_status
 * per node id. */
void node_note_rooms(struct node_edge *edge, const uint8_t rooms[NODE_ID_MAX + 1]);
/* Sets, for each node id, whether that node must free disk space for BUDGET_STREAMS.
 * node_refuses_messages uses these flags. */
void node_note_crowded(struct node_edge *edge, const bool crowded[NODE_ID_MAX + 1]);
/* Sets the value that node_refuses_data returns. */
void node_refuse_data(struct node_edge *edge, enum node_lack lack);

enum {
    NODE_SILENT_MS = 2000 /* a peer that has sent nothing for this long counts as unhealthy */
};

/* True if the peer is connected with the disk `storage_id`, is trusted, and has sent a message
 * within NODE_SILENT_MS. */
bool node_status_is_well(const struct node_status *status, raft_node_id node, uint64_t storage_id);

/* Returns the milliseconds since this node last received a message from the peer, or UINT64_MAX if
 * it never has. Callable on any edge thread. */
uint64_t node_peer_silence_ms(const struct node *node, raft_node_id peer);
/* Like node_peer_silence_ms, but on the suspicion clock (suspicion.h). Use it to decide that the
 * peer has failed. Call it on the edge's thread. */
uint64_t node_peer_suspicion_ms(const struct node_edge *edge, raft_node_id peer);
/* True if this node leads the meta group and has committed an entry of its own term. The result may
 * be slightly stale. Callable on any edge thread. */
bool node_is_leader(const struct node *node);
/* Returns the leader of group 1 as this node knows it, or 0. May be called on any thread. */
raft_node_id node_leader(const struct node *node);

/* Set and get the node's health checker, which node_lease_renew uses; NULL if none is running. */
struct health;
void node_health_set(struct node *node, struct health *health);
struct health *node_health(const struct node *node);

/* Set and get the node's discovery controller; NULL if none is running. */
struct discovery;
void node_discovery_set(struct node *node, struct discovery *discovery);
struct discovery *node_discovery(const struct node *node);

/* Set and get the node's problem monitor; NULL if none is running. */
struct problem_monitor;
void node_problem_monitor_set(struct node *node, struct problem_monitor *monitor);
struct problem_monitor *node_problem_monitor(const struct node *node);

enum {
    NODE_KEY_BYTES = 32
};

/* Returns a random key generated by this process. The node's components use it to authenticate to
 * each other over the node's own ports. */
const uint8_t *node_key(const struct node *node);

/* Returns the queue that passes AP store records to the catalog (ap_store_queue.h). When more of
 * them have become visible, the controller thread gets NODE_EVENT_SOFT. */
struct soft_queue;
struct soft_queue *node_ap_queue(struct node *node);
/* Sets the values that node_side returns. */
void node_note_side(struct node *node, uint32_t reachable, uint32_t members, clk_ns whole_until);

/* ---- per-edge components --------------------------------------------------------------------- */

/* Set and get the edge's `struct changes`; NULL if it has none. Call them on the edge's thread. */
struct changes;
void node_changes_set(struct node_edge *edge, struct changes *changes);
struct changes *node_changes(const struct node_edge *edge);
/* Set and get the edge's `struct news`; NULL if it has none. Call them on the edge's thread. */
struct news;
void node_news_set(struct node_edge *edge, struct news *news);
struct news *node_news(const struct node_edge *edge);
/* Set and get the edge's `struct topics`; NULL if it has none. Call them on the edge's thread. */
struct topics;
void node_topics_set(struct node_edge *edge, struct topics *topics);
struct topics *node_topics(const struct node_edge *edge);
/* Set and get the edge's `struct token_cache`; NULL if it has none. Call them on the edge's
 * thread. */
struct token_cache;
void node_callers_set(struct node_edge *edge, struct token_cache *callers);
struct token_cache *node_callers(const struct node_edge *edge);
/* Set and get the edge's message broker; NULL if it has none. Call them on the edge's thread. */
struct broker;
void node_broker_set(struct node_edge *edge, struct broker *broker);
struct broker *node_broker(const struct node_edge *edge);

/* Returns the edge's lanes: its direct channels to the other edge threads, on this node and on
 * other nodes (lanes.h). */
struct lanes;
struct lanes *node_lanes(const struct node_edge *edge);
/* Returns the edge's queue for blocking work (jobs.h). Completion callbacks run on this edge
 * thread. */
struct jobs;
struct jobs *node_jobs(const struct node_edge *edge);
/* Returns the store for the payloads of stream messages (payloads_node.h). */
struct payloads *node_payloads(const struct node *node);
/* Returns the object that catalog_hooks.create made for this node. */
struct catalog *node_catalog(const struct node *node);
/* Returns the data directory (disk.h), for a component's blocking calls on its own files. Valid
 * until node_let_go. */
struct disk *node_disk(const struct node *node);

/* ---- lazy watches ---------------------------------------------------------------------------- */

/* Like node_watch_add for all keys of the table, for a subscriber that is in no hurry. While
 * changes follow each other closely, they do not wake the edge thread: the callback runs up to
 * INBOX_POLL_EVERY late, but still before a consistent read shows the change. */
ERR_CHECKED enum err node_lazy_watch_add(struct node_edge *edge, struct node_watch *watch,
                                         enum table_id table);
/* Unregisters a watch that node_lazy_watch_add registered. Does nothing if it is not registered. */
void node_lazy_watch_remove(struct node_edge *edge, struct node_watch *watch);

#endif
