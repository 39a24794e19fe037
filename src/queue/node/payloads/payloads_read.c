/* Reads payloads for an edge thread. A read tries these steps in order:
 *
 *   1. Look in the tail (the in-memory buffer).
 *   2. Read the block files on a worker thread.
 *   3. Check in the stream's rows that the missing messages are still needed.
 *   4. Request them from the other replicas, one at a time, and store them on a worker thread.
 *
 * A live message leaves the tail only when the block files or other replicas have it, so looking in
 * this order cannot miss it. */
#include "log/log.h"
#include "mutex/mutex.h"
#include "payloads/payloads_priv.h"

enum {
    WORKING_MAX = 8, /* maximum concurrent worker jobs per edge thread */
    CHUNK_BYTES = 16 * 1024
};

#define RESPONSE_TIMEOUT CLK_S(2)
#define LOG_INTERVAL     CLK_S(10)

static void read_state_free(struct payloads_read_state *state)
{
    list_remove(&state->link);
    request_table_remove(&state->at->requests, &state->request);
    if (loop_timer_is_set(&state->timer)) {
        loop_timer_cancel(node_edge_loop(state->at->edge), &state->timer);
    }
    arena_done(&state->bytes);
    mem_free(state->fetched);
    mem_free(state);
}

static bool has_missing_payloads(const struct payloads_read_state *state)
{
    for (uint32_t i = 0; i < state->count; i++) {
        if (state->items[i].err == ERR_CORRUPT) {
            return true;
        }
    }
    return false;
}

static void copy_read_results(struct payloads_read_state *state)
{
    list_remove(&state->link);
    memcpy(state->read->items, state->items, state->count * sizeof(state->items[0]));
    state->read->got = state->count;
}

static void log_missing_payloads(struct payloads_read_state *state)
{
    struct payloads_thread_state *at = state->at;
    clk_ns now = loop_now(node_edge_loop(at->edge));
    for (uint32_t i = 0; i < state->count; i++) {
        if (state->items[i].err != ERR_CORRUPT) {
            continue;
        }
        at->payloads->unreadable++;
        if (at->logged_at == 0 || now - at->logged_at > LOG_INTERVAL) {
            at->logged_at = now;
            log_event(LOG_MESSAGES_MISSING, "group=%u stream_id=%llu seq=%llu all_asked=%s",
                      state->key.group, (unsigned long long)state->key.stream,
                      (unsigned long long)state->items[i].seq,
                      state->missed_response ? "no" : "yes");
        }
    }
}

static void complete_read(struct payloads_read_state *state)
{
    if (state->purpose == PAYLOADS_FOR_CLIENT) {
        log_missing_payloads(state);
    }
    copy_read_results(state);
    state->read->done(state->read);
}

/* ---- workers --------------------------------------------------------------------------------- */

static void on_worker_unavailable(struct loop_timer *timer)
{
    struct payloads_read_state *state = CONTAINER_OF(timer, struct payloads_read_state, timer);
    /* The fetched messages are returned but not stored, so schedule a repair. */
    if (state->fetched_count > 0) {
        payloads_schedule_repair(state->at->payloads, state->key.group);
    }
    state->missed_response = true;
    complete_read(state);
}

static void start_queued_reads(struct payloads_thread_state *at)
{
    while (at->working < WORKING_MAX && !list_empty(&at->waiting)) {
        struct payloads_read_state *state =
            CONTAINER_OF(list_pop_front(&at->waiting), struct payloads_read_state, link);
        list_push_back(&at->reads, &state->link);
        state->working = jobs_run(node_jobs(at->edge), &state->job) == ERR_OK;
        at->working += state->working ? 1 : 0;
        if (!state->working) {
            loop_timer_set(node_edge_loop(at->edge), &state->timer, 0, on_worker_unavailable);
        }
    }
}

static void queue_read_job(struct payloads_read_state *state, void (*work)(struct job *job),
                           void (*done)(struct job *job))
{
    state->job = (struct job){.work = work, .done = done, .rank = JOB_MESSAGES};
    list_move_to_tail(&state->at->waiting, &state->link);
    start_queued_reads(state->at);
}

/* Finishes a worker job and returns its read. If the read was cancelled, frees it and returns
 * NULL. */
static struct payloads_read_state *finish_read_job(struct job *job)
{
    struct payloads_read_state *state = CONTAINER_OF(job, struct payloads_read_state, job);
    state->working = false;
    state->at->working--;
    start_queued_reads(state->at);
    if (state->read == NULL) {
        read_state_free(state);
        return NULL;
    }
    return state;
}

/* ---- other replicas -------------------------------------------------------------------------- */

static enum err mark_removed_messages_not_found(void *context, struct table_txn *txn)
{
    struct payloads_read_state *state = context;
    struct payloads_needed_seq_iterator rows;
    struct blocks_seq_mask known = {0};
    payloads_needed_seqs_init(&rows, txn, &state->key);
    for (uint32_t i = 0; i < state->count; i++) {
        struct payloads_read_item *item = &state->items[i];
        if (item->err == ERR_CORRUPT && !payloads_seq_is_needed(&rows, &known, item->seq)) {
            item->err = ERR_NOT_FOUND;
        }
    }
    return ERR_OK;
}

