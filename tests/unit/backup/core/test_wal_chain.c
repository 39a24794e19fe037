/* Tests the plans and the retention of the archive of write-ahead logs, and the times of --at. */
#include "wal_chain/wal_chain.h"

#include "rnd/rnd.h"
#include "test.h"

#define HOUR_MS (3600ULL * 1000)

enum {
    RECORDS_MAX = 1024,
    CHAINS_MAX = 64,
    SEEDS = 6,
    STEPS = 60 * 24, /* of an hour each */
    PIECE_CLOSED_MIN = 100
};

struct archive {
    struct wal_record records[RECORDS_MAX];
    const struct wal_record *pieces[RECORDS_MAX];
    struct wal_catalog catalog;
    struct wal_plan plan;
};

static struct archive archive;

static void clear_archive(void)
{
    archive.catalog = (struct wal_catalog){archive.records, 0};
    archive.plan = (struct wal_plan){.pieces = archive.pieces};
}

static void add_record(struct wal_record record)
{
    assert_true(archive.catalog.count < RECORDS_MAX);
    archive.records[archive.catalog.count++] = record;
    wal_chain_sort(&archive.catalog);
}

static void add_piece(uint64_t from, uint64_t to, uint64_t marker, clk_ms time_ms)
{
    add_record((struct wal_record){
        .chain = BYTES_LITERAL("a"), .from = from, .to = to, .marker = marker, .time_ms = time_ms});
}

static void add_base(uint64_t from, uint64_t to, clk_ms time_ms)
{
    add_record((struct wal_record){
        .is_base = true, .chain = BYTES_LITERAL("a"), .from = from, .to = to, .time_ms = time_ms});
}

static bool plan(clk_ms time_ms)
{
    return wal_chain_plan(&archive.catalog, time_ms, &archive.plan);
}

static void apply_retention(enum wal_retention retention, clk_ms now_ms)
{
    size_t kept = 0;
    wal_chain_retain(&archive.catalog, retention, now_ms);
    for (size_t i = 0; i < archive.catalog.count; i++) {
        archive.records[kept] = archive.records[i];
        kept += archive.records[i].is_kept;
    }
    archive.catalog.count = kept;
}

static void a_plan_ends_at_a_gap_and_needs_a_marker_after_its_base(void **state)
{
    (void)state;
    clear_archive();
    add_piece(0, 15, 14, 1000);
    add_base(10, 20, 2000);
    assert_false(plan(WAL_CHAIN_LATEST));
    add_piece(0, 30, 29, 5000);
    add_piece(31, 50, 49, 9000);
    assert_false(plan(1999));
    assert_true(plan(4999));
    assert_false(plan(5000));
    assert_int_equal(wal_chain_find_neighbors(&archive.catalog, 7000).before_ms, 4000);
    assert_int_equal(wal_chain_find_neighbors(&archive.catalog, 500).after_ms, 2000);
    const struct wal_record head = {.chain = BYTES_LITERAL("a"), .to = 50};
    assert_null(wal_chain_find_base(&archive.catalog, &head));
    add_piece(30, 31, 0, 8000);
    assert_non_null(wal_chain_find_base(&archive.catalog, &head));
    assert_true(plan(WAL_CHAIN_LATEST));
    assert_int_equal(archive.plan.count, 3);
}

static void a_longer_piece_without_a_marker_hides_no_marker(void **state)
{
    (void)state;
    clear_archive();
    add_base(10, 20, 2000);
    add_piece(0, 30, 29, 5000);
    add_piece(0, 90, 0, 6000);
    apply_retention(WAL_RETAIN_WHILE_USED, 5 * HOUR_MS);
    assert_true(plan(WAL_CHAIN_LATEST));
    assert_int_equal(archive.plan.stop->marker, 29);
}

static void a_wrong_clock_deletes_no_base_of_the_last_week(void **state)
{
    (void)state;
    clear_archive();
    for (uint64_t day = 0; day < 10; day++) {
        add_base(100 * day, 100 * day + 10, day * WAL_CHAIN_DAY_MS);
        add_piece(100 * day, 100 * day + 100, 100 * day + 99, (day + 1) * WAL_CHAIN_DAY_MS - 1);
    }
    apply_retention(WAL_RETAIN_WHILE_USED, 1000 * WAL_CHAIN_DAY_MS);
    assert_true(plan(2 * WAL_CHAIN_DAY_MS));
    assert_false(plan(2 * WAL_CHAIN_DAY_MS - 2));
    apply_retention(WAL_RETAIN_NEWEST, 10 * WAL_CHAIN_DAY_MS);
    assert_int_equal(archive.catalog.count, 2);
    assert_true(plan(WAL_CHAIN_LATEST));
    apply_retention(WAL_RETAIN_BY_AGE, 18 * WAL_CHAIN_DAY_MS);
    assert_int_equal(archive.catalog.count, 0);
}

struct simulation {
    struct rnd rnd;
    uint8_t names[CHAINS_MAX];
    size_t chain;
    uint64_t slot;
    uint64_t end;
    bool was_covered[STEPS];
};

