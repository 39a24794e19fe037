/* Tests of deployments: their commands, their order, and their rollback. */
#include "project_rig.h"

#include "app_machine/app_machine.h"
#include "restore/restore_rows.h"

/* clang-format off */
#define FILE_OF(...)      (const struct spec[]){__VA_ARGS__, {0}}
#define SUBMIT(...)       OK(submit_file(true, FILE_OF(__VA_ARGS__)))
#define SUBMIT_FIRST(...) OK(submit_file(false, FILE_OF(__VA_ARGS__)))
#define DB(...)           {"db", __VA_ARGS__, .row.is_database = true}
#define API(...)          {"api", __VA_ARGS__, .row.after = NAMES("db\0migrate")}
#define WEB(...)          {"web", __VA_ARGS__, .row.after = NAMES("api")}
#define EDGE(...)         {"edge", __VA_ARGS__, .row.after = NAMES("web")}
#define MEMBER(name, major, ...) {name, .version = __VA_ARGS__, .row.is_database = true, .keys = \
    "env: {PG_MAJOR: '" major "'}\nvolumes: [" name "]\nplace: {replica_group: db}\n"}
#define REMOVED(name)     {name, .row.action = DEPLOYMENT_REMOVE}
#define SCHEMA(text)      .keys = MIGRATES, .row.schema = BYTES_LITERAL(text)
#define RUN_UNTIL(done)   for (int n = 0; !(done); n++) { assert_true(n < 2000); run_round(); }
/* Runs all deployments, and checks the releases that they create and the state of the newest. */
#define EXPECT(its_state, its_events) do {                                                         \
    RUN_UNTIL(!run_round() && !shop.is_busy);                                                      \
    assert_string_equal(shop.events, its_events);                                                  \
    assert_string_equal(DEPLOYMENT_STATE_NAMES[record(project_row().last).state], its_state);      \
    shop.events[0] = '\0';                                                                         \
} while (0)
/* clang-format on */

static void deploy_first_version(void)
{
    SUBMIT(DB(1), API(1), WEB(1), EDGE(1));
    EXPECT("succeeded", "db1 api1 web1 edge1 ");
}

static bool is_stopped(const char *name)
{
    return read_row(bytes_of_str(name), FLEET_SERVICE, 0).service.stopped;
}

static void halt_after_migration(void)
{
    deploy_first_version();
    SUBMIT(API(2, .keys = MIGRATES), WEB(2, CRASHES));
    SUBMIT(EDGE(3));
    EXPECT("failed", "api2 web2 ");
    assert_int_equal(project_row().halted, 2);
    assert_non_null(strstr(text_of(record(2).reason), "api has moved to a new schema"));
}

static enum err note_version(void *versions, const struct fleet_row *row)
{
    *(uint64_t *)versions |= UINT64_C(1) << version_in(row->release.artifact);
    return ERR_OK;
}

static enum err restore_row(void *context, struct bytes key, struct bytes value)
{
    struct world *to = context;
    struct restore_rows rows;
    restore_rows_init(&rows, &APP_MACHINE);
    OK(restore_rows_add(&rows, TABLE_FLEET, key, value));
    struct reader r = reader_of(buf_bytes(&rows.commands));
    const uint16_t kind = read_u16(&r);
    OK(buf_append(&to->body, read_blob(&r, reader_left(&r))));
    restore_rows_done(&rows);
    return world_run(to, kind);
}

static void a_failure_rolls_back_callers_first_and_spares_the_database(void **state)
{
    (void)state;
    deploy_first_version();
    SUBMIT(DB(2), API(2), WEB(2), EDGE(2, CRASHES));
    EXPECT("rolled_back", "db2 api2 web2 edge2 web1 api1 ");
    assert_int_equal(project_row().current, 1);
    SUBMIT(DB(2), API(2), WEB(2), EDGE(3));
    EXPECT("succeeded", "api2 web2 edge3 ");
}

static void a_failure_during_monitoring_undoes_additions_and_removes_nothing(void **state)
{
    (void)state;
    deploy_first_version();
    SUBMIT(API(2, FAILS_LATE), WEB(2), {"extra", .version = 2}, REMOVED("edge"));
    RUN_UNTIL(record(2).state == DEPLOYMENT_MONITORING);
    assert_true(is_stopped("edge"));
    EXPECT("rolled_back", "api2 extra2 web2 web1 ");
    assert_false(is_stopped("edge"));
    assert_int_equal(version_of("extra"), 0);
    assert_int_equal(version_of("edge"), 1);
}

