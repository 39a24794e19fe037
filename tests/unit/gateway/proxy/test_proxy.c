/* What passes through the gateway: heads, framing, order, addresses. */
#include "gateway_rig.h"

#include <string.h>
#include <sys/socket.h>

/* What the gateway puts behind the passed fields of a request without any of its own. */
#define FORWARDED                                                                                  \
    "X-Forwarded-For: 127.0.0.1\r\nX-Forwarded-Proto: http\r\nX-Forwarded-Host: h\r\n"             \
    "X-Forwarded-Port: 80\r\n"                                                                     \
    "X-Real-IP: 127.0.0.1\r\nVia: 1.1 flotilla\r\nX-Request-Id: id-1\r\n"
#define GET "GET /x HTTP/1.1\r\nHost: h\r\nX-Request-Id: id-1\r\n\r\n"

static void a_request_is_rebuilt_for_the_instance(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, "GET /a?q=%20 HTTP/1.1\r\nHost: Shop.example:81\r\nAccept: */*\r\n"
                     "Connection: keep-alive, X-Drop\r\nX-Drop: 1\r\nKeep-Alive: 5\r\n"
                     "TE: trailers\r\nX_Under: 1\r\nX-Service: web\r\nCookie: a=b\r\n"
                     "X-Forwarded-For: 10.1.1.1\r\nX-Forwarded-For: 10.2.2.2\r\n"
                     "X-Forwarded-Proto: https\r\nX-Forwarded-Host: other\r\nX-Real-IP: 1.1.1.1\r\n"
                     "Forwarded: for=1.1.1.1\r\nX-Request-Id: id-1\r\nX-Last: z\r\n\r\n");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    peer_is(conn, "GET /a?q=%20 HTTP/1.1\r\nHost: Shop.example:81\r\nAccept: */*\r\n"
                  "Cookie: a=b\r\nX-Last: z\r\n"
                  "X-Forwarded-For: 127.0.0.1\r\nX-Forwarded-Proto: http\r\n"
                  "X-Forwarded-Host: Shop.example:81\r\nX-Forwarded-Port: 81\r\n"
                  "X-Real-IP: 127.0.0.1\r\nVia: 1.1 flotilla\r\n"
                  "X-Request-Id: id-1\r\n"
                  "TE: trailers\r\nConnection: TE\r\n\r\n");
    peer_say(conn, OK_ANSWER);
    peer_wait(client, "ok");
    rig_close();
}

static void an_answer_is_rebuilt_for_the_client(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, GET);
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    peer_say(conn,
             "HTTP/1.1 299 Fine thing\r\nServer: s\r\nDate: D\r\nConnection: keep-alive, X-Hop\r\n"
             "X-Hop: 1\r\nKeep-Alive: timeout=5\r\nX_Kept: 1\r\nX-Request-Id: theirs\r\n"
             "X-Flotilla-Reason: no_route\r\nX-Breaker: open\r\n"
             "Content-Length: 3\r\n\r\nabc");
    peer_is(client, "HTTP/1.1 299 Fine thing\r\nServer: s\r\nDate: D\r\nX_Kept: 1\r\n"
                    "Content-Length: 3\r\nX-Request-Id: id-1\r\n\r\nabc");
    rig_close();
}

static void an_answer_without_a_date_gets_one(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, GET);
    peer_say(origin_request(0, 0, "\r\n\r\n"), "HTTP/1.1 204 No Content\r\n\r\n");
    peer_wait(client, " GMT\r\nX-Request-Id: id-1\r\n\r\n");
    assert_true(peer_has(client, "HTTP/1.1 204 No Content\r\nDate: "));
    rig_close();
}

/* Enough turns for one byte to go all the way. */
static void step(void)
{
    for (int i = 0; i < 4; i++) {
        loop_turn(rig.loop, 0);
        rig_poll();
    }
}

static void messages_may_come_byte_by_byte(void **state)
{
    (void)state;
    static const char request[] =
        "POST /x HTTP/1.1\r\nHost: h\r\nX-Request-Id: id-1\r\n"
        "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n2;e=1\r\nde\r\n0\r\n"
        "T: 1\r\n\r\n";
    static const char answer[] = "HTTP/1.1 200 OK\r\nDate: D\r\nTransfer-Encoding: chunked\r\n\r\n"
                                 "2\r\nxy\r\n1\r\nz\r\n0\r\n\r\n";
    rig_open(1);
    rig_traffic("routes: [{match: /*, to: web, buffer: never}]");
    struct peer *client = rig_client();
    for (size_t i = 0; request[i] != '\0'; i++) {
        peer_send(client, request + i, 1);
        step();
    }
    struct peer *conn = origin_request(0, 0, "0\r\nT: 1\r\n\r\n");
    peer_is(conn,
            "POST /x HTTP/1.1\r\nHost: h\r\n" FORWARDED
            "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n1\r\nb\r\n1\r\nc\r\n1\r\nd\r\n1\r\ne\r\n"
            "0\r\nT: 1\r\n\r\n");
    for (size_t i = 0; answer[i] != '\0'; i++) {
        peer_send(conn, answer + i, 1);
        step();
    }
    peer_is(client, "HTTP/1.1 200 OK\r\nDate: D\r\nX-Request-Id: id-1\r\n"
                    "Transfer-Encoding: chunked\r\n\r\n1\r\nx\r\n1\r\ny\r\n1\r\nz\r\n0\r\n\r\n");
    rig_close();
}

