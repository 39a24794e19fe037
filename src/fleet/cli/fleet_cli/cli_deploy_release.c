/* Creates the releases of `flotilla deploy` in the order that `after` gives.
 *
 * With several services, this process posts each release as soon as the services before it are
 * ready, and a child process follows each rollout. So a slow canary delays only the services that
 * wait for it. A child writes to its pipe when its release serves all traffic, and its exit code is
 * the outcome. */
#include "fleet_cli/cli_deploy.h"
#include "manifest/manifest_project.h"
#include "process/process.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    AVAILABLE_WAIT_MS = 1000,
    FOLLOWERS_MAX = 128 /* further services wait, because each child keeps a request open */
};

enum rollout_progress_state {
    SERVICE_ROLLOUT_WAITING,
    SERVICE_ROLLOUT_ROLLING,
    SERVICE_ROLLOUT_SERVING, /* the release is being monitored, and later services may start */
    SERVICE_ROLLOUT_SUCCEEDED,
    SERVICE_ROLLOUT_FAILED,
    SERVICE_ROLLOUT_SKIPPED
};

struct service_rollout {
    enum rollout_progress_state state;
    pid_t child;
    int output_fd;  /* with --json: a memory file that is the child's standard output */
    json_t *result; /* the node's response, extended to the service's entry in the JSON output */
};

struct multi_service_deploy_state {
    struct deploy_command *d;
    struct cli_api_resource_watch watch;
    int code;
    size_t followers; /* number of children */
    struct service_rollout rollouts[DOC_SERVICES_MAX];
    struct pollfd pipes[DOC_SERVICES_MAX]; /* from the children; fd is -1 without a child */
};

int cli_deploy_post(const struct deploy_command *d, const struct deploy_service_definition *s,
                    bool is_dry_run, json_t **ret_answer)
{
    char target[2 * CLI_FLEET_PATH_MAX];
    struct buf body;
    (void)snprintf(target, sizeof(target), "/v1/fleet/deploy?force=%d%s%s%s%s", s->options.force,
                   s->predecessors != NULL ? "&stops-rival" : "",
                   s->options.upgrade_database ? "&upgrade-database" : "",
                   s->adopts ? "&adopt" : "", is_dry_run ? "&dry-run" : s->query);
    buf_init(&body, DEPLOY_FILE_MAX);
    int code =
        is_dry_run ? cli_deploy_dry_run_body(d, s, &body) : cli_deploy_request_body(d, s, &body);
    if (code == CLIENT_OK) {
        code = client_ask_json(&s->work.client, HTTP1_METHOD_POST, bytes_of_str(target),
                               buf_bytes(&body), ret_answer);
    }
    buf_done(&body);
    return code;
}

/* As with `docker compose up`, a container that has completed runs again. */
static int restart_if_completed(const struct deploy_service_definition *s)
{
    char path[CLI_FLEET_PATH_MAX];
    json_t *answer = NULL;
    CLIENT_TRY(cli_fleet_service_path(&s->work, s->name, "", path));
    json_t *service = cli_fleet_try_get(&s->work.client, path);
    const int code = cli_fleet_field_is(service, "state", "completed")
                         ? cli_fleet_send_action(&s->work, s->name, "restart", "", &answer)
                         : CLIENT_OK;
    json_decref(service);
    json_decref(answer);
    return code;
}

/* The stable release of a caller has lost its server, so a canary would only prolong the outage.
 * The request fails without harm if the rollout has already ended. */
