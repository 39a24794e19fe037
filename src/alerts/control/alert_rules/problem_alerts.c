/* Makes the labels, values and annotations of alerts from problems. See problem_alerts.h. */
#include "alert_rules/problem_alerts.h"

#include "alert_rules/builtin_rules.h"
#include "lines/owner.h"
#include "notification/notification.h"
#include "text/text.h"

enum {
    PROBLEM_LABELS_MAX = 2 * PROBLEM_VALUE_MAX + 2 * PROBLEM_OWNER_NAME_MAX + 384,
    ANNOTATION_MAX = 2048, /* bytes of each of the four annotations */
    CONSEQUENCES_NAMED = 5,
    DETECTION_MS = 5000 /* the time to find a problem, before its delay begins */
};

struct inhibited_problem {
    uint64_t id;
    clk_ms until_ms;
    clk_ms pending_until_ms;
};

/* A problem that raises an alert. */
struct problem_alert_series {
    const struct problem *problem;
    struct buf labels;
    struct metric_eval_point point;
    bool stays_pending;
};

void problem_inhibitions_free(struct problem_alert_inhibitions *state)
{
    mem_free(state->inhibited);
    *state = (struct problem_alert_inhibitions){0};
}

/* ---- labels, values and annotations ---------------------------------------------------------- */

static const char *subject_label(enum problem_subject_kind subject)
{
    return subject == PROBLEM_OF_NODE      ? "instance"
           : subject == PROBLEM_OF_SERVICE ? "service"
           : subject == PROBLEM_OF_STREAM  ? "stream"
                                           : "name";
}

/* The series of a rule with an override has the labels that its released query returned. In other
 * series, the severity is a label, so that the receiver is notified when it rises. `alertname` is
 * "" for a series, which lacks that label. */
static void make_problem_alert_series(const struct problem *problem,
                                      const struct builtin_rule_compat_override *override,
                                      const char *alertname,
                                      struct problem_alert_series *ret_series)
{
    const enum problem_subject_kind subject = problem_definition_of(problem)->subject;
    const bool has_consumer = subject == PROBLEM_OF_STREAM;
    const struct problem_owner owner =
        problem->owner.labels_alerts ? problem->owner : (struct problem_owner){0};
    struct label labels[] = {
        {ALERT_NAME_LABEL, bytes_of_str(alertname)},
        {BYTES_LITERAL("project"), bytes_of_str(owner.project)},
        {BYTES_LITERAL("environment"), bytes_of_str(problem_owner_environment(&owner))},
        {BYTES_LITERAL("preview"), bytes_of_str(owner.is_preview ? "true" : "")},
        {bytes_of_str(subject_label(subject)), problem->subject},
        {bytes_of_str(has_consumer ? "consumer" : "part"), problem->part},
        {BYTES_LITERAL("severity"), bytes_of_str(problem_severity_name(problem->severity))}};
    const size_t count = COUNT_OF(labels) - (override == NULL ? 0 : has_consumer ? 1 : 2);
    const struct problem_param *param =
        override != NULL ? problem_param(problem, bytes_of_str(override->value_param)) : NULL;
    ret_series->problem = problem;
    ret_series->point.value = param != NULL      ? (double)param->number / override->value_divisor
                              : override != NULL ? 0
                                                 : 1;
    buf_init(&ret_series->labels, PROBLEM_LABELS_MAX);
    CHECK_OK(labels_encode(labels, count, &ret_series->labels));
}

/* True if the alert of `problem` may stand for `other`. Another project may have other receivers
 * and readers. */
static bool may_represent(const struct problem *problem, const struct problem *other)
{
    return problem != other && problem->incident != 0 && problem->incident == other->incident &&
           (problem_definition_of(problem)->subject != PROBLEM_OF_SERVICE ||
            (problem_definition_of(other)->subject == PROBLEM_OF_SERVICE &&
             strcmp(problem->owner.project, other->owner.project) == 0));
}

