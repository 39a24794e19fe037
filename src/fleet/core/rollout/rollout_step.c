/* Decides when a canary step that has not failed is over.
 *
 * A step lasts for its time, and longer if it has too few requests. With adaptive_rollout it ends
 * earlier if more time would not change the result (ADR 0180). */
#include "rollout/rollout_priv.h"

/* Errors reach the log store a few seconds after their responses. */
#define ADAPTIVE_STEP_MIN CLK_S(5)
#define ADAPTIVE_IDLE     CLK_S(10)

bool rollout_are_canaries_withheld(const struct rollout_service_evaluation *eval)
{
    bool has_canary = false;
    for (const struct rollout_instance *it = eval->instances; it != NULL; it = it->next) {
        if (it->release == eval->candidate && rollout_is_serving(it)) {
            if (!bytes_eq_str(it->report.text, ROLLOUT_WITHHELD)) {
                return false;
            }
            has_canary = true;
        }
    }
    return has_canary;
}

/* A new leader counts requests from zero, so the time before its election does not count. */
static bool has_observed_step_for(struct rollout_service_evaluation *eval, clk_ns span)
{
    const clk_ms since_ms = max_u64(eval->deployment.step_ms, eval->round->input->led_ms);
    return rollout_is_due_else_schedule(eval, since_ms + rollout_ns_to_ms(span));
}

/* A service without a port is judged by its logs alone, which takes the step's whole time. */
static const char *judge_adaptive_step(struct rollout_service_evaluation *eval)
{
    const struct rollout_analysis_result *analysis = &eval->analysis;
    if (analysis->is_conclusive && has_observed_step_for(eval, ADAPTIVE_STEP_MIN)) {
        return "the previous step passed early";
    }
    const bool is_idle = rollout_has_low_traffic(eval) && analysis->is_gateway_idle &&
                         analysis->is_unmeasured &&
                         eval->candidate->manifest->rollout.low_traffic == MANIFEST_PROMOTE;
    return is_idle && has_observed_step_for(eval, ADAPTIVE_IDLE)
               ? "the previous step had no traffic to judge"
               : NULL;
}

const char *rollout_judge_step(struct rollout_service_evaluation *eval, clk_ns hold)
{
    const struct manifest_rollout *rollout = &eval->candidate->manifest->rollout;
    if (!rollout_is_due_else_schedule(eval, eval->deployment.step_ms + rollout_ns_to_ms(hold))) {
        return rollout->adaptive ? judge_adaptive_step(eval) : NULL;
    }
    if (eval->analysis.verdict == ROLLOUT_NO_DATA) {
        return NULL;
    }
    if (!rollout_has_low_traffic(eval)) {
        return "the previous step passed";
    }
    if (rollout->low_traffic != MANIFEST_PROMOTE) {
        return NULL;
    }
    /* A longer step would bring the canary no requests. */
    if (eval->analysis.is_gateway_idle && rollout_are_canaries_withheld(eval) &&
        has_observed_step_for(eval, hold)) {
        return "no caller could reach the previous step";
    }
    return rollout_has_step_reached_max_duration(eval)
               ? "the previous step had too few requests, but no failures"
               : NULL;
}
