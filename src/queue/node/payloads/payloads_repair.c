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

#define AGAIN_SOON  CLK_S(2)
#define AGAIN_LATER CLK_S(30)

/* The progress of repairing one replica. The controller thread owns it, and a worker thread uses it
 * while `job` runs. */
struct payloads_mend {
    struct payloads *payloads;
    struct node_edge *edge;
    struct job job;
    struct loop_timer pause;
    uint64_t version; /* version of the payloads_doubt being handled; 0 if no repair is running */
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
    uint64_t lacking;
    bool unheard;
    size_t span_count; /* number of `spans`, which hold the missing messages */
    struct blocks_seq_mask spans[WINDOW_SPANS];
    struct payloads_read read;
    struct payloads_item items[PAYLOADS_READ_MAX];
};

/* ---- replicas that need checking ------------------------------------------------------------- */

static struct payloads_doubt *doubt_of(struct payloads *payloads, raft_group_id group)
{
    LIST_FOREACH (link, &payloads->doubts) {
        if (CONTAINER_OF(link, struct payloads_doubt, link)->group == group) {
            return CONTAINER_OF(link, struct payloads_doubt, link);
        }
    }
    return NULL;
}

void payloads_compare(struct payloads *payloads, raft_group_id group)
{
    if (group < GROUP_FIRST_ID) {
        return;
    }
    mutex_lock(&payloads->lock);
    struct payloads_doubt *doubt = doubt_of(payloads, group);
    if (doubt == NULL) {
        doubt = mem_alloc(sizeof(*doubt));
        doubt->group = group;
        list_push_back(&payloads->doubts, &doubt->link);
    }
    doubt->version = ++payloads->doubt_versions;
    doubt->due = 0;
    doubt->hopeless = false;
    mutex_unlock(&payloads->lock);
}

void payloads_loading(struct payloads *payloads, raft_group_id group)
{
    payloads_compare(payloads, payloads->loading);
    payloads->loading = group >= GROUP_FIRST_ID ? group : 0;
}

void payloads_doubts_hurry(struct payloads *payloads)
{
    mutex_lock(&payloads->lock);
    LIST_FOREACH_ENTRY (struct payloads_doubt, doubt, &payloads->doubts, link) {
        if (doubt->lacking > 0) {
            doubt->version = ++payloads->doubt_versions;
            doubt->due = 0;
        }
    }
    mutex_unlock(&payloads->lock);
}

void payloads_doubts_drop(struct payloads *payloads, raft_group_id group)
{
    mutex_lock(&payloads->lock);
    LIST_FOREACH_SAFE (link, after, &payloads->doubts) {
        struct payloads_doubt *doubt = CONTAINER_OF(link, struct payloads_doubt, link);
        if (group == 0 || doubt->group == group) {
            list_remove(link);
            mem_free(doubt);
        }
    }
    mutex_unlock(&payloads->lock);
}

bool payloads_is_whole(struct payloads *payloads, raft_group_id group, bool or_hopeless)
{
    mutex_lock(&payloads->lock);
    const struct payloads_doubt *doubt = doubt_of(payloads, group);
    bool whole = payloads->loading != group &&
                 (doubt == NULL || (or_hopeless && doubt->hopeless)) &&
                 blocks_stats(payloads->blocks).suspicions == payloads->blocks_doubts;
    mutex_unlock(&payloads->lock);
    return whole;
}

/* Schedules a comparison of all replicas if the block store has found new corruption. Corruption is
 * rare enough that checking every replica is acceptable. */
static void look_for_damage(struct payloads *payloads)
{
    uint64_t doubts = blocks_stats(payloads->blocks).suspicions;
    if (doubts == payloads->blocks_doubts) {
        return;
    }
    size_t count = 0;
    struct blocks_stream_key *keys = blocks_list_streams(payloads->blocks, &count);
    for (size_t i = 0; i < count; i++) {
        payloads_compare(payloads, keys[i].group);
    }
    mem_free(keys);
    mutex_lock(&payloads->lock);
    payloads->blocks_doubts = doubts;
    mutex_unlock(&payloads->lock);
}

/* ---- comparing (worker thread) --------------------------------------------------------------- */

/* Lists the live messages from `low` up to, but excluding, `repair->below` in `repair->spans`.
 * Returns ERR_FULL if they do not fit. */
static enum err list_window(struct payloads_mend *mend, struct table_txn *txn,
                            const struct stream *stream, uint64_t low)
{
    mend->span_count = 0;
    for (uint64_t from = low; from < mend->below;) {
        struct blocks_seq_mask span;
        enum err err = stream_live(txn, stream, from, &span.first, &span.mask);
        if (err != ERR_OK || span.first >= mend->below) {
            return err == ERR_NOT_FOUND ? ERR_OK : err;
        }
        if (mend->span_count == WINDOW_SPANS) {
            return ERR_FULL;
        }
        uint64_t room = mend->below - span.first;
        span.mask &= room < BLOCKS_SPAN ? (UINT64_C(1) << room) - 1 : UINT64_MAX;
        mend->spans[mend->span_count++] = span;
        from = room < BLOCKS_SPAN ? mend->below : span.first + BLOCKS_SPAN;
    }
    return ERR_OK;
}

