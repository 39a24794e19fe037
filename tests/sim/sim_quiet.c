/* Quiet groups (core/raft/raft_quiet.c): nobody relies for long on a node that does not know of it,
 * and groups at rest do become quiet. What else must hold, holds whether groups are quiet or not,
 * and is checked where it always is. See sim.h. */
#include "sim.h"

/* The shortest election timeout, on the slowest clock, and a look or two. */
#define ALONE_MAX  CLK_MS(360)
#define LOOK_EVERY CLK_MS(20)
#define REST_MAX   CLK_S(10)

/* Whether `other` does its part for the quiet of this node's group: it runs, can be heard, and is
 * quiet itself, as leader or follower of the same term. */
static bool is_party(const struct sim_node *node, const struct raft_view *view, uint32_t group,
                     uint32_t other_id)
{
    const struct sim_node *other = &node->sim->nodes[other_id];
    struct raft_view its;
    if (!other->running || sim_node_paused(other) || node->sim->cut[other_id][node->id] ||
        engine_view(other->engine, group + 1, &its) != ERR_OK) {
        return false;
    }
    return its.quiet && its.term == view->term && its.leader == view->leader;
}

static bool relies_on(const struct sim_node *node, const struct raft_view *view, uint32_t other_id)
{
    if (view->role != RAFT_LEADER) {
        return other_id == view->leader;
    }
    return other_id != node->id && raft_config_find(&view->config, other_id) != NULL;
}

/* Old beats that arrive late count as well: an ordered network holds them back while it is cut. */
static clk_ns alone_max(const struct sim_params *params)
{
    clk_ns late = params->wild ? SIM_LATE_MAX * params->delay_high : CLK_MS(1200);
    return ALONE_MAX + late + (params->every[SIM_LAG] > 0 ? CLK_S(1) : 0);
}

static void look_at(struct sim_node *node, uint32_t group)
{
    struct sim *sim = node->sim;
    struct raft_view view;
    enum err err = engine_view(node->engine, group + 1, &view);
    CHECK(err == ERR_OK);
    sim->coverage->quiet_ms += view.quiet ? LOOK_EVERY / CLK_MS(1) : 0;
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        clk_ns *alone_since = &node->quiet_alone_since[group][id];
        if (!view.quiet || !relies_on(node, &view, id) || is_party(node, &view, group, id)) {
            *alone_since = 0;
        } else if (*alone_since == 0) {
            *alone_since = sim->now;
        } else if (sim->now - *alone_since > alone_max(&sim->params)) {
            sim_violation(sim, "node %u group %u: quiet as %s of term %llu for %.3f s, alone",
                          node->id, group + 1, raft_role_name(view.role),
                          (unsigned long long)view.term, (double)(sim->now - *alone_since) / 1e9);
        }
    }
}

static void look(struct sim *sim, struct sim_event *event)
{
    heap_set(&sim->events, &event->due, sim->now + LOOK_EVERY);
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        struct sim_node *node = &sim->nodes[id];
        bool runs = node->running && !sim_node_paused(node);
        for (uint32_t g = 0; g < sim->group_count; g++) {
            if (runs && node->states[g].open) {
                look_at(node, g);
            } else {
                memset(node->quiet_alone_since[g], 0, sizeof(node->quiet_alone_since[g]));
            }
        }
    }
}

void sim_quiet_start(struct sim *sim)
{
    if (sim->params.quiet_after > 0) {
        (void)sim_at(sim, sim->now + LOOK_EVERY, look);
    }
}

static bool all_quiet(struct sim *sim)
{
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        for (uint32_t g = 0; g < sim->group_count; g++) {
            struct raft_view view;
            bool open = engine_view(sim->nodes[id].engine, g + 1, &view) == ERR_OK;
            if (open && !view.quiet) {
                return false;
            }
        }
    }
    return true;
}

/* Members that do not count, or would rather lead, rightly keep a group awake. */
static bool may_all_rest(const struct sim *sim)
{
    bool may = sim->params.quiet_after > 0 && !sim->params.churn && !sim->params.wild;
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        may = may && !sim->nodes[id].harmed &&
              sim->params.reluctance[id] == sim->params.reluctance[1];
    }
    return may;
}

void sim_quiet_prove(struct sim *sim, void (*run_until)(struct sim *sim, clk_ns until))
{
    clk_ns until = sim->now + REST_MAX;
    while (may_all_rest(sim) && !all_quiet(sim)) {
        if (sim->now >= until) {
            sim_violation(sim, "groups at rest do not become quiet within %.0f s",
                          (double)REST_MAX / 1e9);
        }
        run_until(sim, sim->now + CLK_MS(10));
    }
}
