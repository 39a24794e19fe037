/* Advances a release through its phases, one phase per plan, and sets the service's instance count.
 *
 *   submitted -> testing -> placing -> canary (steps) -> promoting -> watching -> stable -> retired
 *                   |          |          |                  |           |
 *                   +- failed -+          +------------- rolled back ----+
 *
 * The testing phase runs test.gate and then the `release` command.
 *
 * Canaries run alongside the stable release's instances. If there are no such instances (a first
 * release, or a service scaled to zero), or if nothing may run alongside them (an exclusive
 * service), the candidate replaces them immediately and has no canary steps. A release that repeats
 * an earlier release, such as a rollback, starts at promoting.
 *
 * Node failures count against a release only if they hit its release command, but each phase has a
 * deadline. */
#include "rollout/rollout_priv.h"

#define RUNNING_COMMAND BYTES_LITERAL("running the release command")

enum {
    /* a release fails after this many attempts in which a node reported that it cannot start the
     * instance */
    UNSTARTED_TRIES = 3
};

static void enter_phase(struct rollout_work *work, struct rollout_release *release,
                        enum fleet_release_phase phase, struct bytes reason)
{
    release->row.phase = phase;
    release->row.phase_ms = work->now_ms;
    release->row.reason = reason;
    release->is_changed = true;
    work->deployment.progress_ms = work->now_ms;
}

/* True if `newer` is a user's rollback from `old` to a different, earlier release. */
static bool is_turned_down(const struct rollout_release *old, const struct rollout_release *newer)
{
    return newer->row.repeats != 0 && !bytes_eq(old->row.hash, newer->row.hash);
}

static struct bytes who_went_back(struct rollout_work *work, const struct rollout_release *newer)
{
    struct bytes who = newer->row.who.len > 0 ? newer->row.who : BYTES_LITERAL("a user");
    return ROLLOUT_SAY(work, "%.*s rolled back to release %u", BYTES_PRINT(who),
                       newer->row.repeats);
}

static void retire_stable(struct rollout_work *work)
{
    const struct rollout_release *newer = work->candidate;
    if (is_turned_down(work->stable, newer)) {
        enter_phase(work, work->stable, FLEET_ROLLED_BACK, who_went_back(work, newer));
    } else {
        enter_phase(work, work->stable, FLEET_RETIRED,
                    ROLLOUT_SAY(work, "replaced by release %u", newer->number));
    }
    /* A changed job schedule counts from now, not from when the old schedule was last due. */
    if (!bytes_eq(work->stable->manifest->job.schedule, newer->manifest->job.schedule) ||
        !bytes_eq(work->stable->manifest->timezone_rules, newer->manifest->timezone_rules)) {
        work->deployment.scheduled_ms = 0;
    }
}

static void end_candidate(struct rollout_work *work, enum fleet_release_phase phase,
                          struct bytes reason)
{
    if (phase == FLEET_STABLE) {
        if (work->stable != NULL) {
            retire_stable(work);
        }
        work->stable = work->candidate;
    }
    enter_phase(work, work->candidate, phase, reason);
    work->candidate = NULL;
    work->deployment.step = 0;
    work->deployment.step_ms = 0;
    work->deployment.reschedules = 0;
    work->deployment.baseline = BYTES_LITERAL("");
}

/* True if the release is a rollback or is identical to the stable release. Such a release has run
 * before and needs no testing. */
static bool is_proven(const struct rollout_work *work, const struct rollout_release *release)
{
    return release->row.repeats != 0 ||
           (work->stable != NULL && bytes_eq(work->stable->row.hash, release->row.hash));
}

static bool is_watched(const struct rollout_work *work)
{
    return work->stable != NULL && !is_proven(work, work->candidate) &&
           work->service.promoted_release != work->candidate->number &&
           work->candidate->manifest->rollout.watch > 0;
}