static void both_sides_are_kept_alive(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    for (size_t i = 1; i <= 3; i++) {
        peer_say(client, GET);
        struct peer *conn = origin_conn(0, 0);
        peer_wait_count(conn, "\r\n\r\n", i);
        peer_say(conn, OK_ANSWER);
        peer_wait_count(client, "\r\n\r\nok", i);
    }
    assert_int_equal(rig_stats().connects, 1);
    assert_int_equal(rig_stats().reuses, 2);
    assert_int_equal(rig_stats().buffers, 0);
    rig_close();
}

/* The first connection of one of the first two origins, if it has got this text. */
static struct peer *conn_with(const char *text)
{
    for (size_t n = 0; n < 2; n++) {
        struct origin *origin = &rig.origins[n];
        if (origin->count > 0 && peer_has(&origin->conns[0], text)) {
            return &origin->conns[0];
        }
    }
    return NULL;
}

static void pipelined_requests_are_answered_in_order(void **state)
{
    (void)state;
    rig_open(2);
    struct peer *client = rig_client();
    peer_say(client, "GET /1 HTTP/1.1\r\nHost: h\r\n\r\nPOST /2 HTTP/1.1\r\nHost: h\r\n"
                     "Content-Length: 3\r\n\r\nabcGET /3 HTTP/1.1\r\nHost: h\r\n\r\n");
    for (size_t i = 1; i <= 3; i++) {
        char path[] = " /0 ";
        char answer[] = "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n0";
        path[2] = (char)('0' + (char)i);
        answer[sizeof(answer) - 2] = path[2];
        struct peer *conn = NULL;
        RIG_UNTIL((conn = conn_with(path)) != NULL && (i != 2 || peer_has(conn, "abc")));
        rig_settle();
        path[2]++;
        assert_null(conn_with(path));
        peer_say(conn, answer);
    }
    peer_wait(client, "\r\n\r\n3");
    const char *first = strstr(client->text, "\r\n\r\n1");
    assert_true(first != NULL && strstr(first, "\r\n\r\n2") != NULL);
    rig_close();
}

static void answers_without_body_end_with_their_head(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, "HEAD /x HTTP/1.1\r\nHost: h\r\nX-Request-Id: id-1\r\n\r\n");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    peer_say(conn, "HTTP/1.1 200 OK\r\nDate: D\r\nContent-Length: 1000\r\n\r\n");
    peer_is(client,
            "HTTP/1.1 200 OK\r\nDate: D\r\nContent-Length: 1000\r\nX-Request-Id: id-1\r\n\r\n");
    peer_say(client, GET);
    peer_wait_count(conn, "\r\n\r\n", 2);
    peer_say(conn, "HTTP/1.1 304 Not Modified\r\nDate: D\r\nContent-Length: 5\r\n\r\n");
    peer_wait(client, "HTTP/1.1 304 Not Modified\r\nDate: D\r\nContent-Length: 5\r\n");
    peer_say(client, GET);
    peer_wait_count(conn, "\r\n\r\n", 3);
    peer_say(conn, OK_ANSWER);
    peer_wait(client, "\r\n\r\nok");
    assert_int_equal(rig_stats().connects, 1);
    rig_close();
}

static void bodies_with_a_length_pass_with_it(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client,
             "PUT /x HTTP/1.1\r\nHost: h\r\nX-Request-Id: id-1\r\nContent-Length: 6\r\n\r\nabc");
    struct peer *conn = origin_request(0, 0, "\r\n\r\nabc");
    peer_say(client, "def");
    peer_is(conn, "PUT /x HTTP/1.1\r\nHost: h\r\nContent-Length: 6\r\n" FORWARDED "\r\nabcdef");
    peer_say(conn, "HTTP/1.1 200 OK\r\nDate: D\r\nContent-Length: 6\r\n\r\nuvw");
    peer_wait(client, "uvw");
    peer_say(conn, "xyz");
    peer_is(client,
            "HTTP/1.1 200 OK\r\nDate: D\r\nContent-Length: 6\r\nX-Request-Id: id-1\r\n\r\nuvwxyz");
    rig_close();
}

static void an_answer_that_ends_with_its_connection_becomes_chunked(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, GET);
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    peer_say(conn, "HTTP/1.1 200 OK\r\nDate: D\r\n\r\nabc");
    peer_wait(client, "\r\nabc\r\n");
    peer_close(conn);
    peer_is(client, "HTTP/1.1 200 OK\r\nDate: D\r\nX-Request-Id: id-1\r\n"
                    "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n");
    peer_say(client, GET);
    conn = origin_request(0, 1, "\r\n\r\n");
    peer_say(conn, OK_ANSWER);
    peer_wait(client, "\r\n\r\nok");
    rig_close();
}

