/* Tests how sidecars are planned. The sidecar is shop, and its service is web. */
#include "rollout_rig.h"

#include "fleet/fleet_anonymous.h"
#include "rnd/rnd.h"

#define WEB_NAME BYTES_LITERAL("web")
#define WEB      "name=web;image=web;rollout.steps=100%;rollout.watch=0;"
#define SIDECAR  "image=proxy;sidecar_of=web;rollout.watch=0;"

static void offer_containers(void)
{
    for (uint32_t node = 1; node <= NODES; node++) {
        offer_node(node, 1024, "flotilla.containers=ready");
    }
}

static void operate_web(enum fleet_operation verb, uint32_t number)
{
    OK(fleet_operation_encode(verb, WEB_NAME, number, &s.w->body));
    run_now(FLEET_CMD_ORDER);
}

static void drain(uint32_t node, bool is_draining)
{
    OK(fleet_drain_encode(node, is_draining, &s.w->body));
    run_now(FLEET_CMD_DRAIN);
}

static bool has_ended(const struct fleet_row *row)
{
    return fleet_state_is_final(read_row(row->name, FLEET_REPORT, row->number).report.state);
}

struct pairing {
    const struct fleet_row *primary;
    uint32_t running;
    uint32_t wanted;
};

static enum err count_sidecar(void *context, const struct fleet_row *row)
{
    struct pairing *pairing = context;
    if (row->instance.run == pairing->primary->number && !has_ended(row)) {
        assert_int_equal(row->instance.node, pairing->primary->instance.node);
        pairing->running++;
        pairing->wanted += row->instance.desired != FLEET_GONE;
    }
    return ERR_OK;
}

/* `context` points to true if the primary must have its sidecar by now. */
static enum err check_primary(void *context, const struct fleet_row *row)
{
    struct pairing pairing = {.primary = row};
    OK(fleet_each_row(&s.w->txn, FLEET_INSTANCE, SHOP, count_sidecar, &pairing));
    assert_true(pairing.running <= 1);
    if (*(const bool *)context && !has_ended(row) && s.cut_ms[row->instance.node - 1] == 0) {
        assert_int_equal(pairing.wanted, 1);
    }
    return ERR_OK;
}

static void check_pairs(bool is_settled)
{
    OK(fleet_each_row(&s.w->txn, FLEET_INSTANCE, WEB_NAME, check_primary, &is_settled));
}

static void assert_paired(uint32_t count)
{
    advance_time(5 * MINUTES);
    check_pairs(true);
    assert_int_equal(summarize_service(0, FLEET_SERVING).on[0], count);
    assert_int_equal(read_deployment().count, count);
    assert_int_equal(read_deployment().candidate, 0);
}

static void sidecars_follow_releases_scaling_drains_and_lost_nodes(void **state)
{
    (void)state;
    offer_containers();
    s.rebalances = true;
    submit(WEB "scale.min=3");
    submit(SIDECAR);
    assert_paired(3);
    submit(WEB "scale.min=4");
    assert_paired(4);
    submit(SIDECAR);
    assert_paired(4);
    assert_int_equal(phase_of(2), FLEET_STABLE);
    assert_int_equal(s.fewest, 3);
    drain(1, true);
    assert_paired(4);
    assert_serving(0, 0, 2, 2);
    drain(1, false);
    s.cut_ms[1] = s.w->time_ms;
    assert_paired(4);
    assert_serving(0, 2, 0, 2);
    s.cut_ms[1] = 0;
    operate_web(FLEET_STOP, 0);
    submit(SIDECAR);
    assert_paired(0);
    assert_int_equal(phase_of(3), FLEET_STABLE);
}

static void a_sidecar_outlasts_the_drain_of_its_primary(void **state)
{
    (void)state;
    offer_containers();
    submit(WEB);
    deploy(SIDECAR, MINUTES);
    s.awaits_callers = true;
    operate_web(FLEET_RESTART, 0);
    assert_paired(2);
    s.awaits_callers = false;
    assert_paired(1);
}

static void the_commands_of_a_sidecar_are_as_internal_as_its_primary(void **state)
{
    (void)state;
    offer_containers();
    submit(WEB);
    deploy(SIDECAR "container.internal=true", MINUTES);
    assert_ended(1, FLEET_FAILED, "sidecar_of: set container.internal to the value that web has");
    submit(WEB "container.internal=true");
    deploy(SIDECAR, MINUTES);
    assert_int_equal(phase_of(2), FLEET_STABLE);
    deploy(SIDECAR "release=migrate", MINUTES);
    assert_ended(3, FLEET_FAILED, "sidecar_of: set container.internal to the value that web has");
}

