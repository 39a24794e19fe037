/* Shims with real processes; and what they are made of: back-off, lines, spools, cgroups.
 *
 * What needs root or cgroups is skipped without. This program is its own spawner, and its own
 * service where a shell cannot do it. */
#include "shim/shim.h"

#include "file/file.h"
#include "loop_test.h"
#include "map/map.h"
#include "mem/mem.h"
#include "shim/line_splitter.h"
#include "shim/spawner.h"
#include "shim/spool.h"
#include "shim/wire.h"
#include "test_dir.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <netinet/in.h>
#include <poll.h>
#include <pwd.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/pidfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum {
    WATCHED_MAX = 64,
    TEXT_MAX = 4 * 1024 * 1024
};

#define LONG CLK_S(600) /* never comes */

static struct {
    char dir[PATH_MAX / 2];
    char program[PATH_MAX / 2];
    struct loop *loop;
    struct spawner spawner;
    struct shim_manager *shims;
    unsigned changes;
    unsigned warnings;
    unsigned probes;
    bool passed;
    char probed[SHIM_TEXT_MAX + 1];
    struct buf output;
    int pidfds[WATCHED_MAX]; /* of shims */
    size_t watched;
} rig;

static const char *path_of(const char *name)
{
    static char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s/%s", rig.dir, name);
    return path;
}

static void put_file(const char *name, const char *text)
{
    char path[PATH_MAX];
    (void)snprintf(path, sizeof(path), "%s", path_of(name));
    for (char *at = strchr(path + 1, '/'); at != NULL; at = strchr(at + 1, '/')) {
        *at = '\0';
        (void)mkdir(path, 0755);
        *at = '/';
    }
    FILE *file = fopen(path, "we");
    assert_non_null(file);
    assert_true(fputs(text, file) >= 0);
    assert_int_equal(fclose(file), 0);
}

/* Empty when it is not there. */
static const char *text_at(const char *path)
{
    static char text[16384];
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t got = fd < 0 ? 0 : read(fd, text, sizeof(text) - 1);
    wire_close_fd(&fd);
    text[got > 0 ? got : 0] = '\0';
    return text;
}

static bool has_ended(int pidfd)
{
    return poll(&(struct pollfd){pidfd, POLLIN, 0}, 1, 0) == 1;
}

static void await_end(int pidfd)
{
    LOOP_UNTIL(rig.loop, has_ended(pidfd));
    wire_close_fd(&pidfd);
}

static void on_change(void *self, struct shim *shim)
{
    (void)self;
    rig.changes++;
    if (shim_user_data(shim) == NULL && shim_status(shim)->shim_pid != 0) {
        shim_set_user_data(shim, shim);
        assert_true(rig.watched < WATCHED_MAX);
        rig.pidfds[rig.watched++] = pidfd_open((pid_t)shim_status(shim)->shim_pid, 0);
    }
}

static void on_probed(void *self, struct shim *shim, const struct shim_probe_result *probed)
{
    (void)self;
    (void)shim;
    rig.probes++;
    rig.passed = probed->passed;
    assert_int_equal(bytes_to_cstr(probed->text, rig.probed, sizeof(rig.probed)), ERR_OK);
}

static void on_warning(void *self)
{
    (void)self;
    rig.warnings++;
}

static void on_closed(void *self)
{
    (void)self;
    rig.shims = NULL;
}

/* With a path that fits into no socket's address. */
static void open_server(void)
{
    char name[160];
    (void)snprintf(name, sizeof(name), "shims%0120d", 0);
    const struct shim_manager_cfg cfg = {rig.loop,  path_of(name), &rig.spawner, on_change,
                                         on_probed, on_warning,    NULL,         0};
    assert_int_equal(shims_open(&cfg, &rig.shims, NULL), ERR_OK);
}

static void close_server(void)
{
    shims_close(rig.shims, on_closed);
    LOOP_UNTIL(rig.loop, rig.shims == NULL);
}

/* Its spawner ends with it. */
static void kill_server(void)
{
    close_server();
    int spawner = pidfd_open(rig.spawner.child, 0);
    spawner_done(&rig.spawner);
    await_end(spawner);
}

static int set_up(void **state)
{
    (void)state;
    test_make_dir(rig.dir, sizeof(rig.dir));
    rig.loop = test_loop();
    rig.warnings = 0;
    buf_init(&rig.output, TEXT_MAX);
    open_server();
    return 0;
}

static int remove_tree_entry(const char *path, const struct stat *status, int kind,
                             struct FTW *walk)
{
    (void)status;
    (void)kind;
    (void)walk;
    return remove(path);
}

static int tear_down(void **state)
{
    (void)state;
    if (rig.shims == NULL) {
        open_server();
    }
    for (struct shim *shim = NULL; (shim = shims_next(rig.shims, NULL)) != NULL;) {
        shim_remove(shim);
    }
    while (rig.watched > 0) {
        int pidfd = rig.pidfds[--rig.watched];
        (void)pidfd_send_signal(pidfd, SIGCONT, NULL, 0);
        if (pidfd >= 0) {
            await_end(pidfd);
        }
    }
    close_server();
    loop_free(rig.loop);
    buf_done(&rig.output);
    return nftw(rig.dir, remove_tree_entry, 16, FTW_DEPTH | FTW_PHYS);
}

/* $TEST is this program, $DIR the test's directory. */
static struct shim *start_shim(const char *command, struct shim_spec spec)
{
    static unsigned count;
    char name[16];
    struct shim_env_variable variables[8] = {{BYTES_LITERAL("TEST"), bytes_of_str(rig.program), 0},
                                             {BYTES_LITERAL("DIR"), bytes_of_str(rig.dir), 0}};
    struct shim *shim = NULL;
    struct err_note note = {{0}};
    for (size_t i = 0; i < spec.variable_count; i++) {
        variables[2 + i] = spec.variables[i];
    }
    (void)snprintf(name, sizeof(name), "test-%u", count++);
    spec.name = bytes_of_str(name);
    spec.command = bytes_of_str(command);
    spec.variables = variables;
    spec.variable_count += 2;
    spec.stop_signal = spec.stop_signal != 0 ? spec.stop_signal : SIGTERM;
    spec.grace = spec.grace != 0 ? spec.grace : LONG;
    if (shim_start(rig.shims, &spec, &shim, &note) != ERR_OK) {
        fail_msg("%s", note.text);
    }
    LOOP_UNTIL(rig.loop, shim_status(shim)->state != SHIM_OPENING);
    return shim;
}

static const struct shim_status *await_state(struct shim *shim, enum shim_state state)
{
    const struct shim_status *status = shim_status(shim);
    LOOP_UNTIL(rig.loop, status->state == state || status->state >= SHIM_ENDED);
    if (status->state != state) {
        fail_msg("state %d: %.*s", (int)status->state, BYTES_PRINT(status->text));
    }
    return status;
}

