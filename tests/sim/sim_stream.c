/* Streams and their consumers, in each data group. See sim.h.
 *
 * Every node publishes, several batches ahead, and sends again under the same id what it has no
 * answer to. Whoever believes to lead delivers and ticks, as a home does; deliveries are
 * acknowledged, refused or forgotten. There are three streams:
 *
 *   LOG     keeps its newest messages, and has a consumer
 *   QUEUE   a work queue, with its consumer
 *   BUCKET  keeps the newest messages of each subject
 *
 * What was stored and acknowledged is noted from results and from the sink, never from rows; at the
 * end the rows and blocks of every replica are held against that. */
#include "sim.h"

#include "consumer/consumer.h"
#include "map/map.h"

enum {
    LOG,
    QUEUE,
    BUCKET,
    STREAMS = SIM_STREAMS,
    SUBJECTS = 7,
    OPS_MAX = 12,
    PUBLISHES_MAX = 4,
    WINDOW_MS = 1500,
    PUBLISHERS = SIM_NODES_MAX + 1
};

#define DRAINED_WITHIN CLK_S(30)
#define CONSUMER_NAME  BYTES_LITERAL("c")

/* Its bytes follow from its number. */
struct letter {
    uint32_t group;
    uint32_t stream;
    uint32_t node;
    bool resent;
    uint64_t seq; /* under which it was stored last; 0: it was not */
    clk_ms stored_ms;
};

struct place {
    uint64_t letter; /* 0: nobody has stored this sequence yet */
    bool published;  /* a result has named it */
    bool consumed;   /* an acknowledgement of it was applied */
    uint64_t deliveries;
};

struct known {
    struct place *places; /* by sequence */
    size_t cap;
    uint64_t last;
    uint64_t consumer_seq;
    uint64_t newest[PUBLISHERS]; /* letter that was stored at its first try */
};

struct step {
    uint8_t op; /* of core/stream, or STREAM_OP_CONSUMER + a kind of core/consumer */
    uint32_t stream;
    uint64_t number; /* of the letter; of a consumer's operation: the sequence */
};

struct parcel {
    uint32_t group;
    uint32_t count;
    uint64_t reply_hash; /* 0: it was not applied */
    bool refused;
    struct step steps[OPS_MAX];
};

struct sim_streams {
    uint64_t log_messages;
    uint64_t history;
    bool publishing;
    bool resting;           /* nobody asks for anything any more */
    struct letter *letters; /* number - 1 */
    size_t letter_count;
    struct parcel *parcels; /* likewise */
    size_t parcel_count;
    bool made[SIM_GROUPS_MAX]; /* its streams */
    struct known known[SIM_GROUPS_MAX][STREAMS];
    struct stream_batch batch;
    struct parcel draft; /* what is in the batch */
};

static struct place *place_of(struct known *known, uint64_t seq)
{
    if (seq >= known->cap) {
        size_t cap = 2 * seq + 64;
        known->places = mem_resize(known->places, cap * sizeof(known->places[0]));
        memset(known->places + known->cap, 0, (cap - known->cap) * sizeof(known->places[0]));
        known->cap = cap;
    }
    return &known->places[seq];
}

/* Room for one more in an array that doubles. */
static void *grown(void *array, size_t count, size_t size)
{
    return (count & (count - 1)) == 0 ? mem_resize(array, (2 * count + 1) * size) : array;
}

/* ---- messages -------------------------------------------------------------------------------- */

static uint32_t subject_of(uint64_t letter)
{
    return (uint32_t)(hash_u64(letter) % SUBJECTS);
}

/* Its parts lie in `room`. */
static struct stream_message message_of(uint64_t letter, uint8_t room[SIM_MESSAGE_MAX])
{
    size_t len = sizeof(letter) + hash_u64(~letter) % (SIM_MESSAGE_MAX - 32);
    room[0] = (uint8_t)('a' + subject_of(letter));
    for (size_t i = 0; i < len; i += sizeof(letter)) {
        put_u64(room + 1 + i, i == 0 ? letter : hash_u64(letter + i));
    }
    return (struct stream_message){.subject = bytes_of(room, 1), .data = bytes_of(room + 1, len)};
}

