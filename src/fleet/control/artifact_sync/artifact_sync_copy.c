/* Copies artifacts between nodes.
 *
 * A node that lacks an artifact tries the reachable nodes one after another. It requests the piece
 * that follows the data it already has, and requests the next piece only when that piece is
 * written. A copy therefore takes only its fair share of the lane and of both disks, and can resume
 * from any other source. */
#include "artifact_sync/artifact_sync_priv.h"
#include "mem/mem.h"
#include "node/node_ext.h"

enum {
    /* maximum concurrent reads for other nodes; further requests are ignored, and their senders try
     * another node */
    READINGS_MAX = 32
};

/* ---- messages -------------------------------------------------------------------------------- */

bool artifact_sync_decode(struct bytes body, struct artifact_sync_message *ret_message)
{
    if (body.len < 1 + ARTIFACT_HASH_BYTES) {
        return false;
    }
    ret_message->word = body.data[0];
    memcpy(&ret_message->hash, body.data + 1, ARTIFACT_HASH_BYTES);
    ret_message->rest = bytes_from(body, 1 + ARTIFACT_HASH_BYTES);
    return true;
}

enum err artifact_sync_send(struct node_edge *edge, struct lanes_at to,
                            const struct artifact_sync_message *message)
{
    uint8_t body[1 + ARTIFACT_HASH_BYTES + ERR_NOTE_MAX] = {message->word};
    const size_t len = message->rest.len < ERR_NOTE_MAX ? message->rest.len : ERR_NOTE_MAX;
    memcpy(body + 1, &message->hash, ARTIFACT_HASH_BYTES);
    bytes_copy(body + 1 + ARTIFACT_HASH_BYTES, bytes_of(message->rest.data, len));
    return lanes_send(node_lanes(edge), to, LANES_ARTIFACT,
                      bytes_of(body, 1 + ARTIFACT_HASH_BYTES + len));
}

static void say_word(struct artifact_sync *artifacts, struct lanes_at to,
                     enum artifact_sync_word word, const struct artifact_hash *hash)
{
    const struct artifact_sync_message message = {.word = (uint8_t)word, .hash = *hash};
    (void)artifact_sync_send(artifacts->controller.edge, to, &message);
}

/* ---- fetching -------------------------------------------------------------------------------- */

raft_node_id artifact_sync_source(const struct artifact_sync_work *work)
{
    const struct controller_heard *heard = &work->heard;
    size_t own = 0;
    while (heard->ids[own] != heard->self) {
        own++;
    }
    return heard->ids[(own + 1 + work->tried) % heard->count];
}

static void ask_next_source(struct artifact_sync_work *work)
{
    work->tried++;
    artifact_sync_fetch(work);
}

static void on_source_silent(struct loop_timer *timer)
{
    ask_next_source(CONTAINER_OF(timer, struct artifact_sync_work, silence));
}

void artifact_sync_fetch(struct artifact_sync_work *work)
{
    const struct controller *controller = &work->item->artifacts->controller;
    uint8_t offset[sizeof(uint64_t)];
    put_u64(offset, work->offset);
    const struct artifact_sync_message ask = {
        ARTIFACT_SYNC_ASK, work->task.hash, {offset, sizeof(offset)}};
    work->step = ARTIFACT_SYNC_FETCH;
    for (; work->tried + 1 < work->heard.count; work->tried++) {
        if (artifact_sync_send(
                controller->edge,
                (struct lanes_at){artifact_sync_source(work), LANES_CONTROLLER_THREAD},
                &ask) == ERR_OK) {
            loop_timer_after(controller->loop, &work->silence, ARTIFACT_SYNC_SILENCE,
                             on_source_silent);
            return;
        }
    }
    artifact_sync_work_end(
        work, err_note_set(&work->task.note, ERR_NOT_FOUND,
                           "none of the %zu reachable nodes has them, and backups do not include "
                           "them: deploy the same files again, or start a node that has them",
                           work->heard.count));
}

void artifact_sync_doubt(struct artifact_sync_work *work)
{
    for (size_t i = 0; i < work->heard.count; i++) {
        say_word(work->item->artifacts,
                 (struct lanes_at){work->heard.ids[i], LANES_CONTROLLER_THREAD},
                 ARTIFACT_SYNC_DOUBT, &work->task.hash);
    }
}

