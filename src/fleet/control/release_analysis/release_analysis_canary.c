/* Computes the verdict on a candidate release: compares its responses with those of the stable
 * release, and runs its rollout.fail.query. */
#include "release_analysis/release_analysis_priv.h"
#include "text/text.h"

#include <inttypes.h>

#define RELEASE_WORD BYTES_LITERAL("$release")

enum {
    LATELY_PERIOD_S = 300 /* the baseline covers the last one or two periods of this length */
};

void release_analysis_trial_fail(struct advised *advised, const char *why, struct bytes what)
{
    struct release_analysis_trial *trial = advised->trial;
    if (trial->verdict != ROLLOUT_FAIL) {
        what.len =
            what.len < RELEASE_ANALYSIS_REASON_MAX / 2 ? what.len : RELEASE_ANALYSIS_REASON_MAX / 2;
        buf_clear(&trial->reason);
        CHECK_OK(buf_printf(&trial->reason, "%s: %.*s", why, BYTES_PRINT(what)));
        trial->verdict = ROLLOUT_FAIL;
        advised_has_changed(advised);
    }
}

static void on_trial_query(struct advised *advised, const struct search_result *result)
{
    if (result != NULL && !result->series.is_scalar && result->series.count > 0) {
        release_analysis_trial_fail(advised, "rollout.fail.query returned a result",
                                    buf_bytes(&advised->trial->query.text));
    }
}

static void write_trial_query(struct bytes text, uint32_t release, struct buf *to)
{
    char digits[TEXT_U64_MAX];
    struct writer w = writer_of(to);
    while (text.len > 0) {
        bool is_word = bytes_has_prefix(text, RELEASE_WORD);
        write_raw(&w, is_word ? text_u64(release, digits) : bytes_of(text.data, 1));
        text = bytes_from(text, is_word ? RELEASE_WORD.len : 1);
    }
    CHECK(w.err == ERR_OK);
}

static void begin_trial(struct advised *advised, const struct rollout_subject *subject)
{
    struct release_analysis_trial *trial = mem_alloc(sizeof(*trial));
    advised->trial = trial;
    trial->candidate = subject->deployment->candidate;
    trial->stable = subject->deployment->stable;
    trial->stable_alike = mem_dup_bytes(subject->stable_alike);
    trial->limit = subject->candidate->rollout.fail;
    buf_init(&trial->reason, RELEASE_ANALYSIS_REASON_MAX);
    release_analysis_query_init(&trial->query, advised, on_trial_query);
    write_trial_query(trial->limit.query, trial->candidate, &trial->query.text);
    trial->limit.query = bytes_of(NULL, 0);
    release_analysis_lines_init(advised);
    /* Start from the baseline that a previous leader stored, which was measured before the
     * candidate started. */
    trial->baseline = canary_counts_decode(subject->deployment->baseline);
    if (advised->lately != NULL) {
        trial->baseline = (struct canary_counts){0};
        canary_add_responses(&trial->baseline, &advised->lately[0], &trial->limit);
        canary_add_responses(&trial->baseline, &advised->lately[1], &trial->limit);
    }
}

void release_analysis_trial_end(struct advised *advised)
{
    struct release_analysis_trial *trial = advised->trial;
    if (trial != NULL) {
        release_analysis_query_end(&trial->query);
        release_analysis_query_end(&trial->lines.query);
        buf_done(&trial->reason);
        mem_free(trial->stable_alike);
        mem_free(trial);
        advised->trial = NULL;
    }
}

/* True if the candidate has failed, judged by `answers`. A problem that affects both releases at
 * once, such as a database outage, is not the candidate's fault. If the stable release has few
 * responses, the candidate must be worse than both those responses and the baseline. */
static bool has_failed_in(struct release_analysis_trial *trial,
                          const struct release_analysis_answers *answers)
{
    const struct canary_counts *beside = &answers->stable;
    struct buf *why = &trial->reason;
    buf_clear(why);
    bool has_failed = canary_has_failed(&answers->candidate, beside, &trial->limit, why);
    if (has_failed && beside->responses < CANARY_MIN_RESPONSES) {
        buf_clear(why);
        has_failed = canary_has_failed(&answers->candidate, &trial->baseline, &trial->limit, why);
    }
    return has_failed;
}

