/* Creates, updates, repositions and deletes consumers.
 *
 * This file validates what depends on the stream or on its other consumers. The frontend validates
 * the configuration in isolation. Source: the responses of nats-server 2.9.10. */
#include "consumer/consumer_priv.h"

enum {
    OWN_WEIGHT = 768,
    SEEK_ROWS = 32 /* cost in rows of a binary search, or of a cursor's initial reads */
};

uint64_t consumer_memory_cost(const struct consumer_config *config)
{
    return OWN_WEIGHT + config->name.len + config->deliver_group.len + config->priority_groups.len +
           stream_filters_memory_cost(config->filters) +
           stream_filters_memory_cost(config->deliver_subject);
}

static enum err charge_memory_or_reject(struct consumer_apply_ctx *ctx,
                                        struct stream_opened_for_apply *handle, uint64_t before,
                                        const struct consumer_config *config)
{
    enum err err = stream_charge_consumer_memory(handle, before, consumer_memory_cost(config));
    ctx->outcome->verdict = err == ERR_FULL ? CONSUMER_TOO_HEAVY : CONSUMER_DONE;
    return err == ERR_FULL ? ERR_OK : err;
}

static bool retention_uses_consumers(const struct stream_opened_for_apply *handle)
{
    return stream_handle_config(handle)->retention != STREAM_LIMITS;
}

/* Under interest retention, removes the messages that are no longer needed after a consumer was
 * deleted or its filters changed. A work queue keeps such messages for a future consumer. */
static enum err remove_unneeded_messages(struct stream_opened_for_apply *handle)
{
    const struct stream *stream = stream_handle_state(handle);
    bool by_interest = stream_handle_config(handle)->retention == STREAM_INTEREST;
    return by_interest && stream->messages > 0
               ? stream_recheck_interest(handle, stream->first, stream->last)
               : ERR_OK;
}

/* Checks a configuration against the rules for consumers of a work queue, and sets the verdict on a
 * violation. `others` is the number of the stream's consumers with other names. */
static enum err check_work_queue_rules(struct consumer_apply_ctx *ctx,
                                       struct stream_opened_for_apply *handle,
                                       const struct consumer_config *config, uint64_t others)
{
    enum consumer_result_code *verdict = &ctx->outcome->verdict;
    if (stream_handle_config(handle)->retention != STREAM_WORK_QUEUE) {
        return ERR_OK;
    }
    bool overlaps = false;
    enum err err =
        consumer_filters_overlap_others(ctx, stream_handle_state(handle)->id, config, &overlaps);
    if (config->acks != CONSUMER_ACKS_EXPLICIT) {
        *verdict = CONSUMER_QUEUE_NEEDS_ACKS;
    } else if (others > 0 && config->filters.len == 0) {
        *verdict = CONSUMER_QUEUE_UNFILTERED;
    } else if (overlaps) {
        *verdict = CONSUMER_QUEUE_OVERLAP;
    } else if (config->start != CONSUMER_START_ALL) {
        *verdict = CONSUMER_QUEUE_NEEDS_ALL;
    } else if (err == ERR_INCOMPLETE) {
        *verdict = CONSUMER_QUEUE_CROWDED;
    }
    return err == ERR_INCOMPLETE ? ERR_OK : err;
}

/* Progress of the search for a CONSUMER_START_LAST consumer's start position. Between steps it is
 * encoded as the varints `filters`, `none` and `last.found`, then the subject at which to
 * resume. */
struct start_seq_search {
    uint64_t filters;
    /* Start position if nothing matches. It is fixed when the search begins, so messages published
     * during the search are not skipped. */
    uint64_t none;
    struct stream_last_message_search last;
};

static void decode_start_search_progress(struct bytes from, const struct stream *stream,
                                         struct start_seq_search *search)
{
    struct reader r = reader_of(from);
    search->filters = read_varint(&r);
    search->none = read_varint(&r);
    search->last.found = read_varint(&r);
    struct bytes subject = read_blob(&r, STREAM_SUBJECT_MAX);
    if (!reader_ok(&r)) {
        *search = (struct start_seq_search){.none = stream->last + 1};
        return;
    }
    search->last.len = (uint32_t)subject.len;
    memcpy(search->last.subject, subject.data, subject.len);
}

