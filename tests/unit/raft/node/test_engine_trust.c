/* An old copy of a directory is found, whatever it has written since; a node that has lost nothing
 * is not taken for one. */
#include "engine_rig.h"
#include "mem/mem.h"
#include "test.h"

enum {
    OLD = 3,
    STARTS = 20
};

static uint64_t remembered(struct rig *rig, raft_node_id by)
{
    struct engine_hello known;
    assert_true(engine_remembered(rig->nodes[by].engine, OLD, &known));
    return known.durable_seq;
}

/* Whether the peer trusts the node. */
static bool meet(struct rig *rig, raft_node_id peer)
{
    assert_true(rig_greet(rig, OLD, peer));
    return rig_greet(rig, peer, OLD);
}

static void restart_often_in_isolation(struct rig *rig)
{
    for (int i = 0; i < STARTS; i++) {
        rig_restart_alone(rig, OLD, NULL);
        rig_run(rig, CLK_MS(50));
    }
}

/* The node is an old copy; the others remember more, but it has written more than that. */
static struct rig *with_an_old_copy(void)
{
    struct rig *rig = rig_new(3);
    rig_run(rig, CLK_MS(100));
    struct rig_node *copy = mem_alloc(sizeof(*copy));
    *copy = rig->nodes[OLD];
    copy->disk = mem_disk_clone(copy->disk, 1);
    assert_int_equal(rig_write(rig, 1, 1, 1), ERR_OK);
    rig_run(rig, CLK_MS(100));
    rig_restart(rig, OLD); /* so the other follower hears of that, too */
    rig_run(rig, CLK_MS(100));
    rig_restart_alone(rig, OLD, copy);
    mem_free(copy);
    restart_often_in_isolation(rig);
    uint64_t has = wal_durable_sequence(rig->nodes[OLD].wal);
    assert_true(has > remembered(rig, 1) && has > remembered(rig, 2));
    return rig;
}

/* Found by the simulator: a committed entry was lost. */
static void an_old_copy_is_detected_after_isolated_restarts(void **state)
{
    (void)state;
    struct rig *rig = with_an_old_copy();
    assert_false(meet(rig, 1));
    assert_false(meet(rig, 2));
    rig_run(rig, CLK_MS(100));
    assert_true(rig_view(rig, OLD, 1).repairing);
    rig_run(rig, CLK_S(5));
    assert_false(rig_view(rig, OLD, 1).repairing);
    rig_restart(rig, OLD); /* and trusted */
    rig_free(rig);
}

static void an_old_copy_that_crashes_on_detection_is_detected_again(void **state)
{
    (void)state;
    struct rig *rig = with_an_old_copy();
    assert_false(meet(rig, 1));
    engine_turn(rig->nodes[1].engine, rig->now, 1000);
    assert_true(rig_take_frames(&rig->nodes[OLD]));
    assert_true(rig_view(rig, OLD, 1).repairing);
    restart_often_in_isolation(rig);
    assert_false(rig_view(rig, OLD, 1).repairing);
    assert_false(meet(rig, 1));
    rig_free(rig);
}

static void a_peer_that_has_forgotten_hides_no_old_copy_from_another(void **state)
{
    (void)state;
    struct rig *rig = with_an_old_copy();
    rig_restart_alone(rig, 1, NULL);
    assert_true(meet(rig, 1));
    rig_run(rig, CLK_MS(100));
    restart_often_in_isolation(rig);
    assert_false(meet(rig, 2));
    rig_free(rig);
}

static void a_node_that_has_lost_nothing_is_always_trusted(void **state)
{
    (void)state;
    struct rig *rig = rig_new(3);
    for (uint32_t round = 0; round < 12; round++) {
        restart_often_in_isolation(rig);
        raft_node_id peer = 1 + round / 3 % 2;
        assert_true(meet(rig, peer));
        if (round % 3 == 0) { /* it is heard, and hears nothing */
            engine_turn(rig->nodes[OLD].engine, rig->now, 1000);
            assert_true(rig_take_frames(&rig->nodes[peer]));
        } else if (round % 3 == 2) {
            rig_run(rig, CLK_MS(200));
        }
    }
    rig_restart(rig, OLD);
    rig_free(rig);
}

static void followers_learn_how_much_each_other_has(void **state)
{
    (void)state;
    struct rig *rig = rig_new(3);
    restart_often_in_isolation(rig);
    rig_run(rig, CLK_S(2));
    uint64_t has = wal_durable_sequence(rig->nodes[OLD].wal);
    raft_node_id follower = rig_leader(rig, 1) == 1 ? 2 : 1;
    assert_true(meet(rig, follower));
    assert_true(remembered(rig, follower) < has);
    rig_run(rig, 0);
    assert_int_equal(remembered(rig, follower), has);
    rig_free(rig);
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_old_copy_is_detected_after_isolated_restarts),
        cmocka_unit_test(an_old_copy_that_crashes_on_detection_is_detected_again),
        cmocka_unit_test(a_peer_that_has_forgotten_hides_no_old_copy_from_another),
        cmocka_unit_test(a_node_that_has_lost_nothing_is_always_trusted),
        cmocka_unit_test(followers_learn_how_much_each_other_has),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
