/* Tests that failing paths and hung or unreachable instances do not affect other requests. */
#include "gateway_rig.h"

#include "upstream/endpoint.h"
#include "upstream/service.h"

#include <stdio.h>
#include <string.h>

#define WEB         BYTES_LITERAL("web")
#define GET(target) "GET " target " HTTP/1.1\r\nHost: h\r\n\r\n"
#define POST        "POST /x HTTP/1.1\r\nHost: h:81\r\nContent-Length: 0\r\n\r\n"
#define UNAVAILABLE "HTTP/1.1 503 No\r\nContent-Length: 2\r\n\r\nno"
#define POLL        "/chat/?EIO=4&transport=polling"
#define ROUND_ROBIN "balance: round-robin"

static struct peer *client;

static void respond_with(const char *response)
{
    rig.origins[0].answer = rig.origins[1].answer = response;
}

static void open_service(size_t instances, bool is_second_edition, const char *policy)
{
    char text[256];
    rig_open(instances);
    (void)snprintf(text, sizeof(text),
                   "defaults: {slow_start: 0s, %s}\nroutes: [{match: /*, to: web}]", policy);
    rig_traffic(text);
    gateway_edge_set_deployment(
        rig.edge, WEB,
        &(struct gateway_deployed_service_settings){.is_second_edition = is_second_edition});
    respond_with(OK_ANSWER);
    client = rig_client();
}

static struct gw_service *web(void)
{
    return gw_service_find(rig.edge, WEB);
}

static struct gw_endpoint *endpoint(size_t number)
{
    return CONTAINER_OF(web()->endpoints[number], struct gw_endpoint, load);
}

static bool succeeds(const char *request)
{
    peer_clear(client);
    peer_say(client, request);
    RIG_UNTIL(peer_has(client, "\r\n\r\nok") || peer_has(client, "\r\n\r\nno") ||
              peer_has(client, "}\n"));
    return peer_has(client, "HTTP/1.1 200");
}

static void open_breaker_with_one_path(void)
{
    respond_with(UNAVAILABLE);
    for (int i = 0; !peer_has(client, "breaker_open"); i++) {
        assert_true(i < 1000 && !succeeds(GET("/reco")));
    }
    respond_with(OK_ANSWER);
}

static void a_failing_path_opens_no_breaker(void **state)
{
    (void)state;
    open_service(2, false, ROUND_ROBIN ", retries: 0");
    for (int i = 0; i < 200; i++) {
        const bool is_home = i % 15 == 1;
        respond_with(is_home ? OK_ANSWER : UNAVAILABLE);
        assert_true(succeeds(is_home ? GET("/") : GET("/reco")) == is_home);
        assert_int_equal(web()->breaker.own.state, BREAKER_CLOSED);
        assert_int_equal(web()->ejected, 0);
    }
    rig_close();
}

static void an_open_breaker_admits_other_paths_unless_it_has_settings(void **state)
{
    (void)state;
    for (int has_settings = 0; has_settings < 2; has_settings++) {
        open_service(1, false, has_settings ? "breaker: {open: 1m}" : ROUND_ROBIN);
        open_breaker_with_one_path();
        assert_true(succeeds(GET("/")) == !has_settings);
        assert_true(succeeds(GET("/reco")) == !has_settings);
        rig_close();
    }
}

static void a_trial_request_closes_the_breaker_early(void **state)
{
    (void)state;
    open_service(1, true, ROUND_ROBIN);
    open_breaker_with_one_path();
    web()->breaker.own.until += CLK_S(1000);
    RIG_UNTIL(loop_now(rig.loop) >= web()->next_trial_at);
    assert_true(succeeds(GET("/reco")));
    assert_int_equal(web()->breaker.own.state, BREAKER_CLOSED);
    rig_close();
}

static void the_only_failing_instance_is_ejected(void **state)
{
    (void)state;
    open_service(2, false, ROUND_ROBIN);
    rig.origins[0].answer = UNAVAILABLE;
    for (int i = 0; i < 12; i++) {
        assert_true(succeeds(GET("/")));
    }
    assert_true(endpoint(0)->counts_ejected);
    rig_close();
}

