/* Limits: claims about core/limit. */
#include "limit/limit.h"
#include "rnd/rnd.h"
#include "test.h"

#include <string.h>

enum {
    REQUESTS = 400
};

static const struct limit_cfg small = {.in_flight = 3, .queue = 2, .queue_time = CLK_S(1)};

static void beyond_the_limit_some_wait_and_the_rest_is_refused(void **state)
{
    (void)state;
    struct bulkhead bulkhead;
    struct bulkhead_wait waits[7] = {0};
    bulkhead_init(&bulkhead);
    for (size_t i = 0; i < 7; i++) {
        assert_int_equal(bulkhead_enter(&bulkhead, &small, true, &waits[i]),
                         i < 3   ? BULKHEAD_ENTERED
                         : i < 5 ? BULKHEAD_WAIT
                                 : BULKHEAD_FULL);
    }
    assert_null(bulkhead_next(&bulkhead, &small, true));
    bulkhead_leave(&bulkhead);
    assert_null(bulkhead_next(&bulkhead, &small, false)); /* no instance has room */
    assert_ptr_equal(bulkhead_next(&bulkhead, &small, true), &waits[3]);
    assert_null(bulkhead_next(&bulkhead, &small, true));
}

static void nobody_overtakes_those_who_wait(void **state)
{
    (void)state;
    struct bulkhead bulkhead;
    struct bulkhead_wait first = {0};
    struct bulkhead_wait second = {0};
    bulkhead_init(&bulkhead);
    assert_int_equal(bulkhead_enter(&bulkhead, &small, false, &first), BULKHEAD_WAIT);
    assert_int_equal(bulkhead_enter(&bulkhead, &small, true, &second), BULKHEAD_WAIT);
    bulkhead_give_up(&bulkhead, &first);
    assert_ptr_equal(bulkhead_next(&bulkhead, &small, true), &second);
}

static void the_largest_limit_of_a_node_is_no_small_one_of_its_edges(void **state)
{
    (void)state;
    const struct limit_cfg all = {
        .in_flight = UINT32_MAX, .endpoint_in_flight = 1, .queue = 5, .queue_time = 7};
    const struct limit_cfg part = limit_part(&all, 4);
    assert_int_equal(part.in_flight, 1U << 30);
    assert_int_equal(part.endpoint_in_flight, 1);
    assert_int_equal(part.queue, 2);
    assert_int_equal(part.queue_time, 7);
}

/* Requests come, wait, enter, give up and end as chance will have it. */
static void in_every_story_the_limits_hold_and_the_order_is_kept(void **state)
{
    (void)state;

    struct request {
        struct bulkhead_wait wait;

        enum {
            AWAY,
            WAITING,
            INSIDE
        } where;

        uint64_t number;
    };
    static struct request requests[REQUESTS];
    struct rnd rnd;
    rnd_init(&rnd, 9);
    struct bulkhead bulkhead;
    bulkhead_init(&bulkhead);
    const struct limit_cfg cfg = {.in_flight = 20, .queue = 30};
    uint64_t number = 0;
    uint64_t last = 0;
    for (int step = 0; step < 200000; step++) {
        struct request *r = &requests[rnd_below(&rnd, REQUESTS)];
        bool room = rnd_chance_ppm(&rnd, 900000);
        if (r->where == AWAY) {
            r->number = ++number;
            enum bulkhead_answer answer = bulkhead_enter(&bulkhead, &cfg, room, &r->wait);
            r->where = answer == BULKHEAD_ENTERED ? INSIDE
                       : answer == BULKHEAD_WAIT  ? WAITING
                                                  : AWAY;
        } else if (r->where == INSIDE) {
            bulkhead_leave(&bulkhead);
            r->where = AWAY;
        } else if (rnd_chance_ppm(&rnd, 100000)) {
            bulkhead_give_up(&bulkhead, &r->wait);
            r->where = AWAY;
        }
        struct bulkhead_wait *wait = bulkhead_next(&bulkhead, &cfg, room);
        if (wait != NULL) {
            struct request *next = CONTAINER_OF(wait, struct request, wait);
            assert_int_equal(next->where, WAITING);
            assert_true(next->number > last);
            last = next->number;
            next->where = INSIDE;
        }
        size_t count[3] = {0};
        for (size_t i = 0; i < REQUESTS && step % 64 == 0; i++) {
            count[requests[i].where]++;
        }
        if (step % 64 == 0) {
            assert_int_equal(count[INSIDE], bulkhead.in_flight);
            assert_int_equal(count[WAITING], bulkhead.queued);
        }
        assert_in_range(bulkhead.in_flight, 0, 20);
        assert_in_range(bulkhead.queued, 0, 30);
    }
}

