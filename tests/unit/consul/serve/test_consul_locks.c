/* Tests of serve/consul with control/lock_expiry on three real nodes: sessions and locks, outside
 * nodes, transactions. */
#include "doors.h"

#include "loop_test.h"

#include <stdarg.h>

#define NOBODY "00000000-0000-0001-0000-000000000000"

static struct doors frontends;

struct session_id {
    char text[37];
};

static int open_three_nodes(void **state)
{
    (void)state;
    doors_open(&frontends, 3);
    doors_expect(&frontends, 0, "PUT /v1/flotilla/settings/sessions.ttl_min_ms {\"value\":\"100\"}",
                 200, NULL);
    return 0;
}

static int close_all(void **state)
{
    (void)state;
    doors_close(&frontends);
    return 0;
}

/* Good until the next call but one. An apostrophe stands for a quotation mark. */
__attribute__((format(printf, 1, 2))) static const char *send_request(const char *format, ...)
{
    static char texts[2][2048];
    static size_t turn;
    char *text = texts[turn++ % 2];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(texts[0]), format, args);
    va_end(args);
    for (char *at = strchr(text, '\''); at != NULL; at = strchr(at, '\'')) {
        *at = '"';
    }
    return text;
}

static void expect_response(uint32_t number, const char *request, int status, const char *body)
{
    doors_expect(&frontends, number, request, status, body);
}

static struct session_id create_session(uint32_t number, const char *body)
{
    struct session_id id = {""};
    struct reply reply =
        doors_call(&frontends, number, "PUT", "/v1/session/create", send_request("%s", body));
    if (sscanf(reply.body, "{\"ID\":\"%36[0-9a-f-]\"}", id.text) != 1) {
        fail_msg("no session of %s: %s", body, reply.body);
    }
    reply_done(&reply);
    return id;
}

static void wait_until_session_ends(uint32_t number, struct session_id id)
{
    unsigned long long index = 0;
    for (bool ended = false; !ended;) {
        struct reply reply =
            doors_call(&frontends, number, "GET",
                       send_request("/v1/session/info/%s?index=%llu", id.text, index), NULL);
        ended = strcmp(reply.body, "[]") == 0;
        index = reply_index(&reply);
        reply_done(&reply);
    }
}

/* ---- sessions -------------------------------------------------------------------------------- */

static void a_session_is_returned_as_created(void **state)
{
    (void)state;
    struct session_id plain = create_session(0, "");
    struct session_id full =
        create_session(1, "{'name':'x','Node':'N3','TTL':'90s','LockDelay':5,'Behavior':'delete'}");
    expect_response(
        2, send_request("GET /v1/session/info/%s", plain.text), 200,
        send_request("'Name':'','Node':'n1','LockDelay':15000000000,'Behavior':'release','TTL':'',"
                     "'NodeChecks':['serfHealth'],'ServiceChecks':null,'CreateIndex'"));
    expect_response(
        0, "GET /v1/session/node/n3", 200,
        send_request(
            "'Name':'x','Node':'n3','LockDelay':5000000000,'Behavior':'delete','TTL':'90s'"));
    expect_response(0, "GET /v1/session/list", 200, plain.text);
    for (uint32_t i = 0; i < 3; i++) {
        expect_response(i, send_request("PUT /v1/session/renew/%s", full.text), 200, full.text);
    }
    expect_response(1, send_request("PUT /v1/session/destroy/%s", plain.text), 200, "true");
    expect_response(1, send_request("PUT /v1/session/destroy/%s", full.text), 200, "true");
    expect_response(2, send_request("PUT /v1/session/destroy/%s", full.text), 200, "true");
    expect_response(2, send_request("PUT /v1/session/renew/%s", full.text), 404, "not found");
    expect_response(0, "GET /v1/session/list", 200, "[]");
}

