/* Services that the fleet deploys: sides, held requests, instances that end, and the counts. */
#include "gateway_rig.h"

#include <string.h>

#define WEB       BYTES_LITERAL("web")
#define GET       "GET /x HTTP/1.1\r\nHost: h\r\n\r\n"
#define POST      "POST /x HTTP/1.1\r\nHost: h\r\nContent-Length: 0\r\n\r\n"
#define AWAY      "HTTP/1.1 503 Away\r\nContent-Length: 2\r\n\r\nno"
#define REASON(x) "\r\nX-Flotilla-Reason: " x "\r\n"
#define LONG      CLK_S(100)

enum {
    RELEASES = 4
};

static const char *const IDS[RIG_ORIGINS] = {"web-0", "web-1", "web-2"};
static size_t wakes;
/* since the rig was opened; gauges: the last ones */
static struct release_load_and_response_counts counted[RELEASES];

static void on_wake(void *self)
{
    (void)self;
    wakes++;
}

static void set_default_policy(const char *text)
{
    char all[512];
    (void)snprintf(all, sizeof(all),
                   "defaults: {slow_start: 0s, breaker: {open: 100s, open_max: 100s}, %s}\n"
                   "routes: [{match: /*, to: web}]",
                   text);
    rig_traffic(all);
}

static void deploy(struct gateway_deployed_service_settings deployment)
{
    gateway_edge_set_deployment(rig.edge, WEB, &deployment);
}

static void set_canary_share(uint32_t share)
{
    deploy(
        (struct gateway_deployed_service_settings){.weighted = 2, .share = share, .candidate = 2});
}

static void add_instance(size_t origin, uint32_t release)
{
    const struct gateway_endpoint_def def = {
        .id = bytes_of_str(IDS[origin]), .addr = rig.origins[origin].addr, .release = release};
    gateway_edge_set_instance(rig.edge, WEB, &def);
}

static void remove_instance(size_t origin)
{
    gateway_edge_drop_instance(rig.edge, WEB, bytes_of_str(IDS[origin]), 0);
}

/* No instance runs, and the registry does not know the service. */
static void open_without_instances(uint32_t held, const char *text)
{
    rig_open(0);
    wakes = 0;
    memset(counted, 0, sizeof(counted));
    gateway_edge_set_waker(rig.edge, on_wake, NULL);
    set_default_policy(text);
    deploy((struct gateway_deployed_service_settings){.held = held, .hold = LONG});
    gateway_edge_drop_service(rig.edge, WEB);
}

/* Origin 0 is of release 2, the others of release 1. */
static struct peer *open_with_canary(uint32_t share, const char *text)
{
    open_without_instances(0, text);
    for (size_t i = RIG_ORIGINS; i-- > 0;) {
        rig.origins[i].answer = OK_ANSWER;
        add_instance(i, i == 0 ? 2 : 1);
    }
    set_canary_share(share);
    return rig_client();
}

/* Whether the answer is a good one. */
static bool request_succeeds(struct peer *client, const char *request)
{
    peer_clear(client);
    peer_say(client, request);
    RIG_UNTIL(peer_has(client, "\r\n\r\nok") || peer_has(client, "\r\n\r\nno") ||
              peer_has(client, "}\n"));
    return peer_has(client, "HTTP/1.1 200");
}

/* How many of so many requests, which all succeed, origin 0 gets. */
static size_t count_canary_requests(struct peer *client, const char *request, size_t count)
{
    size_t before = rig.origins[0].answered;
    for (size_t i = 0; i < count; i++) {
        assert_true(request_succeeds(client, request));
    }
    return rig.origins[0].answered - before;
}

static void add_counts(void *context, struct bytes service, uint32_t release,
                       const struct release_load_and_response_counts *counts)
{
    assert_true(bytes_eq(service, WEB) && release < RELEASES);
    counts_add_responses(&counted[release].responses, &counts->responses);
    counts_add_load(&counted[release].load, &counts->load);
    ++*(size_t *)context;
}

/* How many releases had something to say. */
static size_t collect_counts(void)
{
    size_t count = 0;
    for (size_t i = 0; i < RELEASES; i++) {
        counted[i].load.in_flight = 0;
        counted[i].load.held = 0;
    }
    gateway_edge_collect_counts(rig.edge, add_counts, &count);
    return count;
}

static void wait_until_held(uint64_t count)
{
    RIG_UNTIL((collect_counts(), counted[0].load.held == count));
}

static struct peer *send_held_request(const char *request, uint64_t nth)
{
    struct peer *client = rig_client();
    peer_say(client, request);
    wait_until_held(nth);
    return client;
}

