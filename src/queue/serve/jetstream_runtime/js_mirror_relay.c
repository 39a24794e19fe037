/* Reads an origin's new messages on its home edge, and proposes them to the target's group. Each
 * relay has at most one operation in flight:
 *
 *   request the position --> select messages --> read payloads --> propose
 *                                  ^                                  |
 *                                  +-------- the new position --------+
 *
 * Before that, and after each restore, a relay gives the origin's epoch an ID
 * (stream_history.h). */
#include "jetstream_runtime/js_mirror_relay.h"

#include "jetstream_runtime/js_home.h"
#include "jetstream_runtime/js_publish.h"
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
struct relay_load {
    struct relay *relay;
    uint64_t upto; /* the last sequence number examined */
    struct stream origin;
    struct stream_history history;
    struct payloads_read read;
    struct payloads_item items[STREAM_RELAY_MESSAGES];
    uint64_t times_ns[STREAM_RELAY_MESSAGES];
};

/* Copies the messages of one origin to one target. The origin's home owns the relay. */
struct relay {
    struct map_node by_key;
    struct list link;
    struct list in_ready;
    struct js_home *home;
    struct relay_key key;
    uint64_t ticket;   /* identifies the operation in flight; 0 if there is none */
    uint64_t position; /* as last reported by the target, or NOT_KNOWN */
    uint64_t examined; /* no message after `position` and up to here matches the filter */
    uint64_t epoch;    /* the origin's epoch that `position` and `examined` refer to */
    uint64_t lag;      /* as last sent to the target, or NOT_KNOWN */
    bool is_blocked;
    bool is_watching;
    struct relay_load *load; /* set while payloads are being read */
    struct node_watch watch;
    struct loop_timer pause;
};

/* Callback data of a relay operation. */
struct relay_note {
    raft_group_id group;
    uint64_t hash;
    uint64_t ticket;
    uint64_t size; /* of the messages */
    bool in_memory;
};

/* ---- scheduling ------------------------------------------------------------------------------ */

static void on_relays_timer(struct loop_timer *timer);

static void run_relays_soon(struct js_home *home)
{
    if (!loop_timer_is_set(&home->relays.timer)) {
        loop_timer_after(home->edge->loop, &home->relays.timer, 0, on_relays_timer);
    }
}

/* A relay that is busy or paused looks for new messages afterwards in any case. */
static void wake_relay(struct relay *relay)
{
    if (relay->ticket == 0 && relay->load == NULL && !loop_timer_is_set(&relay->pause) &&
        !list_linked(&relay->in_ready)) {
        list_push_back(&relay->home->relays.ready, &relay->in_ready);
        run_relays_soon(relay->home);
    }
}

static void on_relay_pause(struct loop_timer *timer)
{
    wake_relay(CONTAINER_OF(timer, struct relay, pause));
}

static void pause_relay(struct relay *relay, clk_ns time)
{
    loop_timer_after(relay->home->edge->loop, &relay->pause, time, on_relay_pause);
}

static void on_origin_changed(struct node_watch *watch, const struct apply_change *change)
{
    (void)change;
    wake_relay(CONTAINER_OF(watch, struct relay, watch));
}

static void release_slot(struct js_home *home)
{
    home->relays.busy--;
    run_relays_soon(home);
}

static uint64_t relay_hash(const struct js_edge *edge, const struct relay_key *key)
{
    return hash_bytes(edge->seed, bytes_of(key, sizeof(*key)));
}

static struct relay *find_relay(struct js_home *home, uint64_t hash)
{
    struct map_node *node = map_find_hashed(&home->relays.by_key, hash);
    return node == NULL ? NULL : CONTAINER_OF(node, struct relay, by_key);
}

/* Returns the relay's target and its settings for the origin, or NULL if the relay is outdated. */
static const struct js_stream *target_of(const struct relay *relay,
                                         struct stream_origin *ret_origin)
{
    const struct js_stream *target = js_stream_of(relay->home->edge, relay->key.target);
    return target != NULL && target->version == relay->key.version &&
                   stream_origin_at(target->config.origins, relay->key.index, ret_origin)
               ? target
               : NULL;
}

/* ---- proposing ------------------------------------------------------------------------------- */

