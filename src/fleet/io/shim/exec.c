/* Implements the frames of exec.h, and the exec session: a child of the shim that starts one
 * command like a probe, and relays its input and output. See runner_priv.h.
 *
 * The session is a subreaper. It kills all its descendants when the command exits, the caller
 * disconnects or the instance's run ends. It never blocks on the caller, because the run is not
 * over until the session has exited. */
#include "shim/exec.h"

#include "mem/mem.h"
#include "process/descriptors.h"
#include "shim/runner_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    EXIT_INTERRUPTED = 1,
    EXIT_NOT_STARTED = 127,
    EXIT_SIGNAL_BASE = 128,
    INPUT_PIPE_BYTES = 1024 * 1024
};

/* ---- frames ---------------------------------------------------------------------------------- */

bool exec_frame_peek(struct bytes from, struct exec_frame *ret_frame)
{
    struct reader r = reader_of(from);
    ret_frame->type = read_u8(&r);
    ret_frame->body = read_raw(&r, read_u32(&r));
    return reader_ok(&r);
}

void exec_frame_add(struct buf *to, enum exec_frame_type type, struct bytes body)
{
    struct writer w = writer_of(to);
    write_u8(&w, (uint8_t)type);
    write_u32(&w, (uint32_t)body.len);
    write_raw(&w, body);
    CHECK(w.err == ERR_OK);
}

long exec_frame_add_from_fd(struct buf *to, enum exec_frame_type type, int fd)
{
    CHECK_OK(buf_reserve(to, EXEC_FRAME_MAX));
    uint8_t *head = to->data + to->len;
    const ssize_t got = read(fd, head + EXEC_HEAD_BYTES, EXEC_BODY_MAX);
    if (got > 0) {
        head[0] = (uint8_t)type;
        put_u32(head + 1, (uint32_t)got);
        to->len += EXEC_HEAD_BYTES + (size_t)got;
    }
    return got;
}

bool exec_start_decode(struct bytes body, struct exec_start_request *ret_start)
{
    struct reader r = reader_of(body);
    ret_start->rows = read_u16(&r);
    ret_start->columns = read_u16(&r);
    ret_start->terminal = read_blob(&r, EXEC_BODY_MAX);
    ret_start->user = bytes_of(NULL, 0);
    if (reader_ok(&r) && reader_left(&r) > 0 && r.at[0] == 0) {
        (void)read_u8(&r);
        ret_start->user = read_blob(&r, EXEC_BODY_MAX);
    }
    const struct bytes arguments = ret_start->arguments = read_raw(&r, reader_left(&r));
    return reader_ok(&r) && arguments.len > 1 && arguments.data[0] != 0 &&
           arguments.data[arguments.len - 1] == 0;
}

bool exec_send(int socket, struct buf *from)
{
    const ssize_t sent =
        from->len == 0 ? 0 : send(socket, from->data, from->len, MSG_DONTWAIT | MSG_NOSIGNAL);
    buf_consume(from, sent > 0 ? (size_t)sent : 0);
    return sent >= 0 || errno == EAGAIN;
}

bool exec_receive(int socket, struct buf *to)
{
    CHECK_OK(buf_reserve(to, to->max - to->len));
    const ssize_t got = recv(socket, to->data + to->len, to->max - to->len, MSG_DONTWAIT);
    to->len += got > 0 ? (size_t)got : 0;
    return got > 0 || (got < 0 && errno == EAGAIN);
}

/* ---- the session ----------------------------------------------------------------------------- */

enum {
    SESSION_STDIN,
    SESSION_STDOUT,
    SESSION_STDERR,
    SESSION_CALLER,
    SESSION_RUN, /* a pipe that the shim closes when the run ends */
    SESSION_SIGNALS,
    SESSION_FDS
};

/* The state of one exec session, which has a process of its own. */
struct exec_session {
    int fds[SESSION_FDS]; /* -1 if closed */
    struct launched_process command;
    int exit_code; /* -1 while the command runs */
    bool has_terminal;
    bool has_sent_exit;
    struct buf in;
    size_t written; /* bytes of the first frame in `in` that the command has accepted */
    struct buf out;
};

