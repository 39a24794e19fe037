/* What a route changes on the way: paths, hosts, fields, and answers of the gateway's own. */
#include "gateway_rig.h"

#include "http1/http1_body.h"

#include <string.h>
#include <zlib.h>

static struct peer *ask(const char *request)
{
    struct peer *client = rig_client();
    peer_say(client, request);
    return client;
}

static void paths_and_hosts_are_rewritten_for_the_instance(void **state)
{
    (void)state;

    static const struct {
        const char *file;
        const char *line;
        const char *sent;
    } cases[] = {
        {"routes: [{match: /api/*, to: web, rewrite: {strip: /api}}]", "/api/v1/x?q=1",
         "GET /v1/x?q=1 HTTP/1.1\r\nHost: h:80\r\n"},
        {"routes: [{match: /api/*, to: web, rewrite: {strip: /api}}]", "/api",
         "GET / HTTP/1.1\r\nHost: h:80\r\n"},
        {"routes: [{match: /old/*, to: web, rewrite: {prefix: /new/place}}]", "/old/x/../y%2f",
         "GET /new/place/y%2F HTTP/1.1\r\nHost: h:80\r\n"},
        {"routes: [{match: /*, to: web, rewrite: {path: /one, host: inner.example}}]", "/a?b",
         "GET /one?b HTTP/1.1\r\nHost: inner.example\r\n"},
    };

    rig_open(1);
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char request[200];
        rig_traffic(cases[i].file);
        (void)snprintf(request, sizeof(request), "GET %s HTTP/1.1\r\nHost: h:80\r\n\r\n",
                       cases[i].line);
        struct peer *client = ask(request);
        struct peer *conn = origin_request(0, 0, "\r\n\r\n");
        assert_true(strncmp(conn->text, cases[i].sent, strlen(cases[i].sent)) == 0);
        assert_true(peer_has(conn, "X-Forwarded-Host: h:80\r\n"));
        peer_clear(conn);
        peer_say(conn, OK_ANSWER);
        peer_wait(client, "ok");
    }
    /* The log has what the client asked for. */
    assert_non_null(strstr(rig_log(), "\"host\":\"h:80\",\"path\":\"/old/y%2F\""));
    rig_close();
}

/* What the client gets when an instance answers with this line; A stands for its own port. */
static void assert_passed(const char *line, const char *expected)
{
    char answer[600];
    const char *port = strstr(line, ":A/");
    struct peer *client = ask("GET /old/docs HTTP/1.1\r\nHost: Shop.example:8080\r\n\r\n");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    if (port != NULL) {
        (void)snprintf(answer, sizeof(answer), "%.*s:%u%s", (int)(port - line), line,
                       net_addr_port(&rig.origins[0].addr), port + 2);
    } else {
        (void)snprintf(answer, sizeof(answer), "%s", line);
    }
    peer_clear(conn);
    peer_say(conn, "HTTP/1.1 200 OK\r\nX: y\r\n");
    peer_say(conn, answer);
    peer_say(conn, "\r\nContent-Length: 2\r\n\r\nok");
    peer_wait(client, "ok");
    (void)snprintf(answer, sizeof(answer), "\r\n%s\r\n", expected);
    if (!peer_has(client, answer)) {
        fail_msg("%s is not %s in %s", line, expected, client->text);
    }
    peer_close(client);
}

