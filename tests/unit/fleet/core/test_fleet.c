/* Tests of core/fleet and core/manifest: who may change which row, and what a file must say. */
#include "fleet/fleet.h"

#include "fleet/fleet_project.h"
#include "level/level.h"
#include "traffic/traffic_show.h"
#include "traffic/traffic_table.h"
#include "world.h"

#include <stdio.h>

#define OK(call) assert_int_equal((call), ERR_OK)
#define SHOP     BYTES_LITERAL("shop")
#define NAMED    "\1\4\0shop\2\1\0x"

static const struct bytes PLAIN = {(const uint8_t *)NAMED, sizeof(NAMED) - 1};

static enum err deploy_as(struct world *w, struct bytes manifest, uint8_t version, bool force)
{
    const uint8_t hash[FLEET_HASH_BYTES] = {version};
    const struct fleet_release release = {.hash = {hash, sizeof(hash)}, .manifest = manifest};
    OK(fleet_deploy_encode(&release, force, &w->body));
    return world_run(w, FLEET_CMD_DEPLOY);
}

static enum err apply_operation(struct world *w, enum fleet_operation verb, uint32_t number)
{
    OK(fleet_operation_encode(verb, SHOP, number, &w->body));
    return world_run(w, FLEET_CMD_ORDER);
}

static struct fleet_row read_row(struct world *w, enum fleet_row_kind kind, uint32_t number)
{
    struct fleet_row row;
    OK(fleet_get_row(&w->txn, kind, SHOP, number, &row));
    return row;
}

static void begin_plan(struct world *w)
{
    uint64_t plans = 0;
    OK(fleet_applied_plan_count(&w->txn, &plans));
    OK(fleet_plan_begin(plans, &w->body));
    OK(fleet_plan_begin_service_section(SHOP, read_row(w, FLEET_SERVICE, 0).service.revision,
                                        &w->body));
}

static void plan_row(struct world *w, struct fleet_row row)
{
    row.name = SHOP;
    begin_plan(w);
    OK(fleet_append_row(&row, &w->body));
    OK(world_run(w, FLEET_CMD_PLAN));
}

static void end_release(struct world *w, uint32_t number, enum fleet_release_phase phase)
{
    plan_row(w, (struct fleet_row){FLEET_RELEASE, .number = number, .release.phase = phase});
    if (phase == FLEET_STABLE) {
        plan_row(w, (struct fleet_row){FLEET_DEPLOYMENT, .deployment.stable = number});
    }
}

static void send_report(struct world *w, uint64_t born, enum fleet_instance_state state)
{
    OK(fleet_report_encode_begin(&w->body));
    const struct fleet_row row = {FLEET_REPORT, SHOP, 1,
                                  .report = {.created_index = born, .state = state}};
    OK(fleet_append_row(&row, &w->body));
    OK(world_run(w, FLEET_CMD_REPORT));
}

static void one_hash_is_one_release_until_it_is_rolled_back(void **state)
{
    struct world *w = *state;
    OK(deploy_as(w, PLAIN, 1, false));
    end_release(w, 1, FLEET_STABLE);
    OK(deploy_as(w, PLAIN, 2, false));
    OK(deploy_as(w, PLAIN, 2, false));
    assert_int_equal(w->result.result.value, 2);
    end_release(w, 2, FLEET_ROLLED_BACK);
    assert_true(bytes_eq(read_row(w, FLEET_RELEASE, 2).release.manifest, PLAIN));
    assert_int_equal(deploy_as(w, PLAIN, 2, false), ERR_CONFLICT);
    OK(deploy_as(w, PLAIN, 2, true));
    OK(deploy_as(w, PLAIN, 1, false));
    assert_int_equal(read_row(w, FLEET_RELEASE, 4).release.repeats, 1);
    assert_int_equal(deploy_as(w, BYTES_LITERAL(NAMED "\x17\0\0"), 5, false), ERR_CONFLICT);
}

