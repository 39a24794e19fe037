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
    return (struct lifecycle){.manifest = &manifest, .trust = LIFECYCLE_CONFIRMED, .wish = wish};
}

static struct lifecycle serving(void)
{
    struct lifecycle life = placed(FLEET_SERVING);
    lifecycle_see(&life, LIFECYCLE_RUNS, true, T0);
    lifecycle_probed(&life, LIFECYCLE_READY, true);
    life.is_listed = life.is_used = true;
    return life;
}

static struct lifecycle one_shot(void)
{
    struct lifecycle life = placed(FLEET_HIDDEN);
    life.runs_once = life.is_equipped = true;
    return life;
}

#define assert_step(life, now, action_, state_, is_listed_)                                        \
    do {                                                                                           \
        const struct lifecycle_step step = lifecycle_next(life, now);                              \
        assert_int_equal(step.action, action_);                                                    \
        assert_int_equal(step.state, state_);                                                      \
        assert_int_equal(step.is_listed, is_listed_);                                              \
    } while (0)

static void it_is_equipped_started_and_listed_when_ready(void **state)
{
    (void)state;
    struct lifecycle life = placed(FLEET_SERVING);
    assert_step(&life, T0, LIFECYCLE_EQUIP, FLEET_FETCHING, false);
    life.is_equipped = true;
    assert_step(&life, T0, LIFECYCLE_START, FLEET_STARTING, false);
    lifecycle_see(&life, LIFECYCLE_RUNS, true, T0);
    lifecycle_probed(&life, LIFECYCLE_READY, false);
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_STARTING, false);
    lifecycle_probed(&life, LIFECYCLE_READY, true);
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_READY, true);
}

static void hidden_ones_and_workers_are_not_listed(void **state)
{
    (void)state;
    struct lifecycle life = serving();
    life.wish = FLEET_HIDDEN;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_READY, false);
    life = serving();
    manifest.listen = MANIFEST_LISTEN_NONE;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_READY, false);
}

static void a_process_that_ends_is_unlisted_and_must_be_ready_anew(void **state)
{
    (void)state;
    struct lifecycle life = serving();
    lifecycle_see(&life, LIFECYCLE_RESTS, false, T0);
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_BACKING_OFF, false);
    life = serving();
    lifecycle_see(&life, LIFECYCLE_RUNS, true, T0); /* the pause between the two was not told */
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_STARTING, false);
}

static void failures_count_in_a_row(void **state)
{
    (void)state;
    struct lifecycle life = serving();
    for (int i = 0; i < 8; i++) {
        lifecycle_probed(&life, LIFECYCLE_READY, i % 3 == 2);
        lifecycle_probed(&life, LIFECYCLE_LIVE, i % 3 == 2);
        assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_READY, true);
    }
    lifecycle_probed(&life, LIFECYCLE_READY, false);
    assert_step(&life, T0 + CLK_S(9999), LIFECYCLE_WAIT, FLEET_UNREADY, false);
    lifecycle_probed(&life, LIFECYCLE_READY, true);
    lifecycle_probed(&life, LIFECYCLE_LIVE, false);
    assert_step(&life, T0, LIFECYCLE_RESTART, FLEET_READY, false);
    assert_int_equal(lifecycle_next(&life, T0).cause, FLEET_NOT_ALIVE);
}

static void a_start_has_a_deadline(void **state)
{
    (void)state;
    struct lifecycle life = placed(FLEET_SERVING);
    lifecycle_see(&life, LIFECYCLE_RUNS, true, T0);
    const clk_ns due = lifecycle_next(&life, T0).due;
    assert_int_equal(due, T0 + CLK_S(300));
    assert_step(&life, due - 1, LIFECYCLE_WAIT, FLEET_STARTING, false);
    assert_int_equal(lifecycle_next(&life, due).cause, FLEET_TIMED_OUT);
    manifest.health.start = CLK_NEVER;
    assert_int_equal(lifecycle_next(&life, due).action, LIFECYCLE_WAIT);
}

static void a_stop_unlists_then_drains_then_signals(void **state)
{
    (void)state;
    struct lifecycle life = serving();
    life.wish = FLEET_GONE;
    life.gone_at = T0;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_STOPPING, false);
    life.is_listed = false;
    assert_step(&life, T0, LIFECYCLE_DRAIN, FLEET_STOPPING, false);
    assert_int_equal(lifecycle_next(&life, T0).due, T0 + CLK_S(30));
    assert_step(&life, T0 + CLK_S(30), LIFECYCLE_STOP, FLEET_STOPPING, false);
    life.is_used = false;
    assert_step(&life, T0, LIFECYCLE_STOP, FLEET_STOPPING, false);
    life.is_stopped = true;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_STOPPING, false);
    lifecycle_see(&life, LIFECYCLE_OVER, false, T0);
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_ENDED, false);
    life.is_settled = true;
    assert_step(&life, T0, LIFECYCLE_FORGET, FLEET_ENDED, false);
}

static void a_stop_without_drain_still_waits_for_the_registry(void **state)
{
    (void)state;
    struct lifecycle life = serving();
    manifest.stop.drain = 0;
    life.wish = FLEET_GONE;
    life.gone_at = T0;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_STOPPING, false);
    assert_step(&life, T0 + LIFECYCLE_UNLISTING, LIFECYCLE_STOP, FLEET_STOPPING, false);
}

