/* Advances a release through its phases, one phase per plan, and sets the service's instance count.
 *
 *   submitted -> testing -> placing -> canary (steps) -> promoting -> watching -> stable -> retired
 *                   |          |          |                  |           |
 *                   +- failed -+          +------------- rolled back ----+
 *
 * The testing phase runs test.gate and then the `release` command.
 *
 * Canaries run alongside the stable release's instances. If there are no such instances (a first
 * release, or a service scaled to zero), or if nothing may run alongside them (a service that
 * stops first), the candidate replaces them immediately and has no canary steps. A release that
 * repeats an earlier release, such as a rollback, or that only changes `scale`, starts at
 * promoting.
 *
 * Node failures count against a release only if they hit its release command, but each phase has a
 * deadline. */
#include "rollout/rollout_priv.h"

#include "fleet/deployment_step.h"
#include "lifecycle/lifecycle_worker.h"

#define DIRECT_CALLERS  "; direct callers "
#define RUNNING_COMMAND BYTES_LITERAL("running the release command")

enum {
    ANALYZED_INSTANCES_MAX = 100, /* of each release; their spans are a sufficient sample */
    WAIT_PROGRESS_MS = 1000       /* how often a wait for direct callers is stored as progress */
};

static void enter_phase(struct rollout_service_evaluation *eval, struct rollout_release *release,
                        enum fleet_release_phase phase, struct bytes reason)
{
    release->row.phase = phase;
    release->row.phase_ms = eval->now_ms;
    release->row.reason = reason;
    release->is_changed = true;
    eval->deployment.progress_ms = eval->now_ms;
}

/* True if `newer` is a user's rollback from `old` to a different, earlier release. */
static bool is_rolled_back_by(const struct rollout_release *old,
                              const struct rollout_release *newer)
{
    return newer->row.repeats != 0 && !bytes_eq(old->row.hash, newer->row.hash);
}

static struct bytes describe_rollback(struct rollout_service_evaluation *eval,
                                      const struct rollout_release *newer)
{
    struct bytes who = newer->row.who.len > 0 ? newer->row.who : BYTES_LITERAL("a user");
    return ROLLOUT_FORMAT(eval, "%.*s rolled back to release %u", BYTES_PRINT(who),
                          newer->row.repeats);
}

static void retire_stable(struct rollout_service_evaluation *eval)
{
    const struct rollout_release *newer = eval->candidate;
    if (is_rolled_back_by(eval->stable, newer)) {
        enter_phase(eval, eval->stable, FLEET_ROLLED_BACK, describe_rollback(eval, newer));
    } else {
        enter_phase(eval, eval->stable, FLEET_RETIRED,
                    ROLLOUT_FORMAT(eval, "replaced by release %u", newer->number));
    }
    /* A changed job schedule counts from now, not from when the old schedule was last due. */
    if (!bytes_eq(eval->stable->manifest->job.schedule, newer->manifest->job.schedule) ||
        !bytes_eq(eval->stable->manifest->timezone_rules, newer->manifest->timezone_rules)) {
        eval->deployment.scheduled_ms = 0;
    }
}

/* True if the candidate replaces a release without any analysis of its responses. */
static bool is_candidate_unmeasured(const struct rollout_service_evaluation *eval)
{
    const struct manifest *manifest = eval->candidate->manifest;
    return eval->analysis.is_unmeasured && eval->stable != NULL &&
           !rollout_has_run_before(eval, eval->candidate) && !manifest->job.given &&
           manifest->listen != MANIFEST_LISTEN_NONE;
}

static struct bytes add_note_if_unmeasured(struct rollout_service_evaluation *eval,
                                           struct bytes reason)
{
    return is_candidate_unmeasured(eval)
               ? ROLLOUT_FORMAT(eval,
                                "%.*s; " FLEET_NOT_MEASURED ": no request through the gateway "
                                "and no span of a direct call was analyzed",
                                BYTES_PRINT(reason))
               : reason;
}

static void end_candidate_rollout(struct rollout_service_evaluation *eval,
                                  enum fleet_release_phase phase, struct bytes reason)
{
    if (phase == FLEET_STABLE) {
        reason = add_note_if_unmeasured(eval, reason);
        if (eval->stable != NULL) {
            retire_stable(eval);
        }
        eval->stable = eval->candidate;
    }
    enter_phase(eval, eval->candidate, phase, reason);
    eval->candidate = NULL;
    eval->deployment.step = 0;
    eval->deployment.step_ms = 0;
    eval->deployment.reschedules = 0;
    eval->deployment.baseline = BYTES_LITERAL("");
}

