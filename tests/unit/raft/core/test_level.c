/* Levels: what puts one in force, and which command came in which. */
#include "app_machine/app_machine.h"
#include "kv/kv.h"
#include "level/level.h"
#include "world.h"

static uint32_t level_of(struct world *w)
{
    uint32_t level = 0;
    assert_int_equal(level_read_active(&w->txn, &level), ERR_OK);
    return level;
}

static void put_setting(struct world *w, const char *name)
{
    assert_int_equal(setting_put_encode(bytes_of_str(name), BYTES_LITERAL("1"), &w->body), ERR_OK);
    assert_int_equal(world_run(w, SETTING_CMD_PUT), ERR_OK);
}

static void a_raise_that_comes_late_lowers_nothing(void **state)
{
    struct world *w = *state;
    assert_int_equal(level_of(w), LEVEL_FIRST);
    for (uint32_t level = 3; level >= 2; level--) {
        assert_int_equal(level_raise_encode(level, &w->body), ERR_OK);
        assert_int_equal(world_run(w, SETTING_CMD_PUT), ERR_OK);
        assert_true(level_is_row(bytes_of(w->changes[0].key, w->changes[0].key_len)));
        assert_int_equal(level_of(w), 3);
    }
}

static void other_settings_are_no_level(void **state)
{
    struct world *w = *state;
    put_setting(w, "groups.count");
    put_setting(w, "groups.level.");
    put_setting(w, "groups.level.x");
    put_setting(w, "groups.levels.9");
    assert_int_equal(level_of(w), LEVEL_FIRST);
    assert_false(level_is_row(BYTES_LITERAL("groups.count")));
}

static void a_command_is_of_the_level_of_its_kind_or_of_its_bodys_version(void **state)
{
    (void)state;
    assert_int_equal(machine_kind_level(&APP_MACHINE, KV_CMD_PUT), LEVEL_FIRST);
    assert_true(machine_kind_level(&APP_MACHINE, 0xffff) > LEVEL_NEWEST);
    assert_int_equal(machine_level(&APP_MACHINE, MACHINE_CMD_CANCELED, (struct bytes){NULL, 0}),
                     LEVEL_FIRST);
    assert_int_equal(machine_level(&APP_MACHINE, KV_CMD_PUT, BYTES_LITERAL("\001...")),
                     LEVEL_FIRST);
    assert_int_equal(machine_level(&APP_MACHINE, KV_CMD_PUT, BYTES_LITERAL("\002...")), 2);
}

static void a_large_setting_needs_the_third_level_and_can_be_restored(void **state)
{
    struct world *w = *state;
    static const uint8_t zeros[SETTING_VALUE_MAX + 1];
    const struct bytes name = BYTES_LITERAL("large");
    const struct bytes value = bytes_of(zeros, sizeof(zeros));
    struct bytes stored;
    assert_int_equal(setting_put_encode(name, value, &w->body), ERR_TOO_LARGE);
    assert_int_equal(setting_put_large_encode(name, value, &w->body), ERR_OK);
    w->body.data[0] = LEVEL_FIRST;
    assert_int_equal(world_run(w, SETTING_CMD_PUT), ERR_TOO_LARGE);

    assert_int_equal(setting_put_large_encode(name, value, &w->body), ERR_OK);
    assert_int_equal(world_run(w, SETTING_CMD_PUT), ERR_OK);
    assert_int_equal(table_get(&w->txn, TABLE_SETTINGS, name, &stored), ERR_OK);
    assert_int_equal(setting_again_encode(name, stored, &w->body), ERR_OK);
    assert_int_equal(machine_level(&APP_MACHINE, SETTING_CMD_PUT, buf_bytes(&w->body)),
                     LEVEL_THIRD);
    assert_int_equal(world_run(w, SETTING_CMD_PUT), ERR_OK);
    assert_int_equal(setting_text(&w->txn, name, &stored), ERR_OK);
    assert_true(bytes_eq(stored, value));
}

