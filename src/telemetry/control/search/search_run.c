/* Executes one search on the node that coordinates it; see search_priv.h. The search requests the
 * log files in order, a few per member at a time. Each request carries the time range that can
 * still affect the result. */
#include "clk/clk_now.h"
#include "level/level.h"
#include "node/node_ext.h"
#include "search/search_priv.h"

/* Extra time for computing the result when reading has used up the search's time limit. */
#define RUN_GRACE CLK_S(3)
/* how long a log query waits for this node to catch up with the leader */
#define RUN_CATCH_UP CLK_MS(500)
#define RUN_LONG     CLK_S(1)

enum {
    RUNS_SHORT_MAX = 8,
    RUNS_MAX = 16,
    RUN_ASKS_MAX = 18,
    /* one more than a member has workers, so that its workers do not wait for the network */
    RUN_ASKS_OF_HOLDER_MAX = REPLIES_AT_ONCE + 1,
    /* Thresholds for the memory of merged results. A search below RUN_SMALL_BYTES counts as small.
     * When all searches together exceed RUNS_CALM_BYTES, large searches take turns. RUNS_BYTES_MAX
     * is the limit for all searches together. */
    RUN_SMALL_BYTES = 2 * 1024 * 1024,
    RUNS_CALM_BYTES = 24 * 1024 * 1024,
    RUNS_BYTES_MAX = 64 * 1024 * 1024,
    /* limit on the additional responses of a second pass: more than a million entries */
    RUN_SECOND_PASS_BYTES = 64 * 1024 * 1024
};

struct run_ask {
    struct call call;
    struct list link;
    struct search_run *run;
    uint8_t holder;
    /* the file to read; NULL if this request is for the node's list of files */
    struct agenda_step *step;
    bool has_answer;
};

static void run_go_on(struct search_run *run);
static void run_on_answer(struct call *call, enum err err);
static void run_start_job(struct search_run *run, enum run_stage stage);

/* ---- requests to members --------------------------------------------------------------------- */

static struct run_ask *run_ask_new(struct search_run *run, uint8_t holder, struct agenda_step *step)
{
    struct run_ask *ask = mem_alloc(sizeof(*ask));
    ask->call.done = run_on_answer;
    ask->call.to = run->members.holders[holder].node;
    ask->run = run;
    ask->holder = holder;
    ask->step = step;
    list_push_back(&run->asks, &ask->link);
    run->members.holders[holder].asks++;
    searches_wake(run->searches);
    return ask;
}

static void run_ask_free(struct run_ask *ask)
{
    ask->run->members.holders[ask->holder].asks--;
    call_end(&ask->run->searches->calls, &ask->call);
    list_remove(&ask->link);
    mem_free(ask);
}

static void run_ask_settle(struct run_ask *ask, bool is_sound)
{
    if (ask->step != NULL) {
        agenda_settle(&ask->run->agenda, ask->step, is_sound);
    }
    run_ask_free(ask);
}

/* Cancels all requests of a search, except the request whose response the job is merging. */
static void run_end_asks(struct search_run *run)
{
    LIST_FOREACH_ENTRY_SAFE (struct run_ask, ask, &run->asks, link) {
        if (ask != run->gathering) {
            run_ask_free(ask);
        }
    }
}

static void run_lose_holder(struct search_run *run, uint8_t holder, enum err why)
{
    run->members.holders[holder].failure = why;
    run->agenda.lost |= UINT64_C(1) << holder;
    LIST_FOREACH_ENTRY_SAFE (struct run_ask, ask, &run->asks, link) {
        if (ask->holder == holder && !ask->has_answer) {
            run_ask_settle(ask, false);
        }
    }
}

/* ---- ending early ---------------------------------------------------------------------------- */

static void run_note_failure(struct search_run *run, enum err err, const char *why)
{
    if (run->err == ERR_OK) {
        run->err = err_note_set(&run->why, err, "%s", why);
        progress_cancel(&run->job.progress);
    }
}

void run_fail(struct search_run *run, enum err err, const char *why)
{
    if (run->stage != RUN_OVER) {
        run_note_failure(run, err, why);
        run_go_on(run);
    }
}

