/* What the parts outside of the core thread ask of the peers and of Raft's configuration: here are
 * both ends of it. Who decides what to ask is control/members. */
#include "check/check.h"
#include "log/log.h"
#include "mem/mem.h"
#include "node/node_priv.h"

#include <string.h>

/* ---- on an edge ------------------------------------------------------------------------------ */

static enum err post(struct node_edge *edge, struct core_msg *msg)
{
    enum err err = node_edge_to_core(edge, msg);
    if (err != ERR_OK) {
        mem_free(msg);
    }
    return err;
}

static struct core_msg *with_body(enum core_msg_kind kind, const void *body, size_t size)
{
    struct core_msg *msg = node_core_msg_new(kind, size);
    msg->body_len = (uint32_t)size;
    if (size > 0) {
        memcpy(msg->bytes, body, size);
    }
    return msg;
}

enum err node_set_peers(struct node_edge *edge, const struct node_peers *peers)
{
    CHECK(peers->count <= RAFT_PEERS_MAX);
    return post(edge, with_body(CORE_PEERS, peers, sizeof(*peers)));
}

enum err node_answer_join(struct node_edge *edge, uint64_t ticket, struct bytes body)
{
    struct core_msg *msg = with_body(CORE_JOINED, body.data, body.len);
    msg->tag = ticket;
    return post(edge, msg);
}

enum err node_change_members(struct node_edge *edge, raft_group_id group,
                             const struct raft_config *target, raft_index expected)
{
    struct core_msg *msg = with_body(CORE_CHANGE, target, sizeof(*target));
    msg->group = group;
    msg->index = expected;
    return post(edge, msg);
}

enum err node_transfer_start(struct node_edge *edge, raft_group_id group, raft_node_id to,
                             struct node_transfer *transfer)
{
    CHECK(transfer->done != NULL);
    struct core_msg *msg = node_core_msg_new(CORE_TRANSFER, 0);
    msg->group = group;
    msg->to = to;
    msg->tag = request_table_add(&edge->transfers, &transfer->request, REQUEST_PEER_LOCAL);
    enum err err = post(edge, msg);
    if (err != ERR_OK) {
        node_transfer_cancel(edge, transfer);
    }
    return err;
}

void node_transfer_cancel(struct node_edge *edge, struct node_transfer *transfer)
{
    request_table_remove(&edge->transfers, &transfer->request);
}

void node_members_transferred(struct node_edge *edge, uint64_t tag, enum err err)
{
    struct pending_request *request = request_table_take(&edge->transfers, REQUEST_PEER_LOCAL, tag);
    if (request != NULL) {
        struct node_transfer *transfer = CONTAINER_OF(request, struct node_transfer, request);
        transfer->done(transfer, err);
    }
}

/* ---- on the core thread ---------------------------------------------------------------------- */

static void change(struct node *node, const struct core_msg *msg)
{
    struct raft_config target;
    CHECK(msg->body_len == sizeof(target));
    memcpy(&target, msg->bytes, sizeof(target));
    enum err err = engine_change_members(node->engine, loop_now(node->core.loop), msg->group,
                                         &target, msg->index);
    /* Anything else passes by itself, and the same is asked again. */
    if (err == ERR_OK || err == ERR_BAD_INPUT) {
        log_event(LOG_MEMBERS_CHANGE, "group=%u members=%u error=%s", msg->group, target.count,
                  err_name(err));
    }
}

void node_members_on_msg(struct node *node, const struct core_msg *msg)
{
    struct node_peers peers;
    if (msg->kind == CORE_PEERS) {
        CHECK(msg->body_len == sizeof(peers));
        memcpy(&peers, msg->bytes, sizeof(peers));
        node_peers_set(node, &peers);
    } else if (msg->kind == CORE_JOINED) {
        peers_answer_join(node->peers, msg->tag, bytes_of(msg->bytes, msg->body_len));
    } else if (msg->kind == CORE_CHANGE) {
        change(node, msg);
    } else {
        CHECK(msg->kind == CORE_TRANSFER);
        node_core_answer(
            node, EDGE_TRANSFER, msg->tag,
            engine_transfer(node->engine, loop_now(node->core.loop), msg->group, msg->to), 0);
    }
}

void node_members_on_join(struct node *node, uint64_t ticket, struct bytes body)
{
    uint8_t bytes[sizeof(ticket) + PEERS_HELLO_BYTES_MAX];
    CHECK(body.len <= PEERS_HELLO_BYTES_MAX);
    put_u64(bytes, ticket);
    memcpy(bytes + sizeof(ticket), body.data, body.len);
    node_core_frame(node, 0, PEERS_FRAME_JOIN, bytes_of(bytes, sizeof(ticket) + body.len));
}
