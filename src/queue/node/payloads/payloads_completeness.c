/* Tracks which replicas have all their messages. The controller threads of the nodes exchange these
 * little-endian messages on the LANES_PAYLOAD lane:
 *
 *   3 is whole?    group u32 | index u64 | tag u64, only from a replica that offloads (offload.h)
 *   4 whole        the fields of the request; there is no negative response
 *   5 incomplete   u32 count of the sender's incomplete replicas; starts at 0 on each connection */
#include "payloads/payloads_priv.h"

enum {
    COMPLETE_BYTES = 1 + 4 + 8,
    TAG_BYTES = 8,
    INCOMPLETE_BYTES = 1 + 4
};

struct peer_has_all_payloads_query {
    struct map_node by_name;
    struct list link;
    raft_node_id node;
    raft_group_id group;
    raft_index complete_at; /* Raft index from the node's response; 0 if there is no response */
    bool is_new;            /* the request was sent in the current round */
};

static bool send_to_peer_controller_thread(struct payloads *payloads, raft_node_id to,
                                           struct bytes body)
{
    return lanes_send(node_lanes(node_duties(payloads->node)),
                      (struct lanes_node_thread_address){to, LANES_CONTROLLER_THREAD},
                      LANES_PAYLOAD, body) == ERR_OK;
}

/* ---- this node's replicas -------------------------------------------------------------------- */

static enum err get_applied_index(void *context, struct table_txn *txn)
{
    return table_applied(txn, context);
}

/* Returns ERR_NOT_FOUND if the group has applied the Raft index in `context` and has no streams.
 * Rows that are being loaded from a snapshot report index 0, and yield ERR_INCOMPLETE. */
static enum err find_any_stream(void *context, struct table_txn *txn)
{
    const raft_index *index = context;
    raft_index applied = 0;
    enum err err = table_applied(txn, &applied);
    return err == ERR_OK && applied >= *index ? payloads_rows_any(txn) : ERR_INCOMPLETE;
}

bool payloads_group_is_empty(struct node_edge *controller_thread, raft_group_id group,
                             raft_index index)
{
    return node_peek(controller_thread, group, find_any_stream, &index) == ERR_NOT_FOUND;
}

/* True if the local replica has applied `index` and lacks no message that another replica has. The
 * index must be checked first, because a replica is marked as possibly incomplete before a
 * snapshot's rows become visible. */
static bool local_replica_is_complete(struct payloads_thread_state *at, raft_group_id group,
                                      raft_index index)
{
    raft_index applied = 0;
    return node_peek(at->edge, group, get_applied_index, &applied) == ERR_OK && applied >= index &&
           payloads_offload_period(at->payloads, group) == NULL &&
           payloads_group_has_all_messages(at->payloads, group, true);
}

/* ---- requests to other nodes ----------------------------------------------------------------- */

static uint64_t query_hash(const struct peer_has_all_payloads_query *query)
{
    return hash_u64((uint64_t)query->node << 32 | query->group);
}

static bool query_has_key(const struct map_node *node, const void *key)
{
    const struct peer_has_all_payloads_query *query =
        CONTAINER_OF_CONST(node, struct peer_has_all_payloads_query, by_name);
    const struct peer_has_all_payloads_query *name = key;
    return query->node == name->node && query->group == name->group;
}

static struct peer_has_all_payloads_query *query_find(struct payloads *payloads, raft_node_id node,
                                                      raft_group_id group)
{
    const struct peer_has_all_payloads_query name = {.node = node, .group = group};
    struct map_node *found = map_find(&payloads->queries, query_hash(&name), query_has_key, &name);
    return found == NULL ? NULL : CONTAINER_OF(found, struct peer_has_all_payloads_query, by_name);
}

static void query_free(struct payloads *payloads, struct peer_has_all_payloads_query *query)
{
    map_remove(&payloads->queries, &query->by_name);
    list_remove(&query->link);
    mem_free(query);
}

void payloads_send_replica_check_msg(struct payloads *payloads, raft_node_id to,
                                     enum payloads_message_type what, raft_group_id group,
                                     struct offload_request request)
{
    uint8_t body[COMPLETE_BYTES + TAG_BYTES] = {(uint8_t)what};
    put_u32(body + 1, group);
    put_u64(body + 5, request.index);
    put_u64(body + COMPLETE_BYTES, request.tag);
    (void)send_to_peer_controller_thread(
        payloads, to, bytes_of(body, request.tag != 0 ? sizeof(body) : COMPLETE_BYTES));
}

