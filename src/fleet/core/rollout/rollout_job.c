/* Schedules the runs of a job, one at a time, and the tasks of each run.
 *
 * Each attempt at a task is an instance. An attempt that is lost with its node counts as failed: it
 * may have done its work or may still be running, and only `retries` allows the work to be done
 * twice. An attempt that its node never claimed is withdrawn instead, and does not count. */
#include "rollout/rollout_priv.h"

#include "cron/cron.h"

enum {
    RETRY_FIRST_MS = 1000, /* delay before a task's first retry; doubles with each attempt */
    RETRY_LONGEST_MS = 60000,
    UNREACHED_POLL_MS = 500,
    /* If the wall clock steps back by more than this, the schedule follows the clock. After a
     * smaller step the schedule waits, so that no scheduled run happens twice. */
    SET_BACK_MS = 5 * 60000,
    /* total tasks kept for finished runs; the last run's tasks always fit */
    RETRY_DOUBLINGS_MAX = 32, /* keeps the shift from overflowing */
    TASKS_KEPT = MANIFEST_COUNT_MAX
};

struct job_task_attempts {
    struct rollout_instance *last; /* the latest attempt; NULL if there has been none */
    uint32_t tries;
};

/* The tasks of the job's current run, as one evaluation finds them. */
struct job_run_progress {
    struct rollout_service_evaluation *eval;
    struct rollout_job_run *run;
    struct rollout_release *release;
    struct job_task_attempts *tasks;
    bool *has_task; /* per machine: true if it has a task of this run */
    uint32_t alive;
    clk_ms progress_ms;
    bool is_prepared;
    bool is_full;
    bool is_withdrawing; /* the next evaluation shows whether a lost attempt counts */
};

static bool has_run_ended(const struct rollout_job_run *run)
{
    return run->row.state == FLEET_RUN_DONE || run->row.state == FLEET_RUN_FAILED;
}

static void set_run_state(struct rollout_service_evaluation *eval, struct rollout_job_run *run,
                          enum fleet_run_state state, struct bytes reason)
{
    run->row.state = state;
    run->row.state_ms = eval->now_ms;
    run->row.reason = reason;
    run->is_changed = true;
}

/* Returns the oldest run that has not finished, or NULL if all runs have finished. */
static struct rollout_job_run *oldest_unfinished_run(const struct rollout_service_evaluation *eval)
{
    struct rollout_job_run *oldest = NULL;
    for (struct rollout_job_run *run = eval->runs; run != NULL; run = run->next) {
        oldest = has_run_ended(run) ? oldest : run;
    }
    return oldest;
}

void rollout_schedule_job_run(struct rollout_service_evaluation *eval)
{
    struct fleet_rollout_state *deployment = &eval->deployment;
    if (eval->stable == NULL || eval->stable->manifest->job.schedule.len == 0 ||
        eval->service.stopped) {
        deployment->scheduled_ms = 0;
        return;
    }
    struct bytes schedule = eval->stable->manifest->job.schedule;
    /* scheduled_ms is wall-clock time. A negative offset also works, because unsigned addition
     * wraps. */
    const clk_ms offset_ms = (clk_ms)eval->round->input->date_offset_ms;
    const clk_ms date_ms = eval->now_ms + offset_ms;
    if (deployment->scheduled_ms == 0) {
        /* Start no earlier than the last run: the clock of the leader that created that run may
         * have been ahead. */
        deployment->scheduled_ms =
            max_u64(eval->now_ms, eval->runs == NULL ? 0 : eval->runs->row.created_ms) + offset_ms;
    }
    if (deployment->scheduled_ms > date_ms + SET_BACK_MS) {
        deployment->scheduled_ms = date_ms;
    }
    const clk_ms next_ms = cron_next_local_run(schedule, eval->stable->manifest->timezone_rules,
                                               deployment->scheduled_ms);
    if (!rollout_is_due_else_schedule(eval,
                                      eval->now_ms + (next_ms > date_ms ? next_ms - date_ms : 0))) {
        return;
    }
    /* All missed scheduled times result in a single run, or in no run if another run is in
     * progress. */
    deployment->scheduled_ms = date_ms;
    if (oldest_unfinished_run(eval) == NULL && eval->service.last_run < UINT32_MAX) {
        struct rollout_job_run *run = rollout_alloc(&eval->round->service_arena, sizeof(*run));
        run->next = eval->runs;
        run->number = eval->service.last_run + 1;
        run->row.created_ms = eval->now_ms;
        set_run_state(eval, run, FLEET_RUN_WAITING, BYTES_LITERAL(""));
        eval->runs = run;
    }
}

/* ---- tasks ----------------------------------------------------------------------------------- */

