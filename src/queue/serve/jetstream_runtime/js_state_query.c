/* Collects the states of many JetStream streams from their home edges, and waits for other edges to
 * catch up with the stream directory. */
#include "jetstream_runtime/js_state_query.h"

#include "consumer/consumer.h"
#include "jetstream_runtime/js_home.h"
#include "json_in/json_member.h"
#include "mem/mem.h"
#include "node/node_ext.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    /* most streams in all queries of an edge; each query counts as one extra */
    QUERIED_STREAMS_MAX = 4 * STREAM_COUNT_MAX,
    STATE_BYTES = offsetof(struct js_stream_stats, is_known),
    /* Length of a query's reply subject: a space, so that no client can use the subject, then the
     * query's number (u64) and, for a request about one stream, the stream's index (u32). */
    QUERY_REPLY_BYTES = 13,
    QUERY_LISTS_MAX = 16 * 1024 * 1024
};

#define STATE_QUERY_TIMEOUT CLK_S(2)
#define CATCH_UP_TIME       CLK_S(1)
#define NO_INDEX            UINT32_MAX
/* Special index values in a reply subject, which say what kind of edge has caught up with the
 * directory. */
#define FIRST_EDGE (UINT32_MAX - 1)
#define OTHER_EDGE (UINT32_MAX - 2)
/* Added to a stream's index in the reply subject of a request for the stream's info. */
#define INFO_INDEX (UINT32_C(1) << 30)

enum err js_stream_state_read(const struct js_request *request, uint64_t id,
                              struct stream *ret_stream, struct js_stream_stats *ret_state)
{
    uint64_t consumers = 0;
    TRY(stream_get(request->txn, id, ret_stream));
    TRY(consumer_count_in_stream(request->txn, id, &consumers));
    *ret_state = (struct js_stream_stats){
        .id = id,
        .messages = ret_stream->messages,
        .bytes = ret_stream->bytes,
        .first = ret_stream->first,
        .last = ret_stream->last,
        .first_ns = js_group_time_to_wall_ns(request->home, ret_stream->first_ns),
        .last_ns = js_group_time_to_wall_ns(request->home, ret_stream->last_ns),
        .subjects = ret_stream->subjects,
        .consumers = consumers,
        .is_known = true};
    return ERR_OK;
}

void js_handle_stream_states_request(const struct js_request *request)
{
    struct reader r = reader_of(request->msg.data);
    struct buf response;
    buf_init(&response, JS_RESPONSE_MAX);
    struct writer w = writer_of(&response);
    while (reader_left(&r) > 0) {
        uint32_t index = read_u32(&r);
        struct stream stream;
        struct js_stream_stats state;
        if (js_stream_state_read(request, read_u64(&r), &stream, &state) == ERR_OK) {
            write_u32(&w, index);
            write_raw(&w, bytes_of(&state, STATE_BYTES));
        }
    }
    js_respond_raw(request, bytes_of(NULL, 0), buf_bytes(&response));
    buf_done(&response);
}

/* ---- running a query ------------------------------------------------------------------------- */

static void unregister_state_query(struct js_stream_states_query *query)
{
    request_table_remove(&query->edge->state_queries, &query->request);
    loop_timer_cancel(query->edge->loop, &query->timer);
    query->edge->queried_streams -= query->count + 1;
}

static void finish_state_query(struct loop_timer *timer)
{
    struct js_stream_states_query *query =
        CONTAINER_OF(timer, struct js_stream_states_query, timer);
    struct js_stream_stats *states = query->states;
    struct buf lists = query->lists;
    unregister_state_query(query);
    query->done(query);
    buf_done(&lists);
    mem_free(states);
}

static void count_query_response(struct js_stream_states_query *query)
{
    if (--query->awaited == 0) {
        loop_timer_set(query->edge->loop, &query->timer, 0, finish_state_query);
    }
}

static struct bytes build_query_reply_subject(const struct js_stream_states_query *query,
                                              uint32_t index, uint8_t dest[QUERY_REPLY_BYTES])
{
    dest[0] = ' ';
    put_u64(dest + 1, query->request.id);
    put_u32(dest + 9, index);
    return bytes_of(dest, QUERY_REPLY_BYTES);
}

