/* Tests of core/rollout, core/place and core/cron: stories on three nodes that answer at once. What
 * must hold whatever happens is in tests/sim/fleet. */
#include "cron/cron.h"
#include "rollout_rig.h"

/* ---- releases -------------------------------------------------------------------------------- */

static void a_first_release_starts_all_at_once(void **state)
{
    (void)state;
    submit("scale.min=10");
    assert_true(apply_one_plan());
    assert_serving(1, 4, 3, 3);
    advance_time(1000);
    assert_ended(1, FLEET_STABLE, "10 of 10 instances became ready");
    assert_int_equal(s.due_ms, UINT64_MAX);
}

static void a_first_release_that_cannot_run_fails_quickly_and_says_why(void **state)
{
    (void)state;
    deploy("run=crash", 0);
    assert_ended(1, FLEET_FAILED, "shop-1 on n1 exited with code 3: oh no");
    deploy("test.gate=fail", 0);
    assert_ended(2, FLEET_FAILED, "test.gate failed: shop-2 on n1 exited with code 3: oh no");
    deploy("test.smoke=fail", 0);
    assert_ended(3, FLEET_FAILED, "test.smoke failed: shop-4 on n1 exited with code 3: oh no");
    assert_int_equal(s.most, 0);
    deploy("run=deny", 3000);
    assert_ended(4, FLEET_FAILED, "shop-7 on n3 could not start: no user");
    deploy("run=hang;rollout.deadline=1m", 70000);
    assert_ended(5, FLEET_FAILED,
                 "no progress for 1m0s (rollout.deadline): shop-8 on n1 is starting");
    assert_int_equal(summarize_service(0, FLEET_GONE).rows, 5);
}

static void a_wait_for_direct_callers_does_not_use_up_the_deadline(void **state)
{
    (void)state;
    deploy("scale.min=3;limit.memory=1000MiB", 1000);
    s.awaits_callers = true;
    deploy("scale.min=3;limit.memory=1000MiB;rollout.deadline=30s", 70000);
    assert_int_equal(phase_of(2), FLEET_PLACING);
    s.awaits_callers = false;
    advance_time(11000);
    assert_int_equal(phase_of(2), FLEET_CANARY);
}

static void instances_with_own_znodes_show_their_share_and_are_no_standbys(void **state)
{
    (void)state;
    s.ready_text = FLEET_HAS_OWN_ZNODE;
    deploy("scale.min=2", 1000);
    deploy("scale.min=2", 11000);
    assert_ended(2, FLEET_CANARY,
                 "5% for 1m0s; the new release is ready for traffic; direct callers that use "
                 "ZooKeeper send the canary about 33% of their calls (1 of 3 instances), because "
                 "it registers its own "
                 "znode");
    advance_time(5 * MINUTES);
    assert_int_equal(phase_of(2), FLEET_WATCHING);
    assert_int_equal(summarize_service(1, FLEET_HIDDEN).on[0], 0);
}

static void a_step_that_no_caller_can_reach_is_not_extended(void **state)
{
    (void)state;
    s.ready_text = ROLLOUT_WITHHELD;
    deploy("scale.min=2", 1000);
    s.advice.verdict = ROLLOUT_TOO_FEW;
    deploy("scale.min=2", 5 * MINUTES);
    assert_ended(2, FLEET_CANARY,
                 "5% for 1m0s; the new release is ready for traffic; direct callers do not reach "
                 "the canary; a step of at least 34% would include them");
    s.advice.is_gateway_idle = true;
    deploy("scale.min=2", 5 * MINUTES);
    assert_int_equal(phase_of(3), FLEET_WATCHING);
}

static void a_rollout_takes_its_waits_and_no_more(void **state)
{
    (void)state;
    deploy("scale.min=8", 1000);
    deploy("scale.min=8;test.gate=pass;test.smoke=pass", 9999);
    assert_int_equal(summarize_service(2, FLEET_SERVING).on[0], 0);
    assert_int_equal(read_deployment().weighted, 2);
    advance_time(1);
    assert_int_equal(read_deployment().share, 50);
    advance_time(MINUTES + 10000);
    assert_int_equal(read_deployment().share, 250);
    assert_int_equal(summarize_service(2, FLEET_SERVING).up, 2);
    advance_time(2 * MINUTES + 30000 - 1);
    assert_int_equal(phase_of(2), FLEET_PROMOTING);
    advance_time(1);
    assert_int_equal(phase_of(2), FLEET_WATCHING);
    assert_int_equal(read_deployment().weighted, 0);
    assert_int_equal(summarize_service(1, FLEET_HIDDEN).on[0], 8);
    advance_time(10 * MINUTES);
    assert_ended(2, FLEET_STABLE, "no failures during the monitoring period");
    assert_ended(1, FLEET_RETIRED, "replaced by release 2");
    assert_serving(2, 3, 2, 3);
    assert_int_equal(summarize_service(0, FLEET_GONE).rows, 8);
    assert_int_equal(s.fewest, 8);
    assert_int_equal(s.most, 10);
}

static void a_rollback_to_warm_standbys_takes_one_plan(void **state)
{
    (void)state;
    deploy("scale.min=3", 1000);
    for (uint32_t release = 2; release <= 3; release++) {
        deploy("scale.min=3;rollout.steps=100%", MINUTES);
        assert_int_equal(phase_of(release), FLEET_WATCHING);
        if (release == 2) {
            s.advice = (struct rollout_analysis_result){.verdict = ROLLOUT_FAIL,
                                                        .verdict_reason = BYTES_LITERAL("errors")};
        } else {
            apply_operation(FLEET_ROLLBACK, 0);
        }
        assert_true(apply_one_plan());
        assert_int_equal(phase_of(release), FLEET_ROLLED_BACK);
        assert_int_equal(read_deployment().weighted, release);
        assert_int_equal(read_deployment().share, 0);
        assert_serving(release == 2 ? 1 : 4, 1, 1, 1);
        s.advice.verdict = ROLLOUT_PASS;
        advance_time(0);
        assert_int_equal(summarize_service(0, FLEET_GONE).rows, 3);
        assert_int_equal(s.fewest, 3);
    }
    assert_int_equal(phase_of(4), FLEET_STABLE);
    assert_int_equal(read_row(SHOP, FLEET_INSTANCE, 1).instance.release, 4);
    deploy("scale.min=3;rollout.steps=100%", MINUTES);
    apply_operation(FLEET_ROLLBACK, 0);
    advance_time(0);
    assert_string_equal(s.alike, "6|4|1");
}

