/* Exchanges: a request, its answer and all their memory, recycled. */
#include "http/http_priv.h"

#define TRIM_AFTER CLK_S(1)

static struct http_exchange *exchange_new(struct http_server *server)
{
    struct http_exchange *exchange = mem_alloc(sizeof(*exchange));
    const struct http_limits *limits = &server->limits;
    /* The parser's limits decide, these only have to be larger. */
    buf_init(&exchange->head_bytes, HTTP_READ_MAX);
    buf_init(&exchange->long_query, HTTP_LONG_QUERY_MAX);
    buf_init(&exchange->content, (size_t)limits->http1.body_max_bytes + 1);
    buf_init(&exchange->out_head, limits->answer_max_bytes + HTTP1_HEAD_MAX);
    buf_init(&exchange->out, limits->answer_max_bytes + HTTP1_HEAD_MAX);
    arena_init(&exchange->arena, HTTP_ARENA_CHUNK, limits->arena_max_bytes);
    list_init(&exchange->link);
    return exchange;
}

static void exchange_free(struct http_exchange *exchange)
{
    buf_done(&exchange->head_bytes);
    buf_done(&exchange->long_query);
    buf_done(&exchange->content);
    buf_done(&exchange->out_head);
    buf_done(&exchange->out);
    arena_done(&exchange->arena);
    mem_free(exchange->head);
    mem_free(exchange);
}

/* The memory that it holds while it waits for reuse. */
static size_t exchange_bytes(const struct http_exchange *exchange)
{
    /* An upper bound: any two neighbouring chunks held more than one chunk's worth of objects. */
    size_t arena = exchange->arena_peak > 0 ? HTTP_ARENA_CHUNK : 0;
    arena += exchange->arena_peak > HTTP_ARENA_CHUNK ? 2 * exchange->arena_peak : 0;
    return sizeof(*exchange) + sizeof(*exchange->head) + exchange->head_bytes.cap +
           exchange->content.cap + exchange->out_head.cap + exchange->out.cap + arena;
}

struct http_exchange *http_exchange_get(struct http_conn *conn)
{
    struct http_server *server = conn->server;
    struct list *link = list_pop_front(&server->free_exchanges);
    struct http_exchange *exchange;
    if (link == NULL) {
        exchange = exchange_new(server);
    } else {
        exchange = CONTAINER_OF(link, struct http_exchange, link);
        loop_timer_cancel(server->loop, &exchange->trim);
        server->free_exchange_count--;
        server->free_bytes -= exchange_bytes(exchange);
    }
    server->exchange_count++;
    exchange->conn = conn;
    if (exchange->head == NULL) {
        exchange->head = mem_resize(NULL, sizeof(*exchange->head));
    }
    exchange->request = (struct http_request){
        .server = server,
        .head = exchange->head,
        .arena = &exchange->arena,
        .out = &exchange->out,
    };
    exchange->on_room = NULL;
    exchange->on_piece = NULL;
    exchange->lane = -1;
    exchange->head_checked = false;
    exchange->handed_out = false;
    exchange->last = false;
    exchange->done = false;
    exchange->wants_continue = false;
    exchange->told_gone = false;
    exchange->is_in_long_query = false;
    exchange->streaming = false;
    exchange->chunked = false;
    exchange->no_body = false;
    exchange->stream_in_flight = false;
    exchange->keep_alive = false;
    http1_head_init_request(exchange->head, &server->unlimited); /* whose body it is comes later */
    return exchange;
}

void http_request_fill(struct http_exchange *exchange)
{
    struct http_request *request = &exchange->request;
    const struct http1_head *head = exchange->head;
    const uint8_t *data = exchange->head_bytes.data;
    request->head_data = data;
    request->method = (enum http1_method)head->method;
    request->method_name = http1_span_bytes(head->method_name, data);
    request->path = http1_span_bytes(head->path, data);
    if (head->target_form == HTTP1_TARGET_ASTERISK) {
        request->path = BYTES_LITERAL("*");
    } else if (request->path.len == 0) {
        request->path = BYTES_LITERAL("/");
    }
    if (exchange->long_query.len > 0) {
        request->query = http_query_of(buf_bytes(&exchange->long_query));
    } else if (head->has_query) {
        request->query = http_query_of(http1_span_bytes(head->query, data));
    }
    request->body = buf_bytes(&exchange->content);
}

void http_request_rests(struct http_request *request)
{
    struct http_exchange *exchange = CONTAINER_OF(request, struct http_exchange, request);
    struct http1_head *whole = exchange->head;
    if (!exchange->head_is_cut) {
        /* Made anew: the whole one's memory is just what the next request needs. */
        size_t size =
            offsetof(struct http1_head, fields) + whole->field_count * sizeof(whole->fields[0]);
        exchange->head = memcpy(mem_resize(NULL, size), whole, size);
        exchange->head_is_cut = true;
        request->head = exchange->head;
        mem_free(whole);
    }
}

static void exchange_clean(struct http_exchange *exchange)
{
    struct http_loan *loan = exchange->loan;
    if (loan != NULL) {
        exchange->loan = NULL;
        mem_free(loan->sends);
        loan->returned(loan);
    }
    if (exchange->head_is_cut) {
        mem_free(exchange->head);
        exchange->head = NULL;
        exchange->head_is_cut = false;
    }
    buf_recycle(&exchange->head_bytes, HTTP_KEEP_BYTES);
    buf_recycle(&exchange->long_query, 0);
    buf_recycle(&exchange->content, HTTP_KEEP_BYTES);
    buf_recycle(&exchange->out_head, HTTP_KEEP_BYTES);
    buf_recycle(&exchange->out, HTTP_KEEP_BYTES);
    if (exchange->arena.used > HTTP_KEEP_BYTES) {
        arena_done(&exchange->arena);
        exchange->arena_peak = 0;
    } else {
        size_t used = exchange->arena.used;
        exchange->arena_peak = used > exchange->arena_peak ? used : exchange->arena_peak;
        arena_reset(&exchange->arena);
    }
    exchange->conn = NULL;
}

static void on_trim(struct loop_timer *timer)
{
    http_exchanges_free(CONTAINER_OF(timer, struct http_exchange, trim)->request.server);
}

void http_exchange_put(struct http_server *server, struct http_exchange *exchange)
{
    CHECK(server->exchange_count > 0);
    CHECK(!list_linked(&exchange->link));
    server->exchange_count--;
    exchange_clean(exchange);
    size_t bytes = exchange_bytes(exchange);
    if (server->free_bytes + bytes > HTTP_FREE_BYTES_MAX) {
        exchange_free(exchange);
    } else {
        list_push_front(&server->free_exchanges, &exchange->link);
        server->free_exchange_count++;
        if (server->free_bytes <= HTTP_FREE_BYTES_IDLE &&
            server->free_bytes + bytes > HTTP_FREE_BYTES_IDLE) {
            loop_timer_after(server->loop, &exchange->trim, TRIM_AFTER, on_trim);
        }
        server->free_bytes += bytes;
    }
    http_server_check_end(server);
}

void http_exchanges_free(struct http_server *server)
{
    struct list *link;
    while ((link = list_pop_front(&server->free_exchanges)) != NULL) {
        struct http_exchange *exchange = CONTAINER_OF(link, struct http_exchange, link);
        loop_timer_cancel(server->loop, &exchange->trim);
        exchange_free(exchange);
    }
    server->free_exchange_count = 0;
    server->free_bytes = 0;
}
