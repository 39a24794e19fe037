/* Reads payloads for an edge thread. A read tries these steps in order:
 *
 *   1. Look in the tail (the in-memory buffer).
 *   2. Read the block files on a worker thread.
 *   3. Check in the stream's rows that the missing messages are still needed.
 *   4. Request them from the other replicas, one at a time, and store them on a worker thread.
 *
 * A live message leaves the tail only by moving to the block files, so looking in this order cannot
 * miss it. */
#include "log/log.h"
#include "mutex/mutex.h"
#include "payloads/payloads_priv.h"

enum {
    WORKING_MAX = 8, /* maximum concurrent worker jobs per edge thread */
    CHUNK_BYTES = 16 * 1024
};

#define ANSWER_TIME   CLK_S(2)
#define COMPLAIN_TIME CLK_S(10)

static void run_free(struct payloads_run *run)
{
    list_remove(&run->link);
    request_table_remove(&run->at->requests, &run->request);
    if (loop_timer_is_set(&run->timer)) {
        loop_timer_cancel(node_edge_loop(run->at->edge), &run->timer);
    }
    arena_done(&run->bytes);
    mem_free(run->fetched);
    mem_free(run);
}

static bool run_is_open(const struct payloads_run *run)
{
    for (uint32_t i = 0; i < run->count; i++) {
        if (run->items[i].err == ERR_CORRUPT) {
            return true;
        }
    }
    return false;
}

static void run_give(struct payloads_run *run)
{
    list_remove(&run->link);
    memcpy(run->read->items, run->items, run->count * sizeof(run->items[0]));
    run->read->got = run->count;
}

static void run_complain(struct payloads_run *run)
{
    struct payloads_edge *at = run->at;
    clk_ns now = loop_now(node_edge_loop(at->edge));
    for (uint32_t i = 0; i < run->count; i++) {
        if (run->items[i].err != ERR_CORRUPT) {
            continue;
        }
        at->payloads->unreadable++;
        if (at->complained_at == 0 || now - at->complained_at > COMPLAIN_TIME) {
            at->complained_at = now;
            log_event(LOG_MESSAGES_MISSING, "group=%u stream_id=%llu seq=%llu all_asked=%s",
                      run->key.group, (unsigned long long)run->key.stream,
                      (unsigned long long)run->items[i].seq, run->unheard ? "no" : "yes");
        }
    }
}

static void run_end(struct payloads_run *run)
{
    if (run->reach == PAYLOADS_FOR_CLIENT) {
        run_complain(run);
    }
    run_give(run);
    run->read->done(run->read);
}

/* ---- workers --------------------------------------------------------------------------------- */

static void on_no_worker(struct loop_timer *timer)
{
    struct payloads_run *run = CONTAINER_OF(timer, struct payloads_run, timer);
    /* The fetched messages are returned but not stored, so schedule a repair. */
    if (run->fetched_count > 0) {
        payloads_compare(run->at->payloads, run->key.group);
    }
    run->unheard = true;
    run_end(run);
}

static void start_waiting(struct payloads_edge *at)
{
    while (at->working < WORKING_MAX && !list_empty(&at->waiting)) {
        struct payloads_run *run =
            CONTAINER_OF(list_pop_front(&at->waiting), struct payloads_run, link);
        list_push_back(&at->runs, &run->link);
        run->working = jobs_run(node_jobs(at->edge), &run->job) == ERR_OK;
        at->working += run->working ? 1 : 0;
        if (!run->working) {
            loop_timer_set(node_edge_loop(at->edge), &run->timer, 0, on_no_worker);
        }
    }
}

static void run_work(struct payloads_run *run, void (*work)(struct job *job),
                     void (*done)(struct job *job))
{
    run->job = (struct job){.work = work, .done = done, .rank = JOB_MESSAGES};
    list_move_back(&run->at->waiting, &run->link);
    start_waiting(run->at);
}

/* Finishes a worker job and returns its read. If the read was cancelled, frees it and returns
 * NULL. */
static struct payloads_run *run_worked(struct job *job)
{
    struct payloads_run *run = CONTAINER_OF(job, struct payloads_run, job);
    run->working = false;
    run->at->working--;
    start_waiting(run->at);
    if (run->read == NULL) {
        run_free(run);
        return NULL;
    }
    return run;
}

/* ---- other replicas -------------------------------------------------------------------------- */

static enum err note_removed(void *context, struct table_txn *txn)
{
    struct payloads_run *run = context;
    struct payloads_rows rows;
    struct blocks_seq_mask known = {0};
    payloads_rows_init(&rows, txn, &run->key);
    for (uint32_t i = 0; i < run->count; i++) {
        struct payloads_item *item = &run->items[i];
        if (item->err == ERR_CORRUPT && !payloads_rows_want(&rows, &known, item->seq)) {
            item->err = ERR_NOT_FOUND;
        }
    }
    return ERR_OK;
}

