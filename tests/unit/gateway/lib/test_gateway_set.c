/* Simulates three public gateways and a DNS provider (lib/gateway_set). */
#include "bytes/buf_local.h"
#include "gateway_set/gateway_set.h"
#include "rnd/rnd.h"
#include "test.h"

enum {
    NODES = 3,
    SETTLED = 12 /* rounds */
};

static struct {
    struct gateway_set sets[NODES + 1];
    uint32_t paused; /* this field and the next two hold a node's ID, or 0 */
    uint32_t isolated;
    uint32_t failing;
    char records[NODES + 1]; /* a node's address is the digit of its ID */
    unsigned runs;
} world;

static void run_command(struct gateway_set *set)
{
    const struct gateway_report *working[GATEWAY_SET_NODES];
    const size_t count = gateway_set_working(set, working);
    assert_in_range(count, 1, NODES);
    assert_false(set->is_cut_off);
    for (size_t i = 0; i < count && set->self != world.failing; i++) {
        world.records[i] = working[i]->address[0];
        world.records[i + 1] = '\0';
    }
    world.runs++;
    gateway_set_end_run(set, set->self != world.failing);
}

static void step_node(uint32_t id)
{
    BUF_LOCAL(report, GATEWAY_REPORT_MAX);
    struct gateway_set *set = &world.sets[id];
    set->is_cut_off = id == world.isolated;
    if (gateway_set_step(set)) {
        run_command(set);
    }
    for (uint32_t to = 1; to <= NODES && !set->is_cut_off; to++) {
        if (to != id && to != world.isolated && to != world.paused) {
            gateway_set_write_report(set, to, &report);
            gateway_set_read_report(&world.sets[to], id, buf_bytes(&report));
        }
    }
}

static const char *records_after(uint64_t rounds)
{
    for (uint32_t i = 0; i < rounds * NODES; i++) {
        if (i % NODES + 1 != world.paused) {
            step_node(i % NODES + 1);
        }
    }
    return world.records;
}

static int start_cluster(void **state)
{
    (void)state;
    memset(&world, 0, sizeof(world));
    for (uint32_t id = 1; id <= NODES; id++) {
        world.sets[id].self = id;
        world.sets[id].has_command = true;
        world.sets[id].own.address[0] = (char)('0' + id);
        for (uint32_t other = 1; other <= NODES; other++) {
            world.sets[id].peers[other].is_member = other != id;
        }
    }
    assert_string_equal(records_after(SETTLED), "123");
    assert_int_equal(world.runs, 1);
    return 0;
}

static void a_short_outage_runs_no_command(void **state)
{
    (void)state;
    world.paused = 3;
    (void)records_after(4);
    world.paused = 0;
    (void)records_after(SETTLED);
    assert_int_equal(world.runs, 1);
}

static void a_service_that_dies_with_its_machine_fails_no_check(void **state)
{
    (void)state;
    world.paused = 3;
    world.sets[1].own.missing_routes = world.sets[2].own.missing_routes = 1;
    for (int i = 0; i < SETTLED; i++) {
        (void)records_after(1);
        assert_false(world.sets[1].own.is_unready || world.sets[2].own.is_unready);
    }
    assert_string_equal(world.records, "12");
    world.sets[1].own.missing_services = 1;
    assert_string_equal(records_after(SETTLED), "2");
}

static void a_minority_gets_all_visitors_only_if_it_lacks_nothing(void **state)
{
    (void)state;
    for (uint32_t id = 1; id <= NODES; id++) {
        world.sets[id].own.missing_routes = id == 1 ? 0 : 1;
        world.sets[id].own.missing_services = 1;
    }
    assert_string_equal(records_after(SETTLED), "123");
    world.sets[1].own.missing_services = 0;
    assert_string_equal(records_after(SETTLED), "1");
    world.sets[1].own.missing_routes = 2;
    assert_string_equal(records_after(SETTLED), "23");
}

