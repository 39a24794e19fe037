/* Manages the searches of a node (see search.h): moves them between threads, queues them, and
 * counts them in metrics.
 *
 * Every search returns to the edge thread that requested it, even if it was cancelled, and is freed
 * only when that thread releases it. Neither thread can therefore access a freed search. */
#include "search/search.h"

#include "level/level.h"
#include "node/node_ext.h"
#include "search/search_priv.h"

enum {
    /* default and maximum time limit, including the time in the queue; the same as in Prometheus */
    SEARCH_SECONDS_MAX = 120,
    /* Limit (count): The queries that a node runs or queues at a time. */
    SEARCHES_MAX = 2048,
    /* what nodes below feature version 4 accept */
    RELEASED_TEXT_BYTES_MAX = 64 * 1024
};

static void searches_start_queued(struct search_service *searches)
{
    LIST_FOREACH_SAFE (link, after, &searches->queued) {
        struct search_coordinator_state *run =
            CONTAINER_OF(link, struct search_coordinator_state, link);
        if (run->stage == RUN_QUEUED && (run->is_urgent || search_run_may_begin(run))) {
            list_move_to_tail(&searches->running, link);
            search_run_begin(run);
        }
    }
    series_runs_start_queued(searches);
}

/* ---- lanes and ticks ------------------------------------------------------------------------- */

static void searches_on_tick(struct loop_timer *timer)
{
    struct search_service *searches = CONTAINER_OF(timer, struct search_service, tick);
    remote_calls_tick(&searches->calls);
    replies_send_heartbeats_and_retry(&searches->replies);
    series_runs_tick(searches);
    sessions_send_heartbeats(searches);
    sessions_resume(searches);
    searches_start_queued(searches);
    if (request_table_count(&searches->calls.all) > 0 || searches->replies.count > 0) {
        searches_start_ticking(searches);
    }
}

void searches_start_ticking(struct search_service *searches)
{
    struct loop *loop = searches->controller.loop;
    loop_timer_after_if_unset(loop, &searches->tick, WIRE_TICK, searches_on_tick);
}

static void searches_on_message(struct lanes_handler *handler,
                                struct lanes_node_thread_address from, struct bytes body)
{
    struct search_service *searches = CONTAINER_OF(handler, struct search_service, handler);
    if (body.len < WIRE_HEAD_BYTES) {
        return;
    }
    const struct search_peer_message message = {from.node, body.data[0], get_u64(body.data + 1),
                                                bytes_from(body, WIRE_HEAD_BYTES)};
    calls_on_message(&searches->calls, &message);
    series_runs_on_message(searches, &message);
    if (message.kind >= WIRE_SESSION_OPEN) {
        sessions_on_message(searches, &message);
        searches_start_ticking(searches);
    } else if (message.kind != WIRE_PIECE && message.kind != WIRE_HEARTBEAT) {
        replies_on_message(&searches->replies, &message);
        searches_start_ticking(searches);
    }
}

static void searches_on_writable(struct lanes_handler *handler, raft_node_id node)
{
    (void)node;
    struct search_service *searches = CONTAINER_OF(handler, struct search_service, handler);
    calls_send_pending(&searches->calls);
    series_runs_send_pending(searches);
    sessions_resume(searches);
    replies_send_ready_and_start_queued(&searches->replies);
}

static void searches_on_peer_lost(struct lanes_handler *handler, raft_node_id node)
{
    struct search_service *searches = CONTAINER_OF(handler, struct search_service, handler);
    calls_on_peer_lost(&searches->calls, node);
    replies_drop_for_node(&searches->replies, node);
    series_runs_on_peer_lost(searches, node);
    sessions_drop_for_node(searches, node);
}

/* ---- searches, on the controller thread ------------------------------------------------------ */

void searches_finish_close_if_idle(struct search_service *searches)
{
    if (!searches->is_closing || atomic_load(&searches->admitted) > 0 ||
        searches->replies.count > 0 || searches->series.session_count > 0) {
        return;
    }
    replies_send_heartbeats_and_retry(&searches->replies);
    loop_timer_cancel(searches->controller.loop, &searches->tick);
    request_table_clear(&searches->calls.all);
    controller_end(searches);
}

static bool is_too_long_for_old_nodes(const struct search_coordinator_state *run)
{
    size_t bytes = 0;
    for (size_t i = 0; i < run->request.text_count; i++) {
        bytes += run->request.texts[i].len;
    }
    const size_t texts = run->request.text_count > 1 ? 2 : 1;
    return bytes > texts * RELEASED_TEXT_BYTES_MAX &&
           node_level(run->searches->controller.node) < LEVEL_FOURTH;
}

