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

#define DEAD_LETTER_RETRY CLK_S(1)

enum {
    DEAD_LETTERS_MAX = 1024, /* most queued dead letters per consumer; the rest wait in its rows */
    DEAD_LETTERS_AT_ONCE = 64,
    /* no new dead letter is started while this many bytes are in flight */
    DEAD_LETTER_BYTES_MAX = 1024 * 1024
};

/* A message that needs a dead letter. Its queue owns it until the letter is proposed;
 * afterwards the operation owns it. */
struct pending_dead_letter {
    struct list link;
    struct consumer_ref ref;
    uint64_t queue_number; /* the `number` of its queue */
    struct consumer_pending_msg pending;
    struct js_request *request; /* the NAK or TERM request to reply to, or NULL; owned */
    size_t size;
};

/* The dead letters that one consumer has yet to write. Its dispatcher owns the queue. */
struct consumer_pending_dead_letters {
    struct consumer_dispatcher *dispatcher;
    uint64_t number;
    char *subject; /* subject for dead letters; NULL for the stream NAME-dead */
    struct list letters;
    uint32_t count; /* dead letters queued in `letters` or in flight */
    size_t bytes;   /* bytes of dead letters in flight */
    clk_ns not_before;
    struct payloads_read read;
    struct payloads_read_item item;
    bool has_read;
    bool is_reading;
};

/* ---- messages that await a dead letter ------------------------------------------------------- */

static struct consumer_pending_dead_letters *
dead_letter_queue_ensure(struct consumer_dispatcher *dispatcher,
                         const struct consumer_config *config)
{
    if (dispatcher->dead_letters == NULL) {
        dispatcher->dead_letters = mem_alloc(sizeof(*dispatcher->dead_letters));
        dispatcher->dead_letters->dispatcher = dispatcher;
        dispatcher->dead_letters->number = ++dispatcher_delivery_state(dispatcher)->next_round;
        list_init(&dispatcher->dead_letters->letters);
    }
    struct consumer_pending_dead_letters *queue = dispatcher->dead_letters;
    mem_free(queue->subject);
    queue->subject =
        config->dead == CONSUMER_DEAD_SUBJECT ? mem_dup_bytes(config->dead_subject) : NULL;
    return queue;
}

static struct pending_dead_letter *dead_letter_enqueue(struct consumer_pending_dead_letters *queue,
                                                       const struct consumer_pending_msg *pending)
{
    struct pending_dead_letter *letter = mem_alloc(sizeof(*letter));
    letter->ref = dispatcher_consumer_ref(queue->dispatcher);
    letter->queue_number = queue->number;
    letter->pending = *pending;
    list_push_back(&queue->letters, &letter->link);
    queue->count++;
    return letter;
}

/* Returns the parsed NAK or TERM of `letter`, whose `request` must not be NULL. */
static struct parsed_ack dead_letter_parse_ack(const struct pending_dead_letter *letter)
{
    struct parsed_ack ack = {0};
    bool is_ack = ack_parse(&letter->request->msg, &ack);
    CHECK(is_ack);
    return ack;
}

/* Handles the NAK or TERM of a dead letter that could not be written. */
static void resolve_ack_of_failed_dead_letter(const struct pending_dead_letter *letter,
                                              bool is_dropped)
{
    const struct parsed_ack ack = dead_letter_parse_ack(letter);
    if (letter->request->memo == ACK_NEEDS_REPLY) {
        js_respond_raw(letter->request, (struct bytes){0}, (struct bytes){0});
    } else if (is_dropped && is_forwarded_term_ack(letter->request)) {
        js_reject_with_err(letter->request, ERR_NO_LEADER);
    } else {
        (void)ack_propose(letter->request, &ack, &letter->ref, NULL);
    }
}