static void run_on_last_moment(struct loop_timer *timer)
{
    run_fail(CONTAINER_OF(timer, struct search_run, timer), ERR_TOO_LARGE,
             "the query takes too long to evaluate: use a shorter time range, a longer step or a "
             "shorter range in [...]");
}

static void run_on_deadline(struct loop_timer *timer)
{
    struct search_run *run = CONTAINER_OF(timer, struct search_run, timer);
    if (run->stage == RUN_QUEUED) {
        run_fail(run, ERR_FULL, "the query timed out waiting for other queries: try again later");
        return;
    }
    struct loop *loop = run->searches->controller.loop;
    loop_timer_after(loop, timer, RUN_GRACE, run_on_last_moment);
    if (run->stage < RUN_FINISHING && run->cut.by == ERR_OK) {
        run->cut = (struct run_cut){ERR_TIMEOUT, run->searches->calls.self};
        if (!list_empty(&run->asks)) {
            run->cut.waits_for = CONTAINER_OF(run->asks.next, struct run_ask, link)->call.to;
        }
        run_go_on(run);
    }
}

/* ---- memory ---------------------------------------------------------------------------------- */

/* Returns whether this search may request more files. When all searches together use a lot of
 * memory, only the small searches and the oldest large search may. */
static bool run_has_its_turn(const struct search_run *run)
{
    const struct search_run *oldest = NULL;
    size_t bytes = 0;
    LIST_FOREACH_ENTRY (const struct search_run, other, &run->searches->running, link) {
        bytes += other->memory;
        oldest = oldest == NULL && other->memory >= RUN_SMALL_BYTES ? other : oldest;
    }
    return run->memory < RUN_SMALL_BYTES || bytes <= RUNS_CALM_BYTES || run == oldest;
}

/* Long-running searches do not count toward RUNS_SHORT_MAX as long as total memory use is low, so
 * that they do not block new searches. */
bool runs_have_room(const struct searches *searches)
{
    const clk_ns now = loop_now(searches->controller.loop);
    size_t count = 0;
    size_t long_ones = 0;
    size_t bytes = 0;
    LIST_FOREACH_ENTRY (const struct search_run, run, &searches->running, link) {
        count++;
        long_ones += now >= run->runs_since + RUN_LONG;
        bytes += run->memory;
    }
    return count < RUNS_MAX && count - (bytes <= RUNS_CALM_BYTES ? long_ones : 0) < RUNS_SHORT_MAX;
}

void runs_take_turns(struct searches *searches)
{
    LIST_FOREACH_ENTRY (struct search_run, run, &searches->running, link) {
        if (run->stage == RUN_READING) {
            run_go_on(run);
        }
    }
}

/* Enforces RUNS_BYTES_MAX, which responses that were already in flight can exceed: ends the largest
 * search early with a partial result. */
static void runs_keep_the_limit(struct searches *searches)
{
    struct search_run *largest = NULL;
    size_t bytes = 0;
    LIST_FOREACH_ENTRY (struct search_run, run, &searches->running, link) {
        if (run->stage == RUN_READING && run->cut.by == ERR_OK) {
            bytes += run->memory;
            largest = largest == NULL || run->memory > largest->memory ? run : largest;
        }
    }
    if (bytes > RUNS_BYTES_MAX) {
        largest->cut.by = ERR_FULL;
        run_go_on(largest);
    }
}

/* ---- the job --------------------------------------------------------------------------------- */

static void run_work(struct job *job)
{
    struct search_run *run = CONTAINER_OF(job, struct search_run, job);
    struct err_note *note = &run->job_note;
    run->job_err = ERR_OK;
    if (run->stage == RUN_PARSING) {
        run->job_err = gather_new(&run->question, run->seed, &run->gather, note);
    } else if (run->stage == RUN_SORTING) {
        if (run->gather == NULL) {
            run->job_err = gather_new(&run->question, run->seed, &run->gather, note);
        }
        if (run->job_err == ERR_OK) {
            agenda_sort(&run->agenda, gather_query(run->gather));
        }
    } else if (run->stage == RUN_READING) {
        run->job_err = gather_add(run->gather, &run->input, note);
    } else if (run->first.gather == NULL || run->cut.by == ERR_OK) {
        run->job_err = gather_finish(run->gather, &job->progress, &run->result, note);
    }
}