void sim_stream_stored(struct sim_node *node, uint32_t group, const struct apply_message *message)
{
    struct sim *sim = node->sim;
    struct stream_message got = {.data = {NULL, 0}};
    uint8_t room[SIM_MESSAGE_MAX];
    struct place *place = place_of(&sim->streams->known[group][message->stream - 1], message->seq);
    bool sound = stream_message_decode(message->bytes, &got) && got.data.len >= sizeof(uint64_t);
    place->letter = place->letter == 0 && sound ? get_u64(got.data.data) : place->letter;
    struct stream_message wanted = message_of(place->letter, room);
    if (!sound || !bytes_eq(got.subject, wanted.subject) || !bytes_eq(got.data, wanted.data)) {
        sim_violation(sim, "node %u group %u: message %llu of stream %llu has other bytes",
                      node->id, group + 1, (unsigned long long)message->seq,
                      (unsigned long long)message->stream);
    }
}

/* ---- what the log has made of a batch -------------------------------------------------------- */

static _Noreturn void step_is_wrong(struct sim *sim, uint32_t group, const struct step *step,
                                    uint64_t seq, const char *what)
{
    sim_violation(sim, "group %u stream %u: message %llu %s", group + 1, step->stream + 1,
                  (unsigned long long)seq, what);
}

static void judge_publish(struct sim *sim, const struct step *step,
                          const struct stream_result *result, clk_ms time_ms)
{
    struct letter *letter = &sim->streams->letters[step->number - 1];
    struct known *known = &sim->streams->known[letter->group][letter->stream];
    bool repeated = letter->seq > 0 && time_ms - letter->stored_ms < WINDOW_MS;
    if (result->flag != repeated || result->value != (repeated ? letter->seq : known->last + 1)) {
        step_is_wrong(sim, letter->group, step, result->value,
                      repeated ? "is stored again within the window" : "is not the next one");
    }
    if (repeated) {
        sim->coverage->duplicates++;
        return;
    }
    struct place *place = place_of(known, ++known->last);
    if (place->letter != step->number) {
        step_is_wrong(sim, letter->group, step, known->last, "is not what was published");
    }
    if (!letter->resent && step->number < known->newest[letter->node]) {
        step_is_wrong(sim, letter->group, step, known->last, "was published before an earlier one");
    }
    known->newest[letter->node] = letter->resent ? known->newest[letter->node] : step->number;
    place->published = true;
    letter->seq = known->last;
    letter->stored_ms = time_ms;
    sim->coverage->messages++;
}

static void judge_deliveries(struct sim *sim, uint32_t group, const struct step *step,
                             struct consumer_result *result)
{
    struct known *known = &sim->streams->known[group][step->stream];
    struct consumer_delivery delivery;
    while (consumer_result_next(result, &delivery)) {
        struct place *place = place_of(known, delivery.seq);
        if (!place->published || place->consumed) {
            step_is_wrong(sim, group, step, delivery.seq,
                          place->consumed ? "is delivered after its acknowledgement"
                                          : "is delivered, and was not stored");
        }
        if (delivery.consumer_seq != ++known->consumer_seq ||
            delivery.deliveries != ++place->deliveries) {
            step_is_wrong(sim, group, step, delivery.seq, "is delivered with wrong numbers");
        }
        sim->coverage->deliveries++;
        sim->coverage->redeliveries += place->deliveries > 1 ? 1 : 0;
    }
}

