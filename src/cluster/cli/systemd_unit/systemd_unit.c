/* Runs systemctl to inspect and control the unit. */
#include "systemd_unit/systemd_unit.h"

#include "file/file.h"

#include <errno.h>
#include <fcntl.h>
#include <spawn.h>
#include <stdio.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum {
    OUTPUT_MAX = 64 * 1024
};

/* Runs systemctl and returns whether it succeeded. If `shown` is not NULL, it receives the standard
 * output, and standard error is discarded. Otherwise both streams are inherited. */
static bool run_systemctl(char *const argv[], struct buf *output)
{
    posix_spawn_file_actions_t actions;
    int ends[2] = {-1, -1};
    pid_t pid = 0;
    int status = 1;
    (void)fflush(stdout);
    if ((output != NULL && pipe2(ends, O_CLOEXEC) != 0) ||
        posix_spawn_file_actions_init(&actions) != 0) {
        return false;
    }
    if (output != NULL) {
        (void)posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO);
        (void)posix_spawn_file_actions_addopen(&actions, STDERR_FILENO, "/dev/null", O_WRONLY, 0);
    }
    bool ok = posix_spawnp(&pid, argv[0], &actions, NULL, argv, environ) == 0;
    bool is_read = true;
    (void)posix_spawn_file_actions_destroy(&actions);
    if (output != NULL) {
        (void)close(ends[1]);
        is_read = file_read_fd(ends[0], output, NULL) == ERR_OK;
        (void)close(ends[0]);
    }
    while (ok && waitpid(pid, &status, 0) < 0 && errno == EINTR) {
    }
    return ok && is_read && status == 0;
}

bool systemd_unit_find(struct buf *ret_properties)
{
    char args[][32] = {"systemctl", "show", "--property=ExecStart,MainPID", SYSTEMD_UNIT_NAME};
    const struct bytes command = BYTES_LITERAL("ExecStart={");
    buf_init(ret_properties, OUTPUT_MAX);
    if (!run_systemctl((char *const[]){args[0], args[1], args[2], args[3], NULL}, ret_properties)) {
        buf_clear(ret_properties);
    }
    return ret_properties->len > 0 &&
           memmem(ret_properties->data, ret_properties->len, command.data, command.len) != NULL;
}

enum err systemd_unit_control(const char *verb, struct err_note *note)
{
    char args[][32] = {"systemctl", "", SYSTEMD_UNIT_NAME};
    (void)snprintf(args[1], sizeof(args[1]), "%s", verb);
    return run_systemctl((char *const[]){args[0], args[1], args[2], NULL}, NULL)
               ? ERR_OK
               : err_note_set(
                     note, ERR_IO,
                     "systemctl %s flotilla failed: see journalctl -u flotilla for the cause",
                     verb);
}