/* True if `problem` is more severe than `other`, or as severe and nearer to the cause. */
static bool takes_precedence(const struct problem *problem, const struct problem *other)
{
    if (problem->severity != other->severity) {
        return problem->severity > other->severity;
    }
    return problem->incident_depth != other->incident_depth
               ? problem->incident_depth < other->incident_depth
               : problem < other;
}

static void append_problems_caused_by(const struct problem_list *problems,
                                      const struct problem *cause, struct buf *to)
{
    size_t count = 0;
    for (unsigned rank = 0; rank < PROBLEM_RANKS; rank++) {
        for (size_t i = 0; i < problems->count; i++) {
            const struct problem *problem = &problems->at[i];
            const bool follows = problem->incident_depth > 0 && may_represent(cause, problem) &&
                                 takes_precedence(cause, problem);
            if ((problem->root == cause || follows) &&
                problem_rank(problem->severity, &problem->owner) == rank &&
                count++ < CONSEQUENCES_NAMED) {
                CHECK_OK(buf_printf(to, "%s", count > 1 ? "; " : ""));
                CHECK_OK(problem_expand_text_template(problem,
                                                      problem_definition_of(problem)->summary, to));
            }
        }
    }
    if (count > CONSEQUENCES_NAMED) {
        CHECK_OK(buf_printf(to, "; and %zu more", count - CONSEQUENCES_NAMED));
    }
}

static void annotate_alert(const struct problem_list *problems, const struct problem *problem,
                           struct alert *alert)
{
    static const char *const NAMES[] = {"summary", "description", "next_step", "consequences"};
    const struct problem_code_definition *kind = problem_definition_of(problem);
    const char *const patterns[] = {kind->summary, kind->cause, kind->next_step};
    const struct problem *cause = problem_list_incident_cause(problems, problem);
    struct buf texts[COUNT_OF(NAMES)];
    struct label annotations[COUNT_OF(NAMES)];
    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        buf_init(&texts[i], (size_t)(CONSEQUENCES_NAMED + 1) * PROBLEM_TEXT_MAX);
        if (i == 0 && cause != NULL && problem_has_trait(problem, IS_SYMPTOM) &&
            may_represent(cause, problem)) {
            CHECK_OK(problem_expand_text_template(cause, problem_definition_of(cause)->summary,
                                                  &texts[i]));
            CHECK_OK(buf_printf(&texts[i], ": "));
        }
        if (i < COUNT_OF(patterns)) {
            CHECK_OK(problem_expand_text_template(problem, patterns[i], &texts[i]));
        } else {
            append_problems_caused_by(problems, problem, &texts[i]);
        }
        annotations[i] = (struct label){bytes_of_str(NAMES[i]),
                                        text_truncate(buf_bytes(&texts[i]), ANNOTATION_MAX)};
    }
    buf_clear(&alert->annotations);
    CHECK_OK(labels_encode(annotations, COUNT_OF(annotations), &alert->annotations));
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        buf_done(&texts[i]);
    }
}

/* ---- owners ---------------------------------------------------------------------------------- */

/* The first label that names the origin of the data decides. In an application's own metric, a
 * label such as "service" may name something that the application calls. */
static const struct problem_owner *owner_of_series(const struct problem_owners *owners,
                                                   struct bytes series)
{
    static const struct {
        const char *label;
        enum problem_owned_kind kind;
    } ORIGINS[] = {{"__project__", PROBLEM_OWNED_PROJECT},
                   {"service_name", PROBLEM_OWNED_SERVICE},
                   {"job", PROBLEM_OWNED_SERVICE},
                   {"service", PROBLEM_OWNED_SERVICE},
                   {"stream", PROBLEM_OWNED_STREAM}};

    for (size_t i = 0; i < COUNT_OF(ORIGINS); i++) {
        const struct bytes name = labels_get(series, bytes_of_str(ORIGINS[i].label));
        if (name.len > 0 && !bytes_eq_str(name, "flotilla")) {
            return problem_owners_find(owners, ORIGINS[i].kind, owner_service_of_job(name));
        }
    }
    return NULL;
}