static void repeated_500s_make_an_instance_count_as_slow(void **state)
{
    (void)state;
    open_service(2, true, ROUND_ROBIN);
    rig.origins[0].answer = "HTTP/1.1 500 No\r\nContent-Length: 2\r\n\r\nno";
    for (int failures = 0; failures < 5;) {
        failures += !succeeds(POST);
    }
    assert_true(endpoint(0)->load.latency >= CLK_S(5));
    rig_close();
}

static void scattered_500s_do_not_count_as_slow(void **state)
{
    (void)state;
    struct balance_node node = {0};
    for (uint64_t i = 1; i < 50; i++) {
        (i % 5 == 0 ? balance_note : balance_note_server_error)(&node, CLK_MS(1), CLK_MS(i));
    }
    assert_int_equal(node.latency, CLK_MS(1));
}

static void a_hung_instance_gets_only_a_probe_until_it_responds(void **state)
{
    (void)state;
    open_service(2, true, ROUND_ROBIN);
    rig.origins[0].answer = NULL;
    for (int i = 0; i < 20; i++) {
        assert_true(succeeds(POST));
    }
    (void)origin_request(0, 0, "OPTIONS /.well-known/flotilla-probe HTTP/1.1\r\nHost: h\r\n");
    assert_int_equal(rig.origins[0].count, 1);
    respond_with(OK_ANSWER);
    for (int i = 0; rig.origins[0].answered < 5; i++) {
        assert_true(i < 100 && succeeds(POST));
    }
    rig_close();
}

static void a_probe_for_socket_io_needs_no_handler(void **state)
{
    (void)state;
    open_service(2, true, "retries: 1");
    respond_with(NULL);
    peer_say(client, GET(POLL));
    RIG_UNTIL(rig.origins[0].count + rig.origins[1].count > 0);
    (void)origin_request(rig.origins[0].count > 0 ? 0 : 1, 0, "\r\nExpect: flotilla-probe\r\n\r\n");
    rig_close();
}

static void a_request_waits_for_the_first_of_two_silent_instances(void **state)
{
    (void)state;
    open_service(2, true, ROUND_ROBIN);
    respond_with(NULL);
    peer_say(client, POST);
    RIG_UNTIL(web()->probes == 2);
    const clk_ns later = loop_now(rig.loop) + CLK_MS(600);
    RIG_UNTIL(loop_now(rig.loop) >= later);
    rig.origins[1].answer = OK_ANSWER;
    peer_wait(client, "\r\n\r\nok");
    rig_close();
}

static void a_client_and_a_service_may_leave_during_a_probe(void **state)
{
    (void)state;
    open_service(2, true, ROUND_ROBIN);
    respond_with(NULL);
    peer_say(client, POST);
    RIG_UNTIL(web()->probes > 0);
    peer_reset(client);
    gateway_edge_drop_service(rig.edge, WEB);
    RIG_UNTIL(rig_stats().upstreams == 0);
    rig_close();
}

static void eject(size_t number, enum breaker_cause cause)
{
    const struct breaker_now now = {.now = loop_now(rig.loop)};
    breaker_open(&endpoint(number)->breaker.own, &now, now.now + CLK_S(1000));
    endpoint(number)->breaker.own.cause = (uint8_t)cause;
    gw_service_count(web(), endpoint(number));
}

static void an_ejected_instance_is_preferred_to_an_unreachable_one(void **state)
{
    (void)state;
    for (int edition = 1; edition <= 2; edition++) {
        open_service(2, edition == 2, ROUND_ROBIN);
        eject(0, BREAKER_BY_ANSWERS);
        origin_down(1);
        assert_true(succeeds(POST));
        rig_close();
    }
}

static void a_probe_ends_the_ejection_of_an_unreachable_instance(void **state)
{
    (void)state;
    open_service(2, true, ROUND_ROBIN);
    origin_down(0);
    assert_true(succeeds(POST) && succeeds(POST));
    RIG_UNTIL(endpoint(0)->is_unreachable);
    eject(0, BREAKER_BY_SILENCE);
    endpoint(0)->addr = rig.origins[1].addr;
    RIG_UNTIL(web()->ejected == 0);
    rig_close();
}

