/* Tests of serve/consul on three real nodes: which rows a list has, in which order, when a read
 * wakes, and answers that are shared. */
#include "doors.h"

#include "loop_test.h"

enum {
    QUIET_MS = 100,
    PATH_SIZE = 512
};

static struct doors frontends;

static void expect_response(uint32_t number, const char *request, int status, const char *body)
{
    doors_expect(&frontends, number, request, status, body);
}

static int open_three_nodes(void **state)
{
    (void)state;
    doors_open(&frontends, 3);
    expect_response(
        0,
        "PUT /v1/agent/service/register {\"Name\":\"web\",\"ID\":\"w1\",\"Port\":81,\"Tags\":"
        "[\"old\"],\"Check\":{\"TTL\":\"1h\"}}",
        200, "");
    expect_response(
        1,
        "PUT /v1/agent/service/register {\"Name\":\"web\",\"ID\":\"w2\",\"Port\":82,\"Tags\":"
        "[\"new\"],\"Meta\":{\"zone\":\"b\"},\"Address\":\"10.0.0.2\",\"Check\":{\"TTL\":\"1h\"}}",
        200, "");
    doors_until(&frontends, 0, "/v1/health/service/web", "w2");
    return 0;
}

static int close_all(void **state)
{
    (void)state;
    doors_close(&frontends);
    return 0;
}

/* The answer has the one and not the other. */
static void expect_only(const char *path, const char *part, const char *other)
{
    struct reply reply = doors_call(&frontends, 0, "GET", path, NULL);
    if (strstr(reply.text, part) == NULL || strstr(reply.text, other) != NULL) {
        fail_msg("GET %s lacks %s or has %s: %s", path, part, other, reply.text);
    }
    reply_done(&reply);
}

static void every_list_takes_a_filter(void **state)
{
    (void)state;
    expect_only("/v1/health/service/web?filter=Service.Meta.zone==b", "[{\"Node\"", "w1");
    expect_only("/v1/health/service/web?pretty&filter=Checks.ServiceID==w1", "\"w1\"", "w2");
    expect_only("/v1/health/checks/web?filter=new+in+ServiceTags", "\"w2\"", "w1");
    expect_only("/v1/health/state/any?filter=Status!=passing", "\"w2\"", "serfHealth");
    expect_only("/v1/health/node/n1?filter=ServiceID==%22%22", "serfHealth", "w1");
    expect_only("/v1/catalog/service/web?filter=ServicePort==82", "\"w2\"", "w1");
    expect_only("/v1/catalog/services?filter=ServicePort==82", "{\"web\":[\"new\"]}", "old");
    expect_only("/v1/catalog/nodes?filter=Node+matches+%602$%60", "\"n2\"", "\"n3\"");
    expect_only("/v1/catalog/node/n1?filter=Service!=web", "\"Services\":{\"consul\":", "w1");
    expect_only("/v1/catalog/node-services/n1?filter=Service==web", "[{\"ID\":\"w1\"",
                "\"consul\"");
    expect_response(0, "GET /v1/agent/services?filter=Port==82", 200, "{}");
    expect_response(0, "GET /v1/agent/checks?filter=Status==critical", 200, "{\"service:w1\":");
    expect_response(0, "GET /v1/catalog/services?node-meta=rack:1", 200, "{}");
}

static void bad_and_costly_filters_are_refused(void **state)
{
    (void)state;
    expect_response(
        0, "GET /v1/health/service/none?filter=Port==1", 500,
        "Failed to create boolean expression evaluator: Selector \"Port\" is not valid");
    expect_response(0, "GET /v1/health/service/web?filter=%zz", 400, "malformed escape");
    expect_response(0, "GET /v1/catalog/nodes?filter=ID+matches+%60(.*)*(.*)*(.*)*%5Cs%60", 400,
                    "the filter takes too long");
}

static void null_is_an_empty_text_and_the_keys_need_no_slash(void **state)
{
    (void)state;
    expect_response(
        0, "PUT /v1/agent/service/register {\"Name\":\"j\",\"Tags\":[null],\"Meta\":{\"a\":null}}",
        200, NULL);
    expect_response(0, "GET /v1/agent/service/j", 200, "\"Tags\":[\"\"],\"Meta\":{\"a\":\"\"}");
    expect_response(0, "PUT /v1/agent/service/deregister/j", 200, NULL);
    expect_response(0, "GET /v1/kv?keys", 200, "[");
}

static void near_puts_the_named_node_first(void **state)
{
    (void)state;
    for (unsigned n = 1; n <= 2; n++) {
        char path[PATH_SIZE];
        (void)snprintf(path, sizeof(path), "/v1/catalog/service/web?near=n%u", n);
        struct reply reply = doors_call(&frontends, 0, "GET", path, NULL);
        assert_non_null(strstr(reply.body, "},{\"ID\""));
        assert_true((strstr(reply.body, "\"w1\"") < strstr(reply.body, "\"w2\"")) == (n == 1));
        reply_done(&reply);
    }
    expect_response(1, "GET /v1/health/checks/web?near=_agent", 200, "[{\"Node\":\"n2\"");
}

static void cached_reads_need_no_leader(void **state)
{
    (void)state;
    expect_only("/v1/health/service/web?cached", "X-Cache: HIT", "Consistency: leader");
    expect_only("/v1/health/service/web?max_stale=1h", "Consistency: stale", "X-Cache");
    expect_response(0, "GET /v1/catalog/services?cached&consistent", 400,
                    "?cached with ?consistent");
    expect_response(0, "GET /v1/kv/a?max_stale=soon", 400, "Invalid max_stale value \"soon\"");
}

