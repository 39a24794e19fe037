/* Tests how problems are joined into incidents, and how many alerts an incident fires. */
#include "alert_rules/builtin_rules.h"
#include "alert_rules/problem_alerts.h"
#include "problem/problem_outage.h"
#include "problem/problem_report.h"
#include "test.h"

#include <stdio.h>

#define NOON UINT64_C(1798286400000)

struct world {
    struct problem_list list;
    struct problem_graph graph;
    char earlier_rule[ALERT_NAME_MAX + 1];
    struct alert_set earlier; /* the alerts of that rule */
    char summary[256];        /* of the last alert that fires */
};

static struct problem *add(struct world *w, enum problem_code code, const char *subject,
                           const char *part)
{
    const struct problem problem = {.code = code,
                                    .subject = bytes_of_str(subject),
                                    .part = bytes_of_str(part),
                                    .since_ms = NOON};
    if (w->list.count == 0) {
        problem_list_init(&w->list);
    }
    problem_add(&w->list, &problem);
    return &w->list.at[problem_list_find(&w->list, &problem) - w->list.at];
}

static void call(struct world *w, const char *caller, const char *callee)
{
    problem_graph_add(&w->graph, bytes_of_str(caller), bytes_of_str(callee),
                      PROBLEM_GRAPH_OBSERVED);
}

static bool always(void *context, const struct problem *cause)
{
    (void)context;
    (void)cause;
    return true;
}

/* The service "paged" has a receiver of its own. */
static uint64_t hash_receivers(void *context, struct bytes labels)
{
    (void)context;
    assert_true(labels_get(labels, BYTES_LITERAL("alertname")).len > 0);
    return bytes_eq_str(labels_get(labels, BYTES_LITERAL("service")), "paged") ? 2 : 0;
}

static const struct alert_set *alerts_of_rule(void *context, const char *name)
{
    const struct world *w = context;
    return strcmp(name, w->earlier_rule) == 0 ? &w->earlier : NULL;
}

/* Fires the alerts of one code's rule. The caller frees `w->earlier`. */
static void fire_earlier(struct world *w, enum problem_code code)
{
    struct rule rule = {.source = RULE_SOURCE_PROBLEMS};
    struct problem_alert_inhibitions inhibitions = {0};
    const struct problem_rule_inputs inputs = {.problems = &w->list, .rule = &rule, .now_ms = NOON};
    builtin_rule_name(code, rule.name);
    builtin_rule_name(code, w->earlier_rule);
    assert_true(problem_alerts_apply(&inhibitions, &inputs, &w->earlier));
}

static size_t count_firing(struct world *w, enum problem_code code)
{
    struct rule rule = {.source = RULE_SOURCE_PROBLEMS};
    struct problem_alert_inhibitions inhibitions = {0};
    struct alert_set alerts = {0};
    const struct problem_rule_inputs inputs = {.problems = &w->list,
                                               .rule = &rule,
                                               .is_notified_of = always,
                                               .hash_receivers = hash_receivers,
                                               .alerts_of_rule = alerts_of_rule,
                                               .context = w,
                                               .now_ms = NOON};
    builtin_rule_name(code, rule.name);
    (void)problem_alerts_apply(&inhibitions, &inputs, &alerts);
    for (size_t i = 0; i < alerts.count; i++) {
        if (alerts.at[i].state == ALERT_FIRING) {
            const struct bytes text =
                labels_get(buf_bytes(&alerts.at[i].annotations), BYTES_LITERAL("summary"));
            assert_int_equal(bytes_to_cstr(text, w->summary, sizeof(w->summary)), ERR_OK);
        }
    }
    const size_t firing = alerts_count_firing(&alerts);
    problem_inhibitions_free(&inhibitions);
    alert_set_free(&alerts);
    return firing;
}