static void judge_consumer(struct sim *sim, uint32_t group, const struct step *step,
                           struct bytes more)
{
    struct consumer_result result;
    if (consumer_result_decode(more, &result) != ERR_OK || result.verdict > CONSUMER_NOT_PENDING) {
        step_is_wrong(sim, group, step, step->number, "is refused by its consumer");
    }
    if (step->op == STREAM_OP_CONSUMER + CONSUMER_OP_DELIVER) {
        judge_deliveries(sim, group, step, &result);
    } else if (step->op == STREAM_OP_CONSUMER + CONSUMER_OP_ACK) {
        place_of(&sim->streams->known[group][step->stream], step->number)->consumed = true;
    }
}

void sim_stream_applied(struct sim *sim, const struct engine_entry *entry,
                        const struct machine_command *command, const struct machine_result *result)
{
    struct parcel *parcel = &sim->streams->parcels[get_u64(command->trace) - 1];
    struct reader reply = reader_of(result->reply);
    if (parcel->reply_hash != 0 || parcel->refused) {
        sim_violation(sim, "group %u entry %llu: a batch is applied twice, or was refused",
                      parcel->group + 1, (unsigned long long)entry->index);
    }
    parcel->reply_hash = sim_hash(1, result->reply) | 1;
    for (uint32_t i = 0; i < parcel->count; i++) {
        const struct step *step = &parcel->steps[i];
        struct stream_result one;
        bool *made = &sim->streams->made[parcel->group];
        *made = *made || step->op == STREAM_OP_CONFIGURE;
        if (!stream_result_next(&reply, &one) || one.error != (*made ? 0 : STREAM_E_NOT_FOUND)) {
            step_is_wrong(sim, parcel->group, step, step->number, "has no result, or is refused");
        }
        if (step->op == STREAM_OP_PUBLISH && *made) {
            judge_publish(sim, step, &one, entry->time_ms);
        } else if (step->op >= STREAM_OP_CONSUMER) {
            judge_consumer(sim, parcel->group, step, one.more);
        }
    }
}

/* ---- batches --------------------------------------------------------------------------------- */

static void note_step(struct sim_streams *s, enum err written, struct step step)
{
    CHECK(written == ERR_OK && s->draft.count < OPS_MAX);
    s->draft.steps[s->draft.count++] = step;
}

static void add_consumer_op(struct sim_streams *s, uint32_t stream, struct consumer_op op)
{
    op.name = CONSUMER_NAME;
    note_step(s, consumer_write(&s->batch, stream + 1, &op),
              (struct step){(uint8_t)(STREAM_OP_CONSUMER + op.kind), stream, op.seq});
}

static void add_publish(struct sim_streams *s, uint64_t number)
{
    uint8_t room[SIM_MESSAGE_MAX];
    uint32_t stream = s->letters[number - 1].stream;
    struct stream_publish publish = {.message = message_of(number, room),
                                     .msg_id = bytes_of(&number, sizeof(number))};
    note_step(s, stream_write_publish(&s->batch, stream + 1, &publish),
              (struct step){STREAM_OP_PUBLISH, stream, number});
}

static void add_set_up(struct sim_streams *s)
{
    const struct consumer_config config = {.name = CONSUMER_NAME,
                                           .is_durable = true,
                                           .acks = CONSUMER_ACKS_EXPLICIT,
                                           .ack_wait_ns = CLK_MS(400),
                                           .max_ack_pending = 200,
                                           .max_waiting = 1};
    for (uint32_t i = 0; i < STREAMS; i++) {
        struct stream_entry entry = {
            .id = i + 1,
            .version = 1,
            .config = {.name = BYTES_LITERAL("S"),
                       .retention = i == QUEUE ? STREAM_WORK_QUEUE : STREAM_LIMITS,
                       .max_messages = i == LOG ? s->log_messages : 0,
                       .max_per_subject = i == BUCKET ? s->history : 0,
                       .duplicate_window_ns = CLK_MS(WINDOW_MS)}};
        note_step(s, stream_write_configure(&s->batch, &entry),
                  (struct step){STREAM_OP_CONFIGURE, i, 0});
        if (i != BUCKET) {
            add_consumer_op(s, i, (struct consumer_op){.kind = CONSUMER_OP_PUT, .config = &config});
        }
    }
}