static enum err compare_window(struct payloads_mend *mend, struct table_txn *txn,
                               const struct stream *stream)
{
    uint64_t low = mend->below > mend->width ? mend->below - mend->width : 1;
    enum err err = list_window(mend, txn, stream, low);
    size_t listed = mend->span_count;
    mend->span_count = 0;
    if (err == ERR_FULL) {
        mend->width /= 2;
        return ERR_OK;
    }
    mend->width *= listed < WINDOW_SPANS / 4 && mend->width < UINT64_MAX / 2 ? 2 : 1;
    mend->below = low > stream->first ? low : 0;
    payloads_tail_lacks(mend->payloads, &mend->key, mend->spans, listed);
    if (err == ERR_OK) {
        err = blocks_find_missing(mend->payloads->blocks, &mend->key, mend->spans, listed);
    }
    for (size_t i = 0; i < listed && err == ERR_OK; i++) {
        if (mend->spans[i].mask != 0) {
            mend->spans[mend->span_count++] = mend->spans[i];
        }
    }
    return err;
}

static enum err compare_next(struct payloads_mend *mend, struct table_txn *txn)
{
    struct stream stream;
    if (mend->below == 0) {
        enum err err = stream_get_after(txn, mend->key.stream, &stream);
        mend->over = err == ERR_NOT_FOUND;
        if (err != ERR_OK) {
            return mend->over ? ERR_OK : err;
        }
        mend->key.stream = stream.id;
        mend->key.born = stream.born;
        mend->below = stream.messages > 0 ? stream.last + 1 : 0;
        mend->width = WINDOW_SEQS;
        return ERR_OK;
    }
    enum err err = stream_get(txn, mend->key.stream, &stream);
    if (err == ERR_NOT_FOUND || (err == ERR_OK && stream.born != mend->key.born)) {
        mend->below = 0;
        return ERR_OK;
    }
    TRY(err);
    return compare_window(mend, txn, &stream);
}

static enum err compare_some(void *context, struct table_txn *txn)
{
    struct payloads_mend *mend = context;
    clk_ns until = loop_clock() + PAYLOADS_STEP;
    enum err err = ERR_OK;
    while (err == ERR_OK && !mend->over && mend->span_count + mend->read.count == 0 &&
           loop_clock() < until) {
        table_turn(txn, mend->restored);
        err = compare_next(mend, txn);
        table_turn(txn, false);
        if (mend->over && !mend->restored && payloads_rows_filling(txn) != ERR_NOT_FOUND) {
            mend->restored = true;
            mend->over = false;
            mend->key.stream = 0;
        }
    }
    return err;
}

/* Runs one comparison step on a worker thread. The initial payloads_sync makes buffered messages
 * durable in case a snapshot has replaced the replica's Raft log. */
static void mend_work(struct job *job)
{
    struct payloads_mend *mend = CONTAINER_OF(job, struct payloads_mend, job);
    struct payloads *payloads = mend->payloads;
    enum err err = mend->key.stream == 0 ? payloads_sync(payloads, mend->key.group, NULL) : ERR_OK;
    if (err == ERR_OK) {
        err = store_look(payloads->store, mend->key.group, compare_some, mend);
    }
    if (err == ERR_OK && (mend->over || mend->unsynced >= SYNC_BYTES)) {
        mend->unsynced = 0;
        err = blocks_sync(payloads->blocks, mend->key.group, NULL);
    }
    mend->failed = err != ERR_OK;
}

/* ---- fetching (controller thread) ------------------------------------------------------------ */

static void mend_go_on(struct loop_timer *timer);

static void mend_after(struct payloads_mend *mend, clk_ns pause)
{
    struct loop *loop = node_edge_loop(mend->edge);
    loop_timer_after(loop, &mend->pause, pause, mend_go_on);
}

/* Finishes the repair of one replica, and schedules a retry if it is incomplete. Missing messages
 * are logged only after two consecutive comparisons found some, because right after a start the
 * rows lag behind the block files. */
static void mend_end(struct payloads_mend *mend)
{
    struct payloads *payloads = mend->payloads;
    bool whole = !mend->failed && mend->lacking == 0;
    bool again = false;
    mutex_lock(&payloads->lock);
    struct payloads_doubt *doubt = doubt_of(payloads, mend->key.group);
    if (doubt != NULL && doubt->version == mend->version && whole) {
        list_remove(&doubt->link);
        mem_free(doubt);
    } else if (doubt != NULL && doubt->version == mend->version) {
        again = doubt->lacking > 0 && mend->lacking > 0;
        doubt->hopeless = again && !mend->failed && !mend->unheard;
        doubt->lacking = mend->failed ? doubt->lacking : mend->lacking;
        doubt->due = loop_now(node_edge_loop(mend->edge)) + (again ? AGAIN_LATER : AGAIN_SOON);
    }
    mutex_unlock(&payloads->lock);
    if (again) {
        log_event(LOG_MESSAGES_MISSING, "group=%u count=%llu all_asked=%s", mend->key.group,
                  (unsigned long long)mend->lacking, mend->unheard ? "no" : "yes");
    } else if (whole && mend->fetched > 0) {
        log_event(LOG_MESSAGES_FETCHED, "group=%u count=%llu", mend->key.group,
                  (unsigned long long)mend->fetched);
    }
    mend->version = 0;
    mend_after(mend, 0);
}