static void a_manual_rollback_marks_the_stable_release(void **state)
{
    (void)state;
    deploy("scale.min=3", 1000);
    deploy("scale.min=3", 1000);
    apply_operation(FLEET_PROMOTE, 0);
    advance_time(MINUTES);
    assert_int_equal(phase_of(2), FLEET_STABLE);
    apply_operation(FLEET_ROLLBACK, 0);
    advance_time(0);
    assert_int_equal(phase_of(3), FLEET_STABLE);
    assert_ended(2, FLEET_ROLLED_BACK, "test rolled back to release 1");
    assert_int_equal(s.fewest, 3);
}

static void a_step_with_too_few_requests_ends_as_the_file_says(void **state)
{
    (void)state;
    deploy("", 1000);
    s.advice.verdict = ROLLOUT_TOO_FEW;
    deploy("rollout.hold_max=5m;rollout.low_traffic=rollback", 5 * MINUTES + 10000);
    assert_int_equal(phase_of(2), FLEET_ROLLED_BACK);
    deploy("rollout.hold_max=5m;rollout.low_traffic=wait", 12 * MINUTES);
    assert_ended(
        3, FLEET_ROLLED_BACK,
        "no progress for 10m0s (rollout.deadline): too few requests to evaluate the canary");
    deploy("rollout.hold_max=20m", 40 * MINUTES);
    assert_int_equal(phase_of(4), FLEET_CANARY);
    deploy("rollout.hold_max=20m", 41 * MINUTES);
    assert_ended(4, FLEET_SUPERSEDED, "release 5 was deployed before this rollout finished");
    assert_int_equal(phase_of(5), FLEET_WATCHING);
}

static void a_release_that_cannot_be_measured_says_why_and_is_rolled_back(void **state)
{
    (void)state;
    const struct rollout_analysis_result unmeasured = {
        .verdict = ROLLOUT_NO_DATA, .verdict_reason = BYTES_LITERAL("requests: n3 is away")};
    const char *failure =
        "no progress for 10m0s (rollout.deadline): cannot measure requests: n3 is away";
    deploy("", 1000);
    deploy("", 5 * MINUTES);
    s.advice = unmeasured;
    advance_time(12 * MINUTES);
    assert_ended(
        2, FLEET_WATCHING,
        "receiving all traffic; monitoring for 10m0s; cannot measure requests: n3 is away");
    advance_time(10 * MINUTES);
    assert_ended(2, FLEET_ROLLED_BACK, failure);
    deploy("", 12 * MINUTES);
    assert_ended(3, FLEET_ROLLED_BACK, failure);
}

static void a_monitoring_period_that_ends_early_names_the_missing_data(void **state)
{
    (void)state;
    const struct rollout_analysis_result measured = s.advice;
    const struct rollout_analysis_result unmeasured = {
        .verdict = ROLLOUT_NO_DATA, .verdict_reason = BYTES_LITERAL("requests: n3 is away")};
    deploy("", 1000);
    deploy("", 5 * MINUTES);
    s.advice = unmeasured;
    advance_time(12 * MINUTES);
    s.advice = measured;
    deploy("", 0);
    assert_ended(2, FLEET_STABLE,
                 "release 3 was deployed before the monitoring period ended; cannot measure "
                 "requests: n3 is away");
    advance_time(5 * MINUTES);
    s.advice = unmeasured;
    advance_time(12 * MINUTES);
    apply_operation(FLEET_STOP, 0);
    advance_time(0);
    assert_ended(3, FLEET_STABLE,
                 "the service was stopped before the rollout finished; cannot measure requests: n3 "
                 "is away");
}

static void a_new_leader_does_not_take_its_own_few_requests_for_low_traffic(void **state)
{
    (void)state;
    deploy("", 1000);
    s.advice.verdict = ROLLOUT_TOO_FEW;
    deploy("rollout.hold_max=5m;rollout.low_traffic=rollback", 5 * MINUTES);
    s.led_ms = s.w->time_ms;
    advance_time(MINUTES);
    assert_int_equal(phase_of(2), FLEET_CANARY);
    advance_time(4 * MINUTES);
    assert_int_equal(phase_of(2), FLEET_ROLLED_BACK);
}

static void the_count_is_kept_and_does_not_fall_under_analysis(void **state)
{
    (void)state;
    deploy("scale.min=0;scale.max=9", 1000);
    assert_int_equal(read_deployment().held, 1000);
    s.advice =
        (struct rollout_analysis_result){true, 0, BYTES_LITERAL("idle"), .verdict = ROLLOUT_PASS};
    advance_time(0);
    assert_serving(0, 0, 0, 0);
    deploy("scale.min=0;scale.max=9;rollout.watch=0", 1000);
    assert_ended(2, FLEET_STABLE, "1 of 1 instances became ready");
    assert_serving(0, 0, 0, 0);
    s.advice.count = 6;
    advance_time(0);
    deploy("scale.max=5", MINUTES);
    s.advice.count = 2;
    advance_time(MINUTES);
    assert_int_equal(read_deployment().count, 6);
    s.advice.has_count = false;
    advance_time(5 * MINUTES);
    assert_string_equal(text_of(read_deployment().count_reason),
                        "scaled down 6 -> 5 (limited by scale.min and scale.max)");
    apply_operation(FLEET_PIN, 3);
    advance_time(0);
    assert_serving(3, 1, 1, 1);
}

static void stop_start_restart_and_remove(void **state)
{
    (void)state;
    deploy("scale.min=4", 1000);
    apply_operation(FLEET_RESTART, 0);
    advance_time(40000);
    assert_int_equal(s.fewest, 4);
    assert_int_equal(s.most, 5);
    assert_int_equal(read_row(SHOP, FLEET_INSTANCE, 4).number, 0);
    apply_operation(FLEET_STOP, 0);
    advance_time(0);
    assert_int_equal(summarize_service(0, FLEET_GONE).rows + read_deployment().held, 0);
    apply_operation(FLEET_START, 0);
    advance_time(0);
    assert_serving(1, 2, 1, 1);
    apply_operation(FLEET_REMOVE, 0);
    advance_time(0);
    assert_int_equal(read_row(SHOP, FLEET_SERVICE, 0).service.last_release, 0);
}

static void old_releases_are_deleted_except_the_rollback_target(void **state)
{
    (void)state;
    deploy("", 1000);
    deploy("", 20 * MINUTES);
    for (int i = 0; i < 30; i++) {
        deploy("test.gate=fail", 0);
    }
    assert_int_equal(phase_of(1), FLEET_RETIRED);
    assert_int_equal(phase_of(2), FLEET_STABLE);
    assert_int_equal(read_row(SHOP, FLEET_RELEASE, 12).number, 0);
    assert_int_equal(phase_of(13), FLEET_FAILED);
}

static void what_does_not_fit_into_a_plan_is_due_at_once(void **state)
{
    (void)state;
    submit("name=a;scale.min=20");
    submit("scale.min=20");
    buf_done(&s.w->body);
    buf_init(&s.w->body, 800);
    assert_true(apply_one_plan());
    assert_int_equal(s.due_ms, s.w->time_ms);
    assert_serving(0, 0, 0, 0);
    assert_true(apply_one_plan());
    assert_int_equal(summarize_service(1, FLEET_SERVING).on[0], 20);
}

