/* Finds the payloads that a local replica lacks and fetches them from other replicas.
 *
 * Replicas are repaired one at a time. Each stream is checked from its newest message to its
 * oldest, and the streams of a running restore come last. For each window of sequence numbers:
 *
 *   1. A worker thread compares the rows with the tail (the in-memory buffer) and the block files.
 *   2. The missing messages are read, which fetches them from other replicas.
 *   3. The block files are synced, followed by a pause proportional to the bytes fetched.
 *
 * Fetched messages are stored in block files, so after a restart the same comparison continues the
 * repair. */
#include "log/log.h"
#include "mutex/mutex.h"
#include "payloads/payloads_priv.h"

enum {
    WINDOW_SPANS = 1024,
    /* a window of this many sequence numbers always fits in WINDOW_SPANS */
    WINDOW_SEQS = WINDOW_SPANS * BLOCKS_SPAN,
    BATCH_SPANS = PAYLOADS_READ_MAX / BLOCKS_SPAN,
    FETCH_BYTES_PER_S = 64 * 1024 * 1024,
    MESSAGE_COST = 128, /* per-message overhead for rate limiting, in bytes */
    /* Fetched data is synced after this many bytes. A sync of the Raft log has to wait for other
     * disk writes, so the amount of unsynced data is kept small. */
    SYNC_BYTES = PAYLOADS_READ_BYTES
};

#define RETRY_SOON  CLK_S(2)
#define RETRY_LATER CLK_S(30)

/* The progress of repairing one replica. The controller thread owns it, and a worker thread uses it
 * while `job` runs. */
struct payloads_repair {
    struct payloads *payloads;
    struct node_edge *edge;
    struct job job;
    struct loop_timer pause;
    /* version of the payloads_repair_request being handled; 0 if no repair is running */
    uint64_t version;
    struct blocks_stream_key key; /* the current stream; key.stream is 0 before the first */
    uint64_t below; /* sequence numbers from here up are compared; 0 when the stream is finished */
    uint64_t width; /* sequence numbers in the next window */
    bool restored;  /* now checking the streams of a running restore */
    bool over;
    bool failed;
    uint64_t unsynced;
    /* Start time of the current read. Between reads, the earliest start time of the next read. */
    clk_ns read_at;
    uint64_t fetched;
    uint64_t missing;
    bool missed_response;
    size_t span_count; /* number of `spans`, which hold the missing messages */
    struct blocks_seq_mask spans[WINDOW_SPANS];
    struct payloads_read read;
    struct payloads_read_item items[PAYLOADS_READ_MAX];
};

/* ---- replicas that need checking ------------------------------------------------------------- */

static struct payloads_repair_request *find_repair_request(struct payloads *payloads,
                                                           raft_group_id group)
{
    LIST_FOREACH (link, &payloads->pending_checks) {
        if (CONTAINER_OF(link, struct payloads_repair_request, link)->group == group) {
            return CONTAINER_OF(link, struct payloads_repair_request, link);
        }
    }
    return NULL;
}

void payloads_schedule_repair_locked(struct payloads *payloads, raft_group_id group)
{
    struct payloads_repair_request *check = find_repair_request(payloads, group);
    if (check == NULL) {
        check = mem_alloc(sizeof(*check));
        check->group = group;
        list_push_back(&payloads->pending_checks, &check->link);
    }
    check->version = ++payloads->check_versions;
    check->due = 0;
    check->is_unrecoverable = false;
}

void payloads_schedule_repair(struct payloads *payloads, raft_group_id group)
{
    if (group >= GROUP_FIRST_ID) {
        mutex_lock(&payloads->lock);
        payloads_schedule_repair_locked(payloads, group);
        mutex_unlock(&payloads->lock);
    }
}

void payloads_mark_snapshot_loading(struct payloads *payloads, raft_group_id group)
{
    payloads_schedule_repair(payloads, payloads->loading);
    payloads->loading = group >= GROUP_FIRST_ID ? group : 0;
}

void payloads_retry_repairs_now(struct payloads *payloads)
{
    mutex_lock(&payloads->lock);
    LIST_FOREACH_ENTRY (struct payloads_repair_request, check, &payloads->pending_checks, link) {
        if (check->missing > 0) {
            check->version = ++payloads->check_versions;
            check->due = 0;
        }
    }
    mutex_unlock(&payloads->lock);
}

