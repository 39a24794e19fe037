/* Requests between nodes, with the production table of pending requests (core/request_table).
 *
 * Every node keeps sending requests to its peers. A peer holds a request for up to 3 s, like a
 * blocking read, and then responds over whichever connection it has. Most restarts are quicker than
 * that, so the new process gets responses that were meant for an earlier one. Some responses also
 * come from a node that was not asked.
 *
 * The requests have their own random numbers, so they do not change the rest of a seed's run. */
#include "sim.h"

#define SEND_EVERY_MAX CLK_MS(60)
#define HOLD_MAX       CLK_S(3)
#define DEADLINE       CLK_S(4)

enum {
    STRAY_PPM = 50000
};

struct sim_request {
    struct pending_request entry;
    uint64_t serial; /* unique in the run; the response carries it as its content */
    clk_ns deadline;
};

static void free_request(struct pending_request *entry)
{
    mem_free(CONTAINER_OF(entry, struct sim_request, entry));
}

/* True if `node` believes that it has a connection to `peer`. */
static bool is_connected(struct sim *sim, uint32_t node, uint32_t peer)
{
    const struct sim_link *link = sim_net_link(sim, node, peer);
    return link->up[link->ends[1] == node ? 1 : 0] != 0;
}

/* The event has the request's ID in `number`, its serial in `order`, the process that sent it in
 * `peer_life`, and in `ok` whether the responding node is the one that was asked. */
static void receive_response(struct sim *sim, struct sim_event *event)
{
    struct sim_node *node = &sim->nodes[event->node];
    if (!node->running || !is_connected(sim, event->node, event->peer)) {
        return;
    }
    sim->coverage->responses_outdated += event->peer_life != node->life ? 1 : 0;
    struct pending_request *entry = request_table_take(&node->requests, event->peer, event->number);
    if (entry == NULL) {
        return;
    }
    const uint64_t serial = CONTAINER_OF(entry, struct sim_request, entry)->serial;
    if (serial != event->order) {
        sim_violation(sim, "request %llu of node %u got the response to request %llu",
                      (unsigned long long)serial, node->id, (unsigned long long)event->order);
    }
    if (!event->ok) {
        sim_violation(sim,
                      "request %llu of node %u got a response from node %u, which was not asked",
                      (unsigned long long)serial, node->id, event->peer);
    }
    sim->coverage->responses++;
    free_request(entry);
}

static void schedule_response(struct sim_node *node, const struct sim_request *request,
                              uint32_t from)
{
    struct sim *sim = node->sim;
    const clk_ns at = sim->now + rnd_below(&sim->request_rnd, HOLD_MAX);
    struct sim_event *event = sim_at(sim, at, receive_response);
    event->node = node->id;
    event->peer = from;
    event->peer_life = node->life;
    event->number = request->entry.id;
    event->order = request->serial;
    event->ok = from == request->entry.peer;
}

/* Returns a random node to which `node` is connected, or 0. */
static uint32_t draw_peer(const struct sim_node *node)
{
    struct sim *sim = node->sim;
    const uint32_t peer = (uint32_t)rnd_range(&sim->request_rnd, 1, sim->params.nodes);
    return peer != node->id && is_connected(sim, node->id, peer) ? peer : 0;
}

static void expire_requests(struct sim_node *node, clk_ns until)
{
    LIST_FOREACH_ENTRY_SAFE (struct sim_request, request, &node->requests.entries, entry.link) {
        if (request->deadline > until) {
            return;
        }
        request_table_remove(&node->requests, &request->entry);
        mem_free(request);
    }
}

static void send_request(struct sim *sim, struct sim_event *event)
{
    struct sim_node *node = &sim->nodes[event->node];
    heap_set(&sim->events, &event->due, sim->now + rnd_range(&sim->request_rnd, 1, SEND_EVERY_MAX));
    expire_requests(node, sim->now);
    const uint32_t peer = draw_peer(node);
    if (peer == 0) {
        return;
    }
    struct sim_request *request = mem_alloc(sizeof(*request));
    request->serial = ++sim->request_count;
    request->deadline = sim->now + DEADLINE;
    (void)request_table_add(&node->requests, &request->entry, peer);
    schedule_response(node, request, peer);
    const uint32_t stray = rnd_chance_ppm(&sim->request_rnd, STRAY_PPM) ? draw_peer(node) : 0;
    if (stray != 0) {
        schedule_response(node, request, stray);
    }
}

void sim_requests_start(struct sim_node *node)
{
    request_table_init_prefixed(&node->requests, &node->sim->request_rnd, 1);
    struct sim_event *event = sim_at(node->sim, node->sim->now, send_request);
    event->node = node->id;
    event->life = node->life;
}

void sim_requests_peer_down(struct sim_node *node, uint32_t peer)
{
    request_table_fail_peer(&node->requests, peer, free_request);
}

void sim_requests_stop(struct sim_node *node)
{
    expire_requests(node, CLK_NEVER);
    request_table_clear(&node->requests);
}
