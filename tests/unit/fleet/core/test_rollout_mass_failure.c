/* Tests when nodes are declared lost if many become unreachable together. */
#include "rollout/rollout.h"
#include "test.h"

enum {
    NODES = 12,
    LOST_MS = 15000
};

struct outage {
    struct rollout_member_status members[NODES];
    struct rollout_outage_history histories[NODES + 1];
};

/* Evaluates the nodes `first` to `last` as silent for `silent_ms`. Returns how many are lost. */
static int count_lost(struct outage *outage, uint32_t first, uint32_t last, clk_ms silent_ms)
{
    for (uint32_t id = 1; id <= NODES; id++) {
        outage->members[id - 1].id = id;
        if (id >= first && id <= last) {
            outage->members[id - 1].silent_ms = silent_ms;
        }
    }
    rollout_stagger_node_lost_deadlines(outage->members, NODES, outage->histories, LOST_MS);
    int lost = 0;
    for (size_t i = 0; i < NODES; i++) {
        lost += rollout_member_is_lost(&outage->members[i], LOST_MS);
    }
    return lost;
}

static void few_nodes_are_lost_on_time(void **state)
{
    (void)state;
    struct outage outage = {0};
    assert_int_equal(count_lost(&outage, 1, 2, LOST_MS - 1), 0);
    assert_int_equal(count_lost(&outage, 1, 2, LOST_MS), 2);
    assert_int_equal(count_lost(&outage, 3, 3, LOST_MS), 3);
}

static void many_nodes_are_lost_one_by_one_within_twice_the_time(void **state)
{
    (void)state;
    struct outage outage = {0};
    for (int step = 0; step <= 5; step++) {
        assert_int_equal(count_lost(&outage, 1, 5, LOST_MS + (clk_ms)step * LOST_MS / 5), step);
    }
    assert_int_equal(count_lost(&outage, 1, 5, 0), 0);
    assert_int_equal(count_lost(&outage, 5, 5, LOST_MS), 1);
}

static void a_lost_node_stays_lost_when_many_more_fail(void **state)
{
    (void)state;
    struct outage outage = {0};
    assert_int_equal(count_lost(&outage, 1, 1, LOST_MS), 1);
    assert_int_equal(count_lost(&outage, 2, 6, LOST_MS), 1);
}

static void the_delays_of_the_leader_do_not_count(void **state)
{
    (void)state;
    struct outage outage = {.members = {{.excused_ms = 4000}}};
    assert_int_equal(count_lost(&outage, 1, 1, LOST_MS + 3999), 0);
    assert_int_equal(count_lost(&outage, 1, 1, LOST_MS + 4000), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(few_nodes_are_lost_on_time),
        cmocka_unit_test(many_nodes_are_lost_one_by_one_within_twice_the_time),
        cmocka_unit_test(a_lost_node_stays_lost_when_many_more_fail),
        cmocka_unit_test(the_delays_of_the_leader_do_not_count),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
