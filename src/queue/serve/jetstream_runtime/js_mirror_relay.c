/* Reads an origin's new messages on its home edge, and proposes them to the target's group. Each
 * relay has at most one operation in flight:
 *
 *   request the position --> select messages --> read payloads --> propose
 *                                  ^                                  |
 *                                  +-------- the new position --------+
 *
 * Before that, and after each restore, a relay gives the origin's epoch an ID
 * (stream_history.h). If the origin is a work queue or an interest stream, the relay also advances
 * the target's hold on it to each new position. */
#include "jetstream_runtime/js_mirror_relay.h"

#include "jetstream_runtime/js_home.h"
#include "jetstream_runtime/js_publish.h"
#include "level/level.h"
#include "log/log.h"
#include "map/map_hashed.h"
#include "mem/mem.h"
#include "natsmsg/natsmsg_header.h"
#include "payloads/payloads.h"
#include "stream/stream_origin.h"

#include <inttypes.h>
#include <stdio.h>

enum {
    RELAYS_BUSY_MAX = 8, /* per home; each holds up to a megabyte plus one message */
    RELAY_STEPS_PER_TURN = 16,
    RELAY_BYTES = 512 * 1024 /* only a single message makes an operation larger */
};

#define RELAY_RETRY   CLK_MS(250)
#define RELAY_BLOCKED CLK_S(1) /* pause after the target has rejected a message */
#define NOT_KNOWN     UINT64_MAX

/* Identifies a relay. Updating the target, or creating the origin again, starts a new relay. */
struct relay_key {
    uint64_t target;
    uint64_t version;
    uint64_t index;
    uint64_t origin;
};

/* The messages selected for one operation. */
struct relay_batch {
    struct mirror_relay *relay;
    uint64_t upto; /* the last sequence number examined */
    struct stream origin;
    struct stream_restore_epoch_list history;
    struct payloads_read read;
    struct payloads_read_item items[STREAM_RELAY_MESSAGES];
    uint64_t times_ns[STREAM_RELAY_MESSAGES];
};

/* Copies the messages of one origin to one target. The origin's home owns the relay. */
struct mirror_relay {
    struct map_node by_key;
    struct list link;
    struct list in_ready;
    struct js_group_owner_state *home;
    struct relay_key key;
    uint64_t op_id;          /* identifies the operation in flight; 0 if there is none */
    uint64_t position;       /* as last reported by the target, or NOT_KNOWN */
    uint64_t examined;       /* no message after `position` and up to here matches the filter */
    uint64_t epoch;          /* the origin's epoch that `position` and `examined` refer to */
    uint64_t lag;            /* as last sent to the target, or NOT_KNOWN */
    uint64_t held;           /* the hold's position as last proposed, or NOT_KNOWN */
    uint64_t first_position; /* the first position that the target reported, or NOT_KNOWN */
    bool is_blocked;
    bool is_watching;
    struct relay_batch *batch; /* set while payloads are being read */
    struct node_watch watch;
    struct loop_timer pause;
};

/* Callback data of a relay operation. */
struct relay_op_context {
    raft_group_id group;
    uint64_t hash;
    uint64_t op_id;
    uint64_t size; /* of the messages */
    bool in_memory;
};

/* ---- scheduling ------------------------------------------------------------------------------ */

static void on_relays_timer(struct loop_timer *timer);

static void run_relays_soon(struct js_group_owner_state *home)
{
    if (!loop_timer_is_set(&home->relays.timer)) {
        loop_timer_after(home->edge->loop, &home->relays.timer, 0, on_relays_timer);
    }
}

/* A relay that is busy or paused looks for new messages afterwards in any case. */
static void wake_relay(struct mirror_relay *relay)
{
    if (relay->op_id == 0 && relay->batch == NULL && !loop_timer_is_set(&relay->pause) &&
        !list_linked(&relay->in_ready)) {
        list_push_back(&relay->home->relays.ready, &relay->in_ready);
        run_relays_soon(relay->home);
    }
}

