/* Replays dead letters into their stream, and sets the position of an imported consumer. */
#include "jetstream_api/js_replay_import.h"

#include "consumer/consumer.h"
#include "jetstream_runtime/js_publish.h"
#include "subject/subject.h"
#include "text/text.h"

#include <stdio.h>

void js_on_dead_letter_replay(const struct js_request *request)
{
    struct bytes subject = request->rest;
    struct bytes token;
    uint64_t letter = 0;
    char name[STREAM_NAME_MAX + sizeof("-dead")];
    const struct js_cached_stream *stream = js_stream_by_name(request->edge, request->stream_name);
    if (!subject_next_token(&subject, &token) || text_parse_u64(token, &letter) != ERR_OK ||
        letter == 0 || subject.len == 0) {
        js_reject(request, JS_ERR_BAD_REQUEST, NULL);
        return;
    }
    (void)snprintf(name, sizeof(name), "%.*s-dead", BYTES_PRINT(request->stream_name));
    const struct js_cached_stream *dead = js_stream_by_name(request->edge, bytes_of_str(name));
    if (stream == NULL || dead == NULL) {
        js_reject(request, JS_ERR_STREAM_NOT_FOUND, NULL);
    } else if (dead->group != stream->group) {
        js_reject(request, JS_ERR_BAD_REQUEST,
                  "the dead-letter stream is in a different data group than the stream");
    } else if (!stream_filters_match(stream->config.subjects, subject) &&
               stream->extra.transform.from.len == 0 && stream->config.origins.len == 0) {
        js_reject(request, JS_ERR_BAD_REQUEST, "the stream no longer accepts this subject");
    } else {
        const struct stream_publish publish = {
            .message = {subject, request->msg.headers, request->msg.data},
            .move_from_stream = dead->id,
            .move_from_seq = letter};
        js_publish_to_stream(stream, &publish, request->msg.reply);
        js_queue_apply_backpressure(stream->group_state);
    }
}

static void on_consumer_position_set(const struct js_request *request,
                                     const struct stream_op_result *result)
{
    struct consumer_op_result decoded = {.verdict = CONSUMER_MALFORMED};
    if (result->error != 0) {
        js_reject_with_op_result(request, result);
    } else if (consumer_result_decode(result->more, &decoded) == ERR_OK &&
               decoded.verdict == CONSUMER_DONE) {
        js_respond_success(request);
    } else if (decoded.verdict == CONSUMER_EXISTS) {
        js_reject(request, JS_ERR_BAD_REQUEST,
                  "the consumer has already started delivering messages");
    } else {
        js_reject(request,
                  decoded.verdict == CONSUMER_NOT_FOUND ? JS_ERR_CONSUMER_NOT_FOUND
                                                        : JS_ERR_BAD_REQUEST,
                  NULL);
    }
}

void js_on_consumer_set_position(const struct js_request *request)
{
    json_int_t done = 0;
    json_int_t count = 0;
    struct stream stream;
    json_t *body = js_request_parse_json(request);
    if (body == NULL) {
        return;
    }
    bool is_whole =
        json_unpack(body, "{sI sI !}", "stream_seq", &done, "consumer_seq", &count) == 0;
    json_decref(body);
    enum err err = stream_get(request->txn, request->stream->id, &stream);
    if (err != ERR_OK) {
        js_reject_with_err(request, err);
    } else if (!is_whole || done < 0 || count < 0 ||
               request->consumer_name.len > CONSUMER_NAME_MAX) {
        js_reject(request, JS_ERR_BAD_REQUEST, NULL);
    } else if ((uint64_t)done > stream.last) { /* the consumer would skip future messages */
        js_reject(request, JS_ERR_BAD_REQUEST, "the sequence is beyond the stream's last message");
    } else {
        const struct consumer_op op = {.kind = CONSUMER_OP_MOVE,
                                       .name = request->consumer_name,
                                       .seq = (uint64_t)done + 1,
                                       .consumer_seq = (uint64_t)count};
        struct stream_op_batch *batch = js_op_begin(request->edge, request->stream->group);
        js_op_end_and_suspend_request(request,
                                      consumer_write_batch_op(batch, request->stream->id, &op),
                                      on_consumer_position_set);
    }
}
