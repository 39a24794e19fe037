/* Implements flap damping: counts an instance's failures and decides when it is held out of
 * rotation. */
#include "flap/flap.h"

#include "check/check.h"

/* Returns the time of an earlier fall (change to failing). `back` is 1 for the most recent fall. */
static clk_ns nth_last_failure_time(const struct flap_history *flap, uint32_t back)
{
    return flap->falls[(flap->count - back) % FLAP_FALLS_MAX];
}

bool flap_is_held_out_of_rotation(const struct flap_history *flap,
                                  const struct flap_damping_cfg *cfg, clk_ns now)
{
    return cfg->falls > 0 && now < flap->until;
}

bool flap_history_is_expired(const struct flap_history *flap, const struct flap_damping_cfg *cfg,
                             clk_ns now)
{
    if (cfg->falls == 0 || flap->count == 0) {
        return true;
    }
    clk_ns last = nth_last_failure_time(flap, 1);
    return now > (last > flap->until ? last : flap->until) + cfg->window;
}

bool flap_record_health(struct flap_history *flap, const struct flap_damping_cfg *cfg, bool failing,
                        clk_ns now)
{
    CHECK(cfg->falls <= FLAP_FALLS_MAX);
    bool falls = failing && !flap->failing;
    if (flap_history_is_expired(flap, cfg, now)) {
        *flap = (struct flap_history){.failing = failing};
    }
    flap->failing = failing;
    if (!falls || cfg->falls == 0 ||
        (flap->count > 0 && now < nth_last_failure_time(flap, 1) + FLAP_SPACING)) {
        return false;
    }
    flap->falls[flap->count++ % FLAP_FALLS_MAX] = now;
    if (now < flap->until || flap->count < cfg->falls ||
        now - nth_last_failure_time(flap, cfg->falls) > cfg->window) {
        return false;
    }
    flap->growth = flap->growth == 0 ? 1 : 2 * flap->growth;
    flap->growth = flap->growth < FLAP_GROWTH_MAX ? flap->growth : FLAP_GROWTH_MAX;
    flap->span = now - nth_last_failure_time(flap, cfg->falls);
    flap->until = now + flap->growth * cfg->hold;
    return true;
}

bool flap_may_hold_out_another(size_t held, size_t serving)
{
    return held < serving;
}