static void fail_candidate(struct rollout_work *work, struct bytes reason)
{
    bool has_served = work->candidate->row.phase >= FLEET_CANARY && work->stable != NULL &&
                      !is_proven(work, work->candidate);
    end_candidate(work, has_served ? FLEET_ROLLED_BACK : FLEET_FAILED, reason);
}

/* ---- a new release --------------------------------------------------------------------------- */

static void leave_gate(struct rollout_work *work, struct bytes reason)
{
    if (work->candidate->manifest->job.given) {
        end_candidate(work, FLEET_STABLE, reason);
    } else {
        bool is_known = is_proven(work, work->candidate);
        enter_phase(work, work->candidate, is_known ? FLEET_PROMOTING : FLEET_PLACING, reason);
    }
}

/* Ends the current candidate's rollout because `newer` has been submitted. A candidate in the
 * watching phase already serves all requests, so it becomes the stable release that `newer` can
 * fall back to. */
static void give_way_to(struct rollout_work *work, const struct rollout_release *newer)
{
    const struct rollout_release *old = work->candidate;
    if (is_turned_down(old, newer) && !is_proven(work, old)) {
        end_candidate(work, FLEET_ROLLED_BACK, who_went_back(work, newer));
    } else if (old->row.phase == FLEET_WATCHING) {
        end_candidate(work, FLEET_STABLE,
                      ROLLOUT_SAY(work, "monitored until release %u was deployed", newer->number));
    } else {
        end_candidate(work, FLEET_SUPERSEDED,
                      ROLLOUT_SAY(work, "release %u was deployed before this rollout finished",
                                  newer->number));
    }
}

/* Returns the oldest release in phase FLEET_SUBMITTED, or NULL if there is none. */
static struct rollout_release *next_submitted(struct rollout_work *work)
{
    uint32_t number = 0;
    for (const struct rollout_release *at = work->releases; at != NULL; at = at->next) {
        number = at->row.phase == FLEET_SUBMITTED ? at->number : number;
    }
    return rollout_release_of(work, number);
}

static void take_up(struct rollout_work *work, struct rollout_release *release)
{
    if (work->candidate != NULL) {
        give_way_to(work, release);
    }
    work->candidate = release;
    work->deployment.reschedules = 0;
    if (work->stable == NULL && !release->manifest->job.given) {
        work->deployment.count = (uint32_t)max_u64(release->manifest->scale.min, 1);
        work->deployment.count_ms = work->now_ms;
    }
    if (is_proven(work, release)) {
        uint32_t again = release->row.repeats != 0 ? release->row.repeats : work->deployment.stable;
        leave_gate(work, ROLLOUT_SAY(work, "same as release %u", again));
    } else if (release->manifest->test.gate.len > 0) {
        enter_phase(work, release, FLEET_TESTING, BYTES_LITERAL("running test.gate"));
    } else if (release->manifest->release.len > 0) {
        enter_phase(work, release, FLEET_TESTING, RUNNING_COMMAND);
    } else if (release->manifest->job.given) {
        leave_gate(work, BYTES_LITERAL("ready to run"));
    } else {
        leave_gate(work, BYTES_LITERAL("starting the new release"));
    }
}

/* ---- the instance count ---------------------------------------------------------------------- */

static bool is_being_tried(const struct rollout_work *work)
{
    return work->candidate != NULL && work->candidate->row.phase >= FLEET_PLACING &&
           work->candidate->row.phase <= FLEET_PROMOTING && !is_proven(work, work->candidate);
}

static bool has_canaries(const struct rollout_work *work)
{
    const struct rollout_release *candidate = work->candidate;
    if (candidate == NULL || candidate->row.phase != FLEET_PLACING) {
        return candidate != NULL && candidate->row.phase == FLEET_CANARY;
    }
    if (work->stable == NULL || manifest_is_single_instance(work->stable->manifest) ||
        manifest_is_single_instance(candidate->manifest)) {
        return false;
    }
    for (const struct rollout_item *item = work->items; item != NULL; item = item->next) {
        if (item->row.desired == FLEET_SERVING && !rollout_has_ended(item) &&
            bytes_eq(item->release->row.hash, work->stable->row.hash)) {
            return true;
        }
    }
    return false;
}

