/* Prints the progress of a release while it is rolled out, for the deployment commands. */
#include "fleet/fleet.h"
#include "fleet_cli/fleet_cli.h"
#include "json_in/json_in.h"

#include <stdio.h>
#include <unistd.h>

enum {
    FOLLOW_WAIT_MS = 5000,
    /* poll interval while a test runs; new log lines do not wake the watch */
    FOLLOW_OUTPUT_MS = 300,
    CLOCKS_APART_MS = 1000,
    /* normal time to fetch files or become ready; longer waits are reported */
    WAIT_USUAL_MS = 3000,
    TROUBLES_SHOWN = 3 /* maximum instance problems printed per response */
};

struct rollout_follower {
    struct cli_api_resource_watch *watch;
    const struct cli_work *work;
    const char *name;
    unsigned number;
    const json_t *release;
    /* already reported, by instance ID: whether a test has ended, or the state a server waits in */
    json_t *printed;
    struct cli_instance_log_cursor output; /* output position of the running test */
    char stage[CLI_FLEET_PATH_MAX];        /* the rollout stage that was printed last */
    char counts[CLI_FLEET_TEXT_MAX];
};

static const json_t *find_instance_by_id(const json_t *service, const char *id)
{
    const json_t *instances = json_object_get(service, "instances");
    for (size_t i = 0; i < json_array_size(instances); i++) {
        if (cli_fleet_field_is(json_array_get(instances, i), "id", id)) {
            return json_array_get(instances, i);
        }
    }
    return NULL;
}

/* Prints the start, new output and exit of a test instance. Returns true if the test is still
 * running. */
static bool print_test_progress(struct rollout_follower *f, const json_t *instance)
{
    const char *id = client_text(instance, "id");
    const char *role = client_text(instance, "role");
    const char *kind = strcmp(role, "release") == 0 ? "command" : "test";
    const json_t *printed = json_object_get(f->printed, id);
    const bool alive = cli_fleet_field_is_truthy(instance, "alive");
    char end[CLI_FLEET_TEXT_MAX];
    if (json_is_true(printed) || f->work->options.json) {
        return false;
    }
    if (printed == NULL) {
        f->output = (struct cli_instance_log_cursor){.time = 0};
        cli_fleet_print(f->work, "  %s %s is running on %s", role, kind,
                        client_text(instance, "node"));
    }
    cli_print_new_instance_output(&f->output, f->watch, instance,
                                  cli_fleet_time_field(f->release, "made") - CLOCKS_APART_MS);
    (void)json_object_set_new(f->printed, id, json_boolean(!alive));
    if (!alive && cli_fleet_field_is_truthy(instance, "cause")) {
        cli_fleet_print(f->work, "  %s %s finished: %s", role, kind,
                        cli_fleet_describe_exit(instance, end));
    }
    return alive;
}

/* True if the instance has a problem that has not been reported yet. Failures after an instance's
 * second restart are skipped because they are usually alike, but giving up on the instance is
 * reported. */
static bool has_unreported_problem(const struct rollout_follower *f, const json_t *instance)
{
    const char *id = client_text(instance, "id");
    const char *state = client_text(instance, "state");
    if ((strcmp(state, "fetching") == 0 || strcmp(state, "starting") == 0) &&
        cli_fleet_field_is_truthy(instance, "text")) {
        return cli_fleet_time_field(instance, "since") + WAIT_USUAL_MS < loop_wall_clock() &&
               !cli_fleet_field_is(f->printed, id, state) &&
               json_object_set_new(f->printed, id, json_string(state)) == 0;
    }
    return cli_fleet_is_unhealthy(instance) &&
           !cli_fleet_field_is(find_instance_by_id(f->watch->before, id), "state", state) &&
           (cli_fleet_uint_field(instance, "restarts") <= 2 ||
            cli_fleet_field_is(instance, "state", "given_up"));
}

/* Prints test output, new instance problems and changes in the number of serving instances. Returns
 * true if a test is running. */
