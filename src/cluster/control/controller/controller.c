/* Implements the common lifecycle of controllers: start, table watches, proposals and stop. */
#include "controller/controller.h"

#include "level/level.h"
#include "mem/mem.h"
#include "node/node_ext.h"

static void resync_on_lag_or_leader_change(struct node_listener *listener, enum node_event event)
{
    struct controller *controller = CONTAINER_OF(listener, struct controller, listener);
    if (controller->kind->resync != NULL &&
        (event == NODE_EVENT_LAGGED || event == NODE_EVENT_LEADER)) {
        controller->kind->resync(controller, event);
    }
}

static void dispatch_watched_row_change(struct node_watch *watch, const struct apply_change *change)
{
    const struct controller_watch *of = CONTAINER_OF(watch, struct controller_watch, watch);
    of->changed(of->controller, change);
}

void controller_watch(struct controller *controller, raft_group_id group, enum table_id table,
                      struct bytes prefix, controller_changed_fn *changed)
{
    CHECK(controller->watch_count < CONTROLLER_WATCHES_MAX);
    struct controller_watch *of = &controller->watches[controller->watch_count++];
    *of = (struct controller_watch){
        {.changed = dispatch_watched_row_change, .group = group}, controller, changed};
    /* the controller thread is far below the watch limit */
    CHECK_OK(node_watch_add(controller->edge, &of->watch, table, prefix, true));
}

static void on_proposal_done(struct node_proposal *proposal, enum err err,
                             const struct node_result *result)
{
    struct controller *controller = CONTAINER_OF(proposal, struct controller, proposal);
    controller->is_proposing = false;
    controller->proposed(controller, err, result);
}

enum err controller_propose(struct controller *controller, const struct node_call *call,
                            uint16_t kind, struct bytes body, controller_proposed_fn *done)
{
    CHECK(!controller->is_proposing);
    controller->proposal.done = on_proposal_done;
    controller->proposed = done;
    TRY(node_propose(controller->edge, call, kind, body, &controller->proposal));
    controller->is_proposing = true;
    return ERR_OK;
}

void controller_propose_cancel(struct controller *controller)
{
    if (controller->is_proposing) {
        node_propose_cancel(controller->edge, &controller->proposal);
        controller->is_proposing = false;
    }
}

static void open_controller(void *self)
{
    struct controller *controller = self;
    controller->listener.event = resync_on_lag_or_leader_change;
    node_listen(controller->edge, &controller->listener);
    controller->kind->open(controller);
}

enum err controller_start(struct controller *controller, struct node *node,
                          const struct controller_kind *kind)
{
    controller->node = node;
    controller->edge = node_duties(node);
    controller->loop = node_edge_loop(controller->edge);
    controller->kind = kind;
    enum err err = node_edge_post(controller->edge, open_controller, controller);
    if (err != ERR_OK) {
        mem_free(controller);
    }
    return err;
}

static void close_controller(void *self)
{
    struct controller *controller = self;
    for (size_t i = 0; i < controller->watch_count; i++) {
        node_watch_remove(controller->edge, &controller->watches[i].watch);
    }
    node_unlisten(controller->edge, &controller->listener);
    controller_propose_cancel(controller);
    controller->kind->close(controller);
}

void controller_stop(struct controller *controller, void (*on_stopped)(void *self), void *self)
{
    controller->on_stopped = on_stopped;
    controller->on_stopped_self = self;
    NODE_EDGE_MUST_POST(controller->edge, close_controller, controller);
}

bool controller_peer_has_logs(const struct node_peer_status *peer)
{
    return peer == NULL || peer->level != LEVEL_FIRST;
}

void controller_live_nodes_get(const struct controller *controller,
                               struct controller_live_nodes *ret_nodes)
{
    controller_live_nodes_of_level(controller, 0, ret_nodes);
}

void controller_live_nodes_of_level(const struct controller *controller, uint32_t level,
                                    struct controller_live_nodes *ret_nodes)
{
    struct node_status *status = mem_alloc(sizeof(*status));
    node_status_get(controller->edge, status);
    *ret_nodes =
        (struct controller_live_nodes){.self = status->self, .count = 1, .ids = {status->self}};
    for (uint32_t i = 0; i < status->peer_count; i++) {
        const struct node_peer_status *peer = &status->peers[i];
        if (peer->id == status->self || !peer->connected || !controller_peer_has_logs(peer) ||
            peer->last_heard_ms >= NODE_SILENT_MS || peer->level < level) {
            continue;
        }
        size_t at = ret_nodes->count++;
        for (; at > 0 && ret_nodes->ids[at - 1] > peer->id; at--) {
            ret_nodes->ids[at] = ret_nodes->ids[at - 1];
        }
        ret_nodes->ids[at] = peer->id;
    }
    mem_free(status);
}

void controller_end(void *controller)
{
    void (*on_stopped)(void *) = ((struct controller *)controller)->on_stopped;
    void *self = ((struct controller *)controller)->on_stopped_self;
    mem_free(controller);
    on_stopped(self);
}
