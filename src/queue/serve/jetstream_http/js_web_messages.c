/* Serves the HTTP queue API's requests to peek at, replay, publish and purge messages, and to
 * create streams. */
#include "jetstream_http/js_web.h"
#include "natsmsg/natsmsg_dead_letter.h"
#include "natsmsg/natsmsg_header.h"
#include "subject/subject.h"
#include "text/text.h"
#include "web/web_access.h"
#include "web/web_params.h"

#include <stdio.h>

enum {
    WALKED_DEFAULT = 20,
    WALKED_MAX = 256,
    PEEKED_DATA_DEFAULT = 2048,
    /* no more messages are added once the response exceeds this size */
    PEEKED_ENOUGH_BYTES = 1024 * 1024
};

/* ---- iterating over a stream ----------------------------------------------------------------- */

/* An HTTP request that iterates over a stream's messages. Its response is a JSON object with an
 * array that stays open during the iteration. */
struct web_walk {
    struct js_web_call call; /* must be the first field */
    struct bytes stream;     /* the stream name from the URL path */
    struct bytes filter;
    uint64_t from;
    uint64_t to;
    uint64_t left;
    uint64_t data_max;
    uint64_t replayed;
    bool replays;
    /* Called for each message, whose content is in `call.headers` and `call.data` and whose
     * sequence is `from` - 1. It must eventually call walk_on. */
    void (*visit)(struct web_walk *walk, const json_t *message);
    char subject[JS_WEB_SUBJECT_MAX];
    char letters[2 * JS_WEB_SUBJECT_MAX];
};

static void end_web_walk(struct web_walk *walk, bool has_more)
{
    struct json_out *out = &walk->call.out;
    json_out_array_end(out);
    if (walk->replays) {
        json_out_field_u64(out, "replayed", walk->replayed);
    }
    if (has_more) {
        json_out_field_u64(out, "next", walk->from);
    }
    json_out_object_end(out);
    js_web_call_answer(&walk->call);
}

static enum err decode_walked(const json_t *message, const char *key, struct buf *to)
{
    buf_clear(to);
    return text_base64_decode(json_in_text(json_object_get(message, key)), to);
}

static void on_walked(struct js_web_call *call, const json_t *answer)
{
    struct web_walk *walk = CONTAINER_OF(call, struct web_walk, call);
    const json_t *message = json_object_get(answer, "message");
    uint64_t sequence = (uint64_t)json_integer_value(json_object_get(message, "seq"));
    const json_t *code = json_object_get(json_object_get(answer, "error"), "err_code");
    struct bytes why;
    enum err err = js_web_call_err(answer, &why);
    if (json_integer_value(code) == JS_ERR_NO_MESSAGE || sequence > walk->to) {
        end_web_walk(walk, false);
        return;
    }
    if (err == ERR_OK && walk->left == 0) {
        walk->from = sequence;
        end_web_walk(walk, true);
        return;
    }
    if (err == ERR_OK) {
        err = decode_walked(message, "hdrs", &call->headers);
    }
    if (err == ERR_OK) {
        err = decode_walked(message, "data", &call->data);
    }
    if (err != ERR_OK) {
        js_web_call_refuse(call, err, why);
        return;
    }
    bool is_enough = loop_now(call->op.frontend->web->loop) > call->until ||
                     call->text.len > PEEKED_ENOUGH_BYTES;
    walk->from = sequence + 1;
    walk->left = is_enough ? 0 : walk->left - 1;
    walk->visit(walk, message);
}

static void walk_on(struct web_walk *walk)
{
    struct js_web_call *call = &walk->call;
    struct json_out wish;
    if (walk->from > walk->to) {
        end_web_walk(walk, false);
        return;
    }
    buf_clear(&call->room);
    json_out_init(&wish, &call->room, false);
    json_out_object(&wish);
    json_out_field_u64(&wish, "seq", walk->from);
    json_out_field_bytes(&wish, "next_by_subj", walk->filter);
    json_out_object_end(&wish);
    call->writes = false;
    const struct js_msg msg = {.subject = bytes_of_str(walk->subject),
                               .data = buf_bytes(&call->room)};
    js_web_call_ask(call, &msg, on_walked);
}

/* Parses the query parameters `from`, `to` and `limit`. Returns false after sending an error
 * response. */
static bool read_web_walk(const struct web_ask *ask, struct web_walk *wish)
{
    return web_params_count(ask, "from", INT64_MAX, &wish->from) &&
           web_params_count(ask, "to", INT64_MAX, &wish->to) &&
           web_params_count(ask, "limit", WALKED_MAX, &wish->left);
}

/* Starts an iteration with the given parameters and opens the response's array. Returns NULL after
 * sending an error response. */
static struct web_walk *new_web_walk(const struct web_ask *ask, const struct web_walk *wish,
                                     const char *array)
{
    struct web_walk *walk = js_web_call_new(ask, sizeof(*walk));
    if (walk != NULL) {
        size_t own = offsetof(struct web_walk, stream);
        memcpy((char *)walk + own, (const char *)wish + own, sizeof(*walk) - own);
        json_out_object(&walk->call.out);
        json_out_field_array(&walk->call.out, array);
    }
    return walk;
}

