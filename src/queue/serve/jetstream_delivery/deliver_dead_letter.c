/* Writes dead letters: copies of JetStream messages that a consumer has given up on.
 *
 * The state machine does not read payloads, so the stream's home edge writes the dead letter. A
 * dead letter for NAME-dead is stored atomically by the operation that ends the delivery. Any other
 * target first gets a copy with a deduplication ID, and the delivery ends when that copy is
 * acknowledged. If a dead letter cannot be written now, the NAK or TERM is proposed unchanged. The
 * message then stays in the consumer's rows without being redelivered, until this home edge or the
 * next writes the dead letter. That would lose the reason of a TERM, so a home that is starting,
 * ending or busy lets the client's edge repeat the TERM instead. */
#include "jetstream_delivery/deliver_priv.h"
#include "mem/mem.h"
#include "natsmsg/natsmsg_header.h"

#include <inttypes.h>
#include <stdio.h>

#define BURIAL_RETRY CLK_S(1)

enum {
    GRAVES_MAX = 1024, /* most queued dead letters per consumer; the rest wait in its rows */
    GRAVES_AT_ONCE = 64,
    /* no new dead letter is started while this many bytes are in flight */
    BURIAL_BYTES_MAX = 1024 * 1024
};

/* A message that needs a dead letter. Its queue owns it until the letter is proposed;
 * afterwards the operation owns it. */
struct grave {
    struct list link;
    struct address address;
    uint64_t burial; /* the `number` of its queue */
    struct consumer_pending_msg pending;
    struct js_request *request; /* the NAK or TERM request to reply to, or NULL; owned */
    size_t size;
};

/* The dead letters that one consumer has yet to write. Its dispatcher owns the queue. */
struct burial {
    struct outlet *outlet;
    uint64_t number;
    char *subject; /* subject for dead letters; NULL for the stream NAME-dead */
    struct list graves;
    uint32_t count; /* dead letters queued in `letters` or in flight */
    size_t bytes;   /* bytes of dead letters in flight */
    clk_ns not_before;
    struct payloads_read read;
    struct payloads_item item;
    bool has_read;
    bool is_reading;
};

/* ---- messages that await a dead letter ------------------------------------------------------- */

static struct burial *burial_of(struct outlet *outlet, const struct consumer_config *config)
{
    if (outlet->burial == NULL) {
        outlet->burial = mem_alloc(sizeof(*outlet->burial));
        outlet->burial->outlet = outlet;
        outlet->burial->number = ++outlet_deliver(outlet)->next_round;
        list_init(&outlet->burial->graves);
    }
    struct burial *burial = outlet->burial;
    mem_free(burial->subject);
    burial->subject =
        config->dead == CONSUMER_DEAD_SUBJECT ? mem_dup_bytes(config->dead_subject) : NULL;
    return burial;
}

static struct grave *grave_add(struct burial *burial, const struct consumer_pending_msg *pending)
{
    struct grave *grave = mem_alloc(sizeof(*grave));
    grave->address = address_of(burial->outlet);
    grave->burial = burial->number;
    grave->pending = *pending;
    list_push_back(&burial->graves, &grave->link);
    burial->count++;
    return grave;
}

/* Returns the parsed NAK or TERM of `letter`, whose `request` must not be NULL. */
static struct ack grave_ack(const struct grave *grave)
{
    struct ack ack = {0};
    bool is_ack = ack_parse(&grave->request->msg, &ack);
    CHECK(is_ack);
    return ack;
}

/* Handles the NAK or TERM of a dead letter that could not be written. */
static void grave_fail(const struct grave *grave, bool is_dropped)
{
    const struct ack ack = grave_ack(grave);
    if (grave->request->memo == ACK_NEEDS_REPLY) {
        js_answer_raw(grave->request, (struct bytes){0}, (struct bytes){0});
    } else if (is_dropped && order_can_repeat(grave->request)) {
        js_refuse_err(grave->request, ERR_NO_LEADER);
    } else {
        (void)ack_propose(grave->request, &ack, &grave->address, NULL);
    }
}

static void grave_free(struct js_edge *edge, struct grave *grave, bool has_failed)
{
    struct outlet *outlet = outlet_at(edge, &grave->address);
    struct burial *burial = outlet != NULL ? outlet->burial : NULL;
    const bool is_dropped = burial == NULL || burial->number != grave->burial;
    if (!is_dropped) {
        burial->count--;
        burial->bytes -= grave->size;
        burial->not_before = has_failed ? loop_now(edge->loop) + BURIAL_RETRY : burial->not_before;
        outlet_wake(outlet);
    }
    if (has_failed && grave->request != NULL) {
        grave_fail(grave, is_dropped);
    }
    metric_add(&edge->counts.refused, has_failed);
    list_remove(&grave->link);
    mem_free(grave->request);
    mem_free(grave);
}

