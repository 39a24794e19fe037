/* What the streams of each data group must be. See sim_stream.h.
 *
 * It is made of operations, their results and the sink, never of rows. The rows are held against it
 * after each batch and each restore, and at the end those of every replica, with its blocks. */
#include "app_machine/app_machine.h"
#include "map/map.h"
#include "restore/restore_rows.h"
#include "sim_stream.h"

enum {
    EXPIRY_DELAY_MS = 100 /* a tick removes every message whose TTL ended this long ago */
};

/* A sequence of a stream. */
struct model_message {
    uint32_t letter;
    uint8_t subject;
    bool live;
    bool ended; /* by its consumer: acknowledged or dead-lettered */
    bool terminated;
    uint32_t deliveries;
    clk_ms id_ms;      /* when it was stored under an id; 0: it had none */
    clk_ms expires_ms; /* 0: it has no TTL */
};

struct model_stream {
    bool there;
    bool dropped;
    uint64_t born;
    struct model_message *places; /* by sequence */
    uint64_t first;               /* none before it is live */
    uint64_t last;
    uint64_t messages;
    uint64_t consumer_seq;
    bool has_hold;
    uint64_t copied;             /* the hold's position */
    uint32_t newest[PUBLISHERS]; /* letter that was stored at its first try */
};

/* All that a restore replaces. */
struct group_model {
    struct model_stream streams[SIM_STREAMS + 1]; /* by id */
    uint8_t deletes[KINDS];
};

/* What has ever been stored under one name; replicas that are behind still read it. */
struct message_history {
    struct message_history *older;
    uint64_t born;
    uint32_t *letters; /* by sequence; 0: none */
    size_t cap;
};

struct sim_stream_backup {
    struct sim_stream_backup *older;
    struct group_model model;
    struct buf *parts; /* of commands */
    size_t part_count;
};

struct stream_model {
    uint64_t log_messages;
    uint64_t history;
    struct group_model groups[SIM_GROUPS_MAX];
    struct message_history *histories[SIM_GROUPS_MAX][SIM_STREAMS + 1];
    struct sim_stream_backup *backups[SIM_GROUPS_MAX];
};

/* One stream, as it is being judged. */
struct stream_check {
    struct sim *sim;
    uint32_t group;
    uint64_t id;
    struct model_stream *known;
};

static struct stream_check stream_check_of(struct sim *sim, uint32_t group, uint64_t id)
{
    CHECK(id > 0 && id <= SIM_STREAMS);
    return (struct stream_check){sim, group, id, &sim->stream_model->groups[group].streams[id]};
}

static void require_invariant(const struct stream_check *t, bool holds, uint64_t seq,
                              const char *or_else)
{
    if (!holds) {
        sim_violation(t->sim, "group %u stream %llu: message %llu %s", t->group + 1,
                      (unsigned long long)t->id, (unsigned long long)seq, or_else);
    }
}

/* ---- bytes ----------------------------------------------------------------------------------- */

struct stream_message stream_model_message(uint32_t letter, uint8_t buffer[SIM_MESSAGE_MAX])
{
    uint8_t *subject = buffer + STREAM_STORED_HEAD;
    size_t len = sizeof(uint64_t) + hash_u64(~letter) % (SIM_MESSAGE_MAX - 32);
    put_u16(buffer, 1);
    put_u16(buffer + sizeof(uint16_t), 0);
    *subject = (uint8_t)('a' + hash_u64(letter) % SUBJECTS);
    for (size_t i = 0; i < len; i += sizeof(uint64_t)) {
        put_u64(subject + 1 + i, i == 0 ? letter : hash_u64(letter + i));
    }
    return (struct stream_message){.subject = bytes_of(subject, 1),
                                   .data = bytes_of(subject + 1, len)};
}

static struct bytes encode_stored_message(uint32_t letter, uint8_t buffer[SIM_MESSAGE_MAX])
{
    return bytes_of(buffer, STREAM_STORED_HEAD + 1 + stream_model_message(letter, buffer).data.len);
}