/* ---- peek ------------------------------------------------------------------------------------ */

static void show_walked(struct web_walk *walk, const json_t *message)
{
    struct json_out *out = &walk->call.out;
    struct bytes data = buf_bytes(&walk->call.data);
    struct natsmsg_field field;
    json_out_object(out);
    json_out_field_u64(out, "seq", walk->from - 1);
    json_out_field_bytes(out, "time", json_in_text(json_object_get(message, "time")));
    json_out_field_bytes(out, "subject", json_in_text(json_object_get(message, "subject")));
    json_out_field_array(out, "headers");
    for (size_t at = 0; natsmsg_next_field(buf_bytes(&walk->call.headers), &at, &field);) {
        json_out_array(out);
        json_out_bytes(out, field.name);
        json_out_bytes(out, field.value);
        json_out_array_end(out);
    }
    json_out_array_end(out);
    json_out_field_u64(out, "size", data.len);
    json_out_field_base64(
        out, "data", bytes_of(data.data, data.len < walk->data_max ? data.len : walk->data_max));
    json_out_object_end(out);
    walk_on(walk);
}

void js_web_peek(const struct web_ask *ask, struct bytes stream)
{
    struct web_walk wish = {.filter = BYTES_LITERAL(">"),
                            .from = 1,
                            .to = INT64_MAX,
                            .left = WALKED_DEFAULT,
                            .data_max = PEEKED_DATA_DEFAULT,
                            .visit = show_walked};
    if (!read_web_walk(ask, &wish) ||
        !web_params_count(ask, "bytes", STREAM_MESSAGE_MAX, &wish.data_max) ||
        !web_params_text(ask, "subject", STREAM_SUBJECT_MAX, &wish.filter)) {
        return;
    }
    if (!subject_is_filter(wish.filter)) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                   "subject must look like orders.eu, orders.* or orders.>");
        return;
    }
    (void)js_web_subject("STREAM.MSG.GET", stream, wish.subject);
    struct web_walk *walk = new_web_walk(ask, &wish, "messages");
    if (walk != NULL) {
        walk_on(walk);
    }
}

/* ---- replay ---------------------------------------------------------------------------------- */

static void let_letter_stay(struct web_walk *walk, struct bytes why)
{
    struct json_out *out = &walk->call.out;
    json_out_object(out);
    json_out_field_u64(out, "letter", walk->from - 1);
    json_out_field_bytes(out, "error", why);
    json_out_object_end(out);
}

static void on_letter_replayed(struct js_web_call *call, const json_t *answer)
{
    struct web_walk *walk = CONTAINER_OF(call, struct web_walk, call);
    struct bytes why;
    if (js_web_call_err(answer, &why) == ERR_OK) {
        walk->replayed++;
    } else {
        let_letter_stay(walk, why);
    }
    walk_on(walk);
}

static void replay_walked(struct web_walk *walk, const json_t *message)
{
    struct js_web_call *call = &walk->call;
    const struct natsmsg_letter letter = {walk->stream, walk->from - 1, buf_bytes(&call->headers)};
    struct js_msg msg = {.data = buf_bytes(&call->data)};
    (void)message;
    if (!subject_is_filter(natsmsg_letter_subject(&letter))) {
        let_letter_stay(walk, BYTES_LITERAL(NATSMSG_LETTER_FOREIGN));
    } else if (natsmsg_letter_replay(&letter, &call->room, &msg.subject, &msg.headers) != ERR_OK ||
               msg.subject.len > BROKER_SUBJECT_MAX) {
        let_letter_stay(walk, BYTES_LITERAL("the subject is too long"));
    } else {
        call->writes = true;
        js_web_call_ask(call, &msg, on_letter_replayed);
        return;
    }
    walk_on(walk);
}

void js_web_replay(const struct web_ask *ask, struct bytes stream)
{
    struct web_walk wish = {
        .stream = stream, .from = 1, .left = WALKED_MAX, .replays = true, .visit = replay_walked};
    struct bytes consumer = BYTES_LITERAL(">");
    char dead[STREAM_NAME_MAX + sizeof("-dead")];
    if (!read_web_walk(ask, &wish) || !web_params_text(ask, "consumer", JS_NAME_MAX, &consumer)) {
        return;
    }
    if (wish.to == 0 || (!bytes_eq_str(consumer, ">") && !stream_name_is_valid(consumer))) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "%s",
                   wish.to == 0 ? "to=SEQ is required: the last dead letter to replay, or the "
                                  "stream's last_letter for all"
                                : "a consumer name must not contain spaces or any of . * > / \\");
        return;
    }
    (void)snprintf(dead, sizeof(dead), "%.*s-dead", BYTES_PRINT(stream));
    (void)js_web_subject("STREAM.MSG.GET", bytes_of_str(dead), wish.subject);
    struct web_walk *walk = new_web_walk(ask, &wish, "refused");
    if (walk != NULL) {
        (void)snprintf(walk->letters, sizeof(walk->letters), "$DEAD.%.*s.%.*s", BYTES_PRINT(stream),
                       BYTES_PRINT(consumer));
        walk->filter = bytes_of_str(walk->letters);
        walk_on(walk);
    }
}