static void bad_sessions_are_refused_as_consul_does(void **state)
{
    (void)state;
    expect_response(0, send_request("PUT /v1/session/create {'TTL':'25h'}"), 500,
                    "must be between [100ms=24h0m0s]");
    expect_response(0, send_request("PUT /v1/session/create {'TTL':'x'}"), 500,
                    "Session TTL 'x' invalid");
    expect_response(0, send_request("PUT /v1/session/create {'Behavior':'x'}"), 500,
                    "Invalid Behavior setting 'x'");
    expect_response(0, send_request("PUT /v1/session/create {'Node':'x'}"), 500,
                    "Missing node registration");
    expect_response(0, send_request("PUT /v1/session/create {'Checks':['x']}"), 500,
                    "Missing check 'x'");
    expect_response(0, send_request("PUT /v1/session/create {'Checks':[1]}"), 400,
                    "must be check IDs");
    expect_response(0, send_request("PUT /v1/session/create {'LockDelay':-1}"), 400, "LockDelay");
    expect_response(0, "PUT /v1/session/create {", 400, NULL);
    expect_response(0, "GET /v1/session/info/", 400, "Missing session");
    expect_response(0, "PUT /v1/session/renew/x", 500, "UUID must be 36 characters");
    expect_response(0, "PUT /v1/session/renew/111111111111111111111111111111111111", 404, NULL);
    expect_response(0, "GET /v1/session/info/111111111111111111111111111111111111", 200, "[]");
    expect_response(0, "PUT /v1/kv/x?acquire= v", 500, "missing session");
    expect_response(0, "PUT /v1/kv/x?acquire=" NOBODY " v", 500, "invalid session \"" NOBODY "\"");
    expect_response(0, "PUT /v1/kv/x?release=" NOBODY " v", 200, "false");
    expect_response(0, "PUT /v1/kv/x?cas=0&acquire=" NOBODY " v", 400, "Conflicting flags");
}

static void an_expired_session_wakes_queries_on_its_key(void **state)
{
    (void)state;
    struct session_id other = create_session(2, "{}");
    struct session_id silent = create_session(0, "{'TTL':'1500ms'}");
    expect_response(0, send_request("PUT /v1/kv/lead?acquire=%s me", silent.text), 200, "true");
    struct reply held = doors_call(&frontends, 1, "GET", "/v1/kv/lead", NULL);
    assert_non_null(strstr(held.body, silent.text));
    struct reply freed = doors_call(
        &frontends, 1, "GET", send_request("/v1/kv/lead?index=%llu", reply_index(&held)), NULL);
    assert_null(strstr(freed.body, "Session"));
    expect_response(1, send_request("PUT /v1/session/renew/%s", silent.text), 404, NULL);
    /* the delay */
    expect_response(1, send_request("PUT /v1/kv/lead?acquire=%s you", other.text), 200, "false");
    reply_done(&held);
    reply_done(&freed);
}

static void a_session_ends_with_its_check(void **state)
{
    (void)state;
    expect_response(1, send_request("PUT /v1/agent/check/register {'Name':'c','TTL':'1h'}"), 200,
                    "");
    expect_response(1, send_request("PUT /v1/session/create {'Checks':['c']}"), 500,
                    "Check 'c' is in critical");
    expect_response(1, "PUT /v1/agent/check/pass/c", 200, "");
    struct session_id failed = create_session(1, "{'Checks':['c']}");
    expect_response(1, "PUT /v1/agent/check/warn/c", 200, "");
    expect_response(0, send_request("PUT /v1/session/renew/%s", failed.text), 200, NULL);
    expect_response(1, "PUT /v1/agent/check/fail/c", 200, "");
    wait_until_session_ends(0, failed);
    expect_response(1, "PUT /v1/agent/check/pass/c", 200, "");
    struct session_id orphan = create_session(1, "{'ServiceChecks':[{'ID':'c'}]}");
    expect_response(1, "PUT /v1/agent/check/deregister/c", 200, "");
    wait_until_session_ends(0, orphan);
}

/* ---- outside nodes --------------------------------------------------------------------------- */

