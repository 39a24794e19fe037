/* Implements one step of a dispatcher, the in-memory state of a JetStream consumer. A step reads
 * the consumer's rows, starts the work that is possible, and registers the events that will wake
 * the dispatcher next. */
#include "jetstream_delivery/deliver_priv.h"
#include "level/level.h"
#include "log/log.h"
#include "mem/mem.h"

/* interval at which a moved in-memory cursor is saved to its row */
#define SAVE_CURSOR_EVERY CLK_S(5)
/* The group's clock can step forward, so a long pause is compared with it at this interval. */
#define PAUSE_CHECK_EVERY CLK_S(60)

static void dispatcher_alloc_count_cache(struct consumer_dispatcher *dispatcher)
{
    if (dispatcher->tally == NULL) {
        dispatcher->tally = mem_alloc(sizeof(*dispatcher->tally));
    }
}

enum err dispatcher_count_pending(struct consumer_dispatcher *dispatcher,
                                  const struct stream_and_consumer_snapshot *snapshot,
                                  uint64_t *ret_count)
{
    dispatcher_alloc_count_cache(dispatcher);
    uint64_t count = 0;
    enum err err = consumer_count_pending(snapshot->txn, &snapshot->consumer,
                                          dispatcher->position.seq, dispatcher->tally, &count);
    *ret_count = count + snapshot->status.held;
    /* A recount does not hold up deliveries while it has found more messages than a round takes.
     * The estimate then cannot hide the end of the backlog, for which key-value watches wait. */
    const bool may_estimate =
        dispatcher->tally->has_counted && dispatcher->tally->wanted > CONSUMER_BATCH_MAX;
    return err == ERR_INCOMPLETE && may_estimate ? ERR_OK : err;
}

static void dispatcher_account_memory(struct consumer_dispatcher *dispatcher, uint64_t weight)
{
    js_update_memory_gauge(dispatcher_edge(dispatcher), dispatcher->weight, weight);
    dispatcher->weight = weight;
}

void dispatcher_clear(struct consumer_dispatcher *dispatcher, enum pull_end_reason why)
{
    round_end(dispatcher);
    dead_letter_queue_free(dispatcher);
    pulls_end_all(&dispatcher->pulls, why);
    push_free(dispatcher);
    dispatcher_stop_awaiting(dispatcher);
    dispatcher_remove_filters(dispatcher);
    mem_free(dispatcher->tally);
    dispatcher->tally = NULL;
    dispatcher->gap = (struct consumer_unmatched_seq_range){0};
    dispatcher_account_memory(dispatcher, 0);
    dispatcher->naks_in_flight = 0;
    dispatcher->paused_until_ns = 0;
    dispatcher->acks_due_at = 0;
    dispatcher->pin.id[0] = '\0';
    dispatcher->id = 0;
}

/* ---- loading the consumer's row -------------------------------------------------------------- */

static void dispatcher_configure(struct consumer_dispatcher *dispatcher,
                                 const struct consumer *consumer)
{
    const struct consumer_config *config = &consumer->config;
    dispatcher->version = consumer->version;
    dispatcher->settings = (struct dispatcher_settings){.max_waiting = config->max_waiting,
                                                        .max_batch = config->max_batch,
                                                        .max_bytes = config->max_bytes,
                                                        .max_expires_ns = config->max_expires_ns,
                                                        .heartbeat_ns = config->heartbeat_ns,
                                                        .inactive_ns = config->inactive_ns,
                                                        .rate_limit_bps = config->rate_limit_bps,
                                                        .headers_only = config->headers_only,
                                                        .is_cursor = consumer->is_cursor,
                                                        .sender_acks = consumer->sender_acks};
    dispatcher->active_at = loop_now(dispatcher_edge(dispatcher)->loop);
    dispatcher_account_memory(dispatcher, consumer_memory_cost(config));
    dispatcher_remove_filters(dispatcher);
    push_configure(dispatcher, config);
}

