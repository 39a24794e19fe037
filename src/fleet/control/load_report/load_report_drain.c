/* Waits until no gateway uses an instance.
 *
 * The waiting node polls every reachable node, including itself, until that node responds "unused".
 * The first poll is immediate; later polls use exponential backoff. The polled node keeps no state,
 * so no recovery is needed after a lost connection, a restart or a cancellation. */
#include "load_report/load_report_priv.h"
#include "mem/mem.h"

#define ASK_PAUSE_FIRST CLK_MS(1)
#define ASK_PAUSE_MAX   CLK_MS(50)

enum {
    /* more scans than this mean that an edge thread is stuck; further requests are dropped */
    TOURS_MAX = 64
};

struct load_report_wait {
    struct pending_request request;
    struct list link; /* link in reporter->completed; unlinked while the wait is incomplete */
    struct load_report_drain *drain;
    /* by node ID: true if that node has reported the instance as unused */
    bool unused[NODE_ID_MAX + 1];
    size_t len;
    uint8_t id[];
};

/* ---- responding to polls --------------------------------------------------------------------- */

struct load_report_question {
    struct load_report_tour tour;
    raft_node_id from;
    /* the instances that no edge thread visited so far uses, encoded as in LOAD_REPORT_ASK */
    struct buf left;
};

static void question_visit(struct load_report_tour *tour, struct load_report_source *source)
{
    struct load_report_question *question = CONTAINER_OF(tour, struct load_report_question, tour);
    struct buf asked = question->left;
    struct reader r = reader_of(buf_bytes(&asked));
    buf_init(&question->left, asked.max);
    struct writer w = writer_of(&question->left);
    while (reader_left(&r) > 0 && reader_ok(&r)) {
        uint64_t tag = read_varint(&r);
        struct bytes id = read_blob(&r, asked.len);
        if (reader_ok(&r) && !source->uses(source, id)) {
            write_varint(&w, tag);
            write_blob(&w, id);
        }
    }
    buf_done(&asked);
}

static void question_back(struct load_report_tour *tour)
{
    struct load_report_question *question = CONTAINER_OF(tour, struct load_report_question, tour);
    struct reader r = reader_of(buf_bytes(&question->left));
    struct buf body;
    buf_init(&body, lanes_row(LANES_GAUGES)->max);
    struct writer w = writer_of(&body);
    write_u8(&w, LOAD_REPORT_UNUSED);
    while (reader_left(&r) > 0 && reader_ok(&r)) {
        write_varint(&w, read_varint(&r));
        (void)read_blob(&r, question->left.len);
    }
    if (question->left.len > 0 && reader_ok(&r)) {
        load_report_send(tour->gauges, question->from, &w);
    }
    buf_done(&body);
    buf_done(&question->left);
    mem_free(question);
}

void load_report_drain_hear_ask(struct load_report *gauges, raft_node_id from, struct reader *r)
{
    if (gauges->tours >= TOURS_MAX) {
        return;
    }
    struct load_report_question *question = mem_alloc(sizeof(*question));
    question->tour = (struct load_report_tour){.visit = question_visit, .back = question_back};
    question->from = from;
    buf_init(&question->left, lanes_row(LANES_GAUGES)->max);
    /* the data came from a message, and the buffer holds the largest message */
    CHECK_OK(buf_append(&question->left, read_raw(r, reader_left(r))));
    load_report_tour_start(gauges, &question->tour);
}

/* ---- polling the nodes ----------------------------------------------------------------------- */

static bool is_unused(const struct load_report_wait *wait, const struct controller_heard *heard)
{
    for (size_t i = 0; i < heard->count; i++) {
        if (!wait->unused[heard->ids[i]]) {
            return false;
        }
    }
    return true;
}

/* Completes the waits whose instance is unused on every reachable node. The waits are collected
 * first, because each done() callback may start or cancel other waits. */