static void an_http_1_0_client_gets_no_chunks(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, "GET /x HTTP/1.0\r\nConnection: keep-alive\r\nX-Request-Id: id-1\r\n\r\n");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    peer_is(conn, "GET /x HTTP/1.1\r\nHost: \r\nX-Forwarded-For: 127.0.0.1\r\n"
                  "X-Forwarded-Proto: http\r\nX-Real-IP: 127.0.0.1\r\nVia: 1.0 flotilla\r\n"
                  "X-Request-Id: id-1\r\n\r\n");
    peer_say(
        conn,
        "HTTP/1.1 200 OK\r\nDate: D\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n");
    peer_wait_end(client);
    assert_true(client->ended);
    assert_string_equal(client->text, "HTTP/1.1 200 OK\r\nDate: D\r\nX-Request-Id: id-1\r\n"
                                      "Connection: close\r\n\r\nabc");
    rig_close();
}

static void an_http_1_0_client_may_keep_its_connection(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    for (size_t i = 1; i <= 2; i++) {
        peer_say(client, "GET /x HTTP/1.0\r\nHost: h\r\nConnection: keep-alive\r\n\r\n");
        struct peer *conn = origin_conn(0, 0);
        peer_wait_count(conn, "\r\n\r\n", i);
        peer_say(conn, OK_ANSWER);
        peer_wait_count(client, "Connection: keep-alive\r\n\r\nok", i);
    }
    peer_say(client, "GET /x HTTP/1.0\r\nHost: h\r\n\r\n");
    peer_wait_count(origin_conn(0, 0), "\r\n\r\n", 3);
    peer_say(origin_conn(0, 0), OK_ANSWER);
    peer_wait(client, "Connection: close\r\n\r\nok");
    peer_wait_end(client);
    rig_close();
}

#define ASKS_TO_GO_ON                                                                              \
    "POST /x HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 3\r\n\r\n"

static void a_client_that_waits_for_100_waits_for_the_instances_word(void **state)
{
    (void)state;
    struct gateway_limits limits = GATEWAY_LIMITS_DEFAULT;
    limits.continue_timeout = CLK_S(3600);
    rig_open_with(&limits, 1);
    struct peer *client = rig_client();
    peer_say(client, ASKS_TO_GO_ON);
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    assert_true(peer_has(conn, "\r\nExpect: 100-continue\r\n"));
    rig_settle();
    assert_int_equal(client->len, 0);
    peer_say(conn, "HTTP/1.1 100 Go on\r\n\r\n");
    peer_is(client, "HTTP/1.1 100 Go on\r\n\r\n");
    peer_say(client, "abc");
    peer_wait(conn, "\r\n\r\nabc");
    peer_say(conn, OK_ANSWER);
    peer_wait(client, "\r\n\r\nok");
    /* The next one says no: the body may never come, so the connection ends. */
    peer_clear(client);
    peer_say(client, ASKS_TO_GO_ON);
    peer_wait_count(conn, "Expect", 2);
    peer_say(conn, "HTTP/1.1 417 No\r\nDate: D\r\nContent-Length: 2\r\n\r\nno");
    peer_wait_end(client);
    assert_true(peer_has(client, "HTTP/1.1 417 No\r\n"));
    assert_true(peer_has(client, "Connection: close\r\n\r\nno"));
    assert_false(peer_has(client, "100"));
    rig_close();
}

static void the_gateway_says_100_for_an_instance_that_does_not(void **state)
{
    (void)state;
    struct gateway_limits limits = GATEWAY_LIMITS_DEFAULT;
    limits.continue_timeout = CLK_MS(20);
    rig_open_with(&limits, 1);
    struct peer *client = rig_client();
    peer_say(client, ASKS_TO_GO_ON);
    peer_is(client, "HTTP/1.1 100 Continue\r\n\r\n");
    peer_say(client, "abc");
    struct peer *conn = origin_request(0, 0, "\r\n\r\nabc");
    /* Late, and known already. */
    peer_say(conn, "HTTP/1.1 100 Go on\r\n\r\n" OK_ANSWER);
    peer_wait(client, "\r\n\r\nok");
    assert_false(peer_has(client, "Go on"));
    rig_close();
}

/* The body's own time begins with 100: a shorter one must not keep the loop awake until then. */
static void who_waits_for_100_costs_nothing(void **state)
{
    (void)state;
    struct gateway_limits limits = GATEWAY_LIMITS_DEFAULT;
    limits.body_timeout = CLK_MS(1);
    limits.continue_timeout = CLK_MS(200);
    rig_open_with(&limits, 1);
    struct peer *client = rig_client();
    peer_say(client, ASKS_TO_GO_ON);
    (void)origin_request(0, 0, "\r\n\r\n");
    clk_ns end = loop_now(rig.loop) + CLK_MS(100);
    uint64_t before = loop_stats(rig.loop).turns;
    while (loop_now(rig.loop) < end) {
        loop_turn(rig.loop, CLK_MS(50));
    }
    assert_in_range(loop_stats(rig.loop).turns - before, 1, 20);
    rig_close();
}

static void an_instance_that_says_nothing_is_to_blame_not_who_waits_for_100(void **state)
{
    (void)state;
    struct gateway_limits limits = GATEWAY_LIMITS_DEFAULT;
    limits.continue_timeout = CLK_S(3600);
    rig_open_with(&limits, 1);
    rig_traffic("defaults: {timeout: 500ms}\nroutes: [{match: /*, to: web}]\n");
    struct peer *client = rig_client();
    peer_say(client, ASKS_TO_GO_ON);
    peer_wait(client, "\r\nX-Flotilla-Reason: response_timeout\r\n");
    peer_wait_end(client);
    rig_close();
}

