/* Tests of node/lanes between nodes that have nothing but peers and edges, in one loop. */
#include "lanes/lanes.h"

#include "crc/crc32c.h"
#include "lanes_receiver.h"
#include "log/log.h"
#include "loop_test.h"
#include "mem/mem.h"
#include "peers_net.h"

#include <sys/socket.h>
#include <unistd.h>

static const struct peers_cfg TWO_EDGES = {.lanes = 2};

static struct lanes *edge_of(const struct net *net, raft_node_id node, uint32_t edge)
{
    return net->ends[node]->edges[edge];
}

/* Whether the edge can send there; tells nobody anything, for nobody hears news. */
static bool can_send(const struct net *net, raft_node_id node, uint32_t edge, raft_node_id to)
{
    return lanes_send(edge_of(net, node, edge), (struct lanes_node_thread_address){to, 0},
                      LANES_BROADCAST, (struct bytes){0}) == ERR_OK;
}

static struct net *net_with_lanes(void)
{
    struct net *net = net_new(2, &TWO_EDGES);
    LOOP_UNTIL(net->loop, can_send(net, 1, 0, 2) && can_send(net, 1, 1, 2) &&
                              can_send(net, 2, 0, 1) && can_send(net, 2, 1, 1));
    return net;
}

static void every_edge_reaches_every_edge(void **state)
{
    (void)state;
    struct net *net = net_with_lanes();
    struct lane_receiver ears[2][2];
    for (uint32_t i = 0; i < 4; i++) {
        receiver_init(&ears[i / 2][i % 2], edge_of(net, i / 2 + 1, i % 2), LANES_LEASE);
    }
    for (uint32_t i = 0; i < 8; i++) {
        raft_node_id from = i / 4 + 1;
        const struct lanes_node_thread_address to = {3 - from, i % 2};
        struct lane_receiver *receiver = &ears[to.node - 1][to.edge];
        uint32_t next = receiver->next;
        assert_int_equal(
            send_numbered_message(edge_of(net, from, i / 2 % 2), to, LANES_LEASE, next, 100),
            ERR_OK);
        LOOP_UNTIL(net->loop, receiver->next == next + 1);
        assert_int_equal(receiver->from.node, from);
        assert_int_equal(receiver->from.edge, i / 2 % 2);
        assert_int_equal(receiver->len, 100);
    }
    const struct lanes_node_thread_address controller_thread = {2, LANES_CONTROLLER_THREAD};
    assert_int_equal(
        send_numbered_message(edge_of(net, 1, 0), controller_thread, LANES_LEASE, 2, 5), ERR_OK);
    const struct lanes_node_thread_address nobody = {2, 9};
    assert_int_equal(send_numbered_message(edge_of(net, 1, 0), nobody, LANES_LEASE, 9, 5), ERR_OK);
    LOOP_UNTIL(net->loop, ears[1][1].next == 3);
    net_free(net);
}

/* Node 1 has one edge, node 2 three: each has a lane of its own for what it sends. */
static void nodes_may_have_different_numbers_of_edges(void **state)
{
    (void)state;
    struct net *net = mem_alloc(sizeof(*net));
    net->loop = test_loop();
    (void)end_new(net, 2);
    (void)end_new(net, 1);
    end_start(net->ends[2], &(struct peers_cfg){.lanes = 3});
    end_start(net->ends[1], &(struct peers_cfg){.lanes = 1});
    LOOP_UNTIL(net->loop, can_send(net, 1, 0, 2));
    for (uint32_t i = 0; i < 3; i++) {
        LOOP_UNTIL(net->loop, can_send(net, 2, i, 1));
    }
    struct lane_receiver ears[2];
    receiver_init(&ears[0], edge_of(net, 1, 0), LANES_REQUEST);
    receiver_init(&ears[1], edge_of(net, 2, 2), LANES_REQUEST);
    const struct lanes_node_thread_address there = {2, 2};
    const struct lanes_node_thread_address here = {1, 0};
    assert_int_equal(send_numbered_message(edge_of(net, 1, 0), there, LANES_REQUEST, 0, 4), ERR_OK);
    assert_int_equal(send_numbered_message(edge_of(net, 2, 2), here, LANES_REQUEST, 0, 4), ERR_OK);
    LOOP_UNTIL(net->loop, ears[0].next == 1 && ears[1].next == 1);
    assert_int_equal(ears[0].from.edge, 2);
    net_free(net);
}

