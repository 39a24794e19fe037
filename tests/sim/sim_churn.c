/* Members come and go. See sim.h.
 *
 * What the program has in a replicated table (core/member) is one list here, which every node reads
 * at once: who shall be a member, on which disk, with a vote or not, and who shall leave. Every
 * node that believes to lead a group, also a deposed one, looks at it four times a second and
 * begins the step that core/member/member_plan names, as control/members does.
 *
 * A node that left is switched off some time after no configuration names it any more, or goes on
 * running; it may come back on its stale disk, or join again on an empty one. */
#include "sim.h"

#include <stdio.h>

#define LOOK_EVERY       CLK_MS(250)
#define ELECTION_TIMEOUT CLK_MS(600)
#define HAUNT_FOR        CLK_S(3)

enum {
    GROWN = 4 /* joined, joined, left, and that was done */
};

static struct sim_wish *wish_of(const struct sim_node *node)
{
    return &node->sim->wishes[node->id];
}

bool sim_churn_serves(const struct sim_node *node)
{
    const struct sim_wish *wish = wish_of(node);
    return !node->sim->params.churn || (wish->storage_id != 0 && !wish->leaves);
}

/* Who joins names somebody to ask, and founds nothing. */
uint32_t sim_churn_founders(const struct sim_node *node)
{
    const struct sim_params *params = &node->sim->params;
    bool joins = node->id > params->founders || (params->churn && node->directories > 0);
    return joins ? 0 : params->founders;
}

static struct raft_view view_of(const struct sim_node *node, uint32_t g)
{
    struct raft_view view;
    enum err err = engine_view(node->engine, g + 1, &view);
    CHECK(err == ERR_OK);
    return view;
}

/* ---- the leader's look ----------------------------------------------------------------------- */

bool sim_churn_hears(const struct sim_node *leader, const struct raft_view *view, uint32_t id,
                     uint64_t storage)
{
    struct sim *sim = leader->sim;
    if (id == leader->id) {
        return storage == leader->identity.storage_id;
    }
    const struct sim_link *link = sim_net_link(sim, leader->id, id);
    int side = link->ends[1] == leader->id ? 1 : 0;
    if (link->up[side] == 0 || !engine_trusts(leader->engine, id) ||
        link->storage[side] != storage) {
        return false;
    }
    const struct raft_member *member = raft_config_find(&view->config, id);
    bool votes = member != NULL && member->storage_id == storage && raft_member_votes(member);
    for (uint32_t i = 0; votes && i < view->peer_count; i++) {
        const struct raft_peer_view *peer = &view->peers[i];
        if (peer->node == id) {
            return peer->recent && peer->trusted;
        }
    }
    return true;
}

static enum member_plan_verdict plan_of(const struct sim_node *leader, const struct raft_view *view,
                                        struct raft_config *ret_target, struct err_note *ret_why)
{
    struct sim *sim = leader->sim;
    struct member_seat seats[SIM_NODES_MAX];
    size_t count = 0;
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        const struct sim_wish *wish = &sim->wishes[id];
        bool gone = wish->leaves && raft_config_find(&view->config, id) == NULL;
        if (wish->storage_id != 0 && !gone) {
            seats[count++] = (struct member_seat){
                .node = id,
                .storage_id = wish->storage_id,
                .leaves = wish->leaves,
                .wants_vote = wish->votes,
                .healthy = sim_churn_hears(leader, view, id, wish->storage_id)};
        }
    }
    return member_plan(&view->config, seats, count, ret_target, ret_why);
}

static void look_at(struct sim_node *node, uint32_t g)
{
    struct raft_view view = view_of(node, g);
    struct raft_config target;
    struct err_note why = {""};
    if (view.role != RAFT_LEADER || !view.leads_safely || view.config.count == 0 ||
        plan_of(node, &view, &target, &why) != MEMBER_PLAN_CHANGE) {
        return;
    }
    enum err err = engine_change_members(node->engine, sim_node_clock(node), g + 1, &target,
                                         view.config_index);
    if (err == ERR_OK) {
        sim_note(node->sim, "node %u group %u: the members change after entry %llu", node->id,
                 g + 1, (unsigned long long)view.config_index);
    } else if (err != ERR_FULL) {
        sim_violation(node->sim, "node %u group %u: a planned change is refused: %s", node->id,
                      g + 1, err_name(err));
    }
    sim_node_touch(node);
}

