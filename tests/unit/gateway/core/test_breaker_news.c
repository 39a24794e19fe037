/* Breakers that tell each other what they see: three nodes with two edges each, late and lost news.
 *
 * Each edge has a breaker of the same instance and sends it a request every few milliseconds.
 * Everybody hears of everybody else after up to 200 ms, or not at all. */
#include "breaker/breaker_news.h"
#include "test.h"

#include <string.h>

enum {
    NODES = 3,
    EDGES = 6,    /* two per node */
    LOST = 100000 /* of a million */
};

#define FOR_HOW_LONG CLK_S(3) /* news of somebody who is silent since */

struct letter {
    bool sent;
    bool says; /* false: it has nothing to say any more */
    struct breaker_said said;
    clk_ns arrives;
    clk_ns said_at; /* as it seems to the one who gets it */
};

struct edge {
    uint32_t node; /* 1.. */
    struct breaker breaker;
    clk_ns says_at;
    enum breaker_state said;
    struct letter on_the_way[EDGES]; /* from others */
    struct letter heard[EDGES];
    uint64_t passed; /* requests */
    uint64_t refused;
};

static struct {
    struct edge edges[EDGES];
    struct rnd rnd;
    clk_ns now;
    enum breaker_result result[NODES + 1]; /* what requests of a node come to */
    bool cut[NODES + 1];                   /* no news to or from this node */
    bool quiet[NODES + 1];                 /* no requests */
} world;

static struct breaker_now as_it_is(void)
{
    return (struct breaker_now){
        .cfg = &BREAKER_CFG_DEFAULT, .now = world.now, .rnd = &world.rnd, .may_open = true};
}

static void begin(uint64_t seed)
{
    memset(&world, 0, sizeof(world));
    rnd_init(&world.rnd, seed);
    world.now = CLK_S(1000);
    for (size_t i = 0; i < EDGES; i++) {
        world.edges[i].node = (uint32_t)(i / 2 + 1);
        breaker_init(&world.edges[i].breaker, BREAKER_ENDPOINT, world.now);
    }
}

static void set_all(enum breaker_result result)
{
    for (size_t node = 1; node <= NODES; node++) {
        world.result[node] = result;
    }
}

/* --- the lane --- */

static void say(struct edge *edge)
{
    if (world.now < edge->says_at && breaker_look(&edge->breaker, world.now) == edge->said) {
        return;
    }
    struct letter letter = {.sent = true};
    letter.says = breaker_say(&edge->breaker, world.now, &letter.said);
    edge->says_at = world.now + CLK_S(1);
    edge->said = (enum breaker_state)letter.said.state;
    for (size_t i = 0; i < EDGES; i++) {
        struct edge *to = &world.edges[i];
        bool cut = to->node != edge->node && (world.cut[to->node] || world.cut[edge->node]);
        if (to != edge && !cut && !rnd_chance_ppm(&world.rnd, LOST)) {
            letter.arrives = world.now + rnd_below(&world.rnd, CLK_MS(200));
            letter.said_at = letter.arrives;
            to->on_the_way[edge - world.edges] = letter;
        }
    }
}

static void hear(struct edge *edge)
{
    bool news = false;
    for (size_t i = 0; i < EDGES; i++) {
        struct letter *letter = &edge->on_the_way[i];
        if (letter->sent && letter->arrives <= world.now) {
            edge->heard[i] = *letter;
            letter->sent = false;
            news = true;
        }
    }
    if (!news) {
        return;
    }
    struct breaker_others others = {
        .self = {edge->node, (uint64_t)(edge - world.edges) + 1}}; /* the rank */
    for (size_t i = 0; i < EDGES; i++) {
        const struct letter *heard = &edge->heard[i];
        if (heard->says && world.now - heard->arrives < FOR_HOW_LONG) {
            const struct breaker_who who = {world.edges[i].node, i + 1};
            breaker_others_add(&others, &who, &heard->said, heard->said_at);
        }
    }
    const struct breaker_now now = as_it_is();
    (void)breaker_hear(&edge->breaker, &others, &now, CLK_S(6));
}

/* --- time --- */

