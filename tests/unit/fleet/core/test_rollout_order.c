/* Tests `rollout.order`, and the placement of services that share volumes. */
#include "rollout_rig.h"

#define STOP_FIRST  "rollout.order=stop-first;rollout.watch=0;"
#define START_FIRST "rollout.order=start-first;rollout.watch=0;rollout.steps=100%;"

/* Keeps the stopped instances running for a while, and checks that only `others` run meanwhile. */
static void assert_successor_waits(uint32_t others)
{
    s.awaits_callers = true;
    advance_time(30000);
    assert_int_equal(summarize_service(0, FLEET_SERVING).on[0], others);
    assert_int_equal(summarize_service(0, FLEET_HIDDEN).on[0], 0);
    assert_non_null(strstr(text_of(read_deployment().waiting), "stop-first: waiting for shop-"));
    s.awaits_callers = false;
    advance_time(MINUTES);
    assert_int_equal(summarize_service(0, FLEET_SERVING).up, read_deployment().count);
}

static void a_successor_waits_in_a_release_a_restart_a_rollback_and_a_drain(void **state)
{
    (void)state;
    deploy(STOP_FIRST, 1000);
    submit(STOP_FIRST);
    assert_successor_waits(0);
    assert_int_equal(phase_of(2), FLEET_STABLE);
    apply_operation(FLEET_RESTART, 0);
    assert_successor_waits(0);
    apply_operation(FLEET_ROLLBACK, 0);
    assert_successor_waits(0);
    assert_int_equal(phase_of(3), FLEET_STABLE);
    OK(fleet_drain_encode(read_row(SHOP, FLEET_INSTANCE, 4).instance.node, true, &s.w->body));
    run_now(FLEET_CMD_DRAIN);
    assert_successor_waits(0);
    assert_int_equal(read_deployment().last_instance, 5);
}

static void the_old_or_the_new_release_can_require_stopping_first(void **state)
{
    (void)state;
    deploy("", 1000);
    submit(STOP_FIRST);
    assert_successor_waits(0);
    submit(START_FIRST);
    assert_successor_waits(0);
}

static void several_instances_stop_first_one_batch_at_a_time(void **state)
{
    (void)state;
    deploy(STOP_FIRST "scale.min=4", 1000);
    submit(STOP_FIRST "scale.min=4");
    assert_successor_waits(3);
    assert_int_equal(s.fewest * 10 + s.most, 34);
    deploy(STOP_FIRST "scale.min=4;run=crash", MINUTES);
    assert_int_equal(phase_of(3), FLEET_FAILED);
    assert_int_equal(s.fewest * 10 + s.most, 34);
    apply_operation(FLEET_ROLLBACK, 1);
    advance_time(MINUTES);
    assert_int_equal(s.fewest * 10 + s.most, 34);
    submit(STOP_FIRST "scale.min=4;rollout.batch=100%");
    assert_successor_waits(0);
}

static void rebalancing_stops_first(void **state)
{
    (void)state;
    s.member_count = 1;
    deploy(STOP_FIRST "scale.min=3", MINUTES);
    s.member_count = NODES;
    offer_node(2, 1024, "");
    offer_node(3, 1024, "");
    s.rebalances = true;
    assert_successor_waits(2);
    assert_serving(1, 1, 1, 1);
    assert_int_equal(read_deployment().last_instance, 5);
}

static void an_instance_on_a_lost_node_is_not_awaited(void **state)
{
    (void)state;
    deploy(STOP_FIRST, 1000);
    s.cut_ms[0] = s.w->time_ms;
    advance_time(LOST_MS + 1000);
    assert_serving(1, 0, 1, 0);
}

static void instances_that_start_first_share_the_node_of_their_volume(void **state)
{
    (void)state;
    s.rebalances = true;
    deploy(START_FIRST "volumes=data", 1000);
    deploy(START_FIRST "volumes=data", MINUTES);
    assert_int_equal(phase_of(2), FLEET_STABLE);
    assert_int_equal(s.fewest * 10 + s.most, 12);
    apply_operation(FLEET_PIN, 3);
    advance_time(MINUTES);
    assert_serving(2, 3, 0, 0);
}

static void a_database_is_not_scaled_unless_its_file_allows_that(void **state)
{
    (void)state;
    deploy(STOP_FIRST "volumes=data", 1000);
    OK(fleet_operation_encode(FLEET_PIN, SHOP, 2, &s.w->body));
    assert_int_equal(world_run(s.w, FLEET_CMD_ORDER), ERR_CONFLICT);
    deploy(STOP_FIRST "volumes=data;scale.min=2", MINUTES);
    assert_serving(2, 2, 0, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        STORY(a_successor_waits_in_a_release_a_restart_a_rollback_and_a_drain),
        STORY(the_old_or_the_new_release_can_require_stopping_first),
        STORY(several_instances_stop_first_one_batch_at_a_time),
        STORY(rebalancing_stops_first),
        STORY(an_instance_on_a_lost_node_is_not_awaited),
        STORY(instances_that_start_first_share_the_node_of_their_volume),
        STORY(a_database_is_not_scaled_unless_its_file_allows_that),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