static void promote_caller_of_renamed(const struct deploy_command *d,
                                      const struct deploy_service_definition *s)
{
    char path[CLI_FLEET_PATH_MAX];
    struct http_reply reply = {.status = 0};
    const char *renamed = NULL;
    for (size_t i = 0; i < d->count; i++) {
        const struct deploy_service_definition *other = &d->services[i];
        if (s->after[i] && other->is_renamed && other->predecessors != NULL) {
            renamed = other->name;
        }
    }
    if (renamed != NULL &&
        cli_fleet_service_path(&s->work, s->name, "/promote", path) == CLIENT_OK &&
        client_try(&s->work.client, HTTP1_METHOD_POST, bytes_of_str(path), BYTES_LITERAL(""),
                   &reply, &(struct err_note){{0}}) == ERR_OK &&
        reply.status == 200) {
        cli_fleet_print(&s->work,
                        "skipping the canary, because the stable release uses the old name of %s",
                        renamed);
    }
    http_reply_done(&reply);
}

static int create_release(const struct deploy_command *d, struct deploy_service_definition *s,
                          json_t **ret_answer)
{
    cli_deploy_name_siblings(d, s);
    CLIENT_TRY(cli_deploy_end_predecessors(d, s));
    CLIENT_TRY(cli_deploy_post(d, s, false, ret_answer));
    CLIENT_TRY(cli_deploy_confirm_name(d, s, *ret_answer));
    cli_fleet_print(&s->work, "%s: %srelease %u", s->name,
                    cli_fleet_field_is_truthy(*ret_answer, "new") ? "" : "no changes since ",
                    cli_fleet_uint_field(*ret_answer, "release"));
    cli_deploy_warn_of_route_conflicts(s);
    cli_deploy_warn_of_literal_env(s, *ret_answer);
    if (cli_fleet_field_is_truthy(*ret_answer, "new")) {
        promote_caller_of_renamed(d, s);
        cli_fleet_warn_of_weaker_release(&s->work.client, s->name,
                                         cli_fleet_uint_field(*ret_answer, "release"));
    }
    return manifest_is_container(&s->manifest) && !cli_fleet_field_is_truthy(*ret_answer, "new")
               ? restart_if_completed(s)
               : CLIENT_OK;
}

static int release_single_service(const struct deploy_command *d,
                                  struct deploy_service_definition *s)
{
    struct cli_api_resource_watch watch;
    json_t *answer = NULL;
    cli_watch_open(&watch, &s->work);
    int code = create_release(d, s, &answer);
    if (code == CLIENT_OK && !s->options.detach) {
        watch.is_unchanged = !cli_fleet_field_is_truthy(answer, "new");
        code = cli_fleet_follow_rollout(&watch, s->name, cli_fleet_uint_field(answer, "release"));
        code = cli_deploy_check_network(&watch.client, s, code);
    } else if (code == CLIENT_OK && s->work.options.json) {
        code = client_print_json(&s->work.client, answer);
    }
    json_decref(answer);
    cli_watch_close(&watch);
    return code;
}

/* ---- several services ------------------------------------------------------------------------ */

static bool has_dependent_services(const struct deploy_command *d, size_t index)
{
    for (size_t i = 0; i < d->count; i++) {
        if (d->services[i].is_chosen && d->services[i].after[index]) {
            return true;
        }
    }
    return false;
}

/* Waits for a ready instance. An unchanged release is stable at once, even if the service is
 * failing, or was stopped until this deployment. */
static int wait_for_ready_instance(struct cli_api_resource_watch *watch,
                                   const struct deploy_service_definition *s)
{
    char path[CLI_FLEET_PATH_MAX];
    const clk_ns start = loop_clock();
    CLIENT_TRY(cli_fleet_service_path(&s->work, s->name, "", path));
    for (bool is_first = true; !cli_fleet_service_can_serve(watch->now); is_first = false) {
        const bool is_blocked = cli_fleet_field_is_truthy(watch->now, "problem") ||
                                !cli_fleet_field_is(watch->now, "state", "down");
        if (loop_clock() - start >
            CLK_S(s->work.options.timeout_s) + (is_blocked ? 0 : s->manifest.health.start)) {
            char argument[CLI_FLEET_PATH_MAX];
            return client_fail(&s->work.client, CLIENT_FAILED,
                               "no instance is ready, and other services wait for this one; see "
                               "flotilla why %s",
                               cli_fleet_service_argument(watch->now, s->name, argument));
        }
        if (is_first) {
            cli_fleet_print(&s->work, "waiting for a ready instance");
        }
        CLIENT_TRY(cli_watch_next(watch, path, AVAILABLE_WAIT_MS));
    }
    return CLIENT_OK;
}

