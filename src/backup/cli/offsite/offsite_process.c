/* Child processes, the private directory and the output of the `flotilla offsite` commands. */
#include "offsite/offsite.h"

#include "cli_common/cli_progress.h"
#include "file/file.h"
#include "file/file_replace.h"
#include "fleet_cli/cli_volume.h"
#include "list/list.h"
#include "loop/loop.h"
#include "mem/mem.h"
#include "net/net.h"
#include "process/descriptors.h"
#include "process/program.h"
#include "tunnel_client/tunnel_client.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <unistd.h>

#define PROGRESS_EVERY CLK_S(5)
/* The directory's path becomes part of an option that restic and ssh split into words. */
#define PATH_CHARS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-"

enum {
    COPY_BYTES = 256 * 1024,
    PIPE_BYTES = 1024 * 1024,
    PRINTED_MAX = 4096,
    RELAY_CUT_OFF = 2 /* the exit code of a relay whose tunnel has ended before the command */
};

json_t *offsite_keep_json_until_exit(struct offsite_command_context *o, json_t *json)
{
    (void)json_array_append_new(o->owned, json);
    return json;
}

void *offsite_alloc(struct offsite_command_context *o, size_t size)
{
    void *memory = arena_alloc(o->work->call->arena, size);
    check_allocated(memory != NULL);
    /* for the static analyzer, which cannot see that the process has ended */
    CHECK(memory != NULL);
    return memory;
}

struct bytes offsite_json_text(struct offsite_command_context *o, const json_t *json)
{
    const size_t len = json_dumpb(json, NULL, 0, JSON_INDENT(2));
    char *text = offsite_alloc(o, len + 1);
    text[json_dumpb(json, text, len, JSON_INDENT(2))] = '\n';
    return bytes_of(text, len + 1);
}

const char *offsite_sprintf(struct offsite_command_context *o, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    const size_t size = (size_t)vsnprintf(NULL, 0, format, args) + 1;
    va_end(args);
    char *text = offsite_alloc(o, size);
    va_start(args, format);
    (void)vsnprintf(text, size, format, args);
    va_end(args);
    return text;
}

void offsite_print(const char *format, ...)
{
    char text[PRINTED_MAX];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    for (char *rest = text, *line = NULL; (line = strsep(&rest, "\n")) != NULL;) {
        text_hide_controls((uint8_t *)line, strlen(line)); /* it may quote a service's output */
        (void)puts(line);
    }
    (void)fflush(stdout);
}

const char *offsite_format_size(struct offsite_command_context *o, uint64_t bytes)
{
    static const char *const UNITS[] = {"KiB", "MiB", "GiB", "TiB"};
    double size = (double)bytes / 1024;
    size_t unit = 0;
    for (; size >= 1024 && unit + 1 < COUNT_OF(UNITS); unit++) {
        size /= 1024;
    }
    return bytes < 1024 ? offsite_sprintf(o, "%u B", (unsigned)bytes)
                        : offsite_sprintf(o, "%.1f %s", size, UNITS[unit]);
}

const char *offsite_format_age(struct offsite_command_context *o, const char *utc)
{
    const uint64_t now_ms = loop_wall_clock();
    uint64_t time_ms = 0;
    char date[25];
    char age[TEXT_DURATION_MAX];
    if (text_parse_utc(bytes_of_str(utc), &time_ms) != ERR_OK) {
        return "an unknown time";
    }
    text_utc(time_ms, date);
    text_duration(now_ms > time_ms ? (now_ms - time_ms) / 1000 * 1000 : 0, age);
    return offsite_sprintf(o, "%.10s %.8s UTC (%s old)", date, date + 11, age);
}

const char *offsite_format_verb(struct offsite_command_context *o, const char *verb)
{
    return o->key_file != NULL
               ? offsite_sprintf(o, "flotilla backups %s --key %s", verb, o->key_file)
               : offsite_sprintf(o, "flotilla backups %s", verb);
}

const char *offsite_format_current_time(struct offsite_command_context *o)
{
    char now[25];
    text_utc(loop_wall_clock(), now);
    return offsite_sprintf(o, "%s", now);
}

void offsite_allow_stale_reads(struct offsite_command_context *o)
{
    json_t *status = client_try_get_json(o->client, "/v1/flotilla/status");
    o->reads_stale = json_is_false(json_object_get(status, "known_leader"));
    json_decref(status);
    if (o->reads_stale) {
        (void)client_fail(o->client, CLIENT_OK,
                          "warning: the cluster has no leader, and an unreachable node may have "
                          "newer backups");
    }
}

int offsite_api_get_json(struct offsite_command_context *o, const char *target, json_t **ret_json)
{
    const bool is_filtered = o->filter_volumes != NULL && strcmp(target, CLI_VOLUMES) == 0;
    if (o->reads_stale) {
        target = offsite_sprintf(o, "%s%cstale", target, strchr(target, '?') != NULL ? '&' : '?');
    }
    CLIENT_TRY(client_json(o->client, bytes_of_str(target), ret_json));
    (void)offsite_keep_json_until_exit(o, *ret_json);
    if (is_filtered) {
        o->filter_volumes(o, *ret_json);
    }
    return CLIENT_OK;
}

