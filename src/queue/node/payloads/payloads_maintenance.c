/* Runs the background maintenance of payloads from the controller thread. There are three jobs, of
 * which the last two work in steps:
 *
 *   1. Flush the tail (the in-memory buffer) when it is large or its messages are old.
 *   2. Reclaim space in every stream's block files, with pauses proportional to the time that
 *      takes.
 *   3. Scrub all block files at the configured rate. */
#include "log/log.h"
#include "mutex/mutex.h"
#include "payloads/payloads_priv.h"

enum {
    TAIL_SLACK = PAYLOADS_TAIL_BYTES / 4, /* bytes flushed from the in-memory buffer at a time */
    COMPACT_PAUSE_FACTOR = 50,
    SCRUB_BYTES = 1024 * 1024,
    STREAM_SCRUB_COST = 16 * 1024 /* fixed cost of scrubbing one stream, counted as bytes read */
};

#define TICK       CLK_MS(100)
#define TAIL_AGE   CLK_S(5) /* a message stays in memory for up to twice this time */
#define PAUSE_MIN  CLK_S(1)
#define PAUSE_MAX  CLK_S(10)
#define SCRUB_WAIT CLK_S(1)

/* A background job that makes one pass over the block files of all streams. */
struct stream_maintenance_job {
    struct job job;
    bool working;
    clk_ns due;
    struct blocks_stream_key *keys; /* the streams to visit; NULL between passes */
    size_t count;
    size_t at;
};

/* The state of the three maintenance jobs. The controller thread owns it, and the jobs run on
 * worker threads. */
struct payloads_maintenance {
    struct payloads *payloads;
    struct node_edge *edge;
    struct loop_timer tick;

    struct job write;
    bool writing;
    uint64_t upto;
    uint64_t aged; /* value of payloads->put_bytes at time `aged_at` */
    clk_ns aged_at;
    clk_ns write_at; /* earliest time to retry after a failed flush */
    enum err write_err;
    struct err_note write_note;

    struct stream_maintenance_job compaction;
    clk_ns spent;
    bool again;
    bool removes;     /* the last cleanup action removed files */
    uint64_t changes; /* store commits plus block bytes written, when the last cleanup pass began */
    enum err compaction_err;
    struct err_note compaction_note;

    struct stream_maintenance_job scrub;
    struct blocks_scrub_cursor place;
    uint64_t scrubbed; /* bytes scrubbed in the current step */
};

static clk_ns maintenance_now(const struct payloads_maintenance *maintenance)
{
    return loop_now(node_edge_loop(maintenance->edge));
}

static void log_blocks_failure(const char *what, enum err err, const struct err_note *note)
{
    log_event(LOG_BLOCKS_FAILED, "what=%s error=%s detail=%s", what, err_name(err), note->text);
}

/* ---- flushing the tail ----------------------------------------------------------------------- */

static void flush_write_buffer_job(struct job *job)
{
    struct payloads_maintenance *maintenance =
        CONTAINER_OF(job, struct payloads_maintenance, write);
    maintenance->write_err = payloads_flush_buffers(maintenance->payloads, 0, maintenance->upto,
                                                    &maintenance->write_note);
}

static void flush_write_buffer_if_due(struct payloads_maintenance *maintenance)
{
    struct payloads *payloads = maintenance->payloads;
    clk_ns now = maintenance_now(maintenance);
    if (maintenance->writing || now < maintenance->write_at) {
        return;
    }
    mutex_lock(&payloads->lock);
    uint64_t put = payloads->put_bytes;
    uint64_t kept = payloads->tail_bytes;
    mutex_unlock(&payloads->lock);
    maintenance->upto = kept > PAYLOADS_TAIL_BYTES ? put - (PAYLOADS_TAIL_BYTES - TAIL_SLACK) : 0;
    if (now - maintenance->aged_at >= TAIL_AGE) {
        maintenance->upto = kept > 0 && maintenance->aged > maintenance->upto ? maintenance->aged
                                                                              : maintenance->upto;
        maintenance->aged = put;
        maintenance->aged_at = now;
    }
    maintenance->writing = maintenance->upto > 0 &&
                           jobs_run(node_jobs(maintenance->edge), &maintenance->write) == ERR_OK;
}

static void on_write_buffer_flushed(struct job *job)
{
    struct payloads_maintenance *maintenance =
        CONTAINER_OF(job, struct payloads_maintenance, write);
    maintenance->writing = false;
    if (maintenance->write_err != ERR_OK) {
        log_blocks_failure("write", maintenance->write_err, &maintenance->write_note);
        maintenance->write_at = maintenance_now(maintenance) + PAUSE_MIN;
    }
}

/* ---- passes over all streams ----------------------------------------------------------------- */