static void on_relay_pause_expired(struct loop_timer *timer)
{
    wake_relay(CONTAINER_OF(timer, struct mirror_relay, pause));
}

static void pause_relay(struct mirror_relay *relay, clk_ns time)
{
    loop_timer_after(relay->home->edge->loop, &relay->pause, time, on_relay_pause_expired);
}

static void on_origin_changed(struct node_watch *watch, const struct apply_change *change)
{
    (void)change;
    wake_relay(CONTAINER_OF(watch, struct mirror_relay, watch));
}

static void release_relay_slot(struct js_group_owner_state *home)
{
    home->relays.busy--;
    run_relays_soon(home);
}

static uint64_t relay_hash(const struct js_thread_state *edge, const struct relay_key *key)
{
    return hash_bytes(edge->seed, bytes_of(key, sizeof(*key)));
}

static struct mirror_relay *find_relay(struct js_group_owner_state *home, uint64_t hash)
{
    struct map_node *node = map_find_by_hash_only(&home->relays.by_key, hash);
    return node == NULL ? NULL : CONTAINER_OF(node, struct mirror_relay, by_key);
}

/* Returns the relay's target and its settings for the origin, or NULL if the relay is outdated. */
static const struct js_cached_stream *find_relay_target(const struct mirror_relay *relay,
                                                        struct stream_mirror_or_source *ret_origin)
{
    const struct js_cached_stream *target = js_stream_by_id(relay->home->edge, relay->key.target);
    return target != NULL && target->version == relay->key.version &&
                   stream_origin_at_index(target->config.origins, relay->key.index, ret_origin)
               ? target
               : NULL;
}

/* ---- holds ----------------------------------------------------------------------------------- */

bool js_can_be_origin(const struct js_cached_stream *stream)
{
    return stream->config.retention == STREAM_LIMITS ||
           node_level(stream->group_state->edge->node) >= LEVEL_FOURTH;
}

static struct stream_hold hold_of_target(const struct js_cached_stream *target,
                                         const struct js_cached_stream *origin,
                                         const struct stream_mirror_or_source *settings)
{
    struct stream_hold hold = {
        .target = target->id, .version = target->version, .settings = *settings};
    hold.settings.start_time_ns =
        js_wall_to_group_time_ns(origin->group_state->edge, origin->group, settings->start_time_ns);
    return hold;
}

static void on_hold_placed(const struct js_request *request, const struct stream_op_result *result)
{
    struct js_request next = *request;
    (void)result; /* the relay repeats a rejected operation */
    next.memo++;
    js_place_holds_and_forward(&next);
}

/* Skips *skip of the target's holds that involve the request's stream, and proposes the next one.
 * Returns false if there is none. */
static bool place_next_hold(const struct js_request *request, const struct js_cached_stream *target,
                            uint64_t *skip)
{
    struct js_thread_state *edge = request->edge;
    const bool is_own = bytes_eq(target->name, request->stream_name);
    struct stream_mirror_or_source settings;
    for (struct bytes list = target->config.origins; stream_origin_next(&list, &settings);) {
        const struct js_cached_stream *origin =
            is_own || bytes_eq(settings.name, request->stream_name)
                ? js_stream_by_name(edge, settings.name)
                : NULL;
        if (origin != NULL && origin->config.retention != STREAM_LIMITS &&
            js_can_be_origin(origin) && (*skip)-- == 0) {
            const struct stream_hold hold = hold_of_target(target, origin, &settings);
            js_op_end_and_suspend_request(
                request, stream_batch_add_hold(js_op_begin(edge, origin->group), origin->id, &hold),
                on_hold_placed);
            return true;
        }
    }
    return false;
}

/* request->memo counts the holds that were placed. */
void js_place_holds_and_forward(const struct js_request *request)
{
    const struct js_cached_stream *stream = js_stream_by_name(request->edge, request->stream_name);
    uint64_t skip = request->memo;
    if (stream != NULL && stream->config.retention != STREAM_LIMITS) {
        MAP_FOREACH (node, &request->edge->directory.by_id) {
            const struct js_cached_stream *target =
                CONTAINER_OF(node, struct js_cached_stream, by_id);
            if (!target->deleting && !target->config.sealed &&
                place_next_hold(request, target, &skip)) {
                return;
            }
        }
    } else if (stream != NULL && !stream->config.sealed &&
               place_next_hold(request, stream, &skip)) {
        return;
    }
    struct js_request next = *request;
    next.memo = 0;
    js_forward_by_stream_name(&next);
}