/* Returns the release whose instances are kept at the service's desired count. Returns NULL if
 * there is no such release, as for a job. */
static struct rollout_release *leading_release(const struct rollout_work *work)
{
    bool leads = work->candidate != NULL && work->candidate->row.phase >= FLEET_PLACING &&
                 !has_canaries(work);
    struct rollout_release *release = leads ? work->candidate : work->stable;
    return release == NULL || release->manifest->job.given ? NULL : release;
}

/* Returns the numbers of all releases with the stable release's hash, e.g. "5|3|1". All are needed
 * because a process keeps the release number that it was started with, even after a later identical
 * release adopts the process. */
static struct bytes releases_like_stable(struct rollout_work *work)
{
    struct bytes numbers = {NULL, 0};
    for (const struct rollout_release *it = work->releases; it != NULL && work->stable != NULL;
         it = it->next) {
        if (bytes_eq(it->row.hash, work->stable->row.hash)) {
            numbers = numbers.len == 0
                          ? ROLLOUT_SAY(work, "%u", it->number)
                          : ROLLOUT_SAY(work, "%.*s|%u", BYTES_PRINT(numbers), it->number);
        }
    }
    return numbers;
}

static void ask_advice(struct rollout_work *work)
{
    const struct rollout_input *input = work->round->input;
    struct fleet_deployment *deployment = &work->deployment;
    struct rollout_subject subject = {
        .name = work->name,
        .service = &work->service,
        .deployment = deployment,
        .leading = leading_release(work)->manifest,
        .stable_alike = releases_like_stable(work),
        .candidate = work->candidate == NULL ? NULL : work->candidate->manifest,
    };
    deployment->stable = work->stable == NULL ? 0 : work->stable->number;
    deployment->candidate = work->candidate == NULL ? 0 : work->candidate->number;
    for (const struct rollout_item *item = work->items; item != NULL; item = item->next) {
        uint32_t state = item->report.state;
        subject.ready += rollout_is_up(item);
        subject.failing +=
            item->row.desired == FLEET_SERVING && !rollout_is_lost(item) &&
            (state == FLEET_UNREADY || state == FLEET_BACKING_OFF || state == FLEET_GIVEN_UP);
    }
    input->advise(input->self, &subject, &work->advice);
    if (work->advice.baseline.len > 0 && work->candidate != NULL) {
        deployment->baseline = work->advice.baseline;
    }
}

static void follow_count(struct rollout_work *work, const struct manifest *manifest)
{
    struct fleet_deployment *deployment = &work->deployment;
    const struct rollout_advice *advice = &work->advice;
    uint32_t count = deployment->count;
    struct bytes reason = BYTES_LITERAL("");
    const char *why = "limited by scale.min and scale.max";
    if (work->service.pinned) {
        count = work->service.count;
        why = "set manually";
    } else {
        if (advice->has_count && (advice->count > count || !is_being_tried(work))) {
            count = advice->count;
            reason = advice->count_reason;
        }
        uint32_t wanted = count;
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
                                       : ROLLOUT_SAY(work, "scaled %s %u -> %u (%s)", direction,
                                                     deployment->count, count, why);
        deployment->count = count;
        deployment->count_ms = work->now_ms;
    }
}

/* ---- detecting a failed candidate ------------------------------------------------------------ */

/* Each fault_of_ function returns the reason why the candidate has failed, or an empty string if it
 * has not failed. */

static struct bytes fault_of_tests(struct rollout_work *work)
{
    uint32_t unstarted = 0;
    for (const struct rollout_item *item = work->items; item != NULL; item = item->next) {
        if (item->release != work->candidate || item->row.role == FLEET_SERVER) {
            continue;
        }
        unstarted += rollout_cannot_start(item);
        if (unstarted == UNSTARTED_TRIES || rollout_command_is_lost(item) ||
            (item->row.desired != FLEET_GONE && rollout_has_ended(item) &&
             rollout_is_to_blame(item) && !rollout_has_passed(item))) {
            struct bytes what = rollout_describe(work, item);
            const char *which = item->row.role == FLEET_GATE ? "test.gate" : "test.smoke";
            return ROLLOUT_SAY(work, "%s failed: %.*s",
                               rollout_is_command(item) ? "the release command" : which,
                               BYTES_PRINT(what));
        }
    }
    return BYTES_LITERAL("");
}