static void dead_letter_finish_and_free(struct js_thread_state *edge,
                                        struct pending_dead_letter *letter, bool has_failed)
{
    struct consumer_dispatcher *dispatcher = dispatcher_find_by_ref(edge, &letter->ref);
    struct consumer_pending_dead_letters *queue =
        dispatcher != NULL ? dispatcher->dead_letters : NULL;
    const bool is_dropped = queue == NULL || queue->number != letter->queue_number;
    if (!is_dropped) {
        queue->count--;
        queue->bytes -= letter->size;
        queue->not_before =
            has_failed ? loop_now(edge->loop) + DEAD_LETTER_RETRY : queue->not_before;
        dispatcher_wake(dispatcher);
    }
    if (has_failed && letter->request != NULL) {
        resolve_ack_of_failed_dead_letter(letter, is_dropped);
    }
    metric_add(&edge->counts.refused, has_failed);
    list_remove(&letter->link);
    mem_free(letter->request);
    mem_free(letter);
}

static void dead_letter_publish_advisories(struct js_thread_state *edge,
                                           const struct pending_dead_letter *letter)
{
    const struct js_cached_stream *stream = js_stream_by_id(edge, letter->ref.stream);
    metric_add(&edge->counts.dead_letters, 1);
    if (letter->request != NULL && letter->request->memo != ACK_NEEDS_REPLY) {
        const struct parsed_ack ack = dead_letter_parse_ack(letter);
        advisory_publish_delivery(
            edge, ack.kind == CONSUMER_OP_NAK ? ADVISORY_NAKED : ADVISORY_TERMINATED,
            &ack.delivery);
    }
    if (stream != NULL && letter->pending.cause == CONSUMER_CAUSE_MAX_DELIVER) {
        advisory_publish_delivery(edge, ADVISORY_MAX_DELIVERIES,
                                  &(struct advisory_delivered_msg_info){
                                      .stream = stream->name,
                                      .consumer = bytes_of(letter->ref.name, letter->ref.name_len),
                                      .seq = letter->pending.seq,
                                      .deliveries = letter->pending.deliveries});
    }
}

static struct pending_dead_letter *dead_letter_from_outcome(const struct js_op_outcome *outcome)
{
    return *(struct pending_dead_letter *const *)(const void *)outcome->note.data;
}

static void dead_letter_on_applied(struct js_thread_state *edge,
                                   const struct js_op_outcome *outcome)
{
    struct pending_dead_letter *letter = dead_letter_from_outcome(outcome);
    struct consumer_op_result result = {0};
    bool is_over = decode_consumer_result(outcome, &result) == ERR_OK &&
                   (result.verdict == CONSUMER_DONE || result.verdict == CONSUMER_NOT_PENDING);
    if (is_over && result.verdict == CONSUMER_DONE) {
        dead_letter_publish_advisories(edge, letter);
    }
    if (is_over && letter->request != NULL) {
        js_respond_raw(letter->request, (struct bytes){0}, (struct bytes){0});
    }
    dead_letter_finish_and_free(edge, letter, !is_over);
}

static enum err dead_letter_propose(struct js_thread_state *edge,
                                    struct pending_dead_letter *dead_letter,
                                    struct consumer_dead_letter content)
{
    const struct consumer_op op = {
        .kind = CONSUMER_OP_DEAD_LETTER, .seq = dead_letter->pending.seq, .letter = content};
    return propose_consumer_op(edge, &dead_letter->ref, op, dead_letter_on_applied,
                               bytes_of(&dead_letter, sizeof(struct pending_dead_letter *)));
}

static void dead_letter_on_copied(struct js_thread_state *edge, const struct js_op_outcome *outcome)
{
    struct pending_dead_letter *letter = dead_letter_from_outcome(outcome);
    if (outcome->err != ERR_OK || outcome->result->error != 0 ||
        dead_letter_propose(edge, letter, (struct consumer_dead_letter){0}) != ERR_OK) {
        dead_letter_finish_and_free(edge, letter, true);
    }
}

/* ---- building a dead letter ------------------------------------------------------------------ */

