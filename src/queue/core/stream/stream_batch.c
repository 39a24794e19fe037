/* Encodes and decodes stream operations and their results.
 *
 * Numbers are varints. Operation bodies:
 *   publish:    flag bits | the optional fields that the bits select, in order | the stored form
 *   configure:  directory entry
 *   purge:      filter blob | below | keep | from | purged
 *   erase, skip: sequence
 *   relay:      the numbers of struct stream_copy_from_source_op | history | {length u32 | a
 *   publish body} ... epoch:      ID
 *   hold:       see stream_hold.c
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
    HAS_MOVE = 256,
    WANTS_PREVIOUS = 512,
    HAS_TTL = 1024, /* this bit and the next: since feature level 4 */
    HAS_FILTER = 2048,
    PUBLISH_BITS = 4095
};

enum {
    RESULT_FLAG = 1,
    RESULT_REJECTED = 2,
    RESULT_MORE = 4,
    RESULT_AGAIN = 8
};

enum {
    BATCH_KEEP = 256 * 1024, /* buffer capacity kept when a large batch is cleared */
    OP_HEAD_MAX = 1 + 1 + 10 + 4
};

/* ---- results --------------------------------------------------------------------------------- */

void stream_result_write(struct writer *w, const struct stream_op_result *result)
{
    write_u8(w, (uint8_t)((result->flag ? RESULT_FLAG : 0) | (result->again ? RESULT_AGAIN : 0) |
                          (result->error != 0 ? RESULT_REJECTED : 0) |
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

bool stream_result_next(struct reader *reply, struct stream_op_result *ret_result)
{
    uint8_t bits = read_u8(reply);
    struct stream_op_result result = {.flag = (bits & RESULT_FLAG) != 0,
                                      .again = (bits & RESULT_AGAIN) != 0,
                                      .value = read_varint(reply)};
    if ((bits & RESULT_REJECTED) != 0) {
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

enum err stream_reject(struct stream_op_result *result, uint16_t status, uint16_t error,
                       const char *text)
{
    *result =
        (struct stream_op_result){.error = error, .status = status, .more = bytes_of_str(text)};
    return ERR_OK;
}

enum err stream_reject_formatted(struct stream_op_result *result, uint16_t status, uint16_t error,
                                 const struct buf *text, enum err printed)
{
    *result = (struct stream_op_result){.error = error, .status = status, .more = buf_bytes(text)};
    return printed;
}

enum err stream_reject_malformed(struct stream_op_result *result)
{
    return stream_reject(result, 400, STREAM_E_BAD_REQUEST, "bad request");
}

enum err stream_reject_sealed(struct stream_op_result *result)
{
    return stream_reject(result, 400, STREAM_E_SEALED, "invalid operation on sealed stream");
}

enum err stream_reject_import_conflict(struct stream_op_result *result)
{
    return stream_reject(result, 400, STREAM_E_WRONG_SEQUENCE,
                         "the stream has messages of its own");
}

enum err stream_reject_not_found(struct stream_op_result *result)
{
    return stream_reject(result, 404, STREAM_E_NOT_FOUND, "stream not found");
}

enum err stream_reject_busy(struct stream_op_result *result)
{
    return stream_reject(result, 503, STREAM_E_UNAVAILABLE,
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
static uint64_t parse_expected_seq(struct bytes value)
{
    uint64_t sequence = 0;
    return text_parse_u64(value, &sequence) == ERR_OK ? sequence : UINT64_MAX;
}

/* Parses a Nats-TTL header: "never", seconds, or a Go duration. Returns 0 if the value is invalid
 * or less than a second. */
static uint64_t parse_ttl_s(struct bytes value)
{
    uint64_t number = 0;
    if (bytes_eq_nocase(value, BYTES_LITERAL("never"))) {
        return STREAM_TTL_NEVER;
    }
    if (text_parse_u64(value, &number) == ERR_OK) {
        return min_u64(number, INT64_MAX);
    }
    return text_parse_duration_ms(value, &number) == ERR_OK ? number / 1000 : 0;
}

void stream_publish_parse_header(struct stream_publish *publish, struct bytes name,
                                 struct bytes value)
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
        publish->expected_last = parse_expected_seq(value);
    } else if (bytes_eq_str(name, "Nats-Expected-Last-Subject-Sequence")) {
        publish->expects_subject_last = true;
        publish->expected_subject_last = parse_expected_seq(value);
    } else if (bytes_eq_str(name, "Nats-Rollup")) {
        publish->rollup = bytes_eq_nocase(value, BYTES_LITERAL("sub"))   ? STREAM_ROLLUP_SUBJECT
                          : bytes_eq_nocase(value, BYTES_LITERAL("all")) ? STREAM_ROLLUP_ALL
                                                                         : STREAM_ROLLUP_INVALID;
    } else if (bytes_eq_str(name, "Nats-Expected-Last-Subject-Sequence-Subject")) {
        publish->expected_filter = value;
    } else if (bytes_eq_str(name, "Nats-TTL")) {
        publish->ttl_s = parse_ttl_s(value);
        publish->has_invalid_ttl = publish->ttl_s == 0;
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
           publish->expected_filter.len <= STREAM_HEADERS_MAX &&
           publish->expected_msg_id.len <= STREAM_HEADERS_MAX;
}

bool stream_publish_decode(struct bytes body, struct stream_publish *ret_publish,
                           struct bytes *ret_stored)
{
    struct reader r = reader_of(body);
    uint64_t bits = read_varint(&r);
    struct stream_publish *p = ret_publish;
    *p = (struct stream_publish){.rollup = (enum stream_rollup)(bits & ROLLUP_BITS),
                                 .wants_previous = (bits & WANTS_PREVIOUS) != 0,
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
    if ((bits & HAS_MOVE) != 0) {
        p->move_from_stream = read_varint(&r);
        p->move_from_seq = read_varint(&r);
    }
    p->ttl_s = (bits & HAS_TTL) != 0 ? read_varint(&r) : 0;
    if ((bits & HAS_FILTER) != 0) {
        p->expected_filter = read_blob(&r, body.len);
    }
    *ret_stored = read_raw(&r, reader_left(&r));
    return bits <= PUBLISH_BITS && stream_message_decode(*ret_stored, &p->message) &&
           stream_publish_fits(p);
}

static void encode_publish(struct writer *w, const struct stream_publish *p)
{
    unsigned bits =
        (p->msg_id.len > 0 ? HAS_MSG_ID : 0u) | (p->expected_stream.len > 0 ? HAS_STREAM : 0u) |
        (p->expected_msg_id.len > 0 ? HAS_LAST_ID : 0u) | (p->expects_last ? HAS_LAST : 0u) |
        (p->expects_subject_last ? HAS_SUBJECT_LAST : 0u) | (p->copy_sequence > 0 ? HAS_COPY : 0u) |
        (p->move_from_stream > 0 ? HAS_MOVE : 0u) | (p->wants_previous ? WANTS_PREVIOUS : 0u) |
        (p->ttl_s > 0 ? HAS_TTL : 0u) | (p->expected_filter.len > 0 ? HAS_FILTER : 0u) |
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
    if (p->move_from_stream > 0) {
        write_varint(w, p->move_from_stream);
        write_varint(w, p->move_from_seq);
    }
    if (p->ttl_s > 0) {
        write_varint(w, p->ttl_s);
    }
    if (p->expected_filter.len > 0) {
        write_blob(w, p->expected_filter);
    }
    stream_message_write(w, &p->message);
}

void stream_purge_progress_write(struct writer *w, const struct stream_purge_progress *progress)
{
    write_blob(w, progress->purge.filter);
    write_varint(w, progress->purge.below);
    write_varint(w, progress->purge.keep);
    write_varint(w, progress->from);
    write_varint(w, progress->purged);
}

bool stream_purge_progress_decode(struct bytes body, struct stream_purge_progress *ret_progress)
{
    struct reader r = reader_of(body);
    ret_progress->purge.filter = read_blob(&r, STREAM_SUBJECT_MAX);
    ret_progress->purge.below = read_varint(&r);
    ret_progress->purge.keep = read_varint(&r);
    ret_progress->from = read_varint(&r);
    ret_progress->purged = read_varint(&r);
    return apply_body_whole(&r);
}

/* ---- batches --------------------------------------------------------------------------------- */

void stream_batch_init(struct stream_op_batch *batch)
{
    batch->count = 0;
    buf_init(&batch->body, STREAM_BATCH_BYTES);
}

void stream_batch_done(struct stream_op_batch *batch)
{
    buf_done(&batch->body);
}

void stream_batch_clear(struct stream_op_batch *batch)
{
    batch->count = 0;
    buf_recycle(&batch->body, BATCH_KEEP);
}

struct op_encoder {
    struct stream_op_batch *batch;
    struct writer w;
    size_t before;
    size_t body_at;
};

static struct op_encoder op_encoder_begin(struct stream_op_batch *batch, uint8_t op,
                                          uint64_t stream)
{
    struct op_encoder encoder = {batch, writer_of(&batch->body), batch->body.len, 0};
    encoder.w.err = batch->count < STREAM_BATCH_OPS ? ERR_OK : ERR_FULL;
    if (batch->count == 0) {
        write_u8(&encoder.w, APPLY_BODY_VERSION);
    }
    write_u8(&encoder.w, op);
    write_varint(&encoder.w, stream);
    write_u32(&encoder.w, 0);
    encoder.body_at = batch->body.len;
    return encoder;
}

static enum err op_encoder_end(const struct op_encoder *encoder)
{
    struct buf *body = &encoder->batch->body;
    if (encoder->w.err != ERR_OK) {
        body->len = encoder->before;
        return encoder->w.err;
    }
    put_u32(body->data + encoder->body_at - sizeof(uint32_t),
            (uint32_t)(body->len - encoder->body_at));
    encoder->batch->count++;
    return ERR_OK;
}

enum err stream_batch_add_op(struct stream_op_batch *batch, uint8_t op, uint64_t stream,
                             struct bytes body)
{
    if (body.len > STREAM_BATCH_BYTES - OP_HEAD_MAX) {
        return ERR_TOO_LARGE;
    }
    struct op_encoder encoder = op_encoder_begin(batch, op, stream);
    write_raw(&encoder.w, body);
    return op_encoder_end(&encoder);
}

struct reader stream_batch_reader(const struct stream_op_batch *batch)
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

enum err stream_batch_add_continuation(struct stream_op_batch *batch,
                                       const struct stream_operation *operation,
                                       const struct stream_op_result *result)
{
    return stream_batch_add_op(batch, operation->op, operation->stream,
                               result->more.len > 0 ? result->more : operation->body);
}

enum err stream_batch_add_publish(struct stream_op_batch *batch, uint64_t stream,
                                  const struct stream_publish *publish)
{
    if (!stream_publish_fits(publish)) {
        return ERR_TOO_LARGE;
    }
    struct op_encoder encoder = op_encoder_begin(batch, STREAM_OP_PUBLISH, stream);
    encode_publish(&encoder.w, publish);
    return op_encoder_end(&encoder);
}

void stream_relay_append_message(struct writer *w, const struct stream_publish *publish)
{
    write_u32(w, 0);
    size_t at = w->to->len;
    encode_publish(w, publish);
    if (w->err == ERR_OK) {
        put_u32(w->to->data + at - sizeof(uint32_t), (uint32_t)(w->to->len - at));
    }
}

enum err stream_batch_add_relay(struct stream_op_batch *batch, uint64_t stream,
                                const struct stream_copy_from_source_op *relay)
{
    const uint64_t numbers[] = {relay->version, relay->index, relay->origin,
                                relay->after,   relay->upto,  relay->lag};
    struct op_encoder encoder = op_encoder_begin(batch, STREAM_OP_RELAY, stream);
    for (size_t i = 0; i < COUNT_OF(numbers); i++) {
        write_varint(&encoder.w, numbers[i]);
    }
    stream_history_write(&encoder.w, &relay->history);
    write_raw(&encoder.w, relay->messages);
    return op_encoder_end(&encoder);
}

enum err stream_batch_add_hold(struct stream_op_batch *batch, uint64_t origin,
                               const struct stream_hold *hold)
{
    struct op_encoder encoder = op_encoder_begin(batch, STREAM_OP_HOLD, origin);
    stream_hold_write(&encoder.w, hold);
    write_varint(&encoder.w, hold->epoch);
    write_u8(&encoder.w, hold->is_removed ? 1 : 0);
    return op_encoder_end(&encoder);
}

enum err stream_batch_add_set_epoch(struct stream_op_batch *batch, uint64_t stream, uint64_t epoch)
{
    struct op_encoder encoder = op_encoder_begin(batch, STREAM_OP_EPOCH, stream);
    write_varint(&encoder.w, epoch);
    return op_encoder_end(&encoder);
}

enum err stream_batch_add_configure(struct stream_op_batch *batch,
                                    const struct stream_dir_entry *entry)
{
    struct op_encoder encoder = op_encoder_begin(batch, STREAM_OP_CONFIGURE, entry->id);
    stream_dir_entry_write(&encoder.w, entry);
    return op_encoder_end(&encoder);
}

enum err stream_batch_add_drop(struct stream_op_batch *batch, uint64_t stream)
{
    return stream_batch_add_op(batch, STREAM_OP_DROP, stream, bytes_of(NULL, 0));
}

enum err stream_batch_add_purge(struct stream_op_batch *batch, uint64_t stream,
                                const struct stream_purge_options *purge)
{
    if (purge->filter.len > STREAM_SUBJECT_MAX) {
        return ERR_TOO_LARGE;
    }
    struct op_encoder encoder = op_encoder_begin(batch, STREAM_OP_PURGE, stream);
    stream_purge_progress_write(&encoder.w, &(struct stream_purge_progress){.purge = *purge});
    return op_encoder_end(&encoder);
}

static enum err write_sequence_op(struct stream_op_batch *batch, uint8_t op, uint64_t stream,
                                  uint64_t sequence)
{
    struct op_encoder encoder = op_encoder_begin(batch, op, stream);
    write_varint(&encoder.w, sequence);
    return op_encoder_end(&encoder);
}

enum err stream_batch_add_delete_msg(struct stream_op_batch *batch, uint64_t stream,
                                     uint64_t sequence)
{
    return write_sequence_op(batch, STREAM_OP_DELETE_MSG, stream, sequence);
}

enum err stream_batch_add_skip_to_seq(struct stream_op_batch *batch, uint64_t stream, uint64_t last)
{
    return write_sequence_op(batch, STREAM_OP_SKIP, stream, last);
}

enum err stream_batch_add_maintenance(struct stream_op_batch *batch)
{
    return stream_batch_add_op(batch, STREAM_OP_TICK, 0, bytes_of(NULL, 0));
}