static struct bytes fault_of_servers(struct rollout_work *work)
{
    const struct rollout_item *crashed = NULL;
    const struct rollout_item *unstarted = NULL;
    uint64_t crashes = 0;
    bool is_any_ready = false;
    for (const struct rollout_item *item = work->items; item != NULL; item = item->next) {
        if (item->release != work->candidate || item->row.role != FLEET_SERVER ||
            item->row.desired == FLEET_GONE) {
            continue;
        }
        if (rollout_has_ended(item) && rollout_is_to_blame(item)) {
            return rollout_describe(work, item);
        }
        uint64_t own = max_u64(item->report.restarts, rollout_is_to_blame(item));
        crashes += own;
        crashed = own > 0 ? item : crashed;
        unstarted = rollout_cannot_start(item) ? item : unstarted;
        is_any_ready = is_any_ready || rollout_is_ready(item);
    }
    /* Ignore restarts for a release that has run before: its adopted instances carry their earlier
     * restart counts. */
    if (crashed != NULL && crashes > work->candidate->manifest->rollout.fail.restarts &&
        !is_proven(work, work->candidate)) {
        return rollout_describe(work, crashed);
    }
    if (unstarted != NULL && !is_any_ready && work->deployment.reschedules + 1 >= UNSTARTED_TRIES &&
        work->candidate->row.phase == FLEET_PLACING) {
        return rollout_describe(work, unstarted);
    }
    return BYTES_LITERAL("");
}

/* Returns the duration of the current canary step or monitoring period, measured from step_ms. */
static clk_ns hold_of(const struct rollout_work *work)
{
    const struct manifest *manifest = work->candidate->manifest;
    struct manifest_canary_step step = {0};
    if (work->candidate->row.phase == FLEET_WATCHING) {
        return manifest->rollout.watch;
    }
    return manifest_step_at(manifest, work->deployment.step, &step) ? step.hold : 0;
}

static bool is_in_step(const struct rollout_work *work)
{
    return work->candidate->row.phase == FLEET_CANARY && work->deployment.step_ms != 0;
}

/* True if the candidate has had too few requests for a verdict. Always false for a service without
 * a port, which receives no requests. */
static bool has_too_few(const struct rollout_work *work)
{
    return work->advice.verdict == ROLLOUT_TOO_FEW &&
           work->candidate->manifest->listen != MANIFEST_LISTEN_NONE;
}

static bool is_held_longest(struct rollout_work *work)
{
    clk_ns longest = max_u64(hold_of(work), work->candidate->manifest->rollout.hold_max);
    return rollout_is_past(work, work->deployment.step_ms + rollout_ms(longest));
}

static struct bytes fault_of_requests(struct rollout_work *work)
{
    const struct manifest_rollout *rollout = &work->candidate->manifest->rollout;
    if (work->deployment.step_ms != 0 && work->advice.verdict == ROLLOUT_FAIL) {
        return work->advice.verdict_reason.len > 0
                   ? work->advice.verdict_reason
                   : BYTES_LITERAL("requests to the release are failing");
    }
    /* A new leader counts requests from zero, so also wait for hold_max after the election. */
    if (is_in_step(work) && has_too_few(work) && rollout->low_traffic == MANIFEST_ROLLBACK &&
        is_held_longest(work) &&
        rollout_is_past(work, work->round->input->led_ms + rollout_ms(rollout->hold_max))) {
        return BYTES_LITERAL("too few requests to evaluate the canary within rollout.hold_max, and "
                             "rollout.low_traffic is rollback");
    }
    return BYTES_LITERAL("");
}

