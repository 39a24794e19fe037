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
    TIDY_PART = 50,
    SCRUB_BYTES = 1024 * 1024,
    SHELF_COST = 16 * 1024 /* fixed cost of scrubbing one stream, counted as bytes read */
};

#define TICK       CLK_MS(100)
#define TAIL_AGE   CLK_S(5) /* a message stays in memory for up to twice this time */
#define PAUSE_MIN  CLK_S(1)
#define PAUSE_MAX  CLK_S(10)
#define SCRUB_WAIT CLK_S(1)

/* A background job that makes one pass over the block files of all streams. */
struct round {
    struct job job;
    bool working;
    clk_ns due;
    struct blocks_stream_key *keys; /* the streams to visit; NULL between passes */
    size_t count;
    size_t at;
};

/* The state of the three maintenance jobs. The controller thread owns it, and the jobs run on
 * worker threads. */
struct payloads_care {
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

    struct round tidy;
    clk_ns spent;
    bool again;
    bool removes;     /* the last cleanup action removed files */
    uint64_t changes; /* store commits plus block bytes written, when the last cleanup pass began */
    enum err tidy_err;
    struct err_note tidy_note;

    struct round scrub;
    struct blocks_scrub_cursor place;
    uint64_t scrubbed; /* bytes scrubbed in the current step */
};

static clk_ns care_now(const struct payloads_care *care)
{
    return loop_now(node_edge_loop(care->edge));
}

static void say_failed(const char *what, enum err err, const struct err_note *note)
{
    log_event(LOG_BLOCKS_FAILED, "what=%s error=%s detail=%s", what, err_name(err), note->text);
}

/* ---- flushing the tail ----------------------------------------------------------------------- */

static void write_tail(struct job *job)
{
    struct payloads_care *care = CONTAINER_OF(job, struct payloads_care, write);
    care->write_err = payloads_tail_write(care->payloads, 0, care->upto, &care->write_note);
}

static void look_at_tail(struct payloads_care *care)
{
    struct payloads *payloads = care->payloads;
    clk_ns now = care_now(care);
    if (care->writing || now < care->write_at) {
        return;
    }
    mutex_lock(&payloads->lock);
    uint64_t put = payloads->put_bytes;
    uint64_t kept = payloads->tail_bytes;
    mutex_unlock(&payloads->lock);
    care->upto = kept > PAYLOADS_TAIL_BYTES ? put - (PAYLOADS_TAIL_BYTES - TAIL_SLACK) : 0;
    if (now - care->aged_at >= TAIL_AGE) {
        care->upto = kept > 0 && care->aged > care->upto ? care->aged : care->upto;
        care->aged = put;
        care->aged_at = now;
    }
    care->writing = care->upto > 0 && jobs_run(node_jobs(care->edge), &care->write) == ERR_OK;
}

static void on_tail_written(struct job *job)
{
    struct payloads_care *care = CONTAINER_OF(job, struct payloads_care, write);
    care->writing = false;
    if (care->write_err != ERR_OK) {
        say_failed("write", care->write_err, &care->write_note);
        care->write_at = care_now(care) + PAUSE_MIN;
    }
}

/* ---- passes over all streams ----------------------------------------------------------------- */

static void round_go_on(struct payloads_care *care, struct round *round)
{
    if (round->keys == NULL) {
        round->keys = blocks_list_streams(care->payloads->blocks, &round->count);
        round->at = 0;
    }
    round->working = jobs_run(node_jobs(care->edge), &round->job) == ERR_OK;
}

/* Call this after each step of the job. Returns true, and frees the key list, if the pass is
 * complete. */
static bool round_ends(struct round *round)
{
    round->working = false;
    if (round->at < round->count) {
        return false;
    }
    mem_free(round->keys);
    round->keys = NULL;
    return true;
}

static bool round_is_due(const struct payloads_care *care, const struct round *round)
{
    return !round->working && care_now(care) >= round->due &&
           (round->keys != NULL || blocks_stats(care->payloads->blocks).files > 0);
}

/* ---- reclaiming space ------------------------------------------------------------------------ */

static enum err tidy_shelf(void *context, struct table_txn *txn)
{
    struct payloads_care *care = context;
    struct payloads *payloads = care->payloads;
    const struct blocks_stream_key *key = &care->tidy.keys[care->tidy.at];
    struct payloads_rows rows;
    struct blocks_seq_mask any;
    payloads_rows_init(&rows, txn, key);
    payloads_rows_mind_backups(&rows, payloads);
    care->again = care->again || rows.backups != NULL;
    if (!rows.judge.next(&rows.judge, 1, &any)) {
        blocks_discard_stream(payloads->blocks, key);
        care->removes = true;
        care->tidy.at++;
        return ERR_OK;
    }
    rows.judge.is_complete =
        rows.fate == PAYLOADS_THERE && payloads_is_whole(payloads, key->group, false);
    enum err err = blocks_compact(payloads->blocks, key, &rows.judge, &care->tidy_note);
    care->again = care->again || rows.judge.again;
    care->removes = rows.judge.busy;
    care->tidy.at += care->removes ? 0 : 1;
    return err;
}

/* Runs one step of reclaiming space. Time spent deleting files is not added to maintenance->spent,
 * which determines the next pause, because that work does not recur. */