/* More than one part of the keeper's look has. */
static void many_sessions_end_with_one_check(void **state)
{
    (void)state;
    struct session_id ids[3 * TABLE_CHUNK_ROWS];
    expect_response(
        0,
        send_request("PUT /v1/agent/check/register {'Name':'all','TTL':'1h','Status':'passing'}"),
        200, "");
    for (size_t i = 0; i < sizeof(ids) / sizeof(ids[0]); i++) {
        ids[i] = create_session(0, "{'Checks':['all']}");
    }
    expect_response(0, "PUT /v1/agent/check/deregister/all", 200, "");
    for (size_t i = 0; i < sizeof(ids) / sizeof(ids[0]); i++) {
        wait_until_session_ends(0, ids[i]);
    }
}

static void register_entity(const char *fields)
{
    expect_response(0, send_request("PUT /v1/catalog/register {%s}", fields), 200, "true");
}

static void an_external_node_keeps_the_reported_state(void **state)
{
    (void)state;
    register_entity("'Node':'Far','Address':'10.0.0.1','NodeMeta':{'external':'yes'},"
                    "'Service':{'Service':'db','Port':5432,'Weights':{'Passing':0,'Warning':0}},"
                    "'Checks':[{'Name':'up','Status':'passing'},{'CheckID':'tcp','ServiceID':'db',"
                    "'Definition':{'TCP':'10.0.0.1:5432','Interval':'5s'}}]");
    expect_response(1, "GET /v1/health/service/db", 200,
                    send_request("'Checks':[{'Node':'Far','CheckID':'up'"));
    expect_response(1, "GET /v1/health/checks/db", 200,
                    send_request("'Interval':'5s','TCP':'10.0.0.1:5432'}"));
    expect_response(1, "GET /v1/health/service/db?passing", 200, "[]");
    register_entity("'Node':'far','SkipNodeUpdate':true,"
                    "'Check':{'CheckID':'tcp','ServiceID':'db','Status':'passing'}");
    expect_response(2, "GET /v1/health/service/db?passing", 200,
                    send_request("'Node':'Far','Address':'10.0.0.1'"));
    expect_response(2, "GET /v1/catalog/service/db?node-meta=external:yes", 200, "5432");
    expect_response(2, "GET /v1/catalog/service/db?node-meta=external:no", 200, "[]");
    expect_response(2, "GET /v1/catalog/nodes", 200, send_request("[{'ID':'','Node':'Far'"));
    expect_response(2, "GET /v1/internal/ui/nodes", 200,
                    send_request("'Checks':[{'Node':'Far','CheckID':'tcp'"));
    expect_response(2, "GET /v1/catalog/node/FAR", 200, send_request("'Services':{'db':"));

    struct reply before = doors_call(&frontends, 1, "GET", "/v1/catalog/service/db", NULL);
    struct asked waiting =
        doors_ask(&frontends, 1, "GET",
                  send_request("/v1/catalog/service/db?index=%llu", reply_index(&before)), NULL);
    register_entity("'Node':'Far','Address':'10.0.0.2'");
    struct reply after = doors_reply(&waiting);
    assert_non_null(strstr(after.body, "10.0.0.2"));
    reply_done(&before);
    reply_done(&after);

    struct session_id bound = create_session(1, "{'Node':'far','Checks':[]}");
    expect_response(0, "GET /v1/session/node/far", 200, bound.text);
    expect_response(1, send_request("PUT /v1/catalog/deregister {'Node':'far'}"), 200, "true");
    expect_response(0, send_request("GET /v1/session/info/%s", bound.text), 200, "[]");
    expect_response(0, "GET /v1/catalog/service/db", 200, "[]");
    expect_response(0, "GET /v1/catalog/node/far", 200, "null");
    expect_response(1, send_request("PUT /v1/catalog/deregister {'Node':'far'}"), 200, "true");
}