static void places_in_answers_are_what_clients_call_them(void **state)
{
    (void)state;

    static const char *const rows[][2] = {
        {"Location: /docs/?a=/b#c", "Location: /old/docs/?a=/b#c"},
        {"Location: /", "Location: /old/"},
        {"location:/docs/", "location: /old/docs/"},
        {"Location: http://127.0.0.1:A/docs/", "Location: /old/docs/"},
        {"Location: http://shop.example:8080/docs/",
         "Location: http://shop.example:8080/old/docs/"},
        {"Location: https://shop.example:8080", "Location: https://shop.example:8080/old/"},
        {"Location: //shop.example:8080/x", "Location: //shop.example:8080/old/x"},
        {"Location: http://localhost:A/docs/", "Location: /old/docs/"},
        {"Location: /old/docs/", "Location: /old/docs/"},
        {"Location: docs/", "Location: docs/"},
        {"Location: ?a", "Location: ?a"},
        {"Location: http://elsewhere.example/docs/", "Location: http://elsewhere.example/docs/"},
        {"Location: http://shop.example/docs/", "Location: http://shop.example/docs/"},
        {"Location: //evil.example/docs/", "Location: //evil.example/docs/"},
        {"Location: mailto:a@shop.example", "Location: mailto:a@shop.example"},
        {"Location: http:docs", "Location: http:docs"},
        {"Location:", "Location:"},
        {"Content-Location: /docs/index.html", "Content-Location: /old/docs/index.html"},
        {"Refresh: 5; URL=/docs/", "Refresh: 5; URL=/old/docs/"},
        {"Refresh: 5", "Refresh: 5"},
        {"Refresh: 5; x=/docs", "Refresh: 5; x=/docs"},
        {"Set-Cookie: a=/b; path=/docs; Secure", "Set-Cookie: a=/b; path=/old/docs; Secure"},
        {"Set-Cookie: a=b; Path=/x; HttpOnly; Path = /y",
         "Set-Cookie: a=b; Path=/x; HttpOnly; Path = /old/y"},
        {"Set-Cookie: a=b; Path=/", "Set-Cookie: a=b; Path=/"},
        {"Set-Cookie: path=/docs", "Set-Cookie: path=/docs"},
        {"Set-Cookie: a=b; Path=/old", "Set-Cookie: a=b; Path=/old"},
        {"X-Location: /docs", "X-Location: /docs"},
    };

    rig_open(1);
    rig_traffic("routes: [{match: /old/*, to: web, rewrite: {strip: /old}}]");
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        assert_passed(rows[i][0], rows[i][1]);
    }
    rig_traffic("routes: [{match: /old/*, to: web, rewrite: {prefix: /app, host: inner.example}}]");
    assert_passed("Location: http://inner.example/app/x", "Location: /old/x");
    assert_passed("Location: https://inner.example/elsewhere", "Location: /elsewhere");
    assert_passed("Set-Cookie: a=b; Path=/app", "Set-Cookie: a=b; Path=/old");
    rig_traffic("routes: [{match: /*, to: web}]");
    assert_passed("Location: http://127.0.0.1:A/docs/", "Location: /docs/");
    assert_passed("Location: http://127.0.0.1:A//evil.example/", "Location: /.//evil.example/");
    assert_passed("Location: /docs/", "Location: /docs/");
    rig_traffic("routes: [{match: /old/*, to: web, rewrite: {strip: /old, own_cookies: true}}]");
    assert_passed("Set-Cookie: a=b; Path=/; Secure", "Set-Cookie: a=b; Path=/old; Secure");
    rig_traffic("routes: [{match: /old/*, to: web, rewrite: {strip: /old, one_way: true}}]");
    assert_passed("Location: /docs/", "Location: /docs/");
    rig_close();
}

static void an_instance_is_told_the_prefix_that_it_does_not_see(void **state)
{
    (void)state;
    rig_open(1);
    rig_traffic("routes:\n"
                "- {match: /old/*, to: web, rewrite: {strip: /old}}\n"
                "- {match: /new/*, to: web, rewrite: {prefix: /app}}\n"
                "- {match: /mine/*, to: web, rewrite: {strip: /mine},"
                " request: {set: {X-Forwarded-Prefix: /other}}}\n");
    (void)ask("GET /old/docs HTTP/1.1\r\nHost: h\r\nX-Forwarded-Prefix: /x\r\n\r\n");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    assert_true(peer_has(conn, "\r\nX-Forwarded-Prefix: /old\r\n"));
    assert_false(peer_has(conn, "/x"));
    (void)ask("GET /new/docs HTTP/1.1\r\nHost: h\r\n\r\n");
    assert_false(peer_has(origin_request(0, 1, "\r\n\r\n"), "X-Forwarded-Prefix"));
    (void)ask("GET /mine/docs HTTP/1.1\r\nHost: h\r\n\r\n");
    conn = origin_request(0, 2, "\r\n\r\n");
    assert_true(peer_has(conn, "\r\nX-Forwarded-Prefix: /other\r\n"));
    assert_false(peer_has(conn, "/mine"));
    rig_close();
}