static uint32_t *content_id_slot(const struct stream_check *t, uint64_t born, uint64_t seq)
{
    struct message_history **at = &t->sim->stream_model->histories[t->group][t->id];
    while (*at != NULL && (*at)->born != born) {
        at = &(*at)->older;
    }
    struct message_history *history = *at = *at != NULL ? *at : mem_alloc(sizeof(**at));
    history->born = born;
    if (seq >= history->cap) {
        size_t cap = 2 * seq + 64;
        history->letters = mem_resize(history->letters, cap * sizeof(history->letters[0]));
        memset(history->letters + history->cap, 0,
               (cap - history->cap) * sizeof(history->letters[0]));
        history->cap = cap;
    }
    return &history->letters[seq];
}

uint32_t stream_model_content_id(struct sim *sim, uint32_t group, const struct stream *stream,
                                 uint64_t seq)
{
    const struct stream_check t = stream_check_of(sim, group, stream->id);
    return *content_id_slot(&t, stream->born, seq);
}

void sim_stream_stored(struct sim_node *node, uint32_t group, const struct apply_message *message)
{
    const struct stream_check t = stream_check_of(node->sim, group, message->stream);
    struct stream_message got = {.data = {NULL, 0}};
    uint8_t buffer[SIM_MESSAGE_MAX];
    uint32_t *letter = content_id_slot(&t, message->born, message->seq);
    if (*letter == 0 && stream_message_decode(message->bytes, &got) &&
        got.data.len >= sizeof(uint64_t)) {
        *letter = (uint32_t)get_u64(got.data.data);
    }
    require_invariant(&t, bytes_eq(message->bytes, encode_stored_message(*letter, buffer)),
                      message->seq, "has other bytes");
}

/* ---- messages come and go -------------------------------------------------------------------- */

static bool is_live(const struct model_stream *known, uint64_t seq)
{
    return seq > 0 && seq <= known->last && known->places[seq].live;
}

static void remove_model_message(struct model_stream *known, uint64_t seq)
{
    known->messages -= known->places[seq].live ? 1 : 0;
    known->places[seq].live = false;
    while (known->first <= known->last && !known->places[known->first].live) {
        known->first++;
    }
}

/* The first sequence of the newest so many live messages of a subject (0: of any); 0: there are
 * fewer. */
static uint64_t first_of_newest_messages(const struct model_stream *known, uint8_t subject,
                                         uint64_t count)
{
    uint64_t seq = known->last + 1;
    while (count > 0 && --seq >= known->first) {
        const struct model_message *place = &known->places[seq];
        count -= place->live && (subject == 0 || place->subject == subject) ? 1 : 0;
    }
    return count > 0 ? 0 : seq;
}

static void append_model_message(const struct stream_check *t, uint32_t letter, clk_ms id_ms)
{
    const struct stream_model *model = t->sim->stream_model;
    struct model_stream *known = t->known;
    uint8_t buffer[SIM_MESSAGE_MAX];
    uint8_t subject = stream_model_message(letter, buffer).subject.data[0];
    uint64_t seq = ++known->last;
    require_invariant(t, *content_id_slot(t, known->born, seq) == letter, seq,
                      "is not what was published");
    if ((seq & (seq - 1)) == 0) {
        known->places = mem_resize(known->places, 2 * seq * sizeof(known->places[0]));
    }
    known->places[seq] =
        (struct model_message){.letter = letter, .subject = subject, .live = true, .id_ms = id_ms};
    known->messages++;
    t->sim->coverage->messages++;
    if (kind_of(t->id) == LOG && model->log_messages > 0 && known->messages > model->log_messages) {
        remove_model_message(known, known->first);
    }
    uint64_t old =
        kind_of(t->id) == BUCKET ? first_of_newest_messages(known, subject, model->history + 1) : 0;
    if (old != 0) {
        remove_model_message(known, old);
    }
}

/* The sequence that its id has within the window; 0: none. */
static uint64_t find_duplicate_sequence(const struct model_stream *known, uint32_t letter,
                                        clk_ms time_ms)
{
    for (uint64_t seq = known->last; seq > 0; seq--) {
        const struct model_message *place = &known->places[seq];
        if (place->id_ms != 0 && (place->letter == letter || time_ms - place->id_ms >= WINDOW_MS)) {
            return time_ms - place->id_ms < WINDOW_MS ? seq : 0;
        }
    }
    return 0;
}

