/* Data groups come, move over the nodes and go. See sim.h.
 *
 * The table of groups is the real one (core/group), a part of the state of group 1, and each node
 * reads its own copy of it, which may be old. What control/groups does with it is played here, ten
 * times a second by every node:
 *
 *   each node               opens the replicas that it shall have, founds those that it shall found
 *                           and closes the others; after a start not before its table is as new as
 *                           that of group 1's leader was, or it would go back to removed groups
 *   the leader of a group   changes its members and hands over as the row says, and reports
 *   the leader of group 1   carries out the plan (core/group/group_plan)
 *
 * Persons move replicas and leaders, and add and remove groups, while everything else goes wrong.
 * At the end each group is what its row says, and of the removed ones nothing is left. */
#include "sim.h"

#include "app_machine/app_machine.h"
#include "group/group_lead.h"
#include "group/group_plan.h"
#include "member/member.h"
#include "payloads/payloads_rows.h"
#include "setting/setting.h"

#include <stdio.h>

enum {
    GROUPS_AT_FIRST = 3,
    REPLICAS = 3,
    STEPS_MAX = 8,
    LATE_PERCENT = 30, /* of the rows that take a replica away are acted on late */
    IDS_KEPT = 8       /* places left for groups that several leaders make at once */
};

#define LOOK_EVERY CLK_MS(100)

/* Tags that are no client's operation. */
#define TAG_TABLE ((uint64_t)1 << 63)
#define TAG_FOUND ((uint64_t)1 << 62)

struct rows {
    struct group rows[SIM_GROUPS_MAX];
    size_t count;
    raft_group_id next; /* lower ids were given */
    uint64_t wanted;    /* groups */
};

/* ---- the table ------------------------------------------------------------------------------- */

static enum err keep_row(void *context, const struct group *group)
{
    struct rows *rows = context;
    CHECK(rows->count < SIM_GROUPS_MAX);
    rows->rows[rows->count++] = *group;
    return ERR_OK;
}

/* As this node knows it. */
static void read_rows(struct sim_node *node, struct rows *ret_rows)
{
    struct table_txn txn = sim_state_txn(node, 0, true);
    uint32_t count = 0;
    ret_rows->count = 0;
    enum err err = group_each(&txn, keep_row, ret_rows);
    CHECK(err == ERR_OK);
    err = group_numbers(&txn, &ret_rows->next, &count);
    CHECK(err == ERR_OK);
    err = setting_u64(&txn, SETTING_GROUPS, &ret_rows->wanted);
    CHECK(err == ERR_OK);
    struct sim *sim = node->sim;
    CHECK(ret_rows->next <= SIM_GROUPS_MAX + 1);
    sim->group_count =
        ret_rows->next - 1 > sim->group_count ? ret_rows->next - 1 : sim->group_count;
}

static const struct group *row_of(const struct rows *rows, uint32_t g)
{
    for (size_t i = 0; i < rows->count; i++) {
        if (rows->rows[i].id == g + 1) {
            return &rows->rows[i];
        }
    }
    return NULL;
}

/* The command's body is in sim->body. What comes of it shows in the table; until it is answered the
 * node asks for nothing else. */
static void propose(struct sim_node *node, uint16_t kind)
{
    static const uint8_t no_trace[MACHINE_TRACE_BYTES] = {0};
    struct engine_proposal proposal = {.group = 1,
                                       .kind = kind,
                                       .principal = BYTES_LITERAL("sim"),
                                       .trace_id = no_trace,
                                       .body = buf_bytes(&node->sim->body),
                                       .tag = TAG_TABLE,
                                       .deadline = sim_node_clock(node) + CLK_S(1)};
    enum err err = engine_propose(node->engine, sim_node_clock(node), &proposal);
    CHECK(err == ERR_OK || err == ERR_FULL);
    node->asks += err == ERR_OK ? 1 : 0;
    sim_node_touch(node);
}