/* ---- nodes ----------------------------------------------------------------------------------- */

static void zones_come_before_nodes_and_rejections_have_reasons(void **state)
{
    (void)state;
    deploy("scale.min=4;place.spread=zone", 1000);
    assert_serving(1, 2, 1, 1);
    apply_operation(FLEET_REMOVE, 0);
    advance_time(0);
    OK(fleet_drain_encode(3, true, &s.w->body));
    run_now(FLEET_CMD_DRAIN);
    deploy("scale.min=3;limit.memory=400M;place.require=disk=ssd", 1000);
    assert_ended(1, FLEET_STABLE, "2 of 3 instances became ready");
    assert_string_equal(text_of(read_deployment().waiting),
                        "n1: not enough memory (needs 400MiB, has 224MiB)\nn2: missing label "
                        "disk=ssd\nn3: draining");
}

static void a_container_waits_for_a_node_that_can_run_it(void **state)
{
    (void)state;
    offer_node(1, 1024, "flotilla.containers=no-root");
    offer_node(2, 1024, "flotilla.containers=no-bsdtar");
    deploy("image=app", 1000);
    assert_string_equal(text_of(read_deployment().waiting),
                        "n1: containers need root: start the server as root\n"
                        "n2: bsdtar is missing: install libarchive-tools\n"
                        "n3: missing label flotilla.containers=ready");
    offer_node(2, 1024, "flotilla.containers=ready");
    advance_time(1000);
    assert_serving(1, 0, 1, 0);
}

static void nodes_that_are_about_to_offer_are_waited_for(void **state)
{
    (void)state;
    s.member_count = 1;
    advance_time(0);
    s.member_count = NODES;
    deploy("scale.min=4", 999);
    assert_serving(1, 0, 0, 0);
    offer_node(2, 1024, "");
    advance_time(1);
    assert_serving(1, 2, 2, 0);
}

static void a_lost_node_is_replaced_and_a_drained_one_emptied(void **state)
{
    (void)state;
    deploy("scale.min=6", 1000);
    s.cut_ms[2] = s.w->time_ms;
    advance_time(LOST_MS - 1);
    assert_serving(1, 2, 2, 2);
    advance_time(1);
    assert_serving(1, 3, 3, 0);
    s.cut_ms[2] = 0;
    OK(fleet_drain_encode(1, true, &s.w->body));
    run_now(FLEET_CMD_DRAIN);
    advance_time(30000);
    assert_serving(1, 0, 3, 3);
    assert_int_equal(summarize_service(0, FLEET_GONE).rows, 6);
    assert_int_equal(s.fewest, 6);
    assert_int_equal(s.most, 7);
}

static void without_spare_capacity_only_a_removed_node_loses_its_instance(void **state)
{
    (void)state;
    deploy("scale.min=3;place.per_node=1", 1000);
    s.cut_ms[2] = s.w->time_ms;
    advance_time(MINUTES);
    assert_serving(1, 1, 1, 1);
    s.member_count = 2;
    advance_time(0);
    assert_int_equal(summarize_service(0, FLEET_GONE).rows, 2);
}

static void an_exclusive_successor_starts_after_the_lease_expires(void **state)
{
    (void)state;
    deploy("exclusive=true", 1000);
    deploy("rollout.watch=0", 1000);
    assert_int_equal(phase_of(2), FLEET_STABLE);
    deploy("exclusive=true;rollout.watch=0;lease=20s", 1000);
    assert_int_equal(s.most, 1);
    s.cut_ms[0] = s.w->time_ms;
    advance_time(LOST_MS);
    advance_time(10000);
    s.led_ms = s.w->time_ms;
    advance_time(21999);
    assert_serving(0, 0, 0, 0);
    assert_string_equal(text_of(read_deployment().waiting),
                        "exclusive: waiting for shop-3 on n1 to exit, or for its lease to expire");
    advance_time(1);
    assert_serving(3, 0, 1, 0);
}

static void a_service_with_a_volume_waits_for_its_node(void **state)
{
    (void)state;
    deploy("volumes=data", 1000);
    deploy("volumes=data;rollout.watch=0", 1000);
    assert_int_equal(phase_of(2), FLEET_STABLE);
    assert_int_equal(s.most, 1);
    OK(fleet_drain_encode(1, true, &s.w->body));
    run_now(FLEET_CMD_DRAIN);
    deploy("volumes=data;run=crash", 1000);
    assert_int_equal(phase_of(3), FLEET_FAILED);
    assert_serving(2, 1, 0, 0);
    s.cut_ms[0] = s.w->time_ms;
    advance_time(120 * MINUTES);
    assert_serving(0, 1, 0, 0);
    assert_string_equal(
        text_of(read_deployment().waiting),
        "volume data is on n1, which is unreachable: waiting for that node to return");
    s.cut_ms[0] = 0;
    advance_time(1000);
    assert_int_equal(read_deployment().last_instance, 4);
    assert_int_equal(read_deployment().waiting.len, 0);
}

static uint32_t node_of_volume(const char *name)
{
    return read_row(bytes_of_str(name), FLEET_VOLUME, 0).volume.home.node;
}

static void services_and_jobs_that_share_a_volume_share_its_node(void **state)
{
    (void)state;
    submit("name=first;volumes=data");
    submit("name=other;volumes=elsewhere");
    deploy("volumes=own,data", 1000);
    assert_serving(1, 1, 0, 0);
    assert_int_equal(node_of_volume("own") * 10 + node_of_volume("elsewhere"), 12);
    deploy("name=tool;volumes=scratch;job.count=3", 1000);
    OK(fleet_operation_encode(FLEET_RUN_JOB, BYTES_LITERAL("tool"), 0, &s.w->body));
    run_now(FLEET_CMD_ORDER);
    advance_time(1000);
    for (uint32_t number = 1; number <= 3; number++) {
        assert_int_equal(read_row(BYTES_LITERAL("tool"), FLEET_INSTANCE, number).instance.node, 3);
    }
    deploy("volumes=data,elsewhere", 1000);
    assert_serving(1, 1, 0, 0);
    assert_non_null(strstr(text_of(read_deployment().waiting), "are on different nodes"));
}

static enum err apply_volume_command(enum fleet_volume_operation verb, uint32_t node, uint64_t id)
{
    OK(fleet_volume_encode(verb, BYTES_LITERAL("data"), (struct fleet_volume_directory){node, id},
                           &s.w->body));
    return world_run(s.w, FLEET_CMD_VOLUME);
}

static bool is_discarded(uint32_t id)
{
    return read_row(BYTES_LITERAL("data"), FLEET_DISCARD, id).discard.id == id;
}