static void fields_are_set_added_and_removed(void **state)
{
    (void)state;
    rig_open(1);
    rig_traffic("routes:\n"
                "- match: /*\n"
                "  to: web\n"
                "  request:\n"
                "    set: {X-Env: prod, X-Forwarded-Proto: https}\n"
                "    add: {Via: '1.1 gw'}\n"
                "    remove: [X-Debug, cookie]\n"
                "  response:\n"
                "    set: {Cache-Control: no-store}\n"
                "    add: {X-Extra: '1'}\n"
                "    remove: [Server]\n");
    struct peer *client =
        ask("GET / HTTP/1.1\r\nHost: h\r\nX-Env: a\r\nx-env: b\r\nX-DEBUG: 1\r\nCookie: c\r\n"
            "Via: 1.0 x\r\nX-Request-Id: id-1\r\n\r\n");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    peer_is(conn, "GET / HTTP/1.1\r\nHost: h\r\nVia: 1.0 x\r\nX-Forwarded-For: 127.0.0.1\r\n"
                  "X-Forwarded-Host: h\r\nX-Real-IP: 127.0.0.1\r\nVia: 1.1 flotilla\r\n"
                  "X-Request-Id: id-1\r\n"
                  "X-Env: prod\r\n"
                  "X-Forwarded-Proto: https\r\nVia: 1.1 gw\r\n\r\n");
    peer_say(conn, "HTTP/1.1 200 OK\r\nServer: s\r\nDate: D\r\nCache-Control: public\r\n"
                   "Content-Length: 2\r\n\r\nok");
    peer_is(client, "HTTP/1.1 200 OK\r\nDate: D\r\nContent-Length: 2\r\nX-Request-Id: id-1\r\n"
                    "Cache-Control: no-store\r\nX-Extra: 1\r\n\r\nok");
    rig_close();
}

static void redirects_name_the_other_place(void **state)
{
    (void)state;

    static const struct {
        const char *file;
        const char *answer;
    } cases[] = {
        {"routes: [{match: /a/*, redirect: {scheme: https}}]",
         "302 Found\r\nDate: %\r\nContent-Length: 0\r\nLocation: https://h/a/b?c=d\r\n"},
        {"routes: [{match: /a/*, redirect: {host: new.example, code: 301}}]",
         "301 Moved Permanently\r\nDate: %\r\nContent-Length: 0\r\n"
         "Location: //new.example/a/b?c=d\r\n"},
        {"routes: [{match: /a/*, redirect: {prefix: /z, port: 8443, scheme: https, code: 308}}]",
         "308 Permanent Redirect\r\nDate: %\r\nContent-Length: 0\r\n"
         "Location: https://h:8443/z/b?c=d\r\n"},
        {"routes: [{match: /a/*, redirect: {path: /only, code: 303}}]",
         "303 See Other\r\nDate: %\r\nContent-Length: 0\r\nLocation: /only?c=d\r\n"},
    };

    rig_open(1);
    struct peer *client = rig_client();
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        rig_traffic(cases[i].file);
        peer_clear(client);
        peer_say(client, "GET /a/b?c=d HTTP/1.1\r\nHost: h:80\r\n\r\n");
        peer_wait(client, "\r\n\r\n");
        const char *date = strchr(cases[i].answer, '%');
        assert_non_null(strstr(client->text, date + 1));
        assert_true(strncmp(client->text + 9, cases[i].answer, (size_t)(date - cases[i].answer)) ==
                    0);
    }
    assert_int_equal(rig.origins[0].count, 0);
    rig_close();
}

static void what_a_route_says_of_the_gateway_s_own_fields_is_said_once(void **state)
{
    (void)state;
    rig_open(1);
    rig_traffic("routes: [{match: /*, to: web, response: {set: {Date: D, X-Request-Id: mine}}}]");
    struct peer *client = ask("GET / HTTP/1.1\r\nHost: h\r\nX-Request-Id: id-1\r\n\r\n");
    peer_say(origin_request(0, 0, "\r\n\r\n"), "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok");
    peer_is(client, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nDate: D\r\nX-Request-Id: mine\r\n"
                    "\r\nok");
    rig_close();
}

/* "//evil.example" alone would be another host. */
static void a_redirect_without_a_host_stays_at_the_client_s(void **state)
{
    (void)state;
    rig_open(1);
    rig_traffic("routes: [{match: /a/*, redirect: {strip: /a}}]");
    struct peer *client = ask("GET /a//evil.example/x?y HTTP/1.1\r\nHost: h\r\n\r\n");
    peer_wait(client, "\r\nLocation: /.//evil.example/x?y\r\n");
    rig_close();
}