/* Marks a PUT as unfinished and encodes its continuation, including the search progress. If that
 * does not fit in the reply, the original operation is retried unchanged. */
static enum err encode_put_continuation(struct consumer_apply_ctx *ctx,
                                        struct stream_opened_for_apply *handle,
                                        struct consumer_op op,
                                        const struct start_seq_search *search)
{
    struct writer w = writer_of_cleared_buf(ctx->a->record);
    write_varint(&w, search->filters);
    write_varint(&w, search->none);
    write_varint(&w, search->last.found);
    write_blob(&w, bytes_of(search->last.subject, search->last.len));
    op.search = buf_bytes(w.to);
    ctx->outcome->again = true;
    enum err err = w.err;
    if (err == ERR_OK) {
        err = consumer_op_write(&op, &ctx->result);
    }
    if (ctx->result.len > stream_result_bytes_left(handle)) {
        buf_clear(&ctx->result);
    }
    return err;
}

static enum err find_last_matching_seq(struct consumer_apply_ctx *ctx,
                                       struct stream_opened_for_apply *handle,
                                       const struct consumer_op *op, uint64_t *ret_seq)
{
    const struct stream *stream = stream_handle_state(handle);
    struct bytes rest = op->config->filters.len > 0 ? op->config->filters : BYTES_LITERAL(">");
    struct bytes filter;
    struct start_seq_search search;
    enum err err = ERR_OK;
    decode_start_search_progress(op->search, stream, &search);
    search.last.rows = STREAM_STEP_ROWS;
    for (uint64_t i = 0; err == ERR_OK && stream_filters_next(&rest, &filter); i++) {
        if (i == search.filters) {
            err = stream_search_last_seq(ctx->a->txn, stream, filter, &search.last);
            search.filters += err == ERR_OK ? 1 : 0;
        }
    }
    ctx->admin_rows += STREAM_STEP_ROWS - search.last.rows;
    *ret_seq = search.last.found > 0 ? search.last.found : search.none;
    return err == ERR_INCOMPLETE ? encode_put_continuation(ctx, handle, *op, &search) : err;
}

/* Finds the first message for a last-per-subject consumer. If one bounded search does not find it,
 * stores the position that the search reached. */
static enum err find_last_per_subject_start(struct consumer_apply_ctx *ctx,
                                            const struct stream *stream,
                                            const struct consumer *consumer, uint64_t *ret_seq)
{
    struct stream_cursor search;
    struct stream_msg_meta item;
    consumer_init_stream_cursor(&search, ctx->a->txn, stream, consumer, 0, 0);
    enum err err = stream_cursor_next(&search, &item);
    ctx->admin_rows += SEEK_ROWS + 2 * (CONSUMER_SEARCH_ROWS - search.budget);
    if (err != ERR_OK && err != ERR_NOT_FOUND && err != ERR_INCOMPLETE) {
        return err;
    }
    *ret_seq = err == ERR_OK ? item.sequence : search.next;
    return ERR_OK;
}

static enum err choose_start_position(struct consumer_apply_ctx *ctx,
                                      struct stream_opened_for_apply *handle,
                                      const struct consumer_op *op, struct consumer *consumer)
{
    const struct stream *stream = stream_handle_state(handle);
    const struct consumer_config *config = &consumer->config;
    uint64_t next = stream->first;
    enum err err = stream_flush_cache(handle);
    TRY(err);
    switch (config->start) {
    case CONSUMER_START_ALL:
        break;
    case CONSUMER_START_LAST:
        err = find_last_matching_seq(ctx, handle, op, &next);
        break;
    case CONSUMER_START_NEW:
        next = stream->last + 1;
        break;
    case CONSUMER_START_SEQUENCE:
        next = config->start_seq;
        break;
    case CONSUMER_START_TIME:
        ctx->admin_rows += SEEK_ROWS;
        err = stream_first_seq_at_time(ctx->a->txn, stream, config->start_time_ns, &next);
        break;
    case CONSUMER_START_LAST_PER_SUBJECT:
        consumer->lasts_upto = stream->messages > stream->subjects ? stream->last : 0;
        err = find_last_per_subject_start(ctx, stream, consumer, &next);
        break;
    }
    next = next < stream->first ? stream->first : next;
    consumer->delivered.seq = next > stream->last ? stream->last : next - (next > 0);
    return err;
}

