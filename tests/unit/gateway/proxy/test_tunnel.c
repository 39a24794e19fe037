/* WebSockets through the gateway: when a tunnel is made, what passes, how it ends. */
#include "gateway_rig.h"

#include <string.h>
#include <sys/socket.h>

#define ASK                                                                                        \
    "GET /ws HTTP/1.1\r\nHost: h\r\nConnection: keep-alive, Upgrade\r\nUpgrade: WebSocket\r\n"     \
    "Sec-WebSocket-Key: k\r\nX-Request-Id: id-1\r\n\r\n"
#define SWITCHED                                                                                   \
    "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"            \
    "Sec-WebSocket-Accept: a\r\nDate: D\r\n\r\n"
#define TOLD                                                                                       \
    "HTTP/1.1 101 Switching Protocols\r\nSec-WebSocket-Accept: a\r\nDate: D\r\n"                   \
    "X-Request-Id: id-1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"

struct tunnel {
    struct peer *client;
    struct peer *conn;
};

static struct tunnel open_tunnel(const struct gateway_limits *limits)
{
    rig_open_with(limits, 1);
    struct tunnel tunnel = {.client = rig_client()};
    peer_say(tunnel.client, ASK);
    tunnel.conn = origin_request(0, 0, "\r\n\r\n");
    peer_say(tunnel.conn, SWITCHED);
    peer_is(tunnel.client, TOLD);
    peer_clear(tunnel.client);
    peer_clear(tunnel.conn);
    return tunnel;
}

static void bytes_wait_for_the_101_and_then_pass_both_ways(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, ASK "early");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    peer_is(conn, "GET /ws HTTP/1.1\r\nHost: h\r\nSec-WebSocket-Key: k\r\n"
                  "X-Forwarded-For: 127.0.0.1\r\nX-Forwarded-Proto: http\r\nX-Forwarded-Host: h\r\n"
                  "X-Forwarded-Port: 80\r\n"
                  "X-Real-IP: 127.0.0.1\r\nVia: 1.1 flotilla\r\n"
                  "X-Request-Id: id-1\r\nConnection: Upgrade\r\nUpgrade: "
                  "websocket\r\n\r\n");
    peer_say(client, "\r\n\r\nGET / HTTP/1.1\r\n");
    rig_settle();
    assert_false(peer_has(conn, "early"));
    peer_clear(conn);
    peer_say(conn, SWITCHED "0\r\nraw");
    peer_is(client, TOLD "0\r\nraw");
    peer_is(conn, "early\r\n\r\nGET / HTTP/1.1\r\n");
    peer_clear(client);
    peer_say(client, "x");
    peer_wait(conn, "x");
    peer_say(conn, "y");
    peer_is(client, "y");
    rig_close();
}

static void without_a_101_the_connection_stays_http(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, ASK "GET /next HTTP/1.1\r\nHost: h\r\n\r\n");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    rig_settle();
    assert_false(peer_has(conn, "/next"));
    peer_say(conn, "HTTP/1.1 403 No\r\nDate: D\r\nContent-Length: 2\r\n\r\nno");
    peer_wait(client, "\r\n\r\nno");
    /* It is a request, and not a message to whoever has refused the tunnel. */
    peer_wait(conn, "GET /next HTTP/1.1\r\nHost: h\r\nX-Forwarded-For: ");
    peer_say(conn, OK_ANSWER);
    peer_wait(client, "\r\n\r\nok");
    assert_int_equal(rig_stats().connects, 1);
    rig_close();
}

static void only_a_get_without_a_body_asks_for_a_tunnel(void **state)
{
    (void)state;

    static const char *const others[] = {
        "POST /x HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
        "GET /x HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
        "Content-Length: 1\r\n\r\na",
        "GET /x HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"
        "Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        "GET /x HTTP/1.1\r\nHost: h\r\nUpgrade: websocket\r\n\r\n",
        "GET /x HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket, h2c\r\n\r\n",
        "GET /x HTTP/1.0\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n",
    };

    rig_open(1);
    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
        struct peer *client = rig_client();
        peer_say(client, others[i]);
        struct peer *conn = origin_request(0, i, "\r\n\r\n");
        assert_false(peer_has(conn, "pgrade"));
        peer_say(conn, SWITCHED);
        peer_wait(client, "HTTP/1.1 502 ");
        peer_wait(client, "X-Flotilla-Reason: upstream_bad_response\r\n");
        peer_wait_end(conn);
    }
    rig_close();
}

static void a_switch_to_something_else_is_refused(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, ASK);
    peer_say(origin_request(0, 0, "\r\n\r\n"),
             "HTTP/1.1 101 Switching Protocols\r\nUpgrade: h2c\r\nConnection: Upgrade\r\n\r\n");
    peer_wait(client, "HTTP/1.1 502 ");
    peer_wait(client, "a protocol that was not requested");
    rig_close();
}

static void tunnels_do_not_use_up_the_connections_for_requests(void **state)
{
    (void)state;
    struct gateway_limits limits = GATEWAY_LIMITS_DEFAULT;
    limits.upstreams_max = 1;
    struct tunnel tunnel = open_tunnel(&limits);
    struct peer *client = rig_client();
    peer_say(client, "GET / HTTP/1.1\r\nHost: h\r\n\r\n");
    peer_say(origin_request(0, 1, "\r\n\r\n"), OK_ANSWER);
    peer_wait(client, "ok");
    peer_say(tunnel.client, "x");
    peer_wait(tunnel.conn, "x");
    /* Nor memory: what is said there is said once. */
    assert_int_equal(rig_stats().held, 0);
    rig_close();
}