static void look(struct sim *sim, struct sim_event *event)
{
    struct sim_node *node = &sim->nodes[event->node];
    heap_set(&sim->events, &event->due, sim->now + LOOK_EVERY);
    for (uint32_t g = 0; node->running && !sim_node_paused(node) && g < sim->params.groups; g++) {
        look_at(node, g);
    }
}

/* ---- damage ---------------------------------------------------------------------------------- */

struct loss {
    const struct sim_node *node; /* that may lose its disk */
    uint32_t group;
};

static bool may_be_missing(const struct sim *sim, const struct raft_member *member,
                           const void *context)
{
    const struct loss *loss = context;
    const struct sim_node *node = &sim->nodes[member->node];
    /* An old copy of a directory may not know of its replica before the table tells. */
    return node == loss->node || node->off || !sim_node_whole(node) ||
           !node->states[loss->group].open || node->identity.storage_id != member->storage_id;
}

/* Fewer voters can do without fewer. A leader learns within an election timeout only that somebody
 * is gone for ever, and in that time it would shrink the group to a size that needed them. So
 * nobody loses a disk while voters are to go, nor the other way round. */
static bool shrinks(const struct sim *sim, const struct raft_config *config)
{
    for (uint32_t i = 0; i < config->count; i++) {
        const struct raft_member *member = &config->members[i];
        const struct sim_wish *wish = &sim->wishes[member->node];
        if (raft_member_votes(member) && (wish->leaves || !wish->votes)) {
            return true;
        }
    }
    return false;
}

static bool has_lost_some(const struct sim *sim, const struct raft_config *config)
{
    for (uint32_t i = 0; i < config->count; i++) {
        const struct raft_member *member = &config->members[i];
        const struct sim_node *node = &sim->nodes[member->node];
        if (raft_member_votes(member) &&
            (node->harm != SIM_SOUND || node->identity.storage_id != member->storage_id)) {
            return true;
        }
    }
    return false;
}

static bool may_shrink(const struct sim *sim)
{
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        const struct sim_node *node = &sim->nodes[id];
        for (uint32_t g = 0; !node->off && g < sim->params.groups; g++) {
            if (has_lost_some(sim, &node->active[g])) {
                return false;
            }
        }
    }
    return true;
}

bool sim_churn_may_damage(struct sim *sim, const struct sim_node *node)
{
    if (!sim_groups_settled(sim)) {
        return false;
    }
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        const struct sim_node *other = &sim->nodes[id];
        if (other->off) {
            continue;
        }
        for (uint32_t g = 0; g < sim->group_count; g++) {
            const struct loss loss = {node, g};
            /* What is in the log of one that does not run is not known. */
            if (!other->running || shrinks(sim, &other->active[g]) ||
                !sim_member_quorum(sim, &other->active[g], may_be_missing, &loss)) {
                return false;
            }
        }
    }
    return true;
}

/* ---- what is asked for ----------------------------------------------------------------------- */

static uint32_t asked_for(const struct sim *sim, bool voters)
{
    uint32_t count = 0;
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        const struct sim_wish *wish = &sim->wishes[id];
        bool coming = !sim->nodes[id].off && !wish->leaves;
        count += coming && (wish->votes || !voters) ? 1 : 0;
    }
    return count;
}

/* No configuration names it any more, neither a committed nor a possible one. */
static bool left_everywhere(const struct sim *sim, uint32_t id)
{
    for (uint32_t g = 0; g < sim->params.groups; g++) {
        const struct sim_group *group = &sim->groups[g];
        if (group->config_count == 0 ||
            raft_config_find(&group->configs[group->config_count - 1].config, id) != NULL) {
            return false;
        }
        for (uint32_t other = 1; other <= sim->params.nodes; other++) {
            const struct sim_node *node = &sim->nodes[other];
            if (sim_churn_serves(node) && raft_config_find(&node->active[g], id) != NULL) {
                return false;
            }
        }
    }
    return true;
}

/* A new disk knows what the others do of an old copy that is still to be found: nobody could find
 * it else. Of other logs it knows nothing, since they may claim less towards it. */
