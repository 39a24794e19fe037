/* Tracks a JetStream pull request on its client's edge thread (a "client pull"), so that it
 * survives a change of the consumer's home edge.
 *
 * Everything that a home edge sends for a pull passes through here, so this edge knows exactly how
 * much of the pull remains. When the home moves or fails, the remainder is sent to the next home
 * under a new ID, and the client notices only a pause. Messages that arrive for an old ID are
 * returned for redelivery. The status texts are part of the API, because clients compare them.
 *
 * While its reply subject has no subscriber, a pull is withdrawn from the home and "parked" here.
 * It is sent again if the client reconnects to any node and subscribes in time.
 *
 * Source: NATS ADR-13, and the responses of nats-server 2.9.10. */
#include "jetstream_delivery/deliver_priv.h"
#include "jetstream_runtime/js_suspend.h"
#include "mem/mem.h"
#include "natsmsg/natsmsg_header.h"

#include <inttypes.h>
#include <stdio.h>

#define RESEND_AFTER  CLK_MS(25)
#define HOME_IS_LATE  CLK_S(1)  /* grace period for the home edge to end an expired pull */
#define HOMELESS_MAX  CLK_S(5)  /* how long a no_wait pull waits for a home edge */
#define PARKED_MAX    CLK_S(30) /* how long a pull waits for its client to reconnect */
#define HEARTBEAT_MIN CLK_MS(1)

enum {
    TICKET_BYTES_MAX = 128 * 1024 * 1024, /* memory limit for all client pulls of one edge */
    /* Limit (bytes): The JSON body of a pull request. */
    PULL_BODY_MAX = 4096,
    /* Limit (bytes): The reply subject of a pull request. */
    PULL_REPLY_MAX = 1024,
    /* Limit (count): The tokens in the reply subject of a pull request. Each costs about 100 bytes
     * of memory while the request waits. */
    PULL_REPLY_TOKENS = 32
};

/* A pull request on its client's edge. It is unsent, sent or parked. */
struct ticket {
    struct pending_request request; /* in deliver->sent while the pull is at a home edge */
    struct list link;               /* otherwise in deliver->unsent or deliver->parked */
    struct deliver *deliver;
    bool is_sent;
    bool is_parked;
    struct lanes_at home;
    struct wish wish;
    clk_ns expires_at; /* CLK_NEVER if the pull does not expire */
    clk_ns homeless_at;
    struct loop_timer timer;
    struct broker_interest_watch watch;
    raft_group_id group;
    uint64_t stream;
    struct bytes consumer; /* `consumer` and `reply` are stored after this struct */
    struct bytes reply;
};

/* ---- status messages for the client ---------------------------------------------------------- */

static struct writer status_begin(struct deliver *deliver, unsigned code, const char *text)
{
    buf_recycle(&deliver->headers, DELIVER_SCRATCH_KEEP);
    struct writer w = writer_of(&deliver->headers);
    natsmsg_header_begin(&w, code, text);
    return w;
}

static void status_send(struct deliver *deliver, struct writer *w, struct bytes to)
{
    natsmsg_header_end(w);
    (void)broker_publish(deliver->edge->broker, NULL,
                         &(struct broker_msg){.subject = to, .headers = buf_bytes(w->to)});
}

struct writer heartbeat_begin(struct deliver *deliver, struct consumer_position told)
{
    struct writer w = status_begin(deliver, 100, "Idle Heartbeat");
    natsmsg_header_number(&w, BYTES_LITERAL("Nats-Last-Consumer"), told.consumer_seq);
    natsmsg_header_number(&w, BYTES_LITERAL("Nats-Last-Stream"), told.seq);
    return w;
}

