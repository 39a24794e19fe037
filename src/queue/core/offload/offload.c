/* Counts the confirmations that let a replica skip messages. See offload.h. */
#include "offload/offload.h"

bool offload_is_possible(const struct offload_voters *voters)
{
    return voters->storing_count * 2 > voters->total;
}

static void mark_requested_position_confirmed(struct offload_period *period)
{
    period->confirmed = period->requested;
    period->requested.index = 0;
}

bool offload_start_round(struct offload_period *period, const struct offload_voters *voters,
                         struct offload_position applied, struct offload_request *ret_request)
{
    period->awaited = *voters;
    period->confirmations = 0;
    if (period->requested.index == 0) {
        period->requested = applied;
    }
    if (period->requested.index != 0 && period->requested.index == period->confirmed.index) {
        mark_requested_position_confirmed(period);
    }
    *ret_request = (struct offload_request){period->requested.index, period->tag};
    return period->requested.index != 0;
}

void offload_record_confirmation(struct offload_period *period, raft_node_id from,
                                 struct offload_request request)
{
    if (request.tag != period->tag || request.index == 0 ||
        request.index != period->requested.index) {
        return;
    }
    for (uint32_t i = 0; i < period->awaited.storing_count; i++) {
        if (period->awaited.storing[i] == from) {
            period->awaited.storing[i] = 0;
            period->confirmations++;
        }
    }
    if (period->confirmations * 2 > period->awaited.total) {
        mark_requested_position_confirmed(period);
    }
}

bool offload_may_skip_disk_write(const struct offload_period *period, uint64_t transaction)
{
    return period != NULL && transaction <= period->confirmed.transaction;
}
