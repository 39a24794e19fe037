/* core/flap: when a hold begins, how long it is, and what is forgotten. */
#include "flap/flap.h"
#include "test.h"

static const struct flap_damping_cfg CFG = {.falls = 3, .window = CLK_S(60), .hold = CLK_S(10)};

/* It fails at this second, and is well again at once. */
static bool fail_and_recover(struct flap_history *flap, const struct flap_damping_cfg *cfg,
                             uint64_t second)
{
    bool begins = flap_record_health(flap, cfg, true, CLK_S(second));
    assert_false(flap_record_health(flap, cfg, false, CLK_S(second)));
    return begins;
}

static void reaching_the_failure_threshold_begins_a_hold(void **state)
{
    (void)state;
    struct flap_history flap = {0};
    assert_false(fail_and_recover(&flap, &CFG, 100));
    assert_false(fail_and_recover(&flap, &CFG, 130));
    assert_false(flap_is_held_out_of_rotation(&flap, &CFG, CLK_S(159)));
    assert_true(fail_and_recover(&flap, &CFG, 160));
    assert_int_equal(flap.span, CLK_S(60));
    assert_true(flap_is_held_out_of_rotation(&flap, &CFG, CLK_S(170) - 1));
    assert_false(flap_is_held_out_of_rotation(&flap, &CFG, CLK_S(170)));
}

static void widely_spaced_failures_are_not_flapping(void **state)
{
    (void)state;
    struct flap_history flap = {0};
    for (uint64_t second = 0; second < 10000; second += 31) {
        assert_false(fail_and_recover(&flap, &CFG, second));
    }
}

static void a_long_failure_counts_once(void **state)
{
    (void)state;
    struct flap_history flap = {0};
    for (uint64_t second = 0; second < 200; second += 2) {
        assert_false(flap_record_health(&flap, &CFG, true, CLK_S(second)));
    }
}

static void failures_within_a_second_count_once(void **state)
{
    (void)state;
    struct flap_history flap = {0};
    for (uint64_t ms = 0; ms < 2000; ms += 10) {
        assert_false(flap_record_health(&flap, &CFG, ms % 20 == 0, CLK_MS(ms)));
    }
    assert_true(fail_and_recover(&flap, &CFG, 2));
}

static void holds_double_up_to_a_limit_and_are_not_extended(void **state)
{
    (void)state;
    static const uint64_t lengths[] = {10, 20, 40, 80, 160, 160, 160};
    struct flap_history flap = {0};
    uint64_t second = 2;
    assert_false(fail_and_recover(&flap, &CFG, 0));
    assert_false(fail_and_recover(&flap, &CFG, 1));
    for (size_t i = 0; i < sizeof(lengths) / sizeof(lengths[0]); i++) {
        uint64_t end = second + lengths[i];
        assert_true(fail_and_recover(&flap, &CFG, second));
        while (++second < end) {
            assert_false(fail_and_recover(&flap, &CFG, second));
        }
        assert_int_equal(flap.until, CLK_S(end));
    }
}

static void a_quiet_window_after_a_hold_clears_the_history(void **state)
{
    (void)state;
    struct flap_history flap = {0};
    for (uint64_t begin = 0; begin < 200; begin += 73) {
        assert_false(fail_and_recover(&flap, &CFG, begin));
        assert_false(fail_and_recover(&flap, &CFG, begin + 1));
        assert_true(fail_and_recover(&flap, &CFG, begin + 2));
        assert_int_equal(flap.until, CLK_S(begin + 12));
        assert_false(flap_history_is_expired(&flap, &CFG, CLK_S(begin + 72)));
        assert_true(flap_history_is_expired(&flap, &CFG, CLK_S(begin + 73)));
    }
}

static void the_largest_threshold_works_and_disabling_ends_a_hold(void **state)
{
    (void)state;
    struct flap_damping_cfg cfg = {.falls = FLAP_FALLS_MAX, .window = CLK_S(60), .hold = CLK_S(10)};
    struct flap_history flap = {0};
    for (uint64_t second = 1; second <= FLAP_FALLS_MAX; second++) {
        assert_int_equal(fail_and_recover(&flap, &cfg, second), second == FLAP_FALLS_MAX);
    }
    cfg.falls = 0;
    assert_false(flap_is_held_out_of_rotation(&flap, &cfg, CLK_S(33)));
    assert_false(fail_and_recover(&flap, &cfg, 34));
}

static void held_instances_never_outnumber_serving_instances(void **state)
{
    (void)state;
    assert_false(flap_may_hold_out_another(0, 0));
    assert_true(flap_may_hold_out_another(0, 1));
    assert_false(flap_may_hold_out_another(1, 1));
    assert_true(flap_may_hold_out_another(4, 5));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(reaching_the_failure_threshold_begins_a_hold),
        cmocka_unit_test(widely_spaced_failures_are_not_flapping),
        cmocka_unit_test(a_long_failure_counts_once),
        cmocka_unit_test(failures_within_a_second_count_once),
        cmocka_unit_test(holds_double_up_to_a_limit_and_are_not_extended),
        cmocka_unit_test(a_quiet_window_after_a_hold_clears_the_history),
        cmocka_unit_test(the_largest_threshold_works_and_disabling_ends_a_hold),
        cmocka_unit_test(held_instances_never_outnumber_serving_instances),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
