/* Tests of the gateway's part in a trace (W3C Trace Context, level 1), and of the shares of what is
 * logged and sampled. */
#include "gateway_rig.h"
#include "proxy_state/state.h"

#include <stdio.h>
#include <string.h>
#include <unistd.h>

#define ID     "0af7651916cd43dd8448eb211c80319c"
#define PARENT "b7ad6b7169203331"
#define STATE  "tracestate: rojo=00f067aa0ba902b7,congo=t61rcWkgMzE\r\nTraceState: x@y=1\r\n"

enum {
    VALUE_LEN = 55,
    ID_LEN = 32,
    PARENT_AT = 36
};

/* The value that the instance got with the request; there is one. */
static const char *got(const char *fields)
{
    static const char name[] = "traceparent: ";
    struct peer *client = &rig.clients[0];
    peer_say(client, "GET / HTTP/1.1\r\nHost: h\r\n");
    peer_say(client, fields);
    peer_say(client, "\r\n");
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    peer_say(conn, OK_ANSWER);
    peer_wait(client, "ok");
    const char *value = strstr(conn->text, name) + strlen(name);
    assert_null(strstr(value, name));
    assert_string_equal(strstr(value, "\r\n"), strstr(value + VALUE_LEN, "\r\n"));
    return value;
}

static void open_world(const char *traffic)
{
    rig_open(1);
    rig_traffic(traffic);
    (void)rig_client();
}

static void a_valid_trace_goes_on_with_a_parent_of_ours(void **state)
{
    (void)state;
    open_world("routes: [{match: /*, to: web}]");
    const char *value = got("Traceparent:  00-" ID "-" PARENT "-03 \r\n" STATE);
    assert_memory_equal(value, "00-" ID "-", PARENT_AT);
    assert_memory_not_equal(value + PARENT_AT, PARENT, strlen(PARENT));
    assert_memory_equal(value + VALUE_LEN - 3, "-01\r\n", 5);
    assert_true(peer_has(origin_conn(0, 0), STATE));
    char span[160];
    (void)snprintf(span, sizeof(span),
                   "\"trace_id\":\"" ID "\",\"span_id\":\"%.16s\",\"parent_id\":\"" PARENT
                   "\",\"sampled\":true,",
                   value + PARENT_AT);
    assert_non_null(strstr(rig_log(), span));
    rig_close();
}

static void newer_versions_go_on_as_ours(void **state)
{
    (void)state;
    open_world("routes: [{match: /*, to: web}]");
    const char *value = got("traceparent: cc-" ID "-" PARENT "-00-future\r\n" STATE);
    assert_memory_equal(value, "00-" ID "-", PARENT_AT);
    assert_memory_equal(value + VALUE_LEN - 3, "-00\r\n", 5);
    assert_true(peer_has(origin_conn(0, 0), STATE));
    rig_close();
}

static void what_is_not_valid_begins_a_new_trace(void **state)
{
    (void)state;
    static const char *const fields[] = {
        "",
        "traceparent: 00-" ID "-" PARENT "\r\n",
        "traceparent: 00-00000000000000000000000000000000-" PARENT "-01\r\n",
        "traceparent: 00-" ID "-" PARENT "-01\r\ntraceparent: 00-" ID "-" PARENT "-01\r\n",
        "traceparent: 00-" ID "-" PARENT "-01,00-" ID "-" PARENT "-01\r\n",
    };
    for (size_t i = 0; i < sizeof(fields) / sizeof(fields[0]); i++) {
        char text[512];
        open_world("routes: [{match: /*, to: web}]");
        (void)snprintf(text, sizeof(text), "%s" STATE, fields[i]);
        const char *value = got(text);
        assert_memory_equal(value, "00-", 3);
        assert_memory_not_equal(value + 3, ID, strlen(ID));
        assert_memory_equal(value + VALUE_LEN - 3, "-01\r\n", 5);
        assert_false(peer_has(origin_conn(0, 0), "rojo") || peer_has(origin_conn(0, 0), "x@y"));
        rig_close();
    }
}

static void a_request_without_ids_has_one_for_all(void **state)
{
    (void)state;
    char text[128];
    open_world("routes: [{match: /*, to: web}]");
    const char *trace = got("") + 3;
    (void)snprintf(text, sizeof(text), "X-Request-Id: %.*s\r\n", ID_LEN, trace);
    assert_true(peer_has(origin_conn(0, 0), text));
    assert_true(peer_has(&rig.clients[0], text));
    (void)snprintf(text, sizeof(text), "\"request_id\":\"%.*s\",\"trace_id\":\"%.*s\"", ID_LEN,
                   trace, ID_LEN, trace);
    assert_non_null(strstr(rig_log(), text));
    rig_close();
}

