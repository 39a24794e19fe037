/* Builds the subjects on which JetStream messages are acknowledged, and processes the
 * acknowledgements.
 *
 *   $JS.ACK.STREAM.CONSUMER.DELIVERIES.SEQ.CONSUMER_SEQ.TIME.PENDING
 *
 * The form with a domain and an account before the stream is neither written nor accepted, because
 * it would let a client that may publish to $JS.ACK.mine.> name any stream.
 *
 * An ack, NAK or +WPI is proposed by the edge thread that received it. A TERM is forwarded to the
 * stream's home edge, which may have to write a dead letter; deliver_ack_order.c keeps the two
 * paths in order. Nodes at feature level 3 also forward NAKs. A client that requests a reply gets
 * it after the commit, and gets none if the outcome is unknown. Source: NATS ADR-15. */
#include "jetstream_delivery/deliver_priv.h"
#include "jetstream_runtime/js_suspend.h"
#include "level/level.h"
#include "mem/mem.h"
#include "natsmsg/natsmsg_header.h"

#include <stdio.h>

enum {
    ACK_TOKENS = 9,
    /* Limit (bytes): The reason that a client gives when it terminates a message. A longer reason
     * is shortened, and ends with a note that says so. */
    ACK_REASON_MAX = 16 * 1024,
    ACK_BODY_MAX = sizeof("+TERM ") - 1 + ACK_REASON_MAX
};

static uint8_t *append_subject_token(uint8_t *at, struct bytes token)
{
    *at = '.';
    memcpy(at + 1, token.data, token.len);
    return at + 1 + token.len;
}

struct bytes ack_subject_build(const struct consumer_dispatcher *dispatcher,
                               const uint64_t numbers[ACK_NUMBERS], uint8_t dest[ACK_SUBJECT_MAX])
{
    const struct bytes head = BYTES_LITERAL("$JS.ACK");
    char digits[TEXT_U64_MAX];
    memcpy(dest, head.data, head.len);
    uint8_t *at = append_subject_token(dest + head.len, watcher_stream_name(dispatcher->watcher));
    at = append_subject_token(at, dispatcher_name(dispatcher));
    for (size_t i = 0; i < ACK_NUMBERS; i++) {
        at = append_subject_token(at, text_u64(numbers[i], digits));
    }
    return bytes_of(dest, (size_t)(at - dest));
}

/* Parses a NAK's delay, which is {"delay": nanoseconds} or a Go duration. Returns 0 for anything
 * else. */
static uint64_t parse_nak_delay_ms(struct bytes text)
{
    uint64_t delay_ms = 0;
    json_t *object = NULL;
    struct err_note note;
    if (text.len == 0) {
        return 0;
    }
    if (text.data[0] != '{') {
        return text_parse_duration_ms(text, &delay_ms) == ERR_OK ? delay_ms : 0;
    }
    if (json_in_parse(text, JSON_DEPTH_MAX, &object, &note) != ERR_OK) {
        return 0;
    }
    json_int_t delay_ns = json_integer_value(json_object_get(object, "delay"));
    json_decref(object);
    return delay_ns > 0 ? ((uint64_t)delay_ns + CLK_MS(1) - 1) / CLK_MS(1) : 0;
}

static bool ack_body_starts_with(struct bytes body, struct bytes word, struct bytes *ret_rest)
{
    if (!bytes_has_prefix(body, word)) {
        return false;
    }
    *ret_rest = text_trim(bytes_from(body, word.len));
    return true;
}

static void ack_parse_body(struct bytes body, struct parsed_ack *ack)
{
    struct bytes rest;
    if (body.len == 0 || bytes_eq_str(body, "+ACK") || bytes_eq_str(body, "+OK")) {
        ack->kind = CONSUMER_OP_ACK;
    } else if (ack_body_starts_with(body, BYTES_LITERAL("+NXT"), &ack->next)) {
        ack->kind = CONSUMER_OP_ACK;
        ack->wants_next = true;
    } else if (ack_body_starts_with(body, BYTES_LITERAL("-NAK"), &rest)) {
        ack->kind = CONSUMER_OP_NAK;
        ack->delay_ms = parse_nak_delay_ms(rest);
    } else if (bytes_eq_str(body, "+WPI")) {
        ack->kind = CONSUMER_OP_PROGRESS;
    } else if (ack_body_starts_with(body, BYTES_LITERAL("+TERM"), &rest)) {
        ack->kind = CONSUMER_OP_TERM;
        ack->delivery.reason = rest;
    }
}

