/* core/lifecycle: what is done about an instance, fact by fact. */
#include "lifecycle/lifecycle.h"
#include "test.h"

#define T0 CLK_S(1000)

static struct manifest manifest;

static struct instance_lifecycle placed_instance(enum fleet_desired_state desired)
{
    const struct manifest_probe probe = {.every = CLK_S(10), .timeout = CLK_S(2), .fails = 3};
    manifest = (struct manifest){.health = {.ready = probe, .live = probe, .start = CLK_S(300)},
                                 .stop = {.drain = CLK_S(30)}};
    return (struct instance_lifecycle){
        .manifest = &manifest, .freshness = LIFECYCLE_CONFIRMED, .desired = desired};
}

static struct instance_lifecycle serving_instance(void)
{
    struct instance_lifecycle lifecycle = placed_instance(FLEET_SERVING);
    lifecycle_set_process_state(&lifecycle, LIFECYCLE_RUNNING, true, T0);
    lifecycle_record_probe(&lifecycle, LIFECYCLE_READY, true);
    lifecycle.is_registered = lifecycle.has_requests = true;
    return lifecycle;
}

static struct instance_lifecycle one_shot_instance(void)
{
    struct instance_lifecycle lifecycle = placed_instance(FLEET_HIDDEN);
    lifecycle.runs_once = lifecycle.is_prepared = true;
    return lifecycle;
}

#define assert_step(lifecycle, now, action_, state_, is_listed_)                                   \
    do {                                                                                           \
        const struct lifecycle_step step = lifecycle_next_step(lifecycle, now);                    \
        assert_int_equal(step.action, action_);                                                    \
        assert_int_equal(step.state, state_);                                                      \
        assert_int_equal(step.is_registered, is_listed_);                                          \
    } while (0)

static void an_instance_is_prepared_started_and_registered(void **state)
{
    (void)state;
    struct instance_lifecycle lifecycle = placed_instance(FLEET_SERVING);
    assert_step(&lifecycle, T0, LIFECYCLE_PREPARE, FLEET_FETCHING, false);
    lifecycle.is_prepared = true;
    assert_step(&lifecycle, T0, LIFECYCLE_START, FLEET_STARTING, false);
    lifecycle_set_process_state(&lifecycle, LIFECYCLE_RUNNING, true, T0);
    lifecycle_record_probe(&lifecycle, LIFECYCLE_READY, false);
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_STARTING, false);
    lifecycle_record_probe(&lifecycle, LIFECYCLE_READY, true);
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_READY, true);
}

static void hidden_instances_and_workers_are_not_registered(void **state)
{
    (void)state;
    struct instance_lifecycle lifecycle = serving_instance();
    lifecycle.desired = FLEET_HIDDEN;
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_READY, false);
    lifecycle = serving_instance();
    manifest.listen = MANIFEST_LISTEN_NONE;
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_READY, false);
}

static void an_ended_process_is_deregistered_until_ready_again(void **state)
{
    (void)state;
    struct instance_lifecycle lifecycle = serving_instance();
    lifecycle_set_process_state(&lifecycle, LIFECYCLE_BACKING_OFF, false, T0);
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_BACKING_OFF, false);
    lifecycle = serving_instance();
    /* the pause between the two was not told */
    lifecycle_set_process_state(&lifecycle, LIFECYCLE_RUNNING, true, T0);
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_STARTING, false);
}

static void only_consecutive_probe_failures_count(void **state)
{
    (void)state;
    struct instance_lifecycle lifecycle = serving_instance();
    for (int i = 0; i < 8; i++) {
        lifecycle_record_probe(&lifecycle, LIFECYCLE_READY, i % 3 == 2);
        lifecycle_record_probe(&lifecycle, LIFECYCLE_LIVE, i % 3 == 2);
        assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_READY, true);
    }
    lifecycle_record_probe(&lifecycle, LIFECYCLE_READY, false);
    assert_step(&lifecycle, T0 + CLK_S(9999), LIFECYCLE_WAIT, FLEET_UNREADY, false);
    lifecycle_record_probe(&lifecycle, LIFECYCLE_READY, true);
    lifecycle_record_probe(&lifecycle, LIFECYCLE_LIVE, false);
    assert_step(&lifecycle, T0, LIFECYCLE_RESTART, FLEET_READY, false);
    assert_int_equal(lifecycle_next_step(&lifecycle, T0).cause, FLEET_NOT_ALIVE);
}

