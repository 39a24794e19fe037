/* Tests of serve/api on a real node. */
#include "doors.h"

#include "check/check.h"
#include "jobs/jobs.h"
#include "loop_test.h"
#include "node/node_ext.h"

#include <semaphore.h>

static struct doors doors;

static int open_one(void **state)
{
    (void)state;
    doors_open(&doors, 1);
    return 0;
}

static int close_all(void **state)
{
    (void)state;
    doors_close(&doors);
    return 0;
}

static void status_names_leader_indices_and_members(void **state)
{
    (void)state;
    struct reply reply = doors_call(&doors, 0, "GET", "/v1/flotilla/status", NULL);
    static const char *const parts[] = {
        "\"leader\":{\"id\":1,\"name\":\"n1\"}",
        "\"role\":\"leader\"",
        "\"term\":",
        "\"commit\":",
        "\"applied\":",
        "\"backend\":\"",
        "\"lag\":0",
        "\"state\":\"alive\"",
        "\"role\":\"voter\"",
        "\"wal\":{\"bytes\":",
        "\"version\":\"0.0.1\"",
    };
    assert_int_equal(reply.status, 200);
    for (size_t i = 0; i < sizeof(parts) / sizeof(parts[0]); i++) {
        if (strstr(reply.body, parts[i]) == NULL) {
            fail_msg("no %s in %s", parts[i], reply.body);
        }
    }
    reply_done(&reply);
}

static void route_lives_from_put_to_delete(void **state)
{
    (void)state;
    doors_expect(&doors, 0, "GET /v1/flotilla/routes", 200, "\"routes\":[]");
    doors_expect(&doors, 0, "PUT /v1/flotilla/routes/shop {\"match\":\"/shop/*\",\"to\":\"Web\"}",
                 200, "{\"index\":");
    doors_expect(&doors, 0, "GET /v1/flotilla/routes/shop", 200,
                 "{\"id\":\"shop\",\"match\":[\"/shop/*\"],\"to\":{\"web\":1},\"created\":");
    doors_expect(&doors, 0, "GET /v1/flotilla/routes", 200, "\"routes\":[{\"id\":\"shop\"");
    doors_expect(&doors, 0, "DELETE /v1/flotilla/routes/shop", 200, "{\"index\":");
    doors_expect(&doors, 0, "DELETE /v1/flotilla/routes/shop", 404, "\"reason\":\"not_found\"");
    doors_expect(&doors, 0, "GET /v1/flotilla/routes/shop", 404, "\"reason\":\"not_found\"");
}

/* One job for each worker that runs long scans. The jobs end when `scans_may_run` is posted. */
static struct job blockers[2];
static sem_t scans_may_run;

static void block_worker(struct job *job)
{
    (void)job;
    while (sem_wait(&scans_may_run) != 0) {
    }
    (void)sem_post(&scans_may_run);
}

static void on_unblocked(struct job *job)
{
    (void)job;
}

static void block_scan_workers(void *edge)
{
    for (size_t i = 0; i < COUNT_OF(blockers); i++) {
        blockers[i] = (struct job){.work = block_worker, .done = on_unblocked, .rank = JOB_LOOK};
        CHECK_OK(jobs_run(node_jobs(edge), &blockers[i]));
    }
}

static void a_long_list_of_routes_holds_up_nobody(void **state)
{
    (void)state;

    enum {
        ROUTES = 4000,
        ASKERS = 20
    };

    struct buf file;
    struct asked askers[ASKERS];
    buf_init(&file, 1024u * 1024);
    assert_int_equal(buf_printf(&file, "routes:\n"), ERR_OK);
    for (int i = 0; i < ROUTES; i++) {
        assert_int_equal(buf_printf(&file, "- {id: r%d, match: /%d, to: web}\n", i, i), ERR_OK);
    }
    assert_int_equal(buf_append(&file, bytes_of("", 1)), ERR_OK);
    struct reply reply =
        doors_call(&doors, 0, "PUT", "/v1/flotilla/gateway", (const char *)file.data);
    assert_int_equal(reply.status, 200);
    reply_done(&reply);
    buf_done(&file);
    struct node_edge *edge = node_edge_at(doors.nodes[0].node, 0);
    assert_int_equal(sem_init(&scans_may_run, 0, 0), 0);
    assert_int_equal(node_edge_post(edge, block_scan_workers, edge), ERR_OK);
    for (int i = 0; i < ASKERS; i++) {
        askers[i] = doors_ask(&doors, 0, "GET", "/v1/flotilla/routes?stale", NULL);
    }
    doors_expect(&doors, 0, "GET /v1/flotilla/routes/r1", 200, "\"/1\"");
    const bool was_overtaken = !doors_answers_within(&askers[ASKERS - 1], 0);
    assert_int_equal(sem_post(&scans_may_run), 0);
    assert_true(was_overtaken);
    doors_hang_up(&askers[3]);
    for (int i = 0; i < ASKERS; i++) {
        if (i != 3) {
            reply = doors_reply(&askers[i]);
            assert_int_equal(reply.status, 200);
            assert_non_null(strstr(reply.body, "{\"id\":\"r999\",\"match\":[\"/999\"]"));
            assert_non_null(strstr(reply.text, "X-Flotilla-Index: "));
            reply_done(&reply);
        }
    }
    doors_expect(&doors, 0, "PUT /v1/flotilla/gateway {routes: []}", 200, NULL);
}