static bool needs_monitoring(const struct rollout_service_evaluation *eval)
{
    return eval->stable != NULL && !rollout_has_run_before(eval, eval->candidate) &&
           eval->service.promoted_release != eval->candidate->number &&
           eval->candidate->manifest->rollout.watch > 0;
}

/* The candidate may need the capacity of an instance that keeps running for its direct callers.
 * That wait ends without help, so it does not count against rollout.deadline. */
static void count_wait_for_callers_as_progress(struct rollout_service_evaluation *eval)
{
    struct fleet_rollout_state *deployment = &eval->deployment;
    for (const struct rollout_instance *instance = eval->instances;
         instance != NULL && deployment->waiting.len > 0; instance = instance->next) {
        if (fleet_awaits_callers(&instance->report) && !rollout_is_lost(instance) &&
            rollout_is_due_else_schedule(eval, deployment->progress_ms + WAIT_PROGRESS_MS)) {
            deployment->progress_ms = eval->now_ms;
        }
    }
}

static void end_candidate_if_failed(struct rollout_service_evaluation *eval)
{
    const struct bytes reason = rollout_find_candidate_failure(eval);
    if (reason.len == 0) {
        return;
    }
    bool has_served = eval->candidate->row.phase >= FLEET_CANARY && eval->stable != NULL &&
                      !rollout_has_run_before(eval, eval->candidate);
    end_candidate_rollout(eval, has_served ? FLEET_ROLLED_BACK : FLEET_FAILED, reason);
}

/* ---- a new release --------------------------------------------------------------------------- */

static void finish_testing(struct rollout_service_evaluation *eval, struct bytes reason)
{
    if (eval->candidate->manifest->job.given) {
        end_candidate_rollout(eval, FLEET_STABLE, reason);
    } else {
        bool is_known = rollout_has_run_before(eval, eval->candidate);
        enter_phase(eval, eval->candidate, is_known ? FLEET_PROMOTING : FLEET_PLACING, reason);
    }
}

/* Returns `reason` with the candidate's note on a check that cannot be measured, if it has one. A
 * monitoring period that ends early must not read as if that check had passed. */
static struct bytes keep_note_on_missing_data(struct rollout_service_evaluation *eval,
                                              struct bytes reason)
{
    for (struct bytes rest = eval->candidate->row.reason; rest.len > 0;
         rest = bytes_from(rest, 1)) {
        if (bytes_has_prefix(rest, BYTES_LITERAL("; " ROLLOUT_CANNOT_MEASURE))) {
            return ROLLOUT_FORMAT(eval, "%.*s%.*s", BYTES_PRINT(reason), BYTES_PRINT(rest));
        }
    }
    return reason;
}

/* Ends the current candidate's rollout because `newer` has been submitted. A candidate in the
 * watching phase already serves all requests, so it becomes the stable release that `newer` can
 * fall back to. */
static void supersede_candidate(struct rollout_service_evaluation *eval,
                                const struct rollout_release *newer)
{
    const struct rollout_release *old = eval->candidate;
    if (is_rolled_back_by(old, newer) && !rollout_has_run_before(eval, old)) {
        end_candidate_rollout(eval, FLEET_ROLLED_BACK, describe_rollback(eval, newer));
    } else if (old->row.phase == FLEET_WATCHING) {
        const struct bytes reason = ROLLOUT_FORMAT(
            eval, "release %u was deployed before the monitoring period ended", newer->number);
        end_candidate_rollout(eval, FLEET_STABLE, keep_note_on_missing_data(eval, reason));
    } else {
        end_candidate_rollout(eval, FLEET_SUPERSEDED,
                              ROLLOUT_FORMAT(eval,
                                             "release %u was deployed before this rollout finished",
                                             newer->number));
    }
}

/* Returns the oldest release in phase FLEET_SUBMITTED, or NULL if there is none. */
static struct rollout_release *next_submitted_release(struct rollout_service_evaluation *eval)
{
    uint32_t number = 0;
    for (const struct rollout_release *at = eval->releases; at != NULL; at = at->next) {
        number = at->row.phase == FLEET_SUBMITTED ? at->number : number;
    }
    return rollout_find_release(eval, number);
}

