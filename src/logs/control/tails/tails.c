/* Implements the lifecycle of a node's live tail service, and passes new log lines to the worker
 * thread and the results back. See tails.h. */
#include "tails/tails.h"

#include "mutex/mutex.h"
#include "node/node_ext.h"
#include "segment/segment.h"
#include "tails/tails_priv.h"

#define TAILS_TICK CLK_MS(500)

enum {
    FILTER_JOB_BYTES = 1024 * 1024 /* input bytes per job; may be exceeded by one batch message */
};

/* ---- batch messages -------------------------------------------------------------------------- */

struct tails_unfiltered_log_batch *tails_batch_message_new(raft_node_id from, struct bytes head,
                                                           struct bytes rest)
{
    struct tails_unfiltered_log_batch *message =
        mem_resize(NULL, sizeof(*message) + head.len + rest.len);
    list_init(&message->link);
    message->from = from;
    message->size = head.len + rest.len;
    memcpy(message->bytes, head.data, head.len);
    memcpy(message->bytes + head.len, rest.data, rest.len);
    return message;
}

void tails_batch_messages_free(struct list *messages)
{
    for (struct list *link; (link = list_pop_front(messages)) != NULL;) {
        mem_free(CONTAINER_OF(link, struct tails_unfiltered_log_batch, link));
    }
}

void tails_enqueue_batch(struct live_tail_service *tails, raft_node_id from, struct bytes head,
                         struct bytes rest)
{
    if (tails->waiting_bytes < TAILS_WAITING_BYTES) {
        struct tails_unfiltered_log_batch *message = tails_batch_message_new(from, head, rest);
        list_push_back(&tails->waiting, &message->link);
        tails->waiting_bytes += message->size + TAILS_ITEM_COST;
        tails_schedule_update(tails);
        return;
    }
    tails->has_lost = true;
    for (raft_node_id node = 1; from == 0 && node <= NODE_ID_MAX; node++) {
        if (tails->peers[node] != NULL && tails->peers[node]->subscription.len > 0) {
            tails->peers[node]->has_lost = true;
        }
    }
}

static void on_batch_ingested(void *self, struct bytes record)
{
    struct live_tail_service *tails = self;
    struct segment_record head;
    if ((list_empty(&tails->queries) && tails->subscriber_count == 0) ||
        segment_head_read(record, &head) != ERR_OK) {
        return;
    }
    uint8_t own[TAILS_BATCH_HEAD] = {TAILS_BATCH};
    memcpy(own + 1, head.id.bytes, BATCH_ID_BYTES);
    put_u64(own + 1 + BATCH_ID_BYTES, tails->serial++);
    tails_enqueue_batch(tails, 0, bytes_of(own, sizeof(own)),
                        bytes_from(record, SEGMENT_HEAD_BYTES));
}

/* ---- the worker thread's job ----------------------------------------------------------------- */

static void run_filter_job(struct job *job)
{
    tails_filter_batches(CONTAINER_OF(job, struct tails_filter_job, job)->tails);
}

static void on_filter_job_done(struct job *job)
{
    struct tails_filter_job *filter = CONTAINER_OF(job, struct tails_filter_job, job);
    filter->is_running = false;
    for (size_t i = 0; i < filter->peer_count; i++) {
        struct tails_peer *peer = filter->peers[i];
        for (struct list *link; (link = list_pop_front(&peer->forwarder.selected)) != NULL;) {
            list_push_back(&peer->outgoing, link);
        }
        peer->has_lost |= peer->forwarder.has_lost;
        peer->forwarder.has_lost = false;
        tails_peer_flush_outgoing(filter->tails, peer);
    }
    tails_schedule_update(filter->tails);
}

/* Updates the queries and peer subscriptions that the worker thread's next job will use, and frees
 * unused queries. Call only while no job is running. */
static void prepare_filter_job(struct live_tail_service *tails, struct tails_filter_job *filter)
{
    filter->query_count = 0;
    LIST_FOREACH_SAFE (link, after, &tails->queries) {
        struct tail_shared_query *query = CONTAINER_OF(link, struct tail_shared_query, link);
        if (query->users > 0) {
            filter->queries[filter->query_count++] = query;
        } else {
            list_remove(link);
            tail_query_free(query);
            tails->version++;
        }
    }
    filter->peer_count = 0;
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        struct tails_peer *peer = tails->peers[node];
        if (peer != NULL && peer->has_new_subscription) {
            tails_forwarder_done(&peer->forwarder);
            CHECK_OK(buf_append(&peer->forwarder.subscription, buf_bytes(&peer->subscription)));
            peer->has_new_subscription = false;
        }
        if (peer != NULL && peer->subscription.len > 0) {
            filter->peers[filter->peer_count++] = peer;
        }
    }
}

static void start_filter_job(struct live_tail_service *tails, struct tails_filter_job *filter)
{
    for (size_t bytes = 0; bytes < FILTER_JOB_BYTES && !list_empty(&tails->waiting);) {
        struct list *link = list_pop_front(&tails->waiting);
        size_t cost =
            CONTAINER_OF(link, struct tails_unfiltered_log_batch, link)->size + TAILS_ITEM_COST;
        list_push_back(&filter->messages, link);
        tails->waiting_bytes -= cost;
        bytes += cost;
    }
    filter->job =
        (struct job){.work = run_filter_job, .done = on_filter_job_done, .rank = JOB_TAIL};
    filter->is_running = !list_empty(&filter->messages) &&
                         jobs_run(node_jobs(tails->controller.edge), &filter->job) == ERR_OK;
    tails->has_lost |= !filter->is_running && !list_empty(&filter->messages);
    if (!filter->is_running) {
        tails_batch_messages_free(&filter->messages);
    }
}

