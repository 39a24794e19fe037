/* Tests what becomes of a snapshot that is being written when its node finds a state wrong. */
#include "engine/engine.h"
#include "loop_test.h"
#include "node_test.h"
#include "store/snapshot_file.h"

#include <limits.h>
#include <unistd.h>

enum {
    LOG_BYTES = 4096, /* between snapshots */
    PAUSE_US = 1000,
    PAUSES_MAX = 20000,
    META_GROUP = 1,
    OTHER_GROUP = 2
};

static struct {
    struct test_cluster cluster;
    struct engine_env env;
    struct engine_divergence divergence;
    atomic_bool is_divergence_due;
    atomic_bool has_diverged;
    raft_index index; /* of the snapshot */
    atomic_bool is_writing;
    struct snapshot_info written;
    atomic_bool is_written;
} world;

static bool becomes_true(const atomic_bool *flag)
{
    for (int i = 0; i < PAUSES_MAX && !*flag; i++) {
        (void)usleep(PAUSE_US);
    }
    return *flag;
}

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): the linker's names */
__typeof__(engine_open) __real_engine_open, __wrap_engine_open;
__typeof__(engine_turn) __real_engine_turn, __wrap_engine_turn;
snapshot_write_fn __real_snapshot_write, __wrap_snapshot_write;

enum err __wrap_engine_open(const struct engine_cfg *cfg, const struct engine_env *env,
                            const struct engine_start *start, struct engine **ret_engine,
                            struct err_note *note)
{
    world.env = *env;
    return __real_engine_open(cfg, env, start, ret_engine, note);
}

/* Reports the divergence on the core thread, as the engine does. */
void __wrap_engine_turn(struct engine *engine, clk_ns now, clk_ms cluster_ms)
{
    __real_engine_turn(engine, now, cluster_ms);
    if (atomic_exchange(&world.is_divergence_due, false)) {
        world.env.diverged(world.env.self, &world.divergence);
        world.has_diverged = true;
    }
}

enum err __wrap_snapshot_write(struct snapshot_dir *dir, struct table_txn *view,
                               const struct raft_snapshot_meta *meta, struct progress *progress,
                               struct snapshot_info *ret_info, struct err_note *note)
{
    world.index = meta->index;
    world.is_writing = true;
    CHECK(becomes_true(&world.has_diverged));
    const enum err err = __real_snapshot_write(dir, view, meta, progress, ret_info, note);
    world.written = *ret_info;
    world.is_written = err == ERR_OK;
    return err;
}

/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

/* The node finds the state of `group` wrong after index `sound`, while it writes the first snapshot
 * of the metadata group. Returns whether that file is there when the node has stopped. */
static bool late_file_stays(raft_group_id group, raft_index sound, bool has_received_file)
{
    memset(&world, 0, sizeof(world));
    test_cluster_init(&world.cluster, 1);
    world.cluster.snapshot_log_bytes = LOG_BYTES;
    test_cluster_start_all(&world.cluster);
    struct node *node = world.cluster.nodes[test_cluster_leader(&world.cluster)];
    while (!world.is_writing) {
        assert_int_equal(test_put(node, "key", "value", NULL), ERR_OK);
    }
    world.divergence = (struct engine_divergence){.kind = ENGINE_REBUILD,
                                                  .group = group,
                                                  .index = world.index,
                                                  .sound = sound,
                                                  .received = has_received_file ? world.index : 0};
    world.is_divergence_due = true;
    assert_true(becomes_true(&world.is_written));
    test_cluster_stop(&world.cluster, 0);
    char dir[PATH_MAX / 2];
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/snapshots/%s",
                   test_cluster_dir(&world.cluster, 0, dir, sizeof(dir)), world.written.name);
    const bool stays = access(path, F_OK) == 0;
    test_cluster_done(&world.cluster);
    return stays;
}

static void a_file_of_the_wrong_state_is_removed(void **state)
{
    (void)state;
    assert_false(late_file_stays(META_GROUP, 1, false));
}

static void a_file_that_has_replaced_the_received_one_is_removed(void **state)
{
    (void)state;
    assert_false(late_file_stays(META_GROUP, 1, true));
}

/* The log may already rely on an earlier file with the same index, and so with the same name. */
static void a_file_of_a_sound_state_stays(void **state)
{
    (void)state;
    assert_true(late_file_stays(META_GROUP, UINT64_MAX, false));
}

static void a_file_of_another_group_stays(void **state)
{
    (void)state;
    assert_true(late_file_stays(OTHER_GROUP, 1, false));
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_file_of_the_wrong_state_is_removed),
        cmocka_unit_test(a_file_that_has_replaced_the_received_one_is_removed),
        cmocka_unit_test(a_file_of_a_sound_state_stays),
        cmocka_unit_test(a_file_of_another_group_stays),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
