/* Implements `flotilla exec`: chooses an instance, and relays this process's standard streams to a
 * command in that instance. See shim/exec.h. */
#include "file/file.h"
#include "fleet_cli/fleet_cli.h"
#include "shim/exec.h"
#include "tunnel_client/tunnel_client.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <termios.h>
#include <unistd.h>

enum {
    EXIT_SIGNAL_BASE = 128
};

struct exec_relay {
    int socket;
    int input;   /* -1 after the end of standard input */
    int signals; /* a signalfd; -1 without a terminal */
    struct buf in;
    struct buf out;
    int exit_code; /* -1 until it is known */
    struct err_note note;
};

/* ---- choosing the instance ------------------------------------------------------------------- */

/* Returns how well the instance suits a caller that named only the service; 0 if not at all. */
static int score_instance_for_exec(const json_t *instance)
{
    if (!json_is_true(json_object_get(instance, "alive")) || client_number(instance, "pid") == 0 ||
        !cli_fleet_field_is(instance, "node_state", "alive")) {
        return 0;
    }
    return 1 + (cli_fleet_field_is(instance, "wish", "serving") ? 2 : 0) +
           (cli_fleet_field_is(instance, "state", "ready") ? 1 : 0);
}

/* Fetches the service that `name` refers to. Sets `*ret_is_instance` if `name` is an instance ID:
 * the name of a service and a number, and not itself the name of a service. */
static int fetch_service_by_name_or_instance(const struct cli_work *work, const char *name,
                                             json_t **ret_service, bool *ret_is_instance)
{
    char path[CLI_FLEET_PATH_MAX];
    char service[CLI_FLEET_PATH_MAX];
    const char *dash = strrchr(name, '-');
    uint64_t number = 0;
    if (dash != NULL && text_parse_u64(bytes_of_str(dash + 1), &number) == ERR_OK) {
        json_t *all = cli_fleet_try_get(&work->client, CLI_FLEET_SERVICES "?stale");
        const json_t *rows = json_object_get(all, "services");
        *ret_is_instance = true;
        for (size_t i = 0; i < json_array_size(rows); i++) {
            *ret_is_instance &= !cli_fleet_field_is(json_array_get(rows, i), "name", name);
        }
        json_decref(all);
    }
    (void)snprintf(service, sizeof(service), "%.*s",
                   *ret_is_instance ? (int)(dash - name) : (int)strlen(name), name);
    CLIENT_TRY(cli_fleet_service_path(work, service, "?stale", path));
    return cli_fleet_get(&work->client, path, ret_service);
}

/* Appends the chosen instance's ID to the tunnel's argument, and returns its node. */
static int choose_instance(const struct cli_work *work, struct writer *w, uint32_t *ret_node)
{
    const char *name = work->words.at[0];
    json_t *service = NULL;
    const json_t *best = NULL;
    bool is_instance = false;
    CLIENT_TRY(fetch_service_by_name_or_instance(work, name, &service, &is_instance));
    const json_t *instances = json_object_get(service, "instances");
    for (size_t i = 0; i < json_array_size(instances); i++) {
        const json_t *instance = json_array_get(instances, i);
        if (is_instance ? cli_fleet_field_is(instance, "id", name)
                        : score_instance_for_exec(instance) > score_instance_for_exec(best)) {
            best = instance;
        }
    }
    *ret_node = (uint32_t)client_number(best, "node_id");
    write_blob(w, bytes_of_str(client_text(best, "id")));
    json_decref(service);
    if (*ret_node == 0) {
        (void)client_fail(&work->client, CLIENT_FAILED,
                          is_instance ? "no such instance: %s" : "%s has no running instance",
                          name);
        return client_next(CLIENT_FAILED, "run flotilla ps SERVICE to list a service's instances");
    }
    return CLIENT_OK;
}

/* ---- relaying -------------------------------------------------------------------------------- */

static void write_window_size(struct writer *w)
{
    struct winsize size = {0};
    (void)ioctl(STDOUT_FILENO, TIOCGWINSZ, &size);
    write_u16(w, size.ws_row);
    write_u16(w, size.ws_col);
}

