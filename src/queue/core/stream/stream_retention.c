/* Removes messages from streams: a single message, all messages, messages over a limit, and
 * messages that consumers are done with. */
#include "stream/stream_priv.h"

enum {
    /* Per-message overhead that JetStream's file and memory storage count in addition to subject,
     * headers and data. */
    WEIGHT_IN_FILES = 30,
    WEIGHT_OF_HEADERS = 4,
    WEIGHT_IN_MEMORY = 16,
    INTEREST_CHECK_COST = 4, /* cost of calling the `needs` hook, on top of what the hook charges */
    INTEREST_BUDGET_MAX = 4 * STREAM_INTEREST_BUDGET,
    FEW_RANGES = 2,
    /* Up to this many messages are faster to remove one by one than by starting a new generation of
     * rows. */
    FEW_MESSAGES = 8
};

uint64_t stream_msg_accounted_bytes(const struct stream_opened_for_apply *handle, uint32_t size)
{
    uint64_t own = size / 2 - STREAM_STORED_HEAD;
    return handle->config.in_memory
               ? own + WEIGHT_IN_MEMORY
               : own + WEIGHT_IN_FILES + (uint64_t)(size % 2) * WEIGHT_OF_HEADERS;
}

uint32_t stream_oldest_seq_list_capacity(const struct stream_opened_for_apply *handle)
{
    return (uint32_t)min_u64(handle->config.max_per_subject, STREAM_HEADS - 1) + 1;
}

/* ---- removing one message -------------------------------------------------------------------- */

/* True if a search may read another range row. Every search may read FEW_RANGES rows; beyond that,
 * all searches in a Raft entry share one budget. *before holds the entry's remaining budget at the
 * previous call, and is updated. */
static bool search_has_budget(struct stream_apply_ctx *ctx, uint32_t ranges, int64_t *before)
{
    ctx->search_cost += *before - ctx->budget;
    *before = ctx->budget;
    return ranges < FEW_RANGES || ctx->search_cost < STREAM_SEARCH_BUDGET;
}

enum err stream_subject_oldest_seq(struct stream_opened_for_apply *handle,
                                   struct stream_cached_subject *cached, uint64_t *ret_sequence)
{
    struct stream_subject_state *state = &cached->state;
    uint64_t wanted = state->head_count > 0 ? 0 : stream_oldest_seq_list_capacity(handle);
    int64_t budget = handle->ctx->budget;
    uint32_t ranges = 0;
    while (state->head_count < min_u64(wanted, state->messages) &&
           search_has_budget(handle->ctx, ranges, &budget)) {
        struct stream_msg_meta item = {.sequence = state->last, .subject = state->number};
        uint64_t from = max_u64(state->rest, handle->row.stream.first);
        bool only_the_last = state->head_count + 1 == state->messages;
        enum err err = only_the_last ? ERR_OK : stream_next_live_msg(handle, from, &item);
        if (err != ERR_OK) {
            return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
        }
        state->rest = item.sequence + 1;
        ranges += state->rest / STREAM_RANGE != from / STREAM_RANGE;
        if (item.subject == state->number) {
            state->heads[state->head_count++] = item.sequence;
        }
    }
    if (state->head_count == 0) {
        return ERR_INCOMPLETE;
    }
    *ret_sequence = state->heads[0];
    return ERR_OK;
}

/* Searches one range row backwards: the row with the last live message below *below. Lowers *below
 * to the subject's last message in that row. If there is none, lowers *below to the start of the
 * range and returns ERR_INCOMPLETE. */
static enum err search_meta_page_backwards(struct stream_opened_for_apply *handle, uint32_t subject,
                                           uint64_t *below)
{
    struct stream_cached_meta_page *slot = NULL;
    enum err err =
        *below == 0
            ? ERR_NOT_FOUND
            : stream_load_meta_page_at_or_before(handle, (*below - 1) / STREAM_RANGE, &slot);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    uint64_t begin = slot->range.number * STREAM_RANGE;
    for (uint64_t at = min_u64(*below - begin, STREAM_RANGE); at-- > 0;) {
        if (stream_meta_page_msg_is_live(&slot->range, at) && slot->range.subjects[at] == subject) {
            *below = begin + at;
            return ERR_OK;
        }
    }
    *below = begin;
    return ERR_INCOMPLETE;
}

/* Finds the subject's second-to-last message, which must exist. Remembers the longest interval
 * found without a message of the subject. Otherwise, if a few old messages stay while new messages
 * come and go, each removal would scan the backlog of other subjects again. */
