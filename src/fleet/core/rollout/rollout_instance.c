/* Evaluates and describes the state of a single instance, and deletes the rows of obsolete
 * instances and releases. */
#include "rollout/rollout_priv.h"

#include "text/text.h"

enum {
    FAILURES_KEPT = 5, /* failed instances kept per service, for users to inspect */
    /* how long a lost instance's row is kept, so that its resources are counted if its node
     * returns */
    LOST_KEPT_MS = 60 * 60000,
    /* evaluation interval while a node is unreachable but not yet considered lost */
    QUIET_AGAIN_MS = 500,
    /* tail of a report's text that is quoted in a reason; short enough that the informative end is
     * not truncated */
    DESCRIBED_TEXT_BYTES = 3072,
    SHELL_SIGNALED = 128,
    /* Bit mask of the signals used to stop a process: HUP, INT, QUIT, KILL, USR1, USR2, TERM. */
    STOP_SIGNALS = 1 << 1 | 1 << 2 | 1 << 3 | 1 << 9 | 1 << 10 | 1 << 12 | 1 << 15
};

bool rollout_has_ended(const struct rollout_item *item)
{
    return fleet_state_is_final(item->report.state);
}

bool rollout_is_lost(const struct rollout_item *item)
{
    return item->machine == NULL || item->machine->is_lost;
}

bool rollout_is_alive(const struct rollout_item *item)
{
    return item->row.desired != FLEET_GONE && !rollout_has_ended(item) && !rollout_is_lost(item);
}

bool rollout_is_ready(const struct rollout_item *item)
{
    return rollout_is_alive(item) && !item->machine->is_quiet && item->report.state == FLEET_READY;
}

bool rollout_is_up(const struct rollout_item *item)
{
    return rollout_is_ready(item) && item->row.desired == FLEET_SERVING &&
           item->was == FLEET_SERVING &&
           (item->report.routed || item->release->manifest->listen == MANIFEST_LISTEN_NONE);
}

bool rollout_has_passed(const struct rollout_item *item)
{
    /* An instance that was told to stop may also exit with code 0, which is not a pass. */
    return item->row.desired != FLEET_GONE && item->report.state == FLEET_ENDED &&
           item->report.cause == FLEET_EXITED && item->report.exit_code == 0;
}

bool rollout_is_to_blame(const struct rollout_item *item)
{
    uint32_t cause = item->report.cause;
    return cause != FLEET_NOT_ENDED && cause != FLEET_LEASE_OVER && cause != FLEET_LOST;
}

bool rollout_cannot_start(const struct rollout_item *item)
{
    return item->report.state == FLEET_GIVEN_UP && !rollout_is_to_blame(item);
}

static bool holds_lease(const struct rollout_item *item)
{
    return item->release->manifest->exclusive && item->row.role == FLEET_SERVER;
}

bool rollout_may_run(struct rollout_work *work, const struct rollout_item *item)
{
    if (rollout_has_ended(item) || item->row.desired != FLEET_GONE) {
        return !rollout_has_ended(item);
    }
    /* No lease stops an instance with volumes, so only its node can tell that it has ended. */
    if (rollout_has_volumes(item) && item->machine != NULL) {
        return true;
    }
    if (!holds_lease(item)) {
        return !rollout_is_lost(item);
    }
    /* The instance's last lease began before revoked_ms. If revoked_ms came from an earlier
     * leader's clock, the lease also began before led_ms, which is from this leader's clock. An
     * extra tenth of the lease allows for clock drift. */
    clk_ms lease_ms = rollout_ms(item->release->manifest->lease);
    clk_ms since_ms = max_u64(item->row.revoked_ms, work->round->input->led_ms);
    return item->row.revoked_ms == 0 || !rollout_is_past(work, since_ms + lease_ms + lease_ms / 10);
}

/* Returns the instance's ID and node name, e.g. "shop-3 on n2". */
static struct bytes name_and_node(struct rollout_work *work, const struct rollout_item *item)
{
    char id[FLEET_ID_MAX];
    struct bytes name = fleet_instance_id(work->name, item->number, id);
    struct bytes node =
        item->machine == NULL ? BYTES_LITERAL("a removed node") : item->machine->name;
    return ROLLOUT_SAY(work, "%.*s on %.*s", BYTES_PRINT(name), BYTES_PRINT(node));
}