/* The child process: follows the rollout. If others wait for the service, it then runs the job or
 * waits for a ready instance. */
__attribute__((noreturn)) static void follow_rollout_in_child(struct multi_service_deploy_state *r,
                                                              size_t index, int pipe_fd)
{
    struct deploy_service_definition *s = &r->d->services[index];
    const struct service_rollout *rollout = &r->rollouts[index];
    const bool runs = s->manifest.job.given && has_dependent_services(r->d, index);
    (void)prctl(PR_SET_PDEATHSIG, SIGTERM);
    client_begin_child();
    if (rollout->output_fd >= 0 && dup2(rollout->output_fd, STDOUT_FILENO) < 0) {
        _exit(CLIENT_FAILED);
    }
    s->options.no_watch = s->options.no_watch || s->options.detach;
    s->options.detach = false;
    r->watch.work = &s->work;
    r->watch.client = s->work.client;
    r->watch.serving_fd = runs ? -1 : pipe_fd;
    r->watch.is_unchanged = !cli_fleet_field_is_truthy(rollout->result, "new");
    int code = cli_fleet_follow_rollout(&r->watch, s->name,
                                        cli_fleet_uint_field(rollout->result, "release"));
    if (code == CLIENT_OK && runs) {
        const char *args[1 + FLAGS_PADDING] = {s->name};
        struct cli_work running = s->work;
        running.words = (struct flag_words){.at = args, .count = 1};
        code = cli_fleet_job_run(&running);
    } else if (code == CLIENT_OK && r->watch.serving_fd >= 0 &&
               has_dependent_services(r->d, index)) {
        code = wait_for_ready_instance(&r->watch, s);
    }
    client_exit_child(cli_deploy_check_network(&r->watch.client, s, code));
}

static int fork_rollout_follower(struct multi_service_deploy_state *r, size_t index)
{
    struct service_rollout *rollout = &r->rollouts[index];
    const bool is_json = r->d->work->options.json;
    int ends[2] = {-1, -1};
    (void)fflush(NULL);
    rollout->output_fd = is_json ? memfd_create("output", MFD_CLOEXEC) : -1;
    rollout->child =
        (!is_json || rollout->output_fd >= 0) && pipe2(ends, O_CLOEXEC) == 0 ? fork() : -1;
    if (rollout->child == 0) {
        follow_rollout_in_child(r, index, ends[1]);
    }
    const int cause = errno;
    if (ends[1] >= 0) {
        (void)close(ends[1]);
    }
    if (rollout->child > 0) {
        r->pipes[index].fd = ends[0];
        r->followers++;
        return CLIENT_OK;
    }
    if (ends[0] >= 0) {
        (void)close(ends[0]);
    }
    return client_fail(&r->d->services[index].work.client, CLIENT_FAILED,
                       "cannot follow the rollout, which continues in the cluster: %s",
                       strerrordesc_np(cause));
}

static void finish_service_rollout(struct multi_service_deploy_state *r, size_t index, int code)
{
    r->rollouts[index].state =
        code == CLIENT_OK ? SERVICE_ROLLOUT_SUCCEEDED : SERVICE_ROLLOUT_FAILED;
    if (code != CLIENT_OK) {
        cli_deploy_resume_predecessors(r->d, &r->d->services[index]);
    }
    if (r->code == CLIENT_OK) {
        r->code = code;
    }
}

