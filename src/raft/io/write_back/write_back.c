/* Makes passes over the state file. A pass consists of short jobs, so that other jobs of the same
 * rank get their turn. */
#include "write_back/write_back.h"

#include "jobs/jobs.h"
#include "loop/loop.h"
#include "mem/mem.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#define CHECK_EVERY CLK_S(1)
#define JOB_TIME    CLK_MS(50)
#define PAUSE_MIN   CLK_MS(1)
#define WRITE_MIN   CLK_US(100) /* a faster step has found no dirty page */

enum {
    STEP_BYTES = 1024 * 1024,
    PAUSE_FACTOR = 3,                  /* a pass takes at most a quarter of the disk's time */
    FILE_BYTES_MIN = 16 * 1024 * 1024, /* the burst of a smaller file is harmless */
    PASS_ENTRIES_MIN = 32,
    /* A bulk load dirties pages faster than any pass cleans them, and would only be slowed down. */
    BULK_ENTRIES_PER_S = 10000
};

struct write_back {
    struct write_back_cfg cfg;
    struct loop_timer timer;
    struct job job;
    int fd;
    clk_ns checked_at;
    uint64_t entries_at_check;
    uint64_t entries_at_pass;
    /* A running job owns these two fields. */
    uint64_t offset;
    uint64_t end;
};

/* sync_file_range leaves the data in the disk's cache, where the next sync of the log would have to
 * wait for all of it. msync also flushes that cache, but unlike fdatasync writes no other range. */
static void flush_step(const struct write_back *pacer)
{
    void *range = mmap(NULL, STEP_BYTES, PROT_READ, MAP_SHARED, pacer->fd, (off_t)pacer->offset);
    if (range != MAP_FAILED) {
        (void)msync(range, STEP_BYTES, MS_SYNC);
        (void)munmap(range, STEP_BYTES);
    }
}

static void write_steps(struct job *job)
{
    struct write_back *pacer = CONTAINER_OF(job, struct write_back, job);
    const clk_ns until = loop_clock() + JOB_TIME;
    clk_ns pause = 0;
    for (clk_ns now; pacer->offset < pacer->end && (now = loop_clock()) < until;) {
        (void)sync_file_range(pacer->fd, (off_t)pacer->offset, STEP_BYTES,
                              SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER);
        if (loop_clock() - now >= WRITE_MIN) {
            flush_step(pacer);
        }
        pacer->offset += STEP_BYTES;
        /* A shutdown waits for this job, so a stalled disk must not cause a long pause. */
        pause += min_u64(loop_clock() - now, JOB_TIME) * PAUSE_FACTOR;
        if (pause >= PAUSE_MIN) {
            (void)usleep((useconds_t)(pause / CLK_US(1)));
            pause = 0;
        }
    }
}

/* Starts a pass if one is due, and abandons the current pass during a bulk load. */
static void check_activity(struct write_back *pacer, clk_ns now)
{
    const struct write_back_activity activity = pacer->cfg.get_activity(pacer->cfg.self);
    const uint64_t bulk_entries = BULK_ENTRIES_PER_S * (now - pacer->checked_at) / CLK_S(1);
    if (activity.entries - pacer->entries_at_check > bulk_entries) {
        pacer->end = 0;
    } else if (pacer->offset >= pacer->end && activity.used_bytes >= FILE_BYTES_MIN &&
               activity.entries - pacer->entries_at_pass >= PASS_ENTRIES_MIN) {
        pacer->entries_at_pass = activity.entries;
        pacer->offset = 0;
        pacer->end = activity.used_bytes;
    }
    pacer->entries_at_check = activity.entries;
    pacer->checked_at = now;
}

static void continue_pass(struct loop_timer *timer)
{
    struct write_back *pacer = CONTAINER_OF(timer, struct write_back, timer);
    const clk_ns now = loop_now(pacer->cfg.loop);
    if (now - pacer->checked_at >= CHECK_EVERY / 2) {
        check_activity(pacer, now);
    }
    if (pacer->offset >= pacer->end || jobs_run(pacer->cfg.jobs, &pacer->job) != ERR_OK) {
        loop_timer_round(pacer->cfg.loop, timer, CHECK_EVERY, continue_pass);
    }
}

/* jobs_free also calls this function, which therefore must not submit the next job itself. */
static void on_steps_written(struct job *job)
{
    struct write_back *pacer = CONTAINER_OF(job, struct write_back, job);
    if (pacer->offset < pacer->end) {
        loop_timer_after(pacer->cfg.loop, &pacer->timer, 0, continue_pass);
    } else {
        loop_timer_round(pacer->cfg.loop, &pacer->timer, CHECK_EVERY, continue_pass);
    }
}

struct write_back *write_back_start(const char *data_dir, const struct write_back_cfg *cfg)
{
    const int dir_fd = open(data_dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (dir_fd < 0) {
        return NULL;
    }
    /* msync ignores the mapping of a read-only descriptor. */
    const int fd = openat(dir_fd, "state/data.mdb", O_RDWR | O_CLOEXEC);
    (void)close(dir_fd);
    if (fd < 0) {
        return NULL;
    }
    struct write_back *pacer = mem_alloc(sizeof(*pacer));
    *pacer = (struct write_back){
        .cfg = *cfg,
        .job = {.work = write_steps, .done = on_steps_written, .rank = JOB_LOOK},
        .fd = fd,
        .checked_at = loop_now(cfg->loop)};
    loop_timer_round(cfg->loop, &pacer->timer, CHECK_EVERY, continue_pass);
    return pacer;
}

void write_back_free(struct write_back *pacer)
{
    if (pacer != NULL) {
        loop_timer_cancel(pacer->cfg.loop, &pacer->timer);
        (void)close(pacer->fd);
        mem_free(pacer);
    }
}