static void a_file_is_compared_applied_and_taken_back(void **state)
{
    (void)state;
    doors_expect(&doors, 0,
                 "PUT /v1/flotilla/gateway?dry-run {routes: [{match: /a/*, to: one}], "
                 "services: {one: {timeout: 5s}}}",
                 200, "{\"kind\":\"route\",\"id\":\"a\",\"change\":\"added\"");
    doors_expect(&doors, 0, "GET /v1/flotilla/gateway", 200, "{\"services\":{},\"routes\":[]}");
    doors_expect(&doors, 0,
                 "PUT /v1/flotilla/gateway?note=first {routes: [{match: /a/*, to: one}], "
                 "services: {one: {timeout: 5s}}}",
                 200, "\"version\":");
    doors_expect(&doors, 0, "GET /v1/flotilla/gateway", 200,
                 "{\"services\":{\"one\":{\"timeout\":\"5s\"}},"
                 "\"routes\":[{\"id\":\"a\",\"match\":[\"/a/*\"],\"to\":{\"one\":1}}]}");
    doors_expect(&doors, 0, "GET /v1/flotilla/gateway?yaml", 200,
                 "services:\n  one:\n    timeout: 5s\nroutes:\n  - id: a\n    match: /a/*\n"
                 "    to: one\n");
    doors_expect(&doors, 0, "PUT /v1/flotilla/gateway {routes: []}", 200, "\"change\":\"removed\"");
    doors_expect(&doors, 0, "GET /v1/flotilla/gateway/versions", 200, "\"note\":\"first\"");
    struct reply now = doors_call(&doors, 0, "GET", "/v1/flotilla/gateway/versions", NULL);
    char body[32];
    (void)snprintf(
        body, sizeof(body), "{\"to\":%llu}",
        (unsigned long long)(strtoull(now.body + strlen("{\"version\":"), NULL, 10) - 1));
    reply_done(&now);
    struct reply back = doors_call(&doors, 0, "PUT", "/v1/flotilla/gateway/version", body);
    assert_int_equal(back.status, 200);
    reply_done(&back);
    doors_expect(&doors, 0, "GET /v1/flotilla/gateway", 200, "\"timeout\":\"5s\"");
    doors_expect(&doors, 0, "PUT /v1/flotilla/gateway {routes: [{match: /a, to: x, retries: 9}]}",
                 400, "line 1, column 39: \\\"9\\\" is out of range: at least 0, at most 4");
    doors_expect(&doors, 0, "PUT /v1/flotilla/gateway", 400, "the file is empty");
    doors_expect(&doors, 0, "PUT /v1/flotilla/gateway {routes: []}", 200, NULL);
}

static void bad_routes_are_refused_with_a_sentence(void **state)
{
    (void)state;
    doors_expect(&doors, 0, "PUT /v1/flotilla/routes/a {\"match\":\"x\",\"to\":\"s\"}", 400,
                 "line 1, column 10: expected HOST/PATH");
    doors_expect(&doors, 0, "PUT /v1/flotilla/routes/a {\"mach\":[\"a/*\"],\"to\":\"s\"}", 400,
                 "line 1, column 2: unknown name \\\"mach\\\": did you mean \\\"match\\\"?");
    doors_expect(&doors, 0, "PUT /v1/flotilla/routes/a {\"match\":\"/*\"}", 400, "\"error\":\"");
    doors_expect(&doors, 0,
                 "PUT /v1/flotilla/routes/a {\"id\":\"b\",\"match\":\"/*\",\"to\":\"s\"}", 400,
                 "does not match the route id");
    doors_expect(&doors, 0, "PUT /v1/flotilla/routes/a nonsense", 400, "\"reason\":\"bad_input\"");
    doors_expect(&doors, 0, "PUT /v1/flotilla/routes/ {\"match\":\"/*\",\"to\":\"s\"}", 400,
                 "an ID must be");
    doors_expect(&doors, 0, "POST /v1/flotilla/routes/a {}", 405, "method_not_allowed");
}