/* Starts or skips a waiting service if the services before it allow that. Returns true if so. */
static bool try_start_rollout(struct multi_service_deploy_state *r, size_t index)
{
    struct deploy_service_definition *s = &r->d->services[index];
    struct service_rollout *rollout = &r->rollouts[index];
    bool waits = false;
    for (size_t i = 0; i < r->d->count; i++) {
        /* A sidecar does not wait until its service is ready, which may depend on the sidecar. */
        const bool is_primary =
            bytes_eq(s->manifest.sidecar_of, manifest_short_name(&r->d->services[i].manifest));
        const bool is_before = (s->after[i] || is_primary) && r->d->services[i].is_chosen;
        if (is_before && r->rollouts[i].state >= SERVICE_ROLLOUT_FAILED) {
            cli_fleet_print(&s->work, "not deployed, because %s %s", r->d->services[i].name,
                            r->rollouts[i].state == SERVICE_ROLLOUT_FAILED ? "failed"
                                                                           : "was not deployed");
            rollout->state = SERVICE_ROLLOUT_SKIPPED;
            return true;
        }
        waits = waits ||
                (is_before && r->rollouts[i].state <
                                  (is_primary ? SERVICE_ROLLOUT_ROLLING : SERVICE_ROLLOUT_SERVING));
    }
    if (waits) {
        return false;
    }
    rollout->state = SERVICE_ROLLOUT_ROLLING;
    int code = create_release(r->d, s, &rollout->result);
    const bool follows =
        code == CLIENT_OK && (!s->options.detach || has_dependent_services(r->d, index));
    if (follows) {
        code = fork_rollout_follower(r, index);
    }
    if (code != CLIENT_OK || !follows) {
        finish_service_rollout(r, index, code);
    }
    return true;
}

static void read_follower_pipe(struct multi_service_deploy_state *r, size_t index)
{
    char byte = 0;
    int status = 0;
    if (read(r->pipes[index].fd, &byte, 1) == 1) {
        r->rollouts[index].state = SERVICE_ROLLOUT_SERVING;
        return;
    }
    (void)close(r->pipes[index].fd);
    r->pipes[index].fd = -1;
    r->followers--;
    const bool has_exited = waitpid(r->rollouts[index].child, &status, 0) > 0 && WIFEXITED(status);
    finish_service_rollout(r, index, has_exited ? WEXITSTATUS(status) : CLIENT_FAILED);
}

/* Starts the services whose dependencies are ready, or else waits for a child. Returns false at the
 * end. */
static bool advance_rollouts(struct multi_service_deploy_state *r)
{
    for (size_t i = 0; i < r->d->count && r->followers < FOLLOWERS_MAX; i++) {
        if (r->d->services[i].is_chosen && r->rollouts[i].state == SERVICE_ROLLOUT_WAITING &&
            try_start_rollout(r, i)) {
            return true;
        }
    }
    const bool has_children = r->followers > 0;
    const bool is_readable = has_children && poll(r->pipes, r->d->count, -1) > 0;
    for (size_t i = 0; is_readable && i < r->d->count; i++) {
        if (r->pipes[i].revents != 0) {
            read_follower_pipe(r, i);
        }
    }
    return has_children;
}

/* Completes and returns the service's entry in the JSON output. */
static json_t *take_rollout_result(struct service_rollout *rollout, const char *name)
{
    static const char *const PRINTED[] = {"rollout", "run"}; /* by the child, in this order */
    json_t *result = rollout->result != NULL ? rollout->result : json_pack("{ss}", "service", name);
    (void)json_object_set_new(result, "result",
                              json_string(rollout->state == SERVICE_ROLLOUT_SUCCEEDED ? "succeeded"
                                          : rollout->state == SERVICE_ROLLOUT_FAILED  ? "failed"
                                                                                      : "skipped"));
    if (rollout->output_fd >= 0) {
        (void)lseek(rollout->output_fd, 0, SEEK_SET);
        for (size_t i = 0; i < COUNT_OF(PRINTED); i++) {
            (void)json_object_set_new(
                result, PRINTED[i],
                json_loadfd(rollout->output_fd, JSON_DISABLE_EOF_CHECK | JSON_ALLOW_NUL, NULL));
        }
        (void)close(rollout->output_fd);
    }
    return result;
}