/* `code` is that of a built-in rule's problems, or PROBLEM_CODE_COUNT. */
static void classify_alert(struct alert *alert, enum problem_code code,
                           const struct problem_owners *owners)
{
    const struct bytes series = buf_bytes(&alert->series);
    const struct problem_owner *owner = NULL;
    if (code == PROBLEM_CODE_COUNT) {
        owner = owner_of_series(owners, series);
        alert->is_of_preview = owner != NULL ? owner->is_preview : alert->is_of_preview;
    } else {
        const struct bytes label = bytes_of_str(subject_label(PROBLEM_KINDS[code].subject));
        const struct problem key = {.code = code,
                                    .subject = labels_get(series, label),
                                    .part = labels_get(series, BYTES_LITERAL("part"))};
        owner = problem_owners_find_for(owners, &key);
        alert->is_of_preview = labels_get(series, BYTES_LITERAL("preview")).len > 0;
    }
    if (owner != NULL) {
        struct label labels[] = {
            {BYTES_LITERAL("project"), bytes_of_str(owner->project)},
            {BYTES_LITERAL("environment"), bytes_of_str(problem_owner_environment(owner))}};
        buf_clear(&alert->owner);
        CHECK_OK(labels_encode(labels, COUNT_OF(labels), &alert->owner));
    }
    const struct problem_owner unknown = {.is_preview = alert->is_of_preview};
    const bool is_critical = notification_is_critical(buf_bytes(&alert->labels));
    alert->rank = (uint8_t)problem_rank(is_critical ? PROBLEM_CRITICAL : PROBLEM_WARNING,
                                        owner != NULL ? owner : &unknown);
    alert->owners_version = owners->version;
}

void problem_alerts_classify(struct alert_set *alerts, const struct rule *rule,
                             const struct problem_owners *owners)
{
    if (owners == NULL || alerts->count == 0) {
        return;
    }
    const struct builtin_rule_compat_override *override = NULL;
    enum problem_code code = rule->source == RULE_SOURCE_PROBLEMS ? 0 : PROBLEM_CODE_COUNT;
    while (code < PROBLEM_CODE_COUNT &&
           !builtin_rule_covers_problem_code(rule->name, code, &override)) {
        code++;
    }
    for (size_t i = 0; i < alerts->count; i++) {
        if (alerts->at[i].owners_version == 0 || alerts->at[i].owners_version != owners->version) {
            classify_alert(&alerts->at[i], code, owners);
        }
    }
}

/* ---- evaluation ------------------------------------------------------------------------------ */

/* `hashes` caches the result for each listed problem, and starts as zeros. */
static uint64_t hash_receivers_of(const struct problem_rule_inputs *evaluation, uint64_t *hashes,
                                  const struct problem *problem)
{
    uint64_t *hash = &hashes[problem - evaluation->problems->at];
    if (*hash == 0 && evaluation->hash_receivers != NULL) {
        char name[ALERT_NAME_MAX + 1];
        struct problem_alert_series series;
        builtin_rule_name(problem->code, name);
        make_problem_alert_series(problem, NULL, name, &series);
        *hash = evaluation->hash_receivers(evaluation->context, buf_bytes(&series.labels)) | 1;
        buf_done(&series.labels);
    }
    return *hash;
}

static bool has_firing_alert(const struct problem_rule_inputs *evaluation,
                             const struct problem *problem)
{
    char name[ALERT_NAME_MAX + 1];
    const struct builtin_rule_compat_override *override = NULL;
    struct problem_alert_series series;
    builtin_rule_name(problem->code, name);
    const struct alert_set *alerts = evaluation->alerts_of_rule != NULL
                                         ? evaluation->alerts_of_rule(evaluation->context, name)
                                         : NULL;
    if (alerts == NULL || !builtin_rule_covers_problem_code(name, problem->code, &override)) {
        return false;
    }
    make_problem_alert_series(problem, override, "", &series);
    const struct alert *alert = alerts_find(alerts, buf_bytes(&series.labels));
    buf_done(&series.labels);
    return alert != NULL && alert->state == ALERT_FIRING && !alert->is_silenced;
}