/* Empties the world, except for its summary. */
static void expect(struct world *w, size_t incidents, size_t firing)
{
    problem_list_group_by_root_cause(&w->list);
    problem_list_find_incidents(&w->list, &w->graph);
    for (enum problem_code code = 0; code < PROBLEM_CODE_COUNT; code++) {
        firing -= count_firing(w, code);
    }
    problem_list_regroup_by_incident(&w->list);
    for (size_t i = 0; i < w->list.count; i++) {
        const struct problem *root = w->list.at[i].root;
        assert_true(root == NULL || root->root == NULL);
        incidents -= root == NULL ? 1 : 0;
    }
    assert_int_equal(incidents, 0);
    assert_int_equal(firing, 0);
    problem_list_clear(&w->list);
    problem_graph_free(&w->graph);
    w->graph = (struct problem_graph){0};
}

static void random_callers_of_a_failing_service_fire_only_its_alert(void **state)
{
    (void)state;
    static const char *const NAMES[] = {"db", "a", "B", "c", "x", "y", "z"};

    static const enum problem_code CODES[] = {PROBLEM_ERROR_RATE,      PROBLEM_LATENCY,
                                              PROBLEM_BREAKER_OPEN,    PROBLEM_TRACED_ERRORS,
                                              PROBLEM_SERVICE_FAILING, PROBLEM_CALLS_FAILING};
    struct world w = {0};
    for (uint64_t seed = 1; seed < 6000;) {
        add(&w, PROBLEM_SERVICE_DOWN, "db", "");
        for (size_t i = 1; i < COUNT_OF(NAMES); i++) {
            call(&w, NAMES[i], NAMES[hash_u64(seed++) % i]);
            call(&w, NAMES[hash_u64(seed++) % i], NAMES[i]);
            for (uint64_t n = hash_u64(seed++) % 3; n > 0; n--) {
                add(&w, CODES[hash_u64(seed++) % COUNT_OF(CODES)], NAMES[i], "");
            }
        }
        expect(&w, 1, 1);
        assert_string_equal(w.summary, "db is down");
    }
}

static void a_cause_hides_no_later_failure_and_no_other_project(void **state)
{
    (void)state;
    struct world w = {0};
    call(&w, "web", "db");
    call(&w, "blog", "db");
    add(&w, PROBLEM_SERVICE_DOWN, "db", "");
    add(&w, PROBLEM_ERROR_RATE, "web", "")->since_ms += 3600000;
    add(&w, PROBLEM_ERROR_RATE, "blog", "")->owner.project[0] = 'b';
    add(&w, PROBLEM_ERROR_RATE, "stranger", "");
    expect(&w, 3, 4);
}

static void a_cause_hides_no_alert_from_another_receiver(void **state)
{
    (void)state;
    struct world w = {0};
    call(&w, "web", "db");
    call(&w, "paged", "db");
    add(&w, PROBLEM_SERVICE_DOWN, "db", "");
    add(&w, PROBLEM_ERROR_RATE, "web", "");
    add(&w, PROBLEM_ERROR_RATE, "paged", "");
    expect(&w, 1, 2);
    assert_non_null(strstr(w.summary, "db is down: paged"));
}

static void errors_follow_only_a_machine_of_the_service(void **state)
{
    (void)state;
    struct world w = {0};
    problem_add_involved_node(add(&w, PROBLEM_NODE_UNREACHABLE, "n1", ""), 1);
    problem_add_involved_node(add(&w, PROBLEM_ERROR_RATE, "here", ""), 1);
    problem_add_involved_node(add(&w, PROBLEM_ERROR_RATE, "there", ""), 2);
    expect(&w, 2, 2);
}

static void a_critical_symptom_of_a_warning_leads_with_that_cause(void **state)
{
    (void)state;
    struct world w = {0};
    add(&w, PROBLEM_CALLS_FAILING, "web", "bank");
    add(&w, PROBLEM_SERVICE_DOWN, "web", "");
    expect(&w, 1, 1);
    assert_string_equal(w.summary, "bank is failing the calls from web: web is down");
}

static void errors_that_have_ended_fire_no_alert_and_hide_none(void **state)
{
    (void)state;
    struct world w = {0};
    call(&w, "web", "db");
    add(&w, PROBLEM_ERROR_RATE, "db", "")->has_subsided = true;
    add(&w, PROBLEM_SERVICE_DOWN, "web", "");
    expect(&w, 1, 1);
    assert_non_null(strstr(w.summary, "web is down"));
}