static void await_cause(struct shim *shim, enum shim_exit_cause cause, uint32_t exit_code)
{
    const struct shim_status *status = await_state(shim, SHIM_ENDED);
    assert_int_equal(status->cause, cause);
    assert_int_equal(status->exit_code, exit_code);
}

static bool collect_line(void *context, const struct shim_output_line *line)
{
    (void)context;
    assert_int_equal(buf_printf(&rig.output, "%s%.*s\n", line->stream == SHIM_STDERR ? "!" : "",
                                BYTES_PRINT(line->text)),
                     ERR_OK);
    return true;
}

static const char *collected_output(void)
{
    assert_int_equal(buf_append(&rig.output, bytes_of("", 1)), ERR_OK);
    buf_clear(&rig.output);
    return (const char *)rig.output.data;
}

/* All that is not acknowledged. */
static const char *output_of(struct shim *shim)
{
    (void)shim_read_output(shim, 0, collect_line, NULL);
    return collected_output();
}

static const char *await_output(struct shim *shim, const char *text)
{
    LOOP_UNTIL(rig.loop, strstr(output_of(shim), text) != NULL);
    return output_of(shim);
}

/* Of a process that has said "pid N." */
static int await_process(struct shim *shim)
{
    const char *message = strstr(await_output(shim, ".\n"), "pid ");
    int pidfd = pidfd_open((pid_t)strtol(message + 4, NULL, 10), 0);
    assert_true(pidfd >= 0);
    return pidfd;
}

#define SLEEPER "sh -c 'echo pid $$.; exec sleep 600'"

static const char *run_command(const char *command, struct shim_spec spec)
{
    spec.when = SHIM_NEVER;
    struct shim *shim = start_shim(command, spec);
    (void)await_state(shim, SHIM_ENDED);
    return output_of(shim);
}

/* word: of the warning. */
static void skip_if_lacking(const char *word)
{
    assert_string_equal(run_command("true", (struct shim_spec){.dir = BYTES_LITERAL("/usr")}), "");
    struct bytes warning = shims_missing_features_warning(rig.shims);
    if (geteuid() != 0 || memmem(warning.data, warning.len, word, strlen(word)) != NULL) {
        skip();
    }
}

/* ---- runs ------------------------------------------------------------------------------------ */

static void a_node_without_shims_has_no_process_and_no_file(void **state)
{
    (void)state;
    assert_int_equal(rig.spawner.fd, -1);
    assert_int_equal(loop_active_count(rig.loop), 0);
    assert_int_equal(rmdir(rig.dir), 0);
    assert_int_equal(mkdir(rig.dir, 0700), 0);
}

static void the_end_of_a_one_shot_and_its_lines_wait_for_the_next_server(void **state)
{
    (void)state;
    assert_int_equal(mkfifo(path_of("go"), 0600), 0);
    const struct shim_spec spec = {.when = SHIM_NEVER, .metadata = BYTES_LITERAL("mine")};
    struct shim *shim =
        start_shim("echo one; echo two; read x <$DIR/go; printf three >&2; exit 7", spec);
    int process = pidfd_open((pid_t)await_state(shim, SHIM_RUNNING)->pid, 0);
    (void)await_output(shim, "two");
    shim_acknowledge_output(shim, shim_read_output(shim, 0, collect_line, NULL));
    shim_request_status(shim);
    LOOP_UNTIL(rig.loop, shim_status(shim)->answered != 0);
    assert_string_equal(collected_output(), "one\ntwo\n");
    kill_server();
    put_file("go", "\n");
    await_end(process);
    open_server();
    shim = shims_next(rig.shims, NULL);
    assert_true(bytes_eq_str(shim_get_metadata(shim), "mine"));
    await_cause(shim, SHIM_EXITED, 7);
    assert_string_equal(output_of(shim), "!three\n");
    assert_true(bytes_eq_str(shim_status(shim)->text, "one\ntwo\nthree"));
    shim_remove(shim);
    close_server();
    open_server();
    assert_null(shims_next(rig.shims, NULL));
}

static void an_instance_restarts_until_its_budget_is_used_up(void **state)
{
    (void)state;
    struct shim *failing = start_shim("echo x; exit 1", (struct shim_spec){.budget = {1, LONG}});
    struct shim *once = start_shim("mkdir $DIR/ran 2>&- && kill -9 $$; true",
                                   (struct shim_spec){.when = SHIM_ON_FAILURE});
    assert_int_equal(await_state(failing, SHIM_GIVEN_UP)->restarts, 1);
    assert_string_equal(output_of(failing), "x\nx\n");
    await_cause(once, SHIM_EXITED, 0);
    assert_int_equal(shim_status(once)->starts, 2);
}

static void a_simple_command_replaces_its_shell(void **state)
{
    (void)state;
    static const char *const simple[] = {"sh -c 'echo $PPID; :' 2>&1\n",
                                         "A=\"a b\" sh -c \"echo \\$PPID\""};
    for (size_t i = 0; i < sizeof(simple) / sizeof(simple[0]); i++) {
        struct shim *shim = start_shim(simple[i], (struct shim_spec){.when = SHIM_NEVER});
        uint32_t parent = await_state(shim, SHIM_ENDED)->shim_pid;
        assert_int_equal(strtol(output_of(shim), NULL, 10), parent);
    }
    assert_string_equal(run_command("A=b printenv A", (struct shim_spec){0}), "b\n");
    assert_string_equal(run_command("PATH=/none kill -l 9", (struct shim_spec){0}), "KILL\n");
    assert_string_equal(run_command("A=${B:-x y} printenv A", (struct shim_spec){0}), "x y\n");
    assert_string_equal(run_command("${B:=expr} 1", (struct shim_spec){0}), "1\n");
    assert_string_equal(run_command("echo a && echo b", (struct shim_spec){0}), "a\nb\n");
    assert_string_equal(run_command("echo a\necho b", (struct shim_spec){0}), "a\nb\n");
    assert_string_equal(run_command(">/dev/null cd /", (struct shim_spec){0}), "");
    await_cause(start_shim("exit 3", (struct shim_spec){.when = SHIM_NEVER}), SHIM_EXITED, 3);
}

static void all_of_a_pipeline_get_the_signal_and_their_grace(void **state)
{
    (void)state;
    struct shim *shim =
        start_shim("$TEST until-signal >&2 | cat", (struct shim_spec){.stop_signal = SIGUSR1});
    (void)await_output(shim, "waits");
    shim_stop(shim);
    await_cause(shim, SHIM_SIGNALED, SIGUSR1);
    assert_string_equal(output_of(shim), "!waits\n!goes\n");
}

