/* Decides which backups of this cluster are kept, and deletes the others with their parts.
 *
 * A *period* is the time from one scheduled backup to the next. With a retention of N, these stay:
 *
 *   - the newest N complete backups, and the last complete backup of each of N periods, so that
 *     retries and extra backups do not shorten the history;
 *   - the last incomplete backup of each of N periods, unless it is older than all of those;
 *   - the newest backup of each volume that has passed verification;
 *   - the last backup before a dump became much smaller, for OFFSITE_HOLD_MS.
 *
 * A *mark* is an empty snapshot that records that a verification has passed or failed. A tag on the
 * backup itself would change the backup's ID. */
#include "offsite/offsite.h"

#include "cron/cron.h"
#include "fleet_cli/fleet_cli.h"
#include "json_in/json_in.h"
#include "loop/loop.h"

#include <unistd.h>

/* A part that no backup names may belong to a backup in progress until it is this old. */
#define ORPHAN_AGE_MS (7ULL * 24 * 3600 * 1000)

struct retention {
    struct offsite_command_context *o;
    const json_t *index;      /* of the new backup */
    json_t *backups;          /* of all clusters, newest first */
    const json_t *successors; /* see offsite_expire_superseded; NULL in the current repository */
    json_t *held; /* the short IDs of the backups that stay regardless of age, as keys */
    json_t *kept;
    json_t *expired;
    json_t *forgotten; /* the other snapshots to delete */
};

/* Counts backups of one kind, from the newest to the oldest. */
struct period_count {
    uint64_t backups;
    uint64_t periods;
    clk_ms last_period;
};

int offsite_mark_verified(struct offsite_command_context *o, const char *id, const json_t *index,
                          const char *volume, bool has_passed)
{
    const json_t *part = json_object_get(json_object_get(index, "volumes"), volume);
    const char *tags = offsite_sprintf(o, "%s,volume:%s,backup:%.*s,part:%s",
                                       has_passed ? OFFSITE_MARK_TAG : OFFSITE_FAILED_TAG, volume,
                                       OFFSITE_ID_LEN, id, client_text(part, "snapshot"));
    const char *path = offsite_sprintf(o, "%s/verified", o->dir);
    const char *mark = NULL;
    (void)unlink(path);
    CLIENT_TRY(offsite_create_private_file(o, path, bytes_of_str(tags)));
    return offsite_run_restic_backup(
        o, OFFSITE_ARGS("backup", "--json", "--quiet", "--tag", tags, "verified"), o->dir, &mark);
}

/* Superseded copies on the nodes also expire if a recovery has changed the cluster's ID. */
static bool is_own(const struct retention *r, const json_t *snapshot)
{
    return r->successors != NULL || offsite_belongs_to(snapshot, r->o->cluster_id);
}

static bool is_older_than(const json_t *object, uint64_t age_ms)
{
    const uint64_t time_ms = cli_fleet_time_field(object, "time");
    return time_ms > 0 && time_ms + age_ms < loop_wall_clock();
}

/* `seen` has the volumes for which a newer backup has passed. */
static void hold_if_verified(struct retention *r, const json_t *backup, json_t *seen)
{
    JSON_IN_FOREACH (mark, json_object_get(backup, "marks")) {
        const char *volume = offsite_tag_value(mark, OFFSITE_VOLUME_TAG);
        const char *id = offsite_tag_value(mark, "backup:");
        const bool is_gone = json_object_get(json_object_get(r->index, "volumes"), volume) == NULL;
        if (!offsite_has_tag(mark, OFFSITE_MARK_TAG) ||
            !cli_fleet_field_is(backup, "short_id", id)) {
            continue;
        }
        if (json_object_get(seen, volume) == NULL &&
            !(is_gone && is_older_than(mark, OFFSITE_HOLD_MS))) {
            (void)json_object_set(r->held, id, json_true());
        }
        if (!offsite_has_failed(backup, volume)) {
            (void)json_object_set(seen, volume, json_true());
        }
    }
}

static void hold_verified_backups(struct retention *r)
{
    json_t *seen = offsite_keep_json_until_exit(r->o, json_object());
    JSON_IN_FOREACH (backup, r->successors) {
        if (offsite_belongs_to(backup, r->o->cluster_id)) {
            hold_if_verified(r, backup, seen);
        }
    }
    JSON_IN_FOREACH (backup, r->backups) {
        if (is_own(r, backup)) {
            hold_if_verified(r, backup, seen);
        }
    }
}