bool ack_parse(const struct js_msg *msg, struct parsed_ack *ret_ack)
{
    struct bytes tokens[ACK_TOKENS];
    struct bytes rest = msg->subject;
    size_t count = 0;
    while (count < ACK_TOKENS && subject_next_token(&rest, &tokens[count])) {
        count++;
    }
    if (count < ACK_TOKENS || rest.len > 0) {
        return false;
    }
    const struct bytes *numbers = &tokens[count - ACK_NUMBERS];
    struct parsed_ack ack = {.delivery = {.stream = numbers[-2], .consumer = numbers[-1]}};
    if (!stream_name_is_valid(ack.delivery.consumer)) {
        return false;
    }
    if (text_parse_u64(numbers[0], &ack.delivery.deliveries) == ERR_OK &&
        text_parse_u64(numbers[1], &ack.delivery.seq) == ERR_OK &&
        text_parse_u64(numbers[2], &ack.delivery.consumer_seq) == ERR_OK && ack.delivery.seq != 0) {
        ack_parse_body(msg->data, &ack);
    }
    *ret_ack = ack;
    return true;
}

/* ---- after the commit ------------------------------------------------------------------------ */

static void ack_publish_advisory(struct js_thread_state *edge, const struct js_msg *msg,
                                 const struct consumer_op_result *result)
{
    struct parsed_ack ack;
    if (result->verdict != CONSUMER_DONE || !ack_parse(msg, &ack)) {
        return;
    }
    if (ack.kind == CONSUMER_OP_NAK || ack.kind == CONSUMER_OP_TERM) {
        advisory_publish_delivery(
            edge, ack.kind == CONSUMER_OP_NAK ? ADVISORY_NAKED : ADVISORY_TERMINATED,
            &ack.delivery);
    } else if (ack.kind == CONSUMER_OP_ACK && result->sampled_ms != 0) {
        ack.delivery.ack_time_ns = CLK_MS(result->sampled_ms - 1);
        advisory_publish_delivery(edge, ADVISORY_ACKED, &ack.delivery);
    }
}

/* The callback data of an ack that needs no reply. */
struct no_reply_ack_context {
    struct per_message_ack_queue *order;
    uint8_t subject[];
};

static void ack_on_applied_no_reply(struct js_thread_state *edge,
                                    const struct js_op_outcome *outcome)
{
    const struct no_reply_ack_context *note = (const void *)outcome->note.data;
    struct consumer_op_result result;
    if (decode_consumer_result(outcome, &result) == ERR_OK && result.verdict == CONSUMER_DONE) {
        metric_add(&edge->counts.acked, 1);
        if (result.sampled_ms != 0) {
            const struct bytes subject = bytes_from(outcome->note, sizeof(*note));
            ack_publish_advisory(edge, &(struct js_msg){.subject = subject}, &result);
        }
    }
    ack_order_on_completed(note->order);
}

/* Proposes an ack that needs no reply. If it is lost, the message is only delivered again. */
static bool ack_propose_no_reply(const struct js_request *request, const struct consumer_ref *ref,
                                 struct consumer_op op, struct per_message_ack_queue *order)
{
    const struct bytes subject = request->msg.subject;
    enum err err = write_consumer_op(request->edge, ref, op);
    struct no_reply_ack_context *note = js_op_end_with_context(
        request->edge, err, ack_on_applied_no_reply, sizeof(*note) + subject.len, &err);
    if (note != NULL) {
        note->order = order;
        memcpy(note->subject, subject.data, subject.len);
    }
    return note != NULL;
}

/* Lets the home edge reply. The reply to an ack that changed nothing depends on the consumer's ack
 * policy, and the reply to a final NAK waits for the dead letter. */
