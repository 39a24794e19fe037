/* Prints the progress of a long command from a separate thread. See cli_progress.h. */
#include "cli_common/cli_progress.h"

#include <errno.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <time.h>

enum {
    FIRST_REPORT_S = 3,
    INTERVAL_S = 5,
    STEP_MAX = 256,
    MIB = 1024 * 1024
};

static struct {
    pthread_mutex_t lock;
    pthread_cond_t stopped;
    pthread_t thread;
    bool is_running;
    const char *title;
    char step[STEP_MAX];
    uint64_t bytes;
    uint64_t total_bytes;
    pthread_mutex_t poll_lock; /* guards the next two fields, and is held while `update` runs */
    void (*update)(void *context);
    void *context;
} report = {.lock = PTHREAD_MUTEX_INITIALIZER,
            .poll_lock = PTHREAD_MUTEX_INITIALIZER,
            .stopped = PTHREAD_COND_INITIALIZER};

static void print_step(long elapsed_s)
{
    char amount[64] = "";
    if (report.total_bytes > 0) {
        (void)snprintf(amount, sizeof(amount), ", %.1f of %.1f MiB", (double)report.bytes / MIB,
                       (double)report.total_bytes / MIB);
    } else if (report.bytes > 0) {
        (void)snprintf(amount, sizeof(amount), ", %.1f MiB", (double)report.bytes / MIB);
    }
    (void)fprintf(stderr, "%s: %s%s (%ld s elapsed)\n", report.title, report.step, amount,
                  elapsed_s);
}

/* Releases report.lock meanwhile, because the callback needs it. */
static void call_progress_update_callback(void)
{
    (void)pthread_mutex_unlock(&report.lock);
    (void)pthread_mutex_lock(&report.poll_lock);
    if (report.update != NULL) {
        report.update(report.context);
    }
    (void)pthread_mutex_unlock(&report.poll_lock);
    (void)pthread_mutex_lock(&report.lock);
}

static void *print_until_stopped(void *unused)
{
    struct timespec start;
    (void)unused;
    (void)clock_gettime(CLOCK_MONOTONIC, &start);
    struct timespec due = {start.tv_sec + FIRST_REPORT_S, start.tv_nsec};
    (void)pthread_mutex_lock(&report.lock);
    while (report.is_running) {
        if (pthread_cond_clockwait(&report.stopped, &report.lock, CLOCK_MONOTONIC, &due) ==
                ETIMEDOUT &&
            report.is_running) {
            call_progress_update_callback();
            (void)clock_gettime(CLOCK_MONOTONIC, &due);
            print_step((long)(due.tv_sec - start.tv_sec));
            due.tv_sec += INTERVAL_S;
        }
    }
    (void)pthread_mutex_unlock(&report.lock);
    return NULL;
}

void cli_progress_start(const char *title)
{
    cli_progress_stop();
    cli_progress_step(0, "starting");
    report.title = title;
    report.is_running = true;
    /* The command works without the report. */
    if (pthread_create(&report.thread, NULL, print_until_stopped, NULL) != 0) {
        report.is_running = false;
    }
}

void cli_progress_step(uint64_t total_bytes, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    (void)pthread_mutex_lock(&report.lock);
    (void)vsnprintf(report.step, sizeof(report.step), format, args);
    report.bytes = 0;
    report.total_bytes = total_bytes;
    (void)pthread_mutex_unlock(&report.lock);
    va_end(args);
}

void cli_progress_add(uint64_t bytes)
{
    (void)pthread_mutex_lock(&report.lock);
    report.bytes += bytes;
    (void)pthread_mutex_unlock(&report.lock);
}

void cli_progress_poll(void (*update)(void *context), void *context)
{
    (void)pthread_mutex_lock(&report.poll_lock);
    report.update = update;
    report.context = context;
    (void)pthread_mutex_unlock(&report.poll_lock);
}

void cli_progress_stop(void)
{
    if (!report.is_running) {
        return;
    }
    (void)pthread_mutex_lock(&report.lock);
    report.is_running = false;
    (void)pthread_cond_signal(&report.stopped);
    (void)pthread_mutex_unlock(&report.lock);
    (void)pthread_join(report.thread, NULL);
}