static void a_node_without_lanes_is_not_dialled(void **state)
{
    (void)state;
    struct net *net = mem_alloc(sizeof(*net));
    net->loop = test_loop();
    (void)end_new(net, 2);
    (void)end_new(net, 1);
    end_start(net->ends[2], &NO_LIMITS);
    end_start(net->ends[1], &TWO_EDGES);
    LOOP_UNTIL(net->loop, both_up(net, 1, 2));
    LOOP_UNTIL(net->loop, send_bulk(net->ends[1], 2, (struct bytes){0}));
    LOOP_UNTIL(net->loop, net->ends[2]->frames[PEERS_BULK] == 1);
    assert_int_equal(lanes_send(edge_of(net, 1, 0), (struct lanes_node_thread_address){2, 0},
                                LANES_BROADCAST, (struct bytes){0}),
                     ERR_CLOSED);
    struct peers_status status;
    assert_int_equal(peers_status_get(net->ends[2]->peers, 1, &status), ERR_OK);
    assert_string_equal(status.refused, "");
    net_free(net);
}

/* --- back-pressure --- */

static uint32_t fill(struct lanes *lanes, struct lanes_node_thread_address to,
                     enum lanes_message_kind kind, uint32_t first, size_t len)
{
    uint32_t next = first;
    while (send_numbered_message(lanes, to, kind, next, len) == ERR_OK) {
        next++;
        assert_true(next < 1000000);
    }
    assert_int_equal(send_numbered_message(lanes, to, kind, next, len), ERR_FULL);
    return next;
}

static void a_full_lane_rejects_and_later_reports_writable(void **state)
{
    (void)state;
    struct net *net = net_with_lanes();
    struct lane_receiver sender;
    struct lane_receiver receiver;
    receiver_init(&sender, edge_of(net, 1, 0), LANES_LEASE);
    for (uint32_t edge = 0; edge < 2; edge++) { /* edge 1 is reached over a ring that is shorter */
        const struct lanes_node_thread_address to = {2, edge};
        receiver_init(&receiver, edge_of(net, 2, edge), LANES_LEASE);
        uint32_t next = 0;
        for (uint32_t round = 0; round < 3; round++) {
            sender.writable_calls = 0;
            next = fill(edge_of(net, 1, 0), to, LANES_LEASE, next, 1000);
            assert_true(next > 500);
            assert_true(can_send(net, 1, 0, 2)); /* the other kinds have their own room */
            LOOP_UNTIL(net->loop, sender.writable_calls == 1);
        }
        LOOP_UNTIL(net->loop, receiver.next == next);
    }
    net_free(net);
}

static void large_messages_arrive_whole_and_hold_nobody_up(void **state)
{
    (void)state;
    struct net *net = net_with_lanes();
    struct lane_receiver large;
    struct lane_receiver small;
    for (uint32_t edge = 0; edge < 2; edge++) {
        const struct lanes_node_thread_address to = {2, edge};
        size_t len = lanes_limits_of_message_kind(LANES_RESPONSE)->max;
        receiver_init(&large, edge_of(net, 2, edge), LANES_RESPONSE);
        receiver_init(&small, edge_of(net, 2, edge), LANES_LEASE);
        assert_int_equal(send_numbered_message(edge_of(net, 1, 0), to, LANES_RESPONSE, 0, len),
                         ERR_OK);
        assert_int_equal(send_numbered_message(edge_of(net, 1, 0), to, LANES_RESPONSE, 1, 10),
                         ERR_OK);
        for (uint32_t i = 0; i < 20; i++) {
            assert_int_equal(send_numbered_message(edge_of(net, 1, 0), to, LANES_LEASE, i, 100),
                             ERR_OK);
            LOOP_UNTIL(net->loop, small.next == i + 1);
            assert_int_equal(large.next, 0);
        }
        LOOP_UNTIL(net->loop, large.next == 2); /* the second was behind the first */
        assert_int_equal(large.longest, len);
        assert_int_equal(large.last, 9);
    }
    net_free(net);
}