static void a_rollback_skips_releases_that_were_rolled_back(void **state)
{
    struct world *w = *state;
    for (uint8_t i = 1; i <= 3; i++) {
        OK(deploy_as(w, PLAIN, i, false));
        end_release(w, i, i < 3 ? FLEET_RETIRED : FLEET_STABLE);
    }
    assert_int_equal(apply_operation(w, FLEET_ROLLBACK, 3), ERR_CONFLICT);
    for (uint32_t made = 4; made <= 5; made++) {
        OK(apply_operation(w, FLEET_ROLLBACK, 0));
        assert_int_equal(read_row(w, FLEET_RELEASE, made).release.repeats, 6 - made);
        end_release(w, made - 1, FLEET_ROLLED_BACK);
        end_release(w, made, FLEET_STABLE);
    }
    assert_int_equal(apply_operation(w, FLEET_ROLLBACK, 0), ERR_NOT_FOUND);
    OK(deploy_as(w, PLAIN, 9, false));
    OK(apply_operation(w, FLEET_ROLLBACK, 0));
    assert_int_equal(read_row(w, FLEET_RELEASE, 7).release.repeats, 5);
}

static void a_stale_plan_changes_nothing(void **state)
{
    struct world *w = *state;
    struct fleet_row row = {FLEET_INSTANCE, SHOP, 1, .instance.node = 1};
    OK(deploy_as(w, PLAIN, 1, false));
    uint64_t revision = w->index;
    OK(apply_operation(w, FLEET_STOP, 0));
    for (int again = 0; again < 2; again++) {
        OK(fleet_plan_begin(0, &w->body));
        OK(fleet_plan_begin_service_section(SHOP, revision + (again ? 1 : 0), &w->body));
        OK(fleet_append_row(&row, &w->body));
        assert_int_equal(world_run(w, FLEET_CMD_PLAN), again ? ERR_CONFLICT : ERR_OK);
        assert_int_equal(w->change_count, 0);
    }
}

static void reports_match_one_instance_and_stop_at_its_end(void **state)
{
    struct world *w = *state;
    struct fleet_row row;
    OK(deploy_as(w, PLAIN, 1, false));
    plan_row(w, (struct fleet_row){FLEET_INSTANCE, .number = 1, .instance.created_index = 99});
    uint64_t born = w->index;
    send_report(w, 99, FLEET_READY);
    assert_int_equal(w->change_count, 0);
    clk_ms since = w->time_ms;
    send_report(w, born, FLEET_READY);
    w->time_ms += 5;
    send_report(w, born, FLEET_READY);
    assert_int_equal(read_row(w, FLEET_REPORT, 1).report.state_ms, since);
    send_report(w, born, FLEET_ENDED);
    send_report(w, born, FLEET_READY);
    assert_int_equal(read_row(w, FLEET_REPORT, 1).report.state, FLEET_ENDED);
    begin_plan(w);
    OK(fleet_plan_add_row_deletion(FLEET_SERVICE, 0, &w->body));
    OK(world_run(w, FLEET_CMD_PLAN));
    assert_int_equal(w->change_count, 4);
    assert_int_equal(fleet_get_row(&w->txn, FLEET_REPORT, SHOP, 1, &row), ERR_NOT_FOUND);
}

static void only_the_newer_report_stores_ports(void **state)
{
    struct world *w = *state;
    OK(deploy_as(w, PLAIN, 1, false));
    plan_row(w, (struct fleet_row){FLEET_INSTANCE, .number = 1});
    const struct fleet_row row = {
        FLEET_REPORT, SHOP, 1,
        .report = {.created_index = w->index, .ports = BYTES_LITERAL("20001:80")}};
    OK(fleet_report_encode_begin(&w->body));
    OK(fleet_append_report_with_ports(&row, &w->body));
    OK(world_run(w, FLEET_CMD_REPORT_PORTS));
    assert_true(bytes_eq(read_row(w, FLEET_REPORT, 1).report.ports, row.report.ports));
    send_report(w, row.report.created_index, FLEET_READY);
    assert_int_equal(read_row(w, FLEET_REPORT, 1).report.ports.len, 0);
}

