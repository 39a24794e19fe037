/* Tests of node/lanes: between the edges of a node. */
#include "lanes/lanes.h"

#include "lanes_receiver.h"
#include "loop_test.h"

#include <pthread.h>

enum {
    SELF = 7,
    EDGES = 2,
    MANY = 100000
};

/* One edge and what it hedges of one kind. */
struct edge {
    struct lane_receiver receiver;
    struct loop *loop;
    struct lanes *lanes;
    uint32_t calls;
};

static void edges_new(struct edge edges[EDGES], bool one_loop)
{
    struct lanes *all[EDGES];
    for (uint32_t i = 0; i < EDGES; i++) {
        edges[i].loop = i > 0 && one_loop ? edges[0].loop : test_loop();
        const struct lanes_cfg cfg = {
            .loop = edges[i].loop, .node = SELF, .edge = i, .controller_thread = 1};
        edges[i].lanes = lanes_new(&cfg);
        receiver_init(&edges[i].receiver, edges[i].lanes, LANES_LEASE);
        edges[i].calls = 0;
        all[i] = edges[i].lanes;
    }
    lanes_meet(all, EDGES);
}

static void edges_free(struct edge edges[EDGES])
{
    for (uint32_t i = 0; i < EDGES; i++) {
        lanes_free(edges[i].lanes);
    }
    for (uint32_t i = 0; i < EDGES; i++) {
        if (i == 0 || edges[i].loop != edges[0].loop) {
            loop_free(edges[i].loop);
        }
    }
}

static enum err send_number(struct lanes *lanes, uint32_t edge, uint32_t number, size_t len)
{
    return send_numbered_message(lanes, (struct lanes_node_thread_address){SELF, edge}, LANES_LEASE,
                                 number, len);
}

static void messages_reach_every_edge_with_their_sender(void **state)
{
    (void)state;
    struct edge edges[EDGES];
    edges_new(edges, true);
    assert_int_equal(send_number(edges[0].lanes, 1, 0, 4), ERR_OK);
    assert_int_equal(edges[1].receiver.next, 0); /* never inside of the call */
    LOOP_UNTIL(edges[0].loop, edges[1].receiver.next == 1);
    assert_int_equal(edges[1].receiver.from.node, SELF);
    assert_int_equal(edges[1].receiver.from.edge, 0);
    assert_int_equal(send_number(edges[1].lanes, LANES_CONTROLLER_THREAD, 1, 10), ERR_OK);
    LOOP_UNTIL(edges[0].loop, edges[1].receiver.next == 2);
    assert_int_equal(edges[1].receiver.from.edge, 1);
    assert_int_equal(edges[1].receiver.len, 10);
    assert_int_equal(edges[0].receiver.next, 0);
    edges_free(edges);
}

static void messages_without_a_handler_are_dropped(void **state)
{
    (void)state;
    struct edge edges[EDGES];
    edges_new(edges, true);
    lanes_set_handler(edges[1].lanes, LANES_LEASE, NULL);
    assert_int_equal(send_number(edges[0].lanes, 1, 0, 4), ERR_OK);
    assert_int_equal(send_number(edges[0].lanes, 0, 0, 4), ERR_OK);
    LOOP_UNTIL(edges[0].loop, edges[0].receiver.next == 1);
    assert_int_equal(edges[1].receiver.next, 0);
    edges_free(edges);
}

static void the_table_bounds_a_message(void **state)
{
    (void)state;
    struct edge edges[EDGES];
    edges_new(edges, true);
    size_t max = lanes_limits_of_message_kind(LANES_RESPONSE)->max;
    uint8_t *body = calloc(1, max + 1);
    assert_non_null(body);
    const struct lanes_node_thread_address to = {SELF, 1};
    lanes_set_handler(edges[1].lanes, LANES_RESPONSE, &edges[1].receiver.handler);
    assert_int_equal(lanes_send(edges[0].lanes, to, LANES_RESPONSE, bytes_of(body, max + 1)),
                     ERR_TOO_LARGE);
    body[max - 1] = 9;
    assert_int_equal(lanes_send(edges[0].lanes, to, LANES_RESPONSE, bytes_of(body, max)), ERR_OK);
    LOOP_UNTIL(edges[0].loop, edges[1].receiver.next == 1);
    assert_int_equal(edges[1].receiver.len, max);
    assert_int_equal(edges[1].receiver.last, 9);
    free(body);
    edges_free(edges);
}

/* Fills until it is refused; returns how many were taken. */
static uint32_t fill(struct edge edges[EDGES], uint32_t first, size_t len)
{
    uint32_t count = 0;
    while (send_number(edges[0].lanes, 1, first + count, len) == ERR_OK) {
        count++;
        assert_true(count < MANY);
    }
    return count;
}