static void scripts_of_named_origins_may_ask_and_read(void **state)
{
    (void)state;
    rig_open(1);
    rig_traffic("routes:\n"
                "- match: /*\n"
                "  to: web\n"
                "  methods: [GET, PUT]\n"
                "  cors: {origins: ['https://shop.example', 'http://a:1'], credentials: true,"
                " headers: [X-A, X-B], expose: [X-C], max_age: 10m}\n");
    struct peer *client = ask("OPTIONS /x HTTP/1.1\r\nHost: h\r\nOrigin: https://shop.example\r\n"
                              "Access-Control-Request-Method: PUT\r\nX-Request-Id: i\r\n\r\n");
    peer_wait(client, "\r\n\r\n");
    assert_true(strncmp(client->text, "HTTP/1.1 204 No Content\r\nDate: ", 31) == 0);
    assert_non_null(strstr(client->text, "GMT\r\nAccess-Control-Allow-Methods: GET, PUT\r\n"
                                         "Access-Control-Allow-Headers: X-A, X-B\r\n"
                                         "Access-Control-Max-Age: 600\r\nVary: Origin\r\n"
                                         "Access-Control-Allow-Origin: https://shop.example\r\n"
                                         "Access-Control-Allow-Credentials: true\r\n"
                                         "Access-Control-Expose-Headers: X-C\r\n"
                                         "X-Request-Id: i\r\n\r\n"));
    assert_int_equal(rig.origins[0].count, 0);
    peer_clear(client);
    peer_say(client, "GET /x HTTP/1.1\r\nHost: h\r\nOrigin: http://a:1\r\n\r\n");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    peer_say(conn, "HTTP/1.1 200 OK\r\nAccess-Control-Allow-Origin: *\r\n"
                   "Content-Length: 2\r\n\r\nok");
    peer_wait(client, "\r\n\r\nok");
    assert_true(peer_has(client, "Access-Control-Allow-Origin: http://a:1\r\n"));
    assert_false(peer_has(client, "*"));
    /* Others are told nothing, by a refusal neither. */
    peer_clear(client);
    peer_say(client, "GET /x HTTP/1.1\r\nHost: h\r\nOrigin: http://evil\r\n\r\n");
    peer_wait_count(conn, "\r\n\r\n", 2);
    peer_say(conn, "garbage\r\n\r\n");
    peer_wait(client, "HTTP/1.1 502 ");
    peer_wait(client, "Vary: Origin\r\n");
    assert_false(peer_has(client, "Access-Control"));
    rig_close();
}

/* It has the names of the fields that the request will have, not their values, and no cookies. */
static void a_preflight_is_answered_by_the_route_of_its_request(void **state)
{
    (void)state;

    static const struct {
        const char *fields;
        const char *age; /* by which the routes can be told apart */
    } cases[] = {
        {"Access-Control-Request-Headers: authorization, x-canary\r\n", "1"},
        {"Access-Control-Request-Headers: x-canary-too\r\n", "2"},
        {"", "2"},
    };

    rig_open(1);
    rig.origins[0].answer = OK_ANSWER;
    rig_traffic("routes:\n"
                "- {id: canary, match: /*, to: web, headers: {X-Canary: 'yes'},"
                " cors: {origins: '*', headers: '*', max_age: 1s}}\n"
                "- {id: plain, match: /*, to: web,"
                " cors: {origins: 'http://a', max_age: 2s}}\n");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char text[400];
        (void)snprintf(text, sizeof(text),
                       "OPTIONS / HTTP/1.1\r\nHost: h\r\nOrigin: http://a\r\n"
                       "Access-Control-Request-Method: PUT\r\n%s\r\n",
                       cases[i].fields);
        struct peer *client = ask(text);
        (void)snprintf(text, sizeof(text), "Access-Control-Max-Age: %s\r\n", cases[i].age);
        peer_wait(client, text);
    }
    /* Only this route can be meant, though no preflight says what the request accepts. */
    rig_traffic("routes: [{match: /v2/*, to: web, headers: {Accept: application/v2+json},"
                " cors: {origins: 'http://a', max_age: 3s}}]");
    struct peer *client =
        ask("OPTIONS /v2/x HTTP/1.1\r\nHost: h\r\nOrigin: http://a\r\nAccept: */*\r\n"
            "Access-Control-Request-Method: DELETE\r\n"
            "Access-Control-Request-Private-Network: true\r\n\r\n");
    peer_wait(client, "\r\n\r\n");
    assert_true(peer_has(client, "Access-Control-Max-Age: 3\r\n"
                                 "Access-Control-Allow-Private-Network: true\r\n"));
    rig_close();
}

