/* Implements one step of a dispatcher, the in-memory state of a JetStream consumer. A step reads
 * the consumer's rows, starts the work that is possible, and registers the events that will wake
 * the dispatcher next. */
#include "jetstream_delivery/deliver_priv.h"
#include "log/log.h"
#include "mem/mem.h"

#define NOTE_EVERY CLK_S(5) /* interval at which a moved in-memory cursor is saved to its row */
/* The group's clock can step forward, so a long pause is compared with it at this interval. */
#define PAUSE_CHECK_EVERY CLK_S(60)

static void outlet_keep_tally(struct outlet *outlet)
{
    if (outlet->tally == NULL) {
        outlet->tally = mem_alloc(sizeof(*outlet->tally));
    }
}

enum err outlet_count(struct outlet *outlet, const struct sight *sight, uint64_t *ret_count)
{
    outlet_keep_tally(outlet);
    uint64_t count = 0;
    enum err err = consumer_count_pending(sight->txn, &sight->consumer, outlet->position.seq,
                                          outlet->tally, &count);
    *ret_count = count + sight->outlook.held;
    /* A recount does not hold up deliveries while it has found more messages than a round takes.
     * The estimate then cannot hide the end of the backlog, for which key-value watches wait. */
    const bool may_estimate =
        outlet->tally->has_counted && outlet->tally->wanted > CONSUMER_BATCH_MAX;
    return err == ERR_INCOMPLETE && may_estimate ? ERR_OK : err;
}

static void outlet_weigh(struct outlet *outlet, uint64_t weight)
{
    js_weigh(outlet_edge(outlet), outlet->weight, weight);
    outlet->weight = weight;
}

void outlet_clear(struct outlet *outlet, enum pull_end why)
{
    round_drop(outlet);
    burial_drop(outlet);
    pulls_end_all(&outlet->pulls, why);
    push_free(outlet);
    feed_stop_awaiting(outlet);
    feed_forget(outlet);
    mem_free(outlet->tally);
    outlet->tally = NULL;
    outlet->gap = (struct consumer_filter_gap){0};
    outlet_weigh(outlet, 0);
    outlet->refusals = 0;
    outlet->paused_until_ns = 0;
    outlet->id = 0;
}

/* ---- loading the consumer's row -------------------------------------------------------------- */

static void outlet_configure(struct outlet *outlet, const struct consumer *consumer)
{
    const struct consumer_config *config = &consumer->config;
    outlet->version = consumer->version;
    outlet->rules = (struct outlet_rules){.max_waiting = config->max_waiting,
                                          .max_batch = config->max_batch,
                                          .max_bytes = config->max_bytes,
                                          .max_expires_ns = config->max_expires_ns,
                                          .heartbeat_ns = config->heartbeat_ns,
                                          .inactive_ns = config->inactive_ns,
                                          .rate_limit_bps = config->rate_limit_bps,
                                          .headers_only = config->headers_only,
                                          .is_cursor = consumer->is_cursor,
                                          .sender_acks = consumer->sender_acks};
    outlet->active_at = loop_now(outlet_edge(outlet)->loop);
    outlet_weigh(outlet, consumer_memory_weight(config));
    feed_forget(outlet);
    push_configure(outlet, config);
}

static void outlet_load(struct outlet *outlet, struct sight *sight)
{
    struct consumer *consumer = &sight->consumer;
    if (outlet->id != 0 && (outlet->id != consumer->id || outlet->born != sight->stream.born)) {
        outlet_clear(outlet, PULL_DELETED);
    }
    if (outlet->id == 0) {
        outlet->id = consumer->id;
        outlet->born = sight->stream.born;
        outlet->position = consumer->delivered;
        outlet->note_at = 0;
        outlet->replay_upto = consumer->config.replay_original ? sight->stream.last : 0;
        outlet->replayed_ns = 0;
        outlet_configure(outlet, consumer);
    } else if (outlet->version != consumer->version) {
        outlet_configure(outlet, consumer);
    }
    if (!consumer->is_cursor) {
        outlet->position = consumer->delivered;
    }
    consumer->none_after = feed_update_gap(outlet, sight);
    outlet->position.seq = consumer_gap_end(&outlet->gap, outlet->version, outlet->position.seq);
    if (!consumer->is_cursor) {
        consumer->delivered.seq = outlet->position.seq;
    }
    if (outlet->round == NULL) {
        outlet->told = outlet->position;
    }
}

