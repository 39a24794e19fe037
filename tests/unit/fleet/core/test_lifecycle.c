/* core/lifecycle: what is done about an instance, fact by fact. */
#include "lifecycle/lifecycle.h"
#include "test.h"

#define T0 CLK_S(1000)

static struct manifest manifest;

static struct lifecycle placed(enum fleet_desired_state wish)
{
    const struct manifest_probe probe = {.every = CLK_S(10), .timeout = CLK_S(2), .fails = 3};
    manifest = (struct manifest){.health = {.ready = probe, .live = probe, .start = CLK_S(300)},
                                 .stop = {.drain = CLK_S(30)}};
    return (struct lifecycle){
        .manifest = &manifest, .freshness = LIFECYCLE_CONFIRMED, .desired = wish};
}

static struct lifecycle serving(void)
{
    struct lifecycle life = placed(FLEET_SERVING);
    lifecycle_set_process_state(&life, LIFECYCLE_RUNNING, true, T0);
    lifecycle_record_probe(&life, LIFECYCLE_READY, true);
    life.is_registered = life.has_requests = true;
    return life;
}

static struct lifecycle one_shot(void)
{
    struct lifecycle life = placed(FLEET_HIDDEN);
    life.runs_once = life.is_prepared = true;
    return life;
}

#define assert_step(life, now, action_, state_, is_listed_)                                        \
    do {                                                                                           \
        const struct lifecycle_step step = lifecycle_next_step(life, now);                         \
        assert_int_equal(step.action, action_);                                                    \
        assert_int_equal(step.state, state_);                                                      \
        assert_int_equal(step.is_registered, is_listed_);                                          \
    } while (0)

static void it_is_equipped_started_and_listed_when_ready(void **state)
{
    (void)state;
    struct lifecycle life = placed(FLEET_SERVING);
    assert_step(&life, T0, LIFECYCLE_PREPARE, FLEET_FETCHING, false);
    life.is_prepared = true;
    assert_step(&life, T0, LIFECYCLE_START, FLEET_STARTING, false);
    lifecycle_set_process_state(&life, LIFECYCLE_RUNNING, true, T0);
    lifecycle_record_probe(&life, LIFECYCLE_READY, false);
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_STARTING, false);
    lifecycle_record_probe(&life, LIFECYCLE_READY, true);
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_READY, true);
}

static void hidden_ones_and_workers_are_not_listed(void **state)
{
    (void)state;
    struct lifecycle life = serving();
    life.desired = FLEET_HIDDEN;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_READY, false);
    life = serving();
    manifest.listen = MANIFEST_LISTEN_NONE;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_READY, false);
}

static void a_process_that_ends_is_unlisted_and_must_be_ready_anew(void **state)
{
    (void)state;
    struct lifecycle life = serving();
    lifecycle_set_process_state(&life, LIFECYCLE_BACKING_OFF, false, T0);
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_BACKING_OFF, false);
    life = serving();
    /* the pause between the two was not told */
    lifecycle_set_process_state(&life, LIFECYCLE_RUNNING, true, T0);
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_STARTING, false);
}

static void failures_count_in_a_row(void **state)
{
    (void)state;
    struct lifecycle life = serving();
    for (int i = 0; i < 8; i++) {
        lifecycle_record_probe(&life, LIFECYCLE_READY, i % 3 == 2);
        lifecycle_record_probe(&life, LIFECYCLE_LIVE, i % 3 == 2);
        assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_READY, true);
    }
    lifecycle_record_probe(&life, LIFECYCLE_READY, false);
    assert_step(&life, T0 + CLK_S(9999), LIFECYCLE_WAIT, FLEET_UNREADY, false);
    lifecycle_record_probe(&life, LIFECYCLE_READY, true);
    lifecycle_record_probe(&life, LIFECYCLE_LIVE, false);
    assert_step(&life, T0, LIFECYCLE_RESTART, FLEET_READY, false);
    assert_int_equal(lifecycle_next_step(&life, T0).cause, FLEET_NOT_ALIVE);
}