static void on_relayed(struct js_edge *edge, const struct js_outcome *outcome)
{
    const struct relay_note *note = (const void *)outcome->note.data;
    const struct stream_result *result = outcome->result;
    struct js_home *home = js_home_of(edge, note->group);
    struct relay *relay = home != NULL ? find_relay(home, note->hash) : NULL;
    js_usage_end(edge, note->in_memory, note->size);
    if (relay == NULL || relay->ticket != note->ticket) {
        return;
    }
    relay->ticket = 0;
    release_slot(home);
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
    const struct js_stream *target = js_stream_of(edge, relay->key.target);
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
    relay->lag = result->flag ? relay->lag : NOT_KNOWN;
    if (relay->is_blocked) {
        pause_relay(relay, RELAY_BLOCKED);
    }
    wake_relay(relay);
}

/* Proposes the operation that was written, with result `err`, after js_op_begin. The caller sets
 * the note's `size` and `in_memory`. */
static enum err end_operation(struct relay *relay, enum err err, struct relay_note note)
{
    struct js_home *home = relay->home;
    struct js_edge *edge = home->edge;
    note.group = home->group;
    note.hash = relay_hash(edge, &relay->key);
    note.ticket = rnd_u64(loop_rnd(edge->loop)) | 1;
    TRY(js_op_end(edge, err, on_relayed, bytes_of(&note, sizeof(note))));
    relay->ticket = note.ticket;
    home->relays.busy++;
    js_usage_begin(edge, note.in_memory, note.size);
    return ERR_OK;
}

static enum err propose_epoch(struct relay *relay)
{
    struct js_edge *edge = relay->home->edge;
    uint64_t epoch = rnd_u64(loop_rnd(edge->loop)) | 1;
    enum err err =
        stream_write_epoch(js_op_begin(edge, relay->home->group), relay->key.origin, epoch);
    return end_operation(relay, err, (struct relay_note){.size = 0});
}

/* Completes `op`, of which the caller sets `upto`, `lag`, `history` and `messages`, and proposes
 * it. */
static enum err propose_relay(struct relay *relay, const struct js_stream *target,
                              struct stream_relay op)
{
    const struct relay_note note = {.size = op.messages.len, .in_memory = target->config.in_memory};
    op.version = relay->key.version;
    op.index = relay->key.index;
    op.origin = relay->key.origin;
    op.after = relay->position;
    enum err err =
        stream_write_relay(js_op_begin(relay->home->edge, target->group), target->id, &op);
    TRY(end_operation(relay, err, note));
    relay->lag = op.lag;
    return ERR_OK;
}

/* Returns an upper bound of the number of messages after `sequence`. */
static uint64_t lag_after(const struct stream *origin, uint64_t sequence)
{
    return origin->last > sequence ? min_u64(origin->last - sequence, origin->messages) : 0;
}

/* Builds the headers of a sourced message in the edge's scratch buffer. Expectations are dropped,
 * because they were meant for the origin. */
static struct bytes sourced_headers(struct js_edge *edge, struct bytes headers, struct bytes name,
                                    uint64_t sequence)
{
    char source[STREAM_NAME_MAX + 32];
    struct writer w = writer_from_start(&edge->scratch);
    struct natsmsg_field field;
    natsmsg_header_begin(&w, 0, "");
    for (size_t at = 0; natsmsg_next_field(headers, &at, &field);) {
        if (!bytes_has_prefix(field.name, BYTES_LITERAL("Nats-Expected-")) &&
            !bytes_eq_str(field.name, "Nats-Stream-Source")) {
            natsmsg_header_field(&w, field.name, field.value);
        }
    }
    (void)snprintf(source, sizeof(source), "%.*s %" PRIu64, BYTES_PRINT(name), sequence);
    natsmsg_header_field(&w, BYTES_LITERAL("Nats-Stream-Source"), bytes_of_str(source));
    natsmsg_header_end(&w);
    return w.err == ERR_OK ? buf_bytes(&edge->scratch) : headers;
}

/* Returns the result of a transform, or else logs that it is too long and returns `subject`. */
static struct bytes transformed_or(struct bytes result, struct bytes subject,
                                   const struct js_stream *target, uint64_t sequence)
{
    if (result.len == 0) {
        log_event(LOG_QUEUE_LIMIT_REACHED, "stream=%.*s limit=%d origin_sequence=%llu detail=%s",
                  BYTES_PRINT(target->name), JS_MAPPING_MAX, (unsigned long long)sequence,
                  "bytes of a transformed subject; the copy keeps its subject");
    }
    return result.len > 0 ? result : subject;
}