/* --- sides --- */

static void a_five_percent_share_is_exact_with_any_balancer(void **state)
{
    (void)state;
    static const char *const kinds[] = {"balance: p2c", "balance: round-robin", "balance: weighted",
                                        "balance: least-request"};
    struct peer *client = open_with_canary(50, kinds[0]);
    for (size_t i = 0; i < 8; i++) {
        set_default_policy(kinds[i / 2]);
        set_canary_share(50); /* the row changes for other reasons, too */
        assert_int_equal(count_canary_requests(client, GET, 20), 1);
    }
    set_canary_share(1000);
    assert_int_equal(count_canary_requests(client, GET, 5), 5);
    set_canary_share(0);
    assert_int_equal(count_canary_requests(client, GET, 5), 0);
    rig_close();
}

static void a_side_without_instances_gives_up_its_share(void **state)
{
    (void)state;
    struct peer *client = open_with_canary(500, "balance: round-robin");
    assert_int_equal(count_canary_requests(client, GET, 12), 6);
    add_instance(1, 2); /* the same instance */
    assert_int_equal(count_canary_requests(client, GET, 12), 3);
    assert_int_equal(rig.origins[1].count, 1);
    remove_instance(1);
    assert_int_equal(count_canary_requests(client, GET, 12), 6);
    remove_instance(2);
    assert_int_equal(count_canary_requests(client, GET, 4), 4);
    set_canary_share(0);
    assert_int_equal(count_canary_requests(client, GET, 4), 4);
    rig_close();
}

static void a_key_has_one_side_and_changes_it_once(void **state)
{
    (void)state;
    struct peer *client = open_with_canary(250, "balance: hash, hash: {by: header, name: x-user}");
    size_t moved = 0;
    for (int user = 0; user < 40; user++) {
        char request[96];
        (void)snprintf(request, sizeof(request), "GET / HTTP/1.1\r\nHost: h\r\nX-User: %d\r\n\r\n",
                       user);
        set_canary_share(250);
        size_t got = count_canary_requests(client, request, 3);
        assert_true(got == 0 || got == 3);
        moved += got / 3;
        set_canary_share(500);
        assert_true(count_canary_requests(client, request, 1) >= got / 3);
    }
    assert_in_range(moved, 5, 15);
    rig_close();
}

static void a_cookie_stays_until_its_side_has_no_share(void **state)
{
    (void)state;
    char request[160];
    struct peer *client = open_with_canary(1000, "sticky: here");
    assert_true(request_succeeds(client, GET));
    (void)snprintf(request, sizeof(request), "GET / HTTP/1.1\r\nHost: h\r\nCookie: %.21s\r\n\r\n",
                   strstr(client->text, "here="));
    set_canary_share(50);
    assert_int_equal(count_canary_requests(client, request, 10), 10);
    set_canary_share(0);
    assert_int_equal(count_canary_requests(client, request, 1), 0);
    assert_true(peer_has(client, "Set-Cookie: here="));
    rig_close();
}

static void a_side_without_a_share_gets_nothing_when_the_other_is_busy(void **state)
{
    (void)state;
    struct peer *client = open_with_canary(0, "limit: {per_instance: 1, wait: 60s}");
    struct peer *second = rig_client();
    remove_instance(2);
    rig.origins[1].answer = NULL;
    peer_say(client, GET);
    struct peer *conn = origin_request(1, 0, "\r\n\r\n");
    peer_say(second, GET);
    RIG_UNTIL((collect_counts(), counted[0].load.requests == 2));
    peer_say(conn, OK_ANSWER);
    peer_wait_count(conn, "\r\n\r\n", 2);
    assert_int_equal(rig.origins[0].count, 0);
    rig_close();
}

/* --- a broken canary --- */

static void a_broken_canary_opens_no_breaker_of_the_service(void **state)
{
    (void)state;
    struct peer *client = open_with_canary(900, "balance: p2c");
    rig_traffic("defaults: {breaker: {max_ejected: 0%, open: 100s, open_max: 100s}}\n"
                "routes: [{match: /*, to: web}]");
    rig.origins[0].answer = AWAY;
    size_t good = 0;
    for (int i = 0; i < 50; i++) {
        good += request_succeeds(client, POST) ? 1 : 0;
    }
    assert_int_equal(good, 5);
    assert_int_equal(rig.origins[0].answered, 45);
    /* Alone it does; and whom that refuses it has failed. */
    remove_instance(1);
    remove_instance(2);
    for (int i = 0; i < 50; i++) {
        assert_false(request_succeeds(client, POST));
    }
    assert_true(peer_has(client, REASON("breaker_open")));
    collect_counts();
    assert_int_equal(counted[2].responses.errors, 95);
    rig_close();
}