static void both_directions_are_busy_at_once(void **state)
{
    (void)state;

    enum {
        ROUNDS = 300,
        BURST = 100
    };
    struct net *net = net_with_lanes();
    struct lane_receiver ears[2];
    receiver_init(&ears[0], edge_of(net, 1, 0), LANES_LEASE);
    receiver_init(&ears[1], edge_of(net, 2, 0), LANES_LEASE);
    uint32_t sent[2] = {0};
    for (uint32_t round = 0; round < ROUNDS; round++) {
        for (uint32_t i = 0; i < 2 * BURST; i++) {
            const struct lanes_node_thread_address to = {2 - i % 2, 0};
            enum err err = send_numbered_message(edge_of(net, 1 + i % 2, 0), to, LANES_LEASE,
                                                 sent[i % 2], 4 + i * 37 % 900);
            assert_true(err == ERR_OK || err == ERR_FULL);
            sent[i % 2] += err == ERR_OK ? 1 : 0;
        }
        loop_turn(net->loop, 0);
    }
    LOOP_UNTIL(net->loop, ears[1].next == sent[0] && ears[0].next == sent[1]);
    assert_true(sent[0] > BURST && sent[1] > BURST);
    net_free(net);
}

/* --- ends --- */

static void senders_are_notified_when_a_node_is_lost(void **state)
{
    (void)state;
    struct net *net = net_with_lanes();
    struct lane_receiver sender;
    struct lane_receiver receiver;
    const struct lanes_node_thread_address to = {2, 0};
    receiver_init(&sender, edge_of(net, 1, 0), LANES_RESPONSE);
    assert_int_equal(send_numbered_message(edge_of(net, 1, 0), to, LANES_RESPONSE, 0, 1024 * 1024),
                     ERR_OK);
    loop_turn(net->loop, 0);
    end_stop(net->ends[2]);
    LOOP_UNTIL(net->loop, sender.losses == 1);
    assert_int_equal(send_numbered_message(edge_of(net, 1, 0), to, LANES_RESPONSE, 0, 10),
                     ERR_CLOSED);
    end_start(net->ends[2], &TWO_EDGES);
    receiver_init(&receiver, edge_of(net, 2, 0), LANES_RESPONSE);
    LOOP_UNTIL(net->loop, can_send(net, 1, 0, 2));
    assert_int_equal(send_numbered_message(edge_of(net, 1, 0), to, LANES_RESPONSE, 0, 10), ERR_OK);
    LOOP_UNTIL(net->loop, receiver.next == 1);
    assert_int_equal(receiver.len, 10);
    assert_int_equal(sender.losses, 1);
    net_free(net);
}

/* Whichever side it ends on, the one that dials makes another one. */
static void a_closed_lane_is_reconnected(void **state)
{
    (void)state;
    struct net *net = net_with_lanes();
    for (raft_node_id node = 1; node <= 2; node++) {
        struct lane_receiver receiver;
        receiver_init(&receiver, edge_of(net, 3 - node, 0), LANES_REQUEST);
        lanes_drop(edge_of(net, node, 0), 3 - node);
        assert_false(can_send(net, node, 0, 3 - node));
        LOOP_UNTIL(net->loop, receiver.losses == 1);
        LOOP_UNTIL(net->loop, can_send(net, 1, 0, 2) && can_send(net, 2, 0, 1));
        lanes_set_handler(edge_of(net, 3 - node, 0), LANES_REQUEST, NULL);
    }
    assert_int_equal(net->ends[1]->downs[2], 0);
    net_free(net);
}