/* ---- child processes ------------------------------------------------------------------------- */

int offsite_make_pipe(const struct offsite_command_context *o, int ends[2])
{
    if (pipe2(ends, O_CLOEXEC) != 0) {
        return client_fail(o->client, CLIENT_FAILED, "cannot create a pipe: %s",
                           strerrordesc_np(errno));
    }
    (void)fcntl(ends[0], F_SETPIPE_SZ, PIPE_BYTES); /* the default size is only slower */
    return CLIENT_OK;
}

/* A command in a service. This process has its tunnel, and a child copies the streams. The child
 * does nothing else, because it may have been forked from a process with threads. */
struct service_command {
    struct list link;
    const struct client *client;
    struct tunnel_client *tunnel;
    pid_t relay;
};

static struct list service_commands = {&service_commands, &service_commands};

static _Noreturn void run_relay(const struct client *client, int tunnel_fd,
                                const struct offsite_child_process_spec *child)
{
    const int null = open("/dev/null", O_RDWR | O_CLOEXEC);
    const int socket = STDERR_FILENO + 1;
    client_begin_child();
    /* Another descriptor would keep a pipe, a lock or a tunnel open. */
    const bool is_ready = dup2(child->input != 0 ? child->input : null, STDIN_FILENO) >= 0 &&
                          dup2(child->output != 0 ? child->output : null, STDOUT_FILENO) >= 0 &&
                          dup2(tunnel_fd, socket) >= 0 && descriptors_close_from(socket + 1) &&
                          prctl(PR_SET_PDEATHSIG, SIGKILL) == 0;
    const int code = is_ready ? cli_fleet_relay_command(client, socket, false) : CLIENT_FAILED;
    client_exit_child(code < 0 ? RELAY_CUT_OFF : code != 0);
}

/* The fork comes before the tunnel's thread. A thread allocates much while it starts, and a child
 * of a sanitized build would inherit the allocator's lock. */
static pid_t spawn_in_service(const struct offsite_command_context *o,
                              const struct offsite_child_process_spec *child)
{
    struct cli_work work = *o->work;
    struct tunnel_client *tunnel = NULL;
    int ends[2] = {-1, -1};
    work.client = *o->client;
    (void)fflush(NULL);
    const pid_t pid = socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ends) == 0 ? fork() : -1;
    if (pid == 0) {
        net_bound_unsent(ends[0], PIPE_BYTES); /* so that each request of the tunnel is full */
        run_relay(o->client, ends[0], child);
    }
    const struct cli_fleet_command request = {child->service, child->argv, NULL, false, ends[1]};
    const int code = pid > 0 ? cli_fleet_start_command(&work, &request, &tunnel)
                             : client_fail(o->client, CLIENT_FAILED, "cannot start a process: %s",
                                           strerrordesc_np(errno));
    (void)close(ends[0]);
    if (code != CLIENT_OK) {
        (void)close(ends[1]);
        if (pid > 0) {
            (void)kill(pid, SIGKILL);
            (void)program_wait(pid);
        }
        return 0;
    }
    struct service_command *command = mem_alloc(sizeof(*command));
    *command = (struct service_command){.client = o->client, .tunnel = tunnel, .relay = pid};
    list_push_back(&service_commands, &command->link);
    return pid;
}

pid_t offsite_spawn_child(const struct offsite_command_context *o,
                          const struct offsite_child_process_spec *child)
{
    if (child->service != NULL) {
        return spawn_in_service(o, child);
    }
    const bool is_restic = strcmp(child->argv[0], "restic") == 0;
    const struct program_options options = {
        .argv = child->argv,
        .envp = child->envp,
        .cwd = child->cwd,
        .owner_of = child->owner_of,
        .input = child->input != 0 ? child->input : PROGRAM_DEV_NULL,
        .output = child->output != 0 ? child->output : PROGRAM_DEV_NULL,
        /* The errors of restic and ssh name the location. */
        .errors = is_restic && o->is_confined ? PROGRAM_DEV_NULL : PROGRAM_INHERIT,
        .has_low_priority = is_restic && !child->is_urgent,
        .parent_death_signal = SIGINT,
        .inherits_descriptors = true};
    struct err_note note = {{0}};
    pid_t pid = 0;
    const enum err err = program_start(&options, &pid, &note);
    if (err != ERR_OK) {
        (void)client_fail(o->client, CLIENT_FAILED, "%s%s", note.text,
                          err == ERR_NOT_FOUND ? "; install the package with that name" : "");
    }
    return pid;
}

int offsite_wait_for_child(pid_t pid)
{
    const int code = program_wait(pid);
    LIST_FOREACH_ENTRY_SAFE (struct service_command, command, &service_commands, link) {
        if (command->relay == pid) {
            (void)cli_fleet_end_command(command->client, command->tunnel,
                                        code == RELAY_CUT_OFF ? -1 : 0);
            list_remove(&command->link);
            mem_free(command);
        }
    }
    return code == 0 ? CLIENT_OK : CLIENT_FAILED;
}

