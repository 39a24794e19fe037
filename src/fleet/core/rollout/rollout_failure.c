/* Decides whether the candidate release has failed: by its instances, its tests, its traffic or its
 * deadline. Each find_ function returns the reason, or an empty string if it finds no failure. */
#include "rollout/rollout_priv.h"

#include "lifecycle/lifecycle_worker.h"
#include "rollout/rollout_stray.h"

enum {
    /* a release fails after this many attempts in which a node reported that it cannot start the
     * instance */
    UNSTARTED_TRIES = 3,
    KILL_SIGNAL = 9,
    KILL_EXIT_CODE = 128 + KILL_SIGNAL, /* of a shell or an init process */
    KILLS_TOLERATED = 2,
    NEW_CRASH_MS = 10000
};

bool rollout_has_run_before(const struct rollout_service_evaluation *eval,
                            const struct rollout_release *release)
{
    return release->row.repeats != 0 ||
           (eval->stable != NULL &&
            fleet_releases_share_instances(&eval->stable->row, &release->row));
}

static struct bytes find_test_failure(struct rollout_service_evaluation *eval)
{
    uint32_t unstarted = 0;
    for (const struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        if (instance->release != eval->candidate || instance->row.role == FLEET_SERVER) {
            continue;
        }
        unstarted += rollout_cannot_start(instance);
        if (unstarted == UNSTARTED_TRIES || rollout_command_is_lost(instance) ||
            (instance->row.desired != FLEET_GONE && rollout_has_ended(instance) &&
             rollout_exited_by_own_fault(instance) && !rollout_exited_successfully(instance))) {
            struct bytes what = rollout_describe_instance(eval, instance);
            const char *which = instance->row.role == FLEET_GATE ? "test.gate" : "test.smoke";
            return ROLLOUT_FORMAT(eval, "%s failed: %.*s",
                                  rollout_is_release_command(instance) ? "the release command"
                                                                       : which,
                                  BYTES_PRINT(what));
        }
    }
    return BYTES_LITERAL("");
}

/* True if only crashes that the candidate has caused count. A number in rollout.fail.restarts
 * applies to all crashes. */
static bool excuses_crashes(const struct rollout_service_evaluation *eval)
{
    static const char *const KEYS[] = {"rollout", "fail", "restarts"};
    const struct shape *shape = &MANIFEST_SHAPE;
    struct bytes row = eval->candidate->row.manifest;
    for (size_t i = 0; i < COUNT_OF(KEYS); i++) {
        const struct shape_field *field = shape->fields;
        while (!bytes_eq_str(bytes_of_str(field->name), KEYS[i])) {
            field++;
        }
        if (!shape_find(shape, row, field, &row)) {
            return manifest_is_second_edition(eval->candidate->manifest);
        }
        shape = field->part;
    }
    return false;
}

/* The count of restarts outlasts an outage, so only a new crash counts after a possible outage.
 * Otherwise the count decides, because a short back-off may never be reported.
 * SIGKILL comes from outside, but repeated kills may be the kernel's response to a memory leak. */
static bool is_own_crash(const struct rollout_service_evaluation *eval,
                         const struct fleet_instance_report *report)
{
    const uint32_t kill_code = report->cause == FLEET_SIGNALED ? KILL_SIGNAL : KILL_EXIT_CODE;
    const bool was_killed = report->cause <= FLEET_SIGNALED && report->exit_code == kill_code;
    const bool is_new =
        report->state == FLEET_BACKING_OFF && eval->now_ms < report->state_ms + NEW_CRASH_MS;
    const bool may_be_excused =
        eval->analysis.had_outage || eval->round->input->led_ms > eval->candidate->row.created_ms;
    return (is_new || !may_be_excused) && !eval->analysis.has_outage &&
           !(was_killed && report->restarts <= KILLS_TOLERATED);
}

