/* Tests of control/load_report: three nodes with two edges each, whose gateways the tests play. */
#include "load_report/load_report.h"

#include "fleet/fleet.h"
#include "loop_test.h"
#include "node_test.h"

#include <semaphore.h>
#include <stdatomic.h>
#include <unistd.h>

#define OK(call) assert_int_equal((call), ERR_OK)
#define SHOP     BYTES_LITERAL("shop")
#define UNTIL(condition)                                                                           \
    for (int tries = 0; !(condition); tries++) {                                                   \
        assert_true(tries < 15000);                                                                \
        (void)usleep(2000);                                                                        \
    }

enum {
    NODES = 3,
    EDGES = 2,
    SLOW = 77 /* a bucket */
};

struct played_edge {
    struct load_report_source source;
    _Atomic uint32_t failures; /* still to be reported */
    _Atomic uint32_t held;
    _Atomic bool uses; /* shop-1 */
    _Atomic uint32_t asked;
};

static struct played_node {
    uint32_t number;
    struct load_report *gauges;
    struct played_edge edges[EDGES];
    /* What its listener has received. */
    struct load_report_listener listener;
    _Atomic uint32_t reports[NODES + 1];
    _Atomic uint32_t wanted;
    _Atomic uint64_t slow_errors;
    _Atomic uint64_t instances;
    _Atomic bool hears[NODES + 1];
} nodes[NODES];

static struct test_cluster cluster;
static sem_t ran;

/* --- calls on the nodes' threads --- */

static void run_on(struct played_node *node, uint32_t edge, void (*fn)(void *self), void *self)
{
    OK(node_edge_post(node_edge_at(cluster.nodes[node->number], edge), fn, self));
    assert_int_equal(sem_wait(&ran), 0);
}

static void has_run(void *self)
{
    (void)self;
    (void)sem_post(&ran);
}

static void edge_collect(struct load_report_source *source, counts_visit_fn *visit, void *context)
{
    struct played_edge *edge = CONTAINER_OF(source, struct played_edge, source);
    uint32_t failures = atomic_exchange(&edge->failures, 0);
    if (failures > 0) {
        const struct release_counts counts = {.responses = {.attempts = failures,
                                                            .errors = failures,
                                                            .latency = {[SLOW] = failures}}};
        visit(context, SHOP, 2, &counts);
    }
    if (edge->held > 0) {
        visit(context, SHOP, 0, &(struct release_counts){.load = {.held = edge->held}});
    }
}

static bool edge_uses(struct load_report_source *source, struct bytes id)
{
    struct played_edge *edge = CONTAINER_OF(source, struct played_edge, source);
    edge->asked++;
    return edge->uses && bytes_eq_str(id, "shop-1");
}

static struct played_node *node_of(struct load_report_listener *listener)
{
    return CONTAINER_OF(listener, struct played_node, listener);
}

static void on_counted(struct load_report_listener *listener, raft_node_id from,
                       struct bytes service, uint32_t release, const struct release_counts *counts)
{
    const struct counts_responses *answers = &counts->responses;
    (void)from;
    if (bytes_eq(service, SHOP) && release == 2 && answers->errors == answers->latency[SLOW]) {
        node_of(listener)->slow_errors += answers->errors;
    }
    if (release == 1 && counts->load.cpu_us == 600 && counts->load.measured_us == 2000000) {
        node_of(listener)->instances = counts->load.instances;
    }
}

static void on_wanted(struct load_report_listener *listener, struct bytes service)
{
    node_of(listener)->wanted += bytes_eq(service, SHOP) ? 1 : 0;
}

static void on_reported(struct load_report_listener *listener, raft_node_id from, clk_ns span)
{
    struct played_node *node = node_of(listener);
    (void)span;
    node->reports[from]++;
    for (raft_node_id id = 1; id <= NODES; id++) {
        node->hears[id] = load_report_is_current(node->gauges, id);
    }
}

static void measure(void *self)
{
    load_report_add_cpu(self, SHOP, 1, CLK_US(100), CLK_S(1));
    load_report_add_cpu(self, SHOP, 1, CLK_US(500), CLK_S(1));
}