struct stream_config deliver_dead_letter_stream_config(const struct js_cached_stream *stream,
                                                       struct dead_letter_stream_names *names)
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
static const struct js_cached_stream *find_dead_letter_stream(struct js_thread_state *edge,
                                                              uint64_t id)
{
    const struct js_cached_stream *stream = js_stream_by_id(edge, id);
    if (stream == NULL) {
        return NULL;
    }
    struct dead_letter_stream_names names;
    const struct stream_config config = deliver_dead_letter_stream_config(stream, &names);
    js_stream_create_if_missing(edge, &config, stream->group);
    return js_stream_by_name(edge, config.name);
}

/* Builds a dead letter's headers. The original's Nats- headers are dropped: they were meant for the
 * original stream, and the dead-letter stream would act on them. */
static struct bytes dead_letter_build_headers(const struct consumer_dispatcher *dispatcher,
                                              const struct pending_dead_letter *letter,
                                              const struct stream_message *message, struct bytes id)
{
    struct buf *to = &dispatcher_delivery_state(dispatcher)->headers;
    struct bytes value;
    buf_recycle(to, DELIVER_SCRATCH_KEEP);
    struct writer w = writer_of(to);
    natsmsg_header_begin(&w, 0, "");
    natsmsg_header_write_field(&w, BYTES_LITERAL("Flotilla-Dead-Reason"),
                               letter->pending.cause == CONSUMER_CAUSE_TERMINATED
                                   ? BYTES_LITERAL("terminated")
                                   : BYTES_LITERAL("max_deliver"));
    natsmsg_header_write_field(&w, BYTES_LITERAL("Flotilla-Dead-Stream"),
                               watcher_stream_name(dispatcher->watcher));
    natsmsg_header_write_field(&w, BYTES_LITERAL("Flotilla-Dead-Subject"), message->subject);
    natsmsg_header_write_number(&w, BYTES_LITERAL("Flotilla-Dead-Sequence"), letter->pending.seq);
    natsmsg_header_write_field(&w, BYTES_LITERAL("Flotilla-Dead-Consumer"),
                               dispatcher_name(dispatcher));
    natsmsg_header_write_number(&w, BYTES_LITERAL("Flotilla-Dead-Deliveries"),
                                letter->pending.deliveries);
    if (letter->request != NULL &&
        (value = dead_letter_parse_ack(letter).delivery.reason).len > 0) {
        natsmsg_header_write_field(&w, BYTES_LITERAL("Flotilla-Dead-Detail"), value);
    }
    if (natsmsg_find_field(message->headers, BYTES_LITERAL("Nats-Msg-Id"), &value) &&
        value.len <= STREAM_MSG_ID_MAX) {
        natsmsg_header_write_field(&w, BYTES_LITERAL("Flotilla-Dead-Msg-Id"), value);
    }
    if (id.len > 0) {
        natsmsg_header_write_field(&w, BYTES_LITERAL("Nats-Msg-Id"), id);
    }
    size_t own = to->len;
    natsmsg_header_copy(&w, message->headers, BYTES_LITERAL("Nats-"));
    if (to->len + 2 > STREAM_HEADERS_MAX) {
        to->len = own;
        natsmsg_header_write_field(&w, BYTES_LITERAL("Flotilla-Dead-Headers"),
                                   BYTES_LITERAL("too large"));
    }
    natsmsg_header_end(&w);
    CHECK(w.err == ERR_OK);
    return buf_bytes(to);
}