static void a_start_has_a_deadline(void **state)
{
    (void)state;
    struct lifecycle life = placed(FLEET_SERVING);
    lifecycle_set_process_state(&life, LIFECYCLE_RUNNING, true, T0);
    const clk_ns due = lifecycle_next_step(&life, T0).due;
    assert_int_equal(due, T0 + CLK_S(300));
    assert_step(&life, due - 1, LIFECYCLE_WAIT, FLEET_STARTING, false);
    assert_int_equal(lifecycle_next_step(&life, due).cause, FLEET_TIMED_OUT);
    manifest.health.start = CLK_NEVER;
    assert_int_equal(lifecycle_next_step(&life, due).action, LIFECYCLE_WAIT);
}

static void a_stop_unlists_then_drains_then_signals(void **state)
{
    (void)state;
    struct lifecycle life = serving();
    life.desired = FLEET_GONE;
    life.gone_at = T0;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_STOPPING, false);
    life.is_registered = false;
    assert_step(&life, T0, LIFECYCLE_DRAIN, FLEET_STOPPING, false);
    assert_int_equal(lifecycle_next_step(&life, T0).due, T0 + CLK_S(30));
    assert_step(&life, T0 + CLK_S(30), LIFECYCLE_STOP, FLEET_STOPPING, false);
    life.has_requests = false;
    assert_step(&life, T0, LIFECYCLE_STOP, FLEET_STOPPING, false);
    life.is_stopped = true;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_STOPPING, false);
    lifecycle_set_process_state(&life, LIFECYCLE_ENDED, false, T0);
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_ENDED, false);
    life.is_end_recorded = true;
    assert_step(&life, T0, LIFECYCLE_FORGET, FLEET_ENDED, false);
}

static void a_stop_without_drain_still_waits_for_the_registry(void **state)
{
    (void)state;
    struct lifecycle life = serving();
    manifest.stop.drain = 0;
    life.desired = FLEET_GONE;
    life.gone_at = T0;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_STOPPING, false);
    assert_step(&life, T0 + LIFECYCLE_DEREGISTER_WAIT, LIFECYCLE_STOP, FLEET_STOPPING, false);
}

static void one_that_has_lost_its_row_is_drained_too(void **state)
{
    (void)state;
    struct lifecycle life = serving();
    life.manifest = NULL;
    life.desired = FLEET_GONE;
    life.gone_at = T0;
    life.is_registered = false;
    assert_step(&life, T0, LIFECYCLE_DRAIN, FLEET_STOPPING, false);
}

static void one_that_was_never_started_ends_and_leaves_the_registry(void **state)
{
    (void)state;
    struct lifecycle life = placed(FLEET_GONE);
    life.is_registered = life.is_end_recorded = true;
    assert_int_equal(lifecycle_next_step(&life, T0).action, LIFECYCLE_END);
    lifecycle_set_process_state(&life, LIFECYCLE_ENDED, false, T0);
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_ENDED, false);
}

static void nothing_changes_until_rows_and_shim_are_known(void **state)
{
    (void)state;
    struct lifecycle life = {.desired = FLEET_SERVING, .is_registered = true};
    lifecycle_set_process_state(&life, LIFECYCLE_FOUND, true, T0);
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_STARTING, true);
    lifecycle_set_process_state(&life, LIFECYCLE_RUNNING, true, T0);
    lifecycle_restore_readiness(&life, true);
    assert_step(&life, T0 + CLK_S(9999), LIFECYCLE_WAIT, FLEET_READY, true);
    assert_int_equal(lifecycle_probe_interval(&life, LIFECYCLE_READY, T0), CLK_NEVER);
}

static void without_a_majority_all_start_but_one_shots(void **state)
{
    (void)state;
    struct lifecycle life = one_shot();
    life.freshness = LIFECYCLE_NO_QUORUM;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_FETCHING, false);
    life.runs_once = false;
    assert_step(&life, T0, LIFECYCLE_START, FLEET_STARTING, false);
    life.freshness = LIFECYCLE_UNCONFIRMED;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_FETCHING, false);
}

static void a_one_shot_starts_after_the_rows_say_so(void **state)
{
    (void)state;
    struct lifecycle life = one_shot();
    assert_step(&life, T0, LIFECYCLE_CLAIM, FLEET_STARTING, false);
    life.is_claimed = true;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_STARTING, false);
    life.was_started = true;
    assert_step(&life, T0, LIFECYCLE_START, FLEET_STARTING, false);
    lifecycle_set_process_state(&life, LIFECYCLE_RUNNING, true, T0);
    assert_step(&life, T0 + CLK_S(9999), LIFECYCLE_WAIT, FLEET_READY, false);
    assert_int_equal(lifecycle_probe_interval(&life, LIFECYCLE_READY, T0), CLK_NEVER);
}

