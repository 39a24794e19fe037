/* Tests of control/load_report: three nodes with two edges each, whose gateways the tests play. */
#include "load_report/load_report.h"

#include "fleet/fleet.h"
#include "loop_test.h"
#include "node/node_ext.h"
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

struct fake_gateway {
    struct load_report_gateway_callbacks source;
    _Atomic uint32_t failures; /* still to be reported */
    _Atomic uint32_t held;
    _Atomic bool uses; /* shop-1 */
    _Atomic uint32_t polls;
};

static struct fake_node {
    uint32_t number;
    struct load_report *reporter;
    struct fake_gateway edges[EDGES];
    /* What its listener has received. */
    struct load_report_listener listener;
    _Atomic uint32_t reports[NODES + 1];
    _Atomic uint32_t wanted;
    _Atomic uint64_t slow_errors;
    _Atomic uint64_t instances;
    _Atomic bool is_current[NODES + 1];
} nodes[NODES];

static struct test_cluster cluster;
static sem_t ran;
static clk_ns taken_over_at; /* by the first node */

/* --- calls on the nodes' threads --- */

static void run_on_thread(struct fake_node *node, uint32_t edge, void (*fn)(void *self), void *self)
{
    OK(node_edge_post(node_edge_at(cluster.nodes[node->number], edge), fn, self));
    assert_int_equal(sem_wait(&ran), 0);
}

static void signal_done(void *self)
{
    (void)self;
    (void)sem_post(&ran);
}

static void collect_fake_counts(struct load_report_gateway_callbacks *source,
                                counts_visit_fn *visit, void *context)
{
    struct fake_gateway *edge = CONTAINER_OF(source, struct fake_gateway, source);
    uint32_t failures = atomic_exchange(&edge->failures, 0);
    if (failures > 0) {
        const struct release_load_and_response_counts counts = {
            .responses = {
                .attempts = failures, .errors = failures, .latency = {[SLOW] = failures}}};
        visit(context, SHOP, 2, &counts);
    }
    if (edge->held > 0) {
        visit(context, SHOP, 0,
              &(struct release_load_and_response_counts){.load = {.held = edge->held}});
    }
}

static bool fake_gateway_uses(struct load_report_gateway_callbacks *source, struct bytes id)
{
    struct fake_gateway *edge = CONTAINER_OF(source, struct fake_gateway, source);
    edge->polls++;
    return edge->uses && bytes_eq_str(id, "shop-1");
}

static struct fake_node *node_of(struct load_report_listener *listener)
{
    return CONTAINER_OF(listener, struct fake_node, listener);
}

static void on_counted(struct load_report_listener *listener, raft_node_id from,
                       struct bytes service, uint32_t release,
                       const struct release_load_and_response_counts *counts)
{
    const struct response_counts *answers = &counts->responses;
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
    struct fake_node *node = node_of(listener);
    (void)span;
    node->reports[from]++;
    for (raft_node_id id = 1; id <= NODES; id++) {
        node->is_current[id] = load_report_is_recent_for_node(node->reporter, id);
    }
}

static void measure_fake_cpu(void *self)
{
    load_report_add_cpu(self, SHOP, 1, CLK_US(100), CLK_S(1));
    load_report_add_cpu(self, SHOP, 1, CLK_US(500), CLK_S(1));
}

static void install_listener(void *self)
{
    struct fake_node *node = self;
    node->listener = (struct load_report_listener){on_counted, on_wanted, on_reported};
    load_report_set_listener(node->reporter, &node->listener);
    load_report_set_cpu_meter(node->reporter, measure_fake_cpu, node->reporter);
    signal_done(NULL);
}

static void install_source(void *self)
{
    struct fake_gateway *edge = self;
    for (size_t i = 0; i < (size_t)NODES * EDGES; i++) {
        if (edge == &nodes[i / EDGES].edges[i % EDGES]) {
            edge->source =
                (struct load_report_gateway_callbacks){collect_fake_counts, fake_gateway_uses};
            load_report_set_thread_source(
                nodes[i / EDGES].reporter,
                node_edge_at(cluster.nodes[i / EDGES], (uint32_t)(i % EDGES)), &edge->source);
        }
    }
    signal_done(NULL);
}

