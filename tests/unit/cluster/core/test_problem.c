/* Tests the list of problems: texts, merging, delays, grouping, and the reports between nodes. */
#include "test.h"

#include "problem/flapping.h"
#include "problem/problem_report.h"

#include <stdio.h>

static struct problem_list list;
static struct problem_list other;
static struct buf text;

static int set_up(void **state)
{
    (void)state;
    problem_list_init(&list);
    problem_list_init(&other);
    buf_init(&text, PROBLEM_REPORT_MAX);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    problem_list_clear(&list);
    problem_list_clear(&other);
    buf_done(&text);
    return 0;
}

/* `node` is 0 for a problem that involves no node. */
static void add(struct problem_list *to, enum problem_code code, const char *subject, uint32_t node)
{
    struct problem problem = {.code = code, .subject = bytes_of_str(subject)};
    if (node != 0) {
        problem_add_involved_node(&problem, node);
    }
    problem_add(to, &problem);
}

static void assert_text(const char *expected)
{
    assert_int_equal(buf_append(&text, bytes_of("", 1)), ERR_OK);
    assert_string_equal((const char *)text.data, expected);
    buf_clear(&text);
}

/* `expected` has each problem as CODE:SUBJECT, and a consequence with "<" and its cause's
 * subject. */
static void assert_groups(const char *expected)
{
    problem_list_group_by_root_cause(&list);
    for (size_t i = 0; i < list.count; i++) {
        const struct problem *one = &list.at[i];
        const struct bytes root = one->root != NULL ? one->root->subject : BYTES_LITERAL("");
        assert_int_equal(buf_printf(&text, "%s%s:%.*s%s%.*s", i > 0 ? " " : "",
                                    problem_definition_of(one)->name, BYTES_PRINT(one->subject),
                                    one->root != NULL ? "<" : "", BYTES_PRINT(root)),
                         ERR_OK);
    }
    assert_text(expected);
}

static void a_lost_node_is_one_problem(void **state)
{
    (void)state;
    add(&list, PROBLEM_ERROR_RATE, "pay", 0);
    add(&list, PROBLEM_SERVICE_DOWN, "pay", 3);
    add(&list, PROBLEM_SERVICE_DEGRADED, "cart", 3);
    add(&list, PROBLEM_GROUPS_WAITING, "", 3);
    add(&list, PROBLEM_NODE_UNREACHABLE, "n3", 3);
    assert_groups("node_unreachable:n3 groups_waiting:<n3 service_down:pay<n3 "
                  "service_degraded:cart<n3 error_rate:pay<n3");
}

static void unrelated_problems_stay_apart(void **state)
{
    (void)state;
    add(&list, PROBLEM_NODE_UNREACHABLE, "n3", 3);
    add(&list, PROBLEM_DISK_LOW, "n1", 1);
    add(&list, PROBLEM_LOGS_REJECTED, "n2", 2);
    add(&list, PROBLEM_SERVICE_DOWN, "pay", 1);
    add(&list, PROBLEM_ERROR_RATE, "cart", 0);
    assert_groups("node_unreachable:n3 disk_low:n1 logs_rejected:n2 service_down:pay "
                  "error_rate:cart");
}

static void an_early_disk_warning_is_not_a_cause(void **state)
{
    (void)state;
    struct problem warning = {
        .code = PROBLEM_DISK_LOW,
        .subject = BYTES_LITERAL("n1"),
        .severity = PROBLEM_WARNING,
        .params = {PROBLEM_NUMBER("free_bytes", 2000), PROBLEM_NUMBER("reserve_bytes", 100)}};
    problem_add_involved_node(&warning, 1);
    problem_add(&list, &warning);
    add(&list, PROBLEM_LOGS_REJECTED, "n1", 1);
    assert_groups("disk_low:n1 logs_rejected:n1");
}

static void a_lost_quorum_includes_its_nodes(void **state)
{
    (void)state;
    add(&list, PROBLEM_NODE_UNREACHABLE, "n2", 2);
    add(&list, PROBLEM_SERVICE_DOWN, "pay", 2);
    add(&list, PROBLEM_NO_QUORUM, "", 0);
    assert_groups("no_quorum: node_unreachable:n2< service_down:pay<");
}

static void an_isolated_node_includes_its_broken_links(void **state)
{
    (void)state;
    add(&list, PROBLEM_LINK_DOWN, "n1", 2);
    add(&list, PROBLEM_NODE_ISOLATED, "n2", 2);
    assert_groups("node_isolated:n2 link_down:n1<n2");
}

static void a_cause_is_as_severe_as_its_worst_consequence(void **state)
{
    (void)state;
    add(&list, PROBLEM_OUT_OF_MEMORY, "pay", 0);
    add(&list, PROBLEM_CRASH_LOOP, "pay", 0);
    assert_groups("out_of_memory:pay crash_loop:pay<pay");
    assert_int_equal(list.at[0].severity, PROBLEM_WARNING);
    assert_int_equal(list.at[0].group_severity, PROBLEM_CRITICAL);
}