static void tidy_some(struct job *job)
{
    struct payloads_care *care = CONTAINER_OF(job, struct payloads_care, tidy.job);
    struct round *round = &care->tidy;
    clk_ns now = loop_clock();
    care->tidy_err = ERR_OK;
    for (clk_ns until = now + PAYLOADS_STEP; now < until && care->tidy_err == ERR_OK;) {
        clk_ns before = now;
        care->removes = blocks_delete_discarded(care->payloads->blocks);
        if (!care->removes && round->at == round->count) {
            return;
        }
        if (!care->removes) {
            care->tidy_err =
                store_look(care->payloads->store, round->keys[round->at].group, tidy_shelf, care);
        }
        now = loop_clock();
        care->spent += care->removes ? 0 : now - before;
    }
}

static void on_tidied(struct job *job)
{
    struct payloads_care *care = CONTAINER_OF(job, struct payloads_care, tidy.job);
    clk_ns pause = care->spent * TIDY_PART;
    pause = pause < PAUSE_MIN || care->payloads->is_short ? PAUSE_MIN : pause;
    care->tidy.working = false;
    if (!care->removes && round_ends(&care->tidy)) {
        care->tidy.due = care_now(care) + (pause < PAUSE_MAX ? pause : PAUSE_MAX);
    }
    if (care->tidy_err != ERR_OK) {
        say_failed("compact", care->tidy_err, &care->tidy_note);
        care->tidy.due = care_now(care) + PAUSE_MIN;
    }
}

static void look_at_shelves(struct payloads_care *care)
{
    struct payloads *payloads = care->payloads;
    if (!round_is_due(care, &care->tidy)) {
        return;
    }
    if (care->tidy.keys == NULL) {
        struct store_stats store;
        struct blocks_stats blocks = blocks_stats(payloads->blocks);
        store_stats(payloads->store, &store);
        uint64_t changes = store.commits + blocks.written;
        if (changes == care->changes && !care->again && blocks.damaged_files == 0) {
            care->tidy.due = care_now(care) + PAUSE_MIN;
            return;
        }
        care->changes = changes;
        care->again = false;
        care->spent = 0;
    }
    round_go_on(care, &care->tidy);
}

/* ---- the scrubber ---------------------------------------------------------------------------- */

static void scrub_some(struct job *job)
{
    struct payloads_care *care = CONTAINER_OF(job, struct payloads_care, scrub.job);
    struct round *round = &care->scrub;
    care->scrubbed = 0;
    while (round->at < round->count && care->scrubbed < SCRUB_BYTES) {
        uint64_t before = care->place.bytes;
        enum err err = blocks_scrub(care->payloads->blocks, &round->keys[round->at], &care->place,
                                    SCRUB_BYTES);
        care->payloads->scrub_bytes += care->place.bytes - before;
        care->scrubbed += SHELF_COST + care->place.bytes - before;
        /* After an error, skip the stream; the next pass retries it. */
        if (err != ERR_OK || care->place.is_finished) {
            care->place = (struct blocks_scrub_cursor){0};
            round->at++;
        }
    }
}

static void on_scrubbed(struct job *job)
{
    struct payloads_care *care = CONTAINER_OF(job, struct payloads_care, scrub.job);
    const struct node_cfg *cfg = node_config(care->payloads->node);
    care->scrub.due = care_now(care) + (round_ends(&care->scrub)
                                            ? cfg->scrub_every
                                            : CLK_S(1) * care->scrubbed / cfg->scrub_bytes_per_s);
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

static void on_care_tick(struct loop_timer *timer)
{
    struct payloads_care *care = CONTAINER_OF(timer, struct payloads_care, tick);
    look_at_tail(care);
    look_at_shelves(care);
    if (node_config(care->payloads->node)->scrub_bytes_per_s > 0 &&
        round_is_due(care, &care->scrub)) {
        round_go_on(care, &care->scrub);
    }
    payloads_mend_tick(care->payloads);
    payloads_count(care->payloads);
    loop_timer_set(node_edge_loop(care->edge), timer, care_now(care) + TICK, on_care_tick);
}

void payloads_care_start(struct payloads *payloads)
{
    struct payloads_care *care = mem_alloc(sizeof(*care));
    care->payloads = payloads;
    care->edge = node_duties(payloads->node);
    care->write = (struct job){.work = write_tail, .done = on_tail_written, .rank = JOB_MESSAGES};
    care->tidy.job = (struct job){.work = tidy_some, .done = on_tidied, .rank = JOB_BLOCKS};
    care->scrub.job = (struct job){.work = scrub_some, .done = on_scrubbed, .rank = JOB_BLOCKS};
    care->again = true;
    care->scrub.due = care_now(care) + SCRUB_WAIT;
    payloads->care = care;
    loop_timer_set(node_edge_loop(care->edge), &care->tick, care_now(care), on_care_tick);
}

void payloads_care_stop(struct payloads *payloads)
{
    struct payloads_care *care = payloads->care;
    loop_timer_cancel(node_edge_loop(care->edge), &care->tick);
    jobs_stop(&care->write);
    jobs_stop(&care->tidy.job);
    jobs_stop(&care->scrub.job);
    mem_free(care->tidy.keys);
    mem_free(care->scrub.keys);
    mem_free(care);
    payloads->care = NULL;
}