int offsite_wait_with_progress(const struct offsite_command_context *o,
                               const struct offsite_child_process_spec *child, pid_t pid)
{
    if (child->activity != NULL) {
        cli_progress_start(o->work->call->title);
        cli_progress_step(0, "%s", child->activity);
    }
    const int code = offsite_wait_for_child(pid);
    cli_progress_stop();
    return code;
}

int offsite_run_child(const struct offsite_command_context *o,
                      const struct offsite_child_process_spec *child)
{
    return offsite_wait_with_progress(o, child, offsite_spawn_child(o, child));
}

void offsite_put_result(struct offsite_command_context *o, const char *key, json_t *row)
{
    for (size_t i = 0; i < json_array_size(o->results); i++) {
        if (strcmp(client_text(json_array_get(o->results, i), key), client_text(row, key)) == 0) {
            (void)json_array_set_new(o->results, i, row);
            return;
        }
    }
    (void)json_array_append_new(o->results, row);
}

int offsite_mute_output(void)
{
    const int saved = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0);
    const int null = saved >= 0 ? open("/dev/null", O_WRONLY | O_CLOEXEC) : -1;
    (void)fflush(stdout);
    (void)dup2(null, STDOUT_FILENO);
    (void)close(null);
    return saved;
}

void offsite_unmute_output(int saved)
{
    (void)fflush(stdout);
    (void)dup2(saved, STDOUT_FILENO);
    (void)close(saved);
}

void offsite_explain_service(struct offsite_command_context *o, const char *service)
{
    struct fleet_cli_options options = {.project = "*"};
    const char *exact = offsite_sprintf(o, "/%s", service);
    (void)cli_fleet_why(&(struct cli_work){.call = o->work->call,
                                           .own = &options,
                                           .words = {.at = &exact, .count = 1},
                                           .client = *o->client});
}

ssize_t offsite_read_with_idle_timeout(const struct offsite_command_context *o, int from,
                                       uint8_t *dest, size_t max)
{
    const struct timespec timeout = {.tv_sec = (time_t)o->options->idle_timeout_s};
    struct pollfd input = {.fd = from, .events = POLLIN};
    if (timeout.tv_sec > 0 && ppoll(&input, 1, &timeout, NULL) == 0) {
        errno = ETIME;
        return -1;
    }
    return read(from, dest, max);
}

const char *offsite_read_error(struct offsite_command_context *o)
{
    return errno == ETIME ? offsite_sprintf(o, "no data has arrived for %llu s",
                                            (unsigned long long)o->options->idle_timeout_s)
                          : strerrordesc_np(errno);
}

bool offsite_copy_fd_with_progress(struct offsite_command_context *o, const char *label, int from,
                                   int to, uint64_t *ret_bytes)
{
    uint8_t *chunk = mem_alloc(COPY_BYTES);
    clk_ns report_at = loop_clock() + PROGRESS_EVERY;
    ssize_t got = 0;
    *ret_bytes = 0;
    while ((got = offsite_read_with_idle_timeout(o, from, chunk, COPY_BYTES)) > 0 &&
           file_write_fd(to, bytes_of(chunk, (size_t)got)) == ERR_OK) {
        *ret_bytes += (uint64_t)got;
        if (loop_clock() >= report_at) {
            report_at = loop_clock() + PROGRESS_EVERY;
            offsite_print("%s: %s so far", label, offsite_format_size(o, *ret_bytes));
        }
    }
    if (got != 0 && errno != EPIPE) { /* a reader that has gone prints its own error */
        (void)client_fail(o->client, CLIENT_FAILED, "%s: %s", label, offsite_read_error(o));
    }
    mem_free(chunk);
    return got == 0;
}

/* ---- the private directory ------------------------------------------------------------------- */

int offsite_make_temp_dir(struct offsite_command_context *o)
{
    const char *parent = backup_temp_parent();
    if (parent[0] != '/' || parent[strspn(parent, PATH_CHARS)] != 0) {
        return client_fail(o->client, CLIENT_FAILED,
                           "TMPDIR must be an absolute path of letters, digits and / . _ -");
    }
    backup_temp_delete_leftovers();
    o->dir_lock = backup_temp_create(o->dir);
    if (o->dir_lock < 0 || !file_tree_cleaner_start(&o->cleaner, o->dir)) {
        return client_fail(o->client, CLIENT_FAILED,
                           "cannot create a temporary directory in %s (TMPDIR): %s", parent,
                           strerrordesc_np(errno));
    }
    return CLIENT_OK;
}

void offsite_remove_temp_dir(struct offsite_command_context *o)
{
    if (o->cleaner.pid > 0) {
        file_tree_cleaner_finish(&o->cleaner);
        (void)close(o->dir_lock);
    }
}

int offsite_create_private_file(const struct offsite_command_context *o, const char *path,
                                struct bytes contents)
{
    struct err_note note = {{0}};
    return file_create(path, contents, FILE_PRIVATE_SYNCED, &note) == ERR_OK
               ? CLIENT_OK
               : client_fail(o->client, CLIENT_FAILED, "%s", note.text);
}