static enum err find_second_last_seq(struct stream_opened_for_apply *handle,
                                     struct stream_subject_state *state, bool may_stop,
                                     uint64_t *ret_sequence)
{
    uint64_t below = state->last;
    int64_t budget = handle->ctx->budget;
    enum err err = ERR_INCOMPLETE;
    for (uint32_t ranges = 0; err == ERR_INCOMPLETE; ranges++) {
        below = below > state->gap_from && below <= state->gap_to ? state->gap_from + 1 : below;
        if (may_stop && !search_has_budget(handle->ctx, ranges, &budget) && below > 0) {
            state->gap_from = below - 1;
            state->gap_to = state->last;
            return ERR_INCOMPLETE;
        }
        err = search_meta_page_backwards(handle, state->number, &below);
    }
    bool is_of_use = state->gap_to > max_u64(state->rest, handle->row.stream.first);
    if (state->last - below > (is_of_use ? state->gap_to - state->gap_from : STREAM_RANGE)) {
        state->gap_from = below;
        state->gap_to = state->last;
    }
    *ret_sequence = below;
    return err;
}

enum err stream_search_ahead_for_removal(struct stream_opened_for_apply *handle,
                                         const struct stream_msg_meta *item)
{
    struct stream_cached_subject *cached = NULL;
    uint64_t before = 0;
    TRY(stream_evict_subjects_if_cache_full(handle->ctx));
    TRY(stream_load_subject_by_number(handle, item->subject, &cached));
    if (item->sequence != cached->state.last ||
        cached->state.head_count + 1 >= cached->state.messages) {
        return ERR_OK;
    }
    stream_mark_dirty(handle, 0);
    TRY(stream_mark_subject_dirty(handle, cached));
    return find_second_last_seq(handle, &cached->state, true, &before);
}

/* Updates state->last after the subject's last message was removed while others remain. Any search
 * here repeats the search already done by stream_search_ahead_for_removal. */
static enum err update_subject_last_seq(struct stream_opened_for_apply *handle,
                                        struct stream_subject_state *state)
{
    if (state->head_count == state->messages) {
        state->last = state->heads[state->head_count - 1];
        return ERR_OK;
    }
    return find_second_last_seq(handle, state, false, &state->last);
}

static enum err remove_from_subject_state(struct stream_opened_for_apply *handle,
                                          struct stream_subject_state *state, uint64_t sequence)
{
    uint32_t at = 0;
    while (at < state->head_count && state->heads[at] != sequence) {
        at++;
    }
    if (at < state->head_count) {
        state->head_count--;
        memmove(&state->heads[at], &state->heads[at + 1],
                (state->head_count - at) * sizeof(state->heads[0]));
    } else if (sequence == state->rest || sequence < handle->row.stream.first) {
        state->rest = sequence + 1;
    }
    if (--state->messages == 0) {
        state->last = state->floor = 0;
        handle->row.stream.subjects--;
        return ERR_OK;
    }
    return sequence == state->last ? update_subject_last_seq(handle, state) : ERR_OK;
}

static enum err update_first_seq(struct stream_opened_for_apply *handle)
{
    struct stream *stream = &handle->row.stream;
    struct stream_msg_meta item = {.sequence = stream->last + 1};
    enum err err =
        stream->messages > 0 ? stream_next_live_msg(handle, stream->first, &item) : ERR_OK;
    stream->first = item.sequence;
    stream->first_ns = item.time_ns;
    return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
}

static enum err remove_message_of_loaded_subject(struct stream_opened_for_apply *handle,
                                                 struct stream_cached_subject *cached,
                                                 uint64_t sequence, bool by_consumers)
{
    struct stream *stream = &handle->row.stream;
    uint32_t size = 0;
    TRY(stream_mark_subject_dirty(handle, cached));
    TRY(stream_clear_live_bit(handle, sequence, &size));
    TRY(stream_ttl_remove(handle, sequence));
    TRY(stream_acked_remove(handle, sequence));
    stream_mark_dirty(handle, STREAM_CHANGE_REMOVED);
    handle->ctx->budget--;
    stream->messages--;
    stream->bytes -= stream_msg_accounted_bytes(handle, size);
    if (sequence == stream->first) {
        stream->front_removals += !by_consumers;
        TRY(update_first_seq(handle));
    } else if (!by_consumers) {
        stream->interior_removals++;
    }
    return remove_from_subject_state(handle, &cached->state, sequence);
}