/* Publishes an advisory when a pause begins, changes or ends, and wakes the dispatcher at the
 * end. */
static void outlet_follow_pause(struct outlet *outlet, const struct sight *sight)
{
    const uint64_t until_ns = sight->consumer.pause_until_ns;
    const uint64_t left_ns = consumer_pause_left_ns(&sight->consumer, sight->now_ms);
    const uint64_t paused_until_ns = left_ns > 0 ? until_ns : 0;
    if (paused_until_ns != outlet->paused_until_ns) {
        outlet->paused_until_ns = paused_until_ns;
        advisory_pause(outlet_edge(outlet), feed_name(outlet->feed), outlet_name(outlet),
                       left_ns > 0, js_home_date_ns(outlet->feed->home->home, until_ns));
    }
    if (left_ns > 0) {
        outlet_wake_at(outlet, sight->now + min_u64(left_ns, PAUSE_CHECK_EVERY));
    }
}

static enum err outlet_read(struct outlet *outlet, struct sight *sight)
{
    struct feed *feed = outlet->feed;
    TRY(stream_get(sight->txn, feed->id, &sight->stream));
    if (feed->name_len == 0) {
        struct stream_entry entry;
        TRY(stream_get_entry(sight->txn, feed->id, &entry));
        feed->name_len = (uint8_t)entry.config.name.len;
        memcpy(feed->name, entry.config.name.data, feed->name_len);
    }
    TRY(consumer_get(sight->txn, feed->id, outlet_name(outlet), &sight->consumer));
    outlet_load(outlet, sight);
    outlet_follow_pause(outlet, sight);
    return ERR_OK;
}

struct deliver_view deliver_view(struct js_home *home, const struct consumer *consumer)
{
    struct outlet *outlet = outlet_ensure(home->deliver, consumer->stream, consumer->config.name);
    const struct consumer_config *config = &consumer->config;
    bool is_loaded = outlet->id == consumer->id;
    outlet_keep_tally(outlet);
    return (struct deliver_view){
        .waiting = is_loaded ? outlet->pull_count : 0,
        .is_bound =
            config->deliver_subject.len > 0 &&
            broker_has_interest(home->edge->broker, config->deliver_subject, config->deliver_group),
        .position = is_loaded && consumer->is_cursor ? outlet->position : consumer->delivered,
        .tally = outlet->tally};
}

/* ---- inactivity and saving cursors ----------------------------------------------------------- */

static bool outlet_has_takers(const struct outlet *outlet)
{
    return outlet->push != NULL ? outlet->push->is_bound : !list_empty(&outlet->pulls);
}

static void outlet_on_deleted(struct js_edge *edge, const struct js_outcome *outcome)
{
    const struct address *address = (const void *)outcome->note.data;
    const struct js_stream *stream = js_stream_of(edge, address->stream);
    struct consumer_result result;
    if (stream != NULL && outcome_result(outcome, &result) == ERR_OK &&
        result.verdict == CONSUMER_DONE) {
        advisory_action(edge, ADVISORY_DELETED, stream->name,
                        bytes_of(address->name, address->name_len));
    }
}

/* Proposes deleting an inactive consumer. If it still exists after another inactivity period, the
 * deletion is proposed again. */
static void outlet_delete(struct outlet *outlet, clk_ns now)
{
    const struct address address = address_of(outlet);
    enum err err = address_propose(outlet_edge(outlet), &address,
                                   (struct consumer_op){.kind = CONSUMER_OP_DELETE},
                                   outlet_on_deleted, bytes_of(&address, sizeof(address)));
    if (err == ERR_OK) {
        outlet->active_at = now;
    }
    outlet_wake_at(outlet, now + DELIVER_RETRY);
}