static void descendants_that_ignore_the_stop_signal_are_killed(void **state)
{
    (void)state;
    struct shim *shim = start_shim("trap '' TERM; (setsid " SLEEPER " &); sleep 600",
                                   (struct shim_spec){.grace = CLK_MS(1)});
    int hidden = await_process(shim);
    shim_stop(shim);
    await_cause(shim, SHIM_SIGNALED, SIGKILL);
    assert_true(has_ended(hidden));
    wire_close_fd(&hidden);
    assert_string_equal(run_command("setsid sleep 600 & sleep 600 &", (struct shim_spec){0}), "");
}

static void time_watchdog_and_probe_end_a_run_with_their_cause(void **state)
{
    (void)state;
    struct shim *slow =
        start_shim("sleep 600", (struct shim_spec){.when = SHIM_NEVER, .timeout = 1});
    struct shim *mute =
        start_shim("sleep 600", (struct shim_spec){.when = SHIM_NEVER, .watchdog = 1});
    struct shim *ill = start_shim("sleep 600", (struct shim_spec){0});
    shim_stop_run_as_failed(ill, SHIM_NOT_ALIVE);
    await_cause(slow, SHIM_TIMED_OUT, SIGTERM);
    await_cause(mute, SHIM_TIMED_OUT, SIGTERM);
    LOOP_UNTIL(rig.loop, shim_status(ill)->starts == 2);
    assert_int_equal(shim_status(ill)->cause, SHIM_NOT_ALIVE);
    assert_int_equal(shim_status(ill)->state, SHIM_RUNNING);
}

static void an_instance_reports_ready_and_keeps_its_socket(void **state)
{
    (void)state;
    struct sockaddr_in addr = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t len = sizeof(addr);
    struct shim_inherited_socket listener = {
        BYTES_LITERAL("http"), socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0)};
    assert_int_equal(bind(listener.fd, (struct sockaddr *)&addr, len), 0);
    assert_int_equal(listen(listener.fd, 4), 0);
    assert_int_equal(getsockname(listener.fd, (struct sockaddr *)&addr, &len), 0);
    struct shim *shim =
        start_shim("$TEST serve-one",
                   (struct shim_spec){.notify = true, .sockets = &listener, .socket_count = 1});
    wire_close_fd(&listener.fd);
    for (uint32_t starts = 1; starts <= 2; starts++) {
        LOOP_UNTIL(rig.loop, shim_status(shim)->starts == starts && shim_status(shim)->ready);
        int client = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        assert_int_equal(connect(client, (struct sockaddr *)&addr, len), 0);
        wire_close_fd(&client);
    }
    (void)await_output(shim, "1 http\n1 http\n");
}

static void run_probe(struct shim *shim, const char *command, clk_ns timeout)
{
    rig.probes = 0;
    shim_run_probe(shim, 1, bytes_of_str(command), timeout);
    LOOP_UNTIL(rig.loop, rig.probes == 1);
}

static void probes_run_as_the_instance_does(void **state)
{
    (void)state;
    const struct shim_env_variable key = {BYTES_LITERAL("KEY"), BYTES_LITERAL("sesame"),
                                          SHIM_SECRET};
    struct shim *shim =
        start_shim("sleep 600", (struct shim_spec){.variables = &key, .variable_count = 1});
    run_probe(shim, "test $KEY = sesame", LONG);
    assert_true(rig.passed);
    run_probe(shim, "echo is $KEY >&2; exit 2", LONG);
    assert_false(rig.passed);
    assert_string_equal(rig.probed, "is ***\nexit code 2");
    run_probe(shim, "sleep 600", 1);
    assert_string_equal(rig.probed, "the probe timed out");
    assert_string_equal(output_of(shim), "");
}

/* Every connection of this process with a shim. */
static void close_connections(void)
{
    struct stat spawner;
    assert_int_equal(fstat(rig.spawner.fd, &spawner), 0);
    for (int fd = 0; fd < 1024; fd++) {
        struct stat about;
        int type = 0;
        socklen_t len = sizeof(type);
        if (getsockopt(fd, SOL_SOCKET, SO_TYPE, &type, &len) == 0 && type == SOCK_SEQPACKET &&
            fstat(fd, &about) == 0 && about.st_ino != spawner.st_ino) {
            assert_int_equal(shutdown(fd, SHUT_RDWR), 0);
        }
    }
}

static void a_probe_is_resent_over_a_new_connection(void **state)
{
    (void)state;
    struct shim *shim = start_shim(
        "until test -e $DIR/a; do sleep 0.01; done; echo asked; sleep 600", (struct shim_spec){0});
    rig.probes = 0;
    shim_run_probe(shim, 1, BYTES_LITERAL("test -e $DIR/a || { touch $DIR/a; sleep 600; }"), LONG);
    (void)await_output(shim, "asked\n");
    close_connections();
    LOOP_UNTIL(rig.loop, rig.probes == 1);
    assert_true(rig.passed);
}

static void a_process_begins_clean(void **state)
{
    (void)state;
    assert_string_equal(run_command("ls /proc/self/fd", (struct shim_spec){0}), "0\n1\n2\n3\n");
    assert_string_equal(run_command("grep -E '^(Umask|SigBlk|SigIgn|NoNewPrivs)' /proc/self/status",
                                    (struct shim_spec){0}),
                        "Umask:\t0022\nSigBlk:\t0000000000000000\nSigIgn:\t0000000000000000\n"
                        "NoNewPrivs:\t1\n");
    assert_string_equal(
        run_command("ulimit -n; echo $FLOTILLA_TEST_LOOP >/dev/stdout", (struct shim_spec){0}),
        "1024\n\n");
}

static void secrets_are_in_memory_and_never_in_the_output(void **state)
{
    (void)state;
    const struct shim_env_variable secrets[] = {
        {BYTES_LITERAL("A"), BYTES_LITERAL("sesame"), SHIM_SECRET},
        {BYTES_LITERAL("B"), BYTES_LITERAL("{\n  open\n}\n"), SHIM_FILE}};
    const char *output = run_command("echo $A; cat $B; echo $B",
                                     (struct shim_spec){.variables = secrets, .variable_count = 2});
    const char expected[] = "***\n{\n  ***\n}\n/dev/shm/";
    assert_memory_equal(output, expected, strlen(expected));
    *strrchr(output, '/') = '\0';
    assert_int_not_equal(access(strchr(output, '/'), F_OK), 0);
}