/* An hour with a random amount of log, in which the chain may break and the work may fail. */
static void simulate_hour(struct simulation *s, clk_ms now_ms)
{
    if (rnd_below(&s->rnd, 150) == 0 && s->chain + 1 < CHAINS_MAX) {
        s->chain++;
        s->slot = s->end = rnd_below(&s->rnd, s->end + 1);
    }
    s->names[s->chain] = (uint8_t)(CHAINS_MAX - s->chain);
    s->end += 2 + rnd_below(&s->rnd, 60);
    if (rnd_below(&s->rnd, 5) == 0) {
        return;
    }
    const struct wal_record head = {.chain = bytes_of(&s->names[s->chain], 1),
                                    .from = s->slot,
                                    .to = s->end,
                                    .marker = s->end - 1,
                                    .time_ms = now_ms};
    add_record(head);
    s->slot = s->end - s->slot >= PIECE_CLOSED_MIN && rnd_below(&s->rnd, 9) > 0 ? s->end : s->slot;
    const struct wal_record *base = wal_chain_find_base(&archive.catalog, &head);
    if ((base == NULL || wal_chain_is_base_due(base, &head)) && rnd_below(&s->rnd, 3) > 0) {
        s->end += 10;
        add_record((struct wal_record){.is_base = true,
                                       .chain = head.chain,
                                       .from = head.to,
                                       .to = s->end,
                                       .time_ms = now_ms + 1});
    }
}

static void check_plan_has_no_gap(clk_ms time_ms)
{
    const struct wal_plan *p = &archive.plan;
    uint64_t reached = p->base->from;
    for (size_t i = 0; i < p->count; reached = p->pieces[i++]->to) {
        assert_true(bytes_eq(p->pieces[i]->chain, p->base->chain));
        assert_true(p->pieces[i]->from <= reached && p->pieces[i]->to > reached);
    }
    assert_true(p->base->time_ms <= time_ms && p->stop->time_ms > time_ms);
    assert_true(p->base->to <= p->stop->marker && p->stop->marker < reached);
}

static void no_time_of_the_last_week_is_ever_lost_and_the_archive_stays_small(void **state)
{
    (void)state;
    const size_t week = WAL_CHAIN_KEEP_MS / HOUR_MS;
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct simulation s = {.chain = 0};
        size_t covered = 0;
        rnd_init(&s.rnd, seed);
        clear_archive();
        for (size_t step = 1; step < STEPS; step++) {
            simulate_hour(&s, step * HOUR_MS);
            apply_retention(seed % 2 ? WAL_RETAIN_WHILE_USED : WAL_RETAIN_BY_AGE, step * HOUR_MS);
            for (size_t age = 1; age <= min_u64(week, step); age += age < 8 ? 1 : 16) {
                const clk_ms time_ms = (step - age) * HOUR_MS + 2;
                if (plan(time_ms)) {
                    check_plan_has_no_gap(time_ms);
                    covered += !s.was_covered[step - age];
                    s.was_covered[step - age] = true;
                } else {
                    assert_false(s.was_covered[step - age]);
                }
            }
            assert_true(archive.catalog.count < 2 * week);
        }
        assert_true(covered > STEPS * 9 / 10);
    }
}

static void times_are_relative_or_have_a_zone(void **state)
{
    (void)state;
    const clk_ms now_ms = 1798985100000; /* 2027-01-03 14:05:00 UTC */

    static const struct {
        const char *text;
        int64_t age_ms; /* -1 if the text is invalid */
    } CASES[] = {{"10 minutes ago", 600000},
                 {" 1 Hour ago ", 3600000},
                 {"1h30m ago", 5400000},
                 {"2d ago", 172800000},
                 {"1 second ago", 1000},
                 {"2027-01-03 14:05 UTC", 0},
                 {"2027-01-03T14:04:59Z", 1000},
                 {"2027-01-03 15:04:59.25+01", 750},
                 {"2027-01-03 19:35 +0530", 0},
                 {"2027-01-03 09:05:00-05:00", 0},
                 {"2027-01-03 14:05", -1},
                 {"2027-01-03 14:05+01 UTC", -1},
                 {"2027-01-03", -1},
                 {"10 months ago", -1},
                 {"minutes ago", -1},
                 {"99999 days ago", -1},
                 {"10 minutes", -1},
                 {"", -1}};

    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        clk_ms time_ms = now_ms + 1;
        const bool is_valid = wal_time_parse(bytes_of_str(CASES[i].text), now_ms, &time_ms);
        assert_int_equal(is_valid, CASES[i].age_ms >= 0);
        assert_int_equal((int64_t)(now_ms - time_ms), CASES[i].age_ms);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_plan_ends_at_a_gap_and_needs_a_marker_after_its_base),
        cmocka_unit_test(a_longer_piece_without_a_marker_hides_no_marker),
        cmocka_unit_test(a_wrong_clock_deletes_no_base_of_the_last_week),
        cmocka_unit_test(no_time_of_the_last_week_is_ever_lost_and_the_archive_stays_small),
        cmocka_unit_test(times_are_relative_or_have_a_zone),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
