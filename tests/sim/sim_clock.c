/* The clocks of the simulated machines, and core/clocks on each node. See sim.h.
 *
 * Wall clocks step by seconds or by weeks, on one node or on all, and a crash that loses power is a
 * reboot. Nodes exchange the real messages wherever their connection works, but without delay;
 * tests/unit/raft/core/test_clocks.c has slow ones.
 *
 * Invariant: cluster time is the true time, whatever the wall clocks do. The exception is a cold
 * start of all nodes, after which too many wrong clocks may set another time. */
#include "sim.h"

#define TRUE_START_US INT64_C(1700000000000000)
#define FAR_MS        (INT64_C(40) * 86400 * 1000)
#define SLACK_MS      INT64_C(2000)

static int64_t true_time_us(const struct sim *sim)
{
    return TRUE_START_US + (int64_t)(sim->now / 1000);
}

static struct clocks_uptime_and_wall_time read_machine_clocks(const struct sim_node *node)
{
    const struct sim_clock *clock = &node->clock;
    return (struct clocks_uptime_and_wall_time){
        .uptime_us = 1 + (int64_t)(node->sim->now - clock->booted) / 1000,
        .wall_us = true_time_us(node->sim) + clock->skew_ms * 1000};
}

clk_ms sim_clock_cluster_ms(const struct sim_node *node)
{
    const struct cluster_clock_sync *clocks = node->clock.clocks;
    return clocks_are_usable(clocks)
               ? clocks_cluster_ms(clocks, read_machine_clocks(node).uptime_us)
               : 0;
}

clk_ms sim_clock_lead_ms(void *self, raft_group_id group, clk_ms last_ms)
{
    const struct sim_node *node = self;
    const int64_t ahead_ms = (int64_t)(last_ms - sim_clock_cluster_ms(node));
    const clk_ms lead_ms = clocks_next_group_time_ahead_ms(node->clock.clocks, group, ahead_ms);
    clocks_set_group_time_ahead(node->clock.clocks, group, lead_ms);
    return lead_ms;
}

clk_ms sim_clock_group_ms(const struct sim_node *node, uint32_t group)
{
    return sim_clock_cluster_ms(node) + clocks_group_time_ahead_ms(node->clock.clocks, group + 1);
}

/* ---- exchanging ------------------------------------------------------------------------------ */

static void sample_peer(struct sim_node *node, struct sim_node *peer)
{
    struct sim *sim = node->sim;
    const struct sim_link *link = sim_net_link(sim, node->id, peer->id);
    uint8_t request[CLOCKS_MESSAGE_BYTES];
    uint8_t response[CLOCKS_MESSAGE_BYTES];
    bool responds = false;
    if (!link->open || !peer->running) {
        clocks_forget_peer(node->clock.clocks, peer->id);
    } else if (!sim->cut[node->id][peer->id] && !sim->cut[peer->id][node->id] &&
               !sim_node_paused(peer)) {
        clocks_encode_request(read_machine_clocks(node), request);
        CHECK(clocks_handle_message(peer->clock.clocks, read_machine_clocks(peer), node->id,
                                    bytes_of(request, sizeof(request)), response,
                                    &responds) == ERR_OK);
        CHECK(clocks_handle_message(node->clock.clocks, read_machine_clocks(node), peer->id,
                                    bytes_of(response, sizeof(response)), request,
                                    &responds) == ERR_OK);
    }
}

static void update_voters(struct sim_node *node)
{
    struct clocks_peer *nodes = node->clock.clocks->nodes;
    struct raft_view view;
    CHECK(engine_view(node->engine, 1, &view) == ERR_OK);
    for (uint32_t id = 1; id <= node->sim->params.nodes; id++) {
        nodes[id].is_voter = view.config.count == 0 && id <= sim_churn_founders(node);
    }
    for (uint32_t i = 0; i < view.config.count; i++) {
        const struct raft_member *member = &view.config.members[i];
        nodes[member->node].is_voter = nodes[member->node].is_voter || raft_member_votes(member);
    }
}