/* Deletes the consumer once it has been inactive for too long. A partitioned home edge receives no
 * pulls, so it first confirms with a linearizable read that it is still the home. If it is not,
 * that read reveals it, and the home closes during the short delay before the deletion. */
static void outlet_see_to_idleness(struct outlet *outlet, clk_ns now)
{
    struct fence *here = &outlet->feed->home->here;
    clk_ns ends_at = clk_after(outlet->active_at, outlet->rules.inactive_ns);
    if (outlet->rules.inactive_ns == 0 || outlet_has_takers(outlet) || now < ends_at) {
        outlet->idle_fence = 0;
        outlet->delete_at = 0;
        if (outlet->rules.inactive_ns != 0 && !outlet_has_takers(outlet)) {
            outlet_wake_at(outlet, ends_at);
        }
        return;
    }
    if (outlet->idle_fence == 0) {
        outlet->idle_fence = fence_next(here);
    }
    if (!fence_has_passed(here, outlet->idle_fence, outlet)) {
        return;
    }
    if (outlet->delete_at == 0) {
        outlet->delete_at = now + CLK_MS(1);
    }
    if (now < outlet->delete_at) {
        outlet_wake_at(outlet, outlet->delete_at);
        return;
    }
    outlet_delete(outlet, now);
}

static void outlet_note_cursor(struct outlet *outlet, const struct sight *sight)
{
    if (outlet->position.consumer_seq <= sight->consumer.delivered.consumer_seq) {
        outlet->note_at = 0;
        return;
    }
    if (outlet->note_at != 0 && sight->now >= outlet->note_at) {
        const struct address address = address_of(outlet);
        address_tell(outlet_edge(outlet), &address,
                     (struct consumer_op){.kind = CONSUMER_OP_MOVE,
                                          .seq = outlet->position.seq + 1,
                                          .consumer_seq = outlet->position.consumer_seq});
        outlet->note_at = 0;
    }
    if (outlet->note_at == 0) {
        outlet->note_at = sight->now + NOTE_EVERY;
    }
    outlet_wake_at(outlet, outlet->note_at);
}

/* ---- the step -------------------------------------------------------------------------------- */

static enum err outlet_look_out(struct outlet *outlet, struct sight *sight)
{
    struct consumer_status *outlook = &sight->outlook;
    if (outlet->rules.is_cursor) {
        outlet_note_cursor(outlet, sight);
        return ERR_OK;
    }
    enum err err = consumer_get_status(sight->txn, &sight->consumer, sight->now_ms, outlook);
    if (err == ERR_OK && outlook->due_ms != CLK_NEVER) {
        clk_ms in_ms = outlook->due_ms > sight->now_ms ? outlook->due_ms - sight->now_ms : 1;
        outlet_wake_at(
            outlet, clk_after(sight->now, in_ms < INT32_MAX ? CLK_MS(in_ms) : CLK_MS(INT32_MAX)));
    }
    return err;
}

/* Logs, once, that deliveries wait because of a limit that the consumer did not set. */
static void outlet_warn_of_limit(struct outlet *outlet, const struct sight *sight)
{
    const bool is_held = sight->outlook.held >= CONSUMER_HELD_MAX;
    const bool is_capped = sight->outlook.ack_pending >= CONSUMER_PENDING_MAX &&
                           sight->consumer.config.max_ack_pending != CONSUMER_PENDING_MAX;
    if (!outlet->has_warned && (is_held || is_capped)) {
        outlet->has_warned = true;
        log_event(LOG_QUEUE_LIMIT_REACHED, "stream=%.*s consumer=%.*s limit=%d detail=%s",
                  BYTES_PRINT(feed_name(outlet->feed)), BYTES_PRINT(outlet_name(outlet)),
                  is_held ? CONSUMER_HELD_MAX : CONSUMER_PENDING_MAX,
                  is_held ? "messages that wait for an earlier message with the same key"
                          : "unacknowledged messages");
    }
}

