/* Forwards GET requests from peers to this node's HTTP port, and sends the responses back over the
 * peer connections. */
#include "api_relay/api_relay.h"

#include "check/check.h"
#include "controller/controller.h"
#include "http/http_client.h"
#include "list/list.h"
#include "mem/mem.h"
#include "node/node_ext.h"
#include "peers/peers.h"
#include "token_cache/token_cache.h"

#include <string.h>

/* A request from another node that is being served by this node's HTTP API. */
struct question {
    struct list link;
    struct api_relay *answers;
    struct http_fetch fetch;
    bool waits;
    raft_node_id from;
    uint64_t tag;
    char target[NODE_ASK_TARGET_MAX];
    char vouched[TOKEN_CACHE_VOUCHED_MAX];
    struct http_field field;
};

/* The relay controller: its HTTP client, and the requests in progress. */
struct api_relay {
    struct controller controller;
    struct net_addr http;
    struct http_client client;
    struct node_frame_handler handler;
    struct list questions;
    uint32_t count;
    uint32_t waiting; /* how many of the `count` requests are blocking */
    bool stopping;
};

/* The response headers that are forwarded to the requesting node. */
static const char *const passed_on[] = {"Content-Type", "Retry-After", "X-Flotilla-Index",
                                        "X-Flotilla-Size", "X-Flotilla-Reason"};

enum {
    PASSED_ON = COUNT_OF(passed_on),
    FIELDS_MAX = PASSED_ON * 256 /* total bytes of the forwarded headers */
};

_Static_assert((int)PASSED_ON <= (int)NODE_ASK_FIELDS_MAX, "others take so many");

static void send_answer(struct api_relay *answers, raft_node_id to, const struct buf *body)
{
    /* A dropped response is tolerable: the requesting node stops waiting at its own timeout. */
    enum err err =
        node_frame_send(answers->controller.edge, to, PEERS_FRAME_ANSWER, buf_bytes(body));
    CHECK(err == ERR_OK || err == ERR_FULL);
}

/* Sends the requesting node a response with status 0, which means that the HTTP API did not
 * respond. `text` gives the reason. */
static void answer_none(struct api_relay *answers, raft_node_id to, uint64_t tag, struct bytes text)
{
    struct buf body;
    buf_init(&body, 16 + text.len);
    struct writer w = writer_of(&body);
    write_u64(&w, tag);
    write_u16(&w, 0);
    write_u8(&w, 0);
    write_raw(&w, text);
    CHECK(w.err == ERR_OK);
    send_answer(answers, to, &body);
    buf_done(&body);
}

static void answer(const struct question *question)
{
    const struct http_fetch *fetch = &question->fetch;
    struct bytes values[PASSED_ON];
    uint8_t count = 0;
    for (size_t i = 0; i < PASSED_ON; i++) {
        values[i] = http_fetch_header(fetch, bytes_of_str(passed_on[i]));
        values[i].len = values[i].len > FIELDS_MAX / PASSED_ON / 2 ? 0 : values[i].len;
        count = (uint8_t)(count + (values[i].len > 0 ? 1 : 0));
    }
    struct buf body;
    buf_init(&body, 16 + FIELDS_MAX + fetch->answer.len);
    struct writer w = writer_of(&body);
    write_u64(&w, question->tag);
    write_u16(&w, fetch->status);
    write_u8(&w, count);
    for (size_t i = 0; i < PASSED_ON; i++) {
        if (values[i].len > 0) {
            write_blob(&w, bytes_of_str(passed_on[i]));
            write_blob(&w, values[i]);
        }
    }
    write_raw(&w, fetch->answer);
    CHECK(w.err == ERR_OK);
    send_answer(question->answers, question->from, &body);
    buf_done(&body);
}

static void on_client_closed(struct http_client *client)
{
    controller_end(CONTAINER_OF(client, struct api_relay, client));
}

static void maybe_stopped(struct api_relay *answers)
{
    if (answers->stopping && answers->count == 0) {
        http_client_close(&answers->client, on_client_closed);
    }
}

static void on_fetched(struct http_fetch *fetch, enum err err)
{
    struct question *question = CONTAINER_OF(fetch, struct question, fetch);
    struct api_relay *answers = question->answers;
    if (!answers->stopping && err == ERR_OK) {
        answer(question);
    } else if (!answers->stopping && err == ERR_TOO_LARGE) {
        struct err_note note;
        (void)err_note_set(&note, err,
                           "the response exceeds the limit of %d bytes between nodes: send the "
                           "request to that node directly",
                           NODE_ASK_ANSWER_MAX);
        answer_none(answers, question->from, question->tag, bytes_of_str(note.text));
    } else if (!answers->stopping) {
        answer_none(answers, question->from, question->tag, bytes_of_str(err_text(err)));
    }
    list_remove(&question->link);
    answers->count--;
    answers->waiting -= question->waits ? 1 : 0;
    mem_free(question);
    maybe_stopped(answers);
}