static void a_first_deployment_has_nothing_to_return_to(void **state)
{
    (void)state;
    SUBMIT(API(1), WEB(1, CRASHES), EDGE(1));
    EXPECT("failed", "api1 web1 ");
    assert_string_equal(text_of(service_row(1, "edge").progress.reason), "web failed");
    assert_int_equal(request(DEPLOYMENT_OP_ROLLBACK, 0, false), ERR_NOT_FOUND);
}

static void rollbacks_walk_back_and_skip_deployments_without_changes(void **state)
{
    (void)state;
    deploy_first_version();
    SUBMIT(DB(2), API(2), EDGE(2));
    SUBMIT(WEB(3), REMOVED("edge"), {"extra", .version = 3});
    SUBMIT(WEB(3));
    EXPECT("succeeded", "db2 edge2 api2 extra3 web3 ");
    assert_int_equal(version_in(service_row(4, "api").commit), 2);
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, false));
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, false));
    EXPECT("succeeded", "edge2 web1 ");
    assert_int_equal(version_of("extra"), 0);
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, false));
    EXPECT("succeeded", "edge1 api1 ");
    assert_int_equal(version_in(record(6).source.commit), 1);
    assert_int_equal(request(DEPLOYMENT_OP_ROLLBACK, 0, false), ERR_NOT_FOUND);
}

static void a_rollback_during_monitoring_undoes_that_deployment(void **state)
{
    (void)state;
    deploy_first_version();
    SUBMIT(API(2), WEB(2));
    RUN_UNTIL(record(2).state == DEPLOYMENT_MONITORING);
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, false));
    EXPECT("rolled_back", "api2 web2 web1 api1 ");
}

static void a_queued_deployment_ends_the_monitoring_before_it(void **state)
{
    (void)state;
    deploy_first_version();
    SUBMIT(API(2));
    SUBMIT(API(3));
    EXPECT("succeeded", "api2 api3 ");
    assert_int_equal(record(2).state, DEPLOYMENT_SUCCEEDED);
    assert_true(record(2).state_ms < record(2).created_ms + MINUTES);
}

static void a_rollback_across_a_migration_must_be_forced(void **state)
{
    (void)state;
    halt_after_migration();
    assert_int_equal(request(DEPLOYMENT_OP_ROLLBACK, 0, false), ERR_MISMATCH);
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, true));
    EXPECT("succeeded", "api1 ");
    assert_int_equal(project_row().halted, 0);
}

static void only_a_successful_deployment_ends_a_halt(void **state)
{
    (void)state;
    halt_after_migration();
    OK(request(DEPLOYMENT_OP_CONFIGURE, 0, false));
    SUBMIT(WEB(3, CRASHES));
    EXPECT("rolled_back", "web3 ");
    assert_int_equal(project_row().halted, 2);
    SUBMIT(WEB(4));
    EXPECT("succeeded", "web4 ");
    assert_int_equal(project_row().halted, 0);
}

static void accepting_a_halt_records_what_runs(void **state)
{
    (void)state;
    halt_after_migration();
    OK(request(DEPLOYMENT_OP_ACCEPT, 0, false));
    assert_int_equal(version_in(service_row(project_row().current, "api").artifact), 2);
    assert_int_equal(request(DEPLOYMENT_OP_ACCEPT, 0, false), ERR_CONFLICT);
}

static void unchanged_migrations_allow_a_rollback_which_does_not_run_them(void **state)
{
    (void)state;
    SUBMIT(API(1, SCHEMA("a")), WEB(1));
    SUBMIT(API(2, SCHEMA("a")), WEB(2, CRASHES));
    EXPECT("rolled_back", "api1 web1 api2 web2 api1 ");
    SUBMIT(API(3, SCHEMA("a")));
    EXPECT("succeeded", "api3 ");
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, false));
    EXPECT("succeeded", "api1 ");
    assert_int_equal(shop.migrations, 3);
    SUBMIT(API(4, SCHEMA("b")), WEB(4, CRASHES));
    EXPECT("halted", "api4 web4 ");
}

static void a_job_runs_first_and_counts_once_a_service_has_followed_it(void **state)
{
    (void)state;
    SUBMIT({"migrate", 1, .keys = JOB}, API(1), WEB(1));
    SUBMIT({"migrate", 2, CRASHES, .keys = JOB}, API(2));
    EXPECT("rolled_back", "migrate1 api1 web1 migrate2 migrate1 ");
    SUBMIT({"migrate", 3, .keys = JOB}, API(3, CRASHES));
    EXPECT("rolled_back", "migrate3 api3 migrate1 ");
    SUBMIT({"migrate", 4, .keys = JOB}, API(4), WEB(4, CRASHES));
    EXPECT("halted", "migrate4 api4 web4 ");
    assert_int_equal(shop.migrations, 4);
    assert_int_equal(request(DEPLOYMENT_OP_ROLLBACK, 0, false), ERR_MISMATCH);
}