static void send_query_to_group_owner(struct js_stream_states_query *query,
                                      const struct js_cached_stream *stream, uint32_t index,
                                      struct js_msg msg)
{
    uint8_t reply[QUERY_REPLY_BYTES];
    struct js_request request;
    msg.reply = build_query_reply_subject(query, index, reply);
    if (js_group_has_reachable_quorum(query->edge, &stream->group_state->row) &&
        query->edge->hooks->read_request(query->edge, &msg, &request)) {
        query->awaited++;
        js_forward_to_group_owner(&request, stream);
    }
}

static void request_edge_directory_sync(struct js_stream_states_query *query,
                                        struct lanes_node_thread_address at, uint32_t index)
{
    uint8_t reply[QUERY_REPLY_BYTES];
    const struct js_msg msg = {.subject = BYTES_LITERAL(JS_CATCH_UP_SUBJECT),
                               .reply = build_query_reply_subject(query, index, reply)};
    struct js_request request;
    bool is_route = query->edge->hooks->read_request(query->edge, &msg, &request);
    CHECK(is_route);
    query->awaited += js_forward_to_edge(&request, at);
}

static void request_sync_of_other_threads(struct js_stream_states_query *query, struct bytes data)
{
    struct reader r = reader_of(data);
    raft_node_id node = read_u32(&r);
    uint8_t edges = read_u8(&r);
    if (!reader_ok(&r) || node == 0 || node > NODE_ID_MAX || edges > NODE_EDGES_MAX) {
        return; /* the response is an error */
    }
    for (uint32_t i = 1; i < edges; i++) {
        request_edge_directory_sync(query, (struct lanes_node_thread_address){node, i}, OTHER_EDGE);
    }
}

static void request_about_stream(struct js_stream_states_query *query,
                                 const struct js_cached_stream *stream, uint32_t index,
                                 const char *verb, struct bytes body)
{
    char subject[STREAM_NAME_MAX + 32];
    (void)snprintf(subject, sizeof(subject), "$JS.API.%s.%.*s", verb, BYTES_PRINT(stream->name));
    send_query_to_group_owner(query, stream, index,
                              (struct js_msg){.subject = bytes_of_str(subject), .data = body});
}

static void on_states_response(struct js_stream_states_query *query, struct bytes data)
{
    struct reader r = reader_of(data);
    while (reader_left(&r) > 0) {
        uint32_t index = read_u32(&r);
        struct bytes numbers = read_raw(&r, STATE_BYTES);
        if (!reader_ok(&r) || index >= query->count) {
            return;
        }
        struct js_stream_stats *state = &query->states[index];
        memcpy(state, numbers.data, numbers.len);
        state->is_known = true;
        state->backlog = (struct js_backlog){.is_known = state->consumers == 0, .oldest_ms = -1};
        const struct js_cached_stream *stream = js_stream_by_id(query->edge, state->id);
        if (query->with_consumers && state->consumers > 0 && stream != NULL) {
            request_about_stream(query, stream, index, "CONSUMER.LIST", query->consumer_list_body);
        }
        if (query->with_origins && stream != NULL && stream->config.origins.len > 0) {
            state->is_known = false;
            request_about_stream(query, stream, INFO_INDEX + index, "STREAM.INFO",
                                 bytes_of(NULL, 0));
        }
    }
}

static void on_stream_info_response(struct js_stream_states_query *query,
                                    struct js_stream_stats *state, struct bytes data)
{
    json_t *root = js_body_parse(data);
    const json_t *mirror = json_object_get(root, "mirror");
    const json_t *origins = mirror != NULL ? mirror : json_object_get(root, "sources");
    const size_t before = query->lists.len;
    state->is_known = json_object_get(root, "state") != NULL &&
                      (origins == NULL || json_in_write(origins, &query->lists) == ERR_OK);
    state->is_mirror = mirror != NULL;
    state->origins_at = (uint32_t)before;
    state->origins_len = (uint32_t)(query->lists.len - before);
    json_decref(root);
}

