/* Prints the progress of a release while it is rolled out, for the deployment commands. */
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

struct following {
    struct cli_watch *watch;
    const struct cli_work *work;
    const char *name;
    unsigned number;
    const json_t *release;
    /* already reported, by instance ID: whether a test has ended, or the state a server waits in */
    json_t *told;
    struct cli_output output;       /* output position of the running test */
    char stage[CLI_FLEET_PATH_MAX]; /* the rollout stage that was printed last */
    char counts[CLI_FLEET_WORDS_MAX];
};

static const json_t *instance_called(const json_t *service, const char *id)
{
    const json_t *instances = json_object_get(service, "instances");
    for (size_t i = 0; i < json_array_size(instances); i++) {
        if (cli_fleet_is(json_array_get(instances, i), "id", id)) {
            return json_array_get(instances, i);
        }
    }
    return NULL;
}

/* Prints the start, new output and exit of a test instance. Returns true if the test is still
 * running. */
static bool tell_test(struct following *f, const json_t *instance)
{
    const char *id = client_text(instance, "id");
    const char *role = client_text(instance, "role");
    const char *kind = strcmp(role, "release") == 0 ? "command" : "test";
    const json_t *told = json_object_get(f->told, id);
    const bool alive = cli_fleet_has(instance, "alive");
    char end[CLI_FLEET_WORDS_MAX];
    if (json_is_true(told) || f->work->options.json) {
        return false;
    }
    if (told == NULL) {
        f->output = (struct cli_output){.time = 0};
        cli_fleet_say(f->work, "  %s %s is running on %s", role, kind,
                      client_text(instance, "node"));
    }
    cli_output_print(&f->output, f->watch, instance,
                     cli_fleet_time(f->release, "made") - CLOCKS_APART_MS);
    (void)json_object_set_new(f->told, id, json_boolean(!alive));
    if (!alive && cli_fleet_has(instance, "cause")) {
        cli_fleet_say(f->work, "  %s %s finished: %s", role, kind, cli_fleet_end(instance, end));
    }
    return alive;
}

/* True if the instance has a problem that has not been reported yet. Failures after an instance's
 * second restart are skipped because they are usually alike, but giving up on the instance is
 * reported. */
static bool is_new_trouble(const struct following *f, const json_t *instance)
{
    const char *id = client_text(instance, "id");
    const char *state = client_text(instance, "state");
    if ((strcmp(state, "fetching") == 0 || strcmp(state, "starting") == 0) &&
        cli_fleet_has(instance, "text")) {
        return cli_fleet_time(instance, "since") + WAIT_USUAL_MS < loop_wall_clock() &&
               !cli_fleet_is(f->told, id, state) &&
               json_object_set_new(f->told, id, json_string(state)) == 0;
    }
    return cli_fleet_is_unwell(instance) &&
           !cli_fleet_is(instance_called(f->watch->before, id), "state", state) &&
           (cli_fleet_count(instance, "restarts") <= 2 ||
            cli_fleet_is(instance, "state", "given_up"));
}

/* Prints test output, new instance problems and changes in the number of serving instances. Returns
 * true if a test is running. */
static bool tell_instances(struct following *f)
{
    const json_t *instances = json_object_get(f->watch->now, "instances");
    char counts[CLI_FLEET_WORDS_MAX];
    unsigned ready[2] = {0, 0}; /* ready instances: [0] of other releases, [1] of this release */
    unsigned troubles = 0;
    bool tests = false;
    JSON_IN_FOREACH (one, instances) {
        const bool is_ours = cli_fleet_count(one, "release") == f->number;
        if (cli_fleet_is(one, "role", "server")) {
            ready[is_ours] +=
                cli_fleet_is(one, "state", "ready") && cli_fleet_is(one, "wish", "serving");
            if (is_ours && troubles < TROUBLES_SHOWN && is_new_trouble(f, one)) {
                troubles++;
                cli_fleet_say_instance(f->work, one);
            }
        } else if (is_ours && !tests && !cli_fleet_is(one, "role", "task")) {
            tests = tell_test(f, one);
        }
    }
    (void)snprintf(counts, sizeof(counts), "%u new, %u old", ready[1], ready[0]);
    if (ready[1] > 0 && strcmp(counts, f->counts) != 0 && !cli_fleet_has(f->release, "ended")) {
        cli_fleet_say(f->work, "  serving: %s; %u desired", counts,
                      cli_fleet_count(f->watch->now, "count"));
        memcpy(f->counts, counts, sizeof(counts));
    }
    return tests;
}