static void a_volume_moves_only_if_nothing_has_used_it_during_the_copy(void **state)
{
    (void)state;
    deploy("volumes=data", 1000);
    OK(apply_volume_command(FLEET_VOLUME_CREATED, 1, 11));
    assert_int_equal(apply_volume_command(FLEET_VOLUME_BEGIN, 2, 21), ERR_IN_USE);
    apply_operation(FLEET_STOP, 0);
    assert_int_equal(apply_volume_command(FLEET_VOLUME_REMOVE, 0, 0), ERR_IN_USE);
    advance_time(1000);
    OK(apply_volume_command(FLEET_VOLUME_BEGIN, 2, 21));
    apply_operation(FLEET_START, 0);
    advance_time(1000);
    apply_operation(FLEET_STOP, 0);
    advance_time(1000);
    assert_int_equal(apply_volume_command(FLEET_VOLUME_COMMIT, 2, 21), ERR_CONFLICT);
    assert_true(is_discarded(21) && !is_discarded(11));
    /* The node may sweep before the canceled copy has created its directory. */
    OK(apply_volume_command(FLEET_VOLUME_DELETED, 2, 21));
    OK(apply_volume_command(FLEET_VOLUME_ABORT, 2, 21));
    OK(apply_volume_command(FLEET_VOLUME_ABORT, 2, 11));
    assert_true(is_discarded(21) && !is_discarded(11));
    OK(apply_volume_command(FLEET_VOLUME_BEGIN, 3, 31));
    OK(apply_volume_command(FLEET_VOLUME_COMMIT, 3, 31));
    OK(apply_volume_command(FLEET_VOLUME_ABORT, 3, 31));
    assert_true(is_discarded(11) && !is_discarded(31));
    apply_operation(FLEET_START, 0);
    advance_time(1000);
    assert_serving(1, 0, 0, 1);
    apply_operation(FLEET_REMOVE, 0);
    advance_time(1000);
    assert_int_equal(node_of_volume("data"), 3);
    OK(apply_volume_command(FLEET_VOLUME_REMOVE, 0, 0));
    assert_true(is_discarded(31) && node_of_volume("data") == 0);
}

/* Applies a VOLUMES command to directories on node 1. An ID of 0 leaves "logs" out. */
static enum err apply_volumes_command(enum fleet_volumes_operation verb, uint64_t data,
                                      uint64_t logs)
{
    OK(fleet_volumes_encode(verb, BYTES_LITERAL("data"), (struct fleet_volume_directory){1, data},
                            &s.w->body));
    if (logs != 0) {
        OK(fleet_volumes_encode(verb, BYTES_LITERAL("logs"),
                                (struct fleet_volume_directory){1, logs}, &s.w->body));
    }
    return world_run(s.w, FLEET_CMD_VOLUMES);
}

static void begin_copies(uint64_t data, uint64_t logs)
{
    OK(apply_volume_command(FLEET_VOLUME_BEGIN, 1, data));
    OK(fleet_volume_encode(FLEET_VOLUME_BEGIN, BYTES_LITERAL("logs"),
                           (struct fleet_volume_directory){1, logs}, &s.w->body));
    OK(world_run(s.w, FLEET_CMD_VOLUME));
}

static uint64_t directory_of(const char *volume)
{
    return read_row(bytes_of_str(volume), FLEET_VOLUME, 0).volume.home.id;
}

static bool is_kept(const char *volume, uint32_t id)
{
    return read_row(bytes_of_str(volume), FLEET_KEPT, id).kept.directory.id == id;
}

static void a_switch_changes_all_volumes_or_none_and_can_be_undone(void **state)
{
    (void)state;
    begin_copies(11, 13);
    OK(apply_volumes_command(FLEET_VOLUMES_SWITCH, 11, 13));
    begin_copies(21, 23);
    assert_int_equal(apply_volumes_command(FLEET_VOLUMES_SWITCH, 21, 99), ERR_CONFLICT);
    assert_int_equal(directory_of("data"), 11);
    OK(apply_volumes_command(FLEET_VOLUMES_SWITCH, 21, 23));
    OK(apply_volumes_command(FLEET_VOLUMES_SWITCH, 21, 23));
    OK(apply_volume_command(FLEET_VOLUME_ABORT, 1, 11));
    assert_true(is_kept("data", 11) && is_kept("logs", 13) && !is_discarded(11));
    deploy("volumes=data", 1000);
    assert_int_equal(apply_volumes_command(FLEET_VOLUMES_SWITCH, 11, 13), ERR_IN_USE);
    apply_operation(FLEET_STOP, 0);
    advance_time(1000);
    OK(apply_volumes_command(FLEET_VOLUMES_SWITCH, 11, 13));
    assert_true(directory_of("data") == 11 && directory_of("logs") == 13);
    assert_true(is_kept("data", 21) && !is_kept("data", 11));
    OK(apply_volumes_command(FLEET_VOLUMES_EXPIRE, 11, 0));
    assert_true(is_kept("data", 21) && !is_discarded(11));
    OK(apply_volumes_command(FLEET_VOLUMES_EXPIRE, 21, 0));
    assert_true(is_discarded(21) && !is_kept("logs", 23));
    assert_int_equal(apply_volumes_command(FLEET_VOLUMES_SWITCH, 21, 0), ERR_CONFLICT);
}

/* Tests the limit FLEET_SWITCHED_VOLUMES_MAX. */
static void a_switch_has_a_limited_number_of_volumes(void **state)
{
    (void)state;
    begin_copies(11, 13);
    for (size_t extra = 0; extra < 2; extra++) {
        for (size_t i = 1; i < FLEET_SWITCHED_VOLUMES_MAX + extra; i++) {
            OK(fleet_volumes_encode(FLEET_VOLUMES_SWITCH, BYTES_LITERAL("logs"),
                                    (struct fleet_volume_directory){1, 13}, &s.w->body));
        }
        assert_int_equal(apply_volumes_command(FLEET_VOLUMES_SWITCH, 11, 0),
                         extra == 0 ? ERR_OK : ERR_BAD_INPUT);
    }
}

static void begin_copy_for_project(const char *project, uint64_t id)
{
    OK(fleet_volume_encode(FLEET_VOLUME_BEGIN, BYTES_LITERAL("data"),
                           (struct fleet_volume_directory){1, id}, &s.w->body));
    struct writer w = writer_of(&s.w->body);
    write_blob(&w, bytes_of_str(project));
    OK(world_run(s.w, FLEET_CMD_VOLUME_OF_PROJECT));
}

