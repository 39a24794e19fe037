/* Runs the steps of an operation on an artifact, one job at a time, and limits the disk space that
 * the operation may use.
 *
 *   VERIFY --missing or corrupt--> FETCH <--> WRITE --> COMMIT        UNPACK        REMOVE */
#include "artifact_sync/artifact_sync_priv.h"
#include "log/log.h"
#include "logstore_controller/logstore_controller.h"
#include "mem/mem.h"
#include "node/node_ext.h"
#include "shim/wire.h"

/* how long a verified file is trusted; covers the time from an upload to the start of its
 * instances */
#define SOUND_FOR CLK_S(60)
/* how long to wait for logs and unused releases to be evicted; free space is checked every 1 to 2
 * seconds */
#define OTHERS_YIELD CLK_S(5)
#define PAUSE_MAX    CLK_S(120)

enum {
    /* maximum concurrent operations; one that is not urgent starts only if no other is running */
    WORKS_MAX = 4,
    MIB = 1024 * 1024
};

/* ---- disk space ------------------------------------------------------------------------------ */

static struct node_room room_now(struct node_edge *edge)
{
    struct node_status *status = mem_alloc(sizeof(*status));
    node_status_get(edge, status);
    const struct node_room room = status->room;
    mem_free(status);
    return room;
}

void artifact_sync_allow(struct node_edge *edge, bool may_push, struct artifact_task *task)
{
    const struct node_room room = room_now(edge);
    task->min_free_bytes = may_push ? budget_release_floor(room.free_bytes, room.reserve_bytes)
                                    : budget_resume_floor(BUDGET_LOGS, room.reserve_bytes);
    task->space_timeout = may_push ? OTHERS_YIELD : 0;
}

/* Checks the space in advance, so that logs are not deleted for an artifact that cannot fit
 * anyway. */
enum err artifact_sync_foresee(struct artifact_sync *artifacts, struct node_edge *edge,
                               uint64_t bytes, struct artifact_task *task)
{
    const uint64_t free_bytes = room_now(edge).free_bytes;
    uint64_t room = free_bytes;
    if (task->space_timeout > 0) {
        room += atomic_load_explicit(&artifacts->spare_bytes, memory_order_relaxed);
        room += artifacts->cfg.logs != NULL ? logs_status(artifacts->cfg.logs).disk_bytes : 0;
    }
    room = room > task->min_free_bytes ? room - task->min_free_bytes : 0;
    if (free_bytes == 0 || bytes <= room) {
        return ERR_OK;
    }
    return err_note_set(
        &task->note, ERR_NO_SPACE,
        "not enough disk space: %llu MiB are available above the reserve, and %llu MiB are needed",
        (unsigned long long)(room / MIB), (unsigned long long)((bytes + MIB - 1) / MIB));
}

/* ---- starting and ending operations ---------------------------------------------------------- */

struct artifact_sync_work *artifact_sync_work_new(struct artifact_sync_item *item)
{
    struct artifact_sync *artifacts = item->artifacts;
    const bool is_awaited = artifact_sync_is_awaited(item);
    const bool is_urgent = is_awaited || item->gives_way;
    list_remove(&item->queued);
    if (artifacts->work_count >= (is_urgent ? WORKS_MAX : 1)) {
        (is_urgent ? list_push_front : list_push_back)(&artifacts->queue, &item->queued);
        return NULL;
    }
    struct artifact_sync_work *work = mem_alloc(sizeof(*work));
    work->item = item;
    work->spawner = -1;
    work->task = (struct artifact_task){
        .store = &artifacts->shelf, .hash = item->hash, .progress = &work->job.progress};
    artifact_sync_allow(artifacts->controller.edge, is_awaited || item->need == ARTIFACT_SYNC_LIVE,
                        &work->task);
    buf_init(&work->piece, ARTIFACT_SYNC_PIECE);
    list_push_back(&artifacts->works, &work->link);
    artifacts->work_count++;
    item->work = work;
    return work;
}

void artifact_sync_work_free(struct artifact_sync_work *work)
{
    struct artifact_sync *artifacts = work->item->artifacts;
    jobs_stop(&work->job);
    loop_timer_cancel(artifacts->controller.loop, &work->silence);
    list_remove(&work->link);
    artifacts->work_count--;
    work->item->work = NULL;
    wire_close(&work->spawner);
    buf_done(&work->piece);
    mem_free(work);
}