static void ack_reply_via_group_owner(const struct js_request *request, uint64_t stream_id)
{
    struct js_thread_state *edge = request->edge;
    if (request->msg.reply.len == 0) {
        return;
    }
    const struct js_cached_stream *stream = edge->closing ? NULL : js_stream_by_id(edge, stream_id);
    if (stream == NULL) {
        js_respond_raw(request, NATSMSG_NO_RESPONDERS, (struct bytes){0});
        return;
    }
    struct js_request forwarded = *request;
    forwarded.memo = ACK_NEEDS_REPLY;
    forwarded.until = loop_now(edge->loop) + JS_REQUEST_TIMEOUT;
    js_forward_to_group_owner(&forwarded, stream);
}

/* Returns ERR_OK if the consumer that `context` refers to exists and expects acks. */
static enum err check_consumer_expects_acks(void *context, struct table_txn *txn)
{
    const struct consumer_ref *ref = context;
    struct consumer consumer;
    TRY(consumer_get(txn, ref->stream, bytes_of(ref->name, ref->name_len), &consumer));
    return consumer.config.acks != CONSUMER_ACKS_NONE ? ERR_OK : ERR_NOT_FOUND;
}

/* From version 2.10 on, nats-server does not subscribe to the acks of a consumer that expects none,
 * so the client gets "no responders". */
static void reply_to_no_op_ack(const struct js_request *request, struct consumer_ref ref)
{
    if (js_read_owned_group_tables(request->home, check_consumer_expects_acks, &ref) == ERR_OK) {
        js_respond_raw(request, (struct bytes){0}, (struct bytes){0});
    } else {
        reject_ack(request);
    }
}

struct proposed_ack {
    struct js_request *request; /* a copy, owned by this struct */
    enum consumer_op_kind kind;
    bool holds_pulls; /* counted in deliver->naks_in_flight */
    /* ID of the consumer whose dispatcher->naks_in_flight counts this NAK; 0 if none */
    uint64_t id;
    struct consumer_ref ref;
    struct per_message_ack_queue *order;
};

static void ack_on_applied(struct js_thread_state *edge, const struct js_op_outcome *outcome)
{
    const struct proposed_ack *note = (const void *)outcome->note.data;
    struct consumer_dispatcher *dispatcher =
        note->id != 0 ? dispatcher_find_by_ref(edge, &note->ref) : NULL;
    struct consumer_op_result result = {0};
    enum err err = decode_consumer_result(outcome, &result);
    const bool is_own_nak = note->kind == CONSUMER_OP_NAK && note->order != NULL;
    edge->deliver->naks_in_flight -= note->holds_pulls;
    if (dispatcher != NULL && dispatcher->id == note->id && dispatcher->naks_in_flight > 0) {
        dispatcher->naks_in_flight--;
        dispatcher_wake(dispatcher);
    }
    if (err == ERR_OK) {
        metric_add(&edge->counts.acked,
                   note->kind == CONSUMER_OP_ACK && result.verdict == CONSUMER_DONE);
        ack_publish_advisory(edge, &note->request->msg, &result);
    }
    if (err == ERR_OK && result.verdict == CONSUMER_DONE && (!is_own_nak || edge->closing)) {
        js_respond_raw(note->request, (struct bytes){0}, (struct bytes){0});
    } else if (err == ERR_OK &&
               (result.verdict == CONSUMER_DONE || result.verdict == CONSUMER_NOT_PENDING)) {
        ack_reply_via_group_owner(note->request, note->ref.stream);
    } else if (err == ERR_OK) {
        reject_ack(note->request);
    } else if (err != ERR_UNKNOWN) {
        js_respond_raw(note->request, NATSMSG_NO_RESPONDERS, (struct bytes){0});
    }
    mem_free(note->request);
    ack_order_on_completed(note->order);
}