static void a_removed_volume_keeps_its_owner_until_its_data_is_purged(void **state)
{
    (void)state;
    begin_copy_for_project("shop", 11);
    OK(apply_volumes_command(FLEET_VOLUMES_SWITCH, 11, 0));
    OK(apply_volumes_command(FLEET_VOLUMES_RETIRE, 0, 0));
    assert_true(directory_of("data") == 0 && is_kept("data", 11) && !is_discarded(11));
    begin_copy_for_project("blog", 21);
    OK(apply_volume_command(FLEET_VOLUME_ABORT, 1, 21));
    assert_true(bytes_eq_str(read_row(BYTES_LITERAL("data"), FLEET_OWNER, 0).owner, "shop"));
    OK(apply_volumes_command(FLEET_VOLUMES_PURGE, 0, 0));
    assert_true(is_discarded(11) && !is_kept("data", 11));
    assert_int_equal(read_row(BYTES_LITERAL("data"), FLEET_OWNER, 0).owner.len, 0);
    assert_int_equal(apply_volumes_command(FLEET_VOLUMES_PURGE, 0, 0), ERR_NOT_FOUND);
}

static void a_task_on_a_removed_node_does_not_block_a_restore(void **state)
{
    (void)state;
    offer_node(3, 1024, "disk=big");
    deploy("volumes=data;run=hang;job.count=1;place.require=disk=big", 1000);
    apply_operation(FLEET_RUN_JOB, 0);
    advance_time(1000);
    OK(apply_volume_command(FLEET_VOLUME_CREATED, 3, 31));
    s.cut_ms[2] = s.w->time_ms;
    apply_operation(FLEET_STOP, 0);
    advance_time(MINUTES);
    assert_int_equal(apply_volume_command(FLEET_VOLUME_BEGIN, 1, 11), ERR_IN_USE);
    s.member_count = 2;
    advance_time(MINUTES);
    OK(apply_volume_command(FLEET_VOLUME_BEGIN, 1, 11));
}

static void a_volume_is_not_switched_to_a_removed_node(void **state)
{
    (void)state;
    deploy("volumes=data", 1000);
    OK(apply_volume_command(FLEET_VOLUME_CREATED, 1, 11));
    apply_operation(FLEET_STOP, 0);
    advance_time(1000);
    OK(apply_volume_command(FLEET_VOLUME_BEGIN, 3, 31));
    s.member_count = 2;
    advance_time(1000);
    assert_int_equal(apply_volume_command(FLEET_VOLUME_COMMIT, 3, 31), ERR_CONFLICT);
    assert_false(is_discarded(11));
}

static void instances_on_full_nodes_are_replaced_one_by_one(void **state)
{
    (void)state;
    deploy("scale.min=3;limit.memory=1G", 1000);
    deploy("scale.min=3;limit.memory=1G;test.smoke=pass", 15 * MINUTES);
    assert_int_equal(phase_of(2), FLEET_STABLE);
    assert_serving(2, 1, 1, 1);
    assert_int_equal(s.fewest, 2);
    deploy("scale.min=3;limit.memory=1M;place.per_node=1", 15 * MINUTES);
    apply_operation(FLEET_RESTART, 0);
    advance_time(MINUTES);
    assert_int_equal(read_deployment().last_instance, 13);
    assert_int_equal(s.fewest, 2);
}

static void warm_standbys_are_evicted_for_another_service(void **state)
{
    (void)state;
    deploy("scale.min=3;limit.memory=512M", 1000);
    deploy("scale.min=3;limit.memory=512M", 5 * MINUTES);
    assert_int_equal(summarize_service(1, FLEET_HIDDEN).on[0], 3);
    deploy("name=till;limit.memory=512M", 2000);
    assert_int_equal(summarize_service(1, FLEET_HIDDEN).on[0], 2);
    assert_int_equal(read_row(BYTES_LITERAL("till"), FLEET_RELEASE, 1).release.phase, FLEET_STABLE);
}

static void a_failed_instance_is_rescheduled_with_backoff(void **state)
{
    (void)state;
    deploy("", 1000);
    for (uint32_t i = 1; i <= 3; i++) {
        report_given_up(i);
        advance_time((UINT64_C(15000) << i) - 1);
        assert_int_equal(read_deployment().last_instance, i);
        advance_time(1);
        assert_int_equal(read_row(SHOP, FLEET_INSTANCE, i + 1).instance.node, i % NODES + 1);
    }
}

static void after_a_mass_failure_one_instance_is_retried_first(void **state)
{
    (void)state;
    deploy("scale.min=5", 1000);
    for (uint32_t i = 1; i <= 5; i++) {
        report_given_up(i);
    }
    advance_time(30000);
    assert_int_equal(read_deployment().last_instance, 6);
    advance_time(10000);
    assert_int_equal(summarize_service(1, FLEET_SERVING).up, 5);
}

/* ---- rebalancing ----------------------------------------------------------------------------- */

static void deploy_on_one_node(const char *fields)
{
    s.rebalances = true;
    s.member_count = 1;
    deploy(fields, MINUTES);
    s.fewest = UINT32_MAX;
}

static void add_two_nodes(void)
{
    s.member_count = NODES;
    offer_node(2, 1024, "zone=b");
    offer_node(3, 1024, "zone=b");
}

static void instances_move_to_new_nodes_one_at_a_time(void **state)
{
    (void)state;
    deploy_on_one_node("scale.min=3");
    add_two_nodes();
    s.rebalances = false;
    advance_time(MINUTES);
    assert_serving(1, 3, 0, 0);
    s.rebalances = true;
    advance_time(9000);
    assert_serving(1, 3, 1, 0);
    advance_time(12000);
    assert_serving(1, 1, 1, 1);
    advance_time(600 * MINUTES);
    assert_int_equal(read_deployment().last_instance, 5);
    assert_int_equal(s.fewest, 3);
    assert_int_equal(s.most, 4);
}

static void report_stray_data(uint32_t number, const char *databases, const char *files)
{
    struct fleet_row row = read_row(SHOP, FLEET_REPORT, number);
    row.name = SHOP;
    row.report.stray_databases = bytes_of_str(databases);
    row.report.stray_files = bytes_of_str(files);
    OK(fleet_report_encode_begin(&s.w->body));
    OK(fleet_append_report_with_stray(&row, &s.w->body));
    run_now(FLEET_CMD_REPORT_STRAY);
}

static void autoscale(uint32_t count)
{
    s.advice.has_count = true;
    s.advice.count = count;
    advance_time(MINUTES);
}

static void autoscaling_and_rebalancing_keep_databases_and_uploads(void **state)
{
    (void)state;
    deploy_on_one_node("edition=2;project=shop;scale.min=0;scale.max=4");
    autoscale(4);
    report_stray_data(1, "", "/app/state.json\n/app/media/thumbnails/a.png\n/app/metadata/png\n");
    report_stray_data(3, "/tmp/a.db\n", "");
    report_stray_data(4, "", "/app/state.json\n/app/public/A.JPG\n");
    add_two_nodes();
    advance_time(10 * MINUTES);
    assert_serving(1, 4, 0, 0);
    autoscale(0);
    assert_serving(1, 2, 0, 0);
    assert_int_equal(read_row(SHOP, FLEET_INSTANCE, 3).instance.desired, FLEET_SERVING);
    assert_int_equal(read_row(SHOP, FLEET_INSTANCE, 4).instance.desired, FLEET_SERVING);
    apply_operation(FLEET_PIN, 1);
    advance_time(MINUTES);
    assert_serving(1, 1, 0, 0);
}