bool sim_groups_answer(struct sim_node *node, uint64_t tag, enum err err, raft_index index)
{
    if ((tag & TAG_FOUND) != 0) {
        uint32_t g = (uint32_t)(tag & ~TAG_FOUND);
        node->told[g] = err == ERR_OK ? index : 0;
        return true;
    }
    node->asks -= tag == TAG_TABLE ? 1 : 0;
    return tag == TAG_TABLE;
}

bool sim_groups_takes(struct sim_node *node, uint32_t g)
{
    struct table_txn txn = sim_state_txn(node, 0, true);
    struct group row;
    return node->states[g].open &&
           (g == 0 || (group_get(&txn, g + 1, &row) == ERR_OK && row.state == GROUP_SERVING));
}

/* Group 1's leader was asked, and what it had is applied here: since the node asked for `g`. */
static bool is_told(struct sim_node *node, uint32_t g)
{
    if (node->told[g] != 0 && node->states[0].applied >= node->told[g]) {
        return true;
    }
    if (engine_read(node->engine, sim_node_clock(node), 1, TAG_FOUND | g) == ERR_OK) {
        sim_node_touch(node);
    }
    return false;
}

/* ---- replicas -------------------------------------------------------------------------------- */

static void open_replica(struct sim_node *node, uint32_t g)
{
    if (node->seen[g].removed) {
        sim_violation(node->sim, "node %u goes back to group %u, which is gone", node->id, g + 1);
    }
    enum err err = engine_group_open(node->engine, sim_node_clock(node), g + 1);
    if (err == ERR_OK) {
        sim_note(node->sim, "node %u group %u: opens a replica", node->id, g + 1);
        sim_state_load(&node->states[g], NULL);
        sim_check_opened(node, g);
        node->sim->coverage->replicas_opened++;
    } else if (err != ERR_FULL) { /* it is still being closed */
        sim_violation(node->sim, "node %u group %u: a replica is not opened: %s", node->id, g + 1,
                      err_name(err));
    }
}

/* The row was read after the leader of group 1 had said that nothing newer was known. */
static void found(struct sim_node *node, uint32_t g)
{
    enum err err = engine_group_found(node->engine, sim_node_clock(node), g + 1);
    if (err != ERR_OK) {
        sim_note(node->sim, "node %u group %u: is not founded: %s", node->id, g + 1, err_name(err));
        open_replica(node, g);
        return;
    }
    sim_note(node->sim, "node %u group %u: is founded", node->id, g + 1);
    sim_state_load(&node->states[g], NULL);
    sim_check_opened(node, g);
    node->sim->coverage->groups_founded++;
}

static bool founds(const struct sim_node *node, const struct group *row)
{
    return row->state == GROUP_FORMING && row->replicas[0] == node->id &&
           row->founder_storage == node->identity.storage_id;
}

/* Of a founding that a crash cut short there may be a replica without a configuration. */
static bool has_come(const struct sim_node *node, const struct group *row)
{
    uint32_t g = row->id - 1;
    return node->states[g].open && (node->active[g].count > 0 || !founds(node, row));
}

/* Another one takes its place. */
static void give_up(struct sim_node *node, const struct group *row)
{
    if (node->asks == 0) {
        buf_clear(&node->sim->body);
        enum err err = group_remove_encode(row->id, true, &node->sim->body);
        CHECK(err == ERR_OK);
        propose(node, GROUP_CMD_REMOVE);
    }
}

/* Only what was created while this node runs: of a group that is older an earlier life may have
 * been the founder, and the disk may have lost that, or a part, or be an old copy. */
static void come(struct sim_node *node, const struct group *row)
{
    uint32_t g = row->id - 1;
    if (!founds(node, row)) {
        open_replica(node, g);
    } else if (row->create_index > node->told[0]) {
        if (is_told(node, g)) {
            found(node, g);
        }
    } else {
        give_up(node, row);
    }
}