static void other_nodes_do_not_eject_an_instance_that_this_node_reaches(void **state)
{
    (void)state;
    const struct breaker_said report = {
        .state = BREAKER_OPEN, .cause = BREAKER_BY_SILENCE, .left = CLK_S(50)};
    uint8_t value[BREAKER_SAID_BYTES];
    char key[128];
    breaker_said_encode(&report, value);
    for (int edition = 1; edition <= 2; edition++) {
        open_service(2, edition == 2, ROUND_ROBIN);
        assert_true(edition == 2 || (succeeds(POST) && succeeds(POST)));
        endpoint(0)->breaker.own.since -= CLK_S(1);
        const int len = snprintf(key, sizeof(key), "web%c%s", 0, endpoint(0)->addr_text);
        for (uint32_t node = 2; node <= 3; node++) {
            gateway_edge_hear(rig.edge,
                              &(struct gateway_word){.topic = GATEWAY_ON_BREAKERS,
                                                     .node = node,
                                                     .key = bytes_of(key, (size_t)len),
                                                     .value = bytes_of(value, sizeof(value))});
        }
        gateway_edge_heard(rig.edge);
        assert_int_equal(web()->ejected, 0);
        rig_close();
    }
}

static void socket_io_stays_with_its_cookie_or_else_with_its_address(void **state)
{
    (void)state;
    char request[256];
    open_service(2, true, "retries: 1");
    for (int i = 0; i < 20; i++) {
        assert_true(succeeds(GET(POLL)) && peer_has(client, "Set-Cookie: flotilla-io-web="));
    }
    const size_t other = rig.origins[0].answered == 0 ? 0 : 1;
    assert_int_equal(rig.origins[other].answered, 0);
    (void)snprintf(request, sizeof(request),
                   "GET " POLL " HTTP/1.1\r\nHost: h\r\nCookie: flotilla-io-web=%016llx\r\n\r\n",
                   (unsigned long long)endpoint(other)->load.id);
    for (int i = 0; i < 20; i++) {
        assert_true(succeeds(request));
    }
    assert_true(rig.origins[other].answered >= 20);
    assert_true(succeeds(GET("/?a=b")) && !peer_has(client, "Set-Cookie"));
    rig_close();
}

static void many_failing_ids_hide_no_other_prefix(void **state)
{
    (void)state;
    const struct bytes get = BYTES_LITERAL("GET");
    struct outage_paths paths = {0};
    char path[64];
    for (int i = 0; i < 10000; i++) {
        (void)snprintf(path, sizeof(path), "/api/reco/%d", i);
        outage_add_path(&paths, get, bytes_of_str(path));
    }
    assert_true(outage_has_path(&paths, get, BYTES_LITERAL("/api/reco/new")));
    assert_false(outage_has_path(&paths, get, BYTES_LITERAL("/api/cart/1")));
    assert_false(outage_has_path(&paths, BYTES_LITERAL("PUT"), BYTES_LITERAL("/api/reco/1")));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_failing_path_opens_no_breaker),
        cmocka_unit_test(an_open_breaker_admits_other_paths_unless_it_has_settings),
        cmocka_unit_test(a_trial_request_closes_the_breaker_early),
        cmocka_unit_test(the_only_failing_instance_is_ejected),
        cmocka_unit_test(repeated_500s_make_an_instance_count_as_slow),
        cmocka_unit_test(scattered_500s_do_not_count_as_slow),
        cmocka_unit_test(a_hung_instance_gets_only_a_probe_until_it_responds),
        cmocka_unit_test(a_probe_for_socket_io_needs_no_handler),
        cmocka_unit_test(a_request_waits_for_the_first_of_two_silent_instances),
        cmocka_unit_test(a_client_and_a_service_may_leave_during_a_probe),
        cmocka_unit_test(an_ejected_instance_is_preferred_to_an_unreachable_one),
        cmocka_unit_test(a_probe_ends_the_ejection_of_an_unreachable_instance),
        cmocka_unit_test(other_nodes_do_not_eject_an_instance_that_this_node_reaches),
        cmocka_unit_test(socket_io_stays_with_its_cookie_or_else_with_its_address),
        cmocka_unit_test(many_failing_ids_hide_no_other_prefix),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