static void dispatcher_sync_with_consumer_row(struct consumer_dispatcher *dispatcher,
                                              struct stream_and_consumer_snapshot *snapshot)
{
    struct consumer *consumer = &snapshot->consumer;
    if (dispatcher->id != 0 &&
        (dispatcher->id != consumer->id || dispatcher->born != snapshot->stream.born)) {
        dispatcher_clear(dispatcher, PULL_DELETED);
    }
    if (dispatcher->id == 0) {
        dispatcher->id = consumer->id;
        dispatcher->born = snapshot->stream.born;
        dispatcher->position = consumer->delivered;
        dispatcher->save_cursor_at = 0;
        dispatcher->replay_upto = consumer->config.replay_original ? snapshot->stream.last : 0;
        dispatcher->replayed_ns = 0;
        dispatcher_configure(dispatcher, consumer);
    } else if (dispatcher->version != consumer->version) {
        dispatcher_configure(dispatcher, consumer);
    }
    if (!consumer->is_cursor) {
        dispatcher->position = consumer->delivered;
    }
    consumer->none_after = dispatcher_update_unmatched_range(dispatcher, snapshot);
    dispatcher->position.seq = consumer_skip_unmatched_range(&dispatcher->gap, dispatcher->version,
                                                             dispatcher->position.seq);
    if (!consumer->is_cursor) {
        consumer->delivered.seq = dispatcher->position.seq;
    }
    if (dispatcher->round == NULL) {
        dispatcher->sent_position = dispatcher->position;
    }
}

/* Publishes an advisory when a pause begins, changes or ends, and wakes the dispatcher at the
 * end. */
static void dispatcher_update_pause(struct consumer_dispatcher *dispatcher,
                                    const struct stream_and_consumer_snapshot *snapshot)
{
    const uint64_t until_ns = snapshot->consumer.pause_until_ns;
    const uint64_t left_ns = consumer_pause_left_ns(&snapshot->consumer, snapshot->now_ms);
    const uint64_t paused_until_ns = left_ns > 0 ? until_ns : 0;
    if (paused_until_ns != dispatcher->paused_until_ns) {
        dispatcher->paused_until_ns = paused_until_ns;
        advisory_publish_pause(dispatcher_edge(dispatcher),
                               watcher_stream_name(dispatcher->watcher),
                               dispatcher_name(dispatcher), left_ns > 0,
                               js_group_time_to_wall_ns(dispatcher->watcher->home->home, until_ns));
    }
    if (left_ns > 0) {
        dispatcher_wake_at(dispatcher, snapshot->now + min_u64(left_ns, PAUSE_CHECK_EVERY));
    }
}

static enum err dispatcher_read_snapshot(struct consumer_dispatcher *dispatcher,
                                         struct stream_and_consumer_snapshot *snapshot)
{
    struct stream_change_watcher *watcher = dispatcher->watcher;
    TRY(stream_get(snapshot->txn, watcher->id, &snapshot->stream));
    if (watcher->name_len == 0) {
        struct stream_dir_entry entry;
        TRY(stream_get_dir_entry(snapshot->txn, watcher->id, &entry));
        watcher->name_len = (uint8_t)entry.config.name.len;
        memcpy(watcher->name, entry.config.name.data, watcher->name_len);
    }
    TRY(consumer_get(snapshot->txn, watcher->id, dispatcher_name(dispatcher), &snapshot->consumer));
    snapshot->consumer.is_below_level_4 =
        node_level(dispatcher_edge(dispatcher)->node) < LEVEL_FOURTH;
    dispatcher_sync_with_consumer_row(dispatcher, snapshot);
    dispatcher_update_pause(dispatcher, snapshot);
    priority_expire_pin(dispatcher, snapshot);
    return ERR_OK;
}

struct consumer_in_memory_state deliver_get_consumer_memory_state(struct js_group_owner_state *home,
                                                                  const struct consumer *consumer)
{
    struct consumer_dispatcher *dispatcher =
        dispatcher_find_or_add(home->deliver, consumer->stream, consumer->config.name);
    const struct consumer_config *config = &consumer->config;
    bool is_loaded = dispatcher->id == consumer->id;
    dispatcher_alloc_count_cache(dispatcher);
    return (struct consumer_in_memory_state){
        .waiting = is_loaded ? dispatcher->pull_count : 0,
        .is_bound =
            config->deliver_subject.len > 0 &&
            broker_has_interest(home->edge->broker, config->deliver_subject, config->deliver_group),
        .position = is_loaded && consumer->is_cursor ? dispatcher->position : consumer->delivered,
        .tally = dispatcher->tally,
        .pin = is_loaded ? dispatcher->pin : (struct consumer_pin){.since_ns = 0}};
}