static void a_blocked_sender_is_notified_once(void **state)
{
    (void)state;
    struct edge edges[EDGES];
    edges_new(edges, true);
    uint32_t count = fill(edges, 0, 100);
    assert_true(count > 100);
    LOOP_UNTIL(edges[0].loop, edges[0].receiver.writable_calls == 1);
    assert_int_equal(edges[1].receiver.next, count);
    assert_int_equal(send_number(edges[0].lanes, 1, count, 100), ERR_OK);
    LOOP_UNTIL(edges[0].loop, edges[1].receiver.next == count + 1);
    loop_turn(edges[0].loop, 0);
    assert_int_equal(edges[0].receiver.writable_calls, 1);
    edges_free(edges);
}

static void long_messages_are_bounded_too(void **state)
{
    (void)state;
    struct edge edges[EDGES];
    edges_new(edges, true);
    lanes_set_handler(edges[0].lanes, LANES_RESPONSE, &edges[0].receiver.handler);
    lanes_set_handler(edges[1].lanes, LANES_RESPONSE, &edges[1].receiver.handler);
    size_t len = 1024 * 1024;
    uint8_t *body = calloc(1, len);
    assert_non_null(body);
    uint32_t count = 0;
    const struct lanes_node_thread_address to = {SELF, 1};
    while (lanes_send(edges[0].lanes, to, LANES_RESPONSE, bytes_of(body, len)) == ERR_OK) {
        put_u32(body, ++count);
        assert_true(count < 100);
    }
    assert_true(count >= 4);
    LOOP_UNTIL(edges[0].loop, edges[0].receiver.writable_calls == 1);
    assert_int_equal(edges[1].receiver.next, count);
    assert_int_equal(lanes_send(edges[0].lanes, to, LANES_RESPONSE, bytes_of(body, len)), ERR_OK);
    free(body);
    edges_free(edges); /* with a long one that was not read */
}

static void count_call(void *self)
{
    ((struct edge *)self)->calls++;
}

static void calls_run_on_the_other_edge(void **state)
{
    (void)state;
    struct edge edges[EDGES];
    edges_new(edges, true);
    assert_int_equal(lanes_call(edges[0].lanes, 1, count_call, &edges[1]), ERR_OK);
    assert_int_equal(lanes_call(edges[0].lanes, 0, count_call, &edges[0]), ERR_OK);
    assert_int_equal(edges[0].calls + edges[1].calls, 0);
    LOOP_UNTIL(edges[0].loop, edges[0].calls == 1 && edges[1].calls == 1);
    edges_free(edges);
}

/* Two threads that send each other MANY messages as fast as they are taken. */
struct side {
    struct edge *edge;
    struct loop_hook hook;
    uint32_t number;
    uint32_t sent;
    bool waits;
};

static void send_more(struct loop_hook *hook)
{
    struct side *side = CONTAINER_OF(hook, struct side, hook);
    side->waits = side->waits && side->edge->receiver.writable_calls == 0;
    side->edge->receiver.writable_calls = 0;
    while (side->sent < MANY && !side->waits) {
        side->waits = send_number(side->edge->lanes, 1 - side->number, side->sent, 20) != ERR_OK;
        side->sent += side->waits ? 0 : 1;
    }
}

static void *run_side(void *argument)
{
    struct side *side = argument;
    loop_hook_add(side->edge->loop, &side->hook, send_more);
    loop_turn(side->edge->loop, 0);
    while (side->sent < MANY || side->edge->receiver.next < MANY) {
        loop_turn(side->edge->loop, CLK_S(10));
    }
    /* The other one may wait for room yet. */
    loop_turn(side->edge->loop, 0);
    loop_hook_remove(&side->hook);
    return NULL;
}

static void two_threads_get_everything_in_order(void **state)
{
    (void)state;
    struct edge edges[EDGES];
    edges_new(edges, false);
    struct side sides[EDGES];
    pthread_t threads[EDGES];
    for (uint32_t i = 0; i < EDGES; i++) {
        sides[i] = (struct side){.edge = &edges[i], .number = i};
        assert_int_equal(pthread_create(&threads[i], NULL, run_side, &sides[i]), 0);
    }
    for (uint32_t i = 0; i < EDGES; i++) {
        assert_int_equal(pthread_join(threads[i], NULL), 0);
        assert_int_equal(edges[i].receiver.next, MANY);
    }
    edges_free(edges);
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(messages_reach_every_edge_with_their_sender),
        cmocka_unit_test(messages_without_a_handler_are_dropped),
        cmocka_unit_test(the_table_bounds_a_message),
        cmocka_unit_test(a_blocked_sender_is_notified_once),
        cmocka_unit_test(long_messages_are_bounded_too),
        cmocka_unit_test(calls_run_on_the_other_edge),
        cmocka_unit_test(two_threads_get_everything_in_order),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