static void learn_of_disks(struct sim_node *node)
{
    for (uint32_t id = 1; id <= node->sim->params.nodes; id++) {
        struct sim_memory *memory = &node->memory[id];
        *memory = (struct sim_memory){0};
        for (uint32_t from = 1; from <= node->sim->params.nodes; from++) {
            const struct sim_node *other = &node->sim->nodes[from];
            struct sim_memory known = other->memory[id];
            struct engine_hello hello;
            if (other->running && engine_remembered(other->engine, id, &hello)) {
                known = (struct sim_memory){.storage_id = hello.storage_id,
                                            .boot_count = hello.boot_count,
                                            .durable_seq = hello.durable_seq};
            }
            bool present = known.storage_id != 0 &&
                           known.storage_id == node->sim->nodes[id].identity.storage_id;
            if (id != node->id && from != id && present && known.boot_count >= memory->boot_count) {
                *memory = known;
            }
        }
        if (node->sim->nodes[id].harm != SIM_OLD || node->sim->nodes[id].mended) {
            memory->durable_seq = 0;
        }
    }
}

/* What the new disk says is never the old one's word. */
static void bury_disk(struct sim_node *node)
{
    for (uint32_t g = 0; g < SIM_GROUPS_MAX; g++) {
        const struct sim_seen *seen = &node->seen[g];
        struct sim_grave *grave = &node->graves[g];
        bool known = node->harm == SIM_SOUND && !seen->durable_is_floor;
        raft_term term = known ? seen->term : UINT64_MAX;
        raft_index last = known ? seen->last : UINT64_MAX;
        grave->term = term > grave->term ? term : grave->term;
        grave->last = last > grave->last ? last : grave->last;
    }
}

void sim_churn_new_disk(struct sim_node *node)
{
    struct sim *sim = node->sim;
    bury_disk(node);
    sim_dir_done(&node->dir);
    sim_dir_done(&node->saved);
    node->dir.disk = mem_disk_new(rnd_u64(&sim->rnd));
    mem_disk_latency(node->dir.disk, sim->params.disk_low, sim->params.disk_high);
    node->directories++;
    node->harm = SIM_SOUND;
    node->harmed = true;
    node->fault_expected = false;
    node->clean = false;
    node->identity = (struct identity){.storage_id = 0};
    memset(node->seen, 0, sizeof(node->seen));
    memset(node->active, 0, sizeof(node->active));
    learn_of_disks(node);
}

static void ask_to_join(struct sim_node *node, bool votes)
{
    struct sim *sim = node->sim;
    if (wish_of(node)->storage_id != 0) {
        sim_churn_new_disk(node);
    } else {
        learn_of_disks(node);
    }
    node->off = false;
    *wish_of(node) = (struct sim_wish){.votes = votes};
    sim_note(sim, "node %u wants to join%s", node->id, votes ? "" : " as a worker");
    sim_node_restart_at(node, sim->now + sim_between(sim, 0, CLK_MS(100)));
}

static bool join(struct sim *sim)
{
    struct sim_node *node = &sim->nodes[rnd_range(&sim->rnd, 1, sim->params.nodes)];
    bool again = wish_of(node)->leaves && left_everywhere(sim, node->id);
    bool never = wish_of(node)->storage_id == 0 && !wish_of(node)->leaves;
    if (!node->off || !(never || again) || asked_for(sim, false) >= SIM_ALIVE_MAX) {
        return false;
    }
    ask_to_join(node, sim_chance(sim, 80));
    return true;
}

static struct sim_node *some_member(struct sim *sim)
{
    struct sim_node *node = &sim->nodes[rnd_range(&sim->rnd, 1, sim->params.nodes)];
    bool leader = sim_chance(sim, 40);
    for (uint32_t i = 0; leader && i < sim->params.nodes && !node->seen[0].leader; i++) {
        node = &sim->nodes[node->id % sim->params.nodes + 1];
    }
    return sim_churn_serves(node) ? node : NULL;
}

static bool leave(struct sim *sim)
{
    struct sim_node *node = some_member(sim);
    if (node == NULL || asked_for(sim, true) - (wish_of(node)->votes ? 1 : 0) == 0 ||
        !may_shrink(sim)) {
        return false;
    }
    wish_of(node)->leaves = true;
    sim_note(sim, "node %u is asked to leave", node->id);
    return true;
}