static void status_of_end(struct deliver *deliver, struct bytes to, const struct wish *wish,
                          enum pull_end why, uint64_t limit)
{
    /* clang-format off */
    static const struct {
        const char *text;
        unsigned code;
        bool tells_rest;
    } ENDS[PULL_END_COUNT] = {
        [PULL_AWAY]         = {"",                                503, false},
        [PULL_NO_CONSUMER]  = {"",                                503, false},
        [PULL_DELETED]      = {"Consumer Deleted",                409, false},
        [PULL_IS_PUSH]      = {"Consumer is push based",          409, false},
        [PULL_NO_MESSAGES]  = {"No Messages",                     404, false},
        [PULL_TIMEOUT]      = {"Request Timeout",                 408, true},
        [PULL_OTHERS_FIRST] = {"Requests Pending",                408, false},
        [PULL_TOO_LARGE]    = {"Message Size Exceeds MaxBytes",   409, true},
        [PULL_MAX_WAITING]  = {"Exceeded MaxWaiting",             409, false},
        [PULL_MAX_BATCH]    = {"Exceeded MaxRequestBatch of ",    409, false},
        [PULL_MAX_EXPIRES]  = {"Exceeded MaxRequestExpires of ",  409, false},
        [PULL_MAX_BYTES]    = {"Exceeded MaxRequestMaxBytes of ", 409, false},
        [PULL_COMPLETED]    = {"Batch Completed",                 409, true}};

    /* clang-format on */
    char amount[TEXT_DURATION_MAX] = "";
    char text[2 * TEXT_DURATION_MAX];
    if (why == PULL_MAX_EXPIRES) {
        text_duration(limit / CLK_MS(1), amount);
    } else if (limit != 0) {
        (void)snprintf(amount, sizeof(amount), "%" PRIu64, limit);
    }
    (void)snprintf(text, sizeof(text), "%s%s", ENDS[why].text, amount);
    struct writer w = status_begin(deliver, ENDS[why].code, text);
    if (ENDS[why].tells_rest) {
        natsmsg_header_number(&w, BYTES_LITERAL("Nats-Pending-Messages"), wish->count);
        natsmsg_header_number(&w, BYTES_LITERAL("Nats-Pending-Bytes"), wish->bytes);
    }
    status_send(deliver, &w, to);
}

/* ---- sending a pull to its home edge --------------------------------------------------------- */

static void ticket_cancel_at(struct deliver *deliver, struct lanes_at home, uint64_t id)
{
    struct writer w = pull_frame_begin(deliver, PULL_CANCEL, id);
    enum err err = pull_frame_send(deliver, home, &w);
    (void)err; /* the cancellation is repeated if another frame arrives for this ID */
}

static size_t ticket_weight(const struct ticket *ticket)
{
    return sizeof(*ticket) + ticket->consumer.len + stream_list_weight(ticket->reply);
}

static void ticket_free(struct ticket *ticket)
{
    struct deliver *deliver = ticket->deliver;
    request_table_remove(&deliver->sent, &ticket->request);
    list_remove(&ticket->link);
    loop_timer_cancel(deliver->edge->loop, &ticket->timer);
    broker_watch_remove(deliver->edge->broker, &ticket->watch);
    deliver->ticket_bytes -= ticket_weight(ticket);
    js_weigh(deliver->edge, ticket_weight(ticket), 0);
    mem_free(ticket);
}

static void ticket_end(struct ticket *ticket, enum pull_end why, uint64_t limit)
{
    status_of_end(ticket->deliver, ticket->reply, &ticket->wish, why, limit);
    ticket_free(ticket);
}

static void ticket_on_time(struct loop_timer *timer)
{
    struct ticket *ticket = CONTAINER_OF(timer, struct ticket, timer);
    if (ticket->is_sent) {
        ticket_cancel_at(ticket->deliver, ticket->home, ticket->request.id);
    }
    ticket_end(ticket, PULL_TIMEOUT, 0);
}

/* Sends the pull to the consumer's home edge under a new ID. Returns false if no home edge can be
 * reached now. */