/* ---- inactivity and saving cursors ----------------------------------------------------------- */

static bool dispatcher_has_recipients(const struct consumer_dispatcher *dispatcher)
{
    return dispatcher->push != NULL ? dispatcher->push->is_bound : !list_empty(&dispatcher->pulls);
}

static void on_inactive_consumer_deleted(struct js_thread_state *edge,
                                         const struct js_op_outcome *outcome)
{
    const struct consumer_ref *ref = (const void *)outcome->note.data;
    const struct js_cached_stream *stream = js_stream_by_id(edge, ref->stream);
    struct consumer_op_result result;
    if (stream != NULL && decode_consumer_result(outcome, &result) == ERR_OK &&
        result.verdict == CONSUMER_DONE) {
        advisory_publish_lifecycle_event(edge, ADVISORY_DELETED, stream->name,
                                         bytes_of(ref->name, ref->name_len));
    }
}

/* Proposes deleting an inactive consumer. If it still exists after another inactivity period, the
 * deletion is proposed again. */
static void delete_inactive_consumer(struct consumer_dispatcher *dispatcher, clk_ns now)
{
    const struct consumer_ref ref = dispatcher_consumer_ref(dispatcher);
    enum err err = propose_consumer_op(dispatcher_edge(dispatcher), &ref,
                                       (struct consumer_op){.kind = CONSUMER_OP_DELETE},
                                       on_inactive_consumer_deleted, bytes_of(&ref, sizeof(ref)));
    if (err == ERR_OK) {
        dispatcher->active_at = now;
    }
    dispatcher_wake_at(dispatcher, now + DELIVER_RETRY);
}

/* Deletes the consumer once it has been inactive for too long. A partitioned home edge receives no
 * pulls, so it first confirms with a linearizable read that it is still the home. If it is not,
 * that read reveals it, and the home closes during the short delay before the deletion. */
static void dispatcher_delete_consumer_if_idle(struct consumer_dispatcher *dispatcher, clk_ns now)
{
    struct shared_linearizable_reads *meta_fence = &dispatcher->watcher->home->meta_fence;
    clk_ns ends_at = clk_add_saturating(max_u64(dispatcher->active_at, dispatcher->acks_due_at),
                                        dispatcher->settings.inactive_ns);
    if (dispatcher->settings.inactive_ns == 0 || dispatcher_has_recipients(dispatcher) ||
        now < ends_at) {
        dispatcher->idle_fence = 0;
        dispatcher->delete_at = 0;
        if (dispatcher->settings.inactive_ns != 0 && !dispatcher_has_recipients(dispatcher)) {
            dispatcher_wake_at(dispatcher, ends_at);
        }
        return;
    }
    if (dispatcher->idle_fence == 0) {
        dispatcher->idle_fence = fence_next_read_number(meta_fence);
    }
    if (!fence_check_or_await_read(meta_fence, dispatcher->idle_fence, dispatcher)) {
        return;
    }
    if (dispatcher->delete_at == 0) {
        dispatcher->delete_at = now + CLK_MS(1);
    }
    if (now < dispatcher->delete_at) {
        dispatcher_wake_at(dispatcher, dispatcher->delete_at);
        return;
    }
    delete_inactive_consumer(dispatcher, now);
}