void payloads_cancel_repairs(struct payloads *payloads, raft_group_id group)
{
    mutex_lock(&payloads->lock);
    LIST_FOREACH_SAFE (link, after, &payloads->pending_checks) {
        struct payloads_repair_request *check =
            CONTAINER_OF(link, struct payloads_repair_request, link);
        if (group == 0 || check->group == group) {
            list_remove(link);
            mem_free(check);
        }
    }
    mutex_unlock(&payloads->lock);
}

bool payloads_group_has_all_messages(struct payloads *payloads, raft_group_id group,
                                     bool or_unrecoverable)
{
    mutex_lock(&payloads->lock);
    const struct payloads_repair_request *check = find_repair_request(payloads, group);
    bool is_complete = payloads->loading != group &&
                       (check == NULL || (or_unrecoverable && check->is_unrecoverable)) &&
                       blocks_stats(payloads->blocks).suspicions == payloads->blocks_suspicions;
    mutex_unlock(&payloads->lock);
    return is_complete;
}

/* Schedules a comparison of all replicas if the block store has found new corruption. Corruption is
 * rare enough that checking every replica is acceptable. */
static void schedule_repairs_on_new_corruption(struct payloads *payloads)
{
    uint64_t pending_checks = blocks_stats(payloads->blocks).suspicions;
    if (pending_checks == payloads->blocks_suspicions) {
        return;
    }
    size_t count = 0;
    struct blocks_stream_key *keys = blocks_list_streams(payloads->blocks, &count);
    for (size_t i = 0; i < count; i++) {
        payloads_schedule_repair(payloads, keys[i].group);
    }
    mem_free(keys);
    mutex_lock(&payloads->lock);
    payloads->blocks_suspicions = pending_checks;
    mutex_unlock(&payloads->lock);
}

/* ---- comparing (worker thread) --------------------------------------------------------------- */

/* Lists the live messages from `low` up to, but excluding, `repair->below` in `repair->spans`.
 * Returns ERR_FULL if they do not fit. */
static enum err list_live_in_window(struct payloads_repair *repair, struct table_txn *txn,
                                    const struct stream *stream, uint64_t low)
{
    repair->span_count = 0;
    for (uint64_t from = low; from < repair->below;) {
        struct blocks_seq_mask span;
        enum err err = stream_next_live_mask(txn, stream, from, &span.first, &span.mask);
        if (err != ERR_OK || span.first >= repair->below) {
            return err == ERR_NOT_FOUND ? ERR_OK : err;
        }
        if (repair->span_count == WINDOW_SPANS) {
            return ERR_FULL;
        }
        uint64_t remaining = repair->below - span.first;
        span.mask &= remaining < BLOCKS_SPAN ? (UINT64_C(1) << remaining) - 1 : UINT64_MAX;
        repair->spans[repair->span_count++] = span;
        from = remaining < BLOCKS_SPAN ? repair->below : span.first + BLOCKS_SPAN;
    }
    return ERR_OK;
}

static enum err find_missing_in_window(struct payloads_repair *repair, struct table_txn *txn,
                                       const struct stream *stream)
{
    uint64_t low = repair->below > repair->width ? repair->below - repair->width : 1;
    enum err err = list_live_in_window(repair, txn, stream, low);
    size_t listed = repair->span_count;
    repair->span_count = 0;
    if (err == ERR_FULL) {
        repair->width /= 2;
        return ERR_OK;
    }
    repair->width *= listed < WINDOW_SPANS / 4 && repair->width < UINT64_MAX / 2 ? 2 : 1;
    repair->below = low > stream->first ? low : 0;
    payloads_buffer_find_missing_seqs(repair->payloads, &repair->key, repair->spans, listed);
    if (err == ERR_OK) {
        err =
            blocks_find_missing_seqs(repair->payloads->blocks, &repair->key, repair->spans, listed);
    }
    for (size_t i = 0; i < listed && err == ERR_OK; i++) {
        if (repair->spans[i].mask != 0) {
            repair->spans[repair->span_count++] = repair->spans[i];
        }
    }
    return err;
}

