/* One disk for all: who owes what, in which order. */
#include "disk_budget/log_budget.h"
#include "test.h"

#include "disk_budget/disk_budget.h"

enum {
    RESERVE = 3200
};

/* The uses that owe something. */
static unsigned uses_that_must_free_space(struct disk_budget_bytes_to_free *budget,
                                          uint64_t free_bytes)
{
    unsigned uses = 0;
    budget_see(budget, free_bytes, RESERVE);
    for (unsigned use = 0; use < BUDGET_USES; use++) {
        uses |= budget->owes[use] > 0 ? 1u << use : 0;
    }
    return uses;
}

static void each_use_frees_space_before_the_next(void **state)
{
    (void)state;
    struct disk_budget_bytes_to_free budget = {{0}};
    const unsigned logs = 1u << BUDGET_LOGS;
    const unsigned releases = logs | 1u << BUDGET_RELEASES;
    const unsigned streams = releases | 1u << BUDGET_STREAMS;
    assert_int_equal(uses_that_must_free_space(&budget, 6400), 0);
    assert_int_equal(uses_that_must_free_space(&budget, 6399), logs);
    assert_int_equal(uses_that_must_free_space(&budget, 4799), releases);
    assert_int_equal(uses_that_must_free_space(&budget, 3999), streams);
    assert_int_equal(uses_that_must_free_space(&budget, 3200), streams);
    assert_int_equal(uses_that_must_free_space(&budget, 3199), streams | 1u << BUDGET_STATE);
}

static void a_use_frees_slightly_more_than_required(void **state)
{
    (void)state;
    struct disk_budget_bytes_to_free budget = {{0}};
    budget_see(&budget, RESERVE - 1, RESERVE);
    assert_int_equal(budget.owes[BUDGET_STATE], 1);
    budget_see(&budget, RESERVE, RESERVE);
    assert_int_equal(budget.owes[BUDGET_STATE], 100);
    budget_see(&budget, RESERVE + 100, RESERVE);
    assert_int_equal(budget.owes[BUDGET_STATE], 0);
    budget_see(&budget, RESERVE, RESERVE);
    assert_int_equal(budget.owes[BUDGET_STATE], 0);
}

static void a_needed_release_fits_when_publishes_are_rejected(void **state)
{
    (void)state;
    const uint64_t mib = (uint64_t)1024 * 1024;
    const uint64_t reserve = 128 * mib;
    assert_int_equal(budget_min_free_for_new_release(1000 * mib, reserve), 164 * mib);
    assert_int_equal(budget_min_free_for_new_release(170 * mib, reserve), 138 * mib);
    assert_int_equal(budget_min_free_for_new_release(150 * mib, reserve), reserve);
    assert_int_equal(budget_min_free_for_new_release(100 * mib, reserve), 92 * mib);
    assert_int_equal(budget_min_free_for_new_release(1 * mib, reserve), 32 * mib);
}

static void the_warning_comes_early_on_a_large_disk_and_never_after_two_reserves(void **state)
{
    (void)state;
    const uint64_t mib = UINT64_C(1) << 20;
    assert_int_equal(budget_warning_bytes(500000 * mib, 128 * mib), 2048 * mib);
    assert_int_equal(budget_warning_bytes(20000 * mib, 128 * mib), 1000 * mib);
    assert_int_equal(budget_warning_bytes(1000 * mib, 128 * mib), 256 * mib);
    assert_int_equal(budget_warning_bytes(500000 * mib, 3000 * mib), 6000 * mib);
}

static void backups_stop_before_the_warning(void **state)
{
    (void)state;
    const uint64_t mib = UINT64_C(1) << 20;
    assert_int_equal(budget_min_free_for_backups(500000 * mib, 128 * mib), 16384 * mib);
    assert_int_equal(budget_min_free_for_backups(20000 * mib, 128 * mib), 2000 * mib);
    assert_int_equal(budget_min_free_for_backups(1000 * mib, 128 * mib), 384 * mib);
}

static void logs_leave_space_for_backups_but_keep_a_share(void **state)
{
    (void)state;
    const uint64_t mib = UINT64_C(1) << 20;
    assert_int_equal(budget_limit_for_logs(10256 * mib, 20000 * mib, 128 * mib), 8000 * mib);
    assert_int_equal(budget_limit_for_logs(2280 * mib, 20000 * mib, 128 * mib), 1524 * mib);
    assert_int_equal(budget_limit_for_logs(756 * mib, 20000 * mib, 128 * mib), 500 * mib);
    assert_int_equal(budget_limit_for_logs(100 * mib, 20000 * mib, 128 * mib), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_use_frees_space_before_the_next),
        cmocka_unit_test(a_use_frees_slightly_more_than_required),
        cmocka_unit_test(a_needed_release_fits_when_publishes_are_rejected),
        cmocka_unit_test(the_warning_comes_early_on_a_large_disk_and_never_after_two_reserves),
        cmocka_unit_test(backups_stop_before_the_warning),
        cmocka_unit_test(logs_leave_space_for_backups_but_keep_a_share),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