static void end_waits(struct load_report *gauges, const struct controller_heard *heard)
{
    LIST_FOREACH_ENTRY (struct load_report_wait, wait, &gauges->waits.entries, request.link) {
        if (is_unused(wait, heard)) {
            list_push_back(&gauges->over, &wait->link);
        }
    }
    for (struct list *link; (link = list_pop_front(&gauges->over)) != NULL;) {
        struct load_report_drain *drain = CONTAINER_OF(link, struct load_report_wait, link)->drain;
        load_report_drain_cancel(gauges, drain);
        drain->done(drain);
    }
}

void load_report_drain_hear_unused(struct load_report *gauges, raft_node_id from, struct reader *r)
{
    struct controller_heard heard;
    while (reader_left(r) > 0 && reader_ok(r)) {
        struct pending_request *request = request_table_find(&gauges->waits, from, read_varint(r));
        if (request != NULL) {
            CONTAINER_OF(request, struct load_report_wait, request)->unused[from] = true;
        }
    }
    controller_heard_get(&gauges->controller, &heard);
    end_waits(gauges, &heard);
}

static void ask_about_waits(struct load_report *gauges, raft_node_id to)
{
    struct buf body;
    buf_init(&body, lanes_row(LANES_GAUGES)->max);
    struct writer w = writer_of(&body);
    write_u8(&w, LOAD_REPORT_ASK);
    LIST_FOREACH_ENTRY (struct load_report_wait, wait, &gauges->waits.entries, request.link) {
        if (!wait->unused[to]) {
            write_varint(&w, wait->request.id);
            write_blob(&w, bytes_of(wait->id, wait->len));
        }
    }
    if (body.len > 1) {
        load_report_send(gauges, to, &w);
    }
    buf_done(&body);
}

static void on_ask_due(struct loop_timer *timer)
{
    struct load_report *gauges = CONTAINER_OF(timer, struct load_report, ask);
    struct loop *loop = gauges->controller.loop;
    struct controller_heard heard;
    controller_heard_get(&gauges->controller, &heard);
    for (size_t i = 0; i < heard.count; i++) {
        ask_about_waits(gauges, heard.ids[i]);
    }
    loop_timer_after(loop, timer, gauges->ask_pause, on_ask_due);
    gauges->ask_pause =
        gauges->ask_pause < ASK_PAUSE_MAX / 2 ? 2 * gauges->ask_pause : ASK_PAUSE_MAX;
    end_waits(gauges, &heard); /* a node that had not responded may have become unreachable */
}

void load_report_drain_start(struct load_report *gauges, struct bytes id,
                             struct load_report_drain *drain)
{
    CHECK(drain->wait == NULL && id.len > 0);
    struct load_report_wait *wait = mem_alloc(sizeof(*wait) + id.len);
    wait->drain = drain;
    wait->len = id.len;
    memcpy(wait->id, id.data, id.len);
    list_init(&wait->link);
    (void)request_table_add(&gauges->waits, &wait->request, REQUEST_PEER_ANY);
    drain->wait = wait;
    gauges->ask_pause = ASK_PAUSE_FIRST;
    loop_timer_set(gauges->controller.loop, &gauges->ask, loop_now(gauges->controller.loop),
                   on_ask_due);
}

void load_report_drain_cancel(struct load_report *gauges, struct load_report_drain *drain)
{
    struct load_report_wait *wait = drain->wait;
    if (wait == NULL) {
        return;
    }
    drain->wait = NULL;
    list_remove(&wait->link);
    request_table_remove(&gauges->waits, &wait->request);
    mem_free(wait);
    if (request_table_count(&gauges->waits) == 0) {
        loop_timer_cancel(gauges->controller.loop, &gauges->ask);
    }
}

void load_report_drain_close(struct load_report *gauges)
{
    CHECK(request_table_count(&gauges->waits) == 0);
    request_table_clear(&gauges->waits);
}
