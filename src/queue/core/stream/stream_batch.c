/* Encodes and decodes stream operations and their results.
 *
 * Numbers are varints. Operation bodies:
 *   publish:    flag bits | the optional fields that the bits select, in order | the stored form
 *   configure:  directory entry
 *   purge:      filter blob | below | keep | from | purged
 *   erase, skip: sequence
 *   relay:      the numbers of struct stream_relay | history | {length u32 | a publish body} ...
 *   epoch:      ID
 *   drop, tick: empty
 * Result:
 *   flag bits u8 | value | if rejected: error u16, status u16 | `more` blob, if not empty
 *
 * If `again` is set, `more` is the body of the continuation. An empty `more` means that the
 * original body is used again. */
#include "stream/stream_priv.h"
#include "text/text.h"

enum {
    ROLLUP_BITS = 3,
    HAS_MSG_ID = 4,
    HAS_STREAM = 8,
    HAS_LAST_ID = 16,
    HAS_LAST = 32,
    HAS_SUBJECT_LAST = 64,
    HAS_COPY = 128,
    HAS_TAKE = 256,
    ASKS_PREVIOUS = 512,
    PUBLISH_BITS = 1023
};

enum {
    RESULT_FLAG = 1,
    RESULT_REFUSED = 2,
    RESULT_MORE = 4,
    RESULT_AGAIN = 8
};

enum {
    BATCH_KEEP = 256 * 1024, /* buffer capacity kept when a large batch is cleared */
    OP_HEAD_MAX = 1 + 1 + 10 + 4
};

/* ---- results --------------------------------------------------------------------------------- */

void stream_result_write(struct writer *w, const struct stream_result *result)
{
    write_u8(w, (uint8_t)((result->flag ? RESULT_FLAG : 0) | (result->again ? RESULT_AGAIN : 0) |
                          (result->error != 0 ? RESULT_REFUSED : 0) |
                          (result->more.len > 0 ? RESULT_MORE : 0)));
    write_varint(w, result->value);
    if (result->error != 0) {
        write_u16(w, result->error);
        write_u16(w, result->status);
    }
    if (result->more.len > 0) {
        write_blob(w, result->more);
    }
}

bool stream_result_next(struct reader *reply, struct stream_result *ret_result)
{
    uint8_t bits = read_u8(reply);
    struct stream_result result = {.flag = (bits & RESULT_FLAG) != 0,
                                   .again = (bits & RESULT_AGAIN) != 0,
                                   .value = read_varint(reply)};
    if ((bits & RESULT_REFUSED) != 0) {
        result.error = read_u16(reply);
        result.status = read_u16(reply);
    }
    if ((bits & RESULT_MORE) != 0) {
        result.more = read_blob(reply, reader_left(reply));
    }
    if (reader_ok(reply)) {
        *ret_result = result;
    }
    return reader_ok(reply);
}

enum err stream_refuse(struct stream_result *result, uint16_t status, uint16_t error,
                       const char *text)
{
    *result = (struct stream_result){.error = error, .status = status, .more = bytes_of_str(text)};
    return ERR_OK;
}

enum err stream_refuse_printed(struct stream_result *result, uint16_t status, uint16_t error,
                               const struct buf *text, enum err printed)
{
    *result = (struct stream_result){.error = error, .status = status, .more = buf_bytes(text)};
    return printed;
}

enum err stream_refuse_malformed(struct stream_result *result)
{
    return stream_refuse(result, 400, STREAM_E_BAD_REQUEST, "bad request");
}

enum err stream_refuse_sealed(struct stream_result *result)
{
    return stream_refuse(result, 400, STREAM_E_SEALED, "invalid operation on sealed stream");
}

enum err stream_refuse_copy(struct stream_result *result)
{
    return stream_refuse(result, 400, STREAM_E_WRONG_SEQUENCE,
                         "the stream has messages of its own");
}

enum err stream_refuse_missing(struct stream_result *result)
{
    return stream_refuse(result, 404, STREAM_E_NOT_FOUND, "stream not found");
}

enum err stream_refuse_busy(struct stream_result *result)
{
    return stream_refuse(result, 503, STREAM_E_UNAVAILABLE,
                         "JetStream system temporarily unavailable");
}

/* ---- messages -------------------------------------------------------------------------------- */

