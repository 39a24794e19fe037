/* Decides which waiting pull requests of a consumer with a priority policy get messages (NATS
 * ADR-42).
 *
 *   overflow       a pull is served while the consumer's backlog reaches one of the pull's minimums
 *   pinned_client  only the pulls that name the current pin are served; if there is no pin, the
 *                  oldest pull without an ID gets a new one
 *
 * As in nats-server, the pin is not replicated: a new home chooses a client again. */
#include "jetstream_delivery/deliver_priv.h"

#include <inttypes.h>
#include <stdio.h>

static struct bytes current_pin(const struct consumer_dispatcher *dispatcher)
{
    return bytes_of_str(dispatcher->pin.id);
}

bool deliver_has_priority_group(const struct consumer_config *config, struct bytes group)
{
    struct bytes name;
    for (struct bytes list = config->priority_groups; stream_filters_next(&list, &name);) {
        if (bytes_eq(name, group)) {
            return true;
        }
    }
    return false;
}

static void publish_pin_advisory(struct consumer_dispatcher *dispatcher, const char *reason)
{
    advisory_publish_pin(dispatcher_edge(dispatcher), watcher_stream_name(dispatcher->watcher),
                         dispatcher_name(dispatcher), dispatcher->pin.group, dispatcher->pin.id,
                         reason);
}

static void unpin(struct consumer_dispatcher *dispatcher, const char *reason)
{
    if (current_pin(dispatcher).len > 0) {
        publish_pin_advisory(dispatcher, reason);
        dispatcher->pin.id[0] = '\0';
    }
}

void deliver_unpin(struct js_group_owner_state *home, const struct consumer *consumer)
{
    struct consumer_dispatcher *dispatcher =
        dispatcher_find_or_add(home->deliver, consumer->stream, consumer->config.name);
    unpin(dispatcher, "admin");
    dispatcher_wake(dispatcher);
}

void priority_expire_pin(struct consumer_dispatcher *dispatcher,
                         const struct stream_and_consumer_snapshot *snapshot)
{
    const struct consumer_config *config = &snapshot->consumer.config;
    const clk_ns ends_at =
        clk_add_saturating(dispatcher->pin.pulled_at, config->priority_timeout_ns);
    if (config->priority != CONSUMER_PRIORITY_PINNED) {
        unpin(dispatcher, "admin");
    } else if (snapshot->now >= ends_at) {
        unpin(dispatcher, "timeout");
    } else if (current_pin(dispatcher).len > 0) {
        dispatcher_wake_at(dispatcher, ends_at);
    }
}

static bool has_minimum(const struct pull_priority *priority)
{
    return priority->min_pending > 0 || priority->min_ack_pending > 0;
}

bool priority_admit_pull(struct consumer_dispatcher *dispatcher,
                         const struct consumer_config *config, const struct pull_priority *priority,
                         enum pull_end_reason *ret_why)
{
    const struct bytes group = bytes_of_str(priority->group);
    const struct bytes id = bytes_of_str(priority->pin_id);
    if (has_minimum(priority) && config->priority != CONSUMER_PRIORITY_OVERFLOW) {
        *ret_why = PULL_NOT_OVERFLOW;
    } else if (id.len > 0 && config->priority != CONSUMER_PRIORITY_PINNED) {
        *ret_why = PULL_NOT_PINNED;
    } else if (config->priority != CONSUMER_PRIORITY_NONE &&
               !deliver_has_priority_group(config, group)) {
        *ret_why = group.len == 0 ? PULL_NO_GROUP : PULL_WRONG_GROUP;
    } else if (id.len > 0 && !bytes_eq(id, current_pin(dispatcher))) {
        *ret_why = PULL_WRONG_PIN;
    } else {
        if (id.len > 0) {
            dispatcher->pin.pulled_at = loop_now(dispatcher_edge(dispatcher)->loop);
        }
        return true;
    }
    return false;
}

static void pin_client(struct consumer_dispatcher *dispatcher, struct pull_priority *priority)
{
    struct js_thread_state *edge = dispatcher_edge(dispatcher);
    struct consumer_pin *pin = &dispatcher->pin;
    (void)snprintf(pin->id, sizeof(pin->id), "%016" PRIx64, rnd_u64(loop_rnd(edge->loop)));
    memcpy(pin->group, priority->group, sizeof(pin->group));
    memcpy(priority->pin_id, pin->id, sizeof(pin->id));
    pin->pulled_at = loop_now(edge->loop);
    pin->since_ns = CLK_MS(loop_wall_ms(edge->loop));
    publish_pin_advisory(dispatcher, NULL);
    dispatcher_wake(dispatcher); /* its next step sets the timer for the pin's timeout */
}

static bool has_lost_pin(const struct waiting_pull *pull)
{
    const char *id = pull->remaining.priority.pin_id;
    return id[0] != '\0' && !bytes_eq_str(current_pin(pull->dispatcher), id);
}

/* Returns how many messages the pull may get now. */
static uint64_t allowance_of_pull(struct waiting_pull *pull,
                                  const struct stream_and_consumer_snapshot *snapshot)
{
    struct consumer_dispatcher *dispatcher = pull->dispatcher;
    struct pull_priority *priority = &pull->remaining.priority;
    if (snapshot->consumer.config.priority == CONSUMER_PRIORITY_OVERFLOW) {
        if (!has_minimum(priority) || (priority->min_ack_pending > 0 &&
                                       snapshot->status.ack_pending >= priority->min_ack_pending)) {
            return UINT64_MAX;
        }
        return priority->min_pending > 0 && snapshot->pending >= priority->min_pending
                   ? snapshot->pending - priority->min_pending + 1
                   : 0;
    }
    if (current_pin(dispatcher).len == 0) {
        pin_client(dispatcher, priority);
    }
    return priority->pin_id[0] != '\0' ? UINT64_MAX : 0;
}

uint64_t priority_select_pulls(struct consumer_dispatcher *dispatcher,
                               const struct stream_and_consumer_snapshot *snapshot)
{
    uint64_t most = UINT64_MAX;
    struct list others;
    if (snapshot->consumer.config.priority == CONSUMER_PRIORITY_NONE) {
        dispatcher->selected_pulls = dispatcher->pull_count;
        return most;
    }
    list_init(&others);
    dispatcher->selected_pulls = 0;
    LIST_FOREACH_ENTRY_SAFE (struct waiting_pull, pull, &dispatcher->pulls, link) {
        if (has_lost_pin(pull)) {
            pull_finish(pull, PULL_WRONG_PIN, 0);
            continue;
        }
        const uint64_t allowance = allowance_of_pull(pull, snapshot);
        if (allowance > 0) {
            most = min_u64(most, allowance);
            dispatcher->selected_pulls++;
        } else {
            list_move_to_tail(&others, &pull->link);
        }
    }
    LIST_FOREACH_SAFE (link, after, &others) {
        list_move_to_tail(&dispatcher->pulls, link);
    }
    return dispatcher->selected_pulls > 0 ? most : 0;
}
