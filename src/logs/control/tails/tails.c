/* Implements the lifecycle of a node's live tail service, and passes new log lines to the worker
 * thread and the results back. See tails.h. */
#include "tails/tails.h"

#include "mutex/mutex.h"
#include "node/node_ext.h"
#include "segment/segment.h"
#include "tails/tails_priv.h"

#define TAILS_TICK CLK_MS(500)

enum {
    SIFT_BYTES = 1024 * 1024 /* input bytes per job; may be exceeded by one batch message */
};

/* ---- batch messages -------------------------------------------------------------------------- */

struct tails_piece *tails_piece_new(raft_node_id from, struct bytes head, struct bytes rest)
{
    struct tails_piece *piece = mem_resize(NULL, sizeof(*piece) + head.len + rest.len);
    list_init(&piece->link);
    piece->from = from;
    piece->size = head.len + rest.len;
    memcpy(piece->bytes, head.data, head.len);
    memcpy(piece->bytes + head.len, rest.data, rest.len);
    return piece;
}

void tails_pieces_free(struct list *pieces)
{
    for (struct list *link; (link = list_pop_front(pieces)) != NULL;) {
        mem_free(CONTAINER_OF(link, struct tails_piece, link));
    }
}

void tails_take(struct tails *tails, raft_node_id from, struct bytes head, struct bytes rest)
{
    if (tails->waiting_bytes < TAILS_WAITING_BYTES) {
        struct tails_piece *piece = tails_piece_new(from, head, rest);
        list_push_back(&tails->waiting, &piece->link);
        tails->waiting_bytes += piece->size + TAILS_ITEM_COST;
        tails_stir(tails);
        return;
    }
    tails->has_lost = true;
    for (raft_node_id node = 1; from == 0 && node <= NODE_ID_MAX; node++) {
        if (tails->peers[node] != NULL && tails->peers[node]->wishes.len > 0) {
            tails->peers[node]->has_lost = true;
        }
    }
}

static void tails_on_taken(void *self, struct bytes record)
{
    struct tails *tails = self;
    struct segment_record head;
    if ((list_empty(&tails->queries) && tails->wisher_count == 0) ||
        segment_head_read(record, &head) != ERR_OK) {
        return;
    }
    uint8_t own[TAILS_PIECE_HEAD] = {TAILS_PIECE};
    memcpy(own + 1, head.id.bytes, BATCH_ID_BYTES);
    put_u64(own + 1 + BATCH_ID_BYTES, tails->serial++);
    tails_take(tails, 0, bytes_of(own, sizeof(own)), bytes_from(record, SEGMENT_HEAD_BYTES));
}

/* ---- the worker thread's job ----------------------------------------------------------------- */

static void tails_job_work(struct job *job)
{
    tails_sift_pieces(CONTAINER_OF(job, struct tails_sift, job)->tails);
}

static void tails_job_done(struct job *job)
{
    struct tails_sift *sift = CONTAINER_OF(job, struct tails_sift, job);
    sift->is_under_way = false;
    for (size_t i = 0; i < sift->peer_count; i++) {
        struct tails_peer *peer = sift->peers[i];
        for (struct list *link; (link = list_pop_front(&peer->feed.made)) != NULL;) {
            list_push_back(&peer->outgoing, link);
        }
        peer->has_lost |= peer->feed.has_lost;
        peer->feed.has_lost = false;
        tails_peer_send(sift->tails, peer);
    }
    tails_stir(sift->tails);
}

/* Updates the queries and peer subscriptions that the worker thread's next job will use, and frees
 * unused queries. Call only while no job is running. */
static void tails_hand_over(struct tails *tails, struct tails_sift *sift)
{
    sift->query_count = 0;
    LIST_FOREACH_SAFE (link, after, &tails->queries) {
        struct tail_query *query = CONTAINER_OF(link, struct tail_query, link);
        if (query->users > 0) {
            sift->queries[sift->query_count++] = query;
        } else {
            list_remove(link);
            tail_query_free(query);
            tails->version++;
        }
    }
    sift->peer_count = 0;
    for (raft_node_id node = 1; node <= NODE_ID_MAX; node++) {
        struct tails_peer *peer = tails->peers[node];
        if (peer != NULL && peer->wishes_are_new) {
            tails_feed_done(&peer->feed);
            CHECK_OK(buf_append(&peer->feed.wishes, buf_bytes(&peer->wishes)));
            peer->wishes_are_new = false;
        }
        if (peer != NULL && peer->wishes.len > 0) {
            sift->peers[sift->peer_count++] = peer;
        }
    }
}