/* True if the candidate has made no progress for rollout.deadline. Waits that the manifest requires
 * do not count, nor does the time before this leader's election. */
static bool is_overdue(struct rollout_work *work)
{
    const struct manifest *manifest = work->candidate->manifest;
    const struct fleet_deployment *deployment = &work->deployment;
    clk_ms since_ms = max_u64(deployment->progress_ms, work->round->input->led_ms);
    clk_ms waits_ms = 0;
    if (is_in_step(work) || work->candidate->row.phase == FLEET_WATCHING) {
        clk_ns hold = hold_of(work);
        if (is_in_step(work) && has_too_few(work) &&
            manifest->rollout.low_traffic != MANIFEST_WAIT) {
            hold = max_u64(hold, manifest->rollout.hold_max);
        }
        since_ms = max_u64(since_ms, deployment->step_ms + rollout_ms(hold));
    }
    for (const struct rollout_item *item = work->items; item != NULL; item = item->next) {
        if ((item->release == work->candidate || rollout_is_command(item)) &&
            rollout_is_alive(item)) {
            clk_ns own = item->row.role != FLEET_SERVER ? item->release->manifest->test.timeout
                                                        : manifest->rollout.healthy;
            waits_ms = max_u64(waits_ms, rollout_ms(own));
        }
    }
    return rollout_is_past(work, since_ms + waits_ms + rollout_ms(manifest->rollout.deadline));
}

static struct bytes what_holds_up(struct rollout_work *work)
{
    for (const struct rollout_item *item = work->items; item != NULL; item = item->next) {
        if (item->release == work->candidate && item->row.desired != FLEET_GONE &&
            !rollout_is_ready(item) && !rollout_has_passed(item)) {
            return rollout_describe(work, item);
        }
    }
    if (is_in_step(work) && work->advice.verdict != ROLLOUT_PASS) {
        return has_too_few(work) ? BYTES_LITERAL("too few requests to evaluate the canary")
                                 : BYTES_LITERAL("no request metrics are available for the canary");
    }
    return work->deployment.waiting.len > 0
               ? work->deployment.waiting
               : BYTES_LITERAL("instances do not stay ready for rollout.healthy");
}

static struct bytes fault_of_time(struct rollout_work *work)
{
    if (work->candidate->row.phase == FLEET_WATCHING || !is_overdue(work)) {
        return BYTES_LITERAL("");
    }
    struct bytes what = what_holds_up(work);
    return ROLLOUT_SAY(work, "no progress for %s (rollout.deadline): %.*s",
                       rollout_span(work, work->candidate->manifest->rollout.deadline),
                       BYTES_PRINT(what));
}

static void judge_candidate(struct rollout_work *work)
{
    struct bytes fault = fault_of_servers(work);
    fault = fault.len > 0 ? fault : fault_of_tests(work);
    fault = fault.len > 0 ? fault : fault_of_requests(work);
    fault = fault.len > 0 ? fault : fault_of_time(work);
    if (fault.len > 0) {
        fail_candidate(work, fault);
    }
}

/* ---- tests ----------------------------------------------------------------------------------- */

static bool is_ready_by_number(const struct rollout_work *work, uint32_t number)
{
    const struct rollout_item *item = work->items;
    while (item != NULL && item->number != number) {
        item = item->next;
    }
    return item != NULL && rollout_is_ready(item);
}

/* Discards test attempts that prove nothing: the test's node was lost, or the instance that a smoke
 * test called is no longer ready. */
static void void_lost_tests(struct rollout_work *work)
{
    for (struct rollout_item *item = work->items; item != NULL; item = item->next) {
        if (item->release != work->candidate || item->row.role == FLEET_SERVER ||
            rollout_has_passed(item) || rollout_command_is_lost(item)) {
            continue;
        }
        bool is_void = rollout_has_ended(item) ? !rollout_is_to_blame(item) : rollout_is_lost(item);
        if (is_void || (item->row.role == FLEET_SMOKE && rollout_has_ended(item) &&
                        !is_ready_by_number(work, item->row.task))) {
            rollout_wish(work, item, FLEET_GONE);
        }
    }
}