/* True if the read has unresolved items that the stream's rows still need. Marks items that were
 * removed from the stream as ERR_NOT_FOUND. */
static bool run_lacks(struct payloads_run *run)
{
    return run_is_open(run) &&
           (node_peek(run->at->edge, run->key.group, note_removed, run) != ERR_OK ||
            run_is_open(run));
}

static void add_other(struct payloads_run *run, raft_node_id node)
{
    for (uint32_t i = 0; i < run->other_count; i++) {
        node = run->others[i] == node ? 0 : node;
    }
    if (node == 0 || node == node_config(run->at->payloads->node)->id) {
        return;
    }
    uint32_t place = node == run->at->helper ? 0 : run->other_count;
    run->others[run->other_count++] = run->others[place];
    run->others[place] = node;
}

static enum err find_others(void *context, struct table_txn *txn)
{
    struct payloads_run *run = context;
    struct group group;
    enum err err = group_get(txn, run->key.group, &group);
    for (uint32_t i = 0; err == ERR_OK && i < group.seen.member_count; i++) {
        raft_node_id node = group.seen.members[i].node;
        /* The leader is the busiest node, so it is tried after the other members. */
        add_other(run, node != group.seen.leader ? node : 0);
    }
    for (uint32_t i = 0; err == ERR_OK && i <= group.replica_count; i++) {
        add_other(run, i == 0 ? group.seen.leader : group.replicas[i - 1]);
    }
    return err;
}

static void store_fetched(struct job *job)
{
    struct payloads_run *run = CONTAINER_OF(job, struct payloads_run, job);
    if (blocks_append(run->at->payloads->blocks, &run->key, BLOCKS_OLD, run->fetched,
                      run->fetched_count, NULL) != ERR_OK) {
        payloads_compare(run->at->payloads, run->key.group);
    }
}

static void on_stored(struct job *job)
{
    struct payloads_run *run = run_worked(job);
    if (run != NULL) {
        run_end(run);
    }
}

static void on_silence(struct loop_timer *timer);

static void ask_next(struct payloads_run *run)
{
    struct loop *loop = node_edge_loop(run->at->edge);
    loop_timer_cancel(loop, &run->timer);
    request_table_remove(&run->at->requests, &run->request);
    bool lacks = run_lacks(run);
    while (lacks && run->asked < run->other_count) {
        const raft_node_id to = run->others[run->asked++];
        (void)request_table_add(&run->at->requests, &run->request, to);
        if (payloads_lane_ask(run, to) == ERR_OK) {
            loop_timer_after(loop, &run->timer, ANSWER_TIME, on_silence);
            return;
        }
        request_table_remove(&run->at->requests, &run->request);
        run->unheard = true;
    }
    if (run->fetched_count > 0 && !run->at->payloads->is_short) {
        run_work(run, store_fetched, on_stored);
    } else {
        run_end(run);
    }
}

static void on_silence(struct loop_timer *timer)
{
    struct payloads_run *run = CONTAINER_OF(timer, struct payloads_run, timer);
    run->unheard = true;
    ask_next(run);
}

/* Copies the messages from a replica's response into the read. If the response covers only the
 * first items, the read is shortened to match. */
static void take_answer(struct payloads_run *run, struct reader *answer)
{
    uint32_t told = 0;
    for (uint32_t i = 0; i < run->count; i++) {
        struct payloads_item *item = &run->items[i];
        struct bytes message;
        bool has = false;
        if (item->err != ERR_CORRUPT) {
            continue;
        }
        if ((told > 0 && run->bytes.used >= PAYLOADS_READ_BYTES) ||
            !payloads_lane_item(answer, &has, &message)) {
            run->count = told > 0 ? i : run->count;
            run->unheard = run->unheard || told == 0;
            return;
        }
        told++;
        if (has) {
            item->err = ERR_OK;
            item->message = bytes_of(arena_dup(&run->bytes, message), message.len);
            run->fetched[run->fetched_count++] = (struct blocks_message){item->seq, item->message};
            run->at->payloads->fetched_bytes += message.len;
            run->at->helper = run->others[run->asked - 1];
        }
    }
}

void payloads_read_answered(struct payloads_edge *at, raft_node_id from, uint64_t ticket,
                            struct reader *answer)
{
    struct pending_request *request = request_table_find(&at->requests, from, ticket);
    if (request != NULL) {
        struct payloads_run *run = CONTAINER_OF(request, struct payloads_run, request);
        take_answer(run, answer);
        ask_next(run);
    }
}