static void an_older_file_is_autoscaled_despite_a_stray_database(void **state)
{
    (void)state;
    deploy_on_one_node("scale.min=0;scale.max=4");
    report_stray_data(1, "/tmp/a.db\n", "");
    autoscale(0);
    assert_serving(1, 0, 0, 0);
}

/* A change of the members restarts the leader's term of office, and nothing else may follow it. */
static void a_leader_checks_again_until_new_nodes_are_reachable(void **state)
{
    (void)state;
    deploy_on_one_node("scale.min=3");
    add_two_nodes();
    s.led_ms = s.cut_ms[1] = s.cut_ms[2] = s.w->time_ms - 1;
    assert_false(apply_one_plan());
    assert_in_range(s.due_ms, s.w->time_ms, s.w->time_ms + 5000);
}

static void single_instances_and_releases_in_progress_are_not_moved(void **state)
{
    (void)state;
    deploy_on_one_node("place.spread=zone");
    add_two_nodes();
    advance_time(MINUTES);
    assert_int_equal(read_deployment().last_instance, 1);

    deploy_on_one_node("scale.min=2;rollout.steps=100%;rollout.watch=1h;rollout.warm=0%");
    add_two_nodes();
    advance_time(50 * MINUTES);
    assert_serving(0, 2, 0, 0);
    advance_time(11 * MINUTES);
    assert_serving(2, 1, 1, 0);
}

static void a_move_needs_labels_capacity_and_a_node_that_is_not_drained(void **state)
{
    (void)state;
    deploy_on_one_node("scale.min=3;limit.memory=300M;place.require=disk=ssd");
    add_two_nodes();
    offer_node(3, 200, "disk=ssd");
    advance_time(5 * MINUTES);
    OK(fleet_drain_encode(2, true, &s.w->body));
    run_now(FLEET_CMD_DRAIN);
    offer_node(2, 1024, "disk=ssd");
    advance_time(5 * MINUTES);
    assert_int_equal(read_deployment().last_instance, 3);
    offer_node(3, 400, "disk=ssd");
    advance_time(MINUTES);
    assert_serving(1, 2, 0, 1);
}

static void a_failed_move_is_retried_with_backoff(void **state)
{
    (void)state;
    deploy_on_one_node("scale.min=2;rollout.deadline=1m");
    s.is_broken[1] = s.is_broken[2] = true;
    add_two_nodes();
    advance_time(10 * MINUTES);
    assert_int_equal(read_deployment().last_instance, 4);
    advance_time(20 * MINUTES);
    assert_int_equal(read_deployment().last_instance, 6);
    assert_serving(1, 2, 0, 0);
    s.is_broken[2] = false;
    advance_time(5 * MINUTES);
    assert_serving(1, 1, 0, 1);
    assert_int_equal(s.fewest, 2);
}

static void a_node_waits_longer_for_instances_after_each_outage(void **state)
{
    (void)state;
    s.rebalances = true;
    deploy("scale.min=3", MINUTES);
    for (clk_ms hold_ms = 10000; hold_ms <= 160000; hold_ms *= 4) {
        s.cut_ms[2] = s.w->time_ms;
        advance_time(MINUTES);
        s.cut_ms[2] = 0;
        advance_time(hold_ms - 1);
        assert_int_equal(summarize_service(1, FLEET_SERVING).on[3], 0);
        advance_time(MINUTES);
        assert_serving(1, 1, 1, 1);
    }
}

static enum err count_replacement(void *context, const struct fleet_row *row)
{
    *(uint32_t *)context += rollout_is_rebalance_replacement(&row->instance);
    return ERR_OK;
}

static void a_node_starts_four_replacements_at_a_time(void **state)
{
    (void)state;
    uint32_t count = 0;
    for (int i = 0; i < 10; i++) {
        char fields[64];
        snprintf(fields, sizeof(fields), "name=s%d;scale.min=2", i);
        deploy_on_one_node(fields);
    }
    s.is_broken[1] = s.is_broken[2] = true;
    add_two_nodes();
    advance_time(20000);
    OK(fleet_each_row(&s.w->txn, FLEET_INSTANCE, BYTES_LITERAL(""), count_replacement, &count));
    assert_int_equal(count, 2 * 4);
}

/* ---- the release command --------------------------------------------------------------------- */

static void a_failed_release_command_leaves_the_running_release_alone(void **state)
{
    (void)state;
    deploy("test.gate=pass;release=pass", 1000);
    assert_int_equal(read_row(SHOP, FLEET_INSTANCE, 3).instance.role, FLEET_SERVER);
    deploy("test.gate=fail;release=pass", 0);
    assert_int_equal(read_deployment().last_instance, 4);
    deploy("release=fail", 0);
    assert_ended(3, FLEET_FAILED,
                 "the release command failed: shop-5 on n2 exited with code 3: oh no");
    assert_int_equal(read_deployment().last_instance, 5);
    assert_serving(1, 1, 0, 0);
}

static void a_rollback_or_restart_does_not_run_the_release_command(void **state)
{
    (void)state;
    deploy("release=pass", 1000);
    deploy("release=pass", 60 * MINUTES);
    assert_int_equal(read_deployment().last_instance, 4);
    apply_operation(FLEET_ROLLBACK, 0);
    advance_time(MINUTES);
    apply_operation(FLEET_RESTART, 0);
    advance_time(MINUTES);
    assert_int_equal(read_deployment().stable, 3);
    assert_int_equal(read_deployment().last_instance, 6);
}

static void a_running_release_command_is_awaited_and_a_lost_one_not_repeated(void **state)
{
    (void)state;
    deploy("release=hang", 0);
    deploy("release=hang", MINUTES);
    assert_int_equal(phase_of(1), FLEET_SUPERSEDED);
    assert_int_equal(summarize_service(1, FLEET_HIDDEN).on[0], 1);
    assert_string_equal(text_of(read_deployment().waiting),
                        "waiting for the release command of release 1 to end");
    report_given_up(1);
    advance_time(0);
    s.cut_ms[read_row(SHOP, FLEET_INSTANCE, 2).instance.node - 1] = s.w->time_ms;
    advance_time(MINUTES);
    assert_non_null(strstr(text_of(read_row(SHOP, FLEET_RELEASE, 2).release.reason), "was lost"));
    assert_int_equal(phase_of(2), FLEET_FAILED);
    assert_int_equal(read_deployment().last_instance, 2);
}