static bool ticket_send(struct ticket *ticket, clk_ns now)
{
    struct deliver *deliver = ticket->deliver;
    const struct wish *wish = &ticket->wish;
    if (!js_home_where(deliver->edge, ticket->group, &ticket->home)) {
        return false;
    }
    const uint64_t id = request_table_add(&deliver->sent, &ticket->request, ticket->home.node);
    struct writer w = pull_frame_begin(deliver, PULL_ASK, id);
    write_varint(&w, ticket->group);
    write_varint(&w, ticket->stream);
    write_blob(&w, ticket->consumer);
    write_varint(&w, wish->count);
    write_varint(&w, wish->bytes);
    write_varint(&w, ticket->expires_at == CLK_NEVER ? 0 : ticket->expires_at - now);
    write_varint(&w, wish->heartbeat_ns);
    write_u8(&w, wish->flags);
    if (pull_frame_send(deliver, ticket->home, &w) != ERR_OK) {
        request_table_remove(&deliver->sent, &ticket->request);
        return false;
    }
    ticket->is_sent = true;
    list_remove(&ticket->link);
    return true;
}

static void tickets_resend(struct loop_timer *timer);

static void tickets_resend_soon(struct deliver *deliver)
{
    struct loop *loop = deliver->edge->loop;
    if (!list_empty(&deliver->unsent) && !loop_timer_is_set(&deliver->resend)) {
        loop_timer_after(loop, &deliver->resend, RESEND_AFTER, tickets_resend);
    }
}

static void ticket_try(struct ticket *ticket)
{
    struct js_edge *edge = ticket->deliver->edge;
    clk_ns now = loop_now(edge->loop);
    bool is_hasty = (ticket->wish.flags & PULL_NO_WAIT) != 0 && ticket->expires_at == CLK_NEVER;
    if (now >= ticket->expires_at) {
        ticket_end(ticket, PULL_TIMEOUT, 0);
    } else if (js_stream_of(edge, ticket->stream) == NULL) {
        ticket_end(ticket, PULL_DELETED, 0);
    } else if (is_hasty && now >= ticket->homeless_at + HOMELESS_MAX) {
        ticket_end(ticket, PULL_AWAY, 0);
    } else {
        (void)ticket_send(ticket, now);
    }
}

static void tickets_resend(struct loop_timer *timer)
{
    struct deliver *deliver = CONTAINER_OF(timer, struct deliver, resend);
    LIST_FOREACH_SAFE (link, after, &deliver->unsent) {
        ticket_try(CONTAINER_OF(link, struct ticket, link));
    }
    tickets_resend_soon(deliver);
}

static void ticket_take_back(struct ticket *ticket)
{
    struct deliver *deliver = ticket->deliver;
    request_table_remove(&deliver->sent, &ticket->request);
    ticket->is_sent = false;
    if ((ticket->wish.flags & PULL_AGAIN) == 0) {
        ticket->wish.flags |= PULL_AGAIN;
        ticket->homeless_at = loop_now(deliver->edge->loop);
    }
    list_move_back(&deliver->unsent, &ticket->link);
    tickets_resend_soon(deliver);
}

static void ticket_on_home_lost(struct pending_request *request)
{
    ticket_take_back(CONTAINER_OF(request, struct ticket, request));
}

void tickets_lost(struct deliver *deliver, raft_node_id node)
{
    request_table_fail_peer(&deliver->sent, node, ticket_on_home_lost);
}

void deliver_homes_changed(struct js_edge *edge)
{
    struct deliver *deliver = edge->deliver;
    LIST_FOREACH_ENTRY_SAFE (struct ticket, ticket, &deliver->sent.entries, request.link) {
        struct lanes_at home;
        if (js_home_where(edge, ticket->group, &home) && home.node != ticket->home.node) {
            ticket_cancel_at(deliver, ticket->home, ticket->request.id);
            ticket_take_back(ticket);
        }
    }
}

void tickets_close(struct deliver *deliver)
{
    LIST_FOREACH_ENTRY_SAFE (struct ticket, ticket, &deliver->sent.entries, request.link) {
        ticket_free(ticket);
    }
    struct list *lists[] = {&deliver->unsent, &deliver->parked};
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        LIST_FOREACH_SAFE (link, after, lists[i]) {
            ticket_free(CONTAINER_OF(link, struct ticket, link));
        }
    }
    loop_timer_cancel(deliver->edge->loop, &deliver->resend);
    request_table_clear(&deliver->sent);
}

