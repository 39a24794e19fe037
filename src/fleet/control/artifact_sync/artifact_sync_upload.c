/* Handles the upload of an artifact, on the edge thread of the client's connection.
 *
 * The data is written to this node's disk and verified. Then the replicas (the nodes that must
 * store the artifact) are sent STORE, and they fetch it like any other artifact. An upload without
 * data starts directly with STORE, which lets a client find out that it need not send the data. */
#include "artifact/artifact_frames.h"
#include "artifact_sync/artifact_sync_priv.h"
#include "level/level.h"
#include "mem/mem.h"
#include "node/node_ext.h"

#define KEEP_EVERY CLK_MS(250)

enum {
    UPLOADS_MAX = 16,
    UPLOAD_WRITE = 1024 * 1024, /* number of bytes that are buffered for one write job */
    UPLOAD_PIECE_MAX = 16 * 1024 * 1024,
    /* ARTIFACT_SYNC_NOBODY responses at which a node is given up; early ones may belong to a STORE
     * from before the upload */
    MISSES_MAX = 8
};

struct upload_keeper {
    raft_node_id id;
    bool votes;
    bool is_heard;
    enum err state; /* ERR_INCOMPLETE until the node has sent its final response */
    uint32_t misses;
    clk_ns answered;
};

/* The internal state of an upload. While a job is running, this state and the partial file outlive
 * the caller's struct artifact_sync_put. */
struct artifact_sync_upload {
    struct job job;
    struct list link;
    /* NULL once the upload has finished or was cancelled; its partial file is then removed */
    struct artifact_sync_put *put;
    struct artifact_sync_desk *desk;
    struct node_edge *edge;
    const struct node *node;
    struct artifact_store shelf;
    struct artifact_task task;
    enum err err;
    uint64_t offset; /* number of received bytes that have been written */
    bool is_patch;
    struct artifact_patch_state patch;
    struct buf gathered;
    bool is_ended;
    bool runs;    /* true while `job` is running */
    bool removes; /* true if `job` removes the partial file instead of writing to it */
    struct loop_timer timer;
    uint32_t keeper_count;
    struct upload_keeper keepers[RAFT_MEMBERS_MAX];
};

/* ---- finishing an upload --------------------------------------------------------------------- */

static void free_upload(struct artifact_sync_upload *upload)
{
    buf_done(&upload->gathered);
    mem_free(upload);
}

static void clear_upload(struct artifact_sync_upload *upload)
{
    upload->removes = true;
    if (upload->offset == 0 || upload->keeper_count > 0 ||
        jobs_run(node_jobs(upload->edge), &upload->job) != ERR_OK) {
        /* a leftover partial file is removed at the next server start at the latest */
        free_upload(upload);
    }
}

void artifact_sync_put_cancel(struct artifact_sync_put *put)
{
    struct artifact_sync_upload *upload = put->upload;
    loop_timer_cancel(node_edge_loop(upload->edge), &upload->timer);
    list_remove(&upload->link);
    if (--upload->desk->count == 0) {
        lanes_handle(node_lanes(upload->edge), LANES_ARTIFACT, NULL);
    }
    upload->put = NULL;
    put->upload = NULL;
    if (upload->runs) {
        progress_cancel(&upload->job.progress);
    } else {
        clear_upload(upload);
    }
}

static void finish_upload(struct artifact_sync_upload *upload, enum err err)
{
    struct artifact_sync_put *put = upload->put;
    const struct err_note note = upload->task.note;
    artifact_sync_put_cancel(put);
    put->done(put, err, note.text[0] != '\0' ? note.text : err_text(err));
}

static void on_upload_failed(struct loop_timer *timer)
{
    struct artifact_sync_upload *upload = CONTAINER_OF(timer, struct artifact_sync_upload, timer);
    finish_upload(upload, upload->err);
}

static void fail_upload_soon(struct artifact_sync_upload *upload, enum err err)
{
    upload->err = err;
    loop_timer_set(node_edge_loop(upload->edge), &upload->timer, 0, on_upload_failed);
}