static void kill_descendants(void)
{
    do {
        launch_kill_children(NULL);
    } while (waitpid(-1, NULL, 0) > 0);
}

static void add_exit_frame(struct buf *to, int code, const char *why)
{
    uint8_t body[1 + ERR_NOTE_MAX] = {(uint8_t)code};
    bytes_copy(body + 1, bytes_of_str(why));
    exec_frame_add(to, EXEC_EXIT, bytes_of(body, 1 + strlen(why)));
}

static _Noreturn void end_session(struct exec_session *s, int code, const char *why)
{
    launch_kill_group(&s->command);
    kill_descendants();
    add_exit_frame(&s->out, code, why);
    (void)exec_send(s->fds[SESSION_CALLER], &s->out);
    _exit(0);
}

static void set_terminal_size(const struct exec_session *s, uint16_t rows, uint16_t columns)
{
    const struct winsize size = {.ws_row = rows, .ws_col = columns};
    (void)ioctl(s->fds[SESSION_STDOUT], TIOCSWINSZ, &size);
}

/* Creates a terminal or three pipes. `child_fds` gets the command's ends, which belong to its user
 * so that it can open /dev/stdout. A container's root can pass them on only if it also has their
 * group. */
static bool create_terminal_or_pipes(struct exec_session *s, const struct instance_context *context,
                                     int child_fds[SESSION_STDERR + 1])
{
    const uid_t user = context->user.uid;
    const gid_t group =
        container_spec_is_set(&context->spec.container) ? context->user.gid : (gid_t)-1;
    if (s->has_terminal) {
        const int master = open("/dev/ptmx", O_RDWR | O_NOCTTY | O_NONBLOCK | O_CLOEXEC);
        if (master < 0 || ioctl(master, TIOCSPTLCK, &(int){0}) != 0) {
            return false;
        }
        s->fds[SESSION_STDOUT] = master;
        s->fds[SESSION_STDIN] = fcntl(master, F_DUPFD_CLOEXEC, 0);
        child_fds[0] = child_fds[1] = child_fds[2] = ioctl(master, TIOCGPTPEER, O_RDWR | O_NOCTTY);
        return child_fds[0] >= 0 && s->fds[SESSION_STDIN] >= 0 &&
               fchown(child_fds[0], user, group) == 0;
    }
    for (int i = SESSION_STDIN; i <= SESSION_STDERR; i++) {
        int ends[2];
        if (pipe2(ends, O_CLOEXEC) != 0) {
            return false;
        }
        if (i == SESSION_STDIN) {
            (void)fcntl(ends[0], F_SETPIPE_SZ, INPUT_PIPE_BYTES); /* restores stream through it */
        }
        s->fds[i] = ends[i == SESSION_STDIN ? 1 : 0];
        child_fds[i] = ends[i == SESSION_STDIN ? 0 : 1];
        if (fcntl(s->fds[i], F_SETFL, O_NONBLOCK) != 0 || fchown(child_fds[i], user, group) != 0) {
            return false;
        }
    }
    return true;
}

static char **split_arguments(struct bytes arguments)
{
    char **argv = mem_alloc_array(arguments.len + 1, sizeof(char *));
    for (size_t count = 0; arguments.len > 0; count++) {
        const size_t len = bytes_find(arguments, 0);
        argv[count] = mem_dup_bytes(bytes_of(arguments.data, len));
        arguments = bytes_from(arguments, len + 1);
    }
    return argv;
}

/* Closes the descriptors that the session has inherited from the shim. Some of them have an effect
 * only when their last copy is closed. */
static void close_inherited_fds(const struct exec_session *s)
{
    int last = s->command.lifeline[1];
    for (int i = 0; i < SESSION_FDS; i++) {
        last = s->fds[i] > last ? s->fds[i] : last;
    }
    for (int fd = STDERR_FILENO + 1; fd < last; fd++) {
        bool is_own = fd == s->command.lifeline[0] || fd == s->command.lifeline[1];
        for (int i = 0; i < SESSION_FDS; i++) {
            is_own = is_own || fd == s->fds[i];
        }
        if (!is_own) {
            (void)close(fd);
        }
    }
    (void)descriptors_close_from(last + 1);
}