static void send_report_now(void *self)
{
    load_report_send_now(self);
    signal_done(NULL);
}

static void close_node(uint32_t number)
{
    load_report_stop(nodes[number].reporter, signal_done, NULL);
    assert_int_equal(sem_wait(&ran), 0);
    test_cluster_stop(&cluster, number);
}

static int start_cluster(void **state)
{
    (void)state;
    (void)sem_init(&ran, 0, 0);
    test_cluster_init(&cluster, NODES);
    cluster.edge_count = EDGES;
    test_cluster_start_all(&cluster);
    test_cluster_raise(&cluster);
    taken_over_at = loop_clock();
    for (uint32_t i = 0; i < NODES; i++) {
        nodes[i].number = i;
        OK(load_report_start(cluster.nodes[i], i == 0 ? &(struct previous_server){0} : NULL,
                             &nodes[i].reporter));
        run_on_thread(&nodes[i], EDGES, install_listener, &nodes[i]);
        for (uint32_t edge = 0; edge < EDGES; edge++) {
            run_on_thread(&nodes[i], edge, install_source, &nodes[i].edges[edge]);
        }
    }
    return 0;
}

static int stop_cluster(void **state)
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

struct drain_waiter {
    struct instance_drain_request drain;
    struct fake_node *at;
    const char *id;
    _Atomic bool done;
};

static void on_drained(struct instance_drain_request *drain)
{
    CONTAINER_OF(drain, struct drain_waiter, drain)->done = true;
}

static void start_drain(void *self)
{
    struct drain_waiter *waiter = self;
    waiter->drain.done = on_drained;
    load_report_drain_start(waiter->at->reporter, bytes_of_str(waiter->id), &waiter->drain);
    signal_done(NULL);
}

static void cancel_drain(void *self)
{
    struct drain_waiter *waiter = self;
    load_report_drain_cancel(waiter->at->reporter, &waiter->drain);
    signal_done(NULL);
}

/* The first case: the node has just started. */
static void a_drain_outlasts_a_take_over(void **state)
{
    (void)state;
    struct drain_waiter waiter = {.at = nodes, .id = "shop-2"};
    run_on_thread(&nodes[0], EDGES, start_drain, &waiter);
    UNTIL(waiter.done);
    assert_true(loop_clock() - taken_over_at >= LOAD_REPORT_TAKE_OVER_WAIT);
}

/* Uses the waiting node, which is reachable however slow the machine is. */
static void a_drain_lasts_while_any_edge_uses_the_instance(void **state)
{
    (void)state;
    struct drain_waiter used = {.at = nodes, .id = "shop-1"};
    struct drain_waiter cancelled = {.at = nodes, .id = "shop-1"};
    struct drain_waiter unused = {.at = nodes, .id = "shop-2"};
    struct fake_gateway *edge = &nodes[0].edges[1];
    edge->uses = true;
    run_on_thread(&nodes[0], EDGES, start_drain, &used);
    run_on_thread(&nodes[0], EDGES, start_drain, &cancelled);
    run_on_thread(&nodes[0], EDGES, start_drain, &unused);
    UNTIL(unused.done && edge->polls > 10);
    assert_false(used.done);
    run_on_thread(&nodes[0], EDGES, cancel_drain, &cancelled);
    edge->uses = false;
    UNTIL(used.done);
    assert_false(cancelled.done);
}

/* --- reports --- */

static struct fake_node *current_leader(void)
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
    TRY(fleet_applied_plan_count(txn, &plans));
    TRY(fleet_plan_begin(plans, context));
    TRY(fleet_plan_begin_service_section(SHOP, service.service.revision, context));
    return fleet_append_row(&(struct fleet_row){.kind = FLEET_DEPLOYMENT, .name = SHOP}, context);
}

static void encode_plan_on_edge(void *self)
{
    if (node_peek(node_edge_at(cluster.nodes[0], 0), 0, write_plan, self) != ERR_OK) {
        buf_clear(self);
    }
}

