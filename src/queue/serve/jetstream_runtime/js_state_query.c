/* Collects the states of many JetStream streams from their home edges, and waits for other edges to
 * catch up with the stream directory. */
#include "jetstream_runtime/js_state_query.h"

#include "consumer/consumer.h"
#include "jetstream_runtime/js_home.h"
#include "json_in/json_in.h"
#include "mem/mem.h"
#include "node/node_ext.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    /* most streams in all queries of an edge; each query counts as one extra */
    SURVEYED_MAX = 4 * STREAM_COUNT_MAX,
    STATE_BYTES = offsetof(struct js_state, is_known),
    /* Length of a query's reply subject: a space, so that no client can use the subject, then the
     * query's number (u64) and, for a consumer list, the stream's index (u32). */
    SURVEY_REPLY_BYTES = 13,
    SURVEY_LISTS_MAX = 16 * 1024 * 1024
};

#define SURVEY_TIME   CLK_S(2)
#define CATCH_UP_TIME CLK_S(1)
#define NO_PLACE      UINT32_MAX
/* Special index values in a reply subject, which say what kind of edge has caught up with the
 * directory. */
#define FIRST_EDGE (UINT32_MAX - 1)
#define OTHER_EDGE (UINT32_MAX - 2)

enum err js_state_read(const struct js_request *request, uint64_t id, struct stream *ret_stream,
                       struct js_state *ret_state)
{
    uint64_t consumers = 0;
    TRY(stream_get(request->txn, id, ret_stream));
    TRY(consumer_total_in_stream(request->txn, id, &consumers));
    *ret_state = (struct js_state){.id = id,
                                   .messages = ret_stream->messages,
                                   .bytes = ret_stream->bytes,
                                   .first = ret_stream->first,
                                   .last = ret_stream->last,
                                   .first_ns = js_home_date_ns(request->home, ret_stream->first_ns),
                                   .last_ns = js_home_date_ns(request->home, ret_stream->last_ns),
                                   .subjects = ret_stream->subjects,
                                   .consumers = consumers,
                                   .is_known = true};
    return ERR_OK;
}

void js_on_states(const struct js_request *request)
{
    struct reader r = reader_of(request->msg.data);
    struct buf answer;
    buf_init(&answer, JS_ANSWER_MAX);
    struct writer w = writer_of(&answer);
    while (reader_left(&r) > 0) {
        uint32_t place = read_u32(&r);
        struct stream stream;
        struct js_state state;
        if (js_state_read(request, read_u64(&r), &stream, &state) == ERR_OK) {
            write_u32(&w, place);
            write_raw(&w, bytes_of(&state, STATE_BYTES));
        }
    }
    js_answer_raw(request, bytes_of(NULL, 0), buf_bytes(&answer));
    buf_done(&answer);
}

/* ---- running a query ------------------------------------------------------------------------- */

static void unlist_survey(struct js_survey *survey)
{
    request_table_remove(&survey->edge->surveys, &survey->request);
    loop_timer_cancel(survey->edge->loop, &survey->timer);
    survey->edge->surveyed -= survey->count + 1;
}

static void end_survey(struct loop_timer *timer)
{
    struct js_survey *survey = CONTAINER_OF(timer, struct js_survey, timer);
    struct js_state *states = survey->states;
    struct buf lists = survey->lists;
    unlist_survey(survey);
    survey->done(survey);
    buf_done(&lists);
    mem_free(states);
}

static void count_survey_down(struct js_survey *survey)
{
    if (--survey->awaited == 0) {
        loop_timer_set(survey->edge->loop, &survey->timer, 0, end_survey);
    }
}

static struct bytes survey_reply(const struct js_survey *survey, uint32_t place,
                                 uint8_t dest[SURVEY_REPLY_BYTES])
{
    dest[0] = ' ';
    put_u64(dest + 1, survey->request.id);
    put_u32(dest + 9, place);
    return bytes_of(dest, SURVEY_REPLY_BYTES);
}

static void ask_home_of(struct js_survey *survey, const struct js_stream *stream, uint32_t place,
                        struct js_msg msg)
{
    uint8_t reply[SURVEY_REPLY_BYTES];
    struct js_request request;
    msg.reply = survey_reply(survey, place, reply);
    if (js_group_is_there(survey->edge, &stream->place->row) &&
        survey->edge->hooks->read_request(survey->edge, &msg, &request)) {
        survey->awaited++;
        js_home_pass(&request, stream);
    }
}

static void ask_edge(struct js_survey *survey, struct lanes_at at, uint32_t place)
{
    uint8_t reply[SURVEY_REPLY_BYTES];
    const struct js_msg msg = {.subject = BYTES_LITERAL(JS_CATCH_UP_SUBJECT),
                               .reply = survey_reply(survey, place, reply)};
    struct js_request request;
    bool is_route = survey->edge->hooks->read_request(survey->edge, &msg, &request);
    CHECK(is_route);
    survey->awaited += js_pass_to(&request, at);
}

