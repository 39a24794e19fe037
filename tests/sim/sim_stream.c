/* The clients of streams, in each data group. See sim_stream.h.
 *
 * Every node publishes, several batches ahead, and sends again under the same id what it has no
 * answer to. Whoever believes to lead delivers, writes dead letters and ticks, as a home does;
 * deliveries are acknowledged, refused or forgotten. People purge, delete messages and streams, and
 * replay dead letters. All go by their own node's rows, however old those are. */
#include "sim_stream.h"

#include "stream/stream_origin.h"

enum {
    PUBLISHES_MAX = 4,
    DEAD_LETTERS_MAX = 3,
    HOME_STEPS_MAX = 2 + DEAD_LETTERS_MAX /* for one stream */
};

#define STALLED_AFTER CLK_S(15)
#define CONSUMER_NAME BYTES_LITERAL("c")

struct proposed_batch {
    uint32_t group;
    uint32_t count;
    uint64_t reply_hash; /* 0: it was not applied */
    bool refused;
    struct batch_step steps[STEPS_MAX];
};

struct sim_streams {
    uint64_t log_messages;
    uint64_t history;
    uint32_t nak_percent;
    uint32_t people_percent;
    bool publishing;
    bool resting; /* nobody asks for anything any more */
    uint32_t letters;
    struct proposed_batch *batches; /* number - 1 */
    size_t batch_count;
    struct stream_op_batch batch;
    struct proposed_batch draft; /* what is in the batch */
};

/* ---- batches --------------------------------------------------------------------------------- */

static void record_step(struct sim_streams *s, enum err written, struct batch_step step)
{
    CHECK(written == ERR_OK && s->draft.count < STEPS_MAX);
    s->draft.steps[s->draft.count++] = step;
}

static void add_consumer_op(struct sim_streams *s, struct batch_step step, struct consumer_op op)
{
    op.name = CONSUMER_NAME;
    op.seq = step.seq;
    step.op = (uint8_t)(STREAM_OP_CONSUMER + op.kind);
    record_step(s, consumer_write_batch_op(&s->batch, step.stream, &op), step);
}

static void add_publish(struct sim_streams *s, struct batch_step step)
{
    uint8_t buffer[SIM_MESSAGE_MAX];
    struct stream_publish publish = {
        .message = stream_model_message(step.letter, buffer),
        .msg_id = bytes_of(&step.letter, step.other == 0 ? sizeof(step.letter) : 0),
        .ttl_s = step.ttl_s,
        .move_from_stream = step.other,
        .move_from_seq = step.seq};
    step.op = STREAM_OP_PUBLISH;
    record_step(s, stream_batch_add_publish(&s->batch, step.stream, &publish), step);
}

/* TTLs and holds need feature level 4, which not every node has in a run with older programs. */
static bool has_level_4(const struct sim *sim)
{
    return !sim->params.levels;
}

static void add_set_up(struct sim *sim, uint8_t id)
{
    struct sim_streams *s = sim->streams;

    static const enum stream_retention retentions[KINDS] = {
        [QUEUE] = STREAM_WORK_QUEUE, [KEYED] = STREAM_INTEREST};
    enum stream_kind kind = kind_of(id);
    const struct stream_dir_entry entry = {
        .id = id,
        .version = 1,
        .config = {.name = BYTES_LITERAL("S"),
                   .retention = retentions[kind],
                   .max_messages = kind == LOG ? s->log_messages : 0,
                   .max_per_subject = kind == BUCKET ? s->history : 0,
                   .allow_msg_ttl = kind == BUCKET && has_level_4(sim),
                   .duplicate_window_ns = CLK_MS(WINDOW_MS)}};
    const struct consumer_config config = {.name = CONSUMER_NAME,
                                           .is_durable = true,
                                           .acks = CONSUMER_ACKS_EXPLICIT,
                                           .ack_wait_ns = CLK_MS(400),
                                           .max_ack_pending = 200,
                                           .max_waiting = 1,
                                           .dead = has_dead_letters(id) ? CONSUMER_DEAD_STREAM
                                                                        : CONSUMER_DEAD_NONE,
                                           .max_deliver = has_dead_letters(id) ? MAX_DELIVER : 0,
                                           .key_tokens = kind == KEYED ? UINT64_MAX : 0};
    record_step(s, stream_batch_add_configure(&s->batch, &entry),
                (struct batch_step){.op = STREAM_OP_CONFIGURE, .stream = id});
    if (has_consumer(id)) {
        add_consumer_op(s, (struct batch_step){.stream = id},
                        (struct consumer_op){.kind = CONSUMER_OP_PUT, .config = &config});
    }
}