/* A replica that knows a newer configuration than the row may have been made a member again. */
static bool may_go(const struct sim_node *node, const struct group *row)
{
    return node->seen[row->id - 1].config_index <= row->seen.config_index;
}

/* Votes are for ever, also of those who leave. What the last turn did is in the log when that is
 * idle; `left` is what a start would find. */
static void check_vote_kept(const struct sim_node *node, uint32_t g, const struct raft_boot *left)
{
    const struct sim_seen *before = &node->seen[g];
    raft_term term = left->hard_state.term;
    if (term < before->term || (term == before->term && left->hard_state.vote != before->vote)) {
        sim_violation(node->sim, "node %u group %u closes its replica and forgets its vote",
                      node->id, g + 1);
    }
}

/* Of what it has acknowledged nothing may be lost. Who gets a vote has the log that made it a
 * member, so the replica knows more than a row that does not name it. */
static void check_no_voter(const struct sim_node *node, const struct group *row)
{
    const struct sim_group *group = &node->sim->groups[row->id - 1];
    const struct sim_config *newest =
        group->config_count == 0 ? NULL : &group->configs[group->config_count - 1];
    if (newest == NULL || newest->index <= row->seen.config_index || node->harm != SIM_SOUND ||
        node->seen[row->id - 1].repairing) {
        return;
    }
    const struct raft_member *member = raft_config_find(&newest->config, node->id);
    if (member != NULL && member->role == RAFT_VOTER &&
        member->storage_id == node->identity.storage_id) {
        sim_violation(node->sim, "node %u group %u closes a replica that votes", node->id, row->id);
    }
}

static void go(struct sim_node *node, uint32_t g, bool for_ever)
{
    bool settled = wal_idle(node->wal);
    enum err err = engine_group_close(node->engine, sim_node_clock(node), g + 1, for_ever);
    if (err == ERR_FULL || err == ERR_POISONED) {
        return;
    }
    CHECK(err == ERR_OK);
    struct raft_boot boot; /* what is left */
    wal_boot(node->wal, g + 1, &boot);
    if (settled && !for_ever) {
        check_vote_kept(node, g, &boot);
    }
    sim_note(node->sim, "node %u group %u: %s", node->id, g + 1,
             for_ever ? "is removed" : "closes its replica");
    node->states[g].open = false;
    node->seen[g] = (struct sim_seen){.term = boot.hard_state.term,
                                      .vote = boot.hard_state.vote,
                                      .durable_is_floor = true,
                                      .removed = for_ever};
    node->stale_floor[g] = 0;
    node->active[g] = (struct raft_config){.count = 0};
    node->sim->coverage->replicas_closed++;
    sim_node_touch(node);
}

/* Models a table that is behind just when the node has left a group, while an operator moves the
 * replica back. Faults alone seldom leave the time for both moves. True if `row` waits. */
static bool falls_behind(struct sim_node *node, const struct group *row)
{
    struct sim *sim = node->sim;
    if (sim->phase != SIM_CHAOS || node->late_row.id != 0 || !sim_chance(sim, LATE_PERCENT)) {
        return false;
    }
    node->late_row = *row;
    node->late_until = sim->now + sim_between(sim, LOOK_EVERY, CLK_S(2));
    struct group_wish back = {
        .group = row->id, .from = row->replicas[row->replica_count - 1], .to = node->id};
    buf_clear(&sim->body);
    enum err err = group_wish_encode(&back, &sim->body);
    CHECK(err == ERR_OK);
    propose(node, GROUP_CMD_WISH);
    return true;
}

static void leave(struct sim_node *node, const struct group *row)
{
    if (may_go(node, row)) {
        check_no_voter(node, row);
        go(node, row->id - 1, false);
    }
}