/* ---- jobs ------------------------------------------------------------------------------------ */

static void assert_run(uint32_t number, enum fleet_run_state state, const char *reason)
{
    assert_string_equal(text_of(read_row(SHOP, FLEET_RUN, number).run.reason), reason);
    assert_int_equal(read_row(SHOP, FLEET_RUN, number).run.state, state);
}

static void tasks_are_fanned_out_and_tried_again(void **state)
{
    (void)state;
    submit("job.count=5;job.parallel=2;test.gate=pass");
    apply_operation(FLEET_RUN_JOB, 0);
    advance_time(0);
    assert_run(1, FLEET_RUN_DONE, "5 of 5 tasks succeeded");
    deploy("run=fail;job.each_node=true;job.retries=2", 0);
    apply_operation(FLEET_RUN_JOB, 0);
    advance_time(3000);
    assert_run(2, FLEET_RUN_FAILED,
               "3 of 3 tasks failed; task 0, attempt 3: shop-13 on n1 exited with code 3: oh no");
    assert_int_equal(summarize_service(0, FLEET_GONE).rows, 5 + 3);
    deploy("run=hang;job.count=5;job.parallel=2", 0);
    apply_operation(FLEET_RUN_JOB, 0);
    advance_time(0);
    assert_int_equal(summarize_service(3, FLEET_HIDDEN).on[0], 2);
    apply_operation(FLEET_STOP, 0);
    advance_time(0);
    assert_run(3, FLEET_RUN_FAILED, "the job was stopped");
    assert_int_equal(summarize_service(3, FLEET_HIDDEN).on[0], 0);
}

static void tasks_avoid_a_node_that_has_just_fallen_silent(void **state)
{
    (void)state;
    deploy("job.count=3", 1000);
    s.cut_ms[0] = s.w->time_ms;
    advance_time(1000);
    apply_operation(FLEET_RUN_JOB, 0);
    advance_time(MINUTES);
    assert_run(1, FLEET_RUN_DONE, "3 of 3 tasks succeeded");
}

static void a_run_on_each_node_names_the_nodes_that_it_has_missed(void **state)
{
    (void)state;
    offer_node(1, 1024, "disk=big");
    offer_node(2, 1024, "disk=big");
    deploy("job.each_node=true;place.require=disk=big", 1000);
    s.cut_ms[0] = s.w->time_ms;
    advance_time(6000);
    apply_operation(FLEET_RUN_JOB, 0);
    advance_time(MINUTES);
    assert_run(1, FLEET_RUN_FAILED,
               "1 of 2 tasks failed; task 0, attempt 0: the task's node is unreachable, draining "
               "or removed");
    apply_operation(FLEET_RUN_JOB, 0);
    advance_time(1000);
    assert_run(2, FLEET_RUN_DONE, "1 of 1 tasks succeeded; the job did not run on n1");
}

/* Elects a leader after an outage, from which n1 does not return. */
static void elect_without_n1(void)
{
    s.w->time_ms += 11 * MINUTES;
    s.led_ms = s.cut_ms[0] = s.w->time_ms;
}

static void a_new_leader_gives_an_overdue_run_to_nodes_that_respond(void **state)
{
    (void)state;
    deploy("job.count=3;job.schedule=*/10 * * * *", 1000);
    elect_without_n1();
    advance_time(1000);
    assert_run(1, FLEET_RUN_DONE, "3 of 3 tasks succeeded");
}

static void a_new_leader_leaves_a_dead_node_out_of_a_run_on_each_node(void **state)
{
    (void)state;
    deploy("job.each_node=true;job.schedule=*/10 * * * *", 1000);
    elect_without_n1();
    advance_time(MINUTES);
    assert_run(1, FLEET_RUN_DONE, "2 of 2 tasks succeeded; the job did not run on n1");
}

static void a_new_leader_waits_for_a_healthy_node_to_respond(void **state)
{
    (void)state;
    elect_without_n1();
    s.w->time_ms += 1;
    deploy("scale.min=3", 100);
    s.cut_ms[0] = 0;
    advance_time(1000);
    assert_serving(1, 1, 1, 1);
}

static void a_task_that_its_node_never_started_runs_elsewhere(void **state)
{
    (void)state;
    deploy("job.count=3", 1000);
    s.cut_ms[0] = s.w->time_ms;
    apply_operation(FLEET_RUN_JOB, 0);
    advance_time(MINUTES);
    assert_run(1, FLEET_RUN_DONE, "3 of 3 tasks succeeded");
    assert_int_equal(read_deployment().last_instance, 4);
}

static void a_release_command_that_its_node_never_started_runs_elsewhere(void **state)
{
    (void)state;
    s.cut_ms[0] = s.w->time_ms;
    deploy("release=pass", 0);
    assert_int_equal(read_row(SHOP, FLEET_INSTANCE, 1).instance.node, 1);
    advance_time(LOST_MS);
    advance_time(MINUTES);
    assert_int_equal(phase_of(1), FLEET_STABLE);
}

static void a_schedule_does_not_pile_up(void **state)
{
    (void)state;
    deploy("job.schedule=*/10 * * * *", 300 * MINUTES + 1000);
    assert_int_equal(read_row(SHOP, FLEET_SERVICE, 0).service.last_run, 30);
    assert_int_equal(summarize_service(0, FLEET_GONE).rows, FLEET_RUNS_KEPT);
    s.w->time_ms += 100 * MINUTES;
    deploy("run=hang;job.schedule=*/10 * * * *", 50 * MINUTES);
    assert_int_equal(read_row(SHOP, FLEET_SERVICE, 0).service.last_run, 31);
}

static void a_schedule_follows_the_rules_that_are_stored_with_its_release(void **state)
{
    (void)state;
    deploy("job.schedule=0 10 * * *;job.timezone=Europe/Berlin;timezone_rules=CET-1", 0);
    assert_int_equal(s.due_ms, BEGIN_MS + 60 * MINUTES);
    advance_time(30 * MINUTES);
    /* 10:00 has passed in this zone since the schedule was last processed. */
    deploy("job.schedule=0 10 * * *;job.timezone=Other;timezone_rules=OTH-1:45", 0);
    assert_int_equal(read_row(SHOP, FLEET_SERVICE, 0).service.last_run, 0);
    assert_int_equal(s.due_ms, BEGIN_MS + (24 * 60 + 15) * MINUTES);
}