static bool change_vote(struct sim *sim)
{
    struct sim_node *node = some_member(sim);
    if (node == NULL || (wish_of(node)->votes && (asked_for(sim, true) == 1 || !may_shrink(sim)))) {
        return false;
    }
    wish_of(node)->votes = !wish_of(node)->votes;
    sim_note(sim, "node %u shall %s", node->id, wish_of(node)->votes ? "vote" : "be a worker");
    return true;
}

/* One that left is switched off, or on again. */
static bool switch_removed(struct sim *sim)
{
    struct sim_node *node = &sim->nodes[rnd_range(&sim->rnd, 1, sim->params.nodes)];
    if (!wish_of(node)->leaves || !left_everywhere(sim, node->id)) {
        return false;
    }
    node->off = !node->off;
    if (node->off && node->running) {
        sim_node_crash(node, MEM_DISK_KILLED);
    } else if (!node->off) {
        sim->coverage->returns++;
        sim_node_restart_at(node, sim->now);
    }
    sim_note(sim, "node %u, which left, is switched %s", node->id, node->off ? "off" : "on");
    return true;
}

static void churn(struct sim *sim, struct sim_event *event)
{
    if (sim->phase != SIM_CHAOS) {
        return;
    }
    uint64_t what = rnd_below(&sim->rnd, 100);
    bool done = what < 35   ? join(sim)
                : what < 60 ? leave(sim)
                : what < 75 ? change_vote(sim)
                            : switch_removed(sim);
    clk_ns mean = done ? sim->params.churn_every : CLK_MS(20);
    heap_set(&sim->events, &event->due, sim->now + 1 + sim_between(sim, mean / 4, 2 * mean));
}

void sim_churn_started(struct sim_node *node)
{
    struct sim_wish *wish = wish_of(node);
    if (!wish->leaves) {
        wish->storage_id = node->identity.storage_id;
    }
}

/* ---- old disks ------------------------------------------------------------------------------- */

bool sim_churn_was_member(const struct sim_node *node)
{
    return !node->sim->params.churn || !node->off || wish_of(node)->storage_id != 0;
}

static bool is_another(const struct sim *sim, const struct raft_member *member, const void *context)
{
    (void)sim;
    return member->node != ((const struct sim_node *)context)->id;
}

bool sim_churn_alone(const struct sim_node *node)
{
    bool changes = node->sim->params.churn || node->sim->params.moves;
    for (uint32_t g = 0; g < node->sim->group_count; g++) {
        if (changes && node->states[g].open &&
            sim_member_quorum(node->sim, &node->active[g], is_another, node)) {
            return true;
        }
    }
    return false;
}

/* ---- the end --------------------------------------------------------------------------------- */

static struct sim_node *leader_of(struct sim *sim, uint32_t g)
{
    struct sim_node *best = NULL;
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        struct sim_node *node = &sim->nodes[id];
        bool leads = node->running && node->seen[g].leader;
        if (leads && (best == NULL || node->seen[g].term > best->seen[g].term)) {
            best = node;
        }
    }
    return best;
}

/* As many vote as may: all who shall, but an even number only when they do already. */
static bool is_as_asked(const struct sim *sim, const struct raft_config *config)
{
    uint32_t members = 0;
    uint32_t voters = 0;
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        const struct sim_wish *wish = &sim->wishes[id];
        const struct raft_member *member = raft_config_find(config, id);
        bool wanted = wish->storage_id != 0 && !wish->leaves;
        bool is = member != NULL && member->storage_id == wish->storage_id;
        bool votes = is && member->role == RAFT_VOTER;
        if (wanted != (member != NULL) || wanted != is || (votes && !wish->votes) ||
            (is && member->role == RAFT_PROMOTABLE)) {
            return false;
        }
        members += wanted && wish->votes ? 1 : 0;
        voters += votes ? 1 : 0;
    }
    uint32_t most = members > MEMBER_VOTERS_MAX ? MEMBER_VOTERS_MAX : members;
    return voters >= most - (most > 0 && most % 2 == 0 ? 1 : 0);
}