static void grave_tell(struct js_edge *edge, const struct grave *grave)
{
    const struct js_stream *stream = js_stream_of(edge, grave->address.stream);
    metric_add(&edge->counts.dead_letters, 1);
    if (grave->request != NULL && grave->request->memo != ACK_NEEDS_REPLY) {
        const struct ack ack = grave_ack(grave);
        advisory_delivery(edge, ack.kind == CONSUMER_OP_NAK ? ADVISORY_NAKED : ADVISORY_TERMINATED,
                          &ack.of);
    }
    if (stream != NULL && grave->pending.cause == CONSUMER_CAUSE_MAX_DELIVER) {
        advisory_delivery(edge, ADVISORY_MAX_DELIVERIES,
                          &(struct advisory_delivery){
                              .stream = stream->name,
                              .consumer = bytes_of(grave->address.name, grave->address.name_len),
                              .seq = grave->pending.seq,
                              .deliveries = grave->pending.deliveries});
    }
}

static struct grave *grave_of(const struct js_outcome *outcome)
{
    return *(struct grave *const *)(const void *)outcome->note.data;
}

static void grave_on_buried(struct js_edge *edge, const struct js_outcome *outcome)
{
    struct grave *grave = grave_of(outcome);
    struct consumer_result result = {0};
    bool is_over = outcome_result(outcome, &result) == ERR_OK &&
                   (result.verdict == CONSUMER_DONE || result.verdict == CONSUMER_NOT_PENDING);
    if (is_over && result.verdict == CONSUMER_DONE) {
        grave_tell(edge, grave);
    }
    if (is_over && grave->request != NULL) {
        js_answer_raw(grave->request, (struct bytes){0}, (struct bytes){0});
    }
    grave_free(edge, grave, !is_over);
}

static enum err grave_bury(struct js_edge *edge, struct grave *grave,
                           struct consumer_dead_letter letter)
{
    const struct consumer_op op = {
        .kind = CONSUMER_OP_DEAD_LETTER, .seq = grave->pending.seq, .letter = letter};
    return address_propose(edge, &grave->address, op, grave_on_buried,
                           bytes_of(&grave, sizeof(struct grave *)));
}

static void grave_on_copied(struct js_edge *edge, const struct js_outcome *outcome)
{
    struct grave *grave = grave_of(outcome);
    if (outcome->err != ERR_OK || outcome->result->error != 0 ||
        grave_bury(edge, grave, (struct consumer_dead_letter){0}) != ERR_OK) {
        grave_free(edge, grave, true);
    }
}

/* ---- building a dead letter ------------------------------------------------------------------ */

struct stream_config deliver_dead_config(const struct js_stream *stream, struct dead_names *names)
{
    (void)snprintf(names->name, sizeof(names->name), "%.*s-dead", BYTES_PRINT(stream->name));
    (void)snprintf(names->subjects, sizeof(names->subjects), "$DEAD.%.*s.>",
                   BYTES_PRINT(stream->name));
    return (struct stream_config){.name = bytes_of_str(names->name),
                                  .subjects = bytes_of_str(names->subjects),
                                  .replicas = stream->config.replicas};
}

/* Returns the dead-letter stream of stream `id`. Returns NULL if stream `id` is gone, or if the
 * dead-letter stream was deleted and is being recreated. */
static const struct js_stream *dead_stream_of(struct js_edge *edge, uint64_t id)
{
    const struct js_stream *stream = js_stream_of(edge, id);
    if (stream == NULL) {
        return NULL;
    }
    struct dead_names names;
    const struct stream_config config = deliver_dead_config(stream, &names);
    js_stream_ensure(edge, &config, stream->group);
    return js_stream_named(edge, config.name);
}

/* Builds a dead letter's headers. The original's Nats- headers are dropped: they were meant for the
 * original stream, and the dead-letter stream would act on them. */