static void canary_failures_count_despite_retries_and_ejection(void **state)
{
    (void)state;
    struct peer *client = open_with_canary(500, "balance: p2c");
    rig.origins[0].answer = AWAY;
    assert_int_equal(count_canary_requests(client, GET, 40), 5);
    collect_counts();
    assert_int_equal(counted[0].load.requests, 40);
    assert_int_equal(counted[2].responses.attempts, 20);
    assert_int_equal(counted[2].responses.errors, 20);
    assert_int_equal(counted[1].responses.attempts, 40);
    assert_int_equal(counted[1].responses.errors, 0);
    rig_close();
}

static void a_truncated_response_is_an_error_unless_its_instance_stopped(void **state)
{
    (void)state;
    open_without_instances(0, "balance: p2c");
    add_instance(0, 2);
    for (size_t i = 0; i < 2; i++) {
        struct peer *client = rig_client();
        peer_say(client, GET);
        struct peer *conn = origin_request(0, i, "\r\n\r\n");
        peer_say(conn, "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf");
        peer_wait(client, "half");
        if (i == 1) {
            remove_instance(0);
        }
        peer_close(conn);
        peer_wait_end(client);
        collect_counts();
        assert_int_equal(counted[2].responses.errors, 1);
    }
    rig_close();
}

/* --- holding --- */

static void held_requests_go_on_oldest_first_within_the_limits(void **state)
{
    (void)state;
    open_without_instances(4, "limit: {in_flight: 1, queue: 0}");
    struct peer *first = send_held_request("GET /1 HTTP/1.1\r\nHost: web\r\n\r\n", 1);
    struct peer *leaves = send_held_request(GET, 2);
    (void)send_held_request("POST /2 HTTP/1.1\r\nHost: h\r\nContent-Length: 4\r\n\r\nbody", 3);
    struct peer *last =
        send_held_request("GET /3 HTTP/1.1\r\nHost: h\r\nX-Service: web\r\n\r\n", 4);
    assert_false(request_succeeds(rig_client(), GET));
    assert_true(peer_has(&rig.clients[4], REASON("hold_full")));
    assert_true(wakes > 0);
    peer_reset(leaves);
    wait_until_held(3);
    add_instance(0, 1);
    struct peer *conn = origin_request(0, 0, "GET /1 ");
    peer_say(rig_client(), "GET /4 HTTP/1.1\r\nHost: h\r\n\r\n"); /* it overtakes nobody */
    RIG_UNTIL((collect_counts(), counted[0].load.in_flight == 3));
    assert_int_equal(counted[0].load.held, 0);
    peer_say(conn, OK_ANSWER);
    peer_wait(first, "ok");
    peer_wait(conn, "\r\n\r\nbody");
    peer_say(conn, OK_ANSWER);
    peer_wait(conn, "GET /3 ");
    peer_say(conn, OK_ANSWER);
    peer_wait(last, "ok");
    peer_wait(conn, "GET /4 ");
    /* Each sleep has its wake-up. */
    size_t before = wakes;
    remove_instance(0);
    (void)send_held_request(GET, 1);
    assert_int_equal(wakes, before + 1);
    rig_close();
}

static void holding_does_not_count_toward_the_timeout(void **state)
{
    (void)state;
    open_without_instances(4, "balance: p2c");
    rig_traffic("defaults: {timeout: 2s}\n"
                "routes: [{match: /x, to: web}, {match: /falls, to: web, fallback: spare}]");
    rig_service("spare", (const size_t[]){1}, 1);
    struct peer *patient = send_held_request(GET, 1);
    deploy((struct gateway_deployed_service_settings){.held = 4, .hold = CLK_S(2)});
    struct peer *falls = send_held_request("GET /falls HTTP/1.1\r\nHost: h\r\n\r\n", 2);
    struct peer *client = rig_client();
    assert_false(request_succeeds(client, GET));
    assert_true(peer_has(client, REASON("hold_timeout")) && peer_has(client, "Retry-After"));
    add_instance(0, 1);
    rig_settle();
    rig.origins[0].answer = OK_ANSWER;
    rig.origins[1].answer = OK_ANSWER;
    peer_wait(patient, "HTTP/1.1 200");
    peer_wait(falls, "HTTP/1.1 200");
    collect_counts();
    assert_true(counted[0].load.busy_us >= 5998000);
    rig_close();
}

