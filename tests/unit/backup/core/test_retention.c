/* Simulates years of backups with failures, verifications and changed settings. After each backup,
 * every restore point that docs/guides/backups.md promises must exist with its data.
 *
 * The promises are computed from the whole history, and not from what the repository still has. */
#include "retention/retention.h"

#include "cron/cron.h"
#include "mem/mem.h"
#include "rnd/rnd.h"
#include "test.h"

#define HOUR_MS  (3600 * UINT64_C(1000))
#define DAY_MS   (24 * HOUR_MS)
#define BEGIN_MS (20000 * DAY_MS)

enum {
    SEEDS = 12,
    YEARS = 3,
    VOLUMES = 3,
    HISTORY_MAX = 8192,
    MARKS_MAX = 8,
    HOLDS_MAX = 64,
    KEEP_MAX = 20,
    /* Complete backups count twice, and a verified or stopped volume keeps a few more. */
    KEPT_MAX = 3 * KEEP_MAX + 4 * VOLUMES + HOLDS_MAX / 2
};

static const char *const SCHEDULES[] = {"0 3 * * *", "0 3 * * *", "0 */12 * * *", "@weekly"};
static const char *const NAMES[VOLUMES] = {"orders", "users", "uploads"};

/* A backup that has been taken. Its number is its ID, and also that of the parts it has stored. */
struct taken_backup {
    uint32_t number;
    clk_ms time_ms;
    bool is_own;
    bool is_complete;
    bool is_deleted;
    bool has_volume[VOLUMES];
    struct retention_volume volumes[VOLUMES];
    uint32_t part_ids[VOLUMES];
    struct bytes parts[VOLUMES];
    size_t part_count;
    struct retention_mark marks[MARKS_MAX];
    size_t mark_count;
    struct retention_hold holds[HOLDS_MAX];
    size_t hold_count;
    clk_ms promised_until_ms; /* because a later dump has shrunk */
};

struct simulated_volume {
    bool exists;
    bool is_stopped;
    uint64_t size;
    struct taken_backup *last_dump; /* the newest backup that has a dump of the volume */
    clk_ms stopped_ms;              /* when the first backup without a dump was taken; or 0 */
    struct taken_backup *verified;
    clk_ms verified_ms;
};

struct simulation {
    struct rnd rnd;
    clk_ms now_ms;
    struct bytes schedule;
    uint64_t keep;
    struct simulated_volume volumes[VOLUMES];
    struct taken_backup *previous; /* the newest backup of this cluster */
    struct taken_backup history[HISTORY_MAX];
    size_t count;
    struct retention_backup listed[HISTORY_MAX];
};

static bool happens(struct simulation *sim, uint64_t one_in)
{
    return rnd_below(&sim->rnd, one_in) == 0;
}

static struct bytes id_of(const struct taken_backup *backup)
{
    return bytes_of(&backup->number, sizeof(backup->number));
}

/* ---- what happens between backups ------------------------------------------------------------ */

static void change_volume(struct simulation *sim, struct simulated_volume *volume)
{
    volume->size += volume->size / 8 + rnd_below(&sim->rnd, 100);
    if (happens(sim, 25) || volume->size > UINT32_MAX) {
        volume->size /= rnd_range(&sim->rnd, 2, 200); /* a table is dropped */
    }
    volume->is_stopped ^= happens(sim, volume->is_stopped ? 15 : 60);
    if (happens(sim, volume->exists ? 300 : 50)) {
        volume->exists = !volume->exists;
        volume->last_dump = NULL;
    }
}

static void pass_time(struct simulation *sim)
{
    if (happens(sim, 150)) {
        sim->schedule = bytes_of_str(SCHEDULES[rnd_below(&sim->rnd, COUNT_OF(SCHEDULES))]);
        sim->keep = rnd_range(&sim->rnd, 1, KEEP_MAX);
    }
    if (happens(sim, 400)) {
        sim->now_ms += rnd_below(&sim->rnd, 90 * DAY_MS); /* all machines are off */
    }
    const bool is_extra = happens(sim, 4); /* a retry, or `backups now` */
    sim->now_ms = is_extra ? sim->now_ms + HOUR_MS : cron_next_run(sim->schedule, sim->now_ms);
    for (size_t i = 0; i < VOLUMES; i++) {
        change_volume(sim, &sim->volumes[i]);
    }
}

static void verify_newest_backup(struct simulation *sim, size_t index)
{
    struct taken_backup *backup = sim->previous;
    if (!backup->has_volume[index] || backup->mark_count == MARKS_MAX) {
        return;
    }
    const bool has_passed = !happens(sim, 3);
    backup->marks[backup->mark_count++] = (struct retention_mark){
        id_of(backup), bytes_of_str(NAMES[index]), id_of(backup), sim->now_ms, has_passed};
    if (has_passed) {
        sim->volumes[index].verified = backup;
        sim->volumes[index].verified_ms = sim->now_ms;
    }
}