static bool is_represented(const struct problem_rule_inputs *evaluation, uint64_t *hashes,
                           const struct problem *problem)
{
    if (problem->incident_depth == 0 && !problem_has_trait(problem, IS_SYMPTOM) &&
        problem->code != PROBLEM_DEPENDENCY_STOPPED) {
        return false;
    }
    for (size_t i = 0; i < evaluation->problems->count; i++) {
        const struct problem *other = &evaluation->problems->at[i];
        if (may_represent(other, problem) && !other->has_subsided &&
            (takes_precedence(other, problem) ||
             (other->severity == problem->severity && has_firing_alert(evaluation, other))) &&
            evaluation->is_notified_of(evaluation->context, other) &&
            hash_receivers_of(evaluation, hashes, other) ==
                hash_receivers_of(evaluation, hashes, problem)) {
            return true;
        }
    }
    return false;
}

/* A circuit breaker counts as subsided during each probe, although its fault may continue. */
static bool is_breaker_with_firing_alert(const struct problem_rule_inputs *evaluation,
                                         const struct problem *cause)
{
    return (cause->code == PROBLEM_BREAKER_OPEN || cause->code == PROBLEM_INSTANCE_EJECTED) &&
           has_firing_alert(evaluation, cause);
}

/* Returns the problem's inhibition, which may have ended. */
static struct inhibited_problem find_inhibition(const struct problem_alert_inhibitions *state,
                                                const struct problem_rule_inputs *evaluation,
                                                uint64_t *hashes, const struct problem *problem)
{
    struct inhibited_problem inhibition = {.id = problem_id(problem)};
    for (size_t i = 0; i < state->count; i++) {
        if (state->inhibited[i].id == inhibition.id) {
            inhibition = state->inhibited[i];
        }
    }
    const struct problem *cause = problem->root;
    if (cause != NULL && cause->severity >= problem->severity &&
        (!cause->has_subsided || is_breaker_with_firing_alert(evaluation, cause)) &&
        evaluation->is_notified_of(evaluation->context, cause)) {
        inhibition.until_ms = evaluation->now_ms + PROBLEM_RECOVERY_MS;
    } else if (is_represented(evaluation, hashes, problem)) {
        inhibition.pending_until_ms = evaluation->now_ms + PROBLEM_RECOVERY_MS;
    }
    return inhibition;
}

/* Fills `found`, which has capacity for every problem, and returns the number of series. */
static size_t make_series_of_uninhibited_problems(struct problem_alert_inhibitions *state,
                                                  const struct problem_rule_inputs *evaluation,
                                                  struct alert_set *alerts,
                                                  struct problem_alert_series *found)
{
    const struct problem_list *problems = evaluation->problems;
    struct problem_alert_inhibitions next = {0};
    uint64_t *hashes = mem_alloc_array(problems->count, sizeof(*hashes));
    size_t count = 0;
    for (size_t i = 0; i < problems->count; i++) {
        const struct problem *problem = &problems->at[i];
        const struct builtin_rule_compat_override *override = NULL;
        if (!builtin_rule_covers_problem_code(evaluation->rule->name, problem->code, &override)) {
            continue;
        }
        make_problem_alert_series(problem, override, "", &found[count]);
        const struct alert *alert = alerts_find(alerts, buf_bytes(&found[count].labels));
        const struct inhibited_problem inhibition =
            find_inhibition(state, evaluation, hashes, problem);
        found[count].stays_pending =
            problem->has_subsided || inhibition.pending_until_ms > evaluation->now_ms;
        if (inhibition.until_ms <= evaluation->now_ms ||
            (alert != NULL && alert->state == ALERT_FIRING)) {
            count++;
        } else {
            buf_done(&found[count].labels);
        }
        if (max_u64(inhibition.until_ms, inhibition.pending_until_ms) > evaluation->now_ms) {
            next.inhibited = mem_resize(next.inhibited, (next.count + 1) * sizeof(*next.inhibited));
            next.inhibited[next.count++] = inhibition;
        }
    }
    mem_free(hashes);
    problem_inhibitions_free(state);
    *state = next;
    return count;
}