static void an_instance_that_never_says_100_is_not_waited_for_again(void **state)
{
    (void)state;
    struct gateway_limits limits = GATEWAY_LIMITS_DEFAULT;
    limits.continue_timeout = CLK_S(3600);
    rig_open_with(&limits, 1);
    struct peer *client = rig_client();
    peer_say(client, ASKS_TO_GO_ON "abc"); /* this one does not wait */
    struct peer *conn = origin_request(0, 0, "\r\n\r\nabc");
    peer_say(conn, OK_ANSWER);
    peer_wait(client, "\r\n\r\nok");
    assert_false(peer_has(client, "100"));
    peer_clear(client);
    peer_say(client, ASKS_TO_GO_ON);
    peer_is(client, "HTTP/1.1 100 Continue\r\n\r\n");
    rig_close();
}

static void interim_answers_reach_clients_that_know_them(void **state)
{
    (void)state;
    rig_open(1);
    for (int old = 0; old <= 1; old++) {
        struct peer *client = rig_client();
        peer_say(client,
                 old ? "GET /x HTTP/1.0\r\nHost: h\r\n\r\n" : "GET /x HTTP/1.1\r\nHost: h\r\n\r\n");
        struct peer *conn = origin_conn(0, 0);
        peer_wait_count(conn, "\r\n\r\n", (size_t)old + 1);
        peer_say(conn, "HTTP/1.1 102 Processing\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: x\r\n"
                       "Connection: Secret\r\nSecret: y\r\n\r\n");
        if (!old) {
            peer_is(client, "HTTP/1.1 102 Processing\r\n\r\n"
                            "HTTP/1.1 103 Early Hints\r\nLink: x\r\n\r\n");
        }
        peer_say(conn, OK_ANSWER);
        peer_wait(client, "\r\n\r\nok");
        assert_true(!old || !peer_has(client, "Hints"));
    }
    rig_close();
}

/* As programs do that close without having read the body: no length, and a reset. */
static void an_early_answer_that_ends_by_a_reset_arrives_whole(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, "POST /x HTTP/1.1\r\nHost: h\r\nContent-Length: 6\r\n\r\nabc");
    struct peer *conn = origin_request(0, 0, "\r\n\r\nabc");
    peer_say(conn, "HTTP/1.0 413 Too much\r\n\r\nno");
    peer_wait(client, "\r\n\r\n2\r\nno\r\n");
    peer_reset(conn);
    peer_wait(client, "\r\n\r\n2\r\nno\r\n0\r\n\r\n");
    assert_false(client->reset);
    rig_close();
}

static void an_early_answer_leaves_a_short_rest_to_be_dropped(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, "POST /x HTTP/1.1\r\nHost: h\r\nContent-Length: 6\r\n\r\nabc");
    struct peer *conn = origin_request(0, 0, "\r\n\r\nabc");
    peer_say(conn, "HTTP/1.1 413 Too much\r\nContent-Length: 2\r\n\r\nno");
    peer_wait(client, "\r\n\r\nno");
    assert_false(peer_has(client, "Connection: close"));
    peer_wait_end(conn); /* it would take the rest for a request */
    peer_say(client, "defGET /next HTTP/1.1\r\nHost: h\r\n\r\n");
    conn = origin_request(0, 1, "\r\n\r\n");
    assert_true(strncmp(conn->text, "GET /next ", 10) == 0);
    rig_close();
}

static void an_early_answer_before_a_long_rest_ends_both_connections(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, "POST /x HTTP/1.1\r\nHost: h\r\nContent-Length: 100000\r\n\r\nabc");
    struct peer *conn = origin_request(0, 0, "\r\n\r\nabc");
    peer_say(conn, "HTTP/1.1 413 Too much\r\nContent-Length: 2\r\n\r\nno");
    peer_wait(client, "Connection: close\r\n\r\nno");
    peer_wait_end(client);
    peer_wait_end(conn);
    rig_close();
}

static void an_absolute_target_is_taken_apart(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, "GET http://real.example:99/p?q HTTP/1.1\r\nHost: other\r\n\r\n");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    assert_true(peer_has(conn, "GET /p?q HTTP/1.1\r\nHost: real.example:99\r\n"));
    assert_true(peer_has(conn, "X-Forwarded-Host: real.example:99\r\n"));
    peer_say(conn, OK_ANSWER);
    peer_wait(client, "ok");
    peer_say(client, "OPTIONS * HTTP/1.1\r\nHost: h\r\n\r\n");
    peer_wait(conn, "OPTIONS * HTTP/1.1\r\nHost: h\r\n");
    peer_say(conn, OK_ANSWER);
    peer_wait_count(client, "ok", 2);
    peer_say(client, "GET http://real.example?q HTTP/1.1\r\nHost: other\r\n\r\n");
    peer_wait(conn, "GET /?q HTTP/1.1\r\nHost: real.example\r\n");
    rig_close();
}

