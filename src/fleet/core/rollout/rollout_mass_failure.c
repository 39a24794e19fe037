/* Slows rescheduling down when many nodes become unreachable together (suspicion.h).
 *
 * Such nodes are declared lost one after another, the last within twice the usual time. A short
 * outage then moves few instances, and the remaining nodes do not start all replacements at
 * once. */
#include "rollout/rollout.h"
#include "suspicion/suspicion.h"

enum {
    SUSPECT_NODES_MIN = 3
};

clk_ms rollout_member_silence_ms(const struct rollout_member_status *member)
{
    return member->silent_ms > member->excused_ms ? member->silent_ms - member->excused_ms : 0;
}

bool rollout_member_is_lost(const struct rollout_member_status *member, clk_ms lost_ms)
{
    return rollout_member_silence_ms(member) >= lost_ms + member->postponed_ms;
}

void rollout_stagger_node_lost_deadlines(struct rollout_member_status *members, size_t count,
                                         struct rollout_outage_history *histories, clk_ms lost_ms)
{
    uint64_t suspects = 0;
    uint64_t postponed = 0;
    for (size_t i = 0; i < count; i++) {
        struct rollout_outage_history *history = &histories[members[i].id];
        const bool is_suspect = rollout_member_silence_ms(&members[i]) >= lost_ms / 2;
        history->is_overdue = history->is_overdue && is_suspect;
        members[i].postponed_ms = history->is_overdue ? history->postponed_ms : 0;
        if (is_suspect && !(history->is_overdue && rollout_member_is_lost(&members[i], lost_ms))) {
            suspects++;
            postponed += history->is_overdue;
        }
    }
    const bool is_mass_failure =
        suspects > 0 && suspicion_is_mass_failure(suspects, count, SUSPECT_NODES_MIN);
    for (size_t i = 0; i < count; i++) {
        struct rollout_outage_history *history = &histories[members[i].id];
        if (!history->is_overdue && rollout_member_is_lost(&members[i], lost_ms)) {
            history->is_overdue = true;
            history->postponed_ms = is_mass_failure ? lost_ms * ++postponed / suspects : 0;
            members[i].postponed_ms = history->postponed_ms;
        }
    }
}
