/* This node's replicas of data groups, as the parts outside of the core thread see them: here are
 * both ends of what they ask for. Who decides what to ask is control/groups. */
#include "check/check.h"
#include "group/group.h"
#include "log/log.h"
#include "mem/mem.h"
#include "node/node_priv.h"

_Static_assert((int)GROUP_COUNT_MAX < (int)ENGINE_GROUPS_MAX &&
                   (int)ENGINE_GROUPS_MAX <= (int)WAL_GROUPS_DEFAULT,
               "one node can have a replica of every group");

/* ---- on an edge ------------------------------------------------------------------------------ */

enum err node_order_group(struct node_edge *edge, raft_group_id group, enum node_group_order order,
                          raft_index config_index)
{
    CHECK(group > META_GROUP);
    struct core_msg *msg = node_core_msg_new(CORE_GROUP, 0);
    msg->group = group;
    msg->tag = order;
    msg->index = config_index;
    enum err err = node_edge_to_core(edge, msg);
    if (err != ERR_OK) {
        mem_free(msg);
    }
    return err;
}

uint64_t node_groups_version(const struct node *node)
{
    return atomic_load_explicit(&node->groups_version, memory_order_acquire);
}

enum err node_groups_ask(struct node_edge *edge, struct node_groups_ask *ask)
{
    CHECK(ask->done != NULL);
    struct core_msg *msg = node_core_msg_new(CORE_GROUPS, 0);
    msg->tag = request_table_add(&edge->group_asks, &ask->request, REQUEST_PEER_LOCAL);
    enum err err = node_edge_to_core(edge, msg);
    if (err != ERR_OK) {
        node_groups_cancel(edge, ask);
        mem_free(msg);
    }
    return err;
}

void node_groups_cancel(struct node_edge *edge, struct node_groups_ask *ask)
{
    request_table_remove(&edge->group_asks, &ask->request);
}

void node_groups_told(struct node_edge *edge, const struct edge_msg *msg)
{
    struct pending_request *request =
        request_table_take(&edge->group_asks, REQUEST_PEER_LOCAL, msg->tag);
    if (request != NULL) {
        struct node_groups_ask *ask = CONTAINER_OF(request, struct node_groups_ask, request);
        uint32_t count = msg->body_len / (uint32_t)sizeof(struct node_group_status);
        ask->done(ask, (const struct node_group_status *)(const void *)msg->body, count);
    }
}

/* ---- on the core thread ---------------------------------------------------------------------- */

void node_groups_changed(struct node *node)
{
    (void)atomic_fetch_add_explicit(&node->groups_version, 1, memory_order_release);
    node_aside_changed(node);
}

/* It has not become a member again since the order was given. */
static enum err close_old(struct node *node, clk_ns now, raft_group_id group, raft_index expected)
{
    struct raft_view view;
    enum err err = engine_view(node->engine, group, &view);
    if (err == ERR_OK && view.config_index != expected) {
        return ERR_MISMATCH;
    }
    return err == ERR_OK ? engine_group_close(node->engine, now, group, false) : err;
}

static void carry_out(struct node *node, const struct core_msg *msg)
{
    static const char *const names[] = {"open", "found", "close", "forget"};
    raft_group_id group = msg->group;
    enum node_group_order order = (enum node_group_order)msg->tag;
    clk_ns now = loop_now(node->core.loop);
    enum err err = ERR_OK;
    bool begins = order == NODE_GROUP_OPEN || order == NODE_GROUP_FOUND;
    if (begins && node_snapshot_is_dropping(node, group)) {
        err = ERR_FULL; /* its old files are still being removed */
    } else if (order == NODE_GROUP_OPEN) {
        err = engine_group_open(node->engine, now, group);
    } else if (order == NODE_GROUP_FOUND) {
        err = engine_group_found(node->engine, now, group);
    } else if (order == NODE_GROUP_CLOSE) {
        err = close_old(node, now, group, msg->index);
    } else {
        err = engine_group_close(node->engine, now, group, true);
    }
    node_groups_changed(node);
    /* Anything else passes by itself, and the same is asked again. */
    bool full = err == ERR_TOO_LARGE;
    bool news = err == ERR_OK || err == ERR_CONFLICT || (full && !node->groups_full);
    node->groups_full = full || (node->groups_full && err != ERR_OK);
    if (news) {
        log_event(LOG_GROUP_REPLICA, "group=%u order=%s error=%s", group, names[order],
                  err_name(err));
    }
}

struct listing {
    const struct engine *engine;
    struct node_group_status *list;
    uint32_t count;
};

static void count_group(void *context, raft_group_id group)
{
    (void)group;
    ((struct listing *)context)->count++;
}

static void list_closed(void *context, raft_group_id group)
{
    struct listing *listing = context;
    listing->list[listing->count++] = (struct node_group_status){.group = group, .closed = true};
}

static void list_group(void *context, raft_group_id group)
{
    struct listing *listing = context;
    struct raft_view view;
    enum err err = engine_view(listing->engine, group, &view);
    CHECK(err == ERR_OK);
    listing->list[listing->count++] = (struct node_group_status){
        .group = group,
        .role = view.role,
        .term = view.term,
        .leader = view.leader,
        .transfer_to = view.transfer_to,
        .leads_safely = view.leads_safely,
        .repairing = view.repairing,
        .first = view.first,
        .commit = view.commit,
        .applied = view.applied,
        .config_index = view.config_index,
        .config = view.config,
    };
}

static void answer(struct node *node, uint64_t tag)
{
    struct listing listing = {.engine = node->engine};
    engine_each_group(node->engine, count_group, &listing);
    engine_each_closed(node->engine, count_group, &listing);
    size_t size = listing.count * sizeof(*listing.list);
    struct edge_msg *msg = node_core_edge_msg_new(EDGE_GROUPS, size);
    msg->tag = tag;
    listing.list = (struct node_group_status *)(void *)msg->body;
    listing.count = 0;
    engine_each_group(node->engine, list_group, &listing);
    engine_each_closed(node->engine, list_closed, &listing);
    node_core_to_edge(node, (uint32_t)(tag >> TAG_EDGE_SHIFT) - 1, msg);
}

void node_groups_on_msg(struct node *node, const struct core_msg *msg)
{
    if (msg->kind == CORE_GROUP) {
        carry_out(node, msg);
    } else {
        CHECK(msg->kind == CORE_GROUPS);
        answer(node, msg->tag);
    }
}
