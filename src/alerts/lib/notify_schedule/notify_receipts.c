/* Compares an alert with what its receivers have accepted. See notify_receipts.h. */
#include "notify_schedule/notify_receipts.h"

void notify_receipts_update(struct notify_receipts *receipts, bool is_resolved, bool is_silenced)
{
    receipts->is_resolved = is_resolved;
    receipts->is_silenced = is_silenced;
    receipts->resolved = is_resolved ? receipts->resolved : 0;
}

uint64_t notify_receipts_listed(const struct notify_receipts *receipts)
{
    const uint64_t routed = receipts->is_silenced ? 0 : receipts->routed;
    return receipts->is_resolved ? (routed | receipts->firing) & ~receipts->resolved : routed;
}

uint64_t notify_receipts_changed(const struct notify_receipts *receipts)
{
    return notify_receipts_listed(receipts) & ~(receipts->is_resolved ? 0 : receipts->firing);
}

uint64_t notify_receipts_due(const struct notify_receipts *receipts)
{
    return notify_receipts_changed(receipts) |
           (notify_receipts_listed(receipts) & receipts->repeated);
}

void notify_receipts_send(struct notify_receipts *receipts, uint64_t receiver, bool as_resolved)
{
    *(as_resolved ? &receipts->sent_resolved : &receipts->sent_firing) |= receiver;
}

void notify_receipts_finish(struct notify_receipts *receipts, uint64_t receiver, bool is_accepted)
{
    const uint64_t firing = is_accepted ? receipts->sent_firing & receiver : 0;
    const uint64_t resolved = is_accepted ? receipts->sent_resolved & receiver : 0;
    receipts->firing = (receipts->firing | firing) & ~resolved;
    receipts->resolved = (receipts->resolved | resolved) & ~firing;
    receipts->repeated &= ~(firing | resolved);
    receipts->sent_firing &= ~receiver;
    receipts->sent_resolved &= ~receiver;
}

bool notify_receipts_abandon(struct notify_receipts *receipts, uint64_t age_ms, uint64_t orphaned)
{
    const uint64_t expired = age_ms >= NOTIFY_RESOLUTION_MAX_MS ? UINT64_MAX
                             : age_ms >= NOTIFY_ORPHANED_MAX_MS ? orphaned
                                                                : 0;
    const uint64_t lost = receipts->is_resolved ? notify_receipts_listed(receipts) & expired : 0;
    receipts->firing &= ~lost;
    receipts->resolved |= lost;
    return lost != 0;
}

void notify_receipts_forget(struct notify_receipts *receipts, uint64_t receivers)
{
    notify_receipts_finish(receipts, receivers, false);
    receipts->firing &= ~receivers;
    receipts->resolved &= ~receivers;
    receipts->repeated &= ~receivers;
}

enum notify_summary notify_receipts_summary(const struct notify_receipts *receipts)
{
    if (receipts->is_resolved) {
        return notify_receipts_listed(receipts) == 0          ? NOTIFY_SUMMARY_RESOLVED
               : (receipts->firing | receipts->resolved) != 0 ? NOTIFY_SUMMARY_FIRING
                                                              : NOTIFY_SUMMARY_UNKNOWN;
    }
    return receipts->firing != 0 && (receipts->routed & ~receipts->firing) == 0
               ? NOTIFY_SUMMARY_FIRING
               : NOTIFY_SUMMARY_UNKNOWN;
}

void notify_receipts_adopt(struct notify_receipts *receipts, enum notify_summary summary)
{
    if (summary == NOTIFY_SUMMARY_FIRING) {
        receipts->firing |= receipts->routed & ~receipts->resolved;
    } else {
        receipts->firing = 0;
        receipts->resolved = summary == NOTIFY_SUMMARY_RESOLVED ? receipts->routed : 0;
    }
}

uint64_t notify_receipts_owed(const struct notify_receipts *receipts, uint64_t sending,
                              bool is_recorded)
{
    const uint64_t own = receipts->is_resolved && !is_recorded ? receipts->firing : 0;
    return notify_receipts_due(receipts) & (sending | own);
}

bool notify_receipts_are_finished(const struct notify_receipts *receipts, uint64_t sending,
                                  bool is_recorded)
{
    const uint64_t remaining = is_recorded ? notify_receipts_due(receipts)
                                           : notify_receipts_owed(receipts, sending, false);
    return receipts->is_resolved &&
           (remaining | receipts->sent_firing | receipts->sent_resolved) == 0;
}