static bool has_shrunk(const json_t *part, const json_t *larger)
{
    return offsite_is_dump(part) &&
           client_number(part, "bytes") < client_number(larger, "bytes") / 10;
}

/* `index` is the newest one in the repository. Its backup stays too, since it records the holds. */
static void hold_backups_before_shrunk_dumps(struct retention *r, const json_t *index)
{
    json_t *parts = json_object_get(index, "volumes");
    OFFSITE_FOREACH_KEY (at, parts) {
        const json_t *part = json_object_iter_value(at);
        const json_t *current =
            json_object_get(json_object_get(r->index, "volumes"), json_object_iter_key(at));
        const json_t *larger = offsite_is_dump(part) && has_shrunk(current, part)
                                   ? part
                                   : json_object_get(part, "shrunk_from");
        if (larger != NULL && !is_older_than(larger, OFFSITE_HOLD_MS)) {
            (void)json_object_set(
                r->held, client_text(json_object_get(part, "shrunk_from"), "backup"), json_true());
            (void)json_object_set(r->held, client_text(index, "id"), json_true());
        }
    }
}

void offsite_note_shrunk_dump(struct offsite_command_context *o, const char *label, json_t *part,
                              const json_t *previous, const char *previous_backup)
{
    json_t *larger = json_object_get(previous, "shrunk_from");
    if (larger == NULL && cli_fleet_field_is_truthy(previous, "service")) {
        larger = offsite_keep_json_until_exit(
            o, json_pack("{s:s,s:I,s:s}", "backup", previous_backup, "bytes",
                         (json_int_t)client_number(previous, "bytes"), "time",
                         offsite_format_current_time(o)));
    }
    if (is_older_than(larger, OFFSITE_HOLD_MS)) {
        return;
    }
    /* The files of a stopped service pass the last dump on, to be compared with the next. */
    if (!offsite_is_dump(part) || has_shrunk(part, larger)) {
        (void)json_object_set(part, "shrunk_from", larger);
    }
    if (has_shrunk(part, larger)) {
        (void)client_fail(
            o->client, CLIENT_OK,
            "warning: %s: the dump has shrunk from %s to %s. Backup %s has the larger "
            "dump, and is kept for 30 days",
            label, offsite_format_size(o, client_number(larger, "bytes")),
            offsite_format_size(o, client_number(part, "bytes")), client_text(larger, "backup"));
    }
}

/* Without a schedule, each backup has its own period. */
static bool count_and_keep(struct period_count *count, const json_t *backup, const char *schedule,
                           uint64_t keep)
{
    const clk_ms period =
        cron_next_run(bytes_of_str(schedule), cli_fleet_time_field(backup, "time"));
    const bool is_last_of_period = period == 0 || period != count->last_period;
    count->last_period = period;
    count->backups++;
    count->periods += is_last_of_period;
    return is_last_of_period && count->periods <= keep;
}

static void select_expired(struct retention *r, const char *schedule, uint64_t keep)
{
    struct period_count complete = {0};
    struct period_count incomplete = {0};
    JSON_IN_FOREACH (backup, r->successors) {
        /* The repository may also have been in use before the superseded one. */
        if (offsite_belongs_to(backup, r->o->cluster_id) &&
            !offsite_has_tag(backup, "incomplete") &&
            cli_fleet_time_field(backup, "time") >
                cli_fleet_time_field(json_array_get(r->backups, 0), "time")) {
            (void)count_and_keep(&complete, backup, schedule, keep);
        }
    }
    for (size_t i = 0; i < json_array_size(r->backups); i++) {
        json_t *backup = json_array_get(r->backups, i);
        bool is_kept = true;
        if (is_own(r, backup) && offsite_has_tag(backup, "incomplete")) {
            is_kept =
                count_and_keep(&incomplete, backup, schedule, keep) && complete.periods < keep;
        } else if (is_own(r, backup)) {
            is_kept = count_and_keep(&complete, backup, schedule, keep) || complete.backups <= keep;
        }
        is_kept = is_kept || json_object_get(r->held, client_text(backup, "short_id")) != NULL;
        (void)json_array_append(is_kept ? r->kept : r->expired, backup);
    }
}

static bool is_part_of_any(struct retention *r, const json_t *part, const json_t *backups)
{
    const char *tag = offsite_sprintf(r->o, "part:%.*s", OFFSITE_ID_LEN, client_text(part, "id"));
    JSON_IN_FOREACH (backup, backups) {
        if (offsite_has_tag(backup, tag)) {
            return true;
        }
    }
    return false;
}

