/* Handles data groups that have no replica on this node: chooses a node that has one, and forwards
 * writes to it.
 *
 *   edge: node_propose with call.via --PROPOSE--> that node's controller thread: node_propose
 *   edge: proposal.done <--------------ANSWER---- on_incoming_write_done
 *
 * A forwarded write completes when its response arrives, when the connection to the other node
 * closes, or at its deadline. Without a response, the outcome is unknown. Writes from one edge to
 * one node stay in order, except for those sent through the core thread just before the lane
 * opened.
 *
 * PROPOSE, after its tag:
 *   group u32 | kind u16 | remaining ms u32 | leaves_room u8 | trace id | principal blob | body
 * The status of its ANSWER is an enum err. With ERR_OK the body is:
 *   index u64 | duplicate u8 | verdict u8 | value u64 | reason blob | reply */
#include "check/check.h"
#include "group/group.h"
#include "mem/mem.h"
#include "node/node_priv.h"

enum {
    HEAD_MAX = 64 + MACHINE_TRACE_BYTES + MACHINE_PRINCIPAL_MAX
};

#define FORWARD_TIMEOUT CLK_S(10)

/* ---- choosing a node ------------------------------------------------------------------------- */

struct group_forward_target {
    struct map_node by_id;
    raft_group_id group;
    raft_node_id via;
    /* `via` has changed, and has not yet been shown to be as up to date as the previous node */
    bool other;
};

static bool forward_target_has_group(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct group_forward_target, by_id)->group ==
           *(const raft_group_id *)key;
}

static struct group_forward_target *find_forward_target(const struct node_edge *edge,
                                                        raft_group_id group)
{
    struct map_node *node =
        map_find(&edge->group_vias, hash_u64(group), forward_target_has_group, &group);
    return node == NULL ? NULL : CONTAINER_OF(node, struct group_forward_target, by_id);
}

static bool is_reachable_voter(const struct node_edge *edge, const struct group *group,
                               raft_node_id node)
{
    clk_ns last_contact = atomic_load_explicit(&edge->node->peer_heard[node], memory_order_relaxed);
    return group_role_seen(group, node) == RAFT_VOTER && last_contact > edge->down_at[node] &&
           node_peer_silence_ms(edge->node, node) < NODE_SILENT_MS;
}

/* Returns the group's leader if it is reachable, else any other reachable replica, else 0. */
static raft_node_id choose_replica_node(const struct node_edge *edge, const struct group *group)
{
    raft_node_id best =
        is_reachable_voter(edge, group, group->seen.leader) ? group->seen.leader : 0;
    for (uint32_t i = 0; best == 0 && i < group->seen.member_count; i++) {
        raft_node_id node = group->seen.members[i].node;
        best = is_reachable_voter(edge, group, node) ? node : 0;
    }
    return best;
}

raft_node_id node_group_forward_target(struct node_edge *edge, const struct group *group,
                                       bool *ret_other)
{
    struct group_forward_target *via = find_forward_target(edge, group->id);
    if (via == NULL || !is_reachable_voter(edge, group, via->via)) {
        raft_node_id best = choose_replica_node(edge, group);
        if (best == 0) {
            return 0;
        }
        if (via == NULL) {
            via = mem_alloc(sizeof(*via));
            via->group = group->id;
            map_insert(&edge->group_vias, &via->by_id, hash_u64(group->id));
        }
        via->other = via->via != 0;
        via->via = best;
    }
    *ret_other = via->other;
    return via->via;
}

void node_confirm_forward_target(struct node_edge *edge, raft_group_id group, raft_node_id via)
{
    struct group_forward_target *found = find_forward_target(edge, group);
    if (found != NULL && found->via == via) {
        found->other = false;
    }
}

struct replica_lookup {
    struct node_reading reading;
    struct node_edge *edge;
    raft_group_id group;
    raft_node_id via;
    enum err err;
};

