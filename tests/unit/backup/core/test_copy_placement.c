/* Tests the choice of the nodes that host a volume's backups. */
#include "copy_placement/copy_placement.h"

#include "rnd/rnd.h"
#include "test.h"

enum {
    NODES_MAX = 7,
    CLUSTERS = 20000
};

static uint32_t first_host(const struct copy_host hosts[3], struct copied_volume volume)
{
    return copy_placement_choose(hosts, 3, &volume).first;
}

static void copies_go_to_the_next_node_preferably_in_another_zone(void **state)
{
    (void)state;
    struct copy_host hosts[] = {{.node = 1}, {.node = 2}, {.node = 3}};
    for (uint32_t node = 1; node <= 3; node++) {
        assert_int_equal(first_host(hosts, (struct copied_volume){.node = node}), node % 3 + 1);
    }
    hosts[2].zone = BYTES_LITERAL("zone=b");
    assert_int_equal(first_host(hosts, (struct copied_volume){.node = 1}), 3);
}

static void a_full_host_is_used_only_if_all_are_full(void **state)
{
    (void)state;
    struct copy_host hosts[] = {{.node = 1}, {.node = 2, .is_full = true}, {.node = 3}};
    struct copied_volume volume = {.node = 1, .last_host = 2, .is_readable = true};
    assert_int_equal(first_host(hosts, volume), 3);
    hosts[2].is_full = true;
    volume.last_host = 3;
    assert_int_equal(first_host(hosts, volume), 3);
}

static void the_archive_avoids_the_node_with_the_dumps_while_another_has_space(void **state)
{
    (void)state;
    struct copy_host hosts[] = {{.node = 1}, {.node = 2}, {.node = 3}};
    const struct copied_volume volume = {.node = 1, .is_readable = true};
    assert_int_equal(copy_placement_choose(hosts, 3, &volume).archive, 3);
    assert_int_equal(copy_placement_choose(hosts, 2, &volume).archive, 2);
    assert_int_equal(copy_placement_choose(hosts, 1, &volume).archive, 1);
    hosts[2].is_full = true;
    assert_int_equal(copy_placement_choose(hosts, 3, &volume).archive, 2);
}

static void a_second_host_gets_the_backups_too_while_it_has_space(void **state)
{
    (void)state;
    struct copy_host hosts[] = {{.node = 1}, {.node = 2}, {.node = 3}};
    struct copied_volume volume = {.node = 1, .is_readable = true, .wants_two_hosts = true};
    assert_int_equal(copy_placement_choose(hosts, 3, &volume).second, 3);
    assert_int_equal(copy_placement_choose(hosts, 2, &volume).second, 0);
    hosts[1].is_full = true;
    assert_int_equal(copy_placement_choose(hosts, 3, &volume).first, 3);
    assert_int_equal(copy_placement_choose(hosts, 3, &volume).second, 0);
}

static void every_copy_survives_the_loss_of_the_volumes_node(void **state)
{
    (void)state;
    static const char *const ZONES[] = {"", "zone=a", "zone=b"};
    struct rnd rnd;
    rnd_init(&rnd, 1);
    for (int round = 0; round < CLUSTERS; round++) {
        struct copy_host hosts[NODES_MAX];
        const struct copied_volume volume = {.node = (uint32_t)rnd_range(&rnd, 1, NODES_MAX),
                                             .zone = bytes_of_str(ZONES[rnd_below(&rnd, 3)]),
                                             .last_host = (uint32_t)rnd_below(&rnd, NODES_MAX),
                                             .is_readable = rnd_below(&rnd, 4) > 0,
                                             .is_replica = rnd_below(&rnd, 2) > 0,
                                             .wants_two_hosts = rnd_below(&rnd, 2) > 0};
        size_t count = 0;
        size_t others = 0;
        size_t with_space = 0;
        bool has_last_host = false;
        for (uint32_t node = 1; node <= NODES_MAX; node++) {
            if (rnd_below(&rnd, 2) > 0) {
                hosts[count++] = (struct copy_host){node, bytes_of_str(ZONES[rnd_below(&rnd, 3)]),
                                                    rnd_below(&rnd, 3) == 0};
                others += node != volume.node;
                with_space += node != volume.node && !hosts[count - 1].is_full;
                has_last_host |= node == volume.last_host;
            }
        }
        const struct copy_placement chosen = copy_placement_choose(hosts, count, &volume);
        if (!volume.is_readable && has_last_host) {
            assert_int_equal(chosen.first, volume.last_host);
            continue;
        }
        assert_int_equal(chosen.first != 0, count > 0);
        assert_true(chosen.first != volume.node || others == 0);
        assert_int_equal(chosen.second != 0, (volume.is_replica && others > 1) ||
                                                 (volume.wants_two_hosts && with_space > 1));
        assert_true(chosen.second == 0 ||
                    (chosen.second != chosen.first && chosen.second != volume.node));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(copies_go_to_the_next_node_preferably_in_another_zone),
        cmocka_unit_test(a_full_host_is_used_only_if_all_are_full),
        cmocka_unit_test(the_archive_avoids_the_node_with_the_dumps_while_another_has_space),
        cmocka_unit_test(a_second_host_gets_the_backups_too_while_it_has_space),
        cmocka_unit_test(every_copy_survives_the_loss_of_the_volumes_node),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