static void begin_rollout(struct rollout_service_evaluation *eval, struct rollout_release *release)
{
    if (eval->candidate != NULL) {
        supersede_candidate(eval, release);
    }
    eval->candidate = release;
    eval->deployment.reschedules = 0;
    if (eval->stable == NULL && !release->manifest->job.given) {
        eval->deployment.count = (uint32_t)max_u64(release->manifest->scale.min, 1);
        eval->deployment.count_ms = eval->now_ms;
    }
    if (rollout_has_run_before(eval, release)) {
        const uint32_t stable = eval->stable != NULL ? eval->stable->number : 0;
        const uint32_t again = release->row.repeats != 0 ? release->row.repeats : stable;
        const bool is_same =
            release->row.repeats != 0 ||
            (eval->stable != NULL && bytes_eq(release->row.hash, eval->stable->row.hash));
        finish_testing(eval,
                       is_same ? ROLLOUT_FORMAT(eval, "same as release %u", again)
                               : ROLLOUT_FORMAT(eval, "keeps the instances of release %u", again));
    } else if (bytes_eq(release->row.reason, DEPLOYMENT_NEW_VALUES)) {
        finish_testing(eval, DEPLOYMENT_NEW_VALUES);
    } else if (release->manifest->test.gate.len > 0) {
        enter_phase(eval, release, FLEET_TESTING, BYTES_LITERAL("running test.gate"));
    } else if (release->manifest->release.len > 0) {
        enter_phase(eval, release, FLEET_TESTING, RUNNING_COMMAND);
    } else if (release->manifest->job.given) {
        finish_testing(eval, BYTES_LITERAL("ready to run"));
    } else {
        finish_testing(eval, BYTES_LITERAL("starting the new release"));
    }
}

/* ---- the instance count ---------------------------------------------------------------------- */

static bool is_candidate_on_trial(const struct rollout_service_evaluation *eval)
{
    return eval->candidate != NULL && eval->candidate->row.phase >= FLEET_PLACING &&
           eval->candidate->row.phase <= FLEET_PROMOTING &&
           !rollout_has_run_before(eval, eval->candidate);
}

static bool has_canaries(const struct rollout_service_evaluation *eval)
{
    const struct rollout_release *candidate = eval->candidate;
    if (candidate == NULL || candidate->row.phase != FLEET_PLACING) {
        return candidate != NULL && candidate->row.phase == FLEET_CANARY;
    }
    if (eval->stable == NULL || manifest_stops_first(eval->stable->manifest) ||
        manifest_stops_first(candidate->manifest)) {
        return false;
    }
    for (const struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        if (instance->row.desired == FLEET_SERVING && !rollout_has_ended(instance) &&
            fleet_releases_share_instances(&instance->release->row, &eval->stable->row)) {
            return true;
        }
    }
    return false;
}

/* Returns the release whose instances are kept at the service's desired count. Returns NULL if
 * there is no such release, as for a job. */
static struct rollout_release *main_release(const struct rollout_service_evaluation *eval)
{
    bool leads = eval->candidate != NULL && eval->candidate->row.phase >= FLEET_PLACING &&
                 !has_canaries(eval);
    struct rollout_release *release = leads ? eval->candidate : eval->stable;
    return release == NULL || release->manifest->job.given ? NULL : release;
}

/* Returns the numbers of all releases that run like the stable one, e.g. "5|3|1". All are needed
 * because a process keeps the release number that it was started with, even after a later identical
 * release adopts the process. */
static struct bytes list_releases_identical_to_stable(struct rollout_service_evaluation *eval)
{
    struct bytes numbers = {NULL, 0};
    for (const struct rollout_release *it = eval->releases; it != NULL && eval->stable != NULL;
         it = it->next) {
        if (fleet_releases_share_instances(&it->row, &eval->stable->row)) {
            numbers = numbers.len == 0
                          ? ROLLOUT_FORMAT(eval, "%u", it->number)
                          : ROLLOUT_FORMAT(eval, "%.*s|%u", BYTES_PRINT(numbers), it->number);
        }
    }
    return numbers;
}