static void follow_table(struct sim_node *node, const struct rows *rows)
{
    if (!is_told(node, 0)) {
        return;
    }
    for (uint32_t g = 1; g + 1 < rows->next; g++) {
        const struct group *row = row_of(rows, g);
        bool wanted = row != NULL && (group_wants(row, node->id) ||
                                      group_role_seen(row, node->id) != RAFT_NOT_A_MEMBER);
        if (node->late_row.id == g + 1) {
            if (node->sim->now >= node->late_until) {
                leave(node, &node->late_row);
                node->late_row.id = 0;
            }
        } else if (wanted && !has_come(node, row)) {
            come(node, row);
        } else if (wanted &&
                   group_is_spoilt(row, node->id, &node->active[g], node->seen[g].repairing)) {
            give_up(node, row);
        } else if (!wanted && node->states[g].open && row == NULL) {
            go(node, g, true);
        } else if (!wanted && node->states[g].open && !falls_behind(node, row)) {
            leave(node, row);
        }
    }
}

/* ---- leaders --------------------------------------------------------------------------------- */

static size_t peers_of(const struct sim_node *leader, const struct raft_view *view,
                       struct group_peer *peers)
{
    size_t count = 0;
    for (uint32_t id = 1; id <= leader->sim->params.nodes; id++) {
        uint64_t storage_id = leader->sim->nodes[id].identity.storage_id;
        if (storage_id != 0) {
            peers[count++] =
                (struct group_peer){.node = id,
                                    .storage_id = storage_id,
                                    .healthy = sim_churn_hears(leader, view, id, storage_id),
                                    .reluctant = engine_reluctance(leader->engine, id) >
                                                 engine_reluctance(leader->engine, leader->id)};
        }
    }
    return count;
}

static void report(struct sim_node *node, const struct group *row, const struct raft_view *view)
{
    struct group_observed seen = {.group = row->id,
                                  .config_index = view->config_index,
                                  .term = view->term,
                                  .leader = node->id,
                                  .member_count = view->config.count};
    if (seen.config_index == row->seen.config_index && seen.term == row->seen.term) {
        return;
    }
    CHECK(view->config.count <= GROUP_MEMBERS_MAX);
    for (uint32_t i = 0; i < view->config.count; i++) {
        seen.members[i] = (struct group_member){.node = view->config.members[i].node,
                                                .storage_id = view->config.members[i].storage_id,
                                                .role = view->config.members[i].role};
    }
    buf_clear(&node->sim->body);
    enum err err = group_observed_encode(&seen, 1, &node->sim->body);
    CHECK(err == ERR_OK);
    propose(node, GROUP_CMD_OBSERVED);
}

/* Who may lack messages of streams that the leader's log does not bring. */
static void ask_for_messages(struct sim_node *node, const struct group *row,
                             const struct raft_view *view, struct group_peer *peers, size_t count)
{
    struct table_txn txn = sim_state_txn(node, row->id - 1, true);
    raft_index index = view->first > view->config_index ? view->first - 1 : view->config_index;
    if (!node->sim->params.streams || row->state == GROUP_FORMING ||
        (node->states[row->id - 1].applied >= index && payloads_rows_any(&txn) == ERR_NOT_FOUND)) {
        return;
    }
    for (size_t i = 0; i < count; i++) {
        peers[i].lacks = !peers[i].healthy ||
                         raft_config_find(&view->config, peers[i].node) == NULL ||
                         !sim_payloads_are_at(&node->sim->nodes[peers[i].node], row->id - 1, index);
    }
}