static enum err store_consumer_rows(struct consumer_apply_ctx *ctx,
                                    struct stream_opened_for_apply *handle,
                                    const struct consumer *consumer, struct bytes config_row)
{
    struct apply *a = ctx->a;
    struct consumer_row_key key_buffer;
    struct bytes key = consumer_make_key(&key_buffer, consumer->stream, CONSUMER_ROW_CONFIG,
                                         consumer->config.name);
    TRY(table_put(a->txn, TABLE_CONSUMERS, key, config_row));
    if (retention_uses_consumers(handle)) {
        TRY(consumer_filter_index_add(ctx, consumer));
    }
    return consumer_state_put(a, consumer);
}

static enum err create_consumer(struct consumer_apply_ctx *ctx,
                                struct stream_opened_for_apply *handle,
                                const struct consumer_op *op, struct bytes config_row)
{
    struct apply *a = ctx->a;
    const struct consumer_config *config = op->config;
    const struct stream *stream = stream_handle_state(handle);
    uint64_t most = stream_handle_config(handle)->max_consumers;
    struct consumer_count_and_last_id totals;
    TRY(consumer_totals_get(a->txn, stream->id, &totals));
    if (totals.count >= CONSUMER_PER_STREAM_MAX || (most > 0 && totals.count >= most)) {
        ctx->outcome->verdict = CONSUMER_TOO_MANY;
        return ERR_OK;
    }
    TRY(check_work_queue_rules(ctx, handle, config, totals.count));
    if (ctx->outcome->verdict != CONSUMER_DONE) {
        return ERR_OK;
    }
    bool has_no_acks = config->acks == CONSUMER_ACKS_NONE;
    struct consumer consumer = {.stream = stream->id,
                                .id = ++totals.last_id,
                                .version = 1,
                                .created_ms = a->time_ms,
                                .config = *config,
                                .interior_removals = stream->interior_removals,
                                .pause_until_ns = op->pause_until_ns,
                                .is_cursor = has_no_acks && !config->is_durable &&
                                             !retention_uses_consumers(handle),
                                .sender_acks = has_no_acks && retention_uses_consumers(handle)};
    TRY(choose_start_position(ctx, handle, op, &consumer));
    if (!ctx->outcome->again) {
        TRY(charge_memory_or_reject(ctx, handle, 0, config));
    }
    if (ctx->outcome->again || ctx->outcome->verdict != CONSUMER_DONE) {
        return ERR_OK;
    }
    totals.count++;
    ctx->outcome->verdict = CONSUMER_CREATED;
    ctx->outcome->value = consumer.id;
    TRY(consumer_totals_put(a, stream->id, &totals));
    return store_consumer_rows(ctx, handle, &consumer, config_row);
}

static enum consumer_immutable_field changed_immutable_field(const struct consumer_config *old,
                                                             const struct consumer_config *config)
{
    const bool differs[] = {
        [CONSUMER_FIXED_DURABLE] = old->is_durable != config->is_durable,
        [CONSUMER_FIXED_START] = old->start != config->start,
        [CONSUMER_FIXED_START_SEQ] = old->start_seq != config->start_seq,
        [CONSUMER_FIXED_START_TIME] = old->start_time_ns != config->start_time_ns,
        [CONSUMER_FIXED_ACKS] = old->acks != config->acks,
        [CONSUMER_FIXED_REPLAY] = old->replay_original != config->replay_original,
        [CONSUMER_FIXED_HEARTBEAT] = old->heartbeat_ns != config->heartbeat_ns,
        [CONSUMER_FIXED_FLOW_CONTROL] = old->flow_control != config->flow_control,
        [CONSUMER_FIXED_MAX_WAITING] =
            old->max_waiting != config->max_waiting ||
            (old->deliver_subject.len == 0) != (config->deliver_subject.len == 0),
        [CONSUMER_FIXED_KEYS] = old->key_tokens != config->key_tokens};
    for (size_t i = 0; i < sizeof(differs); i++) {
        if (differs[i]) {
            return (enum consumer_immutable_field)i;
        }
    }
    return CONSUMER_FIXED_NOTHING;
}

