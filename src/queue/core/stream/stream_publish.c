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
    ID_SHOWN_MAX = 200
};

/* ---- message IDs for deduplication ----------------------------------------------------------- */

static struct bytes generation_key(struct stream_key *key, const struct stream_open *open,
                                   uint64_t generation)
{
    stream_key_own(key, open->row.stream.id, STREAM_OWN_IDS);
    return stream_key_u64(key, generation);
}

static clk_ms window_ms_of(const struct stream_open *open)
{
    return (open->config.duplicate_window_ns - 1) / STREAM_NS_PER_MS + 1;
}

clk_ms stream_ids_due(const struct stream_open *open)
{
    const struct stream_row *row = &open->row;
    return row->ids + row->ids_before == 0
               ? UINT64_MAX
               : row->generation_ms + max_u64(window_ms_of(open), GENERATION_MIN_MS);
}

enum err stream_ids_age(struct stream_open *open)
{
    struct stream_row *row = &open->row;
    struct apply *a = open->work->a;
    if (a->time_ms < stream_ids_due(open) && row->ids < STREAM_MSG_IDS) {
        return ERR_OK;
    }
    struct stream_key key;
    struct bytes prefix = generation_key(&key, open, row->generation - 1);
    bool leaves = row->ids_before > 0;
    row->generation++;
    row->generation_ms = a->time_ms;
    row->ids_before = row->ids;
    row->ids = 0;
    stream_note(open, 0);
    return leaves ? stream_garbage_add(a->txn, TABLE_STREAM_PARTS, prefix) : ERR_OK;
}

/* Finds the sequence number of the message published with this Nats-Msg-Id within the duplicate
 * window. Stores 0 if there is no such message. */