static void lead(struct sim_node *node, const struct group *row)
{
    struct sim *sim = node->sim;
    struct raft_view view;
    struct group_peer peers[SIM_NODES_MAX];
    struct raft_config target;
    struct err_note why = {""};
    enum err err = engine_view(node->engine, row->id, &view);
    if (err != ERR_OK || view.role != RAFT_LEADER || !view.leads_safely || view.config.joint ||
        view.config_index > view.commit) {
        return;
    }
    if (node->asks == 0) {
        report(node, row, &view);
    }
    size_t count = peers_of(node, &view, peers);
    ask_for_messages(node, row, &view, peers, count);
    if (group_lead_plan(row, &view.config, peers, count, &target, &why) == MEMBER_PLAN_CHANGE) {
        err = engine_change_members(node->engine, sim_node_clock(node), row->id, &target,
                                    view.config_index);
        sim_note(sim, "node %u group %u: the members change after entry %llu: %s", node->id,
                 row->id, (unsigned long long)view.config_index, err_name(err));
        sim->coverage->moves += err == ERR_OK ? 1 : 0;
    } else {
        raft_node_id heir = group_lead_heir(row, &view.config, node->id, peers, count);
        err = heir == 0 ? ERR_NOT_FOUND
                        : engine_transfer(node->engine, sim_node_clock(node), row->id, heir);
        sim->coverage->leads_moved += err == ERR_OK ? 1 : 0;
    }
    sim_node_touch(node);
}

static size_t plan_of(struct sim *sim, struct rows *rows, struct group_step *steps)
{
    struct group_node nodes[SIM_NODES_MAX];
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        const struct sim_node *node = &sim->nodes[id];
        nodes[id - 1] =
            (struct group_node){.node = id,
                                .storage_id = node->identity.storage_id,
                                .state = node->running ? GROUP_NODE_WELL : GROUP_NODE_AWAY};
    }
    struct group_scene scene = {.groups_wanted = (uint32_t)rows->wanted,
                                .replicas_wanted = REPLICAS,
                                .nodes = nodes,
                                .node_count = sim->params.nodes,
                                .rows = rows->rows,
                                .row_count = rows->count};
    size_t count = group_plan(&scene, steps, STEPS_MAX);
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        bool room = rows->next + IDS_KEPT <= SIM_GROUPS_MAX;
        if (steps[i].kind != GROUP_CMD_CREATE || room) {
            steps[kept++] = steps[i];
        }
    }
    return kept;
}

static void put_setting(struct sim_node *node)
{
    buf_clear(&node->sim->body);
    char count[8];
    (void)snprintf(count, sizeof(count), "%d", GROUPS_AT_FIRST);
    enum err err = setting_put_encode(bytes_of_str(setting_info(SETTING_GROUPS)->name),
                                      bytes_of_str(count), &node->sim->body);
    CHECK(err == ERR_OK);
    propose(node, SETTING_CMD_PUT);
}

static void lead_table(struct sim_node *node, struct rows *rows)
{
    struct group_step steps[STEPS_MAX];
    if (!engine_accepts(node->engine, 1)) {
        return;
    }
    if (rows->wanted == setting_info(SETTING_GROUPS)->fallback) {
        put_setting(node);
        return;
    }
    size_t count = plan_of(node->sim, rows, steps);
    for (size_t i = 0; i < count; i++) {
        buf_clear(&node->sim->body);
        enum err err = group_step_encode(&steps[i], &node->sim->body);
        CHECK(err == ERR_OK);
        propose(node, steps[i].kind);
    }
}

/* Its row in the table of members: without one it gets no replicas. */
static void put_oneself(struct sim_node *node)
{
    struct table_txn txn = sim_state_txn(node, 0, true);
    struct member row = {.boot_count = 0};
    enum err err = member_get(&txn, node->id, &row);
    if (err == ERR_OK && row.storage_id == node->identity.storage_id) {
        return;
    }
    char name[8];
    (void)snprintf(name, sizeof(name), "n%u", node->id);
    struct member own = {.node = node->id,
                         .storage_id = node->identity.storage_id,
                         .boot_count = node->identity.boot_count,
                         .state = MEMBER_ALIVE,
                         .name = bytes_of_str(name),
                         .peer_address = BYTES_LITERAL("sim:1"),
                         .version = BYTES_LITERAL("sim")};
    buf_clear(&node->sim->body);
    err = member_put_encode(&own, &node->sim->body);
    CHECK(err == ERR_OK);
    propose(node, MEMBER_CMD_PUT);
}