static void a_report_stores_its_stray_databases(void **state)
{
    struct world *w = *state;
    OK(deploy_as(w, PLAIN, 1, false));
    plan_row(w, (struct fleet_row){FLEET_INSTANCE, .number = 1});
    const struct fleet_row row = {FLEET_REPORT, SHOP, 1,
                                  .report = {.created_index = w->index,
                                             .ports = BYTES_LITERAL("20001:80"),
                                             .stray_databases = BYTES_LITERAL("/tmp/a.db\n"),
                                             .stray_files = BYTES_LITERAL("a.png\n"),
                                             .captured_volume = BYTES_LITERAL("data")}};
    OK(fleet_report_encode_begin(&w->body));
    OK(fleet_append_report_with_stray(&row, &w->body));
    OK(world_run(w, FLEET_CMD_REPORT_STRAY));
    const struct fleet_instance_report stored = read_row(w, FLEET_REPORT, 1).report;
    assert_true(bytes_eq(stored.ports, row.report.ports));
    assert_true(bytes_eq(stored.stray_databases, row.report.stray_databases));
    assert_true(bytes_eq(stored.stray_files, row.report.stray_files));
    assert_true(bytes_eq(stored.captured_volume, row.report.captured_volume));
    send_report(w, row.report.created_index, FLEET_READY);
    assert_int_equal(read_row(w, FLEET_REPORT, 1).report.stray_databases.len, 0);
}

static enum err restore_row(void *context, struct bytes key, struct bytes value)
{
    struct world *to = context;
    OK(fleet_restore_encode(key, value, &to->body));
    return world_run(to, FLEET_CMD_AGAIN);
}

static void a_restore_keeps_rows_but_no_future_log_index(void **state)
{
    struct world *w = *state;
    struct world *to = world_new();
    w->index = 1000;
    OK(deploy_as(w, PLAIN, 1, false));
    OK(apply_operation(w, FLEET_RESTART, 0));
    plan_row(w, (struct fleet_row){FLEET_INSTANCE, .number = 1, .instance.node = 2});
    OK(table_each(&w->txn, TABLE_FLEET, bytes_of(NULL, 0), restore_row, to));
    assert_true(read_row(to, FLEET_INSTANCE, 1).instance.created_index <= to->index);
    assert_int_equal(read_row(to, FLEET_SERVICE, 0).service.restarted, 0);
    assert_true(bytes_eq(read_row(to, FLEET_RELEASE, 1).release.manifest, PLAIN));
    world_free(to);
}

static void a_finished_task_stays_finished_after_a_restore(void **state)
{
    struct world *w = *state;
    struct world *to = world_new();
    w->index = 1000;
    OK(deploy_as(w, PLAIN, 1, false));
    plan_row(w, (struct fleet_row){FLEET_INSTANCE, .number = 1, .instance.role = FLEET_TASK});
    send_report(w, w->index, FLEET_ENDED);
    OK(table_each(&w->txn, TABLE_FLEET, bytes_of(NULL, 0), restore_row, to));
    const struct fleet_instance_report kept = read_row(to, FLEET_REPORT, 1).report;
    assert_int_equal(kept.state, FLEET_ENDED);
    assert_int_equal(kept.created_index, read_row(to, FLEET_INSTANCE, 1).instance.created_index);
    world_free(to);
}

static void restore_volume_row(struct world *w, struct fleet_row row)
{
    row.name = SHOP;
    (void)apply_body_begin(&w->body);
    OK(fleet_append_row(&row, &w->body));
    OK(world_run(w, FLEET_CMD_AGAIN));
}

