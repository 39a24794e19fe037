/* Waits until no gateway uses an instance.
 *
 * The waiting node polls every reachable node, including itself, until that node responds "unused".
 * The first poll is immediate; later polls use exponential backoff. The polled node keeps no state,
 * so no recovery is needed after a lost connection, a restart or a cancellation. */
#include "load_report/load_report_priv.h"
#include "mem/mem.h"
#include "node/node_ext.h"

#include <poll.h>
#include <sys/pidfd.h>
#include <unistd.h>

#define POLL_DELAY_FIRST CLK_MS(1)
#define POLL_DELAY_MAX   CLK_MS(50)

enum {
    /* more scans than this mean that an edge thread is stuck; further requests are dropped */
    SCANS_MAX = 64
};

struct load_report_drain_wait {
    struct pending_request request;
    struct list link; /* link in reporter->completed; unlinked while the wait is incomplete */
    struct instance_drain_request *drain;
    /* by node ID: true if that node has reported the instance as unused */
    bool unused[NODE_ID_MAX + 1];
    size_t len;
    uint8_t id[];
};

/* ---- responding to polls --------------------------------------------------------------------- */

struct instances_in_use_query {
    struct load_report_io_thread_scan scan;
    raft_node_id from;
    /* the instances that no edge thread visited so far uses, encoded as in LOAD_REPORT_POLL */
    struct buf unused_ids;
};

static void drop_ids_in_use(struct load_report_io_thread_scan *scan,
                            struct load_report_gateway_callbacks *source)
{
    struct instances_in_use_query *query = CONTAINER_OF(scan, struct instances_in_use_query, scan);
    struct buf ids = query->unused_ids;
    struct reader r = reader_of(buf_bytes(&ids));
    buf_init(&query->unused_ids, ids.max);
    struct writer w = writer_of(&query->unused_ids);
    while (reader_left(&r) > 0 && reader_ok(&r)) {
        uint64_t tag = read_varint(&r);
        struct bytes id = read_blob(&r, ids.len);
        if (reader_ok(&r) && !source->uses(source, id)) {
            write_varint(&w, tag);
            write_blob(&w, id);
        }
    }
    buf_done(&ids);
}

/* The previous server exits with its last connection. A pidfd also shows an exit that the parent
 * has not collected yet. */
static bool is_previous_server_draining(const struct load_report *reporter)
{
    if (loop_now(reporter->controller.loop) >=
        reporter->ignores_polls_until + reporter->previous.drain) {
        return false;
    }
    struct pollfd end = {.fd = pidfd_open(reporter->previous.pid, 0), .events = POLLIN};
    if (end.fd < 0) {
        return false;
    }
    const bool has_exited = poll(&end, 1, 0) > 0;
    (void)close(end.fd);
    return !has_exited;
}

static void reply_to_drain_poll(struct load_report_io_thread_scan *scan)
{
    struct instances_in_use_query *query = CONTAINER_OF(scan, struct instances_in_use_query, scan);
    struct reader r = reader_of(buf_bytes(&query->unused_ids));
    struct buf body;
    buf_init(&body, lanes_limits_of_message_kind(LANES_GAUGES)->max);
    struct writer w = writer_of(&body);
    write_u8(&w, is_previous_server_draining(scan->reporter) ? LOAD_REPORT_UNUSED_BY_SUCCESSOR
                                                             : LOAD_REPORT_UNUSED);
    while (reader_left(&r) > 0 && reader_ok(&r)) {
        write_varint(&w, read_varint(&r));
        (void)read_blob(&r, query->unused_ids.len);
    }
    if (query->unused_ids.len > 0 && reader_ok(&r)) {
        load_report_send_message(scan->reporter, query->from, &w);
    }
    buf_done(&body);
    buf_done(&query->unused_ids);
    mem_free(query);
}

void load_report_drain_on_poll(struct load_report *reporter, raft_node_id from, struct reader *r)
{
    if (reporter->scan_count >= SCANS_MAX ||
        loop_now(reporter->controller.loop) < reporter->ignores_polls_until) {
        return;
    }
    load_report_send_list_reads(reporter);
    struct instances_in_use_query *query = mem_alloc(sizeof(*query));
    query->scan = (struct load_report_io_thread_scan){.visit = drop_ids_in_use,
                                                      .on_finished = reply_to_drain_poll};
    query->from = from;
    buf_init(&query->unused_ids, lanes_limits_of_message_kind(LANES_GAUGES)->max);
    /* the data came from a message, and the buffer holds the largest message */
    CHECK_OK(buf_append(&query->unused_ids, read_raw(r, reader_left(r))));
    load_report_scan_threads(reporter, &query->scan);
}

/* ---- polling the nodes ----------------------------------------------------------------------- */

/* A peer counts until it has been silent for a while, even if its connection is closed: during an
 * upgrade in place, its gateway keeps proxying with its last tables. */