static __attribute__((noinline)) enum err update_consumer(struct consumer_apply_ctx *ctx,
                                                          struct consumer_cache_slot *slot,
                                                          const struct consumer_config *config,
                                                          struct bytes config_row)
{
    struct stream_opened_for_apply *handle = slot->handle;
    enum consumer_immutable_field fixed = changed_immutable_field(&slot->consumer.config, config);
    if (fixed != CONSUMER_FIXED_NOTHING) {
        ctx->outcome->verdict = CONSUMER_FIXED;
        ctx->outcome->value = fixed;
        return ERR_OK;
    }
    struct consumer_count_and_last_id totals;
    TRY(consumer_totals_get(ctx->a->txn, slot->consumer.stream, &totals));
    TRY(check_work_queue_rules(ctx, handle, config, totals.count - 1));
    if (ctx->outcome->verdict == CONSUMER_DONE) {
        TRY(charge_memory_or_reject(ctx, handle, consumer_memory_cost(&slot->consumer.config),
                                    config));
    }
    if (ctx->outcome->verdict != CONSUMER_DONE) {
        return ERR_OK;
    }
    bool has_other_filters = !bytes_eq(slot->consumer.config.filters, config->filters);
    if (retention_uses_consumers(handle)) {
        TRY(consumer_filter_index_remove(ctx, &slot->consumer));
    }
    TRY(consumer_cache_flush_and_evict(ctx, slot));
    struct consumer consumer = slot->consumer;
    consumer.config = *config;
    consumer.version++;
    TRY(store_consumer_rows(ctx, handle, &consumer, config_row));
    return has_other_filters ? remove_unneeded_messages(handle) : ERR_OK;
}

enum err consumer_create_or_update(struct consumer_apply_ctx *ctx,
                                   struct stream_opened_for_apply *handle,
                                   const struct consumer_op *op, struct bytes config_row)
{
    struct consumer_op_result_builder *outcome = ctx->outcome;
    struct consumer_config config;
    if (!consumer_config_read(config_row, &config) || !consumer_config_is_valid(&config)) {
        outcome->verdict = CONSUMER_MALFORMED;
        return ERR_OK;
    }
    struct consumer_cache_slot *slot;
    enum err err = consumer_cache_load(ctx, handle, config.name, &slot);
    if (err == ERR_NOT_FOUND && op->put == CONSUMER_PUT_UPDATE) {
        outcome->verdict = CONSUMER_NOT_FOUND;
        return ERR_OK;
    }
    if (err != ERR_OK) {
        struct consumer_op whole = *op;
        whole.config = &config;
        return err == ERR_NOT_FOUND ? create_consumer(ctx, handle, &whole, config_row) : err;
    }
    outcome->value = slot->consumer.id;
    if (bytes_eq(buf_bytes(&slot->config_row), config_row)) {
        return ERR_OK;
    }
    if (op->put == CONSUMER_PUT_CREATE) {
        outcome->verdict = CONSUMER_EXISTS;
        return ERR_OK;
    }
    return update_consumer(ctx, slot, &config, config_row);
}