static void ask(struct edge *edge)
{
    struct breaker *breaker = &edge->breaker;
    if (world.quiet[edge->node]) {
        return;
    }
    if (!breaker_may_pass(breaker, &BREAKER_CFG_DEFAULT, world.now, true)) {
        edge->refused++;
        return;
    }
    struct breaker_pass pass = breaker_enter(breaker);
    const struct breaker_now now = as_it_is();
    edge->passed++;
    (void)breaker_result(breaker, &pass, world.result[edge->node], &now);
}

static void run(clk_ns time)
{
    for (clk_ns end = world.now + time; world.now < end; world.now += CLK_MS(5)) {
        for (size_t i = 0; i < EDGES; i++) {
            if (rnd_chance_ppm(&world.rnd, 300000)) {
                ask(&world.edges[i]);
            }
            say(&world.edges[i]);
            hear(&world.edges[i]);
        }
    }
}

static size_t count_in(enum breaker_state state)
{
    size_t count = 0;
    for (size_t i = 0; i < EDGES; i++) {
        count += breaker_look(&world.edges[i].breaker, world.now) == state ? 1 : 0;
    }
    return count;
}

static uint64_t passed(void)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < EDGES; i++) {
        sum += world.edges[i].passed;
    }
    return sum;
}

/* --- claims --- */

static void who_opens_takes_the_others_with_it(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 50; seed++) {
        begin(seed);
        /* Only one node sends requests. */
        world.quiet[2] = true;
        world.quiet[3] = true;
        run(CLK_S(1));
        set_all(BREAKER_FAILED);
        run(CLK_MS(3500));
        assert_int_equal(count_in(BREAKER_OPEN), EDGES);
        assert_int_equal(world.edges[5].passed, 0);
    }
}

static void a_bad_link_ejects_an_instance_for_its_own_node_only(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 50; seed++) {
        begin(seed);
        run(CLK_S(1));
        world.result[2] = BREAKER_UNREACHED;
        for (int i = 0; i < 60; i++) {
            run(CLK_S(1));
            assert_int_equal(breaker_look(&world.edges[0].breaker, world.now), BREAKER_CLOSED);
            assert_int_equal(breaker_look(&world.edges[5].breaker, world.now), BREAKER_CLOSED);
        }
        assert_true(world.edges[2].refused > 0 && world.edges[3].refused > 0);
    }
}

static void what_two_nodes_cannot_reach_nobody_tries(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 50; seed++) {
        begin(seed);
        world.quiet[3] = true;
        run(CLK_S(1));
        set_all(BREAKER_UNREACHED);
        run(CLK_MS(3500));
        assert_int_equal(count_in(BREAKER_OPEN), EDGES);
    }
}

/* Who has only followed has not reached it: it is no reason to doubt who has tried. */
static void what_the_only_sender_cannot_reach_nobody_tries(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 50; seed++) {
        begin(seed);
        world.quiet[1] = world.quiet[2] = world.quiet[3] = true;
        run(CLK_S(1));
        world.quiet[1] = false;
        set_all(BREAKER_UNREACHED);
        run(CLK_MS(3500));
        assert_int_equal(count_in(BREAKER_OPEN), EDGES);
    }
}

static void one_probes_for_all_and_all_come_back_with_it(void **state)
{
    (void)state;
    uint64_t probes = 0;
    for (uint64_t seed = 0; seed < 100; seed++) {
        begin(seed);
        run(CLK_S(1));
        set_all(BREAKER_FAILED);
        run(CLK_S(4)); /* all are open now */
        uint64_t before = passed();
        run(CLK_S(26)); /* and try after 5, 15 and 35 s */
        probes += passed() - before;
        set_all(BREAKER_OK);
        run(CLK_S(30));
        assert_int_equal(count_in(BREAKER_CLOSED), EDGES);
        run(CLK_S(60));
        uint64_t refused = 0;
        for (size_t i = 0; i < EDGES; i++) {
            refused += world.edges[i].refused;
            world.edges[i].refused = 0;
        }
        assert_true(refused > 0);
        run(CLK_S(30));
        for (size_t i = 0; i < EDGES; i++) {
            assert_int_equal(world.edges[i].refused, 0); /* nobody is taken back by old news */
        }
    }
    /* Two periods: one each, but for lost news. Alone each edge would need one. */
    assert_in_range(probes, 200, 240);
}