static struct bytes letter_headers(const struct outlet *outlet, const struct grave *grave,
                                   const struct stream_message *message, struct bytes id)
{
    struct buf *to = &outlet_deliver(outlet)->headers;
    struct bytes value;
    buf_recycle(to, DELIVER_SCRATCH_KEEP);
    struct writer w = writer_of(to);
    natsmsg_header_begin(&w, 0, "");
    natsmsg_header_field(&w, BYTES_LITERAL("Flotilla-Dead-Reason"),
                         grave->pending.cause == CONSUMER_CAUSE_TERMINATED
                             ? BYTES_LITERAL("terminated")
                             : BYTES_LITERAL("max_deliver"));
    natsmsg_header_field(&w, BYTES_LITERAL("Flotilla-Dead-Stream"), feed_name(outlet->feed));
    natsmsg_header_field(&w, BYTES_LITERAL("Flotilla-Dead-Subject"), message->subject);
    natsmsg_header_number(&w, BYTES_LITERAL("Flotilla-Dead-Sequence"), grave->pending.seq);
    natsmsg_header_field(&w, BYTES_LITERAL("Flotilla-Dead-Consumer"), outlet_name(outlet));
    natsmsg_header_number(&w, BYTES_LITERAL("Flotilla-Dead-Deliveries"), grave->pending.deliveries);
    if (grave->request != NULL && (value = grave_ack(grave).of.reason).len > 0) {
        natsmsg_header_field(&w, BYTES_LITERAL("Flotilla-Dead-Detail"), value);
    }
    if (natsmsg_find_field(message->headers, BYTES_LITERAL("Nats-Msg-Id"), &value) &&
        value.len <= STREAM_MSG_ID_MAX) {
        natsmsg_header_field(&w, BYTES_LITERAL("Flotilla-Dead-Msg-Id"), value);
    }
    if (id.len > 0) {
        natsmsg_header_field(&w, BYTES_LITERAL("Nats-Msg-Id"), id);
    }
    size_t own = to->len;
    natsmsg_header_copy(&w, message->headers, BYTES_LITERAL("Nats-"));
    if (to->len + 2 > STREAM_HEADERS_MAX) {
        to->len = own;
        natsmsg_header_field(&w, BYTES_LITERAL("Flotilla-Dead-Headers"),
                             BYTES_LITERAL("too large"));
    }
    natsmsg_header_end(&w);
    CHECK(w.err == ERR_OK);
    return buf_bytes(to);
}

static enum err letter_write(struct burial *burial, struct grave *grave,
                             const struct stream_message *message)
{
    struct outlet *outlet = burial->outlet;
    struct js_edge *edge = outlet_edge(outlet);
    char subject[ACK_SUBJECT_MAX];
    char id[4 * (TEXT_U64_MAX + 1) + 8];
    const struct js_stream *dead = NULL;
    if (burial->subject == NULL) {
        dead = dead_stream_of(edge, grave->address.stream);
        (void)snprintf(subject, sizeof(subject), "$DEAD.%.*s.%.*s",
                       BYTES_PRINT(feed_name(outlet->feed)), BYTES_PRINT(outlet_name(outlet)));
    }
    struct js_msg msg = {.subject =
                             bytes_of_str(burial->subject != NULL ? burial->subject : subject),
                         .data = message->data};
    if (dead != NULL && dead->group == grave->address.group) {
        msg.headers = letter_headers(outlet, grave, message, (struct bytes){0});
        return grave_bury(
            edge, grave,
            (struct consumer_dead_letter){dead->id, msg.subject, msg.headers, msg.data});
    }
    (void)snprintf(id, sizeof(id), "dead.%" PRIu64 ".%" PRIu64 ".%" PRIu64 ".%" PRIu64,
                   outlet->feed->id, outlet->born, outlet->id, grave->pending.seq);
    msg.headers = letter_headers(outlet, grave, message, bytes_of_str(id));
    return js_publish(edge, &msg, grave_on_copied, bytes_of(&grave, sizeof(struct grave *)));
}

/* ---- a consumer's queue of dead letters ------------------------------------------------------ */

static void burial_end_read(struct burial *burial)
{
    if (burial->has_read) {
        payloads_read_end(&burial->read);
        burial->has_read = false;
        burial->is_reading = false;
        reader_leave(outlet_deliver(burial->outlet));
    }
}

static void burial_on_read(struct payloads_read *read)
{
    struct burial *burial = CONTAINER_OF(read, struct burial, read);
    burial->is_reading = false;
    outlet_wake(burial->outlet);
}

/* Reads the payload of `letter`, the first message in the queue. Returns false if the payload is
 * not available yet. */