/* ---- taking a backup ------------------------------------------------------------------------- */

static void add_hold(const struct simulation *sim, struct taken_backup *backup,
                     struct retention_hold hold)
{
    for (size_t i = 0; i < backup->hold_count; i++) {
        if (bytes_eq(backup->holds[i].backup, hold.backup) &&
            backup->holds[i].since_ms == hold.since_ms) {
            return;
        }
    }
    if (retention_is_hold_active(&hold, sim->now_ms)) {
        assert_true(backup->hold_count < HOLDS_MAX);
        backup->holds[backup->hold_count++] = hold;
    }
}

/* Notes what the manual promises after the volume has been stored in `backup`. */
static void note_promises(struct simulation *sim, struct taken_backup *backup, size_t index)
{
    struct simulated_volume *volume = &sim->volumes[index];
    if (volume->stopped_ms > 0 && volume->stopped_ms + RETENTION_HOLD_MS < sim->now_ms) {
        volume->last_dump = NULL;
    }
    if (!backup->volumes[index].is_dump) {
        volume->stopped_ms = volume->stopped_ms > 0 ? volume->stopped_ms : sim->now_ms;
        return;
    }
    if (volume->last_dump != NULL &&
        backup->volumes[index].size < volume->last_dump->volumes[index].size / 10) {
        volume->last_dump->promised_until_ms = sim->now_ms + RETENTION_HOLD_MS;
    }
    volume->last_dump = backup;
    volume->stopped_ms = 0;
}

/* A volume that cannot be read keeps its previous part. */
static void store_volume(struct simulation *sim, struct taken_backup *backup, size_t index)
{
    const struct simulated_volume *volume = &sim->volumes[index];
    const struct taken_backup *previous = sim->previous;
    const bool has_previous = previous != NULL && previous->has_volume[index];
    struct retention_volume *stored = &backup->volumes[index];
    if (happens(sim, 12)) {
        backup->is_complete = false;
        if (!has_previous) {
            return;
        }
        *stored = previous->volumes[index];
        backup->part_ids[index] = previous->part_ids[index];
    } else {
        *stored = (struct retention_volume){.name = bytes_of_str(NAMES[index]),
                                            .is_dump = !volume->is_stopped,
                                            .size = volume->size,
                                            .time_ms = sim->now_ms};
        const struct retention_comparison found =
            has_previous ? retention_compare_dumps(stored, &previous->volumes[index],
                                                   id_of(previous), sim->now_ms)
                         : (struct retention_comparison){0};
        stored->earlier = found.earlier;
        add_hold(sim, backup, found.holds[0]);
        add_hold(sim, backup, found.holds[1]);
        backup->part_ids[index] = backup->number * VOLUMES + (uint32_t)index;
    }
    backup->has_volume[index] = true;
    backup->parts[backup->part_count++] = bytes_of(&backup->part_ids[index], sizeof(uint32_t));
    note_promises(sim, backup, index);
}

static struct taken_backup *add_backup(struct simulation *sim, bool is_own)
{
    assert_true(sim->count < HISTORY_MAX);
    struct taken_backup *backup = &sim->history[sim->count];
    backup->number = (uint32_t)sim->count++;
    backup->time_ms = sim->now_ms;
    backup->is_own = is_own;
    backup->is_complete = true;
    return backup;
}

static void take_backup(struct simulation *sim)
{
    struct taken_backup *backup = add_backup(sim, true);
    for (size_t i = 0; i < VOLUMES; i++) {
        if (sim->volumes[i].exists) {
            store_volume(sim, backup, i);
        }
    }
    for (size_t i = 0; sim->previous != NULL && i < sim->previous->hold_count; i++) {
        add_hold(sim, backup, sim->previous->holds[i]);
    }
    sim->previous = backup;
}

/* ---- the promises ---------------------------------------------------------------------------- */

/* A backup that was deleted under earlier settings is not promised, but counts. */
static void check_periods(const struct simulation *sim, const bool *is_expired)
{
    uint64_t backups = 0;
    uint64_t periods = 0;
    clk_ms newer_period = 0;
    for (size_t i = sim->count; i-- > 0 && periods <= sim->keep;) {
        const struct taken_backup *backup = &sim->history[i];
        if (!backup->is_own || !backup->is_complete) {
            continue;
        }
        const clk_ms period = cron_next_run(sim->schedule, backup->time_ms);
        const bool is_last_of_period = period != newer_period;
        newer_period = period;
        periods += is_last_of_period;
        if (++backups <= sim->keep || (is_last_of_period && periods <= sim->keep)) {
            assert_false(is_expired[i]);
        }
    }
}

