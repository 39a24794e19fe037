/* Tests of control/sessions: what becomes of sessions that no door looks after, or not yet. */
#include "sessions/sessions.h"

#include "check/check.h"
#include "loop_test.h"
#include "node_test.h"
#include "sessions/sessions_keep.h"
#include "suspicion/suspicion.h"
#include "tree/tree.h"

#include <semaphore.h>
#include <stdatomic.h>
#include <time.h>
#include <unistd.h>

enum {
    TIMEOUT_MS = 3000,
    CROWD = 10000 /* more than there is room for among the proposals */
};

static struct {
    struct test_cluster cluster;
    struct node_edge *edge;
    struct sessions *sessions;
    struct sessions_keep keep; /* of a door */
    struct node_watch watch;
    struct node_proposal proposal;
    struct session made;
    _Atomic uint64_t ended; /* the last one */
    _Atomic uint32_t end_count;
    _Atomic uint32_t due_count;
    _Atomic bool has_leases;
    sem_t done;
} world;

static void on_changed(struct node_watch *watch, const struct apply_change *change)
{
    (void)watch;
    if (change->deleted) {
        atomic_store(&world.ended, session_id_of_key(change->key));
        atomic_fetch_add(&world.end_count, 1);
    }
}

static bool on_due(struct sessions_keep *keep, uint64_t session)
{
    (void)keep;
    (void)session;
    atomic_fetch_add(&world.due_count, 1);
    return true;
}

static void begin(void *self)
{
    (void)self;
    world.watch.changed = on_changed;
    CHECK(node_watch_add(world.edge, &world.watch, TABLE_SESSIONS, (struct bytes){NULL, 0}, true) ==
          ERR_OK);
    sessions_keep_open(&world.keep, world.edge, sessions_held(world.sessions), on_due);
}

static void end(void *self)
{
    (void)self;
    sessions_keep_close(&world.keep);
    node_watch_remove(world.edge, &world.watch);
}

static void on_made(struct node_proposal *proposal, enum err err, const struct node_result *result)
{
    (void)proposal;
    CHECK(err == ERR_OK && result->verdict.err == ERR_OK);
    world.made.id = result->verdict.value;
    world.made.epoch = result->index;
    (void)sem_post(&world.done);
}

static void propose(void *self)
{
    (void)self;
    const struct node_call who = {.principal = BYTES_LITERAL("test")};
    struct buf body;
    buf_init(&body, 256);
    CHECK(session_open_encode(&world.made, &body) == ERR_OK);
    world.proposal.done = on_made;
    CHECK(node_propose(world.edge, &who, SESSION_CMD_OPEN, buf_bytes(&body), &world.proposal) ==
          ERR_OK);
    buf_done(&body);
}

static struct session open_session(struct node *node, uint32_t timeout_ms)
{
    world.made = (struct session){.node = node_config(node)->id, .timeout_ms = timeout_ms};
    test_on_edge(node, propose, NULL);
    assert_int_equal(sem_wait(&world.done), 0);
    return world.made;
}

static void hold(void *session)
{
    sessions_keep_put(&world.keep, session);
}

static void on_stopped(void *self)
{
    (void)self;
    (void)sem_post(&world.done);
}

/* One node with a door. */
static struct node *start_alone(void)
{
    test_cluster_init(&world.cluster, 1);
    test_cluster_start_all(&world.cluster);
    struct node *node = world.cluster.nodes[test_cluster_leader(&world.cluster)];
    (void)sem_init(&world.done, 0, 0);
    atomic_store(&world.end_count, 0);
    world.edge = node_edge_at(node, 0);
    assert_int_equal(sessions_start(node, &world.sessions), ERR_OK);
    test_on_edge(node, begin, NULL);
    return node;
}

static void finish(struct node *node)
{
    test_on_edge(node, end, NULL);
    sessions_stop(world.sessions, on_stopped, NULL);
    assert_int_equal(sem_wait(&world.done), 0);
    (void)sem_destroy(&world.done);
    test_cluster_done(&world.cluster);
}

/* Whoever makes a session takes it over a moment after the others have seen it. */
static void a_session_that_a_door_takes_over_late_does_not_end(void **state)
{
    (void)state;
    struct node *node = start_alone();
    struct session held = open_session(node, TIMEOUT_MS);
    struct session alone = open_session(node, TIMEOUT_MS + 200);
    clk_ns seen = loop_clock() + CLK_MS(1100); /* they are looked for every second */
    while (loop_clock() < seen) {
        (void)usleep(10000);
    }
    held.timeout_ms = 60000; /* its client is heard of */
    test_on_edge(node, hold, &held);
    while (atomic_load(&world.end_count) == 0) {
        (void)usleep(10000);
    }
    assert_true(atomic_load(&world.ended) == alone.id);
    finish(node);
}

/* As after a start of its node: nothing changes any more, and the leader has been there before. */
static void a_session_that_was_there_before_ends(void **state)
{
    (void)state;
    test_cluster_init(&world.cluster, 3);
    test_cluster_start_all(&world.cluster);
    uint32_t leader = test_cluster_leader(&world.cluster);
    struct node *node = world.cluster.nodes[leader == 0 ? 1 : 0];
    (void)sem_init(&world.done, 0, 0);
    atomic_store(&world.end_count, 0);
    world.edge = node_edge_at(node, 0);
    struct session before = open_session(node, TIMEOUT_MS);
    assert_int_equal(sessions_start(node, &world.sessions), ERR_OK);
    test_on_edge(node, begin, NULL);
    clk_ns until = loop_clock() + CLK_S(20) + CLK_MS(TIMEOUT_MS) * SUSPICION_SLOWDOWN;
    while (atomic_load(&world.end_count) == 0 && loop_clock() < until) {
        (void)usleep(10000);
    }
    assert_true(atomic_load(&world.ended) == before.id);
    finish(node);
}