static enum err outlet_serve(struct outlet *outlet, struct sight *sight)
{
    struct consumer_status *outlook = &sight->outlook;
    if (outlet->paused_until_ns != 0) {
        pulls_settle(outlet, sight);
        return ERR_OK;
    }
    if (outlet->rules.is_cursor || outlook->can_deliver || outlook->is_full) {
        TRY(outlet_count(outlet, sight, &sight->pending));
        /* Do not propose a delivery whose search would find no message. */
        if (outlook->ack_pending == 0) {
            outlook->can_deliver = sight->pending > 0;
        }
    }
    if (outlook->can_deliver) {
        return round_begin(outlet, sight);
    }
    outlet_warn_of_limit(outlet, sight);
    pulls_settle(outlet, sight);
    if (outlook->is_full || outlook->held > 0) {
        feed_await_removal(outlet, outlook->floor.seq + 1);
    }
    if (!outlook->is_full) {
        feed_await(outlet, sight->consumer.config.filters, sight->stream.last);
    }
    return ERR_OK;
}

static enum err outlet_see(void *context, struct table_txn *txn)
{
    struct outlet *outlet = context;
    struct loop *loop = outlet_edge(outlet)->loop;
    struct sight sight = {
        .txn = txn, .now = loop_now(loop), .now_ms = js_home_now_ms(outlet->feed->home->home)};
    feed_stop_awaiting(outlet);
    enum err err = outlet_read(outlet, &sight);
    if (err == ERR_NOT_FOUND) {
        outlet_clear(outlet, PULL_DELETED);
        pulls_end_all(&outlet->arrived, PULL_NO_CONSUMER);
        return ERR_OK;
    }
    TRY(err);
    pulls_admit(outlet);
    if (sight.now < outlet->not_before) {
        outlet_wake_at(outlet, outlet->not_before);
        return ERR_OK;
    }
    if (outlet->round != NULL && !round_wants_sight(outlet->round) && outlet->burial == NULL) {
        return ERR_OK; /* the end of the round wakes the dispatcher */
    }
    TRY(outlet_look_out(outlet, &sight));
    if (sight.outlook.has_dead_letter) {
        TRY(burial_see(outlet, &sight));
    }
    if (outlet->round != NULL) {
        return round_wants_sight(outlet->round) ? round_see(outlet, &sight) : ERR_OK;
    }
    if (outlet_has_takers(outlet)) {
        TRY(outlet_serve(outlet, &sight));
    }
    if (outlet->round == NULL && sight.outlook.can_give_up) {
        round_give_up(outlet);
    }
    return ERR_OK;
}

void outlet_pause(struct outlet *outlet)
{
    outlet->not_before = loop_now(outlet_edge(outlet)->loop) + DELIVER_RETRY;
    outlet_wake_at(outlet, outlet->not_before);
}

void outlet_step(struct outlet *outlet)
{
    if (outlet_edge(outlet)->is_disabled) {
        return; /* clients could neither ack a delivery nor keep the consumer active */
    }
    barriers_prepare(outlet);
    enum err err = js_home_peek(outlet->feed->home->home, outlet_see, outlet);
    clk_ns now = loop_now(outlet_edge(outlet)->loop);
    if (err == ERR_OK && outlet->id == 0 && list_empty(&outlet->arrived)) {
        outlet_free(outlet);
        return;
    }
    if (err == ERR_INCOMPLETE) {
        outlet_wake(outlet); /* the count of pending messages continues in the next step */
    } else if (err != ERR_OK) {
        outlet_pause(outlet);
    }
    if (!outlet->is_awaiting && outlet->round == NULL) {
        feed_forget(outlet);
    }
    if (outlet->id == 0 || now < outlet->not_before) {
        return;
    }
    if (err == ERR_OK) {
        barriers_settle(outlet);
    }
    round_send(outlet);
    burial_work(outlet);
    outlet_see_to_idleness(outlet, now);
}
