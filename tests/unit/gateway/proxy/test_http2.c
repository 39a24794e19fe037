/* A connection of HTTP/2: what its requests leave behind, and its end.
 *
 * tests/wire/gateway/http2_test.py has what passes through it. */
#include "gateway_rig.h"

#include <string.h>
#include <sys/socket.h>

enum {
    DATA = 0,
    HEADERS = 1,
    RESET = 3,
    SETTINGS = 4,
    GOAWAY = 7,
    WINDOW_UPDATE = 8,
    END_STREAM = 1,
    END_HEADERS = 4,
    FRAME_HEAD = 9,
    WINDOW = 1024 * 1024, /* of the connection, as it is told */
    PIECE = 15000
};

/* Fields by their numbers in HPACK's table (RFC 7541 appendix A): http, /, and the host h. */
#define GET  "\x82\x86\x84\x01\x01h"
#define POST "\x83\x86\x84\x01\x01h"

static void send_frame(struct peer *client, uint8_t type, uint8_t flags, uint32_t stream,
                       const void *data, size_t len)
{
    const uint8_t head[FRAME_HEAD] = {0, (uint8_t)(len >> 8),    (uint8_t)len,   type, flags, 0,
                                      0, (uint8_t)(stream >> 8), (uint8_t)stream};
    peer_send(client, head, sizeof(head));
    peer_send(client, data, len);
}

static void send_headers(struct peer *client, uint32_t stream, const char *fields, bool whole)
{
    send_frame(client, HEADERS, END_HEADERS | (whole ? END_STREAM : 0), stream, fields,
               strlen(fields));
}

