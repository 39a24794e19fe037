/* Handles data groups that have no replica on this node: chooses a node that has one, and forwards
 * writes to it.
 *
 *   edge: node_propose with call.via --PROPOSE--> that node's controller thread: node_propose
 *   edge: proposal.done <--------------ANSWER---- on_proposed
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

#define PASS_TIME CLK_S(10)

/* ---- choosing a node ------------------------------------------------------------------------- */

struct group_via {
    struct map_node by_id;
    raft_group_id group;
    raft_node_id via;
    /* `via` has changed, and has not yet been shown to be as up to date as the previous node */
    bool other;
};

static bool is_via_of(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct group_via, by_id)->group == *(const raft_group_id *)key;
}

static struct group_via *find_via(const struct node_edge *edge, raft_group_id group)
{
    struct map_node *node = map_find(&edge->group_vias, hash_u64(group), is_via_of, &group);
    return node == NULL ? NULL : CONTAINER_OF(node, struct group_via, by_id);
}

static bool can_be_asked(const struct node_edge *edge, const struct group *group, raft_node_id node)
{
    clk_ns heard = atomic_load_explicit(&edge->node->peer_heard[node], memory_order_relaxed);
    return group_role_seen(group, node) == RAFT_VOTER && heard > edge->down_at[node] &&
           node_peer_silence_ms(edge->node, node) < NODE_SILENT_MS;
}

/* Returns the group's leader if it is reachable, else any other reachable replica, else 0. */
static raft_node_id choose(const struct node_edge *edge, const struct group *group)
{
    raft_node_id best = can_be_asked(edge, group, group->seen.leader) ? group->seen.leader : 0;
    for (uint32_t i = 0; best == 0 && i < group->seen.member_count; i++) {
        raft_node_id node = group->seen.members[i].node;
        best = can_be_asked(edge, group, node) ? node : 0;
    }
    return best;
}