static void send_batch(struct sim_node *node, uint32_t group)
{
    struct sim_streams *s = node->sim->streams;
    uint8_t trace[MACHINE_TRACE_BYTES] = {0};
    if (s->draft.count > 0 && node->states[group].open) {
        if ((s->batch_count & (s->batch_count - 1)) == 0) {
            s->batches = mem_resize(s->batches, (2 * s->batch_count + 1) * sizeof(s->draft));
        }
        s->draft.group = group;
        s->batches[s->batch_count++] = s->draft;
        put_u64(trace, s->batch_count);
        struct engine_proposal proposal = {
            .group = group + 1,
            .kind = STREAM_CMD_BATCH,
            .trace_id = trace,
            .body = buf_bytes(&s->batch.body),
            .tag = SIM_STREAM_TAG | s->batch_count,
            .deadline = sim_node_clock(node) + sim_between(node->sim, CLK_MS(50), CLK_S(1))};
        enum err err = engine_propose(node->engine, sim_node_clock(node), &proposal);
        s->batches[s->batch_count - 1].refused = err != ERR_OK;
        sim_node_touch(node);
    }
    s->draft.count = 0;
    stream_batch_clear(&s->batch);
}

void sim_stream_applied(struct sim_node *node, const struct engine_entry *entry,
                        const struct machine_command *command, const struct machine_result *result)
{
    struct proposed_batch *proposed = &node->sim->streams->batches[get_u64(command->trace) - 1];
    if (proposed->reply_hash != 0 || proposed->refused) {
        sim_violation(node->sim, "group %u entry %llu: a batch is applied twice, or was refused",
                      proposed->group + 1, (unsigned long long)entry->index);
    }
    proposed->reply_hash = sim_hash(1, result->reply) | 1;
    stream_model_apply(node, proposed->group, entry, proposed->steps, proposed->count,
                       result->reply);
}

/* ---- publishers and workers ------------------------------------------------------------------ */

static void add_new_publish(struct sim_node *node, uint32_t group)
{
    /* Messages of one key take a round each. */
    static const enum stream_kind kinds[] = {LOG, LOG, QUEUE, QUEUE, BUCKET, BUCKET, KEYED};
    struct sim *sim = node->sim;
    enum stream_kind kind = kinds[rnd_below(&sim->rnd, sizeof(kinds) / sizeof(kinds[0]))];
    const uint64_t ttl_s = kind == BUCKET && has_level_4(sim) ? rnd_below(&sim->rnd, 3) : 0;
    add_publish(sim->streams, (struct batch_step){.ttl_s = (uint8_t)ttl_s,
                                                  .stream = stream_model_id(sim, group, kind),
                                                  .node = (uint8_t)node->id,
                                                  .letter = ++sim->streams->letters});
}

/* Publishes again, or answers a delivery. */
static void retry_or_acknowledge(struct sim *sim, struct sim_event *event)
{
    struct sim_streams *s = sim->streams;
    struct sim_node *node = &sim->nodes[event->node];
    struct batch_step step;
    memcpy(&step, event->bytes, sizeof(step));
    if (sim_node_paused(node) || s->resting) {
        return;
    }
    if (step.op == STREAM_OP_PUBLISH && s->publishing) {
        step.node = 0;
        add_publish(s, step);
    } else if (step.op != STREAM_OP_PUBLISH) {
        bool terminates = has_dead_letters(step.stream) && sim_chance(sim, 5);
        enum consumer_op_kind kind = terminates                        ? CONSUMER_OP_TERM
                                     : sim_chance(sim, s->nak_percent) ? CONSUMER_OP_NAK
                                                                       : CONSUMER_OP_ACK;
        add_consumer_op(s, step, (struct consumer_op){.kind = kind});
    }
    send_batch(node, event->group);
}