static void one_that_has_lost_its_row_is_drained_too(void **state)
{
    (void)state;
    struct lifecycle life = serving();
    life.manifest = NULL;
    life.wish = FLEET_GONE;
    life.gone_at = T0;
    life.is_listed = false;
    assert_step(&life, T0, LIFECYCLE_DRAIN, FLEET_STOPPING, false);
}

static void one_that_was_never_started_ends_and_leaves_the_registry(void **state)
{
    (void)state;
    struct lifecycle life = placed(FLEET_GONE);
    life.is_listed = life.is_settled = true;
    assert_int_equal(lifecycle_next(&life, T0).action, LIFECYCLE_END);
    lifecycle_see(&life, LIFECYCLE_OVER, false, T0);
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_ENDED, false);
}

static void nothing_changes_until_rows_and_shim_are_known(void **state)
{
    (void)state;
    struct lifecycle life = {.wish = FLEET_SERVING, .is_listed = true};
    lifecycle_see(&life, LIFECYCLE_FOUND, true, T0);
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_STARTING, true);
    lifecycle_see(&life, LIFECYCLE_RUNS, true, T0);
    lifecycle_resume(&life, true);
    assert_step(&life, T0 + CLK_S(9999), LIFECYCLE_WAIT, FLEET_READY, true);
    assert_int_equal(lifecycle_pause(&life, LIFECYCLE_READY, T0), CLK_NEVER);
}

static void without_a_majority_all_start_but_one_shots(void **state)
{
    (void)state;
    struct lifecycle life = one_shot();
    life.trust = LIFECYCLE_ALONE;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_FETCHING, false);
    life.runs_once = false;
    assert_step(&life, T0, LIFECYCLE_START, FLEET_STARTING, false);
    life.trust = LIFECYCLE_UNASKED;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_FETCHING, false);
}

static void a_one_shot_starts_after_the_rows_say_so(void **state)
{
    (void)state;
    struct lifecycle life = one_shot();
    assert_step(&life, T0, LIFECYCLE_CLAIM, FLEET_STARTING, false);
    life.is_claimed = true;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_STARTING, false);
    life.was_begun = true;
    assert_step(&life, T0, LIFECYCLE_START, FLEET_STARTING, false);
    lifecycle_see(&life, LIFECYCLE_RUNS, true, T0);
    assert_step(&life, T0 + CLK_S(9999), LIFECYCLE_WAIT, FLEET_READY, false);
    assert_int_equal(lifecycle_pause(&life, LIFECYCLE_READY, T0), CLK_NEVER);
}

static void a_one_shot_that_is_lost_does_not_run_twice(void **state)
{
    (void)state;
    struct lifecycle life = one_shot();
    life.was_begun = true;
    assert_step(&life, T0, LIFECYCLE_END, FLEET_ENDED, false);
    assert_int_equal(lifecycle_next(&life, T0).cause, FLEET_LOST);
}

static void probes_are_fast_at_first_and_the_default_one_ends(void **state)
{
    (void)state;
    struct lifecycle life = placed(FLEET_SERVING);
    lifecycle_see(&life, LIFECYCLE_RUNS, true, T0);
    assert_int_equal(lifecycle_pause(&life, LIFECYCLE_READY, T0), CLK_MS(2));
    assert_true(lifecycle_pause(&life, LIFECYCLE_READY, T0 + CLK_S(2)) < CLK_MS(40));
    assert_int_equal(lifecycle_pause(&life, LIFECYCLE_READY, T0 + CLK_S(9999)), CLK_S(10));
    manifest.health.live.given = true;
    assert_int_equal(lifecycle_pause(&life, LIFECYCLE_LIVE, T0), CLK_NEVER);
    lifecycle_probed(&life, LIFECYCLE_READY, true);
    assert_int_equal(lifecycle_pause(&life, LIFECYCLE_READY, T0), CLK_NEVER);
    assert_int_equal(lifecycle_pause(&life, LIFECYCLE_LIVE, T0), CLK_S(10));
}

static void an_inherited_socket_must_be_accepted_from(void **state)
{
    (void)state;
    const struct lifecycle life = placed(FLEET_SERVING);
    assert_int_equal(lifecycle_asking(&life, LIFECYCLE_READY), LIFECYCLE_ASK_CONNECT);
    manifest.listen = MANIFEST_LISTEN_INHERIT;
    assert_int_equal(lifecycle_asking(&life, LIFECYCLE_READY), LIFECYCLE_ASK_ACCEPT);
    manifest.health.ready.notify = true;
    assert_int_equal(lifecycle_asking(&life, LIFECYCLE_READY), LIFECYCLE_ASK_NOTICE);
}

static void one_that_listens_where_the_node_was_gets_another_shim(void **state)
{
    (void)state;
    struct lifecycle life = serving();
    life.is_astray = true;
    assert_step(&life, T0, LIFECYCLE_STOP, FLEET_STARTING, false);
    life.is_stopped = true;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_STARTING, false);
    lifecycle_see(&life, LIFECYCLE_OVER, false, T0);
    assert_step(&life, T0, LIFECYCLE_RENEW, FLEET_STARTING, false);
    life.wish = FLEET_GONE;
    assert_step(&life, T0, LIFECYCLE_WAIT, FLEET_ENDED, false);
    life = one_shot();
    lifecycle_see(&life, LIFECYCLE_RUNS, true, T0);
    life.is_astray = true;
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