static void on_hold_advanced(struct js_thread_state *edge, const struct js_op_outcome *outcome)
{
    const struct relay_op_context *note = (const void *)outcome->note.data;
    struct js_group_owner_state *home = js_local_group_owner(edge, note->group);
    struct mirror_relay *relay = home != NULL ? find_relay(home, note->hash) : NULL;
    if (relay != NULL && (outcome->result == NULL || outcome->result->error != 0)) {
        relay->held = NOT_KNOWN;
        if (relay->op_id == 0 && relay->batch == NULL && !list_linked(&relay->in_ready)) {
            pause_relay(relay, RELAY_RETRY);
        }
    }
}

/* Proposes the target's hold at the relay's position, if the origin needs that. */
static enum err advance_hold(struct mirror_relay *relay, const struct js_cached_stream *target,
                             const struct stream_mirror_or_source *settings)
{
    struct js_thread_state *edge = relay->home->edge;
    const struct js_cached_stream *origin = js_stream_by_id(edge, relay->key.origin);
    const uint64_t position = relay->position != NOT_KNOWN ? relay->position : 0;
    if (origin == NULL || origin->config.retention == STREAM_LIMITS || position == relay->held) {
        return ERR_OK;
    }
    const struct relay_op_context note = {.group = origin->group,
                                          .hash = relay_hash(edge, &relay->key)};
    struct stream_hold hold = hold_of_target(target, origin, settings);
    hold.position = position;
    hold.epoch = relay->epoch;
    /* A mirror skips the first messages of an origin that was created again. */
    if (target->config.is_mirror && position > 0 && relay->first_position > 0) {
        hold.settings.start_sequence = max_u64(settings->start_sequence, relay->first_position + 1);
    }
    TRY(js_op_end(edge, stream_batch_add_hold(js_op_begin(edge, origin->group), origin->id, &hold),
                  on_hold_advanced, bytes_of(&note, sizeof(note))));
    relay->held = position;
    return ERR_OK;
}

static enum err remove_hold_if_obsolete(void *context, const struct stream_hold *hold)
{
    const struct js_cached_stream *origin = context;
    struct js_thread_state *edge = origin->group_state->edge;
    const struct js_cached_stream *target = js_stream_by_id(edge, hold->target);
    struct stream_hold removal = *hold;
    /* This edge's directory may be older than the hold. */
    removal.is_removed =
        target == NULL ? hold->target <= edge->directory.highest_id
                       : target->version > hold->version &&
                             (target->config.sealed ||
                              !stream_origins_contain(target->config.origins, &hold->settings));
    return removal.is_removed ? js_op_end(edge,
                                          stream_batch_add_hold(js_op_begin(edge, origin->group),
                                                                origin->id, &removal),
                                          NULL, bytes_of(NULL, 0))
                              : ERR_OK;
}

enum err js_remove_obsolete_holds(struct js_group_owner_state *home, struct table_txn *txn)
{
    /* A directory that has to be read again may lack streams that exist. */
    enum err err = home->edge->directory.all_changed ? ERR_CONFLICT : ERR_OK;
    LIST_FOREACH_ENTRY (struct js_cached_stream, origin, &home->group_state->streams, in_group) {
        if (err == ERR_OK && origin->config.retention != STREAM_LIMITS && !origin->deleting) {
            err = stream_hold_each(txn, origin->id, remove_hold_if_obsolete, origin);
        }
    }
    return err;
}

/* ---- proposing ------------------------------------------------------------------------------- */