/* --- rates --- */

enum {
    BUCKETS = 64,
    EDGES_MAX = 8
};

static void a_burst_passes_at_once_and_then_the_rate(void **state)
{
    (void)state;
    struct limit_bucket buckets[BUCKETS] = {{0}};
    struct limit_table table = {.buckets = buckets, .count = BUCKETS};
    const struct limit_rate rate = {.limit = 10, .per = CLK_S(1), .burst = 25};
    clk_ns now = CLK_S(100);
    clk_ns wait = 0;
    for (int i = 0; i < 25; i++) {
        assert_true(limit_take(&table, &rate, 7, now, &wait));
    }
    for (int i = 0; i < 50; i++) {
        assert_false(limit_take(&table, &rate, 7, now, &wait));
        assert_int_equal(wait, CLK_MS(100));
        assert_false(limit_take(&table, &rate, 7, now + wait - 1, &wait));
        now += CLK_MS(100);
        assert_true(limit_take(&table, &rate, 7, now, &wait));
    }
    assert_true(limit_take(&table, &rate, 1234567, now, &wait)); /* another key */
}

/* However requests come, no stretch of time gets more than its share and the burst. */
static void no_stretch_of_time_gets_more_than_its_share(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 100; seed++) {
        struct limit_bucket buckets[LIMIT_WAYS] = {{0}};
        struct limit_table table = {.buckets = buckets, .count = LIMIT_WAYS};
        struct rnd rnd;
        static clk_ns taken[20000];
        size_t count = 0;
        rnd_init(&rnd, seed);
        const struct limit_rate rate = {.limit = (uint32_t)(1 + rnd_below(&rnd, 200)),
                                        .per = CLK_MS(100 + rnd_below(&rnd, 5000)),
                                        .burst = (uint32_t)rnd_below(&rnd, 50)};
        uint64_t burst = rate.burst > 0 ? rate.burst : rate.limit;
        clk_ns now = CLK_S(5);
        for (int i = 0; i < 20000; i++) {
            clk_ns wait;
            now += rnd_below(&rnd, 2 * rate.per / rate.limit / (1 + rnd_below(&rnd, 3)));
            if (limit_take(&table, &rate, 1, now, &wait)) {
                taken[count++] = now;
            }
        }
        for (int i = 0; i < 2000; i++) {
            size_t from = rnd_below(&rnd, count);
            size_t to = from + rnd_below(&rnd, count - from);
            double most =
                (double)burst + (double)(taken[to] - taken[from]) * rate.limit / (double)rate.per;
            assert_true((double)(to - from + 1) <= most + 0.01);
        }
    }
}

static void when_it_is_full_the_one_that_is_due_first_is_forgotten(void **state)
{
    (void)state;
    struct limit_bucket buckets[LIMIT_WAYS] = {{0}};
    struct limit_table table = {.buckets = buckets, .count = LIMIT_WAYS};
    const struct limit_rate rate = {.limit = 1, .per = CLK_S(10)};
    clk_ns wait = 0;
    for (uint64_t key = 1; key <= 4; key++) {
        assert_true(limit_take(&table, &rate, key * 2, CLK_S(100 + key), &wait));
    }
    assert_true(limit_take(&table, &rate, 10, CLK_S(105), &wait));
    for (uint64_t key = 2; key <= 4; key++) {
        assert_false(limit_take(&table, &rate, key * 2, CLK_S(105), &wait));
    }
    assert_true(limit_take(&table, &rate, 2, CLK_S(105), &wait));
}