static void run_has_gathered(struct search_run *run, enum err err)
{
    struct run_ask *ask = run->gathering;
    run->gathering = NULL;
    run->members.holders[ask->holder].has_damage |= err == ERR_CORRUPT;
    run->answer_bytes += ask->call.answer.len;
    const bool is_too_much = run->first.gather != NULL &&
                             run->answer_bytes > run->first.answer_bytes + RUN_SECOND_PASS_BYTES;
    if (err == ERR_MISMATCH) {
        run_lose_holder(run, ask->holder, err);
    } else if ((err == ERR_FULL || is_too_much) && run->cut.by == ERR_OK) {
        run->cut.by = ERR_FULL;
    }
    run_ask_settle(ask, err == ERR_OK);
    run->memory = gather_memory(run->gather) +
                  (run->first.gather != NULL ? gather_memory(run->first.gather) : 0);
    run->question.times = gather_times(run->gather);
    LIST_FOREACH_SAFE (link, after, &run->asks) {
        ask = CONTAINER_OF(link, struct run_ask, link);
        if (!agenda_step_matters(ask->step, run->question.times)) {
            run_ask_settle(ask, false);
        }
    }
}

static void run_ask_for_lists(struct search_run *run)
{
    struct searches *searches = run->searches;
    run->question.times = gather_times(run->gather);
    if (times_are_empty(run->question.times)) {
        return;
    }
    struct node_status *status = mem_alloc(sizeof(*status));
    node_status_get(searches->controller.edge, status);
    struct node_soft_status soft;
    node_soft_status_get(searches->controller.edge, &soft);
    run_members_of(status, &soft, node_level(searches->controller.node), &run->members);
    mem_free(status);
    for (uint8_t i = 0; i < run->members.count; i++) {
        struct run_ask *ask = run_ask_new(run, i, NULL);
        /* A peer's lanes connect shortly after the peer itself, so give up only if the peer is not
         * connected either. */
        if (!call_for_list(&searches->calls, &ask->call, run->question.times) &&
            !run->members.holders[i].is_connected) {
            run_lose_holder(run, i, ERR_CLOSED);
        }
    }
}

/* Returns the overlaps that a request for this unit must carry. */
static struct bytes run_overlaps_of(const struct search_run *run,
                                    const struct logstore_unit_info *unit)
{
    const struct times times = {unit->oldest, unit->is_sealed ? unit->newest : INT64_MAX};
    return overlaps_within(run->first.overlaps, times);
}

/* Starts the second pass of a metric query that needs one. If the second pass reaches a limit, the
 * result of the first pass is used, with a warning. */
static void run_after_pass(struct search_run *run)
{
    const bool is_whole = run->cut.by == ERR_OK && !run->result.is_partial;
    if (run->first.gather != NULL) {
        if (!is_whole) {
            run->result = run->first.result;
            run->cut.by = ERR_OK;
            run->has_unmerged = true;
        }
        return;
    }
    struct bytes overlaps;
    run->has_unmerged = !gather_overlaps(run->gather, &overlaps);
    if (run->has_unmerged || overlaps.len == 0) {
        return;
    }
    if (!is_whole || loop_now(run->searches->controller.loop) > run->began + run->time / 2) {
        run->has_unmerged = true;
        return;
    }
    run->first = (struct run_pass){run->gather, run->result, overlaps, run->answer_bytes};
    run->gather = NULL;
    run->answer_bytes = 0;
    run->question.merging.is_second_pass = true;
    run_start_job(run, RUN_SORTING);
}

