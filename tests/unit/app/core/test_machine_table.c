/* Tests of the state machine's table: the rows that the subsystems export, and their hooks. */
#include "app_machine/app_machine.h"

#include "gc/gc.h"
#include "level/level.h"
#include "machine_hooks/machine_hooks.h"
#include "world.h"

/* Fails if a row is at the wrong position in its array, or if two subsystems share a family. */
static void every_row_is_found_under_its_kind(void **state)
{
    (void)state;
    for (size_t i = 0; APP_MACHINE.subsystems[i] != NULL; i++) {
        for (size_t number = 0; number < MACHINE_FAMILIES; number++) {
            const struct machine_command_family *family =
                &APP_MACHINE.subsystems[i]->families[number];
            for (size_t k = 0; k < family->count; k++) {
                const struct machine_kind *row = &family->kinds[k];
                assert_ptr_equal(machine_kind_find(&APP_MACHINE, row->kind), row);
                assert_in_range(row->level, LEVEL_FIRST, LEVEL_NEWEST);
                assert_true(row->name != NULL && row->apply != NULL);
            }
        }
    }
}

static void lookup_never_returns_the_row_of_another_kind(void **state)
{
    (void)state;
    for (uint32_t kind = 0; kind <= UINT16_MAX; kind++) {
        const struct machine_kind *row = machine_kind_find(&APP_MACHINE, (uint16_t)kind);
        assert_true(row == NULL || row->kind == kind);
    }
}

/* A second subsystem's callback would be ignored, and a missing one would disable a feature. */
static void each_exclusive_hook_is_set_by_exactly_one_subsystem(void **state)
{
    (void)state;
    int counts[7] = {0};
    for (size_t i = 0; APP_MACHINE.subsystems[i] != NULL; i++) {
        const struct machine_hooks *hooks = APP_MACHINE.subsystems[i]->hooks;
        if (hooks != NULL) {
            counts[0] += hooks->encode_message != NULL;
            counts[1] += hooks->merge != NULL;
            counts[2] += hooks->has_deployed != NULL;
            counts[3] += hooks->count_streams != NULL;
            counts[4] += hooks->check_owner_after != NULL;
            counts[5] += hooks->owns_checks != NULL;
            counts[6] += hooks->encode_reassign != NULL;
        }
    }
    for (size_t i = 0; i < COUNT_OF(counts); i++) {
        assert_int_equal(counts[i], 1);
    }
}

static enum err reply_a(struct apply *a, struct table_allowance *left)
{
    (void)left;
    return buf_append(a->reply, BYTES_LITERAL("a"));
}

static enum err reply_b_and_spend(struct apply *a, struct table_allowance *left)
{
    table_spend(left, 1, 0);
    return buf_append(a->reply, BYTES_LITERAL("b"));
}

static void garbage_is_collected_by_rank_until_the_allowance_is_spent(void **state)
{
    struct world *w = *state;
    static const struct machine_hooks first = {.gc[1].collect = reply_b_and_spend,
                                               .gc[3].collect = reply_a};
    static const struct machine_hooks second = {.gc[0].collect = reply_a,
                                                .gc[2].collect = reply_b_and_spend};
    static const struct machine_subsystem_commands subsystems[] = {{.hooks = &first},
                                                                   {.hooks = &second}};
    static const struct machine_table table = {{&RAFT_MACHINE, &subsystems[0], &subsystems[1]}};
    struct apply_result result = {.err = ERR_OK};
    struct apply a = {.machine = &table, .reply = &w->command, .result = &result};
    assert_int_equal(gc_step_encode(2, &w->body), ERR_OK);
    assert_int_equal(gc_apply(&a, GC_CMD_STEP, buf_bytes(&w->body)), ERR_OK);
    assert_true(bytes_eq_str(buf_bytes(&w->command), "abb"));
    assert_int_equal(result.value, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_row_is_found_under_its_kind),
        cmocka_unit_test(lookup_never_returns_the_row_of_another_kind),
        cmocka_unit_test(each_exclusive_hook_is_set_by_exactly_one_subsystem),
        WORLD_TEST(garbage_is_collected_by_rank_until_the_allowance_is_spent),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
