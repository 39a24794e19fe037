/* Tests how anonymous volumes pass from instance to instance, and when they are deleted. */
#include "fleet/fleet_anonymous.h"
#include "rollout_rig.h"

#define OVERLAP    "image=app;rollout.watch=0;rollout.steps=100%;"
#define STOP_FIRST "image=app;rollout.watch=0;rollout.order=stop-first;"

/* The nodes' side. The Nth set that they create has the ID 16 * N + 1. */
static struct {
    uint32_t created;
    struct bytes paths;
} nodes;

static struct fleet_row read_set(uint32_t nth)
{
    return read_row(SHOP, FLEET_ANONYMOUS, 16 * nth + 1);
}

static enum err claim(struct fleet_row set, uint32_t holder)
{
    const uint32_t previous = set.anonymous.holder;
    const clk_ms now_ms = s.w->time_ms;
    set.anonymous.holder = holder;
    set.anonymous.detached_ms = 0;
    OK(fleet_anonymous_claim_encode(&set, previous, &s.w->body));
    const enum err err = world_run(s.w, FLEET_CMD_ANONYMOUS);
    s.w->time_ms = now_ms;
    return err;
}

static void give_set(uint32_t number, uint32_t node)
{
    for (uint32_t nth = 1; nth <= nodes.created; nth++) {
        const struct fleet_row set = read_set(nth);
        if (set.anonymous.node == node && claim(set, number) == ERR_OK) {
            return;
        }
    }
    const uint32_t id = 16 * ++nodes.created + 1;
    OK(claim((struct fleet_row){FLEET_ANONYMOUS, SHOP, id,
                                .anonymous = {node, id, .host = number, .paths = nodes.paths}},
             number));
}

/* Like advance_time, but each new instance gets a set before it starts. */
static void run_for(clk_ms span_ms)
{
    for (const clk_ms until_ms = s.w->time_ms + span_ms; s.w->time_ms < until_ms;) {
        const clk_ms now_ms = s.w->time_ms;
        const uint32_t known = read_deployment().last_instance;
        (void)apply_one_plan();
        (void)apply_one_plan(); /* the leader is faster than the nodes */
        for (uint32_t number = known + 1; number <= read_deployment().last_instance; number++) {
            const struct fleet_instance instance = read_row(SHOP, FLEET_INSTANCE, number).instance;
            if (instance.desired != FLEET_GONE) {
                give_set(number, instance.node);
            }
        }
        (void)simulate_node_reports();
        s.w->time_ms = now_ms + 1000;
    }
}

static void release(const char *fields)
{
    submit(fields);
    run_for(MINUTES);
}

static void operate(enum fleet_operation operation, uint32_t number)
{
    apply_operation(operation, number);
    run_for(MINUTES);
}

static void begin(const char *fields)
{
    nodes.created = 0;
    nodes.paths = BYTES_LITERAL("/data\0/tmp\0");
    /* The first instances avoid n1, which ordinary placement prefers for all later ones. */
    for (uint32_t node = 1; node <= NODES; node++) {
        offer_node(node, 1024, node == 1 ? "" : "flotilla.containers=ready");
    }
    release(fields);
    offer_node(1, 1024, "flotilla.containers=ready");
}

static void assert_in_use(uint32_t nth)
{
    const struct fleet_anonymous_set set = read_set(nth).anonymous;
    assert_int_equal(set.detached_ms, 0);
    assert_int_equal(read_row(SHOP, FLEET_REPORT, set.holder).report.state, FLEET_READY);
}

static bool is_discarded(uint32_t id)
{
    return read_row(SHOP, FLEET_DISCARD, id).discard.id == id;
}

static void drain(uint32_t node)
{
    OK(fleet_drain_encode(node, true, &s.w->body));
    run_now(FLEET_CMD_DRAIN);
    run_for(MINUTES);
}

static void data_passes_to_each_successor_that_starts_after_its_predecessor(void **state)
{
    (void)state;
    begin(STOP_FIRST);
    release(STOP_FIRST);
    operate(FLEET_RESTART, 0);
    operate(FLEET_ROLLBACK, 0);
    release(STOP_FIRST "run=crash;rollout.deadline=20s");
    operate(FLEET_STOP, 0);
    operate(FLEET_START, 0);
    operate(FLEET_PIN, 0);
    operate(FLEET_PIN, 1);
    report_given_up(read_deployment().last_instance);
    run_for(2 * MINUTES);
    assert_int_equal(nodes.created, 1);
    assert_int_equal(read_set(1).anonymous.holder, 9);
    assert_in_use(1);
}