/* Edges that tell each other what they take of one key. */
struct crowd {
    struct limit_bucket buckets[EDGES_MAX][LIMIT_WAYS];
    struct limit_table tables[EDGES_MAX];
    clk_ns tells[EDGES_MAX]; /* when it tells again; CLK_NEVER: there is nothing to tell */

    struct {
        struct limit_told told;
        clk_ns at; /* when it arrives; CLK_NEVER: it has */
        uint8_t last;
    } news[EDGES_MAX][EDGES_MAX]; /* from, to */

    size_t count;
    struct rnd rnd;
};

static void crowd_init(struct crowd *crowd, uint64_t seed, size_t count)
{
    memset(crowd, 0, sizeof(*crowd));
    rnd_init(&crowd->rnd, seed);
    crowd->count = count;
    for (size_t i = 0; i < count; i++) {
        crowd->tables[i] = (struct limit_table){.buckets = crowd->buckets[i], .count = LIMIT_WAYS};
        crowd->tells[i] = CLK_NEVER;
        for (size_t j = 0; j < count; j++) {
            crowd->news[i][j].at = CLK_NEVER;
        }
    }
}

static bool crowd_take(struct crowd *crowd, size_t edge, const struct limit_rate *rate, clk_ns now)
{
    clk_ns wait = 0;
    bool taken = limit_take(&crowd->tables[edge], rate, 1, now, &wait);
    if (taken && crowd->tells[edge] == CLK_NEVER) {
        crowd->tells[edge] = now + LIMIT_TELL;
    }
    return taken;
}

/* Any edge. */
static bool crowd_take_any(struct crowd *crowd, const struct limit_rate *rate, clk_ns now)
{
    return crowd_take(crowd, rnd_below(&crowd->rnd, crowd->count), rate, now);
}

/* One message of ten is lost, the others are late by up to 300 ms; a newer one takes the place of
 * one that has not arrived. */
static void crowd_tell(struct crowd *crowd, size_t from, clk_ns now)
{
    struct limit_told told;
    size_t at = 0;
    bool any = limit_tell(&crowd->tables[from], &at, now, &told);
    crowd->tells[from] = any ? now + LIMIT_TELL : CLK_NEVER;
    for (size_t to = 0; to < crowd->count && any && told.key != 0; to++) {
        if (to != from && !rnd_chance_ppm(&crowd->rnd, 100000)) {
            crowd->news[from][to].told = told;
            crowd->news[from][to].at = now + 1 + rnd_below(&crowd->rnd, CLK_MS(300));
        }
    }
}

/* The next that happens: somebody tells, or hears. Returns when; not after `end`. */
static clk_ns crowd_step(struct crowd *crowd, clk_ns end)
{
    size_t from = 0;
    size_t to = EDGES_MAX;
    clk_ns now = CLK_NEVER;
    for (size_t i = 0; i < crowd->count; i++) {
        if (crowd->tells[i] < now) {
            now = crowd->tells[i];
            from = i;
            to = EDGES_MAX;
        }
        for (size_t j = 0; j < crowd->count; j++) {
            if (crowd->news[i][j].at < now) {
                now = crowd->news[i][j].at;
                from = i;
                to = j;
            }
        }
    }
    if (now <= end && to == EDGES_MAX) {
        crowd_tell(crowd, from, now);
    } else if (now <= end) {
        const struct limit_told *told = &crowd->news[from][to].told;
        limit_hear(&crowd->tables[to], told, crowd->news[from][to].last, now);
        crowd->news[from][to].last = told->number;
        crowd->news[from][to].at = CLK_NEVER;
    }
    return now;
}