static void a_snapshot_never_has_a_volumes_directory_deleted(void **state)
{
    struct world *w = *state;
    struct fleet_row row;
    restore_volume_row(w, (struct fleet_row){FLEET_DISCARD, .number = 31, .discard = {1, 31}});
    assert_int_equal(fleet_get_row(&w->txn, FLEET_DISCARD, SHOP, 31, &row), ERR_NOT_FOUND);
    /* The move may have finished after the snapshot. Canceling it would delete the only copy. */
    restore_volume_row(w, (struct fleet_row){FLEET_VOLUME, .volume = {{1, 11}, {2, 21}}});
    assert_int_equal(read_row(w, FLEET_VOLUME, 0).volume.home.id, 11);
    assert_int_equal(read_row(w, FLEET_VOLUME, 0).volume.next.id, 0);
    /* A volume that was being imported must not become an empty volume. */
    restore_volume_row(w, (struct fleet_row){FLEET_VOLUME, .volume = {{2, 0}, {2, 21}}});
    assert_int_equal(read_row(w, FLEET_VOLUME, 0).volume.home.id, 21);
}

static void fields_that_contradict_each_other_are_refused(void **state)
{
    struct world *w = *state;
    const struct bytes bad[] = {
        BYTES_LITERAL("\1\4\0shop"),                              /* nothing to run */
        BYTES_LITERAL(NAMED "\x0d\1\0\1\x15\4\0\2\1\0\2"),        /* two of an exclusive one */
        BYTES_LITERAL(NAMED "\x15\x08\0\1\1\0\3\2\1\0\2"),        /* min 3, max 2 */
        BYTES_LITERAL(NAMED "\x09\1\0\2\x15\4\0\1\1\0\0"),        /* nothing could wake it */
        BYTES_LITERAL(NAMED "\x16\x0d\0\1\x0a\0\004100%\004100%") /* steps that do not rise */
    };
    for (size_t i = 0; i < sizeof(bad) / sizeof(bad[0]); i++) {
        assert_int_equal(deploy_as(w, bad[i], 1, false), ERR_BAD_INPUT);
        assert_null(strstr(w->result.result.reason, "no sound"));
    }
    struct manifest_canary_step step;
    assert_true(manifest_parse_canary_step(BYTES_LITERAL("2.5 % for 1m30s"), &step));
    assert_true(step.share == 25 && step.hold == CLK_S(90));
    assert_false(manifest_parse_canary_step(BYTES_LITERAL("25%"), &step));
}

/* The place of the route that a gateway has for the shop; "": it has none. */
static void assert_routed(struct world *w, const char *place)
{
    struct traffic_table *table = NULL;
    OK(traffic_table_build(&w->txn, &table));
    assert_int_equal(traffic_table_rules(table), place[0] != '\0');
    if (place[0] != '\0') {
        const struct route *route = &traffic_table_rule(table, 0)->route;
        assert_true(bytes_eq_str(route->id, "fleet:shop") && bytes_eq(route->to.at[0].name, SHOP));
        assert_true(bytes_eq_str(route->match.at[0].name, place));
    }
    traffic_table_free(table);
}

static void the_route_is_that_of_the_release_that_has_all_requests(void **state)
{
    struct world *w = *state;
    OK(deploy_as(w, BYTES_LITERAL(NAMED "\x0c\3\0\2/a"), 1, false));
    assert_routed(w, "/a");
    end_release(w, 1, FLEET_STABLE);
    OK(deploy_as(w, BYTES_LITERAL(NAMED "\x0c\3\0\2/b"), 2, false));
    end_release(w, 2, FLEET_CANARY);
    assert_routed(w, "/a");
    end_release(w, 2, FLEET_WATCHING);
    assert_routed(w, "/b");
    end_release(w, 2, FLEET_ROLLED_BACK);
    assert_routed(w, "/a");
    OK(apply_operation(w, FLEET_REMOVE, 0));
    assert_routed(w, "");
}

static enum err assert_no_difference(void *context, const struct traffic_difference *difference)
{
    (void)context;
    (void)difference;
    return ERR_EXISTS;
}