bool rollout_is_excluded(struct rollout_work *work, const struct rollout_release *release)
{
    for (const struct rollout_item *item = work->items; item != NULL; item = item->next) {
        const bool is_exclusive = release->manifest->exclusive || holds_lease(item);
        const bool is_writer = release->manifest->volumes.count > 0 ||
                               (rollout_has_volumes(item) && !rollout_is_lost(item));
        if (item->row.role == FLEET_SERVER && (is_exclusive || is_writer) &&
            rollout_may_run(work, item)) {
            struct bytes who = name_and_node(work, item);
            const bool expires = holds_lease(item) && !rollout_has_volumes(item);
            rollout_explain_volumes(work, item);
            rollout_wait_for(work,
                             ROLLOUT_SAY(work, "%s: waiting for %.*s to exit%s",
                                         is_exclusive ? "exclusive" : "volumes", BYTES_PRINT(who),
                                         expires ? ", or for its lease to expire" : ""));
            return true;
        }
    }
    return false;
}

static struct bytes last_end_of(struct rollout_work *work, const struct rollout_item *item)
{
    switch (item->report.cause) {
    case FLEET_EXITED:
        return ROLLOUT_SAY(work, "exited with code %u", item->report.exit_code);
    case FLEET_SIGNALED:
        return ROLLOUT_SAY(work, "was killed by signal %u", item->report.exit_code);
    case FLEET_OUT_OF_MEMORY:
        return BYTES_LITERAL("ran out of memory (limit.memory)");
    case FLEET_TIMED_OUT:
        return item->row.role == FLEET_SERVER
                   ? BYTES_LITERAL("timed out (health.start or health.watchdog)")
                   : BYTES_LITERAL("timed out");
    default:
        return BYTES_LITERAL("failed its liveness probe (health.live)");
    }
}

static struct bytes condition_of(struct rollout_work *work, const struct rollout_item *item)
{
    if (!rollout_has_ended(item) && rollout_is_lost(item)) {
        return BYTES_LITERAL("was lost with its node");
    }
    if (rollout_is_to_blame(item)) {
        return last_end_of(work, item);
    }
    if (rollout_has_ended(item)) {
        return rollout_cannot_start(item) ? BYTES_LITERAL("could not start")
                                          : BYTES_LITERAL("was lost");
    }
    return ROLLOUT_SAY(work, "is %s", FLEET_STATE_NAMES[item->report.state]);
}

struct bytes rollout_describe(struct rollout_work *work, const struct rollout_item *item)
{
    struct bytes who = name_and_node(work, item);
    struct bytes condition = condition_of(work, item);
    struct bytes text = item->report.text.len == 0 ? BYTES_LITERAL("") : item->report.text;
    while (text.len > DESCRIBED_TEXT_BYTES ||
           (text.len > 0 && text_is_continuation(text.data[0]))) {
        text = bytes_from(text, 1);
    }
    while (text.len > 0 && text.data[text.len - 1] == '\n') {
        text.len--;
    }
    return ROLLOUT_SAY(work, "%.*s %.*s%s%.*s", BYTES_PRINT(who), BYTES_PRINT(condition),
                       text.len > 0 ? ": " : "", BYTES_PRINT(text));
}

void rollout_wish(struct rollout_work *work, struct rollout_item *item,
                  enum fleet_desired_state wish)
{
    if (item->row.desired != wish) {
        CHECK(item->row.desired != FLEET_GONE);
        item->row.desired = wish;
        item->row.desired_ms = work->now_ms;
        item->is_changed = true;
    }
}