/* True if the read has unresolved items that the stream's rows still need. Marks items that were
 * removed from the stream as ERR_NOT_FOUND. */
static bool has_missing_live_payloads(struct payloads_read_state *state)
{
    return has_missing_payloads(state) &&
           (node_peek(state->at->edge, state->key.group, mark_removed_messages_not_found, state) !=
                ERR_OK ||
            has_missing_payloads(state));
}

static void add_candidate_replica(struct payloads_read_state *state, raft_node_id node)
{
    for (uint32_t i = 0; i < state->other_count; i++) {
        node = state->others[i] == node ? 0 : node;
    }
    if (node == 0 || node == node_config(state->at->payloads->node)->id) {
        return;
    }
    uint32_t place = node == state->at->last_supplier ? 0 : state->other_count;
    state->others[state->other_count++] = state->others[place];
    state->others[place] = node;
}

static enum err find_other_replicas(void *context, struct table_txn *txn)
{
    struct payloads_read_state *state = context;
    struct group group;
    enum err err = group_get(txn, state->key.group, &group);
    for (uint32_t i = 0; err == ERR_OK && i < group.seen.member_count; i++) {
        raft_node_id node = group.seen.members[i].node;
        /* The leader is the busiest node, so it is tried after the other members. */
        add_candidate_replica(state, node != group.seen.leader ? node : 0);
    }
    for (uint32_t i = 0; err == ERR_OK && i <= group.replica_count; i++) {
        add_candidate_replica(state, i == 0 ? group.seen.leader : group.replicas[i - 1]);
    }
    return err;
}

static void store_fetched_payloads(struct job *job)
{
    struct payloads_read_state *state = CONTAINER_OF(job, struct payloads_read_state, job);
    if (blocks_append(state->at->payloads->blocks, &state->key, BLOCKS_OLD, state->fetched,
                      state->fetched_count, NULL) != ERR_OK) {
        payloads_schedule_repair(state->at->payloads, state->key.group);
    }
}

static void on_fetched_payloads_stored(struct job *job)
{
    struct payloads_read_state *state = finish_read_job(job);
    if (state != NULL) {
        complete_read(state);
    }
}

static void on_replica_timeout(struct loop_timer *timer);

static void query_next_replica(struct payloads_read_state *state)
{
    struct loop *loop = node_edge_loop(state->at->edge);
    loop_timer_cancel(loop, &state->timer);
    request_table_remove(&state->at->requests, &state->request);
    bool is_missing = has_missing_live_payloads(state);
    while (is_missing && state->queried < state->other_count) {
        const raft_node_id to = state->others[state->queried++];
        (void)request_table_add(&state->at->requests, &state->request, to);
        if (payloads_request_from_peer(state, to) == ERR_OK) {
            loop_timer_after(loop, &state->timer, RESPONSE_TIMEOUT, on_replica_timeout);
            return;
        }
        request_table_remove(&state->at->requests, &state->request);
        state->missed_response = true;
    }
    if (state->fetched_count > 0 && !state->at->payloads->is_disk_low) {
        queue_read_job(state, store_fetched_payloads, on_fetched_payloads_stored);
    } else {
        complete_read(state);
    }
}

static void on_replica_timeout(struct loop_timer *timer)
{
    struct payloads_read_state *state = CONTAINER_OF(timer, struct payloads_read_state, timer);
    state->missed_response = true;
    query_next_replica(state);
}

/* Copies the messages from a replica's response into the read. If the response covers only the
 * first items, the read is shortened to match. */
static void read_replica_response(struct payloads_read_state *state, struct reader *response)
{
    uint32_t received = 0;
    for (uint32_t i = 0; i < state->count; i++) {
        struct payloads_read_item *item = &state->items[i];
        struct bytes message;
        bool has = false;
        if (item->err != ERR_CORRUPT) {
            continue;
        }
        if ((received > 0 && state->bytes.used >= PAYLOADS_READ_BYTES) ||
            !payloads_decode_next_peer_payload(response, &has, &message)) {
            state->count = received > 0 ? i : state->count;
            state->missed_response = state->missed_response || received == 0;
            return;
        }
        received++;
        if (has) {
            item->err = ERR_OK;
            item->message = bytes_of(arena_dup(&state->bytes, message), message.len);
            state->fetched[state->fetched_count++] =
                (struct blocks_message){item->seq, item->message};
            state->at->payloads->fetched_bytes += message.len;
            state->at->last_supplier = state->others[state->queried - 1];
        }
    }
}

void payloads_on_peer_response(struct payloads_thread_state *at, raft_node_id from, uint64_t ticket,
                               struct reader *response)
{
    struct pending_request *request = request_table_find(&at->requests, from, ticket);
    if (request != NULL) {
        struct payloads_read_state *state =
            CONTAINER_OF(request, struct payloads_read_state, request);
        read_replica_response(state, response);
        query_next_replica(state);
    }
}

