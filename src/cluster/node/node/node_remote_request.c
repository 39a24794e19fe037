/* Sends requests to other nodes and delivers their responses, on the edge threads and the core
 * thread. On the remote node, control/api_relay produces the response.
 *
 * Frames:
 *   ASK:      tag u64 | timeout in ms u32 | target of a GET
 *   PROPOSE:  tag u64 | see node_forward.c
 *   TRANSFER: tag u64 | id of the new leader of group 1 u32
 *   ANSWER:   tag u64 | status u16 | fields u8 | {name, value: blobs} ... | body
 *
 * Status 0 means that the API did not respond, and the body says why. ANSWER_BUSY means that the
 * request was not processed. */
#include "check/check.h"
#include "http/http_server.h"
#include "mem/mem.h"
#include "node/node_priv.h"

#include <string.h>

enum {
    TAG_BYTES = 8,
    ANSWER_HEAD = TAG_BYTES + 3,
    ANSWER_BUSY = UINT16_MAX,
    /* minimum feature level; older versions close the connection on an unknown frame */
    LEVEL_OF_RELAY = 2
};

#define TRANSFER_TIMEOUT CLK_S(10)

/* ---- on an edge thread ----------------------------------------------------------------------- */

static void complete_remote_request(struct node_ask *request, enum err err, uint16_t status,
                                    struct bytes body)
{
    node_remote_cancel(request);
    request->done(request, err, status, body);
}

static void on_request_timeout(struct loop_timer *timer)
{
    complete_remote_request(CONTAINER_OF(timer, struct node_ask, timer), ERR_TIMEOUT, 0,
                            (struct bytes){NULL, 0});
}

enum err node_remote_send(struct node_ask *request, struct node_edge *edge, uint8_t frame_kind,
                          const struct buf *question)
{
    struct core_msg *msg = node_core_msg_new(CORE_ASK, TAG_BYTES + question->len);
    msg->to = request->to;
    msg->frame_kind = frame_kind;
    msg->tag = request_table_add(&edge->asks, &request->request, request->to);
    msg->body_len = (uint32_t)(TAG_BYTES + question->len);
    put_u64(msg->bytes, msg->tag);
    memcpy(msg->bytes + TAG_BYTES, question->data, question->len);
    request->edge = edge;
    enum err err =
        node_frame_send_by_lane(edge, request->to, frame_kind, bytes_of(msg->bytes, msg->body_len));
    /* without a lane, fall back to the core thread, which knows why */
    bool by_core = err == ERR_CLOSED;
    if (by_core) {
        err = node_edge_to_core(edge, msg);
    }
    if (!by_core || err != ERR_OK) {
        mem_free(msg);
    }
    if (err != ERR_OK) {
        request_table_remove(&edge->asks, &request->request);
        return err;
    }
    loop_timer_after(edge->loop, &request->timer, request->time, on_request_timeout);
    return ERR_OK;
}

enum err node_ask_start(struct node_edge *edge, raft_node_id to, struct bytes target,
                        struct node_ask *request)
{
    CHECK(request->done != NULL);
    if (target.len == 0 || target.len > NODE_RELAY_TARGET_MAX) {
        return ERR_TOO_LARGE;
    }
    struct buf question;
    buf_init(&question, sizeof(uint32_t) + NODE_RELAY_TARGET_MAX);
    struct writer w = writer_of(&question);
    request->to = to;
    request->time = request->time == 0 ? NODE_ASK_TIME : request->time;
    write_u32(&w, (uint32_t)(request->time / CLK_MS(1)));
    write_raw(&w, target);
    CHECK(w.err == ERR_OK);
    enum err err = node_remote_send(request, edge, PEERS_FRAME_ASK, &question);
    buf_done(&question);
    return err;
}

enum err node_forward_leadership_transfer(struct node_edge *edge, raft_node_id leader,
                                          raft_node_id to, struct node_ask *request)
{
    CHECK(request->done != NULL && leader != edge->node->cfg.id);
    struct buf question;
    buf_init(&question, sizeof(uint32_t));
    struct writer w = writer_of(&question);
    write_u32(&w, to);
    CHECK(w.err == ERR_OK);
    request->to = leader;
    request->time = TRANSFER_TIMEOUT;
    enum err err = node_remote_send(request, edge, PEERS_FRAME_TRANSFER, &question);
    buf_done(&question);
    return err;
}

static void encode_empty_response(struct bytes question, uint16_t status, uint8_t dest[ANSWER_HEAD])
{
    memset(dest, 0, ANSWER_HEAD);
    memcpy(dest, question.data, TAG_BYTES);
    put_u16(dest + TAG_BYTES, status);
}

void node_remote_reply_busy(struct node_edge *edge, raft_node_id from, struct bytes question)
{
    uint8_t busy[ANSWER_HEAD];
    if (question.len < TAG_BYTES || edge->resting) {
        return;
    }
    encode_empty_response(question, ANSWER_BUSY, busy);
    enum err err = node_frame_send(edge, from, PEERS_FRAME_ANSWER, bytes_of(busy, sizeof(busy)));
    /* on ERR_FULL the requester waits until its deadline */
    CHECK(err == ERR_OK || err == ERR_FULL);
}

void node_remote_cancel(struct node_ask *request)
{
    loop_timer_cancel(request->edge->loop, &request->timer);
    request_table_remove(&request->edge->asks, &request->request);
}