static struct {
    struct loop_timer again;
    struct loop_timer word;
} still;

static void hear(struct loop_timer *timer)
{
    (void)timer;
    struct session heard = world.made;
    heard.timeout_ms = 60000;
    sessions_keep_put(&world.keep, &heard);
    (void)sem_post(&world.done);
}

/* What the client has said meanwhile is read after the timers that are due. */
static void stand_still_again(struct loop_timer *timer)
{
    (void)timer;
    (void)usleep(600000);
    loop_timer_set(node_edge_loop(world.edge), &still.word, loop_clock() + CLK_MS(1), hear);
}

static void stand_still(void *session)
{
    hold(session);
    (void)usleep((TIMEOUT_MS + 300) * 1000);
    loop_timer_set(node_edge_loop(world.edge), &still.again, loop_clock() + CLK_MS(50),
                   stand_still_again);
}

static void a_thread_that_stands_still_twice_ends_no_session(void **state)
{
    (void)state;
    struct node *node = start_alone();
    struct session session = open_session(node, TIMEOUT_MS);
    test_on_edge(node, stand_still, &session);
    assert_int_equal(sem_wait(&world.done), 0);
    (void)open_session(node, TIMEOUT_MS); /* comes after whatever was proposed before */
    assert_int_equal(atomic_load(&world.end_count), 0);
    finish(node);
}

static _Atomic uint64_t zxid_now;

static void on_zxid(struct node_reading *reading, enum err err,
                    const struct node_snapshot *snapshot)
{
    (void)reading;
    uint64_t zxid = 0;
    CHECK(err == ERR_OK && tree_zxid(snapshot->txn, snapshot->index, &zxid) == ERR_OK);
    atomic_store(&zxid_now, zxid);
}

static void look_at_zxid(void *self)
{
    (void)self;
    const struct node_call who = {.principal = BYTES_LITERAL("test")};
    struct node_reading reading = {.done = on_zxid};
    CHECK(node_read(world.edge, &who, NODE_STALE, &reading) == ERR_OK);
}

/* Its clients know a zxid of a cluster that was here before. */
static void zxids_begin_above_those_of_any_earlier_cluster(void **state)
{
    (void)state;
    struct node *node = start_alone();
    struct timespec wall;
    assert_int_equal(clock_gettime(CLOCK_REALTIME, &wall), 0);
    uint64_t wall_us = (uint64_t)wall.tv_sec * 1000000;
    clk_ns until = loop_clock() + CLK_S(20);
    while (atomic_load(&zxid_now) < wall_us - 60000000 && loop_clock() < until) {
        (void)usleep(10000);
        test_on_edge(node, look_at_zxid, NULL);
    }
    assert_in_range(atomic_load(&zxid_now), wall_us - 60000000, wall_us + 60000000);
    finish(node);
}

static void hold_crowd(void *self)
{
    (void)self;
    for (uint64_t id = 1; id <= CROWD; id++) {
        sessions_keep_put(&world.keep, &(struct session){.id = id, .epoch = 1});
    }
}

static void look_at_leases(void *self)
{
    (void)self;
    atomic_store(&world.has_leases, session_lease_next(&world.keep.leases) != CLK_NEVER);
}

static void many_that_are_due_at_once_end_at_the_first_attempt(void **state)
{
    (void)state;
    struct node *node = start_alone();
    clk_ns until = loop_clock() + CLK_S(60);
    atomic_store(&world.due_count, 0);
    test_on_edge(node, hold_crowd, NULL);
    do {
        (void)usleep(10000);
        test_on_edge(node, look_at_leases, NULL);
    } while (atomic_load(&world.has_leases) && loop_clock() < until);
    assert_false(atomic_load(&world.has_leases));
    assert_in_range(atomic_load(&world.due_count), CROWD, CROWD + CROWD / 10);
    finish(node);
}

static void hold_and_stall(void *session)
{
    hold(session);
    (void)usleep(400 * 1000);
}

/* Consul and ZooKeeper sessions share this tracker. After the stall, the suspicion clock stays slow
 * for 1.2 s. */
static void a_delay_of_the_node_extends_a_session(void **state)
{
    (void)state;
    struct node *node = start_alone();
    struct session session = open_session(node, 60000);
    const clk_ns start = loop_clock();
    session.timeout_ms = 200;
    test_on_edge(node, hold_and_stall, &session);
    while (atomic_load(&world.end_count) == 0) {
        assert_true(loop_clock() < start + CLK_S(50));
        (void)usleep(10000);
    }
    assert_true(loop_clock() >= start + CLK_MS(1200));
    finish(node);
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_session_that_a_door_takes_over_late_does_not_end),
        cmocka_unit_test(a_session_that_was_there_before_ends),
        cmocka_unit_test(a_thread_that_stands_still_twice_ends_no_session),
        cmocka_unit_test(a_delay_of_the_node_extends_a_session),
        cmocka_unit_test(many_that_are_due_at_once_end_at_the_first_attempt),
        cmocka_unit_test(zxids_begin_above_those_of_any_earlier_cluster),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