static void send_batch(struct sim_node *node, uint32_t group)
{
    struct sim_streams *s = node->sim->streams;
    uint8_t trace[MACHINE_TRACE_BYTES] = {0};
    if (s->draft.count > 0 && node->states[group].open) {
        s->draft.group = group;
        s->parcels = grown(s->parcels, s->parcel_count, sizeof(s->parcels[0]));
        s->parcels[s->parcel_count++] = s->draft;
        put_u64(trace, s->parcel_count);
        struct engine_proposal proposal = {
            .group = group + 1,
            .kind = STREAM_CMD_BATCH,
            .trace_id = trace,
            .body = buf_bytes(&s->batch.body),
            .tag = SIM_STREAM_TAG | s->parcel_count,
            .deadline = sim_node_clock(node) + sim_between(node->sim, CLK_MS(50), CLK_S(1))};
        enum err err = engine_propose(node->engine, sim_node_clock(node), &proposal);
        s->parcels[s->parcel_count - 1].refused = err != ERR_OK;
        sim_node_touch(node);
    }
    s->draft.count = 0;
    stream_batch_clear(&s->batch);
}

/* ---- clients --------------------------------------------------------------------------------- */

/* Publishes again, or answers a delivery. */
static void follow_up(struct sim *sim, struct sim_event *event)
{
    struct sim_streams *s = sim->streams;
    struct sim_node *node = &sim->nodes[event->node];
    struct step step;
    memcpy(&step, event->bytes, sizeof(step));
    if (sim_node_paused(node) || s->resting) {
        return;
    }
    if (step.op == STREAM_OP_PUBLISH && s->publishing) {
        s->letters[step.number - 1].resent = true;
        add_publish(s, step.number);
    } else if (step.op != STREAM_OP_PUBLISH) {
        enum consumer_op_kind kind = sim_chance(sim, 90) ? CONSUMER_OP_ACK : CONSUMER_OP_NAK;
        add_consumer_op(s, step.stream, (struct consumer_op){.kind = kind, .seq = step.number});
    }
    send_batch(node, event->group);
}

static void follow_up_later(struct sim_node *node, uint32_t group, struct step step, clk_ns most)
{
    struct sim *sim = node->sim;
    struct sim_event *event = sim_at(sim, sim->now + sim_between(sim, 0, most), follow_up);
    event->node = node->id;
    event->life = node->life;
    event->group = group;
    event->bytes = mem_alloc(sizeof(step));
    memcpy(event->bytes, &step, sizeof(step));
}

static void hand_out(struct sim_node *node, uint32_t group, struct step step, struct bytes more)
{
    struct table_txn txn = sim_state_txn(node, group, true);
    struct consumer_result result;
    struct consumer_delivery delivery;
    struct stream stream;
    enum err err = consumer_result_decode(more, &result);
    err = err == ERR_OK ? stream_get(&txn, step.stream + 1, &stream) : err;
    CHECK(err == ERR_OK);
    while (consumer_result_next(&result, &delivery)) {
        step.number = delivery.seq;
        if (sim_payloads_read(node, group, &stream, delivery.seq, true) &&
            sim_chance(node->sim, 90)) {
            follow_up_later(node, group, step, CLK_MS(sim_chance(node->sim, 90) ? 20 : 600));
        }
    }
}

