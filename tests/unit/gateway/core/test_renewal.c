/* Tests the schedule of certificate orders (core/renewal). */
#include "level/level.h"
#include "renewal/renewal.h"
#include "test.h"

#define HOUR  UINT64_C(3600000)
#define DAY   (24 * HOUR)
#define START (20000 * DAY)

static struct certificate make_issued_row(clk_ms lifetime_ms, clk_ms wall_ms)
{
    struct certificate row = {
        .chain = BYTES_LITERAL("pem"), .not_before_ms = START, .not_after_ms = START + lifetime_ms};
    row.next_try_ms = renewal_time_ms(&row, (struct renewal_cluster_and_wall_time){START, wall_ms});
    return row;
}

static void only_names_that_a_ca_can_validate_are_ordered(void **state)
{
    (void)state;
    static const char *const never[] = {"",        "10.0.0.1",  "*.*.shop.com", "a_b.shop.com",
                                        "-a.shop", "localhost", "a.localhost",  "a-.shop.com"};
    static const char *const private[] = {"web", "*.com", "shop.internal", "shop.test",
                                          "a.home.arpa"};
    for (size_t i = 0; i < COUNT_OF(never); i++) {
        assert_false(renewal_is_issuable_host_name(bytes_of_str(never[i]), false));
    }
    for (size_t i = 0; i < COUNT_OF(private); i++) {
        assert_true(renewal_is_issuable_host_name(bytes_of_str(private[i]), false));
        assert_false(renewal_is_issuable_host_name(bytes_of_str(private[i]), true));
    }
    assert_true(renewal_is_issuable_host_name(BYTES_LITERAL("1.test.xn--p1ai"), true));
    assert_true(renewal_is_lets_encrypt(BYTES_LITERAL("https://acme-v02.api.letsencrypt.org/dir")));
    assert_false(renewal_is_lets_encrypt(BYTES_LITERAL("https://ca.internal/acme")));
}

static void a_failing_host_is_tried_five_times_in_its_first_hour(void **state)
{
    (void)state;
    uint32_t tries = 0;
    for (clk_ms at = 0; at <= HOUR; at += renewal_backoff_ms(tries)) {
        tries++;
    }
    assert_int_equal(tries, 5);
    assert_int_equal(renewal_backoff_ms(UINT32_MAX), 6 * HOUR);
}

static void renewal_is_at_two_thirds_of_a_long_lifetime_and_half_of_a_short_one(void **state)
{
    (void)state;
    assert_int_equal(make_issued_row(90 * DAY, START).next_try_ms, START + 60 * DAY);
    assert_int_equal(make_issued_row(45 * DAY, START + HOUR).next_try_ms, START + 30 * DAY - HOUR);
    assert_int_equal(make_issued_row(160 * HOUR, START).next_try_ms, START + 80 * HOUR);
}

static void a_wrong_wall_clock_causes_no_loop_and_no_late_renewal(void **state)
{
    (void)state;
    assert_int_equal(make_issued_row(90 * DAY, START + 70 * DAY).next_try_ms, START + 10 * DAY);
    assert_int_equal(make_issued_row(90 * DAY, START - 365 * DAY).next_try_ms, START + 60 * DAY);
}

static void an_unusable_certificate_is_replaced_at_once_but_with_backoff(void **state)
{
    (void)state;
    struct certificate row = make_issued_row(90 * DAY, START);
    assert_int_equal(renewal_next_attempt_time_ms(&row, true, START + DAY), START + 60 * DAY);
    assert_int_equal(renewal_next_attempt_time_ms(&row, false, 0), 0);
    row.failures = 1;
    assert_int_equal(renewal_next_attempt_time_ms(&row, false, 0), row.next_try_ms);
}

static void new_settings_end_a_backoff_but_not_a_retry_after(void **state)
{
    (void)state;
    struct certificate row = {.failures = 4, .next_try_ms = START + renewal_backoff_ms(4)};
    assert_int_equal(renewal_next_attempt_time_ms(&row, false, START), row.next_try_ms);
    assert_int_equal(renewal_next_attempt_time_ms(&row, false, START + 1), 0);
    row.next_try_ms = START + DAY;
    assert_int_equal(renewal_next_attempt_time_ms(&row, false, START + HOUR), START + DAY);
}

