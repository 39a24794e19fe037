/* Tests of control/news: three nodes with two edges each, and what they hear of each other. */
#include "broadcast/news_frame.h"

#include "check/check.h"
#include "loop_test.h"
#include "node_test.h"

#include <semaphore.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum {
    NODES = 3,
    EDGES = 2
};

static struct test_cluster cluster;

/* --- calls on any edge --- */

struct call {
    void (*fn)(struct call *call);
    struct node_edge *edge;
    const char *key;
    const char *value; /* put: NULL drops it */
    enum err err;
    char seen[NODES + 1][EDGES][32]; /* look: "node.edge=value " */
    char all[(NODES + 1) * EDGES * 32];
    sem_t done;
};

static void run(void *self)
{
    struct call *call = self;
    call->fn(call);
    (void)sem_post(&call->done);
}

static void on_edge(struct call *call, uint32_t node, uint32_t edge)
{
    call->edge = node_edge_at(cluster.nodes[node], edge);
    (void)sem_init(&call->done, 0, 0);
    assert_int_equal(node_edge_post(call->edge, run, call), ERR_OK);
    (void)sem_wait(&call->done);
    (void)sem_destroy(&call->done);
}

static void do_put(struct call *call)
{
    if (call->value == NULL) {
        news_drop(call->edge, NEWS_RATES, bytes_of_str(call->key));
    } else {
        call->err =
            news_put(call->edge, NEWS_RATES, bytes_of_str(call->key), bytes_of_str(call->value));
    }
}

static enum err put(uint32_t node, uint32_t edge, const char *key, const char *value)
{
    struct call call = {.fn = do_put, .key = key, .value = value};
    on_edge(&call, node, edge);
    return call.err;
}

static void note(void *context, const struct news_fact *fact)
{
    struct call *call = context;
    CHECK(fact->age < CLK_S(120));
    if (bytes_eq_str(fact->key, call->key)) {
        size_t len = strlen(call->seen[fact->node][fact->edge]);
        CHECK(len == 0); /* once only */
        (void)snprintf(call->seen[fact->node][fact->edge], sizeof(call->seen[0][0]), "%u.%u=%.*s ",
                       fact->node, fact->edge, BYTES_PRINT(fact->value));
    }
}

static void do_look(struct call *call)
{
    memset(call->seen, 0, sizeof(call->seen));
    news_each(call->edge, NEWS_RATES, note, call);
    size_t len = 0;
    for (uint32_t node = 1; node <= NODES; node++) {
        for (uint32_t edge = 0; edge < EDGES; edge++) {
            len += (size_t)snprintf(call->all + len, sizeof(call->all) - len, "%s",
                                    call->seen[node][edge]);
        }
    }
}

/* Until every edge hears exactly this under the key. */
static void all_hear(const char *key, const char *expected)
{
    for (uint32_t node = 0; node < NODES; node++) {
        for (uint32_t edge = 0; edge < EDGES && cluster.nodes[node] != NULL; edge++) {
            struct call call = {.fn = do_look, .key = key};
            int tries = 0;
            do {
                on_edge(&call, node, edge);
                (void)usleep(10000);
            } while (strcmp(call.all, expected) != 0 && tries++ < 1000);
            assert_string_equal(call.all, expected);
        }
    }
}

/* --- the cluster --- */

static void do_open(struct call *call)
{
    news_open(call->edge);
}

static void do_close(struct call *call)
{
    news_close(call->edge);
}

static void open_node(uint32_t node)
{
    test_cluster_start(&cluster, node);
    for (uint32_t edge = EDGES + 1; edge > 0; edge--) { /* the duties' first */
        struct call call = {.fn = do_open};
        on_edge(&call, node, edge - 1);
    }
}

static void close_node(uint32_t node)
{
    for (uint32_t edge = 0; edge <= EDGES; edge++) {
        struct call call = {.fn = do_close};
        on_edge(&call, node, edge);
    }
    test_cluster_stop(&cluster, node);
}