raft_node_id node_group_via(struct node_edge *edge, const struct group *group, bool *ret_other)
{
    struct group_via *via = find_via(edge, group->id);
    if (via == NULL || !can_be_asked(edge, group, via->via)) {
        raft_node_id best = choose(edge, group);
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

void node_group_seen(struct node_edge *edge, raft_group_id group, raft_node_id via)
{
    struct group_via *found = find_via(edge, group);
    if (found != NULL && found->via == via) {
        found->other = false;
    }
}

struct placing {
    struct node_reading reading;
    struct node_edge *edge;
    raft_group_id group;
    raft_node_id via;
    enum err err;
};

static void on_row(struct node_reading *reading, enum err err, const struct node_snapshot *snapshot)
{
    struct placing *placing = CONTAINER_OF(reading, struct placing, reading);
    struct group group;
    bool other = false;
    if (err == ERR_OK) {
        err = group_get(snapshot->txn, placing->group, &group);
    }
    placing->err = err;
    if (placing->err == ERR_OK &&
        group_role_seen(&group, placing->edge->node->cfg.id) != RAFT_VOTER) {
        placing->via = node_group_via(placing->edge, &group, &other);
        placing->err = placing->via == 0 ? ERR_NO_LEADER : ERR_OK;
    }
}

enum err node_group_place(struct node_edge *edge, raft_group_id group, raft_node_id *ret_via)
{
    struct placing placing = {.reading = {.done = on_row}, .edge = edge, .group = group};
    enum err err = node_read(edge, &(struct node_call){.group = 0}, NODE_STALE, &placing.reading);
    *ret_via = placing.via;
    TRY(err);
    return placing.err;
}

/* ---- forwarding writes ----------------------------------------------------------------------- */

struct pass {
    struct list link; /* in edge->passes */
    struct node_ask ask;
    uint64_t id; /* id of the proposal */
};

static bool read_answer(struct bytes body, struct node_result *ret_result)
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

static void on_answer(struct node_ask *ask, enum err err, uint16_t status, struct bytes body)
{
    struct pass *pass = CONTAINER_OF(ask, struct pass, ask);
    struct node_edge *edge = ask->edge;
    uint64_t id = pass->id;
    struct node_result result;
    bool sent = err != ERR_NOT_FOUND && err != ERR_UNSUPPORTED && err != ERR_FULL;
    list_remove(&pass->link);
    mem_free(pass);
    if (err != ERR_OK) {
        node_proposal_end(edge, id, sent ? ERR_UNKNOWN : err, NULL);
    } else if (status != ERR_OK) {
        node_proposal_end(edge, id, status < ERR_COUNT ? (enum err)status : ERR_UNKNOWN, NULL);
    } else if (read_answer(body, &result)) {
        node_proposal_end(edge, id, ERR_OK, &result);
    } else {
        node_proposal_end(edge, id, ERR_UNKNOWN, NULL);
    }
}

enum err node_pass(struct node_edge *edge, const struct node_call *call, uint16_t kind,
                   struct bytes body, uint64_t id)
{
    clk_ns now = loop_now(edge->loop);
    struct buf question;
    buf_init(&question, HEAD_MAX + body.len);
    struct pass *pass = mem_alloc(sizeof(*pass));
    list_init(&pass->link);
    pass->id = id;
    pass->ask.done = on_answer;
    pass->ask.to = call->via;
    pass->ask.time = call->deadline > now ? call->deadline - now : PASS_TIME;
    struct writer w = writer_of(&question);
    write_u32(&w, node_group_of(call));
    write_u16(&w, kind);
    write_u32(&w, (uint32_t)(pass->ask.time / CLK_MS(1)));
    write_u8(&w, call->leaves_room ? 1 : 0);
    write_raw(&w, bytes_of(call->trace_id, sizeof(call->trace_id)));
    write_blob(&w, call->principal);
    write_raw(&w, body);
    CHECK(w.err == ERR_OK);
    enum err err = node_ask_send(&pass->ask, edge, PEERS_FRAME_PROPOSE, &question);
    buf_done(&question);
    if (err != ERR_OK) {
        mem_free(pass);
        return err;
    }
    list_push_back(&edge->passes, &pass->link);
    return ERR_OK;
}

/* ---- handling writes forwarded by other nodes ------------------------------------------------ */

struct guest {
    struct list link; /* in the controller thread's `guests` list */
    struct node_edge *edge;
    struct node_proposal proposal;
    raft_node_id from;
    uint64_t tag;
};

static void answer(struct node_edge *edge, raft_node_id to, uint64_t tag, enum err err,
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

static void on_proposed(struct node_proposal *proposal, enum err err,
                        const struct node_result *result)
{
    struct guest *guest = CONTAINER_OF(proposal, struct guest, proposal);
    answer(guest->edge, guest->from, guest->tag, err, result);
    list_remove(&guest->link);
    mem_free(guest);
}

static void on_question(struct node_frame_handler *handler, raft_node_id from, struct bytes body)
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
    struct guest *guest = mem_alloc(sizeof(*guest));
    guest->edge = edge;
    guest->proposal.done = on_proposed;
    guest->from = from;
    guest->tag = tag;
    list_push_back(&edge->guests, &guest->link);
    enum err err = node_propose(edge, &call, kind, command, &guest->proposal);
    if (err != ERR_OK) {
        on_proposed(&guest->proposal, err, NULL);
    }
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

void node_pass_start(struct node *node)
{
    node->pass_handler.frame = on_question;
    node_frame_handler_set(node, PEERS_FRAME_PROPOSE, &node->pass_handler);
}

void node_pass_done(struct node_edge *edge)
{
    LIST_DRAIN (struct pass, pass, &edge->passes, link) {
        node_ask_cancel(&pass->ask);
        mem_free(pass);
    }
    LIST_DRAIN (struct guest, guest, &edge->guests, link) {
        node_propose_cancel(edge, &guest->proposal);
        mem_free(guest);
    }
    struct map_node *node = NULL;
    while ((node = map_next(&edge->group_vias, NULL)) != NULL) {
        map_remove(&edge->group_vias, node);
        mem_free(CONTAINER_OF(node, struct group_via, by_id));
    }
    map_done(&edge->group_vias);
}