bool sim_stream_told(struct sim_node *node, uint64_t tag, enum err err,
                     const struct machine_result *result)
{
    struct sim *sim = node->sim;
    if (sim->streams == NULL || tag / SIM_STREAM_TAG != 1) {
        return false;
    }
    struct parcel *parcel = &sim->streams->parcels[tag - SIM_STREAM_TAG - 1];
    parcel->refused = err == ERR_NO_LEADER;
    if (result != NULL ? parcel->reply_hash != (sim_hash(1, result->reply) | 1)
                       : parcel->refused && parcel->reply_hash != 0) {
        sim_violation(sim, "node %u group %u: the answer to a batch is not what was applied",
                      node->id, parcel->group + 1);
    }
    struct reader reply = reader_of(result != NULL ? result->reply : bytes_of(NULL, 0));
    for (uint32_t i = 0; i < parcel->count; i++) {
        const struct step *step = &parcel->steps[i];
        struct stream_result one;
        bool answered = stream_result_next(&reply, &one);
        if (step->op == STREAM_OP_PUBLISH && sim_chance(sim, answered ? 10 : 60)) {
            follow_up_later(node, parcel->group, *step, CLK_MS(WINDOW_MS));
        } else if (answered && step->op == STREAM_OP_CONSUMER + CONSUMER_OP_DELIVER) {
            hand_out(node, parcel->group, *step, one.more);
        }
    }
    return true;
}

static void use_group(struct sim_node *node, uint32_t group)
{
    struct sim *sim = node->sim;
    struct sim_streams *s = sim->streams;
    struct table_txn txn = sim_state_txn(node, group, true);
    struct stream stream;
    clk_ms due_ms = 0;
    if (stream_get(&txn, BUCKET + 1, &stream) != ERR_OK) {
        add_set_up(s);
    }
    for (uint64_t i = s->publishing ? rnd_below(&sim->rnd, PUBLISHES_MAX + 1) : 0; i > 0; i--) {
        s->letters = grown(s->letters, s->letter_count, sizeof(s->letters[0]));
        s->letters[s->letter_count++] = (struct letter){
            .group = group, .stream = (uint32_t)rnd_below(&sim->rnd, STREAMS), .node = node->id};
        add_publish(s, s->letter_count);
    }
    for (uint32_t i = 0; i < BUCKET && node->seen[group].leader; i++) {
        uint32_t count = (uint32_t)rnd_range(&sim->rnd, 1, 20);
        add_consumer_op(s, i, (struct consumer_op){.kind = CONSUMER_OP_DELIVER, .count = count});
    }
    if (node->seen[group].leader && stream_due(&txn, &due_ms) == ERR_OK &&
        due_ms <= sim_node_wall(node)) {
        note_step(s, stream_write_tick(&s->batch), (struct step){STREAM_OP_TICK, 0, 0});
    }
    send_batch(node, group);
}

static void use_node(struct sim *sim, struct sim_event *event)
{
    struct sim_node *node = &sim->nodes[event->node];
    if (sim->streams->resting) {
        return;
    }
    for (uint32_t g = 1; g < sim->group_count && node->running && !sim_node_paused(node); g++) {
        if (sim->params.moves ? sim_groups_takes(node, g) : node->states[g].open) {
            use_group(node, g);
        }
    }
    clk_ns most = sim_chance(sim, 30) ? CLK_MS(1) : CLK_MS(200);
    heap_set(&sim->events, &event->due, sim->now + sim_between(sim, 0, most));
}

void sim_streams_start(struct sim *sim)
{
    if (!sim->params.streams) {
        return;
    }
    struct sim_streams *s = mem_alloc(sizeof(*s));
    s->log_messages = sim_chance(sim, 50) ? rnd_range(&sim->rnd, 1, 100) : 0;
    s->history = rnd_range(&sim->rnd, 1, 4);
    s->publishing = true;
    stream_batch_init(&s->batch);
    sim->streams = s;
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        sim_at(sim, sim->now, use_node)->node = id;
    }
}

void sim_streams_done(struct sim *sim)
{
    struct sim_streams *s = sim->streams;
    if (s == NULL) {
        return;
    }
    for (uint32_t i = 0; i < SIM_GROUPS_MAX * STREAMS; i++) {
        mem_free(s->known[i / STREAMS][i % STREAMS].places);
    }
    stream_batch_done(&s->batch);
    mem_free(s->letters);
    mem_free(s->parcels);
    mem_free(s);
}

