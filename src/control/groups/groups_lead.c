/* What this node does for the data groups that it leads. See groups_priv.h; the decisions are
 * core/group/group_lead. */
#include "groups/groups_priv.h"

#include "check/check.h"
#include "payloads/payloads_node.h"

/* ---- the report ------------------------------------------------------------------------------ */

static struct group_observed seen_now(const struct node_group_status *replica)
{
    struct group_observed seen = {
        .group = replica->group,
        .config_index = replica->config_index,
        .term = replica->term,
        .leader = replica->leader,
        .member_count = replica->config.count,
    };
    for (uint32_t i = 0; i < replica->config.count; i++) {
        const struct raft_member *member = &replica->config.members[i];
        seen.members[i] = (struct group_member){member->node, member->role, member->storage_id};
    }
    return seen;
}

static void report(struct groups_look *look, const struct group *row,
                   const struct node_group_status *replica)
{
    struct groups *groups = look->groups;
    bool decided = !replica->config.joint && replica->config_index <= replica->commit &&
                   replica->config.count <= GROUP_MEMBERS_MAX;
    bool known = row->seen.config_index == replica->config_index && row->seen.term == replica->term;
    if (!decided || known) {
        look->again = look->again || !decided;
        return;
    }
    look->again = true;
    if (!groups->reporting && groups->report_count < GROUP_REPORTS_MAX) {
        groups->reports[groups->report_count++] = seen_now(replica);
    }
}

/* Nobody will ever lead it, so nobody else reports: it has no members any more. A configuration of
 * which the table has not heard yet is newer, and its leader's report takes the place of this. */
void groups_lead_none(struct groups_look *look, const struct group *row)
{
    struct groups *groups = look->groups;
    const struct group_member *only = &row->seen.members[0];
    if (row->state != GROUP_SERVING || row->seen.member_count != 1 ||
        only->node != groups->status.self || only->storage_id != groups->status.storage_id) {
        return;
    }
    look->again = true;
    if (!groups->reporting && groups->report_count < GROUP_REPORTS_MAX) {
        groups->reports[groups->report_count++] = (struct group_observed){
            .group = row->id, .config_index = row->seen.config_index, .term = row->seen.term};
    }
}

static void on_reported(struct node_proposal *proposal, enum err err,
                        const struct node_result *result)
{
    (void)err;
    (void)result; /* the next look sees what has become of it */
    CONTAINER_OF(proposal, struct groups, report)->reporting = false;
}

void groups_lead_end(struct groups_look *look)
{
    struct groups *groups = look->groups;
    if (groups->report_count == 0) {
        return;
    }
    struct buf body;
    struct node_call call = groups_call(groups);
    buf_init(&body, GROUPS_BODY_MAX);
    groups->report.done = on_reported;
    groups->reporting =
        group_observed_encode(groups->reports, groups->report_count, &body) == ERR_OK &&
        node_propose(groups->duty.edge, &call, GROUP_CMD_OBSERVED, buf_bytes(&body),
                     &groups->report) == ERR_OK;
    buf_done(&body);
}

/* ---- members and leadership ------------------------------------------------------------------ */

static void on_transferred(struct node_transfer *transfer, enum err err)
{
    (void)err; /* likewise */
    CONTAINER_OF(transfer, struct groups_transfer, transfer)->busy = false;
}

static void hand_over(struct groups *groups, raft_group_id group, raft_node_id to)
{
    for (uint32_t i = 0; i < GROUPS_TRANSFERS_MAX; i++) {
        struct groups_transfer *transfer = &groups->transfers[i];
        if (!transfer->busy) {
            transfer->transfer.done = on_transferred;
            transfer->busy =
                node_transfer_start(groups->duty.edge, group, to, &transfer->transfer) == ERR_OK;
            return;
        }
    }
}

/* NULL: its node has left the cluster, or has another disk. */
static const struct group_peer *peer_with_disk(const struct groups_look *look,
                                               const struct raft_member *member)
{
    for (uint32_t i = 0; i < look->peer_count; i++) {
        const struct group_peer *peer = &look->peers[i];
        if (peer->node == member->node && peer->storage_id == member->storage_id) {
            return peer;
        }
    }
    return NULL;
}

/* A snapshot has rows and no messages. A voter that is there goes only when those that stay have
 * fetched them; one that is away, when one of them has: it may come back with the only copy. */
static bool drops_too_early(const struct groups_look *look, const struct node_group_status *replica,
                            const struct raft_config *target)
{
    bool needs_all = false;
    bool needs_one = false;
    for (uint32_t i = 0; i < replica->config.count; i++) {
        const struct raft_member *member = &replica->config.members[i];
        const struct group_peer *peer = peer_with_disk(look, member);
        if (raft_config_find(target, member->node) == NULL && member->role == RAFT_VOTER &&
            peer != NULL) {
            needs_all = needs_all || peer->healthy;
            needs_one = true;
        }
    }
    bool all = true;
    bool one = false;
    for (uint32_t i = 0; needs_one && i < target->count; i++) {
        const struct raft_member *member = &target->members[i];
        const struct group_peer *peer = peer_with_disk(look, member);
        if (member->role == RAFT_VOTER && peer != NULL && peer->healthy) {
            bool whole = payloads_are_at(look->groups->duty.edge, member->node, replica->group,
                                         replica->config_index);
            all = all && whole;
            one = one || whole;
        }
    }
    return (needs_all && !all) || (needs_one && !one);
}

void groups_lead(struct groups_look *look, const struct group *row,
                 const struct node_group_status *replica)
{
    struct groups *groups = look->groups;
    struct raft_config target;
    struct err_note why = {{0}};
    report(look, row, replica);
    if (!look->fresh) {
        look->again = true;
        return;
    }
    enum member_plan_verdict verdict =
        group_lead_plan(row, &replica->config, look->peers, look->peer_count, &target, &why);
    look->again = look->again || verdict != MEMBER_PLAN_DONE;
    if (verdict == MEMBER_PLAN_CHANGE && drops_too_early(look, replica, &target)) {
        return;
    }
    if (verdict == MEMBER_PLAN_CHANGE) {
        /* Refused when it comes at a bad moment; the next look asks again. */
        enum err err =
            node_change_members(groups->duty.edge, row->id, &target, replica->config_index);
        CHECK(err == ERR_OK || err == ERR_FULL);
        return;
    }
    raft_node_id heir =
        group_lead_heir(row, &replica->config, groups->status.self, look->peers, look->peer_count);
    if (heir != 0) {
        look->again = true;
        hand_over(groups, row->id, heir);
    }
}

void groups_lead_stop(struct groups *groups)
{
    if (groups->reporting) {
        node_propose_cancel(groups->duty.edge, &groups->report);
    }
    for (uint32_t i = 0; i < GROUPS_TRANSFERS_MAX; i++) {
        if (groups->transfers[i].busy) {
            node_transfer_cancel(groups->duty.edge, &groups->transfers[i].transfer);
        }
    }
}
