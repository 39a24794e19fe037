/* Payloads: what replicas ask each other, on LANES_PAYLOAD; the duties answer. Little-endian:
 *
 *   1 ask      ticket u64 | group u32 | stream u64 | born u64 | sequence u64 ...
 *   2 answer   ticket u64 | {0: it is not here, or 1 | message blob} ...
 *              for the first of the sequences, as many as fit; for none: it cannot say now
 *   3 whole?   group u32 | index u64
 *   4 whole    group u32 | index u64; no is not said
 *
 * What is malformed is not answered. */
#include "payloads/payloads_priv.h"

enum {
    SAY_ASK = 1,
    SAY_ANSWER = 2,
    SAY_IS_WHOLE = 3,
    SAY_WHOLE = 4,
    SERVINGS_MAX = 16,
    WHOLE_BYTES = 1 + 4 + 8
};

#define ANSWER_HOLDS CLK_S(10)

/* ---- messages -------------------------------------------------------------------------------- */

enum err payloads_lane_ask(const struct payloads_run *run, raft_node_id to)
{
    struct buf body;
    buf_init(&body, lanes_row(LANES_PAYLOAD)->max);
    struct writer w = writer_of(&body);
    write_u8(&w, SAY_ASK);
    write_u64(&w, run->ticket);
    write_u32(&w, run->key.group);
    write_u64(&w, run->key.stream);
    write_u64(&w, run->key.born);
    for (uint32_t i = 0; i < run->count; i++) {
        if (run->items[i].err == ERR_CORRUPT) {
            write_u64(&w, run->items[i].seq);
        }
    }
    CHECK(w.err == ERR_OK);
    enum err err = lanes_send(node_lanes(run->at->edge), (struct lanes_at){to, LANES_DUTIES},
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
    write_u8(&w, SAY_ANSWER);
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

/* When not even "not now" can be sent, the other one's time runs out. */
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

/* ---- who has all ----------------------------------------------------------------------------- */

static enum err get_applied_index(void *context, struct table_txn *txn)
{
    return table_applied(txn, context);
}

/* ERR_NOT_FOUND: at that index or later there is none. Rows that are being loaded have index 0. */
static enum err find_any_stream(void *context, struct table_txn *txn)
{
    const raft_index *index = context;
    raft_index applied = 0;
    enum err err = table_applied(txn, &applied);
    return err == ERR_OK && applied >= *index ? payloads_rows_any(txn) : ERR_INCOMPLETE;
}

/* In this order: the doubt about a snapshot is there before its rows are. */
static bool is_whole_here(struct payloads_edge *at, raft_group_id group, raft_index index)
{
    raft_index applied = 0;
    return node_peek(at->edge, group, get_applied_index, &applied) == ERR_OK && applied >= index &&
           payloads_is_whole(at->payloads, group, true);
}

/* What is lost is asked again. */
static bool say_whole(struct payloads_edge *at, struct lanes_at to, uint8_t what,
                      raft_group_id group, raft_index index)
{
    uint8_t body[WHOLE_BYTES] = {what};
    put_u32(body + 1, group);
    put_u64(body + 5, index);
    return lanes_send(node_lanes(at->edge), to, LANES_PAYLOAD, bytes_of(body, sizeof(body))) ==
           ERR_OK;
}

static void on_whole(struct payloads_edge *at, struct lanes_at from, uint8_t what, struct reader *r)
{
    struct payloads *payloads = at->payloads;
    raft_group_id group = read_u32(r);
    raft_index index = read_u64(r);
    if (!reader_ok(r) || group < GROUP_FIRST_ID || at->edge != node_duties(payloads->node)) {
        return;
    }
    if (what == SAY_WHOLE) {
        payloads->answers[payloads->next_answer++ % PAYLOADS_ANSWERS] =
            (struct payloads_answer){from.node, group, index, loop_now(node_edge_loop(at->edge))};
    } else if (is_whole_here(at, group, index)) {
        (void)say_whole(at, from, SAY_WHOLE, group, index);
    }
}

bool payloads_are_at(struct node_edge *duties, raft_node_id node, raft_group_id group,
                     raft_index index)
{
    struct payloads_edge *at = payloads_of(duties);
    if (node_peek(duties, group, find_any_stream, &index) == ERR_NOT_FOUND) {
        return true;
    }
    if (node == node_config(at->payloads->node)->id) {
        return is_whole_here(at, group, index);
    }
    for (size_t i = 0; i < PAYLOADS_ANSWERS; i++) {
        const struct payloads_answer *answer = &at->payloads->answers[i];
        if (answer->node == node && answer->group == group && answer->index >= index &&
            loop_now(node_edge_loop(duties)) - answer->at < ANSWER_HOLDS) {
            return true;
        }
    }
    (void)say_whole(at, (struct lanes_at){node, LANES_DUTIES}, SAY_IS_WHOLE, group, index);
    return false;
}

/* ---- the lane -------------------------------------------------------------------------------- */

static void on_payload_message(struct lanes_handler *handler, struct lanes_at from,
                               struct bytes body)
{
    struct payloads_edge *at = CONTAINER_OF(handler, struct payloads_edge, lane);
    struct reader r = reader_of(body);
    uint8_t what = read_u8(&r);
    if (what == SAY_ASK) {
        on_ask(at, from, &r);
    } else if (what == SAY_ANSWER) {
        uint64_t ticket = read_u64(&r);
        payloads_read_answered(at, from.node, ticket, &r);
    } else if (what == SAY_IS_WHOLE || what == SAY_WHOLE) {
        on_whole(at, from, what, &r);
    }
}

static void on_payload_lane_lost(struct lanes_handler *handler, raft_node_id node)
{
    payloads_read_lost(CONTAINER_OF(handler, struct payloads_edge, lane), node);
}

static void on_payload_lane_found(struct lanes_handler *handler, raft_node_id node)
{
    (void)node;
    struct payloads_edge *at = CONTAINER_OF(handler, struct payloads_edge, lane);
    if (at->edge == node_duties(at->payloads->node)) {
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