static void secrets_are_masked_in_a_stack_trace(void **state)
{
    (void)state;
    const struct shim_env_variable secret = {BYTES_LITERAL("A"), BYTES_LITERAL("open\nsesame"),
                                             SHIM_SECRET};
    assert_string_equal(run_command("printf 'a.BadError: %s\\n\\tat a.B.c(B.java:1)\\n' \"$A\"",
                                    (struct shim_spec){.variables = &secret, .variable_count = 1}),
                        "a.BadError: ***\n***\n\tat a.B.c(B.java:1)\n");
}

static void an_instance_has_a_state_directory_until_it_ends(void **state)
{
    (void)state;
    const struct shim_spec spec = {.when = SHIM_ON_FAILURE,
                                   .lease = LONG,
                                   .user = bytes_of_str(geteuid() == 0 ? "nobody" : "")};
    struct shim *shim = start_shim("test -d a/b && echo $STATE_DIRECTORY && exit;"
                                   "mkdir -p a/b; ln -s $DIR/kept a/link; chmod 500 a; exit 1",
                                   spec);
    put_file("kept/file", "text");
    shim_renew_lease(shim, shim_time_since_boot());
    assert_int_equal(await_state(shim, SHIM_ENDED)->starts, 2);
    const char *path = output_of(shim);
    assert_true(bytes_has_prefix(
        bytes_of_str(path),
        bytes_of_str(geteuid() == 0 ? "/var/lib/flotilla-services/flotilla-test-" : rig.dir)));
    *strchr(path, '\n') = '\0';
    assert_int_not_equal(access(path, F_OK), 0);
    assert_string_equal(text_at(path_of("kept/file")), "text");
}

static void heavy_output_is_reported_once_and_read_in_order(void **state)
{
    (void)state;
    struct shim *shim = start_shim("seq 30000", (struct shim_spec){.when = SHIM_NEVER});
    rig.changes = 0;
    (void)await_state(shim, SHIM_ENDED);
    assert_in_range(rig.changes, 0, 3);
    char *rest = (char *)(uintptr_t)output_of(shim);
    for (long i = 1; i <= 30000; i++) {
        assert_int_equal(strtol(rest, &rest, 10), i);
    }
}

/* ---- deaths and leases ----------------------------------------------------------------------- */

static void the_processes_of_a_killed_shim_end_and_its_lines_stay(void **state)
{
    (void)state;
    struct shim *shim = start_shim("(setsid " SLEEPER " &); sleep 600", (struct shim_spec){0});
    int hidden = await_process(shim);
    assert_int_equal(kill((pid_t)shim_status(shim)->shim_pid, SIGKILL), 0);
    (void)await_state(shim, SHIM_LOST);
    await_end(hidden);
    close_server();
    open_server();
    shim = shims_next(rig.shims, NULL);
    (void)await_state(shim, SHIM_LOST);
    assert_memory_equal(output_of(shim), "pid ", 4);
    shim_acknowledge_output(shim, shim_status(shim)->spooled);
    assert_string_equal(output_of(shim), "");
}

static void processes_end_even_without_spawner_and_server(void **state)
{
    (void)state;
    struct shim *shim = start_shim(SLEEPER " | cat", (struct shim_spec){0});
    int process = await_process(shim);
    pid_t pid = (pid_t)shim_status(shim)->shim_pid;
    kill_server();
    assert_int_equal(kill(pid, SIGKILL), 0);
    await_end(process);
    open_server();
    (void)await_state(shims_next(rig.shims, NULL), SHIM_LOST);
}

static void a_terminated_shim_stops_its_processes_and_is_lost(void **state)
{
    (void)state;
    struct shim *shim =
        start_shim("$TEST until-signal", (struct shim_spec){.stop_signal = SIGUSR1});
    (void)await_output(shim, "waits");
    assert_int_equal(kill((pid_t)shim_status(shim)->shim_pid, SIGTERM), 0);
    (void)await_state(shim, SHIM_LOST);
    assert_string_equal(output_of(shim), "waits\ngoes\n");
}

static void an_exclusive_instance_runs_only_within_its_lease(void **state)
{
    (void)state;
    const clk_ns lease = 2 * LONG;
    struct shim *shim = start_shim("sleep 600", (struct shim_spec){.lease = lease, .grace = 1});
    assert_int_equal(shim_status(shim)->state, SHIM_UNLEASED);
    assert_int_equal(shim_status(shim)->starts, 0);
    shim_renew_lease(shim, shim_time_since_boot());
    (void)await_state(shim, SHIM_RUNNING);
    run_probe(shim, "test -d /proc/$$/fd", LONG);
    assert_true(rig.passed);
    shim_stop(shim);
    (void)await_state(shim, SHIM_ENDED);

    /* On a busy machine a short lease may be over before it is heard of. */
    shim = start_shim("sleep 600", (struct shim_spec){.lease = CLK_MS(50), .budget = {0, LONG}});
    const struct shim_status *status = shim_status(shim);
    for (uint32_t starts = 0; starts < 2; starts = status->starts) {
        LOOP_UNTIL(rig.loop,
                   (shim_renew_lease(shim, shim_time_since_boot()), status->starts > starts));
        (void)await_state(shim, SHIM_UNLEASED);
        assert_int_equal(status->cause, SHIM_LEASE_OVER);
    }
    assert_int_equal(status->restarts, 0);
}

/* Whichever step of a start it ends in. */
static void a_lease_that_ends_during_a_start_is_no_failure(void **state)
{
    (void)state;
    const struct shim_spec spec = {.lease = CLK_MS(2), .grace = 1, .budget = {0, LONG}};
    struct shim *shim = start_shim("sleep 600", spec);
    const struct shim_status *status = shim_status(shim);
    for (int i = 0; i < 40; i++) {
        clk_ns now = shim_time_since_boot();
        shim_renew_lease(shim, now - CLK_US(40 * (unsigned)i));
        shim_request_status(shim);
        LOOP_UNTIL(rig.loop, status->answered >= now);
        (void)await_state(shim, SHIM_UNLEASED);
    }
}

static void a_lease_ends_while_its_shim_hangs(void **state)
{
    (void)state;
    /* A start must fit into the lease, also with ThreadSanitizer on a busy machine. */
    struct shim *shim = start_shim("sleep 600", (struct shim_spec){.lease = CLK_S(1)});
    const struct shim_status *status = shim_status(shim);
    LOOP_UNTIL(rig.loop,
               (shim_renew_lease(shim, shim_time_since_boot()), status->state == SHIM_RUNNING));
    assert_int_equal(kill((pid_t)status->shim_pid, SIGSTOP), 0);
    int process = pidfd_open((pid_t)status->pid, 0);
    if (process >= 0) { /* else the shim was quicker */
        await_end(process);
    }
}