/* Starts the command. The server has written EXEC_START before it passed the socket on. */
static void start_command(struct exec_session *s, const struct instance_runner *runner)
{
    struct exec_frame frame;
    struct exec_start_request start;
    struct err_note note;
    int child_fds[SESSION_STDERR + 1];
    if (!exec_receive(s->fds[SESSION_CALLER], &s->in) ||
        !exec_frame_peek(buf_bytes(&s->in), &frame) || !exec_start_decode(frame.body, &start)) {
        end_session(s, EXIT_NOT_STARTED, "the shim received an incomplete request");
    }
    if (start.user.len > 0 && !container_spec_is_set(&runner->context.spec.container)) {
        end_session(s, EXIT_NOT_STARTED,
                    "--user applies only to containers: run the command without it");
    }
    s->has_terminal = start.terminal.len > 0;
    if (s->fds[SESSION_SIGNALS] < 0 || !create_terminal_or_pipes(s, &runner->context, child_fds)) {
        (void)err_note_set(&note, ERR_IO, "cannot create a terminal or pipe for the command: %s",
                           strerrordesc_np(errno));
        end_session(s, EXIT_NOT_STARTED, note.text);
    }
    set_terminal_size(s, start.rows, start.columns);
    const struct launch_options launch = {
        .argv = split_arguments(start.arguments),
        .user = start.user,
        .input = child_fds[SESSION_STDIN],
        .terminal = s->has_terminal ? mem_dup_bytes(start.terminal) : NULL,
        .output = {child_fds[SESSION_STDOUT], child_fds[SESSION_STDERR]},
        .lease_timer = -1,
        .has_own_pids = runner->main.has_own_pids};
    if (launch_process(&runner->context, &launch, &s->command, &note) != ERR_OK) {
        end_session(s, EXIT_NOT_STARTED, note.text);
    }
    close_inherited_fds(s);
}

/* Handles the caller's frames. Returns false if the command must first read more of its input. */
static bool handle_input_and_resize_frames(struct exec_session *s)
{
    struct exec_frame frame;
    while (exec_frame_peek(buf_bytes(&s->in), &frame)) {
        if (frame.type == EXEC_RESIZE && frame.body.len >= 2 * sizeof(uint16_t)) {
            set_terminal_size(s, get_u16(frame.body.data),
                              get_u16(frame.body.data + sizeof(uint16_t)));
        }
        while (frame.type == EXEC_INPUT && s->fds[SESSION_STDIN] >= 0) {
            const struct bytes rest = bytes_from(frame.body, s->written);
            const ssize_t put =
                rest.len > 0 ? write(s->fds[SESSION_STDIN], rest.data, rest.len) : 0;
            if (put < 0 && errno == EAGAIN) {
                return false;
            }
            if (put <= 0) { /* the input has ended, or the command has closed it */
                wire_close_fd(&s->fds[SESSION_STDIN]);
            } else if ((s->written += (size_t)put) == frame.body.len) {
                break;
            }
        }
        s->written = 0;
        buf_consume(&s->in, EXEC_HEAD_BYTES + frame.body.len);
    }
    return true;
}

/* Queues the command's next output. Once the command has exited and its output has been read,
 * queues the exit code. */
static void queue_output_or_exit_code(struct exec_session *s)
{
    for (int i = SESSION_STDOUT; i <= SESSION_STDERR; i++) {
        const enum exec_frame_type type = i == SESSION_STDOUT ? EXEC_STDOUT : EXEC_STDERR;
        const long got = s->fds[i] < 0 ? 0 : exec_frame_add_from_fd(&s->out, type, s->fds[i]);
        if (got == 0 || (got < 0 && (errno != EAGAIN || s->exit_code >= 0))) {
            wire_close_fd(&s->fds[i]);
        }
    }
    if (s->exit_code >= 0 && s->fds[SESSION_STDOUT] < 0 && s->fds[SESSION_STDERR] < 0 &&
        !s->has_sent_exit) {
        add_exit_frame(&s->out, s->exit_code, "");
        s->has_sent_exit = true;
    }
}