static bool is_unused_on_all_nodes(const struct load_report_drain_wait *wait,
                                   const struct node_status *status)
{
    for (uint32_t i = 0; i < status->peer_count; i++) {
        const struct node_peer_status *peer = &status->peers[i];
        if (!wait->unused[peer->id] && controller_peer_has_logs(peer) &&
            peer->last_heard_ms < NODE_SILENT_MS) {
            return false;
        }
    }
    return wait->unused[status->self];
}

/* Completes the waits whose instance is unused on all nodes. The waits are collected first, because
 * each done() callback may start or cancel other waits. */
static void complete_drain_waits(struct load_report *reporter)
{
    node_status_get(reporter->controller.edge, &reporter->status);
    LIST_FOREACH_ENTRY (struct load_report_drain_wait, wait, &reporter->waits.entries,
                        request.link) {
        if (is_unused_on_all_nodes(wait, &reporter->status)) {
            list_push_back(&reporter->completed, &wait->link);
        }
    }
    for (struct list *link; (link = list_pop_front(&reporter->completed)) != NULL;) {
        struct instance_drain_request *drain =
            CONTAINER_OF(link, struct load_report_drain_wait, link)->drain;
        load_report_drain_cancel(reporter, drain);
        drain->done(drain);
    }
}

void load_report_drain_on_poll_reply(struct load_report *reporter, raft_node_id from,
                                     bool only_urgent, struct reader *r)
{
    while (reader_left(r) > 0 && reader_ok(r)) {
        struct pending_request *request =
            request_table_find(&reporter->waits, from, read_varint(r));
        if (request != NULL) {
            struct load_report_drain_wait *wait =
                CONTAINER_OF(request, struct load_report_drain_wait, request);
            wait->unused[from] |= !only_urgent || wait->drain->is_urgent;
        }
    }
    complete_drain_waits(reporter);
}

static void send_drain_poll(struct load_report *reporter, raft_node_id to)
{
    struct buf body;
    buf_init(&body, lanes_limits_of_message_kind(LANES_GAUGES)->max);
    struct writer w = writer_of(&body);
    write_u8(&w, LOAD_REPORT_POLL);
    LIST_FOREACH_ENTRY (struct load_report_drain_wait, wait, &reporter->waits.entries,
                        request.link) {
        if (!wait->unused[to]) {
            write_varint(&w, wait->request.id);
            write_blob(&w, bytes_of(wait->id, wait->len));
        }
    }
    if (body.len > 1) {
        load_report_send_message(reporter, to, &w);
    }
    buf_done(&body);
}

static void on_drain_poll_due(struct loop_timer *timer)
{
    struct load_report *reporter = CONTAINER_OF(timer, struct load_report, poll_timer);
    struct loop *loop = reporter->controller.loop;
    struct controller_live_nodes live_nodes;
    controller_live_nodes_get(&reporter->controller, &live_nodes);
    for (size_t i = 0; i < live_nodes.count; i++) {
        send_drain_poll(reporter, live_nodes.ids[i]);
    }
    loop_timer_after(loop, timer, reporter->poll_delay, on_drain_poll_due);
    reporter->poll_delay =
        reporter->poll_delay < POLL_DELAY_MAX / 2 ? 2 * reporter->poll_delay : POLL_DELAY_MAX;
    /* a node that had not responded may have become silent */
    complete_drain_waits(reporter);
}

void load_report_drain_start(struct load_report *reporter, struct bytes id,
                             struct instance_drain_request *drain)
{
    CHECK(drain->wait == NULL && id.len > 0);
    struct load_report_drain_wait *wait = mem_alloc(sizeof(*wait) + id.len);
    wait->drain = drain;
    wait->len = id.len;
    memcpy(wait->id, id.data, id.len);
    list_init(&wait->link);
    (void)request_table_add(&reporter->waits, &wait->request, REQUEST_PEER_ANY);
    drain->wait = wait;
    reporter->poll_delay = POLL_DELAY_FIRST;
    loop_timer_set(reporter->controller.loop, &reporter->poll_timer,
                   loop_now(reporter->controller.loop), on_drain_poll_due);
}

void load_report_drain_cancel(struct load_report *reporter, struct instance_drain_request *drain)
{
    struct load_report_drain_wait *wait = drain->wait;
    if (wait == NULL) {
        return;
    }
    drain->wait = NULL;
    list_remove(&wait->link);
    request_table_remove(&reporter->waits, &wait->request);
    mem_free(wait);
    if (request_table_count(&reporter->waits) == 0) {
        loop_timer_cancel(reporter->controller.loop, &reporter->poll_timer);
    }
}

void load_report_drain_close(struct load_report *reporter)
{
    CHECK(request_table_count(&reporter->waits) == 0);
    request_table_clear(&reporter->waits);
}
