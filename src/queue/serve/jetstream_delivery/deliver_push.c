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

static struct bytes push_flow_subject(const struct push *push, char dest[ACK_SUBJECT_MAX])
{
    (void)snprintf(dest, ACK_SUBJECT_MAX, "$JS.FC.%.*s.%.*s.%s",
                   BYTES_PRINT(feed_name(push->outlet->feed)),
                   BYTES_PRINT(outlet_name(push->outlet)), push->token);
    return bytes_of_str(dest);
}

static void push_status(struct push *push, struct bytes headers, struct bytes reply)
{
    const struct broker_msg msg = {
        .subject = bytes_of_str(push->subject), .reply = reply, .headers = headers};
    (void)broker_publish(outlet_edge(push->outlet)->broker, &push->client, &msg);
}

static void push_on_beat(struct loop_timer *timer)
{
    struct push *push = CONTAINER_OF(timer, struct push, beat);
    struct outlet *outlet = push->outlet;
    struct deliver *deliver = outlet_deliver(outlet);
    struct loop *loop = deliver->edge->loop;
    if (loop_now(loop) >= clk_after(push->sent_at, outlet->rules.heartbeat_ns)) {
        char subject[ACK_SUBJECT_MAX];
        struct writer w = heartbeat_begin(deliver, outlet->told);
        if (push->asked != 0) {
            natsmsg_header_field(&w, BYTES_LITERAL("Nats-Consumer-Stalled"),
                                 push_flow_subject(push, subject));
        }
        natsmsg_header_end(&w);
        push_status(push, buf_bytes(w.to), (struct bytes){0});
        push->sent_at = loop_now(loop);
    }
    loop_timer_set(loop, timer, clk_after(push->sent_at, outlet->rules.heartbeat_ns), push_on_beat);
}

/* Handles a subscriber arriving or leaving. Flow control is reset, because a new subscriber cannot
 * confirm what an earlier one received. */
static void push_on_interest(struct broker_interest_watch *watch)
{
    struct push *push = CONTAINER_OF(watch, struct push, watch);
    struct outlet *outlet = push->outlet;
    struct js_edge *edge = outlet_edge(outlet);
    bool is_bound =
        broker_has_interest(edge->broker, bytes_of_str(push->subject), bytes_of_str(push->group));
    if (is_bound == push->is_bound) {
        return;
    }
    push->is_bound = is_bound;
    push->flowing = 0;
    push->asked = 0;
    push->sent_at = loop_now(edge->loop);
    outlet->active_at = push->sent_at;
    loop_timer_cancel(edge->loop, &push->beat);
    if (is_bound && outlet->rules.heartbeat_ns != 0) {
        push_on_beat(&push->beat);
    }
    outlet_wake(outlet);
}

static void push_on_resume(struct broker_client *client)
{
    outlet_wake(CONTAINER_OF(client, struct push, client)->outlet);
}

void push_configure(struct outlet *outlet, const struct consumer_config *config)
{
    struct push *push = outlet->push;
    if (push != NULL && bytes_eq_str(config->deliver_subject, push->subject) &&
        bytes_eq_str(config->deliver_group, push->group)) {
        return;
    }
    push_free(outlet);
    if (config->deliver_subject.len == 0) {
        return;
    }
    push = mem_alloc(sizeof(*push));
    *push = (struct push){.outlet = outlet,
                          .subject = mem_dup_bytes(config->deliver_subject),
                          .group = mem_dup_bytes(config->deliver_group),
                          .client = {.resume = push_on_resume, .is_answering = true},
                          .watch.changed = push_on_interest,
                          .window = config->flow_control ? WINDOW_FIRST : 0};
    list_init(&push->barriers);
    outlet->push = push;
    broker_watch_add(outlet_edge(outlet)->broker, &push->watch, config->deliver_subject);
    push_on_interest(&push->watch);
}

void push_free(struct outlet *outlet)
{
    struct push *push = outlet->push;
    if (push == NULL) {
        return;
    }
    barriers_drop(push);
    broker_watch_remove(outlet_edge(outlet)->broker, &push->watch);
    broker_detach_client(&push->client);
    loop_timer_cancel(outlet_edge(outlet)->loop, &push->beat);
    mem_free(push->subject);
    mem_free(push->group);
    mem_free(push);
    outlet->push = NULL;
}

uint64_t push_allowance(struct outlet *outlet)
{
    struct push *push = outlet->push;
    struct js_edge *edge = outlet_edge(outlet);
    uint64_t allowance = UINT64_MAX;
    if (broker_must_wait(edge->broker, &push->client)) {
        return 0;
    }
    if (push->window != 0) {
        allowance = push->window > push->flowing ? push->window - push->flowing : 0;
    }
    if (outlet->rules.rate_limit_bps == 0) {
        return allowance;
    }
    if (loop_now(edge->loop) < push->rate_at) {
        outlet_wake_at(outlet, push->rate_at);
        return 0;
    }
    uint64_t slice = 1 + outlet->rules.rate_limit_bps / 8 / (CLK_S(1) / RATE_SLICE);
    return slice < allowance ? slice : allowance;
}

static void push_ask_for_flow(struct push *push)
{
    char subject[ACK_SUBJECT_MAX];
    if (push->window == 0 || push->asked != 0 || push->flowing <= push->window / 2) {
        return;
    }
    push->asked = push->flowing;
    text_hex64(rnd_u64(loop_rnd(outlet_edge(push->outlet)->loop)), push->token);
    push_status(push, BYTES_LITERAL("NATS/1.0 100 FlowControl Request\r\n\r\n"),
                push_flow_subject(push, subject));
}

enum handed push_hand(struct outlet *outlet, const struct js_msg *msg)
{
    struct push *push = outlet->push;
    struct js_edge *edge = outlet_edge(outlet);
    if (push == NULL || !push->is_bound) {
        return HANDED_BACK;
    }
    if (broker_must_wait(edge->broker, &push->client)) {
        return HANDED_LATER;
    }
    const struct broker_msg out = {.subject = bytes_of_str(push->subject),
                                   .shown = msg->subject,
                                   .reply = msg->reply,
                                   .headers = msg->headers,
                                   .data = msg->data};
    if (!broker_publish(edge->broker, &push->client, &out)) {
        /* back off: a subscriber without permission for this message stays subscribed */
        outlet_pause(outlet);
        return HANDED_BACK;
    }
    push->sent_at = loop_now(edge->loop);
    push->flowing += wish_size(msg);
    push_ask_for_flow(push);
    if (outlet->rules.rate_limit_bps != 0) {
        clk_ns from = push->rate_at + RATE_SLICE > push->sent_at ? push->rate_at : push->sent_at;
        push->rate_at = from + CLK_S(8 * wish_size(msg)) / outlet->rules.rate_limit_bps;
    }
    return HANDED_OVER;
}

void deliver_on_flow(const struct js_request *request)
{
    const struct address address =
        address_named(request->stream->group, request->stream->id, request->consumer_name);
    struct outlet *outlet = outlet_at(request->edge, &address);
    struct push *push = outlet != NULL ? outlet->push : NULL;
    if (push == NULL || push->asked == 0 || !bytes_eq_str(request->rest, push->token)) {
        return;
    }
    push->flowing -= push->asked;
    push->asked = 0;
    push->window = push->window < WINDOW_MAX ? 2 * push->window : WINDOW_MAX;
    push_ask_for_flow(push);
    outlet_wake(outlet);
}