static void verify_publish(const struct stream_check *t, const struct batch_step *step,
                           const struct stream_op_result *result, clk_ms time_ms)
{
    uint64_t before = find_duplicate_sequence(t->known, step->letter, time_ms);
    if (before != 0) {
        require_invariant(t, result->flag && result->value == before, before,
                          "is stored again within the window");
        t->sim->coverage->duplicates++;
        return;
    }
    require_invariant(t, !result->flag && result->value == t->known->last + 1, result->value,
                      "is not the next one");
    require_invariant(t, step->node == 0 || step->letter > t->known->newest[step->node],
                      result->value, "was published before an earlier one");
    t->known->newest[step->node] = step->letter;
    append_model_message(t, step->letter, time_ms);
    t->known->places[t->known->last].expires_ms =
        step->ttl_s > 0 ? time_ms + (clk_ms)step->ttl_s * 1000 : 0;
}

static void verify_replay(const struct stream_check *t, const struct batch_step *step,
                          const struct stream_op_result *result)
{
    const struct stream_check dead = stream_check_of(t->sim, t->group, step->other);
    bool moves = dead.known->there && is_live(dead.known, step->seq);
    require_invariant(&dead, moves == (result->error == 0), step->seq,
                      moves ? "cannot be replayed" : "is replayed, and was not there");
    if (moves) {
        remove_model_message(dead.known, step->seq);
        append_model_message(t, step->letter, 0);
        t->sim->coverage->replays++;
    }
}

static void verify_erase(const struct stream_check *t, const struct batch_step *step,
                         const struct stream_op_result *result)
{
    bool goes = is_live(t->known, step->seq);
    require_invariant(t, goes == (result->error == 0), step->seq,
                      goes ? "cannot be deleted" : "is deleted, and was not there");
    if (goes) {
        remove_model_message(t->known, step->seq);
    }
}

/* Nobody goes on with one that is not finished. */
static void verify_purge(const struct stream_check *t, const struct batch_step *step,
                         const struct stream_op_result *result)
{
    struct model_stream *known = t->known;
    uint8_t subject = (uint8_t)step->subject;
    uint64_t below =
        step->seq > 0 ? step->seq : first_of_newest_messages(known, subject, step->keep);
    uint64_t gone = 0;
    for (uint64_t seq = known->first; seq < below && seq <= known->last; seq++) {
        if (known->places[seq].live && (subject == 0 || known->places[seq].subject == subject) &&
            (!result->again || gone < result->value)) {
            remove_model_message(known, seq);
            gone++;
        }
    }
    require_invariant(t, gone == result->value, below, "ends a purge that tells a wrong count");
    t->sim->coverage->purges++;
}

static void verify_hold(const struct stream_check *t, const struct batch_step *step)
{
    struct model_stream *known = t->known;
    known->has_hold = !step->ends_hold;
    known->copied = step->ends_hold ? 0 : max_u64(known->copied, step->seq);
    for (uint64_t seq = known->first; seq <= known->last; seq++) {
        if (known->places[seq].ended && (step->ends_hold || seq <= known->copied)) {
            remove_model_message(known, seq);
        }
    }
}

/* Ticks are rounded, so the rows decide about a message whose TTL has just ended. No later step of
 * a tick's batch changes the bucket. */
static void verify_expiry(struct sim_node *node, uint32_t group, clk_ms time_ms)
{
    struct table_txn txn = sim_state_txn(node, group, true);
    const struct stream_check t =
        stream_check_of(node->sim, group, stream_model_id(node->sim, group, BUCKET));
    struct stream stream;
    struct stream_msg_meta item;
    if (!t.known->there || stream_get(&txn, t.id, &stream) != ERR_OK) {
        return;
    }
    for (uint64_t seq = t.known->first; seq <= t.known->last; seq++) {
        const clk_ms expires_ms = is_live(t.known, seq) ? t.known->places[seq].expires_ms : 0;
        if (expires_ms > 0 && stream_msg_meta_get(&txn, &stream, seq, &item) == ERR_OK) {
            require_invariant(&t, time_ms < expires_ms + EXPIRY_DELAY_MS, seq, "outlives its TTL");
        } else if (expires_ms > 0) {
            require_invariant(&t, time_ms >= expires_ms, seq, "is removed before its TTL ends");
            remove_model_message(t.known, seq);
        }
    }
}

/* ---- consumers ------------------------------------------------------------------------------- */