static void many_nodes_are_listed_by_name_with_the_members(void **state)
{
    (void)state;
    char last[16] = "";
    size_t count = 0;
    for (int i = 0; i < 150; i++) {
        expect_response(
            0, send_request("PUT /v1/catalog/register {'Node':'n%dx%d','Address':'a'}", i % 4, i),
            200, "true");
    }
    struct reply reply = doors_call(&frontends, 1, "GET", "/v1/catalog/nodes", NULL);
    for (const char *at = reply.body; (at = strstr(at + 1, "\"Node\":")) != NULL; count++) {
        char name[sizeof(last)] = "";
        assert_int_equal(sscanf(at, "\"Node\":\"%15[^\"]", name), 1);
        assert_true(strcmp(last, name) < 0);
        memcpy(last, name, sizeof(last));
    }
    assert_int_equal(count, 153);
    reply_done(&reply);
}

static void bad_entities_are_refused_whole(void **state)
{
    (void)state;
    static const char *const cases[][2] = {
        {"'Node':'bad'", "Must provide address"},
        {"'Node':'bad','Address':'a','Datacenter':'x'", "No path to datacenter"},
        {"'Node':'bad','Address':'a','ID':'x'", "Bad node ID"},
        {"'Node':'bad','Address':'a','Service':{'ID':'x'}", "Must provide service name"},
        {"'Node':'bad','Address':'a','Check':{'Name':'c','ServiceID':'x'}", "Missing service"},
        {"'Node':'bad','Address':'a','Check':{'Name':'c','Node':'x'}", "does not match"},
        {"'Node':'n1','Service':{'Service':'s','Check':{'Args':['true'],'Interval':'1s'}}",
         "Script checks must be registered"},
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        expect_response(0, send_request("PUT /v1/catalog/register {%s}", cases[i][0]), 500,
                        cases[i][1]);
    }
    expect_response(0, "GET /v1/catalog/node/bad", 200, "null");
}

static void a_removal_that_is_sent_again_spares_the_namesake(void **state)
{
    (void)state;
    struct asked again[8];
    register_entity("'Node':'n1','Service':{'Service':'twice'}");
    register_entity("'Node':'n2','Service':{'Service':'twice'}");
    for (size_t i = 0; i < 8; i++) {
        again[i] = doors_ask(&frontends, 0, "PUT", "/v1/catalog/deregister",
                             send_request("{'Node':'n1','ServiceID':'twice'}"));
    }
    for (size_t i = 0; i < 8; i++) {
        struct reply reply = doors_reply(&again[i]);
        assert_string_equal(reply.body, "true");
        reply_done(&reply);
    }
    expect_response(0, "GET /v1/catalog/service/twice?consistent", 200,
                    send_request("'Node':'n2'"));
}

/* ---- transactions ---------------------------------------------------------------------------- */

static void a_transaction_answers_with_results_or_errors(void **state)
{
    (void)state;
    struct session_id id = create_session(0, "{}");
    expect_response(
        1,
        send_request(
            "PUT /v1/txn [{'KV':{'Verb':'lock','Key':'t/a','Value':'YQ==','Session':'%s',"
            "'Flags':18446744073709551615}},{'Node':{'Verb':'set','Node':{'Node':'t','Address':"
            "'a'}}},{'Service':{'Verb':'set','Node':'t','Service':{'Service':'s','Tags':['x']}}},"
            "{'Check':{'Verb':'set','Check':{'Node':'t','CheckID':'c','ServiceID':'s'}}}]",
            id.text),
        200, send_request("'ServiceID':'s','ServiceName':'s','ServiceTags':['x']"));
    expect_response(
        2, send_request("PUT /v1/txn [{'KV':{'Verb':'get-tree','Key':'t/'}}]"), 200,
        send_request("{'Results':[{'KV':{'LockIndex':1,'Key':'t/a','Flags':18446744073709551615,"
                     "'Value':'YQ==','Session':'%s'",
                     id.text));
    expect_response(
        0,
        send_request("PUT /v1/txn [{'KV':{'Verb':'delete','Key':'t/a'}},"
                     "{'Node':{'Verb':'delete','Node':{'Node':'n1'}}}]"),
        409,
        send_request("{'Results':null,'Errors':[{'OpIndex':1,'What':'node \\'n1\\' is a member"));
    expect_response(0, "GET /v1/kv/t/a?raw", 200, "a");
    expect_response(
        0, send_request("PUT /v1/txn [{'KV':{'Verb':'x','Key':'a'}},{'KV':{'Verb':'set'}}]"), 409,
        send_request("unknown KV verb \\'x\\''},{'OpIndex':1,'What':'Must provide key'}"));
    expect_response(0, send_request("PUT /v1/txn [{'KV':{'Verb':'set','Key':'a','Value':'!'}}]"),
                    400, "base64");
    expect_response(0, "PUT /v1/txn {}", 400, "Failed to parse body");
}