static enum err write_dead_letter(struct consumer_pending_dead_letters *queue,
                                  struct pending_dead_letter *letter,
                                  const struct stream_message *message)
{
    struct consumer_dispatcher *dispatcher = queue->dispatcher;
    struct js_thread_state *edge = dispatcher_edge(dispatcher);
    char subject[ACK_SUBJECT_MAX];
    char id[4 * (TEXT_U64_MAX + 1) + 8];
    const struct js_cached_stream *dead = NULL;
    if (queue->subject == NULL) {
        dead = find_dead_letter_stream(edge, letter->ref.stream);
        (void)snprintf(subject, sizeof(subject), "$DEAD.%.*s.%.*s",
                       BYTES_PRINT(watcher_stream_name(dispatcher->watcher)),
                       BYTES_PRINT(dispatcher_name(dispatcher)));
    }
    struct js_msg msg = {.subject = bytes_of_str(queue->subject != NULL ? queue->subject : subject),
                         .data = message->data};
    if (dead != NULL && dead->group == letter->ref.group) {
        msg.headers = dead_letter_build_headers(dispatcher, letter, message, (struct bytes){0});
        return dead_letter_propose(
            edge, letter,
            (struct consumer_dead_letter){dead->id, msg.subject, msg.headers, msg.data});
    }
    (void)snprintf(id, sizeof(id), "dead.%" PRIu64 ".%" PRIu64 ".%" PRIu64 ".%" PRIu64,
                   dispatcher->watcher->id, dispatcher->born, dispatcher->id, letter->pending.seq);
    msg.headers = dead_letter_build_headers(dispatcher, letter, message, bytes_of_str(id));
    return js_publish_by_subject(edge, &msg, dead_letter_on_copied,
                                 bytes_of(&letter, sizeof(struct pending_dead_letter *)));
}

/* ---- a consumer's queue of dead letters ------------------------------------------------------ */

static void dead_letters_end_read(struct consumer_pending_dead_letters *queue)
{
    if (queue->has_read) {
        payloads_read_end(&queue->read);
        queue->has_read = false;
        queue->is_reading = false;
        release_payload_read_slot(dispatcher_delivery_state(queue->dispatcher));
    }
}

static void dead_letters_on_payload_read(struct payloads_read *read)
{
    struct consumer_pending_dead_letters *queue =
        CONTAINER_OF(read, struct consumer_pending_dead_letters, read);
    queue->is_reading = false;
    dispatcher_wake(queue->dispatcher);
}

/* Reads the payload of `letter`, the first message in the queue. Returns false if the payload is
 * not available yet. */
static bool dead_letters_read_payload(struct consumer_pending_dead_letters *queue,
                                      const struct pending_dead_letter *letter)
{
    struct consumer_dispatcher *dispatcher = queue->dispatcher;
    if (!queue->has_read) {
        if (!acquire_payload_read_slot(dispatcher)) {
            return false;
        }
        queue->item = (struct payloads_read_item){.seq = letter->pending.seq};
        queue->read = (struct payloads_read){.group = letter->ref.group,
                                             .stream = letter->ref.stream,
                                             .born = dispatcher->born,
                                             .items = &queue->item,
                                             .count = 1,
                                             .done = dead_letters_on_payload_read};
        queue->has_read = true;
        queue->is_reading = !payloads_read(dispatcher_edge(dispatcher)->node_edge, &queue->read);
    }
    return !queue->is_reading;
}

void dead_letters_write_queued(struct consumer_dispatcher *dispatcher)
{
    struct consumer_pending_dead_letters *queue = dispatcher->dead_letters;
    struct js_thread_state *edge = dispatcher_edge(dispatcher);
    if (queue == NULL) {
        return;
    }
    while (!list_empty(&queue->letters) && queue->bytes < DEAD_LETTER_BYTES_MAX) {
        struct pending_dead_letter *letter =
            CONTAINER_OF(queue->letters.next, struct pending_dead_letter, link);
        struct stream_message message;
        if (!dead_letters_read_payload(queue, letter)) {
            return;
        }
        list_remove(&letter->link);
        if (queue->item.err == ERR_OK && stream_message_decode(queue->item.message, &message) &&
            write_dead_letter(queue, letter, &message) == ERR_OK) {
            letter->size = queue->item.message.len;
            queue->bytes += letter->size;
        } else {
            dead_letter_finish_and_free(edge, letter, true);
        }
        dead_letters_end_read(queue);
    }
    if (queue->count == 0 && loop_now(edge->loop) < queue->not_before) {
        dispatcher_wake_at(dispatcher, queue->not_before);
    } else if (queue->count == 0) {
        dead_letter_queue_free(dispatcher);
    }
}