/* So two messages of a key are never out together, and none overtakes another. */
static bool is_first_of_key(const struct model_stream *known, uint64_t seq)
{
    uint64_t first = known->first;
    while (!known->places[first].live ||
           known->places[first].subject != known->places[seq].subject) {
        first++;
    }
    return first == seq;
}

static void verify_delivery(const struct stream_check *t, const struct consumer_delivery *delivery)
{
    uint64_t seq = delivery->seq;
    require_invariant(t, seq > 0 && seq <= t->known->last, seq, "is delivered, and was not stored");
    struct model_message *place = &t->known->places[seq];
    require_invariant(t, !place->ended, seq, "is delivered after its acknowledgement or burial");
    require_invariant(t, place->live, seq, "is delivered after it has gone");
    require_invariant(t,
                      delivery->consumer_seq == ++t->known->consumer_seq &&
                          delivery->deliveries == ++place->deliveries,
                      seq, "is delivered with wrong numbers");
    require_invariant(
        t, !has_dead_letters(t->id) || (!place->terminated && place->deliveries <= MAX_DELIVER),
        seq, "is delivered, and should be a dead letter");
    require_invariant(t, kind_of(t->id) != KEYED || is_first_of_key(t->known, seq), seq,
                      "is delivered before an earlier one of its key has ended");
    t->sim->coverage->deliveries++;
    t->sim->coverage->redeliveries += place->deliveries > 1 ? 1 : 0;
}

/* False: there is no stream for the letter, and the message stays. */
static bool verify_dead_letter(const struct stream_check *t, const struct batch_step *step,
                               enum consumer_result_code verdict)
{
    const struct stream_check dead = stream_check_of(t->sim, t->group, step->other);
    require_invariant(t, dead.known->there == (verdict == CONSUMER_DONE), step->seq,
                      dead.known->there ? "cannot be buried"
                                        : "is buried in a stream that is not there");
    if (dead.known->there) {
        append_model_message(&dead, step->letter, 0);
        t->sim->coverage->dead_letters++;
    }
    return dead.known->there;
}

/* A consumer may or may not have noticed that a message which was out has gone. */
static void verify_acknowledgement(const struct stream_check *t, const struct batch_step *step,
                                   enum consumer_result_code verdict)
{
    enum consumer_op_kind kind = (enum consumer_op_kind)(step->op - STREAM_OP_CONSUMER);
    struct model_message *place = step->seq <= t->known->last ? &t->known->places[step->seq] : NULL;
    bool is_out = place != NULL && place->deliveries > 0 && !place->ended;
    bool ends = kind == CONSUMER_OP_ACK || kind == CONSUMER_OP_DEAD_LETTER;
    if (verdict == CONSUMER_NOT_PENDING) {
        require_invariant(t, !is_out || !place->live || (!ends && place->terminated), step->seq,
                          "is out, and its answer is not taken");
        return;
    }
    require_invariant(t, is_out, step->seq, "is not out, and its answer is taken");
    if (kind == CONSUMER_OP_ACK ||
        (kind == CONSUMER_OP_DEAD_LETTER && verify_dead_letter(t, step, verdict))) {
        place->ended = true;
        if (kind_of(t->id) != LOG && (!t->known->has_hold || step->seq <= t->known->copied)) {
            remove_model_message(t->known, step->seq);
        }
    } else if (kind != CONSUMER_OP_NAK) {
        place->terminated = true;
    }
}

static void verify_consumer(const struct stream_check *t, const struct batch_step *step,
                            struct bytes more)
{
    struct consumer_op_result result;
    struct consumer_delivery delivery;
    require_invariant(t,
                      consumer_result_decode(more, &result) == ERR_OK &&
                          (result.verdict <= CONSUMER_NOT_PENDING ||
                           (result.verdict == CONSUMER_DEAD_LETTER_REJECTED && step->other != 0)),
                      step->seq, "is refused by its consumer");
    if (step->op == STREAM_OP_CONSUMER + CONSUMER_OP_DELIVER) {
        while (consumer_result_next_delivery(&result, &delivery)) {
            verify_delivery(t, &delivery);
        }
    } else if (step->op != STREAM_OP_CONSUMER + CONSUMER_OP_PUT) {
        verify_acknowledgement(t, step, result.verdict);
    }
}