/* For a job with `each_node`: true if the job applies to the machine, which may be lost. Call
 * rollout_prepare_placement first. */
static bool is_target_of_per_node_job(const struct rollout_planning_round *round,
                                      const struct rollout_node_state *machine)
{
    return machine->has_offer && !machine->is_draining && machine->offer.refusal.len == 0 &&
           round->nodes[machine - round->machines].missing_label.len == 0;
}

/* True if the machine should get a task of such a job, now or once it has capacity. */
static bool is_eligible_for_per_node_task(const struct rollout_planning_round *round,
                                          const struct rollout_node_state *machine)
{
    return machine != NULL && !machine->is_lost && is_target_of_per_node_job(round, machine);
}

static void collect_task_attempts(struct job_run_progress *r)
{
    struct rollout_service_evaluation *eval = r->eval;
    struct rollout_planning_round *round = eval->round;
    r->tasks = rollout_alloc(&round->service_arena, (r->run->row.tasks + 1) * sizeof(*r->tasks));
    r->has_task = rollout_alloc(&round->service_arena, round->machine_count + 1);
    r->progress_ms = max_u64(r->run->row.state_ms, round->input->led_ms);
    for (struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        if (instance->row.role != FLEET_TASK || instance->row.run != r->run->number ||
            instance->row.task >= r->run->row.tasks) {
            continue;
        }
        if (!rollout_has_ended(instance) && rollout_is_lost(instance)) {
            rollout_set_desired(eval, instance, FLEET_GONE);
        }
        if (instance->row.desired == FLEET_GONE && rollout_is_unclaimed(instance) &&
            !r->release->manifest->job.each_node) {
            instance->is_dropped = rollout_is_withdrawn(instance);
            r->is_withdrawing = true;
        }
        struct job_task_attempts *task = &r->tasks[instance->row.task];
        task->last = task->tries++ == 0 ? instance : task->last;
        r->alive += rollout_is_alive(instance);
        r->progress_ms =
            max_u64(r->progress_ms, max_u64(instance->row.desired_ms, instance->report.state_ms));
        if (instance->machine != NULL) {
            r->has_task[instance->machine - round->machines] = true;
        }
    }
}

/* For a job with `each_node`: returns the machine of the task's last attempt or, for a first
 * attempt, a machine that has no task yet. Returns NULL if no eligible machine is left for the
 * task. */
static const struct rollout_node_state *
choose_node_for_per_node_task(struct job_run_progress *r, const struct job_task_attempts *task)
{
    const struct rollout_planning_round *round = r->eval->round;
    if (task->last != NULL) {
        return is_eligible_for_per_node_task(round, task->last->machine) ? task->last->machine
                                                                         : NULL;
    }
    for (size_t i = 0; i < round->machine_count; i++) {
        if (!r->has_task[i] && is_eligible_for_per_node_task(round, &round->machines[i])) {
            r->has_task[i] = true;
            return &round->machines[i];
        }
    }
    return NULL;
}

static bool is_attempt_due(struct rollout_service_evaluation *eval,
                           const struct job_task_attempts *task)
{
    if (task->last == NULL) {
        return true;
    }
    const uint64_t doublings = min_u64(task->tries - 1, RETRY_DOUBLINGS_MAX);
    clk_ms wait_ms = min_u64((clk_ms)RETRY_FIRST_MS << doublings, RETRY_LONGEST_MS);
    return rollout_is_due_else_schedule(
        eval, max_u64(task->last->row.desired_ms, task->last->report.state_ms) + wait_ms);
}

/* Starts the task's next attempt if that is due. Returns false if the task has no attempts left, or
 * no node to run on. */
static bool start_task_attempt(struct job_run_progress *r, uint32_t number)
{
    const struct manifest_job *job = &r->release->manifest->job;
    const struct job_task_attempts *task = &r->tasks[number];
    if (task->tries > job->retries) {
        return false;
    }
    if (!r->is_prepared) {
        rollout_prepare_placement(r->eval, r->release, FLEET_TASK);
        r->is_prepared = true;
    }
    const struct rollout_node_state *only =
        job->each_node ? choose_node_for_per_node_task(r, task) : NULL;
    if (job->each_node && only == NULL) {
        return false;
    }
    if (!r->is_full && (job->parallel == 0 || r->alive < job->parallel) &&
        is_attempt_due(r->eval, task)) {
        const struct fleet_instance prototype = {
            .role = FLEET_TASK, .run = r->run->number, .task = number, .desired = FLEET_HIDDEN};
        enum rollout_placement_result placed =
            rollout_place_instance(r->eval, r->release, &prototype, only);
        r->alive += placed != ROLLOUT_FULL;
        r->is_full = placed == ROLLOUT_FULL && only == NULL;
        r->progress_ms = placed == ROLLOUT_PLACED ? r->eval->now_ms : r->progress_ms;
    }
    return true;
}