static bool waits_for_node(const struct artifact_sync_work *work, raft_node_id node)
{
    return work != NULL && work->step == ARTIFACT_SYNC_FETCH && artifact_sync_source(work) == node;
}

static void take_piece(struct artifact_sync_work *work, struct bytes rest)
{
    struct artifact_sync *artifacts = work->item->artifacts;
    struct reader r = reader_of(rest);
    const uint64_t offset = read_u64(&r);
    const uint64_t size = read_u64(&r);
    const struct bytes piece = read_raw(&r, reader_left(&r));
    if (!reader_ok(&r) || offset != work->offset) {
        return; /* this is the response to an earlier request */
    }
    buf_clear(&work->piece);
    if (size > ARTIFACT_BYTES_MAX || (piece.len == 0 && offset < size) ||
        buf_append(&work->piece, piece) != ERR_OK) {
        ask_next_source(work);
        return;
    }
    loop_timer_cancel(artifacts->controller.loop, &work->silence);
    enum err err = work->size == 0 && offset < size
                       ? artifact_sync_foresee(artifacts, artifacts->controller.edge, size - offset,
                                               &work->task)
                       : ERR_OK;
    work->size = size;
    if (err == ERR_OK) {
        artifact_sync_work_run(work, ARTIFACT_SYNC_WRITE);
    } else {
        artifact_sync_work_end(work, err);
    }
}

/* ---- serving pieces to other nodes ----------------------------------------------------------- */

struct piece_reading {
    struct job job;
    struct list link;
    struct artifact_sync *artifacts;
    struct lanes_at to;
    struct artifact_task task;
    uint64_t offset;
    struct buf message; /* the response to send; empty if this node does not have the artifact */
};

static void read_piece_to_give(struct job *job)
{
    struct piece_reading *reading = CONTAINER_OF(job, struct piece_reading, job);
    struct buf *message = &reading->message;
    struct writer w = writer_of(message);
    write_u8(&w, ARTIFACT_SYNC_GIVE);
    write_raw(&w, bytes_of(&reading->task.hash, ARTIFACT_HASH_BYTES));
    write_u64(&w, reading->offset);
    const size_t size_at = message->len;
    write_u64(&w, 0);
    if (w.err == ERR_OK && artifact_store_read(&reading->task, reading->offset, ARTIFACT_SYNC_PIECE,
                                               message) == ERR_OK) {
        put_u64(message->data + size_at, reading->task.bytes);
    } else {
        buf_clear(message);
    }
}

static void free_piece_reading(struct piece_reading *reading)
{
    jobs_stop(&reading->job);
    list_remove(&reading->link);
    reading->artifacts->reading_count--;
    buf_done(&reading->message);
    mem_free(reading);
}

static void give_piece(struct job *job)
{
    struct piece_reading *reading = CONTAINER_OF(job, struct piece_reading, job);
    struct artifact_sync *artifacts = reading->artifacts;
    if (reading->message.len == 0 ||
        lanes_send(node_lanes(artifacts->controller.edge), reading->to, LANES_ARTIFACT,
                   buf_bytes(&reading->message)) != ERR_OK) {
        say_word(artifacts, reading->to, ARTIFACT_SYNC_LACK, &reading->task.hash);
    }
    free_piece_reading(reading);
}

/* Handles another node's request for a piece. Reads the disk instead of checking the in-memory
 * item, because an uploaded file exists before the controller thread learns of it. */
static void on_piece_asked(struct artifact_sync *artifacts, struct lanes_at from,
                           const struct artifact_sync_message *ask)
{
    if (ask->rest.len != sizeof(uint64_t) || artifacts->reading_count == READINGS_MAX) {
        return;
    }
    struct piece_reading *reading = mem_alloc(sizeof(*reading));
    *reading = (struct piece_reading){
        .job = {.work = read_piece_to_give, .done = give_piece, .rank = JOB_SHORT},
        .artifacts = artifacts,
        .to = from,
        .task = {.store = &artifacts->shelf, .hash = ask->hash},
        .offset = get_u64(ask->rest.data)};
    buf_init(&reading->message, ARTIFACT_SYNC_HEAD_MAX + ARTIFACT_SYNC_PIECE);
    list_push_back(&artifacts->readings, &reading->link);
    artifacts->reading_count++;
    if (jobs_run(node_jobs(artifacts->controller.edge), &reading->job) != ERR_OK) {
        free_piece_reading(reading);
    }
}

