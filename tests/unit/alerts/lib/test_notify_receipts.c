/* Tests what receivers are due, and when, with a simulated clock. */
#include "notify_schedule/notify_pace.h"
#include "notify_schedule/notify_receipts.h"
#include "test.h"

enum {
    CHAT = 1,
    PAGER = 2,
    BOTH = CHAT | PAGER
};

static void deliver(struct notify_receipts *receipts, uint64_t receivers)
{
    notify_receipts_send(receipts, receivers, receipts->is_resolved);
    notify_receipts_finish(receipts, receivers, true);
}

static void each_receiver_is_due_until_it_accepts(void **state)
{
    (void)state;
    struct notify_receipts receipts = {.routed = BOTH};
    notify_receipts_send(&receipts, BOTH, false);
    notify_receipts_finish(&receipts, CHAT, true);
    notify_receipts_finish(&receipts, PAGER, false);
    assert_int_equal(notify_receipts_due(&receipts), PAGER);
    assert_int_equal(notify_receipts_summary(&receipts), NOTIFY_SUMMARY_UNKNOWN);
    deliver(&receipts, PAGER);
    assert_int_equal(notify_receipts_due(&receipts), 0);
    assert_int_equal(notify_receipts_summary(&receipts), NOTIFY_SUMMARY_FIRING);
    notify_receipts_update(&receipts, true, false);
    deliver(&receipts, CHAT);
    assert_false(notify_receipts_are_finished(&receipts, BOTH, true));
    deliver(&receipts, PAGER);
    assert_true(notify_receipts_are_finished(&receipts, BOTH, true));
}

static void a_change_during_a_request_is_sent_next(void **state)
{
    (void)state;
    struct notify_receipts receipts = {.routed = CHAT};
    notify_receipts_send(&receipts, CHAT, false);
    notify_receipts_update(&receipts, true, true);
    assert_false(notify_receipts_are_finished(&receipts, CHAT, false));
    notify_receipts_finish(&receipts, CHAT, true);
    assert_int_equal(notify_receipts_changed(&receipts), CHAT);
    notify_receipts_send(&receipts, CHAT, true);
    notify_receipts_update(&receipts, false, false);
    notify_receipts_finish(&receipts, CHAT, true);
    assert_int_equal(notify_receipts_changed(&receipts), CHAT);
}

static void a_resolution_reaches_the_receivers_that_know_the_alert(void **state)
{
    (void)state;
    struct notify_receipts receipts = {.routed = BOTH};
    deliver(&receipts, PAGER);
    notify_receipts_update(&receipts, true, true);
    assert_int_equal(notify_receipts_due(&receipts), PAGER);
    receipts.routed = CHAT;
    notify_receipts_update(&receipts, true, false);
    assert_int_equal(notify_receipts_due(&receipts), BOTH);
    notify_receipts_forget(&receipts, PAGER);
    assert_int_equal(notify_receipts_due(&receipts), CHAT);
}

static void a_resolution_is_abandoned_earlier_if_its_rule_is_removed(void **state)
{
    (void)state;
    struct notify_receipts receipts = {.routed = BOTH};
    deliver(&receipts, PAGER);
    assert_false(notify_receipts_abandon(&receipts, UINT64_MAX, BOTH));
    notify_receipts_update(&receipts, true, false);
    assert_false(notify_receipts_abandon(&receipts, NOTIFY_ORPHANED_MAX_MS - 1, BOTH));
    assert_false(notify_receipts_abandon(&receipts, NOTIFY_RESOLUTION_MAX_MS - 1, 0));
    assert_true(notify_receipts_abandon(&receipts, NOTIFY_ORPHANED_MAX_MS, PAGER));
    assert_int_equal(notify_receipts_due(&receipts), CHAT);
    assert_true(notify_receipts_abandon(&receipts, NOTIFY_RESOLUTION_MAX_MS, 0));
    assert_true(notify_receipts_are_finished(&receipts, BOTH, true));
}

static void the_next_sender_does_not_reopen_an_alert_that_a_receiver_has_closed(void **state)
{
    (void)state;
    struct notify_receipts receipts = {.routed = BOTH, .is_resolved = true};
    assert_int_equal(notify_receipts_summary(&receipts), NOTIFY_SUMMARY_UNKNOWN);
    deliver(&receipts, PAGER);
    assert_int_equal(notify_receipts_summary(&receipts), NOTIFY_SUMMARY_FIRING);
}

static void a_repetition_waits_for_the_end_of_a_silence(void **state)
{
    (void)state;
    struct notify_receipts receipts = {.routed = CHAT};
    deliver(&receipts, CHAT);
    notify_receipts_update(&receipts, false, true);
    receipts.repeated = CHAT;
    assert_int_equal(notify_receipts_due(&receipts), 0);
    notify_receipts_update(&receipts, false, false);
    assert_int_equal(notify_receipts_due(&receipts), CHAT);
    assert_int_equal(notify_receipts_changed(&receipts), 0);
    deliver(&receipts, CHAT);
    assert_int_equal(notify_receipts_due(&receipts), 0);
}

