/* Tests how the cluster ends a restore whose command has died, at each step of that restore. */
#include "restore_recovery/restore_recovery.h"

#include "rollout_rig.h"

#define DATA   BYTES_LITERAL("data")
#define HELD   BYTES_LITERAL("data\0")
#define NONE   BYTES_LITERAL("")
#define LOADER BYTES_LITERAL("restoring-shop")

enum {
    OLD_DIRECTORY = 11,
    NEW_DIRECTORY = 21,
    SETTLE_ROUNDS = 12
};

/* How far the command has come. */
enum restore_stage {
    LOCKED,
    STOPPED,
    STAGED,
    LOADING,
    LOADED,
    SWITCHED,
    STAGE_COUNT
};

static uint64_t cluster = 1;

static bool is_lost(const struct restore_view *view, uint32_t node)
{
    (void)view;
    return s.cut_ms[node - 1] != 0;
}

static bool run_step(struct restore_step *step)
{
    if (step->kind != 0) {
        OK(buf_append(&s.w->body, buf_bytes(&step->body)));
        run_now(step->kind);
    }
    buf_done(&step->body);
    return step->kind != 0;
}

/* Returns true if the node has changed its record. */
static bool record_locks(uint32_t node, struct bytes held)
{
    struct restore_step step = {0};
    bool is_recorded = false;
    buf_init(&step.body, RESTORE_STEP_MAX);
    OK(restore_plan_lock_record(&s.w->txn, &(struct restore_view){cluster, node, NULL}, held, &step,
                                &is_recorded));
    assert_true(is_recorded || step.kind != 0);
    return run_step(&step);
}

/* Returns true if the leader has taken a step. */
static bool recover(void)
{
    struct restore_step step = {0};
    buf_init(&step.body, RESTORE_STEP_MAX);
    OK(restore_plan_recovery(&s.w->txn, &(struct restore_view){cluster, 1, is_lost}, &step));
    return run_step(&step);
}

static void apply_to_volume(enum fleet_volume_operation operation, uint64_t directory)
{
    OK(fleet_volume_encode(operation, DATA, (struct fleet_volume_directory){1, directory},
                           &s.w->body));
    run_now(FLEET_CMD_VOLUME);
}

static void pause_service(void)
{
    OK(fleet_operation_encode(FLEET_STOP, SHOP, 0, &s.w->body));
    run_now(FLEET_CMD_PAUSE);
    advance_time(1000);
}

/* The nodes 2 and 3 hold the locks. */
static void restore_until(enum restore_stage stage)
{
    deploy("volumes=data", 1000);
    apply_to_volume(FLEET_VOLUME_CREATED, OLD_DIRECTORY);
    assert_true(record_locks(2, HELD) && record_locks(3, HELD));
    if (stage >= STOPPED) {
        pause_service();
    }
    if (stage >= STAGED) {
        apply_to_volume(FLEET_VOLUME_BEGIN, NEW_DIRECTORY);
    }
    if (stage >= LOADING) {
        deploy("name=restoring-shop;volumes=data;backup.staged=data", 1000);
    }
    if (stage >= LOADED) {
        OK(fleet_operation_encode(FLEET_REMOVE, LOADER, 0, &s.w->body));
        run_now(FLEET_CMD_ORDER);
        advance_time(1000);
    }
    if (stage >= SWITCHED) {
        apply_to_volume(FLEET_VOLUME_COMMIT, NEW_DIRECTORY);
    }
    assert_false(recover());
}

/* Lets the reachable nodes, which hold no locks any more, and the leader act until all are idle. */
static void settle(void)
{
    bool has_acted = false;
    for (int round = 0; round < SETTLE_ROUNDS; round++) {
        has_acted = false;
        for (uint32_t node = 1; node <= NODES; node++) {
            has_acted |= s.cut_ms[node - 1] == 0 && record_locks(node, NONE);
        }
        has_acted |= recover();
        advance_time(1000);
    }
    assert_false(has_acted);
}

static void assert_runs_on(uint64_t directory)
{
    const struct fleet_volume volume = read_row(DATA, FLEET_VOLUME, 0).volume;
    assert_serving(1, 1, 0, 0);
    assert_int_equal(volume.home.id, directory);
    assert_int_equal(volume.next.id, 0);
    assert_int_equal(read_row(LOADER, FLEET_SERVICE, 0).service.last_release, 0);
}

static void a_restore_is_undone_before_its_switch_and_finished_after_it(void **state)
{
    for (enum restore_stage stage = LOCKED; stage < STAGE_COUNT; stage++) {
        (void)set_up(state);
        restore_until(stage);
        settle();
        assert_runs_on(stage == SWITCHED ? NEW_DIRECTORY : OLD_DIRECTORY);
        (void)tear_down(state);
    }
}

static void a_restore_continues_while_one_node_holds_its_lock(void **state)
{
    (void)state;
    restore_until(LOADING);
    assert_true(record_locks(2, NONE));
    assert_false(recover());
    s.cut_ms[2] = s.w->time_ms;
    settle();
    assert_runs_on(OLD_DIRECTORY);
}

static void a_directory_is_not_discarded_while_its_loader_runs(void **state)
{
    (void)state;
    restore_until(LOADING);
    s.awaits_callers = true;
    settle();
    assert_int_equal(read_row(DATA, FLEET_VOLUME, 0).volume.next.id, NEW_DIRECTORY);
    assert_serving(1, 0, 0, 0);
    s.awaits_callers = false;
    settle();
    assert_runs_on(OLD_DIRECTORY);
}

static void a_service_that_an_operator_has_stopped_stays_stopped(void **state)
{
    (void)state;
    restore_until(STAGED);
    apply_operation(FLEET_STOP, 0);
    settle();
    assert_serving(1, 0, 0, 0);
}

static void a_service_stays_stopped_while_another_of_its_volumes_is_locked(void **state)
{
    (void)state;
    deploy("volumes=data,logs", 1000);
    assert_true(record_locks(2, HELD) && record_locks(3, BYTES_LITERAL("logs\0")));
    pause_service();
    assert_true(record_locks(2, NONE));
    assert_false(recover());
    settle();
    assert_serving(1, 1, 0, 0);
}

static void a_restored_cluster_ignores_the_locks_in_its_backup(void **state)
{
    (void)state;
    restore_until(STAGED);
    cluster++;
    settle();
    assert_serving(1, 0, 0, 0);
    assert_int_equal(read_row(DATA, FLEET_VOLUME, 0).volume.next.id, NEW_DIRECTORY);
}

/* A client of an older version stops services without a lock. */
static void an_ended_restore_is_forgotten_even_if_its_node_is_lost(void **state)
{
    (void)state;
    restore_until(STOPPED);
    s.cut_ms[2] = s.w->time_ms;
    settle();
    pause_service();
    settle();
    assert_serving(1, 0, 0, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_restore_is_undone_before_its_switch_and_finished_after_it),
        STORY(a_restore_continues_while_one_node_holds_its_lock),
        STORY(a_directory_is_not_discarded_while_its_loader_runs),
        STORY(a_service_that_an_operator_has_stopped_stays_stopped),
        STORY(a_service_stays_stopped_while_another_of_its_volumes_is_locked),
        STORY(a_restored_cluster_ignores_the_locks_in_its_backup),
        STORY(an_ended_restore_is_forgotten_even_if_its_node_is_lost),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
