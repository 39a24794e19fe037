/* Tests of core/scale and core/canary: traces of load in, counts out; tallies in, verdicts out.
 * Each count is worked out by hand from the rules of scale.h. */
#include "scale/scale.h"

#include "canary/canary.h"
#include "counts/counts.h"
#include "world.h"

/* A service whose instances are ready at once. */
struct load_trace {
    struct autoscaler *scaler;
    enum scale_load_metric signal;
    struct scale_sample sample;
    uint32_t second;
    struct buf counts; /* "61:4 ": each change, with its second */
    struct buf why;    /* of the last change */
};

static struct load_trace begin_trace(enum scale_load_metric signal, double target, uint32_t min,
                                     uint32_t count)
{
    struct scale_cfg cfg = {min, 100, .window_s = 60, .stabilization_s = 300, .idle_s = 600};
    cfg.targets[signal] = target;
    struct load_trace t = {autoscaler_new(&cfg), signal,
                           .sample = {count, count, .measured = count}};
    buf_init(&t.counts, 4096);
    buf_init(&t.why, 4096);
    return t;
}

static void hold_load(struct load_trace *t, double value, uint32_t seconds)
{
    for (uint32_t i = 0; i < seconds; i++) {
        size_t old = t->why.len;
        t->sample.values[t->signal] = value;
        t->sample.has_work = value > 0;
        t->second++;
        uint32_t count = autoscaler_step(t->scaler, &t->sample, &t->why);
        assert_int_equal(count != t->sample.count, t->why.len > old);
        if (count != t->sample.count) {
            assert_int_equal(buf_printf(&t->counts, "%u:%u ", t->second, count), ERR_OK);
            buf_consume(&t->why, old);
            t->sample.count = t->sample.ready = t->sample.measured = count;
        }
    }
}

static void assert_text(struct buf *text, const char *wanted)
{
    assert_int_equal(buf_append(text, bytes_of("", 1)), ERR_OK);
    assert_string_equal((const char *)text->data, wanted);
    text->len--;
}

static void end_trace(struct load_trace *t, const char *counts)
{
    assert_text(&t->counts, counts);
    autoscaler_free(t->scaler);
    buf_done(&t->counts);
    buf_done(&t->why);
}

/* 100 -> 500 at 50 each. The mean of 6 s is 167 after one second: 4, twice 2, so panic; 233: 5;
 * 300: 6, and that is four more. After 15 s there may be 4 + 4, then 5 + 5. */
static void a_step_is_followed_within_seconds(void **state)
{
    (void)state;
    struct load_trace t = begin_trace(SCALE_IN_FLIGHT, 50, 1, 2);
    hold_load(&t, 100, 100);
    hold_load(&t, 500, 1);
    assert_text(&t.why, "scaled up 2 -> 4 (in-flight requests 167, target 50 per instance; "
                        "load spike)");
    hold_load(&t, 500, 200);
    end_trace(&t, "101:4 102:5 103:6 116:8 117:10 ");
}

/* 500 + t at 50 each: the mean of 60 s is 500 + t - 29.5, and 10 % above 10 instances at t = 80,
 * above 12 at 190, above 14 at 300. */
static void a_ramp_is_followed_without_panic(void **state)
{
    (void)state;
    struct load_trace t = begin_trace(SCALE_IN_FLIGHT, 50, 1, 10);
    hold_load(&t, 500, 100);
    for (uint32_t i = 1; i <= 300; i++) {
        hold_load(&t, 500 + i, 1);
    }
    end_trace(&t, "180:12 290:14 400:16 ");
}

/* Three seconds of 1300: the mean of 6 s wants 6, 10 and 14 until second 106, then 10 and 6. Each
 * holds for 300 s, but no more than 6 came. The mean of 60 s wants 4 until 160, then 3; half of 6
 * is the least until 469. */