enum err stream_remove_message(struct stream_opened_for_apply *handle,
                               const struct stream_msg_meta *item, bool by_consumers)
{
    struct stream_cached_subject *cached = NULL;
    TRY(stream_evict_subjects_if_cache_full(handle->ctx));
    TRY(stream_load_subject_by_number(handle, item->subject, &cached));
    return remove_message_of_loaded_subject(handle, cached, item->sequence, by_consumers);
}

static enum err remove_first_message(struct stream_opened_for_apply *handle)
{
    struct stream_msg_meta item;
    enum err err = stream_next_live_msg(handle, handle->row.stream.first, &item);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_CORRUPT : err;
    }
    return stream_remove_message(handle, &item, false);
}

enum err stream_remove_all(struct stream_opened_for_apply *handle)
{
    struct stream *stream = &handle->row.stream;
    if (stream->messages <= FEW_MESSAGES) {
        while (stream->messages > 0) {
            TRY(remove_first_message(handle));
        }
        return ERR_OK;
    }
    struct stream_row_key key;
    stream_key_begin_with_id(&key, stream->id, STREAM_OWN_GENERATION);
    stream_handle_clear_cache(handle);
    stream_mark_dirty(handle, STREAM_CHANGE_REMOVED);
    stream->messages = stream->bytes = stream->subjects = stream->first_ns = 0;
    stream->first = stream->last + 1;
    stream->front_removals++;
    handle->row.sweep_subject = handle->row.recheck_to = 0;
    handle->row.own_ttls = handle->row.acked = 0;
    return stream_garbage_add(handle->ctx->a->txn, TABLE_STREAM_PARTS,
                              stream_key_add_u64(&key, stream->row_generation++));
}

void stream_advance_last_seq(struct stream_opened_for_apply *handle, uint64_t last)
{
    struct stream *stream = &handle->row.stream;
    if (last > stream->last) {
        stream->last = last;
        stream->first = stream->messages > 0 ? stream->first : last + 1;
        stream_mark_dirty(handle, 0);
    }
}

/* ---- limits ---------------------------------------------------------------------------------- */

bool stream_is_over_limits(const struct stream_opened_for_apply *handle)
{
    const struct stream *stream = &handle->row.stream;
    const struct stream_config *config = &handle->config;
    uint64_t now_ns = handle->ctx->now_ns;
    return stream->messages > 0 &&
           ((config->max_messages > 0 && stream->messages > config->max_messages) ||
            (config->max_bytes > 0 && stream->bytes > config->max_bytes) ||
            (config->max_age_ns > 0 && !stream_has_mixed_lifetimes(handle) &&
             now_ns > stream->first_ns && now_ns - stream->first_ns >= config->max_age_ns));
}

enum err stream_enforce_limits(struct stream_opened_for_apply *handle, int64_t least)
{
    for (bool may = true; may && stream_is_over_limits(handle);) {
        TRY(remove_first_message(handle));
        may = handle->ctx->budget > least;
    }
    return ERR_OK;
}

enum err stream_enforce_subject_limit(struct stream_opened_for_apply *handle,
                                      struct stream_cached_subject *cached, int64_t least)
{
    struct stream_subject_state *state = &cached->state;
    uint64_t most =
        handle->config.max_per_subject > 0 ? handle->config.max_per_subject : UINT64_MAX;
    /* Remove one message regardless of the work budget, unless finding it requires a search. */
    bool may = state->head_count > 0 || handle->ctx->budget > least;
    while (state->messages > most || state->floor > 0) {
        uint64_t oldest = 0;
        enum err err = may ? stream_mark_subject_dirty(handle, cached) : ERR_INCOMPLETE;
        if (err == ERR_OK) {
            err = stream_subject_oldest_seq(handle, cached, &oldest);
        }
        if (err == ERR_INCOMPLETE) {
            uint64_t sweep = handle->row.sweep_subject > 0 ? handle->row.sweep_subject : UINT64_MAX;
            handle->row.sweep_subject = min_u64(sweep, state->number);
            return ERR_OK;
        }
        if (err == ERR_OK && (state->messages > most || oldest < state->floor)) {
            err = remove_message_of_loaded_subject(handle, cached, oldest, false);
        } else {
            state->floor = 0;
        }
        TRY(err);
        may = handle->ctx->budget > least || (state->messages == 1 && state->last >= state->floor);
    }
    return ERR_OK;
}

/* Enforces the per-subject limit on the next subject in the sweep over all subjects. The caller has
 * flushed the stream's rows, and no subject is added during the sweep. */