/* ---- the end --------------------------------------------------------------------------------- */

static bool is_served(const struct sim *sim, uint32_t group)
{
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        if (sim_groups_serves(&sim->nodes[id], group)) {
            return true;
        }
    }
    return false;
}

static bool is_beyond_log(const struct sim_streams *s, const struct known *known, uint64_t seq)
{
    return s->log_messages > 0 && seq + s->log_messages <= known->last;
}

/* The first message that a consumer has yet to acknowledge; 0: none. */
static uint64_t first_unconsumed(const struct sim_streams *s, uint32_t group, uint32_t stream)
{
    const struct known *known = &s->known[group][stream];
    for (uint64_t seq = 1; seq <= known->last; seq++) {
        if (!known->places[seq].consumed && !(stream == LOG && is_beyond_log(s, known, seq))) {
            return seq;
        }
    }
    return 0;
}

static bool is_drained(struct sim *sim, bool insists)
{
    for (uint32_t i = 0; i < sim->group_count * BUCKET; i++) {
        const struct step step = {.stream = i % BUCKET};
        uint32_t group = i / BUCKET;
        uint64_t seq =
            is_served(sim, group) ? first_unconsumed(sim->streams, group, step.stream) : 0;
        if (seq != 0 && insists) {
            step_is_wrong(sim, group, &step, seq, "does not reach its consumer after healing");
        }
        if (seq != 0) {
            return false;
        }
    }
    return true;
}

void sim_streams_prove(struct sim *sim, void (*run_until)(struct sim *sim, clk_ns until))
{
    if (sim->streams == NULL) {
        return;
    }
    clk_ns until = sim->now + DRAINED_WITHIN;
    sim->streams->publishing = false;
    while (!is_drained(sim, sim->now >= until)) {
        run_until(sim, sim->now + CLK_MS(50));
    }
    sim->streams->resting = true;
}

/* From the newest message back. */
static void check_stream(struct sim_node *node, uint32_t group, uint32_t number)
{
    struct sim_streams *s = node->sim->streams;
    const struct known *known = &s->known[group][number];
    const struct step step = {.stream = number};
    struct table_txn txn = sim_state_txn(node, group, true);
    struct stream stream = {.last = 0};
    uint64_t newer[SUBJECTS] = {0};
    enum err err = stream_get(&txn, number + 1, &stream);
    if ((err != ERR_OK && err != ERR_NOT_FOUND) || stream.last != known->last) {
        step_is_wrong(node->sim, group, &step, known->last, "is not the last one of a replica");
    }
    for (uint64_t seq = known->last; seq > 0; seq--) {
        struct stream_item item;
        bool kept = number == LOG     ? !is_beyond_log(s, known, seq)
                    : number == QUEUE ? !known->places[seq].consumed
                                      : newer[subject_of(known->places[seq].letter)]++ < s->history;
        if (kept != (stream_item_get(&txn, &stream, seq, &item) == ERR_OK)) {
            step_is_wrong(node->sim, group, &step, seq, kept ? "is lost" : "should have gone");
        }
        if (kept && !sim_payloads_read(node, group, &stream, seq, false)) {
            sim_note(node->sim, "node %u lacks it", node->id);
            step_is_wrong(node->sim, group, &step, seq, "is live, and a replica lacks its bytes");
        }
    }
}

void sim_streams_check(struct sim *sim)
{
    for (uint32_t id = 1; id <= sim->params.nodes && sim->streams != NULL; id++) {
        for (uint32_t i = STREAMS; i < sim->group_count * STREAMS; i++) {
            if (sim_groups_serves(&sim->nodes[id], i / STREAMS)) {
                check_stream(&sim->nodes[id], i / STREAMS, i % STREAMS);
            }
        }
    }
}