static void bodies_over_the_routes_limit_are_refused(void **state)
{
    (void)state;
    rig_open(1);
    rig_traffic("routes: [{match: /*, to: web, body_max: 10}]");
    struct peer *client = ask("POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 11\r\n\r\n");
    peer_wait(client, "HTTP/1.1 413 ");
    peer_wait(client, "X-Flotilla-Reason: body_too_large\r\n");
    assert_int_equal(rig.origins[0].count, 0);
    client = ask("POST / HTTP/1.1\r\nHost: h\r\nContent-Length: 10\r\n\r\n0123456789");
    struct peer *conn = origin_request(0, 0, "0123456789");
    peer_say(conn, OK_ANSWER);
    peer_wait(client, "ok");
    client = ask("POST / HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n"
                 "6\r\nabcdef\r\n5\r\nabcde\r\n0\r\n\r\n");
    peer_wait(client, "HTTP/1.1 413 ");
    peer_wait_end(client);
    assert_false(peer_has(conn, "abcdef"));
    rig_close();
}

/* --- gzip --- */

#define TEXT_LEN 40000

static struct peer *ask_for_text(const char *fields)
{
    char request[300];
    (void)snprintf(request, sizeof(request), "GET /x HTTP/1.1\r\nHost: h\r\n%s\r\n", fields);
    return ask(request);
}

/* Chunks may have zeros, where texts end. */
static bool is_whole(const struct peer *client)
{
    static const char end[] = "\r\n0\r\n\r\n";
    size_t len = sizeof(end) - 1;
    return client->len > len && memcmp(client->text + client->len - len, end, len) == 0;
}

/* The answer's chunks put together and unpacked; its length. */
static size_t unpack(const struct peer *client, uint8_t *text, size_t size)
{
    const char *at = strstr(client->text, "\r\n\r\n") + 4;
    struct bytes rest = bytes_of(at, client->len - (size_t)(at - client->text));
    struct http1_body body;
    z_stream stream = {.next_out = text, .avail_out = (unsigned)size};
    assert_int_equal(inflateInit2(&stream, 15 + 16), Z_OK);
    http1_body_init_framing(&body, HTTP1_FRAMING_CHUNKED, 0, &HTTP1_LIMITS_DEFAULT);
    while (!body.done && rest.len > 0) {
        size_t used = 0;
        struct bytes run;
        assert_int_equal(http1_body_feed(&body, rest, &used, &run), ERR_OK);
        stream.next_in = (uint8_t *)(uintptr_t)run.data;
        stream.avail_in = (unsigned)run.len;
        int rc = inflate(&stream, Z_SYNC_FLUSH);
        assert_true(rc == Z_OK || rc == Z_STREAM_END || rc == Z_BUF_ERROR);
        rest = bytes_from(rest, used);
    }
    (void)inflateEnd(&stream);
    return size - stream.avail_out;
}

static void texts_are_compressed_for_who_takes_it(void **state)
{
    (void)state;
    static char text[TEXT_LEN + 1];
    static uint8_t unpacked[TEXT_LEN + 1];
    for (size_t i = 0; i < TEXT_LEN; i++) {
        text[i] = (char)('a' + (char)(i * i / 7 % 20));
    }
    rig_open(1);
    rig_traffic("routes: [{match: /*, to: web, gzip: true}]");
    struct peer *client = ask_for_text("Accept-Encoding: deflate, gzip;q=0.8\r\n");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    peer_say(conn, "HTTP/1.1 200 OK\r\nContent-Type: text/html; charset=utf-8\r\nETag: \"a\"\r\n"
                   "Accept-Ranges: bytes\r\nContent-Length: 40000\r\n\r\n");
    peer_send(conn, text, TEXT_LEN);
    RIG_UNTIL(is_whole(client));
    assert_true(peer_has(client, "Vary: Accept-Encoding\r\nContent-Encoding: gzip\r\n"
                                 "ETag: W/\"a\"\r\nTransfer-Encoding: chunked\r\n"));
    assert_false(peer_has(client, "Content-Length") || peer_has(client, "Accept-Ranges"));
    assert_in_range(client->len, 100, TEXT_LEN / 2);
    assert_int_equal(unpack(client, unpacked, sizeof(unpacked)), TEXT_LEN);
    assert_memory_equal(unpacked, text, TEXT_LEN);
    rig_close();
}