static void no_request_is_held_if_no_instance_can_start(void **state)
{
    (void)state;
    open_without_instances(4, "balance: p2c");
    struct peer *client = send_held_request(GET, 1);
    deploy((struct gateway_deployed_service_settings){.held = 0});
    peer_wait(client, REASON("no_endpoint"));
    deploy((struct gateway_deployed_service_settings){.held = 4, .hold = LONG});
    assert_false(gateway_edge_holds(rig.edge));
    client = send_held_request(GET, 1);
    assert_true(gateway_edge_holds(rig.edge));
    rig_stop();
    peer_wait(client, "stopping or upgrading");
    rig_close();
}

static void a_timed_out_request_waits_again_for_the_fallback(void **state)
{
    (void)state;
    open_without_instances(4, "balance: p2c");
    rig_traffic("routes: [{match: /*, to: first, fallback: web}]");
    gateway_edge_set_deployment(
        rig.edge, BYTES_LITERAL("first"),
        &(struct gateway_deployed_service_settings){.held = 1, .hold = CLK_MS(1)});
    struct peer *client = rig_client();
    peer_say(client, GET);
    RIG_UNTIL(wakes == 2);
    rig_settle();
    rig.origins[0].answer = OK_ANSWER;
    add_instance(0, 1);
    peer_wait(client, "HTTP/1.1 200");
    rig_close();
}

static bool keeps_none(void *context, struct bytes name)
{
    (void)context;
    (void)name;
    return false;
}

static void a_service_may_be_removed_while_requests_wait(void **state)
{
    (void)state;
    open_without_instances(4, "balance: p2c");
    struct peer *client = send_held_request(GET, 1);
    gateway_edge_sweep_deployments(rig.edge, keeps_none, NULL);
    gateway_edge_sweep_services(rig.edge, keeps_none, NULL);
    peer_wait(client, REASON("no_endpoint"));
    assert_false(
        request_succeeds(rig_client(), "GET / HTTP/1.1\r\nHost: h\r\nX-Service: web\r\n\r\n"));
    assert_true(peer_has(&rig.clients[1], REASON("no_service")));
    rig_close();
}

static void the_breaker_closes_after_scaling_up_from_zero(void **state)
{
    (void)state;
    open_without_instances(8, "balance: p2c");
    struct peer *client = rig_client();
    rig.origins[0].answer = AWAY;
    add_instance(0, 1);
    while (!peer_has(client, REASON("breaker_open"))) {
        assert_false(request_succeeds(client, GET));
    }
    remove_instance(0);
    for (uint64_t i = 1; i <= 8; i++) {
        (void)send_held_request(GET, i);
    }
    rig.origins[1].answer = OK_ANSWER;
    add_instance(1, 1);
    for (size_t i = 1; i <= 8; i++) {
        peer_wait(&rig.clients[i], "HTTP/1.1 200");
    }
    rig_close();
}

/* --- instances that end --- */

/* The tables say so only afterwards. */
static void requests_outlive_the_only_instance(void **state)
{
    (void)state;
    open_without_instances(4, "limit: {in_flight: 2, wait: 60s}");
    add_instance(0, 1);
    struct peer *sent = rig_client();
    peer_say(sent, "PUT /x HTTP/1.1\r\nHost: h\r\nContent-Length: 4\r\n\r\nbody");
    struct peer *conn = origin_request(0, 0, "body");
    origin_down(0);
    peer_reset(conn);
    struct peer *refused = rig_client();
    struct peer *queued = rig_client();
    peer_say(refused, POST);
    RIG_UNTIL((collect_counts(), counted[0].load.requests == 2));
    peer_say(queued, POST);
    RIG_UNTIL(
        (collect_counts(), counted[0].load.requests == 3 && counted[1].responses.errors >= 4));
    remove_instance(0);
    wait_until_held(3);
    set_default_policy("limit: {in_flight: 1}");
    add_instance(1, 1);
    conn = origin_request(1, 0, "body");
    rig.origins[1].answer = OK_ANSWER;
    peer_wait(sent, "HTTP/1.1 200");
    peer_wait(refused, "HTTP/1.1 200");
    peer_wait(queued, "HTTP/1.1 200");
    rig_close();
}