static int start(void **state)
{
    (void)state;
    test_cluster_init(&cluster, NODES);
    cluster.edge_count = EDGES;
    for (uint32_t node = 0; node < NODES; node++) {
        open_node(node);
    }
    return 0;
}

static int stop(void **state)
{
    (void)state;
    for (uint32_t node = 0; node < NODES; node++) {
        close_node(node);
    }
    test_cluster_done(&cluster);
    return 0;
}

/* --- claims --- */

static void what_one_edge_says_every_edge_hears(void **state)
{
    (void)state;
    assert_int_equal(put(0, 1, "a", "x"), ERR_OK);
    all_hear("a", "1.1=x ");
    assert_int_equal(put(2, 0, "a", "y"), ERR_OK);
    assert_int_equal(put(0, 0, "a", "z"), ERR_OK);
    all_hear("a", "1.0=z 1.1=x 3.0=y ");
}

static void the_newest_value_counts_and_what_is_dropped_is_gone(void **state)
{
    (void)state;
    char value[16];
    for (int i = 0; i < 500; i++) {
        (void)snprintf(value, sizeof(value), "%d", i);
        assert_int_equal(put(1, 1, "b", value), ERR_OK);
    }
    all_hear("b", "2.1=499 ");
    (void)put(1, 1, "b", NULL);
    all_hear("b", "");
}

static void a_node_that_stops_says_nothing_and_hears_all_when_it_is_back(void **state)
{
    (void)state;
    assert_int_equal(put(0, 0, "c", "stays"), ERR_OK);
    assert_int_equal(put(2, 1, "c", "goes"), ERR_OK);
    all_hear("c", "1.0=stays 3.1=goes ");
    close_node(2);
    all_hear("c", "1.0=stays ");
    open_node(2);
    all_hear("c", "1.0=stays ");
}

/* A long key, another one for each number. */
static const char *long_key(char *key, int number)
{
    memset(key, 'k', 199);
    key[0] = (char)('a' + number / 16);
    key[1] = (char)('a' + number % 16);
    key[199] = '\0';
    return key;
}

static void too_much_is_refused_and_the_rest_goes_on(void **state)
{
    (void)state;
    char key[200];
    enum err err = ERR_OK;
    int count = 0;
    for (; count < 256 && err == ERR_OK; count++) {
        err = put(1, 0, long_key(key, count), "v");
    }
    assert_int_equal(err, ERR_FULL);
    assert_in_range(count, 100, 180);
    all_hear(long_key(key, 99), "2.0=v ");
    assert_int_equal(put(1, 0, key, "w"), ERR_OK); /* in place of the old one */
    all_hear(key, "2.0=w ");
}

static void in_a_frame_each_edge_speaks_once(void **state)
{
    (void)state;
    /* version, then for each edge: number, age, no facts */
    uint8_t frame[] = {1, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0};
    const struct news_look look = {.visit = NULL};
    assert_int_equal(news_frame_read(bytes_of(frame, sizeof(frame)), &look), ERR_OK);
    frame[7] = 0;
    assert_int_equal(news_frame_read(bytes_of(frame, sizeof(frame)), &look), ERR_BAD_INPUT);
    frame[7] = NODE_EDGES_MAX;
    assert_int_equal(news_frame_read(bytes_of(frame, sizeof(frame)), &look), ERR_BAD_INPUT);
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_one_edge_says_every_edge_hears),
        cmocka_unit_test(the_newest_value_counts_and_what_is_dropped_is_gone),
        cmocka_unit_test(a_node_that_stops_says_nothing_and_hears_all_when_it_is_back),
        cmocka_unit_test(too_much_is_refused_and_the_rest_goes_on),
        cmocka_unit_test(in_a_frame_each_edge_speaks_once),
    };
    return cmocka_run_group_tests(tests, start, stop);
}
