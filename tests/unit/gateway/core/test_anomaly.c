/* Tests the detection of high error rates and latency jumps (core/anomaly). */
#include "anomaly/anomaly.h"
#include "test.h"

enum {
    FAST = 8,    /* 2 to 4 ms */
    MEDIUM = 13, /* 65 to 131 ms */
    SLOW = 17    /* 1 to 2 s */
};

static void add_samples(struct anomaly_detector *detector, uint32_t seconds,
                        struct anomaly_one_second_counts sample)
{
    for (uint32_t i = 0; i < seconds; i++) {
        anomaly_add_sample(detector, &sample);
    }
}

static struct anomaly_one_second_counts sample_with_errors(uint32_t errors, uint32_t requests)
{
    return (struct anomaly_one_second_counts){.errors = errors, .latencies = {[FAST] = requests}};
}

static struct anomaly_one_second_counts sample_with_latency(size_t bucket)
{
    struct anomaly_one_second_counts sample = {0};
    sample.latencies[bucket] = 5;
    return sample;
}

static void errors_are_reported_in_their_third_second_and_keep_their_start(void **state)
{
    (void)state;
    struct anomaly_detector detector = {0};
    add_samples(&detector, 100, sample_with_errors(1, 100));
    add_samples(&detector, 2, sample_with_errors(100, 100));
    assert_false(detector.is_active[ANOMALY_ERRORS]);
    add_samples(&detector, 1, sample_with_errors(100, 100));
    assert_true(detector.is_active[ANOMALY_ERRORS]);
    assert_int_equal(detector.reports[ANOMALY_ERRORS].duration_s, 2);
    add_samples(&detector, 600, sample_with_errors(100, 100));
    assert_int_equal(detector.reports[ANOMALY_ERRORS].duration_s, 602);
    assert_int_equal(detector.reports[ANOMALY_ERRORS].affected, 100 * ANOMALY_WINDOW_S);
    add_samples(&detector, ANOMALY_WINDOW_S, sample_with_errors(1, 100));
    assert_false(detector.is_active[ANOMALY_ERRORS]);
}

static void a_share_at_the_limit_is_reported_within_the_window_and_does_not_flap(void **state)
{
    (void)state;
    struct anomaly_detector detector = {0};
    add_samples(&detector, 100, sample_with_errors(4, 100));
    assert_false(detector.is_active[ANOMALY_ERRORS]);
    add_samples(&detector, ANOMALY_WINDOW_S, sample_with_errors(5, 100));
    assert_true(detector.is_active[ANOMALY_ERRORS]);
    add_samples(&detector, 100, sample_with_errors(3, 100));
    assert_true(detector.is_active[ANOMALY_ERRORS]);
}

static void one_burst_of_errors_is_no_anomaly(void **state)
{
    (void)state;
    struct anomaly_detector detector = {0};
    add_samples(&detector, 1, sample_with_errors(1000, 1000));
    for (int i = 0; i < 2 * ANOMALY_WINDOW_S; i++) {
        add_samples(&detector, 1, sample_with_errors(0, 10));
        assert_false(detector.is_active[ANOMALY_ERRORS]);
    }
}

static void an_anomaly_ends_a_minute_after_the_last_request(void **state)
{
    (void)state;
    struct anomaly_detector detector = {0};
    add_samples(&detector, 3, sample_with_errors(1, 1));
    add_samples(&detector, 59, sample_with_errors(0, 0));
    assert_true(detector.is_active[ANOMALY_ERRORS]);
    assert_true(detector.reports[ANOMALY_ERRORS].requests > 0);
    add_samples(&detector, 1, sample_with_errors(0, 0));
    assert_false(detector.is_active[ANOMALY_ERRORS]);
}

static void a_latency_jump_lasts_until_it_is_an_hour_old(void **state)
{
    (void)state;
    struct anomaly_detector detector = {0};
    add_samples(&detector, 20, sample_with_latency(FAST));
    add_samples(&detector, 4, sample_with_latency(SLOW));
    assert_true(detector.is_active[ANOMALY_LATENCY]);
    assert_int_equal(detector.reports[ANOMALY_LATENCY].duration_s, 3);
    assert_int_equal(detector.reports[ANOMALY_LATENCY].threshold_ms, 262);
    add_samples(&detector, 3590, sample_with_latency(SLOW));
    assert_true(detector.is_active[ANOMALY_LATENCY]);
    add_samples(&detector, 100, sample_with_latency(SLOW));
    assert_false(detector.is_active[ANOMALY_LATENCY]);
}

static void a_service_that_is_always_slow_or_still_fast_has_no_anomaly(void **state)
{
    (void)state;
    struct anomaly_detector slow = {0};
    struct anomaly_detector fast = {0};
    add_samples(&fast, 100, sample_with_latency(FAST));
    for (int i = 0; i < 2000; i++) {
        add_samples(&slow, 1, sample_with_latency(SLOW + (size_t)(i / 100 % 2)));
        add_samples(&fast, 1, sample_with_latency(MEDIUM));
        assert_false(slow.is_active[ANOMALY_LATENCY] || fast.is_active[ANOMALY_LATENCY]);
    }
}

static void a_report_is_decoded_and_a_short_or_unknown_one_is_rejected(void **state)
{
    (void)state;
    uint8_t key_bytes[ANOMALY_NAME_MAX + 1];
    uint8_t value_bytes[ANOMALY_REPORT_BYTES];
    const struct anomaly_report report = {1, 2, 3, 4};
    const struct bytes key = anomaly_encode_key(ANOMALY_LATENCY, BYTES_LITERAL("pay"), key_bytes);
    const struct bytes value = anomaly_encode_value(&report, value_bytes);
    struct anomaly_fact fact;
    assert_true(anomaly_decode(key, value, &fact));
    assert_true(fact.kind == ANOMALY_LATENCY && bytes_eq_str(fact.service, "pay"));
    assert_memory_equal(&fact.report, &report, sizeof(report));
    assert_false(anomaly_decode(key, bytes_from(value, 1), &fact));
    assert_false(anomaly_decode(bytes_of(key.data, 1), value, &fact));
    key_bytes[0] = ANOMALY_KINDS;
    assert_false(anomaly_decode(key, value, &fact));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(errors_are_reported_in_their_third_second_and_keep_their_start),
        cmocka_unit_test(a_share_at_the_limit_is_reported_within_the_window_and_does_not_flap),
        cmocka_unit_test(one_burst_of_errors_is_no_anomaly),
        cmocka_unit_test(an_anomaly_ends_a_minute_after_the_last_request),
        cmocka_unit_test(a_latency_jump_lasts_until_it_is_an_hour_old),
        cmocka_unit_test(a_service_that_is_always_slow_or_still_fast_has_no_anomaly),
        cmocka_unit_test(a_report_is_decoded_and_a_short_or_unknown_one_is_rejected),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