static int print_deploy_summary(struct multi_service_deploy_state *r)
{
    const struct cli_work *work = r->d->work;
    json_t *results = json_object();
    json_t *report = json_pack("{so}", "services", results);
    struct buf failed;
    unsigned counts[SERVICE_ROLLOUT_SKIPPED + 1] = {0};
    buf_init(&failed, DEPLOY_FILE_MAX);
    struct writer names = writer_of(&failed);
    for (size_t i = 0; i < r->d->count; i++) {
        const char *name = r->d->services[i].name;
        if (r->d->services[i].is_chosen) {
            const struct bytes key = r->d->services[i].manifest.name;
            (void)json_object_setn_new(results, (const char *)key.data, key.len,
                                       take_rollout_result(&r->rollouts[i], name));
            counts[r->rollouts[i].state]++;
        }
        if (r->rollouts[i].state == SERVICE_ROLLOUT_FAILED) {
            write_raw(&names, bytes_of_str(failed.len > 0 ? ", " : "; FAILED: "));
            write_raw(&names, bytes_of_str(name));
        }
    }
    write_u8(&names, 0);
    cli_fleet_print(work, "%u of %zu services deployed%s", counts[SERVICE_ROLLOUT_SUCCEEDED],
                    json_object_size(results), (const char *)failed.data);
    const int code = work->options.json ? client_print_json(&work->client, report) : CLIENT_OK;
    json_decref(report);
    buf_done(&failed);
    return r->code != CLIENT_OK ? r->code : code;
}

/* for the signal handler; NULL after the end */
static const struct multi_service_deploy_state *interruptible;

static void write_stderr_signal_safe(const char *text)
{
    const ssize_t written = write(STDERR_FILENO, text, strlen(text));
    (void)written;
}

static void on_interrupt(int signal)
{
    const struct multi_service_deploy_state *r = interruptible;
    bool has_names = false;
    for (size_t i = 0; r != NULL && i < r->d->count; i++) {
        if (r->d->services[i].is_chosen && r->rollouts[i].state == SERVICE_ROLLOUT_WAITING) {
            write_stderr_signal_safe(has_names ? ", "
                                               : "flotilla deploy: interrupted; not deployed: ");
            write_stderr_signal_safe(r->d->services[i].name);
            has_names = true;
        }
    }
    write_stderr_signal_safe(has_names ? "; run the command again to deploy them\n" : "");
    (void)raise(signal);
}

int cli_deploy_release(struct deploy_command *d)
{
    for (struct deploy_service_definition *s = d->services; s < d->services + d->count; s++) {
        s->options.no_watch =
            !s->options.watch && (s->options.no_watch || s->manifest.rollout.adaptive);
    }
    if (!d->is_several) {
        return release_single_service(d, d->services);
    }
    const struct sigaction action = {.sa_handler = on_interrupt, .sa_flags = (int)SA_RESETHAND};
    struct multi_service_deploy_state *r = mem_alloc(sizeof(*r));
    r->d = d;
    for (size_t i = 0; i < d->count; i++) {
        r->rollouts[i].output_fd = -1;
        r->pipes[i] = (struct pollfd){.fd = -1, .events = POLLIN};
    }
    process_lift_files(); /* with --json, each service takes a descriptor */
    interruptible = r;
    (void)signal(SIGCHLD, SIG_DFL); /* an inherited SIG_IGN would discard the exit codes */
    (void)sigaction(SIGINT, &action, NULL);
    (void)sigaction(SIGTERM, &action, NULL);
    cli_watch_open(&r->watch, d->work);
    while (advance_rollouts(r)) {
        /* each call starts a service or handles updates from the children */
    }
    interruptible = NULL;
    const int code = print_deploy_summary(r);
    cli_watch_close(&r->watch);
    mem_free(r);
    return code;
}