static bool group_is_done(struct sim *sim, uint32_t g)
{
    const struct sim_node *leader = leader_of(sim, g);
    if (leader == NULL) {
        return false;
    }
    struct raft_view view = view_of(leader, g);
    struct raft_config target;
    struct err_note why = {""};
    return view.leads_safely && !view.config.joint && view.config_index <= view.commit &&
           plan_of(leader, &view, &target, &why) != MEMBER_PLAN_CHANGE &&
           is_as_asked(sim, &view.config);
}

bool sim_churn_done(struct sim *sim)
{
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        const struct sim_node *node = &sim->nodes[id];
        if (!node->off && wish_of(node)->storage_id == 0) {
            return false; /* it has not started yet */
        }
    }
    for (uint32_t g = 0; g < sim->params.groups; g++) {
        if (!group_is_done(sim, g)) {
            return false;
        }
    }
    return true;
}

static void tell_config(struct sim *sim, const char *who, uint32_t g,
                        const struct raft_config *config, raft_index index)
{
    static const char letters[] = "-vlp";
    char text[400] = "";
    size_t len = 0;
    for (uint32_t i = 0; i < config->count && len + 32 < sizeof(text); i++) {
        const struct raft_member *m = &config->members[i];
        int more = snprintf(text + len, sizeof(text) - len, " %u%c%c%s", m->node,
                            letters[m->role_old], letters[m->role],
                            m->storage_id == sim->nodes[m->node].identity.storage_id ? "" : "'");
        CHECK(more > 0);
        len += (size_t)more;
    }
    sim_note(sim, "%s group %u: configuration %llu:%s%s", who, g + 1, (unsigned long long)index,
             config->joint ? " joint" : "", text);
}

void sim_churn_explain(struct sim *sim)
{
    for (uint32_t g = 0; g < sim->params.groups; g++) {
        for (uint32_t id = 1; id <= sim->params.nodes; id++) {
            const struct sim_node *node = &sim->nodes[id];
            char who[32];
            (void)snprintf(who, sizeof(who), "node %u", id);
            if (node->running) {
                tell_config(sim, who, g, &node->active[g], node->seen[g].config_index);
            }
        }
        const struct sim_node *leader = leader_of(sim, g);
        if (leader != NULL) {
            struct raft_view view = view_of(leader, g);
            struct raft_config target;
            struct err_note why = {""};
            enum member_plan_verdict verdict = plan_of(leader, &view, &target, &why);
            sim_note(sim, "group %u: plan %d of node %u: %s", g + 1, (int)verdict, leader->id,
                     why.text);
        }
    }
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        const struct sim_wish *wish = &sim->wishes[id];
        if (wish->storage_id != 0) {
            sim_note(sim, "node %u shall %s, and %s", id, wish->votes ? "vote" : "work",
                     wish->leaves ? "leave" : "stay");
        }
    }
}

/* Else leadership may move by itself, to a node that is readier to lead. */
static bool all_alike(const struct sim *sim)
{
    for (uint32_t id = 2; id <= sim->params.nodes; id++) {
        if (sim->params.reluctance[id] != sim->params.reluctance[1]) {
            return false;
        }
    }
    return true;
}

static bool all_led(struct sim *sim)
{
    for (uint32_t g = 0; g < sim->params.groups; g++) {
        if (leader_of(sim, g) == NULL) {
            return false;
        }
    }
    return true;
}

void sim_churn_haunt(struct sim *sim, void (*run_until)(struct sim *sim, clk_ns until))
{
    struct sim_seen before[SIM_GROUPS_MAX];
    bool any = false;
    for (uint32_t id = 1; sim->params.churn && id <= sim->params.nodes; id++) {
        struct sim_node *node = &sim->nodes[id];
        bool ghost = wish_of(node)->leaves && wish_of(node)->storage_id != 0;
        any = any || ghost;
        if (ghost && node->off) {
            node->off = false;
            sim->coverage->returns++;
            sim_node_restart_at(node, sim->now);
        }
    }
    if (!any) {
        return;
    }
    while (!all_led(sim)) { /* one may just be handing over to another */
        run_until(sim, sim->now + CLK_MS(10));
    }
    sim_note(sim, "those who left come back");
    for (uint32_t g = 0; g < sim->params.groups; g++) {
        while (leader_of(sim, g) == NULL) { /* it is handing over to a readier one */
            run_until(sim, sim->now + CLK_MS(10));
        }
        before[g] = leader_of(sim, g)->seen[g];
    }
    run_until(sim, sim->now + HAUNT_FOR);
    for (uint32_t i = 0; !all_led(sim) && !all_alike(sim) && i < 10; i++) {
        run_until(sim, sim->now + CLK_MS(10)); /* as above */
    }
    for (uint32_t g = 0; g < sim->params.groups; g++) {
        const struct sim_node *leader = leader_of(sim, g);
        bool same = leader != NULL && leader->seen[g].term == before[g].term;
        if (leader == NULL || (!same && all_alike(sim))) {
            sim_violation(sim, "group %u: those who left and came back cost term %llu", g + 1,
                          (unsigned long long)before[g].term);
        }
    }
}