static enum err id_find(struct stream_open *open, struct bytes id, uint64_t *ret_sequence)
{
    const struct apply *a = open->work->a;
    const uint64_t counts[] = {open->row.ids, open->row.ids_before};
    *ret_sequence = 0;
    for (uint64_t age = 0; age < 2; age++) {
        struct stream_key key;
        struct bytes row = {NULL, 0};
        generation_key(&key, open, open->row.generation - age);
        enum err err = counts[age] == 0
                           ? ERR_NOT_FOUND
                           : table_get(a->txn, TABLE_STREAM_PARTS, stream_key_text(&key, id), &row);
        if (err == ERR_OK) {
            struct reader r = reader_of(row);
            uint64_t sequence = read_varint(&r);
            *ret_sequence = a->time_ms - read_varint(&r) < window_ms_of(open) ? sequence : 0;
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
static enum err id_note(struct stream_open *open, struct bytes id)
{
    struct stream_work *work = open->work;
    struct stream_row *row = &open->row;
    row->last_id_len = id.len;
    open->has_new_id = id.len > 0;
    if (id.len == 0) {
        return ERR_OK;
    }
    if (row->ids + row->ids_before == 0) {
        row->generation_ms = work->a->time_ms;
    }
    buf_clear(&open->last_id);
    buf_clear(&work->row);
    struct writer w = {&work->row, buf_append(&open->last_id, id)};
    write_varint(&w, row->stream.last);
    write_varint(&w, work->a->time_ms);
    TRY(w.err);
    TRY(stream_ids_age(open));
    struct stream_key key;
    generation_key(&key, open, row->generation);
    row->ids++;
    /* Each new ID allows one more garbage row to be deleted, so old IDs are removed as fast as new
     * IDs arrive, independently of ticks. */
    work->garbage_rows++;
    return table_put(work->a->txn, TABLE_STREAM_PARTS, stream_key_text(&key, id),
                     buf_bytes(&work->row));
}

static enum err id_of_last(struct stream_open *open, struct bytes *ret_id)
{
    *ret_id = open->has_new_id ? buf_bytes(&open->last_id) : BYTES_LITERAL("");
    if (open->row.last_id_len == 0 || open->has_new_id) {
        return ERR_OK;
    }
    struct stream_key key;
    enum err err = table_get(open->work->a->txn, TABLE_STREAM_PARTS,
                             stream_key_own(&key, open->row.stream.id, STREAM_OWN_LAST_ID), ret_id);
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

/* ---- admission checks (a passing check leaves the result unchanged) -------------------------- */

struct arrival {
    struct stream_open *open;
    const struct stream_publish *publish;
    struct bytes stored;
    uint32_t size; /* 2 * stored size, plus 1 if the message has headers */
    struct stream_held *held;
    struct stream_result *result;
};

static enum err refuse_sequence(const struct arrival *m, uint64_t last)
{
    struct buf *text = &m->open->work->text;
    buf_clear(text);
    return stream_refuse_printed(
        m->result, 400, STREAM_E_WRONG_SEQUENCE, text,
        buf_printf(text, "wrong last sequence: %llu", (unsigned long long)last));
}

static enum err judge_last_id(const struct arrival *m)
{
    struct buf *text = &m->open->work->text;
    struct bytes id;
    enum err err = id_of_last(m->open, &id);
    if (err != ERR_OK || bytes_eq(id, m->publish->expected_msg_id)) {
        return err;
    }
    id.len = min_u64(id.len, ID_SHOWN_MAX);
    buf_clear(text);
    return stream_refuse_printed(m->result, 400, STREAM_E_WRONG_MSG_ID, text,
                                 buf_printf(text, "wrong last msg ID: %.*s", BYTES_PRINT(id)));
}

static enum err judge_headers(const struct arrival *m)
{
    const struct stream_publish *p = m->publish;
    struct stream_open *open = m->open;
    if (p->expected_stream.len > 0 && !bytes_eq(p->expected_stream, open->config.name)) {
        return stream_refuse(m->result, 400, STREAM_E_WRONG_STREAM,
                             "expected stream does not match");
    }
    enum err err = p->msg_id.len > 0 ? id_find(open, p->msg_id, &m->result->value) : ERR_OK;
    m->result->flag = m->result->value > 0;
    if (err != ERR_OK || m->result->flag) {
        return err;
    }
    if (p->expects_subject_last && p->expected_subject_last != m->held->topic.last) {
        return refuse_sequence(m, m->held->topic.last);
    }
    if (p->expects_last && p->expected_last != open->row.stream.last) {
        return refuse_sequence(m, open->row.stream.last);
    }
    err = p->expected_msg_id.len > 0 ? judge_last_id(m) : ERR_OK;
    if (err != ERR_OK || m->result->error != 0 || p->rollup == STREAM_ROLLUP_NONE) {
        return err;
    }
    if (!open->config.allow_rollup) {
        return stream_refuse(m->result, 500, STREAM_E_ROLLUP_FAILED, "rollup not permitted");
    }
    return p->rollup == STREAM_ROLLUP_INVALID
               ? stream_refuse(m->result, 500, STREAM_E_ROLLUP_FAILED, "rollup value invalid")
               : ERR_OK;
}

static enum err judge_copy(const struct arrival *m)
{
    const struct stream_publish *p = m->publish;
    uint64_t last = m->open->row.stream.last;
    if (p->copy_sequence > STREAM_SEQUENCE_MAX) {
        return stream_refuse_malformed(m->result);
    }
    if (m->open->row.own != 0) {
        return stream_refuse_copy(m->result);
    }
    if (p->copy_sequence <= last) {
        *m->result = (struct stream_result){.flag = true, .value = p->copy_sequence};
        return ERR_OK;
    }
    return p->expects_last && p->expected_last != last ? refuse_sequence(m, last) : ERR_OK;
}

static enum err weigh_oldest(const struct arrival *m, uint64_t *ret_weight)
{
    uint64_t oldest = 0;
    struct stream_slot *slot = NULL;
    stream_note(m->open, 0);
    TRY(stream_held_change(m->open, m->held));
    TRY(stream_oldest_of(m->open, m->held, &oldest));
    TRY(stream_slot_from(m->open, oldest / STREAM_RANGE, &slot));
    *ret_weight = stream_weight(m->open, slot->range.sizes[oldest % STREAM_RANGE]);
    return ERR_OK;
}

static enum err judge_room(const struct arrival *m)
{
    const struct stream_config *config = &m->open->config;
    const struct stream *stream = &m->open->row.stream;
    bool replaces =
        config->max_per_subject > 0 && m->held->topic.messages >= config->max_per_subject;
    uint64_t bytes = stream_weight(m->open, m->size) + (config->discard_new ? stream->bytes : 0);
    uint64_t freed = 0;
    if (config->discard_new_per_subject && replaces) {
        return stream_refuse(m->result, 503, STREAM_E_STORE_FAILED,
                             "maximum messages per subject exceeded");
    }
    if (config->discard_new && !replaces && config->max_messages > 0 &&
        stream->messages >= config->max_messages) {
        return stream_refuse(m->result, 503, STREAM_E_STORE_FAILED, "maximum messages exceeded");
    }
    if (config->max_bytes == 0 || bytes <= config->max_bytes) {
        return ERR_OK;
    }
    enum err err = config->discard_new && replaces ? weigh_oldest(m, &freed) : ERR_OK;
    if (err == ERR_INCOMPLETE) {
        return stream_refuse_busy(m->result);
    }
    if (err == ERR_OK && bytes - freed > config->max_bytes) {
        return stream_refuse(m->result, 503, STREAM_E_STORE_FAILED, "maximum bytes exceeded");
    }
    return err;
}

static enum err judge_arrival(const struct arrival *m)
{
    const struct stream_message *message = &m->publish->message;
    const struct stream_config *config = &m->open->config;
    if (m->held->topic.number == 0 && !subject_is_filter(message->subject)) {
        return stream_refuse_malformed(m->result);
    }
    if (config->sealed) {
        return stream_refuse_sealed(m->result);
    }
    if (config->is_mirror && m->publish->copy_sequence == 0) {
        return stream_refuse(m->result, 400, STREAM_E_BAD_REQUEST,
                             "a mirror stores only the messages of its origin");
    }
    enum err err = m->publish->copy_sequence > 0 ? judge_copy(m) : judge_headers(m);
    if (err != ERR_OK || m->result->error != 0 || m->result->flag) {
        return err;
    }
    if (config->max_message_size > 0 &&
        message->headers.len + message->data.len > config->max_message_size) {
        return stream_refuse(m->result, 400, STREAM_E_MESSAGE_SIZE,
                             "message size exceeds maximum allowed");
    }
    return judge_room(m);
}

/* ---- storing the message --------------------------------------------------------------------- */

static void join_topic(struct stream_open *open, struct stream_held *held, uint64_t sequence)
{
    struct stream *stream = &open->row.stream;
    struct stream_topic *topic = &held->topic;
    if (topic->messages == 0) {
        size_t len = min_u64(held->name_len, STREAM_COMMON_MAX);
        if (stream->subjects++ == 0) {
            memcpy(stream->common, held->name, len);
            stream->common_len = (uint8_t)len;
        }
        uint8_t same = 0;
        while (same < min_u64(len, stream->common_len) &&
               stream->common[same] == held->name[same]) {
            same++;
        }
        stream->common_len = same;
    }
    if (topic->head_count == topic->messages) {
        bool listed = topic->head_count < stream_heads_wanted(open);
        if (listed) {
            topic->heads[topic->head_count++] = sequence;
        }
        topic->rest = listed ? sequence + 1 : sequence;
    }
    topic->messages++;
    topic->last = sequence;
}

enum err stream_append(struct stream_open *open, struct stream_held *held, uint64_t sequence,
                       uint32_t size, uint64_t time_ns)
{
    struct stream *stream = &open->row.stream;
    struct stream_slot *slot = NULL;
    uint64_t at = sequence % STREAM_RANGE;
    TRY(stream_held_change(open, held));
    TRY(stream_slot_last(open, sequence / STREAM_RANGE, &slot));
    slot->dirty = true;
    slot->range.live[at / 64] |= UINT64_C(1) << at % 64;
    slot->range.subjects[at] = held->topic.number;
    slot->range.sizes[at] = size;
    slot->range.times_ns[at] = time_ns;
    join_topic(open, held, sequence);
    if (stream->messages++ == 0) {
        stream->first = sequence;
        stream->first_ns = time_ns;
    }
    stream->bytes += stream_weight(open, size);
    stream->last = max_u64(stream->last, sequence);
    stream_note(open, STREAM_CHANGE_STORED);
    return ERR_OK;
}

/* Appends the message with the stream's next sequence number, and passes its payload to
 * apply_sink.message. */
static enum err append_message(const struct arrival *m, uint64_t time_ns)
{
    const struct stream *stream = &m->open->row.stream;
    struct apply_sink *sink = m->open->work->a->changes;
    const struct apply_message message = {stream->id, stream->born, stream->last + 1, m->stored};
    enum err err = stream_append(m->open, m->held, message.seq, m->size, time_ns);
    if (err == ERR_OK && sink != NULL && sink->message != NULL) {
        sink->message(sink, &message);
    }
    return err;
}

static enum err keep_message(struct arrival *m, uint64_t time_ns)
{
    struct stream_open *open = m->open;
    const struct stream_publish *p = m->publish;
    enum stream_rollup rollup = open->config.allow_rollup ? p->rollup : STREAM_ROLLUP_NONE;
    if (rollup == STREAM_ROLLUP_ALL) {
        TRY(stream_remove_all(open));
        TRY(stream_held_by_name(open, p->message.subject, &m->held));
    }
    TRY(append_message(m, time_ns));
    if (p->is_marker) {
        m->held->topic.marker = open->row.stream.last;
    } else if (open->config.marker_ttl_ns > 0 && stream_is_tombstone(p->message.headers)) {
        m->held->topic.tombstone = open->row.stream.last;
    }
    if (rollup == STREAM_ROLLUP_SUBJECT) {
        m->held->topic.floor = open->row.stream.last;
    }
    TRY(stream_trim_subject(open, m->held, -STREAM_OVERDRAFT));
    return stream_trim(open, -STREAM_OVERDRAFT);
}

/* True if storing this message temporarily cannot cause the loss of another message, should it turn
 * out that no consumer is interested in it. */
static bool is_harmless(const struct arrival *m)
{
    const struct stream_config *config = &m->open->config;
    return m->publish->take_stream == 0 && m->publish->rollup == STREAM_ROLLUP_NONE &&
           (config->discard_new || (config->max_messages == 0 && config->max_bytes == 0));
}

static enum err take_arrival(struct arrival *m)
{
    struct stream_open *open = m->open;
    struct stream *stream = &open->row.stream;
    const struct stream_publish *p = m->publish;
    uint64_t now_ns = open->work->now_ns;
    bool wanted = true;
    enum err err = ERR_OK;
    if (open->config.retention == STREAM_INTEREST && p->copy_sequence == 0) {
        err = stream_is_wanted(open, p->message.subject, is_harmless(m), &wanted);
    }
    if (err == ERR_INCOMPLETE) {
        return stream_refuse_busy(m->result);
    }
    TRY(err);
    if (!wanted && p->take_stream > 0) {
        return stream_refuse(m->result, 503, STREAM_E_STORE_FAILED,
                             "no consumer wants the message");
    }
    TRY(stream_history_check(open));
    if (p->copy_sequence > 0) {
        stream_skip_to(open, p->copy_sequence - 1);
        /* The clock of a mirror's origin may be slightly ahead of this group's clock. */
        uint64_t latest_ns = now_ns + (open->config.is_mirror ? CLK_S(60) : 0);
        stream->last_ns = max_u64(stream->last_ns, min_u64(p->copy_time_ns, latest_ns));
    } else {
        open->row.own = 1;
        stream->last_ns = max_u64(stream->last_ns + STEP_NS, now_ns);
    }
    m->result->value = stream->last + 1;
    if (wanted) {
        TRY(keep_message(m, stream->last_ns));
    } else {
        stream_skip_to(open, m->result->value);
    }
    return id_note(open, p->msg_id);
}

static enum err publish_stored(struct stream_open *open, const struct stream_publish *publish,
                               struct bytes stored, struct stream_result *result)
{
    struct arrival m = {
        .open = open,
        .publish = publish,
        .stored = stored,
        .size = (uint32_t)stored.len * 2 + (publish->message.headers.len > 0 ? 1 : 0),
        .result = result,
    };
    TRY(stream_make_room(open->work));
    TRY(stream_held_by_name(open, publish->message.subject, &m.held));
    TRY(judge_arrival(&m));
    if (result->error != 0 || result->flag) {
        return ERR_OK;
    }
    uint64_t previous = m.held->topic.last;
    TRY(take_arrival(&m));
    if (result->error == 0 && publish->asks_previous) {
        buf_clear(&open->work->text);
        TRY(buf_append(&open->work->text, bytes_of(&previous, sizeof(previous))));
        result->more = buf_bytes(&open->work->text);
    }
    return ERR_OK;
}

static enum err publish_moved(struct stream_open *open, const struct stream_publish *publish,
                              struct bytes stored, struct stream_result *result)
{
    struct stream_open *source = NULL;
    struct stream_item item;
    enum err err = stream_open_get(open->work, publish->take_stream, &source);
    if (err == ERR_NOT_FOUND || source == open) {
        return source == open ? stream_refuse_malformed(result) : stream_refuse_missing(result);
    }
    TRY(err);
    TRY(stream_judge_erase(source, publish->take_sequence, &item, result));
    if (result->error != 0 || result->again) {
        return ERR_OK;
    }
    TRY(publish_stored(open, publish, stored, result));
    return result->error == 0 && !result->flag ? stream_remove(source, &item, false) : ERR_OK;
}

enum err stream_publish_apply(struct stream_open *open, struct bytes body,
                              struct stream_result *result)
{
    struct stream_publish publish;
    struct bytes stored;
    if (!stream_publish_decode(body, &publish, &stored)) {
        return stream_refuse_malformed(result);
    }
    return publish.take_stream > 0 ? publish_moved(open, &publish, stored, result)
                                   : publish_stored(open, &publish, stored, result);
}

enum err stream_store(struct stream_open *open, const struct stream_publish *publish,
                      struct stream_result *ret_result)
{
    struct buf *letter = &open->work->letter;
    struct stream_publish copy = *publish;
    CHECK(publish->take_stream == 0);
    *ret_result = (struct stream_result){.error = 0};
    if (!stream_publish_fits(publish)) {
        return stream_refuse(ret_result, 400, STREAM_E_MESSAGE_SIZE,
                             "message size exceeds maximum allowed");
    }
    struct writer w = writer_from_start(letter);
    stream_message_write(&w, &publish->message);
    if (w.err != ERR_OK || !stream_message_decode(buf_bytes(letter), &copy.message)) {
        return stream_refuse_malformed(ret_result);
    }
    return publish_stored(open, &copy, buf_bytes(letter), ret_result);
}