/* ---- clients that reconnect ------------------------------------------------------------------ */

static void ticket_set_expiry(struct ticket *ticket)
{
    struct loop *loop = ticket->deliver->edge->loop;
    if (ticket->expires_at != CLK_NEVER) {
        loop_timer_set(loop, &ticket->timer, clk_after(ticket->expires_at, HOME_IS_LATE),
                       ticket_on_time);
    } else {
        loop_timer_cancel(loop, &ticket->timer);
    }
}

static void ticket_on_abandoned(struct loop_timer *timer)
{
    ticket_free(CONTAINER_OF(timer, struct ticket, timer));
}

/* Parks a pull that the home edge has been told to cancel, or does not have. */
static void ticket_park(struct ticket *ticket)
{
    struct deliver *deliver = ticket->deliver;
    struct loop *loop = deliver->edge->loop;
    if (ticket->is_sent) {
        ticket_take_back(ticket);
    }
    ticket->is_parked = true;
    list_move_back(&deliver->parked, &ticket->link);
    loop_timer_set(loop, &ticket->timer, min_u64(ticket->expires_at, loop_now(loop) + PARKED_MAX),
                   ticket_on_abandoned);
}

static void ticket_on_interest(struct broker_interest_watch *watch)
{
    struct ticket *ticket = CONTAINER_OF(watch, struct ticket, watch);
    struct deliver *deliver = ticket->deliver;
    bool is_heard = broker_has_interest(deliver->edge->broker, ticket->reply, (struct bytes){0});
    if (is_heard && ticket->is_parked) {
        ticket->is_parked = false;
        list_move_back(&deliver->unsent, &ticket->link);
        ticket_set_expiry(ticket);
        ticket_try(ticket);
        tickets_resend_soon(deliver);
    } else if (!is_heard && !ticket->is_parked) {
        if (ticket->is_sent) {
            ticket_cancel_at(deliver, ticket->home, ticket->request.id);
        }
        ticket_park(ticket);
    }
}

/* Returns whether there is memory for another pull. Parked pulls give way to new ones. */
static bool tickets_make_room(struct deliver *deliver)
{
    LIST_FOREACH_SAFE (link, after, &deliver->parked) {
        if (deliver->ticket_bytes < TICKET_BYTES_MAX) {
            break;
        }
        ticket_free(CONTAINER_OF(link, struct ticket, link));
    }
    return deliver->ticket_bytes < TICKET_BYTES_MAX;
}

/* ---- frames from the home edge --------------------------------------------------------------- */

static void ticket_give_back(struct js_edge *edge, struct bytes ack_subject)
{
    struct ack ack;
    const struct js_stream *stream = ack_parse(&(struct js_msg){.subject = ack_subject}, &ack)
                                         ? js_stream_named(edge, ack.of.stream)
                                         : NULL;
    if (stream != NULL) {
        const struct address address = address_named(stream->group, stream->id, ack.of.consumer);
        address_tell(edge, &address,
                     (struct consumer_op){.kind = CONSUMER_OP_RETURN,
                                          .seq = ack.of.seq,
                                          .consumer_seq = ack.of.consumer_seq});
    }
}

/* Publishes a message from the home edge to the pull's reply subject. Returns false if no
 * subscriber accepted it; it is then returned for redelivery. */
static bool ticket_on_message(struct deliver *deliver, struct ticket *ticket, struct reader *r)
{
    struct js_msg msg;
    msg.subject = read_blob(r, BROKER_SUBJECT_MAX);
    msg.reply = read_blob(r, ACK_SUBJECT_MAX);
    msg.headers = read_blob(r, BROKER_PAYLOAD_MAX);
    msg.data = read_raw(r, reader_left(r));
    if (!reader_ok(r)) {
        return true;
    }
    if (ticket == NULL || !broker_publish(deliver->edge->broker, NULL,
                                          &(struct broker_msg){.subject = ticket->reply,
                                                               .shown = msg.subject,
                                                               .reply = msg.reply,
                                                               .headers = msg.headers,
                                                               .data = msg.data,
                                                               .is_pulled = true})) {
        ticket_give_back(deliver->edge, msg.reply);
        if (ticket != NULL) {
            ticket_park(ticket);
        }
        return false;
    }
    if (!wish_take(&ticket->wish, &msg)) {
        return true;
    }
    if (ticket->wish.bytes > 0) {
        ticket_end(ticket, PULL_COMPLETED, 0);
    } else {
        ticket_free(ticket);
    }
    return true;
}

