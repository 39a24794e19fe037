/* Programs of all levels side by side (core/level): nodes are upgraded and go back, one at a time,
 * and some are down, while the level of the cluster is raised. See sim.h.
 *
 * An older program is played by an engine that calls a command above its level fatal: so what is
 * checked is that no node ever meets one, whoever leads and whatever is under way. */
#include "sim.h"

#include "level/level.h"
#include "registry/registry.h"

#define REPLACE_LOW  CLK_MS(50)
#define REPLACE_HIGH CLK_MS(500)
#define RAISE_EVERY  CLK_MS(60)
#define USE_EVERY    CLK_MS(15)

uint32_t sim_level_program(struct sim_node *node)
{
    struct sim *sim = node->sim;
    if (!sim->params.levels || sim->phase == SIM_HEALED) {
        return LEVEL_NEWEST;
    }
    /* Its own directory rejects programs below its format. */
    uint32_t oldest = node->identity.format > LEVEL_FIRST ? node->identity.format : LEVEL_FIRST;
    if (oldest == LEVEL_NEWEST || sim_chance(sim, 55)) {
        return LEVEL_NEWEST;
    }
    return oldest + (uint32_t)rnd_below(&sim->rnd, LEVEL_NEWEST - oldest);
}

static bool is_node_running(const struct sim_node *node)
{
    return node->running && !node->fatal && !sim_node_paused(node);
}

/* A supervisor starts another program, now a newer one and now an older. */
static void replace_binary(struct sim *sim, struct sim_event *event)
{
    struct sim_node *node = &sim->nodes[1 + rnd_below(&sim->rnd, sim->params.nodes)];
    if (sim->phase == SIM_HEALED) {
        return;
    }
    heap_set(&sim->events, &event->due, sim->now + sim_between(sim, REPLACE_LOW, REPLACE_HIGH));
    if (is_node_running(node)) {
        sim_node_stop(node);
        sim_node_restart_at(node, sim->now + sim_downtime(sim));
    }
}

static uint32_t level_of_state(struct sim_node *node)
{
    struct table_txn txn = sim_state_txn(node, 0, true);
    uint32_t level = 0;
    CHECK(level_read_active(&txn, &level) == ERR_OK);
    return level;
}

bool sim_level_allows(struct sim_node *node, uint32_t level)
{
    return !node->sim->params.levels || (node->program >= level && level_of_state(node) >= level);
}

/* What control/members does, without the hour: all have said that they know a higher level, at some
 * time; by now another program may run there. */
static void raise_feature_level(struct sim *sim, struct sim_event *event)
{
    if (sim->phase == SIM_HEALED) {
        return;
    }
    heap_set(&sim->events, &event->due, sim->now + sim_between(sim, 0, RAISE_EVERY));
    struct sim_node *node = &sim->nodes[1 + rnd_below(&sim->rnd, sim->params.nodes)];
    struct raft_view view;
    if (!is_node_running(node) || engine_view(node->engine, 1, &view) != ERR_OK ||
        !view.leads_safely || view.role != RAFT_LEADER) {
        return;
    }
    uint32_t known = node->program;
    for (uint32_t i = 0; i < view.config.count; i++) {
        uint32_t id = view.config.members[i].node;
        uint32_t knows = id == node->id ? node->program : engine_peer_level(node->engine, id);
        known = knows < known ? knows : known;
    }
    if (known <= level_of_state(node)) {
        return;
    }
    buf_clear(&sim->body);
    CHECK(level_raise_encode(known, &sim->body) == ERR_OK);
    sim_client_say(node, 0, SETTING_CMD_PUT);
    sim->coverage->raises++;
}

/* A node uses the new commands as soon as its own state allows it, whoever leads. */
static void propose_newest_command(struct sim *sim, struct sim_event *event)
{
    if (sim->phase == SIM_HEALED) {
        return;
    }
    heap_set(&sim->events, &event->due, sim->now + sim_between(sim, 1, USE_EVERY));
    struct sim_node *node = &sim->nodes[1 + rnd_below(&sim->rnd, sim->params.nodes)];
    if (!is_node_running(node) || !sim_level_allows(node, LEVEL_SECOND)) {
        return;
    }
    uint32_t level = level_of_state(node);
    /* The core thread learns of it a moment later, or not yet. */
    if (level <= node->program && sim_chance(sim, 50)) {
        engine_rise(node->engine, level);
    }
    buf_clear(&sim->body);
    CHECK(registry_mode_encode(BYTES_LITERAL("web"), node->id % 2 == 0 ? REGISTRY_AP : REGISTRY_CP,
                               &sim->body) == ERR_OK);
    sim_client_say(node, 0, REGISTRY_CMD_MODE);
}

void sim_level_rose(struct sim_node *node, uint32_t level)
{
    struct sim *sim = node->sim;
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        if (id != node->id && sim->nodes[id].running && sim->nodes[id].program < level) {
            sim_net_break(sim, sim_net_link(sim, node->id, id), CLK_MS(1));
        }
    }
}

void sim_levels_start(struct sim *sim)
{
    if (sim->params.levels) {
        (void)sim_at(sim, sim->now + REPLACE_HIGH, replace_binary);
        (void)sim_at(sim, sim->now + RAISE_EVERY, raise_feature_level);
        (void)sim_at(sim, sim->now + USE_EVERY, propose_newest_command);
    }
}

void sim_levels_end(struct sim *sim)
{
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        struct sim_node *node = &sim->nodes[id];
        if (node->running && node->program < LEVEL_NEWEST) {
            sim_node_stop(node);
            sim_node_restart_at(node, sim->now + CLK_MS(10));
        }
    }
}