static enum err scan_next_window_or_stream(struct payloads_repair *repair, struct table_txn *txn)
{
    struct stream stream;
    if (repair->below == 0) {
        enum err err = stream_get_next_by_id(txn, repair->key.stream, &stream);
        repair->over = err == ERR_NOT_FOUND;
        if (err != ERR_OK) {
            return repair->over ? ERR_OK : err;
        }
        repair->key.stream = stream.id;
        repair->key.born = stream.born;
        repair->below = stream.messages > 0 ? stream.last + 1 : 0;
        repair->width = WINDOW_SEQS;
        return ERR_OK;
    }
    enum err err = stream_get(txn, repair->key.stream, &stream);
    if (err == ERR_NOT_FOUND || (err == ERR_OK && stream.born != repair->key.born)) {
        repair->below = 0;
        return ERR_OK;
    }
    TRY(err);
    return find_missing_in_window(repair, txn, &stream);
}

static enum err find_missing_step(void *context, struct table_txn *txn)
{
    struct payloads_repair *repair = context;
    clk_ns until = loop_clock() + PAYLOADS_STEP;
    enum err err = ERR_OK;
    while (err == ERR_OK && !repair->over && repair->span_count + repair->read.count == 0 &&
           loop_clock() < until) {
        table_turn(txn, repair->restored);
        err = scan_next_window_or_stream(repair, txn);
        table_turn(txn, false);
        if (repair->over && !repair->restored &&
            payloads_restore_is_running(txn) != ERR_NOT_FOUND) {
            repair->restored = true;
            repair->over = false;
            repair->key.stream = 0;
        }
    }
    return err;
}

/* Runs one comparison step on a worker thread. The initial payloads_sync makes buffered messages
 * durable in case a snapshot has replaced the replica's Raft log. */
static void run_missing_payload_search(struct job *job)
{
    struct payloads_repair *repair = CONTAINER_OF(job, struct payloads_repair, job);
    struct payloads *payloads = repair->payloads;
    enum err err =
        repair->key.stream == 0 ? payloads_sync(payloads, repair->key.group, NULL) : ERR_OK;
    if (err == ERR_OK) {
        err = store_look(payloads->store, repair->key.group, find_missing_step, repair);
    }
    if (err == ERR_OK && (repair->over || repair->unsynced >= SYNC_BYTES)) {
        repair->unsynced = 0;
        err = blocks_sync(payloads->blocks, repair->key.group, NULL);
    }
    repair->failed = err != ERR_OK;
}

/* ---- fetching (controller thread) ------------------------------------------------------------ */

static void repair_continue(struct loop_timer *timer);

static void repair_schedule_step(struct payloads_repair *repair, clk_ns pause)
{
    struct loop *loop = node_edge_loop(repair->edge);
    loop_timer_after(loop, &repair->pause, pause, repair_continue);
}

/* Finishes the repair of one replica, and schedules a retry if it is incomplete. Missing messages
 * are logged only after two consecutive comparisons found some, because right after a start the
 * rows lag behind the block files. */
static void repair_finish(struct payloads_repair *repair)
{
    struct payloads *payloads = repair->payloads;
    bool is_complete = !repair->failed && repair->missing == 0;
    bool again = false;
    mutex_lock(&payloads->lock);
    struct payloads_repair_request *check = find_repair_request(payloads, repair->key.group);
    if (check != NULL && check->version == repair->version && is_complete) {
        list_remove(&check->link);
        mem_free(check);
    } else if (check != NULL && check->version == repair->version) {
        again = check->missing > 0 && repair->missing > 0;
        check->is_unrecoverable = again && !repair->failed && !repair->missed_response;
        check->missing = repair->failed ? check->missing : repair->missing;
        check->due = loop_now(node_edge_loop(repair->edge)) + (again ? RETRY_LATER : RETRY_SOON);
    }
    mutex_unlock(&payloads->lock);
    if (again) {
        log_event(LOG_MESSAGES_MISSING, "group=%u count=%llu all_asked=%s", repair->key.group,
                  (unsigned long long)repair->missing, repair->missed_response ? "no" : "yes");
    } else if (is_complete && repair->fetched > 0) {
        log_event(LOG_MESSAGES_FETCHED, "group=%u count=%llu", repair->key.group,
                  (unsigned long long)repair->fetched);
    }
    repair->version = 0;
    repair_schedule_step(repair, 0);
}