static void on_group_row_read(struct node_reading *reading, enum err err,
                              const struct node_snapshot *snapshot)
{
    struct replica_lookup *lookup = CONTAINER_OF(reading, struct replica_lookup, reading);
    struct group group;
    bool other = false;
    if (err == ERR_OK) {
        err = group_get(snapshot->txn, lookup->group, &group);
    }
    lookup->err = err;
    if (lookup->err == ERR_OK &&
        group_role_seen(&group, lookup->edge->node->cfg.id) != RAFT_VOTER) {
        lookup->via = node_group_forward_target(lookup->edge, &group, &other);
        lookup->err = lookup->via == 0 ? ERR_NO_LEADER : ERR_OK;
    }
}

enum err node_group_place(struct node_edge *edge, raft_group_id group, raft_node_id *ret_via)
{
    struct replica_lookup lookup = {
        .reading = {.done = on_group_row_read}, .edge = edge, .group = group};
    enum err err = node_read(edge, &(struct node_call){.group = 0}, NODE_STALE, &lookup.reading);
    *ret_via = lookup.via;
    TRY(err);
    return lookup.err;
}

/* ---- forwarding writes ----------------------------------------------------------------------- */

struct write_forwarded_to_peer {
    struct list link; /* in edge->passes */
    struct node_ask request;
    uint64_t id; /* id of the proposal */
};

static bool decode_write_result(struct bytes body, struct node_result *ret_result)
{
    struct reader r = reader_of(body);
    *ret_result = (struct node_result){.index = read_u64(&r)};
    ret_result->duplicate = read_u8(&r) != 0;
    ret_result->verdict.err = (enum err)read_u8(&r);
    ret_result->verdict.value = read_u64(&r);
    struct bytes reason = read_blob(&r, APPLY_REASON_MAX - 1);
    ret_result->reply = read_raw(&r, reader_left(&r));
    return reader_ok(&r) && ret_result->verdict.err < ERR_COUNT &&
           bytes_to_cstr(reason, ret_result->verdict.reason, APPLY_REASON_MAX) == ERR_OK;
}

static void on_forward_response(struct node_ask *request, enum err err, uint16_t status,
                                struct bytes body)
{
    struct write_forwarded_to_peer *outgoing =
        CONTAINER_OF(request, struct write_forwarded_to_peer, request);
    struct node_edge *edge = request->edge;
    uint64_t id = outgoing->id;
    struct node_result result;
    bool sent = err != ERR_NOT_FOUND && err != ERR_UNSUPPORTED && err != ERR_FULL;
    list_remove(&outgoing->link);
    mem_free(outgoing);
    if (err != ERR_OK) {
        node_proposal_end(edge, id, sent ? ERR_UNKNOWN : err, NULL);
    } else if (status != ERR_OK) {
        node_proposal_end(edge, id, status < ERR_COUNT ? (enum err)status : ERR_UNKNOWN, NULL);
    } else if (decode_write_result(body, &result)) {
        node_proposal_end(edge, id, ERR_OK, &result);
    } else {
        node_proposal_end(edge, id, ERR_UNKNOWN, NULL);
    }
}

enum err node_pass(struct node_edge *edge, const struct node_call *call, uint16_t kind,
                   struct bytes body, uint64_t id)
{
    clk_ns now = loop_now(edge->loop);
    struct buf frame;
    buf_init(&frame, HEAD_MAX + body.len);
    struct write_forwarded_to_peer *outgoing = mem_alloc(sizeof(*outgoing));
    list_init(&outgoing->link);
    outgoing->id = id;
    outgoing->request.done = on_forward_response;
    outgoing->request.to = call->via;
    outgoing->request.time = call->deadline > now ? call->deadline - now : FORWARD_TIMEOUT;
    struct writer w = writer_of(&frame);
    write_u32(&w, node_group_of(call));
    write_u16(&w, kind);
    write_u32(&w, (uint32_t)(outgoing->request.time / CLK_MS(1)));
    write_u8(&w, call->leaves_room ? 1 : 0);
    write_raw(&w, bytes_of(call->trace_id, sizeof(call->trace_id)));
    write_blob(&w, call->principal);
    write_raw(&w, body);
    CHECK(w.err == ERR_OK);
    enum err err = node_remote_send(&outgoing->request, edge, PEERS_FRAME_PROPOSE, &frame);
    buf_done(&frame);
    if (err != ERR_OK) {
        mem_free(outgoing);
        return err;
    }
    list_push_back(&edge->passes, &outgoing->link);
    return ERR_OK;
}

