/* Applies the removals that clients request: purging messages, deleting one message, and skipping
 * sequence numbers.
 *
 * A full purge takes one step. Any other purge runs until the Raft entry's work budget is used up,
 * and returns its position so that it can be continued. A purge never touches messages published
 * after it began. */
#include "stream/stream_priv.h"
#include "subject/subject.h"

enum {
    STEP_LEAST = 256, /* messages that a purge step may examine even with no work budget left */
    /* cap on the STEP_LEAST allowance across all purges in one Raft entry */
    ENTRY_LEAST = 16 * STEP_LEAST,
    PURGE_PROGRESS_BYTES = 64 /* maximum encoded size of a purge's progress, excluding the filter */
};

struct purge_step {
    struct stream_opened_for_apply *handle;
    struct stream_purge_progress progress;
    bool all_subjects;
    uint32_t only; /* subject number if the filter is a literal subject, otherwise 0 */
    uint32_t examined;
};

static bool purge_has_budget(const struct purge_step *step)
{
    const struct stream_apply_ctx *ctx = step->handle->ctx;
    return (step->examined < STEP_LEAST && ctx->purge_overrun < ENTRY_LEAST) || ctx->budget > 0;
}

static enum err purge_matches_subject(struct purge_step *step, uint32_t subject, bool *ret_purged)
{
    struct stream_apply_ctx *ctx = step->handle->ctx;
    struct stream_cached_subject *cached = NULL;
    step->examined++;
    ctx->purge_overrun += ctx->budget <= 0;
    *ret_purged = step->all_subjects || subject == step->only;
    if (step->all_subjects || step->only != 0) {
        ctx->budget -= step->examined % 8 == 0 ? 1 : 0;
        return ERR_OK;
    }
    ctx->budget--;
    *ret_purged = false;
    TRY(stream_evict_subjects_if_cache_full(ctx));
    TRY(stream_load_subject_by_number(step->handle, subject, &cached));
    *ret_purged = subject_matches(step->progress.purge.filter, stream_cached_subject_name(cached));
    return ERR_OK;
}

/* Scans one range row backwards and lowers purge->below past the newest matching messages, which
 * the purge's `keep` option preserves. */