static void fail_run(struct job_run_progress *r, const struct job_task_attempts *task,
                     uint32_t failed)
{
    struct rollout_service_evaluation *eval = r->eval;
    struct bytes what = task->last == NULL
                            ? BYTES_LITERAL("the task's node is unreachable, draining or removed")
                            : rollout_describe_instance(eval, task->last);
    set_run_state(eval, r->run, FLEET_RUN_FAILED,
                  ROLLOUT_FORMAT(eval, "%u of %u tasks failed; task %u, attempt %u: %.*s", failed,
                                 r->run->row.tasks, (uint32_t)(task - r->tasks), task->tries,
                                 BYTES_PRINT(what)));
}

/* Fails the run if it has made no progress within rollout.deadline. This catches attempts that
 * never start; an attempt that runs too long is ended by its node. */
static void fail_run_if_overdue(struct job_run_progress *r, const struct job_task_attempts *open)
{
    struct rollout_service_evaluation *eval = r->eval;
    const struct manifest *manifest = r->release->manifest;
    bool is_alive = open->last != NULL && rollout_is_alive(open->last);
    clk_ms waits_ms = is_alive ? rollout_ns_to_ms(manifest->job.timeout)
                               : (clk_ms)(open->last != NULL) * RETRY_LONGEST_MS;
    if (rollout_is_due_else_schedule(eval, r->progress_ms + waits_ms +
                                               rollout_ns_to_ms(manifest->rollout.deadline))) {
        struct bytes what = is_alive ? rollout_describe_instance(eval, open->last) : eval->waiting;
        set_run_state(eval, r->run, FLEET_RUN_FAILED,
                      ROLLOUT_FORMAT(eval, "no progress for %s (rollout.deadline): %.*s",
                                     rollout_duration_text(eval, manifest->rollout.deadline),
                                     BYTES_PRINT(what)));
    }
}

/* A job with `each_node` leaves out the nodes that are lost when its run begins, and names them. */
static void complete_run(struct job_run_progress *r)
{
    struct rollout_service_evaluation *eval = r->eval;
    struct rollout_planning_round *round = eval->round;
    struct bytes reason =
        ROLLOUT_FORMAT(eval, "%u of %u tasks succeeded", r->run->row.tasks, r->run->row.tasks);
    if (r->release->manifest->job.each_node) {
        const char *separator = "; the job did not run on ";
        rollout_prepare_placement(eval, r->release, FLEET_TASK);
        for (size_t i = 0; i < round->machine_count; i++) {
            if (!r->has_task[i] && is_target_of_per_node_job(round, &round->machines[i])) {
                reason = ROLLOUT_FORMAT(eval, "%.*s%s%.*s", BYTES_PRINT(reason), separator,
                                        BYTES_PRINT(round->machines[i].name));
                separator = ", ";
            }
        }
    }
    set_run_state(eval, r->run, FLEET_RUN_DONE, reason);
}

static void advance_tasks(struct job_run_progress *r)
{
    /* an unfinished task; preferably a task whose attempt is alive */
    const struct job_task_attempts *open = NULL;
    const struct job_task_attempts *first_failed = NULL;
    uint32_t failed = 0;
    collect_task_attempts(r);
    if (r->is_withdrawing) {
        return;
    }
    for (uint32_t i = 0; i < r->run->row.tasks; i++) {
        const struct job_task_attempts *task = &r->tasks[i];
        if (task->last != NULL && rollout_is_alive(task->last)) {
            open = task;
        } else if (task->last != NULL && rollout_exited_successfully(task->last)) {
            continue;
        } else if (start_task_attempt(r, i)) {
            open = open == NULL ? task : open;
        } else {
            first_failed = failed++ == 0 ? task : first_failed;
        }
    }
    if (open != NULL) {
        fail_run_if_overdue(r, open);
    } else if (first_failed != NULL) {
        fail_run(r, first_failed, failed);
    } else {
        complete_run(r);
    }
}

/* ---- runs ------------------------------------------------------------------------------------ */

/* A job with `each_node` leaves lost nodes out. A new leader does not know how long a node has been
 * down, so such a job waits until that node responds or is lost. */
static bool awaits_unreached_node(struct rollout_service_evaluation *eval)
{
    for (size_t i = 0; eval->stable->manifest->job.each_node && i < eval->round->machine_count;
         i++) {
        if (eval->round->machines[i].was_never_reached && !eval->round->machines[i].is_lost) {
            return !rollout_is_due_else_schedule(eval, eval->now_ms + UNREACHED_POLL_MS);
        }
    }
    return false;
}