static void do_listen(void *self)
{
    struct played_node *node = self;
    node->listener = (struct load_report_listener){on_counted, on_wanted, on_reported};
    load_report_listen(node->gauges, &node->listener);
    load_report_set_cpu_meter(node->gauges, measure, node->gauges);
    has_run(NULL);
}

static void do_attach(void *self)
{
    struct played_edge *edge = self;
    for (size_t i = 0; i < (size_t)NODES * EDGES; i++) {
        if (edge == &nodes[i / EDGES].edges[i % EDGES]) {
            edge->source = (struct load_report_source){edge_collect, edge_uses};
            load_report_set_source(nodes[i / EDGES].gauges,
                                   node_edge_at(cluster.nodes[i / EDGES], (uint32_t)(i % EDGES)),
                                   &edge->source);
        }
    }
    has_run(NULL);
}

static void do_hurry(void *self)
{
    load_report_send_now(self);
    has_run(NULL);
}

static void close_node(uint32_t number)
{
    load_report_stop(nodes[number].gauges, has_run, NULL);
    assert_int_equal(sem_wait(&ran), 0);
    test_cluster_stop(&cluster, number);
}

static int start(void **state)
{
    (void)state;
    (void)sem_init(&ran, 0, 0);
    test_cluster_init(&cluster, NODES);
    cluster.edge_count = EDGES;
    test_cluster_start_all(&cluster);
    test_cluster_raise(&cluster);
    for (uint32_t i = 0; i < NODES; i++) {
        nodes[i].number = i;
        OK(load_report_start(cluster.nodes[i], &nodes[i].gauges));
        run_on(&nodes[i], EDGES, do_listen, &nodes[i]);
        for (uint32_t edge = 0; edge < EDGES; edge++) {
            run_on(&nodes[i], edge, do_attach, &nodes[i].edges[edge]);
        }
    }
    return 0;
}

static int stop(void **state)
{
    (void)state;
    for (uint32_t i = 0; i < NODES; i++) {
        if (cluster.nodes[i] != NULL) {
            close_node(i);
        }
    }
    test_cluster_done(&cluster);
    return 0;
}

/* --- drains --- */

struct waiter {
    struct load_report_drain drain;
    struct played_node *at;
    const char *id;
    _Atomic bool done;
};

static void on_drained(struct load_report_drain *drain)
{
    CONTAINER_OF(drain, struct waiter, drain)->done = true;
}

static void do_wait(void *self)
{
    struct waiter *waiter = self;
    waiter->drain.done = on_drained;
    load_report_drain_start(waiter->at->gauges, bytes_of_str(waiter->id), &waiter->drain);
    has_run(NULL);
}

static void do_cancel(void *self)
{
    struct waiter *waiter = self;
    load_report_drain_cancel(waiter->at->gauges, &waiter->drain);
    has_run(NULL);
}

/* Uses the waiting node, which is reachable however slow the machine is. */
static void a_drain_lasts_while_any_edge_uses_the_instance(void **state)
{
    (void)state;
    struct waiter used = {.at = nodes, .id = "shop-1"};
    struct waiter cancelled = {.at = nodes, .id = "shop-1"};
    struct waiter unused = {.at = nodes, .id = "shop-2"};
    struct played_edge *edge = &nodes[0].edges[1];
    edge->uses = true;
    run_on(&nodes[0], EDGES, do_wait, &used);
    run_on(&nodes[0], EDGES, do_wait, &cancelled);
    run_on(&nodes[0], EDGES, do_wait, &unused);
    UNTIL(unused.done && edge->asked > 10);
    assert_false(used.done);
    run_on(&nodes[0], EDGES, do_cancel, &cancelled);
    edge->uses = false;
    UNTIL(used.done);
    assert_false(cancelled.done);
}

/* --- reports --- */

static struct played_node *leader(void)
{
    return &nodes[test_cluster_leader(&cluster)];
}

static enum err propose_deployment(void)
{
    static const char manifest[] = "\1\4\0shop\2\1\0x";
    const uint8_t hash[FLEET_HASH_BYTES] = {1};
    const struct fleet_release release = {.hash = {hash, sizeof(hash)},
                                          .manifest = bytes_of(manifest, sizeof(manifest) - 1)};
    struct buf body;
    buf_init(&body, 4096);
    OK(fleet_deploy_encode(&release, false, &body));
    enum err err = test_propose(cluster.nodes[0], FLEET_CMD_DEPLOY, buf_bytes(&body));
    buf_done(&body);
    return err;
}

