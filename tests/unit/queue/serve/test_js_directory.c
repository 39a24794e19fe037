/* An I/O thread's copy of the stream directory, on a real node. A key stands in for a stream. */
#include "jetstream_runtime/js_edge.h"
#include "kv/kv.h"
#include "loop_test.h"
#include "node_test.h"

#include <semaphore.h>
#include <unistd.h>

static sem_t step_done;
static int stream_reads;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
__typeof__(broker_set_stream_lookup) __wrap_broker_set_stream_lookup;
__typeof__(stream_directory_get) __wrap_stream_directory_get;

void __wrap_broker_set_stream_lookup(struct broker *broker, broker_stream_subjects_fn *lookup,
                                     void *self)
{
    (void)broker;
    (void)lookup;
    (void)self;
}

enum err __wrap_stream_directory_get(struct table_txn *txn, struct bytes name,
                                     struct stream_dir_entry *ret_entry)
{
    (void)txn;
    (void)ret_entry;
    stream_reads += bytes_eq_str(name, "new");
    return ERR_NOT_FOUND;
}

/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

static void ignore_homes(struct js_thread_state *edge)
{
    (void)edge;
}

static enum err find_new_key(void *unused, struct table_txn *txn)
{
    struct kv_record record;
    (void)unused;
    return kv_get(txn, BYTES_LITERAL("new"), &record);
}

/* An earlier change schedules the refresh, which runs before the loop delivers the next change. */
static void refresh_ahead_of_the_watch(void *node_edge)
{
    static const struct js_api_and_delivery_hooks hooks = {.homes_changed = ignore_homes};
    struct js_thread_state edge = {
        .hooks = &hooks, .node_edge = node_edge, .loop = node_edge_loop(node_edge)};
    struct node_watch *watch = &edge.directory.streams_watch;
    js_directory_open(&edge);
    node_watch_remove(node_edge, watch);
    CHECK_OK(node_watch_add(node_edge, watch, TABLE_KV, BYTES_LITERAL("new"), false));
    watch->changed(watch, &(struct apply_change){.key = BYTES_LITERAL("earlier")});
    (void)sem_post(&step_done);
    for (int left = 20000; node_peek(node_edge, 0, find_new_key, NULL) != ERR_OK; left--) {
        CHECK(left > 0);
        (void)usleep(1000);
    }
    edge.directory.refresh.run(&edge.directory.refresh);
    edge.closing = true;
    js_directory_close(&edge);
    (void)sem_post(&step_done);
}

static void a_refresh_reads_every_stream_that_its_snapshot_has_added(void **state)
{
    (void)state;
    struct test_cluster cluster;
    test_cluster_init(&cluster, 1);
    cluster.edge_count = 2;
    test_cluster_start_all(&cluster);
    assert_int_equal(test_put(cluster.nodes[0], "earlier", "1", NULL), ERR_OK);
    struct node_edge *edge = node_edge_at(cluster.nodes[0], 1);
    (void)sem_init(&step_done, 0, 0);
    assert_int_equal(node_edge_post(edge, refresh_ahead_of_the_watch, edge), ERR_OK);
    (void)sem_wait(&step_done);
    assert_int_equal(test_put(cluster.nodes[0], "new", "1", NULL), ERR_OK);
    (void)sem_wait(&step_done);
    test_cluster_done(&cluster);
    assert_int_equal(stream_reads, 1);
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_refresh_reads_every_stream_that_its_snapshot_has_added)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