void stream_message_write(struct writer *w, const struct stream_message *message)
{
    write_u16(w, (uint16_t)message->subject.len);
    write_u16(w, (uint16_t)message->headers.len);
    write_raw(w, message->subject);
    write_raw(w, message->headers);
    write_raw(w, message->data);
}

bool stream_message_decode(struct bytes stored, struct stream_message *ret_message)
{
    if (stored.len < STREAM_STORED_HEAD) {
        return false;
    }
    size_t subject_len = get_u16(stored.data);
    size_t headers_len = get_u16(stored.data + 2);
    size_t data_at = STREAM_STORED_HEAD + subject_len + headers_len;
    if (subject_len == 0 || data_at > stored.len) {
        return false;
    }
    ret_message->subject = bytes_of(stored.data + STREAM_STORED_HEAD, subject_len);
    ret_message->headers = bytes_of(stored.data + STREAM_STORED_HEAD + subject_len, headers_len);
    ret_message->data = bytes_from(stored, data_at);
    return true;
}

/* Parses an expected sequence number from a header. A value that is not a number yields UINT64_MAX,
 * which never matches. */
static uint64_t expectation_of(struct bytes value)
{
    uint64_t sequence = 0;
    return text_parse_u64(value, &sequence) == ERR_OK ? sequence : UINT64_MAX;
}

void stream_publish_header(struct stream_publish *publish, struct bytes name, struct bytes value)
{
    if (value.len == 0 || !bytes_has_prefix(name, BYTES_LITERAL("Nats-"))) {
        return;
    }
    if (bytes_eq_str(name, "Nats-Msg-Id")) {
        publish->msg_id = value;
    } else if (bytes_eq_str(name, "Nats-Expected-Stream")) {
        publish->expected_stream = value;
    } else if (bytes_eq_str(name, "Nats-Expected-Last-Msg-Id")) {
        publish->expected_msg_id = value;
    } else if (bytes_eq_str(name, "Nats-Expected-Last-Sequence")) {
        publish->expects_last = true;
        publish->expected_last = expectation_of(value);
    } else if (bytes_eq_str(name, "Nats-Expected-Last-Subject-Sequence")) {
        publish->expects_subject_last = true;
        publish->expected_subject_last = expectation_of(value);
    } else if (bytes_eq_str(name, "Nats-Rollup")) {
        publish->rollup = bytes_eq_nocase(value, BYTES_LITERAL("sub"))   ? STREAM_ROLLUP_SUBJECT
                          : bytes_eq_nocase(value, BYTES_LITERAL("all")) ? STREAM_ROLLUP_ALL
                                                                         : STREAM_ROLLUP_INVALID;
    } else if (bytes_eq_str(name, "Nats-Expected-Last-Subject-Sequence-Subject")) {
        publish->expects_of_other = true;
    } else if (bytes_eq_str(name, "Nats-TTL")) {
        publish->asks_ttl = true;
    }
}

bool stream_publish_fits(const struct stream_publish *publish)
{
    const struct stream_message *message = &publish->message;
    return message->subject.len <= STREAM_SUBJECT_MAX &&
           message->headers.len <= STREAM_HEADERS_MAX &&
           message->headers.len + message->data.len <= STREAM_MESSAGE_MAX &&
           publish->msg_id.len <= STREAM_MSG_ID_MAX &&
           publish->expected_stream.len <= STREAM_HEADERS_MAX &&
           publish->expected_msg_id.len <= STREAM_HEADERS_MAX;
}

bool stream_publish_decode(struct bytes body, struct stream_publish *ret_publish,
                           struct bytes *ret_stored)
{
    struct reader r = reader_of(body);
    uint64_t bits = read_varint(&r);
    struct stream_publish *p = ret_publish;
    *p = (struct stream_publish){.rollup = (enum stream_rollup)(bits & ROLLUP_BITS),
                                 .asks_previous = (bits & ASKS_PREVIOUS) != 0,
                                 .expects_last = (bits & HAS_LAST) != 0,
                                 .expects_subject_last = (bits & HAS_SUBJECT_LAST) != 0};
    if ((bits & HAS_MSG_ID) != 0) {
        p->msg_id = read_blob(&r, body.len);
    }
    if ((bits & HAS_STREAM) != 0) {
        p->expected_stream = read_blob(&r, body.len);
    }
    if ((bits & HAS_LAST_ID) != 0) {
        p->expected_msg_id = read_blob(&r, body.len);
    }
    p->expected_last = p->expects_last ? read_varint(&r) : 0;
    p->expected_subject_last = p->expects_subject_last ? read_varint(&r) : 0;
    if ((bits & HAS_COPY) != 0) {
        p->copy_sequence = read_varint(&r);
        p->copy_time_ns = read_varint(&r);
    }
    if ((bits & HAS_TAKE) != 0) {
        p->take_stream = read_varint(&r);
        p->take_sequence = read_varint(&r);
    }
    *ret_stored = read_raw(&r, reader_left(&r));
    return bits <= PUBLISH_BITS && stream_message_decode(*ret_stored, &p->message) &&
           stream_publish_fits(p);
}