static void tails_job_start(struct tails *tails, struct tails_sift *sift)
{
    for (size_t bytes = 0; bytes < SIFT_BYTES && !list_empty(&tails->waiting);) {
        struct list *link = list_pop_front(&tails->waiting);
        size_t cost = CONTAINER_OF(link, struct tails_piece, link)->size + TAILS_ITEM_COST;
        list_push_back(&sift->pieces, link);
        tails->waiting_bytes -= cost;
        bytes += cost;
    }
    sift->job = (struct job){.work = tails_job_work, .done = tails_job_done, .rank = JOB_TAIL};
    sift->is_under_way = !list_empty(&sift->pieces) &&
                         jobs_run(node_jobs(tails->controller.edge), &sift->job) == ERR_OK;
    tails->has_lost |= !sift->is_under_way && !list_empty(&sift->pieces);
    if (!sift->is_under_way) {
        tails_pieces_free(&sift->pieces);
    }
}

/* ---- periodic and deferred work -------------------------------------------------------------- */

static void tails_on_tick(struct loop_timer *timer)
{
    struct tails *tails = CONTAINER_OF(timer, struct tails, tick);
    if (tails->has_lost) {
        tails->has_lost = false;
        tail_query_warn(tails, NULL,
                        "logs arrive faster than this node can filter them for tails, so some "
                        "entries were skipped: select fewer streams, or run a query to see them");
    }
    tails_peers_tick(tails);
    tails_stir(tails);
}

/* Frees the working memory once there are no tails on this node and no subscribed peers. Also
 * completes a pending shutdown. */
static void tails_rest(struct tails *tails)
{
    tails_pieces_free(&tails->waiting);
    tails->waiting_bytes = 0;
    tails->has_lost = false;
    map_done(&tails->sift->recent_by_batch);
    mem_free(tails->sift->recent);
    mem_free(tails->sift);
    tails->sift = NULL;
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

static void tails_settle(struct loop_call *call)
{
    struct tails *tails = CONTAINER_OF(call, struct tails, settle);
    if (tails->sift == NULL) {
        tails->sift = mem_alloc(sizeof(*tails->sift));
        tails->sift->tails = tails;
        list_init(&tails->sift->pieces);
    }
    if (!tails->sift->is_under_way) {
        tails_hand_over(tails, tails->sift);
    }
    tails_peers_ask(tails);
    tail_openings_go_on(tails);
    if (!tails->sift->is_under_way) {
        if (list_empty(&tails->queries) && tails->wisher_count == 0) {
            tails_rest(tails);
            return;
        }
        tails_job_start(tails, tails->sift);
    }
    if (!loop_timer_is_set(&tails->tick)) {
        struct loop *loop = tails->controller.loop;
        loop_timer_after(loop, &tails->tick, TAILS_TICK, tails_on_tick);
    }
}

void tails_stir(struct tails *tails)
{
    loop_defer(tails->controller.loop, &tails->settle, tails_settle);
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

static void tails_open(struct controller *controller)
{
    struct tails *tails = CONTAINER_OF(controller, struct tails, controller);
    /* Start at random values, so that peers do not confuse them with values from before a
     * restart. */
    tails->version = 1 + rnd_u64(loop_rnd(controller->loop)) / 2;
    tails->serial = rnd_u64(loop_rnd(controller->loop));
    tails_peers_open(tails);
    ingest_set_observer(tails->ingest, tails_on_taken, tails);
}

static void tails_close(struct controller *controller)
{
    struct tails *tails = CONTAINER_OF(controller, struct tails, controller);
    tails->is_closing = true;
    ingest_set_observer(tails->ingest, NULL, NULL);
    tails_peers_close(tails);
    if (tails->sift != NULL) {
        progress_cancel(&tails->sift->job.progress);
    }
    tails_stir(tails);
}

enum err tails_start(struct node *node, struct ingest *ingest, struct search_service *searches,
                     struct tails **ret_tails)
{
    static const struct controller_kind kind = {tails_open, NULL, tails_close};
    struct tails *tails = mem_alloc(sizeof(*tails));
    tails->ingest = ingest;
    tails->searches = searches;
    list_init(&tails->settle.link);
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

void tails_stop(struct tails *tails, void (*on_stopped)(void *self), void *self)
{
    controller_stop(&tails->controller, on_stopped, self);
}