static void each_side_may_end_first(void **state)
{
    (void)state;
    struct tunnel tunnel = open_tunnel(NULL);
    assert_int_equal(shutdown(tunnel.client->fd, SHUT_WR), 0);
    peer_wait_end(tunnel.conn);
    peer_say(tunnel.conn, "last words");
    peer_is(tunnel.client, "last words");
    assert_false(tunnel.client->ended);
    peer_close(tunnel.conn);
    peer_wait_end(tunnel.client);
    assert_true(tunnel.client->ended);
    rig_close();

    tunnel = open_tunnel(NULL);
    assert_int_equal(shutdown(tunnel.conn->fd, SHUT_WR), 0);
    peer_wait_end(tunnel.client);
    peer_say(tunnel.client, "last words");
    peer_is(tunnel.conn, "last words");
    assert_false(tunnel.conn->ended);
    peer_close(tunnel.client);
    peer_wait_end(tunnel.conn);
    assert_true(tunnel.conn->ended);
    assert_non_null(strstr(rig_log(), "\"status\":101,\"reason\":\"\""));
    rig_close();
}

static void a_client_that_has_ended_before_the_101_still_hears(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, ASK);
    assert_int_equal(shutdown(client->fd, SHUT_WR), 0);
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    rig_settle();
    peer_say(conn, SWITCHED "hello");
    peer_is(client, TOLD "hello");
    peer_wait_end(conn);
    peer_close(conn);
    peer_wait_end(client);
    rig_close();
}

static void a_reset_on_one_side_is_one_on_the_other(void **state)
{
    (void)state;
    struct tunnel tunnel = open_tunnel(NULL);
    peer_reset(tunnel.conn);
    peer_wait_end(tunnel.client);
    assert_true(tunnel.client->reset);
    rig_close();
    tunnel = open_tunnel(NULL);
    peer_reset(tunnel.client);
    peer_wait_end(tunnel.conn);
    rig_close();
}

/* Sends until nothing more is taken for a while; how much was taken. */
static size_t send_until_stalled(struct peer *from)
{
    static const uint8_t data[65536];
    size_t sent = 0;
    for (int still = 0; still < 100; still++) {
        size_t n = peer_try(from, data, sizeof(data));
        sent += n;
        still = n > 0 ? 0 : still;
        loop_turn(rig.loop, CLK_MS(1));
        rig_poll();
        assert_true(sent < 64u * 1024 * 1024);
    }
    return sent;
}

static void a_slow_side_slows_the_other_down(void **state)
{
    (void)state;
    struct tunnel tunnel = open_tunnel(NULL);
    struct peer *ends[] = {tunnel.client, tunnel.conn};
    for (size_t i = 0; i < 2; i++) {
        struct peer *from = ends[i];
        struct peer *to = ends[1 - i];
        uint64_t before = to->total;
        to->paused = true;
        size_t sent = send_until_stalled(from);
        assert_in_range(rig_stats().buffers_peak, 1, 16);
        to->paused = false;
        RIG_UNTIL(to->total - before == sent);
    }
    rig_close();
}

static void idle_and_stalled_tunnels_are_closed(void **state)
{
    (void)state;
    struct gateway_limits limits = GATEWAY_LIMITS_DEFAULT;
    limits.tunnel_timeout = CLK_MS(100);
    struct tunnel tunnel = open_tunnel(&limits);
    peer_wait_end(tunnel.client);
    peer_wait_end(tunnel.conn);
    assert_non_null(strstr(rig_log(), "\"reason\":\"tunnel_idle\""));
    rig_close();

    /* A tunnel keeps the time that held when it began. */
    limits.tunnel_timeout = CLK_S(100);
    tunnel = open_tunnel(&limits);
    rig_traffic("routes: [{match: /*, to: web, tunnel_timeout: 50ms}]");
    rig_settle();
    assert_false(tunnel.client->ended);
    struct peer *quick = rig_client();
    peer_say(quick, ASK);
    peer_say(origin_request(0, 1, "\r\n\r\n"), SWITCHED);
    peer_is(quick, TOLD);
    peer_wait_end(quick);
    assert_false(tunnel.client->ended);
    rig_close();

    limits = GATEWAY_LIMITS_DEFAULT;
    limits.body_timeout = CLK_MS(100);
    tunnel = open_tunnel(&limits);
    tunnel.client->paused = true;
    (void)send_until_stalled(tunnel.conn);
    peer_wait_end(tunnel.conn);
    assert_non_null(strstr(rig_log(), "\"reason\":\"client_stalled\""));
    rig_close();

    /* An instance has said all that it had to: the client has not for ever. */
    tunnel = open_tunnel(&limits);
    assert_int_equal(shutdown(tunnel.conn->fd, SHUT_WR), 0);
    peer_wait_end(tunnel.client);
    peer_wait_end(tunnel.conn);
    rig_close();
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(bytes_wait_for_the_101_and_then_pass_both_ways),
        cmocka_unit_test(without_a_101_the_connection_stays_http),
        cmocka_unit_test(only_a_get_without_a_body_asks_for_a_tunnel),
        cmocka_unit_test(a_switch_to_something_else_is_refused),
        cmocka_unit_test(tunnels_do_not_use_up_the_connections_for_requests),
        cmocka_unit_test(each_side_may_end_first),
        cmocka_unit_test(a_client_that_has_ended_before_the_101_still_hears),
        cmocka_unit_test(a_reset_on_one_side_is_one_on_the_other),
        cmocka_unit_test(a_slow_side_slows_the_other_down),
        cmocka_unit_test(idle_and_stalled_tunnels_are_closed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