uint64_t stream_model_waiting(struct sim *sim, uint32_t group, bool insists)
{
    uint64_t count = 0;
    for (uint64_t id = 1; id <= SIM_STREAMS; id++) {
        const struct stream_check t = stream_check_of(sim, group, id);
        for (uint64_t seq = t.known->first; has_consumer(id) && seq <= t.known->last; seq++) {
            bool waits = is_live(t.known, seq) && !t.known->places[seq].ended;
            require_invariant(&t, !waits || !insists, seq,
                              "does not reach its consumer after healing");
            count += waits ? 1 : 0;
        }
    }
    return count;
}

/* ---- rows ------------------------------------------------------------------------------------ */

/* False: the stream is not there, and rightly so. */
static bool check_counts(const struct stream_check *t, struct table_txn *txn,
                         struct stream *ret_stream)
{
    const struct model_stream *known = t->known;
    enum err err = stream_get(txn, t->id, ret_stream);
    require_invariant(t, err == (known->there ? ERR_OK : ERR_NOT_FOUND), known->last,
                      known->there ? "is lost with its stream"
                                   : "is of a stream that should not be there");
    require_invariant(t, !known->there || ret_stream->last == known->last, known->last,
                      "is not the last one of a replica");
    require_invariant(t, !known->there || ret_stream->messages == known->messages, known->last,
                      "is the last one of a replica that has too many or too few");
    return known->there;
}

static bool check_message_row(const struct stream_check *t, struct table_txn *txn,
                              const struct stream *stream, uint64_t seq)
{
    struct stream_msg_meta item;
    bool live = is_live(t->known, seq);
    require_invariant(t, live == (stream_msg_meta_get(txn, stream, seq, &item) == ERR_OK), seq,
                      live ? "is lost" : "should have gone");
    return live;
}

static void check_group(struct sim_node *node, uint32_t group, bool with_bytes)
{
    struct table_txn txn = sim_state_txn(node, group, true);
    for (uint64_t id = 1; id <= SIM_STREAMS; id++) {
        const struct stream_check t = stream_check_of(node->sim, group, id);
        struct stream stream;
        for (uint64_t seq = check_counts(&t, &txn, &stream) ? stream.last : 0; seq > 0; seq--) {
            if (check_message_row(&t, &txn, &stream, seq)) {
                require_invariant(
                    &t, *content_id_slot(&t, stream.born, seq) == t.known->places[seq].letter, seq,
                    "is another one than was stored");
                require_invariant(
                    &t, !with_bytes || sim_payloads_read(node, group, &stream, seq, false), seq,
                    "is live, and a replica lacks its bytes");
            }
        }
    }
}

void sim_streams_check(struct sim *sim)
{
    for (uint32_t id = 1; id <= sim->params.nodes && sim->params.streams; id++) {
        for (uint32_t g = 1; g < sim->group_count; g++) {
            if (sim_groups_serves(&sim->nodes[id], g)) {
                sim_note(sim, "node %u group %u: its streams are checked", id, g + 1);
                check_group(&sim->nodes[id], g, true);
            }
        }
    }
}

/* ---- batches --------------------------------------------------------------------------------- */

uint8_t stream_model_id(const struct sim *sim, uint32_t group, enum stream_kind kind)
{
    return (uint8_t)(1 + kind + KINDS * sim->stream_model->groups[group].deletes[kind]);
}

static void verify_configure(const struct stream_check *t, const struct stream_op_result *result,
                             raft_index index)
{
    struct model_stream *known = t->known;
    require_invariant(t, result->error == (known->dropped ? STREAM_E_NOT_FOUND : 0), known->last,
                      known->dropped ? "is of a deleted stream that comes back"
                                     : "cannot have its stream");
    if (!known->dropped && !known->there) {
        *known = (struct model_stream){.there = true, .born = index, .first = 1};
    }
}

static void verify_drop(const struct stream_check *t, const struct stream_op_result *result)
{
    require_invariant(t, result->error == 0 && result->flag == t->known->there, t->known->last,
                      "is of a stream whose end has a wrong result");
    mem_free(t->known->places);
    *t->known = (struct model_stream){.dropped = true};
    while (stream_check_of(t->sim, t->group, stream_model_id(t->sim, t->group, kind_of(t->id)))
               .known->dropped) {
        t->sim->stream_model->groups[t->group].deletes[kind_of(t->id)]++;
        t->sim->coverage->streams_deleted++;
    }
}

