/* Tests the suspicion clock and the excuses for probe timeouts. */
#include "suspicion/suspicion.h"
#include "test.h"

#define START CLK_S(100)

static clk_ns clock_at(const struct suspicion_local_stall_clock *suspicion, clk_ns now)
{
    return now - suspicion_clock_lag(suspicion, now);
}

/* Simulates a process that runs for a moment every 250 ms. Returns the time at the end. */
static clk_ns starve(struct suspicion_local_stall_clock *suspicion, clk_ns now, clk_ns length)
{
    for (const clk_ns end = now + length; now < end; now += CLK_MS(250)) {
        suspicion_record_local_stall(suspicion, now + CLK_MS(50), now + CLK_MS(250));
    }
    return now;
}

static void short_delays_do_not_slow_the_clock(void **state)
{
    (void)state;
    struct suspicion_local_stall_clock suspicion = {0};
    suspicion_record_local_stall(&suspicion, START, START + SUSPICION_DELAY_MIN - 1);
    suspicion_record_local_stall(&suspicion, CLK_NEVER, START);
    assert_int_equal(suspicion_clock_lag(&suspicion, START + CLK_S(10)), 0);
}

static void one_delay_counts_once_and_the_clock_recovers(void **state)
{
    (void)state;
    struct suspicion_local_stall_clock suspicion = {0};
    for (int thread = 0; thread < 3; thread++) {
        suspicion_record_local_stall(&suspicion, START, START + CLK_MS(400));
    }
    assert_int_equal(clock_at(&suspicion, START + CLK_MS(400)), START + CLK_MS(25));
    assert_int_equal(clock_at(&suspicion, START + CLK_MS(1600)), START + CLK_MS(100));
    assert_int_equal(clock_at(&suspicion, START + CLK_MS(2600)), START + CLK_MS(1100));
}

static void a_delay_counts_in_full_whichever_thread_records_it_first(void **state)
{
    (void)state;
    struct suspicion_local_stall_clock suspicion = {0};
    suspicion_record_local_stall(&suspicion, START + CLK_MS(1400), START + CLK_MS(1600));
    suspicion_record_local_stall(&suspicion, START, START + CLK_MS(1600));
    suspicion_record_local_stall(&suspicion, START + CLK_MS(800), START + CLK_MS(1600));
    assert_int_equal(clock_at(&suspicion, START + CLK_MS(1600)), START + CLK_MS(100));
}

static void the_clock_of_a_starved_process_is_slow_but_runs(void **state)
{
    (void)state;
    struct suspicion_local_stall_clock suspicion = {0};
    const clk_ns now = starve(&suspicion, START, CLK_S(160));
    assert_in_range(clock_at(&suspicion, now) - START, CLK_S(10), CLK_S(11));
}

static void only_lasting_delays_are_an_overload(void **state)
{
    (void)state;
    struct suspicion_local_stall_clock suspicion = {0};
    assert_false(suspicion_self_is_overloaded(&suspicion, START));
    clk_ns now = starve(&suspicion, START, CLK_S(10));
    assert_false(suspicion_self_is_overloaded(&suspicion, now));
    now = starve(&suspicion, now, CLK_S(10));
    assert_true(suspicion_self_is_overloaded(&suspicion, now));
    for (now += CLK_S(10); now < START + CLK_S(100); now += CLK_S(2)) {
        suspicion_record_local_stall(&suspicion, now - CLK_MS(150), now);
        assert_false(suspicion_self_is_overloaded(&suspicion, now));
    }
}

static void timeouts_are_excused_only_while_slow_and_not_for_ever(void **state)
{
    (void)state;
    struct suspicion_probe_attempts attempts = {0};
    const clk_ns timeout = CLK_S(1);
    suspicion_start_attempt(&attempts, START, 0);
    assert_false(suspicion_is_timeout_from_own_lag(&attempts, true, timeout, START + timeout, 0));
    assert_false(
        suspicion_is_timeout_from_own_lag(&attempts, true, timeout, START + timeout - 1, timeout));
    assert_false(
        suspicion_is_timeout_from_own_lag(&attempts, false, timeout, START + timeout, timeout));
    int excused = 0;
    while (
        suspicion_is_timeout_from_own_lag(&attempts, true, timeout, START + CLK_S(9), CLK_S(9))) {
        assert_true(++excused < SUSPICION_SLOWDOWN / 2);
    }
    assert_int_equal(excused, SUSPICION_SLOWDOWN / 2 - 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(short_delays_do_not_slow_the_clock),
        cmocka_unit_test(one_delay_counts_once_and_the_clock_recovers),
        cmocka_unit_test(a_delay_counts_in_full_whichever_thread_records_it_first),
        cmocka_unit_test(the_clock_of_a_starved_process_is_slow_but_runs),
        cmocka_unit_test(only_lasting_delays_are_an_overload),
        cmocka_unit_test(timeouts_are_excused_only_while_slow_and_not_for_ever),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