static enum err propose_plan(void)
{
    struct buf body;
    buf_init(&body, 4096);
    test_on_edge(cluster.nodes[0], encode_plan_on_edge, &body);
    enum err err = test_propose(cluster.nodes[0], FLEET_CMD_PLAN, buf_bytes(&body));
    buf_done(&body);
    return err;
}

static bool has_reports_from_all(const struct fake_node *node)
{
    return node->is_current[1] && node->is_current[2] && node->is_current[3];
}

static void reports_begin_with_a_deployment_and_are_sent_even_if_empty(void **state)
{
    (void)state;
    for (size_t i = 0; i < (size_t)NODES * NODES; i++) {
        assert_int_equal(nodes[i / NODES].reports[1 + i % NODES], 0);
    }
    UNTIL(propose_deployment() == ERR_OK);
    UNTIL(propose_plan() == ERR_OK);
    UNTIL(has_reports_from_all(current_leader()) && current_leader()->instances == 2);
}

/* A report that meets an election is lost, so the counts are sent until one arrives. */
static void the_counts_of_all_edges_reach_the_leader(void **state)
{
    (void)state;
    struct fake_node *node = &nodes[(current_leader()->number + 1) % NODES];
    uint64_t received = 0;
    for (int tries = 0; received % 1000 == 0 || received < 1000; tries++) {
        assert_true(tries < 1000);
        node->edges[0].failures = 1;
        node->edges[1].failures = 1000;
        run_on_thread(node, 0, send_report_now, node->reporter);
        (void)usleep(20000);
        received = nodes[0].slow_errors + nodes[1].slow_errors + nodes[2].slow_errors;
    }
}

static struct node_status status;

static void read_status(void *self)
{
    const struct fake_node *node = self;
    node_status_get(node_edge_at(cluster.nodes[node->number], EDGES), &status);
    signal_done(NULL);
}

/* The last case: a node stops. */
static void a_new_leader_learns_of_queued_requests_but_not_from_dead_nodes(void **state)
{
    (void)state;
    uint32_t gone = current_leader()->number;
    struct fake_node *node = &nodes[(gone + 1) % NODES];
    struct drain_waiter waiter = {.at = node, .id = "shop-1"};
    node->edges[1].held = 1;
    run_on_thread(node, 1, send_report_now, node->reporter);
    UNTIL(current_leader()->wanted >= 3);
    nodes[gone].edges[0].uses = true;
    /* Once more when the machine has stalled so that the node was unreachable. */
    for (int round = 0; round == 0 || waiter.done; round++) {
        assert_true(round < 3);
        (void)usleep(round > 0 ? 1000000 : 0);
        waiter.done = false;
        nodes[gone].edges[0].polls = 0;
        run_on_thread(node, EDGES, start_drain, &waiter);
        UNTIL(nodes[gone].edges[0].polls > 3 || waiter.done);
    }
    close_node(gone);
    UNTIL(waiter.done);
    /* A closed connection does not end the wait: the node may be handing over to a new process. */
    run_on_thread(node, EDGES, read_status, node);
    for (uint32_t i = 0; i < status.peer_count; i++) {
        assert_true(status.peers[i].id != gone + 1 ||
                    status.peers[i].last_heard_ms >= NODE_SILENT_MS);
    }
    for (size_t i = 0; i < NODES; i++) {
        nodes[i].wanted = 0;
    }
    UNTIL(current_leader()->wanted > 0 && current_leader()->is_current[node->number + 1] &&
          !current_leader()->is_current[gone + 1]);
}

int main(void)
{
    test_skip_without_backend();
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_drain_outlasts_a_take_over),
        cmocka_unit_test(a_drain_lasts_while_any_edge_uses_the_instance),
        cmocka_unit_test(reports_begin_with_a_deployment_and_are_sent_even_if_empty),
        cmocka_unit_test(the_counts_of_all_edges_reach_the_leader),
        cmocka_unit_test(a_new_leader_learns_of_queued_requests_but_not_from_dead_nodes),
    };
    return cmocka_run_group_tests(tests, start_cluster, stop_cluster);
}