static void verify_step(const struct stream_check *t, const struct batch_step *step,
                        const struct stream_op_result *result, const struct engine_entry *entry)
{
    if (step->op == STREAM_OP_CONFIGURE) {
        verify_configure(t, result, entry->index);
    } else if (step->op == STREAM_OP_DROP) {
        verify_drop(t, result);
    } else if (!t->known->there) {
        require_invariant(t, result->error == STREAM_E_NOT_FOUND, step->seq,
                          "has no stream, and is taken");
    } else if (step->op == STREAM_OP_DELETE_MSG) {
        verify_erase(t, step, result);
    } else if (step->op == STREAM_OP_PUBLISH && step->other != 0) {
        verify_replay(t, step, result);
    } else if (result->error != 0) {
        require_invariant(t, false, step->seq, "is refused");
    } else if (step->op == STREAM_OP_PUBLISH) {
        verify_publish(t, step, result, entry->time_ms);
    } else if (step->op == STREAM_OP_PURGE) {
        verify_purge(t, step, result);
    } else if (step->op == STREAM_OP_HOLD) {
        verify_hold(t, step);
    } else {
        verify_consumer(t, step, result->more);
    }
}

/* Both ends of a move are looked at in its own entry: a dead letter is never in two places, or in
 * none. */
static void check_step(struct sim_node *node, uint32_t group, const struct batch_step *step)
{
    struct table_txn txn = sim_state_txn(node, group, true);
    const uint8_t ids[] = {step->stream, step->other};
    for (size_t i = 0; i < sizeof(ids) && ids[i] != 0; i++) {
        const struct stream_check t = stream_check_of(node->sim, group, ids[i]);
        struct stream stream;
        if (check_counts(&t, &txn, &stream) && step->seq != 0) {
            (void)check_message_row(&t, &txn, &stream, step->seq);
        }
    }
}

void stream_model_apply(struct sim_node *node, uint32_t group, const struct engine_entry *entry,
                        const struct batch_step *steps, uint32_t count, struct bytes reply)
{
    struct reader results = reader_of(reply);
    for (const struct batch_step *step = steps; step < steps + count; step++) {
        struct stream_op_result result;
        if (!stream_result_next(&results, &result) || (step->stream == 0 && result.error != 0)) {
            sim_violation(node->sim, "group %u: a result lacks, or a tick is refused", group + 1);
        }
        if (step->stream != 0) {
            const struct stream_check t = stream_check_of(node->sim, group, step->stream);
            verify_step(&t, step, &result, entry);
        } else {
            verify_expiry(node, group, entry->time_ms);
        }
    }
    for (const struct batch_step *step = steps; step < steps + count; step++) {
        check_step(node, group, step);
    }
}

/* ---- backups --------------------------------------------------------------------------------- */

static void group_model_done(struct group_model *model)
{
    for (size_t id = 1; id <= SIM_STREAMS; id++) {
        mem_free(model->streams[id].places);
    }
}

/* That a stream was deleted, a backup does not know. */
static void group_model_copy(struct group_model *to, const struct group_model *from)
{
    group_model_done(to);
    *to = *from;
    for (size_t id = 1; id <= SIM_STREAMS; id++) {
        struct model_stream *known = &to->streams[id];
        known->dropped = false;
        if (known->last > 0) {
            known->places = mem_resize(NULL, 2 * known->last * sizeof(known->places[0]));
            memcpy(known->places + 1, from->streams[id].places + 1,
                   known->last * sizeof(known->places[0]));
        }
    }
}

struct backup_builder {
    struct sim_stream_backup *backup;
    struct restore_rows rows;
    size_t part_bytes;
    enum table_id table;
};

static void end_part(struct backup_builder *p, size_t bytes_at_least)
{
    struct sim_stream_backup *backup = p->backup;
    if (p->rows.commands.len >= bytes_at_least) {
        backup->parts = mem_resize(backup->parts, (backup->part_count + 1) * sizeof(struct buf));
        struct buf *part = &backup->parts[backup->part_count++];
        buf_init(part, RESTORE_COMMANDS_MAX);
        enum err err = buf_append(part, buf_bytes(&p->rows.commands));
        CHECK(err == ERR_OK);
        restore_rows_clear(&p->rows);
    }
}