static void a_start_has_a_deadline(void **state)
{
    (void)state;
    struct instance_lifecycle lifecycle = placed_instance(FLEET_SERVING);
    lifecycle_set_process_state(&lifecycle, LIFECYCLE_RUNNING, true, T0);
    const clk_ns due = lifecycle_next_step(&lifecycle, T0).due;
    assert_int_equal(due, T0 + CLK_S(300));
    assert_step(&lifecycle, due - 1, LIFECYCLE_WAIT, FLEET_STARTING, false);
    assert_int_equal(lifecycle_next_step(&lifecycle, due).cause, FLEET_TIMED_OUT);
    manifest.health.start = CLK_NEVER;
    assert_int_equal(lifecycle_next_step(&lifecycle, due).action, LIFECYCLE_WAIT);
}

static void a_stop_deregisters_then_drains_then_signals(void **state)
{
    (void)state;
    struct instance_lifecycle lifecycle = serving_instance();
    lifecycle.desired = FLEET_GONE;
    lifecycle.gone_at = T0;
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_STOPPING, false);
    lifecycle.is_registered = false;
    assert_step(&lifecycle, T0, LIFECYCLE_DRAIN, FLEET_STOPPING, false);
    assert_int_equal(lifecycle_next_step(&lifecycle, T0).due, T0 + CLK_S(30));
    assert_step(&lifecycle, T0 + CLK_S(30), LIFECYCLE_STOP, FLEET_STOPPING, false);
    lifecycle.has_requests = false;
    assert_step(&lifecycle, T0, LIFECYCLE_STOP, FLEET_STOPPING, false);
    lifecycle.is_stopped = true;
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_STOPPING, false);
    lifecycle_set_process_state(&lifecycle, LIFECYCLE_ENDED, false, T0);
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_ENDED, false);
    lifecycle.is_end_recorded = true;
    assert_step(&lifecycle, T0, LIFECYCLE_FORGET, FLEET_ENDED, false);
}

static void a_stop_drains_while_it_waits_for_direct_callers(void **state)
{
    (void)state;
    struct instance_lifecycle lifecycle = serving_instance();
    lifecycle.desired = FLEET_GONE;
    lifecycle.gone_at = T0;
    lifecycle.is_registered = false;
    lifecycle.called_until = T0 + CLK_S(70);
    assert_step(&lifecycle, T0, LIFECYCLE_DRAIN, FLEET_STOPPING, false);
    const struct lifecycle_step wait = lifecycle_next_step(&lifecycle, T0 + CLK_S(30));
    assert_true(wait.action == LIFECYCLE_WAIT && wait.awaits_callers);
    assert_int_equal(wait.due, T0 + CLK_S(70));
    assert_step(&lifecycle, T0 + CLK_S(70), LIFECYCLE_STOP, FLEET_STOPPING, false);
    lifecycle_set_process_state(&lifecycle, LIFECYCLE_BACKING_OFF, false, T0);
    assert_step(&lifecycle, T0, LIFECYCLE_STOP, FLEET_STOPPING, false);
}

static void a_stop_without_drain_still_waits_for_the_registry(void **state)
{
    (void)state;
    struct instance_lifecycle lifecycle = serving_instance();
    manifest.stop.drain = 0;
    lifecycle.desired = FLEET_GONE;
    lifecycle.gone_at = T0;
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_STOPPING, false);
    assert_step(&lifecycle, T0 + LIFECYCLE_DEREGISTER_WAIT, LIFECYCLE_STOP, FLEET_STOPPING, false);
}