static void a_failed_rollback_halts(void **state)
{
    (void)state;
    deploy_first_version();
    SUBMIT(API(2), WEB(2));
    EXPECT("succeeded", "api2 web2 ");
    shop.oldest_usable = 3;
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, false));
    EXPECT("halted", "web1 ");
    SUBMIT(API(3, .keys = "exclusive: true\n"), WEB(3, CRASHES));
    EXPECT("halted", "api3 web3 api2 ");
    assert_non_null(strstr(text_of(record(4).reason), "api could not be rolled back"));
}

static void a_release_from_another_command_is_not_overwritten(void **state)
{
    (void)state;
    deploy_first_version();
    SUBMIT(API(2), WEB(2));
    RUN_UNTIL(service_row(2, "web").progress.is_new);
    OK(deploy_as_old_client((struct spec)API(3)));
    EXPECT("halted", "api2 web2 ");
}

static void releases_of_older_clients_become_a_baseline(void **state)
{
    (void)state;
    OK(deploy_as_old_client((struct spec)DB(1)));
    OK(deploy_as_old_client((struct spec)API(1)));
    OK(deploy_as_old_client((struct spec)WEB(1)));
    RUN_UNTIL(version_of("web") == 1);
    SUBMIT(DB(2), API(1), WEB(2));
    EXPECT("succeeded", "db2 web2 ");
    assert_int_equal(record(1).kind, DEPLOYMENT_BASELINE);
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, false));
    EXPECT("succeeded", "web1 ");
}

static void a_later_release_of_an_older_client_is_a_rollback_target(void **state)
{
    (void)state;
    deploy_first_version();
    OK(deploy_as_old_client((struct spec)WEB(3)));
    RUN_UNTIL(version_of("web") == 3);
    SUBMIT(WEB(4));
    EXPECT("succeeded", "web4 ");
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, false));
    EXPECT("succeeded", "web3 ");
}

static void the_first_edition_supersedes_and_rolls_back_only_on_request(void **state)
{
    (void)state;
    deploy_first_version();
    SUBMIT_FIRST(API(2), WEB(2, CRASHES), EDGE(2));
    EXPECT("failed", "api2 web2 ");
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, false));
    EXPECT("succeeded", "api1 ");
    SUBMIT_FIRST(API(2));
    EXPECT("failed", "");
    SUBMIT_FIRST(API(3), WEB(3));
    SUBMIT_FIRST(WEB(4));
    EXPECT("succeeded", "api3 web4 ");
    assert_int_equal(service_row(5, "web").progress.state, DEPLOYMENT_SERVICE_SKIPPED);
}

static void new_values_follow_the_order_without_a_migration_and_outlast_a_rollback(void **state)
{
    (void)state;
    SUBMIT(DB(1, .keys = USES_KEY), API(1, .keys = USES_KEY MIGRATES), WEB(1),
           EDGE(1, .keys = USES_KEY));
    SUBMIT(EDGE(2, .keys = USES_KEY));
    EXPECT("succeeded", "db1 api1 web1 edge1 edge2 ");
    OK(order(FLEET_STOP, "edge"));
    set_key();
    OK(request(DEPLOYMENT_OP_CONFIGURE, 0, false));
    EXPECT("succeeded", "db1 api1 edge2 ");
    assert_int_equal(stable_release("edge").repeats, 0);
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, false));
    EXPECT("succeeded", "edge1 ");
    assert_int_equal(secret_reference_pinned_version(stable_release("edge").secrets, KEY), 2);
    assert_int_equal(shop.migrations, 1);
    assert_true(is_stopped("edge"));
}

static void a_predecessor_stops_first_and_resumes_if_its_successor_fails(void **state)
{
    (void)state;
    SUBMIT({"old", .version = 1});
    EXPECT("succeeded", "old1 ");
    for (int is_atomic = 0; is_atomic <= 1; is_atomic++) {
        OK(submit_file(is_atomic,
                       FILE_OF(DB(2, CRASHES, .row.predecessors = NAMES("old")), REMOVED("old"))));
        RUN_UNTIL(shop.events[0] != '\0');
        assert_true(is_stopped("old"));
        EXPECT(is_atomic ? "rolled_back" : "failed", "db2 ");
        assert_false(is_stopped("old"));
    }
    SUBMIT(API(3, .row.predecessors = NAMES("old")), WEB(3, CRASHES),
           {"old", .row.action = DEPLOYMENT_REMOVE_FIRST});
    EXPECT("rolled_back", "api3 web3 old1 ");
    SUBMIT(DB(4, .row.predecessors = NAMES("old")), API(4, CRASHES), REMOVED("old"));
    EXPECT("halted", "db4 api4 ");
}