/* ---- STORE requests -------------------------------------------------------------------------- */

void artifact_sync_answer(struct artifact_sync_item *item, enum artifact_sync_word word,
                          const char *text)
{
    const struct artifact_sync_message answer = {(uint8_t)word, item->hash, bytes_of_str(text)};
    for (uint32_t i = 0; i < item->asker_count; i++) {
        (void)artifact_sync_send(item->artifacts->controller.edge, item->askers[i], &answer);
    }
    item->asker_count = 0;
}

static void on_keep(struct artifact_sync_item *item, struct lanes_at from)
{
    uint32_t at = 0;
    while (at < item->asker_count &&
           (item->askers[at].node != from.node || item->askers[at].edge != from.edge)) {
        at++;
    }
    if (at == item->asker_count && at < ARTIFACT_SYNC_ASKERS_MAX) {
        item->askers[item->asker_count++] = from;
        item->retry_at = 0;
    }
    item->used[ARTIFACT_PACKED] = loop_now(item->artifacts->controller.loop);
    say_word(item->artifacts, from, ARTIFACT_SYNC_BUSY, &item->hash);
    artifact_sync_look(item);
}

/* ---- lane callbacks -------------------------------------------------------------------------- */

static void on_copy_message(struct lanes_handler *handler, struct lanes_at from, struct bytes body)
{
    struct artifact_sync *artifacts = CONTAINER_OF(handler, struct artifact_sync, handler);
    struct artifact_sync_message message;
    if (!artifact_sync_decode(body, &message)) {
        return;
    }
    struct artifact_sync_item *item = artifact_sync_find(artifacts, &message.hash);
    const bool is_source = item != NULL && waits_for_node(item->work, from.node);
    if (message.word == ARTIFACT_SYNC_ASK) {
        on_piece_asked(artifacts, from, &message);
    } else if (message.word == ARTIFACT_SYNC_GIVE && is_source) {
        take_piece(item->work, message.rest);
    } else if (message.word == ARTIFACT_SYNC_LACK && is_source) {
        ask_next_source(item->work);
    } else if (message.word == ARTIFACT_SYNC_KEEP) {
        on_keep(artifact_sync_item(artifacts, &message.hash), from);
    } else if (message.word == ARTIFACT_SYNC_DOUBT && item != NULL && item->has[ARTIFACT_PACKED]) {
        item->sound_until = 0;
        on_keep(item, from);
    }
}

static void on_source_lost(struct lanes_handler *handler, raft_node_id node)
{
    LIST_FOREACH_ENTRY_SAFE (struct artifact_sync_work, work,
                             &CONTAINER_OF(handler, struct artifact_sync, handler)->works, link) {
        if (waits_for_node(work, node)) {
            ask_next_source(work);
        }
    }
}

/* Called when a node becomes reachable. Clears all retry delays, because that node may have
 * artifacts that no other node had. */
static void on_source_found(struct lanes_handler *handler, raft_node_id node)
{
    (void)node;
    LIST_FOREACH (link, &CONTAINER_OF(handler, struct artifact_sync, handler)->items) {
        CONTAINER_OF(link, struct artifact_sync_item, link)->retry_at = 0;
    }
}

void artifact_sync_copy_open(struct artifact_sync *artifacts)
{
    artifacts->handler = (struct lanes_handler){
        .message = on_copy_message, .lost = on_source_lost, .found = on_source_found};
    lanes_handle(node_lanes(artifacts->controller.edge), LANES_ARTIFACT, &artifacts->handler);
}

void artifact_sync_copy_close(struct artifact_sync *artifacts)
{
    lanes_handle(node_lanes(artifacts->controller.edge), LANES_ARTIFACT, NULL);
    LIST_FOREACH_SAFE (link, after, &artifacts->readings) {
        free_piece_reading(CONTAINER_OF(link, struct piece_reading, link));
    }
}
