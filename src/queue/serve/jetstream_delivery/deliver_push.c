/* Implements JetStream push consumers, which send messages to a subject while it has a subscriber.
 *
 * Flow control: when half of the window is unconfirmed, a flow control request is sent after the
 * messages. The client replies once it has processed everything before the request. Each reply
 * doubles the window. Heartbeats repeat the subject of an unanswered request, in case it was lost.
 * Source: NATS ADR-9, and the behavior of nats-server 2.9.10. */
#include "jetstream_delivery/deliver_priv.h"
#include "mem/mem.h"
#include "natsmsg/natsmsg_header.h"

#include <stdio.h>

/* under a rate limit, one round sends this much time's worth of bytes */
#define RATE_SLICE CLK_MS(50)

enum {
    WINDOW_FIRST = 2 * 1024 * 1024,
    WINDOW_MAX = 16 * 1024 * 1024
};

static struct bytes push_flow_control_subject(const struct push_consumer *push,
                                              char dest[ACK_SUBJECT_MAX])
{
    (void)snprintf(dest, ACK_SUBJECT_MAX, "$JS.FC.%.*s.%.*s.%s",
                   BYTES_PRINT(watcher_stream_name(push->dispatcher->watcher)),
                   BYTES_PRINT(dispatcher_name(push->dispatcher)), push->token);
    return bytes_of_str(dest);
}

static void push_send_status(struct push_consumer *push, struct bytes headers, struct bytes reply)
{
    const struct broker_msg msg = {
        .subject = bytes_of_str(push->subject), .reply = reply, .headers = headers};
    (void)broker_publish(dispatcher_edge(push->dispatcher)->broker, &push->client, &msg);
}

static void push_on_heartbeat_timer(struct loop_timer *timer)
{
    struct push_consumer *push = CONTAINER_OF(timer, struct push_consumer, heartbeat_timer);
    struct consumer_dispatcher *dispatcher = push->dispatcher;
    struct thread_delivery_state *deliver = dispatcher_delivery_state(dispatcher);
    struct loop *loop = deliver->edge->loop;
    if (loop_now(loop) >= clk_add_saturating(push->sent_at, dispatcher->settings.heartbeat_ns)) {
        char subject[ACK_SUBJECT_MAX];
        struct writer w = heartbeat_headers_begin(deliver, dispatcher->sent_position);
        if (push->flow_request_bytes != 0) {
            natsmsg_header_write_field(&w, BYTES_LITERAL("Nats-Consumer-Stalled"),
                                       push_flow_control_subject(push, subject));
        }
        natsmsg_header_end(&w);
        push_send_status(push, buf_bytes(w.to), (struct bytes){0});
        push->sent_at = loop_now(loop);
    }
    loop_timer_set(loop, timer,
                   clk_add_saturating(push->sent_at, dispatcher->settings.heartbeat_ns),
                   push_on_heartbeat_timer);
}

/* Handles a subscriber arriving or leaving. Flow control is reset, because a new subscriber cannot
 * confirm what an earlier one received. */
static void push_on_subscriber_change(struct broker_interest_watch *watch)
{
    struct push_consumer *push = CONTAINER_OF(watch, struct push_consumer, watch);
    struct consumer_dispatcher *dispatcher = push->dispatcher;
    struct js_thread_state *edge = dispatcher_edge(dispatcher);
    bool is_bound =
        broker_has_interest(edge->broker, bytes_of_str(push->subject), bytes_of_str(push->group));
    if (is_bound == push->is_bound) {
        return;
    }
    push->is_bound = is_bound;
    push->unconfirmed_bytes = 0;
    push->flow_request_bytes = 0;
    push->sent_at = loop_now(edge->loop);
    dispatcher->active_at = push->sent_at;
    loop_timer_cancel(edge->loop, &push->heartbeat_timer);
    if (is_bound && dispatcher->settings.heartbeat_ns != 0) {
        push_on_heartbeat_timer(&push->heartbeat_timer);
    }
    dispatcher_wake(dispatcher);
}

static void push_on_resume(struct broker_client *client)
{
    dispatcher_wake(CONTAINER_OF(client, struct push_consumer, client)->dispatcher);
}

void push_configure(struct consumer_dispatcher *dispatcher, const struct consumer_config *config)
{
    struct push_consumer *push = dispatcher->push;
    if (push != NULL && bytes_eq_str(config->deliver_subject, push->subject) &&
        bytes_eq_str(config->deliver_group, push->group)) {
        return;
    }
    push_free(dispatcher);
    if (config->deliver_subject.len == 0) {
        return;
    }
    push = mem_alloc(sizeof(*push));
    *push = (struct push_consumer){.dispatcher = dispatcher,
                                   .subject = mem_dup_bytes(config->deliver_subject),
                                   .group = mem_dup_bytes(config->deliver_group),
                                   .client = {.resume = push_on_resume, .is_answering = true},
                                   .watch.changed = push_on_subscriber_change,
                                   .window = config->flow_control ? WINDOW_FIRST : 0};
    list_init(&push->barriers);
    dispatcher->push = push;
    broker_watch_add(dispatcher_edge(dispatcher)->broker, &push->watch, config->deliver_subject);
    push_on_subscriber_change(&push->watch);
}