static void hear_first_edge(struct js_survey *survey, struct bytes data)
{
    struct reader r = reader_of(data);
    raft_node_id node = read_u32(&r);
    uint8_t edges = read_u8(&r);
    if (!reader_ok(&r) || node == 0 || node > NODE_ID_MAX || edges > NODE_EDGES_MAX) {
        return; /* the response is an error */
    }
    for (uint32_t i = 1; i < edges; i++) {
        ask_edge(survey, (struct lanes_at){node, i}, OTHER_EDGE);
    }
}

static void hear_states(struct js_survey *survey, struct bytes data)
{
    struct reader r = reader_of(data);
    while (reader_left(&r) > 0) {
        uint32_t place = read_u32(&r);
        struct bytes numbers = read_raw(&r, STATE_BYTES);
        if (!reader_ok(&r) || place >= survey->count) {
            return;
        }
        struct js_state *state = &survey->states[place];
        memcpy(state, numbers.data, numbers.len);
        state->is_known = true;
        state->backlog = (struct js_backlog){.is_known = state->consumers == 0, .oldest_ms = -1};
        const struct js_stream *stream = js_stream_of(survey->edge, state->id);
        if (survey->with_consumers && state->consumers > 0 && stream != NULL) {
            char subject[STREAM_NAME_MAX + 32];
            (void)snprintf(subject, sizeof(subject), "$JS.API.CONSUMER.LIST.%.*s",
                           BYTES_PRINT(stream->name));
            ask_home_of(
                survey, stream, place,
                (struct js_msg){.subject = bytes_of_str(subject), .data = survey->consumers_wish});
        }
    }
}

static uint64_t count_in_info(const json_t *info, const char *key)
{
    return (uint64_t)json_integer_value(json_object_get(info, key));
}

static struct js_backlog backlog_of_list(const json_t *list)
{
    struct js_backlog sum = {
        .is_known = json_is_array(list), .consumers = json_array_size(list), .oldest_ms = -1};
    JSON_IN_FOREACH (info, list) {
        const json_t *age = json_object_get(info, "oldest_waiting_ms");
        sum.waiting += count_in_info(info, "num_pending");
        sum.unacknowledged += count_in_info(info, "num_ack_pending");
        sum.redelivered += count_in_info(info, "num_redelivered");
        if (age != NULL && json_integer_value(age) > sum.oldest_ms) {
            sum.oldest_ms = json_integer_value(age);
        }
    }
    return sum;
}

static void hear_consumers(struct js_survey *survey, struct js_state *state, struct bytes data)
{
    json_t *root = js_body_parse(data);
    const json_t *list = json_object_get(root, "consumers");
    size_t before = survey->lists.len;
    state->backlog = backlog_of_list(list);
    if (!survey->sums_only && json_array_size(list) > 0 &&
        json_in_write(list, &survey->lists) == ERR_OK) {
        state->list_at = (uint32_t)before;
        state->list_len = (uint32_t)(survey->lists.len - before);
    }
    json_decref(root);
}

bool js_survey_hear(struct js_edge *edge, struct bytes to, struct bytes data)
{
    if (to.len != SURVEY_REPLY_BYTES || to.data[0] != ' ') {
        return false;
    }
    uint32_t place = get_u32(to.data + 9);
    struct pending_request *request =
        request_table_find(&edge->surveys, REQUEST_PEER_ANY, get_u64(to.data + 1));
    if (request != NULL) {
        struct js_survey *survey = CONTAINER_OF(request, struct js_survey, request);
        if (place < survey->count) {
            hear_consumers(survey, &survey->states[place], data);
        } else if (place == FIRST_EDGE) {
            hear_first_edge(survey, data);
        } else if (place == NO_PLACE) {
            hear_states(survey, data);
        }
        count_survey_down(survey);
    }
    return true;
}

struct surveyed_stream {
    const struct js_stream *stream;
    uint32_t place;
};

static int by_group_of_stream(const void *a, const void *b)
{
    raft_group_id left = ((const struct surveyed_stream *)a)->stream->group;
    raft_group_id right = ((const struct surveyed_stream *)b)->stream->group;
    return (left > right) - (left < right);
}