static void the_gateways_configuration_leaves_that_route_alone(void **state)
{
    struct world *w = *state;
    const struct bytes id = BYTES_LITERAL("fleet:shop");
    struct traffic_plan nothing;
    struct bytes row;
    OK(deploy_as(w, BYTES_LITERAL(NAMED "\x0c\3\0\2/a"), 1, false));
    traffic_plan_init(&nothing);
    OK(traffic_plan_compare(&nothing, &w->txn, assert_no_difference, NULL));
    traffic_plan_done(&nothing);
    OK(traffic_show_yaml(&w->txn, TRAFFIC_VIEW_WHOLE, &w->body));
    assert_true(bytes_eq_str(buf_bytes(&w->body), "# version 0\nroutes: []\n"));
    buf_clear(&w->body);
    OK(traffic_change_begin(0, id, &w->body));
    OK(traffic_change_remove(TABLE_ROUTES, id, &w->body));
    assert_int_equal(world_run(w, TRAFFIC_CMD_CHANGE), ERR_CONFLICT);
    OK(table_get(&w->txn, TABLE_ROUTES, id, &row));
    OK(traffic_again_encode(TABLE_ROUTES, id, row, &w->body));
    OK(table_delete(&w->txn, TABLE_ROUTES, id));
    OK(world_run(w, TRAFFIC_CMD_AGAIN));
    assert_routed(w, "/a");
}

/* Tests the limit FLEET_SERVICES_MAX. */
static void the_number_of_services_is_limited(void **state)
{
    struct world *w = *state;
    for (unsigned i = 0; i <= FLEET_SERVICES_MAX; i++) {
        char row[] = NAMED;
        char name[8];
        (void)snprintf(name, sizeof(name), "%04u", i);
        memcpy(row + 3, name, 4);
        assert_int_equal(deploy_as(w, bytes_of(row, PLAIN.len), 1, false),
                         i < FLEET_SERVICES_MAX ? ERR_OK : ERR_FULL);
    }
}

/* Tests the limit FLEET_BACKLOG_MAX. */
static void the_stored_runs_of_a_job_are_limited(void **state)
{
    struct world *w = *state;
    OK(deploy_as(w, BYTES_LITERAL(NAMED "\27\0\0"), 1, false));
    for (unsigned i = 0; i <= FLEET_BACKLOG_MAX; i++) {
        assert_int_equal(apply_operation(w, FLEET_RUN_JOB, 0),
                         i < FLEET_BACKLOG_MAX ? ERR_OK : ERR_FULL);
    }
}

/* The results are those of the released nodes. */
static void released_commands_keep_their_limits(void **state)
{
    static const struct {
        size_t size;
        const char *reason;
    } runs[] = {{8193, MANIFEST_INVALID}, {SHAPE_WAS_BYTES_MAX, "malformed"}};
    struct world *w = *state;
    const uint8_t hash[FLEET_HASH_BYTES] = {1};
    uint8_t *row = memset(mem_alloc(UINT16_MAX), 'x', UINT16_MAX);
    bytes_copy(row, PLAIN);
    for (size_t i = 0; i < COUNT_OF(runs); i++) {
        put_u16(row + PLAIN.len - 3, (uint16_t)runs[i].size);
        const struct fleet_release release = {.hash = {hash, sizeof(hash)},
                                              .manifest = {row, PLAIN.len - 1 + runs[i].size}};
        OK(fleet_deploy_encode(&release, false, &w->body));
        assert_int_equal(world_run(w, FLEET_CMD_DEPLOY_THIRD), ERR_BAD_INPUT);
        assert_non_null(strstr(w->result.result.reason, runs[i].reason));
        OK(fleet_deploy_encode(&release, false, &w->body));
        OK(world_run(w, fleet_deploy_command_kind(release.manifest)));
    }
    const struct bytes key = BYTES_LITERAL("rshop\0\0\0\0\1");
    struct bytes value;
    OK(table_get(&w->txn, TABLE_FLEET, key, &value));
    assert_int_equal(fleet_restore_required_level(key, value), LEVEL_FOURTH);
    memset(row, 0, FLEET_TEXT_MAX + 1);
    OK(fleet_run_encode(SHOP, bytes_of(row, FLEET_TEXT_MAX + 1), &w->body));
    assert_int_equal(world_run(w, FLEET_CMD_RUN), ERR_BAD_INPUT);
    mem_free(row);
}