static void ap_services_are_rejected_except_on_external_nodes(void **state)
{
    (void)state;
    const char *const refusal = "service \\\"soft\\\" is in AP mode";
    expect_response(0, send_request("PUT /v1/flotilla/services/soft/mode {'mode':'AP'}"), 200,
                    NULL);
    expect_response(
        0,
        send_request(
            "PUT /v1/txn [{'Service':{'Verb':'set','Node':'n1','Service':{'Service':'soft'}}}]"),
        409, refusal);
    register_entity("'Node':'n1','Address':'a','Service':{'Service':'soft'},"
                    "'Check':{'Name':'of the node','Status':'passing'}");
    expect_response(
        0,
        send_request(
            "PUT /v1/txn [{'Service':{'Verb':'delete','Node':'n1','Service':{'ID':'soft'}}}]"),
        409, refusal);
    expect_response(
        0,
        send_request(
            "PUT /v1/txn [{'Service':{'Verb':'set','Node':'t','Service':{'Service':'soft'}}}]"),
        200, NULL);
}

/* ---- last: a node is missing from here on ---------------------------------------------------- */

static void renewed_sessions_outlive_the_leader_and_its_own_end(void **state)
{
    (void)state;
    uint32_t leader = doors_leader(&frontends);
    uint32_t other = doors_other(&frontends, leader);
    struct session_id kept = create_session(other, "{'TTL':'2s'}");
    struct session_id bound = create_session(leader, "{'LockDelay':'0s'}");
    struct session_id unbound = create_session(leader, "{'Checks':[]}");
    expect_response(other, send_request("PUT /v1/kv/kept?acquire=%s", kept.text), 200, "true");
    expect_response(other, send_request("PUT /v1/kv/bound?acquire=%s", bound.text), 200, "true");
    struct reply reply = doors_call(&frontends, other, "GET", "/v1/kv/bound", NULL);
    doors_stop_node(&frontends, leader);
    /* That takes longer than the lease, which each round renews. */
    for (int round = 0; reply.status != 200 || strstr(reply.body, "Session") != NULL; round++) {
        const char *path = send_request("/v1/kv/bound?wait=200ms&index=%llu", reply_index(&reply));
        assert_true(round < 300);
        reply_done(&reply);
        reply = doors_call(&frontends, other, "GET", path, NULL);
        expect_response(other, send_request("PUT /v1/session/renew/%s", kept.text), 200, NULL);
    }
    reply_done(&reply);
    expect_response(other, "GET /v1/kv/kept", 200, kept.text);
    expect_response(other, send_request("PUT /v1/kv/bound?acquire=%s", unbound.text), 200, "true");
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_session_is_returned_as_created),
        cmocka_unit_test(bad_sessions_are_refused_as_consul_does),
        cmocka_unit_test(an_expired_session_wakes_queries_on_its_key),
        cmocka_unit_test(a_session_ends_with_its_check),
        cmocka_unit_test(many_sessions_end_with_one_check),
        cmocka_unit_test(an_external_node_keeps_the_reported_state),
        cmocka_unit_test(many_nodes_are_listed_by_name_with_the_members),
        cmocka_unit_test(bad_entities_are_refused_whole),
        cmocka_unit_test(a_removal_that_is_sent_again_spares_the_namesake),
        cmocka_unit_test(a_transaction_answers_with_results_or_errors),
        cmocka_unit_test(ap_services_are_rejected_except_on_external_nodes),
        cmocka_unit_test(renewed_sessions_outlive_the_leader_and_its_own_end),
    };
    return cmocka_run_group_tests(tests, open_three_nodes, close_all);
}