static void on_relay_op_done(struct js_thread_state *edge, const struct js_op_outcome *outcome)
{
    const struct relay_op_context *note = (const void *)outcome->note.data;
    const struct stream_op_result *result = outcome->result;
    struct js_group_owner_state *home = js_local_group_owner(edge, note->group);
    struct mirror_relay *relay = home != NULL ? find_relay(home, note->hash) : NULL;
    js_usage_remove_in_flight_publish(edge, note->in_memory, note->size);
    if (relay == NULL || relay->op_id != note->op_id) {
        return;
    }
    relay->op_id = 0;
    release_relay_slot(home);
    if (result == NULL || result->error != 0) {
        relay->position = NOT_KNOWN;
        pause_relay(relay, RELAY_RETRY);
        return;
    }
    if (relay->epoch == 0) {
        wake_relay(relay); /* the operation has given the epoch an ID */
        return;
    }
    struct reader more = reader_of(result->more);
    const uint64_t skipped = read_varint(&more);
    const struct js_cached_stream *target = js_stream_by_id(edge, relay->key.target);
    metric_add(&edge->counts.refused, skipped);
    if (skipped > 0 && target != NULL) {
        const uint64_t size = target->config.max_message_size;
        const uint64_t bytes = target->config.max_bytes;
        log_event(
            LOG_QUEUE_LIMIT_REACHED, "stream=%.*s limit=%llu skipped=%llu detail=%s",
            BYTES_PRINT(target->name),
            (unsigned long long)(size > 0 && (bytes == 0 || size < bytes) ? size : bytes),
            (unsigned long long)skipped,
            "bytes of max_msg_size or max_bytes; larger messages of an origin are not copied");
    }
    relay->is_blocked = !result->flag && result->value == relay->position;
    relay->position = relay->examined = result->value;
    relay->first_position = min_u64(relay->first_position, result->value);
    relay->lag = result->flag ? relay->lag : NOT_KNOWN;
    if (relay->is_blocked) {
        pause_relay(relay, RELAY_BLOCKED);
    }
    wake_relay(relay);
}

/* Proposes the operation that was written, with result `err`, after js_op_begin. The caller sets
 * the note's `size` and `in_memory`. */
static enum err submit_relay_op(struct mirror_relay *relay, enum err err,
                                struct relay_op_context note)
{
    struct js_group_owner_state *home = relay->home;
    struct js_thread_state *edge = home->edge;
    note.group = home->group;
    note.hash = relay_hash(edge, &relay->key);
    note.op_id = rnd_u64(loop_rnd(edge->loop)) | 1;
    TRY(js_op_end(edge, err, on_relay_op_done, bytes_of(&note, sizeof(note))));
    relay->op_id = note.op_id;
    home->relays.busy++;
    js_usage_add_in_flight_publish(edge, note.in_memory, note.size);
    return ERR_OK;
}

static enum err propose_new_origin_epoch(struct mirror_relay *relay)
{
    struct js_thread_state *edge = relay->home->edge;
    uint64_t epoch = rnd_u64(loop_rnd(edge->loop)) | 1;
    enum err err =
        stream_batch_add_set_epoch(js_op_begin(edge, relay->home->group), relay->key.origin, epoch);
    return submit_relay_op(relay, err, (struct relay_op_context){.size = 0});
}

/* Completes `op`, of which the caller sets `upto`, `lag`, `history` and `messages`, and proposes
 * it. */
static enum err propose_relay(struct mirror_relay *relay, const struct js_cached_stream *target,
                              struct stream_copy_from_source_op op)
{
    const struct relay_op_context note = {.size = op.messages.len,
                                          .in_memory = target->config.in_memory};
    op.version = relay->key.version;
    op.index = relay->key.index;
    op.origin = relay->key.origin;
    op.after = relay->position;
    enum err err =
        stream_batch_add_relay(js_op_begin(relay->home->edge, target->group), target->id, &op);
    TRY(submit_relay_op(relay, err, note));
    relay->lag = op.lag;
    return ERR_OK;
}

/* Returns an upper bound of the number of messages after `sequence`. */
static uint64_t lag_after_sequence(const struct stream *origin, uint64_t sequence)
{
    return origin->last > sequence ? min_u64(origin->last - sequence, origin->messages) : 0;
}