/* Returns the candidate's test instance with this role, or NULL if the test has yet to start. */
static const struct rollout_item *test_of(const struct rollout_work *work,
                                          enum fleet_instance_role role)
{
    const struct rollout_item *item = work->items;
    while (item != NULL && (item->release != work->candidate || item->row.role != role ||
                            item->row.desired == FLEET_GONE || rollout_is_command(item))) {
        item = item->next;
    }
    return item;
}

static void follow_gate(struct rollout_work *work)
{
    const struct rollout_item *gate = test_of(work, FLEET_GATE);
    const struct manifest *manifest = work->candidate->manifest;
    const bool has_passed = gate != NULL ? rollout_has_passed(gate) : manifest->test.gate.len == 0;
    if (has_passed && manifest->release.len == 0) {
        leave_gate(work, BYTES_LITERAL("test.gate passed"));
    } else if (has_passed && !bytes_eq(work->candidate->row.reason, RUNNING_COMMAND)) {
        enter_phase(work, work->candidate, FLEET_TESTING, RUNNING_COMMAND);
    } else if (has_passed) {
        if (rollout_follow_command(work)) {
            leave_gate(work, BYTES_LITERAL("the release command succeeded"));
        }
    } else if (gate == NULL && !rollout_awaits_offers(work, work->candidate)) {
        const struct fleet_instance like = {.role = FLEET_GATE, .desired = FLEET_HIDDEN};
        rollout_survey(work, work->candidate, FLEET_GATE);
        rollout_place(work, work->candidate, &like, NULL);
    }
}

/* Returns whether an instance of the candidate is ready and the smoke test, if there is one, has
 * passed. Starts the smoke test when needed. */
static bool follow_smoke(struct rollout_work *work)
{
    const struct rollout_item *ready = NULL;
    for (const struct rollout_item *item = work->items; item != NULL; item = item->next) {
        if (item->release == work->candidate && item->row.role == FLEET_SERVER &&
            rollout_is_ready(item)) {
            ready = item;
        }
    }
    if (ready == NULL || work->candidate->manifest->test.smoke.len == 0) {
        return ready != NULL;
    }
    const struct rollout_item *smoke = test_of(work, FLEET_SMOKE);
    if (smoke == NULL) {
        const struct fleet_instance like = {
            .role = FLEET_SMOKE, .task = ready->number, .desired = FLEET_HIDDEN};
        rollout_start(work, work->candidate, ready->machine, &like);
    }
    return smoke != NULL && rollout_has_passed(smoke);
}

/* ---- advancing to the next phase ------------------------------------------------------------- */

/* True if all desired instances, or as many as the nodes have capacity for, have been ready long
 * enough. */
static bool is_complete(const struct rollout_side *side)
{
    return side->settled >= side->count ||
           (side->is_full && side->settled > 0 && side->settled == side->fresh);
}

static void begin_promotion(struct rollout_work *work, struct bytes reason)
{
    enter_phase(work, work->candidate, FLEET_PROMOTING, reason);
    work->deployment.step_ms = work->stable == NULL ? 0 : work->now_ms;
}

/* Starts the canary step at `index`, or the promotion if no steps are left. The step's timer
 * starts later, when its instances are ready. */
static void begin_step(struct rollout_work *work, uint32_t place, const char *before)
{
    struct manifest_canary_step step;
    if (!manifest_step_at(work->candidate->manifest, place, &step)) {
        begin_promotion(work, bytes_of_str(before));
        return;
    }
    enter_phase(work, work->candidate, FLEET_CANARY,
                ROLLOUT_SAY(work, "%g%% for %s; %s", step.share / 10.0,
                            rollout_span(work, step.hold), before));
    work->deployment.step = place;
    work->deployment.step_ms = 0;
}