/* One that takes answers of any length. */
static struct peer *open_http2_client(void)
{
    static const uint8_t any[] = {0, 4, 0x7f, 0xff, 0xff, 0xff}; /* INITIAL_WINDOW_SIZE */
    static const uint8_t more[] = {0x7f, 0, 0, 0};
    struct peer *client = rig_client();
    peer_say(client, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    send_frame(client, SETTINGS, 0, 0, any, sizeof(any));
    send_frame(client, WINDOW_UPDATE, 0, 0, more, sizeof(more));
    return client;
}

static uint32_t read_u32_be(const char *text)
{
    const uint8_t *at = (const uint8_t *)text;
    return (uint32_t)at[0] << 24 | (uint32_t)at[1] << 16 | (uint32_t)at[2] << 8 | at[3];
}

/* The sum of the first numbers in all frames of this type on the connection itself. */
static uint32_t sum_connection_frames(const struct peer *client, uint8_t type)
{
    uint32_t sum = 0;
    for (size_t at = 0; at + FRAME_HEAD < client->len;) {
        const char *frame = client->text + at;
        bool counts = (uint8_t)frame[3] == type && read_u32_be(frame + 5) == 0;
        sum += counts ? read_u32_be(frame + FRAME_HEAD) : 0;
        at += FRAME_HEAD + (read_u32_be(frame) >> 8);
    }
    return sum;
}

/* An answer has come to its end. */
static bool has_complete_response(const struct peer *client)
{
    bool ended = false;
    for (size_t at = 0; at + FRAME_HEAD <= client->len;) {
        const char *frame = client->text + at;
        ended = ended || (frame[3] == DATA && (frame[4] & END_STREAM) != 0);
        at += FRAME_HEAD + (read_u32_be(frame) >> 8);
    }
    return ended;
}

/* All requests but one wait. */
static void open_with_queue(void)
{
    rig_open(1);
    rig_traffic("services: {web: {limit: {in_flight: 1, wait: 20s}}}\n"
                "routes: [{match: /*, to: web}]");
}

/* What has come of their bodies is the connection's to send again. */
static void cancelled_uploads_return_their_window(void **state)
{
    (void)state;
    static const char piece[PIECE] = {0};
    open_with_queue();
    struct peer *client = open_http2_client();
    send_headers(client, 1, GET, true);
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    uint32_t sent = 0;
    for (uint32_t stream = 3; sent + 4 * PIECE <= WINDOW; stream += 2) {
        send_headers(client, stream, POST, false);
        for (int i = 0; i < 4; i++, sent += PIECE) {
            send_frame(client, DATA, 0, stream, piece, PIECE);
        }
        send_frame(client, RESET, 0, stream, "\0\0\0\x08", 4);
    }
    RIG_UNTIL(65535 + sum_connection_frames(client, WINDOW_UPDATE) - sent >= WINDOW / 2);
    peer_say(conn, OK_ANSWER);
    rig_close();
}

static void ignore_wake(void *self)
{
    (void)self;
}

/* Else the oldest might never get the rest of its body. */
static void held_uploads_leave_the_connection_its_window(void **state)
{
    (void)state;
    static const char piece[PIECE] = {0};
    const struct gateway_deployed_service_settings asleep = {.held = 100, .hold = CLK_S(100)};
    rig_open(0);
    gateway_edge_set_waker(rig.edge, ignore_wake, NULL);
    gateway_edge_set_deployment(rig.edge, BYTES_LITERAL("web"), &asleep);
    struct peer *client = open_http2_client();
    uint32_t sent = 0;
    for (uint32_t stream = 1; sent + 4 * PIECE <= WINDOW; stream += 2) {
        send_headers(client, stream, POST, false);
        for (int i = 0; i < 4; i++, sent += PIECE) {
            send_frame(client, DATA, 0, stream, piece, PIECE);
        }
    }
    RIG_UNTIL(65535 + sum_connection_frames(client, WINDOW_UPDATE) - sent >= WINDOW / 2);
    rig_service("web", (const size_t[]){0}, 1);
    struct peer *conn = origin_conn(0, 0);
    RIG_UNTIL(conn->total > (uint64_t)4 * PIECE);
    rig_close();
}

/* Else what it asks at this moment would be lost. */
static void an_idle_client_gets_goaway_at_shutdown(void **state)
{
    (void)state;
    rig_open(1);
    rig.origins[0].answer = OK_ANSWER;
    struct peer *client = open_http2_client();
    send_headers(client, 1, GET, true);
    RIG_UNTIL(has_complete_response(client));
    rig_stop();
    peer_wait_end(client);
    assert_int_equal(sum_connection_frames(client, GOAWAY), 1);
    rig_close();
}

static void send_until_stalled(struct peer *from)
{
    static const char piece[PIECE] = {0};
    for (int idle = 0; idle < 100; idle++) {
        idle = peer_try(from, piece, PIECE) > 0 ? 0 : idle;
        loop_turn(rig.loop, 0);
    }
}

/* The client will ask another gateway, for it is told that nobody has looked at it. */
static void requests_after_goaway_are_not_forwarded(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = open_http2_client();
    send_headers(client, 1, GET, true);
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    client->paused = true;
    peer_say(conn, "HTTP/1.1 200 OK\r\nContent-Length: 69206016\r\n\r\n");
    send_until_stalled(conn);
    rig_stop();
    send_headers(client, 3, POST, true);
    rig_settle();
    peer_close(conn);
    client->paused = false;
    peer_wait_end(client);
    assert_int_equal(rig.origins[0].count, 1);
    rig_close();
}

/* The kernel's buffer holds megabytes of the answers: it takes no more for a long time. */
static void a_slow_reader_does_not_time_out(void **state)
{
    (void)state;
    struct gateway_limits limits = GATEWAY_LIMITS_DEFAULT;
    limits.body_timeout = CLK_S(1);
    rig_open_with(&limits, 1);
    struct peer *client = open_http2_client();
    client->paused = true;
    for (uint32_t i = 0; i < 2; i++) {
        send_headers(client, 2 * i + 1, GET, true);
        peer_say(origin_request(0, i, "\r\n\r\n"),
                 "HTTP/1.1 200 OK\r\nContent-Length: 69206016\r\n\r\n");
        send_until_stalled(origin_conn(0, i));
    }
    clk_ns begin = loop_now(rig.loop);
    clk_ns took = 0;
    size_t got = 0;
    while (took < CLK_MS(3000)) {
        char some[10000];
        ssize_t n = 1;
        while (n > 0 && got < took / CLK_US(5)) { /* 200 KB/s */
            n = recv(client->fd, some, sizeof(some), MSG_DONTWAIT);
            got += n > 0 ? (size_t)n : 0;
        }
        loop_turn(rig.loop, CLK_MS(5));
        rig_poll();
        assert_string_equal(rig_log(), ""); /* none has ended */
        took = loop_now(rig.loop) - begin;
    }
    rig_close();
}

/* It would have as many requests begun as it likes, whatever is said of those under way. */
static void many_protocol_errors_end_the_connection(void **state)
{
    (void)state;
    open_with_queue();
    struct peer *client = open_http2_client();
    for (uint32_t stream = 1; stream < 300; stream += 2) {
        send_headers(client, stream, GET, true);
        send_frame(client, WINDOW_UPDATE, 0, stream, "\0\0\0\1", 4); /* beyond 2^31 - 1 */
    }
    peer_wait_end(client);
    rig_close();
}

/* As many fields as an answer may have, and the gateway's own. */
static void the_longest_head_passes(void **state)
{
    (void)state;
    char answer[2048] = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n";
    size_t len = strlen(answer);
    for (int i = 1; i < HTTP1_FIELD_COUNT_MAX; i++, len += 6) {
        memcpy(answer + len, "X: 1\r\n", 6);
    }
    memcpy(answer + len, "\r\nok", 5);
    rig_open(1);
    rig.origins[0].answer = answer;
    struct peer *client = open_http2_client();
    send_headers(client, 1, GET, true);
    RIG_UNTIL(has_complete_response(client));
    rig_close();
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(cancelled_uploads_return_their_window),
        cmocka_unit_test(held_uploads_leave_the_connection_its_window),
        cmocka_unit_test(an_idle_client_gets_goaway_at_shutdown),
        cmocka_unit_test(requests_after_goaway_are_not_forwarded),
        cmocka_unit_test(a_slow_reader_does_not_time_out),
        cmocka_unit_test(many_protocol_errors_end_the_connection),
        cmocka_unit_test(the_longest_head_passes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