/* Appends message `i` of the batch to an operation's messages, as the target will store it. */
static void add_relayed(const struct relay_load *load, uint32_t i, const struct js_stream *target,
                        const struct stream_origin *origin, struct writer *w)
{
    const struct js_home *home = load->relay->home;
    uint8_t transformed[JS_MAPPING_MAX];
    uint8_t mapped[JS_MAPPING_MAX];
    struct stream_message message;
    if (!stream_message_decode(load->items[i].message, &message)) {
        w->err = ERR_CORRUPT;
        return;
    }
    message.subject = transformed_or(js_origin_subject(origin, message.subject, transformed),
                                     message.subject, target, load->items[i].seq);
    const struct stream_publish asked =
        js_publish_of(message.subject, message.headers, message.data);
    struct stream_publish publish = {
        .message = message,
        .rollup = target->config.allow_rollup && asked.rollup != STREAM_ROLLUP_INVALID
                      ? asked.rollup
                      : STREAM_ROLLUP_NONE,
        .copy_sequence = load->items[i].seq,
        .copy_time_ns =
            js_group_time_ns(home->edge, target->group, js_home_date_ns(home, load->times_ns[i]))};
    struct stream_publish sourced = publish;
    if (!target->config.is_mirror) {
        sourced.msg_id = asked.msg_id;
        sourced.message.subject = transformed_or(js_stored_subject(target, message.subject, mapped),
                                                 message.subject, target, load->items[i].seq);
        sourced.message.headers =
            sourced_headers(home->edge, message.headers, origin->name, publish.copy_sequence);
    }
    /* A message that has no space for another header is copied unchanged. */
    stream_relay_add(w, stream_publish_fits(&sourced) ? &sourced : &publish);
}

/* Returns ERR_CONFLICT if the origin was restored after the batch was selected. The payloads of
 * such a batch are not found, although the origin may still have the messages. */
static enum err check_not_restored(void *context, struct table_txn *txn)
{
    const struct stream *selected = context;
    struct stream origin;
    TRY(stream_get(txn, selected->id, &origin));
    return origin.born == selected->born ? ERR_OK : ERR_CONFLICT;
}

/* Proposes the leading messages of the batch that were read and fit in one operation. */
static enum err propose_load(struct relay_load *load)
{
    struct stream_origin origin;
    const struct js_stream *target = target_of(load->relay, &origin);
    if (target == NULL) {
        return ERR_NOT_FOUND;
    }
    TRY(js_home_peek(load->relay->home, check_not_restored, &load->origin));
    struct buf messages;
    buf_init(&messages, STREAM_BATCH_BYTES);
    struct writer w = writer_of(&messages);
    uint32_t taken = 0;
    for (; taken < load->read.got; taken++) {
        const struct payloads_item *item = &load->items[taken];
        if (item->err == ERR_NOT_FOUND) {
            continue; /* the origin has removed the message */
        }
        if (item->err != ERR_OK ||
            (messages.len > 0 && messages.len + item->message.len > RELAY_BYTES)) {
            break;
        }
        add_relayed(load, taken, target, &origin, &w);
    }
    enum err err = taken == 0 ? ERR_CORRUPT : w.err;
    if (err == ERR_OK) {
        uint64_t upto = taken < load->read.count ? load->items[taken].seq - 1 : load->upto;
        err = propose_relay(load->relay, target,
                            (struct stream_relay){.upto = upto,
                                                  .history = load->history,
                                                  .lag = lag_after(&load->origin, upto),
                                                  .messages = buf_bytes(&messages)});
    }
    buf_done(&messages);
    return err;
}

/* ---- reading the origin ---------------------------------------------------------------------- */

static void drop_load(struct relay *relay)
{
    payloads_read_end(&relay->load->read);
    mem_free(relay->load);
    relay->load = NULL;
    release_slot(relay->home);
}

static void on_load_read(struct payloads_read *read)
{
    struct relay *relay = CONTAINER_OF(read, struct relay_load, read)->relay;
    if (propose_load(relay->load) != ERR_OK) {
        pause_relay(relay, RELAY_RETRY);
    }
    drop_load(relay);
}