void ticket_on_frame(struct deliver *deliver, struct lanes_at from, enum pull_frame kind,
                     uint64_t id, struct reader *r)
{
    struct pending_request *request = request_table_find(&deliver->sent, from.node, id);
    struct ticket *ticket = request == NULL ? NULL : CONTAINER_OF(request, struct ticket, request);
    if (kind == PULL_MESSAGE ? !ticket_on_message(deliver, ticket, r)
                             : kind == PULL_IDLE && ticket == NULL) {
        ticket_cancel_at(deliver, from, id);
    } else if (kind == PULL_IDLE) {
        struct consumer_position told = {.consumer_seq = read_varint(r)};
        told.seq = read_varint(r);
        struct writer w = heartbeat_begin(deliver, told);
        status_send(deliver, &w, ticket->reply);
    } else if (kind == PULL_END && ticket != NULL) {
        uint8_t why = read_u8(r);
        if (why == PULL_AWAY) {
            ticket_take_back(ticket);
        } else {
            ticket_end(ticket, why < PULL_END_COUNT ? why : PULL_TIMEOUT, read_varint(r));
        }
    }
}

/* ---- requests from the client ---------------------------------------------------------------- */

/* Reads an optional integer field. Returns false if the field is present but not an integer. */
static bool wish_number(const json_t *object, const char *key, json_int_t *ret_number)
{
    const json_t *value = json_object_get(object, key);
    *ret_number = json_integer_value(value);
    return value == NULL || json_is_null(value) || json_is_integer(value);
}

/* Parses the JSON options of a pull request. Returns NULL on success, or an error text. */
static const char *wish_of_json(const json_t *object, struct wish *wish)
{
    json_int_t batch = 0;
    json_int_t bytes = 0;
    json_int_t expires = 0;
    json_int_t heartbeat = 0;
    const json_t *no_wait = json_object_get(object, "no_wait");
    if (!wish_number(object, "batch", &batch) || !wish_number(object, "max_bytes", &bytes) ||
        !wish_number(object, "expires", &expires) ||
        !wish_number(object, "idle_heartbeat", &heartbeat)) {
        return "batch, max_bytes, expires and idle_heartbeat must be whole numbers";
    }
    if (no_wait != NULL && !json_is_null(no_wait) && !json_is_boolean(no_wait)) {
        return "no_wait must be true or false";
    }
    if (json_in_text(json_object_get(object, "group")).len > 0) {
        return "priority groups are not supported";
    }
    if (heartbeat > 0 && heartbeat > expires / 2) {
        return "heartbeat value too large";
    }
    if (heartbeat > 0 && heartbeat < (json_int_t)HEARTBEAT_MIN) {
        return "heartbeat value too small";
    }
    *wish = (struct wish){.count = batch > 0 ? (uint64_t)batch : 1,
                          .bytes = bytes > 0 ? (uint64_t)bytes : 0,
                          .expires_ns = expires < 0 ? 1 : (uint64_t)expires,
                          .heartbeat_ns = heartbeat > 0 ? (uint64_t)heartbeat : 0,
                          .flags = (uint8_t)((json_is_true(no_wait) ? PULL_NO_WAIT : 0) |
                                             (bytes > 0 ? PULL_HAS_BYTES : 0))};
    return NULL;
}

