/* Decides whether a stream accepts a published message, and stores the message.
 *
 * The checks run in the same order as in JetStream, with one difference: a message is rejected if
 * storing it would exceed max_bytes under "discard new", or would evict the message itself. An
 * acknowledged message must be kept. */
#include "stream/stream_priv.h"
#include "subject/subject.h"

enum {
    STEP_NS = 1000,
    GENERATION_MIN_MS = 1000,
    ID_SHOWN_MAX = 200,
    /* Subjects that the expectations of one Raft entry may examine, in about 50 ms. */
    EXPECTATION_ROWS = 32 * STREAM_STEP_ROWS
};

/* ---- message IDs for deduplication ----------------------------------------------------------- */

static struct bytes msg_id_generation_key(struct stream_row_key *key,
                                          const struct stream_opened_for_apply *handle,
                                          uint64_t generation)
{
    stream_key_begin_with_id(key, handle->row.stream.id, STREAM_OWN_IDS);
    return stream_key_add_u64(key, generation);
}

static clk_ms duplicate_window_ms(const struct stream_opened_for_apply *handle)
{
    return (handle->config.duplicate_window_ns - 1) / STREAM_NS_PER_MS + 1;
}

clk_ms stream_msg_ids_expiry(const struct stream_opened_for_apply *handle)
{
    const struct stream_row *row = &handle->row;
    return row->ids + row->ids_before == 0
               ? UINT64_MAX
               : row->generation_ms + max_u64(duplicate_window_ms(handle), GENERATION_MIN_MS);
}

enum err stream_rotate_msg_ids(struct stream_opened_for_apply *handle)
{
    struct stream_row *row = &handle->row;
    struct apply *a = handle->ctx->a;
    if (a->time_ms < stream_msg_ids_expiry(handle) && row->ids < STREAM_MSG_IDS) {
        return ERR_OK;
    }
    struct stream_row_key key;
    struct bytes prefix = msg_id_generation_key(&key, handle, row->generation - 1);
    bool leaves = row->ids_before > 0;
    row->generation++;
    row->generation_ms = a->time_ms;
    row->ids_before = row->ids;
    row->ids = 0;
    stream_mark_dirty(handle, 0);
    return leaves ? stream_garbage_add(a->txn, TABLE_STREAM_PARTS, prefix) : ERR_OK;
}

/* Finds the sequence number of the message published with this Nats-Msg-Id within the duplicate
 * window. Stores 0 if there is no such message. */
static enum err find_duplicate_msg_id(struct stream_opened_for_apply *handle, struct bytes id,
                                      uint64_t *ret_sequence)
{
    const struct apply *a = handle->ctx->a;
    const uint64_t counts[] = {handle->row.ids, handle->row.ids_before};
    *ret_sequence = 0;
    for (uint64_t age = 0; age < 2; age++) {
        struct stream_row_key key;
        struct bytes row = {NULL, 0};
        msg_id_generation_key(&key, handle, handle->row.generation - age);
        enum err err = counts[age] == 0 ? ERR_NOT_FOUND
                                        : table_get(a->txn, TABLE_STREAM_PARTS,
                                                    stream_key_add_bytes(&key, id), &row);
        if (err == ERR_OK) {
            struct reader r = reader_of(row);
            uint64_t sequence = read_varint(&r);
            *ret_sequence =
                a->time_ms - read_varint(&r) < duplicate_window_ms(handle) ? sequence : 0;
            return apply_body_whole(&r) ? ERR_OK : ERR_CORRUPT;
        }
        if (err != ERR_NOT_FOUND) {
            return err;
        }
    }
    return ERR_OK;
}

/* Records the Nats-Msg-Id (possibly empty) of the message that was just assigned the stream's last
 * sequence number. */