/* What others still tell of the bad time opens nothing again. */
static void a_short_outage_ends_for_all_at_once_and_for_good(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 100; seed++) {
        begin(seed);
        set_all(BREAKER_FAILED);
        run(CLK_S(2));
        assert_int_equal(count_in(BREAKER_OPEN), EDGES);
        set_all(BREAKER_OK);
        for (int i = 0; i < 100 && count_in(BREAKER_CLOSED) == 0; i++) {
            run(CLK_MS(100));
        }
        run(CLK_MS(1300)); /* one letter may be lost */
        assert_in_range(count_in(BREAKER_CLOSED), EDGES - 1, EDGES);
        run(CLK_MS(1300));
        for (int i = 0; i < 120; i++) {
            assert_int_equal(count_in(BREAKER_CLOSED), EDGES);
            run(CLK_MS(100));
        }
    }
}

static void who_gets_no_requests_is_not_waited_for(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 50; seed++) {
        begin(seed);
        set_all(BREAKER_FAILED);
        run(CLK_S(2));
        world.quiet[2] = world.quiet[3] = true;
        run(CLK_S(1));
        set_all(BREAKER_OK);
        run(CLK_MS(4200)); /* 5.5 s at most, and some to tell */
        assert_int_equal(count_in(BREAKER_CLOSED), EDGES);
    }
}

static void without_news_each_judges_alone(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 20; seed++) {
        begin(seed);
        world.cut[1] = world.cut[2] = world.cut[3] = true;
        run(CLK_S(1));
        world.result[1] = BREAKER_FAILED;
        run(CLK_S(4));
        assert_int_equal(count_in(BREAKER_OPEN), 2);
        world.result[1] = BREAKER_OK;
        run(CLK_S(10));
        assert_int_equal(count_in(BREAKER_CLOSED), EDGES);
    }
}

/* Whatever happened before: a minute and a half after the last change all breakers are right. */
static void in_the_end_all_agree_with_the_truth(void **state)
{
    (void)state;
    for (uint64_t seed = 0; seed < 150; seed++) {
        begin(seed);
        for (int i = 0; i < 20; i++) {
            size_t node = 1 + rnd_below(&world.rnd, NODES);
            world.result[node] = (enum breaker_result)rnd_below(&world.rnd, BREAKER_RESULTS);
            node = 1 + rnd_below(&world.rnd, NODES);
            world.cut[node] = rnd_chance_ppm(&world.rnd, 300000);
            world.quiet[node] = rnd_chance_ppm(&world.rnd, 200000);
            run(rnd_below(&world.rnd, CLK_S(8)));
        }
        for (size_t node = 1; node <= NODES; node++) {
            world.cut[node] = world.quiet[node] = false;
        }
        bool well = seed % 2 == 0;
        set_all(well ? BREAKER_OK : BREAKER_FAILED);
        run(CLK_S(90));
        if (well) {
            assert_int_equal(count_in(BREAKER_CLOSED), EDGES);
        } else {
            assert_int_equal(count_in(BREAKER_CLOSED), 0);
        }
    }
}

/* The good results leave the window first, and then most of what is left are failures. But nobody
 * has asked since, and the service may be well again. */
