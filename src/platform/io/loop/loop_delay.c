/* Implements the delay monitor of event loops; see loop_delay.h. Each loop reads its own copy of
 * the monitor, so a turn takes the lock only after a delay. */
#include "loop/loop_delay.h"

#include "loop/loop_priv.h"
#include "mem/mem.h"
#include "mutex/mutex.h"

void loop_delays_init(struct loop *loop)
{
    loop->delays.monitor = mem_alloc(sizeof(*loop->delays.monitor));
    *loop->delays.monitor =
        (struct loop_delay_monitor){.lock = PTHREAD_MUTEX_INITIALIZER, .loop_count = 1};
}

void loop_delays_done(struct loop *loop)
{
    struct loop_delay_monitor *monitor = loop->delays.monitor;
    mutex_lock(&monitor->lock);
    const bool is_last = --monitor->loop_count == 0;
    mutex_unlock(&monitor->lock);
    if (is_last) {
        (void)pthread_mutex_destroy(&monitor->lock);
        mem_free(monitor);
    }
}

void loop_share_delays(struct loop *loop, struct loop *other)
{
    CHECK(!loop->bound);
    loop_delays_done(loop);
    loop->delays.monitor = other->delays.monitor;
    mutex_lock(&loop->delays.monitor->lock);
    loop->delays.monitor->loop_count++;
    mutex_unlock(&loop->delays.monitor->lock);
}

const struct suspicion_local_stall_clock *loop_local_stall_clock(const struct loop *loop)
{
    return &loop->delays.copy;
}

void loop_delays_update(struct loop *loop, clk_ns due, clk_ns now)
{
    struct loop_delay_monitor *monitor = loop->delays.monitor;
    const bool is_late = now > due && now - due >= SUSPICION_DELAY_MIN;
    if (!is_late && atomic_load_explicit(&monitor->slow_until, memory_order_relaxed) ==
                        loop->delays.copy.slow_until) {
        return;
    }
    mutex_lock(&monitor->lock);
    suspicion_record_local_stall(&monitor->suspicion, due, now);
    loop->delays.copy = monitor->suspicion;
    atomic_store_explicit(&monitor->slow_until, monitor->suspicion.slow_until,
                          memory_order_relaxed);
    mutex_unlock(&monitor->lock);
}