static void the_arguments_of_a_run_are_deleted_with_it(void **state)
{
    (void)state;
    const struct bytes arguments = BYTES_LITERAL("a b\0\0");
    deploy("job.count=1", 0);
    OK(fleet_run_encode(SHOP, arguments, &s.w->body));
    assert_int_equal(world_run(s.w, FLEET_CMD_RUN), ERR_CONFLICT);
    deploy("run=echo ${1};job.count=1", 0);
    OK(fleet_run_encode(SHOP, BYTES_LITERAL("unterminated"), &s.w->body));
    assert_int_equal(world_run(s.w, FLEET_CMD_RUN), ERR_BAD_INPUT);
    for (int i = 0; i <= FLEET_RUNS_KEPT; i++) {
        OK(fleet_run_encode(SHOP, arguments, &s.w->body));
        run_now(FLEET_CMD_RUN);
        advance_time(0);
    }
    assert_int_equal(read_row(SHOP, FLEET_ARGUMENTS, 1).arguments.len, 0);
    assert_true(bytes_eq(read_row(SHOP, FLEET_ARGUMENTS, 2).arguments, arguments));
    apply_operation(FLEET_REMOVE, 0);
    advance_time(0);
    assert_int_equal(read_row(SHOP, FLEET_ARGUMENTS, 2).arguments.len, 0);
}

static void schedules_are_read_as_cron_does(void **state)
{
    (void)state;
    static const char *const next[][2] = {
        {"* * * * *", "2027-01-15T08:01"},           {"@hourly", "2027-01-15T09:00"},
        {" 5/20\t7-23/2 * * *", "2027-01-15T09:05"}, {"0 0 * * SAT-sun", "2027-01-16T00:00"},
        {"0 0 * * 7", "2027-01-17T00:00"},           {"0 0 20 * mon", "2027-01-18T00:00"},
        {"0 0 */2 * mon", "2027-01-25T00:00"},       {"1,2 3 29 feb *", "2028-02-29T03:01"},
    };
    static const char *const unsound[] = {
        "",           "* * * *",   "* * * * * *", "60 * * * *", "*/0 * * * *", "5-3 * * * *",
        "1, * * * *", "* * 0 * *", "* * * x *",   "* * 30 2 *", "@reboot",     "- * * * *",
    };
    for (size_t i = 0; i < sizeof(next) / sizeof(next[0]); i++) {
        char when[25];
        text_utc(cron_next_run(bytes_of_str(next[i][0]), BEGIN_MS), when);
        when[strlen(next[i][1])] = '\0';
        assert_string_equal(when, next[i][1]);
    }
    for (size_t i = 0; i < sizeof(unsound) / sizeof(unsound[0]); i++) {
        assert_non_null(cron_validation_error(bytes_of_str(unsound[i])));
    }
    struct manifest manifest;
    const char *reason = NULL;
    manifest_text("name=shop;run=x;job.schedule=daily", &s.reports);
    assert_int_equal(manifest_load(buf_bytes(&s.reports), &s.arena, &manifest, &reason),
                     ERR_BAD_INPUT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        STORY(a_first_release_starts_all_at_once),
        STORY(a_first_release_that_cannot_run_fails_quickly_and_says_why),
        STORY(a_rollout_takes_its_waits_and_no_more),
        STORY(a_wait_for_direct_callers_does_not_use_up_the_deadline),
        STORY(instances_with_own_znodes_show_their_share_and_are_no_standbys),
        STORY(a_step_that_no_caller_can_reach_is_not_extended),
        STORY(a_rollback_to_warm_standbys_takes_one_plan),
        STORY(a_manual_rollback_marks_the_stable_release),
        STORY(a_step_with_too_few_requests_ends_as_the_file_says),
        STORY(a_release_that_cannot_be_measured_says_why_and_is_rolled_back),
        STORY(a_monitoring_period_that_ends_early_names_the_missing_data),
        STORY(a_new_leader_does_not_take_its_own_few_requests_for_low_traffic),
        STORY(the_count_is_kept_and_does_not_fall_under_analysis),
        STORY(stop_start_restart_and_remove),
        STORY(old_releases_are_deleted_except_the_rollback_target),
        STORY(what_does_not_fit_into_a_plan_is_due_at_once),
        STORY(zones_come_before_nodes_and_rejections_have_reasons),
        STORY(a_container_waits_for_a_node_that_can_run_it),
        STORY(nodes_that_are_about_to_offer_are_waited_for),
        STORY(a_lost_node_is_replaced_and_a_drained_one_emptied),
        STORY(without_spare_capacity_only_a_removed_node_loses_its_instance),
        STORY(an_exclusive_successor_starts_after_the_lease_expires),
        STORY(a_service_with_a_volume_waits_for_its_node),
        STORY(services_and_jobs_that_share_a_volume_share_its_node),
        STORY(a_volume_moves_only_if_nothing_has_used_it_during_the_copy),
        STORY(a_switch_changes_all_volumes_or_none_and_can_be_undone),
        STORY(a_switch_has_a_limited_number_of_volumes),
        STORY(a_removed_volume_keeps_its_owner_until_its_data_is_purged),
        STORY(a_task_on_a_removed_node_does_not_block_a_restore),
        STORY(a_volume_is_not_switched_to_a_removed_node),
        STORY(instances_on_full_nodes_are_replaced_one_by_one),
        STORY(warm_standbys_are_evicted_for_another_service),
        STORY(a_failed_instance_is_rescheduled_with_backoff),
        STORY(after_a_mass_failure_one_instance_is_retried_first),
        STORY(instances_move_to_new_nodes_one_at_a_time),
        STORY(autoscaling_and_rebalancing_keep_databases_and_uploads),
        STORY(an_older_file_is_autoscaled_despite_a_stray_database),
        STORY(a_leader_checks_again_until_new_nodes_are_reachable),
        STORY(single_instances_and_releases_in_progress_are_not_moved),
        STORY(a_move_needs_labels_capacity_and_a_node_that_is_not_drained),
        STORY(a_failed_move_is_retried_with_backoff),
        STORY(a_node_waits_longer_for_instances_after_each_outage),
        STORY(a_node_starts_four_replacements_at_a_time),
        STORY(a_failed_release_command_leaves_the_running_release_alone),
        STORY(a_rollback_or_restart_does_not_run_the_release_command),
        STORY(a_running_release_command_is_awaited_and_a_lost_one_not_repeated),
        STORY(a_schedule_follows_the_rules_that_are_stored_with_its_release),
        STORY(the_arguments_of_a_run_are_deleted_with_it),
        STORY(tasks_are_fanned_out_and_tried_again),
        STORY(tasks_avoid_a_node_that_has_just_fallen_silent),
        STORY(a_run_on_each_node_names_the_nodes_that_it_has_missed),
        STORY(a_new_leader_gives_an_overdue_run_to_nodes_that_respond),
        STORY(a_new_leader_leaves_a_dead_node_out_of_a_run_on_each_node),
        STORY(a_new_leader_waits_for_a_healthy_node_to_respond),
        STORY(a_task_that_its_node_never_started_runs_elsewhere),
        STORY(a_release_command_that_its_node_never_started_runs_elsewhere),
        STORY(a_schedule_does_not_pile_up),
        STORY(schedules_are_read_as_cron_does),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
