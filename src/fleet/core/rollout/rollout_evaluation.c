/* Maintains the state of one service's evaluation (struct rollout_service_evaluation): its memory,
 * its first error, its next due time, its messages, and the manifests that are loaded on demand. */
#include "rollout/rollout_priv.h"
#include "text/text.h"

void *rollout_alloc(struct arena *arena, size_t size)
{
    /* Allocation cannot fail: the arenas have no limit of their own, because their size is
     * proportional to the rows, which are limited. */
    void *memory = arena_alloc(arena, size);
    CHECK(memory != NULL);
    return memset(memory, 0, size);
}

bool rollout_record_error(struct rollout_planning_round *round, enum err err)
{
    if (round->err == ERR_OK) {
        round->err = err;
    }
    return round->err == ERR_OK;
}

bool rollout_is_due_else_schedule(struct rollout_service_evaluation *eval, clk_ms when_ms)
{
    if (when_ms > eval->now_ms && (eval->due_ms == 0 || when_ms < eval->due_ms)) {
        eval->due_ms = when_ms;
    }
    return when_ms <= eval->now_ms;
}

struct bytes rollout_copy_formatted_text(struct rollout_service_evaluation *eval, enum err err)
{
    struct rollout_planning_round *round = eval->round;
    struct bytes text = err == ERR_OK ? buf_bytes(&round->text) : BYTES_LITERAL("(too long)");
    text.data = arena_dup(&round->service_arena, text);
    buf_clear(&round->text);
    return text;
}

const char *rollout_duration_text(struct rollout_service_evaluation *eval, clk_ns span)
{
    char *text = rollout_alloc(&eval->round->service_arena, TEXT_DURATION_MAX);
    text_duration(rollout_ns_to_ms(span), text);
    return text;
}

void rollout_set_wait_reason(struct rollout_service_evaluation *eval, struct bytes what)
{
    if (eval->waiting.len == 0) {
        eval->waiting = what;
    }
}

struct rollout_release *rollout_find_release(struct rollout_service_evaluation *eval,
                                             uint32_t number)
{
    struct rollout_release *release = eval->releases;
    while (release != NULL && release->number != number) {
        release = release->next;
    }
    if (release != NULL && release->manifest == NULL) {
        struct arena *arena = &eval->round->service_arena;
        struct manifest *manifest = rollout_alloc(arena, sizeof(*manifest));
        const char *reason = NULL;
        if (manifest_load(release->row.manifest, arena, manifest, &reason) != ERR_OK) {
            rollout_record_error(eval->round, ERR_CORRUPT);
        }
        release->manifest = manifest;
    }
    return release;
}