static struct bytes find_instance_failure(struct rollout_service_evaluation *eval)
{
    const struct rollout_instance *crashed = NULL;
    const struct rollout_instance *unstarted = NULL;
    uint64_t crashes = 0;
    bool is_any_ready = false;
    for (const struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        if (instance->release != eval->candidate || instance->row.role != FLEET_SERVER ||
            instance->row.desired == FLEET_GONE) {
            continue;
        }
        /* A replacement for a scratch instance would lack the data that was loaded. */
        if (eval->candidate->manifest->backup.scratch &&
            (rollout_has_ended(instance) || rollout_is_lost(instance))) {
            return rollout_describe_instance(eval, instance);
        }
        if (lifecycle_has_completed(&instance->report)) {
            continue;
        }
        if ((rollout_has_ended(instance) && rollout_exited_by_own_fault(instance)) ||
            bytes_has_prefix(instance->report.text, BYTES_LITERAL(FLEET_PASSWORD_FAILED)) ||
            (instance->report.state == FLEET_STARTING && !eval->analysis.has_outage &&
             bytes_has_prefix(instance->report.text, BYTES_LITERAL(FLEET_NOT_VERIFIED)))) {
            return rollout_describe_instance(eval, instance);
        }
        uint64_t own = max_u64(instance->report.restarts, rollout_exited_by_own_fault(instance));
        crashes += own;
        if (own > 0 && (is_own_crash(eval, &instance->report) || !excuses_crashes(eval))) {
            crashed = instance;
        }
        unstarted = rollout_cannot_start(instance) ? instance : unstarted;
        is_any_ready = is_any_ready || rollout_is_ready(instance);
    }
    /* A first release may be waiting for other services, and has no earlier release to protect. */
    if (eval->stable == NULL && eval->candidate->manifest->restart.covers_first_release) {
        crashed = NULL;
    }
    /* Ignore restarts for a release that has run before: its adopted instances carry their earlier
     * restart counts. */
    if (crashed != NULL && crashes > eval->candidate->manifest->rollout.fail.restarts &&
        !rollout_has_run_before(eval, eval->candidate)) {
        return rollout_describe_instance(eval, crashed);
    }
    if (unstarted != NULL && !is_any_ready && eval->deployment.reschedules + 1 >= UNSTARTED_TRIES &&
        eval->candidate->row.phase == FLEET_PLACING) {
        return rollout_describe_instance(eval, unstarted);
    }
    return BYTES_LITERAL("");
}

clk_ns rollout_step_duration(const struct rollout_service_evaluation *eval)
{
    const struct manifest *manifest = eval->candidate->manifest;
    struct manifest_canary_step step = {0};
    if (eval->candidate->row.phase == FLEET_WATCHING) {
        return manifest->rollout.watch;
    }
    return manifest_canary_step_at(manifest, eval->deployment.step, &step) ? step.hold : 0;
}

static bool is_canary_step_running(const struct rollout_service_evaluation *eval)
{
    return eval->candidate->row.phase == FLEET_CANARY && eval->deployment.step_ms != 0;
}

bool rollout_has_low_traffic(const struct rollout_service_evaluation *eval)
{
    return eval->analysis.verdict == ROLLOUT_TOO_FEW &&
           eval->candidate->manifest->listen != MANIFEST_LISTEN_NONE;
}

bool rollout_has_step_reached_max_duration(struct rollout_service_evaluation *eval)
{
    clk_ns longest =
        max_u64(rollout_step_duration(eval), eval->candidate->manifest->rollout.hold_max);
    return rollout_is_due_else_schedule(eval, eval->deployment.step_ms + rollout_ns_to_ms(longest));
}

static struct bytes find_traffic_failure(struct rollout_service_evaluation *eval)
{
    const struct manifest_rollout *rollout = &eval->candidate->manifest->rollout;
    if (eval->deployment.step_ms != 0 && eval->analysis.verdict == ROLLOUT_FAIL) {
        return eval->analysis.verdict_reason.len > 0
                   ? eval->analysis.verdict_reason
                   : BYTES_LITERAL("requests to the release are failing");
    }
    /* A new leader counts requests from zero, so also wait for hold_max after the election. */
    if (is_canary_step_running(eval) && rollout_has_low_traffic(eval) &&
        rollout->low_traffic == MANIFEST_ROLLBACK && rollout_has_step_reached_max_duration(eval) &&
        rollout_is_due_else_schedule(eval, eval->round->input->led_ms +
                                               rollout_ns_to_ms(rollout->hold_max))) {
        return BYTES_LITERAL("too few requests to evaluate the canary within rollout.hold_max, and "
                             "rollout.low_traffic is rollback");
    }
    return BYTES_LITERAL("");
}

/* True if the candidate has made no progress for rollout.deadline. Waits that the manifest requires
 * do not count, nor does the time before this leader's election. */