static enum err pack_row(void *context, struct bytes key, struct bytes value)
{
    struct backup_builder *p = context;
    end_part(p, p->part_bytes);
    return restore_rows_add(&p->rows, p->table, key, value);
}

static void pack_messages(struct backup_builder *p, uint64_t id)
{
    const struct model_stream *known = &p->backup->model.streams[id];
    uint8_t buffer[SIM_MESSAGE_MAX];
    for (uint64_t seq = known->first; seq <= known->last; seq++) {
        if (is_live(known, seq)) {
            enum err err = restore_rows_add_message(
                &p->rows, id, seq, encode_stored_message(known->places[seq].letter, buffer));
            CHECK(err == ERR_OK);
            end_part(p, p->part_bytes);
        }
    }
}

const struct sim_stream_backup *sim_streams_back_up(struct sim_node *node, uint32_t group)
{
    struct sim *sim = node->sim;
    struct sim_stream_backup **newest = &sim->stream_model->backups[group];
    if (node->states[group].applied != sim->groups[group].applied ||
        (*newest != NULL && sim_chance(sim, 30))) {
        return *newest;
    }
    struct table_txn txn = sim_state_txn(node, group, true);
    struct backup_builder p = {.backup = mem_alloc(sizeof(*p.backup)),
                               .part_bytes = rnd_range(&sim->rnd, ENOUGH_BYTES / 2, ENOUGH_BYTES)};
    p.backup->older = *newest;
    group_model_copy(&p.backup->model, &sim->stream_model->groups[group]);
    restore_rows_init(&p.rows, &APP_MACHINE);
    for (p.table = TABLE_STREAM_NAMES; p.table <= TABLE_CONSUMERS; p.table++) {
        enum err err = table_each(&txn, p.table, bytes_of(NULL, 0), pack_row, &p);
        CHECK(err == ERR_OK);
    }
    for (uint64_t id = 1; id <= SIM_STREAMS; id++) {
        pack_messages(&p, id);
    }
    end_part(&p, 1);
    restore_rows_done(&p.rows);
    return *newest = p.backup;
}

struct bytes sim_streams_part(const struct sim_stream_backup *backup, uint64_t number)
{
    return backup != NULL && number < backup->part_count ? buf_bytes(&backup->parts[number])
                                                         : bytes_of(NULL, 0);
}

void sim_streams_restored(struct sim_node *node, uint32_t group,
                          const struct sim_stream_backup *backup)
{
    struct group_model *model = &node->sim->stream_model->groups[group];
    struct table_txn txn = sim_state_txn(node, group, true);
    group_model_copy(model, &backup->model);
    for (struct stream s = {.id = 0}; stream_get_next_by_id(&txn, s.id, &s) == ERR_OK;) {
        const struct stream_check t = stream_check_of(node->sim, group, s.id);
        require_invariant(&t, s.born > t.known->born, s.last,
                          "is restored under the name that it had");
        t.known->born = s.born;
    }
    check_group(node, group, false);
}

/* ---- life ------------------------------------------------------------------------------------ */

struct stream_model *stream_model_new(uint64_t log_messages, uint64_t history)
{
    struct stream_model *model = mem_alloc(sizeof(*model));
    model->log_messages = log_messages;
    model->history = history;
    return model;
}

static void histories_free(struct message_history *history)
{
    while (history != NULL) {
        struct message_history *older = history->older;
        mem_free(history->letters);
        mem_free(history);
        history = older;
    }
}

static void backups_free(struct sim_stream_backup *backup)
{
    while (backup != NULL) {
        struct sim_stream_backup *older = backup->older;
        for (size_t i = 0; i < backup->part_count; i++) {
            buf_done(&backup->parts[i]);
        }
        group_model_done(&backup->model);
        mem_free(backup->parts);
        mem_free(backup);
        backup = older;
    }
}

void stream_model_free(struct stream_model *model)
{
    for (size_t g = 0; g < SIM_GROUPS_MAX; g++) {
        for (size_t id = 1; id <= SIM_STREAMS; id++) {
            histories_free(model->histories[g][id]);
        }
        backups_free(model->backups[g]);
        group_model_done(&model->groups[g]);
    }
    mem_free(model);
}