/* Builds the headers of a sourced message in the edge's scratch buffer. Expectations are dropped,
 * because they were meant for the origin. */
static struct bytes build_source_headers(struct js_thread_state *edge, struct bytes headers,
                                         struct bytes name, uint64_t sequence)
{
    char source[STREAM_NAME_MAX + 32];
    struct writer w = writer_of_cleared_buf(&edge->scratch);
    struct natsmsg_header_pair field;
    natsmsg_header_begin(&w, 0, "");
    for (size_t at = 0; natsmsg_header_next_field(headers, &at, &field);) {
        if (!bytes_has_prefix(field.name, BYTES_LITERAL("Nats-Expected-")) &&
            !bytes_eq_str(field.name, "Nats-Stream-Source")) {
            natsmsg_header_write_field(&w, field.name, field.value);
        }
    }
    (void)snprintf(source, sizeof(source), "%.*s %" PRIu64, BYTES_PRINT(name), sequence);
    natsmsg_header_write_field(&w, BYTES_LITERAL("Nats-Stream-Source"), bytes_of_str(source));
    natsmsg_header_end(&w);
    return w.err == ERR_OK ? buf_bytes(&edge->scratch) : headers;
}

/* Returns the result of a transform, or else logs that it is too long and returns `subject`. */
static struct bytes transformed_or_original_subject(struct bytes result, struct bytes subject,
                                                    const struct js_cached_stream *target,
                                                    uint64_t sequence)
{
    if (result.len == 0) {
        log_event(LOG_QUEUE_LIMIT_REACHED, "stream=%.*s limit=%d origin_sequence=%llu detail=%s",
                  BYTES_PRINT(target->name), JS_MAPPING_MAX, (unsigned long long)sequence,
                  "bytes of a transformed subject; the copy keeps its subject");
    }
    return result.len > 0 ? result : subject;
}

/* Appends message `i` of the batch to an operation's messages, as the target will store it. */
static void append_relayed_message(const struct relay_batch *batch, uint32_t i,
                                   const struct js_cached_stream *target,
                                   const struct stream_mirror_or_source *origin, struct writer *w)
{
    const struct js_group_owner_state *home = batch->relay->home;
    uint8_t transformed[JS_MAPPING_MAX];
    uint8_t mapped[JS_MAPPING_MAX];
    struct stream_message message;
    if (!stream_message_decode(batch->items[i].message, &message)) {
        w->err = ERR_CORRUPT;
        return;
    }
    message.subject = transformed_or_original_subject(
        js_origin_transform_subject(origin, message.subject, transformed), message.subject, target,
        batch->items[i].seq);
    const struct stream_publish parsed =
        js_publish_build_op(message.subject, message.headers, message.data);
    struct stream_publish publish = {
        .message = message,
        .rollup = target->config.allow_rollup && parsed.rollup != STREAM_ROLLUP_INVALID
                      ? parsed.rollup
                      : STREAM_ROLLUP_NONE,
        .ttl_s = js_accepts_msg_ttl(target) ? parsed.ttl_s : 0,
        .copy_sequence = batch->items[i].seq,
        .copy_time_ns = js_wall_to_group_time_ns(
            home->edge, target->group, js_group_time_to_wall_ns(home, batch->times_ns[i]))};
    struct stream_publish sourced = publish;
    sourced.message.subject =
        transformed_or_original_subject(js_apply_subject_transform(target, message.subject, mapped),
                                        message.subject, target, batch->items[i].seq);
    if (!target->config.is_mirror) {
        sourced.msg_id = parsed.msg_id;
        sourced.message.headers =
            build_source_headers(home->edge, message.headers, origin->name, publish.copy_sequence);
    }
    /* A message that has no space for another header is copied unchanged. */
    stream_relay_append_message(w, stream_publish_fits(&sourced) ? &sourced : &publish);
}

/* Returns ERR_CONFLICT if the origin was restored after the batch was selected. The payloads of
 * such a batch are not found, although the origin may still have the messages. */
