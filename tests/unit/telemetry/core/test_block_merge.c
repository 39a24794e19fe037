/* The choice of blocks to merge, over months of ingestion in a model. */
#include "segment_placement/block_merge.h"
#include "test.h"

#include <string.h>

#define MIB UINT64_C(1048576)

enum {
    DAY_S = 86400, /* the model's times are in seconds */
    WINDOW_S = 31 * DAY_S,
    FILES_MAX = 256
};

struct model {
    struct merge_candidate files[FILES_MAX];
    size_t count;
    size_t most_files;
    uint64_t added_bytes;
    uint64_t merged_bytes;
};

static void merge_all(struct model *model, int64_t now)
{
    const struct merge_policy policy = {.now = now, .window = WINDOW_S, .bytes_max = 1024 * MIB};
    for (;;) {
        const struct merge_run run = block_merge_choose(model->files, model->count, &policy);
        if (run.count == 0) {
            return;
        }
        struct merge_candidate *first = &model->files[run.first];
        const struct merge_candidate *last = first + run.count - 1;
        assert_int_equal(first->newest / WINDOW_S, last->newest / WINDOW_S);
        assert_true(run.bytes <= policy.bytes_max);
        *first = (struct merge_candidate){.newest = last->newest, .bytes = run.bytes};
        model->count -= run.count - 1;
        memmove(first + 1, last + 1, (model->count - run.first - 1) * sizeof(*first));
        model->merged_bytes += run.bytes;
    }
}

/* Adds a block of about `bytes` in each interval. */
static void ingest(struct model *model, int64_t days, int64_t interval_s, uint64_t bytes)
{
    for (int64_t now = 0; now < days * DAY_S; now += interval_s) {
        const uint64_t size = bytes + ((uint64_t)now * 7919 % 101 * bytes / 500);
        assert_true(model->count < FILES_MAX);
        model->files[model->count++] = (struct merge_candidate){.newest = now, .bytes = size};
        model->added_bytes += size;
        merge_all(model, now);
        model->most_files = model->count > model->most_files ? model->count : model->most_files;
    }
}

static void a_busy_month_leaves_tens_of_files(void **state)
{
    (void)state;
    static struct model model;
    ingest(&model, 30, 600, 4 * MIB);
    assert_in_range(model.most_files, 1, 50);
    assert_in_range(model.merged_bytes / model.added_bytes, 1, 4);
}

static void thirteen_quiet_months_leave_tens_of_files(void **state)
{
    (void)state;
    static struct model model;
    ingest(&model, 397, 7200, MIB / 8);
    assert_in_range(model.most_files, 1, 50);
    assert_in_range(model.merged_bytes / model.added_bytes, 1, 6);
}

static void a_past_window_is_finished_only_when_no_more_data_arrives(void **state)
{
    (void)state;
    struct merge_candidate files[] = {{.newest = 1, .bytes = 100},
                                      {.newest = 2, .bytes = 25, .is_recent = true}};
    const struct merge_policy policy = {.now = WINDOW_S, .window = WINDOW_S, .bytes_max = 125};
    assert_int_equal(block_merge_choose(files, 2, &policy).count, 0);
    files[1].is_recent = false;
    assert_int_equal(block_merge_choose(files, 2, &policy).count, 2);
    files[1].bytes = 24; /* too little to rewrite the other block for */
    assert_int_equal(block_merge_choose(files, 2, &policy).count, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_busy_month_leaves_tens_of_files),
        cmocka_unit_test(thirteen_quiet_months_leave_tens_of_files),
        cmocka_unit_test(a_past_window_is_finished_only_when_no_more_data_arrives),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