static bool print_instance_progress(struct rollout_follower *f)
{
    const json_t *instances = json_object_get(f->watch->now, "instances");
    char counts[CLI_FLEET_TEXT_MAX];
    unsigned ready[2] = {0, 0}; /* ready instances: [0] of other releases, [1] of this release */
    unsigned troubles = 0;
    bool tests = false;
    JSON_IN_FOREACH (one, instances) {
        const bool is_this_release = cli_fleet_uint_field(one, "release") == f->number;
        if (cli_fleet_field_is(one, "role", "server")) {
            ready[is_this_release] += cli_fleet_field_is(one, "state", "ready") &&
                                      cli_fleet_field_is(one, "wish", "serving");
            if (is_this_release && troubles < TROUBLES_SHOWN && has_unreported_problem(f, one)) {
                troubles++;
                cli_fleet_print_instance_state(f->work, one);
            }
        } else if (is_this_release && !tests && !cli_fleet_field_is(one, "role", "task")) {
            tests = print_test_progress(f, one);
        }
    }
    (void)snprintf(counts, sizeof(counts), "%u new, %u old", ready[1], ready[0]);
    if (ready[1] > 0 && strcmp(counts, f->counts) != 0 &&
        !cli_fleet_field_is_truthy(f->release, "ended")) {
        cli_fleet_print(f->work, "  serving: %s; %u desired", counts,
                        cli_fleet_uint_field(f->watch->now, "count"));
        memcpy(f->counts, counts, sizeof(counts));
    }
    return tests;
}

static void print_rollout_stage(struct rollout_follower *f)
{
    const json_t *service = f->watch->now;
    const char *phase = client_text(f->release, "phase");
    const char *reason = client_text(f->release, "reason");
    const unsigned step = cli_fleet_uint_field(service, "step");
    char stage[CLI_FLEET_PATH_MAX];
    (void)snprintf(stage, sizeof(stage), "%s %u %s", phase, step, reason);
    if (strcmp(stage, f->stage) == 0 || strcmp(phase, "submitted") == 0) {
        return;
    }
    const bool is_new = strncmp(stage, f->stage, strlen(phase) + 1) != 0;
    memcpy(f->stage, stage, sizeof(stage));
    if (step > 0) {
        cli_fleet_print(f->work, "canary, step %u of %u%s%s", step,
                        cli_fleet_uint_field(service, "steps"), reason[0] != '\0' ? ": " : "",
                        reason);
    } else {
        cli_fleet_print(f->work, "%s%s%s", phase, reason[0] != '\0' ? ": " : "", reason);
    }
    char text[CLI_FLEET_PATH_MAX];
    const char *argument = cli_fleet_service_argument(service, f->name, text);
    if (is_new && strcmp(phase, "canary") == 0) {
        cli_fleet_print(f->work, "  to skip the steps: flotilla promote %s", argument);
    } else if (is_new && strcmp(phase, "watching") == 0 && !fleet_options(f->work)->no_watch) {
        cli_fleet_print(f->work,
                        "  you do not need to wait: the cluster keeps monitoring after Ctrl-C or "
                        "with --no-watch; to skip monitoring: flotilla promote %s",
                        argument);
    }
}

/* A registration on a port that no instance was given belongs to no deployed process. Dubbo's
 * default port and every port of a service with `listen: none` are such ports. */
static void warn_of_unknown_registration(const struct rollout_follower *f)
{
    char path[CLI_FLEET_PATH_MAX];
    (void)snprintf(path, sizeof(path), "/v1/flotilla/services/%s?stale", f->name);
    json_t *answer = cli_fleet_try_get(&f->watch->client, path);
    const json_t *instances = json_object_get(answer, "instances");
    JSON_IN_FOREACH (one, instances) {
        if (cli_fleet_field_is_truthy(one, "served") &&
            json_object_get(json_object_get(one, "meta"), "flotilla-release") == NULL) {
            (void)client_fail(&f->work->client, CLIENT_OK,
                              "warning: %s has a registration on port %u that belongs to no "
                              "deployed instance, so canaries and stop delays do not protect its "
                              "callers; if the application registers itself, make it use $PORT or "
                              "one of its \"ports\", without \"listen: none\"",
                              f->name, cli_fleet_uint_field(one, "port"));
            break;
        }
    }
    json_decref(answer);
}