static void enqueue_search_on_controller(void *self)
{
    struct search_coordinator_state *run = self;
    struct search_service *searches = run->searches;
    list_push_back(&searches->queued, &run->link);
    search_run_arm_deadline(run);
    if (searches->is_closing) {
        search_run_fail(run, ERR_STOPPING, err_text(ERR_STOPPING));
    } else if (is_too_long_for_old_nodes(run)) {
        search_run_fail(run, ERR_TOO_LARGE,
                        "a query longer than 64 KiB requires feature version 4: upgrade all nodes");
    } else if (run->stage == RUN_QUEUED && run->request.dialect == QL_DIALECT_PROMQL &&
               run->request.kind != SEARCH_TEMPLATES && metric_store_is_active(searches->logs)) {
        series_run_enqueue(run);
    }
    searches_start_queued(searches);
}

static void searches_on_cancel(void *self)
{
    search_run_fail(self, ERR_CANCELED, err_text(ERR_CANCELED));
}

static void free_search_on_controller(void *self)
{
    struct search_coordinator_state *run = self;
    struct search_service *searches = run->searches;
    list_remove(&run->link);
    search_run_free(run);
    (void)atomic_fetch_sub(&searches->admitted, 1);
    searches_resume_waiting(searches);
    searches_start_queued(searches);
    searches_finish_close_if_idle(searches);
}

/* ---- searches, on the requesting edge thread ------------------------------------------------- */

static void on_search_finished(void *self)
{
    struct search_coordinator_state *run = self;
    struct search *search = run->search;
    bool is_kept = search != NULL && search->keeps_result && run->err == ERR_OK;
    run->is_delivered = true;
    if (search != NULL) {
        search->run = is_kept ? run : NULL;
        search->done(search, run->err, run->err == ERR_OK ? &run->result : NULL, run->why.text);
    }
    if (!is_kept) {
        NODE_EDGE_MUST_POST(run->searches->controller.edge, free_search_on_controller, run);
    }
}

void searches_deliver_result(struct search_coordinator_state *run)
{
    struct search_service *searches = run->searches;
    enum search_outcome outcome = run->err == ERR_FULL       ? SEARCH_BUSY
                                  : run->err == ERR_CANCELED ? SEARCH_CANCELED
                                  : run->err != ERR_OK       ? SEARCH_REFUSED
                                  : run->result.is_partial   ? SEARCH_PARTIAL
                                                             : SEARCH_WHOLE;
    metric_add(&searches->outcomes[outcome], 1);
    metric_hist_add(&searches->took, (loop_clock() - run->began) / CLK_US(1));
    NODE_EDGE_MUST_POST(run->edge, on_search_finished, run);
}

/* Copies the query text or selectors of `search` into `run`. Returns ERR_TOO_LARGE if they are too
 * many or too long. */
static enum err search_copy_query_texts(const struct search *search,
                                        struct search_coordinator_state *run)
{
    size_t bytes = 0;
    for (size_t i = 0; i < search->text_count; i++) {
        bytes += search->texts[i].len;
    }
    if (search->text_count > SEARCH_SELECTORS_MAX || bytes > SEARCH_REQUEST_TEXTS_BYTES_MAX) {
        return err_note_set(&run->why, ERR_TOO_LARGE,
                            "the query exceeds %d KiB or the search exceeds %d selectors",
                            QL_TEXT_MAX / 1024, SEARCH_SELECTORS_MAX);
    }
    uint8_t *at = run->texts = mem_alloc(bytes + search->label.len + 1);
    bytes_copy(at, search->label);
    run->label = bytes_of(at, search->label.len);
    at += search->label.len;
    for (size_t i = 0; i < search->text_count; i++) {
        struct bytes text = search->texts[i];
        run->request.texts[run->request.text_count++] =
            bytes_of(text.len > 0 ? memcpy(at, text.data, text.len) : at, text.len);
        at += text.len;
    }
    return ERR_OK;
}

enum err search_start(struct search_service *searches, struct node_edge *edge,
                      struct search *search)
{
    CHECK(search->done != NULL);
    uint32_t admitted = atomic_load(&searches->admitted);
    do {
        if (admitted == SEARCHES_MAX) {
            return ERR_FULL;
        }
    } while (!atomic_compare_exchange_weak(&searches->admitted, &admitted, admitted + 1));
    struct search_coordinator_state *run = mem_alloc(sizeof(*run));
    run->searches = searches;
    run->edge = edge;
    run->search = search;
    run->is_urgent = search->is_urgent;
    run->began = loop_clock();
    run->time = min_u64(search->time > 0 ? search->time : UINT64_MAX, CLK_S(SEARCH_SECONDS_MAX));
    run->listing = search->listing;
    run->request = (struct search_request){.kind = search->kind,
                                           .dialect = search->dialect,
                                           .backward = search->backward,
                                           .limit = search->limit,
                                           .grid = search->grid};
    run->err = search_copy_query_texts(search, run);
    search->run = run;
    NODE_EDGE_MUST_POST(searches->controller.edge, enqueue_search_on_controller, run);
    return ERR_OK;
}