static void a_problem_waits_for_its_delay_and_keeps_its_start(void **state)
{
    (void)state;
    const clk_ns delay = CLK_S(PROBLEM_KINDS[PROBLEM_NODE_UNREACHABLE].delay_s);
    add(&other, PROBLEM_NODE_UNREACHABLE, "n3", 3);
    problem_list_inherit_start_times(&other, &list, CLK_S(100), 5000);
    add(&list, PROBLEM_NODE_UNREACHABLE, "n3", 3);
    add(&list, PROBLEM_INSTANCE_EJECTED, "pay", 3);
    add(&list, PROBLEM_INSTANCE_EJECTED, "search", 2);
    problem_list_inherit_start_times(&list, &other, CLK_S(102), 7000);
    problem_list_group_by_root_cause(&list);
    assert_int_equal(list.at[0].since_ms, 5000);
    assert_int_equal(list.at[1].since_ms, 7000);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(problem_is_ready_to_report(&list.at[i], CLK_S(100) + delay - 1), i == 2);
        assert_true(problem_is_ready_to_report(&list.at[i], CLK_S(100) + delay));
    }
}

/* Tests the limit PROBLEMS_PER_CODE_MAX. */
static void problems_beyond_the_limit_are_counted_and_evict_no_others(void **state)
{
    (void)state;
    for (int i = 0; i <= PROBLEMS_PER_CODE_MAX; i++) {
        char name[16];
        (void)snprintf(name, sizeof(name), "s%d", i);
        assert_int_equal(list.omitted[PROBLEM_SERVICE_DOWN], 0);
        add(&list, PROBLEM_SERVICE_DOWN, name, 0);
        add(&list, PROBLEM_SERVICE_DOWN, "s0", 0);
    }
    add(&list, PROBLEM_DISK_LOW, "n1", 1);
    assert_int_equal(list.count, PROBLEMS_PER_CODE_MAX + 1);
    assert_int_equal(list.omitted[PROBLEM_SERVICE_DOWN], 1);
}

static const struct problem_owner PREVIEW = {
    .project = "shop-pr-1", .environment = "pr-1", .is_preview = true};

static void minor_problems_displace_no_serious_one_from_a_list_or_a_report(void **state)
{
    (void)state;
    const struct problem_owner minor[] = {PREVIEW, {.project = "shop-qa", .environment = "qa"}};
    char name[PROBLEM_VALUE_MAX];
    for (int i = 0; i < 4 * PROBLEMS_PER_CODE_MAX; i++) {
        (void)snprintf(name, sizeof(name), "%0500d", i);
        problem_add(&list, &(struct problem){.code = PROBLEM_PORT_EXPOSED,
                                             .subject = bytes_of_str(name),
                                             .part = bytes_of_str(name),
                                             .owner = minor[i % 2]});
    }
    name[0] = 'z';
    const struct problem serious = {
        .code = PROBLEM_PORT_EXPOSED, .subject = bytes_of_str(name), .part = bytes_of_str(name)};
    problem_add(&list, &serious);
    assert_non_null(problem_list_find(&list, &serious));
    problem_report_write(&list, CLK_S(100), &text);
    problem_report_read(buf_bytes(&text), &list, &other, NULL);
    assert_true(other.count < list.count);
    assert_non_null(problem_list_find(&other, &serious));
}

static void an_owner_outlasts_its_service_and_a_shared_name_has_none(void **state)
{
    (void)state;
    const struct bytes name = BYTES_LITERAL("web");
    struct problem_owners owners = {0};
    problem_owners_begin_update(&owners, 0);
    problem_owners_claim(&owners, PROBLEM_OWNED_SERVICE, name, &PREVIEW);
    problem_owners_claim(&owners, PROBLEM_OWNED_STREAM, name, &(struct problem_owner){0});
    problem_owners_claim(&owners, PROBLEM_OWNED_STREAM, name, &PREVIEW);
    problem_owners_begin_update(&owners, PROBLEM_OWNER_KEPT - 1);
    list.owners = &owners;
    add(&list, PROBLEM_STREAM_FULL, "web", 0);
    add(&list, PROBLEM_ERROR_RATE, "WEB", 0);
    list.owners = NULL;
    assert_string_equal(list.at[0].owner.project, "");
    assert_int_equal(list.at[0].severity, PROBLEM_CRITICAL);
    assert_string_equal(list.at[1].owner.project, "shop-pr-1");
    assert_int_equal(list.at[1].severity, PROBLEM_WARNING);
    problem_owners_begin_update(&owners, PROBLEM_OWNER_KEPT);
    assert_int_equal(owners.entries.count, 0);
    problem_owners_free(&owners);
}

