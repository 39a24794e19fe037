/* Starts and stops load reporting, dispatches its messages, and runs thread scans: tasks that visit
 * every edge thread in turn. */
#include "load_report/load_report.h"

#include "fleet/fleet.h"
#include "load_report/load_report_priv.h"
#include "mem/mem.h"
#include "node/node_ext.h"

/* ---- scans of the edge threads --------------------------------------------------------------- */

static void end_when_idle(struct load_report *gauges)
{
    if (gauges->closing && gauges->tours == 0) {
        controller_end(&gauges->controller);
    }
}

static void tour_step(void *self);

static void tour_go(struct load_report_tour *tour, uint32_t to)
{
    tour->at = to;
    /* the queue of posted calls has no limit; the number of scans is limited instead */
    NODE_EDGE_MUST_POST(node_edge_at(tour->gauges->controller.node, to), tour_step, tour);
}

static void tour_step(void *self)
{
    struct load_report_tour *tour = self;
    struct load_report *gauges = tour->gauges;
    if (tour->at == node_edge_count(gauges->controller.node)) {
        gauges->tours--;
        tour->back(tour);
        end_when_idle(gauges);
        return;
    }
    if (gauges->sources[tour->at] != NULL) {
        tour->visit(tour, gauges->sources[tour->at]);
    }
    tour_go(tour, tour->at + 1);
}

void load_report_tour_start(struct load_report *gauges, struct load_report_tour *tour)
{
    gauges->tours++;
    tour->gauges = gauges;
    tour_go(tour, 0);
}

void load_report_attach(struct load_report *gauges, const struct node_edge *edge,
                        struct load_report_source *source)
{
    gauges->sources[node_edge_number(edge)] = source;
}

/* ---- messages -------------------------------------------------------------------------------- */

void load_report_send(struct load_report *gauges, raft_node_id to, const struct writer *message)
{
    if (message->err == ERR_OK && !gauges->closing) {
        enum err err = lanes_send(node_lanes(gauges->controller.edge),
                                  (struct lanes_at){to, LANES_CONTROLLER_THREAD}, LANES_GAUGES,
                                  buf_bytes(message->to));
        (void)err;
    }
}

static void on_gauges_message(struct lanes_handler *handler, struct lanes_at from,
                              struct bytes body)
{
    struct load_report *gauges = CONTAINER_OF(handler, struct load_report, handler);
    struct reader r = reader_of(body);
    switch (from.node <= NODE_ID_MAX ? read_u8(&r) : 0) {
    case LOAD_REPORT_REPORT:
        load_report_report_hear(gauges, from.node, &r);
        break;
    case LOAD_REPORT_ASK:
        load_report_drain_hear_ask(gauges, from.node, &r);
        break;
    case LOAD_REPORT_UNUSED:
        load_report_drain_hear_unused(gauges, from.node, &r);
        break;
    case LOAD_REPORT_USAGE:
        load_report_usage_hear(gauges, from.node, &r);
        break;
    default:
        break;
    }
}

/* ---- start and stop -------------------------------------------------------------------------- */

static void on_gauges_row(struct controller *controller, const struct apply_change *change)
{
    (void)change;
    load_report_report_rouse(CONTAINER_OF(controller, struct load_report, controller));
}

static void upset_gauges(struct controller *controller, enum node_event event)
{
    struct load_report *gauges = CONTAINER_OF(controller, struct load_report, controller);
    if (event == NODE_EVENT_LEADER) {
        memset(gauges->heard_until, 0, sizeof(gauges->heard_until));
    } else {
        load_report_report_rouse(gauges);
    }
}

static void open_gauges(struct controller *controller)
{
    static const uint8_t prefix = FLEET_DEPLOYMENT;
    struct load_report *gauges = CONTAINER_OF(controller, struct load_report, controller);
    struct rnd *rnd = loop_rnd(controller->loop);
    gauges->seed = (struct hash_seed){rnd_u64(rnd), rnd_u64(rnd)};
    request_table_init(&gauges->waits, rnd);
    lanes_handle(node_lanes(controller->edge), LANES_GAUGES, &gauges->handler);
    controller_watch(controller, 0, TABLE_FLEET, bytes_of(&prefix, 1), on_gauges_row);
    load_report_report_rouse(gauges);
}

static void close_gauges(struct controller *controller)
{
    struct load_report *gauges = CONTAINER_OF(controller, struct load_report, controller);
    gauges->closing = true;
    lanes_handle(node_lanes(controller->edge), LANES_GAUGES, NULL);
    load_report_report_close(gauges);
    load_report_drain_close(gauges);
    load_report_usage_close(gauges);
    end_when_idle(gauges);
}

enum err load_report_start(struct node *node, struct load_report **ret_gauges)
{
    static const struct controller_kind kind = {
        .open = open_gauges, .upset = upset_gauges, .close = close_gauges};
    struct load_report *gauges = mem_alloc(sizeof(*gauges));
    gauges->handler.message = on_gauges_message;
    list_init(&gauges->over);
    (void)pthread_mutex_init(&gauges->usage_lock, NULL);
    enum err err = controller_start(&gauges->controller, node, &kind);
    *ret_gauges = err == ERR_OK ? gauges : NULL;
    return err;
}

void load_report_stop(struct load_report *gauges, void (*on_stopped)(void *self), void *self)
{
    controller_stop(&gauges->controller, on_stopped, self);
}