struct selection {
    struct relay_load *load;
    const struct stream_origin *settings;
};

/* Selects the next messages, with a bounded amount of work. Selects none if the position is not
 * known. */
static enum err select_load(void *context, struct table_txn *txn)
{
    const struct selection *selection = context;
    const struct stream_origin *settings = selection->settings;
    struct relay_load *load = selection->load;
    struct relay *relay = load->relay;
    struct stream_choice choice = {.filters = settings->filter, .from = settings->start_sequence};
    TRY(stream_get(txn, relay->key.origin, &load->origin));
    TRY(stream_history_get(txn, relay->key.origin, &load->history));
    if (relay->epoch != stream_history_epoch(&load->history)) {
        relay->epoch = stream_history_epoch(&load->history);
        relay->position = NOT_KNOWN;
    }
    if (relay->position == NOT_KNOWN) {
        load->upto = NOT_KNOWN;
        return ERR_OK;
    }
    if (choice.from == 0 && settings->start_time_ns > 0) {
        uint64_t time_ns =
            js_group_time_ns(relay->home->edge, relay->home->group, settings->start_time_ns);
        TRY(stream_first_at(txn, &load->origin, time_ns, &choice.from));
    }
    choice.from = max_u64(choice.from, relay->examined + 1);
    struct stream_cursor cursor;
    struct stream_item item;
    uint32_t most = relay->is_blocked ? 1 : STREAM_RELAY_MESSAGES;
    enum err err = ERR_OK;
    stream_cursor_init(&cursor, txn, &load->origin, &choice);
    cursor.effort = STREAM_STEP_ROWS / RELAY_STEPS_PER_TURN;
    while (load->read.count < most && (err = stream_cursor_next(&cursor, &item)) == ERR_OK) {
        load->items[load->read.count].seq = item.sequence;
        load->times_ns[load->read.count++] = item.time_ns;
    }
    load->upto = max_u64(relay->examined, min_u64(cursor.next - 1, load->origin.last));
    return err == ERR_INCOMPLETE ? ERR_OK : err_ignore(err, ERR_NOT_FOUND);
}

static enum err load_relay(struct relay *relay, const struct js_stream *target,
                           const struct stream_origin *settings)
{
    struct js_home *home = relay->home;
    struct relay_load *load = mem_alloc(sizeof(*load));
    load->relay = relay;
    enum err err = js_home_peek(home, select_load, &(struct selection){load, settings});
    if (err != ERR_OK || load->read.count == 0) {
        const struct stream_relay op = {.upto = load->upto,
                                        .history = load->history,
                                        .lag = lag_after(&load->origin, load->upto)};
        mem_free(load);
        TRY(err);
        if (relay->position == NOT_KNOWN) {
            return relay->epoch == 0 ? propose_epoch(relay) : propose_relay(relay, target, op);
        }
        relay->examined = op.upto;
        return op.lag > 0 || relay->lag > 0 ? propose_relay(relay, target, op) : ERR_OK;
    }
    load->read = (struct payloads_read){.group = home->group,
                                        .stream = load->origin.id,
                                        .born = load->origin.born,
                                        .items = load->items,
                                        .count = load->read.count,
                                        .done = on_load_read};
    relay->load = load;
    home->relays.busy++;
    if (payloads_read(home->edge->node_edge, &load->read)) {
        on_load_read(&load->read);
    }
    return ERR_OK;
}

/* Takes the relay's next step. After an error, the caller retries later. */
static enum err step_relay(struct relay *relay)
{
    struct js_edge *edge = relay->home->edge;
    struct stream_origin settings;
    const struct js_stream *target = target_of(relay, &settings);
    if (!relay->is_watching) {
        uint8_t id[sizeof(uint64_t)];
        put_u64_be(id, relay->key.origin);
        TRY(node_watch_add(edge->node_edge, &relay->watch, TABLE_STREAMS, bytes_of(id, sizeof(id)),
                           false));
        relay->is_watching = true;
    }
    if (target == NULL || !js_group_is_there(edge, &target->place->row)) {
        return ERR_NO_LEADER;
    }
    if (!js_has_room(target) || js_usage_is_exceeded(target)) {
        return ERR_NO_SPACE;
    }
    return load_relay(relay, target, &settings);
}