static struct js_backlog sum_consumer_backlog(const json_t *list)
{
    struct js_backlog sum = {
        .is_known = json_is_array(list), .consumers = json_array_size(list), .oldest_ms = -1};
    JSON_IN_FOREACH (info, list) {
        const json_t *age = json_object_get(info, "oldest_waiting_ms");
        sum.waiting += json_member_u64(info, "num_pending");
        sum.unacknowledged += json_member_u64(info, "num_ack_pending");
        sum.redelivered += json_member_u64(info, "num_redelivered");
        if (age != NULL && json_integer_value(age) > sum.oldest_ms) {
            sum.oldest_ms = json_integer_value(age);
        }
    }
    return sum;
}

static void on_consumer_list_response(struct js_stream_states_query *query,
                                      struct js_stream_stats *state, struct bytes data)
{
    json_t *root = js_body_parse(data);
    const json_t *list = json_object_get(root, "consumers");
    size_t before = query->lists.len;
    state->backlog = sum_consumer_backlog(list);
    if (!query->sums_only && json_array_size(list) > 0 &&
        json_in_write(list, &query->lists) == ERR_OK) {
        state->list_at = (uint32_t)before;
        state->list_len = (uint32_t)(query->lists.len - before);
    }
    json_decref(root);
}

bool js_state_query_on_response(struct js_thread_state *edge, struct bytes to, struct bytes data)
{
    if (to.len != QUERY_REPLY_BYTES || to.data[0] != ' ') {
        return false;
    }
    uint32_t index = get_u32(to.data + 9);
    struct pending_request *request =
        request_table_find(&edge->state_queries, REQUEST_PEER_ANY, get_u64(to.data + 1));
    if (request != NULL) {
        struct js_stream_states_query *query =
            CONTAINER_OF(request, struct js_stream_states_query, request);
        if (index < query->count) {
            on_consumer_list_response(query, &query->states[index], data);
        } else if (index >= INFO_INDEX && index - INFO_INDEX < query->count) {
            on_stream_info_response(query, &query->states[index - INFO_INDEX], data);
        } else if (index == FIRST_EDGE) {
            request_sync_of_other_threads(query, data);
        } else if (index == NO_INDEX) {
            on_states_response(query, data);
        }
        count_query_response(query);
    }
    return true;
}

struct queried_stream {
    const struct js_cached_stream *stream;
    uint32_t index;
};

static int compare_streams_by_group(const void *a, const void *b)
{
    raft_group_id left = ((const struct queried_stream *)a)->stream->group;
    raft_group_id right = ((const struct queried_stream *)b)->stream->group;
    return (left > right) - (left < right);
}

static void request_stream_states(struct js_stream_states_query *query)
{
    struct queried_stream *all = mem_alloc_array(query->count, sizeof(*all));
    size_t count = 0;
    for (uint32_t i = 0; i < query->count; i++) {
        all[count] = (struct queried_stream){js_stream_by_id(query->edge, query->states[i].id), i};
        count += all[count].stream != NULL;
    }
    qsort(all, count, sizeof(*all), compare_streams_by_group);
    struct buf body;
    buf_init(&body, SIZE_MAX);
    struct writer w = writer_of(&body);
    for (size_t i = 0; i < count; i++) {
        write_u32(&w, all[i].index);
        write_u64(&w, all[i].stream->id);
        if (i + 1 == count || all[i + 1].stream->group != all[i].stream->group) {
            const struct js_msg msg = {.subject = BYTES_LITERAL(JS_STATES_SUBJECT),
                                       .data = buf_bytes(&body)};
            send_query_to_group_owner(query, all[i].stream, NO_INDEX, msg);
            buf_clear(&body);
        }
    }
    buf_done(&body);
    mem_free(all);
}

static void request_directory_sync_everywhere(struct js_stream_states_query *query)
{
    struct js_thread_state *edge = query->edge;
    for (uint32_t i = 0; i < node_edge_count(edge->node); i++) {
        request_edge_directory_sync(query, (struct lanes_node_thread_address){edge->self.node, i},
                                    OTHER_EDGE);
    }
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        if (node != edge->self.node && node_peer_silence_ms(edge->node, node) < NODE_SILENT_MS) {
            request_edge_directory_sync(query, (struct lanes_node_thread_address){node, 0},
                                        FIRST_EDGE);
        }
    }
}