static void a_service_that_hands_over_its_volume_stops_first_and_is_released_last(void **state)
{
    (void)state;
    SUBMIT({"old", .version = 1});
    EXPECT("succeeded", "old1 ");
    for (int is_atomic = 0; is_atomic <= 1; is_atomic++) {
        OK(submit_file(is_atomic, FILE_OF(DB(2, CRASHES, .row.predecessors = NAMES("old")),
                                          {"old", .version = 2, .row.after = NAMES("db")})));
        RUN_UNTIL(shop.events[0] != '\0');
        assert_true(is_stopped("old"));
        EXPECT(is_atomic ? "rolled_back" : "failed", "db2 ");
        assert_false(is_stopped("old"));
    }
    SUBMIT(DB(3, .row.predecessors = NAMES("old")),
           {"old", .version = 3, .row.after = NAMES("db")});
    EXPECT("succeeded", "db3 old3 ");
    assert_false(is_stopped("old"));
}

static void members_resume_if_their_proxy_fails_to_become_the_server(void **state)
{
    (void)state;
    SUBMIT({"one", .version = 1}, {"two", .version = 1, .row.after = NAMES("one")},
           {"db", .version = 1, .row.after = NAMES("two")});
    EXPECT("succeeded", "one1 two1 db1 ");
    for (int is_atomic = 0; is_atomic <= 1; is_atomic++) {
        OK(submit_file(is_atomic, FILE_OF(DB(2, CRASHES, .keys = "volumes: [data]\n",
                                             .row.predecessors = NAMES("one\0two")),
                                          REMOVED("one"), REMOVED("two"))));
        RUN_UNTIL(shop.events[0] != '\0');
        assert_true(is_stopped("one") && is_stopped("two"));
        EXPECT(is_atomic ? "rolled_back" : "failed", "db2 ");
        assert_false(is_stopped("one") || is_stopped("two") || is_stopped("db"));
    }
}

static void a_rollback_finishes_the_conversion_of_a_group(void **state)
{
    (void)state;
    SUBMIT(DB(1), {"other", .version = 1});
    EXPECT("succeeded", "db1 other1 ");
    SUBMIT(MEMBER("one", "15", 2, .row.predecessors = NAMES("db")),
           MEMBER("two", "15", 2, .row.after = NAMES("one")),
           DB(.version = 2, .row.after = NAMES("two")), {"other", .version = 2, CRASHES});
    EXPECT("rolled_back", "other2 one2 two2 db2 ");
    assert_false(is_stopped("db"));
    SUBMIT(MEMBER("one", "17", 3), MEMBER("two", "17", 3, .row.after = NAMES("one")));
    RUN_UNTIL(shop.events[0] != '\0');
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, false));
    EXPECT("rolled_back", "one3 two3 ");
    /* Any other change of the first member may be the reason for the rollback. */
    SUBMIT(MEMBER("one", "17", 4), MEMBER("two", "17", 4, .row.after = NAMES("one")));
    RUN_UNTIL(shop.events[0] != '\0');
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, false));
    EXPECT("rolled_back", "one4 ");
}

static void a_cycle_of_needs_does_not_block_a_rollback(void **state)
{
    (void)state;
    SUBMIT(API(1, .keys = "needs: [web]\n"), WEB(1));
    SUBMIT(API(2), WEB(2));
    EXPECT("succeeded", "api1 web1 api2 web2 ");
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, false));
    EXPECT("succeeded", "web1 api1 ");
}

static void a_lock_rejects_and_cancels_deployments(void **state)
{
    (void)state;
    SUBMIT(API(1));
    OK(request(DEPLOYMENT_OP_LOCK, 0, false));
    assert_int_equal(submit_file(true, FILE_OF(API(2))), ERR_CONFLICT);
    EXPECT("failed", "");
    OK(request(DEPLOYMENT_OP_UNLOCK, 0, false));
    deploy_first_version();
}

/* Tests the limit DEPLOYMENT_QUEUE_MAX. */
static void the_queue_and_the_history_are_bounded_but_keep_what_a_rollback_needs(void **state)
{
    (void)state;
    uint64_t versions = 0;
    for (int i = 1; i <= DEPLOYMENT_QUEUE_MAX; i++) {
        SUBMIT(API((uint8_t)(i < 3 ? i : 3)));
    }
    assert_int_equal(submit_file(true, FILE_OF(API(4))), ERR_FULL);
    EXPECT("succeeded", "api1 api2 api3 ");
    SUBMIT(API(4));
    assert_int_equal(record(3).created_ms + service_row(3, "api").manifest.len, 0);
    OK(deployment_each_needed_release(&s.w->txn, note_version, &versions));
    assert_int_equal(versions, 1 << 2 | 1 << 3 | 1 << 4);
}