static void a_standby_keeps_a_resolution_until_the_sender_has_delivered_it(void **state)
{
    (void)state;
    struct notify_receipts receipts = {.routed = BOTH};
    notify_receipts_adopt(&receipts, NOTIFY_SUMMARY_FIRING);
    assert_int_equal(notify_receipts_owed(&receipts, BOTH, true), 0);
    notify_receipts_update(&receipts, true, false);
    assert_int_equal(notify_receipts_owed(&receipts, 0, true), 0);
    assert_int_equal(notify_receipts_owed(&receipts, BOTH, true), BOTH);
    assert_false(notify_receipts_are_finished(&receipts, 0, true));
    notify_receipts_adopt(&receipts, NOTIFY_SUMMARY_RESOLVED);
    assert_true(notify_receipts_are_finished(&receipts, BOTH, false));
}

static void a_former_sender_resolves_only_the_alerts_it_has_notified(void **state)
{
    (void)state;
    struct notify_receipts receipts = {.routed = BOTH};
    deliver(&receipts, CHAT);
    notify_receipts_update(&receipts, true, false);
    assert_int_equal(notify_receipts_owed(&receipts, 0, false), CHAT);
    deliver(&receipts, CHAT);
    assert_true(notify_receipts_are_finished(&receipts, 0, false));
}

static void a_burst_is_followed_by_the_steady_rate_and_a_pause_delays_both(void **state)
{
    (void)state;
    static const uint64_t EXPECTED[] = {100000, 100000, 100000, 105000, 110000};
    const struct notify_rate rate = {3, 5000};
    struct notify_pace pace = {0};
    uint64_t now_ms = EXPECTED[0];
    for (size_t i = 0; i < COUNT_OF(EXPECTED); i++) {
        now_ms = max_u64(now_ms, notify_pace_next_ms(&pace, rate));
        assert_int_equal(now_ms, EXPECTED[i]);
        notify_pace_count(&pace, rate, now_ms);
    }
    notify_pace_hold(&pace, 200000);
    notify_pace_hold(&pace, 120000);
    assert_int_equal(notify_pace_next_ms(&pace, rate), 200000);
    assert_int_equal(notify_retry_delay_ms(1), 1000);
    assert_int_equal(notify_retry_delay_ms(4), 8000);
    assert_int_equal(notify_retry_delay_ms(UINT32_MAX), 60000);
}

static void retry_after_is_a_number_or_a_date(void **state)
{
    (void)state;

    static const struct {
        const char *header;
        const char *date;
        uint64_t delay_ms;
    } CASES[] = {{"120", "", 120000},
                 {"0.25", "", 1000},
                 {"999999999999999999", "", NOTIFY_RETRY_AFTER_MAX_MS},
                 {"Sat, 26 Dec 2026 12:00:30 GMT", "", 30000},
                 {"Saturday, 26-Dec-26 12:01:00 GMT", "", 60000},
                 {"Sat Dec 26 12:00:05 2026", "nonsense", 5000},
                 {"Sun Nov  6 08:49:37 1994", "Sun, 06 Nov 1994 08:49:30 GMT", 7000},
                 {"Sun, 06 Nov 1994 08:49:37 GMT", "", 0},
                 {"Sat, 99 Dec 2026 12:00:30 GMT", "", 0},
                 {"-5", "", 0},
                 {"", "", 0}};

    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        assert_int_equal(notify_retry_after_ms(bytes_of_str(CASES[i].header),
                                               bytes_of_str(CASES[i].date), 1798286400000),
                         CASES[i].delay_ms);
    }
}

static void a_new_sender_keeps_the_rhythm_of_repetitions(void **state)
{
    (void)state;
    assert_int_equal(notify_repeat_ms(100, 1000, 100), 1100);
    assert_int_equal(notify_repeat_ms(100, 1000, 2500), 3100);
    assert_int_equal(notify_repeat_ms(100, 1000, 3099), 3100);
    assert_int_equal(notify_repeat_ms(5000, 1000, 100), 1100);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_receiver_is_due_until_it_accepts),
        cmocka_unit_test(a_change_during_a_request_is_sent_next),
        cmocka_unit_test(a_resolution_reaches_the_receivers_that_know_the_alert),
        cmocka_unit_test(a_resolution_is_abandoned_earlier_if_its_rule_is_removed),
        cmocka_unit_test(the_next_sender_does_not_reopen_an_alert_that_a_receiver_has_closed),
        cmocka_unit_test(a_repetition_waits_for_the_end_of_a_silence),
        cmocka_unit_test(a_standby_keeps_a_resolution_until_the_sender_has_delivered_it),
        cmocka_unit_test(a_former_sender_resolves_only_the_alerts_it_has_notified),
        cmocka_unit_test(a_burst_is_followed_by_the_steady_rate_and_a_pause_delays_both),
        cmocka_unit_test(retry_after_is_a_number_or_a_date),
        cmocka_unit_test(a_new_sender_keeps_the_rhythm_of_repetitions),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
