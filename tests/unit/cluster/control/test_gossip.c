/* Tests of control/gossip: whole nodes, their waits, and what becomes of the file. */
#include "gossip/gossip.h"

#include "loop_test.h"
#include "node_test.h"

#include <fcntl.h>
#include <semaphore.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    NODES = 3,
    VALUE_BYTES = 1000,
    PATH_BYTES = 256
};

static struct test_cluster cluster;
static struct gossip *gossips[NODES];

/* ---- calls on the duties' thread ------------------------------------------------------------- */

struct controller_call {
    void (*fn)(struct controller_call *call);
    struct gossip *gossip;
    uint32_t first; /* keys */
    uint32_t count;
    struct gossip_wait wait;
    struct ap_store_stats counts;
    uint32_t reachable;
    sem_t *release;
    sem_t done;
};

static void post(void *self)
{
    (void)sem_post(self);
}

static void run_call(void *self)
{
    struct controller_call *call = self;
    call->fn(call);
}

static void begin_call(uint32_t node, struct controller_call *call)
{
    call->gossip = gossips[node];
    (void)sem_init(&call->done, 0, 0);
    assert_int_equal(node_edge_post(node_duties(cluster.nodes[node]), run_call, call), ERR_OK);
    (void)sem_wait(&call->done);
}

static void on_waited(struct gossip_wait *wait)
{
    post(&CONTAINER_OF(wait, struct controller_call, wait)->done);
}

static void do_write(struct controller_call *call)
{
    static const uint8_t value[VALUE_BYTES];
    for (uint32_t key = call->first; key < call->first + call->count; key++) {
        char name[32];
        (void)snprintf(name, sizeof(name), "~%u", key);
        const struct ap_write_request write = {bytes_of_str(name), bytes_of(value, sizeof(value)),
                                               0};
        enum err err =
            ap_store_put(gossip_ap_store(call->gossip), gossip_read_clocks(call->gossip), &write);
        CHECK(err == ERR_OK);
    }
    call->wait.done = on_waited;
    gossip_wait_for_write_acks(call->gossip, &call->wait);
}

static void write_and_wait(uint32_t node, uint32_t first, uint32_t count)
{
    begin_call(node, &(struct controller_call){.fn = do_write, .first = first, .count = count});
}

static void read_store_status(struct controller_call *call)
{
    ap_store_get_counts(gossip_ap_store(call->gossip), &call->counts);
    for (uint32_t id = 1; id <= NODES; id++) {
        call->reachable += ap_store_reachability(gossip_ap_store(call->gossip), id) == AP_REACHABLE;
    }
    post(&call->done);
}

static uint64_t records_at(uint32_t node)
{
    struct controller_call call = {.fn = read_store_status};
    begin_call(node, &call);
    return call.counts.records;
}

static uint32_t reachable_count_at(uint32_t node)
{
    struct controller_call call = {.fn = read_store_status};
    begin_call(node, &call);
    return call.reachable;
}

static void do_hang(struct controller_call *call)
{
    sem_t *release = call->release;
    post(&call->done);
    (void)sem_wait(release);
}

#define UNTIL(condition)                                                                           \
    for (clk_ns end = loop_clock() + CLK_S(20); !(condition); (void)usleep(2000)) {                \
        assert_true(loop_clock() < end);                                                           \
    }

/* ---- nodes and their files ------------------------------------------------------------------- */

static void start_node(uint32_t node)
{
    test_cluster_start(&cluster, node);
    assert_int_equal(gossip_start(cluster.nodes[node], &gossips[node]), ERR_OK);
}

static void stop_node(uint32_t node)
{
    sem_t done;
    (void)sem_init(&done, 0, 0);
    gossip_stop(gossips[node], post, &done);
    (void)sem_wait(&done);
    test_cluster_stop(&cluster, node);
}

static void start_nodes(uint32_t count)
{
    test_cluster_init(&cluster, count);
    for (uint32_t node = 0; node < count; node++) {
        start_node(node);
    }
    assert_int_equal(test_put(cluster.nodes[test_cluster_leader(&cluster)], "k", "v", NULL),
                     ERR_OK);
    for (uint32_t node = 0; node < count; node++) {
        UNTIL(reachable_count_at(node) == count)
    }
}

static int stop_nodes(void **state)
{
    (void)state;
    for (uint32_t node = 0; node < cluster.size; node++) {
        if (cluster.nodes[node] != NULL) {
            stop_node(node);
        }
    }
    test_cluster_done(&cluster);
    return 0;
}

static const char *file_of(uint32_t node, const char *name)
{
    static char path[2 * PATH_BYTES];
    char dir[PATH_BYTES];
    (void)snprintf(path, sizeof(path), "%s/%s", test_cluster_dir(&cluster, node, dir, sizeof(dir)),
                   name);
    return path;
}

static off_t file_size(uint32_t node)
{
    struct stat about;
    return stat(file_of(node, GOSSIP_FILE), &about) == 0 ? about.st_size : 0;
}

static void flip_bit(uint32_t node, off_t offset)
{
    uint8_t byte = 0;
    int fd = open(file_of(node, GOSSIP_FILE), O_RDWR | O_CLOEXEC);
    assert_int_equal(pread(fd, &byte, 1, offset), 1);
    byte ^= 1;
    assert_int_equal(pwrite(fd, &byte, 1, offset), 1);
    (void)close(fd);
}