static void start_maintenance_step(struct payloads_maintenance *maintenance,
                                   struct stream_maintenance_job *pass)
{
    if (pass->keys == NULL) {
        pass->keys = blocks_list_streams(maintenance->payloads->blocks, &pass->count);
        pass->at = 0;
    }
    pass->working = jobs_run(node_jobs(maintenance->edge), &pass->job) == ERR_OK;
}

/* Call this after each step of the job. Returns true, and frees the key list, if the pass is
 * complete. */
static bool finish_maintenance_step(struct stream_maintenance_job *pass)
{
    pass->working = false;
    if (pass->at < pass->count) {
        return false;
    }
    mem_free(pass->keys);
    pass->keys = NULL;
    return true;
}

static bool maintenance_job_is_due(const struct payloads_maintenance *maintenance,
                                   const struct stream_maintenance_job *pass)
{
    return !pass->working && maintenance_now(maintenance) >= pass->due &&
           (pass->keys != NULL || blocks_stats(maintenance->payloads->blocks).files > 0);
}

/* ---- reclaiming space ------------------------------------------------------------------------ */

static enum err compact_stream_files(void *context, struct table_txn *txn)
{
    struct payloads_maintenance *maintenance = context;
    struct payloads *payloads = maintenance->payloads;
    const struct blocks_stream_key *key = &maintenance->compaction.keys[maintenance->compaction.at];
    struct payloads_needed_seq_iterator rows;
    struct blocks_seq_mask any;
    payloads_needed_seqs_init(&rows, txn, key);
    payloads_retain_for_backups(&rows, payloads);
    maintenance->again = maintenance->again || rows.backups != NULL;
    if (!rows.liveness.next(&rows.liveness, 1, &any)) {
        blocks_discard_stream(payloads->blocks, key);
        maintenance->removes = true;
        maintenance->compaction.at++;
        return ERR_OK;
    }
    rows.liveness.is_complete = rows.status == PAYLOADS_PRESENT &&
                                payloads_group_has_all_messages(payloads, key->group, false);
    enum err err =
        blocks_compact(payloads->blocks, key, &rows.liveness, &maintenance->compaction_note);
    maintenance->again = maintenance->again || rows.liveness.again;
    maintenance->removes = rows.liveness.busy;
    maintenance->compaction.at += maintenance->removes ? 0 : 1;
    return err;
}

/* Runs one step of reclaiming space. Time spent deleting files is not added to maintenance->spent,
 * which determines the next pause, because that work does not recur. */
static void run_compaction_step(struct job *job)
{
    struct payloads_maintenance *maintenance =
        CONTAINER_OF(job, struct payloads_maintenance, compaction.job);
    struct stream_maintenance_job *pass = &maintenance->compaction;
    clk_ns now = loop_clock();
    maintenance->compaction_err = ERR_OK;
    for (clk_ns until = now + PAYLOADS_STEP;
         now < until && maintenance->compaction_err == ERR_OK;) {
        clk_ns before = now;
        maintenance->removes = blocks_delete_discarded(maintenance->payloads->blocks);
        if (!maintenance->removes && pass->at == pass->count) {
            return;
        }
        if (!maintenance->removes) {
            maintenance->compaction_err =
                store_look(maintenance->payloads->store, pass->keys[pass->at].group,
                           compact_stream_files, maintenance);
        }
        now = loop_clock();
        maintenance->spent += maintenance->removes ? 0 : now - before;
    }
}

static void on_compaction_step_done(struct job *job)
{
    struct payloads_maintenance *maintenance =
        CONTAINER_OF(job, struct payloads_maintenance, compaction.job);
    clk_ns pause = maintenance->spent * COMPACT_PAUSE_FACTOR;
    pause = pause < PAUSE_MIN || maintenance->payloads->is_disk_low ? PAUSE_MIN : pause;
    maintenance->compaction.working = false;
    if (!maintenance->removes && finish_maintenance_step(&maintenance->compaction)) {
        maintenance->compaction.due =
            maintenance_now(maintenance) + (pause < PAUSE_MAX ? pause : PAUSE_MAX);
    }
    if (maintenance->compaction_err != ERR_OK) {
        log_blocks_failure("compact", maintenance->compaction_err, &maintenance->compaction_note);
        maintenance->compaction.due = maintenance_now(maintenance) + PAUSE_MIN;
    } else if (maintenance->removes && maintenance->payloads->is_disk_low) {
        /* One gradual deletion per tick might not keep up with the writes. */
        start_maintenance_step(maintenance, &maintenance->compaction);
    }
}