static void reap_children(struct exec_session *s)
{
    struct signalfd_siginfo info;
    int status = 0;
    while (read(s->fds[SESSION_SIGNALS], &info, sizeof(info)) > 0) {
    }
    for (pid_t pid = 1; pid > 0;) {
        pid = waitpid(-1, &status, WNOHANG);
        if (pid == s->command.pid) {
            s->exit_code =
                WIFEXITED(status) ? WEXITSTATUS(status) : EXIT_SIGNAL_BASE + WTERMSIG(status);
            s->command.group = 0;
            kill_descendants();
            wire_close_fd(&s->fds[SESSION_STDIN]);
        }
    }
}

/* Moves the data that can be moved, and then waits for an event. */
static void relay_session_io(struct exec_session *s)
{
    const bool wants_frames = handle_input_and_resize_frames(s);
    if (s->out.len == 0) {
        queue_output_or_exit_code(s);
    }
    const bool is_sending = s->out.len > 0;
    struct pollfd polls[SESSION_FDS] = {
        {wants_frames ? -1 : s->fds[SESSION_STDIN], POLLOUT, 0},
        {is_sending ? -1 : s->fds[SESSION_STDOUT], POLLIN, 0},
        {is_sending ? -1 : s->fds[SESSION_STDERR], POLLIN, 0},
        {s->fds[SESSION_CALLER], (wants_frames ? POLLIN : 0) | (is_sending ? POLLOUT : 0), 0},
        {s->fds[SESSION_RUN], POLLIN, 0},
        {s->fds[SESSION_SIGNALS], POLLIN, 0}};
    (void)poll(polls, SESSION_FDS, -1);
    const int events = polls[SESSION_CALLER].revents;
    if (polls[SESSION_RUN].revents != 0) {
        end_session(s, EXIT_INTERRUPTED, "the command was killed because its instance stopped");
    }
    if ((events & (POLLHUP | POLLERR)) != 0 || !exec_send(s->fds[SESSION_CALLER], &s->out) ||
        ((events & POLLIN) != 0 && !exec_receive(s->fds[SESSION_CALLER], &s->in))) {
        end_session(s, EXIT_INTERRUPTED, "the caller has disconnected");
    }
    if (polls[SESSION_SIGNALS].revents != 0) {
        reap_children(s);
    }
}

static _Noreturn void run_session(struct instance_runner *runner, int caller)
{
    sigset_t signals;
    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGCHLD);
    struct exec_session s = {.fds = {-1, -1, -1, caller, runner->sessions[0],
                                     signalfd(-1, &signals, SFD_NONBLOCK | SFD_CLOEXEC)},
                             .command.lifeline = {-1, -1},
                             .exit_code = -1};
    buf_init(&s.in, 2 * (size_t)EXEC_FRAME_MAX);
    buf_init(&s.out, 3 * (size_t)EXEC_FRAME_MAX);
    (void)prctl(PR_SET_NAME, "flotilla-exec");
    (void)prctl(PR_SET_CHILD_SUBREAPER, 1);
    if (getppid() == 0) { /* the session was forked into the instance's PID namespace */
        launch_mount_own_proc();
    }
    start_command(&s, runner);
    for (;;) {
        relay_session_io(&s);
    }
}

void runner_start_exec_session(struct instance_runner *runner, int caller)
{
    const char *why = "the instance is not running: see flotilla ps";
    if (runner->status.state == SHIM_RUNNING) {
        const pid_t pid =
            runner->sessions[0] >= 0 || pipe2(runner->sessions, O_CLOEXEC) == 0 ? fork() : -1;
        if (pid == 0) {
            run_session(runner, caller);
        }
        why = pid < 0 ? "the shim cannot create a process: try again" : NULL;
    }
    if (why != NULL) {
        struct buf out;
        buf_init(&out, EXEC_FRAME_MAX);
        add_exit_frame(&out, EXIT_NOT_STARTED, why);
        (void)exec_send(caller, &out);
        buf_done(&out);
    }
}