enum err consumer_delete(struct consumer_apply_ctx *ctx, struct consumer_cache_slot *slot)
{
    struct apply *a = ctx->a;
    struct stream_opened_for_apply *handle = slot->handle;
    const struct consumer *consumer = &slot->consumer;
    struct consumer_row_key key_buffer;
    struct consumer_count_and_last_id totals;
    slot->handle = NULL;
    TRY(consumer_totals_get(a->txn, consumer->stream, &totals));
    totals.count--;
    TRY(consumer_totals_put(a, consumer->stream, &totals));
    TRY(stream_charge_consumer_memory(handle, consumer_memory_cost(&consumer->config), 0));
    TRY(consumer_pages_delete(a, consumer, &ctx->admin_rows));
    if (retention_uses_consumers(handle)) {
        TRY(consumer_filter_index_remove(ctx, consumer));
    }
    struct bytes key = consumer_make_key(&key_buffer, consumer->stream, CONSUMER_ROW_CONFIG,
                                         consumer->config.name);
    TRY(table_delete(a->txn, TABLE_CONSUMERS, key));
    key =
        consumer_make_key(&key_buffer, consumer->stream, CONSUMER_ROW_STATE, consumer->config.name);
    TRY(apply_delete(a, TABLE_CONSUMERS, key));
    return remove_unneeded_messages(handle);
}

enum err consumer_set_position(struct consumer_apply_ctx *ctx, struct consumer_cache_slot *slot,
                               const struct consumer_op *op)
{
    struct consumer *consumer = &slot->consumer;
    struct consumer_position *delivered = &consumer->delivered;
    if (op->seq == 0 || op->seq > INT64_MAX || op->consumer_seq > INT64_MAX) {
        ctx->outcome->verdict = CONSUMER_MALFORMED;
        return ERR_OK;
    }
    struct consumer_position place = {.consumer_seq = op->consumer_seq, .seq = op->seq - 1};
    if (consumer->is_cursor) {
        place.time_ms =
            place.consumer_seq > delivered->consumer_seq ? ctx->a->time_ms : delivered->time_ms;
        if (place.seq >= delivered->seq && place.consumer_seq >= delivered->consumer_seq) {
            *delivered = place;
        }
    } else if (delivered->time_ms == 0) {
        *delivered = place;
        consumer->floor = place;
        /* A consumer that has already delivered messages on another server has received the last
         * message of each subject, so it now needs all later messages. */
        consumer->lasts_upto = place.consumer_seq > 0 ? 0 : consumer->lasts_upto;
        /* The consumer skipped messages without counting them in `taken`, so cached counts (struct
         * consumer_num_pending_cache) must be recomputed. */
        consumer->version++;
    } else {
        ctx->outcome->verdict = CONSUMER_EXISTS;
        return ERR_OK;
    }
    slot->is_dirty = true;
    return ERR_OK;
}

static enum err collect_consumer_name(void *names, struct bytes name)
{
    struct writer w = writer_of(names);
    write_blob(&w, name);
    return w.err;
}

/* A cursor stays a cursor. In an interest stream, it retains messages until it is deleted. */
static enum err adapt_consumer(struct consumer_apply_ctx *ctx,
                               struct stream_opened_for_apply *handle, struct bytes name)
{
    struct consumer_cache_slot *slot;
    TRY(consumer_cache_load(ctx, handle, name, &slot));
    struct consumer *consumer = &slot->consumer;
    if (!retention_uses_consumers(handle)) {
        return consumer_filter_index_remove(ctx, consumer);
    }
    if (consumer->config.acks == CONSUMER_ACKS_NONE && !consumer->is_cursor) {
        consumer->sender_acks = true;
        consumer->version++;
        slot->is_dirty = true;
    }
    return consumer_filter_index_add(ctx, consumer);
}

enum err consumer_adapt_to_retention(void *self, struct stream_opened_for_apply *handle)
{
    struct consumer_apply_ctx *ctx = self;
    struct buf names; /* copied, because the table is written below */
    buf_init(&names, (size_t)CONSUMER_PER_STREAM_MAX * (CONSUMER_NAME_MAX + 2));
    enum err err =
        consumer_each(ctx->a->txn, stream_handle_state(handle)->id, collect_consumer_name, &names);
    err = err_ignore(err, ERR_NOT_FOUND); /* the stream was created in this Raft entry */
    for (struct reader r = reader_of(buf_bytes(&names)); err == ERR_OK && reader_left(&r) > 0;) {
        err = adapt_consumer(ctx, handle, read_blob(&r, CONSUMER_NAME_MAX));
    }
    buf_done(&names);
    TRY(err);
    return remove_unneeded_messages(handle);
}
