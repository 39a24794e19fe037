/* Tests the controller's proposal slot on a real node. */
#include "controller/controller.h"
#include "kv/kv.h"
#include "loop_test.h"
#include "mem/mem.h"
#include "node_test.h"

#include <semaphore.h>

/* What the controller thread has observed. Read it only after waiting for `done`. */
static struct {
    sem_t done;
    bool was_pending;
    bool is_pending_in_callback;
    bool is_pending_at_close;
    enum err err;
} seen;

static void on_proposed(struct controller *controller, enum err err,
                        const struct node_result *result)
{
    seen.is_pending_in_callback = controller->is_proposing;
    seen.err = err;
    if (err == ERR_OK) {
        seen.err = result->verdict.err;
    }
    (void)sem_post(&seen.done);
}

static void propose_put(struct controller *controller)
{
    const struct node_call call = {.principal = BYTES_LITERAL("system:test")};
    const struct kv_put put = {.key = BYTES_LITERAL("key"), .value = BYTES_LITERAL("value")};
    struct buf body;
    buf_init(&body, 256);
    seen.was_pending = kv_put_encode(&put, &body) == ERR_OK &&
                       controller_propose(controller, &call, KV_CMD_PUT, buf_bytes(&body),
                                          on_proposed) == ERR_OK &&
                       controller->is_proposing;
    buf_done(&body);
}

static void close_now(struct controller *controller)
{
    seen.is_pending_at_close = controller->is_proposing;
    controller_end(controller);
}

static void on_stopped(void *done)
{
    (void)sem_post(done);
}

/* Runs a controller that proposes one command on the first node of a cluster of `size`. */
static void run_controller(uint32_t size)
{
    static const struct controller_kind kind = {propose_put, NULL, close_now};
    struct test_cluster cluster;
    struct controller *controller = mem_alloc(sizeof(*controller));
    memset(&seen, 0, sizeof(seen));
    assert_int_equal(sem_init(&seen.done, 0, 0), 0);
    test_cluster_init(&cluster, size);
    test_cluster_start(&cluster, 0);
    if (size == 1) {
        (void)test_cluster_leader(&cluster);
    }
    assert_int_equal(controller_start(controller, cluster.nodes[0], &kind), ERR_OK);
    assert_true(size > 1 || sem_wait(&seen.done) == 0);
    controller_stop(controller, on_stopped, &seen.done);
    assert_int_equal(sem_wait(&seen.done), 0);
    test_cluster_done(&cluster);
    assert_true(seen.was_pending);
}

static void the_slot_is_free_again_when_the_outcome_arrives(void **state)
{
    (void)state;
    run_controller(1);
    assert_int_equal(seen.err, ERR_OK);
    assert_false(seen.is_pending_in_callback);
}

static void a_pending_proposal_is_cancelled_before_the_controller_closes(void **state)
{
    (void)state;
    run_controller(3); /* one node of three has no quorum, so the proposal stays pending */
    assert_false(seen.is_pending_at_close);
    assert_int_not_equal(sem_trywait(&seen.done), 0);
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_slot_is_free_again_when_the_outcome_arrives),
        cmocka_unit_test(a_pending_proposal_is_cancelled_before_the_controller_closes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