bool ack_propose(const struct js_request *request, const struct parsed_ack *ack,
                 const struct consumer_ref *ref, struct per_message_ack_queue *order)
{
    struct js_thread_state *edge = request->edge;
    const bool spares_terminated =
        ack->kind == CONSUMER_OP_ACK && node_level(edge->node) >= LEVEL_FOURTH;
    const struct consumer_op op = {.kind = spares_terminated ? CONSUMER_OP_ACK_LIVE : ack->kind,
                                   .seq = ack->delivery.seq,
                                   .consumer_seq = ack->delivery.consumer_seq,
                                   .delay_ms = ack->delay_ms};
    if (ack->kind == CONSUMER_OP_ACK && (request->msg.reply.len == 0 || ack->wants_next)) {
        return ack_propose_no_reply(request, ref, op, order);
    }
    struct consumer_dispatcher *dispatcher =
        ack->kind == CONSUMER_OP_NAK ? dispatcher_find_by_ref(edge, ref) : NULL;
    /* The note is enlarged by the request's size, so that the retained request counts against the
     * queue's memory limit. */
    enum err err = write_consumer_op(edge, ref, op);
    struct proposed_ack *note = js_op_end_with_context(
        edge, err, ack_on_applied, sizeof(*note) + js_request_copy_size(request), &err);
    if (note == NULL) {
        js_respond_raw(request, NATSMSG_NO_RESPONDERS, (struct bytes){0});
        return false;
    }
    *note = (struct proposed_ack){.request = js_request_copy(request),
                                  .kind = ack->kind,
                                  .holds_pulls = ack->kind == CONSUMER_OP_NAK &&
                                                 ack->delay_ms == 0 && order != NULL,
                                  .id = dispatcher != NULL ? dispatcher->id : 0,
                                  .ref = *ref,
                                  .order = order};
    edge->deliver->naks_in_flight += note->holds_pulls;
    if (dispatcher != NULL && note->id != 0) {
        dispatcher->naks_in_flight++;
    }
    return true;
}

static void handle_ack(const struct js_request *request)
{
    struct parsed_ack ack;
    const struct js_cached_stream *stream = NULL;
    if (ack_parse(&request->msg, &ack)) {
        stream = js_stream_by_name(request->edge, ack.delivery.stream);
    }
    if (stream == NULL) {
        js_respond_raw(request, NATSMSG_NO_RESPONDERS, (struct bytes){0});
        return;
    }
    const struct consumer_ref ref =
        consumer_ref_from_name(stream->group, stream->id, ack.delivery.consumer);
    if (request->memo == ACK_NEEDS_REPLY) {
        if (ack.kind != CONSUMER_OP_NAK ||
            !dead_letters_intercept_nak_or_term(request, &ack, &ref)) {
            reply_to_no_op_ack(request, ref);
        }
    } else if (ack.kind == 0) {
        /* nats-server treats an unknown body as an ack without effect */
        ack_reply_via_group_owner(request, stream->id);
    } else if (request->home == NULL) {
        ack_order_submit(request, &ack, &ref);
    } else if ((ack.kind != CONSUMER_OP_NAK && ack.kind != CONSUMER_OP_TERM) ||
               !dead_letters_intercept_nak_or_term(request, &ack, &ref)) {
        (void)ack_propose(request, &ack, &ref, NULL);
    }
}

/* Handles an ack after dropping its headers and truncating its body. Many acks are retained while
 * disks are slow, so they must not hold large unused payloads. */
void deliver_on_ack(const struct js_request *request)
{
    struct js_request trimmed = *request;
    trimmed.msg.headers = (struct bytes){0};
    uint8_t *body = NULL;
    if (trimmed.msg.data.len > ACK_BODY_MAX) {
        char note[64];
        const size_t len = (size_t)snprintf(
            note, sizeof(note), " [truncated: a reason may have at most %d bytes]", ACK_REASON_MAX);
        body = mem_alloc(ACK_BODY_MAX);
        memcpy(body, trimmed.msg.data.data, ACK_BODY_MAX - len);
        memcpy(body + ACK_BODY_MAX - len, note, len);
        trimmed.msg.data = bytes_of(body, ACK_BODY_MAX);
    }
    handle_ack(&trimmed);
    mem_free(body);
}
