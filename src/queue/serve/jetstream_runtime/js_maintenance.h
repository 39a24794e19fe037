/* Background maintenance that a home edge performs for the streams of its Raft group.
 *
 * It compares the stream directory with the group's tables and takes the next step: it writes a
 * configuration that the group lacks, drops streams that are being deleted, grows the group to as
 * many replicas as a stream needs, and proposes a tick when something is due (max_age). It keeps no
 * essential state, and sets no timer while nothing is due. */
#ifndef JETSTREAM_RUNTIME_JS_MAINTENANCE_H
#define JETSTREAM_RUNTIME_JS_MAINTENANCE_H

#include "node/node.h"

struct js_group_owner_state;

struct js_maintenance {
    struct node_watch watch;
    struct node_watch consumer_watch;
    struct node_listener listener;
    struct loop_timer timer;
    clk_ns at; /* when `timer` fires */
    bool is_watching;
    bool is_watching_consumers;
    bool needs_reconcile;           /* the group's streams may differ from the directory */
    bool has_stale_gauges;          /* the gauges need refreshing */
    bool has_stale_consumer_gauges; /* likewise the gauges of the consumers */
    clk_ns reconcile_at;
    clk_ns gauges_at;
    clk_ns consumer_gauges_at;
    /* when to search for streams that are missing from the directory; CLK_NEVER once done */
    clk_ns ids_logged_at; /* when excess message IDs were last logged; 0 if never */
    clk_ns search_at;
};

void js_maintenance_open(struct js_group_owner_state *home);
void js_maintenance_close(struct js_group_owner_state *home);
/* Schedules a maintenance pass. Call it when the stream directory or the cluster may have
 * changed. */
void js_maintenance_schedule(struct js_group_owner_state *home);

#endif