/* ---- growth ---------------------------------------------------------------------------------- */

static void grow(struct sim *sim, struct sim_event *event)
{
    heap_set(&sim->events, &event->due, sim->now + CLK_MS(10));
    if (sim->phase != SIM_CHAOS) {
        heap_remove(&sim->events, &event->due);
        if (sim->growth_stage != GROWN) {
            sim_violation(sim, "growth ends in stage %u", sim->growth_stage);
        }
        return;
    }
    bool early = sim->groups[0].floor == 0 || sim->now < sim->growth_since;
    if (early || sim->growth_stage == GROWN || !sim_churn_done(sim)) {
        return;
    }
    uint32_t stage = sim->growth_stage++;
    if (stage < 2) {
        ask_to_join(&sim->nodes[2 + 2 * stage], true);
        ask_to_join(&sim->nodes[3 + 2 * stage], true);
    } else if (stage == 2) {
        struct sim_node *leader = leader_of(sim, 0);
        wish_of(leader)->leaves = true;
        wish_of(&sim->nodes[leader->id % sim->params.nodes + 1])->leaves = true;
    }
    sim->growth_since = sim->now + CLK_MS(300);
    sim_note(sim, "growth: stage %u", stage);
}

void sim_churn_told(struct sim_node *node, const struct sim_op *op)
{
    struct sim *sim = node->sim;
    const struct sim_group *group = &sim->groups[op->group];
    if (!sim->params.growth || op->kind == SIM_STALE || group->floor == 0) {
        return;
    }
    clk_ns *since = &node->refused_since[op->group];
    clk_ns from = node->voter_since[op->group]; /* a learner has to catch up first */
    from = from > op->invoked ? from : op->invoked;
    const struct raft_config *last =
        group->config_count == 0 ? NULL : &group->configs[group->config_count - 1].config;
    const struct raft_member *member = last == NULL ? NULL : raft_config_find(last, node->id);
    bool votes = member != NULL && raft_member_votes(member) && sim_churn_serves(node) &&
                 /* else it is just becoming one */
                 (!last->joint || member->role_old == RAFT_VOTER);
    if (!votes || (op->outcome == SIM_OK && sim->now - from <= ELECTION_TIMEOUT)) {
        *since = 0;
        return;
    }
    /* While nobody asks for the group nobody knows. */
    bool went_on = *since > 0 && from <= node->refused_until[op->group] + CLK_MS(100);
    *since = went_on ? *since : from;
    node->refused_until[op->group] = sim->now;
    if (sim->now - *since > ELECTION_TIMEOUT) {
        sim_violation(sim,
                      "node %u group %u: no operation was done for %.3f s; the last one, begun at "
                      "%.3f, of kind %d, ends as %d",
                      node->id, op->group + 1, (double)(sim->now - *since) / 1e9,
                      (double)op->invoked / 1e9, (int)op->kind, (int)op->outcome);
    }
}

void sim_churn_start(struct sim *sim)
{
    for (uint32_t id = 1; id <= sim->params.founders; id++) {
        sim->wishes[id].votes = true;
    }
    if (!sim->params.churn) {
        return;
    }
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        sim_at(sim, sim->now + sim_between(sim, 0, LOOK_EVERY), look)->node = id;
    }
    (void)sim_at(sim, sim->now + CLK_MS(800), sim->params.growth ? grow : churn);
}