static void note_failure(struct artifact_sync_item *item, enum err err, const struct err_note *note)
{
    const bool is_layer = item->work->form == ARTIFACT_LAYER;
    const char *text = note->text[0] != '\0' ? note->text : err_text(err);
    const bool passes = err == ERR_NOT_FOUND || err == ERR_CORRUPT || err == ERR_FULL;
    char name[ARTIFACT_NAME_MAX];
    /* Not finding an artifact for a STORE request is not worth logging: every upload starts with a
     * STORE for an artifact that no node has. */
    const bool matters = item->need == ARTIFACT_SYNC_LIVE || !list_empty(&item->waiting) ||
                         (item->asker_count > 0 && err != ERR_NOT_FOUND);
    if (item->pause == 0 && matters) {
        log_event(LOG_ARTIFACT_MISSING, "artifact=%s detail=%s",
                  artifact_format_name(&item->hash, name), text);
    }
    item->pause = item->pause == 0 || artifact_sync_is_awaited(item) ? ARTIFACT_SYNC_ROUND / 2
                  : item->pause < PAUSE_MAX                          ? 2 * item->pause
                                                                     : item->pause;
    item->retry_at = loop_now(item->artifacts->controller.loop) + item->pause;
    item->news = err_note_set(&item->note, passes ? ERR_INCOMPLETE : err, "%s%s",
                              is_layer ? "" : "cannot get the release's files: ", text);
    if (err == ERR_NOT_FOUND) {
        artifact_sync_answer(item, ARTIFACT_SYNC_NOBODY, text);
    } else if (!passes && !artifact_sync_is_sound(item)) {
        artifact_sync_answer(
            item, err == ERR_NO_SPACE ? ARTIFACT_SYNC_NO_ROOM : ARTIFACT_SYNC_FAILED, text);
    }
}

void artifact_sync_work_end(struct artifact_sync_work *work, enum err err)
{
    struct artifact_sync_item *item = work->item;
    struct list *next = list_pop_front(&item->artifacts->queue);
    if (err != ERR_OK) {
        note_failure(item, err, &work->task.note);
    } else if (work->step != ARTIFACT_SYNC_REMOVE) {
        item->pause = 0;
    }
    artifact_sync_work_free(work);
    artifact_sync_look(item);
    if (next != NULL) {
        artifact_sync_look(CONTAINER_OF(next, struct artifact_sync_item, queued));
    }
}

/* ---- steps ----------------------------------------------------------------------------------- */

static void do_step(struct job *job)
{
    struct artifact_sync_work *work = CONTAINER_OF(job, struct artifact_sync_work, job);
    struct artifact_task *task = &work->task;
    task->note.text[0] = '\0';
    if (work->step == ARTIFACT_SYNC_VERIFY) {
        work->err = artifact_store_verify(task, &work->offset);
    } else if (work->step == ARTIFACT_SYNC_WRITE) {
        work->err = artifact_store_write(task, work->offset, buf_bytes(&work->piece));
    } else if (work->step == ARTIFACT_SYNC_COMMIT) {
        work->err = artifact_store_commit(task);
    } else if (work->step == ARTIFACT_SYNC_UNPACK) {
        work->err = work->form == ARTIFACT_LAYER ? artifact_sync_layer_change(work)
                                                 : artifact_store_unpack(task);
    } else if (work->removes[ARTIFACT_LAYER]) {
        work->removes[ARTIFACT_LAYER] = artifact_sync_layer_change(work) == ERR_OK;
    }
    /* If the disk is full, remove the partial file, so that it does not hold space that other data
     * needs. */
    work->removes[ARTIFACT_PARTIAL] |= work->err == ERR_NO_SPACE;
    for (enum artifact_form form = 0; form < ARTIFACT_LAYER; form++) {
        if (work->removes[form]) {
            artifact_store_remove(task, form);
        }
    }
}

static void on_verified(struct artifact_sync_work *work)
{
    struct artifact_sync_item *item = work->item;
    const clk_ns now = loop_now(item->artifacts->controller.loop);
    char name[ARTIFACT_NAME_MAX];
    if (work->err == ERR_OK) {
        item->has[ARTIFACT_PACKED] = true;
        item->bytes = work->task.bytes;
        item->used[ARTIFACT_PACKED] = now;
        item->sound_until = now + SOUND_FOR;
    } else if (work->step == ARTIFACT_SYNC_COMMIT && work->err == ERR_CORRUPT) {
        artifact_sync_doubt(work);
        (void)err_note_wrap(&work->task.note, work->err, "the download from node %u is corrupt",
                            artifact_sync_source(work));
    } else if (work->step == ARTIFACT_SYNC_VERIFY &&
               (work->err == ERR_CORRUPT || work->err == ERR_NOT_FOUND)) {
        if (work->err == ERR_CORRUPT) {
            log_event(LOG_ARTIFACT_REMOVED, "artifact=%s why=%s",
                      artifact_format_name(&item->hash, name), "damaged");
        }
        item->has[ARTIFACT_PACKED] = false;
        controller_heard_get(&item->artifacts->controller, &work->heard);
        artifact_sync_fetch(work);
        return;
    }
    artifact_sync_work_end(work, work->err);
}