static bool burial_read(struct burial *burial, const struct grave *grave)
{
    struct outlet *outlet = burial->outlet;
    if (!burial->has_read) {
        if (!reader_enter(outlet)) {
            return false;
        }
        burial->item = (struct payloads_item){.seq = grave->pending.seq};
        burial->read = (struct payloads_read){.group = grave->address.group,
                                              .stream = grave->address.stream,
                                              .born = outlet->born,
                                              .items = &burial->item,
                                              .count = 1,
                                              .done = burial_on_read};
        burial->has_read = true;
        burial->is_reading = !payloads_read(outlet_edge(outlet)->node_edge, &burial->read);
    }
    return !burial->is_reading;
}

void burial_work(struct outlet *outlet)
{
    struct burial *burial = outlet->burial;
    struct js_edge *edge = outlet_edge(outlet);
    if (burial == NULL) {
        return;
    }
    while (!list_empty(&burial->graves) && burial->bytes < BURIAL_BYTES_MAX) {
        struct grave *grave = CONTAINER_OF(burial->graves.next, struct grave, link);
        struct stream_message message;
        if (!burial_read(burial, grave)) {
            return;
        }
        list_remove(&grave->link);
        if (burial->item.err == ERR_OK && stream_message_decode(burial->item.message, &message) &&
            letter_write(burial, grave, &message) == ERR_OK) {
            grave->size = burial->item.message.len;
            burial->bytes += grave->size;
        } else {
            grave_free(edge, grave, true);
        }
        burial_end_read(burial);
    }
    if (burial->count == 0 && loop_now(edge->loop) < burial->not_before) {
        outlet_wake_at(outlet, burial->not_before);
    } else if (burial->count == 0) {
        burial_drop(outlet);
    }
}

void burial_drop(struct outlet *outlet)
{
    struct burial *burial = outlet->burial;
    if (burial == NULL) {
        return;
    }
    burial_end_read(burial);
    outlet->burial = NULL;
    LIST_FOREACH_SAFE (link, after, &burial->graves) {
        grave_free(outlet_edge(outlet), CONTAINER_OF(link, struct grave, link), true);
    }
    mem_free(burial->subject);
    mem_free(burial);
}

enum err burial_see(struct outlet *outlet, const struct sight *sight)
{
    struct burial *burial = burial_of(outlet, &sight->consumer.config);
    struct consumer_pending_msg pending = {0};
    enum err err = ERR_OK;
    if (burial->count > 0 || sight->now < burial->not_before) {
        return ERR_OK;
    }
    while (burial->count < GRAVES_AT_ONCE &&
           (err = consumer_next_dead_letter(sight->txn, &sight->consumer, sight->now_ms,
                                            pending.seq, &pending)) == ERR_OK) {
        (void)grave_add(burial, &pending);
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

struct refusal {
    const struct js_request *request;
    const struct ack *ack;
    const struct address *address;
};

/* Queues a dead letter for a NAK or TERM. Returns ERR_NOT_FOUND if none is needed, and ERR_FULL
 * if none can be queued now. */
static enum err refusal_judge(void *context, struct table_txn *txn)
{
    const struct refusal *refusal = context;
    const struct ack *ack = refusal->ack;
    struct outlet *outlet = outlet_at(refusal->request->edge, refusal->address);
    struct consumer consumer;
    struct consumer_pending_msg pending;
    enum err err = consumer_get(txn, refusal->address->stream, ack->of.consumer, &consumer);
    if (err != ERR_OK || consumer.config.dead == CONSUMER_DEAD_NONE ||
        consumer_pending_get(txn, &consumer, ack->of.seq, &pending) != ERR_OK) {
        return ERR_NOT_FOUND;
    }
    if (outlet == NULL || outlet->id != consumer.id ||
        (outlet->burial != NULL && outlet->burial->count >= GRAVES_MAX)) {
        return ERR_FULL;
    }
    if (ack->kind == CONSUMER_OP_TERM) {
        pending.cause = CONSUMER_CAUSE_TERMINATED;
    } else if (!pending.is_last || pending.consumer_seq != ack->of.consumer_seq) {
        return ERR_NOT_FOUND;
    }
    grave_add(burial_of(outlet, &consumer.config), &pending)->request =
        js_request_keep(refusal->request);
    outlet_wake(outlet);
    return ERR_OK;
}

bool burial_take(const struct js_request *request, const struct ack *ack,
                 const struct address *address)
{
    enum err err =
        js_home_peek(request->home, refusal_judge, &(struct refusal){request, ack, address});
    if (err != ERR_OK && err != ERR_NOT_FOUND && order_can_repeat(request)) {
        js_refuse_err(request, ERR_FULL);
        return true;
    }
    return err == ERR_OK;
}