static void on_question(struct node_frame_handler *handler, raft_node_id from, struct bytes body)
{
    struct api_relay *answers = CONTAINER_OF(handler, struct api_relay, handler);
    struct reader r = reader_of(body);
    uint64_t tag = read_u64(&r);
    clk_ns time = CLK_MS(read_u32(&r));
    bool waits = time > NODE_ASK_TIME;
    struct bytes target = read_raw(&r, reader_left(&r));
    if (!reader_ok(&r) || time == 0 || target.len == 0 || target.len > NODE_ASK_TARGET_MAX) {
        return;
    }
    bool full = waits ? answers->waiting == API_RELAY_WAITING_MAX
                      : answers->count - answers->waiting == API_RELAY_MAX;
    if (full || answers->http.len == 0) {
        struct err_note note;
        (void)err_note_set(
            &note, ERR_FULL, "the node has reached its limit of %d concurrent %s from other nodes",
            waits ? API_RELAY_WAITING_MAX : API_RELAY_MAX, waits ? "blocking reads" : "reads");
        answer_none(answers, from, tag,
                    full ? bytes_of_str(note.text)
                         : BYTES_LITERAL("the node has no HTTP listener"));
        return;
    }
    struct question *question = mem_alloc(sizeof(*question));
    question->answers = answers;
    question->from = from;
    question->waits = waits;
    question->tag = tag;
    memcpy(question->target, target.data, target.len);
    /* The ID of the original caller's token follows the target after a space. It is absent if ACLs
     * are disabled. */
    struct bytes who = bytes_from(target, bytes_find(target, ' '));
    target.len -= who.len;
    if (who.len > 0) {
        token_cache_vouch(answers->controller.node, bytes_from(who, 1), question->vouched);
        question->field = (struct http_field){BYTES_LITERAL(TOKEN_CACHE_VOUCHED),
                                              bytes_of_str(question->vouched)};
    }
    question->fetch = (struct http_fetch){.addr = answers->http,
                                          .method = HTTP1_METHOD_GET,
                                          .target = bytes_of(question->target, target.len),
                                          .fields = &question->field,
                                          .field_count = who.len > 0 ? 1 : 0,
                                          .timeout = time,
                                          .body_max = NODE_ASK_ANSWER_MAX,
                                          .on_done = on_fetched};
    list_push_back(&answers->questions, &question->link);
    answers->count++;
    answers->waiting += waits ? 1 : 0;
    http_fetch_start(&answers->client, &question->fetch);
}

static void open_relay(struct controller *controller)
{
    struct api_relay *answers = CONTAINER_OF(controller, struct api_relay, controller);
    http_client_init(&answers->client, answers->controller.loop, &HTTP_CLIENT_LIMITS_DEFAULT);
    answers->handler.frame = on_question;
    node_frame_handler_set(answers->controller.node, PEERS_FRAME_ASK, &answers->handler);
}

static void close_relay(struct controller *controller)
{
    struct api_relay *answers = CONTAINER_OF(controller, struct api_relay, controller);
    answers->stopping = true;
    node_frame_handler_set(answers->controller.node, PEERS_FRAME_ASK, NULL);
    LIST_FOREACH (link, &answers->questions) {
        http_fetch_cancel(&CONTAINER_OF(link, struct question, link)->fetch);
    }
    maybe_stopped(answers);
}

enum err api_relay_start(struct node *node, const struct net_addr *http,
                         struct api_relay **ret_answers)
{
    static const struct controller_kind kind = {open_relay, NULL, close_relay};
    struct api_relay *answers = mem_alloc(sizeof(*answers));
    answers->http = *http;
    if (http->len > 0 && net_addr_is_any(http)) {
        CHECK_OK(net_addr_make(BYTES_LITERAL("127.0.0.1"), net_addr_port(http), &answers->http));
    }
    list_init(&answers->questions);
    TRY(controller_start(&answers->controller, node, &kind));
    *ret_answers = answers;
    return ERR_OK;
}

void api_relay_stop(struct api_relay *answers, void (*on_stopped)(void *self), void *self)
{
    controller_stop(&answers->controller, on_stopped, self);
}