/* A mark stays as long as any backup to which it applies. */
static void forget_unused_marks(struct retention *r)
{
    json_t *unused = offsite_keep_json_until_exit(r->o, json_object());
    JSON_IN_FOREACH (backup, r->expired) {
        JSON_IN_FOREACH (mark, json_object_get(backup, "marks")) {
            (void)json_object_set_new(unused, client_text(mark, "id"), json_deep_copy(mark));
        }
    }
    JSON_IN_FOREACH (backup, r->kept) {
        JSON_IN_FOREACH (mark, json_object_get(backup, "marks")) {
            (void)json_object_del(unused, client_text(mark, "id"));
        }
    }
    OFFSITE_FOREACH_KEY (at, unused) {
        (void)json_array_append(r->forgotten, json_object_iter_value(at));
    }
}

static int forget_expired(struct retention *r)
{
    json_t *parts = NULL;
    CLIENT_TRY(offsite_list_snapshots_by_tag(r->o, OFFSITE_PART_TAG, &parts));
    for (size_t i = 0; i < json_array_size(parts); i++) {
        json_t *part = json_array_get(parts, i);
        if (is_own(r, part) && !is_part_of_any(r, part, r->kept) &&
            (is_part_of_any(r, part, r->expired) || is_older_than(part, ORPHAN_AGE_MS))) {
            (void)json_array_append(r->forgotten, part);
        }
    }
    forget_unused_marks(r);
    offsite_print("Deleting old backups: %zu", json_array_size(r->expired));
    (void)json_array_extend(r->expired, r->forgotten);
    const char **args = offsite_alloc(r->o, (json_array_size(r->expired) + 4) * sizeof(*args));
    size_t count = 0;
    args[count++] = "forget";
    args[count++] = "--quiet";
    args[count++] = "--prune";
    JSON_IN_FOREACH (snapshot, r->expired) {
        args[count++] = client_text(snapshot, "id");
    }
    args[count] = NULL;
    const struct offsite_child_process_spec restic = offsite_restic_child_spec(r->o, args);
    return offsite_run_child(r->o, &restic);
}

/* Needs the fields up to `held`. `newest` is the newest index in the repository. */
static int apply_retention(struct retention *r, const json_t *newest)
{
    struct offsite_command_context *o = r->o;
    const bool is_explicit = o->options->keep > 0;
    r->kept = offsite_keep_json_until_exit(o, json_array());
    r->expired = offsite_keep_json_until_exit(o, json_array());
    r->forgotten = offsite_keep_json_until_exit(o, json_array());
    hold_verified_backups(r);
    hold_backups_before_shrunk_dumps(r, newest);
    select_expired(r, is_explicit ? "" : client_text(o->repository, "schedule"),
                   is_explicit ? o->options->keep : client_number(o->repository, "keep"));
    return json_array_size(r->expired) == 0 ? CLIENT_OK : forget_expired(r);
}

int offsite_delete_old_backups(struct offsite_command_context *o, const json_t *index,
                               const char *id)
{
    struct retention r = {.o = o,
                          .index = index,
                          .held = offsite_keep_json_until_exit(o, json_pack("{s:b}", id, true))};
    if (o->options->keep == 0 && client_number(o->repository, "keep") == 0) {
        return CLIENT_OK;
    }
    CLIENT_TRY(offsite_list_snapshots_by_tag(o, OFFSITE_TAG, &r.backups));
    return apply_retention(&r, index) == CLIENT_OK
               ? CLIENT_OK
               : client_fail(o->client, CLIENT_FAILED,
                             "backup %s was stored, but restic could not delete the old backups",
                             id);
}

int offsite_expire_superseded(struct offsite_command_context *o, const json_t *successors,
                              const json_t *index, bool *ret_is_empty)
{
    struct retention r = {.o = o,
                          .index = index,
                          .successors = successors,
                          .held = offsite_keep_json_until_exit(o, json_object())};
    json_t *newest = NULL;
    CLIENT_TRY(offsite_list_snapshots_by_tag(o, OFFSITE_TAG, &r.backups));
    if (json_array_size(r.backups) > 0) {
        CLIENT_TRY(offsite_read_backup_index(
            o, client_text(json_array_get(r.backups, 0), "short_id"), &newest));
    }
    CLIENT_TRY(apply_retention(&r, newest));
    *ret_is_empty = json_array_size(r.kept) == 0;
    return CLIENT_OK;
}
