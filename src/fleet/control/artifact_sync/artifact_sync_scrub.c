/* The scrubber of unpacked releases and image layers (ADR 0116).
 *
 * A pass compares each directory with its checksums, at the node's scrub rate. A directory that
 * differs is repaired from its archive, which is verified first and fetched again if necessary.
 * Only the repair can distinguish corrupt files from corrupt or missing checksums, so corruption is
 * reported when the repair has replaced a file or has failed. */
#include "artifact_sync/artifact_sync_priv.h"
#include "log/log.h"
#include "node/node_ext.h"
#include "shim/wire.h"
#include "text/text.h"

static void verify_on_worker(struct job *job)
{
    struct artifact_sync_scrubber *scrubber = CONTAINER_OF(job, struct artifact_sync_scrubber, job);
    scrubber->err =
        scrubber->form == ARTIFACT_LAYER
            ? artifact_sync_run_layer_action(&scrubber->spawner, LAYERS_VERIFY, &scrubber->task)
            : artifact_store_verify_unpacked(&scrubber->task);
}

static void on_directory_verified(struct job *job)
{
    struct artifact_sync *artifacts = CONTAINER_OF(job, struct artifact_sync, scrubber.job);
    struct artifact_sync_scrubber *scrubber = &artifacts->scrubber;
    struct tracked_artifact *item = artifact_sync_find_artifact(artifacts, &scrubber->task.hash);
    scrubber->is_running = false;
    node_add_scrub_stats(artifacts->controller.node, job->progress.bytes, 0, 0);
    if (scrubber->err == ERR_CORRUPT && item != NULL) {
        item->needs_repair[scrubber->form] = true;
        artifact_sync_schedule_reconcile(item);
    }
    artifact_sync_scrub(artifacts);
}

static void start_directory_verification(struct tracked_artifact *item,
                                         enum artifact_storage_form form)
{
    struct artifact_sync *artifacts = item->artifacts;
    struct artifact_sync_scrubber *scrubber = &artifacts->scrubber;
    *scrubber = (struct artifact_sync_scrubber){
        .job = {.work = verify_on_worker, .done = on_directory_verified, .rank = JOB_RELEASE},
        .task = {.store = &artifacts->store,
                 .hash = item->hash,
                 .progress = &scrubber->job.progress,
                 .scrub_bytes_per_s = node_config(artifacts->controller.node)->scrub_bytes_per_s},
        .form = form,
        .spawner = form == ARTIFACT_LAYER ? artifact_sync_connect_spawner(artifacts) : -1,
        .pass_at = CLK_NEVER};
    scrubber->is_running =
        jobs_run(node_jobs(artifacts->controller.edge), &scrubber->job) == ERR_OK;
    if (!scrubber->is_running) {
        wire_close_fd(&scrubber->spawner);
    }
}

void artifact_sync_scrub(struct artifact_sync *artifacts)
{
    const struct node_cfg *cfg = node_config(artifacts->controller.node);
    struct artifact_sync_scrubber *scrubber = &artifacts->scrubber;
    const clk_ns now = loop_now(artifacts->controller.loop);
    if (cfg->scrub_bytes_per_s == 0 || scrubber->is_running) {
        return;
    }
    if (now >= scrubber->pass_at) {
        scrubber->pass_at = CLK_NEVER;
        LIST_FOREACH_ENTRY (struct tracked_artifact, item, &artifacts->items, link) {
            memcpy(item->is_unscrubbed, item->has, sizeof(item->has));
        }
    }
    if (scrubber->pass_at != CLK_NEVER) {
        return;
    }
    LIST_FOREACH_ENTRY (struct tracked_artifact, item, &artifacts->items, link) {
        for (enum artifact_storage_form form = ARTIFACT_UNPACKED; form < ARTIFACT_FORMS; form++) {
            const bool is_due = item->is_unscrubbed[form] && item->has[form] &&
                                !item->needs_repair[form] && item->op == NULL;
            item->is_unscrubbed[form] = false;
            if (is_due) {
                start_directory_verification(item, form);
                return;
            }
        }
    }
    scrubber->pass_at = now + cfg->scrub_every;
}

static void log_corruption(struct tracked_artifact *item, enum artifact_storage_form form,
                           const char *detail)
{
    char name[ARTIFACT_NAME_MAX];
    if (!item->is_reported[form]) {
        item->is_reported[form] = true;
        node_add_scrub_stats(item->artifacts->controller.node, 0, 1, 0);
        log_event(LOG_ARTIFACT_CORRUPT, "artifact=%s detail=%s: %s",
                  artifact_format_name(&item->hash, name),
                  form == ARTIFACT_LAYER ? "image layer" : "release", detail);
    }
}

static void end_repair(struct tracked_artifact *item, enum artifact_storage_form form)
{
    char name[ARTIFACT_NAME_MAX];
    if (item->is_reported[form]) {
        node_add_scrub_stats(item->artifacts->controller.node, 0, 0, 1);
        log_event(LOG_DAMAGE_MENDED, "detail=the unpacked artifact %s was %s",
                  artifact_format_name(&item->hash, name),
                  item->has[form] ? "repaired" : "removed");
    }
    item->is_reported[form] = false;
    item->needs_repair[form] = false;
}

enum artifact_storage_form artifact_sync_form_to_repair(struct tracked_artifact *item)
{
    for (enum artifact_storage_form form = ARTIFACT_UNPACKED; form < ARTIFACT_FORMS; form++) {
        if (!item->has[form]) {
            end_repair(item, form);
        }
        /* A directory that no release needs is left to be removed. */
        if (item->needs_repair[form] && item->need != ARTIFACT_SYNC_UNREFERENCED) {
            if (item->retry_delay > 0) {
                log_corruption(item, form, "differs from its checksums, and the repair has failed");
            }
            return form;
        }
    }
    return ARTIFACT_FORMS;
}

void artifact_sync_on_repaired(struct artifact_sync_operation *op)
{
    struct tracked_artifact *item = op->item;
    char *text = op->task.note.text;
    const enum err err = err_ignore(op->err, ERR_MISMATCH);
    text_hide_controls((uint8_t *)text, strlen(text));
    if (op->err == ERR_MISMATCH) {
        log_corruption(item, op->form, text);
    }
    if (err == ERR_OK) {
        end_repair(item, op->form);
    } else {
        item->verified_until = 0;
    }
    artifact_sync_op_end(op, err);
}

void artifact_sync_scrub_close(struct artifact_sync *artifacts)
{
    if (artifacts->scrubber.is_running) {
        jobs_stop(&artifacts->scrubber.job);
        wire_close_fd(&artifacts->scrubber.spawner);
    }
}