static void replicas_keep_their_data_and_the_oldest_data_outlasts_scaling(void **state)
{
    (void)state;
    begin(STOP_FIRST "scale.min=3");
    s.rebalances = true;
    release(STOP_FIRST "scale.min=3");
    assert_int_equal(nodes.created, 3);
    assert_serving(2, 0, 2, 1);
    operate(FLEET_PIN, 1);
    assert_in_use(1);
    assert_int_not_equal(read_set(2).anonymous.detached_ms, 0);
    assert_int_not_equal(read_set(3).anonymous.detached_ms, 0);
    assert_false(read_set(2).anonymous.is_stranded || read_set(3).anonymous.is_stranded);
}

static void a_single_instance_stays_with_its_data(void **state)
{
    (void)state;
    begin(STOP_FIRST);
    drain(2);
    release(STOP_FIRST);
    s.cut_ms[1] = s.w->time_ms;
    run_for(MINUTES);
    assert_serving(2, 0, 1, 0);
    assert_non_null(strstr(text_of(read_deployment().waiting), "volumes are on n2, which is un"));
    operate(FLEET_RESTART, 0);
    assert_serving(0, 0, 1, 0);
    s.cut_ms[1] = 0;
    run_for(MINUTES);
    assert_int_equal(nodes.created, 1);
    assert_in_use(1);
}

static void deleting_the_data_of_a_lost_node_lets_the_service_start_elsewhere(void **state)
{
    (void)state;
    begin(STOP_FIRST);
    OK(fleet_anonymous_remove_encode(SHOP, 17, &s.w->body));
    assert_int_equal(world_run(s.w, FLEET_CMD_ANONYMOUS), ERR_IN_USE);
    s.cut_ms[1] = s.w->time_ms;
    operate(FLEET_STOP, 0);
    OK(fleet_anonymous_remove_encode(SHOP, 17, &s.w->body));
    run_now(FLEET_CMD_ANONYMOUS);
    assert_true(is_discarded(17) && !is_discarded(19));
    operate(FLEET_START, 0);
    assert_in_use(2);
    assert_true(is_discarded(19));
}

static void a_scaled_service_and_a_removed_node_pin_nothing(void **state)
{
    (void)state;
    begin(STOP_FIRST);
    operate(FLEET_PIN, 2);
    drain(2);
    assert_int_equal(summarize_service(0, FLEET_SERVING).on[2], 0);
    assert_int_not_equal(read_set(1).anonymous.detached_ms, 0);
    s.members[1] = s.members[--s.member_count];
    run_for(1000);
    assert_int_equal(read_set(1).number, 0);
    assert_false(is_discarded(17));
}

static void data_on_a_removed_node_stays_listed_until_it_is_deleted(void **state)
{
    (void)state;
    begin(STOP_FIRST);
    s.members[1] = s.members[--s.member_count];
    run_for(MINUTES);
    assert_in_use(2);
    assert_true(read_set(1).anonymous.is_stranded);
    OK(fleet_anonymous_remove_encode(SHOP, 17, &s.w->body));
    run_now(FLEET_CMD_ANONYMOUS);
    assert_int_equal(read_set(1).number, 0);
    assert_false(is_discarded(17));
}

static void data_whose_node_cannot_run_the_successor_is_stranded(void **state)
{
    (void)state;
    begin(STOP_FIRST "scale.min=2");
    offer_node(read_set(1).anonymous.node, 1024, "");
    release(STOP_FIRST "scale.min=2");
    assert_true(read_set(1).anonymous.is_stranded);
    assert_in_use(2);
    assert_in_use(3);
}

