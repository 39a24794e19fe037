/* Tests when followers learn of a commit: at once, or with the next entries of a busy leader. */
#include "engine_rig.h"
#include "test.h"

#define SHORT_GAP (ENGINE_NOTICE_DELAY / 4)

struct cluster {
    struct rig *rig;
    raft_node_id leader;
    raft_node_id follower;
    uint64_t tag;
};

static struct cluster idle_cluster(void)
{
    struct rig *rig = rig_new(3);
    rig_run(rig, CLK_S(1));
    raft_node_id leader = rig_leader(rig, 1);
    return (struct cluster){.rig = rig, .leader = leader, .follower = leader % 3 + 1};
}

/* Writes through node `id`, which must have the result within SHORT_GAP. */
static void write_through(struct cluster *c, raft_node_id id)
{
    assert_int_equal(rig_write(c->rig, id, 1, ++c->tag), ERR_OK);
    rig_run(c->rig, SHORT_GAP);
    assert_int_equal(c->rig->answers[c->tag].count, 1);
    assert_int_equal(c->rig->answers[c->tag].err, ERR_OK);
}

static raft_index follower_lag(const struct cluster *c)
{
    return c->rig->nodes[c->leader].applied[1] - c->rig->nodes[c->follower].applied[1];
}

static void commit_of_an_isolated_write_is_sent_at_once(void **state)
{
    (void)state;
    struct cluster c = idle_cluster();
    for (int i = 0; i < 3; i++) {
        write_through(&c, c.leader);
        assert_int_equal(follower_lag(&c), 0);
        rig_run(c.rig, ENGINE_NOTICE_DELAY);
    }
    rig_free(c.rig);
}

static void commit_waits_for_the_next_entries_but_not_beyond_the_delay(void **state)
{
    (void)state;
    struct cluster c = idle_cluster();
    write_through(&c, c.leader);
    for (int i = 0; i < 10; i++) {
        write_through(&c, c.leader);
        assert_int_equal(follower_lag(&c), 1);
    }
    rig_run(c.rig, ENGINE_NOTICE_DELAY);
    assert_int_equal(follower_lag(&c), 0);
    rig_free(c.rig);
}

static void follower_that_proposes_gets_each_commit_at_once(void **state)
{
    (void)state;
    struct cluster c = idle_cluster();
    for (int i = 0; i < 10; i++) {
        write_through(&c, c.follower);
    }
    rig_free(c.rig);
}

static void read_at_a_follower_does_not_wait_for_a_delayed_commit(void **state)
{
    (void)state;
    struct cluster c = idle_cluster();
    write_through(&c, c.leader);
    write_through(&c, c.leader);
    assert_int_equal(follower_lag(&c), 1);
    assert_int_equal(engine_read(c.rig->nodes[c.follower].engine, c.rig->now, 1, ++c.tag), ERR_OK);
    rig_run(c.rig, 1);
    assert_int_equal(c.rig->answers[c.tag].count, 1);
    assert_int_equal(follower_lag(&c), 0);
    rig_free(c.rig);
}

static void read_at_the_leader_is_confirmed_without_delay(void **state)
{
    (void)state;
    struct cluster c = idle_cluster();
    write_through(&c, c.leader);
    write_through(&c, c.leader);
    assert_int_equal(engine_read(c.rig->nodes[c.leader].engine, c.rig->now, 1, ++c.tag), ERR_OK);
    rig_run(c.rig, 1);
    assert_int_equal(c.rig->answers[c.tag].count, 1);
    rig_free(c.rig);
}

static void engine_reports_a_read_that_waits_for_the_state_machine(void **state)
{
    (void)state;
    struct rig *rig = rig_new(1);
    struct rig_node *node = &rig->nodes[1];
    assert_int_equal(engine_group_found(node->engine, rig->now, 2), ERR_OK);
    rig_run(rig, CLK_S(1));
    node->slow = true;
    assert_int_equal(rig_write(rig, 1, 2, 1), ERR_OK);
    rig_run(rig, 1);
    assert_false(engine_has_waiting_reads(node->engine));
    assert_int_equal(engine_read(node->engine, rig->now, 2, 2), ERR_OK);
    rig_run(rig, 1);
    assert_true(engine_has_waiting_reads(node->engine));
    node->slow = false;
    rig_run(rig, 1);
    assert_false(engine_has_waiting_reads(node->engine));
    rig_free(rig);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(commit_of_an_isolated_write_is_sent_at_once),
        cmocka_unit_test(commit_waits_for_the_next_entries_but_not_beyond_the_delay),
        cmocka_unit_test(follower_that_proposes_gets_each_commit_at_once),
        cmocka_unit_test(read_at_a_follower_does_not_wait_for_a_delayed_commit),
        cmocka_unit_test(read_at_the_leader_is_confirmed_without_delay),
        cmocka_unit_test(engine_reports_a_read_that_waits_for_the_state_machine),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