static void what_is_streamed_is_not_held_back_by_compression(void **state)
{
    (void)state;
    uint8_t unpacked[100];
    rig_open(1);
    rig_traffic("routes: [{match: /*, to: web, gzip: true}]");
    struct peer *client = ask_for_text("Accept-Encoding: gzip\r\n");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    peer_say(conn, "HTTP/1.1 200 OK\r\nContent-Type: application/x-ndjson\r\n\r\n");
    peer_wait(client, "\r\n\r\n");
    for (size_t i = 1; i <= 3; i++) {
        peer_say(conn, "{}\n");
        RIG_UNTIL(unpack(client, unpacked, sizeof(unpacked)) == 3 * i);
    }
    peer_close(conn);
    RIG_UNTIL(is_whole(client));
    assert_int_equal(unpack(client, unpacked, sizeof(unpacked)), 9);
    rig_close();
}

static void nothing_else_is_compressed(void **state)
{
    (void)state;

    static const struct {
        const char *request;
        const char *answer;
        bool varies;
    } cases[] = {
        {"", "Content-Type: text/plain\r\n", true},
        {"Accept-Encoding: gzip;q=0.0, br\r\n", "Content-Type: text/plain\r\n", true},
        {"Accept-Encoding: gzip\r\n", "Content-Type: image/png\r\n", false},
        {"Accept-Encoding: gzip\r\n", "Content-Type: text/plain\r\nContent-Encoding: br\r\n",
         false},
        {"Accept-Encoding: gzip\r\n",
         "Content-Type: text/plain\r\nCache-Control: private, no-transform\r\n", false},
        {"Accept-Encoding: gzip\r\n", "", false},
    };

    rig_open(1);
    rig_traffic("routes: [{match: /*, to: web, gzip: true}]");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        static char body[301];
        memset(body, 'x', 300);
        struct peer *client = ask_for_text(cases[i].request);
        struct peer *conn = origin_request(0, 0, "\r\n\r\n");
        peer_clear(conn);
        peer_say(conn, "HTTP/1.1 200 OK\r\nContent-Length: 300\r\n");
        peer_say(conn, cases[i].answer);
        peer_say(conn, "\r\n");
        peer_say(conn, body);
        peer_wait(client, body);
        assert_false(peer_has(client, "Content-Encoding: gzip"));
        assert_true(peer_has(client, "Vary: Accept-Encoding") == cases[i].varies);
    }
    rig_close();
}

/* RFC 9110 section 9.3.2: the fields are those of GET. */
static void head_is_answered_as_get_would_be(void **state)
{
    (void)state;
    rig_open(1);
    rig_traffic("routes: [{match: /*, to: web, gzip: true}]");
    struct peer *client = ask("HEAD /x HTTP/1.1\r\nHost: h\r\nX-Request-Id: i\r\n"
                              "Accept-Encoding: gzip\r\n\r\n");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    peer_say(conn, "HTTP/1.1 200 OK\r\nDate: D\r\nContent-Type: text/html\r\nETag: \"a\"\r\n"
                   "Content-Length: 40000\r\n\r\n");
    peer_is(client, "HTTP/1.1 200 OK\r\nDate: D\r\nContent-Type: text/html\r\nX-Request-Id: i\r\n"
                    "Vary: Accept-Encoding\r\nContent-Encoding: gzip\r\nETag: W/\"a\"\r\n\r\n");
    rig_close();
}