static enum err record_msg_id(struct stream_opened_for_apply *handle, struct bytes id)
{
    struct stream_apply_ctx *ctx = handle->ctx;
    struct stream_row *row = &handle->row;
    row->last_id_len = id.len;
    handle->has_new_id = id.len > 0;
    if (id.len == 0) {
        return ERR_OK;
    }
    if (row->ids + row->ids_before == 0) {
        row->generation_ms = ctx->a->time_ms;
    }
    buf_clear(&handle->last_id);
    buf_clear(&ctx->row);
    struct writer w = {&ctx->row, buf_append(&handle->last_id, id)};
    write_varint(&w, row->stream.last);
    write_varint(&w, ctx->a->time_ms);
    TRY(w.err);
    TRY(stream_rotate_msg_ids(handle));
    struct stream_row_key key;
    msg_id_generation_key(&key, handle, row->generation);
    row->ids++;
    /* Each new ID allows one more garbage row to be deleted, so old IDs are removed as fast as new
     * IDs arrive, independently of ticks. */
    ctx->garbage_rows++;
    return table_put(ctx->a->txn, TABLE_STREAM_PARTS, stream_key_add_bytes(&key, id),
                     buf_bytes(&ctx->row));
}

static enum err get_last_msg_id(struct stream_opened_for_apply *handle, struct bytes *ret_id)
{
    *ret_id = handle->has_new_id ? buf_bytes(&handle->last_id) : BYTES_LITERAL("");
    if (handle->row.last_id_len == 0 || handle->has_new_id) {
        return ERR_OK;
    }
    struct stream_row_key key;
    enum err err = table_get(
        handle->ctx->a->txn, TABLE_STREAM_PARTS,
        stream_key_begin_with_id(&key, handle->row.stream.id, STREAM_OWN_LAST_ID), ret_id);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* ---- admission checks (a passing check leaves the result unchanged) -------------------------- */

struct incoming_message {
    struct stream_opened_for_apply *handle;
    const struct stream_publish *publish;
    struct bytes stored;
    uint32_t size; /* 2 * stored size, plus 1 if the message has headers */
    struct stream_cached_subject *subject;
    struct stream_op_result *result;
};

static enum err reject_wrong_last_seq(const struct incoming_message *m, uint64_t last)
{
    struct buf *text = &m->handle->ctx->text;
    buf_clear(text);
    return stream_reject_formatted(
        m->result, 400, STREAM_E_WRONG_SEQUENCE, text,
        buf_printf(text, "wrong last sequence: %llu", (unsigned long long)last));
}

static enum err check_expected_msg_id(const struct incoming_message *m)
{
    struct buf *text = &m->handle->ctx->text;
    struct bytes id;
    enum err err = get_last_msg_id(m->handle, &id);
    if (err != ERR_OK || bytes_eq(id, m->publish->expected_msg_id)) {
        return err;
    }
    id.len = min_u64(id.len, ID_SHOWN_MAX);
    buf_clear(text);
    return stream_reject_formatted(m->result, 400, STREAM_E_WRONG_MSG_ID, text,
                                   buf_printf(text, "wrong last msg ID: %.*s", BYTES_PRINT(id)));
}

/* Finds the last sequence number of the publish's expected_filter, or 0 if no message matches.
 * Returns ERR_INCOMPLETE if the Raft entry has examined too many subjects. */
static __attribute__((noinline)) enum err find_last_seq_of_filter(const struct incoming_message *m,
                                                                  uint64_t *ret_last)
{
    struct stream_apply_ctx *ctx = m->handle->ctx;
    const struct bytes filter = m->publish->expected_filter;
    struct stream_last_message_search search = {.rows = EXPECTATION_ROWS - ctx->expectation_rows};
    enum err err = stream_flush_cache(m->handle);
    if (err == ERR_OK && filter.len <= STREAM_SUBJECT_MAX && subject_is_filter(filter)) {
        err = stream_search_last_seq(ctx->a->txn, &m->handle->row.stream, filter, &search);
    }
    ctx->expectation_rows = EXPECTATION_ROWS - search.rows;
    *ret_last = search.found;
    return err;
}

static enum err check_expected_subject_seq(const struct incoming_message *m)
{
    uint64_t last = m->subject->state.last;
    enum err err = m->publish->expected_filter.len > 0 ? find_last_seq_of_filter(m, &last) : ERR_OK;
    if (err == ERR_INCOMPLETE) {
        return stream_reject_busy(m->result);
    }
    TRY(err);
    return last != m->publish->expected_subject_last ? reject_wrong_last_seq(m, last) : ERR_OK;
}

static enum err check_publish_headers(const struct incoming_message *m)
{
    const struct stream_publish *p = m->publish;
    struct stream_opened_for_apply *handle = m->handle;
    if (p->expected_stream.len > 0 && !bytes_eq(p->expected_stream, handle->config.name)) {
        return stream_reject(m->result, 400, STREAM_E_WRONG_STREAM,
                             "expected stream does not match");
    }
    enum err err =
        p->msg_id.len > 0 ? find_duplicate_msg_id(handle, p->msg_id, &m->result->value) : ERR_OK;
    m->result->flag = m->result->value > 0;
    if (err != ERR_OK || m->result->flag) {
        return err;
    }
    err = p->expects_subject_last ? check_expected_subject_seq(m) : ERR_OK;
    if (err != ERR_OK || m->result->error != 0) {
        return err;
    }
    if (p->expects_last && p->expected_last != handle->row.stream.last) {
        return reject_wrong_last_seq(m, handle->row.stream.last);
    }
    err = p->expected_msg_id.len > 0 ? check_expected_msg_id(m) : ERR_OK;
    if (err != ERR_OK || m->result->error != 0 || p->rollup == STREAM_ROLLUP_NONE) {
        return err;
    }
    if (!handle->config.allow_rollup) {
        return stream_reject(m->result, 500, STREAM_E_ROLLUP_FAILED, "rollup not permitted");
    }
    return p->rollup == STREAM_ROLLUP_INVALID
               ? stream_reject(m->result, 500, STREAM_E_ROLLUP_FAILED, "rollup value invalid")
               : ERR_OK;
}

static enum err check_imported_message_seq(const struct incoming_message *m)
{
    const struct stream_publish *p = m->publish;
    uint64_t last = m->handle->row.stream.last;
    if (p->copy_sequence > STREAM_SEQUENCE_MAX) {
        return stream_reject_malformed(m->result);
    }
    if (m->handle->row.has_own_messages != 0) {
        return stream_reject_import_conflict(m->result);
    }
    if (p->copy_sequence <= last) {
        *m->result = (struct stream_op_result){.flag = true, .value = p->copy_sequence};
        return ERR_OK;
    }
    return p->expects_last && p->expected_last != last ? reject_wrong_last_seq(m, last) : ERR_OK;
}

static enum err subject_oldest_message_bytes(const struct incoming_message *m, uint64_t *ret_weight)
{
    uint64_t oldest = 0;
    struct stream_cached_meta_page *slot = NULL;
    stream_mark_dirty(m->handle, 0);
    TRY(stream_mark_subject_dirty(m->handle, m->subject));
    TRY(stream_subject_oldest_seq(m->handle, m->subject, &oldest));
    TRY(stream_load_meta_page_at_or_after(m->handle, oldest / STREAM_RANGE, &slot));
    *ret_weight = stream_msg_accounted_bytes(m->handle, slot->range.sizes[oldest % STREAM_RANGE]);
    return ERR_OK;
}

static enum err check_stream_limits(const struct incoming_message *m)
{
    const struct stream_config *config = &m->handle->config;
    const struct stream *stream = &m->handle->row.stream;
    bool replaces =
        config->max_per_subject > 0 && m->subject->state.messages >= config->max_per_subject;
    uint64_t bytes =
        stream_msg_accounted_bytes(m->handle, m->size) + (config->discard_new ? stream->bytes : 0);
    uint64_t freed = 0;
    if (config->discard_new_per_subject && replaces) {
        return stream_reject(m->result, 503, STREAM_E_STORE_FAILED,
                             "maximum messages per subject exceeded");
    }
    if (config->discard_new && !replaces && config->max_messages > 0 &&
        stream->messages >= config->max_messages) {
        return stream_reject(m->result, 503, STREAM_E_STORE_FAILED, "maximum messages exceeded");
    }
    if (config->max_bytes == 0 || bytes <= config->max_bytes) {
        return ERR_OK;
    }
    enum err err =
        config->discard_new && replaces ? subject_oldest_message_bytes(m, &freed) : ERR_OK;
    if (err == ERR_INCOMPLETE) {
        return stream_reject_busy(m->result);
    }
    if (err == ERR_OK && bytes - freed > config->max_bytes) {
        return stream_reject(m->result, 503, STREAM_E_STORE_FAILED, "maximum bytes exceeded");
    }
    return err;
}

static enum err check_admission(const struct incoming_message *m)
{
    const struct stream_message *message = &m->publish->message;
    const struct stream_config *config = &m->handle->config;
    if (m->subject->state.number == 0 && !subject_is_filter(message->subject)) {
        return stream_reject_malformed(m->result);
    }
    if (config->sealed) {
        return stream_reject_sealed(m->result);
    }
    if (config->is_mirror && m->publish->copy_sequence == 0) {
        return stream_reject(m->result, 400, STREAM_E_BAD_REQUEST,
                             "a mirror stores only the messages of its origin");
    }
    if (m->publish->ttl_s > 0 && !stream_allows_msg_ttl(config)) {
        return stream_reject(m->result, 400, STREAM_E_TTL_DISABLED, "per-message TTL is disabled");
    }
    enum err err =
        m->publish->copy_sequence > 0 ? check_imported_message_seq(m) : check_publish_headers(m);
    if (err != ERR_OK || m->result->error != 0 || m->result->flag) {
        return err;
    }
    if (config->max_message_size > 0 &&
        message->headers.len + message->data.len > config->max_message_size) {
        return stream_reject(m->result, 400, STREAM_E_MESSAGE_SIZE,
                             "message size exceeds maximum allowed");
    }
    return check_stream_limits(m);
}

/* ---- storing the message --------------------------------------------------------------------- */

static void add_to_subject_state(struct stream_opened_for_apply *handle,
                                 struct stream_cached_subject *cached, uint64_t sequence)
{
    struct stream *stream = &handle->row.stream;
    struct stream_subject_state *state = &cached->state;
    if (state->messages == 0) {
        size_t len = min_u64(cached->name_len, STREAM_COMMON_MAX);
        if (stream->subjects++ == 0) {
            memcpy(stream->common, cached->name, len);
            stream->common_len = (uint8_t)len;
        }
        uint8_t same = 0;
        while (same < min_u64(len, stream->common_len) &&
               stream->common[same] == cached->name[same]) {
            same++;
        }
        stream->common_len = same;
    }
    if (state->head_count == state->messages) {
        bool listed = state->head_count < stream_oldest_seq_list_capacity(handle);
        if (listed) {
            state->heads[state->head_count++] = sequence;
        }
        state->rest = listed ? sequence + 1 : sequence;
    }
    state->messages++;
    state->last = sequence;
}

enum err stream_append_msg_meta(struct stream_opened_for_apply *handle,
                                struct stream_cached_subject *cached, uint64_t sequence,
                                uint32_t size, uint64_t time_ns)
{
    struct stream *stream = &handle->row.stream;
    struct stream_cached_meta_page *slot = NULL;
    uint64_t at = sequence % STREAM_RANGE;
    TRY(stream_mark_subject_dirty(handle, cached));
    TRY(stream_load_meta_page_to_append(handle, sequence / STREAM_RANGE, &slot));
    slot->dirty = true;
    slot->range.live[at / 64] |= UINT64_C(1) << at % 64;
    slot->range.subjects[at] = cached->state.number;
    slot->range.sizes[at] = size;
    slot->range.times_ns[at] = time_ns;
    add_to_subject_state(handle, cached, sequence);
    if (stream->messages++ == 0) {
        stream->first = sequence;
        stream->first_ns = time_ns;
    }
    stream->bytes += stream_msg_accounted_bytes(handle, size);
    stream->last = max_u64(stream->last, sequence);
    stream_mark_dirty(handle, STREAM_CHANGE_STORED);
    return ERR_OK;
}

/* Appends the message with the stream's next sequence number, and passes its payload to
 * apply_sink.message. */
static enum err append_message(const struct incoming_message *m, uint64_t time_ns)
{
    const struct stream *stream = &m->handle->row.stream;
    struct apply_sink *sink = m->handle->ctx->a->changes;
    const struct apply_message message = {stream->id, stream->born, stream->last + 1, m->stored};
    enum err err = stream_append_msg_meta(m->handle, m->subject, message.seq, m->size, time_ns);
    if (err == ERR_OK && sink != NULL && sink->message != NULL) {
        sink->message(sink, &message);
    }
    return err;
}

static enum err append_and_enforce_limits(struct incoming_message *m, uint64_t time_ns)
{
    struct stream_opened_for_apply *handle = m->handle;
    const struct stream_publish *p = m->publish;
    enum stream_rollup rollup = handle->config.allow_rollup ? p->rollup : STREAM_ROLLUP_NONE;
    if (rollup == STREAM_ROLLUP_ALL) {
        TRY(stream_remove_all(handle));
        TRY(stream_load_subject(handle, p->message.subject, &m->subject));
    }
    TRY(append_message(m, time_ns));
    if (p->ttl_s > 0) {
        TRY(stream_ttl_add(handle, p->ttl_s));
    }
    if (p->is_marker) {
        m->subject->state.marker = handle->row.stream.last;
    } else if (handle->config.marker_ttl_ns > 0 && stream_is_tombstone(p->message.headers)) {
        m->subject->state.tombstone = handle->row.stream.last;
    }
    if (rollup == STREAM_ROLLUP_SUBJECT) {
        m->subject->state.floor = handle->row.stream.last;
    }
    TRY(stream_enforce_subject_limit(handle, m->subject, -STREAM_EVICTION_BUDGET));
    return stream_enforce_limits(handle, -STREAM_EVICTION_BUDGET);
}

/* True if storing this message temporarily cannot cause the loss of another message, should it turn
 * out that no consumer is interested in it. */
static bool can_defer_interest_check(const struct incoming_message *m)
{
    const struct stream_config *config = &m->handle->config;
    return m->publish->move_from_stream == 0 && m->publish->rollup == STREAM_ROLLUP_NONE &&
           (config->discard_new || (config->max_messages == 0 && config->max_bytes == 0));
}

uint64_t stream_next_message_time_ns(const struct stream_opened_for_apply *handle)
{
    return max_u64(handle->row.stream.last_ns + STEP_NS, handle->ctx->now_ns);
}

static enum err accept_message(struct incoming_message *m)
{
    struct stream_opened_for_apply *handle = m->handle;
    struct stream *stream = &handle->row.stream;
    const struct stream_publish *p = m->publish;
    uint64_t now_ns = handle->ctx->now_ns;
    bool wanted = true;
    enum err err = ERR_OK;
    if (handle->config.retention == STREAM_INTEREST && p->copy_sequence == 0) {
        err = stream_has_interest(handle, p->message.subject, can_defer_interest_check(m), &wanted);
    }
    if (err == ERR_INCOMPLETE) {
        return stream_reject_busy(m->result);
    }
    TRY(err);
    if (!wanted && p->move_from_stream > 0) {
        return stream_reject(m->result, 503, STREAM_E_STORE_FAILED,
                             "no consumer wants the message");
    }
    TRY(stream_end_epoch_if_restored(handle));
    if (p->copy_sequence > 0) {
        stream_advance_last_seq(handle, p->copy_sequence - 1);
        /* The clock of a mirror's origin may be slightly ahead of this group's clock. */
        uint64_t latest_ns = now_ns + (handle->config.is_mirror ? CLK_S(60) : 0);
        stream->last_ns = max_u64(stream->last_ns, min_u64(p->copy_time_ns, latest_ns));
    } else {
        handle->row.has_own_messages = 1;
        stream->last_ns = stream_next_message_time_ns(handle);
    }
    m->result->value = stream->last + 1;
    if (wanted) {
        TRY(append_and_enforce_limits(m, stream->last_ns));
    } else {
        stream_advance_last_seq(handle, m->result->value);
    }
    return record_msg_id(handle, p->msg_id);
}

static enum err publish_encoded_message(struct stream_opened_for_apply *handle,
                                        const struct stream_publish *publish, struct bytes stored,
                                        struct stream_op_result *result)
{
    struct incoming_message m = {
        .handle = handle,
        .publish = publish,
        .stored = stored,
        .size = (uint32_t)stored.len * 2 + (publish->message.headers.len > 0 ? 1 : 0),
        .result = result,
    };
    TRY(stream_evict_subjects_if_cache_full(handle->ctx));
    TRY(stream_load_subject(handle, publish->message.subject, &m.subject));
    TRY(check_admission(&m));
    if (result->error != 0 || result->flag) {
        return ERR_OK;
    }
    uint64_t previous = m.subject->state.last;
    TRY(accept_message(&m));
    if (result->error == 0 && publish->wants_previous) {
        buf_clear(&handle->ctx->text);
        TRY(buf_append(&handle->ctx->text, bytes_of(&previous, sizeof(previous))));
        result->more = buf_bytes(&handle->ctx->text);
    }
    return ERR_OK;
}

static enum err move_message_between_streams(struct stream_opened_for_apply *handle,
                                             const struct stream_publish *publish,
                                             struct bytes stored, struct stream_op_result *result)
{
    struct stream_opened_for_apply *source = NULL;
    struct stream_msg_meta item;
    enum err err = stream_handle_get(handle->ctx, publish->move_from_stream, &source);
    if (err == ERR_NOT_FOUND || source == handle) {
        return source == handle ? stream_reject_malformed(result) : stream_reject_not_found(result);
    }
    TRY(err);
    TRY(stream_check_delete_msg(source, publish->move_from_seq, &item, result));
    if (result->error != 0 || result->again) {
        return ERR_OK;
    }
    TRY(publish_encoded_message(handle, publish, stored, result));
    return result->error == 0 && !result->flag ? stream_remove_message(source, &item, false)
                                               : ERR_OK;
}

enum err stream_publish_apply(struct stream_opened_for_apply *handle, struct bytes body,
                              struct stream_op_result *result)
{
    struct stream_publish publish;
    struct bytes stored;
    if (!stream_publish_decode(body, &publish, &stored)) {
        return stream_reject_malformed(result);
    }
    return publish.move_from_stream > 0
               ? move_message_between_streams(handle, &publish, stored, result)
               : publish_encoded_message(handle, &publish, stored, result);
}

enum err stream_store_message(struct stream_opened_for_apply *handle,
                              const struct stream_publish *publish,
                              struct stream_op_result *ret_result)
{
    struct buf *letter = &handle->ctx->encoded_message;
    struct stream_publish copy = *publish;
    CHECK(publish->move_from_stream == 0);
    *ret_result = (struct stream_op_result){.error = 0};
    if (!stream_publish_fits(publish)) {
        return stream_reject(ret_result, 400, STREAM_E_MESSAGE_SIZE,
                             "message size exceeds maximum allowed");
    }
    struct writer w = writer_of_cleared_buf(letter);
    stream_message_write(&w, &publish->message);
    if (w.err != ERR_OK || !stream_message_decode(buf_bytes(letter), &copy.message)) {
        return stream_reject_malformed(ret_result);
    }
    return publish_encoded_message(handle, &copy, buf_bytes(letter), ret_result);
}