static void dispatcher_save_cursor(struct consumer_dispatcher *dispatcher,
                                   const struct stream_and_consumer_snapshot *snapshot)
{
    if (dispatcher->position.consumer_seq <= snapshot->consumer.delivered.consumer_seq) {
        dispatcher->save_cursor_at = 0;
        return;
    }
    if (dispatcher->save_cursor_at != 0 && snapshot->now >= dispatcher->save_cursor_at) {
        const struct consumer_ref ref = dispatcher_consumer_ref(dispatcher);
        propose_without_callback(
            dispatcher_edge(dispatcher), &ref,
            (struct consumer_op){.kind = CONSUMER_OP_MOVE,
                                 .seq = dispatcher->position.seq + 1,
                                 .consumer_seq = dispatcher->position.consumer_seq});
        dispatcher->save_cursor_at = 0;
    }
    if (dispatcher->save_cursor_at == 0) {
        dispatcher->save_cursor_at = snapshot->now + SAVE_CURSOR_EVERY;
    }
    dispatcher_wake_at(dispatcher, dispatcher->save_cursor_at);
}

/* ---- the step -------------------------------------------------------------------------------- */

static enum err dispatcher_read_acks_or_save_cursor(struct consumer_dispatcher *dispatcher,
                                                    struct stream_and_consumer_snapshot *snapshot)
{
    struct consumer_ack_pending_status *status = &snapshot->status;
    if (dispatcher->settings.is_cursor) {
        dispatcher_save_cursor(dispatcher, snapshot);
        return ERR_OK;
    }
    TRY(consumer_get_status(snapshot->txn, &snapshot->consumer, snapshot->now_ms, status));
    dispatcher->acks_due_at = min_u64(dispatcher->acks_due_at, snapshot->now);
    if (status->due_ms != CLK_NEVER) {
        clk_ms in_ms = status->due_ms > snapshot->now_ms ? status->due_ms - snapshot->now_ms : 1;
        const clk_ns due_at = clk_add_saturating(snapshot->now, CLK_MS(min_u64(in_ms, INT32_MAX)));
        dispatcher->acks_due_at = dispatcher->push == NULL ? due_at : 0;
        dispatcher_wake_at(dispatcher, due_at);
    }
    return ERR_OK;
}

/* Logs, once, that deliveries wait because of a limit that the consumer did not set. */
static void dispatcher_warn_of_pending_cap(struct consumer_dispatcher *dispatcher,
                                           const struct stream_and_consumer_snapshot *snapshot)
{
    const bool is_held = snapshot->status.held >= CONSUMER_HELD_MAX;
    const uint32_t most = consumer_pending_cap(&snapshot->consumer);
    const bool is_capped =
        snapshot->status.ack_pending >= most && snapshot->consumer.config.max_ack_pending != most;
    if (!dispatcher->has_warned && (is_held || is_capped)) {
        dispatcher->has_warned = true;
        log_event(LOG_QUEUE_LIMIT_REACHED, "stream=%.*s consumer=%.*s limit=%d detail=%s",
                  BYTES_PRINT(watcher_stream_name(dispatcher->watcher)),
                  BYTES_PRINT(dispatcher_name(dispatcher)), is_held ? CONSUMER_HELD_MAX : (int)most,
                  is_held ? "messages that wait for an earlier message with the same key"
                          : "unacknowledged messages");
    }
}

static enum err dispatcher_deliver_or_wait(struct consumer_dispatcher *dispatcher,
                                           struct stream_and_consumer_snapshot *snapshot)
{
    struct consumer_ack_pending_status *status = &snapshot->status;
    if (dispatcher->paused_until_ns != 0) {
        pulls_end_unserved_no_wait(dispatcher, snapshot);
        return ERR_OK;
    }
    if (dispatcher->settings.is_cursor || status->can_deliver || status->is_full) {
        TRY(dispatcher_count_pending(dispatcher, snapshot, &snapshot->pending));
        /* Do not propose a delivery whose search would find no message. */
        if (status->ack_pending == 0) {
            status->can_deliver = snapshot->pending > 0;
        }
    }
    if (status->can_deliver) {
        const uint64_t most = priority_select_pulls(dispatcher, snapshot);
        if (most > 0) {
            return round_begin(dispatcher, snapshot, most);
        }
        /* Any new message may raise the backlog to a pull's minimum. */
        dispatcher_await_message(dispatcher, (struct bytes){0}, snapshot->stream.last);
        pulls_end_unserved_no_wait(dispatcher, snapshot);
        return ERR_OK;
    }
    dispatcher_warn_of_pending_cap(dispatcher, snapshot);
    pulls_end_unserved_no_wait(dispatcher, snapshot);
    if (status->is_full || status->held > 0) {
        dispatcher_await_message_removal(dispatcher, status->floor.seq + 1);
    }
    if (!status->is_full) {
        dispatcher_await_message(dispatcher, snapshot->consumer.config.filters,
                                 snapshot->stream.last);
    }
    return ERR_OK;
}