/* The node has confirmed its time. If no peer had kept it, the voters' wall clocks have decided. */
static void allow_cold_start_error(const struct sim_node *node)
{
    struct sim *sim = node->sim;
    uint32_t voters = 0;
    uint32_t stepped = 0;
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        const struct clocks_peer *peer = &node->clock.clocks->nodes[id];
        if (peer->has_sample && peer->is_confirmed) {
            return;
        }
        voters += peer->is_voter ? 1 : 0;
        stepped += peer->is_voter && sim->nodes[id].clock.has_stepped ? 1 : 0;
    }
    sim->time_may_lag = sim->time_may_lag || stepped > 0;
    sim->time_may_lead = sim->time_may_lead || 2 * stepped > voters;
}

static void check_cluster_time(const struct sim_node *node)
{
    struct sim *sim = node->sim;
    const int64_t error_ms = (int64_t)sim_clock_cluster_ms(node) - true_time_us(sim) / 1000;
    if ((error_ms > SLACK_MS && !sim->time_may_lead) ||
        (error_ms < -SLACK_MS && !sim->time_may_lag)) {
        sim_violation(sim, "node %u: cluster time is %lld ms off", node->id, (long long)error_ms);
    }
}

void sim_clock_turn(struct sim_node *node)
{
    struct sim *sim = node->sim;
    struct sim_clock *clock = &node->clock;
    const bool was_confirmed = clock->clocks->is_confirmed;
    if (was_confirmed && sim->now < clock->tick_at) {
        return;
    }
    clock->tick_at = sim->now + CLK_MS(CLOCKS_TICK_MS);
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        if (id != node->id) {
            sample_peer(node, &sim->nodes[id]);
        }
    }
    update_voters(node);
    clocks_update(clock->clocks, read_machine_clocks(node));
    if (!clock->clocks->is_confirmed) {
        return;
    }
    if (!was_confirmed) {
        allow_cold_start_error(node);
    }
    check_cluster_time(node);
    buf_clear(&clock->file);
    CHECK(clocks_encode_state_file(clock->clocks, read_machine_clocks(node), &clock->file) ==
          ERR_OK);
    clock->file_directory = node->directories;
}

/* ---- faults and life ------------------------------------------------------------------------- */

void sim_clock_step(struct sim *sim, struct sim_node *node)
{
    const int64_t most_ms = sim_chance(sim, 50) ? FAR_MS : 10000;
    const int64_t skew_ms = (int64_t)rnd_below(&sim->rnd, 2 * (uint64_t)most_ms) - most_ms;
    const bool steps_all = sim_chance(sim, 25);
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        if (steps_all || id == node->id) {
            sim->nodes[id].clock.skew_ms = skew_ms;
            sim->nodes[id].clock.has_stepped = true;
            sim_note(sim, "the clock of node %u is %lld ms off", id, (long long)skew_ms);
        }
    }
}

void sim_clock_reboot(struct sim_node *node)
{
    node->clock.boots++;
    node->clock.booted = node->sim->now;
}

void sim_clock_start(struct sim_node *node)
{
    struct sim_clock *clock = &node->clock;
    if (clock->clocks == NULL) {
        clock->clocks = mem_alloc(sizeof(*clock->clocks));
        buf_init(&clock->file, CLOCKS_FILE_BYTES_MAX);
    }
    clocks_init(clock->clocks, node->id, clock->boots + 1, read_machine_clocks(node));
    if (clock->file.len > 0 && clock->file_directory == node->directories) {
        CHECK(clocks_restore_from_state_file(clock->clocks, read_machine_clocks(node),
                                             buf_bytes(&clock->file)) == ERR_OK);
    }
    clocks_update(clock->clocks, read_machine_clocks(node));
    clock->tick_at = 0;
}

void sim_clock_done(struct sim_node *node)
{
    mem_free(node->clock.clocks);
    buf_done(&node->clock.file);
}