static void follow_placing(struct rollout_work *work, const struct rollout_side *side)
{
    if (!follow_smoke(work)) {
        return;
    }
    if (!side->is_canary) {
        begin_promotion(work, BYTES_LITERAL("the first instance is ready"));
    } else if (is_complete(side)) {
        begin_step(work, 0, "the new release is ready for traffic");
    }
}

static void follow_step(struct rollout_work *work, const struct rollout_side *side)
{
    struct fleet_deployment *deployment = &work->deployment;
    const struct manifest *manifest = work->candidate->manifest;
    struct manifest_canary_step step;
    if (work->service.promoted_release == work->candidate->number ||
        !manifest_step_at(manifest, deployment->step, &step)) {
        begin_promotion(work, BYTES_LITERAL("promoted manually"));
    } else if (deployment->step_ms == 0) {
        if (is_complete(side)) {
            deployment->share = step.share;
            deployment->step_ms = work->now_ms;
            deployment->progress_ms = work->now_ms;
        }
    } else if (!rollout_is_past(work, deployment->step_ms + rollout_ms(step.hold)) ||
               side->settled == 0 || work->advice.verdict == ROLLOUT_UNHEARD) {
        return;
    } else if (!has_too_few(work)) {
        begin_step(work, deployment->step + 1, "the previous step passed");
    } else if (manifest->rollout.low_traffic == MANIFEST_PROMOTE && is_held_longest(work)) {
        begin_step(work, deployment->step + 1,
                   "the previous step had too few requests, but no failures");
    }
}

static void follow_promotion(struct rollout_work *work, const struct rollout_side *side)
{
    if (side->replaced > 0) {
        work->deployment.progress_ms = work->now_ms;
    }
    if (side->stale > 0 || !is_complete(side)) {
        return;
    }
    if (is_watched(work)) {
        enter_phase(work, work->candidate, FLEET_WATCHING,
                    ROLLOUT_SAY(work, "receiving all traffic; monitoring for %s",
                                rollout_span(work, work->candidate->manifest->rollout.watch)));
        work->deployment.step_ms = work->now_ms;
    } else {
        end_candidate(
            work, FLEET_STABLE,
            ROLLOUT_SAY(work, "%u of %u instances became ready", side->settled, side->count));
    }
}

static void follow_watch(struct rollout_work *work)
{
    if (!is_watched(work)) {
        end_candidate(work, FLEET_STABLE, BYTES_LITERAL("monitoring was ended manually"));
    } else if (!rollout_is_past(work, work->deployment.step_ms + rollout_ms(hold_of(work)))) {
        return;
    } else if (work->advice.verdict != ROLLOUT_UNHEARD) {
        end_candidate(work, FLEET_STABLE,
                      BYTES_LITERAL("no failures during the monitoring period"));
    } else if (is_overdue(work)) {
        end_candidate(
            work, FLEET_STABLE,
            BYTES_LITERAL(
                "no crashes during the monitoring period; request metrics were unavailable"));
    }
}

static void advance_candidate(struct rollout_work *work, const struct rollout_side *side)
{
    switch (work->candidate->row.phase) {
    case FLEET_TESTING:
        follow_gate(work);
        break;
    case FLEET_PLACING:
        follow_placing(work, side);
        break;
    case FLEET_CANARY:
        follow_step(work, side);
        break;
    case FLEET_PROMOTING:
        follow_promotion(work, side);
        break;
    default:
        follow_watch(work);
    }
}

/* ---- adjusting instances and traffic to the phase -------------------------------------------- */

/* Returns the desired canary instances for the current step. If the manifest has no steps, the
 * first batch acts as the canary. */
static struct rollout_side canary_side(const struct rollout_work *work, uint32_t count)
{
    const struct manifest *manifest = work->candidate->manifest;
    struct manifest_canary_step step;
    bool has_step = manifest_step_at(manifest, work->deployment.step, &step);
    return (struct rollout_side){
        .release = work->candidate,
        .count = (uint32_t)max_u64(
            rollout_part(count, has_step ? step.share : manifest->rollout.batch), 1),
        .wish = work->candidate->row.phase == FLEET_CANARY ? FLEET_SERVING : FLEET_HIDDEN,
        .is_canary = true,
        .promised = count,
    };
}