static void run_has_worked(struct job *job)
{
    struct search_run *run = CONTAINER_OF(job, struct search_run, job);
    struct searches *searches = run->searches;
    run->has_job = false;
    if (run->job_err == ERR_BAD_INPUT || run->job_err == ERR_TOO_LARGE) {
        run_note_failure(run, run->job_err, run->job_note.text);
    } else if (run->job_err == ERR_CANCELED) {
        run_note_failure(run, ERR_STOPPING, err_text(ERR_STOPPING));
    }
    if (run->stage == RUN_READING) {
        run_has_gathered(run, run->job_err);
    } else if (run->stage == RUN_PARSING && run->err == ERR_OK) {
        run->stage = RUN_LISTING;
        run_ask_for_lists(run);
    } else if (run->stage == RUN_SORTING) {
        run->stage = RUN_READING;
    } else if (run->stage == RUN_FINISHING && run->err == ERR_OK) {
        run_after_pass(run);
    }
    run_go_on(run);
    runs_keep_the_limit(searches);
    runs_take_turns(searches);
}

static void run_start_job(struct search_run *run, enum run_stage stage)
{
    run->stage = stage;
    run->job.work = run_work;
    run->job.done = run_has_worked;
    run->job.rank = JOB_GATHER;
    run->has_job = jobs_run(node_jobs(run->searches->controller.edge), &run->job) == ERR_OK;
    if (!run->has_job) {
        run->gathering = NULL;
        run_note_failure(run, ERR_FULL, "the node's worker queue is full: try again later");
    }
}

/* ---- advancing the search -------------------------------------------------------------------- */

static void run_on_answer(struct call *call, enum err err)
{
    struct run_ask *ask = CONTAINER_OF(call, struct run_ask, call);
    struct search_run *run = ask->run;
    if (err == ERR_OK && ask->step == NULL) {
        err = agenda_add(&run->agenda, ask->holder, buf_bytes(&call->answer));
    }
    if (err == ERR_TOO_LARGE) {
        run_note_failure(run, err,
                         "the time range covers too many files: use a shorter time range");
    } else if (err != ERR_OK) {
        run_lose_holder(run, ask->holder, err);
    } else if (ask->step == NULL) {
        run_ask_free(ask);
    } else {
        ask->has_answer = true;
    }
    run_go_on(run);
}

static void run_ask_for_units(struct search_run *run)
{
    for (;;) {
        /* Even a search that must wait calls agenda_take, which may find that no steps are left. */
        uint64_t busy = run_has_its_turn(run) ? 0 : UINT64_MAX;
        uint32_t asks = 0;
        for (uint8_t i = 0; i < run->members.count; i++) {
            asks += run->members.holders[i].asks;
            busy |= (uint64_t)(run->members.holders[i].asks >= RUN_ASKS_OF_HOLDER_MAX) << i;
        }
        struct agenda_step *step =
            asks < RUN_ASKS_MAX ? agenda_take(&run->agenda, run->question.times, busy) : NULL;
        if (step == NULL) {
            return;
        }
        run->question.merging.overlaps = run_overlaps_of(run, &step->unit);
        if (run->question.merging.overlaps.len > QUESTION_OVERLAPS_BYTES_MAX) {
            run->cut.by = ERR_FULL;
            return;
        }
        struct run_ask *ask = run_ask_new(run, step->holder, step);
        if (!call_for_unit(&run->searches->calls, &ask->call, &step->unit, &run->question)) {
            run_lose_holder(run, step->holder, ERR_CLOSED);
        }
    }
}

static void run_gather_next(struct search_run *run)
{
    LIST_FOREACH_ENTRY (struct run_ask, ask, &run->asks, link) {
        if (ask->has_answer) {
            run->gathering = ask;
            run->input = agenda_input(&run->agenda, ask->step);
            run->input.answer = buf_bytes(&ask->call.answer);
            run_start_job(run, RUN_READING);
            return;
        }
    }
}

static void run_take_next_step(struct search_run *run)
{
    if (run->cut.by == ERR_OK && run->stage == RUN_READING) {
        run_ask_for_units(run);
    }
    if (run->cut.by != ERR_OK) {
        run_end_asks(run);
    }
    if (run->has_job) {
        return;
    }
    if (!list_empty(&run->asks)) {
        run_gather_next(run);
    } else if (run->stage == RUN_LISTING && run->agenda.count > 0) {
        run_start_job(run, RUN_SORTING);
    } else if (run->stage < RUN_FINISHING &&
               (run->cut.by != ERR_OK || run->agenda.first == run->agenda.count)) {
        run_start_job(run, RUN_FINISHING);
    }
}