static void ask_homes(struct js_survey *survey)
{
    struct surveyed_stream *all = mem_alloc_array(survey->count, sizeof(*all));
    size_t count = 0;
    for (uint32_t i = 0; i < survey->count; i++) {
        all[count] = (struct surveyed_stream){js_stream_of(survey->edge, survey->states[i].id), i};
        count += all[count].stream != NULL;
    }
    qsort(all, count, sizeof(*all), by_group_of_stream);
    struct buf question;
    buf_init(&question, SIZE_MAX);
    struct writer w = writer_of(&question);
    for (size_t i = 0; i < count; i++) {
        write_u32(&w, all[i].place);
        write_u64(&w, all[i].stream->id);
        if (i + 1 == count || all[i + 1].stream->group != all[i].stream->group) {
            const struct js_msg msg = {.subject = BYTES_LITERAL(JS_STATES_SUBJECT),
                                       .data = buf_bytes(&question)};
            ask_home_of(survey, all[i].stream, NO_PLACE, msg);
            buf_clear(&question);
        }
    }
    buf_done(&question);
    mem_free(all);
}

static void ask_edges(struct js_survey *survey)
{
    struct js_edge *edge = survey->edge;
    for (uint32_t i = 0; i < node_edge_count(edge->node); i++) {
        ask_edge(survey, (struct lanes_at){edge->self.node, i}, OTHER_EDGE);
    }
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        if (node != edge->self.node && node_peer_silence_ms(edge->node, node) < NODE_SILENT_MS) {
            ask_edge(survey, (struct lanes_at){node, 0}, FIRST_EDGE);
        }
    }
}

static bool begin_survey(struct js_survey *survey, clk_ns time,
                         void (*ask)(struct js_survey *survey))
{
    struct js_edge *edge = survey->edge;
    if (edge->closing || edge->surveyed + survey->count >= SURVEYED_MAX) {
        mem_free(survey->states);
        return false;
    }
    edge->surveyed += survey->count + 1;
    survey->awaited = 1;
    buf_init(&survey->lists, SURVEY_LISTS_MAX);
    /* A request follows its stream's home edge, so any node may respond. */
    (void)request_table_add(&edge->surveys, &survey->request, REQUEST_PEER_ANY);
    loop_timer_after(edge->loop, &survey->timer, time, end_survey);
    ask(survey);
    count_survey_down(survey);
    return true;
}

bool js_survey_start(struct js_survey *survey)
{
    return begin_survey(survey, SURVEY_TIME, ask_homes);
}

struct catching_up {
    struct js_survey survey;
    struct js_held *held;
};

static void on_edges_caught_up(struct js_survey *survey)
{
    struct catching_up *wait = CONTAINER_OF(survey, struct catching_up, survey);
    wait->held->request->until = loop_now(survey->edge->loop) + JS_PATIENCE;
    wait->held->next(wait->held->request);
    js_held_free(wait->held);
    mem_free(wait);
}

void js_survey_catch_up(const struct js_request *request, js_next_fn *next)
{
    struct js_held *held = js_held_new(request);
    if (held == NULL) {
        return;
    }
    struct catching_up *wait = mem_alloc(sizeof(*wait));
    held->next = next;
    wait->held = held;
    wait->survey.edge = request->edge;
    wait->survey.done = on_edges_caught_up;
    if (!begin_survey(&wait->survey, CATCH_UP_TIME, ask_edges)) {
        on_edges_caught_up(&wait->survey);
    }
}

static void answer_caught_up(const struct js_request *request)
{
    uint8_t node[sizeof(uint32_t) + 1];
    put_u32(node, request->edge->self.node);
    node[sizeof(uint32_t)] = (uint8_t)node_edge_count(request->edge->node);
    js_answer_raw(request, bytes_of(NULL, 0), bytes_of(node, sizeof(node)));
}

void js_on_catch_up(const struct js_request *request)
{
    js_hold_directory(request, answer_caught_up);
}

void js_survey_all(struct js_survey *survey)
{
    const struct map *streams = &survey->edge->directory.by_id;
    survey->states = mem_alloc_array(streams->count, sizeof(*survey->states));
    survey->count = 0;
    MAP_FOREACH (node, streams) {
        const struct js_stream *stream = CONTAINER_OF(node, struct js_stream, by_id);
        if (!stream->deleting) {
            survey->states[survey->count++].id = stream->id;
        }
    }
}

void js_survey_cancel(struct js_survey *survey)
{
    unlist_survey(survey);
    buf_done(&survey->lists);
    mem_free(survey->states);
}

void js_surveys_close(struct js_edge *edge)
{
    LIST_DRAIN (struct js_survey, survey, &edge->surveys.entries, request.link) {
        end_survey(&survey->timer);
    }
    request_table_clear(&edge->surveys);
}

struct js_totals js_survey_totals(const struct js_survey *survey)
{
    struct js_totals totals = {.memory = 0};
    for (size_t i = 0; i < survey->count; i++) {
        const struct js_state *state = &survey->states[i];
        const struct js_stream *stream = js_stream_of(survey->edge, state->id);
        *(stream != NULL && stream->config.in_memory ? &totals.memory : &totals.storage) +=
            state->bytes;
        totals.messages += state->messages;
        totals.consumers += state->consumers;
    }
    return totals;
}
