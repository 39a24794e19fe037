/* Implements the cluster-agreed clocks of this process. Each clock is the machine's uptime plus a
 * published base value. */
#include "clk/clk_now.h"

#include "check/check.h"

#include <stdatomic.h>
#include <stdbool.h>
#include <time.h>

static struct {
    atomic_bool is_published;
    _Atomic int64_t wall_base;
    _Atomic int64_t cluster_base;
    _Atomic int64_t offset_ms;
    _Atomic clk_ms meta_lead_ms;
} shared;

void clk_publish_cluster_offsets(const struct clk_cluster_clock_offsets *agreed)
{
    atomic_store(&shared.wall_base, agreed->wall_base);
    atomic_store(&shared.cluster_base, agreed->cluster_base);
    atomic_store(&shared.offset_ms, agreed->offset_ms);
    atomic_store(&shared.meta_lead_ms, agreed->meta_lead_ms);
    atomic_store(&shared.is_published, true);
}

static int64_t read_clock_us(clockid_t id)
{
    struct timespec now;
    CHECK(clock_gettime(id, &now) == 0); /* fails only for an unknown clock ID */
    return (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

int64_t clk_uptime_us(void)
{
    return read_clock_us(CLOCK_BOOTTIME);
}

int64_t clk_machine_us(void)
{
    return read_clock_us(CLOCK_REALTIME);
}

static clk_ms read_agreed_clock_ms(const _Atomic int64_t *base)
{
    const int64_t now_us =
        atomic_load(&shared.is_published) ? clk_uptime_us() + atomic_load(base) : clk_machine_us();
    return now_us >= 1000 ? (clk_ms)(now_us / 1000) : 1;
}

clk_ms clk_wall_ms(void)
{
    return read_agreed_clock_ms(&shared.wall_base);
}

clk_ms clk_cluster_ms(void)
{
    return read_agreed_clock_ms(&shared.cluster_base);
}

clk_ms clk_meta_ms(void)
{
    return clk_cluster_ms() + atomic_load(&shared.meta_lead_ms);
}

int64_t clk_cluster_offset_ms(void)
{
    return atomic_load(&shared.offset_ms);
}

int64_t clk_meta_offset_ms(void)
{
    return clk_cluster_offset_ms() - (int64_t)atomic_load(&shared.meta_lead_ms);
}

uint64_t clk_shift(uint64_t time, int64_t by)
{
    if (time == 0) {
        return 0;
    }
    if (by >= 0) {
        return time <= UINT64_MAX - (uint64_t)by ? time + (uint64_t)by : UINT64_MAX;
    }
    const uint64_t back = 0 - (uint64_t)by;
    return time > back ? time - back : 1;
}

clk_ms clk_meta_date(clk_ms time_ms)
{
    return clk_shift(time_ms, clk_meta_offset_ms());
}