static enum err dispatcher_step_in_txn(void *context, struct table_txn *txn)
{
    struct consumer_dispatcher *dispatcher = context;
    struct loop *loop = dispatcher_edge(dispatcher)->loop;
    struct stream_and_consumer_snapshot snapshot = {
        .txn = txn,
        .now = loop_now(loop),
        .now_ms = js_group_cluster_time_ms(dispatcher->watcher->home->home)};
    dispatcher_stop_awaiting(dispatcher);
    enum err err = dispatcher_read_snapshot(dispatcher, &snapshot);
    if (err == ERR_NOT_FOUND) {
        dispatcher_clear(dispatcher, PULL_DELETED);
        pulls_end_all(&dispatcher->arrived, PULL_NO_CONSUMER);
        return ERR_OK;
    }
    TRY(err);
    pulls_validate_and_enqueue_new(dispatcher, &snapshot.consumer.config);
    if (snapshot.now < dispatcher->not_before) {
        dispatcher_wake_at(dispatcher, dispatcher->not_before);
        return ERR_OK;
    }
    if (dispatcher->round != NULL && !round_awaits_metadata_read(dispatcher->round) &&
        dispatcher->dead_letters == NULL) {
        return ERR_OK; /* the end of the round wakes the dispatcher */
    }
    TRY(dispatcher_read_acks_or_save_cursor(dispatcher, &snapshot));
    if (snapshot.status.has_dead_letter) {
        TRY(dead_letters_enqueue_due(dispatcher, &snapshot));
    }
    if (dispatcher->round != NULL) {
        return round_awaits_metadata_read(dispatcher->round)
                   ? round_load_metadata(dispatcher, &snapshot)
                   : ERR_OK;
    }
    if (dispatcher_has_recipients(dispatcher)) {
        TRY(dispatcher_deliver_or_wait(dispatcher, &snapshot));
    }
    if (dispatcher->round == NULL && snapshot.status.can_give_up) {
        round_expire_msgs_at_max_deliver(dispatcher);
    }
    return ERR_OK;
}

void dispatcher_back_off(struct consumer_dispatcher *dispatcher)
{
    dispatcher->not_before = loop_now(dispatcher_edge(dispatcher)->loop) + DELIVER_RETRY;
    dispatcher_wake_at(dispatcher, dispatcher->not_before);
}

void dispatcher_step(struct consumer_dispatcher *dispatcher)
{
    if (dispatcher_edge(dispatcher)->is_disabled) {
        return; /* clients could neither ack a delivery nor keep the consumer active */
    }
    barriers_await_linearizable_read(dispatcher);
    enum err err = js_read_owned_group_tables(dispatcher->watcher->home->home,
                                              dispatcher_step_in_txn, dispatcher);
    clk_ns now = loop_now(dispatcher_edge(dispatcher)->loop);
    if (err == ERR_OK && dispatcher->id == 0 && list_empty(&dispatcher->arrived)) {
        dispatcher_free(dispatcher);
        return;
    }
    if (err == ERR_INCOMPLETE) {
        dispatcher_wake(dispatcher); /* the count of pending messages continues in the next step */
    } else if (err != ERR_OK) {
        dispatcher_back_off(dispatcher);
    }
    if (!dispatcher->is_awaiting && dispatcher->round == NULL) {
        dispatcher_remove_filters(dispatcher);
    }
    if (dispatcher->id == 0 || now < dispatcher->not_before) {
        return;
    }
    if (err == ERR_OK) {
        barriers_release_delivered(dispatcher);
    }
    round_send_messages(dispatcher);
    dead_letters_write_queued(dispatcher);
    dispatcher_delete_consumer_if_idle(dispatcher, now);
}