/* ---- replication to other nodes -------------------------------------------------------------- */

/* True if enough nodes have stored the artifact: a quorum of the voters, and two nodes if more than
 * one is reachable. If `count_pending` is set, nodes that have not sent a final response also
 * count. */
static bool are_enough(const struct artifact_sync_upload *upload, bool hoping)
{
    uint32_t voters = 0;
    uint32_t votes = 0;
    uint32_t heard = 0;
    uint32_t copies = 0;
    for (uint32_t i = 0; i < upload->keeper_count; i++) {
        const struct upload_keeper *keeper = &upload->keepers[i];
        const bool has = keeper->state == ERR_OK || (hoping && keeper->state == ERR_INCOMPLETE);
        voters += keeper->votes ? 1 : 0;
        votes += keeper->votes && has ? 1 : 0;
        heard += keeper->is_heard ? 1 : 0;
        copies += has ? 1 : 0;
    }
    return 2 * votes > voters && copies >= (heard > 1 ? 2 : 1);
}

/* Finishes the upload if it has succeeded or can no longer succeed. Returns true if it was
 * finished. */
static bool judge_upload(struct artifact_sync_upload *upload)
{
    const bool is_kept = are_enough(upload, false);
    if (!is_kept && upload->err != ERR_NOT_FOUND && are_enough(upload, true)) {
        return false;
    }
    finish_upload(upload, is_kept ? ERR_OK : upload->err);
    return true;
}

static void give_keeper_up(struct artifact_sync_upload *upload, struct upload_keeper *keeper,
                           enum err err, struct bytes why)
{
    keeper->state = err;
    upload->err = err_note_set(&upload->task.note, err,
                               "cannot store the files on a quorum of voters; node %u: %.*s",
                               keeper->id, BYTES_PRINT(why));
}

static void ask_keepers(struct loop_timer *timer)
{
    struct artifact_sync_upload *upload = CONTAINER_OF(timer, struct artifact_sync_upload, timer);
    struct loop *loop = node_edge_loop(upload->edge);
    const struct artifact_sync_message keep = {.word = ARTIFACT_SYNC_KEEP,
                                               .hash = upload->task.hash};
    for (uint32_t i = 0; i < upload->keeper_count; i++) {
        struct upload_keeper *keeper = &upload->keepers[i];
        if (keeper->state == ERR_INCOMPLETE &&
            loop_now(loop) >= keeper->answered + ARTIFACT_SYNC_SILENCE) {
            give_keeper_up(upload, keeper, ERR_NO_LEADER,
                           BYTES_LITERAL("the node does not respond (see flotilla status)"));
        } else if (keeper->state == ERR_INCOMPLETE) {
            (void)artifact_sync_send(upload->edge,
                                     (struct lanes_at){keeper->id, LANES_CONTROLLER_THREAD}, &keep);
        }
    }
    if (!judge_upload(upload)) {
        loop_timer_after(loop, &upload->timer, KEEP_EVERY, ask_keepers);
    }
}

static void hear_keeper(struct artifact_sync_upload *upload, struct upload_keeper *keeper,
                        const struct artifact_sync_message *answer)
{
    keeper->answered = loop_now(node_edge_loop(upload->edge));
    if (answer->word == ARTIFACT_SYNC_KEPT) {
        keeper->state = ERR_OK;
    } else if (answer->word == ARTIFACT_SYNC_NOBODY && upload->offset == 0) {
        upload->err = err_note_set(&upload->task.note, ERR_NOT_FOUND,
                                   "no node has this artifact: upload it with PUT");
    } else if (answer->word == ARTIFACT_SYNC_NOBODY && ++keeper->misses == MISSES_MAX) {
        give_keeper_up(upload, keeper, ERR_NO_LEADER,
                       BYTES_LITERAL("the node cannot download the files from this node"));
    } else if (answer->word == ARTIFACT_SYNC_NO_ROOM || answer->word == ARTIFACT_SYNC_FAILED) {
        give_keeper_up(upload, keeper,
                       answer->word == ARTIFACT_SYNC_NO_ROOM ? ERR_NO_SPACE : ERR_IO, answer->rest);
    }
}