static void a_replacement_needs_the_previous_value(void **state)
{
    struct world *w = *state;
    const struct bytes name = BYTES_LITERAL("some.name");
    const struct bytes first = BYTES_LITERAL("first");
    const struct bytes second = BYTES_LITERAL("second");
    struct bytes stored;
    assert_int_equal(setting_replace_encode(name, first, second, &w->body), ERR_OK);
    assert_int_equal(world_run(w, SETTING_CMD_PUT), ERR_CONFLICT);
    assert_int_equal(setting_put_encode(name, first, &w->body), ERR_OK);
    assert_int_equal(world_run(w, SETTING_CMD_PUT), ERR_OK);
    assert_int_equal(setting_replace_encode(name, first, second, &w->body), ERR_OK);
    assert_int_equal(world_run(w, SETTING_CMD_PUT), ERR_OK);
    assert_int_equal(setting_replace_encode(name, first, first, &w->body), ERR_OK);
    assert_int_equal(world_run(w, SETTING_CMD_PUT), ERR_CONFLICT);
    assert_int_equal(setting_text(&w->txn, name, &stored), ERR_OK);
    assert_true(bytes_eq(stored, second));
}

static struct level_raise_inputs view_of(struct world *w)
{
    struct level_raise_inputs view;
    assert_int_equal(level_raise_inputs_read(&w->txn, &view), ERR_OK);
    view.known = LEVEL_NEWEST;
    return view;
}

static void the_level_rises_after_an_hour_or_at_once_in_a_new_cluster(void **state)
{
    struct level_raise_inputs view = view_of(*state);
    view.known_since = CLK_S(10);
    assert_false(level_raise_is_due(&view, CLK_S(10) + LEVEL_RAISE_DELAY - 1));
    assert_true(level_raise_is_due(&view, CLK_S(10) + LEVEL_RAISE_DELAY));
    view.is_new = true;
    assert_true(level_raise_is_due(&view, CLK_S(10)));
    view.known = LEVEL_FIRST; /* of one member */
    assert_false(level_raise_is_due(&view, CLK_S(10) + LEVEL_RAISE_DELAY));
}

static void a_second_upgrade_starts_the_waiting_period_again(void **state)
{
    struct level_raise_inputs view = view_of(*state);
    struct common_feature_level known = {0};
    level_track_highest_common(&known, LEVEL_SECOND, CLK_S(10));
    level_track_highest_common(&known, LEVEL_SECOND, CLK_S(20));
    assert_int_equal(known.since, CLK_S(10));
    level_track_highest_common(&known, LEVEL_THIRD, LEVEL_RAISE_DELAY);
    view.known_since = known.since;
    assert_false(level_raise_is_due(&view, 2 * LEVEL_RAISE_DELAY - 1));
    assert_true(level_raise_is_due(&view, 2 * LEVEL_RAISE_DELAY));
}

static void a_hold_keeps_the_requested_level(void **state)
{
    struct world *w = *state;
    assert_int_equal(level_encode_hold_command(LEVEL_FIRST, &w->body), ERR_OK);
    assert_int_equal(world_run(w, SETTING_CMD_PUT), ERR_OK);
    struct level_raise_inputs view = view_of(w);
    assert_true(view.is_held);
    assert_false(level_raise_is_due(&view, 2 * LEVEL_RAISE_DELAY));
    assert_int_equal(level_raise_encode(2, &w->body), ERR_OK);
    assert_int_equal(world_run(w, SETTING_CMD_PUT), ERR_OK);
    assert_false(view_of(w).is_held); /* the next upgrade is another matter */
}

int main(void)
{
    static const struct CMUnitTest tests[] = {
        WORLD_TEST(a_raise_that_comes_late_lowers_nothing),
        WORLD_TEST(other_settings_are_no_level),
        WORLD_TEST(a_large_setting_needs_the_third_level_and_can_be_restored),
        WORLD_TEST(a_replacement_needs_the_previous_value),
        WORLD_TEST(the_level_rises_after_an_hour_or_at_once_in_a_new_cluster),
        WORLD_TEST(a_second_upgrade_starts_the_waiting_period_again),
        WORLD_TEST(a_hold_keeps_the_requested_level),
        cmocka_unit_test(a_command_is_of_the_level_of_its_kind_or_of_its_bodys_version),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