static void texts_have_units_and_no_control_characters(void **state)
{
    (void)state;
    const struct problem problem = {.subject = BYTES_LITERAL("a\033b"),
                                    .params = {PROBLEM_NUMBER("free_bytes", 10 << 20),
                                               PROBLEM_NUMBER("lag_ms", 7199600),
                                               PROBLEM_NUMBER("files", 3)}};
    assert_int_equal(
        problem_expand_text_template(&problem, "{free_bytes}, {lag_ms}, {files}, {none}", &text),
        ERR_OK);
    assert_text("10 MiB, 2 h, 3, ?");
    assert_int_equal(problem_expand_text_template(&problem, "{subject}", &text), ERR_OK);
    assert_int_equal(bytes_find(buf_bytes(&text), '\033'), text.len);
}

static void a_subject_in_a_command_is_quoted_for_the_shell(void **state)
{
    (void)state;
    const char *pattern = "{subject}: \"why {subject}\"";
    assert_int_equal(problem_expand_text_template(
                         &(struct problem){.subject = BYTES_LITERAL("a;'b")}, pattern, &text),
                     ERR_OK);
    assert_text("a;'b: \"why 'a;'\\''b'\"");
    assert_int_equal(problem_expand_text_template(
                         &(struct problem){.subject = BYTES_LITERAL("Pay-2")}, pattern, &text),
                     ERR_OK);
    assert_text("Pay-2: \"why Pay-2\"");
}

static void a_report_has_local_problems_and_the_starts_of_others(void **state)
{
    (void)state;
    struct problem_list listed;
    problem_list_init(&listed);
    problem_add(&other, &(struct problem){.code = PROBLEM_DISK_LOW,
                                          .subject = BYTES_LITERAL("n2"),
                                          .params = {PROBLEM_NUMBER("free_bytes", 7)}});
    add(&other, PROBLEM_SERVICE_DOWN, "pay", 0);
    add(&other, PROBLEM_SERVICE_DOWN, "recovered", 0);
    problem_list_inherit_start_times(&other, &list, 0, 1000);
    problem_report_write(&other, CLK_S(100), &text);
    add(&list, PROBLEM_SERVICE_DOWN, "pay", 0);
    problem_list_inherit_start_times(&list, &listed, CLK_S(100), 9000);
    for (size_t len = 0; len <= text.len; len++) {
        problem_list_clear(&listed);
        problem_report_read(bytes_of(text.data, len), &list, &listed, NULL);
    }
    assert_int_equal(listed.count, 2);
    assert_int_equal(problem_param(&listed.at[0], BYTES_LITERAL("free_bytes"))->number, 7);
    assert_true(bytes_eq_str(listed.at[1].subject, "pay"));
    assert_int_equal(listed.at[1].since_ms, 1000);
    problem_list_clear(&listed);
}

/* Each character of `states` is 5 s: '-' for reachable and '_' for unreachable. */
static bool is_flapping_after(const char *states)
{
    struct flapping_history history = {0};
    bool is_flapping = false;
    for (size_t i = 0; states[i] != '\0'; i++) {
        is_flapping = flapping_update_and_detect(&history, states[i] == '-', CLK_S(5 * i));
    }
    return is_flapping;
}

static void repeated_brief_outages_are_flapping(void **state)
{
    (void)state;
    assert_true(is_flapping_after("-_-__-_-----_-"));
    assert_true(is_flapping_after("-_-_-_-_-_"));
    assert_false(is_flapping_after("_-_-_-_-"));              /* the first contact ends no outage */
    assert_false(is_flapping_after("-_-_-_-_-------------")); /* stable for a minute */
    assert_false(is_flapping_after("-_-_-____-_-_-_-"));      /* node_unreachable was listed */
}

#define PROBLEM_TEST(test) cmocka_unit_test_setup_teardown(test, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        PROBLEM_TEST(a_lost_node_is_one_problem),
        PROBLEM_TEST(repeated_brief_outages_are_flapping),
        PROBLEM_TEST(unrelated_problems_stay_apart),
        PROBLEM_TEST(an_early_disk_warning_is_not_a_cause),
        PROBLEM_TEST(a_lost_quorum_includes_its_nodes),
        PROBLEM_TEST(an_isolated_node_includes_its_broken_links),
        PROBLEM_TEST(a_cause_is_as_severe_as_its_worst_consequence),
        PROBLEM_TEST(a_problem_waits_for_its_delay_and_keeps_its_start),
        PROBLEM_TEST(problems_beyond_the_limit_are_counted_and_evict_no_others),
        PROBLEM_TEST(minor_problems_displace_no_serious_one_from_a_list_or_a_report),
        PROBLEM_TEST(an_owner_outlasts_its_service_and_a_shared_name_has_none),
        PROBLEM_TEST(texts_have_units_and_no_control_characters),
        PROBLEM_TEST(a_subject_in_a_command_is_quoted_for_the_shell),
        PROBLEM_TEST(a_report_has_local_problems_and_the_starts_of_others),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
