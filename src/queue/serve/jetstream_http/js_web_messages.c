/* Serves the HTTP queue API's requests to peek at, replay, publish and purge messages, and to
 * create streams. */
#include "audit/audit.h"
#include "jetstream_http/js_web.h"
#include "json_in/json_member.h"
#include "natsmsg/natsmsg_dead_letter.h"
#include "natsmsg/natsmsg_header.h"
#include "subject/subject.h"
#include "text/text.h"
#include "web/web_access.h"
#include "web/web_params.h"

#include <stdio.h>

enum {
    SCAN_LIMIT_DEFAULT = 20,
    SCAN_LIMIT_MAX = 256,
    PEEKED_DATA_DEFAULT = 2048,
    /* no more messages are added once the response exceeds this size */
    PEEKED_ENOUGH_BYTES = 1024 * 1024
};

/* ---- iterating over a stream ----------------------------------------------------------------- */

/* An HTTP request that iterates over a stream's messages. Its response is a JSON object with an
 * array that stays open during the iteration. */
struct peek_or_replay_request {
    struct js_web_api_call call; /* must be the first field */
    struct bytes stream;         /* the stream name from the URL path */
    struct bytes filter;
    uint64_t from;
    uint64_t to;
    uint64_t remaining;
    uint64_t data_max;
    uint64_t replayed;
    bool replays;
    /* Called for each message, whose content is in `call.headers` and `call.data` and whose
     * sequence is `from` - 1. It must eventually call request_next_message. */
    void (*visit)(struct peek_or_replay_request *scan, const json_t *message);
    char subject[JS_WEB_SUBJECT_MAX];
    char dead_letter_filter[2 * JS_WEB_SUBJECT_MAX];
};

static void finish_message_scan(struct peek_or_replay_request *scan, bool has_more)
{
    struct json_out *out = &scan->call.out;
    json_out_array_end(out);
    if (scan->replays) {
        json_out_field_u64(out, "replayed", scan->replayed);
    }
    if (has_more) {
        json_out_field_u64(out, "next", scan->from);
    }
    json_out_object_end(out);
    js_web_call_respond(&scan->call);
}

static enum err decode_base64_field(const json_t *message, const char *key, struct buf *to)
{
    buf_clear(to);
    return text_base64_decode(json_member_text(message, key), to);
}

static void on_scanned_message(struct js_web_api_call *call, const json_t *response)
{
    struct peek_or_replay_request *scan = CONTAINER_OF(call, struct peek_or_replay_request, call);
    const json_t *message = json_object_get(response, "message");
    uint64_t sequence = (uint64_t)json_integer_value(json_object_get(message, "seq"));
    const json_t *code = json_object_get(json_object_get(response, "error"), "err_code");
    struct bytes why;
    enum err err = js_web_decode_api_error(response, &why);
    if (json_integer_value(code) == JS_ERR_NO_MESSAGE || sequence > scan->to) {
        finish_message_scan(scan, false);
        return;
    }
    if (err == ERR_OK && scan->remaining == 0) {
        scan->from = sequence;
        finish_message_scan(scan, true);
        return;
    }
    if (err == ERR_OK) {
        err = decode_base64_field(message, "hdrs", &call->headers);
    }
    if (err == ERR_OK) {
        err = decode_base64_field(message, "data", &call->data);
    }
    if (err != ERR_OK) {
        js_web_call_reject(call, err, why);
        return;
    }
    bool is_enough = loop_now(call->op.frontend->web->loop) > call->until ||
                     call->body.len > PEEKED_ENOUGH_BYTES;
    scan->from = sequence + 1;
    scan->remaining = is_enough ? 0 : scan->remaining - 1;
    scan->visit(scan, message);
}