static void check_volume(const struct simulation *sim, size_t index, const bool *is_expired)
{
    const struct simulated_volume *volume = &sim->volumes[index];
    if (volume->verified != NULL && (sim->previous->has_volume[index] ||
                                     sim->now_ms <= volume->verified_ms + RETENTION_HOLD_MS)) {
        assert_false(is_expired[volume->verified->number]);
    }
    if (volume->last_dump != NULL && sim->previous->has_volume[index]) {
        assert_false(volume->last_dump->is_deleted || is_expired[volume->last_dump->number]);
    }
}

static void check_backup(const struct simulation *sim, const struct retention *retention,
                         const struct retention_backup *listed)
{
    const struct taken_backup *backup = &sim->history[get_u32(listed->id.data)];
    assert_true(listed->is_kept || (backup->is_own && backup != sim->previous &&
                                    backup->promised_until_ms < sim->now_ms));
    for (size_t i = 0; i < backup->part_count; i++) {
        const uint32_t part = get_u32(backup->parts[i].data);
        bool is_needed = false;
        for (size_t k = 0; k < retention->count; k++) {
            const struct taken_backup *other = &sim->history[get_u32(sim->listed[k].id.data)];
            is_needed |= sim->listed[k].is_kept && other->has_volume[part % VOLUMES] &&
                         other->part_ids[part % VOLUMES] == part;
        }
        const clk_ms stored_ms = sim->history[part / VOLUMES].time_ms;
        assert_int_equal(retention_keeps_part(retention, backup->parts[i], stored_ms), is_needed);
    }
    if (backup->mark_count > 0) {
        assert_int_equal(retention_keeps_mark(retention, listed->id), listed->is_kept);
    }
}

static size_t list_backups(struct simulation *sim)
{
    size_t count = 0;
    for (size_t i = sim->count; i-- > 0;) {
        const struct taken_backup *backup = &sim->history[i];
        if (!backup->is_deleted) {
            sim->listed[count++] = (struct retention_backup){.id = id_of(backup),
                                                             .time_ms = backup->time_ms,
                                                             .is_own = backup->is_own,
                                                             .is_complete = backup->is_complete,
                                                             .parts = backup->parts,
                                                             .part_count = backup->part_count,
                                                             .marks = backup->marks,
                                                             .mark_count = backup->mark_count,
                                                             .holds = backup->holds,
                                                             .hold_count = backup->hold_count};
        }
    }
    return count;
}

static void apply_and_check_retention(struct simulation *sim)
{
    struct retention_volume volumes[VOLUMES];
    struct retention_index index = {.backup = id_of(sim->previous), .volumes = volumes};
    bool is_expired[HISTORY_MAX] = {false};
    size_t kept = 0;
    for (size_t i = 0; i < VOLUMES; i++) {
        if (sim->previous->has_volume[i]) {
            volumes[index.count++] = sim->previous->volumes[i];
        }
    }
    struct retention retention = {.schedule = sim->schedule,
                                  .keep = sim->keep,
                                  .now_ms = sim->now_ms,
                                  .backups = sim->listed,
                                  .count = list_backups(sim),
                                  .current = index,
                                  .newest = index};
    retention_select(&retention);
    for (size_t i = 0; i < retention.count; i++) {
        check_backup(sim, &retention, &sim->listed[i]);
        is_expired[get_u32(sim->listed[i].id.data)] = !sim->listed[i].is_kept;
        kept += sim->listed[i].is_kept && sim->listed[i].is_own;
    }
    assert_in_range(kept, 1, KEPT_MAX);
    check_periods(sim, is_expired);
    for (size_t i = 0; i < VOLUMES; i++) {
        check_volume(sim, i, is_expired);
    }
    for (size_t i = 0; i < sim->count; i++) {
        sim->history[i].is_deleted |= is_expired[i];
    }
}

/* ---- the tests ------------------------------------------------------------------------------- */

static void simulate(struct simulation *sim)
{
    while (sim->now_ms < BEGIN_MS + YEARS * 365 * DAY_MS) {
        pass_time(sim);
        if (happens(sim, 100)) {
            (void)add_backup(sim, false);
        }
        take_backup(sim);
        if (!happens(sim, 10)) { /* otherwise the command was killed */
            apply_and_check_retention(sim);
        }
        for (size_t i = 0; i < VOLUMES; i++) {
            if (happens(sim, 9)) {
                verify_newest_backup(sim, i);
            }
        }
    }
}