static enum err trim_next_subject(struct stream_opened_for_apply *handle)
{
    struct stream_row_key key;
    struct bytes rest = {NULL, 0};
    struct bytes name = {NULL, 0};
    struct stream_cached_subject *cached = NULL;
    enum err err = stream_evict_subjects_if_cache_full(handle->ctx);
    stream_key_begin_with_generation(&key, &handle->row.stream, STREAM_GEN_NAME);
    struct bytes from = stream_key_add_u32(&key, (uint32_t)handle->row.sweep_subject);
    if (err == ERR_OK) {
        err = stream_seek_row(handle->ctx->a->txn, from, STREAM_GEN_BYTES, &rest, &name);
    }
    handle->ctx->budget -= STREAM_COST_READ;
    if (err == ERR_NOT_FOUND) {
        handle->row.sweep_subject = 0;
        return ERR_OK;
    }
    TRY(err);
    if (rest.len != sizeof(uint32_t)) {
        return ERR_CORRUPT;
    }
    uint32_t number = get_u32_be(rest.data);
    handle->row.sweep_subject = (uint32_t)(number + 1);
    TRY(stream_load_subject_by_number(handle, number, &cached));
    return stream_enforce_subject_limit(handle, cached, 0);
}

/* ---- removing messages that consumers are done with ------------------------------------------ */

static enum err check_consumers_need_message(struct stream_opened_for_apply *handle,
                                             uint64_t sequence, struct bytes subject,
                                             bool *ret_needed)
{
    struct stream_apply_ctx *ctx = handle->ctx;
    ctx->in_needs_hook = true;
    enum err err = ctx->hooks->needs(ctx->self, handle, sequence, subject, ret_needed);
    ctx->in_needs_hook = false;
    return err;
}

void stream_spend_work_budget(struct stream_opened_for_apply *handle, uint32_t cost)
{
    handle->ctx->budget -= cost;
}

static void defer_interest_check(struct stream_opened_for_apply *handle, uint64_t from, uint64_t to)
{
    struct stream_row *row = &handle->row;
    row->recheck_from = row->recheck_to > 0 ? min_u64(row->recheck_from, from) : from;
    row->recheck_to = max_u64(row->recheck_to, to);
    stream_mark_dirty(handle, 0);
}

enum err stream_has_interest(struct stream_opened_for_apply *handle, struct bytes subject,
                             bool may_guess, bool *ret_wanted)
{
    struct stream_apply_ctx *ctx = handle->ctx;
    uint64_t sequence = handle->row.stream.last + 1;
    if (may_guess && ctx->interest_cost >= STREAM_INTEREST_BUDGET) {
        defer_interest_check(handle, sequence, sequence);
        *ret_wanted = true;
        return ERR_OK;
    }
    if (ctx->interest_cost >= INTEREST_BUDGET_MAX) {
        return ERR_INCOMPLETE;
    }
    int64_t before = ctx->budget;
    const struct stream_msg_meta item = {.sequence = sequence,
                                         .time_ns = stream_next_message_time_ns(handle)};
    enum stream_copy_state copy = STREAM_COPY_UNWANTED;
    enum err err = stream_get_copy_state(handle, &item, subject, &copy);
    *ret_wanted = copy == STREAM_COPY_AWAITED;
    if (err == ERR_OK && !*ret_wanted) {
        err = check_consumers_need_message(handle, sequence, subject, ret_wanted);
    }
    ctx->interest_cost += before - ctx->budget;
    return err;
}

/* Removes the message unless a consumer or a hold still needs it. Returns ERR_INCOMPLETE if the
 * message must be checked again later. */
static enum err remove_unless_needed(struct stream_opened_for_apply *handle,
                                     const struct stream_msg_meta *item)
{
    struct stream_cached_subject *cached = NULL;
    bool needed = false;
    enum stream_copy_state copy = STREAM_COPY_UNWANTED;
    TRY(stream_evict_subjects_if_cache_full(handle->ctx));
    TRY(stream_load_subject_by_number(handle, item->subject, &cached));
    TRY(stream_get_copy_state(handle, item, stream_cached_subject_name(cached), &copy));
    /* A work queue keeps a message that nothing has taken, for a future consumer. */
    bool may_remove = copy != STREAM_COPY_AWAITED;
    if (copy == STREAM_COPY_UNWANTED && handle->config.retention == STREAM_WORK_QUEUE) {
        TRY(stream_acked_contains(handle, item->sequence, &may_remove));
    }
    if (!may_remove) {
        return ERR_OK;
    }
    TRY(check_consumers_need_message(handle, item->sequence, stream_cached_subject_name(cached),
                                     &needed));
    if (needed) {
        return ERR_OK;
    }
    TRY(stream_search_ahead_for_removal(handle, item));
    return stream_remove_message(handle, item, true);
}