void node_ask_told(struct node_edge *edge, raft_node_id from, uint64_t tag, enum err err,
                   struct bytes answer)
{
    struct pending_request *request = request_table_find(&edge->asks, from, tag);
    if (request == NULL) {
        return;
    }
    struct node_ask *web_request = CONTAINER_OF(request, struct node_ask, request);
    if (err != ERR_OK) {
        complete_remote_request(web_request, err, 0, (struct bytes){NULL, 0});
        return;
    }
    struct http_field fields[NODE_RELAY_FIELDS_MAX];
    struct reader r = reader_of(answer);
    uint16_t status = read_u16(&r);
    web_request->field_count = read_u8(&r);
    for (size_t i = 0; i < web_request->field_count && i < NODE_RELAY_FIELDS_MAX; i++) {
        fields[i].name = read_blob(&r, reader_left(&r));
        fields[i].value = read_blob(&r, reader_left(&r));
    }
    web_request->fields = fields;
    bool ok = reader_ok(&r) && web_request->field_count <= NODE_RELAY_FIELDS_MAX;
    err = status == ANSWER_BUSY ? ERR_FULL : ok ? ERR_OK : ERR_BAD_INPUT;
    complete_remote_request(web_request, err, status, read_raw(&r, reader_left(&r)));
}

static void on_connection_lost(struct pending_request *request)
{
    complete_remote_request(CONTAINER_OF(request, struct node_ask, request), ERR_CLOSED, 0,
                            (struct bytes){NULL, 0});
}

void node_ask_lost(struct node_edge *edge, raft_node_id peer)
{
    request_table_fail_peer(&edge->asks, peer, on_connection_lost);
}

/* ---- on the core thread ---------------------------------------------------------------------- */

/* Passes the outcome of a request to the node `peer` to the edge that the tag names. */
static void post_response_to_requester_thread(struct node *node, raft_node_id peer, uint64_t tag,
                                              enum err err, struct bytes response)
{
    struct edge_msg *msg = node_core_edge_msg_new(EDGE_ANSWER, response.len);
    msg->from = peer;
    msg->tag = tag;
    msg->err = err;
    bytes_copy(msg->body, response);
    node_core_to_edge(node, (uint32_t)(tag >> TAG_EDGE_SHIFT) - 1, msg);
}

void node_ask_on_msg(struct node *node, const struct core_msg *msg)
{
    struct peers_status peer;
    if (msg->to == node->cfg.id) {
        node_core_frame(node, msg->to, msg->frame_kind, bytes_of(msg->bytes, msg->body_len));
        return;
    }
    const uint32_t level = msg->frame_kind == PEERS_FRAME_TRANSFER ? LEVEL_FOURTH : LEVEL_OF_RELAY;
    enum err err = peers_status_get(node->peers, msg->to, &peer);
    if (err == ERR_OK && !peer.connected) {
        err = ERR_CLOSED;
    } else if (err == ERR_OK && peer.level < level) {
        err = ERR_UNSUPPORTED;
    } else if (err == ERR_OK && !peers_send(node->peers, msg->to, PEERS_LOG, msg->frame_kind,
                                            bytes_of(msg->bytes, msg->body_len))) {
        err = ERR_FULL;
    }
    if (err != ERR_OK) {
        post_response_to_requester_thread(node, msg->to, msg->tag, err, (struct bytes){NULL, 0});
    }
}

void node_ask_refuse(struct node *node, raft_node_id from, struct bytes question)
{
    uint8_t busy[ANSWER_HEAD];
    if (question.len >= TAG_BYTES && from != node->cfg.id) {
        encode_empty_response(question, ANSWER_BUSY, busy);
        (void)peers_send(node->peers, from, PEERS_LOG, PEERS_FRAME_ANSWER,
                         bytes_of(busy, sizeof(busy)));
    }
}

enum err node_transfer_receive(struct node *node, raft_node_id from, struct bytes frame)
{
    uint8_t response[ANSWER_HEAD];
    if (frame.len < TAG_BYTES + sizeof(uint32_t) || get_u32(frame.data + TAG_BYTES) > NODE_ID_MAX) {
        return ERR_BAD_INPUT;
    }
    enum err err = engine_transfer(node->engine, loop_now(node->core.loop), META_GROUP,
                                   get_u32(frame.data + TAG_BYTES));
    encode_empty_response(frame, (uint16_t)err, response);
    /* If the response is lost, the requester waits until its deadline. */
    (void)peers_send(node->peers, from, PEERS_LOG, PEERS_FRAME_ANSWER,
                     bytes_of(response, sizeof(response)));
    return ERR_OK;
}

enum err node_ask_answered(struct node *node, raft_node_id from, struct bytes frame)
{
    if (frame.len < ANSWER_HEAD) {
        return ERR_BAD_INPUT;
    }
    uint64_t tag = get_u64(frame.data);
    uint64_t edge = tag >> TAG_EDGE_SHIFT;
    if (edge == 0 || edge > EDGES_MAX) {
        return ERR_BAD_INPUT;
    }
    /* The response may be for an earlier process that had more edge threads. */
    if (edge <= node->edge_count) {
        post_response_to_requester_thread(node, from, tag, ERR_OK, bytes_from(frame, TAG_BYTES));
    }
    return ERR_OK;
}