static void retries_after_an_instance_stops_need_no_budget(void **state)
{
    (void)state;

    enum {
        MANY = 60
    };

    open_without_instances(0, "balance: p2c");
    add_instance(0, 1);
    for (size_t i = 0; i < MANY; i++) {
        peer_say(rig_client(), GET);
    }
    (void)origin_request(0, MANY - 1, "\r\n\r\n");
    rig.origins[1].answer = OK_ANSWER;
    add_instance(1, 1);
    origin_down(0);
    for (size_t i = 0; i < MANY; i++) {
        peer_reset(origin_conn(0, i));
    }
    for (size_t i = 0; i < MANY; i++) {
        peer_wait(&rig.clients[i], "HTTP/1.1 200");
    }
    rig_close();
}

/* Of any service. */
static void a_request_is_repeated_at_the_one_instance_that_is_left(void **state)
{
    (void)state;
    rig_open(1);
    struct peer *client = rig_client();
    peer_say(client, GET);
    struct peer *conn = origin_request(0, 0, "\r\n\r\n");
    rig.origins[1].answer = OK_ANSWER;
    rig_service("web", (const size_t[]){1}, 1);
    peer_reset(conn);
    peer_wait(client, "HTTP/1.1 200");
    assert_int_equal(collect_counts(), 0);
    rig_close();
}

/* --- counts --- */

static void a_tunnel_is_in_flight_and_keeps_its_instance_in_use(void **state)
{
    (void)state;
    open_without_instances(0, "balance: p2c");
    assert_false(gateway_edge_uses_instance(rig.edge, BYTES_LITERAL("web-0")));
    add_instance(0, 3);
    assert_true(gateway_edge_uses_instance(rig.edge, BYTES_LITERAL("web-0")));
    struct peer *client = rig_client();
    peer_say(client,
             "GET / HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n");
    peer_say(
        origin_request(0, 0, "\r\n\r\n"),
        "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n");
    peer_wait(client, "HTTP/1.1 101");
    remove_instance(0);
    collect_counts();
    clk_ns begin = loop_now(rig.loop);
    uint64_t before = counted[3].load.busy_us;
    rig_settle();
    assert_int_equal(collect_counts(), 1);
    assert_int_equal(counted[3].load.in_flight, 1);
    assert_int_equal(counted[3].load.busy_us - before, (loop_now(rig.loop) - begin) / CLK_US(1));
    assert_true(gateway_edge_uses_instance(rig.edge, BYTES_LITERAL("web-0")));
    peer_reset(client);
    RIG_UNTIL(!gateway_edge_uses_instance(rig.edge, BYTES_LITERAL("web-0")));
    assert_int_equal(collect_counts(), 1);
    assert_int_equal(collect_counts(), 0);
    rig_close();
}

static void each_latency_has_the_bucket_that_begins_below_it(void **state)
{
    (void)state;
    for (uint32_t i = 1; i < COUNTS_BUCKETS; i++) {
        assert_int_equal(counts_latency_bucket(counts_bucket_floor(i)), i);
        assert_int_equal(counts_latency_bucket(counts_bucket_floor(i) - 1), i - 1);
    }
    assert_int_equal(counts_bucket_floor(COUNTS_BUCKETS - 1) / CLK_S(1), 251);
    assert_int_equal(counts_latency_bucket(CLK_NEVER), COUNTS_BUCKETS - 1);
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_five_percent_share_is_exact_with_any_balancer),
        cmocka_unit_test(a_side_without_instances_gives_up_its_share),
        cmocka_unit_test(a_key_has_one_side_and_changes_it_once),
        cmocka_unit_test(a_cookie_stays_until_its_side_has_no_share),
        cmocka_unit_test(a_side_without_a_share_gets_nothing_when_the_other_is_busy),
        cmocka_unit_test(a_broken_canary_opens_no_breaker_of_the_service),
        cmocka_unit_test(canary_failures_count_despite_retries_and_ejection),
        cmocka_unit_test(a_truncated_response_is_an_error_unless_its_instance_stopped),
        cmocka_unit_test(held_requests_go_on_oldest_first_within_the_limits),
        cmocka_unit_test(holding_does_not_count_toward_the_timeout),
        cmocka_unit_test(no_request_is_held_if_no_instance_can_start),
        cmocka_unit_test(a_timed_out_request_waits_again_for_the_fallback),
        cmocka_unit_test(a_service_may_be_removed_while_requests_wait),
        cmocka_unit_test(the_breaker_closes_after_scaling_up_from_zero),
        cmocka_unit_test(requests_outlive_the_only_instance),
        cmocka_unit_test(retries_after_an_instance_stops_need_no_budget),
        cmocka_unit_test(a_request_is_repeated_at_the_one_instance_that_is_left),
        cmocka_unit_test(a_tunnel_is_in_flight_and_keeps_its_instance_in_use),
        cmocka_unit_test(each_latency_has_the_bucket_that_begins_below_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