static void an_overlapping_service_moves_as_before_and_its_data_expires(void **state)
{
    (void)state;
    begin(OVERLAP);
    release(OVERLAP);
    assert_int_equal(s.fewest, 1);
    assert_in_use(2);
    const struct fleet_anonymous_set first = read_set(1).anonymous;
    assert_true(first.detached_ms != 0 && !first.is_stranded);
    assert_int_equal(claim(read_set(1), 2), ERR_CONFLICT);
    s.cut_ms[read_set(2).anonymous.node - 1] = s.w->time_ms;
    run_for(MINUTES);
    assert_in_use(3);
    assert_true(read_set(2).anonymous.is_stranded);
    /* Tests the limit FLEET_DETACHED_KEPT_MS. */
    for (clk_ms late_ms = 0; late_ms <= 1; late_ms++) {
        s.w->time_ms = first.detached_ms + FLEET_DETACHED_KEPT_MS - 1000 + 1000 * late_ms;
        apply_operation(late_ms == 0 ? FLEET_STOP : FLEET_REMOVE, 0);
        advance_time(0);
        assert_int_equal(is_discarded(17) && is_discarded(19), late_ms);
    }
    assert_int_equal(read_set(1).number, 0);
    assert_int_not_equal(read_set(3).anonymous.detached_ms, 0);
    s.w->time_ms += FLEET_DETACHED_KEPT_MS;
    release(OVERLAP);
    assert_int_equal(read_set(3).number, 0);
    assert_true(read_set(2).anonymous.is_stranded);
}

static void the_data_of_a_standby_never_replaces_newer_data(void **state)
{
    (void)state;
    begin(OVERLAP);
    release(OVERLAP "rollout.watch=10m");
    assert_int_equal(summarize_service(1, FLEET_HIDDEN).on[0], 1);
    operate(FLEET_STOP, 0);
    operate(FLEET_START, 0);
    assert_in_use(2);
}

static void volumes_without_data_restrict_nothing_and_are_deleted_at_once(void **state)
{
    (void)state;
    begin(STOP_FIRST);
    operate(FLEET_REMOVE, 0);
    nodes.paths = BYTES_LITERAL("/tmp\0/var/log/nginx\0/app/node_modules\0");
    release(STOP_FIRST);
    drain(read_set(2).anonymous.node);
    assert_in_use(3);
    assert_true(is_discarded(33) && is_discarded(37));
}

static void a_set_has_one_running_holder(void **state)
{
    (void)state;
    begin(OVERLAP "scale.min=4");
    uint32_t nth = 2;
    while (read_set(nth).anonymous.node != read_set(1).anonymous.node) {
        nth++;
    }
    assert_int_equal(claim(read_set(1), read_set(nth).anonymous.holder), ERR_CONFLICT);
    s.awaits_callers = true;
    operate(FLEET_STOP, 0);
    operate(FLEET_START, 0);
    assert_int_equal(read_set(1).anonymous.holder, 1);
}

/* Tests the limit FLEET_ANONYMOUS_PATHS_MAX. */
static void the_paths_of_a_set_are_limited(void **state)
{
    (void)state;
    static uint8_t paths[FLEET_ANONYMOUS_PATHS_MAX + 1] = "/data\0/tmp";
    begin(OVERLAP);
    struct fleet_row set = read_set(1);
    set.anonymous.paths = bytes_of(paths, FLEET_ANONYMOUS_PATHS_MAX);
    OK(claim(set, 1));
    assert_int_equal(read_set(1).anonymous.paths.len, FLEET_ANONYMOUS_PATHS_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        STORY(data_passes_to_each_successor_that_starts_after_its_predecessor),
        STORY(replicas_keep_their_data_and_the_oldest_data_outlasts_scaling),
        STORY(a_single_instance_stays_with_its_data),
        STORY(deleting_the_data_of_a_lost_node_lets_the_service_start_elsewhere),
        STORY(a_scaled_service_and_a_removed_node_pin_nothing),
        STORY(data_on_a_removed_node_stays_listed_until_it_is_deleted),
        STORY(data_whose_node_cannot_run_the_successor_is_stranded),
        STORY(an_overlapping_service_moves_as_before_and_its_data_expires),
        STORY(the_data_of_a_standby_never_replaces_newer_data),
        STORY(volumes_without_data_restrict_nothing_and_are_deleted_at_once),
        STORY(the_paths_of_a_set_are_limited),
        STORY(a_set_has_one_running_holder),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