static bool begin_state_query(struct js_stream_states_query *query, clk_ns time,
                              void (*send_requests)(struct js_stream_states_query *query))
{
    struct js_thread_state *edge = query->edge;
    if (edge->closing || edge->queried_streams + query->count >= QUERIED_STREAMS_MAX) {
        mem_free(query->states);
        return false;
    }
    edge->queried_streams += query->count + 1;
    query->awaited = 1;
    buf_init(&query->lists, QUERY_LISTS_MAX);
    /* A request follows its stream's home edge, so any node may respond. */
    (void)request_table_add(&edge->state_queries, &query->request, REQUEST_PEER_ANY);
    loop_timer_after(edge->loop, &query->timer, time, finish_state_query);
    send_requests(query);
    count_query_response(query);
    return true;
}

bool js_state_query_start(struct js_stream_states_query *query)
{
    return begin_state_query(query, STATE_QUERY_TIMEOUT, request_stream_states);
}

struct directory_sync_wait {
    struct js_stream_states_query query;
    struct js_suspended_request *suspended;
};

static void on_edges_synced(struct js_stream_states_query *query)
{
    struct directory_sync_wait *wait = CONTAINER_OF(query, struct directory_sync_wait, query);
    wait->suspended->request->until = loop_now(query->edge->loop) + JS_REQUEST_TIMEOUT;
    wait->suspended->next(wait->suspended->request);
    js_suspended_request_free(wait->suspended);
    mem_free(wait);
}

void js_await_directory_sync(const struct js_request *request, js_resume_fn *next)
{
    struct js_suspended_request *suspended = js_suspended_request_new(request);
    if (suspended == NULL) {
        return;
    }
    struct directory_sync_wait *wait = mem_alloc(sizeof(*wait));
    suspended->next = next;
    wait->suspended = suspended;
    wait->query.edge = request->edge;
    wait->query.done = on_edges_synced;
    if (!begin_state_query(&wait->query, CATCH_UP_TIME, request_directory_sync_everywhere)) {
        on_edges_synced(&wait->query);
    }
}

static void respond_directory_synced(const struct js_request *request)
{
    uint8_t node[sizeof(uint32_t) + 1];
    put_u32(node, request->edge->self.node);
    node[sizeof(uint32_t)] = (uint8_t)node_edge_count(request->edge->node);
    js_respond_raw(request, bytes_of(NULL, 0), bytes_of(node, sizeof(node)));
}

void js_handle_directory_sync_request(const struct js_request *request)
{
    js_await_directory_read(request, respond_directory_synced);
}

void js_state_query_select_all_streams(struct js_stream_states_query *query)
{
    const struct map *streams = &query->edge->directory.by_id;
    query->states = mem_alloc_array(streams->count, sizeof(*query->states));
    query->count = 0;
    MAP_FOREACH (node, streams) {
        const struct js_cached_stream *stream = CONTAINER_OF(node, struct js_cached_stream, by_id);
        if (!stream->deleting) {
            query->states[query->count++].id = stream->id;
        }
    }
}

void js_state_query_cancel(struct js_stream_states_query *query)
{
    unregister_state_query(query);
    buf_done(&query->lists);
    mem_free(query->states);
}

void js_state_queries_close(struct js_thread_state *edge)
{
    LIST_DRAIN (struct js_stream_states_query, query, &edge->state_queries.entries, request.link) {
        finish_state_query(&query->timer);
    }
    request_table_clear(&edge->state_queries);
}

struct js_stream_totals js_state_query_totals(const struct js_stream_states_query *query)
{
    struct js_stream_totals totals = {.memory = 0};
    for (size_t i = 0; i < query->count; i++) {
        const struct js_stream_stats *state = &query->states[i];
        const struct js_cached_stream *stream = js_stream_by_id(query->edge, state->id);
        *(stream != NULL && stream->config.in_memory ? &totals.memory : &totals.storage) +=
            state->bytes;
        totals.messages += state->messages;
        totals.consumers += state->consumers;
    }
    return totals;
}