void search_cancel(struct search *search)
{
    struct search_coordinator_state *run = search->run;
    if (run == NULL) {
        return;
    }
    search->run = NULL;
    run->search = NULL;
    NODE_EDGE_MUST_POST(run->searches->controller.edge,
                        run->is_delivered ? free_search_on_controller : searches_on_cancel, run);
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

static void searches_on_job_done(struct search_incoming_calls *replies)
{
    searches_finish_close_if_idle(CONTAINER_OF(replies, struct search_service, replies));
}

static void searches_open(struct controller *controller)
{
    struct search_service *searches = CONTAINER_OF(controller, struct search_service, controller);
    searches->calls = (struct search_outgoing_calls){.lanes = node_lanes(controller->edge),
                                                     .self = node_config(controller->node)->id};
    request_table_init(&searches->calls.all, loop_rnd(controller->loop));
    searches->replies.edge = controller->edge;
    searches->replies.logs = searches->logs;
    searches->replies.on_job_done = searches_on_job_done;
    list_init(&searches->replies.all);
    list_init(&searches->queued);
    list_init(&searches->running);
    series_searches_init(searches);
    searches->handler = (struct lanes_handler){.message = searches_on_message,
                                               .writable = searches_on_writable,
                                               .lost = searches_on_peer_lost,
                                               .connected = searches_on_writable};
    lanes_set_handler(searches->calls.lanes, LANES_SEARCH, &searches->handler);
}

static void searches_fail_all(struct list *runs)
{
    LIST_FOREACH (link, runs) {
        search_run_fail(CONTAINER_OF(link, struct search_coordinator_state, link), ERR_STOPPING,
                        err_text(ERR_STOPPING));
    }
}

static void searches_close(struct controller *controller)
{
    struct search_service *searches = CONTAINER_OF(controller, struct search_service, controller);
    searches->is_closing = true;
    lanes_set_handler(searches->calls.lanes, LANES_SEARCH, NULL);
    searches_fail_all(&searches->queued);
    searches_fail_all(&searches->running);
    searches_fail_all(&searches->series.queued[0]);
    searches_fail_all(&searches->series.queued[1]);
    searches_fail_all(&searches->series.running);
    replies_drop_for_node(&searches->replies, 0);
    sessions_drop_for_node(searches, 0);
    searches_finish_close_if_idle(searches);
}

static void searches_add_metric(struct search_service *searches, size_t place, enum metric_id id,
                                const char *labels, const void *metric)
{
    struct metric_entry *entry = &searches->entries[place];
    *entry = metric_of(id);
    entry->labels = labels;
    entry->metric = metric;
    metrics_add(node_metrics(searches->controller.node), entry);
}

enum err searches_start(struct node *node, struct logstore_controller *logs,
                        struct search_service **ret_searches)
{
    static const struct controller_kind kind = {searches_open, NULL, searches_close};
    static const char *const outcomes[SEARCH_OUTCOMES] = {[SEARCH_WHOLE] = "outcome=\"whole\"",
                                                          [SEARCH_PARTIAL] = "outcome=\"partial\"",
                                                          [SEARCH_REFUSED] = "outcome=\"refused\"",
                                                          [SEARCH_BUSY] = "outcome=\"busy\"",
                                                          [SEARCH_CANCELED] =
                                                              "outcome=\"canceled\""};
    struct search_service *searches = mem_alloc(sizeof(*searches));
    searches->logs = logs;
    TRY(controller_start(&searches->controller, node, &kind));
    for (size_t i = 0; i < SEARCH_OUTCOMES; i++) {
        searches_add_metric(searches, i, METRIC_SEARCHES, outcomes[i], &searches->outcomes[i]);
    }
    searches_add_metric(searches, SEARCH_OUTCOMES, METRIC_SEARCH_US, "", &searches->took);
    searches_add_metric(searches, SEARCH_OUTCOMES + 1, METRIC_SEARCHED_BYTES, "",
                        &searches->replies.bytes_read);
    *ret_searches = searches;
    return ERR_OK;
}

void searches_stop(struct search_service *searches, void (*on_stopped)(void *self), void *self)
{
    controller_stop(&searches->controller, on_stopped, self);
}