static enum err check_origin_not_restored(void *context, struct table_txn *txn)
{
    const struct stream *selected = context;
    struct stream origin;
    TRY(stream_get(txn, selected->id, &origin));
    return origin.born == selected->born ? ERR_OK : ERR_CONFLICT;
}

/* Proposes the leading messages of the batch that were read and fit in one operation. */
static enum err propose_relay_batch(struct relay_batch *batch)
{
    struct stream_mirror_or_source origin;
    const struct js_cached_stream *target = find_relay_target(batch->relay, &origin);
    if (target == NULL) {
        return ERR_NOT_FOUND;
    }
    TRY(js_read_owned_group_tables(batch->relay->home, check_origin_not_restored, &batch->origin));
    struct buf messages;
    buf_init(&messages, STREAM_BATCH_BYTES);
    struct writer w = writer_of(&messages);
    uint32_t taken = 0;
    for (; taken < batch->read.got; taken++) {
        const struct payloads_read_item *item = &batch->items[taken];
        if (item->err == ERR_NOT_FOUND) {
            continue; /* the origin has removed the message */
        }
        if (item->err != ERR_OK ||
            (messages.len > 0 && messages.len + item->message.len > RELAY_BYTES)) {
            break;
        }
        append_relayed_message(batch, taken, target, &origin, &w);
    }
    enum err err = taken == 0 ? ERR_CORRUPT : w.err;
    if (err == ERR_OK) {
        uint64_t upto = taken < batch->read.count ? batch->items[taken].seq - 1 : batch->upto;
        err = propose_relay(
            batch->relay, target,
            (struct stream_copy_from_source_op){.upto = upto,
                                                .history = batch->history,
                                                .lag = lag_after_sequence(&batch->origin, upto),
                                                .messages = buf_bytes(&messages)});
    }
    buf_done(&messages);
    return err;
}

/* ---- reading the origin ---------------------------------------------------------------------- */

static void free_relay_batch(struct mirror_relay *relay)
{
    payloads_read_end(&relay->batch->read);
    mem_free(relay->batch);
    relay->batch = NULL;
    release_relay_slot(relay->home);
}

static void on_relay_payloads_read(struct payloads_read *read)
{
    struct mirror_relay *relay = CONTAINER_OF(read, struct relay_batch, read)->relay;
    if (propose_relay_batch(relay->batch) != ERR_OK) {
        pause_relay(relay, RELAY_RETRY);
    }
    free_relay_batch(relay);
}

struct relay_batch_select_context {
    struct relay_batch *batch;
    const struct stream_mirror_or_source *settings;
};

/* Selects the next messages, with a bounded amount of work. Selects none if the position is not
 * known. */
static enum err select_relay_batch(void *context, struct table_txn *txn)
{
    const struct relay_batch_select_context *selection = context;
    const struct stream_mirror_or_source *settings = selection->settings;
    struct relay_batch *batch = selection->batch;
    struct mirror_relay *relay = batch->relay;
    struct stream_message_filter choice = {.filters = settings->filter,
                                           .from = settings->start_sequence};
    TRY(stream_get(txn, relay->key.origin, &batch->origin));
    TRY(stream_history_get(txn, relay->key.origin, &batch->history));
    if (relay->epoch != stream_current_epoch(&batch->history)) {
        relay->epoch = stream_current_epoch(&batch->history);
        relay->position = NOT_KNOWN;
    }
    if (relay->position == NOT_KNOWN) {
        batch->upto = NOT_KNOWN;
        return ERR_OK;
    }
    if (choice.from == 0 && settings->start_time_ns > 0) {
        uint64_t time_ns = js_wall_to_group_time_ns(relay->home->edge, relay->home->group,
                                                    settings->start_time_ns);
        TRY(stream_first_seq_at_time(txn, &batch->origin, time_ns, &choice.from));
    }
    choice.from = max_u64(choice.from, relay->examined + 1);
    struct stream_cursor cursor;
    struct stream_msg_meta item;
    uint32_t most = relay->is_blocked ? 1 : STREAM_RELAY_MESSAGES;
    enum err err = ERR_OK;
    stream_cursor_init(&cursor, txn, &batch->origin, &choice);
    cursor.budget = STREAM_STEP_ROWS / RELAY_STEPS_PER_TURN;
    while (batch->read.count < most && (err = stream_cursor_next(&cursor, &item)) == ERR_OK) {
        batch->items[batch->read.count].seq = item.sequence;
        batch->times_ns[batch->read.count++] = item.time_ns;
    }
    batch->upto = max_u64(relay->examined, min_u64(cursor.next - 1, batch->origin.last));
    return err == ERR_INCOMPLETE ? ERR_OK : err_ignore(err, ERR_NOT_FOUND);
}