static struct bytes list_analyzed_instances(struct rollout_service_evaluation *eval,
                                            const struct rollout_release *release)
{
    struct bytes numbers = {NULL, 0};
    uint32_t count = 0;
    if (eval->candidate == NULL || eval->candidate->manifest->listen == MANIFEST_LISTEN_NONE) {
        return numbers;
    }
    for (const struct rollout_instance *it = eval->instances;
         it != NULL && count < ANALYZED_INSTANCES_MAX; it = it->next) {
        if (it->release == release && it->row.role == FLEET_SERVER) {
            numbers = count++ == 0
                          ? ROLLOUT_FORMAT(eval, "%u", it->number)
                          : ROLLOUT_FORMAT(eval, "%.*s|%u", BYTES_PRINT(numbers), it->number);
        }
    }
    return numbers;
}

static void analyze_load_and_candidate(struct rollout_service_evaluation *eval)
{
    const struct rollout_planner_input *input = eval->round->input;
    struct fleet_rollout_state *deployment = &eval->deployment;
    struct rollout_analysis_input subject = {
        .name = eval->name,
        .service = &eval->service,
        .deployment = deployment,
        .leading = main_release(eval)->manifest,
        .stable_alike = list_releases_identical_to_stable(eval),
        .candidate_instances = list_analyzed_instances(eval, eval->candidate),
        .stable_instances = list_analyzed_instances(eval, eval->stable),
        .candidate = eval->candidate == NULL ? NULL : eval->candidate->manifest,
    };
    deployment->stable = eval->stable == NULL ? 0 : eval->stable->number;
    deployment->candidate = eval->candidate == NULL ? 0 : eval->candidate->number;
    for (const struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        uint32_t state = instance->report.state;
        subject.ready += rollout_is_serving(instance);
        subject.failing +=
            instance->row.desired == FLEET_SERVING && !rollout_is_lost(instance) &&
            (state == FLEET_UNREADY || state == FLEET_BACKING_OFF || state == FLEET_GIVEN_UP);
    }
    input->analyze(input->self, &subject, &eval->analysis);
    if (eval->analysis.baseline.len > 0 && eval->candidate != NULL) {
        deployment->baseline = eval->analysis.baseline;
    }
}

static void update_desired_instance_count(struct rollout_service_evaluation *eval,
                                          const struct manifest *manifest)
{
    struct fleet_rollout_state *deployment = &eval->deployment;
    const struct rollout_analysis_result *analysis = &eval->analysis;
    uint32_t count = deployment->count;
    struct bytes reason = BYTES_LITERAL("");
    const char *why = "limited by scale.min and scale.max";
    if (eval->service.pinned) {
        count = eval->service.count;
        why = "set manually";
    } else {
        if (analysis->has_count && (analysis->count > count || !is_candidate_on_trial(eval))) {
            count = analysis->count;
            reason = analysis->count_reason;
        }
        uint32_t wanted = count;
        /* A service that is scaled to zero has one instance while it tests a release. */
        const uint64_t holders =
            min_u64(rollout_count_protected_instances(eval), max_u64(deployment->count, 1));
        if (holders > max_u64(count, manifest->scale.min) && holders <= manifest->scale.max) {
            why = "keeps the instances that have data outside every volume";
        }
        count = (uint32_t)max_u64(count, holders);
        count = (uint32_t)min_u64(max_u64(count, manifest->scale.min), manifest->scale.max);
        reason.len = count == wanted ? reason.len : 0;
    }
    if (manifest_is_single_instance(manifest) && count > 1) {
        count = 1;
        reason.len = 0;
        why = manifest->exclusive ? "the service is exclusive" : "the service has volumes";
    }
    if (count != deployment->count) {
        const char *direction = count > deployment->count ? "up" : "down";
        deployment->count_reason = reason.len > 0
                                       ? reason
                                       : ROLLOUT_FORMAT(eval, "scaled %s %u -> %u (%s)", direction,
                                                        deployment->count, count, why);
        deployment->count = count;
        deployment->count_ms = eval->now_ms;
    }
}

/* ---- tests ----------------------------------------------------------------------------------- */

static bool is_instance_number_ready(const struct rollout_service_evaluation *eval, uint32_t number)
{
    const struct rollout_instance *instance = eval->instances;
    while (instance != NULL && instance->number != number) {
        instance = instance->next;
    }
    return instance != NULL && rollout_is_ready(instance);
}