static void a_spike_is_kept_for_the_stabilization_window(void **state)
{
    (void)state;
    struct load_trace t = begin_trace(SCALE_IN_FLIGHT, 50, 1, 2);
    hold_load(&t, 100, 100);
    hold_load(&t, 1300, 3);
    hold_load(&t, 100, 500);
    end_trace(&t, "101:6 409:4 461:3 469:2 ");
}

/* 0 to 580 every 30 s: each mean of 60 s is 290, and that of 6 s never reaches 12 instances. */
static void a_sawtooth_changes_nothing(void **state)
{
    (void)state;
    struct load_trace t = begin_trace(SCALE_RPS, 50, 1, 6);
    hold_load(&t, 290, 60);
    for (uint32_t i = 0; i < 1800; i++) {
        hold_load(&t, (i + 15) % 30 * 20, 1);
    }
    end_trace(&t, "");
}

/* A new leader takes nothing for 60 s, then half in each 60 s; the last one goes after 600 s. */
static void an_idle_service_halves_then_scales_to_zero(void **state)
{
    (void)state;
    struct load_trace t = begin_trace(SCALE_IN_FLIGHT, 50, 0, 16);
    hold_load(&t, 0, 700);
    assert_text(&t.why, "scaled down 1 -> 0 (idle for 600s)");
    hold_load(&t, 0.01, 1);
    hold_load(&t, 0, 600);
    end_trace(&t, "61:8 121:4 181:2 241:1 600:0 701:1 1301:0 ");
}

static void missing_data_and_outages_do_not_change_the_count(void **state)
{
    (void)state;
    struct load_trace t = begin_trace(SCALE_IN_FLIGHT, 50, 0, 4);
    t.sample.missing[SCALE_IN_FLIGHT] = true;
    hold_load(&t, 0, 1000);
    t.sample.failing = 3;
    t.sample.ready = 1;
    hold_load(&t, 400, 100);
    t.sample.failing = 0;
    hold_load(&t, 400, 1);
    end_trace(&t, "1101:8 ");
}

static void seconds_without_data_do_not_count_as_low_load(void **state)
{
    (void)state;
    struct load_trace t = begin_trace(SCALE_QUERY, 50, 1, 4);
    t.sample.missing[SCALE_QUERY] = true;
    hold_load(&t, 0, 1000);
    t.sample.missing[SCALE_QUERY] = false;
    hold_load(&t, 200, 1000);
    end_trace(&t, "");
}

/* One core in all at half a core each, and four of eight not measured: 2 + 4. */
static void instances_that_are_not_measured_count_as_busy_on_the_way_down(void **state)
{
    (void)state;
    struct load_trace t = begin_trace(SCALE_CPU, 0.5, 1, 8);
    t.sample.measured = 4;
    hold_load(&t, 1, 61);
    end_trace(&t, "61:6 ");
}

/* (200 / 10 s + 20 a second) / 10 a second each. */
static void a_queue_scales_by_the_observed_message_rate(void **state)
{
    (void)state;
    struct load_trace t = begin_trace(SCALE_QUEUE, 10, 0, 1);
    t.sample.arrived = 20;
    t.sample.done = 10;
    t.sample.waits = true;
    hold_load(&t, 200, 1);
    assert_text(&t.why, "scaled up 1 -> 4 (backlog 200, 20 msg/s, "
                        "capacity 10 msg/s per instance)");
    end_trace(&t, "1:4 ");
}

/* Nothing is done after 11 s; three messages are work for three at most. */
static void long_messages_get_an_instance_each(void **state)
{
    (void)state;
    struct load_trace t = begin_trace(SCALE_QUEUE, 10, 0, 0);
    t.sample.waits = true;
    hold_load(&t, 3, 100);
    end_trace(&t, "1:1 12:3 ");
}

/* A new leader has seen no pace; and of idle instances it sees one that is too low. */
static void idle_workers_are_removed(void **state)
{
    (void)state;
    for (uint64_t rate = 0; rate <= 8; rate += 8) {
        struct load_trace t = begin_trace(SCALE_QUEUE, 10, 1, 8);
        t.sample.arrived = t.sample.done = rate;
        hold_load(&t, 0, 200);
        end_trace(&t, "61:4 121:2 181:1 ");
    }
}