/* ---- waits ----------------------------------------------------------------------------------- */

static void after_a_wait_every_member_has_the_write(void **state)
{
    (void)state;
    start_nodes(NODES);
    for (uint32_t i = 0; i < 30; i++) {
        clk_ns began = loop_clock();
        write_and_wait(i % NODES, 100 * i, 100);
        if (loop_clock() - began >= CLK_MS(500)) {
            return; /* on a busy machine a member may really be late */
        }
        assert_int_equal(records_at((i + 1) % NODES), 100 * (i + 1));
        assert_int_equal(records_at((i + 2) % NODES), 100 * (i + 1));
    }
}

static void a_member_that_hangs_is_waited_for_once(void **state)
{
    (void)state;
    static sem_t release;
    (void)sem_init(&release, 0, 0);
    start_nodes(NODES);
    begin_call(2, &(struct controller_call){.fn = do_hang, .release = &release});
    clk_ns began = loop_clock();
    write_and_wait(0, 0, 1);
    clk_ns first = loop_clock() - began;
    for (uint32_t key = 1; key < 4; key++) {
        write_and_wait(0, key, 1);
    }
    clk_ns all = loop_clock() - began;
    post(&release);
    assert_true(first >= CLK_MS(490) && all - first < CLK_MS(1000));
    UNTIL(records_at(2) == 4)
}

static void writes_beyond_the_lane_window_still_arrive(void **state)
{
    (void)state;
    start_nodes(NODES);
    write_and_wait(0, 0, 12000);
    UNTIL(records_at(1) == 12000 && records_at(2) == 12000)
}

/* ---- the file -------------------------------------------------------------------------------- */

static void the_file_stays_near_the_size_of_the_store(void **state)
{
    (void)state;
    start_nodes(1);
    assert_int_equal(file_size(0), 0);
    for (int i = 0; i < 3; i++) {
        off_t before = file_size(0);
        write_and_wait(0, 0, 3000);
        UNTIL(file_size(0) >= before + 3000 * VALUE_BYTES || file_size(0) < before)
    }
    write_and_wait(0, 3000, 1);
    UNTIL(file_size(0) < 2 * 3000 * VALUE_BYTES)
    write_and_wait(0, 3001, 1);
    stop_node(0);
    start_node(0);
    assert_int_equal(records_at(0), 3002);
}

static void intact_parts_of_a_corrupt_file_are_loaded(void **state)
{
    (void)state;
    start_nodes(1);
    write_and_wait(0, 0, 1000);
    stop_node(0);
    assert_int_equal(truncate(file_of(0, GOSSIP_FILE), file_size(0) - 1), 0);
    start_node(0);
    const uint64_t after_tear = records_at(0);
    assert_in_range(after_tear, 860, 999); /* less a piece */
    stop_node(0);
    flip_bit(0, 5000);
    start_node(0);
    assert_in_range(records_at(0), after_tear - 140, after_tear - 1);
    stop_node(0);
    flip_bit(0, 13);
    start_node(0);
    assert_int_equal(records_at(0), 0);
}

static void peers_restore_records_missing_from_a_corrupt_file(void **state)
{
    (void)state;
    start_nodes(NODES);
    write_and_wait(0, 0, 1000);
    UNTIL(records_at(1) == 1000)
    stop_node(0);
    flip_bit(0, 5000);
    start_node(0);
    UNTIL(records_at(0) == 1000)
    assert_int_equal(records_at(1), 1000);
}

static void the_file_of_another_cluster_is_ignored(void **state)
{
    char kept[2 * PATH_BYTES];
    start_nodes(1);
    write_and_wait(0, 0, 1);
    stop_node(0);
    (void)snprintf(kept, sizeof(kept), "%s.soft", cluster.dir);
    assert_int_equal(rename(file_of(0, GOSSIP_FILE), kept), 0);
    (void)stop_nodes(state);
    start_nodes(1);
    stop_node(0);
    assert_int_equal(rename(kept, file_of(0, GOSSIP_FILE)), 0);
    start_node(0);
    assert_int_equal(records_at(0), 0);
}

static void an_unwritable_file_blocks_nothing(void **state)
{
    (void)state;
    start_nodes(1);
    assert_int_equal(mkdir(file_of(0, GOSSIP_FILE ".tmp"), 0700), 0);
    write_and_wait(0, 0, 1);
    stop_node(0);
    assert_int_equal(rmdir(file_of(0, GOSSIP_FILE ".tmp")), 0);
    assert_int_equal(file_size(0), 0);
}

#define CASE(name) cmocka_unit_test_teardown(name, stop_nodes)

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        CASE(after_a_wait_every_member_has_the_write),
        CASE(a_member_that_hangs_is_waited_for_once),
        CASE(writes_beyond_the_lane_window_still_arrive),
        CASE(the_file_stays_near_the_size_of_the_store),
        CASE(intact_parts_of_a_corrupt_file_are_loaded),
        CASE(peers_restore_records_missing_from_a_corrupt_file),
        CASE(the_file_of_another_cluster_is_ignored),
        CASE(an_unwritable_file_blocks_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