static void on_replica_lost(struct pending_request *request)
{
    struct payloads_run *run = CONTAINER_OF(request, struct payloads_run, request);
    loop_timer_set(node_edge_loop(run->at->edge), &run->timer, 0, on_silence);
}

void payloads_read_lost(struct payloads_edge *at, raft_node_id node)
{
    request_table_fail_peer(&at->requests, node, on_replica_lost);
}

/* ---- this node ------------------------------------------------------------------------------- */

static bool take_stored(struct blocks_reader *reader, size_t at, const struct bytes *message)
{
    struct payloads_run *run = CONTAINER_OF(reader, struct payloads_run, reader);
    if (message != NULL) {
        run->items[at].err = ERR_OK;
        run->items[at].message = bytes_of(arena_dup(&run->bytes, *message), message->len);
    }
    if (run->bytes.used >= PAYLOADS_READ_BYTES) {
        run->count = (uint32_t)at + 1;
    }
    return at + 1 < run->count;
}

static void read_stored(struct job *job)
{
    struct payloads_run *run = CONTAINER_OF(job, struct payloads_run, job);
    uint64_t seqs[PAYLOADS_READ_MAX];
    for (uint32_t i = 0; i < run->count; i++) {
        seqs[i] = run->items[i].seq;
    }
    run->reader =
        (struct blocks_reader){.seqs = seqs, .count = run->count, .on_message = take_stored};
    run->unheard = blocks_read(run->at->payloads->blocks, &run->key, &run->reader) != ERR_OK;
    run->reader.seqs = NULL;
}

static void on_read(struct job *job)
{
    struct payloads_run *run = run_worked(job);
    if (run == NULL) {
        return;
    }
    if (run->reach == PAYLOADS_FOR_PEER || !run_is_open(run)) {
        run_end(run);
        return;
    }
    run->fetched = mem_alloc_array(run->count, sizeof(run->fetched[0]));
    run->unheard = node_peek(run->at->edge, 0, find_others, run) != ERR_OK || run->unheard;
    ask_next(run);
}

/* Fills `state` with the leading items that are either all in the in-memory buffer (the tail) or
 * all absent from it. Returns true in the first case. */
static bool read_tail(struct payloads_run *run, uint32_t count)
{
    struct payloads *payloads = run->at->payloads;
    bool in_tail = true;
    mutex_lock(&payloads->lock);
    for (; run->count < count && run->bytes.used < PAYLOADS_READ_BYTES; run->count++) {
        struct payloads_item item = {.seq = run->read->items[run->count].seq};
        bool has = payloads_tail_get(payloads, &run->key, item.seq, in_tail ? &run->bytes : NULL,
                                     &item.message);
        if (run->count > 0 && has != in_tail) {
            break;
        }
        in_tail = has;
        item.err = has ? ERR_OK : ERR_CORRUPT;
        run->items[run->count] = item;
    }
    mutex_unlock(&payloads->lock);
    return in_tail;
}

bool payloads_read_for(struct payloads_edge *at, enum payloads_reach reach,
                       struct payloads_read *read)
{
    CHECK(read->run == NULL && read->count > 0 && read->count <= PAYLOADS_READ_MAX);
    struct payloads_run *run = mem_resize(NULL, sizeof(*run) + read->count * sizeof(run->items[0]));
    *run = (struct payloads_run){
        .at = at, .read = read, .reach = reach, .key = {read->group, read->stream, read->born}};
    list_init(&run->link);
    /* The arena needs no real limit, because the code that fills it stops at
     * PAYLOADS_READ_BYTES. */
    arena_init(&run->bytes, CHUNK_BYTES, SIZE_MAX / 4);
    read->run = run;
    read->got = 0;
    if (read_tail(run, read->count)) {
        run_give(run);
        return true;
    }
    run_work(run, read_stored, on_read);
    return false;
}

bool payloads_read(struct node_edge *edge, struct payloads_read *read)
{
    return payloads_read_for(payloads_of(edge), PAYLOADS_FOR_CLIENT, read);
}

void payloads_read_end(struct payloads_read *read)
{
    struct payloads_run *run = read->run;
    read->run = NULL;
    if (run != NULL && run->working) {
        run->read = NULL;
    } else if (run != NULL) {
        run_free(run);
    }
}

void payloads_reads_stop(struct payloads_edge *at)
{
    struct list *link = NULL;
    while ((link = list_pop_front(&at->waiting)) != NULL ||
           (link = list_pop_front(&at->runs)) != NULL) {
        struct payloads_run *run = CONTAINER_OF(link, struct payloads_run, link);
        jobs_stop(&run->job);
        if (run->read != NULL) {
            run->read->run = NULL;
        }
        run_free(run);
    }
    request_table_clear(&at->requests);
}