static bool canary_fails(struct canary_error_and_slow_counts canary,
                         struct canary_error_and_slow_counts stable)
{
    struct buf why;
    buf_init(&why, 1024);
    bool failed = canary_has_failed(&canary, &stable, &(struct manifest_fail){.errors = 10}, &why);
    assert_int_equal(failed, why.len > 0);
    buf_done(&why);
    return failed;
}

/* Lower bounds at 95 %: 15 of 1000 0.98 %, 16 of 1000 1.07 %; 24 of 100 17.7 %, 27 20.4 %. */
static void a_canary_fails_by_counts(void **state)
{
    (void)state;
    const struct canary_error_and_slow_counts none = {0};
    assert_false(canary_fails((struct canary_error_and_slow_counts){2, 2, 0}, none));
    assert_true(canary_fails((struct canary_error_and_slow_counts){3, 3, 0}, none));
    assert_false(canary_fails((struct canary_error_and_slow_counts){1000, 15, 15}, none));
    assert_true(canary_fails((struct canary_error_and_slow_counts){1000, 16, 0}, none));
    assert_true(canary_fails((struct canary_error_and_slow_counts){1000, 0, 16}, none));
    assert_false(canary_fails((struct canary_error_and_slow_counts){100, 24, 0},
                              (struct canary_error_and_slow_counts){1000, 100, 0}));
    assert_true(canary_fails((struct canary_error_and_slow_counts){100, 27, 0},
                             (struct canary_error_and_slow_counts){1000, 100, 0}));
    assert_false(canary_fails((struct canary_error_and_slow_counts){100, 100, 0},
                              (struct canary_error_and_slow_counts){10, 6, 0}));

    struct response_counts answers = {.attempts = 2};
    struct canary_error_and_slow_counts tally = {0};
    uint8_t bytes[CANARY_COUNTS_BYTES];
    answers.latency[counts_latency_bucket(CLK_MS(499))]++;
    answers.latency[counts_latency_bucket(CLK_MS(570))]++;
    canary_add_responses(&tally, &answers, &(struct manifest_fail){.p99 = CLK_MS(500)});
    assert_int_equal(canary_counts_decode(canary_counts_encode(&tally, bytes)).slow, 1);
}

static void a_new_log_error_counts_only_if_it_is_frequent_and_significant(void **state)
{
    (void)state;
    const struct manifest_fail limit = {.errors = 10};
    assert_false(canary_is_new_log_error_significant(2, 2, 100000, &limit));
    assert_false(canary_is_new_log_error_significant(30, 1, 100000, &limit));
    assert_true(canary_is_new_log_error_significant(3, 3, 0, &limit));
    assert_false(canary_is_new_log_error_significant(5, 65, 0, &limit));
    assert_true(canary_is_new_log_error_significant(5, 65, 1000, &limit));
    assert_false(canary_is_new_log_error_significant(100, 10000, 1000000, &limit));
    assert_true(canary_is_new_log_error_significant(1000, 10000, 0, &limit));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_step_is_followed_within_seconds),
        cmocka_unit_test(a_ramp_is_followed_without_panic),
        cmocka_unit_test(a_spike_is_kept_for_the_stabilization_window),
        cmocka_unit_test(a_sawtooth_changes_nothing),
        cmocka_unit_test(an_idle_service_halves_then_scales_to_zero),
        cmocka_unit_test(missing_data_and_outages_do_not_change_the_count),
        cmocka_unit_test(seconds_without_data_do_not_count_as_low_load),
        cmocka_unit_test(instances_that_are_not_measured_count_as_busy_on_the_way_down),
        cmocka_unit_test(a_queue_scales_by_the_observed_message_rate),
        cmocka_unit_test(long_messages_get_an_instance_each),
        cmocka_unit_test(idle_workers_are_removed),
        cmocka_unit_test(a_canary_fails_by_counts),
        cmocka_unit_test(a_new_log_error_counts_only_if_it_is_frequent_and_significant),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