static void request_ids_are_kept_when_sound_and_made_when_not(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    static const char *const bad[] = {"X-Request-Id: a b\r\n", "X-Request-Id: \r\n", "",
                                      "X-Request-Id: a\r\nX-Request-Id: b\r\n",
                                      "X-Request-Id: a\"b\r\n"};
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        peer_clear(client);
        peer_say(client, "GET /x HTTP/1.1\r\nHost: h\r\n");
        peer_say(client, bad[i]);
        peer_say(client, "\r\n");
        struct peer *conn = origin_request(0, 0, "\r\n\r\n");
        const char *id = strstr(conn->text, "X-Request-Id: ");
        assert_non_null(id);
        char line[64] = {0};
        memcpy(line, id, strcspn(id, "\r"));
        assert_int_equal(strlen(line), strlen("X-Request-Id: ") + 32);
        assert_null(strstr(id + 1, "X-Request-Id"));
        peer_clear(conn);
        peer_say(conn, OK_ANSWER);
        peer_wait(client, "ok");
        assert_true(peer_has(client, line));
    }
    rig_close();
}

static void the_path_is_normalised_once_and_routed_so(void **state)
{
    (void)state;
    rig_open(1);
    rig_traffic("routes: [{match: /api/*, to: web}]");
    struct peer *client = rig_client();
    peer_say(client, "GET /x/../%61pi/./y%2fz?a=../b HTTP/1.1\r\nHost: h\r\n\r\n");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    assert_true(peer_has(conn, "GET /api/y%2Fz?a=../b HTTP/1.1\r\n"));
    rig_close();
}

static void routes_choose_by_host_and_path_and_follow_changes(void **state)
{
    (void)state;
    static const size_t one[] = {1};
    static const size_t two[] = {2};
    rig_open(1);
    rig_traffic("routes:\n"
                "  - {match: /*, to: web}\n"
                "  - {match: /api/*, to: api}\n"
                "  - {match: shop.example/api/*, to: shop}\n");
    rig_service("api", one, 1);
    rig_service("shop", two, 1);
    struct peer *client = rig_client();
    peer_say(client, "GET /apix HTTP/1.1\r\nHost: h\r\n\r\n");
    peer_say(origin_request(0, 0, "/apix"), OK_ANSWER);
    peer_wait_count(client, "ok", 1);
    peer_say(client, "GET /api/x HTTP/1.1\r\nHost: h\r\n\r\n");
    peer_say(origin_request(1, 0, "/api/x"), OK_ANSWER);
    peer_wait_count(client, "ok", 2);
    peer_say(client, "GET /api/x HTTP/1.1\r\nHost: SHOP.example:8080\r\n\r\n");
    peer_say(origin_request(2, 0, "/api/x"), OK_ANSWER);
    peer_wait_count(client, "ok", 3);
    rig_traffic("routes: [{match: /*, to: api}]");
    peer_say(client, "GET /other HTTP/1.1\r\nHost: shop.example\r\n\r\n");
    peer_say(origin_request(1, 0, "/other"), OK_ANSWER);
    peer_wait_count(client, "ok", 4);
    rig_close();
}

static void a_service_may_be_addressed_by_name(void **state)
{
    (void)state;
    static const size_t two[] = {2};
    rig_open(1);
    rig_service("billing", two, 1);
    struct peer *client = rig_client();
    peer_say(client, "GET /x HTTP/1.1\r\nHost: h\r\nX-Service: Billing\r\n\r\n");
    struct peer *conn = origin_request(2, 0, "\r\n\r\n");
    assert_false(peer_has(conn, "X-Service"));
    rig_close();
}

static void a_service_may_be_named_by_a_path_that_is_taken_off(void **state)
{
    (void)state;
    static const size_t two[] = {2};
    rig_open(1);
    rig_service("billing", two, 1);
    peer_say(rig_client(), "GET /.key/billing/x?y HTTP/1.1\r\nHost: h\r\n\r\n");
    (void)origin_request(2, 0, "GET /x?y HTTP/1.1\r\n");
    peer_say(rig_client(), "GET /.key/billing?y HTTP/1.1\r\nHost: h\r\n\r\n");
    (void)origin_request(2, 1, "GET /?y HTTP/1.1\r\n");
    peer_say(rig_client(), "GET /.kez/billing/x HTTP/1.1\r\nHost: h\r\n\r\n");
    (void)origin_request(0, 0, "GET /.kez/billing/x HTTP/1.1\r\n");
    peer_say(rig_client(), "GET /.key/~cart/billing/z HTTP/1.1\r\nHost: h\r\n\r\n");
    (void)origin_request(2, 2, "GET /z HTTP/1.1\r\n");
    rig_close();
}

static void an_absolute_target_names_a_registered_service(void **state)
{
    (void)state;
    static const size_t two[] = {2};
    rig_open(1);
    rig_traffic("routes: [{match: /in/*, to: web}]");
    rig_service("billing", two, 1);
    struct peer *client = rig_client();
    peer_say(client, "GET http://Billing:8080/x HTTP/1.1\r\nHost: h\r\n\r\n");
    struct peer *conn = origin_request(2, 0, "\r\n\r\n");
    assert_true(peer_has(conn, "GET /x HTTP/1.1\r\nHost: Billing:8080\r\n"));
    peer_say(conn, OK_ANSWER);
    peer_wait(client, "ok");
    /* Others are no way out: the routes decide. */
    peer_say(client, "GET http://example.com/ HTTP/1.1\r\nHost: example.com\r\n\r\n");
    peer_wait(client, "X-Flotilla-Reason: no_route\r\n");
    rig_close();
}

