/* Quiet times: see quiet.h. Looks at the process' CPU time once per second. */
#include "wiring/quiet.h"

#include "check/check.h"
#include "mem/mem.h"

#include <sys/resource.h>
#include <time.h>

#define LOOK_EVERY CLK_S(1)
#define CALM       (LOOK_EVERY / 20) /* CPU time of all threads between two looks, at most */

enum {
    CALM_LOOKS = 2,
    /* The Raft entry cache is also freed after two idle seconds, possibly just after the heap was
     * trimmed. The heap is therefore trimmed on the next two checks as well. */
    CALM_LOOKS_LAST = 4,
    /* Periodic work of an idle node uses free pages again. The heap is trimmed after this many
     * further page faults. */
    FAULTS_PER_TRIM = 64,
    /* A trim holds the heap's lock, so such a further trim waits for this many times the duration
     * of the previous one. */
    TRIM_PAUSE_FACTOR = 1000
};

static clk_ns cpu_time(void)
{
    struct timespec ts;
    int rc = clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &ts);
    CHECK(rc == 0);
    return CLK_S(ts.tv_sec) + (clk_ns)ts.tv_nsec;
}

static long page_faults(void)
{
    struct rusage usage = {0};
    (void)getrusage(RUSAGE_SELF, &usage);
    return usage.ru_minflt;
}

static bool is_trim_due(const struct quiet *quiet)
{
    if (quiet->calm_for <= CALM_LOOKS_LAST) {
        return quiet->calm_for >= CALM_LOOKS;
    }
    return loop_now(quiet->loop) >= quiet->trim_again_at &&
           page_faults() - quiet->faults >= FAULTS_PER_TRIM;
}

static void on_look(struct loop_timer *timer)
{
    struct quiet *quiet = CONTAINER_OF(timer, struct quiet, timer);
    clk_ns now = cpu_time();
    quiet->calm_for = now - quiet->cpu > CALM ? 0 : quiet->calm_for + 1;
    quiet->cpu = now;
    if (is_trim_due(quiet)) {
        mem_give_back();
        quiet->faults = page_faults();
        quiet->trim_again_at = loop_now(quiet->loop) + TRIM_PAUSE_FACTOR * (cpu_time() - now);
    }
    loop_timer_set(quiet->loop, timer, loop_now(quiet->loop) + LOOK_EVERY, on_look);
}

void quiet_start(struct quiet *quiet, struct loop *loop)
{
    *quiet = (struct quiet){.loop = loop, .cpu = cpu_time()};
    loop_timer_set(loop, &quiet->timer, loop_now(loop) + LOOK_EVERY, on_look);
}

void quiet_stop(struct quiet *quiet)
{
    if (quiet->loop != NULL) {
        loop_timer_cancel(quiet->loop, &quiet->timer);
    }
}