/* Discards test attempts that prove nothing: the test's node was lost, or the instance that a smoke
 * test called is no longer ready. */
static void discard_inconclusive_tests(struct rollout_service_evaluation *eval)
{
    for (struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        if (instance->release != eval->candidate || instance->row.role == FLEET_SERVER ||
            rollout_exited_successfully(instance) || rollout_command_is_lost(instance)) {
            continue;
        }
        bool is_void = rollout_has_ended(instance) ? !rollout_exited_by_own_fault(instance)
                                                   : rollout_is_lost(instance);
        if (is_void || (instance->row.role == FLEET_SMOKE && rollout_has_ended(instance) &&
                        !is_instance_number_ready(eval, instance->row.task))) {
            rollout_set_desired(eval, instance, FLEET_GONE);
        }
    }
}

/* Returns the candidate's test instance with this role, or NULL if the test has yet to start. */
static const struct rollout_instance *
find_test_instance(const struct rollout_service_evaluation *eval, enum fleet_instance_role role)
{
    const struct rollout_instance *instance = eval->instances;
    while (instance != NULL &&
           (instance->release != eval->candidate || instance->row.role != role ||
            instance->row.desired == FLEET_GONE || rollout_is_release_command(instance))) {
        instance = instance->next;
    }
    return instance;
}

static void advance_gate_test(struct rollout_service_evaluation *eval)
{
    const struct rollout_instance *gate = find_test_instance(eval, FLEET_GATE);
    const struct manifest *manifest = eval->candidate->manifest;
    const bool has_passed =
        gate != NULL ? rollout_exited_successfully(gate) : manifest->test.gate.len == 0;
    if (has_passed && manifest->release.len == 0) {
        finish_testing(eval, BYTES_LITERAL("test.gate passed"));
    } else if (has_passed && !bytes_eq(eval->candidate->row.reason, RUNNING_COMMAND)) {
        enter_phase(eval, eval->candidate, FLEET_TESTING, RUNNING_COMMAND);
    } else if (has_passed) {
        if (rollout_run_release_command(eval)) {
            finish_testing(eval, BYTES_LITERAL("the release command succeeded"));
        }
    } else if (gate == NULL && !rollout_awaits_node_offers(eval, eval->candidate)) {
        const struct fleet_instance prototype = {.role = FLEET_GATE, .desired = FLEET_HIDDEN};
        rollout_prepare_placement(eval, eval->candidate, FLEET_GATE);
        rollout_place_instance(eval, eval->candidate, &prototype, NULL);
    }
}

/* Returns whether an instance of the candidate is ready and the smoke test, if there is one, has
 * passed. Starts the smoke test when needed. */
static bool advance_smoke_test(struct rollout_service_evaluation *eval)
{
    const struct rollout_instance *ready = NULL;
    for (const struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        if (instance->release == eval->candidate && instance->row.role == FLEET_SERVER &&
            (rollout_is_ready(instance) || lifecycle_has_completed(&instance->report))) {
            ready = instance;
        }
    }
    if (ready == NULL || eval->candidate->manifest->test.smoke.len == 0) {
        return ready != NULL;
    }
    const struct rollout_instance *smoke = find_test_instance(eval, FLEET_SMOKE);
    if (smoke == NULL) {
        const struct fleet_instance prototype = {
            .role = FLEET_SMOKE, .task = ready->number, .desired = FLEET_HIDDEN};
        rollout_add_instance(eval, eval->candidate, ready->machine, &prototype);
    }
    return smoke != NULL && rollout_exited_successfully(smoke);
}

/* ---- advancing to the next phase ------------------------------------------------------------- */

/* True if all desired instances, or as many as the nodes have capacity for, have been ready long
 * enough. */
static bool is_group_ready(const struct rollout_instance_group *group)
{
    return group->settled >= group->count ||
           (group->is_full && group->settled > 0 && group->settled == group->fresh);
}

static void begin_promotion(struct rollout_service_evaluation *eval, struct bytes reason)
{
    const bool had_steps = eval->candidate->row.phase == FLEET_CANARY;
    enter_phase(eval, eval->candidate, FLEET_PROMOTING,
                had_steps ? add_note_if_unmeasured(eval, reason) : reason);
    eval->deployment.step_ms = eval->stable == NULL ? 0 : eval->now_ms;
}

