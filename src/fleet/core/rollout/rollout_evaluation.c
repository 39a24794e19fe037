/* Maintains the state of one service's evaluation (struct rollout_work): its memory, its first
 * error, its next due time, its messages, and the manifests that are loaded on demand. */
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

bool rollout_note(struct rollout_round *round, enum err err)
{
    if (round->err == ERR_OK) {
        round->err = err;
    }
    return round->err == ERR_OK;
}

bool rollout_is_past(struct rollout_work *work, clk_ms when_ms)
{
    if (when_ms > work->now_ms && (work->due_ms == 0 || when_ms < work->due_ms)) {
        work->due_ms = when_ms;
    }
    return when_ms <= work->now_ms;
}

struct bytes rollout_said(struct rollout_work *work, enum err err)
{
    struct rollout_round *round = work->round;
    struct bytes text = err == ERR_OK ? buf_bytes(&round->text) : BYTES_LITERAL("(too long)");
    text.data = arena_dup(&round->passing, text);
    buf_clear(&round->text);
    return text;
}

const char *rollout_span(struct rollout_work *work, clk_ns span)
{
    char *text = rollout_alloc(&work->round->passing, TEXT_DURATION_MAX);
    text_duration(rollout_ms(span), text);
    return text;
}

void rollout_wait_for(struct rollout_work *work, struct bytes what)
{
    if (work->waiting.len == 0) {
        work->waiting = what;
    }
}

struct rollout_release *rollout_release_of(struct rollout_work *work, uint32_t number)
{
    struct rollout_release *release = work->releases;
    while (release != NULL && release->number != number) {
        release = release->next;
    }
    if (release != NULL && release->manifest == NULL) {
        struct arena *arena = &work->round->passing;
        struct manifest *manifest = rollout_alloc(arena, sizeof(*manifest));
        const char *reason = NULL;
        if (manifest_load(release->row.manifest, arena, manifest, &reason) != ERR_OK) {
            rollout_note(work->round, ERR_CORRUPT);
        }
        release->manifest = manifest;
    }
    return release;
}
