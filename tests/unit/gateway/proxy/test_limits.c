/* Long-lived responses under configured limits and timeouts, and the budget for request bodies.
 *
 * tests/wire/gateway/gateway_load_test.py has the same with large numbers and default settings. */
#include "gateway_rig.h"

#include <string.h>

#define GET    "GET / HTTP/1.1\r\nHost: h\r\n\r\n"
#define UPLOAD "POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 100000000\r\n\r\n"
#define ROUTES "routes: [{match: /*, to: web}]"
#define EVENTS_HEAD                                                                                \
    "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream; charset=utf-8\r\n"                        \
    "Transfer-Encoding: chunked\r\n\r\n"
#define DOWNLOAD_HEAD "HTTP/1.1 200 OK\r\nContent-Length: 100000000\r\n\r\n"
#define OVERLOAD      "\r\nX-Flotilla-Reason: overload\r\n"

enum {
    BUDGET = 1024 * 1024,
    PIECE = 15000
};

static const char ZEROES[PIECE];

/* Returns the client, once it has the head that the instance sent on connection n. */
static struct peer *open_response(size_t n, const char *head)
{
    struct peer *client = rig_client();
    peer_say(client, GET);
    peer_say(origin_request(0, n, "\r\n\r\n"), head);
    peer_wait(client, "200 OK");
    return client;
}

static void an_event_stream_leaves_a_configured_limit_at_once(void **state)
{
    (void)state;
    rig_open(1);
    rig_traffic("services: {web: {limit: {in_flight: 1, per_instance: 1, queue: 0}}}\n" ROUTES);
    for (size_t n = 0; n < 3; n++) {
        (void)open_response(n, EVENTS_HEAD);
    }
    rig_close();
}

static void another_response_leaves_a_configured_limit_after_a_second(void **state)
{
    (void)state;
    rig_open(1);
    rig_traffic("services: {web: {limit: {in_flight: 1, wait: 20s}}}\n" ROUTES);
    clk_ns began = loop_now(rig.loop);
    struct peer *first = open_response(0, DOWNLOAD_HEAD);
    (void)open_response(1, OK_ANSWER);
    assert_true(loop_now(rig.loop) - began >= CLK_S(1));
    peer_say(origin_conn(0, 0), "more");
    peer_wait(first, "more");
    rig_close();
}

static void an_event_stream_has_the_idle_timeout_of_a_websocket(void **state)
{
    (void)state;
    struct gateway_limits limits = GATEWAY_LIMITS_DEFAULT;
    limits.tunnel_timeout = CLK_MS(50);
    rig_open_with(&limits, 1);
    struct peer *download = open_response(0, DOWNLOAD_HEAD);
    peer_wait_end(open_response(1, EVENTS_HEAD));
    assert_false(download->ended || download->reset);
    rig_close();
}

/* The first upload takes the only place. The others wait with one piece each. */
static void waiting_bodies_are_rejected_before_they_starve_other_requests(void **state)
{
    (void)state;
    struct gateway_limits limits = GATEWAY_LIMITS_DEFAULT;
    limits.held_max = BUDGET;
    rig_open_with(&limits, 1);
    rig_traffic("services: {web: {limit: {in_flight: 1, wait: 60s}}}\n" ROUTES);
    struct peer *running = rig_client();
    peer_say(running, UPLOAD);
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    struct peer *last = NULL;
    for (size_t i = 0; i < 1 + (BUDGET / PIECE); i++) {
        last = rig_client();
        peer_say(last, UPLOAD);
        peer_send(last, ZEROES, PIECE);
        rig_settle();
    }
    peer_wait(last, OVERLOAD);
    assert_in_range(rig_stats().held, BUDGET / 2, BUDGET / 8 * 7);
    peer_send(running, ZEROES, PIECE);
    RIG_UNTIL(conn->total > PIECE);
    rig_close();
}

/* Sends more; true when the socket is full. */
static bool send_until_full(struct peer *from)
{
    (void)peer_try(from, ZEROES, PIECE);
    return peer_try(from, ZEROES, PIECE) == 0;
}

static void bodies_that_an_instance_does_not_read_count_against_the_budget(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, UPLOAD);
    origin_request(0, 0, "\r\n\r\n")->paused = true;
    RIG_UNTIL(send_until_full(client) && rig_stats().held >= (size_t)4 * PIECE);
    rig_close();
}

/* Each would take five buffers if it read ahead as usual. */
static void stalled_downloads_leave_buffers_for_other_requests(void **state)
{
    (void)state;

    enum {
        DOWNLOADS = 8
    };
    struct gateway_limits limits = GATEWAY_LIMITS_DEFAULT;
    limits.buffers_max = 3 * DOWNLOADS;
    rig_open_with(&limits, 1);
    for (size_t n = 0; n < DOWNLOADS; n++) {
        open_response(n, DOWNLOAD_HEAD)->paused = true;
        do {
            RIG_UNTIL(send_until_full(origin_conn(0, n)));
            rig_settle();
        } while (!send_until_full(origin_conn(0, n)));
    }
    peer_wait(open_response(DOWNLOADS, OK_ANSWER), "ok");
    assert_int_equal(rig_stats().refused, 0);
    rig_close();
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_event_stream_leaves_a_configured_limit_at_once),
        cmocka_unit_test(another_response_leaves_a_configured_limit_after_a_second),
        cmocka_unit_test(an_event_stream_has_the_idle_timeout_of_a_websocket),
        cmocka_unit_test(waiting_bodies_are_rejected_before_they_starve_other_requests),
        cmocka_unit_test(bodies_that_an_instance_does_not_read_count_against_the_budget),
        cmocka_unit_test(stalled_downloads_leave_buffers_for_other_requests),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