/* ---- periodic and deferred work -------------------------------------------------------------- */

static void tails_on_tick(struct loop_timer *timer)
{
    struct live_tail_service *tails = CONTAINER_OF(timer, struct live_tail_service, tick);
    if (tails->has_lost) {
        tails->has_lost = false;
        tail_query_warn(tails, NULL,
                        "logs arrive faster than this node can filter them for tails, so some "
                        "entries were skipped: select fewer streams, or run a query to see them");
    }
    tails_peers_tick(tails);
    tails_schedule_update(tails);
}

/* Frees the working memory once there are no tails on this node and no subscribed peers. Also
 * completes a pending shutdown. */
static void free_filter_and_finish_shutdown(struct live_tail_service *tails)
{
    tails_batch_messages_free(&tails->waiting);
    tails->waiting_bytes = 0;
    tails->has_lost = false;
    map_done(&tails->filter->recent_by_batch);
    mem_free(tails->filter->recent);
    mem_free(tails->filter);
    tails->filter = NULL;
    loop_timer_cancel(tails->controller.loop, &tails->tick);
    mutex_lock(&tails->lock);
    bool ends = tails->is_closing && tails->reader_count == 0;
    mutex_unlock(&tails->lock);
    if (ends) {
        tails_peers_free(tails);
        (void)pthread_mutex_destroy(&tails->lock);
        controller_end(tails);
    }
}

static void tails_update_subscriptions_and_job(struct loop_call *call)
{
    struct live_tail_service *tails = CONTAINER_OF(call, struct live_tail_service, update);
    if (tails->filter == NULL) {
        tails->filter = mem_alloc(sizeof(*tails->filter));
        tails->filter->tails = tails;
        list_init(&tails->filter->messages);
    }
    if (!tails->filter->is_running) {
        prepare_filter_job(tails, tails->filter);
    }
    tails_peers_subscribe(tails);
    tail_start_history_searches(tails);
    if (!tails->filter->is_running) {
        if (list_empty(&tails->queries) && tails->subscriber_count == 0) {
            free_filter_and_finish_shutdown(tails);
            return;
        }
        start_filter_job(tails, tails->filter);
    }
    if (!loop_timer_is_set(&tails->tick)) {
        struct loop *loop = tails->controller.loop;
        loop_timer_after(loop, &tails->tick, TAILS_TICK, tails_on_tick);
    }
}

void tails_schedule_update(struct live_tail_service *tails)
{
    loop_defer(tails->controller.loop, &tails->update, tails_update_subscriptions_and_job);
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

static void open_tails_controller(struct controller *controller)
{
    struct live_tail_service *tails =
        CONTAINER_OF(controller, struct live_tail_service, controller);
    /* Start at random values, so that peers do not confuse them with values from before a
     * restart. */
    tails->version = 1 + rnd_u64(loop_rnd(controller->loop)) / 2;
    tails->serial = rnd_u64(loop_rnd(controller->loop));
    tails_peers_open(tails);
    ingest_set_observer(tails->ingest, INGEST_FOR_TAILS, on_batch_ingested, tails);
}

static void close_tails_controller(struct controller *controller)
{
    struct live_tail_service *tails =
        CONTAINER_OF(controller, struct live_tail_service, controller);
    tails->is_closing = true;
    ingest_set_observer(tails->ingest, INGEST_FOR_TAILS, NULL, NULL);
    tails_peers_close(tails);
    if (tails->filter != NULL) {
        progress_cancel(&tails->filter->job.progress);
    }
    tails_schedule_update(tails);
}

enum err tails_start(struct node *node, struct ingest *ingest, struct search_service *searches,
                     struct live_tail_service **ret_tails)
{
    static const struct controller_kind kind = {open_tails_controller, NULL,
                                                close_tails_controller};
    struct live_tail_service *tails = mem_alloc(sizeof(*tails));
    tails->ingest = ingest;
    tails->searches = searches;
    list_init(&tails->update.link);
    list_init(&tails->queries);
    list_init(&tails->openings);
    list_init(&tails->waiting);
    CHECK(pthread_mutex_init(&tails->lock, NULL) == 0);
    TRY(controller_start(&tails->controller, node, &kind));
    tails->entries[0] = metric_of(METRIC_TAILS);
    tails->entries[0].metric = &tails->open;
    tails->entries[1] = metric_of(METRIC_TAILS_DROPPED);
    tails->entries[1].metric = &tails->dropped;
    metrics_add(node_metrics(node), &tails->entries[0]);
    metrics_add(node_metrics(node), &tails->entries[1]);
    *ret_tails = tails;
    return ERR_OK;
}

void tails_stop(struct live_tail_service *tails, void (*on_stopped)(void *self), void *self)
{
    controller_stop(&tails->controller, on_stopped, self);
}
