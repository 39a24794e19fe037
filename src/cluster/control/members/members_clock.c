/* On the leader, records the offset between wall time and cluster time in the replicated state (see
 * the clocks module). A data directory restored from a backup needs the offset to compute the age
 * of its messages and tokens. */
#include "members/members_priv.h"

#include "clk/clk_now.h"
#include "clocks/clocks.h"
#include "setting/setting.h"

#include <stdlib.h>

static void on_offset_recorded(struct node_proposal *proposal, enum err err,
                               const struct node_result *result)
{
    (void)err; /* after a failure, the next tick finds the old row and retries */
    (void)result;
    CONTAINER_OF(proposal, struct members, offset)->records_offset = false;
}

void members_clock_tick(struct members *members)
{
    const int64_t offset_ms = clk_cluster_offset_ms();
    int64_t recorded_ms = 0;
    if (members->records_offset || !node_is_leader(members->node) ||
        node_peek(members->edge, 0, clocks_offset_read, &recorded_ms) != ERR_OK ||
        llabs(offset_ms - recorded_ms) <= CLOCKS_STEP_THRESHOLD_MS) {
        return;
    }
    struct node_call call = members_call(members);
    struct buf body;
    buf_init(&body, MEMBERS_BODY_MAX);
    members->offset.done = on_offset_recorded;
    members->records_offset = clocks_offset_encode(offset_ms, &body) == ERR_OK &&
                              node_propose(members->edge, &call, SETTING_CMD_PUT, buf_bytes(&body),
                                           &members->offset) == ERR_OK;
    buf_done(&body);
}