static enum err remove_from_work_queue(struct stream_opened_for_apply *handle,
                                       const struct stream_msg_meta *item)
{
    struct stream_cached_subject *cached = NULL;
    enum stream_copy_state copy = STREAM_COPY_UNWANTED;
    if (handle->row.holds > 0) {
        TRY(stream_evict_subjects_if_cache_full(handle->ctx));
        TRY(stream_load_subject_by_number(handle, item->subject, &cached));
        TRY(stream_get_copy_state(handle, item, stream_cached_subject_name(cached), &copy));
    }
    return copy == STREAM_COPY_AWAITED ? stream_acked_add(handle, item->sequence)
                                       : stream_remove_message(handle, item, true);
}

enum err stream_search_ahead_for_ack_removal(struct stream_opened_for_apply *handle,
                                             uint64_t sequence)
{
    struct stream_msg_meta item;
    if (handle->config.retention != STREAM_WORK_QUEUE) {
        return ERR_OK;
    }
    enum err err = stream_peek_message_meta(handle, sequence, &item, NULL);
    if (err != ERR_OK) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    return stream_search_ahead_for_removal(handle, &item);
}

enum err stream_remove_acked_if_unneeded(struct stream_opened_for_apply *handle, uint64_t sequence)
{
    struct stream_apply_ctx *ctx = handle->ctx;
    struct stream_msg_meta item;
    if (handle->config.retention == STREAM_LIMITS) {
        return ERR_OK;
    }
    if (handle->config.retention == STREAM_INTEREST &&
        ctx->interest_cost >= STREAM_INTEREST_BUDGET) {
        defer_interest_check(handle, sequence, sequence);
        return ERR_OK;
    }
    int64_t before = ctx->budget;
    enum err err = stream_peek_message_meta(handle, sequence, &item, NULL);
    if (err != ERR_OK) {
        return err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    if (handle->config.retention == STREAM_WORK_QUEUE) {
        return remove_from_work_queue(handle, &item);
    }
    err = remove_unless_needed(handle, &item);
    ctx->interest_cost += INTEREST_CHECK_COST + before - ctx->budget;
    if (err == ERR_INCOMPLETE) {
        defer_interest_check(handle, sequence, sequence);
        return ERR_OK;
    }
    return err;
}

static enum err continue_interest_check(struct stream_opened_for_apply *handle)
{
    struct stream_row *row = &handle->row;
    enum err err = ERR_OK;
    while (err == ERR_OK && row->recheck_to > 0 && handle->ctx->budget > 0) {
        struct stream_msg_meta item;
        err = stream_next_live_msg(handle, row->recheck_from, &item);
        if (err == ERR_NOT_FOUND || (err == ERR_OK && item.sequence > row->recheck_to)) {
            row->recheck_from = row->recheck_to = 0;
            return ERR_OK;
        }
        if (err == ERR_OK) {
            handle->ctx->budget -= INTEREST_CHECK_COST;
            err = remove_unless_needed(handle, &item);
            row->recheck_from = item.sequence + (err == ERR_OK ? 1 : 0);
            err = err == ERR_INCOMPLETE ? ERR_OK : err;
        }
    }
    return err;
}

enum err stream_recheck_interest(struct stream_opened_for_apply *handle, uint64_t from, uint64_t to)
{
    to = min_u64(to, handle->row.stream.last);
    if (handle->config.retention == STREAM_LIMITS || from > to || to == 0) {
        return ERR_OK;
    }
    defer_interest_check(handle, from, to);
    return continue_interest_check(handle);
}

enum err stream_run_pending_removals(struct stream_opened_for_apply *handle)
{
    if (handle->row.sweep_subject > 0) {
        TRY(stream_flush_cache(handle));
    }
    stream_mark_dirty(handle, 0);
    while (handle->row.sweep_subject > 0 && handle->ctx->budget > 0) {
        TRY(trim_next_subject(handle));
    }
    TRY(stream_enforce_limits(handle, 0));
    TRY(stream_ttl_expire(handle));
    if (stream_has_mixed_lifetimes(handle)) {
        TRY(stream_expire_with_markers(handle));
    }
    return continue_interest_check(handle);
}