/* True if the node has started so recently that it cannot have listed the rule's problems. */
static bool is_too_soon_after_startup(const struct problem_rule_inputs *evaluation)
{
    for (enum problem_code code = 0; code < PROBLEM_CODE_COUNT; code++) {
        const uint64_t delay_ms = PROBLEM_KINDS[code].delay_s * UINT64_C(1000);
        const struct builtin_rule_compat_override *override = NULL;
        if (delay_ms > 0 && evaluation->running_ms < delay_ms + DETECTION_MS &&
            builtin_rule_covers_problem_code(evaluation->rule->name, code, &override)) {
            return true;
        }
    }
    return false;
}

/* True if each problem of the rule is reported only by the node that has it. */
static bool is_reported_by_its_node(const struct rule *rule)
{
    for (enum problem_code code = 0; code < PROBLEM_CODE_COUNT; code++) {
        const struct builtin_rule_compat_override *override = NULL;
        if (PROBLEM_KINDS[code].subject == PROBLEM_OF_NODE &&
            (PROBLEM_KINDS[code].traits & IS_LOCAL) != 0 &&
            builtin_rule_covers_problem_code(rule->name, code, &override)) {
            return true;
        }
    }
    return false;
}

bool problem_alerts_apply(struct problem_alert_inhibitions *state,
                          const struct problem_rule_inputs *evaluation, struct alert_set *alerts)
{
    if (alerts_count_firing(alerts) > 0 && is_too_soon_after_startup(evaluation)) {
        return false;
    }
    const struct problem_list *problems = evaluation->problems;
    struct problem_alert_series *found = mem_alloc_array(problems->count, sizeof(*found));
    const size_t count = make_series_of_uninhibited_problems(state, evaluation, alerts, found);
    struct metric_eval_series *series = mem_alloc_array(count, sizeof(*series));
    bool *stays_pending = mem_alloc_array(count, sizeof(*stays_pending));
    for (size_t i = 0; i < count; i++) {
        stays_pending[i] = found[i].stays_pending;
        series[i] = (struct metric_eval_series){buf_bytes(&found[i].labels), &found[i].point, 1};
    }
    const struct metric_eval_result result = {.series = series, .count = count};
    const bool has_changed = alerts_apply_evaluation(
        alerts, &(struct alert_evaluation){.found = &result,
                                           .rule = evaluation->rule,
                                           .now_ms = evaluation->now_ms,
                                           .is_held = is_reported_by_its_node(evaluation->rule)
                                                          ? evaluation->is_of_silent_node
                                                          : NULL,
                                           .found_since = evaluation->found_since,
                                           .context = evaluation->context,
                                           .stays_pending = stays_pending});
    for (size_t i = 0; i < count; i++) {
        struct alert *alert = alerts_find(alerts, series[i].labels);
        if (alert != NULL) {
            annotate_alert(problems, found[i].problem, alert);
        }
        buf_done(&found[i].labels);
    }
    mem_free(stays_pending);
    mem_free(series);
    mem_free(found);
    return has_changed;
}

bool problem_alerts_no_node_can_deliver(const struct problem *undelivered, const uint32_t *nodes,
                                        size_t count)
{
    const struct problem_param *unreachable =
        problem_param(undelivered, BYTES_LITERAL("unreachable"));
    bool is_unreachable = unreachable != NULL && unreachable->number != 0;
    for (size_t i = 0; i < count && is_unreachable; i++) {
        is_unreachable = ((undelivered->nodes[nodes[i] / 64] >> (nodes[i] % 64)) & 1) != 0;
    }
    return is_unreachable;
}