static void a_one_shot_that_is_lost_does_not_run_twice(void **state)
{
    (void)state;
    struct lifecycle life = one_shot();
    life.was_started = true;
    assert_step(&life, T0, LIFECYCLE_END, FLEET_ENDED, false);
    assert_int_equal(lifecycle_next_step(&life, T0).cause, FLEET_LOST);
}

static void probes_are_fast_at_first_and_the_default_one_ends(void **state)
{
    (void)state;
    struct lifecycle life = placed(FLEET_SERVING);
    lifecycle_set_process_state(&life, LIFECYCLE_RUNNING, true, T0);
    assert_int_equal(lifecycle_probe_interval(&life, LIFECYCLE_READY, T0), CLK_MS(2));
    assert_true(lifecycle_probe_interval(&life, LIFECYCLE_READY, T0 + CLK_S(2)) < CLK_MS(40));
    assert_int_equal(lifecycle_probe_interval(&life, LIFECYCLE_READY, T0 + CLK_S(9999)), CLK_S(10));
    manifest.health.live.given = true;
    assert_int_equal(lifecycle_probe_interval(&life, LIFECYCLE_LIVE, T0), CLK_NEVER);
    lifecycle_record_probe(&life, LIFECYCLE_READY, true);
    assert_int_equal(lifecycle_probe_interval(&life, LIFECYCLE_READY, T0), CLK_NEVER);
    assert_int_equal(lifecycle_probe_interval(&life, LIFECYCLE_LIVE, T0), CLK_S(10));
}

static void an_inherited_socket_must_be_accepted_from(void **state)
{
    (void)state;
    const struct lifecycle life = placed(FLEET_SERVING);
    assert_int_equal(lifecycle_probe_method(&life, LIFECYCLE_READY), LIFECYCLE_METHOD_CONNECT);
    manifest.listen = MANIFEST_LISTEN_INHERIT;
    assert_int_equal(lifecycle_probe_method(&life, LIFECYCLE_READY), LIFECYCLE_METHOD_ACCEPT);
    manifest.health.ready.notify = true;
    assert_int_equal(lifecycle_probe_method(&life, LIFECYCLE_READY), LIFECYCLE_METHOD_NOTIFY);
}

static void one_that_listens_where_the_node_was_gets_another_shim(void **state)
{
    (void)state;
    struct lifecycle life = serving();
    life.has_stale_address = true;
    assert_step(&life, T0, LIFECYCLE_STOP, FLEET_STARTING, false);
    life.is_stopped = true;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_STARTING, false);
    lifecycle_set_process_state(&life, LIFECYCLE_ENDED, false, T0);
    assert_step(&life, T0, LIFECYCLE_REPLACE_SHIM, FLEET_STARTING, false);
    life.desired = FLEET_GONE;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_ENDED, false);
    life = one_shot();
    lifecycle_set_process_state(&life, LIFECYCLE_RUNNING, true, T0);
    life.has_stale_address = true;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_READY, false);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_is_equipped_started_and_listed_when_ready),
        cmocka_unit_test(hidden_ones_and_workers_are_not_listed),
        cmocka_unit_test(a_process_that_ends_is_unlisted_and_must_be_ready_anew),
        cmocka_unit_test(failures_count_in_a_row),
        cmocka_unit_test(a_start_has_a_deadline),
        cmocka_unit_test(one_that_listens_where_the_node_was_gets_another_shim),
        cmocka_unit_test(a_stop_unlists_then_drains_then_signals),
        cmocka_unit_test(a_stop_without_drain_still_waits_for_the_registry),
        cmocka_unit_test(one_that_has_lost_its_row_is_drained_too),
        cmocka_unit_test(one_that_was_never_started_ends_and_leaves_the_registry),
        cmocka_unit_test(nothing_changes_until_rows_and_shim_are_known),
        cmocka_unit_test(without_a_majority_all_start_but_one_shots),
        cmocka_unit_test(a_one_shot_starts_after_the_rows_say_so),
        cmocka_unit_test(a_one_shot_that_is_lost_does_not_run_twice),
        cmocka_unit_test(probes_are_fast_at_first_and_the_default_one_ends),
        cmocka_unit_test(an_inherited_socket_must_be_accepted_from),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