/* --- what no node says --- */

struct hostile {
    struct loop *loop;
    struct lanes *lanes;
    struct lane_receiver receiver;
    int fd;
    bool closed;
};

static bool on_lost(void *self, raft_node_id node, uint64_t ticket)
{
    struct hostile *hostile = self;
    assert_int_equal(node, 5);
    assert_int_equal(ticket, 7);
    hostile->closed = true;
    return true;
}

static void ignore(void *self)
{
    (void)self;
}

/* One edge, and a lane whose other end is the test's. */
static void hostile_open(struct hostile *hostile)
{
    *hostile = (struct hostile){.loop = test_loop()};
    const struct lanes_cfg cfg = {
        .loop = hostile->loop, .node = 4, .self = hostile, .lost = on_lost};
    int fds[2];
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds), 0);
    hostile->fd = fds[1];
    hostile->lanes = lanes_new(&cfg);
    lanes_meet(&hostile->lanes, 1);
    receiver_init(&hostile->receiver, hostile->lanes, LANES_LEASE);
    const struct peers_lane lane = {
        .node = 5, .level = 2, .dialled = true, .ticket = 7, .fd = fds[0]};
    lanes_take(hostile->lanes, &lane);
}

static void hostile_close(struct hostile *hostile)
{
    lanes_close(hostile->lanes, ignore, NULL);
    LOOP_UNTIL(hostile->loop, loop_active_count(hostile->loop) == 0);
    lanes_free(hostile->lanes);
    loop_free(hostile->loop);
    (void)close(hostile->fd);
}

/* Says the bytes; they end the lane or not. */
static void send_raw_and_expect(const void *data, size_t len, bool ends, uint32_t received)
{
    struct hostile hostile;
    hostile_open(&hostile);
    raw_send(hostile.fd, data, len);
    LOOP_UNTIL(hostile.loop, hostile.closed || (!ends && hostile.receiver.next == received));
    assert_int_equal(hostile.closed, ends);
    assert_int_equal(hostile.receiver.next, received);
    hostile_close(&hostile);
}

/* A frame with one message; says how long it is. */
static size_t frame_of(uint8_t *dest, uint8_t kind, uint8_t flags, const void *body, uint32_t len)
{
    put_u32(dest, 8 + len);
    put_u32(dest + 8, len);
    dest[12] = kind;
    dest[13] = 0;
    dest[14] = 3;
    dest[15] = flags;
    memcpy(dest + 16, body, len);
    put_u32(dest + 4, crc32c(crc32c(0, dest, 4), dest + 8, 8 + len));
    return 16 + len;
}

static void malformed_input_closes_the_lane(void **state)
{
    (void)state;
    uint8_t frame[256];
    const uint8_t zero[64] = {0};
    size_t len = frame_of(frame, LANES_LEASE, 0, zero, 4);
    send_raw_and_expect(frame, len, false, 1);
    frame[16] ^= 1; /* its checksum is wrong */
    send_raw_and_expect(frame, len, true, 0);
    put_u32(frame, 16 * 1024); /* too long with its head */
    send_raw_and_expect(frame, len, true, 0);
    len = frame_of(frame, LANES_KINDS, 0, zero, 4);
    send_raw_and_expect(frame, len, true, 0);
    len = frame_of(frame, LANES_LEASE, 0, zero, 4);
    put_u32(frame + 8, 5); /* longer than the frame */
    put_u32(frame + 4, crc32c(crc32c(0, frame, 4), frame + 8, 12));
    send_raw_and_expect(frame, len, true, 0);
    const uint8_t credit[9] = {LANES_LEASE, 1}; /* for a byte that nobody has sent */
    len = frame_of(frame, LANES_INTERNAL, 0, credit, sizeof(credit));
    send_raw_and_expect(frame, len, true, 0);
}