static void a_firing_alert_stands_for_a_cause_that_appears_later(void **state)
{
    (void)state;
    struct world w = {0};
    add(&w, PROBLEM_ERROR_RATE, "web", "");
    fire_earlier(&w, PROBLEM_ERROR_RATE);
    for (size_t silences = 0; silences < 2; silences++) {
        w.earlier.at[0].is_silenced = silences > 0;
        call(&w, "web", "db");
        add(&w, PROBLEM_ERROR_RATE, "web", "");
        add(&w, PROBLEM_SERVICE_DOWN, "web", "");
        add(&w, PROBLEM_CRASH_LOOP, "db", "");
        expect(&w, 1, silences);
    }
    alert_set_free(&w.earlier);
}

/* A circuit breaker counts as subsided while it lets a probe request through. */
static void a_firing_alert_stands_for_the_slow_probes_of_its_breaker(void **state)
{
    (void)state;
    struct world w = {0};
    add(&w, PROBLEM_INSTANCE_EJECTED, "web", "web-1");
    fire_earlier(&w, PROBLEM_INSTANCE_EJECTED);
    add(&w, PROBLEM_INSTANCE_EJECTED, "web", "web-1")->has_subsided = true;
    add(&w, PROBLEM_LATENCY, "web", "");
    expect(&w, 1, 0);
    alert_set_free(&w.earlier);
}

static void a_crash_loop_that_has_ended_hides_no_errors(void **state)
{
    (void)state;
    struct world w = {0};
    add(&w, PROBLEM_CRASH_LOOP, "web", "");
    fire_earlier(&w, PROBLEM_CRASH_LOOP);
    w.list.at[0].has_subsided = true;
    add(&w, PROBLEM_ERROR_RATE, "web", "");
    expect(&w, 1, 1);
    alert_set_free(&w.earlier);
}

static void hung_instances_follow_their_database_or_each_other(void **state)
{
    (void)state;
    struct world w = {0};
    add(&w, PROBLEM_INSTANCE_UNRESPONSIVE, "api", "api-1");
    add(&w, PROBLEM_INSTANCE_UNRESPONSIVE, "api", "api-2");
    expect(&w, 1, 1);
    call(&w, "api", "db");
    add(&w, PROBLEM_INSTANCE_UNRESPONSIVE, "api", "api-1");
    add(&w, PROBLEM_SERVICE_DOWN, "api", "");
    add(&w, PROBLEM_DEPENDENCY_STOPPED, "db", "");
    expect(&w, 1, 1);
    assert_non_null(strstr(w.summary, "db is stopped"));
}

static void a_stop_explains_no_failure_that_begins_long_after_it(void **state)
{
    (void)state;
    struct world w = {0};
    const struct problem soon = {.since_ms = NOON + 600000};
    const struct problem late = {.since_ms = NOON + 600001};
    add(&w, PROBLEM_DEPENDENCY_STOPPED, "db", "");
    assert_true(problem_follows_stop(&soon, &w.list, BYTES_LITERAL("db")));
    assert_false(problem_follows_stop(&soon, &w.list, BYTES_LITERAL("running")));
    assert_false(problem_follows_stop(&late, &w.list, BYTES_LITERAL("db")));
    problem_list_clear(&w.list);
}

static void overload_explains_only_a_slow_service(void **state)
{
    (void)state;
    struct world w = {0};
    problem_add_involved_node(add(&w, PROBLEM_NODE_OVERLOADED, "n1", ""), 1);
    problem_add_involved_node(add(&w, PROBLEM_LATENCY, "slow", ""), 1);
    problem_add_involved_node(add(&w, PROBLEM_ERROR_RATE, "broken", ""), 1);
    expect(&w, 2, 2);
}

static void few_errors_do_not_explain_many(void **state)
{
    (void)state;
    struct world w = {0};
    call(&w, "alike", "pay");
    call(&w, "worse", "pay");
    struct problem *pay = add(&w, PROBLEM_ERROR_RATE, "pay", "");
    pay->params[0] = (struct problem_param)PROBLEM_NUMBER("failed", 15);
    pay->params[1] = (struct problem_param)PROBLEM_NUMBER("percent", 15);
    add(&w, PROBLEM_ERROR_RATE, "alike", "")->params[0] =
        (struct problem_param)PROBLEM_NUMBER("failed", 20);
    add(&w, PROBLEM_ERROR_RATE, "worse", "")->params[0] =
        (struct problem_param)PROBLEM_NUMBER("failed", 100);
    expect(&w, 2, 2);
}