static void a_client_that_asks_for_close_is_closed_after_its_answer(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, "GET /x HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n");
    peer_say(origin_request(0, 0, "\r\n\r\n"), OK_ANSWER);
    peer_wait(client, "Connection: close\r\n\r\nok");
    peer_wait_end(client);
    assert_int_equal(rig_stats().upstreams_idle, 1);
    rig_close();
}

static void a_client_that_has_finished_sending_gets_its_answer(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, GET);
    assert_int_equal(shutdown(client->fd, SHUT_WR), 0);
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    rig_settle();
    peer_say(conn, OK_ANSWER);
    peer_wait(client, "ok");
    peer_wait_end(client);
    assert_true(client->ended);
    rig_close();
}

static void a_client_that_leaves_ends_its_request(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, GET);
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    peer_reset(client);
    peer_wait_end(conn);
    assert_non_null(strstr(rig_log(), "\"status\":0,\"reason\":\"client_closed\""));
    /* In the middle of its body, FIN is enough. */
    client = rig_client();
    peer_say(client, "POST /x HTTP/1.1\r\nHost: h\r\nContent-Length: 10\r\n\r\nabc");
    conn = origin_request(0, 1, "abc");
    peer_close(client);
    peer_wait_end(conn);
    assert_int_equal(rig_stats().upstreams, 0);
    rig_close();
}

static void every_request_has_a_line_in_the_log(void **state)
{
    (void)state;
    static const char request[] =
        "GET /p?secret=1 HTTP/1.1\r\nHost: h:1\r\nX-Request-Id: id-1\r\n\r\n";
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, request);
    peer_say(origin_request(0, 0, "\r\n\r\n"), OK_ANSWER);
    peer_wait(client, "ok");
    char address[NET_ADDR_TEXT_MAX];
    char expected[300];
    (void)snprintf(expected, sizeof(expected),
                   "\",\"sampled\":true,\"client\":\"127.0.0.1\",\"method\":\"GET\","
                   "\"host\":\"h:1\",\"path\":\"/p\",\"status\":200,\"reason\":\"\","
                   "\"route\":\"all\",\"service\":\"web\",\"endpoint\":\"%s\",\"attempts\":1,"
                   "\"duration_us\":",
                   net_addr_format(&rig.origins[0].addr, address));
    const char *line = strstr(rig_log(), expected);
    assert_non_null(line);
    (void)snprintf(expected, sizeof(expected), ",\"bytes_in\":%zu,\"bytes_out\":%zu}\n",
                   strlen(request), client->len);
    assert_non_null(strstr(line, expected));
    assert_non_null(strstr(rig_log(), "\"request_id\":\"id-1\",\"trace_id\":\""));
    assert_null(strstr(rig_log(), "secret"));
    rig_close();
}

/* Both instances are asked for the first time: the connection is not a pooled one. */
static struct peer *ask_one_that_dies(struct peer *client, const char *request, size_t *ret_other)
{
    peer_say(client, request);
    RIG_UNTIL(rig.origins[0].count + rig.origins[1].count > 0);
    size_t number = rig.origins[0].count > 0 ? 0 : 1;
    peer_close(origin_request(number, 0, "\r\n\r\n"));
    *ret_other = 1 - number;
    return client;
}

static void the_death_of_an_instance_is_not_seen_by_idempotent_requests(void **state)
{
    (void)state;
    size_t other = 0;
    rig_open(2);
    struct peer *client = ask_one_that_dies(rig_client(), GET, &other);
    peer_say(origin_request(other, 0, "GET /x"), OK_ANSWER);
    peer_wait(client, "\r\n\r\nok");
    assert_int_equal(rig_stats().retries, 1);
    rig_close();
    rig_open(2);
    client = ask_one_that_dies(rig_client(), "POST /x HTTP/1.1\r\nHost: h\r\n\r\n", &other);
    peer_wait(client, "X-Flotilla-Reason: upstream_closed");
    assert_int_equal(rig_stats().retries, 0);
    rig_close();
}

static void behind_a_load_balancer_the_client_is_who_that_says(void **state)
{
    (void)state;
    static const char preface[] = "PROXY TCP4 192.0.2.1 198.51.100.2 56324 443\r\n";
    rig_open_behind_proxy();
    struct peer *client = rig_client();
    for (size_t i = 0; preface[i] != '\0'; i++) {
        peer_send(client, preface + i, 1);
        step();
    }
    peer_say(client, GET);
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    assert_true(peer_has(conn, "X-Forwarded-For: 192.0.2.1\r\n"));
    peer_say(conn, OK_ANSWER);
    peer_wait(client, "ok");
    assert_non_null(strstr(rig_log(), "\"client\":\"192.0.2.1\""));
    /* With its head in one piece, and the next request without another one. */
    client = rig_client();
    peer_say(client, "PROXY UNKNOWN\r\n" GET);
    peer_wait(conn, "X-Forwarded-For: 127.0.0.1\r\n");
    peer_say(conn, OK_ANSWER);
    peer_wait(client, "ok");
    peer_clear(conn);
    peer_say(client, GET);
    peer_wait(conn, "X-Forwarded-For: 127.0.0.1\r\n");
    /* Nothing else is taken, nor answered. */
    client = rig_client();
    peer_say(client, GET);
    peer_wait_end(client);
    assert_int_equal(client->len, 0);
    rig_close();
}