static enum err start_relay_batch(struct mirror_relay *relay, const struct js_cached_stream *target,
                                  const struct stream_mirror_or_source *settings)
{
    struct js_group_owner_state *home = relay->home;
    struct relay_batch *batch = mem_alloc(sizeof(*batch));
    batch->relay = relay;
    enum err err = js_read_owned_group_tables(
        home, select_relay_batch, &(struct relay_batch_select_context){batch, settings});
    if (err != ERR_OK || batch->read.count == 0) {
        const struct stream_copy_from_source_op op = {
            .upto = batch->upto,
            .history = batch->history,
            .lag = lag_after_sequence(&batch->origin, batch->upto)};
        mem_free(batch);
        TRY(err);
        if (relay->position == NOT_KNOWN) {
            return relay->epoch == 0 ? propose_new_origin_epoch(relay)
                                     : propose_relay(relay, target, op);
        }
        relay->examined = op.upto;
        return op.lag > 0 || relay->lag > 0 ? propose_relay(relay, target, op) : ERR_OK;
    }
    batch->read = (struct payloads_read){.group = home->group,
                                         .stream = batch->origin.id,
                                         .born = batch->origin.born,
                                         .items = batch->items,
                                         .count = batch->read.count,
                                         .done = on_relay_payloads_read};
    relay->batch = batch;
    home->relays.busy++;
    if (payloads_read(home->edge->node_edge, &batch->read)) {
        on_relay_payloads_read(&batch->read);
    }
    return ERR_OK;
}

/* Takes the relay's next step. After an error, the caller retries later. */
static enum err step_relay(struct mirror_relay *relay)
{
    struct js_thread_state *edge = relay->home->edge;
    struct stream_mirror_or_source settings;
    const struct js_cached_stream *target = find_relay_target(relay, &settings);
    if (!relay->is_watching) {
        uint8_t id[sizeof(uint64_t)];
        put_u64_be(id, relay->key.origin);
        TRY(node_watch_add(edge->node_edge, &relay->watch, TABLE_STREAMS, bytes_of(id, sizeof(id)),
                           false));
        relay->is_watching = true;
    }
    if (target != NULL) {
        TRY(advance_hold(relay, target, &settings));
    }
    if (target == NULL || !js_group_has_reachable_quorum(edge, &target->group_state->row)) {
        return ERR_NO_LEADER;
    }
    if (!js_has_disk_space(target) || js_usage_is_exceeded(target)) {
        return ERR_NO_SPACE;
    }
    return start_relay_batch(relay, target, &settings);
}

/* ---- following the directory ----------------------------------------------------------------- */

static void free_relay(struct mirror_relay *relay)
{
    struct js_group_owner_state *home = relay->home;
    if (relay->batch != NULL) {
        free_relay_batch(relay);
    }
    if (relay->op_id != 0) {
        release_relay_slot(home);
    }
    node_watch_remove(home->edge->node_edge, &relay->watch);
    loop_timer_cancel(home->edge->loop, &relay->pause);
    map_remove(&home->relays.by_key, &relay->by_key);
    list_remove(&relay->link);
    list_remove(&relay->in_ready);
    mem_free(relay);
}