static void schedule_follow_up(struct sim_node *node, uint32_t group, struct batch_step step,
                               clk_ns most)
{
    struct sim *sim = node->sim;
    struct sim_event *event =
        sim_at(sim, sim->now + sim_between(sim, 0, most), retry_or_acknowledge);
    event->node = node->id;
    event->life = node->life;
    event->group = group;
    event->bytes = mem_alloc(sizeof(step));
    memcpy(event->bytes, &step, sizeof(step));
}

static void dispatch_deliveries(struct sim_node *node, uint32_t group, struct batch_step step,
                                struct bytes more)
{
    struct table_txn txn = sim_state_txn(node, group, true);
    struct consumer_op_result result;
    struct consumer_delivery delivery;
    struct stream stream;
    enum err err = consumer_result_decode(more, &result);
    if (err == ERR_OK) {
        err = stream_get(&txn, step.stream, &stream);
    }
    CHECK(err == ERR_OK || err == ERR_NOT_FOUND);
    while (err == ERR_OK && consumer_result_next_delivery(&result, &delivery)) {
        step.seq = (uint32_t)delivery.seq;
        if (sim_payloads_read(node, group, &stream, delivery.seq, true) &&
            sim_chance(node->sim, 90)) {
            schedule_follow_up(node, group, step, CLK_MS(sim_chance(node->sim, 90) ? 20 : 600));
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
    struct proposed_batch *proposed = &sim->streams->batches[tag - SIM_STREAM_TAG - 1];
    proposed->refused = err == ERR_NO_LEADER;
    if (result != NULL ? proposed->reply_hash != (sim_hash(1, result->reply) | 1)
                       : proposed->refused && proposed->reply_hash != 0) {
        sim_violation(sim, "node %u group %u: the answer to a batch is not what was applied",
                      node->id, proposed->group + 1);
    }
    struct reader reply = reader_of(result != NULL ? result->reply : bytes_of(NULL, 0));
    for (uint32_t i = 0; i < proposed->count; i++) {
        const struct batch_step *step = &proposed->steps[i];
        struct stream_op_result one;
        bool done = stream_result_next(&reply, &one) && one.error == 0;
        if (step->op == STREAM_OP_PUBLISH && sim_chance(sim, done ? 10 : 40)) {
            schedule_follow_up(node, proposed->group, *step, CLK_MS(WINDOW_MS));
        } else if (done && step->op == STREAM_OP_CONSUMER + CONSUMER_OP_DELIVER) {
            dispatch_deliveries(node, proposed->group, *step, one.more);
        }
    }
    return true;
}

/* ---- homes ----------------------------------------------------------------------------------- */

static void add_dead_letter_ops(struct sim_node *node, uint32_t group, const struct stream *stream)
{
    struct sim *sim = node->sim;
    struct table_txn txn = sim_state_txn(node, group, true);
    struct consumer consumer;
    struct consumer_pending_msg dying = {.seq = 0};
    uint8_t buffer[SIM_MESSAGE_MAX];
    enum err err = consumer_get(&txn, stream->id, CONSUMER_NAME, &consumer);
    CHECK(err == ERR_OK);
    for (int i = 0; i < DEAD_LETTERS_MAX; i++) {
        if (consumer_next_dead_letter(&txn, &consumer, sim_clock_group_ms(node, group), dying.seq,
                                      &dying) != ERR_OK ||
            !sim_payloads_read(node, group, stream, dying.seq, true)) {
            return;
        }
        const struct batch_step step = {.stream = (uint8_t)stream->id,
                                        .other = stream_model_id(sim, group, DEAD),
                                        .seq = (uint32_t)dying.seq,
                                        .letter =
                                            stream_model_content_id(sim, group, stream, dying.seq)};
        struct stream_message message = stream_model_message(step.letter, buffer);
        const struct consumer_dead_letter letter = {
            .stream = step.other, .subject = message.subject, .data = message.data};
        add_consumer_op(sim->streams, step,
                        (struct consumer_op){.kind = CONSUMER_OP_DEAD_LETTER, .letter = letter});
    }
}

/* Places, advances or removes the hold of an imagined copy that lags a little. */
static void add_hold_op(struct sim *sim, const struct stream *stream)
{
    struct sim_streams *s = sim->streams;
    const struct stream_hold hold = {.target = SIM_STREAMS + 1,
                                     .position = stream->last -
                                                 min_u64(stream->last, rnd_below(&sim->rnd, 10)),
                                     .is_removed = sim_chance(sim, 20)};
    record_step(s, stream_batch_add_hold(&s->batch, stream->id, &hold),
                (struct batch_step){.op = STREAM_OP_HOLD,
                                    .stream = (uint8_t)stream->id,
                                    .seq = (uint32_t)hold.position,
                                    .ends_hold = hold.is_removed});
}

static void add_leader_ops(struct sim_node *node, uint32_t group)
{
    struct sim_streams *s = node->sim->streams;
    struct table_txn txn = sim_state_txn(node, group, true);
    clk_ms due_ms = 0;
    if (stream_next_tick_time(&txn, &due_ms) == ERR_OK &&
        due_ms <= sim_clock_group_ms(node, group)) {
        record_step(s, stream_batch_add_maintenance(&s->batch),
                    (struct batch_step){.op = STREAM_OP_TICK});
    }
    for (struct stream stream = {.id = 0};
         stream_get_next_by_id(&txn, stream.id, &stream) == ERR_OK;) {
        if (s->draft.count + HOME_STEPS_MAX > STEPS_MAX || s->batch.body.len > ENOUGH_BYTES) {
            send_batch(node, group);
        }
        if (kind_of(stream.id) == QUEUE && has_level_4(node->sim) && sim_chance(node->sim, 20)) {
            add_hold_op(node->sim, &stream);
        }
        if (has_dead_letters(stream.id)) {
            add_dead_letter_ops(node, group, &stream);
        }
        if (has_consumer(stream.id)) {
            uint32_t count = (uint32_t)rnd_range(&node->sim->rnd, 1, 20);
            add_consumer_op(s, (struct batch_step){.stream = (uint8_t)stream.id},
                            (struct consumer_op){.kind = CONSUMER_OP_DELIVER, .count = count});
        }
    }
}

/* ---- people ---------------------------------------------------------------------------------- */

/* Below a sequence only with a subject: else one that a restore has overtaken moves the end. */
static void add_purge(struct sim *sim, struct batch_step step)
{
    step.op = STREAM_OP_PURGE;
    step.subject = sim_chance(sim, 60) ? (char)('a' + rnd_below(&sim->rnd, SUBJECTS)) : '\0';
    step.seq = step.subject != '\0' && sim_chance(sim, 50) ? step.seq : 0;
    step.keep = step.seq == 0 && sim_chance(sim, 60) ? (uint8_t)rnd_range(&sim->rnd, 1, 20) : 0;
    const struct stream_purge_options purge = {.filter =
                                                   bytes_of(&step.subject, step.subject != '\0'),
                                               .below = step.seq,
                                               .keep = step.keep};
    record_step(sim->streams, stream_batch_add_purge(&sim->streams->batch, step.stream, &purge),
                step);
}

static void add_operator_ops(struct sim_node *node, uint32_t group)
{
    struct sim *sim = node->sim;
    struct sim_streams *s = sim->streams;
    struct table_txn txn = sim_state_txn(node, group, true);
    uint64_t what = rnd_below(&sim->rnd, 10);
    enum stream_kind kind = what < 4 ? DEAD : (enum stream_kind)rnd_below(&sim->rnd, KINDS);
    struct batch_step step = {.stream = stream_model_id(sim, group, kind)};
    struct stream stream;
    if (stream_get(&txn, step.stream, &stream) != ERR_OK || stream.messages == 0) {
        return;
    }
    step.seq = (uint32_t)rnd_range(&sim->rnd, stream.first, stream.last);
    if (what < 4 && sim_payloads_read(node, group, &stream, step.seq, true)) {
        step.other = step.stream;
        step.stream = stream_model_id(sim, group, QUEUE);
        step.letter = stream_model_content_id(sim, group, &stream, step.seq);
        add_publish(s, step);
    } else if (what < 6) {
        step.op = STREAM_OP_DELETE_MSG;
        record_step(s, stream_batch_add_delete_msg(&s->batch, step.stream, step.seq), step);
    } else if (what < 9 || step.stream + KINDS > SIM_STREAMS) {
        add_purge(sim, step);
    } else {
        step.op = STREAM_OP_DROP;
        record_step(s, stream_batch_add_drop(&s->batch, step.stream), step);
    }
}

/* ---- a run ----------------------------------------------------------------------------------- */

static void generate_group_load(struct sim_node *node, uint32_t group)
{
    struct sim *sim = node->sim;
    struct sim_streams *s = sim->streams;
    struct table_txn txn = sim_state_txn(node, group, true);
    for (enum stream_kind kind = 0; kind < KINDS; kind++) {
        struct stream stream;
        uint8_t id = stream_model_id(sim, group, kind);
        if (stream_get(&txn, id, &stream) != ERR_OK) {
            add_set_up(sim, id);
        }
    }
    for (uint64_t i = s->publishing ? rnd_below(&sim->rnd, PUBLISHES_MAX + 1) : 0; i > 0; i--) {
        add_new_publish(node, group);
    }
    if (s->publishing && sim_chance(sim, s->people_percent)) {
        add_operator_ops(node, group);
    }
    if (node->seen[group].leader) {
        add_leader_ops(node, group);
    }
    send_batch(node, group);
}

static void generate_node_load(struct sim *sim, struct sim_event *event)
{
    struct sim_node *node = &sim->nodes[event->node];
    if (sim->streams->resting) {
        return;
    }
    for (uint32_t g = 1; g < sim->group_count && node->running && !sim_node_paused(node); g++) {
        if (sim->params.moves ? sim_groups_takes(node, g) : node->states[g].open) {
            generate_group_load(node, g);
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
    s->nak_percent = (uint32_t)rnd_range(&sim->rnd, 5, 40);
    s->people_percent = 1u << rnd_below(&sim->rnd, 6);
    s->publishing = true;
    stream_batch_init(&s->batch);
    sim->streams = s;
    sim->stream_model = stream_model_new(s->log_messages, s->history);
    for (uint32_t id = 1; id <= sim->params.nodes; id++) {
        sim_at(sim, sim->now, generate_node_load)->node = id;
    }
}

void sim_streams_done(struct sim *sim)
{
    if (sim->streams != NULL) {
        stream_model_free(sim->stream_model);
        stream_batch_done(&sim->streams->batch);
        mem_free(sim->streams->batches);
        mem_free(sim->streams);
    }
}

/* Messages, and restores that may bring some back. */
static uint64_t count_waiting(struct sim *sim, bool insists)
{
    uint64_t count = 0;
    for (uint32_t g = 1; g < sim->group_count; g++) {
        bool served = false;
        for (uint32_t id = 1; id <= sim->params.nodes; id++) {
            served = served || sim_groups_serves(&sim->nodes[id], g);
        }
        count += served ? stream_model_waiting(sim, g, insists) : 0;
    }
    for (uint32_t id = 1; id <= sim->params.nodes && !insists; id++) {
        count += sim->nodes[id].restore.busy ? 1 : 0;
    }
    return count;
}

void sim_streams_prove(struct sim *sim, void (*run_until)(struct sim *sim, clk_ns until))
{
    if (sim->streams == NULL) {
        return;
    }
    clk_ns moved = sim->now;
    sim->streams->publishing = false;
    for (uint64_t waiting = count_waiting(sim, false); waiting > 0;) {
        uint64_t before = waiting;
        run_until(sim, sim->now + CLK_MS(50));
        waiting = count_waiting(sim, sim->now - moved >= STALLED_AFTER);
        moved = waiting != before ? sim->now : moved;
    }
    sim->streams->resting = true;
}