static struct asked wait_for_change(const char *path)
{
    char waiting[PATH_SIZE];
    struct reply reply = doors_call(&frontends, 0, "GET", path, NULL);
    assert_true(reply_index(&reply) > 0);
    (void)snprintf(waiting, sizeof(waiting), "%s?index=%llu", path, reply_index(&reply));
    reply_done(&reply);
    struct asked requests = doors_ask(&frontends, 0, "GET", waiting, NULL);
    assert_false(doors_answers_within(&requests, QUIET_MS));
    return requests;
}

static void expect_woken(struct asked *requests, const char *part)
{
    struct reply reply = doors_reply(requests);
    assert_non_null(strstr(reply.body, part));
    reply_done(&reply);
}

static void reads_of_a_node_wake_for_that_node_alone(void **state)
{
    (void)state;
    struct asked services = wait_for_change("/v1/catalog/node/n1");
    struct asked checks = wait_for_change("/v1/health/node/n1");
    expect_response(
        2, "PUT /v1/agent/service/register {\"Name\":\"far\",\"Check\":{\"TTL\":\"1h\"}}", 200, "");
    expect_response(
        0,
        "PUT /v1/catalog/register "
        "{\"Node\":\"outside\",\"Address\":\"10.0.0.9\",\"Service\":{\"Service\":\"out\"}}",
        200, "true");
    expect_response(0, "PUT /v1/agent/service/deregister/out", 404, "Unknown service ID");
    doors_until(&frontends, 0, "/v1/health/service/far", "far");
    assert_false(doors_answers_within(&checks, QUIET_MS));
    expect_response(0, "PUT /v1/agent/check/warn/service:w1", 200, "");
    expect_woken(&checks, "warning");
    assert_false(doors_answers_within(&services, QUIET_MS));
    expect_response(0, "PUT /v1/agent/service/register {\"Name\":\"close\"}", 200, "");
    expect_woken(&services, "close");
}

static void service_of_the_agent_waits_by_its_hash(void **state)
{
    (void)state;
    char path[PATH_SIZE];
    expect_response(0, "PUT /v1/agent/service/register {\"Name\":\"hashed\"}", 200, "");
    struct reply reply = doors_call(&frontends, 0, "GET", "/v1/agent/service/hashed?hash=0", NULL);
    const char *field = strstr(reply.text, "X-Consul-ContentHash: ");
    assert_non_null(field);
    (void)snprintf(path, sizeof(path), "/v1/agent/service/hashed?hash=%.16s",
                   strchr(field, ' ') + 1);
    assert_non_null(strstr(reply.body, strchr(path, '=') + 1));
    reply_done(&reply);
    struct asked requests = doors_ask(&frontends, 0, "GET", path, NULL);
    expect_response(0, "PUT /v1/agent/service/register {\"Name\":\"other\"}", 200, "");
    assert_false(doors_answers_within(&requests, QUIET_MS));
    expect_response(0, "PUT /v1/agent/service/register {\"Name\":\"hashed\",\"Port\":7}", 200, "");
    expect_woken(&requests, "\"Port\":7");
}

/* A tag of 8,000 bytes stands in each of 64 checks: 0.5 MB for an instance. */
static void register_large(unsigned number)
{
    struct buf text;
    buf_init(&text, 65536);
    enum err err = buf_printf(&text,
                              "PUT /v1/agent/service/register {\"Name\":\"large\",\"ID\":\"l%u\","
                              "\"Tags\":[\"%08000u\"],\"Checks\":[",
                              number, 0u);
    for (unsigned i = 0; i < 64 && err == ERR_OK; i++) {
        err = buf_printf(&text, "{\"TTL\":\"1h\"}%s", i < 63 ? "," : "]}");
    }
    assert_int_equal(buf_printf(&text, "%c", 0), ERR_OK);
    expect_response(0, (const char *)text.data, 200, "");
    buf_done(&text);
}

static void responses_are_shared_and_large_ones_streamed(void **state)
{
    (void)state;
    struct asked requests[3];
    for (unsigned i = 0; i < 20; i++) {
        register_large(i);
    }
    for (size_t i = 0; i < 3; i++) {
        requests[i] = doors_ask(&frontends, 0, "GET", "/v1/health/checks/large", NULL);
    }
    doors_hang_up(&requests[0]);
    for (size_t i = 1; i < 3; i++) {
        struct reply reply = doors_reply(&requests[i]);
        assert_non_null(strstr(reply.text, "Content-Length: 10"));
        assert_true(strlen(reply.body) > 500000);
        reply_done(&reply);
    }
    for (unsigned i = 20; i < 33; i++) {
        register_large(i);
    }
    expect_only("/v1/health/checks/large", "service:l0:1", "Content-Length");
    expect_response(0, "GET /v1/health/checks/large?near=n1", 500, "too large to sort");
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_list_takes_a_filter),
        cmocka_unit_test(bad_and_costly_filters_are_refused),
        cmocka_unit_test(null_is_an_empty_text_and_the_keys_need_no_slash),
        cmocka_unit_test(near_puts_the_named_node_first),
        cmocka_unit_test(cached_reads_need_no_leader),
        cmocka_unit_test(reads_of_a_node_wake_for_that_node_alone),
        cmocka_unit_test(service_of_the_agent_waits_by_its_hash),
        cmocka_unit_test(responses_are_shared_and_large_ones_streamed),
    };
    return cmocka_run_group_tests(tests, open_three_nodes, close_all);
}