/* Parts of a message that never ends, and more than the window: memory is bounded. */
static void exceeding_the_window_closes_the_lane(void **state)
{
    (void)state;
    size_t max = lanes_limits_of_message_kind(LANES_LEASE)->max;
    static uint8_t frames[64 * 1024];
    const uint8_t part[1024] = {0};
    size_t len = 0;
    for (size_t sent = 0; sent <= max; sent += sizeof(part)) {
        len += frame_of(frames + len, LANES_LEASE, 1, part, sizeof(part));
    }
    send_raw_and_expect(frames, len, true, 0);
    frames[len - 1] = 0;
    send_raw_and_expect(frames, len - 16 - sizeof(part), false, 0);
}

/* --- who sends at the end of a turn --- */

struct late {
    struct loop_hook hook;
    struct hostile *edge;
    uint32_t next;
    bool due;
};

static void send_late(struct loop_hook *hook)
{
    struct late *late = CONTAINER_OF(hook, struct late, hook);
    if (late->due) {
        const struct lanes_node_thread_address to = {5, 0};
        late->due = false;
        assert_int_equal(
            send_numbered_message(late->edge->lanes, to, LANES_LEASE, late->next++, 100), ERR_OK);
    }
}

/* Until nothing is left to do but to wait. */
static void run_until_idle(struct loop *loop)
{
    for (int turn = 0; turn < 10; turn++) {
        loop_turn(loop, 0);
    }
}

/* As a node's edge does, whose hook comes after that of its lanes. What does not leave by itself
 * waits for the next second, and long before the last one has left the silent lane is given up. */
static void messages_sent_by_a_turn_hook_are_flushed(void **state)
{
    (void)state;
    struct hostile edge;
    struct late late = {.edge = &edge};
    uint8_t received[1024];
    hostile_open(&edge);
    loop_hook_add(edge.loop, &late.hook, send_late);
    for (int round = 0; round < 20; round++) {
        run_until_idle(edge.loop);
        late.due = true;
        loop_turn(edge.loop, 0);
        while (recv(edge.fd, received, sizeof(received), MSG_DONTWAIT) < 100) {
            assert_false(edge.closed);
            loop_turn(edge.loop, CLK_NEVER);
        }
    }
    loop_hook_remove(&late.hook);
    hostile_close(&edge);
}

int main(void)
{
    test_skip_without_backend();
    log_init(2, LOG_LEVEL_ERROR); /* nodes come and go */
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_edge_reaches_every_edge),
        WITH_SECRET(every_edge_reaches_every_edge),
        cmocka_unit_test(nodes_may_have_different_numbers_of_edges),
        cmocka_unit_test(a_node_without_lanes_is_not_dialled),
        cmocka_unit_test(a_full_lane_rejects_and_later_reports_writable),
        WITH_SECRET(a_full_lane_rejects_and_later_reports_writable),
        cmocka_unit_test(large_messages_arrive_whole_and_hold_nobody_up),
        WITH_SECRET(large_messages_arrive_whole_and_hold_nobody_up),
        cmocka_unit_test(both_directions_are_busy_at_once),
        WITH_SECRET(both_directions_are_busy_at_once),
        cmocka_unit_test(senders_are_notified_when_a_node_is_lost),
        WITH_SECRET(senders_are_notified_when_a_node_is_lost),
        cmocka_unit_test(a_closed_lane_is_reconnected),
        WITH_SECRET(a_closed_lane_is_reconnected),
        cmocka_unit_test(malformed_input_closes_the_lane),
        cmocka_unit_test(exceeding_the_window_closes_the_lane),
        cmocka_unit_test(messages_sent_by_a_turn_hook_are_flushed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
