/* Implements the protocol with which replicas request payloads from each other on the LANES_PAYLOAD
 * lane. The controller thread serves the requests. Numbers are little-endian:
 *
 *   1 request   ticket u64 | group u32 | stream u64 | born u64 | sequence u64 ...
 *   2 response  ticket u64 | {0 if not stored here, or 1 | message blob} ...
 *   3 to 5      see payloads_completeness.c
 *
 * A response covers as many of the first requested messages as fit. A response without items means
 * that the replica cannot tell at the moment. Malformed requests get no response. */
#include "payloads/payloads_priv.h"

enum {
    PEER_READS_MAX = 16
};

/* ---- messages -------------------------------------------------------------------------------- */

enum err payloads_request_from_peer(const struct payloads_read_state *state, raft_node_id to)
{
    struct buf body;
    buf_init(&body, lanes_limits_of_message_kind(LANES_PAYLOAD)->max);
    struct writer w = writer_of(&body);
    write_u8(&w, PAYLOADS_MSG_READ);
    write_u64(&w, state->request.id);
    write_u32(&w, state->key.group);
    write_u64(&w, state->key.stream);
    write_u64(&w, state->key.born);
    for (uint32_t i = 0; i < state->count; i++) {
        if (state->items[i].err == ERR_CORRUPT) {
            write_u64(&w, state->items[i].seq);
        }
    }
    CHECK(w.err == ERR_OK);
    enum err err = lanes_send(node_lanes(state->at->edge),
                              (struct lanes_node_thread_address){to, LANES_CONTROLLER_THREAD},
                              LANES_PAYLOAD, buf_bytes(&body));
    buf_done(&body);
    return err;
}

bool payloads_decode_next_peer_payload(struct reader *response, bool *ret_has,
                                       struct bytes *ret_message)
{
    *ret_has = read_u8(response) != 0;
    *ret_message = *ret_has ? read_blob(response, STREAM_STORED_MAX) : bytes_of(NULL, 0);
    return reader_ok(response);
}

struct peer_read_request {
    struct list link;
    struct payloads_thread_state *at;
    struct lanes_node_thread_address to;
    uint64_t ticket;
    struct payloads_read read;
    struct payloads_read_item items[];
};

static void peer_read_free(struct peer_read_request *request)
{
    payloads_read_end(&request->read);
    list_remove(&request->link);
    request->at->peer_read_count--;
    mem_free(request);
}

static bool send_read_response(const struct peer_read_request *request, uint32_t count)
{
    struct buf body;
    buf_init(&body, lanes_limits_of_message_kind(LANES_PAYLOAD)->max);
    struct writer w = writer_of(&body);
    write_u8(&w, PAYLOADS_MSG_READ_REPLY);
    write_u64(&w, request->ticket);
    for (uint32_t i = 0; i < count; i++) {
        write_u8(&w, request->items[i].err == ERR_OK ? 1 : 0);
        if (request->items[i].err == ERR_OK) {
            write_blob(&w, request->items[i].message);
        }
    }
    bool sent = w.err == ERR_OK && lanes_send(node_lanes(request->at->edge), request->to,
                                              LANES_PAYLOAD, buf_bytes(&body)) == ERR_OK;
    buf_done(&body);
    return sent;
}

/* Sends the response to another replica when the local read has finished, or else an empty "try
 * later" response. If even that cannot be sent, the requester times out. */
static void on_peer_read_done(struct payloads_read *read)
{
    struct peer_read_request *request = CONTAINER_OF(read, struct peer_read_request, read);
    bool knows = read->run != NULL && !read->run->missed_response;
    if (!knows || !send_read_response(request, read->got)) {
        (void)send_read_response(request, 0);
    }
    peer_read_free(request);
}

static void on_peer_read_request(struct payloads_thread_state *at,
                                 struct lanes_node_thread_address from, struct reader *r)
{
    uint64_t ticket = read_u64(r);
    struct payloads_read read = {.done = on_peer_read_done, .group = read_u32(r)};
    read.stream = read_u64(r);
    read.born = read_u64(r);
    size_t count = reader_left(r) / sizeof(uint64_t);
    if (count == 0 || count > PAYLOADS_READ_MAX || read.group < GROUP_FIRST_ID) {
        return;
    }
    struct peer_read_request *request =
        mem_alloc(sizeof(*request) + count * sizeof(request->items[0]));
    *request = (struct peer_read_request){.at = at, .to = from, .ticket = ticket, .read = read};
    request->read.items = request->items;
    for (; request->read.count < count; request->read.count++) {
        request->items[request->read.count].seq = read_u64(r);
    }
    list_push_back(&at->peer_reads, &request->link);
    if (++at->peer_read_count > PEER_READS_MAX ||
        payloads_read_start(at, PAYLOADS_FOR_PEER, &request->read)) {
        on_peer_read_done(&request->read);
    }
}

/* ---- the lane -------------------------------------------------------------------------------- */

static bool is_controller_thread(const struct payloads_thread_state *at)
{
    return at->edge == node_duties(at->payloads->node);
}

static void on_payload_message(struct lanes_handler *handler, struct lanes_node_thread_address from,
                               struct bytes body)
{
    struct payloads_thread_state *at = CONTAINER_OF(handler, struct payloads_thread_state, lane);
    struct reader r = reader_of(body);
    uint8_t what = read_u8(&r);
    if (what == PAYLOADS_MSG_READ) {
        on_peer_read_request(at, from, &r);
    } else if (what == PAYLOADS_MSG_READ_REPLY) {
        uint64_t ticket = read_u64(&r);
        payloads_on_peer_response(at, from.node, ticket, &r);
    } else if (is_controller_thread(at)) {
        payloads_on_replica_check_msg(at, from.node, what, &r);
    }
}

static void on_payload_lane_lost(struct lanes_handler *handler, raft_node_id node)
{
    struct payloads_thread_state *at = CONTAINER_OF(handler, struct payloads_thread_state, lane);
    payloads_on_peer_lost(at, node);
    if (is_controller_thread(at)) {
        payloads_reset_peer_replica_checks(at->payloads, node);
    }
}

static void on_payload_lane_connected(struct lanes_handler *handler, raft_node_id node)
{
    (void)node;
    struct payloads_thread_state *at = CONTAINER_OF(handler, struct payloads_thread_state, lane);
    if (is_controller_thread(at)) {
        payloads_retry_repairs_now(at->payloads);
    }
}

void payloads_lane_start(struct payloads_thread_state *at)
{
    at->lane = (struct lanes_handler){.message = on_payload_message,
                                      .lost = on_payload_lane_lost,
                                      .connected = on_payload_lane_connected};
    lanes_set_handler(node_lanes(at->edge), LANES_PAYLOAD, &at->lane);
}

void payloads_lane_stop(struct payloads_thread_state *at)
{
    lanes_set_handler(node_lanes(at->edge), LANES_PAYLOAD, NULL);
    LIST_FOREACH_SAFE (link, after, &at->peer_reads) {
        peer_read_free(CONTAINER_OF(link, struct peer_read_request, link));
    }
}