static void an_instance_without_a_row_is_drained_too(void **state)
{
    (void)state;
    struct instance_lifecycle lifecycle = serving_instance();
    lifecycle.manifest = NULL;
    lifecycle.desired = FLEET_GONE;
    lifecycle.gone_at = T0;
    lifecycle.is_registered = false;
    assert_step(&lifecycle, T0, LIFECYCLE_DRAIN, FLEET_STOPPING, false);
}

static void an_unstarted_instance_ends_and_is_deregistered(void **state)
{
    (void)state;
    struct instance_lifecycle lifecycle = placed_instance(FLEET_GONE);
    lifecycle.is_registered = lifecycle.is_end_recorded = true;
    assert_int_equal(lifecycle_next_step(&lifecycle, T0).action, LIFECYCLE_END);
    lifecycle_set_process_state(&lifecycle, LIFECYCLE_ENDED, false, T0);
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_ENDED, false);
}

static void nothing_changes_until_rows_and_shim_are_known(void **state)
{
    (void)state;
    struct instance_lifecycle lifecycle = {.desired = FLEET_SERVING, .is_registered = true};
    lifecycle_set_process_state(&lifecycle, LIFECYCLE_FOUND, true, T0);
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_STARTING, true);
    lifecycle_set_process_state(&lifecycle, LIFECYCLE_RUNNING, true, T0);
    lifecycle_set_adopted_readiness(&lifecycle, true);
    assert_step(&lifecycle, T0 + CLK_S(9999), LIFECYCLE_WAIT, FLEET_READY, true);
    assert_int_equal(lifecycle_probe_interval(&lifecycle, LIFECYCLE_READY, T0), CLK_NEVER);
}

static void only_one_shots_need_a_quorum_to_start(void **state)
{
    (void)state;
    struct instance_lifecycle lifecycle = one_shot_instance();
    lifecycle.freshness = LIFECYCLE_NO_QUORUM;
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_FETCHING, false);
    lifecycle.runs_once = false;
    assert_step(&lifecycle, T0, LIFECYCLE_START, FLEET_STARTING, false);
    lifecycle.freshness = LIFECYCLE_UNCONFIRMED;
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_FETCHING, false);
}

static void a_one_shot_starts_after_its_start_is_recorded(void **state)
{
    (void)state;
    struct instance_lifecycle lifecycle = one_shot_instance();
    assert_step(&lifecycle, T0, LIFECYCLE_CLAIM, FLEET_STARTING, false);
    lifecycle.is_claimed = true;
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_STARTING, false);
    lifecycle.was_started = true;
    assert_step(&lifecycle, T0, LIFECYCLE_START, FLEET_STARTING, false);
    lifecycle_set_process_state(&lifecycle, LIFECYCLE_RUNNING, true, T0);
    assert_step(&lifecycle, T0 + CLK_S(9999), LIFECYCLE_WAIT, FLEET_READY, false);
    assert_int_equal(lifecycle_probe_interval(&lifecycle, LIFECYCLE_READY, T0), CLK_NEVER);
}

static void a_one_shot_that_is_lost_does_not_run_twice(void **state)
{
    (void)state;
    struct instance_lifecycle lifecycle = one_shot_instance();
    lifecycle.was_started = true;
    assert_step(&lifecycle, T0, LIFECYCLE_END, FLEET_ENDED, false);
    assert_int_equal(lifecycle_next_step(&lifecycle, T0).cause, FLEET_LOST);
}

