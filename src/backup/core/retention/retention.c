/* Implements the retention of backups. See retention.h. */
#include "retention/retention.h"

#include "cron/cron.h"

enum {
    SHRINK_FACTOR = 10
};

static bool is_older_than(clk_ms time_ms, uint64_t age_ms, clk_ms now_ms)
{
    return time_ms > 0 && time_ms + age_ms < now_ms;
}

static bool has_id(const struct bytes *ids, size_t count, struct bytes id)
{
    for (size_t i = 0; i < count; i++) {
        if (bytes_eq(ids[i], id)) {
            return true;
        }
    }
    return false;
}

/* Returns NULL if the index lacks the volume. */
static const struct retention_volume *find_volume(const struct retention_index *index,
                                                  struct bytes name)
{
    for (size_t i = 0; i < index->count; i++) {
        if (bytes_eq(index->volumes[i].name, name)) {
            return &index->volumes[i];
        }
    }
    return NULL;
}

static void keep_backup(struct retention *r, struct bytes id)
{
    for (size_t i = 0; i < r->count; i++) {
        r->backups[i].is_kept |= bytes_eq(r->backups[i].id, id);
    }
}

/* ---- periods --------------------------------------------------------------------------------- */

/* Counts backups of one kind, from the newest to the oldest. */
struct period_count {
    uint64_t backups;
    uint64_t periods;
    clk_ms last_period;
};

/* Returns true if the backup is the last one of a period that is kept. */
static bool count_backup(const struct retention *r, struct period_count *count, clk_ms time_ms)
{
    const clk_ms period = cron_next_run(r->schedule, time_ms);
    const bool is_last_of_period = period == 0 || period != count->last_period;
    count->last_period = period;
    count->backups++;
    count->periods += is_last_of_period;
    return is_last_of_period && count->periods <= r->keep;
}

static uint64_t count_newer_of_same_owner(const struct retention *r, size_t position)
{
    uint64_t count = 0;
    for (size_t i = 0; i < position; i++) {
        count += r->backups[i].is_own && bytes_eq(r->backups[i].owner, r->backups[position].owner);
    }
    return count;
}

static void select_by_periods(struct retention *r)
{
    struct period_count complete = {0};
    struct period_count incomplete = {0};
    const uint64_t newest = r->newest_max > 0 ? min_u64(r->newest_max, r->keep) : r->keep;
    for (size_t i = 0; i < r->successor_count && r->count > 0; i++) {
        const struct retention_backup *backup = &r->successors[i];
        /* The current repository may also have been in use before this one. */
        if (backup->is_own && backup->is_complete && backup->time_ms > r->backups[0].time_ms) {
            (void)count_backup(r, &complete, backup->time_ms);
        }
    }
    for (size_t i = 0; i < r->count; i++) {
        struct retention_backup *backup = &r->backups[i];
        if (!backup->is_own) {
            backup->is_kept = true;
        } else if (backup->owner.len > 0) {
            backup->is_kept =
                count_newer_of_same_owner(r, i) < newest && complete.periods < r->keep;
        } else if (backup->is_complete) {
            backup->is_kept =
                count_backup(r, &complete, backup->time_ms) || complete.backups <= newest;
        } else {
            backup->is_kept =
                count_backup(r, &incomplete, backup->time_ms) && complete.periods < r->keep;
        }
    }
}

/* ---- verified backups ------------------------------------------------------------------------ */

static bool is_pass_of(const struct retention_backup *backup, const struct retention_mark *mark)
{
    return mark->has_passed && bytes_eq(mark->backup, backup->id);
}

/* True if the backup has passed a verification of the volume, and the latest one has not failed. */
static bool is_verified(const struct retention_backup *backup, struct bytes volume)
{
    bool is_latest = true;
    for (size_t i = 0; i < backup->mark_count; i++) {
        const struct retention_mark *mark = &backup->marks[i];
        if (!bytes_eq(mark->volume, volume)) {
            continue;
        }
        if (is_pass_of(backup, mark) || (is_latest && !mark->has_passed)) {
            return mark->has_passed;
        }
        is_latest = false;
    }
    return false;
}

static bool is_any_verified(const struct retention_backup *backups, size_t count,
                            struct bytes volume)
{
    for (size_t i = 0; i < count; i++) {
        if (backups[i].is_own && is_verified(&backups[i], volume)) {
            return true;
        }
    }
    return false;
}

static bool is_newest_verified_backup(const struct retention *r, size_t position)
{
    const struct retention_backup *backup = &r->backups[position];
    for (size_t i = 0; i < backup->mark_count; i++) {
        const struct retention_mark *mark = &backup->marks[i];
        const bool has_expired = is_older_than(mark->time_ms, RETENTION_HOLD_MS, r->now_ms) &&
                                 find_volume(&r->current, mark->volume) == NULL;
        if (is_pass_of(backup, mark) && !has_expired &&
            !is_any_verified(r->successors, r->successor_count, mark->volume) &&
            !is_any_verified(r->backups, position, mark->volume)) {
            return true;
        }
    }
    return false;
}

