/* Converts the state of a consumer to and from its JSON form in the backup of a stream.
 *
 * The form is nats-server's. "pending" maps each unacknowledged sequence number to its delivery,
 * and "redelivered" maps it to the number of deliveries after the first. The fields "Key", "Held",
 * "Terminated" and "Unsent" of a pending message are extensions, which nats-server ignores. */
#include "consumer/consumer_transfer.h"
#include "jetstream_api/js_consumer.h"
#include "jetstream_api/js_snapshot.h"
#include "jetstream_runtime/js_edge.h"
#include "jetstream_runtime/js_home.h"
#include "mem/mem.h"
#include "text/text.h"

#include <stdlib.h>

/* ---- writing --------------------------------------------------------------------------------- */

struct saved_consumer_writer {
    struct json_out *out;
    const struct js_group_owner_state *home;
};

static void out_flag_if_set(struct json_out *out, const char *key, bool is_set)
{
    if (is_set) {
        json_out_field_bool(out, key, true);
    }
}

static enum err out_pending_msg(void *context, const struct consumer_saved_msg *msg)
{
    const struct saved_consumer_writer *writer = context;
    struct json_out *out = writer->out;
    char digits[TEXT_U64_MAX];
    const uint64_t sent_ns = CLK_MS(min_u64(msg->sent_ms, INT64_MAX / CLK_MS(1)));
    json_out_key_bytes(out, text_u64(msg->seq, digits));
    json_out_object(out);
    json_out_field_u64(out, "Sequence", msg->consumer_seq);
    json_out_field_u64(out, "Timestamp",
                       min_u64(js_group_time_to_wall_ns(writer->home, sent_ns), INT64_MAX));
    if (msg->key != 0) {
        json_out_field_u64(out, "Key", msg->key);
    }
    out_flag_if_set(out, "Held", msg->is_held);
    out_flag_if_set(out, "Terminated", msg->is_terminated);
    out_flag_if_set(out, "Unsent", msg->deliveries == 0);
    json_out_object_end(out);
    return out->err;
}

static enum err out_redelivery_count(void *context, const struct consumer_saved_msg *msg)
{
    struct json_out *out = context;
    char digits[TEXT_U64_MAX];
    if (msg->deliveries > 1) {
        json_out_key_bytes(out, text_u64(msg->seq, digits));
        json_out_u64(out, msg->deliveries - 1);
    }
    return out->err;
}

static void out_sequence_pair(struct json_out *out, const char *key,
                              const struct consumer_position *position)
{
    json_out_field_object(out, key);
    json_out_field_u64(out, "consumer_seq", position->consumer_seq);
    json_out_field_u64(out, "stream_seq", position->seq);
    json_out_object_end(out);
}

enum err js_out_saved_consumer(struct json_out *out, const struct js_request *request,
                               struct bytes name)
{
    struct saved_consumer_writer writer = {out, request->home};
    struct consumer consumer;
    TRY(consumer_get(request->txn, request->stream->id, name, &consumer));
    consumer.config.start_time_ns =
        js_group_time_to_wall_ns(request->home, consumer.config.start_time_ns);
    json_out_object(out);
    js_out_consumer_config(out, &consumer.config,
                           js_group_time_to_wall_ns(request->home, consumer.pause_until_ns));
    json_out_field_object(out, "state");
    out_sequence_pair(out, "delivered", &consumer.delivered);
    out_sequence_pair(out, "ack_floor", &consumer.floor);
    json_out_field_object(out, "pending");
    TRY(consumer_each_saved_msg(request->txn, &consumer, out_pending_msg, &writer));
    json_out_object_end(out);
    json_out_field_object(out, "redelivered");
    TRY(consumer_each_saved_msg(request->txn, &consumer, out_redelivery_count, out));
    json_out_object_end(out);
    json_out_object_end(out);
    json_out_object_end(out);
    return out->err;
}

/* ---- reading --------------------------------------------------------------------------------- */

static int compare_saved_msgs(const void *left, const void *right)
{
    const uint64_t a = ((const struct consumer_saved_msg *)left)->seq;
    const uint64_t b = ((const struct consumer_saved_msg *)right)->seq;
    return (a > b) - (a < b);
}

static struct consumer_saved_msg read_pending_msg(const struct js_cached_stream *stream,
                                                  json_t *state, void *iterator, bool *ok)
{
    const char *number = json_object_iter_key(iterator);
    const json_t *fields = json_object_iter_value(iterator);
    struct consumer_saved_msg msg = {.seq = 0};
    uint64_t sent_ns = 0;
    uint64_t key = 0;
    bool is_unsent = false;
    *ok = *ok && text_parse_u64(bytes_of_str(number), &msg.seq) == ERR_OK;
    js_read_uint_field(fields, "Sequence", &msg.consumer_seq, ok);
    js_read_uint_field(fields, "Timestamp", &sent_ns, ok);
    js_read_uint_field(fields, "Key", &key, ok);
    js_read_bool_field(fields, "Held", &msg.is_held, ok);
    js_read_bool_field(fields, "Terminated", &msg.is_terminated, ok);
    js_read_bool_field(fields, "Unsent", &is_unsent, ok);
    js_read_uint_field(json_object_get(state, "redelivered"), number, &msg.deliveries, ok);
    msg.deliveries = is_unsent ? 0 : msg.deliveries + 1;
    msg.key = (uint32_t)key;
    msg.sent_ms =
        js_wall_to_group_time_ns(stream->group_state->edge, stream->group, sent_ns) / CLK_MS(1);
    return msg;
}

enum err js_read_saved_consumer_state(const struct js_cached_stream *stream, uint64_t last,
                                      json_t *state, struct buf *saved, struct consumer_op *op)
{
    bool ok = json_is_object(state);
    const json_t *delivered = js_read_typed_field(state, "delivered", JSON_OBJECT, &ok);
    json_t *pending = json_object_get(state, "pending");
    js_read_uint_field(delivered, "stream_seq", &op->seq, &ok);
    js_read_uint_field(delivered, "consumer_seq", &op->consumer_seq, &ok);
    op->seq = min_u64(op->seq, last) + 1;
    struct consumer_saved_msg *msgs = mem_alloc_array(json_object_size(pending) + 1, sizeof(*msgs));
    size_t count = 0;
    for (void *at = json_object_iter(pending); at != NULL;
         at = json_object_iter_next(pending, at)) {
        msgs[count++] = read_pending_msg(stream, state, at, &ok);
    }
    qsort(msgs, count, sizeof(*msgs), compare_saved_msgs);
    struct writer w = writer_of_cleared_buf(saved);
    for (size_t i = 0; i < count && msgs[i].seq < op->seq; i++) {
        consumer_saved_msg_write(&w, &msgs[i]);
    }
    mem_free(msgs);
    op->saved = buf_bytes(saved);
    return ok ? w.err : ERR_BAD_INPUT;
}
