/* Evaluates and describes the state of a single instance, and deletes the rows of obsolete
 * instances and releases. */
#include "rollout/rollout_priv.h"

#include "stack_trace/stack_trace.h"
#include "text/text.h"

enum {
    FAILURES_KEPT = 5, /* failed instances kept per service, for users to inspect */
    /* how long a lost instance's row is kept, so that its resources are counted if its node
     * returns */
    LOST_KEPT_MS = 60 * 60000,
    /* evaluation interval while a node is unreachable but not yet considered lost */
    UNREACHABLE_POLL_MS = 500,
    /* tail of a report's text that is quoted in a reason; short enough that the informative end is
     * not truncated */
    DESCRIBED_TEXT_BYTES = 3072,
    DESCRIBED_ERROR_BYTES = 320,
    SHELL_SIGNALED = 128,
    /* Bit mask of the signals used to stop a process: HUP, INT, QUIT, KILL, USR1, USR2, TERM. */
    STOP_SIGNALS = 1 << 1 | 1 << 2 | 1 << 3 | 1 << 9 | 1 << 10 | 1 << 12 | 1 << 15
};

bool rollout_has_ended(const struct rollout_instance *instance)
{
    return fleet_state_is_final(instance->report.state);
}

bool rollout_is_lost(const struct rollout_instance *instance)
{
    return instance->machine == NULL || instance->machine->is_lost;
}

bool rollout_is_unclaimed(const struct rollout_instance *instance)
{
    /* A sidecar reports FLEET_FETCHING again while it waits for its primary. */
    return instance->report.state == FLEET_FETCHING && !rollout_is_sidecar(instance->release);
}

bool rollout_is_withdrawn(const struct rollout_instance *instance)
{
    return instance->old_desired == FLEET_GONE && rollout_is_unclaimed(instance);
}

bool rollout_is_alive(const struct rollout_instance *instance)
{
    return instance->row.desired != FLEET_GONE && !rollout_has_ended(instance) &&
           !rollout_is_lost(instance);
}

bool rollout_is_ready(const struct rollout_instance *instance)
{
    return rollout_is_alive(instance) && !instance->machine->is_unreachable &&
           instance->report.state == FLEET_READY;
}

bool rollout_is_serving(const struct rollout_instance *instance)
{
    return rollout_is_ready(instance) && instance->row.desired == FLEET_SERVING &&
           instance->old_desired == FLEET_SERVING &&
           (instance->report.routed || instance->release->manifest->listen == MANIFEST_LISTEN_NONE);
}

bool rollout_has_own_znode(const struct rollout_instance *instance)
{
    return bytes_eq_str(instance->report.text, FLEET_HAS_OWN_ZNODE);
}

bool rollout_exited_successfully(const struct rollout_instance *instance)
{
    /* An instance that was told to stop may also exit with code 0, which is not a pass. */
    return instance->row.desired != FLEET_GONE && instance->report.state == FLEET_ENDED &&
           instance->report.cause == FLEET_EXITED && instance->report.exit_code == 0;
}

bool rollout_exited_by_own_fault(const struct rollout_instance *instance)
{
    uint32_t cause = instance->report.cause;
    return cause != FLEET_NOT_ENDED && cause != FLEET_LEASE_OVER && cause != FLEET_LOST;
}

bool rollout_cannot_start(const struct rollout_instance *instance)
{
    return instance->report.state == FLEET_GIVEN_UP && !rollout_exited_by_own_fault(instance);
}

static bool holds_exclusive_lease(const struct rollout_instance *instance)
{
    return instance->release->manifest->exclusive && instance->row.role == FLEET_SERVER;
}

bool rollout_may_be_running(struct rollout_service_evaluation *eval,
                            const struct rollout_instance *instance)
{
    if (rollout_has_ended(instance) || instance->row.desired != FLEET_GONE) {
        return !rollout_has_ended(instance);
    }
    /* No lease stops an instance with volumes, so only its node can tell that it has ended. */
    if (rollout_has_volumes(instance) && instance->machine != NULL) {
        return true;
    }
    if (!holds_exclusive_lease(instance)) {
        return !rollout_is_lost(instance);
    }
    /* The instance's last lease began before revoked_ms. If revoked_ms came from an earlier
     * leader's clock, the lease also began before led_ms, which is from this leader's clock. An
     * extra tenth of the lease allows for clock drift. */
    clk_ms lease_ms = rollout_ns_to_ms(instance->release->manifest->lease);
    clk_ms since_ms = max_u64(instance->row.revoked_ms, eval->round->input->led_ms);
    return instance->row.revoked_ms == 0 ||
           !rollout_is_due_else_schedule(eval, since_ms + lease_ms + lease_ms / 10);
}

/* Returns the instance's ID and node name, e.g. "shop-3 on n2". */
static struct bytes format_instance_and_node(struct rollout_service_evaluation *eval,
                                             const struct rollout_instance *instance)
{
    char id[FLEET_ID_MAX];
    struct bytes name = fleet_instance_id(eval->name, instance->number, id);
    struct bytes node =
        instance->machine == NULL ? BYTES_LITERAL("a removed node") : instance->machine->name;
    return ROLLOUT_FORMAT(eval, "%.*s on %.*s", BYTES_PRINT(name), BYTES_PRINT(node));
}