/* ---- following the directory ----------------------------------------------------------------- */

static void free_relay(struct relay *relay)
{
    struct js_home *home = relay->home;
    if (relay->load != NULL) {
        drop_load(relay);
    }
    if (relay->ticket != 0) {
        release_slot(home);
    }
    node_watch_remove(home->edge->node_edge, &relay->watch);
    loop_timer_cancel(home->edge->loop, &relay->pause);
    map_remove(&home->relays.by_key, &relay->by_key);
    list_remove(&relay->link);
    list_remove(&relay->in_ready);
    mem_free(relay);
}

/* Moves the relay with this key to `kept`, and starts the relay if it does not exist. */
static void keep_relay(struct js_home *home, const struct relay_key *key, struct list *kept)
{
    uint64_t hash = relay_hash(home->edge, key);
    struct relay *relay = find_relay(home, hash);
    if (relay == NULL) {
        relay = mem_alloc(sizeof(*relay));
        relay->home = home;
        relay->key = *key;
        relay->position = NOT_KNOWN;
        relay->watch.changed = on_origin_changed;
        relay->watch.group = home->group;
        list_init(&relay->link);
        list_init(&relay->in_ready);
        map_insert(&home->relays.by_key, &relay->by_key, hash);
        wake_relay(relay);
    }
    list_move_back(kept, &relay->link);
}

static void keep_relays_of(struct js_home *home, const struct js_stream *target, struct list *kept)
{
    struct bytes list = target->config.origins;
    struct relay_key key = {.target = target->id, .version = target->version};
    for (struct stream_origin settings; stream_origin_next(&list, &settings); key.index++) {
        const struct js_stream *origin = js_stream_named(home->edge, settings.name);
        if (origin != NULL && origin->group == home->group &&
            origin->config.retention == STREAM_LIMITS) {
            key.origin = origin->id;
            keep_relay(home, &key, kept);
        }
    }
}

static void renew_relays(struct js_home *home)
{
    struct list kept;
    list_init(&kept);
    MAP_FOREACH (node, &home->edge->directory.by_id) {
        const struct js_stream *target = CONTAINER_OF(node, struct js_stream, by_id);
        if (!target->deleting && !target->config.sealed) {
            keep_relays_of(home, target, &kept);
        }
    }
    LIST_FOREACH_ENTRY_SAFE (struct relay, relay, &home->relays.all, link) {
        free_relay(relay);
    }
    LIST_FOREACH_SAFE (link, after, &kept) {
        list_move_back(&home->relays.all, link);
    }
}

static void on_relays_timer(struct loop_timer *timer)
{
    struct js_home *home = CONTAINER_OF(timer, struct js_home, relays.timer);
    struct js_relays *relays = &home->relays;
    if (relays->is_outdated) {
        relays->is_outdated = false;
        renew_relays(home);
    }
    /* A restore replaces the directory last, when the targets may have gone back. */
    if (relays->reloads != home->edge->directory.reloads) {
        relays->reloads = home->edge->directory.reloads;
        js_relays_doubt(home);
    }
    for (uint32_t steps = 0; relays->busy < RELAYS_BUSY_MAX && !list_empty(&relays->ready);
         steps++) {
        if (steps == RELAY_STEPS_PER_TURN) {
            run_relays_soon(home);
            return;
        }
        struct relay *relay = CONTAINER_OF(list_pop_front(&relays->ready), struct relay, in_ready);
        if (step_relay(relay) != ERR_OK) {
            pause_relay(relay, RELAY_RETRY);
        }
    }
}

void js_relays_follow(struct js_home *home)
{
    home->relays.is_outdated = true;
    run_relays_soon(home);
}

void js_relays_doubt(struct js_home *home)
{
    LIST_FOREACH_ENTRY (struct relay, relay, &home->relays.all, link) {
        relay->lag = NOT_KNOWN;
        wake_relay(relay);
    }
}

void js_relays_open(struct js_home *home)
{
    list_init(&home->relays.all);
    list_init(&home->relays.ready);
}

void js_relays_close(struct js_home *home)
{
    LIST_FOREACH_ENTRY_SAFE (struct relay, relay, &home->relays.all, link) {
        free_relay(relay);
    }
    loop_timer_cancel(home->edge->loop, &home->relays.timer);
    map_done(&home->relays.by_key);
}