static void services_show_instances_with_their_checks(void **state)
{
    (void)state;
    doors_expect(&doors, 0,
                 "PUT /v1/agent/service/register "
                 "{\"Name\":\"web\",\"Port\":80,\"Check\":{\"TTL\":\"60s\"}}",
                 200, "");
    doors_expect(&doors, 0, "GET /v1/flotilla/services", 200,
                 "{\"name\":\"web\",\"modify_index\":");
    doors_expect(&doors, 0, "GET /v1/flotilla/services", 200,
                 "{\"id\":\"web\",\"status\":\"critical\",\"node\":\"n1\","
                 "\"address\":\"127.0.0.1\",\"port\":80,\"tags\":[],\"meta\":{},"
                 "\"checks\":[{\"id\":\"service:web\",");
}

/* For the next change of what there is now. */
static struct asked ask_for_next(const char *path)
{
    struct reply now = doors_call(&doors, 0, "GET", path, NULL);
    char waiting[96];
    const char *at = strstr(now.text, "X-Flotilla-Index: ");
    assert_non_null(at);
    (void)snprintf(waiting, sizeof(waiting), "%s?wait=30s&index=%llu", path,
                   strtoull(at + strlen("X-Flotilla-Index: "), NULL, 10));
    reply_done(&now);
    struct asked asked = doors_ask(&doors, 0, "GET", waiting, NULL);
    assert_false(doors_answers_within(&asked, 100));
    return asked;
}

static void read_waits_for_the_next_change(void **state)
{
    (void)state;
    struct asked asked = ask_for_next("/v1/flotilla/routes");
    doors_expect(&doors, 0, "PUT /v1/flotilla/routes/new {\"match\":\"/*\",\"to\":\"s\"}", 200,
                 NULL);
    struct reply reply = doors_reply(&asked);
    assert_non_null(strstr(reply.body, "\"id\":\"new\""));
    reply_done(&reply);
}

static void a_data_group_holds_key_values_of_its_own(void **state)
{
    (void)state;
    doors_until(&doors, 0, "/v1/flotilla/groups", "{\"id\":9,\"state\":\"serving\"");
    doors_expect(&doors, 0, "PUT /v1/flotilla/groups/2/kv/a/b one", 200, "{\"index\":");
    doors_expect(&doors, 0, "GET /v1/flotilla/groups/2/kv/a/b", 200, "one");
    doors_expect(&doors, 0, "GET /v1/flotilla/groups/2/kv/a/b?stale", 200, "one");
    doors_expect(&doors, 0, "GET /v1/flotilla/groups/3/kv/a/b", 404, "there is no such key");
    doors_expect(&doors, 0, "PUT /v1/flotilla/groups/2/kv/a/b?cas=0 two", 409, "\"conflict\"");
    doors_expect(&doors, 0, "DELETE /v1/flotilla/groups/2/kv/a/b", 200, "{\"index\":");
    doors_expect(&doors, 0, "GET /v1/flotilla/groups/2/kv/a/b", 404, "\"not_found\"");
    doors_expect(&doors, 0, "GET /v1/flotilla/groups/99/kv/a", 404, "no such data group");
    doors_expect(&doors, 0, "GET /v1/flotilla/groups/2", 405, "method_not_allowed");
    doors_expect(&doors, 0, "PUT /v1/flotilla/groups {\"add\":0}", 400, "at least 1");
}

static void a_read_of_a_group_waits_for_the_next_change_there(void **state)
{
    (void)state;
    doors_until(&doors, 0, "/v1/flotilla/groups", "{\"id\":9,\"state\":\"serving\"");
    struct asked in_two = ask_for_next("/v1/flotilla/groups/2/kv/later");
    struct asked in_three = ask_for_next("/v1/flotilla/groups/3/kv/later");
    doors_expect(&doors, 0, "PUT /v1/flotilla/groups/3/kv/later three", 200, "{\"index\":");
    struct reply reply = doors_reply(&in_three);
    assert_string_equal(reply.body, "three");
    reply_done(&reply);
    assert_false(doors_answers_within(&in_two, 100));
    doors_expect(&doors, 0, "PUT /v1/flotilla/groups/2/kv/later two", 200, "{\"index\":");
    reply = doors_reply(&in_two);
    assert_string_equal(reply.body, "two");
    reply_done(&reply);
}