/* ---- handling writes forwarded by other nodes ------------------------------------------------ */

struct write_forwarded_from_peer {
    struct list link; /* in the controller thread's `guests` list */
    struct node_edge *edge;
    struct node_proposal proposal;
    raft_node_id from;
    uint64_t tag;
};

static void send_write_result(struct node_edge *edge, raft_node_id to, uint64_t tag, enum err err,
                              const struct node_result *result)
{
    struct buf body;
    buf_init(&body, HEAD_MAX + APPLY_REASON_MAX + (result != NULL ? result->reply.len : 0));
    struct writer w = writer_of(&body);
    write_u64(&w, tag);
    write_u16(&w, (uint16_t)err);
    write_u8(&w, 0); /* no header fields */
    if (result != NULL) {
        write_u64(&w, result->index);
        write_u8(&w, result->duplicate ? 1 : 0);
        write_u8(&w, (uint8_t)result->verdict.err);
        write_u64(&w, result->verdict.value);
        write_blob(&w, bytes_of_str(result->verdict.reason));
        write_raw(&w, result->reply);
    }
    CHECK(w.err == ERR_OK);
    /* If the response is lost, the requester waits until its deadline. */
    enum err sent = node_frame_send(edge, to, PEERS_FRAME_ANSWER, buf_bytes(&body));
    CHECK(sent == ERR_OK || sent == ERR_FULL);
    buf_done(&body);
}

static void on_incoming_write_done(struct node_proposal *proposal, enum err err,
                                   const struct node_result *result)
{
    struct write_forwarded_from_peer *incoming =
        CONTAINER_OF(proposal, struct write_forwarded_from_peer, proposal);
    send_write_result(incoming->edge, incoming->from, incoming->tag, err, result);
    list_remove(&incoming->link);
    mem_free(incoming);
}

static void on_incoming_write(struct node_frame_handler *handler, raft_node_id from,
                              struct bytes body)
{
    struct node *node = CONTAINER_OF(handler, struct node, pass_handler);
    struct node_edge *edge = node_duties(node);
    struct reader r = reader_of(body);
    uint64_t tag = read_u64(&r);
    struct node_call call = {.group = read_u32(&r)};
    uint16_t kind = read_u16(&r);
    call.deadline = loop_now(edge->loop) + CLK_MS(read_u32(&r));
    call.leaves_room = read_u8(&r) != 0;
    struct bytes trace = read_raw(&r, sizeof(call.trace_id));
    call.principal = read_blob(&r, MACHINE_PRINCIPAL_MAX);
    struct bytes command = read_raw(&r, reader_left(&r));
    if (!reader_ok(&r) || call.group <= META_GROUP) {
        return;
    }
    memcpy(call.trace_id, trace.data, trace.len);
    struct write_forwarded_from_peer *incoming = mem_alloc(sizeof(*incoming));
    incoming->edge = edge;
    incoming->proposal.done = on_incoming_write_done;
    incoming->from = from;
    incoming->tag = tag;
    list_push_back(&edge->guests, &incoming->link);
    enum err err = node_propose(edge, &call, kind, command, &incoming->proposal);
    if (err != ERR_OK) {
        on_incoming_write_done(&incoming->proposal, err, NULL);
    }
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

void node_pass_start(struct node *node)
{
    node->pass_handler.frame = on_incoming_write;
    node_frame_handler_set(node, PEERS_FRAME_PROPOSE, &node->pass_handler);
}

void node_pass_done(struct node_edge *edge)
{
    LIST_DRAIN (struct write_forwarded_to_peer, outgoing, &edge->passes, link) {
        node_remote_cancel(&outgoing->request);
        mem_free(outgoing);
    }
    LIST_DRAIN (struct write_forwarded_from_peer, incoming, &edge->guests, link) {
        node_propose_cancel(edge, &incoming->proposal);
        mem_free(incoming);
    }
    struct map_node *node = NULL;
    while ((node = map_next(&edge->group_vias, NULL)) != NULL) {
        map_remove(&edge->group_vias, node);
        mem_free(CONTAINER_OF(node, struct group_forward_target, by_id));
    }
    map_done(&edge->group_vias);
}
