/* Writes the reports of crash.h. A report is written from a signal handler or from inside a
 * sanitizer, so this code takes no lock and allocates nothing. */
#include "process/crash.h"

#include "bytes/bytes.h"
#include "check/check.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <sys/un.h>
#include <unistd.h>

/* A sanitizer must not check or intercept the code that it calls during a report. */
#define UNSANITIZED __attribute__((no_sanitize("address", "thread", "undefined")))
/* The facility "daemon" and the severity "critical" (RFC 3164, section 4.1.1). */
#define SYSLOG_PRIORITY "<26>"

static const int CRASH_SIGNALS[] = {SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGTRAP};

static char report_path[PATH_MAX];

UNSANITIZED static void append_to_report_file(const char *text)
{
    /* Without `volatile`, the compiler may call strlen, which sanitizers intercept. */
    volatile size_t length = 0;
    while (text[length] != '\0') {
        length++;
    }
    const long fd =
        syscall(SYS_openat, AT_FDCWD, report_path, O_WRONLY | O_APPEND | O_NOFOLLOW | O_CLOEXEC);
    if (fd >= 0) {
        (void)syscall(SYS_write, fd, text, length);
        (void)syscall(SYS_close, fd);
    }
}

/* Every sanitizer passes all of its output to this hook (<sanitizer/common_interface_defs.h>). */
void __sanitizer_on_print(const char *text);

UNSANITIZED void __sanitizer_on_print(const char *text)
{
    append_to_report_file(text);
}

static bool is_standard_error_discarded(void)
{
    struct stat status;
    return fstat(STDERR_FILENO, &status) != 0 ||
           (S_ISCHR(status.st_mode) && status.st_rdev == makedev(1, 3));
}

static void send_to_system_log(const char *message)
{
    const struct sockaddr_un address = {.sun_family = AF_UNIX, .sun_path = "/dev/log"};
    const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd >= 0) {
        (void)sendto(fd, message, strlen(message), MSG_DONTWAIT, (const struct sockaddr *)&address,
                     sizeof(address));
        (void)close(fd);
    }
}

static void report_crash(int signal_number)
{
    char name[16] = "";
    char message[CHECK_TEXT_MAX + 128];
    const char *failed_check = check_last_failure();
    const char *line = message + sizeof(SYSLOG_PRIORITY) - 1;
    (void)prctl(PR_GET_NAME, name);
    (void)snprintf(message, sizeof(message),
                   SYSLOG_PRIORITY "flotilla: process %d crashed with SIG%s in %s%s%s", getpid(),
                   sigabbrev_np(signal_number), name, failed_check[0] != '\0' ? ": " : "\n",
                   failed_check);
    if (report_path[0] != '\0') {
        append_to_report_file(line);
    } else if (is_standard_error_discarded()) {
        send_to_system_log(message);
    }
    /* This comes last, because a write to a pipe can block or end the process. check_failed has
     * printed its own line. */
    if (failed_check[0] == '\0') {
        (void)syscall(SYS_write, STDERR_FILENO, line, strlen(line));
    }
    (void)raise(signal_number);
}

void crash_install_handlers(void)
{
    /* With its own stack, the handler also runs after the main thread has overflowed its stack. */
    static char handler_stack[64 * 1024];
    stack_t stack;
    if (sigaltstack(NULL, &stack) == 0 && (stack.ss_flags & SS_DISABLE) != 0) {
        (void)sigaltstack(&(stack_t){.ss_sp = handler_stack, .ss_size = sizeof(handler_stack)},
                          NULL);
    }
    const char *path = secure_getenv(CRASH_FILE_VARIABLE);
    if (path != NULL && strlen(path) < sizeof(report_path)) {
        memcpy(report_path, path, strlen(path) + 1);
    }
    const struct sigaction report = {.sa_handler = report_crash,
                                     .sa_flags = (int)(SA_RESETHAND | SA_ONSTACK)};
    sigset_t signals;
    (void)sigemptyset(&signals);
    for (size_t i = 0; i < COUNT_OF(CRASH_SIGNALS); i++) {
        struct sigaction present;
        /* A sanitizer's own handler stays, because it prints a stack trace. */
        if (sigaction(CRASH_SIGNALS[i], NULL, &present) == 0 && present.sa_handler == SIG_DFL) {
            (void)sigaction(CRASH_SIGNALS[i], &report, NULL);
        }
        (void)sigaddset(&signals, CRASH_SIGNALS[i]);
    }
    /* The spawner is started with all signals blocked. */
    (void)sigprocmask(SIG_UNBLOCK, &signals, NULL);
}

bool crash_is_signal(int signal_number)
{
    for (size_t i = 0; i < COUNT_OF(CRASH_SIGNALS); i++) {
        if (CRASH_SIGNALS[i] == signal_number) {
            return true;
        }
    }
    return false;
}

void crash_fill_blockable_signals(sigset_t *set)
{
    (void)sigfillset(set);
    for (size_t i = 0; i < COUNT_OF(CRASH_SIGNALS); i++) {
        (void)sigdelset(set, CRASH_SIGNALS[i]);
    }
}
