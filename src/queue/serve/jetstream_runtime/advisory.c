/* Builds and publishes JetStream advisory events. */
#include "jetstream_runtime/advisory.h"

#include "broker/broker.h"
#include "jetstream_runtime/js_edge.h"

#include <stdio.h>

enum {
    ADVISORY_ID_LEN = 22,
    ADVISORY_SUBJECT_MAX = 64 + 2 * STREAM_NAME_MAX,
    ADVISORY_BODY_MAX = 128 * 1024 /* fits the longest reason of a TERM, with every byte escaped */
};

struct advisory_builder {
    const char *subject; /* the subject's part between "$JS.EVENT." and the names */
    const char *type;    /* the event type without the prefix "io.nats.jetstream." */
    struct bytes stream;
    struct bytes consumer;
    struct buf body;
    struct json_out out;
};

static void advisory_begin(struct js_thread_state *edge, struct advisory_builder *a)
{
    static const char LETTERS[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    char id[ADVISORY_ID_LEN];
    char type[64];
    for (size_t i = 0; i < sizeof(id); i++) {
        id[i] = LETTERS[rnd_below(loop_rnd(edge->loop), sizeof(LETTERS) - 1)];
    }
    (void)snprintf(type, sizeof(type), "io.nats.jetstream.%s", a->type);
    buf_init(&a->body, ADVISORY_BODY_MAX);
    json_out_init(&a->out, &a->body, false);
    json_out_object(&a->out);
    json_out_field_str(&a->out, "type", type);
    json_out_field_bytes(&a->out, "id", bytes_of(id, sizeof(id)));
    js_out_time(&a->out, "timestamp", CLK_MS(loop_wall_ms(edge->loop)));
    json_out_field_bytes(&a->out, "stream", a->stream);
    if (a->consumer.len > 0) {
        json_out_field_bytes(&a->out, "consumer", a->consumer);
    }
}

static void advisory_finish_and_publish(struct js_thread_state *edge, struct advisory_builder *a)
{
    char subject[ADVISORY_SUBJECT_MAX];
    (void)snprintf(subject, sizeof(subject), "$JS.EVENT.%s.%.*s%s%.*s", a->subject,
                   BYTES_PRINT(a->stream), a->consumer.len > 0 ? "." : "", (int)a->consumer.len,
                   a->consumer.len > 0 ? (const char *)a->consumer.data : "");
    json_out_object_end(&a->out);
    if (a->out.err == ERR_OK) {
        const struct broker_msg msg = {.subject = bytes_of_str(subject),
                                       .data = buf_bytes(&a->body)};
        (void)broker_publish(edge->broker, &edge->client, &msg);
    }
    buf_done(&a->body);
}

void advisory_publish_lifecycle_event(struct js_thread_state *edge, enum advisory_action action,
                                      struct bytes stream, struct bytes consumer)
{
    static const struct {
        const char *word, *of_stream, *of_consumer;
    } ACTIONS[] = {
        [ADVISORY_CREATED] = {"create", "ADVISORY.STREAM.CREATED", "ADVISORY.CONSUMER.CREATED"},
        [ADVISORY_UPDATED] = {"modify", "ADVISORY.STREAM.UPDATED", "ADVISORY.CONSUMER.UPDATED"},
        [ADVISORY_DELETED] = {"delete", "ADVISORY.STREAM.DELETED", "ADVISORY.CONSUMER.DELETED"}};

    bool is_stream = consumer.len == 0;
    struct advisory_builder a = {
        .subject = is_stream ? ACTIONS[action].of_stream : ACTIONS[action].of_consumer,
        .type = is_stream ? "advisory.v1.stream_action" : "advisory.v1.consumer_action",
        .stream = stream,
        .consumer = consumer};
    advisory_begin(edge, &a);
    json_out_field_str(&a.out, "action", ACTIONS[action].word);
    advisory_finish_and_publish(edge, &a);
}

void advisory_publish_pause(struct js_thread_state *edge, struct bytes stream,
                            struct bytes consumer, bool is_paused, uint64_t until_ns)
{
    struct advisory_builder a = {.subject = "ADVISORY.CONSUMER.PAUSE",
                                 .type = "advisory.v1.consumer_pause",
                                 .stream = stream,
                                 .consumer = consumer};
    advisory_begin(edge, &a);
    json_out_field_bool(&a.out, "paused", is_paused);
    js_out_time(&a.out, "pause_until", until_ns);
    advisory_finish_and_publish(edge, &a);
}

void advisory_publish_pin(struct js_thread_state *edge, struct bytes stream, struct bytes consumer,
                          const char *group, const char *pin_id, const char *reason)
{
    const bool is_pinned = reason == NULL;
    struct advisory_builder a = {.subject = is_pinned ? "ADVISORY.CONSUMER.PINNED"
                                                      : "ADVISORY.CONSUMER.UNPINNED",
                                 .type = is_pinned ? "advisory.v1.consumer_group_pinned"
                                                   : "advisory.v1.consumer_group_unpinned",
                                 .stream = stream,
                                 .consumer = consumer};
    advisory_begin(edge, &a);
    json_out_field_str(&a.out, "group", group);
    json_out_field_str(&a.out, is_pinned ? "pinned_id" : "reason", is_pinned ? pin_id : reason);
    advisory_finish_and_publish(edge, &a);
}

void advisory_publish_delivery(struct js_thread_state *edge, enum advisory_delivery_kind kind,
                               const struct advisory_delivered_msg_info *delivery)
{
    static const struct {
        const char *subject, *type;
    } KINDS[] = {
        [ADVISORY_NAKED] = {"ADVISORY.CONSUMER.MSG_NAKED", "advisory.v1.nak"},
        [ADVISORY_TERMINATED] = {"ADVISORY.CONSUMER.MSG_TERMINATED", "advisory.v1.terminated"},
        [ADVISORY_MAX_DELIVERIES] = {"ADVISORY.CONSUMER.MAX_DELIVERIES", "advisory.v1.max_deliver"},
        [ADVISORY_ACKED] = {"METRIC.CONSUMER.ACK", "metric.v1.consumer_ack"}};

    struct advisory_builder a = {.subject = KINDS[kind].subject,
                                 .type = KINDS[kind].type,
                                 .stream = delivery->stream,
                                 .consumer = delivery->consumer};
    advisory_begin(edge, &a);
    if (kind != ADVISORY_MAX_DELIVERIES) {
        json_out_field_u64(&a.out, "consumer_seq", delivery->consumer_seq);
    }
    json_out_field_u64(&a.out, "stream_seq", delivery->seq);
    if (kind == ADVISORY_ACKED) {
        json_out_field_u64(&a.out, "ack_time", delivery->ack_time_ns);
    }
    json_out_field_u64(&a.out, "deliveries", delivery->deliveries);
    if (delivery->reason.len > 0) {
        json_out_field_bytes(&a.out, "reason", delivery->reason);
    }
    advisory_finish_and_publish(edge, &a);
}