/* `name`, `project` and `short_name` have one letter each; the last two may be '\0'. */
static enum err deploy_in_project(struct world *w, char name, char project, char short_name,
                                  bool adopts)
{
    const char row[] = {1, 1, 0, name, 2, 1, 0, 'x', 100, 1, 0, project, 101, 1, 0, short_name};
    const uint8_t hash[FLEET_HASH_BYTES] = {(uint8_t)w->index};
    const struct fleet_release release = {.hash = {hash, sizeof(hash)},
                                          .manifest = bytes_of(row, project == '\0'      ? 8
                                                                    : short_name == '\0' ? 12
                                                                                         : 16)};
    OK((adopts ? fleet_adopt_encode : fleet_deploy_encode)(&release, false, &w->body));
    return world_run(w, fleet_deploy_command_kind(release.manifest));
}

static void a_release_never_replaces_the_service_of_another_project(void **state)
{
    struct world *w = *state;
    OK(deploy_in_project(w, 'd', 'a', 0, false));
    OK(deploy_in_project(w, 'd', 'a', 0, false));
    assert_int_equal(deploy_in_project(w, 'd', 'b', 0, true), ERR_EXISTS);
    assert_int_equal(deploy_in_project(w, 'd', 0, 0, false), ERR_EXISTS);
    assert_int_equal(deploy_in_project(w, 'd', 'a', 'e', false), ERR_EXISTS);
    assert_int_equal(deploy_in_project(w, 'q', 'a', 'd', false), ERR_EXISTS);
    OK(deploy_in_project(w, 'q', 'b', 'd', false));
}

static void a_service_without_a_project_joins_one_only_by_adoption(void **state)
{
    struct world *w = *state;
    struct fleet_membership membership;
    OK(deploy_in_project(w, 'd', 0, 0, false));
    assert_int_equal(deploy_in_project(w, 'd', 0, 0, true), ERR_BAD_INPUT);
    assert_int_equal(deploy_in_project(w, 'd', 'a', 0, false), ERR_EXISTS);
    OK(deploy_in_project(w, 'd', 'a', 0, true));
    OK(fleet_get_membership(&w->txn, BYTES_LITERAL("d"), &membership));
    assert_true(membership.is_adopted && bytes_eq_str(membership.project, "a") &&
                bytes_eq_str(membership.short_name, "d"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WORLD_TEST(one_hash_is_one_release_until_it_is_rolled_back),
        WORLD_TEST(a_rollback_skips_releases_that_were_rolled_back),
        WORLD_TEST(a_stale_plan_changes_nothing),
        WORLD_TEST(reports_match_one_instance_and_stop_at_its_end),
        WORLD_TEST(only_the_newer_report_stores_ports),
        WORLD_TEST(a_report_stores_its_stray_databases),
        WORLD_TEST(a_restore_keeps_rows_but_no_future_log_index),
        WORLD_TEST(a_finished_task_stays_finished_after_a_restore),
        WORLD_TEST(a_snapshot_never_has_a_volumes_directory_deleted),
        WORLD_TEST(fields_that_contradict_each_other_are_refused),
        WORLD_TEST(the_route_is_that_of_the_release_that_has_all_requests),
        WORLD_TEST(the_gateways_configuration_leaves_that_route_alone),
        WORLD_TEST(the_number_of_services_is_limited),
        WORLD_TEST(the_stored_runs_of_a_job_are_limited),
        WORLD_TEST(released_commands_keep_their_limits),
        WORLD_TEST(a_release_never_replaces_the_service_of_another_project),
        WORLD_TEST(a_service_without_a_project_joins_one_only_by_adoption),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