static void on_batch_fetched(struct payloads_read *read)
{
    struct payloads_repair *repair = CONTAINER_OF(read, struct payloads_repair, read);
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < read->got; i++) {
        /* A restore sends its rows before its messages, so a message that no replica has is not
         * lost: it will arrive through the Raft log. */
        bool is_missing =
            read->items[i].err == ERR_CORRUPT && (!repair->restored || read->run->missed_response);
        bytes += MESSAGE_COST + read->items[i].message.len;
        repair->missing += is_missing ? 1 : 0;
        repair->missed_response =
            repair->missed_response || (is_missing && read->run->missed_response);
    }
    repair->fetched += read->run->fetched_count;
    repair->unsynced += bytes;
    repair->failed = repair->payloads->is_disk_low;
    read->items += read->got;
    read->count -= read->got;
    payloads_read_end(read);
    repair->read_at += CLK_S(1) * bytes / FETCH_BYTES_PER_S;
    repair_schedule_step(repair, 0);
}

static void prepare_fetch_batch(struct payloads_repair *repair)
{
    size_t from = repair->span_count > BATCH_SPANS ? repair->span_count - BATCH_SPANS : 0;
    repair->read = (struct payloads_read){.group = repair->key.group,
                                          .stream = repair->key.stream,
                                          .born = repair->key.born,
                                          .items = repair->items,
                                          .done = on_batch_fetched};
    for (size_t i = from; i < repair->span_count; i++) {
        for (uint64_t left = repair->spans[i].mask; left != 0; left &= left - 1) {
            repair->items[repair->read.count++].seq =
                repair->spans[i].first + (uint64_t)__builtin_ctzll(left);
        }
    }
    repair->span_count = from;
}

static void fetch_batch(struct payloads_repair *repair)
{
    clk_ns now = loop_now(node_edge_loop(repair->edge));
    if (now < repair->read_at) {
        repair_schedule_step(repair, repair->read_at - now);
        return;
    }
    repair->read_at = now;
    if (payloads_read_start(payloads_get_thread_state(repair->edge), PAYLOADS_FOR_REPAIR,
                            &repair->read)) {
        on_batch_fetched(&repair->read);
    }
}

static void on_repair_job_done(struct job *job)
{
    repair_schedule_step(CONTAINER_OF(job, struct payloads_repair, job), 0);
}

static bool repair_begin(struct payloads_repair *repair)
{
    struct payloads *payloads = repair->payloads;
    clk_ns now = loop_now(node_edge_loop(repair->edge));
    mutex_lock(&payloads->lock);
    LIST_FOREACH (link, &payloads->pending_checks) {
        const struct payloads_repair_request *check =
            CONTAINER_OF(link, struct payloads_repair_request, link);
        if (check->due <= now && payloads_offload_period(payloads, check->group) == NULL) {
            repair->version = check->version;
            repair->key = (struct blocks_stream_key){.group = check->group};
            list_move_to_tail(&payloads->pending_checks, link);
            break;
        }
    }
    mutex_unlock(&payloads->lock);
    repair->below = repair->fetched = repair->missing = repair->span_count = repair->read.count = 0;
    repair->restored = repair->over = repair->failed = repair->missed_response = false;
    return repair->version != 0;
}

static void repair_continue(struct loop_timer *timer)
{
    struct payloads_repair *repair = CONTAINER_OF(timer, struct payloads_repair, pause);
    if (repair->version == 0 && !repair_begin(repair)) {
        return;
    }
    if (repair->read.count == 0 && repair->span_count > 0) {
        prepare_fetch_batch(repair);
    }
    if (repair->failed || repair->over) {
        repair_finish(repair);
    } else if (repair->read.count > 0 && repair->unsynced < SYNC_BYTES) {
        fetch_batch(repair);
    } else if (jobs_run(node_jobs(repair->edge), &repair->job) != ERR_OK) {
        repair_schedule_step(repair, RETRY_SOON);
    }
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

void payloads_repair_tick(struct payloads *payloads)
{
    schedule_repairs_on_new_corruption(payloads);
    if (payloads->repair->version == 0) {
        repair_schedule_step(payloads->repair, 0);
    }
}

void payloads_repair_start(struct payloads *payloads)
{
    struct payloads_repair *repair = mem_alloc_sparse(sizeof(*repair));
    repair->payloads = payloads;
    repair->edge = node_duties(payloads->node);
    repair->job = (struct job){
        .work = run_missing_payload_search, .done = on_repair_job_done, .rank = JOB_BLOCKS};
    payloads->repair = repair;
}

void payloads_repair_stop(struct payloads *payloads)
{
    struct payloads_repair *repair = payloads->repair;
    loop_timer_cancel(node_edge_loop(repair->edge), &repair->pause);
    jobs_stop(&repair->job);
    payloads_read_end(&repair->read);
    mem_free(repair);
    payloads->repair = NULL;
}