static void records_end_with_their_project(void **state)
{
    (void)state;
    SUBMIT(API(1));
    OK(request(DEPLOYMENT_OP_DELETE, 0, false));
    assert_int_equal(record(1).created_ms + service_row(1, "api").manifest.len, 0);
    SUBMIT(API(2));
    EXPECT("succeeded", "api2 ");
    s.w->time_ms += 60 * MINUTES;
    assert_false(run_step());
    OK(order(FLEET_REMOVE, "api"));
    RUN_UNTIL(project_row().last == 0);
}

static void a_deployment_continues_after_a_restore(void **state)
{
    set_up_project(state);
    deploy_first_version();
    SUBMIT(API(2), WEB(2, CRASHES));
    RUN_UNTIL(shop.events[0] != '\0');
    struct world *restored = world_new();
    restored->time_ms = s.w->time_ms;
    OK(table_each(&s.w->txn, TABLE_FLEET, bytes_of(NULL, 0), restore_row, restored));
    world_free(s.w);
    s.w = restored;
    EXPECT("rolled_back", "api2 web2 api1 ");
    tear_down(state);
}

static void commands_for_one_service_during_monitoring_are_no_failure(void **state)
{
    (void)state;
    deploy_first_version();
    SUBMIT(DB(2), API(2), WEB(2), EDGE(2));
    RUN_UNTIL(record(2).state == DEPLOYMENT_MONITORING);
    OK(order(FLEET_STOP, "db"));
    OK(deploy_as_old_client((struct spec)API(3)));
    OK(order(FLEET_ROLLBACK, "web"));
    OK(order(FLEET_REMOVE, "edge"));
    EXPECT("succeeded", "db2 api2 web2 edge2 ");
    assert_int_equal(version_in(service_row(2, "api").artifact), 3);
    assert_int_equal(version_in(service_row(2, "web").commit), 1);
    assert_int_equal(service_row(2, "edge").action, DEPLOYMENT_REMOVE);
}

static void a_sidecar_waits_only_for_the_creation_of_its_service(void **state)
{
    (void)state;
    SUBMIT({"proxy", 1, .keys = "image: proxy\nsidecar_of: web\n", .row.after = NAMES("web")},
           WEB(1, .keys = "image: web\n"));
    while (run_step()) {
        /* no instance starts */
    }
    assert_string_equal(shop.events, "web1 proxy1 ");
}

static void copies_for_backups_belong_to_no_deployment(void **state)
{
    (void)state;
    OK(deploy_as_old_client((struct spec){
        "copy", 1, .keys = "listen: none\nvolumes: data\nbackup: {scratch: true}\n"}));
    assert_int_equal(request(DEPLOYMENT_OP_CONFIGURE, 0, false), ERR_NOT_FOUND);
}

static void a_project_name_need_not_be_a_service_name(void **state)
{
    (void)state;
    const struct deployment_request lock = {DEPLOYMENT_OP_LOCK, .project = BYTES_LITERAL("1_shop")};
    OK(deployment_request_encode(&lock, &s.w->body));
    assert_int_equal(world_run(s.w, DEPLOYMENT_CMD_REQUEST), ERR_NOT_FOUND);
}

static void a_correction_does_not_wait_for_a_crashing_first_release(void **state)
{
    (void)state;
    SUBMIT(API(1, CRASHES, .keys = "restart: {when: always}\n"), WEB(1));
    SUBMIT(API(2), WEB(2));
    EXPECT("succeeded", "api1 api2 web2 ");
    assert_non_null(strstr(text_of(record(1).reason), "deployment 2 replaces it"));
    assert_true(record(1).state_ms < record(1).created_ms + MINUTES);
}

static void a_rollback_after_an_automatic_one_needs_a_number(void **state)
{
    (void)state;
    SUBMIT(API(1), WEB(1));
    SUBMIT(API(2), WEB(2));
    SUBMIT(WEB(3, CRASHES), API(2));
    EXPECT("rolled_back", "api1 web1 api2 web2 web3 ");
    assert_int_equal(request(DEPLOYMENT_OP_ROLLBACK, 0, false), ERR_CONFLICT);
    OK(request(DEPLOYMENT_OP_CONFIGURE, 0, false));
    EXPECT("succeeded", "");
    assert_int_equal(version_in(service_row(4, "api").commit), 2);
}

static void a_new_secret_has_no_monitoring_that_could_bring_the_old_one_back(void **state)
{
    (void)state;
    SUBMIT(API(1, FAILS_LATE, .keys = USES_KEY));
    EXPECT("succeeded", "api1 ");
    set_key();
    OK(request(DEPLOYMENT_OP_CONFIGURE, 0, false));
    EXPECT("succeeded", "api1 ");
}