/* Recomputes the verdict on the candidate. Returns whether the verdict has changed. */
static bool judge_trial(struct advised *advised)
{
    struct release_analysis_trial *trial = advised->trial;
    const enum rollout_verdict was = trial->verdict;
    if (was == ROLLOUT_FAIL || trial->step_ms == 0) {
        return false;
    }
    const struct canary_counts *step = &trial->step.candidate;
    if (has_failed_in(trial, &trial->step) ||
        (step->responses < CANARY_MIN_RESPONSES && has_failed_in(trial, &trial->all))) {
        trial->verdict = ROLLOUT_FAIL;
        return true;
    }
    const bool is_open = release_analysis_lines_are_open(trial) ||
                         (trial->query.text.len > 0 && !trial->query.has_ended);
    trial->verdict = is_open                                   ? ROLLOUT_UNHEARD
                     : step->responses >= CANARY_MIN_RESPONSES ? ROLLOUT_PASS
                     : advised->advice->is_whole               ? ROLLOUT_TOO_FEW
                                                               : ROLLOUT_UNHEARD;
    CHECK_OK(buf_printf(&trial->reason, "%" PRIu64 " responses, %" PRIu64 " errors",
                        step->responses, step->errors));
    return trial->verdict != was;
}

void release_analysis_trial_give(struct advised *advised, const struct rollout_subject *subject,
                                 struct rollout_advice *ret_advice)
{
    const struct fleet_deployment *deployment = subject->deployment;
    if (advised->stable != deployment->stable) {
        mem_free(advised->lately);
        advised->lately = NULL;
        advised->stable = deployment->stable;
    }
    if (advised->trial != NULL && advised->trial->candidate != deployment->candidate) {
        release_analysis_trial_end(advised);
    }
    if (subject->candidate == NULL || deployment->candidate == 0) {
        return;
    }
    if (advised->trial == NULL) {
        begin_trial(advised, subject);
    }
    struct release_analysis_trial *trial = advised->trial;
    if (trial->step_ms != deployment->step_ms) {
        trial->step_ms = deployment->step_ms;
        trial->step = (struct release_analysis_answers){0};
        trial->verdict = trial->verdict == ROLLOUT_FAIL ? ROLLOUT_FAIL : ROLLOUT_UNHEARD;
        (void)judge_trial(advised);
    }
    ret_advice->verdict = trial->verdict;
    ret_advice->verdict_reason = buf_bytes(&trial->reason);
    ret_advice->baseline = canary_counts_encode(&trial->baseline, trial->baseline_bytes);
}

void release_analysis_trial_add(struct advised *advised, uint32_t release,
                                const struct counts_answers *answers)
{
    struct release_analysis_trial *trial = advised->trial;
    if (release == 0 || answers->attempts == 0) {
        return;
    }
    if (trial == NULL && release == advised->stable) {
        if (advised->lately == NULL) {
            advised->lately = mem_alloc_array(2, sizeof(*advised->lately));
        }
        counts_add_answers(&advised->lately[0], answers);
    } else if (trial != NULL && release == trial->candidate) {
        canary_add_responses(&trial->fresh[0].candidate, answers, &trial->limit);
        trial->lines.responses += answers->attempts;
    } else if (trial != NULL && release == trial->stable) {
        canary_add_responses(&trial->fresh[0].stable, answers, &trial->limit);
    }
}

static void add_trial_answers(struct release_analysis_answers *to,
                              const struct release_analysis_answers *more)
{
    canary_merge_counts(&to->candidate, &more->candidate);
    canary_merge_counts(&to->stable, &more->stable);
}

/* Adds the previous second's responses to the totals, or discards recent responses if a node is
 * unreachable. Requests to a dead node's instances start to fail a second before the outage is
 * detected, and keep failing until the node is declared lost. */
static void settle_trial_answers(struct release_analysis_trial *trial, bool is_whole)
{
    if (is_whole) {
        add_trial_answers(&trial->step, &trial->fresh[1]);
        add_trial_answers(&trial->all, &trial->fresh[1]);
    }
    trial->fresh[1] = is_whole ? trial->fresh[0] : (struct release_analysis_answers){0};
    trial->fresh[0] = (struct release_analysis_answers){0};
}

void release_analysis_trial_tick(struct advised *advised)
{
    struct release_analysis_trial *trial = advised->trial;
    if (trial == NULL && advised->lately != NULL && ++advised->lately_s >= LATELY_PERIOD_S) {
        advised->lately[1] = advised->lately[0];
        memset(&advised->lately[0], 0, sizeof(advised->lately[0]));
        advised->lately_s = 0;
    }
    if (trial != NULL) {
        settle_trial_answers(trial, advised->advice->is_whole);
    }
    if (trial == NULL || trial->step_ms == 0 || trial->verdict == ROLLOUT_FAIL) {
        return;
    }
    if (judge_trial(advised)) {
        advised_has_changed(advised);
    }
    release_analysis_query_numbers(&trial->query);
    release_analysis_lines_tick(advised);
}