void rollout_start(struct rollout_work *work, struct rollout_release *release,
                   struct rollout_machine *machine, const struct fleet_instance *like)
{
    struct rollout_item *item = rollout_alloc(&work->round->passing, sizeof(*item));
    *item = (struct rollout_item){
        .next = work->items,
        .number = ++work->deployment.last_instance,
        .row = *like,
        .release = release,
        .machine = machine,
        .was = FLEET_DESIRED_STATES,
        .rooms = like->role == FLEET_SMOKE ? 0 : PLACE_SCOPES,
        .is_changed = true,
    };
    item->row.node = machine->id;
    item->row.release = release->number;
    item->row.desired_ms = work->now_ms;
    work->items = item;
}

/* ---- cleanup --------------------------------------------------------------------------------- */

/* True if the process ended as a stopped process does: with exit code 0, by a stop signal, or with
 * the shell's exit code for such a signal (128 + signal). */
static bool ends_as_if_stopped(const struct fleet_report *report)
{
    bool has_exited = report->cause == FLEET_EXITED;
    uint32_t signal = report->exit_code - (has_exited ? SHELL_SIGNALED : 0);
    return (has_exited && report->exit_code == 0) ||
           ((has_exited || report->cause == FLEET_SIGNALED) && signal < 32 &&
            (STOP_SIGNALS >> signal & 1) != 0);
}

static bool is_worth_showing(const struct rollout_item *item)
{
    return item->report.state == FLEET_GIVEN_UP || item->report.restarts > 0 ||
           (rollout_is_to_blame(item) && !ends_as_if_stopped(&item->report));
}

/* Stops a test that is no longer needed, and deletes a stopped instance's row once it is obsolete.
 * Job tasks are skipped: they are deleted with their run. */
static void tidy_item(struct rollout_work *work, struct rollout_item *item, uint32_t *failures)
{
    bool is_test = item->row.role == FLEET_GATE || item->row.role == FLEET_SMOKE;
    bool is_awaited = is_test && item->release == work->candidate;
    if (is_test && !is_awaited && !rollout_command_may_finish(work, item)) {
        rollout_wish(work, item, FLEET_GONE);
    }
    if (item->row.desired != FLEET_GONE || item->row.role == FLEET_TASK ||
        rollout_is_failed_move(work, item)) {
        return;
    }
    if (rollout_has_ended(item)) {
        /* The newest release keeps its command, so that a user sees the output of a fast
         * rollout. */
        const bool is_shown =
            is_worth_showing(item) || (rollout_is_command(item) && item->release == work->releases);
        item->is_dropped = !is_shown || (++*failures > FAILURES_KEPT && !is_awaited);
    } else if (rollout_is_lost(item) && !rollout_may_run(work, item)) {
        item->is_dropped =
            item->machine == NULL || rollout_is_past(work, item->row.desired_ms + LOST_KEPT_MS);
    }
}

/* Deletes unused, finished releases beyond the newest FLEET_RELEASES_KEPT. Always keeps the
 * previous stable release, which is the default target of a rollback. */
static void tidy_releases(struct rollout_work *work)
{
    uint32_t count = 0;
    bool has_retired = false;
    for (struct rollout_release *at = work->releases; at != NULL; at = at->next) {
        bool is_way_back = at->row.phase == FLEET_RETIRED && !has_retired;
        has_retired = has_retired || is_way_back;
        at->is_dropped = ++count > FLEET_RELEASES_KEPT && !at->is_used && !is_way_back &&
                         at->row.phase > FLEET_STABLE;
    }
}

void rollout_tidy(struct rollout_work *work)
{
    uint32_t failures = 0;
    for (struct rollout_item *item = work->items; item != NULL; item = item->next) {
        /* FLEET_GONE is known to be committed only when an evaluation finds it in the stored
         * row. */
        if (item->was == FLEET_GONE && holds_lease(item) && item->row.revoked_ms == 0 &&
            !rollout_has_ended(item)) {
            item->row.revoked_ms = work->now_ms;
            item->is_changed = true;
        }
        if (rollout_is_alive(item) && item->machine->is_quiet) {
            rollout_is_past(work, work->now_ms + QUIET_AGAIN_MS);
        }
        rollout_explain_volumes(work, item);
        tidy_item(work, item, &failures);
        item->release->is_used = item->release->is_used || !item->is_dropped;
    }
    tidy_releases(work);
}