static void a_rollback_by_number_does_not_wait_behind_new_values(void **state)
{
    (void)state;
    deploy_first_version();
    SUBMIT(API(2, .keys = MIGRATES));
    while (run_step()) {
        /* the rollout does not begin yet */
    }
    OK(request(DEPLOYMENT_OP_CONFIGURE, 0, false));
    OK(request(DEPLOYMENT_OP_ROLLBACK, 1, false));
    EXPECT("succeeded", "api2 api1 ");
    assert_int_equal(shop.migrations, 0);
}

static enum err count_protected_route(void *count, struct bytes key, struct bytes value)
{
    (void)key;
    *(int *)count += memmem(value.data, value.len, "staff", strlen("staff")) != NULL;
    return ERR_OK;
}

static int protected_routes(void)
{
    int count = 0;
    OK(table_each(&s.w->txn, TABLE_ROUTES, bytes_of(NULL, 0), count_protected_route, &count));
    return count;
}

#define OPEN(host)      .keys = "edition: 2\nroute: " host "\n"
#define PROTECTED(host) OPEN(host) "auth: staff\n"

static void only_a_user_takes_a_new_auth_from_a_route(void **state)
{
    (void)state;
    SUBMIT(API(1, OPEN("a.test")), WEB(1, OPEN("b.test")));
    SUBMIT(API(2, PROTECTED("a.test")), WEB(2, CRASHES, PROTECTED("b.test")));
    RUN_UNTIL(protected_routes() == 2);
    RUN_UNTIL(protected_routes() != 2 || deployment_has_ended(record(2).state));
    assert_int_equal(protected_routes(), 2);
    EXPECT("rolled_back", "api1 web1 api2 web2 web1 api1 ");
    SUBMIT(API(1, OPEN("a.test")), WEB(1, OPEN("b.test")));
    SUBMIT(API(4, PROTECTED("a.test")));
    RUN_UNTIL(record(4).state == DEPLOYMENT_MONITORING);
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, false));
    EXPECT("rolled_back", "api1 web1 api4 api1 ");
    assert_int_equal(protected_routes(), 0);
}

static void a_correction_does_not_fail_a_slow_release(void **state)
{
    (void)state;
    for (uint8_t number = 1; number <= 3; number += 2) {
        shop.is_hanging = true;
        SUBMIT(API(number));
        SUBMIT(API((uint8_t)(number + 1)));
        RUN_UNTIL(s.w->time_ms > record(number).created_ms + 3 * MINUTES);
        shop.is_hanging = false;
        EXPECT("succeeded", number == 1 ? "api1 api2 " : "api3 api4 ");
        assert_int_equal(record(number).state, DEPLOYMENT_SUCCEEDED);
    }
}

static void end_wait(enum fleet_operation operation, const char *name)
{
    const uint32_t last = project_row().last;
    RUN_UNTIL(s.w->time_ms > record(last).created_ms + 2 * MINUTES);
    assert_int_equal(record(last).state, DEPLOYMENT_QUEUED);
    OK(order(operation, name));
    RUN_UNTIL(record(last).state == DEPLOYMENT_SUCCEEDED);
    assert_true(record(last - 1).state_ms < record(last).created_ms + 3 * MINUTES);
    assert_false(is_stopped(name));
}

static void a_user_ends_the_wait_for_a_hung_release_job_or_migration(void **state)
{
    (void)state;
    SUBMIT(API(1, HANGS));
    SUBMIT(API(2));
    end_wait(FLEET_STOP, "api");
    SUBMIT(API(3, HANGS));
    SUBMIT(API(4));
    end_wait(FLEET_ROLLBACK, "api");
    SUBMIT(API(5, HANGS, .keys = MIGRATES));
    SUBMIT(API(6, .keys = MIGRATES));
    end_wait(FLEET_STOP, "api");
    for (uint8_t version = 7; version <= 8; version++) {
        SUBMIT({"migrate", version, HANGS, .keys = JOB}, API(version));
        SUBMIT({"migrate", version, .keys = JOB}, API(version));
        end_wait(FLEET_STOP, "migrate");
    }
}

static void a_rollback_neither_awaits_nor_interrupts_a_job(void **state)
{
    (void)state;
    SUBMIT({"migrate", 1, .keys = JOB}, API(1));
    SUBMIT({"migrate", 2, HANGS, .keys = JOB}, API(2));
    RUN_UNTIL(service_row(2, "migrate").progress.run > 0);
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, true));
    EXPECT("rolled_back", "migrate1 api1 migrate2 migrate1 ");
    assert_int_equal(read_row(BYTES_LITERAL("migrate"), FLEET_RUN, 2).run.state, FLEET_RUN_RUNNING);
}