static void publish_write(struct writer *w, const struct stream_publish *p)
{
    unsigned bits =
        (p->msg_id.len > 0 ? HAS_MSG_ID : 0u) | (p->expected_stream.len > 0 ? HAS_STREAM : 0u) |
        (p->expected_msg_id.len > 0 ? HAS_LAST_ID : 0u) | (p->expects_last ? HAS_LAST : 0u) |
        (p->expects_subject_last ? HAS_SUBJECT_LAST : 0u) | (p->copy_sequence > 0 ? HAS_COPY : 0u) |
        (p->take_stream > 0 ? HAS_TAKE : 0u) | (p->asks_previous ? ASKS_PREVIOUS : 0u) |
        (unsigned)p->rollup;
    const struct bytes texts[] = {p->msg_id, p->expected_stream, p->expected_msg_id};
    write_varint(w, bits);
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        if (texts[i].len > 0) {
            write_blob(w, texts[i]);
        }
    }
    if (p->expects_last) {
        write_varint(w, p->expected_last);
    }
    if (p->expects_subject_last) {
        write_varint(w, p->expected_subject_last);
    }
    if (p->copy_sequence > 0) {
        write_varint(w, p->copy_sequence);
        write_varint(w, p->copy_time_ns);
    }
    if (p->take_stream > 0) {
        write_varint(w, p->take_stream);
        write_varint(w, p->take_sequence);
    }
    stream_message_write(w, &p->message);
}

void stream_purging_write(struct writer *w, const struct stream_purging *purging)
{
    write_blob(w, purging->purge.filter);
    write_varint(w, purging->purge.below);
    write_varint(w, purging->purge.keep);
    write_varint(w, purging->from);
    write_varint(w, purging->purged);
}

bool stream_purging_decode(struct bytes body, struct stream_purging *ret_purging)
{
    struct reader r = reader_of(body);
    ret_purging->purge.filter = read_blob(&r, STREAM_SUBJECT_MAX);
    ret_purging->purge.below = read_varint(&r);
    ret_purging->purge.keep = read_varint(&r);
    ret_purging->from = read_varint(&r);
    ret_purging->purged = read_varint(&r);
    return apply_body_whole(&r);
}

/* ---- batches --------------------------------------------------------------------------------- */

void stream_batch_init(struct stream_batch *batch)
{
    batch->count = 0;
    buf_init(&batch->body, STREAM_BATCH_BYTES);
}

void stream_batch_done(struct stream_batch *batch)
{
    buf_done(&batch->body);
}

void stream_batch_clear(struct stream_batch *batch)
{
    batch->count = 0;
    buf_recycle(&batch->body, BATCH_KEEP);
}

struct op_draft {
    struct stream_batch *batch;
    struct writer w;
    size_t before;
    size_t body_at;
};

static struct op_draft draft_begin(struct stream_batch *batch, uint8_t op, uint64_t stream)
{
    struct op_draft draft = {batch, writer_of(&batch->body), batch->body.len, 0};
    draft.w.err = batch->count < STREAM_BATCH_OPS ? ERR_OK : ERR_FULL;
    if (batch->count == 0) {
        write_u8(&draft.w, APPLY_BODY_VERSION);
    }
    write_u8(&draft.w, op);
    write_varint(&draft.w, stream);
    write_u32(&draft.w, 0);
    draft.body_at = batch->body.len;
    return draft;
}

static enum err draft_end(const struct op_draft *draft)
{
    struct buf *body = &draft->batch->body;
    if (draft->w.err != ERR_OK) {
        body->len = draft->before;
        return draft->w.err;
    }
    put_u32(body->data + draft->body_at - sizeof(uint32_t), (uint32_t)(body->len - draft->body_at));
    draft->batch->count++;
    return ERR_OK;
}