static bool is_past_progress_deadline(struct rollout_service_evaluation *eval)
{
    const struct manifest *manifest = eval->candidate->manifest;
    const struct fleet_rollout_state *deployment = &eval->deployment;
    clk_ms since_ms = max_u64(deployment->progress_ms, eval->round->input->led_ms);
    clk_ms waits_ms = 0;
    if (is_canary_step_running(eval) || eval->candidate->row.phase == FLEET_WATCHING) {
        clk_ns hold = rollout_step_duration(eval);
        if (is_canary_step_running(eval) && rollout_has_low_traffic(eval) &&
            manifest->rollout.low_traffic != MANIFEST_WAIT) {
            hold = max_u64(hold, manifest->rollout.hold_max);
        }
        since_ms = max_u64(since_ms, deployment->step_ms + rollout_ns_to_ms(hold));
    }
    for (const struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        if ((instance->release == eval->candidate || rollout_is_release_command(instance)) &&
            rollout_is_alive(instance)) {
            clk_ns own = instance->row.role != FLEET_SERVER
                             ? instance->release->manifest->test.timeout
                             : manifest->rollout.healthy;
            waits_ms = max_u64(waits_ms, rollout_ns_to_ms(own));
        }
    }
    return rollout_is_due_else_schedule(eval, since_ms + waits_ms +
                                                  rollout_ns_to_ms(manifest->rollout.deadline));
}

struct bytes rollout_describe_missing_data(struct rollout_service_evaluation *eval)
{
    const bool is_analyzed =
        is_canary_step_running(eval) || eval->candidate->row.phase == FLEET_WATCHING;
    if (!is_analyzed || eval->analysis.verdict != ROLLOUT_NO_DATA ||
        eval->analysis.verdict_reason.len == 0) {
        return BYTES_LITERAL("");
    }
    return ROLLOUT_FORMAT(eval, ROLLOUT_CANNOT_MEASURE "%.*s",
                          BYTES_PRINT(eval->analysis.verdict_reason));
}

static struct bytes describe_stall(struct rollout_service_evaluation *eval)
{
    const struct bytes missing = rollout_describe_missing_data(eval);
    if (missing.len > 0) {
        return missing;
    }
    for (const struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        if (instance->release == eval->candidate && instance->row.desired != FLEET_GONE &&
            !rollout_is_ready(instance) && !rollout_exited_successfully(instance)) {
            return rollout_describe_instance(eval, instance);
        }
    }
    if (eval->candidate->row.phase == FLEET_WATCHING ||
        (is_canary_step_running(eval) && eval->analysis.verdict != ROLLOUT_PASS)) {
        return rollout_has_low_traffic(eval)
                   ? BYTES_LITERAL("too few requests to evaluate the canary")
                   : BYTES_LITERAL("no request metrics are available for the canary");
    }
    return eval->deployment.waiting.len > 0
               ? eval->deployment.waiting
               : BYTES_LITERAL("instances do not stay ready for rollout.healthy");
}

static struct bytes find_deadline_failure(struct rollout_service_evaluation *eval)
{
    const bool has_passed_monitoring =
        eval->candidate->row.phase == FLEET_WATCHING && eval->analysis.verdict != ROLLOUT_NO_DATA;
    if (has_passed_monitoring || !is_past_progress_deadline(eval)) {
        return BYTES_LITERAL("");
    }
    struct bytes what = describe_stall(eval);
    return ROLLOUT_FORMAT(eval, "no progress for %s (rollout.deadline): %.*s",
                          rollout_duration_text(eval, eval->candidate->manifest->rollout.deadline),
                          BYTES_PRINT(what));
}

/* The API rejects such a release too, but it sees neither the releases that a new secret causes,
 * nor data that appears later. Once the promotion has begun, failing would lose data too. */
static struct bytes find_discarded_data(struct rollout_service_evaluation *eval)
{
    const struct rollout_release *candidate = eval->candidate;
    struct err_note note;
    if (!manifest_is_second_edition(candidate->manifest) || candidate->row.phase > FLEET_CANARY ||
        rollout_has_run_before(eval, candidate)) {
        return BYTES_LITERAL("");
    }
    const enum err err =
        rollout_stray_check(eval->round->input->txn, &candidate->row, candidate->manifest, &note);
    (void)rollout_record_error(eval->round, err_ignore(err, ERR_CONFLICT));
    return err == ERR_CONFLICT ? ROLLOUT_FORMAT(eval, "%s", note.text) : BYTES_LITERAL("");
}

struct bytes rollout_find_candidate_failure(struct rollout_service_evaluation *eval)
{
    struct bytes failure = rollout_find_primary_failure(eval);
    failure = failure.len > 0 ? failure : find_discarded_data(eval);
    failure = failure.len > 0 ? failure : find_instance_failure(eval);
    failure = failure.len > 0 ? failure : find_test_failure(eval);
    failure = failure.len > 0 ? failure : find_traffic_failure(eval);
    return failure.len > 0 ? failure : find_deadline_failure(eval);
}