static void look(struct sim *sim, struct sim_event *event)
{
    struct sim_node *node = &sim->nodes[event->node];
    heap_set(&sim->events, &event->due, sim->now + sim_between(sim, LOOK_EVERY / 2, LOOK_EVERY));
    if (!node->running || sim_node_paused(node) || node->fatal) {
        return;
    }
    struct rows rows;
    read_rows(node, &rows);
    follow_table(node, &rows);
    for (size_t i = 0; i < rows.count; i++) {
        lead(node, &rows.rows[i]);
    }
    if (node->asks == 0) {
        put_oneself(node);
        lead_table(node, &rows);
    }
}

/* ---- what persons want ----------------------------------------------------------------------- */

/* As nodes that are short of room do: so groups end while files of them are written. */
static void write_files(struct sim *sim, raft_group_id group)
{
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        struct sim_node *node = &sim->nodes[id];
        if (node->running && !node->fatal) {
            (void)engine_snapshot_write(node->engine, group);
        }
    }
}

static uint16_t draw_wish(struct sim *sim, const struct rows *rows)
{
    const struct group *row = &rows->rows[rnd_below(&sim->rnd, rows->count)];
    uint64_t what = rnd_below(&sim->rnd, 100);
    enum err err = ERR_OK;
    uint16_t kind = GROUP_CMD_WISH;
    raft_node_id one = row->replicas[rnd_below(&sim->rnd, row->replica_count)];
    if (what < 60) {
        raft_node_id to = (raft_node_id)rnd_range(&sim->rnd, 1, sim->params.nodes);
        struct group_wish move = {.group = row->id, .from = one, .to = to};
        err = group_wish_encode(&move, &sim->body);
    } else if (what < 80) {
        err = group_wish_encode(&(struct group_wish){.group = row->id, .leader = one}, &sim->body);
    } else if (what < 85) {
        kind = GROUP_CMD_SIZE;
        err = group_size_encode(row->id, 2 * (uint32_t)rnd_below(&sim->rnd, 3) + 1, &sim->body);
    } else if (what < 92) {
        kind = GROUP_CMD_REMOVE;
        err = group_remove_encode(row->id, false, &sim->body);
        write_files(sim, row->id);
    } else {
        kind = GROUP_CMD_ADD;
        err = group_add_encode(1, &sim->body);
    }
    CHECK(err == ERR_OK);
    return kind;
}

static void wish(struct sim *sim, struct sim_event *event)
{
    if (sim->phase != SIM_CHAOS) {
        return;
    }
    struct sim_node *node = &sim->nodes[rnd_range(&sim->rnd, 1, sim->params.nodes)];
    struct rows rows = {.count = 0};
    clk_ns mean = sim->params.moves_every;
    heap_set(&sim->events, &event->due, sim->now + 1 + sim_between(sim, mean / 4, 2 * mean));
    if (node->running && !sim_node_paused(node) && !node->fatal) {
        read_rows(node, &rows);
    }
    if (rows.count > 0) {
        buf_clear(&sim->body);
        propose(node, draw_wish(sim, &rows));
        sim->coverage->wishes++;
    }
}

/* ---- the end --------------------------------------------------------------------------------- */

/* The newest table that there is. */
static struct sim_node *best_informed(struct sim *sim)
{
    struct sim_node *best = &sim->nodes[1];
    for (uint32_t id = 2; id <= sim->params.nodes; id++) {
        bool newer =
            sim->nodes[id].running && sim->nodes[id].states[0].applied > best->states[0].applied;
        best = newer || !best->running ? &sim->nodes[id] : best;
    }
    return best;
}

static bool row_is_true(const struct sim *sim, const struct group *row, uint32_t g)
{
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        const struct sim_node *node = &sim->nodes[id];
        bool wanted = row != NULL && group_wants(row, id);
        if (!node->running || node->states[g].open != wanted) {
            return false;
        }
    }
    return row == NULL || (row->state == GROUP_SERVING && group_is_settled(row));
}