static void on_step_done(struct job *job)
{
    struct artifact_sync_work *work = CONTAINER_OF(job, struct artifact_sync_work, job);
    struct artifact_sync_item *item = work->item;
    if (work->step == ARTIFACT_SYNC_VERIFY || work->step == ARTIFACT_SYNC_COMMIT) {
        on_verified(work);
    } else if (work->step == ARTIFACT_SYNC_WRITE && work->err == ERR_OK) {
        work->offset += work->piece.len;
        if (work->offset < work->size) {
            artifact_sync_fetch(work);
        } else {
            artifact_sync_work_run(work, ARTIFACT_SYNC_COMMIT);
        }
    } else {
        if (work->step == ARTIFACT_SYNC_UNPACK) {
            item->has[work->form] = work->err == ERR_OK;
            item->used[work->form] = loop_now(item->artifacts->controller.loop);
            item->sound_until = work->err == ERR_OK ? item->sound_until : 0;
        } else if (work->form == ARTIFACT_LAYER && !work->removes[ARTIFACT_LAYER]) {
            /* The removal failed, and is repeated after another grace period. */
            item->has[ARTIFACT_LAYER] = true;
            item->used[ARTIFACT_LAYER] = loop_now(item->artifacts->controller.loop);
        }
        artifact_sync_work_end(work, work->err);
    }
}

struct dating {
    struct node_reading reading;
    struct artifact_task *task;
};

static enum err date_by_release(void *context, const struct fleet_row *row)
{
    struct artifact_task *task = context;
    if (bytes_eq(row->release.artifact, bytes_of(&task->hash, sizeof(task->hash))) &&
        (task->modified_ms == 0 || row->release.made_ms < task->modified_ms)) {
        task->modified_ms = row->release.made_ms;
    }
    return ERR_OK;
}

static void on_rows_for_dating(struct node_reading *reading, enum err err,
                               const struct node_snapshot *snapshot)
{
    struct artifact_task *task = CONTAINER_OF(reading, struct dating, reading)->task;
    if (err != ERR_OK || fleet_each(snapshot->txn, FLEET_RELEASE, bytes_of(NULL, 0),
                                    date_by_release, task) != ERR_OK) {
        task->modified_ms = 0;
    }
}

/* Gives the files the time of the oldest release that has them. All nodes agree on that time, and
 * new files get a later one, so that Last-Modified and ETag headers work across instances. */
static void date_files(struct artifact_sync_work *work)
{
    static const struct node_call call = {.principal = {(const uint8_t *)"system:artifacts", 16}};
    struct dating dating = {.reading = {.done = on_rows_for_dating}, .task = &work->task};
    if (node_read(work->item->artifacts->controller.edge, &call, NODE_STALE, &dating.reading) !=
        ERR_OK) {
        work->task.modified_ms = 0;
    }
}

void artifact_sync_work_run(struct artifact_sync_work *work, enum artifact_sync_step step)
{
    work->step = step;
    work->job.work = do_step;
    work->job.done = on_step_done;
    work->job.rank = JOB_RELEASE;
    work->job.name = step == ARTIFACT_SYNC_UNPACK ? "unpacking" : NULL;
    work->item->has[ARTIFACT_PARTIAL] |= step == ARTIFACT_SYNC_WRITE;
    if (work->form == ARTIFACT_LAYER) {
        artifact_sync_layer_prepare(work);
    } else if (step == ARTIFACT_SYNC_UNPACK) {
        date_files(work);
    }
    if (jobs_run(node_jobs(work->item->artifacts->controller.edge), &work->job) != ERR_OK) {
        for (enum artifact_form form = 0; form < ARTIFACT_FORMS; form++) {
            work->item->has[form] |= work->removes[form];
        }
        artifact_sync_work_end(work,
                               err_note_set(&work->task.note, ERR_FULL, "the node is too busy"));
    }
}