static void with_root_no_exclusive_process_outlives_its_shim(void **state)
{
    (void)state;
    skip_if_lacking("mount");
    assert_int_equal(mkfifo(path_of("held"), 0600), 0);
    int held = open(path_of("held"), O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    struct shim *shim =
        start_shim("setsid sh -c 'echo hidden >&2; exec sleep 600' >$DIR/held & wait",
                   (struct shim_spec){.lease = LONG});
    shim_renew_lease(shim, shim_time_since_boot());
    (void)await_output(shim, "hidden");
    pid_t pid = (pid_t)shim_status(shim)->shim_pid;
    kill_server();
    assert_int_equal(kill(pid, SIGKILL), 0);
    await_end(held); /* its last writer */
    open_server();
    for (shim = NULL; (shim = shims_next(rig.shims, shim)) != NULL;) {
        LOOP_UNTIL(rig.loop, shim_status(shim)->state >= SHIM_ENDED);
    }
}

static void a_killed_spawner_is_reported_and_replaced(void **state)
{
    (void)state;
    struct shim *shim = start_shim("sleep 600", (struct shim_spec){0});
    assert_int_equal(kill(rig.spawner.child, SIGKILL), 0);
    rig.warnings = 0;
    LOOP_UNTIL(rig.loop, rig.warnings > 0 && rig.spawner.fd < 0);
    assert_string_equal(run_command("echo again", (struct shim_spec){0}), "again\n");
    assert_int_equal(shim_status(shim)->state, SHIM_RUNNING);
}

/* ---- users and limits ------------------------------------------------------------------------ */

static void only_allowed_users_can_run_instances(void **state)
{
    (void)state;
    const char *other = geteuid() == 0 ? "daemon" : "root";
    struct shim *shim = start_shim("true", (struct shim_spec){.user = bytes_of_str(other)});
    struct bytes why = await_state(shim, SHIM_GIVEN_UP)->text;
    assert_non_null(memmem(why.data, why.len, "--run-as", 8));
    shim = start_shim("true", (struct shim_spec){.user = BYTES_LITERAL("no-such-user")});
    assert_int_equal(await_state(shim, SHIM_GIVEN_UP)->cause, SHIM_NOT_ENDED);
}

static void another_user_reads_its_release_below_a_closed_directory(void **state)
{
    (void)state;
    skip_if_lacking("mount");
    char expected[PATH_MAX + 128];
    char real[PATH_MAX];
    put_file("releases/one/file", "text\n");
    put_file("kept", "");
    assert_int_equal(chmod(path_of("releases/one"), 0777), 0);
    assert_int_equal(chmod(path_of("releases/one/file"), 0644), 0);
    assert_non_null(realpath(path_of("releases/one"), real));
    (void)snprintf(expected, sizeof(expected), "nobody\n%s\ntext\nreleases\nmine\n", real);
    for (int is_private = 0; is_private < 2; is_private++) {
        const struct shim_spec spec = {
            .user = BYTES_LITERAL("nobody"), .dir = bytes_of_str(real), .private_tmp = is_private};
        assert_string_equal(
            run_command("id -un; pwd -P; cat $PWD/file; ls $DIR; touch new 2>&- || echo mine",
                        spec),
            expected);
    }
    assert_string_equal(
        run_command("touch /tmp/a; ls /tmp", (struct shim_spec){.private_tmp = true}), "a\n");
}

static void an_oom_kill_is_reported_as_such(void **state)
{
    (void)state;
    skip_if_lacking("rlimit");
    const struct shim_spec spec = {.when = SHIM_NEVER, .limits = {500, 1000, 24 << 20, 20}};
    await_cause(start_shim("dd if=/dev/zero of=/dev/null bs=64M count=1", spec), SHIM_OUT_OF_MEMORY,
                SIGKILL);
    await_cause(start_shim("kill -9 $$", spec), SHIM_SIGNALED, SIGKILL);
}

/* Version 2 resets its counters when its controllers are disabled; this test recreates a group of
 * version 1. */
static void an_oom_kill_is_reported_after_a_counter_reset(void **state)
{
    (void)state;
    skip_if_lacking("rlimit");
    assert_int_equal(mkfifo(path_of("go"), 0600), 0);
    const struct shim_spec spec = {.budget = {1, LONG}, .limits = {.memory = 24 << 20}};
    struct shim *shim =
        start_shim("group=/sys/fs/cgroup/memory$(sed -n 's/.*:memory://p' /proc/self/cgroup);"
                   "mkdir $STATE_DIRECTORY/ran || { echo $$ >$group/../tasks && rmdir $group;"
                   "echo asked; read x <$DIR/go; echo $$ >$group/tasks; };"
                   "exec dd if=/dev/zero of=/dev/null bs=64M count=1",
                   spec);
    (void)await_output(shim, "asked");
    char name[SHIM_NAME_MAX + 1];
    assert_int_equal(bytes_to_cstr(shim_name(shim), name, sizeof(name)), ERR_OK);
    close_server();
    open_server();
    for (shim = shims_next(rig.shims, NULL); !bytes_eq_str(shim_name(shim), name);) {
        shim = shims_next(rig.shims, shim); /* that of skip_if_lacking is found, too */
    }
    (void)await_state(shim, SHIM_RUNNING);
    put_file("go", "\n");
    assert_int_equal(await_state(shim, SHIM_GIVEN_UP)->cause, SHIM_OUT_OF_MEMORY);
}

static void usage_is_measured(void **state)
{
    (void)state;
    struct shim *shim = start_shim("while :; do :; done", (struct shim_spec){0});
    const struct shim_status *status = shim_status(shim);
    LOOP_UNTIL(rig.loop,
               (shim_request_usage_measurement(shim), status->cpu > 0 && status->memory > 0));
}

/* ---- the parts ------------------------------------------------------------------------------- */

static void delays_double_and_a_long_run_resets_them(void **state)
{
    (void)state;
    struct backoff backoff = {0};
    struct rnd rnd;
    rnd_init(&rnd, 1);
    const struct backoff_restart_budget any = {0, 0};
    clk_ns now = 0;
    for (clk_ns delay = CLK_MS(250); delay < CLK_S(500); delay *= 2) {
        clk_ns capped = delay < CLK_S(60) ? delay : CLK_S(60);
        clk_ns next = backoff_next_restart(&backoff, any, now, now, &rnd);
        assert_in_range(next - now, capped * 3 / 4, capped * 5 / 4);
        now = next;
    }
    clk_ns end = now + CLK_S(60);
    assert_true(backoff_next_restart(&backoff, any, now, end, &rnd) - end < CLK_MS(320));

    const struct backoff_restart_budget two = {2, CLK_S(10)};
    backoff = (struct backoff){0};
    for (now = CLK_S(100); now <= CLK_S(110); now += CLK_S(5)) {
        assert_true(backoff_next_restart(&backoff, two, now, now, &rnd) != CLK_NEVER);
    }
    assert_true(backoff_next_restart(&backoff, two, now, now, &rnd) != CLK_NEVER);
    assert_true(backoff_next_restart(&backoff, two, now, now, &rnd) == CLK_NEVER);
}

static void on_line(struct line_splitter *lines, struct bytes text)
{
    (void)lines;
    assert_true(text.len <= SHIM_LINE_MAX);
    (void)collect_line(NULL, &(struct shim_output_line){.text = text});
}

static const char *lines_of(struct bytes output, size_t at_once)
{
    const struct shim_env_variable secrets[] = {
        {{0}, BYTES_LITERAL("abcd"), SHIM_SECRET},
        {{0}, BYTES_LITERAL("cdef\n"), SHIM_FILE},
        {{0}, BYTES_LITERAL(""), SHIM_SECRET},
        {{0}, BYTES_LITERAL("p\"\\/<+ %41\t\xc3\xa9\xf0\x9f\x98\x80"), SHIM_SECRET},
        {{0}, BYTES_LITERAL("raw42\xff"), SHIM_SECRET},
        {{0}, BYTES_LITERAL("plain"), SHIM_PLAIN}};
    struct secret_redactor mask;
    struct line_splitter lines;
    redactor_init(&mask, secrets, 6);
    line_splitter_init(&lines, &mask, on_line);
    for (size_t at = 0; at < output.len; at += at_once) {
        line_splitter_feed(&lines, bytes_of(output.data + at,
                                            at_once < output.len - at ? at_once : output.len - at));
    }
    line_splitter_finish(&lines);
    redactor_done(&mask);
    return collected_output();
}

static void secrets_are_masked_however_they_are_read_and_split(void **state)
{
    (void)state;
    for (size_t at_once = 1; at_once < 40; at_once++) {
        assert_string_equal(lines_of(BYTES_LITERAL("abcd plain abcdef abc\r\n\nxcdef"), at_once),
                            "*** plain *** abc\n\nx***\n");
    }
    size_t len = SHIM_LINE_MAX + 16;
    char *line = mem_alloc(len);
    for (size_t at = SHIM_LINE_MAX - 7; at < SHIM_LINE_MAX + 7; at++) {
        memset(line, '.', len);
        memcpy(line + at, (char[]){"abcdef"}, 6);
        const char *masked = lines_of(bytes_of(line, len), 4093);
        assert_null(strpbrk(masked, "abcdef"));
        assert_in_range(strlen(masked), len - 3 + 2, len - 3 + 3); /* stars may need a line */
    }
    mem_free(line);
}

/* Tests the limit SHIM_LINE_MAX. */
static void only_a_line_above_the_limit_is_split(void **state)
{
    (void)state;
    char *line = memset(mem_alloc(SHIM_LINE_MAX + 1), '.', SHIM_LINE_MAX + 1);
    assert_string_equal(lines_of(bytes_of(line, SHIM_LINE_MAX), 4093) + SHIM_LINE_MAX, "\n");
    assert_string_equal(lines_of(bytes_of(line, SHIM_LINE_MAX + 1), 4093) + SHIM_LINE_MAX, "\n.\n");
    mem_free(line);
}

/* Compares the mask with a plain search, for secrets that are prefixes and parts of each other. */
static void similar_secrets_are_all_found(void **state)
{
    (void)state;
    uint64_t draws = 0;
    for (int round = 0; round < 2000; round++) {
        char texts[8][24];
        struct shim_env_variable secrets[7];
        for (size_t i = 0; i < sizeof(texts); i++) {
            texts[i / 24][i % 24] = (char)('a' + hash_u64(++draws) % 2);
        }
        for (size_t i = 0; i < COUNT_OF(secrets); i++) {
            secrets[i] = (struct shim_env_variable){
                {0}, bytes_of(texts[i], 3 + hash_u64(++draws) % 6), SHIM_SECRET};
        }
        const struct bytes line = bytes_of(texts[7], 24);
        bool expected[24] = {false};
        for (size_t at = 0; at < line.len * COUNT_OF(secrets); at++) {
            const struct bytes secret = secrets[at / line.len].value;
            if (bytes_has_prefix(bytes_from(line, at % line.len), secret)) {
                memset(expected + at % line.len, true, secret.len);
            }
        }
        struct secret_redactor mask;
        redactor_init(&mask, secrets, COUNT_OF(secrets));
        bool *flags = redactor_find_secrets(&mask, line);
        assert_memory_equal(flags != NULL ? flags : (bool[24]){false}, expected, sizeof(expected));
        mem_free(flags);
        redactor_done(&mask);
    }
}

/* A spawner of feature version 3 accepts specs up to version 2, and has fixed arrays. */
static void a_spec_that_an_older_shim_would_cut_off_has_a_newer_version(void **state)
{
    (void)state;
    static const char SEVENTEEN[] = "a\nb\nc\nd\ne\nf\ng\nh\ni\nj\nk\nl\nm\nn\no\np\nq\n";
    struct buf encoded;
    buf_init(&encoded, WIRE_SPEC_MAX);
    for (size_t count = 16; count <= 17; count++) {
        buf_clear(&encoded);
        const struct shim_spec spec = {.writable = bytes_of(SEVENTEEN, 2 * count)};
        assert_int_equal(wire_spec_encode(&spec, &encoded), ERR_OK);
        assert_int_equal(encoded.data[0], count == 16 ? 2 : 3);
    }
    buf_done(&encoded);
}

static void secrets_are_masked_in_json_and_percent_encoding(void **state)
{
    (void)state;
    static const char *const FORMS[] = {
        "p\\\"\\\\/<+ %41\\t\\u00e9\\ud83d\\ude00",                /* Python */
        "p\\\"\\\\/\\u003c+ %41\\t\xc3\xa9\xf0\x9f\x98\x80",       /* Go, Gson */
        "p\\\"\\\\\\/<+ %41\\t\\u00e9\\ud83d\\ude00",              /* PHP */
        "p\\u0022\\\\/\\u003C\\u002B %41\\t\\u00E9\\uD83D\\uDE00", /* .NET */
        "p\\\\\\\"\\\\\\\\/<+ %41\\\\t\xc3\xa9\xf0\x9f\x98\x80",   /* Node.js, twice */
        "p%22%5C%2F%3C%2B%20%2541%09%C3%A9%F0%9F%98%80",
        "p%22%5c%2f%3c%2b+%2541%09%c3%a9%f0%9f%98%80",
        "%70%22%5C/%3C+%20%2541%09%C3%A9%F0%9F%98%80",
        "p%22%5C\\/%3C%2B%20%2541%09%C3%A9%F0%9F%98%80", /* a URL in PHP's JSON */
        "raw42%FF",
        "raw42\\udcff"};
    char line[256];
    for (size_t i = 0; i < sizeof(FORMS) / sizeof(FORMS[0]); i++) {
        (void)snprintf(line, sizeof(line), "\\n%%20[%s]\\u00 %%2\\", FORMS[i]);
        assert_string_equal(lines_of(bytes_of_str(line), 7), "\\n%20[***]\\u00 %2\\\n");
    }
    const struct bytes form = bytes_of_str(FORMS[5]);
    size_t len = SHIM_LINE_MAX + 1024;
    char *long_line = mem_alloc(len);
    memset(long_line, '.', len);
    memcpy(long_line + SHIM_LINE_MAX - 2, form.data, form.len);
    assert_null(strpbrk(lines_of(bytes_of(long_line, len), 4093), "p%2"));
    mem_free(long_line);
}

static void a_full_spool_reports_drops_and_an_empty_one_has_no_blocks(void **state)
{
    (void)state;
    struct spool spool;
    struct stat status;
    char text[1000];
    int fd = open(path_of("spool"), O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    spool_init(&spool, fd, 16384);
    for (int round = 0; round < 30; round++) { /* around the ring, never empty */
        uint64_t before = spool.end;
        memset(text, 'a' + round % 26, sizeof(text));
        for (int i = 0; i < 5; i++) {
            spool_add_line(&spool, SHIM_STDOUT, bytes_of(text, sizeof(text)),
                           spool_next_timestamp(&spool));
        }
        spool_flush(&spool);
        spool_acknowledge(&spool, before);
        assert_int_equal(spool_read(&spool, before, collect_line, NULL), spool.end);
        assert_int_equal(rig.output.len, 5 * (sizeof(text) + 1));
        assert_memory_equal(collected_output(), text, sizeof(text));
    }
    for (int i = 0; i < 10; i++) {
        spool_add_line(&spool, SHIM_STDOUT, bytes_of(text, sizeof(text)),
                       spool_next_timestamp(&spool));
    }
    spool_flush(&spool);
    assert_int_equal(spool.dropped, 3);
    spool_acknowledge(&spool, spool.end);
    (void)spool_read(&spool, spool.acknowledged, collect_line, NULL);
    assert_non_null(strstr(collected_output(), "!flotilla: 3 lines were dropped"));
    assert_int_equal(pwrite(fd, "?", 1, (off_t)(4096 + (spool.end - 1) % spool.size)), 1);
    assert_int_equal(spool_read(&spool, spool.acknowledged, collect_line, NULL), spool.end);
    assert_string_equal(collected_output(), "");
    spool_acknowledge(&spool, spool.end);
    assert_int_equal(fstat(fd, &status), 0);
    assert_int_equal(status.st_size, 0);
    wire_close_fd(&fd);
}

static void messages_of_other_versions_are_understood(void **state)
{
    (void)state;
    /* Older: a status with three numbers. Newer: an answer with one number and one text more. */
    static const uint8_t older[] = {1, WIRE_STATUS, 3, SHIM_RUNNING, 5, 6};
    static const uint8_t newer[] = {1, WIRE_PROBED, 4, 1, 9, 1, 77, 2, 'o', 'k', 1, 'x'};
    uint8_t packet[WIRE_PACKET_MAX];
    struct wire_message message;
    struct shim_spec spec;
    int pair[2];
    assert_int_equal(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, pair), 0);
    assert_int_equal(write(pair[0], older, sizeof(older)), sizeof(older));
    assert_int_equal(write(pair[0], newer, sizeof(newer)), sizeof(newer));
    assert_int_equal(wire_receive(pair[1], packet, &message, NULL), ERR_OK);
    assert_int_equal(message.kind, 6);
    assert_true(message.status.status.pid == 6 && message.status.status.starts == 0);
    assert_int_equal(wire_receive(pair[1], packet, &message, NULL), ERR_OK);
    assert_true(message.probe.serial == 9 && bytes_eq_str(message.probe.text, "ok"));
    static const uint8_t future[] = {WIRE_SPEC_VERSION + 1, 3, 0};
    assert_int_equal(wire_spec_decode(bytes_of(future, sizeof(future)), &spec), ERR_UNSUPPORTED);
    wire_close_fd(&pair[0]);
    wire_close_fd(&pair[1]);
}

/* A tree as version 2 has it, in a container; writing to cgroup.subtree_control is refused. */
static void create_fake_cgroup2_tree(const char *own, const char *neighbour)
{
    char mounts[2 * PATH_MAX];
    (void)snprintf(mounts, sizeof(mounts), "1 2 0:3 /box %s rw shared:4 - cgroup2 none rw\n",
                   path_of("sys"));
    put_file("proc/self/mountinfo", mounts);
    put_file("proc/self/cgroup", own);
    put_file("proc/7/comm", "flotilla\n");
    put_file("proc/8/comm", neighbour);
    put_file("sys/unit/cgroup.procs", "7\n8\n");
    put_file("sys/unit/cgroup.controllers", "cpu io memory pids\n");
}

static void cgroup2_has_limits_and_usage_beside_the_leaf(void **state)
{
    (void)state;
    static const char *const files[][2] = {
        {"sys/unit/a/memory.max", "1000000"}, {"sys/unit/a/memory.swap.max", "0"},
        {"sys/unit/a/cpu.weight", "50"},      {"sys/unit/a/cpu.max", "150000 100000"},
        {"sys/unit/a/pids.max", "9"},         {"sys/unit/a/cgroup.procs", "0"}};
    struct cgroup group;
    create_fake_cgroup2_tree("0::/box/unit/" CGROUP_LEAF "\n", "flotilla-shim\n");
    put_file("sys/unit/cgroup.subtree_control", "cpu memory pids\n");
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        put_file(files[i][0], "");
    }
    put_file("sys/unit/a/cpu.stat", "usage_usec 12\nuser_usec 5\n");
    put_file("sys/unit/a/memory.current", "900\n");
    put_file("sys/unit/a/memory.stat", "anon 1\ninactive_file 200\n");
    put_file("sys/unit/a/memory.events", "oom 4\noom_kill 3\n");
    char *proc = mem_strdup(path_of("proc"));
    cgroup_open_or_create(&group, proc, "a");
    /* Though they were listed: only a write waits for another process that is giving them. */
    assert_int_equal(text_at(path_of("sys/unit/cgroup.subtree_control"))[0], '+');
    assert_true(cgroup_apply_limits(&group, &(struct cgroup_limits){500, 1500, 1000000, 9}));
    assert_true(cgroup_join(&group));
    for (size_t i = 0; i < sizeof(files) / sizeof(files[0]); i++) {
        assert_string_equal(text_at(path_of(files[i][0])), files[i][1]);
    }
    assert_int_equal(cgroup_cpu_time(&group), 12000);
    assert_int_equal(cgroup_memory_usage(&group), 700);
    assert_int_equal(cgroup_oom_kills(&group), 3);
    cgroup_close(&group);
    mem_free(proc);
}