static void on_keeper_message(struct lanes_handler *handler, struct lanes_at from,
                              struct bytes body)
{
    struct artifact_sync_message answer;
    if (!artifact_sync_decode(body, &answer)) {
        return;
    }
    LIST_FOREACH_SAFE (link, after,
                       &CONTAINER_OF(handler, struct artifact_sync_desk, handler)->uploads) {
        struct artifact_sync_upload *upload = CONTAINER_OF(link, struct artifact_sync_upload, link);
        const bool is_about = memcmp(&answer.hash, &upload->task.hash, sizeof(answer.hash)) == 0;
        for (uint32_t i = 0; is_about && i < upload->keeper_count; i++) {
            if (upload->keepers[i].id == from.node && upload->keepers[i].state == ERR_INCOMPLETE) {
                hear_keeper(upload, &upload->keepers[i], &answer);
                (void)judge_upload(upload);
                break;
            }
        }
    }
}

/* Selects the nodes that must store the artifact and starts sending them STORE. If data was
 * uploaded, this node is always included, so that its controller thread learns of the file. */
static void begin_keeping(struct artifact_sync_upload *upload)
{
    struct loop *loop = node_edge_loop(upload->edge);
    struct node_status *status = mem_alloc(sizeof(*status));
    node_status_get(upload->edge, status);
    const struct raft_config *config = &status->meta.config;
    for (uint32_t i = 0; i < config->count; i++) {
        const raft_node_id id = config->members[i].node;
        const struct node_peer_status *peer = node_status_peer(status, id);
        if (artifact_sync_keeps(config, id) || (id == status->self && upload->offset > 0)) {
            upload->keepers[upload->keeper_count++] = (struct upload_keeper){
                .id = id,
                .votes = raft_member_votes(&config->members[i]),
                .is_heard =
                    id == status->self || (peer != NULL && peer->last_heard_ms < NODE_SILENT_MS),
                .state = ERR_INCOMPLETE,
                .answered = loop_now(loop)};
        }
    }
    mem_free(status);
    upload->err =
        err_note_set(&upload->task.note, ERR_NO_LEADER, "this node does not know any voters yet");
    loop_timer_set(loop, &upload->timer, 0, ask_keepers);
}

/* ---- receiving the data ---------------------------------------------------------------------- */

static void write_upload(struct job *job)
{
    struct artifact_sync_upload *upload = CONTAINER_OF(job, struct artifact_sync_upload, job);
    if (upload->removes) {
        artifact_store_remove(&upload->task, ARTIFACT_PARTIAL);
        return;
    }
    const struct bytes piece = buf_bytes(&upload->gathered);
    upload->err = upload->is_patch
                      ? artifact_store_apply_patch(&upload->task, &upload->patch, piece)
                      : artifact_store_write(&upload->task, upload->offset, piece);
    if (upload->err == ERR_OK && upload->is_ended) {
        upload->err = artifact_store_commit(&upload->task);
    }
}

static void on_upload_written(struct job *job)
{
    struct artifact_sync_upload *upload = CONTAINER_OF(job, struct artifact_sync_upload, job);
    upload->runs = false;
    upload->offset += upload->gathered.len;
    buf_clear(&upload->gathered);
    if (upload->removes) {
        free_upload(upload);
    } else if (upload->put == NULL) {
        clear_upload(upload);
    } else if (upload->err != ERR_OK) {
        finish_upload(upload, upload->err == ERR_CORRUPT    ? ERR_BAD_INPUT
                              : upload->err == ERR_NO_SPACE ? ERR_NO_SPACE
                                                            : ERR_IO);
    } else if (upload->is_ended) {
        begin_keeping(upload);
    } else {
        upload->put->room(upload->put);
    }
}

static void run_upload_job(struct artifact_sync_upload *upload)
{
    upload->runs = jobs_run(node_jobs(upload->edge), &upload->job) == ERR_OK;
    if (!upload->runs) {
        fail_upload_soon(upload, ERR_FULL);
    }
}