static void crowd_go_on(struct crowd *crowd, clk_ns end)
{
    while (crowd_step(crowd, end) <= end) {
    }
}

/* From one request a second to a thousand, or from one an hour. */
static struct limit_rate any_rate(struct rnd *rnd)
{
    static const clk_ns pers[] = {CLK_S(1), CLK_S(10), CLK_S(60), CLK_S(3600)};
    static const uint32_t limits[] = {1, 2, 5, 10, 100, 1000};
    return (struct limit_rate){.limit = limits[rnd_below(rnd, 6)],
                               .per = pers[rnd_below(rnd, 4)],
                               .burst = (uint32_t)rnd_below(rnd, 3) * (uint32_t)rnd_below(rnd, 20)};
}

/* A client that takes all that one edge alone would allow it, in bursts and evenly, from whichever
 * edge. */
static void who_keeps_to_the_rate_is_never_refused(void **state)
{
    (void)state;
    static struct crowd crowd;
    for (uint64_t seed = 0; seed < 500; seed++) {
        struct limit_bucket buckets[LIMIT_WAYS] = {{0}};
        struct limit_table alone = {.buckets = buckets, .count = LIMIT_WAYS};
        crowd_init(&crowd, seed, 1 + seed % EDGES_MAX);
        const struct limit_rate rate = any_rate(&crowd.rnd);
        clk_ns now = CLK_S(100);
        for (int i = 0; i < 2000; i++) {
            clk_ns wait = 0;
            if (rnd_chance_ppm(&crowd.rnd, 20000)) {
                now += rnd_below(&crowd.rnd, 20 * rate.per / rate.limit);
            }
            while (!limit_take(&alone, &rate, 1, now, &wait)) {
                now += wait;
            }
            crowd_go_on(&crowd, now);
            assert_true(crowd_take_any(&crowd, &rate, now));
        }
    }
}

/* Asks any edge, four times as often as the rate allows; returns how many it gets until then. */
static double ask_everywhere(struct crowd *crowd, const struct limit_rate *rate, clk_ns from,
                             clk_ns to)
{
    uint32_t taken = 0;
    for (clk_ns now = from; now < to; now += rnd_below(&crowd->rnd, rate->per / rate->limit / 2)) {
        crowd_go_on(crowd, now);
        taken += crowd_take_any(crowd, rate, now) ? 1 : 0;
    }
    return taken;
}

/* Before they have heard of each other each edge may give a burst, and what the rate allows in
 * LIMIT_LATE. Afterwards all together give what one would, and a twentieth more at most. */
static void who_asks_everywhere_gets_the_rate_once(void **state)
{
    (void)state;
    static struct crowd crowd;
    for (uint64_t seed = 0; seed < 200; seed++) {
        crowd_init(&crowd, seed, 1 + seed % EDGES_MAX);
        const struct limit_rate rate = any_rate(&crowd.rnd);
        const clk_ns interval = rate.per / rate.limit;
        const uint32_t burst = rate.burst > 0 ? rate.burst : rate.limit;
        const clk_ns half = 500 * interval > CLK_S(30) ? 500 * interval : CLK_S(30);
        const clk_ns start = CLK_S(100);
        const double share = (double)half / (double)interval;
        const double once = (double)crowd.count * (burst + (double)LIMIT_LATE / (double)interval);
        double first = ask_everywhere(&crowd, &rate, start, start + half);
        double second = ask_everywhere(&crowd, &rate, start + half, start + 2 * half);
        assert_true(first <= share + once);
        assert_true(second <= 1.05 * share);
        assert_true(second >= 0.8 * share); /* random requests miss some of a rate without bursts */
    }
}