static void cgroup2_moves_no_process_of_a_shared_group(void **state)
{
    (void)state;
    struct cgroup group;
    char *proc = mem_strdup(path_of("proc"));
    create_fake_cgroup2_tree("0::/box/unit\n", "bash\n");
    put_file("sys/unit/" CGROUP_LEAF "/cgroup.procs", "");
    cgroup_open_or_create(&group, proc, "a");
    assert_true(cgroup_has_controller(&group, CGROUP_FREEZER) &&
                !cgroup_has_controller(&group, CGROUP_MEMORY));
    assert_string_equal(text_at(path_of("sys/unit/" CGROUP_LEAF "/cgroup.procs")), "");
    cgroup_close(&group);
    put_file("proc/8/comm", "flotilla-spawne\n");
    cgroup_open_or_create(&group, proc, "a");
    assert_string_equal(text_at(path_of("sys/unit/" CGROUP_LEAF "/cgroup.procs")), "8");
    cgroup_close(&group);
    mem_free(proc);
}

static void cgroup2_is_nested_only_in_a_unit_that_allows_it(void **state)
{
    (void)state;
    char *proc = mem_strdup(path_of("proc"));
    create_fake_cgroup2_tree("0::/box/unit\n", "bash\n");
    assert_true(cgroup_allows_nesting(proc));
    put_file("proc/self/cgroup", "0::/box/a.service/" CGROUP_LEAF "\n");
    assert_int_equal(setenv(CGROUP_NESTING_VARIABLE, "1", 1), 0);
    assert_true(cgroup_allows_nesting(proc));
    assert_int_equal(unsetenv(CGROUP_NESTING_VARIABLE), 0);
    assert_false(cgroup_allows_nesting(proc));
    mem_free(proc);
}