void push_free(struct consumer_dispatcher *dispatcher)
{
    struct push_consumer *push = dispatcher->push;
    if (push == NULL) {
        return;
    }
    barriers_release_all(push);
    broker_watch_remove(dispatcher_edge(dispatcher)->broker, &push->watch);
    broker_remove_from_wait_list(&push->client);
    loop_timer_cancel(dispatcher_edge(dispatcher)->loop, &push->heartbeat_timer);
    mem_free(push->subject);
    mem_free(push->group);
    mem_free(push);
    dispatcher->push = NULL;
}

uint64_t push_sendable_bytes(struct consumer_dispatcher *dispatcher)
{
    struct push_consumer *push = dispatcher->push;
    struct js_thread_state *edge = dispatcher_edge(dispatcher);
    uint64_t allowance = UINT64_MAX;
    if (broker_client_must_pause(edge->broker, &push->client)) {
        return 0;
    }
    if (push->window != 0) {
        allowance =
            push->window > push->unconfirmed_bytes ? push->window - push->unconfirmed_bytes : 0;
    }
    if (dispatcher->settings.rate_limit_bps == 0) {
        return allowance;
    }
    if (loop_now(edge->loop) < push->rate_at) {
        dispatcher_wake_at(dispatcher, push->rate_at);
        return 0;
    }
    uint64_t slice = 1 + dispatcher->settings.rate_limit_bps / 8 / (CLK_S(1) / RATE_SLICE);
    return slice < allowance ? slice : allowance;
}

static void push_request_flow_control(struct push_consumer *push)
{
    char subject[ACK_SUBJECT_MAX];
    if (push->window == 0 || push->flow_request_bytes != 0 ||
        push->unconfirmed_bytes <= push->window / 2) {
        return;
    }
    push->flow_request_bytes = push->unconfirmed_bytes;
    text_hex64(rnd_u64(loop_rnd(dispatcher_edge(push->dispatcher)->loop)), push->token);
    push_send_status(push, BYTES_LITERAL("NATS/1.0 100 FlowControl Request\r\n\r\n"),
                     push_flow_control_subject(push, subject));
}

enum send_result push_send_message(struct consumer_dispatcher *dispatcher, const struct js_msg *msg)
{
    struct push_consumer *push = dispatcher->push;
    struct js_thread_state *edge = dispatcher_edge(dispatcher);
    if (push == NULL || !push->is_bound) {
        return SEND_REJECTED;
    }
    if (broker_client_must_pause(edge->broker, &push->client)) {
        return SEND_RETRY_LATER;
    }
    const struct broker_msg out = {.subject = bytes_of_str(push->subject),
                                   .shown = msg->subject,
                                   .reply = msg->reply,
                                   .headers = msg->headers,
                                   .data = msg->data};
    if (!broker_publish(edge->broker, &push->client, &out)) {
        /* back off: a subscriber without permission for this message stays subscribed */
        dispatcher_back_off(dispatcher);
        return SEND_REJECTED;
    }
    push->sent_at = loop_now(edge->loop);
    push->unconfirmed_bytes += delivery_size(msg);
    push_request_flow_control(push);
    if (dispatcher->settings.rate_limit_bps != 0) {
        clk_ns from = push->rate_at + RATE_SLICE > push->sent_at ? push->rate_at : push->sent_at;
        push->rate_at = from + CLK_S(8 * delivery_size(msg)) / dispatcher->settings.rate_limit_bps;
    }
    return SEND_DONE;
}

void deliver_on_flow_control(const struct js_request *request)
{
    const struct consumer_ref ref =
        consumer_ref_from_name(request->stream->group, request->stream->id, request->consumer_name);
    struct consumer_dispatcher *dispatcher = dispatcher_find_by_ref(request->edge, &ref);
    struct push_consumer *push = dispatcher != NULL ? dispatcher->push : NULL;
    if (push == NULL || push->flow_request_bytes == 0 ||
        !bytes_eq_str(request->rest, push->token)) {
        return;
    }
    push->unconfirmed_bytes -= push->flow_request_bytes;
    push->flow_request_bytes = 0;
    push->window = push->window < WINDOW_MAX ? 2 * push->window : WINDOW_MAX;
    push_request_flow_control(push);
    dispatcher_wake(dispatcher);
}