/* What others say of it never counts: the first test of this file. */
static void a_proxy_that_ends_tls_says_how_its_clients_came(void **state)
{
    (void)state;
    static const char *const said[][2] = {
        {"X-Forwarded-Proto: https\r\n", "X-Forwarded-Proto: https\r\n"},
        {"X-Forwarded-Proto: http\r\n", "X-Forwarded-Proto: http\r\n"},
        {"", "X-Forwarded-Proto: http\r\n"},
        {"X-Forwarded-Proto: https\r\nX-Forwarded-Proto: http\r\n", "X-Forwarded-Proto: http\r\n"},
        {"X-Forwarded-Proto: https, http\r\n", "X-Forwarded-Proto: http\r\n"},
    };
    rig_open_behind_tls(false);
    struct peer *client = rig_client();
    struct peer *conn = NULL;
    for (size_t i = 0; i < sizeof(said) / sizeof(said[0]); i++) {
        peer_say(client, "GET /x HTTP/1.1\r\nHost: h\r\n");
        peer_say(client, said[i][0]);
        peer_say(client, "\r\n");
        conn = origin_request(0, 0, "\r\n\r\n");
        peer_wait(conn, said[i][1]);
        peer_clear(conn);
        peer_say(conn, OK_ANSWER);
        peer_wait_count(client, "ok", i + 1);
    }
    rig_close();
}

static void a_client_cannot_say_who_it_is(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, "PROXY TCP4 192.0.2.1 198.51.100.2 56324 443\r\n" GET);
    peer_wait(client, "HTTP/1.1 400 ");
    peer_wait_end(client);
    assert_int_equal(rig.origins[0].count, 0);
    rig_close();
}

static void who_comes_from_outside_reaches_what_routes_lead_to(void **state)
{
    (void)state;
    static const size_t one[] = {1};
    static const char *const clients[] = {"PROXY UNKNOWN\r\n",
                                          "PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n",
                                          "PROXY TCP4 127.0.0.1 127.0.0.1 1 2\r\n"};
    static const char *const requests[] = {"GET /x HTTP/1.1\r\nHost: h\r\nX-Service: inner\r\n\r\n",
                                           "GET /x HTTP/1.1\r\nHost: inner\r\n\r\n",
                                           "GET /.key/inner/x HTTP/1.1\r\nHost: h\r\n\r\n",
                                           "GET http://inner/x HTTP/1.1\r\nHost: inner\r\n\r\n"};
    rig_open_behind_proxy();
    rig.origins[0].answer = OK_ANSWER;
    rig.origins[1].answer = OK_ANSWER;
    rig_service("inner", one, 1);
    for (size_t i = 0; i < 3; i++) {
        struct peer *client = rig_client();
        peer_say(client, clients[i]);
        for (size_t k = 0; k < 4; k++) {
            peer_clear(client);
            peer_say(client, requests[k]);
            peer_wait(client, "ok");
        }
        assert_int_equal(rig.origins[1].answered, i < 2 ? 0 : 4);
    }
    rig_close();
}

static void who_comes_through_a_proxy_that_ends_tls_is_no_local_program(void **state)
{
    (void)state;
    static const size_t one[] = {1};
    for (size_t calls = 0; calls < 2; calls++) {
        rig_open_behind_tls(calls == 1);
        rig.origins[0].answer = OK_ANSWER;
        rig.origins[1].answer = OK_ANSWER;
        rig_service("inner", one, 1);
        struct peer *client = rig_client();
        peer_say(client, "GET /x HTTP/1.1\r\nHost: inner\r\nX-Service: inner\r\n\r\n");
        peer_wait(client, "ok");
        assert_int_equal(rig.origins[1].answered, calls);
        rig_close();
    }
}

/* RFC 9110 section 7.6.2. */
static void options_and_trace_go_as_far_as_they_may(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, "OPTIONS / HTTP/1.1\r\nHost: h\r\nMax-Forwards: 1\r\n\r\n");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    assert_true(peer_has(conn, "\r\nMax-Forwards: 0\r\n"));
    assert_false(peer_has(conn, "Max-Forwards: 1"));
    peer_say(conn, OK_ANSWER);
    peer_wait(client, "ok");
    peer_clear(client);
    peer_clear(conn);
    peer_say(client, "OPTIONS / HTTP/1.1\r\nHost: h\r\nMax-Forwards: 0\r\n\r\n");
    peer_wait(client, "HTTP/1.1 200 OK\r\n");
    peer_wait(client, "\r\nAllow: GET, ");
    peer_clear(client);
    peer_say(client, "TRACE /a?b HTTP/1.1\r\nHost: h\r\nCookie: c\r\nmax-forwards: 0\r\n\r\n");
    peer_wait(client, "\r\nContent-Type: message/http\r\n");
    peer_wait(client, "\r\n\r\nTRACE /a?b HTTP/1.1\r\nHost: h\r\nmax-forwards: 0\r\n\r\n");
    peer_clear(client);
    /* For others it means nothing. */
    peer_say(client, "GET / HTTP/1.1\r\nHost: h\r\nMax-Forwards: 0\r\n\r\n");
    peer_wait(conn, "\r\n\r\n");
    assert_true(strncmp(conn->text, "GET / HTTP/1.1\r\n", 16) == 0);
    assert_true(peer_has(conn, "\r\nMax-Forwards: 0\r\n"));
    peer_say(conn, OK_ANSWER);
    peer_wait(client, "ok");
    rig_close();
}

