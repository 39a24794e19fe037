/* Flap damping: holds an instance out of rotation for a while if its health changes too often.
 *
 * The discovery module keeps one flap_history for each instance that has failed recently. The code
 * is pure: the caller passes in the time.
 *
 *   1. A *fall* is a change from healthy to failing. At most one fall counts per FLAP_SPACING.
 *   2. A *hold* begins when cfg->falls falls occur within cfg->window. It begins at a fall, so the
 *      instance does not briefly get traffic when it next recovers.
 *   3. A fall during a hold is counted, but does not extend the hold.
 *   4. Each hold is twice as long as the previous hold, up to FLAP_GROWTH_MAX times the first.
 *   5. The history is discarded one window after the last fall and the end of the last hold. */
#ifndef FLAP_FLAP_H
#define FLAP_FLAP_H

#include "clk/clk.h"
#include "setting/setting.h"

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    FLAP_FALLS_MAX = SETTING_FLAP_FAILURES_MAX,
    FLAP_GROWTH_MAX = 16
};

#define FLAP_SPACING CLK_S(1)

struct flap_damping_cfg {
    uint32_t falls; /* failures that trigger a hold, at most FLAP_FALLS_MAX; 0 disables damping */
    clk_ns window;
    clk_ns hold; /* duration of the first hold */
};

/* The flap history of one instance. All zeros means healthy with no failures so far. */
struct flap_history {
    bool failing;
    uint32_t growth; /* multiplier of the last hold's duration; 0 if there was no hold */
    uint64_t count;  /* number of falls (changes from healthy to failing) */
    /* ring buffer: the time of fall n (from 0) is at n % FLAP_FALLS_MAX */
    clk_ns falls[FLAP_FALLS_MAX];
    clk_ns span;  /* time from the first to the last of the falls that caused the last hold */
    clk_ns until; /* end of the last hold */
};

/* Records the instance's current health. Returns true if this starts a hold (a period out of
 * rotation). */
bool flap_record_health(struct flap_history *flap, const struct flap_damping_cfg *cfg, bool failing,
                        clk_ns now);
bool flap_is_held_out_of_rotation(const struct flap_history *flap,
                                  const struct flap_damping_cfg *cfg, clk_ns now);
/* True if no past failure or hold matters any more, so that the history can be discarded. */
bool flap_history_is_expired(const struct flap_history *flap, const struct flap_damping_cfg *cfg,
                             clk_ns now);
/* True if one more instance may be held out of rotation, given that `held` instances already are
 * and `serving` others take their requests. The last instances are never held, and at most half
 * are, because overload is what makes many instances flap together. */
bool flap_may_hold_out_another(size_t held, size_t serving);

#endif