static void request_next_message(struct peek_or_replay_request *scan)
{
    struct js_web_api_call *call = &scan->call;
    struct json_out body;
    if (scan->from > scan->to) {
        finish_message_scan(scan, false);
        return;
    }
    buf_clear(&call->scratch);
    json_out_init(&body, &call->scratch, false);
    json_out_object(&body);
    json_out_field_u64(&body, "seq", scan->from);
    json_out_field_bytes(&body, "next_by_subj", scan->filter);
    json_out_object_end(&body);
    call->writes = false;
    const struct js_msg msg = {.subject = bytes_of_str(scan->subject),
                               .data = buf_bytes(&call->scratch)};
    js_web_call_send_request(call, &msg, on_scanned_message);
}

/* Parses the query parameters `from`, `to` and `limit`. Returns false after sending an error
 * response. */
static bool parse_scan_params(const struct web_ask *request, struct peek_or_replay_request *options)
{
    return web_params_parse_number(request, "from", INT64_MAX, &options->from) &&
           web_params_parse_number(request, "to", INT64_MAX, &options->to) &&
           web_params_parse_number(request, "limit", SCAN_LIMIT_MAX, &options->remaining);
}

/* Starts an iteration with the given parameters and opens the response's array. Returns NULL after
 * sending an error response. */
static struct peek_or_replay_request *new_message_scan(const struct web_ask *request,
                                                       const struct peek_or_replay_request *options,
                                                       const char *array)
{
    struct peek_or_replay_request *scan = js_web_call_new(request, sizeof(*scan));
    if (scan != NULL) {
        size_t own = offsetof(struct peek_or_replay_request, stream);
        memcpy((char *)scan + own, (const char *)options + own, sizeof(*scan) - own);
        json_out_object(&scan->call.out);
        json_out_field_array(&scan->call.out, array);
    }
    return scan;
}

/* ---- peek ------------------------------------------------------------------------------------ */

static void out_peeked_message(struct peek_or_replay_request *scan, const json_t *message)
{
    struct json_out *out = &scan->call.out;
    struct bytes data = buf_bytes(&scan->call.data);
    struct natsmsg_header_pair field;
    json_out_object(out);
    json_out_field_u64(out, "seq", scan->from - 1);
    json_out_field_bytes(out, "time", json_member_text(message, "time"));
    json_out_field_bytes(out, "subject", json_member_text(message, "subject"));
    json_out_field_array(out, "headers");
    for (size_t at = 0; natsmsg_header_next_field(buf_bytes(&scan->call.headers), &at, &field);) {
        json_out_array(out);
        json_out_bytes(out, field.name);
        json_out_bytes(out, field.value);
        json_out_array_end(out);
    }
    json_out_array_end(out);
    json_out_field_u64(out, "size", data.len);
    json_out_field_base64(
        out, "data", bytes_of(data.data, data.len < scan->data_max ? data.len : scan->data_max));
    json_out_object_end(out);
    request_next_message(scan);
}

void js_web_peek_messages(const struct web_ask *request, struct bytes stream)
{
    struct peek_or_replay_request options = {.filter = BYTES_LITERAL(">"),
                                             .from = 1,
                                             .to = INT64_MAX,
                                             .remaining = SCAN_LIMIT_DEFAULT,
                                             .data_max = PEEKED_DATA_DEFAULT,
                                             .visit = out_peeked_message};
    if (!parse_scan_params(request, &options) ||
        !web_params_parse_number(request, "bytes", STREAM_MESSAGE_MAX, &options.data_max) ||
        !web_params_parse_text(request, "subject", STREAM_SUBJECT_MAX, &options.filter)) {
        return;
    }
    if (!subject_is_filter(options.filter)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "subject must look like orders.eu, orders.* or orders.>");
        return;
    }
    (void)js_web_api_subject("STREAM.MSG.GET", stream, options.subject);
    struct peek_or_replay_request *scan = new_message_scan(request, &options, "messages");
    if (scan != NULL) {
        request_next_message(scan);
    }
}

/* ---- replay ---------------------------------------------------------------------------------- */