static enum err write_plan(void *context, struct table_txn *txn)
{
    struct fleet_row service;
    uint64_t plans = 0;
    TRY(fleet_get_row(txn, FLEET_SERVICE, SHOP, 0, &service));
    TRY(fleet_count_plans(txn, &plans));
    TRY(fleet_plan_begin(plans, context));
    TRY(fleet_plan_section(SHOP, service.service.revision, context));
    return fleet_append_row(&(struct fleet_row){.kind = FLEET_DEPLOYMENT, .name = SHOP}, context);
}

static void do_plan(void *self)
{
    if (node_peek(node_edge_at(cluster.nodes[0], 0), 0, write_plan, self) != ERR_OK) {
        buf_clear(self);
    }
}

static enum err propose_plan(void)
{
    struct buf body;
    buf_init(&body, 4096);
    test_on_edge(cluster.nodes[0], do_plan, &body);
    enum err err = test_propose(cluster.nodes[0], FLEET_CMD_PLAN, buf_bytes(&body));
    buf_done(&body);
    return err;
}

static bool hears_all(const struct played_node *node)
{
    return node->hears[1] && node->hears[2] && node->hears[3];
}

static void nothing_is_reported_until_a_service_is_deployed_and_then_also_silence(void **state)
{
    (void)state;
    for (size_t i = 0; i < (size_t)NODES * NODES; i++) {
        assert_int_equal(nodes[i / NODES].reports[1 + i % NODES], 0);
    }
    UNTIL(propose_deployment() == ERR_OK);
    UNTIL(propose_plan() == ERR_OK);
    UNTIL(hears_all(leader()) && leader()->instances == 2);
}

/* A report that meets an election is lost, so the counts are sent until one arrives. */
static void the_counts_of_all_edges_reach_the_leader(void **state)
{
    (void)state;
    struct played_node *node = &nodes[(leader()->number + 1) % NODES];
    uint64_t heard = 0;
    for (int tries = 0; heard % 1000 == 0 || heard < 1000; tries++) {
        assert_true(tries < 1000);
        node->edges[0].failures = 1;
        node->edges[1].failures = 1000;
        run_on(node, 0, do_hurry, node->gauges);
        (void)usleep(20000);
        heard = nodes[0].slow_errors + nodes[1].slow_errors + nodes[2].slow_errors;
    }
}

/* The last case: a node stops. */
static void a_new_leader_hears_of_held_requests_and_not_of_who_is_gone(void **state)
{
    (void)state;
    uint32_t gone = leader()->number;
    struct played_node *node = &nodes[(gone + 1) % NODES];
    struct waiter waiter = {.at = node, .id = "shop-1"};
    node->edges[1].held = 1;
    run_on(node, 1, do_hurry, node->gauges);
    UNTIL(leader()->wanted >= 3);
    nodes[gone].edges[0].uses = true;
    /* Once more when the machine has stalled so that the node was unreachable. */
    for (int round = 0; round == 0 || waiter.done; round++) {
        assert_true(round < 3);
        (void)usleep(round > 0 ? 1000000 : 0);
        waiter.done = false;
        nodes[gone].edges[0].asked = 0;
        run_on(node, EDGES, do_wait, &waiter);
        UNTIL(nodes[gone].edges[0].asked > 3 || waiter.done);
    }
    close_node(gone);
    UNTIL(waiter.done);
    for (size_t i = 0; i < NODES; i++) {
        nodes[i].wanted = 0;
    }
    UNTIL(leader()->wanted > 0 && leader()->hears[node->number + 1] && !leader()->hears[gone + 1]);
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_drain_lasts_while_any_edge_uses_the_instance),
        cmocka_unit_test(nothing_is_reported_until_a_service_is_deployed_and_then_also_silence),
        cmocka_unit_test(the_counts_of_all_edges_reach_the_leader),
        cmocka_unit_test(a_new_leader_hears_of_held_requests_and_not_of_who_is_gone),
    };
    return cmocka_run_group_tests(tests, start, stop);
}