static struct rollout_side leading_side(const struct rollout_work *work)
{
    struct rollout_side side = {.release = leading_release(work), .wish = FLEET_SERVING};
    if (side.release == NULL || work->service.stopped) {
        return side;
    }
    side.count = work->deployment.count;
    if (side.release == work->candidate) {
        bool is_unsmoked =
            side.release->row.phase == FLEET_PLACING && side.release->manifest->test.smoke.len > 0;
        /* A service that is scaled to zero gets one instance, so that the new release can be
         * tested. */
        side.count = (uint32_t)max_u64(side.count, is_being_tried(work));
        side.wish = is_unsmoked ? FLEET_HIDDEN : FLEET_SERVING;
        side.keeps_warm = is_watched(work);
        side.is_urgent = is_proven(work, side.release);
    } else if (has_canaries(work)) {
        side.beside = work->candidate;
    }
    side.promised = side.count;
    return side;
}

/* Sets the traffic split and the request queueing limits that the gateways use. Instances of a
 * failed or rolled-back release receive requests only while no other instance is up. */
static void follow_gateways(struct rollout_work *work)
{
    struct fleet_deployment *deployment = &work->deployment;
    const struct rollout_release *leading = leading_release(work);
    bool may_come = leading != NULL && leading->manifest->listen != MANIFEST_LISTEN_NONE &&
                    !work->service.stopped && !(work->service.pinned && work->service.count == 0);
    deployment->held = may_come ? leading->manifest->scale.held : 0;
    deployment->hold_ms =
        may_come ? (uint32_t)min_u64(rollout_ms(leading->manifest->scale.hold), UINT32_MAX) : 0;
    if (work->candidate != NULL && work->candidate->row.phase == FLEET_CANARY) {
        deployment->weighted = work->candidate->number;
        return;
    }
    deployment->share = 0;
    deployment->weighted = 0;
    for (const struct rollout_item *item = work->items; item != NULL; item = item->next) {
        uint32_t phase = item->release->row.phase;
        if (item->row.role == FLEET_SERVER && !rollout_has_ended(item) && !rollout_is_lost(item) &&
            (phase == FLEET_FAILED || phase == FLEET_ROLLED_BACK)) {
            deployment->weighted = (uint32_t)max_u64(deployment->weighted, item->row.release);
        }
    }
    /* Set the canary's share to 0 in advance, so that a gateway knows about the canary before it
     * appears in the registry. */
    if (deployment->weighted == 0 && has_canaries(work)) {
        deployment->weighted = work->candidate->number;
    }
}

void rollout_follow_releases(struct rollout_work *work)
{
    for (struct rollout_release *next = next_submitted(work); next != NULL;
         next = next_submitted(work)) {
        take_up(work, next);
    }
    if (work->candidate != NULL && work->service.stopped) {
        bool is_done =
            work->candidate->row.phase == FLEET_WATCHING || is_proven(work, work->candidate);
        end_candidate(work, is_done ? FLEET_STABLE : FLEET_FAILED,
                      BYTES_LITERAL("the service was stopped before the rollout finished"));
    }
    if (leading_release(work) != NULL && !work->service.stopped) {
        ask_advice(work);
    }
    if (work->candidate != NULL) {
        void_lost_tests(work);
        judge_candidate(work);
    }
    if (leading_release(work) != NULL) {
        follow_count(work, leading_release(work)->manifest);
    }
    struct rollout_side leading = leading_side(work);
    struct rollout_side canary = {0};
    if (leading.beside != NULL) {
        canary = canary_side(work, leading.count);
        rollout_keep(work, &canary);
    }
    rollout_keep(work, &leading);
    if (work->candidate != NULL) {
        advance_candidate(work, canary.is_canary ? &canary : &leading);
    }
    follow_gateways(work);
}
