/* Turns the error that a command writes to standard error into JSON, for --json.
 *
 * The stream `stderr` is replaced by one that holds the text back, because only the exit code tells
 * an error from a note. If the process exits with a failure, the text is printed as one object.
 * Otherwise it is printed unchanged: at the exit, or by a thread after HOLD_S seconds. */
#include "client/client_priv.h"
#include "file/file.h"
#include "json_in/json_in.h"
#include "process/crash.h"
#include "text/text.h"

#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define NEXT_PREFIX    "Next: "
#define WARNING_PREFIX "warning: "

enum {
    HOLD_S = 1
};

static struct {
    pthread_mutex_t lock;
    pid_t pid; /* of the process that has replaced the stream; otherwise 0 */
    char command[128];
    const char *reason;
    struct buf text;
    bool is_printed; /* `text` was printed unchanged; it is kept in case the command fails */
    bool has_thread;
    bool is_suspended;
} held = {.lock = PTHREAD_MUTEX_INITIALIZER};

/* Appends a line to a text, with invalid UTF-8 and control characters replaced. */
static void append_line(struct buf *to, struct bytes line)
{
    CHECK_OK(buf_append(to, to->len > 0 ? BYTES_LITERAL("\n") : BYTES_LITERAL("")));
    const size_t start = to->len;
    CHECK_OK(buf_append(to, line));
    text_hide_controls(to->data + start, line.len);
}

static void set_text(json_t *object, const char *key, struct buf *text)
{
    if (text->len > 0) {
        (void)json_object_set_new(object, key, json_stringn((const char *)text->data, text->len));
    }
    buf_done(text);
}

static void print_text(struct bytes text)
{
    const enum err ignored = file_write_fd(STDERR_FILENO, text);
    (void)ignored; /* there is nowhere to report it */
    held.is_printed = true;
}

static void print_error(int exit_code)
{
    struct buf message;
    struct buf warnings;
    struct buf next;
    struct buf out;
    buf_init(&message, SIZE_MAX);
    buf_init(&warnings, SIZE_MAX);
    buf_init(&next, SIZE_MAX);
    buf_init(&out, SIZE_MAX);
    const struct bytes command = bytes_of_str(held.command);
    for (struct bytes rest = buf_bytes(&held.text); rest.len > 0;) {
        struct bytes line = bytes_of(rest.data, bytes_find(rest, '\n'));
        rest = bytes_from(rest, line.len < rest.len ? line.len + 1 : line.len);
        if (bytes_has_prefix(line, command) &&
            bytes_has_prefix(bytes_from(line, command.len), BYTES_LITERAL(": "))) {
            line = bytes_from(line, command.len + strlen(": "));
        }
        if (bytes_has_prefix(line, BYTES_LITERAL(NEXT_PREFIX))) {
            append_line(&next, bytes_from(line, strlen(NEXT_PREFIX)));
        } else if (bytes_has_prefix(line, BYTES_LITERAL(WARNING_PREFIX))) {
            append_line(&warnings, bytes_from(line, strlen(WARNING_PREFIX)));
        } else if (line.len > 0) {
            append_line(&message, line);
        }
    }
    if (message.len == 0) {
        append_line(&message, BYTES_LITERAL("the command failed; see its standard output"));
    }
    json_t *object = json_object();
    set_text(object, "error", &message);
    set_text(object, "warning", &warnings);
    set_text(object, "next", &next);
    (void)json_object_set_new(object, "reason", json_string(held.reason));
    (void)json_object_set_new(object, "exit_code", json_integer(exit_code));
    (void)json_object_set_new(object, "command", json_string(held.command));
    CHECK_OK(json_in_write(object, &out));
    CHECK_OK(buf_append(&out, BYTES_LITERAL("\n")));
    print_text(buf_bytes(&out));
    json_decref(object);
    buf_done(&out);
}

static void *print_notes(void *unused)
{
    for (bool is_done = false; !is_done;) {
        (void)sleep(HOLD_S);
        (void)pthread_mutex_lock(&held.lock);
        is_done = held.is_printed || held.text.data[held.text.len - 1] == '\n';
        if (is_done && !held.is_printed) {
            print_text(buf_bytes(&held.text));
        }
        held.has_thread = !is_done;
        (void)pthread_mutex_unlock(&held.lock);
    }
    return unused;
}

/* Starts the thread, which must get no signals. Without it, notes appear at the exit. */
static bool start_thread(void)
{
    pthread_t thread;
    sigset_t all;
    sigset_t before;
    crash_fill_blockable_signals(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    const bool is_started = pthread_create(&thread, NULL, print_notes, NULL) == 0;
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    return is_started && pthread_detach(thread) == 0;
}

static ssize_t hold_text(void *unused, const char *data, size_t size)
{
    (void)unused;
    if (size == 0 || getpid() != held.pid || held.is_suspended) {
        return write(STDERR_FILENO, data, size);
    }
    (void)pthread_mutex_lock(&held.lock);
    if (held.is_printed) {
        buf_clear(&held.text);
        held.is_printed = false;
    }
    CHECK_OK(buf_append(&held.text, bytes_of(data, size)));
    held.has_thread = held.has_thread || start_thread();
    (void)pthread_mutex_unlock(&held.lock);
    return (ssize_t)size;
}

static void print_at_exit(int exit_code, void *unused)
{
    (void)unused;
    if (getpid() != held.pid) {
        return;
    }
    (void)fflush(stderr);
    (void)pthread_mutex_lock(&held.lock);
    if (held.text.len > 0 && exit_code != 0) {
        print_error(exit_code);
    } else if (!held.is_printed) {
        print_text(buf_bytes(&held.text));
    }
    (void)pthread_mutex_unlock(&held.lock);
}

void client_begin_child(void)
{
    (void)setvbuf(stderr, NULL, _IOLBF, BUFSIZ); /* keeps the lines of the children apart */
    if (held.pid != 0) {
        (void)pthread_mutex_init(&held.lock, NULL);
        held.pid = getpid();
        held.has_thread = false;
        buf_clear(&held.text);
    }
}

void client_exit_child(int code)
{
    (void)fflush(NULL);
    print_at_exit(code, NULL);
    _exit(code);
}

void client_flush_notes(void)
{
    (void)pthread_mutex_lock(&held.lock);
    if (held.text.len > 0 && !held.is_printed) {
        print_text(buf_bytes(&held.text));
    }
    buf_clear(&held.text);
    (void)pthread_mutex_unlock(&held.lock);
}

void client_suspend_json_errors(bool is_suspended)
{
    client_flush_notes();
    held.is_suspended = is_suspended;
}

void client_set_error_reason(const char *code)
{
    held.reason = code;
}

void client_print_errors_as_json(const char *command)
{
    if (held.pid != 0) {
        return;
    }
    FILE *stream = fopencookie(NULL, "w", (cookie_io_functions_t){.write = hold_text});
    check_allocated(stream != NULL && on_exit(print_at_exit, NULL) == 0);
    (void)setvbuf(stream, NULL, _IONBF, 0);
    (void)snprintf(held.command, sizeof(held.command), "%s", command);
    buf_init(&held.text, SIZE_MAX);
    held.pid = getpid();
    stderr = stream;
}
