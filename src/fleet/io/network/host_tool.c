/* Runs nft(8) and iptables(8) as root, and waits for them. Only their exit status and their
 * machine-readable output count. */
#include "file/file.h"
#include "network/network_priv.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

static _Noreturn void exec_tool(const char *const *argv, int input, int output)
{
    static const char *const directories[] = {"/usr/sbin", "/sbin", "/usr/bin"};
    char *const no_variables[] = {NULL};
    const int nowhere = open("/dev/null", O_WRONLY | O_CLOEXEC);
    if (dup2(input, STDIN_FILENO) >= 0 && dup2(output, STDOUT_FILENO) >= 0 &&
        dup2(nowhere, STDERR_FILENO) >= 0) {
        for (size_t i = 0; i < COUNT_OF(directories); i++) {
            char path[64];
            (void)snprintf(path, sizeof(path), "%s/%s", directories[i], argv[0]);
            (void)execve(path, (char **)(uintptr_t)argv, no_variables);
        }
    }
    _exit(127);
}

static bool run_with_files(const char *const *argv, int input, int output)
{
    int status = -1;
    const pid_t child = fork();
    if (child == 0) {
        exec_tool(argv, input, output);
    }
    while (child > 0 && waitpid(child, &status, 0) < 0 && errno == EINTR) {
    }
    return status == 0;
}

bool host_tool_run(const char *const *argv, struct bytes input, struct buf *output)
{
    const int in = memfd_create("flotilla-input", MFD_CLOEXEC);
    if (in < 0) {
        return false;
    }
    const int out = memfd_create("flotilla-output", MFD_CLOEXEC);
    bool ok = out >= 0 && file_write_fd(in, input) == ERR_OK && lseek(in, 0, SEEK_SET) == 0 &&
              run_with_files(argv, in, out);
    if (ok && output != NULL) {
        buf_clear(output);
        ok = lseek(out, 0, SEEK_SET) == 0 && file_read_fd(out, output, NULL) == ERR_OK;
    }
    (void)close(in);
    if (out >= 0) {
        (void)close(out);
    }
    return ok;
}

bool host_tool_load_nft(struct bytes script)
{
    return host_tool_run((const char *const[]){"nft", "-f", "-", NULL}, script, NULL);
}