/* Older nodes do not copy a large artifact. */
static enum err check_artifact_size(const struct node *node, uint64_t size, struct err_note *note)
{
    if (size > ARTIFACT_BYTES_MAX) {
        return err_note_set(note, ERR_TOO_LARGE, "the artifact exceeds the limit of 64 GiB");
    }
    return size <= ARTIFACT_SMALL_BYTES_MAX || node_level(node) >= LEVEL_FOURTH
               ? ERR_OK
               : err_note_set(note, ERR_TOO_LARGE,
                              "an artifact above 4 GiB requires feature version 4: upgrade all "
                              "nodes, then see flotilla members level");
}

bool artifact_sync_put_write(struct artifact_sync_put *put, struct bytes piece)
{
    struct artifact_sync_upload *upload = put->upload;
    enum err err = check_artifact_size(
        upload->node, upload->offset + upload->gathered.len + piece.len, &upload->task.note);
    if (err == ERR_OK) {
        err = buf_append(&upload->gathered, piece);
    }
    if (err != ERR_OK) {
        fail_upload_soon(upload, err);
        return false;
    }
    if (upload->gathered.len < UPLOAD_WRITE) {
        return true;
    }
    run_upload_job(upload);
    return false;
}

void artifact_sync_put_end(struct artifact_sync_put *put)
{
    struct artifact_sync_upload *upload = put->upload;
    upload->is_ended = true;
    if (upload->offset + upload->gathered.len > 0) {
        run_upload_job(upload);
    } else {
        begin_keeping(upload);
    }
}

enum err artifact_sync_put_start(struct artifact_sync *artifacts, struct node_edge *edge,
                                 const struct artifact_sync_offer *offer,
                                 struct artifact_sync_put *put, struct err_note *note)
{
    CHECK(node_edge_number(edge) < NODE_EDGES_MAX);
    struct artifact_sync_desk *desk = &artifacts->desks[node_edge_number(edge)];
    struct artifact_task task = {.hash = offer->hash};
    if (desk->count == UPLOADS_MAX) {
        return err_note_set(
            note, ERR_FULL,
            "too many uploads are in progress: try again (the limit is %d per I/O thread)",
            UPLOADS_MAX);
    }
    TRY(check_artifact_size(artifacts->controller.node, offer->bytes, note));
    artifact_sync_allow(edge, true, &task);
    if (artifact_sync_foresee(artifacts, edge, offer->bytes, &task) != ERR_OK) {
        return err_note_set(note, ERR_NO_SPACE, "%s", task.note.text);
    }
    struct artifact_sync_upload *upload = mem_alloc(sizeof(*upload));
    *upload = (struct artifact_sync_upload){
        .job = {.work = write_upload, .done = on_upload_written, .rank = JOB_RELEASE},
        .put = put,
        .desk = desk,
        .edge = edge,
        .node = artifacts->controller.node,
        .shelf = artifacts->shelf,
        .task = task,
        .is_patch = offer->is_patch,
        .patch = {.base = offer->base}};
    upload->task.store = &upload->shelf;
    upload->task.progress = &upload->job.progress;
    upload->task.part = 1 + atomic_fetch_add_explicit(&artifacts->uploads, 1, memory_order_relaxed);
    buf_init(&upload->gathered, UPLOAD_WRITE + UPLOAD_PIECE_MAX);
    if (desk->count++ == 0) {
        list_init(&desk->uploads);
        desk->handler.message = on_keeper_message;
        lanes_handle(node_lanes(edge), LANES_ARTIFACT, &desk->handler);
    }
    list_push_back(&desk->uploads, &upload->link);
    put->upload = upload;
    return ERR_OK;
}

enum err artifact_sync_read_index(const struct artifact_sync *artifacts,
                                  const struct artifact_hash *hash, struct buf *to)
{
    struct artifact_task task = {.store = &artifacts->shelf, .hash = *hash};
    return artifact_store_read_index(&task, to);
}