/* An empty body, or a body that is neither JSON nor a number, requests one message. */
const char *wish_parse(struct bytes text, struct wish *ret_wish, struct err_note *note)
{
    json_t *object = NULL;
    uint64_t count = 0;
    text = text_trim(text);
    if (text.len == 0 || text.data[0] != '{') {
        bool is_number = text_parse_u64(text, &count) == ERR_OK && count > 0;
        *ret_wish = (struct wish){.count = is_number ? count : 1};
        return NULL;
    }
    if (text.len > PULL_BODY_MAX) {
        return "request too large: the limit is 4096 bytes";
    }
    if (json_in_parse(text, JSON_DEPTH_MAX, &object, note) != ERR_OK) {
        return note->text;
    }
    const char *trouble = wish_of_json(object, ret_wish);
    json_decref(object);
    return trouble;
}

static bool reply_is_short(struct bytes reply)
{
    struct bytes token;
    size_t tokens = 0;
    for (struct bytes rest = reply; subject_next_token(&rest, &token);) {
        tokens++;
    }
    return reply.len <= PULL_REPLY_MAX && tokens <= PULL_REPLY_TOKENS;
}

static struct ticket *ticket_new(struct deliver *deliver, const struct wish *wish,
                                 struct bytes consumer, struct bytes reply)
{
    struct loop *loop = deliver->edge->loop;
    struct ticket *ticket = mem_alloc(sizeof(*ticket) + consumer.len + reply.len);
    uint8_t *texts = (uint8_t *)(ticket + 1);
    memcpy(texts, consumer.data, consumer.len);
    memcpy(texts + consumer.len, reply.data, reply.len);
    *ticket = (struct ticket){.deliver = deliver,
                              .wish = *wish,
                              .expires_at = wish->expires_ns != 0
                                                ? clk_after(loop_now(loop), wish->expires_ns)
                                                : CLK_NEVER,
                              .homeless_at = loop_now(loop),
                              .watch.changed = ticket_on_interest,
                              .consumer = bytes_of(texts, consumer.len),
                              .reply = bytes_of(texts + consumer.len, reply.len)};
    deliver->ticket_bytes += ticket_weight(ticket);
    js_weigh(deliver->edge, 0, ticket_weight(ticket));
    list_push_back(&deliver->unsent, &ticket->link);
    broker_watch_add(deliver->edge->broker, &ticket->watch, reply);
    ticket_set_expiry(ticket);
    return ticket;
}

static void take_pull(const struct js_request *request)
{
    struct deliver *deliver = request->edge->deliver;
    const struct js_stream *stream = js_stream_named(request->edge, request->stream_name);
    const struct bytes consumer = request->consumer_name;
    struct bytes reply = request->msg.reply;
    struct wish wish = {0};
    struct err_note note = {0};
    if (!subject_is_literal(reply) ||
        !broker_has_interest(request->edge->broker, reply, (struct bytes){0})) {
        return;
    }
    const char *trouble = reply_is_short(reply)
                              ? wish_parse(request->msg.data, &wish, &note)
                              : "reply subject too long: the limit is 1024 bytes and 32 tokens";
    if (stream == NULL || !stream_name_is_valid(consumer)) {
        status_of_end(deliver, reply, &wish, PULL_NO_CONSUMER, 0);
    } else if (trouble != NULL) {
        char text[sizeof(note.text) + 16];
        (void)snprintf(text, sizeof(text), "Bad Request - %s", trouble);
        struct writer w = status_begin(deliver, 400, text);
        status_send(deliver, &w, reply);
    } else if (!tickets_make_room(deliver)) {
        status_of_end(deliver, reply, &wish, PULL_MAX_WAITING, 0);
    } else {
        struct ticket *ticket = ticket_new(deliver, &wish, consumer, reply);
        ticket->group = stream->group;
        ticket->stream = stream->id;
        ticket_try(ticket);
        tickets_resend_soon(deliver);
    }
}

/* A pull waits for this edge's NAKs, so that it finds the message that the client has just given
 * back. */
void deliver_on_pull(const struct js_request *request)
{
    struct js_edge *edge = request->edge;
    const struct js_stream *stream =
        edge->deliver->naks_in_flight > 0 ? js_stream_named(edge, request->stream_name) : NULL;
    if (stream != NULL) {
        js_hold_behind(request, stream->place, take_pull);
    } else {
        take_pull(request);
    }
}