static void compact_if_due(struct payloads_maintenance *maintenance)
{
    struct payloads *payloads = maintenance->payloads;
    if (!maintenance_job_is_due(maintenance, &maintenance->compaction)) {
        return;
    }
    if (maintenance->compaction.keys == NULL) {
        struct store_stats store;
        struct blocks_stats blocks = blocks_stats(payloads->blocks);
        store_stats(payloads->store, &store);
        uint64_t changes = store.commits + blocks.written;
        /* A group's files are discarded after its last commit, so `changes` does not show that. */
        if (changes == maintenance->changes && !maintenance->again && blocks.damaged_files == 0 &&
            !blocks_has_discarded(payloads->blocks)) {
            maintenance->compaction.due = maintenance_now(maintenance) + PAUSE_MIN;
            return;
        }
        maintenance->changes = changes;
        maintenance->again = false;
        maintenance->spent = 0;
    }
    start_maintenance_step(maintenance, &maintenance->compaction);
}

/* ---- the scrubber ---------------------------------------------------------------------------- */

static void run_scrub_step(struct job *job)
{
    struct payloads_maintenance *maintenance =
        CONTAINER_OF(job, struct payloads_maintenance, scrub.job);
    struct stream_maintenance_job *pass = &maintenance->scrub;
    maintenance->scrubbed = 0;
    while (pass->at < pass->count && maintenance->scrubbed < SCRUB_BYTES) {
        uint64_t before = maintenance->place.bytes;
        enum err err = blocks_scrub(maintenance->payloads->blocks, &pass->keys[pass->at],
                                    &maintenance->place, SCRUB_BYTES);
        maintenance->payloads->scrub_bytes += maintenance->place.bytes - before;
        maintenance->scrubbed += STREAM_SCRUB_COST + maintenance->place.bytes - before;
        /* After an error, skip the stream; the next pass retries it. */
        if (err != ERR_OK || maintenance->place.is_finished) {
            maintenance->place = (struct blocks_scrub_cursor){0};
            pass->at++;
        }
    }
}

static void on_scrub_step_done(struct job *job)
{
    struct payloads_maintenance *maintenance =
        CONTAINER_OF(job, struct payloads_maintenance, scrub.job);
    const struct node_cfg *cfg = node_config(maintenance->payloads->node);
    maintenance->scrub.due = maintenance_now(maintenance) +
                             (finish_maintenance_step(&maintenance->scrub)
                                  ? cfg->scrub_every
                                  : CLK_S(1) * maintenance->scrubbed / cfg->scrub_bytes_per_s);
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

static void on_maintenance_tick(struct loop_timer *timer)
{
    struct payloads_maintenance *maintenance =
        CONTAINER_OF(timer, struct payloads_maintenance, tick);
    payloads_offload_tick(maintenance->payloads);
    flush_write_buffer_if_due(maintenance);
    compact_if_due(maintenance);
    if (node_config(maintenance->payloads->node)->scrub_bytes_per_s > 0 &&
        maintenance_job_is_due(maintenance, &maintenance->scrub)) {
        start_maintenance_step(maintenance, &maintenance->scrub);
    }
    payloads_repair_tick(maintenance->payloads);
    payloads_update_metrics(maintenance->payloads);
    loop_timer_round(node_edge_loop(maintenance->edge), timer, TICK, on_maintenance_tick);
}

void payloads_maintenance_start(struct payloads *payloads)
{
    struct payloads_maintenance *maintenance = mem_alloc(sizeof(*maintenance));
    maintenance->payloads = payloads;
    maintenance->edge = node_duties(payloads->node);
    maintenance->write = (struct job){
        .work = flush_write_buffer_job, .done = on_write_buffer_flushed, .rank = JOB_MESSAGES};
    maintenance->compaction.job = (struct job){
        .work = run_compaction_step, .done = on_compaction_step_done, .rank = JOB_BLOCKS};
    maintenance->scrub.job =
        (struct job){.work = run_scrub_step, .done = on_scrub_step_done, .rank = JOB_BLOCKS};
    maintenance->again = true;
    maintenance->scrub.due = maintenance_now(maintenance) + SCRUB_WAIT;
    payloads->maintenance = maintenance;
    loop_timer_set(node_edge_loop(maintenance->edge), &maintenance->tick,
                   maintenance_now(maintenance), on_maintenance_tick);
}

void payloads_maintenance_stop(struct payloads *payloads)
{
    struct payloads_maintenance *maintenance = payloads->maintenance;
    loop_timer_cancel(node_edge_loop(maintenance->edge), &maintenance->tick);
    jobs_stop(&maintenance->write);
    jobs_stop(&maintenance->compaction.job);
    jobs_stop(&maintenance->scrub.job);
    mem_free(maintenance->compaction.keys);
    mem_free(maintenance->scrub.keys);
    mem_free(maintenance);
    payloads->maintenance = NULL;
}