static void no_promised_restore_point_disappears_in_years(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct simulation *sim = mem_alloc_sparse(sizeof(*sim));
        rnd_init(&sim->rnd, seed);
        sim->now_ms = BEGIN_MS;
        sim->schedule = bytes_of_str(SCHEDULES[0]);
        sim->keep = 14;
        for (size_t i = 0; i < VOLUMES; i++) {
            sim->volumes[i] = (struct simulated_volume){.exists = true, .size = 100000};
        }
        simulate(sim);
        mem_free(sim);
    }
}

static void superseded_copies_expire_as_their_successors_accumulate(void **state)
{
    (void)state;
    struct retention_backup backups[5];
    for (size_t i = 0; i < COUNT_OF(backups); i++) {
        backups[i] = (struct retention_backup){.id = bytes_of(&"abcde"[i], 1),
                                               .time_ms = BEGIN_MS - i * DAY_MS,
                                               .is_own = true,
                                               .is_complete = true};
    }
    struct retention retention = {.schedule = BYTES_LITERAL("@daily"),
                                  .keep = 3,
                                  .now_ms = BEGIN_MS,
                                  .backups = backups + 2,
                                  .count = 3,
                                  .successors = backups,
                                  .successor_count = 2};
    retention_select(&retention);
    assert_true(backups[2].is_kept && !backups[3].is_kept && !backups[4].is_kept);
    backups[0].is_own = false;
    retention_select(&retention);
    assert_true(backups[3].is_kept && !backups[4].is_kept);
}

static void a_lower_number_of_newest_backups_spares_the_earlier_periods(void **state)
{
    (void)state;
    struct retention_backup backups[5];
    for (size_t i = 0; i < COUNT_OF(backups); i++) {
        backups[i] =
            (struct retention_backup){.id = bytes_of(&"abcde"[i], 1),
                                      .time_ms = BEGIN_MS - (i < 3 ? i + 1 : (i - 1) * DAY_MS),
                                      .is_own = true,
                                      .is_complete = true};
    }
    struct retention retention = {.schedule = BYTES_LITERAL("@daily"),
                                  .keep = 3,
                                  .newest_max = 2,
                                  .now_ms = BEGIN_MS,
                                  .backups = backups,
                                  .count = COUNT_OF(backups)};
    retention_select(&retention);
    for (size_t i = 0; i < COUNT_OF(backups); i++) {
        assert_int_equal(backups[i].is_kept, i != 2);
    }
}

static void partial_backups_displace_only_those_of_their_owner(void **state)
{
    (void)state;
    /* Newest first. A letter is the owner of a partial backup; "!" is incomplete, "." complete. */
    static const char KINDS[] = "aaab!..b";
    static const char KEPT[] = "11011110";
    struct retention_backup backups[sizeof(KINDS) - 1];
    for (size_t i = 0; i < COUNT_OF(backups); i++) {
        backups[i] = (struct retention_backup){.id = bytes_of(&"01234567"[i], 1),
                                               .time_ms = BEGIN_MS - (i < 6 ? i + 1 : i * DAY_MS),
                                               .owner = bytes_of(&KINDS[i], KINDS[i] >= 'a'),
                                               .is_own = true,
                                               .is_complete = KINDS[i] == '.'};
    }
    struct retention retention = {.schedule = BYTES_LITERAL("@daily"),
                                  .keep = 2,
                                  .now_ms = BEGIN_MS,
                                  .backups = backups,
                                  .count = COUNT_OF(backups)};
    retention_select(&retention);
    for (size_t i = 0; i < COUNT_OF(backups); i++) {
        assert_int_equal(backups[i].is_kept, KEPT[i] == '1');
    }
}

static void a_part_that_no_backup_names_stays_for_a_week(void **state)
{
    (void)state;
    const struct retention retention = {.now_ms = BEGIN_MS};
    assert_true(retention_keeps_part(&retention, BYTES_LITERAL("a"), BEGIN_MS - 7 * DAY_MS));
    assert_true(retention_keeps_part(&retention, BYTES_LITERAL("a"), 0));
    assert_false(retention_keeps_part(&retention, BYTES_LITERAL("a"), BEGIN_MS - 8 * DAY_MS));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_promised_restore_point_disappears_in_years),
        cmocka_unit_test(superseded_copies_expire_as_their_successors_accumulate),
        cmocka_unit_test(a_lower_number_of_newest_backups_spares_the_earlier_periods),
        cmocka_unit_test(partial_backups_displace_only_those_of_their_owner),
        cmocka_unit_test(a_part_that_no_backup_names_stays_for_a_week),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