/* asked[i] a second come to edge i. Returns what all together take in a second, in the end. */
static double take_together(const uint32_t asked[EDGES_MAX], uint32_t limit, double *first)
{
    static struct crowd crowd;
    const struct limit_rate rate = {.limit = limit, .per = CLK_S(1), .burst = 10};
    uint64_t taken = 0;
    uint64_t by_first = 0;
    crowd_init(&crowd, limit, 6);
    for (clk_ns now = CLK_S(100); now < CLK_S(130); now += CLK_MS(1)) {
        crowd_go_on(&crowd, now);
        for (size_t i = 0; i < crowd.count; i++) {
            bool comes = rnd_chance_ppm(&crowd.rnd, asked[i] * 1000);
            if (comes && crowd_take(&crowd, i, &rate, now) && now >= CLK_S(110)) {
                taken++;
                by_first += i == 0 ? 1 : 0;
            }
        }
    }
    *first = (double)by_first / 20;
    return (double)taken / 20;
}

static void all_edges_together_keep_the_limit_about(void **state)
{
    (void)state;
    static const uint32_t crowds[][EDGES_MAX] = {{300, 300, 300, 300, 300, 300},
                                                 {500, 0, 0, 0, 0, 0},
                                                 {500, 20, 20, 0, 0, 0},
                                                 {100, 50, 200, 0, 300, 10}};
    for (size_t i = 0; i < 4; i++) {
        double first = 0;
        double taken = take_together(crowds[i], 120, &first);
        assert_true(taken > 120 * 0.95 && taken < 120 * 1.05);
        assert_true(i != 1 || first > 119); /* who is alone has all of it */
    }
    double first = 0;
    static const uint32_t few[EDGES_MAX] = {10, 10, 10, 10, 10, 10};
    assert_true(take_together(few, 120, &first) > 55); /* below the limit nobody is refused */
}

/* A client that tries one edge after the other, every second or so, with a limit per minute: a
 * login that is guessed. Returns what it gets in three minutes beyond what one edge alone would
 * allow. */
static int guess_everywhere(uint64_t seed, uint32_t limit, size_t edges)
{
    static struct crowd crowd;
    struct limit_bucket buckets[LIMIT_WAYS] = {{0}};
    struct limit_table alone = {.buckets = buckets, .count = LIMIT_WAYS};
    const struct limit_rate rate = {.limit = limit, .per = CLK_S(60)};
    int more = 0;
    crowd_init(&crowd, seed, edges);
    for (clk_ns now = CLK_S(100); now < CLK_S(280); now += rnd_below(&crowd.rnd, CLK_S(2))) {
        clk_ns wait;
        crowd_go_on(&crowd, now);
        more += crowd_take_any(&crowd, &rate, now) ? 1 : 0;
        more -= limit_take(&alone, &rate, 1, now, &wait) ? 1 : 0;
    }
    return more;
}

static void a_limit_per_minute_is_not_multiplied_by_edges(void **state)
{
    (void)state;
    for (size_t edges = 1; edges <= 6; edges++) {
        for (uint64_t seed = 0; seed < 50; seed++) {
            int more = guess_everywhere(seed, 5, edges); /* than 19 or 20 */
            assert_true(more >= 0 && more <= (edges == 1 ? 0 : 3));
        }
    }
}

static void what_was_taken_elsewhere_counts_for_a_key_that_comes_later(void **state)
{
    (void)state;
    struct limit_bucket buckets[LIMIT_WAYS] = {{0}};
    struct limit_table table = {.buckets = buckets, .count = LIMIT_WAYS};
    const struct limit_rate rate = {.limit = 5, .per = CLK_S(60)};
    clk_ns now = CLK_S(100);
    clk_ns wait = 0;
    limit_hear(&table, &(struct limit_told){.key = 1, .taken = 48000, .number = 1}, 0, now);
    assert_true(limit_take(&table, &rate, 1, now, &wait));
    assert_false(limit_take(&table, &rate, 1, now, &wait));
    /* But takes no place from those that are in use here. */
    for (uint64_t key = 3; key <= 7; key += 2) {
        assert_true(limit_take(&table, &rate, key, now, &wait));
    }
    limit_hear(&table, &(struct limit_told){.key = 9, .taken = 60000, .number = 2}, 1, now);
    for (size_t i = 0; i < LIMIT_WAYS; i++) {
        assert_int_not_equal(buckets[i].key, 9);
    }
}