/* Starts the canary step at `index`, or the promotion if no steps are left. The step's timer
 * starts later, when its instances are ready. */
static void begin_canary_step(struct rollout_service_evaluation *eval, uint32_t index,
                              const char *before)
{
    struct manifest_canary_step step;
    if (!manifest_canary_step_at(eval->candidate->manifest, index, &step)) {
        begin_promotion(eval, bytes_of_str(before));
        return;
    }
    enter_phase(eval, eval->candidate, FLEET_CANARY,
                ROLLOUT_FORMAT(eval, "%g%% for %s; %s", step.share / 10.0,
                               rollout_duration_text(eval, step.hold), before));
    eval->deployment.step = index;
    eval->deployment.step_ms = 0;
}

static void advance_placing_phase(struct rollout_service_evaluation *eval,
                                  const struct rollout_instance_group *group)
{
    if (rollout_has_idle_primary(eval)) {
        begin_promotion(eval, BYTES_LITERAL("the service in sidecar_of has no instance"));
        return;
    }
    if (!advance_smoke_test(eval)) {
        return;
    }
    if (!group->is_canary) {
        begin_promotion(eval, BYTES_LITERAL("the first instance is ready"));
    } else if (is_group_ready(group)) {
        begin_canary_step(eval, 0, "the new release is ready for traffic");
    }
}

/* Ends the reason of a canary step with a note if direct callers do not reach the canaries, or give
 * them more than the step's share. */
static struct bytes add_note_on_direct_calls(struct rollout_service_evaluation *eval,
                                             struct bytes reason)
{
    uint32_t canaries = 0;
    uint32_t others = 0;
    for (const struct rollout_instance *it = eval->instances; it != NULL; it = it->next) {
        canaries +=
            it->release == eval->candidate && rollout_is_alive(it) && rollout_has_own_znode(it);
        others += it->release != eval->candidate && rollout_is_serving(it);
    }
    struct manifest_canary_step step = {0};
    const uint32_t share = canaries > 0 ? 1000 * canaries / (canaries + others) : 0;
    if (manifest_canary_step_at(eval->candidate->manifest, eval->deployment.step, &step) &&
        share > step.share) {
        reason = ROLLOUT_FORMAT(eval,
                                "%.*s" DIRECT_CALLERS "that use ZooKeeper send the canary about "
                                "%u%% of their calls (%u of %u instances), because it registers "
                                "its own znode",
                                BYTES_PRINT(reason), (share + 5) / 10, canaries, canaries + others);
    } else if (rollout_are_canaries_withheld(eval)) {
        reason = ROLLOUT_FORMAT(eval,
                                "%.*s" DIRECT_CALLERS "do not reach the canary; a step of at "
                                "least %u%% would include them",
                                BYTES_PRINT(reason), (100 + others) / (1 + others));
    }
    return reason;
}

/* Replaces the notes at the end of the reason of a canary step or of the monitoring period. */
static void update_notes_of_candidate(struct rollout_service_evaluation *eval)
{
    struct fleet_release *row = &eval->candidate->row;
    struct bytes reason = row->reason;
    for (size_t i = 0; i < reason.len; i++) {
        const struct bytes rest = bytes_from(reason, i);
        if (bytes_has_prefix(rest, BYTES_LITERAL(DIRECT_CALLERS)) ||
            bytes_has_prefix(rest, BYTES_LITERAL("; " ROLLOUT_CANNOT_MEASURE))) {
            reason.len = i;
        }
    }
    if (row->phase == FLEET_CANARY) {
        reason = add_note_on_direct_calls(eval, reason);
    }
    const struct bytes missing = rollout_describe_missing_data(eval);
    if (missing.len > 0) {
        reason = ROLLOUT_FORMAT(eval, "%.*s; %.*s", BYTES_PRINT(reason), BYTES_PRINT(missing));
    }
    eval->candidate->is_changed = eval->candidate->is_changed || !bytes_eq(reason, row->reason);
    row->reason = reason;
}