bool payloads_peer_has_all_messages(struct node_edge *controller_thread, raft_node_id node,
                                    raft_group_id group, raft_index index)
{
    struct payloads_thread_state *at = payloads_get_thread_state(controller_thread);
    struct payloads *payloads = at->payloads;
    CHECK(index > 0);
    if (node == node_config(payloads->node)->id) {
        return local_replica_is_complete(at, group, index);
    }
    struct peer_has_all_payloads_query *query = query_find(payloads, node, group);
    if (query == NULL) {
        query = mem_alloc(sizeof(*query));
        *query = (struct peer_has_all_payloads_query){.node = node, .group = group};
        map_insert(&payloads->queries, &query->by_name, query_hash(query));
        list_push_back(&payloads->query_list, &query->link);
    }
    bool is_complete = query->complete_at >= index;
    query->complete_at = 0;
    query->is_new = true;
    payloads_send_replica_check_msg(payloads, node, PAYLOADS_MSG_IS_COMPLETE, group,
                                    (struct offload_request){.index = index});
    return is_complete;
}

void payloads_expire_replica_checks(struct node_edge *controller_thread)
{
    struct payloads *payloads = payloads_get_thread_state(controller_thread)->payloads;
    LIST_FOREACH_ENTRY_SAFE (struct peer_has_all_payloads_query, query, &payloads->query_list,
                             link) {
        if (query->is_new) {
            query->is_new = false;
        } else {
            query_free(payloads, query);
        }
    }
}

/* ---- messages from other nodes --------------------------------------------------------------- */

void payloads_on_replica_check_msg(struct payloads_thread_state *controller_thread,
                                   raft_node_id from, uint8_t what, struct reader *r)
{
    struct payloads *payloads = controller_thread->payloads;
    if (what == PAYLOADS_MSG_INCOMPLETE) {
        payloads->incomplete[from] = read_u32(r);
        return;
    }
    raft_group_id group = read_u32(r);
    const raft_index index = read_u64(r);
    const struct offload_request request = {index, reader_left(r) >= TAG_BYTES ? read_u64(r) : 0};
    if (!reader_ok(r) || group < GROUP_FIRST_ID) {
        return;
    }
    if (what == PAYLOADS_MSG_COMPLETE) {
        payloads_on_peer_confirmed_index(payloads, from, group, request);
    }
    struct peer_has_all_payloads_query *query = query_find(payloads, from, group);
    if (what == PAYLOADS_MSG_COMPLETE && query != NULL) {
        query->complete_at = index;
    } else if (what == PAYLOADS_MSG_IS_COMPLETE &&
               local_replica_is_complete(controller_thread, group, index)) {
        payloads_send_replica_check_msg(payloads, from, PAYLOADS_MSG_COMPLETE, group, request);
    }
}

void payloads_reset_peer_replica_checks(struct payloads *payloads, raft_node_id node)
{
    payloads->incomplete[node] = 0;
    payloads->announced[node] = 0;
    LIST_FOREACH_SAFE (link, after, &payloads->query_list) {
        if (CONTAINER_OF(link, struct peer_has_all_payloads_query, link)->node == node) {
            query_free(payloads, CONTAINER_OF(link, struct peer_has_all_payloads_query, link));
        }
    }
}

static enum err count_streams(void *context, struct table_txn *txn)
{
    return stream_directory_count(txn, 0, context);
}

/* Reports 0 if the cluster has no streams, because no message can be missing then. */
void payloads_announce_incomplete(struct payloads *payloads, uint32_t incomplete)
{
    uint32_t streams = 0;
    if (incomplete > 0 &&
        node_peek(node_duties(payloads->node), 0, count_streams, &streams) == ERR_OK &&
        streams == 0) {
        incomplete = 0;
    }
    raft_node_id self = node_config(payloads->node)->id;
    uint8_t body[INCOMPLETE_BYTES] = {PAYLOADS_MSG_INCOMPLETE};
    put_u32(body + 1, incomplete);
    payloads->incomplete[self] = incomplete;
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        if (node != self && payloads->announced[node] != incomplete &&
            send_to_peer_controller_thread(payloads, node, bytes_of(body, sizeof(body)))) {
            payloads->announced[node] = incomplete;
        }
    }
}

uint32_t payloads_incomplete(const struct node *node, raft_node_id of)
{
    return of <= NODE_ID_MAX ? node_payloads(node)->incomplete[of] : 0;
}

void payloads_free_replica_checks(struct payloads *payloads)
{
    LIST_FOREACH_SAFE (link, after, &payloads->query_list) {
        query_free(payloads, CONTAINER_OF(link, struct peer_has_all_payloads_query, link));
    }
    map_done(&payloads->queries);
}