static int print_rollout_outcome(const struct rollout_follower *f, int code)
{
    const json_t *service = f->watch->now;
    const unsigned stable = cli_fleet_uint_field(service, "stable");
    const char *phase = client_text(f->release, "phase");
    char took[TEXT_DURATION_MAX];
    char runs[CLI_FLEET_TEXT_MAX] = "no release is running";
    if (fleet_options(f->work)->quiet && code == CLIENT_OK) {
        return code;
    }
    if (f->work->options.json) {
        return client_print_json(&f->work->client, f->release) == CLIENT_OK ? code : CLIENT_FAILED;
    }
    (void)cli_fleet_format_age(cli_fleet_time_field(f->release, "made"), took);
    if (code == CLIENT_OK && cli_fleet_field_is(service, "kind", "job")) {
        cli_fleet_print(f->work, "%s: release %u is %s", f->name, f->number, phase);
    } else if (code == CLIENT_OK && cli_fleet_field_is(service, "state", "completed")) {
        cli_fleet_print(f->work, "%s: release %u has completed with exit code 0", f->name,
                        f->number);
    } else if (code == CLIENT_OK) {
        warn_of_unknown_registration(f);
        const char *note = strstr(client_text(f->release, "reason"), FLEET_NOT_MEASURED);
        if (note != NULL && strcmp(phase, "watching") != 0) {
            cli_fleet_print(f->work, "  %s", note);
        }
        cli_fleet_print(
            f->work, "%s: release %u is %s, %u of %u ready, after %s", f->name, f->number,
            strcmp(phase, "watching") == 0 ? "serving and being monitored" : "stable",
            cli_fleet_uint_field(service, "ready"), cli_fleet_uint_field(service, "count"), took);
    } else {
        const char *reason = client_text(f->release, "reason");
        const size_t len = strcspn(reason, "\n");
        char argument[CLI_FLEET_PATH_MAX];
        if (reason[len] != '\0' && !cli_fleet_failed_a_test(f->release)) {
            cli_fleet_print_prefixed_lines(f->work, "    | ", bytes_of_str(reason));
        }
        if (stable > 0) {
            (void)snprintf(runs, sizeof(runs), "release %u remains active", stable);
        }
        cli_fleet_print(
            f->work, "%s: release %u %s, %s (flotilla why %s): %.*s", f->name, f->number,
            strcmp(phase, "failed") == 0       ? "FAILED"
            : strcmp(phase, "superseded") == 0 ? "was superseded"
                                               : "was ROLLED BACK",
            runs, cli_fleet_service_argument(service, f->name, argument), (int)len, reason);
    }
    return code;
}

/* If the release has an outcome, prints it, sets `*ret_code` and returns true. Returns false while
 * the rollout continues. */
static bool print_outcome_if_ended(const struct rollout_follower *f, int *ret_code)
{
    const bool is_stable = cli_fleet_field_is(f->release, "phase", "stable") ||
                           cli_fleet_field_is(f->release, "phase", "retired");
    if (is_stable ||
        (fleet_options(f->work)->no_watch && cli_fleet_field_is(f->release, "phase", "watching"))) {
        *ret_code = print_rollout_outcome(f, CLIENT_OK);
    } else if (cli_fleet_field_is_truthy(f->release, "ended")) {
        *ret_code = print_rollout_outcome(f, CLIENT_FAILED);
    } else {
        return false;
    }
    return true;
}

bool cli_fleet_service_can_serve(const json_t *service)
{
    return cli_fleet_field_is(service, "state", "sleeping") ||
           cli_fleet_field_is(service, "state", "completed") ||
           (cli_fleet_uint_field(service, "ready") > 0 &&
            cli_fleet_uint_field(service, "count") > 0);
}

int cli_fleet_follow_rollout(struct cli_api_resource_watch *watch, const char *name,
                             unsigned release)
{
    struct rollout_follower f = {
        .watch = watch, .work = watch->work, .name = name, .number = release};
    char path[CLI_FLEET_PATH_MAX];
    int code = cli_fleet_service_path(f.work, name, "", path);
    bool tests = false;
    f.printed = json_object();
    cli_watch_exit_on_interrupt(watch, "the rollout", name);
    while (code == CLIENT_OK) {
        code = cli_watch_next(watch, path, tests ? FOLLOW_OUTPUT_MS : FOLLOW_WAIT_MS);
        f.release = cli_row(json_object_get(watch->now, "releases"), "number", release);
        if (code == CLIENT_OK && f.release == NULL) {
            code = client_fail(&watch->client, CLIENT_FAILED, "release %u of %s no longer exists",
                               release, name);
        }
        if (code != CLIENT_OK) {
            break;
        }
        const bool tested = tests;
        /* print the rest of the test's output before the next stage */
        tests = tested && print_instance_progress(&f);
        if (!cli_fleet_field_is_truthy(f.release, "ended")) {
            print_rollout_stage(&f);
            cli_watch_print_wait_reason(watch);
        }
        tests = tested ? tests : print_instance_progress(&f);
        if (print_outcome_if_ended(&f, &code)) {
            break;
        }
        if (watch->serving_fd >= 0 && cli_fleet_field_is(f.release, "phase", "watching") &&
            cli_fleet_service_can_serve(watch->now) && write(watch->serving_fd, "", 1) == 1) {
            watch->serving_fd = -1;
        }
    }
    json_decref(f.printed);
    return code;
}