static void old_results_open_nothing_without_a_new_failure(void **state)
{
    (void)state;
    static const struct breaker_who other = {2, 9};
    begin(1);
    struct breaker *breaker = &world.edges[0].breaker;
    breaker_init(breaker, BREAKER_SERVICE, world.now);
    for (int i = 0; i < 90; i++) {
        world.now += i == 60 ? CLK_S(4) : 0;
        struct breaker_pass pass = breaker_enter(breaker);
        const struct breaker_now now = as_it_is();
        assert_int_equal(breaker_result(breaker, &pass, i < 60 ? BREAKER_OK : BREAKER_FAILED, &now),
                         BREAKER_SAME);
    }
    struct breaker same = *breaker; /* that of another node, which has seen the same */
    for (int i = 0; i < 8; i++) {
        struct breaker_said said;
        struct breaker_others others = {.self = {1, 1}};
        world.now += CLK_S(1);
        assert_true(breaker_say(&same, world.now, &said));
        breaker_others_add(&others, &other, &said, world.now);
        const struct breaker_now now = as_it_is();
        assert_int_equal(breaker_hear(breaker, &others, &now, CLK_S(6)), BREAKER_SAME);
    }
    struct breaker_pass pass = breaker_enter(breaker);
    const struct breaker_now now = as_it_is();
    assert_int_equal(breaker_result(breaker, &pass, BREAKER_FAILED, &now), BREAKER_OPENED);
}

static void nobody_is_left_alone_for_ever_because_of_what_one_says(void **state)
{
    (void)state;
    begin(1);
    struct breaker *breaker = &world.edges[0].breaker;
    const struct breaker_who who = {2, 9};
    const struct breaker_said said = {
        .state = BREAKER_OPEN, .cause = BREAKER_BY_ANSWERS, .left = CLK_MS(UINT32_MAX)};
    struct breaker_others others = {.self = {1, 1}};
    world.now += CLK_S(1);
    breaker_others_add(&others, &who, &said, world.now);
    const struct breaker_now now = as_it_is();
    assert_int_equal(breaker_hear(breaker, &others, &now, CLK_S(6)), BREAKER_OPENED);
    assert_in_range(breaker_left(breaker, world.now), CLK_S(1), CLK_S(180));
}

static void what_is_said_survives_its_bytes(void **state)
{
    (void)state;
    static const uint8_t golden[BREAKER_SAID_BYTES] = {1, 0, 1, 3, 0xe8, 3, 0, 0, 0xd0, 7,
                                                       0, 0, 1, 0, 0,    0, 2, 0, 0,    0,
                                                       3, 0, 0, 0, 4,    0, 0, 0, 1};
    const struct breaker_said said = {.state = BREAKER_OPEN,
                                      .cause = BREAKER_BY_SILENCE,
                                      .trips = 3,
                                      .age = CLK_S(1),
                                      .left = CLK_S(2),
                                      .wanted = true,
                                      .results = {1, 2, 3, 4}};
    uint8_t bytes[BREAKER_SAID_BYTES];
    struct breaker_said read;
    breaker_said_encode(&said, bytes);
    assert_memory_equal(bytes, golden, sizeof(bytes));
    assert_int_equal(breaker_said_decode(bytes_of(bytes, sizeof(bytes)), &read), ERR_OK);
    assert_true(read.age == said.age && read.left == said.left && read.cause == said.cause &&
                read.results[3] == 4);
    assert_int_equal(breaker_said_decode(bytes_of(bytes, sizeof(bytes) - 1), &read), ERR_BAD_INPUT);
    assert_int_equal(breaker_said_decode(bytes_of(bytes, 29), &read), ERR_OK); /* of level 1 */
    bytes[0] = 3;
    assert_int_equal(breaker_said_decode(bytes_of(bytes, sizeof(bytes)), &read), ERR_BAD_INPUT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(who_opens_takes_the_others_with_it),
        cmocka_unit_test(a_bad_link_ejects_an_instance_for_its_own_node_only),
        cmocka_unit_test(what_two_nodes_cannot_reach_nobody_tries),
        cmocka_unit_test(what_the_only_sender_cannot_reach_nobody_tries),
        cmocka_unit_test(one_probes_for_all_and_all_come_back_with_it),
        cmocka_unit_test(a_short_outage_ends_for_all_at_once_and_for_good),
        cmocka_unit_test(who_gets_no_requests_is_not_waited_for),
        cmocka_unit_test(without_news_each_judges_alone),
        cmocka_unit_test(in_the_end_all_agree_with_the_truth),
        cmocka_unit_test(old_results_open_nothing_without_a_new_failure),
        cmocka_unit_test(nobody_is_left_alone_for_ever_because_of_what_one_says),
        cmocka_unit_test(what_is_said_survives_its_bytes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