static void tell_stage(struct following *f)
{
    const json_t *service = f->watch->now;
    const char *phase = client_text(f->release, "phase");
    const char *reason = client_text(f->release, "reason");
    const unsigned step = cli_fleet_count(service, "step");
    char stage[CLI_FLEET_PATH_MAX];
    (void)snprintf(stage, sizeof(stage), "%s %u %s", phase, step, reason);
    if (strcmp(stage, f->stage) == 0 || strcmp(phase, "submitted") == 0) {
        return;
    }
    const bool is_new = strncmp(stage, f->stage, strlen(phase) + 1) != 0;
    memcpy(f->stage, stage, sizeof(stage));
    if (step > 0) {
        cli_fleet_say(f->work, "canary, step %u of %u%s%s", step, cli_fleet_count(service, "steps"),
                      reason[0] != '\0' ? ": " : "", reason);
    } else {
        cli_fleet_say(f->work, "%s%s%s", phase, reason[0] != '\0' ? ": " : "", reason);
    }
    if (is_new && strcmp(phase, "canary") == 0) {
        cli_fleet_say(f->work, "  to skip the steps: flotilla promote %s", f->name);
    } else if (is_new && strcmp(phase, "watching") == 0 && !fleet_options(f->work)->no_watch) {
        cli_fleet_say(f->work,
                      "  you do not need to wait: the cluster keeps monitoring after Ctrl-C or "
                      "with --no-watch; to skip monitoring: flotilla promote %s",
                      f->name);
    }
}

static int tell_verdict(const struct following *f, int code)
{
    const json_t *service = f->watch->now;
    const unsigned stable = cli_fleet_count(service, "stable");
    const char *phase = client_text(f->release, "phase");
    char took[TEXT_DURATION_MAX];
    char runs[CLI_FLEET_WORDS_MAX] = "no release is running";
    if (fleet_options(f->work)->quiet && code == CLIENT_OK) {
        return code;
    }
    if (f->work->options.json) {
        return client_print_json(&f->work->client, f->release) == CLIENT_OK ? code : CLIENT_FAILED;
    }
    (void)cli_fleet_span(cli_fleet_time(f->release, "made"), took);
    if (code == CLIENT_OK && cli_fleet_is(service, "kind", "job")) {
        cli_fleet_say(f->work, "%s: release %u is %s", f->name, f->number, phase);
    } else if (code == CLIENT_OK) {
        cli_fleet_say(f->work, "%s: release %u is %s, %u of %u ready, after %s", f->name, f->number,
                      strcmp(phase, "watching") == 0 ? "serving and being monitored" : "stable",
                      cli_fleet_count(service, "ready"), cli_fleet_count(service, "count"), took);
    } else {
        const char *reason = client_text(f->release, "reason");
        const size_t len = strcspn(reason, "\n");
        if (reason[len] != '\0' && !cli_fleet_failed_a_test(f->release)) {
            cli_fleet_quote(f->work, "    | ", bytes_of_str(reason));
        }
        if (stable > 0) {
            (void)snprintf(runs, sizeof(runs), "release %u remains active", stable);
        }
        cli_fleet_say(f->work, "%s: release %u %s, %s (flotilla why %s): %.*s", f->name, f->number,
                      strcmp(phase, "failed") == 0       ? "FAILED"
                      : strcmp(phase, "superseded") == 0 ? "was superseded"
                                                         : "was ROLLED BACK",
                      runs, f->name, (int)len, reason);
    }
    return code;
}

/* If the release has an outcome, prints it, sets `*ret_code` and returns true. Returns false while
 * the rollout continues. */
static bool has_come_to_an_end(const struct following *f, int *ret_code)
{
    const bool is_stable =
        cli_fleet_is(f->release, "phase", "stable") || cli_fleet_is(f->release, "phase", "retired");
    if (is_stable ||
        (fleet_options(f->work)->no_watch && cli_fleet_is(f->release, "phase", "watching"))) {
        *ret_code = tell_verdict(f, CLIENT_OK);
    } else if (cli_fleet_has(f->release, "ended")) {
        *ret_code = tell_verdict(f, CLIENT_FAILED);
    } else {
        return false;
    }
    return true;
}

bool cli_fleet_is_available(const json_t *service)
{
    return cli_fleet_is(service, "state", "sleeping") ||
           (cli_fleet_count(service, "ready") > 0 && cli_fleet_count(service, "count") > 0);
}

int cli_fleet_follow(struct cli_watch *watch, const char *name, unsigned release)
{
    struct following f = {.watch = watch, .work = watch->work, .name = name, .number = release};
    char path[CLI_FLEET_PATH_MAX];
    int code = cli_fleet_path(f.work, name, "", path);
    bool tests = false;
    f.told = json_object();
    cli_watch_may_leave(watch, "the rollout", name);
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
        tests = tested && tell_instances(&f);
        if (!cli_fleet_has(f.release, "ended")) {
            tell_stage(&f);
            cli_watch_say_waiting(watch);
        }
        tests = tested ? tests : tell_instances(&f);
        if (has_come_to_an_end(&f, &code)) {
            break;
        }
        if (watch->serving_fd >= 0 && cli_fleet_is(f.release, "phase", "watching") &&
            cli_fleet_is_available(watch->now) && write(watch->serving_fd, "", 1) == 1) {
            watch->serving_fd = -1;
        }
    }
    json_decref(f.told);
    return code;
}