void dead_letter_queue_free(struct consumer_dispatcher *dispatcher)
{
    struct consumer_pending_dead_letters *queue = dispatcher->dead_letters;
    if (queue == NULL) {
        return;
    }
    dead_letters_end_read(queue);
    dispatcher->dead_letters = NULL;
    LIST_FOREACH_SAFE (link, after, &queue->letters) {
        dead_letter_finish_and_free(dispatcher_edge(dispatcher),
                                    CONTAINER_OF(link, struct pending_dead_letter, link), true);
    }
    mem_free(queue->subject);
    mem_free(queue);
}

enum err dead_letters_enqueue_due(struct consumer_dispatcher *dispatcher,
                                  const struct stream_and_consumer_snapshot *snapshot)
{
    struct consumer_pending_dead_letters *queue =
        dead_letter_queue_ensure(dispatcher, &snapshot->consumer.config);
    struct consumer_pending_msg pending = {0};
    enum err err = ERR_OK;
    if (queue->count > 0 || snapshot->now < queue->not_before) {
        return ERR_OK;
    }
    while (queue->count < DEAD_LETTERS_AT_ONCE &&
           (err = consumer_next_dead_letter(snapshot->txn, &snapshot->consumer, snapshot->now_ms,
                                            pending.seq, &pending)) == ERR_OK) {
        (void)dead_letter_enqueue(queue, &pending);
    }
    return err == ERR_NOT_FOUND ? ERR_OK : err;
}

struct negative_ack {
    const struct js_request *request;
    const struct parsed_ack *ack;
    const struct consumer_ref *ref;
};

/* Queues a dead letter for a NAK or TERM. Returns ERR_NOT_FOUND if none is needed, and ERR_FULL
 * if none can be queued now. */
static enum err queue_dead_letter_for_ack(void *context, struct table_txn *txn)
{
    const struct negative_ack *negative = context;
    const struct parsed_ack *ack = negative->ack;
    struct consumer_dispatcher *dispatcher =
        dispatcher_find_by_ref(negative->request->edge, negative->ref);
    struct consumer consumer;
    struct consumer_pending_msg pending;
    enum err err = consumer_get(txn, negative->ref->stream, ack->delivery.consumer, &consumer);
    if (err != ERR_OK || consumer.config.dead == CONSUMER_DEAD_NONE ||
        consumer_pending_get(txn, &consumer, ack->delivery.seq, &pending) != ERR_OK) {
        return ERR_NOT_FOUND;
    }
    if (dispatcher == NULL || dispatcher->id != consumer.id ||
        (dispatcher->dead_letters != NULL && dispatcher->dead_letters->count >= DEAD_LETTERS_MAX)) {
        return ERR_FULL;
    }
    if (ack->kind == CONSUMER_OP_TERM) {
        pending.cause = CONSUMER_CAUSE_TERMINATED;
    } else if (!pending.is_last || pending.consumer_seq != ack->delivery.consumer_seq) {
        return ERR_NOT_FOUND;
    }
    dead_letter_enqueue(dead_letter_queue_ensure(dispatcher, &consumer.config), &pending)->request =
        js_request_copy(negative->request);
    dispatcher_wake(dispatcher);
    return ERR_OK;
}

bool dead_letters_intercept_nak_or_term(const struct js_request *request,
                                        const struct parsed_ack *ack,
                                        const struct consumer_ref *ref)
{
    enum err err = js_read_owned_group_tables(request->home, queue_dead_letter_for_ack,
                                              &(struct negative_ack){request, ack, ref});
    if (err != ERR_OK && err != ERR_NOT_FOUND && is_forwarded_term_ack(request)) {
        js_reject_with_err(request, ERR_FULL);
        return true;
    }
    return err == ERR_OK;
}
