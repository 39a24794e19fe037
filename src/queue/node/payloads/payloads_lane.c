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
    SERVINGS_MAX = 16
};

/* ---- messages -------------------------------------------------------------------------------- */

enum err payloads_lane_ask(const struct payloads_run *run, raft_node_id to)
{
    struct buf body;
    buf_init(&body, lanes_row(LANES_PAYLOAD)->max);
    struct writer w = writer_of(&body);
    write_u8(&w, PAYLOADS_SAY_ASK);
    write_u64(&w, run->request.id);
    write_u32(&w, run->key.group);
    write_u64(&w, run->key.stream);
    write_u64(&w, run->key.born);
    for (uint32_t i = 0; i < run->count; i++) {
        if (run->items[i].err == ERR_CORRUPT) {
            write_u64(&w, run->items[i].seq);
        }
    }
    CHECK(w.err == ERR_OK);
    enum err err =
        lanes_send(node_lanes(run->at->edge), (struct lanes_at){to, LANES_CONTROLLER_THREAD},
                   LANES_PAYLOAD, buf_bytes(&body));
    buf_done(&body);
    return err;
}

bool payloads_lane_item(struct reader *answer, bool *ret_has, struct bytes *ret_message)
{
    *ret_has = read_u8(answer) != 0;
    *ret_message = *ret_has ? read_blob(answer, STREAM_STORED_MAX) : bytes_of(NULL, 0);
    return reader_ok(answer);
}

struct serving {
    struct list link;
    struct payloads_edge *at;
    struct lanes_at to;
    uint64_t ticket;
    struct payloads_read read;
    struct payloads_item items[];
};

static void serving_free(struct serving *serving)
{
    payloads_read_end(&serving->read);
    list_remove(&serving->link);
    serving->at->serving_count--;
    mem_free(serving);
}

static bool send_answer(const struct serving *serving, uint32_t count)
{
    struct buf body;
    buf_init(&body, lanes_row(LANES_PAYLOAD)->max);
    struct writer w = writer_of(&body);
    write_u8(&w, PAYLOADS_SAY_ANSWER);
    write_u64(&w, serving->ticket);
    for (uint32_t i = 0; i < count; i++) {
        write_u8(&w, serving->items[i].err == ERR_OK ? 1 : 0);
        if (serving->items[i].err == ERR_OK) {
            write_blob(&w, serving->items[i].message);
        }
    }
    bool sent = w.err == ERR_OK && lanes_send(node_lanes(serving->at->edge), serving->to,
                                              LANES_PAYLOAD, buf_bytes(&body)) == ERR_OK;
    buf_done(&body);
    return sent;
}

/* Sends the response to another replica when the local read has finished, or else an empty "try
 * later" response. If even that cannot be sent, the requester times out. */
static void on_served(struct payloads_read *read)
{
    struct serving *serving = CONTAINER_OF(read, struct serving, read);
    bool knows = read->run != NULL && !read->run->unheard;
    if (!knows || !send_answer(serving, read->got)) {
        (void)send_answer(serving, 0);
    }
    serving_free(serving);
}

static void on_ask(struct payloads_edge *at, struct lanes_at from, struct reader *r)
{
    uint64_t ticket = read_u64(r);
    struct payloads_read read = {.done = on_served, .group = read_u32(r)};
    read.stream = read_u64(r);
    read.born = read_u64(r);
    size_t count = reader_left(r) / sizeof(uint64_t);
    if (count == 0 || count > PAYLOADS_READ_MAX || read.group < GROUP_FIRST_ID) {
        return;
    }
    struct serving *serving = mem_alloc(sizeof(*serving) + count * sizeof(serving->items[0]));
    *serving = (struct serving){.at = at, .to = from, .ticket = ticket, .read = read};
    serving->read.items = serving->items;
    for (; serving->read.count < count; serving->read.count++) {
        serving->items[serving->read.count].seq = read_u64(r);
    }
    list_push_back(&at->servings, &serving->link);
    if (++at->serving_count > SERVINGS_MAX ||
        payloads_read_for(at, PAYLOADS_FOR_PEER, &serving->read)) {
        on_served(&serving->read);
    }
}

/* ---- the lane -------------------------------------------------------------------------------- */

static bool is_controller_thread(const struct payloads_edge *at)
{
    return at->edge == node_duties(at->payloads->node);
}

static void on_payload_message(struct lanes_handler *handler, struct lanes_at from,
                               struct bytes body)
{
    struct payloads_edge *at = CONTAINER_OF(handler, struct payloads_edge, lane);
    struct reader r = reader_of(body);
    uint8_t what = read_u8(&r);
    if (what == PAYLOADS_SAY_ASK) {
        on_ask(at, from, &r);
    } else if (what == PAYLOADS_SAY_ANSWER) {
        uint64_t ticket = read_u64(&r);
        payloads_read_answered(at, from.node, ticket, &r);
    } else if (is_controller_thread(at)) {
        payloads_whole_heard(at, from.node, what, &r);
    }
}

static void on_payload_lane_lost(struct lanes_handler *handler, raft_node_id node)
{
    struct payloads_edge *at = CONTAINER_OF(handler, struct payloads_edge, lane);
    payloads_read_lost(at, node);
    if (is_controller_thread(at)) {
        payloads_whole_forget(at->payloads, node);
    }
}

static void on_payload_lane_found(struct lanes_handler *handler, raft_node_id node)
{
    (void)node;
    struct payloads_edge *at = CONTAINER_OF(handler, struct payloads_edge, lane);
    if (is_controller_thread(at)) {
        payloads_doubts_hurry(at->payloads);
    }
}

void payloads_lane_start(struct payloads_edge *at)
{
    at->lane = (struct lanes_handler){.message = on_payload_message,
                                      .lost = on_payload_lane_lost,
                                      .found = on_payload_lane_found};
    lanes_handle(node_lanes(at->edge), LANES_PAYLOAD, &at->lane);
}

void payloads_lane_stop(struct payloads_edge *at)
{
    lanes_handle(node_lanes(at->edge), LANES_PAYLOAD, NULL);
    LIST_FOREACH_SAFE (link, after, &at->servings) {
        serving_free(CONTAINER_OF(link, struct serving, link));
    }
}