static void on_replica_lost(struct pending_request *request)
{
    struct payloads_read_state *state = CONTAINER_OF(request, struct payloads_read_state, request);
    loop_timer_set(node_edge_loop(state->at->edge), &state->timer, 0, on_replica_timeout);
}

void payloads_on_peer_lost(struct payloads_thread_state *at, raft_node_id node)
{
    request_table_fail_peer(&at->requests, node, on_replica_lost);
}

/* ---- this node ------------------------------------------------------------------------------- */

static bool copy_payload_read_from_block(struct blocks_read_request *reader, size_t at,
                                         const struct bytes *message)
{
    struct payloads_read_state *state = CONTAINER_OF(reader, struct payloads_read_state, reader);
    if (message != NULL) {
        state->items[at].err = ERR_OK;
        state->items[at].message = bytes_of(arena_dup(&state->bytes, *message), message->len);
    }
    if (state->bytes.used >= PAYLOADS_READ_BYTES) {
        state->count = (uint32_t)at + 1;
    }
    return at + 1 < state->count;
}

static void read_from_blocks(struct job *job)
{
    struct payloads_read_state *state = CONTAINER_OF(job, struct payloads_read_state, job);
    uint64_t seqs[PAYLOADS_READ_MAX];
    for (uint32_t i = 0; i < state->count; i++) {
        seqs[i] = state->items[i].seq;
    }
    state->reader = (struct blocks_read_request){
        .seqs = seqs, .count = state->count, .on_message = copy_payload_read_from_block};
    state->missed_response =
        blocks_read(state->at->payloads->blocks, &state->key, &state->reader) != ERR_OK;
    state->reader.seqs = NULL;
}

static void on_blocks_read(struct job *job)
{
    struct payloads_read_state *state = finish_read_job(job);
    if (state == NULL) {
        return;
    }
    if (state->purpose == PAYLOADS_FOR_PEER || !has_missing_payloads(state)) {
        complete_read(state);
        return;
    }
    state->fetched = mem_alloc_array(state->count, sizeof(state->fetched[0]));
    state->missed_response = node_peek(state->at->edge, 0, find_other_replicas, state) != ERR_OK ||
                             state->missed_response;
    query_next_replica(state);
}

/* Fills `state` with the leading items that are either all in the in-memory buffer (the tail) or
 * all absent from it. Returns true in the first case. */
static bool read_from_write_buffer(struct payloads_read_state *state, uint32_t count)
{
    struct payloads *payloads = state->at->payloads;
    bool in_tail = true;
    mutex_lock(&payloads->lock);
    for (; state->count < count && state->bytes.used < PAYLOADS_READ_BYTES; state->count++) {
        struct payloads_read_item item = {.seq = state->read->items[state->count].seq};
        bool has = payloads_get_buffered(payloads, &state->key, item.seq,
                                         in_tail ? &state->bytes : NULL, &item.message);
        if (state->count > 0 && has != in_tail) {
            break;
        }
        in_tail = has;
        item.err = has ? ERR_OK : ERR_CORRUPT;
        state->items[state->count] = item;
    }
    mutex_unlock(&payloads->lock);
    return in_tail;
}

bool payloads_read_start(struct payloads_thread_state *at, enum payloads_read_purpose purpose,
                         struct payloads_read *read)
{
    CHECK(read->run == NULL && read->count > 0 && read->count <= PAYLOADS_READ_MAX);
    struct payloads_read_state *state =
        mem_resize(NULL, sizeof(*state) + read->count * sizeof(state->items[0]));
    *state = (struct payloads_read_state){
        .at = at, .read = read, .purpose = purpose, .key = {read->group, read->stream, read->born}};
    list_init(&state->link);
    /* The arena needs no real limit, because the code that fills it stops at
     * PAYLOADS_READ_BYTES. */
    arena_init(&state->bytes, CHUNK_BYTES, SIZE_MAX / 4);
    read->run = state;
    read->got = 0;
    if (read_from_write_buffer(state, read->count)) {
        copy_read_results(state);
        return true;
    }
    queue_read_job(state, read_from_blocks, on_blocks_read);
    return false;
}

bool payloads_read(struct node_edge *edge, struct payloads_read *read)
{
    return payloads_read_start(payloads_get_thread_state(edge), PAYLOADS_FOR_CLIENT, read);
}

void payloads_read_end(struct payloads_read *read)
{
    struct payloads_read_state *state = read->run;
    read->run = NULL;
    if (state != NULL && state->working) {
        state->read = NULL;
    } else if (state != NULL) {
        read_state_free(state);
    }
}

void payloads_reads_stop(struct payloads_thread_state *at)
{
    struct list *link = NULL;
    while ((link = list_pop_front(&at->waiting)) != NULL ||
           (link = list_pop_front(&at->reads)) != NULL) {
        struct payloads_read_state *state = CONTAINER_OF(link, struct payloads_read_state, link);
        jobs_stop(&state->job);
        if (state->read != NULL) {
            state->read->run = NULL;
        }
        read_state_free(state);
    }
    request_table_clear(&at->requests);
}