/* Or a cache throws away what it has. */
static void a_304_names_the_tag_that_the_client_knows(void **state)
{
    (void)state;

    static const struct {
        const char *known;
        const char *told;
    } cases[] = {
        {"W/\"a\"", "W/\"a\""},
        {"\"b\", W/\"a\"", "W/\"a\""},
        {"\"a\"", "\"a\""},
        {"*", "\"a\""},
    };

    rig_open(1);
    rig_traffic("routes: [{match: /*, to: web, gzip: true}]");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char fields[200];
        (void)snprintf(fields, sizeof(fields),
                       "X-Request-Id: i\r\nAccept-Encoding: gzip\r\nIf-None-Match: %s\r\n",
                       cases[i].known);
        struct peer *client = ask_for_text(fields);
        struct peer *conn = origin_request(0, 0, "\r\n\r\n");
        peer_clear(conn);
        peer_say(conn, "HTTP/1.1 304 Not Modified\r\nDate: D\r\nContent-Length: 9\r\n"
                       "ETag: \"a\"\r\n\r\n");
        char answer[300];
        (void)snprintf(answer, sizeof(answer),
                       "HTTP/1.1 304 Not Modified\r\nDate: D\r\nX-Request-Id: i\r\n"
                       "Vary: Accept-Encoding\r\nETag: %s\r\n\r\n",
                       cases[i].told);
        peer_is(client, answer);
    }
    rig_close();
}

/* --- mirrors --- */

static void a_mirror_gets_what_the_instance_got(void **state)
{
    (void)state;
    static const size_t two[] = {2};
    rig_open(1);
    rig_service("next", two, 1);
    rig_traffic("routes: [{match: /api/*, to: web, rewrite: {strip: /api}, mirror: {next: 100%}}]");
    struct peer *client =
        ask("POST /api/x?q HTTP/1.1\r\nHost: h\r\nX-A: b\r\nTransfer-Encoding: chunked\r\n\r\n"
            "3\r\nabc\r\n3;x\r\ndef\r\n0\r\n\r\n");
    peer_say(origin_request(0, 0, "\r\n\r\nabcdef"), OK_ANSWER);
    peer_wait(client, "ok");
    struct peer *copy = origin_request(2, 0, "\r\n\r\nabcdef");
    assert_ptr_equal(strstr(copy->text, "POST /x?q HTTP/1.1\r\nHost: h\r\n"), copy->text);
    assert_true(peer_has(copy, "X-A: b\r\n") && peer_has(copy, "Content-Length: 6\r\n"));
    /* Its answer is nobody's, and so is its silence. */
    peer_say(copy, "HTTP/1.1 500 No\r\nContent-Length: 0\r\n\r\n");
    peer_say(client, "GET /api/y HTTP/1.1\r\nHost: h\r\n\r\n");
    peer_say(origin_request(0, 0, "GET /y "), OK_ANSWER);
    peer_wait_count(client, "ok", 2);
    RIG_UNTIL(peer_has(copy, "GET /y ") || rig.origins[2].count == 2);
    rig_close();
}

static void what_no_instance_got_is_not_mirrored(void **state)
{
    (void)state;
    static const size_t two[] = {2};
    rig_open(0);
    rig_service("next", two, 1);
    rig_traffic("routes: [{match: /*, to: web, mirror: next}]");
    struct peer *client = ask("GET / HTTP/1.1\r\nHost: h\r\n\r\n");
    peer_wait(client, "\r\nX-Flotilla-Reason: no_endpoint\r\n");
    rig_settle();
    assert_int_equal(rig.origins[2].count, 0);
    rig_close();
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(paths_and_hosts_are_rewritten_for_the_instance),
        cmocka_unit_test(places_in_answers_are_what_clients_call_them),
        cmocka_unit_test(an_instance_is_told_the_prefix_that_it_does_not_see),
        cmocka_unit_test(fields_are_set_added_and_removed),
        cmocka_unit_test(redirects_name_the_other_place),
        cmocka_unit_test(what_a_route_says_of_the_gateway_s_own_fields_is_said_once),
        cmocka_unit_test(a_redirect_without_a_host_stays_at_the_client_s),
        cmocka_unit_test(scripts_of_named_origins_may_ask_and_read),
        cmocka_unit_test(a_preflight_is_answered_by_the_route_of_its_request),
        cmocka_unit_test(bodies_over_the_routes_limit_are_refused),
        cmocka_unit_test(texts_are_compressed_for_who_takes_it),
        cmocka_unit_test(what_is_streamed_is_not_held_back_by_compression),
        cmocka_unit_test(nothing_else_is_compressed),
        cmocka_unit_test(head_is_answered_as_get_would_be),
        cmocka_unit_test(a_304_names_the_tag_that_the_client_knows),
        cmocka_unit_test(a_mirror_gets_what_the_instance_got),
        cmocka_unit_test(what_no_instance_got_is_not_mirrored),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