static void probes_are_fast_at_first_and_the_default_one_ends(void **state)
{
    (void)state;
    struct instance_lifecycle lifecycle = placed_instance(FLEET_SERVING);
    lifecycle_set_process_state(&lifecycle, LIFECYCLE_RUNNING, true, T0);
    assert_int_equal(lifecycle_probe_interval(&lifecycle, LIFECYCLE_READY, T0), CLK_MS(2));
    assert_true(lifecycle_probe_interval(&lifecycle, LIFECYCLE_READY, T0 + CLK_S(2)) < CLK_MS(40));
    assert_int_equal(lifecycle_probe_interval(&lifecycle, LIFECYCLE_READY, T0 + CLK_S(9999)),
                     CLK_S(10));
    manifest.health.live.given = true;
    assert_int_equal(lifecycle_probe_interval(&lifecycle, LIFECYCLE_LIVE, T0), CLK_NEVER);
    lifecycle_record_probe(&lifecycle, LIFECYCLE_READY, true);
    assert_int_equal(lifecycle_probe_interval(&lifecycle, LIFECYCLE_READY, T0), CLK_NEVER);
    assert_int_equal(lifecycle_probe_interval(&lifecycle, LIFECYCLE_LIVE, T0), CLK_S(10));
}

static void an_inherited_socket_is_ready_after_an_accept(void **state)
{
    (void)state;
    const struct instance_lifecycle lifecycle = placed_instance(FLEET_SERVING);
    assert_int_equal(lifecycle_probe_method(&lifecycle, LIFECYCLE_READY), LIFECYCLE_METHOD_CONNECT);
    manifest.listen = MANIFEST_LISTEN_INHERIT;
    assert_int_equal(lifecycle_probe_method(&lifecycle, LIFECYCLE_READY), LIFECYCLE_METHOD_ACCEPT);
    manifest.health.ready.notify = true;
    assert_int_equal(lifecycle_probe_method(&lifecycle, LIFECYCLE_READY), LIFECYCLE_METHOD_NOTIFY);
}

static void an_instance_on_a_stale_address_gets_a_new_shim(void **state)
{
    (void)state;
    struct instance_lifecycle lifecycle = serving_instance();
    lifecycle.has_stale_address = true;
    assert_step(&lifecycle, T0, LIFECYCLE_STOP, FLEET_STARTING, false);
    lifecycle.is_stopped = true;
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_STARTING, false);
    lifecycle_set_process_state(&lifecycle, LIFECYCLE_ENDED, false, T0);
    assert_step(&lifecycle, T0, LIFECYCLE_REPLACE_SHIM, FLEET_STARTING, false);
    lifecycle.desired = FLEET_GONE;
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_ENDED, false);
    lifecycle = one_shot_instance();
    lifecycle_set_process_state(&lifecycle, LIFECYCLE_RUNNING, true, T0);
    lifecycle.has_stale_address = true;
    assert_step(&lifecycle, T0, LIFECYCLE_WAIT, FLEET_READY, false);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_instance_is_prepared_started_and_registered),
        cmocka_unit_test(hidden_instances_and_workers_are_not_registered),
        cmocka_unit_test(an_ended_process_is_deregistered_until_ready_again),
        cmocka_unit_test(only_consecutive_probe_failures_count),
        cmocka_unit_test(a_start_has_a_deadline),
        cmocka_unit_test(an_instance_on_a_stale_address_gets_a_new_shim),
        cmocka_unit_test(a_stop_deregisters_then_drains_then_signals),
        cmocka_unit_test(a_stop_drains_while_it_waits_for_direct_callers),
        cmocka_unit_test(a_stop_without_drain_still_waits_for_the_registry),
        cmocka_unit_test(an_instance_without_a_row_is_drained_too),
        cmocka_unit_test(an_unstarted_instance_ends_and_is_deregistered),
        cmocka_unit_test(nothing_changes_until_rows_and_shim_are_known),
        cmocka_unit_test(only_one_shots_need_a_quorum_to_start),
        cmocka_unit_test(a_one_shot_starts_after_its_start_is_recorded),
        cmocka_unit_test(a_one_shot_that_is_lost_does_not_run_twice),
        cmocka_unit_test(probes_are_fast_at_first_and_the_default_one_ends),
        cmocka_unit_test(an_inherited_socket_is_ready_after_an_accept),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