static void newer_values_and_a_rollback_take_over_from_a_hung_restart(void **state)
{
    (void)state;
    SUBMIT(API(1, .keys = USES_KEY), WEB(1, .keys = USES_KEY));
    SUBMIT(API(2, .keys = USES_KEY));
    EXPECT("succeeded", "api1 web1 api2 ");
    shop.is_hanging = true;
    for (uint32_t number = 3; number <= 4; number++) {
        set_key();
        OK(request(DEPLOYMENT_OP_CONFIGURE, 0, false));
        RUN_UNTIL(service_row(3, "api").progress.release == number);
    }
    OK(request(DEPLOYMENT_OP_ROLLBACK, 0, false));
    RUN_UNTIL(record(5).state != DEPLOYMENT_QUEUED);
    assert_true(s.w->time_ms < record(3).created_ms + MINUTES);
    assert_int_equal(service_row(3, "api").progress.state, DEPLOYMENT_SERVICE_SKIPPED);
    shop.is_hanging = false;
    EXPECT("succeeded", "api2 api2 web1 api1 ");
    assert_int_equal(secret_reference_pinned_version(stable_release("web").secrets, KEY), 3);
}

static void a_new_auth_outlasts_the_rollback_of_a_rename(void **state)
{
    (void)state;
    SUBMIT({"old", 1, OPEN("a.test")}, WEB(1));
    SUBMIT(API(2, PROTECTED("a.test")), WEB(2, FAILS_LATE), REMOVED("old"));
    RUN_UNTIL(record(2).state == DEPLOYMENT_MONITORING);
    assert_true(is_stopped("old") || version_of("old") == 0);
    EXPECT("rolled_back", "old1 web1 api2 web2 old1 ");
    assert_int_equal(protected_routes(), 1);
    for (uint32_t action = DEPLOYMENT_REMOVE; action <= DEPLOYMENT_REMOVE_FIRST; action++) {
        SUBMIT({"old", 1, OPEN("a.test")});
        SUBMIT(API(3, CRASHES, PROTECTED("b.test"), .row.predecessors = NAMES("old")),
               {"old", .row.action = action});
        EXPECT("rolled_back", "old1 api3 old1 ");
        assert_int_equal(protected_routes(), 1);
        assert_false(is_stopped("old"));
    }
}

static void a_new_auth_outlasts_a_restart_after_a_halt(void **state)
{
    (void)state;
    SUBMIT(API(1), WEB(1, OPEN("a.test") USES_KEY));
    SUBMIT(API(2, .keys = MIGRATES), WEB(2, CRASHES, PROTECTED("a.test")));
    EXPECT("halted", "api1 web1 api2 web2 ");
    set_key();
    OK(request(DEPLOYMENT_OP_CONFIGURE, 0, false));
    EXPECT("succeeded", "web1 ");
    assert_int_equal(protected_routes(), 1);
}

static void a_new_auth_outlasts_the_return_of_its_route_to_another_service(void **state)
{
    (void)state;
    SUBMIT(API(1, OPEN("a.test")), WEB(1));
    SUBMIT(API(2), WEB(2, FAILS_LATE, PROTECTED("a.test")));
    EXPECT("rolled_back", "api1 web1 api2 web2 api1 ");
    assert_int_equal(protected_routes(), 1);
}

static void a_new_auth_outlasts_a_failed_rollback_to_the_first_edition(void **state)
{
    (void)state;
    SUBMIT_FIRST(API(1, .keys = "route: a.test\n"));
    EXPECT("succeeded", "api1 ");
    shop.oldest_usable = 2;
    SUBMIT(API(2, CRASHES, PROTECTED("a.test")));
    EXPECT("halted", "api2 api1 ");
    assert_int_equal(protected_routes(), 1);
}

#define PRIVATE(host, paths) OPEN(host) "private_paths: [" paths "]\n"

static void new_private_paths_outlast_an_automatic_rollback(void **state)
{
    (void)state;
    SUBMIT(API(1, PRIVATE("a.test", "/a, /b")), WEB(1, OPEN("b.test")));
    SUBMIT(API(2, PRIVATE("a.test", "/a, /staff")), WEB(2, CRASHES, PRIVATE("b.test", "/staff")));
    RUN_UNTIL(protected_routes() == 2);
    RUN_UNTIL(protected_routes() != 2 || deployment_has_ended(record(2).state));
    assert_int_equal(protected_routes(), 2);
    EXPECT("rolled_back", "api1 web1 api2 web2 web1 api1 ");
    SUBMIT(API(1, OPEN("a.test")), WEB(1));
    EXPECT("succeeded", "api1 web1 ");
    assert_int_equal(protected_routes(), 0);
    SUBMIT(API(3), WEB(3, FAILS_LATE, PRIVATE("a.test", "/staff")));
    EXPECT("rolled_back", "api3 web3 api1 ");
    assert_int_equal(protected_routes(), 1);
}