/* What is told of a second in which every key was asked once, and every eighth eight times. */
static size_t tell_all(struct limit_table *table, clk_ns now, size_t *full)
{
    const struct limit_rate rate = {.limit = 8, .per = CLK_S(3600)};
    struct limit_told told;
    size_t count = 0;
    clk_ns wait = 0;
    for (uint64_t key = 1; key < table->count; key += 2) {
        for (int i = 0; i < (key % 16 == 15 ? 8 : 1); i++) {
            (void)limit_take(table, &rate, key, now, &wait);
        }
    }
    *full = 0;
    for (size_t at = 0; limit_tell(table, &at, now, &told);) {
        count += told.taken > 0 ? 1 : 0;
        *full += told.taken >= 3600 * 1000 ? 1 : 0;
    }
    return count;
}

static void of_too_many_keys_those_near_their_limit_are_told(void **state)
{
    (void)state;

    enum {
        MANY = 4 * LIMIT_TOLD_MAX
    };

    static struct limit_bucket buckets[MANY];
    struct limit_table table = {.buckets = buckets, .count = MANY};
    size_t full = 0;
    assert_int_equal(tell_all(&table, CLK_S(100), &full), LIMIT_TOLD_MAX);
    assert_true(full < MANY / 16);
    for (clk_ns day = 1; day <= 5; day++) {
        (void)tell_all(&table, day * CLK_S(86400), &full);
    }
    assert_int_equal(full, MANY / 16);
}

/* However many say that they take requests, too, and however much. */
static void an_edge_always_has_some_part_of_a_rate(void **state)
{
    (void)state;
    struct limit_bucket buckets[LIMIT_WAYS] = {{0}};
    struct limit_table table = {.buckets = buckets, .count = LIMIT_WAYS};
    const struct limit_rate rate = {.limit = 1, .per = CLK_MS(1)};
    const struct limit_told told = {.key = 1, .taken = UINT32_MAX, .number = 1};
    clk_ns now = CLK_S(100);
    clk_ns wait = 0;
    assert_true(limit_take(&table, &rate, 1, now, &wait));
    for (int i = 0; i < 10000; i++) {
        limit_hear(&table, &told, 0, now);
    }
    for (int i = 0; i < 3; i++) {
        assert_false(limit_take(&table, &rate, 1, now, &wait));
        assert_in_range(wait, 1, CLK_MS(256));
        now += wait;
        assert_true(limit_take(&table, &rate, 1, now, &wait));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(beyond_the_limit_some_wait_and_the_rest_is_refused),
        cmocka_unit_test(the_largest_limit_of_a_node_is_no_small_one_of_its_edges),
        cmocka_unit_test(an_edge_always_has_some_part_of_a_rate),
        cmocka_unit_test(nobody_overtakes_those_who_wait),
        cmocka_unit_test(in_every_story_the_limits_hold_and_the_order_is_kept),
        cmocka_unit_test(a_burst_passes_at_once_and_then_the_rate),
        cmocka_unit_test(no_stretch_of_time_gets_more_than_its_share),
        cmocka_unit_test(when_it_is_full_the_one_that_is_due_first_is_forgotten),
        cmocka_unit_test(who_keeps_to_the_rate_is_never_refused),
        cmocka_unit_test(who_asks_everywhere_gets_the_rate_once),
        cmocka_unit_test(all_edges_together_keep_the_limit_about),
        cmocka_unit_test(a_limit_per_minute_is_not_multiplied_by_edges),
        cmocka_unit_test(what_was_taken_elsewhere_counts_for_a_key_that_comes_later),
        cmocka_unit_test(of_too_many_keys_those_near_their_limit_are_told),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
