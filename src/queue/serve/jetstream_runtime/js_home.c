/* Locates, opens and closes the home edge of each Raft group that holds JetStream streams. */
#include "jetstream_runtime/js_home.h"

#include "cluster_clock/cluster_clock.h"
#include "jetstream_runtime/js_edge.h"
#include "mem/mem.h"

enum {
    /* number of edge addresses from LANES_SPREAD upward that groups are spread over */
    HOME_SPREAD = 64
};

#define HOME_RETRY CLK_MS(50)

struct js_group_owner_state *js_local_group_owner(struct js_thread_state *edge, raft_group_id group)
{
    struct js_raft_group_state *js_group = js_group_find(edge, group);
    return js_group != NULL && js_group->home != NULL && js_group->home->is_open ? js_group->home
                                                                                 : NULL;
}

bool js_locate_group_owner(struct js_thread_state *edge, raft_group_id group,
                           struct lanes_node_thread_address *ret_at)
{
    const struct js_raft_group_state *js_group = js_group_find(edge, group);
    if (js_group == NULL || js_group->row.state != GROUP_SERVING ||
        js_group->row.seen.leader == 0) {
        return false;
    }
    uint32_t spread = group % HOME_SPREAD;
    bool is_here = js_group->row.seen.leader == edge->self.node;
    *ret_at = (struct lanes_node_thread_address){js_group->row.seen.leader,
                                                 is_here ? spread % node_edge_count(edge->node)
                                                         : LANES_SPREAD + spread};
    return true;
}

enum err js_read_owned_group_tables(struct js_group_owner_state *home, node_peek_fn *fn,
                                    void *context)
{
    return node_peek(home->edge->node_edge, home->group, fn, context);
}

static void start_group_owner_catch_up(struct loop_timer *timer);

/* Opens the home. Runs from a timer, outside any read, so that the code that it notifies may read
 * the tables. */
static void open_group_owner(struct loop_timer *timer)
{
    struct js_group_owner_state *home =
        CONTAINER_OF(timer, struct js_group_owner_state, retry_timer);
    if (home->edge->hooks->home_open(home) != ERR_OK) {
        loop_timer_after(home->edge->loop, timer, HOME_RETRY, open_group_owner);
        return;
    }
    home->is_open = true;
    js_relays_open(home);
    js_maintenance_open(home);
    js_forward_retry_waiting(home->group_state);
}

static void on_group_owner_caught_up(struct node_reading *reading, enum err err,
                                     const struct node_snapshot *snapshot)
{
    struct js_group_owner_state *home = CONTAINER_OF(reading, struct js_group_owner_state, reading);
    struct loop *loop = home->edge->loop;
    (void)snapshot;
    home->is_reading = false;
    loop_timer_after(loop, &home->retry_timer, err == ERR_OK ? 0 : HOME_RETRY,
                     err == ERR_OK ? open_group_owner : start_group_owner_catch_up);
}

static void start_group_owner_catch_up(struct loop_timer *timer)
{
    struct js_group_owner_state *home =
        CONTAINER_OF(timer, struct js_group_owner_state, retry_timer);
    const struct node_call call = {.group = home->group};
    home->is_reading = true;
    home->reading.done = on_group_owner_caught_up;
    enum err err = node_read(home->edge->node_edge, &call, NODE_CONSISTENT, &home->reading);
    if (err != ERR_OK) {
        on_group_owner_caught_up(&home->reading, err, NULL);
    }
}

void js_group_owner_close(struct js_raft_group_state *group)
{
    struct js_group_owner_state *home = group->home;
    if (home == NULL) {
        return;
    }
    if (home->is_open) {
        home->edge->hooks->home_close(home);
        js_maintenance_close(home);
        js_relays_close(home);
    }
    if (home->is_reading) {
        node_read_cancel(group->edge->node_edge, &home->reading);
    }
    loop_timer_cancel(group->edge->loop, &home->retry_timer);
    group->home = NULL;
    mem_free(home);
}

void js_group_owner_open_or_close(struct js_raft_group_state *group)
{
    struct js_thread_state *edge = group->edge;
    struct lanes_node_thread_address at;
    if (list_empty(&group->streams) || !js_locate_group_owner(edge, group->id, &at) ||
        at.node != edge->self.node || at.edge != edge->self.edge) {
        js_group_owner_close(group);
    } else if (group->home == NULL) {
        group->home = mem_alloc(sizeof(*group->home));
        *group->home =
            (struct js_group_owner_state){.edge = edge, .group = group->id, .group_state = group};
        start_group_owner_catch_up(&group->home->retry_timer);
    } else if (group->home->is_open) {
        js_maintenance_schedule(group->home);
    }
    js_forward_retry_waiting(group);
}

/* ---- time ------------------------------------------------------------------------------------ */

static int64_t group_wall_clock_offset_ns(const struct js_thread_state *edge, raft_group_id group)
{
    return cluster_clock_group_to_wall_ms(node_clock(edge->node), group) * (int64_t)CLK_MS(1);
}

clk_ms js_group_cluster_time_ms(const struct js_group_owner_state *home)
{
    return cluster_clock_now_ms(node_clock(home->edge->node), home->group);
}

uint64_t js_group_time_to_wall_ns(const struct js_group_owner_state *home, uint64_t time_ns)
{
    return clk_shift(time_ns,
                     home != NULL ? group_wall_clock_offset_ns(home->edge, home->group) : 0);
}

uint64_t js_wall_to_group_time_ns(const struct js_thread_state *edge, raft_group_id group,
                                  uint64_t date_ns)
{
    return clk_shift(date_ns, -group_wall_clock_offset_ns(edge, group));
}
