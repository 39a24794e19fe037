/* Exchanges the records of which services discovery clients have listed.
 *
 * A node sends the changes of its own clients every second, and before it responds to a drain poll.
 * The polling node so knows of every read that could still contain its instance. Less often, a node
 * sends all records that it knows, which repairs lost messages and informs restarted nodes. */
#include "discovery/discovery_list_reads.h"
#include "level/level.h"
#include "load_report/load_report_priv.h"

#define SEND_ALL_EVERY CLK_S(10)

void load_report_send_list_reads(struct load_report *reporter)
{
    const struct controller *controller = &reporter->controller;
    const clk_ns now = loop_now(controller->loop);
    if (node_level(controller->node) < LEVEL_FOURTH) {
        return;
    }
    const bool all = now >= reporter->all_list_reads_due;
    reporter->all_list_reads_due = all ? now + SEND_ALL_EVERY : reporter->all_list_reads_due;
    struct buf body;
    buf_init(&body, lanes_limits_of_message_kind(LANES_GAUGES)->max);
    struct writer w = writer_of(&body);
    write_u8(&w, LOAD_REPORT_LIST_READS);
    list_reads_encode(list_reads_of(controller->node), all, now, &w);
    struct controller_live_nodes live_nodes = {.count = 0};
    if (body.len > 1) {
        controller_live_nodes_get(controller, &live_nodes);
    }
    for (size_t i = 0; i < live_nodes.count; i++) {
        if (live_nodes.ids[i] != live_nodes.self) {
            load_report_send_message(reporter, live_nodes.ids[i], &w);
        }
    }
    buf_done(&body);
}

void load_report_receive_list_reads(struct load_report *reporter, struct reader *r)
{
    list_reads_merge(list_reads_of(reporter->controller.node), r,
                     loop_now(reporter->controller.loop));
}