/* ---- as a service ---------------------------------------------------------------------------- */

static int until_signal(void)
{
    sigset_t set;
    int signal = 0;
    (void)sigemptyset(&set);
    (void)sigaddset(&set, SIGUSR1);
    (void)sigprocmask(SIG_BLOCK, &set, NULL);
    (void)dprintf(STDOUT_FILENO, "waits\n");
    (void)sigwait(&set, &signal);
    return dprintf(STDOUT_FILENO, "goes\n") < 0;
}

static int serve_one(void)
{
    struct sockaddr_un addr = {.sun_family = AF_UNIX};
    const char *name = getenv("NOTIFY_SOCKET");
    const char *pid = getenv("LISTEN_PID");
    if (name == NULL || pid == NULL || strtol(pid, NULL, 10) != getpid()) {
        return 1;
    }
    memcpy(addr.sun_path + 1, name + 1, strlen(name) - 1);
    return sendto(socket(AF_UNIX, SOCK_DGRAM, 0), "STATUS=x\nREADY=1\n", 17, 0,
                  (struct sockaddr *)&addr, (socklen_t)(sizeof(sa_family_t) + strlen(name))) < 0 ||
           accept(3, NULL, NULL) < 0 ||
           dprintf(STDOUT_FILENO, "%s %s\n", getenv("LISTEN_FDS"), getenv("LISTEN_FDNAMES")) < 0;
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(int argc, char **argv)
{
    spawner_main(argc, argv);
    if (argc == 2) {
        _exit(strcmp(argv[1], "serve-one") == 0 ? serve_one() : until_signal());
    }
    test_skip_without_backend();
    if (readlink("/proc/self/exe", rig.program, sizeof(rig.program) - 1) < 0) {
        return 1;
    }
    (void)umask(022);
    spawner_init(&rig.spawner, "nobody");
    const struct CMUnitTest tests[] = {
        CASE(a_node_without_shims_has_no_process_and_no_file),
        CASE(the_end_of_a_one_shot_and_its_lines_wait_for_the_next_server),
        CASE(an_instance_restarts_until_its_budget_is_used_up),
        CASE(a_simple_command_replaces_its_shell),
        CASE(all_of_a_pipeline_get_the_signal_and_their_grace),
        CASE(descendants_that_ignore_the_stop_signal_are_killed),
        CASE(time_watchdog_and_probe_end_a_run_with_their_cause),
        CASE(an_instance_reports_ready_and_keeps_its_socket),
        CASE(probes_run_as_the_instance_does),
        CASE(a_probe_is_resent_over_a_new_connection),
        CASE(a_process_begins_clean),
        CASE(secrets_are_in_memory_and_never_in_the_output),
        CASE(secrets_are_masked_in_a_stack_trace),
        CASE(an_instance_has_a_state_directory_until_it_ends),
        CASE(heavy_output_is_reported_once_and_read_in_order),
        CASE(the_processes_of_a_killed_shim_end_and_its_lines_stay),
        CASE(processes_end_even_without_spawner_and_server),
        CASE(a_terminated_shim_stops_its_processes_and_is_lost),
        CASE(an_exclusive_instance_runs_only_within_its_lease),
        CASE(a_lease_that_ends_during_a_start_is_no_failure),
        CASE(a_lease_ends_while_its_shim_hangs),
        CASE(with_root_no_exclusive_process_outlives_its_shim),
        CASE(a_killed_spawner_is_reported_and_replaced),
        CASE(only_allowed_users_can_run_instances),
        CASE(another_user_reads_its_release_below_a_closed_directory),
        CASE(an_oom_kill_is_reported_as_such),
        CASE(an_oom_kill_is_reported_after_a_counter_reset),
        CASE(usage_is_measured),
        CASE(delays_double_and_a_long_run_resets_them),
        CASE(secrets_are_masked_however_they_are_read_and_split),
        CASE(secrets_are_masked_in_json_and_percent_encoding),
        CASE(only_a_line_above_the_limit_is_split),
        CASE(similar_secrets_are_all_found),
        CASE(a_spec_that_an_older_shim_would_cut_off_has_a_newer_version),
        CASE(a_full_spool_reports_drops_and_an_empty_one_has_no_blocks),
        CASE(messages_of_other_versions_are_understood),
        CASE(cgroup2_has_limits_and_usage_beside_the_leaf),
        CASE(cgroup2_moves_no_process_of_a_shared_group),
        CASE(cgroup2_is_nested_only_in_a_unit_that_allows_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