static void refusals_name_the_trace(void **state)
{
    (void)state;
    open_world("routes: [{match: /a, to: web}]");
    peer_say(&rig.clients[0],
             "GET / HTTP/1.1\r\nHost: h\r\ntraceparent: 00-" ID "-" PARENT "-01\r\n\r\n");
    peer_wait(&rig.clients[0], "\"trace_id\":\"" ID "\"}\n");
    rig_close();
}

static void new_traces_are_sampled_as_the_policy_says(void **state)
{
    (void)state;
    open_world("defaults: {trace: 100%}\nroutes: [{match: /*, to: web}]");
    assert_memory_equal(got("") + VALUE_LEN - 3, "-01\r\n", 5);
    rig_close();
    /* Who has a trace decides. */
    open_world("defaults: {trace: 100%}\nroutes: [{match: /*, to: web}]");
    assert_memory_equal(got("traceparent: 00-" ID "-" PARENT "-00\r\n") + VALUE_LEN - 3, "-00\r\n",
                        5);
    rig_close();
}

static void a_share_of_zero_turns_sampling_off(void **state)
{
    (void)state;
    open_world("defaults: {trace: 0%}\nroutes: [{match: /*, to: web}]");
    assert_memory_equal(got("") + VALUE_LEN - 3, "-00\r\n", 5);
    assert_non_null(strstr(rig_log(), "\"sampled\":false,"));
    assert_null(strstr(rig_log(), "parent_id"));
    rig_close();
}

static bool is_next_sampled(void)
{
    peer_clear(&rig.clients[0]);
    if (rig.origins[0].count > 0) {
        peer_clear(origin_conn(0, 0));
    }
    return memcmp(got("") + VALUE_LEN - 3, "-01", 3) == 0;
}

static void default_sampling_stops_at_its_rate_and_resumes(void **state)
{
    (void)state;
    open_world("routes: [{match: /*, to: web}]");
    rig.edge->edges = 50; /* leaves this thread 2 of the node's 100 traces per second */
    size_t sampled = 0;
    while (sampled < 1000 && is_next_sampled()) {
        sampled++;
    }
    assert_in_range(sampled, 2, 999);
    const clk_ns next_second = loop_now(rig.loop) + CLK_S(1);
    RIG_UNTIL(loop_now(rig.loop) >= next_second);
    assert_true(is_next_sampled());
    rig_close();
}

static void a_sampled_request_is_logged_whatever_the_share(void **state)
{
    (void)state;
    open_world("defaults: {log: 0%, trace: 100%}\nroutes: [{match: /*, to: web}]");
    (void)got("");
    assert_non_null(strstr(rig_log(), "\"sampled\":true,"));
    rig_close();
}

static void failures_are_logged_whatever_the_share(void **state)
{
    (void)state;
    char text[4096] = "";
    open_world("defaults: {log: 0%}\nroutes: [{match: /*, to: web}]");
    struct peer *client = &rig.clients[0];
    rig.origins[0].answer = OK_ANSWER;
    for (size_t i = 1; i <= 3; i++) {
        peer_say(client, "GET / HTTP/1.1\r\nHost: h\r\n\r\n");
        peer_wait_count(client, "ok", i);
    }
    rig.origins[0].answer = "HTTP/1.1 500 Oh\r\nContent-Length: 0\r\n\r\n";
    peer_say(client, "GET / HTTP/1.1\r\nHost: h\r\n\r\n");
    peer_wait(client, "500 Oh");
    RIG_UNTIL(pread(rig.log_fd, text, sizeof(text) - 1, 0) > 0);
    assert_non_null(strstr(text, "\"status\":500"));
    assert_null(strstr(text, "\"status\":200"));
    rig_close();
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_valid_trace_goes_on_with_a_parent_of_ours),
        cmocka_unit_test(newer_versions_go_on_as_ours),
        cmocka_unit_test(what_is_not_valid_begins_a_new_trace),
        cmocka_unit_test(a_request_without_ids_has_one_for_all),
        cmocka_unit_test(refusals_name_the_trace),
        cmocka_unit_test(new_traces_are_sampled_as_the_policy_says),
        cmocka_unit_test(a_share_of_zero_turns_sampling_off),
        cmocka_unit_test(default_sampling_stops_at_its_rate_and_resumes),
        cmocka_unit_test(a_sampled_request_is_logged_whatever_the_share),
        cmocka_unit_test(failures_are_logged_whatever_the_share),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