static void out_replay_failure(struct peek_or_replay_request *scan, struct bytes why)
{
    struct json_out *out = &scan->call.out;
    json_out_object(out);
    json_out_field_u64(out, "letter", scan->from - 1);
    json_out_field_bytes(out, "error", why);
    json_out_object_end(out);
}

static void on_dead_letter_replayed(struct js_web_api_call *call, const json_t *response)
{
    struct peek_or_replay_request *scan = CONTAINER_OF(call, struct peek_or_replay_request, call);
    struct bytes why;
    if (js_web_decode_api_error(response, &why) == ERR_OK) {
        scan->replayed++;
    } else {
        out_replay_failure(scan, why);
    }
    request_next_message(scan);
}

static void replay_dead_letter(struct peek_or_replay_request *scan, const json_t *message)
{
    struct js_web_api_call *call = &scan->call;
    const struct natsmsg_dead_letter letter = {scan->stream, scan->from - 1,
                                               buf_bytes(&call->headers)};
    struct js_msg msg = {.data = buf_bytes(&call->data)};
    (void)message;
    if (!subject_is_filter(natsmsg_dead_letter_orig_subject(&letter))) {
        out_replay_failure(scan, BYTES_LITERAL(NATSMSG_LETTER_FOREIGN));
    } else if (natsmsg_build_replay(&letter, &call->scratch, &msg.subject, &msg.headers) !=
                   ERR_OK ||
               msg.subject.len > BROKER_SUBJECT_MAX) {
        out_replay_failure(scan, BYTES_LITERAL("the subject is too long"));
    } else {
        call->writes = true;
        js_web_call_send_request(call, &msg, on_dead_letter_replayed);
        return;
    }
    request_next_message(scan);
}

void js_web_replay_dead_letters(const struct web_ask *request, struct bytes stream)
{
    struct peek_or_replay_request options = {.stream = stream,
                                             .from = 1,
                                             .remaining = SCAN_LIMIT_MAX,
                                             .replays = true,
                                             .visit = replay_dead_letter};
    struct bytes consumer = BYTES_LITERAL(">");
    char dead[STREAM_NAME_MAX + sizeof("-dead")];
    if (!parse_scan_params(request, &options) ||
        !web_params_parse_text(request, "consumer", JS_NAME_MAX, &consumer)) {
        return;
    }
    if (options.to == 0 || (!bytes_eq_str(consumer, ">") && !stream_name_is_valid(consumer))) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "%s",
                   options.to == 0
                       ? "to=SEQ is required: the last dead letter to replay, or the "
                         "stream's last_letter for all"
                       : "a consumer name must not contain spaces or any of . * > / \\");
        return;
    }
    (void)snprintf(dead, sizeof(dead), "%.*s-dead", BYTES_PRINT(stream));
    (void)js_web_api_subject("STREAM.MSG.GET", bytes_of_str(dead), options.subject);
    struct peek_or_replay_request *scan = new_message_scan(request, &options, "refused");
    if (scan != NULL) {
        (void)snprintf(scan->dead_letter_filter, sizeof(scan->dead_letter_filter),
                       "$DEAD.%.*s.%.*s", BYTES_PRINT(stream), BYTES_PRINT(consumer));
        scan->filter = bytes_of_str(scan->dead_letter_filter);
        request_next_message(scan);
    }
}

/* ---- publish and purge ----------------------------------------------------------------------- */

static void forward_api_response(struct js_web_api_call *call, const json_t *response)
{
    struct bytes why;
    enum err err = js_web_decode_api_error(response, &why);
    if (err != ERR_OK) {
        js_web_call_reject(call, err, why);
        return;
    }
    call->out.err = json_in_write(response, &call->body);
    js_web_call_respond(call);
}