/* Nothing that was asked of the table is under way any more. */
static bool table_rests(const struct sim *sim)
{
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        const struct sim_node *node = &sim->nodes[id];
        if (!node->running || node->asks > 0 || node->seen[0].last != sim->groups[0].committed ||
            node->states[0].applied != sim->groups[0].committed) {
            return false;
        }
    }
    return true;
}

bool sim_groups_done(struct sim *sim)
{
    struct rows rows;
    struct group_step steps[STEPS_MAX];
    if (!sim->params.moves) {
        return true;
    }
    if (!table_rests(sim)) {
        return false;
    }
    read_rows(&sim->nodes[1], &rows);
    for (uint32_t g = 1; g < sim->group_count; g++) {
        const struct group *row = row_of(&rows, g);
        if (!row_is_true(sim, row, g)) {
            return false;
        }
        for (uint32_t id = 1; id <= sim->params.nodes; id++) {
            sim->nodes[id].serves[g] = row != NULL && group_wants(row, id);
        }
    }
    return plan_of(sim, &rows, steps) == 0;
}

bool sim_groups_settled(struct sim *sim)
{
    struct rows rows;
    struct sim_node *node = best_informed(sim);
    if (!sim->params.moves) {
        return true;
    }
    if (!node->running) {
        return false;
    }
    read_rows(node, &rows);
    for (size_t i = 0; i < rows.count; i++) {
        if (rows.rows[i].state != GROUP_SERVING || !group_is_settled(&rows.rows[i])) {
            return false;
        }
    }
    return true;
}

void sim_groups_explain(struct sim *sim)
{
    struct rows rows;
    read_rows(best_informed(sim), &rows);
    for (uint32_t g = 1; g < sim->group_count; g++) {
        const struct group *row = row_of(&rows, g);
        char text[200] = "";
        int len = 0;
        for (uint32_t i = 0; row != NULL && i < row->replica_count; i++) {
            len += snprintf(text + len, sizeof(text) - (size_t)len, " %u", row->replicas[i]);
        }
        len += snprintf(text + len, sizeof(text) - (size_t)len, "; seen");
        for (uint32_t i = 0; row != NULL && i < row->seen.member_count; i++) {
            len += snprintf(text + len, sizeof(text) - (size_t)len, " %u/%d",
                            row->seen.members[i].node, (int)row->seen.members[i].role);
        }
        len += snprintf(text + len, sizeof(text) - (size_t)len, "; open");
        for (uint32_t id = 1; id <= sim->params.nodes; id++) {
            if (sim->nodes[id].states[g].open) {
                len += snprintf(text + len, sizeof(text) - (size_t)len, " %u", id);
            }
        }
        sim_note(sim, "group %u: %s, wished%s", g + 1,
                 row == NULL ? "removed" : group_state_name(row->state), text);
    }
    struct group_step steps[STEPS_MAX];
    size_t count = plan_of(sim, &rows, steps);
    for (size_t i = 0; i < count; i++) {
        sim_note(sim, "plan: %s group %u: %u to %u, leader %u",
                 machine_kind_name(&APP_MACHINE, steps[i].kind), steps[i].wish.group,
                 steps[i].wish.from, steps[i].wish.to, steps[i].wish.leader);
    }
}

bool sim_groups_serves(const struct sim_node *node, uint32_t g)
{
    return g < node->sim->params.groups ? sim_churn_serves(node) : node->serves[g];
}

void sim_groups_start(struct sim *sim)
{
    if (!sim->params.moves) {
        return;
    }
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        sim_at(sim, sim->now + sim_between(sim, 0, LOOK_EVERY), look)->node = id;
    }
    (void)sim_at(sim, sim->now + CLK_MS(800), wish);
}
