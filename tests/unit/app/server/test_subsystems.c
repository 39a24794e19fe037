/* Tests how the tables of the subsystems are merged, and the order that the real tables yield. */
#include "test.h"

#include "config/config.h"

static void rows_are_collected_by_subsystem_and_ranked_across_subsystems(void **state)
{
    (void)state;
    static const struct frontend_spec odd[] = {{.rank = 30}, {.rank = 10}};
    static const struct frontend_spec even[] = {{.rank = 20}};
    const struct subsystem first = {.tables[SUBSYSTEM_FRONTENDS] = {odd, 2, sizeof(odd[0])}};
    const struct subsystem second = {.tables[SUBSYSTEM_FRONTENDS] = {even, 1, sizeof(even[0])}};
    const struct subsystem empty = {0};
    const struct subsystem_entry list[] = {
        {.subsystem = &first}, {.subsystem = &empty}, {.subsystem = &second}, {0}};
    struct subsystem_merge rows;
    subsystem_merge_tables(list, SUBSYSTEM_FRONTENDS, &rows);
    assert_int_equal(rows.count, 3);
    assert_true(rows.at[0].row == &odd[0] && rows.at[1].row == &odd[1] && rows.at[2].row == even);
    subsystem_rank(list, SUBSYSTEM_FRONTENDS, &rows);
    assert_true(rows.at[0].row == &odd[1] && rows.at[1].row == even && rows.at[2].row == &odd[0]);
    assert_true(rows.at[1].of == &list[2] && rows.at[2].of == &list[0]);
}

/* Components may be added anywhere between these. */
static void components_keep_their_start_order(void **state)
{
    (void)state;
    static const char *const names[] = {
        "node",        "certificates", "sessions",  "gossip",   "discovery",  "gauges",
        "coordinates", "logs",         "artifacts", "secrets",  "intake",     "searches",
        "tails",       "journal",      "rules",     "edges",    "jetstream",  "syslog",
        "gateway",     "zookeeper",    "eureka",    "loki",     "dns",        "nats",
        "http",        "health",       "members",   "answers",  "groups",     "mirror",
        "releases",    "locks",        "expiry",    "deployer", "supervisor", "scrape"};
    struct subsystem_merge rows;
    size_t found = 0;
    subsystem_rank(CONFIG_SUBSYSTEMS, SUBSYSTEM_COMPONENTS, &rows);
    for (size_t i = 0; i < rows.count && found < COUNT_OF(names); i++) {
        found += strcmp(((const struct server_component *)rows.at[i].row)->name, names[found]) == 0;
    }
    assert_int_equal(found, COUNT_OF(names));
}

static void flag_names_are_unique_and_every_listener_has_a_flag(void **state)
{
    (void)state;
    const struct flag_table table = flags_built(CONFIG_FLAGS);
    struct subsystem_merge rows;
    for (size_t i = 0; i < table.count; i++) {
        const struct flag *flag = &table.flags[i];
        const struct flag *meant =
            flag->kind == FLAG_HIDDEN ? flags_find(CONFIG_FLAGS, flag->value, NULL) : flag;
        assert_non_null(meant);
        assert_ptr_equal(flags_find(CONFIG_FLAGS, flag->name, NULL), meant);
    }
    subsystem_rank(CONFIG_SUBSYSTEMS, SUBSYSTEM_LISTENERS, &rows);
    assert_true(rows.count > 0);
    for (size_t i = 0; i < rows.count; i++) {
        const struct listener_spec *listener = rows.at[i].row;
        assert_non_null(flags_find(CONFIG_FLAGS, listener->name, NULL));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rows_are_collected_by_subsystem_and_ranked_across_subsystems),
        cmocka_unit_test(components_keep_their_start_order),
        cmocka_unit_test(flag_names_are_unique_and_every_listener_has_a_flag),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
