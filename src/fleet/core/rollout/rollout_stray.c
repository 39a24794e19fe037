/* Finds the stray databases that a release would discard. See rollout_stray.h. */
#include "rollout/rollout_stray.h"

#include "fleet/fleet_release.h"
#include "manifest/manifest_project.h"
#include "manifest/manifest_volume.h"
#include "text/text.h"

enum {
    PATH_SHOWN_MAX = 80
};

struct stray_check {
    struct table_txn *txn;
    const struct fleet_release *release;
    const struct manifest *manifest;
    struct err_note *note;
};

bool rollout_stray_next(struct bytes *list, struct bytes *ret_path)
{
    *ret_path = bytes_of(list->data, bytes_find(*list, '\n'));
    *list = bytes_from(*list, min_u64(ret_path->len + 1, list->len));
    return ret_path->len > 0;
}

/* Returns the first path that the manifest does not declare disposable, or an empty slice. */
static struct bytes find_needed_path(struct bytes list, const struct manifest *m)
{
    for (struct bytes path; rollout_stray_next(&list, &path);) {
        bool is_covered = false;
        for (uint32_t i = 0; i < m->disposable.count && !is_covered; i++) {
            is_covered = manifest_disposable_covers(m->disposable.at[i].name, path);
        }
        if (!is_covered) {
            return text_truncate(path, PATH_SHOWN_MAX);
        }
    }
    return BYTES_LITERAL("");
}

static bool has_volume(const struct manifest *m, struct bytes name)
{
    bool found = false;
    for (uint32_t i = 0; i < m->volumes.count && !found; i++) {
        found = bytes_eq(manifest_volume_at(m, i).name, name);
    }
    return found;
}

/* Canaries and the instances of failed releases do not count, because a rollback discards their
 * data too. */
static enum err check_instance(void *context, const struct fleet_row *row)
{
    const struct stray_check *check = context;
    const struct fleet_instance_report *report = &row->report;
    const struct bytes path = find_needed_path(report->stray_databases, check->manifest);
    struct fleet_row instance;
    struct fleet_row running;
    char id[FLEET_ID_MAX];
    if (path.len == 0 || fleet_state_is_final(report->state) ||
        has_volume(check->manifest, report->captured_volume)) {
        return ERR_OK;
    }
    TRY(fleet_get_row(check->txn, FLEET_INSTANCE, row->name, row->number, &instance));
    if (instance.instance.desired != FLEET_SERVING) {
        return ERR_OK;
    }
    TRY(fleet_get_row(check->txn, FLEET_RELEASE, row->name, instance.instance.release, &running));
    if (running.release.phase < FLEET_PROMOTING || running.release.phase > FLEET_STABLE ||
        (check->release != NULL &&
         fleet_releases_share_instances(&running.release, check->release))) {
        return ERR_OK;
    }
    (void)fleet_instance_id(row->name, row->number, id);
    if (report->captured_volume.len > 0) {
        return err_note_set(
            check->note, ERR_CONFLICT,
            "the database %.*s of %s was copied into the volume %.*s: add it to \"volumes\"",
            BYTES_PRINT(path), id,
            BYTES_PRINT(manifest_short_volume(check->manifest, report->captured_volume)));
    }
    return err_note_set(check->note, ERR_CONFLICT,
                        "the database %.*s is outside every volume, and would be lost: run "
                        "flotilla volume capture %s VOLUME, or list the path in \"disposable\"",
                        BYTES_PRINT(path), id);
}

enum err rollout_stray_check(struct table_txn *txn, const struct fleet_release *release,
                             const struct manifest *manifest, struct err_note *note)
{
    struct stray_check check = {txn, release, manifest, note};
    return manifest_is_second_edition(manifest)
               ? err_ignore(
                     fleet_each_row(txn, FLEET_REPORT, manifest->name, check_instance, &check),
                     ERR_NOT_FOUND)
               : ERR_OK;
}
