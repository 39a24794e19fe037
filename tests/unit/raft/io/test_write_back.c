/* Tests when and in which steps the state file is written back. The sync calls are replaced. */
#include "jobs/jobs.h"
#include "loop_test.h"
#include "test_dir.h"
#include "write_back/write_back.h"

#include <fcntl.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    MIB = 1024 * 1024
};

static _Atomic uint64_t written_bytes;
static _Atomic uint64_t flushed_bytes;
static atomic_bool has_bad_step;

int __wrap_sync_file_range(int fd, off_t offset, off_t bytes, unsigned flags);
int __wrap_msync(void *range, size_t bytes, int flags);

int __wrap_sync_file_range(int fd, off_t offset, off_t bytes, unsigned flags)
{
    if ((uint64_t)offset != written_bytes || flushed_bytes != written_bytes || bytes != MIB ||
        (flags & SYNC_FILE_RANGE_WAIT_AFTER) == 0 || (fcntl(fd, F_GETFL) & O_ACCMODE) != O_RDWR) {
        has_bad_step = true;
    }
    written_bytes += (uint64_t)bytes;
    /* As long as a disk takes for dirty pages. */
    for (const clk_ns until = loop_clock() + CLK_US(200); loop_clock() < until;) {
    }
    return 0;
}

int __wrap_msync(void *range, size_t bytes, int flags)
{
    (void)range;
    flushed_bytes += flags == MS_SYNC ? bytes : 0;
    return 0;
}

/* A small file, then a bulk load, then rest. No pass can begin before the last report. */
static struct write_back_activity report_activity(void *self)
{
    static const struct write_back_activity reports[] = {
        {1 * MIB, 100}, {20 * MIB, 100000000}, {32 * MIB, 100000000}};
    size_t *count = self;
    if (*count < COUNT_OF(reports)) {
        assert_int_equal(written_bytes, 0);
        ++*count;
    }
    return reports[*count - 1];
}

static void large_file_is_written_in_steps_after_a_bulk_load(void **state)
{
    (void)state;
    char path[256];
    test_make_dir(path, sizeof(path));
    const int dir = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    assert_int_equal(mkdirat(dir, "state", 0700), 0);
    assert_int_equal(mknodat(dir, "state/data.mdb", S_IFREG | 0600, 0), 0);
    size_t reports = 0;
    struct loop *loop = test_loop();
    struct workers *workers = workers_new();
    const struct write_back_cfg cfg = {loop, jobs_new(workers, loop), report_activity, &reports};
    struct write_back *pacer = write_back_start(path, &cfg);
    assert_non_null(pacer);
    for (const clk_ns until = loop_clock() + CLK_S(30); written_bytes < 32 * MIB;) {
        assert_true(loop_clock() < until);
        loop_turn(loop, CLK_MS(100));
    }
    jobs_free(cfg.jobs);
    assert_false(has_bad_step);
    write_back_free(pacer);
    workers_free(workers);
    loop_free(loop);
    assert_int_equal(unlinkat(dir, "state/data.mdb", 0), 0);
    assert_int_equal(unlinkat(dir, "state", AT_REMOVEDIR), 0);
    assert_int_equal(close(dir), 0);
    assert_int_equal(rmdir(path), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(large_file_is_written_in_steps_after_a_bulk_load),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