static void without_a_quorum_only_newly_missing_services_count(void **state)
{
    (void)state;
    struct gateway_set *set = &world.sets[1];
    for (uint32_t id = 1; id <= NODES; id++) {
        world.sets[id].own.missing_routes = 1;
    }
    assert_string_equal(records_after(SETTLED), "123");
    world.isolated = 1;
    set->own.missing_services = 1;
    assert_string_equal(records_after(SETTLED), "23");
    assert_false(set->own.is_unready);
    set->peers[2].port = GATEWAY_PORT_OPEN;
    (void)records_after(SETTLED);
    assert_true(set->own.is_unready);
    set->peers[2].port = GATEWAY_PORT_LOST;
    set->own.missing_routes = 2;
    (void)records_after(SETTLED);
    assert_true(set->own.is_unready);
}

static void a_port_is_blocked_if_a_node_has_lost_it_and_none_reaches_it(void **state)
{
    (void)state;
    world.sets[1].peers[3].port = GATEWAY_PORT_LOST;
    world.sets[2].peers[3].port = GATEWAY_PORT_OPEN;
    assert_string_equal(records_after(SETTLED), "123");
    world.sets[2].peers[3].port = GATEWAY_PORT_UNKNOWN;
    assert_string_equal(records_after(SETTLED), "12");
    world.sets[3].peers[1].port = world.sets[3].peers[2].port = GATEWAY_PORT_LOST;
    assert_string_equal(records_after(SETTLED), "123");
}

static void restart_all_while_port_3_is_closed(void)
{
    for (uint32_t id = 1; id <= NODES; id++) {
        for (uint32_t other = 1; other <= NODES; other++) {
            world.sets[id].peers[other] = (struct gateway_set_peer){.is_member = other != id};
        }
        (void)records_after(1);
        gateway_set_count_probe(&world.sets[1].peers[3], false);
        (void)records_after(1);
    }
}

static void a_rolling_restart_forgets_only_a_port_that_has_long_been_closed(void **state)
{
    (void)state;
    gateway_set_count_probe(&world.sets[1].peers[3], true);
    (void)records_after(1);
    restart_all_while_port_3_is_closed();
    assert_string_equal(records_after(400), "12");
    restart_all_while_port_3_is_closed();
    assert_string_equal(records_after(SETTLED), "123");
}

static void an_empty_set_is_never_published(void **state)
{
    (void)state;
    for (uint32_t id = 1; id <= NODES; id++) {
        world.sets[id].own.address[0] = '\0';
    }
    assert_string_equal(records_after(SETTLED), "123");
}

static void another_node_takes_over_from_a_failing_command(void **state)
{
    (void)state;
    world.failing = 1;
    world.paused = 3;
    assert_string_equal(records_after(SETTLED), "12");
}

static void the_records_converge_after_random_faults(void **state)
{
    for (uint64_t seed = 0; seed < 100; seed++) {
        struct rnd rnd;
        rnd_init(&rnd, seed);
        (void)start_cluster(state);
        for (int fault = 0; fault < 8; fault++) {
            uint32_t *const faults[] = {&world.paused, &world.isolated, &world.failing};
            uint32_t *chosen = faults[rnd_below(&rnd, COUNT_OF(faults))];
            *chosen = (uint32_t)rnd_below(&rnd, NODES + 1);
            (void)records_after(rnd_below(&rnd, SETTLED));
        }
        world.paused = world.isolated = world.failing = 0;
        assert_string_equal(records_after(50), "123");
        const unsigned runs = world.runs;
        (void)records_after(SETTLED);
        assert_int_equal(world.runs, runs);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(a_short_outage_runs_no_command, start_cluster),
        cmocka_unit_test_setup(a_service_that_dies_with_its_machine_fails_no_check, start_cluster),
        cmocka_unit_test_setup(a_minority_gets_all_visitors_only_if_it_lacks_nothing,
                               start_cluster),
        cmocka_unit_test_setup(without_a_quorum_only_newly_missing_services_count, start_cluster),
        cmocka_unit_test_setup(a_port_is_blocked_if_a_node_has_lost_it_and_none_reaches_it,
                               start_cluster),
        cmocka_unit_test_setup(a_rolling_restart_forgets_only_a_port_that_has_long_been_closed,
                               start_cluster),
        cmocka_unit_test_setup(an_empty_set_is_never_published, start_cluster),
        cmocka_unit_test_setup(another_node_takes_over_from_a_failing_command, start_cluster),
        cmocka_unit_test_setup(the_records_converge_after_random_faults, start_cluster),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