static void an_old_name_does_not_hide_new_private_paths(void **state)
{
    (void)state;
    SUBMIT({"old", 1, PRIVATE("a.test", "/a")}, WEB(1));
    SUBMIT(API(2, PRIVATE("a.test", "/a, /staff")), WEB(2, FAILS_LATE), REMOVED("old"));
    RUN_UNTIL(record(2).state == DEPLOYMENT_MONITORING);
    assert_true(is_stopped("old") || version_of("old") == 0);
    EXPECT("rolled_back", "old1 web1 api2 web2 old1 ");
    assert_int_equal(protected_routes(), 1);
}

static void new_private_paths_outlast_a_restart_after_a_halt(void **state)
{
    (void)state;
    SUBMIT(API(1), WEB(1, OPEN("a.test") USES_KEY));
    SUBMIT(API(2, .keys = MIGRATES), WEB(2, CRASHES, PRIVATE("a.test", "/staff")));
    EXPECT("halted", "api1 web1 api2 web2 ");
    set_key();
    OK(request(DEPLOYMENT_OP_CONFIGURE, 0, false));
    EXPECT("succeeded", "web1 ");
    assert_int_equal(protected_routes(), 1);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up_project, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(a_failure_rolls_back_callers_first_and_spares_the_database),
        CASE(a_failure_during_monitoring_undoes_additions_and_removes_nothing),
        CASE(a_first_deployment_has_nothing_to_return_to),
        CASE(rollbacks_walk_back_and_skip_deployments_without_changes),
        CASE(a_rollback_during_monitoring_undoes_that_deployment),
        CASE(a_queued_deployment_ends_the_monitoring_before_it),
        CASE(a_rollback_across_a_migration_must_be_forced),
        CASE(only_a_successful_deployment_ends_a_halt),
        CASE(accepting_a_halt_records_what_runs),
        CASE(unchanged_migrations_allow_a_rollback_which_does_not_run_them),
        CASE(a_job_runs_first_and_counts_once_a_service_has_followed_it),
        CASE(a_failed_rollback_halts),
        CASE(a_rollback_by_number_does_not_wait_behind_new_values),
        CASE(a_rollback_after_an_automatic_one_needs_a_number),
        CASE(a_new_secret_has_no_monitoring_that_could_bring_the_old_one_back),
        CASE(only_a_user_takes_a_new_auth_from_a_route),
        CASE(a_correction_does_not_wait_for_a_crashing_first_release),
        CASE(a_correction_does_not_fail_a_slow_release),
        CASE(a_user_ends_the_wait_for_a_hung_release_job_or_migration),
        CASE(a_rollback_neither_awaits_nor_interrupts_a_job),
        CASE(newer_values_and_a_rollback_take_over_from_a_hung_restart),
        CASE(a_new_auth_outlasts_the_rollback_of_a_rename),
        CASE(a_new_auth_outlasts_the_return_of_its_route_to_another_service),
        CASE(a_new_auth_outlasts_a_failed_rollback_to_the_first_edition),
        CASE(a_new_auth_outlasts_a_restart_after_a_halt),
        CASE(new_private_paths_outlast_an_automatic_rollback),
        CASE(an_old_name_does_not_hide_new_private_paths),
        CASE(new_private_paths_outlast_a_restart_after_a_halt),
        CASE(a_release_from_another_command_is_not_overwritten),
        CASE(releases_of_older_clients_become_a_baseline),
        CASE(a_later_release_of_an_older_client_is_a_rollback_target),
        CASE(the_first_edition_supersedes_and_rolls_back_only_on_request),
        CASE(new_values_follow_the_order_without_a_migration_and_outlast_a_rollback),
        CASE(a_predecessor_stops_first_and_resumes_if_its_successor_fails),
        CASE(a_service_that_hands_over_its_volume_stops_first_and_is_released_last),
        CASE(members_resume_if_their_proxy_fails_to_become_the_server),
        CASE(a_rollback_finishes_the_conversion_of_a_group),
        CASE(a_cycle_of_needs_does_not_block_a_rollback),
        CASE(a_lock_rejects_and_cancels_deployments),
        CASE(the_queue_and_the_history_are_bounded_but_keep_what_a_rollback_needs),
        CASE(records_end_with_their_project),
        cmocka_unit_test(a_deployment_continues_after_a_restore),
        CASE(commands_for_one_service_during_monitoring_are_no_failure),
        CASE(a_sidecar_waits_only_for_the_creation_of_its_service),
        CASE(copies_for_backups_belong_to_no_deployment),
        CASE(a_project_name_need_not_be_a_service_name),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
