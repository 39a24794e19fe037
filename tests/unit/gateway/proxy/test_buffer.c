/* Request bodies of unknown length: when they are buffered, and when they are streamed. */
#include "gateway_rig.h"

#include <string.h>

#define POST    "POST /x HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n"
#define ABC     "\r\n3\r\nabc\r\n"
#define END     "0\r\n\r\n"
#define CHUNKED "\r\nTransfer-Encoding: chunked\r\n"
#define ALWAYS  "routes: [{match: /*, to: web, buffer: always}]"

enum {
    PIECE = 0x4000
};

static void send_pieces(struct peer *client, size_t count)
{
    static const char zeroes[PIECE];
    for (size_t i = 0; i < count; i++) {
        peer_say(client, "4000\r\n");
        peer_send(client, zeroes, PIECE);
        peer_say(client, "\r\n");
    }
}

static void a_short_body_gets_a_length_and_the_next_request_follows(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, POST ABC "2;e=1\r\nde\r\n" END POST "\r\n" END);
    struct peer *conn = origin_request(0, 0, "\r\nContent-Length: 5\r\n\r\nabcde");
    peer_say(conn, OK_ANSWER);
    peer_wait(conn, "\r\nContent-Length: 0\r\n\r\n");
    assert_false(peer_has(conn, "chunked"));
    rig_close();
}

static void an_unfinished_body_is_streamed_in_both_directions(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, POST "\r\n5\r\nabc");
    struct peer *conn = origin_request(0, 0, CHUNKED ABC);
    peer_say(conn, "HTTP/1.1 200 OK" CHUNKED "\r\n1\r\nx\r\n");
    peer_wait(client, "1\r\nx\r\n");
    peer_say(client, "de\r\n0\r\nX-Sum: 1\r\n\r\n");
    peer_wait(conn, ABC "2\r\nde\r\n0\r\nX-Sum: 1\r\n\r\n");
    rig_close();
}

static void unannounced_trailers_keep_a_body_chunked(void **state)
{
    (void)state;
    rig_open(1);
    peer_say(rig_client(), POST ABC "0\r\nX-Sum: 1\r\n\r\n");
    (void)origin_request(0, 0, CHUNKED ABC "0\r\nX-Sum: 1\r\n\r\n");
    rig_close();
}

static void grpc_and_buffer_never_are_not_buffered(void **state)
{
    (void)state;
    rig_open(1);
    rig_traffic("services: {web: {buffer: true}}\n"
                "routes: [{match: /*, to: web}, {match: /x, to: web, buffer: false}]");
    peer_say(rig_client(), POST ABC END);
    (void)origin_request(0, 0, CHUNKED ABC END);
    peer_say(rig_client(),
             "POST /y HTTP/1.1\r\nHost: h\r\nContent-Type: application/grpc" CHUNKED ABC);
    (void)origin_request(0, 1, ABC);
    rig_close();
}

static void the_gateway_sends_continue_for_a_buffered_body(void **state)
{
    (void)state;
    rig_open(1);
    rig_traffic(ALWAYS);
    struct peer *client = rig_client();
    peer_say(client, POST "Expect: 100-continue\r\n\r\n");
    peer_is(client, "HTTP/1.1 100 Continue\r\n\r\n");
    peer_say(client, "3\r\nabc\r\n0\r\nX-Sum: 1\r\n\r\n");
    struct peer *conn = origin_request(0, 0, "\r\nContent-Length: 3\r\n\r\nabc");
    rig_settle();
    assert_false(peer_has(conn, "Expect") || peer_has(conn, "X-Sum"));
    rig_close();
}

static void a_buffered_body_survives_a_refused_connection(void **state)
{
    (void)state;
    rig_open(2);
    rig_traffic("services: {web: {balance: round-robin}}\n" ALWAYS);
    origin_down(0);
    for (size_t n = 0; n < 2; n++) {
        peer_say(rig_client(), POST ABC END);
        (void)origin_request(1, n, "\r\nContent-Length: 3\r\n\r\nabc");
    }
    assert_true(rig_stats().retries > 0);
    rig_close();
}

static void buffer_always_rejects_a_body_that_stalls(void **state)
{
    (void)state;
    rig_open(1);
    rig_traffic("defaults: {body_timeout: 50ms}\n" ALWAYS);
    struct peer *client = rig_client();
    peer_say(client, POST ABC);
    peer_wait(client, "\r\nX-Flotilla-Reason: body_timeout\r\n");
    assert_int_equal(rig.origins[0].count, 0);
    rig_close();
}

static void buffered_bodies_count_against_the_budget(void **state)
{
    (void)state;
    struct gateway_limits limits = GATEWAY_LIMITS_DEFAULT;
    limits.held_max = (size_t)32 * PIECE;
    rig_open_with(&limits, 1);
    rig_traffic("routes: [{match: /*, to: web}, {match: /x, to: web, buffer: always}]");
    struct peer *client = rig_client();
    peer_say(client, POST "\r\n");
    send_pieces(client, 4);
    RIG_UNTIL(rig_stats().held >= (size_t)4 * PIECE);
    send_pieces(client, 36);
    peer_wait(client, "\r\nX-Flotilla-Reason: overload\r\n");
    RIG_UNTIL(rig_stats().held == 0);
    /* By default, the same body is streamed. */
    client = rig_client();
    peer_say(client, "POST /y HTTP/1.1\r\nHost: h" CHUNKED "\r\n");
    send_pieces(client, 40);
    RIG_UNTIL(origin_conn(0, 0)->total > (size_t)40 * PIECE);
    rig_close();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_short_body_gets_a_length_and_the_next_request_follows),
        cmocka_unit_test(an_unfinished_body_is_streamed_in_both_directions),
        cmocka_unit_test(unannounced_trailers_keep_a_body_chunked),
        cmocka_unit_test(grpc_and_buffer_never_are_not_buffered),
        cmocka_unit_test(the_gateway_sends_continue_for_a_buffered_body),
        cmocka_unit_test(a_buffered_body_survives_a_refused_connection),
        cmocka_unit_test(buffer_always_rejects_a_body_that_stalls),
        cmocka_unit_test(buffered_bodies_count_against_the_budget),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