enum err stream_write(struct stream_batch *batch, uint8_t op, uint64_t stream, struct bytes body)
{
    if (body.len > STREAM_BATCH_BYTES - OP_HEAD_MAX) {
        return ERR_TOO_LARGE;
    }
    struct op_draft draft = draft_begin(batch, op, stream);
    write_raw(&draft.w, body);
    return draft_end(&draft);
}

struct reader stream_batch_reader(const struct stream_batch *batch)
{
    struct reader r = reader_of(buf_bytes(&batch->body));
    (void)read_u8(&r);
    return r;
}

struct stream_operation stream_operation_read(struct reader *r)
{
    struct stream_operation o = {.op = read_u8(r)};
    o.stream = read_varint(r);
    o.body.len = read_u32(r);
    o.body.data = reader_take(r, o.body.len);
    return o;
}

enum err stream_write_again(struct stream_batch *batch, const struct stream_operation *operation,
                            const struct stream_result *result)
{
    return stream_write(batch, operation->op, operation->stream,
                        result->more.len > 0 ? result->more : operation->body);
}

enum err stream_write_publish(struct stream_batch *batch, uint64_t stream,
                              const struct stream_publish *publish)
{
    if (!stream_publish_fits(publish)) {
        return ERR_TOO_LARGE;
    }
    struct op_draft draft = draft_begin(batch, STREAM_OP_PUBLISH, stream);
    publish_write(&draft.w, publish);
    return draft_end(&draft);
}

void stream_relay_add(struct writer *w, const struct stream_publish *publish)
{
    write_u32(w, 0);
    size_t at = w->to->len;
    publish_write(w, publish);
    if (w->err == ERR_OK) {
        put_u32(w->to->data + at - sizeof(uint32_t), (uint32_t)(w->to->len - at));
    }
}

enum err stream_write_relay(struct stream_batch *batch, uint64_t stream,
                            const struct stream_relay *relay)
{
    const uint64_t numbers[] = {relay->version, relay->index, relay->origin,
                                relay->after,   relay->upto,  relay->lag};
    struct op_draft draft = draft_begin(batch, STREAM_OP_RELAY, stream);
    for (size_t i = 0; i < COUNT_OF(numbers); i++) {
        write_varint(&draft.w, numbers[i]);
    }
    stream_history_write(&draft.w, &relay->history);
    write_raw(&draft.w, relay->messages);
    return draft_end(&draft);
}

enum err stream_write_epoch(struct stream_batch *batch, uint64_t stream, uint64_t epoch)
{
    struct op_draft draft = draft_begin(batch, STREAM_OP_EPOCH, stream);
    write_varint(&draft.w, epoch);
    return draft_end(&draft);
}

enum err stream_write_configure(struct stream_batch *batch, const struct stream_entry *entry)
{
    struct op_draft draft = draft_begin(batch, STREAM_OP_CONFIGURE, entry->id);
    stream_entry_write(&draft.w, entry);
    return draft_end(&draft);
}

enum err stream_write_drop(struct stream_batch *batch, uint64_t stream)
{
    return stream_write(batch, STREAM_OP_DROP, stream, bytes_of(NULL, 0));
}

enum err stream_write_purge(struct stream_batch *batch, uint64_t stream,
                            const struct stream_purge *purge)
{
    if (purge->filter.len > STREAM_SUBJECT_MAX) {
        return ERR_TOO_LARGE;
    }
    struct op_draft draft = draft_begin(batch, STREAM_OP_PURGE, stream);
    stream_purging_write(&draft.w, &(struct stream_purging){.purge = *purge});
    return draft_end(&draft);
}

static enum err write_sequence_op(struct stream_batch *batch, uint8_t op, uint64_t stream,
                                  uint64_t sequence)
{
    struct op_draft draft = draft_begin(batch, op, stream);
    write_varint(&draft.w, sequence);
    return draft_end(&draft);
}

enum err stream_write_erase(struct stream_batch *batch, uint64_t stream, uint64_t sequence)
{
    return write_sequence_op(batch, STREAM_OP_ERASE, stream, sequence);
}

enum err stream_write_skip(struct stream_batch *batch, uint64_t stream, uint64_t last)
{
    return write_sequence_op(batch, STREAM_OP_SKIP, stream, last);
}

enum err stream_write_tick(struct stream_batch *batch)
{
    return stream_write(batch, STREAM_OP_TICK, 0, bytes_of(NULL, 0));
}