static enum err skip_kept_messages(struct purge_step *step)
{
    struct stream_purge_options *purge = &step->progress.purge;
    struct stream_cached_meta_page *slot = NULL;
    enum err err =
        stream_load_meta_page_at_or_before(step->handle, (purge->below - 1) / STREAM_RANGE, &slot);
    if (err != ERR_OK) {
        purge->below = step->progress.from;
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    const struct stream_meta_page *range = &slot->range;
    uint64_t begin = range->number * STREAM_RANGE;
    purge->below = min_u64(purge->below, begin + STREAM_RANGE);
    while (err == ERR_OK && purge->below > begin && purge->keep > 0) {
        uint64_t at = --purge->below - begin;
        bool kept = false;
        err = stream_meta_page_msg_is_live(range, at)
                  ? purge_matches_subject(step, range->subjects[at], &kept)
                  : ERR_OK;
        purge->keep -= kept ? 1 : 0;
    }
    return err;
}

static enum err purge_next_message(struct purge_step *step)
{
    struct stream_msg_meta item;
    bool purged = false;
    enum err err = stream_next_live_msg(step->handle, step->progress.from, &item);
    if (err != ERR_OK || item.sequence >= step->progress.purge.below) {
        step->progress.from = step->progress.purge.below;
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    step->progress.from = item.sequence + 1;
    TRY(purge_matches_subject(step, item.subject, &purged));
    step->progress.purged += purged ? 1 : 0;
    return purged ? stream_remove_message(step->handle, &item, false) : ERR_OK;
}

/* Narrows a purge of one literal subject to the sequence interval recorded in that subject's
 * row. */
static enum err narrow_to_subject(struct purge_step *step)
{
    struct stream_cached_subject *cached = NULL;
    TRY(stream_evict_subjects_if_cache_full(step->handle->ctx));
    TRY(stream_load_subject(step->handle, step->progress.purge.filter, &cached));
    const struct stream_subject_state *state = &cached->state;
    uint64_t first = state->head_count > 0 ? state->heads[0] : state->rest;
    step->only = state->number;
    step->progress.from = max_u64(step->progress.from, first);
    step->progress.purge.below = min_u64(step->progress.purge.below, state->last + 1);
    return ERR_OK;
}

static enum err run_purge_step(struct purge_step *step)
{
    struct stream_purge_progress *at = &step->progress;
    const struct stream *stream = &step->handle->row.stream;
    step->all_subjects = stream_filter_matches_all(stream, at->purge.filter);
    if (step->all_subjects && at->purge.keep == 0 && at->purge.below > stream->last) {
        at->purged += stream->messages;
        at->from = at->purge.below;
        return stream_remove_all(step->handle);
    }
    enum err err = subject_is_literal(at->purge.filter) ? narrow_to_subject(step) : ERR_OK;
    while (err == ERR_OK && at->from < at->purge.below && purge_has_budget(step)) {
        err = at->purge.keep > 0 ? skip_kept_messages(step) : purge_next_message(step);
    }
    return err;
}

static enum err validate_purge(struct stream_opened_for_apply *handle,
                               const struct stream_purge_progress *at,
                               struct stream_op_result *result)
{
    const struct stream_purge_options *purge = &at->purge;
    if ((at->from == 0 && purge->below > 0 && purge->keep > 0) ||
        (purge->filter.len > 0 && !subject_is_filter(purge->filter))) {
        return stream_reject_malformed(result);
    }
    if (handle->config.sealed) {
        return stream_reject_sealed(result);
    }
    if (handle->config.deny_purge) {
        return stream_reject(result, 500, STREAM_E_PURGE_FAILED, "stream purge not permitted");
    }
    if (purge->filter.len + PURGE_PROGRESS_BYTES > stream_result_bytes_left(handle)) {
        return stream_reject(result, 503, STREAM_E_UNAVAILABLE, "too many purges at once");
    }
    return ERR_OK;
}

enum err stream_purge_apply(struct stream_opened_for_apply *handle, struct bytes body,
                            struct stream_op_result *result)
{
    struct purge_step step = {.handle = handle};
    struct stream_purge_options *purge = &step.progress.purge;
    enum err err = stream_purge_progress_decode(body, &step.progress)
                       ? validate_purge(handle, &step.progress, result)
                       : stream_reject_malformed(result);
    if (err != ERR_OK || result->error != 0) {
        return err;
    }
    /* As in JetStream, purging beyond the end of the stream advances its last sequence number. */
    if (purge->filter.len == 0 && purge->below > 0 && purge->below <= STREAM_SEQUENCE_MAX) {
        stream_advance_last_seq(handle, purge->below - 1);
    }
    uint64_t end = handle->row.stream.last + 1;
    purge->below = purge->below > 0 ? min_u64(purge->below, end) : end;
    step.progress.from = max_u64(step.progress.from, 1);
    struct writer w = {&handle->ctx->text, run_purge_step(&step)};
    result->value = step.progress.purged;
    result->again = step.progress.from < purge->below;
    if (result->again) {
        buf_clear(w.to);
        stream_purge_progress_write(&w, &step.progress);
        result->more = buf_bytes(w.to);
    }
    return w.err;
}

enum err stream_check_delete_msg(struct stream_opened_for_apply *handle, uint64_t sequence,
                                 struct stream_msg_meta *ret_item, struct stream_op_result *result)
{
    const struct stream *stream = &handle->row.stream;
    if (handle->config.sealed) {
        return stream_reject_sealed(result);
    }
    if (handle->config.deny_delete) {
        return stream_reject(result, 500, STREAM_E_DELETE_FAILED, "message delete not permitted");
    }
    bool is_within = sequence != 0 && sequence >= stream->first && sequence <= stream->last;
    /* Clients expect different errors from file storage and memory storage. */
    if (!is_within && !handle->config.in_memory) {
        return stream_reject(result, 500, STREAM_E_DELETE_FAILED,
                             sequence > stream->last ? "stream store EOF" : "no message found");
    }
    enum err err =
        is_within ? stream_peek_message_meta(handle, sequence, ret_item, NULL) : ERR_NOT_FOUND;
    if (err != ERR_NOT_FOUND) {
        if (err == ERR_OK) {
            err = stream_search_ahead_for_removal(handle, ret_item);
        }
        result->again = err == ERR_INCOMPLETE;
        return result->again ? ERR_OK : err;
    }
    struct buf *text = &handle->ctx->text;
    buf_clear(text);
    return stream_reject_formatted(
        result, 400, STREAM_E_SEQUENCE_NOT_FOUND, text,
        buf_printf(text, "sequence %llu not found", (unsigned long long)sequence));
}

enum err stream_delete_msg_apply(struct stream_opened_for_apply *handle, struct bytes body,
                                 struct stream_op_result *result)
{
    struct reader r = reader_of(body);
    struct stream_msg_meta item = {.sequence = read_varint(&r)};
    if (!apply_body_whole(&r)) {
        return stream_reject_malformed(result);
    }
    TRY(stream_check_delete_msg(handle, item.sequence, &item, result));
    return result->error == 0 && !result->again ? stream_remove_message(handle, &item, false)
                                                : ERR_OK;
}

enum err stream_skip_to_seq_apply(struct stream_opened_for_apply *handle, struct bytes body,
                                  struct stream_op_result *result)
{
    struct reader r = reader_of(body);
    uint64_t last = read_varint(&r);
    if (!apply_body_whole(&r) || last > STREAM_SEQUENCE_MAX) {
        return stream_reject_malformed(result);
    }
    if (handle->config.sealed) {
        return stream_reject_sealed(result);
    }
    if (handle->row.has_own_messages != 0) {
        return stream_reject_import_conflict(result);
    }
    stream_advance_last_seq(handle, last);
    result->value = handle->row.stream.last;
    return ERR_OK;
}