static void a_report_carries_calls_and_subsidence(void **state)
{
    (void)state;
    struct world sender = {0};
    struct world receiver = {0};
    struct buf report;
    buf_init(&report, PROBLEM_REPORT_MAX);
    call(&sender, "web", "db");
    problem_report_append_calls(&sender.list, &sender.graph, &report);
    assert_int_equal(report.len, 0);
    add(&sender, PROBLEM_TRACED_ERRORS, "db", "")->has_subsided = true;
    add(&receiver, PROBLEM_ERROR_RATE, "web", "")->has_subsided = true;
    problem_report_write(&sender.list, CLK_S(60), &report);
    problem_report_append_calls(&sender.list, &sender.graph, &report);
    problem_report_read(buf_bytes(&report), &sender.list, &receiver.list, &receiver.graph);
    assert_int_equal(receiver.list.count, 2);
    expect(&receiver, 1, 0);
    expect(&sender, 1, 0);
    buf_done(&report);
}

static void the_links_of_one_machine_and_the_calls_to_one_host_are_one_incident(void **state)
{
    (void)state;
    struct world w = {0};
    add(&w, PROBLEM_TUNNEL_BLOCKED, "n1", "n3");
    add(&w, PROBLEM_TUNNEL_BLOCKED, "n2", "n3");
    add(&w, PROBLEM_TUNNEL_BLOCKED, "n3", "n1");
    add(&w, PROBLEM_TUNNEL_BLOCKED, "n3", "n2");
    expect(&w, 1, 1);
    assert_non_null(strstr(w.summary, "from n3"));
    add(&w, PROBLEM_CALLS_FAILING, "web", "bank");
    add(&w, PROBLEM_CALLS_FAILING, "api", "bank");
    expect(&w, 1, 1);
}

/* Tests the limit PROBLEM_GRAPH_EDGES_MAX. */
static void a_full_graph_still_takes_declared_dependencies_which_expire(void **state)
{
    (void)state;
    struct world w = {0};
    for (int i = 0; i <= PROBLEM_GRAPH_EDGES_MAX; i++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "s%d", i);
        call(&w, name, "db");
    }
    problem_graph_add(&w.graph, BYTES_LITERAL("web"), BYTES_LITERAL("db"), PROBLEM_GRAPH_DECLARED);
    assert_int_equal(w.graph.edge_count, PROBLEM_GRAPH_EDGES_MAX + 1);
    problem_graph_advance(&w.graph, CLK_S(100));
    assert_int_equal(w.graph.edge_count, PROBLEM_GRAPH_EDGES_MAX);
    problem_graph_free(&w.graph);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(random_callers_of_a_failing_service_fire_only_its_alert),
        cmocka_unit_test(a_cause_hides_no_later_failure_and_no_other_project),
        cmocka_unit_test(a_cause_hides_no_alert_from_another_receiver),
        cmocka_unit_test(errors_follow_only_a_machine_of_the_service),
        cmocka_unit_test(a_critical_symptom_of_a_warning_leads_with_that_cause),
        cmocka_unit_test(errors_that_have_ended_fire_no_alert_and_hide_none),
        cmocka_unit_test(a_firing_alert_stands_for_a_cause_that_appears_later),
        cmocka_unit_test(a_firing_alert_stands_for_the_slow_probes_of_its_breaker),
        cmocka_unit_test(a_crash_loop_that_has_ended_hides_no_errors),
        cmocka_unit_test(hung_instances_follow_their_database_or_each_other),
        cmocka_unit_test(a_stop_explains_no_failure_that_begins_long_after_it),
        cmocka_unit_test(overload_explains_only_a_slow_service),
        cmocka_unit_test(few_errors_do_not_explain_many),
        cmocka_unit_test(a_report_carries_calls_and_subsidence),
        cmocka_unit_test(the_links_of_one_machine_and_the_calls_to_one_host_are_one_incident),
        cmocka_unit_test(a_full_graph_still_takes_declared_dependencies_which_expire),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