static void on_signal(struct exec_relay *relay)
{
    struct signalfd_siginfo info;
    uint8_t size[2 * sizeof(uint16_t)];
    struct buf body = {.data = size, .cap = sizeof(size), .max = sizeof(size)};
    struct writer w = writer_of(&body);
    if (read(relay->signals, &info, sizeof(info)) > 0 && info.ssi_signo != SIGWINCH) {
        relay->exit_code = EXIT_SIGNAL_BASE + (int)info.ssi_signo;
    } else if (relay->out.len < 2 * (size_t)EXEC_FRAME_MAX) {
        write_window_size(&w);
        exec_frame_add(&relay->out, EXEC_RESIZE, buf_bytes(&body));
    }
}

static void on_stdin_readable(struct exec_relay *relay)
{
    const long got = exec_frame_add_from_fd(&relay->out, EXEC_INPUT, relay->input);
    if (got == 0) {
        exec_frame_add(&relay->out, EXEC_INPUT, bytes_of(NULL, 0));
        relay->input = -1;
    } else if (got < 0 && errno != EAGAIN) {
        relay->exit_code = CLIENT_FAILED;
        (void)err_note_set(&relay->note, ERR_IO, "cannot read standard input: %s",
                           strerrordesc_np(errno));
    }
}

static void relay_output_and_exit_frames(struct exec_relay *relay)
{
    struct exec_frame frame;
    while (relay->exit_code < 0 && exec_frame_peek(buf_bytes(&relay->in), &frame)) {
        const int fd = frame.type == EXEC_STDOUT ? STDOUT_FILENO : STDERR_FILENO;
        if (frame.type == EXEC_EXIT && frame.body.len > 0) {
            relay->exit_code = frame.body.data[0];
            (void)err_note_set(&relay->note, ERR_IO, "%.*s",
                               BYTES_PRINT(bytes_from(frame.body, 1)));
        } else if ((frame.type == EXEC_STDOUT || frame.type == EXEC_STDERR) &&
                   file_write_fd(fd, frame.body) != ERR_OK) {
            relay->exit_code = errno == EPIPE ? EXIT_SIGNAL_BASE + SIGPIPE : CLIENT_FAILED;
            (void)err_note_set(errno == EPIPE ? NULL : &relay->note, ERR_IO,
                               "cannot write the output: %s", strerrordesc_np(errno));
        }
        buf_consume(&relay->in, EXEC_HEAD_BYTES + frame.body.len);
    }
}

/* Relays until the exit code is known or the tunnel has ended. */
static void run_relay(struct exec_relay *relay)
{
    for (bool is_open = true; is_open && relay->exit_code < 0;) {
        const bool is_sending = relay->out.len > 0;
        struct pollfd polls[] = {{relay->socket, is_sending ? POLLIN | POLLOUT : POLLIN, 0},
                                 {is_sending ? -1 : relay->input, POLLIN, 0},
                                 {relay->signals, POLLIN, 0}};
        (void)poll(polls, COUNT_OF(polls), -1);
        if (polls[1].revents != 0) {
            on_stdin_readable(relay);
        }
        if (polls[2].revents != 0) {
            on_signal(relay);
        }
        if (!exec_send(relay->socket, &relay->out)) { /* the remaining output says why */
            buf_clear(&relay->out);
            relay->input = -1;
        }
        is_open = exec_receive(relay->socket, &relay->in);
        relay_output_and_exit_frames(relay);
    }
}

/* Relays with the terminal in raw mode, so that keys such as Ctrl-C go to the remote terminal. */
static void run_relay_on_terminal(struct exec_relay *relay)
{
    static const int handled[] = {SIGWINCH, SIGINT, SIGTERM, SIGHUP, SIGQUIT};
    struct termios before = {0};
    sigset_t set;
    (void)sigemptyset(&set);
    for (size_t i = 0; i < COUNT_OF(handled); i++) {
        (void)sigaddset(&set, handled[i]);
    }
    relay->signals = signalfd(-1, &set, SFD_CLOEXEC);
    (void)pthread_sigmask(relay->signals >= 0 ? SIG_BLOCK : SIG_UNBLOCK, &set, NULL);
    (void)raise(SIGWINCH); /* the window may have changed since the request was sent */
    (void)tcgetattr(STDIN_FILENO, &before);
    struct termios raw = before;
    cfmakeraw(&raw);
    (void)tcsetattr(STDIN_FILENO, TCSADRAIN, &raw);
    run_relay(relay);
    (void)tcsetattr(STDIN_FILENO, TCSADRAIN, &before);
    (void)close(relay->signals);
}