/* Moves the relay with this key to `kept`, and starts the relay if it does not exist. */
static void keep_or_start_relay(struct js_group_owner_state *home, const struct relay_key *key,
                                struct list *kept)
{
    uint64_t hash = relay_hash(home->edge, key);
    struct mirror_relay *relay = find_relay(home, hash);
    if (relay == NULL) {
        relay = mem_alloc(sizeof(*relay));
        relay->home = home;
        relay->key = *key;
        relay->position = relay->held = relay->first_position = NOT_KNOWN;
        relay->watch.changed = on_origin_changed;
        relay->watch.group = home->group;
        list_init(&relay->link);
        list_init(&relay->in_ready);
        map_insert(&home->relays.by_key, &relay->by_key, hash);
        wake_relay(relay);
    }
    list_move_to_tail(kept, &relay->link);
}

static void keep_or_start_relays_to_target(struct js_group_owner_state *home,
                                           const struct js_cached_stream *target, struct list *kept)
{
    struct bytes list = target->extra.is_restoring ? bytes_of(NULL, 0) : target->config.origins;
    struct relay_key key = {.target = target->id, .version = target->version};
    for (struct stream_mirror_or_source settings; stream_origin_next(&list, &settings);
         key.index++) {
        const struct js_cached_stream *origin = js_stream_by_name(home->edge, settings.name);
        if (origin != NULL && origin->group == home->group && js_can_be_origin(origin) &&
            !origin->extra.is_restoring) {
            key.origin = origin->id;
            keep_or_start_relay(home, &key, kept);
        }
    }
}

static void sync_relays_with_directory(struct js_group_owner_state *home)
{
    struct list kept;
    list_init(&kept);
    MAP_FOREACH (node, &home->edge->directory.by_id) {
        const struct js_cached_stream *target = CONTAINER_OF(node, struct js_cached_stream, by_id);
        if (!target->deleting && !target->config.sealed) {
            keep_or_start_relays_to_target(home, target, &kept);
        }
    }
    LIST_FOREACH_ENTRY_SAFE (struct mirror_relay, relay, &home->relays.all, link) {
        free_relay(relay);
    }
    LIST_FOREACH_SAFE (link, after, &kept) {
        list_move_to_tail(&home->relays.all, link);
    }
}

static void on_relays_timer(struct loop_timer *timer)
{
    struct js_group_owner_state *home =
        CONTAINER_OF(timer, struct js_group_owner_state, relays.timer);
    struct js_mirror_relay_table *relays = &home->relays;
    if (relays->is_outdated) {
        relays->is_outdated = false;
        sync_relays_with_directory(home);
    }
    /* A restore replaces the directory last, when the targets may have gone back. */
    if (relays->reloads != home->edge->directory.reloads) {
        relays->reloads = home->edge->directory.reloads;
        js_relays_reset_lag_and_wake(home);
    }
    for (uint32_t steps = 0; relays->busy < RELAYS_BUSY_MAX && !list_empty(&relays->ready);
         steps++) {
        if (steps == RELAY_STEPS_PER_TURN) {
            run_relays_soon(home);
            return;
        }
        struct mirror_relay *relay =
            CONTAINER_OF(list_pop_front(&relays->ready), struct mirror_relay, in_ready);
        if (step_relay(relay) != ERR_OK) {
            pause_relay(relay, RELAY_RETRY);
        }
    }
}

void js_relays_schedule_sync(struct js_group_owner_state *home)
{
    home->relays.is_outdated = true;
    run_relays_soon(home);
}

void js_relays_reset_lag_and_wake(struct js_group_owner_state *home)
{
    LIST_FOREACH_ENTRY (struct mirror_relay, relay, &home->relays.all, link) {
        relay->lag = relay->held = NOT_KNOWN;
        wake_relay(relay);
    }
}

void js_relays_open(struct js_group_owner_state *home)
{
    list_init(&home->relays.all);
    list_init(&home->relays.ready);
}

void js_relays_close(struct js_group_owner_state *home)
{
    LIST_FOREACH_ENTRY_SAFE (struct mirror_relay, relay, &home->relays.all, link) {
        free_relay(relay);
    }
    loop_timer_cancel(home->edge->loop, &home->relays.timer);
    map_done(&home->relays.by_key);
}