static void advance_canary_step(struct rollout_service_evaluation *eval,
                                const struct rollout_instance_group *group)
{
    struct fleet_rollout_state *deployment = &eval->deployment;
    const struct manifest *manifest = eval->candidate->manifest;
    struct manifest_canary_step step;
    if (eval->service.promoted_release == eval->candidate->number ||
        !manifest_canary_step_at(manifest, deployment->step, &step)) {
        begin_promotion(eval, BYTES_LITERAL("promoted manually"));
    } else if (deployment->step_ms == 0) {
        if (is_group_ready(group)) {
            deployment->share = step.share;
            deployment->step_ms = eval->now_ms;
            deployment->progress_ms = eval->now_ms;
        }
    } else if (group->settled > 0) {
        const char *result = rollout_judge_step(eval, step.hold);
        if (result != NULL) {
            begin_canary_step(eval, deployment->step + 1, result);
        }
    }
}

static void advance_promotion(struct rollout_service_evaluation *eval,
                              const struct rollout_instance_group *group)
{
    if (group->replaced > 0) {
        eval->deployment.progress_ms = eval->now_ms;
    }
    if (group->stale > 0 || !is_group_ready(group)) {
        return;
    }
    if (needs_monitoring(eval)) {
        const struct bytes reason =
            ROLLOUT_FORMAT(eval, "receiving all traffic; monitoring for %s",
                           rollout_duration_text(eval, eval->candidate->manifest->rollout.watch));
        enter_phase(eval, eval->candidate, FLEET_WATCHING, add_note_if_unmeasured(eval, reason));
        eval->deployment.step_ms = eval->now_ms;
    } else {
        end_candidate_rollout(
            eval, FLEET_STABLE,
            ROLLOUT_FORMAT(eval, "%u of %u instances became ready", group->settled, group->count));
    }
}

static void advance_monitoring(struct rollout_service_evaluation *eval)
{
    if (!needs_monitoring(eval)) {
        end_candidate_rollout(
            eval, FLEET_STABLE,
            keep_note_on_missing_data(eval, BYTES_LITERAL("monitoring was ended manually")));
    } else if (rollout_is_due_else_schedule(eval,
                                            eval->deployment.step_ms +
                                                rollout_ns_to_ms(rollout_step_duration(eval))) &&
               eval->analysis.verdict != ROLLOUT_NO_DATA) {
        end_candidate_rollout(eval, FLEET_STABLE,
                              BYTES_LITERAL("no failures during the monitoring period"));
    }
}

static void advance_candidate(struct rollout_service_evaluation *eval,
                              const struct rollout_instance_group *group)
{
    switch (eval->candidate->row.phase) {
    case FLEET_TESTING:
        advance_gate_test(eval);
        break;
    case FLEET_PLACING:
        advance_placing_phase(eval, group);
        break;
    case FLEET_CANARY:
        advance_canary_step(eval, group);
        break;
    case FLEET_PROMOTING:
        advance_promotion(eval, group);
        break;
    default:
        advance_monitoring(eval);
    }
}

/* ---- adjusting instances and traffic to the phase -------------------------------------------- */

/* Returns the desired canary instances for the current step. If the manifest has no steps, the
 * first batch acts as the canary. */
static struct rollout_instance_group
desired_canary_group(const struct rollout_service_evaluation *eval, uint32_t count)
{
    const struct manifest *manifest = eval->candidate->manifest;
    struct manifest_canary_step step;
    bool has_step = manifest_canary_step_at(manifest, eval->deployment.step, &step);
    return (struct rollout_instance_group){
        .release = eval->candidate,
        .count = (uint32_t)max_u64(
            rollout_permille_rounded_up(count, has_step ? step.share : manifest->rollout.batch), 1),
        .desired = eval->candidate->row.phase == FLEET_CANARY ? FLEET_SERVING : FLEET_HIDDEN,
        .is_canary = true,
        .service_count = count,
    };
}

static struct rollout_instance_group
desired_main_group(const struct rollout_service_evaluation *eval)
{
    struct rollout_instance_group group = {.release = main_release(eval), .desired = FLEET_SERVING};
    if (group.release == NULL || eval->service.stopped) {
        return group;
    }
    group.count = eval->deployment.count;
    if (group.release == eval->candidate) {
        bool awaits_smoke_test = group.release->row.phase == FLEET_PLACING &&
                                 group.release->manifest->test.smoke.len > 0;
        /* A service that is scaled to zero gets one instance, so that the new release can be
         * tested. */
        group.count = (uint32_t)max_u64(group.count, is_candidate_on_trial(eval) &&
                                                         !rollout_is_sidecar(group.release));
        group.desired = awaits_smoke_test ? FLEET_HIDDEN : FLEET_SERVING;
        group.keeps_warm = needs_monitoring(eval);
        group.is_urgent = rollout_has_run_before(eval, group.release);
    } else if (has_canaries(eval)) {
        group.other_release = eval->candidate;
    }
    group.service_count = group.count;
    return group;
}