void rollout_explain_awaited_exit(struct rollout_service_evaluation *eval, const char *cause,
                                  const struct rollout_instance *instance)
{
    struct bytes who = format_instance_and_node(eval, instance);
    const bool expires = holds_exclusive_lease(instance) && !rollout_has_volumes(instance);
    rollout_explain_lost_volumes(eval, instance);
    rollout_set_wait_reason(eval, ROLLOUT_FORMAT(eval, "%s: waiting for %.*s to exit%s", cause,
                                                 BYTES_PRINT(who),
                                                 expires ? ", or for its lease to expire" : ""));
    /* No event signals that an unreachable node has become lost. */
    if (!rollout_is_lost(instance) && instance->machine->is_unreachable) {
        rollout_is_due_else_schedule(eval, eval->now_ms + UNREACHABLE_POLL_MS);
    }
}

bool rollout_awaits_old_instance_exit(struct rollout_service_evaluation *eval,
                                      const struct rollout_release *release)
{
    for (const struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        const bool is_exclusive = release->manifest->exclusive || holds_exclusive_lease(instance);
        const bool is_writer =
            manifest_is_sole_writer(release->manifest) ||
            (manifest_is_sole_writer(instance->release->manifest) && !rollout_is_lost(instance));
        if (instance->row.role == FLEET_SERVER && (is_exclusive || is_writer) &&
            rollout_may_be_running(eval, instance)) {
            rollout_explain_awaited_exit(eval, is_exclusive ? "exclusive" : "volumes", instance);
            return true;
        }
    }
    return rollout_awaits_rival_exit(eval, release->manifest);
}

static struct bytes describe_last_exit(struct rollout_service_evaluation *eval,
                                       const struct rollout_instance *instance)
{
    switch (instance->report.cause) {
    case FLEET_EXITED:
        return ROLLOUT_FORMAT(eval, "exited with code %u", instance->report.exit_code);
    case FLEET_SIGNALED:
        return ROLLOUT_FORMAT(eval, "was killed by signal %u", instance->report.exit_code);
    case FLEET_OUT_OF_MEMORY:
        return BYTES_LITERAL("ran out of memory (limit.memory)");
    case FLEET_TIMED_OUT:
        return instance->row.role == FLEET_SERVER
                   ? BYTES_LITERAL("timed out (health.start or health.watchdog)")
                   : BYTES_LITERAL("timed out");
    default:
        return instance->release->manifest->health.live.given
                   ? BYTES_LITERAL("failed its liveness probe (health.live)")
                   : BYTES_LITERAL("stopped responding");
    }
}

static struct bytes describe_condition(struct rollout_service_evaluation *eval,
                                       const struct rollout_instance *instance)
{
    if (!rollout_has_ended(instance) && rollout_is_lost(instance)) {
        return BYTES_LITERAL("was lost with its node");
    }
    if (instance->row.desired == FLEET_GONE && rollout_command_is_lost(instance)) {
        return BYTES_LITERAL("was lost: it may have started just as it was canceled; deploy again");
    }
    if (rollout_exited_by_own_fault(instance)) {
        return describe_last_exit(eval, instance);
    }
    if (rollout_has_ended(instance)) {
        return rollout_cannot_start(instance) ? BYTES_LITERAL("could not start")
                                              : BYTES_LITERAL("was lost");
    }
    return ROLLOUT_FORMAT(eval, "is %s", FLEET_STATE_NAMES[instance->report.state]);
}

struct bytes rollout_describe_instance(struct rollout_service_evaluation *eval,
                                       const struct rollout_instance *instance)
{
    struct bytes who = format_instance_and_node(eval, instance);
    struct bytes condition = describe_condition(eval, instance);
    struct bytes text = instance->report.text.len == 0 ? BYTES_LITERAL("") : instance->report.text;
    while (text.len > DESCRIBED_TEXT_BYTES ||
           (text.len > 0 && text_is_utf8_continuation(text.data[0]))) {
        text = bytes_from(text, 1);
    }
    while (text.len > 0 && text.data[text.len - 1] == '\n') {
        text.len--;
    }
    /* Lists and alerts show only the first line, so that line names the error. */
    if (bytes_find(text, '\n') < text.len) {
        const struct bytes error =
            text_truncate(stack_trace_find_error(instance->report.text), DESCRIBED_ERROR_BYTES);
        text = ROLLOUT_FORMAT(eval, "%.*s\n%.*s", BYTES_PRINT(error), BYTES_PRINT(text));
    }
    return ROLLOUT_FORMAT(eval, "%.*s %.*s%s%.*s", BYTES_PRINT(who), BYTES_PRINT(condition),
                          text.len > 0 ? ": " : "", BYTES_PRINT(text));
}

void rollout_set_desired(struct rollout_service_evaluation *eval, struct rollout_instance *instance,
                         enum fleet_desired_state desired)
{
    if (instance->row.desired != desired) {
        CHECK(instance->row.desired != FLEET_GONE);
        instance->row.desired = desired;
        instance->row.desired_ms = eval->now_ms;
        instance->is_changed = true;
    }
}