static void a_sidecar_needs_a_container_service(void **state)
{
    (void)state;
    offer_containers();
    deploy(SIDECAR, 0);
    assert_ended(1, FLEET_FAILED, "sidecar_of: web has no working release: deploy it first");
    submit("name=web");
    deploy(SIDECAR, 0);
    assert_int_equal(phase_of(2), FLEET_FAILED);
}

static void the_volume_of_a_sidecar_keeps_its_service_on_the_node(void **state)
{
    (void)state;
    offer_containers();
    submit(WEB);
    submit(SIDECAR "volumes=data:/data");
    assert_paired(1);
    const uint32_t home = read_row(WEB_NAME, FLEET_INSTANCE, 1).instance.node;
    operate_web(FLEET_RESTART, 0);
    assert_paired(1);
    assert_int_equal(read_row(WEB_NAME, FLEET_INSTANCE, 2).instance.node, home);
    drain(home, true);
    assert_paired(1);
    assert_int_equal(summarize_service(0, FLEET_SERVING).on[home], 1);
}

static void anonymous_data_of_a_sidecar_passes_to_its_successor(void **state)
{
    (void)state;
    offer_containers();
    submit(WEB);
    submit(SIDECAR "rollout.order=stop-first");
    assert_paired(1);
    const uint32_t home = read_row(WEB_NAME, FLEET_INSTANCE, 1).instance.node;
    const struct fleet_row set = {
        FLEET_ANONYMOUS, SHOP, 1,
        .anonymous = {home, 1, .holder = 1, .host = 1, .paths = BYTES_LITERAL("/data\0")}};
    OK(fleet_anonymous_claim_encode(&set, 0, &s.w->body));
    run_now(FLEET_CMD_ANONYMOUS);
    operate_web(FLEET_RESTART, 0);
    (void)apply_one_plan();
    (void)apply_one_plan();
    assert_int_equal(read_row(SHOP, FLEET_INSTANCE, 2).instance.node, home);
    assert_int_equal(read_row(SHOP, FLEET_INSTANCE, 1).instance.desired, FLEET_GONE);
}

static void a_primary_prefers_a_node_with_memory_for_its_sidecar(void **state)
{
    (void)state;
    offer_containers();
    submit(WEB "limit.memory=300MiB");
    submit(SIDECAR "limit.memory=300MiB");
    assert_paired(1);
    offer_node(3, 500, "flotilla.containers=ready");
    operate_web(FLEET_PIN, 2);
    assert_paired(2);
    offer_node(1, 1300, "flotilla.containers=ready");
    operate_web(FLEET_PIN, 3);
    assert_paired(3);
}

static void disturb_at_random(struct rnd *rnd)
{
    const uint32_t node = (uint32_t)rnd_range(rnd, 2, NODES);
    switch (rnd_range(rnd, 0, 6)) {
    case 0:
        submit(WEB);
        break;
    case 1:
        submit(rnd_range(rnd, 0, 2) == 0 ? SIDECAR "run=crash" : SIDECAR);
        break;
    case 2:
        operate_web(FLEET_PIN, (uint32_t)rnd_range(rnd, 1, 5));
        break;
    case 3:
        drain(node, rnd_range(rnd, 0, 1) == 0);
        break;
    case 4:
        s.cut_ms[node - 1] = s.cut_ms[node - 1] == 0 ? s.w->time_ms : 0;
        break;
    case 5:
        s.awaits_callers = !s.awaits_callers;
        break;
    default:
        apply_operation(FLEET_RESTART, 0);
    }
}

static void every_primary_ends_up_with_one_sidecar(void **state)
{
    (void)state;
    struct rnd rnd;
    rnd_init(&rnd, 1);
    offer_containers();
    s.rebalances = true;
    submit(WEB);
    deploy(SIDECAR, MINUTES);
    for (int round = 0; round < 20; round++) {
        for (int i = 0; i < 10; i++) {
            disturb_at_random(&rnd);
            advance_time(rnd_range(&rnd, 0, 20000));
            check_pairs(false);
        }
        memset(s.cut_ms, 0, sizeof(s.cut_ms));
        s.awaits_callers = false;
        operate_web(FLEET_PIN, 3);
        assert_paired(3);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        STORY(sidecars_follow_releases_scaling_drains_and_lost_nodes),
        STORY(a_sidecar_outlasts_the_drain_of_its_primary),
        STORY(a_sidecar_needs_a_container_service),
        STORY(the_commands_of_a_sidecar_are_as_internal_as_its_primary),
        STORY(the_volume_of_a_sidecar_keeps_its_service_on_the_node),
        STORY(anonymous_data_of_a_sidecar_passes_to_its_successor),
        STORY(a_primary_prefers_a_node_with_memory_for_its_sidecar),
        STORY(every_primary_ends_up_with_one_sidecar),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
