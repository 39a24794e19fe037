/* Fuzz target of the HTTP server's gRPC side. The input is a byte that sets the size of each send,
 * and then the frames that follow the HTTP/2 preface. The handler reads gRPC's framing and echoes
 * the message. If the first byte is 128 or more, the server has a struct http_grpc_service, whose
 * stream echoes too. Whatever the frames, the server ends every request and stream, and closes. */
#include "grpc/grpc_message.h"
#include "http/http_grpc.h"

#include <sys/socket.h>
#include <unistd.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    TURNS_PER_SEND = 3,
    SENDS_MAX = 64,
    CLOSING_TURNS_MAX = 10000
};

static struct loop *loop;
static struct http_server server;
static bool is_closed;
static bool has_stream;
static struct buf echo;

static void on_piece(struct http_request *request, struct bytes piece)
{
    struct grpc_message message;
    CHECK_OK(buf_append(request->out, piece));
    if (request->in_pieces) {
        http_request_take(request, on_piece);
    } else if (grpc_message_read(buf_bytes(request->out), &message)) {
        CHECK(message.bytes.len + GRPC_MESSAGE_HEAD == request->out->len);
        http_respond(request, &(struct http_answer){.status = 200, .body = message.bytes});
    } else {
        http_respond(request,
                     &(struct http_answer){.status = 400, .body = buf_bytes(request->out)});
    }
}

/* The path selects a handler that responds early, cancels, waits for ever or reads the body. */
static void on_request(struct http_request *request)
{
    CHECK(request->is_grpc && request->in_pieces == (server.grpc_service == NULL));
    request->on_gone = http_request_cancel;
    if (bytes_eq_str(request->path, "/s/early")) {
        http_respond_text(request, 403, "denied");
    } else if (bytes_eq_str(request->path, "/s/cancel")) {
        http_request_cancel(request);
    } else if (!bytes_eq_str(request->path, "/s/wait") && request->in_pieces) {
        http_request_take(request, on_piece);
    } else if (!bytes_eq_str(request->path, "/s/wait")) {
        http_respond(request, &(struct http_answer){.status = 200, .body = request->body});
    }
}

static void *on_stream_open(struct http_request *request, struct http_grpc_call *stream)
{
    CHECK(!has_stream && http_grpc_stream_owner(request) == NULL);
    has_stream = true;
    buf_init(&echo, HTTP_GRPC_STREAM_MESSAGE_MAX);
    return stream;
}

static void on_stream_message(void *stream, struct bytes message)
{
    CHECK(has_stream);
    buf_clear(&echo);
    CHECK_OK(buf_append(&echo, message));
    if (bytes_eq_str(message, "abort")) {
        http_grpc_stream_abort(stream);
    }
}

static struct bytes take_echo(void *stream)
{
    CHECK(has_stream && stream != NULL);
    const struct bytes message = buf_bytes(&echo);
    buf_clear(&echo);
    return message;
}

static void on_stream_end(void *stream)
{
    CHECK(has_stream && stream != NULL);
    has_stream = false;
    buf_done(&echo);
}

static void on_closed(struct http_server *closed)
{
    (void)closed;
    is_closed = true;
}

/* Starts the server, and returns a socket that is connected to it. */
static int open_server(bool has_service)
{
    static const struct http_grpc_service service = {"/s/stream", on_stream_open, on_stream_message,
                                                     take_echo, on_stream_end};
    const struct loop_config config = {.backend = LOOP_BACKEND_EPOLL, .seed = 1};
    struct net_addr addr = {0};
    struct err_note note = {{0}};
    CHECK(loop != NULL || loop_new(&config, &loop, &note) == ERR_OK);
    http_server_init(&server, loop, &HTTP_LIMITS_DEFAULT, on_request);
    if (has_service) {
        http_server_grpc_service(&server, &service);
    } else {
        http_server_grpc(&server, BYTES_LITERAL("/s/"));
    }
    CHECK_OK(net_addr_parse(BYTES_LITERAL("127.0.0.1:0"), &addr));
    CHECK_OK(http_server_listen(&server, &addr, NULL, false, &note));
    addr = http_server_addr(&server, 0);
    const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    const struct linger reset = {.l_onoff = 1}; /* leaves no port in TIME_WAIT */
    CHECK(fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof(reset)) == 0);
    CHECK(connect(fd, &addr.sa.any, addr.len) == 0);
    return fd;
}

static void send_piece(int fd, struct bytes piece)
{
    static uint8_t received[65536];
    (void)send(fd, piece.data, piece.len, MSG_DONTWAIT | MSG_NOSIGNAL);
    for (size_t i = 0; i < TURNS_PER_SEND; i++) {
        loop_turn(loop, 0);
        (void)recv(fd, received, sizeof(received), MSG_DONTWAIT);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) {
        return 0;
    }
    const int fd = open_server(data[0] >= 128);
    const size_t step = 1 + (data[0] & 127u) + size / SENDS_MAX;
    send_piece(fd, BYTES_LITERAL("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"));
    for (size_t at = 1; at < size; at += step) {
        send_piece(fd, bytes_of(data + at, size - at < step ? size - at : step));
    }
    (void)close(fd);
    is_closed = false;
    http_server_close(&server, on_closed);
    for (size_t turns = 0; !is_closed; turns++) {
        CHECK(turns < CLOSING_TURNS_MAX);
        loop_turn(loop, 0);
    }
    CHECK(!has_stream);
    return 0;
}