static void one_wrong_clock_removes_no_valid_certificate(void **state)
{
    (void)state;
    const struct certificate row = make_issued_row(90 * DAY, START);
    const clk_ms late = START + 1000 * DAY;
    assert_true(renewal_certificate_removal_time_ms(
                    &row, (struct renewal_cluster_and_wall_time){START, late}) >= row.not_after_ms);
    assert_true(renewal_certificate_removal_time_ms(
                    &row, (struct renewal_cluster_and_wall_time){late, START}) > late);
    assert_true(renewal_certificate_removal_time_ms(
                    &row, (struct renewal_cluster_and_wall_time){late, late}) <= late);
}

static void a_supplied_certificate_prevents_orders_until_it_is_expiring(void **state)
{
    (void)state;
    struct renewal_decision_inputs rules = {{START, START + 67 * DAY}, .level = LEVEL_FOURTH};
    struct renewal_host_and_wildcard_certs hosts[] = {
        {.row = make_issued_row(90 * DAY, START)},
        {.covering.row = make_issued_row(90 * DAY, START)}};
    hosts[0].row.origin = hosts[1].covering.row.origin = CERTIFICATE_MANUAL;
    for (size_t i = 0; i < COUNT_OF(hosts); i++) {
        struct renewal_decision_inputs later = rules;
        assert_int_equal(renewal_choose_challenge_type(&rules, &hosts[i]), RENEWAL_NONE);
        later.now.wall_ms += DAY;
        assert_int_equal(renewal_choose_challenge_type(&later, &hosts[i]), RENEWAL_HTTP);
        later.level = LEVEL_THIRD;
        assert_int_equal(renewal_choose_challenge_type(&later, &hosts[i]), RENEWAL_NONE);
    }
}

static void hosts_rely_on_a_wildcard_only_while_its_validation_works(void **state)
{
    (void)state;

    const struct {
        struct renewal_wildcard_certificate wildcard;
        bool works;
    } cases[] = {{{true, make_issued_row(90 * DAY, START)}, true},
                 {{false, make_issued_row(90 * DAY, START)}, false},
                 {{true, make_issued_row(DAY, START)}, false},
                 {{true, {.failures = 0}}, false},
                 {{true, {.failures = 1, .next_try_ms = START + 1}}, true},
                 {{true, {.failures = 1, .next_try_ms = START}}, false},
                 {{true, {.failures = 2, .next_try_ms = START + 1}}, false}};
    const struct renewal_decision_inputs rules = {{START, START + DAY}, .level = LEVEL_FOURTH};
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct renewal_host_and_wildcard_certs covered = {.covering = cases[i].wildcard};
        const struct renewal_host_and_wildcard_certs apex = {.below = cases[i].wildcard};
        assert_int_equal(renewal_choose_challenge_type(&rules, &apex),
                         cases[i].works ? RENEWAL_DNS : RENEWAL_HTTP);
        assert_int_equal(renewal_choose_challenge_type(&rules, &covered),
                         cases[i].works ? RENEWAL_NONE : RENEWAL_HTTP);
        covered.row = make_issued_row(90 * DAY, START);
        assert_int_equal(renewal_choose_challenge_type(&rules, &covered), RENEWAL_HTTP);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_names_that_a_ca_can_validate_are_ordered),
        cmocka_unit_test(a_failing_host_is_tried_five_times_in_its_first_hour),
        cmocka_unit_test(renewal_is_at_two_thirds_of_a_long_lifetime_and_half_of_a_short_one),
        cmocka_unit_test(a_wrong_wall_clock_causes_no_loop_and_no_late_renewal),
        cmocka_unit_test(an_unusable_certificate_is_replaced_at_once_but_with_backoff),
        cmocka_unit_test(new_settings_end_a_backoff_but_not_a_retry_after),
        cmocka_unit_test(a_supplied_certificate_prevents_orders_until_it_is_expiring),
        cmocka_unit_test(hosts_rely_on_a_wildcard_only_while_its_validation_works),
        cmocka_unit_test(one_wrong_clock_removes_no_valid_certificate),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