static int relay_io_until_command_exits(const struct cli_work *work, struct tunnel_client *tunnel,
                                        bool has_terminal)
{
    struct exec_relay relay = {
        .socket = tunnel_client_fd(tunnel), .input = STDIN_FILENO, .signals = -1, .exit_code = -1};
    buf_init(&relay.in, 2 * (size_t)EXEC_FRAME_MAX);
    buf_init(&relay.out, 3 * (size_t)EXEC_FRAME_MAX);
    (has_terminal ? run_relay_on_terminal : run_relay)(&relay);
    buf_done(&relay.in);
    buf_done(&relay.out);
    if (relay.exit_code < 0) {
        const int code = tunnel_client_finish(tunnel);
        return client_fail(&work->client, code == CLIENT_OK ? CLIENT_FAILED : code,
                           "the session ended before the command reported its exit code, so the "
                           "output may be incomplete; see flotilla ps and flotilla status");
    }
    tunnel_client_abort(tunnel);
    text_hide_controls((uint8_t *)relay.note.text, strlen(relay.note.text));
    return relay.note.text[0] == '\0'
               ? relay.exit_code
               : client_fail(&work->client, relay.exit_code, "%s", relay.note.text);
}

/* ---- the command line ------------------------------------------------------------------------ */

static int exec_command(const struct cli_work *work, char *const *argv, int argc)
{
    const bool has_terminal =
        !fleet_options(work)->no_tty && isatty(STDIN_FILENO) == 1 && isatty(STDOUT_FILENO) == 1;
    const char *term = getenv("TERM");
    struct tunnel_client *tunnel = NULL;
    uint32_t node = 0;
    struct buf argument;
    buf_init(&argument, EXEC_BODY_MAX);
    struct writer w = writer_of(&argument);
    int code = choose_instance(work, &w, &node);
    write_window_size(&w);
    write_blob(&w, bytes_of_str(!has_terminal ? "" : term != NULL && *term != 0 ? term : "xterm"));
    if (fleet_options(work)->user != NULL) {
        write_u8(&w, 0);
        write_blob(&w, bytes_of_str(fleet_options(work)->user));
    }
    for (int i = 0; i < argc; i++) {
        write_raw(&w, bytes_of(argv[i], strlen(argv[i]) + 1));
    }
    if (code == CLIENT_OK && w.err != ERR_OK) {
        code = cli_usage(work->call, "the command exceeds the limit of 64 KiB: pass long data on "
                                     "standard input");
    }
    if (code == CLIENT_OK) {
        code = tunnel_client_open(&work->client, node, EXEC_TUNNEL_KIND, buf_bytes(&argument),
                                  &tunnel);
    }
    buf_done(&argument);
    CLIENT_TRY(code);
    return relay_io_until_command_exits(work, tunnel, has_terminal);
}

/* Returns the number of arguments that are meant for Flotilla: all before "--" or before the second
 * positional argument. */
static int count_flotilla_arguments(const struct cli_call *call)
{
    int at = 0;
    for (int positional = 0; at < call->argc && strcmp(call->argv[at], "--") != 0; at++) {
        const char *word = call->argv[at];
        struct err_note note = {{0}};
        if (word[0] != '-' && ++positional == 2) {
            break;
        }
        const struct flag *flag =
            word[0] == '-' ? flags_find(*call->command->flags, word + strspn(word, "-"), &note)
                           : NULL;
        at += flag != NULL && flag->kind != FLAG_SWITCH && at + 1 < call->argc ? 1 : 0;
    }
    return at;
}

int cli_fleet_exec(const struct cli_call *call)
{
    struct cli_call own = *call;
    struct cli_work work;
    own.argc = count_flotilla_arguments(call);
    const int first = own.argc + (own.argc < call->argc && strcmp(call->argv[own.argc], "--") == 0);
    const int code = cli_begin(&own, 1, 1, &work);
    if (work.ended) {
        return code;
    }
    if (first == call->argc || call->argv[first][0] == '\0') {
        return cli_usage(call, "specify a command, such as: flotilla exec %s sh", work.words.at[0]);
    }
    if (work.options.json) {
        return cli_usage(call, "--json is not supported: the output is that of the command");
    }
    if (work.options.secret_file == NULL) {
        client_find_key(&work.client);
    }
    CLIENT_TRY(cli_fleet_resolve_service(&work, true));
    return exec_command(&work, call->argv + first, call->argc - first);
}