static void on_fetched(struct payloads_read *read)
{
    struct payloads_mend *mend = CONTAINER_OF(read, struct payloads_mend, read);
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < read->got; i++) {
        /* A restore sends its rows before its messages, so a message that no replica has is not
         * lost: it will arrive through the Raft log. */
        bool lacks = read->items[i].err == ERR_CORRUPT && (!mend->restored || read->run->unheard);
        bytes += MESSAGE_COST + read->items[i].message.len;
        mend->lacking += lacks ? 1 : 0;
        mend->unheard = mend->unheard || (lacks && read->run->unheard);
    }
    mend->fetched += read->run->fetched_count;
    mend->unsynced += bytes;
    mend->failed = mend->payloads->is_short;
    read->items += read->got;
    read->count -= read->got;
    payloads_read_end(read);
    mend->read_at += CLK_S(1) * bytes / FETCH_BYTES_PER_S;
    mend_after(mend, 0);
}

static void take_batch(struct payloads_mend *mend)
{
    size_t from = mend->span_count > BATCH_SPANS ? mend->span_count - BATCH_SPANS : 0;
    mend->read = (struct payloads_read){.group = mend->key.group,
                                        .stream = mend->key.stream,
                                        .born = mend->key.born,
                                        .items = mend->items,
                                        .done = on_fetched};
    for (size_t i = from; i < mend->span_count; i++) {
        for (uint64_t left = mend->spans[i].mask; left != 0; left &= left - 1) {
            mend->items[mend->read.count++].seq =
                mend->spans[i].first + (uint64_t)__builtin_ctzll(left);
        }
    }
    mend->span_count = from;
}

static void fetch_batch(struct payloads_mend *mend)
{
    clk_ns now = loop_now(node_edge_loop(mend->edge));
    if (now < mend->read_at) {
        mend_after(mend, mend->read_at - now);
        return;
    }
    mend->read_at = now;
    if (payloads_read_for(payloads_of(mend->edge), PAYLOADS_FOR_MEND, &mend->read)) {
        on_fetched(&mend->read);
    }
}

static void on_compared(struct job *job)
{
    mend_after(CONTAINER_OF(job, struct payloads_mend, job), 0);
}

static bool mend_begin(struct payloads_mend *mend)
{
    struct payloads *payloads = mend->payloads;
    clk_ns now = loop_now(node_edge_loop(mend->edge));
    mutex_lock(&payloads->lock);
    LIST_FOREACH (link, &payloads->doubts) {
        const struct payloads_doubt *doubt = CONTAINER_OF(link, struct payloads_doubt, link);
        if (doubt->due <= now) {
            mend->version = doubt->version;
            mend->key = (struct blocks_stream_key){.group = doubt->group};
            list_move_back(&payloads->doubts, link);
            break;
        }
    }
    mutex_unlock(&payloads->lock);
    mend->below = mend->fetched = mend->lacking = mend->span_count = mend->read.count = 0;
    mend->restored = mend->over = mend->failed = mend->unheard = false;
    return mend->version != 0;
}

static void mend_go_on(struct loop_timer *timer)
{
    struct payloads_mend *mend = CONTAINER_OF(timer, struct payloads_mend, pause);
    if (mend->version == 0 && !mend_begin(mend)) {
        return;
    }
    if (mend->read.count == 0 && mend->span_count > 0) {
        take_batch(mend);
    }
    if (mend->failed || mend->over) {
        mend_end(mend);
    } else if (mend->read.count > 0 && mend->unsynced < SYNC_BYTES) {
        fetch_batch(mend);
    } else if (jobs_run(node_jobs(mend->edge), &mend->job) != ERR_OK) {
        mend_after(mend, AGAIN_SOON);
    }
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

void payloads_mend_tick(struct payloads *payloads)
{
    look_for_damage(payloads);
    if (payloads->mend->version == 0) {
        mend_after(payloads->mend, 0);
    }
}

void payloads_mend_start(struct payloads *payloads)
{
    struct payloads_mend *mend = mem_alloc_sparse(sizeof(*mend));
    mend->payloads = payloads;
    mend->edge = node_duties(payloads->node);
    mend->job = (struct job){.work = mend_work, .done = on_compared, .rank = JOB_BLOCKS};
    payloads->mend = mend;
}

void payloads_mend_stop(struct payloads *payloads)
{
    struct payloads_mend *mend = payloads->mend;
    loop_timer_cancel(node_edge_loop(mend->edge), &mend->pause);
    jobs_stop(&mend->job);
    payloads_read_end(&mend->read);
    mem_free(mend);
    payloads->mend = NULL;
}