static void groups_are_asked_for_and_refused_with_a_reason(void **state)
{
    (void)state;
    doors_expect(&doors, 0, "PUT /v1/flotilla/groups {\"add\":1}", 200, "{\"index\":");
    doors_until(&doors, 0, "/v1/flotilla/groups", "{\"id\":10,\"state\":\"serving\"");
    doors_expect(&doors, 0, "PUT /v1/flotilla/groups {\"add\":5000}", 429,
                 "limit of 4000 data groups");
    doors_expect(&doors, 0, "PUT /v1/flotilla/groups {\"more\":1}", 400, "unknown field");
    doors_expect(&doors, 0, "DELETE /v1/flotilla/groups/10", 200, "{\"index\":");
    doors_expect(&doors, 0, "DELETE /v1/flotilla/groups/10", 404, "no such data group");
    doors_expect(&doors, 0, "PUT /v1/flotilla/groups/2 {\"from\":1,\"to\":7}", 404,
                 "the member does not exist");
    doors_expect(&doors, 0, "PUT /v1/flotilla/groups/1 {\"leader\":1}", 400, "not a data group ID");
}

static void settings_are_listed_checked_and_changed(void **state)
{
    (void)state;
    doors_expect(&doors, 0, "PUT /v1/flotilla/settings/groups.patience_ms {\"value\":5000}", 200,
                 "{\"index\":");
    doors_expect(&doors, 0, "GET /v1/flotilla/settings", 200,
                 "{\"name\":\"groups.patience_ms\",\"value\":5000,\"default\":600000,");
    doors_expect(&doors, 0, "PUT /v1/flotilla/settings/groups.patience_ms {\"value\":\"2min\"}",
                 200, "{\"index\":");
    doors_expect(&doors, 0, "GET /v1/flotilla/settings", 200,
                 "{\"name\":\"groups.patience_ms\",\"value\":120000,");
    doors_expect(&doors, 0, "PUT /v1/flotilla/settings/groups.count {\"value\":\"2s\"}", 400,
                 "whole number");
    doors_expect(&doors, 0, "DELETE /v1/flotilla/settings/groups.patience_ms", 200, "{\"index\":");
    doors_expect(&doors, 0, "GET /v1/flotilla/settings", 200,
                 "{\"name\":\"groups.patience_ms\",\"value\":600000,");
    doors_expect(&doors, 0, "PUT /v1/flotilla/settings/groups.patience_ms {\"value\":1}", 413,
                 "out of the setting's range");
    doors_expect(&doors, 0, "PUT /v1/flotilla/settings/nothing {\"value\":1}", 404,
                 "unknown setting");
    doors_expect(&doors, 0, "PUT /v1/flotilla/settings/groups.count {\"value\":\"x\"}", 400,
                 "whole number");
}

static void metrics_and_landing_are_text(void **state)
{
    (void)state;
    doors_expect(&doors, 0, "GET /metrics", 200, "flotilla_http_requests_total{edge=\"0\"} ");
    doors_expect(&doors, 0, "GET /", 200, "Flotilla, node n1 in dc1.");
    doors_expect(&doors, 0, "GET /nowhere", 404, "\"reason\":\"no_such_path\"");
    doors_expect(&doors, 0, "GET /v1/flotilla/nowhere", 404, "\"reason\":\"no_such_path\"");
    doors_expect(&doors, 0, "GET /v1/flotilla/routes/%zz", 400, "\"reason\":\"bad_input\"");
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_long_list_of_routes_holds_up_nobody),
        cmocka_unit_test(a_file_is_compared_applied_and_taken_back),
        cmocka_unit_test(status_names_leader_indices_and_members),
        cmocka_unit_test(route_lives_from_put_to_delete),
        cmocka_unit_test(bad_routes_are_refused_with_a_sentence),
        cmocka_unit_test(services_show_instances_with_their_checks),
        cmocka_unit_test(read_waits_for_the_next_change),
        cmocka_unit_test(a_data_group_holds_key_values_of_its_own),
        cmocka_unit_test(a_read_of_a_group_waits_for_the_next_change_there),
        cmocka_unit_test(groups_are_asked_for_and_refused_with_a_reason),
        cmocka_unit_test(settings_are_listed_checked_and_changed),
        cmocka_unit_test(metrics_and_landing_are_text),
    };
    return cmocka_run_group_tests(tests, open_one, close_all);
}
