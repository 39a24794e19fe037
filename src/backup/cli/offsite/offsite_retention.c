/* Decides which backups of this cluster are kept, and deletes the others with their parts.
 *
 * A *period* is the time from one scheduled backup to the next. With a retention of N, these stay:
 *
 *   - the newest N complete backups, and the last complete backup of each of N periods, so that
 *     retries and extra backups do not shorten the history;
 *   - the last incomplete backup of each of N periods, unless it is older than all of those;
 *   - the newest backup of each volume that has passed verification;
 *   - the last backup before a dump became much smaller, for HOLD_MS.
 *
 * A *mark* is an empty snapshot that records a verification. A tag on the backup itself would
 * change the backup's ID. */
#include "offsite/offsite.h"

#include "cron/cron.h"
#include "fleet_cli/fleet_cli.h"
#include "json_in/json_in.h"
#include "loop/loop.h"

#include <unistd.h>

/* How long a backup is kept for a dump that has shrunk, or for a volume that is gone. */
#define HOLD_MS (30ULL * 24 * 3600 * 1000)
/* A part that no backup names may belong to a backup in progress until it is this old. */
#define ORPHAN_AGE_MS (7ULL * 24 * 3600 * 1000)

struct retention {
    struct offsite_command_context *o;
    const json_t *index; /* of the new backup */
    json_t *backups;     /* of all clusters, newest first */
    json_t *held;        /* the short IDs of the backups that stay regardless of age, as keys */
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

int offsite_mark_verified(struct offsite_command_context *o, const json_t *index,
                          const char *volume)
{
    const char *tags = offsite_sprintf(o, OFFSITE_MARK_TAG ",volume:%s,backup:%.*s", volume,
                                       OFFSITE_ID_LEN, client_text(index, "id"));
    const char *path = offsite_sprintf(o, "%s/verified", o->dir);
    const char *id = NULL;
    (void)unlink(path);
    CLIENT_TRY(offsite_create_private_file(o, path, bytes_of_str(tags)));
    return offsite_run_restic_backup(
        o, OFFSITE_ARGS("backup", "--json", "--quiet", "--tag", tags, "verified"), o->dir, &id);
}

static bool is_own(const struct retention *r, const json_t *snapshot)
{
    return offsite_belongs_to(snapshot, r->o->cluster_id);
}

static bool is_older_than(const json_t *object, uint64_t age_ms)
{
    const uint64_t time_ms = cli_fleet_time_field(object, "time");
    return time_ms > 0 && time_ms + age_ms < loop_wall_clock();
}

/* `seen` has the volumes for which a newer backup has passed. */
static void hold_or_forget_mark(struct retention *r, json_t *mark, json_t *seen)
{
    const char *volume = offsite_tag_value(mark, "volume:");
    const bool is_gone = json_object_get(json_object_get(r->index, "volumes"), volume) == NULL;
    if (json_object_get(seen, volume) != NULL || (is_gone && is_older_than(mark, HOLD_MS))) {
        (void)json_array_append(r->forgotten, mark);
    } else {
        (void)json_object_set(r->held, offsite_tag_value(mark, "backup:"), json_true());
    }
    (void)json_object_set(seen, volume, json_true());
}

static int hold_verified_backups(struct retention *r)
{
    json_t *seen = offsite_keep_json_until_exit(r->o, json_object());
    json_t *marks = NULL;
    CLIENT_TRY(offsite_list_snapshots_by_tag(r->o, OFFSITE_MARK_TAG, &marks));
    JSON_IN_FOREACH (backup, r->backups) {
        for (size_t i = 0; i < json_array_size(marks) && is_own(r, backup); i++) {
            json_t *mark = json_array_get(marks, i);
            if (cli_fleet_field_is(backup, "short_id", offsite_tag_value(mark, "backup:"))) {
                hold_or_forget_mark(r, mark, seen);
            }
        }
    }
    return CLIENT_OK;
}

static void hold_backups_before_shrunk_dumps(struct retention *r)
{
    json_t *parts = json_object_get(r->index, "volumes");
    for (void *at = json_object_iter(parts); at != NULL; at = json_object_iter_next(parts, at)) {
        const json_t *larger = json_object_get(json_object_iter_value(at), "shrunk_from");
        if (larger != NULL) {
            (void)json_object_set(r->held, client_text(larger, "backup"), json_true());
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
    if (client_number(part, "bytes") < client_number(larger, "bytes") / 10 &&
        !is_older_than(larger, HOLD_MS)) {
        (void)json_object_set(part, "shrunk_from", larger);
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

int offsite_delete_old_backups(struct offsite_command_context *o, const json_t *index,
                               const char *id)
{
    const bool is_explicit = o->options->keep > 0;
    const uint64_t keep = is_explicit ? o->options->keep : client_number(o->repository, "keep");
    struct retention r = {.o = o,
                          .index = index,
                          .held = offsite_keep_json_until_exit(o, json_pack("{s:b}", id, true)),
                          .kept = offsite_keep_json_until_exit(o, json_array()),
                          .expired = offsite_keep_json_until_exit(o, json_array()),
                          .forgotten = offsite_keep_json_until_exit(o, json_array())};
    if (keep == 0) {
        return CLIENT_OK;
    }
    CLIENT_TRY(offsite_list_snapshots_by_tag(o, OFFSITE_TAG, &r.backups));
    CLIENT_TRY(hold_verified_backups(&r));
    hold_backups_before_shrunk_dumps(&r);
    select_expired(&r, is_explicit ? "" : client_text(o->repository, "schedule"), keep);
    return json_array_size(r.expired) == 0 || forget_expired(&r) == CLIENT_OK
               ? CLIENT_OK
               : client_fail(o->client, CLIENT_FAILED,
                             "backup %s was stored, but restic could not delete the old backups",
                             id);
}