/* ---- dumps that have shrunk ------------------------------------------------------------------ */

static bool has_shrunk(const struct retention_volume *volume, uint64_t earlier_size)
{
    return volume != NULL && volume->is_dump && volume->size < earlier_size / SHRINK_FACTOR;
}

bool retention_is_hold_active(const struct retention_hold *hold, clk_ms now_ms)
{
    return hold->backup.len > 0 && !is_older_than(hold->since_ms, RETENTION_HOLD_MS, now_ms);
}

struct retention_comparison retention_compare_dumps(const struct retention_volume *volume,
                                                    const struct retention_volume *previous,
                                                    struct bytes previous_backup, clk_ms now_ms)
{
    struct retention_comparison result = {0};
    struct retention_dump last = {0};
    struct retention_dump larger = {0}; /* from which the previous dump had shrunk */
    if (!is_older_than(previous->earlier.since_ms, RETENTION_HOLD_MS, now_ms)) {
        last = previous->earlier;
    }
    if (previous->is_dump) {
        larger = last;
        last = (struct retention_dump){previous_backup, previous->size, now_ms};
    }
    /* An older version has recorded this hold only in the index. */
    result.holds[0] = (struct retention_hold){larger.backup, larger.since_ms};
    if (!volume->is_dump) {
        result.earlier = last; /* the files of a stopped service pass the last dump on */
        return result;
    }
    if (has_shrunk(volume, last.size)) {
        result.earlier = (struct retention_dump){last.backup, last.size, now_ms};
        result.holds[1] = (struct retention_hold){last.backup, now_ms};
    } else if (has_shrunk(volume, larger.size)) {
        result.earlier = larger;
    }
    result.has_shrunk = result.earlier.backup.len > 0;
    return result;
}

/* The newest backup with holds has all the active ones. It stays too, so that a repository that
 * gets no more backups does not forget them. */
static void keep_held_backups(struct retention *r)
{
    bool has_holder = false;
    for (size_t i = 0; i < r->count; i++) {
        struct retention_backup *backup = &r->backups[i];
        for (size_t k = 0; backup->is_own && k < backup->hold_count; k++) {
            if (retention_is_hold_active(&backup->holds[k], r->now_ms)) {
                keep_backup(r, backup->holds[k].backup);
                backup->is_kept |= !has_holder;
                has_holder = true;
            }
        }
    }
}

/* Keeps the dumps that only the newest index names: that of a stopped service, one that an older
 * version has seen shrink, and one that has shrunk since the repository was superseded. */
static void keep_earlier_dumps(struct retention *r)
{
    for (size_t i = 0; i < r->newest.count; i++) {
        const struct retention_volume *volume = &r->newest.volumes[i];
        const struct retention_dump *earlier = &volume->earlier;
        const bool has_shrunk_since =
            volume->is_dump && has_shrunk(find_volume(&r->current, volume->name), volume->size);
        const clk_ms since_ms = has_shrunk_since ? volume->time_ms : earlier->since_ms;
        if ((has_shrunk_since || earlier->backup.len > 0) &&
            !is_older_than(since_ms, RETENTION_HOLD_MS, r->now_ms)) {
            keep_backup(r, earlier->backup);
            keep_backup(r, r->newest.backup);
        }
    }
}

/* ---- the results ----------------------------------------------------------------------------- */

void retention_select(struct retention *retention)
{
    select_by_periods(retention);
    for (size_t i = 0; i < retention->count; i++) {
        retention->backups[i].is_kept |= is_newest_verified_backup(retention, i);
    }
    keep_held_backups(retention);
    keep_earlier_dumps(retention);
    keep_backup(retention, retention->current.backup);
}

bool retention_keeps_part(const struct retention *retention, struct bytes id, clk_ms time_ms)
{
    bool has_expired = is_older_than(time_ms, RETENTION_ORPHAN_MS, retention->now_ms);
    for (size_t i = 0; i < retention->count; i++) {
        const struct retention_backup *backup = &retention->backups[i];
        if (has_id(backup->parts, backup->part_count, id)) {
            if (backup->is_kept) {
                return true;
            }
            has_expired = true;
        }
    }
    return !has_expired;
}

bool retention_keeps_mark(const struct retention *retention, struct bytes id)
{
    for (size_t i = 0; i < retention->count; i++) {
        const struct retention_backup *backup = &retention->backups[i];
        for (size_t k = 0; backup->is_kept && k < backup->mark_count; k++) {
            if (bytes_eq(backup->marks[k].id, id)) {
                return true;
            }
        }
    }
    return false;
}