/* Starts a waiting run. If a new release is still in its gate test, the run keeps waiting: a user
 * that deploys a job and then runs it expects the new release. */
static void begin_run(struct rollout_service_evaluation *eval, struct rollout_job_run *run)
{
    const struct rollout_planning_round *round = eval->round;
    if (eval->candidate != NULL ||
        (eval->stable != NULL &&
         (rollout_awaits_node_offers(eval, eval->stable) || awaits_unreached_node(eval)))) {
        return;
    }
    if (eval->stable == NULL) {
        set_run_state(
            eval, run, FLEET_RUN_FAILED,
            BYTES_LITERAL("no release of this job has passed its test.gate and release command"));
        return;
    }
    run->row.release = eval->stable->number;
    run->row.tasks = eval->stable->manifest->job.count;
    if (eval->stable->manifest->job.each_node) {
        rollout_prepare_placement(eval, eval->stable, FLEET_TASK);
        run->row.tasks = 0;
        for (size_t i = 0; i < round->machine_count; i++) {
            run->row.tasks += is_eligible_for_per_node_task(round, &round->machines[i]);
        }
    }
    if (run->row.tasks > 0) {
        set_run_state(eval, run, FLEET_RUN_RUNNING, BYTES_LITERAL(""));
    } else {
        rollout_explain_rejections(eval, eval->stable);
        set_run_state(
            eval, run, FLEET_RUN_FAILED,
            ROLLOUT_FORMAT(eval, "no node is eligible: %.*s", BYTES_PRINT(eval->waiting)));
    }
}

/* Cleans up the tasks of a finished run. Only the last attempt of each task is kept. */
static void clean_up_tasks(struct rollout_service_evaluation *eval, struct rollout_job_run *run,
                           struct rollout_instance *instance)
{
    bool *is_seen = rollout_alloc(&eval->round->service_arena, run->row.tasks + 1);
    for (;
         instance != NULL && (instance->row.role != FLEET_TASK || instance->row.run == run->number);
         instance = instance->next) {
        if (instance->row.role != FLEET_TASK) {
            continue;
        }
        if (!rollout_has_ended(instance)) {
            rollout_set_desired(eval, instance, FLEET_GONE);
        }
        bool *seen = &is_seen[min_u64(instance->row.task, run->row.tasks)];
        instance->is_dropped =
            (run->is_dropped || *seen) && !rollout_may_be_running(eval, instance);
        *seen = true;
    }
}

/* Deletes old finished runs and their tasks. Runs execute one at a time, so each run's tasks are
 * adjacent in the instance list, in the same order as the runs. */
static void delete_old_runs(struct rollout_service_evaluation *eval)
{
    struct rollout_instance *instance = eval->instances;
    uint64_t ended = 0;
    uint64_t tasks = 0;
    for (struct rollout_job_run *run = eval->runs; run != NULL; run = run->next) {
        if (!has_run_ended(run)) {
            struct rollout_release *release = rollout_find_release(eval, run->row.release);
            if (release != NULL) {
                release->is_used = true;
            }
            continue;
        }
        while (instance != NULL &&
               (instance->row.role != FLEET_TASK || instance->row.run > run->number)) {
            instance = instance->next;
        }
        tasks += run->row.tasks;
        run->is_dropped = ++ended > FLEET_RUNS_KEPT || tasks > TASKS_KEPT;
        clean_up_tasks(eval, run, instance);
    }
    /* Delete the tasks that were still stopping when their run was deleted. */
    const struct rollout_job_run *oldest = eval->runs;
    while (oldest != NULL && oldest->next != NULL) {
        oldest = oldest->next;
    }
    for (; instance != NULL && oldest != NULL; instance = instance->next) {
        if (instance->row.role == FLEET_TASK && instance->row.run < oldest->number) {
            instance->is_dropped = !rollout_may_be_running(eval, instance);
        }
    }
}

void rollout_advance_job_runs(struct rollout_service_evaluation *eval)
{
    struct rollout_job_run *run = oldest_unfinished_run(eval);
    for (; run != NULL && eval->service.stopped; run = oldest_unfinished_run(eval)) {
        set_run_state(eval, run, FLEET_RUN_FAILED, BYTES_LITERAL("the job was stopped"));
    }
    if (run != NULL && run->row.state == FLEET_RUN_WAITING) {
        begin_run(eval, run);
    }
    if (run != NULL && run->row.state == FLEET_RUN_RUNNING) {
        struct job_run_progress r = {eval, run,
                                     .release = rollout_find_release(eval, run->row.release)};
        if (r.release == NULL) {
            rollout_record_error(eval->round, ERR_CORRUPT);
        } else if (eval->round->err == ERR_OK) {
            advance_tasks(&r);
        }
    }
    delete_old_runs(eval);
}