/* Returns why a message cannot be published to `subject` in this stream, or NULL if it can. */
static const char *validate_publish_subject(const struct js_cached_stream *stream,
                                            struct bytes subject)
{
    if (!stream_captures_subject(&stream->config, subject) ||
        bytes_has_prefix(subject, BYTES_LITERAL("$JS."))) {
        return "the stream does not accept this subject: flotilla queue ls lists its subjects";
    }
    return stream->config.no_ack
               ? "the stream does not send acknowledgements: use flotilla queue publish --core"
               : NULL;
}

void js_web_publish(const struct web_ask *request, struct bytes name)
{
    audit_omit_request(request->http);
    struct js_msg msg = {.data = request->http->body};
    struct bytes id = {NULL, 0};
    if (!web_params_parse_text(request, "subject", STREAM_SUBJECT_MAX, &msg.subject) ||
        !web_params_parse_text(request, "id", STREAM_MSG_ID_MAX, &id)) {
        return;
    }
    if (!subject_is_literal(msg.subject)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "subject must look like orders.eu.new, without spaces or wildcards");
        return;
    }
    const struct js_cached_stream *stream = NULL;
    if (web_refuse_access(request, ACCESS_SUBJECT, ACCESS_WRITE, msg.subject) ||
        (stream = js_web_find_stream(request, name)) == NULL) {
        return;
    }
    const char *fault = validate_publish_subject(stream, msg.subject);
    if (fault != NULL) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "%s", fault);
        return;
    }
    struct js_web_api_call *call = js_web_call_new(request, sizeof(*call));
    if (call == NULL) {
        return;
    }
    if (id.len > 0) {
        struct writer w = writer_of(&call->headers);
        natsmsg_header_begin(&w, 0, "");
        natsmsg_header_write_field(&w, BYTES_LITERAL("Nats-Msg-Id"), id);
        natsmsg_header_end(&w);
        msg.headers = buf_bytes(&call->headers);
    }
    if (msg.headers.len + msg.data.len > js_web_thread_state(request)->port.payload_max) {
        js_web_call_reject(call, ERR_TOO_LARGE,
                           BYTES_LITERAL("the message is larger than --nats-max-payload"));
        return;
    }
    call->writes = true;
    js_web_call_send_request(call, &msg, forward_api_response);
}

/* True if the request has only options that really narrow the purge. The JetStream API ignores
 * unknown options and treats a sequence of 0 or 1 as no limit, so a caller that expected a partial
 * purge would lose all messages. */
static bool has_valid_purge_options(const struct http_request *http)
{
    json_t *options = js_body_parse(http->body);
    const json_t *below = json_object_get(options, "seq");
    size_t known = (size_t)(json_member_text(options, "filter").len > 0) +
                   (json_is_integer(json_object_get(options, "keep")) ? 1 : 0) +
                   (json_integer_value(below) > 1 ? 1 : 0);
    bool is_plain =
        options != NULL && json_object_size(options) == known && http->query.text.len == 0;
    json_decref(options);
    return is_plain;
}

/* Sends the request's body to the JetStream API as a write, and returns the API's response. */
static void forward_body_to_api(const struct web_ask *request, const char *verb,
                                struct bytes stream)
{
    char subject[JS_WEB_SUBJECT_MAX];
    struct js_web_api_call *call = js_web_call_new(request, sizeof(*call));
    if (call != NULL) {
        const struct js_msg msg = {.subject = js_web_api_subject(verb, stream, subject),
                                   .data = request->http->body};
        call->writes = true;
        js_web_call_send_request(call, &msg, forward_api_response);
    }
}

void js_web_purge_stream(const struct web_ask *request, struct bytes stream)
{
    if (!has_valid_purge_options(request->http)) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT,
                   "purge takes no query parameters; the body may contain \"filter\", and either "
                   "\"keep\" or \"seq\" (at least 2)");
        return;
    }
    forward_body_to_api(request, "STREAM.PURGE", stream);
}

void js_web_create_stream(const struct web_ask *request, struct bytes stream)
{
    forward_body_to_api(request, "STREAM.CREATE", stream);
}