/* Sets the traffic split and the request queueing limits that the gateways use. Instances of a
 * failed or rolled-back release receive requests only while no other instance is up. */
static void update_traffic_split(struct rollout_service_evaluation *eval)
{
    struct fleet_rollout_state *deployment = &eval->deployment;
    const struct rollout_release *leading = main_release(eval);
    bool may_come = leading != NULL && leading->manifest->listen != MANIFEST_LISTEN_NONE &&
                    !eval->service.stopped && !(eval->service.pinned && eval->service.count == 0);
    deployment->held = may_come ? leading->manifest->scale.held : 0;
    deployment->hold_ms =
        may_come ? (uint32_t)min_u64(rollout_ns_to_ms(leading->manifest->scale.hold), UINT32_MAX)
                 : 0;
    if (eval->candidate != NULL && eval->candidate->row.phase == FLEET_CANARY) {
        deployment->weighted = eval->candidate->number;
        return;
    }
    deployment->share = 0;
    deployment->weighted = 0;
    for (const struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        uint32_t phase = instance->release->row.phase;
        if (instance->row.role == FLEET_SERVER && !rollout_has_ended(instance) &&
            !rollout_is_lost(instance) && (phase == FLEET_FAILED || phase == FLEET_ROLLED_BACK)) {
            deployment->weighted = (uint32_t)max_u64(deployment->weighted, instance->row.release);
        }
    }
    /* Set the canary's share to 0 in advance, so that a gateway knows about the canary before it
     * appears in the registry. */
    if (deployment->weighted == 0 && has_canaries(eval)) {
        deployment->weighted = eval->candidate->number;
    }
}

void rollout_advance_releases(struct rollout_service_evaluation *eval)
{
    for (struct rollout_release *next = next_submitted_release(eval); next != NULL;
         next = next_submitted_release(eval)) {
        begin_rollout(eval, next);
    }
    if (eval->candidate != NULL && eval->service.stopped) {
        bool is_done = eval->candidate->row.phase == FLEET_WATCHING ||
                       bytes_eq(eval->candidate->row.reason, DEPLOYMENT_NEW_VALUES) ||
                       rollout_has_run_before(eval, eval->candidate);
        const struct bytes reason =
            BYTES_LITERAL("the service was stopped before the rollout finished");
        end_candidate_rollout(eval, is_done ? FLEET_STABLE : FLEET_FAILED,
                              keep_note_on_missing_data(eval, reason));
    }
    if (main_release(eval) != NULL && !eval->service.stopped) {
        analyze_load_and_candidate(eval);
    }
    if (eval->candidate != NULL) {
        discard_inconclusive_tests(eval);
        count_wait_for_callers_as_progress(eval);
        end_candidate_if_failed(eval);
    }
    if (rollout_is_sidecar(main_release(eval))) {
        rollout_follow_primaries(eval, main_release(eval));
    } else if (main_release(eval) != NULL) {
        update_desired_instance_count(eval, main_release(eval)->manifest);
    }
    struct rollout_instance_group leading = desired_main_group(eval);
    struct rollout_instance_group canary = {0};
    if (leading.other_release != NULL) {
        canary = desired_canary_group(eval, leading.count);
        rollout_reconcile_group(eval, &canary);
    }
    rollout_reconcile_group(eval, &leading);
    if (eval->candidate != NULL && (!eval->analysis.is_in_doubt ||
                                    eval->service.promoted_release == eval->candidate->number)) {
        advance_candidate(eval, canary.is_canary ? &canary : &leading);
    }
    if (eval->candidate != NULL && (eval->candidate->row.phase == FLEET_CANARY ||
                                    eval->candidate->row.phase == FLEET_WATCHING)) {
        update_notes_of_candidate(eval);
    }
    update_traffic_split(eval);
}