/* RFC 9110 section 7.6.3. */
static void who_takes_the_gateway_for_its_proxy_hears_of_it(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, "GET http://h/ HTTP/1.1\r\nHost: h\r\nX-Request-Id: id-1\r\n\r\n");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    peer_say(conn, "HTTP/1.0 200 OK\r\nVia: 1.1 a\r\nDate: D\r\nContent-Length: 0\r\n\r\n");
    peer_is(client, "HTTP/1.1 200 OK\r\nVia: 1.1 a\r\nDate: D\r\nContent-Length: 0\r\n"
                    "X-Request-Id: id-1\r\nVia: 1.0 flotilla\r\n\r\n");
    rig_close();
}

/* RFC 9110 section 15.5.22. */
static void an_instance_that_wants_another_protocol_says_which(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, GET);
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    peer_say(conn, "HTTP/1.1 426 Upgrade Required\r\nDate: D\r\nConnection: upgrade\r\n"
                   "Upgrade: websocket\r\nContent-Length: 0\r\n\r\n");
    peer_is(client, "HTTP/1.1 426 Upgrade Required\r\nDate: D\r\nContent-Length: 0\r\n"
                    "X-Request-Id: id-1\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n");
    rig_close();
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_request_is_rebuilt_for_the_instance),
        cmocka_unit_test(an_answer_is_rebuilt_for_the_client),
        cmocka_unit_test(an_answer_without_a_date_gets_one),
        cmocka_unit_test(messages_may_come_byte_by_byte),
        cmocka_unit_test(both_sides_are_kept_alive),
        cmocka_unit_test(pipelined_requests_are_answered_in_order),
        cmocka_unit_test(answers_without_body_end_with_their_head),
        cmocka_unit_test(bodies_with_a_length_pass_with_it),
        cmocka_unit_test(an_answer_that_ends_with_its_connection_becomes_chunked),
        cmocka_unit_test(an_http_1_0_client_gets_no_chunks),
        cmocka_unit_test(an_http_1_0_client_may_keep_its_connection),
        cmocka_unit_test(a_client_that_waits_for_100_waits_for_the_instances_word),
        cmocka_unit_test(the_gateway_says_100_for_an_instance_that_does_not),
        cmocka_unit_test(who_waits_for_100_costs_nothing),
        cmocka_unit_test(an_instance_that_says_nothing_is_to_blame_not_who_waits_for_100),
        cmocka_unit_test(an_instance_that_never_says_100_is_not_waited_for_again),
        cmocka_unit_test(interim_answers_reach_clients_that_know_them),
        cmocka_unit_test(an_early_answer_that_ends_by_a_reset_arrives_whole),
        cmocka_unit_test(an_early_answer_leaves_a_short_rest_to_be_dropped),
        cmocka_unit_test(an_early_answer_before_a_long_rest_ends_both_connections),
        cmocka_unit_test(an_absolute_target_is_taken_apart),
        cmocka_unit_test(request_ids_are_kept_when_sound_and_made_when_not),
        cmocka_unit_test(the_path_is_normalised_once_and_routed_so),
        cmocka_unit_test(routes_choose_by_host_and_path_and_follow_changes),
        cmocka_unit_test(a_service_may_be_addressed_by_name),
        cmocka_unit_test(a_service_may_be_named_by_a_path_that_is_taken_off),
        cmocka_unit_test(an_absolute_target_names_a_registered_service),
        cmocka_unit_test(behind_a_load_balancer_the_client_is_who_that_says),
        cmocka_unit_test(a_proxy_that_ends_tls_says_how_its_clients_came),
        cmocka_unit_test(a_client_cannot_say_who_it_is),
        cmocka_unit_test(a_client_that_asks_for_close_is_closed_after_its_answer),
        cmocka_unit_test(a_client_that_has_finished_sending_gets_its_answer),
        cmocka_unit_test(a_client_that_leaves_ends_its_request),
        cmocka_unit_test(every_request_has_a_line_in_the_log),
        cmocka_unit_test(the_death_of_an_instance_is_not_seen_by_idempotent_requests),
        cmocka_unit_test(who_comes_from_outside_reaches_what_routes_lead_to),
        cmocka_unit_test(who_comes_through_a_proxy_that_ends_tls_is_no_local_program),
        cmocka_unit_test(options_and_trace_go_as_far_as_they_may),
        cmocka_unit_test(who_takes_the_gateway_for_its_proxy_hears_of_it),
        cmocka_unit_test(an_instance_that_wants_another_protocol_says_which),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