static void run_go_on(struct search_run *run)
{
    CHECK(run->stage != RUN_OVER);
    if (run->err == ERR_OK) {
        run_take_next_step(run);
    }
    if (run->err != ERR_OK) {
        run_end_asks(run);
    }
    if (run->has_job || (run->err == ERR_OK && run->stage < RUN_FINISHING)) {
        return;
    }
    if (run->err == ERR_OK) {
        run_warn(run);
    }
    run->stage = RUN_OVER;
    loop_timer_cancel(run->searches->controller.loop, &run->timer);
    searches_deliver(run);
}

/* ---- lifecycle ------------------------------------------------------------------------------- */

void run_arrive(struct search_run *run)
{
    list_init(&run->asks);
    loop_timer_set(run->searches->controller.loop, &run->timer, run->began + run->time,
                   run_on_deadline);
    if (run->err != ERR_OK) {
        run_go_on(run);
    }
}

static void run_start_parsing(struct search_run *run)
{
    if (run->question.dialect == QL_DIALECT_LOGQL) {
        const struct bytes deletions = logstore_controller_deletions(run->searches->logs);
        run->deletions = mem_alloc(deletions.len + 1);
        bytes_copy(run->deletions, deletions);
        run->question.deletions = bytes_of(run->deletions, deletions.len);
    }
    run->question.merging = (struct merging){
        .is_on = node_level(run->searches->controller.node) >= LEVEL_THIRD, .seed = run->seed};
    run_start_job(run, RUN_PARSING);
    run_go_on(run);
}

/* Queries work without a quorum, so after an error the search uses the deletions that it knows. */
static void run_on_caught_up(struct node_reading *reading, enum err err,
                             const struct node_snapshot *snapshot)
{
    (void)err;
    (void)snapshot;
    run_start_parsing(CONTAINER_OF(reading, struct search_run, catching_up));
}

/* Starts a linearizable read, so that the search sees every acknowledged deletion. Returns false if
 * no read was started. */
static bool run_catch_up(struct search_run *run)
{
    const struct controller *controller = &run->searches->controller;
    const struct node_call call = {.principal = BYTES_LITERAL("system:logs"),
                                   .deadline = loop_now(controller->loop) + RUN_CATCH_UP};
    run->stage = RUN_PARSING;
    run->has_job = true;
    run->catching_up.done = run_on_caught_up;
    return node_level(controller->node) >= LEVEL_THIRD &&
           node_read(controller->edge, &call, NODE_CONSISTENT, &run->catching_up) == ERR_OK;
}

void run_begin(struct search_run *run)
{
    struct loop *loop = run->searches->controller.loop;
    /* A jump of the wall clock must not hide log lines before their retention period has passed. */
    clk_ms now = clk_cluster_offset_ms() > 0 ? clk_cluster_ms() : loop_wall_ms(loop);
    uint64_t retention = logstore_controller_config(run->searches->logs)->retention_ms;
    run->runs_since = loop_now(loop);
    run->question.times =
        (struct times){now > retention ? (int64_t)CLK_MS(now - retention) : 0, INT64_MAX};
    run->seed = (struct hash_seed){rnd_u64(loop_rnd(loop)), rnd_u64(loop_rnd(loop))};
    /* Urgent searches run one after another, so without a quorum their waits would add up. */
    if (run->question.dialect != QL_DIALECT_LOGQL || run->is_urgent || !run_catch_up(run)) {
        run_start_parsing(run);
    }
}

void run_free(struct search_run *run)
{
    gather_free(run->gather);
    gather_free(run->first.gather);
    agenda_done(&run->agenda);
    mem_free(run->texts);
    mem_free(run->deletions);
    mem_free(run->warnings);
    mem_free(run);
}