/* ---- publish and purge ----------------------------------------------------------------------- */

static void pass_answer_on(struct js_web_call *call, const json_t *answer)
{
    struct bytes why;
    enum err err = js_web_call_err(answer, &why);
    if (err != ERR_OK) {
        js_web_call_refuse(call, err, why);
        return;
    }
    call->out.err = json_in_write(answer, &call->text);
    js_web_call_answer(call);
}

/* Returns why a message cannot be published to `subject` in this stream, or NULL if it can. */
static const char *fault_of_subject(const struct js_stream *stream, struct bytes subject)
{
    if (!stream_captures(&stream->config, subject) ||
        bytes_has_prefix(subject, BYTES_LITERAL("$JS."))) {
        return "the stream does not accept this subject: flotilla queue ls lists its subjects";
    }
    return stream->config.no_ack
               ? "the stream does not send acknowledgements: use flotilla queue publish --core"
               : NULL;
}

void js_web_publish(const struct web_ask *ask, struct bytes name)
{
    struct js_msg msg = {.data = ask->http->body};
    struct bytes id = {NULL, 0};
    if (!web_params_text(ask, "subject", STREAM_SUBJECT_MAX, &msg.subject) ||
        !web_params_text(ask, "id", STREAM_MSG_ID_MAX, &id)) {
        return;
    }
    if (!subject_is_literal(msg.subject)) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                   "subject must look like orders.eu.new, without spaces or wildcards");
        return;
    }
    const struct js_stream *stream = NULL;
    if (web_refuse_access(ask, ACCESS_SUBJECT, ACCESS_WRITE, msg.subject) ||
        (stream = js_web_stream(ask, name)) == NULL) {
        return;
    }
    const char *fault = fault_of_subject(stream, msg.subject);
    if (fault != NULL) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT, "%s", fault);
        return;
    }
    struct js_web_call *call = js_web_call_new(ask, sizeof(*call));
    if (call == NULL) {
        return;
    }
    if (id.len > 0) {
        struct writer w = writer_of(&call->headers);
        natsmsg_header_begin(&w, 0, "");
        natsmsg_header_field(&w, BYTES_LITERAL("Nats-Msg-Id"), id);
        natsmsg_header_end(&w);
        msg.headers = buf_bytes(&call->headers);
    }
    if (msg.headers.len + msg.data.len > js_web_edge(ask)->port.payload_max) {
        js_web_call_refuse(call, ERR_TOO_LARGE,
                           BYTES_LITERAL("the message is larger than --nats-max-payload"));
        return;
    }
    call->writes = true;
    js_web_call_ask(call, &msg, pass_answer_on);
}

/* True if the request has only options that really narrow the purge. The JetStream API ignores
 * unknown options and treats a sequence of 0 or 1 as no limit, so a caller that expected a partial
 * purge would lose all messages. */
static bool is_plain_purge(const struct http_request *http)
{
    json_t *wish = js_body_parse(http->body);
    const json_t *below = json_object_get(wish, "seq");
    size_t known = (size_t)(json_in_text(json_object_get(wish, "filter")).len > 0) +
                   (json_is_integer(json_object_get(wish, "keep")) ? 1 : 0) +
                   (json_integer_value(below) > 1 ? 1 : 0);
    bool is_plain = wish != NULL && json_object_size(wish) == known && http->query.text.len == 0;
    json_decref(wish);
    return is_plain;
}

/* Sends the request's body to the JetStream API as a write, and returns the API's response. */
static void forward_body(const struct web_ask *ask, const char *verb, struct bytes stream)
{
    char subject[JS_WEB_SUBJECT_MAX];
    struct js_web_call *call = js_web_call_new(ask, sizeof(*call));
    if (call != NULL) {
        const struct js_msg msg = {.subject = js_web_subject(verb, stream, subject),
                                   .data = ask->http->body};
        call->writes = true;
        js_web_call_ask(call, &msg, pass_answer_on);
    }
}

void js_web_purge(const struct web_ask *ask, struct bytes stream)
{
    if (!is_plain_purge(ask->http)) {
        web_refuse(ask->frontend, ask->http, ERR_BAD_INPUT,
                   "purge takes no query parameters; the body may contain \"filter\", and either "
                   "\"keep\" or \"seq\" (at least 2)");
        return;
    }
    forward_body(ask, "STREAM.PURGE", stream);
}

void js_web_create(const struct web_ask *ask, struct bytes stream)
{
    forward_body(ask, "STREAM.CREATE", stream);
}