void rollout_add_instance(struct rollout_service_evaluation *eval, struct rollout_release *release,
                          struct rollout_node_state *machine,
                          const struct fleet_instance *prototype)
{
    struct rollout_instance *instance =
        rollout_alloc(&eval->round->service_arena, sizeof(*instance));
    *instance = (struct rollout_instance){
        .next = eval->instances,
        .number = ++eval->deployment.last_instance,
        .row = *prototype,
        .release = release,
        .machine = machine,
        .old_desired = FLEET_DESIRED_STATES,
        .scopes = prototype->role == FLEET_SMOKE ? 0 : PLACE_SCOPES,
        .is_changed = true,
    };
    instance->row.node = machine->id;
    instance->row.release = release->number;
    instance->row.desired_ms = eval->now_ms;
    eval->instances = instance;
}

/* ---- cleanup --------------------------------------------------------------------------------- */

/* True if the process ended as a stopped process does: with exit code 0, by a stop signal, or with
 * the shell's exit code for such a signal (128 + signal). */
static bool is_graceful_exit(const struct fleet_instance_report *report)
{
    bool has_exited = report->cause == FLEET_EXITED;
    uint32_t signal = report->exit_code - (has_exited ? SHELL_SIGNALED : 0);
    return (has_exited && report->exit_code == 0) ||
           ((has_exited || report->cause == FLEET_SIGNALED) && signal < 32 &&
            (STOP_SIGNALS >> signal & 1) != 0);
}

static bool has_notable_failure(const struct rollout_instance *instance)
{
    return instance->report.state == FLEET_GIVEN_UP || instance->report.restarts > 0 ||
           (rollout_exited_by_own_fault(instance) && !is_graceful_exit(&instance->report));
}

/* Stops a test that is no longer needed, and deletes a stopped instance's row once it is obsolete.
 * Job tasks are skipped: they are deleted with their run. */
static void clean_up_instance(struct rollout_service_evaluation *eval,
                              struct rollout_instance *instance, uint32_t *failures)
{
    bool is_test = instance->row.role == FLEET_GATE || instance->row.role == FLEET_SMOKE;
    bool is_awaited = is_test && instance->release == eval->candidate;
    if (is_test && !is_awaited && !rollout_should_let_command_finish(eval, instance)) {
        rollout_set_desired(eval, instance, FLEET_GONE);
    }
    if (instance->row.desired != FLEET_GONE || instance->row.role == FLEET_TASK ||
        rollout_is_failed_move(eval, instance)) {
        return;
    }
    if (is_awaited && rollout_is_release_command(instance) && !rollout_has_ended(instance)) {
        instance->is_dropped = rollout_is_withdrawn(instance);
    } else if (rollout_has_ended(instance)) {
        /* The newest release keeps its command, so that a user sees the output of a fast
         * rollout. */
        const bool is_shown =
            has_notable_failure(instance) ||
            (rollout_is_release_command(instance) && instance->release == eval->releases);
        instance->is_dropped = !is_shown || (++*failures > FAILURES_KEPT && !is_awaited);
    } else if (rollout_is_lost(instance) && !rollout_may_be_running(eval, instance)) {
        instance->is_dropped =
            instance->machine == NULL ||
            rollout_is_due_else_schedule(eval, instance->row.desired_ms + LOST_KEPT_MS);
    }
}

/* Deletes unused, finished releases beyond the newest FLEET_RELEASES_KEPT. Always keeps the
 * previous stable release, which is the default target of a rollback. */
static void delete_old_releases(struct rollout_service_evaluation *eval)
{
    uint32_t count = 0;
    bool has_retired = false;
    for (struct rollout_release *at = eval->releases; at != NULL; at = at->next) {
        bool is_rollback_target = at->row.phase == FLEET_RETIRED && !has_retired;
        has_retired = has_retired || is_rollback_target;
        at->is_dropped = ++count > FLEET_RELEASES_KEPT && !at->is_used && !is_rollback_target &&
                         at->row.phase > FLEET_STABLE;
    }
}

void rollout_clean_up_rows(struct rollout_service_evaluation *eval)
{
    uint32_t failures = 0;
    for (struct rollout_instance *instance = eval->instances; instance != NULL;
         instance = instance->next) {
        /* FLEET_GONE is known to be committed only when an evaluation finds it in the stored
         * row. */
        if (instance->old_desired == FLEET_GONE && holds_exclusive_lease(instance) &&
            instance->row.revoked_ms == 0 && !rollout_has_ended(instance)) {
            instance->row.revoked_ms = eval->now_ms;
            instance->is_changed = true;
        }
        if (rollout_is_alive(instance) && instance->machine->is_unreachable) {
            rollout_is_due_else_schedule(eval, eval->now_ms + UNREACHABLE_POLL_MS);
        }
        rollout_explain_lost_volumes(eval, instance);
        clean_up_instance(eval, instance, &failures);
        instance->release->is_used = instance->release->is_used || !instance->is_dropped;
    }
    delete_old_releases(eval);
}
